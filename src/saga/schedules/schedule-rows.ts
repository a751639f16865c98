/**
 * A schedule as the shared row `schedule/<id>`: its definition, and how far it has got.
 *
 * saga-schedule/one-entry. A schedule that was created at run time has one entry in the common due list, unless it has
 *     nothing to do. The row and the entry change in one transaction. A declared schedule has none: the processes that
 *     declare it have timers.
 */
import { AlthingError } from "../../base/errors.ts";
import { COMMON, dueRow } from "../admission/due-list.ts";
import type { SharedRows } from "../shared-rows.ts";
import { isBoolean, isCount, isId, isString, objectOf, oneOf, optional, parseStored } from "../stored-data.ts";

/**
 * What an occurrence does while the schedule's previous run has not ended.
 * - `allow`: it starts.
 * - `skip`: it is missed.
 * - `buffer`: it waits for all earlier runs.
 * - `cancel`: it cancels the previous run, and waits for its compensation.
 */
export type OverlapPolicy = "allow" | "skip" | "buffer" | "cancel";
export const overlapPolicies: readonly OverlapPolicy[] = ["allow", "skip", "buffer", "cancel"];

export interface ScheduleView {
  readonly id: string;
  readonly cron: string;
  readonly timeZone: string;
  readonly saga: string;
  /** The input as stored: JSON, in which a `bigint`, a `Date` or bytes have a `$type` tag. Absent if declared. */
  readonly input?: string | undefined;
  readonly queue?: string | undefined;
  readonly overlap: OverlapPolicy;
  readonly catchupWindowMs: number;
  readonly paused: boolean;
  /** It comes from `openEngine(…, { schedules })`, and starts runs only while such a process is up. */
  readonly declared: boolean;
  /** The wall time of the next occurrence. Absent: it is paused, or has none. */
  readonly nextMs?: number | undefined;
  /** The id of the last run that it started. */
  readonly lastRun?: string | undefined;
  /** The number of occurrences that started no run, and the time of the last one. */
  readonly missed: number;
  readonly lastMissedMs?: number | undefined;
}

export interface StoredSchedule extends ScheduleView {
  /** The version to start while no worker has registered the saga. */
  readonly version: number;
  /** The input of a declared schedule, for `trigger`. Absent: it is too long, or no plain data. */
  readonly declaredInput?: { readonly text?: string | undefined } | undefined;
  /** The occurrence that was decided, and whose run may not exist yet. */
  readonly pendingMs?: number | undefined;
  /** Consecutive occurrences that were missed as late. */
  readonly late?: number | undefined;
}

export const SCHEDULES = "schedule/";

/** The range of `Date`. */
const isTime = optional((ms) => isCount(ms) && Number(ms) < 10 ** 15);
const isSchedule = objectOf({
  ...{ cron: isString, timeZone: isString, saga: isId, version: isCount, input: optional(isString) },
  ...{ queue: optional(isId), overlap: oneOf(...overlapPolicies), catchupWindowMs: isCount },
  ...{ paused: isBoolean, declared: isBoolean, nextMs: isTime, pendingMs: isTime, lastRun: optional(isId) },
  ...{ missed: isCount, lastMissedMs: isTime, late: optional(isCount) },
  declaredInput: optional(objectOf({ text: optional(isString) })),
});

/** Undefined: the row is corrupt. */
export function scheduleIn(id: string, text: string): StoredSchedule | undefined {
  const stored = parseStored<StoredSchedule>(text, isSchedule);
  return stored && { ...stored, id };
}

/** A corrupt schedule counts as missing, so that it can be created again. */
export async function readSchedule(rows: SharedRows, id: string): Promise<StoredSchedule | undefined> {
  const text = await rows.get(SCHEDULES + id);
  return text === undefined ? undefined : scheduleIn(id, text);
}

export function entryOf(schedule: StoredSchedule | undefined): string | undefined {
  const atMs = schedule?.pendingMs ?? schedule?.nextMs;
  if (schedule === undefined || schedule.declared || atMs === undefined) return undefined;
  return dueRow(COMMON, atMs, "schedule", schedule.id);
}

/** saga-schedule/one-entry. Undefined: there is no such schedule, before or after. */
export function writeSchedule(
  rows: SharedRows,
  id: string,
  before: StoredSchedule | undefined,
  after: StoredSchedule | undefined,
): void {
  const [old, next] = [entryOf(before), entryOf(after)];
  if (old !== undefined) rows.delete(old);
  if (next !== undefined) rows.put(next, "");
  if (after === undefined) rows.delete(SCHEDULES + id);
  else rows.put(SCHEDULES + id, JSON.stringify(after));
}

export function viewOf(stored: StoredSchedule): ScheduleView {
  const { version: _, pendingMs: __, late: ___, declaredInput: ____, ...view } = stored;
  return view;
}

/** The key of its runs, which makes each wait for the previous one. */
export const runKeyOf = ({ id, overlap }: StoredSchedule): string | undefined =>
  overlap === "buffer" || overlap === "cancel" ? `schedule ${id}` : undefined;

export const unknownScheduleError = (id: string): AlthingError =>
  new AlthingError("NOT_FOUND", `Cannot find the schedule ${id}: it was not created, or was deleted`, {
    details: { schedule: id },
  });
