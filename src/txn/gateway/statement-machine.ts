/**
 * Runs one statement of a transaction, from its snapshot to its result.
 * Owns    its requests to tablets, its timeout, and restarting it at a newer snapshot (READ COMMITTED).
 * Leaves  what the statement adds to the transaction to `transaction-state.ts`; what a failure does to the transaction
 *         to `transaction.ts`.
 * Source  PostgreSQL's documentation, section 13.2 (what a statement sees at each level); Berenson et al. 1995, section
 *         4.2.
 *
 * The stages: take a snapshot, lock rows, read. A scan that locks reads first, because only its rows say what to lock.
 * At READ COMMITTED a row that changed before it was locked restarts the statement at a newer snapshot:
 *
 *   T1 scans at 10 and finds a=1. T2 holds the lock of a, writes a=2, and commits at 12.
 *   T1 gets the lock, and the grant says that the newest version is 12.
 *   T1 must not return a=1: the application would use a stale value under a valid lock. It scans again at 13, and
 *   returns a=2.
 *
 * statement/flush-when-full. If a tablet has no capacity for a lock, the transaction flushes, which moves its locks to
 *     runs, and the statement continues. So the locks of others do not stop a transaction by its size.
 */
import { assert } from "../../base/assert.ts";
import { compareBytes, equalBytes } from "../../base/bytes.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { type KeyRange, singleKeyRange } from "../../keyspace/key-range.ts";
import { keyName } from "../key-name.ts";
import { type FinalResponse, RetriedKeysRequest, type SendEffect } from "../retried-request.ts";
import type { LockGrant, LockStrength, RequestedLock, TabletRequest, TabletResponse } from "../tablet-protocol.ts";
import type {
  Row,
  RowLockState,
  Statement,
  StatementResult,
  TransactionOutcome,
  WriteStatement,
} from "../transaction-service.ts";
import { TOO_MANY_BYTES, TOO_MANY_LOCKS } from "../txn-limits.ts";
import { LockCheck } from "./lock-check.ts";
import { type LockCall, LockSequence } from "./lock-sequence.ts";
import { LockTimeouts } from "./lock-timeouts.ts";
import type { LockedRead } from "./locked-read.ts";
import { LockedReadMachine, WitnessProof } from "./locked-read-machine.ts";
import { RangeBatch } from "./range-batch.ts";
import { pieceOf, restOf } from "./read-now.ts";
import { distinct, each, locksForReads, locksForWrites, missingLocks } from "./requested-locks.ts";
import { ScanCursor } from "./scan-cursor.ts";
import { done, fail, type StatementEffect } from "./statement-effects.ts";
import type { TransactionState } from "./transaction-state.ts";
import { UndecidedWait, wasIgnored } from "./undecided-wait.ts";

type Stage =
  | { readonly type: "timing" }
  | { readonly type: "locking"; readonly sequence: LockSequence; readonly timeouts: LockTimeouts }
  | { readonly type: "locked-read"; readonly run: LockedReadMachine }
  /** The statement has its snapshot, and continues after the proof. */
  /** `isTiming`: the statement also waits for its snapshot, so that both share one round trip. */
  | { readonly type: "proving"; readonly proof: WitnessProof; readonly isTiming: boolean }
  /** Validating the keys in `#toValidate`. */
  | { readonly type: "validating"; readonly call: RetriedKeysRequest }
  | { readonly type: "reading"; readonly call: RetriedKeysRequest }
  | { readonly type: "scanning"; readonly scan: ScanCursor }
  | { readonly type: "scanning-ranges"; readonly batch: RangeBatch }
  /** `piece` is the requested part of `range`. */
  | { readonly type: "computing"; readonly id: number; readonly range: KeyRange; readonly piece: KeyRange };

const NOTHING: readonly StatementEffect[] = [];
const NO_KEYS: readonly Uint8Array[] = [];
const NOT_COMPUTED: StatementResult = { type: "computed", page: undefined };
const DECLINED: StatementResult = { type: "declined" };
const LOCK_TIMEOUT: TransactionOutcome = { type: "aborted", why: { type: "lock-timeout", holders: [] } };
const TOO_LARGE: StatementResult = { type: "rejected", why: TOO_MANY_BYTES };
/** Maximum concurrent lock requests of a statement with `bytesMax`, because each grant carries a value. */
const LIMITED_LOCKS = 64;
/** statement/flush-when-full. Below the smallest share of lock-table/reserve. With fewer locks a statement waits. */
const FLUSHED_LOCKS_MIN = 16;

