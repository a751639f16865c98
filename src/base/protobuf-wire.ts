/**
 * The wire format of Protocol Buffers: varints, lengths and tags. Source: the public encoding guide
 * (protobuf.dev/programming-guides/encoding). `protobuf.ts` defines messages.
 */
import { BytesError, EMPTY_BYTES } from "./bytes.ts";

/** The maximum depth of nested messages and groups. protobuf's own implementations stop at 100. */
export const NESTING_MAX = 100;

export const VARINT = 0;
const FIXED64 = 1;
export const LENGTH = 2;
const GROUP = 3;
const GROUP_END = 4;
const FIXED32 = 5;

const SLAB_BYTES = 32 * 1024;
const TWO_28 = 0x1000_0000;
const TWO_56 = TWO_28 * TWO_28;

/** Splits a bigint without creating others. */
const halves = new DataView(new ArrayBuffer(8));
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Writes backwards, towards lower addresses. Encoding is synchronous, so one instance serves all messages. */
export class BackWriter {
  #bytes: Uint8Array = new Uint8Array(SLAB_BYTES);
  #at = SLAB_BYTES;
  /** The end of the current message. */
  #end = SLAB_BYTES;

  get length(): number {
    return this.#end - this.#at;
  }

  raw(bytes: Uint8Array): void {
    this.#reserve(bytes.length);
    this.#at -= bytes.length;
    this.#bytes.set(bytes, this.#at);
  }

