/**
 * Assignment to an element or a slice of an array.
 * Source  PostgreSQL 15, section 8.15.4 of its documentation.
 *
 * Only an array with one dimension grows. It does so at both ends, and the gap is filled with nulls.
 */
import { checkItemCount } from "../budget/size-limits.ts";
import { SqlError } from "../sql-error.ts";
import { SqlArray, type SqlValue } from "../values/sql-value.ts";

/** An omitted bound is that of the array. */
export interface SliceBounds {
  readonly lower: number | undefined;
  readonly upper: number | undefined;
}

interface Span {
  readonly lower: number;
  readonly length: number;
}

const INT4_MAX = 2 ** 31 - 1;

const subscriptError = (message: string): SqlError => new SqlError("2202E", message);

const sizeOfSpans = (spans: readonly Span[]): number => spans.reduce((product, { length }) => product * length, 1);

export function withElement(old: SqlArray | null, value: SqlValue, at: readonly number[]): SqlArray {
  if (old !== null && old.items.length > 0 && old.lengths.length !== at.length)
    throw subscriptError("wrong number of array subscripts");
  const bounds = at.map((index) => ({ lower: index, upper: index }));
  return withSlice(old, [value], bounds);
}

/** `source` fills the slice in storage order. Further items are ignored. */
export function withSlice(old: SqlArray | null, source: readonly SqlValue[], bounds: readonly SliceBounds[]): SqlArray {
  if (old === null || old.items.length === 0) return newArray(source, bounds);
  if (bounds.length > old.lengths.length) throw subscriptError("wrong number of array subscripts");
  const slice = spansOf(old).map((span, i): Span => {
    const { lower = span.lower, upper = span.lower + span.length - 1 } = bounds[i] ?? {};
    if (lower > upper) throw subscriptError("upper bound cannot be less than lower bound");
    if (old.lengths.length > 1 && (lower < span.lower || upper >= span.lower + span.length))
      throw subscriptError("array subscript out of range");
    return { lower, length: upper - lower + 1 };
  });
  const { items, spans } = grownTo(old, slice);
  if (source.length < sizeOfSpans(slice)) throw subscriptError("source array too small");
  let next = 0;
  const fill = (dimension: number, base: number): void => {
    const [part, whole] = [slice[dimension], spans[dimension]];
    if (part === undefined || whole === undefined) items[base] = source[next++] ?? null;
    else for (let i = 0; i < part.length; i++) fill(dimension + 1, base * whole.length + part.lower - whole.lower + i);
  };
  fill(0, 0);
  return arrayOf(items, spans);
}

const spansOf = ({ lengths, lowerBounds }: SqlArray): readonly Span[] =>
  lengths.map((length, i) => ({ lower: lowerBounds[i] ?? 1, length }));

function arrayOf(items: readonly SqlValue[], spans: readonly Span[]): SqlArray {
  const last = spans.find(({ lower, length }) => lower + length > INT4_MAX);
  if (last !== undefined) throw new SqlError("54000", `array lower bound is too large: ${last.lower}`);
  return new SqlArray(
    items,
    spans.map(({ length }) => length),
    spans.map(({ lower }) => lower),
  );
}

function newArray(source: readonly SqlValue[], bounds: readonly SliceBounds[]): SqlArray {
  const spans = bounds.map(({ lower, upper }): Span => {
    if (lower !== undefined && upper !== undefined) return { lower, length: upper - lower + 1 };
    throw new SqlError("2202E", "array slice subscript must provide both boundaries", {
      detail: "When assigning to a slice of an empty array value, slice boundaries must be fully specified.",
    });
  });
  const size = sizeOfSpans(spans);
  checkItemCount(spans.some(({ length }) => length < 0) ? Number.POSITIVE_INFINITY : size);
  if (source.length < size) throw subscriptError("source array too small");
  return size === 0 ? new SqlArray([]) : arrayOf(source.slice(0, size), spans);
}

/** A copy of the items, with capacity for the slice. */
function grownTo(
  old: SqlArray,
  [part]: readonly Span[],
): { readonly items: SqlValue[]; readonly spans: readonly Span[] } {
  const spans = spansOf(old);
  const [whole] = spans;
  if (spans.length > 1 || part === undefined || whole === undefined) return { items: [...old.items], spans };
  const before = Math.max(0, whole.lower - part.lower);
  const after = Math.max(0, part.lower + part.length - whole.lower - whole.length);
  checkItemCount(before + whole.length + after);
  const nulls = (count: number): SqlValue[] => new Array<SqlValue>(count).fill(null);
  const items = nulls(before).concat(old.items, nulls(after));
  return { items, spans: [{ lower: whole.lower - before, length: items.length }] };
}
