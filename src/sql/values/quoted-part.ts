/** The quoting that the fields of a record literal and the bounds of a range literal share. Arrays escape alike. */
import { type Budget, BYTE_WORK, LONG_WORK } from "../budget/budget.ts";
import { mapChunks, replaceEach } from "../budget/long-strings.ts";

/** For one character that needs an escape. */
const ESCAPE_WORK = 100;
/** Testing is much cheaper than a replacement that finds nothing. */
const ESCAPABLE = /["\\]/;

/**
 * Escapes quotes and backslashes with a `replacement` of `String.replace`. Charged by the length of `text`, because the
 * size of a nested value is no estimate of it: each level doubles the escapes of the inner ones.
 */
export function escaped(text: string, replacement: string, budget: Budget): string {
  if (!ESCAPABLE.test(text)) {
    budget.spend(text.length * BYTE_WORK);
    return text;
  }
  budget.spendOnEscapes(text.length);
  const escape = (): string => mapChunks(text, (piece) => piece.replace(/["\\]/g, replacement));
  const work = text.length * ESCAPE_WORK;
  if (work < LONG_WORK) {
    budget.spend(work);
    return escape();
  }
  const result = budget.watched(text.length, escape, work);
  budget.created(result.length, work);
  return result;
}

export const quoted = (text: string, budget: Budget): string => `"${escaped(text, "$&$&", budget)}"`;

/** The position of the first of `delimiters` that is neither quoted nor escaped, or −1. */
export function delimiterAt(text: string, from: number, delimiters: string): number {
  let isQuoted = false;
  for (let at = from; at < text.length; at++) {
    const character = text.charAt(at);
    if (character === "\\") at++;
    else if (character === '"') isQuoted = !isQuoted;
    else if (!isQuoted && delimiters.includes(character)) return at;
  }
  return -1;
}

/** A backslash escapes any character. Quotes may enclose any section, and within them `""` is one quote. */
export function unquoted(raw: string): string {
  let isQuoted = false;
  return replaceEach(raw, /\\[^]|"+/g, (match) => {
    if (match.startsWith("\\")) return match.slice(1);
    const inside = isQuoted ? match.length : match.length - 1;
    isQuoted = inside % 2 === 0;
    return '"'.repeat(inside >> 1);
  });
}
