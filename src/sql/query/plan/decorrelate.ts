/**
 * Adds an uncorrelated alternative to the parts of a subquery or lateral join that would scan a table for each outer
 * row. `run/hashed-rescan.ts` switches to it when that becomes cheaper.
 * Source  Kim 1982, "On Optimizing an SQL-like Nested Query", type JA; its COUNT bug: Ganski & Wong 1987.
 *
 *     (SELECT avg(amount) FROM sale WHERE sale.thing = thing.id)
 *     SELECT avg(amount), thing FROM sale GROUP BY thing, computed once, and one lookup for each thing
 *
 * The subquery stays an expression instead of becoming a join. So it is evaluated for the same outer rows as before,
 * and the operators above it still decide what no row or several rows mean.
 */
import type { Computed, Expression, QueryNode } from "../bound/bound-tree.ts";
import { conjunction, hasVolatile, passThrough, some } from "../bound/expression.ts";
import { mayReplan, stepsSpent } from "../bound/planning-steps.ts";
import { idsOf, inputsOf, someExpression, variablesOf } from "../bound/query-node.ts";
import { compile } from "../run/compile-expression.ts";
import { hashedRescan } from "../run/hashed-rescan.ts";
import type { Operator } from "../run/operator.ts";
import { Frame } from "../run/row-layout.ts";
import { ROW_COST } from "./join-costs.ts";
import { orderJoins } from "./join-order.ts";
import { type Pair, pairOf } from "./join-plans.ts";
import { hiddenVariable, type Planned, type Planning, type RequiredProperties, withColumns } from "./planning.ts";
import { withoutCorrelation } from "./semi-joins.ts";

/** With an index the correlated plan costs a far smaller share of the uncorrelated one. */
const COST_SHARE_MIN = 0.05;

type Aggregate = QueryNode & { readonly type: "aggregate" };
type Filter = QueryNode & { readonly type: "filter" };

/** An input without its correlated predicates. `pairs`: the equalities, with the outer value on the left. */
interface Split {
  readonly input: QueryNode;
  readonly pairs: readonly Pair[];
  readonly rest: readonly Expression[];
}

const isTables = (node: QueryNode): boolean =>
  node.type === "scan" ||
  ((node.type === "filter" || node.type === "project" || node.type === "join") && inputsOf(node).every(isTables));

const hasSubquery = (node: QueryNode): boolean =>
  someExpression(node, (e) => some(e, ({ type }) => type === "subquery"));

function split(node: QueryNode, frame: Frame): Split | undefined {
  if (frame.reads.length === 0 || !isTables(node) || hasSubquery(node) || hasVolatile(node)) return undefined;
  const outer = idsOf(frame.reads.map(({ variable }) => variable));
  const correlated: Expression[] = [];
  const input = withoutCorrelation(node, outer, correlated, false);
  if (input === undefined) return undefined;
  const inner = idsOf(variablesOf(input));
  const pairs = correlated.flatMap((e) => pairOf(e, outer, inner) ?? []);
  const rest = correlated.filter((e) => !pairs.some(({ condition }) => condition === e));
  return pairs.length === 0 ? undefined : { input, pairs, rest };
}

const keysOf = (planner: Planning, { pairs }: Split): readonly Computed[] =>
  pairs.map(({ right }) => ({ variable: hiddenVariable(planner, right.dataType, right.typmod), expression: right }));

/** Returns undefined if `all` is still correlated, or if `correlated` has an index. */
function rescan(
  planner: Planning,
  frame: Frame,
  correlated: Operator,
  all: { readonly node: QueryNode; readonly keys: readonly Computed[]; readonly pairs: readonly Pair[] },
  unmatched?: () => Operator,
): Operator | undefined {
  const variables = [...correlated.variables, ...all.keys.map(({ variable }) => variable)];
  const own = new Frame(frame.outer);
  const { operator } = planner.plan(orderJoins(all.node, planner), { needed: idsOf(variables), frame: own });
  if (own.reads.length > 0 || readCost(correlated) < COST_SHARE_MIN * readCost(operator)) return undefined;
  const layout = planner.layoutOf({ variables: [] }, frame);
  const details = [["Cache Key", all.pairs.map(({ condition }) => condition)] as const];
  const inputs = [correlated, operator];
  return hashedRescan({
    frame,
    correlated,
    uncorrelated: planner.ordered(operator, variables),
    probes: all.pairs.map(({ left }) => compile(left, layout)),
    types: all.pairs.map(({ left }) => left.dataType),
    unmatched: unmatched?.(),
    scannedRows: readCost(operator) / ROW_COST,
    info: { ...correlated.info, title: "Hashed Rescan", details, inputs, alternatives: inputs },
  });
}

/** The cost of the scans of a plan. */
const readCost = ({ info }: Operator): number =>
  info.inputs.length === 0 ? info.cost : info.inputs.reduce((sum, input) => sum + readCost(input), 0);

/** Whether the plan reads a large part of a table. Index scans are batched instead (`run/batched-reads.ts`). */
const hasSequentialScan = ({ info }: Operator): boolean =>
  info.isSequential === true || info.inputs.some(hasSequentialScan);

/** Plans an aggregate with `plan`. One without GROUP BY over correlated tables gets the alternative. */
export function planCorrelatedAggregate(
  planner: Planning,
  node: Aggregate,
  required: RequiredProperties,
  plan: (node: Aggregate, required: RequiredProperties) => Operator,
): Operator {
  const { frame } = required;
  const steps = stepsSpent();
  const correlated = plan(node, required);
  const isPlain = node.keys.length === 0 && node.sets.length === 1 && node.setNumber === undefined;
  if (frame === undefined || !isPlain || !hasSequentialScan(correlated) || !mayReplan(steps)) return correlated;
  const parts = hasSubquery(node) || hasVolatile(node) ? undefined : split(node.input, frame);
  if (parts === undefined || parts.rest.length > 0) return correlated;
  const keys = keysOf(planner, parts);
  const grouped: QueryNode = { ...node, input: parts.input, keys, sets: [[...keys.keys()]] };
  const empty: QueryNode = { type: "values", variables: variablesOf(node.input), rows: [] };
  const unmatched = (): Operator => planner.ordered(plan({ ...node, input: empty }, required), correlated.variables);
  return rescan(planner, frame, correlated, { node: grouped, keys, pairs: parts.pairs }, unmatched) ?? correlated;
}

/** Plans a filter on a scan with `plan`. A correlated one gets the alternative. */
export function planCorrelatedScan(
  planner: Planning,
  node: Filter,
  required: RequiredProperties,
  plan: (node: Filter, required: RequiredProperties) => Planned,
): Planned {
  const { frame } = required;
  const steps = stepsSpent();
  const whole = plan(node, required);
  if (frame === undefined || whole.isOrdered || !hasSequentialScan(whole.operator) || !mayReplan(steps)) return whole;
  const parts = split(node, frame);
  if (parts === undefined) return whole;
  const { input, pairs, rest } = parts;
  // The other correlated predicates are applied to the rows that the keys find.
  const { operator } = plan(node, { needed: withColumns(required.needed, rest), frame });
  const keys = keysOf(planner, parts);
  const outputs = [...operator.variables.map(passThrough), ...keys];
  const found = rescan(planner, frame, operator, { node: { type: "project", input, outputs }, keys, pairs });
  const above = conjunction(rest);
  if (found === undefined) return whole;
  return { operator: above === undefined ? found : planner.filtered(found, above, frame), isOrdered: false };
}
