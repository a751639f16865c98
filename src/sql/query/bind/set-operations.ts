/**
 * UNION, INTERSECT, EXCEPT.
 * Source  PostgreSQL 15, src/backend/parser/analyze.c, transformSetOperationStmt().
 */

import type { SelectStmt } from "@pgsql/types";
import { notSupported } from "../../sql-error.ts";
import { as, startOfNode } from "../../syntax/node-tag.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { Computed, Expression, QueryNode, SetColumn, SortKey, Variable } from "../bound/bound-tree.ts";
import { passThrough, startOf, variableOf } from "../bound/expression.ts";
import type { Binding, BoundQuery } from "./binding.ts";
import { coerce, commonType, commonTypmod, isUnknown, notConvertible } from "./coercion.ts";
import { mergedCollation, withCollation } from "./collations.ts";
import { atPosition, bareName } from "./select-positions.ts";
import { checkSortable, sortKey } from "./sort-keys.ts";

export interface SetOperationParts {
  readonly leaf: (statement: SelectStmt) => BoundQuery;
  readonly limit: (node: QueryNode, order: readonly SortKey[]) => QueryNode;
}

export function bindSetOperation(binding: Binding, statement: SelectStmt, parts: SetOperationParts): BoundQuery {
  const bound = bindTree(binding, statement, parts, true);
  const outputs = bound.columns.map(passThrough);
  const order = (statement.sortClause ?? []).map((node) => {
    const sort = as(node, "SortBy") ?? {};
    return sortKey(binding, sort, orderOf(binding, sort.node, outputs));
  });
  if (statement.lockingClause !== undefined) {
    throw binding.error("0A000", "FOR UPDATE is not allowed with UNION/INTERSECT/EXCEPT");
  }
  const sorted: QueryNode = order.length === 0 ? bound.node : { type: "sort", input: bound.node, keys: order };
  return { node: parts.limit(sorted, order), columns: bound.columns };
}

function orderOf(binding: Binding, node: Parameters<typeof as>[0], outputs: readonly Computed[]): Expression {
  const constant = as(node, "A_Const");
  if (constant !== undefined) return atPosition(binding, constant, outputs, "ORDER BY").expression;
  const column = as(node, "ColumnRef");
  const name = bareName(node);
  const found = outputs.filter(({ variable }) => variable.name === name);
  if (found.length > 1) throw binding.error("42702", `ORDER BY "${name ?? ""}" is ambiguous`, column?.location);
  if (found[0] !== undefined) return found[0].expression;
  if (name !== undefined) throw binding.error("42703", `column "${name}" does not exist`, column?.location);
  throw binding.error("0A000", "invalid UNION/INTERSECT/EXCEPT ORDER BY clause", startOfNode(node), {
    detail: "Only result column names can be used, not expressions or functions.",
    hint: "Add the expression/function to every SELECT, or move the UNION into a FROM clause.",
  });
}

/** An inner operation with clauses of its own, as in `(a UNION b LIMIT 1) UNION c`, is a leaf. */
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
  const operation =
    statement.op === "SETOP_EXCEPT" ? "except" : statement.op === "SETOP_INTERSECT" ? "intersect" : "union";
  const isAll = statement.all === true;
  const matched = matchColumns(binding, operation.toUpperCase(), left, right, !isAll || operation !== "union");
  const columns = matched.columns.map(({ variable }) => variable);
  return { node: { type: "set-operation", operation, isAll, ...matched }, columns };
}

/** Coerces both sides to the same types and creates the result columns. */
export function matchColumns(
  binding: Binding,
  name: string,
  left: BoundQuery,
  right: BoundQuery,
  isCompared: boolean,
): { readonly left: QueryNode; readonly right: QueryNode; readonly columns: readonly SetColumn[] } {
  if (left.columns.length !== right.columns.length) {
    const message = `each ${name} query must have the same number of columns`;
    throw binding.error("42601", message, expressionsOf(right)[0]?.location);
  }
  const [a, b] = [expressionsOf(left), expressionsOf(right)];
  const types = a.map((e, i) => commonType(binding, [e, b[i] as Expression], name));
  const [lefts, rights] = [withTypes(binding, left, types, name), withTypes(binding, right, types, name)];
  const columns = types.map((type, i) => {
    const sides = { left: lefts.columns[i] as Variable, right: rights.columns[i] as Variable };
    const pair = [variableOf(sides.left), variableOf(sides.right)] as const;
    const collation = mergedCollation(binding, [...pair, a[i] as Expression, b[i] as Expression]);
    const { dataType } = withCollation({ ...pair[0], dataType: type }, collation);
    if (isCompared) checkSortable(binding, { ...pair[0], dataType }, "equality");
    return { variable: binding.variable(sides.left.name, dataType, commonTypmod(pair)), ...sides };
  });
  return { left: lefts.node, right: rights.node, columns };
}

/** Returns the columns, using the underlying expression for untyped literals so that they can be coerced. */
export function expressionsOf({ node, columns, parameters }: BoundQuery): readonly Expression[] {
  return columns.map((variable) => {
    const parameter = parameters?.get(variable.id);
    if (parameter !== undefined) return parameter;
    const output =
      node.type === "project" ? node.outputs.find((other) => other.variable.id === variable.id) : undefined;
    if (output !== undefined && isUnknown(output.expression) && output.expression.type !== "variable")
      return output.expression;
    const dataType =
      output?.expression.dataType.collationUse === undefined ? variable.type : output.expression.dataType;
    return { ...variableOf(variable, output && startOf(output.expression)), dataType };
  });
}

export function withTypes(binding: Binding, query: BoundQuery, types: readonly SqlType[], name: string): BoundQuery {
  if (query.columns.every((variable, i) => variable.type.oid === types[i]?.oid)) return query;
  const outputs = expressionsOf(query).map((e, i): Computed => {
    const type = types[i] as SqlType; // one for each column
    const column = query.columns[i] as Variable;
    if (column.type.oid === type.oid) return passThrough(column);
    const expression =
      coerce(binding, e, type) ?? (isUnknown(e) ? coerce(binding, e, type, { context: "explicit" }) : undefined);
    if (expression === undefined) throw notConvertible(binding, e, type, name);
    return { variable: binding.variable(column.name, type, expression.typmod), expression };
  });
  return { node: { type: "project", input: query.node, outputs }, columns: outputs.map(({ variable }) => variable) };
}
