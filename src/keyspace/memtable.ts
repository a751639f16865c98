/**
 * The versions that a tablet has received since its last checkpoint. Keys and values are copied into chunks of bytes,
 * and everything else is in typed arrays, so a row is no object for the garbage collector. A version is a number from
 * 1 on, and 0 means none.
 * Source  the memtable of Chang et al. 2006 (Bigtable), section 5.3; jump pointers: Myers 1983, "An applicative
 *         random-access stack".
 *
 * memtable/append-only. A version never changes, and neither do its links to the older versions of its key. So the
 *     number of versions at some moment names the content at that moment (`MemtableView`).
 *
 * A hot counter has tens of thousands of versions between two checkpoints, and a backup reads one that is deep in the
 * chain. So each version also has a jump pointer to a deeper one, and a search takes O(log n) steps. By their depth:
 *     older   7→6→5→4→3→2→1→0
 *     jump    7→0   6→3   5→4   4→3   3→0   2→1   1→0
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { TIMESTAMP_BYTES, TIMESTAMP_ZERO, type Timestamp } from "../base/timestamp.ts";
import { doubled, KeyIndex } from "./key-index.ts";
import type { KeyRange } from "./key-range.ts";
import { RowKind } from "./runs/block.ts";
import { hashKey } from "./runs/key-filter.ts";
import type { KeyRows } from "./runs/row-merge.ts";
import type { Version } from "./tablet-state.ts";

/** The fields of a version. Its value is `chunks[CHUNK][START, END)`. A deletion has the chunk -1. */
const CHUNK = 0;
const START = 1;
const END = 2;
const OLDER = 3;
const JUMP = 4;
const DEPTH = 5;
/** The newest version of the key before this one was put. */
const BEFORE = 6;
const FIELDS = 8;

/** A value that a reader retains keeps only its chunk in memory. */
const CHUNK_BYTES = 64 * 1024;
/** The memory of a key or a version in addition to its bytes. */
const OVERHEAD_BYTES = 48;
const EVERY_VERSION = 0x3fff_ffff;

/** The first `count` versions of a memtable (memtable/append-only). */
export interface MemtableView {
  readonly table: Memtable;
  readonly count: number;
}

