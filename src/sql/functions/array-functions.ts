/** Functions and operators of arrays. */

import { checkItemCount, checkLength, joinChecked } from "../budget/size-limits.ts";
import { SqlError } from "../sql-error.ts";
import { boundTooLarge, checkDimensions } from "../values/array-text.ts";
import type { SqlType } from "../values/sql-type.ts";
import { SqlArray, type SqlValue } from "../values/sql-value.ts";
import { sizeOf } from "../values/value-size.ts";
import {
  type CallTypes,
  type FunctionDefinition,
  fn,
  generic,
  genericOperator,
  lax,
  laxStable,
  operator,
  setOf,
} from "./define-function.ts";
import type { Evaluate } from "./resolved-call.ts";

const isSame = (a: SqlValue, b: SqlValue, element: SqlType): boolean =>
  a === null || b === null ? a === b : element.equals(a, b);

function checkUpperBound(lowerBound: number | undefined, length: number): void {
  if (lowerBound !== undefined && lowerBound + length > 2_147_483_647) throw boundTooLarge(lowerBound);
}

/** NULL counts as an empty array. */
function add(array: SqlArray | null, item: SqlValue, isAtEnd: boolean): SqlArray {
  const { items, lengths, lowerBounds } = array ?? new SqlArray([]);
  if (lengths.length > 1) throw new SqlError("22000", "argument must be empty or one-dimensional array");
  const all = isAtEnd ? [...items, item] : [item, ...items];
  checkUpperBound(lowerBounds[0], all.length);
  return new SqlArray(all, [all.length], lengths.length === 0 ? undefined : lowerBounds);
}

function concatenate(a: SqlArray, b: SqlArray): SqlArray {
  if (a.lengths.length === 0) return b;
  if (b.lengths.length === 0) return a;
  const difference = a.lengths.length - b.lengths.length;
  const incompatible = (detail: string): SqlError =>
    new SqlError("2202E", "cannot concatenate incompatible arrays", { detail });
  if (Math.abs(difference) > 1) {
    throw incompatible(
      `Arrays of ${a.lengths.length} and ${b.lengths.length} dimensions are not compatible for concatenation.`,
    );
  }
  const [outer, inner] = difference >= 0 ? [a, b] : [b, a];
  const innerLengths = difference === 0 ? inner.lengths.slice(1) : inner.lengths;
  const innerBounds = inner.lowerBounds.slice(difference === 0 ? 1 : 0);
  const differs = (length: number, i: number): boolean =>
    length !== innerLengths[i] || outer.lowerBounds[i + 1] !== innerBounds[i];
  if (outer.lengths.slice(1).some(differs)) {
    throw incompatible(
      difference === 0
        ? "Arrays with differing element dimensions are not compatible for concatenation."
        : "Arrays with differing dimensions are not compatible for concatenation.",
    );
  }
  const first = (outer.lengths[0] ?? 0) + (difference === 0 ? (inner.lengths[0] ?? 0) : 1);
  checkItemCount(a.items.length + b.items.length);
  const items = a.items.concat(b.items);
  const { lowerBounds } = difference === 0 ? a : outer;
  checkUpperBound(lowerBounds[0], first);
  return new SqlArray(items, [first, ...outer.lengths.slice(1)], lowerBounds);
}

function checkOneDimensional({ lengths }: SqlArray, action: string): void {
  if (lengths.length > 1) throw new SqlError("0A000", `${action} multidimensional arrays is not supported`);
}

function positionOf(array: SqlArray, item: SqlValue, from: number | null, element: SqlType): number | null {
  checkOneDimensional(array, "searching for elements in");
  if (array.items.length === 0 || (item === null && !array.items.includes(null))) return null;
  if (from === null) throw new SqlError("22004", "initial position must not be null");
  const first = array.lowerBounds[0] ?? 1;
  for (let i = Math.max(0, from - first); i < array.items.length; i++) {
    if (isSame(array.items[i] ?? null, item, element)) return i + first;
  }
  return null;
}

/** A hash set of the elements, so that comparing two arrays is not quadratic. */
const keysOf = ({ items }: SqlArray, element: SqlType): ReadonlySet<unknown> =>
  new Set(items.flatMap((item) => (item === null ? [] : [element.keyOf(item)])));

