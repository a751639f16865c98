/**
 * A SQL transaction and its statements. Each statement has a snapshot, and does not see its own writes.
 * Owns    the writes of finished statements, which are piggybacked on the next call.
 * Leaves  locks, conflicts and the commit to `txn/`; each statement to `sql-statement.ts`; the meaning of rows to
 *         `query/` and `session/`.
 * Source  PostgreSQL's documentation, section 13.2 (what a statement sees).
 *
 * sql-txn/statement-snapshot. All reads of a statement have one timestamp, and see the same writes of their own
 *     transaction: those of earlier statements. A cursor continues reading while later statements write.
 * sql-txn/atomic-statement. A successful statement has written everything, or the transaction does not commit. After a
 *     failed statement, the transaction ends or rolls back to a savepoint.
 * sql-txn/cursor-survives. A cancellation or a lock timeout fails all pending calls of the transaction, including the
 *     prefetch of an idle cursor. After a rollback to a savepoint, the cursor requests that page again.
 * sql-txn/local-read. At READ COMMITTED, a statement that sees no writes of its own transaction reads outside the
 *     transaction, if this node can serve the read synchronously. The statement's later reads use the same timestamp.
 * sql-txn/raw-rows-first. A scan reads its first rows raw, so a short scan needs neither a pushed-down program nor a
 *     worker thread. Of a range that is known to be large it reads only a few, which set the snapshot. If a program
 *     did not run, the scan reads twice as many raw rows before it tries again.
 */
import { assert } from "../../base/assert.ts";
import { isCoreError } from "../../base/errors.ts";
import { defaultLimits } from "../../config/limits.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type {
  IsolationLevel,
  LocalCalls,
  PlainRead,
  PlainTransaction,
  PlainTransactionOptions,
  PlainWrite,
  Preparation,
  ReadResponse,
  Resumption,
  StepResult,
  TransactionOutcome,
  TransactionService,
  TransactionStep,
} from "../../txn/transaction-service.ts";
import type { Budget } from "../budget/budget.ts";
import type { MaybePromise } from "../maybe-promise.ts";
import { concurrentUpdate, notSupported, SqlError } from "../sql-error.ts";
import { type BatchSizes, defaultBatchSizes } from "./batch-sizes.ts";
import type { HeldLease, LeaseHold } from "./lease-hold.ts";
import { stopProgram } from "./point-reads.ts";
import { PrefetchReaders, ScanPrefetcher } from "./scan-prefetcher.ts";
import { callWithDependents, lockWaitOf, type SessionWaits } from "./session-waits.ts";
import { SpillFiles, type TemporaryDirectory } from "./spill-files.ts";
import { type Snapshot, SqlStatement } from "./sql-statement.ts";
import { outcomeError, sizeError, storageError } from "./storage-errors.ts";
import type { StepSuccess } from "./write-set.ts";
import type { StreamContext } from "./write-stream.ts";

export interface SqlTransactionOptions {
  readonly level: IsolationLevel;
  /** `lock_timeout`; 0: no limit. Evaluated for each statement, because SET LOCAL may change it. */
  readonly lockTimeoutMs: number | (() => number);
  /** Throws if the client has cancelled. Runs before each call: a cancel between two calls aborts neither. */
  readonly check?: () => void;
  /** Yields to the node's other work. */
  readonly pause?: (() => Promise<void>) | undefined;
  /** Returns the start keys of the tablets in a range. If absent, a scan reads them sequentially. */
  readonly tabletStarts?: TabletStarts | undefined;
  /** How many threads a tablet's leader probably has for one scan. Default 1. */
  readonly scanThreads?: number | undefined;
  /** Absent if the session has no other transactions with locks. */
  readonly waits?: SessionWaits | undefined;
  /** Charged for buffered writes until the transaction ends. */
  readonly budget?: Budget | undefined;
  /** For the writes of large statements. If absent, they stay in memory. */
  readonly temporaryFiles?: TemporaryDirectory | undefined;
  /** For the checksums of segments. Default: a slower portable function. */
  readonly kernels?: StreamContext["kernels"];
  /** sql-txn/raw-rows-first. For tests. */
  readonly plainRows?: number | undefined;
  readonly batchSizes?: BatchSizes | undefined;
}

