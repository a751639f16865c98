/**
 * The state of a transaction at its gateway: its snapshot, buffered writes, row locks, and what the commit has to
 * validate. Its statements (`statement-machine.ts`) and its commit (`transaction.ts`) share it.
 * Source  read and write sets: Kung & Robinson 1981, section 3; savepoints: Gray & Reuter 1993, section 4.9.
 */
import { equalBytes } from "../../base/bytes.ts";
import type { Account } from "../../base/ledger.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import type { FeatureGates } from "../../config/cluster-version.ts";
import { type KeyRange, singleKeyRange } from "../../keyspace/key-range.ts";
import { keyName } from "../key-name.ts";
import { strengthCovers, strengthsConflict } from "../lock-strength.ts";
import { keysByTablet, RequestIds, type RetryBackoff, type SendEffect } from "../retried-request.ts";
import { FlushedRuns, type RunPosition } from "../runs/flushed-runs.ts";
import type { Checksums } from "../runs/run-rows.ts";
import type { Routing } from "../tablet-link.ts";
import type {
  GrantedLock,
  LockEpoch,
  LockingRequest,
  LockStrength,
  PartialUnlock,
  TabletResponse,
  TransactionId,
  Write,
} from "../tablet-protocol.ts";
import type {
  GuessedReads,
  IsolationLevel,
  Lease,
  LeaseUse,
  Preparation,
  WriteStatement,
} from "../transaction-service.ts";
import type { CommitWork } from "./commit-work.ts";
import { HeldLocks, type LockRecord, type SpareLock } from "./held-locks.ts";
import { ReadSet } from "./read-set.ts";
import type { StatementLimits } from "./statement-check.ts";
import { WriteBuffer } from "./write-buffer.ts";

export interface StatementOptions extends RetryBackoff {
  readonly level: IsolationLevel;
  readonly readBefore?: GuessedReads;
  /** Timeout for a row lock. 0: NOWAIT. */
  readonly lockMs: number;
  /** Statement timeout. */
  readonly statementMs: number;
  /** Time in a lock queue does not count towards `statementMs` (for SQL). Time until a tablet accepts it does. */
  readonly excludesLockWait?: boolean;
  readonly limits: StatementLimits;
  /** Absent: every feature is active. */
  readonly features?: FeatureGates;
  readonly pageRowsMax: number;
  /** Maximum ranges in the read set. Beyond it, adjacent ranges are merged. */
  readonly readSpansMax: number;
  /** Maximum restarts of a locking scan at a newer snapshot, at READ COMMITTED. */
  readonly restartsMax: number;
  /**
   * With this many buffered writes or row locks, or bytes of both, the transaction flushes them
   * (design/storage.md#segments).
   */
  readonly bufferRowsMax: number;
  readonly bufferBytesMax: number;
  /** The approximate size of one request of a flush. */
  readonly flushBytes: number;
  readonly kernels: Checksums;
  readonly commit: { readonly isBlocking?: boolean };
}

/** A point to roll back to. Valid until the transaction rolls back to an earlier one. */
export interface Savepoint {
  readonly writes: number;
  readonly locks: number;
  /** The sequence number of the next write. */
  readonly sequence: number;
}

interface Witness {
  readonly lock: GrantedLock;
  isProved: boolean;
}

const NO_KEYS: readonly Uint8Array[] = [];
const NO_SENDS: readonly SendEffect[] = [];

/** True if the write can be buffered without conversion. */
const isPlain = (write: WriteStatement): write is Write =>
  write.strength !== undefined &&
  write.ifAbsent === undefined &&
  write.isNew === undefined &&
  write.locks === undefined;

