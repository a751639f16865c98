/** Deletes entries before a checkpoint, and runs that ended long ago, from the journal in Althing's keyspace. */
import type { Database } from "../../database/database.ts";
import type { Key } from "../../database/database-key.ts";
import {
  entryParts,
  isFirst,
  type JournalRow,
  key,
  lastOf,
  numberOf,
  OUT_OF_LINE,
  pagesOf,
  scanned,
} from "./journal-rows.ts";
import { hasEnded } from "./journal-rules.ts";
import { listedIn, putList } from "./run-lists.ts";
import { isCorrupt, putState, readRuns, rowsOfRuns, type StoredRun } from "./run-rows.ts";

const TRIM_ROWS = 1_000;
/** Rows deleted per batch, for each run of a page. A run of ten steps has about this many. */
const PURGED_ROWS = 10;
/** Histories of old runs that are read together. */
const READ_BATCH = 16;

/** Deletes the oldest entries first, in any home: a remaining first row would look like a complete history. */
export async function trimEntries(db: Database<string>, run: string, before: number): Promise<void> {
  const [{ homes = [] } = {}] = await readRuns(db, [run]);
  const oldest = (part: string): Promise<readonly JournalRow[]> =>
    scanned(db, { from: key(part, run, "entry"), to: key(part, run, "entry", before + 1), limit: TRIM_ROWS });
  const found = (await Promise.all(entryParts(homes).map(oldest))).flat().map(([row]) => row);
  const rows = found.toSorted((a, b) => numberOf(a) - numberOf(b)).slice(0, TRIM_ROWS);
  const old = rows.slice(0, Math.max(0, rows.findLastIndex(isFirst))); // the last one may contain the checkpoint
  if (old.length === 0) return;
  await db.transaction((tx) => {
    for (const row of old) tx.delete(row);
  });
  if (rows.length === TRIM_ROWS) await trimEntries(db, run, before);
}

/** Deletes as many whole runs as fit in one transaction. A larger run is deleted over several calls. */
export async function purgeRuns(
  db: Database<string>,
  beforeMs: number,
  limit: number,
  report: (what: string) => void,
): Promise<boolean> {
  const rowsMax = limit * PURGED_ROWS;
  const lists = await scanned(db, { from: key("ended"), to: key("ended", beforeMs), limit });
  for (const [row] of lists.filter((list) => listedIn(list) === undefined)) {
    report(`a list of ended runs, from the run ${lastOf(row)} on; these runs will not be deleted`);
    await db.delete(row);
  }
  const old = lists.flatMap((list) => (listedIn(list) ?? []).map((run) => ({ list, run }))).slice(0, limit);
  const purged: Purged[] = [];
  let count = 0;
  for (const group of pagesOf(old, READ_BATCH)) {
    if (count >= rowsMax) break;
    const ids = group.map(({ run }) => run);
    const runs = await readRuns(db, ids);
    const histories = await Promise.all(ids.map((id, index) => historyOf(db, id, runs[index]?.homes ?? [], rowsMax)));
    for (const [index, { list, run }] of group.entries()) {
      if (count >= rowsMax) break;
      const stored = runs[index];
      if (stored !== undefined && !hasEnded(stored.state.status) && !isCorrupt(stored)) {
        purged.push({ list, run, rows: [], isComplete: true }); // the list is wrong or outdated
        continue;
      }
      const history = histories[index] ?? [];
      const isComplete = history.length < rowsMax;
      const rows = isComplete ? [...history, ...rowsOfRuns([run])] : history;
      purged.push({ list, run, rows, isComplete, stored });
      count += rows.length;
    }
  }
  if (purged.length === 0) return lists.length > 0;
  const byList = [...Map.groupBy(purged, ({ list }) => list)];
  await db.transaction(async (tx) => {
    const found = await tx.getMany(byList.map(([[row]]) => row));
    for (const [index, [list, runs]] of byList.entries()) {
      // Another process may have deleted a run meanwhile, and then its id may belong to a new one.
      if (found[index] !== list[1]) continue;
      for (const { run, rows, isComplete, stored } of runs) {
        for (const row of rows) tx.delete(row);
        if (isComplete || stored === undefined || isCorrupt(stored)) continue;
        // `views` treats a run whose result row is missing as deleted (saga-fork/whole-history).
        putState(tx, run, { ...stored.state, data: OUT_OF_LINE }, stored.last);
      }
      const left = (listedIn(list) ?? []).filter((id) => !runs.some(({ run, isComplete }) => run === id && isComplete));
      putList(tx, list[0], left);
    }
  });
  return true;
}

interface Purged {
  /** The row that records when the run ended. */
  readonly list: JournalRow;
  readonly run: string;
  readonly rows: readonly Key[];
  readonly isComplete: boolean;
  readonly stored?: StoredRun | undefined;
}

async function historyOf(
  db: Database<string>,
  run: string,
  homes: readonly number[],
  limit: number,
): Promise<readonly Key[]> {
  const rows: Key[] = [];
  for (const part of [...entryParts(homes), "once", "published"]) {
    for await (const [row] of db.scan({ prefix: key(part, run), limit: limit - rows.length })) rows.push(row);
  }
  return rows;
}
