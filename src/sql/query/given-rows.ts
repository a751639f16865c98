/** Runs the plan of UPDATE or DELETE on given rows in place of its target table (target-stream/recheck). */
import type { Table } from "../catalog/relation.ts";
import { storageOfKey } from "../storage/row-keys.ts";
import type { StatementReads, StoredRow } from "../storage/statement-reads.ts";
import type { Execution, QueryRows, TargetRows } from "./query-plan.ts";
import { type Operator, start } from "./run/operator.ts";

/** No table has this storage id. */
const GIVEN_ROWS = 0xffff_fffe;

/** The table without keys, so that every plan scans it whole. */
export function givenRowsTable(table: Table): Table {
  return { ...table, rows: { storage: GIVEN_ROWS, key: [] }, indexes: [], constraints: [] };
}

/** `targets` is planned with `givenRowsTable`. `withPlan`: its shared CTEs, if they have a plan of their own. */
export function runOnGivenRows(
  rows: readonly StoredRow[],
  outer: Execution,
  targets: TargetRows,
  withPlan: Operator | undefined,
): QueryRows {
  async function* given(): AsyncGenerator<readonly StoredRow[]> {
    yield rows;
  }
  const isGiven = ({ from }: { readonly from: Uint8Array }): boolean => storageOfKey(from) === GIVEN_ROWS;
  const reads: StatementReads = {
    get: (keys) => outer.reads.get(keys),
    scan: (range, options) => (isGiven(range) ? given() : outer.reads.scan(range, options)),
    firstPages: (request) =>
      request.scans.some(({ range }) => isGiven(range))
        ? request.scans.map(() => undefined)
        : outer.reads.firstPages(request),
  };
  const execution = { ...outer, reads };
  const ctes = withPlan && start(withPlan, execution);
  let source: QueryRows | undefined;
  return {
    next: async () => {
      if (source === undefined) await ctes?.next();
      return await (source ??= targets.run(execution)).next();
    },
    close: async () => {
      await source?.close();
      await ctes?.close();
    },
  };
}
