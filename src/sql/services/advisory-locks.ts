/**
 * The cluster-wide advisory locks of one session: `pg_advisory_lock(7)` and related functions
 * (design/sql.md#sequences-and-advisory-locks).
 * Owns    lock counts, waiting, the session's heartbeat, and detecting dead holders.
 * Leaves  lock ownership to `advisory-claims.ts`. Safety depends on nothing else.
 * Source  PostgreSQL's documentation, section 13.3.5 and table 9.97.
 *
 * It also uses two row locks on keys that are never written. Both live in the memory of a tablet leader, so both may be
 * lost at any time:
 * - The queue of a key. Sessions wait there in FIFO order, and the first one holds it until it releases its claim.
 * - The presence of a session. As a heartbeat, the session locks that key again twice a second.
 *
 *     A holds the queue and the claim of 7, and B waits in the queue. The tablet's leader changes.
 *     B acquires the queue and finds A's claim. It waits for A's presence, and polls the claim once a second.
 *     A's node dies, and its presence is free 3 s later. B finds it free ten times in a row, and removes A's claim.
 *
 * advisory/expiry-completes. If a timeout ends the wait during these ten checks, they continue in the background.
 *     Otherwise sessions with a `lock_timeout` or `statement_timeout` below 2.5 s could never acquire the lock again.
 *
 * Locks are reentrant: a session must release a lock as many times as it acquired it. A session never waits for itself:
 * acquiring a key in its second mode bypasses the queue.
 *
 * advisory/counted-once. Of a statement that is retried, only the last attempt changes the counts of session-level
 *     locks. Otherwise one that locks would leave an acquisition that its client never releases, and one that unlocks
 *     would release two.
 */
import { type Account, Holding, type Ledger, type ResourceSpec } from "../../base/ledger.ts";
import { type Clock, sleep, type Timer } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import type { PlainTransaction, TransactionService } from "../../txn/transaction-service.ts";
import { shareError } from "../budget/share-error.ts";
import type { Oid } from "../catalog/relation.ts";
import { hasState, SqlError } from "../sql-error.ts";
import type { SessionSettings } from "../state/settings.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";
import type { SessionWaits } from "../storage/session-waits.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import { outcomeError } from "../storage/storage-errors.ts";
import {
  addClaim,
  advisoryKey,
  type Claim,
  claimsIn,
  idOf,
  missingClaims,
  removeClaim,
  type StoredClaim,
} from "./advisory-claims.ts";

export interface AdvisoryLock {
  /** One number, or two as in `pg_advisory_lock(1, 2)`. The two key spaces do not overlap. */
  readonly key: string;
  readonly isShared: boolean;
}

/** The prefix of the locks of replication slots. No client can name one, because the first number is not an int4. */
export const SLOT_LOCKS: string = `${2 ** 32},`;

interface Held extends AdvisoryLock, StoredClaim {
  queue: SqlTransaction | undefined;
  count: number;
  /** How many of these acquisitions are held until the session's open transaction or a retried statement ends. */
  pinned: number;
}

/** advisory/counted-once: the state of a running statement. */
interface StatementCounts {
  /** By `nameOf`: the net number of session-level acquisitions of the current attempt. */
  changes?: Map<string, number>;
  /** Acquisitions of earlier attempts. A waiter that got these locks could deadlock with the statement's row locks. */
  retained?: Held[];
}

interface Wait {
  readonly waits: boolean;
  /** The `lock_timeout` deadline. */
  readonly untilMs: number;
  /** For each claim (by `idOf`): the number of consecutive checks that found its holder absent. */
  absences: ReadonlyMap<string, number>;
  /** The claims whose holders the last check found absent. */
  absent: readonly Claim[];
  /** The claim may have been written. */
  hasTried: boolean;
}

interface LockingSession {
  readonly services: {
    readonly transactions: TransactionService;
    readonly clock: Clock;
    readonly random: Random;
    readonly ledger?: Ledger;
  };
  readonly budget: { readonly account: Account };
  readonly processId: number;
  readonly database: { readonly oid: Oid };
  readonly block: TransactionBlock | undefined;
  readonly settings: SessionSettings;
  check(): void;
  alsoCancel(transaction: SqlTransaction): void;
  terminate(error: SqlError): void;
}

