/**
 * The two encodings in which a query thread returns rows. A client of the wire protocol gets finished DataRow messages.
 * Every other caller needs values, and gets the format of spill files. A long row always has that format.
 * Source  PostgreSQL's documentation, section 55.7 (DataRow).
 */
import type { ByteWriter } from "../../base/bytes.ts";
import { BYTE_WORK } from "../budget/budget.ts";
import { checkRowLength } from "../budget/size-limits.ts";
import { swapped } from "../contract/network-writer.ts";
import { RowFormat } from "../query/run/row-file.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { ENCODED_ROW, type ResultColumn, type SqlRow } from "../values/sql-row.ts";

const DATA_ROW = 0x44;
const NULL_LENGTH = 0xffff_ffff;

export interface ResultFormat {
  write(out: ByteWriter, row: SqlRow): void;
  readAll(bytes: Uint8Array): readonly SqlRow[];
  /** For long rows. */
  readonly values: RowFormat;
}

/** `formats`: as in the Bind message. undefined: the caller needs values. */
export function resultFormat(
  columns: readonly Pick<ResultColumn, "type">[],
  formats: readonly number[] | undefined,
  environment: SqlEnvironment,
): ResultFormat {
  const types = columns.map(({ type }) => type);
  const format = new RowFormat(types, environment.types);
  if (formats === undefined) {
    return {
      values: format,
      write: (out, row) => format.write(out, row),
      readAll: (bytes) => format.readRows(bytes, Number.POSITIVE_INFINITY).rows,
    };
  }
  const isText = types.map((_, i) => (formats[formats.length === 1 ? 0 : i] ?? 0) === 0);
  const write = (out: ByteWriter, row: SqlRow): void => {
    const start = out.u8(DATA_ROW).length;
    const valuesStart = out
      .u32(0)
      .u8(types.length >>> 8)
      .u8(types.length).length;
    for (const [i, type] of types.entries()) {
      const value = row[i] ?? null;
      const at = out.length;
      out.u32(NULL_LENGTH);
      if (value === null) continue;
      if (isText[i] === true) out.rawText(type.textOf(value, environment));
      else out.raw(type.binaryOf(value, environment));
      out.patchU32(at, swapped(out.length - at - 4));
      checkRowLength(out.length - valuesStart);
    }
    out.patchU32(start, swapped(out.length - start));
    environment.budget.spend((out.length - start) * BYTE_WORK);
  };
  return { write, readAll: dataRowsOf, values: format };
}

function dataRowsOf(bytes: Uint8Array): readonly SqlRow[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const rows: SqlRow[] = [];
  for (let at = 0, end = 0; at < bytes.length; at = end) {
    end = at + 1 + view.getUint32(at + 1);
    rows.push([ENCODED_ROW, bytes.subarray(at, end)]);
  }
  return rows;
}
