/**
 * The headers of server-side encryption, and a bucket's default encryption.
 * Source  "Protecting data with server-side encryption" of the Amazon S3 User Guide.
 *
 * s3-encryption/customer-key-needs-tls. A request with a customer's key is rejected unless it came over TLS.
 * s3-encryption/used-headers-only. An operation accepts only the encryption headers that it obeys. So a header that
 *     satisfies a policy's condition also encrypts.
 */
import { createHash } from "node:crypto";
import { hasCode } from "../../base/errors.ts";
import { type EncryptionKey, MANAGED } from "../../fs/encryption/encrypted-contents.ts";
import { KEY_BYTES } from "../../fs/encryption/keyring.ts";
import { isCustomerMark, MANAGED_MARK } from "../../fs/encryption/object-encryption.ts";
import type { BucketSettings } from "../../fs/objects/object-store.ts";
import { testsEncryption } from "../../services/files/permission.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { childOf, childrenOf, onlyChildren, readXml, textOf } from "../../wire/aws/xml-reader.ts";
import { element, field, xmlDocument } from "../../wire/aws/xml-writer.ts";
import { receiveText } from "./body.ts";
import {
  noContent,
  type S3Context,
  type S3Request,
  type S3Response,
  UPLOAD_ID_MAX,
  xmlResponse,
} from "./s3-request.ts";

type Headers = S3Request["headers"];

const MODE = "x-amz-server-side-encryption";
const AES256 = "AES256";
const XML_BYTES_MAX = 16 * 1024;

const customerHeaders = (prefix: string) =>
  [`${prefix}-customer-algorithm`, `${prefix}-customer-key`, `${prefix}-customer-key-md5`] as const;
const own = customerHeaders(MODE);
const ofSource = customerHeaders("x-amz-copy-source-server-side-encryption");
const [ALGORITHM, , KEY_MD5] = own;

const creations = ["PutObject", "PostObject", "CopyObject", "CreateMultipartUpload"];
const uploadSteps = ["UploadPart", "UploadPartCopy", "CompleteMultipartUpload"];
const reads = ["GetObject", "HeadObject", "GetObjectAttributes", "ListParts"];

/** The operations that obey each header. */
const users: ReadonlyMap<string, readonly string[]> = new Map([
  [MODE, creations],
  ...own.map((name) => [name, [...creations, ...uploadSteps, ...reads]] as const),
  ...ofSource.map((name) => [name, ["CopyObject", "UploadPartCopy"]] as const),
]);

const noKms = (): S3Error =>
  new S3Error("NotImplemented", `SSE-KMS is not supported; nothing was changed. Use ${AES256} (SSE-S3) or SSE-C`);

/** s3-encryption/used-headers-only. False: it is another header. Fails with InvalidArgument, NotImplemented. */
export function checkEncryptionHeader(operation: string, name: string): boolean {
  if (!name.includes("-server-side-") || !/^x-amz-(copy-source-)?server-side-/.test(name)) return false;
  const operations = users.get(name);
  if (operations === undefined) throw noKms();
  if (operations.includes(operation)) return true;
  throw new S3Error("InvalidArgument", `The header ${name} is not valid for ${operation}`);
}

/** The customer's key of a request, or of the source of a copy. Fails with InvalidArgument, InvalidRequest. */
export function customerKeyOf({ headers, isSecure }: S3Request, of?: "source"): Uint8Array | undefined {
  const names = of === undefined ? own : ofSource;
  const [algorithm, text, md5] = [headers[names[0]], headers[names[1]], headers[names[2]]];
  if (algorithm === undefined && text === undefined && md5 === undefined) return undefined;
  const must = "Requests specifying Server Side Encryption with Customer provided keys must";
  // s3-encryption/customer-key-needs-tls
  if (!isSecure) throw new S3Error("InvalidRequest", `${must} be made over a secure connection`);
  if (algorithm === undefined) throw new S3Error("InvalidArgument", `${must} provide a valid encryption algorithm`);
  if (algorithm !== AES256) throw new S3Error("InvalidEncryptionAlgorithmError");
  if (text === undefined) throw new S3Error("InvalidArgument", `${must} provide an appropriate secret key`);
  if (md5 === undefined) throw new S3Error("InvalidArgument", `${must} provide the client calculated MD5 of the key`);
  const key = Buffer.from(text, "base64");
  if (key.length !== KEY_BYTES)
    throw new S3Error("InvalidArgument", "The secret key was invalid for the specified algorithm");
  if (createHash("md5").update(key).digest("base64") === md5) return key;
  throw new S3Error("InvalidArgument", "The calculated MD5 hash of the key did not match the hash that was provided");
}

