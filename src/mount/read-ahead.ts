/**
 * Serves the reads of one handle. While they are sequential, it fetches segments ahead of them, several at a time. The
 * window starts small and grows with the bytes read, so a reader that stops early wastes little. A segment is dropped
 * once it has been read, because the kernel caches the pages.
 *
 * read-ahead/current. A segment is used only if the file's `dataVersion` has not changed since it was requested.
 * read-ahead/bounded. The segments of all handles stay within one limit. Without memory, reads are not prefetched.
 * read-ahead/free-after-reply. The chunks of a dropped segment are freed once every read that uses them has replied.
 *     Left to the garbage collector, they cause frequent full collections.
 */
import { freeChunk } from "../base/exclusive-memory.ts";
import type { Inode } from "./inode-cache.ts";

const SEGMENT_BYTES_MIN = 256 * 1024;
const SEGMENT_BYTES_MAX = 4 * 1024 * 1024;
const WINDOW_BYTES_MAX = 4 * SEGMENT_BYTES_MAX;
/** The kernel's own read-ahead may reorder requests by this much. */
const REORDER_BYTES = 2 * 1024 * 1024;
/** The segments of a handle that has not read for this long are given to others. */
const IDLE_MS = 2_000;

/** The bytes of a range, which end early at the end of the file. */
export type Fetch = (from: number, to: number) => Promise<readonly Uint8Array[]>;

interface Segment {
  readonly from: number;
  readonly to: number;
  /** Undefined: the request has failed. The read that needs the bytes repeats it, and reports the error. */
  readonly chunks: Promise<readonly Uint8Array[] | undefined>;
  unreadBytes: number;
  /** The reads that use it, and the handle until it drops it. */
  users: number;
}

/** The segments of all handles. */
export class ReadMemory {
  /** The handles that have segments. */
  readonly holders: Set<ReadAhead> = new Set();
  readonly #bytesMax: number;
  #used = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get used(): number {
    return this.#used;
  }

  /** read-ahead/bounded */
  tryAcquire(bytes: number): boolean {
    if (this.#used + bytes > this.#bytesMax) {
      for (const holder of this.holders) if (holder.isIdle) holder.clear();
      return false;
    }
    this.#used += bytes;
    return true;
  }

  release(bytes: number): void {
    this.#used -= bytes;
  }
}

export class ReadAhead {
  readonly #inode: Pick<Inode, "dataVersion" | "attributes">;
  readonly #memory: ReadMemory;
  readonly #fetch: Fetch;
  /** In ascending order. */
  #segments: Segment[] = [];
  #version: number;
  /** The current run of sequential reads: where it ends, its bytes, and the end of its last segment. */
  #run = { to: 0, bytes: 0, fetchedTo: 0 };
  #lastReadMs = performance.now();

  constructor(inode: Pick<Inode, "dataVersion" | "attributes">, memory: ReadMemory, fetch: Fetch) {
    this.#inode = inode;
    this.#memory = memory;
    this.#fetch = fetch;
    this.#version = inode.dataVersion;
  }

  get isIdle(): boolean {
    return performance.now() - this.#lastReadMs > IDLE_MS;
  }

