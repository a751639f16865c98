/** MapReduce jobs: how far they are, which tasks lag behind, what they counted and printed. */
import type { JSX } from "preact";
import type { TaskView } from "../../src/mapreduce/cluster/job-book.ts";
import type { JobRow } from "../../src/protocols/console/run-routes.ts";
import { useAnswer, useDeed } from "../data/answer.ts";
import { ask } from "../data/ask.ts";
import { cluster } from "../data/cluster.ts";
import { addressOf, place } from "../data/place.ts";
import { isStraggler } from "../data/stragglers.ts";
import { useShared } from "../data/shared.ts";
import { showBytes, showCount, showDuration, showTime } from "../data/show.ts";
import { Command, Problem, Share, State, SureButton, type Tone } from "../parts/basics.tsx";

const tones: Readonly<Record<JobRow["status"], Tone>> = {
  running: "quiet",
  done: "good",
  failed: "bad",
  cancelled: "warn",
};

export function Jobs(): JSX.Element {
  const { rest } = useShared(place);
  return rest === "" ? <JobList /> : <Job key={rest} id={rest} />;
}

function JobList(): JSX.Element {
  const { value, error } = useAnswer<{ readonly jobs: readonly JobRow[] }>("console/jobs");
  const { latest } = useShared(cluster);
  return (
    <section aria-label="Jobs">
      <h2>Jobs</h2>
      {error !== undefined && <Problem>{error}</Problem>}
      {value?.jobs.length === 0 && (
        <div class="quiet">
          <p>No job has run yet. In a clone, this one counts the words of files:</p>
          <Command
            text={`${latest?.invocation ?? "althing"} job run examples/word-count.ts --input BUCKET/ --output BUCKET/counts`}
          />
        </div>
      )}
      {value !== undefined && value.jobs.length > 0 && (
        <div class="scroll">
          <table>
            <thead>
              <tr>
                <th>Job</th>
                <th>Status</th>
                <th>Progress</th>
                <th>Submitted</th>
                <th class="number">Took</th>
                <th>Output</th>
              </tr>
            </thead>
            <tbody>
              {value.jobs.map((job) => (
                <tr key={job.id}>
                  <th scope="row">
                    <a href={addressOf("jobs", job.id)}>{job.name}</a>
                  </th>
                  <td>
                    <State tone={tones[job.status]}>{job.status}</State>
                  </td>
                  <td>{job.status === "running" && <Share value={shareOf(job)} label={`${job.name} is done`} />}</td>
                  <td>{showTime(job.createdMs)}</td>
                  <td class="number">{showDuration((job.endedMs ?? Date.now()) - job.createdMs)}</td>
                  <td class="key">{job.output}</td>
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
    </section>
  );
}

/** Of all stages, each as large as the others. */
function shareOf({ summary, stages }: JobRow): number {
  if (summary === null) return 0;
  const { map, reduce, stage } = summary;
  const inStage = reduce.total === 0 ? map.fraction : (map.fraction + reduce.fraction) / 2;
  return (stage + inStage) / Math.max(1, stages.length);
}

interface JobAnswer {
  readonly job: JobRow;
  readonly tasks: readonly TaskView[];
  readonly lines: readonly string[];
  readonly isTruncated: boolean;
}

function Job({ id }: { readonly id: string }): JSX.Element {
  const { value, error, again } = useAnswer<JobAnswer>(`console/jobs/${encodeURIComponent(id)}`, { everyMs: 1_000 });
  const { isBusy, error: failure, run } = useDeed();
  if (value === undefined) return error === undefined ? <p class="quiet">Asking …</p> : <Problem>{error}</Problem>;
  const { job, tasks, lines, isTruncated } = value;
  const { summary, stages, counters } = job;
  const cancel = (): void =>
    run(async () => {
      await ask(`console/jobs/${encodeURIComponent(id)}/cancel`, { body: {} });
      again();
    });
  return (
    <>
      <section aria-label="Job">
        <header>
          <h2 class="path">
            <a href={addressOf("jobs")}>Jobs</a> / {job.name}
          </h2>
          {job.status === "running" && <SureButton label="Cancel" of={job.name} isDisabled={isBusy} onSure={cancel} />}
        </header>
        {(failure ?? error) !== undefined && <Problem>{failure ?? error}</Problem>}
        <p>
          <State tone={tones[job.status]}>{job.status}</State>
          {job.reason !== null && `: ${job.reason}`} · submitted {showTime(job.createdMs)} ·{" "}
          {showDuration((job.endedMs ?? Date.now()) - job.createdMs)} · output {job.output}
        </p>
        <table class="narrow">
          <thead>
            <tr>
              <th>Stage</th>
              <th>Map</th>
              <th>Reduce</th>
            </tr>
          </thead>
          <tbody>
            {stages.map((name, i) => (
              <tr key={i}>
                <th scope="row">{name}</th>
                <td>{phaseOf(job, i, "map")}</td>
                <td>{phaseOf(job, i, "reduce")}</td>
              </tr>
            ))}
          </tbody>
        </table>
        {summary !== null && job.status === "running" && (
          <p class="quiet">
            {showBytes(summary.bytes)} of {showBytes(summary.inputBytes)} read, {showCount(summary.records)} records, by{" "}
            {summary.executors} processes
          </p>
        )}
      </section>
      {tasks.length > 0 && <Tasks tasks={tasks} />}
      {Object.keys(counters).length > 0 && (
        <section aria-label="Counters">
          <h2>Counters</h2>
          <dl>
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
            The last {showCount(lines.length)} lines. <code>althing job logs {id}</code> prints all.
          </p>
        )}
        {lines.length === 0 ? (
          <p class="quiet">Its functions have printed nothing.</p>
        ) : (
          <pre tabIndex={0}>{lines.join("\n")}</pre>
        )}
      </section>
    </>
  );
}

function phaseOf({ summary, status }: JobRow, stage: number, phase: "map" | "reduce"): JSX.Element | string {
  if (summary === null) return status === "done" ? "done" : "waits";
  if (stage < summary.stage || status === "done") return "done";
  if (stage > summary.stage) return "waits";
  const { done, total, fraction } = summary[phase];
  if (total === 0) return "–";
  return (
    <>
      <Share value={fraction} label={`${phase} tasks`} /> {done}/{total}
    </>
  );
}

function Tasks({ tasks }: { readonly tasks: readonly TaskView[] }): JSX.Element {
  return (
    <section aria-label="Tasks">
      <h2>Tasks under way</h2>
      <div class="scroll">
        <table>
          <thead>
            <tr>
              <th>Task</th>
              <th>Progress</th>
              <th class="number">Records</th>
              <th>Process</th>
              <th />
            </tr>
          </thead>
          <tbody>
            {tasks.map((task) => (
              <tr key={task.executor}>
                <th scope="row">{task.task}</th>
                <td>
                  <Share value={task.fraction} label={task.task} />
                </td>
                <td class="number">{showCount(task.records)}</td>
                <td class="key">{task.executor}</td>
                <td>{isStraggler(task, tasks) && <State tone="warn">straggler</State>}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </section>
  );
}
