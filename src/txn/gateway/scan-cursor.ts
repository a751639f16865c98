/**
 * One scan over any number of tablets, in either direction. The transaction's own writes are merged in.
 * Source  Berenson et al. 1995, section 4.2 (a statement sees its snapshot and what its own transaction has written).
 *
 * scan-cursor/key-order. Rows come in the order of keys, or in reverse order, each key once, and at most `limit` of
 *     them. All are read at one timestamp, except own writes.
 * scan-cursor/exact-coverage. `covered` is exactly the range that the scan has examined: every row in it is in `rows`,
 *     and a row that is inserted there later would have been. So it is exactly what the commit has to validate.
 *
 * Example for scan-cursor/exact-coverage: a scan from a to z with limit 2 finds c and f. It covers a up to and
 * including f, and not only the rows c and f: if another transaction inserts d, the same scan would return c and d.
 */

import { assert } from "../../base/assert.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { equalRanges, isEmptyRange, type KeyRange, successor } from "../../keyspace/key-range.ts";
import { keyName } from "../key-name.ts";
import { type RequestIds, RetriedRequest, type RetryBackoff, type SendEffect } from "../retried-request.ts";
import type { Routing } from "../tablet-link.ts";
import type { Rejection, TabletResponse, TransactionId, Write } from "../tablet-protocol.ts";
import type { Row } from "../transaction-service.ts";
import { pieceOf } from "./read-now.ts";
import type { WriteBuffer } from "./write-buffer.ts";

export interface ScanPlan {
  readonly transaction: TransactionId;
  readonly range: KeyRange;
  readonly at: Timestamp;
  readonly reverse: boolean;
  readonly limit: number;
  /** The scan ends after the row with which its keys and values exceed this. */
  readonly bytesMax?: number | undefined;
  /** Number of the transaction's own writes that are visible; undefined: all. */
  readonly written?: number | undefined;
  readonly withTimestamps?: boolean | undefined;
  /** Rows per request to one tablet. */
  readonly pageRowsMax: number;
}

export class ScanCursor {
  readonly rows: Row[] = [];
  /** With `withTimestamps`: those of the rows that the tablets have returned. */
  readonly timestamps: Timestamp[] = [];
  /** Set when a tablet no longer serves the timestamp. */
  rejection: Rejection | undefined;
  /** `bytesMax` has ended the scan. */
  isTruncated = false;
  #bytes = 0;
  readonly #plan: ScanPlan;
  readonly #buffer: WriteBuffer;
  readonly #routing: Routing;
  readonly #ids: RequestIds;
  readonly #backoff: RetryBackoff;
  /** The range that remains to be scanned. */
  #rest: KeyRange;
  #covered: KeyRange | undefined;
  #page: { readonly range: KeyRange; readonly call: RetriedRequest } | undefined;

  constructor(plan: ScanPlan, buffer: WriteBuffer, routing: Routing, ids: RequestIds, backoff: RetryBackoff) {
    this.#plan = plan;
    this.#buffer = buffer;
    this.#routing = routing;
    this.#ids = ids;
    this.#backoff = backoff;
    this.#rest = plan.range;
  }

  get isDone(): boolean {
    return this.#page === undefined;
  }

  /** scan-cursor/exact-coverage: set when the scan is done; undefined: there was nothing to scan. */
  get covered(): KeyRange | undefined {
    return this.#covered;
  }

  /** Called once. If it returns nothing to send, the scan is done. */
  start(): readonly SendEffect[] {
    if (this.#plan.limit < 1 || isEmptyRange(this.#rest)) return [];
    return this.#requestPage();
  }

  onResponse(id: number, response: TabletResponse, nowMs: number): readonly SendEffect[] {
    const page = this.#page;
    if (page === undefined || !page.call.has(id)) return [];
    const final = page.call.onResponse(id, response, nowMs);
    if (final === undefined) {
      // The tablet was split: scan its part first.
      return response.type === "wrong-tablet" && !equalRanges(this.#piece(), page.range) ? this.#requestPage() : [];
    }
    if (final.type === "no") {
      this.rejection = final.rejection;
      this.#page = undefined;
      return [];
    }
    assert(final.type === "rows", "a scan returns rows", { got: final.type });
    const rows = final.rows.map(([key, { value }]): Row => [key, value]);
    if (this.#plan.withTimestamps === true) for (const [, row] of final.rows) this.timestamps.push(row.timestamp);
    this.#merge(page.range, rows, final.more);
    return this.#page === undefined ? [] : this.#requestPage();
  }

  tick(nowMs: number): readonly SendEffect[] {
    return this.#page?.call.tick(nowMs) ?? [];
  }

  /** Returns the part of the remaining range that is in the next tablet. */
  #piece(): KeyRange {
    const piece = pieceOf(this.#routing, this.#rest, this.#plan.reverse);
    assert(piece !== undefined, "the map names the tablet that holds the next key");
    return piece;
  }

  #requestPage(): readonly SendEffect[] {
    const { transaction, at, reverse, limit, pageRowsMax, written } = this.#plan;
    const range = this.#piece();
    // The transaction's own deletions may remove rows from the response, so request that many more.
    const requested = limit - this.rows.length + this.#buffer.within(range, written).length;
    const request = { type: "scan", at, range, limit: Math.min(requested, pageRowsMax), reverse, transaction } as const;
    const call = new RetriedRequest({ key: range.from, request }, this.#ids, this.#backoff);
    this.#page = { range, call };
    return [call.send()];
  }

  /** `more` is the key at which the tablet stopped. Rows beyond it are not known yet. */
  #merge(piece: KeyRange, rows: readonly Row[], more: Uint8Array | undefined): void {
    const { reverse, limit, range, written, bytesMax } = this.#plan;
    const seen: KeyRange =
      more === undefined ? piece : reverse ? { from: more, to: piece.to } : { from: piece.from, to: more };
    const own = this.#buffer.within(seen, written);
    for (const row of own.length === 0 ? rows : withWrites(rows, own, reverse)) {
      this.rows.push(row);
      this.#bytes += row[0].length + row[1].length;
      this.isTruncated = bytesMax !== undefined && this.#bytes > bytesMax;
      if (this.rows.length < limit && !this.isTruncated) continue;
      const [key] = row;
      this.#covered = reverse ? { from: key, to: range.to } : { from: range.from, to: successor(key) };
      this.#page = undefined;
      return;
    }
    this.#covered = reverse ? { from: seen.from, to: range.to } : { from: range.from, to: seen.to };
    this.#rest = reverse ? { from: range.from, to: seen.from } : { from: seen.to ?? range.from, to: range.to };
    if ((!reverse && seen.to === undefined) || isEmptyRange(this.#rest)) this.#page = undefined;
  }
}

/** Applies the transaction's own writes to a tablet's rows. */
export function withWrites(rows: readonly Row[], writes: readonly Write[], reverse: boolean): readonly Row[] {
  const merged = new Map<string, Row>();
  for (const row of rows) merged.set(keyName(row[0]), row);
  for (const { key, value } of writes) {
    if (value === undefined) merged.delete(keyName(key));
    else merged.set(keyName(key), [key, value]);
  }
  const sorted = [...merged].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, row]) => row);
  return reverse ? sorted.reverse() : sorted;
}
