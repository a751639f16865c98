/** Cron patterns, with the library `croner`. This is the only module that imports it. */
import { Cron } from "croner";
import { AlthingError, messageOf } from "../base/errors.ts";
import type { Calendar } from "../ports/calendar.ts";

export const cronCalendar: Calendar = {
  next: (pattern, timezone, afterMs) => {
    if (timezone === "") throw unknownZoneError('""'); // croner would use the zone of this process
    try {
      // As in Vixie cron, `30 2,14 * * *` names fixed times, which a clock change neither skips nor repeats.
      const cron = new Cron(pattern, { timezone, paused: true, fixedTimeRule: "no-wildcard" });
      return cron.nextRun(new Date(afterMs))?.getTime();
    } catch (cause) {
      if (!isTimeZone(timezone)) throw unknownZoneError(timezone, cause);
      const message = `Cannot read the cron pattern ${pattern} in ${timezone}: ${messageOf(cause)}`;
      throw new AlthingError("REQUEST_INVALID", message, { cause });
    }
  },
  format: (ms) => new Date(ms).toISOString().replace(".000Z", "Z"),
};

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
