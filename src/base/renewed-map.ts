/**
 * A long-lived map whose entries are short-lived, such as the open transactions.
 *
 * V8 replaces the table of a `Map` whenever deleted entries fill it, and links the old table to the new one for the
 * sake of iterators. Once one table is in the old generation, that chain keeps all later ones alive, with their
 * entries, until the next full collection. A new `Map` starts without a link.
 */

/** V8 replaces the table of a small map about this often, so a renewal costs no more than that. */
const DELETIONS_MIN = 64;
/** The entries of a larger map are not short-lived. */
const RENEWED_SIZE_MAX = 1_024;

export class RenewedMap<K, V> {
  #map = new Map<K, V>();
  #deletions = 0;
  /** An iterator would not see the changes after a renewal. */
  #iterators = 0;

  get size(): number {
    return this.#map.size;
  }

  get(key: K): V | undefined {
    return this.#map.get(key);
  }

  has(key: K): boolean {
    return this.#map.has(key);
  }

  set(key: K, value: V): void {
    this.#map.set(key, value);
  }

  delete(key: K): boolean {
    const map = this.#map;
    if (!map.delete(key)) return false;
    const { size } = map;
    if (++this.#deletions >= DELETIONS_MIN + size && size <= RENEWED_SIZE_MAX && this.#iterators === 0) {
      this.#deletions = 0;
      this.#map = new Map(map);
    }
    return true;
  }

  clear(): void {
    if (this.#iterators === 0) this.#map = new Map();
    else this.#map.clear();
  }

  keys(): IterableIterator<K> {
    return this.#iterate((map) => map.keys());
  }

  values(): IterableIterator<V> {
    return this.#iterate((map) => map.values());
  }

  [Symbol.iterator](): IterableIterator<[K, V]> {
    return this.#iterate((map) => map.entries());
  }

  *#iterate<T>(open: (map: Map<K, V>) => Iterable<T>): IterableIterator<T> {
    this.#iterators++;
    try {
      yield* open(this.#map);
    } finally {
      this.#iterators--;
    }
  }
}
