/** Resolves calls for the binder, among the built-ins in `functions/` and the session functions. */

import type { Node } from "@pgsql/types";
import { hasQualifier } from "../../catalog/bindings.ts";
import { findCast } from "../../functions/casts.ts";
import type { FunctionDefinition } from "../../functions/define-function.ts";
import { functionsNamed, operatorsNamed } from "../../functions/function-catalog.ts";
import {
  type CallForm,
  candidateOf,
  kindOfFunction,
  type ResolvedFunction,
  resolveFunction,
  resolveOperator,
} from "../../functions/function-resolution.ts";
import { constructorsOf } from "../../functions/range-functions.ts";
import type { ResolvedCall } from "../../functions/resolved-call.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { namesOf } from "../../syntax/node-tag.ts";
import { isRangeType } from "../../values/range-types.ts";
import { isUnknownType, type SqlType } from "../../values/sql-type.ts";
import { signatureNameOf } from "../../values/type-registry.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { spend } from "../bound/planning-steps.ts";
import type { SessionFunction } from "../query-plan.ts";
import { ALTHING_SCHEMA, findAlthingFunction } from "./althing-calls.ts";
import type { Binding } from "./binding.ts";
import { isPostgresCall, isPostgresFunction } from "./postgres-builtins.ts";
import { extensionsFor, lookUp } from "./stored-names.ts";

export type FoundRoutine =
  | ResolvedFunction
  | { readonly type: "session"; readonly call: SessionFunction }
  | { readonly type: "missing"; readonly error: SqlError };

/** The functions or operators of this name in `schema`, or without one, on the search path. */
function visibleDefinitions(
  binding: Binding,
  schema: string | undefined,
  name: string,
  builtins: readonly FunctionDefinition[],
): readonly FunctionDefinition[] {
  const range = rangeNamed(binding, schema, name);
  const own = isUserSchema(binding, schema) ? [] : builtins;
  const system = range !== undefined && isRangeType(range) ? [...own, ...constructorsOf(range)] : own;
  const extensions = extensionsFor(binding, schema);
  return extensions.length === 0 ? system : [...system, ...extensions.flatMap(({ contents }) => contents.named(name))];
}

/** A user-defined range or multirange type has constructors with its name. */
function rangeNamed(binding: Binding, schema: string | undefined, name: string): SqlType | undefined {
  const { catalog, searchPath } = binding;
  const byOid = (oid: number | undefined): SqlType | undefined => {
    const type = oid === undefined ? undefined : catalog.types.byOid(oid);
    return type !== undefined && isRangeType(type) ? type : undefined;
  };
  const byName = () => byOid(catalog.userType(name, schema === undefined ? searchPath : [schema])?.oid);
  return lookUp(binding, ["range", name, schema], byName, byOid);
}

/** The signatures with which user-defined functions of this name compete. */
export function builtinCandidates(
  binding: Binding,
  names: readonly string[],
  count: number,
  form: CallForm,
): readonly { readonly arguments: readonly string[]; readonly definition?: FunctionDefinition }[] {
  const [name = "", schema] = names.toReversed();
  const session = isUserSchema(binding, schema) ? [] : (binding.context.sessionFunctions?.get(name) ?? []);
  // `definedSet` binds these functions, which have no definition.
  const json = count === 1 && !isUserSchema(binding, schema) ? /^(jsonb?)_to_record(set)?$/.exec(name)?.[1] : undefined;
  return [
    ...(json === undefined ? [] : [{ arguments: [json] }]),
    ...session
      .filter((it) => it.isNewer !== true)
      .filter(({ argumentTypes, extension }) => argumentTypes.length === count && extension === undefined)
      .map(({ argumentTypes }) => ({ arguments: argumentTypes.map(({ oid }) => signatureNameOf(oid)) })),
    ...visibleDefinitions(binding, schema, name, functionsNamed(name))
      .filter((it) => it.isNewer !== true) // newer-functions/yield-to-routines
      .flatMap((it) => candidateOf(it, count, form)),
  ];
}

/** With bindings, the schema may have another name by now. */
const isUserSchema = ({ catalog, bindings }: Binding, schema: string | undefined): boolean =>
  schema !== undefined &&
  (bindings === undefined
    ? catalog.schema(schema) !== undefined
    : schema !== "pg_catalog" && hasQualifier(bindings, schema));

/** `public.=` for `OPERATOR(public.=)`. No operator contains a period. */
export const qualifiedOperator = (names: readonly Node[] | undefined): string => namesOf(names).slice(-2).join(".");

export function splitOperator(qualifiedName: string): { readonly name: string; readonly schema: string | undefined } {
  const period = qualifiedName.lastIndexOf(".");
  return { name: qualifiedName.slice(period + 1), schema: period < 0 ? undefined : qualifiedName.slice(0, period) };
}

