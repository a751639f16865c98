/** sql-session/verified-plan: after DDL on another node, with plans that read no row. */
// @slow
import { expect, test } from "vitest";
import { eagerLeases, MemoryServer } from "./testing/memory-server.ts";

const SCHEMA = `
  create table p (k int primary key) partition by list (k); create table p1 partition of p for values in (1);
  create table t (k int primary key); insert into t values (1); alter table t enable row level security;
  create view v as select 1 as n; create type e as enum ('a'); create domain d as int constraint c check (value > 0);
  create role clerk; grant all on p, p1, t, v to clerk`;
const NEW_PARTITION = "create table p2 partition of p for values in (2); insert into p values (2)";
const NEW_SCHEMA = "create schema s; grant usage on schema s to clerk";

async function setUp(options = {}) {
  const memory = new MemoryServer();
  const [ddl, reader] = [await memory.connect(), await memory.connect(memory.newServer(2, options))];
  await ddl.run(SCHEMA);
  await reader.run("set role clerk");
  return { memory, ddl, reader };
}

test.each([
  ["select k from p where k = 2", NEW_PARTITION, /^2$/],
  ["select count(*) from p where k > 1", NEW_PARTITION, /^1$/],
  ["select k from p where k = 2 for update", NEW_PARTITION, /^2$/],
  ["table t", "create policy everyone on t using (true)", /^1$/],
  ["table v", "create or replace view v as select 2 as n", /^2$/],
  ["table v", "revoke all on v from clerk", /^42501/],
  ["select k from p1 where k = null", "drop table p1", /^42P01/],
  ["select enum_range(null::e)", "alter type e add value 'b'", /^\{a,b\}$/],
  ["select 0::d", "alter domain d drop constraint c", /^0$/],
  ["select 't'::regclass", "drop table t", /^42P01/],
  ["select count(*) from pg_partition_tree('p')", NEW_PARTITION, /^3$/],
  ["select nextval('s' || 1)", "create sequence s1; grant all on s1 to clerk", /^1$/],
  ["select pg_get_serial_sequence('u', 'k')", "create table u (k serial)", /^public.u_k_seq$/],
  ["set search_path = s; select current_schema", NEW_SCHEMA, /^SET,s$/],
  ["set search_path = s; select current_schemas(false)", NEW_SCHEMA, /^SET,\{s\}$/],
])("%s after %s", async (query, change, expected) => {
  for (const options of [{}, eagerLeases]) {
    const { ddl, reader } = await setUp(options);
    for (let i = 0; i < 3; i++) expect((await reader.run(query)).join()).not.toMatch(expected);
    await ddl.run(change);
    expect((await reader.run(query)).join()).toMatch(expected);
  }
});

test("the retry does not take an advisory lock twice", async () => {
  const { ddl, reader } = await setUp();
  await reader.run("table v");
  await ddl.run(NEW_PARTITION);
  await reader.run("select pg_advisory_lock(n) from v");
  expect(await reader.run("select pg_advisory_unlock(1); select pg_advisory_unlock(1)")).toEqual(["t", "f"]);
});

test.each([true, false])(
  "a point query that reads nothing verifies the catalog (at the leader: %s)",
  async (isLocal) => {
    const { memory, reader, ddl } = await setUp();
    await reader.prepare("q", "select k from p1 where k = $1", [1]);
    memory.cluster.link.readsNow = isLocal;
    expect(await memory.until(reader.call("q", [null]))).toBe("");
    await ddl.run("drop table p1 cascade");
    expect(await memory.until(reader.call("q", [null]))).toMatch(/^42P01/);
  },
);

test("the right to a function's SET clause is checked at each call", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`create role clerk;
    create function f() returns int language plpgsql set session_replication_role = replica as 'begin return 1; end';
    create function trusted() returns int language plpgsql security definer as 'begin return f(); end'; set role clerk`);
  expect(await session.run("select trusted()")).toEqual(["1"]);
  expect(await session.rows("select trusted(), f()")).toMatch(/^42501 /);
});

test.each([
  ["declare v late; begin select date '2024-01-15' into v; return v; end", /^2024-01-15$/, /^23514 /],
  [
    "declare a int[]; begin a[extract(month from '01/02/2024'::date)::int] := 7; return a; end",
    /^\{7\}$/,
    /^\[2:2]=\{7\}$/,
  ],
])("a literal that depends on settings is not shared between sessions: %s", async (body, first, second) => {
  const server = new MemoryServer();
  const [a, b] = [await server.connect(), await server.connect()];
  await a.run(`create function earliest() returns date stable language sql as $$select '01/02/2024'::date$$;
    create domain late as date check (value >= earliest());
    create function f() returns text language plpgsql as $$${body}$$`);
  expect(String(await a.run("select f()"))).toMatch(first);
  await b.run("set datestyle = 'ISO, DMY'");
  expect(String(await b.run("select f()"))).toMatch(second);
});

test("an enum label that was rolled back cannot be stored from a variable", async () => {
  const { ddl } = await setUp();
  await ddl.run("create table labels (v e)");
  const block = `do $$ declare x e; begin
    begin alter type e add value 'b'; x := 'b'::e; raise exception 'undo';
    exception when raise_exception then null; end;
    insert into labels values (x); end $$`;
  expect(await ddl.rows(block)).toMatch(/^55P04 /);
  expect(await ddl.rows("select count(*) from labels")).toEqual([["0"]]);
});

test.each([
  "create table labels (v e)",
  "create table labels (v e primary key)",
  "create temporary table labels (v e)",
])("a rolled-back label is not stored as the next one: %s", async (table) => {
  const { ddl } = await setUp();
  await ddl.run(table);
  const block = `do $$ declare x e; begin
    begin alter type e add value 'b'; x := 'b'::e; raise exception 'undo';
    exception when raise_exception then null; end;
    alter type e add value 'c'; insert into labels values (x); end $$`;
  expect(await ddl.rows(block)).toMatch(/^55000 cannot store value "b" of enum type e/);
});

