/**
 * Security barriers: the rows below one have passed a policy, or the conditions of a `security_barrier` view.
 * Source  PostgreSQL's documentation, section 41.5 (leakproof functions).
 *
 * barrier/leakproof-only. Only a condition that can neither fail nor have an effect moves below a barrier. So an
 *     index or a tablet evaluates no other condition of the user on a hidden row.
 * barrier/stored-columns. Nor may such a condition read a column whose computation can fail, because it would compute
 *     that column for hidden rows.
 * barrier/operands-first. A comparison with an operand such as `1 / $1` moves only as a whole conjunct, and the operand
 *     is evaluated before any row is read. Otherwise the error of `secret < 'm' AND n = 1 / $1` would reveal whether a
 *     hidden row has reached it.
 * barrier/leakproof-order. A required order reaches a scan before the subquery of its policy has run. So in a statement
 *     with a barrier, a scan sorts, or merges partitions, only by leakproof keys. Otherwise `ORDER BY id, secret::int`
 *     would cast hidden values.
 * barrier/guards-first. Without its barrier, a subquery of a policy is a step in the join order. It comes directly
 *     after its table. Otherwise a hidden row would look up rows of another table, whose filter reveals them.
 * barrier/hidden-rows-probe. Until that step, the rows only probe hash tables. They build none, filter no other scan by
 *     their keys, and end no merge join. Otherwise they would decide whether a join spills, which changes the order of
 *     the result, and which rows of another table reach its filter, whose error reveals that.
 * barrier/no-adaptive-joins. In a statement with a barrier, no join changes its algorithm at run time. It would do so
 *     after an amount of work that includes hidden rows, and the order of the result would reveal when.
 * barrier/ordered-joins. A view may hide rows by any join, so in a statement with such a view a hash join keeps the
 *     order of its left input even if it spills. A full join cannot, but no condition moves below it.
 * barrier/final-subqueries. A lookup join pushes predicates down a second time, after idle barriers have been removed.
 *     It leaves subqueries as they are. Otherwise `n IN (SELECT secret::int FROM doc WHERE …)` could become a join, and
 *     move its cast below the policy.
 * barrier/final-ctes. A CTE is rewritten in place, and several plans of one statement may read it, such as that of
 *     RETURNING. Once it has lost its idle barriers, no predicate moves in it. A later plan inlines its earlier form.
 * barrier/no-sampled-values. The plan for a role does not depend on the sampled values of a table whose policies apply
 *     to it, or that it reads only through a view with a barrier. Otherwise the choice between an index and a full scan
 *     would reveal which values are frequent.
 */
import { ancestorsOf } from "../../catalog/partitions.ts";
import type { Table, TableStatistics } from "../../catalog/relation.ts";
import type { Expression, QueryNode } from "../bound/bound-tree.ts";
import {
  childrenOf,
  conjunctsOf,
  isVolatile,
  mapChildren,
  passThrough,
  readsAny,
  some,
  variablesInAll,
} from "../bound/expression.ts";
import { inputsOf, mapExpressions, mapInputs, variablesOf } from "../bound/query-node.ts";
import type { PlanContext } from "../query-plan.ts";

const COMPARISONS = /^([<>]=?|=|<>)$/;
const WIDENED = /^(int[248]|float4|text|varchar|bpchar|name)$/;

/** barrier/leakproof-only */
export function isLeakproof(e: Expression): boolean {
  switch (e.type) {
    case "constant":
    case "parameter":
    case "variable":
      return true;
    case "and":
    case "or":
    case "not":
    case "is":
    case "is-null":
    case "relabel":
      return childrenOf(e).every(isLeakproof);
    case "array":
      // An array of arrays fails if their dimensions differ.
      return childrenOf(e).every((child) => child.dataType.category !== "A" && isLeakproof(child));
    case "cast":
      return e.cast.context === "implicit" && WIDENED.test(e.argument.dataType.name) && isWidening(e);
    case "call":
    case "quantified":
      if (childrenOf(e).length === 0) return !isVolatile(e); // such as `now()`
      return isComparison(e) && childrenOf(e).every(isLeakproof);
    default:
      return false;
  }
}

/** `text` to `regclass` is implicit too, and fails with the value in its message. `k::numeric(2, 0)` overflows. */
const isWidening = ({ argument, dataType, typmod }: Expression & { readonly type: "cast" }): boolean =>
  typmod < 0 &&
  dataType.category === argument.dataType.category &&
  !dataType.name.startsWith("reg") &&
  dataType.name !== "oid" &&
  isLeakproof(argument);

const isComparison = (e: Expression): boolean =>
  (e.type === "call" || e.type === "quantified") &&
  (e.call.collated?.type.category === "S" || (COMPARISONS.test(e.call.name) && e.call.origin?.isOperator === true));

/** A value that is the same for all rows, such as `now() - interval '1 day'`. */
const isInvariant = (e: Expression): boolean =>
  !isVolatile(e) && !some(e, ({ type }) => type === "variable" || type === "subquery");

type Barrier = QueryNode & { readonly type: "limit" };

