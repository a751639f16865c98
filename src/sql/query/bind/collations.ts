/**
 * Derives the collation of expressions, and applies it to the operations that order strings.
 * Source  PostgreSQL 15, section 24.2.2 of its documentation.
 *
 * collation/never-ignored. An operation that orders strings follows their collation or fails. A call that follows an
 *     ICU collation has its own name and no origin, so no index, tablet or generated loop takes it for the bytewise
 *     one.
 */
import type { CollateClause } from "@pgsql/types";
import { collationById, findCollation } from "../../catalog/collations.ts";
import type { CollationId } from "../../catalog/relation.ts";
import { extremeOf } from "../../functions/aggregates.ts";
import { byOrder } from "../../functions/comparison-operators.ts";
import { meteredAggregate, meteredCall } from "../../functions/metered-calls.ts";
import type { Evaluate, ResolvedAggregate, ResolvedCall } from "../../functions/resolved-call.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { namesOf } from "../../syntax/node-tag.ts";
import { collatedType, hasIcuOrder, isCollatable } from "../../values/collation.ts";
import { hasPart } from "../../values/domain-type.ts";
import type { CompositeType } from "../../values/record-type.ts";
import type { Collation, CollationUse, SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Expression } from "../bound/bound-tree.ts";
import type { Binding } from "./binding.ts";
import { lookUp } from "./stored-names.ts";

export function collationNamed(binding: Binding, names: readonly string[]): CollationId | undefined {
  const { catalog, searchPath } = binding;
  const [name = "", schema] = names.toReversed();
  const byName = findCollation(catalog, names, binding.bindings === undefined ? searchPath : []);
  const byOid = (oid: CollationId | undefined) => (typeof oid === "number" ? catalog.objectOf(oid) : undefined);
  const own = lookUp(binding, ["collation", name, schema], () => byOid(byName), byOid);
  return own?.oid ?? (typeof byName === "string" ? byName : undefined);
}

/** Fails unless the collation exists and the type can have one. */
export function collationFor(
  binding: Binding,
  names: readonly string[],
  type: SqlType,
  location?: number,
): CollationId {
  const schema = binding.isStored ? undefined : names.at(-2);
  if (schema !== undefined) binding.at(location, () => binding.authority?.requireUsage(binding.catalog, schema));
  const id = collationNamed(binding, names);
  if (id === undefined)
    throw binding.error("42704", `collation "${names.join(".")}" for encoding "UTF8" does not exist`, location);
  if (!isCollatable(type))
    throw binding.error("42804", `collations are not supported by type ${type.sqlName}`, location);
  collatedType(type, { collation: collationById(binding.catalog, id), strength: "implicit" }); // may be unsupported
  return id;
}

/** `e COLLATE name`. `e` is no untyped literal. */
export function bindCollate(binding: Binding, e: Expression, { collname, location }: CollateClause): Expression {
  const id = collationFor(binding, namesOf(collname), e.dataType, location);
  if (typeof id === "number") binding.recordObject(id);
  binding.hasCollations = true;
  const dataType = collatedType(e.dataType, { collation: collationById(binding.catalog, id), strength: "explicit" });
  return hasIcuOrder(dataType) || hasIcuOrder(e.dataType) ? relabeled(e, dataType, location) : { ...e, dataType };
}

/** Rewrite rules replace variables, but keep this node. It also distinguishes the keys of two sort orders. */
function relabeled(argument: Expression, dataType: SqlType, location = argument.location): Expression {
  return { type: "relabel", argument, dataType, typmod: argument.typmod, location };
}

const isSame = (a: Collation, b: Collation): boolean => a.id === b.id;

function mismatch(strength: string, a: Collation, b: Collation): SqlError {
  const hint = "You can choose the collation by applying the COLLATE clause to one or both expressions.";
  const message = `collation mismatch between ${strength} collations "${a.name}" and "${b.name}"`;
  return new SqlError("42P21", message, strength === "implicit" ? { hint } : {});
}

const DEFAULT_USE: CollationUse = { collation: { id: "default", name: "default" }, strength: "implicit" };
const RANKS = { implicit: 0, conflict: 1, explicit: 2 } as const;

