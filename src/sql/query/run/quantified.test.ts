/** `= ANY` and `<> ALL` over a long array. The work that they charge is counted. */
import { beforeAll, expect, it, vi } from "vitest";
import { loadParser } from "../../syntax/parse-statement.ts";
import { SqlArray } from "../../values/sql-value.ts";
import { testEnvironment } from "../../values/testing/test-environment.ts";
import { loopOptions } from "../loops/loop-options.ts";
import { MemoryTables } from "../testing/memory-tables.ts";
import { runQuery } from "../testing/run-query.ts";

beforeAll(loadParser);

const ROWS = 400;
const numbers = Array.from({ length: ROWS }, (_, i) => i);
const columns = [
  ["n", "integer"],
  ["big", "bigint"],
] as const;
const tables = new MemoryTables([{ name: "t", columns, rows: numbers.map((i) => [String(i), String(i)]) }]);
const evens = new SqlArray(numbers.map((i) => 2 * i));

/** The numbers of rows for which each test is true and null. */
it.each([
  ["n = ANY (ARRAY(SELECT 2 * n FROM t))", "200,0"],
  ["n = ANY (ARRAY(SELECT 2 * big FROM t))", "200,0"],
  ["n::text <> ALL (ARRAY(SELECT nullif(2 * n, 0)::text FROM t))", "0,201"],
  ["nullif(n, 7) = ANY ((SELECT array_agg(2 * n) FROM t)::int[])", "200,1"],
  ["big <> ALL ($1::int[])", "200,0"],
  ["big + 4294967296 = ANY ($1::int[])", "0,0"],
])("%s does not search the array for each row", async (test, counts) => {
  const environment = testEnvironment();
  const spend = vi.spyOn(environment.budget, "spend");
  const sql = `SELECT sum((x IS TRUE)::int), sum((x IS NULL)::int) FROM (SELECT ${test} x FROM t OFFSET 0) s`;
  expect((await runQuery(tables, sql, [evens], { environment, loops: loopOptions.off })).rows.join()).toBe(counts);
  expect(spend.mock.calls.length).toBeLessThan(30 * ROWS);
});

it("a hashed array is replaced when the next one differs", async () => {
  const sql = `SELECT o.n, (SELECT count(*) FILTER (WHERE t.n = ANY (o.list)) FROM t)
    FROM (SELECT n, ARRAY(SELECT i.n FROM t i WHERE i.n >= 100 * t.n) list FROM t WHERE n < 5 OFFSET 0) o ORDER BY 1`;
  expect((await runQuery(tables, sql)).rows.join(" ")).toBe("0,400 1,300 2,200 3,100 4,0");
});
