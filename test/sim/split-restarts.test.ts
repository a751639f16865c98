/** A split on whole nodes that restart while only the leader has the new tablet on its disk. */
import { expect, test } from "vitest";
import { consensusEngines } from "../../src/config/node-config.ts";
import { encodeKey } from "../../src/database/database-key.ts";
import { FIRST_TABLET } from "../../src/keyspace/tablet-map.ts";
import type { Fault } from "../../src/sim/faults/faults.ts";
import { splitAndGather, story } from "./lib/read-stories.ts";
import { slowWrites, splitHere } from "./lib/tablet-stories.ts";

const CRASH_MS = 3_000;

const cases = consensusEngines.flatMap((consensus) => [
  { consensus, leader: "idle", mode: "power" } as const,
  { consensus, leader: "busy", mode: "process" } as const,
]);

test.each(cases)(
  "checkpoint/retained-across-restarts: the followers create the new tablet from entries, on $consensus, $leader",
  async ({ consensus, leader, mode }) => {
    let writeMs = 0;
    const installed: unknown[] = [];
    const faults = [1, 2, 3].map(
      (node): Fault => ({ type: "crash", atMs: CRASH_MS, node, mode, downMs: node === 3 ? 100 : 600 }),
    );
    await story(
      {
        consensus,
        durationMs: 6_000,
        network: { datagram: undefined },
        engines: slowWrites((node) => (node === 3 ? 0 : writeMs)),
        faults,
        observe: (node, event) => {
          if (event.type === "snapshot-installed") installed.push([node, event["group"]]);
        },
      },
      async (client, until) => {
        await splitAndGather(client, [], 3);
        writeMs = 20_000;
        await client.call(3, async ({ database, keyspace }) => {
          await database.put("zebra", 1);
          // If no entry follows a checkpoint, the WAL drops all before it.
          if (leader === "idle") await keyspace.services[0]?.replica.group.checkpoint();
        });
        await client.sleep(300);
        await splitHere(client, 3, encodeKey("split", "m", 1_000));
        await until(CRASH_MS - 10);
        writeMs = 0;
        installed.length = 0;
        await until(CRASH_MS + 2_900);
        const call = await client.call(1, async ({ database, keyspace: { admin } }) => ({
          tablets: (await admin.tablets()).map(({ tablet }) => tablet),
          value: await database.get("zebra"),
        }));
        expect(call).toEqual({ type: "response", value: { tablets: [FIRST_TABLET, FIRST_TABLET + 1], value: 1 } });
      },
    );
    expect(installed).toEqual([]);
  },
);
