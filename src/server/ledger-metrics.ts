/** What users hold of a node's resources (`base/ledger.ts`). Users are no label: there may be many. */
import type { Ledger, Usage } from "../base/ledger.ts";
import type { SampledMetric } from "../host/observers/sampled-metrics.ts";

export function ledgerMetrics({ usage, time }: Ledger): readonly SampledMetric[] {
  const each = (valueOf: (resource: Usage) => number): SampledMetric["samples"] =>
    usage.map((resource) => ({ labels: { resource: resource.spec.name }, value: valueOf(resource) }));
  return [
    {
      name: "althing_resource_used",
      type: "gauge",
      help: "What all users hold of a resource.",
      samples: each(({ used }) => used),
    },
    {
      name: "althing_resource_limit",
      type: "gauge",
      help: "The node's limit of a resource.",
      samples: each(({ spec }) => spec.max).filter(({ value }) => Number.isFinite(value)),
    },
    {
      name: "althing_resource_largest_holding",
      type: "gauge",
      help: "The most that one user or address holds of a resource.",
      samples: each(({ holders }) => [...holders.values()].reduce((most, held) => Math.max(most, held), 0)),
    },
    {
      name: "althing_resource_rejections_total",
      type: "counter",
      help: "Requests that exceeded the share of their user or address.",
      samples: each(({ rejections }) => rejections),
    },
    {
      name: "althing_main_thread_charged_seconds_total",
      type: "counter",
      help: "Time on the main thread that was charged to users.",
      samples: [{ value: time.usedMs / 1_000 }],
    },
    {
      name: "althing_main_thread_delays_total",
      type: "counter",
      help: "Requests that waited because their user had exceeded its share of the main thread.",
      samples: [{ value: time.delays }],
    },
  ];
}
