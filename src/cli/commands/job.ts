/** `althing job run | export`: runs a MapReduce job and shows its progress, or bundles it into one file. */

import type { JobRunEvent } from "../../jobs/job-options.ts";
import { runJobFile } from "../../jobs/run-job.ts";
import type { StreamingCommands } from "../../jobs/shipped-commands.ts";
import type { ClientOptions, CommandContext, GlobalOptions } from "../context.ts";
import { endpointsOf } from "../endpoints.ts";
import { CliFailure } from "../failure.ts";
import { showBytes } from "../show.ts";

interface JobRunOptions extends Omit<ClientOptions, "timeout"> {
  readonly input?: readonly string[];
  readonly output?: string;
  readonly param?: readonly string[];
  readonly mapper?: string;
  readonly reducer?: string;
  readonly combiner?: string;
  readonly file?: readonly string[];
  readonly mode?: "append" | "replace";
  readonly pointer?: string;
  readonly sendKey?: boolean;
  readonly fresh?: boolean;
  readonly partitions?: number;
  /** MiB. */
  readonly split?: number;
  readonly executors?: number;
  readonly memory: number;
  /** Milliseconds. */
  readonly taskTimeout?: number;
  /** Run the tasks on this machine. */
  readonly here?: boolean;
  readonly compress?: boolean;
  readonly priority?: number;
  readonly detach?: boolean;
  readonly queue?: string;
  readonly network?: boolean;
  readonly engine?: "althing" | "spark";
  readonly master?: string;
  readonly sparkConf?: readonly string[];
}

export async function run(
  context: CommandContext,
  file: string | undefined,
  options: JobRunOptions,
): Promise<"completed"> {
  const { output, env, signal } = context;
  const { input, param = [], executors, memory, taskTimeout } = options;
  const { urls, source, credentials } = endpointsOf(context, options);
  // If a cluster that the user has named is down, the path of a bucket must not become a local path.
  const hasProfile = (options.profile ?? env["ALTHING_PROFILE"] ?? "") !== "";
  const isNamed = hasProfile || ["--endpoints", "ALTHING_ENDPOINTS", "ALTHING_URL"].includes(source);
  const startedMs = performance.now();
  const progress = new ProgressLine();
  const result = await runJobFile(programOf(file, options), {
    params: Object.fromEntries(param.map(paramOf)),
    endpoints: source === "the default" ? [] : urls,
    clusterOptional: !isNamed,
    env,
    credentials,
    network: options.network === true,
    memoryMb: memory,
    signal,
    where: options.here === true ? "here" : "auto",
    detach: options.detach === true,
    compress: options.compress === true,
    sendKey: options.sendKey === true,
    fresh: options.fresh === true,
    ...(options.mode === undefined ? {} : { mode: options.mode }),
    engine: options.engine ?? "althing",
    sparkConf: Object.fromEntries((options.sparkConf ?? []).map(paramOf)),
    ...(options.master === undefined ? {} : { master: options.master }),
    ...(options.pointer === undefined ? {} : { pointer: options.pointer }),
    ...(options.queue === undefined ? {} : { queue: options.queue }),
    ...(input === undefined ? {} : { input }),
    ...(options.output === undefined ? {} : { output: options.output }),
    ...(options.partitions === undefined ? {} : { partitions: options.partitions }),
    ...(options.split === undefined ? {} : { splitMb: options.split }),
    ...(options.priority === undefined ? {} : { priority: options.priority }),
    ...(executors === undefined ? {} : { executors }),
    ...(taskTimeout === undefined ? {} : { taskTimeoutMs: taskTimeout }),
    onEvent: (event) => {
      output.record({ event: event.type, ...event, type: undefined });
      if (output.json) return;
      const text = progress.on(event);
      if (event.type === "progress") output.progress(text);
      else output.note(text);
    },
  });
  if (options.detach === true) {
    output.line(result.job);
    return "completed";
  }
  const seconds = (performance.now() - startedMs) / 1_000;
  output.record({ event: "done", ...result, seconds });
  const { counters } = result;
  const rows = Object.entries(counters).map(([name, value]) => `${name.toLowerCase()} ${value}`);
  output.note(`${rows.join(", ")}; ${seconds.toFixed(1)} s`);
  output.line(result.output);
  return "completed";
}

