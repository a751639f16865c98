/**
 * The process in which the functions of a job run. It executes one task at a time for the master's process.
 *
 * executor/exits-with-parent. It does not outlive the process that started it, even if a user function never returns.
 *     Programs that functions have started exit with it.
 * executor/no-leftover-files. On a node, an attempt leaves nothing on disk except the runs that the node stores,
 *     however it ends. Elsewhere its directory holds the runs, and the master removes it.
 */

import { existsSync, mkdirSync, readFileSync, rmSync, statSync } from "node:fs";
import nodeModule from "node:module";
import { Socket } from "node:net";
import { getPriority, setPriority } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { Worker } from "node:worker_threads";
import { constants, zstdCompressSync, zstdDecompressSync } from "node:zlib";
import { AlthingError, hasCode } from "../base/errors.ts";
import { crc32 } from "../host/crc32.ts";
import { moduleTypeAdvice } from "../host/module-type.ts";
import { KeySample } from "../mapreduce/engine/key-sample.ts";
import { defaultEngineOptions } from "../mapreduce/engine/map-output.ts";
import { type MapDestination, MapTask, type MapTaskOptions } from "../mapreduce/engine/map-task.ts";
import {
  hashPartitioner,
  type Partitioner,
  rangePartitioner,
  userPartitioner,
} from "../mapreduce/engine/partitioner.ts";
import { reduceTask } from "../mapreduce/engine/reduce-task.ts";
import type { BlockCodec, EngineHost, Run } from "../mapreduce/engine/run-file.ts";
import { shufflePlan } from "../mapreduce/engine/shuffle-plan.ts";
import { type Counters, reasonOf, type TaskIdentity } from "../mapreduce/engine/task.ts";
import { runAwaiting } from "../mapreduce/engine/task-steps.ts";
import { hasSchema } from "../mapreduce/formats/format.ts";
import type { AnyJob } from "../mapreduce/job.ts";
import {
  type LostRuns,
  NAMED_FILE,
  type Partitioning,
  partitionsOf,
  type Split,
  type StageDescription,
  storedBytes,
  type TaskCommand,
} from "../mapreduce/master/task-messages.ts";
import { jsonl } from "../mapreduce/outputs.ts";
import { tableRows } from "../mapreduce/table-rows.ts";
import { CHANNEL_FD, CONFINED_FLAG, onCommands, sendReport } from "./confined-channel.ts";
import { DiskRunStore, OutputFile } from "./disk-run-store.ts";
import {
  type ExecutorCommand,
  type ExecutorReport,
  type LoadCommand,
  type ReadyReport,
  type S3AccessResponse,
  WORK,
} from "./executor-messages.ts";
import { Heartbeat } from "./heartbeat.ts";
import { pagesOf } from "./input-pages.ts";
import { mapreduceModule } from "./mapreduce-module.ts";
import { MasterS3Access } from "./master-s3-access.ts";
import { readSplit } from "./read-split.ts";
import { recordStarts } from "./record-starts.ts";
import type { StreamingCommands } from "./shipped-commands.ts";
import { hashOf, ImportRecorder, useShipped } from "./shipped-program.ts";
import { SideFiles } from "./side-files.ts";
import { type ClusterAccess, Storages } from "./storages.ts";
import { gatherRuns, type RunStorage, storeRuns } from "./stored-runs.ts";
import { streamingJob, streamMap, streamReduce } from "./streaming.ts";
import { TaskDisk } from "./task-disk.ts";

/** Compresses the blocks of runs. Level 1 on one core matches a 1 Gbit/s link, so it pays off up to that speed. */
const zstdCodec = (packs: boolean): BlockCodec => ({
  packs,
  pack: (bytes) => zstdCompressSync(bytes, { params: { [constants.ZSTD_c_compressionLevel]: 1 } }),
  unpack: (bytes, length) => zstdDecompressSync(bytes, { maxOutputLength: length }),
});

type Command<Type extends TaskCommand["type"]> = TaskCommand & { readonly type: Type };

