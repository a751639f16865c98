/** The work of a statement does not grow with the number of other tables. It is counted in accesses to objects. */
import { expect, test, vi } from "vitest";
import { CatalogVersion } from "../catalog/catalog-version.ts";
import { IntegerMap } from "../catalog/persistent-map.ts";
import { SqlStatement } from "../storage/sql-statement.ts";
import { MemoryServer, type TestSession } from "./testing/memory-server.ts";

/** Each leaves the catalog as it was. */
const WORKLOADS = [
  "begin; create temp table s (a int) on commit drop; insert into s values (1); commit",
  "create table n (id serial primary key, t int references t0, d text check (d <> '')); insert into n (t) values (null); drop table n",
  "alter table t1 add c int default 1; alter table t1 alter c type bigint; alter table t1 drop c",
  "create index i on t1 (lower(name)); alter index i rename to j; drop index j",
  "alter table t1 rename name to label; alter table t1 rename label to name",
  "alter table t1 rename to renamed; alter table renamed rename to t1",
  "create view v as select * from t1; create policy p on t2 using (id in (select id from v)); drop view v cascade",
  "create type e as enum ('a'); alter type e add value 'b'; alter type e rename value 'a' to 'c'; drop type e",
  "create function f() returns trigger language plpgsql as 'begin end'; create trigger g after insert on t1 execute function f(); drop function f cascade",
  "create schema s; create table s.t1 (id serial primary key); drop schema s cascade",
  "create table p (n int) partition by list (n); create table p1 partition of p default; drop table p",
  "create role r; grant select on t1 to r; drop owned by r; drop role r",
  "truncate t1 restart identity; comment on table t1 is 'one'; comment on table t1 is null",
];

async function addTables(session: TestSession, from: number, to: number): Promise<void> {
  const create = (i: number): string => `create table t${i} (id serial primary key, name text check (name <> ''))`;
  await session.run(Array.from({ length: to - from }, (_, i) => create(from + i)).join(";"));
}

/** The entries that are read from, or written to, the maps of all catalog versions. */
async function accessesOf(session: TestSession, workload: string): Promise<number> {
  const run = async (): Promise<void> => {
    for (const statement of workload.split(/; (?!')/)) expect((await session.run(statement)).join()).toMatch(/^[A-Z]/);
  };
  await run(); // builds the indexes that it uses
  using gets = vi.spyOn(IntegerMap.prototype, "get");
  using changes = vi.spyOn(IntegerMap.prototype, "with");
  using lists = vi.spyOn(IntegerMap.prototype, "values");
  using differences = vi.spyOn(IntegerMap.prototype, "differencesFrom");
  await run();
  const listed = [...lists.mock.results, ...differences.mock.results].flatMap(({ value }) => value as unknown[]);
  return gets.mock.calls.length + changes.mock.calls.length + listed.length;
}

test("catalog/incremental: DDL and temporary tables cost the same beside 5 tables and beside 305", async () => {
  const session = await new MemoryServer().connect();
  await addTables(session, 0, 5);
  const few: number[] = [];
  for (const workload of WORKLOADS) few.push(await accessesOf(session, workload));
  await addTables(session, 5, 305);
  for (const [i, workload] of WORKLOADS.entries())
    expect((await accessesOf(session, workload)) - (few[i] ?? 0), workload).toBeLessThan(100);
});

test.each([
  { isUpgraded: true, scans: 0 },
  { isUpgraded: false, scans: 1 },
])("catalog/loaded-once, version-log/only-a-shortcut: $scans scans for all sessions", async ({ isUpgraded, scans }) => {
  const memory = new MemoryServer([], { features: { isActive: () => isUpgraded } });
  const [admin, other] = [await memory.connect(), memory.newServer(2)];
  await addTables(admin, 0, 20);
  const readers: TestSession[] = [];
  while (readers.length < 10) readers.push(await memory.connect(other));
  await readers[0]?.run("table t0");
  await admin.run("alter table t0 add c int");
  await admin.run("drop table t1");
  await admin.run("insert into t0 values (1, 'a', 2)");
  using scan = vi.spyOn(SqlStatement.prototype, "scan");
  using load = vi.spyOn(CatalogVersion.prototype, "with");
  const results = await memory.until(Promise.all(readers.map((it) => it.start("select c from t0 where id = 1"))));
  expect(results.flat()).toEqual(readers.map(() => "2"));
  expect(scan).toHaveBeenCalledTimes(scans);
  // The altered table, and the dropped one with its sequence.
  expect(load.mock.calls.flatMap(([, changes]) => changes)).toHaveLength(3);
});
