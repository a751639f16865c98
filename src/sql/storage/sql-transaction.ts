/**
 * A SQL transaction and its statements. Each statement has a snapshot and buffers its writes until it ends.
 * Owns    the writes of finished statements, which are piggybacked on the next call.
 * Leaves  locks, conflicts and the commit to `txn/`; each statement to `sql-statement.ts`; the meaning of rows to
 *         `query/` and `session/`.
 * Source  PostgreSQL's documentation, section 13.2 (what a statement sees).
 *
 * sql-txn/statement-snapshot. All reads of a statement have one timestamp, and see the same writes of their own
 *     transaction: those of earlier statements. A cursor continues reading while later statements write.
 * sql-txn/atomic-statement. A successful statement has written everything, or the transaction does not commit. After a
 *     failed statement, the transaction ends or rolls back to a savepoint.
 * sql-txn/local-read. At READ COMMITTED, a statement that sees no writes of its own transaction reads outside the
 *     transaction, if this node can serve the read synchronously. The statement's later reads use the same timestamp.
 * sql-txn/unique-lock-limit. The first 5,000 new unique entries of a statement are locked. For the rest, the commit
 *     detects a concurrent insert and fails with 23505 (40001 above READ COMMITTED): a million locks would exhaust the
 *     tablet leader's memory.
 * sql-txn/raw-rows-first. A scan reads its first rows raw, so a short scan needs neither a pushed-down program nor a
 *     worker thread. If a program did not run, the scan reads twice as many raw rows before it tries again.
 */
import { assert } from "../../base/assert.ts";
import { isCoreError } from "../../base/errors.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type {
  IsolationLevel,
  PlainRead,
  PlainTransaction,
  PlainWrite,
  ReadResponse,
  StepResult,
  TransactionOutcome,
  TransactionService,
  TransactionStep,
} from "../../txn/transaction-service.ts";
import type { Budget } from "../budget/budget.ts";
import type { MaybePromise } from "../maybe-promise.ts";
import { SqlError } from "../sql-error.ts";
import { type BatchSizes, defaultBatchSizes } from "./batch-sizes.ts";
import type { HeldLease, LeaseHold } from "./lease-hold.ts";
import { PrefetchReaders, ScanPrefetcher } from "./scan-prefetcher.ts";
import { callWithDependents, lockWaitOf, type SessionWaits } from "./session-waits.ts";
import { checkSize, type Size, type Snapshot, SqlStatement, type StepSuccess } from "./sql-statement.ts";
import { outcomeError, storageError } from "./storage-errors.ts";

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
  /** sql-txn/unique-lock-limit. For tests. */
  readonly lockedEntriesMax?: number;
  /** sql-txn/raw-rows-first. For tests. */
  readonly plainRows?: number | undefined;
  readonly batchSizes?: BatchSizes | undefined;
}

type TabletStarts = (range: KeyRange) => readonly Uint8Array[];

/** Effectively no timeout. */
const NO_LIMIT_MS = 7 * 24 * 3_600_000;
/** Clients tolerate a slow commit, but few handle an unknown outcome. Loss of quorum is reported immediately. */
const COMMIT_MS = 30_000;
/** sql-txn/raw-rows-first: two pages. */
const PLAIN_ROWS = 5 * defaultBatchSizes.firstPageRows;
/** sql-txn/unique-lock-limit */
const LOCKED_ENTRIES_MAX = 5_000;

