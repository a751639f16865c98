/**
 * Casts: which conversions exist, in which contexts, and their implementations.
 * Source  PostgreSQL 15, pg_cast, and src/backend/parser/parse_coerce.c, find_coercion_pathway().
 */

import { SqlError } from "../sql-error.ts";
import { withoutPadding } from "../values/comparison.ts";
import {
  checkedOrInfinite,
  DATE_INFINITY,
  DATE_NEGATIVE_INFINITY,
  isFiniteTimestamp,
  joinTimestamp,
  splitTimestamp,
  TIMESTAMP_INFINITY,
  timestampOfDate,
} from "../values/date-time.ts";
import { instantOf, localOf } from "../values/date-types.ts";
import { nearestFloat4 } from "../values/float-text.ts";
import { infinityOf } from "../values/infinite-interval.ts";
import { parseJson } from "../values/json-parser.ts";
import { isNumber, jsonbText } from "../values/jsonb-text.ts";
import { INT_RANGES } from "../values/number-types.ts";
import { Numeric } from "../values/numeric.ts";
import { floatOfNumeric, integerOfNumeric, numericOf, numericOfFloat } from "../values/numeric-arithmetic.ts";
import { roundEven } from "../values/round-even.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { baseTypeOf, builtinNameOf, isUnknownType, type SqlType, type TypeCast } from "../values/sql-type.ts";
import { Interval, Jsonb, SqlArray, type SqlValue, TimeWithZone } from "../values/sql-value.ts";
import { nameOfText } from "../values/text-types.ts";
import { kindOfNode } from "./jsonb-updates.ts";
import { meteredCast } from "./metered-calls.ts";
import type { CastContext, ResolvedCast, Volatility } from "./resolved-call.ts";

/**
 * From pg_cast: i implicit, a assignment, e explicit. A trailing = marks a binary-compatible cast. The reg* types are
 * aliases of oid, and convert like it.
 */
const table = `
bool    bpchar:a int4:e text:a varchar:a
bpchar  char:a name:i text:i varchar:i
char    bpchar:a int4:e text:i varchar:a
date    timestamp:i timestamptz:i
float4  float8:i= int2:a int4:a int8:a numeric:a
float8  float4:a int2:a int4:a int8:a numeric:a
int2    float4:i= float8:i= int4:i= int8:i numeric:i oid:i reg:i
int4    bool:e char:e float4:i float8:i= int2:a int8:i numeric:i oid:i reg:i
int8    float4:i float8:i int2:a int4:a numeric:i oid:i reg:i
interval time:a
json    jsonb:a
jsonb   bool:e float4:e float8:e int2:e int4:e int8:e json:a numeric:e
name    bpchar:a text:i= varchar:a=
numeric float4:i float8:i int2:a int4:a int8:a
oid     int4:a int8:a reg:i=
reg     int4:a int8:a oid:i=
text    bpchar:i= char:a name:i regclass:i varchar:i=
time    interval:i timetz:i
timestamp date:a time:a timestamptz:i
timestamptz date:a time:a timestamp:a timetz:a
timetz  time:a
varchar bpchar:i= char:a name:i regclass:i text:i=`;

interface Entry {
  readonly context: CastContext;
  readonly isRelabel: boolean;
}

const contexts = { i: "implicit", a: "assignment", e: "explicit" } as const;
const rank = { implicit: 0, assignment: 1, explicit: 2 } as const;

const entries = new Map<string, Entry>(
  table
    .trim()
    .split("\n")
    .flatMap((line) => {
      const [from = "", ...targets] = line.split(/ +/);
      return targets.map((target): [string, Entry] => {
        const [to = "", code = "i"] = target.split(":");
        const context = contexts[code.charAt(0) as keyof typeof contexts];
        return [`${from} ${to}`, { context, isRelabel: code.endsWith("=") }];
      });
    }),
);

const familyOf = (type: SqlType): string =>
  type.name.startsWith("reg") && type.schema === "pg_catalog" && type.representation === "integer" ? "reg" : type.name;

function entryOf(from: SqlType, to: SqlType): Entry | undefined {
  if (from.schema !== "pg_catalog" || to.schema !== "pg_catalog") return undefined;
  const [left, right] = [familyOf(from), familyOf(to)];
  if (left === "reg" && right === "reg") {
    const isPair = from.name.startsWith(to.name) || to.name.startsWith(from.name); // regproc and regprocedure
    return isPair ? { context: "implicit", isRelabel: true } : undefined;
  }
  return entries.get(`${left} ${to.name}`) ?? entries.get(`${left} ${right}`);
}

