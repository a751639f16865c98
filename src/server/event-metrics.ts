/** The metrics of subscriptions. Their backlogs are among the metrics of change logs. */
import type { SampledMetric } from "../host/observers/sampled-metrics.ts";
import type { EventDispatcher } from "../node/events/event-dispatcher.ts";

export function eventMetrics({
  counts,
  failing,
}: Pick<EventDispatcher, "counts" | "failing">): readonly SampledMetric[] {
  const byTarget = (name: "delivered" | "failures"): SampledMetric["samples"] =>
    Object.entries(counts).map(([target, count]) => ({ labels: { target }, value: count[name] }));
  return [
    {
      name: "althing_events_delivered_total",
      type: "counter",
      help: "Events for which this node has started a run, or that a webhook has accepted from it.",
      samples: byTarget("delivered"),
    },
    {
      name: "althing_events_delivery_failures_total",
      type: "counter",
      help: "Failed attempts of this node to deliver events. They are retried.",
      samples: byTarget("failures"),
    },
    {
      name: "althing_events_failing_subscriptions",
      type: "gauge",
      help: "Subscriptions whose last delivery or permission check has failed. Only the leader delivers events.",
      samples: [{ value: failing.length }],
    },
  ];
}
