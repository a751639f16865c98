/** The metrics of a node's services. `../node-metrics.ts` has those of requests and transactions. */
import type { JobRunner } from "../../backup/jobs/job-runner.ts";
import type { Ledger, Usage } from "../../base/ledger.ts";
import type { Keyring } from "../../fs/encryption/keyring.ts";
import type { SampledMetric } from "../../host/observers/sampled-metrics.ts";
import type { EventDispatcher } from "../../node/events/event-dispatcher.ts";
import type { DiskStatus } from "../../node/files/disks/disk-status.ts";
import type { ReplicationCounts } from "../../node/replication/replication-report.ts";
import type { Replication } from "../../node/replication/replication.ts";
import { inconsistentTablets, type ScrubStatus } from "../../node/scrub/tablet-scrub.ts";
import type { ClusterVersion } from "../../node/version/cluster-version.ts";
import { by, byWords, metric, type Samples, seconds } from "./metric.ts";

/** The build of a node, and the version of its cluster. */
export function versionMetrics({ build, known }: Pick<ClusterVersion, "build" | "known">): readonly SampledMetric[] {
  const { version, commit, clusterVersions } = build;
  return [
    metric("althing_build_info", "Always 1. The labels identify the build.", [
      { labels: { version, commit }, value: 1 },
    ]),
    metric("althing_cluster_version", "The active cluster version.", known),
    metric(
      "althing_cluster_version_supported",
      "The oldest (min) and newest (max) cluster version that this node supports.",
      by("bound", { ...clusterVersions }),
    ),
  ];
}

/** The metrics of each disk of a node that has `blobDirs`. */
export function diskMetrics(disks: readonly DiskStatus[]): readonly SampledMetric[] {
  const byDisk = (valueOf: (disk: DiskStatus) => number): Samples =>
    disks.map((disk) => ({ labels: { path: disk.path }, value: valueOf(disk) }));
  const failed = byDisk(({ state }) => Number(state === "failed"));
  const [used, free] = [byDisk(({ blobBytes }) => blobBytes), byDisk(({ freeBytes }) => freeBytes)];
  return [
    metric("althing_blob_disk_failed", "1 if a disk for blobs has failed.", failed),
    metric("althing_blob_disk_bytes", "Size of the live blobs on a disk.", used),
    metric("althing_blob_disk_free_bytes", "Free space of a disk for blobs.", free),
  ];
}

/** What users hold of a node's resources (`base/ledger.ts`). Users are no label: there may be many. */
export function ledgerMetrics({ usage, time }: Ledger): readonly SampledMetric[] {
  const each = (valueOf: (resource: Usage) => number): Samples =>
    usage.map((resource) => ({ labels: { resource: resource.spec.name }, value: valueOf(resource) }));
  return [
    metric(
      "althing_resource_used",
      "What all users hold of a resource.",
      each(({ used }) => used),
    ),
    metric(
      "althing_resource_limit",
      "The node's limit of a resource.",
      each(({ spec }) => spec.max).filter(({ value }) => Number.isFinite(value)),
    ),
    metric(
      "althing_resource_largest_holding",
      "The most that one user or address holds of a resource.",
      each(({ holders }) => [...holders.values()].reduce((most, held) => Math.max(most, held), 0)),
    ),
    metric(
      "althing_resource_rejections_total",
      "Requests that exceeded the share of their user or address.",
      each(({ rejections }) => rejections),
    ),
    metric(
      "althing_main_thread_charged_seconds_total",
      "Time on the main thread that was charged to users.",
      time.usedMs / 1_000,
    ),
    metric(
      "althing_main_thread_delays_total",
      "Requests that waited because their user had exceeded its share of the main thread.",
      time.delays,
    ),
  ];
}

/** The metrics of self-repair. The gauges describe the whole cluster, and only the meta leader has them. */
export function replicationMetrics({ report, moves }: Replication["controller"]): readonly SampledMetric[] {
  const byState = (counts: ReplicationCounts | undefined): Samples =>
    by("state", counts && { under_replicated: counts.underReplicated, unavailable: counts.unavailable });
  return [
    metric(
      "althing_replication_tablets",
      "Tablets with fewer copies than the replication factor, and tablets without a leader or a quorum.",
      byState(report?.tablets),
    ),
    metric(
      "althing_replication_blobs",
      "Blobs with fewer copies than the replication factor, and blobs that no reachable node has.",
      byState(report?.blobs),
    ),
    metric(
      "althing_replication_nodes",
      "Data nodes that respond, that do not, and that have not for the dead-node timeout.",
      ["live", "down", "dead"].flatMap((state) =>
        report === undefined
          ? []
          : { labels: { state }, value: report.nodes.filter((node) => node.state === state).length },
      ),
    ),
    metric(
      "althing_placement_moves_total",
      "Changes of a tablet's replicas or preferred leader that this node has planned.",
      by("reason", moves),
    ),
  ];
}

