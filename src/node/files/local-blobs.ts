/**
 * The blobs on this node. With a single disk, their directory is created when the first blob arrives.
 * Owns    opening the store, the memory for bodies that wait for the disk, and deleting in small steps.
 * Leaves  further disks to `disks/blob-disks.ts`.
 *
 * local-blobs/stays-released. A released blob does not reappear: its id is remembered for a while, and late replicas
 *     are rejected. They arrive when one node fetches a replica while another one deletes it.
 * local-blobs/log-first. The log has priority: while one of its writes has been waiting for long, no new blob is
 *     written. Otherwise a large upload to a slow disk would delay the log's sync, and leaders would step down.
 * local-blobs/bounded-reads. Reads take at most five eighths of the concurrent disk operations, so that the log always
 *     finds a thread for its sync: 10 of 16 in a node that `cli/main.ts` starts, and 2 of 4 in an embedded one.
 * local-blobs/full-disk-wait. On a full disk a blob waits a few seconds for the compaction that its rejection starts.
 *
 * If the data directory's disk fails, the node stops, as it does for the log: a later success would prove nothing
 * (`ports/disk.ts`).
 */
import type { BufferPool } from "../../base/buffer-pool.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { Semaphore } from "../../base/semaphore.ts";
import type { BlobRun } from "../../fs/contents/blob-nodes.ts";
import { BodyBuffers } from "../../fs/contents/body-buffers.ts";
import { runOf } from "../../fs/contents/content-blobs.ts";
import { blobOfPiece } from "../../fs/erasure/shard-ids.ts";
import { sleep } from "../../ports/clock.ts";
import type { WriteBuffers } from "../../ports/disk.ts";
import type { Ports } from "../../ports/ports.ts";
import { BLOBS_DIRECTORY } from "../../storage/blobs/blob-files.ts";
import { BODY_BYTES_MAX, SECTOR_BYTES } from "../../storage/blobs/blob-format.ts";
import { type BlobId, blobIdText } from "../../storage/blobs/blob-id.ts";
import {
  BlobStore,
  type BlobStoreOptions,
  type NewBlob,
  newReadBuffers,
  type StoredBlobs,
} from "../../storage/blobs/blob-store.ts";
import { isTransientDiskError } from "../small-files.ts";
import { BlobDisks, type DisksOptions } from "./disks/blob-disks.ts";
import type { DiskStatus } from "./disks/disk-status.ts";

export interface LocalBlobsOptions {
  readonly ports: Pick<Ports, "disk" | "kernels" | "clock" | "observer" | "random" | "tasks">;
  /** True if the disk has free space for this many more bytes. The reserve is shared with the log. */
  readonly hasSpaceFor: (bytes: number) => boolean;
  /** How long the oldest write of the log has waited for the disk. */
  readonly logWaitsMs: () => number;
  readonly fail: (error: unknown) => void;
  readonly disks?: DisksOptions | undefined;
  readonly tuning?: Pick<BlobStoreOptions, "segmentBytes" | "copyBytes" | "tidyMs"> | undefined;
}

/** Memory limit for bodies that are arriving or waiting for the disk. */
const MEMORY_BYTES_MAX: number = 64 * 1024 * 1024;
/** The store's limit. It also counts headers and compaction copies, and must accept every blob that got memory. */
const PENDING_BYTES_MAX: number = 2 * MEMORY_BYTES_MAX;
/** local-blobs/log-first: a quarter of the time after which a leader steps down. A blob waits for a second at most. */
const LOG_WAITS_MS = 100;
const LOG_PAUSE_MS = 10;
const LOG_PAUSES = 100;
/** local-blobs/bounded-reads */
const READS_SHARE = 5 / 8;
const OPERATIONS_MAX = 16;
/** local-blobs/full-disk-wait. Free space is measured every 20 ms; only a later attempt sees the result. */
const FULL_PAUSE_MS = 50;
const FULL_PAUSES = 60;
const PAUSES_AFTER_COMPACTION = 3;
/** local-blobs/stays-released */
const RELEASED_MAX = 10_000;
/** Blobs that are looked up or deleted in one event-loop iteration. */
const STEP = 500;

export class LocalBlobs {
  readonly #options: LocalBlobsOptions;
  /** Bodies that come from other nodes or are being written. */
  readonly memory: Semaphore = new Semaphore(MEMORY_BYTES_MAX);
  /** For bodies that arrive in chunks, and for those that are written here. */
  readonly bodies: BodyBuffers = new BodyBuffers();
  /** blob-server/sector-aligned. Undefined: the disk has none. */
  readonly largeBodies: WriteBuffers | undefined;
  /** For what `read` returns. */
  readonly readBuffers: BufferPool = newReadBuffers();
  /** local-blobs/bounded-reads */
  readonly #reads: Semaphore;
  /** local-blobs/stays-released: the deleted blobs, by run, oldest first. */
  readonly #released = new Map<string, readonly BlobRun[]>();
  /** Called when a further disk has failed or has been opened, so that blobs have disappeared or appeared. */
  onDiskChange: () => void = () => undefined;
  #store: Promise<StoredBlobs> | undefined;
  #disks: BlobDisks | undefined;
  #isClosed = false;
  #hasFailed = false;

  private constructor(options: LocalBlobsOptions) {
    this.#options = options;
    this.largeBodies = options.ports.disk.writeBuffers?.(SECTOR_BYTES + BODY_BYTES_MAX);
    const { operationsMax = OPERATIONS_MAX } = options.ports.disk;
    this.#reads = new Semaphore(Math.max(1, Math.floor(operationsMax * READS_SHARE)));
  }

