/**
 * Runs the job in a file: reads what it is, plans its tasks, runs its stages one after the other, and removes what is left. The functions of the job run in
 * other processes, so this one loads none of the user's code.
 */
import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { availableParallelism, tmpdir } from "node:os";
import { basename, dirname, join, resolve } from "node:path";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { NodeClock } from "../../host/node-clock.ts";
import type { Counters } from "../../mapreduce/engine/task.ts";
import type { Place } from "../../mapreduce/job-storage.ts";
import { defaultJobRules } from "../../mapreduce/master/job-machine.ts";
import { claimFolder } from "./abandoned-folders.ts";
import { askExecutor, InputHold, type PlannerOptions, planStage } from "../../mapreduce/master/stage-planner.ts";
import { namedPlaceOf, type StagePlan, type StageProgress, StageRun } from "../../mapreduce/master/stage-run.ts";
import type { StageDescription } from "../../mapreduce/master/task-messages.ts";
import { reasonWithRows, storeRows } from "../../mapreduce/row-output.ts";
import type { AccessKey } from "../request-signer.ts";
import { RunsFolder } from "./cluster/runs-folder.ts";
import type { ReadyReport, StreamingCommands } from "./executor-messages.ts";
import { ExecutorPool } from "./executor-pool.ts";
import { lastAsRows, outputPlace, placesOf } from "./job-places.ts";
import type { S3Access } from "./s3-storage.ts";
import { withSideFiles } from "./side-files.ts";
import { KEYSPACE, Storages } from "./storages.ts";

export interface RunJobOptions {
  /** Files, folders or patterns such as `logs/*.gz`, for a job whose input names none. */
  readonly input?: string | readonly string[];
  /** A folder that does not exist yet, if the job names none. */
  readonly output?: string;
  /** Nodes of a cluster. Then paths that begin with one of its buckets are there. */
  readonly endpoints?: readonly string[];
  /** For the files of a cluster on other machines. */
  readonly accessKey?: AccessKey;
  /** For input that begins with `s3://`. Such a job runs on this machine, so the key stays here. */
  readonly s3?: S3Access;
  /** It is no error if the cluster does not run, as long as no path needs it. */
  readonly clusterMayBeDown?: boolean;
  readonly params?: Readonly<Record<string, string>>;
  /** The number of reduce tasks, and so of output files, if the job does not say it. */
  readonly partitions?: number;
  /** So much input for each map, in MiB. Default: 8 to 64, so that each executor gets some. */
  readonly splitMb?: number;
  /** So many tasks run at once. Default: one for each processor. */
  readonly executors?: number;
  /** For the objects of a task, in MiB. Default 512. */
  readonly memoryMb?: number;
  /** So often a task is tried whose process dies. Default 4. */
  readonly attempts?: number;
  /** A task that finishes no record for so long is stopped. Default 120,000. */
  readonly taskTimeoutMs?: number;
  /**
   * Where the tasks run. `auto`: on the nodes of the cluster, if they run jobs and all input and output is there; else on this machine. `nodes`: there, or
   * the call fails.
   */
  readonly where?: "auto" | "here" | "nodes";
  /** On nodes: with 3 the job gets three times as many slots as one with 1, which is the default. */
  readonly priority?: number;
  /** Pack what maps emit. It pays if the network between the nodes, or the disk here, has less than some 100 MB/s. */
  readonly compress?: boolean;
  /** Return when the nodes have the job, and do not wait for its end. */
  readonly detach?: boolean;
  readonly signal?: AbortSignal;
  readonly onEvent?: (event: JobRunEvent) => void;
}

export type JobRunEvent =
  | {
      readonly type: "stage";
      readonly name: string;
      readonly stage: number;
      readonly stages: number;
      readonly inputBytes: number;
      readonly maps: number;
      readonly reduces: number;
    }
  | ({ readonly type: "progress"; readonly stage: number; readonly inputBytes: number } & StageProgress)
  /** The nodes of the cluster have the job. It goes on if this process ends. */
  | { readonly type: "submitted"; readonly job: string }
  /** A line that a function has printed. */
  | { readonly type: "line"; readonly text: string }
  | { readonly type: "retry"; readonly task: string; readonly reason: string }
  /** A task takes much longer than others, or has much more to do. */
  | { readonly type: "warning"; readonly text: string };

export interface JobResult {
  /** The folder with the output. */
  readonly output: string;
  /** Of the last stage. */
  readonly counters: Counters;
  /** Its id, if it runs on the nodes of a cluster. */
  readonly job?: string;
}

const PROGRESS_MS = 200;
const TEMPORARY = "althing-job-";
const STAGING = ".althing-job-";
const EXECUTORS_MAX = 64;
/** For the output of a map, before it is written to the disk. */
const MEMORY_BYTES = 64 * 1024 * 1024;

