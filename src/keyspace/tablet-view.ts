/**
 * Reads the versions of a tablet from its memtables and its committed segments. A view shows the current state or a
 * frozen one. Every read is one synchronous step.
 *
 * tablet-view/newest-wins. A read returns the newest version at its timestamp, whichever source has it. At equal
 *     timestamps the later write counts: a newer memtable before an older one, a memtable before a segment, and a
 *     segment of a higher level before one of a lower level.
 * tablet-view/markers-hide. A deletion hides the older versions of all sources, also below the horizon. So it is
 *     dropped only if no other segment may have an older version of its key.
 *
 * Example: a segment has a@10, the frozen memtable a@20, the live memtable a@30. A read at 25 finds nothing in the
 * live one that is old enough, and a@20 in the frozen one. No segment has a version after 20, so none is read.
 *
 * Example for tablet-view/markers-hide: a segment has a@5, the memtable deletes a at 10, and the horizon is 20. If the
 * checkpoint omitted the deletion, a read would return a@5.
 */
import { assert } from "../base/assert.ts";
import { Slab } from "../base/slab.ts";
import { TIMESTAMP_MAX, type Timestamp } from "../base/timestamp.ts";
import { containsKey, intersectRanges, isOneKey, type KeyRange } from "./key-range.ts";
import type { MemtableView } from "./memtable.ts";
import { RowKind } from "./runs/block.ts";
import { NO_DISCARDS } from "./runs/discards.ts";
import { hashKey } from "./runs/key-filter.ts";
import { clearedUpTo, type Manifest } from "./runs/manifest.ts";
import type { CursorRow } from "./runs/provisional-run.ts";
import { KeyRows } from "./runs/row-merge.ts";
import { newestOf, oldestOf, type SegmentList, type SegmentPart } from "./runs/segment-list.ts";
import { BLOCK_BYTES } from "./runs/segment-writer.ts";
import { type Retention, VersionMerge } from "./runs/version-merge.ts";
import { storeVersion } from "./stored-version.ts";
import {
  NO_VERSION,
  type ShortRows,
  type ShortScanOptions,
  type Version,
  type VersionReader,
  type VersionScanOptions,
} from "./tablet-state.ts";

/** `versions` reports progress after this many keys without a visible version. */
const SKIPPED_KEYS_MAX = 1_024;

/** A version as `versions` returns it. `stored` is flag and value (`stored-version.ts`). */
export interface VersionRow {
  readonly key: Uint8Array;
  readonly timestamp: Timestamp;
  readonly stored: Uint8Array;
}

export class TabletView implements VersionReader {
  readonly range: KeyRange;
  readonly horizon: Timestamp;
  /** The newest first. They have no keys outside `range`, and neither has the manifest. */
  readonly memtables: readonly MemtableView[];
  readonly manifest: Manifest;

  constructor(range: KeyRange, horizon: Timestamp, memtables: readonly MemtableView[], manifest: Manifest) {
    this.range = range;
    this.horizon = horizon;
    this.memtables = memtables;
    this.manifest = manifest;
  }

  get(key: Uint8Array, at: Timestamp): Version | undefined {
    this.#requireReadable(at);
    return this.#find(key, 0, at);
  }

  latest(key: Uint8Array, from?: Timestamp): Version | undefined {
    return this.#find(key, from === undefined || from === 0 ? 0 : from - 1, TIMESTAMP_MAX);
  }

