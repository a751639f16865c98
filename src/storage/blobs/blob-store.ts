/**
 * Immutable blobs of up to 8 MiB on a node's disk: the parts of files, each replicated on several nodes.
 * Sources  a log-structured store with an in-memory index: Haystack, Beaver et al., OSDI 2010;
 *          bugs of other stores: src/storage/blobs/README.md.
 * Owns     the segment directory; which blobs exist; garbage collection.
 * Leaves   replica placement, and repairing lost or corrupt replicas, to the file system layer.
 *
 * blob-store/durable-put. A put that has returned is synced. After any crash the blob is readable, or a read reports
 *     that the disk has corrupted it.
 * blob-store/verified-read. A read returns the bytes that were put, or fails with DATA_CORRUPT. It never returns
 *     anything else.
 * blob-store/durable-delete. A deletion that has returned is permanent, across any crash and any compaction.
 * blob-store/verified-compaction. A segment is removed only when each blob in it is deleted, or copied, synced, read
 *     back and verified against its checksums. A segment with a corrupt blob is retained until the blob is replaced or
 *     deleted.
 * blob-store/full-disk. On a full disk puts are rejected. Reads, deletions and compaction continue, and the space that
 *     they free is usable immediately.
 * blob-store/immutable. The content of an id never changes. A second put is a no-op, unless it replaces a corrupt blob.
 */
import { assert } from "../../base/assert.ts";
import { BufferPool } from "../../base/buffer-pool.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import { BlobFiles, isUnreadable } from "./blob-files.ts";
import {
  areIntact,
  BODY_BYTES_MAX,
  BLOCK_BYTES,
  blockCount,
  decodePrefix,
  prefixBytes,
  recordBytes,
  seedOf,
} from "./blob-format.ts";
import { type BlobId, blobIdText } from "./blob-id.ts";
import type { BlobIndex, BlobLocation, IndexEntry } from "./blob-index.ts";
import { BlobLog, blobRecord } from "./blob-log.ts";
import { type RecoveredBlobs, recoverBlobs } from "./blob-recovery.ts";
import { Compactor } from "./compactor.ts";
import { MarkQueue } from "./mark-queue.ts";
import type { SegmentTable } from "./segment-table.ts";

/** blob-store/full-disk: at most the default reserve, which must hold a segment's live blobs while it is compacted. */
export const SEGMENT_BYTES: number = 64 * 1024 * 1024;
const COPY_BYTES = 4 * 1024 * 1024;
export const TIDY_MS = 30_000;
export const OPEN_FILES_MAX = 256;
/** Limits the bytes queued for the disk. A longer queue would only add latency. */
const PENDING_BYTES_MAX = 64 * 1024 * 1024;

/** Buffers for reads of up to 1 MiB plus the prefix of the largest blob. Retains up to 17 MiB. */
export const newReadBuffers = (): BufferPool => new BufferPool({ bufferBytes: 1024 * 1024 + BLOCK_BYTES, maxIdle: 16 });

export type BlobPorts = Pick<Ports, "disk" | "kernels" | "clock" | "observer" | "random" | "tasks">;

export interface BlobStoreOptions {
  /** The directory, relative to the data directory. Created if it is missing. */
  readonly directory: string;
  /** Default 64 MiB. */
  readonly segmentBytes?: number;
  /** How much a compaction copies per batch, default 4 MiB. Puts run between batches. */
  readonly copyBytes?: number;
  /** How long after a deletion the open segment is compacted too (`compactor.ts`). Default 30 s. */
  readonly tidyMs?: number;
  /** The name of the compaction's task, which must be unique on the node. Default `blob-compaction`. */
  readonly taskName?: string;
  /** Default 64 MiB. Beyond it a put fails with GROUP_OVERLOADED. */
  readonly pendingBytesMax?: number;
  /** The number of segment files that stay open. Default 256. */
  readonly openFilesMax?: number;
  /** A buffer pool, for callers that release what `read` returns. */
  readonly readBuffers?: BufferPool;
  /** True if writing this many bytes leaves the disk's reserve intact. All users of a disk share one monitor. */
  readonly hasSpaceFor: (bytes: number) => boolean;
  /** Called once if a disk write fails, including in background work such as compaction. */
  readonly failed?: (failure: AlthingError) => void;
}

