/**
 * Copies. The store shares the bytes, so a copy takes no time and no space. rclone sets times by copying an object onto
 * itself with new metadata, and `s3cmd sync` copies between buckets on the server.
 * Source  "CopyObject" and "UploadPartCopy" of the Amazon S3 API reference.
 */
import { copyCurrent, copyReencrypted, copyTarget } from "../../fs/encryption/encrypted-writes.ts";
import type {
  BucketSettings,
  Checksum,
  CopySource,
  ObjectAttributes,
  ObjectName,
  ObjectStore,
  StoredObject,
} from "../../fs/objects/object-store.ts";
import { ObjectStoreError, PUT_BYTES_MAX } from "../../fs/objects/object-store.ts";
import { denied, isAllowed, type ObjectChecks } from "../../services/files/permission.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { field, quoted, xmlDocument, xmlTime } from "../../wire/aws/xml-writer.ts";
import { attributesOf } from "./attributes.ts";
import { checksumField, namedAlgorithm, startDigest, typeText } from "./checksums.ts";
import { readConditions, writeConditions } from "./conditions.ts";
import { customerKeyOf, encryptionHeaders, markHeaders, namesKey, requestedKey } from "./encryption.ts";
import { expirationOf } from "./lifecycle.ts";
import { lockOfHeaders } from "./lock-operations.ts";
import { partNumberOf, uploadOf } from "./multipart-operations.ts";
import { type S3Context, type S3Request, type S3Response, versionOf, xmlResponse } from "./s3-request.ts";

