/** `a[1]`, `a[2:3]`, `j['key']` and `(row).column`. */

import type { Node } from "@pgsql/types";
import { loadExtensionOf } from "../../extensions/loaded-extension.ts";
import { meteredCall } from "../../functions/metered-calls.ts";
import { notSupported } from "../../sql-error.ts";
import { as, nameOf } from "../../syntax/node-tag.ts";
import { DIMENSIONS_MAX } from "../../values/array-text.ts";
import type { CompositeType } from "../../values/record-type.ts";
import { builtinNameOf, type SqlType } from "../../values/sql-type.ts";
import type { Expression, Subscript } from "../bound/bound-tree.ts";
import { constantOf } from "../bound/expression.ts";
import type { Binding } from "./binding.ts";
import { namedCall } from "./calls.ts";
import { coerce } from "./coercion.ts";
import { asBaseType } from "./domain-checks.ts";
import { operation } from "./operations.ts";
import type { NameScope } from "./scope.ts";
import { type Layout, layoutOfType, positionIn } from "./stored-names.ts";

/** The rows whose fields have the names that the text uses. */
const scopeRows = new WeakSet<Expression>();

/** Binds the `t` of `(t).a` and `(t).*`. These see the column aliases of a table, although its row type does not. */
export function bindSubscripted(binding: Binding, scope: NameScope, node: Node): Expression {
  const e = binding.binders.expression(binding, scope, node);
  const row = e.type === "case" && isOptionalRow(e) ? e.otherwise : e;
  const name = as(node, "ColumnRef")?.fields?.findLast((field) => "String" in field);
  if (row.type !== "row" || name === undefined) return e;
  for (let at: NameScope | undefined = scope; at !== undefined; at = at.parent) {
    const table = at.tables.find((it) => it.name === nameOf(name) && it.columns[0]?.expression === row.args[0]);
    if (table === undefined) continue;
    const named = { ...row, args: table.columns.map((it) => it.expression), names: table.columns.map((it) => it.name) };
    scopeRows.add(named);
    return named;
  }
  return e; // the argument of an inlined function
}

export function bindSubscripts(
  binding: Binding,
  scope: NameScope,
  base: Expression,
  indirection: readonly Node[],
): Expression {
  let e = base;
  for (let i = 0; i < indirection.length;) {
    const node = indirection[i] as Node;
    if ("String" in node) {
      e = fieldOf(binding, e, nameOf(node), node);
      i++;
      continue;
    }
    if (!("A_Indices" in node)) throw notSupported("row expansion here");
    let end = i;
    while (end < indirection.length && as(indirection[end], "A_Indices") !== undefined) end++;
    e = subscripted(binding, scope, asBaseType(e), indirection.slice(i, end));
    i = end;
  }
  return e;
}

function subscripted(binding: Binding, scope: NameScope, e: Expression, nodes: readonly Node[]): Expression {
  if (e.dataType.name === "jsonb") {
    const steps = nodes.map((node) => {
      const step = jsonbSubscript(binding, scope, node);
      return coerce(binding, step, binding.type("text"), { context: "explicit" }) ?? step;
    });
    // The container decides whether a step is a key or an index: j['1'] and j[1] are the same.
    return namedCall(binding, scope, "jsonb_extract_path", [e, ...steps], e.location);
  }
  const keyed = keyedAccess(binding, scope, e, nodes);
  if (keyed !== undefined) return keyed;
  const isName = e.dataType.name === "name" && nodes.length === 1 && as(nodes[0], "A_Indices")?.is_slice !== true;
  const element = isName ? binding.type("char") : elementTypeOf(binding, e);
  const subscripts = arraySubscripts(binding, scope, nodes);
  if (isName) return characterOf(binding, scope, e, subscripts[0]?.upper as Expression); // it is no slice
  // A slice of an int2vector is an ordinary array.
  const array = e.dataType.kind === "base" ? binding.catalog.types.byOid(element.arrayOid) : undefined;
  const dataType = subscripts.some(({ isSlice }) => isSlice) ? (array ?? e.dataType) : element;
  return { type: "subscript", argument: e, subscripts, dataType, typmod: e.typmod, location: e.location };
}

