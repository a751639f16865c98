// @slow
// Restores on in-memory tablets. The backup is a copy of all rows of another, or the same, server.
import { beforeAll, expect, test, vi } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { newSnapshot, rowsAt } from "../../database/held-snapshot.ts";
import { SQL_ROWS } from "../../database/reserved-rows.ts";
import type { RestoreSource } from "../../database/restore-source.ts";
import { containsKey } from "../../keyspace/key-range.ts";
import type { Row } from "../../txn/transaction-service.ts";
import { CatalogChange } from "../catalog/catalog-change.ts";
import { StorageCleaner } from "../catalog/dropped-storages.ts";
import type { SqlRestoreRequest, SqlRestoreResult } from "../contract/sql-restore.ts";
import { MemoryServer, type TestSession, withChunksOf } from "../session/testing/memory-server.ts";
import { defaultBatchSizes } from "../storage/batch-sizes.ts";
import { storageOfKey } from "../storage/row-keys.ts";
import { loadParser } from "../syntax/parse-statement.ts";

beforeAll(loadParser);

async function start(script: string): Promise<{ server: MemoryServer; sql: TestSession; backup: readonly Row[] }> {
  const server = new MemoryServer([], {
    batchSizes: { ...defaultBatchSizes, ...withChunksOf(200).batchSizes, segmentBytes: 1 },
  });
  const sql = await server.connect();
  expect((await sql.run(script)).at(-1)).not.toMatch(/^\d\w{4} /);
  return { server, sql, backup: await allRows(server) };
}

async function allRows({ cluster }: MemoryServer): Promise<readonly Row[]> {
  const at = await cluster.until(newSnapshot(cluster.gateway));
  return (await cluster.collect(rowsAt(cluster.gateway, SQL_ROWS, at))).flat();
}

/** `beforeRow` may wait or fail. */
const sourceOf = (rows: readonly Row[], beforeRow: () => unknown = () => undefined): RestoreSource => ({
  async *visit(range, visitor) {
    for (const [key, value] of rows.filter(([it]) => containsKey(range, it))) {
      await beforeRow();
      visitor(key, key.length, value, 0, value.length);
      yield 1;
    }
  },
  async *pages(range) {
    yield rows.filter(([key]) => containsKey(range, key));
  },
  bytesIn: () => Promise.resolve(rows.length),
});

let restores = 0;

async function restore(
  server: MemoryServer,
  source: RestoreSource,
  request: Partial<SqlRestoreRequest>,
  id = `restore ${++restores}`,
): Promise<SqlRestoreResult> {
  const restorer = await server.until(server.server.restorer());
  const control = { id, signal: new AbortController().signal, progress: () => undefined, commit: async () => {} };
  return await server.until(restorer.restore({ database: "althing", ...request }, source, control));
}

const table = (name: string): Pick<SqlRestoreRequest, "table"> => ({ table: { schema: "public", name } });

const SHOP = `create type mood as enum ('ok', 'süß'); create table customers (id int primary key);
  create function stamp() returns trigger language plpgsql as $$ begin new.note := 'stamped'; return new; end $$;
  create table orders (id serial primary key, n int generated always as identity, customer int references customers,
    previous int references orders, mood mood, moods mood[], code text unique check (orders.code <> ''), note text);
  create index on orders (lower(code)); insert into customers values (1);
  insert into orders (customer, mood, moods, code, note) values (1, 'süß', '{ok}', 'Ä', repeat('long ', 500)), (1, 'ok', null, 'b', '');
  create trigger stamp before insert on orders for each row execute function stamp()`;
const ORDERS = "select id, mood, moods, code, md5(note) from";

test("a restored database keeps its locale, and a table with keys needs the same one", async () => {
  const { server } = await start("create database shop locale 'en_US.UTF-8'");
  const shop = await server.connect(server.server, "shop");
  await shop.run("create table t (v text primary key); insert into t values ('B'), ('a'), ('c')");
  const source = sourceOf(await allRows(server));
  await restore(server, source, { database: "shop", newName: "again" });
  const again = await server.connect(server.server, "again");
  expect(await again.run("select v from t where v < 'C' order by v; show lc_collate")).toEqual([
    "a\nB\nc",
    "en_US.UTF-8",
  ]);
  const other = await start("create database shop");
  await expect(restore(other.server, source, { database: "shop", ...table("t") })).rejects.toThrow(
    "the collation of the database has changed",
  );
});

