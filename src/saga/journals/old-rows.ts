/** Deletes entries before a checkpoint, and runs that ended long ago, from the journal in Althing's keyspace. */
import type { Database } from "../../database/database.ts";
import type { Key } from "../../database/database-key.ts";
import type { Purge } from "../journal.ts";
import type { HomeFailure, HomeOutages } from "./home-outages.ts";
import {
  entryParts,
  isFirst,
  type JournalRow,
  key,
  keyAfter,
  lastOf,
  numberOf,
  OUT_OF_LINE,
  pagesOf,
  scanned,
} from "./journal-rows.ts";
import { descendantIds, hasEnded } from "./journal-rules.ts";
import { type EndedIndex, listByTime, listedIn, putList } from "./run-lists.ts";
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

/** saga-home/isolated: the progress of consecutive purges past the runs whose home is unavailable. */
export interface PurgePass {
  /** The lists before these keys have only such runs. */
  readonly from: Partial<Record<EndedIndex, Key>>;
  omitted?: HomeFailure | undefined;
}

/** Deletes as many whole runs as fit in one transaction. A larger run is deleted over several calls. */
export async function purgeRuns(
  db: Database<string>,
  { purge, limit, pass }: { readonly purge: Purge; readonly limit: number; readonly pass: PurgePass },
  outages: HomeOutages,
  report: (what: string) => void,
): Promise<boolean> {
  const rowsMax = limit * PURGED_ROWS;
  const listsBefore = (part: EndedIndex, atMs: number): Promise<readonly JournalRow[]> =>
    scanned(db, { from: pass.from[part] ?? key(part), to: key(part, atMs), limit });
  const withoutExpiry = await listsBefore("ended", purge.endedMs);
  const hasExpiry = withoutExpiry.length === 0;
  const lists = hasExpiry ? await listsBefore("expiry", purge.nowMs) : withoutExpiry;
  for (const [row] of lists.filter((list) => listedIn(list) === undefined)) {
    report(`a list of ended runs, from the run ${lastOf(row)} on; these runs will not be deleted`);
    await db.delete(row);
  }
  const listed = lists.map((list) => (listedIn(list) ?? []).map((run) => ({ list, run })));
  // The whole first list, or the pass could never leave it behind
  const old = listed.flat().slice(0, Math.max(limit, listed[0]?.length ?? 0));
  const skipped = new Set<string>();
  const purged: Purged[] = [];
  const deleted = new Set<string>();
  let count = 0;
  const isFull = (): boolean => count >= rowsMax || purged.length >= limit;
  for (const group of pagesOf(old, READ_BATCH)) {
    if (isFull()) break;
    const ids = group.map(({ run }) => run);
    const runs = await readRuns(db, ids);
    const { found: histories, omitted } = await outages.read(
      ids.map((id, index) => ({ id, homes: runs[index]?.homes ?? [] })),
      async (some) =>
        new Map(await Promise.all(some.map(async (run) => [run.id, await historyOf(db, run, rowsMax)] as const))),
    );
    pass.omitted ??= omitted;
    const kept = await Promise.all(runs.map(async (run) => run && purge.keepsUntil({ ...run.header, hasExpiry })));
    // One more than this call can have deleted when it reaches the run
    const descendants = await Promise.all(ids.map((id) => descendantsOf(db, id, purged.length + group.length)));
    for (const [index, { list, run }] of group.entries()) {
      if (isFull()) break;
      const stored = runs[index];
      if (stored !== undefined && !hasEnded(stored.state.status) && !isCorrupt(stored)) {
        purged.push({ list, run, rows: [], isComplete: true }); // the list is wrong or outdated
        continue;
      }
      const hasChildren = descendants[index]?.some((id) => !deleted.has(id)) === true; // saga-journal/children-first
      const keptUntilMs = kept[index] ?? (stored !== undefined && hasChildren ? purge.recheckMs : undefined);
      if (keptUntilMs !== undefined) {
        purged.push({ list, run, rows: [], isComplete: true, keptUntilMs });
        continue;
      }
      const history = histories.get(run);
      if (history === undefined) {
        skipped.add(run);
        continue;
      }
      const isComplete = history.length < rowsMax;
      const rows = isComplete ? [...history, ...rowsOfRuns([run])] : history;
      purged.push({ list, run, rows, isComplete, stored });
      if (isComplete) deleted.add(run);
      count += rows.length;
    }
  }
  for (const runs of listed) {
    if (!runs.every(({ run }) => skipped.has(run))) break;
    if (runs[0] !== undefined) pass.from[hasExpiry ? "expiry" : "ended"] = keyAfter(runs[0].list[0]);
  }
  if (purged.length === 0) return lists.length > 0;
  const byList = [...Map.groupBy(purged, ({ list }) => list)];
  await db.transaction(async (tx) => {
    const found = await tx.getMany(byList.map(([[row]]) => row));
    // Another process may have deleted a run meanwhile, and then its id may belong to a new one.
    if (byList.some(([list], index) => found[index] !== list[1])) return;
    for (const [list, runs] of byList) {
      for (const { run, rows, isComplete, stored } of runs) {
        for (const row of rows) tx.delete(row);
        if (isComplete || stored === undefined || isCorrupt(stored)) continue;
        // `views` treats a run whose result row is missing as deleted (saga-fork/whole-history).
        putState(tx, run, { ...stored.state, data: OUT_OF_LINE }, stored.last);
      }
      const left = (listedIn(list) ?? []).filter((id) => !runs.some(({ run, isComplete }) => run === id && isComplete));
      putList(tx, list[0], left);
    }
    const postponed = purged.flatMap(({ run, keptUntilMs: ms }) => (ms === undefined ? [] : [[run, ms] as const]));
    listByTime(tx, "expiry", postponed);
  });
  return true;
}

interface Purged {
  /** The row that records when the run is due. */
  readonly list: JournalRow;
  readonly run: string;
  readonly rows: readonly Key[];
  readonly isComplete: boolean;
  readonly stored?: StoredRun | undefined;
  /** The run moves to a later list instead. */
  readonly keptUntilMs?: number;
}

async function descendantsOf(db: Database<string>, run: string, limit: number): Promise<readonly string[]> {
  const { from, to } = descendantIds(run);
  const rows = await scanned(db, { from: key("run", from), to: key("run", to), limit });
  return rows.filter(([row]) => row.length === key("run", run).length).map(([row]) => lastOf(row));
}

async function historyOf(
  db: Database<string>,
  { id, homes }: { readonly id: string; readonly homes: readonly number[] },
  limit: number,
): Promise<readonly Key[]> {
  const rows: Key[] = [];
  for (const part of [...entryParts(homes), "once", "published"]) {
    for await (const [row] of db.scan({ prefix: key(part, id), limit: limit - rows.length })) rows.push(row);
  }
  return rows;
}
