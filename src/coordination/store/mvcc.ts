/**
 * The MVCC store of etcd v3: keys with all their revisions. Each change has a revision (main, sub). All changes of a
 * transaction share the main revision, and `sub` numbers them from 0. A read specifies a main revision and sees the
 * state after it.
 * Source  etcd documentation, "Data model" and "API guarantees".
 *
 * kv-mvcc/revision-per-txn. The main revision increases by one with each transaction that changes something, and only
 *     then.
 * kv-mvcc/stable-reads. A read at a revision ≥ `compactRevision` always has the same result, whatever is compacted or
 *     written to disk later.
 * kv-mvcc/lazy-compaction. A compaction takes effect immediately; the old records are deleted later, in small steps. No
 *     result depends on that progress, so replicas that delete at different times return the same results.
 * kv-mvcc/pinned-read. A sliced read sees one revision throughout. Old records are not deleted while it may still need
 *     them.
 * kv-mvcc/sliced-txn. A large transaction is executed in slices too. Until it ends, all other readers see the revision
 *     before it.
 *
 * Example: `compact(5)` deletes a@2 and b@3 from this history.
 *
 *     revision    2      3      4      5         6
 *     key a       put           put              put
 *     key b              put           delete
 *
 * From now on, reads below revision 5 fail. A read at 5 still finds a@4. The deletion of b at revision 5 stays, so that
 * a watch that starts at 5 still sees it. A later compaction removes it.
 */
import { assert } from "../../base/assert.ts";
import {
  INSPECT_UNITS,
  ROW_UNITS,
  runToEnd,
  type SliceMeter,
  type Steps,
  sortInSlices,
  unlimited,
} from "../../base/slices.ts";
import type { EtcdErrorCode } from "../etcd-error.ts";
import type { KeyValue } from "../messages.ts";
import type { History } from "./history.ts";
import { KeyEntry, type KeyIndex, type KeyRevision } from "./key-index.ts";
import type { LeaseTable } from "./lease-table.ts";
import { Deletion, type HistoryRecord, Put } from "./record.ts";
import type { RecordCache } from "./record-cache.ts";

/** The revision of an empty store, as in etcd. */
export const FIRST_REVISION = 1;
/** The compacted revision before the first compaction. */
export const NEVER_COMPACTED = -1;

/** One key, or all keys with from ≤ key < to; without `to`, all from `from` on. Keys are `latin1` strings. */
export type EtcdKeyRange =
  | { readonly type: "one"; readonly name: string }
  | { readonly type: "span"; readonly from: string; readonly to: string | undefined };

export interface Selection {
  readonly kvs: KeyValue[];
  /** The number of all keys in the range at that revision, also beyond the limit. */
  readonly count: number;
  /** The memory of `kvs`, with 256 bytes for each row. If this is over `bytesMax`, `kvs` is incomplete. */
  readonly bytes: number;
}

/** A key, and where its value at a certain revision is: in the entry itself, if that is the newest one. */
export interface KeyVersion {
  readonly entry: KeyEntry;
  readonly location: KeyRevision;
}

/** `visit` returns this to stop the iteration. */
export const STOP = -1;
/** The memory overhead of a row. A million empty rows are not free. */
export const FOUND_ROW_BYTES = 256;

export interface SelectOptions {
  readonly countOnly: boolean;
  readonly bytesMax?: number;
}

export interface MvccParts {
  readonly index: KeyIndex;
  readonly history: History;
  readonly cache: RecordCache;
  readonly leases: LeaseTable;
  readonly latin1: (bytes: Uint8Array) => string;
  /** The number of keys that one `compactStep` examines. */
  readonly compactionKeys: number;
}

/** The cost of deleting a key, in units of one copied byte (`base/slices.ts`). Measured: half a microsecond or less. */
const DELETE_UNITS = 128;

