/**
 * Multipart uploads: parts arrive in any order and over several connections, and become one object at the end.
 * Source  "Uploading and copying objects using multipart upload" of the Amazon S3 user guide.
 *
 * s3-multipart/parts-match. An upload is completed only if the size and checksum that the client declares match the
 *     chosen parts.
 */
import {
  type BucketSettings,
  type Checksum,
  type ChosenPart,
  type ObjectStore,
  ObjectStoreError,
  PARTS_MAX,
  PUT_BYTES_MAX,
  type UploadInfo,
  type UploadName,
} from "../../fs/objects/object-store.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { childrenOf, numberOf, onlyChildren, readXml, requiredText, textOf } from "../../wire/aws/xml-reader.ts";
import { element, field, quoted, xmlDocument, xmlTime } from "../../wire/aws/xml-writer.ts";
import { effectiveAcl } from "./access-settings.ts";
import { ownerIn, ownerXml } from "./acl.ts";
import { attributesOf } from "./attributes.ts";
import { receiveText } from "./body.ts";
import {
  checkChecksumText,
  checksumAlgorithms,
  checksumField,
  checksumHeaders,
  checksumNames,
  declaredChecksum,
  namedAlgorithm,
  typeText,
} from "./checksums.ts";
import { bareEtag, requiredTime, writeConditions } from "./conditions.ts";
import { customerKeyOf, encryptionHeaders, markHeaders, requestedKey } from "./encryption.ts";
import { expirationOf } from "./lifecycle.ts";
import { lockOfHeaders } from "./lock-operations.ts";
import { storeBody } from "./object-operations.ts";
import {
  locationOf,
  nameOf,
  noContent,
  numberIn,
  type S3Context,
  type S3Request,
  type S3Response,
  UPLOAD_ID_MAX,
  xmlResponse,
} from "./s3-request.ts";

/** Enough for 10,000 parts, each with an ETag, a checksum and line breaks. */
const COMPLETION_BYTES_MAX = 4 * 1024 * 1024;

const checksumFields = Object.values(checksumNames).map((name) => `Checksum${name}`);
/** Some clients send back whole entries of ListParts. The ETag already identifies the part. */
const partFields = ["PartNumber", "ETag", "Size", "LastModified", ...checksumFields];

export function uploadOf(request: S3Request): UploadName {
  const { bucket, key, query } = request;
  const uploadId = query.get("uploadId") ?? "";
  if (uploadId.length > UPLOAD_ID_MAX) throw new S3Error("NoSuchUpload");
  return { bucket, key, uploadId, customerKey: customerKeyOf(request) };
}

export function partNumberOf({ query }: S3Request): number {
  const number = numberIn(query, "partNumber", { min: 1, max: PARTS_MAX });
  if (number === undefined)
    throw new S3Error("InvalidArgument", "Part number must be an integer between 1 and 10000, inclusive");
  return number;
}

export async function createMultipartUpload(
  { store }: S3Context,
  request: S3Request,
  settings?: BucketSettings,
): Promise<S3Response> {
  const { bucket, key, caller, headers } = request;
  const checksum = uploadChecksum(headers);
  const encryption = requestedKey(request, settings);
  await store.encryption.sealOf(encryption); // fails now if the node lacks the master key
  const mark = encryption && { encryption: store.encryption.markOf(encryption) };
  const uploadId = await store.startUpload(
    { bucket, key },
    {
      ...attributesOf(request),
      ...mark,
      lock: lockOfHeaders(request),
      owner: nameOf(caller),
      ...(checksum === undefined ? {} : { checksum }),
    },
  );
  return xmlResponse(
    xmlDocument(
      "InitiateMultipartUploadResult",
      field("Bucket", bucket),
      field("Key", key),
      field("UploadId", uploadId),
    ),
    {
      "x-amz-checksum-algorithm": checksum && checksumNames[checksum.algorithm],
      "x-amz-checksum-type": checksum && typeText(checksum.type),
      ...encryptionHeaders(encryption !== undefined, headers),
    },
  );
}

/** CRCs of parts can be combined, digests such as SHA-256 cannot. */
function uploadChecksum(headers: S3Request["headers"]): UploadInfo["checksum"] {
  const algorithm = namedAlgorithm(headers["x-amz-checksum-algorithm"]);
  const type = headers["x-amz-checksum-type"]?.toUpperCase();
  if (algorithm === undefined) {
    if (type !== undefined) throw new S3Error("InvalidRequest", "x-amz-checksum-type needs x-amz-checksum-algorithm");
    return undefined;
  }
  const isDigest = algorithm === "sha1" || algorithm === "sha256";
  const defaultType = algorithm === "crc64nvme" ? "FULL_OBJECT" : "COMPOSITE";
  const requested = type ?? defaultType;
  if (requested !== "FULL_OBJECT" && requested !== "COMPOSITE")
    throw new S3Error("InvalidRequest", "The checksum type is unknown");
  if ((requested === "FULL_OBJECT" && isDigest) || (requested === "COMPOSITE" && algorithm === "crc64nvme")) {
    throw new S3Error(
      "InvalidRequest",
      `The ${requested} checksum type cannot be used with the ${checksumNames[algorithm].toLowerCase()} checksum algorithm`,
    );
  }
  return { algorithm, type: requested === "COMPOSITE" ? "composite" : "full-object" };
}