test("restored objects act as the roles that have their owners' names in this cluster", async () => {
  const { backup } = await start(`create role ann; create table t (id int); create view v as table t;
    create function f() returns name security definer return current_user; grant select on v to public;
    alter table t owner to ann; alter view v owner to ann; alter function f owner to ann`);
  const { server } = await start("create role other; create role ann; create role bo");
  await restore(server, sourceOf(backup), { newName: "copy" });
  const copy = await server.connect(server.server, "copy");
  expect(await copy.run("set role bo; select f(), count(*) from v")).toEqual(["SET", "ann|0"]);
});

test("sql-copy/no-side-effects: a database under a new name changes no files or sagas, and keeps its settings", async () => {
  const { server, backup } = await start(`${SHOP}; alter database althing set work_mem = '5MB'`);
  const { warnings } = await restore(server, sourceOf(backup), { newName: "copy" });
  expect(warnings).toEqual([expect.stringContaining("RESET althing.side_effects")]);
  const copy = await server.connect(server.server, "copy");
  expect(await copy.run("show althing.side_effects; show work_mem")).toEqual(["off", "5MB"]);
});

test("a table under a new name has its rows, and its own indexes, sequences, constraints and triggers", async () => {
  const { server, sql, backup } = await start(SHOP);
  const before = await sql.run(`${ORDERS} orders`);
  await sql.run("alter type mood add value 'new' before 'ok'; truncate orders");
  expect(await restore(server, sourceOf(backup), { ...table("orders"), newName: "früher" })).toEqual({
    name: "public.früher",
    rows: 2,
    warnings: [
      'The foreign key "orders_customer_fkey" to table "customers" was not restored',
      'Its triggers are disabled: "stamp". If the copy replaces the original, run ALTER TABLE … ENABLE TRIGGER',
    ],
  });
  await sql.run("drop table orders");
  server.cluster.link.collectGarbage();
  await server.until(new StorageCleaner(server.cluster.gateway, server.cluster.link.clock).cleanAll());
  expect(await sql.run(`${ORDERS} früher`)).toEqual(before);
  expect(await sql.run("select id from früher where code = 'b'")).toEqual(["2"]);
  expect(await sql.run("insert into früher (code) values ('d') returning note = 'stamped' is true")).toEqual(["f"]);
  await sql.run("alter table früher enable trigger stamp");
  expect(await sql.run("insert into früher (code) values ('c') returning id > 2, n > 2, note")).toEqual([
    "t|t|stamped",
  ]);
  expect(await sql.run("insert into früher (code) values ('b')")).toEqual([
    expect.stringMatching(/^23505 .*früher_code_key/),
  ]);
  expect(await sql.run("insert into früher (code) values ('')")).toEqual([expect.stringMatching(/^23514/)]);
  expect(await sql.run("insert into früher (previous) values (99)")).toEqual([expect.stringMatching(/^23503/)]);
});

test("a restore reports progress beyond the estimated size", async () => {
  const { server, backup } = await start("create table t (id int primary key); insert into t values (1), (2), (3)");
  const progress = vi.fn<(doneBytes: number, totalBytes: number) => void>();
  const control = { id: "estimate", signal: new AbortController().signal, progress, commit: async () => {} };
  const source = { ...sourceOf(backup), bytesIn: () => Promise.resolve(2) };
  const restorer = await server.until(server.server.restorer());
  await server.until(restorer.restore({ database: "althing", newName: "copy" }, source, control));
  expect(progress.mock.calls.map((call) => call.join("/"))).toEqual(["1/2", "2/2", "3/3"]);
});

