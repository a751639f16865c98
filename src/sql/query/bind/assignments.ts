/**
 * Binds SET items other than plain expressions: `SET (a, b) = (SELECT …)`, `SET a[2] = 5`, `SET a.field = 5` and `SET
 * j['key'] = '5'`.
 * Source  PostgreSQL 15, src/backend/parser/parse_target.c, and chapter 8.15.4 of its documentation.
 */

import type { MultiAssignRef, Node } from "@pgsql/types";
import { withElement, withSlice } from "../../functions/array-updates.ts";
import { assignAt } from "../../functions/jsonb-updates.ts";
import { meteredCall } from "../../functions/metered-calls.ts";
import type { Evaluate } from "../../functions/resolved-call.ts";
import { SqlError } from "../../sql-error.ts";
import { as, nameOf } from "../../syntax/node-tag.ts";
import type { CompositeField, CompositeType } from "../../values/record-type.ts";
import type { SqlType } from "../../values/sql-type.ts";
import { Jsonb, SqlArray, type SqlValue } from "../../values/sql-value.ts";
import type { Computed, Expression, Subscript } from "../bound/bound-tree.ts";
import { constantOf, variableOf } from "../bound/expression.ts";
import type { Binding } from "./binding.ts";
import { coerce, recordOf } from "./coercion.ts";
import { asBaseType } from "./domain-checks.ts";
import { expandRow } from "./expressions.ts";
import { evaluatedOnce } from "./operations.ts";
import type { NameScope } from "./scope.ts";
import {
  arraySubscripts,
  bindSubscripts,
  elementTypeOf,
  fieldOf,
  jsonbSubscript,
  keyedAccess,
  withFieldValue,
} from "./subscripts.ts";

/**
 * Binds one column of a multi-column assignment. `SetToDefault` is returned as "default". A subquery runs once for all
 * of its columns: the first adds it to `shared`, which the caller evaluates before the assignments.
 */
export function partOfRow(
  binding: Binding,
  scope: NameScope,
  { source, colno = 1, ncolumns = 1 }: MultiAssignRef,
  shared: Computed[],
): Expression | "default" {
  const row = as(source, "RowExpr");
  const check = (count: number, location: number | undefined): void => {
    if (count === ncolumns) return;
    throw binding.error("42601", "number of columns does not match number of values", location);
  };
  if (row !== undefined) {
    const { args = [], location } = row;
    if (args.some((arg) => as(arg, "ColumnRef")?.fields?.some((field) => "A_Star" in field))) {
      const expanded = expandRow(binding, scope, args);
      check(expanded.length, location);
      return expanded[colno - 1] as Expression; // just checked
    }
    check(args.length, location);
    const node = args[colno - 1] as Node;
    return "SetToDefault" in node ? "default" : binding.binders.expression(binding, scope, node);
  }
  const select = as(as(source, "SubLink")?.subselect, "SelectStmt");
  if (select === undefined) {
    throw binding.error("0A000", "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression");
  }
  if (colno === 1) {
    const { node: query, columns } = binding.binders.query(binding, scope, select);
    check(columns.length, as(source, "SubLink")?.location);
    const dataType = recordOf(binding, columns);
    const expression: Expression = { type: "subquery", kind: "row", query, dataType, typmod: -1 };
    shared.push({ variable: binding.variable("row", dataType), expression });
  }
  const argument = variableOf((shared.at(-1) as Computed).variable); // the columns of one query come in order
  const { type, typmod } = (argument.dataType as CompositeType).fields[colno - 1] as CompositeField; // checked above
  return { type: "field", argument, index: colno - 1, dataType: type, typmod };
}

/** Returns the column value with one field, member or array element replaced. */
export function withPart(
  binding: Binding,
  scope: NameScope,
  old: Expression,
  path: readonly Node[],
  part: Expression,
): Expression {
  const type = old.dataType;
  if (type.base !== undefined) return withPart(binding, scope, asBaseType(old), path, part); // its caller coerces it
  const name = as(path[0], "String")?.sval;
  if (name === undefined) {
    if (path.some((step) => "A_Star" in step))
      throw binding.error("0A000", 'row expansion via "*" is not supported here', part.location);
    const end = path.findIndex((step) => !("A_Indices" in step));
    if (end < 0) return (type.name === "jsonb" ? withMember : withItem)(binding, scope, old, path, part);
    return evaluatedOnce(binding, old, (array) => {
      const element = bindSubscripts(binding, scope, array, path.slice(0, end));
      const changed = (item: Expression): Expression => withPart(binding, scope, item, path.slice(end), part);
      if (element.type !== "subscript") return changed(element); // fails, because only array elements have fields
      const from = (known: readonly Subscript[]): Expression => {
        const next = element.subscripts[known.length];
        if (next === undefined) return withItemAt(binding, array, known, changed({ ...element, subscripts: known }));
        if (next.upper === undefined) return from([...known, next]);
        return evaluatedOnce(binding, next.upper, (upper) => from([...known, { ...next, upper }]));
      };
      return from([]);
    });
  }
  if (type.representation !== "record") {
    const message = `cannot assign to field "${name}" because its type ${type.sqlName} is not a composite type`;
    throw binding.error("42804", message, part.location);
  }
  return evaluatedOnce(binding, old, (row) => withField(binding, scope, row, path, part));
}