export class SqlTransaction {
  readonly #service: TransactionService;
  /** Started lazily, because many transactions do all their reads outside it (sql-txn/local-read). */
  #begun: PlainTransaction | undefined;
  #isDone = false;
  /** Its commit was sent, and the outcome is not known. */
  #isInDoubt = false;
  readonly #level: IsolationLevel;
  readonly #lockTimeoutMs: SqlTransactionOptions["lockTimeoutMs"];
  readonly #check: (() => void) | undefined;
  readonly #pause: (() => Promise<void>) | undefined;
  readonly #lockedEntriesMax: number;
  readonly #plainRows: number;
  readonly #batchSizes: BatchSizes;
  /** Writes of successful statements that have not been sent yet. */
  #writes: PlainWrite[] = [];
  /** The last call that carried writes, and the error that lost them. No caller sees the failure of a cursor's call. */
  #carrier: Promise<void> | undefined;
  #lost: Error | undefined;
  /** The amount written at each savepoint. A savepoint's number is its position, from 1. */
  readonly #savepoints: { readonly size: Size; readonly heldBytes: number }[] = [];
  readonly #budget: Budget | undefined;
  #heldBytes = 0;
  #size: Size = { bytes: 0, rows: 0 };
  readonly #sizeMax: Size;
  /** True at READ COMMITTED, until a statement may no longer read outside the transaction (sql-txn/local-read). */
  #readsNow: boolean;
  #hasWritten = false;
  readonly #tabletStarts: TabletStarts | undefined;
  readonly #scanThreads: number;
  #readers: PrefetchReaders | undefined;
  readonly #waits: SessionWaits | undefined;
  #waitKey: Uint8Array | undefined;
  #leaseHold: LeaseHold | undefined;

  constructor(service: TransactionService, options: SqlTransactionOptions) {
    const { level, lockTimeoutMs, check, pause, lockedEntriesMax = LOCKED_ENTRIES_MAX } = options;
    this.#lockedEntriesMax = lockedEntriesMax;
    this.#plainRows = options.plainRows ?? PLAIN_ROWS;
    this.#batchSizes = options.batchSizes ?? defaultBatchSizes;
    this.#lockTimeoutMs = lockTimeoutMs;
    this.#check = check;
    // SERIALIZABLE has to track its reads.
    this.#tabletStarts = level === "serializable" ? undefined : options.tabletStarts;
    this.#scanThreads = options.scanThreads ?? 1;
    this.#waits = options.waits;
    this.#budget = options.budget;
    this.#pause = pause;
    this.#level = level;
    this.#service = service;
    this.#readsNow = level === "read-committed" && service.readNow !== undefined;
    const { transactionBytesMax, transactionRowsMax = Number.POSITIVE_INFINITY } = service.limits;
    this.#sizeMax = { bytes: transactionBytesMax, rows: transactionRowsMax };
  }