type EndListener = (outcome: "committed" | "rolled-back" | "unknown") => Promise<void>;
type TabletStarts = (range: KeyRange) => readonly Uint8Array[];

/** Effectively no timeout. */
const NO_LIMIT_MS = 7 * 24 * 3_600_000;
/** Clients tolerate a slow commit, but few handle an unknown outcome. Loss of quorum is reported immediately. */
const COMMIT_MS = 30_000;
/** sql-txn/raw-rows-first: two pages. */
const PLAIN_ROWS = 5 * defaultBatchSizes.firstPageRows;
/** The gateway moves the writes of a larger transaction to the tablets, so they need no more memory than this. */
const WRITES_HELD_MAX = 16 * 1024 * 1024;

const optionsOf = (level: IsolationLevel): PlainTransactionOptions => ({
  level,
  lockMs: NO_LIMIT_MS,
  commitMs: COMMIT_MS,
  hasOwnTimestamp: true, // the position of a transaction in a replication slot
});
/** The service caches what it derives from each of these objects. */
const PLAIN_OPTIONS: Readonly<Record<IsolationLevel, PlainTransactionOptions>> = {
  "read-committed": optionsOf("read-committed"),
  "repeatable-read": optionsOf("repeatable-read"),
  serializable: optionsOf("serializable"),
};

export class SqlTransaction {
  /** A point program is running. Its functions must not reach the transaction by a statement of their own. */
  isInProgram = false;
  readonly #service: TransactionService;
  /** Started lazily, because many transactions do all their reads outside it (sql-txn/local-read). */
  #begun: PlainTransaction | undefined;
  /** It may have locks, or reads that the commit validates. */
  #needsCommit = false;
  #isDone = false;
  /** Its commit was sent, and the outcome is not known. */
  #isInDoubt = false;
  readonly #level: IsolationLevel;
  readonly #lockTimeoutMs: SqlTransactionOptions["lockTimeoutMs"];
  readonly #check: (() => void) | undefined;
  readonly #pause: (() => Promise<void>) | undefined;
  readonly #plainRows: number;
  readonly #batchSizes: BatchSizes;
  /** Writes of successful statements that have not been sent yet. */
  #writes: PlainWrite[] = [];
  #writeBytes = 0;
  /** The last call that carried writes, and the error that lost them. No caller sees the failure of a cursor's call. */
  #carrier: Promise<void> | undefined;
  #lost: Error | undefined;
  /** The charged memory at each savepoint. A savepoint's number is its position, from 1. */
  readonly #savepoints: { readonly heldBytes: number }[] = [];
  #rollbackCount = 0;
  readonly #budget: Budget | undefined;
  #heldBytes = 0;
  readonly #temporaryFiles: TemporaryDirectory | undefined;
  readonly #kernels: StreamContext["kernels"];
  #large: StreamContext | undefined;
  /** Segments in flight. A statement that fails does not wait for them. */
  #ingests = 0;
  /** True at READ COMMITTED, until a statement may no longer read outside the transaction (sql-txn/local-read). */
  #readsNow: boolean;
  #hasWritten = false;
  readonly #tabletStarts: TabletStarts | undefined;
  readonly #scanThreads: number;
  #readers: PrefetchReaders | undefined;
  readonly #waits: SessionWaits | undefined;
  #waitKey: Uint8Array | undefined;
  #leaseHold: LeaseHold | undefined;
  #onEnded: EndListener | undefined;

  constructor(service: TransactionService, options: SqlTransactionOptions) {
    const { level, lockTimeoutMs, check, pause } = options;
    this.#plainRows = options.plainRows ?? PLAIN_ROWS;
    this.#batchSizes = options.batchSizes ?? defaultBatchSizes;
    this.#lockTimeoutMs = lockTimeoutMs;
    this.#check = check;
    // SERIALIZABLE has to track its reads.
    this.#tabletStarts = level === "serializable" ? undefined : options.tabletStarts;
    this.#scanThreads = options.scanThreads ?? 1;
    this.#waits = options.waits;
    this.#budget = options.budget;
    this.#temporaryFiles = options.temporaryFiles;
    this.#kernels = options.kernels;
    this.#pause = pause;
    this.#level = level;
    this.#service = service;
    this.#readsNow = level === "read-committed" && service.readNow !== undefined;
  }

