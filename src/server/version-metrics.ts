/** The build of a node, and the version of its cluster. */
import type { SampledMetric } from "../host/observers/sampled-metrics.ts";
import type { ClusterVersion } from "../node/version/cluster-version.ts";

export function versionMetrics({ build, known }: Pick<ClusterVersion, "build" | "known">): readonly SampledMetric[] {
  const { version, commit, clusterVersions } = build;
  return [
    {
      name: "althing_build_info",
      type: "gauge",
      help: "Always 1. The labels identify the build.",
      samples: [{ labels: { version, commit }, value: 1 }],
    },
    {
      name: "althing_cluster_version",
      type: "gauge",
      help: "The active cluster version.",
      samples: known === undefined ? [] : [{ value: known }],
    },
    {
      name: "althing_cluster_version_supported",
      type: "gauge",
      help: "The oldest (min) and newest (max) cluster version that this node supports.",
      samples: Object.entries({ ...clusterVersions }).map(([bound, value]) => ({ labels: { bound }, value })),
    },
  ];
}
