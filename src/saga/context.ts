/**
 * What a saga's function can ask for: the types of `ctx`.
 * Source  Garcia-Molina & Salem 1987 (Sagas): section 2 for compensation, section 5 for save-points, section 9 for parallel branches.
 *         The pivot, after which a saga only goes forward: Mehrotra et al. 1992.
 */
import type { DatabaseTransaction } from "../database/database-api.ts";
import type { JsonCompatible } from "../database/value-codec.ts";

/** One try of an action or of a compensation. */
export interface Attempt {
  /**
   * The idempotency key: the same in all attempts of this step, another one for its compensation, and unique among all runs. Pass it to the service
   * that you call, so that it does the work once although it may be asked twice.
   */
  readonly key: string;
  /** From 1. After a crash the attempt under way is made again, under its old number. */
  readonly number: number;
  /** Aborted when the attempt has taken too long, or its result is not wanted any more. Pass it to `fetch`. */
  readonly signal: AbortSignal;
}

export interface RetryOptions {
  /** Attempts at most; after the last one the step throws `StepFailed`. Default: no limit. */
  readonly maxAttempts?: number;
  /** The pause after the first attempt. It doubles with each attempt, up to `maxDelayMs`. Default 100 and 30,000. */
  readonly initialDelayMs?: number;
  readonly maxDelayMs?: number;
}

/** What is known of the step that a compensation has to undo. */
export interface Undo<T, I> {
  /** The input of the saga. */
  readonly input: I;
  /** The result of the step; undefined if it failed, or if nobody knows whether it happened. Undo it also then. */
  readonly output: T | undefined;
  /** Why the saga is undone. */
  readonly reason: string;
}

export interface ForwardOptions {
  readonly retry?: Omit<RetryOptions, "maxAttempts">;
  /** An attempt that takes longer counts as failed, and is made again. Default 60,000. */
  readonly timeoutMs?: number;
}

export interface StepOptions<T, I> extends Omit<ForwardOptions, "retry"> {
  readonly retry?: RetryOptions;
  /**
   * Undoes the step if the saga fails later on. It is called for each step that was started, in reverse order, and again until it succeeds. So it
   * must also work if the step has not happened.
   */
  readonly compensate?: (attempt: Attempt, undo: Undo<T, I>) => unknown;
}

/** What `ctx.tx` needs of a connection of `pg`. */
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

/** What `ctx.tx` needs of `node.sql` or `connect().sql`. */
export interface SqlHandle {
  query(text: string, parameters?: readonly never[]): Promise<readonly unknown[]>;
  exec(script: string): Promise<void>;
  transaction<T>(work: (sql: SqlHandle) => Promise<T>): Promise<T>;
}

/** A SQL database for `ctx.tx`. */
export type SqlDatabase = SqlPool | SqlHandle;

/** The argument of the function that `ctx.tx` runs: the transaction's `sql`, or a connection of the pool. */
export type SqlClientOf<D extends SqlDatabase> = D extends SqlPool ? ClientOf<D> : D;

/** The pool's own type of a connection. `connect` of `pg` can also be called with a callback. */
export type ClientOf<P extends SqlPool> = P["connect"] extends {
  (): Promise<infer C>;
  (callback: never): unknown;
}
  ? C
  : Awaited<ReturnType<P["connect"]>>;

export interface SqlStepOptions<T, I, C> extends Omit<StepOptions<T, I>, "compensate"> {
  /** Undoes the work, in a transaction too. It takes effect once, and is called only if the work has happened: its result is known. */
  readonly compensate?: (client: C, undo: Undo<T, I> & { readonly output: T }) => unknown;
}

export interface TxStepOptions<T, I> extends Omit<StepOptions<T, I>, "compensate"> {
  /**
   * Undoes the work. Its writes through `tx` take effect exactly once. It is called only if the work has committed, so
   * `output` is always the result. Like the work, it may run several times.
   */
  readonly compensate?: (
    attempt: Attempt & { readonly tx: DatabaseTransaction<JsonCompatible> },
    undo: Undo<T, I> & { readonly output: T },
  ) => unknown;
}

