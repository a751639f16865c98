/** The state of the node that receives the request. */

import { MONITOR, OPERATE } from "../access/access-rule.ts";
import type { VersionRange } from "../config/cluster-version.ts";
import type { Member, StatusResponse } from "../coordination/messages.ts";
import type { TaskStatus } from "../ports/task-registry.ts";
import { fields, flag, list, nullable, number, optional, record, text, typed } from "./fields.ts";
import { route } from "./route.ts";

export type ClusterEventType =
  | "node-started"
  | "leader-won"
  | "leader-lost"
  | "node-lost"
  | "node-back"
  | "disk-full"
  | "disk-has-space"
  | "disk-stalled"
  | "tablet-split"
  | "tablet-merged";

export interface ClusterEvent {
  /** A sequence number that increases across restarts of the node. */
  readonly number: number;
  readonly atMs: number;
  readonly type: ClusterEventType;
  /** The node that the event concerns. */
  readonly node: number;
  /** The term of the new leader. */
  readonly term?: number;
}

/** The field `tls` of a node's report. */
export interface TlsReport {
  /** The node accepts clients without TLS from other machines. */
  readonly insecure: boolean;
  readonly certificates: readonly { readonly use: string; readonly file: string; readonly expiresAtMs: number }[];
  readonly reloadError?: string | undefined;
}

/** The JSON form of a type: 64-bit integers become strings. */
export type Plain<T> = T extends bigint
  ? string
  : T extends readonly (infer E)[]
    ? readonly Plain<E>[]
    : T extends object
      ? { readonly [K in keyof T]: Plain<T[K]> }
      : T;

export interface NodeJson {
  readonly id: number;
  readonly name: string;
  readonly cluster: string;
  readonly version: string;
  readonly build?: { readonly commit: string; readonly clusterVersions: VersionRange } | undefined;
  /** Absent on an acceptor. */
  readonly clusterVersion?: number | undefined;
  readonly invocation: string;
  readonly status: Plain<StatusResponse>;
  readonly members: readonly Plain<Member>[];
  readonly connected: readonly number[];
  readonly keys: number;
  /** The node's replicas of the transactional keyspace, which also holds SQL tables, sagas and file metadata. */
  readonly rowBytes: number;
  /** The node's replicas of file contents. */
  readonly fileBytes: number;
  /** The disk space of its data directory. */
  readonly diskBytes?: number | undefined;
  readonly diskFreeBytes?: number | undefined;
  readonly tls?: TlsReport | undefined;
  /** Absent if the node runs no jobs. `reason`: why its type is `none`. */
  readonly jobConfinement?: { readonly type: string; readonly reason: string | null } | undefined;
  readonly memoryBytes: number;
  readonly cpu: number;
  readonly upMs: number;
  readonly second: number;
  /** The rows of `protocols/request-metrics.ts`. */
  readonly traffic: readonly (readonly number[])[];
  readonly events: readonly ClusterEvent[];
  /** Process states by node id. Null unless the cluster was started by `althing dev`. */
  readonly dev: Readonly<Record<string, string>> | null;
}

const certificates = list(record({ use: text, file: text, expiresAtMs: number }));

/** Acceptors serve it too, and so it has a server of its own (`protocols/console/node-report.ts`). */
export const nodeReport = route("GET node", MONITOR, "read the node's status", {
  request: fields({ second: optional(number), event: optional(number) }),
  response: typed<NodeJson>({
    ...{
      version: text,
      clusterVersion: optional(number),
      rowBytes: number,
      fileBytes: number,
      diskBytes: optional(number),
    },
    build: optional(record({ commit: text, clusterVersions: record({ min: number, max: number }) })),
    tls: optional(record({ insecure: flag, certificates, reloadError: optional(text) })),
    jobConfinement: optional(record({ type: text, reason: nullable(text) })),
  }),
});

const task = typed<TaskStatus>({
  ...{ name: text, state: text, steps: number, errors: number, consecutiveFailures: number },
  ...{ lastSuccessAtMs: nullable(number), backlog: nullable(number), nextStepInMs: nullable(number) },
  lastError: nullable(record({ atMs: number, message: text })),
});

export const taskRoutes = {
  /**
   * The [background tasks](../guide/monitoring.md#background-tasks) of this node, without needing a quorum. A task is
   * `busy`, `idle`, `backoff` or `done`. `lastError` is kept after a success.
   */
  list: route("GET tasks", MONITOR, "list the background tasks", {
    isAboutNode: true,
    response: record({ nowMs: number, tasks: list(task) }),
  }),
};

export const debugRoutes = {
  collect: route("GET debug", OPERATE, "collect the diagnostics", {
    response: record({ process: typed(), config: typed(), log: list(typed()), metrics: text }),
  }),
};
