/**
 * Scans in batches, for loops that read rows in place. Consecutive rows of a block that no other source interrupts are
 * a batch without a copy. All other rows are copied into a buffer.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { type KeyRange, rangesOverlap, successor } from "../key-range.ts";
import type { Version } from "../tablet-state.ts";
import { KIND_MASK, RowKind } from "./block.ts";
import { affects } from "./discards.ts";
import type { LayerCursor } from "./layer-cursor.ts";
import { clearedUpTo, type Manifest } from "./manifest.ts";
import { KeyRows, RowMerge } from "./row-merge.ts";
import { hasCeiling, newestOf } from "./segment-list.ts";
import { copy } from "./segment-writer.ts";

/**
 * Visible rows in key order. The object, its arrays and its bytes are valid until the next batch is requested.
 * The key of row i is `keyPrefix` followed by `bytes[keyStarts[i], keyEnds[i])`. Its value, as the tablet stores it, is
 * `bytes[valueStarts[i], valueEnds[i])`.
 */
export interface RowBatch {
  readonly bytes: Uint8Array;
  /** May be 0, if all examined keys were deleted. */
  readonly count: number;
  readonly keyPrefix: Uint8Array;
  readonly keyStarts: Int32Array;
  readonly keyEnds: Int32Array;
  readonly valueStarts: Int32Array;
  readonly valueEnds: Int32Array;
  /** The number of keys that were examined, including those without a visible row. */
  readonly examined: number;
  /** `bytes` is a block, from which nothing was copied. */
  readonly isInPlace: boolean;
  /** Returns a copy of the key of a row. */
  key(row: number): Uint8Array;
  /** Returns the key at which a scan continues after this batch. */
  resumeKey(): Uint8Array;
}

/** A batch of copied rows ends with this many examined keys, or bytes. */
const COPIED_KEYS_MAX = 256;
const COPIED_BYTES_MAX = 64 * 1024;
/** Fewer consecutive rows of a block are copied, so that batches stay large. */
const IN_PLACE_ROWS_MIN = 12;

class Batch implements RowBatch {
  bytes: Uint8Array = EMPTY_BYTES;
  count = 0;
  keyPrefix: Uint8Array = EMPTY_BYTES;
  keyStarts: Int32Array = new Int32Array(0);
  keyEnds: Int32Array = this.keyStarts;
  valueStarts: Int32Array = this.keyStarts;
  valueEnds: Int32Array = this.keyStarts;
  examined = 0;
  isInPlace = false;
  /** The suffix of the last examined key, in `bytes`. */
  lastStart = 0;
  lastEnd = 0;
  /** The end of the copied rows in `bytes`. */
  used = 0;

  key(row: number): Uint8Array {
    return this.#keyAt(this.keyStarts[row] as number, this.keyEnds[row] as number); // the caller passes a row
  }

  resumeKey(): Uint8Array {
    return successor(this.#keyAt(this.lastStart, this.lastEnd));
  }

  #keyAt(start: number, end: number): Uint8Array {
    const key = new Uint8Array(this.keyPrefix.length + end - start);
    key.set(this.keyPrefix);
    copy(this.bytes, start, end, key, this.keyPrefix.length);
    return key;
  }

  /** Makes space for this many rows. With `isAdjacent` a row ends where the next one starts, so one array has both. */
  reserve(rows: number, isAdjacent: boolean): void {
    if (this.keyStarts.length > rows) return;
    this.keyStarts = new Int32Array(2 * rows + 1);
    this.valueStarts = new Int32Array(2 * rows + 1);
    this.keyEnds = isAdjacent ? this.keyStarts.subarray(1) : new Int32Array(2 * rows);
    this.valueEnds = isAdjacent ? this.valueStarts.subarray(1) : new Int32Array(2 * rows);
  }

  /** Copies a key, and its value unless `value` is undefined. */
  append(key: Uint8Array, keyLength: number, value: Uint8Array | undefined, start: number, end: number): void {
    const at = this.used;
    const valueAt = at + keyLength;
    const used = valueAt + end - start;
    if (used > this.bytes.length) {
      const larger = new Uint8Array(2 * used + 1_024);
      larger.set(this.bytes.subarray(0, at));
      this.bytes = larger;
    }
    copy(key, 0, keyLength, this.bytes, at);
    this.lastStart = at;
    this.lastEnd = valueAt;
    this.examined++;
    if (value === undefined) return;
    copy(value, start, end, this.bytes, valueAt);
    const row = this.count++;
    this.keyStarts[row] = at;
    this.keyEnds[row] = valueAt;
    this.valueStarts[row] = valueAt;
    this.valueEnds[row] = used;
    this.used = used;
  }

  get isFull(): boolean {
    return this.examined >= COPIED_KEYS_MAX || this.used >= COPIED_BYTES_MAX;
  }

  clear(): void {
    this.count = 0;
    this.examined = 0;
    this.used = 0;
  }
}

type Entries = Iterable<readonly [key: Uint8Array, version: Version]>;

/**
 * The rows of `range` at `at`. `entries` are the versions that are not in the manifest: a scan of the same range at the
 * same timestamp, with deleted keys and without a horizon. Throws DATA_CORRUPT.
 */
