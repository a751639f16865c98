/**
 * Type coercion: converts an expression to the type that its context requires.
 * Source  PostgreSQL 15, src/backend/parser/parse_coerce.c, and chapter 10 of its documentation.
 *
 * Quoted literals and parameters are untyped (`unknown`). The first context that requires a type determines it.
 */

import type { Node } from "@pgsql/types";
import { findCast } from "../../functions/casts.ts";
import { canCoerce } from "../../functions/common-type.ts";
import type { CastContext } from "../../functions/resolved-call.ts";
import { SqlError } from "../../sql-error.ts";
import { involvesDomain } from "../../values/domain-type.ts";
import { folded } from "../../values/folding.ts";
import { type CompositeField, type CompositeType, isComposite } from "../../values/record-type.ts";
import { baseTypeOf, builtinNameOf, isUnknownType, type SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { ValueEnvironment } from "../../values/value-environment.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { startOf, variableOf } from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import type { Binding } from "./binding.ts";
import { collationUseOf, mergedCollation, withCollation } from "./collations.ts";
import { withDomainChecks, withPartChecks } from "./domain-checks.ts";
import { checksQualifiers } from "./names.ts";
import type { Clause, NameScope } from "./scope.ts";
import { literalValue } from "./stored-names.ts";

export const isUnknown = (e: Expression): boolean => isUnknownType(e.dataType);

type CoerceOptions = { readonly typmod?: number; readonly context?: CastContext };

/** Coerces the expression to this type. Returns undefined if there is no such cast. */
export function coerce(binding: Binding, e: Expression, to: SqlType, options?: CoerceOptions): Expression | undefined {
  const isNew = e.dataType.oid !== to.oid && involvesDomain(to);
  const converted = (isNew ? convertChecked : convert)(binding, e, to, options);
  const coerced =
    converted &&
    withCollation(converted, to.base?.collationUse === undefined ? collationUseOf(binding, e.dataType) : undefined);
  if (coerced === undefined) return undefined;
  if (isNew && isUnknown(e) && to.base !== undefined) binding.trace?.domains.set(e, to);
  else if (coerced.dataType.oid !== e.dataType.oid) binding.trace?.coercions.set(e, coerced);
  return coerced;
}

/** domain/checked-on-entry */
function convertChecked(binding: Binding, e: Expression, to: SqlType, options?: CoerceOptions): Expression | undefined {
  if (to.base !== undefined) {
    // The parameter is an input of the domain, which rejects a value that an explicit cast would truncate.
    const context = e.type === "parameter" && isUnknown(e) ? "assignment" : (options?.context ?? "implicit");
    const base = coerce(binding, e, to.base, { context, typmod: to.baseTypmod ?? -1 });
    return base && withDomainChecks(binding, base, to);
  }
  const converted = convert(binding, e, to, options);
  return converted === undefined || converted.type === "row" ? converted : withPartChecks(binding, converted);
}

function convert(
  binding: Binding,
  e: Expression,
  to: SqlType,
  { typmod = -1, context = "implicit" }: CoerceOptions = {},
): Expression | undefined {
  const isExplicit = context === "explicit";
  binding.usesCatalogType ||= to.name.startsWith("reg"); // also without a type name, as in `nextval('s' || 1)`
  if (isUnknown(e)) {
    const typed = assignType(binding, e, to, typmod);
    if (typed !== undefined) return applyTypmod(typed, typmod, isExplicit);
  }
  if (e.dataType.oid === to.oid) return applyTypmod(e, typmod, isExplicit);
  if (builtinNameOf(to) === "any" || isUnknownType(to)) return e;
  if (e.type === "row" && builtinNameOf(e.dataType) === "record" && isComposite(to))
    return asComposite(binding, e, to, context);
  const fields =
    builtinNameOf(e.dataType) === "record" && isComposite(to)
      ? (e.dataType as Partial<CompositeType>).fields
      : undefined;
  if (fields !== undefined && isComposite(to)) return recordAsComposite(binding, e, fields, to, context);
  const cast = findCast(e.dataType, to, context);
  if (cast === undefined) return undefined;
  if (cast.isRelabel) {
    const relabeled: Expression = { type: "relabel", argument: e, dataType: to, typmod: -1, location: e.location };
    return applyTypmod(relabeled, typmod, isExplicit);
  }
  return fold(binding, { type: "cast", cast, argument: e, isExplicit, dataType: to, typmod, location: e.location });
}

/** The type `record` with known fields, so that `(r).name` also resolves outside the query that built the row. */
export function recordOf(binding: Binding, fields: readonly CompositeField[]): SqlType {
  const type: CompositeType = { ...binding.type("record"), fields };
  return type;
}

/** A record whose fields are known, such as a variable of a routine. */
function recordAsComposite(
  binding: Binding,
  value: Expression,
  fields: readonly CompositeField[],
  to: CompositeType,
  context: CastContext,
): Expression {
  const variable = binding.variable("record", value.dataType);
  const argument = variableOf(variable);
  const args = fields.map(
    ({ type, typmod }, index): Expression => ({ type: "field", argument, index, dataType: type, typmod }),
  );
  const body = asComposite(binding, { type: "row", args, dataType: value.dataType, typmod: -1 }, to, context);
  return { type: "let", variable, value, body, dataType: to, typmod: -1, location: value.location };
}

/** `ROW(1, 'a')::pair`, field by field. */
function asComposite(
  binding: Binding,
  row: Expression & { readonly type: "row" },
  to: CompositeType,
  context: CastContext,
): Expression {
  const castError = (detail: string): SqlError =>
    new SqlError("42846", `cannot cast type record to ${to.sqlName}`, { detail });
  if (row.args.length > to.fields.length) throw castError("Input has too many columns.");
  const args = to.fields.map(({ type, typmod }, i) => {
    const source = row.args[i];
    if (source === undefined) throw castError("Input has too few columns.");
    const coerced = coerce(binding, source, type, { typmod, context });
    if (coerced !== undefined) return coerced;
    throw castError(`Cannot cast type ${source.dataType.sqlName} to ${type.sqlName} in column ${i + 1}.`);
  });
  return { ...row, args, names: to.fields.map(({ name }) => name), dataType: to };
}

/** Matches date literals whose value does not depend on the current time or on settings. */
const fixedDate = /^\d{4}-\d\d-\d\d([ T]\d\d:\d\d(:\d\d(\.\d+)?)?)?$/;
const fixedInstant = /^\d{4}-\d\d-\d\d[ T]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d(:\d\d)?)$/;

