/**
 * One statement of a SQL transaction: its snapshot and the order of its calls. Its writes are in `write-set.ts`.
 * Its invariants are stated in `sql-transaction.ts`.
 */

import { assert } from "../../base/assert.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { type KeyRange, successor } from "../../keyspace/key-range.ts";
import type { Guard, LockStrength } from "../../txn/tablet-protocol.ts";
import type {
  IngestBatch,
  LeaseUse,
  PlainRead,
  PlainTransaction,
  RangeScans,
  ReadResponse,
  RowLockState,
  RowPage,
  TransactionStep,
  UndecidedLimit,
} from "../../txn/transaction-service.ts";
import { andThen, awaited, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import { type Producer, ProducerCursor } from "../producer.ts";
import { hasState, SqlError } from "../sql-error.ts";
import type { HeldLease, LeaseHold } from "./lease-hold.ts";
import { isUnlocked, type LocalOwner, lockLocally, writeLocally } from "./local-steps.ts";
import { readableRange, storageOfKey } from "./row-keys.ts";
import type { ScanPrefetcher } from "./scan-prefetcher.ts";
import type {
  LockWait,
  ReadsForLock,
  StatementScanOptions,
  StatementWrites,
  StoredRow,
  StoredValues,
} from "./statement-reads.ts";
import { INSERT_STRENGTH, type StepSuccess, type WriteContext, WriteSet } from "./write-set.ts";
import type { StreamContext } from "./write-stream.ts";

/** A smaller page is no cheaper. */
const PAGE_ROWS_MIN = 8;
/** NOWAIT outwaits an ordinary commit, which may be of a row that the query does not lock. */
const NOWAIT_UNDECIDED_MS = 1_000;

export interface LockedReadOptions
  extends Pick<Extract<TransactionStep, { readonly type: "locked-read" }>, "lock" | "isClientVisible"> {
  /** NOWAIT and SKIP LOCKED: there is no locked read if a row is busy. */
  readonly neverWaits?: boolean;
}
type LockStates = readonly RowLockState[];

interface StatementContext extends WriteContext {
  readonly hasLockTimeout: boolean;
  /** `written`: how many writes of its own transaction the statement sees, if its snapshot is known. */
  readNow(read: PlainRead, written: number | undefined): ReadResponse | undefined;
  prefetcher(range: KeyRange, program: Uint8Array, snapshot: Snapshot): ScanPrefetcher | undefined;
  /** How often the transaction has rolled back to a savepoint. */
  rollbackCount(): number;
  readonly locks: Required<Pick<PlainTransaction, "lockPosition" | "abandonLocks">> & LocalOwner;
  readonly leases: {
    /** Returns undefined if the transaction cannot rely on the lease. */
    holdOf(lease: HeldLease): LeaseHold | undefined;
    hasLeaseBefore(version: number): boolean;
    readonly validatesReads: boolean;
  };
  readonly keyBytesMax: number;
  readonly plainRows: number;
}

/** sql-txn/statement-snapshot */
export interface Snapshot {
  readonly at: Timestamp;
  readonly written: number;
  readonly isLatest?: boolean;
}

export class SqlStatement implements StatementWrites {
  readonly #context: StatementContext;
  /** A promise while the first call is in flight. */
  #snapshot: Snapshot | Promise<Snapshot> | undefined;
  #writes: WriteSet | undefined;
  /** A function or trigger has run SQL, which sees the rows that this statement has written before. */
  hasNestedStatements = false;
  /** Applies to the reads and scans that begin while it is set. */
  readsForLock: ReadsForLock | undefined;
  /** The transaction's lock position before this statement locked its first row. */
  #lockPosition: number | undefined;
  #usesLocalSteps = false;
  #isOnTrust = false;

  constructor(context: StatementContext) {
    this.#context = context;
  }

  /**
   * Makes locks of keys and small writes try `local-steps.ts` first. Call it before the first write. `onTrust`: the
   * caller shows no value of a locked key, so the commit may confirm them (local-txn/confirmed-before-visible).
   */
  useLocalSteps(onTrust = false): this {
    this.#isOnTrust = onTrust;
    this.#usesLocalSteps = this.#context.isReadCommitted; // at the other levels they would take the snapshot
    return this;
  }

  #lockLocally(keys: readonly Uint8Array[], strength: LockStrength, usesValues = true): ReturnType<typeof lockLocally> {
    if (!this.#usesLocalSteps) return undefined;
    return lockLocally(this.#context.locks, keys, strength, usesValues && !this.#isOnTrust);
  }

  /** True if this node knows at once that the key has a value, which no other transaction has locked for a change. */
  isUnlocked(key: Uint8Array): boolean {
    return this.#context.isReadCommitted && isUnlocked(this.#context.locks, key);
  }

  get(keys: readonly Uint8Array[]): MaybePromise<StoredValues> {
    if (keys.length === 0) return [];
    if (this.#hasLong(keys)) return this.#getWithLong(keys);
    const now = this.#readNow({ type: "read", keys });
    if (now?.type === "values") return now.values;
    const limit = this.#undecidedLimit(keys);
    return andThen(
      this.#read((at) => ({ type: "read", keys, ...at, ...limit })),
      valuesOf,
    );
  }

  /** How a read of these keys, or of ranges that begin with them, treats rows whose writer is undecided. */
  #undecidedLimit(keys: readonly Uint8Array[]): UndecidedLimit | undefined {
    const forLock = this.readsForLock;
    const { hasLockTimeout, lockMs, isReadCommitted } = this.#context;
    const undecidedMs = hasLockTimeout ? lockMs : undefined;
    if (forLock === undefined) return hasLockTimeout ? { undecidedMs } : undefined;
    if (forLock.wait === "nowait") return { undecidedMs: Math.min(lockMs, NOWAIT_UNDECIDED_MS) };
    const isSkippable = (key: Uint8Array): boolean => forLock.storages.includes(storageOfKey(key));
    return { undecidedMs, skipsUndecided: isReadCommitted && keys.every(isSkippable) };
  }

  #hasLong(keys: readonly Uint8Array[]): boolean {
    return keys.some((key) => key.length > this.#context.keyBytesMax);
  }

  /** A key too long to be stored has no value. Its prefix is read instead, so the statement gets a snapshot. */
  #getWithLong(keys: readonly Uint8Array[]): MaybePromise<StoredValues> {
    const { keyBytesMax } = this.#context;
    return andThen(this.get(keys.map((key) => key.subarray(0, keyBytesMax))), (values) =>
      keys.map((key, i) => (key.length > keyBytesMax ? undefined : values[i])),
    );
  }

  scan(range: KeyRange, options: StatementScanOptions = {}): ProducerCursor<readonly StoredRow[]> {
    return new ProducerCursor(this.#scan(range, options));
  }

  *#scan(range: KeyRange, options: StatementScanOptions): Producer<readonly StoredRow[]> {
    const { isReversed: reverse = false, limit = Number.POSITIVE_INFINITY } = options;
    if (limit <= 0) return;
    let remaining = limit;
    const undecided = this.#undecidedLimit([range.from]);
    let { plainRows } = this.#context;
    let plainRemaining = options.isLarge === true ? Math.min(plainRows, PAGE_ROWS_MIN) : plainRows;
    const { firstPageRows, pageRows } = this.#context.batchSizes;
    const wanted = Math.max(PAGE_ROWS_MIN, options.firstRows ?? remaining);
    let size = Math.min(firstPageRows, wanted, remaining, plainRemaining);
    let program: Uint8Array | undefined;
    let buildProgram = reverse ? undefined : options.program;
    let prefetcher: ScanPrefetcher | undefined;
    let isDone = false;
    let isFirst = true;
    const computed = async (rest: KeyRange, bytes: Uint8Array): Promise<RowPage> => {
      const snapshot = await this.#snapshot;
      assert(snapshot !== undefined, "sql-txn/raw-rows-first: the first page has set the snapshot");
      if (!isDone) prefetcher ??= this.#context.prefetcher(rest, bytes, snapshot);
      const found = (await prefetcher?.take(rest)) ?? (await this.#computedPage(rest, bytes, snapshot, undecided));
      if (found !== undefined) return found;
      plainRows *= 2; // sql-txn/raw-rows-first
      plainRemaining = plainRows;
      return await this.#page(rest, reverse, size, undecided);
    };
    const request = (rest: KeyRange): MaybePromise<RowPage> =>
      plainRemaining <= 0 && program !== undefined
        ? computed(rest, program)
        : this.#page(rest, reverse, size, undecided);
    const { keyBytesMax } = this.#context;
    let page = this.#page(readableRange(range, keyBytesMax), reverse, size, undecided);
    try {
      for (;;) {
        const { rows, rest } = page instanceof Promise ? yield* awaited(page) : page;
        remaining -= rows.length;
        if (rest === undefined || remaining <= 0) {
          if (rows.length > 0) yield rows;
          return;
        }
        // Prefetch the next page while the caller processes this one, unless this one is probably enough.
        const mayBeEnough = isFirst && options.firstRows !== undefined && rows.length > 0;
        if (mayBeEnough) yield rows;
        isFirst &&= rows.length === 0;
        plainRemaining -= rows.length + 1; // a page may contain only deleted rows
        size = Math.min(size * 4, pageRows, remaining);
        if (plainRemaining <= 0 && buildProgram !== undefined)
          [program, buildProgram] = [yield* awaited(buildProgram()), undefined];
        const unread = readableRange(rest, keyBytesMax); // it begins one byte after the last key
        const rollbackCount = this.#context.rollbackCount();
        page = request(unread);
        // The next iteration sees the failure, unless the caller has stopped
        if (page instanceof Promise) page.catch(() => undefined);
        if (rows.length > 0 && !mayBeEnough) yield rows;
        if (page instanceof Promise && this.#context.rollbackCount() > rollbackCount)
          page = page.catch(() => request(unread)); // sql-txn/cursor-survives
      }
    } finally {
      isDone = true;
      prefetcher?.stop();
    }
  }

  firstPages({ scans: requested, reverse, rowsMax }: RangeScans): MaybePromise<readonly (RowPage | undefined)[]> {
    const { keyBytesMax } = this.#context;
    const scans = requested.map(({ range, limit }) => ({ range: readableRange(range, keyBytesMax), limit }));
    const read = { type: "scan-ranges", scans, reverse, rowsMax } as const;
    const undecided = this.#undecidedLimit(scans.map(({ range }) => range.from));
    return andThen(this.#readNow(read) ?? this.#read((at) => ({ ...read, ...at, ...undecided })), (result) => {
      assert(result.type === "pages", "a scan of ranges returns pages", { type: result.type });
      return result.pages;
    });
  }

  #page(range: KeyRange, reverse: boolean, limit: number, undecided?: UndecidedLimit): MaybePromise<RowPage> {
    const now = this.#readNow({ type: "scan", range, reverse, limit });
    return now?.type === "rows" ? now : runCoroutine(this.#nextPage(range, reverse, limit, undecided));
  }

  *#nextPage(range: KeyRange, reverse: boolean, limit: number, undecided?: UndecidedLimit): Coroutine<RowPage> {
    const result = yield* awaited(this.#read((at) => ({ type: "scan", range, reverse, limit, ...at, ...undecided })));
    assert(result.type === "rows", "a scan returns rows", { type: result.type });
    const { rows } = result;
    const last = rows.at(-1)?.[0];
    if (rows.length < limit || last === undefined) return { rows, rest: undefined };
    return { rows, rest: reverse ? { from: range.from, to: last } : { from: successor(last), to: range.to } };
  }

  async #computedPage(
    range: KeyRange,
    program: Uint8Array,
    snapshot: Snapshot,
    undecided?: UndecidedLimit,
  ): Promise<RowPage | undefined> {
    const result = await this.#context.run({ type: "compute", range, program, ...snapshot, ...undecided });
    assert(result.type === "computed", "a program returns what it has computed", { type: result.type });
    return result.page;
  }

  /** Sets the snapshot of a query whose transaction has not written. Called before its first read. */
  readAt(at: Timestamp): void {
    assert(this.#snapshot === undefined, "sql-txn/statement-snapshot: a statement has one snapshot");
    this.#snapshot = { at, written: 0 };
  }

  /** The statement has read something, so it can lock. */
  get hasSnapshot(): boolean {
    return this.#snapshot !== undefined;
  }

  get isReadCommitted(): boolean {
    return this.#context.isReadCommitted;
  }

  /** `lock_timeout`, or a very long time. */
  get lockMs(): number {
    return this.#context.lockMs;
  }

  /** The limit of the keyspace. */
  get valueBytesMax(): number {
    return this.#context.limits.valueBytesMax;
  }

  /** A longer row stores values out of line. */
  get rowBytesMax(): number {
    return Math.min(this.#context.batchSizes.rowBytes, this.valueBytesMax);
  }

  /** The timestamp of the statement's snapshot, which is taken if there is none yet. */
  timestamp(): MaybePromise<Timestamp> {
    if (this.#snapshot !== undefined) return andThen(this.#snapshot, ({ at }) => at);
    const now = this.#readNow({ type: "read", keys: [] });
    return (
      now?.at ??
      andThen(
        this.#read((at) => ({ type: "read", keys: [], ...at })),
        () => this.timestamp(),
      )
    );
  }

  /** Takes the snapshot before a nested statement writes, so that a retry undoes those writes too. */
  markStart(): MaybePromise<void> {
    this.hasNestedStatements = true;
    const known = andThen(this.timestamp(), () => this.#snapshot);
    return andThen(known, (snapshot) => this.writes.startsAt(snapshot?.written ?? 0));
  }

  /** True if the transaction still relies on a lease of an older catalog version. */
  hasLeaseBefore(version: number): boolean {
    return this.#context.leases.hasLeaseBefore(version);
  }

  /** Counts as a `key-share` lock of the key. False: the caller has to request the lock. */
  lockUnder(lease: HeldLease, lock: Uint8Array): MaybePromise<boolean> {
    return this.#useLease(lease, { lock });
  }

  /** Counts as a read of the key, which matters only at SERIALIZABLE. False: the caller has to read the key. */
  readUnder(lease: HeldLease, read: Uint8Array): MaybePromise<boolean> {
    return !this.#context.leases.validatesReads || this.#useLease(lease, { read });
  }

  #useLease(held: HeldLease, use: Omit<LeaseUse, "lease">): MaybePromise<boolean> {
    const lease = this.#context.leases.holdOf(held);
    if (lease === undefined) return false;
    return andThen(this.#context.run({ type: "lease", lease, ...use }), ({ type }) => type === "locked");
  }

  /** Locks a key without a snapshot and without reading it. Resolves with false if the transaction had that lock. */
  async lockKey(key: Uint8Array, strength: LockStrength, waitMs: number = this.#context.lockMs): Promise<boolean> {
    const { locks } = this.#context;
    const before = locks.lockPosition();
    const local = this.#lockLocally([key], strength, false);
    if ((local instanceof Promise ? await local : local) === undefined)
      await this.#context.run({ type: "lock", keys: [key], strength, waitMs });
    return locks.lockPosition() !== before;
  }

  /** For a key that the transaction has locked. Sends nothing, but fails after a cancel request or a timeout. */
  async checkStillRunning(key: Uint8Array, strength: LockStrength): Promise<void> {
    await this.#context.run({ type: "lock", keys: [key], strength, waitMs: this.#context.lockMs });
  }

  /** Like `lockKey`, but lets later requests pass (lock-table/yields). Also fails with 55P03 after its turn. */
  async lockKeyYielding(key: Uint8Array, strength: LockStrength, waitMs: number, turnMs: number): Promise<void> {
    await this.#context.run({ type: "lock", keys: [key], strength, waitMs, turnMs });
  }

  /** Like `lockKey`, without waiting. False: the key is busy. */
  async lockKeyIfFree(key: Uint8Array, strength: LockStrength): Promise<boolean> {
    return (await this.#context.run({ type: "lock", keys: [key], strength, isIfFree: true })).type !== "declined";
  }

  /** `shared`: an extra key that is locked `key-share` before the others. Its state is returned last. */
  lock(
    keys: readonly Uint8Array[],
    strength: LockStrength,
    wait: LockWait,
    shared?: Uint8Array,
  ): MaybePromise<LockStates> {
    if (keys.length === 0) return [];
    const snapshot = this.#snapshot;
    assert(snapshot !== undefined, "a statement locks rows that it has read");
    if (snapshot instanceof Promise) return snapshot.then(() => this.lock(keys, strength, wait, shared));
    if (keys.length > this.#context.batchSizes.keys) return this.#lockInBatches(keys, strength, wait, shared);
    const { lockMs, isLatest } = this.#context;
    this.#lockPosition ??= this.#context.locks.lockPosition();
    const [at, waitMs, skipsLocked] = [snapshot.at, wait === "wait" ? lockMs : 0, wait === "skip"];
    const result = this.#context.run({ type: "lock-rows", keys, strength, waitMs, at, skipsLocked, isLatest, shared });
    if (!(result instanceof Promise)) return statesOf(result);
    return result.then(statesOf, wait === "nowait" ? throwNotObtained : undefined);
  }

  /** For rows that the statement has locked: whether a write of strength `update` has followed its snapshot. */
  async hasStrongWrites(keys: readonly Uint8Array[]): Promise<readonly boolean[]> {
    const [at, { isLatest, lockMs: waitMs }] = [await this.timestamp(), this.#context];
    const step = { type: "lock-rows", keys, strength: "key-share", waitMs, at, skipsLocked: false, isLatest } as const;
    return statesOf(await this.#context.run({ ...step, ignoresWeakWrites: true })).map((state) => state === "changed");
  }

  /** The statement has left no writes, and will be retried as a new one (lock-order/spare-locks). */
  abandon(): void {
    if (this.#lockPosition !== undefined) this.#context.locks.abandonLocks(this.#lockPosition);
  }

  async #lockInBatches(...[keys, strength, wait, shared]: Parameters<SqlStatement["lock"]>): Promise<LockStates> {
    const states: RowLockState[] = [];
    const last: RowLockState[] = [];
    for (const batch of batchesOf(keys, this.#context.batchSizes.keys)) {
      if (states.length > 0) await this.#context.pause?.(); // a local leader grants free locks synchronously
      const found = await this.lock(batch, strength, wait, states.length === 0 ? shared : undefined);
      states.push(...found.slice(0, batch.length));
      last.push(...found.slice(batch.length));
    }
    return [...states, ...last];
  }

  /** `waitMs` overrides `lock_timeout`. */
  async getLocked(
    keys: readonly Uint8Array[],
    lock: LockStrength,
    waitMs: number = this.#context.lockMs,
  ): Promise<StoredValues> {
    if (keys.length === 0) return [];
    const local = this.#lockLocally(keys, lock);
    const found = local instanceof Promise ? await local : local;
    if (found !== undefined) return found;
    // No `at`: at READ COMMITTED this reads the newest values once the lock is granted.
    const values: (Uint8Array | undefined)[] = [];
    for (const batch of batchesOf(keys, this.#context.batchSizes.keys)) {
      const { isLatest } = this.#context;
      values.push(...valuesOf(await this.#context.run({ type: "read", keys: batch, lock, waitMs, isLatest })));
    }
    return values;
  }

  async reserve(keys: readonly Uint8Array[]): Promise<StoredValues> {
    if (keys.length === 0) return [];
    const { isLatest, lockMs: waitMs } = this.#context;
    const lock = INSERT_STRENGTH;
    for (;;) {
      const result = await this.#context.run({ type: "read", keys, lock, unlocksIfFound: true, waitMs, isLatest });
      if (result.type !== "declined") return valuesOf(result);
    }
  }

  /** Like `reserve`, without waiting. undefined: a key is busy or the values are large, and no new lock is kept. */
  reserveIfFree(keys: readonly Uint8Array[]): Promise<StoredValues | undefined> {
    return this.#readIfFree(keys, INSERT_STRENGTH, true);
  }

  /** The same for `getLocked`. */
  getLockedIfFree(keys: readonly Uint8Array[], lock: LockStrength): Promise<StoredValues | undefined> {
    return this.#readIfFree(keys, lock, false);
  }

  async #readIfFree(
    keys: readonly Uint8Array[],
    lock: LockStrength,
    unlocksIfFound: boolean,
  ): Promise<StoredValues | undefined> {
    if (keys.length === 0) return [];
    if (this.#hasLong(keys)) return undefined;
    const local = unlocksIfFound ? undefined : this.#lockLocally(keys, lock);
    const found = local instanceof Promise ? await local : local;
    if (found !== undefined) return found;
    const { isLatest } = this.#context;
    const result = await this.#context.run({ type: "read", keys, lock, unlocksIfFound, isIfFree: true, isLatest });
    return result.type === "declined" ? undefined : valuesOf(result);
  }

  /**
   * If `lock` resolves with false, the locks of its calls are released before the next wait (lock-order/spare-locks).
   * That applies only at READ COMMITTED, and not to locks that have been flushed meanwhile.
   */
  async lockAllOrNone(lock: () => Promise<boolean>): Promise<boolean> {
    const { locks } = this.#context;
    const position = locks.lockPosition();
    const isLocked = await lock();
    if (!isLocked) locks.abandonLocks(position);
    return isLocked;
  }

  /**
   * Reads the newest values of rows that the same call locks or, without `lock`, that the transaction has written. This
   * needs no snapshot, and a later snapshot shows the same values. Returns undefined if a locked read is not possible.
   */
  lockedRead(
    keys: readonly Uint8Array[],
    guard: Guard,
    { lock, isClientVisible, neverWaits }: LockedReadOptions,
    held?: HeldLease,
  ): MaybePromise<{ readonly values: StoredValues; readonly at?: Timestamp } | undefined> {
    const { isReadCommitted, lockMs, leases } = this.#context;
    if (!isReadCommitted || this.#snapshot !== undefined || this.#hasLong(keys)) return undefined;
    const lease = held && leases.holdOf(held);
    const waitMs = neverWaits === true ? 0 : lockMs;
    const result = this.#context.run({ type: "locked-read", keys, guard, lease, lock, waitMs, isClientVisible });
    return andThen(result, (response) => (response.type === "values" ? response : undefined));
  }

  /** sql-txn/local-read */
  #readNow(read: PlainRead): ReadResponse | undefined {
    const known = this.#snapshot;
    if (known instanceof Promise) return undefined;
    const response = this.#context.readNow(known === undefined ? read : { ...read, at: known.at }, known?.written);
    if (response !== undefined) this.#snapshot ??= { at: response.at, written: 0 };
    return response;
  }

  /** sql-txn/statement-snapshot: the first call determines the timestamp, and concurrent calls wait for it. */
  #read(step: (snapshot: Partial<Snapshot>) => TransactionStep): MaybePromise<StepSuccess> {
    const known = this.#snapshot;
    if (known !== undefined) return andThen(known, (snapshot) => this.#context.run(step(snapshot)));
    const result = this.#context.run(step(this.#context.isLatest ? { isLatest: true } : {}));
    if (result instanceof Promise) {
      this.#snapshot = result.then((response) => this.#setSnapshot(response));
      this.#snapshot.catch(() => undefined); // there may be no waiter
    } else this.#setSnapshot(result);
    return result;
  }

  #setSnapshot(result: StepSuccess): Snapshot {
    assert(
      result.type === "values" || result.type === "rows" || result.type === "pages",
      "a read returns what it has read",
    );
    const { at, written = 0 } = result;
    assert(at !== undefined, "a local gateway returns its read timestamp");
    return (this.#snapshot = this.#context.isLatest ? { at, written, isLatest: true } : { at, written });
  }

  /** Reads the newest committed values and the transaction's own writes, whatever the snapshot is. */
  async getNewest(keys: readonly Uint8Array[]): Promise<StoredValues> {
    return valuesOf(await this.#context.run({ type: "read", keys, isLatest: !this.#context.isReadCommitted }));
  }

  /**
   * Reads what `getLocked` would, without a lock: at `at`, which an earlier call has returned, or else at the newest
   * timestamp that the isolation level allows.
   */
  async getUnlocked(keys: readonly Uint8Array[], at?: Timestamp): Promise<{ values: StoredValues; at: Timestamp }> {
    await this.timestamp(); // sql-txn/statement-snapshot: it must precede the statement's writes
    const { isLatest } = this.#context;
    const step = {
      type: "read",
      keys,
      isLatest,
      ...(at !== undefined && { at }),
      ...this.#undecidedLimit(keys),
    } as const;
    const result = await this.#context.run(step);
    assert(result.type === "values" && result.at !== undefined, "a read returns values and their timestamp");
    return { values: result.values, at: result.at };
  }

  /** Locks the rows of `batch` in a run, unless one is busy or has changed since `at` (flush/if-free). */
  async lockUnchanged(batch: IngestBatch, at: Timestamp, ifFree: "keep" | "test"): Promise<boolean> {
    const { isLatest } = this.#context;
    return (await this.#context.run({ type: "ingest", batch, at, isLatest, ifFree })).type === "ingested";
  }

  /** Reads at the statement's timestamp, and sees all writes that its transaction has sent since. */
  async getWithLaterWrites(keys: readonly Uint8Array[]): Promise<StoredValues> {
    return valuesOf(await this.#context.run({ type: "read", keys, at: await this.timestamp() }));
  }

  /** The memory and the temporary files of a large statement. */
  get large(): StreamContext {
    return this.#context.large();
  }

  get writes(): WriteSet {
    return (this.#writes ??= new WriteSet(this.#writeContext(), (key) => this.#takeSnapshot(key)));
  }

  #writeContext(): WriteContext {
    const context = this.#context;
    if (!this.#usesLocalSteps) return context;
    const apply: WriteContext["apply"] = (writes) =>
      andThen(writeLocally(context.locks, writes), (isDone) => (isDone ? undefined : context.apply(writes)));
    return { ...context, apply };
  }

  async #takeSnapshot(key: Uint8Array): Promise<Snapshot> {
    if (this.#snapshot === undefined) await this.get([key]);
    assert(this.#snapshot !== undefined, "a read sets the snapshot");
    return await this.#snapshot;
  }

  insert(key: Uint8Array, value: Uint8Array): boolean {
    return this.writes.insert(key, value);
  }

  add(key: Uint8Array, value: Uint8Array): void {
    this.writes.add(key, value);
  }

  update(key: Uint8Array, value: Uint8Array, strength: "update" | "no-key-update" = "update", locks = false): boolean {
    return this.writes.update(key, value, strength, locks);
  }

  hasReplaced(key: Uint8Array): boolean {
    return this.#writes?.hasReplaced(key) === true;
  }

  hasRemoved(key: Uint8Array): boolean {
    return this.#writes?.hasRemoved(key) === true;
  }

  remove(key: Uint8Array, locks = false): void {
    this.writes.remove(key, locks);
  }

  /**
   * Ends a successful statement (sql-txn/atomic-statement). Returns the key of an inserted entry that already exists,
   * in which case the statement has failed. Waits for transactions that are inserting or removing the same entries.
   */
  finish(): MaybePromise<Uint8Array | undefined> {
    this.#lockPosition = undefined; // the writes rely on the locks
    return this.#writes?.finish();
  }
}

function* batchesOf<T>(items: readonly T[], size: number): Generator<readonly T[]> {
  for (let at = 0; at < items.length; at += size) {
    yield items.length <= size ? items : items.slice(at, at + size);
  }
}

function valuesOf(result: StepSuccess): StoredValues {
  assert(result.type === "values", "a read returns values", { type: result.type });
  return result.values;
}

function statesOf(result: StepSuccess): LockStates {
  assert(result.type === "row-locks", "locking rows returns their states", { type: result.type });
  return result.states;
}

function throwNotObtained(error: unknown): never {
  if (!hasState(error, "55P03")) throw error;
  throw new SqlError("55P03", "could not obtain lock on row", error.fields);
}
