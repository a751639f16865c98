/**
 * Runs the job in a file: loads its description, plans its tasks, runs its stages in sequence, and cleans up. The job's
 * functions run in other processes, so this one loads no user code.
 *
 * job-resume/same-job. A run resumes the tasks of a killed one only if the program, parameters and input are the same.
 *     So its output equals that of a single run.
 */

import { randomBytes } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { availableParallelism, tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { assert } from "../base/assert.ts";
import { AlthingError, hasCode, messageOf } from "../base/errors.ts";
import { notify } from "../base/notify.ts";
import type { Credentials } from "../client/credentials.ts";
import { endpointList } from "../client/endpoint-url.ts";
import type { ExpiringS3Access, S3Source } from "../client/s3-client.ts";
import { privateCompileCache } from "../host/compile-cache.ts";
import { diskSpace } from "../host/disk-space.ts";
import { NodeClock } from "../host/node-clock.ts";
import { settingRanges } from "../mapreduce/cluster/row-schemas.ts";
import type { Counters } from "../mapreduce/engine/task.ts";
import type { StorageLocation } from "../mapreduce/job-storage.ts";
import type { JobOutcome } from "../mapreduce/master/job-events.ts";
import { defaultJobRules } from "../mapreduce/master/job-machine.ts";
import { type InputFile, planSplits } from "../mapreduce/master/plan-splits.ts";
import {
  callExecutor,
  InputHold,
  type PlannedStage,
  type PlannerOptions,
  planStage,
} from "../mapreduce/master/stage-planner.ts";
import { namedLocationOf, type StagePlan, StageExecution } from "../mapreduce/master/stage-execution.ts";
import { isSkipped, type StageDescription } from "../mapreduce/master/task-messages.ts";
import {
  deliverOutput,
  failureCodeOf,
  type SinkLocation,
  unknownOutcome,
  withRetries,
} from "../mapreduce/output-sink.ts";
import { receiptOf, storeRows, withdrawRows } from "../mapreduce/row-output.ts";
import { Deadline } from "../ports/deadline.ts";
import { claimDirectory, isResumable } from "./abandoned-directories.ts";
import { AppendMarker } from "./append-marker.ts";
import type { JobClient } from "./cluster/job-client.ts";
import { RunsDirectory } from "./cluster/runs-directory.ts";
import { WORK } from "./executor-messages.ts";
import { ExecutorPool, loadTimeoutFor } from "./executor-pool.ts";
import { HEAP_MB } from "./executor-process.ts";
import { JobJournal } from "./job-journal.ts";
import {
  checkFree,
  inputsOf,
  isStaged,
  type JobInputs,
  lastAsRows,
  outputLocation,
  sinkLocation,
  stagingBucketOf,
} from "./job-locations.ts";
import type { JobResult, RunJobOptions, SubmitOptions } from "./job-options.ts";
import { withSlashes } from "./local-storage.ts";
import { type PackedJob, PackedJobEntry } from "./packed-job-cache.ts";
import { type PackedProgram, packCommands, type StreamingCommands } from "./shipped-commands.ts";
import { hashOf } from "./shipped-program.ts";
import { withSideFiles } from "./side-files.ts";
import type { SparkEngine } from "./spark/spark-engine.ts";
import { bucketStaging, checkEngine } from "./spark/spark-settings.ts";
import { KEYSPACE, Storages } from "./storages.ts";

interface LoadedJob {
  readonly stages: readonly StageDescription[];
  readonly inputs: JobInputs;
  readonly output: StorageLocation;
  readonly sink: SinkLocation | undefined;
  /** Undefined: it has no `s3://` path. */
  readonly s3: ExpiringS3Access | undefined;
  readonly packed: PackedProgram;
}

/** What the command line has resolved. `env` is for the AWS credentials. */
interface CallerOptions {
  readonly credentials?: Credentials;
  readonly env?: Readonly<Record<string, string | undefined>>;
  /** The base of relative paths. Default: the working directory at the time of the call. */
  readonly cwd?: string;
}

const PROGRESS_MS = 200;
const TEMPORARY = "althing-job-";
const STAGING = ".althing-job-";
const EXECUTORS_MAX = 64;
/** A job that outputs all that it reads, such as a sort, writes this multiple of its input: runs and output. */
const DISK_FACTOR = 2.1;

/**
 * Fails with JOB_FAILED, REQUEST_INVALID, NOT_FOUND for the input, ALREADY_EXISTS for the output, ABORTED or TIMEOUT.
 * There is then no output. After OUTCOME_UNKNOWN the output may exist.
 */
export async function runJobFile(
  program: string | StreamingCommands,
  options: SubmitOptions & CallerOptions = {},
): Promise<JobResult> {
  checkTypes(options);
  checkSettings(options);
  checkEngine(options);
  const deadline = new Deadline(new NodeClock(), "finish the job", options);
  const { signal } = deadline;
  try {
    // Not `deadline.race`: the call returns only when the job has stopped and its files are removed.
    const onEvent: RunJobOptions["onEvent"] = (event) => notify(() => options.onEvent?.(event));
    return await runWithPool(program, { ...options, cwd: options.cwd ?? process.cwd(), onEvent, signal });
  } catch (error) {
    throw hasCode(error, "ABORTED") && hasCode(signal.reason, "TIMEOUT") ? signal.reason : error;
  } finally {
    deadline.close();
  }
}

async function runWithPool(
  program: string | StreamingCommands,
  options: RunJobOptions & CallerOptions & { readonly cwd: string; readonly signal: AbortSignal },
): Promise<JobResult> {
  const { cwd, memoryMb = HEAP_MB, onEvent = () => undefined } = options;
  const hasCluster = endpointList(options.endpoints ?? []).length > 0 || options.profile !== undefined;
  const cluster = hasCluster ? await (await import("./other-nodes.ts")).findCluster(options) : { urls: [] };
  const endpoints = cluster.urls;
  const directory = await mkdtemp(join(tmpdir(), TEMPORARY));
  await claimDirectory(directory, TEMPORARY);
  const access = { ...cluster, s3: options.s3 };
  let source: Promise<S3Source> | undefined;
  const findS3: S3Source = async (expiredToken) => {
    source ??= import("../client/aws-credentials.ts").then(({ s3SourceOf }) => s3SourceOf(options.env ?? process.env));
    return await (await source)(expiredToken);
  };
  const storages = new Storages(access, options.clusterOptional, findS3, cwd);
  const stuck = new AbortController();
  const signal = AbortSignal.any([stuck.signal, options.signal]);
  const pool = new ExecutorPool({
    program: typeof program === "string" ? resolve(cwd, program) : program,
    directory,
    access,
    packs: typeof program === "string",
    heapMb: memoryMb,
    loadTimeoutMs: loadTimeoutFor(options.taskTimeoutMs ?? defaultJobRules.taskTimeoutMs),
    onLine: (text) => onEvent({ type: "line", text }),
    onStuck: (detail) =>
      stuck.abort(new AlthingError("JOB_FAILED", `Cannot start another process for the job: ${detail}`)),
  });
  const run = new JobRun(pool, storages, directory, { ...options, endpoints, signal });
  let isOutcomeKnown = true;
  try {
    return await run.run(typeof program === "string" ? resolve(cwd, program) : program);
  } catch (error) {
    isOutcomeKnown = !hasCode(error, "OUTCOME_UNKNOWN");
    throw stuck.signal.aborted && hasCode(error, "ABORTED") ? stuck.signal.reason : error;
  } finally {
    pool.close();
    storages.close();
    await rm(directory, { recursive: true, force: true, maxRetries: 5 });
    if (isOutcomeKnown) await run.appendMarker?.clear(); // job-append/reported-or-marked
  }
}

function checkTypes({ input = [], output = "", params = {} }: RunJobOptions): void {
  const invalid = (name: string, expected: string): AlthingError =>
    new AlthingError("REQUEST_INVALID", `Cannot run the job: \`${name}\` must be ${expected}`);
  if ([input].flat().some((path) => typeof path !== "string"))
    throw invalid("input", "a string or an array of strings");
  if (typeof output !== "string") throw invalid("output", "a string");
  if (typeof params !== "object" || params === null || Symbol.iterator in params)
    throw invalid("params", "an object of strings");
}

function checkSettings(options: RunJobOptions): void {
  const invalid = (name: string, value: number, expected: string): AlthingError =>
    new AlthingError("REQUEST_INVALID", `Cannot run the job: \`${name}\` is ${value}, and must be ${expected}`);
  const { splitMb = 1 } = options;
  if (!(splitMb > 0)) throw invalid("splitMb", splitMb, "above 0");
  for (const name of ["executors", "partitions"] as const) {
    const value = options[name] ?? 1;
    if (!Number.isInteger(value)) throw invalid(name, value, "an integer");
  }
  for (const [name, [min, max]] of Object.entries(settingRanges)) {
    const value = options[name as keyof typeof settingRanges] ?? min; // `entries` widens the type of the keys
    if (!Number.isInteger(value) || value < min || value > max)
      throw invalid(name, value, `an integer from ${min} to ${max}`);
  }
}

class JobRun {
  /** Only if the job appends to a table. */
  appendMarker: AppendMarker | undefined;
  readonly #pool: ExecutorPool;
  readonly #storages: Storages;
  readonly #directory: string;
  readonly #options: RunJobOptions;
  readonly #planning: PlannerOptions;
  readonly #clock = new NodeClock({ keepsAlive: true });
  #spark: SparkEngine | undefined;
  /** The entry that the job was read from, so that no executor has loaded it yet. */
  #cached: PackedJobEntry | undefined;

  constructor(pool: ExecutorPool, storages: Storages, directory: string, options: RunJobOptions) {
    this.#pool = pool;
    this.#storages = storages;
    this.#directory = directory;
    this.#options = options;
    this.#planning = {
      executorCount: Math.min(EXECUTORS_MAX, Math.max(1, options.executors ?? availableParallelism())),
      partitions: options.partitions,
      splitBytes: options.splitMb === undefined ? undefined : options.splitMb * 2 ** 20,
      params: options.params ?? {},
      maxAttempts: options.maxAttempts ?? defaultJobRules.maxAttempts,
      taskTimeoutMs: options.taskTimeoutMs ?? defaultJobRules.taskTimeoutMs,
      signal: options.signal,
    };
  }

  async run(program: string | StreamingCommands): Promise<JobResult> {
    const job = await this.#load(program);
    const journal = new JobJournal(this.#directory, JSON.stringify(job.output));
    const fingerprint = this.#fingerprintOf(job);
    const earlier = await this.#takeOver(job, journal, fingerprint);
    if (job.sink?.type === "keyspace" && job.sink.mode === "append") {
      const { input, params = {}, fresh = false } = this.#options;
      const command = hashOf(JSON.stringify([program, [input].flat(), params, job.sink.path]));
      this.appendMarker = new AppendMarker(command, job.sink.path);
      await this.appendMarker.settleEarlier(await this.#storages.sink(job.sink), { resumed: earlier, fresh });
    }
    if (earlier === undefined) {
      if (job.sink === undefined) await checkFree(this.#storages, job.output);
      else if (job.sink.type === "s3") await (await this.#storages.sink(job.sink)).check();
      const submitted = this.#options.engine === "spark" ? undefined : await this.#submit(job);
      if (submitted !== undefined) return submitted;
    }
    if (this.#cached !== undefined && !this.#cached.matches(await this.#start(program)))
      throw new AlthingError("JOB_FAILED", "Cannot run the job: its file has changed since it began; run it again");
    const id = earlier ?? randomBytes(6).toString("hex");
    const { target, staging } =
      bucketStaging(job, this.#options, `${STAGING}${id}`) ?? this.#locationsOf(job.output, id);
    const release = await this.#claim(staging, id);
    const hold = new InputHold(this.#storages);
    try {
      if (fingerprint !== undefined) journal.begin({ id, fingerprint }, staging.type === "local" ? [staging.path] : []);
      this.#spark = await this.#sparkFor(job, staging);
      const counters = await this.#runStages(job, { target, staging: staging.path }, journal, hold);
      await this.appendMarker?.set(id);
      if (job.sink !== undefined)
        await deliverHere(this.#storages, job.sink, { job: id, staged: target, signal: this.#options.signal });
      if (job.sink !== undefined || job.output.type !== "keyspace") return { output: job.output.path, counters };
      await this.#storeRows(target, job.output, id, journal);
      return { output: `${KEYSPACE}${job.output.path}`, counters };
    } finally {
      journal.end();
      this.#pool.close(); // no executor may write to the directory while it is being removed
      await this.#spark?.close();
      await hold.end();
      await release(await this.#remove(staging));
    }
  }

  /** Loads the job in the first executor. */
  async #start(program: string | StreamingCommands): Promise<PackedJob> {
    this.#pool.resize(1);
    if (this.#options.engine !== "spark") void this.#startOthers().catch(() => undefined); // planning reports it
    const loaded = await callExecutor({ executors: this.#pool, clock: this.#clock }, undefined, this.#planning);
    if (loaded.type === "lost") throw new AlthingError("JOB_FAILED", `Cannot load the job: ${loaded.reason}`);
    const packed = typeof program === "string" ? this.#pool.packed : packCommands(program);
    assert(packed !== undefined, "the first executor packs the modules of a job");
    return { stages: this.#pool.stages, packed };
  }

  /** Starts the executors that the caller's local input needs, while the first one loads the job and plans it. */
  async #startOthers(): Promise<void> {
    const { executorCount, splitBytes } = this.#planning;
    const files: InputFile[] = [];
    for (const named of [this.#options.input ?? []].flat()) {
      const { type, path } = await this.#storages.locationOf(named);
      if (type !== "local") return;
      for (const file of await (await this.#storages.at(type)).list(path)) files.push({ input: 0, type, file });
    }
    const tasks = planSplits(files, [{ paths: [], canSplit: true }], executorCount, splitBytes);
    if (tasks.length > 1) this.#pool.resize(Math.min(executorCount, tasks.length));
  }

  /** A job that may run on the nodes needs no executor here, if its file was loaded before. */
  async #describe(program: string | StreamingCommands): Promise<PackedJob> {
    const { endpoints = [], where, engine } = this.#options;
    const mayBeSubmitted = endpoints.length > 0 && where !== "here" && engine !== "spark";
    // In a clone, any source may change what an executor reports.
    const cache = mayBeSubmitted && !import.meta.url.endsWith(".ts") ? privateCompileCache() : undefined;
    const entry = typeof program === "string" && cache !== undefined ? PackedJobEntry.of(program, cache) : undefined;
    const cached = entry?.read();
    if (cached !== undefined) {
      this.#cached = entry;
      return cached;
    }
    const job = await this.#start(program);
    entry?.write(job);
    return job;
  }

  async #load(program: string | StreamingCommands): Promise<LoadedJob> {
    const { stages: described, packed } = await this.#describe(program);
    const stages = await withSideFiles(this.#storages, described);
    if (this.#options.partitions !== undefined && !stages.some(({ hasReduce }) => hasReduce)) {
      const reason = "`partitions` needs a `reduce`; without one, the job writes a file for each map task";
      throw new AlthingError("REQUEST_INVALID", `Cannot run the job: ${reason}`);
    }
    const output = await outputLocation(this.#storages, stages, this.#options);
    const sink = sinkLocation(output, this.#options.mode);
    const inputs = await inputsOf(this.#storages, stages, this.#options.input);
    const asRows =
      sink?.type === "keyspace" ? await (await this.#storages.sink(sink)).check() : output.type === "keyspace";
    const sides = stages.flatMap(({ sideFiles }) => Object.values(sideFiles));
    const readsS3 = [...inputs.flat(2), ...sides].some((location) => location?.type === "s3");
    const s3 = readsS3 || output.type === "s3" ? await this.#storages.s3Access() : undefined;
    if (readsS3 && this.#options.engine === "spark" && s3?.expiresAtMs !== undefined)
      throw new AlthingError("REQUEST_INVALID", `Cannot run the job on Spark: ${notRenewed(s3.expiresAtMs)}`);
    if (readsS3) this.#pool.useS3(this.#storages.s3Access);
    return { stages: lastAsRows(stages, asRows ?? false), output, sink, s3, packed, inputs };
  }

  /** `target`: where the last stage writes. */
  #locationsOf(
    output: StorageLocation,
    id: string,
  ): { readonly target: StorageLocation; readonly staging: StorageLocation } {
    const target: StorageLocation = isStaged(output)
      ? { type: "local", path: withSlashes(join(this.#directory, WORK, "rows")) }
      : output;
    // Next to the output, so that it can be renamed. The leading dot hides it from jobs that list the parent.
    return { target, staging: { ...target, path: target.path.replace(/[^/]*$/, `${STAGING}${id}`) } };
  }

  /** job-resume/same-job. Undefined if that cannot be checked, as for row input: each run has its own snapshot. */
  #fingerprintOf({ stages, inputs, packed }: LoadedJob): string | undefined {
    if (this.#options.engine === "spark") return undefined; // its map output ends with the application
    if ("unshippable" in packed || inputs.flat(2).some((location) => location?.type === "keyspace")) return undefined;
    const { params, partitions, splitMb, pointer, mode } = this.#options;
    return hashOf(JSON.stringify([packed.text, stages, inputs, params ?? {}, partitions, splitMb, pointer, mode]));
  }

  /** Resolves with the id of the run that this one resumes. Removes the data of a killed run that cannot be resumed. */
  async #takeOver(job: LoadedJob, journal: JobJournal, fingerprint: string | undefined): Promise<string | undefined> {
    const head = await journal.takeOver(TEMPORARY);
    if (head === undefined) return undefined;
    const { fresh = false, detach = false, where, onEvent } = this.#options;
    const mayResume = !fresh && !detach && where !== "nodes" && head.fingerprint === fingerprint;
    const { staging } = this.#locationsOf(job.output, head.id);
    if (mayResume && (await this.#isUnchanged(job, journal)) && (await this.#stagingExists(staging, head.id))) {
      const entries = job.stages.flatMap((_, stage) => journal.logOf(stage).entries);
      const revoked = entries.flatMap((entry) => (entry.type === "revoked" ? entry.attempts : []));
      onEvent?.({ type: "resumed", tasks: entries.filter(({ type }) => type === "winner").length - revoked.length });
      return head.id;
    }
    await journal.clear();
    await this.#remove(staging);
    return undefined;
  }

  /** job-resume/same-job. Whether input and output are as the earlier run left them, and it did not fail or end. */
  async #isUnchanged({ stages, inputs, output, sink }: LoadedJob, journal: JobJournal): Promise<boolean> {
    const outcomes = stages.map((_, stage) => outcomeOf(journal, stage));
    if (outcomes.some((outcome) => outcome !== undefined && outcome.type !== "done")) return false;
    const hasRun = outcomes.at(-1) !== undefined;
    // A sink knows whether the earlier run has written it.
    const exists = async () => sink === undefined && (await (await this.#storages.at(output.type)).exists(output.path));
    if (hasRun ? !isStaged(output) : await exists()) return false;
    for (const [stage, ofStage] of inputs.entries()) {
      const splits = journal.planOf(stage)?.splits.flat();
      for (const [input, locations] of ofStage.entries()) {
        if (splits === undefined || locations === null) continue;
        const before = splits.filter((split) => split.input === input && split.start === 0).map(({ file }) => file);
        const now = await Promise.all(
          locations.map(async ({ type, path }) => (await this.#storages.at(type)).list(path)),
        );
        if (JSON.stringify(now.flat()) !== JSON.stringify(before)) return false;
      }
    }
    return true;
  }

  /** Whether an earlier run's staged output still exists, and will not be removed. */
  async #stagingExists({ type, path }: StorageLocation, id: string): Promise<boolean> {
    if (type === "local") return await isResumable(path);
    const isRenewed = await (await this.#jobs()).renewUpload(id);
    return isRenewed && (await (await this.#storages.at(type)).exists(path));
  }

  async #jobs(): Promise<JobClient> {
    const { JobClient } = await import("./cluster/job-client.ts");
    return new JobClient({ urls: this.#options.endpoints ?? [], credentials: this.#storages.credentials });
  }

  /** The result releases the folder. If this process dies or cannot remove it, the next job or a worker does. */
  async #claim({ type, path }: StorageLocation, id: string): Promise<(isRemoved: boolean) => Promise<void>> {
    if (type === "local") {
      await claimDirectory(path, STAGING);
      return () => Promise.resolve();
    }
    const { holdStaging } = await import("./cluster/submitted-job.ts");
    const release = await holdStaging(await this.#jobs(), { id, staging: path });
    try {
      // For `#stagingExists`: a folder of the cluster exists only with a file in it.
      const empty = join(this.#directory, "begun");
      await writeFile(empty, "");
      await (await this.#storages.at(type)).put(empty, `${path}/begun`);
      return release;
    } catch (error) {
      await release(false);
      throw error;
    }
  }

  /** A failed removal does not change the job's outcome. */
  async #remove({ type, path }: StorageLocation): Promise<boolean> {
    try {
      await (await this.#storages.at(type)).removeFolder(path);
      return true;
    } catch (error) {
      this.#options.onEvent?.({ type: "warning", text: `${path} is left: ${messageOf(error)}` });
      return false;
    }
  }

  /** Undefined: the job does not run on Spark. */
  async #sparkFor(
    { stages, inputs, s3, packed }: LoadedJob,
    staging: StorageLocation,
  ): Promise<SparkEngine | undefined> {
    if (this.#options.engine !== "spark") return undefined;
    const { SparkEngine } = await import("./spark/spark-engine.ts");
    const locations = [staging, ...inputs.flat(2).filter((location) => location !== null)];
    const heapMb = this.#options.memoryMb ?? HEAP_MB;
    const job = {
      stages,
      packed,
      locations,
      heapMb,
      access: { ...this.#storages.access, s3 },
      directory: this.#directory,
    };
    return new SparkEngine({ ...this.#options, ...this.#planning, ...job });
  }

  /** Undefined: the tasks run here. */
  async #submit({ stages, inputs, output, sink, s3, packed }: LoadedJob): Promise<JobResult | undefined> {
    const { where = "auto", detach = false, endpoints = [], signal, onEvent = () => undefined } = this.#options;
    const local = [output, ...inputs.flat(2)].find((location) => location?.type === "local");
    const runLocally = (detail: string): undefined => {
      if (where === "nodes" || detach)
        throw new AlthingError("REQUEST_INVALID", `Cannot run the job on the nodes: ${detail}`);
      if (where === "auto" && local === undefined) onEvent({ type: "warning", text: `the job runs here: ${detail}` });
    };
    if (endpoints.length === 0) return runLocally("no cluster is named");
    if (where === "here") return runLocally("it was requested to run locally");
    if (this.#storages.credentials?.branch !== undefined) return runLocally("the nodes run no jobs in a branch");
    if (local !== undefined && local !== null)
      return runLocally(`${local.path} is on this machine, and not in the cluster`);
    if ("unshippable" in packed) return runLocally(packed.unshippable);
    if ((s3?.accessKey ?? s3?.sessionToken) !== undefined && this.#options.sendKey !== true)
      return runLocally("it uses s3://, and the nodes get the key for that only with --send-key");
    if (s3?.expiresAtMs !== undefined) return runLocally(notRenewed(s3.expiresAtMs));
    const storage = await this.#storages.at("cluster");
    if (isStaged(output)) {
      const bucket = stagingBucketOf(inputs);
      if (bucket === undefined)
        return runLocally("neither input nor output is in a bucket, where the nodes could store intermediate files");
      const problem = await storage.renameProblem?.(`${bucket}/${STAGING}`);
      if (problem !== undefined) return runLocally(`${problem}, so the nodes cannot store intermediate files there`);
    }
    const { followJob, submitJob } = await import("./cluster/submitted-job.ts");
    const jobs = await this.#jobs();
    if (!(await jobs.areJobsRun()))
      return runLocally("no node runs jobs; start them with --job-slots, or an embedded node with jobSlots");
    const job = await submitJob(
      jobs,
      storage,
      { stages, inputs, output, sink, program: packed.text, s3 },
      this.#options,
    );
    this.#pool.close();
    onEvent({ type: "submitted", job });
    if (detach) return { output: output.path, counters: {}, job };
    return await followJob(jobs, job, { signal, onEvent });
  }

  async #runStages(
    { stages, inputs }: LoadedJob,
    { target, staging }: { readonly target: StorageLocation; readonly staging: string },
    journal: JobJournal,
    hold: InputHold,
  ): Promise<Counters> {
    const ports = { executors: this.#pool, storages: this.#storages, clock: this.#clock, hold };
    let before: readonly StorageLocation[] = [];
    let counters: Counters = {};
    for (const [stage, description] of stages.entries()) {
      if (isSkipped(stages, stage, counters)) continue;
      const location: StorageLocation =
        stage === stages.length - 1 ? target : { ...target, path: `${staging}/stage-${stage}` };
      const locations = (inputs[stage] ?? []).map((named) => named ?? before);
      before = [location];
      const ended = outcomeOf(journal, stage);
      if (ended?.type === "done") {
        counters = ended.counters;
        continue;
      }
      let planned = journal.planOf(stage);
      if (planned === undefined) {
        planned = await planStage(ports, stage, description, locations, this.#planning);
        journal.putPlan(stage, planned);
      }
      const named = namedLocationOf(stages, stage, staging);
      const plan = { ...planned, stage, description, output: location, staging: `${staging}/work-${stage}`, named };
      counters = await this.#stage(plan, journal);
      // Its map output would otherwise stay until the last stage has ended.
      await new RunsDirectory(this.#directory).removeStages(WORK, stage + 1);
    }
    return counters;
  }

  async #storeRows(
    from: StorageLocation,
    { path: prefix }: StorageLocation,
    job: string,
    journal: JobJournal,
  ): Promise<void> {
    const keyspace = await this.#storages.at("keyspace");
    const { transact } = keyspace;
    assert(transact !== undefined, "the keyspace has transactions");
    const target = { job, prefix, pointer: this.#options.pointer, isLocal: true };
    const forget = (): Promise<void> => transact((tx) => Promise.resolve(tx.delete(receiptOf(target))));
    if (!(await keyspace.exists(prefix))) await forget(); // a user may have removed the rows of a killed run
    // Only for the writes: the rows of a cancelled job must still be withdrawn.
    const unlessCancelled: typeof transact = async (work) => {
      if (this.#options.signal?.aborted === true)
        throw new AlthingError("ABORTED", `Cannot write ${KEYSPACE}${prefix}: the job was cancelled`);
      return await transact(work);
    };
    try {
      await storeRows(await this.#storages.at(from.type), from.path, target, unlessCancelled);
    } catch (cause) {
      const reason = await withdrawRows(cause, target, transact);
      if (reason === undefined) return;
      const code = failureCodeOf(reason);
      throw new AlthingError(code === "JOB_FAILED" && hasCode(cause, "ABORTED") ? "ABORTED" : code, reason, { cause });
    } finally {
      journal.end();
      await forget().catch(() => undefined); // a leftover receipt is harmless
    }
  }

  async #stage(plan: StagePlan & PlannedStage, journal: JobJournal): Promise<Counters> {
    const { stage, description, output, splits, inputBytes } = plan;
    const { onEvent = () => undefined, signal } = this.#options;
    const { executorCount, params, maxAttempts, taskTimeoutMs } = this.#planning;
    const { freeBytes } = await diskSpace(this.#directory);
    const run = new StageExecution(
      plan,
      {
        params,
        signal,
        runsAt: "here",
        compress: this.#options.compress === true || freeBytes < DISK_FACTOR * inputBytes,
        log: journal.logOf(stage),
        rules: { ...defaultJobRules, maxAttempts, taskTimeoutMs, badRecordsMax: description.badRecordsMax },
        onRetry: (task, reason) => onEvent({ type: "retry", task, reason }),
        onWarning: (text) => onEvent({ type: "warning", text }),
        discard: (attempt) => void new RunsDirectory(this.#directory).remove(WORK, attempt),
      },
      this.#pool,
      { storage: await this.#storages.at(output.type), clock: this.#clock },
    );
    const { name } = description;
    const reduces = run.progress.reduce.total;
    onEvent({ type: "stage", name, stage, stages: this.#pool.stages.length, inputBytes, maps: splits.length, reduces });
    const spark = this.#spark;
    await spark?.start();
    if (spark === undefined) this.#pool.resize(Math.min(executorCount, Math.max(splits.length, reduces)));
    const timer = setInterval(
      () => onEvent({ type: "progress", stage, inputBytes, ...(spark ?? run).progress }),
      PROGRESS_MS,
    );
    try {
      const outcome = await run.run(await spark?.run(description, run.commands));
      if (outcome.type === "done") return outcome.counters;
      if (outcome.type === "failed")
        throw new AlthingError(run.mayBePublished ? "OUTCOME_UNKNOWN" : "JOB_FAILED", outcome.reason);
      throw new AlthingError("ABORTED", `Cannot finish ${name}: it was cancelled; there is no output`);
    } finally {
      clearInterval(timer);
    }
  }
}

const notRenewed = (expiresAtMs: number): string =>
  `its AWS credentials expire at ${new Date(expiresAtMs).toISOString()}, and only a local job renews them; ` +
  "for other machines, set AWS_ACCESS_KEY_ID and so on to a key that outlasts the job";

/** The outcome of the stage in an earlier run. */
const outcomeOf = (journal: JobJournal, stage: number): JobOutcome | undefined =>
  journal.logOf(stage).entries.find((entry) => entry.type === "ended")?.outcome;

/**
 * Delivers the output to a table or to another S3. Fails with JOB_FAILED or ABORTED, and the sink is then unchanged; or
 * with OUTCOME_UNKNOWN.
 */
async function deliverHere(
  storages: Storages,
  location: SinkLocation,
  {
    job,
    staged,
    signal,
  }: { readonly job: string; readonly staged: StorageLocation; readonly signal: AbortSignal | undefined },
): Promise<void> {
  const clock = new NodeClock({ keepsAlive: true });
  const output = { storage: await storages.at(staged.type), folder: staged.path };
  const asMaster = <T>(withdraw: () => Promise<T>): Promise<T> => withRetries(clock, withdraw);
  const sink = await storages.sink(location);
  const outcome = await deliverOutput(sink, { job, output, clock, signal, asMaster }).catch((cause: unknown) => {
    throw new AlthingError("OUTCOME_UNKNOWN", unknownOutcome(location.path, cause), { cause });
  });
  if (outcome.type === "failed") throw new AlthingError("JOB_FAILED", outcome.reason);
  if (outcome.type === "cancelled")
    throw new AlthingError("ABORTED", `Cannot write ${location.path}: the job was cancelled; there is no output`);
}
