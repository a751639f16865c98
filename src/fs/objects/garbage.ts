/**
 * Garbage collection of rows that are no longer visible, in small steps: the parts of an ended upload, a layout without
 * users, the remains of a deleted bucket, rows retained for a removed snapshot, and folders that a SQL transaction has
 * emptied. They have an entry in the database until they are gone (`garbage-rows.ts`), so any node can resume the work.
 *
 * fs-garbage/drop-with-row. References to blobs are dropped in the transaction that removes their row. The parts that a
 *     completed upload uses have passed their references to the object.
 * fs-garbage/counted-until-removed. A bucket counts the bytes of unused parts and retained rows until they are removed.
 * fs-garbage/skip-bad-entry. An entry that cannot be processed is logged and skipped, so it does not block the others.
 */
import { hasCode } from "../../base/errors.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import type { NameTree } from "../namespace/name-tree.ts";
import type { TransactionRows } from "../namespace/transaction-rows.ts";
import { type Amount, countChange } from "./bucket-counts.ts";
import { type BucketRow, decodeBucket, trashOf } from "./bucket-table.ts";
import { type ChangeQueue, isRequestError, type QueuedChange } from "./change-queue.ts";
import { removeSomeQuotas } from "./folder-quotas.ts";
import {
  type CountingBucket,
  decodeGarbage,
  type EndedUpload,
  encodeGarbage,
  type GarbageRow,
  type RetainedRows,
} from "./garbage-rows.ts";
import { allGarbage, bucketKey, countsOf, garbageKey, partsOf } from "./object-keys.ts";
import { countedBucket } from "./object-versions.ts";
import { decodePart } from "./part-rows.ts";
import { removeRetained, snapshotsOf } from "./snapshots.ts";
import type { Layouts } from "./stored-content.ts";

/** Rows that one transaction removes. */
const STEP_ROWS = 500;
/** Uploads and quotas have several rows each. */
const ROWS_PER_ENTRY = 10;
/** A step of parts also ends after this many extents for each row that it may remove. */
const EXTENTS_PER_ROW = 4;

export interface GarbageOptions extends TaskPorts {
  readonly changes: ChangeQueue;
  readonly layouts: Layouts;
  readonly names: NameTree;
  readonly node: string;
  /** Aborts some uploads of a deleted bucket. Returns whether there may be more. */
  readonly abortSome: (work: QueuedChange, bucket: string, limit: number) => Promise<boolean>;
  /** Default `STEP_ROWS`. */
  readonly stepRows?: number;
}

export class Garbage {
  readonly #options: GarbageOptions;
  readonly #stepRows: number;
  readonly #task: BackgroundTask;

