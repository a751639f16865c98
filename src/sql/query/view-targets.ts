/**
 * Binds the target of INSERT, UPDATE or DELETE. An automatically updatable view stands for its base relation, with the
 * view's columns as expressions over that relation. A view with an INSTEAD OF trigger is itself the target.
 * Source  PostgreSQL 15, the page on CREATE VIEW; rewriteTargetView() in src/backend/rewrite/rewriteHandler.c for the
 *         messages.
 */

import type { RangeVar, SelectStmt } from "@pgsql/types";
import type { Authority } from "../catalog/authority.ts";
import type { Column, Table, View } from "../catalog/relation.ts";
import type { RowOperation } from "../catalog/trigger.ts";
import { SqlError } from "../sql-error.ts";
import { as, namesOf } from "../syntax/node-tag.ts";
import { parseStatements } from "../syntax/parse-statement.ts";
import type { Binding } from "./bind/binding.ts";
import { bindCondition, resolveUnknown } from "./bind/coercion.ts";
import { bindTable, findRelation, relationNamed } from "./bind/from.ts";
import { guardReads, requireOnColumns, type TargetUse, withViewOwner } from "./bind/privileges.ts";
import { NameScope, type ScopeColumn, type ScopeTable } from "./bind/scope.ts";
import { bindTargets } from "./bind/select.ts";
import { layoutOf, schemaInText, withNames } from "./bind/stored-names.ts";
import type { Expression, QueryNode, Variable } from "./bound/bound-tree.ts";

export interface BoundTarget {
  /** Where the rows are written: a table, or a view with INSTEAD OF triggers. */
  readonly base: Table | View;
  /** Its privileges and policies apply to `base`. */
  readonly authority: Authority | undefined;
  /** The rows of `base`, without the conditions of the views. */
  readonly node: QueryNode;
  /** One for each column of `base`. */
  readonly variables: readonly Variable[];
  /** The names that the statement sees. */
  readonly tables: readonly ScopeTable[];
  /** The automatically updatable views between the statement and `base`, innermost first. */
  readonly levels: readonly ViewLevel[];
}

export interface ViewLevel {
  readonly view: View;
  /** Needs the privileges on the view. */
  readonly authority: Authority | undefined;
  readonly condition: Expression | undefined;
  readonly columns: readonly ScopeColumn[];
}

export const hasInsteadTrigger = ({ triggers = [] }: View, operation: RowOperation): boolean =>
  triggers.some(({ timing, operations }) => timing === "INSTEAD OF" && operations.includes(operation));

/** Fails with 55000 for a view that is not updatable. */
export function bindTarget(
  binding: Binding,
  range: RangeVar,
  operation: RowOperation,
  usesTriggers = true,
  use: TargetUse = { isRead: false },
): BoundTarget {
  const { schemaname, relname = "", location } = range;
  // Only `bindTable` accepts other relations than these two.
  const relation = findRelation(binding, schemaname, relname, location) as Table | View;
  const needsTrigger = (view: View): boolean =>
    binding.context.isOnlyBound === true && whyNotUpdatable(binding, view) !== undefined;
  const target =
    relation.kind === "view" && !(usesTriggers && (hasInsteadTrigger(relation, operation) || needsTrigger(relation)))
      ? throughView(binding, relation, range, operation, usesTriggers, use)
      : directTarget(binding, relation, range, use);
  for (const table of binding.trace === undefined ? [] : target.tables) binding.trace?.targets.push([range, table]);
  return target;
}

function directTarget(binding: Binding, relation: Table | View, range: RangeVar, use: TargetUse): BoundTarget {
  const { node, tables } = bindTable(binding, new NameScope(undefined), range, use);
  const variables = (tables[0]?.columns ?? []).flatMap(({ expression: e }) =>
    e.type === "variable" ? e.variable : [],
  );
  return { base: relation, authority: binding.authority, node, variables, tables, levels: [] };
}

