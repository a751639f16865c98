/**
 * Checks the rows of a flush against the replicated state, in one time-sliced pass in key order.
 * Source  Kung & Robinson 1981, section 3; design/storage.md#segments. The rules are those of `tablet/validation.ts`,
 *         applied when a row is flushed and not at the commit: from then on the run holds the key (run/is-lock), so
 *         they stay true.
 *
 * flush/stops-at-busy. A flush adds no row at or after the first key on which another transaction has a conflicting
 *     intent or run row.
 * flush/absent. A row that must be absent is added only if its key has no value. An earlier write in the transaction's
 *     own run takes precedence over the newest version.
 * flush/unchanged. A row that must be unchanged is written only if its key has no conflicting version after the
 *     snapshot. Otherwise the flush fails, or the row is added as a lock and reported.
 * flush/strongest-write. A key that was once written with `update` gets a version with that strength.
 *
 * A flush that is applied twice has the same result, because a row ignores the own run's rows from its sequence number
 * on.
 */
import { compareBytes, equalBytes } from "../../base/bytes.ts";
import { INSPECT_UNITS, ROW_UNITS, type SliceMeter, type Steps } from "../../base/slices.ts";
import { TIMESTAMP_MAX, type Timestamp } from "../../base/timestamp.ts";
import { intersectRanges, type KeyRange, rangesOverlap } from "../../keyspace/key-range.ts";
import { RowKind } from "../../keyspace/runs/block.ts";
import type { CursorRow, KeyCursor, ProvisionalRun } from "../../keyspace/runs/provisional-run.ts";
import { segmentCursor } from "../../keyspace/runs/row-merge.ts";
import type { Segment } from "../../keyspace/runs/segment.ts";
import { SegmentWriter } from "../../keyspace/runs/segment-writer.ts";
import type { TabletState } from "../../keyspace/tablet-state.ts";
import { rankCovers, rankOf, ranksConflict, type StrengthRank, strengthOfRank } from "../lock-strength.ts";
import { strengthByte } from "../tablet/stored-value.ts";
import { intentOn, intentStrength } from "../tablet/transaction-records.ts";
import { onlyCompatibleWrites } from "../tablet/validation.ts";
import type { FlushRequest, Rejection } from "../tablet-protocol.ts";
import { readRank, readsOf } from "./run-records.ts";
import {
  advanceTo,
  type Checksums,
  copyRows,
  IS_ABSENT,
  IS_UNCHANGED,
  lastWrite,
  rankAt,
  type Span,
} from "./run-rows.ts";

/** A key whose rows are not added as they were sent. `lock-only`: flush/unchanged. `update`: flush/strongest-write. */
export interface RowEdit {
  readonly type: "lock-only" | "update";
  readonly key: Uint8Array;
}

export type FlushVerdict =
  | { readonly type: "passed"; readonly edits: readonly RowEdit[]; readonly busy: Uint8Array | undefined }
  | { readonly type: "exists"; readonly key: Uint8Array }
  | { readonly type: "no"; readonly rejection: Rejection };

type RowVerdict = RowEdit["type"] | "busy" | "exists" | "changed" | undefined;

/** A search for changed keys examines at most this many. After it has found one, as many keys are looked up. */
const SEARCHED_KEYS = 256;

const UPDATE_BYTE = Uint8Array.of(strengthByte({ strength: "update" }));

export function* checkFlush(
  state: TabletState,
  flush: FlushRequest,
  segment: Segment,
  range: Span,
  meter: SliceMeter,
): Steps<FlushVerdict> {
  if (flush.since > 0 && flush.since < state.horizon) return { type: "no", rejection: { type: "forbidden" } };
  const edits: RowEdit[] = [];
  for (const whole of segment.summary.spans) {
    const span = intersectRanges(whole, range);
    const check = span && new SpanCheck(state, flush, span);
    if (check === undefined || check.isEmpty) continue;
    for (const cursor = segmentCursor(segment, span); cursor.isValid; cursor.next()) {
      const type = check.verdictAt(cursor);
      if (type !== undefined) {
        const key = cursor.key().slice(); // results outlive the entry
        if (type === "busy") return { type: "passed", edits, busy: key }; // flush/stops-at-busy
        if (type === "exists") return { type, key };
        if (type === "changed") return { type: "no", rejection: { type, key } };
        edits.push({ type, key });
      }
      if (meter.spend(check.takeUnits())) yield;
    }
  }
  return { type: "passed", edits, busy: undefined };
}

