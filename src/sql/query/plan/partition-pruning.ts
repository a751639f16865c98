/**
 * Partition pruning: the partitions of one table that may have rows for the predicates. It derives the same span as
 * for an index on the partition key, and evaluates it when the plan is made, or else each time the scan starts.
 */
import type { PartitionMap, TypedValue } from "../../catalog/partitions.ts";
import type { Table } from "../../catalog/relation.ts";
import type { SqlEnvironment } from "../../values/sql-environment.ts";
import { SqlArray, type SqlValue } from "../../values/sql-value.ts";
import type { Expression } from "../bound/bound-tree.ts";
import type { Span } from "./key-spans.ts";

/** With more combinations of values, finding their partitions would cost too much without a pause. */
const KEYS_MAX = 2_000;

type Comparison = Span["equal"][number];

export const operandsOf = ({ equal, lower, upper }: Span): readonly Expression[] =>
  [...equal, lower, upper].flatMap((comparison) => comparison?.values ?? []);

/** `valueOf` evaluates the result of `operandsOf`. */
export function prunedPartitions(
  map: PartitionMap,
  { equal, lower, upper }: Span,
  valueOf: (operand: Expression) => SqlValue,
  environment: SqlEnvironment,
): ReadonlySet<Table> {
  const valuesOf = ({ operator, values }: Comparison, position: number): readonly TypedValue[] => {
    if (operator === "null") return map.keyTypes.slice(position, position + 1).map((type) => ({ value: null, type }));
    return values.flatMap((operand) => {
      const [found, { dataType }] = [valueOf(operand), operand];
      const isList = operator === "any" && found instanceof SqlArray;
      const type = isList ? (dataType.element ?? dataType) : dataType;
      return (isList ? found.items : [found]).filter((value) => value !== null).map((value) => ({ value, type }));
    });
  };
  let prefixes: readonly (readonly TypedValue[])[] = [[]];
  for (const values of equal.map(valuesOf)) {
    if (prefixes.length * values.length > KEYS_MAX) return new Set(map.all);
    prefixes = prefixes.flatMap((prefix) => values.map((value) => [...prefix, value]));
  }
  if (equal.length === map.keyTypes.length) {
    const find = (key: readonly TypedValue[]): Table | undefined =>
      map.find(
        key.map(({ value }) => value),
        environment,
        key.map(({ type }) => type),
      );
    return new Set(prefixes.flatMap((key) => find(key) ?? []));
  }
  if (map.strategy === "hash" || (equal.length === 0 && (lower ?? upper) === undefined)) return new Set(map.all);
  const [from = [], to = []] = [lower, upper].map((bound) => bound && valuesOf(bound, equal.length));
  if (from.length < (lower?.values.length ?? 0) || to.length < (upper?.values.length ?? 0)) return new Set(); // NULL
  const found = new Set<Table>();
  for (const prefix of prefixes) {
    const { tables, isCovered } = map.intersecting({
      from: map.boundaryOf([...prefix, ...from], lower?.operator === ">"),
      to: map.boundaryOf([...prefix, ...to], upper?.operator !== "<"),
    });
    for (const table of tables) found.add(table);
    // The default partition also has the rows with a null in a later column of the key.
    if (map.fallback !== undefined && (!isCovered || map.keyTypes.length > 1)) found.add(map.fallback);
  }
  return found;
}
