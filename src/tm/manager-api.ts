/** The public interface of the transaction manager. The guide is `docs/guide/two-phase-commit.md`. */
import type { WaitOptions } from "../ports/deadline.ts";
import type { ForgetOptions, InDoubtTransaction, ResolveOptions } from "./log/log-views.ts";
import type { Decision, HeuristicRecord, ResourceScan } from "./log/records.ts";
import type { ClientOf, Resources } from "./resource.ts";
import type { Outcome } from "./verdict.ts";

/** One transaction, as its function sees it. */
export interface Transaction<R extends Resources = Resources> {
  /** For `tm.outcome` and `althing tx why`. */
  readonly id: string;
  /** Aborts when the transaction is aborted while its function runs. */
  readonly signal: AbortSignal;
  /**
   * Begins the branch of a resource, and returns its client. Later calls return the same client, which must not be used
   * after the function has ended. If it fails, the transaction aborts.
   */
  use<Name extends keyof R & string>(name: Name): Promise<ClientOf<R[Name]>>;
}

/** The options of `tm.run`. */
export interface RunOptions {
  /** The deadline of the whole call. Default 30 s. */
  readonly timeoutMs?: number | undefined;
  /** Aborts the transaction, unless its commit has begun. Then it only ends the wait. */
  readonly signal?: AbortSignal | undefined;
  /**
   * When the call resolves. `applied`, the default: every resource has committed. `decided`: the decision is durable,
   * and a read that follows may not see the changes yet.
   */
  readonly ack?: "decided" | "applied" | undefined;
  /**
   * An idempotency key of at most 1,000 bytes. Among all managers of the namespace, at most one transaction with this
   * key commits. Other calls resolve with its value, which must be undefined or JSON of at most 256,000 characters.
   */
  readonly key?: string | undefined;
}

/** A transaction that has committed. */
export interface RunResult<T> {
  readonly txId: string;
  /** What its function returned. */
  readonly value: T;
  /** True if an earlier call with the same `key` has committed, and this call has changed nothing. */
  readonly replayed: boolean;
}

/** What a manager reports to `onEvent`. */
export type ManagerEvent =
  | { readonly type: "epoch-opened" | "epoch-lost"; readonly epoch: string }
  /** This manager has ended the epoch of another one, which had stopped its heartbeats. */
  | { readonly type: "manager-expired"; readonly epoch: string }
  /** This manager has finished a branch that its transaction had left prepared. */
  | { readonly type: "branch-recovered"; readonly xid: string; readonly resource: string; readonly decision: Decision }
  /** The log does not know the decision for a prepared branch. An operator must resolve it. */
  | { readonly type: "orphan-found"; readonly xid: string; readonly resource: string }
  | { readonly type: "heuristic"; readonly txId: string; readonly heuristic: HeuristicRecord }
  | { readonly type: "resource-failed"; readonly resource: string; readonly operation: string; readonly error: unknown }
  | { readonly type: "log-failed"; readonly operation: string; readonly error: unknown };

/** Runs atomic transactions over several resources, and finishes those of managers that have died. */
export interface TransactionManager<R extends Resources = Resources> extends AsyncDisposable {
  /**
   * Runs `work` once, and commits its branches atomically. If `work` throws, they are rolled back and the error is
   * rethrown. Otherwise fails with `TransactionAborted`, `TransactionInDoubt` or `TransactionHeuristic`.
   */
  run<T>(work: (tx: Transaction<R>) => T | Promise<T>, options?: RunOptions): Promise<RunResult<T>>;
  /** Returns the outcome of a transaction of any manager of this namespace. `committed` and `aborted` are final. */
  outcome(txId: string, options?: WaitOptions): Promise<Outcome>;
  /**
   * Returns the transaction that has committed with this `key`. If there is none, returns undefined, and guarantees
   * that none will: calls of `run` with the key, including those in flight, fail from now on. Like `run`, it waits
   * until the commit is applied, and fails with `TransactionInDoubt` or `TransactionHeuristic`.
   */
  settle<T = unknown>(key: string, options?: WaitOptions): Promise<RunResult<T> | undefined>;
  /** Lists the unfinished transactions and the heuristic outcomes of the namespace, oldest first, at most 1,000. */
  inDoubt(options?: WaitOptions): Promise<readonly InDoubtTransaction[]>;
  /**
   * Decides a transaction whose decision the log has lost, and finishes its branches in this manager's resources. Fails
   * with CHECK_FAILED if the log has the opposite decision, and with CONFLICT if its manager may still decide or may
   * have committed it in one phase, which `outcome` finds out.
   */
  resolve(txId: string, decision: Decision, options: ResolveOptions & WaitOptions): Promise<void>;
  /** Deletes the record of a heuristic outcome, after the data was repaired. Fails with NOT_FOUND if there is none. */
  forget(txId: string, options?: ForgetOptions & WaitOptions): Promise<void>;
  /** Scans this manager's resources for prepared branches now, and finishes them unless `dryRun` is set. */
  scan(options?: { readonly dryRun?: boolean | undefined } & WaitOptions): Promise<readonly ResourceScan[]>;
  /** Waits up to `shutdownTimeoutMs` for running transactions, and leaves the rest to recovery. Closes no pool. */
  close(): Promise<void>;
}
