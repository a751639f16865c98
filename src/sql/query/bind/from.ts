/**
 * Binds FROM: tables, views, CTEs, subqueries, functions and joins.
 * Source  PostgreSQL 15, src/backend/parser/parse_clause.c and parse_relation.c.
 */

import type { Alias, JoinExpr, Node, RangeFunction, RangeSubselect, RangeVar } from "@pgsql/types";
import { nameKey } from "../../catalog/bindings.ts";
import { withDeclaredCollation } from "../../catalog/collations.ts";
import { extensionViews } from "../../catalog/extensions.ts";
import { withHeirs } from "../../catalog/inheritance.ts";
import type { Relation, Sequence, Table, View } from "../../catalog/relation.ts";
import { withSystemSchema } from "../../catalog/system-relations.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { as, nameOf, namesOf } from "../../syntax/node-tag.ts";
import { parseStatements } from "../../syntax/parse-statement.ts";
import { collatedType } from "../../values/collation.ts";
import { requireType } from "../../values/sql-type.ts";
import type { Expression, JoinKind, QueryNode, SetFunction, Variable } from "../bound/bound-tree.ts";
import {
  constantOf,
  differsPerCall,
  locationOfVariable,
  passThrough,
  readsAny,
  variableOf,
} from "../bound/expression.ts";
import { idsOf, someExpression, variablesOf, visitExpressions } from "../bound/query-node.ts";
import type { VirtualTable } from "../query-plan.ts";
import type { Binding } from "./binding.ts";
import { setFunction, userRoutineOf } from "./calls.ts";
import { coerceTo, commonTypmod, resolveUnknown, toBoolean, unify } from "./coercion.ts";
import { columnName } from "./column-names.ts";
import { fileCallOf, fileScan } from "./file-scans.ts";
import { bindJsonTable } from "./json-table.ts";
import { operation } from "./operations.ts";
import { guardReads, requireOnColumns, type TargetUse, withViewOwner } from "./privileges.ts";
import { definedSet, routineInFrom, scalarSet, transitionRows, withFields } from "./record-functions.ts";
import { findFunction } from "./resolution.ts";
import { visibleRoutines } from "./routine-resolution.ts";
import { fieldsOfType } from "./routine-variables.ts";
import { readableRows, viewRows } from "./row-security.ts";
import { type Clause, NameScope, type ScopeColumn, type ScopeTable, UNNAMED_SUBQUERY } from "./scope.ts";
import { sessionSet } from "./session-sets.ts";
import { type Layout, layoutOf, layoutOfType, lookUp, schemaInText, withNames } from "./stored-names.ts";

export interface FromItem {
  readonly node: QueryNode;
  readonly tables: readonly ScopeTable[];
}

/** Binds the whole clause and adds its tables to `scope`. */
export function bindFrom(binding: Binding, scope: NameScope, items: readonly Node[]): QueryNode {
  let node: QueryNode | undefined;
  for (const item of items) {
    const bound = bindItem(binding, scope, item, scope.tables);
    checkDistinctNames(scope.tables, bound.tables);
    node = node === undefined ? bound.node : join("inner", node, bound.node, undefined);
    scope.tables = [...scope.tables, ...bound.tables];
  }
  return node ?? { type: "one-row" };
}

export function join(kind: JoinKind, left: QueryNode, right: QueryNode, condition: Expression | undefined): QueryNode {
  return { type: "join", kind, left, right, condition, isLateral: readsFrom(right, left) };
}

/** Whether `node` references variables of its sibling `other`. */
function readsFrom(node: QueryNode, other: QueryNode): boolean {
  const ids = idsOf(variablesOf(other));
  return someExpression(node, (e) => readsAny(e, ids));
}

