/** The Jobs page: progress, stragglers, counters and logs of MapReduce jobs. */

import type { JSX } from "preact";
import type { JobRow } from "../../src/api/console-pages.ts";
import type { TaskView } from "../../src/mapreduce/cluster/job-store.ts";
import { isSqlPath, tableNameOf } from "../../src/mapreduce/sql-locations.ts";
import { Alert, Command, ProgressBar, State, type Tone } from "../components/basics.tsx";
import { ConfirmButton } from "../components/buttons.tsx";
import { Table } from "../components/table.tsx";
import { commandOf } from "../data/cluster.ts";
import { formatBytes, formatCount, formatDuration, formatTime } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { useObservable } from "../data/observable.ts";
import { useDenial } from "../data/permissions.ts";
import { call } from "../data/request.ts";
import { hrefOf, route } from "../data/route.ts";
import { session } from "../data/session.ts";
import { isStraggler } from "../data/stragglers.ts";

const tones: Readonly<Record<JobRow["status"], Tone>> = {
  running: "quiet",
  done: "good",
  failed: "bad",
  cancelled: "warn",
};

export function Jobs(): JSX.Element {
  const { rest } = useObservable(route);
  return rest === "" ? <JobList /> : <Job key={rest} id={rest} />;
}

function JobList(): JSX.Element {
  const { value, error } = usePolling("GET console/jobs", {});

  return (
    <section aria-label="Jobs">
      <header>
        <h1>Jobs</h1>
      </header>
      <Alert>{error}</Alert>
      {value?.jobs.length === 0 && (
        <div class="empty">
          <p>No jobs yet. To run the word count example from a clone of the repository:</p>
          <Command text={commandOf("job run examples/word-count.ts --input BUCKET/ --output BUCKET/counts")} />
        </div>
      )}
      <Table
        rows={value?.jobs}
        keyOf={({ id }) => id}
        columns={[
          ["Job", ({ id, name }) => <a href={hrefOf("jobs", id)}>{name}</a>, "header"],
          ["Status", ({ status }) => <State tone={tones[status]}>{status}</State>],
          ["Progress", (job) => <ProgressBar value={progressOf(job)} label={`Progress of ${job.name}`} />],
          ["Submitted", ({ createdMs }) => formatTime(createdMs)],
          ["Duration", ({ createdMs, endedMs }) => formatDuration((endedMs ?? Date.now()) - createdMs), "number"],
          ["Output", outputLink, "key"],
        ]}
      />
    </section>
  );
}

/** The console has no page for a local folder, another S3 server or rows of the keyspace. */
function outputLink({ output, outputType }: JobRow): JSX.Element | string {
  if (outputType === "cluster") return <a href={hrefOf("files", output.replace(/\/?$/, "/"))}>{output}</a>;
  if (outputType !== "keyspace" || !isSqlPath(output)) return output;
  return <a href={hrefOf("sql", "rows", { ...tableNameOf(output) })}>{output}</a>;
}

/** Returns the overall progress from 0 to 1, with equal weight for each stage. */
function progressOf({ status, summary, stages }: JobRow): number {
  if (status === "done") return 1;
  if (summary === null) return 0;
  const { map, reduce, stage } = summary;
  const inStage = reduce.total === 0 ? map.fraction : (map.fraction + reduce.fraction) / 2;
  return (stage + inStage) / Math.max(1, stages.length);
}

