/** The key hash for combining and partitioning: a signed 32-bit integer, because other numbers are heap-allocated. */
import { mix32 } from "../../base/murmur.ts";

/** FNV-1a, and then `mix32`. */
export function hashOf(bytes: Uint8Array, from: number, to: number): number {
  let hash = 0x811c9dc5;
  // In range, as the caller guarantees
  for (let i = from; i < to; i++) hash = Math.imul(hash ^ (bytes[i] as number), 0x01000193);
  return mix32(hash);
}
