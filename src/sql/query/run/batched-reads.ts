/**
 * Batches the reads of a plan that runs once per outer row, and those of a scan over many ranges.
 * Source  YugabyteDB's documentation, "Join strategies" (batched nested loop join); design/sql.md#execution.
 *
 * The plan still runs row by row. When one of its scans needs a range, it also computes the ranges that it will need
 * for the next outer rows, reads all in one request, and keeps the pages:
 *
 *     SELECT (SELECT count(*) FROM post WHERE post.author = author.id) FROM author LIMIT 20
 *     the subquery of the first author reads the ranges of all twenty; the other nineteen make no request
 *
 * batched-reads/invisible. Reading ahead changes no result and raises no error. Pages are found by their range, and all
 *     come from the statement's snapshot. An error in the keys of a later row only ends the batch.
 */
import type { KeyRange } from "../../../keyspace/key-range.ts";
import { keyName } from "../../../txn/key-name.ts";
import { BATCH_BYTES } from "../../budget/budget.ts";
import type { MaybePromise } from "../../maybe-promise.ts";
import { type BatchSizes, defaultBatchSizes } from "../../storage/batch-sizes.ts";
import type { StoredRow, StoredValues } from "../../storage/statement-reads.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import { isDeferrable } from "./operator.ts";
import type { Frame } from "./row-layout.ts";
import type { BatchPosition, Closer, Runtime } from "./runtime.ts";

/** A LIMIT above may want only a few rows, so the first batch is small. */
const FIRST_ITEMS = 8;
const GROWTH = 4;
/** The approximate memory of a cached row or range, in addition to its bytes. */
const ENTRY_BYTES = 200;

/** The outer rows of a frame in one execution. The frame's owner sets the fields before it runs the plan. */
export interface OuterRows {
  position?: BatchPosition | undefined;
  fill?: (row: SqlRow, runtime: Runtime) => void;
  /** The owner takes at most one row from the plan. */
  needsOneRow?: boolean;
}

export const outerRowsOf = (frame: Frame, runtime: Runtime): OuterRows => runtime.stateOf(frame, () => ({}));

/** What an operator reads: keys or ranges. */
export interface ReadSource<T> {
  /** Undefined if the operator does not run per outer row, or if `items` has side effects or waits. */
  readonly frame: Frame | undefined;
  readonly items: (runtime: Runtime) => MaybePromise<readonly T[]>;
}

/** The size of the next batch, and the memory of the last one. */
class BatchWindow<T> implements Closer {
  readonly sizes: BatchSizes;
  /** How many items of the last batch the plan has asked for. A guard such as CASE may skip most outer rows. */
  used = 0;
  #served = 0;
  readonly #source: ReadSource<T>;
  readonly #runtime: Runtime;
  #size: number;
  #heldBytes = 0;

  constructor(source: ReadSource<T>, runtime: Runtime) {
    this.sizes = runtime.execution.batchSizes ?? defaultBatchSizes;
    this.#source = source;
    this.#runtime = runtime;
    this.#size = FIRST_ITEMS;
    runtime.register(this);
  }

