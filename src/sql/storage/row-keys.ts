/**
 * The key layout of SQL:
 *
 *     60  00 00 00 00  …     the catalog, its sequences, and other per-database data (`catalog/`)
 *     60  00 00 00 2a  …     the entries of the index with storage id 42, ordered by its columns
 *     60  40 00 00 2a  …     the chunks of the large values in the rows of storage 42, by value and position
 *     60  80 00 00 2a  …     no values: deletions that record which rows of storage 42 have moved to another key
 *     60  c0 00 40 07        no value: the lock of a view (catalog/view-lock)
 *
 * The rows of a table are the entries of its primary key, or of a hidden row number. No other layer uses keys that
 * begin with 60: the keys of the application database end at 58 (`database/database-key.ts`).
 */
import { assert } from "../../base/assert.ts";
import { type KeyRange, prefixRange, successor } from "../../keyspace/key-range.ts";

const SQL = 0x60;
export const PREFIX_BYTES = 5;

/** No index has this storage id. */
export const CATALOG_STORAGE = 0;
/** Above all storage ids. */
const MOVE_MARKERS = 2 ** 31;

/** Takes the place of a storage id in the lock of a view. */
export function viewLockId(database: number, view: number): number {
  // All databases have the same OIDs. Multiples of the golden ratio keep their ranges far apart. Two views that share
  // an id nevertheless cause each other waits and serialization failures.
  return 0xc000_0000 + (((Math.imul(database, 0x9e37_79b1) >>> 2) + view) % 0x3fff_ffff);
}

/** Returns the five-byte key prefix of a storage id. */
export function storagePrefix(storage: number): Uint8Array {
  const prefix = new Uint8Array(PREFIX_BYTES);
  putPrefix(prefix, storage);
  return prefix;
}

export function putPrefix(key: Uint8Array, storage: number): void {
  key[0] = SQL;
  for (let i = 1; i < PREFIX_BYTES; i++) key[i] = storage >>> (8 * (PREFIX_BYTES - 1 - i));
}

export const isSqlKey = (key: Uint8Array): boolean => key[0] === SQL && key.length >= PREFIX_BYTES;

/** The storage id of a key of SQL. */
export const storageOfKey = (key: Uint8Array): number =>
  // Each such key has a prefix
  (((key[1] as number) << 24) | ((key[2] as number) << 16) | ((key[3] as number) << 8) | (key[4] as number)) >>> 0;

/** All entries of an index, and nothing else. */
export const storageRange = (storage: number): KeyRange => prefixRange(storagePrefix(storage));

/** All rows of a table. Excludes the bare prefix, the key that protects its schema (catalog/table-lock). */
export function tableRange(storage: number): KeyRange {
  const prefix = storagePrefix(storage);
  return { from: successor(prefix), to: prefixRange(prefix).to };
}

/** Storage ids count up from 1, and stay below this. */
export const CHUNK_STORAGES = 0x4000_0000;

/** The rows and index entries of all tables. */
export const ALL_STORAGES: { readonly from: Uint8Array; readonly to: Uint8Array } = {
  from: storagePrefix(CATALOG_STORAGE + 1),
  to: storagePrefix(CHUNK_STORAGES),
};

/** All chunks of the rows in a storage. */
export const chunkRange = (storage: number): KeyRange => storageRange(CHUNK_STORAGES + storage);

export const isChunkKey = (key: Uint8Array): boolean => storageOfKey(key) >>> 30 === 1;

/** The key prefix of the chunks of one value. `number` is unique within the storage. */
export function chunkPrefix(storage: number, number: bigint): Uint8Array {
  assert(storage < CHUNK_STORAGES, "a storage id leaves room for its chunks", { storage });
  const prefix = new Uint8Array(PREFIX_BYTES + 8);
  putPrefix(prefix, CHUNK_STORAGES + storage);
  for (let i = 0; i < 8; i++) prefix[PREFIX_BYTES + i] = Number((number >> BigInt(56 - 8 * i)) & 0xffn);
  return prefix;
}

export const chunkKey = (prefix: Uint8Array, position: number): Uint8Array =>
  entryKey(prefix, Uint8Array.of(position >>> 24, position >>> 16, position >>> 8, position));

/** The key of an entry: the prefix followed by the encoded columns. */
export function entryKey(prefix: Uint8Array, columns: Uint8Array): Uint8Array {
  const key = new Uint8Array(prefix.length + columns.length);
  key.set(prefix);
  key.set(columns, prefix.length);
  return key;
}

/** The key that is deleted when the row with this key gets another primary key (target-stream/moved-row). */
export function moveMarkerOf(key: Uint8Array): Uint8Array {
  const marker = new Uint8Array(key);
  putPrefix(marker, MOVE_MARKERS + storageOfKey(key));
  return marker;
}

/** The encoded columns of an entry, as a view of its key. */
export const columnsOf = (key: Uint8Array): Uint8Array => key.subarray(PREFIX_BYTES);

/**
 * Returns a range with the same stored keys whose bounds have at most `bytesMax` bytes. No stored key is longer, and
 * tablets reject longer bounds. With 2 bytes, no stored key lies between `60 62 63` and `60 63`, so the second replaces
 * the first as either bound.
 */
export function readableRange(range: KeyRange, bytesMax: number): KeyRange {
  const { from, to } = range;
  if (from.length <= bytesMax && (to === undefined || to.length <= bytesMax)) return range;
  const shortened = (end: Uint8Array): Uint8Array => {
    if (end.length <= bytesMax) return end;
    const next = prefixRange(new Uint8Array(end.subarray(0, bytesMax))).to;
    assert(next !== undefined, "keys of SQL begin with 60, so others follow them");
    return next;
  };
  return { from: shortened(from), to: to === undefined ? undefined : shortened(to) };
}