/** Divides the conditions above a barrier into those that may move into `input` and those that stay. */
export function crossBarrier(
  barrier: Barrier,
  conditions: readonly Expression[],
): { readonly input: QueryNode; readonly below: readonly Expression[]; readonly above: readonly Expression[] } {
  const computed = conditions.length === 0 ? undefined : computedColumns(barrier.input);
  // `$1 <> '' AND id = $1::int` must not evaluate the cast first.
  const isGuarded = conditions.some(isInvariant);
  const isOperand = (e: Expression): boolean => isLeakproof(e) || (!isGuarded && isInvariant(e));
  const { below = [], above = [] } = Object.groupBy(conditions, (e) => {
    if (computed === undefined || readsAny(e, computed)) return "above"; // barrier/stored-columns
    return isLeakproof(e) || (isComparison(e) && childrenOf(e).every(isOperand)) ? "below" : "above";
  });
  const operands = below.flatMap((e) => (isLeakproof(e) ? [] : childrenOf(e).filter((it) => !isLeakproof(it))));
  return { input: operands.length === 0 ? barrier.input : withOperands(barrier.input, operands), below, above };
}

/** barrier/operands-first. The rewrite rules keep scans and projections, so these carry the operands. */
function withOperands(node: QueryNode, operands: readonly Expression[]): QueryNode {
  if (node.type === "scan" || node.type === "project")
    return { ...node, operands: [...(node.operands ?? []), ...operands] };
  if (node.type === "filter" || node.type === "limit") return { ...node, input: withOperands(node.input, operands) };
  return { type: "project", input: node, outputs: variablesOf(node).map(passThrough), operands };
}

/** barrier/stored-columns: the ids of the variables in the tree whose computation is not leakproof. */
function computedColumns(node: QueryNode, found = new Set<number>()): ReadonlySet<number> {
  for (const input of inputsOf(node)) computedColumns(input, found);
  for (const { variable, expression } of node.type === "project"
    ? node.outputs
    : node.type === "aggregate"
      ? node.keys
      : [])
    if (!isLeakproof(expression) || readsAny(expression, found)) found.add(variable.id);
  for (const { variable, left, right } of node.type === "set-operation" ? node.columns : [])
    if (found.has(left.id) || found.has(right.id)) found.add(variable.id);
  return found;
}

const withoutValues = new WeakMap<TableStatistics, TableStatistics>();

/** Whether policies apply to the session's role, even if it reads the table through another role's view. */
export const hidesRows = ({ authority, catalog }: PlanContext, table: Table): boolean =>
  authority?.isSuperuser === false &&
  [table, ...ancestorsOf(catalog, table)].some((it) => authority.isSubjectToPolicies(it));

const mayRead = ({ authority, catalog }: PlanContext, table: Table): boolean =>
  [table, ...ancestorsOf(catalog, table)].some((it) => authority?.has(it, "r") !== false);

/** barrier/no-sampled-values */
export function shownStatistics(
  context: PlanContext,
  table: Table,
  all: TableStatistics,
  hasBarrierView: boolean,
): TableStatistics {
  if (!hidesRows(context, table) && (!hasBarrierView || mayRead(context, table))) return all;
  const shown = withoutValues.get(all) ?? {
    ...all,
    columns: all.columns.map((column) => ({ ...column, frequent: [], histogram: [] })),
  };
  withoutValues.set(all, shown);
  return shown;
}

/** What the joins and filters directly above a node could move into it. A set has the ids that leakproof ones read. */
type Above = "nothing" | ReadonlySet<number> | "anything";

/** Removes the barriers that hold back no condition, so that their tables can be joined through indexes. */
export function withoutIdleBarriers(node: QueryNode, above: Above = "nothing"): QueryNode {
  if (node.type === "limit" && node.isBarrier === true) {
    const isIdle =
      above === "nothing" || (above !== "anything" && ![...computedColumns(node)].some((id) => above.has(id)));
    if (isIdle) return asGuards(withoutIdleBarriers(node.input, above));
    return { ...node, input: asGuards(withoutIdleBarriers(node.input)) }; // barrier/hidden-rows-probe
  }
  if (node.type === "with") for (const cte of node.ctes) cte.withBarriers ??= cte.query; // barrier/final-ctes
  const below = passedOn(node, above);
  return mapInputs(mapExpressions(node, withFinalSubqueries), (input) => withoutIdleBarriers(input, below));
}

/** barrier/guards-first */
function asGuards(node: QueryNode): QueryNode {
  if (node.type === "filter") return { ...node, input: asGuards(node.input), isGuard: true };
  return node.type === "join" ? { ...node, left: asGuards(node.left), isGuard: true } : node;
}

/** barrier/final-subqueries */
function withFinalSubqueries(original: Expression): Expression {
  const e = mapChildren(original, withFinalSubqueries);
  return e.type === "subquery" ? { ...e, query: withoutIdleBarriers(e.query), isFinal: true } : e;
}

function passedOn(node: QueryNode, above: Above): Above {
  if (node.type === "filter" || node.type === "join") {
    const conditions = conjunctsOf(node.condition);
    if (above === "anything" || !conditions.every(isLeakproof)) return "anything";
    return new Set([...(above === "nothing" ? [] : above), ...variablesInAll(conditions)]);
  }
  // A lookup join also moves its conditions into a grouped table (`supportsLookup`).
  const isLookedUp = node.type === "aggregate" && isOneTable(node);
  const columns = node.type === "project" ? node.outputs : isLookedUp ? node.keys : undefined;
  if (columns === undefined || above === "nothing") return "nothing";
  if (above === "anything" || !columns.every(({ expression }) => isLeakproof(expression))) return "anything";
  return variablesInAll(columns.flatMap(({ variable, expression }) => (above.has(variable.id) ? expression : [])));
}

const isOneTable = (node: QueryNode): boolean => node.type !== "join" && inputsOf(node).every(isOneTable);
