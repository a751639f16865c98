/**
 * Merges layers of segments: visits their keys in order, each with its rows from all layers. The rows of a committed
 * run appear as versions, so readers need not know about runs.
 */
import { assert } from "../../base/assert.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { Slab } from "../../base/slab.ts";
import { EVERY_KEY, isEmptyRange, type KeyRange } from "../key-range.ts";
import { type Block, KIND_BITS, KIND_MASK, RowKind } from "./block.ts";
import { type Discards, includes, NO_DISCARDS } from "./discards.ts";
import { type CursorOptions, compareKeys, type KeyPosition, LayerCursor } from "./layer-cursor.ts";
import type { CursorRow, KeyCursor } from "./provisional-run.ts";
import type { Segment } from "./segment.ts";
import { type Layer, newestOf, oldestOf, partsOf, SegmentList, type SegmentPart } from "./segment-list.ts";
import { copy } from "./segment-writer.ts";

class MergedRow implements CursorRow {
  kind: RowKind = RowKind.put;
  tag = 0;
  stamp = 0;
  /** Decides between rows with equal stamps: the highest one counts. */
  rank = 0;
  bytes: Uint8Array = EMPTY_BYTES;
  start = 0;
  end = 0;
}

/** The rows of one key, in descending order of their stamps and with one row per stamp. It reuses its objects. */
export class KeyRows {
  readonly rows: MergedRow[] = [];
  count = 0;

  get newest(): MergedRow | undefined {
    return this.count === 0 ? undefined : this.rows[0];
  }

  /** Returns the object to fill, or undefined if a row with the same stamp takes precedence. */
  insert(stamp: number, rank: number): MergedRow | undefined {
    const { rows, count } = this;
    let at = count;
    while (at > 0 && (rows[at - 1] as MergedRow).stamp <= stamp) at--; // below `count`; also below
    let row = rows[at] as MergedRow;
    if (at < count && row.stamp === stamp) {
      if (row.rank >= rank) return undefined;
    } else {
      row = rows[count] ?? new MergedRow();
      for (let i = count; i > at; i--) rows[i] = rows[i - 1] as MergedRow;
      rows[at] = row;
      this.count = count + 1;
    }
    row.stamp = stamp;
    row.rank = rank;
    return row;
  }

  /** Adds the newest version up to `at` that a committed part has of a key. */
  addVersionAt(at: number, part: SegmentPart, position: KeyPosition): void {
    if (oldestOf(part) > at) return;
    const { block, first, end, blockNumber } = position;
    if (part.commit !== undefined) {
      for (let i = first; i < end; i++) this.addStored(part, block, i, NO_DISCARDS);
      return;
    }
    const stamp = Math.min(at, part.highestStamp) - part.firstSequence; // tablet-fork/ceiling
    const row = block.firstUpTo(first, end, stamp);
    if (row < end) return this.addStored(part, block, row, NO_DISCARDS);
    if (end < block.count) return;
    const { segment } = part;
    const last = segment.endOfChain(blockNumber) - 1;
    for (
      let number = Math.max(segment.continuationAbove(blockNumber, stamp), blockNumber + 1);
      number <= last;
      number++
    ) {
      const older = position.continuation(number);
      const found = older.firstUpTo(0, older.count, stamp);
      if (found < older.count) return this.addStored(part, older, found, NO_DISCARDS);
    }
  }

  /** Adds a row of a block. `discards` are those of an open run; a committed part has its own. */
  addStored(part: SegmentPart, block: Block, index: number, discards: Discards): void {
    const { commit } = part;
    const { removed, demoted } = commit?.discards ?? discards;
    const sequence = block.stamp(index) + part.firstSequence;
    if (removed.length > 0 && includes(removed, sequence)) return;
    const isDemoted = demoted.length > 0 && includes(demoted, sequence);
    const flags = block.flags(index);
    const kind = isDemoted ? RowKind.lock : ((flags & KIND_MASK) as RowKind); // as it was written
    if (commit !== undefined && kind === RowKind.lock) return;
    // manifest/levels, provisional-run/last-write
    const row = commit === undefined ? this.insert(sequence, part.level) : this.insert(commit.at, sequence);
    if (row === undefined) return;
    row.kind = kind;
    row.tag = flags >>> KIND_BITS;
    row.bytes = block.bytes;
    row.start = block.offset(index);
    row.end = isDemoted ? row.start : block.offset(index + 1);
  }
}

/** The newest of the rows with a timestamp up to `at`. */
export function rowAt({ rows, count }: KeyRows, at: number): CursorRow | undefined {
  for (let i = 0; i < count; i++) if ((rows[i] as CursorRow).stamp <= at) return rows[i]; // below `count`
  return undefined;
}

/** Copied keys are short-lived. */
const keys = new Slab(8 * 1024);

function copyKey(bytes: Uint8Array, length: number): Uint8Array {
  const key = keys.allocate(length);
  copy(bytes, 0, length, key, 0);
  return key;
}

/** More rows of one key are merged, because inserting takes quadratic time. A run has one for each write of the key. */
const INSERTED_ROWS_MAX = 8;

export interface MergeOptions extends CursorOptions {
  readonly discards?: Discards | undefined;
  /** `rows` stays empty, and the caller uses `addVersionsAt`. Segments with continuations need this. */
  readonly isLazy?: boolean;
}

