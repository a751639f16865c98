/** CRC-32, compatible with zlib. */
import { crc32 as native } from "node:zlib";
import { portableCrc32 } from "../base/crc.ts";
import { FOLDED_BYTES_MIN, foldedCrc32 } from "./folded-crc32.ts";

/** Up to this length the call into zlib costs more than the whole checksum in JavaScript. */
const SHORT_BYTES = 96;

export function crc32(bytes: Uint8Array, seed = 0): number {
  if (bytes.length <= SHORT_BYTES) return portableCrc32(bytes, seed);
  return bytes.length < FOLDED_BYTES_MIN ? native(bytes, seed) : foldedCrc32(bytes, seed);
}
