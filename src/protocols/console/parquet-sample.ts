/** The first rows of a Parquet file. It reads the footer and the first pages, and needs no SQL session. */

import { setImmediate as nextIteration } from "node:timers/promises";
import type { FileSample } from "../../api/console-pages.ts";
import { concatBytes } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { typeName } from "../../formats/columns.ts";
import { FormatError } from "../../formats/format-error.ts";
import type { ParquetFile } from "../../formats/parquet/parquet.ts";
import { rawJSON } from "../../formats/text/json-lines.ts";
import type { StoredFiles } from "../../fs/files/stored-files.ts";
import { nodeCompression } from "../../host/node-compression.ts";
import type { ApiCall } from "../api/route.ts";
import { sampleText } from "./sql-results.ts";

const ROWS_MAX = 100;
/** A wide file gets fewer rows. */
const VALUES_MAX = 10_000;
const MEMORY_BYTES = 64 * 1024 * 1024;

/** Fails with REQUEST_INVALID if the file is not Parquet, or needs more memory. */
export async function parquetSample(
  files: StoredFiles,
  path: string,
  { signal, memory }: Pick<ApiCall, "signal" | "memory">,
): Promise<FileSample> {
  const { size, etag } = await files.call("stat", { path });
  const read = async (from: number, to: number): Promise<Uint8Array> => {
    const { bytes } = await files.open({ path, from, to, ifMatch: etag });
    return concatBytes(await Array.fromAsync(bytes, (chunk) => new Uint8Array(chunk)));
  };
  const pause = async (): Promise<void> => {
    await nextIteration();
    if (signal.aborted) throw new AlthingError("ABORTED", `Cannot preview ${path}: the client has disconnected`);
  };
  let heldBytes = 0;
  const onMemory = (bytes: number): void => memory?.reserve((heldBytes += bytes));
  const { openParquet } = await import("../../formats/parquet/parquet-reader.ts");
  try {
    const options = { compression: nodeCompression, memoryBytes: MEMORY_BYTES, pause, onMemory };
    const parquet = await openParquet({ path, size, read }, options);
    return {
      columns: parquet.columns.map(({ name, type }) => ({ name, type: typeName(type) })),
      rows: await firstRows(parquet),
      rowCount: parquet.rowGroups.reduce((sum, { rowCount }) => sum + rowCount, 0),
    };
  } catch (error) {
    throw error instanceof FormatError ? new AlthingError("REQUEST_INVALID", error.message, { cause: error }) : error;
  }
}

async function firstRows(parquet: ParquetFile): Promise<FileSample["rows"]> {
  const names = parquet.columns.map(({ name }) => name);
  const rowsMax = Math.min(ROWS_MAX, Math.ceil(VALUES_MAX / names.length));
  const rows: (readonly (string | null)[])[] = [];
  for (const group of parquet.rowGroups.keys()) {
    for await (const { rowCount, columns } of parquet.read(group, names)) {
      for (let at = 0; at < rowCount; at++)
        if (rows.push(columns.map((values) => sampleText(textOf(values[at])))) === rowsMax) return rows;
    }
  }
  return rows;
}

function textOf(value: unknown): string | null {
  if (value === null || value === undefined) return null;
  if (value instanceof Uint8Array) return `\\x${value.toHex()}`;
  if (typeof value === "string") return value;
  if (typeof value === "number") return String(value);
  return JSON.stringify(value, (_, part: unknown) => {
    if (typeof part === "bigint") return rawJSON(String(part));
    return part instanceof Uint8Array || (typeof part === "number" && !Number.isFinite(part)) ? textOf(part) : part;
  });
}
