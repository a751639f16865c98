/** The start options that decide when a run begins, and the fields of its header that store them. */
import { invalid } from "../failure.ts";
import type { RunHeader } from "../journal.ts";
import { checkName } from "../saga.ts";
import { type Check, isCount, isId, isString, optional, type Shape } from "../stored-data.ts";

export interface AdmissionOptions {
  /** The queue in which the run waits. A worker must declare it in `openEngine(…, { queues })`. */
  readonly queue?: string | undefined;
  /**
   * Runs with the same key start in order. Without a queue, the runs of one saga with the same key execute one at a
   * time. In a queue, its `perKey` limits apply. At most 2,048 characters.
   */
  readonly key?: string | undefined;
  /** The queue admits runs with a higher priority first. An integer from -1,000 to 1,000. Default 0. */
  readonly priority?: number | undefined;
  /** The run starts after this many milliseconds. Until then it is `queued`. */
  readonly delayMs?: number | undefined;
  /** The run starts at this time, which may be given in milliseconds since 1970. */
  readonly startAt?: { getTime(): number } | number | undefined;
}

export const admissionOptionNames: readonly (keyof AdmissionOptions)[] = [
  "queue",
  "key",
  "priority",
  "delayMs",
  "startAt",
];

export const PRIORITY_MAX = 1_000;
const KEY_CHARS_MAX = 2_048;
/** The last time with 15 digits, in the year 33658. */
export const TIME_MS_MAX: number = 10 ** 15 - 1;

const isKey: Check = (key) => isString(key) && key !== "" && key.length <= KEY_CHARS_MAX;
const isPriority: Check = (priority) => Number.isInteger(priority) && Math.abs(Number(priority)) <= PRIORITY_MAX;
const isTime: Check = (ms) => typeof ms === "number" && ms >= 0 && ms <= TIME_MS_MAX;

/** Returns the header fields of a run that is created at `nowMs`. Fails with AlthingError REQUEST_INVALID. */
export function admissionOf(options: AdmissionOptions, nowMs: number): Pick<RunHeader, "queue"> & Flow {
  const { queue, key, priority, delayMs, startAt } = options;
  const doing = "start a run";
  if (queue !== undefined) checkName(doing, queue, "the name of its queue");
  if (!optional(isKey)(key)) throw invalid(doing, `key must be a string of 1 to ${KEY_CHARS_MAX} characters`);
  if (!optional(isPriority)(priority))
    throw invalid(doing, `priority must be an integer from -${PRIORITY_MAX} to ${PRIORITY_MAX}`);
  if (priority !== undefined && queue === undefined)
    throw invalid(doing, "priority orders the runs of a queue; name a queue, or remove priority");
  if (delayMs !== undefined && startAt !== undefined) throw invalid(doing, "give delayMs or startAt, not both");
  if (delayMs !== undefined && !(isTime(delayMs) && isTime(nowMs + delayMs)))
    throw invalid(doing, "delayMs must be a number of at least 0, and not too large for a date");
  const atMs = typeof startAt === "object" && typeof startAt?.getTime === "function" ? startAt.getTime() : startAt;
  if (!optional(isTime)(atMs)) throw invalid(doing, "startAt must be a Date, or milliseconds since 1970");
  const dueMs = Number(atMs ?? nowMs + (delayMs ?? 0));
  const startMs = dueMs > nowMs ? Math.ceil(dueMs) : undefined;
  return { ...(queue === undefined ? {} : { queue }), ...flowOf({ key, priority, startMs }) };
}

type Flow = Pick<RunHeader, "key" | "priority" | "startMs" | "parent" | "depth">;

export const flowShape: Shape = {
  key: optional(isKey),
  priority: optional(isPriority),
  startMs: optional(isTime),
  parent: optional(isId),
  depth: optional(isCount),
};

/** Those of the fields that are set, or undefined if none is. */
export function flowOf(header: { readonly [K in keyof Flow]?: Flow[K] | null }): Flow | undefined {
  const { key, priority, startMs, parent, depth } = header;
  if ((key ?? priority ?? startMs ?? parent ?? depth) === undefined) return undefined;
  const fields = Object.entries({ key, priority, startMs, parent, depth });
  return Object.fromEntries(fields.filter(([, one]) => one !== undefined));
}
