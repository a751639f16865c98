/**
 * The keyspace on whole nodes under faults, with transactions that flush after one or two rows. So provisional runs meet
 * checkpoints, compaction, snapshots, splits, merges, moves, garbage collection, crashes and full disks. To run one
 * seed again: `ALTHING_KEYSPACE_SEED=7 npx vitest run test/sim/large-transactions.test.ts`.
 */
import { expect, test } from "vitest";
import { runSimulation } from "../../src/sim/simulate.ts";
import { isLong } from "../../src/sim/testing/engines.ts";
import { keyspaceScenario, shapeOf } from "./lib/keyspace-scenario.ts";

const firstSeed = Number(process.env["ALTHING_KEYSPACE_SEED"] ?? 4);
const seeds = Number(process.env["ALTHING_KEYSPACE_SEEDS"] ?? (isLong ? 100 : 3));

test.each(Array.from({ length: seeds }, (_, i) => firstSeed + i))(
  "large transactions keep the guarantees and leave no run behind, seed %i",
  async (seed) => {
    const writeBufferRowsMax = seed % 3 === 0 ? 2 : 1;
    const scenario = keyspaceScenario(seed, {
      ...shapeOf(seed),
      durationMs: 5_000,
      commitsMin: 20,
      writeBufferRowsMax,
    });
    await runSimulation(scenario);
    expect(scenario.tally.flushedBytes).toBeGreaterThan(0);
  },
);