/** Fails with JOB_FAILED, REQUEST_INVALID, NOT_FOUND for the input, KEY_EXISTS for the output, or ABORTED. Then there is no output, but for rows that the message names. */
export async function runJobFile(program: string | StreamingCommands, options: RunJobOptions = {}): Promise<JobResult> {
  const { endpoints: named = [], memoryMb = 512, splitMb = 1, onEvent = () => undefined } = options;
  if (!(splitMb > 0))
    throw new AlthingError("REQUEST_INVALID", `Cannot run the job: \`splitMb\` is ${splitMb}, and must be above 0`);
  const endpoints = named.length === 1 ? await (await import("./other-nodes.ts")).withOtherNodes(named) : named;
  const folder = await mkdtemp(join(tmpdir(), TEMPORARY));
  await claimFolder(folder, TEMPORARY);
  const access = { urls: endpoints, accessKey: options.accessKey, s3: options.s3 };
  const storages = new Storages(access, options.clusterMayBeDown);
  const stuck = new AbortController();
  const signal = AbortSignal.any([stuck.signal, ...(options.signal === undefined ? [] : [options.signal])]);
  const pool = new ExecutorPool({
    program: typeof program === "string" ? resolve(program) : program,
    folder,
    access,
    packs: typeof program === "string" && endpoints.length > 0 && options.where !== "here",
    heapMb: memoryMb,
    onLine: (text) => onEvent({ type: "line", text }),
    onStuck: (why) => stuck.abort(new AlthingError("JOB_FAILED", `Cannot start another process for the job: ${why}`)),
  });
  try {
    return await new JobRun(pool, storages, folder, { ...options, endpoints, signal }).run();
  } catch (error) {
    throw stuck.signal.aborted && hasCode(error, "ABORTED") ? stuck.signal.reason : error;
  } finally {
    pool.close();
    storages.close();
    await rm(folder, { recursive: true, force: true, maxRetries: 5 });
  }
}

class JobRun {
  readonly #pool: ExecutorPool;
  readonly #storages: Storages;
  readonly #folder: string;
  readonly #options: RunJobOptions;
  readonly #planning: PlannerOptions;
  readonly #clock = new NodeClock({ keepsAlive: true });
  readonly #id = randomBytes(6).toString("hex");

