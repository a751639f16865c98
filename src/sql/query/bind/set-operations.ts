/**
 * UNION, INTERSECT, EXCEPT.
 * Source  PostgreSQL 15, src/backend/parser/analyze.c, transformSetOperationStmt().
 */
import type { SelectStmt } from "@pgsql/types";
import { notSupported } from "../../sql-error.ts";
import { as, startOfNode } from "../../syntax/node-tag.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { Computed, Expression, QueryNode, SortKey, Variable } from "../bound/bound-tree.ts";
import { startOf, variableOf } from "../bound/expression.ts";
import type { Binding, BoundQuery } from "./binding.ts";
import { coerce, commonType, commonTypmod, isUnknown } from "./coercion.ts";
import type { NameScope } from "./scope.ts";
import { atPosition } from "./select-positions.ts";
import { checkSortable, sortKey } from "./sort-keys.ts";

export interface SetOperationParts {
  readonly leaf: (statement: SelectStmt) => BoundQuery;
  readonly limit: (node: QueryNode, order: readonly SortKey[]) => QueryNode;
}

export function bindSetOperation(
  binding: Binding,
  scope: NameScope,
  statement: SelectStmt,
  parts: SetOperationParts,
): BoundQuery {
  const bound = bindTree(binding, statement, parts, true);
  const outputs = bound.columns.map((variable) => ({ variable, expression: variableOf(variable) }));
  const order = (statement.sortClause ?? []).map((node) => {
    const sort = as(node, "SortBy") ?? {};
    return sortKey(binding, sort, orderOf(binding, sort.node, outputs));
  });
  if (statement.lockingClause !== undefined) {
    throw binding.error("0A000", "FOR UPDATE is not allowed with UNION/INTERSECT/EXCEPT", undefined);
  }
  void scope;
  const sorted: QueryNode = order.length === 0 ? bound.node : { type: "sort", input: bound.node, keys: order };
  return { node: parts.limit(sorted, order), columns: bound.columns };
}

function orderOf(binding: Binding, node: Parameters<typeof as>[0], outputs: readonly Computed[]): Expression {
  const constant = as(node, "A_Const");
  if (constant !== undefined) return atPosition(binding, constant, outputs, "ORDER BY").expression;
  const column = as(node, "ColumnRef");
  const name = column?.fields?.length === 1 ? as(column.fields[0], "String")?.sval : undefined;
  const found = outputs.filter(({ variable }) => variable.name === name);
  if (found.length > 1) throw binding.error("42702", `ORDER BY "${name ?? ""}" is ambiguous`, column?.location);
  if (found[0] !== undefined) return found[0].expression;
  if (name !== undefined) throw binding.error("42703", `column "${name}" does not exist`, column?.location);
  throw binding.error("0A000", "invalid UNION/INTERSECT/EXCEPT ORDER BY clause", startOfNode(node), {
    detail: "Only result column names can be used, not expressions or functions.",
    hint: "Add the expression/function to every SELECT, or move the UNION into a FROM clause.",
  });
}

/**
 * The inner operations of `a UNION b UNION c` have no clauses of their own. A parenthesized one that does is a leaf.
 */
function bindTree(binding: Binding, statement: SelectStmt, parts: SetOperationParts, isTop: boolean): BoundQuery {
  const hasOwn =
    statement.sortClause !== undefined ||
    statement.limitCount !== undefined ||
    statement.limitOffset !== undefined ||
    statement.lockingClause !== undefined ||
    statement.withClause !== undefined;
  if (!isTop && (hasOwn || statement.op === undefined || statement.op === "SETOP_NONE")) return parts.leaf(statement);
  if (statement.larg === undefined || statement.rarg === undefined) throw notSupported("this set operation");
  const { larg, rarg } = statement;
  const left = binding.nested(() => bindTree(binding, larg, parts, false));
  const right = binding.nested(() => bindTree(binding, rarg, parts, false));
  const operation = (statement.op ?? "SETOP_UNION").slice("SETOP_".length).toLowerCase() as
    | "union"
    | "intersect"
    | "except";
  return combine(binding, operation, statement.all === true, left, right);
}

function combine(
  binding: Binding,
  operation: "union" | "intersect" | "except",
  isAll: boolean,
  left: BoundQuery,
  right: BoundQuery,
): BoundQuery {
  const name = operation.toUpperCase();
  const { lefts, rights, columns } = matchColumns(binding, name, left, right, !isAll || operation !== "union");
  return {
    node: {
      type: "set-operation",
      operation,
      isAll,
      left: lefts.node,
      right: rights.node,
      columns: columns.map((variable, i) => ({
        variable,
        left: lefts.columns[i] as Variable,
        right: rights.columns[i] as Variable,
      })),
    },
    columns,
  };
}

/** Coerces both sides to the same types and creates the result columns. */
export function matchColumns(
  binding: Binding,
  name: string,
  left: BoundQuery,
  right: BoundQuery,
  isCompared: boolean,
): { readonly lefts: BoundQuery; readonly rights: BoundQuery; readonly columns: readonly Variable[] } {
  if (left.columns.length !== right.columns.length) {
    throw binding.error(
      "42601",
      `each ${name} query must have the same number of columns`,
      expressionsOf(right)[0]?.location,
    );
  }
  const [a, b] = [expressionsOf(left), expressionsOf(right)];
  const types = a.map((e, i) => {
    const other = b[i] as Expression;
    return commonType(binding, [e, other], name);
  });
  const [lefts, rights] = [withTypes(binding, left, types, name), withTypes(binding, right, types, name)];
  const columns = types.map((type, i) => {
    const pair = [lefts.columns[i] as Variable, rights.columns[i] as Variable].map((variable) => variableOf(variable));
    if (isCompared) checkSortable(binding, pair[0] as Expression, "equality");
    return binding.variable((left.columns[i] as Variable).name, type, commonTypmod(pair));
  });
  return { lefts, rights, columns };
}

/** Returns the columns, using the underlying expression for untyped literals so that they can be coerced. */
export function expressionsOf({ node, columns }: BoundQuery): readonly Expression[] {
  return columns.map((variable) => {
    const output =
      node.type === "project" ? node.outputs.find((other) => other.variable.id === variable.id) : undefined;
    if (output !== undefined && isUnknown(output.expression)) return output.expression;
    return variableOf(variable, output && startOf(output.expression));
  });
}

export function withTypes(binding: Binding, query: BoundQuery, types: readonly SqlType[], name: string): BoundQuery {
  if (query.columns.every((variable, i) => variable.type.oid === types[i]?.oid)) return query;
  const outputs = expressionsOf(query).map((e, i): Computed => {
    const type = types[i] as SqlType; // one for each column
    const column = query.columns[i] as Variable;
    if (column.type.oid === type.oid) return { variable: column, expression: variableOf(column) };
    const expression =
      coerce(binding, e, type) ?? (isUnknown(e) ? coerce(binding, e, type, { context: "explicit" }) : undefined);
    if (expression === undefined) {
      throw binding.error(
        "42846",
        `${name} could not convert type ${e.dataType.sqlName} to ${type.sqlName}`,
        e.location,
      );
    }
    return { variable: binding.variable(column.name, type, expression.typmod), expression };
  });
  return { node: { type: "project", input: query.node, outputs }, columns: outputs.map(({ variable }) => variable) };
}
