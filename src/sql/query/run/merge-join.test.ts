/** A merge join gives the rows of a hash join, which `+ 0` forces, and needs next to no memory. */
// @slow
import { beforeAll, expect, it } from "vitest";
import { loadParser } from "../../syntax/parse-statement.ts";
import type { OperatorPlan } from "../plan-query.ts";
import { MemoryTables, type TableDefinition } from "../testing/memory-tables.ts";
import { planText, runQuery } from "../testing/run-query.ts";
import type { Operator } from "./operator.ts";

beforeAll(loadParser);

/** Keys with gaps, and up to `each` rows for one of them. */
const table = (name: string, step: number, each: number): TableDefinition => ({
  name,
  columns: [
    ["a", "integer"],
    ["b", "integer"],
    ["c", "integer"],
  ],
  primaryKey: ["a", "b"],
  rows: Array.from({ length: 1500 }, (_, i) => [
    String(Math.floor(i / each) * step - 100),
    String(i % each),
    i % 7 === 0 ? null : String(i % 5),
  ]),
});
const tables = new MemoryTables([table("l", 2, 2), table("r", 3, 4)]);
const titlesOf = ({ info }: Operator): readonly string[] => [info.title, ...info.inputs.flatMap(titlesOf)];

it.each([
  "SELECT * FROM l JOIN r ON l.a = r.a",
  "SELECT * FROM l JOIN r ON l.a = r.a AND l.b = r.b",
  "SELECT * FROM l LEFT JOIN r ON l.a = r.a AND l.c < r.c",
  "SELECT * FROM r LEFT JOIN l ON l.a = r.a",
  "SELECT l.a FROM l LEFT JOIN r ON l.a = r.a ORDER BY l.a",
  "SELECT * FROM l WHERE EXISTS (SELECT FROM r WHERE l.a = r.a AND l.c <> r.c)",
  "SELECT * FROM l WHERE NOT EXISTS (SELECT FROM r WHERE l.a = r.a)",
])("%s", async (sql) => {
  const { operator } = planText(tables, sql) as OperatorPlan;
  expect(titlesOf(operator).join()).toContain("Merge");
  const lines = async (text: string, memoryBytesMax: number): Promise<readonly string[]> => {
    const all = (await runQuery(tables, text, undefined, { memoryBytesMax })).rows.map((row) => row.join());
    return sql.includes("ORDER BY") ? all : all.sort();
  };
  expect(await lines(sql, 1000)).toEqual(await lines(sql.replace("l.a = r.a", "l.a + 0 = r.a + 0"), 2 ** 26));
});