function throughView(
  binding: Binding,
  view: View,
  { alias, relname }: RangeVar,
  operation: RowOperation,
  usesTriggers: boolean,
  use: TargetUse,
): BoundTarget {
  const { sql } = view.query;
  const select = as(parseStatements(sql)[0]?.node, "SelectStmt") ?? {};
  const reject = (reason: string): SqlError => notUpdatable(view, operation, reason);
  const reason = reasonOfSyntax(binding, view, select);
  if (reason !== undefined) throw reject(reason);
  const bind = () => {
    const inner = bindTarget(binding, as(select.fromClause?.[0], "RangeVar") ?? {}, operation, usesTriggers);
    const scope = new NameScope(undefined);
    scope.tables = inner.tables;
    const targets = bindTargets(binding, scope, select.targetList ?? []);
    const found = reasonOfCalls(scope) ?? (operation === "DELETE" ? undefined : reasonOfColumns(scope, targets));
    if (found !== undefined) throw reject(found);
    return { inner, targets, condition: bindCondition(binding, scope, select.whereClause, "WHERE") };
  };
  const { inner, condition, targets } = withViewOwner(binding, view, () => binding.within(sql, view.query, bind));
  const columns = targets.map(({ expression }, i) => ({
    name: view.columns[i]?.name ?? "",
    expression: resolveUnknown(binding, expression),
  }));
  const named = withNames(columns, namesOf(alias?.colnames), layoutOf(binding, view));
  const schema = alias === undefined ? schemaInText(binding, view) : undefined;
  const tables = [{ name: alias?.aliasname ?? relname, schema, columns: named, hasPlainColumns: true, view }];
  guardReads(
    binding,
    view,
    columns.map(({ expression }) => expression),
    use,
  );
  return { ...inner, tables, levels: [...inner.levels, { view, authority: binding.authority, condition, columns }] };
}

/** Checks the privilege on each view and on `base`. `positions`: of the written columns in `base`. */
export function requireThroughViews(
  target: BoundTarget,
  privilege: "a" | "w" | "d" | "r",
  positions: readonly number[],
): void {
  for (const { view, authority, columns } of target.levels.toReversed()) {
    const written = view.columns.filter((_, i) => positions.includes(basePosition(target, columns[i]?.expression)));
    requireOnColumns(authority, view, privilege, written);
  }
  const { authority, base } = target;
  requireOnColumns(
    authority,
    base,
    privilege,
    positions.flatMap((position) => base.columns[position] ?? []),
  );
}

/** Considers only the view itself, not whether its base relation is updatable. */
export function whyNotUpdatable(binding: Binding, view: View): string | undefined {
  const { sql } = view.query;
  const select = as(parseStatements(sql)[0]?.node, "SelectStmt") ?? {};
  const reason =
    reasonOfSyntax(binding, view, select) ??
    binding.within(sql, view.query, () => {
      const scope = new NameScope(undefined);
      scope.tables = bindTable(binding, scope, as(select.fromClause?.[0], "RangeVar") ?? {}).tables;
      const targets = bindTargets(binding, scope, select.targetList ?? []);
      return reasonOfCalls(scope) ?? reasonOfColumns(scope, targets);
    });
  return reason === undefined ? undefined : `${reason} are not automatically updatable.`;
}

function reasonOfColumns({ tables }: NameScope, targets: readonly ScopeColumn[]): string | undefined {
  const own = tables[0]?.columns ?? [];
  const hasColumn = targets.some(({ expression }) => own.some((it) => isSameColumn(it.expression, expression)));
  return hasColumn ? undefined : "Views that have no updatable columns";
}

const isSameColumn = (a: Expression, b: Expression): boolean =>
  a === b || (a.type === "variable" && b.type === "variable" && a.variable.id === b.variable.id);

function reasonOfSyntax(binding: Binding, { query }: View, select: SelectStmt): string | undefined {
  if (select.distinctClause !== undefined) return "Views containing DISTINCT";
  if (select.groupClause !== undefined) return "Views containing GROUP BY";
  if (select.havingClause !== undefined) return "Views containing HAVING";
  if (select.larg !== undefined) return "Views containing UNION, INTERSECT, or EXCEPT";
  if (select.withClause !== undefined) return "Views containing WITH";
  if ((select.limitCount ?? select.limitOffset) !== undefined) return "Views containing LIMIT or OFFSET";
  const { schemaname, relname = "" } = (select.fromClause?.length === 1 && as(select.fromClause[0], "RangeVar")) || {};
  const base = binding.within("", query, () => relationNamed(binding, schemaname, relname));
  if (base?.kind === "view" || (base?.kind === "table" && base.materialized === undefined)) return undefined;
  return "Views that do not select from a single table or view";
}