function Job({ id }: { readonly id: string }): JSX.Element {
  const { value, error, refresh } = usePolling("GET console/jobs/{job}", { job: id }, { intervalMs: 1_000 });
  const { isBusy, error: failure, run } = useAction(refresh);
  if (value === undefined) return error === undefined ? <p class="quiet">Loading…</p> : <Alert>{error}</Alert>;
  const { job, tasks, lines, isTruncated } = value;
  const { summary, stages, counters } = job;
  const cancel = (): void => run(() => call("POST jobs/{job}/cancel", { job: id }));
  return (
    <>
      <section aria-label="Job">
        <header>
          <h1 class="path">
            <a href={hrefOf("jobs")}>Jobs</a> / {job.name}
          </h1>
          {job.status === "running" && <CancelButton job={job} isBusy={isBusy} onConfirm={cancel} />}
        </header>
        <Alert>{failure ?? error}</Alert>
        <p>
          <State tone={tones[job.status]}>{job.status}</State>
          {job.reason !== null && `: ${job.reason}`} · submitted {formatTime(job.createdMs)} ·{" "}
          {formatDuration((job.endedMs ?? Date.now()) - job.createdMs)} · output {outputLink(job)} · queue {job.queue}
          {job.submitter !== null && ` · user ${job.submitter}`}
          {job.network && " · network access"}
        </p>
        <Table
          rows={stages}
          keyOf={(_, i) => i}
          columns={[
            ["Stage", (name) => name, "header"],
            ["Map", (_, i) => phaseOf(job, i, "map")],
            ["Reduce", (_, i) => phaseOf(job, i, "reduce")],
          ]}
        />
        {summary !== null && job.status === "running" && (
          <p class="quiet">
            {formatBytes(summary.bytes)} of {formatBytes(summary.inputBytes)} read, {formatCount(summary.records)}{" "}
            records, by {summary.executors} executors
          </p>
        )}
      </section>
      {tasks.length > 0 && <Tasks tasks={tasks} />}
      {Object.keys(counters).length > 0 && (
        <section aria-label="Counters">
          <h2>Counters</h2>
          <dl class="counters">
            {Object.entries(counters).map(([name, count]) => (
              <div key={name}>
                <dt>{name}</dt>
                <dd>{count.toLocaleString("en")}</dd>
              </div>
            ))}
          </dl>
        </section>
      )}
      <section aria-label="Log">
        <h2>Log</h2>
        {isTruncated && (
          <p class="quiet">
            Showing the last {formatCount(lines.length)} lines. <code>npx althing job logs {id}</code> prints the full
            log.
          </p>
        )}
        {lines.length === 0 ? (
          <p class="empty">The job has no log output.</p>
        ) : (
          <pre tabIndex={0}>{lines.join("\n")}</pre>
        )}
      </section>
    </>
  );
}

/** job-access/by-queue */
function CancelButton(props: {
  readonly job: JobRow;
  readonly isBusy: boolean;
  readonly onConfirm: () => void;
}): JSX.Element {
  const { name, queue, submitter } = props.job;
  const now = useObservable(session);
  const maySubmit = useDenial(["submit", "queue", queue]) === undefined;
  const isOwn = maySubmit && now.type === "active" && now.identity.user === submitter;
  return (
    <ConfirmButton
      label="Cancel"
      of={name}
      consequence="Its tasks stop, and their work is lost."
      needs={isOwn ? undefined : ["cancel", "queue", queue]}
      isDisabled={props.isBusy}
      onConfirm={props.onConfirm}
    />
  );
}

function phaseOf({ summary, status }: JobRow, stage: number, phase: "map" | "reduce"): JSX.Element | string {
  if (summary === null) return status === "done" ? "done" : "pending";
  if (stage < summary.stage || status === "done") return "done";
  if (stage > summary.stage) return "pending";
  const { done, total, fraction } = summary[phase];
  if (total === 0) return "–";
  return (
    <>
      <ProgressBar value={fraction} label={`${phase} tasks`} /> {done}/{total}
    </>
  );
}

function Tasks({ tasks }: { readonly tasks: readonly TaskView[] }): JSX.Element {
  return (
    <section aria-label="Tasks">
      <h2>Running tasks</h2>
      <Table
        rows={tasks}
        keyOf={({ executor }) => executor}
        columns={[
          ["Task", ({ task }) => task, "header"],
          ["Progress", ({ fraction, task }) => <ProgressBar value={fraction} label={task} />],
          ["Records", ({ records }) => formatCount(records), "number"],
          ["Executor", ({ executor }) => executor, "key"],
          ["", (task) => isStraggler(task, tasks) && <State tone="warn">straggler</State>],
        ]}
      />
    </section>
  );
}