  constructor(pool: ExecutorPool, storages: Storages, folder: string, options: RunJobOptions) {
    this.#pool = pool;
    this.#storages = storages;
    this.#folder = folder;
    this.#options = options;
    this.#planning = {
      executorCount: Math.min(EXECUTORS_MAX, Math.max(1, options.executors ?? availableParallelism())),
      partitions: options.partitions,
      splitBytes: options.splitMb === undefined ? undefined : options.splitMb * 2 ** 20,
      params: options.params ?? {},
      memoryBytes: MEMORY_BYTES,
      attemptsMax: options.attempts ?? defaultJobRules.attemptsMax,
      silenceMs: options.taskTimeoutMs ?? defaultJobRules.silenceMs,
      signal: options.signal,
    };
  }

  async run(): Promise<JobResult> {
    this.#pool.resize(1);
    const loaded = await askExecutor({ executors: this.#pool, clock: this.#clock }, undefined, this.#planning);
    if (loaded.type === "lost") throw new AlthingError("JOB_FAILED", `Cannot load the job: ${loaded.reason}`);
    const { packed } = this.#pool;
    const stages = await withSideFiles(this.#storages, this.#pool.stages);
    const output = await outputPlace(this.#storages, stages, this.#options.output);
    const submitted = await this.#submit(stages, output, packed);
    if (submitted !== undefined) return submitted;
    const isRows = output.type === "keyspace";
    const target: Place = isRows ? { type: "local", path: join(this.#folder, "rows") } : output;
    // Beside the output, so that it can be renamed. Jobs that list the folder leave it out, because its name begins with a dot.
    const staging = target.path.replace(/[^/]*$/, `${STAGING}${this.#id}`);
    const storage = await this.#storages.at(target.type);
    const release = await this.#claim(target.type, staging);
    const hold = new InputHold(this.#storages);
    try {
      let before: Place | undefined;
      let counters: Counters = {};
      for (const [stage, description] of lastAsRows(stages, isRows).entries()) {
        const isLast = stage === stages.length - 1;
        const place: Place = isLast ? target : { ...target, path: `${staging}/stage-${stage}` };
        const named = namedPlaceOf(stages, stage, staging);
        const plan = { stage, description, output: place, staging: `${staging}/work-${stage}`, named };
        try {
          counters = await this.#stage(plan, before, hold);
        } finally {
          // What its maps have emitted would otherwise stay until the last stage has ended.
          await new RunsFolder(dirname(this.#folder)).removeStages(basename(this.#folder), stage + 1);
        }
        before = place;
      }
      if (!isRows) return { output: output.path, counters };
      const rows = await this.#storages.at(output.type);
      try {
        await storeRows(storage, target.path, output.path, async (batch) => await rows.putRows?.(batch));
      } catch (cause) {
        throw new AlthingError("JOB_FAILED", await reasonWithRows(cause, rows, output.path), { cause });
      }
      return { output: `${KEYSPACE}${output.path}`, counters };
    } finally {
      this.#pool.close(); // nobody may write into the folder while it is being removed
      await hold.end();
      await storage.removeFolder(staging);
      await release();
    }
  }

  /** If this process is killed, somebody else removes the folder: the next job here, or a worker of the cluster. */
  async #claim(type: Place["type"], staging: string): Promise<() => Promise<void>> {
    if (type === "local") {
      await claimFolder(staging, STAGING);
      return () => Promise.resolve();
    }
    const { holdStaging } = await import("./cluster/submitted-job.ts");
    return await holdStaging(this.#options.endpoints ?? [], { id: this.#id, staging });
  }

  /** Undefined: the tasks run here. */
  async #submit(
    stages: readonly StageDescription[],
    output: Place,
    packed: ReadyReport["packed"],
  ): Promise<JobResult | undefined> {
    const { where = "auto", detach = false, endpoints = [], input, signal, onEvent = () => undefined } = this.#options;
    const isNeeded = where === "nodes" || detach;
    const inputs = await Promise.all(
      stages.map(async (stage, i) => {
        const places = await placesOf(this.#storages, stage, input, i === 0 ? undefined : output);
        return places.map((named) => (named[0] === output ? null : named));
      }),
    );
    const local = [output, ...inputs.flat(2)].find((place) => place?.type === "local");
    const refuse = (why: string): undefined => {
      if (isNeeded) throw new AlthingError("REQUEST_INVALID", `Cannot run the job on the nodes: ${why}`);
    };
    if (packed === undefined) return refuse("no cluster is named, or it is no file with a job");
    if ("refusal" in packed) return refuse(packed.refusal);
    if (local !== undefined && local !== null)
      return refuse(`${local.path} is on this machine, and not in the cluster`);
    const sides = stages.flatMap(({ sideFiles }) => Object.values(sideFiles));
    if ([...inputs.flat(2), ...sides].some((place) => place?.type === "s3"))
      return refuse("it reads from s3://, and the key for that stays on this machine");
    const bucket = inputs
      .flat(2)
      .find((place) => place?.type === "cluster")
      ?.path.split("/")[0];
    if (output.type === "keyspace" && bucket === undefined)
      return refuse("neither input nor output is in a bucket, where they could keep files meanwhile");
    const { areJobsRun, followJob, submitJob, withJobBook } = await import("./cluster/submitted-job.ts");
    return await withJobBook(endpoints, async (book) => {
      if (!(await areJobsRun(endpoints))) return refuse("none of them runs jobs; start them with --job-slots");
      const storage = await this.#storages.at("cluster");
      const job = await submitJob(book, storage, { stages, inputs, output, program: packed.text }, this.#options);
      this.#pool.close();
      onEvent({ type: "submitted", job });
      if (detach) return { output: output.path, counters: {}, job };
      return await followJob(book, job, { signal, onEvent });
    });
  }

  async #stage(
    plan: Pick<StagePlan, "stage" | "description" | "output" | "staging" | "named">,
    before: Place | undefined,
    hold: InputHold,
  ): Promise<Counters> {
    const { stage, description, output } = plan;
    const { onEvent = () => undefined, signal, input } = this.#options;
    const { executorCount, params, attemptsMax, silenceMs } = this.#planning;
    const places = await placesOf(this.#storages, description, input, before);
    const ports = { executors: this.#pool, storages: this.#storages, clock: this.#clock, hold };
    const { splits, spread, inputBytes } = await planStage(ports, stage, description, places, this.#planning);
    const run = new StageRun(
      { ...plan, splits, spread },
      {
        params,
        signal,
        memoryBytes: MEMORY_BYTES,
        runsAt: "here",
        compress: this.#options.compress === true,
        rules: { ...defaultJobRules, attemptsMax, silenceMs, badRecordsMax: description.badRecordsMax },
        onRetry: (task, reason) => onEvent({ type: "retry", task, reason }),
        onWarning: (text) => onEvent({ type: "warning", text }),
        discard: (attempt) => void rm(join(this.#folder, attempt), { recursive: true, force: true }),
      },
      this.#pool,
      { storage: await this.#storages.at(output.type), clock: this.#clock },
    );
    const { name } = description;
    const reduces = run.progress.reduce.total;
    onEvent({ type: "stage", name, stage, stages: this.#pool.stages.length, inputBytes, maps: splits.length, reduces });
    this.#pool.resize(Math.min(executorCount, Math.max(splits.length, reduces)));
    const timer = setInterval(() => onEvent({ type: "progress", stage, inputBytes, ...run.progress }), PROGRESS_MS);
    try {
      const outcome = await run.run();
      if (outcome.type === "done") return outcome.counters;
      if (outcome.type === "failed") throw new AlthingError("JOB_FAILED", outcome.reason);
      throw new AlthingError("ABORTED", `Cannot finish ${name}: it was cancelled; there is no output`);
    } finally {
      clearInterval(timer);
    }
  }
}