export class StatementMachine {
  readonly id: number;
  readonly #statement: Statement;
  readonly #state: TransactionState;
  readonly #undecided: UndecidedWait | undefined;
  #untilMs: number;
  /** With `isLatest`: the statement's own snapshot. */
  #latest: Timestamp | undefined;
  #lockedRead: LockedReadMachine | undefined;
  #restarts = 0;
  #stage: Stage = { type: "timing" };
  /** Values that tablets returned, by key name; undefined: the key does not exist. */
  #found = new Map<string, Uint8Array | undefined>();
  #foundBytes = 0;
  /** Keys that tablets omitted from large responses. */
  #unread = NO_KEYS;
  /** The rows of a locking scan, while they are being locked. */
  #rows: readonly Row[] = [];
  #isTruncated = false;
  /** A grant reported a version newer than the snapshot. */
  #isOutdated = false;
  /** undefined: the statement has requested no lock. */
  #lockTimeouts: LockTimeouts | undefined;
  /** `lock-rows`: the states other than `locked`, by key name. */
  #rowStates: Map<string, RowLockState> | undefined;
  /** Above READ COMMITTED, or with `ignoresWeakWrites`: keys under `key-share` that were written after the snapshot. */
  #toValidate: Uint8Array[] | undefined;
  /** The transaction's lock position before this statement. */
  readonly #lockPosition: number;
  /** statement/flush-when-full: the locks that were left at the last flush. */
  #interrupted: LockSequence | undefined;
  /** isolation/key-exists: the key that exists, while the locks are checked. */
  #duplicate: { readonly key: Uint8Array; readonly check: LockCheck } | undefined;

  constructor(id: number, statement: Statement, state: TransactionState, nowMs: number) {
    this.id = id;
    this.#statement = statement;
    this.#state = state;
    this.#undecided = UndecidedWait.of(statement, state);
    this.#lockPosition = state.locks.position;
    this.#untilMs = nowMs + state.options.statementMs;
  }

