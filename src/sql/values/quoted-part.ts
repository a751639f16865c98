/** The quoting that the fields of a record literal and the bounds of a range literal share. */
import { type Budget, LONG_WORK } from "../budget/budget.ts";
import { mapChunks, replaceEach } from "../budget/long-strings.ts";
import { checkLength } from "../budget/size-limits.ts";

/** For one character that needs an escape. */
const QUOTE_WORK = 100;

/**
 * Charged by the length of `text`, because the size of the value is no estimate of it: each level of nesting doubles
 * the quotes of the inner ones.
 */
export function quoted(text: string, budget: Budget): string {
  const quote = (): string => `"${mapChunks(text, (piece) => piece.replace(/["\\]/g, "$&$&"))}"`;
  const work = text.length * QUOTE_WORK;
  if (work < LONG_WORK) {
    budget.spend(work);
    return quote();
  }
  checkLength(text.length);
  const result = budget.watched(text.length, quote, work);
  budget.created(result.length, work);
  return result;
}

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
