/**
 * White space and letter case as PostgreSQL's input functions define them: ASCII only. JavaScript's `trim`, `\s` and
 * `toLowerCase` also cover U+00A0, U+3000, U+FEFF and the Kelvin sign, which are data in SQL.
 */
import { replaceEach } from "../budget/long-strings.ts";

/** Space, tab, line feed, vertical tab, form feed and carriage return. */
export const isSpace = (code: number): boolean => code === 0x20 || (code >= 0x09 && code <= 0x0d);

/** Returns the first position at or after `at` that is not white space. */
export function skipSpaces(text: string, at = 0): number {
  while (isSpace(text.charCodeAt(at))) at++;
  return at;
}

export function trimSpacesEnd(text: string): string {
  let end = text.length;
  while (isSpace(text.charCodeAt(end - 1))) end--;
  return text.slice(0, end);
}

export const trimSpaces = (text: string): string => trimSpacesEnd(text.slice(skipSpaces(text)));

export const asciiLower = (text: string): string => replaceEach(text, /[A-Z]+/g, (letters) => letters.toLowerCase());
export const asciiUpper = (text: string): string => replaceEach(text, /[a-z]+/g, (letters) => letters.toUpperCase());
