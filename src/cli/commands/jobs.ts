/** `althing job list`, `show`, `logs` and `cancel`: the jobs that run on the nodes of a cluster. */
import { JobClient } from "../../jobs/cluster/job-client.ts";
import { type JobView, outputOf, queueOf } from "../../mapreduce/cluster/job-rows.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { endpointsOf } from "../endpoints.ts";
import { showBytes, showTime } from "../show.ts";
import { right, shrink } from "../table.ts";

interface JobListOptions extends ClientOptions {
  readonly limit: number;
}

const columns = ["JOB", "NAME", "STATUS", "PROGRESS", "SUBMITTED (UTC)", right("TOOK"), shrink("OUTPUT")];

export async function list(context: CommandContext, options: JobListOptions): Promise<void> {
  const { output } = context;
  const jobs = await jobsOf(context, options).list(options.limit);
  for (const job of jobs) output.record(recordOf(job));
  output.table(
    columns,
    jobs.map((job) => {
      const { header, state } = job;
      const elapsed = state.endedMs === null ? "" : `${((state.endedMs - header.createdMs) / 1_000).toFixed(1)} s`;
      return [
        header.id,
        header.name,
        state.status,
        progressOf(job),
        showTime(header.createdMs),
        elapsed,
        outputOf(header),
      ];
    }),
  );
}

export async function show(context: CommandContext, id: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  const job = await jobsOf(context, options).view(id);
  const { header, state, summary } = job;
  output.record(recordOf(job));
  output.line(`${header.name}: ${state.status}${state.reason === null ? "" : `: ${state.reason}`}`);
  output.line(`output: ${outputOf(header)}${state.status === "done" ? "" : " (not published)"}`);
  output.line(`submitted by ${header.submitter ?? "an unknown user"} to the queue ${queueOf(header)}`);
  if (summary !== undefined && state.status === "running") {
    const { map, reduce, bytes, inputBytes, executors } = summary;
    const stage = header.stages.length === 1 ? "" : `stage ${summary.stage + 1} of ${header.stages.length}, `;
    output.line(`${stage}map ${map.done}/${map.total}, reduce ${reduce.done}/${reduce.total}`);
    output.line(`${showBytes(bytes)} of ${showBytes(inputBytes)} read, by ${executors} processes`);
  }
  if (summary === undefined && state.status === "running") output.line("no node has started it yet");
  for (const [name, value] of Object.entries(state.counters)) output.line(`${name.toLowerCase()}: ${value}`);
}

export async function logs(context: CommandContext, id: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  const lines = await jobsOf(context, options).lines(id);
  for (const line of lines) {
    output.record({ job: id, line });
    output.line(line);
  }
}

export async function cancel(context: CommandContext, id: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  await jobsOf(context, options).cancel(id);
  output.record({ job: id, cancel: true });
  output.line(`${id} is being cancelled`);
}

const jobsOf = (context: CommandContext, options: ClientOptions): JobClient =>
  new JobClient(endpointsOf(context, options));

function recordOf({ header, state, summary }: JobView): Readonly<Record<string, unknown>> {
  const { id, name, createdMs } = header;
  const { status, reason, counters, endedMs } = state;
  return {
    job: id,
    name,
    status,
    reason,
    output: outputOf(header),
    queue: queueOf(header),
    submitter: header.submitter ?? null,
    network: header.network === true,
    createdMs,
    endedMs,
    counters,
    progress: summary ?? null,
  };
}

function progressOf({ header: { stages }, state, summary }: JobView): string {
  if (state.status !== "running") return "";
  if (summary === undefined) return "waiting";
  const { map, reduce, stage } = summary;
  const [done, total] = [map.done + reduce.done, map.total + reduce.total];
  return `${done}/${total} tasks${stages.length === 1 ? "" : `, stage ${stage + 1}/${stages.length}`}`;
}
