/**
 * Reads the entries and signals of the runs that a worker claims from the keyspace.
 * Owns    how many histories are in memory together. After a crash there may be thousands, or some of many megabytes.
 *
 * Short histories of many runs are read in one call: a row has the number of its first entry, so the first rows are
 * among the numbers 0 to 7. For example, three sequential steps:
 *
 *     0   step a          1   done a, step b          3   done b, step c          5   no row: the end
 *
 * Other histories are scanned individually. Rows from several homes (`home.ts`) are sorted by number.
 */
import type { Database } from "../../database/database.ts";
import type { Reader } from "../../database/database-transaction.ts";
import type { ClaimedRun, InboxMessage, RunView } from "../journal.ts";
import {
  countEntries,
  entryParts,
  isChunked,
  type JournalRow,
  joinChunks,
  key,
  messagesOf,
  numberOf,
  OUT_OF_LINE,
  pagesOf,
  type RowReader,
  type RowScanner,
  scanned,
} from "./journal-rows.ts";
import { readRuns } from "./run-rows.ts";

/** Entries whose rows are read together. */
const FIRST_ENTRIES = 8;
/** Runs in one call: a node reads about 1,000 rows for it. */
const READ_BATCH = 100;
const SCAN_CONCURRENCY = 64;
/** The size of the first group of runs, which is used to estimate the size of the other histories. */
const FIRST_RUNS = 16;
/** Rows of the first page of a scan. One may have 100,000 characters. */
const PAGE_ROWS = 8;

/** A run that was claimed, before its history is read. */
export interface Unread {
  readonly id: string;
  readonly run: RunView;
  readonly homes: readonly number[];
}

/** The remaining read budget, in characters. */
interface Budget {
  left: number;
}

/** Reads the histories of at least one run, up to a total of about `charsMax` characters. */
export async function readHistories(
  db: Database<string>,
  runs: readonly Unread[],
  charsMax: number,
): Promise<readonly ClaimedRun[]> {
  const budget: Budget = { left: charsMax };
  const long: Unread[] = runs.filter(({ run }) => run.input === OUT_OF_LINE);
  const short = await inGroups(
    runs.filter(({ run }) => run.input !== OUT_OF_LINE),
    budget,
    async (group) => {
      const pages = pagesOf(group, READ_BATCH).map((page) => readShort(db, page, budget));
      return (await Promise.all(pages)).flat();
    },
  );
  const found: ClaimedRun[] = [];
  for (const run of short) {
    if ("entries" in run) found.push(run);
    else long.push(run);
  }
  const first = found.length === 0 ? long.shift() : undefined;
  if (first !== undefined) found.push(...(await readLong(db, first, budget, true)));
  const others = await inGroups(long, budget, async (group) => {
    const read: ClaimedRun[] = [];
    for (let at = 0; at < group.length; at += SCAN_CONCURRENCY) {
      const batch = group.slice(at, at + SCAN_CONCURRENCY);
      read.push(...(await Promise.all(batch.map((run) => readLong(db, run, budget)))).flat());
    }
    return read;
  });
  return [...found, ...others];
}

/** As `Journal.entries`. */
export async function readEntries(snapshot: Reader<string>, id: string): Promise<readonly string[]> {
  const [{ homes = [], last = "" } = {}] = await readRuns(snapshot, [id]);
  const parts = entryParts(homes).map((part) => scanned(snapshot, { prefix: key(part, id, "entry") }));
  const entries = inOrder(joinChunks((await Promise.all(parts)).flat()));
  return last === "" ? entries : [...entries, last];
}

export interface NewestEntries {
  /** As `Journal.entries`. */
  readonly entries: readonly string[];
  /** Older entries were left out. */
  readonly isTruncated: boolean;
}

/** Reads at most `rows` rows, and stops after the row that exceeds `chars` characters. */
export async function readNewestEntries(
  snapshot: RowReader & RowScanner,
  id: string,
  limits: { readonly rows: number; readonly chars: number },
): Promise<NewestEntries> {
  const [{ homes = [], last = "" } = {}] = await readRuns(snapshot, [id]);
  // Each home has its own range. They are merged, so that the limits hold for their sum.
  const cursors = [];
  for (const part of entryParts(homes)) {
    const scan = snapshot.scan({ prefix: key(part, id, "entry"), reverse: true, pageRows: PAGE_ROWS });
    const iterator = scan[Symbol.asyncIterator]();
    cursors.push({ iterator, next: await iterator.next(), rows: [] as JournalRow[] });
  }
  // The iterator is not done
  const numberIn = ({ value }: IteratorResult<JournalRow>): number => numberOf((value as JournalRow)[0]);
  let open = cursors.filter(({ next }) => next.done !== true);
  for (let rows = 0, chars = 0; open.length > 0 && rows < limits.rows && chars < limits.chars; rows++) {
    const newest = open.reduce((a, b) => (numberIn(b.next) > numberIn(a.next) ? b : a));
    const row = newest.next.value as JournalRow; // the iterator is not done
    newest.rows.push(row);
    chars += row[1].length;
    newest.next = await newest.iterator.next();
    open = open.filter(({ next }) => next.done !== true);
  }
  const entries = inOrder(cursors.flatMap(({ rows }) => joinChunks(rows.reverse())));
  return { entries: last === "" ? entries : [...entries, last], isTruncated: open.length > 0 };
}

