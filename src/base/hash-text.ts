/**
 * `hashtext()`, which applications use to derive advisory lock keys from names. They share these keys with applications
 * on PostgreSQL, so the hash values are identical.
 * Source  Jenkins 2006, lookup3; hash_bytes() in src/common/hashfn.c of PostgreSQL 15, for little-endian machines.
 */
import { ByteWriter, utf8 } from "./bytes.ts";

const rotated = (word: number, bits: number): number => (word << bits) | (word >>> (32 - bits));

const FINAL_BITS = [14, 11, 25, 16, 4, 14, 24];

export const hashBytes = (bytes: Uint8Array): number => hashWords(bytes, 0n)[1];

/** An import hashes every row, and allocating its bytes would cost more than the hash. */
const scratch = new ByteWriter();
const SCRATCH_LENGTH_MAX = 16_384;

/** `hashtextextended()`: 64 bits. */
export function hashTextExtended(text: string, seed: bigint): bigint {
  const bytes = text.length > SCRATCH_LENGTH_MAX ? utf8(text) : scratch.clear().rawText(text).finish();
  const [high, low] = hashWords(bytes, seed);
  return (BigInt(high) << 32n) | BigInt(low >>> 0);
}

function hashWords(bytes: Uint8Array, seed: bigint): readonly [number, number] {
  let a = (0x9e3779b9 + bytes.length + 3_923_095) | 0;
  let [b, c] = [a, a];
  // A seed is mixed in like twelve bytes before the first.
  let at = seed === 0n ? 0 : -12;
  for (; at + 12 <= bytes.length; at += 12) {
    a = (a + (at < 0 ? Number(BigInt.asIntN(32, seed >> 32n)) : wordAt(bytes, at))) | 0;
    b = (b + (at < 0 ? Number(BigInt.asIntN(32, seed)) : wordAt(bytes, at + 4))) | 0;
    c = (c + (at < 0 ? 0 : wordAt(bytes, at + 8))) | 0;
    a = (a - c) ^ rotated(c, 4);
    c = (c + b) | 0;
    b = (b - a) ^ rotated(a, 6);
    a = (a + c) | 0;
    c = (c - b) ^ rotated(b, 8);
    b = (b + a) | 0;
    a = (a - c) ^ rotated(c, 16);
    c = (c + b) | 0;
    b = (b - a) ^ rotated(a, 19);
    a = (a + c) | 0;
    c = (c - b) ^ rotated(b, 4);
    b = (b + a) | 0;
  }
  a = (a + tailAt(bytes, at)) | 0;
  b = (b + tailAt(bytes, at + 4)) | 0;
  c = (c + (tailAt(bytes, at + 8) << 8)) | 0;
  for (const bits of FINAL_BITS) {
    const mixed = ((c ^ b) - rotated(b, bits)) | 0;
    c = a;
    a = b;
    b = mixed;
  }
  return [a, b];
}

/** The four bytes exist. */
const wordAt = (bytes: Uint8Array, at: number): number =>
  (bytes[at] as number) |
  ((bytes[at + 1] as number) << 8) |
  ((bytes[at + 2] as number) << 16) |
  ((bytes[at + 3] as number) << 24);

/** Like `wordAt`, with zeros after the end. */
function tailAt(bytes: Uint8Array, at: number): number {
  let word = 0;
  for (let i = Math.min(at + 4, bytes.length) - 1; i >= at; i--) word = (word << 8) | (bytes[i] as number);
  return word;
}
