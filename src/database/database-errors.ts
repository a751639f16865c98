/**
 * The errors that the database reports to applications: transaction outcomes and unknown options.
 * Source  PostgreSQL's documentation, section A (error codes): 40001, 40P01, 55P03, 57014 and 40003 are separate codes,
 *         because an application handles each differently. So are ours. RFC 9413: invalid input that is accepted is
 *         never fixed, and others come to rely on it.
 */
import { AlthingError } from "../base/errors.ts";
import type { RetryReason, TransactionOutcome } from "../txn/transaction-service.ts";

const retryMessages: Readonly<Record<RetryReason, string>> = {
  changed: "another transaction has changed what it read",
  intent: "another transaction was writing the same key, or had locked it",
  forbidden: "another node rolled it back because this process missed its heartbeats, or it is too old",
  contention: "other transactions won repeated conflicts",
  unavailable: "a tablet did not respond in time",
  "disk-full": "the disk of a node is full; delete rows or add disk space",
};

const NO_EFFECT = "nothing was committed";

export type Failure = Exclude<TransactionOutcome, { readonly type: "committed" }>;

export function errorOf(outcome: Failure): AlthingError {
  switch (outcome.type) {
    case "unknown":
      return new AlthingError(
        "OUTCOME_UNKNOWN",
        "Cannot determine whether the transaction was committed: the response timed out; read its keys before you retry",
      );
    case "retry": {
      const { why } = outcome;
      const text = `Cannot commit the transaction: ${retryMessages[why]}; ${NO_EFFECT}`;
      return new AlthingError(why === "disk-full" ? "DISK_FULL" : "TXN_RETRY", text, { details: { why } });
    }
    case "aborted":
      return abortError(outcome.why);
  }
}

function abortError(why: Extract<TransactionOutcome, { readonly type: "aborted" }>["why"]): AlthingError {
  switch (why.type) {
    case "deadlock":
      return new AlthingError(
        "TXN_DEADLOCK",
        `Cannot continue the transaction: deadlock with ${why.with.length} other transaction${why.with.length === 1 ? "" : "s"}; ${NO_EFFECT}`,
        { details: { with: why.with } },
      );
    case "lock-timeout":
      return new AlthingError(
        "TXN_LOCK_TIMEOUT",
        `Cannot lock a key: another transaction did not release its lock in time; ${NO_EFFECT}`,
        { details: { holders: why.holders } },
      );
    case "statement-timeout":
      return new AlthingError("TXN_TIMEOUT", `Cannot continue the transaction: a step took too long; ${NO_EFFECT}`);
    case "rollback":
      return new AlthingError("ABORTED", `Cannot continue the transaction: it was rolled back; ${NO_EFFECT}`);
  }
}

export const invalid = (action: string, why: string, options?: { readonly cause: unknown }): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot ${action}: ${why}`, options);

export function tooLarge(action: string, what: string, bytes: number, bytesMax: number): AlthingError {
  const text = `Cannot ${action}: ${what} ${bytes} bytes, and at most ${bytesMax} are allowed`;
  return new AlthingError("REQUEST_TOO_LARGE", text, { details: { bytes, bytesMax } });
}

/** Describes the type of an invalid argument for error messages: "a string", "a number". */
export function kindOf(value: unknown): string {
  if (value === undefined || value === null) return String(value);
  if (typeof value === "string") return "a string";
  if (Array.isArray(value)) return "a tuple";
  if (value instanceof Uint8Array) return "bytes";
  if (typeof value !== "object") return `a ${typeof value}`;
  const name = value instanceof Object ? value.constructor.name : "Object";
  return name === "Object" ? "an object" : `an instance of ${name}`;
}
