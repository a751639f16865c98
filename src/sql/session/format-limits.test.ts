/** Values and definitions at the limits of the formats in which they are stored or sent. */
import { expect, test } from "vitest";
import { MemoryServer } from "./testing/memory-server.ts";

test.each([0, 2_000_000])("the deepest stored jsonb value can be printed, with a string of %i bytes", async (bytes) => {
  const session = await new MemoryServer().connect();
  const nested = (levels: number): string =>
    `(repeat('{"a":[', ${levels / 2}) || '"' || repeat('x', ${bytes}) || '"' || repeat(']}', ${levels / 2}))::jsonb`;
  await session.run("create table docs (j jsonb)");
  expect(await session.rows(`insert into docs select ${nested(1_002)}`)).toMatch(/^54001 cannot store/);
  await session.run(`insert into docs select ${nested(1_000)}`);
  expect(await session.run("select length(j::text) from docs")).toEqual([String(4_502 + bytes)]);
});

test("dropped columns count towards the limit, so that a column's number cannot wrap", async () => {
  const session = await new MemoryServer().connect();
  const columns = Array.from({ length: 1_599 }, (_, i) => `c${i} int`).join();
  await session.run(`create table wide (k int, ${columns}); alter table wide drop c0`);
  expect(await session.rows("alter table wide add z int")).toMatch(/^54011 /);
});

test.each(["before 'z'", "after 'a'", "after 'LAST'"])("many enum labels can be added %s", async (place) => {
  const session = await new MemoryServer().connect();
  await session.run("create type e as enum ('a', 'z')");
  const labels = Array.from({ length: 100 }, (_, i) => `v${i}`);
  for (const [i, label] of labels.entries())
    await session.run(`alter type e add value '${label}' ${place.replace("LAST", labels[i - 1] ?? "a")}`);
  const expected = place === "after 'a'" ? labels.toReversed() : labels;
  expect(await session.run("select enum_range(null::e)")).toEqual([`{a,${expected.join()},z}`]);
});

test.each([
  ["RETURNING", `insert into t values (2) returning ${"1,".repeat(1_664)}1`, /^54011 /],
  ["a zone", "select timetz '12:00+00' at time zone interval '1193047 hours'", /^22009 /],
  ["an appended array", "select '[2147483646:2147483646]={1}'::int[] || 2", /^54000 /],
  ["a concatenated array", "select '[2147483646:2147483646]={1}'::int[] || array[2]", /^54000 /],
])("%s cannot exceed its binary format", async (_, query, expected) => {
  const session = await new MemoryServer().connect();
  await session.run("create table t (k int)");
  expect(await session.rows(query)).toMatch(expected);
});

const PARTITIONED = "create table p (a int) partition by list (a); create table c partition of p for values in (1)";

test.each([
  [`${PARTITIONED}; create table u (r c primary key)`, "alter table p add b int", /^0A000 .* uses its row type/],
  [`${PARTITIONED}; create index on c ((c is null))`, "alter table p add b int", /^0A000 .* uses its row type/],
  [PARTITIONED, "alter table p add x c", /^42P16 .* member of itself/],
  ["create table t (a int)", "alter table t alter a type t[] using null", /^42P16 .* member of itself/],
  ["create table t (a int)", "alter table t alter a type record using row(1)", /^42P16 .* pseudo-type/],
  ["select", "create table p (a int) partition by list ((array[row(a)]))", /^42P16 .* pseudo-type/],
  [
    "create table u (i int primary key)",
    "insert into u select (lag(x, 1, y) over ()).a from (select 1 as a) x, (select 'abc'::text as a) y",
    /^42703 /,
  ],
  [
    `${PARTITIONED}; create table d partition of p default; insert into p values (1);
      create publication updates for table p with (publish = 'update')`,
    "update p set a = 2",
    /^55000 cannot update/,
  ],
  [
    "create table u (i int)",
    `with recursive r (n, x, i) as (select 1, row(1), 0
      union all select n + 1, row('abc'::text), (x).f1 from r where n < 3) insert into u select i from r`,
    /^42703 /,
  ],
  ["set time zone 17", "create table t (a timetz default '12:00')", /^22009 /],
  ["create temp table t ()", "alter schema pg_temp rename to lasting", /^0A000 /],
])("after %s, %s is rejected", async (schema, change, expected) => {
  const session = await new MemoryServer().connect();
  await session.run(schema);
  expect(await session.rows(change)).toMatch(expected);
});

test("a column definition list and an aggregate's initial state let no invalid value in", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`create domain pos as int;
    create function same(s pos, i int) returns pos language sql as 'select s';
    create aggregate negative(int) (sfunc = same, stype = pos, initcond = '-1');
    alter domain pos add check (value > 0)`);
  expect(await session.run("select negative(1)")).toEqual([expect.stringMatching(/^23514 /)]);
  const unnested = "select v from unnest(array[row('abc'::varchar)]) as (v varchar(2))";
  expect(await session.run(unnested)).toEqual([expect.stringMatching(/^22001 /)]);
});

test("a default can be read although the offset of its session's time zone is not valid input", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`set time zone 17; create table t (a timestamptz default '2020-01-01',
    b timestamptz[] default '{2020-01-01}', c interval default '-9223372036854775808 microseconds')`);
  await session.run("set time zone utc");
  expect(await session.run("insert into t default values returning *")).toEqual([
    '2019-12-31 07:00:00+00|{"2019-12-31 07:00:00+00"}|-2562047788:00:54.775808',
  ]);
});
