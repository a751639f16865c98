/**
 * The SEARCH and CYCLE clauses of a recursive CTE. They add columns that both terms compute.
 * Source  PostgreSQL 15, sections 7.8.2.1 and 7.8.2.2 of its documentation.
 *
 * | Column | Non-recursive term | Recursive term, from the previous row |
 * |---|---|---|
 * | SEARCH BREADTH FIRST | `ROW(0, keys)` | `ROW(depth + 1, keys)` |
 * | SEARCH DEPTH FIRST, and the path of CYCLE | `ARRAY[ROW(keys)]` | `path \|\| ARRAY[ROW(keys)]` |
 * | the mark of CYCLE | its default | its value if `ROW(keys) = ANY(path)`; a marked row has no successors |
 */
import type { CommonTableExpr, Node, SelectStmt } from "@pgsql/types";
import { as, namesOf } from "../../syntax/node-tag.ts";
import type { Expression, QueryNode, Variable } from "../bound/bound-tree.ts";
import { constantOf, passThrough, variableOf } from "../bound/expression.ts";
import type { Binding, BoundQuery } from "./binding.ts";
import { resolveUnknown, unify } from "./coercion.ts";
import { operation, quantified } from "./operations.ts";
import { NameScope } from "./scope.ts";
import { checkSortable } from "./sort-keys.ts";

export interface AddedColumn {
  readonly name: string;
  /** `columns` are those of the term. `previous` returns an added column of the previous row, in the recursive term. */
  compute(columns: readonly Variable[], previous?: (name: string) => Expression): Expression;
  /** Whether the previous row has successors. */
  continues?(previous: Expression): Expression;
}

/** `names`: the CTE's own columns. */
export function addedColumns(binding: Binding, cte: CommonTableExpr, names: readonly string[]): readonly AddedColumn[] {
  const added = [...searchColumns(binding, cte, names), ...cycleColumns(binding, cte, names)];
  const all = [...names, ...added.map(({ name }) => name)];
  const twice = added.find(({ name }) => all.indexOf(name) !== all.lastIndexOf(name));
  if (twice === undefined) return added;
  const { location } = cte.cycle_clause ?? cte.search_clause ?? {};
  throw binding.error("42601", `column name "${twice.name}" already used in WITH query column list`, location);
}

function keyPositions(
  binding: Binding,
  clause: "search" | "cycle",
  keys: readonly string[],
  names: readonly string[],
  location: number | undefined,
): readonly number[] {
  return keys.map((key, i) => {
    if (!names.includes(key))
      throw binding.error("42601", `${clause} column "${key}" not in WITH query column list`, location);
    if (keys.indexOf(key) < i)
      throw binding.error("42701", `${clause} column "${key}" specified more than once`, location);
    return names.indexOf(key);
  });
}

const keysAt = (columns: readonly Variable[], positions: readonly number[]): readonly Expression[] =>
  positions.map((at) => variableOf(columns[at] as Variable)); // both terms have all columns of the CTE

const rowOf = (binding: Binding, args: readonly Expression[]): Expression =>
  resolveUnknown(binding, { type: "row", args, dataType: binding.type("record"), typmod: -1 });

const pathColumn = (binding: Binding, name: string, positions: readonly number[]): AddedColumn => ({
  name,
  compute(columns, previous) {
    const args = [rowOf(binding, keysAt(columns, positions))];
    const step: Expression = { type: "array", args, isNested: false, dataType: binding.type("record[]"), typmod: -1 };
    return previous === undefined ? step : operation(binding, "pg_catalog.||", previous(name), step, undefined);
  },
});

function searchColumns(binding: Binding, cte: CommonTableExpr, names: readonly string[]): readonly AddedColumn[] {
  if (cte.search_clause === undefined) return [];
  const { search_col_list: keys, search_seq_column: name = "", location } = cte.search_clause;
  const positions = keyPositions(binding, "search", namesOf(keys), names, location);
  if (cte.search_clause.search_breadth_first !== true) return [pathColumn(binding, name, positions)];
  const dataType = binding.type("int8");
  const compute: AddedColumn["compute"] = (columns, previous) => {
    const last: Expression | undefined = previous && {
      type: "field",
      argument: previous(name),
      index: 0,
      dataType,
      typmod: -1,
    };
    const depth = last && operation(binding, "+", last, constantOf(1n, dataType), undefined);
    return rowOf(binding, [depth ?? constantOf(0n, dataType), ...keysAt(columns, positions)]);
  };
  return [{ name, compute }];
}

