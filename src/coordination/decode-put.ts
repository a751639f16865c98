/**
 * Decodes a `PutRequest`. Every replica does that for every put, and the generic decoder is slow, because all message
 * types share its code. So the usual request is recognized here, and everything else is left to that decoder:
 *
 *     0x0a, length below 128, key, 0x12, length below 16,384, value
 */
import { PutRequest } from "./messages.ts";

const KEY_TAG = 0x0a;
const VALUE_TAG = 0x12;
/** In a byte of a varint: another byte follows. */
const MORE = 0x80;

/** Returns views of `bytes`. Throws `BytesError`. */
export function decodePut(bytes: Uint8Array): PutRequest {
  const keyBytes = bytes[1] ?? MORE;
  if (bytes[0] !== KEY_TAG || keyBytes >= MORE || bytes[2 + keyBytes] !== VALUE_TAG) return PutRequest.decode(bytes);
  const low = bytes[3 + keyBytes] ?? MORE;
  const high = low < MORE ? 0 : (bytes[4 + keyBytes] ?? MORE);
  const valueAt = keyBytes + (low < MORE ? 4 : 5);
  const valueBytes = (low % MORE) + high * MORE;
  if (high >= MORE || valueAt + valueBytes !== bytes.length) return PutRequest.decode(bytes);
  const { buffer, byteOffset } = bytes;
  return {
    key: new Uint8Array(buffer, byteOffset + 2, keyBytes),
    value: new Uint8Array(buffer, byteOffset + valueAt, valueBytes),
    lease: 0n,
    prevKv: false,
    ignoreValue: false,
    ignoreLease: false,
  };
}
