/** Cross-type comparisons (`int = bigint`, `created_at > current_date`). Hash tables and indexes need one key type. */

import { findCast } from "../../functions/casts.ts";
import { comparedTime } from "../../functions/comparison-operators.ts";
import type { ResolvedCall, ResolvedCast } from "../../functions/resolved-call.ts";
import { SqlError } from "../../sql-error.ts";
import { collatedType, isNondeterministic } from "../../values/collation.ts";
import {
  isFiniteDate,
  isTimestampInRange,
  MICROS_PER_DAY,
  TIMESTAMP_INFINITY,
  TIMESTAMP_NEGATIVE_INFINITY,
} from "../../values/date-time.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { Expression } from "./bound-tree.ts";

const castOf = (argument: Expression, cast: ResolvedCast): Expression => ({
  type: "cast",
  cast,
  argument,
  isExplicit: false,
  dataType: cast.to,
  typmod: -1,
});

/** Each type can represent all values of the earlier ones, and widening preserves equality. */
const widerTypes = [
  ["int2", "int4", "int8"],
  ["float4", "float8"],
];

/** Casts the expression to `to` if that is a wider type. Otherwise returns it unchanged. */
export function widened(e: Expression, to: SqlType): Expression {
  const { name } = e.dataType;
  const isWider = widerTypes.some((names) => names.includes(name) && names.indexOf(name) < names.indexOf(to.name));
  const cast = isWider ? findCast(e.dataType, to, "implicit") : undefined;
  return cast === undefined ? e : castOf(e, cast);
}

const times = new Set(["date", "timestamp", "timestamptz"]);
const DAY = BigInt(MICROS_PER_DAY);

/**
 * The operands of `left = right` as keys of one type that are equal exactly if the operands are. Undefined if there is
 * no such type. Different local times can have the same key, for example 02:30 and 03:30 when the clocks go forward.
 */
export function equalityKeys(
  left: Expression,
  right: Expression,
  collated?: SqlType,
): { readonly left: Expression; readonly right: Expression } | undefined {
  const keys = { left: keyOf(left, right.dataType), right: keyOf(right, left.dataType) };
  if (keys.left.dataType.oid !== keys.right.dataType.oid) return undefined;
  // The collation of the comparison decides, and not that of an operand.
  const under = (argument: Expression): Expression => {
    if (collated === undefined && !isNondeterministic(argument.dataType)) return argument;
    const dataType = collatedType(argument.dataType, collated?.collationUse);
    return { type: "relabel", argument, dataType, typmod: argument.typmod };
  };
  return { left: under(keys.left), right: under(keys.right) };
}

/** The name of an operator or aggregate, also if it follows the order of a locale. */
export const operationOf = ({ name, collated }: Pick<ResolvedCall, "name" | "collated">): string =>
  collated?.name ?? name;

function keyOf(e: Expression, other: SqlType): Expression {
  const { name } = e.dataType;
  const areTimes = name !== other.name && times.has(name) && times.has(other.name);
  const cast = areTimes ? findCast(e.dataType, other, "implicit") : undefined;
  if (cast === undefined) return widened(e, other);
  const hasZone = other.name === "timestamptz";
  return castOf(e, { ...cast, convert: (environment, value) => comparedTime(name, value, hasZone, environment) });
}

/**
 * Bounds of type `to` for a date or timestamp of another type: no value below `earliest` is at or after it, and none
 * above `latest` is at or before it. Returns undefined for other types.
 *
 * Example: clocks go back from 03:00 to 02:00, and the value is the first 02:40. The timestamp 02:30 means the second
 * 02:30, so it is after the value. `earliest` is therefore 01:40, the value's local time with the offset of the next
 * day.
 */
export function timeBounds(
  value: Expression,
  to: SqlType,
): { readonly earliest: Expression; readonly latest: Expression } | undefined {
  const from = value.dataType;
  const cast = times.has(from.name) && times.has(to.name) ? findCast(from, to, "assignment") : undefined;
  if (cast === undefined) return undefined;
  const bound = (sign: 1 | -1): Expression =>
    castOf(value, { ...cast, convert: from.name === "timestamptz" ? localBound(cast, sign) : castBound(cast, sign) });
  return { earliest: bound(-1), latest: bound(1) };
}

const unbounded = (sign: 1 | -1): bigint => (sign < 0 ? TIMESTAMP_NEGATIVE_INFINITY : TIMESTAMP_INFINITY);

/** A value outside the range of timestamps has no cast to one, but can be compared with one. */
function castBound({ convert }: ResolvedCast, sign: 1 | -1): ResolvedCast["convert"] {
  return (environment, value) => {
    try {
      return convert(environment, value, -1, false);
    } catch (error) {
      if (!(error instanceof SqlError) || error.sqlState !== "22008") throw error;
      return unbounded(sign);
    }
  };
}

function localBound({ convert, to }: ResolvedCast, sign: 1 | -1): ResolvedCast["convert"] {
  return (environment, value) => {
    const at = value as bigint; // a timestamptz
    if (to.name === "date") {
      const date = convert(environment, at, -1, false) as number;
      return isFiniteDate(date) ? date + sign : date;
    }
    // infinite, or so close to the end of the range that its local time may not exist
    if (!isTimestampInRange(at - 9n * DAY) || !isTimestampInRange(at + 9n * DAY)) return unbounded(sign);
    const locals = [-DAY, 0n, DAY].map((shift) => (convert(environment, at + shift, -1, false) as bigint) - shift);
    return locals.reduce((a, b) => (a < b === sign < 0 ? a : b));
  };
}