function cycleColumns(binding: Binding, cte: CommonTableExpr, names: readonly string[]): readonly AddedColumn[] {
  const clause = cte.cycle_clause;
  if (clause === undefined) return [];
  const { cycle_mark_column: name = "", cycle_path_column: path = "", location } = clause;
  const constants = [clause.cycle_mark_value, clause.cycle_mark_default].map((node) =>
    binding.binders.expression(binding, new NameScope(undefined), node as Node),
  );
  const [value, otherwise] = unify(binding, constants, "CYCLE") as readonly [Expression, Expression];
  checkSortable(binding, value, "equality");
  const positions = keyPositions(binding, "cycle", namesOf(clause.cycle_col_list), names, location);
  const mark: AddedColumn = {
    name,
    compute(columns, previous) {
      if (previous === undefined) return otherwise;
      const row = rowOf(binding, keysAt(columns, positions));
      const when = quantified(binding, "=", row, previous(path), false, undefined);
      return { type: "case", branches: [{ when, result: value }], otherwise, dataType: value.dataType, typmod: -1 };
    },
    continues: (previous) => operation(binding, "<>", previous, value, undefined),
  };
  return [mark, pathColumn(binding, path, positions)];
}

/** The recursive term, which also selects the added columns of the previous row. */
export function selectingPrevious(
  binding: Binding,
  { ctename: name }: CommonTableExpr,
  { larg, rarg = {} }: SelectStmt,
  added: readonly AddedColumn[],
): SelectStmt {
  for (const [side, term] of Object.entries({ left: larg, right: rarg })) {
    if (term?.larg !== undefined)
      throw binding.error("0A000", `with a SEARCH or CYCLE clause, the ${side} side of the UNION must be a SELECT`);
  }
  const aliasIn = (item: Node | undefined): readonly string[] => {
    const join = as(item, "JoinExpr");
    if (join !== undefined) return [...aliasIn(join.larg), ...aliasIn(join.rarg)];
    const { relname = "", schemaname, alias } = as(item, "RangeVar") ?? {};
    return relname === name && schemaname === undefined ? [alias?.aliasname ?? relname] : [];
  };
  const [alias] = (rarg.fromClause ?? []).flatMap(aliasIn);
  if (alias === undefined) {
    const message = `with a SEARCH or CYCLE clause, the recursive reference to WITH query "${name}" must be at the top level of its right-hand SELECT`;
    throw binding.error("0A000", message);
  }
  const targets = added.map(
    (column): Node => ({
      ResTarget: { val: { ColumnRef: { fields: [alias, column.name].map((sval) => ({ String: { sval } })) } } },
    }),
  );
  return { ...rarg, targetList: [...(rarg.targetList ?? []), ...targets] };
}

/** `previous`: in the recursive term, the variables that `selectingPrevious` has added. */
export function withAdded(
  binding: Binding,
  { node, columns }: BoundQuery,
  added: readonly AddedColumn[],
  previous?: readonly Variable[],
): BoundQuery {
  const previousOf =
    previous && ((name: string) => variableOf(previous[added.findIndex((it) => it.name === name)] as Variable));
  const computed = added.map((column) => {
    const expression = column.compute(columns, previousOf);
    return { variable: binding.variable(column.name, expression.dataType), expression };
  });
  const input = added.reduce((rows, column): QueryNode => {
    const condition = previousOf && column.continues?.(previousOf(column.name));
    return condition === undefined ? rows : { type: "filter", input: rows, condition };
  }, node);
  const outputs = [...columns.map(passThrough), ...computed];
  return { node: { type: "project", input, outputs }, columns: outputs.map(({ variable }) => variable) };
}
