/**
 * Buckets as database rows, and this node's cache of them.
 *
 * bucket-cache/freshness. After a bucket is changed or deleted through this node, the next request reads it again.
 *     Changes through other nodes are visible within `FRESH_MS`.
 */
import { BoundedMap } from "../../base/bounded-map.ts";
import { equalBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import type { Database } from "../../database/database.ts";
import type { Clock } from "../../ports/clock.ts";
import type { RowReader, TransactionRows } from "../namespace/transaction-rows.ts";
import type { TreeSnapshot } from "../namespace/tree-snapshots.ts";
import { isStagingName } from "./bucket-names.ts";
import { allBuckets, bucketKey } from "./object-keys.ts";
import { type BucketInfo, type BucketSettings, ObjectStoreError, type SnapshotInfo } from "./object-store.ts";
import type { BucketSubscriber } from "./subscribers.ts";

const FRESH_MS = 1_000;
/** A bucket that is deleted through another node leaves the cache only by eviction. */
const CACHED_MAX = 10_000;

export interface BucketSnapshot extends TreeSnapshot, SnapshotInfo {}

export interface BucketRow {
  /** Also the id of the root folder. A bucket that is created again with the same name has another id. */
  readonly id: string;
  readonly createdMs: number;
  readonly owner: string;
  readonly settings: BucketSettings;
  /** Incremented with each new quota (`bucket-counts.ts`). */
  readonly quotaNumber: number;
  /** If unset, changes skip the lookup of folder quotas (`folder-quotas.ts`). */
  readonly hasFolderQuotas?: boolean;
  readonly snapshots?: readonly BucketSnapshot[];
  /** The number of the latest snapshot ever created. */
  readonly snapshotNumber?: number;
  /** Absent: changes write no events. */
  readonly subscribers?: readonly BucketSubscriber[] | undefined;
  /** Its staging name, if a restore has created it. */
  readonly restoredAs?: string;
  /** Never stored. Set for the tree of kept inodes: the id of the bucket that counts and indexes them. */
  readonly partOf?: string;
}

export const firstSettings: BucketSettings = { versioning: "never", tags: {}, lifecycle: [], documents: {} };

export const encodeBucket = (row: BucketRow): Uint8Array => utf8(JSON.stringify(row));

/** The id of the root folder of a bucket's trash (`trash.ts`). */
export const trashOf = (bucket: string): string => `${bucket}~trash`;

/** The id of the root folder of the inodes that are unlinked and still open (`inodes/kept-inodes.ts`). */
export const keptOf = (bucket: string): string => `${bucket}~kept`;

/** Decode cache: the changes of a batch read the same bytes, which may contain a long policy. */
const decoded = new WeakMap<Uint8Array, BucketRow>();
/** The last decoded row: the next batch usually reads equal bytes. */
let last: { readonly bytes: Uint8Array; readonly row: BucketRow } | undefined;

export function decodeBucket(bytes: Uint8Array): BucketRow {
  if (bytes === last?.bytes) return last.row;
  let row = last !== undefined && equalBytes(last.bytes, bytes) ? last.row : decoded.get(bytes);
  if (row === undefined) {
    row = JSON.parse(fromUtf8(bytes)) as BucketRow; // written by `encodeBucket`
    decoded.set(bytes, row);
  }
  last = { bytes, row };
  return row;
}

const infoOfBucket = (name: string, { createdMs, owner, settings: { erasure } }: BucketRow): BucketInfo =>
  erasure === undefined ? { name, createdMs, owner } : { name, createdMs, owner, erasure };

/** Fails with NOT_FOUND, also if `id` is given and the bucket has another one (pinned-bucket/same-bucket). */
export async function bucketIn(reader: RowReader | TransactionRows, name: string, id?: string): Promise<BucketRow> {
  const row = await reader.get(bucketKey(name));
  if (row === undefined)
    throw new ObjectStoreError("no-such-bucket", `Cannot use the bucket ${name}: it does not exist`);
  const bucket = decodeBucket(row);
  if (id === undefined || id === bucket.id) return bucket;
  const why = "it was deleted and created again after the request was authorized; nothing was changed";
  throw new ObjectStoreError("no-such-bucket", `Cannot use the bucket ${name}: ${why}; send the request again`);
}

/** True if the bucket `name` is the former staging bucket. Fails with ALREADY_EXISTS if it is another one. */
export async function isRestored(rows: TransactionRows, staging: string, name: string): Promise<boolean> {
  const row = await rows.get(bucketKey(name));
  if (row === undefined || decodeBucket(row).restoredAs === staging) return row !== undefined;
  const next = "restore it under another name with --new-name, or delete the existing one";
  throw new ObjectStoreError(
    "bucket-exists",
    `Cannot restore bucket "${name}": the name is in use; nothing was changed`,
    { next },
  );
}

interface CachedBucket {
  readonly row: Promise<BucketRow>;
  readonly sinceMs: number;
}

export class BucketTable {
  readonly #database: Database<Uint8Array>;
  readonly #clock: Clock;
  readonly #known = new BoundedMap<CachedBucket>(CACHED_MAX);
  /** Cached bucket ids. They are guesses that let one call read both the bucket and its objects. */
  readonly #ids = new BoundedMap<string>(CACHED_MAX);

  constructor(database: Database<Uint8Array>, clock: Clock) {
    this.#database = database;
    this.#clock = clock;
  }

  guess(name: string): string | undefined {
    return this.#ids.get(name);
  }

  noteId(name: string, id: string): void {
    this.#ids.put(name, id);
  }

  /** bucket-cache/freshness. Concurrent requests share one read. */
  get(name: string): Promise<BucketRow> {
    const nowMs = this.#clock.monotonicMs();
    const known = this.#known.get(name);
    if (known !== undefined && nowMs - known.sinceMs < FRESH_MS) return known.row;
    const row = bucketIn(this.#database, name);
    const cached = { row, sinceMs: nowMs };
    this.#known.put(name, cached);
    row.catch(() => {
      if (this.#known.get(name) === cached) this.forget(name);
    });
    return row;
  }

  /** bucket-cache/freshness. Call after every change, even if its outcome is unknown. */
  forget(name: string): void {
    this.#known.delete(name);
    this.#ids.delete(name);
  }

  async names(): Promise<readonly string[]> {
    const names: string[] = [];
    // `bucketKey` ends in it
    for await (const [key] of this.#database.scan(allBuckets)) names.push(key.at(-1) as string);
    return names;
  }

  async list(): Promise<readonly BucketInfo[]> {
    const buckets: BucketInfo[] = [];
    for await (const [key, value] of this.#database.scan(allBuckets)) {
      const name = key.at(-1) as string; // `bucketKey` ends in the name
      if (!isStagingName(name)) buckets.push(infoOfBucket(name, decodeBucket(value)));
    }
    return buckets;
  }
}
