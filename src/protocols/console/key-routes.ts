/**
 * Lists etcd keys and leases for the console from this node's replica, one level of the hierarchy at a time. The page
 * polls what it shows, so the cost does not depend on the write rate.
 *
 * Names are byte strings (one character per byte), as in the index, so that binary keys survive JSON.
 */

import type { Authorizer } from "../../access/authorizer.ts";
import { ALL_ETCD_KEYS, type Permission } from "../../access/principal.ts";
import type { keyPageRoutes } from "../../api/console.ts";
import type { KeyRow, LeaseRow } from "../../api/console-pages.ts";
import { compareBytes } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Steps } from "../../base/slices.ts";
import type { FolderRow, NameRange } from "../../coordination/store/folder-page.ts";
import type { Lease } from "../../coordination/store/lease-table.ts";
import { bytesOfName } from "../../coordination/store/record.ts";
import { REPLACED, type Store } from "../../coordination/store/store.ts";
import { intersectRanges, type KeyRange, prefixRange, singleKeyRange } from "../../keyspace/key-range.ts";
import type { Handlers } from "../api/route.ts";

const ROWS_MAX = 500;
const LEASES_MAX = 200;
/** The number of keys listed per lease. */
const LEASE_KEYS = 5;
const LEASE_KEY_BYTES = 1_024;

export function keyPageHandlers(store: Store, access: Authorizer): Handlers<typeof keyPageRoutes> {
  return {
    keys: async ({ input: { prefix, from, limit = ROWS_MAX }, principal }) => {
      const range = prefix === "" ? { from: Uint8Array.of(0), to: undefined } : prefixRange(bytesOfName(prefix));
      const keys = { type: "etcd" as const, ...range };
      const within = access.allow(principal, "read", keys)
        ? undefined
        : readableIn(keys, access.permissionsOf(principal));
      if (within?.length === 0) throw access.denial(principal, "list the keys", ["read", keys]);
      const readsAll = access.allow(principal, "read", ALL_ETCD_KEYS);
      return await readWhole(store, "list the keys", () => {
        const page = store.folder({ prefix, from, within, limit: Math.min(limit, ROWS_MAX) });
        const [{ revision }, total] = [store, readsAll ? store.mvcc.liveKeyCount : null];
        return { rows: page.rows.map(rowOf), next: page.next ?? null, revision, total };
      });
    },
    leases: async () => {
      const { leases } = store;
      return await readWhole(store, "list the leases", () => ({
        leases: leases.first(LEASES_MAX).map(leaseOf),
        total: leases.size,
      }));
    },
  };
}

/** The parts of `keys` that these permissions allow to read, sorted. */
function readableIn(keys: KeyRange, permissions: readonly Permission[]): readonly NameRange[] {
  const nameOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");
  return permissions
    .flatMap(({ actions, resource }) => {
      if (resource.type !== "etcd" || !actions.includes("read")) return [];
      return intersectRanges(keys, "key" in resource ? singleKeyRange(resource.key) : resource) ?? [];
    })
    .sort((a, b) => compareBytes(a.from, b.from))
    .map(({ from, to }) => ({ from: nameOf(from), to: to && nameOf(to) }));
}

/** Runs `read` between two commands (kv-store/sliced-command), on a complete state (kv-store/no-read-in-install). */
async function readWhole<T>(store: Store, action: string, read: () => T): Promise<T> {
  const steps = function* (): Steps<T> {
    while (store.mvcc.isSuspended) yield;
    return read();
  };
  const result = await store.lane.do(action, store.inSlices(steps));
  if (result !== REPLACED) return result;
  const why = "this node is installing a snapshot; try again later, or on another node";
  throw new AlthingError("UNREACHABLE", `Cannot ${action}: ${why}`);
}

function rowOf(row: FolderRow): KeyRow {
  if (row.type === "folder") return { name: row.name, isFolder: true };
  const { name, main, version, lease } = row.entry;
  return { name, isFolder: false, revision: main, version, lease: String(lease) };
}

function leaseOf({ id, ttl, keys }: Lease): LeaseRow {
  const listed: { name: string; created: number }[] = [];
  for (const { name, createRevision: created } of keys) {
    if (listed.length === LEASE_KEYS) break;
    listed.push({ name: name.slice(0, LEASE_KEY_BYTES), created });
  }
  return { id: String(id), ttl, keyCount: keys.size, keys: listed };
}
