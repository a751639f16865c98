/**
 * Underscores between digits, and the prefixes `0x`, `0o` and `0b`, in the input of integers and numerics.
 * Source  PostgreSQL 17, section 4.1.2.6 of its documentation.
 */
import { trimSpaces } from "./ascii.ts";

const PREFIXED = /^([+-]?)(0x[\da-f_]+|0o[0-7_]+|0b[01_]+)$/i;
/** More digits would take long to convert. */
const PREFIXED_LENGTH_MAX = 4_096;

/** Returns the number in plain decimal digits, and any other text unchanged. */
export function decimalSpelling(text: string): string {
  const trimmed = trimSpaces(text);
  const [, sign = "", prefixed] = trimmed.length > PREFIXED_LENGTH_MAX ? [] : (PREFIXED.exec(trimmed) ?? []);
  if (prefixed !== undefined) return /__|_$/.test(prefixed) ? text : sign + BigInt(prefixed.replaceAll("_", ""));
  return /(?<!\d)_|_(?!\d)/.test(trimmed) ? text : trimmed.replaceAll("_", "");
}
