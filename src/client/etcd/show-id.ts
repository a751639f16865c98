/** Ids of 64 bits are signed on the wire and unsigned for people. */
export function showId(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16);
}
