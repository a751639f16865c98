/** CREATE TABLE … AS, and SELECT … INTO. */

import type { ColumnDef, CreateStmt, CreateTableAsStmt, Node, RangeVar, SelectStmt, TypeName } from "@pgsql/types";
import type { Relation } from "../catalog/relation.ts";
import { defineTable } from "../ddl/create-table.ts";
import type { DdlContext } from "../ddl/ddl-context.ts";
import { defineMaterializedView } from "../ddl/materialized-views.ts";
import { changesInWith } from "../dml/plan-change.ts";
import { withFileColumns } from "../execution/file-columns.ts";
import { intoOf } from "../execution/planned-statement.ts";
import type { BoundParameters, SessionContext } from "../execution/session-context.ts";
import { REFRESHED } from "../query/bind/from.ts";
import { planQuery } from "../query/plan-query.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { as, firstTarget, namesOf } from "../syntax/node-tag.ts";
import { innerStatement, type ParsedStatement, parseStatements } from "../syntax/parse-statement.ts";
import type { ResultColumn } from "../values/sql-row.ts";
import { isUnknownType } from "../values/sql-type.ts";
import { innerQuery } from "./prepared-statements.ts";
import { fillView, refreshedView } from "./refresh.ts";

/** SELECT … INTO t is CREATE TABLE t AS SELECT … */
export function tableAsOf(node: Node): CreateTableAsStmt | undefined {
  if (!("SelectStmt" in node)) return as(node, "CreateTableAsStmt");
  const into = intoOf(node.SelectStmt);
  return into && { into, query: { SelectStmt: withoutInto(node.SelectStmt) }, is_select_into: true };
}

const withoutInto = ({ intoClause: _, ...select }: SelectStmt): SelectStmt =>
  select.larg === undefined ? select : { ...select, larg: withoutInto(select.larg) };

export async function createTableAs(
  session: SessionContext,
  node: CreateTableAsStmt,
  enclosing: ParsedStatement,
  outer: BoundParameters,
): Promise<string> {
  if (node.objtype === "OBJECT_MATVIEW") return await createMaterializedView(session, node, enclosing, outer);
  const insert = await createTargetTable(session, node, enclosing, outer);
  const isExecuted = node.into?.skipData === true && as(node.query, "ExecuteStmt") !== undefined;
  if (insert === undefined) return isExecuted ? "SELECT 0" : "CREATE TABLE AS";
  const result = await session.runner.run(insert.statement, { index: 0, ...insert.given, mayCommit: false });
  return `SELECT ${result.type === "done" ? (result.tag.split(" ").at(-1) ?? "0") : "0"}`;
}

async function createMaterializedView(
  session: SessionContext,
  node: CreateTableAsStmt,
  enclosing: ParsedStatement,
  outer: BoundParameters,
): Promise<string> {
  const { table, lockedTable, source } = await targetOf(session, node, enclosing, outer);
  const isPopulated = node.into?.skipData !== true;
  const created = await session.runner.define(innerStatement({ CreateStmt: table }, enclosing), async (ddl) => {
    const view = await defineMaterializedView(ddl, lockedTable(ddl), source, isPopulated);
    return view && refreshedView(view, ddl.change.catalog);
  });
  if (created === undefined || !isPopulated) return "CREATE MATERIALIZED VIEW";
  return (await fillView(session, created, enclosing)).replace("INSERT 0", "SELECT");
}

type InnerQuery = Awaited<ReturnType<typeof innerQuery>>;

interface Target extends InnerQuery {
  readonly source: SelectStmt;
  /** The table without its columns. The client has not named their types, so it needs no USAGE on their schemas. */
  readonly table: CreateStmt;
  /** With the columns, which may change while it waits for the catalog lock. A temporary table takes no lock. */
  readonly lockedTable: (ddl: DdlContext) => CreateStmt;
}

async function targetOf(
  session: SessionContext,
  node: CreateTableAsStmt,
  enclosing: ParsedStatement,
  outer: BoundParameters,
): Promise<Target> {
  const { into: { rel } = {}, query } = node;
  if (rel === undefined || query === undefined) throw notSupported("CREATE TABLE AS without a query");
  const { statement, given } = await innerQuery(session, query, enclosing, outer);
  const select = (await withFileColumns(session, statement)) ?? statement; // a prepared one has none yet
  if (!("SelectStmt" in select.node)) throw new SqlError("42809", "prepared statement is not a SELECT");
  const { parameterTypes } = given;
  const { columns = [] } = await session.runner.describe(select, parameterTypes);
  const { text, variables } = select;
  const source = select.node.SelectStmt;
  const lockedTable = ({ plan }: DdlContext): CreateStmt => {
    const planned = planQuery(source, text, { ...plan, parameterTypes, variables, changes: changesInWith(text) });
    return tableWith(planned.columns, node, rel);
  };
  const table = { ...tableWith(columns, node, rel), tableElts: [] };
  return { statement: select, given, source, table, lockedTable };
}