  /** Fails with 57P01 when the node shuts down. */
  get #plain(): PlainTransaction {
    if (this.#begun === undefined) {
      try {
        this.#begun = this.#service.begin(PLAIN_OPTIONS[this.#level], this.#budget?.account);
      } catch (error) {
        throwAsSql(error);
      }
      if (this.#isDone) this.#begun.abort();
    }
    return this.#begun;
  }

  get hasWritten(): boolean {
    return this.#hasWritten;
  }

  /** True if the transaction has committed or never will. */
  get hasEnded(): boolean {
    return this.#isDone && !this.#isInDoubt;
  }

  /** Sets the only listener, which must not fail. A commit waits for it. */
  whenEnded(listener: EndListener): void {
    assert(this.#onEnded === undefined, "a transaction has one listener");
    if (this.hasEnded) void listener("rolled-back");
    else this.#onEnded = listener;
  }

  #notify(outcome: Parameters<EndListener>[0]): Promise<void> | undefined {
    const listener = this.#onEnded;
    this.#onEnded = undefined;
    return listener?.(outcome);
  }

  /** For `SessionWaits`. undefined: the transaction holds no locks. */
  get holder(): PlainTransaction | undefined {
    return this.#isDone ? undefined : this.#begun;
  }

  /**
   * Begins the next statement. The previous one has ended, or is a cursor that only reads. `isLatest`: the statement
   * sees the newest rows even if the transaction has a fixed snapshot, and writes only keys that it has locked.
   */
  statement(isLatest = false): SqlStatement {
    return this.#statement(isLatest, this.lockMs);
  }

  /** A statement for the writes of point programs, in a transaction that is not used otherwise. It stops all reads. */
  pointStatement(): SqlStatement {
    this.isInProgram = true;
    return this.#statement(false, NO_LIMIT_MS);
  }

  /** `lock_timeout`, or a very long time. */
  get lockMs(): number {
    const limitMs = typeof this.#lockTimeoutMs === "number" ? this.#lockTimeoutMs : this.#lockTimeoutMs();
    return limitMs === 0 ? NO_LIMIT_MS : limitMs;
  }