test("a partitioned table comes with its partitions, and a partition alone becomes a table", async () => {
  const { server, sql, backup } = await start(`create table log (day int primary key) partition by range (day);
    create table log_old partition of log for values from (0) to (10); create table recent partition of log default;
    insert into log values (1), (20)`);
  await restore(server, sourceOf(backup), { ...table("log"), newName: "copy" });
  await restore(server, sourceOf(backup), { ...table("recent"), newName: "alone" });
  await sql.run("drop table log; insert into copy values (2); insert into alone values (3)");
  expect(await sql.run("select tableoid::regclass, day from copy order by 2; table alone")).toEqual([
    "copy_old|1\ncopy_old|2\nrecent_restored|20",
    "3\n20",
  ]);
});

test("the warning of a restored partition has the bound with which it can be attached again", async () => {
  const { server, sql, backup } = await start(`create table log (day date primary key, n serial check (n > 0))
    partition by range (day); create index on log (n);
    create table old partition of log for values from (minvalue) to ('2026-01-01'); insert into log values ('2025-05-05')`);
  await sql.run("drop table old");
  const { warnings } = await restore(server, sourceOf(backup), table("old"));
  const [, bound] = /partition of "log".* … (FOR VALUES .*)/.exec(warnings.join()) ?? [];
  expect(await sql.run(`alter table log attach partition old ${bound}; table log`)).toEqual([
    "ALTER TABLE",
    "2025-05-05|1",
  ]);
});

test("a database is restored into another cluster with all its objects", async () => {
  const { sql, backup } = await start(`${SHOP}; create view v as select count(*) from orders`);
  const other = await start("create table unrelated (n int); insert into unrelated values (1)");
  await expect(restore(other.server, sourceOf(backup), {})).rejects.toMatchObject({ code: "ALREADY_EXISTS" });
  expect(await restore(other.server, sourceOf(backup), { newName: "shop" })).toMatchObject({ rows: 3 });
  const shop = await other.server.connect(other.server.server, "shop");
  expect(await shop.run(`${ORDERS} orders; table v`)).toEqual(await sql.run(`${ORDERS} orders; table v`));
  expect(await shop.run("delete from customers")).toEqual([expect.stringMatching(/^23503/)]);
  expect(await other.sql.run("table unrelated")).toEqual(["1"]);
});

test("restored-table/same-encoding: a missing or changed dependency is rejected", async () => {
  const { server, sql, backup } = await start(`${SHOP}; create function one() returns int immutable return 1;
    create table plain (n int default one())`);
  const failure = (request: Partial<SqlRestoreRequest>): Promise<string> =>
    restore(server, sourceOf(backup), request).then(String, (error: AlthingError) => `${error.code} ${error.message}`);
  expect(await failure(table("orders"))).toMatch(/^ALREADY_EXISTS/);
  expect(await failure(table("nothing"))).toMatch(/^NOT_FOUND .* in the backup/);
  expect(await failure({ ...table("orders"), intoDatabase: "nothing" })).toMatch(/^NOT_FOUND .* in the cluster/);
  await sql.run("drop table orders, plain; drop type mood; drop function one");
  expect(await failure(table("plain"))).toMatch(/^REQUEST_INVALID .* one\(\) does not exist/);
  expect(await failure(table("orders"))).toMatch(/^REQUEST_INVALID .* "public.mood" does not exist/);
  await sql.run("create type mood as enum ('süß', 'ok')");
  expect(await failure(table("orders"))).toMatch(/^REQUEST_INVALID .* "public.mood" has changed/);
});

test("restored-table/same-keys: a function or collation of an index or a partition key must be unchanged", async () => {
  const { server, sql, backup } = await start(`create function step() returns int immutable return 1;
    create function f(x int) returns int immutable language plpgsql as 'begin return x + STEP(); end';
    create function g(x int) returns int immutable return x; create collation c (provider = icu, locale = 'de');
    create table keyed (n int); create index on keyed (f(n)); insert into keyed values (4);
    create table filtered (n int); create index on filtered (n) where g(n) > 0;
    create table split (n int) partition by range (g(n)); create table checked (n int default g(1) check (g(n) > 0));
    create table sorted (s text collate c); create index on sorted (s) where s < 'z'`);
  const outcome = (name: string): Promise<string> =>
    restore(server, sourceOf(backup), { ...table(name), newName: `${name}${restores}` }).then(
      () => "restored",
      (error: AlthingError) => error.message,
    );
  await sql.run(`drop table keyed, filtered, split, checked, sorted; drop function g; drop collation c;
    create function g(x int) returns int immutable return x; create collation c (provider = icu, locale = 'de')`);
  for (const name of ["keyed", "filtered", "split", "sorted"]) expect(await outcome(name)).toBe("restored");
  await sql.run(`create or replace function step() returns int immutable return 100;
    create or replace function g(x int) returns int immutable return -x;
    drop collation c cascade; create collation c (provider = icu, locale = 'sv')`);
  expect(await outcome("keyed")).toMatch(/the function "public.step" has changed, and an index or a partition key/);
  for (const name of ["filtered", "split"]) expect(await outcome(name)).toMatch(/function "public.g" has changed/);
  expect(await outcome("sorted")).toMatch(/the collation "public.c" has changed/);
  expect(await outcome("checked")).toBe("restored");
});