  /** Returns `own` from position `from` on, followed by the items of the next outer rows, up to the batch size. */
  items(own: readonly T[], from: number): readonly T[] {
    const runtime = this.#runtime;
    const { frame, items: itemsOfRow } = this.#source;
    const { position, fill } = frame === undefined ? {} : outerRowsOf(frame, runtime);
    const { rows = [], at = 0 } = position ?? {};
    if (this.used * GROWTH < this.#served) this.#size = Math.min(this.#size, 2 * this.used);
    [this.used, this.#served] = [0, 0];
    // A small remainder is not worth another round trip.
    const remaining = own.length * Math.max(1, rows.length - at) - from;
    const size = Math.min(remaining <= GROWTH * this.#size ? remaining : this.#size, this.sizes.lookups);
    const items = own.slice(from, from + size);
    if (frame === undefined || fill === undefined) return items;
    const { slots } = runtime;
    const saved = frame.reads.map(({ slot }) => [slot, slots[slot] as SqlValue] as const);
    try {
      for (let next = at + 1; next < rows.length && items.length < size; next++) {
        fill(rows[next] as SqlRow, runtime); // the index is in bounds
        const found = itemsOfRow(runtime);
        if (found instanceof Promise) found.catch(() => undefined);
        else for (const item of found.slice(0, size - items.length)) items.push(item);
        if (found instanceof Promise || (runtime.budget.isDue && items.length >= FIRST_ITEMS * GROWTH)) break;
      }
    } catch (error) {
      if (!isDeferrable(error, runtime)) throw error; // batched-reads/invisible
    } finally {
      for (const [slot, value] of saved) slots[slot] = value;
    }
    return items;
  }

  /** Sets the next size from what was read. Returns false if there is no memory to keep the batch. */
  read(served: number, requested: number, bytes: number): boolean {
    const { budget } = this.#runtime;
    this.close();
    this.#served = served;
    this.used++;
    const fits = budget.hasCapacity(bytes);
    if (fits) budget.hold((this.#heldBytes = bytes));
    const next = served < requested ? served : GROWTH * this.#size;
    const affordable = fits ? Math.floor((served * BATCH_BYTES) / Math.max(1, bytes)) : served >> 2;
    this.#size = Math.max(2, Math.min(next, affordable));
    return fits;
  }

  close(): undefined {
    this.#runtime.budget.release(this.#heldBytes);
    this.#heldBytes = 0;
  }
}

/** The point lookups of one operator in one execution. */
export class BatchedKeys {
  readonly #window: BatchWindow<Uint8Array>;
  readonly #runtime: Runtime;
  #values = new Map<string, Uint8Array | undefined>();

  constructor(source: ReadSource<Uint8Array>, runtime: Runtime) {
    this.#window = new BatchWindow(source, runtime);
    this.#runtime = runtime;
  }

  get(keys: readonly Uint8Array[]): MaybePromise<StoredValues> {
    const names = keys.map(keyName);
    if (names.every((name) => this.#values.has(name))) {
      this.#window.used += names.length;
      return names.map((name) => this.#values.get(name));
    }
    const all = this.#window.items(keys, 0);
    return all.length > keys.length ? this.#read(all, keys.length) : this.#runtime.execution.reads.get(keys);
  }

  async #read(keys: readonly Uint8Array[], ownCount: number): Promise<StoredValues> {
    const values = await this.#runtime.execution.reads.get(keys);
    const bytes = keys.reduce((sum, key, i) => sum + ENTRY_BYTES + key.length + (values[i]?.length ?? 0), 0);
    const fits = this.#window.read(keys.length, keys.length, bytes);
    this.#values = new Map(fits ? keys.map((key, i) => [keyName(key), values[i]]) : []);
    await this.#runtime.spend(keys.length);
    return values.slice(0, ownCount);
  }
}

export interface RangeSource extends ReadSource<KeyRange> {
  readonly isReversed: boolean;
  /** For an index: reads the row of each entry. undefined: the entry has none. */
  readonly fetch?:
    | ((entries: readonly StoredRow[], runtime: Runtime) => MaybePromise<readonly (StoredRow | undefined)[]>)
    | undefined;
}

export interface FirstPage {
  /** Rows of the table, also for an index. */
  readonly rows: readonly StoredRow[];
  readonly rest: KeyRange | undefined;
}

/** The range scans of one operator in one execution. */
export class BatchedRanges {
  readonly #source: RangeSource;
  readonly #window: BatchWindow<KeyRange>;
  readonly #runtime: Runtime;
  #pages = new Map<string, FirstPage>();
  /** The limit of each range. */
  #pageRows: number;
  #wasTooShort = false;

  /** `firstRows`: how many rows of a range the caller probably needs. */
  constructor(source: RangeSource, runtime: Runtime, firstRows: number | undefined) {
    this.#source = source;
    this.#window = new BatchWindow(source, runtime);
    this.#runtime = runtime;
    const needsOneRow = source.frame !== undefined && outerRowsOf(source.frame, runtime).needsOneRow === true;
    this.#pageRows = Math.min(needsOneRow ? 1 : Math.max(1, firstRows ?? Infinity), this.#window.sizes.firstPageRows);
  }

  /** Whether `firstPage` needs no request. */
  has(range: KeyRange): boolean {
    return this.#pages.has(rangeName(range));
  }

  /** The first page of `ranges[at]`, which are in scan order. undefined: the caller has to scan the whole range. */
  firstPage(ranges: readonly KeyRange[], at: number, limit: number): MaybePromise<FirstPage | undefined> {
    const range = ranges[at] as KeyRange; // the index is in bounds
    const page = this.#pages.get(rangeName(range));
    if (page !== undefined) {
      this.#window.used++;
      return page;
    }
    const all = this.#window.items(ranges, at);
    return all.length < 2 ? undefined : this.#read(new Map(all.map((one) => [rangeName(one), one])), limit);
  }

  /** Called when the caller needs more than the first page of a range. */
  pageWasTooShort(): void {
    this.#wasTooShort = true;
  }

  async #read(ranges: ReadonlyMap<string, KeyRange>, limitMax: number): Promise<FirstPage | undefined> {
    const runtime = this.#runtime;
    const { isReversed: reverse, fetch } = this.#source;
    const { pageRows } = this.#window.sizes;
    if (this.#wasTooShort) this.#pageRows = Math.min(GROWTH * this.#pageRows, pageRows);
    this.#wasTooShort = false;
    const limit = Math.min(this.#pageRows, limitMax);
    const scans = [...ranges.values()].map((range) => ({ range, limit }));
    // The rows of an index are fetched without knowing their size.
    const rowsMax = fetch === undefined ? GROWTH * pageRows : pageRows;
    const pages = await runtime.execution.reads.firstPages({ scans, reverse, rowsMax });
    const entries = pages.flatMap((page) => page?.rows ?? []);
    const fetched = await fetch?.(entries, runtime);
    const read = new Map<string, FirstPage>();
    let [position, start, bytes] = [0, 0, 0];
    let first: FirstPage | undefined;
    for (const name of ranges.keys()) {
      const page = pages[position++];
      if (page === undefined) continue;
      const rows = fetched?.slice(start, start + page.rows.length).filter((row) => row !== undefined) ?? page.rows;
      start += page.rows.length;
      bytes += ENTRY_BYTES + 2 * name.length;
      for (const [key, value] of rows) bytes += ENTRY_BYTES + key.length + value.length;
      read.set(name, { rows, rest: page.rest });
      if (position === 1) first = read.get(name);
    }
    this.#pages = this.#window.read(read.size, ranges.size, bytes) ? read : new Map<string, FirstPage>();
    await runtime.spend(0);
    return first;
  }
}

/** U+0100 is in no key's name. */
const rangeName = ({ from, to }: KeyRange): string => `${keyName(from)}\u0100${to === undefined ? "" : keyName(to)}`;