/** The type that remains when all arrays and domains are unwrapped. */
function innermost(type: SqlType): SqlType {
  const base = baseTypeOf(type);
  return base.element === undefined ? base : innermost(base.element);
}

function assignType(binding: Binding, e: Expression, to: SqlType, typmod: number): Expression | undefined {
  if (isUnknownType(to)) return e;
  if (e.type === "parameter") {
    binding.parameters[e.index] ??= to;
    const known = binding.parameters[e.index] as SqlType; // just set
    const typed = { ...e, dataType: known, typmod: -1 };
    if (known.oid === to.oid || isUnknown(typed) || to.kind === "pseudo") return typed;
    // Another occurrence has determined the type since this one was bound, as in `VALUES ($1, $1)`.
    return coerce(binding, typed, to, { context: "explicit" }) ?? typed;
  }
  if (e.type !== "constant") return undefined;
  if (e.value === null) return { ...e, dataType: to, typmod: -1 };
  if (to.kind === "pseudo" && builtinNameOf(to) !== "record" && to.name !== "cstring") return undefined;
  const text = e.value as string; // of the type unknown
  const { category, name } = innermost(to);
  // Dates, ranges, and composite types, which may contain them. A `regclass`, as in the default of a serial column,
  // depends only on the catalog version and the search path, as every plan does.
  const isPlain =
    !("DRC".includes(category) || (name.startsWith("reg") && !/^reg(class|config|dictionary)$/.test(name))) ||
    (name === "timestamptz" || name === "timetz" ? fixedInstant : fixedDate).test(text);
  spend(category === "D" || category === "T" ? 40 : 2);
  // IntervalStyle decides whether the minus of `-1 day 2 hours` also applies to the hours.
  if (!isPlain || (category === "T" && text.includes("-") && /\d[^\d.]+\d/.test(text))) binding.markNotReusable();
  const environment = name.startsWith("reg") || category === "C" ? withOwnPath(binding) : binding.context.environment;
  const parse = (): SqlValue => to.parse(text, to.name === "interval" ? typmod : -1, environment);
  const value = binding.at(e.location, () => literalValue(binding, to, text, parse));
  binding.definition?.literals?.set(e.location, { type: to, value });
  return { type: "constant", value, dataType: to, typmod: -1, location: e.location };
}

/** In a view or default, `'s'::regclass` is resolved with the search path of the definition. */
function withOwnPath(binding: Binding): ValueEnvironment {
  const { environment } = binding.context;
  const { names } = environment;
  // DDL binds the text of its own statement without an authority, and stored definitions without `isStored`.
  const checksUsage =
    !binding.isStored && (binding.context.authority !== undefined || binding.context.ddlText === binding.text);
  return {
    ...environment,
    names: names.withPath?.(binding.searchPath, checksQualifiers(binding), checksUsage) ?? names,
  };
}

/** The same value without a modifier, as a cast to plain `numeric` or a function's result has it. */
export const withoutTypmod = (e: Expression): Expression =>
  e.typmod < 0 ? e : { type: "relabel", argument: e, dataType: e.dataType, typmod: -1, location: e.location };

