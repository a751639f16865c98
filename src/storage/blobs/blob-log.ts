/**
 * Appends records to the newest segment. Records that arrive while one batch is being synced form the next batch.
 * Source  group commit: Gray & Reuter 1992, section 9.4.
 *
 * blob-log/synced-append. `append` resolves when its records are synced. There is one writer, and a batch never spans
 *     segments.
 * blob-log/new-sector. A batch begins at a new sector after the previous batch, so writing it never touches
 *     acknowledged bytes.
 * blob-log/rejected-is-truncated. If the disk is full, the batch is rejected, and its partial write is truncated before
 *     anything else is written. So a rejected record cannot reappear later, when the caller has forgotten it.
 * blob-log/stop-after-failure. After a failed sync, nothing more is written, and its batch is truncated. The page cache
 *     may count that as written (Rebello et al., ATC'20), and the next process would then take it for durable.
 */
import { assert } from "../../base/assert.ts";
import { ByteWriter } from "../../base/bytes.ts";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { DiskFile } from "../../ports/disk.ts";
import type { Ports } from "../../ports/ports.ts";
import type { BlobFiles } from "./blob-files.ts";
import { alignUp, encodePrefix, RecordType, recordBytes, SECTOR_BYTES, seedOf, UNIT_BYTES } from "./blob-format.ts";
import type { BlobId } from "./blob-id.ts";
import type { BlobLocation } from "./blob-index.ts";
import { SegmentList } from "./segment-list.ts";

/** A batch ends with the request that reaches this size. Syncing more would add latency for small blobs. */
const BATCH_BYTES = 8 * 1024 * 1024;
const NO_ID: BlobId = { session: 0, counter: 0 };

export interface NewRecord {
  readonly type: typeof RecordType.blob | typeof RecordType.marks;
  readonly id: BlobId;
  readonly slot: number;
  readonly body: readonly Uint8Array[];
  readonly bodyBytes: number;
  /** As in `NewBlob`. */
  readonly checksums?: readonly number[] | undefined;
  readonly isCold?: boolean | undefined;
  /** The positions that a marks record lists. */
  readonly marks: readonly BlobLocation[];
}

interface Request {
  readonly records: readonly NewRecord[];
  readonly bytes: number;
  readonly written: (locations: readonly BlobLocation[]) => void;
  readonly done: Deferred<void>;
}

/** The segment that receives writes. */
export interface ActiveSegment {
  readonly list: SegmentList;
  endBytes: number;
}

export interface BlobLogOptions {
  readonly salt: number;
  readonly segmentBytes: number;
  readonly highestSegment: number;
  readonly active: ActiveSegment | undefined;
}

export class BlobLog {
  readonly #ports: Pick<Ports, "kernels" | "observer">;
  readonly #files: BlobFiles;
  readonly #options: BlobLogOptions;
  readonly #waiting: Request[] = [];
  #highest: number;
  #active: ActiveSegment | undefined;
  /** No further batch goes into this segment. */
  #retired: number | undefined;
  /** The active segment ends with a rejected batch, because its truncation has failed with DISK_FULL too. */
  #hasRejectedTail = false;
  #writer: Promise<void> | undefined;
  #lists: Promise<void> = Promise.resolve();
  #failure: AlthingError | undefined;
  /** Bytes of all requests that are not durable yet. */
  pendingBytes = 0;
  /** Called when a batch is durable, with the new end of its segment. */
  onWritten: (segment: number, endBytes: number) => void = () => undefined;
  /** Called once, when the disk has failed. */
  onFailed: (failure: AlthingError) => void = () => undefined;

  constructor(ports: Pick<Ports, "kernels" | "observer">, files: BlobFiles, options: BlobLogOptions) {
    this.#ports = ports;
    this.#files = files;
    this.#options = options;
    this.#highest = options.highestSegment;
    this.#active = options.active;
  }

  /** The segment that receives writes. */
  get activeSegment(): number | undefined {
    return this.#active?.list.segment;
  }

