/**
 * Searching, splitting and replacing in strings that a user controls. The watchdog cannot interrupt the built-in
 * functions of V8, and these three can run for a minute: `indexOf` is quadratic for a long pattern, and `split` and a
 * global `replace` collect all matches in one call. Short strings still go to the built-in functions.
 */
import { SqlError } from "../sql-error.ts";
import { checkItemCount, checkLength } from "./size-limits.ts";

/** The maximum number of characters per call of a built-in function. */
const CHUNK_LENGTH = 256 * 1024;
/** V8 applies Boyer-Moore, which is linear, to the last 250 characters of a pattern. */
const LINEAR_PATTERN_LENGTH = 250;

/** Returns a function like `text.indexOf(pattern, from)`. */
export function searcher(pattern: string): (text: string, from: number) => number {
  let borders: Int32Array | undefined;
  return (text, from) => {
    if (pattern.length > text.length - from) return -1;
    if (pattern.length > LINEAR_PATTERN_LENGTH)
      return searchLong(text, pattern, from, (borders ??= bordersOf(pattern)));
    for (let at = from; ; at += CHUNK_LENGTH) {
      if (text.length - at <= 2 * CHUNK_LENGTH) return text.indexOf(pattern, at);
      const found = text.slice(at, at + CHUNK_LENGTH + pattern.length).indexOf(pattern);
      if (found >= 0) return at + found;
    }
  };
}

/** For each prefix, the length of its longest proper suffix that is also a prefix. */
function bordersOf(pattern: string): Int32Array {
  const borders = new Int32Array(pattern.length);
  for (let i = 1, length = 0; i < pattern.length; i++) {
    const unit = pattern.charCodeAt(i);
    while (length > 0 && pattern.charCodeAt(length) !== unit) length = borders[length - 1] ?? 0;
    if (pattern.charCodeAt(length) === unit) length++;
    borders[i] = length;
  }
  return borders;
}

/** Source  Knuth, Morris and Pratt 1977, "Fast Pattern Matching in Strings" */
function searchLong(text: string, pattern: string, from: number, borders: Int32Array): number {
  for (let i = from, length = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    while (length > 0 && pattern.charCodeAt(length) !== unit) length = borders[length - 1] ?? 0;
    if (pattern.charCodeAt(length) === unit && ++length === pattern.length) return i + 1 - length;
  }
  return -1;
}

/** As `text.split(separator)`, lazily for a long string. The separator is not empty. */
export function partsOf(text: string, separator: string): Iterable<string> {
  return text.length <= CHUNK_LENGTH && separator.length <= LINEAR_PATTERN_LENGTH
    ? text.split(separator)
    : lazyParts(text, separator);
}

function* lazyParts(text: string, separator: string): Iterable<string> {
  const search = searcher(separator);
  let at = 0;
  for (let found = search(text, 0); found >= 0; found = search(text, at)) {
    yield text.slice(at, found);
    at = found + separator.length;
  }
  yield text.slice(at);
}

/** As `Array.from`. Fails with 54000 at the limit for arrays. */
export function listOf<T>(items: Iterable<T>): T[] {
  const list: T[] = [];
  for (const item of items) checkItemCount(list.push(item));
  return list;
}

/** Builds a string from very many parts without keeping an object for each. Fails with 54000 when it gets too long. */
export class TextBuilder {
  #text = "";
  #parts: string[] = [];
  #length = 0;

  add(part: string): void {
    checkLength((this.#length += part.length));
    if (this.#parts.push(part) < 4_096) return;
    this.#text += this.#parts.join("");
    this.#parts = [];
  }

  finish(): string {
    return this.#text + this.#parts.join("");
  }
}

/** As `text.replace(pattern, by)`. The pattern is global and matches no empty string. */
export function replaceEach(text: string, pattern: RegExp, by: (match: string, ...groups: string[]) => string): string {
  if (text.length <= CHUNK_LENGTH) {
    let length = 0;
    return text.replace(pattern, (match: string, ...groups: string[]) => {
      const replacement = by(match, ...groups);
      checkLength((length += replacement.length));
      return replacement;
    });
  }
  const out = new TextBuilder();
  let at = 0;
  for (const match of text.matchAll(pattern)) {
    out.add(text.slice(at, match.index) + by(match[0], ...match.slice(1)));
    at = match.index + match[0].length;
  }
  out.add(text.slice(at));
  return out.finish();
}

/** Splits a string into chunks that are safe for built-in functions. Surrogate pairs are not split. */
export function* chunksOf(text: string, length: number = CHUNK_LENGTH): Iterable<string> {
  for (let at = 0, end = 0; at < text.length; at = end) {
    end = at + length;
    if ((text.codePointAt(end - 1) ?? 0) > 0xffff) end++;
    yield text.slice(at, end);
  }
}

/** Applies a function that maps each character independently, one chunk at a time. */
export function mapChunks(text: string, map: (chunk: string) => string): string {
  if (text.length <= CHUNK_LENGTH) return map(text);
  const out = new TextBuilder();
  for (const chunk of chunksOf(text)) out.add(map(chunk));
  return out.finish();
}

/** Letters of common scripts, and ASCII. Normalization never moves one, or combines it with what precedes it. */
const normalizationBoundary = /[ -~À-ɏЀ-ѿぁ-ゖ一-鿿가-힣]/g;
/** Sorting combining marks is quadratic. Unicode's stream-safe format allows 30 in a row. */
const manyMarks = /(?<![\p{M}\uff9e\uff9f])[\p{M}\uff9e\uff9f]{1000}/u;

/** As `text.normalize(form)`. */
export function normalizeInChunks(text: string, form: string): string {
  if (manyMarks.test(text)) throw new SqlError("54000", "cannot normalize 1000 or more combining characters in a row");
  const out = new TextBuilder();
  for (let at = 0, end = 0; at < text.length; at = end) {
    normalizationBoundary.lastIndex = at + CHUNK_LENGTH;
    end = normalizationBoundary.exec(text)?.index ?? text.length;
    if (end - at > 8 * CHUNK_LENGTH)
      throw new SqlError("54000", "cannot normalize a string of this length that has no space");
    out.add(text.slice(at, end).normalize(form));
  }
  return out.finish();
}

/** Removes the backslash before each escaped character. */
export const unescaped = (text: string): string => replaceEach(text, /\\([^])/g, (_, character) => character);