export class Mvcc {
  readonly #index: KeyIndex;
  readonly #history: History;
  readonly #cache: RecordCache;
  readonly #leases: LeaseTable;
  readonly #latin1: (bytes: Uint8Array) => string;
  readonly #compactionKeys: number;
  #revision = FIRST_REVISION;
  #compactRevision = NEVER_COMPACTED;
  /** The last compaction whose old records are all deleted. */
  #compacted = NEVER_COMPACTED;
  /** The last key that the current compaction has processed. */
  #cursor: string | undefined;
  #recordCount = 0;
  #liveKeyCount = 0;
  /** The number of changes in the open transaction; undefined if none is open. */
  #sub: number | undefined;
  /** kv-mvcc/sliced-txn. True between two slices of a large transaction. */
  isSuspended = false;
  /** Keys that were deleted at exactly a compacted revision, and their names' length. The next one removes them. */
  readonly #leftovers = new Set<KeyEntry>();
  #leftoverBytes = 0;
  /** kv-mvcc/pinned-read. The revisions that sliced reads have pinned. */
  readonly #pins = new Set<{ readonly revision: number }>();

  constructor(parts: MvccParts) {
    this.#index = parts.index;
    this.#history = parts.history;
    this.#cache = parts.cache;
    this.#leases = parts.leases;
    this.#latin1 = parts.latin1;
    this.#compactionKeys = parts.compactionKeys;
  }

  /** The newest main revision. */
  get revision(): number {
    return this.#revision;
  }

  get compactRevision(): number {
    return this.#compactRevision;
  }

  /** The number of records in the history. A snapshot must contain as many. */
  get recordCount(): number {
    return this.#recordCount;
  }

  /** With the deleted keys that are not compacted yet. */
  get keyCount(): number {
    return this.#index.size;
  }

  get liveKeyCount(): number {
    return this.#liveKeyCount;
  }

