/**
 * Resolves a call among the user-defined routines and the built-in functions of the same name, and arranges its
 * arguments: named ones are reordered, variadic ones become an array, and defaults are added.
 * Source  PostgreSQL 15, sections 10.3 and 38.5 of its documentation.
 */

import { nameKey } from "../../catalog/bindings.ts";
import { extensionOfMember } from "../../catalog/extensions.ts";
import { isInput, isOutput, RECORD_TYPE, type Routine, type RoutineParameter } from "../../catalog/routine.ts";
import { chooseCandidate, type OverloadCandidate } from "../../functions/choose-candidate.ts";
import { actualType, isPolymorphic, matchGenerics } from "../../functions/common-type.ts";
import type { CallForm } from "../../functions/function-resolution.ts";
import { SqlError } from "../../sql-error.ts";
import { parseStored } from "../../syntax/stored-text.ts";
import { isUnknownType, requireType, type SqlType } from "../../values/sql-type.ts";
import { signatureNameOf } from "../../values/type-registry.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { spend } from "../bound/planning-steps.ts";
import type { RoutineCall } from "../routine-call.ts";
import type { Binding } from "./binding.ts";
import { argumentType, coerce, recordOf } from "./coercion.ts";
import { mergedCollation, parameterType } from "./collations.ts";
import { builtinCandidates } from "./resolution.ts";
import { NameScope } from "./scope.ts";

export interface ResolvedRoutine {
  readonly call: RoutineCall;
  /** One for each input parameter, with its type. */
  readonly args: readonly Expression[];
  /** For each argument as written, the index of its parameter. */
  readonly positions: readonly number[];
  /** As the call has it. The routine may have been renamed since. */
  readonly name?: string;
}

interface Match {
  readonly routine: Routine;
  readonly positions: readonly number[];
  /** Several arguments form the array of the variadic parameter. */
  readonly isSpread: boolean;
  isAmbiguous?: boolean;
}

/** `extensionSchema`: set for a function of an extension, which a routine earlier in the search path hides. */
type Candidate = OverloadCandidate<Match | undefined> & { readonly extensionSchema?: string | undefined };

/** The routines with this name in the given schema or on the search path, in the order of the path. */
export function visibleRoutines(
  { catalog, searchPath, bindings }: Pick<Binding, "catalog" | "searchPath"> & Partial<Pick<Binding, "bindings">>,
  names: readonly string[],
): readonly Routine[] {
  const [name = "", schema] = names.toReversed();
  if (bindings !== undefined) {
    const oids = new Set(Object.values(bindings.routines?.[nameKey("routine", name, schema)] ?? {}));
    return [...oids].map((oid) => catalog.objectOf(oid)).filter((it) => it?.kind === "routine");
  }
  const all = catalog.routines(name);
  if (all.length === 0) return all;
  spend(all.length);
  return (schema === undefined ? searchPath.filter((it) => it !== "pg_temp") : [schema]).flatMap((each) => {
    const oid = catalog.schema(each)?.oid;
    return all.filter((routine) => routine.schema === oid);
  });
}

/** undefined: no routine matches, or a built-in function matches better. */
export function resolveRoutine(
  binding: Binding,
  names: readonly string[],
  args: readonly Expression[],
  form: CallForm & { readonly isCall?: boolean },
): ResolvedRoutine | undefined {
  binding.requireUsage(names.at(-2));
  const routines = visibleRoutines(binding, names);
  if (routines.length === 0) return undefined;
  const [name = "", schema] = names.toReversed();
  const [key, types] = [nameKey("routine", name, schema), args.map(({ dataType }) => dataType.oid).join()];
  const signature = `${types}${form.isVariadic === true ? " variadic" : ""} ${form.argumentNames?.join() ?? ""}`.trim();
  const known = routines.find(({ oid }) => oid === binding.bindings?.routines?.[key]?.[signature]);
  const match = (known && matchOf(known, args.length, form)) ?? bestMatch(binding, routines, names, args, form);
  if (match === undefined) return undefined;
  if (binding.recorder !== undefined) (binding.recorder.routines[key] ??= {})[signature] = match.routine.oid;
  return { ...arranged(binding, match, args), name };
}

