/**
 * Starts the runs of schedules. An occurrence is decided in one transaction on the schedule's row. Then any process
 * starts its run, under an id derived from its time.
 * Source  the rules for ids in `engine/saga-engine.ts`: starts with the same id are idempotent.
 *
 * saga-schedule/one-run. Each occurrence yields one run or is missed, however many processes serve the schedule and
 *     wherever they die: the row names a decided occurrence until its run exists. If that lasts longer than the
 *     retention, the run may have been deleted, and is not started.
 * saga-schedule/catch-up. Occurrences that passed while no process was up are started late, if they are at most
 *     `catchupWindowMs` old. For a declared schedule, ended runs are retained at least that long: if its row is
 *     deleted, only they show which occurrences have had a run.
 * saga-schedule/missed. A missed occurrence is counted in the row, and the process that counts it emits an event.
 * saga-schedule/skip-invalid. Transient failures are retried. A run that can never start is reported and skipped.
 */
import { hasCode } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import type { Timer } from "../../ports/clock.ts";
import { isPermanent } from "../engine/children.ts";
import { type EnginePorts, FAILURE_PAUSE_MS, type SagaEvent, type Schedule } from "../engine/engine-options.ts";
import { invalid } from "../failure.ts";
import type { RunHeader } from "../journal.ts";
import { BRIEF_CHARS_MAX, hasEnded } from "../journals/journal-rules.ts";
import { encodePayload } from "../payload.ts";
import { entryOf, readSchedule, runKeyOf, type StoredSchedule, writeSchedule } from "./schedule-rows.ts";
import {
  CATCHUP_WINDOW_MS,
  calendarOf,
  checkDefinition,
  type Definition,
  definitionFields,
  latestOf,
} from "./schedules.ts";

/** Host timers have a maximum delay, and wall clocks can be adjusted. */
const TIMER_MS_MAX = 3_600_000;
/** No timer is exact, so an occurrence is never late before this. */
const LATE_MS_MIN = 1_000;
/** Missed occurrences per transaction. Computing one takes up to a millisecond. */
const MISSED_PAGE = 50;
/** After this many consecutive late occurrences, one event stands for all further ones. */
const LATE_MAX = 1_000;

type Place = Pick<RunHeader, "id" | "queue" | "key">;
type Missed = Extract<SagaEvent, { readonly type: "schedule-missed" }>;

export interface SchedulerHost {
  /** Each resolves when the run is in the journal. */
  startDeclared(schedule: Schedule, place: Place): Promise<unknown>;
  startStored(run: Place & Pick<RunHeader, "saga" | "version" | "input">): Promise<unknown>;
  cancel(run: string, reason: string): Promise<void>;
  emit(event: SagaEvent): void;
}

const definitionOf = (schedule: Schedule): Definition => {
  const { id, cron, timeZone = "UTC", saga, queue, overlap = "allow", catchupWindowMs = CATCHUP_WINDOW_MS } = schedule;
  return { id, cron, timeZone, saga: saga.name, version: saga.version, queue, overlap, catchupWindowMs };
};

function declaredInputOf({ input }: Schedule): StoredSchedule["declaredInput"] {
  try {
    const text = encodePayload(input);
    return (text?.length ?? 0) <= BRIEF_CHARS_MAX ? { text } : undefined;
  } catch {
    return undefined; // the saga's schema turns it into plain data
  }
}

export class Scheduler {
  readonly #ports: EnginePorts;
  readonly #retentionMs: number;
  readonly #host: SchedulerHost;
  readonly #timers = new Map<Schedule, Timer>();
  /** The occurrence that each timer waits for. */
  readonly #awaitedMs = new Map<Schedule, number | undefined>();
  #isClosed = false;

  constructor(ports: EnginePorts, retentionMs: number, host: SchedulerHost) {
    this.#ports = ports;
    this.#retentionMs = retentionMs;
    this.#host = host;
  }

