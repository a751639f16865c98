/** Partitioned tables: pruning, locks and large statements. `test/sql/statements/partitions.slt` has the rest. */
// @slow
import { expect, test } from "vitest";
import { eagerLeases, eightTablets, MemoryServer, type TestSession } from "./testing/memory-server.ts";

const TABLES = `create table t (id int primary key, n int) partition by range (id);
  create table low partition of t for values from (0) to (1000);
  create table high partition of t for values from (1000) to (2000);
  create table rest partition of t default`;

async function setUp() {
  const server = new MemoryServer();
  const [a, b] = [await server.connect(), await server.connect()];
  await a.run(TABLES);
  await b.run("set lock_timeout = 100");
  return { a, b };
}

test("a scan skips partitions by constants and by parameters", async () => {
  const { a } = await setUp();
  const scanned = async (sql: string): Promise<string> =>
    (await a.run(`explain (analyze, costs off) ${sql}`))
      .flatMap((text) => text.split("\n"))
      .flatMap((line) => (line.includes("never executed") ? [] : (/ on (low|high|rest)\b/.exec(line)?.[1] ?? [])))
      .join();
  expect(await scanned("select * from t where id = 1000")).toBe("high");
  expect(await scanned("select * from t where id >= 0 and id < 1000")).toBe("low");
  expect(await scanned("select * from t where id > 999")).toBe("low,high,rest");
  expect(await scanned("select * from t where id in (1, 5000)")).toBe("low,rest");
  await a.run("prepare q (int) as select * from t where id between $1 and $1 + 5");
  expect(await scanned("execute q (1500)")).toBe("high");
});

test("partition/row-in-bounds: DDL on a partition waits for those who write it through the parent", async () => {
  const { a, b } = await setUp();
  await a.run("insert into t values (1, 1)");
  await a.run("begin; insert into t values (2500, 1); update t set n = 2 where id = 1");
  for (const sql of ["create table more partition of t for values from (2000) to (3000)", "truncate low"])
    expect((await b.run(sql)).join()).toMatch(/^55P03 /);
  expect(await b.run("alter table t detach partition high")).toEqual(["ALTER TABLE"]);
  await a.run("commit");
  expect((await b.run("create table more partition of t for values from (2000) to (3000)")).join()).toMatch(/^23514 /);
});

test("partition/inherits-parts: a new partition enforces the keys and checks of its parent", async () => {
  const { a } = await setUp();
  await a.run("alter table t add check (n > 0); create table more partition of t for values from (2000) to (3000)");
  expect((await a.run("insert into more values (2000, 0)")).join()).toMatch(/^23514 /);
  expect((await a.run("insert into more values (2000, 1), (2000, 1)")).join()).toMatch(/^23505 /);
});

test("a partition with referenced rows cannot be detached", async () => {
  const { a } = await setUp();
  await a.run("create table c (id int references t); insert into t values (1); insert into c values (1)");
  expect((await a.run("alter table t detach partition low")).join()).toMatch(/^23503 removing partition "low" /);
});

test("foreign-key/parent-exists: DETACH does not hide children from the pending check of their parent", async () => {
  const { a, b } = await setUp();
  await a.run(`create table p (id int primary key); insert into p values (7); insert into t values (1, 7);
    alter table t add foreign key (n) references p initially deferred`);
  await a.run("begin; delete from p");
  expect((await b.run("alter table t detach partition low")).join()).toMatch(/^55P03 /);
  expect((await a.run("alter table t detach partition low")).join()).toMatch(/^55006 /);
});

test("large statements route, move and aggregate rows, and name a duplicate", async () => {
  const { a } = await setUp();
  await a.run("insert into t select i, i % 2 from generate_series(0, 2999) i");
  expect(await a.run("update t set id = id + 5000 where id < 1500")).toEqual(["UPDATE 1500"]);
  expect(await a.run("select count(*), sum(n), min(id), count(*) filter (where id > 4000) from t")).toEqual([
    "3000|1500|1500|1500",
  ]);
  expect(await a.run("insert into t select i from generate_series(-3000, 1500) i")).toEqual([
    '23505 duplicate key value violates unique constraint "high_pkey"',
  ]);
});

test.each([
  ["checks", {}],
  ["leases", eagerLeases],
])(
  "partition/row-in-bounds: ATTACH and DETACH lose and misplace no row of writers with catalog %s",
  async (_, options) => {
    const server = new MemoryServer(eightTablets, options);
    const admin = await server.connect();
    await admin.run(`create table t (k int, id int) partition by list (k);
    create table one partition of t for values in (1);
    create table two partition of t for values in (2);
    create table rest partition of t default;
    create materialized view total as select count(*) as n from t;
    create unique index on total (n)`);
    let inserted = 0;
    const write = async (session: TestSession, first: number): Promise<void> => {
      for (let id = first; id < first + 20; id++) {
        expect(await session.start(`insert into t values (${1 + (id % 3)}, ${id})`)).toEqual(["INSERT 0 1"]);
        inserted++;
        expect((await session.start(`update t set k = 1 + k % 3 where id = ${id}`)).join()).toMatch(/^UPDATE [01]$/);
      }
    };
    const alter = async (): Promise<void> => {
      for (let round = 0; round < 5; round++) {
        expect(await admin.start("alter table t detach partition two")).toEqual(["ALTER TABLE"]);
        const attached = await admin.start(`begin; lock table t;
        with moved as (delete from rest where k = 2 returning *) insert into two table moved;
        alter table t attach partition two for values in (2); commit`);
        expect(attached.at(-1)).toBe("COMMIT");
        const refreshed = await admin.start(`refresh materialized view ${round % 2 === 0 ? "concurrently" : ""} total`);
        expect(refreshed).toEqual(["REFRESH MATERIALIZED VIEW"]);
      }
    };
    const writers = [await server.connect(), await server.connect(server.newServer(2, options))];
    await server.until(Promise.all([alter(), ...writers.map((session, i) => write(session, 100 * i))]));
    await admin.run("refresh materialized view concurrently total");
    const misplaced = "tableoid <> (array['one', 'two', 'rest']::regclass[])[k]";
    expect(
      await admin.run(`select count(distinct id), count(*) filter (where ${misplaced}), (table total) from t`),
    ).toEqual([`${inserted}|0|${inserted}`]);
  },
);

