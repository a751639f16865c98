/**
 * The rows of a provisional run, as the transaction layer interprets them. The tag of a row is its *rule*: the strength
 * with which it locks its key, and the conditions that its flush checks. A put has a stored value
 * (`tablet/stored-value.ts`).
 * Source  Peng & Dabek 2010 (Percolator), section 2.2 (a lock is stored with its row); design/storage.md#segments.
 */
import { portableCrc32 } from "../../base/crc.ts";
import { RowKind } from "../../keyspace/runs/block.ts";
import { compareKeys } from "../../keyspace/runs/layer-cursor.ts";
import type { CursorRow, KeyCursor } from "../../keyspace/runs/provisional-run.ts";
import type { Segment } from "../../keyspace/runs/segment.ts";
import type { SegmentWriter } from "../../keyspace/runs/segment-writer.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { combineRanks, rankOf, type StrengthRank } from "../lock-strength.ts";
import { lockStrengths } from "../tablet-protocol.ts";

export type Checksums = Pick<Kernels, "crc32">;

/** The same checksums as the native kernel, for callers without ports. */
export const portableChecksums: Checksums = { crc32: portableCrc32 };

const RANK_MASK = 15;
export const IS_ABSENT = 16;
export const IS_UNCHANGED = 32;
const UPDATE = rankOf("update");

export const deletionRule = (rule: number): number => (rule & ~RANK_MASK) | UPDATE;

/** An unknown strength counts as the strongest. */
export function rankOfRule(rule: number): StrengthRank {
  const rank = rule & RANK_MASK;
  return rank < lockStrengths.length ? rank : UPDATE;
}

/** The strength with which the rows at the cursor hold their key. -1: all were discarded. */
export function rankAt({ rows, count }: KeyCursor): StrengthRank {
  let rank = -1;
  for (let i = 0; i < count; i++) rank = combineRanks(rankOfRule((rows[i] as CursorRow).tag), rank); // below `count`
  return rank;
}

/** The last put or deletion at the cursor with a sequence number below `end`. */
export function lastWrite({ rows, count }: KeyCursor, end: number = Number.POSITIVE_INFINITY): CursorRow | undefined {
  for (let i = 0; i < count; i++) {
    const row = rows[i] as CursorRow; // below `count`
    if (row.kind !== RowKind.lock && row.stamp < end) return row;
  }
  return undefined;
}

/** Moves a forward cursor to `key` or beyond, and never back. True if it is at `key`. */
export function advanceTo(cursor: KeyCursor, key: Uint8Array): boolean {
  for (let isNear = true; cursor.isValid; isNear = false) {
    const order = compareKeys(cursor.keyBytes, cursor.keyLength, key, key.length);
    if (order >= 0) return order === 0;
    if (isNear) cursor.next();
    else cursor.seek(key);
  }
  return false;
}

/** Copies the rows at the cursor. */
export function copyRows(cursor: KeyCursor, out: SegmentWriter): void {
  for (let i = 0; i < cursor.count; i++) {
    const { bytes, start, end, kind, stamp, tag } = cursor.rows[i] as CursorRow; // below `count`
    out.addKey(cursor.keyBytes, 0, cursor.keyLength);
    out.addValue(bytes, start, end);
    out.endRow(kind, stamp, tag);
  }
}

export interface Span {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
}

/** The smallest range with all keys of a segment. */
export function spanOf({ summary: { spans } }: Segment): Span {
  return { from: (spans[0] as Span).from, to: (spans.at(-1) as Span).to }; // a segment has a row
}