export async function uploadPart(parts: S3Context, request: S3Request): Promise<S3Response> {
  const upload = uploadOf(request);
  const partNumber = partNumberOf(request);
  // The upload's algorithm is computed for every part, because the checksum of the whole needs them all.
  const { upload: info } = await parts.store.listParts(upload, { after: PARTS_MAX, limit: 1 });
  const algorithm = info.checksum?.algorithm;
  const clientChecksum = declaredChecksum(request.headers)?.algorithm;
  if (algorithm !== undefined && clientChecksum !== undefined && clientChecksum !== algorithm) {
    throw new S3Error(
      "InvalidRequest",
      `Checksum Type mismatch occurred, expected checksum Type: ${algorithm}, actual checksum Type: ${clientChecksum}`,
    );
  }
  const encryption = parts.store.encryption.keyOf(info.encryption, upload.customerKey, `the upload of ${upload.key}`);
  const options = { bytesMax: PUT_BYTES_MAX, algorithm, inline: false, encryption };
  const { content, received } = await storeBody(parts, request, options);
  const { checksum, md5 } = received;
  const part = { partNumber, content, etag: md5, encryption, ...(checksum === undefined ? {} : { checksum }) };
  const { etag } = await parts.store.putPart(upload, part);
  return {
    status: 200,
    headers: {
      etag: `"${etag}"`,
      ...checksumHeaders(checksum),
      "x-amz-checksum-type": undefined,
      ...encryptionHeaders(encryption !== undefined, request.headers),
    },
  };
}

export async function completeMultipartUpload(
  { store, kernels }: S3Context,
  request: S3Request,
  settings?: BucketSettings,
): Promise<S3Response> {
  const { bucket, key, headers } = request;
  const root = await readXml(
    await receiveText(kernels, withoutChecksums(request), COMPLETION_BYTES_MAX),
    "CompleteMultipartUpload",
  );
  const listed = childrenOf(root, "Part");
  if (listed.length === 0 || listed.length > PARTS_MAX) throw new S3Error("MalformedXML");
  const chosen: ChosenPart[] = listed.map((part) => {
    onlyChildren(part, partFields);
    const [checksum, second] = checksumFields
      .flatMap((name) => textOf(part, name) ?? [])
      .filter((value) => value !== "");
    if (second !== undefined) throw new S3Error("InvalidRequest", "A part may have only one checksum");
    const partNumber = numberOf(part, "PartNumber", 1);
    if (partNumber === undefined || partNumber > PARTS_MAX)
      throw new S3Error("InvalidArgument", "PartNumber must be from 1 to 10000");
    return { partNumber, etag: bareEtag(requiredText(part, "ETag")), ...(checksum === undefined ? {} : { checksum }) };
  });
  const size = headers["x-amz-mp-object-size"];
  if (size !== undefined) await checkSize(store, uploadOf(request), chosen, Number(size));
  const type = headers["x-amz-checksum-type"];
  if (type !== undefined) await checkType(store, uploadOf(request), type);
  const clientChecksum = declaredObjectChecksum(headers);
  const result = await store.completeUpload(uploadOf(request), chosen, {
    ...writeConditions(headers),
    ...(clientChecksum === undefined ? {} : { checksum: clientChecksum }),
  });
  // Only the stored object has the tags and the size that lifecycle rules filter on. The header is optional.
  const stored = settings?.lifecycle.length === 0 ? undefined : await store.get({ bucket, key }).catch(() => undefined);
  const expiration = stored?.info.etag === result.etag ? expirationOf(stored.info, settings) : undefined;
  return xmlResponse(
    xmlDocument(
      "CompleteMultipartUploadResult",
      field("Location", locationOf(request)),
      field("Bucket", bucket),
      field("Key", key),
      quoted("ETag", result.etag),
      checksumField(result.checksum),
      field("ChecksumType", result.checksum === undefined ? undefined : typeText(result.checksum.type)),
    ),
    {
      "x-amz-version-id": result.versionId ?? undefined,
      "x-amz-expiration": expiration,
      ...markHeaders(result.encryption, headers),
    },
  );
}

