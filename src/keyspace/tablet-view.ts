/**
 * Reads a piece of a tablet: the memtables, the newest first, and then the engine. A view shows the current state or a
 * frozen one. Every read is one synchronous step.
 *
 * tablet-view/newest-in-engine. A key that has older versions in the engine has a newest version there too.
 * tablet-view/newer-replaces. A version in a newer memtable replaces one with the same timestamp in an older memtable
 *     or in the engine.
 * tablet-view/cached-intents. The intents that the engine has when a view first reads them are valid for this view:
 *     what a checkpoint writes later is in the view's memtables, and there is a new view before these are dropped. The
 *     engine has only those that were unresolved at a checkpoint, so they usually fit in memory and need no lookup.
 *     Of records and rejections the view caches only that there are none.
 * tablet-view/cached-newest. A key's newest version in the engine can be cached for the lifetime of the view, for the
 *     same reason. A transaction accesses a key when it reads it, when it locks it, when its commit is validated and
 *     when it is applied; only the first time is a lookup in the engine.
 *
 * Example: the engine has a@10, the frozen memtable a@20, the live memtable a@30. A read at 25 finds nothing in the
 * live one that is old enough and then a@20 in the frozen one. The engine has nothing later than 10
 * (memtable/newest-below), so the read ends without a lookup there.
 */
import { assert } from "../base/assert.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import { cachedLatin1 } from "../base/latin1-cache.ts";
import { Slab } from "../base/slab.ts";
import { TIMESTAMP_MAX, TIMESTAMP_ZERO, type Timestamp } from "../base/timestamp.ts";
import type { EngineReader } from "../storage/engine/engine.ts";
import { containsKey, EVERY_KEY, isEmptyRange, isOneKey, type KeyRange } from "./key-range.ts";
import { type MemtableView, type RowEntry, rowsOf } from "./memtable.ts";
import { type LayerCursor, SortedLayer } from "./sorted-layer.ts";
import { LOOKUP_COST, SCAN_COST, StoredGaps } from "./stored-gaps.ts";
import { olderKeyOf, olderTimestampOf, type TabletKeys } from "./stored-keys.ts";
import { isOlderDeletion, olderVersionOf, timestampOf, versionOf, withoutTimestamp } from "./stored-version.ts";
import {
  NO_VERSION,
  type RowSpace,
  type Version,
  type VersionReader,
  type VersionScanOptions,
} from "./tablet-state.ts";
import { type VersionEntry, versionAt } from "./version-chain.ts";

/** tablet-view/cached-newest: the maximum number of cached newest versions, and the maximum size of each. */
const LOOKUPS_MAX = 1_024;
const LOOKUP_BYTES_MAX = 512;
const LOOKUP_BLOCK_BYTES = 8 * LOOKUP_BYTES_MAX;
/** tablet-view/cached-intents: their maximum total size. */
const CACHED_INTENT_BYTES_MAX = 32 * 1024;

export interface TabletViewOptions {
  readonly range: KeyRange;
  readonly horizon: Timestamp;
  /** Newest first; at least one. */
  readonly layers: readonly MemtableView[];
  readonly engine: EngineReader;
  readonly keys: TabletKeys;
  readonly latin1: (bytes: Uint8Array) => string;
}

/** A key and its versions in the layers and in the engine. Valid until the next one is read. */
interface Group {
  key: Uint8Array;
  /** The key's newest version in each layer, in the order of the layers. */
  readonly entries: (VersionEntry | undefined)[];
  /** The key's newest version in the engine. */
  stored: Uint8Array | undefined;
}

/** Where the rows of one space are: in `layers`, the newest first, and possibly in the engine. */
interface RowSources {
  readonly layers: readonly SortedLayer<RowEntry>[];
  readonly needsEngine: boolean;
}

