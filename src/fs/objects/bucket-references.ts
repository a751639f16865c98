/** Lists the erasure coding policies, and the blobs that each bucket references, for `erasure/erasure-plan.ts`. */
import type { Database } from "../../database/database.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import type { PlannedBucket } from "../erasure/erasure-plan.ts";
import type { BucketPolicy } from "../erasure/shard-nodes.ts";
import { type RowReader, storedRows } from "../namespace/transaction-rows.ts";
import { decodeFolder, isFolderRow } from "../namespace/tree-rows.ts";
import { decodeRetained } from "../namespace/tree-snapshots.ts";
import { decodeBucket, keptOf, trashOf } from "./bucket-table.ts";
import { allBuckets, below, bucketKey, layoutKey, NAMES, RETAINED, VERSION } from "./object-keys.ts";
import { decodeObject } from "./object-row.ts";
import type { RowBlobs } from "./row-references.ts";
import { extentsOfLayout } from "./stored-content.ts";

/** Fails as database reads do. */
export async function bucketPolicies(database: Database): Promise<readonly BucketPolicy[]> {
  const policies: BucketPolicy[] = [];
  for await (const [key, value] of database.withValues(storedRows).scan<Tuple>(allBuckets)) {
    const layout = decodeBucket(value).settings.erasure;
    if (layout !== undefined) policies.push({ bucket: key.at(-1) as string, layout }); // `bucketKey` ends in the name
  }
  return policies;
}

/** Calls `work` with all buckets at one snapshot, so that a concurrent rename hides no file. Fails as reads do. */
export function withBuckets<R>(
  database: Database,
  work: (buckets: readonly PlannedBucket[]) => Promise<R>,
): Promise<R> {
  return database.withValues(storedRows).snapshot(async (reader: RowReader) => {
    const buckets: PlannedBucket[] = [];
    for await (const [, value] of reader.scan(allBuckets)) {
      const { id, settings } = decodeBucket(value);
      buckets.push({ layout: settings.erasure, rows: () => blobsOfBucket(reader, id) });
    }
    return await work(buckets);
  });
}

/**
 * The buckets of a branch that have one of these policies by name. Their rows are not read at one snapshot, so a rename
 * may turn a file into copies until the next audit. Fails as reads do.
 */
export async function codedBuckets(
  branch: Database,
  policies: readonly BucketPolicy[],
): Promise<readonly PlannedBucket[]> {
  const reader = branch.withValues(storedRows);
  const buckets: PlannedBucket[] = [];
  for (const { bucket, layout } of policies) {
    const stored = await reader.get(bucketKey(bucket));
    if (stored !== undefined) buckets.push({ layout, rows: () => blobsOfBucket(reader, decodeBucket(stored).id) });
  }
  return buckets;
}

async function* blobsOfBucket(reader: RowReader, bucket: string): AsyncGenerator<RowBlobs, void, undefined> {
  const layoutRows = async (id: string): Promise<readonly Uint8Array[]> => {
    const rows: Uint8Array[] = [];
    for await (const [, row] of reader.scan({ ...below(layoutKey(id)), from: layoutKey(id, 0) })) rows.push(row);
    return rows;
  };
  for await (const row of versionsIn(reader, bucket)) {
    const { content, isShared } = decodeObject(row);
    yield { extents: content.type === "blobs" ? content.extents : [], isShared };
    if (content.type === "inline" || content.layout === undefined) continue;
    for await (const extents of extentsOfLayout(content.layout, layoutRows)) yield { extents, isShared: true };
  }
}

/** The rows of all versions in a bucket, its trash, its open unlinked files and its snapshots; not of uploads. */
async function* versionsIn(reader: RowReader, bucket: string): AsyncGenerator<Uint8Array, void, undefined> {
  const folders = [bucket, trashOf(bucket), keptOf(bucket)];
  for (let folder = folders.pop(); folder !== undefined; folder = folders.pop()) {
    for await (const [key, value] of reader.scan(below([...NAMES, folder]))) {
      if (key.length > 4 && key[4] !== VERSION) continue;
      if (isFolderRow(value)) folders.push(decodeFolder(key, value).id);
      else yield value;
    }
  }
  for await (const [, retained] of reader.scan(below([...RETAINED, bucket]))) {
    const { value } = decodeRetained(retained);
    if (!isFolderRow(value)) yield value;
  }
}