/** Fails with BadDigest if the upload was started with another checksum type. */
async function checkType(store: ObjectStore, upload: UploadName, expected: string): Promise<void> {
  const page = await store.listParts(upload, { after: PARTS_MAX, limit: 1 }).catch(ignoreMissingUpload);
  if (page === undefined || expected.toUpperCase() === typeText(page.upload.checksum?.type ?? "full-object")) return;
  throw new S3Error("BadDigest", `The upload was not started with the checksum type ${expected}`);
}

/** Fails with InvalidRequest if the chosen parts do not have the size that the client expects. */
async function checkSize(
  store: ObjectStore,
  upload: UploadName,
  chosen: readonly ChosenPart[],
  expected: number,
): Promise<void> {
  const numbers = new Set(chosen.map(({ partNumber }) => partNumber));
  let size = 0;
  for (let after: number | undefined = 0; after !== undefined;) {
    const page: Awaited<ReturnType<ObjectStore["listParts"]>> | undefined = await store
      .listParts(upload, { after, limit: 1_000 })
      .catch(ignoreMissingUpload);
    if (page === undefined) return;
    for (const { partNumber, byteCount } of page.parts) size += numbers.has(partNumber) ? byteCount : 0;
    after = page.isTruncated ? page.parts.at(-1)?.partNumber : undefined;
  }
  if (size === expected) return;
  throw new S3Error("InvalidRequest", "The provided 'x-amz-mp-object-size' header does not match what was computed");
}

/** The request may be a retry for an upload that is already completed. The store decides. */
function ignoreMissingUpload(error: unknown): undefined {
  if (error instanceof ObjectStoreError && error.reason === "no-such-upload") return undefined;
  throw error;
}

/** The declared checksum of the whole object. A composite one ends in `-` and the number of parts. */
function declaredObjectChecksum(headers: S3Request["headers"]): Checksum | undefined {
  const [algorithm, second] = checksumAlgorithms.filter((one) => headers[`x-amz-checksum-${one}`] !== undefined);
  if (second !== undefined) throw new S3Error("InvalidRequest", "Expecting a single x-amz-checksum- header");
  const value = headers[`x-amz-checksum-${algorithm ?? ""}`];
  if (algorithm === undefined || value === undefined) return undefined;
  const [, digest = ""] = /^(.*?)(?:-\d+)?$/.exec(value) ?? [];
  checkChecksumText(algorithm, digest);
  return { algorithm, value, type: value === digest ? "full-object" : "composite" };
}

/** In this request the checksum headers describe the object, not the XML body. */
function withoutChecksums(request: S3Request): S3Request {
  const headers = Object.fromEntries(
    Object.entries(request.headers).filter(([name]) => !name.startsWith("x-amz-checksum-")),
  );
  return { ...request, headers };
}

export async function abortMultipartUpload({ store }: S3Context, request: S3Request): Promise<S3Response> {
  const initiated = request.headers["x-amz-if-match-initiated-time"];
  if (initiated !== undefined) {
    const second = Math.floor(requiredTime(initiated) / 1_000);
    const { upload } = await store.listParts(uploadOf(request), { after: PARTS_MAX, limit: 1 });
    if (Math.floor(upload.startedMs / 1_000) !== second) throw new S3Error("PreconditionFailed");
  }
  await store.abortUpload(uploadOf(request));
  return noContent;
}

export async function listParts({ store }: S3Context, request: S3Request): Promise<S3Response> {
  const { bucket, key, query } = request;
  const limit = Math.min(1_000, numberIn(query, "max-parts", { min: 0, max: 2 ** 31 - 1 }) ?? 1_000);
  const after = numberIn(query, "part-number-marker", { min: 0, max: 2 ** 31 - 1 }) ?? 0;
  const { upload, acl, parts, isTruncated } = await store.listParts(uploadOf(request), {
    after,
    limit: Math.max(1, limit),
  });
  const listed = parts.slice(0, limit);
  const { owner, settings } = await store.bucket(bucket);
  return xmlResponse(
    xmlDocument(
      "ListPartsResult",
      field("Bucket", bucket),
      field("Key", key),
      field("UploadId", upload.uploadId),
      ownerXml(upload.owner, "Initiator"),
      ownerXml(ownerIn(effectiveAcl(settings, acl)) ?? owner),
      field("StorageClass", "STANDARD"),
      field("PartNumberMarker", after),
      field("NextPartNumberMarker", listed.at(-1)?.partNumber),
      field("MaxParts", limit),
      field("IsTruncated", limit > 0 && isTruncated),
      field("ChecksumAlgorithm", upload.checksum === undefined ? undefined : checksumNames[upload.checksum.algorithm]),
      field("ChecksumType", upload.checksum === undefined ? undefined : typeText(upload.checksum.type)),
      listed.map((part) =>
        element(
          "Part",
          field("PartNumber", part.partNumber),
          field("LastModified", xmlTime(part.modifiedMs)),
          quoted("ETag", part.etag),
          field("Size", part.byteCount),
          checksumField(part.checksum),
        ),
      ),
    ),
  );
}
