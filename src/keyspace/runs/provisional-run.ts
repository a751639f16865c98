/**
 * The interface of provisional runs: the rows that a large transaction has flushed to a tablet before its commit. They
 * are replicated state, but no read of versions sees them. `txn/` decides what they mean.
 * Source  design/storage.md#segments.
 *
 * provisional-run/invisible. The rows of a run change no version until `commitRun`.
 * provisional-run/last-write. `commitRun` creates at most one version per key: from the put or deletion with the
 *     highest sequence number that was not discarded.
 */
import type { Timestamp } from "../../base/timestamp.ts";
import type { KeyRange } from "../key-range.ts";
import type { RowKind } from "./block.ts";
import type { Discards } from "./discards.ts";

export interface ProvisionalRun {
  /** The transaction. A tablet has at most one run per owner. */
  readonly owner: string;
  /** Contains every key that was added. After a split it may contain none of them. */
  readonly span: KeyRange & { readonly to: Uint8Array };
  /** Belongs to the transaction layer. Both tablets of a split get it. */
  readonly meta: Uint8Array;
  readonly discards: Discards;
}

export interface RunAddition {
  /** The output of `SegmentWriter`, with intact checksums. It is copied. */
  readonly segment: Uint8Array;
  /** Only the rows in this range, and in the tablet's range, are added. */
  readonly range: KeyRange;
  /** The sequence number of a row is this number plus its stamp. */
  readonly firstSequence: number;
  /** Replaces the run's metadata. */
  readonly meta: Uint8Array;
}

/** One row of a key. The cursor reuses the object, but `bytes` never change. */
export interface CursorRow {
  readonly kind: RowKind;
  readonly tag: number;
  /** The sequence number in a run; the stamp as it was written, for `segmentCursor`. */
  readonly stamp: number;
  /** The value is `bytes[start, end)`. */
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

/** Visits keys in order, without allocating. It starts at the first key. Its methods throw DATA_CORRUPT. */
export interface KeyCursor {
  /** False after the last key. */
  readonly isValid: boolean;
  /** The key is the first `keyLength` bytes. They change when the cursor moves. */
  readonly keyBytes: Uint8Array;
  readonly keyLength: number;
  /** A copy of the key. */
  key(): Uint8Array;
  /**
   * The number of rows of the key. It may be 0 if all were discarded, so that a caller can bound its work. Whether such
   * keys are visited differs between replicas, so no replicated result may depend on it.
   */
  readonly count: number;
  /** The first `count` are the key's rows, the highest sequence number first. */
  readonly rows: readonly CursorRow[];
  next(): void;
  /** Moves to the first key that is not less than `key`, also backwards. Not for reverse cursors. */
  seek(key: Uint8Array): void;
}

export interface RunReader {
  /** Ordered by owner. Usually empty. */
  readonly runs: readonly ProvisionalRun[];
  /**
   * The rows of a run in `range`, as of this call. The cursor is valid until the next `await`, or until the end of the
   * time-sliced write in which it was opened. An unknown owner has no rows.
   */
  runCursor(owner: string, range: KeyRange, reverse?: boolean): KeyCursor;
}

/** Except for `addToRun` and `widenRun`, the run must exist. No call reads the rows of a run, so all are fast. */
export interface RunWriter {
  /**
   * Creates the run or adds to it. Adding a row again with the same key and sequence number has no effect; the caller
   * must not give it another content. If none of the segment's spans overlaps the range, nothing changes, and the
   * result is false.
   */
  addToRun(owner: string, addition: RunAddition): boolean;
  setRunMeta(owner: string, meta: Uint8Array): void;
  /** Creates the run or widens its span, without rows, and replaces its metadata. `span` is in the tablet's range. */
  widenRun(owner: string, span: ProvisionalRun["span"], meta: Uint8Array): void;
  /**
   * Discards the rows with sequence numbers in [from, to), also those that are added later. With `keepsLocks` they
   * become locks instead, with the same tag and without a value.
   */
  discardFromRun(owner: string, discard: { from: number; to: number; keepsLocks: boolean }): void;
  /** provisional-run/last-write. Ends the run. `at` is above the horizon, and no other write has this timestamp. */
  commitRun(owner: string, at: Timestamp): void;
  abortRun(owner: string): void;
}
