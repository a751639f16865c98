/** `xid8`, a transaction id that never wraps around, and `pg_snapshot`. Unlike PostgreSQL's, an id has 63 bits. */

import { checkItemCount } from "../budget/size-limits.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { binaryView, defineType, fixedBytes, invalidBinary } from "./define-type.ts";
import { xidType } from "./name-types.ts";
import type { SqlType } from "./sql-type.ts";

const XID8 = 5069;

/** Transactions below `xmin` had ended, and those from `xmax` on had not. Between them, only `open` had not. */
export interface XidSnapshot {
  readonly xmin: bigint;
  readonly xmax: bigint;
  /** Ascending. */
  readonly open: readonly bigint[];
}

function checkedXid(xid: bigint): bigint {
  if (xid >= 0n && xid < 2n ** 63n) return xid;
  throw new SqlError("22003", "xid8 out of range");
}

function parseXid(text: string): bigint {
  if (/^\d{1,20}$/.test(text.trim())) return checkedXid(BigInt(text));
  throw new SqlError("22P02", `invalid input syntax for type xid8: "${text}"`);
}

/** A value of `pg_snapshot` is this text. */
export const snapshotText = ({ xmin, xmax, open }: XidSnapshot): string => `${xmin}:${xmax}:${open.join(",")}`;

export function parseSnapshot(text: string): XidSnapshot {
  const invalid = (): SqlError => new SqlError("22P02", `invalid input syntax for type pg_snapshot: "${text}"`);
  const [, low, high = "", list = ""] = /^(\d{1,20}):(\d{1,20}):([\d,]*)$/.exec(text) ?? [];
  if (low === undefined) throw invalid();
  const [xmin, xmax] = [parseXid(low), parseXid(high)];
  if (xmin === 0n || xmin > xmax) throw invalid();
  const open: bigint[] = [];
  for (const [, digits = ""] of list.matchAll(/(?!$)(\d*),?/g)) {
    const xid = digits === "" ? 0n : parseXid(digits);
    if (xid < (open.at(-1) ?? xmin) || xid >= xmax) throw invalid();
    if (xid !== open.at(-1)) checkItemCount(open.push(xid));
  }
  return { xmin, xmax, open };
}

/** The number of open transactions, then `xmin`, `xmax` and their ids. */
function snapshotBinary(text: string): Uint8Array {
  const { xmin, xmax, open } = parseSnapshot(text);
  return fixedBytes(20 + 8 * open.length, (view) => {
    view.setInt32(0, open.length);
    for (const [i, xid] of [xmin, xmax, ...open].entries()) view.setBigInt64(4 + 8 * i, xid);
  });
}

function readSnapshot(bytes: Uint8Array): string {
  const count = binaryView(bytes.subarray(0, 4), 4).getInt32(0);
  if (count < 0) throw invalidBinary("invalid external pg_snapshot data");
  const view = binaryView(bytes, 20 + 8 * count);
  const [xmin = 0n, xmax = 0n, ...open] = Array.from({ length: count + 2 }, (_, i) => view.getBigUint64(4 + 8 * i));
  return snapshotText(parseSnapshot(snapshotText({ xmin, xmax, open })));
}

/** The `xmin` of a row and the ids of the change feed and the activity views are other numbers. */
function shortXid(): never {
  throw notSupported("converting xid8 to xid");
}

export const xidTypes = (): readonly SqlType[] => [
  defineType({
    oid: XID8,
    name: "xid8",
    representation: "bigint",
    category: "U",
    arrayOid: 271,
    length: 8,
    casts: [{ from: XID8, to: xidType.oid, context: "explicit", convert: shortXid }],
    textOf: String,
    parse: parseXid,
    binaryOf: (xid: bigint) => fixedBytes(8, (view) => view.setBigInt64(0, xid)),
    readBinary: (bytes) => checkedXid(binaryView(bytes, 8).getBigInt64(0)),
  }),
  defineType({
    oid: 5038,
    name: "pg_snapshot",
    representation: "text",
    category: "U",
    arrayOid: 5039,
    isComparable: false,
    textOf: (text: string) => text,
    parse: (text) => snapshotText(parseSnapshot(text)),
    binaryOf: snapshotBinary,
    readBinary: readSnapshot,
  }),
];
