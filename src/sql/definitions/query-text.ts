/**
 * The text of views and subqueries.
 * Source  PostgreSQL 17, src/backend/utils/adt/ruleutils.c, get_select_query_def(), for the layout.
 */
import type { CommonTableExpr, Node, SelectStmt, WithClause } from "@pgsql/types";
import type { StoredExpression } from "../catalog/relation.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { columnName } from "../query/bind/column-names.ts";
import { NameScope } from "../query/bind/scope.ts";
import { bareName } from "../query/bind/select-positions.ts";
import { withinSteps } from "../query/bound/planning-steps.ts";
import { SqlError } from "../sql-error.ts";
import { textOfNode } from "../syntax/deparse.ts";
import { as, namesOf, nodesOf } from "../syntax/node-tag.ts";
import { parseStatements } from "../syntax/parse-statement.ts";
import { writeKey, writeOrder, writeWindow } from "./call-terms.ts";
import { isStar, termOf, variableIdOf, writeUnexpanded } from "./expression-terms.ts";
import { columnList, FromClause } from "./from-text.ts";
import { type DefinitionOptions, INDENT, Printer, type Printers } from "./printer.ts";

export const printers: Printers = {
  term: termOf,
  subquery: (p, select, isNamed = false) => writeQuery(p, select, { isNamed }),
};

/** The query of a view, with its final semicolon. */
export function viewText(
  options: DefinitionOptions,
  { query, columns }: { readonly query: StoredExpression; readonly columns: readonly { readonly name: string }[] },
): string {
  const select = as(parseStatements(query.sql)[0]?.node, "SelectStmt");
  if (select === undefined) throw new SqlError("XX000", `the catalog has no query in "${query.sql}"`);
  const p = new Printer(options, query, query.sql, printers);
  withinSteps(() => p.binding.binders.query(p.binding, new NameScope(undefined), select));
  writeQuery(p, select, {
    isNamed: true,
    isOutermost: p.routine === undefined,
    names: columns.map(({ name }) => name),
  });
  return `${p.text};`;
}

interface Output {
  /** Whether the names of the result columns matter. */
  readonly isNamed: boolean;
  readonly isOutermost?: boolean;
  /** Replaces those names. */
  readonly names?: readonly string[] | undefined;
}

const isSetOperation = ({ op }: SelectStmt): boolean => op !== undefined && op !== "SETOP_NONE";

export function writeQuery(p: Printer, select: SelectStmt, { isOutermost = false, ...output }: Output): void {
  const { level, tableNames, cteNames, qualifiesColumns } = p;
  const [first, ...others] = select.fromClause ?? [];
  p.qualifiesColumns = !isOutermost || first === undefined || "JoinExpr" in first || others.length > 0;
  const from = new FromClause(p, select.fromClause ?? []);
  if (select.withClause !== undefined) writeWith(p, select.withClause);
  const key = (node: Node): void => writeSortKey(p, select, node, output);
  if (isSetOperation(select)) writeSetOperation(p, select, output);
  else writeSelect(p, select, from, output);
  if (select.sortClause !== undefined) {
    p.clause(" ORDER BY ", 1);
    writeOrder(p, select.sortClause, key);
  }
  writeLimits(p, select);
  from.writeLocks(select.lockingClause);
  Object.assign(p, { level, tableNames, cteNames, qualifiesColumns });
}

export function writeWith(p: Printer, { ctes, recursive }: WithClause): void {
  const list = nodesOf(ctes, "CommonTableExpr");
  p.cteNames = [...p.cteNames, ...list.map(({ ctename = "" }) => ctename)];
  p.level += INDENT;
  p.write(recursive === true ? " WITH RECURSIVE " : " WITH ");
  p.list(list, ({ ctename = "", aliascolnames, ctematerialized, ctequery, ...clauses }) => {
    p.write(`${quoteIdentifier(ctename)}${columnList(namesOf(aliascolnames))} AS `);
    if (ctematerialized === "CTEMaterializeAlways") p.write("MATERIALIZED ");
    if (ctematerialized === "CTEMaterializeNever") p.write("NOT MATERIALIZED ");
    p.write("(");
    p.line("");
    p.statement(ctequery as Node); // the grammar requires it
    p.line(")");
    writeSearchAndCycle(p, clauses);
  });
  p.line("", -INDENT);
}

