/**
 * Keys as strings, so that they can be keys of a `Map`.
 * Source  ECMA-262, section 7.2.12: strings compare by code units, so strings with one character per byte sort as the
 *         bytes do.
 */
import { cachedLatin1 } from "../base/latin1-cache.ts";

/** Maximum number of arguments in one call. */
const CALL_BYTES_MAX = 4_096;

/** One character per byte. */
export const keyName = (key: Uint8Array): string => cachedLatin1(key, convert);

function convert(key: Uint8Array): string {
  if (key.length <= CALL_BYTES_MAX) return Reflect.apply(String.fromCharCode, undefined, key) as string;
  let name = "";
  for (let at = 0; at < key.length; at += CALL_BYTES_MAX) name += convert(key.subarray(at, at + CALL_BYTES_MAX));
  return name;
}

/** The inverse of `keyName`. */
export function keyOfName(name: string): Uint8Array {
  const key = new Uint8Array(name.length);
  for (let i = 0; i < name.length; i++) key[i] = name.charCodeAt(i);
  return key;
}