/** The built-in operators and those of extensions. */
export const operatorDefinitions = (
  binding: Binding,
  schema: string | undefined,
  name: string,
): readonly FunctionDefinition[] => visibleDefinitions(binding, schema, name, operatorsNamed(name));

/** `qualifiedName` may be a result of `qualifiedOperator`. */
export function findOperator(
  binding: Binding,
  qualifiedName: string,
  left: Expression | undefined,
  right: Expression,
): ResolvedCall {
  spend(30);
  const { types } = binding.catalog;
  const { name, schema } = splitOperator(qualifiedName);
  const definitions = operatorDefinitions(binding, schema, name);
  try {
    const call = resolveOperator(name, left?.dataType, right.dataType, types, definitions);
    if (call.oid !== undefined) binding.recordObject(call.oid);
    return call;
  } catch (error) {
    const operands = left === undefined ? [right.dataType] : [left.dataType, right.dataType];
    const isMissing = error instanceof SqlError && error.sqlState === "42883";
    if (!isMissing || isUserSchema(binding, schema) || !isPostgresCall("operators", name, operands, types)) throw error;
    const prefix = left === undefined ? "" : `${left.dataType.sqlName} `;
    throw notSupported(`operator ${prefix}${name} ${right.dataType.sqlName}`);
  }
}

/** Functions that read the catalog at run time, and do not verify its version themselves. */
const NAME_LOOKUPS = /^to_reg|^(format_type|pg_get_serial_sequence|current_schemas?)$/;

/** A session function takes precedence over a built-in function of the same name. */
export function findFunction(
  binding: Binding,
  names: readonly string[],
  args: readonly Expression[],
  form: CallForm,
): FoundRoutine {
  spend(50);
  const name = names.at(-1) ?? "";
  if (NAME_LOOKUPS.test(name)) binding.resolvesNames = true;
  const schema = names.at(-2);
  const own = schema === ALTHING_SCHEMA ? findAlthingFunction(binding, name, args, form) : undefined;
  if (own !== undefined) return { type: "session", call: own };
  const extensions = extensionsFor(binding, schema);
  const isVisible = (extension: string | undefined): boolean =>
    extension === undefined ? !isUserSchema(binding, schema) : extensions.some((it) => it.object.name === extension);
  const acceptsArguments = ({ argumentTypes, extension }: SessionFunction): boolean =>
    isVisible(extension) &&
    argumentTypes.length === args.length &&
    argumentTypes.every((type, i) => {
      const { dataType } = args[i] as Expression; // the lengths are equal
      return dataType.oid === type.oid || isUnknownType(dataType) || findCast(dataType, type, "implicit") !== undefined;
    });
  const call = binding.context.sessionFunctions?.get(name)?.find(acceptsArguments);
  if (call !== undefined) {
    binding.usesSession = true;
    binding.hasSideEffects ||= call.hasSideEffects === true;
    binding.readsSequence ||= call.readsSequence === true;
    const owner = extensions.find(({ object }) => object.name === call.extension);
    if (owner !== undefined) binding.recordObject(owner.contents.named(name)[0]?.oid ?? owner.object.oid);
    return { type: "session", call };
  }
  const types = args.map(({ dataType }) => dataType);
  try {
    const definitions = visibleDefinitions(binding, schema, name, functionsNamed(name));
    const found = resolveFunction(name, types, binding.catalog.types, { ...form, schema, definitions });
    if (found.call.oid !== undefined) binding.recordObject(found.call.oid);
    const made = found.type === "scalar" && isRangeType(found.call.resultType) ? found.call.resultType : undefined;
    if (made !== undefined && made.oid === rangeNamed(binding, schema, name)?.oid) binding.recordObject(made.oid);
    return found;
  } catch (error) {
    if (!(error instanceof SqlError) || (error.sqlState !== "42883" && error.sqlState !== "0A000")) throw error;
    // The name of a type with one argument is a cast: `date(x)`.
    const isCast = args.length === 1 && binding.catalog.types.byName(name) !== undefined;
    const isKnown =
      isCast || kindOfFunction(name) !== undefined || binding.context.sessionFunctions?.has(name) === true;
    const isBuiltin =
      isVisible(undefined) &&
      (isKnown ? isPostgresCall("functions", name, types, binding.catalog.types) : isPostgresFunction(name));
    if (!isBuiltin && !extensions.some(({ contents }) => contents.unsupported.includes(name)))
      return { type: "missing", error };
    return {
      type: "missing",
      error: notSupported(`function ${name}(${types.map(({ sqlName }) => sqlName).join(", ")})`),
    };
  }
}
