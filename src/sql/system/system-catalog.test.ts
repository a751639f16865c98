/** `test/sql/statements/system-catalog.slt` compares the rows with PostgreSQL's. */
// @slow
import { expect, test } from "vitest";
import { systemRelations } from "../catalog/system-relations.ts";
import { availableExtensions } from "../extensions/available.ts";
import { MemoryServer } from "../session/testing/memory-server.ts";

test("every column of every system relation has values of its type", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`create type mood as enum ('glad'); create type pair as (a int, b text[]);
    create table p (id serial primary key, m mood default 'glad' check (m is not null), n int generated always as identity);
    create table c (p int references p, q pair, unique (p) deferrable); create index on c ((p + 1)) where p > 0;
    create view v as select id from p; comment on table p is 'parent'; insert into p default values`);
  await session.run("analyze");
  for (const { schema, name } of systemRelations()) {
    if (name === "pg_timezone_names") continue; // it loads the rules of all zones
    const [result] = await session.run(
      `select max(length(to_jsonb(r)::text)) is null or true from ${schema}.${name} r`,
    );
    expect(result, name).toBe("t");
  }
  expect(await session.run("select utc_offset, is_dst from pg_timezone_names where name = 'UTC'")).toEqual([
    "00:00:00|f",
  ]);
  expect(
    await session.run("select null_frac, n_distinct from pg_stats where tablename = 'p' and attname = 'id'"),
  ).toEqual(["0|-1"]);
});

test("the OIDs in pg_depend, pg_type and the functions of a schema refer to rows", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`${availableExtensions.map(({ name }) => `create extension if not exists "${name}"`).join(";")};
    create type pair as (a int); create type span as range (subtype = int); create view v as select (null::pair).a`);
  const dangling = (table: string, column: string, target: string, condition = "true"): string =>
    `select ${column} from ${table} where ${condition} and ${column} not in (select oid from ${target} union select 0)`;
  const [listed = ""] = await session.run(
    "select classid::regclass from pg_depend union select refclassid from pg_depend",
  );
  const queries = listed
    .split("\n")
    .flatMap((table) =>
      ["", "ref"].map((it) => dangling("pg_depend", `${it}objid`, table, `${it}classid = '${table}'::regclass`)),
    );
  queries.push(dangling("pg_type", "typrelid", "pg_class"), dangling("pg_attribute", "attrelid", "pg_class"));
  queries.push(dangling("pg_proc, unnest(proargtypes::oid[] || prorettype) t", "t", "pg_type", "pronamespace <> 11"));
  for (const query of queries) expect(await session.run(query), query).toEqual([""]);
});

test("system/rows-of-version: sessions share rows, but neither uncommitted DDL nor a search path", async () => {
  const server = new MemoryServer();
  const [a, b] = [await server.connect(), await server.connect()];
  await a.run("create schema s; create table s.t (id serial)");
  const columns = "select column_name, column_default from information_schema.columns where table_name = 't'";
  await a.run("set search_path = s");
  expect(await a.run(columns)).toEqual(["id|nextval('t_id_seq'::regclass)"]);
  expect(await b.run(columns)).toEqual(["id|nextval('s.t_id_seq'::regclass)"]);
  await a.run("begin; alter table t rename id to key");
  expect(await a.run(columns)).toEqual(["key|nextval('t_id_seq'::regclass)"]);
  expect(await b.run(`begin isolation level repeatable read; ${columns}`)).toEqual([
    "BEGIN",
    expect.stringMatching(/^id/),
  ]);
  await a.run("commit");
  expect(await b.run(columns)).toEqual([expect.stringMatching(/^id/)]);
  expect(await b.run(`commit; ${columns}`)).toEqual(["COMMIT", expect.stringMatching(/^key/)]);
});

test("joins and correlated subqueries look their rows up", async () => {
  const session = await new MemoryServer().connect();
  const [plan = ""] = await session.run(`explain (costs off) select attname from pg_attribute
    join pg_class c on c.oid = attrelid left join pg_type t on t.oid = atttypid where relname = 'pg_am'`);
  expect(plan.match(/Virtual Scan/g)).toHaveLength(3);
  expect(plan.match(/Lookup Cond/g)).toHaveLength(3);
});

