/** The tablet map of a node is refreshed only after the whole log entry that contains a declaration. */
import { expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { DeleteRangeRequest, PutRequest } from "../../src/coordination/messages.ts";
import { encodeKey } from "../../src/database/database-key.ts";
import { FIRST_TABLET } from "../../src/keyspace/tablet-map.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { type KeyspaceRunOptions, keyspaceScenario } from "./lib/keyspace-scenario.ts";
import { lead, toFirst } from "./lib/tablet-stories.ts";

test("a new tablet is kept while the entry with its declaration is applied in slices", async () => {
  const [metaLeader, tabletLeader, late] = [1, 2, 3];
  const destroyed: unknown[] = [];
  const cuts = [[late, metaLeader] as const, [metaLeader, late] as const];
  const options: KeyspaceRunOptions = {
    ...{ consensus: "raft", durationMs: 6_000, loads: [], usesRelays: false },
    network: { datagram: undefined },
    faults: [{ type: "partition", shape: "link", atMs: 3_000, cuts, forMs: 2_000 }],
    observe: (node, event) => {
      if (event.type === "replica-destroyed") destroyed.push({ node, tablet: event["group"] });
    },
    operations: async (client) => {
      const beganMs = client.nowMs;
      await client.sleep(1_000);
      await lead(client, undefined, metaLeader);
      await client.call(metaLeader, ({ database }) => database.put("z", 1));
      await toFirst(client, metaLeader, (_, tablet) => lead(client, tablet, tabletLeader));
      await client.sleep(beganMs + 3_100 - client.nowMs);
      const call = await client.call(metaLeader, async ({ keyspace: { admin, map }, node: { coordination } }) => {
        const split = (key: string): Promise<unknown> => {
          const at = encodeKey("split", key, 1_000);
          return admin.split(map.at(at).descriptor.tablet, at);
        };
        const keys = Array.from({ length: 100 }, (_, i) => utf8(`k${i}`));
        await Promise.all(keys.map((key) => coordination.kv.put(PutRequest.make({ key, value: key }))));
        await split("t");
        const all = DeleteRangeRequest.make({ key: utf8("k"), rangeEnd: utf8("l") });
        void split("m"); // the request also waits for the node that it cannot reach
        await coordination.kv.deleteRange(all); // they share an entry
      });
      assert(call.type === "response", "the entry is applied", call);
      await client.sleep(beganMs + 4_900 - client.nowMs);
      const held = await client.call(late, async ({ keyspace }) => [[...keyspace.replicas].length, keyspace.map.count]);
      expect(held, "both new tablets arrive while the link is down").toEqual({ type: "response", value: [3, 1] });
    },
  };
  await runSimulation(keyspaceScenario(3, options)); // with some seeds the first split waits for the late node
  expect(destroyed).toEqual([]);
});

test.each([
  ["split", 3],
  ["merge", 1],
] as const)(
  "a request waits for its %s if the entry with the declaration is applied in slices",
  async (type, count) => {
    const options: KeyspaceRunOptions = {
      ...{ consensus: "raft", durationMs: 3_000, loads: [] },
      network: { datagram: undefined },
      operations: async (client) => {
        await client.sleep(1_000);
        await lead(client, undefined, 1);
        const call = await client.call(1, async ({ keyspace, node: { coordination } }) => {
          const { admin, database } = keyspace;
          await database.put("z", 1);
          await admin.split(FIRST_TABLET, encodeKey("split", "t", 1_000));
          const keys = Array.from({ length: 100 }, (_, i) => utf8(`k${i}`));
          await Promise.all(keys.map((key) => coordination.kv.put(PutRequest.make({ key, value: key }))));
          const change =
            type === "split" ? admin.split(FIRST_TABLET, encodeKey("split", "m", 1_000)) : admin.merge(FIRST_TABLET);
          const all = DeleteRangeRequest.make({ key: utf8("k"), rangeEnd: utf8("l") });
          await Promise.all([change, coordination.kv.deleteRange(all)]); // they share an entry
          return keyspace.map.count;
        });
        expect(call).toEqual({ type: "response", value: count });
      },
    };
    await runSimulation(keyspaceScenario(1, options));
  },
);
