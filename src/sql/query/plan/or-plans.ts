/**
 * Plans OR predicates that no single index range covers.
 *
 *     id = $1 OR email = $2           the rows with that id, then those with that email and not that id
 *     $1 IS NULL OR owner = $1        one of two plans, chosen when $1 is known
 */

import type { Expression } from "../bound/bound-tree.ts";
import { conjunctsOf, isVolatile, readsAny, some } from "../bound/expression.ts";
import { mayReplan, stepsSpent } from "../bound/planning-steps.ts";
import { compile, isAsync } from "../run/compile-expression.ts";
import type { Operator } from "../run/operator.ts";
import { append, either } from "../run/row-operators.ts";
import { isKeyColumn } from "./estimate.ts";
import { isComputable } from "./order-plans.ts";
import { type Planned, type Planning, type RequiredProperties, withColumns } from "./planning.ts";
import { planScan, rowIdsOf, type Scan, sortingCost } from "./scan-plans.ts";

/** Each branch checks that no earlier branch holds, so the work is quadratic in this number. */
const ALTERNATIVES_MAX = 16;
/** Each optional predicate doubles the number of plans. */
const OPTIONAL_MAX = 4;
/** The maximum number of OR predicates for which a union of branches is tried. */
const TRIED_MAX = 2;
/** No alternatives are tried below this cost. */
const CHEAP_COST = 0.5;

type Or = Expression & { readonly type: "or" };

const isPlainOr = (e: Expression): e is Or =>
  e.type === "or" && e.args.length <= ALTERNATIVES_MAX && !isAsync(e) && !isVolatile(e);

export function planFilteredScan(
  planner: Planning,
  node: Scan,
  conditions: readonly Expression[],
  required: RequiredProperties,
  optionalLeft: number = OPTIONAL_MAX,
): Planned {
  const steps = stepsSpent();
  let best = planScan(planner, node, conditions, required);
  const ors = conditions.filter(isPlainOr);
  if (ors.length === 0 || best.operator.keyed !== undefined || !mayReplan(steps)) return best;
  // all plans return the same columns
  const parts: RequiredProperties = {
    ...required,
    needed: withColumns(required.needed, conditions),
    grouping: undefined,
  };
  const tableIds = rowIdsOf(node);
  const isConstant = (e: Expression): boolean => !readsAny(e, tableIds);
  const isOwnKey = (e: Expression): boolean =>
    e.type === "variable" && tableIds.has(e.variable.id) && isKeyColumn(e.variable, planner);
  for (const or of optionalLeft > 0 ? ors : []) {
    const perRow = or.args.filter((e) => !isConstant(e));
    const [test, predicate] = [anyOf(or, or.args.filter(isConstant)), anyOf(or, perRow)];
    if (test === undefined || predicate === undefined || !some(predicate, isOwnKey)) continue;
    const others = conditions.filter((e) => e !== or);
    const combined = [...others, ...conjunctsOf(predicate)];
    const plan = (all: readonly Expression[]): Planned => planFilteredScan(planner, node, all, parts, optionalLeft - 1);
    return planEither(planner, test, [plan(others), plan(combined)], required);
  }
  for (const or of costOf(best, required) < CHEAP_COST ? [] : ors.slice(0, TRIED_MAX)) {
    const others = conditions.filter((e) => e !== or);
    const union = planAlternatives(planner, node, others, or, parts, costOf(best, required));
    if (union !== undefined && costOf(union, required) < costOf(best, required)) best = union;
  }
  return best;
}

/** The cost, including the sort that the parent would have to add. */
const costOf = ({ operator: { info }, isOrdered }: Planned, { order }: RequiredProperties): number =>
  info.cost + (order === undefined || isOrdered ? 0 : sortingCost(info.rows));

const anyOf = (or: Or, args: readonly Expression[]): Expression | undefined =>
  args.length < 2 ? args[0] : { ...or, args };

/** Uses the row and cost estimates of the plan with the predicate: most queries have that predicate, or a LIMIT. */
function planEither(
  planner: Planning,
  test: Expression,
  [a, b]: readonly [Planned, Planned],
  required: RequiredProperties,
): Planned {
  const maySort = isComputable(planner, required.order, a.operator.variables);
  const isOrdered = maySort ? a.isOrdered || b.isOrdered : a.isOrdered && b.isOrdered;
  const inOrder = (one: Planned): Operator =>
    isOrdered && !one.isOrdered && required.order !== undefined
      ? planner.sorted(one.operator, required.order, required)
      : one.operator;
  const inputs = [inOrder(a), inOrder(b)] as const;
  const { rows, cost } = b.operator.info;
  const info = { ...planner.describe("Append", inputs, rows, 0, [["One-Time Filter", [test]]]), cost };
  const compute = compile(test, planner.layoutOf({ variables: [] }, required.frame));
  return { operator: either(compute, inputs, info), isOrdered };
}

/** Returns undefined if the plan would cost more than `costMax`. */
function planAlternatives(
  planner: Planning,
  node: Scan,
  others: readonly Expression[],
  { args }: Or,
  required: RequiredProperties,
  costMax: number,
): Planned | undefined {
  const each: RequiredProperties =
    required.order === undefined ? required : { needed: required.needed, frame: required.frame };
  const inputs: Operator[] = [];
  let [rows, cost] = [0, 0];
  for (const [i, alternative] of args.entries()) {
    const notBefore = args.slice(0, i).map(isNotTrue);
    const { operator } = planScan(planner, node, [...others, ...conjunctsOf(alternative), ...notBefore], each);
    inputs.push(operator);
    rows += operator.info.rows;
    cost += operator.info.cost;
    if (cost >= costMax || !mayReplan()) return undefined;
  }
  const operator = append(inputs, inputs[0]?.variables ?? [], planner.describe("Append", inputs, rows, 0));
  return { operator, isOrdered: false };
}

const isNotTrue = (argument: Expression): Expression => ({
  type: "is",
  argument,
  value: true,
  isNegated: true,
  dataType: argument.dataType,
  typmod: -1,
});
