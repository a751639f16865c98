/**
 * Index rows that list many runs: those that a worker started together, and those that ended together. A row costs the
 * nodes the same whether it lists one run or a hundred.
 * Owns    which row lists a run that a worker has started.
 * Source  group commit, for an index: Gawlick & Kinkade 1985 (IMS/VS Fast Path).
 *
 *     a write starts r1, r2 and r3    owned, worker, r1, seed    ["r1","r2","r3"]
 *     the next one ends r1 and r3     owned, worker, r1, seed    ["r2"]             expiry, 1700, r1    ["r1","r3"]
 *
 * A row without a value lists one run, in the last part of its key. Claims write such rows.
 */
import type { Reader } from "../../database/database-transaction.ts";
import type { JournalChange } from "../journal.ts";
import { arrayOf, isId, parseStored } from "../stored-data.ts";
import { type JournalRow, key, keyAfter, lastOf, type Parts, pagesOf, scanned, type Tx } from "./journal-rows.ts";
import { readRuns } from "./run-rows.ts";

/** An id has at most 600 bytes. */
const LIST_MAX = 100;

/** The key of a list has one more part, the seed, which is not a run id. */
const CLAIM_KEY_PARTS = key("owned", "worker", "run").length;

const isList = arrayOf(isId);

/** Undefined: the row is corrupt. */
export function listedIn([row, text]: JournalRow): readonly string[] | undefined {
  if (text === "") return row.length === CLAIM_KEY_PARTS && isId(lastOf(row)) ? [lastOf(row)] : undefined;
  const runs = parseStored<readonly string[]>(text, isList);
  return runs !== undefined && runs.length > 0 && runs.length <= LIST_MAX ? runs : undefined;
}

/** Scans all runs, because those in a corrupt list of this worker would otherwise never be released. */
export async function findOwned(reader: Reader<string>, worker: string): Promise<readonly string[]> {
  const owned: string[] = [];
  for (let from = key("run"); ;) {
    const page = await scanned(reader, { from, to: key("run\u0000"), limit: LIST_MAX });
    const runs = await readRuns(reader, page.map(([row]) => lastOf(row)).filter(isId));
    for (const run of runs) if (run?.state.owner === worker) owned.push(run.header.id);
    const last = page[LIST_MAX - 1];
    if (last === undefined) return owned;
    from = keyAfter(last[0]);
  }
}

export function putList(tx: Pick<Tx, "put" | "delete">, row: JournalRow[0], runs: readonly string[]): void {
  if (runs.length === 0) tx.delete(row);
  else tx.put(row, JSON.stringify(runs));
}

/** Lists the runs that have ended by their expiry, or by their end if they have none. */
export function listEnded(tx: Tx, changes: readonly JournalChange[]): void {
  const ended = changes.filter(({ endedMs }) => endedMs !== undefined);
  for (const [hasExpiry, runs] of Map.groupBy(ended, ({ expiresMs }) => expiresMs !== undefined)) {
    const times = runs.map(({ id, endedMs = 0, expiresMs = endedMs }) => [id, expiresMs] as const);
    listByTime(tx, hasExpiry ? "expiry" : "ended", times);
  }
}

export type EndedIndex = "ended" | "expiry";

export function listByTime(tx: Tx, index: EndedIndex, runs: readonly (readonly [id: string, atMs: number])[]): void {
  for (const [atMs, some] of Map.groupBy(runs, ([, time]) => time)) {
    const ids = some.map(([id]) => id);
    for (const page of pagesOf(ids, LIST_MAX)) putList(tx, key(index, atMs, page[0] ?? ""), page);
  }
}

interface OwnedRow {
  readonly row: Parts;
  runs: readonly string[];
}

/** The runs of one worker, whose writes are serial. An extra run in a list is harmless: a release checks the owner. */
export class OwnedRuns {
  readonly #worker: string;
  readonly #rowOf = new Map<string, OwnedRow>();

  constructor(worker: string) {
    this.#worker = worker;
  }

  /** Applies the changes. Call the result after the commit: a retried write must see the original state. */
  write(tx: Tx, changes: readonly JournalChange[]): () => void {
    const released = new Set(changes.filter(({ releases }) => releases).map(({ id }) => id));
    const headers = changes.flatMap(({ header }) => header ?? []);
    const begun = new Set(headers.map(({ id }) => id));
    const next = new Map<OwnedRow, readonly string[]>();
    for (const id of released) {
      const owned = this.#rowOf.get(id);
      if (owned === undefined) {
        if (!begun.has(id)) tx.delete(key("owned", this.#worker, id));
      } else if (!next.has(owned)) {
        const left = owned.runs.filter((run) => !released.has(run));
        next.set(owned, left);
      }
    }
    const staying = headers.filter(({ id }) => !released.has(id));
    for (const page of pagesOf(staying, LIST_MAX)) {
      // The key includes the seed, because the row may outlive its first run, whose id can then be reused.
      const row = key("owned", this.#worker, page[0]?.id ?? "", page[0]?.seed ?? "");
      const runs = page.map(({ id }) => id);
      next.set({ row, runs }, runs);
    }
    for (const [{ row }, runs] of next) putList(tx, row, runs);
    return () => {
      for (const id of released) this.#rowOf.delete(id);
      for (const [owned, runs] of next) {
        owned.runs = runs;
        for (const id of runs) this.#rowOf.set(id, owned);
      }
    };
  }
}
