/** A map for caches, which `put` keeps at a maximum size. */
export class BoundedMap<V, K = string> extends Map<K, V> {
  readonly #entriesMax: number;

  constructor(entriesMax: number) {
    super();
    this.#entriesMax = entriesMax;
  }

  /** Evicts the entry that was written least recently. Returns the value. */
  put(key: K, value: V): V {
    this.delete(key);
    this.set(key, value);
    if (this.size > this.#entriesMax) this.delete(this.keys().next().value ?? key);
    return value;
  }
}
