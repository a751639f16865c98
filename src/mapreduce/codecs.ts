/**
 * Codecs that encode the keys and values of a job as bytes. Keys are compared bytewise, so key codecs preserve order,
 * and no user function runs inside the sort.
 *
 * job-codec/key-order. Encoded keys compare as the keys do: numbers by value, strings by code point, tuples by element.
 * job-codec/canonical-keys. A key has exactly one encoding, so equal keys have equal bytes.
 *
 * Example: `tuple(str, desc(u32))` sorts ["ann", 9], ["ann", 7], ["bob", 8].
 */
import { fromBase64 } from "../base/base64.ts";
import { AlthingError } from "../base/errors.ts";
import { isOpaqueIterable } from "../base/opaque-iterable.ts";
import { isPlain } from "../base/realm.ts";
import { hasLongInteger, rawJSON, withExponent } from "../formats/text/json-lines.ts";
import { type Arena, ArenaCursor } from "./engine/arena.ts";
import { putText } from "./engine/put-text.ts";

export interface Codec<T> {
  /** Appends the value. `isLast`: nothing follows it, so it needs no terminator. */
  write(out: Arena, value: T, isLast: boolean): void;
  read(input: ArenaCursor, isLast: boolean): T;
}

export interface KeyCodec<T> extends Codec<T> {
  readonly isOrdered: true;
  /** For a tuple: the codecs of its elements. */
  readonly elements?: readonly KeyCodec<unknown>[];
}

const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Before another field, a zero byte becomes 00 01, and 00 00 terminates: the shortest order-preserving escape. */
const ZERO = 0x01;
const END = 0x00;

/** Jobs run without a type check, and JavaScript converts silently: the string "5" would be written as 50. */
export function wrongType(value: unknown, expected: string): TypeError {
  const type = Array.isArray(value) ? "an array" : typeof value === "object" ? "an object" : `a ${typeof value}`;
  const actual = value === undefined || value === null ? String(value) : type;
  const hint = "convert it, or set the job's `key` or `value` to another codec";
  return new TypeError(`Expected ${expected}, but got ${actual}: ${hint}`);
}

/** A string, as UTF-8. */
export const str: KeyCodec<string> = {
  isOrdered: true,
  write(out, value, isLast) {
    if (typeof value !== "string") throw wrongType(value, "a string");
    const from = out.length;
    if (!putText(out, value) && !value.isWellFormed()) {
      out.length = from;
      throw new RangeError("Cannot write text with half a surrogate pair: it has no UTF-8");
    }
    if (!isLast) delimit(out, from);
  },
  read(input, isLast) {
    if (!isLast) return textOf(...undelimit(input));
    const { at, end } = input;
    input.at = end;
    return textOf(input.bytes, at, end);
  },
};

/** A byte array. Reading returns a copy. */
export const bytes: KeyCodec<Uint8Array> = {
  isOrdered: true,
  write(out, value, isLast) {
    if (!(value instanceof Uint8Array)) throw wrongType(value, "a Uint8Array");
    const from = out.length;
    out.append(value, 0, value.length);
    if (!isLast) delimit(out, from);
  },
  read(input, isLast) {
    const [all, from, to] = isLast ? rest(input) : undelimit(input);
    return all.slice(from, to);
  },
};

/** An integer from 0 to 4,294,967,295, in four bytes. */
export const u32: KeyCodec<number> = {
  isOrdered: true,
  write(out, value) {
    if (typeof value !== "number") throw wrongType(value, "a number");
    if (value >>> 0 !== value)
      throw new RangeError(`Cannot write ${value} as u32: it is not an integer from 0 to 2^32 - 1`);
    out.reserve(4);
    const at = out.length;
    out.bytes[at] = value >>> 24;
    out.bytes[at + 1] = value >>> 16;
    out.bytes[at + 2] = value >>> 8;
    out.bytes[at + 3] = value;
    out.length += 4;
  },
  read: (input) => int32At(input.bytes, advance(input, 4)) >>> 0,
};

