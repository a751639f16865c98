/**
 * The safe point of garbage collection. Two timestamps follow the oracle: no read is below the *horizon*, and no tablet
 * keeps the record of a transaction that began before *forget*.
 * Owns    both timestamps: when each rises, and why that is safe.
 * Leaves  sending them to the tablets, and collecting the responses, to `node/tablets/gc-controller.ts`; deleting to
 *         `tablet/participant.ts`.
 * Source  garbage below the oldest snapshot: Reed 1978, section 4.3; one safe point for a whole store: Peng & Dabek
 *         2010, and TiKV's GC safe point.
 *
 * safe-point/settled. A tablet reports on its own keys, from its log: no transaction that began before `settled` has an
 *     intent on them, or ever will. That stays true for these keys, whichever tablet holds them later. `settled` is at
 *     most the horizon, and nothing that began before the horizon can prepare any more (validation/horizon). Both
 *     halves of a split keep the horizon and the intents, and two tablets merge only with the same horizon.
 * safe-point/covers-all-keys. `forget` rises only when the responses cover every key, and then to the lowest `settled`
 *     among them. The responses may be from different times. The tablet directory says which tablets to query, but not
 *     which keys exist, because it learns of a split or merge only afterwards.
 * safe-point/history-by-clock. The history that can be read is measured by a clock, because timestamps follow the clock
 *     only roughly, and catch up after a pause. So the horizon is a timestamp that the oracle issued at least
 *     `historyMs` ago.
 *
 * safe-point/held-snapshot. The horizon does not pass a snapshot that is held (`database/held-snapshot.ts`). It was new
 *     when the hold began, so the horizon was not there yet.
 * safe-point/open-runs. The horizon does not pass the start of a large transaction that a tablet has reported, so that
 *     it can still read and write in other tablets. A report counts for each of the tablet's keys until a later
 *     response covers that key, whichever tablet holds it then. Safety does not depend on this: a tablet keeps its own
 *     horizon below its runs, and rejects a transaction that began before it.
 *
 * Example for safe-point/covers-all-keys: T has committed, and one intent of it, on z, is not resolved yet. The tablet
 * that holds m to the end has just been split at t in its log, and the directory still has the old range. It names two
 * tablets, and neither has an intent. But the ranges in their responses end at t. Without safe-point/covers-all-keys,
 * T's record would be deleted, and with it the only proof that the write of z must stay.
 */
import { compareBytes, EMPTY_BYTES } from "../base/bytes.ts";
import { TIMESTAMP_MAX, TIMESTAMP_ZERO, type Timestamp, timestamp } from "../base/timestamp.ts";
import { compareEnds, EVERY_KEY, intersectRanges, type KeyRange } from "../keyspace/key-range.ts";

/** safe-point/settled */
export interface SettledKeys {
  readonly range: KeyRange;
  readonly settled: Timestamp;
  /** safe-point/open-runs: the start of the oldest transaction with a provisional run in the tablet. */
  readonly oldestRun?: Timestamp;
}

export interface GcThresholds {
  readonly horizon: Timestamp;
  readonly forget: Timestamp;
}

/** A round with these removes nothing, and only collects the responses. */
export const NO_THRESHOLDS: GcThresholds = { horizon: TIMESTAMP_ZERO, forget: TIMESTAMP_ZERO };

/** safe-point/history-by-clock: a timestamp from the oracle, and when it was received. */
interface Sample {
  readonly atMs: number;
  readonly now: Timestamp;
}

/** safe-point/open-runs: keys that may have a run, and the highest horizon that its transaction allows. */
interface OpenRun {
  readonly range: KeyRange;
  readonly below: Timestamp;
}

/** What one controller hands to the next. */
export interface GcState extends GcThresholds {
  /** safe-point/open-runs. The keys are not handed over, so for the next controller it counts for every key. */
  readonly belowRuns: Timestamp;
  /** Oldest first, beginning with the last one that the horizon has reached. */
  readonly samples: readonly Sample[];
}

export const NEW_GC_STATE: GcState = { ...NO_THRESHOLDS, belowRuns: TIMESTAMP_MAX, samples: [] };

/** With a long history or an old hold, samples are thinned out. That only retains versions for longer. */
export const SAMPLES_MAX = 256;

