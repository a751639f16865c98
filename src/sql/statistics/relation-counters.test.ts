/** The counters of `pg_stat_user_tables` and `pg_stat_user_indexes`. The expected counts are those of PostgreSQL 15. */
import { expect, test } from "vitest";
import { DatabaseCounters } from "../catalog/relation-counters.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import { MemoryServer, type TestSession, withBatchesOf } from "../session/testing/memory-server.ts";

const TABLE = `create table t (id int primary key, n int, tags int[]); create index by_n on t (n);
  create index by_tags on t using gin (tags);
  insert into t select i, i % 100, array[i] from generate_series(1, 300) i; analyze t`;
const READS = `select seq_scan, seq_tup_read, idx_scan, idx_tup_fetch from pg_stat_user_tables where relname = 't'`;
const WRITES = "select relname, n_tup_ins, n_tup_upd, n_tup_del from pg_stat_user_tables order by 1";
const INDEXES = "select indexrelname, idx_scan, idx_tup_read from pg_stat_user_indexes where idx_scan > 0 order by 1";

/** What `view` shows after a reset and these statements. */
async function countsOf(session: TestSession, statements: string, view: string): Promise<string | undefined> {
  await session.run("select pg_stat_reset()");
  expect((await session.run(statements)).filter((result) => /^[0-9A-Z]{5} [a-z]/.test(result))).toEqual([]);
  return (await session.run(view))[0];
}

const paths: Readonly<Record<string, (memory: MemoryServer) => Partial<SqlServerOptions>>> = {
  "plain rows": () => ({}),
  "row programs": () => ({ ...withBatchesOf(7), plainRows: 7 }),
  "query threads": (memory) => ({ queryThreads: memory.queryThreads({ heavySlices: 0 }), plainRows: 7 }),
};

test.each(Object.entries(paths))("scans count the rows that they read: %s", async (_, optionsOf) => {
  const memory = new MemoryServer();
  const session = await memory.connect(memory.newServer(2, optionsOf(memory)));
  await session.run(TABLE);
  const reads = (query: string): Promise<string | undefined> => countsOf(session, query, READS);
  expect(await reads("select * from t")).toBe("1|300|0|0");
  expect(await reads("select n % 2, count(*) from t where id % 3 = 0 group by 1")).toBe("1|300|0|0");
  expect(await reads("select id from t where id % 50 = 0 for update")).toBe("1|300|0|0");
  expect(await reads("select * from t where id = 5; select * from t where id = -5")).toBe("0|0|2|1");
  expect(await reads("select * from t where id in (1, 2, 3)")).toBe("0|0|3|3");
  expect(await reads("select count(*) from t where id > 100 and n + 0 = 1")).toBe("0|0|1|200");
  expect(await reads("select * from generate_series(1, 4) g join t on t.id = g")).toBe("0|0|4|4");
  const searches = "select * from t where n = 7; select * from t where tags && '{1, 2}'";
  expect(await countsOf(session, searches, INDEXES)).toBe("by_n|1|3\nby_tags|1|2");
});

test.each([
  ["small", {}],
  ["large", withBatchesOf(7)],
])("inserted, updated and deleted rows are counted, in %s statements", async (_, options) => {
  const session = await new MemoryServer([], options).connect();
  await session.run(`${TABLE}; create table plain (id int primary key, n int);
    insert into plain select id, n from t`);
  const writes = (statements: string): Promise<string | undefined> => countsOf(session, statements, WRITES);
  expect(await writes("update t set n = n + 1; update plain set n = 0 where id > 100")).toBe(
    "plain|0|200|0\nt|0|300|0",
  );
  expect(await writes("delete from t where id > 200; delete from plain")).toBe("plain|0|0|300\nt|0|0|100");
  const upsert = "insert into t select generate_series(191, 205) on conflict (id) do update set n = 0";
  expect(await writes(upsert)).toBe("plain|0|0|0\nt|5|10|0");
  const merge = `merge into t using generate_series(200, 207) g on id = g
    when matched and g = 200 then delete when matched then update set n = 1 when not matched then insert values (g)`;
  expect(await writes(merge)).toBe("plain|0|0|0\nt|2|5|1");
  const points = "insert into plain values (1, 1); update plain set n = 2 where id = 1; delete from plain where id = 1";
  expect(await writes(`begin; ${points}; rollback; truncate plain`)).toBe("plain|1|1|1\nt|0|0|0");
  await session.run("drop table plain, t; create table p (n int) partition by list (n)");
  await session.run("create table p1 partition of p for values in (1); create table p2 partition of p default");
  const moved = "insert into p select 1 from generate_series(1, 20); update p set n = 2; delete from p";
  expect(await writes(moved)).toBe("p|0|0|0\np1|20|0|20\np2|20|0|20");
});

test("the views sum the counters of all nodes, and a reset reaches them", async () => {
  const memory = new MemoryServer();
  const server = memory.newServer(2, {
    queryPeers: async (it) => [{ node: 1, reports: await memory.server.report(it) }],
  });
  const [first, second] = [await memory.connect(), await memory.connect(server)];
  await first.run(`${TABLE}; select * from t where id = 1`);
  await second.run("select * from t where id = 2; select * from t where n = 2");
  expect(await second.run(INDEXES)).toEqual(["by_n|1|3\nt_pkey|2|2"]);
  await second.run("select pg_stat_reset_single_table_counters('t_pkey'::regclass)");
  expect(await second.run(INDEXES)).toEqual(["by_n|1|3"]);
});

test("statistics-rows/no-hidden-counts: a role under a policy sees scans, and not their rows", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`${TABLE}; create role app; grant select on t to app`);
  expect(await countsOf(session, "set role app; select * from t where n = 7", READS)).toBe("0|0|1|3");
  expect(await session.run("select pg_stat_reset()")).toEqual(["42501 permission denied for function pg_stat_reset"]);
  await session.run("reset role; alter table t enable row level security; set role app");
  expect(await session.run(`${READS}; ${INDEXES}`)).toEqual(["0|∅|1|∅", "by_n|1|∅"]);
});

test("the counters of dropped tables do not accumulate", () => {
  const counters = new DatabaseCounters();
  for (let oid = 1; !counters.isCrowded; oid++) counters.of(oid).scans++;
  counters.retain([]);
  expect([counters.isCrowded, counters.counts()]).toEqual([false, []]);
});

test("the view of pg_stat_statements has a definition, which drizzle-kit reads", async () => {
  const session = await new MemoryServer().connect();
  const [, definition] = await session.run(
    "create extension pg_stat_statements; select definition from pg_views where viewname = 'pg_stat_statements'",
  );
  expect(definition).toMatch(/^ SELECT pg_stat_statements\.userid,\n.*FROM pg_stat_statements\(true\) .*\);$/s);
});
