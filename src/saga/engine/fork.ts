/**
 * Forks a run: the new run copies a prefix of its history, for example to redo the rest after a bug fix.
 * Source  the replay rules in `run/run-machine.ts`: operations in the journal are not executed again.
 *
 * saga-fork/redo-undone. A step that was compensated after the fork point is not copied: it is executed again. Earlier
 *     failures and compensations are copied, because otherwise the steps that followed them would be repeated.
 * saga-fork/pending-undo. A fork is rejected if it would keep a step that the original run has decided to compensate,
 *     and has not compensated yet. Otherwise it might ship an order whose charge is being refunded.
 * saga-fork/no-compensation. Steps that had ended at the fork point belong to the original run. The fork does not
 *     compensate them. It executes those that were in progress, and so owes their compensation.
 * saga-fork/locks. Before it begins an attempt, a fork acquires the locks that the original held at the fork point
 *     (`live-run.ts`). It is rejected if the journal does not name them all.
 * saga-fork/entry-numbers. Entries keep the numbers that a copied checkpoint relies on: entry numbers have no gaps.
 * saga-fork/whole-history. The original run must still exist after its entries were read. Otherwise a purge may have
 *     deleted some of them, and the fork would execute completed steps again.
 */

import { AlthingError } from "../../base/errors.ts";
import type { WaitOptions } from "../../ports/deadline.ts";
import { decodeEntries, encodeEntry, joinEntries, type RecordedEntry } from "../entry.ts";
import { type Journal, type JournalChange, type RunHeader, randomPartOf, SEED_MARK } from "../journal.ts";
import { hasEnded, unknownRunError } from "../journals/journal-rules.ts";
import { RECORDED_LOCKS_MAX } from "../run/held-locks.ts";
import { RunRecord } from "../run/run-record.ts";
import { batchSizes } from "./engine-options.ts";

export interface ForkOptions extends WaitOptions {
  /**
   * The path of the first step to execute again. If an earlier step was compensated after this one had started, the
   * fork starts there instead. Default: the first step that failed or was compensated.
   */
  readonly before?: string;
  /** The id of the new run. Default: a random id. */
  readonly id?: string;
}

/** The size limit of one row of entries, in characters. */
const ROW_CHARS = 100_000;

/** `worker` must be a unique id. Resolves when the new run is durable and unowned. */
export async function forkRun(
  journal: Journal,
  from: string,
  { before, id }: ForkOptions & { readonly id: string },
  worker: string,
  nowMs: number,
): Promise<void> {
  const [source] = await journal.views([from]);
  if (source === undefined) throw unknownRunError(from);
  if ((source.owner !== "" || source.wakeMs !== undefined) && !hasEnded(source.status)) {
    throw new AlthingError("CONFLICT", `Cannot fork the run ${from}: it is ${source.status}; pause it first`);
  }
  const stored = (await journal.entries(from)).flatMap(decodeEntries);
  // saga-fork/whole-history. A brief view would not show that a purge has begun.
  if ((await journal.views([from]))[0]?.seed !== source.seed) throw unknownRunError(from);
  // The row of a checkpoint may also have the last entries before it.
  const checkpoint = stored.findLastIndex(({ type }) => type === "checkpoint");
  const history = stored.slice(Math.max(0, checkpoint));
  const entries = copiedPrefix(history, before);
  const pending = hasEnded(source.status) ? undefined : pendingUndoOf(history, entries);
  if (pending !== undefined) {
    const next = `resume it and wait for the compensation, or fork before ${pending}`;
    throw new AlthingError("CONFLICT", `Cannot fork the run ${from}: it has yet to compensate ${pending}; ${next}`);
  }
  if (entries.some((entry) => "locks" in entry && (entry.locks?.length ?? 0) > RECORDED_LOCKS_MAX)) {
    const reason = `it has acquired over ${RECORDED_LOCKS_MAX} locks in one child or before a checkpoint`;
    throw new AlthingError("CONFLICT", `Cannot fork the run ${from}: ${reason}; start a new run instead`);
  }
  const { saga, version, input, isUnchecked } = source;
  // The seed yields the same random numbers but must be unique: `write` treats runs with equal seeds as the same run.
  const seed = `${randomPartOf(source.seed)}${SEED_MARK}${worker}`;
  const header: RunHeader = { id, saga, version, input, seed, createdMs: nowMs, ...(isUnchecked && { isUnchecked }) };
  await journal.join(worker);
  try {
    const rejected = await journal.write(worker, changesOf(header, entries));
    if (rejected.length > 0) throw new AlthingError("CONFLICT", `Cannot fork into the run ${id}: it exists already`);
  } finally {
    await journal.end(worker);
    while (!(await journal.release(worker, batchSizes.page)));
  }
}