const HEARTBEAT_MS = 500;
/** How often a waiter polls a claim that blocks it. */
const POLL_MS = 1_000;
const RETRY_MS = 250;
/** Longer than a session needs to heartbeat to a new leader. Counts responses, not time without a leader. */
const ABSENCES_MAX = 10;
/** How long a client waits for the removal of its claims. After that the removal continues in the background. */
const REMOVAL_WAIT_MS = 1_000;

/** Each lock keeps a transaction open, and its claim is read twice a second. PostgreSQL's default allows about half. */
const LOCKS: ResourceSpec = {
  name: "advisory_locks",
  unit: "advisory locks",
  max: 22_500,
  next: "release some, or lock rows instead",
};

export class AdvisoryLocks implements SessionWaits {
  readonly clock: Clock;
  readonly #session: LockingSession;
  readonly #held = new Map<string, Held>();
  /** One for each entry of `#held`, and for the lock that is being acquired. */
  readonly #charged: Holding | undefined;
  /** The locks that the open transaction has acquired, in order. */
  readonly #pins: Held[] = [];
  /** The running statements, outermost first. */
  readonly #statements: StatementCounts[] = [];
  /** By `nameOf`: releases of earlier attempts that gave up the lock. The next attempt repeats them without effect. */
  readonly #released = new Map<string, number>();
  readonly #removals = new Set<Promise<void>>();
  /** The lock that the running call waits for. After a leader change it may have its queue, but not yet its claim. */
  #awaited: Held | undefined;
  #holder: string | undefined;
  #claims = 0;
  #presence: SqlTransaction | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(session: LockingSession) {
    this.#session = session;
    this.clock = session.services.clock;
    const locks = session.services.ledger?.resource(LOCKS);
    this.#charged = locks && new Holding(locks, session.budget.account);
  }

  hasOthers(waiter: PlainTransaction): boolean {
    if (this.#held.size > 0 || (this.#awaited?.queue?.holder ?? waiter) !== waiter) return true;
    return (this.#session.block?.transaction.holder ?? waiter) !== waiter;
  }

  holders(): readonly PlainTransaction[] {
    const own = [this.#session.block?.transaction.holder, this.#presence?.holder, this.#awaited?.queue?.holder];
    for (const { queue } of this.#held.values()) own.push(queue?.holder);
    return own.filter((holder) => holder !== undefined);
  }

  get awaited(): AdvisoryLock | undefined {
    return this.#awaited;
  }

  get holdsAny(): boolean {
    return this.#held.size > 0;
  }

  get held(): Iterable<AdvisoryLock> {
    return this.#held.values();
  }

  /** The process id of a session that has claimed the lock. Its node may have died since. */
  async holderOf({ key }: AdvisoryLock): Promise<number | undefined> {
    const [row] = await runAndEnd(
      this.#inBackground(),
      async (reader) => await reader.statement().get([this.#key(`claims ${key}`)]),
    );
    const [claim] = claimsIn(row);
    return claim && Number.parseInt(claim.holder, 10);
  }

  newKey(): Uint8Array {
    return this.#key(`waits ${this.#newName()}`);
  }

  /** For the transactions of this class. They retry if they lose their key, unlike a client's (`isAdvisoryHint`). */
  #ownWaits(): SessionWaits {
    return {
      clock: this.clock,
      hasOthers: (waiter) => this.hasOthers(waiter),
      holders: () => this.holders(),
      newKey: () => this.#key(`waiter ${this.#newName()}`),
    };
  }

  #newName(): string {
    return `${this.#session.processId}.${(this.#session.services.random.bytes(12)).toHex()}`;
  }

  #key(name: string): Uint8Array {
    return advisoryKey(this.#session.database.oid, name);
  }

  // Acquiring

  /** Acquires the lock for the session, or until `block` ends. False: it is held elsewhere, and not `waits`. */
  async acquire(lock: AdvisoryLock, waits: boolean, block: TransactionBlock | undefined): Promise<boolean> {
    const held = this.#held.get(nameOf(lock)) ?? (await this.#acquire(lock, waits));
    if (held === undefined) return false;
    held.count++;
    if (block !== undefined) {
      held.pinned++;
      block.state = { ...block.state, advisoryPins: this.#pins.push(held) };
    } else this.#record(lock, 1);
    return true;
  }

  async #acquire(lock: AdvisoryLock, waits: boolean): Promise<Held | undefined> {
    if (this.#removals.size > 0) await this.settled(); // a lock that was just released still has its queue
    const session = this.#session;
    const holder = (this.#holder ??= this.#newName());
    const claim = { holder, number: ++this.#claims, isShared: lock.isShared };
    const held: Held = { ...lock, row: this.#key(`claims ${lock.key}`), claim, queue: undefined, count: 0, pinned: 0 };
    const limitMs = waits ? session.settings.number("lock_timeout") : 0;
    const untilMs = limitMs === 0 ? Number.POSITIVE_INFINITY : this.clock.monotonicMs() + limitMs;
    const wait: Wait = { waits, untilMs, absences: new Map(), absent: [], hasTried: false };
    const charged = this.#charged;
    if (charged?.tryAcquire(1) === false)
      throw shareError("53200", "out of shared memory", charged.resource, charged.account);
    if (waits) this.#awaited = held;
    try {
      if (!(await this.#retry(wait, () => this.#enqueue(held, wait)))) return undefined;
      if (!(await this.#retry(wait, () => this.#claim(held, wait)))) return undefined;
      session.check();
      this.#held.set(nameOf(lock), held);
      this.#scheduleHeartbeat();
      return held;
    } catch (error) {
      void succeeds(this.#completeExpiry(held.row, wait));
      throw error;
    } finally {
      this.#awaited = undefined;
      if (this.#held.get(nameOf(lock)) !== held) charged?.release(1);
      if (!wait.hasTried) held.queue?.rollBack();
      else if (this.#held.get(nameOf(lock)) !== held) this.#removeClaim(held);
    }
  }

  /** Retries `step` until it returns a result, also after a leader change. */
  async #retry(wait: Wait, step: () => Promise<boolean | undefined>): Promise<boolean> {
    for (;;) {
      try {
        const result = await step();
        if (result !== undefined) return result;
      } catch (error) {
        if (!hasState(error, "40001", "40003")) throw error;
        await sleep(this.clock, RETRY_MS);
      }
      if (this.clock.monotonicMs() >= wait.untilMs)
        throw outcomeError({ type: "aborted", why: { type: "lock-timeout", holders: [] } });
    }
  }

  async #enqueue(held: Held, { waits, untilMs }: Wait): Promise<boolean> {
    if (this.#held.has(nameOf({ key: held.key, isShared: !held.isShared }))) return true;
    held.queue?.rollBack();
    held.queue = this.#forStatement(untilMs, this.#ownWaits());
    const keys = [this.#key(`queue ${held.key}`)];
    const strength = held.isShared ? "share" : "update";
    if (!waits) return !(await busyKeys(held.queue, keys, strength)).includes(true);
    await held.queue.statement().getLocked(keys, strength);
    return true;
  }

  /** Returns undefined if the caller should retry. */
  async #claim(held: Held, wait: Wait): Promise<boolean | undefined> {
    const expired = expiredIn(wait);
    const { hasTried } = wait;
    wait.hasTried = true;
    const blockers = await runAndEnd(this.#forStatement(), (transaction) => addClaim(transaction, held, expired));
    if (blockers.length === 0) return true;
    wait.hasTried = hasTried;
    await runAndEnd(this.#forStatement(), (transaction) => this.#countAbsences(transaction, blockers, wait));
    const present = blockers.filter((claim) => !wait.absent.includes(claim));
    if (present.length === 0) {
      await sleep(this.clock, RETRY_MS);
      return undefined;
    }
    if (!wait.waits) return false;
    // Wait on a real lock, so that deadlock detection sees it.
    const round = this.#forStatement(Math.min(wait.untilMs, this.clock.monotonicMs() + POLL_MS), this.#ownWaits());
    try {
      await runAndEnd(round, (transaction) => transaction.statement().getLocked(this.#presences(present), "share"));
    } catch (error) {
      if (!hasState(error, "55P03")) throw error;
    }
    return undefined;
  }

  #presences(claims: readonly Claim[]): readonly Uint8Array[] {
    return claims.map(({ holder }) => this.#key(`presence ${holder}`));
  }

  async #countAbsences(transaction: SqlTransaction, claims: readonly Claim[], wait: Wait): Promise<void> {
    const busy = await busyKeys(transaction, this.#presences(claims), "share");
    wait.absent = claims.filter((_, i) => busy[i] !== true);
    const counted = wait.absent.map(idOf).map((id) => [id, (wait.absences.get(id) ?? 0) + 1] as const);
    wait.absences = new Map([...[...expiredIn(wait)].map((id) => [id, ABSENCES_MAX] as const), ...counted]);
  }

  /** advisory/expiry-completes. It outlives the session. After an error, the next waiter starts again. */
  async #completeExpiry(row: Uint8Array, wait: Wait): Promise<void> {
    while (wait.absent.some((claim) => !expiredIn(wait).has(idOf(claim)))) {
      await sleep(this.clock, RETRY_MS);
      await runAndEnd(this.#inBackground(), (transaction) => this.#countAbsences(transaction, wait.absent, wait));
    }
    // The strength "update" is for advisory/commit-fenced.
    for (const claim of wait.absent)
      await runAndEnd(this.#inBackground(), (transaction) => removeClaim(transaction, { row, claim }, "update"));
  }

  /** Starts a transaction whose calls a cancel request aborts. */
  #forStatement(untilMs = Number.POSITIVE_INFINITY, waits?: SessionWaits): SqlTransaction {
    const session = this.#session;
    session.check();
    const transaction = new SqlTransaction(session.services.transactions, {
      level: "read-committed",
      lockTimeoutMs: Number.isFinite(untilMs) ? Math.max(1, Math.ceil(untilMs - this.clock.monotonicMs())) : 0,
      check: () => session.check(),
      waits,
    });
    session.alsoCancel(transaction);
    return transaction;
  }

  #inBackground(): SqlTransaction {
    return new SqlTransaction(this.#session.services.transactions, { level: "read-committed", lockTimeoutMs: 0 });
  }

  // Holding

  /** advisory/commit-fenced: the last step before a commit. Returns undefined if there is nothing to wait for. */
  fence({ transaction, isExplicit }: TransactionBlock): Promise<void> | undefined {
    if (this.#held.size === 0) return undefined;
    if (transaction.hasWritten) return this.#verify(transaction, true);
    return isExplicit ? runAndEnd(this.#forStatement(), (reader) => this.#verify(reader, false)) : undefined;
  }

  /** Before PREPARE TRANSACTION. It locks no claim, because the prepared transaction would keep that lock. */
  async verify(): Promise<void> {
    if (this.#held.size > 0) await runAndEnd(this.#forStatement(), (reader) => this.#verify(reader, false));
  }

  async #verify(transaction: SqlTransaction, locks: boolean): Promise<void> {
    const missing = await missingClaims(transaction, [...this.#held.values()], locks);
    const lost = missing.find((held) => this.#held.get(nameOf(held)) === held);
    if (lost === undefined) return;
    const error = new SqlError("57P01", `terminating connection because its advisory lock ${lost.key} was lost`, {
      detail:
        "This node was unresponsive for several seconds, and another session has acquired the lock. Nothing was committed since.",
      hint: "Reconnect, and acquire the lock again.",
    });
    this.#session.terminate(error);
    throw error;
  }

  /** Schedules the next heartbeat. Most locks are released before the first one. */
  #scheduleHeartbeat(): void {
    this.#timer ??= this.clock.timer(HEARTBEAT_MS, () => void this.#heartbeat());
  }

  async #heartbeat(): Promise<void> {
    if (this.#held.size > 0) {
      const presence = (this.#presence ??= this.#inBackground());
      const key = this.#key(`presence ${this.#holder ?? ""}`);
      if (!(await succeeds(presence.statement().getLocked([key], "update")))) this.#endPresence();
      await succeeds(runAndEnd(this.#inBackground(), (reader) => this.#verify(reader, false)));
    }
    this.#timer = undefined;
    if (this.#held.size > 0) this.#scheduleHeartbeat();
    else this.#endPresence();
  }

  #endPresence(): void {
    this.#presence?.rollBack();
    this.#presence = undefined;
  }

  // Releasing

  /** Returns false if the session does not hold the lock. */
  release(lock: AdvisoryLock): boolean {
    const name = nameOf(lock);
    const held = this.#held.get(name);
    if (held !== undefined && held.count > held.pinned) this.#release(held, 1);
    else if (this.#released.has(name)) add(this.#released, name, -1);
    else return false;
    this.#record(lock, -1);
    return true;
  }

  /** Releases all session-level locks. Transaction-level locks remain. */
  releaseAll(isKept?: (lock: AdvisoryLock) => boolean): void {
    for (const held of this.#held.values()) {
      if (isKept?.(held) === true) continue;
      this.#record(held, held.pinned - held.count);
      this.#release(held, held.count - held.pinned);
    }
  }

  /** Releases all but the first `retained` transaction-level locks, at the end of the transaction or at ROLLBACK TO. */
  unpin(retained: number): void {
    if (this.#pins.length > retained) this.#releasePins(this.#pins.splice(retained));
  }

  #releasePins(pins: readonly Held[]): void {
    for (const held of pins) {
      held.pinned--;
      this.#release(held, 1);
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.unpin(0);
    this.releaseAll();
  }

  #release(held: Held, count: number): void {
    held.count -= count;
    if (held.count > 0) return;
    if (this.#held.delete(nameOf(held))) this.#charged?.release(1);
    this.#removeClaim(held);
  }

  /**
   * Removes the claim before releasing the queue, so that the next waiter finds no claim. For a closed session the
   * removal needs no retry, because the holder is absent.
   */
  #removeClaim(held: Held): void {
    const remove = (): Promise<boolean> =>
      succeeds(runAndEnd(this.#inBackground(), (transaction) => removeClaim(transaction, held, "no-key-update")));
    const { promise: removed, resolve } = Promise.withResolvers<void>();
    const stopWaiting = (): void => {
      timer.cancel();
      held.queue?.rollBack();
      if (this.#held.size === 0) this.#endPresence();
      this.#removals.delete(removed);
      resolve();
    };
    const timer = this.clock.timer(REMOVAL_WAIT_MS, stopWaiting);
    this.#removals.add(removed);
    void (async (): Promise<void> => {
      while (!(await remove()) && !this.#isClosed) await sleep(this.clock, RETRY_MS);
      stopWaiting();
    })();
  }

  /** Await this before reporting a release to the client. Returns undefined if there is nothing to wait for. */
  settled(): Promise<unknown> | undefined {
    return this.#removals.size === 0 ? undefined : Promise.all(this.#removals);
  }

  // Retries (advisory/counted-once)

  /** Call before the first attempt of a statement, and `endStatement` after the last. */
  beginStatement(): void {
    this.#statements.push({});
  }

  /** Restores the counts before another attempt. */
  undoAttempt(): void {
    const statement = this.#statements.at(-1);
    if (statement?.changes === undefined) return;
    for (const [name, change] of [...statement.changes]) {
      for (const { changes } of this.#statements) if (changes !== undefined) add(changes, name, -change);
      const held = this.#held.get(name);
      if (held === undefined) add(this.#released, name, Math.max(0, -change));
      else if (change < 0) held.count -= change;
      else
        for (let i = 0; i < change && held.pinned < held.count; i++, held.pinned++)
          (statement.retained ??= []).push(held);
    }
  }

  endStatement(): void {
    const retained = this.#statements.pop()?.retained;
    if (retained !== undefined) this.#releasePins(retained);
    if (this.#statements.length === 0 && this.#released.size > 0) this.#released.clear();
  }

  #record(lock: AdvisoryLock, change: number): void {
    if (lock.key.startsWith(SLOT_LOCKS)) return; // their owner keeps them across attempts
    for (const statement of this.#statements) add((statement.changes ??= new Map()), nameOf(lock), change);
  }
}

function add(counts: Map<string, number>, name: string, change: number): void {
  const count = (counts.get(name) ?? 0) + change;
  if (count === 0) counts.delete(name);
  else counts.set(name, count);
}

const expiredIn = ({ absences }: Wait): ReadonlySet<string> =>
  new Set([...absences].flatMap(([id, count]) => (count >= ABSENCES_MAX ? id : [])));

const nameOf = ({ key, isShared }: AdvisoryLock): string => `${isShared ? "s" : "x"}${key}`;

async function succeeds(work: Promise<unknown>): Promise<boolean> {
  try {
    await work;
    return true;
  } catch (error) {
    if (!(error instanceof SqlError)) throw error;
    return false;
  }
}

/** Runs `work`, then ends the transaction. */
async function runAndEnd<T>(
  transaction: SqlTransaction,
  work: (transaction: SqlTransaction) => Promise<T>,
): Promise<T> {
  try {
    return await work(transaction);
  } finally {
    transaction.rollBack();
  }
}

/** Locks the keys that are free, and returns for each key whether another transaction holds it. */
async function busyKeys(
  transaction: SqlTransaction,
  keys: readonly Uint8Array[],
  strength: "share" | "update",
): Promise<readonly boolean[]> {
  const statement = transaction.statement();
  await statement.get(keys);
  try {
    return (await statement.lock(keys, strength, "skip")).map((state) => state === "busy");
  } catch (error) {
    if (!hasState(error, "55P03")) throw error;
    return keys.map(() => true);
  }
}
