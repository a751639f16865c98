/**
 * The functions that PostgreSQL 16 to 18 have added.
 * Source  the release notes of those versions; RFC 9562, sections 5.7 and 6.2, for UUIDs of version 7.
 *
 * newer-functions/yield-to-routines. A routine with the name of such a function hides it, because programs for
 *     PostgreSQL 15 often define their own `uuidv7` or `any_value`.
 */
import type { Random } from "../../ports/random.ts";
import { SqlError } from "../sql-error.ts";
import { checkedTimestamp } from "../values/date-time.ts";
import { Numeric } from "../values/numeric.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { baseTypeOf } from "../values/sql-type.ts";
import { type Interval, SqlArray, type SqlValue } from "../values/sql-value.ts";
import { uuidOfHex } from "../values/text-types.ts";
import { sizeOf } from "../values/value-size.ts";
import { folding } from "./aggregates.ts";
import { randomUuid } from "./bytea-functions.ts";
import { jsonAggregateVariants } from "./collecting-aggregates.ts";
import { localTimeFunctions } from "./date-functions.ts";
import { aggregate, type FunctionDefinition, fn, type Options, setOf, stable } from "./define-function.ts";
import { addToInstant, negateUnchecked } from "./interval-arithmetic.ts";
import { instants } from "./series-functions.ts";

const volatile: Options = { volatility: "volatile" };

/** From 1970, and from 1582-10-15, to 2000-01-01. */
const [UNIX_MICROS, GREGORIAN_MICROS] = [946_684_800_000_000n, 152_384n * 86_400_000_000n];
/** The 12 bits after the milliseconds hold a fraction of one. */
const STEPS = 4096n;
/** By the node's source of random numbers. The values of a node increase, even within one tick of its clock. */
const lastSteps = new WeakMap<object, bigint>();

function uuidv7(environment: SqlEnvironment, shift?: SqlValue): string {
  const { clock, random } = environment;
  const now = clock();
  const [exact, last = 0n] = [((now + UNIX_MICROS) * STEPS) / 1000n, lastSteps.get(random)];
  let steps = exact > last ? exact : last + 1n;
  lastSteps.set(random, steps);
  if (shift !== undefined) steps += ((addToInstant(now, shift as Interval, environment) - now) * STEPS) / 1000n;
  if (BigInt.asUintN(60, steps) !== steps) throw new SqlError("22008", "timestamp out of range for UUID version 7");
  const digits = steps.toString(16).padStart(15, "0");
  const rest = randomUuid(random.bytes(16)).replaceAll("-", "").slice(16);
  return uuidOfHex(`${digits.slice(0, 12)}7${digits.slice(12)}${rest}`);
}

/** Null for another variant than that of RFC 9562. */
const versionOf = (uuid: string): number | null => (/[89ab]/.test(uuid.charAt(19)) ? Number(`0x${uuid[14]}`) : null);

function timestampOf(uuid: string): bigint | null {
  const [low = "", middle = "", high = ""] = uuid.split("-");
  if (versionOf(uuid) === 1) return BigInt(`0x${high.slice(1)}${middle}${low}`) / 10n - GREGORIAN_MICROS;
  return versionOf(uuid) === 7 ? checkedTimestamp(BigInt(`0x${low}${middle}`) * 1000n - UNIX_MICROS) : null;
}

/** Uniform, with both bounds included. */
function between(random: Random, min: bigint, max: bigint): bigint {
  if (min > max) throw new SqlError("22023", "lower bound must be less than or equal to upper bound");
  const bits = (max - min).toString(2).length;
  for (;;) {
    const offset = BigInt.asUintN(bits, BigInt(`0x${random.bytes((bits + 7) >> 3).toHex()}`));
    if (offset <= max - min) return min + offset;
  }
}

function numericBetween({ random }: SqlEnvironment, min: Numeric, max: Numeric): Numeric {
  for (const [name, { kind }] of Object.entries({ lower: min, upper: max }))
    if (kind !== "finite")
      throw new SqlError("22023", `${name} bound cannot be ${kind === "nan" ? "NaN" : "infinity"}`);
  const scale = Math.max(min.scale, max.scale);
  const scaled = (bound: Numeric): bigint => bound.coefficient * 10n ** BigInt(scale - bound.scale);
  return new Numeric(between(random, scaled(min), scaled(max)), scale);
}

/** By the transform of Box and Muller. */
const normal = ({ random }: SqlEnvironment, mean: SqlValue = 0, deviation: SqlValue = 1): number =>
  Number(mean) +
  Number(deviation) * Math.sqrt(-2 * Math.log(1 - random.unit())) * Math.sin(2 * Math.PI * random.unit());

