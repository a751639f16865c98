/**
 * How a run enters and leaves the shared rows of its delay, its key and its queue, in this order.
 * Leaves  which run is admitted, and when, to `admission/admitter.ts`.
 *
 *     queue/<name>/<rank>/<key id or ->/<run>   waits for a slot. Of each key, only the next run is listed
 *     active/<name>/<run>                       holds a slot
 *
 * saga-queue/slot-with-status. A slot is acquired in the transaction that starts the run, and released in the one that
 *     ends, parks or pauses it. So no crash leaves a slot behind.
 * saga-queue/order. The rank orders by priority, then by the start time on the starter's clock. A start without a key
 *     reads nothing, and writes no row that another start writes.
 */
import { hasCode } from "../../base/errors.ts";
import { COMMON, dueRow, storedTime, wakeRow } from "../admission/due-list.ts";
import { enterKey, keyDueRow, keyIdOf, keySlotRow, leaveKey } from "../admission/keys.ts";
import { PRIORITY_MAX } from "../admission/start-options.ts";
import type { Journal, Resumption, RowWrite, RunHeader, RunState } from "../journal.ts";
import { begun, hasEnded, isSuspended, notParkedError, queuedIn } from "../journals/journal-rules.ts";
import type { RunStatus } from "../run/run-events.ts";
import type { SharedRows } from "../shared-rows.ts";

export const NO_KEY = "-";
/** The rank of a run that was resumed: it arrived before all waiting runs. */
export const FIRST = "0";

export const waitersOf = (queue: string): string => `queue/${queue}/`;
export const slotsOf = (queue: string): string => `active/${queue}/`;
export const waiterRow = (queue: string, rank: string, keyId: string, run: string): string =>
  `${waitersOf(queue)}${rank}/${keyId}/${run}`;

/** Sorts as the number does. Starts within one millisecond have fractions. */
const sortable = (ms: number): string => Math.min(Math.max(0, ms), storedTime(ms)).toFixed(4).padStart(20, "0");

/** saga-queue/order */
const rankOf = ({ priority = 0, startMs, createdMs }: RunHeader): string =>
  `1${String(PRIORITY_MAX - priority).padStart(4, "0")}-${sortable(startMs ?? createdMs)}`;

export const delayRow = ({ id, queue = COMMON, startMs = 0, createdMs }: RunHeader): string =>
  dueRow(queue, startMs, "start", `${sortable(createdMs)}/${id}`);

/** Whether the run may have to wait before it starts. */
export const needsAdmission = ({ queue, key, startMs }: Pick<RunHeader, "queue" | "key" | "startMs">): boolean =>
  (queue ?? key ?? startMs) !== undefined;

/** Returns the state of a new run. Call it in the transaction that creates the run. */
export async function enter(rows: SharedRows, header: RunHeader): Promise<Omit<RunState, "owner">> {
  const { queue, key, startMs } = header;
  if (startMs !== undefined) rows.put(delayRow(header), "");
  else if (await enterAfterDelay(rows, header)) return begun;
  const causes = [
    ...(startMs === undefined ? [] : ["for its start time"]),
    ...(key === undefined ? [] : ["for earlier runs with its key"]),
    ...(queue === undefined ? [] : [`in the queue ${queue}`]),
  ];
  return { status: "queued", data: undefined, note: `it waits ${causes.join(", and ")}` };
}

/** Resolves with true if the run is admitted immediately. */
export async function enterAfterDelay(rows: SharedRows, header: RunHeader): Promise<boolean> {
  const { id, queue } = header;
  const keyId = keyIdOf(header);
  if (keyId !== undefined) return await enterKey(rows, keyId, header, rankOf(header));
  if (queue !== undefined) rows.put(waiterRow(queue, rankOf(header), NO_KEY, id), "");
  return queue === undefined;
}

export type Placement = Pick<RunHeader, "id" | "saga" | "queue" | "key" | "parent">;

/** What a run needs of its header to leave. Undefined: nothing. */
export const placementOf = ({ id, saga, queue, key, parent }: RunHeader): Placement | undefined =>
  (queue ?? key ?? parent) === undefined ? undefined : { id, saga, queue, key, parent };

/** The writes that commit with this status (saga-due/with-cause). `entries`: the length of the run's history. */
export function leavingWrites(run: Placement, status: RunStatus, entries: number, atMs: number): readonly RowWrite[] {
  const { id, queue, parent } = run;
  const writes: RowWrite[] = [];
  if (queue !== undefined && (hasEnded(status) || isSuspended(status))) writes.push({ key: slotsOf(queue) + id });
  const keyId = hasEnded(status) ? keyIdOf(run) : undefined;
  if (keyId !== undefined)
    writes.push({ key: keySlotRow(keyId, id) }, { key: keyDueRow(queue, keyId, `ended/${id}`, atMs), value: "" });
  if (parent !== undefined && (hasEnded(status) || status === "parked"))
    writes.push({ key: wakeRow(parent, `${id}/${entries}`, atMs), value: "" });
  return writes;
}

/** An operator resumes a run. It has released its slot, and moves to the front of its queue. */
export const byOperator = (run: string): Resumption =>
  withReason("operator", (rows, status, { queue }) => {
    if (status === "queued") throw notParkedError(run, status);
    if (queue === undefined) return Promise.resolve(begun);
    rows.put(waiterRow(queue, FIRST, NO_KEY, run), "");
    return Promise.resolve(queuedIn(queue));
  });

/** Resumes a suspended run that was cancelled, unless it has already been resumed. */
export async function resumeToUndo(journal: Pick<Journal, "resume">, run: string): Promise<void> {
  try {
    await journal.resume(run, toBeUndone(run));
  } catch (error) {
    if (!hasCode(error, "CONFLICT")) throw error;
  }
}

/** A cancelled run resumes without a slot: it starts nothing new, and its compensation should not have to wait. */
export const toBeUndone = (run: string): Resumption =>
  withReason("cancel", async (rows, status, header) => {
    if (status !== "queued") return begun;
    const { queue, startMs } = header;
    const [keyId, rank] = [keyIdOf(header), rankOf(header)];
    if (startMs !== undefined) rows.delete(delayRow(header));
    if (keyId !== undefined) await leaveKey(rows, keyId, header, rank);
    if (queue === undefined) return begun;
    rows.delete(waiterRow(queue, rank, keyId ?? NO_KEY, run));
    rows.delete(waiterRow(queue, FIRST, NO_KEY, run));
    return begun;
  });

const withReason = (reason: "operator" | "cancel", decide: Resumption): Resumption => Object.assign(decide, { reason });
