/** The text of partition keys and bounds, as `pg_get_partkeydef` and `pg_get_expr` return it. */
import { parentOf, partitionMapOf } from "../catalog/partitions.ts";
import type { RangeDatum, Table } from "../catalog/relation.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import type { PlanContext } from "../query/query-plan.ts";
import type { DefinitionOptions } from "./printer.ts";
import { stringLiteral } from "./sql-names.ts";
import { partValue } from "./table-definitions.ts";

export function partitionKeyText(options: DefinitionOptions, table: Table): string | undefined {
  const { partitioning } = table;
  const parts = partitioning?.key.map((part) => {
    const { collation, operatorClass } = part;
    const collate = collation === undefined ? "" : ` COLLATE ${quoteIdentifier(collation)}`;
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
