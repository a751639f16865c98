/**
 * Turns a frozen memtable into writes to the engine. The engine stores the newest version of a key apart from the older
 * ones (`stored-keys.ts`). So the memtable's newest version replaces it, and the version that was there moves to
 * the older ones.
 *
 * Example: the engine has a@10 as the newest version; the memtable has a@20 and a@30.
 *     put     newest a     30
 *     put     older a@10   (it was the newest until now)
 *     put     older a@20
 *
 * A key whose newest version is a deletion at or below the horizon is removed from the engine immediately. That needs
 * no free space, so such a checkpoint can be written on a full disk. If a segment has the key, the deletion is kept.
 */

import { compareBytes } from "../base/bytes.ts";
import { TIMESTAMP_MAX, TIMESTAMP_ZERO, type Timestamp } from "../base/timestamp.ts";
import type { EngineReader, EngineWrite } from "../storage/engine/engine.ts";
import { containsKey, type KeyRange } from "./key-range.ts";
import { type Memtable, rowsOf } from "./memtable.ts";
import { hasVersion } from "./runs/layered-view.ts";
import type { SegmentList } from "./runs/segment-list.ts";
import type { TabletKeys } from "./stored-keys.ts";
import { isDeletion, timestampOf, versionBytes, withoutTimestamp } from "./stored-version.ts";
import type { VersionEntry } from "./version-chain.ts";

/** Rows between two yields: a few milliseconds, because each row may read its predecessor from the engine. */
const BATCH = 512;
/** A deleted key with more older versions in the engine is left to GC, which works incrementally. */
const REMOVED_VERSIONS_MAX = 16;
/** Bytes per deleted row in addition to key and value: its deletion marker, which is stored twice. */
const MARKER_BYTES = 64;

export interface CheckpointPort {
  readonly engine: EngineReader;
  readonly keys: TabletKeys;
  /** Yields to the event loop. */
  readonly pause: () => Promise<void>;
  /**
   * The part of this piece that the tablet still owns; undefined: none. The memtable's other keys belong to a child,
   * which has the horizon from the time of the split. That also holds if a merge has brought these keys back as another
   * piece.
   */
  readonly range: KeyRange | undefined;
  readonly horizon: Timestamp;
  /** The committed segments of this checkpoint. */
  readonly segments: SegmentList;
}

export interface CheckpointBatch {
  readonly writes: EngineWrite[];
  /** Space needed for deleted rows that are still readable: for their copies, and for the pages that they vacate. */
  retainedBytes: number;
  /** Size of the deleted rows that are removed from the engine. */
  removedBytes: number;
}

/** Appends to `batch`. The memtable and the tablet's rows in the engine must not change until this function returns. */
export async function checkpointWrites(
  batch: CheckpointBatch,
  memtable: Memtable,
  port: CheckpointPort,
): Promise<void> {
  const { engine, keys, pause } = port;
  const { writes } = batch;
  const isEmpty = memtable.newestBelow === TIMESTAMP_ZERO; // the engine has no version of this piece
  const stored = new StoredVersions(engine, keys);
  let count = 0;
  const versions = memtable.versions.cursor("", undefined);
  for (; versions.current !== undefined; versions.advance()) {
    const { key } = versions.current;
    const before = isEmpty ? undefined : stored.newest(key);
    const isRemoved = isDeletion(versions.current.stored) && noteDeletion(batch, versions.current, before, port);
    if (isRemoved) batch.removedBytes += chainBytes(versions.current);
    else writeVersions(writes, versions.current, before, keys);
    if (++count % BATCH === 0) await pause();
  }
  for (const space of ["intent", "record", "rejection"] as const) {
    const rows = rowsOf(memtable, space).cursor("", undefined);
    for (; rows.current !== undefined; rows.advance()) {
      const key = keys.row(space, rows.current.key);
      const { bytes } = rows.current;
      writes.push(bytes === undefined ? { type: "delete", key } : { type: "put", key, value: bytes });
      if (++count % BATCH === 0) await pause();
    }
  }
  for (const write of memtable.extras) writes.push(write);
}

function chainBytes(newest: VersionEntry): number {
  let bytes = 0;
  for (let entry: VersionEntry | undefined = newest; entry !== undefined; entry = entry.older)
    bytes += versionBytes(entry.key, withoutTimestamp(entry.stored));
  return bytes;
}