function writeSearchAndCycle(p: Printer, { search_clause: search, cycle_clause: cycle }: CommonTableExpr): void {
  const quoted = (list: readonly Node[] | undefined): string => namesOf(list).map(quoteIdentifier).join(", ");
  if (search !== undefined) {
    p.write(` SEARCH ${search.search_breadth_first === true ? "BREADTH" : "DEPTH"} FIRST`);
    p.write(` BY ${quoted(search.search_col_list)} SET ${quoteIdentifier(search.search_seq_column ?? "")}`);
  }
  if (cycle === undefined) return;
  const { cycle_mark_value: value, cycle_mark_default: otherwise } = cycle;
  p.write(` CYCLE ${quoted(cycle.cycle_col_list)} SET ${quoteIdentifier(cycle.cycle_mark_column ?? "")}`);
  const isTrue = (node: Node | undefined): boolean => as(node, "A_Const")?.boolval?.boolval === true;
  if (value !== undefined && otherwise !== undefined && (!isTrue(value) || isTrue(otherwise))) {
    p.write(" TO ");
    p.expression(value, false);
    p.write(" DEFAULT ");
    p.expression(otherwise, false);
  }
  p.write(` USING ${quoteIdentifier(cycle.cycle_path_column ?? "")}`);
}

const hasOwnClauses = (select: SelectStmt): boolean =>
  (select.withClause ?? select.sortClause ?? select.limitCount ?? select.limitOffset ?? select.lockingClause) !==
  undefined;

function writeSetOperation(p: Printer, { op, all, larg = {}, rarg = {} }: SelectStmt, output: Output): void {
  const isNested = (side: SelectStmt): boolean => isSetOperation(side) && !hasOwnClauses(side);
  const writeSide = (side: SelectStmt, own: Output): void =>
    isNested(side)
      ? writeSetOperation(p, side, own)
      : p.parenthesized(() => writeQuery(p, side, own), hasOwnClauses(side));
  const isLeftEnclosed = isNested(larg) && (larg.op !== op || larg.all !== all);
  if (isLeftEnclosed) {
    p.write("(");
    p.line("", INDENT);
  }
  writeSide(larg, output);
  p.line(isLeftEnclosed ? ") " : "", isLeftEnclosed ? -INDENT : 0);
  p.write(`${(op ?? "").slice("SETOP_".length)} ${all === true ? "ALL " : ""}${isNested(rarg) ? "(" : ""}`);
  p.line("", isNested(rarg) ? INDENT : 0);
  writeSide(rarg, { ...output, isNamed: false });
  if (isNested(rarg)) p.line(")", -INDENT);
}

function writeSelect(p: Printer, select: SelectStmt, from: FromClause, output: Output): void {
  const { valuesLists, distinctClause, whereClause, groupClause, havingClause, windowClause } = select;
  p.level += INDENT;
  if (valuesLists !== undefined) return writeValues(p, valuesLists, output);
  p.write(" SELECT");
  const on = distinctClause?.filter((node) => Object.keys(node).length > 0);
  if (on !== undefined) p.write(on.length === 0 ? " DISTINCT" : " DISTINCT ON ");
  if (on !== undefined && on.length > 0)
    p.parenthesized(() => p.list(on, (node) => writeSortKey(p, select, node, output)));
  writeTargets(p, select.targetList, output);
  from.write();
  if (whereClause !== undefined) {
    p.clause(" WHERE ", 1);
    p.expression(whereClause, false);
  }
  if (groupClause !== undefined) {
    p.clause(select.groupDistinct === true ? " GROUP BY DISTINCT " : " GROUP BY ", 1);
    p.list(groupClause, (node) => writeGroup(p, select, node, false));
  }
  if (havingClause !== undefined) {
    p.clause(" HAVING ", 0);
    p.expression(havingClause, false);
  }
  if (windowClause === undefined) return;
  p.clause(" WINDOW ", 1);
  p.list(nodesOf(windowClause, "WindowDef"), (window) => {
    p.write(`${quoteIdentifier(window.name ?? "")} AS `);
    writeWindow(p, window);
  });
}

function writeValues(p: Printer, lists: readonly Node[], { names = [] }: Output): void {
  const rows = (): void => {
    p.write("VALUES ");
    p.list(nodesOf(lists, "List"), ({ items = [] }) =>
      p.parenthesized(() => p.list(items, (item) => writeUnexpanded(p, item, false), ",")),
    );
  };
  if (names.every((name, i) => name === `column${i + 1}`)) {
    p.write(" ");
    return rows();
  }
  // A bare VALUES cannot name its columns.
  p.write(" SELECT ");
  p.list(names, (name, i) =>
    p.listItem(i === 0, () => p.write(`"*VALUES*".column${i + 1} AS ${quoteIdentifier(name)}`)),
  );
  p.clause(" FROM ", 2);
  p.parenthesized(rows);
  p.write(' "*VALUES*"');
}

function expandedTargets(
  p: Printer,
  list: readonly Node[] | undefined,
): readonly { name: string | undefined; node: Node }[] {
  return nodesOf(list, "ResTarget").flatMap(({ name, val }): readonly { name: string | undefined; node: Node }[] => {
    // A `*` that was not stored expanded would now include other columns.
    const expanded = p.trace.stars.get(as(val, "ColumnRef") ?? {})?.map((column) => {
      const fields = [{ String: { sval: column.name } }];
      p.trace.columns.set(fields, column.expression);
      return { name: column.name, node: { ColumnRef: { fields } } };
    });
    return expanded ?? [{ name, node: val as Node }];
  });
}

