/**
 * Derives the collation of expressions, and applies it to the operations that order strings.
 * Source  PostgreSQL 15, section 24.2.2 of its documentation.
 *
 * collation/never-ignored. An operation that orders strings follows their collation or fails. A call that follows a
 *     locale has its own name and no origin, so no index, tablet or generated loop takes it for the bytewise one.
 * collation/default-on-ordering. The collation of the database is applied only by the operations that depend on it.
 *     Types do not carry it, so equality, hashing and grouping run as in a database with "C".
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
import { compareArrays } from "../../values/array-type.ts";
import { collatedType, hasLocaleOrder, isCollatable, isNondeterministic } from "../../values/collation.ts";
import { hasPart } from "../../values/domain-type.ts";
import { type CompositeType, compareRecords } from "../../values/record-type.ts";
import { baseTypeOf, builtinNameOf, type Collation, type CollationUse, type SqlType } from "../../values/sql-type.ts";
import type { SqlArray, SqlRecord, SqlValue } from "../../values/sql-value.ts";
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
  return id;
}

/** `e COLLATE name`. `e` is no untyped literal. */
export function bindCollate(binding: Binding, e: Expression, { collname, location }: CollateClause): Expression {
  const id = collationFor(binding, namesOf(collname), e.dataType, location);
  if (typeof id === "number") binding.recordObject(id);
  binding.hasCollations = true;
  const dataType = collatedType(e.dataType, { collation: collationById(binding.catalog, id), strength: "explicit" });
  return hasLocaleOrder(dataType) || hasLocaleOrder(e.dataType) ? relabeled(e, dataType, location) : { ...e, dataType };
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
const NAME_USE: CollationUse = { collation: { id: "C", name: "C" }, strength: "implicit" };

/** The type `name` has the collation "C", which matters only if the database has another. */
export const collationUseOf = ({ defaultUse }: Binding, type: SqlType): CollationUse | undefined =>
  type.collationUse ?? (defaultUse && builtinNameOf(type.element ?? type) === "name" ? NAME_USE : undefined);

/** collation/default-on-ordering: the variant of a type by which its values are sorted. */
export function orderedType(binding: Binding, type: SqlType, row?: Expression): SqlType {
  const { defaultUse, catalog } = binding;
  const order = defaultUse?.collation.order;
  if (order === undefined && !hasField(type, hasLocaleOrder)) return type;
  if (isCollatable(type))
    return (collationUseOf(binding, type)?.collation.id ?? "default") === "default"
      ? collatedType(type, defaultUse)
      : type;
  if (!hasPart(type, (part) => part.category === "S" || builtinNameOf(part) === "record")) return type;
  if (type.element !== undefined) {
    const element = orderedType(binding, type.element);
    return { ...type, order, compare: (a: SqlArray, b: SqlArray) => compareArrays(a, b, element) };
  }
  if (type.representation !== "record") return type;
  const args = row?.type === "row" ? row.args : [];
  const declared = (baseTypeOf(type) as Partial<CompositeType>).fields;
  const known: SqlType[] = [];
  const fieldType = (own: SqlType, i: number): SqlType => {
    const given = [args[i]?.dataType, declared?.[i]?.type].find((it) => it?.oid === own.oid) ?? own;
    return known[i]?.oid === own.oid ? known[i] : (known[i] = orderedType(binding, given, args[i]));
  };
  return { ...type, order, compare: (a: SqlRecord, b: SqlRecord) => compareRecords(a, b, catalog.types, fieldType) };
}

const RANKS = { implicit: 0, conflict: 1, explicit: 2 } as const;

/** Undefined: no input has a collation other than that of the built-in types. */
export function mergedCollation(binding: Binding, inputs: readonly Expression[]): CollationUse | undefined {
  if (!binding.hasCollations) return undefined;
  let merged: CollationUse | undefined;
  let declaredDefault: CollationUse | undefined; // it overrides the collation of a domain
  for (const { dataType, location } of inputs) {
    const use = collationUseOf(binding, dataType);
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
  return (isReplaceable || e.type === "min-max") && (hasLocaleOrder(dataType) || hasLocaleOrder(e.dataType))
    ? relabeled(e, dataType)
    : { ...e, dataType };
}

const hasField = (type: SqlType, test: (field: SqlType) => boolean): boolean =>
  hasPart(type, (part) => (part as Partial<CompositeType>).fields?.some((it) => test(it.type)) === true);

/** Whether the type has a collation, or has rows with a field that follows a locale. */
export const involvesCollation = (type: SqlType): boolean =>
  type.collationUse !== undefined ||
  ((type.element ?? type).representation === "record" && hasField(type, hasLocaleOrder));

/** collation/never-ignored: a row value knows only the OIDs of its fields' types. */
function checkFields(binding: Binding, e: Expression, isOrdered = true): void {
  if (!binding.hasCollations) return;
  const test = isOrdered ? hasLocaleOrder : isNondeterministic;
  if (
    e.type === "row"
      ? e.args.some(({ dataType }) => test(dataType) || hasField(dataType, test))
      : hasField(e.dataType, test)
  )
    throw notSupported(`${isOrdered ? "ordering" : "comparing"} row values that have a field with its own collation`);
}

/** For a sort key, or a column of a set operation that removes duplicates. */
export function checkDeterminate(binding: Binding, e: Expression, isOrdered: boolean): void {
  checkFields(binding, e, isOrdered);
  const use = e.dataType.collationUse;
  if (use?.other === undefined) return;
  const { sqlState, message, fields } = mismatch("implicit", use.collation, use.other);
  throw binding.error(sqlState, message, e.location, fields);
}

/** The collation that an operation must follow. Undefined: the default one of a database without a locale. */
function effectiveUse(
  binding: Binding,
  use: CollationUse | undefined,
  operation = "string comparison",
): CollationUse | undefined {
  if (use?.other === undefined) return (use?.collation.id ?? "default") === "default" ? binding.defaultUse : use;
  throw new SqlError("42P22", `could not determine which collation to use for ${operation}`, {
    hint: "Use the COLLATE clause to set the collation explicitly.",
  });
}

/** The variant of `type` by which an operation orders `inputs`. Undefined if it compares bytes. */
function typeUnder(binding: Binding, type: SqlType, inputs: readonly Expression[]): SqlType | undefined {
  const use = isCollatable(type) ? effectiveUse(binding, mergedCollation(binding, inputs)) : undefined;
  const ordered = isCollatable(type) ? collatedType(type, use) : orderedType(binding, type, inputs[0]);
  return hasLocaleOrder(ordered) ? ordered : undefined;
}

const nameUnder = (name: string, use: CollationUse | undefined): string =>
  `${name} COLLATE "${use?.collation.name ?? "default"}"`;

function replaced(call: ResolvedCall, use: CollationUse | undefined, evaluate: Evaluate): ResolvedCall {
  return { ...call, name: nameUnder(call.name, use), origin: undefined, evaluate: meteredCall(call, evaluate) };
}

const OPERATORS = { lt: "<", le: "<=", gt: ">", ge: ">=", eq: "=", ne: "<>" } as const;
type Operator = (typeof OPERATORS)[keyof typeof OPERATORS];

/** The operator that a call is, or that it implements: `text_lt`. */
function operatorOf(name: string): Operator | undefined {
  const suffix = /^(?:text|bpchar|citext)_?(\w\w)$/.exec(name)?.[1];
  return Object.entries(OPERATORS).find(([own, symbol]) => symbol === name || own === suffix)?.[1];
}

/** What cannot follow a nondeterministic collation, as in PostgreSQL. */
const SEARCHES: readonly (readonly [name: RegExp, what: string])[] = [
  [/^(!?~~|(not)?like)$/, "LIKE"],
  [/^!?~~\*$/, "ILIKE"],
  [/^(!?~\*?|regexp_\w+)$/, "regular expressions"],
  [/^(strpos|position|replace|split_part|starts_with|\^@|string_to_array)$/, "substring searches"],
  [/^(@>|<@|&&|array_(positions?|remove|replace))$/, "array searches"],
];

/** A `record` variable of a routine has no declared type, but its fields are known. */
function isSameRowType(a: SqlType, b: SqlType): boolean {
  if (a.kind !== "pseudo" && b.kind !== "pseudo") return a.oid === b.oid;
  const [own, other] = [a, b].map((type) =>
    (type as Partial<CompositeType>).fields?.map((it) => `${it.type.oid} ${it.type.order?.name}`).join(),
  );
  return own !== undefined && own === other;
}

/** Rows of one type follow the collations of its fields. Without `collated`, no join hashes them. */
function collatedRows(
  binding: Binding,
  call: ResolvedCall,
  name: Operator,
  inputs: readonly Expression[],
): ResolvedCall | undefined {
  const [left, right] = inputs.map(({ dataType }) => baseTypeOf(dataType));
  const test = name === "=" || name === "<>" ? isNondeterministic : hasLocaleOrder;
  if (left === undefined || right === undefined || !hasField(left, test)) return undefined;
  if (!isSameRowType(left, left.element === undefined ? (right.element ?? right) : right)) return undefined; // for ANY
  const type = orderedType(binding, left);
  const evaluate = byOrder((_, a, b) => type.compare(a, b))[name];
  return replaced(call, undefined, evaluate);
}

function collatedComparison(
  binding: Binding,
  call: ResolvedCall,
  name: Operator,
  inputs: readonly Expression[],
): ResolvedCall {
  const ofRows = collatedRows(binding, call, name, inputs);
  if (ofRows !== undefined) return ofRows;
  const isEquality = name === "=" || name === "<>";
  for (const input of inputs) checkFields(binding, input, !isEquality);
  const [first, second] = call.argumentTypes;
  if (first === undefined || first.category !== second?.category) return call;
  mergedCollation(binding, inputs); // fails if two are explicit
  // collation/deterministic
  if (isEquality && !inputs.some(({ dataType }) => isNondeterministic(dataType))) return call;
  const type = typeUnder(binding, first, inputs);
  if (type === undefined || (isEquality && !isNondeterministic(type))) return call;
  const evaluate = byOrder((_, a, b) => type.compare(a, b))[name];
  return { ...replaced(call, type.collationUse, evaluate), collated: { name, type } };
}

/** collation/never-ignored: the call that follows the collation of `inputs`. */
export function collatedCall(binding: Binding, call: ResolvedCall, inputs: readonly Expression[]): ResolvedCall {
  const {
    name,
    argumentTypes: [type],
  } = call;
  if (!binding.hasCollations || type === undefined) return call;
  const operator = operatorOf(name);
  if (operator !== undefined) return collatedComparison(binding, call, operator, inputs);
  if (!isCollatable(type)) return call;
  const merged = mergedCollation(binding, inputs);
  const search =
    merged?.collation.order?.isDeterministic === false ? SEARCHES.find(([names]) => names.test(name)) : undefined;
  if (search !== undefined)
    throw new SqlError("0A000", `nondeterministic collations are not supported for ${search[1]}`);
  if (/^(width_bucket|bttextcmp|bpcharcmp|citext_cmp|(text|bpchar|citext)_(larger|smaller))$/.test(name)) {
    const ordered = typeUnder(binding, type, inputs);
    if (ordered === undefined) return call;
    if (name === "width_bucket") throw notSupported("width_bucket with the order of a locale");
    const compare: Evaluate = (_, a, b) => Math.sign(ordered.compare(a, b));
    const pick: Evaluate = (_, a, b) => (ordered.compare(a, b) > 0 === name.endsWith("larger") ? a : b);
    return replaced(call, ordered.collationUse, name.endsWith("cmp") ? compare : pick);
  }
  const isIlike = name === "~~*" || name === "!~~*";
  if (call.oid !== undefined || !(isIlike || /^(lower|upper|initcap)$/.test(name))) return call;
  const use = effectiveUse(binding, merged, isIlike ? "ILIKE" : `${name}() function`);
  const icu = use?.collation.cases;
  // The built-in ILIKE differs only for a final sigma and a dotted İ, and trigram indexes serve it.
  if (icu === undefined || (isIlike && use === binding.defaultUse && icu.language === undefined)) return call;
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
  const type = typeUnder(binding, resultType, inputs);
  if (type === undefined) return call;
  const body = meteredAggregate(call, extremeOf(type, name === "max" ? 1 : -1));
  return { ...call, ...body, name: nameUnder(name, type.collationUse), origin: undefined, collated: { name, type } };
}

/** collation/never-ignored, for GREATEST and LEAST. */
export function collatedExtreme(binding: Binding, e: Expression & { readonly type: "min-max" }): Expression {
  const { dataType, typmod, args, isGreatest } = e;
  for (const arg of args) checkFields(binding, arg);
  const type = binding.hasCollations ? typeUnder(binding, dataType, [e]) : undefined;
  if (type === undefined) return e;
  const pick = (best: SqlValue, next: SqlValue): SqlValue =>
    best === null || (next !== null && type.compare(next, best) > 0 === isGreatest) ? next : best;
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
    call: replaced({ ...info, volatility: "immutable", evaluate }, type.collationUse, evaluate),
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
  return use ?? DEFAULT_USE;
}

/** The arguments as the body of an inlined function sees them: with their common collation, or else the default one. */
export function asParameters(binding: Binding, args: readonly Expression[]): readonly Expression[] {
  const merged = mergedCollation(binding, args);
  if (merged === undefined) return args;
  // `withCollation` compares by identity. A copy would relabel a column, which then matches no expression index.
  const implicit: CollationUse = merged.strength === "implicit" ? merged : { ...merged, strength: "implicit" };
  const use = merged.other === undefined ? implicit : DEFAULT_USE;
  return args.map((arg) => withCollation(arg, use));
}

/** The parameters of a user-defined function have the collation of its arguments. */
export function parameterType(type: SqlType, use: CollationUse | undefined): SqlType {
  const isOwn = use !== undefined && use.collation.id !== "default" && use.other === undefined;
  return isOwn && isCollatable(type) ? collatedType(type, { ...use, strength: "implicit" }) : type;
}
