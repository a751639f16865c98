/**
 * Plans the scan of a table as the scans of its partitions or heirs. Until here the table is one scan node, so
 * joins, row locks, privileges and policies treat it like any other table.
 */
import { spansTables } from "../../catalog/inheritance.ts";
import { type PartitionMap, partitionMapOf } from "../../catalog/partitions.ts";
import type { Table } from "../../catalog/relation.ts";
import { SqlError } from "../../sql-error.ts";
import { requireType } from "../../values/sql-type.ts";
import { SqlArray, type SqlValue } from "../../values/sql-value.ts";
import type { Expression, Variable } from "../bound/bound-tree.ts";
import { conjunction, isVolatile, keyOf, some, substitute, variableOf } from "../bound/expression.ts";
import { compile, isAsync } from "../run/compile-expression.ts";
import { appendChosen, mergeChosen } from "../run/merge-append.ts";
import type { Operator } from "../run/operator.ts";
import type { Runtime } from "../run/runtime.ts";
import { hasNoEffects } from "./join-plans.ts";
import { isRowIndependent, spanOf } from "./key-spans.ts";
import { planFilteredScan } from "./or-plans.ts";
import { compileKeys, isComputable } from "./order-plans.ts";
import { operandsOf, prunedPartitions } from "./partition-pruning.ts";
import { hiddenVariable, type Planned, type Planning, type RequiredProperties, withColumns } from "./planning.ts";
import { rowIdsOf, type Scan } from "./scan-plans.ts";

/** Plans a table of any kind. */
export function planTable(
  planner: Planning,
  node: Scan,
  conditions: readonly Expression[],
  required: RequiredProperties,
): Planned {
  const { materialized, name } = node.table;
  if (spansTables(node.table) && !planner.isAnalysis) return planPartitions(planner, node, conditions, required);
  const planned = planFilteredScan(planner, node, conditions, required);
  if (materialized?.isPopulated !== false) return planned;
  const open = (): never => {
    throw new SqlError("55000", `materialized view "${name}" has not been populated`, {
      hint: "Use the REFRESH MATERIALIZED VIEW command.",
    });
  };
  return { ...planned, operator: { variables: planned.operator.variables, info: planned.operator.info, open } };
}

/** The leaves that remain after pruning at plan time, and the choice among them at run time. */
interface Selection {
  readonly leaves: readonly Table[];
  readonly choose: (runtime: Runtime) => readonly Table[];
  readonly isDynamic: boolean;
}

function planPartitions(
  planner: Planning,
  node: Scan,
  conditions: readonly Expression[],
  required: RequiredProperties,
): Planned {
  const { frame } = required;
  const { leaves, choose, isDynamic } = select(planner, node, node.table, conditions, required);
  // Each partition would run its own copy of a subquery.
  const mustRunOnce = (e: Expression): boolean =>
    leaves.length > 1 && some(e, (it) => it.type === "subquery" && (isVolatile(it) || !hasNoEffects(it.query)));
  const above = conjunction(conditions.filter(mustRunOnce));
  const pushed = conditions.filter((e) => !mustRunOnce(e));
  const needed = withColumns(required.needed, [above, ...(required.order ?? []).map(({ expression }) => expression)]);
  const each = above === undefined ? { ...required, needed } : { needed, frame };
  const own = [...node.columns, node.identity.key, node.identity.stored].filter(({ id }) => needed.has(id));
  const states = above === undefined ? required.grouping?.states : undefined;
  const hasStates = ({ operator }: Planned): boolean => operator.variables.some(({ id }) => id === states?.id);
  let plans = leaves.map((leaf) => planLeaf(planner, node, leaf, pushed, each));
  const isGrouped = states !== undefined && plans.length > 0 && plans.every(hasStates);
  if (!isGrouped && plans.some(hasStates))
    plans = leaves.map((leaf) => planLeaf(planner, node, leaf, pushed, { ...each, grouping: undefined }));
  const variables = isGrouped ? [...own, states] : own;
  // `plans` has one element for each leaf.
  const inputs = new Map(leaves.map((leaf, i) => [leaf, planner.ordered((plans[i] as Planned).operator, variables)]));
  const chosen = (runtime: Runtime): readonly Operator[] => choose(runtime).flatMap((leaf) => inputs.get(leaf) ?? []);
  const all = [...inputs.values()];
  const mayMerge = all.length < 2 || isComputable(planner, required.order, variables);
  const isOrdered = above === undefined && mayMerge && plans.every((plan) => plan.isOrdered);
  const order = isOrdered && all.length > 1 ? required.order : undefined;
  const rows = all.reduce((sum, { info }) => sum + info.rows, 0);
  const title = all.length === 0 ? "Result" : order === undefined ? "Append" : "Merge Append";
  const info = planner.describe(title, all, rows, 0, all.length === 0 ? [["One-Time Filter", "false"]] : []);
  const keys = order && compileKeys(order, planner.layoutOf({ variables }, frame));
  let operator =
    keys === undefined ? appendChosen(chosen, variables, info) : mergeChosen(chosen, keys, variables, info);
  // A read by key locks its table with the rows, and that would be the wrong table.
  const [only] = all;
  if (only !== undefined && all.length === 1 && !isDynamic) operator = { ...only, isByKey: false };
  return { operator: above === undefined ? operator : planner.filtered(operator, above, frame), isOrdered };
}