/** Fails with 42712. Tables without an alias may have one name in different schemas. */
export function checkDistinctNames(before: readonly ScopeTable[], tables: readonly ScopeTable[]): void {
  for (const { name, schema } of tables) {
    if (name === undefined) continue;
    const duplicate = before.find((other) => other.name === name);
    if (
      duplicate === undefined ||
      (duplicate.schema !== undefined && schema !== undefined && duplicate.schema !== schema)
    )
      continue;
    throw new SqlError("42712", `table name "${name}" specified more than once`);
  }
}

function bindItem(binding: Binding, scope: NameScope, item: Node, left: readonly ScopeTable[]): FromItem {
  const bind = (): FromItem => {
    if ("RangeVar" in item) return bindTable(binding, scope, item.RangeVar);
    if ("RangeSubselect" in item) return bindDerived(binding, scope, item.RangeSubselect, left);
    if ("RangeFunction" in item)
      return bindVirtualCall(binding, item.RangeFunction) ?? bindFunctions(binding, scope, item.RangeFunction, left);
    if ("JoinExpr" in item) return bindJoin(binding, scope, item.JoinExpr, left);
    if ("JsonTable" in item) {
      const rows = bindJsonTable(binding, itemScope(scope, left, true), item.JsonTable);
      return withPresence(binding, rows, [tableOf(binding, item.JsonTable.alias, "json_table", variablesOf(rows))]);
    }
    if ("RangeTableSample" in item) throw notSupported("TABLESAMPLE");
    throw notSupported("this FROM item");
  };
  const { trace } = binding;
  return trace === undefined ? binding.nested(bind) : trace.fromItem(item, () => binding.nested(bind));
}

/** The scope of a FROM item: the outer queries and, with LATERAL, the preceding items. */
function itemScope(
  scope: NameScope,
  left: readonly ScopeTable[],
  isLateral: boolean,
  clause: Clause = "FROM",
): NameScope {
  const innerScope = new NameScope(scope.parent);
  innerScope.ctes = scope.ctes;
  innerScope.clause = clause;
  if (isLateral) innerScope.tables = left;
  else innerScope.hidden = left;
  return innerScope;
}

// Tables, views, CTEs

/**
 * The `relpersistence` with which REFRESH names its materialized view; the parser never produces it. The view is then
 * writable, and with `inh` the name stands for its query. CREATE TABLE AS names its new table this way too.
 */
export const REFRESHED = "m";