/** Returns true if no read can see the key any more, and the batch removes all its versions from the engine. */
function noteDeletion(
  batch: CheckpointBatch,
  { key, timestamp }: VersionEntry,
  before: Uint8Array | undefined,
  { engine, keys, range, horizon, segments }: CheckpointPort,
): boolean {
  if (range === undefined || !containsKey(range, key)) return false;
  if (before !== undefined && timestampOf(before) > timestamp) return false;
  if (timestamp > horizon) {
    if (before !== undefined) batch.retainedBytes += 2 * (key.length + before.length) + MARKER_BYTES;
    return false;
  }
  if (hasVersion(segments, key)) return false; // layered-view/markers-hide
  if (before === undefined) return true;
  const span = { from: keys.older(key, TIMESTAMP_MAX), to: keys.older(key, TIMESTAMP_ZERO) };
  const older = [...engine.range({ ...span, limit: REMOVED_VERSIONS_MAX + 1 })];
  if (older.length > REMOVED_VERSIONS_MAX) return false;
  for (const [stored, value] of older) {
    batch.writes.push({ type: "delete", key: stored });
    batch.removedBytes += versionBytes(key, value);
  }
  batch.writes.push({ type: "delete", key: keys.newest(key) });
  if (!isDeletion(before)) batch.removedBytes += versionBytes(key, withoutTimestamp(before)); // else it is in `older`
  return true;
}

/** After this many consecutive new keys, more are likely. */
const NEW_KEYS = 8;

/** Looks up the newest stored versions of ascending keys. In a bulk load, one seek replaces many failed lookups. */
class StoredVersions {
  readonly #engine: EngineReader;
  readonly #keys: TabletKeys;
  #newKeys = 0;
  /** The engine has no key between the last one that was looked up and this one. */
  #next: Uint8Array | "none" | undefined;

  constructor(engine: EngineReader, keys: TabletKeys) {
    this.#engine = engine;
    this.#keys = keys;
  }

  newest(key: Uint8Array): Uint8Array | undefined {
    if (this.#next === "none" || (this.#next !== undefined && compareBytes(key, this.#next) < 0)) return undefined;
    const found = this.#engine.get(this.#keys.newestLookup(key));
    this.#next = undefined;
    this.#newKeys = found === undefined ? this.#newKeys + 1 : 0;
    if (this.#newKeys >= NEW_KEYS) this.#next = this.#keyFrom(key);
    return found;
  }

  #keyFrom(key: Uint8Array): Uint8Array | "none" {
    const span = this.#keys.newestSpan({ from: key, to: undefined });
    for (const [stored] of this.#engine.range({ ...span, limit: 1 })) return this.#keys.nameOf("newest", stored);
    return "none";
  }
}

/** `before`: the newest version of the key in the engine. */
function writeVersions(
  writes: EngineWrite[],
  newest: VersionEntry,
  before: Uint8Array | undefined,
  keys: TabletKeys,
): void {
  const { key } = newest;
  const beforeAt = before === undefined ? TIMESTAMP_ZERO : timestampOf(before);
  let entry: VersionEntry | undefined = newest;
  if (newest.timestamp >= beforeAt) {
    writes.push({ type: "put", key: keys.newest(key), value: newest.stored });
    if (isDeletion(newest.stored)) putOlder(writes, newest, keys);
    // A newest version that is a deletion is stored among the older ones already. At an equal timestamp the new version
    // replaces it.
    if (before !== undefined && newest.timestamp > beforeAt && !isDeletion(before)) {
      writes.push({ type: "put", key: keys.older(key, beforeAt), value: withoutTimestamp(before) });
    }
    if (before !== undefined && newest.timestamp === beforeAt && isDeletion(before) && !isDeletion(newest.stored)) {
      writes.push({ type: "delete", key: keys.older(key, beforeAt) });
    }
    entry = newest.older;
  }
  for (; entry !== undefined; entry = entry.older) putOlder(writes, entry, keys);
}

function putOlder(writes: EngineWrite[], { key, timestamp, stored }: VersionEntry, keys: TabletKeys): void {
  writes.push({ type: "put", key: keys.older(key, timestamp), value: withoutTimestamp(stored) });
}
