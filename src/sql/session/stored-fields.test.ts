/** Changes that PostgreSQL accepts, but that stored SQL cannot follow. `renamed-objects.slt` has those that it can. */
import { describe, expect, it, vi } from "vitest";
import { MemoryServer } from "./testing/memory-server.ts";

const schema = [
  "create table t (a int, b int)",
  "create table u (k int, r t)",
  "create table s (a int, b int)",
  "create type c as (a int, b int)",
  "create function rows_of_s() returns setof s language sql as 'select * from s'",
  "create function rows_of_c() returns setof c language sql as 'select 1, 2'",
];

it.each([
  ["create view v as select a from rows_of_s()", "alter table s alter a type text"],
  ["create view v as select y from (s cross join t) j (w, x, y)", "alter table s drop a"],
  ["alter table s add check ((row(a, b)::s).b > 0)", "alter table s add z int"],
  ["alter table s add x c default '(1,2)'", "alter type c add attribute z int"],
  ["create view v as select row(1, 2)::c", "alter type c add attribute z int"],
  ["create view v as select b from rows_of_c()", "alter type c drop attribute a"],
  ["create view v as select b from rows_of_c()", "alter type c drop attribute b, add attribute z int"],
  ["create view v as select b from rows_of_c()", "alter type c alter attribute b type text"],
  [
    "create type e as enum ('x'); create type d as (e e); create view v as select '(x)'::d",
    "alter type e rename value 'x' to 'y'",
  ],
])("bindings/or-rejected: after %s, rejects %s", async (definition, change) => {
  const session = await new MemoryServer().connect();
  expect(await session.rows([...schema, definition].join(";"))).toEqual([]);
  expect(await session.rows(change)).toMatch(/^0A000 (this change under a definition|cannot alter type of a column)/);
});

describe("text that was stored without bindings", () => {
  const definitions = `insert into s values (1, 2); create type e as enum ('x'); create sequence q;
    create function f(bigint) returns int immutable return 1; alter table s add check (a < b), add n int default nextval('q');
    create view v as select a, f(b), 'x'::e::text = enum_first(null::e)::text as is_first from s;
    create procedure p() begin atomic insert into s (a, b) values (3, 4); end`;

  async function start() {
    const cluster = { isUpgraded: false };
    const server = new MemoryServer([], { features: { isActive: () => cluster.isUpgraded } });
    const session = await server.connect();
    const path = "create schema early; set search_path = early, public, z";
    const qualified = definitions.replaceAll(/create (\w+) /g, "create $1 public.");
    expect(await session.rows([...schema, path, qualified].join(";"))).toEqual([]);
    return { cluster, server, session };
  }

  describe.each([
    "alter table s rename a to z",
    "alter table s rename to z",
    "alter sequence q rename to z",
    "alter type e rename value 'x' to 'z'",
    "create function f(int) returns int return 2",
    "alter function f rename to z",
    "alter schema public rename to z",
    "create table early.s ()",
  ])("keeps its meaning after %s", (change) => {
    it.each([
      ["bindings/before-change", true],
      ["bindings/not-for-older-nodes", false],
    ])("%s", async (_, isUpgraded) => {
      const { cluster, server, session } = await start();
      cluster.isUpgraded = isUpgraded;
      expect(await session.rows(change)).toEqual([]);
      expect(await session.run("call p(); table v")).toEqual(["CALL", "1|1|t\n3|1|t"]);
      using stored = vi.spyOn(JSON, "parse");
      await (await server.connect(server.newServer(2))).run("table pg_class");
      const view = stored.mock.calls.find(([text]) => text.includes('"kind":"view"'))?.[0];
      expect(stored.mock.calls.some(([text]) => text.includes('"bindings"'))).toBe(isUpgraded);
      expect(view).toContain("is_first");
    });
  });

  it("bindings/not-for-older-nodes: a change that no text can follow waits for the upgrade", async () => {
    const { cluster, session } = await start();
    const overload = "create function public.f(bigint, int default 0) returns int return 2";
    expect(await session.rows(overload)).toMatch(/^0A000 .* "v" before cluster version 3/);
    cluster.isUpgraded = true;
    expect(await session.rows(`${overload}; select f from v`)).toEqual([["1"]]);
  });
});

