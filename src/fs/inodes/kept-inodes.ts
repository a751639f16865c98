/**
 * Files that have lost their last name while a session has them open. They are objects `SESSION/INODE` in a hidden tree
 * of their bucket, so the quotas count them and the audit sees them.
 *
 * kept-inode/until-released. A kept inode can be read and written until its session releases it or ends.
 */

import { listTree } from "../namespace/tree-list.ts";
import type { BucketRow } from "../objects/bucket-table.ts";
import { giveUpNumber, newVersionOf, shareVersion } from "../objects/copies.ts";
import { ObjectStoreError } from "../objects/object-store.ts";
import type { StoreParts } from "../objects/store-parts.ts";
import { type FileInode, keptBucket } from "./inode-finder.ts";
import { check, checkName } from "./inode-requests.ts";
import type { InodeCalls, InodeRef } from "./inode-service.ts";
import { type InodeWork, inTransaction } from "./inode-work.ts";

/** Inodes that one transaction deletes. */
const STEP = 100;

/** Runs `remove`, which takes a name from the file, and keeps the inode if it is open and has no other name. */
export async function keeping(
  work: InodeWork,
  { inode, target, found }: FileInode,
  { session, keep = [] }: { readonly session: string; readonly keep?: readonly string[] },
  remove: () => Promise<void>,
): Promise<{ readonly kept?: InodeRef }> {
  const { versions } = work.parts;
  const { newest } = found;
  if (!keep.includes(inode) || newest.posix?.links !== undefined) return await remove().then(() => ({}));
  checkName(session, "session");
  const isShared = await shareVersion(versions, work.change, target, undefined, newest);
  await giveUpNumber(versions, work.change, target, newest);
  await remove();
  const place = { keptAs: target.key, keptIn: await versions.quotas.keptIn(work.rows, target) };
  const posix = { ...newest.posix, inode, isIndexed: true as const, ...place, changed: work.now };
  // The trash or an older version may count the bytes too, and a deletion must not fail for that.
  const { settings, ...kept } = keptBucket(target.bucket);
  const { quota: _, ...unlimited } = settings;
  const bucket: BucketRow = { ...kept, settings: unlimited };
  const key = `${session}/${inode}`;
  await versions.add(work.change, { bucket, key }, { ...newVersionOf(newest), isShared, posix });
  return { kept: { path: `/${key}`, inode } };
}

export async function release(work: InodeWork, { session, file }: InodeCalls["release"]["request"]): Promise<object> {
  const inode = await work.find(file);
  check(inode.path.startsWith(`/${session}/`), "inode", "this session has not kept it");
  if (!inode.isDirectory) await work.parts.versions.removeNewest(work.change, inode.target, inode.found);
  return {};
}

export async function releaseKept(parts: StoreParts, bucket: string, session: string): Promise<void> {
  const step = async (work: InodeWork): Promise<boolean> => {
    const kept = keptBucket(await work.bucket());
    const { files, next } = await listTree(parts.names, work.rows, kept.id, { prefix: `${session}/`, limit: STEP });
    for (const { path } of files) await parts.versions.delete(work.change, { bucket: kept, key: path }, 0);
    return next !== undefined;
  };
  try {
    while (await inTransaction(parts, { bucket }, {}, {}, step));
  } catch (error) {
    if (!(error instanceof ObjectStoreError) || error.reason !== "no-such-bucket") throw error;
  }
}
