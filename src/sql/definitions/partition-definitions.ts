/** The text of partition keys, bounds and constraints, as `pg_get_partkeydef` and `pg_get_expr` return it. */

import { ancestorsOf, parentOf, partitionMapOf } from "../catalog/partitions.ts";
import type { RangeDatum, Table } from "../catalog/relation.ts";
import type { PlanContext } from "../query/query-plan.ts";
import type { SqlType } from "../values/sql-type.ts";
import { expressionText } from "./expression-text.ts";
import type { DefinitionOptions } from "./printer.ts";
import { collationName, stringLiteral, typeName } from "./sql-names.ts";
import { partValue } from "./table-definitions.ts";

export function partitionKeyText(options: DefinitionOptions, table: Table): string | undefined {
  const { partitioning } = table;
  const parts = partitioning?.key.map((part) => {
    const { collation, operatorClass } = part;
    const collate = collation === undefined ? "" : ` COLLATE ${collationName(options.plan, collation)}`;
    return partValue(options, table, part) + collate + (operatorClass === undefined ? "" : ` ${operatorClass}`);
  });
  return partitioning && `${partitioning.strategy.toUpperCase()} (${parts?.join(", ") ?? ""})`;
}

export function partitionBoundText(
  { catalog, environment }: Pick<PlanContext, "catalog" | "environment">,
  table: Table,
): string {
  const parent = parentOf(catalog, table);
  const map = parent && partitionMapOf(catalog, parent);
  const bound = table.partitionOf?.bound;
  if (map === undefined || bound === undefined || bound.type === "default") return "DEFAULT";
  if (bound.type === "hash") return `FOR VALUES WITH (modulus ${bound.modulus}, remainder ${bound.remainder})`;
  const literal = (stored: string, position: number): string => {
    const [type, value] = [map.keyTypes[position], map.decode(stored, position)];
    const text = type?.textOf(value, environment) ?? "";
    if (type?.name === "bool") return String(value === true);
    const isBare = type?.name === "int4" ? /^\d/.test(text) : type?.name === "numeric" && /^\d+\./.test(text);
    return isBare ? text : stringLiteral(text);
  };
  if (bound.type === "list")
    return `FOR VALUES IN (${bound.values.map((it) => (it === null ? "NULL" : literal(it, 0))).join(", ")})`;
  const list = (datums: readonly RangeDatum[]): string =>
    datums.map((it, i) => (typeof it === "string" ? it.toUpperCase() : literal(it.value, i))).join(", ");
  return `FOR VALUES FROM (${list(bound.from)}) TO (${list(bound.to)})`;
}

/** The condition for the rows of a partition, as `pg_get_partition_constraintdef` returns it. undefined: none. */
export function partitionConstraintText(options: DefinitionOptions, table: Table): string | undefined {
  const { catalog } = options.plan;
  const levels = [table, ...ancestorsOf(catalog, table)].toReversed();
  const conditions = levels.flatMap((level) => conditionsOf(options, level));
  return conditions.length === 0 ? undefined : joined(conditions, "AND");
}

const joined = (conditions: readonly string[], operator: "AND" | "OR"): string =>
  conditions.length === 1 ? conditions.join() : `(${conditions.join(` ${operator} `)})`;

/** The conditions of one level. */
function conditionsOf(options: DefinitionOptions, table: Table): readonly string[] {
  const { catalog, environment } = options.plan;
  const parent = parentOf(catalog, table);
  const map = parent && partitionMapOf(catalog, parent);
  const bound = table.partitionOf?.bound;
  if (parent === undefined || map === undefined || bound === undefined) return [];
  const keys = (parent.partitioning?.key ?? []).map((part) => {
    const value = partValue(options, parent, part);
    return part.collation === undefined || bound.type !== "range"
      ? value
      : `(${value} COLLATE ${collationName(options.plan, part.collation)})`;
  });
  if (bound.type === "hash")
    return [`satisfies_hash_partition('${parent.oid}'::oid, ${bound.modulus}, ${bound.remainder}, ${keys.join(", ")})`];
  const constant = (stored: string, position: number): string => {
    const type = map.keyTypes[position] as SqlType; // a bound is as long as the key
    const sql = `${stringLiteral(type.textOf(map.decode(stored, position), environment))}::${typeName(options.plan, type, -1)}`;
    return expressionText(options, { sql, searchPath: options.plan.searchPath }, {});
  };
  const bounds = bound.type === "default" ? map.all.flatMap(({ partitionOf }) => partitionOf?.bound ?? []) : [bound];
  const values = bounds.flatMap((it) => (it.type === "list" ? it.values : []));
  const ranges = bounds.flatMap((it) => (it.type === "range" ? [rangeConditions(keys, it, constant)] : []));
  if (values.length + ranges.length === 0) return [];
  const isNotNull = keys.map((key) => `(${key} IS NOT NULL)`);
  const within =
    bound.type === "range"
      ? ranges.flat()
      : [
          joined(
            ranges.map((it) => joined(it.length === 0 ? ["true"] : it, "AND")),
            "OR",
          ),
        ];
  const own = values.length > 0 ? listConditions(keys.join(), values, constant) : [...isNotNull, ...within];
  return bound.type === "default" ? [`(NOT ${joined(own, "AND")})`] : own;
}

type Constant = (stored: string, position: number) => string;

function listConditions(key: string, values: readonly (string | null)[], constant: Constant): readonly string[] {
  const items = values.flatMap((it) => (it === null ? [] : constant(it, 0)));
  if (items.length === 0) return [`(${key} IS NULL)`];
  const equal = `(${key} = ${items.length === 1 ? items.join() : `ANY (ARRAY[${items.join(", ")}])`})`;
  return values.includes(null) ? [`((${key} IS NULL) OR ${equal})`] : [`(${key} IS NOT NULL)`, equal];
}

/** Several columns are compared as a row, where PostgreSQL spells out the alternatives. */
function rangeConditions(
  keys: readonly string[],
  { from, to }: Readonly<Record<"from" | "to", readonly RangeDatum[]>>,
  constant: Constant,
): readonly string[] {
  const row = (items: readonly string[]): string => (items.length === 1 ? items.join() : `ROW(${items.join(", ")})`);
  const compared = (datums: readonly RangeDatum[], operator: string, withMaxvalue: string): readonly string[] => {
    const items = datums.flatMap((it, i) => (typeof it === "string" ? [] : constant(it.value, i)));
    if (items.length === 0) return [];
    return [
      `(${row(keys.slice(0, items.length))} ${datums.includes("maxvalue") ? withMaxvalue : operator} ${row(items)})`,
    ];
  };
  return [...compared(from, ">=", ">"), ...compared(to, "<", "<=")];
}