export function arraySubscripts(binding: Binding, scope: NameScope, nodes: readonly Node[]): readonly Subscript[] {
  const index = (node: Node | undefined): Expression | undefined => {
    if (node === undefined) return undefined;
    const bound = binding.binders.expression(binding, scope, node);
    const coerced = coerce(binding, bound, binding.type("int4"), { context: "assignment" });
    if (coerced !== undefined) return coerced;
    throw binding.error("42804", "array subscript must have type integer", bound.location);
  };
  const subscripts = nodes.map((node): Subscript => {
    const { is_slice: isSlice = false, lidx, uidx } = as(node, "A_Indices") ?? {};
    return { isSlice, lower: index(lidx), upper: index(uidx) };
  });
  if (nodes.length <= DIMENSIONS_MAX) return subscripts;
  const message = `number of array dimensions (${nodes.length}) exceeds the maximum allowed (${DIMENSIONS_MAX})`;
  throw binding.error("54000", message);
}

/** Reads `e[key]`, or with `item` replaces it, for a type of an extension with such subscripts. */
export function keyedAccess(
  binding: Binding,
  scope: NameScope,
  e: Expression,
  nodes: readonly Node[],
  item?: (type: SqlType) => Expression,
): Expression | undefined {
  const { dataType, location } = e;
  const access = dataType.kind === "base" ? loadExtensionOf(dataType.oid)?.subscripts : undefined;
  if (access === undefined) return undefined;
  const { is_slice: isSlice, uidx } = as(nodes[0], "A_Indices") ?? {};
  if (nodes.length > 1 || isSlice === true || uidx === undefined)
    throw binding.error("0A000", `${dataType.name} allows only one subscript`);
  const text = binding.type("text");
  const given = binding.binders.expression(binding, scope, uidx);
  const key = coerce(binding, given, text, { context: "assignment" });
  if (key === undefined) throw binding.error("42804", `${dataType.name} subscript must have type text`, given.location);
  const args = item === undefined ? [e, key] : [e, key, item(text)];
  const argumentTypes = args.map((arg) => arg.dataType);
  const resultType = item === undefined ? text : dataType;
  const info = { name: "subscript", casts: [], argumentTypes, resultType, isStrict: item === undefined };
  const evaluate = meteredCall(info, item === undefined ? access.get : access.set);
  const call = { ...info, evaluate, volatility: "immutable" } as const;
  return { type: "call", call, args, dataType: resultType, typmod: -1, location };
}

/** `typname[0]`, which pg_dump uses: the characters of a name count from 0. */
function characterOf(binding: Binding, scope: NameScope, name: Expression, index: Expression): Expression {
  const one = constantOf(1, binding.type("int4"));
  const text = namedCall(
    binding,
    scope,
    "substr",
    [name, operation(binding, "+", index, one, undefined), one],
    name.location,
  );
  return coerce(binding, text, binding.type("char"), { context: "explicit" }) ?? text;
}

export function elementTypeOf(binding: Binding, { dataType, location }: Expression): SqlType {
  if (dataType.element !== undefined) return dataType.element;
  const message = `cannot subscript type ${dataType.sqlName} because it does not support subscripting`;
  throw binding.error("42804", message, location);
}

/** Binds a subscript of type text or int4. */
export function jsonbSubscript(binding: Binding, scope: NameScope, node: Node): Expression {
  const { is_slice: isSlice, uidx } = as(node, "A_Indices") ?? {};
  if (isSlice === true || uidx === undefined) {
    throw binding.error("42804", "jsonb subscript does not support slices");
  }
  const step = binding.binders.expression(binding, scope, uidx);
  const known = coerce(binding, step, binding.type("text")) ?? coerce(binding, step, binding.type("int4"));
  if (known !== undefined) return known;
  throw binding.error("42804", `subscript type ${step.dataType.sqlName} is not supported`, step.location);
}

