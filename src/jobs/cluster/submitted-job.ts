/** The submitter's side of a job that runs on the nodes of a cluster. */

import { randomBytes } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { S3Access } from "../../client/s3-client.ts";
import { type JobHeader, type JobView, outputOf, pack, unpack } from "../../mapreduce/cluster/job-rows.ts";
import { problemIn } from "../../mapreduce/cluster/row-schemas.ts";
import type { JobStorage, StorageLocation } from "../../mapreduce/job-storage.ts";
import { defaultJobRules } from "../../mapreduce/master/job-machine.ts";
import type { SideFile, StageDescription } from "../../mapreduce/master/task-messages.ts";
import { failureCodeOf, type SinkLocation } from "../../mapreduce/output-sink.ts";
import { HEAP_MB } from "../executor-process.ts";
import { isStaged, type JobInputs, stagingBucketOf } from "../job-locations.ts";
import type { JobResult, JobRunEvent, SubmitOptions } from "../job-options.ts";
import { hashOf } from "../shipped-program.ts";
import type { JobClient } from "./job-client.ts";

export interface JobToSubmit {
  readonly stages: readonly StageDescription[];
  readonly inputs: JobInputs;
  readonly output: StorageLocation;
  readonly sink?: SinkLocation | undefined;
  /** Its modules or commands, as a string. */
  readonly program: string;
  /** Undefined: it has no `s3://` path. */
  readonly s3: S3Access | undefined;
}

type JobSource = Pick<JobClient, "view" | "lines" | "cancel">;

/** The pause between polls is a tenth of the time since the start, within these bounds. */
const [POLL_MS_MIN, POLL_MS_MAX] = [50, 250];
/** Workers consider an upload abandoned after an hour. */
const RENEW_MS = 300_000;
/** How long the cluster may be unresponsive before the submitter stops polling. The job continues. */
const UNRESPONSIVE_MS = 60_000;

export const programPath = (staging: string): string => `${staging}/program.json`;

/** job-submit/abandoned-upload, for a local job that writes to the cluster. The result releases the folder. */
export async function holdStaging(
  jobs: JobClient,
  upload: Pick<JobHeader, "id" | "staging">,
): Promise<(isRemoved: boolean) => Promise<void>> {
  await jobs.beginUpload(upload);
  const timer = setInterval(() => void jobs.beginUpload(upload).catch(() => undefined), RENEW_MS); // it is retried
  timer.unref();
  return async (isRemoved) => {
    clearInterval(timer);
    if (isRemoved) await jobs.deleteUpload(upload.id).catch(() => undefined); // then a worker finds nothing to remove
  };
}

