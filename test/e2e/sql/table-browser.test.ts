/** The statements of the console's table browser, run by SQL in memory. */
import { expect, test } from "vitest";
import * as browser from "../../../console/data/table-sql.ts";
import type { RelationOutline } from "../../../src/sql/contract/outline.ts";
import { MemoryServer } from "../../../src/sql/session/testing/memory-server.ts";

const memory = new MemoryServer();
const session = await memory.connect();
await session.run(`create type pair as (a int, b text);
  create table keyed ("Tenant" int, "a ""b" text, n real, p pair, primary key ("Tenant", "a ""b"));
  insert into keyed select g % 3, chr(39) || g || chr(92), nullif(g % 4, 0) / 10.0, (g % 2, 'x')::pair
    from generate_series(1, 14) g;
  create table keyless as table keyed; insert into keyless table keyed;
  create table parted (id int primary key, n int) partition by hash (id);
  create table part0 partition of parted for values with (modulus 2, remainder 0);
  create table part1 partition of parted for values with (modulus 2, remainder 1);
  insert into parted select g, nullif(g % 3, 0) from generate_series(1, 14) g`);
const relations = await memory.until(memory.server.outline("althing"));
const relationOf = (name: string): RelationOutline => relations.find((one) => one.name === name) ?? expect.fail(name);

async function rowsOf(text: string): Promise<readonly (readonly (string | null)[])[]> {
  const rows = await session.rows(text);
  return typeof rows === "string" ? expect.fail(`${text}: ${rows}`) : rows;
}

async function pageOf(relation: RelationOutline, selection: browser.Selection, start: browser.PageStart) {
  const rows = await rowsOf(browser.pageQuery(relation, selection, start, 3));
  const columns = (rows[0] ?? []).map(() => ({ name: "", type: "" }));
  return browser.rowsOf(relation, { columns, rows, isTruncated: false, tag: "" });
}

test.each(["keyed", "keyless", "parted"])("console/page-by-key: the pages of %s have each row once", async (name) => {
  const relation = relationOf(name);
  const sorts = relation.columns.flatMap((one) => [false, true].map((it) => ({ column: one.name, isDescending: it })));
  for (const sort of [undefined, ...sorts]) {
    const selection = { filters: [], sort };
    const found: (readonly (string | null)[])[] = [];
    let start: browser.PageStart = { skip: 0 };
    for (
      let rows = await pageOf(relation, selection, start);
      rows.length > 0;
      rows = await pageOf(relation, selection, start)
    ) {
      found.push(...rows.map(({ values }) => values));
      start = browser.nextStart(relation, sort, start, rows);
    }
    expect(found.length).toBeGreaterThan(10);
    expect(found, JSON.stringify(sort)).toEqual(await rowsOf(browser.selectionQuery(relation, selection)));
    expect(start.skip === 0).toBe(name !== "keyless" && sort?.column !== "p");
  }
});

test("a page of a table in key order or storage order needs no sort", async () => {
  for (const relation of [relationOf("keyed"), relationOf("keyless")]) {
    const all = { filters: [], sort: undefined };
    const start = browser.nextStart(relation, undefined, { skip: 0 }, await pageOf(relation, all, { skip: 0 }));
    const plan = (await rowsOf(`explain ${browser.pageQuery(relation, all, start, 3)}`)).join();
    expect([plan.includes("Sort"), plan.includes("Index Cond")]).toEqual([false, relation.name === "keyed"]);
  }
});

test.each([
  [['a "b', "=", "'3\\"], 1],
  [['a "b', "contains", "%"], 0],
  [['a "b', "contains", "4\\"], 2],
  [["n", "≠", "0.1"], 10],
  [["n", "is null", ""], 3],
  [["n", "≥", "0.2"], 7],
] as const)("the filter %j matches %i rows", async (filter, count) => {
  const query = browser.selectionQuery(relationOf("keyed"), { filters: [filter], sort: undefined });
  expect(await rowsOf(query)).toHaveLength(count);
});

test("a link cannot add an operator", () => {
  expect(browser.parseFilters('[["n","=1; drop table keyed; --","1"]]')).toBeUndefined();
});

test.each(["keyed", "keyless", "parted"])(
  "console/row-as-seen: a row of %s is changed only as it was read",
  async (name) => {
    const relation = relationOf(name);
    const first = async (): Promise<browser.BrowsedRow> =>
      (await pageOf(relation, { filters: [], sort: undefined }, { skip: 0 }))[0] ?? expect.fail();
    const change = (row: browser.BrowsedRow, n?: string): string =>
      browser.changeText(relation, row, n === undefined ? undefined : new Map([["n", n]]));
    const seen = await first();
    const other = await memory.connect();
    await other.run(`begin; ${change(seen, "7")}`);
    const waiting = session.start(change(seen, "8"));
    await memory.cluster.pass(50);
    await other.run("commit");
    expect((await memory.until(waiting))[0]).toBe("UPDATE 0");
    expect((await session.run(change(seen)))[0]).toBe("DELETE 0");
    expect((await first()).values).toContain("7");
    expect((await session.run(change(await first())))[0]).toBe("DELETE 1");
  },
);
