/**
 * `hashtext()`, which applications use to derive advisory lock keys from names. They share these keys with applications
 * on PostgreSQL, so the hash values are identical.
 * Source  Jenkins 2006, lookup3; hash_bytes() in src/common/hashfn.c of PostgreSQL 15, for little-endian machines.
 */
const rotated = (word: number, bits: number): number => (word << bits) | (word >>> (32 - bits));

const MIX_BITS = [4, 6, 8, 16, 19, 4];
const FINAL_BITS = [14, 11, 25, 16, 4, 14, 24];

export const hashBytes = (bytes: Uint8Array): number => hashWords(bytes, 0n)[1];

/** `hashtextextended()`: 64 bits. */
export function hashBytesExtended(bytes: Uint8Array, seed: bigint): bigint {
  const [high, low] = hashWords(bytes, seed);
  return (BigInt(high) << 32n) | BigInt(low >>> 0);
}

function hashWords(bytes: Uint8Array, seed: bigint): readonly [number, number] {
  const word = (at: number): number =>
    (bytes[at] ?? 0) | ((bytes[at + 1] ?? 0) << 8) | ((bytes[at + 2] ?? 0) << 16) | ((bytes[at + 3] ?? 0) << 24);
  const start = (0x9e3779b9 + bytes.length + 3_923_095) | 0;
  let [a, b, c] = [start, start, start];
  // Each step applies the same operations, and then rotates the roles of the words.
  const mix = (first: number, second: number, third: number): void => {
    [a, b, c] = [(a + first) | 0, (b + second) | 0, (c + third) | 0];
    for (const bits of MIX_BITS) [a, b, c] = [b, (c + b) | 0, (a - c) ^ rotated(c, bits)];
  };
  if (seed !== 0n) mix(Number(BigInt.asIntN(32, seed >> 32n)), Number(BigInt.asIntN(32, seed)), 0);
  let at = 0;
  for (; at + 12 <= bytes.length; at += 12) mix(word(at), word(at + 4), word(at + 8));
  [a, b, c] = [(a + word(at)) | 0, (b + word(at + 4)) | 0, (c + (word(at + 8) << 8)) | 0];
  for (const bits of FINAL_BITS) [a, b, c] = [b, ((c ^ b) - rotated(b, bits)) | 0, a];
  return [a, b];
}
