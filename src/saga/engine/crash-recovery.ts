/**
 * Finds a run that crashes its process, and parks it without parking the runs that crashed with it.
 * Source  Dorfman 1943 (The Detection of Defective Members of Large Populations): group testing. See
 *         design/sagas.md#workers.
 *
 * The journal counts a crash for every run of a worker that another worker had to end. The count is cleared when the
 * run has survived: its replay and the attempts that followed it have ended. An attempt that times out has
 * ended only when its code returns, or `LINGER_MS` later. Until then the run has a level.
 *
 *     level 1     one crash: it resumes immediately, without an additional write
 *     level 2     at most 256 suspects execute at a time in a worker
 *     level 3     at most 16
 *     level 4     it executes alone, and the attempts of all other runs wait for up to 30 s; a crash parks it
 *     level 5     that time was too short, and other runs execute concurrently; a crash leads to level 6
 *     level 6     it executes alone without a time limit; a crash parks it
 *
 * saga-crash/blame-when-alone. From level 2 on, a crash raises the level only if the run was executing: the level is
 *     durable (`isolation`) before its function is called. So a run is parked only if it executed alone in a crash.
 */
import { Deferred } from "../../base/deferred.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Entry } from "../entry.ts";
import type { RunState } from "../journal.ts";
import { beginningOf } from "../run/beginning.ts";
import { quote } from "../run/divergence.ts";
import type { LiveRun } from "../run/live-run.ts";
import { RunRecord } from "../run/run-record.ts";
import { LINGER_MS, TIMED_OUT } from "../run/step-attempts.ts";

const ALONE = 4;
const OVERLAPPED = 5;
const EXCLUSIVE = 6;
/** The maximum number of concurrent suspects, for levels 2 to `ALONE`. */
const GROUP_SIZES = [256, 16, 1];
/** How often a recovered run is checked. At level 1 most runs have ended by then, and need no write. */
const CHECK_MS = 1_000;
const SUSPECT_CHECK_MS = 100;
/** How long the attempts of other runs wait for a suspect at the level `ALONE`, and it for them. */
const HOLD_MS = 30_000;
/** The maximum number of steps named in the note of a parked run. */
const NAMED_MAX = 5;

export interface RecoveryHost {
  readonly clock: Clock;
  /** Whether an attempt of any run is executing, including one that has timed out. */
  isAttempting(): boolean;
  /** Stores the level and clears the crash count. Resolves when that is durable, or not needed any more. */
  record(run: LiveRun, isolation: number): Promise<void>;
}

interface Suspect {
  readonly run: LiveRun;
  readonly level: number;
  /** As `retryDueMs` returns it. */
  readonly retryMs: number;
}

export class CrashRecovery {
  readonly #host: RecoveryHost;
  /** For the levels 2 to `ALONE`. The last one also holds the higher levels. */
  readonly #waiting: readonly Suspect[][] = GROUP_SIZES.map(() => []);
  readonly #executing = new Set<Suspect>();
  #hold: { readonly except: string; readonly ended: Deferred<void> } | undefined;
  /** Wakes up each pause. A single AbortSignal would need a listener for each of thousands of runs. */
  readonly #pauses = new Set<() => void>();
  #isClosed = false;

  constructor(host: RecoveryHost) {
    this.#host = host;
  }

  /** Starts a claimed run: immediately, when it is admitted, or never. */
  resume(run: LiveRun, { crashes = 0, isolation = 0 }: RunState, entries: readonly Entry[]): void {
    // saga-crash/blame-when-alone
    const level = isolation > 0 ? isolation + Math.min(crashes, 1) : Math.min(crashes, 2);
    if (level <= 1) {
      run.begin();
      if (level === 1) void this.#survival(run, retryDueMs(entries), CHECK_MS).then(() => this.#host.record(run, 0));
      return;
    }
    const { steps, maxAttempts } = inFlight(entries);
    if (crashes > 0 && isolation >= ALONE && isolation !== OVERLAPPED) return run.park(noteOf(steps));
    const next = level >= EXCLUSIVE ? EXCLUSIVE : Math.min(maxAttempts <= level ? ALONE : level, ALONE);
    this.#waiting[Math.min(next, ALONE) - 2]?.push({ run, level: next, retryMs: retryDueMs(entries) });
    this.#admit();
  }

