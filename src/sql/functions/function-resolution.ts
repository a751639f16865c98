/**
 * Resolves a call to a function or operator. The errors match PostgreSQL's; the caller adds the position.
 *
 *     const { call } = resolveFunction("abs", [int4], types);     evaluate: call.evaluate(environment, -1)
 *     resolveOperator("+", int4, int8, types)                      int4 + int8 has its own code, so nothing is cast
 *     resolveOperator("-", undefined, int4, types)                 a prefix operator
 */

import { SqlError } from "../sql-error.ts";
import { isUnknownType, type SqlType, type SqlTypes } from "../values/sql-type.ts";
import { SqlArray, type SqlValue } from "../values/sql-value.ts";
import { findCast } from "./casts.ts";
import { chooseCandidate, type OverloadCandidate } from "./choose-candidate.ts";
import { actualType, type Generics, matchGenerics } from "./common-type.ts";
import type { CallTypes, FunctionDefinition } from "./define-function.ts";
import { functionsNamed, operatorsNamed } from "./function-catalog.ts";
import { meteredAggregate, meteredCall, meteredRows } from "./metered-calls.ts";
import type {
  CallOrigin,
  Evaluate,
  OutputColumn,
  ResolvedAggregate,
  ResolvedCall,
  ResolvedCast,
  ResolvedSetCall,
  ResolvedWindowCall,
} from "./resolved-call.ts";

export type ResolvedFunction =
  | { readonly type: "scalar"; readonly call: ResolvedCall }
  | { readonly type: "set"; readonly call: ResolvedSetCall }
  | { readonly type: "aggregate"; readonly call: ResolvedAggregate }
  | { readonly type: "window"; readonly call: ResolvedWindowCall };

export interface CallForm {
  /** For `f(a, name => b)`: the name of each argument, undefined for those without one. */
  readonly argumentNames?: readonly (string | undefined)[];
  /** `f(VARIADIC array)`. */
  readonly isVariadic?: boolean;
  /** The schema that the call names, for errors. */
  readonly schema?: string | undefined;
  /** The visible functions of this name, in the order of the search path. Default: the built-in ones. */
  readonly definitions?: readonly FunctionDefinition[];
}

/** Returns undefined if no function has this name. It may still be a session or catalog function. */
export function kindOfFunction(name: string): ResolvedFunction["type"] | undefined {
  return functionsNamed(name)[0]?.type;
}

export function resolveOperator(
  name: string,
  left: SqlType | undefined,
  right: SqlType,
  types: SqlTypes,
  definitions: readonly FunctionDefinition[] = operatorsNamed(name === "!=" ? "<>" : name),
): ResolvedCall {
  const actual = left === undefined ? [right] : [left, right];
  const candidates = definitions
    .filter((definition) => definition.arguments.length === actual.length)
    .map((definition) => ({ definition, arguments: definition.arguments }));
  // An untyped literal takes the type of the other operand, if such an operator exists.
  const assumed =
    left !== undefined && isUnknownType(left) !== isUnknownType(right)
      ? actual.map(() => (isUnknownType(left) ? right : left))
      : actual;
  const direct = candidates.find((candidate) =>
    candidate.arguments.every((type, i) => types.byName(type)?.oid === (assumed[i]?.base ?? assumed[i])?.oid),
  );
  const choice =
    direct === undefined ? chooseCandidate(candidates, actual, types) : { type: "found" as const, candidate: direct };
  if (choice.type === "found") {
    const resolved = finish(choice.candidate, actual, types, {}, { name, isOperator: true, types: actual });
    if (resolved.type === "scalar") return resolved.call;
  }
  if (choice.type === "ambiguous") throw ambiguousOperator(name, actual);
  const hint =
    left === undefined
      ? "No operator matches the given name and argument type. You might need to add an explicit type cast."
      : "No operator matches the given name and argument types. You might need to add explicit type casts.";
  throw new SqlError("42883", `operator does not exist: ${operatorText(name, actual)}`, { hint });
}

/** `integer + text`, `- text` */
export const operatorText = (name: string, operands: readonly SqlType[]): string =>
  operands
    .map(({ sqlName }) => sqlName)
    .toSpliced(-1, 0, name)
    .join(" ");

