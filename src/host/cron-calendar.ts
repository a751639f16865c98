/** Cron patterns, with the library `croner`. This is the only module that imports it. */
import { Cron } from "croner";
import { AlthingError, messageOf } from "../base/errors.ts";
import type { Calendar } from "../ports/calendar.ts";
import { nodeTimeZones } from "./node-time-zones.ts";

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
/** A pattern whose next occurrences are skipped in this many consecutive gaps is taken to have none. */
const GAPS_MAX = 12;
/** croner reads `SUN` at the end of a range as 7, so `SUN-SUN` would be 0-7, which is every day. */
const SUNDAY_TO_SUNDAY = /\b(?:sun|0+)-sun(?=l?\b)/gi;

export const cronCalendar: Calendar = {
  next: (pattern, timezone, afterMs) => {
    if (timezone === "") throw unknownZoneError('""'); // croner would use the zone of this process
    const fields = pattern.replace(SUNDAY_TO_SUNDAY, "0-0");
    try {
      // As in Vixie cron, `30 2,14 * * *` names fixed times, which a clock change neither skips nor repeats.
      const cron = new Cron(fields, { timezone, paused: true, fixedTimeRule: "no-wildcard" });
      const fromMs = afterGaps(fields, timezone, afterMs);
      return fromMs === undefined ? undefined : cron.nextRun(new Date(fromMs))?.getTime();
    } catch (cause) {
      if (!isTimeZone(timezone)) throw unknownZoneError(timezone, cause);
      const message = `Cannot read the cron pattern ${pattern} in ${timezone}: ${messageOf(cause)}`;
      throw new AlthingError("REQUEST_INVALID", message, { cause });
    }
  },
  format: (ms) => new Date(ms).toISOString().replace(".000Z", "Z"),
};

/**
 * A gap is the range of local times that a clock change skips. croner tries each match in it, and would need minutes to
 * find that `* * 2 * 3 0#2` never occurs in New York. Returns the time after which to search, or undefined if in vain.
 */
function afterGaps(pattern: string, zone: string, afterMs: number): number | undefined {
  const fields = pattern.trim().split(/\s+/);
  if (zone === "UTC" || fields.length < 5 || pattern.includes(":")) return afterMs; // also a nickname, or one date
  const isFixedTime = !/[*?/]/.test(fields.slice(0, fields.length === 5 ? 2 : 3).join());
  const offsetAt = (ms: number): number => nodeTimeZones.at(zone, ms / 1_000).eastSeconds * 1_000;
  const isInGap = (localMs: number): boolean =>
    [localMs - DAY_MS, localMs + DAY_MS].map(offsetAt).every((offset) => offsetAt(localMs - offset) !== offset);
  if (offsetAt(afterMs + DAY_MS) < offsetAt(afterMs)) return afterMs; // earlier local times will be repeated
  const local = new Cron(pattern, { utcOffset: 0, paused: true });
  let fromMs = afterMs;
  for (let gaps = 0; gaps < GAPS_MAX; gaps++) {
    const matchMs = local.nextRun(new Date(fromMs + offsetAt(fromMs)))?.getTime();
    if (matchMs === undefined || !isInGap(matchMs)) return fromMs;
    let endMs = matchMs - (matchMs % MINUTE_MS);
    while (isInGap(endMs)) endMs += MINUTE_MS;
    if (isFixedTime && endMs % DAY_MS !== 0) return fromMs; // it occurs at the end of the gap
    const changeMs = endMs - offsetAt(endMs + DAY_MS);
    if (local.match(new Date(endMs))) return changeMs - 1_000;
    fromMs = changeMs;
  }
  return undefined;
}

function unknownZoneError(zone: string, cause?: unknown): AlthingError {
  const reason = "there is no such time zone; names are like Atlantic/Reykjavik";
  return new AlthingError("REQUEST_INVALID", `Cannot use the time zone ${zone}: ${reason}`, { cause });
}

function isTimeZone(timeZone: string): boolean {
  try {
    new Intl.DateTimeFormat("en", { timeZone });
    return true;
  } catch {
    return false;
  }
}
