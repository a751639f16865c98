/** Ordering and equality of values, by representation. Arrays and records have theirs in their own files. */
import { compareBytes } from "../../base/bytes.ts";
import { mix32 } from "../../base/murmur.ts";
import { compareJsonb } from "./jsonb-order.ts";
import { jsonbText } from "./jsonb-text.ts";
import type { Numeric } from "./numeric.ts";
import { compareNumeric, withoutTrailingZeros } from "./numeric-arithmetic.ts";
import { numericText } from "./numeric-text.ts";
import type { MapKey, Representation, ValueCodec } from "./sql-type.ts";
import type { EnumValue, Interval, Jsonb, SqlValue, TimeWithZone } from "./sql-value.ts";
import { comparePadded, compareText, trimTrailing } from "./text-order.ts";

export interface Order {
  compare(a: SqlValue, b: SqlValue): number;
  keyOf(value: SqlValue): MapKey;
}

/** NaN equals itself and is greater than everything, −0 equals 0. */
function compareFloats(a: number, b: number): number {
  if (a < b) return -1;
  if (a > b) return 1;
  if (a === b) return 0;
  return Number.isNaN(a) ? (Number.isNaN(b) ? 0 : 1) : -1;
}

/** A month counts as 30 days, a day as 24 hours: '1 month' = '30 days'. */
export function intervalMicros({ months, days, micros }: Interval): bigint {
  return (BigInt(months) * 30n + BigInt(days)) * 86_400_000_000n + micros;
}

const signOfBigint = (value: bigint): number => (value < 0n ? -1 : value > 0n ? 1 : 0);

const timeInUtc = ({ micros, zoneWest }: TimeWithZone): number => micros + zoneWest * 1_000_000;

/** By the instant, then by the zone. */
function compareTimes(a: TimeWithZone, b: TimeWithZone): number {
  const difference = timeInUtc(a) - timeInUtc(b);
  return difference === 0 ? a.zoneWest - b.zoneWest : difference;
}

/** The trailing spaces that pad char(n) are ignored. */
export const withoutPadding = (text: string): string => trimTrailing(text, " ");

export const orders: Readonly<Record<Exclude<Representation, "array" | "record" | "custom">, Order>> = {
  boolean: { compare: (a: boolean, b: boolean) => Number(a) - Number(b), keyOf: (value: boolean) => value },
  integer: { compare: (a: number, b: number) => a - b, keyOf: (value: number) => value },
  bigint: { compare: (a: bigint, b: bigint) => (a < b ? -1 : a > b ? 1 : 0), keyOf: (value: bigint) => value },
  float4: { compare: compareFloats, keyOf: (value: number) => value },
  float8: { compare: compareFloats, keyOf: (value: number) => value },
  numeric: {
    compare: compareNumeric,
    keyOf: (value: Numeric) =>
      value.kind === "finite" && value.scale === 0 ? value.coefficient : keyOfNumeric(withoutTrailingZeros(value)),
  },
  text: { compare: compareText, keyOf: (value: string) => value },
  "padded-text": {
    compare: comparePadded,
    keyOf: withoutPadding,
  },
  bytes: { compare: compareBytes, keyOf: (value: Uint8Array) => value.toHex() },
  uuid: { compare: (a: string, b: string) => (a < b ? -1 : a > b ? 1 : 0), keyOf: (value: string) => value },
  interval: {
    compare: (a: Interval, b: Interval) => signOfBigint(intervalMicros(a) - intervalMicros(b)),
    keyOf: intervalMicros,
  },
  "time-with-zone": { compare: compareTimes, keyOf: (value: TimeWithZone) => `${value.micros} ${value.zoneWest}` },
  jsonb: {
    compare: (a: Jsonb, b: Jsonb) => compareJsonb(a, b),
    keyOf: (value: Jsonb) => jsonbText(value.root, (number) => numericText(withoutTrailingZeros(number))),
  },
  enum: {
    compare: (a: EnumValue, b: EnumValue) => a.order - b.order,
    keyOf: (value: EnumValue) => value.order,
  },
};

/** The order of a type that defines none of its own: that of its keys. */
export const orderOfCodec = (codec: ValueCodec): Order => ({
  compare: (a, b) => compareBytes(codec.sortKey(a), codec.sortKey(b)),
  keyOf: (value) => codec.sortKey(value).toHex(),
});

const keyOfNumeric = (value: Numeric): MapKey =>
  value.kind === "finite" && value.scale === 0 ? value.coefficient : numericText(value);

/** A 32-bit hash of a key, for our own hash tables and for partitioning rows into files. */
export function hashOf(key: MapKey): number {
  if (typeof key === "number") {
    if (Number.isInteger(key)) return mix((key | 0) ^ Math.floor(key / 0x1_0000_0000));
    return hashText(String(key));
  }
  if (typeof key === "bigint") return mix(Number(BigInt.asIntN(32, key)) ^ Number(BigInt.asIntN(32, key >> 32n)));
  if (typeof key === "boolean") return key ? 1 : 2;
  return hashText(key);
}

function hashText(text: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return mix(hash);
}

function mix(hash: number): number {
  return mix32(hash) >>> 0;
}
