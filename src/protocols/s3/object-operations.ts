/** Objects: writing, reading, deleting, and their tags. Copies are in `copy-operations.ts`. */
import type { Content } from "../../fs/contents/content-store.ts";
import type { WriteOptions } from "../../fs/encryption/encrypted-contents.ts";
import { withKey } from "../../fs/encryption/encrypted-writes.ts";
import { isEncrypted } from "../../fs/encryption/extent-cipher.ts";
import type { DigestSeal } from "../../fs/encryption/object-encryption.ts";
import type { Mutable } from "../../fs/objects/object-row.ts";
import {
  type BucketSettings,
  type Checksum,
  type NewObject,
  type ObjectInfo,
  PARTS_MAX,
  PUT_BYTES_MAX,
  type StoredObject,
} from "../../fs/objects/object-store.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { element, field, type Xml, xmlDocument } from "../../wire/aws/xml-writer.ts";
import { attributesOf, objectHeaders } from "./attributes.ts";
import { declaredLength, type ReceivedBody, type ReceiveOptions, receiveBody, receiveText } from "./body.ts";
import { checksumField, checksumHeaders, typeText } from "./checksums.ts";
import { type ByteRange, rangeOf, readConditions, writeConditions } from "./conditions.ts";
import { customerKeyOf, encryptionHeaders, requestedKey } from "./encryption.ts";
import { httpDate } from "./http-date.ts";
import { expirationOf } from "./lifecycle.ts";
import { bypassesGovernance, lockHeaders, lockOfHeaders } from "./lock-operations.ts";
import {
  noContent,
  numberIn,
  type S3Context,
  type S3Request,
  type S3Response,
  versionOf,
  versionText,
  xmlResponse,
} from "./s3-request.ts";
import { readTags, tagsDocument } from "./tags.ts";

const LISTED_PARTS_MAX = 1_000;
const XML_BYTES_MAX = 64 * 1024;

/** Writes a body into the store. The content is invisible until metadata refers to it. A rejected body is deleted. */
export async function storeBody(
  { store, kernels }: S3Context,
  request: Pick<S3Request, "headers" | "body" | "signer">,
  options: ReceiveOptions & WriteOptions,
): Promise<{ readonly content: Content; readonly received: ReceivedBody }> {
  declaredLength(request, options.bytesMax); // fails before the write starts
  const writer = store.contents.write({ inline: options.inline !== false, encryption: options.encryption });
  try {
    const received = await receiveBody(kernels, request, options, (part) => writer.write(part));
    return { content: await writer.finish(), received };
  } catch (error) {
    writer.abandon();
    throw error;
  }
}

export async function putObject(
  context: S3Context,
  request: S3Request,
  settings?: BucketSettings,
): Promise<S3Response> {
  const { bucket, key, headers } = request;
  const { headers: stored, metadata, tags, acl } = attributesOf(request);
  const { conditions } = writeConditions(headers);
  const lock = lockOfHeaders(request);
  const encryption = requestedKey(request, settings);
  const bytesMax = Math.min(PUT_BYTES_MAX, request.caller.grant?.maxBytes ?? PUT_BYTES_MAX);
  const { content, received } = await storeBody(context, request, { bytesMax, encryption });
  const { checksum, byteCount } = received;
  const object: Mutable<NewObject> = { bucket, key, content, etag: received.md5, headers: stored, metadata, tags };
  if (acl !== undefined) object.acl = acl;
  if (lock !== undefined) object.lock = lock;
  if (conditions !== undefined) object.conditions = conditions;
  if (checksum !== undefined) object.checksum = checksum;
  const result = await context.store.put(encryption ? { ...object, ...withKey(context.store, encryption) } : object);
  return {
    status: 200,
    headers: {
      etag: `"${result.etag}"`,
      "x-amz-version-id": result.versionId ?? undefined,
      "x-amz-expiration": expirationOf({ key, tags, byteCount, modifiedMs: result.modifiedMs }, settings),
      ...checksumHeaders(checksum),
      ...encryptionHeaders(encryption !== undefined, headers),
    },
  };
}