/**
 * Whether this is a whole-row reference to the nullable side of an outer join, whose columns are null without a match.
 * Unlike a CASE written by the user, its test has no location.
 */
function isOptionalRow({ branches: [first], otherwise }: Expression & { readonly type: "case" }): boolean {
  const tested = first?.when.type === "is-null" ? first.when.argument : undefined;
  return otherwise.type === "row" && tested?.type === "variable" && tested.location === undefined;
}

/** `node` has the name. */
export function fieldOf(binding: Binding, e: Expression, name: string, node?: Node): Expression {
  if (e.dataType.base !== undefined) return fieldOf(binding, asBaseType(e), name, node);
  if (e.type === "case" && isOptionalRow(e)) return fieldOf(binding, e.otherwise, name, node);
  const index = positionIn(layoutOfRow(binding, e), name);
  if (e.type === "row") {
    const found = e.args[index];
    if (found !== undefined && node !== undefined)
      binding.trace?.fields.set(node, scopeRows.has(e) ? found : (e.names?.[index] ?? name));
    if (found !== undefined) return binding.recordColumn(found);
    const [first] = e.args;
    const table = e.names !== undefined && first?.type === "variable" ? first.variable.tableName : undefined;
    if (table !== undefined) throw binding.error("42703", `column ${table}.${name} does not exist`, e.location);
    throw binding.error("42703", `could not identify column "${name}" in record data type`, e.location);
  }
  const { fields } = e.dataType as Partial<CompositeType>;
  if (fields === undefined) {
    const message =
      builtinNameOf(e.dataType) === "record"
        ? `could not identify column "${name}" in record data type`
        : `column notation .${name} applied to type ${e.dataType.sqlName}, which is not a composite type`;
    throw binding.error(builtinNameOf(e.dataType) === "record" ? "42703" : "42809", message, e.location);
  }
  const field = fields[index];
  if (field === undefined) {
    throw binding.error("42703", `column "${name}" not found in data type ${e.dataType.sqlName}`, e.location);
  }
  binding.recordField(e.dataType, index);
  if (node !== undefined) binding.trace?.fields.set(node, field.name);
  return { type: "field", argument: e, index, dataType: field.type, typmod: field.typmod, location: e.location };
}

/** `(row).*` */
export function fieldsOf(
  binding: Binding,
  e: Expression,
): readonly { readonly name: string; readonly expression: Expression }[] {
  if (e.type === "case" && isOptionalRow(e)) return fieldsOf(binding, e.otherwise);
  if (e.type !== "row" && (e.dataType as Partial<CompositeType>).fields === undefined)
    throw binding.error("42809", `type ${e.dataType.sqlName} is not composite`, e.location);
  return layoutOfRow(binding, e).flatMap(([name, at]) => {
    const arg = e.type === "row" ? e.args[at] : undefined;
    if (name === "" || at < 0) return [];
    return { name, expression: arg === undefined ? fieldOf(binding, e, name) : binding.recordColumn(arg) };
  });
}

/** The row with another value in the field `name`. */
export function withFieldValue(binding: Binding, row: Expression, name: string, value: Expression): Expression {
  const { dataType } = row;
  const { fields = [] } = dataType as Partial<CompositeType>;
  const old =
    row.type === "row"
      ? row.args
      : fields.map(
          ({ type, typmod }, index): Expression => ({ type: "field", argument: row, index, dataType: type, typmod }),
        );
  const args = old.with(positionIn(layoutOfRow(binding, row), name), value);
  return { type: "row", args, names: fields.map((it) => it.name), dataType, typmod: -1 };
}

function layoutOfRow(binding: Binding, e: Expression): Layout {
  if (e.type !== "row") return layoutOfType(binding, e.dataType, (e.dataType as Partial<CompositeType>).fields ?? []);
  const fields = e.args.map((_, i) => ({ name: e.names?.[i] ?? `f${i + 1}` }));
  return scopeRows.has(e) ? fields.map(({ name }, i) => [name, i]) : layoutOfType(binding, e.dataType, fields);
}
