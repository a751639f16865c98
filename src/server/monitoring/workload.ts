/** Reads the values of `workload-metrics.ts` from a node. It reads no row, and waits for at most half a second. */
import type { Scope } from "../../base/scope.ts";
import type { DirectoryUsage } from "../../host/directory-usage.ts";
import type { AlthingNode } from "../../node/node.ts";
import type { Keyspace } from "../../node/tablets/keyspace.ts";
import type { Ports } from "../../ports/ports.ts";
import type { SessionCounts } from "../../sql/contract/activity.ts";
import { Census } from "./census.ts";
import { clockOffsets } from "./clock-offset.ts";
import type { Workload } from "./workload-metrics.ts";

export interface WorkloadSources {
  readonly node: AlthingNode;
  readonly ports: Pick<Ports, "clock" | "random" | "observer">;
  readonly disk: DirectoryUsage | undefined;
  readonly connections: () => number;
  readonly sessions: (() => SessionCounts) | undefined;
  readonly runWaiters: Workload["runWaiters"];
}

/** `scope` owns the background tasks. */
export function workloadReader(scope: Scope, sources: WorkloadSources): () => Promise<Workload> {
  const { node, ports } = sources;
  const { keyspace, group } = node;
  const offsetTo = keyspace && clockOffsets(keyspace.calls, ports.clock);
  const taskPorts = { ...ports, tasks: node.tasks };
  const census =
    keyspace &&
    new Census(taskPorts, {
      ...{ name: "run-census", intervalMs: 30_000 },
      // Loaded on first use, because most nodes never need the code of sagas.
      start: async () => (await import("./run-counts.ts")).countRuns(keyspace.database, ports.clock),
    });
  // Its own task, because counting many saga runs takes minutes.
  const inDoubt =
    keyspace &&
    new Census(taskPorts, {
      name: "in-doubt-census",
      intervalMs: 5_000,
      start: async () => (await import("./count-in-doubt.ts")).countInDoubt(keyspace, ports),
    });
  scope.defer(() => census?.task.stop());
  scope.defer(() => inDoubt?.task.stop());
  return async () => {
    const { leader } = group;
    const offset = leader === undefined ? undefined : offsetTo?.(leader);
    const [disk, clockOffsetMs] = await Promise.all([sources.disk?.get(), offset]);
    const isCounter = leader === group.nodeId && keyspace?.tabletCount !== 0; // a read would create the keyspace
    return {
      disk,
      clockOffsetMs,
      historyMs: keyspace && node.coordination.settings.get("gc.history"),
      tablets: keyspace && tabletsOf(keyspace),
      connections: { open: sources.connections(), max: node.config.limits.connectionsMax },
      sessions: sources.sessions?.(),
      runWaiters: sources.runWaiters,
      waits: keyspace?.waitCounts,
      census: census?.latest(isCounter),
      inDoubt: inDoubt?.latest(isCounter),
    };
  };
}

function tabletsOf(keyspace: Keyspace): Workload["tablets"] {
  const tablets = { replicas: 0, leaders: 0, bytes: 0 };
  for (const { group } of keyspace.replicas) {
    tablets.replicas++;
    if (group.leader === group.nodeId) tablets.leaders++;
  }
  return { ...tablets, bytes: keyspace.rowBytes };
}
