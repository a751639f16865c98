/**
 * The row locks that a tablet's leader grants. A request waits here until it gets the lock, it times out, or its
 * gateway withdraws it.
 * Owns    lock requests, and the heartbeats of transactions. All of it is lost with the leader.
 * Leaves  holders and wait queues to `lock-table.ts`; checking at the commit whether a lock still counts to
 *         `validation.ts`.
 * Source  Gray, Lorie, Putzolu & Traiger 1976; timeouts: Gray & Reuter 1993, chapter 7.
 *
 * row-lock/intent-holds-key. A write in flight or an intent holds its key like a lock. The lock table checks for it
 *     whenever a lock on that key is requested. So a new leader misses no intent. A local commit holds its keys against
 *     all but the transactions that follow it (local-commit/early-release).
 * row-lock/current-value. A grant carries the newest applied version. So a request that does not follow local commits
 *     gets no grant while one of them writes the key, even if its transaction still has the lock from an earlier wait.
 * row-lock/one-response. Every request gets one response, also when the leader stops or the tablet loses the key.
 * row-lock/lost-lock. A lock is lost when its leader fails, and when its gateway is unresponsive. A planned change
 *     keeps it (`lock-handover.ts`). A transaction that relied on a lost lock cannot commit, except at SERIALIZABLE,
 *     which validates its reads anyway, if the lock guards no other keys (held-locks/guard-key).
 * row-lock/arbiter. A request with `isArbiter` for a key that has a value is a soft edge (deadlock/soft-edge). It waits
 *     because the holder may delete the key, but the holder may also have only locked it. In a cycle it is rejected
 *     with `exists`.
 *
 * Example for row-lock/lost-lock: T1 locks m, and then does nothing but write a. The leader of m's tablet dies, and T2
 * gets the lock of m from the new leader. If T1 could commit, both would have worked under "their" lock of m. But the
 * commit names the number of T1's grant, and the new leader does not know that number: T1 must retry.
 */