/** `target`: the statement changes the relation, and applies its policies itself. */
export function bindTable(binding: Binding, scope: NameScope, range: RangeVar, target?: TargetUse): FromItem {
  const { relname = "", schemaname, alias, location, catalogname } = range;
  // `checkNames` does not see the body of an inlined function that was created without validation.
  if (catalogname !== undefined && catalogname !== "" && catalogname !== binding.context.database) {
    const name = [catalogname, schemaname, relname].join(".");
    throw binding.error("0A000", `cross-database references are not implemented: "${name}"`, location);
  }
  const entry = schemaname === undefined ? scope.ctes.get(relname) : undefined;
  if (entry !== undefined) {
    if (entry.change !== undefined && entry.change.plan.columns === undefined) {
      throw binding.error("0A000", `WITH query "${relname}" does not have a RETURNING clause`, location);
    }
    entry.references++;
    const variables = entry.cte.variables.map((variable) => ({
      ...binding.copy(variable),
      tableName: alias?.aliasname ?? relname,
    }));
    const node: QueryNode = { type: "cte-scan", cte: entry.cte, variables, isWorkTable: entry.isWorkTable };
    const shown = variables.slice(0, variables.length - (entry.hiddenCount ?? 0));
    const systemColumns = variables.slice(shown.length).map((it) => ({ name: it.name, expression: variableOf(it) }));
    return withPresence(binding, node, [{ ...tableOf(binding, alias, relname, shown), systemColumns }]);
  }
  const transition = schemaname === undefined ? binding.variables?.relation?.(binding, relname) : undefined;
  if (transition !== undefined) {
    const rows = transitionRows(binding, relname, transition);
    return withPresence(binding, rows, [tableOf(binding, alias, relname, variablesOf(rows))]);
  }
  const virtual = findVirtual(binding, schemaname, relname);
  if (virtual !== undefined) return bindVirtual(binding, virtual, alias);
  const relation = findRelation(binding, schemaname, relname, location);
  binding.recordRelation(range, relation.oid);
  const schema = schemaInText(binding, relation);
  const requireSelect = (): void =>
    target === undefined ? requireOnColumns(binding.authority, relation, "r") : undefined;
  if (relation.kind !== "table") requireSelect();
  if (relation.kind === "sequence") return bindView(binding, sequenceView(relation.oid, relname), range, schema);
  if (relation.kind === "view" && binding.context.skipsViews === true)
    return viewColumns(binding, relation as View, range, schema);
  if (relation.kind === "view") {
    const item = withViewOwner(binding, relation as View, () => bindView(binding, relation as View, range, schema));
    guardReads(binding, relation, idsInOrder(variablesOf(item.node)), target);
    return item;
  }
  const { materialized, partitioning, ...own } = relation as Table;
  if (materialized !== undefined && range.relpersistence === REFRESHED && range.inh === true) {
    binding.reads.delete(relation.oid); // refresh/no-own-rows: only its query is read
    return bindView(binding, { ...own, ...materialized }, range, schema);
  }
  // ONLY reads the storage of a partitioned table, which is empty.
  const isOnly = partitioning !== undefined && range.inh !== true && location !== undefined;
  const scanned = range.inh === true ? withHeirs(binding.catalog, relation as Table) : (relation as Table);
  const node = scanOf(binding, isOnly ? own : scanned, alias?.aliasname ?? relation.name);
  const rows = target === undefined ? readableRows(binding, node) : node;
  requireSelect();
  guardReads(binding, relation, idsInOrder([...node.columns, node.identity.key]), target);
  const table = {
    ...tableOf(binding, alias, relname, node.columns, layoutOf(binding, relation as Table)),
    relation: node.table,
    stored: node.identity.stored,
  };
  const presence = node.identity.key;
  return { node: rows, tables: [alias === undefined ? { ...table, schema, presence } : { ...table, presence }] };
}

const idsInOrder = (variables: readonly Variable[]): readonly number[] => variables.map(({ id }) => id);

function findVirtual(binding: Binding, schema: string | undefined, name: string): VirtualTable | undefined {
  const { bindings, catalog } = binding;
  let schemas = schema === undefined ? withSystemSchema(binding.searchPath) : [schema];
  if (bindings !== undefined) {
    if (bindings.names?.[nameKey("relation", name, schema)] !== undefined) return undefined;
    // No table has hidden it then. The view of an extension may have been moved.
    const moved = extensionViews(catalog).flatMap((it) => (it.name === name ? it.schema : []));
    schemas = [...schemas.filter((it) => catalog.schema(it) === undefined), ...moved];
  }
  return binding.context.findVirtualTable?.(binding.catalog, name, schemas);
}

/** `FROM pg_get_keywords()`: a system function whose result is a virtual table. */
function bindVirtualCall(binding: Binding, range: RangeFunction): FromItem | undefined {
  const { functions = [], alias, ordinality, coldeflist } = range;
  const call = as(as(functions[0], "List")?.items?.[0], "FuncCall");
  const [name = "", schema] = namesOf(call?.funcname).toReversed();
  const isPlain = functions.length === 1 && call?.args === undefined && ordinality !== true && coldeflist === undefined;
  const table = isPlain && name.startsWith("pg_") ? findVirtual(binding, schema, `${name}()`) : undefined;
  return table && bindVirtual(binding, table, alias ?? { aliasname: name });
}

