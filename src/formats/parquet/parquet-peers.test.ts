/** Reads the files of DuckDB and pyarrow, and they read ours. pyarrow runs if `python3` has it, with ALTHING_LONG=1. */
// @slow
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DuckDBInstance } from "@duckdb/node-api";
import { afterAll, expect, test } from "vitest";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { fileOf, opened, rowsOf } from "../testing/parquet-files.ts";

const directory = mkdtempSync(join(tmpdir(), "althing-parquet-"));
const [theirs, ours] = [join(directory, "theirs.parquet"), join(directory, "ours.parquet")];
const duckdb = await DuckDBInstance.create(":memory:", { threads: "1" });
const connection = await duckdb.connect();
afterAll(() => {
  connection.closeSync();
  duckdb.closeSync();
  rmSync(directory, { recursive: true });
});

/** Each expression, and its value for i = 1. */
const expressions: readonly (readonly [string, unknown])[] = [
  ["i % 2 = 1", true],
  ["(i % 100)::TINYINT", 1],
  ["i * 7", 7],
  ["9007199254740992 + i", 9_007_199_254_740_993n],
  ["(18446744073709551615 - i)::UBIGINT", "18446744073709551614"],
  ["(4294967295 - i)::UINTEGER", 4_294_967_294],
  ["i / 8", 0.125],
  ["'Zoë😀' || i % 50", "Zoë😀1"],
  ["'unique é' || i", "unique é1"],
  ["(-i / 4)::DECIMAL(8,2)", "-0.25"],
  ["(i::VARCHAR || '2345678901234567890.5')::DECIMAL(30,3)", "12345678901234567890.500"],
  ["DATE '1969-12-30' + i::INT", "1969-12-31"],
  ["TIMESTAMP '1969-12-31 23:59:59' + to_microseconds(i)", "1969-12-31T23:59:59.000001"],
  ["make_timestamptz(i * 1500)", "1970-01-01T00:00:00.0015Z"],
  ["TIME '12:00:00' + to_seconds(i)", "12:00:01"],
  ["('00000000-0000-4000-8000-' || lpad(i::VARCHAR, 12, '0'))::UUID", "00000000-0000-4000-8000-000000000001"],
  ["encode('é' || i)", Uint8Array.of(0xc3, 0xa9, 0x31)],
  ["[range(i % 4), NULL, []]", [[0], null, []]],
  ["{a: nullif(i, 1), b: [{c: 'ü'}]}", { a: null, b: [{ c: "ü" }] }],
  ["MAP {i: 'x', 0 - i - 1: NULL}", { 1: "x", "-2": null }],
];
const select = expressions.map(([sql], c) => `CASE WHEN (i + 30 * ${c}) % 3 <> 0 OR i > 2000 THEN ${sql} END AS c${c}`);
await connection.run(`CREATE TABLE t AS SELECT i, ${select.join(", ")} FROM range(4500) r(i)`);

/** Reads their file and writes it again. Returns the number of rows in which DuckDB finds a difference. */
async function copyAndCompare(codec: "snappy" | "zstd" | "gzip"): Promise<unknown> {
  const bytes = readFileSync(theirs);
  const rows = await rowsOf(bytes);
  expect(rows[1]).toEqual([1, ...expressions.map(([, value]) => value)]);
  writeFileSync(ours, fileOf((await opened(bytes)).columns, rows, { codec, rowGroupBytes: 1_000_000 }));
  const query = `SELECT count(*)::INT FROM ((FROM t EXCEPT ALL FROM '${ours}') UNION ALL (FROM '${ours}' EXCEPT ALL FROM t))`;
  return (await connection.runAndReadAll(query)).getRows()[0]?.[0];
}

test.each([
  ["snappy", "V1", "zstd"],
  ["zstd", "V2", "gzip"],
  ["gzip", "V1", "snappy"],
  ["lz4", "V2", "snappy"],
] as const)("DuckDB with %s and the encodings of %s", async (compression, version, codec) => {
  await connection.run(`COPY t TO '${theirs}' (COMPRESSION ${compression}, PARQUET_VERSION ${version})`);
  expect(await copyAndCompare(codec)).toBe(0);
});

if (process.env["ALTHING_LONG"] === "1") {
  const python = (code: string): void => void execFileSync("python3", ["-c", `import pyarrow.parquet as pq\n${code}`]);
  whenInstalled(spawnSync("python3", ["-c", "import pyarrow"]).status === 0, "Parquet (conda-forge: pyarrow)", () => {
    test.each([
      "compression='snappy', write_page_checksum=True",
      "compression='zstd', data_page_version='2.0', store_decimal_as_integer=True",
      "compression='brotli', use_dictionary=False, column_encoding={'c3': 'DELTA_BINARY_PACKED', 'c6': 'BYTE_STREAM_SPLIT', 'c8': 'DELTA_BYTE_ARRAY'}",
    ])("pyarrow with %s, and small pages", async (options) => {
      await connection.run(`COPY t TO '${theirs}'`);
      python(
        `pq.write_table(pq.read_table('${theirs}'), '${theirs}', data_page_size=500, write_batch_size=33, ${options})`,
      );
      expect(await copyAndCompare("zstd")).toBe(0);
      python(`for name in ['c7', 'c10', 'c12', 'c17', 'c18', 'c19']:
        assert pq.read_table('${ours}')[name].to_pylist() == pq.read_table('${theirs}')[name].to_pylist(), name`);
    });
  });
}
