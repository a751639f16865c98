/**
 * All operating errors. A new code is added only if a caller would handle it differently. `docs/reference/errors.md` is
 * generated from this table. `retry` says whether the same call may be retried:
 * - `safe`: yes. The call had no effect, or it is idempotent;
 * - `unsafe`: it may already have taken effect;
 * - `never`: it would fail again.
 * Messages read `Cannot <do what>: <why>`, without a period.
 */
import { isError } from "./realm.ts";

export const errors = {
  GROUP_NO_LEADER: { retry: "safe", text: "no leader is available; an election may be in progress" },
  GROUP_OVERLOADED: { retry: "safe", text: "a limit is reached; retry with backoff" },
  GROUP_DAMAGED: { retry: "never", text: "acknowledged log entries are damaged and no peer can repair them" },
  OUTCOME_UNKNOWN: { retry: "unsafe", text: "the write may or may not have happened" },
  SESSION_EXPIRED: { retry: "unsafe", text: "the session has expired; its earlier calls may have happened" },
  TIMEOUT: { retry: "unsafe", text: "the call took longer than its deadline" },
  ABORTED: { retry: "unsafe", text: "the caller has canceled the call" },
  CLOSED: { retry: "safe", text: "the node is shutting down" },
  NOT_LEADER: { retry: "safe", text: "only the leader can do this" },
  MEMBERSHIP_REJECTED: { retry: "never", text: "the membership change is not allowed in the current state" },
  REQUEST_INVALID: { retry: "never", text: "the request is malformed or has an invalid argument" },
  REQUEST_TOO_LARGE: { retry: "never", text: "the request is larger than a limit allows" },
  VALUE_TOO_DEEP: { retry: "never", text: "a value exceeds the nesting limit for objects and arrays" },
  UNAUTHENTICATED: { retry: "never", text: "the request has no credentials, or they are wrong, expired or revoked" },
  ACCESS_DENIED: { retry: "never", text: "the caller lacks the required permission" },
  NOT_FOUND: { retry: "never", text: "the requested resource does not exist" },
  CONFLICT: {
    retry: "safe",
    text: "it conflicts with the current state, or with a change in progress; check the state first",
  },
  QUOTA_EXCEEDED: { retry: "never", text: "the write would exceed the quota of a bucket or folder" },
  ALREADY_EXISTS: { retry: "never", text: "the key, bucket, file or user already exists" },
  CHECK_FAILED: {
    retry: "never",
    text: "a condition of the transaction is not true; the transaction has changed nothing",
  },
  TXN_RETRY: {
    retry: "safe",
    text: "the transaction conflicted with another; it has changed nothing and can be retried",
  },
  TXN_DEADLOCK: {
    retry: "safe",
    text: "the transaction was aborted to break a deadlock; it has changed nothing and can be retried",
  },
  TXN_LOCK_TIMEOUT: {
    retry: "safe",
    text: "a lock wait timed out; the transaction has changed nothing",
  },
  TXN_TIMEOUT: { retry: "safe", text: "the transaction timed out; it has changed nothing" },
  SNAPSHOT_TOO_OLD: { retry: "never", text: "the requested time is older than the history that the cluster retains" },
  SAGA_ABORTED: { retry: "never", text: "the saga has failed, and its steps were compensated" },
  SAGA_PARKED: { retry: "safe", text: "the saga run is parked until an operator fixes the cause and resumes it" },
  JOB_FAILED: {
    retry: "never",
    text: "a function of the job, or its input, has failed; no part of the job's output is visible",
  },
  CONFIG_INVALID: { retry: "never", text: "the configuration or a flag is invalid" },
  DISK_FULL: { retry: "safe", text: "the disk has less free space than the reserve; reads continue" },
  DISK_FAILED: {
    retry: "never",
    text: "the disk returned an error; the node stops, because a later success proves nothing",
  },
  DATA_LOCKED: { retry: "safe", text: "another process holds the data directory" },
  DATA_NEWER: { retry: "never", text: "the data directory, backup or cluster requires a newer version" },
  DATA_OLDER: { retry: "never", text: "the data directory or backup has an older format that is not supported" },
  DATA_FOREIGN: {
    retry: "never",
    text: "the data directory belongs to another node or cluster, or the image to another build",
  },
  DATA_CORRUPT: { retry: "never", text: "a file or an image fails its checksum" },
  ADDRESS_IN_USE: { retry: "safe", text: "another process listens on the address" },
  ADDRESS_UNSAFE: {
    retry: "never",
    text: "a non-loopback address requires a certificate, or --insecure",
  },
  UNREACHABLE: { retry: "safe", text: "no node of the cluster responds" },
} as const;

export type ErrorCode = keyof typeof errors;

/** Whether a failed call may be retried. See `errors`. */
export type RetrySafety = "safe" | "unsafe" | "never";

/** The base class of every error that Althing reports. */
export class AlthingError extends Error {
  /** A key of `errors`. `SqlError` has a SQLSTATE here, and `EtcdError` a key of etcd's error table. */
  readonly code: ErrorCode | (string & {});
  readonly details: Readonly<Record<string, unknown>>;

  constructor(
    code: ErrorCode,
    message: string,
    options: { readonly details?: Readonly<Record<string, unknown>>; readonly cause?: unknown } = {},
  ) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.name = "AlthingError";
    this.code = code;
    this.details = options.details ?? {};
  }

  /** Whether the same call may be retried without harm. */
  get retry(): RetrySafety {
    return errors[this.code as ErrorCode].retry; // subclasses with other codes override this getter
  }
}

/** An error whose codes belong to another system's protocol: `SqlError` and `EtcdError`. */
export abstract class ProtocolError extends AlthingError {
  constructor(code: string, message: string, cause: unknown) {
    super(code as ErrorCode, message, { cause }); // `retry`, which would look the code up, is overridden
  }

  abstract override get retry(): RetrySafety;
}

/** An operating error whose code is a key of `errors`. */
export type CoreError = AlthingError & { readonly code: ErrorCode };

/** Use this instead of `instanceof AlthingError` where a `ProtocolError` must not be translated or ignored. */
export function isCoreError(error: unknown): error is CoreError {
  return error instanceof AlthingError && !(error instanceof ProtocolError);
}

/** True if `error` is an operating error with the given code. */
export function hasCode(error: unknown, code: ErrorCode): error is CoreError {
  return isCoreError(error) && error.code === code;
}

/** Never throws: an application's callback may throw any value, and `String` fails for one without a prototype. */
export function messageOf(error: unknown): string {
  try {
    const message: unknown = isError(error) ? error.message : error;
    return String(message);
  } catch {
    return "an object that is not an Error";
  }
}
