/**
 * The row program that returns all rows in one value, for DDL that reads a whole table. Its one result row has an empty
 * key, unlike stored rows, and the records of `storage/sort-buffer.ts` as its value.
 */
import { EMPTY_BYTES, utf8 } from "../../../base/bytes.ts";
import type { ProgramRun } from "../../../txn/tablet/row-programs.ts";
import { VALUE_OFFSET } from "../../../txn/tablet/stored-value.ts";
import { copySlice, keyEndAt, RECORD_HEADER, SortBuffer, valueLengthAt } from "../../storage/sort-buffer.ts";
import type { StoredRow } from "../../storage/statement-reads.ts";

/** Not a valid `RowProgram`, so a node that does not know this program rejects it. */
export const PACKING_PROGRAM: Uint8Array = utf8("pack");
/** row-program/bounded: the bytes of a response, for each row of its limit. */
const BYTES_PER_ROW = 512;

export function openPackingProgram(limit: number): ProgramRun {
  const bytesMax = BYTES_PER_ROW * Math.min(limit, 2_048);
  const out = new SortBuffer(Math.ceil(1.05 * bytesMax));
  out.isAscending = false; // skips the comparisons
  let key = EMPTY_BYTES;
  return {
    get isFull() {
      return out.length >= bytesMax;
    },
    add: ({ bytes, keyPrefix, keyStarts, keyEnds, valueStarts, valueEnds }, from, to) => {
      let i = from;
      // All four arrays have an element for each row
      for (; i < to && (i === from || out.length < bytesMax); i++) {
        const length = keyPrefix.length + (keyEnds[i] as number) - (keyStarts[i] as number);
        if (length > key.length) key = new Uint8Array(2 * length);
        const at = copySlice(keyPrefix, 0, keyPrefix.length, key, 0);
        copySlice(bytes, keyStarts[i] as number, keyEnds[i] as number, key, at);
        out.add(0, key, 0, length, bytes, (valueStarts[i] as number) + VALUE_OFFSET, valueEnds[i] as number);
      }
      return i;
    },
    finish: () => (out.count === 0 ? [] : [[EMPTY_BYTES, out.bytes.subarray(0, out.length)]]),
  };
}

/** Yields the rows of a page of such a scan, whether or not the program ran, `count()` at a time. */
export function* unpackedRows(page: readonly StoredRow[], count: () => number): Generator<readonly StoredRow[]> {
  if (page.every(([key]) => key.length > 0)) {
    for (let at = 0; at < page.length; ) yield page.slice(at, (at += count()));
    return;
  }
  for (const [, bytes] of page) {
    for (let at = 0; at < bytes.length; ) {
      const rows: StoredRow[] = [];
      for (let left = count(); left > 0 && at < bytes.length; left--) {
        const keyStart = at + RECORD_HEADER;
        const keyEnd = keyEndAt(bytes, at);
        at = keyEnd + valueLengthAt(bytes, at);
        rows.push([bytes.subarray(keyStart, keyEnd), bytes.subarray(keyEnd, at)]);
      }
      yield rows;
    }
  }
}