import { assert } from "../../base/assert.ts";
import { equalBytes } from "../../base/bytes.ts";
import type { Account } from "../../base/ledger.ts";
import { RenewedMap } from "../../base/renewed-map.ts";
import { TIMESTAMP_MAX, TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { containsKey, singleKeyRange } from "../../keyspace/key-range.ts";
import type { TabletState, Version } from "../../keyspace/tablet-state.ts";
import { keyOfName } from "../key-name.ts";
import { rankOf, ranksConflict } from "../lock-strength.ts";
import { sealedWriter } from "../runs/run-records.ts";
import type { Span } from "../runs/run-rows.ts";
import type {
  Guard,
  LockEpoch,
  LockedKey,
  LockedReadRequest,
  LockStrength,
  LockTerms,
  PartialUnlock,
  Rejection,
  RequestOf,
  RowLockRequest,
  TabletResponse,
  TabletWork,
  TransactionId,
} from "../tablet-protocol.ts";
import { TOO_MANY_LOCKS, type TxnLimits } from "../txn-limits.ts";
import type { InFlightWrite, InFlightWrites } from "./in-flight-writes.ts";
import { BEING_WRITTEN } from "./leader-responses.ts";
import {
  type HeldLock,
  type KeyFilter,
  LockTable,
  type RunHolder,
  type RunHolders,
  type WaitEdge,
} from "./lock-table.ts";
import { valueOf } from "./stored-value.ts";
import { TransactionHeartbeats } from "./transaction-heartbeats.ts";
import { hasIntentOf, intentOn, intentStrength } from "./transaction-records.ts";
import type { Blocker } from "./write-conflicts.ts";

export interface RowLocksPort {
  readonly state: TabletState;
  readonly inFlight: InFlightWrites;
  readonly limits: TxnLimits;
  /**
   * A timestamp that was taken when no other leader served these keys any more. Grants are numbered from here. A leader
   * grants less than one lock per microsecond, so no later leader begins below its numbers (lock-table/grant-number).
   */
  readonly low: Timestamp;
  readonly latin1: (bytes: Uint8Array) => string;
  /** run/is-lock */
  readonly runHolders: RunHolders;
  respond(id: number, response: TabletResponse): void;
  /** Called when the request has to wait. */
  blocked(id: number, transaction: TransactionId, by: readonly Blocker[]): void;
}

type RequestedLock = Pick<RowLockRequest, "transaction" | "key" | "strength"> & {
  readonly epoch?: LockEpoch | undefined;
  readonly terms?: LockTerms | undefined;
};
type Locked = Extract<TabletResponse, { readonly type: "locked" }>;
type RejectionReason = Extract<TabletResponse, { readonly type: "lock-rejected" }>["why"];

const NOT_DONE: TabletResponse = { type: "done" };
const NO_HEARTBEATS: TabletResponse = { type: "unavailable", why: "the transaction has sent no heartbeats" };
/** Listing a whole queue for each of its requests would take quadratic time. */
const BLOCKERS_MAX = 64;
/** Number of checks for holders without heartbeats per `lockTtlMs`. */
const CHECKS_PER_TTL = 6;
/** Ticks come at least every half second while locks are held. */
const PAUSED_MS = 1_000;
/** A heartbeat is remembered for this many times `lockTtlMs`. */
const HEARTBEAT_RETENTION = 20;

export class RowLocks {
  readonly #port: RowLocksPort;
  readonly #table: LockTable;
  readonly #heartbeats: TransactionHeartbeats;
  /** Requests that wait for their lock. */
  readonly #waiting = new RenewedMap<number, RowLockRequest>();
  /** local-commit/early-release: the transactions whose waiting request follows local commits, and a calling one. */
  readonly #following = new Set<TransactionId>();
  #calling: TransactionId | undefined;
  /** Time of the next check for holders without heartbeats. */
  #nextCheckMs = 0;
  #tickedMs = Number.NEGATIVE_INFINITY;

  constructor(port: RowLocksPort) {
    this.#port = port;
    this.#table = new LockTable({
      entriesMax: port.limits.locksMax,
      firstGrant: port.low + 1,
      runHolders: (name, except) => this.#otherHolders(name, except),
    });
    this.#heartbeats = new TransactionHeartbeats(port.limits.heartbeatsMax);
  }

  /** run/is-lock, row-lock/intent-holds-key */
  #otherHolders(name: string, except: TransactionId | undefined): readonly RunHolder[] {
    const { runHolders, inFlight } = this.#port;
    const runs = runHolders(name, except);
    const newest = inFlight.newest(name);
    const flight = (newest?.entry.local === undefined ? newest?.earlier : newest)?.entry;
    if (flight?.local === undefined || except === undefined || flight.transaction === except) return runs;
    if (!flight.local.isAbandoned && (except === this.#calling || this.#following.has(except))) return runs;
    return [...runs, { transaction: flight.transaction, rank: rankOf(inFlight.strengthOn(name) ?? "update") }];
  }

  /** lock-table/grant-number: a neighbour has become a part of the tablet. It served its keys until before `at`. */
  raiseLow(at: Timestamp): void {
    this.#table.raiseGrants(at);
  }

  /** Keys that are locked or waited for. */
  get size(): number {
    return this.#table.size;
  }

  /**
   * Returns the transactions that hold or wait for a lock. With `from`, those that hold a lock at or above this key.
   */
  transactions(from?: Uint8Array, isIgnored?: KeyFilter): Iterable<TransactionId> {
    const table = this.#table;
    return from === undefined ? table.transactions(isIgnored) : table.holdersFrom(this.#port.latin1(from), isIgnored);
  }

  get waiting(): number {
    return this.#waiting.size;
  }

  /** Returns the wait-for edges of transactions that have waited since `sinceMs` or longer. */
  edges(sinceMs: number): readonly WaitEdge[] {
    const arbiters = new Set<TransactionId>(); // searching the queue for every edge would take quadratic time
    for (const { transaction, isArbiter } of this.#waiting.values()) if (isArbiter === true) arbiters.add(transaction);
    return this.#table.edges(sinceMs).map((edge) => {
      if (!arbiters.has(edge.transaction)) return edge;
      return this.#softRequest(edge.transaction, edge.name) === undefined ? edge : { ...edge, isQueued: true };
    });
  }

  /** row-lock/arbiter: the id of the transaction's waiting request. */
  #softRequest(transaction: TransactionId, name: string): number | undefined {
    const id = this.#table.waiterOn(transaction, name);
    const request = id === undefined ? undefined : this.#waiting.get(id);
    return request?.isArbiter === true && this.#port.state.latest(request.key)?.value !== undefined ? id : undefined;
  }

  /** Grants the lock if that needs no wait. undefined: the transaction's locks are unchanged. */
  requestNow({ transaction, key, strength, epoch, terms }: RequestedLock, nowMs: number): Locked | undefined {
    const name = this.#port.latin1(key);
    if (!this.#acquireIfFree(transaction, key, name, strength, epoch, terms)) return undefined;
    this.#heartbeats.heartbeat(transaction, nowMs);
    return this.#lockedResponse(transaction, key, name);
  }

  #acquireIfFree(
    transaction: TransactionId,
    key: Uint8Array,
    name: string,
    strength: LockStrength,
    epoch?: LockEpoch,
    terms?: LockTerms,
  ): boolean {
    this.#pinWriter(key, name);
    if (this.#isAhead(transaction, name, strength)) return false;
    return this.#table.acquireIfFree(transaction, name, strength, epoch, terms?.account);
  }

  /** row-lock/current-value: whether the transaction has this lock only as the follower of a commit in flight. */
  #isAhead(transaction: TransactionId, name: string, strength: LockStrength): boolean {
    const isWritten = this.#port.inFlight.on(name) !== undefined && this.#table.covers(transaction, name, strength);
    return isWritten && this.#table.conflict(transaction, name, strength) !== undefined;
  }

  /** Stops at the first lock that is not free (lock-order/no-later-locks), or when the values fill the response. */
  tryLocks({ transaction, locks, epoch, terms }: RequestOf<"try-locks">, nowMs: number): TabletResponse {
    const { state, limits } = this.#port;
    const grants: Locked[] = [];
    let bytes = 0;
    for (const { key, strength } of locks) {
      if (bytes > limits.scanBytesMax || !containsKey(state.range, key)) break;
      const grant = this.requestNow({ transaction, key, strength, epoch, terms }, nowMs);
      if (grant === undefined) break;
      grants.push(grant);
      bytes += grant.value?.length ?? 0;
    }
    return { type: "grants", grants };
  }

  /** locked-read/one-leader and locked-read/existing-rows. Never waits. */
  lockAndRead(request: LockedReadRequest, nowMs: number): TabletResponse {
    const { transaction, guard, shared, keys, strength, witness, epoch, terms } = request;
    const { state, latin1 } = this.#port;
    if (shared !== undefined && !containsKey(state.range, shared)) return NOT_DONE;
    if (guard !== undefined && !this.#holds(guard)) return NOT_DONE;
    if (witness !== undefined && this.#table.grantOf(transaction, latin1(witness.key)) !== witness.grant)
      return NOT_DONE;
    const found: Version[] = [];
    for (const key of keys) {
      const newest = containsKey(state.range, key) ? state.latest(key) : undefined;
      if (newest?.value === undefined) return NOT_DONE;
      if (strength === "key-share" && this.#hasWriter(transaction, key)) return NOT_DONE;
      found.push(newest);
    }
    const first = shared && this.requestNow({ transaction, key: shared, strength: "key-share", epoch, terms }, nowMs);
    if (shared === undefined) this.#heartbeats.heartbeat(transaction, nowMs);
    else if (first === undefined) return NOT_DONE;
    let isFree = true; // lock-order/no-later-locks
    const rows = keys.map((key, i) => {
      const name = latin1(key);
      isFree &&= this.#acquireIfFree(transaction, key, name, strength, epoch, terms);
      return isFree ? this.#lockedResponse(transaction, key, name, found[i]) : undefined;
    });
    return { type: "locked-values", shared: first, rows, isProved: false };
  }

  /** `key-share` does not exclude a writer, whose commit may have its timestamp or be acknowledged already. */
  #hasWriter(transaction: TransactionId, key: Uint8Array): boolean {
    const name = this.#port.latin1(key);
    this.#pinWriter(key, name);
    return this.#table.conflict(transaction, name, "share") !== undefined;
  }

  /** An intent may belong to a transaction that has been acknowledged already. */
  #holds({ key, value }: Guard): boolean {
    const { state, inFlight, latin1 } = this.#port;
    if (!containsKey(state.range, key)) return false;
    if (intentOn(state, key) !== undefined || inFlight.on(latin1(key)) !== undefined) return false;
    if (state.runs.length > 0 && sealedWriter(state, singleKeyRange(key), TIMESTAMP_MAX, undefined) !== undefined)
      return false;
    const newest = state.latest(key)?.value;
    return newest !== undefined && equalBytes(valueOf(newest), value);
  }

  request(id: number, request: RowLockRequest, nowMs: number): void {
    const { transaction, key, strength, waitMs, turnMs, epoch = 0 } = request;
    this.#heartbeats.heartbeat(transaction, nowMs);
    const name = this.#port.latin1(key);
    this.#pinWriter(key, name);
    if (this.#isAhead(transaction, name, strength)) return this.#port.respond(id, BEING_WRITTEN);
    const replaced: number[] = [];
    const [untilMs, account] = [nowMs + waitMs, request.terms?.account];
    const requested = { id, transaction, name, strength, sinceMs: nowMs, untilMs, turnMs, epoch, account };
    const reply = this.#table.acquire(requested, replaced);
    // The sender has abandoned the replaced request, or already got this response before it retried.
    for (const each of replaced) if (this.#waiting.delete(each)) this.#port.respond(each, { type: "unknown" });
    if (reply === "full") return this.#port.respond(id, { type: "unavailable", why: TOO_MANY_LOCKS });
    if (reply === "granted") return this.#port.respond(id, this.#lockedResponse(transaction, key, name));
    this.#waiting.set(id, request);
    if (waitMs <= 0) return this.#reject(id, "timeout");
    const intent = intentOn(this.#port.state, key);
    const by = this.#table.blockers(id, BLOCKERS_MAX).map((holder) => {
      return { transaction: holder, key, anchor: intent?.transaction === holder ? intent.anchor : undefined };
    });
    this.#port.blocked(id, transaction, by);
  }

  unlock(transaction: TransactionId, keys: readonly Uint8Array[], partial?: PartialUnlock): void {
    for (const key of keys) {
      const dropped: number[] = [];
      const granted = this.#table.release(transaction, this.#port.latin1(key), dropped, partial);
      for (const each of dropped) this.#respondRejected(each, "timeout", []);
      this.#granted(granted);
    }
  }

  overtake(transaction: TransactionId, key: Uint8Array): void {
    const name = this.#port.latin1(key);
    this.#granted(this.#table.overtake(transaction, name));
    const soft = this.#softRequest(transaction, name);
    if (soft !== undefined) this.#reject(soft, "exists");
  }

  /** Cancels a request whose response is no longer needed. */
  cancel(id: number): void {
    this.#waiting.delete(id);
    this.#granted(this.#table.cancel(id));
  }

  /**
   * row-lock/lost-lock: checks the locks of a commit. Rejects it if another transaction now holds a conflicting lock,
   * or if a lock was lost in between.
   */
  rejectionOf(transaction: TransactionId, { locks }: TabletWork): Rejection | undefined {
    for (const { key, strength, grant } of locks) {
      const name = this.#port.latin1(key);
      const holder = this.#table.conflict(transaction, name, strength);
      if (holder !== undefined) return { type: "intent", key, holder };
      if (grant !== undefined && this.#table.grantOf(transaction, name) !== grant) return { type: "changed", key };
    }
    return undefined;
  }

  /**
   * A write without a lock is rejected if another transaction holds a lock on the key: it locked the key first, and may
   * have waited for it.
   */
  rejectionOfWrites(transaction: TransactionId, writes: readonly InFlightWrite[]): Rejection | undefined {
    for (const { key, name, strength } of writes) {
      const holder = this.#table.conflict(transaction, name, strength);
      if (holder !== undefined) return { type: "intent", key, holder };
    }
    return undefined;
  }

  // Local transactions

  /** Grants the lock if that needs no wait, and returns its number. */
  acquireLocally(
    transaction: TransactionId,
    key: Uint8Array,
    name: string,
    strength: LockStrength,
    epoch: LockEpoch,
    account?: Account,
  ): number | "locked" | "full" {
    const table = this.#table;
    this.#pinWriter(key, name);
    this.#calling = transaction;
    const isGranted = table.acquireIfFree(transaction, name, strength, epoch, account);
    this.#calling = undefined;
    const grant = isGranted ? table.grantOf(transaction, name) : undefined;
    return grant ?? (table.isFull(transaction, account) ? "full" : "locked");
  }

  /** Another transaction that holds the key, apart from local commits that have released their locks. */
  localConflict(
    transaction: TransactionId,
    key: Uint8Array,
    name: string,
    strength: LockStrength,
  ): TransactionId | undefined {
    this.#pinWriter(key, name);
    this.#calling = transaction;
    const holder = this.#table.conflict(transaction, name, strength);
    this.#calling = undefined;
    return holder;
  }

  setFollowing(transaction: TransactionId, follows: boolean): void {
    if (follows) this.#following.add(transaction);
    else this.#following.delete(transaction);
  }

  covers(transaction: TransactionId, name: string, strength: LockStrength): boolean {
    return this.#table.covers(transaction, name, strength);
  }

  /** lock-table/grant-number: whether the transaction has held the lock continuously. */
  isHeld(transaction: TransactionId, { key, strength, grant }: LockedKey): boolean {
    return grant !== undefined && this.#table.covers(transaction, this.#port.latin1(key), strength, grant);
  }

  isAwaited(transaction: TransactionId): boolean {
    return this.#table.isAwaited(transaction);
  }

  /** Whether a request waits that does not follow local commits. */
  get hasGeneralWaiters(): boolean {
    if (this.#waiting.size === 0) return false;
    for (const { transaction } of this.#waiting.values()) if (!this.#following.has(transaction)) return true;
    return false;
  }

  /** A local commit that wrote the key has ended. */
  writerEnded(name: string): void {
    this.#granted(this.#table.serve(name));
  }

  // Writes

  /**
   * These writes are in flight from now on. Keys without locks are not entered: a later lock request finds the write
   * (row-lock/intent-holds-key).
   */
  wrote(transaction: TransactionId, writes: readonly InFlightWrite[]): void {
    for (const { name, strength } of writes) if (this.#table.has(name)) this.#table.pin(transaction, name, strength);
  }

  has(name: string): boolean {
    return this.#table.has(name);
  }

  /** The write has ended, and is not an intent. */
  unpin(transaction: TransactionId, name: string): void {
    this.#granted(this.#table.unpin(transaction, name));
  }

  /** The transaction has ended in this tablet: its locks are released. Keys with an intent stay locked. */
  free(transaction: TransactionId): void {
    this.#heartbeats.forget(transaction);
    this.#granted(this.#table.releaseAll(transaction));
  }

  /** leader-runs/respects-locks */
  heldByOthers(transaction: TransactionId, { from, to }: Span): ReturnType<LockTable["heldByOthers"]> {
    return this.#table.heldByOthers(transaction, this.#port.latin1(from), this.#port.latin1(to));
  }

  /** Called when a run or a flush in flight may have released keys. */
  runsReleased(): void {
    this.#granted(this.#table.serveAll());
  }

  // Heartbeats

  heartbeat(transaction: TransactionId, nowMs: number): void {
    this.#heartbeats.heartbeat(transaction, nowMs);
  }

  heartbeatAgeMs(transaction: TransactionId, nowMs: number): number {
    return this.#heartbeats.heartbeatAgeMs(transaction, nowMs);
  }

  /**
   * Called when the transaction is decided. Its heartbeats are no longer needed, and its intents here may have become
   * versions.
   */
  decided(transaction: TransactionId): void {
    this.#heartbeats.forget(transaction);
    const { inFlight, state } = this.#port;
    for (const name of this.#table.namesOf(transaction)) {
      const isWritten = hasIntentOf(state, transaction, keyOfName(name));
      if (!isWritten && inFlight.on(name)?.transaction !== transaction) this.unpin(transaction, name);
    }
  }

  tick(nowMs: number): void {
    for (const { id } of this.#table.expired(nowMs)) this.#reject(id, "timeout");
    // After a pause of the whole process, heartbeats that arrived meanwhile are still unread, so no gateway counts as
    // unresponsive.
    if (nowMs - this.#tickedMs > PAUSED_MS) this.#nextCheckMs = Math.max(this.#nextCheckMs, nowMs + PAUSED_MS);
    this.#tickedMs = nowMs;
    if (nowMs < this.#nextCheckMs) return;
    const { lockTtlMs } = this.#port.limits;
    this.#nextCheckMs = nowMs + lockTtlMs / CHECKS_PER_TTL;
    for (const transaction of this.#table.transactions()) {
      if (this.#heartbeats.heartbeatAgeMs(transaction, nowMs) >= lockTtlMs) this.#releaseExpired(transaction);
    }
    this.#heartbeats.forgetExpired(nowMs - HEARTBEAT_RETENTION * lockTtlMs);
  }

  // Handover, shutdown and loss of keys

  held(): ReturnType<LockTable["hints"]> {
    return this.#table.hints();
  }

  /** voted/until-resolved: the follower of a commit that the last leader could not resolve loses its lock. */
  adopt(name: string, lock: HeldLock, nowMs: number): void {
    const intent = intentOn(this.#port.state, keyOfName(name));
    const isOthers = intent !== undefined && intent.transaction !== lock.transaction;
    if (isOthers && ranksConflict(lock.rank, rankOf(intentStrength(intent)))) return;
    this.#table.adopt(name, lock);
    this.#heartbeats.heartbeat(lock.transaction, nowMs);
  }

  /** These keys are not served here any more: their locks are dropped, and waiting requests get the response `why`. */
  forget(isRemoved: (name: string) => boolean, why: TabletResponse): void {
    for (const id of this.#table.forget(isRemoved)) if (this.#waiting.delete(id)) this.#port.respond(id, why);
  }

  /** row-lock/one-response. The last request goes first, so that no cancellation grants a later one. */
  stop(why: TabletResponse): void {
    for (const id of this.#table.lastWaitersFirst()) {
      this.#table.cancel(id);
      this.#port.respond(id, why);
    }
    this.#waiting.clear();
  }

  /**
   * Releases the locks of an unresponsive transaction. What it has prepared stays. Its waiting requests have not timed
   * out, so a gateway that was only paused sends them again, as after a change of the leader.
   */
  #releaseExpired(transaction: TransactionId): void {
    for (const { id } of this.#table.waitingOf(transaction)) {
      if (this.#waiting.has(id)) this.#port.respond(id, NO_HEARTBEATS);
      this.cancel(id);
    }
    this.free(transaction);
  }

  /** row-lock/intent-holds-key */
  #pinWriter(key: Uint8Array, name: string): void {
    const { inFlight, state } = this.#port;
    const slot = inFlight.newest(name);
    if (slot !== undefined && slot.entry.local === undefined)
      this.#table.pin(slot.entry.transaction, name, slot.write.strength);
    const intent = intentOn(state, key);
    // voted/locks-pass-on
    if (intent !== undefined && inFlight.ofTransaction(intent.transaction)?.local === undefined)
      this.#table.pin(intent.transaction, name, intentStrength(intent));
  }

  #lockedResponse(
    transaction: TransactionId,
    key: Uint8Array,
    name = this.#port.latin1(key),
    newest = this.#port.state.latest(key),
  ): Locked {
    const grant = this.#table.grantOf(transaction, name);
    assert(grant !== undefined, "a lock that was granted is held", { transaction });
    const value = newest?.value === undefined ? undefined : valueOf(newest.value);
    return { type: "locked", seen: newest?.timestamp ?? TIMESTAMP_ZERO, value, grant };
  }

  #reject(id: number, why: RejectionReason): void {
    const holders = this.#table.blockers(id, BLOCKERS_MAX);
    const granted = this.#table.cancel(id);
    this.#respondRejected(id, why, holders);
    this.#granted(granted);
  }

  #respondRejected(id: number, why: RejectionReason, holders: readonly TransactionId[]): void {
    if (this.#waiting.delete(id)) this.#port.respond(id, { type: "lock-rejected", why, holders });
  }

  #granted(ids: readonly number[]): void {
    for (const id of ids) {
      const request = this.#waiting.get(id);
      assert(request !== undefined, "a lock is granted to a request that waits", { id });
      this.#waiting.delete(id);
      this.#port.respond(id, this.#lockedResponse(request.transaction, request.key));
    }
  }
}
