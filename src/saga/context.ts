/**
 * The types of `ctx`, the context of a saga function.
 * Source  Garcia-Molina & Salem 1987 (Sagas): section 2 for compensation, section 5 for save-points, section 9 for
 *         parallel branches. The pivot, after which a saga only goes forward: Mehrotra et al. 1992.
 */
import type { DatabaseTransaction } from "../database/database-api.ts";
import type { IsolationOption } from "../database/isolation-level.ts";
import type { Sql } from "../database/sql-api.ts";
import type { JsonCompatible } from "../database/value-codec.ts";
import type { AttributeChanges } from "./attributes.ts";
import type { ErrorClass } from "./error-record.ts";
import type { ResolvedSource } from "./event-source.ts";
import type { JobSettings, JobStepResult } from "./job-settings.ts";

/** One attempt of an action or compensation. */
export interface Attempt {
  /**
   * The idempotency key. It is the same in all attempts of this step, different for its compensation, and unique across
   * runs. Pass it to the service that you call, so that the service can deduplicate requests.
   */
  readonly key: string;
  /** The number of this attempt, from 1. An attempt that a crash interrupted is repeated with the same number. */
  readonly number: number;
  /** Aborted when the attempt times out or its result is no longer needed. Pass it to `fetch`. */
  readonly signal: AbortSignal;
}

/** The retry policy of a step: exponential backoff, with jitter that shortens each delay by up to half. */
export interface RetryOptions {
  /** The maximum number of attempts. After the last one the step throws `StepFailed`. Default: no limit. */
  readonly maxAttempts?: number;
  /** The delay after the first attempt, in milliseconds. It doubles after each attempt. Default 100. */
  readonly initialDelayMs?: number;
  /** The upper bound of the delay, in milliseconds. Default 30,000. */
  readonly maxDelayMs?: number;
}

/** Describes the step that a compensation must undo. */
export interface Undo<T, I> {
  /** The input of the saga. */
  readonly input: I;
  /** The result of the step. Undefined if the step failed or its outcome is unknown; it must still be undone. */
  readonly output: T | undefined;
  /** The reason why the run is being compensated. */
  readonly reason: string;
}

export interface ForwardOptions {
  readonly retry?: Omit<RetryOptions, "maxAttempts">;
  /** The timeout of each attempt in milliseconds. An attempt that exceeds it is retried. Default 60,000. */
  readonly timeoutMs?: number;
}

export interface StepOptions<T, I> extends Omit<ForwardOptions, "retry"> {
  readonly retry?: RetryOptions;
  /**
   * Undoes the step if the saga fails later. Compensations run in reverse order for every step that started, and are
   * retried until they succeed. A compensation must therefore also succeed if its step had no effect.
   */
  readonly compensate?: (attempt: Attempt, undo: Undo<T, I>) => unknown;
}

/** The part of a `pg` client that `ctx.tx` uses. */
export interface SqlClient {
  query(
    text: string,
    values?: unknown[],
  ): Promise<{ readonly rows: readonly unknown[]; readonly command?: string | undefined }>;
  release(isBroken?: boolean): void;
  on?(event: "error", listener: (error: Error) => void): unknown;
  off?(event: "error", listener: (error: Error) => void): unknown;
}

export interface SqlPool {
  connect(): Promise<SqlClient>;
}

/** The part of `node.sql` or `connect().sql` that `ctx.tx` uses. */
export interface SqlHandle {
  query(text: string, parameters?: readonly never[]): Promise<readonly unknown[]>;
  exec(script: string): Promise<void>;
  transaction<T>(work: (sql: SqlHandle) => Promise<T>, options?: { readonly signal?: AbortSignal }): Promise<T>;
}

/** A SQL database for `ctx.tx`. */
export type SqlDatabase = SqlPool | SqlHandle;

/** The argument of the function that `ctx.tx` runs: the transaction's `sql`, or a connection of the pool. */
export type SqlClientOf<D extends SqlDatabase> = D extends SqlPool ? ClientOf<D> : D;

/** The client type of a pool. The `connect` method of `pg` also has an overload with a callback. */
export type ClientOf<P extends SqlPool> = P["connect"] extends {
  (): Promise<infer C>;
  (callback: never): unknown;
}
  ? C
  : Awaited<ReturnType<P["connect"]>>;

export interface SqlStepOptions<T, I, C> extends Omit<StepOptions<T, I>, "compensate"> {
  /** Undoes the work in a transaction that takes effect exactly once. It runs only if the work has committed. */
  readonly compensate?: (client: C, undo: Undo<T, I> & { readonly output: T }) => unknown;
}

