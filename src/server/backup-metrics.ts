/** The metrics of backups. Only the leader of the meta group has the gauges. */
import type { JobRunner } from "../backup/jobs/job-runner.ts";
import type { SampledMetric } from "../host/observers/sampled-metrics.ts";

export function backupMetrics(
  { state, ended }: Pick<JobRunner, "state" | "ended">,
  counts: { readonly writtenBytes: number },
  nowMs: number,
): readonly SampledMetric[] {
  const { jobs = [], schedules = [], holds = [] } = state ?? {};
  const gauge = (name: string, help: string, samples: SampledMetric["samples"]): SampledMetric => ({
    ...{ name, type: "gauge", help, samples },
  });
  const bySchedule = (read: (schedule: (typeof schedules)[number]) => number): SampledMetric["samples"] =>
    schedules.map((schedule) => ({ labels: { schedule: schedule.name }, value: read(schedule) }));
  const onLeader = (value: number): SampledMetric["samples"] => (state === undefined ? [] : [{ labels: {}, value }]);
  const manual = jobs.findLast((job) => job.kind === "backup" && job.state === "succeeded" && job.schedule === null);
  const succeeded = [
    ...schedules.map(({ name, lastSuccessAtMs }) => [name, lastSuccessAtMs] as const),
    ["", manual?.createdAtMs ?? null] as const,
  ];
  return [
    gauge(
      "althing_backup_last_success_timestamp_seconds",
      "Unix time at which the newest successful backup of a schedule began. The label is empty for other backups.",
      succeeded.flatMap(([schedule, ms]) => (ms === null ? [] : [{ labels: { schedule }, value: ms / 1_000 }])),
    ),
    gauge(
      "althing_backup_schedule_next_timestamp_seconds",
      "Unix time at which the next backup of a schedule is due.",
      bySchedule(({ nextAtMs }) => nextAtMs / 1_000),
    ),
    gauge(
      "althing_backup_schedule_consecutive_failures",
      "Backups of a schedule that have failed since its last success.",
      bySchedule(({ failures }) => failures),
    ),
    gauge(
      "althing_backup_history_held_seconds",
      "Age of the oldest history that is held for a backup or for the next increment.",
      onLeader(Math.max(0, ...holds.map(({ sinceMs }) => (nowMs - sinceMs) / 1_000))),
    ),
    gauge(
      "althing_backup_jobs_running",
      "Backup and restore jobs that are running.",
      onLeader(jobs.filter((job) => job.finishedAtMs === null).length),
    ),
    {
      name: "althing_backup_jobs_total",
      type: "counter",
      help: "Backup and restore jobs that have ended on this node.",
      samples: [...ended].map(([name, value]) => {
        const [kind = "", outcome = ""] = name.split(" ");
        return { labels: { kind, outcome }, value };
      }),
    },
    {
      name: "althing_backup_written_bytes_total",
      type: "counter",
      help: "Bytes that this node has written to backup targets.",
      samples: [{ labels: {}, value: counts.writtenBytes }],
    },
  ];
}
