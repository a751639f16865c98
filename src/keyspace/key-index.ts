/**
 * The keys of a memtable, in typed arrays: a hash table to find one, and a linked list in key order to scan them. A key
 * is a number from 1 on, and 0 means none. Keys are never removed, so a scan may continue after an insertion.
 *
 * Costs, with n keys: `find` takes O(1), `add` and `lowerBound` take O(log n). New keys are put in order in batches, or
 * when a scan needs them: between two commits the index leaves the CPU's caches, and each search would wait for memory.
 *
 * key-index/bounded-probes. A key that finds no free slot near its hash is only in the ordered index, where `find` then
 *     searches. So keys with equal hashes, which a client can construct, cost O(log n) each.
 */

/** The fields of a key. Its bytes are `chunks[CHUNK][START, END)`. Key 0 links the ends of the list. */
const CHUNK = 0;
const START = 1;
const END = 2;
const HASH = 3;
const NEXT = 4;
const PREVIOUS = 5;
const VALUE = 6;
const FIELDS = 8;

const PROBES_MAX = 32;
const LEAF_KEYS_MAX = 128;
/** A batch takes a few milliseconds. */
const UNORDERED_MAX = 4_096;

/** Returns an array of twice the length that begins with `array`. */
export function doubled(array: Int32Array): Int32Array {
  const larger = new Int32Array(2 * array.length);
  larger.set(array);
  return larger;
}

// All indexes into the arrays below are keys, slots or positions that this class has made.
export class KeyIndex {
  count = 0;
  readonly #chunks: readonly Uint8Array[];
  #fields: Int32Array = new Int32Array(2 * FIELDS);
  /** At most half full. */
  #slots: Int32Array = new Int32Array(16);
  /** The keys in order, for binary search. The first element of a leaf is the number of keys after it. */
  readonly #leaves: Int32Array[] = [];
  /** Later keys are not in the list and the leaves yet. */
  #ordered = 0;
  /** Where `#search` has ended. */
  #leaf = 0;
  #position = 0;

  /** The caller appends to `chunks`, and never changes the bytes of a key. */
  constructor(chunks: readonly Uint8Array[]) {
    this.#chunks = chunks;
  }