/** The metrics of the scrub. All data nodes report the same status of it, and each its own rebuilt replicas. */
export function scrubMetrics(
  { running, last }: ScrubStatus,
  rebuilt: Readonly<Record<string, number>>,
): readonly SampledMetric[] {
  return [
    metric(
      "althing_scrub_last_completed_timestamp_seconds",
      "When the last scrub of all tablets finished, in seconds since 1970.",
      seconds(last?.finishedAtMs),
    ),
    metric(
      "althing_scrub_inconsistent_tablets",
      "Tablets whose replicas differ or are corrupt, without a majority that agrees.",
      inconsistentTablets({ running, last }).length,
    ),
    metric(
      "althing_replicas_rebuilt_total",
      "Replicas of tablets that this node has discarded because they were damaged.",
      by("reason", rebuilt),
    ),
  ];
}

/** The metrics of server-side encryption. */
export function encryptionMetrics({ failures }: Pick<Keyring, "failures">): readonly SampledMetric[] {
  return [
    metric(
      "althing_encryption_key_failures_total",
      "Times that this node needed a master key that it does not have.",
      failures,
    ),
  ];
}

/** The metrics of subscriptions. Their backlogs are among the metrics of change logs. */
export function eventMetrics({
  counts,
  failing,
}: Pick<EventDispatcher, "counts" | "failing">): readonly SampledMetric[] {
  const byTarget = (name: "delivered" | "failures"): Samples =>
    Object.entries(counts).map(([target, count]) => ({ labels: { target }, value: count[name] }));
  return [
    metric(
      "althing_events_delivered_total",
      "Events for which this node has started a run, or that a webhook has accepted from it.",
      byTarget("delivered"),
    ),
    metric(
      "althing_events_delivery_failures_total",
      "Failed attempts of this node to deliver events. They are retried.",
      byTarget("failures"),
    ),
    metric(
      "althing_events_failing_subscriptions",
      "Subscriptions whose last delivery or permission check has failed. Only the leader delivers events.",
      failing.length,
    ),
  ];
}

/** The metrics of backups. Only the leader of the meta group has the gauges. */
export function backupMetrics(
  { state, ended }: Pick<JobRunner, "state" | "ended">,
  counts: { readonly writtenBytes: number },
  nowMs: number,
): readonly SampledMetric[] {
  const { jobs = [], schedules = [], holds = [] } = state ?? {};

  const bySchedule = (read: (schedule: (typeof schedules)[number]) => number): Samples =>
    schedules.map((schedule) => ({ labels: { schedule: schedule.name }, value: read(schedule) }));
  const onLeader = (value: number): number | undefined => (state === undefined ? undefined : value);
  const manual = jobs.findLast((job) => job.kind === "backup" && job.state === "succeeded" && job.schedule === null);
  const succeeded = [
    ...schedules.map(({ name, lastSuccessAtMs }) => [name, lastSuccessAtMs] as const),
    ["", manual?.createdAtMs ?? null] as const,
  ];
  return [
    metric(
      "althing_backup_last_success_timestamp_seconds",
      "Unix time at which the newest successful backup of a schedule began. The label is empty for other backups.",
      succeeded.flatMap(([schedule, ms]) => (ms === null ? [] : [{ labels: { schedule }, value: ms / 1_000 }])),
    ),
    metric(
      "althing_backup_schedule_next_timestamp_seconds",
      "Unix time at which the next backup of a schedule is due.",
      bySchedule(({ nextAtMs }) => nextAtMs / 1_000),
    ),
    metric(
      "althing_backup_schedule_consecutive_failures",
      "Backups of a schedule that have failed since its last success.",
      bySchedule(({ failures }) => failures),
    ),
    metric(
      "althing_backup_history_held_seconds",
      "Age of the oldest history that is held for a backup or for the next increment.",
      onLeader(Math.max(0, ...holds.map(({ sinceMs }) => (nowMs - sinceMs) / 1_000))),
    ),
    metric(
      "althing_backup_jobs_running",
      "Backup and restore jobs that are running.",
      onLeader(jobs.filter((job) => job.finishedAtMs === null).length),
    ),
    metric(
      "althing_backup_jobs_total",
      "Backup and restore jobs that have ended on this node.",
      byWords(["kind", "outcome"], ended),
    ),
    metric(
      "althing_backup_written_bytes_total",
      "Bytes that this node has written to backup targets.",
      counts.writtenBytes,
    ),
  ];
}