/** Big-endian. The caller has checked the range. */
const int32At = (all: Uint8Array, at: number): number =>
  ((all[at] as number) << 24) |
  ((all[at + 1] as number) << 16) |
  ((all[at + 2] as number) << 8) |
  (all[at + 3] as number);

const float = new DataView(new ArrayBuffer(8));
const SIGN = 1 << 31;

/** A number, in eight bytes. −0 becomes 0, and NaN sorts last. */
export const f64: KeyCodec<number> = {
  isOrdered: true,
  write(out, value) {
    if (typeof value !== "number") throw wrongType(value, "a number");
    out.reserve(8);
    const at = out.length;
    // Set the sign bit of a positive number, and invert all bits of a negative one: the bytes then sort numerically.
    out.view.setFloat64(at, -Math.abs(value));
    if (value < 0) out.view.setBigInt64(at, ~out.view.getBigInt64(at));
    else if (Number.isNaN(value)) out.bytes.fill(0xff, at, at + 8);
    out.length += 8;
  },
  read(input) {
    const at = advance(input, 8);
    const high = int32At(input.bytes, at);
    const mask = high < 0 ? 0 : -1;
    float.setInt32(0, high ^ (mask | SIGN));
    float.setInt32(4, int32At(input.bytes, at + 4) ^ mask);
    return float.getFloat64(0);
  },
};

/** JSON values, also with NaN, Infinity, bigint and Uint8Array. Not for keys: its bytes have no useful order. */
export function json<T = unknown>(): Codec<T> {
  return jsonCodec as Codec<T>; // `T` is an unchecked assertion by the caller
}

