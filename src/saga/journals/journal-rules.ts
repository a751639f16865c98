/** Rules shared by all journals: run ownership and errors. */
import { AlthingError } from "../../base/errors.ts";
import { PermanentConflict } from "../failure.ts";
import type { InboxMessage, Resumption, RunState } from "../journal.ts";
import type { RunStatus } from "../run/run-events.ts";
import {
  arrayOf,
  type Check,
  isCount,
  isNumber,
  isString,
  nullable,
  objectOf,
  oneOf,
  parseStored,
} from "../stored-data.ts";

/** The size limit of a payload, in characters of JSON. It is read whole, and written in one transaction of 16 MiB. */
export const PAYLOAD_CHARS_MAX: number = 2_000_000;

/** Status reads of many runs omit longer inputs and results, so that a hundred runs fit in one read. */
export const BRIEF_CHARS_MAX: number = 30_000;

/** The total size in characters of the histories that a worker reads per claim. A single history may be longer. */
export const CLAIMED_CHARS_MAX: number = 16_000_000;

export const begun = { status: "running", data: undefined, note: undefined } as const;

export const hasEnded = (status: RunStatus): boolean => status === "completed" || status === "aborted";

export const becomesFree: Resumption = () => Promise.resolve(begun);

/** Whether the run is suspended: it does not execute until it is resumed. */
export const isSuspended = (status: RunStatus): boolean =>
  status === "parked" || status === "paused" || status === "queued";

/** The state of an evicted run that becomes claimable. */
export const awake = ({ wakeMs: _, ...state }: RunState): RunState => state;

/** The state of a run that `Journal.admit` makes claimable, or undefined if it stays as it is. */
export function admittedState(state: RunState, isBegun: boolean, nowMs = 0): RunState | undefined {
  if (isBegun) return state.status === "queued" ? { ...state, ...begun } : undefined;
  return state.wakeMs !== undefined && state.wakeMs <= nowMs ? awake(state) : undefined;
}

/** The state of a run that waits in a queue to start or resume. */
export const queuedIn = (queue: string): Omit<RunState, "owner"> => ({
  status: "queued",
  data: undefined,
  note: `it waits in the queue ${queue}`,
});

/** The state of a run that a `Resumption` has changed. */
export const resumedState = ({ attributes }: RunState, decided: Omit<RunState, "owner">): RunState => ({
  ...decided,
  owner: "",
  ...(attributes && { attributes }),
});

/** The ids of a run's descendants are at least `from`, and below `to`. */
export const descendantIds = (run: string): { readonly from: string; readonly to: string } => ({
  from: `${run}/`,
  to: `${run}0`, // 0 follows /
});

/** The state of a run whose worker has ended. */
export const released = (state: RunState, hasCrashed: boolean): RunState =>
  hasCrashed ? { ...state, owner: "", crashes: (state.crashes ?? 0) + 1 } : { ...state, owner: "" };

/** Whether the run is unowned, or already this worker's because it is retrying a claim whose response was lost. */
export const isClaimable = ({ status, owner, wakeMs }: RunState, worker: string): boolean =>
  !hasEnded(status) && !isSuspended(status) && wakeMs === undefined && (owner === "" || owner === worker);

export const isStatus: Check = oneOf(
  "queued",
  "running",
  "compensating",
  "stuck",
  "paused",
  "parked",
  "completed",
  "aborted",
);

/** The state shown for a run whose header or state cannot be read. Its owner is unknown, so it cannot be resumed. */
export const corruptState: RunState = {
  status: "parked",
  data: undefined,
  note: "its header or state in the journal is corrupt; restore the row, or start a new run under another id",
  owner: "",
};

/** Fails with AlthingError CONFLICT. */
export function checkResumable(run: string, { status, note }: RunState): void {
  if (!isSuspended(status)) throw notParkedError(run, status);
  if (note !== corruptState.note) return;
  throw new AlthingError("CONFLICT", `Cannot resume the run ${run}: ${note}`, { details: { run, status } });
}

const isMessage = objectOf({
  type: oneOf("signal", "cancel", "skip", "pause", "retry", "wake"),
  name: isString,
  data: nullable((data) => isString(data) && !data.includes("\n")), // it becomes a line of an entry
  sentMs: nullable(isNumber),
  user: nullable(isString),
});

/** `sentMs`: if the journal does not store it with the other properties. */
export function messageOf(id: string, text: string, sentMs = 0): InboxMessage {
  const stored = parseStored<Pick<InboxMessage, "type" | "name"> & Partial<InboxMessage>>(text, isMessage);
  if (stored !== undefined) {
    const { type, name, data, user } = stored;
    const message = { id, type, name, data: data ?? undefined, sentMs: stored.sentMs ?? sentMs };
    return typeof user === "string" ? { ...message, user } : message;
  }
  const name = `the message ${id} in its inbox was corrupt and has been deleted; send it again`;
  return { id, type: "corrupt", name, data: undefined, sentMs };
}

export const isServedList: Check = arrayOf(objectOf({ saga: isString, version: isCount }));

export const endedError = (): AlthingError =>
  new AlthingError(
    "SESSION_EXPIRED",
    "Cannot write the journal: this worker's session expired, and other workers have taken over its runs",
  );

export const unknownRunError = (run: string): AlthingError =>
  new AlthingError(
    "NOT_FOUND",
    `Cannot find the run ${run}: no saga was started with this id, or its run was deleted after its end`,
    { details: { run } },
  );

export const runEndedError = (run: string, status: RunStatus): AlthingError =>
  new PermanentConflict(`Cannot change the run ${run}: it is ${status}`, { details: { run, status } });

/** saga-approval/one-per-request */
export const decidedError = (run: string, name: string): AlthingError =>
  new PermanentConflict(`Cannot decide ${name} in the run ${run}: it already has a decision, which remains in effect`, {
    details: { run },
  });

export const notParkedError = (run: string, status: RunStatus): AlthingError =>
  new AlthingError("CONFLICT", `Cannot resume the run ${run}: it is not parked or paused, but ${status}`, {
    details: { run, status },
  });

export const signalNames = (messages: readonly InboxMessage[]): readonly string[] =>
  messages.flatMap(({ type, name }) => (type === "signal" ? name : []));
