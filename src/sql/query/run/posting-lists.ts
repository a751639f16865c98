/**
 * Evaluates a condition on the terms of a GIN index (`catalog/gin-entries.ts`). It finds rows in the order of their
 * keys, a page at a time, so LIMIT ends a search early. A row is represented by the `keyName` of its key's columns.
 *
 * A conjunction reads only its sparsest list in full. The other lists filter those rows: by a scan while that resolves
 * many of them, and otherwise by one point read for each. With 10 rows for `a` and a million for `b`, `a AND b` reads
 * the list of `a`, a sample of `b`, and 10 keys.
 *
 * gin/skips-are-read. A row is skipped only because a read has shown that one of its entries is absent. So SERIALIZABLE
 *     detects a concurrent transaction that adds the entry.
 */
import { partitionPoint } from "../../../base/partition-point.ts";
import { type KeyRange, prefixRange } from "../../../keyspace/key-range.ts";
import { keyName, keyOfName } from "../../../txn/key-name.ts";
import { rowColumnsAt } from "../../catalog/gin-entries.ts";
import type { StoredRow } from "../../storage/statement-reads.ts";
import type { Runtime } from "./runtime.ts";

export interface Page {
  readonly rows: readonly string[];
  /** The page has all rows of the list from its start up to this one. undefined: up to the end of the list. */
  readonly last: string | undefined;
}

/** Each call may begin anywhere, but consecutive ranges are the cheapest. A list may contain too many rows. */
export interface Postings {
  /** About `size` rows that are not below `from`. */
  page(from: string, size: number): Promise<Page>;
  /** Those of the ascending rows that are in the list. */
  filter(rows: readonly string[]): Promise<readonly string[]>;
}

/** The rows from which the density of a list is estimated. */
const SAMPLE_ROWS = 16;
/** A point read costs about as much as scanning this many entries. */
const PROBE_ENTRIES = 4;
/** The recheck of this many rows costs no more than another request. */
const RECHECKED_ROWS = 4;
/** After two filters that keep more than this share, the remaining lists are left to the recheck. */
const USELESS_SHARE = 0.9;

export const after = (row: string): string => `${row}\0`;

function rowOf(key: Uint8Array, at: number): string {
  let row = "";
  for (let i = at; i < key.length; i++) row += String.fromCharCode(key[i] as number); // in bounds
  return row;
}

/** The position of the first row that is not below `row`. */
function positionOf(rows: readonly string[], row: string): number {
  return partitionPoint(0, rows.length, (i) => (rows[i] as string) < row);
}

const contains = (rows: readonly string[], row: string): boolean => rows[positionOf(rows, row)] === row;

function pageOf({ rows, last }: Page, from: string, size: number): Page {
  const start = positionOf(rows, from);
  const isCut = start + size < rows.length;
  return { rows: rows.slice(start, start + size), last: isCut ? rows[start + size - 1] : last };
}

/** The posting list of one term. It keeps the page that it has read last. */
export class TermList implements Postings {
  readonly range: KeyRange;
  readonly #prefix: string;
  readonly #runtime: Runtime;
  #from = "";
  #page: Page | undefined;
  #prefersProbes = false;

  constructor(prefix: Uint8Array, runtime: Runtime) {
    this.range = prefixRange(prefix);
    this.#prefix = keyName(prefix);
    this.#runtime = runtime;
  }

  /** Reads the first pages of all lists with few requests. */
  static async start(lists: readonly TermList[], runtime: Runtime): Promise<void> {
    const limit = lists.length > 4 * SAMPLE_ROWS ? SAMPLE_ROWS : 2 * SAMPLE_ROWS;
    for (let at = 0; at < lists.length; at += 128) {
      const some = lists.slice(at, at + 128);
      const scans = some.map(({ range }) => ({ range, limit }));
      const pages = await runtime.execution.reads.firstPages({ scans, reverse: false, rowsMax: limit * some.length });
      for (const [i, list] of some.entries()) {
        const page = pages[i];
        const isLast = page?.rest === undefined;
        if (page !== undefined && (isLast || page.rows.length > 0)) list.#keep("", page.rows, isLast);
      }
      await runtime.spend(limit * some.length);
    }
  }

  get isEmpty(): boolean {
    return this.#from === "" && this.#page?.rows.length === 0 && this.#page.last === undefined;
  }

