/**
 * Branches on whole nodes, under transactions in flight, splits, merges, moves, garbage collection, erasure coding and
 * faults. `lib/branch-load.ts` says what must hold.
 */
import { expect } from "vitest";
import { combinePlain } from "../../src/fs/erasure/reed-solomon.ts";
import { BLOB_BYTES, BranchLoad } from "./lib/branch-load.ts";
import { keyspaceScenario } from "./lib/keyspace-scenario.ts";
import { sumOf, testSeeds } from "./lib/seeds.ts";
import { runSeeded } from "./lib/stalls.ts";

testSeeds(
  "a branch is its parent's snapshot, keeps what it needs, and returns its space",
  { usual: 2, long: 200, further: 6 },
  async (seed) => {
    const load = new BranchLoad();
    const scenario = keyspaceScenario(seed, {
      consensus: seed % 2 === 1 ? "raft" : "paxos",
      nodes: seed % 4 < 2 ? 3 : 4,
      durationMs: 6_000,
      loads: [load.orders, load],
      operations: ["split", "move", "merge"],
      faults: [
        "crash",
        "kill-at-write",
        "pause",
        "partition",
        "reset",
        "slow-disk",
        "sync-error",
        "full-disk",
        "reset-partition",
        "short-pause",
      ],
      tuning: {
        commitForm: (seed >> 2) % 2 === 0 ? "staged" : "plain",
        controller: { historyMs: 2_000, splitBytes: 32 * 1024 },
        branches: { abandonedMs: 8_000 },
        files: {
          blobBytes: BLOB_BYTES,
          upkeep: { checkMs: 1_500, restShare: 1 },
          erasure: { codedBytesMin: 2_000, combine: combinePlain },
        },
      },
    });
    await runSeeded(scenario);
    return load.counts;
  },
  (runs) => {
    for (const name of ["compared", "nested", "reset", "deleted", "written", "reshaped", "files", "runs"] as const)
      expect(
        sumOf(runs, (counts) => counts[name]),
        name,
      ).toBeGreaterThan(0);
  },
);
