/**
 * The leaders of SQL's tablets, and of those that commit together, follow the timestamp oracle until its node is busy.
 * The oracle follows the clients (design/transactions.md#leaders-and-follower-reads).
 */
import { expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { encodeKey } from "../../src/database/database-key.ts";
import { STAYS_MS } from "../../src/node/tablets/oracle-mover.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import type { SqlSession } from "../../src/sql/contract/sql-session.ts";
import { storagePrefix } from "../../src/sql/storage/row-keys.ts";
import type { KeyspaceNode } from "./lib/keyspace-scenario.ts";
import { steadyNetwork, story } from "./lib/read-stories.ts";
import { inSession, rowsOf } from "./lib/sql-load.ts";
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

test("oracle-mover/cooldown: the leaders follow the clients, whose transactions do not fail", async () => {
  const tuning = { controller: { followWorkPerSecond: 20 } };
  await story({ tuning, durationMs: 44_000, network: steadyNetwork }, async (client) => {
    const run = async (node: number, work: (session: SqlSession) => Promise<unknown>): Promise<void> => {
      expect((await inSession(client, work, { node, timeoutMs: 60_000 })).end).toBe("committed");
    };
    const roles = async (): Promise<unknown[]> => {
      const call = await client.call(1, async ({ node }) => node.group.leader);
      return [call.type === "response" && call.value, ...(await leaders(client)).now];
    };
    let commits = 0;
    const write = async (node: number, forMs: number): Promise<void> => {
      const untilMs = client.nowMs + forMs;
      const update = async (session: SqlSession): Promise<void> => {
        for (; client.nowMs < untilMs; commits++) {
          await rowsOf(session, "begin; update t set n = n + 1 where id = 1");
          await client.sleep(100);
          await rowsOf(session, "commit");
        }
      };
      await Promise.all([run(node, update), run(node, update)]);
    };
    await run(1, (session) =>
      rowsOf(session, "create table t (id int primary key, n int); insert into t values (1, 0)"),
    );
    const [oracle] = await roles();
    const [near, far] = [1, 2, 3].filter((node) => node !== oracle) as [number, number]; // two of three
    await write(near, 8_000);
    expect(await roles()).toEqual([near, near]);
    await write(far, STAYS_MS - 8_000);
    expect(await roles()).toEqual([near, near]);
    await write(far, 10_000);
    expect(await roles()).toEqual([far, far]);
    await run(far, async (session) => expect(await rowsOf(session, "select n from t")).toEqual([[commits]]));
  });
});

test("tablets that often commit together follow the oracle, and the others stay", async () => {
  await story({ durationMs: 20_000, network: steadyNetwork }, async (client) => {
    await lead(client, undefined, 1);
    await client.call(1, ({ database }) => database.put("first", 1));
    for (const start of ["t", "m", "g"])
      await toFirst(client, 1, (admin, tablet) => admin.split(tablet, encodeKey("split", start, 1_000)));
    const isGathered = async (): Promise<boolean> => (await leaders(client)).now.slice(1).every((node) => node === 1);
    for (let second = 0; second < 15 && !(await isGathered()); second++) {
      const untilMs = client.nowMs + 1_000;
      const call = await client.call(3, async ({ database }) => {
        await database.get("first");
        const commit = (i: number): Promise<void> =>
          database.transaction((tx) => ["g", "m", "t"].forEach((start) => tx.put(`${start}/${i}`, second)));
        await Promise.all(Array.from({ length: 70 }, (_, i) => commit(i)));
      });
      expect(call.type).toBe("response");
      await client.sleep(Math.max(0, untilMs - client.nowMs));
    }
    const { now, first } = await leaders(client);
    expect(now.map((node) => node === 1)).toEqual([false, true, true, true]);
    expect(first.slice(1)).not.toEqual([1, 1, 1]);
  });
});
