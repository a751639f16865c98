/** Parquet in jobs: splits, conditions and output rows inline, and whole jobs in real processes compared with DuckDB. */
// @slow
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { DuckDBInstance } from "@duckdb/node-api";
import { expect, onTestFinished, test } from "vitest";
import { concatBytes } from "../base/bytes.ts";
import type { ColumnType } from "../formats/columns.ts";
import { fileOf, rowsOf } from "../formats/testing/parquet-files.ts";
import { sourceOfBytes } from "../mapreduce/formats/format.ts";
import { job, run } from "../mapreduce.ts";
import {
  type ParquetBatch,
  type ParquetOptions,
  type ParquetOutputOptions,
  parquet,
  parquetBatches,
  parquetOutput,
} from "./parquet-formats.ts";
import { runJobFile } from "./run-job.ts";

const days = Array.from({ length: 100 }, (_, i) => [i, i % 10 === 0 ? null : `2026-01-${10 + (i % 20)}`]);
const file = fileOf(
  [
    { name: "n", type: { type: "int64" } },
    { name: "día", type: { type: "date" } },
  ],
  days,
  { rowGroupBytes: 300 },
);

async function scanned(
  options: ParquetOptions,
  splitBytes = file.length,
  path = "f",
  bytes = file,
  inputOf: typeof parquet | typeof parquetBatches = parquet,
): Promise<readonly unknown[]> {
  const records: unknown[] = [];
  const sink = { record: (record: unknown) => void records.push(record), bad: () => undefined };
  for (let start = 0; start < bytes.length; start += splitBytes) {
    const range = { start, end: start + splitBytes };
    const { columnar } = inputOf([], options).format;
    for await (const _ of columnar?.scan(sourceOfBytes(path, bytes), range, sink, { row: 0 }) ?? []);
  }
  return records;
}

test("job-input/row-group-ownership each row is read once, wherever the splits begin", async () => {
  for (const size of [4, 333, file.length])
    expect(await scanned({}, size)).toEqual(days.map(([n, día]) => ({ n, día })));
});

test("where selects rows by columns that are not read, and by directories", async () => {
  const where = { día: { gt: "2026-01-27" }, n: { lte: 38 }, k: 7 };
  expect(await scanned({ columns: ["n"], where }, 500, "k=07/f")).toEqual([18, 19, 38].map((n) => ({ n, k: "07" })));
  expect(await scanned({ where }, 500, "k=8/f")).toEqual([]);
  await expect(scanned({ where })).rejects.toThrow('it has no column "k"; choose from n, día');
  await expect(scanned({ where: { día: 5 } })).rejects.toThrow("of type date cannot be compared with the number 5");
});

test("parquetBatches() has the rows of parquet() in plain arrays", async () => {
  const doubles = fileOf([{ name: "n", type: { type: "double" } }], [[0.5], [2]]);
  expect(await scanned({}, doubles.length, "f", doubles, parquetBatches)).toStrictEqual([
    { rowCount: 2, columns: { n: [0.5, 2] } },
  ]);
  for (const options of [{}, { columns: ["n"], where: { día: { gt: "2026-01-27" } } }, { columns: [] }]) {
    const batches = (await scanned(options, 333, "k=7/f", file, parquetBatches)) as readonly ParquetBatch<object>[];
    const rows = batches.flatMap(({ rowCount, columns }) =>
      Array.from({ length: rowCount }, (_, row) =>
        Object.fromEntries(Object.entries<readonly unknown[]>(columns).map(([name, values]) => [name, values[row]])),
      ),
    );
    expect(rows).toEqual(await scanned(options, 333, "k=7/f"));
    expect(batches.every(({ rowCount }) => rowCount > 0)).toBe(true);
  }
});

test("where compares a directory by value, and also applies to a column that the file has too", async () => {
  const countOf = async (where: ParquetOptions["where"] & object, path: string): Promise<number> =>
    (await scanned({ where }, file.length, path)).length;
  const noon = "at=2026-01-31 12%3A00%3A00.000000/f";
  expect(await countOf({ at: { gte: "2026-01-31T12:00:00" } }, noon)).toBe(100);
  expect(await countOf({ at: { lt: "2026-01-31T01:00:00" } }, noon)).toBe(0);
  expect(await countOf({ paid: true }, "paid=True/f")).toBe(100);
  expect(await countOf({ k: 0 }, "k=/f")).toBe(0);
  expect(await countOf({ n: { lt: 10 } }, "n=0/f")).toBe(10);
});

