/**
 * Starts runs by the calendar. Every process that has the schedule starts each of them, under an id that is made from its time, so there is one.
 * Source  the rules for ids in `saga-engine.ts`: starting twice under one id is starting once.
 *
 * D1. Each time that is due gives one run, however many processes have the schedule.
 * D2. Times at which no process was there are made up for, if they are not longer ago than `catchupWindowMs`. Ended runs are kept for at least as long,
 *     because nobody knows of a deleted run that it has been (D1).
 * D3. A run that cannot be started, whoever tries it, is reported and left out. Only failures that pass are tried again.
 */
import { AlthingError } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import type { Calendar } from "../../ports/calendar.ts";
import type { Timer } from "../../ports/clock.ts";
import { type AnySaga, checkName } from "../saga.ts";
import { isHopeless } from "./children.ts";
import {
  type EnginePorts,
  FAILURE_PAUSE_MS,
  type SagaEvent,
  type Schedule,
  type StartRunOptions,
} from "./engine-options.ts";

const MISSED_MS = 60_000;
/** Timers of hosts have a greatest length, and wall clocks are set. */
const TIMER_MS_MAX = 3_600_000;

type Start = (saga: AnySaga, input: unknown, options: StartRunOptions) => Promise<unknown>;

export class Schedules {
  readonly #ports: EnginePorts;
  readonly #calendar: Calendar;
  readonly #start: Start;
  readonly #tell: (event: SagaEvent) => void;
  readonly #timers = new Map<Schedule, Timer>();
  #isClosed = false;

  constructor(ports: EnginePorts, calendar: Calendar, start: Start, tell: (event: SagaEvent) => void) {
    this.#ports = ports;
    this.#calendar = calendar;
    this.#start = start;
    this.#tell = tell;
  }

  /** Fails with AlthingError REQUEST_INVALID for a wrong pattern, or if runs are not kept for long enough. */
  check(schedules: readonly Schedule[], retentionMs: number): void {
    const ids = new Set<string>();
    for (const schedule of schedules) {
      const { id, queue, catchupWindowMs = MISSED_MS } = schedule;
      const doing = `use the schedule ${id}`;
      checkKnownOptions(doing, schedule, ["id", "cron", "timeZone", "saga", "input", "queue", "catchupWindowMs"]);
      if (queue !== undefined) checkName(doing, queue);
      if (ids.has(id)) throw new AlthingError("REQUEST_INVALID", `Cannot ${doing}: another schedule has the same id`);
      ids.add(id);
      if (catchupWindowMs <= retentionMs) continue;
      const next = `catchupWindowMs is ${catchupWindowMs}, so retentionMs must not be less`;
      throw new AlthingError(
        "REQUEST_INVALID",
        `Cannot use the schedule ${id}: it would begin deleted runs again; ${next}`,
      );
    }
    for (const schedule of schedules) this.#next(schedule, 0);
  }

  open(schedules: readonly Schedule[]): void {
    for (const schedule of schedules) this.#wait(schedule, 0);
  }

  close(): void {
    this.#isClosed = true;
    for (const timer of this.#timers.values()) timer.cancel();
  }

  #next({ cron, timeZone = "UTC", catchupWindowMs = MISSED_MS }: Schedule, afterMs: number): number | undefined {
    return this.#calendar.next(cron, timeZone, Math.max(afterMs, this.#ports.clock.wallMs() - catchupWindowMs)); // D2
  }

  #wait(schedule: Schedule, afterMs: number): void {
    const dueMs = this.#next(schedule, afterMs);
    if (this.#isClosed || dueMs === undefined) return;
    const { clock } = this.#ports;
    const leftMs = dueMs - clock.wallMs();
    const timer = clock.timer(Math.min(TIMER_MS_MAX, Math.max(0, leftMs)), () => {
      if (clock.wallMs() < dueMs) this.#wait(schedule, afterMs);
      else void this.#begin(schedule, dueMs);
    });
    this.#timers.set(schedule, timer);
  }

  /** D1. It is tried until the journal has it. */
  async #begin(schedule: Schedule, dueMs: number): Promise<void> {
    const { id, saga, input, queue } = schedule;
    const run = `${id}@${this.#calendar.textOf(dueMs)}`;
    try {
      await this.#start(saga, input, { id: run, ...(queue === undefined ? {} : { queue }) });
      this.#wait(schedule, dueMs);
    } catch (error) {
      if (this.#isClosed) return;
      if (isHopeless(error)) {
        this.#tell({ type: "schedule-failed", run, saga: saga.name, reason: error.message }); // D3
        this.#wait(schedule, dueMs);
        return;
      }
      this.#tell({ type: "journal-failed", operation: `start a run of the schedule ${id}`, error });
      this.#timers.set(
        schedule,
        this.#ports.clock.timer(FAILURE_PAUSE_MS, () => void this.#begin(schedule, dueMs)),
      );
    }
  }
}
