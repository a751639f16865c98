/** Random commands on the provisional runs of a tablet, for `store-fuzzer.ts`. */
import type { Prng } from "../../base/prng.ts";
import { type Timestamp, timestamp } from "../../base/timestamp.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { EVERY_KEY, type KeyRange } from "../key-range.ts";
import { RowKind, TAG_MAX } from "../runs/block.ts";
import type { KeyCursor } from "../runs/provisional-run.ts";
import { SegmentWriter } from "../runs/segment-writer.ts";
import type { TabletState } from "../tablet-state.ts";

type Change = (state: TabletState) => void;

const owners = ["t1", "t2"] as const;
const kinds = [RowKind.put, RowKind.put, RowKind.put, RowKind.delete, RowKind.lock] as const;
/** The stamps in one segment are below this. */
const STAMPS = 4;

export class RunCommands {
  readonly #prng: Prng;
  /** In ascending order. */
  readonly #keys: readonly Uint8Array[];
  readonly #valueOf: () => Uint8Array;
  #sequence = 0;
  /** Delivered again, as the network may do. */
  #lastAddition: Change | undefined;

  constructor(prng: Prng, keys: readonly Uint8Array[], valueOf: () => Uint8Array) {
    this.#prng = prng;
    this.#keys = keys;
    this.#valueOf = valueOf;
  }

  range(): KeyRange {
    const prng = this.#prng;
    if (prng.chance(0.6)) return EVERY_KEY;
    return { from: prng.pick(this.#keys), to: prng.chance(0.3) ? undefined : prng.pick(this.#keys) };
  }

  /** `commitAt` returns a timestamp that no other write has. */
  next(state: TabletState, commitAt: () => number): Change {
    const prng = this.#prng;
    const owner = prng.pick(owners);
    const roll = state.runs.some((run) => run.owner === owner) ? prng.below(100) : 0;
    if (roll < 55) return this.#addition(owner);
    if (roll < 60) return this.#lastAddition ?? this.#addition(owner);
    if (roll < 64) {
      const meta = this.#valueOf();
      return (tablet) => tablet.setRunMeta(owner, meta);
    }
    if (roll < 76) {
      const from = Math.max(0, this.#sequence - prng.below(3 * STAMPS));
      const discard = { from, to: from + prng.below(2 * STAMPS), keepsLocks: prng.chance(0.4) };
      return (tablet) => tablet.discardFromRun(owner, discard);
    }
    if (roll < 81) return (tablet) => tablet.abortRun(owner);
    const at: Timestamp = timestamp(commitAt());
    return (tablet) => tablet.commitRun(owner, at);
  }

  #addition(owner: string): Change {
    const prng = this.#prng;
    const writer = new SegmentWriter({ kernels: nodeKernels, blockBytes: prng.pick([1, 60, 8_192]) });
    const keys = this.#keys.filter(() => prng.chance(0.5));
    for (const key of keys.length === 0 ? this.#keys : keys) {
      for (let stamp = prng.below(STAMPS); stamp >= 0; stamp -= prng.between(1, 2 * STAMPS)) {
        const kind = prng.pick(kinds);
        writer.add(key, kind === RowKind.put ? this.#valueOf() : undefined, kind, stamp, prng.below(TAG_MAX + 1));
      }
    }
    const addition = {
      segment: writer.finish(),
      range: this.range(),
      firstSequence: this.#sequence,
      meta: keys[0] ?? new Uint8Array(0),
    };
    this.#sequence += STAMPS;
    this.#lastAddition = (tablet) => void tablet.addToRun(owner, addition);
    return this.#lastAddition;
  }
}

/** What a cursor has left, without the keys whose rows are all discarded. */
export function remainingRows(cursor: KeyCursor): unknown[] {
  const found: unknown[] = [];
  for (; cursor.isValid; cursor.next()) {
    for (const { kind, tag, stamp, bytes, start, end } of cursor.rows.slice(0, cursor.count))
      found.push([cursor.key(), kind, tag, stamp, bytes.subarray(start, end)]);
  }
  return found;
}

/** The result of every kind of read of the runs. */
export function readRuns(state: TabletState, range: KeyRange, seekKey: Uint8Array): unknown {
  return state.runs.map(({ owner, span, meta, discards }) => {
    const cursor = state.runCursor(owner, range);
    const forwards = remainingRows(cursor);
    cursor.seek(seekKey);
    return [
      owner,
      span,
      meta,
      discards,
      forwards,
      remainingRows(cursor),
      remainingRows(state.runCursor(owner, range, true)),
    ];
  });
}