  get #snapshot(): Timestamp {
    return this.#latest ?? this.#state.snapshot;
  }

  /** True if the statement takes its own snapshots while the transaction keeps a fixed one. */
  get #readsLatest(): boolean {
    const { options, snapshot } = this.#state;
    const isRequested = "isLatest" in this.#statement && this.#statement.isLatest === true;
    return isRequested && options.level !== "read-committed" && snapshot !== TIMESTAMP_ZERO;
  }

  /** True if the statement may restart at a newer snapshot. */
  get #mayRestart(): boolean {
    return this.#state.options.level === "read-committed" || this.#readsLatest;
  }

  get #unlocksIfFound(): boolean {
    return this.#statement.type === "read" && this.#statement.unlocksIfFound === true;
  }

  get #ignoresWeakWrites(): boolean {
    return this.#statement.type === "lock-rows" && this.#statement.ignoresWeakWrites === true;
  }

  get #isIfFree(): boolean {
    const statement = this.#statement;
    return (statement.type === "read" || statement.type === "lock") && statement.isIfFree === true;
  }

  get #excludesLockWait(): boolean {
    return this.#state.options.excludesLockWait === true;
  }

  get stage(): Stage["type"] {
    return this.#stage.type;
  }

  requestedLock(key: Uint8Array): LockStrength | undefined {
    const stage = this.#stage;
    return stage.type === "locking"
      ? stage.sequence.open.flatMap(({ locks }) => locks).find((lock) => equalBytes(lock.key, key))?.strength
      : undefined;
  }

  /** Keys whose locks are requested, and not yet among those of the transaction. */
  get pendingLocks(): readonly Uint8Array[] {
    const stage = this.#stage;
    if (stage.type === "locked-read") return stage.run.pendingLocks;
    return stage.type === "locking" ? stage.sequence.keys : [];
  }

  /** Adds the statement's limits to each of its requests. */
  limited(send: SendEffect): SendEffect {
    return this.#undecided?.limited(send) ?? send;
  }

  /** isolation/one-timestamp. Called again after each `flush` effect. */
  start(nowMs: number): readonly StatementEffect[] {
    if (this.#interrupted !== undefined) return this.#resume(this.#interrupted, nowMs);
    const state = this.#state;
    const statement = this.#statement;
    const at = "at" in statement ? statement.at : undefined;
    if (this.#readsLatest) {
      this.#latest = at;
      return at === undefined ? [{ type: "timestamp" }] : this.#execute(nowMs);
    }
    if (state.options.level !== "read-committed" && state.snapshot !== TIMESTAMP_ZERO) return this.#execute(nowMs);
    if (at !== undefined && at <= state.newestSnapshot) {
      state.snapshot = at; // all pages of a scan, and all calls of a SQL statement, read at the same timestamp
      return this.#execute(nowMs);
    }
    return this.#needsSnapshot() ? [...(this.#prove(true) ?? NOTHING), { type: "timestamp" }] : this.#execute(nowMs);
  }

  /** READ COMMITTED needs no snapshot for a blind write, or for a write under a lock whose grant carries the value. */
  #needsSnapshot(): boolean {
    const statement = this.#statement;
    if (statement.type === "lock" || statement.type === "locked-read") return false;
    if (statement.type !== "write" || this.#state.options.level !== "read-committed") return true;
    const { usesLockedValues } = this.#state;
    return statement.writes.some(({ ifAbsent, locks }) => ifAbsent === true && !(locks === true && usesLockedValues));
  }

  timestamp(at: Timestamp, nowMs: number): readonly StatementEffect[] {
    if (this.#lockedRead !== undefined) return this.#lockedRead.timestamp(at);
    const stage = this.#stage;
    if (stage.type !== "timing" && !(stage.type === "proving" && stage.isTiming)) return NOTHING;
    if (this.#readsLatest) this.#latest = at;
    else {
      this.#state.snapshot = at;
      this.#state.newestSnapshot = at;
    }
    if (stage.type === "timing") return this.#prove(false) ?? this.#execute(nowMs);
    this.#stage = { ...stage, isTiming: false };
    return NOTHING;
  }

  #execute(nowMs: number): readonly StatementEffect[] {
    const check = this.#duplicate?.check;
    // The timestamp of a transaction's first call was taken before its waits for locks.
    if (check !== undefined) return this.#snapshot < check.newest ? [{ type: "timestamp" }] : this.#wasRead();
    const statement = this.#statement;
    // After a restart the locks are already held. New `key-share` grants could report newer versions indefinitely.
    if (this.#restarts > 0 && statement.type === "read") return this.#locked();
    if (this.#restarts > 0 && statement.type === "write" && this.#interrupted !== undefined) return this.#locked();
    switch (statement.type) {
      case "read":
        if (statement.lock === undefined) return this.#read(this.#unwritten(statement.keys));
        return this.#lock(locksForReads(statement.keys, statement.lock, this.#state), nowMs);
      case "scan":
        return this.#scan(statement);
      case "scan-ranges": {
        const batch = new RangeBatch(statement, this.#state, statement.written);
        this.#stage = { type: "scanning-ranges", batch };
        return [...batch.start(this.#snapshot), ...this.#pagesIfDone(batch)];
      }
      case "compute":
        return this.#compute(statement);
      case "locked-read":
        return this.#readLocked(statement);
      case "lock":
        return this.#lock(missingLocks(statement.keys, statement.strength, this.#state), nowMs);
      case "lock-rows": {
        const { keys, strength, shared } = statement;
        const first = shared === undefined || this.#isCovered(shared, "key-share") ? [] : each([shared], "key-share");
        if (first.length === 0) this.#state.reclaimLocks(keys, strength);
        const requested = keys.filter((key) => !this.#isCovered(key, strength));
        return this.#lock([...first, ...each(distinct(requested), strength)], nowMs);
      }
      case "write":
        return this.#lock(locksForWrites(statement.writes, this.#state), nowMs);
    }
  }

  /** `lock-rows`. An earlier call of the same SQL statement may have taken the lock after the snapshot. */
  #isCovered(key: Uint8Array, strength: LockStrength): boolean {
    const { locks } = this.#state;
    if (!locks.covers(key, strength)) return false;
    const isChanged = this.#mayRestart && locks.hasSeenAfter(key, this.#snapshot);
    if (isChanged && this.#ignoresWeakWrites) (this.#toValidate ??= []).push(key);
    else if (isChanged) (this.#rowStates ??= new Map()).set(keyName(key), "changed");
    return true;
  }

  /** Number of the transaction's writes that the statement sees; undefined: all. */
  get #written(): number | undefined {
    return "written" in this.#statement ? this.#statement.written : undefined;
  }

  /** The same for its flushed writes. isolation/key-exists compares committed versions only. */
  get visibleWrites(): number {
    return this.#duplicate === undefined ? (this.#written ?? this.#state.buffer.position) : 0;
  }

  #unwritten(keys: readonly Uint8Array[]): readonly Uint8Array[] {
    return distinct(keys).filter((key) => this.#state.buffer.get(key, this.#written) === undefined);
  }

  // Locks

  #lock(requested: readonly RequestedLock[], nowMs: number): readonly StatementEffect[] {
    if (requested.length === 0) return this.#locked();
    const windowMax = this.#statement.bytesMax === undefined ? undefined : LIMITED_LOCKS;
    const neverWaits = this.#isIfFree;
    const isArbiter = this.#unlocksIfFound && !neverWaits && this.#state.options.level === "read-committed";
    const turnMs = this.#statement.type === "lock" ? this.#statement.turnMs : undefined;
    const statement = this.#statement;
    const asOf = statement.type === "read" && this.#usesGrant(statement.lock) ? this.#snapshot : undefined;
    const options = { windowMax, isArbiter, neverWaits, turnMs, asOf };
    return this.#lockRound(new LockSequence(this.#state, requested, options), nowMs);
  }

  #lockRound(sequence: LockSequence, nowMs: number): readonly StatementEffect[] {
    const timeouts = (this.#lockTimeouts ??= new LockTimeouts(this.#statement, this.#state.options));
    this.#stage = { type: "locking", sequence, timeouts };
    return sequence.startRound(timeouts.startRound(this.#untilMs, nowMs));
  }

  /**
   * Only READ COMMITTED may use the value that a grant carries (isolation/locked-value), and not under `key-share`:
   * such a lock may be granted while another transaction's write of the key is being committed. The higher levels
   * read the key at their snapshot, because only a read raises the timestamp cache. Without it a write could be
   * placed below the snapshot once the lock is released (tablet-leader/read-waits).
   */
  #usesGrant(strength: LockStrength | undefined): boolean {
    const [state, { type }] = [this.#state, this.#statement];
    if (strength === "key-share" || !state.usesLockedValues) return false;
    return type === "write" || (type === "read" && state.hasLockTerms);
  }

  #granted({ key, strength }: RequestedLock, response: LockGrant): void {
    const { seen, value } = response;
    const { locks } = this.#state;
    const snapshot = this.#snapshot;
    const wasLost = locks.add(key, strength, response);
    this.#lockedRead?.granted(response);
    const isRetained = value === undefined || !this.#unlocksIfFound;
    if (isRetained && this.#usesGrant(strength)) this.#storeValue(key, value);
    const isTooOld = (seen > snapshot && snapshot !== TIMESTAMP_ZERO) || wasIgnored(this.#state, snapshot, seen);
    if (isTooOld && !wasLost && strength === "key-share" && (!this.#mayRestart || this.#ignoresWeakWrites)) {
      (this.#toValidate ??= []).push(key);
      return;
    }
    if (isTooOld) (this.#rowStates ??= new Map()).set(keyName(key), "changed");
    // READ COMMITTED does not restart for a lost lock: a newer snapshot does not undo the loss. The commit detects it.
    if (isTooOld || (wasLost && !this.#mayRestart)) this.#isOutdated = true;
  }

  #locked(): readonly StatementEffect[] {
    const statement = this.#statement;
    assert(statement.type !== "compute" && statement.type !== "scan-ranges", "these statements lock nothing");
    // isolation/no-lost-update. If a key changed after its first lock, the commit would fail (held-locks/first-grant).
    if (this.#isOutdated && !this.#mayRestart) return fail({ type: "retry", why: "changed" });
    if (this.#toValidate !== undefined) return this.#validateKeyShare(this.#toValidate);
    switch (statement.type) {
      case "read": {
        const keys = this.#unwritten(statement.keys).filter((key) => !this.#found.has(keyName(key)));
        // The snapshot is older than the wait, so a read at it would miss the change that the lock waited for.
        return this.#isOutdated && keys.length > 0 ? this.#restart() : this.#read(keys);
      }
      case "scan":
        return this.#isOutdated ? this.#restart() : this.#finish();
      case "locked-read":
        return this.#readLocked(statement); // the grants may be from another leader (locked-read/one-leader)
      case "lock":
        return done({ type: "locked" });
      case "lock-rows": {
        const { keys, shared } = statement;
        const stateOf = (key: Uint8Array): RowLockState => this.#rowStates?.get(keyName(key)) ?? "locked";
        const states = keys.map(stateOf);
        if (shared !== undefined) states.push(stateOf(shared));
        return done({ type: "row-locks", states });
      }
      case "write": {
        const unknown = statement.writes.filter(({ ifAbsent, key }) => {
          return ifAbsent === true && this.#state.buffer.get(key) === undefined && !this.#found.has(keyName(key));
        });
        const keys = distinct(unknown.map(({ key }) => key));
        return this.#isOutdated && keys.length > 0 ? this.#restart() : this.#read(keys);
      }
    }
  }

  /** As in PostgreSQL, `key-share` accepts versions after the snapshot if all have strength `no-key-update`. */
  #validateKeyShare(keys: readonly Uint8Array[]): readonly StatementEffect[] {
    const { id: transaction, snapshot, routing, ids, options } = this.#state;
    const request = (part: readonly Uint8Array[]): TabletRequest => {
      const locks = part.toSorted(compareBytes).map((key) => ({ key, strength: "key-share", seen: snapshot }) as const);
      return {
        type: "validate",
        transaction,
        at: snapshot,
        work: { writes: [], locks, absent: [], reads: [], snapshot },
      };
    };
    const call = new RetriedKeysRequest({ keys, request }, routing, ids, options);
    this.#toValidate = undefined;
    this.#stage = { type: "validating", call };
    return call.send();
  }

  /** A tablet validates keys in their order, and reports only the first that has changed. */
  #foundStrongWrite(key: Uint8Array, validated: readonly Uint8Array[]): void {
    (this.#rowStates ??= new Map()).set(keyName(key), "changed");
    for (const other of validated) if (compareBytes(other, key) > 0) (this.#toValidate ??= []).push(other);
  }

  #readLocked(statement: LockedRead): readonly StatementEffect[] {
    const run = (this.#lockedRead ??= new LockedReadMachine(statement, this.#state));
    this.#stage = { type: "locked-read", run };
    return run.request();
  }

  /** locked-read/witness-validated. Undefined: there is nothing to prove. */
  #prove(isTiming: boolean): readonly StatementEffect[] | undefined {
    if (!this.#state.isUnproved) return undefined;
    const proof = new WitnessProof(this.#state);
    this.#stage = { type: "proving", proof, isTiming };
    return proof.call.send();
  }

  // Reads

  #storeValue(key: Uint8Array, value: Uint8Array | undefined): void {
    this.#found.set(keyName(key), value);
    this.#foundBytes += value?.length ?? 0;
  }

  get #isTooLarge(): boolean {
    return this.#foundBytes > (this.#statement.bytesMax ?? Number.POSITIVE_INFINITY);
  }

  #read(keys: readonly Uint8Array[]): readonly StatementEffect[] {
    this.#unread = NO_KEYS;
    if (keys.length === 0) return this.#wasRead();
    const { id: transaction, routing, ids, options } = this.#state;
    const at = this.#snapshot;
    const call = new RetriedKeysRequest(
      { keys, request: (part) => ({ type: "read", at, keys: part, transaction }) },
      routing,
      ids,
      options,
    );
    this.#stage = { type: "reading", call };
    return call.send();
  }

  #wasRead(): readonly StatementEffect[] {
    const statement = this.#statement;
    if (statement.type !== "write") return this.#finish();
    if (this.#duplicate !== undefined) {
      if (this.#isOutdated) return fail({ type: "retry", why: "changed" });
      const keys = this.#duplicate.check.next();
      return keys.length > 0 ? this.#read(keys) : done({ type: "exists", key: this.#duplicate.key });
    }
    for (const write of statement.writes) {
      if (write.ifAbsent === true && this.#valueOf(write.key) !== undefined) return this.#exists(write);
    }
    this.#state.write(statement.writes);
    return done({ type: "written" });
  }

  /** isolation/key-exists */
  #exists({ key, locks: isLocked }: WriteStatement): readonly StatementEffect[] {
    const { options, locks, savepoints } = this.#state;
    if (options.level !== "read-committed" || isLocked !== true) return done({ type: "exists", key });
    this.#duplicate = { key, check: new LockCheck(locks.reportedAfter(savepoints.at(-1)?.locks ?? 0)) };
    this.#isOutdated = false;
    this.#stage = { type: "timing" };
    return [{ type: "timestamp" }];
  }

  #valueOf(key: Uint8Array): Uint8Array | undefined {
    const own = this.#state.buffer.get(key, this.#written);
    return own === undefined ? this.#found.get(keyName(key)) : own.value;
  }

  #scan({
    range,
    reverse,
    limit,
    bytesMax,
    withTimestamps,
  }: Extract<Statement, { readonly type: "scan" }>): readonly StatementEffect[] {
    const { id: transaction, buffer, routing, ids, options } = this.#state;
    const at = this.#snapshot;
    const { pageRowsMax } = options;
    const plan = {
      transaction,
      range,
      reverse,
      limit,
      bytesMax,
      at,
      written: this.#written,
      withTimestamps,
      pageRowsMax,
    };
    const scan = new ScanCursor(plan, buffer, routing, ids, options);
    this.#stage = { type: "scanning", scan };
    const sends = scan.start();
    return scan.isDone ? done(this.#rowsAt([])) : sends;
  }

  #pagesIfDone({ isDone, pages }: RangeBatch): readonly StatementEffect[] {
    return isDone ? done({ type: "pages", pages, ...this.#seen() }) : NOTHING;
  }

  /** Sends one request without retries. The caller falls back to a scan, which handles every other response. */
  #compute({ range, program, written }: Extract<Statement, { readonly type: "compute" }>): readonly StatementEffect[] {
    const { id: transaction, buffer, routing, ids, options } = this.#state;
    const piece = pieceOf(routing, range, false);
    // A tablet does not know the transaction's own writes.
    if (piece === undefined || buffer.within(piece, written).length > 0) return done(NOT_COMPUTED);
    const id = ids.next();
    this.#stage = { type: "computing", id, range, piece };
    const limit = options.pageRowsMax;
    const request = { type: "compute", at: this.#snapshot, range: piece, limit, program, transaction } as const;
    return [{ type: "send", id, key: piece.from, request }];
  }

  #computed(
    { range, piece }: Extract<Stage, { readonly type: "computing" }>,
    response: TabletResponse,
  ): StatementResult {
    if (response.type !== "computed") return NOT_COMPUTED;
    const { rows, more } = response;
    this.#state.noteRead({ from: piece.from, to: more ?? piece.to });
    return { type: "computed", page: { rows, rest: restOf(range, piece, false, more) } };
  }

  #scanned(scan: ScanCursor, nowMs: number): readonly StatementEffect[] {
    const statement = this.#statement;
    assert(statement.type === "scan", "a scan statement scans");
    if (scan.rejection !== undefined) return fail({ type: "retry", why: scan.rejection.type });
    if (scan.covered !== undefined) this.#state.noteRead(scan.covered);
    this.#isTruncated = scan.isTruncated;
    if (statement.withTimestamps === true) return done({ ...this.#rowsAt(scan.rows), timestamps: scan.timestamps });
    if (statement.lock === undefined) return done(this.#rowsAt(scan.rows));
    this.#isOutdated = false;
    this.#rows = scan.rows;
    const keys = scan.rows.map(([key]) => key);
    return this.#lock(locksForReads(keys, statement.lock, this.#state), nowMs);
  }

  /** Restarts the statement at a newer snapshot. It keeps its locks, so the same rows cannot change again. */
  #restart(): readonly StatementEffect[] {
    if (++this.#restarts > this.#state.options.restartsMax) return fail({ type: "retry", why: "contention" });
    this.#found.clear();
    this.#foundBytes = 0;
    this.#isTruncated = false;
    this.#isOutdated = false;
    this.#stage = { type: "timing" };
    return [{ type: "timestamp" }];
  }

  #finish(): readonly StatementEffect[] {
    const statement = this.#statement;
    if (statement.type === "scan") return done(this.#rowsAt(this.#rows));
    assert(statement.type === "read", "only reads and scans end here");
    const values = statement.keys.map((key) => this.#valueOf(key));
    const end = done({ type: "values", values, ...this.#seen() });
    if (!this.#unlocksIfFound) return end;
    const isFound = values.some((value) => value !== undefined);
    if (!isFound && statement.keys.every((key) => this.#state.locks.covers(key, statement.lock ?? "update")))
      return end;
    return [...this.#state.dropLocks(this.#lockPosition), ...(isFound ? end : done(DECLINED))];
  }

  /** Returns the snapshot and write position for later calls of the same SQL statement. */
  #seen(): { readonly at: Timestamp; readonly written?: number } {
    const at = this.#snapshot;
    const { buffer } = this.#state;
    const written = this.#written ?? buffer.position;
    return written === 0 ? { at } : { at, written };
  }

  #rowsAt(rows: readonly Row[]): Extract<StatementResult, { readonly type: "rows" }> {
    const result = { type: "rows", rows, ...this.#seen() } as const;
    return this.#isTruncated ? { ...result, isTruncated: true } : result;
  }

  // Responses and timeouts

  onResponse(id: number, received: TabletResponse, nowMs: number): readonly StatementEffect[] {
    const stage = this.#stage;
    const response = this.#undecided?.onResponse(id, received, this.#snapshot, nowMs) ?? received;
    if (response === "timeout") return fail(LOCK_TIMEOUT);
    switch (stage.type) {
      case "timing":
        return NOTHING;
      case "locking":
        return this.#onLockResponse(stage.sequence, id, response, nowMs);
      case "locked-read": {
        const step = stage.run.onResponse(id, response, nowMs);
        return "busy" in step ? this.#lock(step.busy, nowMs) : step;
      }
      case "proving": {
        const pending = stage.proof.onResponse(id, response, nowMs);
        if (pending !== undefined || !stage.isTiming) return pending ?? this.#execute(nowMs);
        this.#stage = { type: "timing" };
        return NOTHING;
      }
      case "validating": {
        const { response: final, keys, sends } = stage.call.onResponse(id, response, nowMs);
        if (this.#ignoresWeakWrites && final?.type === "no" && final.rejection.type === "changed")
          this.#foundStrongWrite(final.rejection.key, keys);
        else if (final !== undefined && final.type !== "yes") return fail({ type: "retry", why: "changed" });
        return stage.call.isDone ? this.#locked() : sends;
      }
      case "reading": {
        const { response: final, keys, sends } = stage.call.onResponse(id, response, nowMs);
        if (final === undefined) return sends;
        if (final.type === "no") return fail({ type: "retry", why: final.rejection.type });
        this.#values(keys, final);
        if (this.#isTooLarge) return done(TOO_LARGE);
        return stage.call.isDone ? this.#read(this.#unread) : sends;
      }
      case "scanning": {
        const sends = stage.scan.onResponse(id, response, nowMs);
        return stage.scan.isDone ? this.#scanned(stage.scan, nowMs) : sends;
      }
      case "scanning-ranges":
        stage.batch.onResponse(id, response);
        return this.#pagesIfDone(stage.batch);
      case "computing":
        return id === stage.id ? done(this.#computed(stage, response)) : NOTHING;
    }
  }

  #values(keys: readonly Uint8Array[], final: FinalResponse): void {
    assert(final.type === "values" && final.values.length > 0, "the response to a read has values", final.type);
    const { length } = final.values;
    if (length < keys.length) this.#unread = this.#unread.concat(keys.slice(length));
    for (const [i, key] of keys.entries()) {
      if (i === length) break;
      if (this.#duplicate?.check.hasChanged(key, final.values[i]?.timestamp) === true) this.#isOutdated = true;
      this.#storeValue(key, final.values[i]?.value);
      if (this.#latest === undefined) this.#state.noteRead(singleKeyRange(key));
    }
  }

  #onLockResponse(
    sequence: LockSequence,
    id: number,
    response: TabletResponse,
    nowMs: number,
  ): readonly StatementEffect[] {
    const lock = sequence.open.find(({ call }) => call.has(id));
    if (lock === undefined) return NOTHING;
    if (lock.locks.length > 1) {
      if (response.type === "grants") sequence.onResponse(lock, response.grants);
      else sequence.onFailure(lock);
      return this.#afterLockCall(sequence, nowMs);
    }
    const final = lock.call.onResponse(id, response, nowMs);
    if (final === undefined) return this.#noLock(sequence, lock, response, nowMs);
    const unblocked: StatementEffect = { type: "unblocked", key: lock.locks[0].key };
    if (final.type === "no") return [unblocked, ...fail({ type: "retry", why: final.rejection.type })];
    const mayBeBusy = sequence.isTryLock || (this.#statement.type === "lock-rows" && this.#statement.skipsLocked);
    if (final.type === "lock-rejected" && final.why === "timeout" && !mayBeBusy) {
      return [unblocked, ...fail({ type: "aborted", why: { type: "lock-timeout", holders: final.holders } })];
    }
    assert(final.type === "locked" || final.type === "lock-rejected", "a lock is granted or rejected", final.type);
    sequence.onResponse(lock, final.type === "locked" ? [final] : []);
    return [unblocked, ...this.#afterLockCall(sequence, nowMs)];
  }

  #afterLockCall(sequence: LockSequence, nowMs: number): readonly StatementEffect[] {
    if (this.#excludesLockWait) this.#untilMs = nowMs + this.#state.options.statementMs;
    if (sequence.open.length > 0) return NOTHING;
    const { settled, early } = sequence.endRound();
    for (const one of settled) {
      if (one.grant === undefined) (this.#rowStates ??= new Map()).set(keyName(one.key), "busy");
      else this.#granted(one, one.grant);
    }
    if (this.#isTooLarge) return [...this.#state.restoreLocks(early), ...done(TOO_LARGE)];
    const unlocks = this.#state.restoreLocks(early);
    if (this.#isIfFree && !sequence.isDone)
      return [...unlocks, ...this.#state.dropLocks(this.#lockPosition), ...done(DECLINED)];
    return [...unlocks, ...(sequence.isDone ? this.#locked() : this.#lockRound(sequence, nowMs))];
  }

  /** The tablet rejected the request. It is retried, except for statement/flush-when-full. */
  #noLock(sequence: LockSequence, call: LockCall, response: TabletResponse, nowMs: number): readonly StatementEffect[] {
    this.#lockTimeouts?.rejected(nowMs);
    if (response.type !== "unavailable" || response.why !== TOO_MANY_LOCKS) return NOTHING;
    const [state, statement] = [this.#state, this.#statement];
    // A lock in a run cannot be released, so a statement that may release its own starts again.
    const releasable = statement.type === "read" && this.#unlocksIfFound ? statement.keys.length : 0;
    if (state.locks.keys.length - releasable < FLUSHED_LOCKS_MIN)
      return sequence.postpone(call) ? this.#afterLockCall(sequence, nowMs) : NOTHING;
    const cancelled = this.cancelLockRequests();
    if (statement.type === "locked-read") return [...cancelled, ...done(DECLINED)];
    this.#interrupted = sequence;
    const unlocks = this.#unlocksIfFound ? state.dropLocks(this.#lockPosition) : state.releaseSpareLocks();
    return [...cancelled, ...unlocks, { type: "flush" }];
  }

  /** The values of earlier grants do not reflect the flushed writes, so the statement reads its keys. */
  #resume(sequence: LockSequence, nowMs: number): readonly StatementEffect[] {
    this.#found.clear();
    this.#foundBytes = 0;
    this.#lockTimeouts = undefined;
    if (this.#excludesLockWait) this.#untilMs = nowMs + this.#state.options.statementMs;
    if (this.#statement.type === "write" && this.#mayRestart) this.#isOutdated = true; // it may have no snapshot
    return this.#unlocksIfFound ? this.#execute(nowMs) : this.#lockRound(sequence, nowMs);
  }

  tick(nowMs: number): readonly StatementEffect[] {
    const stage = this.#stage;
    if (stage.type === "locking" && stage.timeouts.isOver(nowMs)) return fail(LOCK_TIMEOUT);
    const mayBeQueued = stage.type === "locking" && this.#excludesLockWait && !stage.sequence.isTryLock;
    if (mayBeQueued ? stage.timeouts.isNeverQueued : nowMs >= this.#untilMs) {
      return fail({ type: "aborted", why: { type: "statement-timeout" } });
    }
    switch (stage.type) {
      case "timing":
      case "scanning-ranges":
      case "computing":
        return NOTHING;
      case "locking":
        return stage.sequence.open.flatMap(({ call }) =>
          call.tick(nowMs).map((send) => stage.timeouts.withRestOfWait(send, nowMs)),
        );
      case "locked-read":
        return stage.run.tick(nowMs);
      case "proving":
        return stage.proof.call.tick(nowMs);
      case "validating":
      case "reading":
        return stage.call.tick(nowMs);
      case "scanning":
        return stage.scan.tick(nowMs);
    }
  }

  cancel(): readonly StatementEffect[] {
    return fail({ type: "aborted", why: { type: "statement-timeout" } });
  }

  /** Cancels pending lock requests, and releases their locks, because a grant may be in flight. */
  cancelLockRequests(): readonly (SendEffect | Extract<StatementEffect, { readonly type: "unblocked" }>)[] {
    const keys = this.pendingLocks;
    return [...keys.map((key) => ({ type: "unblocked", key }) as const), ...this.#state.restoreLocks(keys)];
  }
}
