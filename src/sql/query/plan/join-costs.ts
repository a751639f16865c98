/** The costs by which join orders and join methods are compared, in milliseconds of CPU time, roughly. */

/** Finding one key or the start of one range, as part of a batch. */
export const LOOKUP_COST = 0.01;
/** A range has its own cursor, page and execution of a plan. Added only where a scan gets its discount too. */
export const RANGE_EXTRA_COST = 0.03;
/** A row that is read and decoded individually: after a lookup, or at the start of a scan. */
export const ROW_COST = 0.002;
/** sql-txn/raw-rows-first */
const RAW_ROWS = 640;
/** The share of its cost that a row has in the loops of a large scan, hash join or aggregation. */
const BULK_SHARE = 0.1;
const BUILD_COST = 0.001;
const PROBE_COST = 0.0005;

/**
 * The cost of processing rows in bulk. `isReliable`: the row counts of the query are known. Otherwise bulk processing
 * gets no discount, so lookups are preferred: they are never much slower than estimated, and can switch to a hash join.
 */
const inBulk = (rows: number, isReliable: boolean): number =>
  isReliable && rows > RAW_ROWS ? RAW_ROWS + (rows - RAW_ROWS) * BULK_SHARE : rows;

export const scanCost = (rows: number, isReliable: boolean): number => inBulk(rows, isReliable) * ROW_COST;

/** Without the cost of its inputs. */
export const hashJoinCost = (buildRows: number, probeRows: number, isReliable: boolean): number =>
  inBulk(buildRows, isReliable) * BUILD_COST + inBulk(probeRows, isReliable) * PROBE_COST;

/** The cost of passing the result of a join to the next operator. */
export const outputCost = (rows: number, isReliable: boolean): number => inBulk(rows, isReliable) * BUILD_COST;

/** A join without an equality compares all pairs. */
export const PAIR_COST = 0.0005;
/** One evaluation of a correlated subquery. */
export const SUBQUERY_COST = 0.03;
