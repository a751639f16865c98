/** to_char, to_date, to_timestamp and to_number. */
import {
  checkedDate,
  checkedTimestamp,
  isFiniteTimestamp,
  joinTimestamp,
  roundMicros,
  secondsOfTimestamp,
} from "../values/date-time.ts";
import { instantOf, localOf, sessionZone } from "../values/date-types.ts";
import { infinityOf } from "../values/infinite-interval.ts";
import type { Numeric } from "../values/numeric.ts";
import type { Interval } from "../values/sql-value.ts";
import { fixedZone } from "../values/time-zone.ts";
import { type FunctionDefinition, fn, stable } from "./define-function.ts";
import { formatFloat, formatInteger, formatNumeric } from "./number-format.ts";
import { parseFormattedNumber } from "./number-format-parser.ts";
import { formatInterval, formatTimestamp } from "./time-format.ts";
import { parseFormattedTime } from "./time-format-parser.ts";

export const formatFunctions: readonly FunctionDefinition[] = [
  fn(
    "to_char(timestamp, text) text",
    (_, at: bigint, pattern: string) =>
      pattern === "" || !isFiniteTimestamp(at) ? null : formatTimestamp(at, pattern),
    stable,
  ),
  fn(
    "to_char(timestamptz, text) text",
    (env, at: bigint, pattern: string) => {
      if (pattern === "" || !isFiniteTimestamp(at)) return null;
      const zone = sessionZone(env).at(secondsOfTimestamp(at));
      return formatTimestamp(localOf(at, env), pattern, zone);
    },
    stable,
  ),
  fn(
    "timeofday() text",
    (env) => {
      const at = env.clock();
      const zone = sessionZone(env).at(secondsOfTimestamp(at));
      return formatTimestamp(localOf(at, env), "Dy Mon DD HH24:MI:SS.US YYYY TZ", zone);
    },
    { volatility: "volatile" },
  ),
  fn(
    "to_char(interval, text) text",
    (_, value: Interval, pattern: string) =>
      pattern === "" || infinityOf(value) !== 0 ? null : formatInterval(value, pattern),
    stable,
  ),
  fn("to_char(numeric, text) text", (_, value: Numeric, pattern: string) => formatNumeric(value, pattern), stable),
  fn("to_char(int4, text) text", (_, value: number, pattern: string) => formatInteger(value, pattern), stable),
  fn("to_char(int8, text) text", (_, value: bigint, pattern: string) => formatInteger(value, pattern), stable),
  fn("to_char(float4, text) text", (_, value: number, pattern: string) => formatFloat(value, pattern, 6), stable),
  fn("to_char(float8, text) text", (_, value: number, pattern: string) => formatFloat(value, pattern, 15), stable),
  fn(
    "to_date(text, text) date",
    (_, text: string, pattern: string) => checkedDate(parseFormattedTime(text, pattern).days),
    stable,
  ),
  fn(
    "to_timestamp(text, text) timestamptz",
    (env, text: string, pattern: string) => {
      const { days, micros, eastSeconds, precision } = parseFormattedTime(text, pattern);
      const zone = eastSeconds === undefined ? undefined : fixedZone(eastSeconds);
      return roundMicros(checkedTimestamp(instantOf(joinTimestamp(days, micros), env, zone)), precision);
    },
    stable,
  ),
  fn(
    "to_number(text, text) numeric",
    (_, text: string, pattern: string) => parseFormattedNumber(text, pattern),
    stable,
  ),
];