/** Restores the table under a new name. Returns "restored" or the error, which must precede the first row. */
async function outcomeOf(
  { server, backup }: Awaited<ReturnType<typeof start>>,
  name: string,
  newName = `${name}_before`,
): Promise<string> {
  const storages = async (): Promise<ReadonlySet<number>> =>
    new Set((await allRows(server)).map(([key]) => storageOfKey(key)));
  const before = await storages();
  try {
    await restore(server, sourceOf(backup), { ...table(name), newName });
    return "restored";
  } catch (error) {
    expect([...(await storages())].filter((it) => it > 0 && !before.has(it))).toEqual([]);
    return String(error);
  }
}

const withPolicy = (condition: string, command = "all"): string => `create role ann;
  create table members (tenant int, name text); insert into members values (1, 'ann'), (2, 'bo');
  create table docs (tenant int); insert into docs values (1), (2); grant all on docs, members to ann;
  alter table docs enable row level security; create policy p on docs for ${command} using (${condition})`;

test.each([
  "docs.tenant = 1",
  "public.docs.tenant = 1",
  "exists (select from members m where m.tenant = docs.tenant and name = current_user)",
  "tenant in (select docs.tenant from members docs where docs.name = 'ann')",
  "docs.tenant in (select tenant from members docs_before where name = 'ann')",
  "to_jsonb(docs) ->> 'tenant' = '1' and exists (select where to_jsonb(docs.*) ->> 'tenant' = '1')",
  "tenant = 1 and exists (select from pg_roles where rolname = current_user)",
  "tenant = 1 and 'docs'::regclass::text = 'docs_before' and exists (table althing.public.members)",
])("restored-table/same-references: USING (%s) admits the same rows under a new name", async (condition) => {
  const started = await start(withPolicy(condition));
  const { sql } = started;
  expect(await outcomeOf(started, "docs")).toBe("restored");
  expect(await sql.run("drop table docs; set role ann; table docs_before")).toEqual(["DROP TABLE", "SET", "1"]);
  expect(await sql.run("set role ann; insert into docs_before values (2)")).toContainEqual(
    expect.stringMatching(/^42501 new row/),
  );
});

test("restored-table/same-references: a subquery on the policy's own table reads the restored table", async () => {
  const started = await start(`${withPolicy("tenant = (select min(docs.tenant) from docs)", "delete")};
    create policy reads on docs for select using (true)`);
  await started.sql.run("delete from docs where tenant = 1");
  expect(await outcomeOf(started, "docs")).toBe("restored");
  expect(await started.sql.run("set role ann; delete from docs_before returning tenant")).toEqual(["SET", "1"]);
});

test("restored-table/same-references: an alias does not capture the new name, which must not replace another table", async () => {
  const started = await start(
    withPolicy("exists (select from members m where m.tenant = docs.tenant and name = 'ann')"),
  );
  expect(await outcomeOf(started, "docs", "m")).toBe("restored");
  expect(await started.sql.run("set role ann; table m; reset role")).toEqual(["SET", "1", "RESET"]);
  await started.sql.run("drop table docs, m, members");
  expect(await outcomeOf(started, "docs", "members")).toMatch(/its policy "p" (fails|would)/);
});

