/**
 * The routes that only the console uses. They are not a public API and may change in any release.
 *
 * console/same-origin. Browsers can call them only from the node's own origin (`http/origin-guard.ts`). A GET never
 *     changes state.
 */

import type { devRoutes, filePageRoutes } from "../../api/console.ts";
import type { VersionRow } from "../../api/console-pages.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { isCustomerMark } from "../../fs/encryption/object-encryption.ts";
import { bucketAndPrefix } from "../../fs/files/file-path.ts";
import { StoredFiles } from "../../fs/files/stored-files.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import type { FileGuard } from "../api/file-guard.ts";
import type { Handlers } from "../api/route.ts";
import type { DevControl } from "./dev-control.ts";
import { parquetSample } from "./parquet-sample.ts";

const VERSIONS_MAX = 200;

/** Lists the versions of one file, newest first, and the first rows of a Parquet file. */
export function filePageHandlers(guard: FileGuard): Handlers<typeof filePageRoutes> {
  return {
    versions: async ({ input: { path }, request, principal }) => {
      await guard.check(request, principal, [["s3:ListBucketVersions", path]]);
      const { bucket, key } = bucketAndPrefix("list the versions of", path);
      const page = await guard.objects.listVersions({ bucket, prefix: key, limit: VERSIONS_MAX });
      const lockAccesses = [
        ["s3:GetObjectRetention", path],
        ["s3:GetObjectLegalHold", path],
      ] as const;
      const showsLocks =
        page.versions.some(({ lock }) => lock !== undefined) &&
        (await guard.check(request, principal, lockAccesses).then(() => true, falseIfDenied));
      const versions = page.versions
        .filter((one) => one.key === key)
        .map(
          ({ versionId, byteCount, modifiedMs, etag, isLatest, isDeleteMarker, lock, encryption }): VersionRow => ({
            ...{ version: versionId, byteCount, modifiedMs, etag, isLatest, isDeleteMarker },
            encryption: encryption === undefined ? undefined : isCustomerMark(encryption) ? "SSE-C" : "SSE-S3",
            ...(showsLocks && { lock }),
          }),
        );
      return { versions };
    },
    parquet: async ({ input: { path }, request, principal, ...call }) => {
      const admitting = await guard.check(request, principal, [["s3:GetObject", path]]);
      return await parquetSample(new StoredFiles(guard.objects, nodeKernels).pinnedTo(admitting), path, call);
    },
  };
}

function falseIfDenied(error: unknown): false {
  if (hasCode(error, "ACCESS_DENIED")) return false;
  throw error;
}

/** Injects a fault. The supervisor applies it asynchronously, and later node reports show the result. */
export function devHandlers(dev: DevControl): Handlers<typeof devRoutes> {
  return {
    control: ({ input: { action, node } }) => {
      if (dev.states[node] === undefined) {
        throw new AlthingError(
          "NOT_FOUND",
          `Cannot ${action} node ${node}: althing dev did not start a node with this id`,
        );
      }
      dev.request(action, node);
    },
  };
}