export interface ClusterSqlOptions<T, I> extends SqlStepOptions<T, I, Sql> {
  /** The isolation level of the work and of its compensation. Default READ COMMITTED. */
  readonly isolation?: IsolationOption;
}

/** The part of a transaction manager (`althing/two-phase-commit`) that `ctx.atomic` uses. `X` is its transaction. */
export interface AtomicManager<X> {
  run<T>(
    work: (tx: X) => T | Promise<T>,
    options: { readonly key: string; readonly signal: AbortSignal; readonly timeoutMs: number },
  ): Promise<{ readonly value: T }>;
  settle(key: string, options: { readonly signal: AbortSignal }): Promise<{ readonly value: unknown } | undefined>;
}

export interface TxStepOptions<T, I> extends Omit<StepOptions<T, I>, "compensate"> {
  /**
   * Undoes the work. Its writes through `tx` take effect exactly once. It runs only if the work has committed, so
   * `output` is always the result. Like the work, it may be retried.
   */
  readonly compensate?: (
    attempt: Attempt & { readonly tx: DatabaseTransaction<JsonCompatible> },
    undo: Undo<T, I> & { readonly output: T },
  ) => unknown;
}

export interface HttpOptions<T, I> extends Omit<StepOptions<T, I>, "compensate"> {
  /** Default POST. */
  readonly method?: string;
  /** Sent as JSON, in which a `bigint` is a number. */
  readonly body?: JsonCompatible;
  readonly headers?: Readonly<Record<string, string>>;
  /** The URL that undoes the step, which receives the same body; or a function that returns the URL and body. */
  readonly compensate?: string | ((undo: Undo<T, I>) => { readonly url: string; readonly body?: JsonCompatible });
}

export interface JobStepOptions<I> extends JobSettings, Pick<StepOptions<JobStepResult, I>, "compensate"> {}

export interface LockOptions {
  /** The time in milliseconds after which the call throws `SagaAbort`. Default: no limit. */
  readonly timeoutMs?: number;
}

export interface ApprovalOptions {
  /** The time in milliseconds after which the call returns with `timedOut`. Default: no limit. */
  readonly timeoutMs?: number;
  /** The prompt for the approver, which `althing saga show` prints. */
  readonly question?: string;
}

export interface Approval {
  /** True if the request was approved. */
  readonly ok: boolean;
  /** True if no decision arrived within `timeoutMs`. */
  readonly timedOut: boolean;
  /**
   * The user who sent the decision, as the node has authenticated it. Undefined after a timeout, for a decision from an
   * embedded node's own process, and with a journal in PostgreSQL.
   */
  readonly user: string | undefined;
  /** The name that the sender has given. It is not verified. */
  readonly by: string | undefined;
  readonly note: string | undefined;
}

export type Action<T> = (attempt: Attempt) => T | Promise<T>;

export interface SignalOptions {
  /**
   * The time in milliseconds after which the call returns undefined. A signal without data is then received as null.
   * Default: no limit.
   */
  readonly timeoutMs?: number;
}

/** Named branches that run concurrently. Each must use the context that it receives, not the outer one. */
export type Branches<C> = Readonly<Record<string, (ctx: C) => Promise<unknown>>>;
export type BranchResults<B extends Branches<never>> = { readonly [K in keyof B]: Awaited<ReturnType<B[K]>> };
/** The name and result of the winning branch. */
export type First<B extends Branches<never>> = {
  readonly [K in keyof B & string]: { readonly branch: K; readonly value: Awaited<ReturnType<B[K]>> };
}[keyof B & string];

export interface MapOptions {
  /** The maximum number of items that are processed concurrently. Default 16. */
  readonly concurrency?: number;
}

