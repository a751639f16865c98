/**
 * Plans a stage: which files it reads, how they are split into tasks, and how keys are partitioned.
 *
 * planner/bounded-input. On a node, a job fails as soon as its list of files exceeds a limit. Otherwise the list could
 *     exhaust the heap of the node's worker, and then of each worker that takes over the job.
 */
import { Deferred } from "../../base/deferred.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Holding } from "../../database/held-snapshot.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { PARTITIONS_MAX } from "../job.ts";
import {
  type BlockLocation,
  checkPattern,
  hasFrames,
  type JobStorage,
  type OnFile,
  type StorageLocation,
  type StoredFile,
} from "../job-storage.ts";
import { batchesOf, type InputFile, partitionCountFor, planSplits } from "./plan-splits.ts";
import type { StagePlan } from "./stage-execution.ts";
import {
  type ExecutorListener,
  type Executors,
  type Partitioning,
  type Split,
  type SplitStart,
  type StageDescription,
  storedRange,
  type TaskCommand,
  type TaskReport,
} from "./task-messages.ts";

export interface PlannerPorts {
  readonly executors: Executors;
  readonly storages: { at(type: StorageLocation["type"]): Promise<JobStorage> };
  /** It lists the input and holds it immediately, because an executor for sampling may not be free for hours. */
  readonly hold: InputHold;
  readonly clock: Clock;
}

export interface PlannerOptions {
  readonly executorCount: number;
  readonly partitions: number | undefined;
  /** The input size of each map task. Default: derived from the input. */
  readonly splitBytes: number | undefined;
  readonly params: Readonly<Record<string, string>>;
  readonly maxAttempts: number;
  /** An executor that reports nothing for this long is stopped. */
  readonly taskTimeoutMs: number;
  readonly signal: AbortSignal | undefined;
  /** The master shares its process with other jobs, so the input is limited (planner/bounded-input). */
  readonly isShared?: boolean;
  /** job/retry-elsewhere: how long a failed command waits for an executor on another node. Default: 0. */
  readonly elsewhereMs?: number;
}

export interface PlannedStage extends Pick<StagePlan, "splits" | "partitioning" | "nodes"> {
  readonly inputBytes: number;
}

/** The maximum number of files whose locations are looked up. With more, the lookups would cost more than they save. */
const LOCATED_MAX = 200;

/** The number of files whose schemas one command compares. */
const COMPARED_MAX = 1_000;

/** planner/bounded-input */
const FILES_MAX = 100_000;
const PATH_CHARS_MAX = 16_000_000;

/** `locations`: what each input of the stage reads. */
export async function planStage(
  ports: PlannerPorts,
  stage: number,
  description: StageDescription,
  locations: readonly (readonly StorageLocation[])[],
  options: PlannerOptions,
): Promise<PlannedStage> {
  const files = await inputFiles(ports, locations, options);
  const inputBytes = files.reduce((sum, { file }) => sum + file.size, 0);
  await checkSchemas(ports, stage, description, files, options);
  const planned = planSplits(files, description.inputs, options.executorCount, options.splitBytes);
  const splits = await aligned(ports, stage, description, planned, options);
  const partitioning = description.hasReduce
    ? await partitioningOf(ports, stage, description, splits, inputBytes, options)
    : undefined;
  return { splits, partitioning, inputBytes, nodes: await nodesOf(ports, files, splits) };
}

/** The snapshot in which all stages of a job read rows. It is taken at the first listing, and held until the end. */
export class InputHold {
  readonly #storages: PlannerPorts["storages"];
  #first: StoredFile | undefined;
  #holding: Holding | undefined;

  constructor(storages: PlannerPorts["storages"]) {
    this.#storages = storages;
  }

