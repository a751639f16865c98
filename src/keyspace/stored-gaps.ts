/**
 * The ranges of one view in which the engine has no version. A table that was loaded in bulk or compacted is in
 * segments alone, and new keys often come after all stored ones. Reads there need not ask the engine.
 *
 * tablet-view/cached-gaps. A gap is valid for the lifetime of its view, like an absent key of
 *     tablet-view/cached-newest: the versions that a checkpoint adds to it are in the view's memtables.
 */
import { hasCode } from "../base/errors.ts";
import type { EngineReader } from "../storage/engine/engine.ts";
import type { KeyRange } from "./key-range.ts";
import type { TabletKeys } from "./stored-keys.ts";

const GAPS_MAX = 8;
/** The relative costs of asking the engine. Finding the ends of a gap takes two scans. */
export const LOOKUP_COST = 1;
export const SCAN_COST = 8;
/** A gap may be too small to be used again, so one is measured only after reads of this cost have found nothing. */
const WASTED_COST_MAX: number = 128 * SCAN_COST;

/** The names of the stored keys around a gap. Undefined: there is none on that side. */
interface Gap {
  readonly after: string | undefined;
  readonly before: string | undefined;
}

export interface StoredGapsOptions {
  readonly range: KeyRange;
  readonly engine: EngineReader;
  readonly keys: TabletKeys;
  readonly latin1: (bytes: Uint8Array) => string;
}

export class StoredGaps {
  readonly #options: StoredGapsOptions;
  /** The newest first. */
  #gaps: readonly Gap[] = [];
  #wastedCost = 0;

  constructor(options: StoredGapsOptions) {
    this.#options = options;
  }

  hasKey(name: string): boolean {
    return this.#gapAt(name) !== undefined;
  }

  /** `to` is exclusive; undefined: the end of the view. */
  hasRange(from: string, to: string | undefined): boolean {
    const gap = this.#gapAt(from);
    return gap !== undefined && (gap.before === undefined || (to !== undefined && to <= gap.before));
  }

  #gapAt(name: string): Gap | undefined {
    for (const gap of this.#gaps) {
      if ((gap.after === undefined || gap.after < name) && (gap.before === undefined || name < gap.before)) return gap;
    }
    return undefined;
  }

  /** Called when a read of the engine has found nothing at `key`, or in a range that begins there. */
  missed(key: Uint8Array, cost: number): void {
    this.#wastedCost += cost;
    if (this.#wastedCost < WASTED_COST_MAX) return;
    this.#wastedCost = 0;
    const { from, to } = this.#options.range;
    try {
      const gap = {
        after: this.#firstName({ from, to: key }, true),
        before: this.#firstName({ from: key, to }, false),
      };
      this.#gaps = [gap, ...this.#gaps.slice(0, GAPS_MAX - 1)];
    } catch (error) {
      if (!hasCode(error, "DATA_CORRUPT")) throw error; // the caller does not need the damaged row
    }
  }

  #firstName(range: KeyRange, reverse: boolean): string | undefined {
    const { engine, keys, latin1 } = this.#options;
    for (const [stored] of engine.range({ ...keys.newestSpan(range), reverse, limit: 1 }))
      return latin1(keys.nameOf("newest", stored));
    return undefined;
  }
}
