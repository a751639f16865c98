/**
 * Maps errors of the lower layers to PostgreSQL errors.
 * Source  PostgreSQL's documentation, appendix A. Clients branch on these codes: they retry the transaction after 40001
 *         and 40P01, and must not after 40003.
 */
import { type AlthingError, type ErrorCode, hasCode } from "../../base/errors.ts";
import type { RetryReason, TransactionOutcome } from "../../txn/transaction-service.ts";
import { statementTimeout } from "../budget/budget.ts";
import { isRaised, SqlError, transactionFailed } from "../sql-error.ts";

const retryDetails: Readonly<Record<Exclude<RetryReason, "disk-full">, string>> = {
  changed: "Another transaction has changed what this one has read.",
  intent: "Another transaction was writing the same row.",
  forbidden: "The transaction's heartbeat timed out, or its snapshot is too old.",
  contention: "The transaction repeatedly conflicted with other transactions.",
  unavailable: "A part of the table did not respond in time.",
};

/** The error of a transaction that did not commit. `hasValidated`: it failed at a commit that validates its reads. */
export function outcomeError(
  outcome: Exclude<TransactionOutcome, { readonly type: "committed" }>,
  hasValidated = false,
): SqlError {
  switch (outcome.type) {
    case "unknown":
      return new SqlError("40003", "statement completion unknown", {
        detail: "The transaction may have been committed. The response timed out.",
        hint: "Read what it would have changed before you retry it.",
      });
    case "retry": {
      if (outcome.why === "disk-full") {
        const hint = "The transaction has changed nothing. Delete rows, or add space.";
        return new SqlError("53100", "could not write: the disk of a node is full", { hint });
      }
      if (outcome.isDuplicate === true) {
        return new SqlError("23505", "duplicate key value violates unique constraint", {
          detail: "Another transaction has committed a key that this one has inserted. Nothing was changed.",
        });
      }
      const why = hasValidated ? "read/write dependencies among transactions" : "concurrent update";
      return new SqlError("40001", `could not serialize access due to ${why}`, {
        detail: retryDetails[outcome.why],
        hint: "The transaction has changed nothing. It might succeed if retried.",
      });
    }
    case "aborted":
      switch (outcome.why.type) {
        case "deadlock":
          return new SqlError("40P01", "deadlock detected", {
            hint: "The transaction has changed nothing and can be retried.",
          });
        case "lock-timeout":
          return new SqlError("55P03", "canceling statement due to lock timeout");
        case "statement-timeout":
          return statementTimeout();
        case "rollback":
          return transactionFailed();
      }
  }
}

const codes: Readonly<Record<string, string>> = {
  GROUP_NO_LEADER: "57P03",
  NOT_LEADER: "57P03",
  UNREACHABLE: "57P03",
  CLOSED: "57P01",
  GROUP_OVERLOADED: "53400",
  REQUEST_TOO_LARGE: "54000",
  VALUE_TOO_DEEP: "54001",
  DISK_FULL: "53100",
  QUOTA_EXCEEDED: "53100",
  OUTCOME_UNKNOWN: "40003",
  TIMEOUT: "57014",
  ABORTED: "57014",
  SNAPSHOT_TOO_OLD: "72000",
} satisfies Partial<Record<ErrorCode, string>>;

/** Converts an operational error of the lower layers. */
export function storageError(error: AlthingError): SqlError {
  return new SqlError(codes[error.code] ?? "58000", error.message, { cause: error });
}

/**
 * For a statement that was not cancelled and has no `statement_timeout`. The layers below report the end of their own
 * time limit as a timeout, which then means that the data is unavailable. Other errors are returned unchanged.
 */
export function withoutTimeout(error: SqlError): SqlError {
  if (isRaised(error)) return error;
  if (error.message !== statementTimeout().message && !hasCode(error.cause, "TIMEOUT")) return error;
  return new SqlError("57P03", "could not complete the statement: a tablet or its leader did not respond in time", {
    hint: "The transaction has changed nothing. Run `althing status` to find the cause, and retry.",
  });
}

/** 54000. `why` is worded as in `txn/gateway/statement-check.ts`. In SQL, only index entries have long keys. */
export function sizeError(why: string): SqlError {
  if (!why.startsWith("a key ")) return new SqlError("54000", `the statement is too large: ${why}`);
  return new SqlError("54000", `an index entry is too large: ${why}`, {
    detail: "The key of an entry has the indexed values, and also the primary key unless the index is unique.",
    hint: "Index a hash of a long value, such as md5(value), or a prefix of it.",
  });
}
