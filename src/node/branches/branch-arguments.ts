/** Parses what a user gives for a new branch. All failures are REQUEST_INVALID, and their messages are only reasons. */
import { BRANCH_NAME_RULE, isBranchName } from "../../access/branch-name.ts";
import { AlthingError } from "../../base/errors.ts";
import { parseDuration } from "../../config/setting-types.ts";
import { MAIN_NAME } from "./branch.ts";

const TTL_MS_MAX = 3_650 * 86_400_000;
const TIME = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d)(?::(\d\d)(?:\.(\d{1,9}))?)?(?:Z|([+-]\d\d)(?::?(\d\d))?)$/;

const invalid = (reason: string): AlthingError => new AlthingError("REQUEST_INVALID", reason);

export function checkName(name: string): void {
  if (name === MAIN_NAME) throw invalid("this name belongs to the cluster's own data");
  if (typeof name !== "string" || !isBranchName(name)) throw invalid(BRANCH_NAME_RULE);
}

/** Returns milliseconds. */
export function parseTtl(ttl: string): number {
  const ms = parseDuration(ttl);
  if (ms !== undefined && ms >= 1 && ms <= TTL_MS_MAX) return ms;
  throw invalid("ttl must be a duration with a unit, of at most 3650d and more than 0, such as 90s, 12h or 7d");
}

/** Returns microseconds since 1970. */
export function parseTime(at: string | number, nowMs: number): number {
  const forms = "a past duration such as -5m, or a time with its zone such as 2026-03-01T09:30:00Z";
  if (typeof at === "number") {
    // Milliseconds and nanoseconds are off by a factor of 1,000.
    if (at > 100 * nowMs && at < 10_000 * nowMs) return at;
    throw invalid(`at ${at} is not a timestamp of the cluster, in microseconds since 1970; give a Date, ${forms}`);
  }
  const micros = microsOf(at, nowMs);
  if (micros !== undefined && Number.isFinite(micros)) return micros;
  throw invalid(`at must be ${forms}`);
}

function microsOf(text: string, nowMs: number): number | undefined {
  if (/^\d{16}$/.test(text)) return Number(text);
  if (text.startsWith("-")) return 1_000 * (nowMs - (parseDuration(text.slice(1)) ?? Number.NaN));
  const [, day, minute, second = "00", fraction = "", zoneHours = "+00", zoneMinutes = "00"] = TIME.exec(text) ?? [];
  if (day === undefined) return undefined;
  // oxlint-disable-next-line no-restricted-globals -- parses a given time
  const ms = Date.parse(`${day}T${minute}:${second}${zoneHours}:${zoneMinutes}`);
  return 1_000 * ms + Number(fraction.padEnd(6, "0").slice(0, 6));
}
