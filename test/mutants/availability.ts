/** Bugs that make a cluster unavailable although a quorum of its nodes works. */
import type { Mutant } from "./mutant.ts";

export const availabilityMutants: readonly Mutant[] = [
  {
    name: "one-pause-extends-timeouts",
    engine: "unit",
    invariant: "lag/repeated-pauses-extend",
    test: "src/group/lag-monitor.test.ts",
    edits: [{ file: "src/group/lag-monitor.ts", find: "const [, pauseMs = 0] =", replace: "const [pauseMs = 0] =" }],
    why: "after a single garbage collection, a node is slow to replace a leader that really failed",
  },
  {
    name: "own-pause-counts-as-disk-latency",
    engine: "unit",
    invariant: "disk-watchdog/lag-is-not-latency",
    test: "src/group/disk-watchdog.test.ts",
    edits: [{ file: "src/group/disk-watchdog.ts", find: "openMs - lag.pausedWithin(openMs) >", replace: "openMs >" }],
    why: "a leader that was descheduled steps down, and reports a healthy disk as stalled",
  },
];