  /**
   * Writes the records consecutively. When they are durable, `written` is called synchronously with their positions, so
   * that no caller sees a segment whose blobs are not indexed yet. Fails with DISK_FULL (nothing was written),
   * DISK_FAILED or CLOSED.
   */
  append(records: readonly NewRecord[], written: (locations: readonly BlobLocation[]) => void): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    let bytes = 0;
    for (const { bodyBytes } of records) bytes += recordBytes(bodyBytes);
    const request: Request = { records, bytes, written, done: new Deferred() };
    this.#waiting.push(request);
    this.pendingBytes += bytes;
    this.#start();
    return request.done.promise;
  }

  /** Switches to a new segment, so that this one can be compacted. Fails as `append` does. */
  async retire(segment: number): Promise<void> {
    this.#retired = segment;
    await this.append([], () => undefined);
    await this.#lists;
  }

  /** Waits for the pending appends. */
  async close(): Promise<void> {
    while (this.#writer !== undefined) await this.#writer;
    this.#failure ??= new AlthingError("CLOSED", "Cannot store a blob: the node is shutting down");
    await this.#lists;
  }

  /** Starts the writer, unless it is running. */
  #start(): void {
    this.#writer ??= this.#run().finally(() => {
      this.#writer = undefined;
      if (this.#waiting.length > 0) this.#start(); // appended after the last check
    });
  }

  async #run(): Promise<void> {
    while (this.#waiting.length > 0) {
      const batch = this.#takeBatch();
      try {
        await this.#write(batch);
        for (const { done } of batch) done.resolve();
      } catch (error) {
        const failure = hasCode(error, "DISK_FULL") ? error : this.fail(error);
        for (const { done } of batch) done.reject(failure);
      }
      for (const { bytes } of batch) this.pendingBytes -= bytes;
    }
  }

  #takeBatch(): readonly Request[] {
    let bytes = 0;
    let count = 0;
    while (count < this.#waiting.length && bytes < BATCH_BYTES) bytes += this.#waiting[count++]?.bytes ?? 0;
    return this.#waiting.splice(0, count);
  }

  async #write(batch: readonly Request[]): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    let bytes = 0;
    let coldBytes = 0;
    for (const request of batch) {
      bytes += request.bytes;
      for (const { isCold, bodyBytes } of request.records) if (isCold === true) coldBytes += bodyBytes;
    }
    const active = await this.#activeFor(bytes);
    const { list } = active;
    const { buffers, locations, endBytes } = this.#encode(batch, active);
    const isWritten = await this.#files.use(list.segment, async (file) => {
      await this.#append(file, active, buffers, 2 * coldBytes > bytes);
      return true;
    });
    assert(isWritten === true, "the segment that is written to exists", { segment: list.segment });
    active.endBytes = endBytes;
    this.onWritten(list.segment, endBytes);
    let at = 0;
    for (const { records, written } of batch) {
      written(locations.slice(at, at + records.length));
      for (const record of records) {
        const location = locations[at++] as BlobLocation; // one for each record
        if (record.type === RecordType.blob) list.addBlob({ ...record, ...location });
        for (const mark of record.marks) list.addMark(mark);
      }
    }
  }

  /** blob-log/new-sector, blob-log/rejected-is-truncated. */
  async #append(file: DiskFile, active: ActiveSegment, buffers: readonly Uint8Array[], isCold: boolean): Promise<void> {
    try {
      await file.write(buffers, alignUp(active.endBytes, SECTOR_BYTES), { isCold });
      await file.trim?.(); // otherwise a batch could use up the disk's reserve
      await file.sync();
    } catch (error) {
      if (hasCode(error, "DISK_FULL")) await this.#truncate(file, active);
      else await this.#truncate(file, active).catch(() => undefined); // blob-log/stop-after-failure
      throw error;
    }
  }

  async #truncate(file: DiskFile, { endBytes }: ActiveSegment): Promise<void> {
    this.#hasRejectedTail = true;
    await file.truncate(alignUp(endBytes, SECTOR_BYTES));
    this.#hasRejectedTail = false;
  }

  #encode(
    batch: readonly Request[],
    { list, endBytes }: ActiveSegment,
  ): {
    readonly buffers: readonly Uint8Array[];
    readonly locations: readonly BlobLocation[];
    readonly endBytes: number;
  } {
    const { kernels } = this.#ports;
    const { salt } = this.#options;
    const { segment } = list;
    const seed = seedOf(salt, segment);
    const buffers: Uint8Array[] = [];
    if (endBytes === 0) {
      const head = { type: RecordType.head, bodyBytes: 0, slot: 0, id: { session: salt, counter: 0 }, durableBytes: 0 };
      buffers.push(encodePrefix(kernels, seedOf(0, segment), head, []));
      buffers.push(new Uint8Array(SECTOR_BYTES - (buffers[0]?.length ?? 0)));
    }
    let at = Math.max(SECTOR_BYTES, alignUp(endBytes, SECTOR_BYTES));
    const locations: BlobLocation[] = [];
    for (const { records } of batch) {
      for (const { type, id, slot, body, bodyBytes, checksums } of records) {
        const header = { type, bodyBytes, slot, id, durableBytes: endBytes };
        const prefix = encodePrefix(kernels, seed, header, body, checksums);
        const size = recordBytes(bodyBytes);
        buffers.push(prefix, ...body);
        const padding = size - prefix.length - bodyBytes;
        if (padding > 0) buffers.push(new Uint8Array(padding));
        locations.push({ segment, offset: at });
        at += size;
      }
    }
    return { buffers, locations, endBytes: at };
  }

  /** Returns the active segment if the batch fits, otherwise a new one, which accepts a batch of any size. */
  async #activeFor(bytes: number): Promise<ActiveSegment> {
    const active = this.#active;
    if (active !== undefined) {
      if (this.#hasRejectedTail) await this.#files.use(active.list.segment, (file) => this.#truncate(file, active));
      const fits =
        active.endBytes === 0 || alignUp(active.endBytes, SECTOR_BYTES) + bytes <= this.#options.segmentBytes;
      if (fits && active.list.segment !== this.#retired) return active;
      this.#active = undefined;
      this.#seal(active);
    }
    const segment = this.#highest + 1;
    await this.#files.create(segment);
    this.#highest = segment;
    this.#active = { list: new SegmentList(segment), endBytes: 0 };
    return this.#active;
  }

  /** Writes a full segment's list, concurrently with the next batches. Without it, startup scans the segment. */
  #seal({ list, endBytes }: ActiveSegment): void {
    const bytes = list.finish(this.#ports.kernels, this.#options.salt, endBytes);
    this.#lists = this.#lists.then(() =>
      this.#files.writeList(list.segment, bytes).catch((error: unknown) => {
        if (!hasCode(error, "DISK_FULL")) this.fail(error);
      }),
    );
  }

  /** Nothing is appended after this. */
  fail(error: unknown): AlthingError {
    if (this.#failure !== undefined) return this.#failure;
    this.#failure = hasCode(error, "DISK_FAILED")
      ? error
      : new AlthingError("DISK_FAILED", `Cannot store blobs: ${String(error)}`, { cause: error });
    this.#ports.observer.observe({ type: "blobs-failed", level: "warn", why: this.#failure.message });
    this.onFailed(this.#failure);
    return this.#failure;
  }
}

export function blobRecord(
  {
    id,
    slot,
    parts,
    checksums,
    isCold,
  }: Pick<NewRecord, "id" | "slot" | "checksums" | "isCold"> & { readonly parts: NewRecord["body"] },
  bodyBytes: number,
): NewRecord {
  return { type: RecordType.blob, id, slot, body: parts, bodyBytes, checksums, isCold, marks: [] };
}

/** A record that marks others as garbage. */
export function marksRecord(locations: readonly BlobLocation[]): NewRecord {
  const writer = new ByteWriter(8 * locations.length);
  for (const { segment, offset } of locations) writer.u32(segment).u32(offset / UNIT_BYTES);
  const body = [writer.finish()];
  return { type: RecordType.marks, id: NO_ID, slot: 0, body, bodyBytes: 8 * locations.length, marks: locations };
}
