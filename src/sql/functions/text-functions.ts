/** Functions of text. Positions count characters from 1. */

import { utf8 } from "../../base/bytes.ts";
import { hashBytes, hashTextExtended } from "../../base/hash-text.ts";
import {
  chunksOf,
  listOf,
  mapChunks,
  normalizeInChunks,
  partsOf,
  replaceEach,
  searcher,
  TextBuilder,
} from "../budget/long-strings.ts";
import { checkItemCount, checkLength, joinChecked } from "../budget/size-limits.ts";
import { SqlError } from "../sql-error.ts";
import { withoutPadding } from "../values/comparison.ts";
import { utf8Length } from "../values/jsonb-order.ts";
import { fullText, Inet } from "../values/network-types.ts";
import { parseInteger } from "../values/number-types.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlType } from "../values/sql-type.ts";
import { SqlArray, type SqlValue } from "../values/sql-value.ts";
import { characterCount, isPlain, sliceCharacters } from "../values/text-order.ts";
import { md5 } from "./bytea-functions.ts";
import { checkedInteger } from "./casts.ts";
import {
  type CallTypes,
  type FunctionDefinition,
  fn,
  generic,
  genericOperator,
  lax,
  laxStable,
  operator,
  setOf,
  stable,
} from "./define-function.ts";
import { lowerCase, upperCase } from "./letter-case.ts";
import { quoteIdentifier, quoteLiteral } from "./quote.ts";
import type { Evaluate } from "./resolved-call.ts";

/** As in SQL, positions before the first character count toward the length. */
function substring(text: string, start: number, length?: number): string {
  if (length === undefined) return sliceCharacters(text, Math.max(start - 1, 0));
  if (length < 0) throw new SqlError("22011", "negative substring length not allowed");
  return sliceCharacters(text, Math.max(start - 1, 0), Math.max(start - 1 + length, 0));
}

function pad(text: string, length: number, fill: string, isLeft: boolean): string {
  checkLength(length);
  const count = characterCount(text);
  if (count >= length) return sliceCharacters(text, 0, Math.max(length, 0));
  if (fill === "") return text;
  const missing = length - count;
  const padding = sliceCharacters(fill.repeat(Math.ceil(missing / characterCount(fill))), 0, missing);
  return isLeft ? padding + text : text + padding;
}

function trim(text: string, characters: string, isStart: boolean, isEnd: boolean): string {
  if (characters === " ") {
    if (isStart && isEnd) return withoutPadding(text.replace(/^ +/, ""));
    return isStart ? text.replace(/^ +/, "") : withoutPadding(text);
  }
  const set = new Set(listOf(characters));
  const all = isPlain(text) ? text : charactersOf(text);
  let [from, to] = [0, all.length];
  while (isStart && from < to && set.has(all[from] ?? "")) from++;
  while (isEnd && from < to && set.has(all[to - 1] ?? "")) to--;
  return typeof all === "string" ? all.slice(from, to) : all.slice(from, to).join("");
}

function part(text: string, separator: string, position: number): string {
  if (position === 0) throw new SqlError("22023", "field position must not be zero");
  if (separator === "") return position === 1 || position === -1 ? text : "";
  if (position < 0) return listOf(partsOf(text, separator)).at(position) ?? "";
  let count = 0;
  for (const field of partsOf(text, separator)) if (++count === position) return field;
  return "";
}

function positionOf(text: string, needle: string): number {
  const at = searcher(needle)(text, 0);
  return at < 0 ? 0 : characterCount(text.slice(0, at)) + 1;
}

function translate(text: string, from: string, to: string): string {
  const targets = listOf(to);
  const map = new Map<string, string>();
  for (const [i, character] of listOf(from).entries()) if (!map.has(character)) map.set(character, targets[i] ?? "");
  return mapChunks(text, (piece) => Array.from(piece, (character) => map.get(character) ?? character).join(""));
}

function characterOf(code: number): string {
  if (code === 0) throw new SqlError("54000", "null character not permitted");
  if (code < 0) throw new SqlError("22023", "character number must be positive");
  if (code > 0x10_ffff || (code >= 0xd800 && code < 0xe000)) {
    throw new SqlError("54000", `requested character too large for encoding: ${code}`);
  }
  return String.fromCodePoint(code);
}

function overlay(text: string, by: string, start: number, length = characterCount(by)): string {
  if (start <= 0) throw new SqlError("22011", "negative substring length not allowed");
  if (start + length > 2_147_483_647) throw new SqlError("22003", "integer out of range");
  return sliceCharacters(text, 0, start - 1) + by + sliceCharacters(text, Math.max(start - 1 + length, 0));
}

function normalized(text: string, form: string): string {
  if (!/^NFK?[CD]$/i.test(form)) throw new SqlError("22023", `invalid normalization form: ${form}`);
  return normalizeInChunks(text, form.toUpperCase());
}

const capitalize = (text: string): string =>
  replaceEach(text, /[\p{Alphabetic}\p{Nd}]+/gu, (word) => {
    const [first = ""] = word;
    return upperCase(first) + lowerCase(word.slice(first.length));
  });

