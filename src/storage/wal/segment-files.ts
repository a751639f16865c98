/**
 * The log's segment files: naming, preallocation, recycling and removal.
 * Owns    the log's directory; it runs one operation at a time.
 * Leaves  the content of the files to `wal.ts` and `recovery.ts`.
 *
 * wal/consecutive-segments. Segment numbers have no gaps: a new file gets the number after the highest one, the oldest
 *     file is removed first, and each directory change is durable before the next one.
 * wal/length-before-name. A file gets its number only when its length is durable. So a shorter file was truncated
 *     externally. An unfinished file has another name and is removed at the next startup. A file's disk space is
 *     allocated too, unless the disk is full.
 * wal/recycled-bytes. A recycled file keeps its old bytes. They are never mistaken for records, because the header
 *     checksum includes the segment number (wal/consecutive-lsns) and a secret (wal/unforgeable-headers).
 */
import { assert } from "../../base/assert.ts";
import { hasCode } from "../../base/errors.ts";
import type { Disk, DiskFile } from "../../ports/disk.ts";

const SUFFIX = ".wal";
const NUMBER_DIGITS = 12;
const UNFINISHED = "unfinished";
/** Segments that are kept for reuse. Further ones are removed. */
const PREPARED_SEGMENTS_MAX = 2;
const ZEROES_BYTES = 1024 * 1024;

export interface OpenedSegment {
  readonly number: number;
  readonly file: DiskFile;
}

export function segmentName(number: number): string {
  return `${String(number).padStart(NUMBER_DIGITS, "0")}${SUFFIX}`;
}

export function segmentNumber(name: string): number | undefined {
  if (name.length !== NUMBER_DIGITS + SUFFIX.length || !name.endsWith(SUFFIX)) return undefined;
  const number = Number(name.slice(0, NUMBER_DIGITS));
  return Number.isSafeInteger(number) && number > 0 ? number : undefined;
}

export class SegmentFiles {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #segmentBytes: number;
  /** The highest number in use, including prepared segments. */
  #highest: number;
  #prepared: number[];
  /** Files created on a full disk, without allocated space. A restart forgets this, and recycles them anyway. */
  readonly #sparse = new Set<number>();
  #work: Promise<void> = Promise.resolve();
  /** A caller is waiting for a segment, so stop zero-filling. */
  #isUrgent = false;

  constructor(
    disk: Disk,
    options: {
      readonly directory: string;
      readonly segmentBytes: number;
      readonly highest: number;
      readonly prepared: readonly number[];
    },
  ) {
    this.#disk = disk;
    this.#directory = options.directory;
    this.#segmentBytes = options.segmentBytes;
    this.#highest = options.highest;
    this.#prepared = [...options.prepared];
  }

  get prepared(): number {
    return this.#prepared.length;
  }

  path(number: number): string {
    return `${this.#directory}/${segmentName(number)}`;
  }

