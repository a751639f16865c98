/**
 * Encodes tuples as keys. The bytes sort as the tuples do, element by element, and a tuple sorts before the longer ones
 * that begin with it. So all tuples that begin with certain elements are one key range, and every layer can keep its
 * data under a prefix of its own.
 * Source  the tuple layer of FoundationDB (specification "tuple.md") for the idea, the escaping of zero bytes and the
 *         encoding of floating-point numbers. The type codes are our own.
 *
 * Elements of different types sort null < boolean < integer < float64 < text < bytes < tuple. An integer is a `number`
 * or a `bigint` with at most 64 bits plus a sign; equal values give equal keys. It is read as a `number` if that is
 * exact. −0 is the integer 0. A floating-point number is marked as one, `float64(1.5)`, so that all measurements in a
 * column have the same type. Text sorts by code points.
 *
 * Example: ["user", 7] comes before ["user", 7, "name"] and before ["user", 10]. As plain text, "user/10" would sort
 * before "user/7".
 */
import { BytesError, ByteWriter, EMPTY_BYTES, utf8 } from "../base/bytes.ts";
import type { KeyRange } from "./key-range.ts";

export interface Float64 {
  readonly type: "float64";
  readonly value: number;
}

export type TupleElement = null | boolean | number | bigint | Float64 | string | Uint8Array | readonly TupleElement[];
export type Tuple = readonly TupleElement[];

/** Wraps a floating-point number as a key element. −0 sorts before 0, and NaN after ∞. */
export function float64(value: number): Float64 {
  return { type: "float64", value };
}

const END = 0x00;
/** Follows a zero byte that is part of text or bytes. All type codes are smaller. */
const ESCAPE = 0xff;
const NULL = 0x02;
const FALSE = 0x04;
const TRUE = 0x05;
/** The code of zero. An integer of n bytes has this code plus n, a negative one this code minus n. */
const INTEGER = 0x18;
const INTEGER_BYTES_MAX = 8;
const FLOAT = 0x28;
const TEXT = 0x30;
const BYTES = 0x38;
const TUPLE = 0x40;
const DEPTH_MAX = 64;

/** Throws `RangeError` for inexact integers, integers of more than 64 bits, and strings with a lone surrogate. */
export function encodeTuple(tuple: Tuple): Uint8Array {
  const out = new ByteWriter(64);
  for (const element of tuple) encodeElement(out, element, 1);
  // A view of the writer's bytes would move them out of V8's heap, which costs more.
  const bytes = new Uint8Array(out.length);
  out.copyTo(bytes, 0);
  return bytes;
}

/** Decodes the output of `encodeTuple`. Throws `BytesError` for anything else. */
export function decodeTuple(bytes: Uint8Array): Tuple {
  const input = new TupleReader(bytes);
  const tuple: TupleElement[] = [];
  while (!input.isAtEnd) tuple.push(input.element(input.u8(), 1));
  return tuple;
}

/**
 * Decodes a sequence of tuples, such as the keys of a scan. Most share a prefix with the previous tuple, and the
 * strings in it are not decoded again:
 *
 *     ["fs", "n", "folder 7", "a"]    decodes four strings
 *     ["fs", "n", "folder 7", "b"]    decodes one string
 */
export class TupleSequence {
  #bytes: Uint8Array = EMPTY_BYTES;
  /** The leading strings of the last tuple. Only strings are shared, because the caller may modify other elements. */
  readonly #strings: string[] = [];
  /** The end offset of each string in `#strings`. */
  readonly #ends: number[] = [];
  /** Number of entries in `#strings` and `#ends` that belong to the last tuple. */
  #count = 0;

