/**
 * Functions that implement an operator or a binary format in PostgreSQL. Applications name them in CREATE AGGREGATE,
 * as in `SFUNC = textcat`, and to get the bytes of a value, as in `uuid_send(gen_random_uuid())`.
 */
import type { SqlValue } from "../values/sql-value.ts";
import { type FunctionDefinition, generic } from "./define-function.ts";

const comparisons = { "=": "eq", "<>": "ne", "<": "lt", "<=": "le", ">": "gt", ">=": "ge" };
const arithmetic = { "+": "pl", "-": "mi", "*": "mul", "/": "div" };

/** By the type of both operands: the prefix of the function name, and its suffix for each operator. */
const names: ReadonlyMap<string, readonly [prefix: string, suffixes: Readonly<Record<string, string>>]> = new Map([
  ["bool", ["bool", { "=": "eq", "<>": "ne" }]],
  ["int4", ["int4", { ...comparisons, ...arithmetic }]],
  ["int8", ["int8", { ...comparisons, ...arithmetic }]],
  ["float8", ["float8", arithmetic]],
  ["numeric", ["numeric_", { ...arithmetic, "+": "add", "-": "sub" }]],
  ["text", ["text", { "=": "eq", "<>": "ne", "||": "cat" }]],
  ["interval", ["interval_", { "+": "pl", "-": "mi" }]],
  ["jsonb", ["jsonb_", { "||": "concat", "@>": "contains", "<@": "contained" }]],
] as const);

/** `common`: the definitions that include the operators. */
export function operatorFunctions(common: readonly FunctionDefinition[]): readonly FunctionDefinition[] {
  const existing = new Set(common.map(({ name }) => name));
  return common.flatMap((definition) => {
    const [left = "", right] = definition.arguments;
    const [prefix, suffixes] = (left === right ? names.get(left) : undefined) ?? [];
    const suffix = /^\w/.test(definition.name) ? undefined : suffixes?.[definition.name];
    const name = `${prefix}${suffix}`;
    return suffix === undefined || existing.has(name) ? [] : [{ ...definition, name }];
  });
}

const extreme = (name: string, type: string, sign: 1 | -1): FunctionDefinition =>
  generic(
    `${name}(${type}, ${type}) ${type}`,
    ({ resultType }) =>
      (_, a: SqlValue, b: SqlValue) =>
        sign * resultType.compare(a, b) > 0 ? a : b,
  );

const send = (name: string, type: string): FunctionDefinition =>
  generic(
    `${name}(${type}) bytea`,
    ({ typeOf }) =>
      (environment, value: SqlValue) =>
        typeOf(0).binaryOf(value, environment),
    { volatility: type === "text" ? "stable" : "immutable" },
  );

export const supportFunctions = (): readonly FunctionDefinition[] => [
  ...["int4", "int8"].flatMap((type) => [extreme(`${type}larger`, type, 1), extreme(`${type}smaller`, type, -1)]),
  ...["bool", "int2", "int4", "int8", "float4", "float8", "text"].map((type) => send(`${type}send`, type)),
  ...["uuid", "date", "timestamp", "timestamptz"].map((type) => send(`${type}_send`, type)),
];
