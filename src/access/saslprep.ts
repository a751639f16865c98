/**
 * Normalizes a password, so that it has the same bytes with every keyboard and every client. For example, "é" is one
 * code point on some systems, and "e" followed by an accent on others.
 * Source  RFC 4013 (SASLprep) over RFC 3454, as PostgreSQL and libpq implement it: characters are checked before
 *         normalization, and a rejected password is used unchanged. Libraries check after normalization
 *         (design/package.md#dependencies).
 */
import { forbidden, ignored, leftToRight, rightToLeft, spaces } from "./stringprep-tables.ts";

const SPACE = 0x20;

export function saslPrep(password: string): string {
  if (/^[\0-\x7f]*$/.test(password)) return password;
  const characters: number[] = [];
  for (const character of password) {
    const codePoint = character.codePointAt(0) ?? 0;
    if (spaces.has(codePoint)) characters.push(SPACE);
    else if (!ignored.has(codePoint)) characters.push(codePoint);
  }
  if (characters.length === 0 || characters.some((one) => forbidden.has(one)) || isMixed(characters)) return password;
  return characters
    .map((one) => String.fromCodePoint(one))
    .join("")
    .normalize("NFKC");
}

/** RFC 3454, section 6: a string that mixes both writing directions is rejected. */
function isMixed(characters: readonly number[]): boolean {
  if (!characters.some((one) => rightToLeft.has(one))) return false;
  if (characters.some((one) => leftToRight.has(one))) return true;
  return ![characters.at(0), characters.at(-1)].every((end) => end !== undefined && rightToLeft.has(end));
}
