/**
 * When a table is analyzed automatically.
 * Source  PostgreSQL's documentation, section 25.1.6 (the threshold, and the storage parameters that override it).
 */
import type { Table } from "../catalog/relation.ts";
import type { TableActivity } from "./statistics-store.ts";

const THRESHOLD_ROWS = 50;
const SCALE_FACTOR = 0.1;
/** A table is analyzed during at most this share of the time. */
const DUTY_CYCLE = 0.05;
/** A table that has doubled, and gained this many rows, does not wait for the interval. */
const GROWTH_ROWS_MIN = 1_000;
/** A node that has not renewed its claim on a table for this long counts as failed. */
export const CLAIM_MS: number = 10 * 60_000;

export const isAutoAnalyzed = ({ parameters }: Table): boolean =>
  !/^(f|off|n|0)/i.test(parameters?.["autovacuum_enabled"] ?? "");

/**
 * The number of changed rows above which the statistics are outdated. A table without any gets them for its first row.
 */
export function thresholdOf({ parameters = {} }: Table, activity: TableActivity | undefined): number {
  const rows = activity?.analyzed?.rowCount ?? 0;
  const base = Number(parameters["autovacuum_analyze_threshold"] ?? (rows === 0 ? 0 : THRESHOLD_ROWS));
  return base + Number(parameters["autovacuum_analyze_scale_factor"] ?? SCALE_FACTOR) * rows;
}

/** The time from which the table may be analyzed, in milliseconds since 1970. Infinite: it need not be. */
export function dueAtMs(table: Table, activity: TableActivity | undefined, intervalMs: number): number {
  if (activity === undefined || !isAutoAnalyzed(table) || activity.changed <= thresholdOf(table, activity))
    return Number.POSITIVE_INFINITY;
  const { analyzed, grown, claimedAtMs } = activity;
  if (claimedAtMs !== undefined) return claimedAtMs + CLAIM_MS;
  if (analyzed === undefined || grown >= Math.max(GROWTH_ROWS_MIN, analyzed.rowCount)) return 0;
  return analyzed.atMs + Math.max(intervalMs, analyzed.durationMs / DUTY_CYCLE);
}
