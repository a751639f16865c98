/**
 * Reads and writes binary records: fixed-size little-endian integers, LEB128 varints up to 2^53, and length-prefixed
 * bytes. The reader never reads past the end: it throws `BytesError`, which each decoder of external input converts to
 * the error of its protocol.
 */
import { assert } from "./assert.ts";

/** The input ends too early or has a value out of range. */
export class BytesError extends Error {
  constructor(message: string) {
    super(message);
    this.name = "BytesError";
  }
}

export const EMPTY_BYTES: Uint8Array = new Uint8Array(0);

const encoder = new TextEncoder();
/** By default a decoder drops U+FEFF at the start, but in a key or a value it is data. */
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
const strictDecoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const fileDecoder = new TextDecoder("utf-8", { fatal: true });

/** Up to this length a loop is five times faster than the encoder, which allocates an off-heap buffer. */
const SHORT_STRING = 64;

export function utf8(text: string): Uint8Array {
  if (text.length > SHORT_STRING) return encoder.encode(text);
  const bytes = new Uint8Array(text.length);
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code >= 0x80) return encoder.encode(text);
    bytes[i] = code;
  }
  return bytes;
}

export function fromUtf8(bytes: Uint8Array): string {
  return decoder.decode(bytes);
}

/** Undefined: the bytes are not valid UTF-8. `fromUtf8` would replace some of them with U+FFFD. */
export function fromValidUtf8(bytes: Uint8Array): string | undefined {
  try {
    return strictDecoder.decode(bytes);
  } catch {
    return undefined;
  }
}

/** As `fromValidUtf8`, for the contents of a file, which may begin with a byte order mark. */
export function textOfFile(bytes: Uint8Array): string | undefined {
  try {
    return fileDecoder.decode(bytes);
  } catch {
    return undefined;
  }
}

/** Compares two byte strings as memcmp does: by unsigned bytes, with a prefix sorting first. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const length = a.length < b.length ? a.length : b.length;
  for (let i = 0; i < length; i++) {
    const difference = (a[i] as number) - (b[i] as number); // in range by the loop bound
    if (difference !== 0) return difference;
  }
  return a.length - b.length;
}

export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && compareBytes(a, b) === 0;
}

export function concatBytes(parts: readonly Uint8Array[]): Uint8Array {
  let length = 0;
  for (const part of parts) length += part.length;
  const out = new Uint8Array(length);
  let at = 0;
  for (const part of parts) {
    out.set(part, at);
    at += part.length;
  }
  return out;
}

/** The size of `value` as a varint, in bytes. */
export function varintSize(value: number): number {
  let size = 1;
  while (value >= 0x80) {
    value = Math.floor(value / 0x80);
    size++;
  }
  return size;
}

/** Up to this length a loop is faster than `set`. */
const COPIED_BY_LOOP_MAX = 128;
const PART_BY_LOOP_MAX = 48;

/** Appends to a buffer that grows as needed. `finish` returns the bytes; after it the writer must not be used. */
export class ByteWriter {
  #bytes: Uint8Array;
  #length = 0;

  /** Takes an initial capacity in bytes, or the memory to write into (`slab.ts`). */
  constructor(capacity: number | Uint8Array = 256) {
    this.#bytes = typeof capacity === "number" ? new Uint8Array(capacity) : capacity;
  }

  get length(): number {
    return this.#length;
  }

  u8(value: number): this {
    this.#reserve(1);
    this.#bytes[this.#length++] = value;
    return this;
  }

  u16(value: number): this {
    this.#reserve(2);
    this.#bytes[this.#length++] = value;
    this.#bytes[this.#length++] = value >>> 8;
    return this;
  }