  /** As `JobStorage.list`. */
  async list({ type, path }: StorageLocation, onFile?: OnFile): Promise<readonly StoredFile[]> {
    const like = type === "keyspace" ? this.#first : undefined;
    const files = await (await this.#storages.at(type)).list(path, like, onFile);
    await this.adopt(files.map((file) => ({ type, file })));
    return files;
  }

  /** Holds the snapshot of these files, if there is none yet. A new master passes the files of earlier plans. */
  async adopt(files: readonly Pick<Split, "type" | "file">[]): Promise<void> {
    const rows = files.find(({ type }) => type === "keyspace");
    if (rows === undefined || this.#first !== undefined) return;
    this.#holding = (await this.#storages.at(rows.type)).hold?.(rows.file);
    this.#first = rows.file;
  }

  async end(): Promise<void> {
    const holding = this.#holding;
    this.#holding = undefined;
    await holding?.end();
  }

  /** Stops holding the snapshot without ending it, so that the next master can hold it. */
  leave(): void {
    this.#holding?.leave();
    this.#holding = undefined;
  }
}

async function inputFiles(
  { hold }: PlannerPorts,
  locations: readonly (readonly StorageLocation[])[],
  { isShared = false, signal }: PlannerOptions,
): Promise<readonly InputFile[]> {
  const found: InputFile[] = [];
  const counter = (size: { files: number; chars: number }): OnFile => {
    return ({ path }) => {
      if (signal?.aborted === true) throw cancelled();
      size.files++;
      size.chars += path.length;
      if (isShared && (size.files > FILES_MAX || size.chars > PATH_CHARS_MAX)) throw tooManyFiles();
    };
  };
  const total = { files: 0, chars: 0 };
  const count = counter(total);
  for (const [input, named] of locations.entries()) {
    for (const { type, path } of named) {
      if (signal?.aborted === true) throw cancelled(); // a listing that keeps failing reports no file
      if (isShared && type !== "keyspace") checkPattern(path);
      // A storage may report only some files while it lists, so these count in a copy, and all count below.
      const files = await hold.list({ type, path }, counter({ ...total }));
      const where = type === "local" ? "on this machine" : type === "s3" ? "in that S3" : "in the cluster";
      if (files.length === 0)
        throw new AlthingError("NOT_FOUND", `Cannot read ${path}: there is no such file ${where}`);
      for (const file of files) {
        count(file);
        found.push({ input, type, file });
      }
    }
  }
  return found;
}

const cancelled = (): AlthingError =>
  new AlthingError("ABORTED", "Cannot finish the job: it was cancelled; there is no output");

function tooManyFiles(): AlthingError {
  const limit = `${FILES_MAX} files, whose paths have ${PATH_CHARS_MAX} characters in total`;
  const next = "divide the input among several jobs, or run the job on your own machine";
  return new AlthingError("REQUEST_TOO_LARGE", `Cannot plan the job: on the nodes, it can read ${limit}; ${next}`);
}

/** Returns the nodes for each task, those with the most of its input first. */
async function nodesOf(
  { storages }: PlannerPorts,
  files: readonly InputFile[],
  tasks: readonly (readonly Split[])[],
): Promise<readonly (readonly string[])[]> {
  if (files.length > LOCATED_MAX) return [];
  const blocks = new Map<string, readonly BlockLocation[]>();
  for (const { type, file } of files) {
    const storage = await storages.at(type);
    if (storage.locate !== undefined) blocks.set(file.path, await storage.locate(file));
  }
  if (blocks.size === 0) return [];
  return tasks.map((splits) => {
    const bytesOn = new Map<number, number>();
    for (const split of splits) {
      const { from, to } = storedRange(split);
      for (const block of blocks.get(split.file.path) ?? []) {
        const bytes = Math.min(to, block.to) - Math.max(from, block.from);
        if (bytes > 0) for (const node of block.nodes) bytesOn.set(node, (bytesOn.get(node) ?? 0) + bytes);
      }
    }
    return [...bytesOn].sort(([a, x], [b, y]) => (x === y ? a - b : y - x)).map(([node]) => String(node));
  });
}

async function partitioningOf(
  ports: PlannerPorts,
  stage: number,
  { partitions, isSorted, sideFiles }: StageDescription,
  tasks: readonly (readonly Split[])[],
  inputBytes: number,
  options: PlannerOptions,
): Promise<Partitioning> {
  const { executorCount, params } = options;
  const count = partitions ?? options.partitions ?? partitionCountFor(inputBytes, executorCount);
  if (!(Number.isInteger(count) && count >= 1 && count <= PARTITIONS_MAX))
    throw new AlthingError(
      "REQUEST_INVALID",
      `Cannot plan the job: it needs 1 to ${PARTITIONS_MAX} partitions, not ${count}`,
    );
  if (!isSorted) return { type: "job", count };
  if (count === 1) return { type: "ranges", bounds: [] };
  // Sample splits from the whole input, because files are often sorted.
  const all = tasks.flat();
  const stride = Math.max(1, Math.floor(all.length / 16));
  const splits = all.filter((_, i) => i % stride === 0);
  const command = {
    type: "sample",
    stage,
    taskKey: "sample",
    attempt: "sample",
    params,
    sideFiles,
    splits,
    count,
  } as const;
  return {
    type: "ranges",
    bounds: (await callWithRetries(ports, command, "sampled", "sampling the keys", options)).bounds,
  };
}

/** Fails before any task runs if the files of an input have different columns. */
async function checkSchemas(
  ports: PlannerPorts,
  stage: number,
  { inputs, sideFiles }: StageDescription,
  files: readonly InputFile[],
  options: PlannerOptions,
): Promise<void> {
  for (const [input, all] of Map.groupBy(files, (file) => file.input)) {
    if (inputs[input]?.hasSchema !== true || all.length < 2) continue;
    /** The first file that is not skipped. Every later command compares with it. */
    let first: readonly Split[] = [];
    const whole = all.map((one) => ({ ...one, start: 0, end: undefined }));
    for (const batch of batchesOf(whole, COMPARED_MAX)) {
      const splits = [...first, ...batch];
      const { params } = options;
      const command = { type: "align", stage, taskKey: "align", attempt: "align", params, sideFiles, splits } as const;
      const { starts } = await callWithRetries(ports, command, "aligned", "comparing the schemas", options);
      first = splits.filter((_, i) => starts[i] !== null).slice(0, 1);
    }
  }
}

/** Aligns split starts to records and zstd frames, where readers cannot find those themselves. */
async function aligned(
  ports: PlannerPorts,
  stage: number,
  { inputs, sideFiles }: StageDescription,
  tasks: readonly (readonly Split[])[],
  options: PlannerOptions,
): Promise<readonly (readonly Split[])[]> {
  const all = tasks
    .flat()
    .filter(({ input, file, start }) => start > 0 && (inputs[input]?.needsStarts === true || hasFrames(file.path)));
  if (all.length === 0) return tasks;
  const { params } = options;
  const found = new Map<Split, SplitStart>();
  for (const splits of batchesOf(all, Number.POSITIVE_INFINITY)) {
    const command = { type: "align", stage, taskKey: "align", attempt: "align", params, sideFiles, splits } as const;
    const { starts } = await callWithRetries(ports, command, "aligned", "finding the first rows", options);
    for (const [i, split] of splits.entries()) found.set(split, starts[i] ?? null);
  }
  return moved(tasks, found);
}

/** A split ends where the next one of its file starts. These are consecutive, so this iterates backwards. */
export function moved(
  tasks: readonly (readonly Split[])[],
  starts: ReadonlyMap<Split, SplitStart>,
): readonly (readonly Split[])[] {
  const movedSplits = new Map<Split, Split>();
  let next: Split | undefined;
  for (const split of tasks.flat().reverse()) {
    if (split.end === undefined) next = undefined;
    const found = starts.get(split);
    if (found === null) continue;
    const frame = found?.frame ?? (next?.frames === undefined ? undefined : { from: 0, unpacked: 0 });
    const frames = frame === undefined ? {} : { frames: { ...frame, to: next?.frames?.from ?? split.file.size } };
    next = { ...split, start: found?.start ?? split.start, end: next?.start, ...frames };
    movedSplits.set(split, next);
  }
  return tasks.map((task) => task.flatMap((split) => movedSplits.get(split) ?? [])).filter((task) => task.length > 0);
}

/** Retries the command if a process dies, or a failure is not final. `doing`: for the error message at the end. */
async function callWithRetries<Type extends TaskReport["type"]>(
  ports: PlannerPorts,
  command: TaskCommand,
  expected: Type,
  doing: string,
  options: PlannerOptions,
): Promise<TaskReport & { readonly type: Type }> {
  const placement: Placement = { failedOn: new Set(), untilMs: 0, node: undefined };
  for (let tries = 1; ;) {
    const response = await callExecutor(ports, command, options, placement);
    if (response.type === expected) return response as TaskReport & { readonly type: Type }; // checked on this line
    if ("reason" in response && response.reason !== undefined && placement.node !== undefined) {
      placement.failedOn.add(placement.node);
      placement.untilMs = ports.clock.monotonicMs() + (options.elsewhereMs ?? 0);
    }
    if (response.type === "failed" && tries++ >= options.maxAttempts)
      throw new AlthingError("JOB_FAILED", response.reason);
    if (response.type !== "lost") continue;
    // No reason means that it was withdrawn
    if (response.reason === undefined || tries++ < options.maxAttempts) continue;
    const times = `${doing}, ${options.maxAttempts} times`;
    throw new AlthingError("JOB_FAILED", `Cannot finish a task: ${response.reason} (${times})`);
  }
}

/** job/retry-elsewhere, for the attempts of one command. */
interface Placement {
  readonly failedOn: Set<string>;
  /** Executors on those nodes are not chosen before this time. */
  untilMs: number;
  /** Where the command was last sent. */
  node: string | undefined;
}

export type ExecutorResponse =
  { readonly type: "ready" } | { readonly type: "lost"; readonly reason: string | undefined } | TaskReport;

/** Waits for an executor, and for its response to the command, if any. Fails with its error, or with ABORTED. */
export async function callExecutor(
  { executors, clock }: Pick<PlannerPorts, "executors" | "clock">,
  command: TaskCommand | undefined,
  { taskTimeoutMs, signal }: Pick<PlannerOptions, "taskTimeoutMs" | "signal">,
  placement: Placement = { failedOn: new Set(), untilMs: 0, node: undefined },
): Promise<ExecutorResponse> {
  const done = new Deferred<ExecutorResponse>();
  let chosen: string | undefined;
  let timer: Timer | undefined;
  const abort = (): void => done.reject(cancelled());
  const wait = (): void => {
    timer?.cancel();
    timer = clock.timer(taskTimeoutMs, () => {
      if (chosen !== undefined) executors.stop(chosen);
      done.resolve({ type: "lost", reason: `it has not finished a record for ${Math.round(taskTimeoutMs / 1_000)} s` });
    });
  };
  /** The nodes of the executors that were not chosen because the command has failed there. */
  const avoided = new Map<string, string>();
  const choose = (executor: string, node: string): void => {
    chosen = executor;
    placement.node = node;
    avoided.clear();
    if (command === undefined) done.resolve({ type: "ready" });
    else {
      wait();
      executors.send(executor, command, { task: command.taskKey, revision: 0 });
    }
  };
  let avoiding: Timer | undefined;
  if (placement.failedOn.size > 0 && placement.untilMs > clock.monotonicMs()) {
    avoiding = clock.timer(placement.untilMs - clock.monotonicMs(), () => {
      avoiding = undefined;
      const [first] = avoided;
      if (first !== undefined) choose(...first);
    });
  }
  const listener: ExecutorListener = {
    get executorsNeeded() {
      return 1 + avoided.size;
    },
    onJoined: (executor, node, running) => {
      if (running !== undefined) executors.stop(executor); // a previous master's command, whose result is not needed
      if (running !== undefined || chosen !== undefined) return;
      if (avoiding !== undefined && placement.failedOn.has(node)) avoided.set(executor, node);
      else choose(executor, node);
    },
    onReport: (executor, report) => {
      const isResponse = report.type === "sampled" || report.type === "aligned";
      const isRetriable = report.type === "failed" && command !== undefined && !report.isFinal;
      // It concerns a previous master's command, which may be a different one.
      if ((isResponse || isRetriable) && executor !== chosen) return;
      wait();
      if (report.type === "failed" && !isRetriable)
        done.reject(new AlthingError(command === undefined ? "REQUEST_INVALID" : "JOB_FAILED", report.reason));
      else if (isResponse || report.type === "failed") done.resolve(report);
    },
    onLost: (executor, reason) => {
      if (avoided.delete(executor)) return;
      if (chosen === undefined || chosen === executor) done.resolve({ type: "lost", reason });
    },
  };
  signal?.addEventListener("abort", abort, { once: true });
  if (signal?.aborted === true) abort();
  if (command === undefined) wait();
  executors.use(listener);
  try {
    return await done.promise;
  } finally {
    timer?.cancel();
    avoiding?.cancel();
    signal?.removeEventListener("abort", abort);
  }
}
