/**
 * The key hash: XXH32 (Collet, *xxHash fast digest algorithm*, specification 0.1.1, 2016) of the bytes, or of a
 * string's UTF-8. Placement depends on every bit of this hash, so it never changes. Another hash would get another
 * `HASH_VERSION`, and snapshots name the version that they need.
 *
 * Why XXH32: JavaScript is fast at 32-bit multiplications, but not at 64-bit ones. The four independent lanes of XXH32
 * keep a CPU core busy. The hash is not cryptographic: an attacker who can choose keys can make them collide,
 * regardless of the seed.
 *
 * key-hash/string-equals-utf8. A string and its UTF-8 bytes have the same hash. (A lone surrogate counts as U+FFFD, as
 *     in any encoder.)
 */
import { PlacementError } from "./placement-error.ts";

/** The version of the key hash and of `mix`. It is part of every snapshot. */
export const HASH_VERSION = 1;

export type Key = string | Uint8Array;

const PRIME_1 = 0x9e3779b1;
const PRIME_2 = 0x85ebca77;
const PRIME_3 = 0xc2b2ae3d;
const PRIME_4 = 0x27d4eb2f;
const PRIME_5 = 0x165667b1;

const encoder = new TextEncoder();

/** Fails with `bad-setting` for other values. Without a length they would all have the hash of the empty key. */
export function bytesOfKey(key: Uint8Array): Uint8Array {
  if (key instanceof Uint8Array) return key;
  const reason = `it must be a string or a Uint8Array, but has the type ${typeof key}; convert numbers with String()`;
  throw new PlacementError("bad-setting", `Cannot hash the key: ${reason}`);
}

/** XXH32 of a key, in [0, 2^32). */
export function hashKey(key: Key, seed = 0): number {
  return typeof key === "string" ? hashString(key, seed) : hashBytes(bytesOfKey(key), seed);
}

/** XXH32 of bytes, in [0, 2^32). */
export function hashBytes(bytes: Uint8Array, seed = 0): number {
  const length = bytes.length;
  let at = 0;
  let hash: number;
  if (length >= 16) {
    let a = (seed + PRIME_1 + PRIME_2) | 0;
    let b = (seed + PRIME_2) | 0;
    let c = seed | 0;
    let d = (seed - PRIME_1) | 0;
    for (const stripesEnd = length - 16; at <= stripesEnd; at += 16) {
      a = lane(a, wordOf(bytes, at));
      b = lane(b, wordOf(bytes, at + 4));
      c = lane(c, wordOf(bytes, at + 8));
      d = lane(d, wordOf(bytes, at + 12));
    }
    hash = (rotate(a, 1) + rotate(b, 7) + rotate(c, 12) + rotate(d, 18)) | 0;
  } else {
    hash = (seed + PRIME_5) | 0;
  }
  hash = (hash + length) | 0;
  for (; at + 4 <= length; at += 4) {
    hash = Math.imul(rotate((hash + Math.imul(wordOf(bytes, at), PRIME_3)) | 0, 17), PRIME_4);
  }
  for (; at < length; at++) {
    hash = Math.imul(rotate((hash + Math.imul(bytes[at] as number, PRIME_5)) | 0, 11), PRIME_1); // at < length
  }
  return avalanche(hash);
}

