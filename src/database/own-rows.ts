/**
 * The rows that Althing keeps for itself, beside those of programs (ADR 33):
 *
 *     ["althing …", …]     sagas, jobs, held snapshots     clients write them, through `withValues(codec, "own")`
 *     ["fs", …]            files                           only nodes read and write them
 *     the byte 60, …       SQL                             only nodes write them; no `Key` is stored there
 *
 * O1. The database of a program refuses such keys, and its scans leave them out.
 * O2. A node refuses every call of a client that names a row of files or of SQL, whatever the client is. Only who may save everything may scan tables.
 * O3. A node rejects a write to the rows of sagas, jobs and held snapshots whose key is not a tuple: no scan could pass it,
 *     and no `Key` could delete it. Their values and the shapes of their keys are input, which each reader validates.
 */
import { BytesError, EMPTY_BYTES } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { containsKey, intersectRanges, type KeyRange, prefixRange, rangesOverlap } from "../keyspace/key-range.ts";
import { decodeTuple, encodeTuple, tupleRange } from "../keyspace/tuple.ts";
import { encodeKey, type Key, textOfKey } from "./database-key.ts";

/** Which rows a database has. `own`: also Althing's own. */
export type Reach = "programs" | "own";

/** Without the zero that ends a text, so it is the beginning of every text that goes on. */
const services = prefixRange(encodeTuple(["althing "]).slice(0, -1));
export const FILE_ROWS: KeyRange = tupleRange(["fs"]);
/** As in `sql/storage/row-keys.ts`. */
export const SQL_ROWS: KeyRange = prefixRange(Uint8Array.of(0x60));

/** Every `Key` that is left, in their order. */
const ofPrograms: readonly KeyRange[] = [
  { from: EMPTY_BYTES, to: services.from },
  { from: services.to as Uint8Array, to: FILE_ROWS.from }, // these two ranges have ends
  { from: FILE_ROWS.to as Uint8Array, to: SQL_ROWS.from },
];

/** O1. As `encodeKey`. */
export function keyIn(reach: Reach, doing: string, key: Key, bytesMax: number): Uint8Array {
  const bytes = encodeKey(doing, key, bytesMax);
  if (reach === "own" || !(containsKey(FILE_ROWS, bytes) || containsKey(services, bytes))) return bytes;
  const why = `tuples that begin with "fs", or with "althing" and a space, are Althing's own`;
  throw new AlthingError(
    "REQUEST_INVALID",
    `Cannot ${doing} ${textOfKey(key)}: ${why}; begin the key with another word`,
  );
}

/** O1. The parts of a range that a scan reads, in its direction. None is empty. */
export function partsIn(reach: Reach, range: KeyRange, reverse = false): readonly KeyRange[] {
  const parts = (reach === "own" ? [range] : ofPrograms).flatMap((part) => intersectRanges(part, range) ?? []);
  return reverse ? parts.reverse() : parts;
}

/** O2. Whether the row belongs to files or to SQL, which have rights of their own. */
export const isGuardedKey = (key: Uint8Array): boolean => containsKey(FILE_ROWS, key) || containsKey(SQL_ROWS, key);

/** O3 */
export function isMalformedOwnKey(key: Uint8Array): boolean {
  if (!containsKey(services, key)) return false;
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
