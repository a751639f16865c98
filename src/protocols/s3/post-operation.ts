/**
 * PostObject: an upload from an HTML form. A server signs a policy, and the browser sends the file to the bucket
 * itself.
 * Source  "POST Object" and "Browser-based uploads using POST" of the Amazon S3 API reference.
 */
import { withKey } from "../../fs/encryption/encrypted-writes.ts";
import { type BucketSettings, PUT_BYTES_MAX } from "../../fs/objects/object-store.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { UNSIGNED_PAYLOAD } from "../../wire/aws/signature.ts";
import { field, plainDocument } from "../../wire/aws/xml-writer.ts";
import { attributesOf } from "./attributes.ts";
import { checksumHeaders } from "./checksums.ts";
import { encryptionHeaders, requestedKey } from "./encryption.ts";
import { FORM_TYPE } from "./form-body.ts";
import { expirationOf } from "./lifecycle.ts";
import { lockOfHeaders } from "./lock-operations.ts";
import { storeBody } from "./object-operations.ts";
import { checkPostPolicy } from "./post-policy.ts";
import {
  type ByteSource,
  headerBytes,
  locationOf,
  type S3Context,
  type S3Request,
  type S3Response,
  xmlResponse,
} from "./s3-request.ts";
import { readTags } from "./tags.ts";

type Fields = ReadonlyMap<string, string>;

/** Whether the request is a PostObject. A page can give any POST this content type, so the target counts too. */
export function isForm({ method, key, query, headers }: S3Request): boolean {
  if (method !== "POST" || key !== "" || query.has("delete")) return false;
  return FORM_TYPE.test(headers["content-type"] ?? "");
}

/** Substitutes `${filename}` in all fields. The conditions of the form's policy apply to the result. */
export function withFileName(fields: Fields): Fields {
  const name = fields.get("filename") ?? "";
  const substituted = new Map<string, string>();
  let growth = 0;
  for (const [key, value] of fields) {
    const pieces = key === "filename" ? [value] : value.split("${filename}");
    growth += (pieces.length - 1) * name.length;
    if (growth > GROWTH_MAX)
      throw new S3Error("MalformedPOSTRequest", "The fields are too long with the file name in them");
    substituted.set(key, pieces.join(name));
  }
  return substituted;
}

const GROWTH_MAX = 64 * 1024;

export function keyOfForm(fields: Fields): string {
  const key = fields.get("key");
  if (key === undefined) throw new S3Error("InvalidArgument", "Bucket POST must contain a field named 'key'");
  return key;
}

/** Headers that describe the browser and its page. A field cannot replace them. */
const browserHeaders = ["host", "origin", "referer", "user-agent", "sec-fetch-site", "sec-fetch-dest"];

/** The fields as the headers of the equivalent PutObject. Fails with InvalidArgument, MalformedXML, InvalidTag. */
export async function headersOfForm(fields: Fields, sent: S3Request["headers"]): Promise<S3Request["headers"]> {
  const misplaced = Object.keys(sent).find((name) => /^x-amz-(server-side-|object-lock-)/.test(name));
  if (misplaced !== undefined)
    throw new S3Error("InvalidArgument", `Send ${misplaced} as a field of the form, and not as a header`);
  const headers = new Map<string, string | undefined>([...fields].map(([name, value]) => [name, headerBytes(value)]));
  for (const name of browserHeaders) headers.set(name, sent[name]);
  headers.set("x-amz-content-sha256", UNSIGNED_PAYLOAD); // for policies: the file is not verified against such a field
  const [acl, tagging] = [fields.get("acl"), fields.get("tagging")];
  if (acl !== undefined) headers.set("x-amz-acl", acl);
  if (tagging !== undefined)
    headers.set("x-amz-tagging", String(new URLSearchParams(await readTags(tagging, "object"))));
  return Object.fromEntries(headers);
}

/** `request` has the form's key and caller, and its fields as headers. */
export async function postObject(
  context: S3Context,
  request: S3Request,
  { file, fields }: { readonly file: ByteSource; readonly fields: Fields },
  settings: BucketSettings | undefined,
): Promise<S3Response> {
  const { bucket, key, nowMs } = request;
  const policy = fields.get("policy");
  const size = policy === undefined ? undefined : checkPostPolicy(policy, fields, { bucket, nowMs });
  const attributes = { ...attributesOf(request), lock: lockOfHeaders(request) };
  const bytesMax = Math.min(PUT_BYTES_MAX, size?.max ?? PUT_BYTES_MAX);
  const digests = [...fields].filter(([name]) => name === "content-md5" || name.startsWith("x-amz-checksum-"));
  const body = {
    headers: { ...Object.fromEntries(digests), "transfer-encoding": "chunked" },
    body: file,
    signer: undefined,
  };
  const encryption = requestedKey(request, settings);
  const { content, received } = await storeBody(context, body, { bytesMax, bytesMin: size?.min ?? 0, encryption });
  const { checksum, byteCount, md5: etag } = received;
  const result = await context.store.put({
    bucket,
    key,
    content,
    etag,
    ...attributes,
    ...withKey(context.store, encryption),
    ...(checksum && { checksum }),
  });
  return successResponse(request, fields, {
    etag: `"${result.etag}"`,
    "x-amz-version-id": result.versionId ?? undefined,
    "x-amz-expiration": expirationOf(
      { key, tags: attributes.tags, byteCount, modifiedMs: result.modifiedMs },
      settings,
    ),
    ...checksumHeaders(checksum),
    ...encryptionHeaders(encryption !== undefined, request.headers),
  });
}

function successResponse(
  request: S3Request,
  fields: Fields,
  done: { readonly etag: string } & S3Response["headers"],
): S3Response {
  const { bucket, key } = request;
  const location = locationOf(request);
  const redirect = fields.get("success_action_redirect") ?? fields.get("redirect");
  if (redirect !== undefined && URL.canParse(redirect)) {
    const url = new URL(redirect);
    for (const [name, value] of Object.entries({ bucket, key, etag: done.etag })) url.searchParams.set(name, value);
    return { status: 303, headers: { ...done, location: url.href } };
  }
  const status = fields.get("success_action_status");
  if (status === "201") {
    const xml = plainDocument(
      "PostResponse",
      field("Location", location),
      field("Bucket", bucket),
      field("Key", key),
      field("ETag", done.etag),
    );
    return { ...xmlResponse(xml, { ...done, location }), status: 201 };
  }
  return { status: status === "200" ? 200 : 204, headers: { ...done, location } };
}
