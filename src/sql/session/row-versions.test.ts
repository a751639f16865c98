/** `xmin` on each execution path. `row-versions.txt` and `row-versions.slt` in `test/sql/` have PostgreSQL's results. */
// @slow
import { describe, expect, test } from "vitest";
import { countPrograms, openSessions } from "./testing/point-sessions.ts";

const SCHEMA = "create table orders (id int primary key, n int, note text); insert into orders values (1, 7, 'a')";
const READ = "select xmin from orders where id = 1";
const touch = (version: string | undefined): string =>
  `update orders set n = n where id = 1 and xmin = '${version}' returning xmin`;

describe.each(["short", "general"] as const)("on the %s path", (path) => {
  test("row-version/every-update: of two sessions that touch one version, the second changes nothing", async () => {
    const { a, b, waiting } = await openSessions(path, {}, SCHEMA);
    const [version] = await a.run(READ);
    await a.run("begin");
    const returned = await a.run(touch(version));
    const second = await waiting(b, touch(version));
    await a.run("commit");
    expect(await second()).toBe("");
    expect(await b.run(READ)).toEqual(returned);
  });

  test("no version repeats, also after the count has outgrown the header, or the table was rewritten", async () => {
    const { a } = await openSessions(path, {}, SCHEMA);
    const versions = [...(await a.run(READ))];
    const programs = countPrograms();
    for (let i = 0; i < 300; i++) versions.push(...(await a.run(touch(versions.at(-1)))));
    expect(programs() > 250).toBe(path === "short");
    expect(await a.run(READ)).toEqual(versions.slice(-1));
    expect(await a.run("select n, note from orders; select sum(n), max(note) from orders")).toEqual(["7|a", "7|a"]);
    for (const type of ["text", "int"]) await a.run(`alter table orders alter n type ${type} using n::${type}`);
    versions.push(...(await a.run(READ)));
    expect(new Set(versions).size).toBe(302);
  });
});

test("a large scan reads rows with any count of updates", async () => {
  const { a } = await openSessions(undefined, {}, SCHEMA);
  await a.run("insert into orders select i, 1, 'b' from generate_series(2, 5000) i");
  await a.run("update orders set n = n; analyze orders");
  for (let i = 0; i < 40; i++) await a.run(`update orders set n = n where id % 100 = 0 and id > ${100 * i}`);
  expect(await a.run("select sum(n), max(note) from orders where note = 'b'")).toEqual(["4999|b"]);
  expect(await a.run("select count(*) from orders where xmin <> '0' and note = 'b'")).toEqual(["4999"]);
});

test("an ungrouped xmin is named in the error", async () => {
  const { a } = await openSessions(undefined, {}, SCHEMA);
  expect(await a.run("select xmin from orders group by n")).toEqual([
    expect.stringMatching(/^42803 column "orders.xmin"/),
  ]);
});

test.each([
  "merge into orders using (values (1)) s (i) on id = i when matched then update set n = n returning orders.xmin",
  "create table rush () inherits (orders); update orders set n = n returning xmin",
])("%s returns the new version", async (sql) => {
  const { a } = await openSessions(undefined, {}, SCHEMA);
  const [before] = await a.run(READ);
  const returned = (await a.run(sql)).at(-1);
  expect(returned).not.toBe(before);
  expect(await a.run(READ)).toEqual([returned]);
});