const decimal = { type: "decimal", precision: 5, scale: 2 } as const;
const uuid = "abcdef00-0000-4000-8000-000000000000";

test.each<readonly [ColumnType, string, NonNullable<ParquetOptions["where"]>, number]>([
  [decimal, "10.00", { x: { gte: "9.50" } }, 1],
  [decimal, "10.00", { x: "10" }, 1],
  [decimal, "10.00", { x: { lt: "9.50" } }, 0],
  [{ type: "time" }, "12:00:00.500", { x: "12:00:00.5" }, 1],
  [{ type: "uuid" }, uuid, { x: uuid.toUpperCase() }, 1],
  [{ type: "string" }, "10.00", { x: { gte: "9.50" } }, 0],
  [{ type: "string" }, "10.00", { x: { lt: "9.50" } }, 1],
])("where compares a directory as the file's column: %j %s %j", async (type, text, where, count) => {
  const bytes = fileOf([{ name: "x", type }], [[text]]);
  expect(await scanned({ where }, bytes.length, `x=${text}/f`, bytes)).toHaveLength(count);
});

test("a directory without such a column is text, and is not opened if no type would match", async () => {
  expect(await scanned({ where: { x: "1.1" } }, file.length, "x=1.10/f")).toEqual([]);
  expect(await scanned({ where: { x: "1.2" } }, 99, "x=1.10/f", new Uint8Array(99))).toEqual([]);
});

test("where compares a float exactly, as map would", async () => {
  const bytes = fileOf([{ name: "x", type: { type: "float" } }], [[0.1]]);
  expect(await scanned({ where: { x: 0.1 } }, bytes.length, "f", bytes)).toEqual([]);
  const x = Math.fround(0.1);
  expect(await scanned({ where: { x } }, bytes.length, "f", bytes)).toEqual([{ x }]);
});

test("inline, an async map reads Parquet, and an error names the row", async () => {
  const copy = job({
    input: parquet<{ readonly n: number }>(),
    async map({ n }, emit) {
      if ((await Promise.resolve(n)) === 77) throw new Error("no");
      emit("n", n);
    },
    output: parquetOutput(undefined, { columns: { name: "string", n: "int32" } }),
    badRecords: { max: 1 },
  });
  const { records, badRecords } = await run(copy, { inline: true, input: file });
  expect(records).toHaveLength(99);
  expect(badRecords).toMatchObject([{ offset: 77 }]);
});

const zeros = [0, -0, 0, 0, 0, 0, 0, 0].map((x) => ({ s: "é", x }));

test.each<readonly [ParquetOutputOptions["columns"], unknown, unknown, readonly unknown[] | string]>([
  [{ a: "string", b: "int32", c: "int32" }, "é", [1, null], ["é", 1, null]],
  [{ a: "string", b: "int32", c: "int32" }, ["é", 1], { c: 2 }, ["é", 1, 2]],
  [{ a: "string", b: "decimal(4,2)" }, null, { b: 1.5 }, [null, "1.50"]],
  [{ a: "timestamptz" }, { a: new Date(1) }, undefined, ["1970-01-01T00:00:00.001Z"]],
  [{ a: "string", b: ["int32"] }, "é", [1, 2], ["é", [1, 2]]],
  [{ a: "string", b: { x: "double" } }, "é", { x: 1 }, ["é", { x: 1 }]],
  [{ a: "string", b: "json" }, "é", { x: 1 }, ["é", '{"x":1}']],
  [{ a: ["double"] }, null, { a: [0, -0, 0, 0, 0, 0, 0, 0] }, [[0, -0, 0, 0, 0, 0, 0, 0]]],
  [{ a: [{ s: "string", x: "float" }] }, null, { a: zeros }, [zeros]],
  [{ a: "int32", 2024: "int32" }, null, { a: 7, 2024: 100 }, [100, 7]],
  [{ a: "int32", 2024: "int32" }, 7, 100, 'Cannot fill columns by position, because the name "2024" is a number'],
  [{ a: "string" }, "\ud83e", null, 'to the column "a" of type string'],
  [{ a: "string" }, "é", 1, "Cannot write a row of 2 values"],
  [{ a: "string" }, null, { b: 1 }, 'Cannot write the property "b"'],
  [{ a: "json" }, null, { a: "hello" }, 'Cannot write "hello" as the text of a JSON column'],
  [{ a: { x: "double" } }, null, { a: new Map([["x", 1]]) }, 'Cannot write an object to the column "a"'],
])("parquetOutput() with %j takes the key %j and the value %j", async (columns, key, value, expected) => {
  const parts: Uint8Array[] = [];
  const encoder = (await parquetOutput(undefined, { columns }).loadEncoder?.())?.((bytes) => void parts.push(bytes));
  if (typeof expected === "string") return expect(() => encoder?.write(key, value)).toThrow(expected);
  encoder?.write(key, value);
  encoder?.finish();
  expect(await rowsOf(concatBytes(parts))).toEqual([expected]);
});

