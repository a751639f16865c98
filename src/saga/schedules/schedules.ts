/**
 * Creates, changes, triggers, pauses and deletes schedules at run time.
 * Leaves  their occurrences to `scheduler.ts`.
 */

import { assert } from "../../base/assert.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import { copyOfArgument } from "../../database/argument-copy.ts";
import type { Calendar } from "../../ports/calendar.ts";
import type { Clock } from "../../ports/clock.ts";
import type { WaitOptions } from "../../ports/deadline.ts";
import type { Random } from "../../ports/random.ts";
import type { Schedule } from "../engine/engine-options.ts";
import { resumeToUndo } from "../engine/queue-slots.ts";
import { publicCall } from "../engine/run-handle.ts";
import { unservedReason } from "../engine/unserved.ts";
import { invalid, PermanentConflict } from "../failure.ts";
import { type Journal, LATEST_VERSION, type Served } from "../journal.ts";
import { BRIEF_CHARS_MAX, hasEnded, isSuspended } from "../journals/journal-rules.ts";
import { encodePayload } from "../payload.ts";
import { type AnySaga, checkedInput, checkName } from "../saga.ts";
import {
  overlapPolicies,
  readSchedule,
  runKeyOf,
  SCHEDULES,
  type ScheduleView,
  type StoredSchedule,
  scheduleIn,
  unknownScheduleError,
  viewOf,
  writeSchedule,
} from "./schedule-rows.ts";

export interface NewSchedule extends Omit<Schedule, "saga"> {
  /** A saga, or the name of one that a worker has registered. Each run gets the highest registered version. */
  readonly saga: AnySaga | string;
  /** It starts no runs until it is resumed. Default false. */
  readonly paused?: boolean;
}

/** Omitted fields stay as they are. A `queue` of null removes the queue. */
export interface ScheduleChanges extends Partial<Omit<NewSchedule, "id" | "paused" | "queue">> {
  readonly queue?: string | null;
}

export interface ListSchedulesOptions extends WaitOptions {
  /** Lists the schedules after this id, for pagination. */
  readonly from?: string | undefined;
  /** The maximum number of schedules, up to 1,000. Default 100. */
  readonly limit?: number | undefined;
}

export interface SchedulePorts {
  readonly journal: Pick<
    Journal,
    "share" | "admit" | "deployed" | "create" | "views" | "send" | "resume" | "pausesSchedules"
  >;
  readonly clock: Clock;
  readonly random: Random;
  readonly calendar?: Calendar | undefined;
}

export const CATCHUP_WINDOW_MS = 60_000;
export const definitionFields = ["cron", "timeZone", "saga", "input", "queue", "overlap", "catchupWindowMs"] as const;
/** The id of a run appends `@` and a time, and has at most 128 characters. */
const ID_CHARS_MAX = 100;
const PATTERN_CHARS_MAX = 200;
const LIST_MAX = 1_000;

export type Definition = Pick<StoredSchedule, (typeof definitionFields)[number] | "id" | "version">;

/** Fails with AlthingError REQUEST_INVALID. Returns the first occurrence after `afterMs`. */
export function checkDefinition(doing: string, given: Definition, ports: SchedulePorts, afterMs: number): number {
  const { id, cron, timeZone, queue, overlap, catchupWindowMs } = given;
  checkName(doing, id, "its id");
  if (id.length > ID_CHARS_MAX) throw invalid(doing, `its id has at most ${ID_CHARS_MAX} characters`);
  if (queue !== undefined) checkName(doing, queue, "the name of its queue");
  if ([cron, timeZone].some((text) => typeof text !== "string" || text.length > PATTERN_CHARS_MAX))
    throw invalid(doing, `cron and timeZone must be strings of at most ${PATTERN_CHARS_MAX} characters`);
  if (!overlapPolicies.includes(overlap)) throw invalid(doing, `overlap must be one of ${overlapPolicies.join(", ")}`);
  if (!Number.isSafeInteger(catchupWindowMs) || catchupWindowMs < 0)
    throw invalid(doing, "catchupWindowMs must be an integer of at least 0");
  const nextMs = calendarOf(ports).next(cron, timeZone, afterMs);
  if (nextMs === undefined) throw invalid(doing, `no future time matches ${cron}`);
  return nextMs;
}

/** The due occurrences that an update counts. Computing one takes up to a millisecond. */
const DROPPED_MAX = 100;

