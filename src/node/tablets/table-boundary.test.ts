import { expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { EVERY_KEY } from "../../keyspace/key-range.ts";
import { storagePrefix, storageRange } from "../../sql/storage/row-keys.ts";
import { tableBoundary } from "./table-boundary.ts";

const rowOf = (storage: number, id: number): Uint8Array => Uint8Array.of(...storagePrefix(storage), id);

test("tableBoundary() is the start of the table, then its end, and then there is none", () => {
  const middle = rowOf(7, 100);
  expect(tableBoundary(EVERY_KEY, middle)).toEqual(storagePrefix(7));
  expect(tableBoundary({ from: storagePrefix(7), to: undefined }, middle)).toEqual(storagePrefix(8));
  expect(tableBoundary({ from: rowOf(7, 1), to: rowOf(9, 1) }, middle)).toEqual(storagePrefix(8));
  expect(tableBoundary(storageRange(7), middle)).toBeUndefined();
});

test("tableBoundary() finds none for the catalog, or a key of another layer", () => {
  for (const middle of [rowOf(0, 1), utf8("Account")]) expect(tableBoundary(EVERY_KEY, middle)).toBeUndefined();
});
