/**
 * Finds a run that crashes its process, and parks it without parking the runs that crashed with it.
 * Source  Dorfman 1943 (The Detection of Defective Members of Large Populations): group testing. The decision is ADR 67.
 *
 * The journal counts a crash for every run of a worker that another worker had to end. The count is cleared when the
 * run has survived: its replay and the attempts that followed it have ended. Until then the run has a level.
 *
 *     level 1     one crash: it resumes at once, without an additional write
 *     level 2     at most 256 suspects execute at a time in a worker
 *     level 3     at most 16
 *     level 4     it executes alone, and the attempts of all other runs wait
 *     level 5     it is parked
 *
 * O6. From level 2 on, a crash raises the level only if the run was executing: the level is durable (`isolation`) before
 *     its function is called. So a run is parked only after a process has crashed while it executed alone.
 */
import { Deferred } from "../../base/deferred.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Entry } from "../entry.ts";
import type { RunState } from "../journal.ts";
import { beginningOf } from "../run/beginning.ts";
import { quote } from "../run/divergence.ts";
import type { LiveRun } from "../run/live-run.ts";
import { RunRecord } from "../run/run-record.ts";

const ALONE = 4;
/** Suspects that execute at a time, for the levels 2 to `ALONE`. */
const GROUP_SIZES = [256, 16, 1];
/** How often a recovered run is checked. At level 1 most runs have ended by then, and need no write. */
const CHECK_MS = 1_000;
const SUSPECT_CHECK_MS = 100;
/** How long the attempts of other runs wait for a suspect that executes alone. */
const HOLD_MS = 30_000;
/** Steps that the note of a parked run names. */
const NAMED_MAX = 5;

export interface RecoveryHost {
  readonly clock: Clock;
  /** Whether an attempt of any run is executing. */
  isAttempting(): boolean;
  /** Stores the level and clears the crash count. Resolves when that is durable, or not needed any more. */
  record(run: LiveRun, isolation: number): Promise<void>;
}

interface Suspect {
  readonly run: LiveRun;
  readonly level: number;
}

export class CrashRecovery {
  readonly #host: RecoveryHost;
  /** For the levels 2 to `ALONE`. */
  readonly #waiting: readonly Suspect[][] = GROUP_SIZES.map(() => []);
  readonly #executing = new Set<Suspect>();
  #hold: { readonly except: string; readonly ended: Deferred<void> } | undefined;
  /** Wakes up each pause. A single AbortSignal would need a listener for each of thousands of runs. */
  readonly #pauses = new Set<() => void>();
  #isClosed = false;

  constructor(host: RecoveryHost) {
    this.#host = host;
  }

  /** Begins a run that was claimed: now, when it is its turn, or never. */
  resume(run: LiveRun, { crashes = 0, isolation = 0 }: RunState, entries: readonly Entry[]): void {
    const level = isolation > 0 ? isolation + Math.min(crashes, 1) : Math.min(crashes, 2); // O6
    if (level <= 1) {
      run.begin();
      if (level === 1) void this.#clearAfterSurvival(run, CHECK_MS);
      return;
    }
    const { steps, attemptsMax } = inFlight(entries);
    if (level > ALONE) return run.park(noteOf(steps));
    const suspect = { run, level: attemptsMax <= level ? ALONE : level };
    this.#waiting[suspect.level - 2]?.push(suspect);
    this.#admit();
  }

  /** Resolves when the attempts of this run may begin. Undefined: they may now. */
  holdOf(run: string): Promise<void> | undefined {
    return this.#hold === undefined || this.#hold.except === run ? undefined : this.#hold.ended.promise;
  }

  close(): void {
    this.#isClosed = true;
    for (const wake of this.#pauses) wake();
  }

  /** Lower levels first: most of them are innocent, and survive before the next crash. */
  #admit(): void {
    for (const [index, waiting] of this.#waiting.entries()) {
      while (waiting.length > 0) {
        const [first] = this.#executing;
        const isFull = first?.level === ALONE || this.#executing.size >= (GROUP_SIZES[index] ?? 1);
        const suspect = isFull || this.#isClosed ? undefined : waiting.shift();
        if (suspect === undefined) return;
        this.#executing.add(suspect);
        void this.#execute(suspect);
      }
    }
  }

  async #execute(suspect: Suspect): Promise<void> {
    const { run, level } = suspect;
    const release = level === ALONE ? await this.#holdOthers(run.run) : undefined;
    await this.#host.record(run, level); // O6
    run.begin();
    await this.#clearAfterSurvival(run, SUSPECT_CHECK_MS);
    release?.();
    this.#executing.delete(suspect);
    this.#admit();
  }

  /** Resolves when the attempts of other runs have ended, with a function that lets new ones begin. */
  async #holdOthers(except: string): Promise<() => void> {
    const { clock } = this.#host;
    const hold = { except, ended: new Deferred<void>() };
    this.#hold = hold;
    const endMs = clock.monotonicMs() + HOLD_MS;
    do await this.#pause(SUSPECT_CHECK_MS);
    while (this.#host.isAttempting() && clock.monotonicMs() < endMs && !this.#isClosed);
    const release = (): void => {
      timer.cancel();
      this.#pauses.delete(release);
      if (this.#hold === hold) this.#hold = undefined;
      hold.ended.resolve();
    };
    const timer = clock.timer(this.#isClosed ? 0 : HOLD_MS, release);
    this.#pauses.add(release);
    return release;
  }

  async #clearAfterSurvival(run: LiveRun, checkMs: number): Promise<void> {
    const until = async (condition: () => boolean): Promise<void> => {
      while (!run.isDropped && !this.#isClosed && !condition()) await this.#pause(checkMs);
    };
    await this.#pause(checkMs);
    await until(() => !run.isReplaying);
    const { recorded } = run;
    await until(() => run.durable >= recorded); // the steps that the replay announced have begun
    const attempts = run.attempts();
    await until(() => attempts.every(({ hasEnded }) => hasEnded));
    await this.#host.record(run, 0);
  }

  /** Ends early when the worker stops, so that no timer keeps the process alive. */
  #pause(ms: number): Promise<void> {
    if (this.#isClosed) return Promise.resolve();
    return new Promise((resolve) => {
      const wake = (): void => {
        timer.cancel();
        this.#pauses.delete(wake);
        resolve();
      };
      const timer = this.#host.clock.timer(ms, wake);
      this.#pauses.add(wake);
    });
  }
}

/** What a replay would attempt first, and the lowest `retry.attemptsMax` among those steps. */
function inFlight(all: readonly Entry[]): { readonly steps: readonly string[]; readonly attemptsMax: number } {
  const { entries } = beginningOf(all, undefined);
  const record = new RunRecord();
  for (const entry of entries) record.apply(entry);
  const undone = record.owed.findLast(({ owes, path }) => owes && record.isUndone(path));
  const steps = undone === undefined ? [] : [`the compensation of ${quote(undone.path)}`];
  let attemptsMax = Number.POSITIVE_INFINITY;
  for (const entry of record.unwinding === undefined ? entries : []) {
    if (entry.type !== "step" || record.operations.get(entry.path)?.outcome !== undefined) continue;
    steps.push(`the step ${quote(entry.path)}`);
    attemptsMax = Math.min(attemptsMax, entry.attemptsMax ?? attemptsMax);
  }
  return { steps, attemptsMax };
}

function noteOf(steps: readonly string[]): string {
  const where = steps.length === 0 ? "the saga function" : steps.slice(0, NAMED_MAX).join(" or ");
  return `its process crashed or hung repeatedly in ${where}, the last time while this run executed alone`;
}
