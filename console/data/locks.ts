/** Who holds which lock. Locks and elections of etcd are keys `NAME/LEASE` under that lease: the oldest one holds, and the others wait. */
import type { LeasePage } from "../../src/protocols/console/key-routes.ts";

export interface LockEntry {
  readonly lease: string;
  readonly created: number;
}

/** By the name of the lock, those in it by age. */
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
  for (const places of locks.values()) places.sort((a, b) => a.created - b.created);
  return locks;
}

/** As etcd's tools write it. */
export const hexOf = (id: string): string => BigInt.asUintN(64, BigInt(id)).toString(16);
