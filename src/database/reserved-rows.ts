/**
 * The reserved rows, in which Althing stores its own data next to application rows
 * (design/transactions.md#reserved-rows):
 *
 *     ["althing …", …]     sagas, jobs, held snapshots     nodes and saga workers (`services/system-rows.ts`)
 *     ["fs", …]            files                           only nodes read and write them
 *     the byte 60, …       SQL                             only nodes write them; no `Key` is stored there
 *
 * own-rows/hidden. An application's database rejects such keys, and its scans skip them.
 * own-rows/node-rejects. A node rejects every call that names a file row or a SQL row, from any client. Only a client
 *     with permission to back up everything may scan tables.
 * own-rows/tuple-keys. A node rejects a write to the rows of sagas, jobs and held snapshots whose key is not a tuple:
 *     no scan could pass it, and no `Key` could delete it. Their values and the shapes of their keys are input, which
 *     each reader validates.
 */

import { BytesError, EMPTY_BYTES } from "../base/bytes.ts";
import { containsKey, intersectRanges, type KeyRange, prefixRange, rangesOverlap } from "../keyspace/key-range.ts";
import { decodeTuple, encodeTuple, tupleRange } from "../keyspace/tuple.ts";
import { invalid } from "./database-errors.ts";
import { encodeKey, encodeSpan, formatKey, type Key, type Span } from "./database-key.ts";

/**
 * The rows that a database can access. `reserved` includes the reserved rows. So does a renaming, which stores tuples
 * that begin with `from` as if they began with `to`. Scans return the stored keys.
 */
export type KeyAccess = "application" | "reserved" | { readonly from: string; readonly to: string };

/** Without the string's terminating zero, so it is a prefix of every longer string. */
export const SERVICE_ROWS: KeyRange = prefixRange(encodeTuple(["althing "]).slice(0, -1));
export const FILE_ROWS: KeyRange = tupleRange(["fs"]);
/** The first part of the keys of `import/import-rows.ts`. */
export const IMPORT_SPACE = "althing import";
/** As in `sql/storage/row-keys.ts`. */
export const SQL_ROWS: KeyRange = prefixRange(Uint8Array.of(0x60));

/** No `Key` is encoded in this range. A scan of it only takes a timestamp, and needs no permission. */
export const NO_KEYS: KeyRange = { from: Uint8Array.of(0), to: Uint8Array.of(0, 0) };

/** The ranges of all other keys, in key order. */
const applicationRanges: readonly KeyRange[] = [
  { from: EMPTY_BYTES, to: SERVICE_ROWS.from },
  { from: SERVICE_ROWS.to as Uint8Array, to: FILE_ROWS.from }, // both ranges are bounded
  { from: FILE_ROWS.to as Uint8Array, to: SQL_ROWS.from },
];

/** own-rows/hidden: as `encodeKey`. */
export function keyIn(access: KeyAccess, action: string, key: Key, bytesMax: number): Uint8Array {
  const bytes = encodeKey(action, typeof access === "string" ? key : renamed(access, key), bytesMax);
  if (access !== "application" || !(containsKey(FILE_ROWS, bytes) || containsKey(SERVICE_ROWS, bytes))) return bytes;
  const reason = `tuples that begin with "fs", or with "althing" and a space, are reserved`;
  throw invalid(`${action} ${formatKey(key)}`, `${reason}; begin the key with another word`);
}

/** As `encodeSpan`. */
export function spanIn(access: KeyAccess, span: Span, bytesMax: number): KeyRange {
  if (typeof access === "string") return encodeSpan("scan", span, bytesMax);
  const bounds = (["prefix", "from", "to"] as const).flatMap((name) => {
    const bound = span[name];
    return bound === undefined ? [] : [[name, renamed(access, bound)] as const];
  });
  return encodeSpan("scan", Object.fromEntries(bounds), bytesMax);
}

const renamed = ({ from, to }: Exclude<KeyAccess, string>, key: Key): Key =>
  typeof key !== "string" && !(key instanceof Uint8Array) && key[0] === from ? [to, ...key.slice(1)] : key;

/** own-rows/hidden: the parts of a range that a scan reads, in its direction. None is empty. */
export function partsIn(access: KeyAccess, range: KeyRange, reverse = false): readonly KeyRange[] {
  const parts = (access === "application" ? applicationRanges : [range]).flatMap(
    (part) => intersectRanges(part, range) ?? [],
  );
  return reverse ? parts.reverse() : parts;
}

/** own-rows/node-rejects: whether the row belongs to files or to SQL, which have their own permissions. */
export const isGuardedKey = (key: Uint8Array): boolean => containsKey(FILE_ROWS, key) || containsKey(SQL_ROWS, key);

/** own-rows/tuple-keys */
export function isMalformedReservedKey(key: Uint8Array): boolean {
  if (!containsKey(SERVICE_ROWS, key)) return false;
  try {
    decodeTuple(key);
    return false;
  } catch (error) {
    if (!(error instanceof BytesError)) throw error;
    return true;
  }
}

export const hasGuardedKeys = (range: KeyRange): boolean =>
  rangesOverlap(FILE_ROWS, range) || rangesOverlap(SQL_ROWS, range);