/** Undefined: no input has a collation other than that of the built-in types. */
export function mergedCollation(binding: Binding, inputs: readonly Expression[]): CollationUse | undefined {
  if (!binding.hasCollations) return undefined;
  let merged: CollationUse | undefined;
  let declaredDefault: CollationUse | undefined; // it overrides the collation of a domain
  for (const { dataType, location } of inputs) {
    const use = dataType.collationUse;
    if (use === undefined) continue;
    if (use.strength === "implicit" && use.collation.id === "default") declaredDefault = use;
    else if (merged === undefined || RANKS[use.strength] > RANKS[merged.strength]) merged = use;
    else if (use.strength !== merged.strength || use.strength === "conflict" || isSame(use.collation, merged.collation))
      continue;
    else if (use.strength === "implicit") merged = { ...merged, strength: "conflict", other: use.collation };
    else {
      const error = mismatch("explicit", merged.collation, use.collation);
      throw binding.error(error.sqlState, error.message, location);
    }
  }
  return merged ?? declaredDefault;
}

/** Gives the result of an operation the collation of its inputs, if its type can have one. */
export function withCollation(e: Expression, use: CollationUse | undefined): Expression {
  if (use === undefined || use === e.dataType.collationUse || !isCollatable(e.dataType)) return e;
  const dataType = collatedType(e.dataType, use);
  const isReplaceable = e.type === "variable" || e.type === "constant" || e.type === "parameter";
  // GREATEST and LEAST compare with their own type.
  return (isReplaceable || e.type === "min-max") && (hasIcuOrder(dataType) || hasIcuOrder(e.dataType))
    ? relabeled(e, dataType)
    : { ...e, dataType };
}

const hasIcuField = (type: SqlType): boolean =>
  hasPart(type, (part) => (part as Partial<CompositeType>).fields?.some((it) => hasIcuOrder(it.type)) === true);

/** collation/never-ignored: a row value knows only the OIDs of its fields' types. */
function checkFields(binding: Binding, e: Expression): void {
  if (!binding.hasCollations) return;
  if (
    e.type === "row"
      ? e.args.some(({ dataType }) => hasIcuOrder(dataType) || hasIcuField(dataType))
      : hasIcuField(e.dataType)
  )
    throw notSupported("ordering row values that have a field with an ICU collation");
}

/** For a sort key, or a column of a set operation that removes duplicates. */
export function checkDeterminate(binding: Binding, e: Expression, isOrdered: boolean): void {
  if (isOrdered) checkFields(binding, e);
  const use = e.dataType.collationUse;
  if (use?.other === undefined) return;
  const { sqlState, message, fields } = mismatch("implicit", use.collation, use.other);
  throw binding.error(sqlState, message, e.location, fields);
}

/** The collation that an operation must follow. Undefined if it compares bytes. */
function icuUse(use: CollationUse | undefined, operation = "string comparison"): CollationUse | undefined {
  if (use?.other === undefined) return use?.collation.icu === undefined ? undefined : use;
  throw new SqlError("42P22", `could not determine which collation to use for ${operation}`, {
    hint: "Use the COLLATE clause to set the collation explicitly.",
  });
}

const nameUnder = (name: string, { collation }: CollationUse): string => `${name} COLLATE "${collation.name}"`;

function replaced(call: ResolvedCall, use: CollationUse, evaluate: Evaluate): ResolvedCall {
  return { ...call, name: nameUnder(call.name, use), origin: undefined, evaluate: meteredCall(call, evaluate) };
}

/** collation/never-ignored: the call that follows the collation of `inputs`. */
export function collatedCall(binding: Binding, call: ResolvedCall, inputs: readonly Expression[]): ResolvedCall {
  const merged = mergedCollation(binding, inputs);
  const { name, argumentTypes } = call;
  const isOrdering = name === "<" || name === "<=" || name === ">" || name === ">=";
  if (isOrdering) for (const input of inputs) checkFields(binding, input);
  const [type] = argumentTypes;
  if (merged === undefined || type === undefined || !isCollatable(type)) return call;
  if (name === "width_bucket" && icuUse(merged) !== undefined) throw notSupported("width_bucket with an ICU collation");
  if (isOrdering) {
    const use = icuUse(merged);
    const ordered = collatedType(type, use);
    return use === undefined ? call : replaced(call, use, byOrder((_, a, b) => ordered.compare(a, b))[name]);
  }
  const isIlike = name === "~~*" || name === "!~~*";
  if (call.oid !== undefined || !(isIlike || /^(lower|upper|initcap)$/.test(name))) return call;
  const use = icuUse(merged, isIlike ? "ILIKE" : `${name}() function`);
  const icu = use?.collation.icu;
  if (use === undefined || icu === undefined) return call;
  const evaluate: Evaluate = (environment, text: string, pattern: string) => {
    if (isIlike) return call.evaluate(environment, icu.lower(text), icu.lower(pattern));
    if (name !== "initcap") return name === "lower" ? icu.lower(text) : icu.upper(text);
    return text.replace(WORD, (word, first: string) => {
      // ß becomes Ss. Georgian has an upper case, but no title case.
      const [title = "", ...expansion] = /\p{Changes_When_Titlecased}/u.test(first) ? icu.upper(first) : first;
      return title + icu.lower(expansion.join("")) + icu.lower(word).slice(icu.lower(first).length);
    });
  };
  return replaced(call, use, evaluate);
}

