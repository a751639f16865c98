/**
 * Materialized rows with random access. The first rows are in memory, and the rest spill to a file in pages.
 * Source  PostgreSQL 15, src/backend/utils/sort/tuplestore.c, for the idea.
 */

import { ByteWriter } from "../../../base/bytes.ts";
import { partitionPoint } from "../../../base/partition-point.ts";
import type { MaybePromise } from "../../maybe-promise.ts";
import { isLongRow } from "../../values/long-output.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import { type Batch, batchRows } from "./operator.ts";
import { appendLongRow, type RowFormat, readLongRow } from "./row-file.ts";
import { bytesOf, type Runtime } from "./runtime.ts";
import type { RowsFile } from "./temporary-files.ts";

/** The consumer of the rows needs memory too. */
const memoryFraction = 0.5;
/** As `bytesOf` counts them. */
const pageBytes = 32 * 1024;
/** More pages than a binary search visits, so that the next search finds most of them. */
const loadedPagesMax = 40;

interface Page {
  /** The position of its first row. */
  readonly first: number;
  readonly at: number;
  readonly length: number;
  /** It has one row, which is converted in pieces. */
  readonly isLong: boolean;
}

export class RowStore {
  count = 0;
  /** The size of all rows, as if they were in memory. */
  bytes = 0;
  readonly #runtime: Runtime;
  readonly #formatOf: () => RowFormat;
  readonly #maySpill: boolean;
  readonly #first: SqlRow[] = [];
  #reserved = 0;
  #spilled: PagedRows | undefined;

  /** `maySpill` is false if the store will never be closed. It then fails with 53200 instead of spilling. */
  constructor(runtime: Runtime, formatOf: () => RowFormat, maySpill = true) {
    this.#runtime = runtime;
    this.#formatOf = formatOf;
    this.#maySpill = maySpill;
  }

  /** All rows, if they are in memory. */
  get inMemory(): Batch | undefined {
    return this.#spilled === undefined ? this.#first : undefined;
  }

  /** The caller must await the promise, if one is returned. */
  add(rows: Batch): Promise<void> | undefined {
    let bytes = 0;
    for (const row of rows) bytes += bytesOf(row);
    this.count += rows.length;
    this.bytes += bytes;
    if (!this.#maySpill) this.#runtime.reserve(bytes);
    else if (this.#spilled !== undefined || !this.#runtime.tryReserve(bytes, this.#reserved, memoryFraction)) {
      this.#spilled ??= new PagedRows(this.#runtime, this.#formatOf(), this.#first.length);
      return this.#spilled.add(rows, bytes);
    }
    this.#reserved += bytes;
    for (const row of rows) this.#first.push(row);
    return undefined;
  }

  /** Returns undefined if `from` must load the row first. */
  loaded(position: number): SqlRow | undefined {
    return position < this.#first.length ? this.#first[position] : this.#spilled?.loaded(position);
  }

  /** Returns a batch that starts at this position. */
  from(position: number): MaybePromise<Batch> {
    const isFirst = this.#spilled === undefined || position < this.#first.length;
    return isFirst ? this.#first.slice(position, position + batchRows) : (this.#spilled as PagedRows).from(position);
  }

  async *batches(): AsyncGenerator<Batch, void> {
    for (let at = 0; at < this.count;) {
      const found = this.from(at);
      const batch = found instanceof Promise ? await found : found;
      at += batch.length;
      yield batch;
    }
  }

  /** Idempotent. Rows in memory stay readable, but are no longer charged. */
  close(): Promise<void> | undefined {
    this.#runtime.release(this.#reserved);
    this.#reserved = 0;
    return this.#spilled?.remove();
  }
}

class PagedRows {
  readonly #runtime: Runtime;
  readonly #format: RowFormat;
  #file: RowsFile | undefined;
  readonly #pages: Page[] = [];
  /** An LRU cache; the most recently used page is last. */
  readonly #loaded = new Map<Page, Batch>();
  /** The newest rows, which do not fill a page yet. */
  #tail: SqlRow[] = [];
  #tailFirst: number;
  #tailBytes = 0;

  constructor(runtime: Runtime, format: RowFormat, first: number) {
    this.#runtime = runtime;
    this.#format = format;
    this.#tailFirst = first;
  }

  add(rows: Batch, bytes: number): Promise<void> | undefined {
    for (const row of rows) this.#tail.push(row);
    this.#tailBytes += bytes;
    return this.#tailBytes < pageBytes ? undefined : this.#write();
  }

  async #write(): Promise<void> {
    const file = (this.#file ??= await this.#runtime.files.create());
    const pages: Page[] = [];
    let out = new ByteWriter(pageBytes);
    let [first, at, bytes] = [0, 0, 0];
    for (const [i, row] of this.#tail.entries()) {
      if (isLongRow(row)) {
        if (out.length > 0) await file.append(out.finish());
        const start = file.length;
        await appendLongRow(file, this.#format, row, this.#runtime);
        pages.push({ first: this.#tailFirst + i, at: start, length: file.length - start, isLong: true });
        [out, first, at] = [new ByteWriter(pageBytes), i + 1, 0];
        continue;
      }
      this.#format.write(out, row);
      bytes += bytesOf(row);
      const next = this.#tail[i + 1];
      if (bytes < pageBytes && next !== undefined && !isLongRow(next)) continue;
      pages.push({ first: this.#tailFirst + first, at: file.length + at, length: out.length - at, isLong: false });
      [first, at, bytes] = [i + 1, out.length, 0];
    }
    if (out.length > 0) await file.append(out.finish());
    this.#pages.push(...pages);
    this.#tailFirst += this.#tail.length;
    this.#tail = [];
    this.#tailBytes = 0;
  }

  loaded(position: number): SqlRow | undefined {
    if (position >= this.#tailFirst) return this.#tail[position - this.#tailFirst];
    const page = this.#pageOf(position);
    return this.#use(page)?.[position - page.first];
  }

  from(position: number): MaybePromise<Batch> {
    if (position >= this.#tailFirst) return this.#tail.slice(position - this.#tailFirst);
    const page = this.#pageOf(position);
    return this.#use(page)?.slice(position - page.first) ?? this.#load(page, position);
  }

  #use(page: Page): Batch | undefined {
    const rows = this.#loaded.get(page);
    if (rows === undefined) return undefined;
    this.#loaded.delete(page);
    this.#loaded.set(page, rows);
    return rows;
  }

  async #load(page: Page, position: number): Promise<Batch> {
    const file = this.#file as RowsFile; // a page is in it
    if (page.isLong) this.#loaded.clear(); // the cache is not charged, so it has at most one such page
    const rows = page.isLong
      ? [await readLongRow(file, this.#format, page, this.#runtime)]
      : this.#format.readRows(await file.read(page.at, page.length), Number.POSITIVE_INFINITY).rows;
    for (const oldest of this.#loaded.keys()) {
      if (this.#loaded.size < loadedPagesMax) break;
      this.#loaded.delete(oldest);
    }
    this.#loaded.set(page, rows);
    return rows.slice(position - page.first);
  }

  #pageOf(position: number): Page {
    const next = partitionPoint(1, this.#pages.length, (i) => (this.#pages[i] as Page).first <= position);
    return this.#pages[next - 1] as Page; // the position is before the tail
  }

  async remove(): Promise<void> {
    const file = this.#file;
    this.#file = undefined;
    await file?.remove();
  }
}