export interface BlobStats {
  readonly blobs: number;
  readonly segments: number;
  /** The total size of the files. */
  readonly bytes: number;
  /** The total size of the blobs. The rest is garbage. */
  readonly liveBytes: number;
  /** Blobs that a read or a compaction has found corrupt and that have not been replaced yet. */
  readonly damaged: number;
}

export interface NewBlob {
  readonly id: BlobId;
  /** The slot of the slot table that the blob belongs to. */
  readonly slot: number;
  /** The content, in any number of parts. They must not change until the put has returned. */
  readonly parts: readonly Uint8Array[];
  /**
   * The CRC-32 of each 64 KiB, if the caller has them. They then serve as end-to-end checksums from arrival to the last
   * replica, so a read also detects corruption in transit.
   */
  readonly checksums?: readonly number[];
  /** Replaces a corrupt blob with this content. */
  readonly replaces?: boolean;
  /** This copy will probably not be read soon, so it need not stay in the page cache. */
  readonly isCold?: boolean;
}

/** The blobs of a node, on one disk or on several. */
export type StoredBlobs = Omit<BlobStore, "compacted">;

export class BlobStore {
  readonly #ports: BlobPorts;
  readonly #options: BlobStoreOptions;
  readonly #files: BlobFiles;
  readonly #log: BlobLog;
  readonly #marks: MarkQueue;
  readonly #compactor: Compactor;
  readonly #index: BlobIndex;
  readonly #segments: SegmentTable;
  readonly #salt: number;
  /** Puts that are not durable yet, keyed by id string. */
  readonly #pending = new Map<string, Promise<void>>();
  readonly #damaged = new Map<string, BlobId>();
  readonly #spares: RecoveredBlobs["spares"];
  readonly #readBuffers: BufferPool;

  /** Recovers the blobs in the directory. Fails with DISK_FAILED, DATA_NEWER. */
  static async open(ports: BlobPorts, options: BlobStoreOptions): Promise<BlobStore> {
    const startMs = ports.clock.monotonicMs();
    const files = new BlobFiles(ports.disk, options.directory, options.openFilesMax ?? OPEN_FILES_MAX);
    const segmentBytes = options.segmentBytes ?? SEGMENT_BYTES;
    const found = await recoverBlobs(ports, files, segmentBytes);
    const log = new BlobLog(ports, files, { ...found, segmentBytes });
    const store = new BlobStore(ports, options, { files, log, ...found });
    if (found.unmarked.length > 0) void store.#marks.add(found.unmarked).catch(() => undefined); // the log has failed
    ports.observer.observe({
      type: "blobs-recovered",
      level: found.damagedBytes > 0 || found.withGaps.size > 0 ? "warn" : "debug",
      blobs: found.index.size,
      segments: found.segments.count,
      tornBytes: found.tornBytes,
      damagedBytes: found.damagedBytes,
      tookMs: ports.clock.monotonicMs() - startMs,
    });
    store.#compactor.noteGarbage();
    return store;
  }

