/** Reads the values of `workload-metrics.ts` from a node. It reads no row, and waits for at most half a second. */
import type { Scope } from "../../base/scope.ts";
import type { DirectoryUsage } from "../../host/directory-usage.ts";
import type { AlthingNode } from "../../node/node.ts";
import type { Keyspace } from "../../node/tablets/keyspace.ts";
import type { Ports } from "../../ports/ports.ts";
import type { SessionCounts } from "../../sql/contract/activity.ts";
import { clockOffsets } from "./clock-offset.ts";
import { RunCensus } from "./run-census.ts";
import type { Workload } from "./workload-metrics.ts";

export interface WorkloadSources {
  readonly node: AlthingNode;
  readonly ports: Pick<Ports, "clock" | "observer">;
  readonly disk: DirectoryUsage | undefined;
  readonly connections: () => number;
  readonly sessions: (() => SessionCounts) | undefined;
  readonly runWaiters: Workload["runWaiters"];
}

/** `scope` owns the background task. */
export function workloadReader(scope: Scope, sources: WorkloadSources): () => Promise<Workload> {
  const { node, ports } = sources;
  const { keyspace, group } = node;
  const offsetTo = keyspace && clockOffsets(keyspace.calls, ports.clock);
  const census = keyspace && new RunCensus({ ...ports, tasks: node.tasks }, keyspace.database);
  scope.defer(() => census?.task.stop());
  return async () => {
    const { leader } = group;
    const [disk, clockOffsetMs] = await Promise.all([sources.disk?.get(), leader && offsetTo?.(leader)]);
    return {
      disk,
      clockOffsetMs,
      historyMs: keyspace && node.coordination.settings.get("gc.history"),
      tablets: keyspace && tabletsOf(keyspace),
      connections: { open: sources.connections(), max: node.config.limits.connectionsMax },
      sessions: sources.sessions?.(),
      runWaiters: sources.runWaiters,
      waits: keyspace?.waitCounts,
      // A read would create the keyspace.
      census: census?.latest(leader === group.nodeId && keyspace?.tabletCount !== 0),
    };
  };
}

function tabletsOf(keyspace: Keyspace): Workload["tablets"] {
  const tablets = { replicas: 0, leaders: 0, bytes: 0 };
  for (const { group, store } of keyspace.replicas) {
    tablets.replicas++;
    if (group.leader === group.nodeId) tablets.leaders++;
    tablets.bytes += store.sizeBytes;
  }
  return tablets;
}
