/**
 * The intervals `infinity` and `-infinity`. As in PostgreSQL 17, all their fields are at the limit, so they sort and
 * are stored like other intervals.
 */
import { Interval } from "./sql-value.ts";
import { newerVersionRequired, type ValueEnvironment } from "./value-environment.ts";

const POSITIVE = new Interval(2 ** 31 - 1, 2 ** 31 - 1, 2n ** 63n - 1n);
const NEGATIVE = new Interval(-(2 ** 31), -(2 ** 31), -(2n ** 63n));

/** `sign` is not zero. */
export const infiniteInterval = (sign: number): Interval => (sign > 0 ? POSITIVE : NEGATIVE);

/** 1 for `infinity`, −1 for `-infinity`, and otherwise 0. */
export function infinityOf({ months, days, micros }: Interval): number {
  const limit = infiniteInterval(months);
  return months === limit.months && days === limit.days && micros === limit.micros ? Math.sign(months) : 0;
}

/** For an interval that is computed from other types. An older node would take an infinite one for finite. */
export function admittedInterval({ hasOlderNodes }: ValueEnvironment, interval: Interval): Interval {
  if (hasOlderNodes === true && infinityOf(interval) !== 0) throw newerVersionRequired("an infinite interval");
  return interval;
}
