/** Building and reading arrays as PostgreSQL does: chapter 8.15 of its documentation. */
import { nestArrays } from "../../values/array-type.ts";
import { SqlArray, type SqlValue } from "../../values/sql-value.ts";

/** ARRAY[ARRAY[1, 2], ARRAY[3, 4]]: one dimension more than the items have. */
export function arrayOfItems(values: readonly SqlValue[]): SqlArray {
  const arrays = values as readonly (SqlArray | null)[];
  return arrays.every((array) => array === null || array.items.length === 0) ? new SqlArray([]) : nestArrays(arrays);
}

/** a[i][j]. Null if out of bounds, or for the wrong number of subscripts. */
export function elementAt(array: SqlArray, subscripts: readonly number[]): SqlValue {
  if (subscripts.length !== array.lengths.length) return null;
  let index = 0;
  for (const [i, subscript] of subscripts.entries()) {
    const [length, lower] = [array.lengths[i] as number, array.lowerBounds[i] as number];
    const offset = subscript - lower;
    if (offset < 0 || offset >= length) return null;
    index = index * length + offset;
  }
  return array.items[index] ?? null;
}

/** a[i:j]. Missing bounds are those of the array. The result begins with the subscript 1. */
export function sliceOf(
  array: SqlArray,
  subscripts: readonly { readonly lower: number | undefined; readonly upper: number | undefined }[],
): SqlArray {
  const count = array.lengths.length;
  if (subscripts.length > count) return new SqlArray([]);
  const ranges = array.lengths.map((length, i) => {
    const first = array.lowerBounds[i] as number;
    const lower = Math.max(subscripts[i]?.lower ?? first, first);
    const upper = Math.min(subscripts[i]?.upper ?? first + length - 1, first + length - 1);
    return { from: lower - first, length: upper - lower + 1 };
  });
  if (count === 0 || ranges.some(({ length }) => length <= 0)) return new SqlArray([]);
  const items: SqlValue[] = [];
  const collect = (dimension: number, base: number): void => {
    const range = ranges[dimension];
    if (range === undefined) {
      items.push(array.items[base] ?? null);
      return;
    }
    for (let i = 0; i < range.length; i++)
      collect(dimension + 1, base * (array.lengths[dimension] as number) + range.from + i);
  };
  collect(0, 0);
  return new SqlArray(
    items,
    ranges.map(({ length }) => length),
  );
}
