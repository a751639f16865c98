/**
 * Extends a span to the further index columns that an OR restricts. Row comparisons and lists of rows are such ORs.
 *
 *     index (a, b)    (a, b) > (1, 5)                 keys after (1, 5), instead of all from (1)
 *                     (a, b) IN ((1, 5), (2, 7))      the keys (1, 5) and (2, 7), instead of all of (1) and (2)
 *
 * row-spans/superset. The extended span contains every row that satisfies the OR, which is still checked for each row.
 */

import { mayFail } from "../bound/expression.ts";
import { alternativeComparisons, type Comparison, type IndexColumn, type Span } from "./key-spans.ts";

export function extendedSpan(span: Span, columns: readonly IndexColumn[], tableIds: ReadonlySet<number>): Span {
  const { equal, lower, upper } = span;
  const last = equal.at(-1);
  if (last?.isLossy === true)
    return { ...span, equal: [...equal, ...pairedWith(last, columns.slice(equal.length), tableIds)] };
  const later = columns.slice(equal.length + 1);
  return {
    ...span,
    lower: lower && withNext(lower, later, tableIds),
    upper: upper && withNext(upper, later, tableIds),
  };
}

/** Keys are computed before any row is read, so a value that may fail must stay behind the earlier columns. */
const isSafe = ({ values }: Comparison): boolean => !values.some(mayFail);

/** The equalities on the leading `columns` for which each branch of the OR has one value, as it has for `first`. */
function pairedWith(
  first: Comparison,
  columns: readonly IndexColumn[],
  tableIds: ReadonlySet<number>,
): readonly Comparison[] {
  const { condition } = first;
  if (condition.type !== "or" || first.values.length !== condition.args.length) return [];
  const paired: Comparison[] = [];
  for (const column of columns) {
    const [found] = alternativeComparisons(condition, condition.args, column, tableIds);
    if (found?.operator !== "=" || found.values.length !== first.values.length || !isSafe(found)) break;
    paired.push({ ...found, isLossy: true, isPaired: true });
  }
  return paired;
}

function withNext(bound: Comparison, columns: readonly IndexColumn[], tableIds: ReadonlySet<number>): Comparison {
  const [column, ...later] = columns;
  const { condition, ties = [] } = bound;
  if (column === undefined || ties.length === 0) return bound;
  const [next] = alternativeComparisons(condition, ties, column, tableIds);
  if (next === undefined || next.operator === "=" || !isSafe(next)) return bound;
  return { ...bound, next: withNext(next, later, tableIds) };
}
