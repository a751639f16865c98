/**
 * The read set of a serializable transaction: key ranges that must not have changed when it commits. A large
 * transaction keeps the spans of its runs in the same way.
 * Source  read sets of backward validation: Kung & Robinson 1981, section 3; ranges, against phantoms: Eswaran et al.
 *         1976, section 3.
 *
 * read-set/covers-all. The ranges cover every key that was added. They may cover more: when there are too many,
 *     adjacent ones are merged.
 *     That can cause an unnecessary retry, but never hides a change.
 * read-set/near-first. The ranges with the longest common prefix are merged first, so the keys between two tables
 *     stay outside unless most ranges are in different tables. Among those keys are sequences, which a transaction
 *     advances in other transactions: if it covers them, every retry fails too.
 */
import { compareBytes, EMPTY_BYTES } from "../../base/bytes.ts";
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

/** read-set/covers-all: merges half of the spans into their predecessors, including the keys between them. */
function halved(spans: readonly KeyRange[]): KeyRange[] {
  // read-set/near-first. The odd positions break ties, so equally near spans are merged in pairs.
  const nearnessOf = ({ from }: KeyRange, at: number): number =>
    2 * sharedLength(spans[at - 1]?.to ?? EMPTY_BYTES, from) + (at % 2);
  const gaps = spans.map((span, at) => ({ at, nearness: nearnessOf(span, at) })).slice(1);
  const ranked = gaps.sort((a, b) => b.nearness - a.nearness);
  const merged = new Set(ranked.slice(0, Math.floor(spans.length / 2)).map(({ at }) => at));
  const joined: KeyRange[] = [];
  for (const [at, span] of spans.entries()) {
    const last = joined.at(-1);
    if (last !== undefined && merged.has(at)) joined[joined.length - 1] = joinOf(last, span);
    else joined.push(span);
  }
  return joined;
}

function sharedLength(a: Uint8Array, b: Uint8Array): number {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length++;
  return length;
}
