/**
 * The state of garbage collection in the directory, from which each leader of the meta group continues.
 * Owns    the entry, and the *GC clock*, on which the age of the safe point's samples is measured.
 * Leaves  the meaning of the state to `txn/gc-safe-point.ts`, and the rounds to `gc-controller.ts`.
 * Source  the GC safe point that TiKV's placement driver persists.
 *
 * gc-progress/clock-lags. The GC clock never runs faster than real time, on any node. The entry has the clock's reading
 *     when it was written, and each node adds the time since it first saw that entry, from its own monotonic clock.
 *     So wall clocks play no part, and a restart or a delay only retains versions for longer.
 * gc-progress/survives-leaders. A new leader continues with the samples and the schedule of the last stored round.
 *
 * Example: node 1 stores a round at 20:00 on the GC clock. Node 2 applies the entry one second later, and becomes the
 * leader four minutes after that. Its GC clock reads 24:00, so it runs the next round in one minute.
 */
import * as c from "../../base/codec.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { Directory } from "../../coordination/directory.ts";
import { entryOf } from "../../keyspace/branch-ids.ts";
import { type BranchId, MAIN_BRANCH } from "../../keyspace/tablet-descriptor.ts";
import type { Clock } from "../../ports/clock.ts";
import { type GcState, NEW_GC_STATE } from "../../txn/gc-safe-point.ts";

/** For metrics. */
export interface GcHorizon {
  /** Versions that were overwritten before it may be removed. Zero: none yet. */
  readonly horizon: Timestamp;
  /** How much history is retained: the time since the oracle issued the horizon, or since the first round. */
  readonly ageMs: number;
}

interface Stored {
  /** Of the directory's entry; 0: there is none. */
  readonly version: number;
  readonly clockMs: number;
  readonly state: GcState;
  /** When this node first saw the entry, on its monotonic clock. */
  readonly seenMs: number;
}

const ENTRY = "gc/progress";
const VERSION = 1;
const gcState = c.struct<GcState>({
  horizon: c.timestamp,
  forget: c.timestamp,
  belowRuns: c.timestamp,
  samples: c.list(c.struct({ atMs: c.u53, now: c.timestamp })),
});
/** The GC clock, and the state. */
const progress = c.versioned(VERSION, c.pair(c.u53, gcState));

export class GcProgress {
  readonly #directory: Directory;
  readonly #clock: Clock;
  readonly #stopListening: () => void;
  readonly #entry: string;
  #stored: Stored;

  constructor(directory: Directory, clock: Clock, branch: BranchId = MAIN_BRANCH) {
    this.#entry = entryOf(branch, ENTRY);
    this.#directory = directory;
    this.#clock = clock;
    this.#stored = this.#read();
    this.#stopListening = directory.onChange(() => {
      if ((directory.get(this.#entry)?.version ?? 0) !== this.#stored.version) this.#stored = this.#read();
    });
  }

  close(): void {
    this.#stopListening();
  }

  /** The last stored round, as far as this node knows. It is replaced, never modified. */
  get stored(): Stored {
    return this.#stored;
  }

  /** gc-progress/clock-lags: the GC clock, in whole milliseconds, continued from `stored`. */
  nowMs({ clockMs, seenMs }: Stored): number {
    return clockMs + Math.floor(this.#clock.monotonicMs() - seenMs);
  }

  /** Undefined before the first round. */
  get horizon(): GcHorizon | undefined {
    const { horizon, samples } = this.#stored.state;
    const [oldest] = samples;
    return oldest && { horizon, ageMs: this.nowMs(this.#stored) - oldest.atMs };
  }

  /** Stores the successor of `before`, unless another leader has done so. Fails as `Directory.update` does. */
  async store(before: Stored, state: GcState, timeoutMs: number): Promise<void> {
    const bytes = progress.encode([this.nowMs(before), state]);
    await this.#directory.update(
      { expect: [{ name: this.#entry, version: before.version }], changes: [{ name: this.#entry, bytes }] },
      { timeoutMs },
    );
  }

  #read(): Stored {
    const entry = this.#directory.get(this.#entry);
    const seenMs = this.#clock.monotonicMs();
    if (entry === undefined) return { version: 0, clockMs: 0, state: NEW_GC_STATE, seenMs };
    const [clockMs, state] = progress.decode(entry.bytes);
    return { version: entry.version, clockMs, state, seenMs };
  }
}
