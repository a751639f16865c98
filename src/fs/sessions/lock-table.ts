/**
 * The advisory locks of one file, as pure functions over a list.
 * Source  POSIX.1-2024, fcntl(), "Advisory record locking"; flock(2) of Linux.
 *
 * A holder is an owner within a session. The two kinds of lock are independent, as on Linux.
 *
 * lock-table/exclusion. If locks of one kind and of two holders overlap, both are read locks.
 * lock-table/canonical. The locks of one holder and kind do not overlap, and those of one type are not adjacent.
 *
 * Example: a holder has a write lock on 0 to 100.
 *     it read-locks 40 to 60      write 0 to 40, read 40 to 60, write 60 to 100
 *     it write-locks 40 to 60     write 0 to 100
 */
import { assert } from "../../base/assert.ts";
import type { FileLock } from "../inodes/inode-service.ts";

export interface HeldLock extends FileLock {
  readonly session: string;
}

export type LockRange = Omit<HeldLock, "type" | "pid">;

const endOf = ({ to }: LockRange): number => to ?? Number.POSITIVE_INFINITY;
const overlap = (a: LockRange, b: LockRange): boolean => a.from < endOf(b) && b.from < endOf(a);
const haveSameHolder = (a: LockRange, b: LockRange): boolean =>
  a.kind === b.kind && a.session === b.session && a.owner === b.owner;

function over({ to: _, ...lock }: HeldLock, from: number, end: number): HeldLock {
  return end === Number.POSITIVE_INFINITY ? { ...lock, from } : { ...lock, from, to: end };
}

export function conflictOf(locks: readonly HeldLock[], wanted: HeldLock): HeldLock | undefined {
  return locks.find(
    (held) =>
      held.kind === wanted.kind &&
      !haveSameHolder(held, wanted) &&
      (held.type === "write" || wanted.type === "write") &&
      overlap(held, wanted),
  );
}

/** Removes the range from its holder's locks, which may split one of them. */
export function withoutRange(locks: readonly HeldLock[], range: LockRange): readonly HeldLock[] {
  return locks.flatMap((held) => {
    if (!haveSameHolder(held, range) || !overlap(held, range)) return [held];
    const before = held.from < range.from ? [over(held, held.from, range.from)] : [];
    const after = endOf(range) < endOf(held) ? [over(held, endOf(range), endOf(held))] : [];
    return [...before, ...after];
  });
}

/** Adds a lock that has no conflict. It replaces its holder's locks in the range. */
export function withLock(locks: readonly HeldLock[], wanted: HeldLock): readonly HeldLock[] {
  assert(conflictOf(locks, wanted) === undefined, "lock-table/exclusion: a conflicting lock is not granted");
  const others: HeldLock[] = [];
  let [from, end] = [wanted.from, endOf(wanted)];
  for (const held of withoutRange(locks, wanted)) {
    const isOwn = haveSameHolder(held, wanted);
    assert(!isOwn || !overlap(held, wanted), "lock-table/canonical: the range was removed");
    const canMerge = isOwn && held.type === wanted.type;
    if (canMerge && endOf(held) === wanted.from) from = held.from;
    else if (canMerge && held.from === endOf(wanted)) end = endOf(held);
    else others.push(held);
  }
  return [...others, over(wanted, from, end)];
}
