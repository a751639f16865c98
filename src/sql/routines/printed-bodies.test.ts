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
