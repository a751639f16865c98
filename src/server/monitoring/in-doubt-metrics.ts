/**
 * The metrics of transactions in doubt. They come from rows, so they do not depend on a live manager
 * (design/transactions.md#transaction-managers).
 */
import type { SampledMetric } from "../../host/observers/sampled-metrics.ts";
import type { LogReport } from "../../tm/log/operator-reports.ts";
import type { Counted } from "./census.ts";
import type { InDoubtCounts } from "./count-in-doubt.ts";
import { by, metric, type Samples, seconds } from "./metric.ts";

export function inDoubtMetrics(census: Counted<InDoubtCounts> | undefined): readonly SampledMetric[] {
  const { logs = [], prepared } = census ?? {};

  const byLog = (valueOf: (log: LogReport) => number): Samples =>
    logs.map((log) => ({ labels: { tm_namespace: log.namespace }, value: valueOf(log) }));
  const byState = (valuesOf: (log: LogReport) => Readonly<Record<string, number>>): Samples =>
    logs.flatMap((log) => by("state", valuesOf(log), { tm_namespace: log.namespace }));
  const inDoubt = byState(({ counts: { heuristic: _, ...counts } }) => counts);
  const oldest = byLog(({ oldestMs }) => oldestMs / 1_000);
  const heuristic = byLog(({ counts }) => counts.heuristic);
  const managers = byState((log) => ({ live: log.liveManagers, dead: log.deadManagers }));
  const unreachable = byLog((log) => log.unreachable.length);
  const unreadable = byLog(({ error }) => Number(error !== null));

  return [
    metric("althing_tm_in_doubt", "Transactions of transaction managers with an unfinished branch.", inDoubt),
    metric("althing_tm_oldest_in_doubt_seconds", "Age of the oldest of them.", oldest),
    metric("althing_tm_heuristic_outcomes", "Heuristic outcomes that have not been forgotten.", heuristic),
    metric("althing_tm_managers", "Transaction managers whose epochs are open.", managers),
    metric("althing_tm_unreachable_resources", "Resources whose last scan has failed.", unreachable),
    metric("althing_tm_log_unreadable", "1 if the decision log cannot be read.", unreadable),
    metric("althing_tm_census_timestamp_seconds", "When these were counted.", seconds(census?.atMs)),
    metric("althing_sql_prepared_transactions", "Rows of pg_prepared_xacts.", prepared?.count),
    metric("althing_sql_oldest_prepared_seconds", "Age of the oldest of them.", seconds(prepared?.oldestMs)),
  ];
}
