/**
 * Reads the first page of many ranges, with one request per tablet. The transaction's own writes are merged in.
 * Leaves  retries, and the rest of each range, to the caller's ordinary scan (`scan-cursor.ts`). So a request that
 *         fails only costs time.
 * Source  Guravannavar & Sudarshan 2008, "Rewriting Procedures for Batched Bindings"; design/sql.md#execution.
 *
 * range-batch/prefix. A page holds exactly the rows of its range that come before `rest`, at one timestamp. A range
 *     that was not read has no page.
 */
import { assert } from "../../base/assert.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { isEmptyRange, type KeyRange } from "../../keyspace/key-range.ts";
import type { SendEffect } from "../retried-request.ts";
import type { Routing } from "../tablet-link.ts";
import type { RangeScan, RequestOf, TabletResponse, TransactionId } from "../tablet-protocol.ts";
import type { PlainRead, RangePages, RangeScans, Row, RowPage } from "../transaction-service.ts";
import { type LocalReads, pieceOf, restOf } from "./read-now.ts";
import { withWrites } from "./scan-cursor.ts";
import type { TransactionState } from "./transaction-state.ts";

/** The request for one tablet. `positions`: the index of each of its ranges among those of the caller. */
interface TabletRanges {
  readonly key: Uint8Array;
  readonly request: RequestOf<"scan-ranges">;
  readonly positions: readonly number[];
}

/** Divides the ranges by the tablet in which each begins. The tablets share `rowsMax` by their numbers of ranges. */
function rangesByTablet(
  { scans, reverse, rowsMax }: RangeScans,
  routing: Routing,
  at: Timestamp,
  transaction: TransactionId | undefined,
): readonly TabletRanges[] {
  const parts = new Map<string, { readonly key: Uint8Array; scans: RangeScan[]; positions: number[] }>();
  for (const [position, { range, limit }] of scans.entries()) {
    const piece = isEmptyRange(range) ? undefined : pieceOf(routing, range, reverse);
    if (piece === undefined) continue;
    const { tablet } = routing.at(piece.from);
    let part = parts.get(tablet);
    if (part === undefined) parts.set(tablet, (part = { key: piece.from, scans: [], positions: [] }));
    part.scans.push({ range: piece, limit });
    part.positions.push(position);
  }
  return [...parts.values()].map(({ key, scans: own, positions }) => {
    const share = Math.ceil((rowsMax * own.length) / scans.length);
    return { key, positions, request: { type: "scan-ranges", at, scans: own, reverse, rowsMax: share, transaction } };
  });
}

/** Stores the pages of a response at their positions. `complete` gets the range that a tablet's rows cover. */
function storePages(
  { scans, reverse }: RangeScans,
  { request, positions }: TabletRanges,
  response: TabletResponse,
  pages: (RowPage | undefined)[],
  complete?: (rows: readonly Row[], covered: KeyRange) => readonly Row[],
): void {
  if (response.type !== "pages") return;
  for (const [i, { rows: versions, more }] of response.pages.entries()) {
    const [position = -1, piece] = [positions[i], request.scans[i]?.range];
    const range = scans[position]?.range;
    assert(piece !== undefined && range !== undefined, "range-batch/prefix: each page belongs to a range");
    const rows = versions.map(([key, { value }]): Row => [key, value]);
    const covered =
      more === undefined ? piece : reverse ? { from: more, to: piece.to } : { from: piece.from, to: more };
    pages[position] = { rows: complete?.(rows, covered) ?? rows, rest: restOf(range, piece, reverse, more) };
  }
}

/** As `readNow`: returns undefined if a tablet needs a message or has to wait. */
export function pagesNow(
  { link, timestamps }: LocalReads,
  read: Extract<PlainRead, { readonly type: "scan-ranges" }>,
): RangePages | undefined {
  const at = read.at ?? timestamps.takeNow?.(1);
  if (at === undefined) return undefined;
  const pages = read.scans.map((): RowPage | undefined => undefined);
  for (const part of rangesByTablet(read, link.routing, at, undefined)) {
    const response = link.readNow?.(part.key, part.request);
    if (response?.type !== "pages") return undefined;
    storePages(read, part, response, pages);
  }
  return { type: "pages", pages, at };
}

export class RangeBatch {
  readonly pages: (RowPage | undefined)[];
  readonly #scans: RangeScans;
  readonly #state: TransactionState;
  readonly #written: number | undefined;
  /** By request id. */
  readonly #open = new Map<number, TabletRanges>();

  /** `written`: how many of the transaction's own writes are visible; undefined: all. */
  constructor(scans: RangeScans, state: TransactionState, written: number | undefined) {
    this.pages = scans.scans.map(() => undefined);
    this.#scans = scans;
    this.#state = state;
    this.#written = written;
  }

  get isDone(): boolean {
    return this.#open.size === 0;
  }

  /** Called once. */
  start(at: Timestamp): readonly SendEffect[] {
    const { id: transaction, routing, ids } = this.#state;
    return rangesByTablet(this.#scans, routing, at, transaction).map((part) => {
      const id = ids.next();
      this.#open.set(id, part);
      return { type: "send", id, key: part.key, request: part.request };
    });
  }

  onResponse(id: number, response: TabletResponse): void {
    const part = this.#open.get(id);
    if (part === undefined) return;
    this.#open.delete(id);
    storePages(this.#scans, part, response, this.pages, (rows, covered) => {
      this.#state.noteRead(covered);
      const own = this.#state.buffer.within(covered, this.#written);
      return own.length === 0 ? rows : withWrites(rows, own, this.#scans.reverse);
    });
  }
}
