import { expect, it } from "vitest";
import { MemoryServer } from "./testing/memory-server.ts";

it("a hash index accepts values of any length, and serves only their equality", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`create function long(n int) returns text immutable return repeat('x', 7000 * n * n) || n;
    create table pages (id int primary key, url text, body jsonb);
    insert into pages select g, long(g), to_jsonb(long(g)) from generate_series(0, 3) g;
    create index on pages using hash (url); create index on pages using hash (body)`);
  expect(await session.run("insert into pages values (4, long(4), '1'), (5, long(4) || 'y', '1')")).toEqual([
    "INSERT 0 2",
  ]);
  for (const [where, ids] of [
    ["url = long(1)", ["1"]],
    ["url = long(4)", ["4"]], // 5 has the same digest
    ["url in ('0', long(2), long(4) || 'y')", ["0", "2", "5"]],
    ["body = to_jsonb(long(3))", ["3"]],
  ] as const) {
    const query = `select id from pages where ${where}`;
    expect(await session.run(`${query} order by id + 0`), where).toEqual([ids.join("\n")]);
    expect(String(await session.run(`explain ${query}`)), where).toMatch(/using pages_(url|body)_idx/);
  }
  expect(await session.run("select id from pages where url > long(2) order by url limit 9")).toEqual(["3\n4\n5"]);
  await session.run("update pages set url = long(2) where id = 1; delete from pages where id = 2");
  await session.run("alter table pages alter url type varchar using url || ''");
  expect(await session.run("select id from pages where url in (long(1), long(2))")).toEqual(["1"]);
});
