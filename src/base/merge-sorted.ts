/** The full outer join of two sorted streams of pages. */

/** At least one of the two is defined. */
export type Pair<T> = readonly [left: T | undefined, right: T | undefined];

/** Each stream must ascend strictly by `compare`. It holds one page of each. */
export async function* mergeSorted<T extends object>(
  left: AsyncIterable<readonly T[]>,
  right: AsyncIterable<readonly T[]>,
  compare: (a: T, b: T) => number,
): AsyncGenerator<readonly Pair<T>[], void, undefined> {
  const [a, b] = [new Cursor(left), new Cursor(right)];
  try {
    for (;;) {
      await a.fill();
      await b.fill();
      if (a.isDone && b.isDone) return;
      const pairs: Pair<T>[] = [];
      while ((a.head !== undefined || b.head !== undefined) && a.isReady && b.isReady) {
        const order = a.head === undefined ? 1 : b.head === undefined ? -1 : compare(a.head, b.head);
        pairs.push([order <= 0 ? a.take() : undefined, order >= 0 ? b.take() : undefined]);
      }
      yield pairs;
    }
  } finally {
    await Promise.all([a.pages.return?.(), b.pages.return?.()]);
  }
}

class Cursor<T> {
  readonly pages: AsyncIterator<readonly T[]>;
  isDone = false;
  #page: readonly T[] = [];
  #at = 0;

  constructor(pages: AsyncIterable<readonly T[]>) {
    this.pages = pages[Symbol.asyncIterator]();
  }

  get head(): T | undefined {
    return this.#page[this.#at];
  }

  get isReady(): boolean {
    return this.isDone || this.#at < this.#page.length;
  }

  take(): T | undefined {
    return this.#page[this.#at++];
  }

  async fill(): Promise<void> {
    while (!this.isReady) {
      const next = await this.pages.next();
      [this.isDone, this.#page, this.#at] = next.done === true ? [true, [], 0] : [false, next.value, 0];
    }
  }
}
