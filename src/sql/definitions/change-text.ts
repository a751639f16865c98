/**
 * The text of INSERT, UPDATE, DELETE and MERGE, for BEGIN ATOMIC.
 * Source  PostgreSQL 15, src/backend/utils/adt/ruleutils.c, get_insert_query_def() and those after it, for the layout.
 */
import type { DeleteStmt, InsertStmt, MergeStmt, Node, OnConflictClause, UpdateStmt } from "@pgsql/types";
import { quoteIdentifier } from "../functions/quote.ts";
import { as, nodesOf } from "../syntax/node-tag.ts";
import { writeStep, writeUnexpanded } from "./expression-terms.ts";
import { ChangeTarget, FromClause } from "./from-text.ts";
import { INDENT, type Printer } from "./printer.ts";
import { writeQuery, writeTargets, writeWith } from "./query-text.ts";

export function writeChange(p: Printer, node: Node): void {
  const statement = Object.values(node)[0] as InsertStmt & UpdateStmt & DeleteStmt & MergeStmt; // all optional
  const { relation = {}, withClause, selectStmt, sourceRelation, whereClause, returningClause } = statement;
  const { level, tableNames, cteNames } = p;
  p.qualifiesColumns = true;
  if (withClause !== undefined) writeWith(p, withClause);
  const target = new ChangeTarget(p, relation);
  const from = new FromClause(
    p,
    statement.fromClause ?? statement.usingClause ?? (sourceRelation ? [sourceRelation] : []),
  );
  const writeHead = (keyword: string): void => {
    p.level += INDENT;
    p.write(` ${keyword} ${target.text}`);
  };
  if ("InsertStmt" in node) {
    writeHead("INSERT INTO");
    writeInserted(p, target, statement.cols, statement.override);
    const select = as(selectStmt, "SelectStmt");
    if (select === undefined) p.write(" DEFAULT VALUES");
    else writeQuery(p, select, { isNamed: false });
    if (statement.onConflictClause !== undefined) writeConflict(p, target, statement.onConflictClause);
  } else if ("UpdateStmt" in node) {
    writeHead("UPDATE");
    writeSet(p, target, statement.targetList);
    from.write();
  } else {
    writeHead("DeleteStmt" in node ? "DELETE FROM" : "MERGE INTO");
    from.write(" USING ");
  }
  writeCondition(p, " ON ", statement.joinCondition);
  for (const when of nodesOf(statement.mergeWhenClauses, "MergeWhenClause")) {
    p.clause(` ${(when.matchKind ?? "").replace(/^MERGE_|_BY_TARGET$/g, "").replaceAll("_", " ")}`, 2);
    writeCondition(p, " AND ", when.condition);
    const command = (when.commandType ?? "").slice("CMD_".length);
    p.clause(` THEN ${command === "NOTHING" ? "DO NOTHING" : command}`, 3);
    if (command === "UPDATE") writeSet(p, target, when.targetList);
    if (command !== "INSERT") continue;
    writeInserted(p, target, when.targetList, when.override);
    const { values } = when;
    p.write(values === undefined ? " DEFAULT VALUES" : " VALUES ");
    if (values !== undefined) p.parenthesized(() => p.list(values, (value) => writeUnexpanded(p, value, false)));
  }
  writeCondition(p, " WHERE ", whereClause);
  if (returningClause !== undefined) p.clause(" RETURNING", 1);
  writeTargets(p, returningClause?.exprs, { isNamed: true });
  Object.assign(p, { level, tableNames, cteNames });
}

function writeCondition(p: Printer, keyword: string, condition: Node | undefined): void {
  if (condition === undefined) return;
  p.clause(keyword, 1);
  p.expression(condition, false);
}

function writeColumns(p: Printer, target: ChangeTarget, list: readonly Node[], hasParentheses = true): void {
  const write = (): void =>
    p.list(nodesOf(list, "ResTarget"), ({ name = "", indirection = [] }) => {
      p.write(target.column(name));
      for (const step of indirection) writeStep(p, step);
    });
  p.parenthesized(write, hasParentheses);
}

function writeInserted(p: Printer, target: ChangeTarget, list: readonly Node[] | undefined, override = ""): void {
  if (list !== undefined) p.write(" ");
  if (list !== undefined) writeColumns(p, target, list);
  if (override.endsWith("_VALUE")) p.write(` ${override.replaceAll("_", " ")}`);
}

function writeSet(p: Printer, target: ChangeTarget, list: readonly Node[] = []): void {
  p.write(" SET ");
  for (const [i, { val }] of nodesOf(list, "ResTarget").entries()) {
    const multi = as(val, "MultiAssignRef");
    if ((multi?.colno ?? 1) > 1) continue;
    if (i > 0) p.write(", ");
    writeColumns(p, target, list.slice(i, i + (multi?.ncolumns ?? 1)), multi !== undefined);
    p.write(" = ");
    p.expression(multi?.source ?? val, false);
  }
}

function writeConflict(p: Printer, target: ChangeTarget, clause: OnConflictClause): void {
  const { infer = {} } = clause;
  const { conname, indexElems, whereClause } = infer;
  p.write(" ON CONFLICT");
  if (conname !== undefined) {
    p.write(` ON CONSTRAINT ${quoteIdentifier(p.trace.constraints.get(infer) ?? conname)}`);
  }
  const writeKeys = (): void =>
    p.list(nodesOf(indexElems, "IndexElem"), ({ name = "", expr }) =>
      expr === undefined ? p.write(target.column(name)) : p.parenthesized(() => p.expression(expr, false)),
    );
  if (indexElems !== undefined) p.parenthesized(writeKeys);
  writeCondition(p, " WHERE ", whereClause);
  p.write(clause.action === "ONCONFLICT_UPDATE" ? " DO UPDATE" : " DO NOTHING");
  if (clause.action === "ONCONFLICT_UPDATE") writeSet(p, target, clause.targetList);
  writeCondition(p, " WHERE ", clause.whereClause);
}
