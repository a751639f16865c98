/**
 * How a table is stored in the keyspace: its rows, and the index entries that point to them.
 *
 * | Entry | Key after the prefix | Value |
 * |---|---|---|
 * | row | the columns of the primary key, or a row number | the row, `row-codec.ts` |
 * | unique index | the index's columns | length and columns of the row's key, then the INCLUDE columns as a row |
 * | other index | the index's columns, then those of the row's key | the same |
 *
 * An entry of a unique index that contains a null equals no other entry, so its key has the non-unique form (unless the
 * index is NULLS NOT DISTINCT).
 */

import { concatBytes } from "../../base/bytes.ts";
import { columnsOf, entryKey, PREFIX_BYTES, putPrefix, storagePrefix } from "../storage/row-keys.ts";
import { orderNamed } from "../values/collation/locales.ts";
import { encodeKey, type KeyColumn } from "../values/key-codec.ts";
import { requireType, type SqlTypes } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { Index, StoredIndex } from "./relation.ts";

/** How the columns of an index are encoded in its keys. */
export const keyColumnsOf = (index: StoredIndex, types: SqlTypes): readonly KeyColumn[] =>
  layoutOf(index, types).columns;

interface KeyLayout {
  readonly types: SqlTypes;
  readonly prefix: Uint8Array;
  readonly columns: readonly KeyColumn[];
}

/** Cached, because a load may encode a million keys. A changed index gets a new descriptor. */
const layouts = new WeakMap<StoredIndex, KeyLayout>();

function layoutOf(index: StoredIndex, types: SqlTypes): KeyLayout {
  const cached = layouts.get(index);
  if (cached?.types === types) return cached;
  const columns = index.key.map(({ type, isDescending, nullsFirst, order, isHashed }) => ({
    type: requireType(types, type),
    isDescending,
    areNullsFirst: nullsFirst,
    order: orderNamed(order),
    isHashed,
  }));
  const layout = { types, prefix: storagePrefix(index.storage), columns };
  layouts.set(index, layout);
  return layout;
}

/** The key of a row, from the values of its primary key. */
export function rowKey(rows: StoredIndex, values: readonly SqlValue[], types: SqlTypes): Uint8Array {
  const { prefix, columns } = layoutOf(rows, types);
  return encodeKey(values, columns, types, prefix);
}

/** The key of a row in a table without a primary key. Row numbers are never reused. */
export function numberedRowKey(rows: StoredIndex, number: bigint): Uint8Array {
  const { storage } = rows;
  const high = Number(number >> 32n);
  const low = Number(number & 0xffff_ffffn);
  const key = new Uint8Array(PREFIX_BYTES + 8);
  putPrefix(key, storage);
  for (let i = 0; i < 4; i++) {
    key[PREFIX_BYTES + i] = high >>> (24 - 8 * i);
    key[PREFIX_BYTES + 4 + i] = low >>> (24 - 8 * i);
  }
  return key;
}

export interface EncodedEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** No other row may have this key. */
  readonly isUnique: boolean;
}

/** `values`: those of the index's columns and expressions. `included`: the encoded INCLUDE columns, if any. */
export function indexEntry(
  index: Index,
  values: readonly SqlValue[],
  row: Uint8Array,
  types: SqlTypes,
  included?: Uint8Array,
): EncodedEntry {
  const { prefix, columns } = layoutOf(index, types);
  const rowColumns = columnsOf(row);
  const isUnique = index.isUnique && (index.nullsAreEqual || !values.includes(null));
  const own = encodeKey(values, columns, types, prefix);
  const key = isUnique ? own : concatBytes([own, rowColumns]);
  // Not a ByteWriter: a view of a short array moves it off the heap, which costs more than the rest of this function.
  const value = new Uint8Array(2 + rowColumns.length + (included?.length ?? 0));
  value[0] = rowColumns.length;
  value[1] = rowColumns.length >>> 8;
  value.set(rowColumns, 2);
  if (included !== undefined) value.set(included, 2 + rowColumns.length);
  return { key, value, isUnique };
}

/** The key of the row that an entry's value points to. */
export function rowOfEntry(rows: StoredIndex, value: Uint8Array): Uint8Array {
  return entryKey(storagePrefix(rows.storage), value.subarray(2, 2 + rowColumnsLength(value)));
}

/** The key prefix shared by all entries with the same values, in a non-unique index. */
export function valuesOfEntry(key: Uint8Array, value: Uint8Array): Uint8Array {
  return key.subarray(0, key.length - rowColumnsLength(value));
}

/** Little-endian, as ByteWriter writes it. */
const rowColumnsLength = (value: Uint8Array): number => (value[0] as number) | ((value[1] as number) << 8);
