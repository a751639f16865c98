/**
 * The keys under which a tablet's rows are stored in the node's engine.
 *
 *     storageId (6) · 1 · key                          newest version     timestamp (8) · flag · value
 *     storageId (6) · 2 · memcomparable(key) · ~ts     older versions     flag · value
 *     storageId (6) · 3 · key                          intents            as given
 *     storageId (6) · 4 | 5 · tablet (6) · name        record, rejection  as given
 *     0         (6) · 1 · tablet (6)                   heads of tablets   `tablet-head.ts`
 *     0         (6) · 2 · number (6)                   range tombstones   `shared-engine.ts`
 *     0         (6) · 3 · segment (6)                  list of segments   empty
 *     0         (6) · 4 · segment (6)                  segments           `runs/segment-writer.ts`
 *
 * A storage id is local to this node. Tablets that were split from one another share a storage id, and each
 * holds its own key range under it. Records and rejections are not sorted by the tablet's keys, so they carry the
 * tablet's id.
 *
 * The newest version of a key is stored apart from the older ones, because almost every read needs it: a point read is
 * one lookup, and a scan does not have to skip old versions. A newest version that is a deletion is stored a second
 * time, among the older ones, so that GC finds it there and need not scan all live keys (`gc-pass.ts`).
 *
 * Example, under storage id 7: "a" was put at 10 and at 20; "b" was put at 10 and deleted at 30.
 *     7 · 1 · a         20 · value
 *     7 · 1 · b         30 · deleted
 *     7 · 2 · a · ~10   value
 *     7 · 2 · b · ~30   deleted
 *     7 · 2 · b · ~10   value
 */
import { assert } from "../base/assert.ts";
import { BytesError } from "../base/bytes.ts";
import type { GroupId } from "../base/ids.ts";
import { getTimestampDescending, putTimestampDescending, TIMESTAMP_BYTES, type Timestamp } from "../base/timestamp.ts";
import { EVERY_KEY, type KeyRange } from "./key-range.ts";
import { getMemcomparable, memcomparableSize, putMemcomparable } from "./memcomparable.ts";
import type { RowSpace } from "./tablet-state.ts";

const ID_BYTES = 6;
const PREFIX_BYTES = ID_BYTES + 1;
const NEWEST = 1;
const OLDER = 2;
const INTENT = 3;
const RECORD = 4;
const REJECTION = 5;
/** The engine accepts keys of up to 4,000 bytes. The longest key here is that of an older version. */
export const STORED_KEY_BYTES_MAX = 3_400;
export const STORED_NAME_BYTES_MAX = 3_528;

export interface EngineSpan {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
}

export class TabletKeys {
  readonly storageId: number;
  readonly tablet: GroupId;
  /** A buffer for lookups: each lookup ends before the next one begins. */
  readonly #scratch = new Uint8Array(PREFIX_BYTES + ID_BYTES + STORED_NAME_BYTES_MAX);

  constructor(storageId: number, tablet: GroupId) {
    this.storageId = storageId;
    this.tablet = tablet;
    putId(this.#scratch, 0, storageId);
  }

  /** The key for one `Engine.get`. The next call overwrites its bytes. */
  newestLookup(key: Uint8Array): Uint8Array {
    this.#scratch[ID_BYTES] = NEWEST;
    this.#scratch.set(key, PREFIX_BYTES);
    return this.#scratch.subarray(0, PREFIX_BYTES + key.length);
  }

  newest(key: Uint8Array): Uint8Array {
    return this.#plain(NEWEST, key);
  }

  older(key: Uint8Array, at: Timestamp): Uint8Array {
    const out = this.#begin(OLDER, memcomparableSize(key.length) + TIMESTAMP_BYTES);
    putTimestampDescending(out, putMemcomparable(out, PREFIX_BYTES, key), at);
    return out;
  }

  row(space: RowSpace, name: Uint8Array): Uint8Array {
    if (space === "intent") return this.#plain(INTENT, name);
    const out = this.#begin(space === "record" ? RECORD : REJECTION, ID_BYTES + name.length);
    putId(out, PREFIX_BYTES, this.tablet);
    out.set(name, PREFIX_BYTES + ID_BYTES);
    return out;
  }

  /** Reads the name of a row, or the key of a newest version, from the engine's key. Returns a view of it. */
  nameOf(space: RowSpace | "newest", stored: Uint8Array): Uint8Array {
    return stored.subarray(space === "newest" || space === "intent" ? PREFIX_BYTES : PREFIX_BYTES + ID_BYTES);
  }

  newestSpan(range: KeyRange): EngineSpan {
    return this.#plainSpan(NEWEST, range);
  }

  olderSpan({ from, to }: KeyRange): EngineSpan {
    return { from: this.#olderBound(from), to: to === undefined ? this.#begin(OLDER + 1, 0) : this.#olderBound(to) };
  }

  /** The span of rows with names in `range`. Of records and rejections, it has only this tablet's own. */
  rowSpan(space: RowSpace, range: KeyRange): EngineSpan {
    if (space === "intent") return this.#plainSpan(INTENT, range);
    if (range.to !== undefined) return { from: this.row(space, range.from), to: this.row(space, range.to) };
    const to = this.#begin(space === "record" ? RECORD : REJECTION, ID_BYTES);
    putId(to, PREFIX_BYTES, this.tablet + 1);
    return { from: this.row(space, range.from), to };
  }

  /** Everything that a tablet with this range has in the engine, except its head. */
  spans(range: KeyRange): readonly EngineSpan[] {
    return [...this.keyedSpans(range), this.rowSpan("record", EVERY_KEY), this.rowSpan("rejection", EVERY_KEY)];
  }

  /** The subset of `spans` that is sorted by the tablet's keys. */
  keyedSpans(range: KeyRange): readonly EngineSpan[] {
    return [this.newestSpan(range), this.olderSpan(range), this.rowSpan("intent", range)];
  }

  /** The smallest engine key that an older version of `key`, or of a greater key, can have. */
  #olderBound(key: Uint8Array): Uint8Array {
    const out = this.#begin(OLDER, memcomparableSize(key.length));
    putMemcomparable(out, PREFIX_BYTES, key);
    return out;
  }

  #plainSpan(space: number, { from, to }: KeyRange): EngineSpan {
    return {
      from: this.#plain(space, from),
      to: to === undefined ? this.#begin(space + 1, 0) : this.#plain(space, to),
    };
  }