/** The scan of a partition outputs the variables of the parent's scan. */
function planLeaf(
  planner: Planning,
  { columns: outer, alias, identity, range }: Scan,
  table: Table,
  conditions: readonly Expression[],
  required: RequiredProperties,
): Planned {
  const byName = new Map(outer.map((variable) => [variable.name, variable]));
  const columns = table.columns.map(({ name, number, type, typmod }): Variable => {
    // An heir may have further columns.
    const variable = byName.get(name) ?? hiddenVariable(planner, requireType(planner.catalog.types, type), typmod);
    return { ...variable, name, tableOid: table.oid, columnNumber: number };
  });
  const own = new Map(columns.map((variable) => [variable.id, variableOf(variable)]));
  const mapped = conditions.map((e) => (isAsync(e) ? e : substitute(e, own)));
  return planFilteredScan(planner, { type: "scan", table, alias, columns, identity, range }, mapped, required);
}

function select(
  planner: Planning,
  node: Scan,
  table: Table,
  conditions: readonly Expression[],
  required: RequiredProperties,
): Selection {
  const map = partitionMapOf(planner.catalog, table);
  const leaves = table.members ?? [table];
  if (map === undefined) return { leaves, choose: () => leaves, isDynamic: false };
  const tableIds = rowIdsOf(node);
  const key = (table.partitioning?.key ?? []).map(({ column, expression: stored, order }) => {
    const name = table.columns.find(({ number }) => number === column)?.name;
    const variable = node.columns.find((it) => it.name === name) as Variable; // a part is a column or an expression
    const expression =
      stored === undefined ? variableOf(variable) : planner.bindStored(stored, node.columns, table.name);
    return { expression, key: keyOf(expression), order };
  });
  const usable = conditions.filter((e) => !isAsync(e) && !isRowIndependent(e, tableIds));
  const span = spanOf(key, usable, tableIds);
  const operands = operandsOf(span);
  const isKnown = operands.every((e) => constantValue(e) !== undefined);
  const known = isKnown ? prunedPartitions(map, span, (e) => constantValue(e) ?? null, planner.environment) : undefined;
  const children = map.all.filter((child) => known?.has(child) !== false);
  const below = children.map((child) => ({ child, ...select(planner, node, child, conditions, required) }));
  const layout = planner.layoutOf({ variables: [] }, required.frame);
  const computes = new Map(isKnown ? [] : operands.map((e) => [e, compile(e, layout)]));
  const prune = (runtime: Runtime, of: PartitionMap): ReadonlySet<Table> | undefined => {
    try {
      return prunedPartitions(of, span, (e) => computes.get(e)?.([], runtime) ?? null, runtime.execution.environment);
    } catch (error) {
      // Another predicate may guard the operand. Otherwise the scans raise the error.
      if (!(error instanceof SqlError) || !error.sqlState.startsWith("22")) throw error;
      return undefined;
    }
  };
  return {
    leaves: below.flatMap((it) => it.leaves),
    isDynamic: !isKnown || below.some(({ isDynamic }) => isDynamic),
    choose: (runtime) => {
      const kept = isKnown ? undefined : prune(runtime, map);
      return below.flatMap(({ child, choose }) => (kept?.has(child) === false ? [] : choose(runtime)));
    },
  };
}

/** Returns undefined if the value is not known yet. */
function constantValue(e: Expression): SqlValue | undefined {
  if (e.type === "constant") return e.value;
  if (e.type !== "array" || e.isNested) return e.type === "relabel" ? constantValue(e.argument) : undefined;
  const items = e.args.map(constantValue);
  return items.every((item) => item !== undefined) ? new SqlArray(items) : undefined;
}