/** The key of the object that a request creates. Fails as `customerKeyOf` does, and with NotImplemented for SSE-KMS. */
export function requestedKey(request: S3Request, settings: BucketSettings | undefined): EncryptionKey | undefined {
  const mode = request.headers[MODE];
  const key = customerKeyOf(request);
  if (mode === undefined) return key ? { type: "customer", key } : settings?.isEncrypted === true ? MANAGED : undefined;
  if (key !== undefined) {
    const why =
      "Server Side Encryption with Customer provided key is incompatible with the encryption method specified";
    throw new S3Error("InvalidArgument", why);
  }
  if (mode === AES256) return MANAGED;
  throw mode.startsWith("aws:kms") ? noKms() : new S3Error("InvalidArgument", "The encryption method is not supported");
}

export const namesKey = (headers: Headers): boolean => (headers[MODE] ?? headers[ALGORITHM]) !== undefined;

/** The response headers for an object whose key, if it is a customer's, is in the request and was verified. */
export function encryptionHeaders(isEncrypted: boolean, request: Headers): Headers | undefined {
  if (!isEncrypted) return undefined;
  return request[ALGORITHM] === undefined ? { [MODE]: AES256 } : { [ALGORITHM]: AES256, [KEY_MD5]: request[KEY_MD5] };
}

/** The response headers for an upload, whose customer's key may be missing from the request. */
export function markHeaders(mark: string | undefined, request: Headers): Headers | undefined {
  return encryptionHeaders(mark !== undefined, isCustomerMark(mark) ? { ...request, [ALGORITHM]: AES256 } : request);
}

/** Whether a policy may ask about encryption in a step of a multipart upload, which only its start has declared. */
export function inheritsEncryption(operation: string, bucket: string, settings: BucketSettings | undefined): boolean {
  return uploadSteps.includes(operation) && testsEncryption(bucket, settings);
}

/** The request as a policy sees it: with the encryption of its upload, or of the object that this has become. */
export async function withUploadEncryption({ store }: S3Context, request: S3Request): Promise<S3Request> {
  const { bucket, key, query, headers } = request;
  const upload = { bucket, key, uploadId: (query.get("uploadId") ?? "").slice(0, UPLOAD_ID_MAX) };
  const ifMissing = (error: unknown): undefined => {
    if (!hasCode(error, "NOT_FOUND")) throw error;
  };
  const mark = (
    (await store.listParts(upload, { limit: 0 }).catch(ifMissing))?.upload ??
    (await store.get(upload).catch(ifMissing))?.info
  )?.encryption;
  const declared = {
    [MODE]: mark === MANAGED_MARK ? AES256 : undefined,
    [ALGORITHM]: isCustomerMark(mark) ? AES256 : undefined,
  };
  return { ...request, headers: { ...headers, ...declared } };
}

// ---------------------------------------------------------------- default encryption

export async function getBucketEncryption({ store }: S3Context, { bucket }: S3Request): Promise<S3Response> {
  if ((await store.bucket(bucket)).settings.isEncrypted !== true)
    throw new S3Error("ServerSideEncryptionConfigurationNotFoundError");
  const byDefault = element("ApplyServerSideEncryptionByDefault", field("SSEAlgorithm", AES256));
  return xmlResponse(
    xmlDocument("ServerSideEncryptionConfiguration", element("Rule", byDefault, field("BucketKeyEnabled", false))),
  );
}

export async function putBucketEncryption({ store, kernels }: S3Context, request: S3Request): Promise<S3Response> {
  const root = await readXml(await receiveText(kernels, request, XML_BYTES_MAX), "ServerSideEncryptionConfiguration");
  onlyChildren(root, ["Rule"]);
  const [rule, second] = childrenOf(root, "Rule");
  const byDefault = childOf(rule, "ApplyServerSideEncryptionByDefault");
  if (rule === undefined || second !== undefined || byDefault === undefined) throw new S3Error("MalformedXML");
  onlyChildren(rule, ["ApplyServerSideEncryptionByDefault", "BucketKeyEnabled"]);
  onlyChildren(byDefault, ["SSEAlgorithm", "KMSMasterKeyID"]);
  const algorithm = textOf(byDefault, "SSEAlgorithm") ?? "";
  const usesKms = (textOf(byDefault, "KMSMasterKeyID") ?? "") !== "" || textOf(rule, "BucketKeyEnabled") === "true";
  if (algorithm.startsWith("aws:kms") || usesKms) throw noKms();
  if (algorithm !== AES256) throw new S3Error("MalformedXML");
  await store.encryption.keyring.current(); // otherwise the bucket would accept no write
  await store.changeBucket(request.bucket, (settings) => ({ ...settings, isEncrypted: true }));
  return { status: 200 };
}

export async function deleteBucketEncryption({ store }: S3Context, { bucket }: S3Request): Promise<S3Response> {
  await store.changeBucket(bucket, ({ isEncrypted: _, ...settings }) => settings);
  return noContent;
}
