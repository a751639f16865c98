/** What a scan reports to the counters of its table or index, and to EXPLAIN ANALYZE. */
import type { RelationCounters } from "../../catalog/relation-counters.ts";
import type { StoredRow } from "../../storage/statement-reads.ts";
import { skippedOf } from "../programs/skipped-rows.ts";
import { measureOf, type OperatorInfo } from "./operator.ts";
import type { Runtime } from "./runtime.ts";

export interface CountedScan {
  readonly counters: RelationCounters;
  readonly info: OperatorInfo;
}

/** Counts the rows that a tablet has not sent, and returns the page without that entry (pushdown/skipped-rows). */
export function countSkipped(
  page: readonly StoredRow[],
  { counters, info }: CountedScan,
  runtime: Runtime,
): readonly StoredRow[] {
  const skipped = skippedOf(page);
  if (skipped === undefined) return page;
  counters.rows += skipped.filtered + skipped.unmatched + skipped.merged;
  const measure = measureOf(info, runtime);
  if (measure !== undefined) {
    measure.filtered += skipped.filtered;
    measure.unmatched += skipped.unmatched;
    measure.rows += skipped.merged;
  }
  return page.slice(0, -1);
}
