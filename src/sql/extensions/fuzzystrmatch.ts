/**
 * fuzzystrmatch: edit distances and phonetic codes.
 * Source  PostgreSQL 15, appendix F.17; Levenshtein 1965; Knuth 1973, chapter 6 (Soundex).
 */
import { fn } from "../functions/define-function.ts";
import { SqlError } from "../sql-error.ts";
import { utf8Length } from "../values/jsonb-order.ts";
import type { ExtensionContents } from "./define-extension.ts";
import { doubleMetaphone } from "./double-metaphone.ts";
import { metaphone } from "./metaphone.ts";

const LENGTH_MAX = 255;

function charactersOf(text: string): readonly string[] {
  const characters = Array.from(text.slice(0, 2 * LENGTH_MAX + 1));
  if (characters.length <= LENGTH_MAX) return characters;
  throw new SqlError("22023", `levenshtein argument exceeds maximum length of ${LENGTH_MAX} characters`);
}

function levenshtein(from: string, to: string, insertion = 1, deletion = 1, substitution = 1): number {
  const [source, target] = [charactersOf(from), charactersOf(to)];
  const row = Int32Array.from({ length: source.length + 1 }, (_, i) => i * deletion);
  for (const [j, wanted] of target.entries()) {
    let diagonal = row[0] ?? 0;
    let left = (row[0] = (j + 1) * insertion);
    for (let i = 0; i < source.length; i++) {
      const above = row[i + 1] ?? 0;
      left = Math.min(above + insertion, left + deletion, diagonal + (source[i] === wanted ? 0 : substitution));
      row[i + 1] = left;
      diagonal = above;
    }
  }
  return row[source.length] ?? 0;
}

/** The result is exact up to `max`. A negative `max` is no limit. */
const atMost = (distance: number, max: number): number => (max < 0 ? distance : Math.min(distance, max + 1));

/** For A to Z. */
const SOUNDEX_DIGITS = "01230120022455012623010202";
const SOUNDEX_LENGTH = 4;

const digitOf = (character: string): string | undefined =>
  /[a-z]/i.test(character) ? SOUNDEX_DIGITS[Number.parseInt(character, 36) - 10] : undefined;

function soundex(text: string): string {
  const start = text.search(/[a-z]/i);
  if (start < 0) return "";
  let code = text.charAt(start).toUpperCase();
  for (let i = start + 1; i < text.length && code.length < SOUNDEX_LENGTH; i++) {
    const [before, digit] = [text.charAt(i - 1), digitOf(text.charAt(i))];
    if (digit !== undefined && digit !== "0" && digit !== (digitOf(before) ?? before)) code += digit;
  }
  return code.padEnd(SOUNDEX_LENGTH, "0");
}

function difference(_: unknown, first: string, second: string): number {
  const [a, b] = [soundex(first), soundex(second)];
  return Array.from({ length: SOUNDEX_LENGTH }).filter((_item, i) => a[i] === b[i]).length;
}

function checkedMetaphone(_: unknown, text: string, length: number): string {
  if (text === "") return "";
  if (utf8Length(text) > LENGTH_MAX)
    throw new SqlError("22023", `argument exceeds the maximum length of ${LENGTH_MAX} bytes`);
  if (length > LENGTH_MAX) throw new SqlError("22023", `output exceeds the maximum length of ${LENGTH_MAX} bytes`);
  if (length <= 0) throw new SqlError("2200F", "output cannot be empty string");
  return metaphone(text, length);
}

export const fuzzystrmatch = (): ExtensionContents => ({
  functions: [
    fn("levenshtein(text, text) int4", (_, from: string, to: string) => levenshtein(from, to)),
    fn(
      "levenshtein(text, text, int4, int4, int4) int4",
      (_, from: string, to: string, insertion: number, deletion: number, substitution: number) =>
        levenshtein(from, to, insertion, deletion, substitution),
    ),
    fn("levenshtein_less_equal(text, text, int4) int4", (_, from: string, to: string, max: number) =>
      atMost(levenshtein(from, to), max),
    ),
    fn(
      "levenshtein_less_equal(text, text, int4, int4, int4, int4) int4",
      (_, from: string, to: string, insertion: number, deletion: number, substitution: number, max: number) =>
        atMost(levenshtein(from, to, insertion, deletion, substitution), max),
    ),
    ...["soundex", "text_soundex"].map((name) => fn(`${name}(text) text`, (_, text: string) => soundex(text))),
    fn("difference(text, text) int4", difference),
    fn("metaphone(text, int4) text", checkedMetaphone),
    fn("dmetaphone(text) text", (_, text: string) => doubleMetaphone(text)[0]),
    fn("dmetaphone_alt(text) text", (_, text: string) => doubleMetaphone(text)[1]),
  ],
  unsupported: ["daitch_mokotoff"],
});
