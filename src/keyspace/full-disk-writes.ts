/**
 * The writes that are allowed on a full disk: deletions, and the few small rows without which SQL, the file system and
 * restores cannot delete anything. `DROP TABLE` writes to the catalog, and the deletion of an object changes the count
 * of its bucket.
 * Source  ADR 39. The keys are those of `sql/storage/row-keys.ts`, `fs/objects/object-keys.ts` and
 *         `backup/jobs/job-rows.ts`.
 */
import { containsKey, type KeyRange, prefixRange } from "./key-range.ts";
import { encodeTuple, tupleRange } from "./tuple.ts";

const SQL_CATALOG: KeyRange = prefixRange(Uint8Array.of(0x60, 0, 0, 0, 0));
const BUCKET_COUNTS: KeyRange = tupleRange(["fs", "c"]);
const FILE_GARBAGE: KeyRange = tupleRange(["fs", "g"]);
/** A mount needs its session and a replay slot to delete a file. The number of these rows is limited. */
const CLIENT_SESSIONS: KeyRange = tupleRange(["fs", "client"]);
/** A restore removes its data only after it has stored its decision to stop. See also system-rows/nodes-only. */
const BACKUP_JOBS: KeyRange = tupleRange(["althing backup"]);
/** It then renames its staging bucket. No client can use such a name. The slice drops the string's terminator. */
const STAGING_BUCKETS: KeyRange = prefixRange(encodeTuple(["fs", "b", "restore/"]).slice(0, -1));
const ALLOWED: readonly KeyRange[] = [
  SQL_CATALOG,
  BUCKET_COUNTS,
  FILE_GARBAGE,
  CLIENT_SESSIONS,
  BACKUP_JOBS,
  STAGING_BUCKETS,
];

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
