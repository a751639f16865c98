/**
 * The read set of a serializable transaction: key ranges that must not have changed when it commits. A large
 * transaction keeps the spans of its runs in the same way.
 * Source  read sets of backward validation: Kung & Robinson 1981, section 3; ranges, against phantoms: Eswaran et al.
 *         1976, section 3.
 *
 * read-set/covers-all. The ranges cover every key that was added. They may cover more: when there are too many,
 *     adjacent ones are merged.
 *     That can cause an unnecessary retry, but never hides a change.
 */
import { compareBytes } from "../../base/bytes.ts";
import { compareEnds, isEmptyRange, type KeyRange } from "../../keyspace/key-range.ts";

export class ReadSet {
  readonly #spansMax: number;
  #spans: KeyRange[] = [];
  #isOrdered = true;

  constructor(spansMax: number) {
    this.#spansMax = spansMax;
  }

  add(range: KeyRange): void {
    if (isEmptyRange(range)) return;
    this.#spans.push(range);
    this.#isOrdered = false;
    if (this.#spans.length >= 2 * this.#spansMax) this.#order();
  }

  /** Returns the ranges in key order. No two of them overlap or touch. */
  spans(): readonly KeyRange[] {
    if (!this.#isOrdered) this.#order();
    return this.#spans;
  }

  #order(): void {
    const joined: KeyRange[] = [];
    for (const span of this.#spans.sort((a, b) => compareBytes(a.from, b.from))) {
      const last = joined.at(-1);
      if (last === undefined || compareEnds(last.to, span.from) < 0) joined.push(span);
      else joined[joined.length - 1] = joinOf(last, span);
    }
    this.#spans = joined.length <= this.#spansMax ? joined : halved(joined);
    this.#isOrdered = true;
  }
}

const joinOf = (a: KeyRange, b: KeyRange): KeyRange => ({
  from: a.from,
  to: compareEnds(a.to, b.to) >= 0 ? a.to : b.to,
});

/** read-set/covers-all: merges adjacent pairs, including the keys between them. */
function halved(spans: readonly KeyRange[]): KeyRange[] {
  const joined: KeyRange[] = [];
  for (let i = 0; i < spans.length; i += 2) {
    const [a, b] = [spans[i], spans[i + 1]];
    if (a !== undefined) joined.push(b === undefined ? a : joinOf(a, b));
  }
  return joined;
}
