/**
 * Counts the parts of an encoded transaction without decoding it.
 *
 * etcd-access/bounded-decoding. A request is decoded before it is authorized, and an empty operation has two bytes. So
 *     the limit on a request's bytes would allow seconds of work, and nesting evades the limit on operations.
 */
import { LENGTH, NESTING_MAX, WireReader } from "../../base/protobuf-wire.ts";
import { EtcdError } from "../../coordination/etcd-error.ts";

/** The fields of `TxnRequest` that hold a `RequestOp`, and the field of that which holds a `TxnRequest`. */
const [SUCCESS, FAILURE, NESTED_TXN] = [2, 3, 4];

/** The limit for all levels together. A comparison is one part, and an operation two. */
export const txnPartsMax = (operationsMax: number): number => Math.max(10_000, 5 * operationsMax);

/** etcd-access/bounded-decoding. Fails with TOO_MANY_OPS, and with `BytesError` if a long request is malformed. */
export function checkTxnSize(bytes: Uint8Array, partsMax: number): void {
  if (bytes.length <= 2 * partsMax) return;
  const input = new WireReader(bytes);
  let parts = 0;
  // A transaction has an even depth, and an operation an odd one.
  const scan = (end: number, depth: number): void => {
    while (input.at < end) {
      if (++parts > partsMax) throw new EtcdError("TOO_MANY_OPS");
      const tag = input.tag();
      const [wire, field] = [tag & 7, tag >>> 3];
      const isNested = depth % 2 === 0 ? field === SUCCESS || field === FAILURE : field === NESTED_TXN;
      if (isNested && wire === LENGTH && depth < NESTING_MAX) scan(input.end(end), depth + 1);
      else input.skip(wire, field, end);
    }
  };
  scan(bytes.length, 0);
}
