/**
 * Moves the leadership of all tablets away from a node that shuts down.
 * Leaves  waiting for row locks to `lock-drain.ts`; the choice of the successor to the group.
 *
 * handover/locks-first. Row locks are in the leader's memory, and belong to transactions of any node. A tablet moves
 *     when it has none, or else at the deadline, which aborts their holders with a retryable error.
 */
import { type Clock, sleep } from "../../ports/clock.ts";
import { LockDrain } from "./lock-drain.ts";
import type { TabletService } from "./tablet-service.ts";

const POLL_MS = 10;

/** Resolves when each tablet has another leader, or its transfer has failed. Never fails. */
export async function handOverTablets(tablets: Iterable<TabletService>, clock: Clock, graceMs: number): Promise<void> {
  const deadlineMs = clock.monotonicMs() + graceMs;
  const handOver = async ({ server, replica: { group } }: TabletService): Promise<void> => {
    const locks = new LockDrain(server, clock);
    // handover/locks-first
    while (group.isLeader && locks.step() !== "proceed" && clock.monotonicMs() < deadlineMs)
      await sleep(clock, POLL_MS);
    await group.handOver();
  };
  const movable = [...tablets].filter(({ replica: { group } }) => group.isLeader && group.members.length > 1);
  await Promise.all(movable.map(handOver));
}
