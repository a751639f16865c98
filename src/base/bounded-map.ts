/** A map for caches, which `put` keeps at a maximum size. */
export class BoundedMap<V> extends Map<string, V> {
  readonly #entriesMax: number;

  constructor(entriesMax: number) {
    super();
    this.#entriesMax = entriesMax;
  }

  /** Evicts the entry that was written least recently. */
  put(key: string, value: V): void {
    this.delete(key);
    this.set(key, value);
    if (this.size > this.#entriesMax) this.delete(this.keys().next().value ?? key);
  }
}