/** A version as `versions` returns it. `stored` is flag and value, without the timestamp. */
export interface VersionRow {
  readonly key: Uint8Array;
  readonly timestamp: Timestamp;
  readonly stored: Uint8Array;
}

/** The read interface of a tablet, for requests, statistics and snapshots. */
export interface ContentView extends VersionReader {
  readonly range: KeyRange;
  readonly horizon: Timestamp;
  row(space: RowSpace, key: Uint8Array): Uint8Array | undefined;
  rows(space: RowSpace, range?: KeyRange): Iterable<readonly [key: Uint8Array, bytes: Uint8Array]>;
  /**
   * All versions that a read at or above the horizon can see, in key order, the newest of a key first. Equal for equal
   * states, wherever the rows are and whatever garbage there is (tablet-state/logical-reads). An undefined element
   * means that much garbage was skipped, and that the caller should yield to the event loop.
   */
  versions(range: KeyRange): Iterable<VersionRow | undefined>;
}

export class TabletView implements ContentView {
  readonly range: KeyRange;
  readonly horizon: Timestamp;
  readonly #layers: readonly MemtableView[];
  readonly #engine: EngineReader;
  readonly #keys: TabletKeys;
  readonly #latin1: (bytes: Uint8Array) => string;
  readonly #from: string;
  readonly #to: string | undefined;
  /** No version in the engine is later. */
  readonly #newestStored: Timestamp;
  /** Undefined: not loaded yet. */
  readonly #sources: Record<RowSpace, RowSources | undefined> = {
    intent: undefined,
    record: undefined,
    rejection: undefined,
  };
  /** tablet-view/cached-newest: cached newest versions by key name; undefined: the engine has none. */
  readonly #lookups = new Map<string, Uint8Array | undefined>();
  /** Holds their bytes. A value from the engine shares its block with the rows of scans, and would retain it. */
  #lookupSlab: Slab | undefined;
  readonly #gaps: StoredGaps;

  constructor({ range, horizon, layers, engine, keys, latin1 }: TabletViewOptions) {
    this.range = range;
    this.horizon = horizon;
    this.#layers = layers;
    this.#engine = engine;
    this.#keys = keys;
    this.#latin1 = latin1;
    this.#from = latin1(range.from);
    this.#to = range.to === undefined ? undefined : latin1(range.to);
    this.#newestStored = layers.at(-1)?.newestBelow ?? TIMESTAMP_ZERO;
    this.#gaps = new StoredGaps({ range, engine, keys, latin1 });
  }

  /** The key's name in the memtables. Asserts that the key is this tablet's (tablet-state/within-range). */
  nameOf(key: Uint8Array): string {
    const name = cachedLatin1(key, this.#latin1);
    assert(
      name >= this.#from && (this.#to === undefined || name < this.#to),
      "tablet-state/within-range: a key of another tablet",
    );
    return name;
  }

  #requireReadable(at: Timestamp): void {
    const { horizon } = this;
    assert(at >= horizon, "tablet-state/above-horizon: nothing is read below the horizon", { at, horizon });
  }

  get(key: Uint8Array, at: Timestamp): Version | undefined {
    this.#requireReadable(at);
    const name = this.nameOf(key);
    let best: VersionEntry | undefined;
    for (const layer of this.#layers) {
      const entry = versionAt(layer.versions.get(name), at);
      if (entry !== undefined && (best === undefined || entry.timestamp > best.timestamp)) best = entry;
      if (best !== undefined && best.timestamp >= layer.newestBelow) return this.#decode(best.stored, best.timestamp);
    }
    return this.#choose(key, best, this.#storedOf(key, name), at);
  }

  /** tablet-view/cached-newest */
  #storedOf(key: Uint8Array, name: string): Uint8Array | undefined {
    if (this.#newestStored === TIMESTAMP_ZERO || this.#gaps.hasKey(name)) return undefined;
    const cached = this.#lookups.get(name);
    if (cached !== undefined || this.#lookups.has(name)) return cached;
    let stored = this.#engine.get(this.#keys.newestLookup(key));
    if (stored === undefined) this.#gaps.missed(key, LOOKUP_COST);
    else if (stored.length > LOOKUP_BYTES_MAX) return stored;
    else {
      const copy = (this.#lookupSlab ??= new Slab(LOOKUP_BLOCK_BYTES)).allocate(stored.length);
      copy.set(stored);
      stored = copy;
    }
    if (this.#lookups.size >= LOOKUPS_MAX) this.#lookups.clear();
    this.#lookups.set(name, stored);
    return stored;
  }

  latest(key: Uint8Array, from?: Timestamp): Version | undefined {
    return from === undefined || this.#mayHave(key, from) ? this.get(key, TIMESTAMP_MAX) : undefined;
  }

  /** False: the key has no version from `from` on. It needs no lookup in the engine. */
  #mayHave(key: Uint8Array, from: Timestamp): boolean {
    if (this.#newestStored >= from) return true;
    for (const { newest, versions } of this.#layers) {
      if (newest >= from && versions.get(cachedLatin1(key, this.#latin1)) !== undefined) return true;
    }
    return false;
  }

  *scan(
    range: KeyRange,
    { at, reverse = false, limit = Number.POSITIVE_INFINITY, withDeleted = false }: VersionScanOptions,
  ): Generator<readonly [key: Uint8Array, version: Version], void, undefined> {
    this.#requireReadable(at);
    let left = limit;
    if (left <= 0) return;
    for (const group of this.#walk(range, reverse, "outside-gaps")) {
      const { key, entries, stored } = group;
      let best: VersionEntry | undefined;
      for (const newest of entries) {
        const entry = versionAt(newest, at);
        if (entry !== undefined && (best === undefined || entry.timestamp > best.timestamp)) best = entry;
      }
      const version = this.#choose(key, best, stored, at) ?? NO_VERSION;
      if (version.value === undefined && !withDeleted) continue;
      yield [key, version];
      if (--left <= 0) return;
    }
  }

  changed(range: KeyRange, after: Timestamp, upTo: Timestamp, keysMax: number = Infinity): Uint8Array | undefined {
    this.#requireReadable(after);
    const isStored = this.#newestStored > after;
    if (!isStored && this.#layers.every(({ newest }) => newest <= after)) return undefined;
    if (isOneKey(range)) {
      if (upTo <= after || this.#within(range) === undefined) return undefined;
      const version = this.get(range.from, upTo);
      return version !== undefined && version.timestamp > after ? range.from : undefined;
    }
    let left = keysMax;
    for (const { key, entries, stored } of this.#walk(range, false, isStored ? "outside-gaps" : "none")) {
      if (left-- === 0) return key;
      for (const newest of entries) {
        const entry = versionAt(newest, upTo);
        if (entry !== undefined && entry.timestamp > after) return key;
      }
      if (stored === undefined || timestampOf(stored) <= after) continue;
      if (timestampOf(stored) <= upTo) return key;
      const older = this.#olderAt(key, upTo);
      if (older !== undefined && older.timestamp > after) return key;
    }
    return undefined;
  }

  row(space: RowSpace, key: Uint8Array): Uint8Array | undefined {
    const sources = this.#sourcesOf(space);
    if (isEmpty(sources) && containsKey(this.range, key)) return undefined;
    const name = space === "intent" ? this.nameOf(key) : this.#latin1(key);
    for (const layer of sources.layers) {
      const entry = layer.get(name);
      if (entry !== undefined) return entry.bytes;
    }
    return sources.needsEngine ? this.#engine.get(this.#keys.row(space, key)) : undefined;
  }

  #sourcesOf(space: RowSpace): RowSources {
    return (this.#sources[space] ??= this.#loadSources(space));
  }

  /** tablet-view/cached-intents */
  #loadSources(space: RowSpace): RowSources {
    const layers = this.#layers.map((layer) => rowsOf(layer, space));
    const span = this.#keys.rowSpan(space, space === "intent" ? this.range : EVERY_KEY);
    const cached = new SortedLayer<RowEntry>();
    let bytesLeft = space === "intent" ? CACHED_INTENT_BYTES_MAX : 0;
    try {
      for (const [stored, bytes] of this.#engine.range(span)) {
        bytesLeft -= stored.length + bytes.length;
        if (bytesLeft < 0) return { layers, needsEngine: true };
        const key = this.#keys.nameOf(space, stored);
        cached.put({ name: this.#latin1(key), key, bytes });
      }
    } catch (error) {
      if (!hasCode(error, "DATA_CORRUPT")) throw error;
      return { layers, needsEngine: true }; // other keys remain readable
    }
    return { layers: cached.count === 0 ? layers : [...layers, cached], needsEngine: false };
  }

  rows(space: RowSpace, range: KeyRange = EVERY_KEY): Iterable<readonly [key: Uint8Array, bytes: Uint8Array]> {
    const sources = this.#sourcesOf(space);
    return isEmpty(sources) ? [] : this.#rows(space, range, sources);
  }

  *#rows(
    space: RowSpace,
    range: KeyRange,
    { layers, needsEngine }: RowSources,
  ): Generator<readonly [key: Uint8Array, bytes: Uint8Array], void, undefined> {
    const bounds = space === "intent" ? this.#within(range) : { range, ...this.#names(range) };
    if (bounds === undefined || isEmptyRange(bounds.range)) return;
    const cursors = layers.map((layer) => layer.cursor(bounds.from, bounds.to));
    const assertUnchanged = this.#writeGuard();
    const engine = needsEngine ? this.#engine.range(this.#keys.rowSpan(space, bounds.range)) : [];
    const stored = engine[Symbol.iterator]();
    let next = stored.next();
    try {
      for (;;) {
        const key = next.done === true ? undefined : this.#keys.nameOf(space, next.value[0]);
        const name = key === undefined ? undefined : this.#latin1(key);
        const first = leastName(cursors, name);
        if (first === undefined) return;
        const entry = advancePast(cursors, first);
        const bytes = name === first && next.done !== true ? next.value[1] : undefined;
        if (name === first) next = stored.next();
        if (entry === undefined) {
          if (key !== undefined && bytes !== undefined) yield [key, bytes];
        } else if (entry.bytes !== undefined) yield [entry.key, entry.bytes];
        assertUnchanged();
      }
    } finally {
      stored.return?.();
    }
  }

  *versions(range: KeyRange): Generator<VersionRow, void, undefined> {
    const bounds = this.#within(range);
    if (bounds === undefined) return;
    const history = this.#engine.range(this.#keys.olderSpan(bounds.range))[Symbol.iterator]();
    try {
      const nextOlder = (): (VersionRow & { readonly name: string }) | undefined => {
        const next = history.next();
        if (next.done === true) return undefined;
        const { key, timestamp } = olderKeyOf(next.value[0]);
        return { key, timestamp, stored: next.value[1], name: this.#latin1(key) };
      };
      let older = nextOlder();
      for (const { key, entries, stored } of this.#walk(bounds.range, false, "all")) {
        const name = this.#latin1(key);
        if (older !== undefined && (older.name < name || (older.name === name && stored === undefined))) throw orphan();
        const newer = newerVersions(entries, stored);
        // The engine's older versions are merged one at a time, because those of one key may not fit in memory.
        for (let isHidden = false; ; ) {
          const own = older?.name === name ? older : undefined;
          const last = newer.at(-1);
          const isOlderNext = last === undefined || (own !== undefined && own.timestamp > last.timestamp);
          const row = isOlderNext ? own : newer.pop();
          if (row === undefined) break;
          const { timestamp } = row;
          const isLast = timestamp <= this.horizon; // no read can see what comes after it
          if (!isHidden && !(isLast && isOlderDeletion(row.stored))) yield { key, timestamp, stored: row.stored };
          isHidden ||= isLast;
          if (own?.timestamp === timestamp) older = nextOlder();
        }
      }
      if (older !== undefined) throw orphan();
    } finally {
      history.return?.();
    }
  }

  /** The newest version at `at`, out of the best one in the layers and those in the engine. */
  #choose(
    key: Uint8Array,
    best: VersionEntry | undefined,
    stored: Uint8Array | undefined,
    at: Timestamp,
  ): Version | undefined {
    if (stored !== undefined) {
      const storedAt = timestampOf(stored);
      if (storedAt <= at) {
        if (best === undefined || storedAt > best.timestamp) return this.#decode(stored, storedAt);
      } else {
        const older = this.#olderAt(key, at);
        if (older !== undefined && (best === undefined || older.timestamp > best.timestamp))
          return this.#visible(older);
      }
    }
    return best === undefined ? undefined : this.#decode(best.stored, best.timestamp);
  }

  #decode(stored: Uint8Array, at: Timestamp): Version | undefined {
    return this.#visible(versionOf(stored, at));
  }

  /** tablet-state/logical-reads: GC may remove a deletion at or below the horizon, so it counts as no version. */
  #visible(version: Version): Version | undefined {
    return version.value === undefined && version.timestamp <= this.horizon ? undefined : version;
  }

  /** The newest version at `at` among the older versions in the engine. */
  #olderAt(key: Uint8Array, at: Timestamp): Version | undefined {
    const span = { from: this.#keys.older(key, at), to: this.#keys.older(key, TIMESTAMP_ZERO), limit: 1 };
    for (const [stored, bytes] of this.#engine.range(span)) return olderVersionOf(bytes, olderTimestampOf(stored));
    return undefined;
  }

  /**
   * Iterates over the keys of the layers and of the engine. It reuses one object for all keys. A caller that compares
   * them with the engine's older versions needs `all` stored keys, including those that are also in a layer.
   */
  *#walk(
    range: KeyRange,
    reverse: boolean,
    stored: "all" | "outside-gaps" | "none",
  ): Generator<Group, void, undefined> {
    const bounds = this.#within(range);
    if (bounds === undefined) return;
    const assertUnchanged = this.#writeGuard();
    const cursors = this.#layers.map(({ versions }) => versions.cursor(bounds.from, bounds.to, reverse));
    const group: Group = { key: range.from, entries: cursors.map(() => undefined), stored: undefined };
    const isStored = stored === "all" || (stored === "outside-gaps" && !this.#gaps.hasRange(bounds.from, bounds.to));
    // `versions` also reads the older versions, which a checkpoint may have written since the view was created.
    const engine =
      isStored && (stored === "all" || this.#newestStored > TIMESTAMP_ZERO)
        ? this.#engine.range({ ...this.#keys.newestSpan(bounds.range), reverse })[Symbol.iterator]()
        : undefined;
    try {
      let next = engine?.next();
      if (next?.done === true) this.#gaps.missed(bounds.range.from, SCAN_COST);
      for (;;) {
        const storedKey =
          next === undefined || next.done === true ? undefined : this.#keys.nameOf("newest", next.value[0]);
        if (storedKey !== undefined && next?.done === false && areExhausted(cursors)) {
          // Only the engine has more, so no names are needed to compare keys.
          group.key = storedKey;
          group.stored = next.value[1];
          for (let i = 0; i < cursors.length; i++) group.entries[i] = undefined; // `fill` is a call into C++
          next = engine?.next();
          yield group;
          assertUnchanged();
          continue;
        }
        const storedName = storedKey === undefined ? undefined : this.#latin1(storedKey);
        const name = reverse ? greatestName(cursors, storedName) : leastName(cursors, storedName);
        if (name === undefined) return;
        group.stored = undefined;
        if (name === storedName && storedKey !== undefined && next !== undefined && next.done !== true) {
          group.key = storedKey;
          group.stored = next.value[1];
          next = engine?.next();
        }
        for (let i = 0; i < cursors.length; i++) {
          const cursor = cursors[i];
          const entry = cursor?.current?.name === name ? cursor.current : undefined;
          group.entries[i] = entry;
          if (entry === undefined) continue;
          group.key = entry.key;
          cursor?.advance();
        }
        yield group;
        assertUnchanged();
      }
    } finally {
      engine?.return?.();
    }
  }

  /** Returns a function that asserts that nothing was written since this call. */
  #writeGuard(): () => void {
    const live = this.#layers[0];
    const changes = live?.changes;
    return () => assert(live?.changes === changes, "a scan is consumed before anything is written");
  }

  /** The part of `range` that is in this tablet; undefined: there is none. */
  #within({ from, to }: KeyRange): (Names & { readonly range: KeyRange }) | undefined {
    const names = this.#names({ from, to });
    const isLater = names.from >= this.#from;
    const isEarlier = names.to !== undefined && (this.#to === undefined || names.to <= this.#to);
    const least = isLater ? names.from : this.#from;
    const end = isEarlier ? names.to : this.#to;
    if (end !== undefined && least >= end) return undefined;
    return {
      range: { from: isLater ? from : this.range.from, to: isEarlier ? to : this.range.to },
      from: least,
      to: end,
    };
  }

  #names({ from, to }: KeyRange): Names {
    return { from: this.#latin1(from), to: to === undefined ? undefined : this.#latin1(to) };
  }
}

type Names = { readonly from: string; readonly to: string | undefined };
type Cursors = readonly LayerCursor<{ readonly name: string }>[];

function isEmpty({ layers, needsEngine }: RowSources): boolean {
  for (const { count } of layers) if (count > 0) return false;
  return !needsEngine;
}

function areExhausted(cursors: Cursors): boolean {
  for (const { current } of cursors) if (current !== undefined) return false;
  return true;
}

function leastName(cursors: Cursors, least: string | undefined): string | undefined {
  for (const { current } of cursors)
    if (current !== undefined && (least === undefined || current.name < least)) least = current.name;
  return least;
}

function greatestName(cursors: Cursors, greatest: string | undefined): string | undefined {
  for (const { current } of cursors)
    if (current !== undefined && (greatest === undefined || current.name > greatest)) greatest = current.name;
  return greatest;
}

/** Moves all cursors past `name` and returns the row of the newest layer that has it. */
function advancePast(cursors: readonly LayerCursor<RowEntry>[], name: string): RowEntry | undefined {
  let newest: RowEntry | undefined;
  for (const cursor of cursors) {
    if (cursor.current?.name !== name) continue;
    newest ??= cursor.current;
    cursor.advance();
  }
  return newest;
}

function orphan(): AlthingError {
  return new AlthingError(
    "DATA_CORRUPT",
    "Cannot read a tablet: the engine has an older version of a key without its newest one (tablet-view/newest-in-engine)",
  );
}

/** The versions of a key in the memtables and the engine's newest one, the oldest first. */
function newerVersions(entries: readonly (VersionEntry | undefined)[], stored?: Uint8Array): Omit<VersionRow, "key">[] {
  const found = new Map<Timestamp, Uint8Array>();
  // Newer layers come last, because they replace what was found before (tablet-view/newer-replaces).
  if (stored !== undefined) found.set(timestampOf(stored), stored);
  for (let i = entries.length - 1; i >= 0; i--)
    for (let entry = entries[i]; entry !== undefined; entry = entry.older) found.set(entry.timestamp, entry.stored);
  const versions = Array.from(found, ([timestamp, long]) => ({ timestamp, stored: withoutTimestamp(long) }));
  return versions.sort((a, b) => a.timestamp - b.timestamp);
}
