/** Keys as numbers, for estimating where the next pages of a scan begin. Results are only hints. */
import { compareBytes } from "../../base/bytes.ts";

/** Keys that differ only after this many bytes have the distance 0. */
const BYTES = 48;

function numberOf(key: Uint8Array): bigint {
  let number = 0n;
  for (let i = 0; i < BYTES; i++) number = (number << 8n) | BigInt(key[i] ?? 0);
  return number;
}

export const keyDistance = (from: Uint8Array, to: Uint8Array): bigint => numberOf(to) - numberOf(from);

/** Returns a key that is greater than `from` by about `distance`, or undefined if there is none. */
export function keyAfter(from: Uint8Array, distance: bigint): Uint8Array | undefined {
  const key = new Uint8Array(BYTES);
  let rest = numberOf(from) + distance;
  for (let i = BYTES - 1; i >= 0; i--, rest >>= 8n) key[i] = Number(rest & 0xffn);
  return rest === 0n && compareBytes(key, from) > 0 ? key : undefined;
}