export function calendarOf({ calendar }: SchedulePorts): Calendar {
  if (calendar !== undefined) return calendar;
  throw new AlthingError("CONFIG_INVALID", "Cannot use schedules: this engine has no calendar");
}

/** The highest registered version of a saga, or undefined. */
export function latestOf(saga: string, deployed: readonly Served[]): number | undefined {
  const versions = deployed.filter((served) => served.saga === saga).map(({ version }) => version);
  return versions.length === 0 ? undefined : versions.reduce((a, b) => Math.max(a, b));
}

/**
 * The schedules of a journal. They are durable, and any worker starts their runs. Through a remote client, all methods
 * need the permission `work` on the namespace.
 */
export class Schedules {
  readonly #ports: SchedulePorts;
  readonly #onChange: (nextMs: number) => void;

  /** `onChange`: a schedule has a new next occurrence. */
  constructor(ports: SchedulePorts, onChange: (nextMs: number) => void = () => undefined) {
    this.#ports = ports;
    this.#onChange = onChange;
  }

  /** Fails with `AlthingError` REQUEST_INVALID, NOT_FOUND for an unknown saga name, or CONFLICT if the id is taken. */
  async create(schedule: NewSchedule, options: WaitOptions = {}): Promise<ScheduleView> {
    const doing = `create the schedule ${schedule?.id}`;
    checkKnownOptions(doing, schedule, ["id", "paused", ...definitionFields]);
    const { id, cron, timeZone = "UTC", queue, overlap = "allow", paused: isPaused = false } = schedule;
    const { catchupWindowMs = CATCHUP_WINDOW_MS } = schedule;
    if (typeof isPaused !== "boolean") throw invalid(doing, "paused must be true or false");
    const own = { ...schedule, input: copyOfArgument(schedule.input) };
    return await this.#call(doing, id, options, async () => {
      const run = { ...(await this.#sagaOf(doing, own.saga)), input: await inputOf(doing, own) };
      const definition = { id, cron, timeZone, queue, overlap, catchupWindowMs, ...run };
      const nextMs = checkDefinition(doing, definition, this.#ports, this.#ports.clock.wallMs());
      // saga-branch/paused-schedules
      const paused = isPaused || (await this.#ports.journal.pausesSchedules?.()) === true;
      const created = { ...definition, paused, declared: false, missed: 0, nextMs: paused ? undefined : nextMs };
      return await this.#change(id, (before) => {
        // Creating the same schedule again is harmless, and a commit with an unknown outcome is retried.
        if (before === undefined) return created;
        if (!before.declared && definitionFields.every((name) => before[name] === created[name])) return before;
        const reason = "another schedule has this id; nothing was changed; update or delete that one";
        throw new PermanentConflict(`Cannot ${doing}: ${reason}`, { details: { schedule: id } });
      });
    });
  }

