/** The text of a stored expression, as `pg_get_expr` returns it. */
import type { Oid, StoredExpression, View } from "../catalog/relation.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { coerce, resolveUnknown } from "../query/bind/coercion.ts";
import { NameScope } from "../query/bind/scope.ts";
import { ownRow } from "../query/bind/stored-names.ts";
import { variableOf } from "../query/bound/expression.ts";
import { withinSteps } from "../query/bound/planning-steps.ts";
import { parseStored } from "../syntax/stored-text.ts";
import { requireType } from "../values/sql-type.ts";
import { type DefinitionOptions, Printer } from "./printer.ts";
import { printers } from "./query-text.ts";

export interface ExpressionScope {
  /** The relation whose columns the expression reads. */
  readonly table?: (Pick<View, "name" | "columns"> & Partial<Pick<View, "schema">>) | undefined;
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
  const names = new NameScope(undefined);
  p.tableNames = table === undefined ? [] : (rows ?? [table.name]);
  p.qualifiesColumns = rows !== undefined;
  names.tables = p.tableNames.map((name) => {
    const variables = (table?.columns ?? []).map((it) =>
      binding.variable(it.name, requireType(types, it.type), it.typmod),
    );
    for (const { id, name: column } of variables) p.columns.set(id, { table: name, text: quoteIdentifier(column) });
    const row = ownRow(binding, { ...table, name }, variables);
    p.tables.set(row.columns, name);
    return rows === undefined ? row : { ...row, name };
  });
  if (value !== undefined) {
    const variable = binding.variable("value", requireType(types, value));
    p.columns.set(variable.id, { text: "VALUE" });
    names.tables = [
      { name: undefined, columns: [{ name: "value", expression: variableOf(variable) }], hasPlainColumns: true },
    ];
  }
  withinSteps(() => {
    const e = binding.binders.expression(binding, names, node);
    if (type === undefined) resolveUnknown(binding, e);
    else coerce(binding, e, requireType(types, type), { context: "assignment" });
  });
  p.expression(node, false);
  return p.text;
}
