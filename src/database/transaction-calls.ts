/**
 * One attempt of a transaction, at the byte level: it buffers writes, forwards calls to the gateway, and records
 * failures.
 * Owns    unsent writes, savepoints, and the keys that the next attempt should lock first.
 * Leaves  typed keys and values to `database-transaction.ts`, retries to `transaction-runner.ts`.
 * Source  Kung & Robinson 1981, section 2 (a transaction writes to a private buffer until it commits).
 *
 * txn-calls/writes-first. Buffered writes are sent with the next call or with the commit, and are applied before it.
 *     Many writes are sent by themselves, so no call exceeds the limit. If that fails, the transaction does not commit.
 * txn-calls/commit-awaits-all. The commit waits for every call, including those that the function did not await. If one
 *     of these fails, the transaction does not commit, because the function could not handle the failure. With a
 *     `SavepointScope`, it also waits for calls that start immediately after them: the rest of an unawaited function.
 * txn-calls/failure-is-final. When the transaction as a whole has failed, nothing more is sent, and the commit fails
 *     too, even if the function caught the error.
 * txn-calls/savepoints-alone. A call between `savepoint()` and the start of its function fails the transaction. It
 *     comes from concurrent code, and a rollback would silently undo it. With a `SavepointScope`, so does the rollback
 *     of a later write or lock that the savepoint's function has not made.
 * txn-calls/undone-stays-undone. With a `SavepointScope`, a call from the function of a savepoint that was rolled back
 *     is rejected. `Promise.all` rejects while its other branches still run, and their later writes would commit.
 *
 * If the first call is a locking read, the lock is acquired before the snapshot is taken. Otherwise the snapshot would
 * be older than the write of the previous lock holder, and the function would always be retried.
 */
import { assert } from "../base/assert.ts";
import { AlthingError } from "../base/errors.ts";
import type { Timestamp } from "../base/timestamp.ts";
import { keyName } from "../txn/key-name.ts";
import type {
  PlainTransaction,
  PlainTransactionOptions,
  PlainWrite,
  StepResult,
  TransactionService,
  TransactionStep,
} from "../txn/transaction-service.ts";
import { TOO_MANY_BYTES } from "../txn/txn-limits.ts";
import { errorOf, type Failure, invalid, tooLarge } from "./database-errors.ts";
import { LATE_CALLS_MAX, nextIteration } from "./running-statements.ts";

export type StepSuccess = Exclude<StepResult, { readonly type: "rejected" | "failed" }>;
export type ScanResult = Extract<StepSuccess, { readonly type: "rows" }>;

/** The maximum number of keys recorded for the next attempt (txn-runner/retry-locks-first). */
const KEYS_MAX = 256;
/** The maximum number of writes (txn-calls/writes-first) or locks in one call. */
const BATCH_ROWS = 10_000;
/**
 * A node in the caller's thread can respond within microtasks, so an unawaited function may be between two calls when
 * the commit begins. Waiting for the event loop instead would delay every transaction (txn-calls/commit-awaits-all).
 */
const GRACE_MICROTASKS = 32;
const NO_WRITES: readonly PlainWrite[] = [];
const ignore = (): void => undefined;

/** Tracks the savepoints whose functions enclose the current code. */
export interface SavepointScope {
  within<T>(savepoint: object, work: () => T): T;
  isInside(savepoint: object): boolean;
  enclosing(): readonly object[];
}

interface Savepoint {
  /** Concurrent code has written or locked a key since the savepoint began. */
  hasForeignChange: boolean;
}

export interface CallsOptions extends Pick<PlainTransactionOptions, "level" | "readBefore"> {
  /** 1 for the first attempt. */
  readonly run: number;
  readonly readOnly: boolean;
  readonly isSingleRead?: boolean;
  readonly savepointScope?: SavepointScope | undefined;
  readonly branch?: string;
}