function reasonOfCalls({ aggregates, windows, sets }: NameScope): string | undefined {
  if (aggregates.length > 0) return "Views that return aggregate functions";
  if (windows.length > 0) return "Views that return window functions";
  return sets.length > 0 ? "Views that return set-returning functions" : undefined;
}

const verbs = {
  INSERT: ["insert into", "inserting into"],
  UPDATE: ["update", "updating"],
  DELETE: ["delete from", "deleting from"],
  MERGE: ["merge into", "merging into"],
} as const;

function notUpdatable({ name }: View, operation: RowOperation, reason: string): SqlError {
  const [verb, gerund] = verbs[operation];
  return new SqlError("55000", `cannot ${verb} view "${name}"`, {
    detail: `${reason} are not automatically updatable.`,
    hint: `To enable ${gerund} the view, provide an INSTEAD OF ${operation} trigger or an unconditional ON ${operation} DO INSTEAD rule.`,
  });
}

/** The position in `base` of a column of a view. Negative if the column is computed. */
const basePosition = ({ variables }: BoundTarget, e: Expression | undefined): number =>
  e?.type === "variable" ? variables.findIndex(({ id }) => id === e.variable.id) : -1;

/** For each column of the relation that the statement names: its position in `base`, or a negative number. */
export const basePositions = (target: BoundTarget): readonly number[] =>
  (target.tables[0]?.columns ?? []).map(({ expression }) => basePosition(target, expression));

/** The error for assigning a computed column. It names the view that computes it. */
export const computedColumn = (target: BoundTarget, position: number, operation: keyof typeof verbs): SqlError =>
  notAssignable(target, target.tables[0]?.columns[position]?.expression, operation);

function notAssignable(target: BoundTarget, e: Expression | undefined, operation: keyof typeof verbs): SqlError {
  const { view, columns = [] } = target.levels.find((level) => level.columns.some((it) => it.expression === e)) ?? {};
  const name = view?.columns[columns.findIndex(({ expression }) => expression === e)]?.name ?? "";
  return new SqlError("0A000", `cannot ${verbs[operation][0]} column "${name}" of view "${view?.name ?? ""}"`, {
    detail: "View columns that are not columns of their base relation are not updatable.",
  });
}

/** A view in the shape of a table without storage, for planning its column defaults and assignments. */
export const viewAsTable = (view: View): Table => ({
  ...view,
  kind: "table",
  columns: view.columns.map((column) => ({ ...column, isNotNull: false })),
  columnNumberNext: view.columns.length + 1,
  rows: { storage: 0, key: [] },
  indexes: [],
  constraints: [],
});

/**
 * Returns `base` with the defaults that apply through the views. INSERT takes the outermost default that exists.
 * UPDATE takes that of the named view, or null.
 */
export function tableOfTarget(target: BoundTarget, operation: RowOperation): Table {
  const table = target.base.kind === "view" ? viewAsTable(target.base) : target.base;
  const defaults = new Map<number, Column["default"]>();
  for (const { view, columns } of operation === "UPDATE" ? target.levels.slice(-1) : target.levels) {
    for (const [i, { default: own }] of view.columns.entries()) {
      const e = columns[i]?.expression;
      const position = basePosition(target, e);
      if (own !== undefined && position < 0 && operation === "INSERT") throw notAssignable(target, e, operation);
      if (own !== undefined || operation === "UPDATE") defaults.set(position, own);
    }
  }
  if (defaults.size === 0) return table;
  const columns = table.columns.map((column, i): Column => {
    const { default: _, sequence: __, ...plain } = column;
    const own = defaults.get(i);
    if (!defaults.has(i) || column.generated !== undefined || column.identity === "always") return column;
    return own === undefined ? plain : { ...plain, default: own };
  });
  return { ...table, columns };
}

/** The conditions that a new row has to satisfy, innermost first. */
export function checkOptions({ levels }: BoundTarget): readonly (ViewLevel & { readonly condition: Expression })[] {
  const optionOf = ({ view }: ViewLevel): string | undefined => view.parameters?.["check_option"]?.toLowerCase();
  return levels.flatMap((level, i) => {
    const isChecked = optionOf(level) !== undefined || levels.slice(i).some((it) => optionOf(it) === "cascaded");
    return isChecked && level.condition !== undefined ? { ...level, condition: level.condition } : [];
  });
}
