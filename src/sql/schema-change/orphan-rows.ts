/**
 * Finds the rows that violate a foreign key with one anti join, instead of a lookup for each row.
 * Source  PostgreSQL 15, RI_Initial_Check() in src/backend/utils/adt/ri_triggers.c.
 *
 * orphan-rows/complete. Every row that needs a parent and has none is returned. The caller checks the returned rows
 *     like any other child, and reports the error.
 */
import { assert } from "../../base/assert.ts";
import type { Table } from "../catalog/relation.ts";
import { integers } from "../ddl/wider-types.ts";
import type { Reference } from "../dml/constraint-check.ts";
import { qualifiedName } from "../dml/references.ts";
import { quotedName, relationText } from "../functions/quote.ts";
import { planQuery } from "../query/plan-query.ts";
import type { Execution, PlanContext, QueryRows } from "../query/query-plan.ts";
import { as } from "../syntax/node-tag.ts";
import { parseStatements } from "../syntax/parse-statement.ts";
import { baseTypeOf, requireType } from "../values/sql-type.ts";

/**
 * The rows have the values of the foreign key. `execution.reads` is the snapshot of both tables. `detached`: as in
 * `RowChecks`.
 */
export function orphanRows(
  child: Table,
  reference: Reference,
  context: PlanContext,
  execution: Execution,
  detached?: Table,
): QueryRows {
  const text = orphanQuery(child, reference, context, detached);
  const select = as(parseStatements(text)[0]?.node, "SelectStmt");
  assert(select !== undefined, "the text is a query");
  return planQuery(select, text, context).run(execution);
}

function orphanQuery(child: Table, reference: Reference, context: PlanContext, detached: Table | undefined): string {
  const { catalog, statistics } = context;
  const parent = catalog.tableOf(reference.parent);
  assert(parent !== undefined, "a foreign key has a parent table", { reference: reference.name });
  const pairs = reference.columns.map((number, i) => {
    const own = child.columns.find((column) => column.number === number);
    const other = parent.columns.find((column) => column.number === reference.parentColumns[i]);
    assert(own !== undefined && other !== undefined, "a foreign key has its columns", { reference: reference.name });
    // As in a lookup, the parent's type decides what is equal.
    const from = baseTypeOf(requireType(catalog.types, own.type));
    const to = baseTypeOf(requireType(catalog.types, other.type));
    const needsCast = from.oid !== to.oid && !(integers.includes(from.oid) && integers.includes(to.oid));
    const cast = needsCast ? `::${relationText(to.schema, to.name)}` : "";
    return { value: `c.${quotedName(own.name)}`, key: quotedName(other.name), cast };
  });
  const needsParent = pairs
    .map(({ value }) => `${value} IS DISTINCT FROM NULL`)
    .join(reference.match === "full" ? " OR " : " AND ");
  // Without statistics a table that was just loaded counts as small. OFFSET keeps the planner from choosing lookups.
  const fence = statistics?.tables.has(child.rows.storage) === true ? "" : " OFFSET 0";
  const parents = `SELECT ${pairs.map(({ key }) => key).join(", ")} FROM ${qualifiedName(parent, catalog)}${fence}`;
  const matches = pairs.map(({ value, key, cast }) => `p.${key} = ${value}${cast}`).join(" AND ");
  const hadParent =
    detached === undefined ? "" : ` AND EXISTS (SELECT FROM ${qualifiedName(detached, catalog)} p WHERE ${matches})`;
  return `SELECT ${pairs.map(({ value }) => value).join(", ")} FROM ${qualifiedName(child, catalog)} c
    WHERE (${needsParent}) AND NOT EXISTS (SELECT FROM (${parents}) p WHERE ${matches})${hadParent}`;
}
