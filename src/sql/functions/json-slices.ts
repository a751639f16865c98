/** Slices members and elements out of json text. The text is valid, so finding the end of each part is enough. */
import { parseJson } from "../values/json-parser.ts";

/** Part of a string. Without a bound, millions of escapes would overflow the stack. */
const stringPart = /[^"\\]*(?:\\[^][^"\\]*){0,1000}/y;
const scalar = /[^\s,\]}]+/y;
const space = /\s*/y;

export type JsonKind = "object" | "array" | "string" | "number" | "boolean" | "null";

export function kindOfJson(text: string): JsonKind {
  const first = text.trimStart().charAt(0);
  if (first === "{") return "object";
  if (first === "[") return "array";
  if (first === '"') return "string";
  return first === "t" || first === "f" ? "boolean" : first === "n" ? "null" : "number";
}

export interface JsonSlice {
  /** Undefined in arrays. */
  readonly key: string | undefined;
  readonly text: string;
}

function matchAt(pattern: RegExp, text: string, at: number): number {
  pattern.lastIndex = at;
  return at + (pattern.exec(text)?.[0].length ?? 0);
}

function endOfString(text: string, at: number): number {
  let end = matchAt(stringPart, text, at + 1);
  while (end + 1 < text.length && text.charAt(end) === "\\") end = matchAt(stringPart, text, end);
  return end + 1;
}

function endOfValue(text: string, at: number): number {
  const first = text.charAt(at);
  if (first === '"') return endOfString(text, at);
  if (first !== "{" && first !== "[") return matchAt(scalar, text, at);
  let depth = 0;
  for (let i = at; i < text.length; i++) {
    const character = text.charAt(i);
    if (character === '"') i = endOfString(text, i) - 1;
    else if (character === "{" || character === "[") depth++;
    else if ((character === "}" || character === "]") && --depth === 0) return i + 1;
  }
  return text.length;
}

/** The members of an object or the elements of an array. Empty for a scalar. */
export function* jsonSlices(text: string): Iterable<JsonSlice> {
  const start = matchAt(space, text, 0);
  const isObject = text.charAt(start) === "{";
  if (!isObject && text.charAt(start) !== "[") return;
  let at = matchAt(space, text, start + 1);
  while (at < text.length && text.charAt(at) !== "}" && text.charAt(at) !== "]") {
    let key: string | undefined;
    if (isObject) {
      const end = endOfString(text, at);
      key = stringOfJson(text.slice(at, end));
      at = matchAt(space, text, matchAt(space, text, end) + 1); // after the colon
    }
    const end = endOfValue(text, at);
    yield { key, text: text.slice(at, end) };
    at = matchAt(space, text, end);
    if (text.charAt(at) === ",") at = matchAt(space, text, at + 1);
  }
}

export function stringOfJson(text: string): string {
  const inner = text.slice(1, -1);
  if (!inner.includes("\\")) return inner;
  const tree = parseJson(text);
  return typeof tree === "string" ? tree : inner;
}

/** The result of ->>: a string without its quotes, and SQL NULL for null. */
export function unquoteJson(text: string): string | null {
  const kind = kindOfJson(text);
  if (kind === "null") return null;
  return kind === "string" ? stringOfJson(text.trim()) : text;
}

/** With duplicate keys, the last member wins. */
export function jsonMember(text: string, key: string): string | null {
  if (kindOfJson(text) !== "object") return null;
  let found: string | null = null;
  for (const slice of jsonSlices(text)) if (slice.key === key) found = slice.text;
  return found;
}

/** From the end if the index is negative. */
export function jsonItem(text: string, index: number): string | null {
  if (kindOfJson(text) !== "array") return null;
  return Array.from(jsonSlices(text)).at(index)?.text ?? null;
}
