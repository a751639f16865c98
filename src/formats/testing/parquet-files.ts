/** Writes and reads whole Parquet files in memory, and has sample rows with every type. */
import { concatBytes } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { nodeCompression as compression } from "../../host/node-compression.ts";
import type { Column, ColumnType } from "../columns.ts";
import type { ParquetFile, ParquetOptions, ParquetWriterOptions } from "../parquet/parquet.ts";
import { openParquet } from "../parquet/parquet-reader.ts";
import { parquetWriter } from "../parquet/parquet-writer.ts";

const string = { type: "string" } as const;

export const samples: readonly (readonly [ColumnType, ...unknown[]])[] = [
  [{ type: "boolean" }, true, false],
  [{ type: "int32" }, -(2 ** 31), 0, 2 ** 31 - 1],
  [{ type: "int64" }, -(2n ** 63n), 1 - 2 ** 53, -1, 2 ** 53 - 1, 2n ** 53n],
  [{ type: "float" }, 0.25, Number.NaN],
  [{ type: "double" }, -0.1, -0, 0, Number.POSITIVE_INFINITY, Number.NaN],
  [string, "", "\ufeffZoë", "\uffff", "😀", "é".repeat(40)],
  [{ type: "uuid" }, "00000000-0000-4000-8000-0000000000ff", "ffffffff-0000-4000-8000-000000000000"],
  [{ type: "decimal", precision: 5, scale: 2 }, "-999.99", "-0.05", "0.00"],
  [{ type: "decimal", precision: 38, scale: 1 }, `-${"9".repeat(37)}.9`, "1.0"],
  [{ type: "date" }, "0044-03-15 BC", "1969-12-31", "12026-02-28", "infinity"],
  [{ type: "time" }, "00:00:00", "23:59:59.999999"],
  [{ type: "timestamp", isUtc: true }, "-infinity", "1969-12-31T23:59:59.999999Z", "9999-01-01T00:00:00.000001Z"],
  [{ type: "json" }, '{"n": 12345678901234567890}'],
  [{ type: "bytes" }, new Uint8Array(0), Uint8Array.of(0, 255)],
  [{ type: "list", element: { type: "list", element: string } }, [], [null, [], ["ä", null]]],
  [{ type: "map", key: string, value: { type: "int32" } }, {}, JSON.parse('{"__proto__":1,"b":null}')],
  [{ type: "struct", fields: [{ name: "ü", type: { type: "list", element: string } }] }, { ü: null }, { ü: ["a"] }],
];
export const sampleColumns: readonly Column[] = samples.map(([type], i): Column => ({ name: `côl.${i}`, type }));

export function sampleRows(count: number): readonly unknown[][] {
  const random = new Prng(count);
  return Array.from({ length: count }, () => samples.map(([, ...values]) => random.pick([null, ...values]) ?? null));
}

export function fileOf(
  columns: readonly Column[],
  rows: readonly (readonly unknown[])[],
  options: Partial<ParquetWriterOptions> = {},
): Uint8Array {
  const parts: Uint8Array[] = [];
  const writer = parquetWriter({ columns, compression, write: (bytes) => void parts.push(bytes), ...options });
  for (const row of rows) writer.add(row);
  writer.finish();
  return concatBytes(parts);
}

export function opened(bytes: Uint8Array, options: Partial<ParquetOptions> = {}): Promise<ParquetFile> {
  const read = (from: number, to: number): Promise<Uint8Array> => Promise.resolve(bytes.subarray(from, to));
  return openParquet({ path: "données.parquet", size: bytes.length, read }, { compression, ...options });
}

export async function rowsOf(bytes: Uint8Array, options: Partial<ParquetOptions> = {}): Promise<readonly unknown[][]> {
  const file = await opened(bytes, options);
  const names = file.columns.map(({ name }) => name);
  const rows: unknown[][] = [];
  for (const group of file.rowGroups.keys()) {
    for await (const { rowCount, columns } of file.read(group, names))
      for (let row = 0; row < rowCount; row++) rows.push(columns.map((values) => values[row]));
  }
  return rows;
}