export function writeTargets(p: Printer, list: readonly Node[] | undefined, { names, isNamed }: Output): void {
  for (const [i, { name, node }] of expandedTargets(p, list).entries()) {
    p.write(i === 0 ? " " : ", ");
    p.listItem(i === 0, () => writeTarget(p, node, names?.[i] ?? name, isNamed));
  }
}

function writeTarget(p: Printer, node: Node, alias: string | undefined, isNamed: boolean): void {
  const isWholeRow = writeUnexpanded(p, node);
  if (isStar(node)) return;
  const name = alias ?? columnName(node, p.binding.subqueryNames);
  const written = quoteIdentifier(columnName(node));
  const implied =
    "ColumnRef" in node ? (p.columnOf(node)?.text ?? (p.text.endsWith(written) ? written : "")) : undefined;
  if (isWholeRow || (implied === undefined ? isNamed || name !== "?column?" : implied !== quoteIdentifier(name)))
    p.write(` AS ${quoteIdentifier(name)}`);
}

/** A column is qualified if another column of the select list has its name. */
function writeSortKey(p: Printer, select: SelectStmt, node: Node, { names = [] }: Output): void {
  const start = p.text.length;
  writeTargetKey(p, select, node);
  if (p.qualifiesColumns) return;
  const text = p.text.slice(start);
  const isHidden = expandedTargets(p, select.targetList).some(
    (it, i) =>
      quoteIdentifier(names[i] ?? "") === text && (!("ColumnRef" in it.node) || p.columnOf(it.node)?.text !== text),
  );
  if (!isHidden) return;
  Object.assign(p, { text: p.text.slice(0, start), qualifiesColumns: true });
  writeTargetKey(p, select, node);
  p.qualifiesColumns = false;
}

/** A key that may name a column of the select list, by its alias or position. */
function writeTargetKey(p: Printer, select: SelectStmt, node: Node): void {
  if (p.trace.expressions.has(node)) return writeKey(p, node);
  let first = select;
  while (first.larg !== undefined) first = first.larg;
  const targets = nodesOf(first.targetList, "ResTarget");
  const name = bareName(node);
  const names = targets.map((it) => it.name ?? columnName(it.val as Node, p.binding.subqueryNames));
  const position = as(node, "A_Const")?.ival?.ival ?? names.indexOf(name ?? "") + 1;
  // A star shifts the positions of the items after it.
  if (position === 0 || targets.slice(0, position).some(({ val }) => isStar(val))) return p.write(textOfNode(node));
  const target = first === select ? targets[position - 1]?.val : undefined;
  // A merged column of FULL JOIN has no qualifier, so an output column of its name would hide it.
  const e = target && p.trace.expressions.get(target);
  const unqualified = e === undefined || p.columns.has(variableIdOf(e)) ? undefined : bareName(target);
  const isHidden = names.some((it, i) => it === unqualified && i !== position - 1);
  if (target === undefined || isHidden) p.write(String(position));
  else writeKey(p, target);
}

const groupingKeywords: Readonly<Record<string, string>> = {
  GROUPING_SET_ROLLUP: "ROLLUP",
  GROUPING_SET_CUBE: "CUBE",
  GROUPING_SET_SETS: "GROUPING SETS ",
};

function writeGroup(p: Printer, select: SelectStmt, node: Node, isInSets: boolean): void {
  const set = as(node, "GroupingSet");
  const row = as(node, "RowExpr");
  if (set !== undefined) {
    p.write(groupingKeywords[set.kind ?? ""] ?? "");
    const isSets = set.kind === "GROUPING_SET_SETS";
    p.parenthesized(() => p.list(set.content ?? [], (item) => writeGroup(p, select, item, isSets)));
  } else if (row !== undefined && !p.trace.expressions.has(node)) {
    p.parenthesized(() => p.list(row.args ?? [], (item) => writeTargetKey(p, select, item)));
  } else p.parenthesized(() => writeTargetKey(p, select, node), isInSets);
}

function writeLimits(p: Printer, { limitOffset, limitCount, limitOption }: SelectStmt): void {
  if (limitOffset !== undefined) {
    p.clause(" OFFSET ", 0);
    p.expression(limitOffset, false);
  }
  if (limitCount === undefined) return;
  const hasTies = limitOption === "LIMIT_OPTION_WITH_TIES";
  p.clause(hasTies ? " FETCH FIRST " : " LIMIT ", 0);
  if (as(limitCount, "A_Const")?.isnull === true) p.write("ALL");
  else p.parenthesized(() => p.expression(limitCount, false), hasTies);
  if (hasTies) p.write(" ROWS WITH TIES");
}
