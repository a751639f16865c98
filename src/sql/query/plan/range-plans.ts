/** Finds the predicates that a GiST index on ranges serves, also that of an EXCLUDE constraint. */
import { ExclusionLayout } from "../../catalog/exclusion-entries.ts";
import { RangeLayout, type RangeQuery, scalarKey } from "../../catalog/range-entries.ts";
import type { Index, Table } from "../../catalog/relation.ts";
import { hullOf, lowerBound, type Multirange, Range, upperBound } from "../../values/range.ts";
import { isRangeType } from "../../values/range-types.ts";
import { baseTypeOf, type SqlTypes } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { hasSideEffects, keyOf } from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import { compileAsync } from "../run/compile-expression.ts";
import { isDeferrable, mapInOrder, type Operator } from "../run/operator.ts";
import { type FoundRows, rangeScan, searchDisjoint, searchLevels } from "../run/range-scan.ts";
import type { RowLayout } from "../run/row-layout.ts";
import type { Runtime } from "../run/runtime.ts";
import type { KeyedSpec } from "../run/scan.ts";
import { type IndexColumn, isRowIndependent, spanOf } from "./key-spans.ts";

type Relation = RangeQuery["relation"];

/** By operator, with the column on its left and on its right. */
const relations: ReadonlyMap<string, readonly [Relation, Relation]> = new Map([
  ["&&", ["overlaps", "overlaps"]],
  ["@>", ["contains", "within"]],
  ["<@", ["within", "contains"]],
  ["=", ["equals", "equals"]],
  ["-|-", ["touches", "touches"]],
]);

interface RangePredicate {
  readonly condition: Expression;
  readonly position: number;
  readonly relation: Relation;
  /** A range, a multirange or an element. */
  readonly operand: Expression;
}

export interface RangeMatch extends RangePredicate {
  readonly index: Index;
  readonly layout: RangeLayout | ExclusionLayout;
  /** The values of all scalar parts, or none. */
  readonly scalars: readonly Expression[];
  readonly used: readonly Expression[];
}

function predicateOf(
  condition: Expression,
  position: number,
  column: IndexColumn,
  tableIds: ReadonlySet<number>,
): RangePredicate[] {
  spend(2);
  if (condition.type !== "call" || condition.args.length !== 2 || condition.call.oid !== undefined) return [];
  const isColumn = (e: Expression): boolean =>
    keyOf(e) === column.key || (e.type === "relabel" && isColumn(e.argument));
  const side = condition.args.findIndex(isColumn);
  const [relation, operand] = [relations.get(condition.call.name)?.[side], condition.args[1 - side]];
  if (relation === undefined || operand === undefined) return [];
  return isRowIndependent(operand, tableIds) && !hasSideEffects(operand)
    ? [{ condition, position, relation, operand }]
    : [];
}

/** undefined: the index serves none of the predicates. `tableIds`: the variables of the table. */
export function matchRanges(
  { constraints }: Table,
  index: Index,
  columns: readonly IndexColumn[],
  conditions: readonly Expression[],
  tableIds: ReadonlySet<number>,
  types: SqlTypes,
): RangeMatch | undefined {
  const isExclusion = index.exclusionOperators !== undefined;
  // Until a deferred constraint is checked, its ranges may overlap.
  const isDeferred = constraints.some((it) => "index" in it && it.index === index.oid && it.isDeferrable);
  if (isExclusion ? isDeferred : index.storesRanges !== true) return undefined;
  const layout = isExclusion ? new ExclusionLayout(index, types) : new RangeLayout(index, types);
  const predicate = layout.ranges
    .flatMap((at) => conditions.flatMap((e) => (columns[at] ? predicateOf(e, at, columns[at], tableIds) : [])))
    // A constraint has no entries for empty ranges.
    .find(({ relation }) => !isExclusion || relation !== "within");
  if (predicate === undefined) return undefined;
  const scalarColumns = layout.scalars.flatMap((at) => columns[at] ?? []);
  const equal = spanOf(scalarColumns, conditions, tableIds).equal.filter(
    ({ operator, values: [value, other] }) => operator === "=" && value !== undefined && other === undefined,
  );
  // A group is compared bytewise, so not under a nondeterministic collation.
  const isGrouped = equal.length === layout.scalars.length && scalarColumns.every(({ order }) => order === undefined);
  if (isExclusion && !isGrouped) return undefined;
  const group = isGrouped ? equal : [];
  const used = [...group.map(({ condition }) => condition), predicate.condition];
  return { ...predicate, index, layout, scalars: group.flatMap(({ values }) => values), used };
}

/** `fullScan` reads the same rows without the index. */
export function planRangeScan(
  table: Table,
  { layout, position, relation, operand, scalars }: RangeMatch,
  spec: KeyedSpec,
  fullScan: Operator,
  outerLayout: RowLayout,
): Operator {
  const operands = [operand, ...scalars].map((e) => compileAsync(e, outerLayout));
  const scalarTypes = scalars.map(({ dataType }) => dataType);
  const isElement = !isRangeType(baseTypeOf(operand.dataType));
  const search = async (runtime: Runtime): Promise<FoundRows | undefined> => {
    let values: readonly SqlValue[];
    try {
      values = await mapInOrder(operands, (compute) => compute([], runtime));
    } catch (error) {
      // Another predicate may guard the operand. Otherwise the full scan fails in the same way.
      if (!isDeferrable(error, runtime)) throw error;
      return undefined;
    }
    const [value = null, ...others] = values;
    if (values.includes(null)) return []; // the operators are strict
    const range = isElement
      ? new Range(lowerBound(value, true), upperBound(value, true))
      : hullOf(value as Range | Multirange); // by its type
    if (range.isEmpty && relation !== "within")
      return relation === "contains" || relation === "equals" ? undefined : [];
    const group = scalarKey(others, scalarTypes, spec.parts.types);
    if (layout instanceof ExclusionLayout) return searchDisjoint(layout, group, { relation, range }, runtime);
    return searchLevels(layout, position, others.length === 0 ? undefined : group, { relation, range }, runtime);
  };
  return rangeScan({ ...spec, table, search, fullScan, info: { ...spec.info, delegates: [fullScan] } });
}