  #plain(space: number, key: Uint8Array): Uint8Array {
    const out = this.#begin(space, key.length);
    out.set(key, PREFIX_BYTES);
    return out;
  }

  #begin(space: number, size: number): Uint8Array {
    const out = new Uint8Array(PREFIX_BYTES + size);
    putId(out, 0, this.storageId);
    out[ID_BYTES] = space;
    return out;
  }
}

/** Reads key and timestamp from the engine's key of an older version. Throws `BytesError`. */
export function olderKeyOf(stored: Uint8Array): { readonly key: Uint8Array; readonly timestamp: Timestamp } {
  const { key, end } = getMemcomparable(stored, PREFIX_BYTES);
  if (end + TIMESTAMP_BYTES !== stored.length) throw new BytesError("a version's key has another length");
  return { key, timestamp: getTimestampDescending(stored, end) };
}

export function olderTimestampOf(stored: Uint8Array): Timestamp {
  return getTimestampDescending(stored, stored.length - TIMESTAMP_BYTES);
}

const HEADS = 1;
const TOMBSTONES = 2;
const SEGMENT_LIST = 3;
const SEGMENTS = 4;

export const headKey = (tablet: GroupId): Uint8Array => nodeKey(HEADS, tablet);
export const tombstoneKey = (number: number): Uint8Array => nodeKey(TOMBSTONES, number);
export const segmentListKey = (id: number): Uint8Array => nodeKey(SEGMENT_LIST, id);
export const segmentKey = (id: number): Uint8Array => nodeKey(SEGMENTS, id);
export const segmentListSpan: EngineSpan = { from: nodePrefix(SEGMENT_LIST), to: nodePrefix(SEGMENT_LIST + 1) };
export const headsSpan: EngineSpan = { from: nodePrefix(HEADS), to: nodePrefix(HEADS + 1) };
export const tombstonesSpan: EngineSpan = { from: nodePrefix(TOMBSTONES), to: nodePrefix(TOMBSTONES + 1) };

/** The number at the end of the key of a head, a tombstone or a segment. */
export function nodeKeyNumber(stored: Uint8Array): number {
  if (stored.length !== PREFIX_BYTES + ID_BYTES) throw new BytesError("a node's row has a key of another length");
  return getId(stored, PREFIX_BYTES);
}

/** Everything under one storage id. */
export function storageSpan(storageId: number): EngineSpan {
  const from = new Uint8Array(ID_BYTES);
  const to = new Uint8Array(ID_BYTES);
  putId(from, 0, storageId);
  putId(to, 0, storageId + 1);
  return { from, to };
}

/** The storage id at the beginning of an engine key. */
export function storageIdOf(stored: Uint8Array): number {
  if (stored.length < ID_BYTES) throw new BytesError("a key without a storage id");
  return getId(stored, 0);
}

function nodePrefix(space: number): Uint8Array {
  const out = new Uint8Array(PREFIX_BYTES);
  out[ID_BYTES] = space;
  return out;
}

function nodeKey(space: number, number: number): Uint8Array {
  const out = new Uint8Array(PREFIX_BYTES + ID_BYTES);
  out[ID_BYTES] = space;
  putId(out, PREFIX_BYTES, number);
  return out;
}

function putId(bytes: Uint8Array, at: number, id: number): void {
  assert(Number.isSafeInteger(id) && id >= 0 && id < 2 ** 48, "an id of 48 bits", { id });
  for (let i = ID_BYTES - 1; i >= 0; i--) {
    bytes[at + i] = id % 0x100;
    id = Math.floor(id / 0x100);
  }
}

function getId(bytes: Uint8Array, at: number): number {
  let id = 0;
  for (let i = 0; i < ID_BYTES; i++) id = id * 0x100 + (bytes[at + i] as number); // callers have checked the length
  return id;
}
