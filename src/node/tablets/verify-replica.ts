/**
 * Reads every row of a replica, before its tablet loses the copies from which it could be repaired.
 *
 * verify-replica/before-removal. A leader verifies its own replica before it removes a member from a tablet that is to
 *     have fewer than three. Its copy may have become corrupt since the last scrub.
 */
import { hasCode } from "../../base/errors.ts";
import { digestSteps } from "../../keyspace/tablet-statistics.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { Ports } from "../../ports/ports.ts";
import type { TabletReplica } from "./tablet-replicas.ts";

const PAUSE_MS = 1;

/** False: it was stopped, or the replica is corrupt and is being rebuilt. Fails with GROUP_OVERLOADED, DATA_CORRUPT. */
export async function verifyReplica(
  { clock, kernels }: Pick<Ports, "kernels"> & { readonly clock: Pick<Clock, "timer"> },
  replica: TabletReplica,
  isStopped: () => boolean,
): Promise<boolean> {
  const { state, close } = replica.store.freezeState();
  try {
    for (const _ of digestSteps(state, undefined, kernels)) {
      await sleep(clock, PAUSE_MS);
      if (isStopped()) return false;
    }
    return true;
  } catch (error) {
    if (hasCode(error, "DATA_CORRUPT") && replica.contains(error)) return false;
    throw error;
  } finally {
    close();
  }
}
