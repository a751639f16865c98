/** Summarizes a run's journal for display: one row for each operation, with its outcome. */
import type { RecordedEntry } from "./entry.ts";

export interface TimelineRow {
  readonly path: string;
  readonly type: "step" | "sleep" | "signal";
  /** All times are in milliseconds since the Unix epoch. */
  readonly startedMs: number;
  /** Undefined while the operation is running or waiting. */
  readonly endedMs: number | undefined;
  readonly state: "open" | "done" | "failed" | "cancelled";
  /** The number of failed attempts. */
  readonly failures: number;
  /** The last error of the step or its compensation, or the question of an approval. */
  readonly reason: string | undefined;
  /** The stack of that error. */
  readonly stack?: string;
  /** The time of the next attempt, or at which a timer or a wait for a signal ends. */
  readonly untilMs: number | undefined;
  /** The state of the compensation. `none`: the step has none. `owed`: it will run if the run is compensated. */
  readonly undo: "none" | "owed" | "failing" | "done" | "skipped";
  /** The authenticated user who sent the signal. */
  readonly user?: string;
}

/** The name in the path of a row: `orders/2/manager#2` is the second wait for `manager`. */
export const nameOfPath = (path: string): string => path.slice(path.lastIndexOf("/") + 1).replace(/#\d+$/, "");

type Row = { -readonly [K in keyof TimelineRow]: TimelineRow[K] };

export function timelineOf(entries: readonly RecordedEntry[]): readonly TimelineRow[] {
  const rows = new Map<string, Row>();
  for (const entry of entries) {
    if (entry.type === "step" || entry.type === "sleep" || entry.type === "signal") rows.set(entry.path, begun(entry));
    else if ("path" in entry) change(rows.get(entry.path), entry);
  }
  return [...rows.values()];
}

function begun(entry: Extract<RecordedEntry, { readonly type: "step" | "sleep" | "signal" }>): Row {
  return {
    path: entry.path,
    type: entry.type,
    startedMs: entry.atMs,
    endedMs: undefined,
    state: "open",
    failures: 0,
    reason: entry.type === "signal" && entry.question !== "" ? entry.question : undefined,
    untilMs: entry.type === "step" ? undefined : entry.untilMs,
    undo: entry.type === "step" && entry.owes === true ? "owed" : "none",
  };
}

function change(row: Row | undefined, entry: RecordedEntry): void {
  if (row === undefined) return; // a time or a choice
  const { stack: before } = row;
  const stack = "attempt" in entry ? (entry.stack ?? before) : entry.type === "failed" ? entry.stack : undefined;
  if (stack !== undefined && stack !== "") row.stack = stack;
  else if (before !== undefined && (entry.type !== "undone" || row.undo === "failing")) delete row.stack;
  switch (entry.type) {
    case "retry":
      row.failures = entry.attempt;
      row.reason = entry.reason;
      row.untilMs = entry.dueMs;
      return;
    case "done":
    case "failed":
    case "cancelled":
      row.state = entry.type;
      row.endedMs = entry.atMs;
      row.untilMs = undefined;
      row.reason = entry.type === "failed" ? entry.failure.message : undefined;
      if (entry.type === "done" && entry.user !== undefined) row.user = entry.user;
      if (entry.type === "cancelled" && entry.notStarted === true) row.undo = "none";
      return;
    case "undo-retry":
      row.undo = "failing";
      row.reason = entry.reason;
      row.untilMs = entry.dueMs;
      return;
    case "undone":
      if (row.undo === "failing" || row.state !== "failed") row.reason = undefined; // a failed step keeps its error
      row.undo = entry.skipped === true ? "skipped" : "done";
      row.untilMs = undefined;
      return;
    default:
      return;
  }
}
