/** A tablet is split by its load, also if that comes from transactions on the node that leads it. */
import { expect, test } from "vitest";
import { utf8 } from "../../src/base/bytes.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { keyspaceScenario } from "./lib/keyspace-scenario.ts";

test("locks that are granted immediately count as load", async () => {
  const keys = Array.from({ length: 100 }, (_, i) => utf8(`row/${i}`));
  let tablets = 0;
  const scenario = keyspaceScenario(1, {
    consensus: "raft",
    nodes: 1,
    loads: [],
    durationMs: 12_000,
    tuning: { controller: { splitRequestsPerSecond: 400 } },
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
  expect(tablets).toBe(2);
});
