/**
 * Rejects query parameters and headers that an operation would otherwise ignore. S3 chooses the operation by
 * parameters, so `PUT /bucket/key?annotation` would replace the object on a server that skipped what it does not know
 * (design/files.md#s3-requests).
 *
 * s3-checks/strict-writes. PUT, POST and DELETE accept only the parameters and conditions of their operation, and only
 *     `x-amz-` headers that this server implements.
 * s3-checks/lenient-reads. GET and HEAD reject sub-resources, but accept other parameters: web pages add `?v=2` to
 *     bypass caches.
 */
import { s3Actions } from "../../access/policy/actions.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { UNSIGNED_PAYLOAD } from "../../wire/aws/signature.ts";
import { grantHeaders } from "./acl.ts";
import { METADATA_PREFIX, responseOverrides } from "./attributes.ts";
import { checksumAlgorithms } from "./checksums.ts";
import { checkEncryptionHeader } from "./encryption.ts";
import { HOLD_HEADER, MODE_HEADER, UNTIL_HEADER } from "./lock-operations.ts";
import { operations, type S3Operation, unsupportedFeatures } from "./operations.ts";
import { creations } from "./request-access.ts";
import { PATH_STYLE_HINT } from "./s3-address.ts";
import { headerBytes, type S3Request } from "./s3-request.ts";

/** Parameters that choose an operation. */
const subresources: ReadonlySet<string> = new Set(operations.flatMap(({ query }) => query));

/** Parameters of reads that are not sub-resources, even with an empty value. */
const readParameters: ReadonlySet<string> = new Set([
  ...["prefix", "delimiter", "encoding-type", "list-type", "fetch-owner", "bucket-region", "versionId"],
  ...["marker", "key-marker", "version-id-marker", "upload-id-marker", "part-number-marker"],
  ...["continuation-token", "start-after", "max-keys", "max-uploads", "max-parts", "max-buckets"],
  ...responseOverrides.map(([parameter]) => parameter),
]);

const signatureParameter =
  /^(AWSAccessKeyId|Signature|Expires|x-amz-(algorithm|credential|date|expires|signedheaders|signature|security-token))$/i;

/** Headers that presigners move into the query. */
const hoistedHeader = /^(x-amz-.*|content-(type|md5|disposition|encoding|language)|cache-control)$/i;

/** Whether the query has a parameter that only an S3 client would send. */
export function hasS3Parameter(query: string): boolean {
  return [...new URLSearchParams(query).keys()].some((name) => subresources.has(name) || readParameters.has(name));
}

/** s3-checks/strict-writes, s3-checks/lenient-reads. Fails with NotImplemented, MethodNotAllowed, InvalidArgument. */
export function checkRequest(operation: S3Operation, request: S3Request): void {
  for (const name of request.query.keys()) checkParameter(operation, name, request);
  checkHeaders(operation, request.headers);
}

const isRead = ({ method }: S3Operation): boolean => method === "GET" || method === "HEAD";

function checkParameter(operation: S3Operation, name: string, { query, caller }: S3Request): void {
  if (operation.query.includes(name) || signatureParameter.test(name) || hoistedHeader.test(name)) return;
  const value = query.get(name) ?? "";
  if (name === "x-id") {
    // Some SDKs name the operation. A URL for GetObject may also be used with HEAD.
    if (value === operation.name || operation.method === "HEAD") return;
    throw new S3Error(
      "NotImplemented",
      `The request is for ${value}, but has the form of ${operation.name}. ${PATH_STYLE_HINT}`,
    );
  }
  if (name === "list-type" && operation.on === "service") {
    // The client would read the list of buckets as an empty bucket.
    throw new S3Error("MethodNotAllowed", `ListObjectsV2 needs a bucket. ${PATH_STYLE_HINT}`);
  }
  if (name === "partNumber" && (operation.name === "GetObject" || operation.name === "HeadObject")) return;
  if (name === "versionId" && operation.on === "object" && s3Actions[operation.action].version !== undefined) return;
  if (name === "versionId" && /^(Get|Put)Object(Retention|LegalHold)$/.test(operation.name)) return;
  if (name === "partNumber" || name === "uploadId") {
    throw new S3Error("InvalidArgument", "A part is sent with PUT, and needs both partNumber and uploadId");
  }
  if (name === "encryption" && operation.name === "PutObject")
    throw new S3Error(
      "NotImplemented",
      "UpdateObjectEncryption is not supported; nothing was changed. Copy the object",
    );
  if (subresources.has(name)) throw new S3Error("MethodNotAllowed");
  // A sub-resource has no value. Anonymous reads come from web pages, which also use `?1712345678`.
  if (isRead(operation) && (value !== "" || readParameters.has(name) || caller.type === "anonymous")) return;
  throw new S3Error("NotImplemented", `${operation.name} does not support the parameter ${name}; nothing was changed`);
}

/** Fails with NotImplemented if the query names a feature of `unsupportedFeatures`. */
export function checkFeatures(query: S3Request["query"]): void {
  for (const name of query.keys()) {
    if (!Object.hasOwn(unsupportedFeatures, name)) continue;
    throw new S3Error(
      "NotImplemented",
      `Althing does not support ${unsupportedFeatures[name] ?? name}; nothing was changed`,
    );
  }
}

// ---------------------------------------------------------------- headers

const objectWrites = ["PutObject", "CopyObject", "CompleteMultipartUpload", "DeleteObject"];
const copies = ["CopyObject", "UploadPartCopy"];

