/** Temporary tables with several sessions and nodes. `test/sql/statements/temporary-tables.slt` has one session. */
// @slow
import { expect, test } from "vitest";
import { databaseRange, garbageDatabase } from "../catalog/catalog-store.ts";
import { asShared } from "../catalog/temporary-objects.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import { MemoryServer } from "./testing/memory-server.ts";

test("catalog/temporary-unlocked: open transactions with temporary tables and with DDL do not wait", async () => {
  const server = new MemoryServer();
  const [a, b, c] = [await server.connect(), await server.connect(), await server.connect()];
  await c.run("begin; create table shared (n int)");
  await a.run("begin; create temp table t (n int); insert into t values (1); create index on t (n)");
  await b.run("begin; create temp table t (s text); insert into t values ('b'); alter table t add n serial");
  expect([await a.run("table t"), await b.run("table t")]).toEqual([["1"], ["b|1"]]);
  for (const session of [a, b, c]) expect(await session.run("commit")).toEqual(["COMMIT"]);
  expect([await a.run("table t"), await b.run("table t")]).toEqual([["1"], ["b|1"]]);
  expect(await c.run("table t")).toEqual(['42P01 relation "t" does not exist']);
});

test("temporary/private: a shared object neither uses a temporary one nor searches its schema", async () => {
  const session = await new MemoryServer().connect();
  await session.run("create temp table t (n int); create table s (n int); insert into s values (1)");
  expect((await session.run("create table u (r t)")).join()).toMatch(/^0A000 /);
  await session.run("create view v as table s; create temp table s (other text)");
  expect(await session.run("table v")).toEqual(["1"]);
  const oids = { oid: 20_000, rowType: 20_001, rowArrayType: 20_002, schema: 2200 };
  const view = { ...oids, kind: "view", name: "v", owner: "ann", columns: [], reads: [] } as const;
  const shared = asShared({ ...view, query: { sql: "TABLE s", searchPath: ["pg_temp", "public"] } });
  expect(shared).toEqual({ ...view, query: { sql: "TABLE s", searchPath: ["public"] } });
});

const SHADOWED = `create table staging (id int); create sequence s; create table t (id int);
  create function ok(int) returns bool return true; create view shown as table t; create domain d as int;
  create table old (id int default nextval('s'), r regclass default 'staging', check (ok(id)));
  create policy p on old using (id in (table staging));
  create function purge() returns void begin atomic delete from staging; end;
  create temp table staging (id int); create temp sequence s; create type pg_temp.e as enum ('x');
  create function pg_temp.ok(int) returns bool language sql immutable return false;
  create temp table model (id int default nextval('s')); create temp table counted (id serial)`;

test.each([
  "create function f() returns void begin atomic delete from staging; end",
  "create or replace function purge() returns void begin atomic delete from staging; end",
  "create function f() returns bigint return (select count(*) from pg_temp.staging)",
  "create function f(n bigint default nextval('s')) returns int language sql as 'select 1'",
  "create table u (id int default nextval('s'))",
  "create table u (id int default nextval('S'))",
  "create table u (r regclass default 'staging')",
  "create table u (like model including defaults)",
  "create table u (like counted including defaults)",
  "create table u (id bool generated always as (pg_temp.ok(1)) stored)",
  "create schema a create table u (id int default nextval('s'))",
  "alter table t alter id set default nextval('s')",
  "alter table t add n int default nextval('s'), add m int",
  "alter table t add check (pg_temp.ok(id))",
  "create index on t (id) where pg_temp.ok(id)",
  "create index concurrently on t (pg_temp.ok(id))",
  "create policy p on t using (pg_temp.ok(id))",
  "alter policy p on old using (id in (table staging))",
  "create view v as select pg_temp.ok(1)",
  "create view v as select 'x'::e::text",
  "create view v as select cardinality('{x}'::e[])",
  "create view v as select (null::staging).id",
  "create view v as select nextval('s')",
  "create materialized view v as select pg_temp.ok(1)",
  "alter view shown alter id set default nextval('s')",
  "alter domain d add check (pg_temp.ok(value))",
  "alter domain d set default nextval('s')",
])("temporary/private: stored SQL cannot name a temporary object: %s", async (statement) => {
  const session = await new MemoryServer().connect();
  expect(await session.rows(SHADOWED)).toEqual([]);
  expect(await session.rows(statement)).toMatch(/^0A000 a permanent object that depends on a temporary one/);
});

test.each([
  "alter table old add staging text default 'staging'",
  "alter table old rename id to n; alter table old rename to older",
  "alter table public.staging rename to other; alter sequence public.s rename to s2",
  "alter function purge rename to clean; alter function clean set schema public",
  "create table u (like old including all)",
  "create table u (like counted)",
  "create temp table i (id int generated always as identity primary key); create table u (like i including all)",
  "create table u (id serial, n int default nextval('public.s'), check (ok(id)))",
  "create table public.model (id serial check (model.id > 0)); create policy p on public.model using (model.id > 0)",
  "create function f() returns void language sql as 'delete from staging'",
  "create function f() returns void begin atomic delete from public.staging; end",
  "create view v as with staging as (select 1) table staging",
  "create view v as select pg_temp.ok(id) from staging",
  "create table u as select pg_temp.ok(id) from staging",
  "alter table t add n int; alter table t alter n type bool using pg_temp.ok(id)",
  "set search_path = public, pg_temp; create function f() returns void begin atomic delete from staging; end",
])("temporary/private: a temporary object with the same name does not prevent %s", async (statement) => {
  const session = await new MemoryServer().connect();
  expect(await session.rows(SHADOWED)).toEqual([]);
  expect(await session.rows(statement)).toEqual([]);
});

