/**
 * Lists etcd keys and leases for the console from this node's replica, one level of the hierarchy at a time. The page
 * polls what it shows, so the cost does not depend on the write rate.
 *
 * Names are byte strings (one character per byte), as in the index, so that binary keys survive JSON.
 */

import * as v from "valibot";
import type { Authorizer } from "../../access/authorizer.ts";
import { ALL_ETCD_KEYS } from "../../access/principal.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Steps } from "../../base/slices.ts";
import type { FolderRow } from "../../coordination/store/folder-page.ts";
import type { Lease } from "../../coordination/store/lease-table.ts";
import { bytesOfName } from "../../coordination/store/record.ts";
import { REPLACED, type Store } from "../../coordination/store/store.ts";
import { prefixRange } from "../../keyspace/key-range.ts";
import { fields, integerText, none, parseRequest, text } from "../api/fields.ts";
import type { ApiRoute } from "../api/route.ts";

export interface KeyRow {
  /** A folder ends in `/`. */
  readonly name: string;
  readonly isFolder: boolean;
  /** Set for keys only: the last modification revision, the version, and the lease id ("0" for none). */
  readonly revision?: number;
  readonly version?: number;
  readonly lease?: string;
}

export interface KeyPage {
  readonly rows: readonly KeyRow[];
  readonly next: string | null;
  readonly revision: number;
  /** The key count of the whole store, including deleted keys that are not compacted yet. */
  readonly total: number;
}

export interface LeaseRow {
  readonly id: string;
  /** The time to live in seconds. */
  readonly ttl: number;
  readonly keyCount: number;
  readonly keys: readonly { readonly name: string; readonly created: number }[];
}

export interface LeasePage {
  readonly leases: readonly LeaseRow[];
  readonly total: number;
}

const ROWS_MAX = 500;
const LEASES_MAX = 200;
/** The number of keys listed per lease. */
const LEASE_KEYS = 5;
const LEASE_KEY_BYTES = 1_024;

const pageFields = fields({
  prefix: v.optional(v.pipe(text, v.regex(/^[^\u0100-\uffff]*$/, "must have one character per byte")), ""),
  from: v.exactOptional(text),
  limit: v.exactOptional(integerText(1)),
});

export function keyRoutes(store: Store, access: Authorizer): readonly ApiRoute[] {
  return [
    {
      method: "GET",
      path: "console/keys",
      rule: "handler",
      handle: async ({ input, principal }): Promise<KeyPage> => {
        const { prefix, from, limit = ROWS_MAX } = parseRequest(pageFields, input, "list the keys");
        const keys = prefix === "" ? ALL_ETCD_KEYS : { type: "etcd" as const, ...prefixRange(bytesOfName(prefix)) };
        access.require(principal, "read", keys, "list the keys");
        return await readWhole(store, "list the keys", () => {
          const page = store.folder({ prefix, from, limit: Math.min(limit, ROWS_MAX) });
          const { revision, keyCount: total } = store;
          return { rows: page.rows.map(rowOf), next: page.next ?? null, revision, total };
        });
      },
    },
    {
      method: "GET",
      path: "console/leases",
      rule: ["read", ALL_ETCD_KEYS],
      handle: async ({ input }): Promise<LeasePage> => {
        parseRequest(none, input, "list the leases");
        const { leases } = store;
        return await readWhole(store, "list the leases", () => ({
          leases: leases.first(LEASES_MAX).map(leaseOf),
          total: leases.size,
        }));
      },
    },
  ];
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