export class TransactionState {
  readonly id: TransactionId;
  readonly routing: Routing;
  readonly options: StatementOptions;
  readonly ids: RequestIds = new RequestIds();
  readonly buffer: WriteBuffer = new WriteBuffer();
  readonly locks: HeldLocks = new HeldLocks();
  /** In the order in which they were set. */
  readonly savepoints: Savepoint[] = [];
  readonly #reads: ReadSet;
  /** Keys inserted without a lock, which must still be absent at the commit. `position`: in the write buffer. */
  #absent: Map<string, { readonly key: Uint8Array; readonly position: number; readonly isInsert: boolean }> | undefined;
  /** lock-order/spare-locks: tablets hold these locks for the transaction, but it does not rely on them. */
  #spare: Map<string, SpareLock> | undefined;
  /** Pending partial unlocks, by request id. */
  #unlocks: Map<number, SendEffect> | undefined;
  #lostUnlocks: SendEffect[] | undefined;
  /** The read timestamp of statements. TIMESTAMP_ZERO: no statement has needed a snapshot yet. */
  snapshot: Timestamp = TIMESTAMP_ZERO;
  /** The newest snapshot so far: the next page of a READ COMMITTED scan goes back to that of its first page. */
  newestSnapshot: Timestamp = TIMESTAMP_ZERO;
  /** locked-read/one-leader: one per tablet. `isProved`: its leader has proved its leadership since its last read. */
  witnesses: Witness[] = [];
  /** The lease that the commit checks, and the key that SERIALIZABLE has read under it. */
  #lease: Lease | undefined;
  #leasedRead: Uint8Array | undefined;
  /** locked-read/kept-value: by key name. */
  keptValues: Map<string, Uint8Array> | undefined;
  keptBytes = 0;
  /** undecided/skipped: for each snapshot, the timestamps of the writes that its reads have ignored. */
  ignored: Map<Timestamp, readonly Timestamp[]> | undefined;
  /** The last key whose lock the transaction has waited for. */
  contended: Uint8Array | undefined;
  /** lock-table/user-share */
  account: Account | undefined;
  /** lock-table/unlock-epoch */
  lockEpoch: LockEpoch = 0;
  /** undefined until the first flush. */
  runs: FlushedRuns | undefined;
  /** Set when the transaction begins to prepare. Its flush then includes the locks that it has under a lease. */
  preparation: Preparation | undefined;

  constructor(id: TransactionId, routing: Routing, options: StatementOptions) {
    this.id = id;
    this.routing = routing;
    this.options = options;
    this.#reads = new ReadSet(options.readSpansMax);
  }

  /** isolation/locked-value: false if a statement must read the key again, instead of using the grant's value. */
  get usesLockedValues(): boolean {
    return this.options.level === "read-committed" && this.savepoints.length === 0 && this.runs === undefined;
  }

  /** False in a cluster with nodes that do not know `LockTerms`. */
  get hasLockTerms(): boolean {
    return this.options.features?.isActive("safe-defaults") !== false;
  }

  /** Adds the optional fields to a request for locks. */
  withLockFields<Request extends LockingRequest>(request: Request, asOf?: Timestamp): Request {
    const { lockEpoch: epoch, account } = this;
    const plain = epoch === 0 ? request : { ...request, epoch };
    return (account ?? asOf) !== undefined && this.hasLockTerms ? { ...plain, terms: { account, asOf } } : plain;
  }

  get isBufferFull(): boolean {
    const { buffer, locks, options } = this;
    const { bufferRowsMax } = options;
    return (
      buffer.size >= bufferRowsMax ||
      locks.count >= bufferRowsMax ||
      buffer.bytes + locks.keyBytes >= options.bufferBytesMax
    );
  }

  /** True if a flush has something to move. */
  get hasUnflushed(): boolean {
    return this.buffer.size > 0 || (this.preparation === undefined ? this.locks.keys.length : this.locks.count) > 0;
  }

  get readRanges(): readonly KeyRange[] {
    return this.#reads.spans();
  }

  openRuns(): FlushedRuns {
    this.runs ??= new FlushedRuns(this.id, this);
    return this.runs;
  }

  /** The buffered writes and these locks are in provisional runs, and the locks were validated. */
  flushed(locks: readonly LockRecord[]): readonly SendEffect[] {
    this.buffer.clear();
    this.#absent = undefined;
    this.witnesses.length = 0;
    return this.restoreLocks(this.locks.forget(locks));
  }

  mustBeAbsent(key: Uint8Array): boolean {
    return this.#absent?.has(keyName(key)) === true;
  }

  /** True if a key that must be absent was written with `ifAbsent`. */
  isInsert(key: Uint8Array): boolean {
    return this.#absent?.get(keyName(key))?.isInsert === true;
  }

  /** locked-read/witness-validated */
  get isUnproved(): boolean {
    for (const { isProved } of this.witnesses) if (!isProved) return true;
    return false;
  }

  /** False: nothing has changed. The caller gives another lease only if the last one is no longer needed. */
  useLease({ lease, lock, read }: LeaseUse): boolean {
    if (read !== undefined && !lease.isOpen) return false;
    if (lock !== undefined && !this.locks.covers(lock, "key-share")) {
      if (!lease.isOpen || this.locks.has(lock)) return false;
      this.locks.addLeased(lock);
    }
    this.#lease = lease;
    this.#leasedRead ??= read;
    return true;
  }