function bindVirtual(binding: Binding, table: VirtualTable, alias: Alias | undefined): FromItem {
  binding.usesSession = true;
  const tableName = alias?.aliasname ?? table.name;
  const variables = table.columns.map(({ name, type, isHidden }, i) =>
    binding.variable(
      name,
      type,
      -1,
      isHidden ? { tableName } : { tableName, tableOid: table.oid, columnNumber: i + 1 },
    ),
  );
  const own = variables.filter(({ columnNumber }) => columnNumber > 0);
  const systemColumns = variables.slice(own.length).map((it) => ({ name: it.name, expression: variableOf(it) }));
  const entry = { ...tableOf(binding, alias, table.name, own), systemColumns };
  const node: QueryNode = { type: "virtual-scan", table, alias: tableName, variables };
  return withPresence(binding, node, [alias === undefined ? { ...entry, schema: table.schema } : entry]);
}

export function scanOf(binding: Binding, table: Table, alias: string): QueryNode & { readonly type: "scan" } {
  const bytea = binding.type("bytea");
  const columns = table.columns.map((column) => {
    const type = binding.catalog.types.byOid(column.type);
    if (type === undefined) throw new SqlError("XX000", `cache lookup failed for type ${column.type}`);
    return binding.variable(
      column.name,
      withDeclaredCollation(binding.catalog, type, column.collation),
      column.typmod,
      {
        tableName: alias,
        tableOid: table.oid,
        columnNumber: column.number,
      },
    );
  });
  const identity = { key: binding.variable("key", bytea), stored: binding.variable("stored", bytea) };
  return { type: "scan", table, alias, columns, identity };
}

export const relationNamed = (
  binding: Binding,
  schema: string | undefined,
  name: string,
): Table | View | Sequence | undefined =>
  lookUp(
    binding,
    ["relation", name, schema],
    () => binding.catalog.relation(name, schema === undefined ? binding.searchPath : [schema]),
    (oid) => binding.catalog.relationOf(oid),
  );

export function findRelation(
  binding: Binding,
  schema: string | undefined,
  name: string,
  location: number | undefined,
): Relation {
  const isQualified = schema !== undefined && schema !== "";
  if (isQualified && !binding.isStored) binding.authority?.requireUsage(binding.catalog, schema);
  const relation = relationNamed(binding, isQualified ? schema : undefined, name);
  if (relation === undefined && findVirtual(binding, isQualified ? schema : undefined, name) !== undefined)
    throw notSupported(`changing the system catalog "${name}"`);
  if (relation === undefined)
    throw binding.error("42P01", `relation "${isQualified ? `${schema}.` : ""}${name}" does not exist`, location);
  binding.reads.add(relation.oid);
  return relation;
}

type BoundView = Pick<View, "oid" | "name" | "query" | "parameters"> & {
  readonly columns: readonly { readonly number: number; readonly name: string }[];
};

/** A sequence can be read as a table with one row. `pg_dump` does this. */
const sequenceView = (oid: number, name: string): BoundView => ({
  oid,
  name,
  query: {
    sql: `SELECT althing_sequence_value(${oid}::oid), 0::int8, althing_sequence_is_called(${oid}::oid)`,
    searchPath: [],
  },
  columns: ["last_value", "log_cnt", "is_called"].map((column, i) => ({ number: i + 1, name: column })),
});

function bindView(
  binding: Binding,
  view: BoundView,
  { alias, relname }: RangeVar,
  schema: string | undefined,
): FromItem {
  const { sql } = view.query;
  const query = binding.within(sql, view.query, () => {
    const select = as(parseStatements(sql)[0]?.node, "SelectStmt");
    if (select === undefined) throw new SqlError("XX000", `view "${view.name}" has no query`);
    return binding.binders.query(binding, new NameScope(undefined), select);
  });
  const name = alias?.aliasname ?? view.name;
  const outputs = view.columns.map((column, i) => {
    const inner = query.columns[i] as Variable; // a view keeps the number of its columns
    const origin = { tableName: name, tableOid: view.oid, columnNumber: column.number };
    return { variable: binding.variable(column.name, inner.type, inner.typmod, origin), expression: variableOf(inner) };
  });
  const variables = outputs.map(({ variable }) => variable);
  const stored = binding.catalog.relationOf(view.oid);
  const own = stored?.kind === "view" ? stored : undefined;
  const table = { ...tableOf(binding, alias, relname, variables, layoutOf(binding, own)), view: own };
  const node: QueryNode = { type: "project", input: viewRows(binding, view, query.node), outputs };
  return withPresence(binding, node, [alias === undefined ? { ...table, schema } : table]);
}