/** Uploads the program next to the output, and then submits the job to the workers. Returns its id. */
export async function submitJob(
  jobs: JobClient,
  storage: JobStorage,
  { stages, inputs, output, sink, program, s3 }: JobToSubmit,
  options: SubmitOptions,
): Promise<string> {
  const { params = {}, partitions, splitMb, memoryMb = HEAP_MB, maxAttempts, taskTimeoutMs } = options;
  const { priority = 1, compress = false, pointer, queue, network = false } = options;
  const { id = randomBytes(6).toString("hex") } = options;
  const staging = isStaged(output)
    ? `${stagingBucketOf(inputs) ?? ""}/.althing-job-${id}`
    : output.path.replace(/[^/]*$/, `.althing-job-${id}`);
  const header: JobHeader = {
    id,
    name: stages.map(({ name }) => name).join(", "),
    createdMs: Date.now(),
    stages,
    inputs: await resolved(storage, inputs),
    output: isStaged(output) ? { type: "cluster", path: `${staging}/rows` } : output,
    rows: output.type === "keyspace" && sink === undefined ? output.path : null,
    ...(sink === undefined ? {} : { sink }),
    ...(pointer === undefined ? {} : { pointer }),
    staging,
    programHash: hashOf(program),
    params,
    partitions: partitions ?? null,
    ...(splitMb === undefined ? {} : { splitBytes: splitMb * 2 ** 20 }),
    memoryMb,
    maxAttempts: maxAttempts ?? defaultJobRules.maxAttempts,
    taskTimeoutMs: taskTimeoutMs ?? defaultJobRules.taskTimeoutMs,
    priority,
    compress,
    network,
    ...(queue === undefined ? {} : { queue }),
  };
  const problem = problemIn("job", unpack(pack(header)));
  if (problem !== undefined) throw new AlthingError("REQUEST_INVALID", `Cannot submit the job: ${problem}`);
  const directory = await mkdtemp(join(tmpdir(), "althing-submit-"));
  try {
    const file = join(directory, "program.json");
    await writeFile(file, program);
    await jobs.beginUpload(header);
    await options.confirm?.();
    const own = { ...header, stages: await uploadSideFiles(storage, header) };
    await storage.put(file, programPath(staging));
    if (options.signal?.aborted === true)
      throw new AlthingError("ABORTED", `Cannot submit ${header.name}: it was cancelled; there is no output`);
    await jobs.submit(own, s3).catch((error: unknown) => {
      throw error instanceof AlthingError && error.retry === "unsafe" ? lostJob(id, error) : error;
    });
    return id;
  } catch (error) {
    // The first error is reported. A worker removes whatever remains (job-submit/abandoned-upload).
    // With a given id, the folder may belong to the job of another attempt.
    if (options.id === undefined && !hasCode(error, "OUTCOME_UNKNOWN") && !hasCode(error, "TIMEOUT")) {
      await storage
        .removeFolder(staging)
        .then(() => jobs.deleteUpload(id))
        .catch(() => undefined);
    }
    throw error;
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

/** Marks folders as such. A token for the input `logs` would otherwise also cover `logs-private/`. */
function resolved(storage: JobStorage, inputs: JobInputs): Promise<JobInputs> {
  const one = async ({ type, path }: StorageLocation): Promise<StorageLocation> => ({
    type,
    path: type === "cluster" ? ((await storage.resolve?.(path)) ?? path) : path,
  });
  const all = async (locations: readonly StorageLocation[] | null) =>
    locations && (await Promise.all(locations.map(one)));
  return Promise.all(inputs.map((stage) => Promise.all(stage.map(all))));
}

/** Uploads local side files with the program. */
async function uploadSideFiles(
  storage: JobStorage,
  { stages, staging }: Pick<JobHeader, "stages" | "staging">,
): Promise<readonly StageDescription[]> {
  const sent: StageDescription[] = [];
  for (const [i, stage] of stages.entries()) {
    const sideFiles: Record<string, SideFile> = {};
    for (const [name, side] of Object.entries(stage.sideFiles)) {
      const path = `${staging}/side/${i}-${name}`;
      if (side.type === "local") await storage.put(side.file.path, path);
      const [file] = side.type === "local" ? await storage.list(path) : [side.file];
      if (file === undefined)
        throw new AlthingError("NOT_FOUND", `Cannot submit the job: ${path} was removed meanwhile`);
      sideFiles[name] = { type: side.type === "local" ? "cluster" : side.type, file };
    }
    sent.push({ ...stage, sideFiles });
  }
  return sent;
}

/** Waits for the job to end, and emits its events. The signal cancels the job. Fails as `runJobFile` does. */
export async function followJob(
  jobs: JobSource,
  id: string,
  { signal, onEvent }: { readonly signal: AbortSignal | undefined; readonly onEvent: (event: JobRunEvent) => void },
): Promise<JobResult> {
  const follower = new Follower(jobs, id, onEvent);
  let isCancelled = false;
  const startedMs = performance.now();
  for (let respondedMs = startedMs; ;) {
    let view: JobView | undefined;
    try {
      if (signal?.aborted === true && !isCancelled) {
        await jobs.cancel(id).catch((error: unknown) => {
          if (!hasCode(error, "CONFLICT")) throw error; // it has just ended
        });
        isCancelled = true; // not earlier: a failed call is retried
      }
      view = await follower.poll();
      respondedMs = performance.now();
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      if (error.retry === "never" || performance.now() - respondedMs > UNRESPONSIVE_MS) throw lostJob(id, error);
    }
    const result = view === undefined ? undefined : resultOf(view);
    if (result !== undefined) return result;
    await pause(Math.min(POLL_MS_MAX, Math.max(POLL_MS_MIN, (performance.now() - startedMs) / 10)));
  }
}

/** Undefined while the job is running. Fails if it has ended without success. */
function resultOf({ header, state }: JobView): JobResult | undefined {
  switch (state.status) {
    case "running":
      return undefined;
    case "done":
      return { output: outputOf(header), counters: state.counters, job: header.id };
    case "failed": {
      const reason = state.reason ?? "Cannot finish the job";
      throw new AlthingError(failureCodeOf(reason), reason);
    }
    case "cancelled":
      throw new AlthingError("ABORTED", `Cannot finish ${header.name}: it was cancelled; there is no output`);
  }
}

/** The code of `cause`, such as UNREACHABLE or TIMEOUT, would tell the caller that the job has no output. */
function lostJob(id: string, cause: AlthingError): AlthingError {
  const next = "It may still write its output; check `althing job list` before you run it again";
  const message = `Cannot determine the outcome of the job ${id}: ${cause.message}. ${next}`;
  return new AlthingError("OUTCOME_UNKNOWN", message, { details: { job: id }, cause });
}

class Follower {
  readonly #jobs: JobSource;
  readonly #id: string;
  readonly #emit: (event: JobRunEvent) => void;
  /** How often each line was emitted. The log is ordered by time, so a node may add lines in its middle. */
  readonly #shown = new Map<string, number>();
  #stage = -1;
  #progress = "";
  #polls = 0;

  constructor(jobs: JobSource, id: string, emit: (event: JobRunEvent) => void) {
    this.#jobs = jobs;
    this.#id = id;
    this.#emit = emit;
  }

  async poll(): Promise<JobView> {
    const view = await this.#jobs.view(this.#id);
    this.#emitProgress(view);
    if (view.state.status !== "running" || this.#polls++ % 4 === 0) this.#emitLines(await this.#jobs.lines(this.#id));
    return view;
  }

  #emitLines(lines: readonly string[]): void {
    const counts = new Map<string, number>();
    for (const text of lines) {
      const count = (counts.get(text) ?? 0) + 1;
      counts.set(text, count);
      if (count <= (this.#shown.get(text) ?? 0)) continue;
      this.#shown.set(text, count);
      this.#emit({ type: "line", text });
    }
  }

  #emitProgress({ header, summary }: JobView): void {
    if (summary === undefined || summary.map.total === 0) return;
    const { stage, inputBytes, map, reduce, bytes, records } = summary;
    if (stage !== this.#stage) {
      const name = header.stages[stage]?.name ?? header.name;
      const [maps, reduces] = [map.total, reduce.total];
      this.#emit({ type: "stage", name, stage, stages: header.stages.length, inputBytes, maps, reduces });
      this.#stage = stage;
    }
    const progress: JobRunEvent = { type: "progress", stage, inputBytes, map, reduce, bytes, records };
    const text = JSON.stringify(progress);
    if (text !== this.#progress) this.#emit(progress);
    this.#progress = text;
  }
}
