import { expect, test } from "vitest";
import { MemoryServer } from "../session/testing/memory-server.ts";

test.each([
  ["name = 'ÉVA'", 1],
  ["name <> 'ÉVA' and n + 1 = 3", 1],
  ["name = any (array['ÉVA']::citext[])", 1],
  ["name in ('ÉVA', 'BO')", 2],
  ["name not in ('ÉVA', 'CY')", 1],
  ["name in (select 'BO'::citext)", 1],
  ["(name, n) in (select 'BO'::citext, 2)", 1],
  ["(name, n) = ('BO'::citext, 2)", 1],
  ["name between 'B' and 'C' and n > 0", 1],
  ["name in ('BO') or n = 0", 1],
  ["name like 'B%'", 1],
  ["name between 'B' and 'C'", 1],
  ["name not between symmetric 'C' and 'B'", 1],
])("a BEGIN ATOMIC body that is restored without a search path still compares citext in %s", async (where, count) => {
  const session = await new MemoryServer().connect();
  await session.run(`create extension citext; create table people (name citext, n int);
    insert into people values ('éva', 1), ('bo', 2);
    create function touch() returns setof int begin atomic update people set n = n where ${where} returning n; end`);
  await session.run("set search_path = ''");
  const [definition = ""] = await session.run("select pg_get_functiondef('public.touch'::regproc)");
  expect(await session.run(definition)).toEqual(["CREATE FUNCTION"]);
  expect(await session.run("select count(*) from public.touch()")).toEqual([String(count)]);
});

test("a parameter keeps its routine's name, although a table of that name gets another alias", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`create table orders (total int);
    create function orders(minimum int) returns bigint begin atomic
      select count(*) from orders where total > (select avg(total) from orders where total > orders.minimum); end`);
  const [definition = ""] = await session.run("select pg_get_functiondef('orders'::regproc)");
  expect(await session.run(definition)).toEqual(["CREATE FUNCTION"]);
});

test("in the order of pg_dump, a body precedes the keys and triggers that it relies on", async () => {
  const session = await new MemoryServer().connect();
  const created = await session.run(`set check_function_bodies = off;
    create table t (id int not null, n int); create view v as select distinct id from t;
    create function up(i int) returns int begin atomic
      insert into t values (i, 1) on conflict (id) do update set n = t.n + 1 returning n; end;
    create function put(i int) returns int begin atomic insert into v values (i) returning id; end;
    create function narrow() returns setof t begin atomic select id from t; end;
    create function instead() returns trigger language plpgsql as 'begin perform up(new.id); return new; end'`);
  expect(created.slice(-4)).toEqual(Array(4).fill("CREATE FUNCTION"));
  for (const [call, code] of [
    ["up(1)", "42P10"],
    ["put(1)", "55000"],
    ["narrow()", "42P13"],
  ])
    expect(await session.run(`select ${call}`)).toEqual([expect.stringMatching(`^${code} `)]);
  await session.run(`alter table t add primary key (id);
    create trigger instead instead of insert on v for each row execute function instead()`);
  expect(await session.run("select up(1); select put(1); select up(1)")).toEqual(["1", "1", "3"]);
  await session.run("alter table t rename n to m; alter table t rename id to k");
  expect(await session.run("select up(1); select put(2); select k, m from t order by k")).toEqual([
    "4",
    "2",
    "1|4\n2|1",
  ]);
});

test("a type that a built-in one hides is printed with its schema", async () => {
  const session = await new MemoryServer().connect();
  await session.run("create domain text as int");
  expect(await session.run("select pg_typeof('2'::public.text), pg_typeof('2'::text)")).toEqual(["public.text|text"]);
});
