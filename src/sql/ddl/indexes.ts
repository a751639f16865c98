/**
 * CREATE INDEX.
 * Source  PostgreSQL 15, DefineIndex() and ComputeIndexAttrs() in src/backend/commands/indexcmds.c.
 */

import type { IndexElem, IndexStmt } from "@pgsql/types";
import { withoutLog } from "../catalog/announced-checks.ts";
import type { TableIndex } from "../catalog/catalog.ts";
import type { AccessMethod, Index, IndexPart, Oid, Table } from "../catalog/relation.ts";
import { notSupported } from "../sql-error.ts";
import { as, namesOf, nodesOf } from "../syntax/node-tag.ts";
import { requireType } from "../values/sql-type.ts";
import { columnOf, isConstraintTaken, isNameTaken } from "./constraints.ts";
import type { DdlContext, OnlineStart } from "./ddl-context.ts";
import {
  checkFeatures,
  checkOwnEquality,
  classOfElement,
  methodOf,
  noticeIfUnused,
  withRangeEntries,
} from "./index-methods.ts";
import { indexPartFor } from "./key-orders.ts";
import { columnNameOf, columnNames, distinctNames, namingWork, uniqueName } from "./object-names.ts";
import { indexPartitions } from "./partitions/inherited-parts.ts";
import { checkTablespace, collationOf, withParameters } from "./storage-options.ts";
import { checkIndexPredicate, indexExpression } from "./stored-expression.ts";

/** As many as in a table. Each statement that writes the table binds them all in one step. */
const INDEX_COLUMNS_MAX = 1_600;
/** Printing, parsing and binding a short expression. */
const PART_WORK = 100_000;

export async function createIndex(ddl: DdlContext, statement: IndexStmt, startOnline?: OnlineStart): Promise<string> {
  const created = await newIndex(ddl, statement, "public");
  if (created === undefined) return "CREATE INDEX";
  const { table, index } = created;
  if (startOnline === undefined || table.changeLog === undefined) await ddl.change.lockTable(table.rows);
  const online = await startOnline?.(table);
  await (online?.rows ?? ddl.rows).fillIndex(table, index);
  if (online !== undefined) {
    await online.finish([]);
    await ddl.change.lockTable(table.rows);
  }
  ddl.change.put({ ...withoutLog(ddl.change, table), indexes: [...table.indexes, index] });
  if (table.partitioning !== undefined) await indexPartitions(ddl, table, statement.relation?.inh !== true);
  return "CREATE INDEX";
}

/**
 * The first step of CREATE INDEX CONCURRENTLY: once it commits, every writer of the table maintains the index. The
 * table lock waits for earlier writers, and is released at commit. Returns undefined if the index already exists.
 */
export async function announceIndex(ddl: DdlContext, statement: IndexStmt): Promise<AnnouncedIndex | undefined> {
  const created = await newIndex(ddl, statement, "write-only");
  if (created === undefined) return undefined;
  const { table, index } = created;
  await ddl.change.lockTable(table.rows);
  ddl.change.put({ ...table, indexes: [...table.indexes, index] });
  return { table: table.oid, index: index.oid, name: index.name };
}

/** The last step: the backfill is complete, so queries may use the index. Returns undefined if it was dropped. */
export function publishIndex(ddl: DdlContext, announced: AnnouncedIndex): TableIndex | undefined {
  const found = ddl.change.catalog.tableOf(announced.table);
  const before = found?.indexes.find(({ oid }) => oid === announced.index);
  if (found === undefined || before === undefined) return undefined;
  const index: Index = { ...before, state: "public" };
  const table = { ...found, indexes: found.indexes.map((one) => (one === before ? index : one)) };
  ddl.change.put(table);
  return { table, index };
}

export interface AnnouncedIndex {
  readonly table: Oid;
  readonly index: Oid;
  readonly name: string;
}

async function newIndex(ddl: DdlContext, statement: IndexStmt, state: Index["state"]): Promise<TableIndex | undefined> {
  const table = ddl.table(statement.relation);
  if (table.partitioning !== undefined && statement.concurrent === true)
    throw ddl.error("0A000", `cannot create index on partitioned table "${table.name}" concurrently`);
  ddl.requireCreate(table.schema);
  const named = statement.idxname;
  if (named !== undefined && statement.if_not_exists === true && isNameTaken(ddl, table, named))
    return ddl.skip(true, ddl.error("42P07", `relation "${named}" already exists`));
  const index = withRangeEntries(ddl, await defineIndex(ddl, table, statement, state));
  for (const part of index.isUnique ? index.key : [])
    checkOwnEquality(part, requireType(ddl.change.catalog.types, part.type));
  await noticeIfUnused(ddl, table, index);
  return { table, index };
}

