/**
 * The order in which a DDL statement at READ COMMITTED locks objects of the catalog and tables
 * (design/sql.md#table-locks).
 *
 * catalog/no-hold-and-wait. The statement waits long for a lock only while it holds no other lock that it acquired
 *     itself. If a further lock is busy, it releases the others, waits for that one, and retries.
 * catalog/concurrently-yields. A statement with CONCURRENTLY blocks no writer while it waits for earlier transactions,
 *     and afterwards only for a turn. Each turn is twice as long as the one before, so that it eventually outlasts a
 *     series of overlapping transactions (design/sql.md#table-locks).
 *
 * Without catalog/no-hold-and-wait: a writer has changed table a. A migration adds a foreign key from b to a, locks b
 * and waits for the writer, which runs SELECT FOR UPDATE on b. PostgreSQL takes weaker locks, and does not deadlock.
 */
import { type Backoff, backoffMs } from "../../base/backoff.ts";
import type { Clock } from "../../ports/clock.ts";
import { BLOCKED_MS } from "../../txn/deadlock.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import { hasState } from "../sql-error.ts";
import { CATALOG_STORAGE, storageOfKey } from "../storage/row-keys.ts";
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
  /** Precedes the wait for the busy lock of a table (catalog-lease/gate). */
  readonly revokeLeases: (statement: SqlStatement) => Promise<void>;
  /** Present if the statement yields (catalog/concurrently-yields). The clock measures its `lock_timeout`. */
  readonly yielding?: { readonly clock: Clock } | undefined;
  /** Above READ COMMITTED a statement keeps its locks while it waits. */
  readonly alwaysWaits?: boolean;
  /** Undoes what a failed attempt has changed other than rows and their locks. */
  readonly prepareRetry?: (error: unknown) => void;
  /** False: the attempt has had no effect. */
  readonly keepsLocks?: (result: T) => boolean;
}

interface WantedLock {
  readonly key: Uint8Array;
  readonly strength: LockStrength;
}

/** Makes `withDdlLocks` undo the attempt, and run another. `first`: the lock to wait for before that. */
export class DdlRestart extends Error {
  override readonly name = "DdlRestart";
  readonly first: WantedLock | undefined;

  constructor(reason: string, first?: WantedLock) {
    super(reason);
    this.first = first;
  }
}

/** catalog/no-hold-and-wait: `attempt` locks with `lock`, and leaves its writes in an unfinished statement. */
export async function withDdlLocks<T>(
  transaction: SqlTransaction,
  attempt: (lock: DdlLock) => Promise<T>,
  { revokeLeases, yielding, alwaysWaits, prepareRetry, keepsLocks }: DdlLockHooks<T>,
): Promise<T> {
  const savepoint = await transaction.savepoint();
  let busy: WantedLock | undefined;
  for (let count = 1; ; count++) {
    let holdsOne = busy !== undefined;
    const lock: DdlLock = async (statement, key, strength = "update") => {
      const lateAttempts = count - LOCK_ATTEMPTS_MAX + 1;
      const mayWait = !holdsOne || (lateAttempts > 0 && yielding === undefined);
      holdsOne = true;
      if (mayWait || alwaysWaits === true) return await waitingLock(statement, key, strength);
      const waitMs = lateAttempts > 0 ? backoffMs(TURN, lateAttempts) : EXTRA_LOCK_TIMEOUT_MS;
      try {
        return (await statement.getLocked([key], strength, waitMs))[0];
      } catch (error) {
        throw hasState(error, "55P03") ? new DdlRestart("a further lock is busy", { key, strength }) : error;
      }
    };
    try {
      if (busy !== undefined) {
        if (storageOfKey(busy.key) !== CATALOG_STORAGE) await revokeLeases(transaction.statement());
        if (yielding === undefined) await waitingLock(transaction.statement(), busy.key, busy.strength);
        else await lockInTurns(transaction, busy, yielding.clock);
      }
      const result = await attempt(lock);
      if (keepsLocks?.(result) === false) await transaction.rollBackTo(savepoint);
      await transaction.release(savepoint);
      return result;
    } catch (error) {
      if (!(error instanceof DdlRestart)) throw error;
      await transaction.rollBackTo(savepoint);
      prepareRetry?.(error);
      busy = error.first;
    }
  }
}

/** catalog/concurrently-yields. Fails with 55P03 after `lock_timeout`. */
async function lockInTurns(transaction: SqlTransaction, { key, strength }: WantedLock, clock: Clock): Promise<void> {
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