/** The items of the first dimension at these positions. */
function picked(array: SqlArray, positions: readonly number[], keepsBound: boolean): SqlArray {
  if (positions.length === 0) return new SqlArray([]);
  const [length = 1, ...inner] = array.lengths;
  const width = array.items.length / length;
  const items = positions.flatMap((at) => array.items.slice(at * width, (at + 1) * width));
  return new SqlArray(
    items,
    [positions.length, ...inner],
    keepsBound ? array.lowerBounds : array.lowerBounds.with(0, 1),
  );
}

const positionsOf = ({ lengths: [length = 0] }: SqlArray): number[] => Array.from({ length }, (_, i) => i);

function shuffled(random: Random, array: SqlArray): readonly number[] {
  const positions = positionsOf(array);
  for (const i of positions.keys()) {
    const other = random.below(i + 1);
    [positions[i], positions[other]] = [positions[other] ?? 0, i];
  }
  return positions;
}

function sample({ random }: SqlEnvironment, array: SqlArray, count: number): SqlArray {
  const [length = 0] = array.lengths;
  if (count < 0 || count > length) throw new SqlError("22023", `sample size must be between 0 and ${length}`);
  return picked(array, shuffled(random, array).slice(0, count), false);
}

const inZone = (environment: SqlEnvironment, zone: SqlValue | undefined): SqlEnvironment =>
  typeof zone === "string" ? { ...environment, settings: { ...environment.settings, timeZone: zone } } : environment;

const dateFunctions = Object.entries({ date_add: (by: Interval) => by, date_subtract: negateUnchecked }).flatMap(
  ([name, signed]) => {
    const add = (environment: SqlEnvironment, at: bigint, by: Interval, zone?: SqlValue): bigint =>
      addToInstant(at, signed(by), inZone(environment, zone));
    return [
      fn(`${name}(timestamptz, interval) timestamptz`, add, stable),
      fn(`${name}(timestamptz, interval, text) timestamptz`, add),
    ];
  },
);

/** A type that Althing only names, such as `xml`, is its own base. */
function baseOidOf({ types, names }: SqlEnvironment, oid: number): number | null {
  const type = types.byOid(oid);
  if (type !== undefined) return baseTypeOf(type).oid;
  return names.textOf("regtype", oid) === undefined ? null : oid;
}

const radixFunctions = Object.entries({ to_bin: 2, to_oct: 8 }).flatMap(([name, radix]) =>
  [4, 8].map((bytes) =>
    fn(`${name}(int${bytes}) text`, (_, n: number | bigint) => BigInt.asUintN(8 * bytes, BigInt(n)).toString(radix)),
  ),
);

export const newerFunctions = (): readonly FunctionDefinition[] =>
  [
    fn("uuidv4() uuid", ({ random }) => randomUuid(random.bytes(16)), volatile),
    fn("uuidv7(shift interval=) uuid", uuidv7, volatile),
    fn("uuid_extract_version(uuid) int2", (_, uuid: string) => versionOf(uuid)),
    fn("uuid_extract_timestamp(uuid) timestamptz", (_, uuid: string) => timestampOf(uuid)),
    fn(
      "random(min int4, max int4) int4",
      ({ random }, min: number, max: number) => Number(between(random, BigInt(min), BigInt(max))),
      volatile,
    ),
    fn(
      "random(min int8, max int8) int8",
      ({ random }, min: bigint, max: bigint) => between(random, min, max),
      volatile,
    ),
    fn("random(min numeric, max numeric) numeric", numericBetween, volatile),
    fn("random_normal(mean float8=, stddev float8=) float8", normal, volatile),
    fn(
      "array_shuffle(anyarray) anyarray",
      ({ random }, array: SqlArray) => picked(array, shuffled(random, array), true),
      volatile,
    ),
    fn("array_sample(anyarray, int4) anyarray", sample, volatile),
    fn("array_reverse(anyarray) anyarray", (_, array: SqlArray) => picked(array, positionsOf(array).reverse(), true)),
    aggregate("any_value(anyelement) anyelement", ({ resultType }) => ({
      ...folding((first) => first),
      ...(resultType.length < 0 && { bytesOf: (state: unknown) => sizeOf(state as SqlValue) }), // as `folding` keeps it
    })),
    setOf(
      "generate_series(timestamptz, timestamptz, interval, text) timestamptz",
      () => (environment, from: bigint, to: bigint, step: Interval, zone: string) =>
        instants(inZone(environment, zone), from, to, step),
    ),
    fn("pg_basetype(regtype) regtype", baseOidOf, stable),
    ...jsonAggregateVariants,
    ...dateFunctions,
    ...radixFunctions,
    ...localTimeFunctions(),
  ].map((definition) => ({ ...definition, isNewer: true }));