/** The first step names the field. */
function withField(
  binding: Binding,
  scope: NameScope,
  old: Expression,
  [step, ...path]: readonly Node[],
  part: Expression,
): Expression {
  const name = nameOf(step);
  const field = fieldOf(binding, old, name, step);
  const assigned = path.length === 0 ? part : withPart(binding, scope, field, path, part);
  const value = coerce(binding, assigned, field.dataType, { typmod: field.typmod, context: "assignment" });
  if (value === undefined) {
    const message = `subfield "${name}" is of type ${field.dataType.sqlName} but expression is of type ${assigned.dataType.sqlName}`;
    throw binding.error("42804", message, part.location, { hint: "You will need to rewrite or cast the expression." });
  }
  return withFieldValue(binding, old, name, value);
}

/** `SET a[1] = DEFAULT` */
export const partToDefault = (binding: Binding, path: readonly Node[], location: number | undefined): SqlError =>
  binding.error(
    "0A000",
    `cannot set ${as(path[0], "A_Indices") === undefined ? "a subfield" : "an array element"} to DEFAULT`,
    location,
  );

function withMember(
  binding: Binding,
  scope: NameScope,
  old: Expression,
  subscripts: readonly Node[],
  member: Expression,
): Expression {
  const steps = subscripts.map((node) => jsonbSubscript(binding, scope, node));
  const args = [old, assignedPart(binding, member, old.dataType), ...steps];
  return changeOf("jsonb_assign", old, args, (_environment, json: Jsonb | null, value: Jsonb | null, ...path) => {
    if (path.includes(null)) throw new SqlError("22004", "jsonb subscript in assignment must not be null");
    return new Jsonb(assignAt(json?.root, path as readonly (string | number)[], value?.root ?? null)); // text or int4
  });
}

function assignedPart(binding: Binding, part: Expression, type: SqlType): Expression {
  const value = coerce(binding, part, type, { context: "assignment" });
  if (value !== undefined) return value;
  const message = `subscripted assignment requires type ${type.sqlName} but expression is of type ${part.dataType.sqlName}`;
  throw binding.error("42804", message, part.location, { hint: "You will need to rewrite or cast the expression." });
}

/** A call that returns a value of the type of `old`. */
function changeOf(name: string, old: Expression, args: readonly Expression[], evaluate: Evaluate): Expression {
  const { dataType } = old;
  const argumentTypes = args.map((arg) => arg.dataType);
  const info = { name, casts: [], argumentTypes, resultType: dataType, isStrict: false };
  const call = { ...info, evaluate: meteredCall(info, evaluate) };
  return { type: "call", call: { ...call, volatility: "immutable" }, args, dataType, typmod: -1 };
}

function withItem(
  binding: Binding,
  scope: NameScope,
  array: Expression,
  subscripts: readonly Node[],
  item: Expression,
): Expression {
  const keyed = keyedAccess(binding, scope, array, subscripts, (type) => assignedPart(binding, item, type));
  if (keyed !== undefined) return keyed;
  elementTypeOf(binding, array); // its error comes before those of the subscripts
  return withItemAt(binding, array, arraySubscripts(binding, scope, subscripts), item);
}

function withItemAt(binding: Binding, array: Expression, bound: readonly Subscript[], item: Expression): Expression {
  const element = elementTypeOf(binding, array);
  if (bound.every(({ isSlice }) => !isSlice)) {
    const args = [array, assignedPart(binding, item, element), ...bound.flatMap(({ upper }) => upper ?? [])];
    return changeOf("array_set", array, args, (_environment, old: SqlArray | null, next: SqlValue, ...at) =>
      withElement(old, next, notNull(at)),
    );
  }
  // Next to a slice, [n] means [1:n].
  const one = constantOf(1, binding.type("int4"));
  const limits = bound.flatMap(({ isSlice, lower, upper }) => [isSlice ? lower : one, upper]);
  const given = limits.filter((limit) => limit !== undefined);
  const args = [array, assignedPart(binding, item, array.dataType), ...given];
  return changeOf(
    "array_set_slice",
    array,
    args,
    (_environment, old: SqlArray | null, next: SqlArray | null, ...at) => {
      const values = notNull(at).values();
      const all = limits.map((limit) => limit && values.next().value);
      const slice = bound.map((_, i) => ({ lower: all[2 * i], upper: all[2 * i + 1] }));
      return next === null ? (old ?? new SqlArray([])) : withSlice(old, next.items, slice);
    },
  );
}

function notNull(subscripts: readonly SqlValue[]): readonly number[] {
  if (subscripts.includes(null)) throw new SqlError("22004", "array subscript in assignment must not be null");
  return subscripts as readonly number[]; // coerced to int4
}