/** A view without its rows. */
function viewColumns(binding: Binding, view: View, { alias, relname }: RangeVar, schema: string | undefined): FromItem {
  const { catalog } = binding;
  const variables = view.columns.map(({ name, number, type, typmod, collation }) => {
    const origin = { tableName: alias?.aliasname ?? view.name, tableOid: view.oid, columnNumber: number };
    return binding.variable(
      name,
      withDeclaredCollation(catalog, requireType(catalog.types, type), collation),
      typmod,
      origin,
    );
  });
  const table = { ...tableOf(binding, alias, relname, variables, layoutOf(binding, view)), view };
  const node: QueryNode = { type: "values", rows: [], variables };
  return withPresence(binding, node, [alias === undefined ? { ...table, schema } : table]);
}

/** Adds a column that is null only where an outer join found no match. */
export function withPresence(binding: Binding, input: QueryNode, tables: readonly ScopeTable[]): FromItem {
  const presence = binding.variable("presence", binding.type("bool"));
  const outputs = [
    ...variablesOf(input).map(passThrough),
    { variable: presence, expression: constantOf(true, presence.type) },
  ];
  return { node: { type: "project", input, outputs }, tables: tables.map((table) => ({ ...table, presence })) };
}

/** The scope entry of a FROM item, with its table and column aliases applied. */
function tableOf(
  binding: Binding,
  alias: Alias | undefined,
  name: string | undefined,
  variables: readonly Variable[],
  layout?: Layout,
): ScopeTable {
  const names = namesOf(alias?.colnames);
  const visibleName = alias?.aliasname ?? name;
  if (names.length > (layout ?? variables).length) {
    const message = `table "${visibleName ?? ""}" has ${variables.length} columns available but ${names.length} columns specified`;
    throw binding.error("42P10", message);
  }
  const columns = variables.map((variable) => ({ name: variable.name, expression: variableOf(variable) }));
  return { name: visibleName, columns: withNames(columns, names, layout), hasPlainColumns: true };
}

// Subqueries and functions

function bindDerived(
  binding: Binding,
  scope: NameScope,
  { lateral, subquery, alias }: RangeSubselect,
  left: readonly ScopeTable[],
): FromItem {
  const select = as(subquery, "SelectStmt");
  if (select === undefined) throw notSupported("this subquery in FROM");
  if (alias === undefined) binding.recordNewer("a subquery without an alias");
  const innerScope = itemScope(scope, left, lateral === true);
  const { node, columns } = binding.binders.query(binding, innerScope, select);
  binding.derivedWidths.set(subquery, columns.length);
  // the new variables have the table name that messages show
  const outputs = columns.map((column) => ({
    variable: { ...binding.copy(column), tableName: alias?.aliasname ?? UNNAMED_SUBQUERY },
    expression: variableOf(column),
  }));
  const variables = outputs.map(({ variable }) => variable);
  return withPresence(binding, { type: "project", input: node, outputs }, [
    tableOf(binding, alias, undefined, variables),
  ]);
}

