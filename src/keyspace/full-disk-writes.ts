/**
 * The writes that are allowed on a full disk: deletions, and the few small rows without which SQL, the file system and
 * restores cannot delete anything. `DROP TABLE` writes to the catalog, and the deletion of an object changes the count
 * of its bucket.
 * Source  design/storage.md#full-disks. The keys are those of `sql/storage/row-keys.ts`, `fs/objects/object-keys.ts`
 *         and `backup/jobs/job-rows.ts`.
 */
import { containsKey, type KeyRange, prefixRange } from "./key-range.ts";
import { encodeTuple, tupleRange } from "./tuple.ts";

const SQL_CATALOG: KeyRange = prefixRange(Uint8Array.of(0x60, 0, 0, 0, 0));
/** Lists the bucket's snapshots and subscribers. The object store rejects the changes that add to such a row. */
const BUCKETS: KeyRange = tupleRange(["fs", "b"]);
const BUCKET_COUNTS: KeyRange = tupleRange(["fs", "c"]);
/** Reference counts, which a deletion decrements. A new reference needs another row too, which is rejected. */
const LINEAGES: KeyRange = tupleRange(["fs", "d"]);
const SHARED_BLOBS: KeyRange = tupleRange(["fs", "e"]);
/** The same holds for the use count of a layout. The slice drops the terminator of the layout's id. */
const LAYOUT_PREFIX: Uint8Array = encodeTuple(["fs", "l", ""]).slice(0, -1);
const LAYOUTS: KeyRange = prefixRange(LAYOUT_PREFIX);
const FILE_GARBAGE: KeyRange = tupleRange(["fs", "g"]);
/** A node raises it before it deletes blobs. */
const FILE_HORIZON: KeyRange = tupleRange(["fs", "horizon"]);
/** A mount needs its session and a replay slot to delete a file. The number of these rows is limited. */
const CLIENT_SESSIONS: KeyRange = tupleRange(["fs", "client"]);
/** A restore removes its data only after it has stored its decision to stop. See also system-rows/nodes-only. */
const BACKUP_JOBS: KeyRange = tupleRange(["althing backup"]);
const ALLOWED: readonly KeyRange[] = [
  SQL_CATALOG,
  BUCKETS,
  BUCKET_COUNTS,
  LINEAGES,
  SHARED_BLOBS,
  FILE_GARBAGE,
  FILE_HORIZON,
  CLIENT_SESSIONS,
  BACKUP_JOBS,
];

/** The key of a use count ends with the layout's id. Its lists of blobs have a number after it. */
const isLayoutCount = (key: Uint8Array): boolean =>
  containsKey(LAYOUTS, key) && key.indexOf(0, LAYOUT_PREFIX.length) === key.length - 1;

export function freesSpace({
  key,
  value,
}: {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
}): boolean {
  if (value === undefined) return true;
  // Each commit asks. Most keys differ from a range's prefix in their first byte.
  for (const range of ALLOWED) if (range.from[0] === key[0] && containsKey(range, key)) return true;
  return isLayoutCount(key);
}