test.each([
  ["a committed label", "", "a"],
  ["a label of the same transaction", "alter type e add value 'new';", "new"],
])("a deferred trigger stores %s after it was renamed", async (_, addition, label) => {
  const { ddl } = await setUp();
  await ddl.run(`create table labels (k e); create table audit (k e);
    create function log() returns trigger language plpgsql as 'begin insert into audit values (new.k); return null; end';
    create constraint trigger log after insert on labels initially deferred for each row execute function log()`);
  await ddl.run(`begin; ${addition} insert into labels values ('${label}');
    alter type e rename value '${label}' to 'b'; commit`);
  expect(await ddl.run("table audit")).toEqual(["b"]);
});

test("a value is stored after another node has renamed its label", async () => {
  const { ddl, reader } = await setUp();
  await ddl.run(`create table labels (k e); create table audit (k e);
    create function log() returns trigger language plpgsql as 'begin insert into audit values (new.k); return null; end';
    create constraint trigger log after insert on labels initially deferred for each row execute function log()`);
  await ddl.run("begin; insert into labels values ('a')");
  await reader.run("reset role; alter type e rename value 'a' to 'b'");
  expect(await ddl.run("select 'b'::e")).toEqual(["b"]);
  await ddl.run("commit");
  expect(await ddl.run("table audit")).toEqual(["b"]);
});

test("a variable is stored as the label that it was renamed to", async () => {
  const { ddl } = await setUp();
  await ddl.run("create table labels (k e)");
  await ddl.run(`do $$ declare x e := 'a'; begin
    alter type e rename value 'a' to 'b'; alter type e add value 'a'; insert into labels values (x); end $$`);
  expect(await ddl.run("table labels")).toEqual(["b"]);
});

test.each(["select 'LABEL'::text into x", "x := 'LABEL'::text", "x := 'LABEL'"])(
  "a routine converts to the current labels after its own DDL: %s",
  async (assignment) => {
    const { memory, ddl } = await setUp();
    const assign = (label: string): string => assignment.replace("LABEL", label);
    const block = (body: string): string => `do $$ declare x e; begin ${body}; end $$`;
    expect(await ddl.run(block(`alter type e add value 'b'; commit; ${assign("a")}`))).toEqual(["DO"]);
    expect(await (await memory.connect()).run(block(assign("b")))).toEqual(["DO"]);
    expect(await ddl.run(block(`alter type e add value 'c'; commit; ${assign("c")}`))).toEqual(["DO"]);
  },
);

test("EXECUTE takes a value of a composite type that has changed since PREPARE", async () => {
  const { ddl } = await setUp();
  await ddl.run("create type c as (a int); prepare q (c) as select $1::text");
  await ddl.run("create type later as enum ('x'); alter type c add attribute b later");
  expect(await ddl.run("execute q ('(1,x)')")).toEqual(["(1,x)"]);
});

test.each(["refresh materialized view m", "create table copied as select 1"])("DDL cannot call %s", async (inner) => {
  const { ddl } = await setUp();
  await ddl.run(`create materialized view m as select 1 as n;
    create function f() returns int language plpgsql as $$ begin ${inner}; return 1; end $$; begin`);
  expect(await ddl.rows("alter table t add c int default f()")).toMatch(/^0A000 .*DDL in a function that DDL calls/);
});

test.each([
  ["select '2020-01-01 00:00'::timetz", "timezone = 'Asia/Tokyo'", "00:00:00+09"],
  [`select '{"{02/03/2020}"}'::dates[]`, "datestyle = 'ISO, DMY'", "{{2020-03-02}}"],
  ["select r = 'public.t'::regclass from named", "search_path = other, public", "t"],
])("%s after SET %s", async (query, setting, expected) => {
  const { ddl } = await setUp();
  await ddl.run(`create domain dates as date[]; create type reference as (r regclass);
    create view named as select ('(t)'::reference).r; create schema other; create table other.t ()`);
  for (let i = 0; i < 3; i++) await ddl.run(query);
  await ddl.run(`set ${setting}`);
  expect(String(await ddl.run(query)).replaceAll('"', "")).toBe(expected);
});

test.each([
  ["create type later as enum ('a'); alter type c add attribute x later", "select 1, 'a'::later", "null"],
  ["alter type c add attribute x text", "select 1, 'a'", "null"],
  ["alter type c add attribute x text", "select 1, 'a'", "alter type c add attribute y int"],
])("a composite value cannot be stored after a rollback of %s", async (change, query, later) => {
  const { ddl } = await setUp();
  await ddl.run("create type c as (a int); create table u (r c)");
  const block = `do $$ declare v c; begin
    begin ${change}; execute $q$${query}$q$ into v; raise exception 'undo';
    exception when raise_exception then null; end;
    ${later}; insert into u values (v); end $$`;
  expect(await ddl.rows(block)).toMatch(/^(42804 cannot store|0A000 .* was altered)/);
});

test("age() of two constants is not shared between time zones", async () => {
  const server = new MemoryServer();
  const [a, b] = [await server.connect(), await server.connect()];
  const query = "select age('2024-02-29 23:00+00'::timestamptz, '2023-12-31 20:00+00'::timestamptz)";
  for (let i = 0; i < 3; i++) expect(await a.run(query)).toEqual(["1 mon 29 days 03:00:00"]);
  await b.run("set timezone = 'Asia/Tokyo'");
  expect(await b.run(query)).toEqual(["2 mons 03:00:00"]);
});
