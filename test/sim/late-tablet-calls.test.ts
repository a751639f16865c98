/** A call about a tablet arrives while its last leader destroys its replica. */
import { expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { nodeId } from "../../src/base/ids.ts";
import { encodeKey } from "../../src/database/database-key.ts";
import { CallService } from "../../src/group/peers/node-calls.ts";
import { encodeTabletCall, NOT_SERVED } from "../../src/node/tablets/tablet-call-wire.ts";
import { sleep } from "../../src/ports/clock.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { type KeyspaceRunOptions, keyspaceScenario } from "./lib/keyspace-scenario.ts";

test("a tablet that was merged away is not measured while its replica is destroyed", async () => {
  const responses: Uint8Array[] = [];
  const options: KeyspaceRunOptions = {
    ...{ consensus: "raft", nodes: 1, durationMs: 4_000, loads: [], faults: [] },
    operations: async (client) => {
      await client.sleep(1_000);
      const call = await client.call(1, async ({ keyspace, database, clock }) => {
        await database.put("z", 1);
        const at = encodeKey("split", "m", 1_000);
        const left = keyspace.map.at(at).descriptor.tablet;
        const { right: tablet } = await keyspace.admin.split(left, at);
        const replica = () => [...keyspace.replicas].find((one) => one.tablet === tablet);
        const merged = keyspace.admin.merge(left);
        while (replica()?.store.isReady === true) await sleep(clock, 0.1);
        assert(replica()?.group.leader === 1, "the replica is being destroyed");
        const middle = encodeTabletCall({ type: "middle", tablet });
        responses.push(await keyspace.calls.call(nodeId(1), CallService.tabletCalls, middle));
        await merged;
      });
      assert(call.type === "response", "the node responds", call);
    },
  };
  await runSimulation(keyspaceScenario(1, options));
  expect(responses).toEqual([Uint8Array.of(NOT_SERVED)]);
});
