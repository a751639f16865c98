/**
 * How a statement with CONCURRENTLY waits for a table (ADR 211). A queued request blocks all later writers, so the
 * statement queues only briefly, and waits for long transactions outside the queue.
 *
 * yielding-lock/no-stall. However long a transaction stays open, a writer of its table waits for one turn in the queue.
 * yielding-lock/not-starved. Each turn lasts twice as long as the one before, so it eventually outlasts a series of
 *     overlapping transactions.
 * yielding-lock/deadlock-seen. The deadlock detector sees only queued requests, and a blocker may wait for an advisory
 *     lock of the statement's session. If it has one, some polls are turns, at intervals that double.
 */
import { type Backoff, backoffMs } from "../../base/backoff.ts";
import { sleep } from "../../ports/clock.ts";
import type { TransactionId } from "../../txn/tablet-protocol.ts";
import type { SessionWaits } from "../storage/session-waits.ts";
import type { SqlTransaction } from "../storage/sql-transaction.ts";
import { LockTimeout } from "../storage/storage-errors.ts";
import type { KeyLock } from "./ddl-locks.ts";

const TURN: Backoff = { initialDelayMs: 100, maxDelayMs: Number.POSITIVE_INFINITY };
const POLL: Backoff = { initialDelayMs: 20, maxDelayMs: 500 };
/** Long enough to find a cycle through `session-waits.ts`. */
const DETECTION_TURN_MS = 600;

/** After about 2 s, 6 s, 14 s and so on. */
const isDetectionDue = (polls: number): boolean => polls >= 8 && Number.isInteger(Math.log2(polls));

/** Fails with 55P03 after `lock_timeout`. */
export async function lockYielding(
  transaction: SqlTransaction,
  { key, strength }: KeyLock,
  waits: SessionWaits,
): Promise<void> {
  const { clock } = waits;
  const untilMs = clock.monotonicMs() + transaction.statement().lockMs;
  const remainingMs = (): number => Math.max(0, Math.ceil(untilMs - clock.monotonicMs()));
  /** Returns the blockers, or undefined if the lock was granted. */
  const request = async (waitMs: number): Promise<readonly TransactionId[] | undefined> => {
    const savepoint = await transaction.savepoint();
    let blockers: readonly TransactionId[] | undefined;
    try {
      await transaction.statement().getLocked([key], strength, Math.min(waitMs, remainingMs()));
    } catch (error) {
      if (!(error instanceof LockTimeout) || remainingMs() === 0) throw error;
      blockers = error.blockers;
      await transaction.rollBackTo(savepoint);
    }
    await transaction.release(savepoint);
    return blockers;
  };
  for (let turns = 1; ; turns++) {
    let blockers = await request(backoffMs(TURN, turns));
    const awaited = new Set(blockers);
    for (let polls = 1; blockers?.some((id) => awaited.has(id)) === true; polls++) {
      await sleep(clock, Math.min(backoffMs(POLL, polls), remainingMs()));
      const { holder } = transaction;
      const isTurn = isDetectionDue(polls) && holder !== undefined && waits.hasOthers(holder);
      blockers = await request(isTurn ? DETECTION_TURN_MS : 0);
    }
    if (blockers === undefined) return;
  }
}