  constructor(options: GarbageOptions) {
    this.#options = options;
    this.#stepRows = options.stepRows ?? STEP_ROWS;
    this.#task = new BackgroundTask(options, {
      name: "file-garbage",
      step: async (): Promise<StepResult> => {
        await this.removeAll();
        return "idle";
      },
    });
  }

  /** Starts removing all garbage. Every node also calls this about once a minute. */
  wake(): void {
    this.#task.wake();
  }

  /** Does not wait for the current transaction. Any node can resume the work. */
  close(): void {
    this.#task.stop();
  }

  async removeAll(): Promise<void> {
    let from: Tuple | undefined = allGarbage.from;
    while (from !== undefined && !this.#task.signal.aborted) from = await this.#step(from);
  }

  /** Processes the entries `PREFIX.N` before it resolves, and leaves the others and all failures to the task. */
  async removeNow(prefix: string | undefined): Promise<void> {
    try {
      let from = prefix === undefined ? undefined : garbageKey(`${prefix}.`);
      while (from !== undefined) from = await this.#step(from, garbageKey(`${prefix}/`));
    } catch (error) {
      this.#task.reportError(error);
    }
    this.wake();
  }

  /** Works on the first entry from `from` on. Returns where to continue; undefined: there was none. */
  async #step(from: Tuple, to: Tuple = allGarbage.to): Promise<Tuple | undefined> {
    let entry: Tuple | undefined;
    try {
      return await this.#options.changes.alone({
        objects: [],
        run: async (work) => {
          for await (const [key, value] of work.rows.scan({ from, to, limit: 1 })) {
            entry = key;
            const id = key.at(-1) as string; // `garbageKey` ends in it
            if (!(await this.#removeSome(work, id, decodeGarbage(value)))) work.rows.delete(key);
            return from;
          }
          return undefined;
        },
      });
    } catch (error) {
      if (entry === undefined || !(isRequestError(error) || hasCode(error, "DISK_FULL"))) throw error;
      this.#task.reportError(error);
      return [...entry, null]; // fs-garbage/skip-bad-entry: null is the smallest element
    }
  }

  /** Returns whether the entry may have more rows. So do the methods below. */
  #removeSome(work: QueuedChange, id: string, row: GarbageRow): Promise<boolean> {
    work.bucket = row.type === "bucket" || row.bucket === "" ? undefined : row.bucket;
    switch (row.type) {
      case "bucket":
        return this.#ofBucket(work, id);
      case "folder":
        return this.#ofFolder(work, row);
      case "layout":
        return this.#options.layouts.removeRow(work, id);
      case "parts":
        return this.#ofUpload(work, id, row);
      case "snapshot":
        return this.#ofSnapshot(work, id, row);
    }
  }

  async #ofBucket(work: QueuedChange, id: string): Promise<boolean> {
    const { rows } = work;
    for (const counted of [id, trashOf(id)]) {
      for await (const [count] of rows.scan(countsOf(counted))) rows.delete(count);
    }
    const limit = Math.ceil(this.#stepRows / ROWS_PER_ENTRY);
    const hasQuotas = await removeSomeQuotas(rows, id, limit);
    return (await this.#options.abortSome(work, id, limit)) || hasQuotas;
  }

  async #ofFolder(
    { rows, emptied }: QueuedChange,
    folder: CountingBucket & { readonly key: string },
  ): Promise<boolean> {
    const bucket = await bucketOf(rows, folder);
    const location = bucket && (await this.#options.names.find(rows, bucket.id, folder.key));
    if (bucket !== undefined && location !== undefined) emptied.push({ ...location, snapshots: snapshotsOf(bucket) });
    return false;
  }

  async #ofUpload(work: QueuedChange, id: string, upload: EndedUpload): Promise<boolean> {
    const { rows } = work;
    const unused = upload.unused === undefined ? undefined : new Set(upload.unused);
    let [removed, extents, bytes] = [0, 0, 0];
    const isFull = (): boolean => removed >= this.#stepRows || extents >= EXTENTS_PER_ROW * this.#stepRows;
    for await (const [key, stored] of rows.scan({ ...partsOf(id), limit: this.#stepRows })) {
      const part = decodePart(key.at(-1) as number, stored); // `partKey` ends in it
      if (unused?.has(part.partNumber) ?? true) {
        await this.#options.layouts.blobs.drop(work, part.extents, part.isShared); // fs-garbage/drop-with-row
        extents += part.extents.length;
        bytes += part.byteCount;
      }
      rows.delete(key);
      removed++;
      if (isFull()) break;
    }
    if (bytes > 0) await this.#count(rows, await bucketOf(rows, upload), { bytes: -bytes, objects: 0 });
    return isFull();
  }

  async #ofSnapshot(work: QueuedChange, id: string, retained: RetainedRows): Promise<boolean> {
    const bucket = await bucketOf(work.rows, retained);
    const step = { all: bucket?.snapshots ?? [], limit: this.#stepRows };
    const { next, counted } = await removeRetained(work, this.#options.layouts, retained, step);
    await this.#count(work.rows, bucket, counted);
    if (next !== undefined)
      work.rows.put(garbageKey(id), encodeGarbage({ ...retained, type: "snapshot", after: next }));
    return next !== undefined;
  }

  /** fs-garbage/counted-until-removed */
  async #count(rows: TransactionRows, bucket: BucketRow | undefined, change: Amount): Promise<void> {
    if (bucket !== undefined) await countChange(rows, countedBucket(bucket), this.#options.node, change);
  }
}

/** Undefined: the bucket was deleted. Another one may have its name. */
async function bucketOf(rows: TransactionRows, { bucket, bucketId }: CountingBucket): Promise<BucketRow | undefined> {
  const stored = await rows.get(bucketKey(bucket));
  const row = stored === undefined ? undefined : decodeBucket(stored);
  return row?.id === bucketId ? row : undefined;
}