/** The header `x-amz-copy-source`: `/bucket/key?versionId=…`, encoded as in a URL. Fails with InvalidArgument. */
export function copySourceOf(headers: S3Request["headers"]): CopySource {
  const invalid = new S3Error(
    "InvalidArgument",
    "Copy Source must mention the source bucket and key: sourcebucket/sourcekey",
  );
  const [encoded = "", query = ""] = (headers["x-amz-copy-source"] ?? "").split(/\?(?=versionId=)/);
  let path: string;
  try {
    path = decodeURIComponent(encoded).replace(/^\//, "");
  } catch {
    throw invalid;
  }
  const slash = path.indexOf("/");
  if (slash < 1 || slash === path.length - 1) throw invalid;
  return {
    bucket: path.slice(0, slash),
    key: path.slice(slash + 1),
    ...versionOf(new Map(new URLSearchParams(query))),
  };
}

/**
 * The tags of the source need the same permissions as those in a header. Fails with AccessDenied. Returns the target
 * with its checks (pinned-bucket/object-checked).
 */
async function checkCopiedTags(
  { store }: S3Context,
  request: S3Request,
  settings: BucketSettings | undefined,
  tags: ObjectAttributes["tags"],
): Promise<ObjectName> {
  const { bucket, key, caller } = request;
  if (Object.keys(tags).length === 0) return { bucket, key };
  const checks: ObjectChecks = new Map();
  const tagged = { ...request, declared: { ...request.declared, tags } };
  for (const action of ["s3:PutObject", "s3:PutObjectTagging"] as const)
    if (!(await isAllowed(store, tagged, { action, bucket, key, isOfUpload: true }, settings, checks)))
      throw denied(caller, action);
  return { bucket, key, checks: checks.get(key) };
}

export async function copyObject(
  context: S3Context,
  request: S3Request,
  settings?: BucketSettings,
): Promise<S3Response> {
  const { bucket, key, headers } = request;
  const source = copySourceOf(headers);
  const replaces = directive(headers, "x-amz-metadata-directive");
  const replacesTags = directive(headers, "x-amz-tagging-directive");
  const keys = { source: customerKeyOf(request, "source"), target: requestedKey(request, settings) };
  const isChange = replaces || replacesTags || namesKey(headers) || keys.source !== undefined;
  const isSelf = source.bucket === bucket && source.key === key && source.versionId === undefined;
  if (isSelf && !isChange) {
    throw new S3Error(
      "InvalidRequest",
      "This copy request is illegal because it is trying to copy an object to itself without changing the object's metadata",
    );
  }
  const given = attributesOf(request);
  const lock = lockOfHeaders(request);
  const conditions = readConditions(headers, "x-amz-copy-source-");
  const algorithm = namedAlgorithm(headers["x-amz-checksum-algorithm"]);

  const { found, result, checksum } = await withSource(
    context.store,
    { ...source, conditions },
    async (locked, exact) => {
      const { encryption } = context.store;
      const found = { ...locked, ...(await encryption.unlock(locked, keys.source)) };
      if (found.info.byteCount > PUT_BYTES_MAX) {
        throw new S3Error(
          "InvalidRequest",
          "The specified copy source is larger than the maximum allowable size for a copy source",
        );
      }
      const replace: ObjectAttributes = {
        headers: replaces ? given.headers : found.info.headers,
        metadata: replaces ? given.metadata : found.info.metadata,
        tags: replacesTags ? given.tags : found.info.tags,
        ...(given.acl === undefined ? {} : { acl: given.acl }), // S3 never copies it
      };
      const checked = await checkCopiedTags(context, request, settings, replacesTags || isSelf ? {} : replace.tags);
      const name = copyTarget(source, checked, found.info, found.seal);
      const mark = found.info.encryption;
      if (!encryption.matches(mark, keys.target)) {
        const target = { ...name, lock, ...replace, ...writeConditions(headers) };
        const written = await copyReencrypted(context, found, target, keys, algorithm);
        return { found, result: written, checksum: written.checksum };
      }
      const hasChecksum = found.info.checksum?.algorithm === algorithm && found.info.checksum?.type === "full-object";
      const checksum =
        algorithm === undefined || hasChecksum ? undefined : await checksumOf(context, found, algorithm, keys.source);
      const options = {
        replace: mark === undefined ? replace : { ...replace, encryption: mark },
        lock,
        ...writeConditions(headers),
        ...(checksum && { checksum: { ...checksum, value: found.seal.sealText(checksum.value) } }),
      };
      const result = await context.store.copy(exact, name, options);
      return { found, result, checksum: checksum ?? found.info.checksum };
    },
  );
  const tags = replacesTags ? given.tags : found.info.tags;
  return xmlResponse(
    xmlDocument(
      "CopyObjectResult",
      quoted("ETag", result.etag),
      field("LastModified", xmlTime(result.modifiedMs)),
      checksumField(checksum),
      field("ChecksumType", checksum === undefined ? undefined : typeText(checksum.type)),
    ),
    {
      "x-amz-version-id": result.versionId ?? undefined,
      "x-amz-expiration": expirationOf({ ...found.info, key, tags, modifiedMs: result.modifiedMs }, settings),
      "x-amz-copy-source-version-id": found.info.versionId ?? undefined,
      ...encryptionHeaders(keys.target !== undefined, headers),
    },
  );
}

/** True: REPLACE. */
function directive(headers: S3Request["headers"], name: string): boolean {
  const value = headers[name] ?? "COPY";
  if (value !== "COPY" && value !== "REPLACE")
    throw new S3Error("InvalidArgument", `Unknown value of ${name}: use COPY or REPLACE`);
  return value === "REPLACE";
}

/**
 * Reads the source and copies exactly what was read, so that a copy never has the attributes of one version and the
 * bytes of another. `exact` identifies the source by its ETag; after a concurrent write both steps are retried.
 */
async function withSource<Result>(
  store: ObjectStore,
  source: CopySource,
  copy: (found: StoredObject, exact: CopySource) => Promise<Result>,
): Promise<Result> {
  const { bucket, key, versionId, conditions } = source;
  const version = versionId === undefined ? {} : { versionId };
  const read = (): Promise<StoredObject> =>
    store.get({ bucket, key }, { ...version, ...(conditions === undefined ? {} : { conditions }) }).catch(asSource);
  return await copyCurrent(read, (found) =>
    copy(found, { bucket, key, ...version, conditions: { ifMatch: [found.info.etag] } }),
  );
}

/** A failed condition on the source is always 412, even where a read would return 304. */
function asSource(error: unknown): never {
  if (error instanceof ObjectStoreError && error.reason === "not-modified") throw new S3Error("PreconditionFailed");
  throw error;
}

async function checksumOf(
  { store, kernels }: S3Context,
  { info, content }: StoredObject,
  algorithm: Checksum["algorithm"],
  customerKey: Uint8Array | undefined,
): Promise<Checksum> {
  const checksum = startDigest(kernels, algorithm);
  for await (const part of store.contents.read(content, 0, info.byteCount, customerKey)) checksum.update(part);
  return { algorithm, value: Buffer.from(checksum.digest()).toString("base64"), type: "full-object" };
}

export async function uploadPartCopy({ store }: S3Context, request: S3Request): Promise<S3Response> {
  const { headers } = request;
  const source = copySourceOf(headers);
  const conditions = readConditions(headers, "x-amz-copy-source-");
  const range = sourceRange(headers["x-amz-copy-source-range"]);
  const upload = { ...uploadOf(request), partNumber: partNumberOf(request) };
  const part = await store
    .copyPart(
      {
        ...source,
        conditions,
        customerKey: customerKeyOf(request, "source"),
        ...(range === undefined ? {} : { range }),
      },
      upload,
    )
    .catch((error: unknown) => {
      const isOutside = error instanceof ObjectStoreError && error.reason === "invalid-part";
      if (isOutside) throw new S3Error("InvalidRange", error.message);
      return asSource(error);
    });
  return xmlResponse(
    xmlDocument(
      "CopyPartResult",
      quoted("ETag", part.etag),
      field("LastModified", xmlTime(part.modifiedMs)),
      checksumField(part.checksum),
    ),
    markHeaders(part.encryption, headers),
  );
}

/** `to` is exclusive. */
function sourceRange(text: string | undefined): { readonly from: number; readonly to: number } | undefined {
  if (text === undefined) return undefined;
  const [, first, last] = /^bytes=(\d{1,15})-(\d{1,15})$/.exec(text) ?? [];
  if (first === undefined || last === undefined || Number(last) < Number(first)) {
    throw new S3Error(
      "InvalidArgument",
      "The x-amz-copy-source-range value must be of the form bytes=first-last where first and last are the zero-based offsets of the first and last bytes to copy",
    );
  }
  return { from: Number(first), to: Number(last) + 1 };
}