  u32(value: number): this {
    this.#reserve(4);
    putU32(this.#bytes, this.#length, value);
    this.#length += 4;
    return this;
  }

  /** A non-negative safe integer in eight bytes. */
  u53(value: number): this {
    assert(value >= 0 && Number.isSafeInteger(value), "u53 out of range", { value });
    this.#reserve(8);
    putU32(this.#bytes, this.#length, value >>> 0);
    putU32(this.#bytes, this.#length + 4, Math.floor(value / 0x1_0000_0000));
    this.#length += 8;
    return this;
  }

  /** A 64-bit integer, signed or unsigned, modulo 2^64. */
  u64(value: bigint): this {
    this.#reserve(8);
    new DataView(this.#bytes.buffer, this.#bytes.byteOffset).setBigUint64(
      this.#length,
      BigInt.asUintN(64, value),
      true,
    );
    this.#length += 8;
    return this;
  }

  f64(value: number): this {
    this.#reserve(8);
    new DataView(this.#bytes.buffer, this.#bytes.byteOffset).setFloat64(this.#length, value, true);
    this.#length += 8;
    return this;
  }

  varint(value: number): this {
    assert(value >= 0 && Number.isSafeInteger(value), "varint out of range", { value });
    this.#reserve(8);
    while (value >= 0x80) {
      this.#bytes[this.#length++] = (value & 0x7f) | 0x80;
      value = Math.floor(value / 0x80);
    }
    this.#bytes[this.#length++] = value;
    return this;
  }

  /** The bytes without a length. */
  raw(bytes: Uint8Array): this {
    this.#reserve(bytes.length);
    this.#bytes.set(bytes, this.#length);
    this.#length += bytes.length;
    return this;
  }

  /** `bytes[start, end)` without a length. */
  part(bytes: Uint8Array, start: number, end: number): this {
    if (end - start > PART_BY_LOOP_MAX) return this.raw(bytes.subarray(start, end));
    this.#reserve(end - start);
    const out = this.#bytes;
    for (let i = start, at = this.#length; i < end; i++, at++) out[at] = bytes[i] as number; // below `end`
    this.#length += end - start;
    return this;
  }

  /** A varint length, then the bytes. */
  bytes(bytes: Uint8Array): this {
    return this.varint(bytes.length).raw(bytes);
  }

  text(text: string): this {
    return this.bytes(utf8(text));
  }

  /** Writes a string without a length. Encodes in place: a buffer per string would cost more than encoding. */
  rawText(text: string): this {
    const { length } = text;
    this.#reserve(3 * length);
    const bytes = this.#bytes;
    const start = this.#length;
    if (length <= SHORT_STRING) {
      let i = 0;
      for (; i < length; i++) {
        const code = text.charCodeAt(i);
        if (code >= 0x80) break;
        bytes[start + i] = code;
      }
      if (i === length) {
        this.#length += length;
        return this;
      }
    }
    this.#length += encoder.encodeInto(text, bytes.subarray(start)).written;
    return this;
  }

  /** Overwrites four bytes that were written before: for lengths and checksums that are known later. */
  patchU32(at: number, value: number): this {
    assert(at + 4 <= this.#length, "patch beyond the end", { at });
    putU32(this.#bytes, at, value);
    return this;
  }

  finish(): Uint8Array {
    return this.#bytes.subarray(0, this.#length);
  }

  /** Copies the written bytes without creating a view. */
  copyTo(target: Uint8Array, at: number): void {
    const bytes = this.#bytes;
    if (this.#length > COPIED_BY_LOOP_MAX) target.set(bytes.subarray(0, this.#length), at);
    else for (let i = 0; i < this.#length; i++) target[at + i] = bytes[i] as number; // within the capacity
  }

  /** Resets the writer. It reuses its memory, which earlier results of `finish` share. */
  clear(): this {
    this.#length = 0;
    return this;
  }

  #reserve(size: number): void {
    const needed = this.#length + size;
    if (needed <= this.#bytes.length) return;
    const bytes = new Uint8Array(Math.max(needed, this.#bytes.length * 2));
    bytes.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = bytes;
  }
}

/** Avoids DataView: creating one for each short message costs more than all writes through it. */
function putU32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value;
  bytes[at + 1] = value >>> 8;
  bytes[at + 2] = value >>> 16;
  bytes[at + 3] = value >>> 24;
}

/** Reads four bytes. The caller has checked that they exist. */
function getU32(bytes: Uint8Array, at: number): number {
  return (
    ((bytes[at] as number) |
      ((bytes[at + 1] as number) << 8) |
      ((bytes[at + 2] as number) << 16) |
      ((bytes[at + 3] as number) << 24)) >>>
    0
  );
}

export class ByteReader {
  readonly #bytes: Uint8Array;
  #at: number;

  constructor(bytes: Uint8Array, at = 0) {
    this.#bytes = bytes;
    this.#at = at;
  }

  get offset(): number {
    return this.#at;
  }

  get remaining(): number {
    return this.#bytes.length - this.#at;
  }

  u8(): number {
    return this.#bytes[this.#advance(1)] as number; // `#advance` has checked the length; also below
  }

  u16(): number {
    const at = this.#advance(2);
    return (this.#bytes[at] as number) | ((this.#bytes[at + 1] as number) << 8);
  }

  u32(): number {
    return getU32(this.#bytes, this.#advance(4));
  }

  u53(): number {
    const at = this.#advance(8);
    const high = getU32(this.#bytes, at + 4);
    if (high >= 0x20_0000) throw new BytesError("integer beyond 2^53");
    return high * 0x1_0000_0000 + getU32(this.#bytes, at);
  }

  u64(): bigint {
    return this.#view().getBigUint64(this.#advance(8), true);
  }

  f64(): number {
    return this.#view().getFloat64(this.#advance(8), true);
  }

  varint(): number {
    let value = 0;
    let scale = 1;
    for (let i = 0; i < 8; i++) {
      const byte = this.u8();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) {
        if (value > Number.MAX_SAFE_INTEGER) throw new BytesError("varint beyond 2^53");
        return value;
      }
      scale *= 0x80;
    }
    throw new BytesError("varint too long");
  }

  /** A view of the next `length` bytes; it shares the reader's memory. */
  raw(length: number): Uint8Array {
    const at = this.#advance(length);
    return this.#bytes.subarray(at, at + length);
  }

  /** A view of length-prefixed bytes; it shares the reader's memory. */
  bytes(): Uint8Array {
    return this.raw(this.varint());
  }

  text(): string {
    return decoder.decode(this.bytes());
  }

  /** Throws unless all input was read: trailing bytes indicate a different format. */
  end(): void {
    if (this.remaining !== 0) throw new BytesError(`${this.remaining} trailing bytes`);
  }

  #view(): DataView {
    return new DataView(this.#bytes.buffer, this.#bytes.byteOffset, this.#bytes.byteLength);
  }

  #advance(size: number): number {
    const at = this.#at;
    if (size > this.#bytes.length - at) throw new BytesError(`expected ${size} bytes, ${this.#bytes.length - at} left`);
    this.#at = at + size;
    return at;
  }
}

/** Writes a varint at `at`, where the caller has made room for it. Returns the position after it. */
export function putVarint(bytes: Uint8Array, at: number, value: number): number {
  while (value >= 0x80) {
    bytes[at++] = (value % 0x80) | 0x80;
    value = Math.floor(value / 0x80);
  }
  bytes[at++] = value;
  return at;
}
