/** The operators and aggregates of `pg_lsn`. */
import { Numeric } from "../values/numeric.ts";
import { extremesOf } from "./aggregates.ts";
import { comparisonsOf } from "./comparison-operators.ts";
import { type FunctionDefinition, fn, operator } from "./define-function.ts";

const difference = (_: unknown, a: bigint, b: bigint): Numeric => new Numeric(a - b, 0);

export const lsnFunctions = (): readonly FunctionDefinition[] => [
  ...comparisonsOf("pg_lsn"),
  ...extremesOf("pg_lsn"),
  operator("pg_lsn - pg_lsn numeric", difference),
  fn("pg_wal_lsn_diff(pg_lsn, pg_lsn) numeric", difference),
];
