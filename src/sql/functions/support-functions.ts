/**
 * Functions that implement an operator or a format in PostgreSQL. Applications name them in CREATE AGGREGATE,
 * as in `SFUNC = textcat`, and to convert a value, as in `uuid_send(gen_random_uuid())` or `uuid_in(md5(x)::cstring)`.
 */
import { notSupported } from "../sql-error.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { type FunctionDefinition, generic, stable } from "./define-function.ts";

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

/** `list`: the prefixes of function names, such as `int4` or `uuid_`. `cash_:money` if the type has another name. */
const withTypes = (list: string): readonly (readonly [prefix: string, type: string])[] =>
  list.split(" ").map((item) => {
    const [prefix = "", type = prefix.replace(/_$/, "")] = item.split(":");
    return [prefix, type];
  });

const ORDERED =
  "int2 int4 int8 float4 float8 numeric_ oid cash:money text_ bpchar_ date_ time_ timetz_ timestamp_ timestamptz_ " +
  "interval_ network_:inet pg_lsn_ xid8_ array_:anyarray enum_:anyenum";
/** Their input functions take only the text. */
const UNMODIFIED =
  "bool bytea int2 int4 int8 float4 float8 text oid xid xid8 uuid_ date_ json_ jsonb_ jsonpath_ inet_ " +
  "cidr_ macaddr_ macaddr8_ cash_:money pg_lsn_ tsvector tsquery regclass regtype regproc regprocedure regrole " +
  "regnamespace";
const MODIFIED = "numeric_ bpchar varchar bit_ varbit_ time_ timetz_ timestamp_ timestamptz_ interval_";
/** The text of these types depends on settings or on the catalog. */
const STABLE_TEXT = /^(date|time|interval|money|reg)/;
/** The binary format of these has the client's encoding. */
const STABLE_BINARY = /^(text|bpchar|varchar)$/;

function formatFunctions([prefix, type]: readonly [string, string], modifiers = ""): readonly FunctionDefinition[] {
  const ofText = STABLE_TEXT.test(type) ? stable : { readsSettings: true };
  return [
    generic(
      `${prefix}in(cstring${modifiers}) ${type}`,
      ({ resultType }) =>
        (environment, text: string, _element, typmod) => {
          if (Number(typmod) >= 0) throw notSupported(`${prefix}in with a type modifier other than -1`);
          return resultType.parse(text, -1, environment);
        },
      ofText,
    ),
    generic(
      `${prefix}out(${type}) cstring`,
      ({ typeOf }) =>
        (environment, value: SqlValue) =>
          typeOf(0).textOf(value, environment),
      ofText,
    ),
    generic(
      `${prefix}send(${type}) bytea`,
      ({ typeOf }) =>
        (environment, value: SqlValue) =>
          typeOf(0).binaryOf(value, environment),
      STABLE_BINARY.test(type) ? stable : {},
    ),
  ];
}

export const supportFunctions = (): readonly FunctionDefinition[] => [
  ...withTypes(ORDERED).flatMap(([prefix, type]) => [
    extreme(`${prefix}larger`, type, 1),
    extreme(`${prefix}smaller`, type, -1),
  ]),
  ...withTypes(UNMODIFIED).flatMap((item) => formatFunctions(item)),
  ...withTypes(MODIFIED).flatMap((item) => formatFunctions(item, ", oid, int4")),
];
