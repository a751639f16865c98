/** Garbage collection in one replica: passes of `gc-pass.ts` over its pieces, up to the last checkpoint's horizon. */
import { assert } from "../base/assert.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../base/timestamp.ts";
import { GcPass } from "./gc-pass.ts";
import { hasVersion } from "./runs/layered-view.ts";
import type { SegmentList } from "./runs/segment-list.ts";
import type { SharedEngine } from "./shared-engine.ts";
import type { TabletPiece } from "./tablet-piece.ts";

export interface GcStep {
  readonly removedBytes: number;
  /** There is more to do now. */
  readonly hasMore: boolean;
}

export class TabletGc {
  readonly #engine: SharedEngine;
  readonly #latin1: (bytes: Uint8Array) => string;
  readonly #stepVersions: number | undefined;
  /** The pass in progress, and the index of its piece. */
  #progress: { readonly horizon: Timestamp; readonly piece: number; readonly pass: GcPass } | undefined;
  /** Garbage was removed up to this horizon. */
  #reached: Timestamp = TIMESTAMP_ZERO;
  #isWriting = false;

  constructor(engine: SharedEngine, latin1: (bytes: Uint8Array) => string, stepVersions: number | undefined) {
    this.#stepVersions = stepVersions;
    this.#engine = engine;
    this.#latin1 = latin1;
  }

  /** Called after a split or a fold, because the pass's state may refer to entries that the tablet no longer has. */
  restart(): void {
    this.#progress = undefined;
  }

  /** Called after a snapshot has replaced the tablet's state. */
  reset(): void {
    this.#progress = undefined;
    this.#reached = TIMESTAMP_ZERO;
  }

  /** Removes a bounded part of the garbage. `saved` and `segments` are of the last checkpoint. One call at a time. */
  async step(pieces: readonly TabletPiece[], saved: Timestamp, segments: SegmentList): Promise<GcStep> {
    assert(!this.#isWriting, "one GC step at a time");
    if (this.#progress === undefined) {
      if (saved <= this.#reached) return { removedBytes: 0, hasMore: false };
      this.#progress = { horizon: saved, piece: 0, pass: new GcPass(saved, this.#stepVersions) };
    }
    const { horizon, piece: index, pass } = this.#progress;
    const piece = pieces[index];
    assert(piece !== undefined, "GC restarts when a tablet has fewer pieces");
    const done = pass.step({
      engine: this.#engine,
      keys: piece.keys,
      range: piece.range,
      isBeingWritten: (key) => piece.frozen?.versions.get(this.#latin1(key)) !== undefined,
      isInSegments: (key) => hasVersion(segments, key),
    });
    if (done === undefined) {
      const isLast = index + 1 >= pieces.length;
      this.#progress = isLast
        ? undefined
        : { horizon, piece: index + 1, pass: new GcPass(horizon, this.#stepVersions) };
      if (isLast) this.#reached = horizon;
      return { removedBytes: 0, hasMore: !isLast || saved > horizon };
    }
    this.#isWriting = true;
    try {
      if (done.writes.length > 0) await this.#engine.write(done.writes);
    } catch (error) {
      this.restart(); // gc-pass/marker-last: the pass has moved past versions that are still there
      throw error;
    } finally {
      this.#isWriting = false;
    }
    return { removedBytes: done.bytes, hasMore: true };
  }
}