  #keep(from: string, entries: readonly StoredRow[], isLast: boolean): Page {
    const rows = entries.map(([key]) => rowOf(key, this.#prefix.length));
    this.#from = from;
    return (this.#page = { rows, last: isLast ? undefined : rows.at(-1) });
  }

  /** The kept page, if it says whether the row is in the list. */
  #covering(row: string): Page | undefined {
    const page = this.#page;
    return page !== undefined && row >= this.#from && (page.last === undefined || row <= page.last) ? page : undefined;
  }

  async #read(from: string, limit: number): Promise<Page> {
    const range = { from: keyOfName(this.#prefix + from), to: this.range.to };
    const entries: StoredRow[] = [];
    for await (const page of this.#runtime.execution.reads.scan(range, { limit })) entries.push(...page);
    await this.#runtime.spend(entries.length + SAMPLE_ROWS);
    return this.#keep(from, entries, entries.length < limit);
  }

  async page(from: string, size: number): Promise<Page> {
    const kept = this.#covering(from);
    const page = kept && pageOf(kept, from, size);
    if (page !== undefined && (page.last === undefined || 2 * page.rows.length >= size)) return page;
    return await this.#read(from, size);
  }

  async filter(rows: readonly string[]): Promise<readonly string[]> {
    const found: string[] = [];
    let at = 0;
    const resolve = (): number => {
      const start = at;
      for (let page; at < rows.length && (page = this.#covering(rows[at] as string)) !== undefined; at++)
        if (contains(page.rows, rows[at] as string)) found.push(rows[at] as string); // in bounds
      return at - start;
    };
    resolve();
    // A longer gap since the last call does not make the list denser, so the choice is reconsidered for many rows.
    this.#prefersProbes &&= rows.length < 16 * SAMPLE_ROWS;
    for (let size = 2 * SAMPLE_ROWS; rows.length - at > SAMPLE_ROWS && !this.#prefersProbes; size *= 4) {
      const page = await this.#read(rows[at] as string, Math.min(size, 1_024));
      this.#prefersProbes = resolve() * PROBE_ENTRIES < page.rows.length;
    }
    const rest = rows.slice(at);
    const values = await this.#runtime.execution.reads.get(rest.map((row) => keyOfName(this.#prefix + row)));
    await this.#runtime.spend(rest.length);
    return found.concat(rest.filter((_, i) => values[i] !== undefined));
  }
}

/** The approximate memory of a row in a list, in addition to its bytes. */
const ROW_BYTES = 48;

/** The rows of all terms with a prefix, which are read in one step. undefined: there are more than `entriesMax`. */
export async function prefixList(
  prefix: Uint8Array,
  entriesMax: number,
  runtime: Runtime,
  hold: (bytes: number) => boolean,
): Promise<Postings | undefined> {
  const found = new Set<string>();
  let count = 0;
  for await (const page of runtime.execution.reads.scan(prefixRange(prefix), { limit: entriesMax + 1 })) {
    let bytes = 0;
    for (const [key] of page) {
      found.add(rowOf(key, rowColumnsAt(key)));
      bytes += ROW_BYTES + key.length;
    }
    if ((count += page.length) > entriesMax || !hold(bytes)) return undefined;
    await runtime.spend(page.length);
  }
  const all: Page = { rows: [...found].sort(), last: undefined };
  return {
    page: (from, size) => Promise.resolve(pageOf(all, from, size)),
    filter: (rows) => Promise.resolve(rows.filter((row) => found.has(row))),
  };
}

/** Orders pages with the same start by density: the page that reaches further is sparser. */
function bySparseness(a: Page, b: Page): number {
  if (a.last === b.last) return a.rows.length - b.rows.length;
  return a.last === undefined || (b.last !== undefined && a.last > b.last) ? -1 : 1;
}

export function intersection(lists: readonly Postings[]): Postings {
  let ordered = lists;
  const filter = async (candidates: readonly string[], by: readonly Postings[]): Promise<readonly string[]> => {
    let rows = candidates;
    let useless = 0;
    for (const list of by) {
      if (rows.length <= (list === by[0] ? 0 : RECHECKED_ROWS) || useless === 2) break;
      const before = rows.length;
      rows = await list.filter(rows);
      useless = rows.length > USELESS_SHARE * before ? useless + 1 : 0;
    }
    return rows;
  };
  return {
    filter: (rows) => filter(rows, ordered),
    async page(from, size) {
      const samples = await Promise.all(
        lists.map(async (list) => ({ list, page: await list.page(from, SAMPLE_ROWS) })),
      );
      let start = from;
      for (const { page } of samples) {
        const first = page.rows[0] ?? (page.last === undefined ? undefined : after(page.last));
        if (first === undefined) return page;
        if (first > start) start = first;
      }
      ordered = samples.sort((a, b) => bySparseness(a.page, b.page)).map(({ list }) => list);
      const [sparsest, ...others] = ordered;
      const { rows, last } = await (sparsest as Postings).page(start, size); // there are at least two lists
      return { rows: await filter(rows, others), last };
    },
  };
}

/** The rows that are in at least `least` of the lists. */
export function union(lists: readonly Postings[], runtime: Runtime, least = 1): Postings {
  const present = (): readonly Postings[] => lists.filter((list) => !(list instanceof TermList && list.isEmpty));
  return {
    async filter(rows) {
      let missing = rows;
      for (const list of present()) {
        if (missing.length <= RECHECKED_ROWS && missing !== rows) return rows;
        const found = new Set(await list.filter(missing));
        missing = missing.filter((row) => !found.has(row));
      }
      return rows.filter((row) => !contains(missing, row));
    },
    async page(from, size) {
      const all = present();
      const [only] = all;
      if (all.length === 1 && only !== undefined) return await only.page(from, size);
      const pages: Page[] = [];
      let last: string | undefined;
      for (const list of all) {
        const page = await list.page(from, Math.max(SAMPLE_ROWS, Math.ceil((size * least) / all.length)));
        if (page.last !== undefined && (last === undefined || page.last < last)) last = page.last;
        pages.push(page);
        await runtime.spend(1);
      }
      const counts = new Map<string, number>();
      for (const page of pages)
        for (const row of page.rows) if (last === undefined || row <= last) counts.set(row, (counts.get(row) ?? 0) + 1);
      return { rows: [...counts.keys()].filter((row) => (counts.get(row) ?? 0) >= least).sort(), last };
    },
  };
}
