/** Row locks and the position of a sequence outlast a planned change of their tablet (`txn/tablet/lock-handover.ts`). */
import { beforeAll, expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { nodeId } from "../../src/base/ids.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import type { PlainTransaction } from "../../src/txn/transaction-service.ts";
import type { KeyspaceNode } from "./lib/keyspace-scenario.ts";
import { splitAndGather, story } from "./lib/read-stories.ts";
import { openSession, rowsOf } from "./lib/sql-load.ts";
import { lead, toFirst, transferLeaders } from "./lib/tablet-stories.ts";

beforeAll(loadParser);

type Client = SimClient<KeyspaceNode>;

async function at<T>(client: Client, node: number, work: (node: KeyspaceNode) => Promise<T>): Promise<T> {
  const call = await client.call(node, work);
  assert(call.type === "response", "the node responds", call);
  return call.value;
}

/** Locks the keys without waiting. undefined: another transaction holds one. */
const lock = (client: Client, ...keys: readonly string[]): Promise<PlainTransaction | undefined> =>
  at(client, 2, async ({ keyspace }) => {
    const transaction = keyspace.service.begin({ level: "read-committed", lockMs: 60_000 });
    const step = { type: "lock", keys: keys.map((key) => utf8(key)), strength: "update", waitMs: 0 } as const;
    return (await transaction.run([], step)).type === "locked" ? transaction : undefined;
  });

const commit = (client: Client, transaction: PlainTransaction | undefined): Promise<string | undefined> =>
  at(client, 2, async () => (await transaction?.commit([]))?.type);

const query = (client: Client, node: number, text: string): Promise<unknown> =>
  at(client, node, async ({ sql }) => {
    const session = await openSession(sql);
    const rows = await rowsOf(session, text);
    await session.close();
    return rows[0]?.[0];
  });

const split = (client: Client): Promise<void> => toFirst(client, 1, (admin, tablet) => admin.split(tablet, utf8("m")));
const merge = (client: Client): Promise<void> => toFirst(client, 1, (admin, tablet) => admin.merge(tablet));

test("lock-handover/suspended: locks exclude others and sequences continue after each kind of change", async () => {
  await story({ durationMs: 12_000 }, async (client) => {
    await splitAndGather(client, [], 1);
    await query(client, 1, "create sequence s");
    const holder = await lock(client, "a", "z");
    const values = [await query(client, 1, "select nextval('s')::int")];
    for (const change of [() => transferLeaders(client, 1), () => split(client), () => merge(client)]) {
      await change();
      expect([await lock(client, "a"), await lock(client, "z")]).toEqual([undefined, undefined]);
      values.push(await query(client, 1 + (values.length % 3), "select nextval('s')::int"));
    }
    expect(values.map(Number)).toEqual([1, 2, 3, 4]);
    expect(await commit(client, holder)).toBe("committed");
  });
});

test("tablet-control/locks-across-eras: under Paxos, locks outlast the move of a replica", async () => {
  await story({ consensus: "paxos", nodes: 4, durationMs: 12_000 }, async (client) => {
    await splitAndGather(client, [], 1);
    const holder = await lock(client, "a");
    await toFirst(client, 1, (admin, tablet) => admin.move(tablet, [1, 2, 4].map(nodeId)));
    await client.sleep(3_000);
    const members = await at(client, 1, async ({ keyspace }) => keyspace.services[0]?.replica.group.members);
    expect(members?.map(({ id, role }) => `${id} ${role}`)).toEqual(["1 voter", "2 voter", "4 voter"]);
    expect(await lock(client, "a")).toBeUndefined();
    expect(await commit(client, holder)).toBe("committed");
  });
});

test("lock-handover/unpark-first: after an unplanned change, no leader adopts the locks of an earlier one", async () => {
  await story({}, async (client) => {
    await splitAndGather(client, [], 1);
    const holder = await lock(client, "a");
    await split(client);
    await toFirst(client, 1, (_, tablet) => lead(client, tablet, 3));
    expect(await commit(client, await lock(client, "a"))).toBe("committed");
    expect(await commit(client, holder)).toBe("retry");
  });
});

test("a rollback during a change leaves no lock behind", async () => {
  await story({}, async (client) => {
    await splitAndGather(client, [], 1);
    const holder = await lock(client, "a");
    const suspended = at(client, 1, async ({ keyspace }) => {
      await keyspace.services[0]?.server.transferring(() => client.sleep(100));
    });
    await client.sleep(50);
    await at(client, 2, async () => holder?.abort());
    await suspended;
    await client.sleep(200);
    expect(await commit(client, await lock(client, "a"))).toBe("committed");
  });
});
