/** The text formats of ranges, `[1,5)`, and of multiranges, `{[1,5),[7,)}`. */
import { checkItemCount } from "../budget/size-limits.ts";
import { SqlError } from "../sql-error.ts";
import { delimiterAt, quoted, unquoted } from "./quoted-part.ts";
import {
  type Bound,
  EMPTY_RANGE,
  includesLower,
  includesUpper,
  lowerBound,
  type Range,
  type RangeAlgebra,
  upperBound,
} from "./range.ts";
import type { ValueEnvironment } from "./value-environment.ts";

export function rangeText(range: Range, { subtype }: RangeAlgebra, environment: ValueEnvironment): string {
  if (range.isEmpty) return "empty";
  const boundText = ({ value }: Bound): string => {
    if (value === null) return "";
    const text = subtype.textOf(value, environment);
    return /^$|[()[\],"\\ \t-\r]/.test(text) ? quoted(text, environment.budget) : text;
  };
  const [open, close] = [includesLower(range) ? "[" : "(", includesUpper(range) ? "]" : ")"];
  return `${open}${boundText(range.lower)},${boundText(range.upper)}${close}`;
}

function skipSpace(text: string, from: number): number {
  const pattern = /[^ \t-\r]/g;
  pattern.lastIndex = from;
  return pattern.exec(text)?.index ?? text.length;
}

const isEmptyAt = (text: string, at: number): boolean => /^empty$/i.test(text.slice(at, at + 5));

export function parseRange(text: string, algebra: RangeAlgebra, environment: ValueEnvironment): Range {
  const malformed = (detail: string): SqlError =>
    new SqlError("22P02", `malformed range literal: "${text}"`, { detail });
  const start = skipSpace(text, 0);
  if (isEmptyAt(text, start)) {
    if (skipSpace(text, start + 5) < text.length) throw malformed('Junk after "empty" key word.');
    return EMPTY_RANGE;
  }
  if (text[start] !== "[" && text[start] !== "(") throw malformed("Missing left parenthesis or bracket.");
  const comma = delimiterAt(text, start + 1, ",)]");
  if (comma >= 0 && text[comma] !== ",") throw malformed("Missing comma after lower bound.");
  const end = comma < 0 ? -1 : delimiterAt(text, comma + 1, ",)]");
  if (end < 0) throw malformed("Unexpected end of input.");
  if (text[end] === ",") throw malformed("Too many commas.");
  if (skipSpace(text, end + 1) < text.length) throw malformed("Junk after right parenthesis or bracket.");
  const [lower = null, upper = null] = [text.slice(start + 1, comma), text.slice(comma + 1, end)].map((raw) =>
    raw === "" ? null : algebra.subtype.parse(unquoted(raw), -1, environment),
  );
  return algebra.make(lowerBound(lower, text[start] === "["), upperBound(upper, text[end] === "]"));
}

/** Returns the ranges as they are written. */
export function parseRanges(text: string, algebra: RangeAlgebra, environment: ValueEnvironment): readonly Range[] {
  const malformed = (detail: string): SqlError =>
    new SqlError("22P02", `malformed multirange literal: "${text}"`, { detail });
  const expected = (at: number, what: string): SqlError =>
    malformed(at < 0 || at >= text.length ? "Unexpected end of input." : `Expected ${what}.`);
  let at = skipSpace(text, 0);
  if (text[at] !== "{") throw malformed("Missing left brace.");
  const ranges: Range[] = [];
  const first = skipSpace(text, at + 1);
  if (text[first] === "}") at = first;
  while (text[at] !== "}") {
    const start = skipSpace(text, at + 1);
    const isEmpty = isEmptyAt(text, start);
    if (!isEmpty && text[start] !== "[" && text[start] !== "(") throw expected(start, "range start");
    const end = isEmpty ? start + 4 : delimiterAt(text, start + 1, ")]");
    if (end < 0) throw expected(end, "range end");
    checkItemCount(ranges.push(parseRange(text.slice(start, end + 1), algebra, environment)));
    at = skipSpace(text, end + 1);
    if (text[at] !== "," && text[at] !== "}") throw expected(at, "comma or end of multirange");
  }
  if (skipSpace(text, at + 1) < text.length) throw malformed("Junk after closing right brace.");
  return ranges;
}