  /** An unsigned integer below 2^32. */
  varint32(value: number): void {
    this.#reserve(5);
    const bytes = this.#bytes;
    if (value < 0x80) {
      bytes[--this.#at] = value;
      return;
    }
    let at = this.#at - (value < 0x4000 ? 2 : value < 0x20_0000 ? 3 : value < 0x1000_0000 ? 4 : 5);
    this.#at = at;
    while (value >= 0x80) {
      bytes[at++] = (value & 0x7f) | 0x80;
      value >>>= 7;
    }
    bytes[at] = value;
  }

  /** A safe integer. Negative ones take ten bytes of two's complement. */
  varint53(value: number): void {
    if (value >= 0 && value <= 0xffff_ffff) return this.varint32(value);
    if (value < 0) return this.varint64(BigInt(value));
    this.#reserve(8);
    let size = 5;
    for (let rest = Math.floor(value / TWO_28 / 128); rest > 0; rest = Math.floor(rest / 128)) size++;
    let at = this.#at - size;
    this.#at = at;
    const bytes = this.#bytes;
    while (value >= 0x80) {
      bytes[at++] = (value % 0x80) | 0x80;
      value = Math.floor(value / 0x80);
    }
    bytes[at] = value;
  }

  /** Any 64-bit integer, modulo 2^64. */
  varint64(value: bigint): void {
    // Uses two 32-bit numbers: bigint arithmetic for each byte would be ten times slower.
    halves.setBigUint64(0, value, true);
    let low = halves.getUint32(0, true);
    let high = halves.getUint32(4, true);
    if (high === 0) return this.varint32(low);
    this.#reserve(10);
    const bits = 64 - Math.clz32(high);
    let at = this.#at - Math.ceil(bits / 7);
    this.#at = at;
    const bytes = this.#bytes;
    while (high !== 0 || low >= 0x80) {
      bytes[at++] = (low & 0x7f) | 0x80;
      low = ((low >>> 7) | (high << 25)) >>> 0;
      high >>>= 7;
    }
    bytes[at] = low;
  }

  /** Returns the bytes of the current message. The next one is written in front of it. */
  cut(headroom: number): Uint8Array {
    if (headroom > 0) {
      this.#reserve(headroom);
      this.#at -= headroom;
      this.#bytes.fill(0, this.#at, this.#at + headroom);
    }
    if (this.#at === this.#end) return EMPTY_BYTES;
    const cut = new Uint8Array(this.#bytes.buffer, this.#at, this.#end - this.#at);
    this.#end = this.#at;
    return cut;
  }

  /** Discards the current message after an encoding error. */
  reset(): void {
    this.#at = this.#end;
  }

  #reserve(size: number): void {
    if (this.#at >= size) return;
    const written = this.#end - this.#at;
    const capacity = Math.max(SLAB_BYTES, 2 * (written + size));
    const bytes = new Uint8Array(capacity);
    bytes.set(this.#bytes.subarray(this.#at, this.#end), capacity - written);
    this.#bytes = bytes;
    this.#at = capacity - written;
    this.#end = capacity;
  }
}

/** Reads tags and values; never past the end of the input. */
export class WireReader {
  readonly #bytes: Uint8Array;
  #at: number;
  /** The current depth of nested messages and groups. */
  depth = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#at = 0;
  }

  get at(): number {
    return this.#at;
  }

  get size(): number {
    return this.#bytes.length;
  }

  /** An integer modulo 2^32. Higher bits are read and ignored. */
  varint32(): number {
    const bytes = this.#bytes;
    const first = bytes[this.#at];
    if (first === undefined) throw new BytesError("varint beyond the end");
    if (first < 0x80) {
      this.#at++;
      return first;
    }
    let value = 0;
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = bytes[this.#at];
      if (byte === undefined) throw new BytesError("varint beyond the end");
      this.#at++;
      if (shift < 32) value |= (byte & 0x7f) << shift;
      if (byte < 0x80) return value >>> 0;
    }
    throw new BytesError("varint too long");
  }

  /** A signed 64-bit integer, limited to ±(2^53 − 1). */
  int53(): number {
    const value = this.#halves();
    if (this.#high < 0x80) return Math.min(value + this.#high * TWO_56, Number.MAX_SAFE_INTEGER);
    // Two's complement. The parts are subtracted one after the other, because their sum does not fit a double.
    const below = (TWO_28 - 1 - this.#upper) * TWO_28 + (TWO_28 - this.#lower);
    return Math.max((this.#high - 0xff) * TWO_56 - below, -Number.MAX_SAFE_INTEGER);
  }

  /** An unsigned 64-bit integer, limited to 2^53 − 1. */
  uint53(): number {
    const value = this.#halves();
    return Math.min(value + this.#high * TWO_56, Number.MAX_SAFE_INTEGER);
  }

  uint64(): bigint {
    const value = this.#halves();
    if (this.#high === 0 && value <= Number.MAX_SAFE_INTEGER) return BigInt(value);
    return (BigInt(this.#high) << 56n) + (BigInt(this.#upper) << 28n) + BigInt(this.#lower);
  }

  int64(): bigint {
    const value = this.uint64();
    return value < 0x8000_0000_0000_0000n ? value : value - 0x1_0000_0000_0000_0000n;
  }

  bool(): boolean {
    const value = this.#halves();
    return value !== 0 || this.#high !== 0;
  }

  /** Reads a length. Returns the offset after the bytes that it measures. */
  end(limit: number): number {
    const length = this.uint53();
    if (length > limit - this.#at) throw new BytesError(`expected ${length} bytes, ${limit - this.#at} left`);
    return this.#at + length;
  }

  view(): Uint8Array {
    const end = this.end(this.#bytes.length);
    const at = this.#at;
    this.#at = end;
    return at === end ? EMPTY_BYTES : new Uint8Array(this.#bytes.buffer, this.#bytes.byteOffset + at, end - at);
  }

  text(): string {
    const bytes = this.view();
    return bytes.length === 0 ? "" : decoder.decode(bytes);
  }

  /** Skips the value after a tag. */
  skip(wire: number, number: number, limit: number): void {
    switch (wire) {
      case VARINT:
        this.#halves();
        return;
      case LENGTH:
        this.#at = this.end(limit);
        return;
      case FIXED64:
        return this.#skipBytes(8, limit);
      case FIXED32:
        return this.#skipBytes(4, limit);
      case GROUP:
        return this.#skipGroup(number, limit);
      default:
        throw new BytesError(`wire type ${wire} of field ${number}`);
    }
  }

  #skipBytes(size: number, limit: number): void {
    if (size > limit - this.#at) throw new BytesError(`expected ${size} bytes, ${limit - this.#at} left`);
    this.#at += size;
  }

  #skipGroup(number: number, limit: number): void {
    if (++this.depth > NESTING_MAX) throw new BytesError(`nested deeper than ${NESTING_MAX}`);
    for (;;) {
      if (this.#at >= limit) throw new BytesError(`group ${number} without end`);
      const tag = this.tag();
      if ((tag & 7) === GROUP_END) {
        if (tag >>> 3 !== number) throw new BytesError(`group ${number} ended as ${tag >>> 3}`);
        this.depth--;
        return;
      }
      this.skip(tag & 7, tag >>> 3, limit);
    }
  }

  tag(): number {
    const tag = this.uint53();
    if (tag > 0xffff_ffff || tag < 8) throw new BytesError(`field tag ${tag}`);
    return tag;
  }

  // Reads a varint in parts, so that no number in between exceeds 2^53. The low 56 bits are returned (exact below 2^53)
  // and are also in #lower and #upper, 28 bits each. The high eight bits are in #high.
  #lower = 0;
  #upper = 0;
  #high = 0;
  #halves(): number {
    const bytes = this.#bytes;
    this.#high = 0;
    this.#upper = 0;
    let byte = bytes[this.#at];
    if (byte === undefined) throw new BytesError("varint beyond the end");
    this.#at++;
    if (byte < 0x80) {
      this.#lower = byte;
      return byte;
    }
    let lower = byte & 0x7f;
    let upper = 0;
    for (let i = 1; i < 10; i++) {
      byte = bytes[this.#at];
      if (byte === undefined) throw new BytesError("varint beyond the end");
      this.#at++;
      if (i < 4) lower |= (byte & 0x7f) << (7 * i);
      else if (i < 8) upper |= (byte & 0x7f) << (7 * (i - 4));
      else if (i === 8) this.#high = byte & 0x7f;
      else this.#high |= (byte & 1) << 7;
      if (byte < 0x80) {
        this.#lower = lower;
        this.#upper = upper;
        return lower + upper * TWO_28;
      }
    }
    throw new BytesError("varint too long");
  }
}
