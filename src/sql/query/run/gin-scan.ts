/** Finds rows through a GIN index, reads them by key, and rechecks them (gin/superset). */
import { keyName, keyOfName } from "../../../txn/key-name.ts";
import { overflowPrefix, postingPrefix, termsPrefix } from "../../catalog/gin-entries.ts";
import type { Index, Table } from "../../catalog/relation.ts";
import { CONJUNCTS_MAX, type TermQuery } from "../../functions/gin/gin-class.ts";
import type { MaybePromise } from "../../maybe-promise.ts";
import { storagePrefix } from "../../storage/row-keys.ts";
import { type Batch, batchesOf, fromGenerator, type Operator } from "./operator.ts";
import { after, intersection, type Postings, prefixList, TermList, union } from "./posting-lists.ts";
import type { Runtime } from "./runtime.ts";
import { type KeyedSpec, rowsByKey } from "./scan.ts";

/** A condition on the terms of several parts of an index. */
export type IndexQuery =
  | { readonly type: "part"; readonly position: number; readonly query: TermQuery }
  | { readonly type: "and" | "or"; readonly args: readonly IndexQuery[] };

export interface GinScanSpec extends KeyedSpec {
  readonly table: Table;
  readonly index: Index;
  readonly query: (runtime: Runtime) => MaybePromise<IndexQuery>;
  /** Scans the table in key order, if the query excludes no row: `tags @> '{}'`. */
  readonly fullScan: Operator;
}

/** A search with more terms or more depth does not use all of them. */
const LISTS_MAX = 4_096;
const DEPTH_MAX = 32;
/** The entries that a prefix may have: alone, and as one conjunct of several. */
const PREFIX_ENTRIES_MAX = 100_000;
const CONJUNCT_ENTRIES_MAX = 2_048;
/** A LIMIT above may want only a few rows. */
const FIRST_ROWS = 32;
const PAGE_ROWS = 1_024;

/** Builds the lists of one search. A result of undefined stands for all rows. */
class Search {
  readonly #index: Index;
  readonly #runtime: Runtime;
  readonly #terms: TermList[] = [];
  #count = 0;
  #heldBytes = 0;

  constructor(index: Index, runtime: Runtime) {
    this.#index = index;
    this.#runtime = runtime;
  }

  async start(query: IndexQuery): Promise<Postings | undefined> {
    const found = await this.#listOf(query, 0, 0, PREFIX_ENTRIES_MAX);
    if (found === undefined) return undefined;
    const overflow = new TermList(overflowPrefix(this.#index), this.#runtime); // gin/overflow
    await TermList.start([overflow, ...this.#terms], this.#runtime);
    return union([found, overflow], this.#runtime);
  }

  close(): void {
    this.#runtime.budget.release(this.#heldBytes);
  }

  async #listOf(
    query: IndexQuery | TermQuery,
    position: number,
    depth: number,
    entriesMax: number,
  ): Promise<Postings | undefined> {
    if (depth > DEPTH_MAX || ++this.#count > LISTS_MAX) return undefined;
    switch (query.type) {
      case "part":
        return await this.#listOf(query.query, query.position, depth, entriesMax);
      case "term": {
        const list = new TermList(postingPrefix(this.#index, position, query.term), this.#runtime);
        this.#terms.push(list);
        return list;
      }
      case "prefix":
        return await prefixList(termsPrefix(this.#index, position, query.term), entriesMax, this.#runtime, (bytes) =>
          this.#hold(bytes),
        );
      case "and":
        return await this.#conjunction(query.args.slice(0, CONJUNCTS_MAX), position, depth + 1, entriesMax);
      case "or": {
        const lists: Postings[] = [];
        for (const arg of query.args) {
          const list = await this.#listOf(arg, position, depth + 1, entriesMax);
          if (list === undefined) return undefined;
          lists.push(list);
        }
        return union(lists, this.#runtime, "least" in query ? query.least : 1);
      }
    }
  }

  async #conjunction(
    args: readonly (IndexQuery | TermQuery)[],
    position: number,
    depth: number,
    entriesMax: number,
  ): Promise<Postings | undefined> {
    const lists: Postings[] = [];
    const isPrefix = ({ type }: IndexQuery | TermQuery): number => Number(type === "prefix");
    for (const arg of args.toSorted((a, b) => isPrefix(a) - isPrefix(b))) {
      const list = await this.#listOf(arg, position, depth, lists.length > 0 ? CONJUNCT_ENTRIES_MAX : entriesMax);
      if (list !== undefined) lists.push(list);
    }
    return lists.length > 1 ? intersection(lists) : lists[0];
  }

  #hold(bytes: number): boolean {
    const { budget } = this.#runtime;
    if (!budget.hasCapacity(bytes)) return false;
    budget.hold(bytes);
    this.#heldBytes += bytes;
    return true;
  }
}

/** The rows are in key order. */
export function ginScan({ table, index, query, fullScan, ...spec }: GinScanSpec): Operator {
  const prefix = keyName(storagePrefix(table.rows.storage));
  const read = rowsByKey(spec);
  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    const search = new Search(index, runtime);
    try {
      const list = await search.start(await query(runtime));
      if (list === undefined) return yield* batchesOf(fullScan, runtime);
      spec.counters.scans++;
      for (let from = "", size = FIRST_ROWS; ; size = Math.min(4 * size, PAGE_ROWS)) {
        const { rows, last } = await list.page(from, size);
        yield* read(
          rows.map((row) => keyOfName(prefix + row)),
          runtime,
        );
        if (last === undefined) return;
        from = after(last);
      }
    } finally {
      search.close();
    }
  }
  return { variables: spec.variables, info: spec.info, open: (runtime) => fromGenerator(run(runtime)) };
}
