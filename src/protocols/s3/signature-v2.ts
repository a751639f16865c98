/**
 * Presigned URLs and forms of AWS Signature Version 2. boto3 still generates them by default; for everything else it
 * signs with version 4.
 * Source  "Signing and authenticating REST requests (AWS signature version 2)" of the Amazon S3 user guide; botocore's
 *         `HmacV1QueryAuth`.
 *
 * sigv2/off-by-default. URLs need the setting `s3.presigned_urls_v2`. Forms do not: their policy is signed whole.
 * sigv2/signed-parts. The signature covers the method, the path, `x-amz-` headers and the query parameters that select
 *     an operation or a version. It does not cover the body or the host, so prefer version 4 wherever there is a
 *     choice.
 * sigv2/unambiguous. The signed text has no escapes. So a request is rejected if one of its parts contains the
 *     separator before another: `response-expires=0%26versionId%3D7` has the text of two parameters, but would read the
 *     newest version, and a content type with line breaks could supply the lines of the expiry and the path.
 */
import { createHmac } from "node:crypto";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { type SignedRequest, timingSafeEqualStrings } from "../../wire/aws/signature.ts";
import { METADATA_PREFIX } from "./attributes.ts";
import { headerBytes } from "./s3-request.ts";

/** Parameters that are signed, if the query has them. For `attributes`, boto3 signs only the required header. */
const signedParameters: ReadonlySet<string> = new Set([
  "accelerate",
  "acl",
  "analytics",
  "cors",
  "delete",
  "encryption",
  "inventory",
  "legal-hold",
  "lifecycle",
  "location",
  "logging",
  "metrics",
  "notification",
  "object-lock",
  "ownershipControls",
  "partNumber",
  "policy",
  "policyStatus",
  "publicAccessBlock",
  "replication",
  "requestPayment",
  "restore",
  "retention",
  "select",
  "tagging",
  "torrent",
  "uploadId",
  "uploads",
  "versionId",
  "versioning",
  "versions",
  "website",
]);

/** They must be signed. Otherwise the holder of a URL for an upload could add `retention`, and lock the object. */
const OMITTED_BY_BOTO3 = [
  "encryption",
  "legal-hold",
  "ownershipControls",
  "policyStatus",
  "publicAccessBlock",
  "retention",
];

const isSigned = (name: string): boolean => signedParameters.has(name) || name.startsWith("response-");

/** sigv2/unambiguous. Other ampersands are allowed, as in `attachment; filename="Q&A.pdf"`. */
function hidesParameter([name, value]: readonly [string, string]): boolean {
  const [, ...rest] = value.split("&");
  return /[&=\n]/.test(name) || value.includes("\n") || rest.some((piece) => isSigned(piece.split("=", 1).join("")));
}

/**
 * A name from the query may have any character, of which only the low byte would be signed. Spaces around a value are
 * not signed, but in the source of a copy or in a tag they would change its meaning (sigv2/unambiguous).
 */
function isAmbiguousHeader([name, value]: readonly [string, string]): boolean {
  if (/[^ -~]|:/.test(name) || value.includes("\n")) return true;
  return !name.startsWith(METADATA_PREFIX) && /^ | $/.test(value);
}

/** sigv2/off-by-default. The code and the first sentences are those of S3. */
export const v2UrlRejected = (): S3Error =>
  new S3Error(
    "InvalidRequest",
    "The authorization mechanism you have provided is not supported. Please use AWS4-HMAC-SHA256. " +
      'In boto3, set Config(signature_version="s3v4"). The cluster setting s3.presigned_urls_v2 enables version 2',
  );

export interface V2Claim {
  readonly accessKeyId: string;
  /** In base64. */
  readonly signature: string;
}

/** Undefined: the URL has no version 2 signature. Fails with AccessDenied if it has expired. */
export function readV2Claim(query: ReadonlyMap<string, string>, nowMs: number): V2Claim | undefined {
  const [accessKeyId, signature] = [query.get("AWSAccessKeyId"), query.get("Signature")];
  if (accessKeyId === undefined || signature === undefined) return undefined;
  const expires = Number(query.get("Expires"));
  if (!Number.isInteger(expires) || expires <= 0)
    throw new S3Error(
      "AccessDenied",
      "Query-string authentication requires the Signature, Expires and AWSAccessKeyId parameters",
    );
  if (nowMs > expires * 1_000) throw new S3Error("AccessDenied", "Request has expired");
  return { accessKeyId, signature };
}

/** sigv2/signed-parts. `headers` include those that the URL has in its query. Fails with SignatureDoesNotMatch. */
export function verifyV2Url(
  { method, path, headers }: SignedRequest,
  { query, bucketInHost }: { readonly query: ReadonlyMap<string, string>; readonly bucketInHost: string | undefined },
  { signature, secret }: { readonly signature: string; readonly secret: string },
): void {
  const lines = [method, headers["content-md5"] ?? "", headers["content-type"] ?? "", query.get("Expires") ?? ""];
  const names = Object.keys(headers).filter((name) => name.startsWith("x-amz-"));
  const signed = [...query].filter(([name]) => isSigned(name));
  const isAmbiguous =
    lines.some((line) => line.includes("\n")) ||
    names.some((name) => isAmbiguousHeader([name, headers[name] ?? ""])) ||
    /[/?%]/.test(bucketInHost ?? "") ||
    signed.some(hidesParameter);
  if (isAmbiguous) throw new S3Error("SignatureDoesNotMatch"); // sigv2/unambiguous
  const amz = names.sort().map((name) => `${name}:${(headers[name] ?? "").replaceAll(/^ +|(?<! ) +$/g, "")}\n`);
  const parameters = signed
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, value]) => (value === "" ? name : `${name}=${value}`));
  const search = parameters.length === 0 ? "" : `?${headerBytes(parameters.join("&"))}`;
  const resource = `${bucketInHost === undefined ? "" : `/${bucketInHost}`}${path}`;
  const textOf = (end: string): Uint8Array =>
    Buffer.from(`${lines.join("\n")}\n${amz.join("")}${resource}${end}${search}`, "latin1");
  // boto3 requests `/photos`, but signs `/photos/`. Both mean the bucket.
  if (/^\/[^/%]+$/.test(resource) && isSignatureOf(textOf("/"), signature, secret)) return;
  if (isSignatureOf(textOf(""), signature, secret)) return;
  const omitted = OMITTED_BY_BOTO3.find((name) => query.has(name));
  if (omitted === undefined) throw new S3Error("SignatureDoesNotMatch");
  const advice = `boto3 omits "${omitted}" from a version 2 signature; create the URL with signature_version="s3v4"`;
  throw new S3Error("SignatureDoesNotMatch", `The request signature does not match. ${advice}`);
}

const isSignatureOf = (text: string | Uint8Array, signature: string, secret: string): boolean =>
  timingSafeEqualStrings(createHmac("sha1", secret).update(text).digest("base64"), signature);

/** Verifies the policy field of a form, verbatim. Fails with SignatureDoesNotMatch. */
export function verifyV2Text(text: string | Uint8Array, signature: string, secret: string): void {
  if (!isSignatureOf(text, signature, secret)) throw new S3Error("SignatureDoesNotMatch");
}