/** The state of the tablet within one span of a flush. Keys are checked in ascending order. */
class SpanCheck {
  readonly #state: TabletState;
  readonly #flush: FlushRequest;
  readonly #hasVersions: boolean;
  readonly #hasIntents: boolean;
  readonly #own: KeyCursor | undefined;
  readonly #others: readonly KeyCursor[];
  /** Other runs that hold ranges which they have read (prepared/holds-reads). */
  readonly #readers: readonly ProvisionalRun[];
  readonly #spanEnd: Uint8Array | undefined;
  /** No key between the last search and this one has changed. Undefined: no key up to the end of the span. */
  #unchangedBelow: Uint8Array | undefined;
  #lookupsUntilSearch = 0;
  #lookups = 0;

  constructor(state: TabletState, flush: FlushRequest, span: KeyRange) {
    this.#state = state;
    this.#flush = flush;
    this.#spanEnd = span.to;
    this.#unchangedBelow = span.from;
    this.#hasVersions = hasAny(state.scan(span, { at: TIMESTAMP_MAX, withDeleted: true, limit: 1 }));
    this.#hasIntents = hasAny(state.rows("intent", span));
    const others: KeyCursor[] = [];
    for (const run of state.runs) {
      const cursor = rangesOverlap(run.span, span) ? state.runCursor(run.owner, span) : undefined;
      if (cursor?.isValid !== true) continue;
      if (run.owner === flush.transaction) this.#own = cursor;
      else others.push(cursor);
    }
    this.#others = others;
    this.#readers = state.runs.filter((run) => readsOf(run)?.some((read) => rangesOverlap(read, span)) === true);
  }

  /** True if every row passes, as in a load of new rows. */
  get isEmpty(): boolean {
    const hasRuns = this.#own !== undefined || this.#others.length > 0 || this.#readers.length > 0;
    return !this.#hasVersions && !this.#hasIntents && !hasRuns;
  }

  /** The work since the last call. */
  takeUnits(): number {
    const units = INSPECT_UNITS + this.#lookups * ROW_UNITS;
    this.#lookups = 0;
    return units;
  }