/** The messages of a run's inbox, as far as the limits allow. */
export async function readInbox(
  snapshot: RowScanner,
  id: string,
  limits: { readonly rows: number; readonly chars: number },
): Promise<readonly InboxMessage[]> {
  const rows: JournalRow[] = [];
  let chars = 0;
  for await (const row of snapshot.scan({ prefix: key("history", id, "inbox"), pageRows: PAGE_ROWS })) {
    rows.push(row);
    chars += row[1].length;
    if (rows.length >= limits.rows || chars >= limits.chars) break;
  }
  return messagesOf(joinChunks(rows));
}

/** A retried write may have stored the same row in two places. */
function inOrder(rows: readonly JournalRow[]): readonly string[] {
  const byNumber = new Map(rows.map(([row, text]) => [numberOf(row), text]));
  return [...byNumber].toSorted(([a], [b]) => a - b).map(([, text]) => text);
}

/** Starts with a small group, and sizes later groups from the remaining budget and the mean history size so far. */
async function inGroups<T>(
  runs: readonly Unread[],
  budget: Budget,
  read: (group: readonly Unread[]) => Promise<readonly T[]>,
): Promise<readonly T[]> {
  const found: T[] = [];
  const before = budget.left;
  for (let at = 0, count = FIRST_RUNS; at < runs.length && budget.left > 0;) {
    const group = runs.slice(at, at + count);
    found.push(...(await read(group)));
    at += group.length;
    const mean = Math.max(1, (before - budget.left) / at);
    count = Math.max(1, Math.floor(budget.left / (2 * mean)));
  }
  return found;
}

/** A run that has a longer history, or has had signals, is returned unread. */
async function readShort(
  db: Database<string>,
  runs: readonly Unread[],
  budget: Budget,
): Promise<readonly (Unread | ClaimedRun)[]> {
  const numbers = Array.from({ length: FIRST_ENTRIES }, (_, number) => number);
  const rows = runs.flatMap(({ run: { id }, homes }) => [
    key("history", id, "signaled", 0),
    ...numbers.flatMap((number) => entryParts(homes).map((part) => key(part, id, "entry", number))),
  ]);
  // One snapshot: the last owner may still be deleting the entries before a checkpoint
  const texts = await db.getMany(rows);
  let at = 0;
  return runs.map((unread) => {
    const signaled = texts[at++];
    const own = numbers.map(() => {
      const from = at;
      at += 1 + unread.homes.length;
      return texts.slice(from, at).find((text) => text !== undefined);
    });
    for (const text of own) budget.left -= text?.length ?? 0;
    const entries: string[] = [];
    let next = 0;
    for (let text = own[0]; text !== undefined && !isChunked(text); text = own[next]) {
      entries.push(text);
      next += countEntries(text);
    }
    // Without a first row it has no entries, or begins with a checkpoint.
    const isComplete = signaled === undefined && next > 0 && next < FIRST_ENTRIES && own[next] === undefined;
    return isComplete ? { ...unread.run, entries, messages: [] } : unread;
  });
}

/** Returns nothing if the history exceeds the budget. `isNeeded`: read it regardless of its size. */
async function readLong(
  db: Database<string>,
  { run, homes }: Unread,
  budget: Budget,
  isNeeded = false,
): Promise<readonly ClaimedRun[]> {
  const rows: JournalRow[] = [];
  for (const part of entryParts(homes)) {
    for await (const row of db.scan({ prefix: key(part, run.id), pageRows: PAGE_ROWS })) {
      budget.left -= row[1].length;
      if (budget.left < 0 && !isNeeded) return [];
      rows.push(row);
    }
  }
  const assembled = joinChunks(rows);
  const rowsOf = (part: string): readonly JournalRow[] =>
    assembled.filter(([row]) => Array.isArray(row) && row.at(-2) === part);
  const input = run.input === OUT_OF_LINE ? rowsOf("input")[0]?.[1] : run.input;
  const messages = messagesOf(rowsOf("inbox"));
  return [{ ...run, input, entries: inOrder(rowsOf("entry")), messages }];
}