  private constructor(
    ports: BlobPorts,
    options: BlobStoreOptions,
    parts: {
      readonly files: BlobFiles;
      readonly log: BlobLog;
      readonly index: BlobIndex;
      readonly segments: SegmentTable;
      readonly salt: number;
      readonly withGaps: ReadonlySet<number>;
      readonly spares: RecoveredBlobs["spares"];
    },
  ) {
    this.#ports = ports;
    this.#options = options;
    this.#files = parts.files;
    this.#log = parts.log;
    this.#index = parts.index;
    this.#segments = parts.segments;
    this.#salt = parts.salt;
    this.#spares = parts.spares;
    this.#readBuffers = options.readBuffers ?? newReadBuffers();
    parts.log.onWritten = (segment, endBytes) => parts.segments.grow(segment, endBytes);
    parts.log.onFailed = (failure) => options.failed?.(failure);
    this.#marks = new MarkQueue(parts.log, ports.clock);
    this.#marks.onWritten = (segment, marks) => {
      this.#segments.addMarks(segment, marks);
      this.#compactor.noteGarbage();
    };
    this.#compactor = new Compactor(ports, {
      ...parts,
      marks: this.#marks,
      copyBytes: options.copyBytes ?? COPY_BYTES,
      tidyMs: options.tidyMs ?? TIDY_MS,
      taskName: options.taskName ?? "blob-compaction",
      hasSpace: () => options.hasSpaceFor(0),
      damaged: ({ id }) => this.#reportDamage(id),
    });
  }

  get stats(): BlobStats {
    return {
      blobs: this.#index.size,
      segments: this.#segments.count,
      bytes: this.#segments.bytes,
      liveBytes: this.#segments.liveBytes,
      damaged: this.#damaged.size,
    };
  }

  /** The number of blobs in each slot that has any. */
  get slotCounts(): ReadonlyMap<number, number> {
    return this.#index.slotCounts;
  }

  /** True while space is being freed. */
  get isCompacting(): boolean {
    return this.#compactor.isWorking;
  }

  /** The size and slot of a blob that is durable here. */
  find(id: BlobId): { readonly bodyBytes: number; readonly slot: number } | undefined {
    return this.#index.get(id);
  }

  /** True if the blob exists here and is not known to be corrupt. */
  isIntact(id: BlobId): boolean {
    return this.#index.get(id) !== undefined && !this.#damaged.has(blobIdText(id));
  }

  /** Blobs that need a good copy from another node. */
  get damagedBlobs(): readonly BlobId[] {
    return [...this.#damaged.values()];
  }

  /** The blobs in one of the `INDEX_PARTS` shards, unordered, for incremental comparison with the metadata. */
  blobsOf(part: number): readonly IndexEntry[] {
    return this.#index.entriesOf(part);
  }

  /**
   * Stores a blob and returns when it is durable. Fails with DISK_FULL or GROUP_OVERLOADED (nothing was stored),
   * REQUEST_INVALID (the id has different content), DISK_FAILED or CLOSED.
   */
  async put(blob: NewBlob): Promise<void> {
    const { id, parts, checksums, replaces = false } = blob;
    let bodyBytes = 0;
    for (const part of parts) bodyBytes += part.length;
    const key = blobIdText(id);
    assert(bodyBytes <= BODY_BYTES_MAX, "a blob has at most 8 MiB and its tags", { bodyBytes });
    assert(checksums === undefined || checksums.length === blockCount(bodyBytes), "a checksum for each block");
    for (let other = this.#pending.get(key); other !== undefined; other = this.#pending.get(key)) await other;
    const known = this.#index.get(id);
    if (known !== undefined && !(replaces && this.#damaged.has(key))) {
      if (known.bodyBytes === bodyBytes) return; // blob-store/immutable
      throw new AlthingError("REQUEST_INVALID", `Cannot store blob ${key}: another content has this id`);
    }
    if (!this.#options.hasSpaceFor(recordBytes(bodyBytes))) {
      this.#compactor.noteRejection();
      throw new AlthingError(
        "DISK_FULL",
        `Cannot store blob ${key}: it would leave less free space than the disk's reserve`,
      );
    }
    const pendingMax = this.#options.pendingBytesMax ?? PENDING_BYTES_MAX;
    if (this.#log.pendingBytes > 0 && this.#log.pendingBytes + bodyBytes > pendingMax) {
      throw new AlthingError("GROUP_OVERLOADED", `Cannot store blob ${key}: ${pendingMax} bytes wait for the disk`);
    }
    this.#compactor.notePut();
    const stored = this.#store(blob, bodyBytes);
    this.#pending.set(key, stored);
    try {
      await stored;
    } finally {
      this.#pending.delete(key);
    }
  }

  /** Reads a blob from `from` up to `to` or its end. Fails with NOT_FOUND, DATA_CORRUPT or DISK_FAILED. */
  async read(id: BlobId, from = 0, to: number = Number.POSITIVE_INFINITY): Promise<Uint8Array> {
    for (;;) {
      const entry = this.#index.get(id);
      if (entry === undefined) {
        throw new AlthingError("NOT_FOUND", `Cannot read blob ${blobIdText(id)}: it is not on this node`);
      }
      const end = Math.min(to, entry.bodyBytes);
      const bytes = await this.#readPart(entry, Math.min(from, end), end).catch((error: unknown) => {
        if (isUnreadable(error)) return "damaged" as const;
        throw error;
      });
      if (bytes === "damaged") {
        if (this.#index.isCurrent(entry)) this.#reportDamage(id);
        throw new AlthingError("DATA_CORRUPT", `Cannot read blob ${blobIdText(id)}: it is damaged on this disk`);
      }
      if (bytes !== undefined) return bytes;
      assert(!this.#index.isCurrent(entry), "a segment with blobs exists", { segment: entry.segment });
    }
  }

  /** Deletes the blobs that exist, and returns their count once that is durable. Fails with DISK_FAILED, CLOSED. */
  async delete(ids: readonly BlobId[]): Promise<number> {
    // blob-store/durable-delete: nothing is awaited between the last check and the marks. Otherwise a copy could begin
    // and miss its mark, or a second deletion could find the blob deleted and return before the mark is queued.
    for (let writes = this.#writesOf(ids); writes.length > 0; writes = this.#writesOf(ids)) {
      await Promise.allSettled(writes);
    }
    const locations: BlobLocation[] = [];
    let count = 0;
    for (const id of ids) {
      const blob = this.#index.get(id);
      if (blob === undefined) continue;
      count++;
      this.#index.delete(id);
      locations.push(...this.#drop(blob));
    }
    // Wait even if there is nothing to mark: an earlier deletion of the same blobs may not be durable yet.
    const marked = this.#marks.add(locations);
    if (count > 0) this.#compactor.noteGarbage();
    await marked;
    return count;
  }

  /** Resolves when the puts now in flight have ended. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#pending.values());
  }

  /** Resolves when no garbage worth compacting is left. For tests and tools. */
  compacted(): Promise<void> {
    return this.#compactor.idle();
  }

  /** Waits for the writes in flight. */
  async close(): Promise<void> {
    await this.#compactor.close();
    await this.#marks.close();
    await this.#log.close();
    await this.#files.close();
  }

  async #store(blob: NewBlob, bodyBytes: number): Promise<void> {
    const { id, slot } = blob;
    let garbage: readonly BlobLocation[] = [];
    await this.#log.append([blobRecord(blob, bodyBytes)], ([location]) => {
      assert(location !== undefined, "a location for the blob");
      const old = this.#index.get(id);
      if (old !== undefined) garbage = this.#drop(old);
      this.#index.set({ ...location, id, slot, bodyBytes });
      this.#segments.addBlob(location.segment, bodyBytes);
    });
    if (garbage.length > 0) await this.#marks.add(garbage);
  }

  /** The puts and copies of these blobs that are in flight. Until they end, not all records of a blob are known. */
  #writesOf(ids: readonly BlobId[]): readonly Promise<unknown>[] {
    return ids.flatMap((id) => this.#pending.get(blobIdText(id)) ?? this.#compactor.copying({ id }) ?? []);
  }

  /** Accounts for a removed blob. Returns the positions of its records, which must be marked. */
  #drop(blob: IndexEntry): readonly BlobLocation[] {
    this.#segments.removeBlob(blob.segment, blob.bodyBytes);
    this.#damaged.delete(blobIdText(blob.id));
    return [...this.#compactor.forget(blob), ...(this.#spares.get(blobIdText(blob.id)) ?? [])];
  }

  /** Reads whole blocks and verifies their checksums. Returns undefined if the segment was removed. */
  async #readPart(entry: IndexEntry, from: number, to: number): Promise<Uint8Array | "damaged" | undefined> {
    const { segment, offset, bodyBytes, id } = entry;
    const prefixLength = prefixBytes(bodyBytes);
    const first = Math.floor(from / BLOCK_BYTES);
    const start = first * BLOCK_BYTES;
    const end = Math.min(bodyBytes, Math.ceil(to / BLOCK_BYTES) * BLOCK_BYTES);
    return this.#files.use(segment, async (file) => {
      const { kernels } = this.#ports;
      const bytes = this.#readBuffers.acquire(prefixLength + end - start);
      const prefix = bytes.subarray(0, prefixLength);
      const blocks = bytes.subarray(prefixLength);
      const counts =
        start === 0
          ? [await file.read(bytes, offset)]
          : await Promise.all([file.read(prefix, offset), file.read(blocks, offset + prefixLength + start)]);
      const count = counts.reduce((sum, one) => sum + one, 0);
      const header = count < bytes.length ? undefined : decodePrefix(kernels, seedOf(this.#salt, segment), prefix);
      const isMatch = header?.id.session === id.session && header.id.counter === id.counter;
      if (!isMatch || !areIntact(kernels, prefix, first, blocks)) return "damaged";
      return blocks.subarray(from - start, to - start);
    });
  }

  #reportDamage(id: BlobId): void {
    const key = blobIdText(id);
    if (this.#damaged.has(key)) return;
    this.#damaged.set(key, id);
    this.#ports.observer.observe({ type: "blob-damaged", level: "warn", blob: key });
  }
}