function bestMatch(
  binding: Binding,
  routines: readonly Routine[],
  names: readonly string[],
  args: readonly Expression[],
  form: CallForm & { readonly isCall?: boolean },
): Match | undefined {
  const candidates = new Map<string, Candidate>();
  const keyOf = ({ arguments: declared }: Candidate): string =>
    declared.map((name) => binding.catalog.types.byName(name)?.oid).join();
  const { catalog, searchPath } = binding;
  for (const { arguments: declared, definition } of builtinCandidates(binding, names, args.length, form)) {
    const extensionSchema = extensionOfMember(catalog, definition?.oid ?? 0)?.schemaName;
    const candidate = { definition: undefined, arguments: declared, extensionSchema };
    if (!candidates.has(keyOf(candidate))) candidates.set(keyOf(candidate), candidate);
  }
  const hiding = new Set<Routine>();
  const hides = (routine: Routine, { definition, extensionSchema }: Candidate): boolean => {
    if (binding.bindings !== undefined) return false; // or the call would have found it then
    const at = searchPath.indexOf(catalog.schemaOf(routine.schema)?.name ?? "");
    if (extensionSchema !== undefined) return at < searchPath.indexOf(extensionSchema);
    if (definition !== undefined || at >= searchPath.indexOf("pg_catalog")) return false;
    hiding.add(routine);
    return true;
  };
  for (const routine of routines) {
    spend(20);
    const match = matchOf(routine, args.length, form);
    if (match === undefined) continue;
    const candidate = { definition: match, arguments: declaredNames(binding, match, args) };
    const known = candidates.get(keyOf(candidate));
    const rival = known?.definition?.routine.schema === routine.schema ? known.definition : undefined;
    if (rival?.isSpread === match.isSpread) rival.isAmbiguous = true;
    else if (known === undefined || rival?.isSpread === true || hides(routine, known))
      candidates.set(keyOf(candidate), candidate);
  }
  const actual = args.map(({ dataType }) => dataType);
  const choice = chooseCandidate([...candidates.values()], actual, binding.catalog.types);
  const match = choice.type === "found" ? choice.candidate.definition : undefined;
  if (choice.type === "ambiguous" || match?.isAmbiguous === true) {
    const noun = form.isCall === true ? "procedure" : "function";
    throw new SqlError("42725", `${noun} ${callText(names, args, form)} is not unique`, {
      hint: `Could not choose a best candidate ${noun}. You might need to add explicit type casts.`,
    });
  }
  if (match !== undefined && hiding.has(match.routine)) {
    // Existing indexes and views depend on the built-in function, so DDL rejects such a call in a new definition.
    if (binding.isStored || binding.context.authority === undefined) {
      if (binding.recorder !== undefined) binding.recorder.hidingRoutine = match.routine.name;
      return undefined;
    }
    binding.usesSession = true; // a query thread plans without an authority
  }
  return match;
}

/** Resolves the types of a call whose routine is known, with positional arguments. */
export const applyRoutine = (binding: Binding, routine: Routine, args: readonly Expression[]): ResolvedRoutine =>
  arranged(binding, { routine, positions: inputPositions(routine), isSpread: false }, args);

/** `f(integer, b => text)` */
export function callText(names: readonly string[], args: readonly Expression[], form: CallForm): string {
  const types = args.map(({ dataType }, i) => {
    const name = form.argumentNames?.[i];
    return name === undefined ? dataType.sqlName : `${name} => ${dataType.sqlName}`;
  });
  return `${names.join(".")}(${types.join(", ")})`;
}

const inputPositions = ({ parameters }: Routine): readonly number[] =>
  parameters.flatMap((parameter, i) => (isInput(parameter) ? [i] : []));

/** CALL also has an argument for each output parameter. */
function matchOf(routine: Routine, count: number, form: CallForm & { readonly isCall?: boolean }): Match | undefined {
  const { parameters } = routine;
  const expected = form.isCall === true ? [...parameters.keys()] : inputPositions(routine);
  const last = expected.at(-1) ?? 0;
  const names = form.argumentNames ?? [];
  const isVariadic = parameters[last]?.mode === "variadic" && form.isVariadic !== true;
  if (isVariadic && names.some((name) => name !== undefined)) return undefined;
  const isSpread = isVariadic && count >= expected.length;
  const positions = Array.from({ length: count }, (_, i) => {
    const name = names[i];
    if (name !== undefined) return expected.find((at) => parameters[at]?.name === name) ?? -1;
    return expected[i] ?? (isSpread ? last : -1);
  });
  if (positions.includes(-1) || (!isSpread && new Set(positions).size < count)) return undefined;
  const isComplete = expected.every((at) => positions.includes(at) || parameters[at]?.default !== undefined);
  return isComplete ? { routine, positions, isSpread } : undefined;
}

export const nameInSignature = (type: SqlType): string =>
  type.kind === "pseudo" ? type.name : signatureNameOf(type.oid);