export interface HttpOptions<T, I> extends Omit<StepOptions<T, I>, "compensate"> {
  /** Default POST. */
  readonly method?: string;
  /** Sent as JSON. */
  readonly body?: JsonCompatible;
  readonly headers?: Readonly<Record<string, string>>;
  /** Where the service undoes it. It gets the same body, or what the function returns. */
  readonly compensate?: string | ((undo: Undo<T, I>) => { readonly url: string; readonly body?: JsonCompatible });
}

export interface LockOptions {
  /** After this time the saga fails with `SagaAbort`. Default: it waits without end. */
  readonly timeoutMs?: number;
}

export interface ApprovalOptions {
  /** After this time nobody has approved it. Default: no limit. */
  readonly timeoutMs?: number;
  /** For whom it may concern: `althing saga show` prints it. */
  readonly question?: string;
}

export interface Approval {
  readonly ok: boolean;
  /** Nobody has answered in time. */
  readonly timedOut: boolean;
  readonly by: string | undefined;
  readonly note: string | undefined;
}

export type Action<T> = (attempt: Attempt) => T | Promise<T>;

export interface SignalOptions {
  /** After this time the signal is `undefined`. Default: no limit. */
  readonly timeoutMs?: number;
}

/** Named branches, which run at the same time. Each gets a context of its own: use it instead of the outer one. */
export type Branches<C> = Readonly<Record<string, (ctx: C) => Promise<unknown>>>;
export type BranchResults<B extends Branches<never>> = { readonly [K in keyof B]: Awaited<ReturnType<B[K]>> };
/** Which branch was first, and its result. */
export type First<B extends Branches<never>> = {
  readonly [K in keyof B & string]: { readonly branch: K; readonly value: Awaited<ReturnType<B[K]>> };
}[keyof B & string];

export interface MapOptions {
  /** How many items are worked on at the same time. Default 16. */
  readonly concurrency?: number;
}

/** What a saga can do at any time. */
export interface CommonContext {
  /** The id of the run. */
  readonly run: string;
  /** Waits, also over crashes and restarts. */
  sleep(ms: number): Promise<void>;
  /**
   * Waits for a signal that somebody sends to this run. The type is the caller's claim. A signal that came before is there at once; each is
   * received once.
   */
  signal<T>(name: string): Promise<T>;
  signal<T>(name: string, options: SignalOptions): Promise<T | undefined>;
  /** Waits until a person has decided: by `run.approve(name)`, `run.reject(name)`, or `althing saga approve`. */
  approve(name: string, options?: ApprovalOptions): Promise<Approval>;
  /**
   * For a program that is changed while runs exist. True, unless the run had already come further than this place before the change: then it must
   * go the old way. The answer stays the same for the whole run.
   */
  patched(id: string): boolean;
  /** Milliseconds since 1970, the same in each replay. */
  now(): number;
  /** A random number in [0, 1), the same in each replay. */
  random(): number;
  /** A random UUID, the same in each replay. */
  uuid(): string;
}