/** A word by Unicode's rules (UAX 29): it includes underscores, and apostrophes and periods between letters. */
const WORD = /([\p{L}\p{N}])(?:[\p{L}\p{N}\p{M}_]|(?<=[\p{L}\p{M}])['’.·](?=\p{L})|(?<=\p{N})['.,;](?=\p{N}))*/gu;

/** collation/never-ignored, for min and max. */
export function collatedAggregate(
  binding: Binding,
  call: ResolvedAggregate,
  inputs: readonly Expression[],
): ResolvedAggregate {
  const { name, resultType } = call;
  if (!binding.hasCollations || (name !== "min" && name !== "max")) return call;
  for (const input of inputs) checkFields(binding, input);
  const use = isCollatable(resultType) ? icuUse(mergedCollation(binding, inputs)) : undefined;
  if (use === undefined) return call;
  const body = meteredAggregate(call, extremeOf(collatedType(resultType, use), name === "max" ? 1 : -1));
  return { ...call, ...body, name: nameUnder(name, use), origin: undefined };
}

/** collation/never-ignored, for GREATEST and LEAST. */
export function collatedExtreme(binding: Binding, e: Expression & { readonly type: "min-max" }): Expression {
  const { dataType, typmod, args, isGreatest } = e;
  for (const arg of args) checkFields(binding, arg);
  const use = icuUse(dataType.collationUse);
  if (use === undefined) return e;
  const pick = (best: SqlValue, next: SqlValue): SqlValue =>
    best === null || (next !== null && dataType.compare(next, best) > 0 === isGreatest) ? next : best;
  const evaluate: Evaluate = (_, ...values) => values.reduce(pick, null);
  const argumentTypes = args.map(() => dataType);
  const info = {
    name: isGreatest ? "greatest" : "least",
    casts: [],
    argumentTypes,
    resultType: dataType,
    isStrict: false,
  };
  return {
    type: "call",
    call: replaced({ ...info, volatility: "immutable", evaluate }, use, evaluate),
    args,
    dataType,
    typmod,
  };
}

/**
 * The collation of a user-defined function's result, whatever its body returns. Even the default collation of an
 * argument overrides that of a domain.
 */
export function resultCollation(
  binding: Binding,
  type: SqlType,
  args: readonly Expression[],
): CollationUse | undefined {
  if (!isCollatable(type) || !(binding.hasCollations || type.collationUse !== undefined)) return undefined;
  const use = args.some(({ dataType }) => isCollatable(dataType)) ? mergedCollation(binding, args) : type.collationUse;
  return use === undefined || !canHave(type, use) ? DEFAULT_USE : use;
}

/** The types of extensions, such as citext, have no ICU order. */
const canHave = (type: SqlType, { collation }: CollationUse): boolean =>
  collation.icu === undefined || (type.element ?? type).codec === undefined;

/** The arguments as the body of an inlined function sees them: with their common collation, or else the default one. */
export function asParameters(binding: Binding, args: readonly Expression[]): readonly Expression[] {
  const merged = mergedCollation(binding, args);
  if (merged === undefined) return args;
  // `withCollation` compares by identity. A copy would relabel a column, which then matches no expression index.
  const implicit: CollationUse = merged.strength === "implicit" ? merged : { ...merged, strength: "implicit" };
  const use = merged.other === undefined ? implicit : DEFAULT_USE;
  return args.map((arg) => (canHave(arg.dataType, use) ? withCollation(arg, use) : arg));
}

/** The parameters of a user-defined function have the collation of its arguments. */
export function parameterType(type: SqlType, use: CollationUse | undefined): SqlType {
  const isOrdered = use?.collation.icu !== undefined && use.other === undefined && type.codec === undefined;
  return isOrdered && isCollatable(type) ? collatedType(type, { ...use, strength: "implicit" }) : type;
}
