/** The string types, bytea and uuid. */
import { fromValidUtf8, utf8 } from "../../base/bytes.ts";
import { replaceEach, TextBuilder } from "../budget/long-strings.ts";
import { NAME_BYTES_MAX } from "../name-limit.ts";
import { SqlError } from "../sql-error.ts";
import { binaryView, defineType } from "./define-type.ts";
import type { SqlType } from "./sql-type.ts";
import { characterCount, isPlain, sliceCharacters } from "./text-order.ts";

const SHORT_BYTES = 12;

/** Decodes text from a client. Zero bytes and invalid UTF-8 are rejected, so that no stored string contains them. */
export function textOfBytes(bytes: Uint8Array): string {
  return shortText(bytes) ?? longText(bytes);
}

/** A fast path for the short names and numbers in every message, for which a decoder costs more than a loop. */
function shortText(bytes: Uint8Array): string | undefined {
  if (bytes.length > SHORT_BYTES) return undefined;
  let text = "";
  for (const byte of bytes) {
    if (byte === 0 || byte >= 0x80) return undefined;
    text += String.fromCharCode(byte);
  }
  return text;
}

function longText(bytes: Uint8Array): string {
  const zero = bytes.indexOf(0);
  if (zero >= 0) throw new SqlError("22021", 'invalid byte sequence for encoding "UTF8": 0x00');
  const text = fromValidUtf8(bytes);
  if (text !== undefined) return text;
  throw new SqlError("22021", `invalid byte sequence for encoding "UTF8": ${firstInvalid(bytes)}`);
}

/** The start of the first character at or after `from`, or the end. Invalid UTF-8 is split anywhere. */
export function characterBoundary(bytes: Uint8Array, from: number): number {
  let at = Math.min(from, bytes.length);
  while (at < from + 3 && (bytes[at] ?? 0) >> 6 === 2) at++;
  return at;
}

/** The length of a valid prefix that ends shortly before the first error. Decoding one character at a time is slow. */
function validPrefix(bytes: Uint8Array): number {
  for (let at = 0, end = 4_096; ; at = end, end += 4_096) {
    if (end >= bytes.length) return at;
    for (let back = 0; back < 3 && (bytes[end] ?? 0) >> 6 === 2; back++) end--; // to the start of a character
    if (fromValidUtf8(bytes.subarray(at, end)) === undefined) return at;
  }
}

/** The bytes that do not belong to a character, as PostgreSQL shows them: `0xc3 0x28`. */
function firstInvalid(bytes: Uint8Array): string {
  for (let at = validPrefix(bytes); at < bytes.length;) {
    const first = bytes[at] as number; // at is below the length
    const length = first < 0x80 ? 1 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : first < 0xf8 ? 4 : 1;
    const part = bytes.subarray(at, at + length);
    if (fromValidUtf8(part) === undefined)
      return [...part].map((byte) => `0x${byte.toString(16).padStart(2, "0")}`).join(" ");
    at += length;
  }
  return "";
}

const HEADER = 4;
const LENGTH_MAX = 10_485_760;

const lengthTypmod =
  (typeName: string) =>
  (modifiers: readonly string[]): number => {
    const length = Number(modifiers[0]);
    if (modifiers.length !== 1 || !Number.isInteger(length)) throw new SqlError("22023", "invalid type modifier");
    if (length < 1) throw new SqlError("22023", `length for type ${typeName} must be at least 1`);
    if (length > LENGTH_MAX) throw new SqlError("22023", `length for type ${typeName} cannot exceed ${LENGTH_MAX}`);
    return length + HEADER;
  };

/** Truncates to the length if the cast is explicit, or if only spaces are lost. */
function fitText(text: string, typmod: number, isExplicit: boolean, typeName: string): string {
  const length = typmod - HEADER;
  if (length < 0 || text.length <= length || (!isPlain(text) && characterCount(text) <= length)) return text;
  const truncated = sliceCharacters(text, 0, length);
  if (!isExplicit && /[^ ]/.test(text.slice(truncated.length))) {
    throw new SqlError("22001", `value too long for type ${typeName}(${length})`);
  }
  return truncated;
}

