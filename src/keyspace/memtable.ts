/**
 * The changes of a tablet since its last checkpoint, in memory: the versions of each key, newest first, and the rows of
 * transactions.
 *
 * memtable/newer-hides-older. A row in a newer memtable hides the same row in an older memtable and in the engine.
 *     Versions do not hide each other: each counts, by its timestamp.
 * memtable/newest-below. No version below a memtable, in an older one or in the engine, is later than its
 *     `newestBelow`. So a read that has found a version from `newestBelow` or later can skip the lower layers.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { Slab } from "../base/slab.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../base/timestamp.ts";
import type { EngineWrite } from "../storage/engine/engine.ts";
import { SortedLayer } from "./sorted-layer.ts";
import { storeVersion } from "./stored-version.ts";
import type { RowSpace, Version } from "./tablet-state.ts";
import { type VersionEntry, withVersion } from "./version-chain.ts";

/** Memory that a row takes in addition to its key and value. */
const ROW_BYTES = 96;

export interface RowEntry {
  readonly name: string;
  readonly key: Uint8Array;
  /** undefined: the row was removed. */
  readonly bytes: Uint8Array | undefined;
}

/** The read interface of a memtable. The result of `Memtable.view()` is immutable. */
export interface MemtableView {
  readonly versions: SortedLayer<VersionEntry>;
  readonly intents: SortedLayer<RowEntry>;
  readonly records: SortedLayer<RowEntry>;
  readonly rejections: SortedLayer<RowEntry>;
  readonly newest: Timestamp;
  readonly newestBelow: Timestamp;
  /** Incremented by each write, so that an open scan notices that the memtable has changed. */
  readonly changes: number;
}

export class Memtable implements MemtableView {
  readonly versions: SortedLayer<VersionEntry> = new SortedLayer<VersionEntry>();
  readonly intents: SortedLayer<RowEntry> = new SortedLayer<RowEntry>();
  readonly records: SortedLayer<RowEntry> = new SortedLayer<RowEntry>();
  readonly rejections: SortedLayer<RowEntry> = new SortedLayer<RowEntry>();
  readonly newestBelow: Timestamp;
  /** Other writes for the same checkpoint: heads and rows of tablets that were split off, and tombstones. */
  readonly extras: EngineWrite[] = [];
  /** Allocated by the first write, so that an idle tablet needs no memory for it. */
  #slab: Slab | undefined;
  #newest: Timestamp = TIMESTAMP_ZERO;
  #bytes = 0;
  #changes = 0;

  constructor(newestBelow: Timestamp) {
    this.newestBelow = newestBelow;
  }

  /** The latest timestamp in this memtable; `TIMESTAMP_ZERO`: it has no version. */
  get newest(): Timestamp {
    return this.#newest;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get changes(): number {
    return this.#changes;
  }

  putVersion(name: string, key: Uint8Array, version: Version): void {
    const { timestamp } = version;
    this.#slab ??= new Slab();
    const stored = storeVersion(version, this.#slab);
    const before = this.versions.get(name);
    const storedKey = before === undefined ? this.#copy(key) : before.key;
    this.versions.put(withVersion(before, { name, key: storedKey, timestamp, stored }));
    if (timestamp > this.#newest) this.#newest = timestamp;
    this.#bytes += stored.length + ROW_BYTES + (before === undefined ? key.length : 0);
    this.#changes++;
  }

  setRow(space: RowSpace, name: string, key: Uint8Array, bytes: Uint8Array | undefined): void {
    const copy = bytes === undefined ? undefined : this.#copy(bytes);
    rowsOf(this, space).put({ name, key: this.#copy(key), bytes: copy });
    this.#bytes += key.length + ROW_BYTES + (copy === undefined ? 0 : copy.length);
    this.#changes++;
  }

  /** Drops this memtable's entry of the row, so that a lower layer's row is visible again, if there is one. */
  dropRow(space: RowSpace, name: string): void {
    rowsOf(this, space).delete(name);
    this.#changes++;
  }

  /** Returns an immutable view of the current content. */
  view(): MemtableView {
    return {
      versions: this.versions.view(),
      intents: this.intents.view(),
      records: this.records.view(),
      rejections: this.rejections.view(),
      newest: this.#newest,
      newestBelow: this.newestBelow,
      changes: this.#changes,
    };
  }

  /** Adds the content of the memtable that followed this one: for a checkpoint that could not be written. */
  withLater(later: Memtable): Memtable {
    for (const cursor = later.versions.cursor("", undefined); cursor.current !== undefined; cursor.advance()) {
      let merged = this.versions.get(cursor.current.name);
      for (const entry of oldestFirst(cursor.current)) merged = withVersion(merged, entry);
      if (merged !== undefined) this.versions.put(merged);
    }
    for (const space of ["intent", "record", "rejection"] as const) {
      const cursor = rowsOf(later, space).cursor("", undefined);
      for (; cursor.current !== undefined; cursor.advance()) rowsOf(this, space).put(cursor.current);
    }
    for (const write of later.extras) this.extras.push(write);
    if (later.newest > this.#newest) this.#newest = later.newest;
    this.#bytes += later.bytes;
    this.#changes += later.changes;
    return this;
  }

  #copy(bytes: Uint8Array): Uint8Array {
    if (bytes.length === 0) return EMPTY_BYTES;
    this.#slab ??= new Slab();
    const copy = this.#slab.allocate(bytes.length);
    copy.set(bytes);
    return copy;
  }
}

export function rowsOf(memtable: MemtableView, space: RowSpace): SortedLayer<RowEntry> {
  switch (space) {
    case "intent":
      return memtable.intents;
    case "record":
      return memtable.records;
    case "rejection":
      return memtable.rejections;
  }
}

function oldestFirst(newest: VersionEntry): VersionEntry[] {
  const entries: VersionEntry[] = [];
  for (let entry: VersionEntry | undefined = newest; entry !== undefined; entry = entry.older) entries.push(entry);
  return entries.reverse();
}
