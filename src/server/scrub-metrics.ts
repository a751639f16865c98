/** The metrics of the scrub. All data nodes report the same status of it, and each its own rebuilt replicas. */
import type { SampledMetric } from "../host/observers/sampled-metrics.ts";
import { inconsistentTablets, type ScrubStatus } from "../node/scrub/tablet-scrub.ts";

export function scrubMetrics(
  { running, last }: ScrubStatus,
  rebuilt: Readonly<Record<string, number>>,
): readonly SampledMetric[] {
  return [
    {
      name: "althing_scrub_last_completed_timestamp_seconds",
      type: "gauge",
      help: "When the last scrub of all tablets finished, in seconds since 1970.",
      samples: last === null ? [] : [{ value: last.finishedAtMs / 1_000 }],
    },
    {
      name: "althing_scrub_inconsistent_tablets",
      type: "gauge",
      help: "Tablets whose replicas differ or are corrupt, without a majority that agrees.",
      samples: [{ value: inconsistentTablets({ running, last }).length }],
    },
    {
      name: "althing_replicas_rebuilt_total",
      type: "counter",
      help: "Replicas of tablets that this node has discarded because they were damaged.",
      samples: Object.entries(rebuilt).map(([reason, value]) => ({ labels: { reason }, value })),
    },
  ];
}
