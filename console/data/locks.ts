/**
 * Derives locks from leases. An etcd lock or election consists of keys `NAME/LEASE`: the oldest key holds the lock, and
 * the others wait.
 */
import type { LeasePage } from "../../src/api/console-pages.ts";

export interface LockEntry {
  readonly lease: string;
  readonly created: number;
}

/** Returns the holder and the waiters of each lock, oldest first. */
export function locksIn({ leases }: LeasePage): ReadonlyMap<string, readonly LockEntry[]> {
  const locks = new Map<string, LockEntry[]>();
  for (const { id, keys } of leases) {
    const end = `/${hexOf(id)}`;
    for (const { name, created } of keys) {
      if (!name.endsWith(end)) continue;
      const lock = name.slice(0, -end.length);
      locks.set(lock, [...(locks.get(lock) ?? []), { lease: id, created }]);
    }
  }
  for (const entries of locks.values()) entries.sort((a, b) => a.created - b.created);
  return locks;
}

/** Formats a lease id as etcdctl does. */
export const hexOf = (id: string): string => BigInt.asUintN(64, BigInt(id)).toString(16);