// All indexes into the arrays below are versions or chunks that this class has made.
export class Memtable {
  readonly #chunks: Uint8Array[] = [EMPTY_BYTES];
  /** The value of a key is its newest version. */
  readonly keys: KeyIndex = new KeyIndex(this.#chunks);
  /** Shows later versions too. */
  readonly live: MemtableView = { table: this, count: EVERY_VERSION };
  count = 0;
  /** `TIMESTAMP_ZERO`: it has no version. */
  newest: Timestamp = TIMESTAMP_ZERO;
  /** The size of the keys, timestamps and values of all versions. */
  dataBytes = 0;
  memoryBytes = 0;
  #fields: Int32Array = new Int32Array(2 * FIELDS);
  #timestamps: Float64Array = new Float64Array(2);
  /** The chunk that small values are appended to. */
  #chunk = 0;
  #used = 0;
  /** Where `#append` has put its bytes. */
  #start = 0;

  /** Replaces a version with the same timestamp. The bytes are copied. */
  put(key: Uint8Array, timestamp: Timestamp, value: Uint8Array | undefined): void {
    const { keys } = this;
    const hash = hashKey(key, 0, key.length);
    let found = keys.find(key, hash);
    if (found === 0) {
      const chunk = this.#append(key);
      found = keys.add(key, hash, chunk, this.#start);
      this.memoryBytes += OVERHEAD_BYTES + key.length;
    }
    const length = value === undefined ? 0 : value.length;
    const chunk = value === undefined ? -1 : this.#append(value);
    const before = keys.value(found);
    const below = this.versionAt(before, timestamp - 1);
    const added = this.#link(below, timestamp, chunk, this.#start, this.#start + length);
    const newest = below === before ? added : this.#relinkLater(before, added);
    this.#fields[newest * FIELDS + BEFORE] = before;
    keys.setValue(found, newest);
    if (timestamp > this.newest) this.newest = timestamp;
    this.dataBytes += key.length + TIMESTAMP_BYTES + 1 + length;
    this.memoryBytes += length;
  }

  /** Copies the versions that `source` has in `range`. They replace those with the same timestamps. */
  putAll(source: Memtable, range: KeyRange): void {
    for (const cursor = new MemtableCursor(source.live, range, false); cursor.key !== undefined; cursor.next()) {
      const versions: number[] = [];
      for (let version = cursor.newest; version !== 0; version = source.#older(version)) versions.push(version);
      for (const version of versions.reverse()) {
        const { timestamp, value } = source.version(version);
        this.put(cursor.key, timestamp, value);
      }
    }
  }

  /** The current content. Later versions do not affect it. */
  view(): MemtableView {
    return { table: this, count: this.count };
  }

  /** The newest version of a key of `keys`, among the first `count` of the memtable. */
  newestOf(key: number, count: number): number {
    let version = this.keys.value(key);
    while (version > count) version = this.#fields[version * FIELDS + BEFORE] as number;
    return version;
  }

  /** The first version with a timestamp ≤ `at` in the chain that begins with `newest`. */
  versionAt(newest: number, at: number): number {
    const timestamps = this.#timestamps;
    let version = newest;
    while (version !== 0 && (timestamps[version] as number) > at) {
      const jump = this.#fields[version * FIELDS + JUMP] as number;
      version = jump !== 0 && (timestamps[jump] as number) > at ? jump : this.#older(version);
    }
    return version;
  }

  /** 0 for no version. */
  timestamp(version: number): Timestamp {
    return this.#timestamps[version] as Timestamp;
  }

  /** The value is a view, which must not be modified. */
  version(version: number): Version {
    const fields = this.#fields;
    const at = version * FIELDS;
    const chunk = fields[at + CHUNK] as number;
    const value =
      chunk < 0 ? undefined : (this.#chunks[chunk] as Uint8Array).subarray(fields[at + START], fields[at + END]);
    return { timestamp: this.timestamp(version), value };
  }

  /** Adds a version to `rows`, without a copy. */
  addTo(rows: KeyRows, version: number, rank: number): void {
    const row = rows.insert(this.timestamp(version), rank);
    if (row === undefined) return;
    const fields = this.#fields;
    const chunk = fields[version * FIELDS + CHUNK] as number;
    row.kind = chunk < 0 ? RowKind.delete : RowKind.put;
    row.bytes = chunk < 0 ? EMPTY_BYTES : (this.#chunks[chunk] as Uint8Array);
    row.start = chunk < 0 ? 0 : (fields[version * FIELDS + START] as number);
    row.end = chunk < 0 ? 0 : (fields[version * FIELDS + END] as number);
  }

  #older(version: number): number {
    return this.#fields[version * FIELDS + OLDER] as number;
  }

  /** Copies `bytes` to `#start` of the chunk that it returns. */
  #append(bytes: Uint8Array): number {
    const chunks = this.#chunks;
    let chunk = chunks[this.#chunk] as Uint8Array;
    if (this.#used + bytes.length > chunk.length) {
      if (bytes.length > CHUNK_BYTES / 8) {
        this.#start = 0;
        return chunks.push(new Uint8Array(bytes)) - 1;
      }
      chunk = new Uint8Array(Math.min(CHUNK_BYTES, 2 * chunk.length + bytes.length + 1_024));
      this.#chunk = chunks.push(chunk) - 1;
      this.#used = 0;
    }
    chunk.set(bytes, this.#used);
    this.#start = this.#used;
    this.#used += bytes.length;
    return this.#chunk;
  }

  /** Returns a new version above `older`. */
  #link(older: number, timestamp: number, chunk: number, start: number, end: number): number {
    const version = ++this.count;
    if (version === this.#timestamps.length) {
      this.#fields = doubled(this.#fields);
      const timestamps = new Float64Array(2 * version);
      timestamps.set(this.#timestamps);
      this.#timestamps = timestamps;
    }
    const fields = this.#fields;
    const at = version * FIELDS;
    this.#timestamps[version] = timestamp;
    this.memoryBytes += OVERHEAD_BYTES;
    fields[at + CHUNK] = chunk;
    fields[at + START] = start;
    fields[at + END] = end;
    if (older === 0) return version;
    const near = this.#jump(older);
    const far = this.#jump(near);
    const depth = fields[older * FIELDS + DEPTH] as number;
    const nearDepth = fields[near * FIELDS + DEPTH] as number;
    fields[at + OLDER] = older;
    fields[at + JUMP] = depth - nearDepth === nearDepth - (fields[far * FIELDS + DEPTH] as number) ? far : older;
    fields[at + DEPTH] = depth + 1;
    return version;
  }

  /** The oldest version jumps to itself. */
  #jump(version: number): number {
    const jump = this.#fields[version * FIELDS + JUMP] as number;
    return jump === 0 ? version : jump;
  }

  /** memtable/append-only: links copies of the versions of a chain that are later than `added` above it. */
  #relinkLater(newest: number, added: number): number {
    const later: number[] = [];
    for (let each = newest; this.timestamp(each) > this.timestamp(added); each = this.#older(each)) later.push(each);
    return later.reduceRight((older, version) => {
      const [chunk = 0, start = 0, end = 0] = this.#fields.subarray(version * FIELDS);
      return this.#link(older, this.timestamp(version), chunk, start, end);
    }, added);
  }
}

/** Visits the keys of a view in a range. It starts at the first. */
export class MemtableCursor {
  readonly table: Memtable;
  /** Undefined after the last key. The bytes never change. */
  key: Uint8Array | undefined;
  /** The newest version of the key. */
  newest = 0;
  readonly #count: number;
  readonly #isReverse: boolean;
  /** The first key outside the range. Keys that are added before it meanwhile have no version in the view. */
  readonly #end: number;
  #at: number;

  /** `range` is not empty. */
  constructor({ table, count }: MemtableView, range: KeyRange, isReverse: boolean) {
    const { keys } = table;
    const first = keys.lowerBound(range.from);
    const end = range.to === undefined ? 0 : keys.lowerBound(range.to);
    this.table = table;
    this.#count = count;
    this.#isReverse = isReverse;
    this.#end = isReverse ? keys.previous(first) : end;
    this.#at = isReverse ? end : keys.previous(first);
    this.next();
  }

  next(): void {
    const { table } = this;
    const { keys } = table;
    do {
      this.#at = this.#isReverse ? keys.previous(this.#at) : keys.next(this.#at);
      if (this.#at === this.#end) {
        this.key = undefined;
        return;
      }
      this.newest = table.newestOf(this.#at, this.#count);
    } while (this.newest === 0);
    this.key = keys.bytes(this.#at);
  }
}