  /** As `decodeTuple`. */
  next(bytes: Uint8Array): Tuple {
    const last = this.#bytes;
    let same = 0;
    while (same < bytes.length && bytes[same] === last[same]) same++;
    const strings = this.#strings;
    const ends = this.#ends;
    let count = 0;
    // A zero byte that ends a string in one tuple may be part of the string in the other. The next byte decides.
    while (count < this.#count && (ends[count] ?? same) < same) count++;
    const tuple: TupleElement[] = strings.slice(0, count);
    const input = new TupleReader(bytes, count === 0 ? 0 : ends[count - 1]);
    this.#count = 0; // in case decoding throws
    while (!input.isAtEnd) {
      const element = input.element(input.u8(), 1);
      if (typeof element === "string" && count === tuple.length) {
        strings[count] = element;
        ends[count++] = input.offset;
      }
      tuple.push(element);
    }
    this.#bytes = bytes;
    this.#count = count;
    return tuple;
  }
}

/** The keys of all tuples that begin with `prefix`, and of `prefix` itself. */
export function tupleRange(prefix: Tuple): KeyRange {
  const from = encodeTuple(prefix);
  const to = new Uint8Array(from.length + 1);
  to.set(from);
  to[from.length] = ESCAPE; // greater than every type code, and smaller than what follows an escaped zero byte
  return { from, to };
}

function encodeElement(out: ByteWriter, element: TupleElement, depth: number): void {
  if (depth > DEPTH_MAX) throw new RangeError(`Cannot encode a tuple: it is nested more than ${DEPTH_MAX} deep`);
  if (element === null) out.u8(NULL);
  else if (typeof element === "boolean") out.u8(element ? TRUE : FALSE);
  else if (typeof element === "number") encodeNumber(out, element);
  else if (typeof element === "bigint") encodeInteger(out, element);
  else if (typeof element === "string") encodeText(out, element);
  else if (element instanceof Uint8Array) encodeBytes(out.u8(BYTES), element);
  else if (isFloat(element)) encodeFloat(out, element.value);
  else {
    out.u8(TUPLE);
    for (const inner of element) encodeElement(out, inner, depth + 1);
    out.u8(END);
  }
}

const isFloat = (element: Float64 | readonly TupleElement[]): element is Float64 => "type" in element;

function encodeNumber(out: ByteWriter, value: number): void {
  if (!Number.isSafeInteger(value)) {
    throw new RangeError(`Cannot encode the number ${value}: it is not an exact integer; use float64() or a bigint`);
  }
  const size = Math.abs(value);
  let bytes = 0;
  for (let rest = size; rest > 0; rest = Math.floor(rest / 0x100)) bytes++;
  out.u8(value < 0 ? INTEGER - bytes : INTEGER + bytes);
  // By division, because the bit operators work with 32 bits only.
  for (let i = bytes - 1; i >= 0; i--) {
    const byte = Math.floor(size / 0x100 ** i) % 0x100;
    out.u8(value < 0 ? 0xff - byte : byte);
  }
}

function encodeInteger(out: ByteWriter, value: bigint): void {
  if (value >= Number.MIN_SAFE_INTEGER && value <= Number.MAX_SAFE_INTEGER) return encodeNumber(out, Number(value));
  const size = value < 0n ? -value : value;
  let bytes = 0;
  for (let rest = size; rest > 0n; rest >>= 8n) bytes++;
  if (bytes > INTEGER_BYTES_MAX) throw new RangeError("Cannot encode an integer: it has more than 64 bits");
  out.u8(value < 0n ? INTEGER - bytes : INTEGER + bytes);
  for (let i = bytes - 1; i >= 0; i--) {
    const byte = Number((size >> BigInt(8 * i)) & 0xffn);
    out.u8(value < 0n ? 0xff - byte : byte);
  }
}

/** IEEE 754 bits, big-endian. The sign bit is inverted, and of a negative number all bits: then memcmp orders them. */
function encodeFloat(out: ByteWriter, value: number): void {
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setFloat64(0, Number.isNaN(value) ? Number.NaN : value);
  flipFloat(bytes, isNegativeFloat(bytes));
  out.u8(FLOAT).raw(bytes);
}

const isNegativeFloat = (bytes: Uint8Array): boolean => ((bytes[0] ?? 0) & 0x80) !== 0;

function flipFloat(bytes: Uint8Array, isNegative: boolean): void {
  if (!isNegative) bytes[0] = (bytes[0] ?? 0) ^ 0x80;
  else for (let i = 0; i < bytes.length; i++) bytes[i] = 0xff - (bytes[i] ?? 0);
}

const FIRST_SURROGATE = 0xd800;
/** The last six bits as a further byte of a character in UTF-8. */
const continuation = (bits: number): number => 0x80 | (bits & 0x3f);

function encodeText(out: ByteWriter, text: string): void {
  out.u8(TEXT);
  let at = 0;
  // Most strings need no intermediate buffer, which costs more than a short one's whole encoding.
  for (; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code === END || code >= FIRST_SURROGATE) break;
    if (code < 0x80) out.u8(code);
    else if (code < 0x800) out.u8(0xc0 | (code >> 6)).u8(continuation(code));
    else
      out
        .u8(0xe0 | (code >> 12))
        .u8(continuation(code >> 6))
        .u8(continuation(code));
  }
  if (at === text.length) return void out.u8(END);
  if (!text.isWellFormed()) throw new RangeError("Cannot encode a string: it contains a lone surrogate");
  encodeBytes(out, utf8(text.slice(at)));
}