/** The operations that are available both before and after the pivot. */
export interface CommonContext {
  /** The id of the run. */
  readonly run: string;
  /** A durable timer: waits for `ms` milliseconds, across crashes and restarts. */
  sleep(ms: number): Promise<void>;
  /**
   * Waits for a signal that is sent with `run.signal`. Signals are buffered, and each is delivered once. `T` is an
   * unchecked assertion by the caller.
   */
  signal<T>(name: string): Promise<T>;
  signal<T>(name: string, options: SignalOptions): Promise<T | undefined>;
  /** Waits for `run.approve(name)`, `run.reject(name)` or `althing saga approve`. */
  approve(name: string, options?: ApprovalOptions): Promise<Approval>;
  /**
   * Guards a change to a saga that has running instances. Returns true unless the run had already passed this point
   * before the change, in which case it must follow the old code path. The result is fixed for the whole run.
   */
  patched(id: string): boolean;
  /** Returns the time in milliseconds since the Unix epoch. Outside a step, a replay returns the same value. */
  now(): number;
  /** Returns a random number in [0, 1). A replay returns the same value. Not allowed inside a step. */
  random(): number;
  /** Returns a random UUID. A replay returns the same value. Not allowed inside a step. */
  uuid(): string;
  /** Sets attributes by which the run can be found. The others keep their values. Not allowed inside a step. */
  setAttributes(changes: AttributeChanges): void;
  /** Publishes the state of the run, for `run.state()` and `run.stream()`. A replay does not publish it again. */
  setState(state: unknown): void;
  /** Adds a report to `run.stream()`. A replay does not add it again, but each attempt of a step that calls it does. */
  progress(report: unknown): void;
}

export interface SagaContext<I = unknown> extends CommonContext {
  /**
   * Executes an action with side effects at least once. Its result is durable before the next step starts, and a replay
   * returns that result without executing the action. The action is retried if it throws anything other than
   * `SagaAbort`. Results may contain JSON values, `Date`, `bigint` and byte arrays.
   *
   * Throws `SagaAbort`, `StepFailed` after `retry.maxAttempts`, or `Cancelled`. Invalid options park the run.
   */
  step<T>(name: string, action: Action<T>, options?: StepOptions<T, I>): Promise<T>;
  /**
   * Executes a transaction on the cluster's database exactly once: its writes and its journal record commit together.
   * `work` may be retried, as with `db.transaction`.
   */
  tx<T>(
    name: string,
    work: (tx: DatabaseTransaction<JsonCompatible>) => T | Promise<T>,
    options?: TxStepOptions<T, I>,
  ): Promise<T>;
  /**
   * A step that is a SQL transaction, and takes effect exactly once. `database` is `node.sql`, `connect().sql` or a
   * `pg.Pool`. The transaction also writes a row to the table `althing_saga.step`, which is created if necessary.
   * BEGIN, COMMIT and ROLLBACK in `work` fail.
   */
  tx<T, D extends SqlDatabase>(
    name: string,
    database: D,
    work: (client: SqlClientOf<D>) => T | Promise<T>,
    options?: SqlStepOptions<T, I, SqlClientOf<D>>,
  ): Promise<T>;
  /**
   * Executes a SQL transaction in the cluster exactly once: it commits together with its journal record. `work` may be
   * retried, as with `sql.transaction`. A constraint violation, an invalid value and RAISE EXCEPTION are not retried:
   * they throw `SagaAbort`, whose `code` is the SQLSTATE. `sql.pg()` adapts the transaction to Drizzle and Kysely.
   */
  sql<T>(name: string, work: (sql: Sql) => T | Promise<T>, options?: ClusterSqlOptions<T, I>): Promise<T>;
  /**
   * Executes a transaction of a transaction manager exactly once, atomically in all the resources that it uses. `work`
   * may be retried, and `timeoutMs` is the deadline of each transaction. A participant's rejection, a constraint
   * violation and an invalid value throw `SagaAbort`. A heuristic outcome parks the run.
   */
  atomic<T, X>(
    name: string,
    manager: AtomicManager<X>,
    work: (tx: X) => T | Promise<T>,
    options?: SqlStepOptions<T, I, X>,
  ): Promise<T>;
  /**
   * Calls an HTTP service as a step, and returns the response body. The request has an idempotency key, and is signed
   * if the engine has a secret for its origin. Status 409 throws `SagaAbort`, and other failures are retried;
   * `docs/guide/sagas.md` lists all statuses. `T` is an unchecked assertion by the caller.
   */
  http<T>(name: string, url: string, options?: HttpOptions<T, I>): Promise<T>;
  /**
   * Acquires a named lock, in FIFO order. The run holds it until it has ended, including its compensation, and shares
   * it with its child runs. In a deadlock, the call throws `SagaAbort` in one of the runs.
   */
  lock(name: string, options?: LockOptions): Promise<void>;
  /**
   * Restarts the saga function with a new input and discards the history, so earlier steps are no longer replayed or
   * compensated. Use it in workflows that never end, as `return ctx.checkpoint(next)`.
   */
  checkpoint(input: I): Promise<never>;
  /**
   * Runs a child saga and returns its result. Throws `SagaAbort` if the child aborts. The child has its own journal and
   * may execute in another process. Cancelling this run also cancels the child.
   */
  child<J, O>(name: string, saga: Saga<J, O>, input: J, options?: Pick<StepOptions<O, I>, "compensate">): Promise<O>;
  /**
   * Submits the MapReduce job that `file` exports to the nodes, once, and waits for its result across crashes. Throws
   * `SagaAbort` if the job fails. Cancelling this run also cancels the job.
   */
  job(name: string, file: string | URL, options?: JobStepOptions<I>): Promise<JobStepResult>;
  /** Runs branches concurrently and returns their results by name. If one fails, cancels the others and rethrows. */
  all<B extends Branches<SagaContext<I>>>(branches: B): Promise<BranchResults<B>>;
  /** Returns the first branch that succeeds. The others are cancelled and compensated. */
  any<B extends Branches<SagaContext<I>>>(branches: B): Promise<First<B>>;
  /** Returns the first branch that ends, or throws its error. The others are cancelled and compensated. */
  race<B extends Branches<SagaContext<I>>>(branches: B): Promise<First<B>>;
  /** Like `all`, with one branch for each item. The results are in the order of the items. */
  map<T, R>(
    items: readonly T[],
    work: (ctx: SagaContext<I>, item: T, index: number) => Promise<R>,
    options?: MapOptions,
  ): Promise<readonly R[]>;
  /** A savepoint: if `work` throws, its steps are compensated before the error is rethrown. */
  scope<R>(name: string, work: (ctx: SagaContext<I>) => Promise<R>): Promise<R>;
  /**
   * Executes the step that is the point of no return, such as a payout. After it succeeds, earlier steps are never
   * compensated, except by their own scope or race if that is still running. Continue with the returned context, which
   * has no compensations. Not allowed in a branch or scope.
   */
  pivot<T>(
    name: string,
    action: Action<T>,
    options?: Omit<StepOptions<T, I>, "compensate">,
  ): Promise<ForwardContext<T>>;
}

