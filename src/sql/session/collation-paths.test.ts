/**
 * A collation gives the same results on every execution path (collation/never-ignored). The reference is a table
 * of integers whose order is that of the strings, and which differs from the order of their bytes.
 */
// @slow
import { expect, it } from "vitest";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import type { ExecutionPath } from "./testing/execution-paths.ts";
import { eightTablets, MemoryServer, withBatchesOf } from "./testing/memory-server.ts";

const SETUP = `
  create collation numbers (provider = icu, locale = 'en-u-kn');
  create domain number_text as text collate numbers;
  create table reference (id int primary key, v int);
  insert into reference select i, nullif(i * 37 % 150, 7) from generate_series(1, 200) i;
  create table plain (id int primary key, v text collate numbers);
  create table indexed (id int, v varchar(9) collate numbers, unique (v, id));
  create table of_domain (id int primary key, v number_text);
  create index on of_domain (v desc);
  create table parted (id int, v text collate numbers) partition by list (v);
  create table listed partition of parted for values in ('9', '100', '30');
  create table others partition of parted default;
  create table bytewise (id int, v text) partition by range (v);
  create table low partition of bytewise for values from (minvalue) to ('5');
  create table high partition of bytewise default;
  create index on bytewise (v);
  create view relabeled as select id, v collate numbers as v from bytewise;
  ${["plain", "indexed", "of_domain", "parted", "bytewise"].map((name) => `insert into ${name} table reference`).join(";")}`;

const QUERIES = [
  "select id from $t where v < '25' order by id",
  "select count(*), min(v), max(v) from $t where v between '9' and '110'",
  "select count(*) from $t where not (v >= '25') or v > all ('{99,120}')",
  "select count(*) from $t where (v, id) > ('98', 0)",
  "select min(v) from $t where v > '8'",
  "select max(v) from $t",
  "select id % 3, min(v), max(v) from $t group by 1 order by 1",
  "select v, id from $t order by v, id",
  "select v from $t order by v desc limit 5 offset 1",
  "select v from $t where v in ('9', '100', '30') order by v",
  "select distinct v from $t order by v limit 12",
  "select distinct on (v) v, id from $t order by v, id",
  "select v, count(*) from $t group by v having v < '12' order by v",
  "select array_agg(distinct v), array_agg(v order by v desc) from $t",
  "select percentile_disc(0.5) within group (order by v), mode() within group (order by v) from $t where id < 20",
  "select rank() over (order by v), max(v) over (order by id rows 3 preceding) from $t order by id",
  "select greatest(v, '50'), least(v, '50') from $t order by id",
  "select count(*) from $t a join $t b on a.v < b.v where a.id < 9",
  "select (select min(b.v) from $t b where b.v > a.v) from $t a where id < 9 order by id",
  "select v from $t union select '1000' order by 1",
  "with w as materialized (select v from $t) select max(v) from w",
  "select array[v] from $t where array[v] < '{20}' order by 1",
];

const variants: Readonly<Record<string, readonly [string, ExecutionPath, Partial<SqlServerOptions>?]>> = {
  "in generated loops": ["set althing.generated_loops = on", "short"],
  "in query threads, with statistics": ["analyze", "threads"],
  "in small batches, with temporary files": ["set work_mem = 64", "general", withBatchesOf(7)],
};

const CREATE = "create database numbers locale_provider icu icu_locale 'en-u-kn'";
const cases = ["althing", "numbers"].flatMap((database) =>
  Object.entries(variants).map(([name, variant]) => [name, database, variant] as const),
);

it.each(cases)("%s, in the database %s", async (_, database, [prepare, path, options]) => {
  const server = new MemoryServer(eightTablets);
  await (await server.connect()).run(CREATE);
  const session = await server.connect(server.newServer(2, options, path), database);
  // There the same order is the default one.
  const setup = database === "numbers" ? SETUP.replaceAll(" collate numbers", "") : SETUP;
  expect((await session.run(setup)).at(-1)).toBe("INSERT 0 200");
  await session.run(prepare);
  for (const query of QUERIES) {
    const expected = await session.rows(query.replaceAll("$t", "reference"));
    expect(expected, query).toBeInstanceOf(Array);
    for (const table of ["plain", "indexed", "of_domain", "parted", "relabeled"])
      expect.soft(await session.rows(query.replaceAll("$t", table)), `${table}: ${query}`).toEqual(expected);
  }
});