  /** Opens the segment after the highest one in use. If it fails with DISK_FULL, nothing has changed. */
  async next(): Promise<OpenedSegment> {
    this.#isUrgent = true;
    return this.#exclusive(async () => {
      this.#isUrgent = false;
      const number = this.#prepared[0];
      if (number === undefined) return this.#create();
      const file = await this.#disk.open(this.path(number), { create: false });
      assert(file !== undefined, "a prepared segment exists", { number });
      this.#prepared.shift();
      return { number, file };
    });
  }

  /**
   * Prepares one segment and fills it with zeroes. Then later syncs write only data and no new file length. If it fails
   * with DISK_FULL, nothing has changed.
   */
  async prepare(): Promise<void> {
    await this.#exclusive(async () => {
      if (this.#prepared.length === 0) this.#prepared.push(await this.#allocate(true));
    });
  }

  /** Releases the oldest segment: its file gets the next number and is reused, or is removed. */
  async release(number: number): Promise<"reused" | "removed"> {
    return this.#exclusive(async () => {
      if (this.#prepared.length < PREPARED_SEGMENTS_MAX && (await this.#isRecyclable(number))) {
        this.#prepared.push(await this.#rename(this.path(number)));
        return "reused";
      }
      await this.#disk.remove(this.path(number));
      await this.#disk.syncDirectory(this.#directory);
      return "removed";
    });
  }

  /** Resolves when no operation is in progress. */
  async idle(): Promise<void> {
    this.#isUrgent = true;
    await this.#exclusive(async () => undefined);
  }

  /** Creates a segment for immediate use, unfilled. It may be sparse: a disk's last bytes are kept for votes. */
  async #create(): Promise<OpenedSegment> {
    const number = await this.#allocate(false);
    const file = await this.#disk.open(this.path(number), { create: false });
    assert(file !== undefined, "a created segment exists", { number });
    return { number, file };
  }

  /** wal/length-before-name. If it fails with DISK_FULL, nothing has changed. */
  async #allocate(isFilled: boolean): Promise<number> {
    const unfinished = `${this.#directory}/${UNFINISHED}`;
    const file = await this.#disk.open(unfinished, { create: true });
    assert(file !== undefined, "open with create returns a file");
    let isSparse = false;
    try {
      try {
        await file.allocate(this.#segmentBytes);
        if (isFilled) await this.#fill(file);
      } catch (error) {
        if (isFilled || !hasCode(error, "DISK_FULL")) throw error;
        isSparse = true;
      }
      await file.truncate(this.#segmentBytes); // the part that is not filled gets its length here
      await file.sync();
      await file.close();
    } catch (error) {
      await file.close();
      if (hasCode(error, "DISK_FULL")) await this.#disk.remove(unfinished);
      throw error;
    }
    const number = await this.#rename(unfinished);
    if (isSparse) this.#sparse.add(number);
    return number;
  }

  /** Fills the part that `allocate` has not filled. Some disks return zeroes there already. */
  async #fill(file: DiskFile): Promise<void> {
    const zeroes = new Uint8Array(Math.min(ZEROES_BYTES, this.#segmentBytes));
    for (let at = await file.length(); at < this.#segmentBytes && !this.#isUrgent; at += zeroes.length) {
      await file.write([zeroes.subarray(0, Math.min(zeroes.length, this.#segmentBytes - at))], at);
    }
  }

  async #rename(from: string): Promise<number> {
    const number = this.#highest + 1;
    await this.#disk.rename(from, this.path(number));
    await this.#disk.syncDirectory(this.#directory);
    this.#highest = number;
    return number;
  }

  /** True if the file may be recycled. Oversized files (for one huge record) and sparse files are not. */
  async #isRecyclable(number: number): Promise<boolean> {
    if (this.#sparse.delete(number)) return false;
    const file = await this.#disk.open(this.path(number), { create: false });
    assert(file !== undefined, "a live segment exists", { number });
    try {
      return (await file.length()) === this.#segmentBytes;
    } finally {
      await file.close();
    }
  }

  #exclusive<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#work.then(work);
    this.#work = result.then(
      () => undefined,
      () => undefined, // the caller handles the error
    );
    return result;
  }
}

/** Returns the segment numbers, ascending. Creates a missing directory, and removes a file left by a crash. */
export async function findSegments(disk: Disk, directory: string): Promise<readonly number[]> {
  await disk.makeDirectory(directory);
  const parts = directory.split("/");
  for (let depth = parts.length - 1; depth >= 0; depth--) await disk.syncDirectory(parts.slice(0, depth).join("/"));
  const numbers: number[] = [];
  for (const name of await disk.list(directory)) {
    if (name === UNFINISHED) await disk.remove(`${directory}/${UNFINISHED}`);
    const number = segmentNumber(name);
    if (number !== undefined) numbers.push(number);
  }
  // wal/consecutive-segments: a killed process may leave names that are visible but not durable
  await disk.syncDirectory(directory);
  return numbers.sort((a, b) => a - b);
}