test("wrong options are rejected when the job is defined", () => {
  const invalid: unknown = expect.objectContaining({ code: "REQUEST_INVALID" });
  for (const options of [
    { column: [] },
    { columns: "a" },
    { where: { a: null } },
    { where: { a: { eq: 1 } } },
    { where: { a: {} } },
  ])
    expect(() => parquet([], options as never)).toThrow(invalid);
  expect(() => parquet({ columns: ["a"] } as never)).toThrow("the options come second, as in parquet(undefined, {");
  expect(() => parquet([], { where: { a: ["x"] } } as never)).toThrow("no test for null or a list; filter in `map`");
  for (const options of [
    undefined,
    { columns: {} },
    { columns: { a: "text" } },
    { columns: { a: "date" }, compression: "lzo" },
  ])
    expect(() => parquetOutput("out", options as never)).toThrow(invalid);
});

test("a job over DuckDB's partitioned files equals DuckDB's query, and has no output after bad input", {
  timeout: 180_000,
}, async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-parquet-job-"));
  const duckdb = await DuckDBInstance.create(":memory:", { threads: "1" });
  const connection = await duckdb.connect();
  onTestFinished(async () => {
    connection.closeSync();
    duckdb.closeSync();
    await rm(directory, { recursive: true });
  });
  const [input, output] = [join(directory, "sales"), join(directory, "sums")];
  const program = fileURLToPath(new URL("./testing/parquet-job.ts", import.meta.url));
  const start = (): Promise<unknown> =>
    runJobFile(program, { input, output, executors: 1, partitions: 2, splitMb: 0.1 });
  await connection.run(`CREATE TABLE t AS SELECT i AS id, 'Zürich ' || i % 7 AS city, i % 999 AS cents, md5(i::VARCHAR) AS receipt,
    2024 + i % 3 AS year FROM range(60000) r(i); COPY t TO '${input}' (FORMAT parquet, PARTITION_BY year, ROW_GROUP_SIZE 4096)`);
  await writeFile(join(input, "year=2024/broken.parquet"), "never opened");
  await start();
  const rows = async (query: string): Promise<unknown> => (await connection.runAndReadAll(query)).getRows();
  expect(await rows(`FROM '${output}/*.parquet'`)).toEqual(
    await rows(
      "SELECT year::VARCHAR, city, sum(cents)::BIGINT FROM t WHERE year >= 2025 AND id < 50000 GROUP BY ALL ORDER BY ALL",
    ),
  );
  await rm(output, { recursive: true });

  const other = join(input, "year=2027/other.parquet");
  await mkdir(join(input, "year=2027"));
  await connection.run(`COPY (SELECT 1::BIGINT AS id, 'Köln' AS city, '5' AS cents) TO '${other}'`);
  await expect(start()).rejects.toThrow(
    /other.parquet: its column "cents" is string, and in .*year=2025.* it is int64; read these/,
  );
  await writeFile(other, (await readFile(other)).subarray(0, 100));
  await expect(start()).rejects.toThrow(
    /other.parquet at byte 92: it does not end with a Parquet footer; .* write it again/,
  );
  expect(existsSync(output)).toBe(false);
});
