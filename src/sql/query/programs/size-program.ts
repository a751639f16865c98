/** The row program that sums the sizes of keys and values. Its one result row has an empty key, unlike stored rows. */

import { ByteReader, ByteWriter, EMPTY_BYTES, utf8 } from "../../../base/bytes.ts";
import type { ProgramRun } from "../../../txn/tablet/row-programs.ts";
import { VALUE_OFFSET } from "../../../txn/tablet/stored-value.ts";
import type { StoredRow } from "../../storage/statement-reads.ts";
import { isLargeRow, pointersOf } from "../../values/large-row.ts";

/** Not a valid `RowProgram`, so a node that does not know this program rejects it. */
export const SIZE_PROGRAM: Uint8Array = utf8("size");

/** The same for the rows of a table. It adds the values that they store out of line. */
export const TABLE_SIZE_PROGRAM: Uint8Array = utf8("table size");

const outOfLineBytes = (bytes: Uint8Array, at: number): number =>
  isLargeRow(bytes, at) ? pointersOf(bytes, at).reduce((sum, { length }) => sum + length, 0) : 0;

export function openSizeProgram(isTable: boolean): ProgramRun {
  let sum = 0;
  return {
    isFull: false,
    add: ({ bytes, keyPrefix, keyStarts, keyEnds, valueStarts, valueEnds }, from, to) => {
      sum += (to - from) * (keyPrefix.length - VALUE_OFFSET);
      for (let i = from; i < to; i++)
        sum += (keyEnds[i] ?? 0) - (keyStarts[i] ?? 0) + (valueEnds[i] ?? 0) - (valueStarts[i] ?? 0);
      if (isTable) for (let i = from; i < to; i++) sum += outOfLineBytes(bytes, (valueStarts[i] ?? 0) + VALUE_OFFSET);
      return to;
    },
    finish: () => [[EMPTY_BYTES, new ByteWriter(8).u53(sum).finish()]],
  };
}

/** The bytes that a page of such a scan represents, whether or not the program ran. */
export function sizeOfPage(rows: readonly StoredRow[], isTable: boolean): number {
  let sum = 0;
  for (const [key, value] of rows) {
    if (key.length === 0) sum += new ByteReader(value).u53();
    else sum += key.length + value.length + (isTable ? outOfLineBytes(value, 0) : 0);
  }
  return sum;
}
