/**
 * What the entries and signals of runs are, when a worker claims them from the keyspace.
 * Owns    how many histories are in memory at the same time. After a crash there may be thousands of short ones, or a few of many megabytes.
 *
 * The rows of short histories are read together, for many runs in one call: the number of a row is that of its first entry, so the first ones are
 * among the numbers 0 to 7. For example three steps, one after the other:
 *
 *     0   step a                 1   done a, step b           3   done b, step c         5   there is none: this is all
 *
 * Other histories are scanned, each by itself.
 */
import type { Database } from "../../database/database.ts";
import type { Reader } from "../../database/database-transaction.ts";
import type { ClaimedRun, RunView } from "../journal.ts";
import {
  countEntries,
  ELSEWHERE,
  isInPieces,
  key,
  messagesOf,
  pagesOf,
  type Row,
  scanned,
  wholeRows,
} from "./journal-rows.ts";
import { readRuns } from "./run-rows.ts";

/** Entries whose rows are read together. */
const FIRST_ENTRIES = 8;
/** Runs in one call: a node reads about 1,000 rows for it. */
const READ_TOGETHER = 100;
const SCANNED_TOGETHER = 64;
/** So many runs say how long the histories of the others may be. */
const FIRST_RUNS = 16;
/** Rows of the first page of a scan. One may have 100,000 characters. */
const PAGE_ROWS = 8;

/** Characters that may still be read. */
interface Room {
  left: number;
}

/** The histories of some of the runs, at least of one, and about as many as have `charsMax` characters together. */
export async function readHistories(
  db: Database<string>,
  runs: readonly RunView[],
  charsMax: number,
): Promise<readonly ClaimedRun[]> {
  const room: Room = { left: charsMax };
  const long: RunView[] = runs.filter(({ input }) => input === ELSEWHERE);
  const short = await inGroups(
    runs.filter(({ input }) => input !== ELSEWHERE),
    room,
    async (group) => {
      const pages = pagesOf(group, READ_TOGETHER).map((page) => readShort(db, page, room));
      return (await Promise.all(pages)).flat();
    },
  );
  const found: ClaimedRun[] = [];
  for (const run of short) {
    if ("entries" in run) found.push(run);
    else long.push(run);
  }
  const first = found.length === 0 ? long.shift() : undefined;
  if (first !== undefined) found.push(...(await readLong(db, first, room, true)));
  const others = await inGroups(long, room, async (group) => {
    const read: ClaimedRun[] = [];
    for (let at = 0; at < group.length; at += SCANNED_TOGETHER) {
      const together = group.slice(at, at + SCANNED_TOGETHER);
      read.push(...(await Promise.all(together.map((run) => readLong(db, run, room)))).flat());
    }
    return read;
  });
  return [...found, ...others];
}

/** As `Journal.entries`. */
export async function readEntries(snapshot: Reader<string>, id: string): Promise<readonly string[]> {
  const [{ last = "" } = {}] = await readRuns(snapshot, [id]);
  const entries = wholeRows(await scanned(snapshot, { prefix: key("history", id, "entry") })).map(([, text]) => text);
  return last === "" ? entries : [...entries, last];
}

/** Small groups first. The others are as large as the room allows, if their histories are as long as those before. */
async function inGroups<T>(
  runs: readonly RunView[],
  room: Room,
  read: (group: readonly RunView[]) => Promise<readonly T[]>,
): Promise<readonly T[]> {
  const found: T[] = [];
  const before = room.left;
  for (let at = 0, count = FIRST_RUNS; at < runs.length && room.left > 0; ) {
    const group = runs.slice(at, at + count);
    found.push(...(await read(group)));
    at += group.length;
    const mean = Math.max(1, (before - room.left) / at);
    count = Math.max(1, Math.floor(room.left / (2 * mean)));
  }
  return found;
}

/** A run whose history is longer, or that has had signals, comes back as it is. */
async function readShort(
  db: Database<string>,
  runs: readonly RunView[],
  room: Room,
): Promise<readonly (RunView | ClaimedRun)[]> {
  const rows = runs.flatMap(({ id }) => [
    key("history", id, "mail", 0),
    ...Array.from({ length: FIRST_ENTRIES }, (_, number) => key("history", id, "entry", number)),
  ]);
  const texts = await db.getMany(rows); // one snapshot: the last owner may still be deleting what came before a checkpoint
  return runs.map((run, index) => {
    const [mail, ...own] = texts.slice(index * (FIRST_ENTRIES + 1), (index + 1) * (FIRST_ENTRIES + 1));
    for (const text of own) room.left -= text?.length ?? 0;
    const entries: string[] = [];
    let next = 0;
    for (let text = own[0]; text !== undefined && !isInPieces(text); text = own[next]) {
      entries.push(text);
      next += countEntries(text);
    }
    // Without a first row it has no entries, or begins with a checkpoint.
    const isWhole = mail === undefined && next > 0 && next < FIRST_ENTRIES && own[next] === undefined;
    return isWhole ? { ...run, entries, messages: [] } : run;
  });
}

/** Nothing if there is no room for it. `isNeeded`: it is read, however long it is. */
async function readLong(
  db: Database<string>,
  run: RunView,
  room: Room,
  isNeeded = false,
): Promise<readonly ClaimedRun[]> {
  const rows: Row[] = [];
  for await (const row of db.scan({ prefix: key("history", run.id), pageRows: PAGE_ROWS })) {
    room.left -= row[1].length;
    if (room.left < 0 && !isNeeded) return [];
    rows.push(row);
  }
  const whole = wholeRows(rows);
  const textsOf = (part: string): readonly string[] =>
    whole.filter(([row]) => Array.isArray(row) && row.at(-2) === part).map(([, text]) => text);
  const input = run.input === ELSEWHERE ? textsOf("input")[0] : run.input;
  return [{ ...run, input, entries: textsOf("entry"), messages: messagesOf(textsOf("inbox")) }];
}