/** An anonymous record loses its fields. A routine is compiled once for each OID, which all such records share. */
export const argumentType = (binding: Binding, { dataType }: Expression): SqlType =>
  builtinNameOf(dataType) === "record" ? binding.type("record") : dataType;

function applyTypmod(e: Expression, typmod: number, isExplicit: boolean): Expression {
  if (typmod < 0 || e.typmod === typmod) return e;
  return { type: "apply-typmod", argument: e, isExplicit, dataType: e.dataType, typmod, location: e.location };
}

/** Folds an immutable cast of a constant. A cast that fails stays in the tree, because it may never be evaluated. */
function fold(binding: Binding, e: Expression & { readonly type: "cast" }): Expression {
  if (e.argument.type !== "constant" || e.cast.volatility !== "immutable") return e;
  if (e.argument.value === null) return { ...e.argument, dataType: e.dataType, typmod: e.typmod };
  const { environment } = binding.context;
  const source = e.argument.value;
  const value = folded(environment.budget, [source], () => e.cast.convert(environment, source, e.typmod, e.isExplicit));
  return value === undefined
    ? e
    : { type: "constant", value, dataType: e.dataType, typmod: e.typmod, location: e.location };
}

/** Like `coerce`, but fails with 42804 and PostgreSQL's message if there is no cast. */
export function coerceTo(binding: Binding, e: Expression, to: SqlType, subject: string): Expression {
  const coerced = coerce(binding, e, to);
  if (coerced !== undefined) return coerced;
  throw binding.error("42804", `${subject} must be type ${to.sqlName}, not type ${e.dataType.sqlName}`, startOf(e));
}

export function toBoolean(binding: Binding, e: Expression, construct: string): Expression {
  return coerceTo(binding, e, binding.type("bool"), `argument of ${construct}`);
}

export function bindCondition(
  binding: Binding,
  scope: NameScope,
  node: Node | undefined,
  clause: Clause,
): Expression | undefined {
  if (node === undefined) return undefined;
  scope.clause = clause;
  return toBoolean(binding, binding.binders.expression(binding, scope, node), clause);
}

/** Resolves literals that are still untyped to text. */
export function resolveUnknown(binding: Binding, e: Expression): Expression {
  if (e.type === "row") {
    const args = e.args.map((arg) => resolveUnknown(binding, arg));
    if (e.names !== undefined) return { ...e, args };
    const fields = args.map(({ dataType: type, typmod }, i) => ({ name: `f${i + 1}`, type, typmod }));
    return { ...e, args, dataType: recordOf(binding, fields) };
  }
  return isUnknown(e) ? (coerce(binding, e, binding.type("text")) ?? e) : e;
}

/**
 * The common type of the branches or elements of CASE, UNION, VALUES and ARRAY.
 * Source  chapter 10.5 of the documentation, select_common_type().
 */
export function commonType(binding: Binding, expressions: readonly Expression[], construct: string): SqlType {
  const known = expressions.filter((e) => !isUnknown(e));
  const [first, ...rest] = known;
  if (first === undefined) return binding.type("text");
  const { oid, base } = first.dataType;
  if (base !== undefined && expressions.every(({ dataType }) => dataType.oid === oid)) return first.dataType;
  let type = base ?? first.dataType;
  for (const e of rest) {
    const next = baseTypeOf(e.dataType);
    if (next.oid === type.oid) continue;
    if (next.category !== type.category)
      throw binding.error(
        "42804",
        `${construct} types ${type.sqlName} and ${next.sqlName} cannot be matched`,
        startOf(e),
      );
    if (!type.isPreferred && canCoerce(type, next) && !canCoerce(next, type)) type = next;
  }
  // A record has no fields here, because the others may have different ones.
  return builtinNameOf(type) === "record" ? binding.type("record") : type;
}

export function unify(binding: Binding, expressions: readonly Expression[], construct: string): readonly Expression[] {
  const type = commonType(binding, expressions, construct);
  const collation = mergedCollation(binding, expressions);
  return expressions.map((e) => {
    const coerced = coerce(binding, e, type);
    if (coerced !== undefined)
      return builtinNameOf(type) === "record" ? { ...coerced, dataType: type } : withCollation(coerced, collation);
    throw notConvertible(binding, e, type, construct);
  });
}

export const notConvertible = (binding: Binding, e: Expression, to: SqlType, construct: string): SqlError =>
  binding.error("42846", `${construct} could not convert type ${e.dataType.sqlName} to ${to.sqlName}`, e.location);

/** The typmod that all expressions share, or −1. */
export function commonTypmod(expressions: readonly Expression[]): number {
  const [first] = expressions;
  if (first === undefined) return -1;
  return expressions.every((e) => e.typmod === first.typmod && e.dataType.oid === first.dataType.oid)
    ? first.typmod
    : -1;
}
