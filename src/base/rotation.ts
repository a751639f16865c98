/** Selects a few items of a list at a time, in turn, so that periodic work does not grow with the list. */
export class Rotation {
  #next: number;

  /** `first`: the position of the first item to select. Positions wrap around. */
  constructor(first = 0) {
    this.#next = first;
  }

  /** The next `count` items, or all if there are no more. While the list stays the same, all are selected equally. */
  take<T>(items: readonly T[], count: number): readonly T[] {
    if (items.length <= count) return items;
    const from = this.#next % items.length;
    this.#next = from + count;
    return [...items.slice(from, from + count), ...items.slice(0, Math.max(0, from + count - items.length))];
  }
}