/** `exclusionOperators`: for the index of an EXCLUDE constraint. */
export async function defineIndex(
  ddl: DdlContext,
  table: Table,
  statement: IndexStmt,
  state: Index["state"],
  exclusionOperators?: readonly string[],
): Promise<Index> {
  await ddl.pace(namingWork(table.indexes));
  const named = statement.idxname;
  if (named !== undefined && isNameTaken(ddl, table, named))
    throw ddl.error("42P07", `relation "${named}" already exists`);
  const hasExclusion = exclusionOperators !== undefined;
  const elements = nodesOf(statement.indexParams, "IndexElem");
  const others = nodesOf(statement.indexIncludingParams, "IndexElem");
  const method = methodOf(ddl, statement.accessMethod);
  const isUnique = statement.unique === true;
  checkFeatures(method, { isUnique, hasInclude: others.length > 0, hasExclusion, elements });
  if (elements.length + others.length > INDEX_COLUMNS_MAX)
    throw ddl.error("54011", `cannot use more than ${INDEX_COLUMNS_MAX} columns in an index`);
  const parts: IndexPart[] = [];
  for (const element of elements) {
    parts.push(indexPartFor(ddl, table, { method, exclusionOperators }, partOf(ddl, table, method, element)));
    await ddl.pace(PART_WORK);
  }
  const included = others.map(({ name }) => {
    if (name === undefined) throw notSupported("an expression in INCLUDE");
    return columnOf(ddl, table, name, `column "${name}" does not exist`).number;
  });
  checkTablespace(statement.tableSpace);
  const names = [...elements, ...others].map(({ name, expr }) => name ?? columnNameOf(expr));
  const isTaken = hasExclusion ? isConstraintTaken(ddl, table) : (name: string) => isNameTaken(ddl, table, name);
  return {
    oid: ddl.change.newOid(),
    name: named ?? uniqueName(table.name, columnNames(distinctNames(names)), hasExclusion ? "excl" : "idx", isTaken),
    storage: await ddl.change.newStorage(),
    key: parts,
    isUnique,
    isPrimary: false,
    nullsAreEqual: statement.nulls_not_distinct === true,
    included,
    ...whereOf(ddl, table, statement),
    ...withParameters(method, statement.options),
    ...(method === "btree" ? {} : { method }),
    ...(hasExclusion ? { exclusionOperators } : {}),
    state,
  };
}

function partOf(ddl: DdlContext, table: Table, method: AccessMethod, element: IndexElem): IndexPart {
  const { arg, collname = [] } = as(element.expr, "CollateClause") ?? {};
  if (arg !== undefined) {
    const [name, qualified] = namesOf(as(arg, "ColumnRef")?.fields);
    const value = name === undefined || qualified !== undefined ? { expr: arg } : { name };
    const { expr: _, ...options } = element;
    return partOf(ddl, table, method, { collation: collname, ...options, ...value });
  }
  const part = valueOfPart(ddl, table, element);
  const type = requireType(ddl.change.catalog.types, part.type);
  const isDescending = element.ordering === "SORTBY_DESC";
  const { nulls_ordering: nulls } = element;
  const nullsFirst = nulls === "SORTBY_NULLS_FIRST" || (isDescending && nulls !== "SORTBY_NULLS_LAST");
  const collation = collationOf(ddl, element.collation, type);
  return { ...part, isDescending, nullsFirst, collation, ...classOfElement(ddl, method, element, type) };
}

function valueOfPart(
  ddl: DdlContext,
  table: Table,
  { name, expr }: IndexElem,
): Pick<IndexPart, "column" | "expression" | "type"> {
  if (name !== undefined) {
    const column = columnOf(ddl, table, name, `column "${name}" does not exist`);
    return { column: column.number, type: column.type };
  }
  if (expr === undefined) throw notSupported("an empty index column");
  const expression = ddl.stored(expr);
  return { expression, type: indexExpression(ddl.plan, table, expression).type.oid };
}

function whereOf(ddl: DdlContext, table: Table, { whereClause }: IndexStmt): Pick<Index, "where"> {
  if (whereClause === undefined) return {};
  const where = ddl.stored(whereClause);
  checkIndexPredicate(ddl.plan, table, where);
  return { where };
}
