/** CREATE TABLE … AS, and SELECT … INTO. */

import type { ColumnDef, CreateStmt, CreateTableAsStmt, Node, RangeVar, SelectStmt, TypeName } from "@pgsql/types";
import type { Relation } from "../catalog/relation.ts";
import { defineTable } from "../ddl/create-table.ts";
import type { DdlContext } from "../ddl/ddl-context.ts";
import { defineMaterializedView } from "../ddl/materialized-views.ts";
import { changesInWith } from "../dml/plan-change.ts";
import { CatalogOutdated } from "../execution/checked-statement.ts";
import { withFileColumns } from "../execution/file-columns.ts";
import { restoreState } from "../execution/nested-effects.ts";
import { intoOf } from "../execution/planned-statement.ts";
import type { BoundParameters, SessionContext } from "../execution/session-context.ts";
import { StatementAttempts } from "../execution/statement-attempts.ts";
import { REFRESHED } from "../query/bind/from.ts";
import { planQuery } from "../query/plan-query.ts";
import { type PlanContext, withoutPrivileges } from "../query/query-plan.ts";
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
  const isExecuted = node.into?.skipData === true && as(node.query, "ExecuteStmt") !== undefined;
  const result = await withTargetTable(
    session,
    node,
    enclosing,
    outer,
    async ({ statement, given }) => await session.runner.run(statement, { index: 0, ...given, mayCommit: false }),
  );
  if (result === undefined) return isExecuted ? "SELECT 0" : "CREATE TABLE AS";
  return `SELECT ${result.type === "done" ? (result.tag.split(" ").at(-1) ?? "0") : "0"}`;
}

async function createMaterializedView(
  session: SessionContext,
  node: CreateTableAsStmt,
  enclosing: ParsedStatement,
  outer: BoundParameters,
): Promise<string> {
  const { table, tableIn, source } = await targetOf(session, node, enclosing, outer);
  const isPopulated = node.into?.skipData !== true;
  const created = await session.runner.define(innerStatement({ CreateStmt: table }, enclosing), async (ddl) => {
    const view = await defineMaterializedView(ddl, tableIn(ddl.plan), source, isPopulated);
    return view && refreshedView(view, ddl.change.catalog);
  });
  if (created === undefined || !isPopulated) return "CREATE MATERIALIZED VIEW";
  return (await fillView(session, created, enclosing)).replace("INSERT 0", "SELECT");
}

export type InnerQuery = Awaited<ReturnType<typeof innerQuery>>;

interface Target extends InnerQuery {
  readonly source: SelectStmt;
  /** The table without its columns. The client has not named their types, so it needs no USAGE on their schemas. */
  readonly table: CreateStmt;
  /** With the columns that the query has in this catalog. */
  readonly tableIn: (plan: PlanContext, query?: SelectStmt) => CreateStmt;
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
  const tableIn = (plan: PlanContext, own: SelectStmt = source): CreateStmt => {
    const planned = planQuery(own, text, { ...plan, parameterTypes, variables, changes: changesInWith(text) });
    return tableWith(planned.columns, node, rel);
  };
  const table = { ...tableWith(columns, node, rel), tableElts: [] };
  return { statement: select, given, source, table, tableIn };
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

/**
 * Creates the table, and calls `fill` with the INSERT of its rows. undefined: no rows are to be inserted.
 *
 * create-table-as/same-columns. The INSERT assigns by position, and may be planned with a newer catalog than the table.
 *     If the query has other columns there, both steps are undone and run again.
 */
export async function withTargetTable<T>(
  session: SessionContext,
  node: CreateTableAsStmt,
  enclosing: ParsedStatement,
  outer: BoundParameters,
  fill: (insert: InnerQuery) => Promise<T>,
): Promise<T | undefined> {
  const block = session.begin();
  const { transaction, state } = block;
  const attempts = new StatementAttempts(session, enclosing.node, block);
  try {
    for (const savepoint = await transaction.savepoint(); ;) {
      const insert = await createTargetTable(session, node, enclosing, outer);
      try {
        const result = insert && (await fill(insert));
        if (insert?.hasOtherColumns() !== true) return await transaction.release(savepoint).then(() => result);
      } catch (error) {
        if (!(error instanceof SqlError) || /^(40|5)/.test(error.sqlState) || insert?.hasOtherColumns() !== true)
          throw error;
      }
      await transaction.rollBackTo(savepoint);
      attempts.prepareRetry(new CatalogOutdated("the query has other columns"), block, undefined);
      restoreState(session, block, state);
    }
  } finally {
    attempts.end();
  }
}

async function createTargetTable(
  session: SessionContext,
  node: CreateTableAsStmt,
  enclosing: ParsedStatement,
  outer: BoundParameters,
): Promise<(InnerQuery & { readonly hasOtherColumns: () => boolean }) | undefined> {
  const { into, objtype } = node;
  session.roles.requireDdl(); // SELECT INTO and EXPLAIN ANALYZE have been checked as queries
  if (objtype === "OBJECT_MATVIEW") throw notSupported("EXPLAIN ANALYZE of CREATE MATERIALIZED VIEW");
  const { statement: select, given, table, ...target } = await targetOf(session, node, enclosing, outer);
  let { source } = target;
  let defined: { readonly version: number; readonly table: CreateStmt } | undefined;
  const relation = await session.runner.define(innerStatement({ CreateStmt: table }, enclosing), async (ddl) => {
    const hidden = ddl.find({ relname: into?.rel?.relname ?? "" });
    if (hidden !== undefined) source = withSchemaOf(ddl, select, hidden, given.parameterTypes);
    defined = { version: ddl.change.catalog.baseVersion, table: target.tableIn(ddl.plan) };
    const created = await defineTable(ddl, defined.table);
    if (created === undefined) return undefined;
    return { schemaname: ddl.schemaName(created.schema), relname: created.name, inh: true, relpersistence: REFRESHED };
  });
  if (relation === undefined || into?.skipData === true) return undefined;
  // Data-modifying WITH clauses must be at the top level of the statement.
  const { withClause, ...rest } = source;
  const rows = { selectStmt: { SelectStmt: rest }, ...(withClause === undefined ? {} : { withClause }) };
  const insert: Node = { InsertStmt: { relation, ...rows, override: "OVERRIDING_NOT_SET" } };
  const hasOtherColumns = (): boolean => {
    const { setup } = session.runner;
    const block = session.begin();
    const catalog = setup.knownCatalog(block);
    if (catalog === undefined || catalog.baseVersion === defined?.version) return false;
    try {
      const now = target.tableIn(withoutPrivileges(setup.context(block, catalog, [])), source);
      return JSON.stringify(now) !== JSON.stringify(defined?.table);
    } catch (error) {
      if (!(error instanceof SqlError)) throw error;
      return true; // the next attempt reports it
    }
  };
  return { statement: innerStatement(insert, select), given, hasOtherColumns };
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
