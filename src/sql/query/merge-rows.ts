/**
 * Plans the read side of MERGE: the join of source and target, and the expressions of the WHEN clauses.
 * Source  PostgreSQL 17, the page on MERGE; src/backend/parser/parse_merge.c for the messages.
 */

import type { MergeStmt, MergeWhenClause, Node } from "@pgsql/types";
import type { Column, Table } from "../catalog/relation.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { as, nodesOf } from "../syntax/node-tag.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { Binding } from "./bind/binding.ts";
import { bindCondition, toBoolean } from "./bind/coercion.ts";
import { expandRow } from "./bind/expressions.ts";
import { bindFrom, findRelation, join, withPresence } from "./bind/from.ts";
import { visibleRows } from "./bind/row-security.ts";
import { mayNameSystemColumn } from "./bind/system-columns.ts";
import type { Expression, Variable } from "./bound/bound-tree.ts";
import { type ChangeBinding, columnsOf, insertedValues, shownRows } from "./change-rows.ts";
import { withCheckOptions } from "./check-options.ts";
import { type PolicyCheck, planPolicyCheck } from "./policy-checks.ts";
import {
  type ConflictUpdate,
  DEFAULT_VALUE,
  type InsertRows,
  type ReturningRows,
  type RowExpression,
} from "./query-plan.ts";
import { returningRows, rowExpression } from "./row-expressions.ts";
import { mapInOrder } from "./run/operator.ts";
import { hasInsteadTrigger, tableOfTarget } from "./view-targets.ts";

/** A row has the key, the stored value and the columns of the target, all null without a match, and then the source. */
export interface MergeRows extends InsertRows {
  readonly table: Table;
  readonly clauses: readonly MergeClause[];
  readonly matchOf: (row: SqlRow) => Match;
  /** It takes a row with the new values of the target, followed by the name of the action. */
  readonly returning: ReturningRows | undefined;
}

type Match = MergeWhenClause["matchKind"];

export type MergeClause = {
  readonly match: Match;
  readonly condition: RowExpression | undefined;
  /** The table with the defaults that the action has through views. */
  readonly withDefaults: Table;
  /** WITH CHECK OPTION, for the columns of the written row. */
  readonly checkWritten: ReturningRows["evaluate"] | undefined;
} & MergeAction &
  MergeChecks;

export const OPERATIONS = ["INSERT", "UPDATE", "DELETE"] as const;

/** The policies for the matched row, and for the row that is written. */
interface MergeChecks {
  readonly checkStored?: PolicyCheck | undefined;
  readonly checkNew?: PolicyCheck | undefined;
}

type MergeAction =
  | { readonly operation: "DELETE" | "NOTHING" }
  | ({ readonly operation: "UPDATE"; readonly targetList: readonly Node[] } & ConflictUpdate)
  | ({ readonly operation: "INSERT"; readonly columns: readonly Column[] } & Pick<MergeWhenClause, "override"> &
      Pick<ConflictUpdate, "evaluate">);

