/** A tablet is split by its load, also if that comes from transactions on the node that leads it. */
import { expect, test } from "vitest";
import { utf8 } from "../../src/base/bytes.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { keyspaceScenario } from "./lib/keyspace-scenario.ts";
import { story } from "./lib/read-stories.ts";

async function tabletsUnderLoad(spareNodes: number): Promise<number> {
  const keys = Array.from({ length: 100 }, (_, i) => utf8(`row/${i}`));
  let tablets = 0;
  const scenario = keyspaceScenario(1, {
    consensus: "raft",
    nodes: 1,
    loads: [],
    durationMs: 12_000,
    tuning: { controller: { splitRequestsPerSecond: 400, spareNodes } },
    operations: async (client) => {
      while (!client.stopping && tablets < 2) {
        await client.sleep(100);
        await client.call(1, async ({ keyspace }) => {
          await keyspace.bootstrap();
          const transaction = keyspace.service.begin({ level: "read-committed" });
          await transaction.run([], { type: "lock", keys, strength: "update" });
          transaction.abort();
          tablets = keyspace.descriptors.length;
        });
      }
    },
  });
  await runSimulation(scenario);
  return tablets;
}

test("locks that are granted immediately count as load", async () => {
  expect(await tabletsUnderLoad(0)).toBe(2);
});

test("tablet-control/split-to-spread: no split by load while every node holds the tablet", async () => {
  expect(await tabletsUnderLoad(1)).toBe(1);
});

test.each([
  [3, 2 ** 20, false],
  [3, 20_000, true],
  [4, 2 ** 20, true],
])("tablet-control/split-to-spread: %i nodes, at most %i bytes: split by size %s", async (nodes, max, isSplit) => {
  const tuning = { controller: { spareNodes: 1, splitBytes: 10_000, replicaBytesMax: max } };
  await story({ nodes, tuning, durationMs: 6_000, network: { datagram: undefined } }, async (client) => {
    for (let i = 0; i < 30; i++) await client.call(1, ({ database }) => database.put(`row/${i}`, "x".repeat(1_000)));
    await client.sleep(4_000);
    const call = await client.call(1, async ({ keyspace }) => keyspace.descriptors.length > 1);
    expect(call).toMatchObject({ value: isSplit });
  });
});