  verdictAt(cursor: KeyCursor): RowVerdict {
    const key = cursor.key();
    const rank = rankAt(cursor);
    if (this.#isBusy(key, rank)) return "busy";
    // The conditions of a key are those of its first row.
    const first = cursor.rows[cursor.count - 1] as CursorRow; // a key of a segment has a row
    const { tag, stamp } = first;
    const isWeakPut = first.kind === RowKind.put && !isUpdate(first);
    const own = isWeakPut || (tag & IS_ABSENT) !== 0 ? this.#ownAt(key) : undefined;
    const earlier = own && lastWrite(own, this.#flush.firstSequence + stamp);
    // flush/absent
    if ((tag & IS_ABSENT) !== 0 && (earlier === undefined ? this.#hasValue(key) : earlier.kind === RowKind.put))
      return "exists";
    const changed = (tag & IS_UNCHANGED) === 0 ? undefined : this.#changed(key, rank);
    return changed ?? (isWeakPut && isUpdate(earlier) ? "update" : undefined);
  }

  #isBusy(key: Uint8Array, rank: StrengthRank): boolean {
    if (this.#hasIntents) {
      this.#lookups++;
      const intent = intentOn(this.#state, key);
      if (intent !== undefined && ranksConflict(rankOf(intentStrength(intent)), rank)) return true;
    }
    for (const other of this.#others) {
      if (other.isValid) this.#lookups++;
      if (advanceTo(other, key) && ranksConflict(rankAt(other), rank)) return true;
    }
    for (const reader of this.#readers) if (ranksConflict(readRank(reader, key), rank)) return true;
    return false;
  }

  #ownAt(key: Uint8Array): KeyCursor | undefined {
    const own = this.#own;
    if (own?.isValid !== true) return undefined;
    this.#lookups++;
    return advanceTo(own, key) ? own : undefined;
  }

  #hasValue(key: Uint8Array): boolean {
    if (!this.#hasVersions) return false;
    this.#lookups++;
    return this.#state.latest(key)?.value !== undefined;
  }

  /** Reads of the tablet wait while a flush is applied. Usually nothing has changed, which one search shows. */
  #isKnownUnchanged(key: Uint8Array): boolean {
    if (this.#unchangedBelow === undefined || compareBytes(key, this.#unchangedBelow) < 0) return true;
    if (this.#lookupsUntilSearch-- > 0 || this.#flush.since < this.#state.horizon) return false;
    this.#lookupsUntilSearch = SEARCHED_KEYS;
    this.#lookups += SEARCHED_KEYS / 8;
    const rest = { from: key.slice(), to: this.#spanEnd };
    this.#unchangedBelow = this.#state.changed(rest, this.#flush.since, TIMESTAMP_MAX, SEARCHED_KEYS)?.slice();
    return this.#isKnownUnchanged(key);
  }

  /** flush/unchanged */
  #changed(key: Uint8Array, rank: StrengthRank): RowVerdict {
    const state = this.#state;
    const { since, reportsChanged } = this.#flush;
    if (!this.#hasVersions || this.#isKnownUnchanged(key)) return undefined;
    this.#lookups++;
    const newest = state.latest(key, (since + 1) as Timestamp); // only a bound, so it may exceed TIMESTAMP_MAX
    if (newest === undefined || newest.timestamp <= since) return undefined;
    if (reportsChanged) return "lock-only";
    // The run has held the key since an earlier statement, which has accepted this version.
    const own = this.#ownAt(key);
    if (own !== undefined && rankCovers(rankAt(own), rank)) return undefined;
    return onlyCompatibleWrites(state, key, strengthOfRank(rank) ?? "update", newest, since) ? undefined : "changed";
  }
}

const isUpdate = (row: CursorRow | undefined): boolean =>
  row !== undefined && (row.kind === RowKind.delete || row.bytes[row.start] === UPDATE_BYTE[0]);

function hasAny(items: Iterable<unknown>): boolean {
  for (const _ of items) return true;
  return false;
}

/** Returns the rows of `range` as a new segment, with the edits applied. */
export function* withEdits(
  segment: Segment,
  range: Span,
  edits: readonly RowEdit[],
  kernels: Checksums,
  meter: SliceMeter,
): Steps<Uint8Array> {
  const out = new SegmentWriter({ kernels, capacity: segment.length });
  let next = 0;
  for (const cursor = segmentCursor(segment, range); cursor.isValid; cursor.next()) {
    const [edit, before] = [edits[next], out.bytes];
    if (edit === undefined || !equalBytes(edit.key, cursor.key())) copyRows(cursor, out);
    else {
      next++;
      for (const { kind, bytes, start, end, stamp, tag } of cursor.rows.slice(0, cursor.count)) {
        out.addKey(edit.key, 0, edit.key.length);
        if (edit.type === "update" && kind === RowKind.put) {
          out.addValue(UPDATE_BYTE, 0, 1);
          out.addValue(bytes, start + 1, end);
        }
        out.endRow(edit.type === "update" ? kind : RowKind.lock, stamp, tag);
      }
    }
    if (meter.spend(INSPECT_UNITS + out.bytes - before)) yield;
  }
  return out.finish();
}
