/**
 * Compaction reclaims the space of deleted blobs: it copies a segment's live records to the end of the log, and removes
 * the file.
 *
 * Meanwhile a blob has two records, and a deletion must mark both, or one would reappear after a crash:
 *
 *     copying        the blob is in segment 7, and `#others` has its copy in segment 9
 *     all copied     the blob is in segment 9, and `#others` has the old record in segment 7
 *     7 is removed   `#others` is empty
 *
 * If the node stops in between, the next startup uses the newest record and marks the other one.
 *
 * Which segments are compacted depends on the load, because most blobs in the open segment of a busy store are deleted
 * soon, and copying takes bandwidth from puts:
 *
 *     immediately                               full segments with 30 % garbage; on a full disk also the open one
 *     `tidyMs` after a deletion                 also the open segment, which is retired first
 *     after `tidyMs` without puts and marks     all segments with 10 % garbage
 */
import { assert } from "../../base/assert.ts";
import { hasCode } from "../../base/errors.ts";
import { BackgroundTask, type StepResult } from "../../ports/background-task.ts";
import type { Timer } from "../../ports/clock.ts";
import type { Ports } from "../../ports/ports.ts";
import { type BlobFiles, undefinedIfUnreadable } from "./blob-files.ts";
import { recordBytes, seedOf } from "./blob-format.ts";
import { BlobIndex, type BlobLocation, INDEX_PARTS, type IndexEntry } from "./blob-index.ts";
import { type BlobLog, blobRecord, marksRecord } from "./blob-log.ts";
import { MARKS_MAX, type MarkQueue } from "./mark-queue.ts";
import { readSegmentList, type SegmentContent } from "./segment-list.ts";
import { readVerified, scanSegment } from "./segment-scan.ts";
import type { SegmentTable } from "./segment-table.ts";

/** The retry delay after a full disk. */
const RETRY_MS = 1_000;
/** Less garbage in the open segment is not worth a new file. */
const RETIRED_BYTES_MIN = 64 * 1024;

export interface CompactorParts {
  readonly files: BlobFiles;
  readonly log: BlobLog;
  readonly marks: MarkQueue;
  readonly index: BlobIndex;
  readonly segments: SegmentTable;
  readonly salt: number;
  /** Segments with unreadable sectors, which are never compacted. */
  readonly withGaps: ReadonlySet<number>;
  /** The bytes copied per batch. */
  readonly copyBytes: number;
  readonly tidyMs: number;
  readonly taskName: string;
  /** False: the disk is nearly full, and the segment with the least to copy comes first. */
  readonly hasSpace: () => boolean;
  readonly damaged: (blob: IndexEntry) => void;
}

export class Compactor {
  readonly #ports: Pick<Ports, "kernels" | "clock" | "observer" | "tasks">;
  readonly #parts: CompactorParts;
  /** The second record of each blob that has two. */
  #others = new BlobIndex();
  /** The copies in flight. */
  #copying: { readonly blobs: BlobIndex; readonly done: Promise<unknown> } | undefined;
  /** Segments that could not be copied because a blob or its copy was corrupt. A deletion in one allows a retry. */
  readonly #stuck = new Set<number>();
  readonly #task: BackgroundTask;
  /** Set after a full disk. Until that time, only segments with nothing to copy are removed. */
  #retryAtMs: number | undefined;
  /** A put was rejected for lack of space since the last segment was retired. */
  #isSpaceLow = false;
  /** Runs from a deletion until the store has been idle. */
  #tidyTimer: Timer | undefined;
  /** No put or mark has come since `#tidyTimer` was set. */
  #isQuiet = false;
  /** Set by `#tidyTimer`: the segment that was open then may be retired. */
  #tidied: number | undefined;
  /** Set by `#tidyTimer` if the store was quiet, until the next put or mark. */
  #isIdle = false;

  constructor(ports: Pick<Ports, "kernels" | "clock" | "observer" | "tasks">, parts: CompactorParts) {
    this.#ports = ports;
    this.#parts = parts;
    this.#task = new BackgroundTask(ports, {
      name: parts.taskName,
      step: (signal) => this.#step(signal),
      intervalMs: () => Math.max(1, (this.#retryAtMs ?? Number.POSITIVE_INFINITY) - ports.clock.monotonicMs()),
    });
  }

