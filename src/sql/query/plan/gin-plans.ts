/**
 * Finds the predicates that a GIN index serves. Their operands may be parameters, columns of outer rows or subqueries,
 * so the terms to search for are computed for each execution.
 */
import { BYTE_WORK, LONG_WORK } from "../../budget/budget.ts";
import { ginClassOf } from "../../catalog/gin-entries.ts";
import type { Index } from "../../catalog/relation.ts";
import { anyOf, EVERY_ROW, type Search, type TermQuery } from "../../functions/gin/gin-class.ts";
import { andThen, type MaybePromise } from "../../maybe-promise.ts";
import type { SqlType, SqlTypes } from "../../values/sql-type.ts";
import type { SqlArray, SqlValue } from "../../values/sql-value.ts";
import { sizeOf } from "../../values/value-size.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { hasSideEffects, keyOf } from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import { compileAsync } from "../run/compile-expression.ts";
import type { IndexQuery } from "../run/gin-scan.ts";
import { isDeferrable, mapInOrder } from "../run/operator.ts";
import type { RowLayout } from "../run/row-layout.ts";
import type { Runtime } from "../run/runtime.ts";
import { hasSameEncoding, type IndexColumn, isRowIndependent } from "./key-spans.ts";

export type GinCondition =
  | { readonly type: "search"; readonly position: number; readonly search: Search; readonly operand: Expression }
  | { readonly type: "and" | "or"; readonly args: readonly GinCondition[] };

export interface GinMatch {
  readonly index: Index;
  /** The predicates that `condition` is derived from. */
  readonly used: readonly Expression[];
  readonly condition: GinCondition;
}

/** `a OPERATOR b` is `b COMMUTATOR a`. */
const commutators: Readonly<Record<string, string>> = {
  "=": "=",
  "&&": "&&",
  "@@": "@@",
  "@@@": "@@@",
  "%": "%",
  "@>": "<@",
  "<@": "@>",
  "<%": "%>",
  "<<%": "%>>",
};

/** The items of `= ANY (…)` that are searched. */
const ITEMS_MAX = 1_024;

/** `column OPERATOR ANY (array)`. */
const forAny =
  (search: Search): Search =>
  ({ items }: SqlArray, environment) =>
    items.length > ITEMS_MAX
      ? EVERY_ROW
      : anyOf(items.filter((item) => item !== null).map((item) => search(item, environment)));

/** undefined: the index serves none of the predicates. `tableIds`: the variables of the table. */
export function matchGin(
  index: Index,
  columns: readonly IndexColumn[],
  conditions: readonly Expression[],
  tableIds: ReadonlySet<number>,
  types: SqlTypes,
): GinMatch | undefined {
  const classes = index.key.map((part) => ginClassOf(part, types));
  const positionOf = (e: Expression): number => {
    const at = columns.findIndex(({ key }) => key === keyOf(e));
    return at < 0 && e.type === "relabel" ? positionOf(e.argument) : at;
  };
  const searchOf = (
    column: Expression,
    name: string,
    operand: Expression,
    type: SqlType | undefined,
    isAny = false,
  ) => {
    const position = positionOf(column);
    const [searches, indexed] = [classes[position]?.searches, columns[position]?.expression.dataType];
    if (searches === undefined || indexed === undefined || type === undefined) return undefined;
    if (!isRowIndependent(operand, tableIds) || hasSideEffects(operand)) return undefined;
    const own = hasSameEncoding(indexed, type) ? searches[`${name} self`] : undefined;
    const search = own ?? searches[`${name} ${type.name}`];
    return search && ({ type: "search", position, search: isAny ? forAny(search) : search, operand } as const);
  };
  const match = (e: Expression): GinCondition | undefined => {
    spend(2 + columns.length);
    if (e.type === "and" || e.type === "or") {
      const args = e.args.flatMap((arg) => match(arg) ?? []);
      return args.length >= (e.type === "or" ? e.args.length : 1) ? { type: e.type, args } : undefined;
    }
    if (e.type === "quantified")
      return e.isAll ? undefined : searchOf(e.left, e.call.name, e.array, e.array.dataType.element, true);
    if (e.type !== "call" || e.args.length !== 2) return undefined;
    const [left, right] = e.args as readonly [Expression, Expression];
    const { name } = e.call;
    return searchOf(left, name, right, right.dataType) ?? searchOf(right, commutators[name] ?? "", left, left.dataType);
  };
  const found = conditions.flatMap((e) => {
    const condition = match(e);
    return condition === undefined ? [] : [{ e, condition }];
  });
  if (found.length === 0) return undefined;
  const args = found.map(({ condition }) => condition);
  return { index, used: found.map(({ e }) => e), condition: { type: "and", args } };
}

function termsFor(search: Search, operand: SqlValue, { environment, budget }: Runtime): TermQuery {
  if (operand === null) return anyOf([]); // the operators are strict
  const work = 10 * BYTE_WORK * sizeOf(operand);
  if (work >= LONG_WORK) return budget.watched(0, () => search(operand, environment), work);
  budget.spend(work);
  return search(operand, environment);
}

export function compileGin(condition: GinCondition, layout: RowLayout): (runtime: Runtime) => MaybePromise<IndexQuery> {
  if (condition.type !== "search") {
    const { type } = condition;
    const args = condition.args.map((arg) => compileGin(arg, layout));
    return (runtime) =>
      andThen(
        mapInOrder(args, (arg) => arg(runtime)),
        (found) => ({ type, args: found }),
      );
  }
  const { position, search } = condition;
  const operand = compileAsync(condition.operand, layout);
  return async (runtime) => {
    try {
      return { type: "part", position, query: termsFor(search, await operand([], runtime), runtime) };
    } catch (error) {
      // Another predicate may guard the operand. Otherwise the recheck fails in the same way.
      if (!isDeferrable(error, runtime)) throw error;
      return { type: "and", args: [] };
    }
  };
}
