/** The errors of `tm.run`. An error of the application's function is rethrown unchanged, after the rollback. */

import { AlthingError, type ErrorCode, isCoreError, messageOf } from "../base/errors.ts";
import { inNamespace } from "../base/namespace-name.ts";
import type { HeuristicRecord } from "./log/records.ts";
import { DEFAULT_NAMESPACE } from "./namespace.ts";

/** Why the manager has aborted a transaction. */
export type AbortReason =
  | "timeout"
  | "signal"
  | "closed"
  | "begin-failed"
  | "prepare-failed"
  | "commit-failed"
  | "fenced"
  | "log-unavailable"
  | "key-settled";

const aborts: Readonly<Record<AbortReason, readonly [code: ErrorCode, why: string, next: string]>> = {
  timeout: ["TXN_TIMEOUT", "its deadline has passed", "retry it, or raise timeoutMs"],
  signal: ["ABORTED", "the signal was aborted", "it can be retried"],
  closed: ["CLOSED", "the transaction manager is closed", "retry it with an open manager"],
  "begin-failed": ["TXN_RETRY", "could not begin its branch", "check the resource, then retry"],
  "prepare-failed": ["TXN_RETRY", "did not prepare its branch", "fix the cause, then retry"],
  "commit-failed": ["TXN_RETRY", "did not commit its branch", "fix the cause, then retry"],
  fenced: ["TXN_RETRY", "this manager missed its heartbeats, and its epoch has ended", "retry it"],
  "log-unavailable": ["TXN_RETRY", "the decision log cannot be written", "check the cluster, then retry"],
  "key-settled": ["CHECK_FAILED", "its key was settled as not committed", "use another key"],
};

/** SQLSTATEs of a statement that would fail again, such as a deferred constraint or an unsupported PREPARE. */
const FINAL_STATE = /^(?:0A|22|23|42|P0)\w{3}$/;
/** MySQL's numbers for rejected credentials and missing privileges. Its SQLSTATE 42000 also has transient errors. */
const MYSQL_DENIED: readonly unknown[] = [1044, 1045, 1142, 1227];

/** Undefined: a retry may succeed. */
function finalCodeOf(cause: unknown): ErrorCode | undefined {
  if (isCoreError(cause)) return cause.retry === "never" ? cause.code : undefined;
  if (!(cause instanceof Error)) return undefined;
  const state = String(Reflect.get(cause, "code"));
  if (/^(?:28\w{3}|42501)$/.test(state) || MYSQL_DENIED.includes(Reflect.get(cause, "errno"))) return "ACCESS_DENIED";
  return FINAL_STATE.test(state) ? "CHECK_FAILED" : undefined;
}

/** The cause of an abort when the application's function has returned before `what` had finished. */
export function unawaitedWork(what: string): AlthingError {
  const message = `The function of tm.run returned before ${what} had finished; add the missing await`;
  return new AlthingError("REQUEST_INVALID", message, { details: { reason: "unawaited" } });
}

/** The transaction has changed nothing, and never will. */
export class TransactionAborted extends AlthingError {
  /** Undefined: it was aborted before it began. */
  readonly txId: string | undefined;
  readonly reason: AbortReason;
  /** The name of the resource that failed. Its error is the `cause`. */
  readonly resource: string | undefined;

  constructor(
    txId: string | undefined,
    reason: AbortReason,
    { resource, cause }: { readonly resource?: string | undefined; readonly cause?: unknown } = {},
  ) {
    const [code, why, next] = aborts[reason];
    const subject = resource === undefined ? "" : `the resource ${resource} `;
    const detail = cause === undefined || reason === "signal" ? "" : ` (${messageOf(cause)})`;
    const name = txId === undefined ? "the transaction" : `the transaction ${txId}`;
    super(
      code === "TXN_RETRY" ? (finalCodeOf(cause) ?? code) : code,
      `Cannot commit ${name}: ${subject}${why}${detail}. Nothing was changed; ${next}`,
      { cause, details: { txId, reason, resource } },
    );
    this.name = "TransactionAborted";
    this.txId = txId;
    this.reason = reason;
    this.resource = resource;
  }
}

/** The call has ended before the transaction. The managers finish it. Do not run it again without a `key`. */
export class TransactionInDoubt extends AlthingError {
  readonly txId: string;
  /** True: the decision is commit, but a resource has not applied it yet. False: the outcome is unknown. */
  readonly committed: boolean;

  constructor(txId: string, committed: boolean, cause?: unknown, namespace: string = DEFAULT_NAMESPACE) {
    const state = committed
      ? "it is committed, but not every resource has applied it yet. Do not run it again"
      : "it may or may not commit. Ask tm.outcome() before you run it again";
    const detail = cause === undefined ? "" : ` (${messageOf(cause)})`;
    const next = inNamespace(`see althing tx why ${txId}`, namespace);
    super("OUTCOME_UNKNOWN", `Cannot confirm the transaction ${txId}${detail}: ${state}; ${next}`, {
      cause,
      details: { txId, reason: "in-doubt", committed },
    });
    this.name = "TransactionInDoubt";
    this.txId = txId;
    this.committed = committed;
  }
}

/** A resource has ended its branch against the decision. The record is kept until `tm.forget`. */
export class TransactionHeuristic extends AlthingError {
  readonly txId: string;
  readonly heuristic: HeuristicRecord;

  constructor(txId: string, heuristic: HeuristicRecord, namespace: string = DEFAULT_NAMESPACE) {
    const states = heuristic.branches.map(({ resource, state }) => `${resource}: ${state}`).join(", ");
    const next = inNamespace(`repair the data, then run althing tx forget ${txId}`, namespace);
    const why = `the decision is ${heuristic.decision}, but its branches ended as follows (${states})`;
    super("OUTCOME_UNKNOWN", `Cannot finish the transaction ${txId} atomically: ${why}; ${next}`, {
      details: { txId, reason: "heuristic" },
    });
    this.name = "TransactionHeuristic";
    this.txId = txId;
    this.heuristic = heuristic;
  }
}
