/**
 * Reads segments for recovery: each segment as a whole, and later single bodies from it. It uses double buffering (one
 * buffer is scanned while the other is filled), because faulting in fresh memory costs many times more than reading
 * from the page cache.
 * Source  the page cache, and the cost of the first access to a page: Bovet & Cesati 2005, chapters 9 and 15.
 */
import { assert } from "../../base/assert.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Disk, DiskFile } from "../../ports/disk.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { bodyCrc32 } from "./record-header.ts";
import type { ScannedSegment } from "./recovered-log.ts";
import type { SegmentBodies } from "./recovered-record.ts";
import { segmentName } from "./segment-files.ts";

/** Needed bodies are usually adjacent, so one read fetches several. */
const WINDOW_BYTES = 64 * 1024;

type CrcKernels = Pick<Kernels, "crc32">;

export class SegmentReader {
  /** Open files by segment. Bodies are read from them later. */
  readonly files: Map<number, DiskFile> = new Map();
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #kernels: CrcKernels;
  /** One buffer is scanned while the other is filled. */
  readonly #memory: [Uint8Array, Uint8Array] = [new Uint8Array(0), new Uint8Array(0)];

  readonly #window: Window = { memory: new Uint8Array(WINDOW_BYTES), file: undefined, from: 0, length: 0 };

  constructor(disk: Disk, directory: string, kernels: CrcKernels) {
    this.#disk = disk;
    this.#directory = directory;
    this.#kernels = kernels;
  }

  async close(): Promise<void> {
    for (const file of this.files.values()) await file.close();
    this.files.clear();
  }

  /** Must not be called concurrently. Overwrites the bytes returned two calls earlier. */
  async read(number: number): Promise<ScannedSegment> {
    const file = await this.#disk.open(`${this.#directory}/${segmentName(number)}`, { create: false });
    assert(file !== undefined, "a listed segment exists", { number });
    this.files.set(number, file);
    const length = await file.length();
    const [next, last] = this.#memory;
    const memory = next.length >= length ? next : new Uint8Array(length);
    this.#memory[0] = last;
    this.#memory[1] = memory;
    const bytes = memory.subarray(0, length);
    const read = await file.read(bytes, 0);
    assert(read === length, "a file is as long as it says", { number, read });
    return { number, bytes, bodies: new FileBodies(file, this.#kernels, this.#window) };
  }
}

/** A part of one file in memory. All segments share it. */
interface Window {
  readonly memory: Uint8Array;
  file: DiskFile | undefined;
  from: number;
  length: number;
}

class FileBodies implements SegmentBodies {
  readonly #file: DiskFile;
  readonly #kernels: CrcKernels;
  readonly #window: Window;

  constructor(file: DiskFile, kernels: CrcKernels, window: Window) {
    this.#file = file;
    this.#kernels = kernels;
    this.#window = window;
  }

  read(from: number, length: number, crc: number): Uint8Array {
    const body = this.#bytes(from, length);
    if (bodyCrc32(body, 0, length, this.#kernels) === crc) return body;
    throw new AlthingError("DATA_CORRUPT", `Cannot read ${this.#file.path} again at ${from}: the bytes have changed`);
  }

  #bytes(from: number, length: number): Uint8Array {
    const window = this.#window;
    if (length > window.memory.length) {
      const bytes = new Uint8Array(length);
      this.#file.readNow(bytes, from);
      return bytes;
    }
    if (window.file !== this.#file || from < window.from || from + length > window.from + window.length) {
      window.length = this.#file.readNow(window.memory, from);
      window.file = this.#file;
      window.from = from;
    }
    const at = from - window.from;
    return window.memory.slice(at, at + length);
  }
}
