/**
 * Buckets as rows of the database, and what this node remembers of them.
 *
 * K1. A bucket that was changed or deleted through this node is read anew by the next request. What other nodes change is seen within
 *     `FRESH_MS`.
 */
import { equalBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import type { Database } from "../../database/database.ts";
import type { Clock } from "../../ports/clock.ts";
import type { RowReader, TransactionRows } from "../namespace/transaction-rows.ts";
import type { TreeSnapshot } from "../namespace/tree-snapshots.ts";
import { allBuckets, bucketKey } from "./object-keys.ts";
import { type BucketInfo, type BucketSettings, Refusal, type SnapshotInfo } from "./object-store.ts";

const FRESH_MS = 1_000;

export interface BucketSnapshot extends TreeSnapshot, SnapshotInfo {}

export interface BucketRow {
  /** Also the id of the root folder. A bucket that is created again with the same name has another id. */
  readonly id: string;
  readonly createdMs: number;
  readonly owner: string;
  readonly settings: BucketSettings;
  /** Grows with each new quota (`bucket-counts.ts`). */
  readonly quotaNumber: number;
  /** Otherwise no change has to look for quotas of folders (`folder-quotas.ts`). */
  readonly hasFolderQuotas?: boolean;
  readonly snapshots?: readonly BucketSnapshot[];
  /** Of the newest snapshot that there ever was. */
  readonly snapshotNumber?: number;
}

export const firstSettings: BucketSettings = { versioning: "never", tags: {}, lifecycle: [], documents: {} };

export const encodeBucket = (row: BucketRow): Uint8Array => utf8(JSON.stringify(row));

/** The id of the root folder of a bucket's trash (`trash.ts`). */
export const trashOf = (bucket: string): string => `${bucket}~trash`;

/** The changes of a batch get the same bytes, which may have a long policy. */
const decoded = new WeakMap<Uint8Array, BucketRow>();
/** And the next batch usually gets equal ones. */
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

const infoOfBucket = (name: string, { createdMs, owner }: BucketRow): BucketInfo => ({ name, createdMs, owner });

/** Fails with NOT_FOUND. */
export async function bucketIn(reader: RowReader | TransactionRows, name: string): Promise<BucketRow> {
  const row = await reader.get(bucketKey(name));
  if (row === undefined) throw new Refusal("no-such-bucket", `Cannot use the bucket ${name}: it does not exist`);
  return decodeBucket(row);
}

interface Remembered {
  readonly row: Promise<BucketRow>;
  readonly sinceMs: number;
}

export class BucketTable {
  readonly #database: Database<Uint8Array>;
  readonly #clock: Clock;
  readonly #known = new Map<string, Remembered>();
  /** Ids of buckets that were used: guesses, with which one call reads the bucket and what is in it. */
  readonly #ids = new Map<string, string>();

  constructor(database: Database<Uint8Array>, clock: Clock) {
    this.#database = database;
    this.#clock = clock;
  }

  guess(name: string): string | undefined {
    return this.#ids.get(name);
  }

  noteId(name: string, id: string): void {
    this.#ids.set(name, id);
  }

  /** K1. Requests that come together share one read. */
  get(name: string): Promise<BucketRow> {
    const nowMs = this.#clock.monotonicMs();
    const known = this.#known.get(name);
    if (known !== undefined && nowMs - known.sinceMs < FRESH_MS) return known.row;
    const row = bucketIn(this.#database, name);
    const remembered = { row, sinceMs: nowMs };
    this.#known.set(name, remembered);
    row.catch(() => {
      if (this.#known.get(name) === remembered) this.forget(name);
    });
    return row;
  }

  /** K1. After every change, also if its outcome is unknown. */
  forget(name: string): void {
    this.#known.delete(name);
    this.#ids.delete(name);
  }

  async names(): Promise<readonly string[]> {
    const names: string[] = [];
    for await (const [key] of this.#database.scan(allBuckets)) names.push(key.at(-1) as string); // `bucketKey` ends in it
    return names;
  }

  async list(): Promise<readonly BucketInfo[]> {
    const buckets: BucketInfo[] = [];
    for await (const [key, value] of this.#database.scan(allBuckets)) {
      buckets.push(infoOfBucket(key.at(-1) as string, decodeBucket(value))); // `bucketKey` ends in the name
    }
    return buckets;
  }
}
