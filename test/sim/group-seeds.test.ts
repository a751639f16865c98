/**
 * The group scenario with all faults at the same time: a fixed set of seeds in each variant, the runs that failed in the past,
 * and any other seed on both engines.
 */

import { expect, test } from "vitest";
import { type ConsensusEngine, consensusEngines } from "../../src/config/node-config.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { isLong } from "../../src/sim/testing/engines.ts";
import { groupScenario } from "../../src/sim/testing/group-scenario.ts";
import { type GroupVariant, groupVariants, variantOptions } from "./lib/group-variants.ts";
import { testSeeds } from "./lib/seeds.ts";
import { runSeeded } from "./lib/stalls.ts";

interface Run {
  readonly variant: GroupVariant;
  readonly nodes: number;
  readonly seed: number;
  readonly durationMs: number;
  readonly consensus: ConsensusEngine;
}

const seedsOfEach = isLong ? 4 : 1;

const fixed: readonly Omit<Run, "consensus">[] = [
  ...(isLong ? [1, 3, 5, 3] : [1, 3, 5]).flatMap((nodes, i) =>
    groupVariants.flatMap((variant, k) =>
      Array.from({ length: seedsOfEach }, (_, n) => ({
        variant,
        nodes,
        seed: 100 * i + 10 * k + n + 1,
        durationMs: 8_000,
      })),
    ),
  ),
  // In these runs rot hits acknowledged data, which is rare.
  { variant: "storm", nodes: 3, seed: 144, durationMs: 8_000 },
  { variant: "storm", nodes: 3, seed: 165, durationMs: 8_000 },
  { variant: "storm", nodes: 3, seed: 188, durationMs: 8_000 },
  { variant: "storm", nodes: 3, seed: 206, durationMs: 8_000 },
  { variant: "storm", nodes: 3, seed: 207, durationMs: 8_000 },
  { variant: "storm", nodes: 5, seed: 234, durationMs: 8_000 },
  { variant: "storm", nodes: 5, seed: 240, durationMs: 8_000 },
  { variant: "storm", nodes: 5, seed: 251, durationMs: 8_000 },
];

/**
 * Runs that long sweeps have found. Each stands for a bug that was fixed, and whose own test is faster. The code has
 * changed since, so today each is one more seed: `ALTHING_LONG=1` runs them.
 */
const found: readonly Run[] = [
  // A missing response was counted as a follower without entries.
  { variant: "sessions", nodes: 3, seed: 50, durationMs: 20_000, consensus: "raft" },
  // Wiped initial members voted against what they had acknowledged.
  { variant: "storm", nodes: 5, seed: 135, durationMs: 20_000, consensus: "raft" },
  // A node that wrote nothing did not learn that its log had failed.
  { variant: "storm", nodes: 3, seed: 291, durationMs: 20_000, consensus: "raft" },
  { variant: "snapshots", nodes: 5, seed: 812, durationMs: 20_000, consensus: "raft" },
  // An old data directory replaced the binding of a newer one.
  { variant: "snapshots", nodes: 5, seed: 2_660, durationMs: 20_000, consensus: "raft" },
  // A directory without its log voted for a candidate that did not know any binding yet. In the first two runs it had
  // acknowledged what it had lost.
  { variant: "storm", nodes: 3, seed: 219, durationMs: 20_000, consensus: "raft" },
  { variant: "sessions", nodes: 5, seed: 1_183, durationMs: 20_000, consensus: "raft" },
  { variant: "snapshots", nodes: 3, seed: 1_426, durationMs: 20_000, consensus: "raft" },
  // The only remaining voter for the log was an initial member without data, which did not know whether it was allowed
  // to vote.
  { variant: "leases", nodes: 3, seed: 1_642, durationMs: 20_000, consensus: "raft" },
  // A late acceptance from a leader that had lost the slot was reported as a violation.
  { variant: "snapshots", nodes: 5, seed: 1_186, durationMs: 20_000, consensus: "paxos" },
  // A wiped initial member that had promised a ballot to itself responded as if it had never had any data.
  { variant: "storm", nodes: 3, seed: 2_219, durationMs: 15_000, consensus: "paxos" },
  // A wiped disk with a snapshot was elected by a node that had forgotten which directory the id is bound to.
  { variant: "snapshots", nodes: 3, seed: 2_501, durationMs: 15_000, consensus: "paxos" },
  { variant: "storm", nodes: 3, seed: 2_609, durationMs: 15_000, consensus: "paxos" },
  // A learner became a voter before its disk had any data.
  { variant: "storm", nodes: 3, seed: 10_259, durationMs: 20_000, consensus: "paxos" },
  { variant: "snapshots", nodes: 3, seed: 11_231, durationMs: 20_000, consensus: "paxos" },
  // A connection to an old, lost disk removed the binding of the new one.
  { variant: "leases", nodes: 5, seed: 10_212, durationMs: 20_000, consensus: "paxos" },
  // Two of three voters lost their disks, because the governor counted two nodes as voters that did not vote yet.
  { variant: "leases", nodes: 5, seed: 1_152, durationMs: 20_000, consensus: "paxos" },
  // Rot damaged a batch 12 ms after its sync, during a crash. No log can detect this (sim-disk/rot-spares-tail).
  { variant: "storm", nodes: 3, seed: 6_459, durationMs: 20_000, consensus: "paxos" },
  // A node continued after a failed sync of its identity file.
  { variant: "sessions", nodes: 3, seed: 408_133, durationMs: 20_000, consensus: "raft" },
];

async function run(
  { variant, nodes, seed, durationMs, consensus }: Run,
  simulate = runSimulation,
): Promise<ReadonlyMap<string, number>> {
  const scenario = groupScenario(seed, { ...variantOptions(variant), nodes, durationMs, consensus });
  try {
    return (await simulate(scenario)).trace.counts;
  } catch (cause) {
    const what = (cause instanceof Error ? cause.message : String(cause)).replace(/\nReplay it with: .*/, "");
    throw new Error(`${variant}, ${nodes} nodes, ${consensus}, seed ${seed}: ${what}`);
  }
}

test.each(isLong ? found : [])("$variant:$nodes:$seed on $consensus stays fixed", async (one) => {
  await run(one);
});

const clusters = consensusEngines.flatMap((consensus) => [1, 3, 5].map((nodes) => ({ consensus, nodes })));
test.each(clusters)("$nodes nodes on $consensus lose nothing under mixed faults", async ({ consensus, nodes }) => {
  const totals = new Map<string, number>();
  for (const one of fixed.filter((f) => f.nodes === nodes)) {
    for (const [type, count] of await run({ ...one, consensus })) totals.set(type, (totals.get(type) ?? 0) + count);
  }
  // The rare paths must have been reached.
  const rare = ["fault-crash", "fault-pause", "fault-full-disk", "sync-failed", "disk-stalled", "checkpoint"];
  if (nodes > 1) rare.push("fault-partition", "fault-wipe", "log-damaged", "log-repaired", "snapshot-installed");
  for (const type of rare) expect(totals.get(type) ?? 0, type).toBeGreaterThan(0);
});

testSeeds("both engines lose nothing in the variant of a seed", { usual: 0, long: 100 }, async (seed) => {
  const variant = groupVariants[seed % groupVariants.length] ?? "plain";
  const round = Math.floor(seed / groupVariants.length);
  const shape = { variant, nodes: round % 3 === 2 ? 5 : 3, durationMs: round % 4 === 3 ? 20_000 : 8_000 };
  for (const consensus of consensusEngines) await run({ ...shape, seed, consensus }, runSeeded);
});
