/**
 * File locks as rows, so that they hold across nodes and survive the failure of any of them.
 * Leaves  the rules for ranges to `lock-table.ts`, and transactions and the fence to the caller.
 *
 * file-locks/indexed. A session has a row for each file on which it holds a lock, so that its end releases them all.
 * file-locks/ended-holder. The locks of a session that has ended conflict with nothing, even before they are released.
 *     A branch inherits such locks from its parent's mounts.
 * file-locks/bounded. A file has at most `FILE_LOCKS_MAX` locks, and a session locks at most `LOCKED_FILES_MAX` files.
 */
import { assert } from "../../base/assert.ts";
import { errnoError, type FileLock, type InBucket, type InodeRef } from "../inodes/inode-service.ts";
import { allRows, type RowReader, type TransactionRows } from "../namespace/transaction-rows.ts";
import { conflictOf, type HeldLock, withLock, withoutRange } from "./lock-table.ts";
import {
  decodeRow,
  encodeRow,
  heldBy,
  heldCountKey,
  heldKey,
  idIn,
  locksKey,
  readRow,
  sessionKey,
} from "./session-keys.ts";

export const FILE_LOCKS_MAX = 1_000;
export const LOCKED_FILES_MAX = 10_000;

export interface LockTarget extends InBucket {
  readonly session: string;
  readonly file: InodeRef;
}

export type LockResult = { readonly conflict?: FileLock };

/** Acquires or converts a lock, or returns a conflicting one. Fails with ENOLCK. */
export async function acquireLock(rows: TransactionRows, target: LockTarget, lock: FileLock): Promise<LockResult> {
  const wanted = { ...lock, session: target.session };
  const locks = await withoutEnded(rows, await loadLocks(rows, target), wanted);
  const conflict = conflictOf(locks, wanted);
  if (conflict === undefined) await storeLocks(rows, target, withLock(locks, wanted));
  // As on Linux, a failed conversion drops the old lock. Otherwise two readers that both upgrade would deadlock.
  else if (lock.kind === "flock") await storeLocks(rows, target, withoutRange(locks, wanted));
  return resultOf(conflict);
}

/** Fails with ENOLCK if the file has no space for both parts of a lock that is split. */
export async function releaseLock(
  rows: TransactionRows,
  target: LockTarget,
  range: Omit<FileLock, "type" | "pid">,
): Promise<void> {
  await storeLocks(rows, target, withoutRange(await loadLocks(rows, target), { ...range, session: target.session }));
}

export async function testLock(reader: RowReader, target: LockTarget, lock: FileLock): Promise<LockResult> {
  const wanted = { ...lock, session: target.session };
  return resultOf(conflictOf(await withoutEnded(reader, await locksOf(reader, target), wanted), wanted));
}

/** file-locks/ended-holder. It looks only at the sessions that are in the way of `wanted`. */
async function withoutEnded(
  reader: RowReader,
  locks: readonly HeldLock[],
  wanted: HeldLock,
): Promise<readonly HeldLock[]> {
  const holder = conflictOf(locks, wanted)?.session;
  if (holder === undefined || (await reader.get(sessionKey(holder))) !== undefined) return locks;
  const others = locks.filter(({ session }) => session !== holder);
  return await withoutEnded(reader, others, wanted);
}

/** Releases a session's locks on up to `limit` files. Returns the number of files. */
export async function releaseLocksOf(
  rows: TransactionRows,
  owner: Omit<LockTarget, "file">,
  limit: number,
): Promise<number> {
  const files = await lockedFiles(rows, owner.session, limit);
  await rows.load(files.map(({ inode }) => locksKey(owner.bucket, inode)));
  for (const file of files) {
    const target = { ...owner, file };
    const others = (await loadLocks(rows, target)).filter(({ session }) => session !== owner.session);
    await storeLocks(rows, target, others);
  }
  return files.length;
}

/** Each with the path that it had when the session locked it. */
export async function lockedFiles(reader: RowReader, session: string, limit: number): Promise<readonly InodeRef[]> {
  const held = await allRows(reader, { ...heldBy(session), limit });
  return held.map(([key, value]) => ({ inode: idIn(key), path: decodeRow<string>(value) }));
}

export async function locksOf(reader: RowReader, { bucket, file }: LockTarget): Promise<readonly HeldLock[]> {
  return (await readRow<readonly HeldLock[]>(reader, locksKey(bucket, file.inode))) ?? [];
}

async function loadLocks(rows: TransactionRows, target: LockTarget): Promise<readonly HeldLock[]> {
  const { bucket, session, file } = target;
  await rows.load([locksKey(bucket, file.inode), heldKey(session, file.inode)]);
  return await locksOf(rows, target);
}

/** file-locks/indexed, file-locks/bounded */
async function storeLocks(rows: TransactionRows, target: LockTarget, locks: readonly HeldLock[]): Promise<void> {
  const { bucket, session, file } = target;
  const tooMany = (why: string): Error => errnoError("ENOLCK", `Cannot change the locks of ${file.path}: ${why}`);
  if (locks.length > FILE_LOCKS_MAX) throw tooMany(`a file can have ${FILE_LOCKS_MAX} locks`);
  const held = (await rows.get(heldKey(session, file.inode))) !== undefined;
  const holds = locks.some((lock) => lock.session === session);
  if (!held && !holds) return;
  if (held !== holds) {
    const count = ((await readRow<number>(rows, heldCountKey(session))) ?? 0) + (holds ? 1 : -1);
    assert(count >= 0, "file-locks/indexed: each locked file is counted", { session });
    if (count > LOCKED_FILES_MAX) throw tooMany(`a session can lock ${LOCKED_FILES_MAX} files`);
    if (count === 0) rows.delete(heldCountKey(session));
    else rows.put(heldCountKey(session), encodeRow(count));
    if (holds) rows.put(heldKey(session, file.inode), encodeRow(file.path));
    else rows.delete(heldKey(session, file.inode));
  }
  if (locks.length === 0) rows.delete(locksKey(bucket, file.inode));
  else rows.put(locksKey(bucket, file.inode), encodeRow(locks));
}

/** The id of the holder's session is not disclosed. */
function resultOf(conflict: HeldLock | undefined): LockResult {
  if (conflict === undefined) return {};
  const { session: _, ...lock } = conflict;
  return { conflict: lock };
}
