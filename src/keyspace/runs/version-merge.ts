/**
 * Visits the keys of a range in memtables and committed segments. The versions of a key are read one at a time, because
 * those of a hot key may not fit in memory.
 */
import { compareBytes, EMPTY_BYTES } from "../../base/bytes.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { isEmptyRange, type KeyRange } from "../key-range.ts";
import { MemtableCursor, type MemtableView } from "../memtable.ts";
import { RowKind } from "./block.ts";
import type { CursorOptions } from "./layer-cursor.ts";
import { clearedUpTo, type Manifest } from "./manifest.ts";
import type { CursorRow } from "./provisional-run.ts";
import { KeyRows, RowMerge } from "./row-merge.ts";
import { type Layer, oldestOf, partAt } from "./segment-list.ts";

/** tablet-view/newest-wins: above the levels of all segments. */
const MEMTABLE_RANK = Number.MAX_SAFE_INTEGER;

/** Decides which versions are garbage. */
export interface Retention extends Pick<Manifest, "cleared"> {
  readonly horizon: Timestamp;
  /** The committed parts that are not merged (tablet-view/markers-hide). */
  readonly others: readonly Layer[];
}

export class VersionMerge {
  /** The key is the first `keyLength` bytes. */
  keyBytes: Uint8Array = EMPTY_BYTES;
  keyLength = 0;
  readonly stored: RowMerge;
  /** The newest first. */
  readonly #cursors: MemtableCursor[] = [];
  readonly #direction: number;
  readonly #rows = new KeyRows();
  /** The sources at the current key: the segments, and a bit for each cursor. */
  #isStored = false;
  #cursorBits = 0;
  /** `nextRetained` continues at this timestamp. 0: the rest is garbage. */
  #upTo = 0;

  /** `memtables`: the newest first. All parts of `layers` overlap `range`. */
  constructor(memtables: readonly MemtableView[], layers: readonly Layer[], range: KeyRange, options: CursorOptions) {
    const { reverse = false, isTransient = false, isShort = false } = options;
    this.#direction = reverse ? -1 : 1;
    this.stored = new RowMerge(layers, range, { reverse, isTransient, isShort, isLazy: true });
    if (isEmptyRange(range)) return;
    for (const view of memtables)
      if (view.table.count > 0) this.#cursors.push(new MemtableCursor(view, range, reverse));
  }

  /** The key, in bytes that never change. */
  key(): Uint8Array {
    return this.#cursorBits === 0 ? this.stored.key() : this.keyBytes;
  }

  /** Moves to the next key, initially to the first. False: there is none. */
  next(): boolean {
    const { stored } = this;
    const cursors = this.#cursors;
    if (this.#isStored) stored.next();
    let key: Uint8Array | undefined;
    let bits = 0;
    for (let i = 0; i < cursors.length; i++) {
      const cursor = cursors[i] as MemtableCursor; // in range by the loop bound
      if ((this.#cursorBits & (1 << i)) !== 0) cursor.next();
      if (cursor.key === undefined) continue;
      const order = key === undefined ? -1 : this.#direction * compareBytes(cursor.key, key);
      if (order > 0) continue;
      key = cursor.key;
      bits = (order < 0 ? 0 : bits) | (1 << i);
    }
    const order = !stored.isValid ? 1 : key === undefined ? -1 : stored.compareWith(key);
    this.#isStored = order <= 0;
    this.#cursorBits = order < 0 ? 0 : bits;
    this.#upTo = Number.POSITIVE_INFINITY;
    if (order >= 0 && key === undefined) return false;
    this.keyBytes = order < 0 || key === undefined ? stored.keyBytes : key;
    this.keyLength = order < 0 ? stored.keyLength : this.keyBytes.length;
    return true;
  }

  /** The newest version of the key with a timestamp ≤ `at`. It is valid until the next call. */
  rowAt(at: number): CursorRow | undefined {
    const rows = this.#rows;
    rows.count = 0;
    for (let i = 0, bits = this.#cursorBits; bits !== 0; i++, bits >>= 1) {
      if ((bits & 1) === 0) continue;
      const { table, newest } = this.#cursors[i] as MemtableCursor; // it has a bit
      const version = table.versionAt(newest, at);
      if (version !== 0) table.addTo(rows, version, MEMTABLE_RANK - i);
    }
    if (this.#isStored) this.stored.addVersionsAt(at, rows);
    return rows.newest;
  }

  /** The key's next version that is not garbage, the newest first: those above the horizon, and one after them. */
  nextRetained(retention: Retention): CursorRow | undefined {
    const row = this.#upTo > 0 ? this.rowAt(this.#upTo) : undefined;
    this.#upTo = row === undefined || row.stamp <= retention.horizon ? 0 : row.stamp - 1;
    if (row === undefined || row.stamp > retention.horizon) return row;
    if (row.kind === RowKind.put && retention.cleared.length === 0) return row;
    const key = this.keyBytes.subarray(0, this.keyLength);
    if (row.stamp <= clearedUpTo(retention, key)) return undefined;
    return row.kind === RowKind.put || mayHide(retention.others, key, row.stamp) ? row : undefined;
  }
}

/** tablet-view/markers-hide */
function mayHide(layers: readonly Layer[], key: Uint8Array, stamp: number): boolean {
  for (const layer of layers) {
    const part = partAt(layer, key);
    if (part !== undefined && oldestOf(part) <= stamp) return true;
  }
  return false;
}