export const ambiguousOperator = (name: string, operands: readonly SqlType[]): SqlError =>
  new SqlError("42725", `operator is not unique: ${operatorText(name, operands)}`, {
    hint: "Could not choose a best candidate operator. You might need to add explicit type casts.",
  });

export function resolveFunction(
  name: string,
  actual: readonly SqlType[],
  types: SqlTypes,
  form: CallForm = {},
): ResolvedFunction {
  const { definitions = functionsNamed(name) } = form;
  const candidates = definitions.flatMap((definition) => candidateOf(definition, actual.length, form));
  const choice = chooseCandidate(candidates, actual, types);
  if (choice.type === "found") {
    const origin = form.isVariadic === true || hasNames(form) ? undefined : { name, isOperator: false, types: actual };
    return finish(choice.candidate, actual, types, form, origin);
  }
  const conversion = castCall(name, actual, types);
  if (conversion !== undefined) return { type: "scalar", call: conversion };
  const qualified = form.schema === undefined ? name : `${form.schema}.${name}`;
  const written = actual.map(({ sqlName }, i) => [form.argumentNames?.[i] ?? [], sqlName].flat().join(" => "));
  const text = `${qualified}(${written.join(", ")})`;
  if (choice.type === "ambiguous") {
    throw new SqlError("42725", `function ${text} is not unique`, {
      hint: "Could not choose a best candidate function. You might need to add explicit type casts.",
    });
  }
  throw new SqlError("42883", `function ${text} does not exist`, {
    hint: "No function matches the given name and argument types. You might need to add explicit type casts.",
  });
}

const hasNames = ({ argumentNames = [] }: CallForm): boolean => argumentNames.some((name) => name !== undefined);

/** Returns no candidate if the definition does not accept this number of arguments, or these names. */
export function candidateOf(
  definition: FunctionDefinition,
  count: number,
  { argumentNames, isVariadic = false }: CallForm,
): readonly OverloadCandidate<FunctionDefinition>[] {
  const declared = definition.arguments;
  if (argumentNames?.some((name) => name !== undefined) === true) {
    const positions = positionsOf(definition, argumentNames);
    return positions === undefined
      ? []
      : [{ definition, arguments: positions.map((position) => declared[position] ?? "") }];
  }
  if (isVariadic) {
    if (!definition.isVariadic || count !== declared.length) return [];
    const last = declared.at(-1) ?? "";
    return [{ definition, arguments: [...declared.slice(0, -1), last === "any" ? "anyarray" : `${last}[]`] }];
  }
  if (definition.isVariadic) {
    if (count < declared.length) return [];
    const repeated = Array.from({ length: count - declared.length }, () => declared.at(-1) ?? "");
    return [{ definition, arguments: [...declared, ...repeated] }];
  }
  if (count > declared.length || count < declared.length - definition.optionalCount) return [];
  return [{ definition, arguments: declared.slice(0, count) }];
}

/** The position of each call argument in the definition. Undefined if a name is wrong or an argument is missing. */
function positionsOf(
  definition: FunctionDefinition,
  argumentNames: readonly (string | undefined)[],
): readonly number[] | undefined {
  const positions = argumentNames.map((name, i) => (name === undefined ? i : definition.argumentNames.indexOf(name)));
  const required = definition.arguments.length - definition.optionalCount;
  const isComplete = Array.from({ length: required }, (_, i) => i).every((i) => positions.includes(i));
  return isComplete && !positions.includes(-1) && new Set(positions).size === positions.length ? positions : undefined;
}

/** A type name called as a function is a cast: `text(1)`, `int8('5')`. */
function castCall(name: string, actual: readonly SqlType[], types: SqlTypes): ResolvedCall | undefined {
  const [from] = actual;
  const to = types.byName(name);
  if (from === undefined || actual.length !== 1 || to === undefined || to.kind === "pseudo") return undefined;
  const cast = findCast(from, to, "explicit");
  if (cast === undefined) return undefined;
  return {
    name,
    casts: [undefined],
    argumentTypes: actual,
    resultType: to,
    isStrict: true,
    volatility: cast.volatility,
    evaluate: (environment, value: SqlValue) => cast.convert(environment, value, -1, true),
  };
}