export interface SagaContext<I = unknown> extends CommonContext {
  /**
   * Does something that has an effect. The result is durable before the next step begins, and after a crash it is not done again. It is
   * repeated if it throws anything but `SagaAbort`. A result is plain data: JSON values, `Date`, `bigint` and bytes.
   */
  step<T>(name: string, action: Action<T>, options?: StepOptions<T, I>): Promise<T>;
  /**
   * A step in the cluster's own database: its writes and the record that it happened are one transaction, so it happens exactly once. `work` may run
   * several times, as with `db.transaction`.
   */
  tx<T>(
    name: string,
    work: (tx: DatabaseTransaction<JsonCompatible>) => T | Promise<T>,
    options?: TxStepOptions<T, I>,
  ): Promise<T>;
  /**
   * A step that is a SQL transaction, and takes effect exactly once. `database` is `node.sql`, `connect().sql` or a
   * `pg.Pool`. The transaction also writes a row to the table `althing_saga.step`, which is created if necessary. Do not
   * run BEGIN or COMMIT in `work`.
   */
  tx<T, D extends SqlDatabase>(
    name: string,
    database: D,
    work: (client: SqlClientOf<D>) => T | Promise<T>,
    options?: SqlStepOptions<T, I, SqlClientOf<D>>,
  ): Promise<T>;
  /**
   * A step that a service does over HTTP: `ctx.http("charge", "https://bank.example/charge", { body, compensate: "https://bank.example/refund" })`. It
   * gets an idempotency key, and a signature if the engine has a secret for it. The result is its answer. The guide says what each answer means. The
   * type is the caller's claim.
   */
  http<T>(name: string, url: string, options?: HttpOptions<T, I>): Promise<T>;
  /**
   * Waits until no other run has this lock, in order of arrival. The run keeps it until it has ended, its compensation included, and shares it with its
   * children. If two runs wait for each other, one of them is aborted.
   */
  lock(name: string, options?: LockOptions): Promise<void>;
  /**
   * Begins the function anew with this input, as if it was started now, and forgets what came before: nothing of it is replayed or compensated. For sagas
   * that go on for ever. Write `return ctx.checkpoint(next)`.
   */
  checkpoint(input: I): Promise<never>;
  /**
   * Runs another saga and waits for its end. If it is aborted, so is this step. It has a journal of its own, and may run in another process. If this
   * one is cancelled meanwhile, so is the other.
   */
  child<J, O>(name: string, saga: Saga<J, O>, input: J, options?: Pick<StepOptions<O, I>, "compensate">): Promise<O>;
  /** All results, by branch. If one fails, the others are cancelled, and its error is thrown. */
  all<B extends Branches<SagaContext<I>>>(branches: B): Promise<BranchResults<B>>;
  /** The first branch that succeeds. The others are cancelled, and what they have done is compensated. */
  any<B extends Branches<SagaContext<I>>>(branches: B): Promise<First<B>>;
  /** The first branch that ends. If it fails, its error is thrown. The others are cancelled and compensated. */
  race<B extends Branches<SagaContext<I>>>(branches: B): Promise<First<B>>;
  /** Like `all`, for each item of a list. */
  map<T, R>(
    items: readonly T[],
    work: (ctx: SagaContext<I>, item: T, index: number) => Promise<R>,
    options?: MapOptions,
  ): Promise<readonly R[]>;
  /** A save-point: if `work` throws, the steps in it are compensated before the error is thrown on. */
  scope<R>(name: string, work: (ctx: SagaContext<I>) => Promise<R>): Promise<R>;
  /**
   * The step after which there is no way back, for example the payment. If it succeeds, nothing before it is compensated any more: go on with the
   * context that it returns, which has no compensations. It belongs to the whole saga, not into a branch or a scope.
   */
  pivot<T>(
    name: string,
    action: Action<T>,
    options?: Omit<StepOptions<T, I>, "compensate">,
  ): Promise<ForwardContext<T>>;
}

/** After the pivot. Steps are repeated until they succeed. */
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

/** What libraries such as valibot, zod and arktype implement (standardschema.dev, version 1). */
export interface StandardSchema<T> {
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => SchemaResult<T> | Promise<SchemaResult<T>>;
  };
}

type SchemaResult<T> =
  | { readonly value: T; readonly issues?: undefined }
  | { readonly issues: readonly { readonly message: string }[] };

export type SagaFunction<I, O> = (ctx: SagaContext<I>, input: I) => Promise<O>;

export interface Saga<I, O> {
  readonly name: string;
  readonly version: number;
  readonly deadlineMs: number | undefined;
  readonly schema: StandardSchema<I> | undefined;
  readonly run: SagaFunction<I, O>;
}
