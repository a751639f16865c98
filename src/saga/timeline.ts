/** A run's journal for people: one row for each operation, with what became of it and what it waits for. */
import type { RecordedEntry } from "./entry.ts";

export interface TimelineRow {
  readonly path: string;
  readonly type: "step" | "sleep" | "signal";
  readonly startedMs: number;
  /** undefined: it is under way, or waits. */
  readonly endedMs: number | undefined;
  readonly state: "open" | "done" | "failed" | "cancelled";
  /** Attempts that have failed. */
  readonly failures: number;
  /** The last error of the step or of its compensation, or the time until which a sleep or a signal waits. */
  readonly reason: string | undefined;
  readonly untilMs: number | undefined;
  /** `none`: the step has no compensation. `owed`: it will be undone if the run is. */
  readonly undo: "none" | "owed" | "failing" | "done" | "skipped";
}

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
      if (entry.type === "cancelled" && entry.notStarted === true) row.undo = "none";
      return;
    case "undo-retry":
      row.undo = "failing";
      row.reason = entry.reason;
      row.untilMs = entry.dueMs;
      return;
    case "undone":
      row.undo = entry.skipped === true ? "skipped" : "done";
      row.reason = undefined;
      row.untilMs = undefined;
      return;
    default:
      return;
  }
}