export function planMergeRows(statement: MergeStmt, change: ChangeBinding): MergeRows {
  const { binding, scope } = change;
  const { relation: range = {}, sourceRelation, joinCondition, returningClause } = statement;
  const whens = nodesOf(statement.mergeWhenClauses, "MergeWhenClause");
  checkSyntax(statement, whens);
  const relation = findRelation(binding, range.schemaname, range.relname ?? "", range.location);
  if ((relation.kind !== "table" && relation.kind !== "view") || "materialized" in relation) {
    throw new SqlError("0A000", `cannot execute MERGE on relation "${relation.name}"`, {
      detail: `This operation is not supported for ${relation.kind === "table" ? "materialized view" : relation.kind}s.`,
    });
  }
  const table = change.table(range);
  const target = change.target(range);
  const operations = OPERATIONS.filter((it) => whens.some(({ commandType }) => commandType === `CMD_${it}`));
  if (change.instead !== undefined || change.views.some((view) => operations.some((it) => hasInsteadTrigger(view, it))))
    throw notSupported("MERGE into a view with INSTEAD OF triggers", { hint: "Use UPDATE and INSERT." });
  if (relation.kind === "view") binding.recordNewer("MERGE into a view");
  if (target.node.type !== "scan") throw new TypeError("the target of MERGE must be a table");
  if (target.node.table.members !== undefined)
    throw notSupported("MERGE into a table that others inherit from", { hint: "Use ONLY, or UPDATE and INSERT." });
  const from = bindFrom(binding, scope, sourceRelation === undefined ? [] : [sourceRelation]);
  const keepsTargets = whens.some(({ matchKind }) => matchKind === "MERGE_WHEN_NOT_MATCHED_BY_SOURCE");
  // The presence of its tables does not show whether the source has a row, because it may be an outer join.
  const marked = keepsTargets
    ? withPresence(binding, from, [{ name: undefined, columns: [], hasPlainColumns: false }])
    : undefined;
  const [source, hasSource] = [marked?.node ?? from, marked?.tables[0]?.presence];
  const sourceTables = keepsTargets ? scope.tables.map((it) => ({ ...it, isNullable: true })) : scope.tables;
  if (keepsTargets || returningClause !== undefined) binding.recordNewer("MERGE with RETURNING or BY SOURCE");
  const name = target.tables[0]?.name ?? "";
  if (sourceTables.some((it) => it.name === name)) {
    const detail = "The name is used both as MERGE target table and data source.";
    throw new SqlError("42712", `name "${name}" specified more than once`, { detail });
  }
  binding.updatedTables.push(table.oid);
  const both = [...target.tables, ...sourceTables];
  scope.tables = both;
  const condition = bindCondition(binding, scope, joinCondition, "JOIN conditions");
  const { key, stored } = target.node.identity;
  const presences = sourceTables.flatMap(({ presence }) => presence ?? []);
  if (mayNameSystemColumn([whens, statement.returningClause]))
    presences.push(...sourceTables.flatMap((it) => it.stored ?? []));
  const row = [key, stored, ...target.variables, ...new Set([...columnsOf(sourceTables), ...presences])];
  if (hasSource !== undefined) row.push(hasSource);
  const clauses = whens.map((when): MergeClause => {
    const match = when.matchKind;
    if (match === "MERGE_WHEN_MATCHED") [scope.tables, scope.hidden] = [both, []];
    else if (match === "MERGE_WHEN_NOT_MATCHED_BY_SOURCE") [scope.tables, scope.hidden] = [target.tables, sourceTables];
    else [scope.tables, scope.hidden] = [sourceTables, target.tables];
    scope.clause = "MERGE WHEN conditions";
    const own =
      when.condition && toBoolean(binding, binding.binders.expression(binding, scope, when.condition), "WHEN");
    const action = actionOf(when, change, table, row);
    if (action.operation === "INSERT") change.requireWrite(table, "a", action.columns);
    if (action.operation === "DELETE") change.requireWrite(table, "d", []);
    if (action.operation === "NOTHING") change.requireWrite(table, "r", []);
    const checks = binding.as(target.authority, () => checksOf(binding, table, action, returningClause !== undefined));
    const isAssigning = action.operation === "INSERT" || action.operation === "UPDATE";
    return {
      match,
      condition: own && rowExpression(binding, own, row),
      withDefaults: isAssigning ? tableOfTarget(target, action.operation) : table,
      checkWritten: isAssigning ? withCheckOptions(binding, target, target.variables, undefined)?.evaluate : undefined,
      ...action,
      ...checks,
    };
  });
  const keepsSources = clauses.some(({ operation }) => operation === "INSERT");
  const kind = keepsTargets ? (keepsSources ? "full" : "right") : keepsSources ? "left" : "inner";
  const { node: scan, levels } = target;
  const visible = shownRows(
    binding,
    levels,
    binding.as(target.authority, () => visibleRows(binding, scan, table, ["select"])),
  );
  const rows = change.planRows(join(kind, source, visible, condition), row);
  [scope.tables, scope.hidden] = [[...sourceTables, ...target.tables], []];
  const action = (scope.mergeAction = binding.variable("merge_action", binding.type("text")));
  const returning = returningClause?.exprs && returningRows(binding, scope, returningClause.exprs, [...row, action]);
  const matchOf = (values: SqlRow): Match => {
    if (values[0] === null) return "MERGE_WHEN_NOT_MATCHED_BY_TARGET";
    return keepsTargets && values[row.length - 1] === null ? "MERGE_WHEN_NOT_MATCHED_BY_SOURCE" : "MERGE_WHEN_MATCHED";
  };
  return { table, clauses, matchOf, returning, ...rows };
}

function checksOf(binding: Binding, table: Table, { operation }: MergeAction, isReturned: boolean): MergeChecks {
  if (operation === "NOTHING") return {};
  if (operation === "INSERT")
    return { checkNew: planPolicyCheck(binding, table, isReturned ? ["insert", "select"] : ["insert"], "new") };
  if (operation === "DELETE") return { checkStored: planPolicyCheck(binding, table, ["delete"], "merge") };
  return {
    checkStored: planPolicyCheck(binding, table, ["update"], "merge"),
    checkNew: planPolicyCheck(binding, table, ["update", "select"], "new"),
  };
}

function checkSyntax({ withClause }: MergeStmt, whens: readonly MergeWhenClause[]): void {
  if (withClause?.recursive === true)
    throw new SqlError("42601", "WITH RECURSIVE is not supported for MERGE statement");
  const ended = new Set<Match>();
  for (const { matchKind, condition } of whens) {
    if (ended.has(matchKind))
      throw new SqlError("42601", "unreachable WHEN clause specified after unconditional WHEN clause");
    if (condition === undefined) ended.add(matchKind);
  }
}

function actionOf(when: MergeWhenClause, change: ChangeBinding, table: Table, row: readonly Variable[]): MergeAction {
  const { commandType, targetList = [], values, override = "OVERRIDING_NOT_SET" } = when;
  if (commandType === "CMD_UPDATE")
    return { operation: "UPDATE", targetList, ...change.rowUpdate(table, targetList, row) };
  if (commandType !== "CMD_INSERT") return { operation: commandType === "CMD_DELETE" ? "DELETE" : "NOTHING" };
  const { binding, scope } = change;
  const listed = targetList.length > 0 ? change.listedColumns(table, targetList) : change.allColumns(table);
  scope.clause = "VALUES";
  const cells = (values ?? []).flatMap((item): readonly (Expression | undefined)[] =>
    "SetToDefault" in item ? [undefined] : expandRow(binding, scope, [item]),
  );
  if (targetList.length === 0) change.checkAssignable(cells.length, listed);
  const width = targetList.length > 0 ? targetList.length : listed.length;
  if (cells.length > width)
    throw binding.error("42601", "INSERT has more expressions than target columns", cells[width]?.location);
  const extra = as(targetList[cells.length], "ResTarget");
  if (extra !== undefined)
    throw binding.error("42601", "INSERT has more target columns than expressions", extra.location);
  const columns = listed.slice(0, cells.length);
  const computed = insertedValues(binding, scope, targetList, columns, cells).map(
    (value) => value && rowExpression(binding, value, row),
  );
  return {
    operation: "INSERT",
    columns,
    override,
    evaluate: (input, execution) =>
      mapInOrder(computed, (it) => (it === undefined ? DEFAULT_VALUE : it.evaluate(input, execution))),
  };
}
