/**
 * Times in headers: `Thu, 24 Dec 2026 04:00:00 GMT`.
 * Source  RFC 9110, section 5.6.7.
 */

const DAY_SECONDS = 86_400;
const TWO_DIGITS = Array.from({ length: 60 }, (_, number) => String(number).padStart(2, "0"));

let last = { day: Number.NaN, text: "" };

/** Equivalent to `toUTCString`, which is slow and so is called only for the date part. */
export function httpDate(ms: number): string {
  const seconds = Math.floor(ms / 1_000);
  const day = Math.floor(seconds / DAY_SECONDS);
  if (day !== last.day) last = { day, text: new Date(1_000 * seconds).toUTCString().slice(0, -"00:00:00 GMT".length) };
  const rest = seconds - day * DAY_SECONDS;
  return `${last.text}${TWO_DIGITS[Math.floor(rest / 3_600)]}:${TWO_DIGITS[Math.floor(rest / 60) % 60]}:${TWO_DIGITS[rest % 60]} GMT`;
}
