/**
 * Reads the versions of a tablet from both of its sources: the entries (memtables and the engine's tree), and the
 * committed segments of its manifest. A tablet without segments does not use this view.
 *
 * layered-view/newest-wins. A read returns the newest version at its timestamp, whichever source has it. At equal
 *     timestamps an entry replaces the row of a segment.
 * layered-view/markers-hide. A deletion hides the older versions of all sources, also below the horizon. So the entries
 *     are read without a horizon, and it is applied here.
 *
 * Example for layered-view/markers-hide: a segment has a@5, an entry deletes a at 10, and the horizon is 20. If the
 * entries reported "no version", as they do for a deletion below the horizon, the read would return a@5.
 */
import { assert } from "../../base/assert.ts";
import { TIMESTAMP_MAX, TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { isOneKey, type KeyRange } from "../key-range.ts";
import { storeOlderVersion } from "../stored-version.ts";
import { NO_VERSION, type RowSpace, type Version, type VersionScanOptions } from "../tablet-state.ts";
import type { ContentView, VersionRow } from "../tablet-view.ts";
import { RowKind } from "./block.ts";
import { NO_DISCARDS } from "./discards.ts";
import type { Manifest } from "./manifest.ts";
import type { CursorRow } from "./provisional-run.ts";
import { KeyRows, RowMerge } from "./row-merge.ts";
import { newestOf, oldestOf, partAt, type SegmentList } from "./segment-list.ts";
import { clearedUpTo, VersionMerge } from "./version-merge.ts";

/** `versions` reports progress after this many keys without a visible version. */
const SKIPPED_KEYS_MAX = 1_024;

/** For point reads, each of which ends before the next one begins. */
const found = new KeyRows();

/** The rows of `key` in the parts that may have a version in (after, upTo]. Valid until the next call. */
function lookUp(segments: SegmentList, key: Uint8Array, after: number, upTo: number): KeyRows {
  found.count = 0;
  for (const layer of segments.layers) {
    const part = partAt(layer, key);
    if (part === undefined || newestOf(part) <= after || oldestOf(part) > upTo) continue;
    const block = part.segment.block(part.segment.blockOf(key));
    let row = block.lowerBound(key);
    if (row === block.count || block.compareKey(row, key) !== 0) continue;
    do found.addStored(part, block, row++, NO_DISCARDS);
    while (row < block.count && block.repeatsKey(row));
  }
  return found;
}

export const hasVersion = (segments: SegmentList, key: Uint8Array): boolean =>
  lookUp(segments, key, 0, TIMESTAMP_MAX).count > 0;

/** The newest of the rows with a timestamp up to `at`. */
export function rowAt({ rows, count }: KeyRows, at: number): CursorRow | undefined {
  for (let i = 0; i < count; i++) if ((rows[i] as CursorRow).stamp <= at) return rows[i]; // below `count`
  return undefined;
}

/** layered-view/newest-wins */
function newer(entry: Version | undefined, row: CursorRow | undefined): Version | undefined {
  if (row === undefined || (entry !== undefined && entry.timestamp >= row.stamp)) return entry;
  const value = row.kind === RowKind.put ? row.bytes.subarray(row.start, row.end) : undefined;
  return { timestamp: row.stamp as Timestamp, value }; // committed rows have timestamps
}

export class LayeredView implements ContentView {
  readonly range: KeyRange;
  readonly horizon: Timestamp;
  readonly #entries: ContentView;
  readonly #manifest: Manifest;

  constructor(entries: ContentView, manifest: Manifest, horizon: Timestamp) {
    assert(entries.horizon === TIMESTAMP_ZERO, "layered-view/markers-hide: the entries are read without a horizon");
    this.range = entries.range;
    this.horizon = horizon;
    this.#entries = entries;
    this.#manifest = manifest;
  }

  get(key: Uint8Array, at: Timestamp): Version | undefined {
    this.#requireReadable(at);
    const entry = this.#entries.get(key, at);
    const rows = lookUp(this.#manifest.committed, key, entry?.timestamp ?? 0, at);
    return this.#visible(key, newer(entry, rowAt(rows, at)));
  }

  latest(key: Uint8Array, from?: Timestamp): Version | undefined {
    if (from === undefined) return this.get(key, TIMESTAMP_MAX);
    const entry = this.#entries.latest(key, from);
    const rows = lookUp(this.#manifest.committed, key, Math.max(entry?.timestamp ?? 0, from - 1), TIMESTAMP_MAX);
    const version = newer(entry, rowAt(rows, TIMESTAMP_MAX));
    // An older one need not be the newest, because sources were skipped.
    return version !== undefined && version.timestamp >= from ? this.#visible(key, version) : undefined;
  }

  *scan(
    range: KeyRange,
    { at, reverse = false, limit = Number.POSITIVE_INFINITY, withDeleted = false }: VersionScanOptions,
  ): Generator<readonly [key: Uint8Array, version: Version], void, undefined> {
    this.#requireReadable(at);
    let left = limit;
    if (left <= 0) return;
    const stored = new RowMerge(this.#manifest.committed.layersIn(range), range, { reverse });
    const entries = this.#entries.scan(range, { at, reverse, withDeleted: true })[Symbol.iterator]();
    try {
      for (let next = entries.next(); stored.isValid || next.done !== true; ) {
        const order = next.done === true ? -1 : stored.isValid ? stored.compareWith(next.value[0]) : 1;
        const entry = order >= 0 && next.done !== true ? next.value : undefined;
        const key = entry?.[0] ?? stored.key();
        const version = this.#visible(key, newer(entry?.[1], order <= 0 ? rowAt(stored, at) : undefined)) ?? NO_VERSION;
        if (version.value !== undefined || withDeleted) {
          yield [key, version];
          if (--left <= 0) return;
        }
        if (order <= 0) stored.next();
        if (order >= 0) next = entries.next();
      }
    } finally {
      entries.return?.();
    }
  }

  changed(range: KeyRange, after: Timestamp, upTo: Timestamp, keysMax: number = Infinity): Uint8Array | undefined {
    this.#requireReadable(after); // so cleared ranges hide none of these versions
    const entry = this.#entries.changed(range, after, upTo, keysMax);
    const { committed } = this.#manifest;
    const hasChanged = (rows: KeyRows): boolean => (rowAt(rows, upTo)?.stamp ?? 0) > after;
    if (isOneKey(range)) return entry ?? (hasChanged(lookUp(committed, range.from, after, upTo)) ? range.from : entry);
    const before = entry === undefined ? range : { from: range.from, to: entry };
    const layers = committed
      .layersIn(before)
      .map((layer) => layer.filter((part) => newestOf(part) > after && oldestOf(part) <= upTo));
    let left = keysMax;
    for (const stored = new RowMerge(layers, before, { isTransient: true }); stored.isValid; stored.next())
      if (left-- === 0 || hasChanged(stored)) return stored.key();
    return entry;
  }

  row(space: RowSpace, key: Uint8Array): Uint8Array | undefined {
    return this.#entries.row(space, key);
  }

  rows(space: RowSpace, range?: KeyRange): Iterable<readonly [key: Uint8Array, bytes: Uint8Array]> {
    return this.#entries.rows(space, range);
  }

  *versions(range: KeyRange): Generator<VersionRow | undefined, void, undefined> {
    const merge = new VersionMerge({ entries: this.#entries, manifest: this.#manifest, horizon: this.horizon, range });
    try {
      for (let skipped = 0; merge.next(); ) {
        if (merge.count === 0) {
          if (++skipped % SKIPPED_KEYS_MAX === 0) yield undefined;
          continue;
        }
        const key = merge.key();
        for (let i = 0; i < merge.count; i++) {
          const { kind, stamp, bytes, start, end } = merge.rows[i] as CursorRow; // below `count`
          const stored = storeOlderVersion(kind === RowKind.put ? bytes.subarray(start, end) : undefined);
          yield { key, timestamp: stamp as Timestamp, stored }; // committed rows have timestamps
        }
      }
    } finally {
      merge.close();
    }
  }

  #visible(key: Uint8Array, version: Version | undefined): Version | undefined {
    if (version === undefined || version.timestamp > this.horizon) return version;
    return version.value === undefined || version.timestamp <= clearedUpTo(this.#manifest, key) ? undefined : version;
  }

  #requireReadable(at: Timestamp): void {
    assert(at >= this.horizon, "tablet-state/above-horizon: no segment is read below the horizon");
  }
}