function copiedPrefix(entries: readonly RecordedEntry[], before: string | undefined): readonly RecordedEntry[] {
  const prefix = entries.slice(0, forkPointOf(entries, before));
  const ended = new Set<string>();
  for (const entry of prefix) {
    if (entry.type === "done" || entry.type === "failed" || entry.type === "cancelled") ended.add(entry.path);
  }
  return prefix
    .filter(({ type }) => type !== "parked" && type !== "published") // the replay publishes them for the new run
    .map((entry) => {
      if (entry.type === "checkpoint") {
        const { updates: _, ...rest } = entry; // saga-updates/numbered
        return rest;
      }
      if (entry.type !== "step" || !ended.has(entry.path)) return entry;
      const { owes: _, ...rest } = entry; // saga-fork/no-compensation
      return rest;
    });
}

/** saga-fork/pending-undo: the path of the first such step. The decision is that of the run, a scope or a race. */
function pendingUndoOf(history: readonly RecordedEntry[], copied: readonly RecordedEntry[]): string | undefined {
  const record = new RunRecord();
  for (const entry of history) record.apply(entry);
  const kept = new Set(copied.flatMap((entry) => (entry.type === "step" && entry.owes !== true ? [entry.path] : [])));
  return record.owed.find(({ path, owes }) => owes && kept.has(path) && record.isUndone(path))?.path;
}

/** The index of the first entry that is not copied. */
function forkPointOf(entries: readonly RecordedEntry[], before: string | undefined): number {
  const starts = new Map<string, number>();
  for (const [index, entry] of entries.entries()) {
    if ("path" in entry && !starts.has(entry.path)) starts.set(entry.path, index);
  }
  let point = before === undefined ? entries.length : starts.get(before);
  if (point === undefined) {
    // A path includes its branches, and the last checkpoint.
    const similar = [...starts.keys()].find((path) => path.endsWith(`/${before}`));
    const hint = similar === undefined ? "" : `; give the whole path, such as ${similar}`;
    throw new AlthingError("NOT_FOUND", `Cannot fork before ${before}: the run has no such step${hint}`);
  }
  // saga-fork/redo-undone. Backward, because an earlier point may precede further compensations.
  for (const [index, entry] of [...entries.entries()].reverse()) {
    if (entry.type === "unwinding" || entry.type === "ended") point = Math.min(point, index);
    if (entry.type !== "undone" && entry.type !== "failed") continue;
    const isRedone = before === undefined || (entry.type === "undone" && index >= point);
    if (isRedone) point = Math.min(point, starts.get(entry.path) ?? index);
  }
  return point;
}

/** Several rows, written together. */
function changesOf(header: RunHeader, entries: readonly RecordedEntry[]): readonly JournalChange[] {
  const { id } = header;
  const common = { id, received: [], endedMs: undefined, releases: false };
  const changes: JournalChange[] = [{ ...common, header, from: 0, entries: "" }];
  const [first] = entries;
  let from = first?.type === "checkpoint" ? first.number : 0; // saga-fork/entry-numbers
  let encoded: string[] = [];
  let chars = 0;
  const flush = (): void => {
    if (encoded.length > 0) changes.push({ ...common, from, entries: joinEntries(encoded) });
    from += encoded.length;
    encoded = [];
    chars = 0;
  };
  for (const { atMs, ...entry } of entries) {
    const text = encodeEntry(entry, atMs);
    if (chars + text.length > ROW_CHARS) flush();
    encoded.push(text);
    chars += text.length;
  }
  flush();
  return changes;
}
