/** Formats a 64-bit id, which is signed on the wire, as unsigned hexadecimal. */
export function formatId(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16);
}

/** Ids below it are written in decimal. Those of etcd's members are random 64-bit numbers. */
const NODE_IDS_END = 1_000_000_000n;

/** Formats a member's id as the configuration, the logs and the errors of nodes do. */
export function formatMemberId(id: bigint | number): string {
  return id >= 0 && id < NODE_IDS_END ? String(id) : formatId(BigInt(id));
}
