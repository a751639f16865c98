/**
 * The rows of a flush at the gateway: encodes buffered writes and held locks as segments, and cuts a segment into
 * pieces that each fit one tablet and one request.
 * Source  Chang et al. 2006 (Bigtable), section 5.4 (a full buffer is written as a sorted file);
 *         design/storage.md#segments.
 */
import { compareBytes, equalBytes } from "../../base/bytes.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { freesSpace } from "../../keyspace/full-disk-writes.ts";
import { compareEnds, containsKey, type KeyRange } from "../../keyspace/key-range.ts";
import { RowKind } from "../../keyspace/runs/block.ts";
import { segmentCursor } from "../../keyspace/runs/row-merge.ts";
import { openSegment, type Segment } from "../../keyspace/runs/segment.ts";
import { SegmentWriter } from "../../keyspace/runs/segment-writer.ts";
import type { LockRecord } from "../gateway/held-locks.ts";
import type { TransactionState } from "../gateway/transaction-state.ts";
import { rowRule } from "../ingest-writer.ts";
import { strengthByte, strengthOfWrite } from "../tablet/stored-value.ts";
import type { FlushRequest, Write } from "../tablet-protocol.ts";
import type { IngestBatch } from "../transaction-service.ts";
import { FIRST_LOCK_SEQUENCE, type FlushedRuns } from "./flushed-runs.ts";
import { type Checksums, copyRows, type Span, spanOf } from "./run-rows.ts";

export type FlushRules = Pick<FlushRequest, "firstSequence" | "since" | "reportsChanged" | "addsData">;

/** The rows of a segment in `span`, which begins with one of its keys. */
export interface FlushRows {
  readonly bytes: Uint8Array;
  readonly segment: Segment;
  readonly span: Span;
  readonly rules: FlushRules;
}

/** Cutting encodes each row again, and cannot yield. This much takes a few milliseconds. */
const CUT_BYTES_MAX = 64 * 1024;

const STRENGTH_BYTES: Readonly<Record<Write["strength"], Uint8Array>> = {
  update: Uint8Array.of(strengthByte({ strength: "update" })),
  "no-key-update": Uint8Array.of(strengthByte({ strength: "no-key-update" })),
};

function flushRows(bytes: Uint8Array, rules: FlushRules, kernels: Checksums): FlushRows {
  const segment = openSegment(bytes, kernels);
  return { bytes, segment, span: spanOf(segment), rules };
}

/** Collects the rows of ascending keys in segments that end at the bounds of tablets. */
class Batcher {
  readonly #state: TransactionState;
  readonly #firstSequence: number;
  readonly #since: Timestamp;
  #tablet: KeyRange | undefined;
  writer: SegmentWriter;
  addsData = false;

  constructor(state: TransactionState, firstSequence: number, since: Timestamp) {
    this.#state = state;
    this.#firstSequence = firstSequence;
    this.#since = since;
    this.writer = new SegmentWriter({ kernels: state.options.kernels });
  }

  /** Called before the rows of each key. Returns the segment that ends before it. */
  before(key: Uint8Array): FlushRows | undefined {
    const { routing, options } = this.#state;
    if (this.#tablet !== undefined && containsKey(this.#tablet, key) && this.writer.bytes < options.flushBytes)
      return undefined;
    this.#tablet = routing.at(key).range;
    return this.finish();
  }

  finish(): FlushRows | undefined {
    const { writer, addsData } = this;
    if (writer.rows === 0) return undefined;
    const { kernels } = this.#state.options;
    this.writer = new SegmentWriter({ kernels });
    this.addsData = false;
    const rules = { firstSequence: this.#firstSequence, since: this.#since, reportsChanged: false, addsData };
    return flushRows(writer.finish(), rules, kernels);
  }
}

/** The write buffer with every write of each key, because savepoints and cursors need the earlier ones too. */
export function* bufferedRows(state: TransactionState, runs: FlushedRuns): Generator<FlushRows | undefined> {
  const { buffer, locks, options, snapshot } = state;
  const checksChanges = options.level === "repeatable-read"; // isolation/no-lost-update
  const batcher = new Batcher(state, 0, checksChanges ? snapshot : TIMESTAMP_ZERO);
  for (const history of buffer.histories()) {
    const [{ write: last }] = history;
    const full = batcher.before(last.key);
    if (full !== undefined) yield full;
    const firstUpdate = history.findLastIndex(({ write }) => strengthOfWrite(write) === "update");
    const isAbsent = state.mustBeAbsent(last.key);
    const isUnchanged = checksChanges && !locks.covers(last.key, firstUpdate < 0 ? "no-key-update" : "update");
    const { writer } = batcher;
    for (const [i, { write, position }] of history.entries()) {
      const { key, value } = write;
      const strength = i <= firstUpdate ? "update" : "no-key-update"; // flush/strongest-write
      writer.addKey(key, 0, key.length);
      if (value !== undefined) {
        writer.addValue(STRENGTH_BYTES[strength], 0, 1);
        writer.addValue(value, 0, value.length);
      }
      const kind = value === undefined ? RowKind.delete : RowKind.put;
      writer.endRow(kind, runs.sequenceOf(position), rowRule({ strength, isAbsent, isUnchanged }));
      batcher.addsData ||= !freesSpace(write);
    }
  }
  yield batcher.finish();
}

export function* lockRows(state: TransactionState, locks: readonly LockRecord[]): Generator<FlushRows | undefined> {
  const batcher = new Batcher(state, FIRST_LOCK_SEQUENCE, TIMESTAMP_ZERO);
  const newestFirst = locks.toReversed();
  let previous: Uint8Array | undefined;
  for (const { key, strength, position } of newestFirst.sort((a, b) => compareBytes(a.key, b.key))) {
    const full = previous !== undefined && equalBytes(previous, key) ? undefined : batcher.before(key);
    if (full !== undefined) yield full;
    batcher.writer.add(key, undefined, RowKind.lock, position, rowRule({ strength }));
    previous = key;
  }
  yield batcher.finish();
}

export const ingestedRows = (
  { segment, addsData }: IngestBatch,
  rules: Omit<FlushRules, "addsData">,
  kernels: Checksums,
): FlushRows => flushRows(segment, { ...rules, addsData }, kernels);

/** Returns the first rows, up to the key `end` and at most about `bytesMax`, as a segment; and the rest. */
export function cutRows(
  rows: FlushRows,
  end: Uint8Array | undefined,
  bytesMax: number,
  kernels: Checksums,
): { readonly piece: FlushRows; readonly rest: FlushRows | undefined } {
  const { segment, span, rules } = rows;
  const isWhole = equalBytes(span.from, spanOf(segment).from);
  if (isWhole && compareEnds(span.to, end) <= 0 && segment.length <= 2 * bytesMax)
    return { piece: rows, rest: undefined };
  const pieceBytes = Math.min(bytesMax, CUT_BYTES_MAX);
  const out = new SegmentWriter({ kernels, capacity: Math.min(segment.length, pieceBytes) });
  const cursor = segmentCursor(segment, { from: span.from, to: end });
  for (; cursor.isValid && (out.rows === 0 || out.bytes < pieceBytes); cursor.next()) copyRows(cursor, out);
  const piece = flushRows(out.finish(), rules, kernels);
  const next = segmentCursor(segment, { from: piece.span.to, to: undefined });
  return { piece, rest: next.isValid ? { ...rows, span: { from: next.key().slice(), to: span.to } } : undefined };
}