test.each([
  "to_jsonb(docs) ? lower(public.docs.tag)",
  "exists (select from members where name = 'ann' and tenant::text = lower(althing.public.docs.tag) or docs.tenant = 1)",
  "ok(tenant) and 'a'::kind < 'b'",
])(
  "restored-table/same-references: USING (%s) keeps its meaning after renames, and beside a new function",
  async (using) => {
    const started = await start(`${withPolicy("true")}; create type kind as enum ('a', 'b');
    create function ok(int) returns bool return $1 = 1; alter table docs add tag varchar;
    update docs set tag = 'TENANT' where tenant = 1; alter policy p on docs using (${using});
    alter function ok rename to fine; alter type kind rename value 'a' to 'c'; alter table members rename name to n;
    alter table docs rename tag to label`);
    await started.sql.run("create function lower(varchar) returns text immutable return 'tenant'");
    expect(await outcomeOf(started, "docs")).toBe("restored");
    expect(await started.sql.run("set role ann; select tenant from docs_before")).toEqual(["SET", "1"]);
  },
);

test("a policy or a trigger condition that cannot be bound is rejected", async () => {
  const started = await start(`${withPolicy("tenant in (select tenant from members)")};
    create function ok(n int) returns bool return n > 0;
    create function pass() returns trigger language plpgsql as 'begin return new; end';
    create table checked (n int); insert into checked values (1); create policy p on checked with check (ok(n));
    create table new (n int); insert into new values (1);
    create trigger t before update on new for each row when (ok(new.n) and old.* <> new.*) execute function pass()`);
  expect(await outcomeOf(started, "new", "copy")).toBe("restored");
  expect(await started.sql.run("update copy set n = 2")).toEqual(["UPDATE 1"]);
  await started.sql.run("drop table docs, members, checked, new, copy; drop function ok");
  expect(await outcomeOf(started, "docs", "docs")).toMatch(/policy "p" fails .*"members" does not exist/);
  expect(await outcomeOf(started, "checked")).toMatch(/policy "p" fails .*ok\(integer\) does not exist/);
  expect(await outcomeOf(started, "new")).toMatch(/ok\(integer\) does not exist/);
});

test.each(["t", "u"])("a whole-row reference in a constraint follows the table to the name %s", async (name) => {
  const started = await start(`create table t (n int,
    check (to_jsonb(t.*) ->> 'n' <> '1'), check (to_jsonb(t) ->> 'n' <> '2'))`);
  await started.sql.run("drop table t");
  expect(await outcomeOf(started, "t", name)).toBe("restored");
  for (const n of [1, 2])
    expect(await started.sql.run(`insert into ${name} values (${n})`)).toEqual([expect.stringMatching(/^23514/)]);
  expect(await started.sql.run(`insert into ${name} values (3)`)).toEqual(["INSERT 0 1"]);
});

test.each([
  ["lat int, lon int, name varchar(9)", /^restored/],
  ["lat int, lon int, name varchar", /^restored/],
  ["lon int, lat int, name varchar(9)", /"public.place" has changed/],
  ["lat int, lon int, name varchar(2)", /"public.place" has changed/],
  ['lat int, lon int, name varchar(9) collate "de-x-icu"', /"public.place" has changed/],
])("restored-table/same-encoding: a composite type that is now (%s)", async (fields, expected) => {
  const started = await start(`create type place as (lat int, lon int, name varchar(9));
    create table t (p place); insert into t values ((48, 11, 'München'))`);
  await started.sql.run(`drop table t; drop type place; create type place as (${fields})`);
  expect(await outcomeOf(started, "t")).toMatch(expected);
});

test("restored-table/same-keys: the collation of a domain must be unchanged", async () => {
  const started = await start(`create domain word as text collate "de-x-icu";
    create table t (w word); create unique index on t (w) where w > 'n'; insert into t values ('ä'), ('z')`);
  expect(await outcomeOf(started, "t", "same")).toBe("restored");
  await started.sql.run("drop table t, same; drop domain word; create domain word as text");
  expect(await outcomeOf(started, "t")).toMatch(/"public.word" has changed/);
});

const UPPER = "create function upper(varchar) returns text immutable return 'Y'";