  /** Takes the start of the file, which `open` has fetched along with the attributes. */
  prime(chunks: readonly Uint8Array[]): void {
    const to = lengthOf(chunks);
    this.#version = this.#inode.dataVersion;
    if (to > 0 && this.#memory.tryAcquire(to)) this.#add(0, to, Promise.resolve(chunks));
  }

  /** The result is valid until the end of the event-loop iteration. */
  async read(from: number, to: number): Promise<readonly Uint8Array[]> {
    this.#lastReadMs = performance.now();
    if (this.#version !== this.#inode.dataVersion) this.#restart(from); // read-ahead/current
    if (Math.abs(from - this.#run.to) > REORDER_BYTES) this.#restart(from);
    const { size } = this.#inode.attributes;
    if (from === this.#run.to || this.#run.fetchedTo > from) this.#prefetch(from, to, size);
    this.#run.to = Math.max(this.#run.to, to);

    const end = from < size ? Math.min(to, size) : to;
    const segments = this.#segments.filter((segment) => segment.from < end && from < segment.to);
    for (const segment of segments) {
      segment.unreadBytes -= Math.min(end, segment.to) - Math.max(from, segment.from);
      segment.users++;
    }
    this.#drop((segment) => segment.unreadBytes <= 0 || segment.to + REORDER_BYTES < from);
    try {
      return await this.#collect(segments, { from, end, to });
    } finally {
      if (segments.length > 0) setImmediate(() => segments.forEach(leave)); // read-ahead/free-after-reply
    }
  }

  /** Takes the bytes up to `end` from the segments. If some are missing, it fetches the rest up to `to`. */
  async #collect(
    segments: readonly Segment[],
    { from, end, to }: Readonly<Record<"from" | "end" | "to", number>>,
  ): Promise<readonly Uint8Array[]> {
    const parts: Uint8Array[] = [];
    let at = from;
    for (const segment of segments) {
      if (segment.from > at) break;
      const part = slice((await segment.chunks) ?? [], at - segment.from, end - segment.from);
      parts.push(...part);
      at += lengthOf(part);
    }
    return at === end ? parts : [...parts, ...(await this.#fetch(at, to))];
  }

  clear(): void {
    this.#restart(this.#run.to);
  }

  #restart(at: number): void {
    this.#drop(() => true);
    this.#version = this.#inode.dataVersion;
    this.#run = { to: at, bytes: 0, fetchedTo: 0 };
  }

  #prefetch(from: number, to: number, size: number): void {
    const run = this.#run;
    const windowBytes = Math.min(WINDOW_BYTES_MAX, 2 * run.bytes);
    run.bytes += to - from;
    if (windowBytes < SEGMENT_BYTES_MIN) return;
    const segmentBytes = Math.min(SEGMENT_BYTES_MAX, windowBytes);
    for (let at = Math.max(from, run.fetchedTo); at < Math.min(size, to + windowBytes); at = run.fetchedTo) {
      // Full segments are aligned, so that each lies within one blob.
      const end = Math.min(size, at + segmentBytes, (Math.floor(at / SEGMENT_BYTES_MAX) + 1) * SEGMENT_BYTES_MAX);
      if (!this.#memory.tryAcquire(end - at)) return;
      const chunks = this.#fetch(at, end).catch(() => undefined);
      this.#add(at, end, chunks);
    }
  }

  #add(from: number, to: number, chunks: Segment["chunks"]): void {
    this.#segments.push({ from, to, chunks, unreadBytes: to - from, users: 1 });
    this.#run.fetchedTo = to;
    this.#memory.holders.add(this);
  }

  #drop(isObsolete: (segment: Segment) => boolean): void {
    this.#segments = this.#segments.filter((segment) => {
      if (!isObsolete(segment)) return true;
      void segment.chunks.then(() => this.#memory.release(segment.to - segment.from));
      leave(segment);
      return false;
    });
    if (this.#segments.length === 0) this.#memory.holders.delete(this);
  }
}

/** read-ahead/free-after-reply */
function leave(segment: Segment): void {
  if (--segment.users === 0) void segment.chunks.then((chunks) => chunks?.forEach(freeChunk));
}

export const lengthOf = (chunks: readonly Uint8Array[]): number => chunks.reduce((sum, { length }) => sum + length, 0);

/** A range of the concatenated chunks, without copying. */
function slice(chunks: readonly Uint8Array[], from: number, to: number): Uint8Array[] {
  const parts: Uint8Array[] = [];
  let at = 0;
  for (const chunk of chunks) {
    if (at < to && from < at + chunk.length) parts.push(chunk.subarray(Math.max(0, from - at), to - at));
    at += chunk.length;
  }
  return parts;
}