test("a driver's query for the columns of one table starts at that table, despite LIKE '%'", async () => {
  const session = await new MemoryServer().connect();
  const [plan = ""] = await session.run(`explain (costs off) select attname, typname from pg_type t
    join pg_attribute on t.oid = atttypid join pg_class c on c.oid = attrelid
    where attnum >= 0 and attname like '%' and relkind in ('r', 'v') and relname = 'pg_am'`);
  expect(plan.match(/Virtual Scan on \w+/)?.[0]).toBe("Virtual Scan on pg_class");
  expect(plan.match(/Lookup Cond/g)).toHaveLength(3);
});

test("the queries that postgres.js and pgbench send on connect", async () => {
  const ofPgbench = `select o.n, p.partstrat, pg_catalog.count(i.inhparent) from pg_catalog.pg_class as c
    join pg_catalog.pg_namespace as n on (n.oid = c.relnamespace)
    cross join lateral (select pg_catalog.array_position(pg_catalog.current_schemas(true), n.nspname)) as o(n)
    left join pg_catalog.pg_partitioned_table as p on (p.partrelid = c.oid)
    left join pg_catalog.pg_inherits as i on (c.oid = i.inhparent)
    where c.relname = 'pgbench_accounts' and o.n is not null group by 1, 2 order by 1 asc limit 1`;
  const ofArrays = `select oid::int, typelem::int, typdelim, typbasetype::int, typtype from pg_catalog.pg_type
    where typtype = 'd' or (typcategory = 'A' and oid >= 16384)`;
  const ofNames = `select t.oid::int, t.typarray::int, t.typname, n.nspname, pg_catalog.pg_type_is_visible(t.oid)
    from pg_catalog.pg_type t join pg_catalog.pg_namespace n on n.oid = t.typnamespace
    where t.typname in ('int4', 'integer', 'mood') order by 1`;
  const session = await new MemoryServer().connect();
  expect(await session.run(`${ofPgbench}; ${ofArrays}`)).toEqual(["", ""]);
  await session.run("create schema s; create type s.mood as enum ('glad')");
  const [oid, array] = await session.run("select 's.mood'::regtype::oid; select pg_typeof('{}'::s.mood[])::oid");
  expect(await session.run(ofArrays)).toEqual([`${array}|${oid}|,|0|b`]);
  expect(await session.run(ofNames)).toEqual([`23|1007|int4|pg_catalog|t\n${oid}|${array}|mood|s|f`]);
  expect((await session.run(`create table pgbench_accounts (aid int); ${ofPgbench}`)).at(-1)).toBe("2|∅|0");
});

test("the system tables cannot be changed", async () => {
  const session = await new MemoryServer().connect();
  for (const sql of ["delete from pg_enum", "update pg_catalog.pg_index set indisvalid = true"])
    expect(await session.run(sql)).toEqual([expect.stringMatching(/^0A000/)]);
});

test("rows that are reused by the next catalog version follow changes of other objects", async () => {
  const session = await new MemoryServer().connect();
  await session.run("create schema s; create type e as enum ('a'); create table s.t (id int primary key)");
  await session.run("create table s.u (v e)");
  const query = `select table_schema, udt_name, relhastriggers from information_schema.columns
    join pg_class on relname = table_name where table_name in ('t', 'u') order by table_name`;
  expect(await session.run(query)).toEqual(["s|int4|f\ns|e|f"]);
  await session.run("alter schema s rename to r; alter type e rename to f; create table c (id int references r.t)");
  expect(await session.run(query)).toEqual(["r|int4|t\nr|f|f"]);
});

// PostgreSQL 15 prints `ORDER BY d`, which sorts by the first column.
test("pg_get_viewdef prints the position of a sort key whose name another output column has", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`create table t (d int);
    create view v as select -d as d, d as k from t a full join t b using (d) order by 2`);
  expect((await session.run("select pg_get_viewdef('v'::regclass)")).at(-1)).toMatch(/ORDER BY 2;$/);
});
