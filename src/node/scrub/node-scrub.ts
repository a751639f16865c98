/** Wires the scrubs of one node: of its segments, of its replicas, and the passes over all tablets that it may lead. */
import type { Scope } from "../../base/scope.ts";
import type { NodeRuntime } from "../node-runtime.ts";
import type { Keyspace } from "../tablets/keyspace.ts";
import { ReplicaChecker } from "./replica-checker.ts";
import { scrubSegments } from "./segment-scrubber.ts";
import { TabletScrub, type TabletScrubOptions } from "./tablet-scrub.ts";

export interface NodeScrubOptions extends Pick<TabletScrubOptions, "directory" | "settings" | "meta"> {
  readonly runtime: NodeRuntime;
  readonly keyspace: Keyspace;
}

export function startScrubs(scope: Scope, { runtime, keyspace, ...cluster }: NodeScrubOptions): TabletScrub {
  const { calls, storage, controllerLimits } = keyspace;
  const { ports, taskPorts } = runtime;
  scope.own(scrubSegments({ ...storage, ports: taskPorts, intervalMs: 6 * controllerLimits.historyMs }));
  scope.own(new ReplicaChecker({ ...storage, ports, calls, settings: cluster.settings }));
  return scope.own(new TabletScrub({ ...cluster, ports, calls, maps: () => keyspace.maps }));
}
