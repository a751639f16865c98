/**
 * SQL transactions start and signal sagas whose steps are SQL transactions, on three nodes that crash, pause and lose
 * their links. Each node is also a worker.
 */
import { beforeAll, expect } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { openSql } from "../../src/client/sql/sql.ts";
import type { Sql } from "../../src/database/sql-api.ts";
import { localSqlSessions } from "../../src/embedded/local-sql.ts";
import { AlthingNode } from "../../src/node/node.ts";
import type { Ports } from "../../src/ports/ports.ts";
import { RETENTION_MS } from "../../src/saga/engine/engine-options.ts";
import { SagaEngine } from "../../src/saga/engine/saga-engine.ts";
import { DatabaseJournal } from "../../src/saga/journals/database-journal.ts";
import { saga } from "../../src/saga/saga.ts";
import { NodeSqlSagas } from "../../src/services/sql-sagas.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { simTimeZones } from "../../src/sim/sim-time-zones.ts";
import { nodeSimHost } from "../../src/sim/testing/sim-host.ts";
import { LocalSqlServer } from "../../src/sql/session/sql-server.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import { memoryEngineOpener } from "../../src/storage/engine/memory-engine.ts";
import { configOf } from "./lib/keyspace-scenario.ts";
import { testSeeds } from "./lib/seeds.ts";
import { runSeeded } from "./lib/stalls.ts";

const NODES = 3;
const SCHEMA = `
  create table if not exists orders (id int primary key);
  create table if not exists payments (id int primary key);
  create table if not exists effects (id int, what text check (what <> 'refused'));
  create or replace function start_order() returns trigger language plpgsql as $$ begin
    perform althing.start('order', to_jsonb(new.id), case when new.id % 2 = 0 then 'größe-' || new.id end);
    return null;
  end $$;
  create or replace trigger start_order after insert on orders for each row execute function start_order()`;

const isRefused = (id: number): boolean => id % 3 === 0;

const order = saga("order", async (ctx, id: number) => {
  const effect = (what: string) => (sql: Sql) => sql`insert into effects values (${id}, ${what})`;
  await ctx.sql("reserve", effect("reserved"), { compensate: effect("released") });
  await ctx.sql("pack", effect("packed"), { compensate: effect("unpacked") });
  const paid = await ctx.signal<number>("paid");
  await ctx.sql("charge", effect(isRefused(paid) ? "refused" : "charged"), { compensate: effect("refunded") });
  const forward = await ctx.pivot("ship", () => undefined);
  await forward.sql("mark", effect("shipped"));
  await forward.sql("bill", effect("billed"));
});

interface Program {
  readonly node: AlthingNode;
  readonly sql: Sql;
  readonly stopped: Promise<unknown>;
  close(): Promise<void>;
}

async function startProgram(ports: Ports, number: number): Promise<Program> {
  const node = await AlthingNode.open(ports, memoryEngineOpener(ports), configOf(number, NODES, { consensus: "raft" }));
  const { keyspace } = node;
  assert(keyspace !== undefined, "a node with a keyspace");
  const { clock, random, kernels, observer } = ports;
  const sagas = new NodeSqlSagas(keyspace.database, node.access, ports);
  const server = new LocalSqlServer({
    ...{ clock, random, kernels, observer, timeZones: simTimeZones, node: number },
    transactions: keyspace.service,
    firstDatabase: { name: "althing", owner: "althing" },
    sagas: () => Promise.resolve(sagas),
  });
  const sql = openSql(localSqlSessions(server), ports);
  const services = { cluster: { sql, namespace: "default" } };
  const engine = new SagaEngine(
    { journal: new DatabaseJournal(keyspace.database), clock, random, services },
    { sagas: [order], maxRuns: 1_000, retentionMs: RETENTION_MS, onEvent: () => undefined },
  );
  engine.open().catch(() => undefined); // the runs of a node without a worker go to the others
  const close = async (): Promise<void> => {
    engine.kill();
    await server.close();
    await node.close();
  };
  return { node, sql, stopped: node.failed, close };
}

type Client = SimClient<Program>;

/** Retries until the result is not undefined. */
async function ask<T>(client: Client, work: (sql: Sql) => Promise<T | undefined>): Promise<T> {
  for (const endMs = client.nowMs + 180_000; ; await client.sleep(500)) {
    const call = await client.call(client.anyNode(), ({ sql }) => work(sql), { timeoutMs: 5_000 });
    if (call.type === "response" && call.value !== undefined) return call.value;
    assert(client.nowMs < endMs, "the cluster responds eventually", { call });
  }
}