function reversed(text: string): string {
  const pieces = Array.from(chunksOf(text), (piece) => Array.from(piece).reverse().join(""));
  return pieces.reverse().join("");
}

function repeat(text: string, count: number): string {
  if (count <= 0) return "";
  checkLength(text.length * count);
  return text.repeat(count);
}

/** As a cast to text: `true` and `10.0.0.1/32`, where the output functions say `t` and `10.0.0.1`. */
function castText(value: SqlValue, type: SqlType, environment: SqlEnvironment): string {
  if (value instanceof Inet) return fullText(value);
  return typeof value === "boolean" ? String(value) : type.textOf(value, environment);
}

interface Directive {
  readonly position: string | undefined;
  readonly isLeft: boolean;
  readonly width: string | undefined;
  readonly letter: string;
}

const directive = /%(?:%|(?:(\d+)\$)?(-*)(\d+|\*(?:\d+\$)?)?([^]?))/g;

function format(
  environment: SqlEnvironment,
  pattern: string,
  args: readonly SqlValue[],
  typeOf: (index: number) => SqlType,
): string {
  let next = 0;
  const nextArgument = (position: string | undefined): number => {
    if (position !== undefined && Number(position) === 0) {
      throw new SqlError("22023", "format specifies argument 0, but arguments are numbered from 1");
    }
    const index = position === undefined ? next : Number(position) - 1;
    if (index >= args.length) throw new SqlError("22023", "too few arguments for format()");
    next = index + 1;
    return index;
  };
  const one = ({ position, isLeft, width, letter }: Directive): string => {
    if (letter === "") {
      throw new SqlError("22023", "unterminated format() type specifier", { hint: 'For a single "%" use "%%".' });
    }
    let size = Number(width ?? 0);
    if (width?.startsWith("*") === true) {
      const at = nextArgument(width.length > 1 ? width.slice(1, -1) : undefined);
      const argument = args[at] ?? null;
      size = argument === null ? 0 : parseInteger(typeOf(at + 1).textOf(argument, environment), "integer");
    }
    if (!"sIL".includes(letter)) {
      throw new SqlError("22023", `unrecognized format() type specifier "${letter}"`, {
        hint: 'For a single "%" use "%%".',
      });
    }
    const index = nextArgument(position);
    const value = args[index] ?? null;
    let text: string;
    if (value === null) {
      if (letter === "I") throw new SqlError("22004", "null values cannot be formatted as an SQL identifier");
      text = letter === "L" ? "NULL" : "";
    } else {
      const plain = typeOf(index + 1).textOf(value, environment);
      text = letter === "s" ? plain : letter === "I" ? quoteIdentifier(plain) : quoteLiteral(plain);
    }
    return pad(text, Math.max(Math.abs(size), characterCount(text)), " ", !isLeft && size >= 0);
  };
  return replaceEach(
    pattern,
    directive,
    (match, position?: string, minus?: string, width?: string, letter: string = "") =>
      match === "%%" ? "%" : one({ position, isLeft: (minus ?? "") !== "", width, letter }),
  );
}

function formatCall({ typeOf }: CallTypes): Evaluate {
  return (env, pattern: string | null, ...args) => (pattern === null ? null : format(env, pattern, args, typeOf));
}

function charactersOf(text: string): string[] {
  checkItemCount(characterCount(text));
  return Array.from(text);
}

function splitToArray(text: string, separator: string | null, nullText?: SqlValue): (string | null)[] {
  if (text === "") return [];
  const parts = separator === null ? charactersOf(text) : separator === "" ? [text] : listOf(partsOf(text, separator));
  return parts.map((item) => (item === nullText ? null : item));
}

// Declared as int4
const optionalInt = (value: SqlValue | undefined): number | undefined => value as number | undefined;
const optionalText = (value: SqlValue | undefined, fallback: string): string =>
  value === undefined ? fallback : (value as string); // declared as text