function padText(text: string, typmod: number, isExplicit: boolean): string {
  const length = typmod - HEADER;
  if (length < 0) return text;
  const truncated = fitText(text, typmod, isExplicit, "character");
  const missing = length - characterCount(truncated);
  return missing > 0 ? truncated + " ".repeat(missing) : truncated;
}

const plainText = {
  representation: "text",
  textOf: (value: string) => value,
  binaryOf: (value: string) => utf8(value),
  readBinary: (bytes: Uint8Array) => textOfBytes(bytes),
} as const;

const textual = { ...plainText, parse: (text: string) => text };

export const textType: SqlType = defineType({
  ...textual,
  oid: 25,
  name: "text",
  category: "S",
  isPreferred: true,
  arrayOid: 1009,
});

export const varcharType: SqlType = defineType({
  ...plainText,
  oid: 1043,
  name: "varchar",
  sqlName: "character varying",
  category: "S",
  arrayOid: 1015,
  parse: (text, typmod) => fitText(text, typmod, false, "character varying"),
  readBinary: (bytes, typmod) => fitText(textOfBytes(bytes), typmod, false, "character varying"),
  coerce: (value: string, typmod, isExplicit) => fitText(value, typmod, isExplicit, "character varying"),
  typmodOf: lengthTypmod("varchar"),
  modifierText: (typmod) => `(${typmod - HEADER})`,
});

export const bpcharType: SqlType = defineType({
  ...plainText,
  oid: 1042,
  name: "bpchar",
  sqlName: "character",
  representation: "padded-text",
  category: "S",
  arrayOid: 1014,
  parse: (text, typmod) => padText(text, typmod, false),
  readBinary: (bytes, typmod) => padText(textOfBytes(bytes), typmod, false),
  coerce: (value: string, typmod, isExplicit) => padText(value, typmod, isExplicit),
  typmodOf: lengthTypmod("char"),
  modifierText: (typmod) => `(${typmod - HEADER})`,
});

/** Truncates an identifier to 63 bytes, at a character boundary. */
export function nameOfText(text: string): string {
  if (text.length * 3 <= NAME_BYTES_MAX) return text;
  let name = text.slice(0, NAME_BYTES_MAX + 1); // a code unit is at least one byte
  while (utf8(name).length > NAME_BYTES_MAX) name = sliceCharacters(name, 0, characterCount(name) - 1);
  return name;
}

export const nameType: SqlType = defineType({
  ...plainText,
  oid: 19,
  name: "name",
  category: "S",
  length: 64,
  arrayOid: 1003,
  parse: (text) => nameOfText(text.slice(0, 4 * NAME_BYTES_MAX)),
  readBinary: (bytes) => {
    if (bytes.length > NAME_BYTES_MAX) throw new SqlError("42622", "identifier too long");
    return textOfBytes(bytes);
  },
});

const charOfByte = (byte = 0): string => (byte === 0 ? "" : String.fromCharCode(byte));

/** One byte, represented as the character with that code. For the catalogs: pg_class.relkind. */
export const charType: SqlType = defineType({
  ...plainText,
  oid: 18,
  name: "char",
  sqlName: '"char"',
  category: "Z",
  length: 1,
  arrayOid: 1002,
  textOf: (value: string) => (value < "\x80" ? value : `\\${value.charCodeAt(0).toString(8)}`),
  parse: (text) =>
    charOfByte(/^\\[0-3][0-7]{2}$/.test(text) ? Number.parseInt(text.slice(1), 8) : utf8(text.slice(0, 2))[0]),
  binaryOf: (value: string) => Uint8Array.of(value.charCodeAt(0)),
  readBinary: (bytes) => charOfByte(binaryView(bytes, 1).getUint8(0)),
});

/** A literal whose type is not decided yet: `'abc'`. */
export const unknownType: SqlType = defineType({
  ...textual,
  oid: 705,
  name: "unknown",
  kind: "pseudo",
  category: "X",
  length: -2,
});

/** The name of a cursor. */
export const refcursorType: SqlType = defineType({
  ...textual,
  oid: 1790,
  name: "refcursor",
  category: "U",
  arrayOid: 2201,
  isComparable: false,
});