it.each([
  ["(k) where p is not null", false],
  ["(k) where r is null", false],
  ["(k) where (n).inner is null", false],
  ["(((p).a), ((n).inner.b)) where (r).a > 0", true],
])("adds a field only if it cannot change the entries of an index on %s", async (index, isAccepted) => {
  const session = await new MemoryServer().connect();
  const tables = 'create type n as ("inner" c); create table w (k int, p c, r t, n n)';
  expect(await session.rows([...schema, tables, `create index on w ${index}`].join(";"))).toEqual([]);
  const result = await session.rows("alter type c add attribute z int; alter table t add z int");
  expect(String(result)).toMatch(isAccepted ? /^$/ : /^0A000 cannot alter .* because column "w\./);
});

const widened = "create or replace function rows_of_c() returns setof c language sql as 'select 1, 2, 3'";

it.each([
  ["(select (rows_of_c()).*) x where a = k", `alter type c add attribute k int; ${widened}`],
  ["(table s union all table s) y where y.a = k", "alter table s add k int"],
])("a `*` in a policy with %s does not include a later column", async (from, change) => {
  const session = await new MemoryServer().connect();
  const policy = `create policy p on u using (exists (select from ${from})); alter table u enable row level security`;
  const rows =
    "insert into u (k) values (1), (2); insert into s values (1, 2); create role r; grant select on u, s to r";
  expect(await session.rows([...schema, policy, rows].join(";"))).toEqual([]);
  expect(await session.rows(`${change}; set role r; select k from u`)).toEqual([["1"]]);
});

it.each([
  "(select k from u) t where k = a",
  "u, generate_series(1, 1) t (n) where n = a",
  "s x where exists (select from u x where k = a) and a = t.a",
])("an inner alias does not hide a column in %s", async (from) => {
  const session = await new MemoryServer().connect();
  const script = `insert into t values (1), (2); insert into s values (1); insert into u values (1);
    create role r; grant select on t, s, u to r; alter table t enable row level security;
    create policy p on t using (exists (select from ${from})); set role r`;
  expect(await session.rows([...schema, script].join(";"))).toEqual([]);
  expect(await session.rows("select a from t")).toEqual(await session.rows("select 1"));
});

it.each([
  "to_jsonb(t) ->> 'a' = '1'",
  "to_jsonb(public.t.*) ->> 'a' = '1'",
  "exists (select from s x where to_jsonb(t.*) -> 'a' = to_jsonb(x.a))",
])("follows the new name of the table in the policy %s", async (condition) => {
  const session = await new MemoryServer().connect();
  const script = `insert into t values (1), (2); insert into s values (1); create role r; grant select on t, s to r;
    alter table t enable row level security; create policy p on t using (${condition});
    alter table t rename to z; set role r`;
  expect(await session.rows([...schema, script].join(";"))).toEqual([]);
  expect(await session.rows("select a from z")).toEqual(await session.rows("select 1"));
});

it("resolves a name with a schema to the table of the policy, and not to an inner alias", async () => {
  const session = await new MemoryServer().connect();
  const script = `insert into t values (1), (2); insert into s values (1); create role r; grant select on t, s to r;
    alter table t enable row level security; create schema other; drop table u;
    create policy p on t using (exists (select from s t where t.a = public.t.a))`;
  expect(await session.rows([...schema, script].join(";"))).toEqual([]);
  expect(await session.rows("alter table t drop a")).toMatch(/^2BP01 /);

  expect(await session.rows("set role r")).toEqual([]);
  expect(await session.rows("select a from t")).toEqual(await session.rows("select 1"));
});

it("follows a renamed schema in a policy that uses two tables with the same name", async () => {
  const session = await new MemoryServer().connect();
  const script = `create schema acl; create table acl.t (a int); create table t (a int); create role r;
    insert into t values (1), (2); insert into acl.t values (1); grant select on t, acl.t to r;
    alter table t enable row level security;
    create policy p on t using (exists (select from acl.t where acl.t.a = public.t.a));
    alter schema acl rename to b; alter table b.t rename to u; set role r`;
  expect(await session.rows(script)).toEqual([]);
  expect(await session.rows("select a from t")).toEqual(await session.rows("select 1"));
});

async function duringAlter() {
  const server = new MemoryServer();
  const [a, b] = [await server.connect(), await server.connect()];
  await a.run("create table s (gone int, n int); insert into s values (7, 1)");
  await a.run("begin; alter table s drop gone, alter n type numeric; update s set n = 1.5");
  return { server, a, b };
}

it("CREATE MATERIALIZED VIEW takes the columns from after the change that it waited for", async () => {
  const { server, a, b } = await duringAlter();
  const created = b.start("create materialized view d as select * from s");
  await server.cluster.pass(500);
  await a.run("commit");
  expect(await server.until(created)).toEqual(["SELECT 1"]);
  expect(await b.rows("table d")).toEqual([["1.5"]]);
});

it("CREATE TABLE AS, like SELECT, does not wait for an open change, and takes the columns and rows from before it", async () => {
  const { a, b } = await duringAlter();
  expect(await b.rows("table s")).toEqual([["7", "1"]]);
  expect(await b.run("create table d as select * from s")).toEqual(["SELECT 1"]);
  await a.run("commit");
  expect(await b.rows("table d")).toEqual([["7", "1"]]);
});

it.each([
  ["create index on t (f(t))", "alter a type bigint"],
  ["select", "alter b type numeric(5, 1) using b + 0.4, add check (f(t))"],
])("after %s, rejects %s, which would evaluate f with the old row type", async (definition, change) => {
  const session = await new MemoryServer().connect();
  const setup = `create table t (a int, b numeric(5, 0)); insert into t values (-1, 1);
    create function f(t) returns bool immutable language sql as 'select length(to_hex($1.a)) = 8 and $1.b <= 1'`;
  await session.run(`${setup}; ${definition}`);
  expect(await session.rows(`alter table t ${change}`)).toMatch(/^0A000 .* uses its row type/);
});

it("keeps the condition of a trigger when a table named new is renamed", async () => {
  const session = await new MemoryServer().connect();
  const script = `create table new (a int); insert into new values (1);
    create function f() returns trigger language plpgsql as 'begin return new; end';
    create trigger g before update on new for each row when (old.a <> new.a) execute function f();
    alter table new rename to t`;
  expect(await session.rows(script)).toEqual([]);
  expect(await session.rows("update t set a = 2")).toEqual([]);
});

it("rejects a type change that leaves an index predicate without a boolean", async () => {
  const session = await new MemoryServer().connect();
  expect(await session.rows("create table t (a bool); create index on t (a) where a")).toEqual([]);
  expect(await session.rows("alter table t alter a type int using a::int")).toMatch(/^42804 argument of WHERE /);
});

it("fixes the time zone of a literal that a type change makes a timestamptz", async () => {
  const session = await new MemoryServer().connect();
  const steps = [
    "set timezone = 'UTC'",
    "create table t (id int, at timestamp check (at >= '2020-01-01'))",
    "create unique index on t (id) where at >= '2020-06-01'",
    "insert into t values (1, '2020-05-31 23:00')",
    "alter table t alter at type timestamptz",
    "set timezone = 'Asia/Tokyo'",
  ];
  for (const sql of steps) expect(await session.rows(sql)).toEqual([]);
  expect(await session.rows("select 'found' from t where id = 1 and at >= '2020-06-01'")).toEqual([["found"]]);
  expect(await session.rows("insert into t values (2, '2019-12-31 23:00Z')")).toMatch(/^23514 /);
});

describe("a stored value of a row type", () => {
  const functions = [
    "create function text_of(s) returns text immutable language sql as 'select $1.a::text'",
    "create function pair_of(int) returns c immutable language sql as 'select $1, $1'",
  ];

  it.each([
    ["create index on s (text_of(s))", "alter table s alter a type numeric(5, 2)"],
    ["create index on s (a) where text_of(s) > ''", "alter table s add n serial"],
    ["create index on s (text_of(s))", "alter table s add n int"],
    ["create index on s (a) where s is not null", "alter table s add n int default 1"],
    ["create index on s (text_of(s))", "alter table s drop b"],
    ["alter table s add check (text_of(s) > '')", "alter table s alter a type text"],
    ["create index on t (pair_of(a))", "alter type c alter attribute a type text"],
    ["create index on t (pair_of(a))", "alter type c drop attribute a"],
  ])("after %s, rejects %s", async (definition, change) => {
    const session = await new MemoryServer().connect();
    expect(await session.rows([...schema, ...functions, definition].join(";"))).toEqual([]);
    expect(await session.rows(change)).toMatch(/^0A000 cannot alter (table "s"|type "c") because /);
  });

  it.each([
    ["alter table s add check (text_of(s) > '')", "alter table s add n int"],
    ["create index on s ((s.a + 1))", "alter table s add n int"],
    ["create index on s (b, text_of(s))", "alter table s drop b"],
  ])("after %s, accepts %s", async (definition, change) => {
    const session = await new MemoryServer().connect();
    expect(await session.rows([...schema, ...functions, definition, change].join(";"))).toEqual([]);
  });
});
