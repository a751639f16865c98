/**
 * Variants of the group scenario with mixed faults.
 * A seed and a variant identify a run, so a run that a sweep has found can be repeated.
 */
import type { SimClient } from "../../../src/sim/sim-client.ts";
import type { GroupNode, GroupScenarioOptions } from "../../../src/sim/testing/group-scenario.ts";

/** Sweeps choose from this list by position. So the meaning of a seed depends on its order. */
export const groupVariants = [
  "plain",
  "snapshots",
  "leases",
  "sessions",
  "storm",
  "kills",
  "moves",
  "flutter",
  "crowd",
  "lags",
] as const;
export type GroupVariant = (typeof groupVariants)[number];

/** Repeatedly transfers the leadership to the node that it calls. */
async function usurp(c: SimClient<GroupNode>): Promise<void> {
  while (!c.stopping) {
    await c.sleep(c.random.between(200, 2_000));
    await c.call(c.anyNode(), ({ group }) =>
      group.transferLeader(group.nodeId, { timeoutMs: 500 }).catch(() => undefined),
    );
  }
}

const busy = { pauseMs: 10, timeoutMs: 700 } as const;
const faults = (meanGapMs: number): GroupScenarioOptions["faults"] => ({
  rotPrefix: "wal/",
  meanGapMs,
  electionMs: 1_000,
});

export function variantOptions(variant: GroupVariant): GroupScenarioOptions {
  switch (variant) {
    case "plain":
      return {};
    case "snapshots": // nearly no log is kept, and snapshots are slow
      return {
        ...busy,
        faults: faults(400),
        keys: 100,
        settings: { limits: { logRetentionBytes: 256, dirtyBytesMax: 512 }, snapshotBytesPerSecond: 3_000 },
      };
    case "leases":
      return {
        ...busy,
        faults: faults(600),
        readLevel: "lease",
        settings: { timings: { leaseMs: 400 } },
        operator: usurp,
      };
    case "sessions": // there are more clients than sessions
      return {
        ...busy,
        faults: faults(600),
        settings: { sessionsMax: 3, limits: { logRetentionBytes: 1_024, dirtyBytesMax: 1_024 } },
      };
    case "storm":
      return { ...busy, faults: faults(300), paddingBytes: 200 };
    case "kills": // nodes are killed during writes of any kind: batches, checkpoints, file names
      return {
        ...busy,
        faults: { kinds: ["kill-at-write", "crash", "full-disk"], swarm: false, meanGapMs: 300, electionMs: 1_000 },
        settings: { limits: { logRetentionBytes: 256, dirtyBytesMax: 512 } },
      };
    case "moves": // many commands are running while leaders and links change
      return {
        clients: 16,
        pauseMs: 3,
        timeoutMs: 700,
        faults: { kinds: ["reset", "clog", "partition", "pause"], swarm: false, meanGapMs: 150, electionMs: 1_000 },
        operator: usurp,
      };
    // A leader accepts few concurrent commands and rejects the rest; clients give up before an election ends.
    case "crowd":
      return {
        clients: 12,
        pauseMs: 5,
        timeoutMs: 700,
        faults: { kinds: ["crash", "partition", "pause"], swarm: false, meanGapMs: 800, electionMs: 1_000 },
        settings: { limits: { uncommittedEntriesMax: 2 }, timings: { callTimeoutMs: 300 } },
      };
    // Absences are short, so some nodes still find the missing entries in the log and others need slow snapshots.
    case "flutter":
      return {
        clients: 8,
        pauseMs: 5,
        timeoutMs: 700,
        faults: { kinds: ["partition", "pause", "clog", "reset"], swarm: false, meanGapMs: 250, electionMs: 200 },
        settings: { limits: { logRetentionBytes: 64, dirtyBytesMax: 256 }, snapshotBytesPerSecond: 6_000 },
        operator: usurp,
      };
    case "lags": // leases, and disks so slow that followers have executed entries which the leader has not written yet
      return {
        clients: 12,
        pauseMs: 5,
        timeoutMs: 700,
        faults: { kinds: ["slow-disk"], swarm: false, meanGapMs: 150, electionMs: 300 },
        readLevel: "lease",
        settings: { timings: { leaseMs: 400 } },
        operator: usurp,
      };
  }
}
