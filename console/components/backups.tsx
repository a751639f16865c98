/** Backup schedules and recent jobs, as in `althing backup list`. It is empty in a cluster that has neither. */
import type { JSX } from "preact";
import type { JobView, ScheduleView } from "../../src/api/backups.ts";
import { formatBytes, formatDuration, formatTime } from "../data/format.ts";
import { usePolling } from "../data/hooks.ts";
import { State, type Tone } from "./basics.tsx";
import { Table } from "./table.tsx";

const POLLING = { intervalMs: 5_000 };
const ENDED_JOBS_SHOWN = 5;
const tones: Readonly<Record<JobView["state"], Tone>> = {
  running: "good",
  stopping: "warn",
  succeeded: "quiet",
  failed: "bad",
  canceled: "quiet",
};

export function Backups(): JSX.Element | null {
  const all = usePolling("GET backups/jobs", {}, POLLING).value?.jobs ?? [];
  const { schedules = [] } = usePolling("GET backups/schedules", {}, POLLING).value ?? {};
  const jobs = all.filter(({ finishedAtMs }, i) => finishedAtMs === null || i < ENDED_JOBS_SHOWN);
  const rows = [...schedules.map(scheduleRow), ...jobs.map(jobRow)];
  if (rows.length === 0) return null;
  return (
    <section aria-label="Backups">
      <h2>Backups</h2>
      <Table
        rows={rows}
        keyOf={({ name }) => name}
        columns={[
          ["Schedule or job", ({ name }) => name, "header"],
          ["State", ({ tone, state }) => <State tone={tone}>{state}</State>],
          ["Target", ({ target }) => target, "wrap"],
          ["Details", ({ details }) => details, "wrap"],
        ]}
      />
    </section>
  );
}

type Row = Readonly<Record<"name" | "state" | "target" | "details", string>> & { readonly tone: Tone };

function scheduleRow({ name, target, failures, lastSuccessAtMs, nextAtMs, error }: ScheduleView): Row {
  const last = lastSuccessAtMs === null ? "never" : formatTime(lastSuccessAtMs);
  const details = `Last success: ${last}. Next: ${formatTime(nextAtMs)}. ${error?.message ?? ""}`;
  const [tone, state] = failures > 0 ? (["bad", "failing"] as const) : (["good", "active"] as const);
  return { name: `schedule ${name}`, tone, state, target, details };
}

function jobRow(job: JobView): Row {
  const { kind, id, state, target } = job;
  return { name: `${kind} ${id}`, tone: tones[state], state, target, details: detailsOf(job) };
}

function detailsOf({ error, progress, createdAtMs, finishedAtMs }: JobView): string {
  if (error !== null) return error.message;
  if (finishedAtMs !== null) return `Took ${formatDuration(Math.max(0, finishedAtMs - createdAtMs))}`;
  if (progress === null) return "Starting";
  const { phase, doneBytes, totalBytes, etaMs } = progress;
  const left = etaMs === null ? "" : `, ${formatDuration(etaMs)} left`;
  return `${phase}: ${formatBytes(doneBytes)} of ${formatBytes(totalBytes)}${left}`;
}