type Convert = ResolvedCast["convert"];

/** Types whose output, or input, depends on no setting, so an index may use the cast: `(data ->> 'id')::int`. */
const immutableOutputs = /^(bool|int[248]|numeric|oid|uuid|jsonb?|time|timetz)$/;
const immutableInputs = /^(bool|int[248]|numeric|oid|uuid|jsonb?|float[48]|bytea)$/;

function volatilityOfText({ schema, name, codec, hasStableText }: SqlType, immutable: RegExp): Volatility {
  if (codec !== undefined) return hasStableText === true ? "stable" : "immutable";
  return schema === "pg_catalog" && immutable.test(name) ? "immutable" : "stable";
}

function declaredCast(from: SqlType, to: SqlType): TypeCast | undefined {
  const matches = (cast: TypeCast): boolean => cast.from === from.oid && cast.to === to.oid;
  return from.casts?.find(matches) ?? to.casts?.find(matches);
}

const declaredConversion =
  (declared: TypeCast, to: SqlType): Convert =>
  (environment, value, typmod, isExplicit) => {
    const converted = declared.convert === undefined ? value : declared.convert(environment, value, typmod, isExplicit);
    return typmod < 0 || converted === null ? converted : to.coerce(converted, typmod, isExplicit);
  };

const isString = (type: SqlType): boolean => type.category === "S";

/**
 * Returns undefined if there is no cast in this context. `implicit` allows the fewest casts, `explicit` all. An untyped
 * literal converts to any type. For two equal types, the cast only applies the typmod.
 */
export function findCast(from: SqlType, to: SqlType, context: CastContext): ResolvedCast | undefined {
  const cast = (
    castContext: CastContext,
    convert: Convert,
    isRelabel = false,
    volatility: Volatility = "immutable",
  ): ResolvedCast | undefined =>
    rank[castContext] <= rank[context]
      ? { from, to, context: castContext, volatility, isRelabel, convert: meteredCast(from, to, convert) }
      : undefined;
  const applyTypmod: Convert = (_, value, typmod, isExplicit) =>
    typmod < 0 ? value : to.coerce(value, typmod, isExplicit);
  if (from.oid === to.oid) return cast("implicit", applyTypmod, true);
  if (from.base !== undefined || to.base !== undefined) return domainCast(from, to, context);
  if (isUnknownType(from)) {
    return cast("implicit", (environment, value, typmod, isExplicit) => {
      const parsed = to.parse(value as string, to.name === "interval" ? typmod : -1, environment); // literals are text
      return typmod < 0 ? parsed : to.coerce(parsed, typmod, isExplicit);
    });
  }
  const declared = declaredCast(from, to);
  if (declared !== undefined)
    return cast(declared.context, declaredConversion(declared, to), declared.convert === undefined);
  const entry = entryOf(from, to);
  if (entry !== undefined) {
    if (entry.isRelabel) return cast(entry.context, applyTypmod, true);
    const convert = conversion(from, to);
    const volatility = isStable(from, to) ? "stable" : "immutable";
    return cast(
      entry.context,
      (environment, value, typmod, isExplicit) => {
        const converted = convert(environment, value);
        return typmod < 0 || converted === null ? converted : to.coerce(converted, typmod, isExplicit);
      },
      false,
      volatility,
    );
  }
  // No array converts to `oidvector` or `int2vector`, which are base types.
  if (from.element !== undefined && to.element !== undefined && to.kind !== "base")
    return arrayCast(from.element, to.element, cast, context);
  if (from.kind === "pseudo" && !["record", "void"].includes(builtinNameOf(from))) return undefined;
  // I/O conversion: every type converts to and from text.
  const viaText: Convert = (environment, value, typmod, isExplicit) => {
    const parsed = to.parse(from.textOf(value, environment), -1, environment);
    return typmod < 0 ? parsed : to.coerce(parsed, typmod, isExplicit);
  };
  if (isString(to)) return cast("assignment", viaText, false, volatilityOfText(from, immutableOutputs));
  if (isString(from)) return cast("explicit", viaText, false, volatilityOfText(to, immutableInputs));
  return undefined;
}

/** The cast between the base types. The binder adds the constraints (domain/checked-on-entry). */
function domainCast(from: SqlType, to: SqlType, context: CastContext): ResolvedCast | undefined {
  const cast = findCast(baseTypeOf(from), baseTypeOf(to), context);
  const { baseTypmod = -1 } = to;
  if (cast === undefined || baseTypmod < 0) return cast;
  const convert: Convert = (environment, value, _, isExplicit) =>
    cast.convert(environment, value, baseTypmod, isExplicit);
  return { ...cast, isRelabel: false, convert };
}

