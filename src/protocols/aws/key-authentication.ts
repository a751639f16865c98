/** Finds the principal of a request that is signed with an access key, for S3 and for the HTTP API. */
import type { IncomingMessage } from "node:http";
import type { Authenticator, Origin } from "../../access/authenticator.ts";
import type { Principal } from "../../access/principal.ts";
import type { KeySession } from "../../access/temporary-keys.ts";
import type { Users } from "../../access/users.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";

/**
 * Calls `identify`, which fails with S3's errors, once this node is current. If it finds no such key, or no users at
 * all, it is retried after the node has caught up (s3/unknown-after-catch-up). `isLast`: there will be no retry.
 */
export function whenCaughtUp<Who>(users: Users | undefined, identify: (isLast: boolean) => Who): Who | Promise<Who> {
  if (users === undefined) return identify(true);
  try {
    if (users.isCurrent) return identify(false);
  } catch (error) {
    if (!(error instanceof S3Error && (error.code === "InvalidAccessKeyId" || users.isEmpty))) throw error;
  }
  return users.refresh().then(() => identify(true));
}

/** One attempt of `whenCaughtUp`. */
export type Attempt = Origin & { readonly isLast: boolean };

/** Fails with InvalidAccessKeyId, and as `Authenticator.signedBy` does. */
export function principalOfKey(
  authenticator: Authenticator,
  id: string,
  attempt: Attempt,
  verify: (secret: string) => void,
): Principal {
  const principal = authenticator.signedBy(id, attempt, verify);
  if (principal !== undefined) {
    const { access } = authenticator;
    if (access.branch === undefined || access.isAuthenticated(principal)) return principal;
    if (attempt.isLast) access.requireEntry(principal); // otherwise it may just have been granted
  }
  if (attempt.isLast) authenticator.unknownKey(id, { protocol: attempt.protocol, address: attempt.address });
  throw new S3Error("InvalidAccessKeyId");
}

/** As `principalOfKey`, for temporary credentials. Also fails with InvalidToken and ExpiredToken. */
export function sessionOfKey(
  authenticator: Authenticator,
  { id, token }: { readonly id: string; readonly token: string },
  attempt: Attempt,
  verify: (secret: string) => void,
): KeySession {
  const session = authenticator.temporaryKeys.open(id, token, attempt.address);
  // temporary-key/ends-with-issuer, temporary-key/current-role
  if (session !== undefined && !session.hasLostRole && authenticator.access.isAuthenticated(session.principal)) {
    authenticator.checkSignature({ id, secret: session.secret, user: session.principal.user }, attempt, verify);
    return session;
  }
  if (!attempt.isLast) throw new S3Error("InvalidAccessKeyId"); // this node may not know the issuer yet
  const origin = { protocol: attempt.protocol, address: attempt.address };
  if (session === undefined) {
    authenticator.unknownKey(id, origin);
    throw new S3Error("InvalidToken", "This cluster did not issue the session token for this access key");
  }
  authenticator.expiredKey(id, origin);
  throw new S3Error("ExpiredToken", "The temporary credentials have expired or were revoked; request new ones");
}

/** Joins the values of repeated headers with commas, as signatures require. */
export function joinedHeaders(headers: IncomingMessage["headers"]): Readonly<Record<string, string | undefined>> {
  const out: Record<string, string | undefined> = {};
  for (const [name, value] of Object.entries(headers)) out[name] = Array.isArray(value) ? value.join(",") : value;
  return out;
}
