/**
 * Sorts any number of records (`sort-buffer.ts`) in bounded memory: sorted runs go to temporary files, and are merged.
 * Source  Knuth, volume 3, section 5.4.1 (multiway merging).
 *
 * external-sort/stable. Records with equal keys are returned in the order in which they were added.
 * external-sort/bounded. Memory is one buffer, and one chunk for each run. `sortFanIn` runs of one size are merged into
 *     one, so the number of runs grows with the logarithm of the input.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { freeIfLarge } from "../../base/exclusive-memory.ts";
import type { BatchSizes } from "./batch-sizes.ts";
import { keyEndAt, RECORD_HEADER, SortBuffer, valueLengthAt } from "./sort-buffer.ts";
import type { SpillFile, SpillFiles } from "./spill-files.ts";

/** The size of one read or write. */
const CHUNK_BYTES = 64 * 1024;
/** Up to this length a loop over words is faster than `set`. */
const COPIED_BY_WORDS_MAX = 256;

const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
const EMPTY_VIEW = viewOf(EMPTY_BYTES);

export interface SortContext {
  readonly files: SpillFiles;
  readonly batchSizes: Pick<BatchSizes, "sortBytes" | "sortFanIn">;
  /** Yields to the event loop. Fails if the client has cancelled. */
  pause(): Promise<void>;
}

interface Run {
  readonly file: SpillFile;
  /** How often its records have been merged. */
  readonly level: number;
}

export class ExternalSort {
  /** The caller adds records here, and calls `spill` to bound its size. */
  buffer: SortBuffer = new SortBuffer();
  readonly #context: SortContext;
  readonly #runs: Run[] = [];
  /** The buffer that `sorted` has returned last. The caller may still read it. */
  #returned: SortBuffer | undefined;

  constructor(context: SortContext) {
    this.#context = context;
  }

  get hasSpilled(): boolean {
    return this.#runs.length > 0;
  }

  /** Spills a full buffer. The caller must await the promise, if one is returned. */
  spillIfFull(): Promise<void> | undefined {
    return this.buffer.length >= this.#context.batchSizes.sortBytes ? this.spill() : undefined;
  }