  /** Applies to later occurrences. Fails like `create`, with NOT_FOUND, or with CONFLICT for a declared schedule. */
  async update(id: string, changes: ScheduleChanges, options: WaitOptions = {}): Promise<ScheduleView> {
    const doing = `update the schedule ${id}`;
    checkKnownOptions(doing, changes, definitionFields);
    const own = { ...changes, input: copyOfArgument(changes?.input) };
    return await this.#call(doing, id, options, async () => {
      const { saga, input, queue, ...plain } = own;
      const given = {
        ...Object.fromEntries(Object.entries(plain).filter(([, value]) => value !== undefined)),
        ...(saga === undefined ? {} : await this.#sagaOf(doing, saga)),
        ...(input === undefined ? {} : { input: await inputOf(doing, own) }),
        ...(queue === undefined ? {} : { queue: queue ?? undefined }),
      };
      return await this.#change(id, (before) => {
        if (before === undefined) throw unknownScheduleError(id);
        if (before.declared) {
          const reason = "a program declares it in openEngine; change it there, or pause it";
          throw new PermanentConflict(`Cannot ${doing}: ${reason}`, { details: { schedule: id } });
        }
        const after = { ...before, ...given };
        const nowMs = this.#ports.clock.wallMs();
        const nextMs = checkDefinition(doing, after, this.#ports, nowMs);
        const hasSameTimes = after.cron === before.cron && after.timeZone === before.timeZone;
        if (hasSameTimes || after.paused) return after;
        // A due occurrence stays, unless the new times would be caught up from there.
        const dueMs = before.nextMs !== undefined && before.nextMs <= nowMs ? before.nextMs : undefined;
        const staysDue = dueMs !== undefined && checkDefinition(doing, after, this.#ports, dueMs) === nextMs;
        const dropped = this.#dueTimes(before, nowMs).slice(staysDue ? 1 : 0); // saga-schedule/missed
        const counts = { missed: after.missed + dropped.length, lastMissedMs: dropped.at(-1) ?? after.lastMissedMs };
        return { ...after, ...counts, ...(!staysDue && { nextMs }) };
      });
    });
  }

  /** The occurrences that no worker has served yet. A stored pattern may be invalid, and then has no further ones. */
  #dueTimes({ cron, timeZone, nextMs }: StoredSchedule, nowMs: number): readonly number[] {
    const times: number[] = [];
    try {
      for (let atMs = nextMs; atMs !== undefined && atMs <= nowMs && times.length < DROPPED_MAX;) {
        times.push(atMs);
        atMs = calendarOf(this.#ports).next(cron, timeZone, atMs);
      }
    } catch (error) {
      if (!hasCode(error, "REQUEST_INVALID")) throw error;
    }
    return times;
  }

  /** Starts no more runs. Occurrences during the pause are not caught up, and do not count as missed. */
  async pause(id: string, options: WaitOptions = {}): Promise<ScheduleView> {
    return await this.#setPaused(`pause the schedule ${id}`, id, true, options);
  }

  async resume(id: string, options: WaitOptions = {}): Promise<ScheduleView> {
    return await this.#setPaused(`resume the schedule ${id}`, id, false, options);
  }

  /**
   * Starts a run now, with the schedule's input, queue and overlap policy, even if it is paused. The next occurrence
   * does not change. Resolves with the run's id. Fails with NOT_FOUND, or with CONFLICT if `overlap` skips the run.
   */
  async trigger(id: string, options: WaitOptions = {}): Promise<string> {
    const doing = `trigger the schedule ${id}`;
    const { journal, clock, random } = this.#ports;
    const conflict = (reason: string): PermanentConflict =>
      new PermanentConflict(`Cannot ${doing}: ${reason}`, { details: { schedule: id } });
    return await this.#call(doing, id, options, async () => {
      const stored = await journal.share((rows) => readSchedule(rows, id));
      if (stored === undefined) throw unknownScheduleError(id);
      const { saga, queue, overlap, lastRun, declared } = stored;
      const input = declared ? stored.declaredInput : { text: stored.input };
      if (input === undefined)
        throw conflict(
          `the program that declares it has not stored its input, which must be plain data of at most ${BRIEF_CHARS_MAX} characters`,
        );
      const createdMs = clock.wallMs();
      const run = `${id}@${calendarOf(this.#ports).format(Math.floor(createdMs / 1_000) * 1_000)}-${(random.bytes(3)).toHex()}`;
      const [last] = lastRun === undefined ? [] : await journal.views([lastRun], true);
      if (last !== undefined && !hasEnded(last.status)) {
        if (overlap === "skip")
          throw conflict(`its run ${last.id} has not ended, and its overlap is skip; nothing was started`);
        if (overlap === "cancel") await this.#cancel(last.id, `its schedule starts the run ${run}`);
      }
      const version = declared ? stored.version : (latestOf(saga, await journal.deployed()) ?? stored.version);
      const seed = random.bytes(12).toHex();
      const header = {
        id: run,
        saga,
        version,
        input: input.text,
        seed,
        createdMs,
        queue,
        key: runKeyOf(stored),
        isUnchecked: true,
      } as const;
      if (!(await journal.create(header))) throw conflict(`the run ${run} exists; try again`);
      await journal.share(async (rows) => {
        const before = await readSchedule(rows, id);
        if (before !== undefined && before.lastRun === lastRun)
          writeSchedule(rows, id, before, { ...before, lastRun: run });
      });
      return run;
    });
  }

  async #cancel(run: string, reason: string): Promise<void> {
    const { journal, clock, random } = this.#ports;
    try {
      const id = random.bytes(12).toHex();
      await journal.send(run, { id, type: "cancel", name: reason, data: undefined, sentMs: clock.wallMs() });
      const [view] = await journal.views([run], true);
      if (view !== undefined && isSuspended(view.status)) await resumeToUndo(journal, run);
    } catch (error) {
      if (!hasCode(error, "CONFLICT") && !hasCode(error, "NOT_FOUND")) throw error; // it has ended
    }
  }

  /** Its runs continue. A schedule that is still declared returns. Resolves with false if there is none. */
  async delete(id: string, options: WaitOptions = {}): Promise<boolean> {
    let existed = false; // also if an attempt has committed, and is repeated because its response was lost
    return await this.#call(`delete the schedule ${id}`, id, options, () =>
      this.#ports.journal.share(async (rows) => {
        const text = await rows.get(SCHEDULES + id);
        if (text !== undefined) writeSchedule(rows, id, scheduleIn(id, text), undefined);
        existed ||= text !== undefined;
        return existed;
      }),
    );
  }

  /** Fails with `AlthingError` NOT_FOUND. */
  async get(id: string, options: WaitOptions = {}): Promise<ScheduleView> {
    const read = () => this.#ports.journal.share((rows) => readSchedule(rows, id));
    const found = await this.#call(`read the schedule ${id}`, id, options, read);
    if (found === undefined) throw unknownScheduleError(id);
    return viewOf(found);
  }

  /** Lists schedules in id order, including the declared ones. */
  async list(options: ListSchedulesOptions = {}): Promise<readonly ScheduleView[]> {
    const { from, limit = 100 } = options;
    const doing = "list the schedules";
    if (!Number.isInteger(limit) || limit < 1 || limit > LIST_MAX)
      throw invalid(doing, `limit must be an integer from 1 to ${LIST_MAX}`);
    if (from !== undefined) checkName(doing, from, "from");
    const { clock, journal } = this.#ports;
    const scan = () => journal.share((rows) => rows.scan(SCHEDULES, limit, from));
    const found = await publicCall(clock, doing, options, scan, ["from", "limit"]);
    return found.flatMap(([row, text]) => scheduleIn(row.slice(SCHEDULES.length), text) ?? []).map(viewOf);
  }

  async #setPaused(doing: string, id: string, paused: boolean, options: WaitOptions): Promise<ScheduleView> {
    const change = (before: StoredSchedule | undefined): StoredSchedule => {
      if (before === undefined) throw unknownScheduleError(id);
      if (before.paused === paused) return before;
      const next = (): number | undefined =>
        calendarOf(this.#ports).next(before.cron, before.timeZone, this.#ports.clock.wallMs());
      return { ...before, paused, nextMs: paused ? undefined : next() };
    };
    return await this.#call(doing, id, options, () => this.#change(id, change));
  }

  async #change(id: string, change: (before: StoredSchedule | undefined) => StoredSchedule): Promise<ScheduleView> {
    let after: StoredSchedule | undefined;
    await this.#ports.journal.admit(async (rows) => {
      const before = await readSchedule(rows, id);
      after = change(before);
      if (after !== before) writeSchedule(rows, id, before, after);
      return { notifies: true };
    });
    assert(after !== undefined, "a committed transaction has run its work");
    if (after.nextMs !== undefined) this.#onChange(after.nextMs);
    return viewOf(after);
  }

  async #sagaOf(doing: string, saga: AnySaga | string): Promise<Served> {
    if (typeof saga === "object" && typeof saga?.run === "function") return { saga: saga.name, version: saga.version };
    checkName(doing, saga, "the name of its saga");
    const deployed = await this.#ports.journal.deployed();
    const version = latestOf(saga, deployed);
    if (version !== undefined) return { saga, version };
    const [reason] = (unservedReason({ saga, version: LATEST_VERSION }, deployed) ?? "").split(";");
    throw new AlthingError("NOT_FOUND", `Cannot ${doing}: ${reason}; nothing was changed; start its worker first`);
  }

  #call<T>(doing: string, id: string, options: WaitOptions, work: () => Promise<T>): Promise<T> {
    checkName(doing, id, "its id");
    return publicCall(this.#ports.clock, doing, options, work);
  }
}

/** The input as given: the version that executes a run checks it again, and may transform it. */
async function inputOf(doing: string, { saga, input }: ScheduleChanges): Promise<string | undefined> {
  if (typeof saga === "object") await checkedInput(saga, input);
  let text: string | undefined;
  try {
    text = encodePayload(input);
  } catch (cause) {
    throw new AlthingError("REQUEST_INVALID", `Cannot ${doing}: its input is not plain data`, { cause });
  }
  if (text === undefined || text.length <= BRIEF_CHARS_MAX) return text;
  const reason = `its input has ${text.length} characters, and at most ${BRIEF_CHARS_MAX} are allowed`;
  throw new AlthingError("REQUEST_TOO_LARGE", `Cannot ${doing}: ${reason}`);
}
