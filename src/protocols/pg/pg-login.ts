/**
 * Selects how a PostgreSQL client authenticates. In this order: a token in the startup message, which only Althing's
 * client sends; a client certificate for the requested user; the password, if the user has one or the node admits no
 * guests; otherwise the client is a guest, under any name. Another operating system user needs the guest password.
 * In a branch, the password of `althing` is the branch's own.
 */
import type { Authenticator } from "../../access/authenticator.ts";
import { inBranch } from "../../access/branch-name.ts";
import type { Principal } from "../../access/principal.ts";
import { type AlthingError, hasCode } from "../../base/errors.ts";
import { hasState, SqlError } from "../../sql/sql-error.ts";
import type { ConnectionSecurity } from "../connection-security.ts";

export interface PgLogin {
  readonly user: string;
  readonly token: string | undefined;
  readonly security: ConnectionSecurity;
  /** Runs the SCRAM exchange up to the client's proof, and returns the server's last message. Fails with 28P01. */
  readonly prove: (verifier: string) => Promise<Uint8Array>;
}

/** The client must get `signature`. Fails with 28P01, 28000, 08P01, and as `Users.refresh` and `LoginGuard` do. */
export async function authenticate(
  authenticator: Authenticator,
  { user, token, security, prove }: PgLogin,
): Promise<{ readonly principal: Principal; readonly signature?: Uint8Array }> {
  const { users } = authenticator;
  const { remoteAddress: address = "", clientCertificate, isForeign } = security;
  if (users?.isEmpty !== true || users.sqlRoles.list().length > 0 || !authenticator.admitsGuests)
    await users?.refresh();
  const certificate = clientCertificate?.commonName === user ? clientCertificate : undefined;
  const hasToken = token !== undefined && !token.startsWith("~"); // that one only selects a branch
  if (hasToken || certificate !== undefined) {
    try {
      return {
        principal: authenticator.identifyNow({ address, token, certificate, isForwarded: false }, "postgresql"),
      };
    } catch (cause) {
      throw isRejection(cause) ? new SqlError("28000", cause.message, { cause }) : cause;
    }
  }
  const isGuest = authenticator.admitsGuests && users?.passwordVerifier(user) === undefined;
  if (isGuest && isForeign !== true) return { principal: authenticator.guest({ address, isForwarded: false }) };
  const origin = { protocol: "postgresql", address } as const;
  const login =
    (await authenticator.beginOwnerLogin(user, origin)) ??
    (isGuest ? await authenticator.beginGuestLogin(user, origin) : authenticator.beginLogin(user, origin));
  const signature = await prove(login.verifier).catch((error: unknown) => {
    if (!hasState(error, "28P01")) throw error;
    return undefined;
  });
  try {
    const principal = login.finish(signature !== undefined);
    return signature === undefined ? { principal } : { principal, signature };
  } catch (cause) {
    if (hasCode(cause, "ACCESS_DENIED")) throw new SqlError("28000", cause.message, { cause });
    if (!hasCode(cause, "UNAUTHENTICATED")) throw cause;
    throw new SqlError(
      "28P01",
      `password authentication failed for user "${inBranch(user, authenticator.access.branch)}"`,
      isGuest ? { hint: GUEST_HINT } : {},
    );
  }
}

const isRejection = (error: unknown): error is AlthingError =>
  hasCode(error, "UNAUTHENTICATED") || hasCode(error, "ACCESS_DENIED");

const GUEST_HINT =
  "Only the operating system user that runs the node needs no password. Use node.connectionString, or create a user.";