/** An upload sends heartbeats for as long as it would take at 1 MB/s. Then the task timeout starts. */
const PUT_BYTES_PER_MS = 1_000;
/** The number of bytes read from each split for a sample. */
const SAMPLE_BYTES = 256 * 1024;
const nowhere = { append: () => undefined };
/** Saved before a user function can change the working directory. */
const ownDirectory = process.cwd();
/** Undefined: this process is not confined, and uses the IPC channel of Node.js. */
const channel = process.argv.includes(CONFINED_FLAG) ? new Socket({ fd: CHANNEL_FD }) : undefined;
/** Under CPU contention, this gives a third of the share of other processes. */
const NICENESS = 5;
const masterS3 = new MasterS3Access();

class Executor {
  #stages: readonly AnyJob[] = [];
  #commands: StreamingCommands | undefined;
  #directory = "";
  #storages = new Storages({ urls: [] });
  #runStorage: RunStorage | undefined;
  #sides = new SideFiles(this.#storages, "");
  #files: EngineFiles | undefined;

  async do(command: ExecutorCommand): Promise<void> {
    const attempt = command.type === "map" || command.type === "reduce" ? command.attempt : undefined;
    try {
      switch (command.type) {
        case "prepare":
          return await prepare();
        case "load":
          return await this.#load(command);
        case "align":
          return await this.#align(command);
        case "sample":
          return await this.#sample(command);
        case "map":
          return await this.#map(command);
        case "reduce":
          return await this.#reduce(command);
      }
    } catch (caught) {
      const error = this.#files?.disk.failure ?? caught; // the user's function may have replaced the disk error
      report({
        type: "failed",
        attempt,
        reason: error instanceof AlthingError ? error.message : reasonOf(error),
        isFinal: hasCode(error, "JOB_FAILED") || hasCode(error, "REQUEST_INVALID"),
        lost: lostBy(error),
      });
    } finally {
      this.#cleanUp();
    }
  }

