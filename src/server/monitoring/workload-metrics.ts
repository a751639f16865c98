/** The metrics of sizes, connections, SQL sessions, lock waits, sagas, jobs, transactions in doubt and the clock. */
import type { DiskUsage } from "../../host/directory-usage.ts";
import type { SampledMetric } from "../../host/observers/sampled-metrics.ts";
import type { SessionCounts } from "../../sql/contract/activity.ts";
import type { WaitCounts } from "../../txn/deadlock.ts";
import type { Counted } from "./census.ts";
import type { InDoubtCounts } from "./count-in-doubt.ts";
import { inDoubtMetrics } from "./in-doubt-metrics.ts";
import { by, metric, type Samples, seconds } from "./metric.ts";
import type { FlowCounts, QueueCounts, RunCounts } from "./run-counts.ts";

/** An undefined field: the node does not know it now, or has no such part. */
export interface Workload {
  readonly disk?: DiskUsage | undefined;
  readonly tablets?: Readonly<Record<"replicas" | "leaders" | "bytes", number>> | undefined;
  readonly connections?: Readonly<Record<"open" | "max", number>> | undefined;
  readonly sessions?: SessionCounts | undefined;
  readonly waits?: WaitCounts | undefined;
  readonly census?: Counted<RunCounts> | undefined;
  readonly inDoubt?: Counted<InDoubtCounts> | undefined;
  /** Requests to the sagas' HTTP API that wait for a run. */
  readonly runWaiters?: Readonly<Record<"used" | "rejections", number>> | undefined;
  readonly historyMs?: number | undefined;
  readonly clockOffsetMs?: number | undefined;
}

export function workloadMetrics(workload: Workload): readonly SampledMetric[] {
  const { disk, tablets, connections, sessions, waits, census, runWaiters, historyMs, clockOffsetMs } = workload;
  const sagaRuns = [...(census?.sagas ?? [])].flatMap(([namespace, runs]) =>
    by("status", runs, { saga_namespace: namespace }),
  );
  return [
    metric("althing_disk_used_bytes", "Disk space of the data directory, by subdirectory.", by("part", disk?.parts)),
    metric("althing_disk_capacity_bytes", "Size of its file system.", disk?.capacityBytes),
    metric("althing_tablet_replicas", "Tablet replicas on this node.", tablets?.replicas),
    metric("althing_tablet_leaders", "Tablets that this node leads.", tablets?.leaders),
    metric("althing_tablet_bytes", "Rows and index entries in its replicas.", tablets?.bytes),
    metric("althing_gc_history_seconds", "The cluster setting gc.history.", seconds(historyMs)),
    metric("althing_connections", "Open client connections of all protocols.", connections?.open),
    metric("althing_connections_limit", "The limit for them.", connections?.max),
    metric("althing_sql_sessions", "SQL sessions of this node, by state.", by("state", sessions?.states)),
    metric("althing_sql_sessions_opened_total", "SQL sessions that were opened.", sessions?.opened),
    metric(
      "althing_sql_oldest_transaction_seconds",
      "Age of the oldest open SQL transaction of this node.",
      seconds(sessions?.oldestTransactionMs),
    ),
    metric("althing_sql_slow_statements_total", "Statements in the slow-query log.", sessions?.slowStatements),
    metric("althing_lock_waiters", "Transactions of this node that wait for a lock.", waits?.waiting),
    metric("althing_lock_longest_wait_seconds", "The longest of their waits so far.", seconds(waits?.longestMs)),
    metric("althing_lock_waits_total", "Lock waits of more than 50 ms.", waits?.waits),
    metric("althing_lock_wait_seconds_total", "Time spent in these waits.", seconds(waits?.waitedMs)),
    metric("althing_lock_deadlocks_total", "Transactions aborted to end a deadlock.", waits?.deadlocks),
    metric("althing_saga_runs", "Retained saga runs of the cluster, by namespace and status.", sagaRuns),
    ...flowMetrics([...(census?.flows ?? [])]),
    metric("althing_saga_http_waiters", "HTTP requests that wait for a run, or follow it.", runWaiters?.used),
    metric("althing_saga_http_rejections_total", "Such requests above the limits.", runWaiters?.rejections),
    metric("althing_jobs", "The newest jobs of the cluster, by status.", by("status", census?.jobs)),
    metric("althing_job_last_failure_timestamp_seconds", "When a job last failed.", seconds(census?.jobFailedAtMs)),
    metric("althing_census_timestamp_seconds", "When sagas and jobs were last counted.", seconds(census?.atMs)),
    ...inDoubtMetrics(workload.inDoubt),
    metric("althing_clock_offset_seconds", "How far this clock is ahead of the leader's.", seconds(clockOffsetMs)),
  ];
}

function flowMetrics(flows: readonly (readonly [namespace: string, FlowCounts])[]): readonly SampledMetric[] {
  const byNamespace = (name: "delayed" | "evicted" | "missedStarts"): Samples =>
    flows.map(([namespace, flow]) => ({ labels: { saga_namespace: namespace }, value: flow[name] }));
  const byQueue = (name: keyof QueueCounts, unit = 1): Samples =>
    flows.flatMap(([namespace, { queues }]) =>
      [...queues].map(([queue, all]) => ({ labels: { saga_namespace: namespace, queue }, value: all[name] / unit })),
    );
  return [
    metric("althing_saga_delayed_runs", "Runs that wait for their start time.", byNamespace("delayed")),
    metric("althing_saga_evicted_runs", "Waiting runs that no worker has in memory.", byNamespace("evicted")),
    metric("althing_saga_queue_waiting_runs", "Runs that wait for their queue or key.", byQueue("waiting")),
    metric("althing_saga_queue_active_runs", "Runs that hold a slot of their queue.", byQueue("active")),
    metric("althing_saga_queue_longest_wait_seconds", "The longest wait so far.", byQueue("longestWaitMs", 1_000)),
    metric("althing_saga_missed_starts", "Occurrences of schedules that started no run.", byNamespace("missedStarts")),
  ];
}
