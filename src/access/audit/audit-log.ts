/** The interfaces through which protocols and services report to the audit log, and limit failed logins. */

export type AuditCategory =
  /** A client presented credentials. Reported through `LoginGuard`. */
  | "login"
  /** `allow` rejected a request. */
  | "access"
  /** Users, roles, permissions, passwords, access keys and tokens. */
  | "permission"
  /** Members, join tokens and certificates. */
  | "membership"
  /** Backups, snapshots, tablets, jobs, sagas, and every other administrative action. */
  | "admin";

export type AuditOutcome = "success" | "failure" | "denied";

export const auditCategories: readonly AuditCategory[] = ["login", "access", "permission", "membership", "admin"];
export const auditOutcomes: readonly AuditOutcome[] = ["success", "failure", "denied"];

export interface AuditEvent {
  readonly category: AuditCategory;
  /** `noun.verb`, such as `user.create` or `member.add`. */
  readonly action: string;
  readonly outcome: AuditOutcome;
  /** The authenticated user. Undefined: the client is anonymous, or the node itself acted. */
  readonly user: string | undefined;
  /** The client's IP address, without a port. Undefined: the call came from the node's own process. */
  readonly address: string | undefined;
  /** The object of the action, such as the name of a user or the id of a job. */
  readonly target?: string | undefined;
  /** Must not contain passwords, tokens, keys, stored values or SQL text. Long strings are truncated. */
  readonly details?: Readonly<Record<string, string | number | boolean | undefined>> | undefined;
}

export interface AuditLog {
  /** Never fails or waits. Logins and denials may be aggregated, so call it for each one. */
  record(event: AuditEvent): void;
}

export interface LoginAttempt {
  /** `tls`: the handshake failed before the protocol was known. */
  readonly protocol: "postgresql" | "etcd" | "s3" | "http" | "tls";
  /** Tokens and certificates cannot be guessed, so the rate limit does not apply to them. */
  readonly method: "password" | "access-key" | "token" | "certificate";
  /** The user name or access key id that the client claims, whether or not it exists. Undefined: there is none. */
  readonly name: string | undefined;
  /** The client's IP address, without a port. */
  readonly address: string;
}

/**
 * Each method fails with GROUP_OVERLOADED (`details.retryAfterMs`) while the attempt is over the limit. The caller then
 * responds with that error, and must not reveal whether the credentials were valid.
 */
export interface LoginGuard {
  /** Optional: call it before an expensive verification. */
  check(attempt: LoginAttempt): void;
  /** Call it after the verification and before the response. Cheap enough for every request. */
  succeeded(attempt: LoginAttempt, user: string): void;
  /** Like `succeeded`. `reason` is only for the audit log, such as "unknown user" or "wrong password". */
  failed(attempt: LoginAttempt, reason: string): void;
}

/** The audit log and the login guard that a node passes to its protocol servers. */
export interface Audit extends AuditLog {
  readonly logins: LoginGuard;
}