test("temporary/no-dangling: a temporary table disappears with a type that another session drops", async () => {
  const server = new MemoryServer();
  const [a, b] = [await server.connect(), await server.connect()];
  await a.run("create type e as enum ('x'); create temp table t (id serial, e e); create temp table kept (n int)");
  await a.run("create view v as table t");
  expect(await b.run("drop type e")).toEqual(["DROP TYPE"]);
  for (const name of ["t", "v", "t_id_seq"]) expect((await a.run(`table ${name}`)).join()).toMatch(/^42P01 /);
  expect(await a.run("create temp table t (n int); insert into kept values (1)")).toEqual([
    "CREATE TABLE",
    "INSERT 0 1",
  ]);
});

test.each([
  ["alter type c drop attribute a", /^42P01 /],
  ["alter type c drop attribute a, add attribute z int", /^42P01 /],
  ["alter type c alter attribute b type text", /^42P01 /],
  ["alter table r drop n", /^42P01 /],
  ["alter type c drop attribute b, add attribute b int", /^42P01 /],
  ["alter table r drop o, add z int", /^42P01 /],
  ["alter table r rename n to old; alter table r add n bigint", /^2$/],
  ["alter type c add attribute z int; alter type c rename attribute a to y; alter table r add m int", /^2$/],
])("temporary/no-dangling: stored fields are not misread after another session's %s", async (change, expected) => {
  const server = new MemoryServer();
  const [a, b] = [await server.connect(), await server.connect()];
  await a.run("create type c as (a int, b int); create table r (n int, o int); create domain d as r");
  await a.run(`create temp table t (p c[], r d); insert into t values ('{"(1,2)"}', '(3,4)')`);
  expect(await b.rows(change)).toEqual([]);
  expect(String(await a.rows("select (p[1]).b from t"))).toMatch(expected);
});

test("a temporary table follows the attributes that its own session renames", async () => {
  const session = await new MemoryServer().connect();
  await session.run("create type c as (a int, b int); create temp table t as select '(1,2)'::c p");
  const renames = ["a to x", "b to a", "x to b"].map((it) => `alter type c rename attribute ${it}`);
  expect(await session.rows(renames.join(";"))).toEqual([]);
  expect(String(await session.rows("select (p).b from t"))).toBe("1");
});

test("a session ends if it does not know whether it has dropped a temporary table", async () => {
  const server = new MemoryServer();
  const [a, b] = [await server.connect(), await server.connect()];
  for (const session of [a, b]) await session.run("create temp table t (n int); insert into t values (1)");
  await a.run("begin; truncate t");
  await b.run("begin; insert into t values (2)");
  for (const session of [a, b]) {
    server.cluster.link.onSend = ({ type }) => (/commit|record|decide/.test(type) ? "lost-response" : undefined);
    expect((await session.run("commit")).join()).toMatch(/^40003 /);
  }
  server.cluster.link.onSend = () => undefined;
  expect((await a.run("table t")).join()).toMatch(/^40003 /);
  expect(await b.run("select min(n) from t")).toEqual(["1"]);
});

/** The storages that are still listed after the cleaners have run. */
async function listedIn(server: MemoryServer): Promise<number> {
  const { cluster } = server;
  for (let round = 0; round < 3; round++) {
    cluster.link.collectGarbage();
    await cluster.pass(21_000);
  }
  const transaction = new SqlTransaction(cluster.gateway, { level: "read-committed", lockTimeoutMs: 0 });
  const page = await server.until(transaction.statement().scan(databaseRange(garbageDatabase)).next());
  transaction.rollBack();
  return page?.length ?? 0;
}

test.each([
  ["its node has restarted", 2, {}],
  ["a backup is restored", 3, { cluster: "restored" }],
])("dropped-storage/owned: rows of a session that never closed are removed once %s", async (_, node, options) => {
  const server = new MemoryServer();
  const session = await server.connect(server.newServer(2));
  await session.run("create temp table t as select 1");
  expect(await listedIn(server)).toBe(1);
  server.newServer(node, options);
  expect(await listedIn(server)).toBe(0);
});

test("dropped-storage/owned: rows are removed when their session ends or its node is removed, not before", async () => {
  const removed = new Set<number>();
  const server = new MemoryServer([], { isRemoved: (node) => removed.has(node) });
  const listed = (): Promise<number> => listedIn(server);
  const [own, remote] = [await server.connect(), await server.connect(server.newServer(2))];
  for (const session of [own, remote]) await session.run("create temp table t as select 1");
  expect(await listed()).toBe(2);
  expect([await own.run("table t"), await remote.run("table t")]).toEqual([["1"], ["1"]]);
  await server.until(own.session.close());
  expect(await listed()).toBe(1);
  removed.add(2);
  expect(await listed()).toBe(0);
});

test("EXPLAIN ANALYZE may change only temporary tables in a read-only transaction", async () => {
  const session = await new MemoryServer().connect();
  await session.run("create temp table own (id int); create table shared (id int)");
  await session.run("begin read only; explain analyze insert into own values (1)");
  expect(await session.run("table own; explain analyze insert into shared values (1)")).toEqual([
    "1",
    "25006 cannot execute INSERT in a read-only transaction",
  ]);
});
