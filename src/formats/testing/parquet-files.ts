/** Writes and reads whole Parquet files in memory. */
import { concatBytes } from "../../base/bytes.ts";
import { nodeCompression as compression } from "../../host/node-compression.ts";
import type { Column } from "../columns.ts";
import type { ParquetFile, ParquetOptions, ParquetWriterOptions } from "../parquet/parquet.ts";
import { openParquet } from "../parquet/parquet-reader.ts";
import { parquetWriter } from "../parquet/parquet-writer.ts";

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