function bindFunctions(
  binding: Binding,
  scope: NameScope,
  range: RangeFunction,
  left: readonly ScopeTable[],
): FromItem {
  const { functions = [], ordinality, alias, coldeflist } = range;
  const innerScope = itemScope(scope, left, true);
  const fileCall = fileCallOf(range, binding);
  if (fileCall !== undefined) {
    const rows = fileScan(binding, innerScope, range, fileCall);
    return withPresence(binding, rows, [tableOf(binding, alias, fileCall.name, variablesOf(rows))]);
  }
  if (coldeflist !== undefined) {
    if (ordinality === true)
      throw binding.error("42601", "WITH ORDINALITY cannot be used with a column definition list");
    if (functions.length > 1)
      throw binding.error("42601", "ROWS FROM() with multiple functions cannot have a column definition list");
  }
  const bound = functions.flatMap((item) => {
    const [call = item, own] = as(item, "List")?.items ?? [];
    const definitions = coldeflist ?? as(own, "List")?.items;
    return (
      userFunction(binding, innerScope, item, coldeflist) ?? builtinFunctions(binding, innerScope, call, definitions)
    );
  });
  const sets = bound.map((it) => ("call" in it ? it : scalarSet(binding, it.name, it.expression)));
  const results = sets.flatMap(({ variables }) => variables);
  const count = ordinality === true ? binding.variable("ordinality", binding.type("int8")) : undefined;
  const written = columnName(as(functions[0], "List")?.items?.[0] as Node);
  const name = alias?.aliasname ?? written;
  const [only, result] = [bound.length === 1 ? bound[0] : undefined, results[0]];
  // A projection would repeat a volatile call on each rescan.
  const node: QueryNode =
    only === undefined ||
    "call" in only ||
    result === undefined ||
    count !== undefined ||
    differsPerCall(only.expression)
      ? { type: "functions", functions: sets, ordinality: count, alias: name }
      : { type: "project", input: { type: "one-row" }, outputs: [{ variable: result, expression: only.expression }] };
  const expanded = withFields(binding, node, results);
  const table = tableOf(binding, alias, name, variablesOf(expanded), layoutOfResults(binding, variablesOf(node)));
  if (expanded !== node) {
    const isWhole = results.length === 1 && count === undefined && result?.type.kind === "composite";
    const view = isWhole ? { rowType: result.type.oid, columns: variablesOf(expanded) } : undefined;
    return withPresence(binding, expanded, [{ ...table, view }]);
  }
  // FROM generate_series(1, 3) g: the column is called g too, unless it has a name of its own
  const isScalar = results.length === 1;
  const isUnnamed =
    isScalar && (result?.name === sets[0]?.call.name || result?.name === written) && alias?.colnames === undefined;
  const columns = table.columns.map((column, i) => (i === 0 && isUnnamed ? { ...column, name } : column));
  if (isScalar && count === undefined) return { node, tables: [{ ...table, columns, isScalar }] };
  return withPresence(binding, node, [{ ...table, columns }]);
}

/** For the columns that `withFields` makes of these. */
function layoutOfResults(binding: Binding, results: readonly Variable[]): Layout {
  let width = 0;
  return results.flatMap((result) => {
    const [start, fields] = [width, fieldsOfType(result.type)];
    width += fields?.length ?? 1;
    const own: Layout = fields === undefined ? [[result.name, 0]] : layoutOfType(binding, result.type, fields);
    return own.map(([name, at]) => [name, at < 0 ? at : start + at] as const);
  });
}

/** One item of ROWS FROM. It is several for `unnest(a, b)`, which means `ROWS FROM (unnest(a), unnest(b))`. */
function builtinFunctions(
  binding: Binding,
  scope: NameScope,
  call: Node,
  definitions: readonly Node[] | undefined,
): readonly (SetFunction | ScopeColumn)[] {
  const node = as(call, "FuncCall");
  const names = namesOf(node?.funcname);
  const args = (node?.args ?? []).map((arg) =>
    binding.binders.expression(binding, scope, as(arg, "NamedArgExpr")?.arg ?? arg),
  );
  const argumentNames = (node?.args ?? []).map((arg) => as(arg, "NamedArgExpr")?.name);
  const lists = names.at(-1) === "unnest" && args.length > 1 ? args.map((arg) => [arg]) : [args];
  const form = { isVariadic: node?.func_variadic === true, ...(lists.length > 1 ? {} : { argumentNames }) };
  const bind = (list: readonly Expression[]): SetFunction | ScopeColumn => {
    const found = node && binding.at(node.location, () => findFunction(binding, names, list, form));
    if (found?.type === "set") return setFunction(binding, found, list, node?.location, false);
    if (found?.type === "session" && found.call.fields !== undefined)
      return sessionSet(binding, found.call, found.call.fields, list, node?.location);
    return {
      name: columnName(call),
      expression: resolveUnknown(binding, binding.binders.expression(binding, scope, call)),
    };
  };
  if (definitions === undefined) return lists.map(bind);
  if (lists.length > 1)
    throw binding.error("42601", "UNNEST() with multiple arguments cannot have a column definition list");
  return [
    definedSet(binding, columnName(call), args, definitions, () => {
      const bound = bind(args);
      return "call" in bound ? bound : scalarSet(binding, bound.name, bound.expression);
    }),
  ];
}

