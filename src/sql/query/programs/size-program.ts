/** The row program that sums the sizes of keys and values. Its one result row has an empty key, unlike stored rows. */
import { ByteReader, ByteWriter, EMPTY_BYTES, utf8 } from "../../../base/bytes.ts";
import type { ProgramRun } from "../../../txn/tablet/row-programs.ts";
import { VALUE_OFFSET } from "../../../txn/tablet/stored-value.ts";
import type { StoredRow } from "../../storage/statement-reads.ts";

/** Not a valid `RowProgram`, so a node that does not know this program rejects it. */
export const SIZE_PROGRAM: Uint8Array = utf8("size");

export function openSizeProgram(): ProgramRun {
  let sum = 0;
  return {
    isFull: false,
    add: ({ keyPrefix, keyStarts, keyEnds, valueStarts, valueEnds }, from, to) => {
      sum += (to - from) * (keyPrefix.length - VALUE_OFFSET);
      for (let i = from; i < to; i++)
        sum += (keyEnds[i] ?? 0) - (keyStarts[i] ?? 0) + (valueEnds[i] ?? 0) - (valueStarts[i] ?? 0);
      return to;
    },
    finish: () => [[EMPTY_BYTES, new ByteWriter(8).u53(sum).finish()]],
  };
}

/** The bytes that a page of such a scan represents, whether or not the program ran. */
export function sizeOfPage(rows: readonly StoredRow[]): number {
  let sum = 0;
  for (const [key, value] of rows) sum += key.length === 0 ? new ByteReader(value).u53() : key.length + value.length;
  return sum;
}
