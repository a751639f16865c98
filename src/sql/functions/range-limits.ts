/**
 * The ends of a window frame with `RANGE offset PRECEDING` or `FOLLOWING`. Unlike the operators + and -, numbers do not
 * overflow here and times do not wrap at midnight. A limit is only compared, so it may be outside the range of its
 * type.
 * Source  PostgreSQL 15, the in_range support functions (documentation, section 67.3).
 */
import { SqlError } from "../sql-error.ts";
import { intervalMicros } from "../values/comparison.ts";
import { Numeric } from "../values/numeric.ts";
import { addNumeric, signOf, subtractNumeric } from "../values/numeric-arithmetic.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { type Interval, type SqlValue, TimeWithZone } from "../values/sql-value.ts";
import { addIntervals, addToInstant, addToTimestamp, negateInterval } from "./interval-arithmetic.ts";

/** Neither argument is null. The method's type lets an implementation name narrower types than `SqlValue`. */
export type RangeLimit = {
  limit(current: SqlValue, offset: SqlValue, environment: SqlEnvironment): SqlValue;
}["limit"];

export interface RangeSide {
  /** The offset is added, not subtracted. */
  readonly isAdded: boolean;
  /** The limit is the frame's upper bound, not its lower bound. */
  readonly isUpper: boolean;
}

export interface RangeSupport {
  /** The name of the type to which the offset is converted. */
  readonly offsetType: string;
  readonly limitOf: RangeLimit;
}

function checkOffset(isValid: boolean): void {
  if (!isValid) throw new SqlError("22013", "invalid preceding or following size in window function");
}

/** Returns undefined if a sort column of this type cannot have an offset. */
export function rangeSupport(typeName: string, { isAdded, isUpper }: RangeSide): RangeSupport | undefined {
  const sign = isAdded ? 1 : -1;
  const support = (offsetType: string, limitOf: RangeLimit): RangeSupport => ({ offsetType, limitOf });
  const signed = (offset: Interval): Interval => {
    checkOffset(intervalMicros(offset) >= 0n);
    return isAdded ? offset : negateInterval(offset);
  };
  /** As in `time + interval`, days and months are ignored. */
  const clock = (micros: number, offset: Interval): number => {
    checkOffset(offset.micros >= 0n);
    return micros + sign * Number(offset.micros);
  };
  switch (typeName) {
    case "int2":
    case "int4":
    case "int8":
      return support("int8", (current: number | bigint, offset: bigint) => {
        checkOffset(offset >= 0n);
        if (typeof current === "number") return current + sign * Number(offset);
        return isAdded ? current + offset : current - offset;
      });
    // An infinite offset from an infinite value towards the other infinity includes every number.
    case "float4":
    case "float8":
      return support("float8", (current: number, offset: number) => {
        checkOffset(offset >= 0);
        const limit = current + sign * offset;
        if (!Number.isNaN(limit) || Number.isNaN(current)) return limit;
        return isUpper ? Number.POSITIVE_INFINITY : Number.NEGATIVE_INFINITY;
      });
    case "numeric":
      return support("numeric", (current: Numeric, offset: Numeric) => {
        checkOffset(offset.kind !== "nan" && signOf(offset) >= 0);
        const limit = isAdded ? addNumeric(current, offset) : subtractNumeric(current, offset);
        if (limit.kind !== "nan" || current.kind === "nan") return limit;
        return isUpper ? Numeric.INFINITY : Numeric.NEGATIVE_INFINITY;
      });
    case "timestamp":
      return support("interval", (current: bigint, offset: Interval) => addToTimestamp(current, signed(offset)));
    case "timestamptz":
      return support("interval", (current: bigint, offset: Interval, environment) =>
        addToInstant(current, signed(offset), environment),
      );
    case "interval":
      return support("interval", (current: Interval, offset: Interval) => addIntervals(current, signed(offset)));
    case "time":
      return support("interval", clock);
    case "timetz":
      return support(
        "interval",
        ({ micros, zoneWest }: TimeWithZone, offset: Interval) => new TimeWithZone(clock(micros, offset), zoneWest),
      );
    default:
      return undefined;
  }
}
