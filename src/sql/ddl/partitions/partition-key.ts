/**
 * PARTITION BY.
 * Source  PostgreSQL 15, ComputePartitionAttrs() and DefineIndex(), for the rules and the messages.
 */

import type { PartitionElem, PartitionSpec } from "@pgsql/types";
import { requireCollations } from "../../catalog/collations.ts";
import { namesOfColumns, type Partitioning, type Table } from "../../catalog/relation.ts";
import { planStoredExpression } from "../../query/table-expressions.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { as, nameOf, nodesOf } from "../../syntax/node-tag.ts";
import { hasPartitionHash } from "../../values/partition-hash.ts";
import { requireType } from "../../values/sql-type.ts";
import { isSystemColumn } from "../column-definitions.ts";
import type { DdlContext } from "../ddl-context.ts";
import { checkOwnEquality, classOfElement } from "../index-methods.ts";
import { localeOrderOf, withOrder } from "../key-orders.ts";
import { withoutTable } from "../like-table.ts";
import { collationOf } from "../storage-options.ts";

type KeyPart = Partitioning["key"][number];

/** As in PostgreSQL. */
const KEY_COLUMNS_MAX = 32;

export function partitioningOf(ddl: DdlContext, table: Table, spec: PartitionSpec): Partitioning {
  const strategy =
    spec.strategy === "PARTITION_STRATEGY_HASH"
      ? "hash"
      : spec.strategy === "PARTITION_STRATEGY_RANGE"
        ? "range"
        : "list";
  const elements = nodesOf(spec.partParams, "PartitionElem");
  if (elements.length > KEY_COLUMNS_MAX)
    throw new SqlError("54011", `cannot partition using more than ${KEY_COLUMNS_MAX} columns`);
  if (strategy === "list" && elements.length > 1)
    throw new SqlError("42P17", 'cannot use "list" partition strategy with more than one column');
  if (table.parameters !== undefined)
    throw new SqlError("22023", `unrecognized parameter "${Object.keys(table.parameters)[0] ?? ""}"`);
  return { strategy, key: elements.map((element) => partOf(ddl, table, strategy, element)) };
}

function partOf(ddl: DdlContext, table: Table, strategy: Partitioning["strategy"], element: PartitionElem): KeyPart {
  const part = valueOfPart(ddl, table, element);
  const type = requireType(ddl.change.catalog.types, part.type);
  const { operatorClass } = classOfElement(ddl, strategy === "hash" ? "hash" : "btree", element, type);
  checkOwnEquality({ operatorClass }, type);
  if (strategy === "hash" && !hasPartitionHash(type))
    throw notSupported(`hash partitioning by the type ${type.sqlName}`);
  const collation = collationOf(ddl, element.collation, type);
  const own = withOrder(ddl, table, strategy === "range" ? "btree" : strategy, { ...part, collation, operatorClass });
  if (strategy === "hash" && own.order !== undefined)
    throw notSupported("hash partitioning with a nondeterministic collation");
  if (strategy === "range" && localeOrderOf(ddl, table, own) !== undefined)
    requireCollations(ddl.change.store, "range partitioning with a locale");
  return own;
}

function valueOfPart(ddl: DdlContext, table: Table, { name, expr, location }: PartitionElem): KeyPart {
  const generated = (): SqlError => ddl.error("42P17", "cannot use generated column in partition key", location);
  const fields = as(expr, "ColumnRef")?.fields;
  const plain = fields?.length === 1 ? nameOf(fields[0]) : name;
  if (plain !== undefined || expr === undefined) {
    const column = table.columns.find((it) => it.name === plain);
    if (isSystemColumn(plain ?? ""))
      throw ddl.error("42P17", `cannot use system column "${plain ?? ""}" in partition key`, location);
    if (column === undefined)
      throw ddl.error("42703", `column "${plain ?? ""}" named in partition key does not exist`, location);
    if (column.generated !== undefined) throw generated();
    return { column: column.number, type: column.type };
  }
  const stored = ddl.stored(expr);
  const bound = planStoredExpression(ddl.plan, table, stored, { clause: "partition key expressions" });
  if ((bound.type.element ?? bound.type).kind === "pseudo")
    throw new SqlError("42P16", `partition key column 1 has pseudo-type ${bound.type.sqlName}`);
  if (!bound.isImmutable) throw new SqlError("42P17", "functions in partition key expression must be marked IMMUTABLE");
  if (bound.columns.length === 0) throw new SqlError("42P17", "cannot use constant expression as partition key");
  if (table.columns.some((it) => it.generated !== undefined && bound.columns.includes(it.number))) throw generated();
  return { expression: withoutTable(table.columns, stored), type: bound.type.oid };
}

/** The numbers of the columns that the partition key reads. */
export const keyColumnsOf = (ddl: DdlContext, table: Table): readonly number[] =>
  (table.partitioning?.key ?? []).flatMap(({ column, expression }) =>
    expression === undefined
      ? (column ?? [])
      : planStoredExpression(ddl.plan, table, expression, { clause: "partition key expressions" }).columns,
  );

/** Each partition enforces a key separately, so equal keys have to be in the same partition. */
export function checkPartitioned(table: Table): void {
  const { partitioning, name } = table;
  if (partitioning === undefined) return;
  for (const constraint of table.constraints) {
    if (constraint.type === "exclusion")
      throw new SqlError("0A000", "exclusion constraints are not supported on partitioned tables");
    if (constraint.type === "foreign-key" && !constraint.isValidated)
      throw new SqlError("42809", `cannot add NOT VALID foreign key on partitioned table "${name}"`, {
        detail: "This feature is not yet supported on partitioned tables.",
      });
  }
  for (const { isUnique, isDeferrable, isPrimary, key } of table.indexes) {
    const kind = isPrimary ? "PRIMARY KEY" : "UNIQUE";
    for (const { column } of isUnique || isDeferrable === true ? partitioning.key : []) {
      if (column === undefined)
        throw new SqlError("0A000", `unsupported ${kind} constraint with partition key definition`, {
          detail: `${kind} constraints cannot be used when partition keys include expressions.`,
        });
      if (key.some((part) => part.column === column)) continue;
      throw new SqlError("0A000", "unique constraint on partitioned table must include all partitioning columns", {
        detail: `${kind} constraint on table "${name}" lacks column "${namesOfColumns(table, [column]).join()}" which is part of the partition key.`,
      });
    }
  }
}