/** Whether pg_cast has a row for the two types. Other casts go through text or are those of array items. */
export const hasCastEntry = (from: SqlType, to: SqlType): boolean =>
  from.oid !== to.oid && (declaredCast(from, to) ?? entryOf(from, to)) !== undefined;

function arrayCast(
  from: SqlType,
  to: SqlType,
  cast: (
    castContext: CastContext,
    convert: Convert,
    isRelabel?: boolean,
    volatility?: Volatility,
  ) => ResolvedCast | undefined,
  context: CastContext,
): ResolvedCast | undefined {
  const inner = findCast(from, to, context);
  if (inner === undefined) return undefined;
  const convert: Convert = (environment, value, typmod, isExplicit) => {
    const { items, lengths, lowerBounds } = value as SqlArray; // both types are arrays
    const converted = items.map((item) =>
      item === null ? null : inner.convert(environment, item, typmod, isExplicit),
    );
    return new SqlArray(converted, lengths, lowerBounds);
  };
  return cast(inner.context, convert, inner.isRelabel, inner.volatility);
}

const isStable = (from: SqlType, to: SqlType): boolean =>
  from.name === "timestamptz" || to.name === "timestamptz" || to.name === "timetz" || to.name === "regclass";

export function outOfRange(typeName: string): SqlError {
  return new SqlError("22003", `${typeName} out of range`);
}

export function checkedInteger(value: number, typeName: "smallint" | "integer"): number {
  const [min, max] = INT_RANGES[typeName];
  if (!(value >= min && value <= max)) throw outOfRange(typeName);
  return value + 0;
}

export function checkedBigint(value: bigint): bigint {
  if (BigInt.asIntN(64, value) !== value) throw outOfRange("bigint");
  return value;
}

/** `BigInt()` is a call into V8's runtime, unless the compiler knows that its argument has 32 bits. */
export const bigintOf = (value: number): bigint => ((value | 0) === value ? BigInt(value | 0) : BigInt(value));

type Step = (environment: SqlEnvironment, value: SqlValue) => SqlValue;

// The casts below are safe, because the source type's representation determines the value's type.
function conversion(from: SqlType, to: SqlType): Step {
  if (from.category === "N" && to.category === "N") return numberConversion(from, to);
  switch (`${from.name} ${to.name}`) {
    case "bool int4":
      return (_, value) => (value === true ? 1 : 0);
    case "int4 bool":
      return (_, value) => value !== 0;
    case "int4 char":
      return (_, value) => {
        const code = value as number;
        if (code < -128 || code > 127) throw outOfRange('"char"');
        return code === 0 ? "" : String.fromCharCode(code & 0xff);
      };
    case "char int4":
      return (_, value) => ((value as string).charCodeAt(0) << 24) >> 24;
    case "date timestamp":
      return (_, value) => timestampOfDate(value as number);
    case "date timestamptz":
      return (environment, value) => checkedOrInfinite(instantOf(timestampOfDate(value as number), environment));
    case "timestamp timestamptz":
      return (environment, value) => checkedOrInfinite(instantOf(value as bigint, environment));
    case "timestamptz timestamp":
      return (environment, value) => checkedOrInfinite(localOf(value as bigint, environment));
    case "timestamp date":
      return (_, value) => dateOf(value as bigint);
    case "timestamptz date":
      return (environment, value) => dateOf(localOf(value as bigint, environment));
    case "timestamp time":
      return (_, value) => timeOf(value as bigint);
    case "timestamptz time":
      return (environment, value) => timeOf(localOf(value as bigint, environment));
    case "timestamptz timetz":
      return (environment, value) => {
        const local = localOf(value as bigint, environment);
        const time = timeOf(local);
        return time === null ? null : new TimeWithZone(time, 0 - Number((local - (value as bigint)) / 1_000_000n));
      };
    case "time interval":
      return (_, value) => new Interval(0, 0, BigInt(value as number));
    case "time timetz":
      return (environment, value) => {
        const { days } = splitTimestamp(localOf(environment.transactionTimestamp, environment));
        const local = joinTimestamp(days, value as number);
        return new TimeWithZone(value as number, Number((instantOf(local, environment) - local) / 1_000_000n));
      };
    case "timetz time":
      return (_, value) => (value as TimeWithZone).micros;
    case "interval time":
      return (_, value) => {
        if (infinityOf(value as Interval) !== 0)
          throw new SqlError("22008", "cannot convert infinite interval to time");
        const rest = (value as Interval).micros % 86_400_000_000n;
        return Number(rest < 0n ? rest + 86_400_000_000n : rest);
      };
    case "bpchar char": // with its padding
      return (environment, value) => to.parse(value as string, -1, environment);
    case "json jsonb":
      return (_, value) => new Jsonb(parseJson(value as string));
    case "jsonb json":
      return (_, value) => jsonbText((value as Jsonb).root);
    default:
      break;
  }
  if (from.name === "jsonb") return jsonbConversion(to);
  if (to.name === "name")
    return (_, value) => nameOfText(from.name === "bpchar" ? withoutPadding(value as string) : (value as string));
  return (environment, value) => {
    const text = from.name === "bpchar" ? withoutPadding(value as string) : from.textOf(value, environment);
    return to.parse(from.name === "bool" ? (value === true ? "true" : "false") : text, -1, environment);
  };
}

