/** The TimeZones port of the simulator: UTC, and three kinds of zones with today's rules. */
import { civilOfDays, daysOfCivil } from "../base/civil-days.ts";
import type { TimeZones, ZoneOffset } from "../ports/time-zones.ts";

interface Zone {
  readonly standard: ZoneOffset;
  readonly summer?: ZoneOffset;
  /** The start and end of daylight saving time in a year, in seconds since 2000-01-01 UTC. */
  readonly summerOf?: (year: number) => readonly [from: number, to: number];
}

const DAY = 86_400;
const UNIX_TO_2000 = 946_684_800;

/** Sundays have the number 0: 2000-01-02 was one. */
const weekday = (days: number): number => (((days + 6) % 7) + 7) % 7;
const sundayFrom = (days: number): number => days + ((7 - weekday(days)) % 7);

const zones: Readonly<Record<string, Zone>> = {
  UTC: { standard: { eastSeconds: 0, abbreviation: "UTC" } },
  "Europe/Berlin": {
    standard: { eastSeconds: 3_600, abbreviation: "CET" },
    summer: { eastSeconds: 7_200, abbreviation: "CEST" },
    summerOf: (year) => [
      sundayFrom(daysOfCivil(year, 3, 25)) * DAY + 3_600,
      sundayFrom(daysOfCivil(year, 10, 25)) * DAY + 3_600,
    ],
  },
  "America/New_York": {
    standard: { eastSeconds: -18_000, abbreviation: "EST" },
    summer: { eastSeconds: -14_400, abbreviation: "EDT" },
    summerOf: (year) => [
      sundayFrom(daysOfCivil(year, 3, 8)) * DAY + 25_200,
      sundayFrom(daysOfCivil(year, 11, 1)) * DAY + 21_600,
    ],
  },
  "Asia/Kolkata": { standard: { eastSeconds: 19_800, abbreviation: "IST" } },
};

export const simTimeZones: TimeZones = {
  names: () => Object.keys(zones),
  nameOf: (text) => Object.keys(zones).find((name) => name.toLowerCase() === text.toLowerCase()),
  at(name, unixSeconds) {
    const zone = zones[name] ?? (zones["UTC"] as Zone); // it is in the table above
    if (zone.summer === undefined || zone.summerOf === undefined) return zone.standard;
    const at = unixSeconds - UNIX_TO_2000;
    const [from, to] = zone.summerOf(civilOfDays(Math.floor(at / DAY)).year);
    return at >= from && at < to ? zone.summer : zone.standard;
  },
};
