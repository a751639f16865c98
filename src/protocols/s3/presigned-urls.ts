/**
 * The URLs of `files.presign`. Unlike those of Signature Version 4 they need no access key: the only parameter is a
 * token of the signer, whose audience describes one request. So they work on every node, and behind any proxy.
 *
 * presigned-url/within-signer. A URL allows only what its signer may do when the URL is used. It ends with the signer's
 *     credentials.
 * presigned-url/one-request. A URL allows one method on one object. Other parameters and `x-amz-` headers are rejected,
 *     because they could select a copy, an ACL, a version or a multipart upload.
 */
import type { Authenticator } from "../../access/authenticator.ts";
import type { Authorizer } from "../../access/authorizer.ts";
import { atAddress, type Principal } from "../../access/principal.ts";
import type { UrlGrant } from "../../fs/files/browser-access.ts";
import { fileName } from "../../fs/files/file-path.ts";
import { confirmsEtag } from "../../services/files/file-denial.ts";
import { type S3Caller, s3CallerOf } from "../../services/files/permission.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { encode } from "../../wire/aws/signature.ts";
import type { Attempt } from "../aws/key-authentication.ts";
import type { S3Request } from "./s3-request.ts";

export const GRANT_PARAMETER = "X-Althing-Grant";
const AUDIENCE = "url ";
/** A transfer that has begun in time may continue this long after the URL has expired. */
const TRANSFER_MS = 24 * 3_600_000;

type SignedGrant = Omit<UrlGrant, "expiresInMs"> & { readonly expiresAtMs: number };

/** Returns the path and the query. Fails as `Authorizer.issueToken` does. */
export function presignedTarget(access: Authorizer, signer: Principal, { expiresInMs, ...grant }: UrlGrant): string {
  const { bucket: name, key: prefix } = fileName("presign", grant.path);
  const signed: SignedGrant = { ...grant, expiresAtMs: Date.now() + expiresInMs };
  const token = access.issueToken(signer, {
    ttlMs: expiresInMs + TRANSFER_MS,
    permissions: [{ actions: [grant.method === "PUT" ? "write" : "read"], resource: { type: "bucket", name, prefix } }],
    audience: AUDIENCE + JSON.stringify(signed),
  });
  return `/${grant.path.split("/").map(encode).join("/")}?${GRANT_PARAMETER}=${token}`;
}

/** Fails with AccessDenied, and with InvalidAccessKeyId if the node should catch up (s3/unknown-after-catch-up). */
export function callerOfUrl(
  authenticator: Authenticator,
  request: Pick<S3Request, "method" | "bucket" | "key" | "query" | "headers" | "nowMs">,
  { isLast, ...origin }: Attempt,
): S3Caller {
  const { access } = authenticator;
  const signer = authenticator.signedPrincipal(request.query.get(GRANT_PARAMETER) ?? "");
  const text = signer?.audience?.startsWith(AUDIENCE) === true ? signer.audience.slice(AUDIENCE.length) : undefined;
  // presigned-url/within-signer
  const isGuestHere = signer?.credential.type !== "guest" || authenticator.admitsGuests;
  if (signer === undefined || text === undefined || !isGuestHere || !access.isAuthenticated(signer)) {
    if (!isLast) throw new S3Error("InvalidAccessKeyId");
    authenticator.expiredKey(GRANT_PARAMETER, origin);
    throw new S3Error("AccessDenied", "The URL is invalid, or its signer's credentials have ended; request a new one");
  }
  const grant = JSON.parse(text) as SignedGrant; // token/signed
  if (request.nowMs > grant.expiresAtMs) throw new S3Error("AccessDenied", "Request has expired");
  const difference = differenceOf(request, grant);
  if (difference !== undefined) throw new S3Error("AccessDenied", `The URL ${difference}`);
  return { ...s3CallerOf(access, atAddress(signer, origin.address)), grant };
}

/** presigned-url/one-request */
function differenceOf(
  { method, bucket, key, query, headers }: Parameters<typeof callerOfUrl>[1],
  grant: SignedGrant,
): string | undefined {
  if (`${bucket}/${key}` !== grant.path) return "is signed for another file";
  if ((method === "HEAD" ? "GET" : method) !== grant.method) return `is signed for ${grant.method}, not for ${method}`;
  if (query.size > 1) return "accepts no other parameter";
  const added = Object.keys(headers).find((name) => name.startsWith("x-amz-") && name !== "x-amz-cf-id");
  if (added !== undefined) return `does not allow the header ${added}`;
  // The signer may be able to read the file, so the URL's holder could test guesses of its contents.
  if (method === "PUT" && confirmsEtag(headers["if-match"])) return "does not allow the header if-match";
  if (grant.contentType !== undefined && headers["content-type"] !== grant.contentType)
    return `requires the header Content-Type: ${grant.contentType}`;
  return undefined;
}
