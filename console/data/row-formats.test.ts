/** Exported rows, and plans. */
import { expect, test } from "vitest";
import { planOf } from "./query-plan.ts";
import { type ExportFormat, rowWriter } from "./row-formats.ts";

function written(format: ExportFormat, type: string, values: readonly (string | null)[], name = "v"): string {
  const writer = rowWriter(format, [{ name, type }]);
  return writer.head + values.map((value) => writer.rows([[value]])).join("") + writer.tail;
}

test("console/no-formulas: names and texts get an apostrophe, and numbers do not", () => {
  const formulas = ["=1+1", "+49 30", "-a", "@SUM(A1)", "\t1", " =1", '=A("x")'];
  expect(written("csv", "text", [...formulas, "-5", "a;=1"], "=n").split("\r\n")).toEqual([
    ...[`\ufeff"'=n"`, `"'=1+1"`, `"'+49 30"`, `"'-a"`, `"'@SUM(A1)"`, `"'\t1"`, `"' =1"`, `"'=A(""x"")"`],
    ...["-5", '"a;=1"', ""],
  ]);
  expect(written("csv", "double precision", ["-1e-07", "-Infinity"])).toBe("\ufeffv\r\n-1e-07\r\n-Infinity\r\n");
});

test("in CSV, NULL differs from an empty text", () => {
  expect(written("csv", "text", [null, "", "\\."])).toBe('\ufeffv\r\n\r\n""\r\n"\\."\r\n');
});

test.each([
  ["bigint", "9223372036854775807", "9223372036854775807"],
  ["numeric(30,2)", "1234567890123456789012.50", "1234567890123456789012.50"],
  ["numeric", "NaN", '"NaN"'],
  ["boolean", "f", "false"],
  ["json", '{"a": 1.0, "a": 2}', '{"a": 1.0, "a": 2}'],
  ["text", "=1", '"=1"'],
  ["bytea", "\\x00ff", '"\\\\x00ff"'],
  ["integer[]", "{{1,NULL},{3,4}}", "[[1,null],[3,4]]"],
  ["integer[]", "[0:1]={1,2}", '"[0:1]={1,2}"'],
  ["text[]", '{a,"NULL","b,\\"}",""}', '["a","NULL","b,\\"}",""]'],
  ["jsonb[]", '{"{\\"a\\": 1}",2}', '[{"a": 1},2]'],
  ["text", null, "null"],
])("JSON keeps the %s %s", (type, text, json) => {
  expect(written("json", type, [text, text])).toBe(`[\n  {"v": ${json}},\n  {"v": ${json}}\n]\n`);
});

test("a step's own time excludes all loops of its inputs", () => {
  const inner = { "Node Type": "Index Scan", "Actual Total Time": 0.5, "Actual Loops": 10, Filter: "(a > 1)" };
  const Plan = { "Node Type": "Nested Loop", "Actual Total Time": 8, "Actual Loops": 1, Plans: [inner] };
  const result = { columns: [{ name: "QUERY PLAN", type: "json" }], isTruncated: false, tag: "EXPLAIN" };
  expect(planOf({ ...result, rows: [[JSON.stringify([{ Plan }])]] })?.steps).toMatchObject([
    { depth: 0, ownMs: 3, totalMs: 8 },
    { depth: 1, ownMs: 5, details: ["Filter: (a > 1)"] },
  ]);
  expect(planOf({ ...result, rows: [["Seq Scan on t"]] })).toBeUndefined();
});
