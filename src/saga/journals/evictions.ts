/** Evicts runs in Althing's keyspace (saga-journal/wake). A message writes the row `signaled`, which this reads. */
import { timerRow } from "../admission/due-list.ts";
import { TIME_MS_MAX } from "../admission/start-options.ts";
import type { Eviction, JournalChange } from "../journal.ts";
import { isFirst, key, lastOf, scanned } from "./journal-rows.ts";
import { putState, readRuns, setFree } from "./run-rows.ts";
import type { JournalTransaction } from "./run-writes.ts";
import { ALL_WORKERS } from "./work-notifier.ts";

/**
 * After this many conflicts the runs become claimable, without a check of their inboxes. Otherwise a stream of signals
 * for one run would starve the write, and all of the worker's runs wait for it.
 */
const CHECKED_ATTEMPTS = 3;

/** Call it after the other writes of these changes, which remove the messages that were received. */
export async function putEvictions(
  tx: JournalTransaction,
  changes: readonly JournalChange[],
  attempt: number,
): Promise<void> {
  const evicted = changes.flatMap(({ id, status, eviction }) => (status && eviction ? [{ id, status, eviction }] : []));
  if (evicted.length === 0) return;
  const isStarved = attempt > CHECKED_ATTEMPTS;
  const signaled = isStarved ? [] : await tx.getMany(evicted.map(({ id }) => key("history", id, "signaled", 0)));
  for (const [index, { id, status, eviction }] of evicted.entries()) {
    const state = { ...status, owner: "" };
    if (isStarved || (signaled[index] !== undefined && (await hasUnseen(tx, id, eviction)))) {
      const [run] = await readRuns(tx, [id]);
      if (run !== undefined) setFree(tx, run.header, state);
      tx.notify(ALL_WORKERS);
      continue;
    }
    const { wakeMs } = eviction;
    putState(tx, id, { ...state, wakeMs });
    if (wakeMs < TIME_MS_MAX) tx.put(key("shared", timerRow(id, wakeMs)), "");
  }
}

async function hasUnseen(tx: JournalTransaction, run: string, { seen }: Eviction): Promise<boolean> {
  const rows = await scanned(tx, { prefix: key("history", run, "inbox") });
  // As in `messagesOf`, a key that does not end in a string is no message.
  return rows.some(([row]) => isFirst(row) && typeof row.at(-1) === "string" && !seen.includes(lastOf(row)));
}