  /** From now on the commit validates the key that was read under the lease. */
  transferRead(): void {
    if (this.#leasedRead !== undefined) this.noteRead(singleKeyRange(this.#leasedRead));
  }

  /** isolation/reads-validated: a read before the first snapshot shows nothing to the client. */
  noteRead(range: KeyRange): void {
    if (this.options.level === "serializable" && this.snapshot !== TIMESTAMP_ZERO) this.#reads.add(range);
  }

  /** Records an earlier read as if the transaction had begun with it. */
  readBefore({ at, keys, absent = [] }: GuessedReads): void {
    this.snapshot = at;
    for (const key of keys) this.noteRead(singleKeyRange(key));
    for (const key of absent) {
      this.noteRead(singleKeyRange(key)); // only reads and writes are checked against provisional runs
      this.#noteAbsent(key, 0, false);
    }
  }

  write(writes: readonly WriteStatement[]): void {
    const { position } = this.buffer;
    for (const write of writes) {
      const { key, value, strength, ifAbsent, isNew } = write;
      if (ifAbsent === true || isNew === true) this.#noteAbsent(key, position, ifAbsent === true);
      this.buffer.put(isPlain(write) ? write : { key, value, strength: strength ?? "update" });
    }
  }

  /** As `write`, for one write. */
  put(write: Write, isNew: boolean): void {
    if (isNew) this.#noteAbsent(write.key, this.buffer.position, false);
    this.buffer.put(write);
  }

  /** Skips keys whose version a lock guards, and keys that this transaction has deleted and inserts again. */
  #noteAbsent(key: Uint8Array, position: number, isInsert: boolean): void {
    const name = keyName(key);
    const isGuarded = this.locks.covers(key, "share"); // `key-share` does not block an insert
    if (this.buffer.get(key) !== undefined || isGuarded || this.#absent?.has(name) === true) return;
    this.#absent ??= new Map();
    this.#absent.set(name, { key, position, isInsert });
  }

  savepoint(): Savepoint {
    const writes = this.buffer.position;
    return { writes, locks: this.locks.position, sequence: this.runs?.sequenceOf(writes) ?? writes };
  }

  /**
   * Undoes writes and absence checks, and what was flushed. It undoes neither the locks that the gateway holds
   * (`dropLocks`) nor reads (isolation/reads-validated).
   */
  undoWrites(to: RunPosition): readonly SendEffect[] {
    const { writes } = to;
    this.buffer.rollBackTo(writes);
    for (const [name, { position }] of this.#absent ?? []) if (position >= writes) this.#absent?.delete(name);
    return this.runs?.rollBackTo(to) ?? NO_SENDS;
  }

  /** Undoes the locks and upgrades since `position`. The transaction continues. */
  dropLocks(position: number): readonly SendEffect[] {
    const dropped = this.locks.rollBackTo(position);
    for (const key of dropped) this.#forgetLockedRead(key);
    // isolation/reads-validated: the client may have seen its value
    for (const key of dropped) this.noteRead(singleKeyRange(key));
    return this.restoreLocks(dropped.concat(this.#takeSpare()));
  }

  /** lock-order/spare-locks: the row locks and upgrades since `position` become spare. */
  abandonLocks(position: number): void {
    for (const lock of this.locks.abandon(position)) {
      const before = this.#spare?.get(lock.name);
      if (before === undefined || strengthCovers(lock.strength, before.strength))
        (this.#spare ??= new Map()).set(lock.name, lock);
      this.#forgetLockedRead(lock.key);
    }
  }

  /** locked-read/ends-with-lock. A lock or an upgrade of the key has been undone. */
  #forgetLockedRead(key: Uint8Array): void {
    const { locks, witnesses, keptValues } = this;
    if (keptValues !== undefined && !locks.covers(key, "share")) keptValues.delete(keyName(key));
    const isOfKey = ({ lock }: Witness): boolean => equalBytes(lock.key, key);
    if (witnesses.some(isOfKey) && !locks.has(key)) this.witnesses = witnesses.filter((each) => !isOfKey(each));
  }

  /** lock-order/spare-locks: uses spare locks for the keys, up to the first one that needs a request. */
  reclaimLocks(keys: readonly Uint8Array[], strength: LockStrength): void {
    for (const key of this.#spare === undefined ? NO_KEYS : keys) {
      if (this.locks.covers(key, strength)) continue;
      const spare = this.#spare?.get(keyName(key));
      if (spare === undefined || !strengthCovers(spare.strength, strength)) return;
      this.locks.reclaim(spare, strength);
    }
  }

  /** True if a lock of the key, in use or spare, conflicts with `strength`. */
  blocks(key: Uint8Array, strength: LockStrength): boolean {
    const held = [this.locks.strengthOf(key), this.#spare?.get(keyName(key))?.strength];
    return held.some((own) => own !== undefined && strengthsConflict(own, strength));
  }

  /** True if a lock of the key, in use or spare, is at least this strong. */
  holds(key: Uint8Array, strength: LockStrength): boolean {
    const spare = this.#spare?.get(keyName(key));
    return this.locks.covers(key, strength) || (spare !== undefined && strengthCovers(spare.strength, strength));
  }

  get spareKeys(): readonly Uint8Array[] {
    return this.#spare === undefined ? NO_KEYS : [...this.#spare.values()].map(({ key }) => key);
  }

  get hasSpareLocks(): boolean {
    return this.#spare !== undefined;
  }

  /** No lock request may be in flight. */
  releaseSpareLocks(): readonly SendEffect[] {
    return this.restoreLocks(this.#takeSpare());
  }

  /** Forgets the spare locks, and returns the keys of those that were not requested again. */
  #takeSpare(): readonly Uint8Array[] {
    const spare = this.#spare;
    if (spare === undefined) return NO_KEYS;
    this.#spare = undefined;
    return [...spare.values()].flatMap(({ key, strength }) => (this.locks.covers(key, strength) ? [] : [key]));
  }

  /** Reduces the tablets' locks of these keys to what `locks` has. The transaction continues. */
  restoreLocks(keys: readonly Uint8Array[]): readonly SendEffect[] {
    if (keys.length === 0) return [];
    if (this.#spare !== undefined) for (const key of keys) this.#spare.delete(keyName(key));
    const epoch = ++this.lockEpoch;
    const byStrength = Map.groupBy(keys, (key) => this.locks.strengthOf(key));
    const sends = [...byStrength].flatMap(([keep, same]) => this.#unlock(same, { partial: { epoch, keep } }));
    for (const send of sends) (this.#unlocks ??= new Map()).set(send.id, send);
    return sends;
  }

  /**
   * A partial unlock that is lost leaves a lock until the transaction ends, and that can close a cycle. So it is
   * retried at the next tick; its epoch makes that safe (lock-table/unlock-epoch). False: `id` is another request.
   */
  onUnlockResponse(id: number, { type }: TabletResponse): boolean {
    const send = this.#unlocks?.get(id);
    if (send === undefined) return false;
    this.#unlocks?.delete(id);
    if (type === "unknown" || type === "unavailable") (this.#lostUnlocks ??= []).push(send);
    return true;
  }

  retryLostUnlocks(): readonly SendEffect[] {
    const sends = this.#lostUnlocks?.splice(0).map((send) => ({ ...send, id: this.ids.next() })) ?? NO_SENDS;
    for (const send of sends) this.#unlocks?.set(send.id, send);
    return sends;
  }

  /** Called when the transaction ends. `requested`: keys whose grants may still be in flight. */
  releaseLocks(requested: readonly Uint8Array[]): readonly SendEffect[] {
    const others = requested.concat(this.#takeSpare()).filter((key) => !this.locks.has(key));
    return this.#unlock(others.concat(this.locks.keys), {});
  }

  /** Releases what tablets may have granted for those of the keys that are still leased. */
  releaseLeased(keys: readonly Uint8Array[]): readonly SendEffect[] {
    return this.#unlock(
      keys.filter((key) => this.locks.isLeased(key)),
      {},
    );
  }

  #unlock(keys: readonly Uint8Array[], extra: { readonly partial?: PartialUnlock }): readonly SendEffect[] {
    return keysByTablet(keys, this.routing).map((part) => {
      const request = { type: "unlock", transaction: this.id, keys: part, ...extra } as const;
      return { type: "send", id: this.ids.next(), key: part[0], request };
    });
  }

  /**
   * The anchor's tablet releases its locks with the decision, one log entry before the other tablets
   * (participant/local-resolve). So a contended key is preferred.
   */
  get #anchor(): Uint8Array | undefined {
    const { contended, buffer } = this;
    return contended !== undefined && buffer.get(contended) !== undefined ? contended : buffer.first;
  }

  commitWork(): CommitWork {
    const writes = this.buffer.writes();
    const { level } = this.options;
    return {
      transaction: this.id,
      anchor: this.#anchor,
      writes,
      // isolation/no-lost-update. SERIALIZABLE validates its reads instead, so most locks may have been lost.
      locks: this.locks.toCheck(
        writes,
        level === "repeatable-read" ? this.snapshot : undefined,
        level !== "serializable",
      ),
      absent: this.#absent === undefined ? [] : [...this.#absent.values()].map(({ key }) => key),
      isInsert: (key) => this.isInsert(key),
      reads: this.preparation !== undefined && this.buffer.position === 0 ? [] : this.#reads.spans(),
      snapshot: this.snapshot,
      // Without writes, SERIALIZABLE commits at its snapshot.
      lease: level === "serializable" && this.buffer.position === 0 ? undefined : this.#lease,
    };
  }
}
