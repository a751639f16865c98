/**
 * LIKE and SIMILAR TO. A LIKE pattern is split at its % signs, and each piece is searched for after the previous one.
 * The time is therefore at most the length of the string times that of a piece.
 */
import { BoundedMap } from "../../base/bounded-map.ts";
import { listOf, searcher } from "../budget/long-strings.ts";
import { SqlError } from "../sql-error.ts";
import { characterCount, isPlain } from "../values/text-order.ts";

type Matcher = (text: string) => boolean;

const CACHE_ENTRIES_MAX = 500;
const CACHED_LENGTH_MAX = 10_000;
const cache = new BoundedMap<Matcher>(CACHE_ENTRIES_MAX);

export function likeMatcher(pattern: string): Matcher {
  if (pattern.length > CACHED_LENGTH_MAX) return compile(pattern);
  return cache.get(pattern) ?? cache.put(pattern, compile(pattern));
}

/** A compiled pattern needs one object per character. */
const PATTERN_LENGTH_MAX = 1_000_000;

function checkPatternLength({ length }: string): void {
  if (length > PATTERN_LENGTH_MAX)
    throw new SqlError("54000", `pattern is longer than ${PATTERN_LENGTH_MAX} characters`);
}

function checkEscape(escape: string): void {
  if (characterCount(escape) <= 1) return;
  throw new SqlError("22025", "invalid escape string", { hint: "Escape string must be empty or one character." });
}

/** A character, or undefined for `_`. */
type Segment = readonly (string | undefined)[];

function compile(pattern: string): Matcher {
  checkPatternLength(pattern);
  const segments: (string | undefined)[][] = [[]];
  const last = (): (string | undefined)[] => segments.at(-1) ?? [];
  let isEscaped = false;
  for (const character of pattern) {
    if (isEscaped) last().push(character);
    else if (character === "%") segments.push([]);
    else if (character !== "\\") last().push(character === "_" ? undefined : character);
    isEscaped = !isEscaped && character === "\\";
  }
  if (isEscaped) {
    // PostgreSQL only reports the error if the string continues past the end of the pattern.
    const continues = compile(`${pattern.slice(0, -1)}_%`);
    return (text) => {
      if (continues(text)) throw new SqlError("22025", "LIKE pattern must not end with escape character");
      return false;
    };
  }
  const first = segments[0] ?? [];
  if (segments.every((segment) => !segment.includes(undefined)))
    return compilePlain(segments.map((segment) => segment.join("")));
  if (segments.length === 1)
    return (text) => matchesAt(charactersOf(text), first, 0) && charactersOf(text).length === first.length;
  return (text) => matchSegments(charactersOf(text), segments);
}

/** Without `_`, the built-in string searches suffice. */
function compilePlain(segments: readonly string[]): Matcher {
  const [start = "", ...rest] = segments;
  const end = rest.pop();
  if (end === undefined) return (text) => text === start;
  const middle = rest
    .filter((segment) => segment !== "")
    .map((segment) => ({ length: segment.length, search: searcher(segment) }));
  if (middle.length === 0 && end === "") return (text) => text.startsWith(start);
  if (middle.length === 1 && start === "" && end === "") return (text) => middle[0]?.search(text, 0) !== -1;
  return (text) => {
    if (text.length < start.length + end.length || !text.startsWith(start) || !text.endsWith(end)) return false;
    let at = start.length;
    for (const segment of middle) {
      const found = segment.search(text, at);
      if (found < 0) return false;
      at = found + segment.length;
    }
    return at <= text.length - end.length;
  };
}

const charactersOf = (text: string): ArrayLike<string> => (isPlain(text) ? text : listOf(text));

function matchesAt(text: ArrayLike<string>, segment: Segment, at: number): boolean {
  if (at < 0 || at + segment.length > text.length) return false;
  for (const [i, character] of segment.entries()) {
    if (character !== undefined && text[at + i] !== character) return false;
  }
  return true;
}

function matchSegments(text: ArrayLike<string>, segments: readonly Segment[]): boolean {
  const [start = [], ...rest] = segments;
  const end = rest.pop() ?? [];
  if (text.length < start.length + end.length) return false;
  if (!matchesAt(text, start, 0) || !matchesAt(text, end, text.length - end.length)) return false;
  let at = start.length;
  for (const segment of rest) {
    while (at + segment.length <= text.length - end.length && !matchesAt(text, segment, at)) at++;
    at += segment.length;
    if (at > text.length - end.length) return false;
  }
  return true;
}

/** Rewrites a pattern to use backslash as its escape character: `LIKE 'a#_b' ESCAPE '#'`. */
export function likeEscape(pattern: string, escape: string): string {
  checkEscape(escape);
  if (escape === "\\") return pattern;
  checkPatternLength(pattern);
  let out = "";
  let isEscaped = false;
  for (const character of pattern) {
    if (character === escape && !isEscaped) {
      out += "\\";
      isEscaped = true;
    } else {
      out += character === "\\" && !isEscaped ? "\\\\" : character;
      isEscaped = false;
    }
  }
  return out;
}

/** SIMILAR TO's pattern as a regular expression: % is .*, _ is a dot, and the whole text must match. */
export function similarToRegex(pattern: string, escape: string): string {
  checkEscape(escape);
  checkPatternLength(pattern);
  let out = "";
  let quotes = 0;
  let isEscaped = false;
  /** Where the outermost bracket expression starts in `out`, and how many brackets are open. */
  let [bracketAt, depth] = [0, 0];
  for (const character of pattern) {
    if (isEscaped) {
      out += character === '"' && depth === 0 ? separator(quotes++) : `\\${character}`;
      isEscaped = false;
    } else if (character === escape) isEscaped = true;
    else if (character === "[") {
      if (depth++ === 0) bracketAt = out.length;
      out += character;
    } else if (depth > 0) {
      const isFirst = out.length === bracketAt + 1 || (out.length === bracketAt + 2 && out.endsWith("^"));
      if (character === "]" && !isFirst) depth--;
      out += character === "\\" ? "\\\\" : character;
    } else out += translations.get(character) ?? character;
  }
  return `^(?:${out})$`;
}

const translations = new Map(
  Object.entries({ "%": ".*", _: ".", "(": "(?:", "\\": "\\\\", ".": "\\.", "^": "\\^", $: "\\$" }),
);

/** substring() returns the part between two separators. What precedes it is as short as possible. */
function separator(count: number): string {
  if (count < 2) return count === 0 ? "){1,1}?(" : "){1,1}(?:";
  throw new SqlError("2200C", "SQL regular expression may not contain more than two escape-double-quote separators");
}