function tableWith(
  columns: readonly ResultColumn[],
  { into, if_not_exists: isOptional }: CreateTableAsStmt,
  rel: RangeVar,
): CreateStmt {
  const names = namesOf(into?.colNames);
  if (names.length > columns.length) throw new SqlError("42601", "too many column names were specified");
  return {
    relation: rel,
    tableElts: columns.map((column, i) => ({
      ColumnDef: {
        colname: names[i] ?? column.name,
        typeName: typeNameOf(column),
        is_local: true,
        ...collateClauseOf(column, names[i]),
      },
    })),
    oncommit: into?.onCommit ?? "ONCOMMIT_NOOP",
    options: into?.options ?? [],
    tablespacename: into?.tableSpaceName ?? "pg_default",
    accessMethod: into?.accessMethod ?? "heap",
    ...(isOptional === true ? { if_not_exists: true } : {}),
  };
}

/** Creates the table and returns the INSERT that fills it, or undefined if no rows are to be inserted. */
export async function createTargetTable(
  session: SessionContext,
  node: CreateTableAsStmt,
  enclosing: ParsedStatement,
  outer: BoundParameters,
): Promise<InnerQuery | undefined> {
  const { into, objtype } = node;
  session.roles.requireDdl(); // SELECT INTO and EXPLAIN ANALYZE have been checked as queries
  if (objtype === "OBJECT_MATVIEW") throw notSupported("EXPLAIN ANALYZE of CREATE MATERIALIZED VIEW");
  const { statement: select, given, table, ...target } = await targetOf(session, node, enclosing, outer);
  let { source } = target;
  const relation = await session.runner.define(innerStatement({ CreateStmt: table }, enclosing), async (ddl) => {
    const hidden = ddl.find({ relname: into?.rel?.relname ?? "" });
    if (hidden !== undefined) source = withSchemaOf(ddl, select, hidden, given.parameterTypes);
    const created = await defineTable(ddl, target.lockedTable(ddl));
    if (created === undefined) return undefined;
    return { schemaname: ddl.schemaName(created.schema), relname: created.name, inh: true, relpersistence: REFRESHED };
  });
  if (relation === undefined || into?.skipData === true) return undefined;
  // Data-modifying WITH clauses must be at the top level of the statement.
  const { withClause, ...rest } = source;
  const rows = { selectStmt: { SelectStmt: rest }, ...(withClause === undefined ? {} : { withClause }) };
  const insert: Node = { InsertStmt: { relation, ...rows, override: "OVERRIDING_NOT_SET" } };
  return { statement: innerStatement(insert, select), given };
}

/** Qualifies the references to a relation, so that the query still reads it when the new table hides its name. */
function withSchemaOf(
  ddl: DdlContext,
  { node, text, variables }: ParsedStatement,
  hidden: Relation,
  parameterTypes: readonly number[],
): SelectStmt {
  const select = JSON.parse(JSON.stringify(as(node, "SelectStmt"))) as SelectStmt; // a copy, because trees are shared
  const onRelation = (range: RangeVar, oid: number): void => {
    if (oid === hidden.oid) range.schemaname = ddl.schemaName(hidden.schema);
  };
  planQuery(select, text, { ...ddl.plan, parameterTypes, variables, changes: changesInWith(text), onRelation });
  return select;
}

function collateClauseOf({ name, type }: ResultColumn, alias: string = name): Pick<ColumnDef, "collClause"> {
  const { collation, other } = type.collationUse ?? {};
  if (other !== undefined) {
    throw new SqlError("42P22", `no collation was derived for column "${alias}" with collatable type ${type.sqlName}`, {
      hint: "Use the COLLATE clause to set the collation explicitly.",
    });
  }
  if (collation === undefined) return {};
  return {
    collClause: { collname: [collation.schema ?? "pg_catalog", collation.name].map((sval) => ({ String: { sval } })) },
  };
}

function typeNameOf({ type, typmod }: ResultColumn): TypeName {
  const qualified = (name: string): Node[] => [type.schema, name].map((sval) => ({ String: { sval } }));
  if (typmod >= 0) {
    const name = as(
      firstTarget(parseStatements(`SELECT NULL::${type.nameWith(typmod)}`)[0]?.node),
      "TypeCast",
    )?.typeName;
    // The schema of an extension may not be on the search path.
    if (name !== undefined)
      return type.schema === "pg_catalog" ? name : { ...name, names: qualified((type.element ?? type).name) };
  }
  return { names: qualified(isUnknownType(type) ? "text" : type.name), typemod: -1 };
}