  /** Fails with 57P01 when the node shuts down. */
  get #plain(): PlainTransaction {
    if (this.#begun === undefined) {
      try {
        this.#begun = this.#service.begin({ level: this.#level, lockMs: NO_LIMIT_MS, commitMs: COMMIT_MS });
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

  /** For `SessionWaits`. undefined: the transaction holds no locks. */
  get holder(): PlainTransaction | undefined {
    return this.#isDone ? undefined : this.#begun;
  }

  /**
   * Begins the next statement. The previous one has ended, or is a cursor that only reads. `isLatest`: the statement
   * sees the newest rows even if the transaction has a fixed snapshot, and writes only keys that it has locked.
   */
  statement(isLatest = false): SqlStatement {
    const limitMs = typeof this.#lockTimeoutMs === "number" ? this.#lockTimeoutMs : this.#lockTimeoutMs();
    return new SqlStatement({
      lockMs: limitMs === 0 ? NO_LIMIT_MS : limitMs,
      run: (step) => this.#run(step),
      readNow: (read, written) => this.#readNow(read, written),
      prefetcher: (range, program, snapshot) => this.#prefetcher(range, program, snapshot),
      apply: (writes) => this.#apply(writes),
      hold: (bytes) => this.#setHeldBytes(this.#heldBytes + bytes),
      locks: this,
      leases: this,
      sizeMax: this.#sizeMax,
      keyBytesMax: this.#service.limits.keyBytesMax,
      isLatest,
      isReadCommitted: this.#level === "read-committed",
      pause: this.#pause,
      lockedEntriesMax: this.#lockedEntriesMax,
      plainRows: this.#plainRows,
      batchSizes: this.#batchSizes,
    });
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

  /** Returns the number of the new savepoint. Later savepoints have higher numbers. */
  async savepoint(): Promise<number> {
    const number = this.#savepoints.push({ size: this.#size, heldBytes: this.#heldBytes });
    await this.#run({ type: "savepoint", number });
    return number;
  }

  /** Releases the savepoint and all later ones. Their changes are kept. */
  async release(number: number): Promise<void> {
    await this.#run({ type: "release", number });
  }

  /** Undoes everything since the savepoint, including a failure. The savepoint remains. */
  async rollBackTo(number: number): Promise<void> {
    this.#writes = []; // they are newer than the savepoint, whose call carried the earlier ones
    await this.#carrier;
    this.#lost = undefined;
    const savepoint = this.#savepoints[number - 1];
    this.#size = savepoint?.size ?? this.#size;
    this.#setHeldBytes(Math.min(savepoint?.heldBytes ?? 0, this.#heldBytes));
    await this.#run({ type: "roll-back-to", number });
  }

  /** Fails with 40001, 40P01, 40003, … */
  commit(): Promise<void> | undefined {
    if (this.#begun !== undefined || this.#hasWritten) return this.#commit();
    this.#isDone = true; // sql-txn/local-read: it has made no call
    this.#setHeldBytes(0);
    return undefined;
  }

  async #commit(): Promise<void> {
    if (this.#carrier !== undefined) await this.#carrier;
    if (this.#lost !== undefined) throw this.#lost;
    const writes = this.#takeWrites();
    const plain = this.#plain;
    this.#isDone = true;
    this.#setHeldBytes(0);
    this.#isInDoubt = true;
    let outcome: TransactionOutcome;
    try {
      outcome = await plain.commit(writes);
    } catch (error) {
      throwAsSql(error);
    } finally {
      this.#leaseHold?.end();
    }
    this.#isInDoubt = outcome.type === "unknown";
    if (outcome.type !== "committed") throw outcomeError(outcome, this.#level === "serializable");
  }

  /** Never fails, and does not wait. */
  rollBack(): void {
    this.#isDone = true;
    this.#setHeldBytes(0);
    this.#begun?.abort();
    this.#leaseHold?.end();
    this.#readers?.abort();
  }

  /** Fails the statement's running call with 57014. */
  cancel(): void {
    if (this.#begun?.cancel === undefined) this.#begun?.abort();
    else this.#begun.cancel();
    this.#readers?.abort();
  }

  /** Sets the memory that is charged for this transaction. */
  #setHeldBytes(bytes: number): void {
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
    if (!this.#readsNow || this.#isDone || (written ?? (this.#hasWritten ? 1 : 0)) > 0) return undefined;
    this.#check?.();
    try {
      return this.#service.readNow?.(read);
    } catch (error) {
      return throwAsSql(error); // the disk may be damaged
    }
  }

  #run(step: TransactionStep): MaybePromise<StepSuccess> {
    this.#check?.();
    if (this.#lost !== undefined) throw this.#lost;
    if (step.type === "write") this.#hasWritten = true;
    if (step.type === "locked-read") this.#readsNow = false; // the next snapshot has to validate this read
    const writes = this.#takeWrites();
    const call = this.#call(writes, step);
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

  #apply(writes: readonly PlainWrite[]): void {
    let { bytes } = this.#size;
    for (const { key, value } of writes) bytes += key.length + (value?.length ?? 0);
    const rows = this.#size.rows + writes.length;
    checkSize(bytes, rows, this.#sizeMax);
    this.#size = { bytes, rows };
    if (writes.length > 0) this.#hasWritten = true;
    for (const write of writes) this.#writes.push(write);
  }

  #takeWrites(): readonly PlainWrite[] {
    const writes = this.#writes;
    if (writes.length > 0) this.#writes = [];
    return writes;
  }
}

function successOf(result: StepResult): StepSuccess {
  if (result.type === "failed") {
    assert(result.outcome.type !== "committed", "a failure is not a commit");
    throw outcomeError(result.outcome);
  }
  if (result.type === "rejected") throw new SqlError("54000", `the statement is too large: ${result.why}`);
  return result;
}

function throwAsSql(error: unknown): never {
  throw isCoreError(error) ? storageError(error) : error;
}
