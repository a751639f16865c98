/**
 * The writes that are allowed on a full disk: deletions, and the few small rows without which SQL and the file system
 * cannot delete anything. `DROP TABLE` writes to the catalog, and the deletion of an object changes the count of its
 * bucket.
 * Source  ADR 39. The keys are those of `sql/storage/row-keys.ts` and `fs/objects/object-keys.ts`.
 */
import { containsKey, type KeyRange, prefixRange } from "./key-range.ts";
import { tupleRange } from "./tuple.ts";

const SQL_CATALOG: KeyRange = prefixRange(Uint8Array.of(0x60, 0, 0, 0, 0));
const BUCKET_COUNTS: KeyRange = tupleRange(["fs", "c"]);
const FILE_GARBAGE: KeyRange = tupleRange(["fs", "g"]);
/** A mount needs its session and a replay slot to delete a file. The number of these rows is limited. */
const CLIENT_SESSIONS: KeyRange = tupleRange(["fs", "client"]);
const ALLOWED: readonly KeyRange[] = [SQL_CATALOG, BUCKET_COUNTS, FILE_GARBAGE, CLIENT_SESSIONS];

export function freesSpace({
  key,
  value,
}: {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
}): boolean {
  if (value === undefined) return true;
  return ALLOWED.some((range) => containsKey(range, key));
}
