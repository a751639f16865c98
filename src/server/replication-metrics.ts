/** The metrics of self-repair. The gauges describe the whole cluster, and only the meta leader has them. */
import type { SampledMetric } from "../host/observers/sampled-metrics.ts";
import type { Replication } from "../node/replication/replication.ts";
import type { ReplicationCounts } from "../node/replication/replication-report.ts";

export function replicationMetrics({ report, moves }: Replication["controller"]): readonly SampledMetric[] {
  const byState = (counts: ReplicationCounts | undefined): SampledMetric["samples"] =>
    counts === undefined
      ? []
      : [
          { labels: { state: "under_replicated" }, value: counts.underReplicated },
          { labels: { state: "unavailable" }, value: counts.unavailable },
        ];
  return [
    {
      name: "althing_replication_tablets",
      type: "gauge",
      help: "Tablets with fewer copies than the replication factor, and tablets without a leader or a quorum.",
      samples: byState(report?.tablets),
    },
    {
      name: "althing_replication_blobs",
      type: "gauge",
      help: "Blobs with fewer copies than the replication factor, and blobs that no reachable node has.",
      samples: byState(report?.blobs),
    },
    {
      name: "althing_replication_nodes",
      type: "gauge",
      help: "Data nodes that respond, that do not, and that have not for the dead-node timeout.",
      samples: ["live", "down", "dead"].flatMap((state) =>
        report === undefined
          ? []
          : { labels: { state }, value: report.nodes.filter((node) => node.state === state).length },
      ),
    },
    {
      name: "althing_placement_moves_total",
      type: "counter",
      help: "Changes of a tablet's replicas or preferred leader that this node has planned.",
      samples: Object.entries(moves).map(([reason, value]) => ({ labels: { reason }, value })),
    },
  ];
}
