/**
 * The order in which a DDL statement at READ COMMITTED locks the catalog and tables (ADR 55).
 *
 * catalog/no-hold-and-wait. The statement waits long for a lock only while it holds no other lock that it acquired
 *     itself. If a further lock is busy, it releases the others, waits for that one, and retries.
 *
 * Without catalog/no-hold-and-wait: T1 has written table a. T2 runs ALTER TABLE a, locks the catalog and waits for T1.
 * T1 runs CREATE TABLE b and waits for the catalog. PostgreSQL has no catalog-wide lock, so it does not deadlock here.
 */
import { BLOCKED_MS } from "../../txn/deadlock.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import { hasState } from "../sql-error.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import type { SqlTransaction } from "../storage/sql-transaction.ts";

/** Shorter than the deadlock detection delay, because the victim might be a writer. */
export const EXTRA_LOCK_TIMEOUT_MS: number = BLOCKED_MS / 2;
/** The last attempt waits for all its locks. Otherwise the writers of two tables could starve the statement. */
export const LOCK_ATTEMPTS_MAX = 8;

/** Locks a key, by default with strength `update`, and returns its value. */
export type DdlLock = (
  statement: SqlStatement,
  key: Uint8Array,
  strength?: LockStrength,
) => Promise<Uint8Array | undefined>;

export const waitingLock: DdlLock = async (statement, key, strength = "update") =>
  (await statement.getLocked([key], strength))[0];

export interface KeyLock {
  readonly key: Uint8Array;
  readonly strength: LockStrength;
}

export interface DdlLockHooks<T> {
  /** Precedes the wait for a busy lock (catalog-lease/gate). */
  readonly revokeLeases: (statement: SqlStatement) => Promise<void>;
  /** Acquires a busy lock. Default: waits in its queue. */
  readonly waitFor?: ((busy: KeyLock) => Promise<unknown>) | undefined;
  /** Undoes what a failed attempt has changed other than rows and their locks. */
  readonly prepareRetry?: (error: unknown) => void;
  /** False: the attempt has had no effect. */
  readonly keepsLocks?: (result: T) => boolean;
}

class LockBusy extends Error implements KeyLock {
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
  { revokeLeases, waitFor, prepareRetry, keepsLocks }: DdlLockHooks<T>,
): Promise<T> {
  const savepoint = await transaction.savepoint();
  let busy: LockBusy | undefined;
  for (let count = 1; ; count++) {
    let holdsOne = busy !== undefined;
    const lock: DdlLock = async (statement, key, strength = "update") => {
      const mayWait = !holdsOne || count === LOCK_ATTEMPTS_MAX;
      holdsOne = true;
      if (mayWait) return await waitingLock(statement, key, strength);
      try {
        return (await statement.getLocked([key], strength, EXTRA_LOCK_TIMEOUT_MS))[0];
      } catch (error) {
        throw hasState(error, "55P03") ? new LockBusy(key, strength) : error;
      }
    };
    try {
      if (busy !== undefined) {
        await revokeLeases(transaction.statement());
        await (waitFor?.(busy) ?? waitingLock(transaction.statement(), busy.key, busy.strength));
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
