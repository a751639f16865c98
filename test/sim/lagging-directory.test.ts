/** A node has the new half of a split before its directory has the declaration. */
import { expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { DeleteRangeRequest, PutRequest } from "../../src/coordination/messages.ts";
import { encodeKey } from "../../src/database/database-key.ts";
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
        await Promise.all([split("m"), coordination.kv.deleteRange(all)]); // they share an entry
      });
      assert(call.type === "response" && client.nowMs < beganMs + 5_000, "both end while the link is down", call);
    },
  };
  await runSimulation(keyspaceScenario(1, options));
  expect(destroyed).toEqual([]);
});