  /** What deletions and a compaction can free. The leftovers are excluded, because only a later write lets them go. */
  get footprint(): { readonly keys: number; readonly nameBytes: number; readonly records: number } {
    const { size, nameBytes } = this.#index;
    const left = this.#leftovers.size;
    return { keys: size - left, nameBytes: nameBytes - this.#leftoverBytes, records: this.#recordCount - left };
  }

  /** Call it after the entry was changed, compacted or removed. */
  #trackLeftover(entry: KeyEntry): void {
    const isLeftover = entry.tombstone && entry.main === this.#compactRevision;
    if (isLeftover === this.#leftovers.has(entry)) return;
    if (isLeftover) this.#leftovers.add(entry);
    else this.#leftovers.delete(entry);
    this.#leftoverBytes += isLeftover ? entry.name.length : -entry.name.length;
  }

  /** Also true for a deleted key until it is compacted. */
  isIndexed(key: Uint8Array): boolean {
    return this.#index.get(this.#latin1(key)) !== undefined;
  }

  /** Entries in name order, including those of deleted keys. */
  entries(from: string, to: string | undefined): Iterable<KeyEntry> {
    return this.#index.range(from, to);
  }

  /** The revision that a read sees now. Only a transaction itself sees its writes (kv-mvcc/sliced-txn). */
  get readRevision(): number {
    return this.#sub === undefined || this.#sub === 0 || this.isSuspended ? this.#revision : this.#revision + 1;
  }

  /** The range of etcd's (key, range_end). An empty end: one key. An end of one zero byte: all keys from `key` on. */
  keyRange(key: Uint8Array, rangeEnd: Uint8Array): EtcdKeyRange {
    const from = this.#latin1(key);
    if (rangeEnd.length === 0) return { type: "one", name: from };
    return { type: "span", from, to: rangeEnd.length === 1 && rangeEnd[0] === 0 ? undefined : this.#latin1(rangeEnd) };
  }

  // Writing

  begin(): void {
    assert(this.#sub === undefined, "one transaction at a time");
    this.#sub = 0;
  }

  /** Ends the transaction and returns the revision after it. */
  commit(): number {
    assert(this.#sub !== undefined, "a transaction is open");
    if (this.#sub > 0) this.#revision++;
    this.#sub = undefined;
    return this.#revision;
  }

  /** Within a transaction. The lease must exist or be 0. Copies the bytes. */
  put(key: Uint8Array, value: Uint8Array, lease: bigint): void {
    const main = this.#revision + 1;
    const sub = this.#nextSub();
    const name = this.#latin1(key);
    let entry = this.#index.get(name);
    if (entry === undefined) {
      entry = new KeyEntry(name, main, sub);
      this.#index.add(entry);
    } else {
      if (entry.lease !== lease) this.#leases.detach(entry.lease, entry);
      this.#cache.forget(entry);
      entry.advance(main, sub);
      if (entry.tombstone) this.#trackLeftover(entry);
    }
    if (entry.createRevision === 0) {
      entry.createRevision = main;
      this.#liveKeyCount++;
    }
    entry.version++;
    entry.tombstone = false;
    if (lease !== 0n) this.#leases.attach(lease, entry);
    entry.lease = lease;
    const { createRevision, version } = entry;
    const kv = { key, createRevision, modRevision: main, version, value, lease };
    this.#history.append(new Put(entry.name, kv, sub), main);
  }

  /** Must be called in a transaction. Deletes all keys in the range and returns their number. */
  *deleteRange(range: EtcdKeyRange, meter: SliceMeter): Steps<number> {
    if (range.type === "one") {
      const entry = this.#index.get(range.name);
      if (entry === undefined || entry.tombstone) return 0;
      this.#delete(entry);
      return 1;
    }
    let count = 0;
    for (const entry of this.#index.range(range.from, range.to)) {
      if (entry.tombstone) {
        if (meter.spend(INSPECT_UNITS)) yield;
        continue;
      }
      this.#delete(entry); // the entry stays in the index, so the loop can continue
      count++;
      if (meter.spend(DELETE_UNITS)) yield;
    }
    return count;
  }

  /** Within a transaction: deletes the keys of a lease, sorted, because all replicas need the same order. */
  *deleteLeased(entries: Iterable<KeyEntry>, meter: SliceMeter): Steps<void> {
    // Two names are never equal.
    const sorted = yield* sortInSlices([...entries], (a, b) => (a.name < b.name ? -1 : 1), meter);
    for (const entry of sorted) {
      this.#delete(entry);
      if (meter.spend(DELETE_UNITS)) yield;
    }
  }

  #delete(entry: KeyEntry): void {
    const main = this.#revision + 1;
    const sub = this.#nextSub();
    this.#leases.detach(entry.lease, entry);
    this.#cache.forget(entry);
    entry.advance(main, sub);
    entry.tombstone = true;
    this.#liveKeyCount--;
    entry.createRevision = 0;
    entry.version = 0;
    entry.lease = 0n;
    this.#history.append(new Deletion(entry.name, main, sub), main);
  }

  #nextSub(): number {
    const sub = this.#sub;
    assert(sub !== undefined, "changes happen within a transaction");
    this.#sub = sub + 1;
    this.#recordCount++;
    return sub;
  }

  // Reading

  /** The error of a read at `revision`, or undefined if it is possible. Revisions up to 0 mean the newest one. */
  readError(revision: number): EtcdErrorCode | undefined {
    if (revision > this.readRevision) return "FUTURE_REVISION";
    if ((revision <= 0 ? this.readRevision : revision) < this.#compactRevision) return "COMPACTED";
    return undefined;
  }

  /** The key at the newest revision. */
  get(name: string): KeyValue | undefined {
    const entry = this.#index.get(name);
    return entry === undefined || entry.tombstone ? undefined : this.#load(entry, entry);
  }

  /** The key at `revision`. `readError` must allow that revision. */
  getAt(name: string, revision: number): KeyValue | undefined {
    const entry = this.#index.get(name);
    const location = entry?.at(revision);
    return entry === undefined || location === undefined ? undefined : this.#load(entry, location);
  }

  /** `selectInSlices` without yielding. `revision` 0: the newest. */
  select(range: EtcdKeyRange, revision: number, limit: number, options: SelectOptions): Selection {
    const at = revision <= 0 ? this.readRevision : revision;
    return runToEnd(this.selectInSlices(range, at, limit, options, unlimited));
  }

  /**
   * The keys of the range at the revision `at`, sorted; at most `limit` of them (0: all). `readError` must allow the
   * revision. Stops when it has found more than `bytesMax` bytes. Commands may be applied between the slices.
   */
  *selectInSlices(
    range: EtcdKeyRange,
    at: number,
    limit: number,
    { countOnly, bytesMax = Number.POSITIVE_INFINITY }: SelectOptions,
    meter: SliceMeter,
  ): Steps<Selection> {
    const kvs: KeyValue[] = [];
    let count = 0;
    let bytes = 0;
    const visit = (location: KeyVersion): number => {
      count++;
      if (countOnly || (limit > 0 && kvs.length >= limit)) return INSPECT_UNITS;
      const kv = this.read(location);
      kvs.push(kv);
      const size = kv.key.length + kv.value.length;
      bytes += size + FOUND_ROW_BYTES;
      return bytes > bytesMax ? STOP : ROW_UNITS + size;
    };
    yield* this.visitInSlices(range, at, visit, meter);
    return { kvs, count, bytes };
  }

  /** Visits the keys that exist at the revision `at`, in order. `visit` returns its units of work, or STOP. */
  *visitInSlices(
    range: EtcdKeyRange,
    at: number,
    visit: (location: KeyVersion) => number,
    meter: SliceMeter,
  ): Steps<void> {
    if (range.type === "one") {
      const entry = this.#index.get(range.name);
      const location = entry?.at(at);
      if (entry !== undefined && location !== undefined) visit({ entry, location });
      return;
    }
    const release = this.hold(at);
    try {
      for (const entry of this.#index.range(range.from, range.to)) {
        const location = entry.at(at);
        const units = location === undefined ? INSPECT_UNITS : visit({ entry, location });
        if (units === STOP) return;
        if (meter.spend(units)) yield;
      }
    } finally {
      release();
    }
  }

  /** kv-mvcc/pinned-read. Pins the records that reads from `revision` on see. Returns the release function. */
  hold(revision: number): () => void {
    const pin = { revision };
    this.#pins.add(pin);
    return () => this.#pins.delete(pin);
  }

  /** The key-value pair at a location that `visitInSlices` visited. */
  read({ entry, location }: KeyVersion): KeyValue {
    return this.#load(entry, location);
  }

  /** Undefined: the engine has the record. */
  inMemory({ location }: KeyVersion): HistoryRecord | undefined {
    return this.#history.inMemory(location.main) ? this.#history.get(location.main, location.sub) : undefined;
  }

  #load(entry: KeyEntry, location: KeyRevision): KeyValue {
    if (this.#history.inMemory(location.main)) return this.#history.get(location.main, location.sub).kv;
    if (location !== entry) return this.#history.get(location.main, location.sub).kv;
    const cached = this.#cache.get(entry);
    if (cached !== undefined) return cached.kv;
    const record = this.#history.get(location.main, location.sub);
    this.#cache.put(entry, record);
    return record.kv;
  }

  /** The changes with from ≤ main ≤ to, in order. Read all of them before the next command is applied. */
  changes(from: number, to: number, fromSub = 0): Generator<HistoryRecord, void, undefined> {
    return this.#history.scan(from, to, Math.max(this.#compactRevision, FIRST_REVISION), fromSub);
  }

  // Compaction

  /** Rejects reads below `revision` from now on. `compactStep` deletes the records that only they could see. */
  compact(revision: number): EtcdErrorCode | undefined {
    if (revision <= this.#compactRevision) return "COMPACTED";
    if (revision > this.#revision) return "FUTURE_REVISION";
    this.#compactRevision = revision;
    this.#cursor = undefined;
    return undefined;
  }

  /** Makes `revision` the newest one and compacts everything before it. The engine must have all records. */
  endHistory(revision: number): void {
    assert(this.#sub === undefined && revision > this.#revision, "a history ends between two transactions", {
      revision,
    });
    assert(this.#history.dirtyBytes === 0, "a history ends when it is in the engine");
    this.#history.reset(revision);
    this.#revision = revision;
    this.#compactRevision = revision;
    this.#cursor = undefined;
  }

  get compactionPending(): boolean {
    return this.#compacted < this.#compactRevision;
  }

  /** The last compaction whose old records are all deleted. */
  get compactedRevision(): number {
    return this.#compacted;
  }

  /** kv-mvcc/pinned-read. True while a read from before the compaction needs old records. Later ones need none. */
  get isCompactionHeld(): boolean {
    if (this.isSuspended) return true; // the transaction is iterating over the index
    for (const { revision } of this.#pins) if (revision < this.#compactRevision) return true;
    return false;
  }

  /** Processes the next `compactionKeys` keys. True if more are left. */
  compactStep(): boolean {
    if (!this.compactionPending) return false;
    if (this.isCompactionHeld) return true;
    const page = this.#index.page(this.#cursor, this.#compactionKeys);
    const drop = (main: number, sub: number): void => {
      this.#history.drop(main, sub);
      this.#recordCount--;
    };
    for (const entry of page) {
      const isEmpty = entry.compact(this.#compactRevision, drop);
      if (entry.tombstone) this.#trackLeftover(entry);
      if (!isEmpty) continue;
      this.#cache.forget(entry);
      this.#index.remove(entry.name);
    }
    this.#cursor = page[page.length - 1]?.name;
    if (page.length === this.#compactionKeys) return true;
    this.#compacted = this.#compactRevision;
    this.#cursor = undefined;
    return false;
  }

  /** Releases all `hold`s, for tests that inspect a state after the simulation has stopped during reads. */
  releaseAll(): void {
    assert(!this.isSuspended, "kv-mvcc/sliced-txn: a partial transaction is never visible");
    this.#pins.clear();
  }

  /** Processes all keys without yielding. False: a sliced read currently prevents it. */
  finishCompaction(): boolean {
    while (!this.isCompactionHeld) if (!this.compactStep()) return true;
    return !this.compactionPending;
  }

  // Loading

  /** Removes everything. The caller must `load` the records of the engine next, in order. */
  reset(state: { readonly revision: number; readonly compactRevision: number; readonly compacted: number }): void {
    this.#sub = undefined; // a suspended transaction is dropped with everything else
    this.isSuspended = false;
    this.#pins.clear(); // it is never resumed, so its pins would prevent every later compaction
    this.#index.clear();
    this.#leftovers.clear();
    this.#leftoverBytes = 0;
    this.#cache.clear();
    this.#history.reset(state.revision);
    this.#revision = state.revision;
    this.#compactRevision = state.compactRevision;
    this.#compacted = state.compacted;
    this.#cursor = undefined;
    this.#recordCount = 0;
    this.#liveKeyCount = 0;
  }

  /** Adds a record of the engine to the index. Its lease must be loaded already. */
  load(record: HistoryRecord): void {
    const { kv, sub, tombstone } = record;
    this.#recordCount++;
    let entry = this.#index.get(record.name);
    if (entry === undefined) {
      entry = new KeyEntry(record.name, kv.modRevision, sub);
      this.#index.add(entry);
    } else {
      this.#leases.detach(entry.lease, entry);
      entry.advance(kv.modRevision, sub);
      if (!entry.tombstone) this.#liveKeyCount--;
    }
    if (!tombstone) this.#liveKeyCount++;
    entry.tombstone = tombstone;
    entry.createRevision = kv.createRevision;
    entry.version = kv.version;
    entry.lease = kv.lease;
    this.#leases.attach(kv.lease, entry);
    this.#trackLeftover(entry);
  }
}
