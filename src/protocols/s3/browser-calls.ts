/** The calls of the file API that prepare a browser's requests to the S3 protocol. */
import type { Authorizer } from "../../access/authorizer.ts";
import type { Principal } from "../../access/principal.ts";
import { AlthingError } from "../../base/errors.ts";
import { checkGrant } from "../../fs/files/browser-access.ts";
import { fileName } from "../../fs/files/file-path.ts";
import type { BrowserCalls } from "../../fs/files/stored-files.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { storeDocument } from "./bucket-operations.ts";
import { corsDocument, readCors } from "./cors.ts";
import { presignedTarget } from "./presigned-urls.ts";

/** `endpoint`: the node's URL, if the caller does not know it. */
export const browserCalls = (access: Authorizer, caller: Principal, endpoint?: string): BrowserCalls => ({
  presign: async (store, grant) => {
    checkGrant(grant);
    await store.bucket(fileName("presign", grant.path).bucket);
    return { target: presignedTarget(access, caller, grant), ...(endpoint !== undefined && { endpoint }) };
  },
  cors: async (store, { bucket, rules }) => {
    if (rules !== undefined) {
      const document = rules.length === 0 ? undefined : corsDocument(rules);
      if (document !== undefined) await readCors(document).catch((error: unknown) => rejectRules(bucket, error));
      await storeDocument({ store }, bucket, "cors", document);
    }
    const stored = (await store.bucket(bucket)).settings.documents["cors"];
    const found = stored === undefined ? [] : await readCors(stored);
    return {
      rules: found.map(({ id, maxAgeSeconds, ...lists }) => ({
        ...(id !== undefined && { id }),
        ...lists,
        ...(maxAgeSeconds !== undefined && { maxAgeSeconds }),
      })),
    };
  },
});

function rejectRules(bucket: string, error: unknown): never {
  if (!(error instanceof S3Error)) throw error;
  const why = error.code === "MalformedXML" ? "at most 100 are allowed, each with origins and methods" : error.message;
  throw new AlthingError("REQUEST_INVALID", `Cannot set the CORS rules of ${bucket}: ${why}; nothing was changed`);
}