  /** Fails with AlthingError REQUEST_INVALID for an invalid declaration, or if the retention is too short. */
  check(schedules: readonly Schedule[]): void {
    const ids = new Set<string>();
    for (const schedule of schedules) {
      const doing = `use the schedule ${schedule.id}`;
      checkKnownOptions(doing, schedule, ["id", ...definitionFields]);
      const definition = definitionOf(schedule);
      const { id, catchupWindowMs } = definition;
      checkDefinition(doing, definition, this.#ports, 0);
      if (ids.has(id)) throw invalid(doing, "another schedule has the same id");
      ids.add(id);
      if (catchupWindowMs <= this.#retentionMs) continue;
      const next = `catchupWindowMs is ${catchupWindowMs}, so retentionMs must not be less`;
      throw invalid(doing, `it would begin deleted runs again; ${next}`);
    }
  }

  /** Stores the declarations. The process that opens last decides their times and policies. */
  async open(schedules: readonly Schedule[], signal?: AbortSignal): Promise<void> {
    for (const schedule of schedules) this.#wait(schedule, await this.#declare(schedule, signal));
  }

  close(): void {
    this.#isClosed = true;
    for (const timer of this.#timers.values()) timer.cancel();
  }

  /** Serves an entry of the due list (saga-schedule/one-entry). */
  async fire(id: string, entry: string): Promise<void> {
    const stored = await this.#ports.journal.share(async (rows) => {
      const found = await readSchedule(rows, id);
      if (entryOf(found) === entry) return found;
      rows.delete(entry);
      return undefined;
    });
    if (stored !== undefined) await this.#advance(stored, undefined);
  }

  /** New times apply from now on, so the due occurrences of the former times are served first. */
  async #declare(schedule: Schedule, signal?: AbortSignal): Promise<StoredSchedule> {
    const changeMs = this.#ports.clock.wallMs();
    for (;;) {
      const [stored, isComplete] = await this.#store(schedule, changeMs);
      if (isComplete || this.#isClosed) return stored;
      signal?.throwIfAborted(); // after an outage, there may be many
      await this.#advance(stored, schedule);
    }
  }

  /** Resolves with the row, and with false if it retains its former times because one of them is due. */
  async #store(schedule: Schedule, changeMs: number): Promise<readonly [StoredSchedule, boolean]> {
    const definition = definitionOf(schedule);
    const { id, cron, timeZone, catchupWindowMs } = definition;
    const paused = (await this.#ports.journal.pausesSchedules?.()) === true; // saga-branch/paused-schedules
    return await this.#ports.journal.share(async (rows) => {
      const before = await readSchedule(rows, id);
      const isKnown = before !== undefined && (before.paused || (before.cron === cron && before.timeZone === timeZone));
      const nowMs = Math.min(changeMs, this.#ports.clock.wallMs());
      const isBehind = !isKnown && before?.nextMs !== undefined && before.nextMs <= nowMs;
      // saga-schedule/catch-up. A deleted row does not go back before the awaited occurrence: it may have been paused.
      const oldestMs = Math.max(0, nowMs - catchupWindowMs, Math.min(nowMs, (this.#awaitedMs.get(schedule) ?? 0) - 1));
      const sinceMs = before === undefined ? oldestMs : nowMs;
      const nextMs = isKnown || isBehind ? before.nextMs : calendarOf(this.#ports).next(cron, timeZone, sinceMs);
      const after = {
        paused,
        missed: 0,
        ...before,
        ...definition,
        ...(isBehind ? { cron: before.cron, timeZone: before.timeZone } : {}),
        input: undefined,
        declaredInput: declaredInputOf(schedule),
        declared: true,
        nextMs: paused && before === undefined ? undefined : nextMs,
      };
      writeSchedule(rows, id, before, after);
      return [after, !isBehind];
    });
  }

  /** A paused schedule is read again at each occurrence, because any process may resume it. */
  #wait(schedule: Schedule, { pendingMs, nextMs, cron, timeZone }: StoredSchedule): void {
    const nowMs = this.#ports.clock.wallMs();
    const dueMs = pendingMs ?? nextMs ?? calendarOf(this.#ports).next(cron, timeZone, nowMs);
    this.#awaitedMs.set(schedule, dueMs);
    this.#arm(schedule, Math.min(TIMER_MS_MAX, Math.max(0, (dueMs ?? Number.POSITIVE_INFINITY) - nowMs)));
  }

  #arm(schedule: Schedule, delayMs: number): void {
    if (this.#isClosed) return;
    const timer = this.#ports.clock.timer(delayMs, () => void this.#serveDeclared(schedule));
    this.#timers.set(schedule, timer);
  }

  async #serveDeclared(schedule: Schedule): Promise<void> {
    try {
      const found = await this.#ports.journal.share((rows) => readSchedule(rows, schedule.id));
      const stored = found?.declared === true ? found : await this.#declare(schedule);
      this.#wait(schedule, await this.#advance(stored, schedule));
    } catch (error) {
      if (this.#isClosed) return;
      this.#host.emit({ type: "journal-failed", operation: `start a run of the schedule ${schedule.id}`, error });
      this.#arm(schedule, FAILURE_PAUSE_MS);
    }
  }

  /** Handles the next occurrence if it is due. Resolves with the last state that this process knows. */
  async #advance(stored: StoredSchedule, declared: Schedule | undefined): Promise<StoredSchedule> {
    let decided = stored;
    if (stored.pendingMs === undefined || (await this.#hasExpired(stored, stored.pendingMs))) {
      const dueMs = stored.pendingMs ?? stored.nextMs;
      if (dueMs === undefined || dueMs > this.#ports.clock.wallMs()) return stored;
      const [next, missed] = await this.#decide(stored);
      if (!(await this.#replace(stored, next))) return stored;
      for (const event of missed) this.#host.emit(event); // saga-schedule/missed
      decided = next;
    }
    const { pendingMs, id } = decided;
    if (pendingMs === undefined) return decided;
    const run = this.#runOf(decided, pendingMs);
    const lastRun = (await this.#start(decided, run, declared)) ? run : decided.lastRun;
    // saga-schedule/one-run: only now
    return await this.#ports.journal.share(async (rows) => {
      const before = await readSchedule(rows, id);
      if (before?.pendingMs !== pendingMs) return before ?? decided;
      const after = { ...before, pendingMs: undefined, lastRun };
      writeSchedule(rows, id, before, after);
      return after;
    });
  }

  /** True: the decided occurrence has no run, and is so old that its run may have ended and been deleted. */
  async #hasExpired(stored: StoredSchedule, pendingMs: number): Promise<boolean> {
    const ageMs = this.#ports.clock.wallMs() - pendingMs;
    if (ageMs <= Math.max(this.#retentionMs, stored.catchupWindowMs, LATE_MS_MIN)) return false;
    const [view] = await this.#ports.journal.views([this.#runOf(stored, pendingMs)], true);
    return view === undefined;
  }

  /** Skips an expired decision and late occurrences, and then decides one more if it is due. */
  async #decide(before: StoredSchedule): Promise<readonly [StoredSchedule, readonly Missed[]]> {
    const { id: schedule, saga, catchupWindowMs, lastRun } = before;
    const nowMs = this.#ports.clock.wallMs();
    const oldestMs = nowMs - Math.max(catchupWindowMs, LATE_MS_MIN); // saga-schedule/catch-up
    const missed: Missed[] = [];
    const miss = (dueMs: number, cause: Missed["cause"], reason: string): void =>
      void missed.push({
        type: "schedule-missed",
        schedule,
        run: this.#runOf(before, dueMs),
        saga,
        dueMs,
        cause,
        reason,
      });
    if (before.pendingMs !== undefined)
      miss(before.pendingMs, "late", "no process started it, or its run was deleted after retentionMs");
    let { nextMs, late = 0 } = before;
    while (nextMs !== undefined && nextMs < oldestMs && missed.length < MISSED_PAGE) {
      const isLast = ++late >= LATE_MAX;
      const others = isLast ? `, nor the later occurrences until ${this.#timeOf(oldestMs)}` : "";
      miss(nextMs, "late", `no process could start it within catchupWindowMs${others}`);
      nextMs = this.#next(before, isLast ? oldestMs : nextMs);
    }
    let pendingMs: number | undefined;
    if (nextMs !== undefined && nextMs >= oldestMs && nextMs <= nowMs) {
      const isSkipped = before.overlap === "skip" && (await this.#isActive(lastRun));
      if (isSkipped) miss(nextMs, "overlap", `the run ${lastRun} has not ended`);
      else pendingMs = nextMs;
      nextMs = this.#next(before, nextMs);
    }
    if ((nextMs ?? oldestMs) >= oldestMs) late = 0;
    const counts = { missed: before.missed + missed.length, lastMissedMs: missed.at(-1)?.dueMs ?? before.lastMissedMs };
    return [{ ...before, ...counts, nextMs, pendingMs, late }, missed];
  }

  /** A stored pattern is input: if it is invalid, the schedule ends. */
  #next({ id, cron, timeZone }: StoredSchedule, afterMs: number): number | undefined {
    try {
      return calendarOf(this.#ports).next(cron, timeZone, afterMs);
    } catch (error) {
      if (!hasCode(error, "REQUEST_INVALID")) throw error;
      this.#host.emit({ type: "journal-corrupt", message: `the times of the schedule ${id}; update them` });
      return undefined;
    }
  }

  async #isActive(run: string | undefined): Promise<boolean> {
    const [view] = run === undefined ? [] : await this.#ports.journal.views([run], true);
    return view !== undefined && !hasEnded(view.status);
  }

  /** Resolves with false if the row has changed since it was read. */
  async #replace(before: StoredSchedule, after: StoredSchedule): Promise<boolean> {
    return await this.#ports.journal.share(async (rows) => {
      if (JSON.stringify(await readSchedule(rows, before.id)) !== JSON.stringify(before)) return false;
      writeSchedule(rows, before.id, before, after);
      return true;
    });
  }

  /** Resolves with false if the run can never start, or if a later one has superseded it. */
  async #start(stored: StoredSchedule, run: string, declared: Schedule | undefined): Promise<boolean> {
    const { saga, input, queue, overlap, lastRun } = stored;
    const place = { id: run, queue, key: runKeyOf(stored) };
    // A process whose clock is behind can set `nextMs` to the occurrence of the last run again, or to an earlier one.
    if (overlap === "cancel" && lastRun !== undefined && lastRun !== run) {
      // The ids of whole seconds sort by time. A last run in the future comes from a clock that was ahead.
      const present = this.#runOf(stored, Math.floor(this.#ports.clock.wallMs() / 1_000) * 1_000);
      if (run < lastRun && lastRun <= present) return false;
      // A run that exists is not started again, so it cancels nothing. If it has ended, an active last run stays last.
      const [existing] = await this.#ports.journal.views([run], true);
      if (existing === undefined) await this.#cancel(lastRun, run);
      else if (hasEnded(existing.status) && (await this.#isActive(lastRun))) return false;
    }
    try {
      if (declared !== undefined) await this.#host.startDeclared(declared, place);
      else {
        const version = latestOf(saga, await this.#ports.journal.deployed()) ?? stored.version;
        await this.#host.startStored({ ...place, saga, version, input });
      }
      return true;
    } catch (error) {
      if (!isPermanent(error)) throw error;
      this.#host.emit({ type: "schedule-failed", run, saga, reason: error.message }); // saga-schedule/skip-invalid
      return false;
    }
  }

  async #cancel(run: string, successor: string): Promise<void> {
    try {
      await this.#host.cancel(run, `its schedule starts the run ${successor}`);
    } catch (error) {
      if (!hasCode(error, "CONFLICT") && !hasCode(error, "NOT_FOUND")) throw error; // it has ended
    }
  }

  #runOf({ id }: StoredSchedule, dueMs: number): string {
    return `${id}@${this.#timeOf(dueMs)}`;
  }

  #timeOf(ms: number): string {
    return calendarOf(this.#ports).format(ms);
  }
}
