/**
 * Row locks of one tablet, in the memory of its leader: holders and wait queues.
 * Owns    lock strengths, first come first served, upgrades, and two kinds of holding. A *hint* is a lock that a
 *         statement took; it is lost if the leader fails. A *pin* stands for a write in flight or an intent.
 * Leaves  whether a lock still counts at the commit to `validation.ts`: prepare checks it, so safety does not depend on
 *         hints.
 * Source  Gray, Lorie, Putzolu & Traiger 1976 (the granted group and the queue of a lock; conversions before new
 *         requests).
 *
 * lock-table/no-conflict. Two transactions never hold conflicting strengths of one key.
 * lock-table/fifo. Requests are served in FIFO order: a request waits if it conflicts with a holder, or with an earlier
 *     request that still waits.
 *     Only an upgrade goes before requests of transactions that hold nothing, because these may wait for what the
 *     upgrading transaction holds. The other exceptions are `overtake`, which resolves a deadlock, and the next rule.
 * lock-table/yields. A request with `turnMs` blocks no other while a transaction that blocked it on arrival still does.
 *     Then its turn begins: it blocks later requests like any other, and expires after `turnMs`
 *     (design/sql.md#table-locks).
 * lock-table/grants-eagerly. What can be granted is granted: after each step, every waiting request conflicts with a
 *     holder or an earlier request.
 * lock-table/pin-stays. A pin ends only by `unpin`, whatever happens to the hints of its transaction.
 * lock-table/grant-number. A hint keeps its number until it ends, and no other hint ever has that number. So a
 *     transaction that still has the number has held the lock continuously.
 * lock-table/retry-keeps-place. A retry of a waiting request takes the queue position of the original. Otherwise it
 *     would wait for the requests behind the original, which wait for its transaction as soon as the original is
 *     granted and the response is lost.
 * lock-table/reserve. Transactions with few locks may exceed `entriesMax`, the smallest the most. So a client with a
 *     few dozen large transactions, or a few hundred of medium size, does not stop the ordinary ones of others.
 * lock-table/user-share. Locks are charged to the user of their transaction, on whichever node it runs. A user leaves
 *     room under each of these limits (ledger/leaves-room), and one who holds little has the highest. So the
 *     transactions of a user at the limit flush or wait (statement/flush-when-full), and those of others do not.
 * lock-table/unlock-epoch. A partial unlock does not affect a lock that its transaction has requested after sending it,
 *     in whatever order and however often the two messages arrive.
 * lock-table/short-scans. A grant, a release and a new request read a queue only as far as they can affect it, so
 *     thousands of transactions that wait for one key do not slow the leader down.
 *
 * Example for lock-table/fifo: T1 holds `share` of a, T2 waits for `update`. T3 requests `share`, which T1's lock would
 * allow. T3 waits behind T2: otherwise a stream of readers could starve T2. T1 requests `update`: it goes before
 * T2, because T2 waits for T1.
 */

import { assert } from "../../base/assert.ts";
import { type Account, isWithinShare } from "../../base/ledger.ts";
import { RenewedMap } from "../../base/renewed-map.ts";
import { combineRanks, rankCovers, rankOf, ranksConflict, type StrengthRank } from "../lock-strength.ts";
import type { LockEpoch, LockStrength, PartialUnlock, TransactionId } from "../tablet-protocol.ts";

export interface LockTableOptions {
  /** Maximum number of hints and waiting requests. Pins are bounded by the number of writes. */
  readonly entriesMax: number;
  /** Hints are numbered from here: above all numbers of earlier lock tables. */
  readonly firstGrant?: number;
  /** The holders of a key that the table does not store. When one ends, the caller calls `serve` or `serveAll`. */
  readonly runHolders?: RunHolders;
}

export type RunHolders = (name: string, except?: TransactionId) => readonly RunHolder[];

/** run/is-lock */
export interface RunHolder {
  readonly transaction: TransactionId;
  readonly rank: StrengthRank;
}

