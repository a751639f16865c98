/**
 * Values of hstore: sets of text keys with text or null values, and their text, binary and stored formats.
 * Source  PostgreSQL 15, appendix F.18.1.
 */
import { ByteReader, ByteWriter, utf8 } from "../../base/bytes.ts";
import { replaceEach, TextBuilder, unescaped } from "../budget/long-strings.ts";
import { checkItemCount } from "../budget/size-limits.ts";
import { SqlError } from "../sql-error.ts";
import { invalidBinary } from "../values/define-type.ts";
import { compareKeys, utf8Length } from "../values/jsonb-order.ts";
import type { CustomValue } from "../values/sql-value.ts";
import { readText } from "../values/stored-value.ts";
import { textOfBytes } from "../values/text-types.ts";
import type { ExtensionType } from "./define-extension.ts";

export type Pair = readonly [key: string, value: string | null];

const PAIR_BYTES = 40;

export class Hstore implements CustomValue {
  /** In PostgreSQL's order: by the length of the key, then bytewise. */
  readonly pairs: ReadonlyMap<string, string | null>;
  readonly byteSize: number;

  /** The pairs must be in order, and without duplicates. */
  constructor(pairs: readonly Pair[]) {
    this.pairs = new Map(pairs);
    this.byteSize = pairs.reduce((sum, [key, value]) => sum + PAIR_BYTES + key.length + (value?.length ?? 0), 0);
  }

  /** The first of several values for a key is kept. */
  static of(pairs: readonly Pair[]): Hstore {
    checkItemCount(pairs.length);
    const sorted = pairs.toSorted(([a], [b]) => compareKeys(a, b));
    return new Hstore(sorted.filter(([key], i) => key !== sorted[i - 1]?.[0]));
  }
}

const isSpace = (character: string): boolean => character !== "" && " \t\n\r\f".includes(character);

class HstoreParser {
  readonly #text: string;
  #at = 0;

  constructor(text: string) {
    this.#text = text;
  }

  parse(): Hstore {
    const pairs: Pair[] = [];
    while (this.#next() !== "") {
      if (this.#next() === "=") throw this.#error();
      const key = this.#word("=");
      this.#next();
      this.#expect("=");
      this.#expect(">");
      if (this.#next() === "") throw this.#error();
      const isQuoted = this.#next() === '"';
      const value = this.#word(",");
      checkItemCount(pairs.push([key, !isQuoted && /^null$/i.test(value) ? null : value]));
      if (this.#next() !== "") this.#expect(",");
    }
    return Hstore.of(pairs);
  }

  /** Skips white space. Returns the next character, or "" at the end. */
  #next(): string {
    while (isSpace(this.#text.charAt(this.#at))) this.#at++;
    return this.#text.charAt(this.#at);
  }

  #expect(character: string): void {
    if (this.#text.charAt(this.#at) !== character) throw this.#error();
    this.#at++;
  }

  /** An unquoted word has at least one character, and ends before white space or the delimiter. */
  #word(delimiter: string): string {
    const text = this.#text;
    const isQuoted = text.charAt(this.#at) === '"';
    const start = isQuoted ? ++this.#at : this.#at;
    for (; this.#at < text.length; this.#at++) {
      const character = text.charAt(this.#at);
      if (character === "\\") this.#at++;
      else if (isQuoted ? character === '"' : this.#at > start && (character === delimiter || isSpace(character)))
        break;
    }
    if (this.#at > text.length) throw this.#error();
    const word = unescaped(text.slice(start, this.#at));
    if (isQuoted) this.#expect('"');
    return word;
  }

  /** PostgreSQL 15 has no specific SQLSTATE for these. */
  #error(): SqlError {
    const code = this.#text.codePointAt(this.#at);
    if (code === undefined) return new SqlError("42601", "syntax error in hstore: unexpected end of string");
    const position = utf8Length(this.#text.slice(0, this.#at));
    return new SqlError(
      "42601",
      `syntax error in hstore, near "${String.fromCodePoint(code)}" at position ${position}`,
    );
  }
}

const quoted = (text: string): string => `"${replaceEach(text, /["\\]/g, (match) => `\\${match}`)}"`;

function textOf({ pairs }: Hstore): string {
  const out = new TextBuilder();
  let separator = "";
  for (const [key, value] of pairs) {
    out.add(`${separator}${quoted(key)}=>${value === null ? "NULL" : quoted(value)}`);
    separator = ", ";
  }
  return out.finish();
}

const int32 = (out: ByteWriter, value: number): ByteWriter =>
  out.raw(Uint8Array.of(value >> 24, value >> 16, value >> 8, value));

/** The number of pairs, then each key and value with its length. The length of null is −1. */
function binaryOf({ pairs }: Hstore): Uint8Array {
  const out = int32(new ByteWriter(), pairs.size);
  for (const pair of pairs) {
    for (const text of pair) {
      if (text === null) int32(out, -1);
      else int32(out, utf8Length(text)).rawText(text);
    }
  }
  return out.finish();
}

function readBinary(bytes: Uint8Array): Hstore {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  let at = 0;
  const take = (length: number): number => {
    if (at + length > bytes.length) throw new SqlError("08P01", "insufficient data left in message");
    return (at += length) - length;
  };
  const text = (): string | null => {
    const length = view.getInt32(take(4));
    return length < 0 ? null : textOfBytes(bytes.subarray(take(length), at));
  };
  const pairs: Pair[] = [];
  for (let count = view.getUint32(take(4)); count > 0; count--)
    checkItemCount(pairs.push([checkedKey(text()), text()]));
  if (at < bytes.length) throw invalidBinary();
  return Hstore.of(pairs);
}

export function checkedKey(key: string | null): string {
  if (key === null) throw new SqlError("22004", "null value not allowed for hstore key");
  return key;
}

/** Each key and value follows its length plus one. 0 stands for null. */
function write(out: ByteWriter, { pairs }: Hstore): void {
  for (const pair of pairs)
    for (const text of pair) out.varint(text === null ? 0 : utf8Length(text) + 1).rawText(text ?? "");
}

function read(bytes: Uint8Array): Hstore {
  const input = new ByteReader(bytes);
  const text = (): string | null => {
    const length = input.varint() - 1;
    return length < 0 ? null : readText(input.raw(length), 0, length);
  };
  const pairs: Pair[] = [];
  while (input.remaining > 0) pairs.push([text() ?? "", text()]);
  return new Hstore(pairs);
}

/** As in PostgreSQL: by the concatenation of all keys and values, then by their number and lengths. */
export function sortKey({ pairs }: Hstore): Uint8Array {
  const texts = [...pairs].flat();
  const out = int32(new ByteWriter().raw(utf8(texts.join(""))).u8(0), pairs.size);
  for (const text of texts) int32(out, text === null ? -1 : utf8Length(text));
  return out.finish();
}

export const hstoreType: ExtensionType = {
  name: "hstore",
  functionPrefix: "hstore_",
  representation: "custom",
  category: "U",
  codec: { write, read, sortKey },
  parse: (text) => new HstoreParser(text).parse(),
  textOf,
  binaryOf,
  readBinary,
};
