/**
 * Usage counters (bytes and objects) and quota enforcement for a bucket, or for a folder with a quota
 * (`folder-quotas.ts`).
 * Source  escrow: O'Neil 1986, section 3 (parts of a limited quantity are reserved, so that transactions do not contend
 *         for one record).
 *
 * Each node counts what it adds and removes in its own row, in the same transaction as the change. So nodes never wait
 * for each other, and the sum over the rows is exact. A node's count is negative if it deletes more than it stored.
 *
 * With a quota, each node has a share of the free space, and reads the other rows only when its share is used up:
 *
 *     quota 100    a has 30, may reach 50     b has 20, may reach 40     10 are free
 *     a puts 15    a has 45, may reach 50                                no other row is read
 *     a puts 25    70 > 50; 10 free + its own 5 are too few              a revokes b's unused share: b may reach 20
 *                  a has 70, may reach 75     b has 20                   100 - 70 - 20 = 10 were left: a gets half
 *
 * bucket-quota/never-exceeded. The usage and the unused shares of all nodes together never exceed the quota, unless the
 *     quota was lowered.
 * bucket-quota/no-false-reject. A change that fits into the quota is never rejected, regardless of which nodes hold the
 *     shares.
 */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import type { RowReader, TransactionRows } from "../namespace/transaction-rows.ts";
import { countKey, countsOf } from "./object-keys.ts";
import { ObjectStoreError, type QuotaLimits } from "./object-store.ts";

export interface Amount {
  readonly bytes: number;
  readonly objects: number;
}

/** A bucket or folder with its own usage counters. */
export interface Counted {
  readonly id: string;
  /** For messages: `the bucket`, `the folder 2024/`. */
  readonly what: string;
  readonly quota?: QuotaLimits | undefined;
  /** Incremented with each new quota. */
  readonly quotaNumber: number;
}

interface CountRow extends Amount {
  /** The usage this node may reach without reading the other rows, and the quota that this share belongs to. */
  readonly share?: Amount & { readonly quotaNumber: number };
}

export const NOTHING: Amount = { bytes: 0, objects: 0 };
const UNLIMITED = Number.MAX_SAFE_INTEGER;

/** Caches the last encoded row, because each change of a transaction reads what the previous one wrote. */
let last: { readonly bytes: Uint8Array; readonly row: CountRow } | undefined;

function encode(row: CountRow): Uint8Array {
  last = { bytes: utf8(JSON.stringify(row)), row };
  return last.bytes;
}

const decode = (bytes: Uint8Array): CountRow =>
  bytes === last?.bytes ? last.row : (JSON.parse(fromUtf8(bytes)) as CountRow); // written above

export const sum = (a: Amount, b: Amount): Amount => ({ bytes: a.bytes + b.bytes, objects: a.objects + b.objects });
export const difference = (a: Amount, b: Amount): Amount => ({
  bytes: a.bytes - b.bytes,
  objects: a.objects - b.objects,
});
const isWithin = (a: Amount, b: Amount): boolean => a.bytes <= b.bytes && a.objects <= b.objects;
const greater = (a: Amount, b: Amount): Amount => ({
  bytes: Math.max(a.bytes, b.bytes),
  objects: Math.max(a.objects, b.objects),
});

/** Returns the sum of the counters of all nodes, except for the one with that name. */
export async function countedIn(reader: RowReader, id: string, except?: string): Promise<Amount> {
  let total = NOTHING;
  for await (const [key, value] of reader.scan(countsOf(id)))
    if (key.at(-1) !== except) total = sum(total, decode(value));
  return total;
}

/** Adds an empty counter, whose key was read and is absent. */
export const createCounter = (rows: TransactionRows, key: Tuple): void => rows.put(key, encode(NOTHING));

/** Counts a change. Fails with QUOTA_EXCEEDED if it does not fit into the quota. */
export async function countChange(
  rows: TransactionRows,
  { id, what, quota, quotaNumber }: Counted,
  node: string,
  change: Amount,
): Promise<void> {
  if (change.bytes === 0 && change.objects === 0) return;
  const key = countKey(id, node);
  const stored = await rows.get(key);
  const own: CountRow = stored === undefined ? NOTHING : decode(stored);
  const next = sum(own, change);
  const share = own.share?.quotaNumber === quotaNumber ? own.share : undefined;
  const isFree = quota === undefined || isWithin(change, NOTHING) || (share !== undefined && isWithin(next, share));
  if (isFree) {
    rows.put(key, encode(share === undefined ? next : { ...next, share }));
    return;
  }
  const limit = { bytes: quota.bytes ?? UNLIMITED, objects: quota.objects ?? UNLIMITED };
  const free = await freeIn(rows, { id, quotaNumber, key, what, quota }, difference(limit, own), change);
  const left = difference(free, change);
  const half = { bytes: Math.floor(left.bytes / 2), objects: Math.floor(left.objects / 2) };
  rows.put(key, encode({ ...next, share: { ...sum(next, greater(half, NOTHING)), quotaNumber } }));
}

/** The quota left for this node, out of `limit`. Revokes the shares of other nodes if `change` does not fit. */
async function freeIn(
  rows: TransactionRows,
  { id, quotaNumber, key, what, quota }: Counted & { readonly key: Tuple; readonly quota: QuotaLimits },
  limit: Amount,
  change: Amount,
): Promise<Amount> {
  const others: { readonly key: Tuple; readonly row: CountRow }[] = [];
  for await (const [at, value] of rows.scan(countsOf(id))) {
    if (at.at(-1) !== key.at(-1)) others.push({ key: at, row: decode(value) });
  }
  await rows.lock(others.map((other) => other.key)); // the other nodes update their rows constantly
  const reached = ({ share, ...used }: CountRow): Amount =>
    share?.quotaNumber === quotaNumber ? greater(used, share) : used;
  const free = others.reduce((left, { row }) => difference(left, reached(row)), limit);
  if (fits(change, free)) return free;
  const most = others.reduce((left, { row }) => difference(left, row), limit);
  if (!fits(change, most)) throw exceeded(what, quota, change, most);
  for (const { key: other, row } of others) {
    if (row.share !== undefined) rows.put(other, encode({ bytes: row.bytes, objects: row.objects }));
  }
  return most;
}

/** A dimension that the change does not increase may already be over its quota. */
const fits = (change: Amount, free: Amount): boolean =>
  (change.bytes <= 0 || change.bytes <= free.bytes) && (change.objects <= 0 || change.objects <= free.objects);

/** Names the limit: an object may be below several folders with quotas. */
function exceeded(what: string, { bytes, objects }: QuotaLimits, change: Amount, free: Amount): ObjectStoreError {
  const [limit = 0, left, unit] =
    bytes !== undefined && change.bytes > free.bytes
      ? [bytes, free.bytes, "bytes"]
      : [objects, free.objects, objects === 1 ? "object" : "objects"];
  const why = `the quota of ${what} is ${limit} ${unit}, and ${limit - left} are there; nothing was changed`;
  return new ObjectStoreError("quota-exceeded", `Cannot store the object: ${why}`, { limit, unit, of: what });
}