export class GcSafePoint {
  readonly #historyMs: number;
  readonly #samples: Sample[];
  #horizon: Timestamp;
  #forget: Timestamp;
  #runs: readonly OpenRun[];

  /** It is safe to begin with any earlier state, or with none. */
  constructor(historyMs: number, state: GcState = NEW_GC_STATE) {
    this.#historyMs = historyMs;
    this.#samples = [...state.samples];
    this.#horizon = state.horizon;
    this.#forget = state.forget;
    this.#runs = state.belowRuns === TIMESTAMP_MAX ? [] : [{ range: EVERY_KEY, below: state.belowRuns }];
  }

  get state(): GcState {
    return { horizon: this.#horizon, forget: this.#forget, belowRuns: this.#belowRuns, samples: [...this.#samples] };
  }

  get #belowRuns(): Timestamp {
    return lowest(this.#runs.map(({ below }) => below));
  }

  /** Whether `state` is from the last round of this instance. The oracle issues each timestamp only once. */
  isAt({ samples }: GcState): boolean {
    return samples.length > 0 && samples.at(-1)?.now === this.#samples.at(-1)?.now;
  }

  /**
   * Returns the thresholds to send to every tablet in this round, or undefined if no oracle timestamp is `historyMs`
   * old yet. `now`: a new oracle timestamp. `nowMs`: a clock that never runs fast. `held`: the oldest snapshot still
   * in use (safe-point/held-snapshot).
   * `historyMs` may be shortened for a round, to free space on a full disk.
   */
  next(
    now: Timestamp,
    nowMs: number,
    held: Timestamp = TIMESTAMP_MAX,
    historyMs: number = this.#historyMs,
  ): GcThresholds | undefined {
    const samples = this.#samples;
    samples.push({ atMs: nowMs, now });
    if (samples.length > SAMPLES_MAX) samples.splice(mostRedundant(samples), 1);
    const sample = samples.findLast(({ atMs }) => atMs <= nowMs - historyMs);
    if (sample === undefined) return undefined;
    const horizon = timestamp(Math.min(sample.now, held, this.#belowRuns));
    if (horizon > this.#horizon) this.#horizon = horizon;
    const reached = samples.findLastIndex((each) => each.now <= horizon);
    if (reached > 0) samples.splice(0, reached);
    return { horizon, forget: this.#forget };
  }

  /** Handles the tablets' responses, in any order. Some may be missing. */
  onResponses(responses: readonly SettledKeys[]): void {
    const missing = missingRanges(responses);
    const runs: OpenRun[] = [];
    // A tablet that did not respond may still have its run.
    for (const { range, below } of this.#runs) {
      for (const gap of missing) {
        const rest = intersectRanges(range, gap);
        if (rest !== undefined) runs.push({ range: rest, below });
      }
    }
    for (const { range, oldestRun } of responses)
      if (oldestRun !== undefined) runs.push({ range, below: timestamp(oldestRun - 1) });
    this.#runs = runs;
    if (missing.length > 0) return; // safe-point/covers-all-keys
    const settled = lowest(responses.map((response) => response.settled));
    if (settled > this.#forget) this.#forget = settled;
  }
}

const lowest = (all: readonly Timestamp[]): Timestamp => all.reduce((a, b) => (b < a ? b : a), TIMESTAMP_MAX);

/** The index of the sample whose removal leaves the smallest gap. Never the first or the last. */
function mostRedundant(samples: readonly Sample[]): number {
  const gaps = samples.slice(2).map(({ atMs }, i) => atMs - (samples[i]?.atMs ?? 0));
  return 1 + gaps.indexOf(Math.min(...gaps));
}

/** The keys that no response covers. */
function missingRanges(responses: readonly SettledKeys[]): readonly KeyRange[] {
  const missing: KeyRange[] = [];
  let end: Uint8Array | undefined = EMPTY_BYTES; // the keys up to here are accounted for; undefined: to the end
  for (const { range } of responses.toSorted((a, b) => compareBytes(a.range.from, b.range.from))) {
    if (end !== undefined && compareBytes(range.from, end) > 0) missing.push({ from: end, to: range.from });
    if (compareEnds(range.to, end) > 0) end = range.to;
  }
  return end === undefined ? missing : [...missing, { from: end, to: undefined }];
}