export interface LockRequest {
  /** A unique request id. */
  readonly id: number;
  readonly transaction: TransactionId;
  /** The key, one character per byte. */
  readonly name: string;
  readonly strength: LockStrength;
  /** When the wait ends, on the leader's monotonic clock. */
  readonly untilMs: number;
  readonly sinceMs: number;
  readonly epoch?: LockEpoch;
  readonly account?: Account | undefined;
  /** lock-table/yields */
  readonly turnMs?: number | undefined;
}

/** Receives a key with one character per byte. */
export type KeyFilter = (name: string) => boolean;

export type LockReply = "granted" | "waiting" | "full";

export interface WaitEdge {
  readonly transaction: TransactionId;
  /** The conflicting holders or, if there are none, the conflicting requests that are ahead in the queue. */
  readonly holders: readonly TransactionId[];
  /** No holder conflicts. */
  readonly isQueued: boolean;
  readonly name: string;
  readonly sinceMs: number;
}

/** A hint, as it passes to another lock table. */
export interface HeldLock {
  readonly transaction: TransactionId;
  readonly rank: StrengthRank;
  readonly grant: number;
  readonly epoch: LockEpoch;
}

/** -1: not held. */
type MaybeRank = StrengthRank;

interface Holder {
  readonly transaction: TransactionId;
  /** Number of the present hint, or of the last one. */
  grant: number;
  hint: MaybeRank;
  pin: MaybeRank;
  /** lock-table/unlock-epoch: the epoch of the latest granted request. */
  epoch: LockEpoch;
}

interface Waiter extends LockRequest {
  /** Those of the latest retry. */
  id: number;
  epoch?: LockEpoch;
  readonly rank: StrengthRank;
  readonly lock: Lock;
  /** lock-table/yields: the blockers on arrival. undefined: the request does not yield, or its turn has begun. */
  yieldsTo?: ReadonlySet<TransactionId> | undefined;
  /** Set by the first call of `expired` in its turn. */
  turnEndMs?: number | undefined;
}

interface Lock {
  readonly name: string;
  /** Nearly always one, and each new request is compared with all of them anyway. */
  holders: Holder[];
  /** In the order in which they will be served. */
  readonly waiters: Waiter[];
  /** lock-table/short-scans: their number for each rank that occurs. Created by the first one. */
  ranks: Map<StrengthRank, number> | undefined;
  /** The number of those with `turnMs`. */
  turns: number;
}

/** lock-table/user-share */
interface Balance {
  readonly account: Account;
  keys: number;
}

/** The keys that a transaction holds. */
interface Holdings {
  readonly locks: Set<Lock>;
  /** undefined: it has no user, or has only pins and adopted locks. */
  balance: Balance | undefined;
}

/** lock-table/user-share: of `entriesMax`. */
const LITTLE_SHARE = 1 / 64;

/** lock-table/reserve: a transaction with at most this share of `entriesMax` may fill that many times `entriesMax`. */
const RESERVES = [
  { share: 1 / 4_000, factor: 3 },
  { share: 1 / 400, factor: 2 },
] as const;

const held = ({ hint, pin }: Holder): MaybeRank => combineRanks(hint, pin);

function holderOf(lock: Lock | undefined, transaction: TransactionId): Holder | undefined {
  if (lock !== undefined) for (const holder of lock.holders) if (holder.transaction === transaction) return holder;
  return undefined;
}

/** Whether it is another transaction's, and conflicts with `rank`. */
const excludes = (holder: Holder, transaction: TransactionId, rank: StrengthRank): boolean =>
  holder.transaction !== transaction && ranksConflict(held(holder), rank);

const isInLine = ({ yieldsTo }: Waiter): boolean => yieldsTo === undefined;

/** Whether a later request for `rank` has to wait behind it. */
const blocks = (waiter: Waiter, rank: StrengthRank): boolean => isInLine(waiter) && ranksConflict(waiter.rank, rank);

export class LockTable {
  readonly #entriesMax: number;
  readonly #runHolders: RunHolders;
  readonly #locks = new RenewedMap<string, Lock>();
  readonly #held = new RenewedMap<TransactionId, Holdings>();
  /** Only of users who hold a key. */
  readonly #balances = new RenewedMap<Account, Balance>();
  readonly #waiters = new RenewedMap<number, Waiter>();
  /** The same requests, by transaction. */
  readonly #waits = new RenewedMap<TransactionId, readonly Waiter[]>();
  #hints = 0;
  #nextGrant: number;

