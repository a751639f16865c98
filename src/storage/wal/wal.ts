/**
 * The write-ahead log (WAL): one per node, for all its groups. It holds everything that a consensus core must persist.
 * Sources  group commit: Gray & Reuter 1992, section 9.4; what a checksum alone cannot tell, and why a bad record does
 *          not end the log: Alagappan et al., FAST'18; failed syncs: Rebello et al., ATC'20.
 * Owns     writing batches; the watermark (how far the log is durable); copying sticky records.
 * Leaves   the meaning of records to the groups; file names to `segment-files.ts`; which segments are needed to
 *          `live-segments.ts`; classifying damage to `recovered-log.ts`.
 *
 * wal/one-batch-in-flight. There is one writer. A batch is written and synced before the next one is written, and never
 *     spans segments. So a crash can tear only one batch, and the watermark in each batch header is true: "everything
 *     before this batch is durable".
 * wal/consecutive-lsns. Each record has a log sequence number (LSN), one higher than the previous record's, across all
 *     groups and segments. The header checksum includes the segment number. So a missing record leaves a visible gap,
 *     and a record from an earlier use of the file is not mistaken for a new one.
 * wal/new-sector. A batch begins at a new sector, so writing it never touches acknowledged bytes.
 * wal/durable-note. Acknowledged means synced. If no batch follows within 50 ms, a note is written after the last batch
 *     and synced once, recording that this batch is durable too. So only the last milliseconds are undecided after a
 *     crash. A note has no LSN. The next batch overwrites it, so a crash may tear the note too.
 * wal/sticky-records. The first batch of a segment, and the first after startup, begins with a copy of the newest
 *     sticky records (votes, for example). An older segment is released only when this copy is durable and its own
 *     entries are trimmed, oldest segment first.
 * wal/stop-after-error. After a disk error nothing more is written or acknowledged. A full disk is not an error: the
 *     batch waits, and is retried together with the later ones, so that records are never reordered. It gets the same
 *     LSNs and a higher batch number, so recovery ignores what the failed attempt left behind.
 * wal/length-in-head. A file durably has its full length before it gets its number (wal/length-before-name) and before
 *     its first batch. That batch begins with a head that records the length. So a crash never leaves a file shorter
 *     than its head says.
 */
import { AssertionError, assert } from "../../base/assert.ts";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { GroupId, LogIndex } from "../../base/ids.ts";
import type { LogRecord } from "../../consensus/contract/record.ts";
import type { Timer } from "../../ports/clock.ts";
import type { DiskFile } from "../../ports/disk.ts";
import type { Ports } from "../../ports/ports.ts";
import { ActiveSegment } from "./active-segment.ts";
import { Batch, BatchEncoder } from "./batch.ts";
import { FreeSpaceMonitor } from "./free-space-monitor.ts";
import { LiveSegments } from "./live-segments.ts";
import { alignUp, HEADER_BYTES, HeaderCodec, recordBytes, SECTOR_BYTES } from "./record-header.ts";
import { type RecoveredFiles, recover } from "./recovery.ts";
import { Segment } from "./segment.ts";
import { SegmentFiles } from "./segment-files.ts";
import type { StickyTable } from "./sticky-table.ts";
import type { FlushCallback, NodeLog, WalRecovery, WalStats } from "./write-ahead-log.ts";

const SEGMENT_BYTES = 16 * 1024 * 1024;
const SEGMENT_BYTES_MIN = 4 * 1024;
/** After this time without a batch, a note is written (wal/durable-note). */
const NOTE_MS = 50;
const FULL_RETRY_MS = 250;
/** While batches have this size on average, zeroes would double the writes, and save their syncs next to nothing. */
const BULK_WRITE_BYTES = 256 * 1024;

export type WalPorts = Pick<Ports, "disk" | "kernels" | "observer" | "clock">;

export interface WalOptions {
  /** The directory, relative to the data directory. Created if it is missing. */
  readonly directory: string;
  /** A random integer below `SALT_BOUND` that no client knows. The log cannot be read with another. */
  readonly salt: number;
  /** Default 16 MiB; a multiple of 512. A larger record gets a segment of its own size. */
  readonly segmentBytes?: number;
  /** Free space under which `hasSpace` is false. */
  readonly diskReserveBytes: number;
}

type State =
  { readonly type: "open" } | { readonly type: "failed"; readonly error: AlthingError } | { readonly type: "closed" };