function encodeBytes(out: ByteWriter, bytes: Uint8Array): void {
  for (const byte of bytes) {
    out.u8(byte);
    if (byte === END) out.u8(ESCAPE);
  }
  out.u8(END);
}

const strictText = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

class TupleReader {
  readonly #bytes: Uint8Array;
  #at: number;

  constructor(bytes: Uint8Array, at = 0) {
    this.#bytes = bytes;
    this.#at = at;
  }

  get offset(): number {
    return this.#at;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  u8(): number {
    const byte = this.#bytes[this.#at++];
    if (byte === undefined) throw new BytesError("a tuple ends early");
    return byte;
  }

  element(code: number, depth: number): TupleElement {
    if (depth > DEPTH_MAX) throw new BytesError("a tuple is nested too deep");
    switch (code) {
      case NULL:
        return null;
      case FALSE:
        return false;
      case TRUE:
        return true;
      case FLOAT:
        return float64(this.#float());
      case TEXT:
        return this.#text();
      case BYTES:
        return this.#rawBytes().slice();
      case TUPLE:
        return this.#tuple(depth + 1);
      default:
        if (Math.abs(code - INTEGER) > INTEGER_BYTES_MAX) throw new BytesError(`a tuple with an unknown code ${code}`);
        return this.#integer(code - INTEGER);
    }
  }

  #integer(size: number): number | bigint {
    const isNegative = size < 0;
    const count = Math.abs(size);
    let value = 0n;
    for (let i = 0; i < count; i++) {
      const byte = isNegative ? 0xff - this.u8() : this.u8();
      if (i === 0 && byte === 0) throw new BytesError("an integer with a leading zero");
      value = (value << 8n) | BigInt(byte);
    }
    if (isNegative) value = -value;
    const isExact = value >= Number.MIN_SAFE_INTEGER && value <= Number.MAX_SAFE_INTEGER;
    return isExact ? Number(value) : value;
  }

  #float(): number {
    const bytes = new Uint8Array(8);
    for (let i = 0; i < bytes.length; i++) bytes[i] = this.u8();
    const isNegative = !isNegativeFloat(bytes); // the sign bit is inverted
    flipFloat(bytes, isNegative);
    const value = new DataView(bytes.buffer).getFloat64(0);
    if (Number.isNaN(value) && !isPlainNan(bytes)) throw new BytesError("NaN in another encoding");
    return value;
  }

  #text(): string {
    const bytes = this.#rawBytes();
    try {
      return strictText.decode(bytes);
    } catch {
      throw new BytesError("text that is not UTF-8"); // the decoder has no other error
    }
  }

  /** The result may be a view of the input. */
  #rawBytes(): Uint8Array {
    const end = this.#bytes.indexOf(END, this.#at);
    if (end >= 0 && this.#bytes[end + 1] !== ESCAPE) {
      const plain = this.#bytes.subarray(this.#at, end); // nothing is escaped, as in nearly all keys
      this.#at = end + 1;
      return plain;
    }
    const out = new ByteWriter(32);
    for (;;) {
      const byte = this.u8();
      if (byte === END) {
        if (this.#bytes[this.#at] !== ESCAPE) return out.finish();
        this.#at++;
      }
      out.u8(byte);
    }
  }

  #tuple(depth: number): Tuple {
    const tuple: TupleElement[] = [];
    for (let code = this.u8(); code !== END; code = this.u8()) tuple.push(this.element(code, depth));
    return tuple;
  }
}

/** The one encoding of NaN that `encodeFloat` writes. */
function isPlainNan(bytes: Uint8Array): boolean {
  return bytes.every((byte, i) => byte === (i === 0 ? 0x7f : i === 1 ? 0xf8 : 0));
}
