import { runInThisContext } from "node:vm";
import { assert, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { WHOLE_FILE } from "../../formats/text/record-reader.ts";
import { sum } from "../aggregates.ts";
import { csv } from "../formats/csv.ts";
import type { Projection } from "../formats/format.ts";
import { jsonl } from "../formats/jsonl.ts";
import { runInline } from "../inline.ts";
import { job } from "../job.ts";
import { readProperties } from "./read-properties.ts";

const functionOf = (source: string): unknown => runInThisContext(`(${source})`);

test.for([
  ['(row, emit) => emit(row.city, Number(row["net price"]))', ["city", "net price"]],
  ["function named($r   , emit) { emit($r?.größe, $r\n.b.length, $rows, $r?.['c']) }", ["größe", "b", "c"]],
  ["{ map(row, emit) { const { a, b: c } = row; emit(a, c + row.d) } }.map", ["a", "b", "d"]],
  ['({ a, "b c": d, e = "0", }, emit) => emit(a, d + e)', ["a", "b c", "e"]],
  ['(_, emit) => emit("rows", 1)', []],
] as const)("map/unread-properties %s reads only its names", ([source, names]) => {
  expect(readProperties(functionOf(source))).toEqual(new Set(names));
});

test.for([
  "(row, emit) => emit(row.a, row)",
  "(row, emit) => emit(row.a, { ...row })",
  "(row, emit) => emit(row[column], 1)",
  '(row, emit) => emit(row["a" + b], 1)',
  '(row, emit) => emit("a" in row, 1)',
  "(row, emit) => { for (const name in row) emit(name, 1) }",
  "(row, emit) => emit(row.hasOwnProperty.length, 1)",
  "(row, emit) => emit(row.method(), 1)",
  "(row, emit) => { const { a, ...rest } = row; }",
  "(row, emit) => { kept = // const { a } =\n row; }",
  "(row, emit) => { kept = { a } = row; }",
  "(row, emit, context = row) => emit(row.a, context.b)",
  "(row, emit) => emit(r\\u006fw.a, 1)",
  '(row, emit) => emit(eval("r" + "ow"), 1)',
  "function (row, emit) { emit(arguments[0].a, 1) }",
  "({ a, ...rest }, emit) => emit(a, rest)",
  "({ [column]: a }, emit) => emit(a, 1)",
  "([a], emit) => emit(a, 1)",
  "(...all) => all[1](all[0].a, 1)",
  "((row, emit) => emit(row.a, 1)).bind(undefined)",
])("map/unread-properties %s may read any", (source) => {
  expect(readProperties(functionOf(source))).toBeUndefined();
});

const sales = 'Day,City,note,cents\n2026-01-31,"Zürich, ""Nord""",a,5\n2026-02-01,São Paulo,b,7\n';

test("csv() omits the other columns, and has them for a message", () => {
  const projection: Projection = { names: new Set(["city", "year"]) };
  const seen: unknown[] = [];
  const sink = {
    record: (row: object) => void seen.push({ ...row }, { ...(projection.whole?.() as object) }),
    bad() {},
  };
  const options = { path: "year=2026/f", recordBytesMax: 999, head: new Uint8Array(0), projection };
  const reader = csv().format.open(WHOLE_FILE, sink, options);
  reader.push(utf8(sales));
  reader.end();
  expect(seen.slice(2)).toEqual([
    { City: "São Paulo", year: "2026" },
    { Day: "2026-02-01", City: "São Paulo", note: "b", cents: "7", year: "2026" },
  ]);
});

test("map/unread-properties a bad record is the same whichever columns the map reads", () => {
  const { records, badRecords } = runInline(
    job({
      input: csv(),
      map(row, emit) {
        if (row["cents"] === "9") throw new Error("nine");
        emit(row["city"] ?? "", Number(row["cents"]));
      },
      reduce: sum(),
      badRecords: { max: 2 },
    }),
    { input: `${sales}${"2026-02-02,Łódź,c,1\n".repeat(5_000)}never,Bern,d,1\n2026-02-03,Bern,e,9\n` },
  );
  expect(records).toEqual([
    ["São Paulo", 7],
    ['Zürich, "Nord"', 5],
    ["Łódź", 5_000],
  ]);
  expect(badRecords.map(({ record }) => record)).toEqual([
    "never,Bern,d,1",
    '{"Day":"2026-02-03","City":"Bern","note":"e","cents":"9"}',
  ]);
});

test("map/unread-properties jsonl() gives the same results whichever members the map reads", () => {
  type Sale = { readonly city?: string; readonly cents: number };
  const input = ['{"city":"Zürich","cents":5,"more":[1]}', "", '{"cents":7}', '{"city":"Bern","more":[1,]}', "null"]
    .concat('{"c\\u0069ty":"Z\\u00fcrich","cents":1.5}', '{"city":"Bern","cents":"9","id":9007199254740993}', "")
    .join("\r\n");
  const resultOf = (map: (row: Sale, emit: (city: string, cents: number) => void) => void): unknown => {
    const { text, badRecords } = runInline(job({ input: jsonl<Sale>(), map, reduce: sum(), badRecords: { max: 3 } }), {
      input,
    });
    return { text, badRecords: badRecords.map(({ offset, record }) => [offset, record]) };
  };
  const cityOf = (row: Sale): string => row.city ?? "none";
  const centsOf = (row: Sale): number => (typeof row.cents === "number" ? row.cents : assert.fail("text"));
  const found = resultOf((row, emit) =>
    emit(row.city ?? "none", typeof row.cents === "number" ? row.cents : assert.fail("text")),
  );
  expect(found).toEqual(resultOf((row, emit) => emit(cityOf(row), centsOf(row))));
  expect(found).toMatchObject({ text: "Zürich\t6.5\nnone\t7\n", badRecords: { length: 3 } });
});

test("jsonl() omits the other members, and takes an absent one from a directory", () => {
  const seen: unknown[] = [];
  const sink = { record: (row: unknown) => void seen.push(row), bad() {} };
  const projection = { names: new Set(["year"]) };
  const options = { path: "year=2026/f", recordBytesMax: 999, head: new Uint8Array(0), projection };
  const reader = jsonl().format.open(WHOLE_FILE, sink, options);
  reader.push(utf8('{"a":1}\n{"a":2,"year":null}\n'));
  reader.end();
  expect(seen).toEqual([{ year: "2026" }, { year: null }]);
});

test("map/unread-properties rows that a map keeps are whole, and stay as they were", () => {
  const kept: object[] = [];
  runInline(job({ input: csv(), map: (row, emit) => emit(row["city"] ?? "", kept.push(row)) }), { input: sales });
  expect(kept.map((row) => Object.values(row).join("|"))).toEqual([
    '2026-01-31|Zürich, "Nord"|a|5',
    "2026-02-01|São Paulo|b|7",
  ]);
});
