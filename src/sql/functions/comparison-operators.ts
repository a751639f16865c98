/** =, <>, <, >, <= and >=. Common number, text and time types have specialized code, because every filter runs it. */
import { orders } from "../values/comparison.ts";
import { isFiniteDate, joinTimestamp, splitTimestamp, TIMESTAMP_END, timestampOfDate } from "../values/date-time.ts";
import { instantOf } from "../values/date-types.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { compareText } from "../values/text-order.ts";
import { type FunctionDefinition, genericOperator, operator } from "./define-function.ts";
import type { Evaluate, Volatility } from "./resolved-call.ts";

type OperatorSymbol = "=" | "<>" | "<" | ">" | "<=" | ">=";
type Comparisons = Readonly<Record<OperatorSymbol, Evaluate>>;

/** For values that JavaScript compares as SQL does. A number and a bigint can be compared, but are never `===`. */
const native: Comparisons = {
  "=": (_, a: number, b: number) => a === b,
  "<>": (_, a: number, b: number) => a !== b,
  "<": (_, a: number, b: number) => a < b,
  ">": (_, a: number, b: number) => a > b,
  "<=": (_, a: number, b: number) => a <= b,
  ">=": (_, a: number, b: number) => a >= b,
};
const differs = (a: number, b: bigint): boolean => (a < b ? true : a > b);
const mixed: Comparisons = {
  ...native,
  "=": (_, a: number, b: bigint) => !differs(a, b),
  "<>": (_, a: number, b: bigint) => differs(a, b),
};

export const byOrder = (compare: (environment: SqlEnvironment, a: SqlValue, b: SqlValue) => number): Comparisons => ({
  "=": (environment, a, b) => compare(environment, a, b) === 0,
  "<>": (environment, a, b) => compare(environment, a, b) !== 0,
  "<": (environment, a, b) => compare(environment, a, b) < 0,
  ">": (environment, a, b) => compare(environment, a, b) > 0,
  "<=": (environment, a, b) => compare(environment, a, b) <= 0,
  ">=": (environment, a, b) => compare(environment, a, b) >= 0,
});

const text: Comparisons = {
  ...byOrder((_, a, b) => compareText(a as string, b as string)), // both are text
  "=": native["="],
  "<>": native["<>"],
};

const symbols: readonly OperatorSymbol[] = ["=", "<>", "<", ">", "<=", ">="];

const all = (
  left: string,
  right: string,
  code: Comparisons,
  volatility: Volatility = "immutable",
): readonly FunctionDefinition[] =>
  symbols.map((symbol) => operator(`${left} ${symbol} ${right} bool`, code[symbol], { volatility }));

const same = (names: string, code: Comparisons): readonly FunctionDefinition[] =>
  names.split(" ").flatMap((name) => all(name, name, code));

const floats = byOrder((_, a, b) => orders.float8.compare(a, b));

const ordered = {
  numeric: byOrder((_, a, b) => orders.numeric.compare(a, b)),
  bpchar: byOrder((_, a, b) => orders["padded-text"].compare(a, b)),
  bytea: byOrder((_, a, b) => orders.bytes.compare(a, b)),
  interval: byOrder((_, a, b) => orders.interval.compare(a, b)),
  timetz: byOrder((_, a, b) => orders["time-with-zone"].compare(a, b)),
  jsonb: byOrder((_, a, b) => orders.jsonb.compare(a, b)),
};

/** The six operators by the type's `compare`, which for arrays, enums and records is known only per call. */
export const comparisonsOf = (name: string): readonly FunctionDefinition[] =>
  symbols.map((symbol) =>
    genericOperator(`${name} ${symbol} ${name} bool`, ({ typeOf }) => {
      const type = typeOf(0);
      return byOrder((_, a, b) => type.compare(a, b))[symbol];
    }),
  );

/** A week after the last timestamp: later than all of them in any zone, but earlier than infinity. */
const LATE_DATE = splitTimestamp(TIMESTAMP_END).days + 7;
const midnightOf = (date: number): bigint =>
  isFiniteDate(date) ? joinTimestamp(Math.min(date, LATE_DATE), 0) : timestampOfDate(date);

/** A date counts as its midnight, and a timestamp without a zone is in the session's zone. Never out of range. */
export const comparedTime = (type: string, value: SqlValue, hasZone: boolean, environment: SqlEnvironment): bigint => {
  const local = type === "date" ? midnightOf(value as number) : (value as bigint); // guaranteed by its type
  return hasZone && type !== "timestamptz" ? instantOf(local, environment) : local;
};
const times = ["date", "timestamp", "timestamptz"].flatMap((left, _, names) =>
  names
    .filter((right) => right !== left)
    .flatMap((right) => {
      const hasZone = left === "timestamptz" || right === "timestamptz";
      const code = byOrder((environment, a, b) => {
        const [from, to] = [comparedTime(left, a, hasZone, environment), comparedTime(right, b, hasZone, environment)];
        return from < to ? -1 : from > to ? 1 : 0;
      });
      return all(left, right, code, hasZone ? "stable" : "immutable");
    }),
);

export const comparisonOperators: readonly FunctionDefinition[] = [
  ...same("bool int2 int4 int8 oid date time timestamp timestamptz uuid", native),
  ...all("int2", "int4", native),
  ...all("int4", "int2", native),
  ...["int2", "int4"].flatMap((name) => [...all(name, "int8", mixed), ...all("int8", name, mixed)]),
  ...same("float4 float8", floats),
  ...all("float4", "float8", floats),
  ...all("float8", "float4", floats),
  ...same("text name char", text),
  ...all("name", "text", text),
  ...all("text", "name", text),
  ...(["<", ">", "<=", ">="] as const).map((symbol) => operator(`text ~${symbol}~ text bool`, text[symbol])),
  ...times,
  ...Object.entries(ordered).flatMap(([name, code]) => same(name, code)),
  operator("xid = xid bool", native["="]),
  operator("xid <> xid bool", native["<>"]),
  operator("xid = int4 bool", (_, a: number, b: number) => a === b >>> 0),
  operator("xid <> int4 bool", (_, a: number, b: number) => a !== b >>> 0),
  ...["anyarray", "anyenum", "record"].flatMap(comparisonsOf),
];