  /** Resolves when this run may start attempts. Undefined if it already may. */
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
        const isFull = (first?.level ?? 0) >= ALONE || this.#executing.size >= (GROUP_SIZES[index] ?? 1);
        const suspect = isFull || this.#isClosed ? undefined : waiting.shift();
        if (suspect === undefined) return;
        this.#executing.add(suspect);
        void this.#execute(suspect);
      }
    }
  }

  async #execute(suspect: Suspect): Promise<void> {
    const { run, level, retryMs } = suspect;
    const host = this.#host;
    const release = level >= ALONE ? await this.#holdOthers(suspect) : undefined;
    // saga-crash/blame-when-alone: durable before others begin.
    const overlap = (): Promise<void> => host.record(run, OVERLAPPED).then(release);
    const isOverlapped = level === ALONE && host.isAttempting();
    await (isOverlapped ? overlap() : host.record(run, level)); // saga-crash/blame-when-alone
    const hasLimit = level === ALONE && !isOverlapped && !this.#isClosed;
    const limit = hasLimit ? host.clock.timer(HOLD_MS, () => void overlap()) : undefined;
    run.begin();
    await this.#survival(run, retryMs, SUSPECT_CHECK_MS);
    limit?.cancel();
    await host.record(run, 0);
    release?.();
    this.#executing.delete(suspect);
    this.#admit();
  }

  /** Resolves when the attempts of other runs have ended, with a function that lets new ones begin. */
  async #holdOthers({ run, level }: Suspect): Promise<() => void> {
    const { clock } = this.#host;
    const hold = { except: run.run, ended: new Deferred<void>() };
    this.#hold = hold;
    const release = (): void => {
      this.#pauses.delete(release);
      if (this.#hold === hold) this.#hold = undefined;
      hold.ended.resolve();
    };
    this.#pauses.add(release);
    const endMs = level === ALONE ? clock.monotonicMs() + HOLD_MS : Number.POSITIVE_INFINITY;
    do await this.#pause(SUSPECT_CHECK_MS);
    while (this.#host.isAttempting() && clock.monotonicMs() < endMs && !this.#isClosed);
    return release;
  }

  /** Resolves when the run has survived, or has left this worker. */
  async #survival(run: LiveRun, retryMs: number, checkMs: number): Promise<void> {
    const { clock } = this.#host;
    const until = async (condition: () => boolean): Promise<void> => {
      while (!run.isDropped && !this.#isClosed && !condition()) await this.#pause(checkMs);
    };
    const retriedMs = clock.monotonicMs() + Math.min(retryMs - clock.wallMs(), LINGER_MS) + checkMs;
    run.activity.holds++; // an eviction would clear its level
    await this.#pause(checkMs);
    await until(() => !run.isReplaying && clock.monotonicMs() >= retriedMs);
    const { recorded } = run;
    await until(() => run.durable >= recorded); // the steps that the replay announced have begun
    const attempts = [...run.attempts(), ...run.lingering()];
    await until(() => attempts.every(({ activeUntilMs }) => activeUntilMs <= clock.monotonicMs()));
    run.activity.holds--;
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

/** Returns the steps that a replay would attempt first, and their lowest `retry.maxAttempts`. */
function inFlight(all: readonly Entry[]): { readonly steps: readonly string[]; readonly maxAttempts: number } {
  const { entries } = beginningOf(all, undefined);
  const record = new RunRecord();
  for (const entry of entries) record.apply(entry);
  const undone = record.owed.findLast(({ owes, path }) => owes && record.isUndone(path));
  const steps = undone === undefined ? [] : [`the compensation of ${quote(undone.path)}`];
  let maxAttempts = Number.POSITIVE_INFINITY;
  for (const entry of record.unwinding === undefined ? entries : []) {
    if (entry.type !== "step" || record.operations.get(entry.path)?.outcome !== undefined) continue;
    steps.push(`the step ${quote(entry.path)}`);
    maxAttempts = Math.min(maxAttempts, entry.maxAttempts ?? maxAttempts);
  }
  return { steps, maxAttempts };
}

/**
 * The wall time at which the steps whose last attempt timed out are retried, or 0. Such an attempt may have crashed the
 * process during the pause that followed it, so surviving the rest of that pause proves nothing.
 */
function retryDueMs(entries: readonly Entry[]): number {
  const due = new Map<string, number>();
  for (const entry of entries) {
    if (entry.type === "retry" && entry.reason.startsWith(TIMED_OUT)) due.set(entry.path, entry.dueMs);
    else if ("path" in entry) due.delete(entry.path);
  }
  return [...due.values()].reduce((latest, dueMs) => Math.max(latest, dueMs), 0);
}

function noteOf(steps: readonly string[]): string {
  const where = steps.length === 0 ? "the saga function" : steps.slice(0, NAMED_MAX).join(" or ");
  return `its process crashed or hung repeatedly in ${where}, the last time while this run executed alone`;
}
