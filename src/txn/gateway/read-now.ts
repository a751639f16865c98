/**
 * Local read fast path, used when this process leads the tablets and the timestamp oracle. A point read costs a few
 * microseconds then, instead of a chain of promises and two event-loop iterations.
 * Leaves  the proof that this process still leads to `tablet/tablet-server.ts` (tablet-server/read-then-proof) and the
 *         oracle (oracle/leadership-proof).
 * Source  Ongaro 2014, section 6.4.1 (reads under a lease); the leader's half of timestamp ordering: Bernstein &
 *         Goodman 1981, section 4.
 *
 * read-now/timestamp-first. The timestamp is taken first, then the tablets are read, all in one synchronous step. So
 *     the read sees every transaction that was acknowledged before it, in every tablet, and nothing is written at or
 *     below its timestamp later (tablet-leader/read-waits).
 *
 * What goes wrong without read-now/timestamp-first, if a leader simply returned its newest version of `a`:
 *     T1 takes commit timestamp 10 for a=1, and its request is slow. T2 commits b=1 at 20 elsewhere.
 *     A client reads b=1, then a: nothing yet. Now T1 arrives and commits at 10, because `a` has not been read above
 *     that timestamp.
 *     A snapshot at 15 has a=1 without b=1, but the client has seen b=1 before a=1.
 */
import type { Timestamp } from "../../base/timestamp.ts";
import { intersectRanges, isEmptyRange, type KeyRange } from "../../keyspace/key-range.ts";
import type { Routing, TabletLink } from "../tablet-link.ts";
import type { PlainRead, ReadResponse, Row } from "../transaction-service.ts";
import { defaultTxnLimits } from "../txn-limits.ts";

export interface LocalReads {
  readonly link: TabletLink;
  readonly timestamps: { takeNow?(count: number): Timestamp | undefined };
  /** Maximum rows requested from one tablet. */
  readonly pageRowsMax: number;
}

/** Returns undefined if the read needs a message or has to wait. */
export function readNow(
  local: LocalReads,
  read: Exclude<PlainRead, { readonly type: "scan-ranges" }>,
): ReadResponse | undefined {
  const { link, timestamps } = local;
  if (link.readNow === undefined) return undefined;
  const at = read.at ?? timestamps.takeNow?.(1);
  if (at === undefined) return undefined;
  return read.type === "read" ? valuesNow(link, read.keys, at) : rowsNow(local, read, at);
}

function valuesNow(link: TabletLink, keys: readonly Uint8Array[], at: Timestamp): ReadResponse | undefined {
  const [first] = keys;
  if (first === undefined) return { type: "values", values: [], at };
  const values = keysNow(link, first, keys, at);
  if (values !== undefined || keys.length === 1)
    return values === undefined ? undefined : { type: "values", values, at };
  // The keys may be in several tablets.
  const all: (Uint8Array | undefined)[] = [];
  let bytes = 0;
  for (const key of keys) {
    const one = keysNow(link, key, [key], at);
    bytes += one?.[0]?.length ?? 0;
    if (one === undefined || bytes > defaultTxnLimits.scanBytesMax) return undefined; // large reads are paginated
    all.push(one[0]);
  }
  return { type: "values", values: all, at };
}

function keysNow(
  link: TabletLink,
  first: Uint8Array,
  keys: readonly Uint8Array[],
  at: Timestamp,
): readonly (Uint8Array | undefined)[] | undefined {
  const response = link.readNow?.(first, { type: "read", at, keys, transaction: undefined });
  if (response?.type !== "values" || response.values.length < keys.length) return undefined;
  return response.values.map((version) => version?.value);
}

function rowsNow(
  { link, pageRowsMax }: LocalReads,
  { range, reverse, limit }: Extract<PlainRead, { readonly type: "scan" }>,
  at: Timestamp,
): ReadResponse | undefined {
  if (limit < 1 || isEmptyRange(range)) return { type: "rows", rows: [], rest: undefined, at };
  const piece = pieceOf(link.routing, range, reverse);
  if (piece === undefined) return undefined;
  const page = Math.min(limit, pageRowsMax);
  const request = { type: "scan", at, range: piece, limit: page, reverse, transaction: undefined } as const;
  const response = link.readNow?.(piece.from, request);
  if (response?.type !== "rows") return undefined;
  const rows = response.rows.map(([key, { value }]): Row => [key, value]);
  return { type: "rows", rows, rest: restOf(range, piece, reverse, response.more), at };
}

/** Returns the part of the range that is in the first tablet in scan direction. */
export function pieceOf(routing: Routing, range: KeyRange, reverse: boolean): KeyRange | undefined {
  return intersectRanges(range, (reverse ? routing.below(range.to) : routing.at(range.from)).range);
}

/** Returns the remaining range. `more` is the key at which the tablet stopped. */
export function restOf(
  range: KeyRange,
  piece: KeyRange,
  reverse: boolean,
  more: Uint8Array | undefined,
): KeyRange | undefined {
  if (reverse) {
    const rest = { from: range.from, to: more ?? piece.from };
    return isEmptyRange(rest) ? undefined : rest;
  }
  const from = more ?? piece.to;
  if (from === undefined) return undefined;
  const rest = { from, to: range.to };
  return isEmptyRange(rest) ? undefined : rest;
}
