/**
 * Prepared transactions on whole nodes: stories with one fault each, and a transaction manager under random faults.
 */
import { beforeAll, expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { nodeId } from "../../src/base/ids.ts";
import { containsKey } from "../../src/keyspace/key-range.ts";
import type { KeyspaceAdmin } from "../../src/node/tablets/keyspace-admin.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { SqlError } from "../../src/sql/sql-error.ts";
import { PREPARED_NAMES } from "../../src/sql/storage/prepared-names.ts";
import { storagePrefix, tableRange } from "../../src/sql/storage/row-keys.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import type { TabletLink } from "../../src/txn/tablet-link.ts";
import type { TabletRequest } from "../../src/txn/tablet-protocol.ts";
import { startOf } from "../../src/txn/transaction-id.ts";
import { type KeyspaceNode, type KeyspaceRunOptions, keyspaceScenario, shapeOf } from "./lib/keyspace-scenario.ts";
import { preparedLoad } from "./lib/prepared-load.ts";
import { story } from "./lib/read-stories.ts";
import { testSeeds } from "./lib/seeds.ts";
import { inSession, rowsOf } from "./lib/sql-load.ts";
import { runSeeded } from "./lib/stalls.ts";

type Client = SimClient<KeyspaceNode>;

const controller = { historyMs: 1_000 };

beforeAll(loadParser);

/** The rows of the statements as one string, or the SQLSTATE. */
async function sql(client: Client, node: number, text: string): Promise<string> {
  const { value } = await inSession(
    client,
    async (session) => {
      try {
        const rows = (await rowsOf(session, text)) as readonly (readonly (string | number)[])[]; // text and int
        return rows.map((row) => row.join()).join(";");
      } catch (error) {
        assert(error instanceof SqlError, "SQL fails with a code", { error });
        return error.sqlState;
      }
    },
    { node, timeoutMs: 100_000 },
  );
  return value ?? "no response";
}

async function withAdmin<T>(client: Client, work: (admin: KeyspaceAdmin) => Promise<T>): Promise<T> {
  const call = await client.call(1, ({ keyspace }) => work(keyspace.admin), { timeoutMs: 30_000 });
  assert(call.type === "response", "the operation succeeds", call);
  return call.value;
}

async function tabletOf(admin: KeyspaceAdmin, key: Uint8Array): Promise<Parameters<KeyspaceAdmin["merge"]>[0]> {
  const found = (await admin.tablets()).find(({ range }) => containsKey(range, key));
  assert(found !== undefined, "the tablets cover all keys");
  return found.tablet;
}

const split = (client: Client, at: Uint8Array): Promise<unknown> =>
  withAdmin(client, async (admin) => await admin.split(await tabletOf(admin, at), at));

/** The storages of the tables a, b and c. Each CREATE TABLE takes two ids. */
const [A, B, C] = [2, 4, 6];

async function createTables(client: Client): Promise<void> {
  const statements = ["a", "b", "c"].map((name) => `create table ${name} (id int primary key, v int)`);
  const rows = "insert into a values (1, 0), (2, 0); insert into b values (1, 0); insert into c values (1, 0)";
  expect(await sql(client, 1, `${statements.join(";")}; ${rows}`)).toBe("");
}

/** Delivers neither the first request that matches nor a response, as if its sender had died. */
function swallowing(matches: (request: TabletRequest, key: Uint8Array) => boolean): Partial<KeyspaceRunOptions> {
  let isDone = false;
  const watchedLink = (link: TabletLink): TabletLink => ({
    get routing() {
      return link.routing;
    },
    notify: (process, message) => link.notify(process, message),
    send: (key, request, timeoutMs, done) => {
      if (isDone || !matches(request, key)) return link.send(key, request, timeoutMs, done);
      isDone = true;
      return () => undefined;
    },
  });
  return { tuning: { controller, watchedLink } };
}

const waiting = (statement: string): string => `set lock_timeout = 200; ${statement}`;
const UPDATE_BOTH = "begin; update a set v = 1 where id = 1; update b set v = 1; prepare transaction 'x'";
const READ_BOTH = "select a.v, b.v from a, b where a.id = 1";

test("prepared/stays, prepared/holds-reads, prepared/horizon-passes: splits, a merge, a move, a power loss and GC", async () => {
  const faults = [1, 2, 3, 4].map(
    (node) => ({ type: "crash", atMs: 12_000, node, mode: "power", downMs: 1_000 }) as const,
  );
  await story({ nodes: 4, faults, tuning: { controller }, durationMs: 26_000 }, async (client, until) => {
    await createTables(client);
    await split(client, storagePrefix(9));
    const work = "select from a where id = 2 for update; update a set v = 1 where id = 1; select from b";
    expect(await sql(client, 2, `begin isolation level serializable; ${work}; prepare transaction 'x'`)).toBe(";");
    await withAdmin(client, async (admin) => await admin.merge(await tabletOf(admin, storagePrefix(A))));
    for (const at of [storagePrefix(A), tableRange(B).from, storagePrefix(C)]) await split(client, at);
    await withAdmin(client, async (admin) => {
      await admin.move(await tabletOf(admin, tableRange(B).from), [2, 3, 4].map(nodeId));
    });
    await until(20_000);

    const [{ transaction } = {}] = await withAdmin(client, (admin) => admin.transactions());
    assert(transaction !== undefined, "the tablets list the transaction");
    const horizons = await client.call(2, async ({ keyspace }) => [...keyspace.replicas].map((it) => it.store.horizon));
    assert(horizons.type === "response", "the node responds");
    expect(Math.min(...horizons.value)).toBeGreaterThan(startOf(transaction));
    const resolved = await client.call(1, ({ keyspace }) => keyspace.admin.resolve(transaction));
    expect(resolved).toMatchObject({ type: "error", error: { code: "CONFLICT" } });

    expect(await sql(client, 3, `select gid from pg_prepared_xacts; ${READ_BOTH}`)).toBe("x;0,0");
    const blocked = ["update a set v = 2 where id = 1", "delete from a where id = 2", "insert into b values (7, 0)"];
    for (const statement of [...blocked, "drop table a", "truncate b"])
      expect(await sql(client, 3, waiting(statement)), statement).toBe("55P03");
    expect(await sql(client, 3, "update c set v = 1; alter table c add w int")).toBe("");
    expect(await sql(client, 4, "commit prepared 'x'")).toBe("");
    expect(await sql(client, 1, `select gid from pg_prepared_xacts; ${READ_BOTH}`)).toBe("1,0");
    expect(await sql(client, 1, waiting(blocked.join(";")))).toBe("");
  });
});

test.each([
  [
    "prepared/commit-completes: the node dies after the seals",
    (it: TabletRequest) => "ifAttempt" in it && it.ifAttempt === 2 ** 40,
  ],
  [
    "prepared/record-outlives-runs: the node dies before the last run is resolved",
    (it: TabletRequest, key: Uint8Array) => it.type === "resolve-run" && key[4] === B,
  ],
])("%s", async (_, matches) => {
  await story({ ...swallowing(matches), durationMs: 15_000 }, async (client) => {
    await createTables(client);
    await split(client, storagePrefix(B));
    expect(await sql(client, 1, UPDATE_BOTH)).toBe("");
    await client.sleep(6_000); // until records of its age are garbage
    void client.call(2, async ({ sql: server }) => {
      const listener = { notice: () => undefined, notification: () => undefined, setting: () => undefined };
      const session = await server.open({ user: "althing", database: "althing", settings: new Map(), listener });
      await rowsOf(session, "commit prepared 'x'");
    });
    await client.sleep(500);
    // This read waits for the seals. Its snapshot may be older than the commit.
    expect(await sql(client, 3, READ_BOTH)).toMatch(/^(0,0|1,1)$/);
    expect(await sql(client, 3, READ_BOTH)).toBe("1,1");
    expect(await sql(client, 3, "select gid from pg_prepared_xacts")).toBe("");
  });
});

test("prepared/record-outlives-runs: runs whose node died before the record are deleted, however old they are", async () => {
  const faults = [{ type: "crash", atMs: 10_000, node: 2, mode: "process", downMs: 500 }] as const;
  const options = { ...swallowing(({ type }) => type === "mark-prepared"), faults, durationMs: 28_000 };
  await story(options, async (client) => {
    await createTables(client);
    await split(client, PREPARED_NAMES.from);
    expect(await sql(client, 2, UPDATE_BOTH)).toBe("no response");
    await client.sleep(15_000); // an election, and the timeouts of the run and of its gateway
    expect(await sql(client, 1, "commit prepared 'x'")).toBe("42704");
    expect(await sql(client, 1, waiting(`update b set v = v + 2; ${READ_BOTH}`))).toBe("0,2");
  });
});

testSeeds(
  "lists that grow through prepared transactions",
  { usual: 2, long: 60 },
  async (seed) => {
    const { level = "serializable", tuning, ...shape } = shapeOf(seed);
    const load = preparedLoad({ seed, level, repeatChance: 0.3 });
    const scenario = keyspaceScenario(seed, {
      ...{ ...shape, level, loads: [load], clients: 4, durationMs: 6_000, commitsMin: 30 },
      commitsWithinMs: 90_000,
      tuning: { ...tuning, controller: { ...tuning?.controller, splitBytes: 1_500 } },
      catalogLeases: seed % 4 < 2 ? { checksMin: 1, pauseMs: 0, leaseMs: 1_500 } : {},
      ...(seed % 3 === 1 && { writeBufferRowsMax: 3 }),
    });
    // Over the slowest links, the commits that are required after the faults take about a minute.
    // Each statement of a transaction may wait for a prepared one, until its lock timeout of 3 s.
    await runSeeded({ ...scenario, clientsEndWithinMs: 120_000 }, 12_000);
    return load.tally.committed;
  },
  (committed) => expect(Math.max(...committed)).toBeGreaterThan(0),
);