const contains = (a: SqlArray, b: SqlArray, element: SqlType): boolean => {
  const keys = keysOf(a, element);
  return b.items.every((item) => item !== null && keys.has(element.keyOf(item)));
};

function fill(value: SqlValue, lengths: SqlArray | null, bounds?: SqlArray | null): SqlArray {
  if (lengths === null || bounds === null) {
    throw new SqlError("22004", "dimension array or low bound array cannot be null");
  }
  for (const list of bounds === undefined ? [lengths] : [lengths, bounds]) {
    if (list.lengths.length > 1) throw new SqlError("2202E", "wrong number of array subscripts");
    if (list.items.includes(null)) throw new SqlError("22004", "dimension values cannot be null");
  }
  const sizes = lengths.items.map(Number);
  checkDimensions(sizes.length);
  if (bounds !== undefined && bounds.items.length !== sizes.length)
    throw new SqlError("2202E", "wrong number of array subscripts");
  const count = sizes.length === 0 ? 0 : sizes.reduce((product, size) => product * size, 1);
  checkItemCount(sizes.some((size) => size < 0) ? Number.POSITIVE_INFINITY : count);
  checkLength(count * sizeOf(value));
  const tooLarge = bounds?.items.find((bound, i) => Number(bound) + (sizes[i] ?? 0) > 2_147_483_647);
  if (tooLarge !== undefined) throw boundTooLarge(Number(tooLarge));
  if (count === 0) return new SqlArray([]);
  return new SqlArray(new Array<SqlValue>(count).fill(value), sizes, bounds?.items.map(Number));
}

const dimension = ({ lengths }: SqlArray, n: number): number | undefined => (n < 1 ? undefined : lengths[n - 1]);

function* subscripts(array: SqlArray, n: number, isReversed: boolean): Iterable<number> {
  const length = dimension(array, n);
  if (length === undefined) return;
  const first = array.lowerBounds[n - 1] ?? 1;
  for (let i = 0; i < length; i++) yield isReversed ? first + length - 1 - i : first + i;
}

const contained =
  (isReversed: boolean) =>
  ({ typeOf }: CallTypes) => {
    const element = typeOf(0).element as SqlType; // declared as anyarray, here and below
    return (_: unknown, a: SqlArray, b: SqlArray): boolean =>
      isReversed ? contains(b, a, element) : contains(a, b, element);
  };

const append: Evaluate = (_, array: SqlArray | null, item) => add(array, item, true);
const prepend: Evaluate = (_, item, array: SqlArray | null) => add(array, item, false);
const join: Evaluate = (_, a: SqlArray | null, b: SqlArray | null) =>
  a === null || b === null ? (a ?? b) : concatenate(a, b);