const noGenerics: Generics = { element: undefined, compatible: undefined };

function finish(
  { definition, arguments: declared }: OverloadCandidate<FunctionDefinition>,
  actual: readonly SqlType[],
  types: SqlTypes,
  form: CallForm,
  origin: CallOrigin | undefined,
): ResolvedFunction {
  const generics = matchGenerics(declared, actual, types) ?? noGenerics;
  const text = types.byName("text");
  const argumentTypes = declared.map((name, i) => {
    const argumentType = actual[i] as SqlType; // the candidate has the same arity
    if (name === "any") return isUnknownType(argumentType) && text !== undefined ? text : argumentType;
    if (name === "record") return (isUnknownType(argumentType) ? types.byName(name) : undefined) ?? argumentType;
    return actualType(name, generics, types);
  });
  const resultType = actualType(definition.result, generics, types);
  const casts = argumentTypes.map((to, i): ResolvedCast | undefined => {
    const from = actual[i] as SqlType;
    return from.oid === to.oid ? undefined : findCast(from, to, "implicit");
  });
  const { oid, name, isStrict, volatility, isLinear, readsSettings } = definition;
  if (definition.isNewer === true) origin = undefined; // the node of a tablet may lack it
  if (oid !== undefined) origin &&= { ...origin, oid };
  const takesAny = declared.map((type) => type === "any");
  const order = hasNames(form) ? positionsOf(definition, form.argumentNames ?? []) : undefined;
  const isReordered = order?.some((position, i) => position !== i) === true;
  const passing = form.isVariadic === true ? "variadic" : isReordered ? order.join() : undefined;
  const info = {
    oid,
    name,
    casts,
    argumentTypes,
    takesAny,
    resultType,
    isStrict,
    volatility,
    isLinear,
    readsSettings,
    isNewer: definition.isNewer,
    origin,
    passing,
  };
  const call: CallTypes = {
    types,
    resultType,
    typeOf: (index) => {
      const at = order === undefined ? index : order.indexOf(index);
      const type = argumentTypes[at] ?? argumentTypes.at(-1);
      return (form.isVariadic === true && index >= declared.length - 1 ? type?.element : type) ?? resultType;
    },
  };
  switch (definition.type) {
    case "scalar":
      return {
        type: "scalar",
        call: {
          ...info,
          evaluate: meteredCall(info, withArgumentOrder(name, definition.specialize(call), form, order)),
        },
      };
    case "set": {
      const own = definition.specialize(call);
      const rows = meteredRows(
        info,
        order === undefined ? own : (environment, ...args) => own(environment, ...reordered(args, order)),
      );
      const columns: readonly OutputColumn[] =
        definition.columns.length === 0
          ? [{ name, type: resultType }]
          : definition.columns.map((column) => ({ name: column.name, type: actualType(column.type, generics, types) }));
      return { type: "set", call: { ...info, columns, rows } };
    }
    case "aggregate": {
      const body = meteredAggregate(info, definition.specialize(call));
      return { type: "aggregate", call: { ...info, kind: "normal", ...body } };
    }
    case "window":
      return { type: "window", call: { ...info, evaluate: definition.specialize(call) } };
  }
}

/** Wraps `evaluate` to reorder named arguments, or to spread a VARIADIC array. */
function withArgumentOrder(
  name: string,
  evaluate: Evaluate,
  { isVariadic }: CallForm,
  order: readonly number[] | undefined,
): Evaluate {
  if (isVariadic === true) {
    return (environment, ...args) => {
      const last = args.at(-1);
      if (last === null && name !== "format") return null; // format() treats a null array as an empty one
      return evaluate(environment, ...args.slice(0, -1), ...(last instanceof SqlArray ? last.items : []));
    };
  }
  if (order === undefined) return evaluate;
  return (environment, ...args) => evaluate(environment, ...reordered(args, order));
}

function reordered(args: readonly SqlValue[], order: readonly number[]): readonly SqlValue[] {
  const sorted: SqlValue[] = [];
  for (const [i, position] of order.entries()) sorted[position] = args[i] as SqlValue; // one for each
  return sorted;
}
