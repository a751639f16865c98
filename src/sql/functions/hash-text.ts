/**
 * `hashtext()`, with which programs make keys of advisory locks from names. They share these with programs on PostgreSQL, so the numbers are the same.
 * Source  Jenkins 2006, lookup3; hash_bytes() in src/common/hashfn.c of PostgreSQL 15, for little-endian machines.
 */
const rotated = (word: number, bits: number): number => (word << bits) | (word >>> (32 - bits));

const MIX_BITS = [4, 6, 8, 16, 19, 4];
const FINAL_BITS = [14, 11, 25, 16, 4, 14, 24];

export function hashBytes(bytes: Uint8Array): number {
  const word = (at: number): number =>
    (bytes[at] ?? 0) | ((bytes[at + 1] ?? 0) << 8) | ((bytes[at + 2] ?? 0) << 16) | ((bytes[at + 3] ?? 0) << 24);
  const start = (0x9e3779b9 + bytes.length + 3_923_095) | 0;
  let [a, b, c] = [start, start, start];
  let at = 0;
  // Each step changes the words in the same way, and then gives each the role of the one before.
  for (; at + 12 <= bytes.length; at += 12) {
    [a, b, c] = [(a + word(at)) | 0, (b + word(at + 4)) | 0, (c + word(at + 8)) | 0];
    for (const bits of MIX_BITS) [a, b, c] = [b, (c + b) | 0, (a - c) ^ rotated(c, bits)];
  }
  [a, b, c] = [(a + word(at)) | 0, (b + word(at + 4)) | 0, (c + (word(at + 8) << 8)) | 0];
  for (const bits of FINAL_BITS) [a, b, c] = [b, ((c ^ b) - rotated(b, bits)) | 0, a];
  return b;
}
