/**
 * The text of arrays: `{1,NULL,"a b"}`, `{{1,2},{3,4}}`, `[2:3]={5,6}`.
 * Source  PostgreSQL 15, src/backend/utils/adt/arrayfuncs.c, array_in() and array_out().
 */

import { runToEnd } from "../../base/slices.ts";
import type { Budget } from "../budget/budget.ts";
import { unescaped } from "../budget/long-strings.ts";
import { checkItemCount, joinChecked } from "../budget/size-limits.ts";
import type { Steps } from "../budget/steps.ts";
import { SqlError } from "../sql-error.ts";
import { skipSpaces, trimSpacesEnd } from "./ascii.ts";
import { escaped } from "./quoted-part.ts";
import { SqlArray, type SqlValue } from "./sql-value.ts";
import { trimTrailing } from "./text-order.ts";
import { ELEMENT_BYTES } from "./value-size.ts";

export const DIMENSIONS_MAX = 6;

const SPECIAL = /[{}",\\ \t-\r]/;
const BACKSLASHED = "\\$&";

const needsQuotes = (text: string): boolean =>
  text === "" || SPECIAL.test(text) || (text.length === 4 && text.toLowerCase() === "null");

const quoted = (text: string, budget: Budget): string =>
  needsQuotes(text) ? `"${escaped(text, BACKSLASHED, budget)}"` : text;

export function arrayText(array: SqlArray, itemText: (item: SqlValue) => string, budget: Budget): string {
  if (array.lengths.length === 0) return "{}";
  const items = array.items.map((item) => (item === null ? "NULL" : quoted(itemText(item), budget)));
  return boundsText(array) + (nestItems(items, array.lengths, (list) => `{${joinChecked(list, ",")}}`) ?? "");
}

/** Combines the items of an array to its innermost lists, and those to lists of lists. Undefined: it is empty. */
export function nestItems<T>(
  items: readonly T[],
  lengths: readonly number[],
  listOf: (list: readonly T[], depth: number) => T,
): T | undefined {
  for (const [depth, length] of [...lengths.entries()].reverse()) {
    const lists: T[] = [];
    for (let i = 0; i < items.length; i += length) lists.push(listOf(items.slice(i, i + length), depth));
    items = lists;
  }
  return items[0];
}

/**
 * `arrayText` for a long array. `itemText` returns the pieces of a long item. Short ones are joined up to about `size`
 * characters. An empty piece marks work without output.
 */
export function* arrayPieces(
  array: SqlArray,
  itemText: (item: SqlValue) => string | (() => Iterable<string>),
  size: number,
  budget: Budget,
): Iterable<string> {
  const strides = array.lengths.map((_, i) => array.lengths.slice(i).reduce((product, length) => product * length));
  const innermost = strides.at(-1) ?? 1;
  let short: string[] = [];
  let length = 0;
  for (let i = 0; i < array.items.length; i++) {
    let before = ",";
    if (i % innermost === 0) {
      const levels = strides.filter((stride) => i % stride === 0).length;
      before = (i === 0 ? boundsText(array) : `${"}".repeat(levels)},`) + "{".repeat(levels);
    }
    const item = array.items[i] ?? null;
    const text = item === null ? undefined : itemText(item);
    const whole = text === undefined ? "NULL" : typeof text === "string" ? quoted(text, budget) : "";
    short.push(before, whole);
    length += before.length + whole.length;
    if (length < size && typeof text !== "function") continue;
    yield short.join("");
    [short, length] = [[], 0];
    if (typeof text === "function") yield* quotedPieces(text, budget);
  }
  yield short.join("") + (array.items.length === 0 ? "{}" : "}".repeat(strides.length));
}

function* quotedPieces(pieces: () => Iterable<string>, budget: Budget): Iterable<string> {
  let isQuoted = false;
  let start = "";
  for (const piece of pieces()) {
    if (start.length < 5) start += piece;
    if ((isQuoted = SPECIAL.test(piece))) break;
    yield "";
  }
  isQuoted ||= needsQuotes(start);
  if (isQuoted) yield '"';
  for (const piece of pieces()) yield isQuoted ? escaped(piece, BACKSLASHED, budget) : piece;
  if (isQuoted) yield '"';
}

function boundsText(array: SqlArray): string {
  if (array.lowerBounds.every((bound) => bound === 1)) return "";
  const bounds = array.lengths.map((length, i) => {
    const from = array.lowerBounds[i] ?? 1;
    return `[${from}:${from + length - 1}]`;
  });
  return `${bounds.join("")}=`;
}

interface Item {
  readonly text: string;
  readonly isQuoted: boolean;
}

/** How a long array is parsed: in pieces of about `size` characters. */
interface Pieces {
  readonly budget: Budget | undefined;
  readonly size: number;
}

const ONE_PIECE: Pieces = { budget: undefined, size: Number.POSITIVE_INFINITY };

/** Reads the items as text first. `parseItem` is called for all but NULL. */
export const parseArray = (text: string, parseItem: (text: string) => SqlValue): SqlArray =>
  runToEnd(arraySteps(text, parseItem, ONE_PIECE));

export function* arraySteps(text: string, parseItem: (text: string) => SqlValue, pieces: Pieces): Steps<SqlArray> {
  const malformed = (detail: string): SqlError =>
    new SqlError("22P02", `malformed array literal: "${text}"`, { detail });
  let at = skipSpaces(text);
  const bounds = parseBounds(text.slice(at), malformed);
  at += bounds.length;
  if (text[at] !== "{") {
    throw malformed(
      bounds.length > 0
        ? 'Array contents must start with "{".'
        : 'Array value must start with "{" or dimension information.',
    );
  }
  const { items, lengths, end } = yield* new ArrayReader(text, at, malformed, pieces).read();
  if (skipSpaces(text, end) < text.length) throw malformed("Junk after closing right brace.");
  if (bounds.length > 0) {
    const isSame =
      lengths.length === bounds.lengths.length && lengths.every((length, i) => length === bounds.lengths[i]);
    if (!isSame) throw malformed("Specified array dimensions do not match array contents.");
  }
  const values: SqlValue[] = [];
  let work = 0;
  for (const { text: item, isQuoted } of items) {
    values.push(!isQuoted && item.length === 4 && item.toLowerCase() === "null" ? null : parseItem(item));
    if ((work += item.length + 1) < pieces.size) continue;
    work = 0;
    yield 0;
  }
  return new SqlArray(values, lengths, bounds.length > 0 ? bounds.lowerBounds : undefined);
}

interface Bounds {
  /** The number of characters that the bounds occupy; 0 if there are none. */
  readonly length: number;
  readonly lengths: readonly number[];
  readonly lowerBounds: readonly number[];
}

function parseBounds(text: string, malformed: (detail: string) => SqlError): Bounds {
  if (!text.startsWith("[")) return { length: 0, lengths: [], lowerBounds: [] };
  const match = /^((?:[ \t-\r]*\[[+-]?\d+(?::[+-]?\d+)?\])+)[ \t-\r]*(=?)[ \t-\r]*/.exec(text);
  if (match === null) throw malformed('"[" must introduce explicitly-specified array dimensions.');
  if (match[2] === "") throw malformed('Missing "=" after array dimensions.');
  const lengths: number[] = [];
  const lowerBounds: number[] = [];
  for (const [, first, last] of (match[1] ?? "").matchAll(/\[([+-]?\d+)(?::([+-]?\d+))?\]/g)) {
    const from = last === undefined ? 1 : Number(first);
    const to = Number(last ?? first);
    if (to < from) throw new SqlError("2202E", "upper bound cannot be less than lower bound");
    if (from < -2_147_483_648 || to >= 2_147_483_647) throw boundTooLarge(from);
    lengths.push(to - from + 1);
    lowerBounds.push(from);
  }
  checkDimensions(lengths.length);
  return { length: match[0].length, lengths, lowerBounds };
}

export const boundTooLarge = (lowerBound: number): SqlError =>
  new SqlError("54000", `array lower bound is too large: ${lowerBound}`);

export function checkDimensions(count: number): void {
  if (count > DIMENSIONS_MAX) {
    throw new SqlError(
      "54000",
      `number of array dimensions (${count}) exceeds the maximum allowed (${DIMENSIONS_MAX})`,
    );
  }
}

class ArrayReader {
  readonly #text: string;
  readonly #malformed: (detail: string) => SqlError;
  readonly #pieces: Pieces;
  #at: number;

  constructor(text: string, at: number, malformed: (detail: string) => SqlError, pieces: Pieces) {
    this.#pieces = pieces;
    this.#text = text;
    this.#at = at;
    this.#malformed = malformed;
  }

  /** Not recursive: `counts` has the member count so far of each open list, `lengths` that of closed lists. */
  *read(): Steps<{ readonly items: readonly Item[]; readonly lengths: readonly number[]; readonly end: number }> {
    const items: Item[] = [];
    const counts: number[] = [];
    const lengths: (number | undefined)[] = [];
    let itemDepth: number | undefined;
    let last: "start" | "open" | "member" | "comma" = "start";
    for (let pausedAt = 0, charged = 0; ;) {
      if (this.#at - pausedAt >= this.#pieces.size) {
        yield (items.length - charged) * ELEMENT_BYTES;
        [pausedAt, charged] = [this.#at, items.length];
      }
      this.#at = skipSpaces(this.#text, this.#at);
      const character = this.#text[this.#at];
      if (character === undefined) throw this.#malformed("Unexpected end of input.");
      if (character === "{") {
        if (last === "member" || (itemDepth !== undefined && counts.length >= itemDepth)) throw this.#unexpected("{");
        this.#at++;
        counts.push(0);
        checkDimensions(counts.length);
        last = "open";
      } else if (character === "}") {
        const isEmpty = last === "open" && items.length === 0;
        if (last !== "member" && !isEmpty) throw this.#unexpected("}");
        this.#at++;
        const count = counts.pop() ?? 0;
        const known = lengths[counts.length];
        if (known !== undefined && known !== count) {
          throw this.#malformed("Multidimensional arrays must have sub-arrays with matching dimensions.");
        }
        lengths[counts.length] = count;
        if (counts.length === 0)
          return { items, lengths: items.length === 0 ? [] : lengths.map((length) => length ?? 0), end: this.#at };
        counts[counts.length - 1] = (counts.at(-1) ?? 0) + 1;
        last = "member";
      } else if (character === ",") {
        if (last !== "member") throw this.#unexpected(",");
        this.#at++;
        last = "comma";
      } else {
        if (last === "member") throw this.#malformed("Unexpected array element.");
        itemDepth ??= counts.length;
        if (itemDepth > counts.length) throw this.#malformed("Unexpected array element.");
        if (itemDepth < counts.length || (items.length === 0 && lengths.length > 0)) {
          throw this.#malformed("Multidimensional arrays must have sub-arrays with matching dimensions.");
        }
        items.push(this.#item());
        checkItemCount(items.length);
        counts[counts.length - 1] = (counts.at(-1) ?? 0) + 1;
        last = "member";
      }
    }
  }

  #unexpected(character: string): SqlError {
    return this.#malformed(`Unexpected "${character}" character.`);
  }

  #item(): Item {
    const pattern =
      this.#text[this.#at] === '"'
        ? /"([^"\\]*(?:\\[^][^"\\]*)*)"/y
        : /((?:[^"\\{},]|\\[^])[^"\\{},]*(?:\\[^][^"\\{},]*)*)/y;
    pattern.lastIndex = this.#at;
    const match = pattern.exec(this.#text);
    const isQuoted = this.#text[this.#at] === '"';
    if (match === null) throw this.#malformed("Unexpected end of input.");
    this.#at += match[0].length;
    const raw = match[1] ?? "";
    if (!isQuoted && this.#text[this.#at] === '"') throw this.#malformed("Unexpected array element.");
    if (!raw.includes("\\")) return { text: isQuoted ? raw : trimSpacesEnd(raw), isQuoted };
    let end = isQuoted ? raw.length : trimSpacesEnd(raw).length;
    const backslashes = end - trimTrailing(raw.slice(0, end), "\\").length;
    if (backslashes % 2 === 1) end++; // an escaped space belongs to the element
    const text = raw.slice(0, end);
    const { budget, size } = this.#pieces;
    const isLong = budget !== undefined && text.length > size;
    return { text: isLong ? budget.watched(0, () => unescaped(text), text.length) : unescaped(text), isQuoted: true };
  }
}