  /** The newest version in (after, at]. */
  #find(key: Uint8Array, after: number, at: Timestamp): Version | undefined {
    assert(containsKey(this.range, key), "tablet-state/within-range: a key of another tablet");
    const hash = hashKey(key, 0, key.length);
    let best: Version | undefined;
    let bestAt = after;
    for (const { table, count } of this.memtables) {
      if (table.newest <= bestAt) continue;
      const version = table.versionAt(table.newestOf(table.keys.find(key, hash), count), at);
      if (table.timestamp(version) <= bestAt) continue;
      best = table.version(version);
      bestAt = best.timestamp;
    }
    const { committed } = this.manifest;
    const stored = committed.newest > bestAt ? lookUp(committed, key, hash, bestAt, at) : undefined;
    return this.#visible(key, stored ?? best);
  }

  *scan(
    range: KeyRange,
    { at, reverse = false, limit = Number.POSITIVE_INFINITY, withDeleted = false }: VersionScanOptions,
  ): Generator<readonly [key: Uint8Array, version: Version], void, undefined> {
    this.#requireReadable(at);
    let left = limit;
    if (left <= 0) return;
    const live = this.memtables[0];
    const countOf = (): number => (live === undefined ? 0 : Math.min(live.count, live.table.count));
    const count = countOf();
    const layers = this.manifest.committed.layersIn(range);
    for (const merge = new VersionMerge(this.memtables, layers, range, { reverse }); merge.next();) {
      const row = merge.rowAt(at);
      if (row?.kind !== RowKind.put && !withDeleted) continue;
      const key = merge.key();
      const version = this.#visible(key, row && versionOf(row)) ?? NO_VERSION;
      if (version.value === undefined && !withDeleted) continue;
      yield [key, version];
      if (--left <= 0) return;
      assert(countOf() === count, "a scan is consumed before anything is written");
    }
  }

  shortScan(range: KeyRange, options: ShortScanOptions): ShortRows | undefined {
    const { at, reverse, limit, valueOffset, gapKeysMax, bytesMax } = options;
    this.#requireReadable(at);
    const { committed, cleared } = this.manifest;
    const merge = new VersionMerge(this.memtables, committed.layersIn(range), range, { reverse, isShort: true });
    const rows: ShortRows = [];
    for (let gap = 0, bytes = 0; rows.length < limit && merge.next();) {
      const row = merge.rowAt(at);
      if (row?.kind !== RowKind.put || (cleared.length > 0 && !this.#visible(merge.key(), versionOf(row)))) {
        if (++gap > gapKeysMax) return undefined;
        continue;
      }
      if ((bytes += row.end - row.start) > bytesMax) return undefined;
      gap = 0;
      rows.push([merge.key(), row.bytes.subarray(row.start + valueOffset, row.end)]);
    }
    return rows;
  }

  changed(range: KeyRange, after: Timestamp, upTo: Timestamp, keysMax: number = Infinity): Uint8Array | undefined {
    this.#requireReadable(after); // so neither the horizon nor a cleared range hides one of these versions
    if (isOneKey(range))
      return containsKey(this.range, range.from) && this.#find(range.from, after, upTo) ? range.from : undefined;
    const { committed } = this.manifest;
    const memtables = this.memtables.filter(({ table }) => table.newest > after);
    if (memtables.length === 0 && committed.newest <= after) return undefined;
    const layers = (committed.newest > after ? committed.layersIn(range) : []).map((layer) =>
      layer.filter((part) => newestOf(part) > after && oldestOf(part) <= upTo),
    );
    let left = keysMax;
    for (const merge = new VersionMerge(memtables, layers, range, {}); merge.next();)
      if (left-- === 0 || (merge.rowAt(upTo)?.stamp ?? 0) > after) return merge.key();
    return undefined;
  }

  /**
   * All versions that a read at or above the horizon can see, in key order, the newest of a key first. Equal for equal
   * states, wherever the rows are and whatever garbage there is (tablet-state/logical-reads). An undefined element
   * means that much garbage was skipped, and that the caller should yield to the event loop.
   */
  *versions(requested: KeyRange): Generator<VersionRow | undefined, void, undefined> {
    const { merge, retention } = this.versionMerge(requested);
    for (let skipped = 0; merge.next();) {
      let key: Uint8Array | undefined;
      for (let row = merge.nextRetained(retention); row !== undefined; row = merge.nextRetained(retention)) {
        const { timestamp, value } = versionOf(row);
        yield { key: (key ??= merge.key()), timestamp, stored: storeVersion(value) };
      }
      if (key === undefined && ++skipped % SKIPPED_KEYS_MAX === 0) yield undefined;
    }
  }

  /** The rows of `versions` without an object for each: `merge.nextRetained(retention)` for each key. */
  versionMerge(requested: KeyRange): { readonly merge: VersionMerge; readonly retention: Retention } {
    const range = intersectRanges(requested, this.range) ?? { from: this.range.from, to: this.range.from };
    const { committed, cleared } = this.manifest;
    const merge = new VersionMerge(this.memtables, committed.layersIn(range), range, { isTransient: true });
    return { merge, retention: { horizon: this.horizon, cleared, others: [] } };
  }

  /** tablet-state/logical-reads: compaction may remove a deletion at or below the horizon, so it is no version. */
  #visible(key: Uint8Array, version: Version | undefined): Version | undefined {
    if (version === undefined || version.timestamp > this.horizon) return version;
    return version.value === undefined || version.timestamp <= clearedUpTo(this.manifest, key) ? undefined : version;
  }

  #requireReadable(at: Timestamp): void {
    assert(at >= this.horizon, "tablet-state/above-horizon: nothing is read below the horizon", at);
  }
}

function versionOf({ kind, stamp, bytes, start, end }: CursorRow): Version {
  const value = kind === RowKind.put ? bytes.subarray(start, end) : undefined;
  return { timestamp: stamp as Timestamp, value }; // committed rows have timestamps
}

/** For point reads, each of which ends before the next one begins. */
const found = new KeyRows();
const buffer = new Uint8Array(2 * BLOCK_BYTES);
let isBufferUsed = false;
/** The values that were found in `buffer`. */
const values = new Slab(8 * 1024);

function bufferOf(length: number): Uint8Array {
  if (isBufferUsed || length > buffer.length) return new Uint8Array(length);
  isBufferUsed = true;
  return buffer.subarray(0, length);
}

/** The newest version of `key` in (after, at]. */
function lookUp(segments: SegmentList, key: Uint8Array, hash: number, after: number, at: number): Version | undefined {
  const parts = segments.partsAt(key);
  found.count = 0;
  isBufferUsed = false;
  for (let i = 0; i < parts.length; i++) {
    const part = parts[i] as SegmentPart; // in range by the loop bound
    // A row of a newer part usually makes the others unnecessary.
    if (newestOf(part) <= after || newestOf(part) < (found.newest?.stamp ?? 0)) break;
    const { segment } = part;
    if (oldestOf(part) > at || !segment.mayHave(hash)) continue;
    const number = segment.blockOf(key);
    const block = segment.block(number, bufferOf);
    const first = block.lowerBound(key);
    if (first === block.count || block.compareKey(first, key) !== 0) continue;
    if (part.commit === undefined && block.stamp(first) + part.firstSequence <= Math.min(at, part.highestStamp)) {
      found.addStored(part, block, first, NO_DISCARDS);
      continue;
    }
    const end = (block.hasRepeatedKeys ? block.edgeOfKey(first, 1) : first) + 1;
    found.addVersionAt(at, part, { blockNumber: number, block, first, end, continuation: segment.block.bind(segment) });
  }
  const row = found.newest;
  if (row === undefined || row.stamp <= after) return undefined;
  const version = versionOf(row);
  if (!isBufferUsed || version.value === undefined) return version;
  // The next read overwrites the buffer.
  const value = values.allocate(version.value.length);
  value.set(version.value);
  return { timestamp: version.timestamp, value };
}
