/**
 * The leaders of SQL's tablets follow the timestamp oracle until its node is busy
 * (design/transactions.md#leaders-and-follower-reads).
 */
import { expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { storagePrefix } from "../../src/sql/storage/row-keys.ts";
import type { KeyspaceNode } from "./lib/keyspace-scenario.ts";
import { story } from "./lib/read-stories.ts";
import { lead, toFirst } from "./lib/tablet-stories.ts";

type Client = SimClient<KeyspaceNode>;

/** The first keys of six tablets. The tablet below them has only keys of the key-value database. */
const starts = [101, 102, 103, 104, 105, 106].map(storagePrefix);

async function leaders(client: Client): Promise<{ readonly now: unknown[]; readonly first: unknown[] }> {
  const call = await client.call(1, ({ keyspace }) => keyspace.admin.tablets());
  assert(call.type === "response", "the node lists its tablets", call);
  return { now: call.value.map(({ leading }) => leading?.node), first: call.value.map(({ replicas }) => replicas[0]) };
}

/** Reads every tablet `perSecond` times a second. Returns the largest number of leader changes of a tablet. */
async function load(client: Client, seconds: number, perSecond: number): Promise<number> {
  const changes = [0, ...starts.map(() => 0)];
  let before = (await leaders(client)).now;
  for (let second = 0; second < seconds; second++) {
    const untilMs = client.nowMs + 1_000;
    await client.call(3, async ({ keyspace, database }) => {
      await database.get("first");
      await Promise.all(Array.from({ length: perSecond }, async () => await keyspace.service.readOnce?.(starts)));
    });
    await client.sleep(Math.max(0, untilMs - client.nowMs));
    const now = (await leaders(client)).now.map((node, i) => node ?? before[i]);
    for (const [i, node] of now.entries()) if (node !== before[i]) changes[i] = (changes[i] ?? 0) + 1;
    before = now;
  }
  return Math.max(...changes);
}

test("leaders gather at the oracle, follow it, and spread without flapping when its node is busy", async () => {
  const tuning = { controller: { oracleWorkPerSecond: 200 } };
  await story({ tuning, durationMs: 100_000, network: { datagram: undefined } }, async (client) => {
    await lead(client, undefined, 1);
    await client.call(1, ({ database }) => database.put("first", 1));
    for (const start of starts.toReversed()) await toFirst(client, 1, (admin, tablet) => admin.split(tablet, start));
    await load(client, 14, 1);
    const { now, first } = await leaders(client);
    expect(now).toEqual([first[0], ...starts.map(() => 1)]);

    await lead(client, undefined, 2);
    expect(await load(client, 14, 1)).toBe(1);
    expect((await leaders(client)).now).toEqual([first[0], ...starts.map(() => 2)]);

    expect(await load(client, 60, 50)).toBe(1);
    expect((await leaders(client)).now).toEqual(first);
    expect(new Set(first).size).toBeGreaterThan(1);
  });
});