function dateOf(at: bigint): number {
  if (!isFiniteTimestamp(at)) return at === TIMESTAMP_INFINITY ? DATE_INFINITY : DATE_NEGATIVE_INFINITY;
  return splitTimestamp(at).days;
}

const timeOf = (at: bigint): number | null => (isFiniteTimestamp(at) ? splitTimestamp(at).micros : null);

/** Converts numbers through the representation that both types share: number, bigint or numeric. */
function numberConversion(from: SqlType, to: SqlType): Step {
  const range = to.name === "int2" ? "smallint" : "integer";
  const toOid = (value: bigint | number): number => {
    if (value < (from.name === "int8" ? 0 : -2_147_483_648) || value > 4_294_967_295)
      throw new SqlError("22003", "OID out of range");
    return Number(value) >>> 0;
  };
  switch (to.representation) {
    case "integer":
      if (to.name !== "int2" && to.name !== "int4") return (_, value) => toOid(value as number | bigint);
      if (from.representation === "float4" || from.representation === "float8") {
        return (_, value) => checkedInteger(roundEven(value as number), range);
      }
      if (from.representation === "numeric") {
        return (_, value) => checkedInteger(Number(integerOfNumeric(value as Numeric, range)), range);
      }
      // Oids above 2^31 become negative
      if (from.name !== "int4" && from.name !== "int8") return (_, value) => (value as number) | 0;
      return (_, value) => checkedInteger(Number(value), range);
    case "bigint":
      if (from.representation === "numeric") {
        return (_, value) => checkedBigint(integerOfNumeric(value as Numeric, "bigint"));
      }
      if (from.representation === "integer") return (_, value) => bigintOf(value as number);
      return (_, value) => {
        const rounded = roundEven(value as number);
        if (!Number.isFinite(rounded)) throw outOfRange("bigint");
        return checkedBigint(BigInt(rounded));
      };
    case "numeric":
      if (from.representation === "float4") return (_, value) => numericOfFloat(value as number, 6);
      if (from.representation === "float8") return (_, value) => numericOfFloat(value as number, 15);
      return (_, value) => numericOf(value as number | bigint);
    default: {
      const isSingle = to.representation === "float4";
      const widen = from.representation === "numeric" ? (value: SqlValue) => floatOfNumeric(value as Numeric) : Number;
      return (_, value) => {
        const double = widen(value);
        const result = isSingle ? nearestFloat4(double, () => exactOf(value)) : double;
        const isOverflow =
          !Number.isFinite(result) &&
          (Number.isFinite(double) || (value instanceof Numeric && value.kind === "finite"));
        if (isOverflow) throw new SqlError("22003", "value out of range: overflow");
        if (result === 0 && (value instanceof Numeric ? value.coefficient !== 0n : double !== 0))
          throw new SqlError("22003", "value out of range: underflow");
        return result;
      };
    }
  }
}

const exactOf = (value: SqlValue): Numeric | undefined =>
  value instanceof Numeric ? value : typeof value === "bigint" ? numericOf(value) : undefined;

/** Converts a jsonb number to an SQL number, or a jsonb boolean to an SQL boolean. */
function jsonbConversion(to: SqlType): Step {
  return (environment, value) => {
    const { root } = value as Jsonb;
    if (to.name === "bool" && typeof root === "boolean") return root;
    if (to.name !== "bool" && root !== null && isNumber(root)) {
      if (to.representation === "numeric") return root;
      return numberConversion(numericLike, to)(environment, root);
    }
    const kind = kindOfNode(root).replace("number", "numeric");
    throw new SqlError("22023", `cannot cast jsonb ${kind} to type ${to.sqlName}`);
  };
}

/** Has only the fields that `numberConversion` reads. */
const numericLike = { name: "numeric", representation: "numeric" } as SqlType;
