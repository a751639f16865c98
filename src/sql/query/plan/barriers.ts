/**
 * Security barriers: the rows below one have passed a policy, or the conditions of a `security_barrier` view.
 * Source  PostgreSQL's documentation, section 41.5 (leakproof functions).
 *
 * barrier/leakproof-only. Only a condition that can neither fail nor have an effect moves below a barrier. So an
 *     index or a tablet evaluates no other condition of the user on a hidden row.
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
 * barrier/final-subqueries. A lookup join pushes predicates down a second time, after idle barriers have been removed.
 *     It leaves subqueries as they are. Otherwise `n IN (SELECT secret::int FROM doc WHERE …)` could become a join, and
 *     move its cast below the policy.
 * barrier/final-ctes. A CTE is rewritten in place, and several plans of one statement may read it, such as that of
 *     RETURNING. Once it has lost its idle barriers, no predicate moves in it. A later plan inlines its earlier form.
 * barrier/no-sampled-values. The plan for a role does not depend on the sampled values of a table whose policies apply
 *     to it. Otherwise the choice between an index and a full scan would reveal which values are frequent.
 */
import { ancestorsOf } from "../../catalog/partitions.ts";
import type { Table, TableStatistics } from "../../catalog/relation.ts";
import type { Expression, QueryNode } from "../bound/bound-tree.ts";
import { childrenOf, isVolatile, mapChildren, some } from "../bound/expression.ts";
import { inputsOf, mapExpressions, mapInputs } from "../bound/query-node.ts";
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
      return COMPARISONS.test(e.call.name) && e.call.origin?.isOperator === true && childrenOf(e).every(isOperand);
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

/** A value that is the same for all rows, such as `now() - interval '1 day'`, reveals none of them. */
const isOperand = (e: Expression): boolean =>
  isLeakproof(e) || (!isVolatile(e) && !some(e, ({ type }) => type === "variable" || type === "subquery"));

const withoutValues = new WeakMap<TableStatistics, TableStatistics>();

/** Whether policies apply to the session's role, even if it reads the table through another role's view. */
export const hidesRows = ({ authority, catalog }: PlanContext, table: Table): boolean =>
  authority?.isSuperuser === false &&
  [table, ...ancestorsOf(catalog, table)].some((it) => authority.isSubjectToPolicies(it));

/** barrier/no-sampled-values */
export function shownStatistics(context: PlanContext, table: Table, all: TableStatistics): TableStatistics {
  if (!hidesRows(context, table)) return all;
  const shown = withoutValues.get(all) ?? {
    ...all,
    columns: all.columns.map((column) => ({ ...column, frequent: [], histogram: [] })),
  };
  withoutValues.set(all, shown);
  return shown;
}

/** What the joins and filters directly above a node could move into it. */
type Above = "nothing" | "leakproof" | "anything";

/** Removes the barriers that hold back no condition, so that their tables can be joined through indexes. */
export function withoutIdleBarriers(node: QueryNode, above: Above = "nothing"): QueryNode {
  if (node.type === "limit" && node.isBarrier === true) {
    if (above !== "anything") return asGuards(withoutIdleBarriers(node.input, above));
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
  if (node.type === "filter" || node.type === "join")
    return above !== "anything" && (node.condition === undefined || isLeakproof(node.condition))
      ? "leakproof"
      : "anything";
  // A lookup join also moves its conditions into a grouped table (`supportsLookup`).
  const isLookedUp = node.type === "aggregate" && isOneTable(node);
  const columns = node.type === "project" ? node.outputs : isLookedUp ? node.keys : undefined;
  if (columns === undefined || above === "nothing") return "nothing";
  return columns.every(({ expression }) => isLeakproof(expression)) ? above : "anything";
}

const isOneTable = (node: QueryNode): boolean => node.type !== "join" && inputsOf(node).every(isOneTable);