export function* scanBatches(
  entries: Entries,
  manifest: Manifest,
  range: KeyRange,
  at: Timestamp,
): Generator<RowBatch, void, undefined> {
  const cleared = { cleared: manifest.cleared.filter((each) => rangesOverlap(each, range)) };
  const hasCleared = cleared.cleared.length > 0;
  const stored = new RowMerge(manifest.committed.layersIn(range), range, { isTransient: true, isLazy: true });
  const rows = new KeyRows();
  const iterator = entries[Symbol.iterator]();
  const copied = new Batch();
  const inPlace = new BlockBatches(at);
  copied.reserve(COPIED_KEYS_MAX, false);
  try {
    for (let next = iterator.next(); stored.isValid || next.done !== true;) {
      const entry = next.done === true ? undefined : next.value;
      const order = entry === undefined ? -1 : stored.isValid ? stored.compareWith(entry[0]) : 1;
      const cursor = order < 0 && stored.tied === 1 && !hasCleared ? stored.active[0] : undefined;
      const end = cursor === undefined ? 0 : uninterruptedEnd(cursor, stored.active[1], entry?.[0]);
      if (copied.isFull || (end > 0 && copied.examined > 0)) {
        yield copied;
        copied.clear();
      }
      if (cursor !== undefined && end > 0) {
        yield inPlace.of(cursor, end);
        stored.skipTo(end);
        continue;
      }
      rows.count = 0;
      if (order <= 0) stored.addVersionsAt(at, rows);
      const row = rows.newest;
      const version = order >= 0 ? entry?.[1] : undefined;
      const key = entry !== undefined && order >= 0 ? entry[0] : stored.keyBytes;
      const keyLength = order >= 0 ? key.length : stored.keyLength;
      const floor = hasCleared ? clearedUpTo(cleared, key.subarray(0, keyLength)) : 0;
      if (row !== undefined && row.stamp > (version?.timestamp ?? 0)) {
        const isVisible = row.kind === RowKind.put && row.stamp > floor;
        copied.append(key, keyLength, isVisible ? row.bytes : undefined, row.start, row.end);
      } else {
        const value = version !== undefined && version.timestamp > floor ? version.value : undefined;
        copied.append(key, keyLength, value, 0, value?.length ?? 0);
      }
      if (order <= 0) stored.next();
      if (order >= 0) next = iterator.next();
    }
    if (copied.examined > 0) yield copied;
  } finally {
    iterator.return?.();
  }
}

/** The end of the rows in the cursor's block that precede the keys of the other sources; 0 if they are too few. */
function uninterruptedEnd(cursor: LayerCursor, other: LayerCursor | undefined, entry: Uint8Array | undefined): number {
  const { part, block, blockNumber, first } = cursor;
  // A key with continuations may have its visible row in one of them, so it is copied.
  const isContinued = part.segment.endOfChain(blockNumber) > blockNumber + 1;
  const high = isContinued ? Math.min(cursor.high, block.edgeOfKey(block.count - 1, -1)) : cursor.high;
  if (high <= first) return 0;
  const probe = Math.min(first + IN_PLACE_ROWS_MIN, high) - 1;
  let end = high;
  if (other !== undefined) {
    if (block.compareKey(probe, other.keyBytes, other.keyLength) >= 0) return 0;
    end = Math.min(end, block.lowerBound(other.keyBytes, other.keyLength));
  }
  if (entry !== undefined) {
    if (block.compareKey(probe, entry) >= 0) return 0;
    end = Math.min(end, block.lowerBound(entry));
  }
  return end;
}

/** Presents rows of a block as a batch. */
class BlockBatches {
  readonly #at: Timestamp;
  readonly #all = new Batch();
  readonly #some = new Batch();
  readonly #rows = new KeyRows();

  constructor(at: Timestamp) {
    this.#at = at;
  }

  /** The rows from the cursor's key up to the row `end` of its block. */
  of(cursor: LayerCursor, end: number): RowBatch {
    const { part, block, first } = cursor;
    const { commit, lowestStamp, highestStamp } = part;
    const isEveryRowVisible =
      !block.hasRepeatedKeys &&
      block.commonFlags >= 0 &&
      (block.commonFlags & KIND_MASK) === RowKind.put &&
      newestOf(part) <= this.#at &&
      !hasCeiling(part) &&
      (commit === undefined || !affects(commit.discards, lowestStamp, highestStamp));
    const batch = isEveryRowVisible ? this.#all : this.#some;
    batch.reserve(end - first, isEveryRowVisible);
    batch.bytes = block.bytes;
    batch.isInPlace = true;
    batch.keyPrefix = block.prefix;
    batch.examined = end - first;
    batch.lastStart = block.offset(block.count + end - 1);
    batch.lastEnd = block.offset(block.count + end);
    if (isEveryRowVisible) {
      block.copyOffsets(first, end, batch.valueStarts);
      block.copyOffsets(block.count + first, block.count + end, batch.keyStarts);
      batch.count = end - first;
    } else this.#filter(cursor, end);
    return batch;
  }

  /** The last key is not one with continuations, so all values are in the block. */
  #filter(cursor: LayerCursor, end: number): void {
    const { part, block, blockNumber, first } = cursor;
    const position = { blockNumber, block, first, end, continuation: (number: number) => cursor.continuation(number) };
    const batch = this.#some;
    const rows = this.#rows;
    let count = 0;
    for (let i = first; i < end;) {
      const key = block.count + i;
      rows.count = 0;
      position.first = i;
      i = (block.hasRepeatedKeys ? block.edgeOfKey(i, 1) : i) + 1;
      position.end = i;
      rows.addVersionAt(this.#at, part, position);
      const row = rows.newest;
      if (row?.kind !== RowKind.put) continue;
      batch.keyStarts[count] = block.offset(key);
      batch.keyEnds[count] = block.offset(key + 1);
      batch.valueStarts[count] = row.start;
      batch.valueEnds[count++] = row.end;
    }
    batch.count = count;
  }
}