it.each([
  ["a merge join", "select b.k from a left join b on a.id = b.id and a.k = b.k"],
  ["the bound of an OR", `select k from c where k = 'a' collate "en-x-icu" or k < 'B'`],
  ["the bound of an OR, with a domain", "select k from c where k = 'a'::english or k < 'B'"],
])("collation/never-ignored: %s with one collated operand", async (_, query) => {
  const session = await new MemoryServer().connect();
  await session.run(`create domain english as text collate "en-x-icu";
    create table a (id int primary key, k text collate "en-x-icu"); insert into a values (1, 'a');
    create table b (id int, k text, primary key (id, k)); insert into b values (1, 'B'), (1, 'a');
    create table c (k text primary key); insert into c values ('a')`);
  expect(await session.run(query)).toEqual(["a"]);
});

it("indexes serve the order and the ranges of their own collation, and no other", async () => {
  const server = new MemoryServer();
  await (await server.connect()).run("create database shop locale 'en_US.UTF-8'");
  const session = await server.connect(server.server, "shop");
  await session.run(`create collation any_case (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
    create table t (k text primary key, u varchar(9) unique, d text collate "de-x-icu", m text collate any_case unique);
    create index on t (d desc); create index patterns on t (u text_pattern_ops); create index lowered on t (lower(k))`);
  const plan = async (sql: string): Promise<string> => String(await session.run(`explain (costs off) ${sql}`));
  for (const [sql, index] of [
    ["select * from t order by k limit 9", "t_pkey"],
    ["select * from t where k > 'a' and k < 'B'", "t_pkey"],
    ["select max(k) from t", "t_pkey"],
    ["select * from t where u >= 'a' order by u desc limit 9", "t_u_key"],
    ["select * from t order by d limit 9", "t_d_idx"],
    ["select * from t where m = 'A'", "t_m_key"],
    ["select * from t order by lower(k) limit 9", "lowered"],
    ["select * from t where u like 'a%'", "patterns"],
    [`select * from t order by u collate "C" limit 9`, "patterns"],
  ] as const) {
    expect.soft(await plan(sql), sql).toContain(`using ${index}`);
    expect.soft(await plan(sql), sql).not.toContain("Sort");
  }
  for (const where of [`k collate "C" > 'a'`, "k like 'a%'", `m collate "C" = 'a'`, `d collate "sv-x-icu" > 'a'`])
    expect.soft(await plan(`select * from t where ${where}`), where).toContain("Seq Scan");
  // About as long as PostgreSQL allows without compression.
  expect(
    await session.run("create table long (v text unique); insert into long values (repeat('ab', 1350))"),
  ).toContain("INSERT 0 1");
});

it("a copy of a database keeps its locale, and no statement changes or drops it", async () => {
  const server = new MemoryServer();
  const first = await server.connect();
  await first.run("create database shop locale 'sv_SE.utf8'");
  await first.run("create database copy template shop");
  expect(await first.rows("create database other template shop locale 'C'")).toMatch(/^22023 new collation/);
  expect(await first.rows("create database other locale 'xx_XX.UTF-8'")).toMatch(/^0A000 /);
  expect(await first.run("select 'z' < 'ä' collate \"en_US\", 'a' < 'B'")).toEqual(["f|f"]);
  const session = await server.connect(server.server, "copy");
  expect(await session.rows('drop collation "default"')).toMatch(/^42501 /);
  await session.run("drop owned by althing; drop schema public cascade");
  expect(await session.run("select 'z' < 'ä', 'a' < 'B', current_setting('lc_collate')")).toEqual(["t|t|sv_SE.utf8"]);
  expect(await session.run("select count(*) from pg_collation where collname = 'default'")).toEqual(["1"]);
});

it("a function of an ICU column may involve citext, and still matches an index when it is inlined", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`create extension citext; create table t (i text collate "en-x-icu", c citext);
    insert into t values ('A', 'b'); create index on t (lower(i)); set enable_seqscan = off;
    create function folded(x text) returns setof citext language sql as $$ select 'A'::citext $$;
    create function total(a citext, b text) returns int language sql as 'select length(a) + length(b)';
    create function lowered(x text) returns text language sql immutable as 'select lower(x)'`);
  expect(await session.run("select f, total(c, i) from t, folded(i) f")).toEqual(["A|2"]);
  expect(String(await session.run("explain select * from t where lowered(i) = 'a'"))).toContain("t_lower_idx");
});

it("initcap uses Unicode's word boundaries, as PostgreSQL does with ICU", async () => {
  const session = await new MemoryServer().connect();
  const text = `'mc donald''s x_y ßa ﬁn a-b e.g. 1st ΟΣ İI აბ' collate "en-x-icu"`;
  expect(await session.run(`select initcap(${text})`)).toEqual(["Mc Donald's X_y Ssa Fin A-B E.g. 1st Ος İi აბ"]);
});