/** Matches the output of `JSON.stringify` for a non-finite number, an emptied object, a Uint8Array and a Buffer. */
const MAYBE_LOSSY = /null|\{\}|\{"0":|"Buffer"/;
/**
 * Begins JSON whose strings start with a type: `s` string, `n` number, `i` bigint, `b` bytes. `["a", NaN]` is
 * `!["sa","nNaN"]`.
 */
const TYPED = "!";

const isNonFinite = (value: unknown): boolean => typeof value === "number" && !Number.isFinite(value);
const isOpaque = (value: unknown): value is object =>
  value instanceof Map || value instanceof Set || value instanceof Promise;
const isEmptied = (value: unknown): boolean =>
  isOpaque(value) || value instanceof ArrayBuffer || isOpaqueIterable(value);

export const isPlainObject = (value: unknown): value is object =>
  typeof value === "object" && value !== null && isPlain(value);

function stringify(value: unknown): string {
  const text = JSON.stringify(value) as string | undefined;
  if (text === undefined) throw new TypeError(`Cannot write a ${typeof value} as JSON`);
  return text;
}

/** Whether JSON would change the value. It is faster than a replacer. `JSON.stringify` has rejected cycles before. */
function isLossy(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return typeof value === "bigint" || isNonFinite(value);
  if (value instanceof Uint8Array || isEmptied(value) || "toJSON" in value) return true;
  return (Array.isArray(value) ? value : Object.values(value)).some(isLossy);
}

/** Undefined: plain JSON would change the value. */
function exactJson(value: unknown): string | undefined {
  try {
    const text = stringify(value);
    // Many applications give bigints a `toJSON`. Then they cause no error, and look like strings or numbers.
    if (!(MAYBE_LOSSY.test(text) || "toJSON" in BigInt.prototype) || !isLossy(value)) return text;
  } catch (error) {
    // JSON has no bigint. Any other error of an object occurs again in the caller.
    if (typeof value !== "object" && typeof value !== "bigint") throw error;
  }
  return undefined;
}

/** For output. Throws TypeError for what has no JSON, or would be written as `null` or `{}`. */
export function jsonText(value: unknown): string {
  return exactJson(value) ?? JSON.stringify(value, toOutput);
}

/** A replacer for `JSON.stringify`, with the rules of `jsonText`. */
export function toOutput(this: Readonly<Record<string, unknown>>, name: string, value: unknown): unknown {
  const original = this[name]; // before `toJSON`
  if (original instanceof Uint8Array) return bytesText(original);
  const number = typeof original === "bigint" ? original : value;
  return typeof number === "bigint" ? rawJSON(String(number)) : rejectLossy(value, original);
}

/** The text of a `bytea` in SQL. */
export const bytesText = (value: Uint8Array): string => `\\x${(value).toHex()}`;

/** As `jsonText`, for the `jsonl()` of a later stage: a large number remains a number. */
export function jsonLine(value: unknown): string {
  const text = jsonText(value);
  if (!hasLongInteger(text)) return text;
  return JSON.stringify(value, function (this: Readonly<Record<string, unknown>>, name, one: unknown) {
    return typeof one === "number" ? withExponent(one) : toOutput.call(this, name, one);
  });
}

/** `original` is the value before its `toJSON`. */
function rejectLossy(value: unknown, original: unknown): unknown {
  // oxlint-disable-next-line no-restricted-globals -- a type check does not read the clock
  if (value === null && original instanceof Date)
    throw new TypeError("Cannot write an invalid Date as JSON: convert it to null or a string");
  if (isNonFinite(value)) throw new TypeError(`Cannot write ${String(value)} as JSON: convert it to null or a string`);
  if (!isEmptied(value)) return value;
  if (isOpaque(value))
    throw new TypeError(`Cannot write a ${value.constructor.name} as JSON: convert it to an array or a plain object`);
  if (value instanceof ArrayBuffer) throw new TypeError("Cannot write an ArrayBuffer as JSON: wrap it in a Uint8Array");
  throw new TypeError("Cannot write an iterable as JSON: copy it to an array, as in [...values]");
}

function toTyped(this: Readonly<Record<string, unknown>>, name: string, value: unknown): unknown {
  const original = this[name]; // before `toJSON`
  if (original instanceof Uint8Array) return `b${(original).toBase64()}`;
  if (typeof original === "bigint") return `i${original}`;
  if (typeof value === "string") return `s${value}`;
  return isNonFinite(value) ? `n${String(value)}` : rejectLossy(value, original);
}

function fromTyped(_name: string, value: unknown): unknown {
  if (typeof value !== "string") return value;
  const data = value.slice(1);
  if (value.startsWith("s")) return data;
  return value.startsWith("n") ? Number(data) : value.startsWith("i") ? BigInt(data) : fromBase64(data);
}

/** The string that `json()` stores. Throws TypeError for what has no JSON, or would be written as `{}`. */
export function losslessJson(value: unknown): string {
  return exactJson(value) ?? TYPED + JSON.stringify(value, toTyped);
}

const jsonCodec: Codec<unknown> = {
  write(out, value, isLast) {
    str.write(out, losslessJson(value), isLast);
  },
  read(input, isLast) {
    const text = str.read(input, isLast);
    return (text.startsWith(TYPED) ? JSON.parse(text.slice(TYPED.length), fromTyped) : JSON.parse(text)) as unknown;
  },
};

type Elements<T extends readonly KeyCodec<unknown>[]> = {
  readonly [Index in keyof T]: T[Index] extends KeyCodec<infer Element> ? Element : never;
};

/** A composite key, compared element by element. */
export function tuple<const T extends readonly KeyCodec<unknown>[]>(...elements: T): KeyCodec<Elements<T>> {
  const codecs: readonly KeyCodec<unknown>[] = elements;
  return {
    isOrdered: true,
    elements: codecs,
    write(out, value, isLast) {
      if (!Array.isArray(value)) throw wrongType(value, "an array");
      const values = value as readonly unknown[];
      if (values.length !== codecs.length) {
        throw new RangeError(`Cannot write a tuple of ${values.length}: the key has ${codecs.length} elements`);
      }
      for (let i = 0; i < codecs.length; i++) codecs[i]?.write(out, values[i], isLast && i === codecs.length - 1);
    },
    read(input, isLast) {
      const values = new Array<unknown>(codecs.length);
      for (let i = 0; i < codecs.length; i++) values[i] = codecs[i]?.read(input, isLast && i === codecs.length - 1);
      return values as unknown as Elements<T>; // each comes from its codec
    },
  };
}

/** Reverses the sort order of a key codec. */
export function desc<T>(codec: KeyCodec<T>): KeyCodec<T> {
  return {
    isOrdered: true,
    write(out, value) {
      const from = out.length;
      codec.write(out, value, false); // with its terminator, or "ab" would not sort before "a"
      for (let i = from; i < out.length; i++) out.bytes[i] = (out.bytes[i] as number) ^ 0xff;
    },
    read(input) {
      const inverted = new ArenaCursor(input.bytes.slice(input.at, input.end).map((byte) => byte ^ 0xff));
      const value = codec.read(inverted, false);
      input.at += inverted.at;
      return value;
    },
  };
}

/** The offset after the first `count` elements of a tuple that starts at `at`. */
export function prefixEnd(codec: KeyCodec<unknown>, count: number, cursor: ArenaCursor): number {
  const elements = codec.elements ?? [];
  for (let i = 0; i < count; i++) {
    const isLast = i === elements.length - 1;
    if (elements[i] === str && !isLast) undelimit(cursor);
    else elements[i]?.read(cursor, isLast);
  }
  return cursor.at;
}

/** Decodes short strings without the decoder, whose call overhead exceeds the cost of ten characters. */
function textOf(all: Uint8Array, from: number, to: number): string {
  if (to - from <= 12) {
    let text = "";
    let i = from;
    for (; i < to; i++) {
      const byte = all[i] as number;
      if (byte >= 0x80 && (byte < 0xc2 || byte >= 0xe0 || i + 1 === to || (all[i + 1] as number) >> 6 !== 2)) break;
      text += String.fromCharCode(byte < 0x80 ? byte : ((byte & 31) << 6) | ((all[++i] as number) & 63));
    }
    if (i === to) return text;
  }
  return decoder.decode(all.subarray(from, to));
}

function rest(input: ArenaCursor): readonly [Uint8Array, number, number] {
  const from = input.at;
  input.at = input.end;
  return [input.bytes, from, input.end];
}

function advance(input: ArenaCursor, size: number): number {
  const { at } = input;
  if (at + size > input.end) throw corrupt();
  input.at += size;
  return at;
}

/** Escapes and terminates the bytes written since `from`, so that another field can follow. */
function delimit(out: Arena, from: number): void {
  const to = out.length;
  let zeros = 0;
  for (let i = from, written = out.bytes; i < to; i++) if (written[i] === 0) zeros++;
  out.reserve(zeros + 2);
  const { bytes: all } = out;
  let target = to + zeros;
  out.length = target;
  // From the end, so that no byte is overwritten before it has moved.
  for (let i = to - 1; target > i + 1; i--) {
    const byte = all[i] as number; // in range: as long as a zero is left, `target` is above i + 1
    if (byte === 0) all[--target] = ZERO;
    all[--target] = byte;
  }
  all[out.length++] = END;
  all[out.length++] = END;
}

function undelimit(input: ArenaCursor): readonly [Uint8Array, number, number] {
  const { bytes: all, at, end } = input;
  let escapes = 0;
  let i = at;
  for (; ; i++) {
    if (i + 1 >= end) throw corrupt();
    if (all[i] !== 0) continue;
    if (all[i + 1] === END) break;
    escapes++;
    i++;
  }
  input.at = i + 2;
  if (escapes === 0) return [all, at, i];
  const out = new Uint8Array(i - at - escapes);
  for (let from = at, to = 0; from < i; from++) {
    out[to++] = all[from] as number;
    if (all[from] === 0) from++;
  }
  return [out, 0, out.length];
}

function corrupt(): AlthingError {
  return new AlthingError("DATA_CORRUPT", "Cannot read a record of the job: it was written with another codec");
}