/** The signal commits with the payment, so each run receives exactly one. */
const PAY = `with paid as (insert into payments select id from orders on conflict do nothing returning id)
  select althing.signal(r.id, 'paid', r.input) from paid join althing.runs r on r.input = to_jsonb(paid.id)`;
/** sql-sagas/with-commit, saga-views/one-snapshot: it is empty at every snapshot. */
const UNMATCHED = `(select id from orders except all select input::text::int from althing.runs)
  union all (select input::text::int from althing.runs except all select id from orders)`;
const JOURNALS = `select string_agg(path, ' ' order by position) as paths from althing.runs r
  join althing.steps s on s.run = r.id where s.state <> 'open' group by r.input order by r.input::text::int`;

/** Inserts the order `id`, and the order `-id` under a savepoint that is rolled back. */
const insert = (sql: Sql, id: number, commits: boolean): Promise<void> =>
  sql.transaction(async (tx) => {
    const undone = tx.transaction(async (inner) => {
      await inner`insert into orders values (${-id})`;
      throw new Error("undone");
    });
    await undone.catch(() => undefined);
    await tx`insert into orders values (${id})`;
    if (!commits) throw new Error("rolled back");
  });

async function work(client: Client): Promise<number> {
  await ask(client, (sql) => sql.exec(SCHEMA).then(() => true));
  const acknowledged: number[] = [];
  const rolledBack: number[] = [];
  // A seed whose faults leave no time for orders continues after them.
  for (let id = 1; !client.stopping || acknowledged.length < 3; id++) {
    const commits = client.random.below(5) > 0;
    const timeoutMs = client.stopping ? 5_000 : 400; // on slow links an order takes longer
    const call = await client.call(client.anyNode(), ({ sql }) => insert(sql, id, commits), { timeoutMs });
    if (!commits) rolledBack.push(id);
    if (call.type === "response") acknowledged.push(id);
    if (id % 2 === 0) {
      const text = id % 4 === 0 ? UNMATCHED : PAY;
      const read = await client.call(client.anyNode(), ({ sql }) => sql.query(text), { timeoutMs: 400 });
      if (text === UNMATCHED && read.type === "response") expect(read.value).toEqual([]);
    }
    await client.sleep(client.random.below(200));
  }
  const rows = await ask(client, async (sql) => {
    await sql.query(PAY);
    const found = await sql<{ id: number; status: string; effects: string | null }>`
      select o.id, r.status, (select string_agg(what, ' ' order by what) from effects e where e.id = o.id) as effects
      from orders o left join althing.runs r on r.input = to_jsonb(o.id) order by o.id`;
    return found.every(({ status }) => status === null || status === "completed" || status === "aborted")
      ? [...found]
      : undefined;
  });
  const ids = rows.map(({ id }) => id);
  expect(await ask(client, (sql) => sql.query(UNMATCHED))).toEqual([]);
  expect(ids).toEqual(expect.arrayContaining(acknowledged));
  expect(ids.filter((id) => id < 0 || rolledBack.includes(id))).toEqual([]);
  // sql-sagas/step-once
  const refused = { status: "aborted", effects: "packed released reserved unpacked" };
  const shipped = { status: "completed", effects: "billed charged packed reserved shipped" };
  expect(rows).toEqual(ids.map((id) => ({ id, ...(isRefused(id) ? refused : shipped) })));
  // saga-sql/entries-with-step, saga-batch/same-row
  const journals = await ask(client, (sql) => sql.query<{ paths: string }>(JOURNALS));
  const paths = "reserve pack paid charge";
  expect(journals).toEqual(
    ids.map((id) => ({ paths: isRefused(id) ? paths : `${paths} ship forward/mark forward/bill` })),
  );
  return rows.length;
}

beforeAll(() => loadParser());

testSeeds(
  "committed rows, started runs and the effects of their steps correspond one to one",
  { usual: 1, long: 200 },
  async (seed) => {
    const kinds = ["crash", "pause", "partition", "reset", "kill-at-write"] as const;
    let orders = 0;
    await runSeeded<Program>({
      ...{ seed, nodes: NODES, clients: 1, durationMs: 12_000, healWithinMs: 240_000, host: nodeSimHost },
      faults: { kinds, meanGapMs: 1_500, electionMs: 1_000 },
      factory: { start: startProgram },
      isReady: (running) => running.some(({ node }) => node.group.isReadyLeader),
      client: async (client) => {
        orders = await work(client);
      },
    });
    return orders;
  },
  (counts) => expect(Math.min(...counts)).toBeGreaterThanOrEqual(3),
);