  constructor({ entriesMax, firstGrant = 1, runHolders = () => NO_RUNS }: LockTableOptions) {
    this.#runHolders = runHolders;
    this.#entriesMax = entriesMax;
    this.#nextGrant = firstGrant;
  }

  /** Hints and waiting requests. */
  get entries(): number {
    return this.#hints + this.#waiters.size;
  }

  /** Keys that are held or waited for. */
  get size(): number {
    return this.#locks.size;
  }

  /**
   * A transaction may request a lock that it already holds, or a stronger one. `full`: nothing was done. `replaced`
   * receives the id of the request that this one replaces (lock-table/retry-keeps-place).
   */
  acquire(request: LockRequest, replaced: number[] = []): LockReply {
    assert(!this.#waiters.has(request.id), "a lock request's number is its own", { id: request.id });
    const rank = rankOf(request.strength);
    const lock = this.#locks.get(request.name);
    const own = holderOf(lock, request.transaction);
    const { epoch = 0 } = request;
    if (own !== undefined && rankCovers(own.hint, rank)) {
      own.epoch = Math.max(own.epoch, epoch);
      return "granted";
    }
    const before = this.#waitersOf(request.transaction, lock).find((waiter) => waiter.rank === rank);
    if (before !== undefined) {
      replaced.push(before.id);
      this.#waiters.delete(before.id);
      this.#waiters.set(request.id, before);
      before.id = request.id;
      before.epoch = Math.max(epoch, before.epoch ?? 0);
      return "waiting";
    }
    if (this.isFull(request.transaction, request.account) && (own === undefined || own.hint < 0)) return "full";
    return this.#enqueue(lock ?? this.#lock(request.name), request, rank);
  }

  /** lock-table/reserve, lock-table/user-share */
  isFull(transaction: TransactionId, account?: Account): boolean {
    const { entries } = this;
    const max = this.#entriesMax;
    if (2 * entries < max) return false;
    const own = (this.#held.get(transaction)?.locks.size ?? 0) + 1;
    const ofUser = account === undefined ? 0 : (this.#balances.get(account)?.keys ?? 0) + 1;
    const isLittle = account !== undefined && ofUser <= LITTLE_SHARE * max;
    const factor = RESERVES.find(({ share }) => isLittle || own <= share * max)?.factor ?? 1;
    return !isWithinShare(ofUser, entries + 1, factor * max);
  }

  #enqueue(lock: Lock, request: LockRequest, rank: StrengthRank): LockReply {
    const runs = lock.waiters.length === 0 ? NO_RUNS : this.#runHolders(lock.name); // only the position depends on them
    const run = runs.find(({ transaction }) => transaction === request.transaction);
    const isUpgrade = run !== undefined || holderOf(lock, request.transaction) !== undefined;
    const isHeld = run !== undefined && rankCovers(run.rank, rank);
    const position = isHeld ? 0 : isUpgrade ? firstWithoutHold(lock) : lock.waiters.length;
    if (this.#isFree(lock, request.transaction, rank, position)) {
      this.#hold(lock, request.transaction, rank, request.epoch, request.account);
      return "granted";
    }
    const waiter: Waiter = { ...request, rank, lock };
    lock.waiters.splice(position, 0, waiter);
    this.#waiters.set(request.id, waiter);
    this.#waits.set(waiter.transaction, [...(this.#waits.get(waiter.transaction) ?? []), waiter]);
    count(waiter, 1);
    if (request.turnMs !== undefined) waiter.yieldsTo = new Set(this.blockers(request.id));
    return "waiting";
  }

  /**
   * Like `acquire`, but succeeds only if the transaction holds the lock, or the key has no waiter and no conflicting
   * holder. False: nothing was done.
   */
  acquireIfFree(
    transaction: TransactionId,
    name: string,
    strength: LockStrength,
    epoch: LockEpoch = 0,
    account?: Account,
  ): boolean {
    const rank = rankOf(strength);
    const lock = this.#locks.get(name);
    const own = holderOf(lock, transaction);
    if (own !== undefined && rankCovers(own.hint, rank)) {
      own.epoch = Math.max(own.epoch, epoch);
      return true;
    }
    if (this.isFull(transaction, account)) return false;
    if (lock !== undefined && (lock.waiters.some(isInLine) || !this.#isFree(lock, transaction, rank, 0))) return false;
    if (lock === undefined && this.#conflictingRuns(name, transaction, rank).length > 0) return false;
    this.#hold(lock ?? this.#lock(name), transaction, rank, epoch, account);
    return true;
  }

  /**
   * Releases or downgrades a hint, and removes the transaction's own waiting requests for the key (`dropped`). Returns
   * the requests that are granted by it.
   */
  release(
    transaction: TransactionId,
    name: string,
    dropped: number[] = [],
    partial?: PartialUnlock,
  ): readonly number[] {
    const lock = this.#locks.get(name);
    if (lock === undefined) return NONE;
    // lock-table/unlock-epoch
    const isEarlier = (epoch: LockEpoch = 0): boolean => partial === undefined || epoch < partial.epoch;
    const own = holderOf(lock, transaction);
    if (own !== undefined && isEarlier(own.epoch)) {
      if (partial?.keep === undefined) this.#dropHint(lock, transaction);
      else if (rankCovers(own.hint, rankOf(partial.keep))) own.hint = rankOf(partial.keep);
      // The lock to keep was lost. The hint comes from a later request, and blocks others that the gateway would not.
      else if (!rankCovers(rankOf(partial.keep), own.hint)) this.#dropHint(lock, transaction);
    }
    for (const waiter of this.#waitersOf(transaction, lock)) {
      if (!isEarlier(waiter.epoch)) continue;
      this.#removeWaiter(waiter);
      dropped.push(waiter.id);
    }
    return this.#serve(lock);
  }

  /** Grants the transaction's waiting request out of order, unless a holder conflicts. Returns the request. */
  overtake(transaction: TransactionId, name: string): readonly number[] {
    const [waiter] = this.#waitersOf(transaction, this.#locks.get(name));
    if (waiter === undefined || !this.#isFree(waiter.lock, transaction, waiter.rank, 0)) return NONE;
    this.#removeWaiter(waiter);
    this.#hold(waiter.lock, transaction, waiter.rank, waiter.epoch, waiter.account);
    return [waiter.id, ...this.#serve(waiter.lock)];
  }

  /** Releases all hints of a transaction. Returns the requests that are granted by it. */
  releaseAll(transaction: TransactionId): readonly number[] {
    const locks = this.#held.get(transaction)?.locks;
    if (locks === undefined) return NONE;
    let granted: number[] | undefined;
    for (const lock of this.#waiters.size === 0 ? locks : [...locks]) {
      this.#dropHint(lock, transaction);
      if (lock.waiters.length === 0) this.#serve(lock);
      else granted = (granted ?? []).concat(this.#serve(lock));
    }
    return granted ?? NONE;
  }

  /** Holds the key for a write. No other holder may conflict: the leader has checked that before. */
  pin(transaction: TransactionId, name: string, strength: LockStrength): void {
    const lock = this.#lock(name);
    const rank = rankOf(strength);
    const other = lock.holders.find((holder) => excludes(holder, transaction, rank))?.transaction;
    assert(other === undefined, "lock-table/no-conflict: a pin conflicts with nobody", { transaction, other });
    const own = this.#holder(lock, transaction);
    own.pin = combineRanks(own.pin, rank);
  }

  /** Ends a pin; a hint of the transaction stays. Returns the requests that are granted by it. */
  unpin(transaction: TransactionId, name: string): readonly number[] {
    const lock = this.#locks.get(name);
    const own = holderOf(lock, transaction);
    if (lock === undefined || own === undefined || own.pin < 0) return NONE;
    own.pin = -1;
    this.#settle(lock, own);
    return this.#serve(lock);
  }

  /** A holder that the table does not store has released the key. Returns the requests that are granted by it. */
  serve(name: string): readonly number[] {
    const lock = this.#waiters.size === 0 ? undefined : this.#locks.get(name);
    return lock === undefined ? NONE : this.#serve(lock);
  }

  /** Whether a request waits for a key that the transaction holds. */
  isAwaited(transaction: TransactionId): boolean {
    if (this.#waiters.size === 0) return false;
    for (const { waiters } of this.#held.get(transaction)?.locks ?? []) if (waiters.length > 0) return true;
    return false;
  }

  /** Whether the transaction has a hint that is at least this strong, and with `grant` has that number. */
  covers(transaction: TransactionId, name: string, strength: LockStrength, grant?: number): boolean {
    const holder = holderOf(this.#locks.get(name), transaction);
    return (
      holder !== undefined && rankCovers(holder.hint, rankOf(strength)) && (grant ?? holder.grant) === holder.grant
    );
  }

  /** Runs have released keys. Returns the requests that are granted by it. */
  serveAll(): readonly number[] {
    return [...new Set([...this.#waiters.values()].map(({ lock }) => lock))].flatMap((lock) => this.#serve(lock));
  }

  /** The keys in [from, to) that other transactions hold, except by their runs. */
  *heldByOthers(transaction: TransactionId, from: string, to: string): Iterable<readonly [string, StrengthRank]> {
    for (const [other, { locks }] of this.#held) {
      if (other === transaction) continue;
      for (const lock of locks) {
        const { name } = lock;
        const holder = name >= from && name < to ? holderOf(lock, other) : undefined;
        if (holder !== undefined) yield [name, held(holder)];
      }
    }
  }

  /** Removes a waiting request, if it is still there. Returns the requests that are granted by it. */
  cancel(id: number): readonly number[] {
    const waiter = this.#waiters.get(id);
    if (waiter === undefined) return NONE;
    this.#removeWaiter(waiter);
    return this.#serve(waiter.lock);
  }

  /** The key is held or waited for. */
  has(name: string): boolean {
    return this.#locks.has(name);
  }

  isWaiting(id: number): boolean {
    return this.#waiters.has(id);
  }

  /** Returns the waiting requests that have timed out, without removing them. */
  expired(nowMs: number): readonly LockRequest[] {
    if (this.#waiters.size === 0) return [];
    return [...this.#waiters.values()].filter((waiter) => {
      if (waiter.turnMs !== undefined && isInLine(waiter)) waiter.turnEndMs ??= nowMs + waiter.turnMs;
      return Math.min(waiter.untilMs, waiter.turnEndMs ?? waiter.untilMs) <= nowMs;
    });
  }

  /** The id of the transaction's first waiting request for the key. */
  waiterOn(transaction: TransactionId, name: string): number | undefined {
    return this.#waitersOf(transaction, this.#locks.get(name))[0]?.id;
  }

  /** The ids of all waiting requests, from the end of each queue to its head. */
  lastWaitersFirst(): readonly number[] {
    const locks = new Set([...this.#waiters.values()].map(({ lock }) => lock));
    return [...locks].flatMap(({ waiters }) => waiters.map(({ id }) => id).reverse());
  }

  waitingOf(transaction: TransactionId): readonly LockRequest[] {
    return this.#waits.get(transaction) ?? NO_WAITERS;
  }

  /** In the order of the queue. */
  #waitersOf(transaction: TransactionId, lock: Lock | undefined): readonly Waiter[] {
    if (lock === undefined || lock.waiters.length === 0) return NO_WAITERS;
    const own = this.#waits.get(transaction)?.filter((waiter) => waiter.lock === lock);
    return own?.sort((a, b) => lock.waiters.indexOf(a) - lock.waiters.indexOf(b)) ?? NO_WAITERS;
  }

  /** The keys that the transaction holds. */
  namesOf(transaction: TransactionId): readonly string[] {
    const locks = this.#held.get(transaction)?.locks;
    return locks === undefined ? NO_NAMES : [...locks].map(({ name }) => name);
  }

  /** All transactions that hold or wait. With `isIgnored`, for at least one other key. */
  transactions(isIgnored?: KeyFilter): Iterable<TransactionId> {
    const all = new Set(isIgnored === undefined ? this.#held.keys() : this.holdersFrom("", isIgnored));
    for (const { transaction, name } of this.#waiters.values()) if (isIgnored?.(name) !== true) all.add(transaction);
    return all;
  }

  /** Returns the transactions that hold a key at or above `from`. */
  holdersFrom(from: string, isIgnored?: KeyFilter): readonly TransactionId[] {
    const found: TransactionId[] = [];
    for (const [transaction, { locks }] of this.#held) {
      for (const { name } of locks) {
        if (name < from || isIgnored?.(name) === true) continue;
        found.push(transaction);
        break;
      }
    }
    return found;
  }

  /** Another transaction whose hold conflicts with `strength`; undefined: none. */
  conflict(transaction: TransactionId, name: string, strength: LockStrength): TransactionId | undefined {
    const lock = this.#locks.get(name);
    const rank = rankOf(strength);
    if (lock !== undefined)
      for (const holder of lock.holders) if (excludes(holder, transaction, rank)) return holder.transaction;
    return this.#conflictingRuns(name, transaction, rank)[0];
  }

  #conflictingRuns(name: string, transaction: TransactionId, rank: StrengthRank): readonly TransactionId[] {
    const runs = this.#runHolders(name, transaction);
    if (runs.length === 0) return NO_TRANSACTIONS;
    return runs.flatMap((run) => (ranksConflict(run.rank, rank) ? [run.transaction] : []));
  }

  /** lock-table/grant-number: numbers up to `grant` may have been issued for keys that this table did not have. */
  raiseGrants(grant: number): void {
    this.#nextGrant = Math.max(this.#nextGrant, grant + 1);
  }

  /** lock-table/grant-number: the number of the transaction's hint; undefined: it holds none. */
  grantOf(transaction: TransactionId, name: string): number | undefined {
    const holder = holderOf(this.#locks.get(name), transaction);
    return holder === undefined || holder.hint < 0 ? undefined : holder.grant;
  }

  /** The strength of the transaction's hint and pin, as a rank. */
  holds(transaction: TransactionId, name: string): { readonly hint: number; readonly pin: number } | undefined {
    const holder = holderOf(this.#locks.get(name), transaction);
    return holder === undefined ? undefined : { hint: holder.hint, pin: holder.pin };
  }

  /** The transactions that a waiting request waits for: all holders, and earlier requests up to `max` in total. */
  blockers(id: number, max: number = Number.POSITIVE_INFINITY): readonly TransactionId[] {
    const waiter = this.#waiters.get(id);
    if (waiter === undefined) return [];
    const { lock, rank, transaction } = waiter;
    const found = new Set(this.#conflictingRuns(lock.name, transaction, rank));
    for (const holder of lock.holders) if (excludes(holder, transaction, rank)) found.add(holder.transaction);
    let unseen = conflicting(lock, rank);
    for (const before of lock.waiters) {
      if (before === waiter || found.size >= max || unseen === 0) break;
      if (ranksConflict(before.rank, rank)) unseen--;
      if (blocks(before, rank)) found.add(before.transaction);
    }
    found.delete(transaction);
    return [...found];
  }

  /** Returns the wait-for edges of requests that have waited since `sinceMs` or longer, for deadlock detection. */
  edges(sinceMs: number): readonly WaitEdge[] {
    const edges: WaitEdge[] = [];
    for (const waiter of this.#waiters.values()) {
      if (waiter.sinceMs > sinceMs) continue;
      const { transaction, name, lock, rank } = waiter;
      const holding = lock.holders.flatMap((holder) => (excludes(holder, transaction, rank) ? holder.transaction : []));
      for (const other of this.#conflictingRuns(name, transaction, rank))
        if (!holding.includes(other)) holding.push(other);
      const isQueued = holding.length === 0;
      const holders = isQueued ? this.blockers(waiter.id) : holding;
      edges.push({ transaction, name, sinceMs: waiter.sinceMs, holders, isQueued });
    }
    return edges;
  }

  /** The hints of each key that has some. */
  *hints(): Iterable<readonly [name: string, hints: readonly HeldLock[]]> {
    for (const { name, holders } of this.#locks.values()) {
      const hints = holders.flatMap(({ transaction, hint, grant, epoch }) =>
        hint < 0 ? [] : { transaction, rank: hint, grant, epoch },
      );
      if (hints.length > 0) yield [name, hints];
    }
  }

  /** Continues a hint of `hints` under its number. No lock of the key may have been granted in between. */
  adopt(name: string, { transaction, rank, grant, epoch }: HeldLock): void {
    const lock = this.#lock(name);
    this.#hold(lock, transaction, rank, epoch);
    this.#holder(lock, transaction).grant = grant;
    this.raiseGrants(grant);
  }

  /** Forgets keys that this tablet no longer holds. Returns the requests that waited for them. */
  forget(isRemoved: (name: string) => boolean): readonly number[] {
    const dropped: number[] = [];
    for (const lock of [...this.#locks.values()]) {
      if (!isRemoved(lock.name)) continue;
      for (const waiter of [...lock.waiters]) {
        this.#removeWaiter(waiter);
        dropped.push(waiter.id);
      }
      for (const holder of [...lock.holders]) {
        this.#dropHint(lock, holder.transaction);
        holder.pin = -1;
        this.#settle(lock, holder);
      }
      this.#removeIfUnused(lock);
    }
    return dropped;
  }

  /** Checks lock-table/no-conflict and lock-table/grants-eagerly over the whole table: for tests. */
  check(): void {
    let hints = 0;
    for (const lock of this.#locks.values()) {
      for (const holder of lock.holders) {
        assert(held(holder) >= 0, "a holder holds something");
        if (holder.hint >= 0) hints++;
        for (const other of lock.holders) {
          const [a, b] = [holder.transaction, other.transaction];
          assert(!excludes(other, a, held(holder)), "lock-table/no-conflict: holders are compatible", { a, b });
        }
      }
      for (const waiter of lock.waiters) {
        assert(
          this.blockers(waiter.id).length > 0,
          "lock-table/grants-eagerly: a waiting request conflicts with another transaction",
          waiter.id,
        );
      }
    }
    assert(hints === this.#hints, "hints are counted", { hints, counted: this.#hints });
  }

  /**
   * lock-table/fifo: true if the request is compatible with all holders and with the first `position` waiting requests.
   */
  #isFree(lock: Lock, transaction: TransactionId, rank: StrengthRank, position: number): boolean {
    for (const holder of lock.holders) if (excludes(holder, transaction, rank)) return false;
    for (let i = 0; i < position; i++) {
      const waiter = lock.waiters[i];
      if (waiter !== undefined && waiter.transaction !== transaction && blocks(waiter, rank)) return false;
    }
    return this.#conflictingRuns(lock.name, transaction, rank).length === 0;
  }

  #serve(lock: Lock): readonly number[] {
    let granted: number[] | undefined;
    for (let i = 0; i < lock.waiters.length && !this.#isBlockedFrom(lock, i);) {
      const waiter = lock.waiters[i];
      const yieldsTo = waiter?.yieldsTo;
      if (waiter !== undefined && yieldsTo !== undefined && !this.blockers(waiter.id).some((id) => yieldsTo.has(id)))
        waiter.yieldsTo = undefined; // lock-table/yields
      if (waiter === undefined || !this.#isFree(lock, waiter.transaction, waiter.rank, i)) {
        i++;
        continue;
      }
      this.#removeWaiter(waiter);
      this.#hold(lock, waiter.transaction, waiter.rank, waiter.epoch, waiter.account);
      granted ??= [];
      granted.push(waiter.id);
    }
    this.#removeIfUnused(lock);
    return granted ?? NONE;
  }

  /**
   * lock-table/short-scans: true if the first holder, or the request before `position`, blocks every request from there
   * on. A transaction does not block its own requests, and the turn of one that yields may begin.
   */
  #isBlockedFrom(lock: Lock, position: number): boolean {
    if (lock.turns > 0) return false;
    const [holder] = lock.holders;
    const before = lock.waiters[position - 1];
    const holds = holder === undefined || this.#waitersOf(holder.transaction, lock).length > 0 ? -1 : held(holder);
    const waits = before === undefined || this.#waitersOf(before.transaction, lock).length > 1 ? -1 : before.rank;
    return conflicting(lock, combineRanks(holds, waits)) === lock.waiters.length;
  }

  #lock(name: string): Lock {
    let lock = this.#locks.get(name);
    if (lock === undefined) {
      lock = { name, holders: [], waiters: [], ranks: undefined, turns: 0 };
      this.#locks.set(name, lock);
    }
    return lock;
  }

  #holder(lock: Lock, transaction: TransactionId, account?: Account): Holder {
    let holder = holderOf(lock, transaction);
    if (holder === undefined) {
      holder = { transaction, grant: 0, hint: -1, pin: -1, epoch: 0 };
      // `push` would allocate room for 17.
      if (lock.holders.length === 0) lock.holders = [holder];
      else lock.holders.push(holder);
      let holdings = this.#held.get(transaction);
      if (holdings === undefined) this.#held.set(transaction, (holdings = { locks: new Set(), balance: undefined }));
      if (holdings.balance === undefined && account !== undefined) {
        holdings.balance = this.#balances.get(account);
        if (holdings.balance === undefined) this.#balances.set(account, (holdings.balance = { account, keys: 0 }));
        holdings.balance.keys += holdings.locks.size;
      }
      holdings.locks.add(lock);
      if (holdings.balance !== undefined) holdings.balance.keys++;
    }
    return holder;
  }

  #hold(lock: Lock, transaction: TransactionId, rank: StrengthRank, epoch: LockEpoch = 0, account?: Account): void {
    const holder = this.#holder(lock, transaction, account);
    if (holder.hint < 0) {
      this.#hints++;
      holder.grant = this.#nextGrant++;
    }
    holder.hint = combineRanks(holder.hint, rank);
    holder.epoch = Math.max(holder.epoch, epoch);
  }

  #dropHint(lock: Lock, transaction: TransactionId): void {
    const holder = holderOf(lock, transaction);
    if (holder === undefined || holder.hint < 0) return;
    holder.hint = -1;
    this.#hints--;
    this.#settle(lock, holder);
  }

  /** Removes a holder that holds nothing any more. */
  #settle(lock: Lock, holder: Holder): void {
    const at = held(holder) < 0 ? lock.holders.indexOf(holder) : -1;
    if (at < 0) return;
    const { transaction } = holder;
    if (at === lock.holders.length - 1) lock.holders.pop();
    else lock.holders.splice(at, 1);
    const holdings = this.#held.get(transaction);
    if (holdings?.locks.delete(lock) !== true) return;
    const { locks, balance } = holdings;
    if (balance !== undefined && --balance.keys === 0) this.#balances.delete(balance.account);
    if (locks.size === 0) this.#held.delete(transaction);
  }

  #removeWaiter(waiter: Waiter): void {
    const { waiters } = waiter.lock;
    const at = waiters.indexOf(waiter);
    assert(at >= 0, "a waiting request is in its queue", { id: waiter.id });
    waiters.splice(at, 1);
    this.#waiters.delete(waiter.id);
    const others = this.#waits.get(waiter.transaction)?.filter((each) => each !== waiter) ?? [];
    if (others.length > 0) this.#waits.set(waiter.transaction, others);
    else this.#waits.delete(waiter.transaction);
    count(waiter, -1);
  }

  #removeIfUnused(lock: Lock): void {
    if (lock.holders.length === 0 && lock.waiters.length === 0) this.#locks.delete(lock.name);
  }
}

const NONE: readonly number[] = [];
const NO_RUNS: readonly RunHolder[] = [];
const NO_TRANSACTIONS: readonly TransactionId[] = [];
const NO_NAMES: readonly string[] = [];
const NO_WAITERS: readonly Waiter[] = [];

function count({ lock, rank, turnMs }: Waiter, change: 1 | -1): void {
  lock.ranks ??= new Map();
  lock.ranks.set(rank, (lock.ranks.get(rank) ?? 0) + change);
  if (turnMs !== undefined) lock.turns += change;
}

/** The number of waiting requests that conflict with `rank`. */
function conflicting({ ranks }: Lock, rank: MaybeRank): number {
  let sum = 0;
  for (const [other, requests] of ranks ?? []) if (ranksConflict(rank, other)) sum += requests;
  return sum;
}

/** The position of an upgrade in the queue: behind the upgrades that are already queued. */
function firstWithoutHold(lock: Lock): number {
  const at = lock.waiters.findIndex(({ transaction }) => holderOf(lock, transaction) === undefined);
  return at < 0 ? lock.waiters.length : at;
}
