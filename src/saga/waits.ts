/** Why a run that has begun does not advance, according to its journal. */
import type { RecordedEntry } from "./entry.ts";
import type { RunView } from "./journal.ts";
import { lockNameOf } from "./run/announcement.ts";
import { nameOfPath, timelineOf } from "./timeline.ts";

export interface RunWait {
  /** `retry`: the next attempt of a step or compensation. `worker`: one that has the saga and free capacity. */
  readonly type: "signal" | "approval" | "timer" | "retry" | "child" | "job" | "lock" | "worker";
  /** Of the signal, the approval, the lock, the child run or the saga. Otherwise the path of the step or timer. */
  readonly name: string;
  /** The wall time of the timer or the next attempt, or at which the wait for a signal times out. */
  readonly untilMs?: number;
}

/** The note of any other run already explains it. */
export const mayWait = ({ status }: Pick<RunView, "status">): boolean =>
  status === "running" || status === "compensating" || status === "stuck";

/** A step that is executing is no wait. */
export function waitsOf(run: RunView, entries: readonly RecordedEntry[]): readonly RunWait[] {
  if (!mayWait(run)) return [];
  // An evicted run has no owner either, but needs none until it wakes up.
  if (run.owner === "" && run.wakeMs === undefined) return [{ type: "worker", name: run.saga }];
  const begun = new Map(entries.flatMap((it) => (it.type === "step" || it.type === "signal" ? [[it.path, it]] : [])));
  return timelineOf(entries).flatMap(({ path, type, state, undo, untilMs }): RunWait | [] => {
    const [entry, until] = [begun.get(path), untilMs === undefined ? {} : { untilMs }];
    if (undo === "failing") return { type: "retry", name: path, ...until };
    if (state !== "open") return [];
    if (type === "sleep") return { type: "timer", name: path, ...until };
    if (entry?.type === "signal")
      return { type: entry.question === undefined ? "signal" : "approval", name: nameOfPath(path), ...until };
    if (untilMs !== undefined) return { type: "retry", name: path, untilMs };
    if (entry?.lock === true) return { type: "lock", name: lockNameOf(path) };
    if (entry?.job === true) return { type: "job", name: path };
    return entry?.child === true ? { type: "child", name: `${run.id}/${path}` } : [];
  });
}

/** The stack of the error for which the run is parked, if it has one. */
export function parkedStackOf({ status }: RunView, entries: readonly RecordedEntry[]): string | undefined {
  const last = entries.at(-1);
  return status === "parked" && last?.type === "parked" ? last.stack : undefined;
}
