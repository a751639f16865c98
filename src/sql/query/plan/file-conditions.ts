/** Finds the conditions by which `read_parquet` can skip row groups. The plan still filters the rows that it reads. */
import type { Operator } from "../../../formats/conditions.ts";
import { hasLocaleOrder } from "../../values/collation.ts";
import type { Expression, Variable } from "../bound/bound-tree.ts";
import { isVolatile, mayFail, readsAny } from "../bound/expression.ts";
import { idsOf } from "../bound/query-node.ts";
import { isAsync } from "../run/compile-expression.ts";
import { variableIn } from "./estimate.ts";

/** `variables[position] operator value` */
export interface ColumnComparison {
  readonly position: number;
  readonly operator: Operator;
  readonly value: Expression;
}

/** Each operator, and its equivalent with swapped operands. */
const operators: readonly (readonly [Operator, Operator])[] = [
  ["=", "="],
  ["<", ">"],
  ["<=", ">="],
  [">", "<"],
  [">=", "<="],
];

const isWidening = (e: Expression): e is Expression & { readonly type: "cast" } =>
  e.type === "cast" && e.cast.context === "implicit" && /^int[48]$/.test(e.dataType.name);

/** The value is computed before the first row, so it must not fail where an earlier condition guards it. */
export function columnComparisons(
  variables: readonly Variable[],
  conditions: readonly Expression[],
): readonly ColumnComparison[] {
  const own = idsOf(variables);
  return conditions.flatMap((condition) => {
    if (condition.type !== "call" || condition.call.oid !== undefined) return [];
    const { call, args } = condition;
    if ([...call.argumentTypes, ...args.map(({ dataType }) => dataType)].some(hasLocaleOrder)) return [];
    return args.flatMap((side, i) => {
      const id = variableIn(isWidening(side) ? side.argument : side)?.id;
      const position = variables.findIndex((variable) => variable.id === id);
      const [operator, value] = [operators.find(([name]) => name === call.name)?.[i], args[1 - i]];
      if (position < 0 || operator === undefined || value === undefined) return [];
      const isKnown = !readsAny(value, own) && !isAsync(value) && !isVolatile(value) && !mayFail(value);
      return isKnown ? { position, operator, value } : [];
    });
  });
}
