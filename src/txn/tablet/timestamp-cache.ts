/**
 * Tracks the highest timestamp at which each key was read, because nothing may be written at or below it any more.
 * CockroachDB has the same structure under the same name.
 * Owns    a bounded memory for it: hashed slots for single keys, a list of ranges for scans, and a low-water mark for
 *         everything else.
 * Source  read timestamps in basic timestamp ordering: Bernstein & Goodman 1981, section 4.
 *
 * timestamp-cache/never-forgets. The cache never forgets a read: `readAt(key)` is at least the timestamp of every read
 *     of the key. It may be higher, because keys share slots, ranges are joined, and dropped ranges raise the low-water
 *     mark. That only costs a writer a newer timestamp.
 * timestamp-cache/monotonic. Timestamps only rise.
 *
 * Example: the list is full with four ranges, read at 10, 20, 30 and 40, and a fifth one is read at 50. The older half
 * is dropped, and the low-water mark rises to 30. A write at 25 to a key that was never read now gets `write-too-old`,
 * and succeeds with the new timestamp 51. Without raising the mark, a write could come below a dropped read.
 */
import { assert } from "../../base/assert.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { containsKey, containsRange, isEmptyRange, isOneKey, type KeyRange } from "../../keyspace/key-range.ts";

export interface TimestampCacheOptions {
  /** Slots for single keys: a power of two. The table is allocated at the first read, and grows up to this size. */
  readonly slotsMax: number;
  readonly spansMax: number;
}

interface Span {
  readonly range: KeyRange;
  stamp: Timestamp;
}

const FIRST_SLOTS = 256;
/** Ranges at the end of the list that a new one is compared with. */
const COMPARED_MAX = 8;

export class TimestampCache {
  readonly #slotsMax: number;
  readonly #spansMax: number;
  #low: Timestamp;
  /** The highest timestamp of all: most writers are above it, and need no further check. */
  #high: Timestamp;
  #slots = new Float64Array(0);
  /** Reads since the slots grew. */
  #raises = 0;
  #spans: Span[] = [];
  #spansHigh: Timestamp = TIMESTAMP_ZERO;

  /** `low`: every key may have been read up to here. */
  constructor(low: Timestamp, { slotsMax, spansMax }: TimestampCacheOptions) {
    assert(slotsMax >= FIRST_SLOTS && Number.isInteger(Math.log2(slotsMax)), "a power of two of slots", { slotsMax });
    assert(spansMax >= 2, "some spans", { spansMax });
    this.#low = low;
    this.#high = low;
    this.#slotsMax = slotsMax;
    this.#spansMax = spansMax;
  }

  get low(): Timestamp {
    return this.#low;
  }

  get slots(): number {
    return this.#slots.length;
  }

  get spans(): number {
    return this.#spans.length;
  }

  /** The key may have been read up to this timestamp. */
  readAt(key: Uint8Array): Timestamp {
    let stamp = this.#low;
    if (this.#high <= stamp) return stamp;
    if (this.#slots.length > 0) {
      const slot = this.#slots[this.#slotOf(key)] as number; // the mask keeps the index in bounds
      if (slot > stamp) stamp = slot as Timestamp; // only timestamps are stored
    }
    if (this.#spansHigh <= stamp) return stamp;
    for (const span of this.#spans) if (span.stamp > stamp && containsKey(span.range, key)) stamp = span.stamp;
    return stamp;
  }

  /** True if the key may have been read at `at` or later: the same as `readAt(key) >= at`, but usually faster. */
  isReadAt(key: Uint8Array, at: Timestamp): boolean {
    return this.#high >= at && this.readAt(key) >= at;
  }

  raise(key: Uint8Array, at: Timestamp): void {
    if (at <= this.#low) return;
    if (at > this.#high) this.#high = at;
    if (++this.#raises > this.#slots.length && this.#slots.length < this.#slotsMax) this.#grow();
    const slot = this.#slotOf(key);
    if ((this.#slots[slot] as number) < at) this.#slots[slot] = at; // the mask keeps the index in bounds
  }

  raiseRange(range: KeyRange, at: Timestamp): void {
    if (isOneKey(range)) return this.raise(range.from, at);
    if (at <= this.#low || isEmptyRange(range)) return;
    if (at > this.#high) this.#high = at;
    if (at > this.#spansHigh) this.#spansHigh = at;
    const spans = this.#spans;
    // A scan that is repeated updates its entry. Only recent entries are compared.
    for (let i = spans.length - 1; i >= 0 && i >= spans.length - COMPARED_MAX; i--) {
      const span = spans[i];
      if (span === undefined || !containsRange(span.range, range)) continue;
      if (span.stamp >= at) return;
      if (!containsRange(range, span.range)) continue;
      span.stamp = at;
      return;
    }
    spans.push({ range: { from: range.from.slice(), to: range.to?.slice() }, stamp: at });
    if (spans.length > this.#spansMax) this.#evict();
  }

  /** Every key counts as read up to `at`: for closed timestamps, and for reads that this leader cannot know of. */
  raiseLow(at: Timestamp): void {
    if (at <= this.#low) return;
    this.#low = at;
    if (at > this.#high) this.#high = at;
    this.#spans = this.#spans.filter(({ stamp }) => stamp > at);
  }

  /** timestamp-cache/never-forgets: drops the older half of the ranges, and raises the low-water mark over them. */
  #evict(): void {
    const stamps = this.#spans.map(({ stamp }) => stamp).sort((a, b) => a - b);
    const middle = stamps[stamps.length >> 1];
    assert(middle !== undefined, "there are ranges to drop");
    this.raiseLow(middle);
  }

  /** Doubles the slots. The keys of a slot move to the two that share its lower bits, so both copy its timestamp. */
  #grow(): void {
    const before = this.#slots;
    this.#slots = new Float64Array(before.length === 0 ? FIRST_SLOTS : before.length * 2);
    this.#raises = 0;
    for (let i = 0; before.length > 0 && i < this.#slots.length; i++) {
      this.#slots[i] = before[i & (before.length - 1)] as number; // the mask keeps the index in bounds
    }
  }

  #slotOf(key: Uint8Array): number {
    return hash(key) & (this.#slots.length - 1);
  }
}

/** FNV-1a with a final mix, so that the lower bits depend on all: enough to spread keys, and the same on every host. */
function hash(key: Uint8Array): number {
  let value = 0x811c9dc5;
  for (let i = 0; i < key.length; i++) value = Math.imul(value ^ (key[i] as number), 0x01000193); // in bounds
  value = Math.imul(value ^ (value >>> 15), 0x2c1b3c6d);
  return (value ^ (value >>> 13)) >>> 0;
}
