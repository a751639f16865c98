/**
 * Helpers that define a function or operator from its PostgreSQL signature and its implementation.
 *
 *     fn("left(text, int4) text", (_, text: string, count: number) => …)
 *     fn("jsonb_set(jsonb, text[], jsonb, bool=) jsonb", …)        optional last argument, undefined if omitted
 *     fn("make_interval(years int4=, months int4=) interval", …)    named arguments: make_interval(months => 3)
 *     generic("array_length(anyarray, int4) int4", …)               instantiated for the types of a call
 *     setOf("json_each(json) key text, value json", …)              a set-returning function
 *     operator("int4 + int4 int4", …), operator("- int4 int4", …)
 *
 * Without options a function is strict (NULL in, NULL out) and immutable.
 */
import { assert } from "../../base/assert.ts";
import type { SqlType, SqlTypes } from "../values/sql-type.ts";
import type { Evaluate, ResolvedAggregate, ResolvedSetCall, ResolvedWindowCall, Volatility } from "./resolved-call.ts";

export interface Signature {
  /** Absent for the functions and operators of pg_catalog. */
  readonly oid?: number;
  readonly name: string;
  /** Type names. An operator with one argument is a prefix operator. */
  readonly arguments: readonly string[];
  readonly argumentNames: readonly (string | undefined)[];
  /** The number of optional trailing arguments. */
  readonly optionalCount: number;
  /** The last argument may be repeated any number of times. */
  readonly isVariadic: boolean;
  readonly result: string;
  /** For set-returning functions with named columns. */
  readonly columns: readonly { readonly name: string; readonly type: string }[];
  readonly isStrict: boolean;
  readonly volatility: Volatility;
  /** It needs one fast pass over its arguments (`metered-calls.ts`). */
  readonly isLinear?: boolean | undefined;
  /** As in `ResolvedCall`. */
  readonly readsSettings?: boolean | undefined;
  /** PostgreSQL 15 lacks it (`newer-functions.ts`), and so does a node of cluster version 2. */
  readonly isNewer?: boolean;
}

/** The types that a generic function is instantiated with. */
export interface CallTypes {
  readonly types: SqlTypes;
  /** The type of the argument at this position, including variadic arguments beyond the signature. */
  readonly typeOf: (index: number) => SqlType;
  readonly resultType: SqlType;
}

export type AggregateBody = Omit<
  ResolvedAggregate,
  "name" | "casts" | "argumentTypes" | "resultType" | "isStrict" | "kind"
> & {
  readonly kind?: ResolvedAggregate["kind"];
};

export type FunctionDefinition = Signature &
  (
    | { readonly type: "scalar"; readonly specialize: (call: CallTypes) => Evaluate }
    | { readonly type: "set"; readonly specialize: (call: CallTypes) => ResolvedSetCall["rows"] }
    | { readonly type: "aggregate"; readonly specialize: (call: CallTypes) => AggregateBody }
    | { readonly type: "window"; readonly specialize: (call: CallTypes) => ResolvedWindowCall["evaluate"] }
  );

export interface Options {
  readonly isStrict?: boolean;
  readonly volatility?: Volatility;
  readonly isLinear?: boolean;
  readonly readsSettings?: boolean;
}

export const lax: Options = { isStrict: false };
export const stable: Options = { volatility: "stable" };
export const laxStable: Options = { ...lax, ...stable };

function parseSignature(text: string, options: Options): Signature {
  const { isStrict = true, volatility = "immutable", isLinear, readsSettings } = options;
  const match = /^(\w+)\((.*?)\) (.+)$/.exec(text);
  assert(match !== null, "a signature", { text });
  const [, name = "", list = "", result = ""] = match;
  const parts = list === "" ? [] : list.split(", ");
  const isVariadic = parts.at(-1)?.startsWith("variadic ") ?? false;
  const fields = parts.map((part) => /^(?:variadic )?(?:(\w+) )?([\w"[\]]+)(=?)$/.exec(part) ?? []);
  const columns = result.includes(" ")
    ? result.split(", ").map((column) => {
        const [columnName = "", type = ""] = column.split(" ");
        return { name: columnName, type };
      })
    : [];
  return {
    name,
    arguments: fields.map(([, , type = ""]) => type),
    argumentNames: fields.map(([, argumentName]) => argumentName),
    optionalCount: fields.filter(([, , , optional]) => optional === "=").length,
    isVariadic,
    result: columns.length > 1 ? "record" : (columns[0]?.type ?? result),
    columns,
    isStrict,
    volatility,
    isLinear,
    readsSettings,
  };
}

export const fn = (signature: string, evaluate: Evaluate, options: Options = {}): FunctionDefinition => ({
  ...parseSignature(signature, options),
  type: "scalar",
  specialize: () => evaluate,
});

export const generic = (
  signature: string,
  specialize: (call: CallTypes) => Evaluate,
  options: Options = {},
): FunctionDefinition => ({ ...parseSignature(signature, options), type: "scalar", specialize });

export const setOf = (
  signature: string,
  specialize: (call: CallTypes) => ResolvedSetCall["rows"],
  options: Options = {},
): FunctionDefinition => ({ ...parseSignature(signature, options), type: "set", specialize });

export const aggregate = (
  signature: string,
  specialize: (call: CallTypes) => AggregateBody,
  options: Options = {},
): FunctionDefinition => ({ ...parseSignature(signature, options), type: "aggregate", specialize });

export const windowFn = (
  signature: string,
  specialize: (call: CallTypes) => ResolvedWindowCall["evaluate"],
): FunctionDefinition => ({ ...parseSignature(signature, lax), type: "window", specialize });

function parseOperator(text: string, options: Options): Signature {
  const parts = text.split(" ");
  const result = parts.pop() ?? "";
  const right = parts.pop() ?? "";
  const name = parts.pop() ?? "";
  return { ...parseSignature(`operator(${[...parts, right].join(", ")}) ${result}`, options), name };
}

export const operator = (signature: string, evaluate: Evaluate, options: Options = {}): FunctionDefinition => ({
  ...parseOperator(signature, options),
  type: "scalar",
  specialize: () => evaluate,
});

export const genericOperator = (
  signature: string,
  specialize: (call: CallTypes) => Evaluate,
  options: Options = {},
): FunctionDefinition => ({ ...parseOperator(signature, options), type: "scalar", specialize });
