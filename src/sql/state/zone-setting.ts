/**
 * The values of the TimeZone setting.
 * Source  PostgreSQL 15, src/backend/commands/variable.c, check_timezone().
 */
import type { TimeZones } from "../../ports/time-zones.ts";
import { SqlError } from "../sql-error.ts";
import { parseIntervalAs } from "../values/interval-typmod.ts";
import { findZone, zoneNameOfOffset } from "../values/time-zone.ts";
import { defaultValueSettings } from "../values/value-environment.ts";

/**
 * Returns the name that SHOW reports, or undefined if the value is invalid. A number of hours and an interval count
 * east of Greenwich; `+02:00` and `UTC+2` are POSIX notation and count west.
 */
export function zoneSetting(value: string, zones: TimeZones): string | undefined {
  const interval = /^interval *'([^']*)'$/i.exec(value)?.[1];
  if (interval !== undefined) {
    const { months, days, micros } = parseIntervalAs(interval, -1, defaultValueSettings);
    if (months !== 0 || days !== 0) return undefined;
    return findZone(zones, zoneNameOfOffset(Number(micros / 1_000_000n)))?.name;
  }
  if (/^ *[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i.test(value)) {
    return findZone(zones, zoneNameOfOffset(Math.trunc(Number(value) * 3_600)))?.name;
  }
  const zone = findZone(zones, value);
  if (zone === undefined || zone.at(0).eastSeconds % 60 === 0) return zone?.name;
  throw new SqlError("22023", `time zone "${zone.name}" appears to use leap seconds`);
}