export async function getObject(
  context: S3Context,
  request: S3Request,
  settings?: BucketSettings,
): Promise<S3Response> {
  const { store } = context;
  const { bucket, key, query, headers, method } = request;
  const conditions = readConditions(headers);
  const options = query.size === 0 ? { conditions } : { ...versionOf(query), conditions };
  const customerKey = customerKeyOf(request);
  const found = await store.get({ bucket, key }, options);
  const isPlain = customerKey === undefined && isUnencrypted(found);
  const { info, content, seal } = isPlain
    ? { ...found, seal: undefined }
    : await store.encryption.unlock(found, customerKey);
  const part = numberIn(query, "partNumber", { min: 1, max: PARTS_MAX });
  if (part !== undefined && headers["range"] !== undefined) {
    throw new S3Error("InvalidRequest", "Cannot specify both Range header and partNumber query parameter");
  }
  const range = part === undefined ? rangeOf(headers, info) : partRange(info, part);
  const { from, to } = range ?? { from: 0, to: info.byteCount };
  const isFullObject = to - from === info.byteCount;
  const listed = isFullObject && part === undefined ? info : withChecksumOf(info, { part, isFullObject, seal });
  const status = range === undefined ? 200 : 206;
  const out = objectHeaders(listed, request);
  if (info.encryption !== undefined) Object.assign(out, encryptionHeaders(true, headers));
  out["content-security-policy"] = SANDBOX;
  out["x-content-type-options"] = "nosniff";
  if (info.lock !== undefined) Object.assign(out, lockHeaders(request, info, settings));
  const expiration = expirationOf(info, settings);
  if (expiration !== undefined && !query.has("versionId")) out["x-amz-expiration"] = expiration;
  out["content-length"] = String(to - from);
  if (range !== undefined && info.byteCount > 0) out["content-range"] = `bytes ${from}-${to - 1}/${info.byteCount}`;
  if (part !== undefined && info.partSizes !== undefined) out["x-amz-mp-parts-count"] = String(info.partSizes.length);
  if (method === "HEAD") return { status, headers: out };
  if (content.type === "inline")
    return { status, headers: out, body: isFullObject ? content.bytes : content.bytes.subarray(from, to) };
  const sent = (part: Uint8Array): void => store.contents.recycle?.(part);
  const parts = store.contents.read(content, from, to, customerKey);
  return { status, headers: out, body: { byteCount: to - from, parts, sent } };
}

const isUnencrypted = ({ info, content }: StoredObject): boolean =>
  info.encryption === undefined && (content.type === "inline" || !content.extents.some(isEncrypted));

/**
 * An object has the same origin as the console and the HTTP API, which require no password. In a sandbox its scripts
 * run in an opaque origin, which this port rejects. Every object gets it: browsers also render types that do not look
 * like HTML.
 */
const SANDBOX = "sandbox allow-scripts allow-forms allow-popups allow-downloads";

/** The checksum of the whole object does not apply to a range. A part has its own. */
function withChecksumOf(
  info: ObjectInfo,
  { part, isFullObject, seal }: { part: number | undefined; isFullObject: boolean; seal: DigestSeal | undefined },
): ObjectInfo {
  const { checksum: objectChecksum, ...rest } = info;
  const checksum =
    (part === undefined ? undefined : partChecksum(info, part, seal)) ?? (isFullObject ? objectChecksum : undefined);
  return checksum === undefined ? rest : { ...rest, checksum };
}

/** Undefined also for a copy that has a checksum of another algorithm than the upload of its source. */
function partChecksum(
  { checksum, partChecksums }: ObjectInfo,
  part: number,
  seal: DigestSeal | undefined,
): Checksum | undefined {
  const [algorithm, value = ""] = partChecksums?.[part - 1]?.split(":") ?? [];
  return checksum !== undefined && algorithm === checksum.algorithm
    ? { ...checksum, value: seal?.openText(value) ?? value }
    : undefined;
}

/** An object that was not uploaded in parts has a single part. */
function partRange({ byteCount, partSizes = [byteCount] }: ObjectInfo, part: number): ByteRange {
  const size = partSizes[part - 1];
  if (size === undefined) throw new S3Error("InvalidRange", "The requested partnumber is not satisfiable");
  const from = partSizes.slice(0, part - 1).reduce((sum, one) => sum + one, 0);
  return { from, to: from + size };
}