export class TransactionCalls {
  readonly run: number;
  /** The name of the branch. Undefined: unknown, because the transaction is not from `db.transaction`. */
  readonly branch: string | undefined;
  readonly limits: TransactionService["limits"];
  /** The transaction's reads were still valid at this timestamp. undefined: it has not committed. */
  committedAt: Timestamp | undefined;
  readonly validatesReads: boolean;
  /** The keys and values of all writes so far. */
  writtenBytes = 0;
  /** Called after a successful commit, even if they were added under a savepoint that was rolled back. */
  readonly afterCommit: (() => void)[] = [];
  readonly #plain: PlainTransaction;
  readonly #isOptimistic: boolean;
  readonly #isReadOnly: boolean;
  #isFirstCall = true;
  #phase: "open" | "returned" | "over" = "open";
  /** Buffered, not sent yet. */
  #writes: PlainWrite[] = [];
  /** The bytes of their keys and values. */
  #bytes = 0;
  /** The keys of the first writes that were sent, for `contended`. */
  readonly #sent: Uint8Array[] = [];
  readonly #reads: Uint8Array[] = [];
  readonly #locked: Uint8Array[] = [];
  #savepoints = 0;
  /** Open savepoints, the newest last. */
  readonly #openSavepoints: Savepoint[] = [];
  /** Savepoints that were rolled back. */
  #undone: WeakSet<object> | undefined;
  readonly #scope: SavepointScope | undefined;
  #isSavepointStarting = false;
  /** By name, a promise that resolves when the last `exclusively` call with that name has ended. */
  #lastWork: Map<string, Promise<void>> | undefined;
  #pending = 0;
  /** The number of calls outside savepoints since the function has returned. */
  #lateCalls = 0;
  #whenDone: (() => void) | undefined;
  /** txn-calls/failure-is-final: the transaction as a whole has failed. */
  #failure: AlthingError | undefined;
  /** The last failure, which may be one that rolling back to a savepoint repairs. */
  #lastFailure: AlthingError | undefined;
  /** txn-calls/commit-awaits-all: an error that occurred after the function had returned. */
  #unhandled: { readonly error: unknown } | undefined;

  constructor(service: TransactionService, options: CallsOptions) {
    const { level, run, readOnly, isSingleRead = false, readBefore } = options;
    this.run = run;
    this.branch = options.branch;
    this.limits = service.limits;
    const more = isSingleRead ? { isSingleRead } : readBefore === undefined ? {} : { readBefore };
    this.#plain = service.begin({ level, ...more });
    this.#isOptimistic = level !== "read-committed";
    this.validatesReads = level === "serializable";
    this.#isReadOnly = readOnly;
    this.#scope = options.savepointScope;
  }

  /** Fails with AlthingError REQUEST_INVALID, REQUEST_TOO_LARGE, or the failure of the transaction. */
  write(action: string, key: Uint8Array, value: Uint8Array | undefined): void {
    this.#checkOpen(action);
    this.checkWrite(action, key, value);
    this.#writes.push({ key, value });
    const bytes = key.length + (value?.length ?? 0);
    this.#bytes += bytes;
    this.writtenBytes += bytes;
  }

  /** Sends the buffered writes. Resolves when the gateway has them and all earlier ones. */
  flush(): Promise<void> {
    return this.call("write", () => ({ type: "write", writes: [] }), ignore);
  }