export class Wal implements NodeLog {
  readonly #ports: WalPorts;
  readonly #codec: HeaderCodec;
  readonly #encoder: BatchEncoder;
  readonly #files: SegmentFiles;
  readonly #space: FreeSpaceMonitor;
  readonly #sticky: StickyTable;
  readonly #segmentBytes: number;
  readonly #segments: LiveSegments;
  /** Files from which recovered bodies are read, by segment. */
  readonly #recovered: Map<number, DiskFile>;

  #state: State = { type: "open" };
  #active: ActiveSegment | undefined;
  #pending = new Batch();
  #writing: Batch | undefined;
  /** A batch or a note is being written. */
  #isWriting = false;
  /** Resolves when that write has ended. Only `close` waits for it. */
  #closing: Deferred<void> | undefined;
  #maintenance: Promise<void> | undefined;
  #noteTimer: Timer | undefined;
  /** Set while a batch waits for space. */
  #retry: Timer | undefined;
  #noteDue = false;

  #nextLsn: number;
  #batch: number;

  #flushes = 0;
  #recycled = 0;
  #flushedAtMs: number;

  /** Recovers the log in `directory`, or creates one. Fails with DISK_FAILED, DATA_NEWER, DATA_FOREIGN. */
  static async open(
    ports: WalPorts,
    options: WalOptions,
  ): Promise<{ readonly wal: Wal; readonly recovery: WalRecovery }> {
    const segmentBytes = options.segmentBytes ?? SEGMENT_BYTES;
    assert(segmentBytes >= SEGMENT_BYTES_MIN && segmentBytes % SECTOR_BYTES === 0, "segments of whole sectors", {
      segmentBytes,
    });
    const codec = new HeaderCodec(options.salt);
    const startMs = ports.clock.monotonicMs();
    const found = await recover(ports, codec, { directory: options.directory, segmentBytes });
    const { log } = found;
    const files = new SegmentFiles(ports.disk, { ...found, directory: options.directory, segmentBytes });
    const last = log.segments.at(-1);
    let active: ActiveSegment | undefined;
    if (last !== undefined && !log.damagedSegments.has(last.number)) {
      const file = await ports.disk.open(files.path(last.number), { create: false });
      assert(file !== undefined, "the last segment exists");
      last.bytes = alignUp(last.bytes, SECTOR_BYTES);
      active = new ActiveSegment(last, file);
    }
    const space = new FreeSpaceMonitor(ports, options.diskReserveBytes);
    await space.check();
    const wal = new Wal(ports, { codec, files, space, found, active, segmentBytes });
    ports.observer.observe({
      type: "wal-recovered",
      level: log.damage.length > 0 ? "warn" : "debug",
      segments: log.segments.length,
      records: log.nextLsn - 1,
      tornBytes: found.tornBytes,
      damage: log.damage.length,
      tookMs: ports.clock.monotonicMs() - startMs,
    });
    return { wal, recovery: { groups: log.groups, tornBytes: found.tornBytes, damage: log.damage } };
  }

