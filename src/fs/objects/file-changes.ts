/**
 * Counts the files in which two keyspaces differ, by merging their listings. It reads no contents.
 *
 * file-diff/changed. A file has changed if its ETag, size, headers, metadata, tags, mode, owner, link target or
 *     extended attributes differ. Its times do not count, nor do older versions, snapshots and the trash.
 */
import { mergeSorted } from "../../base/merge-sorted.ts";
import type { Database } from "../../database/database.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import { comparePaths } from "../namespace/name-order.ts";
import type { NameTree } from "../namespace/name-tree.ts";
import { storedRows } from "../namespace/transaction-rows.ts";
import { listTree, type TreeListEntry } from "../namespace/tree-list.ts";
import { isStagingName } from "./bucket-names.ts";
import type { BucketDiff } from "./bucket-diff.ts";
import { decodeBucket } from "./bucket-table.ts";
import { allBuckets } from "./object-keys.ts";
import { decodeObjectValue } from "./object-row.ts";
import { byteCountOf } from "./stored-content.ts";

export interface FileSide {
  /** All its transactions read one snapshot. */
  readonly database: Database;
  readonly names: NameTree;
}

/** Called for each page. It yields to the event loop, and may throw to cancel. */
type OnFiles = (bucket: string, count: number) => Promise<void>;

const PAGE_FILES = 1_000;

/** Yields the buckets that differ, by name. Fails as reads do. */
export async function* bucketDiffs(from: FileSide, to: FileSide, onFiles: OnFiles): AsyncGenerator<BucketDiff> {
  const [before, after] = [await bucketsOf(from), await bucketsOf(to)];
  for (const bucket of [...new Set([...before.keys(), ...after.keys()])].sort()) {
    const [old, now] = [before.get(bucket), after.get(bucket)];
    const counts = { added: 0, changed: 0, removed: 0 };
    for await (const pairs of mergeSorted(filesOf(from, old), filesOf(to, now), (a, b) =>
      comparePaths(a.path, b.path),
    )) {
      for (const [a, b] of pairs) {
        if (a === undefined) counts.added++;
        else if (b === undefined) counts.removed++;
        else if (stateOf(a) !== stateOf(b)) counts.changed++;
      }
      await onFiles(bucket, pairs.length);
    }
    const change = old === undefined ? "created" : now === undefined ? "dropped" : "changed";
    if (change !== "changed" || counts.added + counts.changed + counts.removed > 0) yield { bucket, change, ...counts };
  }
}

/** The ids, by name. */
async function bucketsOf({ database }: FileSide): Promise<ReadonlyMap<string, string>> {
  const buckets = new Map<string, string>();
  for await (const [key, value] of database.withValues(storedRows, "reserved").scan<Tuple>(allBuckets)) {
    const name = key.at(-1) as string; // `bucketKey` ends in it
    if (!isStagingName(name)) buckets.set(name, decodeBucket(value).id);
  }
  return buckets;
}

/** Each page has its own transaction, because one that stays open for hours would be aborted. */
async function* filesOf(
  { database, names }: FileSide,
  root: string | undefined,
): AsyncGenerator<readonly TreeListEntry[]> {
  for (let from: string | undefined = ""; from !== undefined && root !== undefined;) {
    const page: { readonly from: string; readonly limit: number } = { from, limit: PAGE_FILES };
    const { files, next } = await database
      .withValues(storedRows, "reserved")
      .snapshot((reader) => listTree(names, reader, root, page));
    yield files.filter(({ path }) => !path.endsWith("/")); // those mark directories
    from = next;
  }
}

/** file-diff/changed */
function stateOf({ value }: TreeListEntry): string {
  const { etag, content, attributes, posix: { mode, uid, gid, target, xattrs } = {} } = decodeObjectValue(value);
  return JSON.stringify([etag, byteCountOf(content), attributes, mode, uid, gid, target, xattrs]);
}
