/**
 * Moves the leadership of all tablets away from a node that shuts down.
 * Leaves  waiting for row locks to `lock-drain.ts`; the choice of the successor to the group.
 *
 * handover/locks-first. Row locks are in the leader's memory, and belong to transactions of any node. A tablet moves
 *     when it has none, or else at the deadline, and then takes them along (`txn/tablet/lock-handover.ts`).
 * handover/last-third. In the last third of the grace period, only transactions that already hold a lock on this node
 *     get new ones, and the others wait for the next leader. So overlapping transactions cannot keep a tablet locked.
 * handover/no-return. No leadership is moved to a node that has declined it because it shuts down.
 */
import type { NodeId } from "../../base/ids.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import { isLeaseGate } from "../../sql/contract/lock-keys.ts";
import type { TransactionId } from "../../txn/tablet-protocol.ts";
import { LockDrain } from "./lock-drain.ts";
import type { TabletCallClient } from "./tablet-call-client.ts";
import type { TabletService } from "./tablet-service.ts";

export interface HandoverOptions {
  readonly tablets: () => readonly TabletService[];
  readonly calls: Pick<TabletCallClient, "accepts">;
  readonly clock: Clock;
}

const POLL_MS = 10;
const CALL_MS = 1_000;

/** Resolves when each tablet has another leader or no possible successor, and soon after `graceMs` at the latest. */
export async function handOverTablets({ tablets, calls, clock }: HandoverOptions, graceMs: number): Promise<void> {
  const deadlineMs = clock.monotonicMs() + graceMs;
  const leftMs = (): number => deadlineMs - clock.monotonicMs();
  const holders = new Set<TransactionId>();
  const staying = new Set<TabletService>();

  const decliningNodes = async ({ replica: { group, tablet } }: TabletService): Promise<readonly NodeId[]> => {
    const others = group.members.map(({ id }) => id).filter((id) => id !== group.nodeId);
    const responses = await Promise.all(others.map((id) => calls.accepts(id, { type: "may-lead", tablet }, CALL_MS)));
    return others.filter((_, i) => responses[i] === false);
  };
  const attempt = async (tablet: TabletService): Promise<void> => {
    const { server, replica } = tablet;
    const except = await decliningNodes(tablet); // handover/no-return
    const locks = new LockDrain(server, clock);
    // handover/locks-first
    while (replica.group.isLeader && locks.step() !== "proceed" && leftMs() > 0) {
      // handover/last-third
      if (leftMs() < graceMs / 3) {
        for (const holder of server.lockHolders()) holders.add(holder);
        server.lockGate.close(holders, Number.POSITIVE_INFINITY, isLeaseGate);
      }
      await sleep(clock, POLL_MS);
    }
    const wasAttempted = await server.transferring(() => replica.group.handOver({ except }));
    if (leftMs() <= 0 || (!wasAttempted && replica.group.isLeader)) staying.add(tablet);
  };
  const isMovable = (tablet: TabletService): boolean =>
    tablet.replica.group.isLeader && tablet.replica.group.members.length > 1 && !staying.has(tablet);
  const handOver = async (tablet: TabletService): Promise<void> => {
    for (; isMovable(tablet); await sleep(clock, POLL_MS)) await attempt(tablet);
  };
  // An election or a split can make this node a leader again.
  while (tablets().some(isMovable)) await Promise.all(tablets().map(handOver));
}