  /** Begins the statement of a point program. undefined: the transaction does not live at a leader in this process. */
  beginLocal(): LocalCalls | undefined {
    if (this.#isDone || this.#writes.length > 0 || this.#lost !== undefined) return undefined;
    const { local } = this.#plain;
    if (local?.begin() !== true) return undefined;
    this.#needsCommit ||= this.#level !== "read-committed";
    return local;
  }

  /** Called after a point program that locks or changes rows. */
  hasLockedLocally(hasWritten: boolean): void {
    this.#needsCommit = true;
    this.#readsNow = false; // the next snapshot has to validate what it has read
    this.#hasWritten ||= hasWritten;
  }

  /** Charges the memory of writes that the gateway buffers. Fails with 53200. */
  holdWrites(bytes: number): void {
    this.hold(Math.max(0, Math.min(bytes, WRITES_HELD_MAX - this.#heldBytes)));
  }

  #statement(isLatest: boolean, lockMs: number): SqlStatement {
    return new SqlStatement({
      lockMs,
      hasLockTimeout: lockMs !== NO_LIMIT_MS,
      run: (step) => this.#run(step),
      readNow: (read, written) => this.#readNow(read, written),
      prefetcher: (range, program, snapshot) => this.#prefetcher(range, program, snapshot),
      rollbackCount: () => this.#rollbackCount,
      apply: (writes) => this.#apply(writes),
      holdWrites: (bytes) => this.holdWrites(bytes),
      large: () => this.large,
      locks: this,
      leases: this,
      keyBytesMax: defaultLimits.keyBytesMax, // rows may have been written under a higher limit than this node's
      limits: this.#service.limits,
      isLatest,
      isReadCommitted: this.#level === "read-committed",
      pause: this.#pause,
      plainRows: this.#plainRows,
      batchSizes: this.#batchSizes,
    });
  }

  /** The memory and the temporary files of large statements. */
  get large(): StreamContext {
    if (this.isInProgram) stopProgram();
    const [budget, hold] = [this.#budget, (bytes: number): void => this.hold(bytes)];
    this.#large ??= {
      limits: this.#service.limits,
      kernels: this.#kernels,
      batchSizes: this.#batchSizes,
      files: new SpillFiles(this.#temporaryFiles, hold),
      hold,
      hasCapacity: (bytes) => this.#temporaryFiles === undefined || budget?.hasCapacity(bytes) !== false,
      pause: async () => {
        this.#check?.();
        budget?.checkTimeout();
        await (budget?.pause() ?? this.#pause?.());
      },
    };
    if (this.#isDone) this.#large.files.close();
    return this.#large;
  }

  #end(): void {
    this.#isDone = true;
    this.#setHeldBytes(0);
    this.#large?.files.close();
  }

  /** Charges memory until the end or a rollback to an earlier savepoint. Negative: frees it. Fails with 53200. */
  hold(bytes: number): void {
    if (!this.#isDone) this.#setHeldBytes(Math.max(0, this.#heldBytes + bytes));
  }

  get validatesReads(): boolean {
    return this.#level === "serializable";
  }

  /** Registers the transaction with the lease. undefined: it still relies on another one, or cannot use leases. */
  holdOf(lease: HeldLease): LeaseHold | undefined {
    const last = this.#leaseHold;
    if (last?.of === lease) return last;
    if (this.#isDone || last?.isTransferred === false) return undefined;
    const plain = this.#plain;
    if (plain.transferLocks === undefined) return undefined;
    const hold = lease.hold(async () => (await plain.transferLocks?.()) === true);
    if (hold === undefined) return undefined;
    last?.end();
    return (this.#leaseHold = hold);
  }

  hasLeaseBefore(version: number): boolean {
    const hold = this.#leaseHold;
    return hold !== undefined && hold.of.version < version && !hold.isTransferred;
  }

  lockPosition(): number {
    return this.#begun?.lockPosition?.() ?? 0;
  }

  abandonLocks(position: number): void {
    if (this.#level === "read-committed") this.#begun?.abandonLocks?.(position);
  }

  /** lock-order/spare-locks: a statement that was restarted has ended. */
  releaseSpareLocks(): void {
    this.#begun?.releaseSpareLocks?.();
  }

  /** Returns the number of the new savepoint. Later savepoints have higher numbers. */
  async savepoint(): Promise<number> {
    if (this.#carrier !== undefined) await this.#carrier; // a rollback to this savepoint must not hide its failure
    const number = this.#savepoints.push({ heldBytes: this.#heldBytes });
    await this.#run({ type: "savepoint", number });
    return number;
  }

  /** Releases the savepoint and all later ones. Their changes are kept. */
  async release(number: number): Promise<void> {
    await this.#run({ type: "release", number });
  }

  /** Undoes everything since the savepoint, including a failure. The savepoint remains. */
  async rollBackTo(number: number): Promise<void> {
    this.#takeWrites(); // they are newer than the savepoint, whose call carried the earlier ones
    if (this.#ingests > 0) this.#begun?.cancel?.(); // they may be waiting for a lock
    await this.#carrier;
    this.#lost = undefined;
    this.#rollbackCount++;
    const savepoint = this.#savepoints[number - 1];
    this.#setHeldBytes(Math.min(savepoint?.heldBytes ?? 0, this.#heldBytes));
    await this.#run({ type: "roll-back-to", number });
  }

  /** Fails with 40001, 40P01, 40003, … */
  commit(): Promise<void> | undefined {
    if (this.#needsCommit || this.#hasWritten) {
      const isPlain = this.#writes.length === 0 && (this.#carrier ?? this.#lost ?? this.#onEnded) === undefined;
      const local = isPlain && !this.#isDone ? this.#begun?.local : undefined;
      return local === undefined ? this.#commit() : this.#commitLocal(local);
    }
    this.#end(); // sql-txn/local-read: it has only read
    this.#begun?.abort();
    this.#leaseHold?.end();
    return this.#notify("committed");
  }

  #commitLocal(local: LocalCalls): Promise<void> {
    this.#end();
    this.#isInDoubt = true;
    return new Promise((resolve, reject) =>
      local.commit((outcome: Resumption) => {
        this.#leaseHold?.end();
        if (outcome instanceof Error) return reject(storageError(outcome));
        this.#isInDoubt = typeof outcome !== "string" && outcome.type === "unknown";
        if (typeof outcome === "string")
          reject(concurrentUpdate()); // it has undone its only statement
        else if (outcome.type === "committed") resolve();
        else reject(outcomeError(outcome, this.#level === "serializable"));
      }),
    );
  }

  /** SERIALIZABLE: the ranges that were read, ascending. */
  get readRanges(): readonly KeyRange[] {
    return this.#begun?.readRanges?.() ?? [];
  }

  /** In place of `commit`, with the same errors. The transaction has locked its name. It stays in doubt here. */
  prepare(preparation: Preparation): Promise<void> {
    assert(this.#onEnded === undefined, "nothing in this process waits for the end of a prepared transaction");
    return this.#commit(preparation);
  }

  get hasListener(): boolean {
    return this.#onEnded !== undefined;
  }

  async #commit(preparation?: Preparation): Promise<void> {
    if (this.#carrier !== undefined) await this.#carrier;
    if (this.#lost !== undefined) throw this.#lost;
    const writes = this.#takeWrites();
    const plain = this.#plain;
    if (preparation !== undefined && plain.prepare === undefined) throw notSupported("PREPARE TRANSACTION here");
    this.#end();
    this.#isInDoubt = true;
    let outcome: TransactionOutcome;
    try {
      outcome = await ((preparation && plain.prepare?.(writes, preparation)) ?? plain.commit(writes));
    } catch (error) {
      void this.#notify("unknown");
      throwAsSql(error);
    } finally {
      this.#leaseHold?.end();
    }
    this.#isInDoubt = outcome.type === "unknown" || (outcome.type === "committed" && preparation !== undefined);
    if (this.#onEnded !== undefined)
      await this.#notify(outcome.type === "committed" || outcome.type === "unknown" ? outcome.type : "rolled-back");
    if (outcome.type !== "committed") throw outcomeError(outcome, this.#level === "serializable");
  }

  /** Never fails, and does not wait. */
  rollBack(): void {
    this.#end();
    this.#begun?.abort();
    this.#leaseHold?.end();
    this.#readers?.abort();
    if (!this.#isInDoubt) void this.#notify("rolled-back");
  }

  /** Fails the statement's running call with 57014. */
  cancel(): void {
    if (this.#begun?.cancel === undefined) this.#begun?.abort();
    else this.#begun.cancel();
    this.#readers?.abort();
  }

  /** Sets the memory that is charged for this transaction. */
  #setHeldBytes(bytes: number): void {
    if (bytes === 0 && this.#heldBytes === 0) return;
    if (bytes > this.#heldBytes) this.#budget?.hold(bytes - this.#heldBytes);
    else this.#budget?.release(this.#heldBytes - bytes);
    this.#heldBytes = bytes;
  }

  /** Prefetching transactions would not see the writes of this transaction. */
  #prefetcher(range: KeyRange, program: Uint8Array, { at, written }: Snapshot): ScanPrefetcher | undefined {
    if (this.#tabletStarts === undefined || written > 0) return undefined;
    const readers = (this.#readers ??= new PrefetchReaders(this.#service));
    return new ScanPrefetcher(range, this.#tabletStarts(range), (batch) => readers.compute(batch, program, at), {
      partsMax: this.#scanThreads,
      lastKey: (whole) => readers.lastKey(whole, at),
    });
  }

  /** sql-txn/local-read */
  #readNow(read: PlainRead, written: number | undefined): ReadResponse | undefined {
    if (this.isInProgram) stopProgram();
    if (!this.#readsNow || this.#isDone || (written ?? (this.#hasWritten ? 1 : 0)) > 0) return undefined;
    this.#check?.();
    try {
      return this.#service.readNow?.(read);
    } catch (error) {
      return throwAsSql(error); // the disk may be damaged
    }
  }

  #run(step: TransactionStep): MaybePromise<StepSuccess> {
    if (this.isInProgram) stopProgram();
    this.#check?.();
    if (this.#lost !== undefined) throw this.#lost;
    if (step.type === "write" || step.type === "ingest") this.#hasWritten = true;
    this.#needsCommit = true;
    if (step.type === "locked-read") this.#readsNow = false; // the next snapshot has to validate this read
    const writes = this.#takeWrites();
    const call = this.#call(writes, step);
    if (step.type === "ingest" && call instanceof Promise) {
      this.#ingests++;
      call.finally(() => this.#ingests--).catch(() => undefined); // the caller sees the failure
    }
    if (writes.length > 0 && call instanceof Promise) {
      this.#carrier = call.then(
        () => undefined,
        (error: unknown) => {
          this.#lost = error instanceof Error ? error : new SqlError("XX000", String(error));
        },
      );
    }
    return call;
  }

  /** Never throws synchronously. */
  #call(writes: readonly PlainWrite[], step: TransactionStep): MaybePromise<StepSuccess> {
    try {
      const result = this.#start(writes, step);
      return result instanceof Promise ? result.then(successOf, throwAsSql) : successOf(result);
    } catch (error) {
      return Promise.resolve(error).then(throwAsSql);
    }
  }

  #start(writes: readonly PlainWrite[], step: TransactionStep): MaybePromise<StepResult> {
    const [plain, waits, waitMs] = [this.#plain, this.#waits, lockWaitOf(step)];
    if (waits === undefined || waitMs === 0 || !waits.hasOthers(plain))
      return plain.runMaybeSync?.(writes, step) ?? plain.run(writes, step);
    const key = (this.#waitKey ??= waits.newKey());
    return callWithDependents(plain, () => plain.run(writes, step), waits, key);
  }

  /** Statements that make no call would buffer without a limit, so some of them have to make one. */
  #apply(writes: readonly PlainWrite[]): MaybePromise<unknown> {
    this.#hasWritten = true;
    for (const write of writes) {
      this.#writes.push(write);
      this.#writeBytes += write.key.length + (write.value?.length ?? 0);
    }
    const { largeKeys, segmentBytes } = this.#batchSizes;
    const isFull = this.#writes.length > largeKeys || this.#writeBytes > segmentBytes;
    return isFull ? this.#run({ type: "write", writes: [] }) : undefined;
  }

  #takeWrites(): readonly PlainWrite[] {
    const writes = this.#writes;
    if (writes.length > 0) this.#writes = [];
    this.#writeBytes = 0;
    return writes;
  }
}

function successOf(result: StepResult): StepSuccess {
  if (result.type === "failed") {
    assert(result.outcome.type !== "committed", "a failure is not a commit");
    throw outcomeError(result.outcome);
  }
  if (result.type === "rejected") throw sizeError(result.why);
  return result;
}

function throwAsSql(error: unknown): never {
  throw isCoreError(error) ? storageError(error) : error;
}

/** Runs `work` as the only statement of a new transaction at READ COMMITTED, and commits it. */
export async function inOwnTransaction<T>(
  service: TransactionService,
  lockTimeoutMs: number,
  work: (statement: SqlStatement) => MaybePromise<T>,
): Promise<T> {
  const transaction = new SqlTransaction(service, { level: "read-committed", lockTimeoutMs });
  try {
    const statement = transaction.statement();
    const result = await work(statement);
    await statement.finish();
    await transaction.commit();
    return result;
  } finally {
    transaction.rollBack();
  }
}
