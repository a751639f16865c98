/** The operators and functions of `xid8` and `pg_snapshot`. `services/transaction-ids.ts` issues their values. */
import { notSupported } from "../sql-error.ts";
import { parseSnapshot } from "../values/xid-types.ts";
import { extremesOf } from "./aggregates.ts";
import { comparisonsOf } from "./comparison-operators.ts";
import { type FunctionDefinition, fn, setOf, stable } from "./define-function.ts";

/** The catalog's `relfrozenxid` and similar columns are below this. */
const FIRST_NORMAL_XID = 3;

/** Monitors compute the distance to a wraparound, which cannot happen. Any other `xid` is a hash, and has no age. */
function ageOf(_: unknown, xid: number): number {
  if (xid < FIRST_NORMAL_XID) return 0;
  throw notSupported("the age of a transaction or row version");
}

export const xidFunctions = (): readonly FunctionDefinition[] => [
  ...comparisonsOf("xid8"),
  ...extremesOf("xid8"),
  fn("age(xid) int4", ageOf, stable),
  fn("mxid_age(xid) int4", ageOf, stable),
  fn("pg_snapshot_xmin(pg_snapshot) xid8", (_, snapshot: string) => parseSnapshot(snapshot).xmin),
  fn("pg_snapshot_xmax(pg_snapshot) xid8", (_, snapshot: string) => parseSnapshot(snapshot).xmax),
  setOf("pg_snapshot_xip(pg_snapshot) xid8", () => (_, snapshot: string) => parseSnapshot(snapshot).open),
  fn("pg_visible_in_snapshot(xid8, pg_snapshot) bool", (_, xid: bigint, snapshot: string) => {
    const { xmax, open } = parseSnapshot(snapshot);
    return xid < xmax && !open.includes(xid);
  }),
];