export const arrayFunctions: readonly FunctionDefinition[] = [
  operator("anycompatiblearray || anycompatible anycompatiblearray", append, lax),
  operator("anycompatible || anycompatiblearray anycompatiblearray", prepend, lax),
  operator("anycompatiblearray || anycompatiblearray anycompatiblearray", join, lax),
  fn("array_append(anycompatiblearray, anycompatible) anycompatiblearray", append, lax),
  fn("array_prepend(anycompatible, anycompatiblearray) anycompatiblearray", prepend, lax),
  fn("array_cat(anycompatiblearray, anycompatiblearray) anycompatiblearray", join, lax),
  genericOperator("anyarray @> anyarray bool", contained(false)),
  genericOperator("anyarray <@ anyarray bool", contained(true)),
  genericOperator("anyarray && anyarray bool", ({ typeOf }) => {
    const element = typeOf(0).element as SqlType;
    return (_, a: SqlArray, b: SqlArray) => {
      const keys = keysOf(a, element);
      return b.items.some((item) => item !== null && keys.has(element.keyOf(item)));
    };
  }),
  fn("array_length(anyarray, int4) int4", (_, array: SqlArray, n: number) => dimension(array, n) ?? null),
  fn("array_lower(anyarray, int4) int4", (_, array: SqlArray, n: number) =>
    dimension(array, n) === undefined ? null : (array.lowerBounds[n - 1] ?? 1),
  ),
  fn("array_upper(anyarray, int4) int4", (_, array: SqlArray, n: number) => {
    const length = dimension(array, n);
    return length === undefined ? null : (array.lowerBounds[n - 1] ?? 1) + length - 1;
  }),
  fn("array_ndims(anyarray) int4", (_, { lengths }: SqlArray) => (lengths.length === 0 ? null : lengths.length)),
  fn("array_dims(anyarray) text", (_, { lengths, lowerBounds }: SqlArray) => {
    if (lengths.length === 0) return null;
    return lengths.map((length, i) => `[${lowerBounds[i] ?? 1}:${(lowerBounds[i] ?? 1) + length - 1}]`).join("");
  }),
  fn("cardinality(anyarray) int4", (_, { items }: SqlArray) => items.length),
  generic(
    "array_position(anycompatiblearray, anycompatible, int4=) int4",
    ({ typeOf }) =>
      (_, array: SqlArray | null, item, from = -2_147_483_648) =>
        array === null ? null : positionOf(array, item, from as number | null, typeOf(0).element as SqlType),
    lax,
  ),
  generic(
    "array_positions(anycompatiblearray, anycompatible) int4[]",
    ({ typeOf }) => {
      const element = typeOf(0).element as SqlType;
      return (_, array: SqlArray | null, item) => {
        if (array === null) return null;
        const { items, lowerBounds } = array;
        checkOneDimensional(array, "searching for elements in");
        return new SqlArray(
          items.flatMap((other, i) => (isSame(other, item, element) ? [i + (lowerBounds[0] ?? 1)] : [])),
        );
      };
    },
    lax,
  ),
  generic(
    "array_remove(anycompatiblearray, anycompatible) anycompatiblearray",
    ({ typeOf }) => {
      const element = typeOf(0).element as SqlType;
      return (_, array: SqlArray | null, item) => {
        if (array === null) return null;
        checkOneDimensional(array, "removing elements from");
        const { items, lowerBounds } = array;
        const remaining = items.filter((other) => !isSame(other, item, element));
        return new SqlArray(remaining, undefined, remaining.length === 0 ? undefined : lowerBounds);
      };
    },
    lax,
  ),
  generic(
    "array_replace(anycompatiblearray, anycompatible, anycompatible) anycompatiblearray",
    ({ typeOf }) => {
      const element = typeOf(0).element as SqlType;
      return (_, array: SqlArray | null, from, to) => {
        if (array === null) return null;
        const { items, lengths, lowerBounds } = array;
        const replaced = items.map((item) => (isSame(item, from, element) ? to : item));
        return new SqlArray(replaced, lengths, lowerBounds);
      };
    },
    lax,
  ),
  fn(
    "array_fill(anyelement, int4[], int4[]=) anyarray",
    (_, value, lengths, bounds) => fill(value, lengths as SqlArray | null, bounds as SqlArray | null | undefined),
    lax,
  ),
  fn("trim_array(anyarray, int4) anyarray", (_, { items, lengths }: SqlArray, count: number) => {
    const length = lengths[0] ?? 0;
    if (count < 0 || count > length) {
      throw new SqlError("2202E", `number of elements to trim must be between 0 and ${length}`);
    }
    const size = length === 0 ? 0 : items.length / length;
    const newLength = length - count;
    return newLength === 0
      ? new SqlArray([])
      : new SqlArray(items.slice(0, newLength * size), [newLength, ...lengths.slice(1)]);
  }),
  generic(
    "array_to_string(anyarray, text, text=) text",
    ({ typeOf }) => {
      const element = typeOf(0).element as SqlType;
      return (env, array: SqlArray | null, separator: string | null, nullText) => {
        if (array === null || separator === null) return null;
        const strings = array.items.flatMap((item) =>
          item === null ? (typeof nullText === "string" ? [nullText] : []) : [element.textOf(item, env)],
        );
        return joinChecked(strings, separator);
      };
    },
    laxStable,
  ),
  setOf(
    "unnest(anyarray) anyelement",
    () =>
      (_, { items }: SqlArray) =>
        items,
  ),
  setOf(
    "generate_subscripts(anyarray, int4, bool=) int4",
    () => (_, array: SqlArray, n: number, isReversed) => subscripts(array, n, isReversed === true),
  ),
];
