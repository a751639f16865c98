/**
 * CRCs without native code, and the combination of the CRCs of separate parts. Processes eight bytes per step
 * ("slicing-by-8", Kounavis & Berry 2005).
 * Throughput: about 300 MB/s for 32 bits, 200 for 64. A WebAssembly build is three times as fast; MD5, which S3 also
 * needs, reaches 400.
 *
 * The polynomials are written in reflected order: the highest bit is the coefficient of x^0.
 */
import { assert } from "./assert.ts";

/** Continues from `seed`, the CRC of the preceding bytes: `crc(b, crc(a))` is the CRC of a followed by b. */
export type Crc32 = (bytes: Uint8Array, seed?: number) => number;

/** IEEE 802.3, the CRC of zlib. */
export const CRC32_POLYNOMIAL = 0xedb88320;
/** Castagnoli, the CRC of iSCSI. */
export const CRC32C_POLYNOMIAL = 0x82f63b78;
/** "CRC-64/NVME" of the catalogue of parametrised CRC algorithms. */
const CRC64NVME_POLYNOMIAL = 0x9a6c9329ac4bc9b5n;

const SLICES = 8;

const ieeeTable = table32(CRC32_POLYNOMIAL);

/** CRC-32 of a range, which saves the view that a native function needs: 45 ns against 170 ns for a short header. */
export const crc32Of = (bytes: Uint8Array, from: number, to: number, seed: number): number =>
  crcOf(ieeeTable, bytes, from, to, seed);

export const portableCrc32: Crc32 = (bytes, seed = 0) => crcOf(ieeeTable, bytes, 0, bytes.length, seed);

export function crc32With(polynomial: number): Crc32 {
  const table = table32(polynomial);
  return (bytes, seed = 0) => crcOf(table, bytes, 0, bytes.length, seed);
}

function crcOf(table: Int32Array, bytes: Uint8Array, from: number, to: number, seed: number): number {
  // The casts below are safe: the loops keep indexes inside `bytes`, and the masks keep them inside the table.
  let crc = ~seed;
  let i = from;
  for (const lastSlice = to - SLICES; i <= lastSlice; i += SLICES) {
    const low =
      crc ^
      ((bytes[i] as number) |
        ((bytes[i + 1] as number) << 8) |
        ((bytes[i + 2] as number) << 16) |
        ((bytes[i + 3] as number) << 24));
    crc =
      (table[0x700 + (low & 0xff)] as number) ^
      (table[0x600 + ((low >>> 8) & 0xff)] as number) ^
      (table[0x500 + ((low >>> 16) & 0xff)] as number) ^
      (table[0x400 + (low >>> 24)] as number) ^
      (table[0x300 + (bytes[i + 4] as number)] as number) ^
      (table[0x200 + (bytes[i + 5] as number)] as number) ^
      (table[0x100 + (bytes[i + 6] as number)] as number) ^
      (table[bytes[i + 7] as number] as number);
  }
  for (; i < to; i++) crc = (crc >>> 8) ^ (table[(crc ^ (bytes[i] as number)) & 0xff] as number);
  return ~crc >>> 0;
}

/** Table k, entry b (at k * 256 + b): the CRC of byte b followed by k zero bytes. */
function table32(polynomial: number): Int32Array {
  const out = new Int32Array(SLICES * 256);
  for (let byte = 0; byte < 256; byte++) {
    let crc = byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc & 1) !== 0 ? (crc >>> 1) ^ polynomial : crc >>> 1;
    out[byte] = crc;
  }
  for (let i = 256; i < out.length; i++) {
    const shorter = out[i - 256] as number; // i starts at 256
    out[i] = (shorter >>> 8) ^ (out[shorter & 0xff] as number);
  }
  return out;
}

let tables64: { readonly low: Int32Array; readonly high: Int32Array } | undefined;

/** Like `table32`, in 32-bit halves, because a bigint per byte would be a hundred times slower. */
function table64(): { readonly low: Int32Array; readonly high: Int32Array } {
  if (tables64 !== undefined) return tables64;
  const low = new Int32Array(SLICES * 256);
  const high = new Int32Array(SLICES * 256);
  for (let byte = 0; byte < 256; byte++) {
    let crc = BigInt(byte);
    for (let bit = 0; bit < 8; bit++) crc = (crc & 1n) !== 0n ? (crc >> 1n) ^ CRC64NVME_POLYNOMIAL : crc >> 1n;
    low[byte] = Number(crc & 0xffff_ffffn);
    high[byte] = Number(crc >> 32n);
  }
  for (let i = 256; i < low.length; i++) {
    const [l, h] = [low[i - 256] as number, high[i - 256] as number]; // i starts at 256
    low[i] = ((l >>> 8) | (h << 24)) ^ (low[l & 0xff] as number);
    high[i] = (h >>> 8) ^ (high[l & 0xff] as number);
  }
  tables64 = { low, high };
  return tables64;
}

