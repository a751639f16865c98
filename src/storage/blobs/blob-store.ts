/**
 * Immutable blobs of up to 8 MiB on a node's disk: the parts of files, each on several nodes.
 * Sources  a log as the store, with an index in memory: Haystack, Beaver et al., OSDI 2010;
 *          bugs of other stores: docs/internals/blobs.md.
 * Owns     the folder with the segments; which blobs are there; garbage.
 * Leaves   which nodes have a copy, and what to do if one is lost or damaged, to the file system above.
 *
 * B1. A put that has returned is synced. After any crash the blob can be read, or the disk has damaged it and a read
 *     says so.
 * B2. A read returns the bytes that were put, or fails with DATA_CORRUPT. It never returns anything else.
 * B3. A deletion that has returned stays, after any crash and through any compaction.
 * B4. A segment is removed only when each blob in it is deleted, or copied, synced, read back and compared with its
 *     checksums. A segment with a damaged blob stays until the blob is replaced or deleted.
 * B5. On a full disk puts are refused; reads, deletions and compaction go on, and what they free can be used at once.
 * B6. An id has one content for ever. A second put of it changes nothing, unless it replaces a damaged blob.
 */
import { assert } from "../../base/assert.ts";
import { BufferPool } from "../../base/buffer-pool.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import { BlobFiles, isUnreadable } from "./blob-files.ts";
import {
  areIntact,
  BLOB_BYTES_MAX,
  BLOCK_BYTES,
  blockCount,
  decodePrefix,
  prefixBytes,
  recordBytes,
  seedOf,
} from "./blob-format.ts";
import { type BlobId, blobIdText } from "./blob-id.ts";
import type { BlobIndex, IndexEntry, Place } from "./blob-index.ts";
import { BlobLog, blobRecord } from "./blob-log.ts";
import { recoverBlobs } from "./blob-recovery.ts";
import { Compactor } from "./compactor.ts";
import { MarkQueue } from "./mark-queue.ts";
import type { SegmentTable } from "./segment-table.ts";

const SEGMENT_BYTES = 256 * 1024 * 1024;
const COPY_BYTES = 4 * 1024 * 1024;
export const TIDY_MS = 30_000;
const OPEN_FILES_MAX = 256;
/** Bodies that wait for the disk. More would only wait longer. */
const PENDING_BYTES_MAX = 64 * 1024 * 1024;

/** Buffers for reads of up to 1 MiB plus the prefix of the largest blob. Retains up to 17 MiB. */
export const newReadBuffers = (): BufferPool => new BufferPool({ bufferBytes: 1024 * 1024 + BLOCK_BYTES, maxIdle: 16 });

export type BlobPorts = Pick<Ports, "disk" | "kernels" | "clock" | "observer" | "random" | "tasks">;

export interface BlobStoreOptions {
  /** Relative to the data directory; made if it is missing. */
  readonly folder: string;
  /** Default 256 MiB. */
  readonly segmentBytes?: number;
  /** How much a compaction copies at once, default 4 MiB. Puts come in between. */
  readonly copyBytes?: number;
  /** How long after a deletion the open segment is compacted too (`compactor.ts`). Default 30 s. */
  readonly tidyMs?: number;
  /** Default 64 MiB. Beyond it a put fails with GROUP_OVERLOADED. */
  readonly pendingBytesMax?: number;
  /** For those who give back what `read` returns. */
  readonly readBuffers?: BufferPool;
  /** True if the disk's reserve stays when so many bytes are written. One monitor serves all that share a disk. */
  readonly hasRoomFor: (bytes: number) => boolean;
  /** Called once if the disk fails while it is written, also in work that no caller waits for, such as a compaction. */
  readonly failed?: (failure: AlthingError) => void;
}

export interface BlobStats {
  readonly blobs: number;
  readonly segments: number;
  /** What the files take. */
  readonly bytes: number;
  /** What the blobs take; the rest is garbage. */
  readonly liveBytes: number;
  /** Blobs that a read or a compaction has found damaged and nobody has replaced yet. */
  readonly damaged: number;
}

