/**
 * What must not grow with the cluster (design/consensus.md#members, design/consensus.md#failure-detection).
 * `ALTHING_LONG=1` runs larger clusters. `npm run bench scale` has 10,000 tablets, which exceed the default heap.
 */
import { expect, test } from "vitest";
import { isLong } from "../../src/sim/testing/engines.ts";
import { runUnderFaults } from "./lib/scale-faults.ts";
import { measureTraffic } from "./lib/scale-measurements.ts";

const timeout = isLong ? 3_600_000 : 600_000;

test("idle traffic per node and frames per transaction do not grow with the cluster", { timeout }, async () => {
  const small = await measureTraffic({ nodes: 5 });
  const restless = await measureTraffic({ nodes: 5, clusterVersionMax: 2 }); // like a large one, it does not rest
  const large = await measureTraffic({ nodes: isLong ? 100 : 15 });
  expect(large.idle.median).toBeLessThanOrEqual(restless.idle.median); // checks/bounded
  expect(large.idle.most).toBeLessThanOrEqual(2 * restless.idle.most); // learners/heartbeats-in-turn
  const before = new Map(Object.entries(small.perTransaction));
  for (const [name, frames] of Object.entries(large.perTransaction))
    expect(frames, name).toBeLessThanOrEqual(1.5 * (before.get(name) ?? 0)); // learners/not-in-reads
});

test("many nodes and tablets lose nothing under faults, and replace dead voters", { timeout }, async () => {
  const size = isLong ? { nodes: 30, tablets: 1_000, clients: 8 } : { nodes: 10, tablets: 20, clients: 1 };
  const run = await runUnderFaults(size);
  expect(run.votersReplaced).toBeGreaterThanOrEqual(2);
  expect(run.committed).toBeGreaterThan(run.aborted + run.unknown);
});
