/** The differences from PostgreSQL 17 that generated calls may show (docs/reference/postgresql-differences.md). */
import { parseNumeric } from "../../values/numeric-text.ts";
import { divideRounded, pow10 } from "../../values/powers-of-ten.ts";
import type { Outcomes } from "./compare-calls.ts";

const isValue = (outcome: string): boolean => outcome.startsWith("(");

/** At most a few units in the last of 15 digits. */
function isClose(expected: string, got: string): boolean {
  const [a = 0, b = 0] = [expected, got].map((text) => Number(text.slice(1, -1)));
  return isValue(expected) && isValue(got) && Math.abs(a - b) <= 1e-14 * Math.abs(a) + 1e-320;
}

/** The result with more decimal places rounds to the other. */
export function isSameWhenRounded(expected: string, got: string): boolean {
  const [a, b] = [expected, got].map((text) => parseNumeric(text.replace(/[()]/g, "")));
  if (a?.kind !== "finite" || b?.kind !== "finite") return false;
  const [short, long] = a.scale < b.scale ? [a, b] : [b, a];
  return divideRounded(long.coefficient, pow10(long.scale - short.scale)) === short.coefficient;
}

const differences: readonly ((outcomes: Outcomes) => boolean)[] = [
  // V8 and the C library round these differently, and a C compiler may fuse a multiplication with an addition.
  ({ name, expected, literal }) =>
    /^(a?(sin|cos|tan|cot)[hd2]*|cbrt|\|\|\/|exp|ln|log\d*|pow\w*|\^|var\w+|stddev\w*)\(float/.test(name) &&
    isClose(expected, literal),
  // A numeric power with an integer exponent is rounded to 16 decimal places, and not to 16 significant digits.
  ({ name, expected, literal }) => /^(pow\w*|\^)\(numeric/.test(name) && isSameWhenRounded(expected, literal),
  // PostgreSQL overflows without an error.
  ({ name, sql, expected, literal }) =>
    isValue(expected) &&
    ((literal === "22008" && (name.startsWith("make_interval") || /"age".*infinity|"timezone".*807 us/.test(sql))) ||
      (name.startsWith("to_char(interval") && /214748364|807 us/.test(sql))),
  ({ name, sql }) => /\btime(tz)?\b/.test(name) && sql.includes("807 us"),
  ({ name, sql }) => /^-\(timestamp\w*, timestamp/.test(name) && sql.includes("294276"),
  ({ name, expected }) => name.startsWith("width_bucket(float8") && expected === "(-2147483648)",
  ({ name, sql }) => /^to_char\(int[48]/.test(name) && /\d{5}.*V/.test(sql),
  // PostgreSQL reads malformed input up to the first error.
  ({ name, sql, literal }) =>
    (name === "cast(text) xid" && literal.startsWith("22")) ||
    (name === "cast(text) tid" && literal === "22P02" && /\(,|,\)/.test(sql)) ||
    (name.startsWith("decode") && literal === "22023" && /=[^=']/.test(sql)) ||
    (name.endsWith("[]") && literal === "22P02" && /^\('\[[^=]*(\d[+-]|[+-]\D)/.test(sql)),
  // PostgreSQL computes a variance for avg, which can overflow.
  ({ name, expected, literal }) => name.startsWith("avg(float") && expected === "22003" && isValue(literal),
  // A NULL argument makes the result NULL before the other arguments are evaluated.
  ({ name, sql, expected }) => /^(like|similar)\(/.test(name) && sql.startsWith("null") && expected.startsWith("22"),
  // PostgreSQL allows white space before an exponent's digits.
  ({ name, sql, literal }) => name.startsWith("cast(text) numeric") && /e[ \t-\r]/.test(sql) && literal === "22P02",
  // Whether a LIKE pattern that ends in its escape character is an error depends on how far the match gets.
  ({ sql, expected, literal }) => expected === "22025" && /%_[%_]*[\\#😀]'/u.test(sql) && isValue(literal),
  // Input that is both malformed and out of range.
  ({ name, expected, literal }) => name.startsWith("cast(text)") && expected === "22003" && literal === "22P02",
  // PostgreSQL ignores a day of the year that does not exist if the month is also given.
  ({ name, sql, literal }) => /^to_(date|timestamp)/.test(name) && literal === "22008" && /366.*DDD|53.*WW/s.test(sql),
  // PostgreSQL treats an interval as a date in the year 0.
  ({ name, sql, literal }) => name.startsWith("to_char(interval") && literal === "22007" && /I[DYW]|J/.test(sql),
  // In PostgreSQL the type name has the collation C, in which only ASCII characters are letters.
  ({ name, sql, literal }) => /^!?~(\*?|~\*)\(name/.test(name) && /[^\0-~]|u00e9/.test(sql) && isValue(literal),
  // PostgreSQL cannot compare the elements of an array of cursor names.
  ({ sql, expected, literal }) => expected === "42883" && sql.includes("::refcursor[]") && isValue(literal),
  // PostgreSQL's abbreviation of an IPv6 network can omit groups that are not zero.
  ({ name, expected, literal }) =>
    name === "abbrev(cidr)" && expected.includes("::") && isValue(literal) && literal.length > expected.length,
  // PostgreSQL traps the overflow of the smallest amount divided by -1 as a floating-point exception.
  ({ name, expected, literal }) => name.startsWith("/(money") && expected === "22P01" && literal === "22003",
  // Where errors are suppressed, PostgreSQL forgets one that follows `.**` at level 0, and continues with level 1.
  ({ name, sql, expected, literal }) =>
    name.startsWith("jsonb_path_") && /\.\*\*\.\w+\(\)/.test(sql) && isValue(expected) && literal.includes("null"),
  // Our `pg_lsn` has 63 bits.
  ({ name, sql, literal }) => name === "cast(text) pg_lsn" && literal === "22003" && /'[89a-f][\da-f]{7}\//i.test(sql),
  // PostgreSQL reads an OID with a leading zero as octal, and sorts an `oidvector` by its length first.
  ({ sql, literal }) => /['"][\s+-]*0\d+\s*["'][^:]*::(?:text\)::)?oid\b/.test(sql) && isValue(literal),
  ({ name, literal }) => /^[<>]=?\(oidvector/.test(name) && isValue(literal),
  // These operators suppress errors, in PostgreSQL except that of an undefined variable.
  ({ name, expected, literal }) => /^@[?@]\(jsonb/.test(name) && expected === "42704" && isValue(literal),
  // The C library counts U+FEFF as a letter.
  ({ name, sql, literal }) => name.startsWith("to_tsvector") && sql.includes("\ufeff") && isValue(literal),
  // PostgreSQL avoids the overflow of bounds that are this far apart.
  ({ name, sql, literal }) => name.startsWith("width_bucket(float8") && sql.includes("e308") && literal === "22003",
  // The excerpt for a conjunction, a negation or a phrase is chosen as in PostgreSQL 15.
  ({ name, sql, expected, literal }) =>
    name.startsWith("ts_headline") && /&|!|<[-\d]>/.test(sql) && isValue(expected) && isValue(literal),
  // These are reported as not supported.
  ({ name, sql, literal }) => /^to_(date|timestamp)/.test(name) && literal === "0A000" && /TZ/i.test(sql),
  ({ sql, literal }) => literal === "0A000" && /\(\?[a-z]*[be]/.test(sql),
];

/** Literals and stored values must agree in any case. */
export const isKnownDifference = (outcomes: Outcomes): boolean =>
  outcomes.literal === outcomes.stored && differences.some((applies) => applies(outcomes));
