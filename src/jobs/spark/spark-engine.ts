/**
 * Runs the tasks of a job on Spark (design/jobs.md#spark). The command plans each stage and publishes its output as for
 * a local job. Spark schedules, shuffles and retries the tasks between the two.
 *
 * spark/same-output. Tasks get the same commands and run the same code as locally, so the output files are identical.
 */
import { mkdir, writeFile } from "node:fs/promises";
import nodeModule from "node:module";
import { dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { assert } from "../../base/assert.ts";
import { AlthingError } from "../../base/errors.ts";
import { tokenOf } from "../../client/credentials.ts";
import { siblingModule } from "../../host/sibling-module.ts";
import { pack } from "../../mapreduce/cluster/job-rows.ts";
import { addCounters, counterNames } from "../../mapreduce/engine/task.ts";
import { fixedPart, inputChanged, type StorageLocation } from "../../mapreduce/job-storage.ts";
import type { Winner } from "../../mapreduce/master/job-events.ts";
import type { PhaseProgress, StageProgress } from "../../mapreduce/master/stage-execution.ts";
import { type StageDescription, storedBytes, type TaskCommand } from "../../mapreduce/master/task-messages.ts";
import { childEnvironment } from "../child-environment.ts";
import { executorModule } from "../executor-process.ts";
import type { JobRunEvent, RunJobOptions } from "../job-options.ts";
import { LocalStorage } from "../local-storage.ts";
import { mapreduceModule } from "../mapreduce-module.ts";
import type { PackedProgram } from "../shipped-commands.ts";
import { hashOf } from "../shipped-program.ts";
import type { ClusterAccess } from "../storages.ts";
import { runtimeFiles } from "./runtime-files.ts";
import { type DoneReport, type DriverReport, PROGRAM_FILE, type SparkJob } from "./spark-messages.ts";
import { cancelled, SparkSubmit, type SparkSubmitOptions } from "./spark-submit.ts";

export interface SparkOptions
  extends Pick<SparkSubmitOptions, "directory" | "maxAttempts" | "signal">,
    Pick<RunJobOptions, "master" | "sparkConf" | "onEvent"> {
  readonly stages: readonly StageDescription[];
  readonly packed: PackedProgram;
  /** The inputs, and the folder in which tasks write. */
  readonly locations: readonly StorageLocation[];
  readonly access: ClusterAccess;
  readonly heapMb: number;
  readonly taskTimeoutMs: number;
}

/** The maximum number of printed lines that are shown for a job. */
const LINES_MAX = 1_000;

export class SparkEngine {
  readonly #options: SparkOptions;
  readonly #submit: SparkSubmit;
  readonly #directory: string;
  readonly #program: string;
  readonly #onEvent: (event: JobRunEvent) => void;
  #isStarted = false;
  #commands: readonly TaskCommand[] = [];
  /** The number of input records of each finished task of the stage. */
  readonly #finished = new Map<string, number>();
  #lineCount = 0;

  /** Fails with REQUEST_INVALID. */
  constructor(options: SparkOptions) {
    const { packed, master, sparkConf = {}, maxAttempts, signal, onEvent = () => undefined } = options;
    assert(master !== undefined, "`checkEngine` requires a master");
    if ("unshippable" in packed)
      throw new AlthingError("REQUEST_INVALID", `Cannot send the job to Spark: ${packed.unshippable}; no task has run`);
    this.#program = packed.text;
    this.#onEvent = onEvent;
    this.#options = options;
    this.#directory = join(options.directory, "spark");
    this.#submit = new SparkSubmit({
      ...{ master, conf: sparkConf, maxAttempts, signal },
      name: options.stages[0]?.name ?? "job",
      directory: this.#directory,
      onWarning: (text) => onEvent({ type: "warning", text }),
    });
  }

  /** The first call starts the application, and checks that its executors can run the job. */
  async start(): Promise<void> {
    if (this.#isStarted) return;
    this.#isStarted = true;
    const { locations, maxAttempts } = this.#options;
    await mkdir(this.#directory, { mode: 0o700 });
    await this.#submit.start();
    const [own, task] = [fileURLToPath(mapreduceModule), fileURLToPath(siblingModule(import.meta.url, "spark-task"))];
    const root = dirname(nodeModule.findPackageJSON(mapreduceModule) ?? own);
    const files = runtimeFiles(root, [own, task, executorModule]);
    files[PROGRAM_FILE] = join(this.#directory, PROGRAM_FILE);
    await writeFile(files[PROGRAM_FILE], this.#program);
    const job = this.#job();
    for (const [path, name] of Object.entries(job.sideFiles)) files[name] = path;
    const { application, url } = await this.#submit.call(
      { type: "start", job: pack(job), files, entry: relative(root, task), node: process.execPath, maxAttempts },
      (report) => (report.type === "started" ? report : undefined),
    );
    await this.#checkSideFiles();
    this.#onEvent({ type: "spark", application, url });
    const work = pack({ type: "probe", locations: (await Promise.all(locations.map(probedPart))).flat() });
    await this.#submit.call({ type: "probe", work }, (report) => this.#onReport(report));
  }

  /** Resolves with the attempts to publish. Fails with JOB_FAILED or ABORTED. */
  async run({ name, badRecordsMax }: StageDescription, commands: readonly TaskCommand[]): Promise<readonly Winner[]> {
    this.#commands = commands;
    this.#finished.clear();
    const packed = (type: string): readonly string[] => commands.filter((one) => one.type === type).map(pack);
    const stage = { type: "stage", name, maps: packed("map"), reduces: packed("reduce") } as const;
    const reports = await this.#submit.call(stage, (report) => this.#onReport(report));
    const winners = reports.map(({ attempt, output, counters }) => {
      return { task: taskOf(attempt), attempt, node: "spark", output, counters };
    });
    const isComplete = commands.every(({ attempt }, i) => winners[i]?.task === taskOf(attempt));
    assert(isComplete, "spark/same-output: Spark returns one attempt of each task, in order", { name });
    const bad = addCounters(winners.map(({ counters }) => counters))[counterNames.badRecords] ?? 0;
    if (bad > badRecordsMax)
      throw new AlthingError("JOB_FAILED", `${bad} records are bad, and the job allows ${badRecordsMax}`);
    if (this.#options.signal?.aborted === true) throw cancelled(); // publishing cannot be cancelled
    return winners;
  }

  /** Spark reports a task when it has finished. */
  get progress(): StageProgress {
    const done = this.#commands.filter(({ attempt }) => this.#finished.has(taskOf(attempt)));
    const phase = (name: string): PhaseProgress => {
      const [count = 0, total = 0] = [done, this.#commands].map(
        (all) => all.filter(({ type }) => type === name).length,
      );
      return { done: count, total, fraction: total === 0 ? 1 : count / total };
    };
    return {
      map: phase("map"),
      reduce: phase("reduce"),
      bytes: storedBytes(done.flatMap((command) => (command.type === "map" ? command.splits : []))),
      records: [...this.#finished.values()].reduce((sum, records) => sum + records, 0),
    };
  }

  /** Resolves when the application has ended. */
  close(): Promise<void> {
    return this.#submit.close();
  }

  #onReport(report: DriverReport): readonly DoneReport[] | undefined {
    const onEvent = this.#onEvent;
    if (report.type === "retries")
      onEvent({ type: "warning", text: `Spark reports failed task attempts (${report.count}), and retries them` });
    if (report.type === "attempt") {
      const { lines, report: ended } = report.response;
      for (const text of lines) {
        if (++this.#lineCount <= LINES_MAX) onEvent({ type: "line", text });
        else if (this.#lineCount === LINES_MAX + 1) onEvent({ type: "line", text: "… more lines are not shown" });
      }
      if (ended.type === "done") this.#finished.set(taskOf(ended.attempt), ended.counters[counterNames.recordsIn] ?? 0);
    }
    return report.type === "done" ? report.reports : undefined;
  }

  /** Tasks get only the credentials that their inputs and outputs need. */
  #job(): SparkJob {
    const { stages, locations, access, heapMb, taskTimeoutMs } = this.#options;
    const sides = stages.flatMap(({ sideFiles }) => Object.values(sideFiles));
    const types = new Set([...locations, ...sides].map(({ type }) => type));
    const { urls, credentials, s3 } = access;
    const cluster = { urls, credentials: { ...credentials, token: tokenOf(credentials) } };
    const local = new Set(sides.flatMap(({ type, file }) => (type === "local" ? file.path : [])));
    const { PATH: _path, NODE_COMPILE_CACHE: _cache, ...env } = childEnvironment();
    return {
      programHash: hashOf(this.#program),
      access: {
        ...(types.has("cluster") || types.has("keyspace") ? cluster : { urls: [] }),
        s3: types.has("s3") ? s3 : undefined,
      },
      heapMb,
      taskTimeoutMs,
      env,
      sideFiles: Object.fromEntries([...local].map((path, i) => [path, `side/${i}/${path.split("/").at(-1)}`])),
    };
  }

  /** side-files/same-bytes: planning has read the files, and the driver has copied them. */
  async #checkSideFiles(): Promise<void> {
    for (const { type, file } of this.#options.stages.flatMap(({ sideFiles }) => Object.values(sideFiles))) {
      if (type === "local" && (await new LocalStorage().list(file.path))[0]?.version !== file.version)
        throw inputChanged(file.path);
    }
  }
}

/** What an executor checks of a location. A query has no cheap check, and planning reports a missing input. */
async function probedPart({ type, path }: StorageLocation): Promise<readonly StorageLocation[]> {
  const fixed = type !== "s3" && path.includes("*") ? fixedPart(path) : path;
  const isOmitted = type === "keyspace" || (type === "local" && !(await new LocalStorage().exists(fixed)));
  return isOmitted ? [] : [{ type, path: fixed }];
}

const taskOf = (attempt: string): string => attempt.split(".")[0] ?? attempt;