export class RowMerge extends KeyRows implements KeyCursor {
  isValid = false;
  keyBytes: Uint8Array = EMPTY_BYTES;
  keyLength = 0;
  /** The cursors that are not exhausted, in the order of their keys. */
  active: LayerCursor[] = [];
  /** How many of them are at the current key. */
  tied = 0;
  readonly #all: readonly LayerCursor[];
  readonly #direction: number;
  readonly #discards: Discards;
  readonly #isLazy: boolean;

  /** All parts of `layers` overlap `range`. */
  constructor(layers: readonly Layer[], range: KeyRange, options: MergeOptions = {}) {
    super();
    this.#all = isEmptyRange(range) ? [] : layers.map((layer) => new LayerCursor(layer, range, options));
    this.#direction = options.reverse === true ? -1 : 1;
    this.#discards = options.discards ?? NO_DISCARDS;
    this.#isLazy = options.isLazy === true;
    this.#sort();
  }

  key(): Uint8Array {
    return copyKey(this.keyBytes, this.keyLength);
  }

  /** Compares the current key with `key`, in the direction of the cursor. */
  compareWith(key: Uint8Array): number {
    return this.#direction * compareKeys(this.keyBytes, this.keyLength, key, key.length);
  }

  /** Adds to `rows` the newest version up to `at` that each layer has of the key, unless `rows` has a newer one. */
  addVersionsAt(at: number, rows: KeyRows): void {
    for (let i = 0; i < this.tied; i++) {
      const cursor = this.active[i] as LayerCursor; // below `tied`
      if (rows.count === 0 || newestOf(cursor.part) >= (rows.newest?.stamp ?? 0))
        rows.addVersionAt(at, cursor.part, cursor);
    }
  }

  /** The size of the key's versions in continuations. */
  get continuedBytes(): number {
    let bytes = 0;
    for (let i = 0; i < this.tied; i++) {
      const { part, block, blockNumber, end } = this.active[i] as LayerCursor; // below `tied`
      if (end === block.count) bytes += part.segment.continuedBytes(blockNumber);
    }
    return bytes;
  }

  next(): void {
    for (let i = this.tied - 1; i >= 0; i--) {
      (this.active[i] as LayerCursor).next(); // below `tied`
      this.#sink(i);
    }
    this.#gather();
  }

  /** Moves the first cursor to `row` of its block. No other cursor may have a key before that row. */
  skipTo(row: number): void {
    this.active[0]?.moveTo(row);
    this.#sink(0);
    this.#gather();
  }

  seek(key: Uint8Array): void {
    assert(this.#direction > 0, "a reverse cursor does not seek");
    for (const cursor of this.#all) cursor.seek(key);
    this.#sort();
  }

  #sort(): void {
    this.active = [...this.#all];
    for (let i = this.active.length - 1; i >= 0; i--) this.#sink(i);
    this.#gather();
  }

  /** Moves a cursor to its position among the later ones, which are in order. */
  #sink(from: number): void {
    const { active } = this;
    const cursor = active[from] as LayerCursor; // the callers pass positions of cursors; also below
    if (!cursor.isValid) {
      active.splice(from, 1);
      return;
    }
    const direction = this.#direction;
    let at = from;
    for (; at + 1 < active.length; at++) {
      const other = active[at + 1] as LayerCursor;
      if (direction * compareKeys(cursor.keyBytes, cursor.keyLength, other.keyBytes, other.keyLength) <= 0) break;
      active[at] = other;
    }
    active[at] = cursor;
  }

  #gather(): void {
    const { active } = this;
    this.count = 0;
    this.tied = 0;
    this.isValid = active.length > 0;
    if (!this.isValid) return;
    const { keyBytes, keyLength } = active[0] as LayerCursor;
    this.keyBytes = keyBytes;
    this.keyLength = keyLength;
    let hasMany = false;
    for (const cursor of active) {
      if (this.tied > 0 && compareKeys(keyBytes, keyLength, cursor.keyBytes, cursor.keyLength) !== 0) break;
      this.tied++;
      if (this.#isLazy) continue;
      const { part, block, first, end } = cursor;
      assert(end < block.count || !part.segment.hasContinuations, "all rows of the key are in its block");
      hasMany ||= this.count + end - first > INSERTED_ROWS_MAX;
      if (!hasMany) for (let i = first; i < end; i++) this.addStored(part, block, i, this.#discards);
    }
    if (hasMany) this.#gatherInOrder();
  }

  /** Adds the rows of the key in descending order of their stamps, so that no insertion moves other rows. */
  #gatherInOrder(): void {
    const heads = this.active.slice(0, this.tied).map(({ part, block, first, end }) => {
      return { part, block, row: first, end, stamp: part.firstSequence + block.stamp(first) };
    });
    this.count = 0;
    for (;;) {
      let next = heads[0];
      if (next === undefined) return;
      for (const head of heads) if (head.stamp > next.stamp) next = head;
      const { part, block } = next;
      this.addStored(part, block, next.row++, this.#discards);
      if (next.row < next.end) next.stamp = part.firstSequence + block.stamp(next.row);
      else heads.splice(heads.indexOf(next), 1);
    }
  }
}

/** A cursor over one segment, for example from `openSegment`. The rows have their stamps as they were written. */
export function segmentCursor(segment: Segment, range: KeyRange = EVERY_KEY, reverse = false): KeyCursor {
  const parts = partsOf(segment, range, { firstSequence: 0, level: 0, commit: undefined });
  return new RowMerge(new SegmentList(parts).layers, range, { reverse });
}
