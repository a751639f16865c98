/**
 * Converts short keys to strings with one character per byte, through a direct-mapped cache. A short transaction needs
 * the name of each key about twenty times, for the maps of its gateway, its tablet's leader and the store. A hit
 * allocates nothing, and returns a string whose hash V8 has already computed.
 */

const SLOTS = 512;
const KEY_BYTES_MAX = 48;

const names: string[] = new Array<string>(SLOTS).fill("");

/** `convert` does the conversion for a miss and for a long key. */
export function cachedLatin1(key: Uint8Array, convert: (key: Uint8Array) => string): string {
  const { length } = key;
  if (length > KEY_BYTES_MAX) return convert(key);
  let hash = 0;
  for (let i = 0; i < length; i++) hash = (Math.imul(hash, 31) + (key[i] as number)) | 0; // in bounds
  const slot = (hash ^ (hash >>> 9)) & (SLOTS - 1);
  const cached = names[slot] as string; // in bounds
  if (cached.length === length) {
    let at = length - 1;
    while (at >= 0 && cached.charCodeAt(at) === key[at]) at--;
    if (at < 0) return cached;
  }
  return (names[slot] = convert(key));
}
