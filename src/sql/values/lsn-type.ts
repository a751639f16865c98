/** `pg_lsn`: a position in the change feed (`feed/lsn.ts`). Unlike PostgreSQL's, it has 63 bits. */
import { SqlError } from "../sql-error.ts";
import { binaryView, defineType, fixedBytes } from "./define-type.ts";
import type { SqlType } from "./sql-type.ts";

export const lsnText = (lsn: bigint): string =>
  `${(lsn >> 32n).toString(16)}/${(lsn & 0xff_ff_ff_ffn).toString(16)}`.toUpperCase();

export function checkedLsn(lsn: bigint, state = "22003"): bigint {
  if (lsn >= 0n && lsn < 2n ** 63n) return lsn;
  throw new SqlError(state, "pg_lsn out of range");
}

export function parseLsn(text: string): bigint {
  const [, high, low] = /^([\da-f]{1,8})\/([\da-f]{1,8})$/i.exec(text) ?? [];
  if (high === undefined) throw new SqlError("22P02", `invalid input syntax for type pg_lsn: "${text}"`);
  return checkedLsn((BigInt(`0x${high}`) << 32n) | BigInt(`0x${low}`));
}

export const lsnTypes = (): readonly SqlType[] => [
  defineType({
    oid: 3220,
    name: "pg_lsn",
    representation: "bigint",
    category: "U",
    arrayOid: 3221,
    length: 8,
    textOf: lsnText,
    parse: parseLsn,
    binaryOf: (lsn: bigint) => fixedBytes(8, (view) => view.setBigInt64(0, lsn)),
    readBinary: (bytes) => checkedLsn(binaryView(bytes, 8).getBigInt64(0)),
  }),
];