test.each([
  ["create index on t (upper(v))", UPPER],
  ["create policy p on t using (upper(v) = 'Y')", UPPER],
  ["alter table t add check (upper(v) <> '')", UPPER],
  ["alter table t add d text default upper('n'::varchar)", UPPER],
  ["alter table t add g text generated always as (upper(v)) stored", UPPER],
  ["create trigger g before insert on t for each row when (upper(new.v) = 'Y') execute function pass()", UPPER],
  ["create policy p on t using (f(1))", "create function f(int) returns bool return true"],
  ["create policy p on t using (f(1))", "create function app.f(bigint) returns bool return true"],
  ["create policy p on t using (exists (table members))", "create table app.members ()"],
  ["alter table t add n int default nextval('s')", "create sequence app.s"],
  ["alter table t add check (v::word <> '')", "create domain app.word as char"],
])("restored-table/same-references: after %s, %s captures a name", async (definition, later) => {
  const started = await start(`create table t (v varchar); insert into t values ('n'); create table members ();
    create function f(bigint) returns bool return false; create sequence s; create domain word as text;
    create function pass() returns trigger language plpgsql as 'begin return new; end';
    create schema app; set search_path = app, public; ${definition}`);
  expect(await outcomeOf(started, "t", "same")).toBe("restored");
  await started.sql.run(`reset search_path; ${later}`);
  expect(await outcomeOf(started, "t")).toMatch(/would now use the \w+ "(public.upper|public.f|app\.\w+)/);
});

const REMAP = "alter text search configuration c alter mapping for asciiword with english_stem";

test.each([
  ["using gin (to_tsvector('c', v))", REMAP, "c"],
  ["using gin (words(v))", REMAP, "c"],
  ["using gin (to_tsvector('c', v))", "alter text search dictionary d (stopwords = english)", "c"],
  ["(ts_lexize('d', v))", "alter text search dictionary d (stopwords = english)", "d"],
  ["((v::short || ''))", "drop domain short; create domain short as varchar(1)", "short"],
  ["(((row(1, n)::pair).a))", "drop type pair; create type pair as (b int, a int)", "pair"],
  ["(n) where is_low(n)", "drop type mood; create type mood as enum ('high', 'low')", "mood"],
  ["(loud(v))", UPPER, "upper"],
])("restored-table/same-keys: an index %s is rejected after %s", async (index, later, name) => {
  const started = await start(`create text search dictionary d (template = simple);
    create text search configuration c (copy = simple);
    alter text search configuration c alter mapping for asciiword with d;
    create domain short as varchar(3); create type pair as (a int, b int); create type mood as enum ('low', 'high');
    create function words(v text) returns tsvector immutable return to_tsvector('c', v);
    create function is_low(n int) returns bool immutable language sql as $$ select 'low'::mood < 'high' $$;
    create function loud(v varchar) returns text immutable language sql as 'select upper(v)';
    create table t (v text, n int); insert into t values ('the cats', 2); create index on t ${index}`);
  expect(await outcomeOf(started, "t", "same")).toBe("restored");
  await started.sql.run(`drop table t, same; ${later}`);
  expect(await outcomeOf(started, "t")).toContain(`"public.${name}" has changed`);
});

test("restored-table/same-keys: a function with the same text must have the same bindings", async () => {
  const f = "create or replace function f(n int) returns int immutable return n + one() - two()";
  const started = await start(`create function one() returns int immutable return 1;
    create function two() returns int immutable return 2; ${f}; create table t (n int); create index on t (f(n));
    alter function one rename to x; alter function two rename to one; alter function x rename to two`);
  expect(await outcomeOf(started, "t", "same")).toBe("restored");
  await started.sql.run(`drop table t, same; ${f}`);
  expect(await outcomeOf(started, "t")).toContain('"public.f" has changed');
});

test("restored-table/same-keys: a string in an index's function does not name a type", async () => {
  const started = await start(`create type status as enum ('a'); create table t (j jsonb);
    create function f(j jsonb) returns text immutable language sql as $$ select j ->> 'status' $$;
    create index on t (f(j))`);
  await started.sql.run("drop type status");
  expect(await outcomeOf(started, "t")).toBe("restored");
});

test("a restored table does not capture the names in other definitions, and keeps its own", async () => {
  const { server, sql, backup } = await start(`create schema app; set search_path = app, public; create role ann;
    create table t (id serial); insert into t values (1); alter table t enable row level security;
    create policy reads on t for select using (true); create policy p on t for delete using (id in (table t));
    grant usage on schema app to ann; grant all on t to ann`);
  await sql.run(`drop table t; create table public.t (id serial); insert into t values (7); select setval('t_id_seq', 70);
    create view v as table t; create table u (n int default nextval('t_id_seq'))`);
  await restore(server, sourceOf(backup), { table: { schema: "app", name: "t" } });
  expect(await sql.run("table v; insert into u default values returning n")).toEqual(["7", "71"]);
  expect(await sql.run("set role ann; delete from app.t returning id")).toEqual(["SET", "1"]);
});

test("a view over two tables of one name keeps the one that a restored table shadows", async () => {
  const { server, sql, backup } = await start("create schema app; create table app.t ()");
  await sql.run(`drop table app.t; create table t as select 1 a; create schema b; create table b.t as select 2 b;
    set search_path = app, public; create view v as select * from t, b.t`);
  await restore(server, sourceOf(backup), { table: { schema: "app", name: "t" } });
  expect(await sql.run("table v")).toEqual(["1|2"]);
});

test("a restore fails if the receiving database is dropped just before the table is published", async () => {
  const { server, backup } = await start("create table t (n int)");
  await (await server.connect()).run("create database other");
  const begin = CatalogChange.begin.bind(CatalogChange);
  using _ = vi.spyOn(CatalogChange, "begin").mockImplementationOnce(async (oid, store, ...rest) => {
    await store.dropDatabase({ oid, name: "other", owner: "" });
    return await begin(oid, store, ...rest);
  });
  await expect(restore(server, sourceOf(backup), { ...table("t"), intoDatabase: "other" })).rejects.toMatchObject({
    code: "REQUEST_INVALID",
    message: "Cannot restore: the database has been dropped",
  });
});

const NUMBERS =
  "create table t (n int primary key, m int unique); insert into t select n, -n from generate_series(1, 100) n";
const failingAfter = (rows: number) => (): void => {
  if (rows-- === 0) throw new AlthingError("UNREACHABLE", "Cannot read the backup");
};

test("restore-staging/position-with-rows: attempts that keep failing complete the table together", async () => {
  const { server, sql, backup } = await start(NUMBERS);
  const attempt = (): Promise<unknown> =>
    restore(server, sourceOf(backup, failingAfter(70)), { ...table("t"), newName: "u" }, "resumed");
  for (let i = 0; i < 2; i++) {
    await expect(attempt()).rejects.toMatchObject({ code: "UNREACHABLE" });
    expect(await sql.run("table u")).toEqual([expect.stringMatching(/^42P01/)]); // sql-restore/atomic
  }
  expect(await attempt()).toMatchObject({ rows: 100 });
  expect(await attempt()).toMatchObject({ rows: 100 }); // the response was lost
  expect(await sql.run("select sum(n) from u; select count(*) from u where m < 0")).toEqual(["5050", "100"]);
});

test("restore-staging/fenced: an abandoned restore leaves no rows, although its attempt continues", async () => {
  const { server, backup } = await start(NUMBERS);
  const restorer = await server.until(server.server.restorer());
  const request = { ...table("t"), newName: "u" };
  await expect(restore(server, sourceOf(backup, failingAfter(70)), request, "ended")).rejects.toThrow();
  let abandoned: Promise<boolean> | undefined;
  const late = sourceOf(backup, () => (abandoned ??= restorer.abandon("ended")));
  await expect(restore(server, late, request, "ended")).rejects.toMatchObject({ code: "TXN_RETRY" });
  const loaded = async (): Promise<number> => (await allRows(server)).filter(([key]) => storageOfKey(key) > 0).length;
  expect(await loaded()).toBeLessThan(200 + 70);
  server.cluster.link.collectGarbage();
  await server.until(new StorageCleaner(server.cluster.gateway, server.cluster.link.clock).cleanAll());
  expect(await loaded()).toBe(200);
});