/** undefined: it is not a call of a user-defined function. */
function userFunction(
  binding: Binding,
  scope: NameScope,
  item: Node,
  outer: readonly Node[] | undefined,
): SetFunction | undefined {
  const [call, definitions] = as(item, "List")?.items ?? [item];
  const node = as(call, "FuncCall");
  const names = namesOf(node?.funcname);
  if (node === undefined || visibleRoutines(binding, names).length === 0) return undefined;
  const args = (node.args ?? []).map((arg) =>
    binding.binders.expression(binding, scope, as(arg, "NamedArgExpr")?.arg ?? arg),
  );
  const resolved = userRoutineOf(binding, node, args);
  return resolved && routineInFrom(binding, resolved, outer ?? as(definitions, "List")?.items, node.location);
}

// Joins

const kinds: Readonly<Record<string, JoinKind>> = {
  JOIN_INNER: "inner",
  JOIN_LEFT: "left",
  JOIN_RIGHT: "right",
  JOIN_FULL: "full",
};

function bindJoin(binding: Binding, scope: NameScope, node: JoinExpr, preceding: readonly ScopeTable[]): FromItem {
  const kind = kinds[node.jointype ?? "JOIN_INNER"];
  if (kind === undefined) throw notSupported("this kind of join");
  const left = bindItem(binding, scope, node.larg as Node, preceding);
  const right = bindItem(binding, scope, node.rarg as Node, [...preceding, ...left.tables]);
  checkDistinctNames(left.tables, right.tables);
  if ((kind === "right" || kind === "full") && readsFrom(right.node, left.node)) {
    const ids = idsOf(variablesOf(left.node));
    let location: number | undefined;
    visitExpressions(right.node, (e) => (location ??= locationOfVariable(e, (id) => ids.has(id))));
    const name = left.tables.find((table) => table.name !== undefined)?.name ?? "";
    throw binding.error("42P10", `invalid reference to FROM-clause entry for table "${name}"`, location, {
      detail: "The combining JOIN type must be INNER or LEFT for a LATERAL reference.",
    });
  }
  const plain = (tables: readonly ScopeTable[]): readonly ScopeColumn[] =>
    tables.flatMap(({ hasPlainColumns, columns }) => (hasPlainColumns ? columns : []));
  const [lefts, rights] = [plain(left.tables), plain(right.tables)];
  const common =
    node.isNatural === true
      ? [
          ...new Set(
            lefts
              .map(({ name }) => name)
              .filter((name) => name !== "" && rights.some((column) => column.name === name)),
          ),
        ]
      : node.usingClause?.map(nameOf);

  let condition: Expression | undefined;
  const nullable = (side: readonly ScopeTable[], isNullable: boolean): readonly ScopeTable[] =>
    isNullable ? side.map((table) => ({ ...table, isNullable })) : side;
  let tables: readonly ScopeTable[] = [
    ...nullable(left.tables, kind === "right" || kind === "full"),
    ...nullable(right.tables, kind === "left" || kind === "full"),
  ];
  if (common !== undefined) {
    const repeated = common.find((name, i) => common.indexOf(name) < i);
    if (repeated !== undefined)
      throw new SqlError("42701", `column name "${repeated}" appears more than once in USING clause`);
    const merged = common.map((name) => mergeColumn(binding, kind, name, lefts, rights));
    const tests = merged.map(({ test }) => test);
    condition = tests.length > 1 ? { type: "and", args: tests, dataType: binding.type("bool"), typmod: -1 } : tests[0];
    const rest = (columns: readonly ScopeColumn[]): readonly ScopeColumn[] =>
      columns.filter(({ name }) => !common.includes(name));
    const columns = [...merged.map(({ column }) => column), ...rest(lefts), ...rest(rights)];
    tables = [
      { name: undefined, columns, hasPlainColumns: true },
      ...tables.map((table) => ({ ...table, hasPlainColumns: false })),
    ];
    const named = node.join_using_alias?.aliasname;
    if (named !== undefined) {
      checkDistinctNames(tables, [{ name: named, columns: [], hasPlainColumns: false }]);
      tables = [...tables, { name: named, columns: merged.map(({ column }) => column), hasPlainColumns: false }];
    }
  } else if (node.quals !== undefined) {
    const innerScope = itemScope(scope, tables, true, "JOIN conditions");
    condition = toBoolean(binding, binding.binders.expression(binding, innerScope, node.quals), "JOIN/ON");
  }
  if (node.alias !== undefined) {
    const columns = plain(tables);
    const names = namesOf(node.alias.colnames);
    if (names.length > columns.length) {
      const counts = `${columns.length} columns available but ${names.length} columns specified`;
      throw binding.error("42P10", `join expression "${node.alias.aliasname}" has ${counts}`);
    }
    const unused = names.values();
    const renamed = columns.map((column) => {
      const name = column.name === "" ? undefined : unused.next().value;
      return name === undefined ? column : { name, expression: column.expression };
    });
    tables = [{ name: node.alias.aliasname, columns: renamed, hasPlainColumns: true, joined: tables }];
  }
  return { node: join(kind, left.node, right.node, condition), tables };
}

