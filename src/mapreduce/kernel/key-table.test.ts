/** The table against a map of strings, with so many keys that it grows several times. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import {
  ENTRIES,
  ENTRIES_MAX,
  ENTRY_BYTES,
  KEY_ADDRESS,
  KeyTable,
  LENGTH,
  NUMBER,
  ROW,
  SHORT_BYTES,
  TEXT,
} from "./key-table.ts";

/** The rows of keys, each of which has the number 1. */
function settle(table: KeyTable, keys: readonly string[]): readonly number[] {
  const rows: number[] = [];
  for (let i = 0; i < keys.length; i += ENTRIES_MAX) {
    const some = keys.slice(i, i + ENTRIES_MAX).map(utf8);
    table.reserve(
      some.length,
      some.reduce((sum, { length }) => sum + length, 0),
    );
    let place = TEXT;
    for (const [j, key] of some.entries()) {
      const entry = ENTRIES + j * ENTRY_BYTES;
      table.bytes.fill(0xaa, entry, entry + 16); // what is behind a key does not matter
      if (key.length <= SHORT_BYTES) table.bytes.set(key, entry);
      else table.bytes.set(key, place);
      table.view.setInt32(entry + KEY_ADDRESS, place, true);
      if (key.length > SHORT_BYTES) place += key.length;
      table.view.setInt32(entry + LENGTH, key.length, true);
      table.view.setFloat64(entry + NUMBER, 1, true);
    }
    table.settle(some.length, true);
    rows.push(...some.map((_, j) => table.view.getInt32(ENTRIES + j * ENTRY_BYTES + ROW, true)));
  }
  return rows;
}

const keyOf = (table: KeyTable, row: number): string => {
  const from = table.keyAt(row);
  return fromUtf8(table.bytes.subarray(from, from + table.lengthOf(row)));
};

test("key-table/one-row-per-key each key has one row with its sum, also when the table has grown, and a forgotten one comes again as new", async () => {
  const word = fc.oneof(
    fc.nat(3_000).map((n) => `w${n}`),
    fc.nat(300).map((n) => `${"long".repeat(n % 9)}word${n}`),
    fc.constantFrom(
      "",
      "a",
      "a\0",
      "a\0\0",
      "aaaaaaaaaaaaaaa",
      "aaaaaaaaaaaaaab",
      "aaaaaaaaaaaaaaaa",
      "aaaaaaaaaaaaaaab",
    ),
  );
  const table = KeyTable.acquire();
  await fc.assert(
    fc.property(fc.array(word, { minLength: 1, maxLength: 9_000, size: "max" }), (keys) => {
      table.clear();
      const rows = settle(table, keys);
      const rowOf = new Map<string, number>();
      const sums: [key: string, sum: number][] = [];
      const expected = keys.map((key) => {
        const row = rowOf.get(key);
        if (row !== undefined) {
          (sums[row - 1] as [string, number])[1]++; // each row has one
          return row;
        }
        rowOf.set(key, sums.push([key, 1]));
        return -sums.length;
      });
      expect(rows).toEqual(expected);
      expect(table.count).toBe(sums.length);
      expect(sums.map((_, i) => [keyOf(table, i + 1), table.floats[table.numberAt(i + 1)]])).toEqual(sums);
      const last = keyOf(table, table.count);
      table.removeLast();
      expect(settle(table, [last, "a new one", last])).toEqual([-sums.length, -sums.length - 1, sums.length]);
      expect(keyOf(table, sums.length)).toBe(last);
    }),
    { numRuns: 10, endOnFailure: true },
  );
  table.release();
});
