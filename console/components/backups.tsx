/** Backup schedules and recent jobs, as in `althing backup list`. It is empty in a cluster that has neither. */
import type { JSX } from "preact";
import type { JobView } from "../../src/api/backups.ts";
import { formatBytes, formatDuration, formatTime } from "../data/format.ts";
import { usePolling } from "../data/hooks.ts";
import { State, type Tone } from "./basics.tsx";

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
  if (jobs.length + schedules.length === 0) return null;
  return (
    <section aria-label="Backups">
      <h2>Backups</h2>
      <div class="scroll">
        <table>
          <thead>
            <tr>
              <th>Schedule or job</th>
              <th>State</th>
              <th>Target</th>
              <th>Details</th>
            </tr>
          </thead>
          <tbody>
            {schedules.map(({ name, target, failures, lastSuccessAtMs, nextAtMs, error }) => (
              <tr key={name}>
                <th scope="row">schedule {name}</th>
                <td>
                  <State tone={failures > 0 ? "bad" : "good"}>{failures > 0 ? "failing" : "active"}</State>
                </td>
                <td class="wrap">{target}</td>
                <td class="wrap">
                  Last success: {lastSuccessAtMs === null ? "never" : formatTime(lastSuccessAtMs)}. Next:{" "}
                  {formatTime(nextAtMs)}. {error?.message}
                </td>
              </tr>
            ))}
            {jobs.map((job) => (
              <tr key={job.id}>
                <th scope="row">
                  {job.kind} {job.id}
                </th>
                <td>
                  <State tone={tones[job.state]}>{job.state}</State>
                </td>
                <td class="wrap">{job.target}</td>
                <td class="wrap">{detailsOf(job)}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </section>
  );
}

function detailsOf({ error, progress, createdAtMs, finishedAtMs }: JobView): string {
  if (error !== null) return error.message;
  if (finishedAtMs !== null) return `Took ${formatDuration(Math.max(0, finishedAtMs - createdAtMs))}`;
  if (progress === null) return "Starting";
  const { phase, doneBytes, totalBytes, etaMs } = progress;
  const left = etaMs === null ? "" : `, ${formatDuration(etaMs)} left`;
  return `${phase}: ${formatBytes(doneBytes)} of ${formatBytes(totalBytes)}${left}`;
}