/** Merges a USING column. It takes the value of the side that always has a row. */
function mergeColumn(
  binding: Binding,
  kind: JoinKind,
  name: string,
  lefts: readonly ScopeColumn[],
  rights: readonly ScopeColumn[],
): { readonly column: ScopeColumn; readonly test: Expression } {
  const find = (columns: readonly ScopeColumn[], side: string): Expression => {
    const found = columns.filter((column) => column.name === name);
    if (found.length > 1)
      throw new SqlError("42702", `common column name "${name}" appears more than once in ${side} table`);
    if (found[0] !== undefined) return binding.recordColumn(found[0].expression);
    throw new SqlError("42703", `column "${name}" specified in USING clause does not exist in ${side} table`);
  };
  const [left, right] = [find(lefts, "left"), find(rights, "right")];
  const test = toBoolean(binding, operation(binding, "=", left, right, undefined), "JOIN/USING");
  const [a, b] = unify(binding, [left, right], "JOIN/USING") as readonly [Expression, Expression];
  // An inner join prefers the side that needs no conversion: 1 = 1.00 yields the numeric.
  const typmod = commonTypmod([left, right]);
  const isUnconverted = (e: Expression): boolean => e.dataType.oid === a.dataType.oid && e.typmod === typmod;
  const isRight = kind === "right" || (kind === "inner" && !isUnconverted(left) && isUnconverted(right));
  let expression: Expression = isRight ? b : a;
  if (kind === "full") expression = { type: "coalesce", args: [a, b], dataType: a.dataType, typmod };
  // `unify` has merged the collations, but the column has only that of its side.
  else if (expression.dataType.collationUse !== undefined)
    expression = coerceTo(binding, isRight ? right : left, collatedType(a.dataType, undefined), "JOIN/USING");
  return { column: { name, expression }, test };
}