export async function deleteObject(
  { store }: S3Context,
  request: S3Request,
  settings?: BucketSettings,
): Promise<S3Response> {
  const { bucket, key, query, headers } = request;
  const bypassGovernance = bypassesGovernance(request, settings);
  const result = await store.delete(
    { bucket, key },
    { ...versionOf(query), ...writeConditions(headers), bypassGovernance },
  );
  return {
    status: 204,
    headers: {
      "x-amz-version-id": versionText(result.versionId),
      "x-amz-delete-marker": result.isDeleteMarker ? "true" : undefined,
    },
  };
}

/** Returns attributes of an object without its content: `x-amz-object-attributes: ETag,ObjectSize,…`. */
export async function getObjectAttributes({ store }: S3Context, request: S3Request): Promise<S3Response> {
  const { bucket, key, query, headers } = request;
  const requested = new Set((headers["x-amz-object-attributes"] ?? "").split(",").map((name) => name.trim()));
  const known = ["ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"];
  if ([...requested].some((name) => !known.includes(name))) {
    throw new S3Error("InvalidArgument", `x-amz-object-attributes may have ${known.join(", ")}`);
  }
  const found = await store.get({ bucket, key }, { ...versionOf(query), conditions: readConditions(headers) });
  const { info, seal } = await store.encryption.unlock(found, customerKeyOf(request));
  const { checksum, partSizes } = info;
  return xmlResponse(
    xmlDocument("GetObjectAttributesResponse", [
      ...(requested.has("ETag") ? [field("ETag", info.etag)] : []),
      ...(requested.has("Checksum") && checksum !== undefined
        ? [element("Checksum", checksumField(checksum), field("ChecksumType", typeText(checksum.type)))]
        : []),
      ...(requested.has("ObjectParts") && partSizes !== undefined ? [partsXml(info, partSizes, headers, seal)] : []),
      ...(requested.has("StorageClass") ? [field("StorageClass", "STANDARD")] : []),
      ...(requested.has("ObjectSize") ? [field("ObjectSize", info.byteCount)] : []),
    ]),
    { "last-modified": httpDate(info.modifiedMs), "x-amz-version-id": info.versionId ?? undefined },
  );
}

/** One page of parts, selected by headers. */
function partsXml(info: ObjectInfo, sizes: readonly number[], headers: S3Request["headers"], seal: DigestSeal): Xml {
  const numberOf = (name: string, fallback: number): number =>
    numberIn(new Map([[name, headers[name] ?? ""]]), name, { min: 0, max: 2 ** 31 - 1 }) ?? fallback;
  const after = numberOf("x-amz-part-number-marker", 0);
  const limit = Math.min(LISTED_PARTS_MAX, numberOf("x-amz-max-parts", LISTED_PARTS_MAX));
  const listed = sizes.slice(after, after + limit);
  return element(
    "ObjectParts",
    field("PartsCount", sizes.length),
    field("PartNumberMarker", after),
    field("NextPartNumberMarker", after + listed.length),
    field("MaxParts", limit),
    field("IsTruncated", after + listed.length < sizes.length),
    listed.map((size, i) =>
      element(
        "Part",
        field("PartNumber", after + i + 1),
        field("Size", size),
        checksumField(partChecksum(info, after + i + 1, seal)),
      ),
    ),
  );
}

// ---------------------------------------------------------------- tags

export async function getObjectTagging({ store }: S3Context, { bucket, key, query }: S3Request): Promise<S3Response> {
  const { info } = await store.get({ bucket, key }, versionOf(query));
  return xmlResponse(tagsDocument(info.tags), { "x-amz-version-id": versionText(info.versionId) });
}

export async function receiveTags({ kernels }: S3Context, request: S3Request): Promise<ObjectInfo["tags"]> {
  return await readTags(await receiveText(kernels, request, XML_BYTES_MAX), "object");
}

export async function putObjectTagging(context: S3Context, request: S3Request): Promise<S3Response> {
  const { bucket, key, query, declared } = request;
  const tags = declared?.tags ?? (await receiveTags(context, request));
  const { versionId } = await context.store.setAttributes({ bucket, key }, { tags }, versionOf(query));
  return { status: 200, headers: { "x-amz-version-id": versionText(versionId) } };
}

export async function deleteObjectTagging(
  { store }: S3Context,
  { bucket, key, query }: S3Request,
): Promise<S3Response> {
  const { versionId } = await store.setAttributes({ bucket, key }, { tags: {} }, versionOf(query));
  return { ...noContent, headers: { "x-amz-version-id": versionText(versionId) } };
}