  /** `hash` is the `hashKey` of `key`. */
  find(key: Uint8Array, hash: number): number {
    const slots = this.#slots;
    for (let i = 0; i < PROBES_MAX; i++) {
      const found = slots[(hash + i) & (slots.length - 1)] as number;
      if (found === 0) return 0;
      if (this.#fields[found * FIELDS + HASH] === hash && this.#compare(found, key, 0, key.length) === 0) return found;
    }
    const found = this.lowerBound(key); // key-index/bounded-probes
    return found !== 0 && this.#compare(found, key, 0, key.length) === 0 ? found : 0;
  }

  /** Adds a key that is not there. Its bytes are at `start` of a chunk already. */
  add(key: Uint8Array, hash: number, chunk: number, start: number): number {
    const added = ++this.count;
    const at = added * FIELDS;
    if (at === this.#fields.length) this.#fields = doubled(this.#fields);
    const fields = this.#fields;
    fields[at + CHUNK] = chunk;
    fields[at + START] = start;
    fields[at + END] = start + key.length;
    fields[at + HASH] = hash;
    if (added - this.#ordered >= UNORDERED_MAX) this.#order();
    if (2 * added <= this.#slots.length) this.#addToSlots(added);
    else {
      this.#slots = new Int32Array(2 * this.#slots.length);
      for (let each = 1; each <= added; each++) this.#addToSlots(each);
    }
    return added;
  }

  /** The first key that is not less than `key`. `next` and `previous` may skip the keys that are added later. */
  lowerBound(key: Uint8Array): number {
    if (this.#ordered < this.count) this.#order();
    this.#search(key, 0, key.length);
    return this.#found();
  }

  #order(): void {
    const fields = this.#fields;
    /** The key that was inserted just before `#position`. */
    let last = 0;
    while (this.#ordered < this.count) {
      const key = ++this.#ordered;
      const at = key * FIELDS;
      const bytes = this.#chunks[fields[at + CHUNK] as number] as Uint8Array;
      const start = fields[at + START] as number;
      const length = (fields[at + END] as number) - start;
      const after = this.next(last);
      const isNext =
        last !== 0 &&
        this.#compare(last, bytes, start, length) < 0 &&
        (after === 0 || this.#compare(after, bytes, start, length) > 0);
      if (!isNext) this.#search(bytes, start, length);
      const next = isNext ? after : this.#found();
      const previous = fields[next * FIELDS + PREVIOUS] as number;
      fields[at + NEXT] = next;
      fields[at + PREVIOUS] = previous;
      fields[previous * FIELDS + NEXT] = key;
      fields[next * FIELDS + PREVIOUS] = key;
      last = this.#addToLeaf(key) ? key : 0;
    }
  }

  /** The key at which `#search` has ended. */
  #found(): number {
    const leaf = this.#leaves[this.#leaf];
    if (leaf === undefined) return 0;
    return this.#position <= (leaf[0] as number)
      ? (leaf[this.#position] as number)
      : this.next(leaf[this.#position - 1] as number);
  }

  /** After 0 comes the first key. */
  next(key: number): number {
    return this.#fields[key * FIELDS + NEXT] as number;
  }

  /** Before 0 comes the last key. */
  previous(key: number): number {
    return this.#fields[key * FIELDS + PREVIOUS] as number;
  }

  /** The caller's number for the key, initially 0. */
  value(key: number): number {
    return this.#fields[key * FIELDS + VALUE] as number;
  }

  setValue(key: number, value: number): void {
    this.#fields[key * FIELDS + VALUE] = value;
  }

  /** A view, which must not be modified. */
  bytes(key: number): Uint8Array {
    const fields = this.#fields;
    const at = key * FIELDS;
    return (this.#chunks[fields[at + CHUNK] as number] as Uint8Array).subarray(fields[at + START], fields[at + END]);
  }

  /** Compares `key` with the `length` bytes at `from` of `other`. */
  #compare(key: number, other: Uint8Array, from: number, length: number): number {
    const fields = this.#fields;
    const bytes = this.#chunks[fields[key * FIELDS + CHUNK] as number] as Uint8Array;
    const start = fields[key * FIELDS + START] as number;
    const own = (fields[key * FIELDS + END] as number) - start;
    for (let i = 0, shorter = own < length ? own : length; i < shorter; i++) {
      const difference = (bytes[start + i] as number) - (other[from + i] as number);
      if (difference !== 0) return difference;
    }
    return own - length;
  }

  #search(bytes: Uint8Array, start: number, length: number): void {
    const leaves = this.#leaves;
    let low = 0;
    for (let high = leaves.length - 1; low < high;) {
      const middle = (low + high + 1) >>> 1;
      if (this.#compare((leaves[middle] as Int32Array)[1] as number, bytes, start, length) <= 0) low = middle;
      else high = middle - 1;
    }
    const leaf = leaves[low];
    let position = 1;
    for (let end = (leaf?.[0] ?? 0) + 1; position < end;) {
      const middle = (position + end) >>> 1;
      if (this.#compare((leaf as Int32Array)[middle] as number, bytes, start, length) < 0) position = middle + 1;
      else end = middle;
    }
    this.#leaf = low;
    this.#position = position;
  }

  /** Inserts the key at `#position`, which then follows it. False: the leaf was split, so the position is lost. */
  #addToLeaf(key: number): boolean {
    const leaf = (this.#leaves[this.#leaf] ??= new Int32Array(1 + LEAF_KEYS_MAX));
    const count = (leaf[0] as number) + 1;
    for (let i = count; i > this.#position; i--) leaf[i] = leaf[i - 1] as number;
    leaf[this.#position++] = key;
    leaf[0] = count;
    if (count < LEAF_KEYS_MAX) return true;
    const upper = new Int32Array(1 + LEAF_KEYS_MAX);
    upper.set(leaf.subarray(1 + LEAF_KEYS_MAX / 2), 1);
    upper[0] = LEAF_KEYS_MAX / 2;
    leaf[0] = LEAF_KEYS_MAX / 2;
    this.#leaves.splice(this.#leaf + 1, 0, upper);
    return false;
  }

  #addToSlots(key: number): void {
    const slots = this.#slots;
    const hash = this.#fields[key * FIELDS + HASH] as number;
    for (let i = 0; i < PROBES_MAX; i++) {
      const slot = (hash + i) & (slots.length - 1);
      if (slots[slot] !== 0) continue;
      slots[slot] = key;
      return;
    }
  }
}
