/** The text of a stored expression, as `pg_get_expr` returns it. */
import type { Oid, StoredExpression, View } from "../catalog/relation.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { coerce, resolveUnknown } from "../query/bind/coercion.ts";
import { NameScope, type ScopeTable } from "../query/bind/scope.ts";
import { parseStored } from "../query/bind/stored-expressions.ts";
import { variableOf } from "../query/bound/expression.ts";
import { withinSteps } from "../query/bound/planning-steps.ts";
import { requireType } from "../values/sql-type.ts";
import { type DefinitionOptions, Printer } from "./printer.ts";
import { printers } from "./query-text.ts";

export interface ExpressionScope {
  /** The relation whose columns the expression reads. */
  readonly table?: Pick<View, "name" | "columns"> | undefined;
  /** The names under which it reads rows of that relation, if not the relation's own: `old` and `new`. */
  readonly rows?: readonly string[] | undefined;
  /** The type to which the result is assigned, as for a default. */
  readonly type?: Oid | undefined;
  /** The type of VALUE, in the check of a domain. */
  readonly value?: Oid | undefined;
}

export function expressionText(options: DefinitionOptions, stored: StoredExpression, scope: ExpressionScope): string {
  const { node, text } = parseStored(stored.sql);
  const p = new Printer(options, stored, text, printers);
  const { binding } = p;
  const { types } = binding.catalog;
  const { table, rows, type, value } = scope;
  const column = (name: string, typeOid: Oid, typmod: number, row?: string): ScopeTable["columns"][number] => {
    const variable = binding.variable(name, requireType(types, typeOid), typmod);
    p.columns.set(variable.id, { table: row, text: row === undefined ? "VALUE" : quoteIdentifier(name) });
    return { name, expression: variableOf(variable) };
  };
  const names = new NameScope(undefined);
  p.tableNames = table === undefined ? [] : (rows ?? [table.name]);
  p.qualifiesColumns = rows !== undefined;
  names.tables = p.tableNames.map((name) => {
    const columns = (table?.columns ?? []).map((it) => column(it.name, it.type, it.typmod, name));
    return { name, columns, hasPlainColumns: true };
  });
  if (value !== undefined)
    names.tables = [{ name: undefined, columns: [column("value", value, -1)], hasPlainColumns: true }];
  withinSteps(() => {
    const e = binding.binders.expression(binding, names, node);
    if (type === undefined) resolveUnknown(binding, e);
    else coerce(binding, e, requireType(types, type), { context: "assignment" });
  });
  p.expression(node, false);
  return p.text;
}