  private constructor(
    ports: WalPorts,
    parts: {
      readonly codec: HeaderCodec;
      readonly files: SegmentFiles;
      readonly space: FreeSpaceMonitor;
      readonly found: RecoveredFiles;
      readonly active: ActiveSegment | undefined;
      readonly segmentBytes: number;
    },
  ) {
    const { log } = parts.found;
    this.#ports = ports;
    this.#codec = parts.codec;
    this.#encoder = new BatchEncoder(parts.codec);
    this.#files = parts.files;
    this.#space = parts.space;
    this.#sticky = log.sticky;
    this.#segmentBytes = parts.segmentBytes;
    this.#segments = new LiveSegments(log);
    this.#recovered = parts.found.files;
    this.#active = parts.active;
    this.#nextLsn = log.nextLsn;
    this.#batch = log.lastBatch;
    this.#flushedAtMs = ports.clock.monotonicMs();
    if (this.#active !== undefined) this.#armNote(NOTE_MS);
  }

  get hasSpace(): boolean {
    return this.#space.hasSpace;
  }

  noteRejection(): void {
    this.#space.noteRejection();
  }

  get isSpaceNeeded(): boolean {
    return this.#space.isSpaceNeeded;
  }

  hasSpaceFor(newBytes: number, reusableBytes: number): boolean {
    if (this.#retry !== undefined) return false; // a batch is waiting for space, and new writes would queue behind it
    const hasNextSegment = this.#files.prepared > 0 || this.#space.freeBytes >= this.#segmentBytes;
    return this.#space.hasSpaceFor(newBytes, reusableBytes) && (hasNextSegment || this.#space.hasSpace);
  }

  /** For other writers on the log's disk: true if their bytes fit in addition to the log and the reserve. */
  takeSpace(bytes: number): boolean {
    return this.hasSpaceFor(0, 0) && this.#space.tryReserve(bytes);
  }

  get isDamaged(): boolean {
    return this.#segments.isDamaged;
  }

  /** The LSN of the last durable record. */
  get watermark(): number {
    return this.#nextLsn - 1;
  }

  get stats(): WalStats {
    return {
      segments: this.#segments.count,
      bytes: this.#segments.bytes,
      flushes: this.#flushes,
      recycled: this.#recycled,
    };
  }

  /** After a failure or `close` the records are dropped, and the next `flush` rejects. */
  append(group: GroupId, records: readonly LogRecord[]): void {
    if (this.#state.type === "open") this.#pending.add(group, records);
  }

  flush(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.whenDurable((error) => (error === undefined ? resolve() : reject(error)), false);
    });
  }

  whenDurable(done: FlushCallback, mayBlock: boolean): void {
    const state = this.#state;
    const batch = this.#pending;
    if (state.type !== "open") {
      const error = state.type === "failed" ? state.error : closedError();
      queueMicrotask(() => done(error));
    } else if (batch.records.length > 0) {
      if (batch.waiting.push(done) === 1) batch.sinceMs = this.#ports.clock.monotonicMs();
      batch.mayBlock = mayBlock;
      this.#start();
    } else if (this.#writing !== undefined) this.#writing.waiting.push(done);
    else queueMicrotask(() => done(undefined));
  }

  trim(group: GroupId, upTo: LogIndex, end?: LogIndex): void {
    if (this.#segments.trim(group, upTo, end)) this.#maintain();
  }

  repaired(group: GroupId): void {
    this.#segments.repaired(group);
    this.#maintain();
  }

  deleteGroup(group: GroupId): void {
    this.#sticky.forget(group);
    this.#segments.delete(group);
    this.#maintain();
  }

  oldestOpenMs(): number {
    const oldest = this.#writing ?? (this.#pending.waiting.length === 0 ? undefined : this.#pending);
    return oldest === undefined ? 0 : this.#ports.clock.monotonicMs() - oldest.sinceMs;
  }

  /** Finishes the pending flushes and writes a synced note. Records that were never flushed are dropped. */
  async close(): Promise<void> {
    if (this.#state.type === "closed") return;
    while (this.#isWriting) await (this.#closing ??= new Deferred<void>()).promise;
    const failed = this.#state.type === "failed";
    this.#state = { type: "closed" };
    this.#noteTimer?.cancel();
    this.#retry?.cancel();
    if (this.#retry !== undefined) {
      const error = new AlthingError("DISK_FULL", "Cannot write the log: it was closed while the disk was full");
      this.#pending.end(error);
    }
    this.#space.close();
    await this.#files.idle();
    await this.#maintenance;
    for (const segment of [...this.#recovered.keys()]) await this.#forgetBodies(segment);
    const active = this.#active;
    if (active === undefined) return;
    this.#active = undefined;
    try {
      if (!failed) await this.#note(active);
      if (!failed) await active.file.sync();
    } catch (error) {
      // Without the note, only the last milliseconds stay undecided (wal/durable-note)
      if (!hasCode(error, "DISK_FULL")) throw error;
    } finally {
      await active.file.close();
    }
  }

  /** The single writer (wal/one-batch-in-flight): writes the next batch, or a note when there is none. */
  #start(): void {
    if (this.#isWriting || this.#state.type !== "open" || this.#retry !== undefined) return;
    const batch = this.#pending;
    if (batch.waiting.length > 0) {
      this.#isWriting = true;
      this.#writing = batch;
      this.#pending = new Batch();
      batch.startMs = this.#ports.clock.monotonicMs();
      this.#persist(batch);
    } else if (this.#noteDue && this.#active !== undefined) {
      this.#isWriting = true;
      this.#noteDue = false;
      const { file } = this.#active;
      void this.#note(this.#active)
        .then(() => file.sync())
        .catch((error: unknown) => {
          if (!hasCode(error, "DISK_FULL")) this.#fail(error);
        })
        .then(() => this.#writeEnded());
    }
  }

  #writeEnded(): void {
    this.#isWriting = false;
    this.#writing = undefined;
    this.#start();
    this.#closing?.resolve();
    this.#closing = undefined;
  }

  #batchDurable(batch: Batch): void {
    const nowMs = this.#ports.clock.monotonicMs();
    this.#flushes++;
    this.#flushedAtMs = nowMs;
    this.#noteDue = false;
    this.#armNote(NOTE_MS);
    this.#space.touch(nowMs);
    this.#maintain();
    const { records, bytes, startMs } = batch;
    this.#ports.observer.observe({ type: "wal-flush", records: records.length, bytes, tookMs: nowMs - startMs });
    this.#writeEnded();
    batch.end(undefined);
  }

  #batchFailed(batch: Batch, error: unknown): void {
    if (hasCode(error, "DISK_FULL")) this.#waitForSpace(batch);
    else this.#fail(error);
    this.#writeEnded();
    if (error instanceof AssertionError) throw error;
  }

  /** wal/stop-after-error: requeues the batch ahead of the records appended since. */
  #waitForSpace(batch: Batch): void {
    this.#space.full();
    batch.join(this.#pending);
    this.#pending = batch;
    this.#ports.observer.observe({ type: "wal-full", level: "warn", records: batch.records.length });
    this.#retry = this.#ports.clock.timer(FULL_RETRY_MS, () => {
      this.#retry = undefined;
      if (this.#state.type === "open") this.#start();
    });
  }

  /** One write and one sync, unless the batch does not fit into the segment. */
  #persist(batch: Batch): void {
    const active = this.#active;
    const leftBytes = batch.bytes - batch.durable.bytes;
    if (active !== undefined && active.segment.bytes > 0 && active.fits(this.#copyBytes(active) + leftBytes))
      return this.#write(batch, active, batch.records.length, leftBytes);
    void this.#beginSegment(batch, leftBytes).catch((error: unknown) => this.#batchFailed(batch, error));
  }

  /** Writes as much of the batch as fits into an empty segment. */
  async #beginSegment(batch: Batch, leftBytes: number): Promise<void> {
    const { records, durable } = batch;
    const active = await this.#activeFor(leftBytes);
    const start = HEADER_BYTES + this.#copyBytes(active);
    let [to, end] = [durable.records, start];
    for (; to < records.length; to++) {
      const size = recordBytes(records[to]?.body.length ?? 0);
      if (to > durable.records && end + size > active.capacityBytes) break;
      end += size;
    }
    await active.lengthen(end);
    this.#write(batch, active, to, end - start);
  }

  /** Writes and syncs the records before `to` that are not durable yet, which take `bytes`. */
  #write(batch: Batch, active: ActiveSegment, to: number, bytes: number): void {
    const { groups, records } = batch;
    const { segment, file } = active;
    const from = batch.durable.records;
    const carried = active.hasStickyCopy ? [] : this.#sticky.carried();
    const head = segment.bytes === 0 ? segment.fileBytes : undefined;
    const encoded = this.#encoder.encode(head, carried, { groups, records, from, to }, this.#nextLsn, {
      segment: segment.number,
      durable: this.#nextLsn - 1,
      batch: ++this.#batch,
    });
    const written = (error: unknown): void => {
      if (error !== undefined) return this.#batchFailed(batch, error);
      active.hasStickyCopy = true;
      active.writes++;
      segment.bytes += encoded.bytes;
      this.#nextLsn += encoded.records;
      for (let i = from; i < to; i++) {
        const group = groups[i];
        const record = records[i];
        assert(group !== undefined && record !== undefined, "a record for each group");
        segment.addRecord(group, record.kind, record.index);
        if (!this.#segments.isDeleted(group)) this.#sticky.keep(group, record);
      }
      if (to === records.length) return this.#batchDurable(batch);
      batch.durable = { records: to, bytes: batch.durable.bytes + bytes };
      this.#persist(batch);
    };
    if (file.writeAndSync !== undefined) file.writeAndSync(encoded.buffers, segment.bytes, batch.mayBlock, written);
    else void writeAndSync(file, encoded.buffers, segment.bytes).then(written, written);
  }

  /** Returns the active segment if `bytes` fit into it, otherwise a new one. A new segment accepts any batch. */
  async #activeFor(bytes: number): Promise<ActiveSegment> {
    const active = this.#active;
    if (active?.fits(this.#copyBytes(active) + bytes) === true) return active;
    const { number, file } = await this.#files.next();
    const segment = new Segment(number, this.#segmentBytes);
    this.#active = new ActiveSegment(segment, file);
    this.#segments.add(segment);
    await active?.file.close();
    await this.#space.check();
    return this.#active;
  }

  /**
   * wal/sticky-records: the size of the copied sticky records at the start of the batch. Without them in the count, the
   * batch could reach beyond the end of the file (wal/length-in-head).
   */
  #copyBytes(active: ActiveSegment): number {
    if (active.hasStickyCopy) return 0;
    let bytes = 0;
    for (const { record } of this.#sticky.carried()) bytes += recordBytes(record.body.length);
    return bytes;
  }

  /** wal/durable-note: writes a note. Fails with DISK_FULL, DISK_FAILED. */
  async #note({ segment, file, capacityBytes }: ActiveSegment): Promise<void> {
    const stamp = { segment: segment.number, durable: this.#nextLsn - 1, batch: this.#batch };
    if (segment.bytes > 0 && segment.bytes <= capacityBytes) await file.write([this.#codec.note(stamp)], segment.bytes);
  }

  #armNote(delayMs: number): void {
    this.#noteTimer ??= this.#ports.clock.timer(delayMs, () => {
      this.#noteTimer = undefined;
      if (this.#state.type !== "open") return;
      const leftMs = NOTE_MS - (this.#ports.clock.monotonicMs() - this.#flushedAtMs);
      if (leftMs > 0) {
        this.#armNote(leftMs); // there was another flush meanwhile; one timer serves all of them
        return;
      }
      this.#noteDue = true;
      this.#start();
    });
  }

  /** Runs concurrently with the writer: recycles old segments, and prepares the next one before it is needed. */
  #maintain(): void {
    if (this.#state.type !== "open" || this.#maintenance !== undefined) return;
    if (this.#releasable() === undefined && !this.#wantsSegment()) return;
    this.#maintenance = this.#work()
      .catch((error: unknown) => {
        if (hasCode(error, "DISK_FULL")) this.#space.full();
        else this.#fail(error);
        if (error instanceof AssertionError) throw error;
      })
      .finally(() => {
        this.#maintenance = undefined;
      });
  }

  async #work(): Promise<void> {
    while (this.#state.type === "open") {
      const oldest = this.#releasable();
      if (oldest !== undefined) {
        await this.#forgetBodies(oldest.number);
        const fate = await this.#files.release(oldest.number);
        this.#segments.removeOldest();
        this.#recycled++;
        this.#ports.observer.observe({ type: "wal-segment-released", segment: oldest.number, fate });
      } else if (this.#wantsSegment()) {
        await this.#files.prepare();
        await this.#space.check();
      } else {
        return;
      }
    }
  }

  async #forgetBodies(segment: number): Promise<void> {
    const file = this.#recovered.get(segment);
    this.#recovered.delete(segment);
    await file?.close();
  }

  /** wal/sticky-records: returns the oldest segment, if it can be released. */
  #releasable(): Segment | undefined {
    const { oldest } = this.#segments;
    const active = this.#active;
    if (oldest === undefined || active === undefined || oldest === active.segment || !active.hasStickyCopy)
      return undefined;
    return this.#segments.isNeeded(oldest) ? undefined : oldest;
  }

  /**
   * True if no other segment is prepared and small batches have used a quarter of the active one. Below the reserve the
   * next segment is prepared immediately, if it fits: deletions will need it, and no other writer can then take it.
   */
  #wantsSegment(): boolean {
    if (this.#files.prepared > 0) return false;
    if (!this.#space.hasSpace) return this.#space.freeBytes >= this.#segmentBytes;
    const bytes = this.#active?.segment.bytes ?? 0;
    return bytes > this.#segmentBytes / 4 && bytes < (this.#active?.writes ?? 0) * BULK_WRITE_BYTES;
  }

  /** wal/stop-after-error: remembers the error for all later calls, and rejects all pending flushes. */
  #fail(error: unknown): AlthingError {
    if (this.#state.type === "failed") return this.#state.error;
    const failure = hasCode(error, "DISK_FAILED")
      ? error
      : new AlthingError("DISK_FAILED", `Cannot write the log: ${String(error)}`, { cause: error });
    this.#state = { type: "failed", error: failure };
    this.#ports.observer.observe({ type: "wal-failed", level: "warn", why: failure.message });
    this.#noteTimer?.cancel();
    this.#retry?.cancel();
    this.#space.close();
    this.#writing?.end(failure);
    this.#pending.end(failure);
    return failure;
  }
}

async function writeAndSync(file: DiskFile, buffers: readonly Uint8Array[], offset: number): Promise<undefined> {
  await file.write(buffers, offset);
  await file.sync();
  return undefined;
}

const closedError = (): AlthingError => new AlthingError("CLOSED", "Cannot write the log: it is closed");