interface JobExportOptions extends GlobalOptions {
  readonly output: string;
}

export async function exportTo({ output }: CommandContext, file: string, options: JobExportOptions): Promise<void> {
  const { exportJob } = await import("../../jobs/export-job.ts");
  await exportJob(file, options.output);
  output.record({ file: options.output });
  output.note(`Try it: node ${options.output} map < INPUT | LC_ALL=C sort | node ${options.output} reduce`);
  output.line(options.output);
}

function programOf(file: string | undefined, options: JobRunOptions): string | StreamingCommands {
  const { mapper, reducer, combiner, file: files } = options;
  if (file !== undefined && (mapper ?? reducer ?? combiner ?? files) === undefined) return file;
  if (file === undefined && mapper !== undefined) {
    for (const name of ["combiner", "partitions"] as const) {
      if (options[name] !== undefined && (reducer ?? "NONE") === "NONE")
        throw new CliFailure("usage", `Cannot run the job: --${name} needs --reducer`);
    }
    return { mapper, reducer: reducer === "NONE" ? undefined : reducer, combiner, files, directory: process.cwd() };
  }
  throw new CliFailure("usage", "Cannot run the job: specify either a file or --mapper");
}

function paramOf(text: string): readonly [string, string] {
  const at = text.indexOf("=");
  if (at > 0) return [text.slice(0, at), text.slice(at + 1)];
  throw new CliFailure("usage", `Cannot use the parameter ${text}: write it as name=value`);
}

const BAR_WIDTH = 10;

/** Formats job events, including throughput and the estimated remaining time. */
class ProgressLine {
  #name = "";
  #startedMs = 0;

  on(event: JobRunEvent): string {
    switch (event.type) {
      case "submitted":
        return `job ${event.job} runs on the nodes`;
      case "spark":
        return `Spark application ${event.application}${event.url === null ? "" : `: ${event.url}`}`;
      case "resumed":
        return `resuming an interrupted run: ${event.tasks} tasks are already done`;
      case "line":
      case "warning":
        return event.text;
      case "retry":
        return `retrying ${event.task}: ${event.reason}`;
      case "stage": {
        this.#name = event.stages === 1 ? event.name : `${event.name} (${event.stage + 1} of ${event.stages})`;
        this.#startedMs = performance.now();
        const reduces = event.reduces === 0 ? "" : `, ${event.reduces} reduce`;
        return `${this.#name}: ${showBytes(event.inputBytes)}, ${event.maps} map${reduces} tasks`;
      }
      case "progress": {
        const { map, reduce, bytes, records } = event;
        const seconds = (performance.now() - this.#startedMs) / 1_000;
        const tasks = [
          `map ${map.done}/${map.total}`,
          ...(reduce.total === 0 ? [] : [`reduce ${reduce.done}/${reduce.total}`]),
        ];
        const isMapping = map.done < map.total;
        const left =
          map.fraction > 0.05 && seconds > 1
            ? `${Math.ceil((seconds * (1 - map.fraction)) / map.fraction)} s left`
            : "";
        const speed = isMapping
          ? [
              `${Math.round(map.fraction * 100)} %`,
              `${showBytes(bytes / seconds)}/s`,
              `${Math.round(records / seconds).toLocaleString("en")} records/s`,
              left,
            ]
          : [];
        const filled = Math.floor(
          BAR_WIDTH * (reduce.total === 0 ? map.fraction : (map.fraction + reduce.fraction) / 2),
        );
        return [`${this.#name} [${"#".repeat(filled).padEnd(BAR_WIDTH, ".")}]`, ...tasks, ...speed]
          .filter((part) => part !== "")
          .join(" · ");
      }
    }
  }
}
