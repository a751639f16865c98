/**
 * The order in which a DDL statement at READ COMMITTED locks the catalog and tables (ADR 55).
 *
 * catalog/no-hold-and-wait. The statement waits long for a lock only while it holds no other lock that it acquired
 *     itself. If a further lock is busy, it releases the others, waits for that one, and retries.
 * catalog/concurrently-yields. A statement with CONCURRENTLY blocks no writer while it waits for earlier transactions,
 *     and afterwards only for a turn. Each turn is twice as long as the one before, so that it eventually outlasts a
 *     series of overlapping transactions (ADR 211).
 *
 * Without catalog/no-hold-and-wait: T1 has written table a. T2 runs ALTER TABLE a, locks the catalog and waits for T1.
 * T1 runs CREATE TABLE b and waits for the catalog. PostgreSQL has no catalog-wide lock, so it does not deadlock here.
 */
import { type Backoff, backoffMs } from "../../base/backoff.ts";
import type { Clock } from "../../ports/clock.ts";
import { BLOCKED_MS } from "../../txn/deadlock.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import { hasState } from "../sql-error.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import type { SqlTransaction } from "../storage/sql-transaction.ts";

/** Shorter than the deadlock detection delay, because the victim might be a writer. */
export const EXTRA_LOCK_TIMEOUT_MS: number = BLOCKED_MS / 2;
/** The last attempt waits for all its locks. Otherwise the writers of two tables could starve the statement. */
export const LOCK_ATTEMPTS_MAX = 8;
const TURN: Backoff = { initialDelayMs: 100, maxDelayMs: 3_600_000 };

/** Locks a key, by default with strength `update`, and returns its value. */
export type DdlLock = (
  statement: SqlStatement,
  key: Uint8Array,
  strength?: LockStrength,
) => Promise<Uint8Array | undefined>;

export const waitingLock: DdlLock = async (statement, key, strength = "update") =>
  (await statement.getLocked([key], strength))[0];

export interface DdlLockHooks<T> {
  /** Precedes the wait for a busy lock (catalog-lease/gate). */
  readonly revokeLeases: (statement: SqlStatement) => Promise<void>;
  /** Present if the statement yields (catalog/concurrently-yields). The clock measures its `lock_timeout`. */
  readonly yielding?: { readonly clock: Clock } | undefined;
  /** Undoes what a failed attempt has changed other than rows and their locks. */
  readonly prepareRetry?: (error: unknown) => void;
  /** False: the attempt has had no effect. */
  readonly keepsLocks?: (result: T) => boolean;
}

class LockBusy extends Error {
  override readonly name = "LockBusy";
  readonly key: Uint8Array;
  readonly strength: LockStrength;

  constructor(key: Uint8Array, strength: LockStrength) {
    super("an additional lock of a DDL statement is busy");
    this.key = key;
    this.strength = strength;
  }
}

/** catalog/no-hold-and-wait: `attempt` locks with `lock`, and leaves its writes in an unfinished statement. */
export async function withDdlLocks<T>(
  transaction: SqlTransaction,
  attempt: (lock: DdlLock) => Promise<T>,
  { revokeLeases, yielding, prepareRetry, keepsLocks }: DdlLockHooks<T>,
): Promise<T> {
  const savepoint = await transaction.savepoint();
  let busy: LockBusy | undefined;
  for (let count = 1; ; count++) {
    let holdsOne = busy !== undefined;
    const lock: DdlLock = async (statement, key, strength = "update") => {
      const lateAttempts = count - LOCK_ATTEMPTS_MAX + 1;
      const mayWait = !holdsOne || (lateAttempts > 0 && yielding === undefined);
      holdsOne = true;
      if (mayWait) return await waitingLock(statement, key, strength);
      const waitMs = lateAttempts > 0 ? backoffMs(TURN, lateAttempts) : EXTRA_LOCK_TIMEOUT_MS;
      try {
        return (await statement.getLocked([key], strength, waitMs))[0];
      } catch (error) {
        throw hasState(error, "55P03") ? new LockBusy(key, strength) : error;
      }
    };
    try {
      if (busy !== undefined) {
        await revokeLeases(transaction.statement());
        if (yielding === undefined) await waitingLock(transaction.statement(), busy.key, busy.strength);
        else await lockInTurns(transaction, busy, yielding.clock);
      }
      const result = await attempt(lock);
      if (keepsLocks?.(result) === false) await transaction.rollBackTo(savepoint);
      await transaction.release(savepoint);
      return result;
    } catch (error) {
      if (!(error instanceof LockBusy)) throw error;
      await transaction.rollBackTo(savepoint);
      prepareRetry?.(error);
      busy = error;
    }
  }
}

/** catalog/concurrently-yields. Fails with 55P03 after `lock_timeout`. */
async function lockInTurns(transaction: SqlTransaction, { key, strength }: LockBusy, clock: Clock): Promise<void> {
  const untilMs = clock.monotonicMs() + transaction.statement().lockMs;
  const savepoint = await transaction.savepoint();
  for (let turns = 1; ; turns++) {
    const waitMs = Math.max(0, Math.ceil(untilMs - clock.monotonicMs()));
    try {
      await transaction.statement().lockKeyYielding(key, strength, waitMs, backoffMs(TURN, turns));
      return await transaction.release(savepoint);
    } catch (error) {
      if (!hasState(error, "55P03") || clock.monotonicMs() >= untilMs) throw error;
      await transaction.rollBackTo(savepoint);
    }
  }
}