  /** Moves the buffer to a file. */
  async spill(): Promise<void> {
    const [runs, { buffer }] = [this.#runs, this];
    if (buffer.count === 0) return;
    this.buffer = new SortBuffer(undefined, Math.ceil(1.125 * buffer.length));
    await this.#sort(buffer);
    runs.push({ file: await this.#write(new SortedRecords([], buffer)), level: 0 });
    // V8 would collect the whole heap after every few buffers.
    if (buffer !== this.#returned) freeIfLarge(buffer.bytes);
    // external-sort/bounded
    const fanIn = Math.max(2, this.#context.batchSizes.sortFanIn);
    for (let level = 0; runs.length >= fanIn && runs.at(-fanIn)?.level === level; level++) {
      const files = runs.splice(-fanIn).map(({ file }) => file);
      runs.push({ file: await this.#write(new SortedRecords(files)), level: level + 1 });
      for (const file of files) file.remove();
    }
  }

  /** Returns all records in order. May be called again. */
  async sorted(): Promise<SortedRecords> {
    this.#returned = this.buffer;
    await this.#sort(this.buffer);
    const files = this.#runs.map(({ file }) => file);
    return new SortedRecords(files, this.buffer);
  }

  close(): void {
    for (const { file } of this.#runs.splice(0)) file.remove();
    this.buffer = new SortBuffer();
    this.#returned = undefined;
  }

  async #sort(buffer: SortBuffer): Promise<void> {
    for (const _ of buffer.sort()) await this.#context.pause();
  }

  async #write(records: SortedRecords): Promise<SpillFile> {
    const file = this.#context.files.create();
    let [chunk, view] = [EMPTY_BYTES, EMPTY_VIEW];
    let length = 0;
    for (;;) {
      const next = records.next();
      const hasNext = typeof next === "boolean" ? next : await next;
      const start = records.keyStart - RECORD_HEADER;
      const size = records.valueEnd - start;
      if (!hasNext || length + size > chunk.length) {
        if (length > 0) await Promise.all([file.append(chunk.subarray(0, length)), this.#context.pause()]);
        if (!hasNext) return file;
        chunk = new Uint8Array(Math.max(CHUNK_BYTES, size));
        view = viewOf(chunk);
        length = 0;
      }
      if (size >= 8 && size <= COPIED_BY_WORDS_MAX) copyWords(records.view, start, size, view, length);
      else chunk.set(records.bytes.subarray(start, start + size), length);
      length += size;
    }
  }
}

/** `size` is at least 8. The last word may overlap the one before it. */
function copyWords(source: DataView, from: number, size: number, target: DataView, at: number): void {
  const last = size - 8;
  for (let i = 0; i < last; i += 8) target.setBigInt64(at + i, source.getBigInt64(from + i, true), true);
  target.setBigInt64(at + last, source.getBigInt64(from + last, true), true);
}

/** The position in one run. */
class RunCursor {
  bytes: Uint8Array;
  view: DataView;
  keyStart = 0;
  keyEnd = 0;
  valueEnd = 0;
  /** external-sort/stable: earlier runs have lower numbers. */
  readonly number: number;
  readonly #source: SpillFile | SortBuffer;
  /** The next chunk of a file, or the next record of a buffer. */
  #position = 0;

  constructor(source: SpillFile | SortBuffer, number: number) {
    this.#source = source;
    this.number = number;
    this.bytes = source instanceof SortBuffer ? source.bytes : EMPTY_BYTES;
    this.view = viewOf(this.bytes);
  }

  next(): boolean | Promise<boolean> {
    const source = this.#source;
    if (source instanceof SortBuffer)
      return this.#position < source.count && this.#moveTo(source.offsets[this.#position++] as number); // in bounds
    if (this.valueEnd < this.bytes.length) return this.#moveTo(this.valueEnd);
    return this.#position < source.count && this.#load(source);
  }

  async #load(file: SpillFile): Promise<boolean> {
    this.bytes = await file.read(this.#position++);
    this.view = viewOf(this.bytes);
    return this.#moveTo(0);
  }

  #moveTo(at: number): true {
    this.keyStart = at + RECORD_HEADER;
    this.keyEnd = keyEndAt(this.bytes, at);
    this.valueEnd = this.keyEnd + valueLengthAt(this.bytes, at);
    return true;
  }
}

/** Compares four bytes at a time, because the next keys of all runs have a long common prefix. */
function isBefore(a: RunCursor, b: RunCursor): boolean {
  const { view: aView, keyStart: aAt } = a;
  const { view: bView, keyStart: bAt } = b;
  const longer = a.keyEnd - aAt - (b.keyEnd - bAt);
  const length = longer < 0 ? a.keyEnd - aAt : b.keyEnd - bAt;
  let i = 0;
  while (i + 4 <= length && aView.getInt32(aAt + i, true) === bView.getInt32(bAt + i, true)) i += 4;
  for (; i < length; i++) {
    const difference = aView.getUint8(aAt + i) - bView.getUint8(bAt + i);
    if (difference !== 0) return difference < 0;
  }
  return longer < 0 || (longer === 0 && a.number < b.number);
}

/** A cursor over the merged runs. The value follows the key. The bytes of earlier records stay valid. */
export class SortedRecords {
  bytes: Uint8Array = EMPTY_BYTES;
  /** Of `bytes`. */
  view: DataView = EMPTY_VIEW;
  tag = 0;
  keyStart = 0;
  keyEnd = 0;
  valueEnd = 0;
  #unopened: readonly RunCursor[] | undefined;
  /** A min-heap. */
  readonly #heap: RunCursor[] = [];

  /** `buffer` must be sorted. */
  constructor(files: readonly SpillFile[], buffer?: SortBuffer) {
    this.#unopened = (buffer === undefined ? files : [...files, buffer]).map((run, i) => new RunCursor(run, i));
  }

  get key(): Uint8Array {
    return this.bytes.subarray(this.keyStart, this.keyEnd);
  }

  get value(): Uint8Array {
    return this.bytes.subarray(this.keyEnd, this.valueEnd);
  }

  /** Moves to the next record, or returns false. Returns a promise only if it has to read a chunk. */
  next(): boolean | Promise<boolean> {
    if (this.#unopened !== undefined) return this.#open(this.#unopened);
    const next = this.#heap[0]?.next() ?? false;
    return typeof next === "boolean" ? this.#advance(next) : this.#advanceAfter(next);
  }

  async #advanceAfter(next: Promise<boolean>): Promise<boolean> {
    return this.#advance(await next);
  }

  async #open(cursors: readonly RunCursor[]): Promise<boolean> {
    this.#unopened = undefined;
    for (const cursor of cursors) if (await cursor.next()) this.#heap.push(cursor);
    this.#heap.sort((a, b) => (isBefore(a, b) ? -1 : 1));
    return this.#heap.length > 0 && this.#advance(true);
  }

  /** Restores the heap after its first cursor has moved or ended. */
  #advance(hasNext: boolean): boolean {
    const heap = this.#heap;
    const moved = hasNext ? heap[0] : heap.pop();
    const { length } = heap;
    if (moved === undefined || length === 0) return false;
    let hole = 0;
    for (let child = 1; child < length; child = 2 * hole + 1) {
      // Both are below the length
      if (child + 1 < length && isBefore(heap[child + 1] as RunCursor, heap[child] as RunCursor)) child++;
      if (!isBefore(heap[child] as RunCursor, moved)) break;
      heap[hole] = heap[child] as RunCursor;
      hole = child;
    }
    heap[hole] = moved;
    const { bytes, view, keyStart, keyEnd, valueEnd } = heap[0] as RunCursor;
    this.bytes = bytes;
    this.view = view;
    this.tag = bytes[keyStart - RECORD_HEADER] as number;
    this.keyStart = keyStart;
    this.keyEnd = keyEnd;
    this.valueEnd = valueEnd;
    return true;
  }
}
