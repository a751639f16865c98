/**
 * Parquet's encodings of integers. A few bytes can stand for billions of values, so they are decoded on demand.
 * Source  Encodings.md of apache/parquet-format.
 */
import { type Cursor, EndOfBytes } from "./thrift.ts";

/** `width` bits, at most 32, from a bit position. Bits beyond the end are 0. */
function bitsAt({ bytes, view }: Cursor, bit: number, width: number): number {
  const at = Math.floor(bit / 8);
  const shift = bit - at * 8;
  if (width <= 24 && at + 4 <= bytes.length) return (view.getUint32(at, true) >>> shift) & ((1 << width) - 1);
  let word = 0;
  for (let i = 4; i >= 0; i--) word = word * 256 + (bytes[at + i] ?? 0);
  return Math.floor(word / 2 ** shift) % 2 ** width;
}

/** The hybrid of run-length encoding and bit packing: levels, dictionary indexes and booleans. */
export class RleDecoder {
  readonly #input: Cursor;
  readonly #width: number;
  /** The rest of the current run: its length, and the repeated value, or −1 and the position of the packed ones. */
  #left = 0;
  #value = 0;
  #bit = 0;

  constructor(input: Cursor, width: number) {
    if (width > 32) throw new RangeError(`a value has ${width} bits`);
    this.#input = input;
    this.#width = width;
  }

  /** Skips `count` values if they are one run of `value`. */
  skipRun(value: number, count: number): boolean {
    if (this.#left === 0) this.#nextRun();
    if (this.#value !== value || this.#left < count) return false;
    this.#left -= count;
    return true;
  }

  read(count: number): Uint32Array {
    const out = new Uint32Array(count);
    for (let at = 0; at < count;) {
      if (this.#left === 0) this.#nextRun();
      const end = Math.min(count, at + this.#left);
      this.#left -= end - at;
      if (this.#value >= 0) out.fill(this.#value, at, end);
      else this.#unpack(out, at, end);
      at = end;
    }
    return out;
  }

  #unpack(out: Uint32Array, from: number, to: number): void {
    const [input, width] = [this.#input, this.#width];
    let bit = this.#bit;
    this.#bit += (to - from) * width;
    if (this.#bit > input.bytes.length * 8) throw new EndOfBytes();
    if (width <= 24 && this.#bit < Math.min(2 ** 31, (input.bytes.length - 4) * 8)) {
      const { view } = input;
      const mask = (1 << width) - 1;
      for (let i = from; i < to; i++, bit += width) out[i] = (view.getInt32(bit >> 3, true) >> (bit & 7)) & mask;
    } else for (let i = from; i < to; i++, bit += width) out[i] = bitsAt(input, bit, width);
  }

  #nextRun(): void {
    const input = this.#input;
    const header = input.varint();
    const length = Math.floor(header / 2);
    if (length === 0) throw new RangeError("a run of values is empty");
    this.#bit = input.at * 8;
    if (header % 2 === 1) {
      [this.#left, this.#value] = [length * 8, -1];
      input.at += length * this.#width; // some writers omit the padding of the last run
    } else {
      input.skip(Math.ceil(this.#width / 8));
      [this.#left, this.#value] = [length, bitsAt(input, this.#bit, this.#width)];
    }
  }
}

/** Of the lengths in one page, which are skipped in one step. Writers put at least 32 values in each. */
const SKIPPED_MINIBLOCKS_MAX = 2 ** 18;

/** DELTA_BINARY_PACKED. Values wrap around at 64 bits; the caller truncates those of 32. */
export class DeltaDecoder {
  readonly #input: Cursor;
  readonly #miniblocks: number;
  readonly #miniblockLength: number;
  /** The number of values that have not been returned. */
  #left: number;
  #value: bigint;
  #isFirst = true;
  #minDelta = 0n;
  /** The bit widths of the block's remaining miniblocks, and the rest of the current one. */
  #widths: Uint8Array = new Uint8Array(0);
  #width = 0;
  #inMiniblock = 0;
  #bit = 0;

  constructor(input: Cursor) {
    this.#input = input;
    const blockLength = input.varint();
    this.#miniblocks = input.varint();
    this.#miniblockLength = blockLength / this.#miniblocks;
    if (blockLength === 0 || this.#miniblockLength % 8 !== 0) throw new RangeError("a block of deltas is malformed");
    this.#left = input.varint();
    this.#value = this.#zigzag();
  }

  next(): bigint {
    if (this.#left-- <= 0) throw new EndOfBytes();
    if (this.#isFirst) {
      this.#isFirst = false;
      return this.#value;
    }
    if (this.#inMiniblock === 0) this.#nextMiniblock();
    const [input, bit, width] = [this.#input, this.#bit, this.#width];
    this.#inMiniblock--;
    this.#bit += width;
    if (this.#bit > input.bytes.length * 8) throw new EndOfBytes();
    const low = BigInt(bitsAt(input, bit, Math.min(width, 32)));
    const delta = width > 32 ? low | (BigInt(bitsAt(input, bit + 32, width - 32)) << 32n) : low;
    this.#value = BigInt.asIntN(64, this.#value + this.#minDelta + delta);
    return this.#value;
  }

  /** Moves the cursor of a new decoder behind all values, without decoding them. */
  skipAll(): void {
    if (this.#left > SKIPPED_MINIBLOCKS_MAX * this.#miniblockLength) throw new RangeError("a page has too many values");
    for (let left = this.#left - 1; left > 0; left -= this.#miniblockLength) this.#nextMiniblock();
  }

  #nextMiniblock(): void {
    const input = this.#input;
    if (this.#widths.length === 0) {
      this.#minDelta = this.#zigzag();
      this.#widths = input.take(this.#miniblocks);
    }
    this.#width = this.#widths[0] ?? 0;
    if (this.#width > 64) throw new RangeError(`a delta has ${this.#width} bits`);
    this.#widths = this.#widths.subarray(1);
    this.#inMiniblock = this.#miniblockLength;
    this.#bit = input.at * 8;
    input.at += (this.#miniblockLength / 8) * this.#width;
  }

  #zigzag(): bigint {
    for (let value = 0n, shift = 0n; shift < 70n; shift += 7n) {
      const byte = this.#input.byte();
      value |= BigInt(byte & 127) << shift;
      if (byte < 128) return BigInt.asIntN(64, (value >> 1n) ^ -(value & 1n));
    }
    throw new RangeError("an integer has more than 10 bytes");
  }
}
