/** Cuts sorted rows into segments: those of a checkpoint, a snapshot or a conversion. */
import type { Kernels } from "../../ports/kernels.ts";
import { EVERY_KEY } from "../key-range.ts";
import type { CompactionLimits } from "./compaction-limits.ts";
import type { CursorRow } from "./provisional-run.ts";
import type { Segment } from "./segment.ts";
import { partsOf, type SegmentPart } from "./segment-list.ts";
import type { SegmentStore } from "./segment-store.ts";
import { SegmentWriter } from "./segment-writer.ts";

export interface SinkOptions {
  readonly store: SegmentStore;
  readonly kernels: Pick<Kernels, "crc32">;
  readonly limits: CompactionLimits;
  /** The level of the segments. It rises where one ends within the versions of a key. */
  readonly level: number;
  /** The rows belong to a provisional run. Default: they are versions. */
  readonly isRun?: boolean;
  /** The expected size of a segment. */
  readonly capacity?: number;
}

export class SegmentSink {
  readonly #options: SinkOptions;
  readonly #parts: SegmentPart[] = [];
  #unsaved: Segment[] = [];
  #writer: SegmentWriter | undefined;
  #level: number;

  constructor(options: SinkOptions) {
    this.#options = options;
    this.#level = options.level;
  }

  /** True if the caller should call `save`, unless it keeps the segments in memory. */
  get hasUnsaved(): boolean {
    return this.#unsaved.length > 0;
  }

  /** The key is the first `length` bytes of `key`. The bytes are copied. */
  add(key: Uint8Array, length: number, row: CursorRow): void {
    const { kernels, limits, isRun = false, capacity = 4_096 } = this.#options;
    const full = this.#writer !== undefined && this.#writer.bytes >= limits.segmentBytes ? this.#writer : undefined;
    if (full?.endsWith(key, length) === false) this.#endSegment();
    else if (full !== undefined && !isRun && full.bytes >= limits.segmentBytes + limits.keyBytesMax) {
      this.#endSegment();
      this.#level++; // manifest/levels
    }
    this.#writer ??= new SegmentWriter({ kernels, blockBytes: limits.blockBytes, isLocal: !isRun, capacity });
    this.#writer.addRow(key, length, row);
  }

  /** Called after the last row. */
  finish(): readonly SegmentPart[] {
    this.#endSegment();
    return this.#parts;
  }

  /** Writes the complete segments to the engine, and appends them to `pinned`. */
  async save(pinned: Segment[]): Promise<void> {
    const segments = this.#unsaved;
    this.#unsaved = [];
    for (const segment of segments) {
      await this.#options.store.savePinned(segment);
      pinned.push(segment);
    }
  }

  #endSegment(): void {
    if (this.#writer === undefined) return;
    const segment = this.#options.store.create(this.#writer.finish(), this.#options.kernels);
    this.#writer = undefined;
    this.#unsaved.push(segment);
    this.#parts.push(...partsOf(segment, EVERY_KEY, { firstSequence: 0, level: this.#level, commit: undefined }));
  }
}