export interface NewBlob {
  readonly id: BlobId;
  /** The slot of the slot table that the blob belongs to. */
  readonly slot: number;
  /** The content, in any number of parts. They must not change until the put has returned. */
  readonly parts: readonly Uint8Array[];
  /**
   * The CRC-32 of each 64 KiB, if the caller knows them. So a content has one checksum from its arrival to its last copy, and a damage on the way
   * is found when it is read.
   */
  readonly checksums?: readonly number[];
  /** Puts the content in the place of a damaged one. */
  readonly replaces?: boolean;
  /** This copy will probably not be read soon, so it need not stay in the page cache. */
  readonly isCold?: boolean;
}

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
  /** Puts that are not durable yet, by the text of their id. */
  readonly #pending = new Map<string, Promise<void>>();
  readonly #damaged = new Map<string, BlobId>();
  readonly #readBuffers: BufferPool;

  /** Finds the blobs in the folder. Fails with DISK_FAILED, DATA_NEWER. */
  static async open(ports: BlobPorts, options: BlobStoreOptions): Promise<BlobStore> {
    const startMs = ports.clock.monotonicMs();
    const files = new BlobFiles(ports.disk, options.folder, OPEN_FILES_MAX);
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
    },
  ) {
    this.#ports = ports;
    this.#options = options;
    this.#files = parts.files;
    this.#log = parts.log;
    this.#index = parts.index;
    this.#segments = parts.segments;
    this.#salt = parts.salt;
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
      hasRoom: () => options.hasRoomFor(0),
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

  /** True while space is being freed. */
  get isCompacting(): boolean {
    return this.#compactor.isWorking;
  }

  /** The size and slot of a blob that is durable here. */
  find(id: BlobId): { readonly bodyBytes: number; readonly slot: number } | undefined {
    return this.#index.get(id);
  }

  /** True if the blob is here, and nobody has found it damaged. */
  isIntact(id: BlobId): boolean {
    return this.#index.get(id) !== undefined && !this.#damaged.has(blobIdText(id));
  }

  /** Blobs that need a good copy from another node. */
  get damagedBlobs(): readonly BlobId[] {
    return [...this.#damaged.values()];
  }

  /** The blobs in one of `INDEX_PARTS` parts of the index, in no order: to compare them with the metadata in slices. */
  blobsOf(part: number): readonly IndexEntry[] {
    return this.#index.entriesOf(part);
  }

  /**
   * Stores a blob. Returns when it is durable. Fails with DISK_FULL, GROUP_OVERLOADED: nothing was stored; REQUEST_INVALID:
   * another content has this id; DISK_FAILED, CLOSED.
   */
  async put(blob: NewBlob): Promise<void> {
    const { id, parts, checksums, replaces = false } = blob;
    let bodyBytes = 0;
    for (const part of parts) bodyBytes += part.length;
    const text = blobIdText(id);
    assert(bodyBytes <= BLOB_BYTES_MAX, "a blob has at most 8 MiB", { bodyBytes });
    assert(checksums === undefined || checksums.length === blockCount(bodyBytes), "a checksum for each block");
    for (let other = this.#pending.get(text); other !== undefined; other = this.#pending.get(text)) await other;
    const known = this.#index.get(id);
    if (known !== undefined && !(replaces && this.#damaged.has(text))) {
      if (known.bodyBytes === bodyBytes) return; // B6
      throw new AlthingError("REQUEST_INVALID", `Cannot store blob ${text}: another content has this id`);
    }
    if (!this.#options.hasRoomFor(recordBytes(bodyBytes))) {
      this.#compactor.noteRefusal();
      throw new AlthingError(
        "DISK_FULL",
        `Cannot store blob ${text}: it would leave less free space than the disk's reserve`,
      );
    }
    const pendingMax = this.#options.pendingBytesMax ?? PENDING_BYTES_MAX;
    if (this.#log.pendingBytes > 0 && this.#log.pendingBytes + bodyBytes > pendingMax) {
      throw new AlthingError("GROUP_OVERLOADED", `Cannot store blob ${text}: ${pendingMax} bytes wait for the disk`);
    }
    this.#compactor.notePut();
    const stored = this.#store(blob, bodyBytes);
    this.#pending.set(text, stored);
    try {
      await stored;
    } finally {
      this.#pending.delete(text);
    }
  }

  /**
   * Reads the bytes from `from` up to `to` of a blob, or up to its end. Fails with NOT_FOUND; DATA_CORRUPT: another copy is needed;
   * DISK_FAILED.
   */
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
        if (this.#isAt(entry)) this.#reportDamage(id);
        throw new AlthingError("DATA_CORRUPT", `Cannot read blob ${blobIdText(id)}: it is damaged on this disk`);
      }
      if (bytes !== undefined) return bytes;
      assert(!this.#isAt(entry), "a segment with blobs exists", { segment: entry.segment });
    }
  }

  /** Deletes the blobs that are there. Returns their number when they cannot come back. Fails with DISK_FAILED, CLOSED. */
  async delete(ids: readonly BlobId[]): Promise<number> {
    // B3: nothing is awaited between the last check and the marks. Otherwise a copy could begin and miss its mark, or a
    // second deletion could find the blob gone and return before the mark is queued.
    for (let writes = this.#writesOf(ids); writes.length > 0; writes = this.#writesOf(ids)) {
      await Promise.allSettled(writes);
    }
    const places: Place[] = [];
    let count = 0;
    for (const id of ids) {
      const blob = this.#index.get(id);
      if (blob === undefined) continue;
      count++;
      this.#index.delete(id);
      places.push(...this.#drop(blob));
    }
    // Also if there is nothing to mark: an earlier deletion of the same blobs may not be durable yet.
    const marked = this.#marks.add(places);
    if (count > 0) this.#compactor.noteGarbage();
    await marked;
    return count;
  }

  /** Resolves when the puts that are under way now have ended. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#pending.values());
  }

  /** Resolves when there is no garbage left that is worth copying. For tests and tools. */
  compacted(): Promise<void> {
    return this.#compactor.idle();
  }

  /** Finishes the writes that are under way. */
  async close(): Promise<void> {
    await this.#compactor.close();
    await this.#marks.close();
    await this.#log.close();
    await this.#files.close();
  }

  async #store(blob: NewBlob, bodyBytes: number): Promise<void> {
    const { id, slot } = blob;
    let garbage: readonly Place[] = [];
    await this.#log.append([blobRecord(blob, bodyBytes)], ([place]) => {
      assert(place !== undefined, "a place for the blob");
      const old = this.#index.get(id);
      if (old !== undefined) garbage = this.#drop(old);
      this.#index.set({ ...place, id, slot, bodyBytes });
      this.#segments.addBlob(place.segment, bodyBytes);
    });
    if (garbage.length > 0) await this.#marks.add(garbage);
  }

  /** The puts and copies of these blobs that are in flight. Until they end, not all records of a blob are known. */
  #writesOf(ids: readonly BlobId[]): readonly Promise<unknown>[] {
    return ids.flatMap((id) => this.#pending.get(blobIdText(id)) ?? this.#compactor.copying({ id }) ?? []);
  }

  /** Notes that a blob is gone. Returns the places of its records, which must be marked. */
  #drop(blob: IndexEntry): readonly Place[] {
    this.#segments.removeBlob(blob.segment, blob.bodyBytes);
    this.#damaged.delete(blobIdText(blob.id));
    return this.#compactor.forget(blob);
  }

  /** Whole blocks are read and compared with their checksums. Undefined: the segment is gone. */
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
      const isRight = header?.id.session === id.session && header.id.counter === id.counter;
      if (!isRight || !areIntact(kernels, prefix, first, blocks)) return "damaged";
      return blocks.subarray(from - start, to - start);
    });
  }

  #isAt({ id, segment, offset }: IndexEntry): boolean {
    const now = this.#index.get(id);
    return now?.segment === segment && now.offset === offset;
  }

  #reportDamage(id: BlobId): void {
    const text = blobIdText(id);
    if (this.#damaged.has(text)) return;
    this.#damaged.set(text, id);
    this.#ports.observer.observe({ type: "blob-damaged", level: "warn", blob: text });
  }
}
