/** Writes the sorted rows of an incoming snapshot as segments. */
import { equalBytes } from "../../base/bytes.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { EVERY_KEY } from "../key-range.ts";
import type { RowKind } from "./block.ts";
import type { CompactionLimits } from "./compaction-limits.ts";
import type { Segment } from "./segment.ts";
import { partsOf, SegmentList, type SegmentPart } from "./segment-list.ts";
import type { SegmentStore } from "./segment-store.ts";
import { SegmentWriter } from "./segment-writer.ts";

/** The rows of a run arrive merged, so they are not merged again with each few flushes. */
const LEVEL = 2;

export class SegmentSink {
  /** All segments that were written. They are pinned. */
  readonly pinned: Segment[] = [];
  readonly #store: SegmentStore;
  readonly #kernels: Pick<Kernels, "crc32">;
  readonly #limits: CompactionLimits;
  #writer: SegmentWriter | undefined;
  #lastKey: Uint8Array | undefined;
  #unsaved: Segment[] = [];
  #parts: SegmentPart[] = [];

  constructor(store: SegmentStore, kernels: Pick<Kernels, "crc32">, limits: CompactionLimits) {
    this.#store = store;
    this.#kernels = kernels;
    this.#limits = limits;
  }

  /** True if the caller should call `save`. */
  get hasUnsaved(): boolean {
    return this.#unsaved.length > 0;
  }

  /** `key` must not change until the next call. */
  add(key: Uint8Array, value: Uint8Array | undefined, kind: RowKind, stamp: number, tag: number): void {
    const isFull = this.#writer !== undefined && this.#writer.bytes >= this.#limits.segmentBytes;
    if (isFull && !(this.#lastKey !== undefined && equalBytes(this.#lastKey, key))) this.#endSegment();
    this.#writer ??= new SegmentWriter({ kernels: this.#kernels, blockBytes: this.#limits.blockBytes });
    this.#writer.add(key, value, kind, stamp, tag);
    this.#lastKey = key;
  }

  /** Returns the rows since the last call. The next row may have any key. */
  take(): SegmentList {
    this.#endSegment();
    const parts = this.#parts;
    this.#parts = [];
    return new SegmentList(parts);
  }

  async save(): Promise<void> {
    const segments = this.#unsaved;
    this.#unsaved = [];
    for (const segment of segments) {
      await this.#store.savePinned(segment);
      this.pinned.push(segment);
    }
  }

  #endSegment(): void {
    if (this.#writer === undefined) return;
    const segment = this.#store.create(this.#writer.finish(), this.#kernels);
    this.#writer = undefined;
    this.#unsaved.push(segment);
    this.#parts.push(...partsOf(segment, EVERY_KEY, { firstSequence: 0, level: LEVEL, commit: undefined }));
  }
}