  /** Checks a write that the next call will carry. Fails with AlthingError REQUEST_INVALID, REQUEST_TOO_LARGE. */
  checkWrite(action: string, key: Uint8Array, value: Uint8Array | undefined): void {
    if (this.#isReadOnly) throw invalid(action, "a snapshot is read-only");
    checkSize(action, value, this.limits);
    this.#noteChange();
    const bytes = this.#bytes + key.length + (value?.length ?? 0);
    const isFull = this.#writes.length >= BATCH_ROWS || bytes > this.limits.transactionBytesMax / 4;
    if (!isFull || this.#writes.length === 0) return;
    // txn-calls/writes-first. The gateway keeps a failure that a savepoint can undo, and returns it to the next call.
    this.flush().catch((error: unknown) => {
      if (error !== this.#lastFailure) this.#unhandled ??= { error };
    });
  }

  noteRead(key: Uint8Array, isLocked: boolean): void {
    const keys = isLocked ? this.#locked : this.#reads;
    if (keys.length < KEYS_MAX) keys.push(key);
  }

  /** `step` builds the request, and `decode` the result. Their errors go to the caller, and do not end the attempt. */
  call<R>(action: string, step: () => TransactionStep, decode: (response: StepSuccess) => R): Promise<R> {
    return this.#tracked(this.#call(action, step).then(decode));
  }

  /** If `work` throws, rolls back its writes and locks, and rethrows. Savepoints may nest, but not overlap. */
  savepoint<R>(work: () => R | Promise<R>): Promise<R> {
    return this.#tracked(this.#savepoint(work));
  }

  /** Runs `work` after all earlier work of this attempt that has one of these names. */
  exclusively<R>(names: readonly string[], work: () => Promise<R>): Promise<R> {
    const lastWork = (this.#lastWork ??= new Map<string, Promise<void>>());
    const earlier = names.flatMap((name) => lastWork.get(name) ?? []);
    const result = earlier.length === 0 ? work() : Promise.all(earlier).then(work);
    for (const name of names) lastWork.set(name, result.then(ignore, ignore));
    return this.#tracked(result);
  }

  /** Fails with the transaction's failure, or with that of an unawaited call (txn-calls/commit-awaits-all). */
  async commit(): Promise<void> {
    this.#phase = "returned";
    if (this.#scope !== undefined && !this.#isReadOnly)
      for (let i = 0; i < GRACE_MICROTASKS && this.#pending === 0; i++) await Promise.resolve();
    while (this.#pending > 0) {
      while (this.#pending > 0) {
        await new Promise<void>((resolve) => {
          this.#whenDone = resolve;
        });
      }
      if (this.#scope !== undefined) await nextIteration();
    }
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#unhandled !== undefined) throw this.#unhandled.error;
    this.#phase = "over";
    const outcome = await this.#recordingFailure(this.#plain.commit(this.#takeWrites()));
    if (outcome.type === "committed") {
      this.committedAt = outcome.at;
      for (const callback of this.afterCommit) callback();
      return;
    }
    // The outcome overrides earlier failures. A read-only transaction has no effect, so it can always be retried.
    const isRepeatable = this.#isReadOnly && outcome.type === "unknown";
    this.#failure = errorOf(isRepeatable ? { type: "retry", why: "unavailable" } : outcome);
    throw this.#failure;
  }

  /** Rolls back, so that the function's next call fails. A commit in progress returns its known outcome. */
  abort(): void {
    if (this.#phase !== "over") this.#failed(errorOf({ type: "aborted", why: { type: "rollback" } }));
    this.#phase = "over";
    this.#plain.abort();
  }

  /** The failure of the transaction that caused `error`. Undefined: `error` is the function's own. */
  causeOf(error: unknown): AlthingError | undefined {
    return this.#failure ?? (error === this.#lastFailure ? this.#lastFailure : undefined);
  }

  /**
   * The keys that probably caused a conflict, in their order: those that were locked, those that were read and then
   * written, and all written keys if another transaction held one of them.
   */
  contended(): readonly Uint8Array[] {
    const isHeld = this.#failure?.details["why"] === "intent";
    if (!this.#isOptimistic && !isHeld) return [];
    const written = new Map<string, Uint8Array>();
    for (const key of this.#sent) written.set(keyName(key), key);
    const found = new Map(isHeld && written.size <= KEYS_MAX ? written : []);
    for (const key of this.#reads) if (written.has(keyName(key))) found.set(keyName(key), key);
    for (const key of this.#locked) found.set(keyName(key), key);
    return [...found].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, key]) => key);
  }

  /** Locks these keys before the function is retried, so that other transactions cannot change them. */
  async lockFirst(keys: readonly Uint8Array[]): Promise<void> {
    this.#isFirstCall = false;
    const result = await this.#recordingFailure(this.#plain.run([], { type: "lock", keys, strength: "update" }));
    if (result.type === "locked") return;
    // The caller sees an ordinary conflict and not a lock timeout, because the function requested no lock.
    throw this.#failed(errorOf({ type: "retry", why: "intent" }));
  }

  async #savepoint<R>(work: () => R | Promise<R>): Promise<R> {
    const number = ++this.#savepoints;
    const starting = this.#call("begin a savepoint", () => ({ type: "savepoint", number }));
    this.#isSavepointStarting = true;
    await starting.finally(() => void (this.#isSavepointStarting = false));
    const savepoint: Savepoint = { hasForeignChange: false };
    this.#openSavepoints.push(savepoint);
    try {
      const result = await (this.#scope === undefined ? work() : this.#scope.within(savepoint, work));
      this.#checkNewest(savepoint);
      await this.#call("end a savepoint", () => ({ type: "release", number }));
      this.#openSavepoints.pop();
      return result;
    } catch (error) {
      if (this.#failure !== undefined) throw error;
      this.#checkNewest(savepoint);
      if (savepoint.hasForeignChange) {
        const why = "that would undo a concurrent write or lock; await each savepoint before the next call";
        throw this.#failed(
          new AlthingError("REQUEST_INVALID", `Cannot roll back a savepoint: ${why}`, { cause: error }),
        );
      }
      (this.#undone ??= new WeakSet()).add(savepoint);
      this.#writes = []; // all of them are newer than the savepoint, because older ones were sent with it
      this.#bytes = 0;
      await this.#call("roll back to a savepoint", () => ({ type: "roll-back-to", number }));
      await this.#call("end a savepoint", () => ({ type: "release", number }));
      this.#openSavepoints.pop();
      throw error;
    }
  }

  /** txn-calls/savepoints-alone */
  #noteChange(): void {
    for (const savepoint of this.#openSavepoints)
      savepoint.hasForeignChange ||= this.#scope?.isInside(savepoint) === false;
  }

  #checkNewest(savepoint: Savepoint): void {
    if (this.#openSavepoints.at(-1) === savepoint) return;
    const why = "a newer one has not ended; await each savepoint before you begin the next";
    throw this.#failed(invalid("end a savepoint", why));
  }

  async #call(action: string, checked: () => TransactionStep): Promise<StepSuccess> {
    this.#checkOpen(action);
    const step = checked();
    if ((step.type === "read" || step.type === "scan") && step.lock !== undefined) this.#noteChange();
    const carriesWrites = this.#writes.length > 0;
    const result = await this.#recordingFailure(this.#send(step));
    if (result.type === "rejected") {
      // txn-calls/writes-first. A node with lower limits than this client's has rejected the earlier writes too.
      const hasLostWrites = carriesWrites && result.why !== TOO_MANY_BYTES;
      throw hasLostWrites ? this.#failed(invalid(action, result.why)) : invalid(action, result.why);
    }
    if (result.type !== "failed") return result;
    const error = errorOf(result.outcome as Failure); // a step that failed has not committed
    if (!result.isRecoverable) throw this.#failed(error);
    this.#lastFailure = error;
    throw error;
  }

  #send(step: TransactionStep): Promise<StepResult> {
    const hasNoSnapshot = this.#isFirstCall && this.#isOptimistic;
    this.#isFirstCall = false;
    if (step.type !== "read" || step.lock === undefined || (!hasNoSnapshot && step.keys.length <= BATCH_ROWS))
      return this.#plain.run(this.#takeWrites(), step);
    const { keys: all, lock: strength, waitMs } = step;
    // The gateway moves locks to the tablets only between calls.
    const batches = [all.slice(0, BATCH_ROWS)];
    for (let at = BATCH_ROWS; at < all.length; at += BATCH_ROWS) batches.push(all.slice(at, at + BATCH_ROWS));
    // All are sent now, so that no later call comes between them.
    const locking = (hasNoSnapshot ? batches : []).map((keys) =>
      this.#plain.run([], { type: "lock", keys, strength, ...(waitMs === undefined ? {} : { waitMs }) }),
    );
    const reading = batches.map((keys) => this.#plain.run(this.#takeWrites(), { ...step, keys }));
    return Promise.all([...locking, ...reading]).then(
      (results) =>
        results.find(({ type }) => type !== "locked" && type !== "values") ?? {
          type: "values",
          values: results.flatMap((result) => (result.type === "values" ? result.values : [])),
        },
    );
  }

  /** If the gateway throws, the transaction as a whole has failed. */
  #recordingFailure<R>(response: Promise<R>): Promise<R> {
    return response.catch((error: unknown) => {
      throw error instanceof AlthingError ? this.#failed(error) : error;
    });
  }

  /** txn-calls/commit-awaits-all */
  #tracked<R>(work: Promise<R>): Promise<R> {
    const { promise, resolve, reject } = Promise.withResolvers<R>();
    this.#pending++;
    if (this.#phase === "returned" && this.#openSavepoints.length === 0 && ++this.#lateCalls > LATE_CALLS_MAX)
      this.#failed(invalid("commit", "calls keep starting after the function has returned; await them all"));
    const ended = (): void => {
      if (--this.#pending === 0) this.#whenDone?.();
    };
    work.then(
      (result) => {
        resolve(result);
        ended();
      },
      (error: unknown) => {
        const isUnhandled = this.#phase === "returned";
        if (isUnhandled) this.#unhandled ??= { error };
        // The transaction's end reports it, so an unhandled rejection of this call must not end the process.
        if (isUnhandled || error === this.#lastFailure) promise.catch(ignore);
        reject(error);
        ended();
      },
    );
    return promise;
  }

  #takeWrites(): readonly PlainWrite[] {
    const writes = this.#writes;
    if (writes.length === 0) return NO_WRITES;
    this.#writes = [];
    this.#bytes = 0;
    if (this.#sent.length < BATCH_ROWS) for (const { key } of writes) this.#sent.push(key);
    return writes;
  }

  #failed(error: AlthingError): AlthingError {
    this.#failure ??= error;
    this.#lastFailure = this.#failure;
    return this.#failure;
  }

  #checkOpen(action: string): void {
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#phase === "over") throw invalid(action, "the transaction has ended; await all its calls in the function");
    // txn-calls/undone-stays-undone
    if (this.#undone !== undefined && this.#scope?.enclosing().some((it) => this.#undone?.has(it)) === true)
      throw invalid(action, "its savepoint was rolled back; await all calls in the savepoint's function");
    if (!this.#isSavepointStarting) return;
    throw this.#failed(invalid(action, "a savepoint is open; await each savepoint before the next call"));
  }
}

/** Fails with AlthingError REQUEST_TOO_LARGE. */
export function checkSize(action: string, value: Uint8Array | undefined, limits: TransactionService["limits"]): void {
  const size = value?.length ?? 0;
  if (size > limits.valueBytesMax) throw tooLarge(action, "the value has", size, limits.valueBytesMax);
}

export function valuesIn(response: StepSuccess): readonly (Uint8Array | undefined)[] {
  assert(response.type === "values", "a read returns values", { got: response.type });
  return response.values;
}

export function pageIn(response: StepSuccess): ScanResult {
  assert(response.type === "rows", "a scan returns rows", { got: response.type });
  return response;
}