  /** Starts compacting if a segment has enough garbage. */
  start(): void {
    if (this.isWorking || this.#next() !== undefined) this.#task.wake();
  }

  get isWorking(): boolean {
    return this.#task.isRunning;
  }

  /** Called when records are marked as garbage, or found to be garbage at startup. */
  noteGarbage(): void {
    this.notePut();
    if (this.#tidyTimer === undefined) this.#armTidy();
    this.start();
  }

  notePut(): void {
    // An idle compaction that is interrupted resumes after the next quiet period.
    if (this.#isIdle && this.isWorking) this.#armTidy();
    this.#isQuiet = false;
    this.#isIdle = false;
  }

  #armTidy(): void {
    if (this.#task.signal.aborted) return;
    this.#isQuiet = true;
    this.#tidyTimer = this.#ports.clock.timer(this.#parts.tidyMs, () => {
      this.#tidyTimer = undefined;
      this.#tidied = this.#parts.log.activeSegment;
      this.#isIdle = this.#isQuiet;
      if (!this.#isIdle) this.#armTidy();
      this.start();
    });
  }

  /** Called when a put is rejected because the disk is full. */
  noteRejection(): void {
    this.#isSpaceLow = true;
    this.start();
  }

  idle(): Promise<void> {
    return this.#task.settled();
  }

  close(): Promise<void> {
    this.#tidyTimer?.cancel();
    return this.#task.close();
  }

  /** Returns a promise while a copy of the blob is being written. A deletion must wait for its position. */
  copying({ id }: Pick<IndexEntry, "id">): Promise<unknown> | undefined {
    return this.#copying?.blobs.get(id) === undefined ? undefined : this.#copying.done;
  }

  /** Called when a blob is deleted or replaced. Returns the positions of all its records. */
  forget(blob: IndexEntry): readonly BlobLocation[] {
    this.#stuck.delete(blob.segment);
    const other = this.#others.get(blob.id);
    this.#others.delete(blob.id);
    return other === undefined ? [locationOf(blob)] : [locationOf(blob), locationOf(other)];
  }

  #next(): number | undefined {
    const { segments, log, copyBytes, hasSpace, withGaps } = this.#parts;
    const active = log.activeSegment;
    const hasFreeSpace = hasSpace();
    const mayRetire = (segment: number): boolean =>
      ((this.#isSpaceLow || !hasFreeSpace) && segments.garbageBytes(segment) >= copyBytes) ||
      (segment === this.#tidied && segments.garbageBytes(segment) >= Math.min(copyBytes, RETIRED_BYTES_MIN));
    const isEligible = (segment: number): boolean =>
      (segment !== active || mayRetire(segment)) &&
      !withGaps.has(segment) &&
      !this.#stuck.has(segment) &&
      (this.#retryAtMs === undefined || segments.neededBytes(segment) === 0);
    const next = segments.worst(isEligible, { hasSpace: hasFreeSpace, copyBytes, isIdle: this.#isIdle });
    if (next === undefined && this.#retryAtMs === undefined) this.#tidied = undefined;
    return next;
  }

  async #step(signal: AbortSignal): Promise<StepResult> {
    const { clock } = this.#ports;
    if (clock.monotonicMs() >= (this.#retryAtMs ?? 0)) this.#retryAtMs = undefined;
    try {
      for (let segment = this.#next(); segment !== undefined && !signal.aborted; segment = this.#next()) {
        await this.#compact(segment);
      }
    } catch (error) {
      this.#dropCopies();
      if (hasCode(error, "DISK_FULL")) this.#retryAtMs ??= clock.monotonicMs() + RETRY_MS;
      else if (!hasCode(error, "DISK_FAILED")) throw error;
      this.#task.reportError(error);
      if (error.code === "DISK_FULL") return "idle"; // no backoff: removing an empty segment frees space immediately
      this.#parts.log.fail(error);
      return "done"; // it is unknown which files are left
    }
    return "idle";
  }

  async #compact(segment: number): Promise<void> {
    const { files, log, segments } = this.#parts;
    const startMs = this.#ports.clock.monotonicMs();
    if (segment === log.activeSegment) {
      await log.retire(segment);
      this.#isSpaceLow = false;
    }
    const neededBytes = segments.neededBytes(segment);
    if (neededBytes > 0 && !(await this.#copyAll(segment))) {
      this.#dropCopies();
      return;
    }
    await files.remove(segment);
    segments.delete(segment);
    this.#others = new BlobIndex();
    this.#ports.observer.observe({
      type: "blobs-compacted",
      segment,
      copiedBytes: neededBytes,
      tookMs: this.#ports.clock.monotonicMs() - startMs,
    });
  }

  /** Returns false if the segment has a corrupt blob, or the store is closing. */
  async #copyAll(segment: number): Promise<boolean> {
    const { index, segments, log, copyBytes } = this.#parts;
    const content = await this.#contentOf(segment).catch(undefinedIfUnreadable);
    if (content === undefined) {
      this.#stuck.add(segment);
      return false;
    }
    const { marks } = content;
    const live = this.#liveBlobs(segment, content);
    for (let from = 0; from < live.length;) {
      let to = from;
      for (let bytes = 0; to < live.length && bytes < copyBytes; to++) bytes += recordBytes(live[to]?.bodyBytes ?? 0);
      const isCopied = await this.#copy(live.slice(from, to));
      if (!isCopied || this.#task.signal.aborted) return false;
      from = to;
    }
    for (let from = 0; from < marks.length; from += MARKS_MAX) {
      const needed = marks
        .slice(from, from + MARKS_MAX)
        .filter((one) => one.segment !== segment && segments.has(one.segment));
      if (needed.length === 0) continue;
      await log.append([marksRecord(needed)], ([location]) => {
        assert(location !== undefined, "a location for the marks");
        segments.addMarks(location.segment, needed);
      });
    }
    for (const blob of live) {
      const copy = this.#others.get(blob.id);
      if (copy === undefined || !index.isCurrent(blob)) continue; // deleted meanwhile
      index.set(copy);
      segments.addBlob(copy.segment, copy.bodyBytes);
      segments.removeBlob(blob.segment, blob.bodyBytes);
      this.#others.set(blob);
    }
    return true;
  }

  /** blob-store/verified-compaction. A scan omits some corrupt blobs, and then only the index knows them. */
  #liveBlobs(segment: number, { blobs }: SegmentContent): readonly IndexEntry[] {
    const { index, segments } = this.#parts;
    const listed = blobs.filter((blob) => index.isCurrent(blob));
    const bytes = listed.reduce((sum, { bodyBytes }) => sum + recordBytes(bodyBytes), 0);
    if (bytes === segments.liveBytesOf(segment)) return listed;
    const inPart = (part: number): IndexEntry[] => index.entriesOf(part).filter((blob) => blob.segment === segment);
    return Array.from({ length: INDEX_PARTS }, (_, part) => inPart(part)).flat();
  }

  /** Copies blobs, reads the copies back and verifies their checksums. False: a blob or its copy is corrupt. */
  async #copy(blobs: readonly IndexEntry[]): Promise<boolean> {
    const { index, log, damaged } = this.#parts;
    const batch: { readonly blob: IndexEntry; readonly body: Uint8Array }[] = [];
    for (const blob of blobs) {
      const body = await this.#read(blob);
      if (!index.isCurrent(blob)) continue;
      if (body === undefined) {
        this.#stuck.add(blob.segment);
        damaged(blob);
        return false;
      }
      batch.push({ blob, body });
    }
    const present = batch.filter(({ blob }) => index.isCurrent(blob));
    if (present.length === 0) return true;
    const records = present.map(({ blob, body }) => blobRecord({ ...blob, parts: [body] }, body.length));
    const obsolete: BlobLocation[] = [];
    const writing = log.append(records, (locations) => {
      this.#copying = undefined;
      for (const [i, { blob }] of present.entries()) {
        const location = locations[i];
        assert(location !== undefined, "a location for each copy");
        if (index.isCurrent(blob)) this.#others.set({ ...blob, ...location });
        else obsolete.push(location); // replaced meanwhile; a deletion would have waited
      }
    });
    const copying = new BlobIndex();
    for (const { blob } of present) copying.set(blob);
    this.#copying = { blobs: copying, done: writing.catch(() => undefined) };
    try {
      await writing;
    } finally {
      this.#copying = undefined;
    }
    if (obsolete.length > 0) await this.#parts.marks.add(obsolete);
    for (const { blob } of present) {
      const copy = this.#others.get(blob.id);
      if (copy === undefined || (await this.#read(copy)) !== undefined) continue;
      if (this.#others.get(blob.id) === undefined) continue; // deleted meanwhile
      this.#stuck.add(blob.segment);
      this.#ports.observer.observe({
        type: "blob-copy-damaged",
        level: "warn",
        segment: copy.segment,
        offset: copy.offset,
      });
      return false;
    }
    return true;
  }

  async #read(blob: IndexEntry): Promise<Uint8Array | undefined> {
    const { files, salt } = this.#parts;
    const seed = seedOf(salt, blob.segment);
    const read = files.use(blob.segment, (file) => readVerified(this.#ports.kernels, file, seed, blob));
    return (await read.catch(undefinedIfUnreadable))?.body;
  }

  /** The copies become garbage. Marks keep their order, so a later deletion is durable only after these. */
  #dropCopies(): void {
    const locations: BlobLocation[] = [];
    for (let part = 0; part < INDEX_PARTS; part++) locations.push(...this.#others.entriesOf(part).map(locationOf));
    this.#others = new BlobIndex();
    // The log reports the failure
    if (locations.length > 0) void this.#parts.marks.add(locations).catch(() => undefined);
  }

  async #contentOf(segment: number): Promise<SegmentContent> {
    const { files, salt } = this.#parts;
    const { kernels } = this.#ports;
    const bytes = await files.readList(segment);
    const list = bytes === undefined ? undefined : readSegmentList(kernels, segment, bytes);
    if (list !== undefined) return list;
    const scanned = await files.use(segment, (file) => scanSegment(kernels, file, { segment, salt }));
    assert(scanned !== undefined, "a segment with blobs exists", { segment });
    return scanned;
  }
}

const locationOf = ({ segment, offset }: BlobLocation): BlobLocation => ({ segment, offset });