export const cstringType: SqlType = defineType({
  ...textual,
  oid: 2275,
  name: "cstring",
  kind: "pseudo",
  category: "P",
  length: -2,
  arrayOid: 1263,
});

export const byteaType: SqlType = defineType({
  oid: 17,
  name: "bytea",
  representation: "bytes",
  category: "U",
  arrayOid: 1001,
  textOf: (value: Uint8Array, { settings }) =>
    settings.byteaOutput === "hex" ? `\\x${(value).toHex()}` : escapeBytes(value),
  parse: parseBytes,
  binaryOf: (value: Uint8Array) => value,
  readBinary: (bytes) => bytes,
});

function parseBytes(text: string): Uint8Array {
  return text.startsWith("\\x") ? parseHex(text.slice(2)) : parseEscapedBytes(text);
}

export function parseEscapedBytes(text: string): Uint8Array {
  const invalid = (): SqlError => new SqlError("22P02", "invalid input syntax for type bytea");
  if (!text.includes("\\")) return utf8(text);
  const bytes = utf8(text); // decoded in place
  let length = 0;
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at] ?? 0;
    if (byte !== 0x5c || bytes[++at] === 0x5c) {
      bytes[length++] = byte;
      continue;
    }
    const digits = String.fromCharCode(...bytes.subarray(at, at + 3));
    if (!/^[0-3][0-7]{2}/.test(digits)) throw invalid();
    bytes[length++] = Number.parseInt(digits, 8);
    at += 2;
  }
  return bytes.slice(0, length);
}

/** Also for `decode(text, 'hex')`. Spaces between bytes are allowed. */
export function parseHex(text: string): Uint8Array {
  const digits = /\s/.test(text) ? replaceEach(text, /[ \n\t\r]+|([^].?)/gs, (_, pair = "") => pair) : text;
  const invalid = /[^\da-f]/i.exec(digits);
  if (invalid !== null) throw new SqlError("22023", `invalid hexadecimal digit: "${invalid[0]}"`);
  if (digits.length % 2 !== 0) throw new SqlError("22023", "invalid hexadecimal data: odd number of digits");
  const bytes = new Uint8Array(digits.length / 2);
  // Letters have bit 6 set, and their low bits count from 1.
  const valueAt = (at: number): number => (digits.charCodeAt(at) & 15) + 9 * (digits.charCodeAt(at) >> 6);
  for (let i = 0; i < bytes.length; i++) bytes[i] = (valueAt(2 * i) << 4) | valueAt(2 * i + 1);
  return bytes;
}

export function escapeBytes(
  bytes: Uint8Array,
  isPlain = (byte: number): boolean => byte >= 0x20 && byte < 0x7f,
): string {
  const out = new TextBuilder();
  for (const byte of bytes) {
    if (byte === 0x5c) out.add("\\\\");
    else out.add(isPlain(byte) ? String.fromCharCode(byte) : `\\${byte.toString(8).padStart(3, "0")}`);
  }
  return out.finish();
}

/** Canonical, or with braces, upper case, and hyphens after any group of four digits. */
const uuidPattern = /^\{?[\da-f]{4}(?:-?[\da-f]{4}){7}\}?$/i;

export const uuidType: SqlType = defineType({
  oid: 2950,
  name: "uuid",
  representation: "uuid",
  category: "U",
  length: 16,
  arrayOid: 2951,
  textOf: (value: string) => value,
  parse(text) {
    const isInvalid = !uuidPattern.test(text) || text.startsWith("{") !== text.endsWith("}");
    if (isInvalid) throw new SqlError("22P02", `invalid input syntax for type uuid: "${text}"`);
    return uuidOfHex(text.replace(/[{}-]/g, "").toLowerCase());
  },
  binaryOf: (value: string) => parseHex(value.replaceAll("-", "")),
  readBinary(bytes) {
    binaryView(bytes, 16); // checks the length
    return uuidOfHex(bytes.toHex());
  },
});

export function uuidOfHex(hex: string): string {
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-${hex.slice(12, 16)}-${hex.slice(16, 20)}-${hex.slice(20)}`;
}
