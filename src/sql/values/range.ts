/**
 * Ranges and multiranges as values, and the order of their bounds.
 * Source  PostgreSQL 15, section 8.17 of its documentation.
 *
 * A range of a discrete type is always in the form `[a,b)`. The ranges of a multirange are sorted, and none is empty or
 * touches another. So equal sets have equal bounds.
 */
import { SqlError } from "../sql-error.ts";
import type { SqlType } from "./sql-type.ts";
import type { CustomValue, SqlValue } from "./sql-value.ts";
import { sizeOf } from "./value-size.ts";

export interface Bound {
  /** null: unbounded. */
  readonly value: SqlValue;
  /** The bound lies just below (−1) or just above (1) the value: `[a` and `a)` are −1, `(a` and `a]` are 1. */
  readonly side: -1 | 1;
}

/** An unbounded end lies below (−1) or above (1) all values. */
export const lowerBound = (value: SqlValue, isInclusive: boolean): Bound => ({
  value,
  side: value === null || isInclusive ? -1 : 1,
});
export const upperBound = (value: SqlValue, isInclusive: boolean): Bound => ({
  value,
  side: value === null || isInclusive ? 1 : -1,
});

export const includesLower = ({ lower }: Range): boolean => lower.value !== null && lower.side < 0;
export const includesUpper = ({ upper }: Range): boolean => upper.value !== null && upper.side > 0;

export class Range implements CustomValue {
  readonly lower: Bound;
  readonly upper: Bound;

  constructor(lower: Bound, upper: Bound) {
    this.lower = lower;
    this.upper = upper;
  }

  get isEmpty(): boolean {
    return this.lower.value === null && this.lower.side > 0;
  }

  get byteSize(): number {
    return 16 + sizeOf(this.lower.value) + sizeOf(this.upper.value);
  }
}

/** It begins above all values and ends below them, so it overlaps nothing and every range contains it. */
export const EMPTY_RANGE: Range = new Range({ value: null, side: 1 }, { value: null, side: -1 });

export class Multirange implements CustomValue {
  readonly ranges: readonly Range[];
  readonly byteSize: number;

  constructor(ranges: readonly Range[]) {
    this.ranges = ranges;
    this.byteSize = ranges.reduce((sum, range) => sum + range.byteSize, 4);
  }
}

/** The smallest range that contains the set. */
export function hullOf(set: Range | Multirange): Range {
  if (set instanceof Range) return set;
  const [first, last] = [set.ranges[0], set.ranges.at(-1)];
  return first === undefined || last === undefined ? EMPTY_RANGE : new Range(first.lower, last.upper);
}

/** The operations on the ranges of one subtype. */
export class RangeAlgebra {
  readonly subtype: SqlType;
  readonly #next: ((value: SqlValue) => SqlValue | undefined) | undefined;

  /** `next`: for a discrete type, the following value. It returns undefined for an infinite one. */
  constructor(subtype: SqlType, next?: (value: SqlValue) => SqlValue | undefined) {
    this.subtype = subtype;
    this.#next = next;
  }

  /** Lower and upper bounds have one order. Two ranges are adjacent if one ends where the other begins. */
  compareBounds(a: Bound, b: Bound): number {
    if (a.value === null) return b.value === null ? a.side - b.side : a.side;
    if (b.value === null) return -b.side;
    const order = this.subtype.compare(a.value, b.value);
    return order === 0 ? a.side - b.side : order;
  }

  /** The empty range first, then by the lower bound, then by the upper. */
  compare(a: Range, b: Range): number {
    if (a.isEmpty || b.isEmpty) return Number(b.isEmpty) - Number(a.isEmpty);
    const order = this.compareBounds(a.lower, b.lower);
    return order === 0 ? this.compareBounds(a.upper, b.upper) : order;
  }

  /** Checks the bounds that a user has given. */
  make(lower: Bound, upper: Bound): Range {
    if (lower.value !== null && upper.value !== null && this.subtype.compare(lower.value, upper.value) > 0)
      throw new SqlError("22000", "range lower bound must be less than or equal to range upper bound");
    if (this.compareBounds(lower, upper) >= 0) return EMPTY_RANGE;
    return this.between(this.#canonical(lower), this.#canonical(upper));
  }

  #canonical(bound: Bound): Bound {
    const value = bound.value === null || bound.side < 0 ? undefined : this.#next?.(bound.value);
    return value === undefined ? bound : { value, side: -1 };
  }

  /** For bounds of other ranges. */
  between(lower: Bound, upper: Bound): Range {
    return this.compareBounds(lower, upper) < 0 ? new Range(lower, upper) : EMPTY_RANGE;
  }

  overlaps(a: Range, b: Range): boolean {
    return this.compareBounds(a.lower, b.upper) < 0 && this.compareBounds(b.lower, a.upper) < 0;
  }

  contains(outer: Range, inner: Range): boolean {
    return this.compareBounds(outer.lower, inner.lower) <= 0 && this.compareBounds(inner.upper, outer.upper) <= 0;
  }

  intersection(a: Range, b: Range): Range {
    return this.between(
      this.compareBounds(a.lower, b.lower) >= 0 ? a.lower : b.lower,
      this.compareBounds(a.upper, b.upper) <= 0 ? a.upper : b.upper,
    );
  }

  /** The smallest range that contains both. */
  hull(a: Range, b: Range): Range {
    return this.between(
      this.compareBounds(a.lower, b.lower) < 0 ? a.lower : b.lower,
      this.compareBounds(a.upper, b.upper) > 0 ? a.upper : b.upper,
    );
  }

  /** The union of any ranges. */
  multirange(ranges: readonly Range[]): Multirange {
    const merged: Range[] = [];
    for (const range of ranges.filter(({ isEmpty }) => !isEmpty).sort((a, b) => this.compare(a, b))) {
      const last = merged.at(-1);
      if (last === undefined || this.compareBounds(last.upper, range.lower) < 0) merged.push(range);
      else merged[merged.length - 1] = this.hull(last, range);
    }
    return new Multirange(merged);
  }

  /** Both lists are those of multiranges, and so is the result. */
  intersectionOfAll(left: readonly Range[], right: readonly Range[]): readonly Range[] {
    const common: Range[] = [];
    for (let i = 0, j = 0; ;) {
      const [a, b] = [left[i], right[j]];
      if (a === undefined || b === undefined) return common;
      if (this.overlaps(a, b)) common.push(this.intersection(a, b));
      if (this.compareBounds(a.upper, b.upper) < 0) i++;
      else j++;
    }
  }

  differenceOfAll(left: readonly Range[], right: readonly Range[]): readonly Range[] {
    const starts = [lowerBound(null, false), ...right.map(({ upper }) => upper)];
    const gaps = starts.map((start, i) => this.between(start, right[i]?.lower ?? upperBound(null, false)));
    return this.intersectionOfAll(
      left,
      gaps.filter(({ isEmpty }) => !isEmpty),
    );
  }
}