/** CRC-64/NVME, continued from `seed`. */
export function crc64nvme(bytes: Uint8Array, seed = 0n): bigint {
  const { low, high } = table64();
  let l = ~Number(seed & 0xffff_ffffn);
  let h = ~Number(seed >> 32n);
  let i = 0;
  const alignedEnd = bytes.length - (bytes.length % SLICES);
  // The casts below are safe for the same reasons as those of `crcOf`.
  for (; i < alignedEnd; i += SLICES) {
    l ^=
      (bytes[i] as number) |
      ((bytes[i + 1] as number) << 8) |
      ((bytes[i + 2] as number) << 16) |
      ((bytes[i + 3] as number) << 24);
    h ^=
      (bytes[i + 4] as number) |
      ((bytes[i + 5] as number) << 8) |
      ((bytes[i + 6] as number) << 16) |
      ((bytes[i + 7] as number) << 24);
    const a = 0x700 + (l & 0xff);
    const b = 0x600 + ((l >>> 8) & 0xff);
    const c = 0x500 + ((l >>> 16) & 0xff);
    const d = 0x400 + (l >>> 24);
    const e = 0x300 + (h & 0xff);
    const f = 0x200 + ((h >>> 8) & 0xff);
    const g = 0x100 + ((h >>> 16) & 0xff);
    const k = h >>> 24;
    l =
      (low[a] as number) ^
      (low[b] as number) ^
      (low[c] as number) ^
      (low[d] as number) ^
      (low[e] as number) ^
      (low[f] as number) ^
      (low[g] as number) ^
      (low[k] as number);
    h =
      (high[a] as number) ^
      (high[b] as number) ^
      (high[c] as number) ^
      (high[d] as number) ^
      (high[e] as number) ^
      (high[f] as number) ^
      (high[g] as number) ^
      (high[k] as number);
  }
  for (; i < bytes.length; i++) {
    const at = (l ^ (bytes[i] as number)) & 0xff;
    l = ((l >>> 8) | (h << 24)) ^ (low[at] as number);
    h = (h >>> 8) ^ (high[at] as number);
  }
  return (BigInt(~h >>> 0) << 32n) | BigInt(~l >>> 0);
}

// ---------------------------------------------------------------- combining the CRCs of parts

export type CrcName = "crc32" | "crc32c" | "crc64nvme";

/** 64 bits in two halves. A CRC of 32 bits is the high half. */
type Halves = readonly [high: number, low: number];

const polynomials: { readonly [Name in CrcName]: Halves } = {
  crc32: [CRC32_POLYNOMIAL, 0],
  crc32c: [CRC32C_POLYNOMIAL, 0],
  crc64nvme: halvesOf(CRC64NVME_POLYNOMIAL),
};

/** x^0 and x^8. */
const ONE: Halves = [0x8000_0000, 0];
const BYTE: Halves = [0x0080_0000, 0];

/**
 * Combines the CRCs of consecutive parts, so that a large object need not be read again. A CRC is the remainder of a
 * polynomial division: each zero byte appended to a part multiplies its remainder by x^8, and adding the next part is
 * XOR.
 */
export class CrcCombiner {
  readonly #polynomial: Halves;
  readonly #isWide: boolean;
  /** Caches x^(8 · length): most parts have the same size, and computing it takes 40 times as long as using it. */
  readonly #powers = new Map<number, Halves>();
  #crc: Halves = [0, 0];

  constructor(name: CrcName) {
    this.#polynomial = polynomials[name];
    this.#isWide = name === "crc64nvme";
  }

  add(crc: bigint, byteCount: number): void {
    assert(Number.isSafeInteger(byteCount) && byteCount >= 0, "a part has a length", { byteCount });
    let power = this.#powers.get(byteCount);
    if (power === undefined) {
      power = this.#power(byteCount);
      if (this.#powers.size < 16) this.#powers.set(byteCount, power);
    }
    const [high, low] = this.#multiply(this.#crc, power);
    const [nextHigh, nextLow] = this.#isWide ? halvesOf(crc) : [Number(crc), 0];
    this.#crc = [high ^ nextHigh, low ^ nextLow];
  }

  /** Combines two 32-bit CRCs. Discards the parts added before. */
  combine(first: number, second: number, secondBytes: number): number {
    this.#crc = [first, 0];
    this.add(BigInt(second), secondBytes);
    return this.#crc[0] >>> 0;
  }

  get crc(): bigint {
    const [high, low] = this.#crc;
    return this.#isWide ? (BigInt(high >>> 0) << 32n) | BigInt(low >>> 0) : BigInt(high >>> 0);
  }

  /** x^(8 · byteCount), by squaring. */
  #power(byteCount: number): Halves {
    let result = ONE;
    let square = BYTE;
    for (let left = byteCount; left > 0; left = Math.floor(left / 2)) {
      if (left % 2 === 1) result = this.#multiply(result, square);
      square = this.#multiply(square, square);
    }
    return result;
  }

  /** Avoids bigints: with them, completing an upload of 10,000 parts would take 500 ms instead of a few. */
  #multiply([factorHigh, factorLow]: Halves, [startHigh, startLow]: Halves): Halves {
    const [polynomialHigh, polynomialLow] = this.#polynomial;
    const isWide = this.#isWide;
    let [high, low] = [0, 0];
    let [shiftedHigh, shiftedLow] = [startHigh, startLow];
    for (let bit = 0; bit < (isWide ? 64 : 32); bit++) {
      const isSet = ((bit < 32 ? factorHigh >>> (31 - bit) : factorLow >>> (63 - bit)) & 1) === 1;
      if (isSet) {
        high ^= shiftedHigh;
        low ^= shiftedLow;
      }
      const overflow = (isWide ? shiftedLow : shiftedHigh) & 1;
      if (isWide) shiftedLow = (shiftedLow >>> 1) | (shiftedHigh << 31);
      shiftedHigh >>>= 1;
      if (overflow === 1) {
        shiftedHigh ^= polynomialHigh;
        shiftedLow ^= polynomialLow;
      }
    }
    return [high, low];
  }
}

const combiner32 = new CrcCombiner("crc32");

/** The CRC-32 of two parts, the second of which has `secondBytes`. */
export function combineCrc32(first: number, second: number, secondBytes: number): number {
  return combiner32.combine(first, second, secondBytes);
}

function halvesOf(value: bigint): Halves {
  return [Number(value >> 32n), Number(value & 0xffff_ffffn)];
}
