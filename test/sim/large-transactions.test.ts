/**
 * The keyspace on whole nodes under faults, with transactions that flush after one or two rows. So provisional runs meet
 * checkpoints, compaction, snapshots, splits, merges, moves, garbage collection, crashes and full disks.
 */
import { expect, test } from "vitest";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { type KeyspaceNode, keyspaceScenario, shapeOf } from "./lib/keyspace-scenario.ts";
import { testSeeds } from "./lib/seeds.ts";
import { runSeeded } from "./lib/stalls.ts";

testSeeds(
  "large transactions keep the guarantees and leave no run behind",
  { usual: [4, 5, 6], long: 100 },
  async (seed) => {
    const writeBufferRowsMax = seed % 3 === 0 ? 2 : 1;
    const scenario = keyspaceScenario(seed, {
      ...shapeOf(seed),
      durationMs: 5_000,
      commitsMin: 20,
      writeBufferRowsMax,
    });
    await runSeeded(scenario);
    return scenario.tally.flushedBytes;
  },
  (counts) => expect(Math.min(...counts)).toBeGreaterThan(0),
);

test("an operator sees an open large transaction in the transaction list and in the metrics", async () => {
  const seen: unknown[] = [];
  const operations = async (client: SimClient<KeyspaceNode>): Promise<void> => {
    await client.sleep(500);
    const watch = async ({ keyspace, database }: KeyspaceNode): Promise<void> => {
      await database.transaction(async (tx) => {
        for (let i = 0; i < 10; i++) tx.put(["large", i], i);
        await tx.flush();
        const { transactions, runs } = keyspace.runCounts;
        seen.push([(await keyspace.admin.transactions()).map(({ state }) => state), transactions, runs]);
      });
    };
    await client.call(1, watch);
  };
  const shape = { consensus: "raft", nodes: 1, loads: ["counter"], clients: 1, durationMs: 2_000 } as const;
  await runSimulation(keyspaceScenario(1, { ...shape, operations, writeBufferRowsMax: 5 }));
  expect(seen).toEqual([[expect.arrayContaining(["flushed"]), 1, 1]]);
});