/** XXH32 of a string. In ASCII a code unit is a byte, so nothing is encoded or allocated. */
export function hashString(text: string, seed = 0): number {
  const length = text.length;
  let at = 0;
  let seen = 0;
  let hash: number;
  if (length >= 16) {
    let a = (seed + PRIME_1 + PRIME_2) | 0;
    let b = (seed + PRIME_2) | 0;
    let c = seed | 0;
    let d = (seed - PRIME_1) | 0;
    for (const stripesEnd = length - 16; at <= stripesEnd; at += 16) {
      const a0 = text.charCodeAt(at);
      const a1 = text.charCodeAt(at + 1);
      const a2 = text.charCodeAt(at + 2);
      const a3 = text.charCodeAt(at + 3);
      const b0 = text.charCodeAt(at + 4);
      const b1 = text.charCodeAt(at + 5);
      const b2 = text.charCodeAt(at + 6);
      const b3 = text.charCodeAt(at + 7);
      const c0 = text.charCodeAt(at + 8);
      const c1 = text.charCodeAt(at + 9);
      const c2 = text.charCodeAt(at + 10);
      const c3 = text.charCodeAt(at + 11);
      const d0 = text.charCodeAt(at + 12);
      const d1 = text.charCodeAt(at + 13);
      const d2 = text.charCodeAt(at + 14);
      const d3 = text.charCodeAt(at + 15);
      seen |= a0 | a1 | a2 | a3 | b0 | b1 | b2 | b3 | c0 | c1 | c2 | c3 | d0 | d1 | d2 | d3;
      a = lane(a, a0 | (a1 << 8) | (a2 << 16) | (a3 << 24));
      b = lane(b, b0 | (b1 << 8) | (b2 << 16) | (b3 << 24));
      c = lane(c, c0 | (c1 << 8) | (c2 << 16) | (c3 << 24));
      d = lane(d, d0 | (d1 << 8) | (d2 << 16) | (d3 << 24));
    }
    hash = (rotate(a, 1) + rotate(b, 7) + rotate(c, 12) + rotate(d, 18)) | 0;
  } else {
    hash = (seed + PRIME_5) | 0;
  }
  hash = (hash + length) | 0;
  for (; at + 4 <= length; at += 4) {
    const c0 = text.charCodeAt(at);
    const c1 = text.charCodeAt(at + 1);
    const c2 = text.charCodeAt(at + 2);
    const c3 = text.charCodeAt(at + 3);
    seen |= c0 | c1 | c2 | c3;
    const word = c0 | (c1 << 8) | (c2 << 16) | (c3 << 24);
    hash = Math.imul(rotate((hash + Math.imul(word, PRIME_3)) | 0, 17), PRIME_4);
  }
  for (; at < length; at++) {
    const unit = text.charCodeAt(at);
    seen |= unit;
    hash = Math.imul(rotate((hash + Math.imul(unit, PRIME_5)) | 0, 11), PRIME_1);
  }
  return seen < 0x80 ? avalanche(hash) : hashBytes(encoder.encode(text), seed);
}

/**
 * A permutation of the 32-bit integers in which every output bit depends evenly on all input bits. Multipliers and
 * shifts come from Wellons, *Prospecting for Hash Functions*, 2018 (`lowbias32`, as improved by his readers).
 */
export function mix(value: number): number {
  value = Math.imul(value ^ (value >>> 16), 0x21f0aaad);
  value = Math.imul(value ^ (value >>> 15), 0x735a2d97);
  return (value ^ (value >>> 15)) >>> 0;
}

/** Derives an independent hash for each `salt` from one hash. In [0, 2^32). */
export function rehash(hash: number, salt: number): number {
  return mix(hash ^ mix((salt + PRIME_1) | 0));
}

function lane(state: number, word: number): number {
  return Math.imul(rotate((state + Math.imul(word, PRIME_2)) | 0, 13), PRIME_1);
}

function avalanche(hash: number): number {
  hash = Math.imul(hash ^ (hash >>> 15), PRIME_2);
  hash = Math.imul(hash ^ (hash >>> 13), PRIME_3);
  return (hash ^ (hash >>> 16)) >>> 0;
}

function rotate(value: number, bits: number): number {
  return (value << bits) | (value >>> (32 - bits));
}

/** The caller has checked that there are four bytes. */
function wordOf(bytes: Uint8Array, at: number): number {
  return (
    (bytes[at] as number) |
    ((bytes[at + 1] as number) << 8) |
    ((bytes[at + 2] as number) << 16) |
    ((bytes[at + 3] as number) << 24)
  );
}
