/** Finds a split key that keeps a table of SQL in one tablet (tablet-control/split-to-spread). */
import { compareBytes } from "../../base/bytes.ts";
import { containsKey, type KeyRange } from "../../keyspace/key-range.ts";
import { CATALOG_STORAGE, isSqlKey, storageOfKey, storageRange } from "../../sql/storage/row-keys.ts";

/**
 * The start of the table or index that has the key `middle`, or else its end. Undefined: the range is a part of one
 * table, or `middle` belongs to none.
 */
export function tableBoundary(range: KeyRange, middle: Uint8Array): Uint8Array | undefined {
  if (!isSqlKey(middle) || storageOfKey(middle) === CATALOG_STORAGE) return undefined;
  const { from, to } = storageRange(storageOfKey(middle));
  if (compareBytes(from, range.from) > 0) return from;
  return to !== undefined && containsKey(range, to) ? to : undefined;
}