/** The context after the pivot. Its steps are retried until they succeed. */
export interface ForwardContext<P = unknown> extends CommonContext {
  /** The result of the pivot. */
  readonly output: P;
  step<T>(name: string, action: Action<T>, options?: ForwardOptions): Promise<T>;
  tx<T>(
    name: string,
    work: (tx: DatabaseTransaction<JsonCompatible>) => T | Promise<T>,
    options?: ForwardOptions,
  ): Promise<T>;
  tx<T, D extends SqlDatabase>(
    name: string,
    database: D,
    work: (client: SqlClientOf<D>) => T | Promise<T>,
    options?: ForwardOptions,
  ): Promise<T>;
  sql<T>(
    name: string,
    work: (sql: Sql) => T | Promise<T>,
    options?: ForwardOptions & Pick<ClusterSqlOptions<T, unknown>, "isolation">,
  ): Promise<T>;
  atomic<T, X>(
    name: string,
    manager: AtomicManager<X>,
    work: (tx: X) => T | Promise<T>,
    options?: ForwardOptions,
  ): Promise<T>;
  http<T>(
    name: string,
    url: string,
    options?: Omit<HttpOptions<T, unknown>, "compensate" | "retry"> & Pick<ForwardOptions, "retry">,
  ): Promise<T>;
  all<B extends Branches<ForwardContext<P>>>(branches: B): Promise<BranchResults<B>>;
  map<T, R>(
    items: readonly T[],
    work: (ctx: ForwardContext<P>, item: T, index: number) => Promise<R>,
    options?: MapOptions,
  ): Promise<readonly R[]>;
}

/** The interface that valibot, zod and arktype implement (standardschema.dev, version 1). */
export interface StandardSchema<T> {
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => SchemaResult<T> | Promise<SchemaResult<T>>;
  };
}

type SchemaResult<T> =
  { readonly value: T; readonly issues?: undefined } | { readonly issues: readonly { readonly message: string }[] };

export type SagaFunction<I, O> = (ctx: SagaContext<I>, input: I) => Promise<O>;

export interface Saga<I, O> {
  readonly name: string;
  readonly version: number;
  readonly deadlineMs: number | undefined;
  readonly schema: StandardSchema<I> | undefined;
  /** The table or bucket whose changes start runs. */
  readonly on?: ResolvedSource;
  readonly maxDepth?: number;
  readonly errors?: readonly ErrorClass[];
  readonly run: SagaFunction<I, O>;
}