export const textFunctions: readonly FunctionDefinition[] = [
  operator("text || text text", (_, a: string, b: string) => {
    checkLength(a.length + b.length);
    return a + b;
  }),
  ...["length", "char_length", "character_length"].flatMap((name) => [
    fn(`${name}(text) int4`, (_, text: string) => characterCount(text)),
    fn(`${name}(bpchar) int4`, (_, text: string) => characterCount(withoutPadding(text))),
  ]),
  fn("octet_length(text) int4", (_, text: string) => utf8Length(text)),
  fn("octet_length(bpchar) int4", (_, text: string) => utf8Length(text)),
  fn("bit_length(text) int4", (_, text: string) => checkedInteger(utf8Length(text) * 8, "integer")),
  fn("lower(text) text", (_, text: string) => lowerCase(text)),
  fn("upper(text) text", (_, text: string) => upperCase(text)),
  fn("initcap(text) text", (_, text: string) => capitalize(text)),
  ...["substr", "substring"].map((name) =>
    fn(`${name}(text, int4, int4=) text`, (_, text: string, start: number, length) =>
      substring(text, start, optionalInt(length)),
    ),
  ),
  fn("left(text, int4) text", (_, text: string, count: number) =>
    sliceCharacters(text, 0, count >= 0 ? count : Math.max(0, characterCount(text) + count)),
  ),
  fn("right(text, int4) text", (_, text: string, count: number) =>
    sliceCharacters(text, count >= 0 ? Math.max(0, characterCount(text) - count) : -count),
  ),
  fn("lpad(text, int4, text=) text", (_, text: string, length: number, fill) =>
    pad(text, length, optionalText(fill, " "), true),
  ),
  fn("rpad(text, int4, text=) text", (_, text: string, length: number, fill) =>
    pad(text, length, optionalText(fill, " "), false),
  ),
  fn("btrim(text, text=) text", (_, text: string, set) => trim(text, optionalText(set, " "), true, true)),
  fn("ltrim(text, text=) text", (_, text: string, set) => trim(text, optionalText(set, " "), true, false)),
  fn("rtrim(text, text=) text", (_, text: string, set) => trim(text, optionalText(set, " "), false, true)),
  fn("position(text, text) int4", (_, text: string, needle: string) => positionOf(text, needle)),
  fn("strpos(text, text) int4", (_, text: string, needle: string) => positionOf(text, needle)),
  fn("starts_with(text, text) bool", (_, text: string, start: string) => text.startsWith(start)),
  operator("text ^@ text bool", (_, text: string, start: string) => text.startsWith(start)),
  fn("replace(text, text, text) text", (_, text: string, from: string, to: string) => {
    if (from === "") return text;
    const out = new TextBuilder();
    let replacement = "";
    for (const piece of partsOf(text, from)) {
      out.add(replacement + piece);
      replacement = to;
    }
    return out.finish();
  }),
  fn("translate(text, text, text) text", (_, text: string, from: string, to: string) => translate(text, from, to)),
  fn("reverse(text) text", (_, text: string) => reversed(text)),
  fn("repeat(text, int4) text", (_, text: string, count: number) => repeat(text, count)),
  fn("split_part(text, text, int4) text", (_, text: string, separator: string, n: number) => part(text, separator, n)),
  fn("overlay(text, text, int4, int4=) text", (_, text: string, by: string, start: number, length) =>
    overlay(text, by, start, optionalInt(length)),
  ),
  fn("ascii(text) int4", (_, text: string) => text.codePointAt(0) ?? 0),
  fn("chr(int4) text", (_, code: number) => characterOf(code)),
  fn("normalize(text, text=) text", (_, text: string, form) => normalized(text, optionalText(form, "NFC"))),
  fn(
    "is_normalized(text, text=) bool",
    (_, text: string, form) => text === normalized(text, optionalText(form, "NFC")),
  ),
  fn("quote_ident(text) text", (_, text: string) => quoteIdentifier(text)),
  fn("quote_literal(text) text", (_, text: string) => quoteLiteral(text)),
  generic(
    "quote_literal(anyelement) text",
    ({ typeOf }) =>
      (env, value) =>
        quoteLiteral(castText(value, typeOf(0), env)),
    stable,
  ),
  fn("quote_nullable(text) text", (_, text: string | null) => (text === null ? "NULL" : quoteLiteral(text)), lax),
  generic(
    "quote_nullable(anyelement) text",
    ({ typeOf }) =>
      (env, value) =>
        value === null ? "NULL" : quoteLiteral(castText(value, typeOf(0), env)),
    laxStable,
  ),
  fn("hashtextextended(text, int8) int8", (_, text: string, seed: bigint) => hashTextExtended(text, seed)),
  fn("hashtext(text) int4", (_, text: string) => hashBytes(utf8(text))),
  fn("md5(text) text", md5),
  generic(
    "concat(variadic any) text",
    ({ typeOf }) =>
      (env, ...args) =>
        joinChecked(args.map((value, i) => (value === null ? "" : typeOf(i).textOf(value, env)))),
    laxStable,
  ),
  generic(
    "concat_ws(text, variadic any) text",
    ({ typeOf }) =>
      (env, separator: string | null, ...args) => {
        if (separator === null) return null;
        const strings = args.flatMap((value, i) => (value === null ? [] : [typeOf(i + 1).textOf(value, env)]));
        return joinChecked(strings, separator);
      },
    laxStable,
  ),
  generic("format(text) text", formatCall, laxStable),
  generic("format(text, variadic any) text", formatCall, laxStable),
  fn(
    "string_to_array(text, text, text=) text[]",
    (_, text: string | null, separator: string | null, nullText) =>
      text === null ? null : new SqlArray(splitToArray(text, separator, nullText)),
    lax,
  ),
  setOf(
    "string_to_table(text, text, text=) text",
    () => (_, text: string | null, separator: string | null, nullText) =>
      text === null ? [] : splitToArray(text, separator, nullText),
    lax,
  ),
  genericOperator(
    "text || anynonarray text",
    ({ typeOf }) =>
      (env, a: string, b) =>
        a + castText(b, typeOf(1), env),
    stable,
  ),
  genericOperator(
    "anynonarray || text text",
    ({ typeOf }) =>
      (env, a, b: string) =>
        castText(a, typeOf(0), env) + b,
    stable,
  ),
];
