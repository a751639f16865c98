/**
 * Runs the stories of `core-scenarios.ts` on Raft and on Paxos. A safety checker follows every step, and in the end the
 * cluster must serve again.
 */
// @slow
import { describe, test } from "vitest";
import type { CoreFactory } from "../../src/consensus/contract/core.ts";
import { recoverPaxos } from "../../src/consensus/paxos/core-factory.ts";
import { recoverRaft } from "../../src/consensus/raft/raft.ts";
import { paxosAdapter } from "../scenario/paxos-adapter.ts";
import { raftAdapter } from "../scenario/raft-adapter.ts";
import type { ProtocolAdapter } from "../scenario/safety.ts";
import { testSeeds } from "../sim/lib/seeds.ts";
import { coreScenarios, runCoreScenarios } from "./core-scenarios.ts";

const SEEDS = 60;

const engines: readonly { readonly name: string; readonly factory: CoreFactory; readonly adapter: ProtocolAdapter }[] =
  [
    { name: "raft", factory: recoverRaft, adapter: raftAdapter },
    { name: "paxos", factory: recoverPaxos, adapter: paxosAdapter },
  ];

describe.each(engines)("$name, in stories", ({ factory, adapter }) => {
  for (const nodes of [3, 4, 5]) {
    testSeeds(`${nodes} nodes break no invariant and serve again`, { usual: SEEDS }, (seed) => {
      runCoreScenarios({ factory, adapter, seed, nodes });
    });
  }

  for (const only of coreScenarios) {
    testSeeds(`${only}, repeated`, { usual: SEEDS / 4 }, (seed) => {
      runCoreScenarios({ factory, adapter, seed, nodes: 3 + 2 * (seed % 2), only });
    });
  }
});

test("raft, in stories: a new leader learns a commit index of the previous term from a late snapshot", () => {
  runCoreScenarios({ factory: recoverRaft, adapter: raftAdapter, seed: 420_013, nodes: 5, only: "detour" });
});

testSeeds("raft, in stories: a lease never allows a stale read", { usual: SEEDS }, (seed) => {
  runCoreScenarios({ factory: recoverRaft, adapter: raftAdapter, seed, nodes: 3 + (seed % 3), leaseMs: 90 });
  runCoreScenarios({ factory: recoverRaft, adapter: raftAdapter, seed, nodes: 3, leaseMs: 90, only: "heir" });
  runCoreScenarios({
    factory: recoverRaft,
    adapter: raftAdapter,
    seed,
    nodes: 3 + 2 * (seed % 2),
    leaseMs: 90,
    only: "echo",
  });
});
