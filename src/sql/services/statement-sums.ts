/** Sums the counters that several nodes have for the same statements. */
import type { StatementReport } from "../contract/activity.ts";

function merged(a: StatementReport, b: StatementReport): StatementReport {
  return {
    ...a,
    calls: a.calls + b.calls,
    rows: a.rows + b.rows,
    totalMs: a.totalMs + b.totalMs,
    squaresMs: a.squaresMs + b.squaresMs,
    minMs: Math.min(a.minMs, b.minMs),
    maxMs: Math.max(a.maxMs, b.maxMs),
  };
}

/** One report for each database, user and statement. */
export function sumStatements(reports: readonly StatementReport[]): readonly StatementReport[] {
  const groups = Map.groupBy(reports, ({ database, id, user }) => `${database} ${id} ${user}`);
  return Array.from(groups.values(), (group) => group.reduce(merged));
}
