/**
 * Time zones in POSIX notation: `UTC+3`, `+02:00`, `<+03>-03`, `CET-1CEST,M3.5.0,M10.5.0/3`. A positive offset is west
 * of Greenwich, the opposite of ISO 8601.
 * Source  PostgreSQL 15, appendix B.5, and tzparse() in src/timezone/localtime.c.
 */
import { civilOfDays, daysInMonth, daysOfCivil } from "../../base/civil-days.ts";
import type { ZoneOffset } from "../../ports/time-zones.ts";
import { SECONDS_PER_DAY, weekdayOf } from "./date-time.ts";

const HOUR = 3_600;
const NAME = "(<[^>]*>|[^<\\d,+-][^\\d,+-]*)";
const OFFSET = "([+-]?\\d+(?::\\d+){0,2})";
const RULE = `(J?\\d+|M\\d+\\.\\d+\\.\\d+)(?:/${OFFSET})?`;
const zonePattern = new RegExp(`^${NAME}?${OFFSET}(?:${NAME}${OFFSET}?(?:[,;]${RULE},${RULE})?)?$`);
const TEXT_MAX = 255;

/** Returns the offset at an instant (seconds since 2000), or undefined if the upper-case `text` is not valid. */
export function parsePosixZone(text: string): ((seconds: number) => ZoneOffset) | undefined {
  const match = text.length > TEXT_MAX ? null : zonePattern.exec(text);
  if (match === null) return undefined;
  // Daylight saving time without rules follows those of the United States.
  const [, name = "", offset = "", dstName, dstOffset, start = "M3.2.0", startAt = "2", end = "M11.1.0", endAt = "2"] =
    match;
  const west = secondsOf(offset);
  if (west === undefined) return undefined;
  const standard = { eastSeconds: 0 - west, abbreviation: unquoted(name) };
  if (dstName === undefined) return () => standard;
  const dstWest = dstOffset === undefined ? west - HOUR : secondsOf(dstOffset);
  const [startOf, endOf] = [transition(start, startAt), transition(end, endAt)];
  if (dstWest === undefined || startOf === undefined || endOf === undefined) return undefined;
  const daylight = { eastSeconds: 0 - dstWest, abbreviation: unquoted(dstName) };
  return (seconds) => {
    const { year } = civilOfDays(Math.floor((seconds - west) / SECONDS_PER_DAY));
    const [from, to] = [startOf(year) + west, endOf(year) + dstWest];
    const isDaylight = from <= to ? seconds >= from && seconds < to : seconds >= from || seconds < to;
    return isDaylight ? daylight : standard;
  };
}

const unquoted = (name: string): string => (name.startsWith("<") ? name.slice(1, -1) : name);

function secondsOf(text: string): number | undefined {
  const [hours = 0, minutes = 0, seconds = 0] = text.split(":").map((part) => Math.abs(Number(part)));
  if (hours > 167 || minutes > 59 || seconds > 60) return undefined;
  const size = hours * HOUR + minutes * 60 + seconds;
  return text.startsWith("-") ? -size : size;
}

/** Returns the local time of a transition in a given year, in seconds since 2000. */
function transition(date: string, time: string): ((year: number) => number) | undefined {
  const [dayIn, seconds] = [transitionDay(date), secondsOf(time)];
  if (dayIn === undefined || seconds === undefined) return undefined;
  return (year) => dayIn(year) * SECONDS_PER_DAY + seconds;
}

/** `M3.5.0` is the last Sunday of March, `J60` is always March 1, and `59` counts from 0 and includes February 29. */
function transitionDay(date: string): ((year: number) => number) | undefined {
  const [number = 0, week = 0, weekday = 0] = date.replace(/^[JM]/, "").split(".").map(Number);
  if (date.startsWith("M")) {
    if (number < 1 || number > 12 || week < 1 || week > 5 || weekday > 6) return undefined;
    return (year) => {
      const first = daysOfCivil(year, number, 1);
      const day = ((weekday - weekdayOf(first) + 7) % 7) + (week - 1) * 7;
      return first + (day < daysInMonth(year, number) ? day : day - 7);
    };
  }
  if (number > 365) return undefined;
  if (!date.startsWith("J")) return (year) => daysOfCivil(year, 1, 1) + number;
  if (number < 1) return undefined;
  return (year) => (number < 60 ? daysOfCivil(year, 1, 1) + number - 1 : daysOfCivil(year, 3, 1) + number - 60);
}
