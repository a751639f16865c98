/**
 * SQL cursors: DECLARE, FETCH, MOVE. Fetched rows are retained, so a cursor can also move backward. Without SCROLL only
 * the most recent rows are retained, so that an application can read a table of any size.
 * Source  PostgreSQL 15, PortalRunFetch() in src/backend/tcop/pquery.c: the position is before the first row, on a row,
 *         or after the last.
 */

import type { Budget } from "../budget/budget.ts";
import { bytesOf } from "../query/run/runtime.ts";
import { SqlError } from "../sql-error.ts";
import type { ResultColumn, SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { type CursorRows, type MovedRows, notPositionable } from "./cursor-rows.ts";
import type { Portal } from "./portal.ts";

/** Limits on the returned rows that a cursor retains. */
const RETAINED_ROWS_MAX = 1_000_000;
const RETAINED_BYTES_MAX = 256 * 1024 * 1024;
/** A cursor without SCROLL can move back at least this many rows. */
const BACK_ROWS_MIN = 1_000;

export type FetchDirection = "forward" | "backward" | "absolute" | "relative";

export interface CursorOptions {
  /** NO SCROLL */
  readonly isForwardOnly: boolean;
  /** Set for SCROLL, or if the cursor must be able to rewind for another reason. */
  readonly keepsAll: boolean;
  /** Charged for the retained rows. */
  readonly budget: Budget;
  /** Set if WHERE CURRENT OF can use the cursor. */
  readonly stored?: CursorRows | undefined;
}

let fetches = 0;
/** The number of FETCH and MOVE calls in this process. */
export const cursorFetches = (): number => fetches;

export class Cursor {
  readonly portal: Portal;
  readonly columns: readonly ResultColumn[];
  /** `cursorFetches()` after the start of its last FETCH or MOVE. */
  lastFetch = 0;
  readonly #options: CursorOptions;
  readonly #rows: SqlRow[] = [];
  /** The number of discarded rows before the first of `#rows`. */
  #discarded = 0;
  #bytes = 0;
  #ownBytes = 0;
  #isComplete = false;
  /**
   * The query has ended with an error, which the cursor may outlive by ROLLBACK TO. Also set while the query runs,
   * because a function of it that fetched from this cursor would wait for itself.
   */
  #hasFailed = false;
  /** 0: before the first row; n: on row n. */
  #at = 0;

  constructor(portal: Portal, columns: readonly ResultColumn[], options: CursorOptions) {
    this.portal = portal;
    this.columns = columns;
    this.#options = options;
    portal.onClose = () => options.budget.release(this.#bytes + this.#ownBytes);
  }

  /** Charges memory other than rows until the cursor is closed. Fails with 53200. */
  hold(bytes: number): void {
    this.#options.budget.hold(bytes);
    this.#ownBytes += bytes;
  }

  /** For WHERE CURRENT OF. Fails with 24000. */
  currentKey(table: Parameters<CursorRows["keyOf"]>[2], moved: MovedRows | undefined): SqlValue {
    const { stored } = this.#options;
    if (stored === undefined) throw notPositionable();
    const key = stored.keyOf(this.portal.name, this.#current, table);
    return moved?.get(key)?.key ?? key;
  }

  /** The keys that the rows behind the current row had when they were fetched. */
  get fetchedKeys(): SqlRow {
    return this.#options.stored?.keysOf(this.#current) ?? [];
  }

  get #current(): SqlRow | undefined {
    return this.#rows[this.#at - 1 - this.#discarded];
  }

  /** A `count` of Infinity means all rows. */
  async fetch(direction: FetchDirection, count: number): Promise<readonly SqlRow[]> {
    const isBack = direction === "backward" ? count > 0 : direction === "forward" && count < 0;
    if (this.#hasFailed) throw new SqlError("55000", `portal "${this.portal.name}" cannot be run`);
    if (this.#options.isForwardOnly && (isBack || this.#returns(direction, count))) throw onlyForward();
    this.lastFetch = ++fetches;
    const rows = await this.#fetch(direction, count, isBack);
    this.#discardOld();
    return rows;
  }

  /** Whether the target is the current row or an earlier one. */
  #returns(direction: FetchDirection, count: number): boolean {
    if (direction === "absolute") return count < 0 || (count <= this.#at && this.#at > 0);
    return (direction === "relative" && count < 0) || (count === 0 && this.#at > 0 && this.#at <= this.#readCount);
  }

  /** Reads all rows, without moving. */
  async materialize(): Promise<void> {
    await this.#readUpTo(Number.POSITIVE_INFINITY);
  }

  async #fetch(direction: FetchDirection, count: number, isBack: boolean): Promise<readonly SqlRow[]> {
    switch (direction) {
      case "absolute":
        return await this.#rowAt(count >= 0 ? count : await this.#fromEnd(count));
      case "relative":
        return await this.#rowAt(this.#at + count);
      case "forward":
      case "backward":
        if (count === 0) return await this.#rowAt(this.#at);
        return isBack ? this.#backward(Math.abs(count)) : await this.#forward(Math.abs(count));
    }
  }

  /** Reads until `count` rows are known or the result ends. */
  async #readUpTo(count: number): Promise<void> {
    while (!this.#isComplete && this.#readCount < count) {
      this.#hasFailed = true;
      const rows = await this.portal.take(count - this.#readCount);
      if (rows === undefined) this.#isComplete = true;
      else this.#retain(rows);
      this.#hasFailed = false;
    }
  }

  #retain(rows: readonly SqlRow[]): void {
    for (const row of rows) {
      const bytes = bytesOf(row);
      this.#options.budget.hold(bytes);
      this.#rows.push(row);
      this.#bytes += bytes;
    }
    if (this.#rows.length <= RETAINED_ROWS_MAX && this.#bytes <= RETAINED_BYTES_MAX) return;
    throw new SqlError("53200", `a cursor keeps at most ${RETAINED_ROWS_MAX} rows and ${RETAINED_BYTES_MAX} bytes`, {
      hint: "Fetch fewer rows at a time, without SCROLL and WITH HOLD, or read the query without a cursor.",
    });
  }

  get #readCount(): number {
    return this.#discarded + this.#rows.length;
  }

  #discardOld(): void {
    const excess = this.#at - 1 - BACK_ROWS_MIN - this.#discarded;
    if (this.#options.keepsAll || excess < BACK_ROWS_MIN) return; // discard in bulk, because the remaining rows shift
    const freed = this.#rows.splice(0, excess).reduce((sum, row) => sum + bytesOf(row), 0);
    this.#bytes -= freed;
    this.#options.budget.release(freed);
    this.#discarded += excess;
  }

  /** Returns the rows in the zero-based range [`from`, `to`). */
  #between(from: number, to: number): readonly SqlRow[] {
    if (from < this.#discarded && from < to) throw onlyForward();
    return this.#rows.slice(from - this.#discarded, Math.max(0, to - this.#discarded));
  }

  async #fromEnd(count: number): Promise<number> {
    await this.#readUpTo(Number.POSITIVE_INFINITY);
    return Math.max(0, this.#readCount + 1 + count);
  }

  async #rowAt(position: number): Promise<readonly SqlRow[]> {
    await this.#readUpTo(position);
    const at = Math.max(0, Math.min(position, this.#readCount + 1));
    const rows = at === 0 ? [] : this.#between(at - 1, at);
    this.#at = at;
    return rows;
  }

  async #forward(count: number): Promise<readonly SqlRow[]> {
    await this.#readUpTo(this.#at + count);
    const rows = this.#between(this.#at, this.#at + count);
    this.#at = rows.length < count ? this.#readCount + 1 : this.#at + count;
    return rows;
  }

  #backward(count: number): readonly SqlRow[] {
    const from = Math.max(0, this.#at - 1 - count);
    const rows = this.#between(from, Math.max(0, this.#at - 1)).toReversed();
    this.#at = rows.length < count ? 0 : from + 1;
    return rows;
  }
}

const onlyForward = (): SqlError =>
  new SqlError("55000", "cursor can only scan forward", {
    hint: "Declare it with SCROLL option to enable backward scan.",
  });