test("rejects a move whose BEFORE INSERT trigger skips the row, and fires no trigger for a move by ON CONFLICT", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`create table t (k int, id int, primary key (k, id)) partition by list (k);
    create table one partition of t for values in (1);
    create table two partition of t for values in (2);
    insert into t values (1, 1);
    create function skip() returns trigger language plpgsql as $$ begin return null; end $$;
    create trigger skip before insert on two for each row execute function skip()`);
  expect((await session.run("update t set k = 2")).join()).toMatch(/^0A000 .*BEFORE INSERT trigger/);
  expect(await session.run("insert into t values (1, 1) on conflict (k, id) do update set k = 2")).toEqual([
    "0A000 invalid ON UPDATE specification",
  ]);
  expect(await session.run("table t")).toEqual(["1|1"]);
});

test("ATTACH compares checks with all the digits of their constants, unlike PostgreSQL", async () => {
  const { a } = await setUp();
  await a.run(`create table p (k int, x float8, constraint c check (x < '1.2')) partition by list (k);
    create table q (k int, x float8, constraint c check (x < '1.4')); set extra_float_digits = -15`);
  expect(await a.rows("alter table p attach partition q default")).toMatch(/^42804 .* different definition/);
});

test.each([
  [
    "ON COMMIT DELETE ROWS of a referenced partition",
    `create temp table p (id int primary key) partition by list (id);
     create temp table p1 partition of p default on commit delete rows; create temp table c (id int references p);
     insert into p1 values (1); insert into c values (1)`,
    /^0A000 unsupported ON COMMIT/,
  ],
  [
    "a column that is generated only in the partition",
    `create table c (k int, id int references t on delete set null) partition by list (k);
     create table c1 (k int, id int generated always as (k) stored); alter table c attach partition c1 default`,
    /^0A000 attaching a table whose column "id" is generated/,
  ],
  [
    "a partition's own key, which uses another index",
    `create table p (id int); create unique index a on p (id); create unique index b on p (id);
     create table c (id int references p (id)) partition by list (id); alter table p add unique using index a;
     create table c1 (id int references p (id)); alter table c attach partition c1 default;
     drop index b cascade; insert into c values (9)`,
    /^23503 /,
  ],
])("no orphan results from %s", async (_, sql, error) => {
  const { a } = await setUp();
  expect((await a.run(sql)).at(-1)).toMatch(error);
});

test.each([
  `create table top (a int) partition by list (a); create trigger g before insert on top for each row execute function g();
   alter table top attach partition p default`,
  "create table top (a int) partition by list (f(a)); alter table top attach partition p default",
  "alter table p rename a to b",
  "alter table p rename constraint k to l",
])("partition/owners-consent: the owner of the parent alone cannot run %s", async (sql) => {
  const { a } = await setUp();
  const schema = `create role eve; grant create on schema public to eve; set role eve;
    create table p (a int constraint k check (a > 0)) partition by list (a);
    create function f(int) returns int immutable language sql as 'select $1';
    create function g() returns trigger language plpgsql as 'begin return new; end';
    reset role; create table foreign_part partition of p default; set role eve`;
  expect(await a.rows(schema)).toEqual([]);
  expect((await a.run(sql)).at(-1)).toMatch(/^42501 must be owner of table foreign_part/);
});

test("a partition cannot drop a key whose index is a part of the parent's", async () => {
  const { a } = await setUp();
  await a.run("alter table low add constraint own unique (id, n); create unique index whole on t (id, n)");
  expect(await a.rows("alter table low drop constraint own")).toMatch(/^2BP01 .* because index whole requires it/);
});

test.each([
  ["delete from days", "DELETE 1", "0,0"],
  ["merge into days using (select 1) s on true when matched then delete", "MERGE 1", "0,0"],
  ["update days set n = 2", "UPDATE 1", "0,1"],
])("the partition of a stored row does not depend on the time zone: %s", async (sql, tag, counts) => {
  const { a } = await setUp();
  await a.run(`create function day_of(timestamptz) returns date immutable language sql as 'select $1::date';
    create table days (at timestamptz, n int) partition by list (day_of(at)); create index on days (n);
    create table d1 partition of days for values in ('2024-01-01'); create table d2 partition of days default;
    create function tell() returns trigger language plpgsql as 'begin insert into t values (1); return old; end';
    create trigger tell before delete on d1 for each row execute function tell();
    insert into days values ('2024-01-01 23:00+00', 1); set timezone = 'Asia/Tokyo'`);
  expect(await a.run(sql)).toEqual([tag]);
  expect(String(await a.run("select count(*) from d1 where n = 1; select count(*) from d2"))).toBe(counts);
  expect(await a.run("select id from t")).toEqual(["1"]);
});