/** `x-amz-` headers that all operations accept. As on S3, a multipart upload takes attributes only from its start. */
const commonHeaders = [
  ...["date", "content-sha256", "decoded-content-length", "trailer", "algorithm", "credential", "signature"],
  ...["acl", "tagging", "metadata-directive", "tagging-directive", "expected-bucket-owner"],
  ...["sdk-checksum-algorithm", "checksum-algorithm", "checksum-type", "checksum-mode"],
  ...checksumAlgorithms.map((algorithm) => `checksum-${algorithm}`),
  // These describe the client or a proxy.
  ...["user-agent", "api-version", "security-token", "cf-id"],
  // These have no effect without requester-pays buckets and transitions, neither of which can be configured.
  ...["request-payer", "transition-default-minimum-object-size"],
];

/** Headers that writes accept: all of them (`true`), or the listed operations. */
const writeHeaders: ReadonlyMap<string, true | readonly string[]> = new Map<string, true | readonly string[]>([
  ...commonHeaders.map((name) => [`x-amz-${name}`, true] as const),
  ...[
    "if-match",
    "if-none-match",
    "if-unmodified-since",
    "x-amz-if-match-size",
    "x-amz-if-match-last-modified-time",
  ].map((name) => [name, objectWrites] as const),
  ...["", "-if-match", "-if-none-match", "-if-modified-since", "-if-unmodified-since"].map(
    (suffix) => [`x-amz-copy-source${suffix}`, copies] as const,
  ),
  ...[...grantHeaders.keys()].map(
    (name) => [name, [...creations, "CreateBucket", "PutBucketAcl", "PutObjectAcl"]] as const,
  ),
  ...[MODE_HEADER, UNTIL_HEADER, HOLD_HEADER].map((name) => [name, creations] as const),
  ["x-amz-bypass-governance-retention", ["DeleteObject", "DeleteObjects", "PutObjectRetention"]],
  ["x-amz-bucket-object-lock-enabled", ["CreateBucket"]],
  ["x-amz-object-ownership", ["CreateBucket"]],
  ["x-amz-source-expected-bucket-owner", copies],
  ["x-amz-copy-source-range", ["UploadPartCopy"]],
  ["x-amz-mp-object-size", ["CompleteMultipartUpload"]],
  ["x-amz-if-match-initiated-time", ["AbortMultipartUpload"]],
  ["content-range", []], // RFC 9110, section 14.5: a partial PUT must not be stored as the whole
]);

/** Also for the fields of a form. Fails with NotImplemented, InvalidStorageClass. */
export function checkHeaders(operation: S3Operation, headers: S3Request["headers"]): void {
  const reads = isRead(operation);
  for (const name in headers) {
    if (headers[name] !== undefined && checkEncryptionHeader(operation.name, name)) continue;
    if (reads || acceptsOnWrite(operation, name, headers[name])) continue;
    throw new S3Error("NotImplemented", `${operation.name} does not support the header ${name}; nothing was changed`);
  }
}

function acceptsOnWrite(operation: S3Operation, name: string, value: string | undefined): boolean {
  const users = writeHeaders.get(name);
  if (users !== undefined) return users === true || users.includes(operation.name);
  if (!name.startsWith("x-amz-") || name.startsWith(METADATA_PREFIX) || value === undefined) return true;
  if (name !== "x-amz-storage-class") return false;
  if (value === "STANDARD") return true;
  throw new S3Error("InvalidStorageClass", "There is one storage class: STANDARD");
}

/**
 * The checksums of an empty body. SDKs put one into a presigned URL because they do not have the body, so it says
 * nothing about the upload. They add `x-amz-sdk-checksum-algorithm` then; without it the caller has chosen the value.
 */
const emptyChecksums: ReadonlySet<string> = new Set([
  "AAAAAA==",
  "AAAAAAAAAAA=",
  "2jmj7l5rSw0yVb/vlWAYkK/YBwk=",
  "47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=",
]);

/** The headers that an operation sees: those that were sent, and those that a presigned URL has in its query. */
export function withHoistedHeaders(sent: S3Request["headers"], query: S3Request["query"]): S3Request["headers"] {
  if (query.size === 0) return sent;
  const isComputed = [...query.keys()].some((name) => /^x-amz-sdk-checksum-algorithm$/i.test(name));
  const isUsed = ([name, value]: readonly [string, string]): boolean =>
    !signatureParameter.test(name) && !(isComputed && emptyChecksums.has(value) && /^x-amz-checksum-/i.test(name));
  const headers = withAllHoistedHeaders(sent, [...query].filter(isUsed));
  // Policies test this header, which most presigners omit.
  const isPresigned = query.has("X-Amz-Signature") || query.has("Signature");
  return isPresigned ? { "x-amz-content-sha256": UNSIGNED_PAYLOAD, ...headers } : headers;
}

/**
 * The headers that a version 2 signature covers. Names count in any case, because `X-Amz-Copy-Source=…` is obeyed.
 */
export function withAllHoistedHeaders(
  sent: S3Request["headers"],
  query: Iterable<readonly [string, string]>,
): S3Request["headers"] {
  const headers = { ...sent };
  for (const [parameter, value] of query) {
    if (!hoistedHeader.test(parameter)) continue;
    const name = parameter.toLowerCase();
    // Headers other than `x-amz-*` may be sent unsigned, and must not replace the signed values.
    if (sent[name] === undefined || !name.startsWith("x-amz-")) headers[name] = headerBytes(value);
  }
  return headers;
}