  /** Finds the blobs of earlier processes. Fails with DISK_FAILED, DATA_NEWER, and as `BlobDisks.open` does. */
  static async open(options: LocalBlobsOptions): Promise<LocalBlobs> {
    const blobs = new LocalBlobs(options);
    const { ports, disks } = options;
    if (disks !== undefined) {
      blobs.#disks = await BlobDisks.open({
        ...disks,
        ports,
        store: blobs.#storeOptions,
        operationsMax: ports.disk.operationsMax ?? OPERATIONS_MAX,
        changed: () => blobs.onDiskChange(),
        fail: (error) => blobs.#fail(error),
      });
    }
    if (blobs.#disks !== undefined) blobs.#store = Promise.resolve(blobs.#disks.blobs);
    else if ((await ports.disk.list(BLOBS_DIRECTORY)).length > 0) await blobs.#opened();
    return blobs;
  }

  /** The data directory first. Empty if the node has no further disks. */
  get disks(): readonly DiskStatus[] {
    return this.#disks?.status ?? [];
  }

  async store(): Promise<StoredBlobs | undefined> {
    return await this.#store;
  }

  /** The caller has reserved memory for the body. Fails as `BlobStore.put` does. */
  async put(blob: NewBlob): Promise<void> {
    const { ports, logWaitsMs } = this.#options;
    // local-blobs/log-first
    for (let i = 0; i < LOG_PAUSES && logWaitsMs() > LOG_WAITS_MS; i++) await sleep(ports.clock, LOG_PAUSE_MS);
    for (let pauses = 0, pausesMax = 0; ; pauses++) {
      try {
        return await this.#put(blob);
      } catch (error) {
        if (!hasCode(error, "DISK_FULL")) throw error;
        if ((await this.#store)?.isCompacting === true) pausesMax = pauses + PAUSES_AFTER_COMPACTION;
        if (pauses >= Math.min(pausesMax, FULL_PAUSES)) throw error;
      }
      await sleep(ports.clock, FULL_PAUSE_MS); // local-blobs/full-disk-wait
    }
  }

  async #put(blob: NewBlob): Promise<void> {
    await this.#checkingDisk(async () => {
      const store = await this.#opened();
      // local-blobs/stays-released: checked synchronously with the put, for which a later deletion waits.
      if (!this.#isReleased(blobOfPiece(blob.id))) return await store.put(blob);
      throw new AlthingError("NOT_FOUND", `Cannot store blob ${blobIdText(blob.id)}: it was deleted meanwhile`);
    });
  }

  async read(id: BlobId, from: number, to: number): Promise<Uint8Array> {
    const store = await this.#store;
    if (this.#isClosed) throw new AlthingError("CLOSED", "Cannot read a blob: the node is shutting down");
    if (store === undefined) {
      throw new AlthingError("NOT_FOUND", `Cannot read blob ${blobIdText(id)}: it is not on this node`);
    }
    return await this.#reads.run(() => this.#checkingDisk(() => store.read(id, from, to)));
  }

  /** A run may have tens of thousands of blobs, so they are deleted in steps. */
  async delete(runs: readonly BlobRun[]): Promise<void> {
    for (const run of runs) this.#remember(run);
    const store = await this.#store;
    if (store === undefined) return;
    let step: BlobId[] = [];
    for (const { session, first, count } of runs) {
      for (let counter = first; counter < first + count; counter++) {
        step.push({ session, counter });
        if (step.length < STEP) continue;
        await this.#checkingDisk(() => store.delete(step));
        step = [];
        await new Promise<void>((resolve) => this.#options.ports.clock.laterIteration(resolve));
      }
    }
    await this.#checkingDisk(() => store.delete(step));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await (await this.#store?.catch(() => undefined))?.close();
  }

  #remember(run: BlobRun): void {
    const name = runOf({ session: run.session, counter: run.first });
    this.#released.set(name, [...(this.#released.get(name) ?? []), run]);
    const [oldest] = this.#released.keys();
    if (this.#released.size > RELEASED_MAX && oldest !== undefined) this.#released.delete(oldest);
  }

  #isReleased(id: BlobId): boolean {
    const runs = this.#released.get(runOf(id)) ?? [];
    return runs.some(({ first, count }) => id.counter >= first && id.counter < first + count);
  }

  get #storeOptions(): BlobStoreOptions {
    return {
      ...this.#options.tuning,
      directory: BLOBS_DIRECTORY,
      hasSpaceFor: this.#options.hasSpaceFor,
      failed: (error) => this.#fail(error),
      pendingBytesMax: PENDING_BYTES_MAX,
      readBuffers: this.readBuffers,
    };
  }

  #opened(): Promise<StoredBlobs> {
    if (this.#isClosed) throw new AlthingError("CLOSED", "Cannot store a blob: the node is shutting down");
    if (this.#store !== undefined) return this.#store;
    const opened = BlobStore.open(this.#options.ports, this.#storeOptions);
    this.#store = opened;
    opened.catch(() => {
      if (this.#store === opened) this.#store = undefined; // a full disk may have free space again
    });
    return opened;
  }

  async #checkingDisk<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      if (hasCode(error, "DISK_FAILED") && !isTransientDiskError(error)) this.#fail(error);
      throw error;
    }
  }

  #fail(error: unknown): void {
    if (!this.#hasFailed) this.#options.fail(error);
    this.#hasFailed = true;
  }
}
