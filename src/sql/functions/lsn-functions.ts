/** The operators and aggregates of `pg_lsn`. */
import { notSupported } from "../sql-error.ts";
import { checkedLsn } from "../values/lsn-type.ts";
import { Numeric } from "../values/numeric.ts";
import { extremesOf } from "./aggregates.ts";
import { comparisonsOf } from "./comparison-operators.ts";
import { type FunctionDefinition, fn, operator } from "./define-function.ts";

const difference = (_: unknown, a: bigint, b: bigint): Numeric => new Numeric(a - b, 0);

function moved(lsn: bigint, bytes: Numeric, sign: 1n | -1n): bigint {
  if (bytes.kind !== "finite") throw notSupported("a pg_lsn from a number that is not finite");
  const unit = 10n ** BigInt(bytes.scale);
  const exact = lsn * unit + sign * bytes.coefficient;
  return checkedLsn((exact + (exact < 0n ? -unit : unit) / 2n) / unit, "22023");
}

export const lsnFunctions = (): readonly FunctionDefinition[] => [
  ...comparisonsOf("pg_lsn"),
  ...extremesOf("pg_lsn"),
  operator("pg_lsn - pg_lsn numeric", difference),
  operator("pg_lsn + numeric pg_lsn", (_, lsn: bigint, bytes: Numeric) => moved(lsn, bytes, 1n)),
  operator("numeric + pg_lsn pg_lsn", (_, bytes: Numeric, lsn: bigint) => moved(lsn, bytes, 1n)),
  operator("pg_lsn - numeric pg_lsn", (_, lsn: bigint, bytes: Numeric) => moved(lsn, bytes, -1n)),
  fn("pg_lsn(numeric) pg_lsn", (_, bytes: Numeric) => moved(0n, bytes, 1n)),
  fn("pg_wal_lsn_diff(pg_lsn, pg_lsn) numeric", difference),
];