function declaredNames(binding: Binding, match: Match, args: readonly Expression[]): readonly string[] {
  return match.positions.map((at, i) => {
    const { type: oid, mode } = match.routine.parameters[at] as RoutineParameter; // from `matchOf`
    const type = requireType(binding.catalog.types, oid);
    if (mode === "variadic" && match.isSpread) {
      if (type.element !== undefined) return nameInSignature(type.element);
      return type.name === "anyarray" ? "anyelement" : "anycompatible";
    }
    return type.kind === "composite" && args[i]?.dataType.oid === RECORD_TYPE ? "record" : nameInSignature(type);
  });
}

function arranged(binding: Binding, match: Match, args: readonly Expression[]): ResolvedRoutine {
  const { routine, positions, isSpread } = match;
  const { types } = binding.catalog;
  binding.requireInlinedUsage(binding.catalog.schemaOf(routine.schema)?.name);
  (binding.context.authority ?? binding.context.routineAuthority)?.require(routine, "X", routine.routineKind);
  binding.recordObject(routine.oid);
  binding.resolvesNames = true; // the routine may have been replaced, also if the statement reads no table
  const declared = routine.parameters.map(({ type }) => requireType(types, type));
  const omitted = inputPositions(routine).filter((at) => !positions.includes(at));
  const all = [...args, ...omitted.map((at) => boundDefault(binding, routine.parameters[at]))];
  const names = [...declaredNames(binding, match, args), ...omitted.map((at) => declared[at]?.name ?? "")];
  const actual = all.map((arg) => argumentType(binding, arg));
  const generics = matchGenerics(names, actual, types);
  if (generics === undefined) throw new SqlError("42804", "arguments declared polymorphic are not all alike");
  const resolve = (type: SqlType): SqlType =>
    isPolymorphic(type.name) ? actualType(type.name, generics, types) : type;
  const given = (at: number): readonly Expression[] =>
    all.filter((_, i) => (positions[i] ?? omitted[i - args.length]) === at);
  const collation = mergedCollation(binding, args);
  const parameterTypes = declared.map((type) => parameterType(resolve(type), collation));
  const converted = inputPositions(routine).map((at): Expression => {
    const dataType = parameterTypes[at] as SqlType; // one for each parameter
    const isArray = isSpread && routine.parameters[at]?.mode === "variadic";
    const items = given(at).map((arg) => convert(binding, arg, (isArray ? dataType.element : undefined) ?? dataType));
    return isArray ? { type: "array", args: items, isNested: false, dataType, typmod: -1 } : (items[0] as Expression);
  });
  const call = { routine, parameterTypes, resultType: resolve(requireType(types, routine.resultType)) };
  return { call: withOutputs(binding, call), args: converted, positions };
}

/** Several output parameters, or any of a procedure, are the fields of the result. */
export function withOutputs(binding: Binding, call: RoutineCall): RoutineCall {
  const { routine, parameterTypes, resultType } = call;
  const outputs = routine.parameters.flatMap((parameter, at) => (isOutput(parameter) ? [{ ...parameter, at }] : []));
  if (resultType.oid !== RECORD_TYPE || outputs.length < (routine.routineKind === "procedure" ? 1 : 2)) return call;
  const fields = outputs.map(({ name, at }, i) => ({
    name: name === "" ? `column${i + 1}` : name,
    // There is a type for each parameter. A field does not have the collation of the arguments.
    type: requireType(binding.catalog.types, (parameterTypes[at] as SqlType).oid),
    typmod: -1,
  }));
  return { ...call, resultType: recordOf(binding, fields) };
}

function convert(binding: Binding, arg: Expression, to: SqlType): Expression {
  if (to.oid === RECORD_TYPE && arg.dataType.representation === "record") return arg;
  const converted = coerce(binding, arg, to, { context: "assignment" });
  if (converted !== undefined) return converted;
  throw new SqlError("42846", `cannot cast type ${arg.dataType.sqlName} to ${to.sqlName}`);
}

function boundDefault(binding: Binding, parameter: RoutineParameter | undefined): Expression {
  const stored = parameter?.default ?? { sql: "NULL", searchPath: [] };
  const { node, text } = parseStored(stored.sql);
  const scope = new NameScope(undefined);
  scope.clause = "DEFAULT expressions";
  return binding.within(text, stored, () => {
    const e = binding.binders.expression(binding, scope, node);
    // The value of a literal is in the bindings of this text.
    const type = binding.catalog.types.byOid(parameter?.type ?? 0);
    return type === undefined || type.kind === "pseudo" || !isUnknownType(e.dataType) ? e : convert(binding, e, type);
  });
}
