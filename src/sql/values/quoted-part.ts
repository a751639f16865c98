/** The quoting that the fields of a record literal and the bounds of a range literal share. */
import { replaceEach } from "../budget/long-strings.ts";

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