  /** executor/no-leftover-files */
  #cleanUp(): void {
    if (this.#files === undefined) return;
    const { store, files, directory } = this.#files;
    this.#files = undefined;
    store.close();
    files.close();
    if (this.#runStorage !== undefined) rmSync(directory, { recursive: true, force: true });
  }

  async #load({ program, directory, access, packs, runStorage, isNice, tokenFile }: LoadCommand): Promise<void> {
    if (isNice === true) lowerPriority();
    this.#directory = directory;
    this.#runStorage = runStorage;
    const own = tokenFile === undefined ? access : { ...access, credentials: tokenIn(tokenFile) };
    this.#storages = new Storages(own, false, masterS3.source);
    this.#sides = new SideFiles(this.#storages, join(directory, "side"));
    let packed: ReadyReport["packed"];
    let fileHash: string | undefined;
    if (typeof program === "string") {
      const imports = packs ? new ImportRecorder(mapreduceModule) : undefined;
      this.#stages = await loadStages(program);
      fileHash = hashOf(readFileSync(program, "utf8"));
      packed = imports && packedBy(imports, program);
      nodeModule.flushCompileCache?.(); // Node.js does it when a process exits, but executors are killed
    } else if ("unpackedIn" in program) {
      await import(mapreduceModule);
      // Before the job's modules load: each job has its own directory, so their entries would never be used or removed.
      nodeModule.flushCompileCache?.();
      this.#stages = await loadStages(useShipped(program, mapreduceModule));
    } else {
      this.#commands = program;
      this.#stages = [streamingJob(program)];
      nodeModule.flushCompileCache?.();
    }
    // Fails now, and not in each task
    for (const stage of this.#stages) if (stage.reduce !== undefined) shufflePlan(stage);
    report({ type: "ready", stages: this.#stages.map(descriptionOf), fileHash, packed });
  }

  async #align({ stage, splits }: Command<"align">): Promise<void> {
    const progress = { type: "progress", attempt: "align", fraction: 0, records: 0, bytes: 0 } as const;
    const heartbeat = new Heartbeat(() => report(progress));
    const starts = await recordStarts(this.#jobOf({ stage }), splits, this.#storages, () => heartbeat.beatNow());
    report({ type: "aligned", starts });
  }

  async #sample(command: Command<"sample">): Promise<void> {
    const job = this.#jobOf(command);
    const sample = new KeySample(shufflePlan(job));
    const { attempt } = command;
    const heartbeat = new Heartbeat(() => report({ type: "progress", attempt, fraction: 0, records: 0, bytes: 0 }));
    const attemptFiles = this.#engine(command, heartbeat);
    const { host, options } = attemptFiles;
    const outputs = { ...options, openOutput: () => nowhere };
    const identity = await this.#identityOf(command, attemptFiles);
    const task = new MapTask(job, host, sample.destination, nowhere, identity, outputs);
    const read = async (): Promise<void> => {
      for (const split of command.splits) await this.#read(task, split, job, () => undefined, SAMPLE_BYTES);
    };
    await runAwaiting(task.run(read));
    report({ type: "sampled", bounds: sample.bounds(command.count) });
  }

  async #map(command: Command<"map">): Promise<void> {
    const job = this.#jobOf(command);
    const { attempt, splits, partitioning } = command;
    const total = storedBytes(splits);
    let bytes = 0;
    let records = (): number => 0;
    const progress = (): void => {
      const fraction = total === 0 ? 1 : Math.min(1, bytes / total);
      report({ type: "progress", attempt, fraction, records: records(), bytes });
    };
    const attemptFiles = this.#engine(command, new Heartbeat(progress));
    const { host, options, files } = attemptFiles;
    if (this.#commands !== undefined) {
      const storages = this.#storages;
      const pages = async function* ({ type, file, frames }: Split, from: number): AsyncGenerator<Uint8Array> {
        for await (const page of pagesOf(await storages.at(type), file, from, frames)) {
          bytes += page.length;
          yield page;
        }
      };
      const { runs, counters } = await streamMap({
        commands: this.#commands,
        taskCommand: command,
        host,
        options,
        splits,
        partitionCount: partitioning?.type === "job" ? partitioning.count : undefined,
        target: () => files.open("part"),
        pages,
      });
      await this.#finish(command, attemptFiles, counters, runs);
      return;
    }
    const destination: MapDestination =
      partitioning === undefined
        ? { type: "output", target: files.open("part") }
        : { type: "shuffle", plan: shufflePlan(job), partitioner: partitionerOf(job, partitioning) };
    const bad = { append: (line: Uint8Array) => files.open("bad").append(line) };
    const task = new MapTask(job, host, destination, bad, await this.#identityOf(command, attemptFiles), options);
    records = () => task.recordCount;
    const onBytes = (length: number): void => {
      bytes += length;
      options.heartbeat?.();
    };
    const read = async (): Promise<void> => {
      for (const split of splits) await this.#read(task, split, job, onBytes);
    };
    const { runs, counters } = await runAwaiting(task.run(read));
    await this.#finish(command, attemptFiles, counters, runs);
  }

  async #reduce(command: Command<"reduce">): Promise<void> {
    const job = this.#jobOf(command);
    const { attempt, partition } = command;
    let bytes = 0;
    const progress = (): void => {
      const fraction = bytes === 0 ? 0 : Math.min(1, attemptFiles.store.readBytes / bytes);
      report({ type: "progress", attempt, fraction, records: 0, bytes });
    };
    const heartbeat = new Heartbeat(progress);
    const attemptFiles = this.#engine(command, heartbeat);
    const { host, options, files } = attemptFiles;
    const runs =
      command.stored.length === 0 ? command.runs : await this.#gather(command, attemptFiles, () => heartbeat.beat());
    const parts = runs.flatMap((run) => run.parts.filter((part) => part.partition === partition));
    bytes = parts.reduce((sum, { byteCount }) => sum + byteCount, 0);
    progress(); // so that the master can compare reduces
    const target = files.open("part");
    const input = { runs, partition };
    const identity = await this.#identityOf(command, attemptFiles);
    const counters =
      this.#commands === undefined
        ? await runAwaiting(reduceTask(job, host, shufflePlan(job), input, target, identity, options))
        : await streamReduce({ commands: this.#commands, taskCommand: command, host, options, input, target });
    await this.#finish(command, attemptFiles, counters, []);
  }

  async #gather(
    { stored, partition }: Command<"reduce">,
    { disk, directory }: EngineFiles,
    heartbeat: () => void,
  ): Promise<readonly Run[]> {
    const { ShuffleFetcher } = await import("./shuffle-fetcher.ts"); // jobs over local files start faster without it
    const runStorage = this.#requireRunStorage();
    const fetcher = new ShuffleFetcher(runStorage.url, runStorage.job, heartbeat, this.#storages.credentials);
    try {
      return await gatherRuns(runStorage, { fetcher, disk, directory }, stored, partition);
    } finally {
      fetcher.close();
    }
  }

  async #finish(
    command: Command<"map"> | Command<"reduce">,
    { files, directory, disk, heartbeat }: EngineFiles,
    counters: Counters,
    runs: readonly Run[],
  ): Promise<void> {
    const { attempt, output, runsAt } = command;
    const names = files.close();
    if (disk.failure !== undefined) throw disk.failure; // task-disk/write-errors
    await this.#sides.pathsOf(command.sideFiles, { disk, heartbeat: undefined }); // side-files/same-bytes
    const storage = await this.#storages.at(output.type);
    for (const name of names) {
      const file = join(directory, name);
      const limitMs = statSync(file).size / PUT_BYTES_PER_MS;
      await heartbeat.during(limitMs, () => storage.put(file, `${output.path}/${attempt}/${name}`));
    }
    const isHere = runsAt === "here";
    const partitionCount =
      command.type === "map" && command.partitioning !== undefined ? partitionsOf(command.partitioning) : 0;
    const handoff = channel && ownDirectory; // stored-runs/regular-files
    const stored = isHere ? [] : storeRuns(this.#requireRunStorage(), attempt, runs, partitionCount, handoff);
    report({ type: "done", attempt, output: { runs: isHere ? runs : [], stored, files: names }, counters });
  }

  #requireRunStorage(): RunStorage {
    if (this.#runStorage === undefined)
      throw new AlthingError("REQUEST_INVALID", "Cannot run the task: this process does not belong to a node");
    return this.#runStorage;
  }

  async #read(
    task: MapTask,
    split: Split,
    job: AnyJob,
    onBytes: (length: number) => void,
    bytesMax?: number,
  ): Promise<void> {
    await readSplit(task, job, await this.#storages.at(split.type), split, onBytes, bytesMax);
  }

  /** The command already names its side files. */
  async #identityOf(
    { taskKey, attempt, params, sideFiles }: TaskCommand,
    { disk, options }: EngineFiles,
  ): Promise<TaskIdentity> {
    const copy = { disk, heartbeat: options.heartbeat };
    return { taskKey, attempt, params, sidePaths: await this.#sides.pathsOf(sideFiles, copy) };
  }

  #jobOf({ stage, asRows }: Pick<TaskCommand, "stage" | "asRows">): AnyJob {
    const job = this.#stages[stage];
    if (job === undefined)
      throw new AlthingError("REQUEST_INVALID", `Cannot run stage ${stage}: the job has ${this.#stages.length}`);
    if (typeof asRows === "object") return { ...job, output: tableRows(asRows) };
    return asRows === true ? { ...job, output: jsonl() } : job;
  }

  #engine(command: TaskCommand, heartbeat: Heartbeat): EngineFiles {
    const { attempt, memoryBytes = defaultEngineOptions.memoryBytes } = command;
    const codec = zstdCodec(command.type === "map" && command.compress);
    // executor/no-leftover-files: the parent removes this process's own directory after it exits.
    const directory = join(this.#runStorage === undefined ? join(this.#directory, WORK) : ownDirectory, attempt);
    const disk = new TaskDisk(ownDirectory, this.#runStorage?.reserveBytes ?? 0);
    const store = new DiskRunStore(directory, disk, () => heartbeat.beatNow());
    const files = new AttemptFiles(directory, disk);
    const options = {
      ...defaultEngineOptions,
      memoryBytes,
      // A streaming program beats for each chunk or status line, which may be minutes apart.
      heartbeat: this.#commands === undefined ? () => heartbeat.beat() : () => heartbeat.beatNow(),
      openOutput: (name: string) => files.open(`${NAMED_FILE}${name}`),
    };
    const host = { runs: store, crc32, codec };
    this.#files = { host, options, files, directory, store, disk, heartbeat };
    return this.#files;
  }
}

interface EngineFiles {
  readonly host: EngineHost;
  readonly options: MapTaskOptions;
  readonly files: AttemptFiles;
  readonly directory: string;
  readonly store: DiskRunStore;
  readonly disk: TaskDisk;
  readonly heartbeat: Heartbeat;
}

class AttemptFiles {
  readonly #directory: string;
  readonly #disk: TaskDisk;
  readonly #open = new Map<string, OutputFile>();

  constructor(directory: string, disk: TaskDisk) {
    mkdirSync(directory, { recursive: true });
    this.#directory = directory;
    this.#disk = disk;
  }

  open(name: string): OutputFile {
    return this.#open.getOrInsertComputed(name, () => new OutputFile(join(this.#directory, name), this.#disk));
  }

  /** Returns the names of the files that were open. */
  close(): readonly string[] {
    const names = [...this.#open.keys()];
    for (const file of this.#open.values()) file.close();
    this.#open.clear();
    return names;
  }
}

function lowerPriority(): void {
  setPriority(Math.max(NICENESS, getPriority()));
}

async function prepare(): Promise<void> {
  lowerPriority();
  const storages = new Storages({ urls: ["unix:/"] }); // it connects only for a request
  await Promise.all([import(mapreduceModule), import("./shuffle-fetcher.ts"), storages.at("cluster")]);
  storages.close();
  nodeModule.stripTypeScriptTypes("export default (line: string): string => line;"); // it is loaded at its first use
  nodeModule.flushCompileCache?.();
  report({ type: "ready", stages: [], fileHash: undefined, packed: undefined });
}

/** Returns the lost map output that the master must regenerate. */
function lostBy(error: unknown): LostRuns | undefined {
  if (!hasCode(error, "DATA_CORRUPT")) return undefined;
  const { name, node } = error.details;
  if (typeof node === "string") return { type: "node", node };
  return typeof name === "string" ? { type: "attempt", attempt: name.split("/")[0] ?? name } : undefined;
}

/** A job that cannot be shipped can still run locally. */
function packedBy(imports: ImportRecorder, program: string): ReadyReport["packed"] {
  try {
    return { text: imports.pack(pathToFileURL(program).href) };
  } catch (error) {
    return { unshippable: reasonOf(error) };
  }
}

async function loadStages(file: string): Promise<readonly AnyJob[]> {
  let loaded: { readonly default?: unknown };
  try {
    loaded = (await import(pathToFileURL(file).href)) as typeof loaded;
  } catch (error) {
    const reason = existsSync(file) ? reasonOf(error) + moduleTypeAdvice(error) : "there is no such file";
    throw new AlthingError("REQUEST_INVALID", `Cannot load ${file}: ${reason}`, { cause: error });
  }
  const stages = [loaded.default].flat() as readonly (AnyJob | undefined)[];
  if (stages.length === 0 || stages.some((stage) => stage?.type !== "job")) {
    throw new AlthingError(
      "REQUEST_INVALID",
      `Cannot run ${file}: its default export is not a job. Write: export default job({ … })`,
    );
  }
  const jobs = stages as readonly AnyJob[]; // checked above
  const names = jobs.flatMap(({ outputs }) => Object.keys(outputs));
  const duplicate = names.find((name, i) => names.indexOf(name) < i);
  if (duplicate !== undefined) {
    const reason = `two stages have an output "${duplicate}", and all outputs are sibling directories`;
    throw new AlthingError("REQUEST_INVALID", `Cannot run ${file}: ${reason}; rename one of them`);
  }
  for (const [i, { input }] of jobs.entries()) {
    const format = input.find((one) => one.paths.length === 0 && one.format.hasHeader === true)?.format;
    if (format === undefined || jobs[i - 1]?.output.type !== "csv") continue;
    const reason = "a stage expects a header, but `csvOutput()` of the previous stage writes none";
    const reader = `${format.hasByteRecords === true ? "byteCsv" : "csv"}([], { header: false })`;
    const next = `use \`${reader}\`, or \`jsonlOutput()\` and \`jsonl()\``;
    throw new AlthingError("REQUEST_INVALID", `Cannot run ${file}: ${reason}; ${next}`);
  }
  return jobs;
}

function partitionerOf({ partition, groupBy }: AnyJob, partitioning: Partitioning): Partitioner {
  if (partitioning.type === "ranges") return rangePartitioner(partitioning.bounds);
  return typeof partition === "function"
    ? userPartitioner(partitioning.count, partition, groupBy)
    : hashPartitioner(partitioning.count);
}

function descriptionOf(job: AnyJob): StageDescription {
  const { name, input, reduce, partition, partitions, output, outputs, badRecords, sideFiles } = job;
  const sides = Object.entries(sideFiles);
  return {
    name,
    inputs: input.map(({ paths, format }) => ({
      paths,
      canSplit: format.canSplit,
      needsStarts: format.startsOf !== undefined,
      ...(hasSchema(format) ? { hasSchema: true } : {}),
    })),
    hasReduce: reduce !== undefined,
    isSorted: partition === "sorted",
    partitions,
    output: output.path,
    suffix: output.suffix,
    outputs: Object.fromEntries(Object.entries(outputs).map(([key, { suffix }]) => [key, suffix])),
    badRecordsMax: badRecords.max,
    ifCounted: job.ifCounted,
    // The caller resolves their locations.
    sideFiles: Object.fromEntries(
      sides.map(([key, path]) => [key, { type: "local", file: { path, size: 0, version: "" } }]),
    ),
  };
}

function report(message: ExecutorReport): void {
  if (channel === undefined) process.send?.(message);
  else sendReport(channel, message);
}

/** Reads the file for each request, because the worker replaces it while a task runs. */
const tokenIn = (file: string): ClusterAccess["credentials"] => ({ token: () => readFileSync(file, "utf8") });

/** Resolves `althing/mapreduce` to this program's copy, so the package need not be installed next to the job. */
function registerOwnModule(): void {
  nodeModule.registerHooks?.({
    resolve: (specifier, context, next) =>
      specifier === "althing/mapreduce" ? { url: mapreduceModule, shortCircuit: true } : next(specifier, context),
  });
}

/** executor/exits-with-parent. Uses a separate thread, because a loop in a user function blocks the main event loop. */
function exitWithParent(): void {
  const code = `const parent = ${process.ppid};
    setInterval(() => {
      if (process.ppid === parent) return;
      try { process.kill(-process.pid, "SIGKILL"); } catch {}
      process.kill(process.pid, "SIGKILL");
    }, 1000);`;
  new Worker(code, { eval: true, stdout: false, stderr: false }).unref();
}

/** Also ends the processes that functions have started. `ExecutorProcess` has made this process a group leader. */
function exitWithGroup(): void {
  try {
    process.kill(-process.pid, "SIGKILL");
  } catch {
    process.exit(); // this system has no process groups
  }
}

if (channel !== undefined) {
  registerOwnModule();
  const executor = new Executor();
  onCommands(channel, (command) => void executor.do(command));
  channel.on("error", () => undefined).on("close", () => process.exit()); // the sandbox ends its other processes
} else if (process.send !== undefined) {
  registerOwnModule();
  const executor = new Executor();
  process.on("message", (message: ExecutorCommand | S3AccessResponse) =>
    message.type === "s3-access" ? masterS3.receive(message) : void executor.do(message),
  );
  process.on("disconnect", exitWithGroup);
  exitWithParent();
}
