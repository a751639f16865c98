/**
 * Replays exported journals against the current program. Recorded results are returned, and no attempt starts.
 * Source  the replay of `run/run-machine.ts`, used here only to detect divergence.
 *
 * rehearsal/detects-divergence. A program that requests other steps than the journal contains is detected before it
 *     reaches production runs.
 */
import type { Clock } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import type { Entry, JsonValue } from "../entry.ts";
import { LATEST_VERSION } from "../journal.ts";
import { LiveRun, type RunChange, type RunHost } from "../run/live-run.ts";
import type { AnySaga } from "../saga.ts";
import type { RealTime } from "./rehearse.ts";

/** A line of `althing saga export`. */
export interface ExportedRun {
  readonly run: string;
  readonly saga: string;
  readonly version: number;
  readonly input?: JsonValue;
  readonly seed: string;
  readonly createdMs: number;
  readonly entries: readonly Entry[];
}

export interface ReplayedRun {
  readonly run: string;
  readonly saga: string;
  /** The first difference between the code and the journal, or undefined if they are compatible. */
  readonly difference: string | undefined;
}

/** Event-loop iterations in which the program may advance on its own. */
const TICKS = 10;

export async function replayRun(
  sagas: readonly AnySaga[],
  exported: ExportedRun,
  { tick, afterMicrotasks }: Pick<RealTime, "tick" | "afterMicrotasks">,
): Promise<ReplayedRun> {
  const { run: id, version, input, seed, createdMs } = exported;
  const found = { run: id, saga: exported.saga };
  if (version === LATEST_VERSION) return { ...found, difference: undefined }; // it was never claimed: no code has run
  const saga = sagas.find((one) => one.name === exported.saga && one.version === version);
  if (saga === undefined) return { ...found, difference: `there is no saga ${exported.saga} with version ${version}` };
  const host = new ReplayHost(createdMs, afterMicrotasks);
  const entries = exported.entries.filter(({ type }) => type !== "ended" && type !== "parked");
  const run = new LiveRun(host, { id, saga: { ...saga, deadlineMs: undefined }, input, seed, createdMs, entries });
  run.begin();
  do {
    for (let recorded = -1, ticks = 0; ticks < TICKS || recorded !== run.recorded; ticks++) {
      recorded = run.recorded;
      await tick();
    }
  } while (run.stalled());
  run.drop();
  return { ...found, difference: host.difference };
}

/** Time does not advance, and nothing is written. */
class ReplayHost implements RunHost {
  readonly payloadMax = Number.POSITIVE_INFINITY;
  readonly services = {};
  readonly clock: Clock;
  readonly random: Random = { unit: () => 0, below: () => 0, bytes: (length) => new Uint8Array(length) };
  difference: string | undefined;

  constructor(nowMs: number, afterMicrotasks: RealTime["afterMicrotasks"]) {
    this.clock = {
      sliceUnits: 1,
      monotonicMs: () => 0,
      wallMs: () => nowMs,
      timer: () => ({ cancel: () => undefined }),
      afterMicrotasks,
      afterIteration: () => undefined,
      laterIteration: () => undefined,
    };
  }

  append(_: LiveRun, { status }: RunChange): void {
    if (status?.status === "parked") this.difference = status.note;
  }

  mayBegin = (): Promise<never> => new Promise(() => undefined);
  once = (): Promise<never> => this.mayBegin();
  readonly children = {
    child: this.mayBegin,
    locksOf: this.mayBegin,
    isPending: this.mayBegin,
    withdraw: this.mayBegin,
  };

  attempting(): void {
    // no attempt starts
  }

  restarted(_: LiveRun, next: LiveRun): void {
    next.drop(); // its later history is not in the journal yet
  }

  finished(): void {
    // its end is not written
  }
}
