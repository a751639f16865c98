/**
 * Programs in any language as map and reduce, using the Hadoop Streaming protocol on stdin and stdout.
 * Source  "Hadoop Streaming", Apache Hadoop 3 (How Streaming Works; reporter lines; names of variables).
 *
 * - A mapper gets the lines of its split. It prints `key TAB value`; without a TAB the whole line is the key.
 * - A combiner gets a mapper's sorted output, and prints fewer lines of the same kind, in any order.
 * - A reducer gets `key TAB value`, sorted by key bytes, and must detect itself where the next key starts.
 * - On stderr, `reporter:counter:group,name,amount` increments a counter, and `reporter:status:text` is a heartbeat.
 * - A nonzero exit code is a failure. A program need not read all of its input.
 *
 * streaming/ends-with-attempt. If an attempt fails, its program is killed and its further output is dropped. The
 *     executor runs the next attempt, whose files may get the same descriptors.
 * streaming/fails-at-exit. A program that has failed is reported even if its background processes keep its pipes open.
 *     After a success they are awaited, because they may still print records.
 */

import { type ChildProcess, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { Deferred } from "../base/deferred.ts";
import { AlthingError, messageOf } from "../base/errors.ts";
import { LineBlocks } from "../formats/text/line-blocks.ts";
import { RECORD_BYTES_MAX, WHOLE_FILE } from "../formats/text/record-reader.ts";
import { withPipes } from "../host/child-pipes.ts";
import { errnoOf } from "../host/disk-error.ts";
import { Arena } from "../mapreduce/engine/arena.ts";
import { type EngineOptions, MapOutput } from "../mapreduce/engine/map-output.ts";
import type { MapResult } from "../mapreduce/engine/map-task.ts";
import { Merge } from "../mapreduce/engine/merge.ts";
import { hashPartitioner } from "../mapreduce/engine/partitioner.ts";
import { openMerge, type ReduceInput } from "../mapreduce/engine/reduce-task.ts";
import { type EngineHost, RunCursor } from "../mapreduce/engine/run-file.ts";
import { shufflePlan } from "../mapreduce/engine/shuffle-plan.ts";
import type { SortedRecords } from "../mapreduce/engine/sorted-records.ts";
import { type ByteTarget, type Counters, counterNames, TaskCounters } from "../mapreduce/engine/task.ts";
import { byteLines } from "../mapreduce/formats/byte-lines.ts";
import { type AnyJob, job } from "../mapreduce/job.ts";
import { type Split, storedRange, type TaskCommand } from "../mapreduce/master/task-messages.ts";
import { Slice, slice } from "../mapreduce/slice.ts";
import { type StreamingCommands, splitCommand } from "./shipped-commands.ts";

const TAB = 9;
const NEWLINE = Uint8Array.of(10);
const CHUNK_BYTES = 64 * 1024;
/** After a failed program has exited, the time to read the rest of its stderr. */
const DRAIN_MS = 1_000;
const startErrors: ReadonlyMap<string, string> = new Map([
  ["EACCES", "it is not executable. Next: chmod +x FILE"],
  ["ENOENT", "there is no such program where the task runs, or the one that its first line names is missing"],
]);

/** The job that wraps the programs. Its map is never called. */
export function streamingJob({ reducer }: StreamingCommands): AnyJob {
  const common = { name: "streaming", input: byteLines(), key: slice, value: slice, map: () => undefined };
  return (reducer === undefined ? job(common) : job({ ...common, reduce: () => undefined })) as unknown as AnyJob;
}

interface ProgramOptions {
  readonly command: string;
  readonly directory: string;
  readonly variables: Readonly<Record<string, string>>;
  readonly counters: TaskCounters;
  readonly heartbeat: () => void;
  readonly onLine: (line: Slice) => void;
}

class Program {
  readonly #child: ChildProcess;
  readonly #ended = new Deferred<void>();
  readonly #heartbeat: () => void;
  #lastLine = "";
  #isStopped = false;

  constructor({ command, directory, variables, counters, heartbeat, onLine }: ProgramOptions) {
    const [file = "", ...args] = splitCommand(command);
    const child = spawn(file, args, { cwd: directory, env: { ...process.env, ...variables }, stdio: "pipe" });
    this.#child = withPipes(child);
    this.#heartbeat = heartbeat;
    const fail = (detail: string, cause?: unknown): void => {
      this.#ended.reject(new Error(`Cannot finish ${command}: ${detail}`, { cause }));
      this.#kill();
    };
    const reader = byteLines().format.open(
      WHOLE_FILE,
      { record: onLine, bad: (reason) => fail(reason) },
      { path: command, recordBytesMax: RECORD_BYTES_MAX, head: new Uint8Array(0) },
    );
    const guard = (action: () => void): void => {
      if (this.#isStopped) return;
      try {
        heartbeat();
        action();
      } catch (error) {
        fail(messageOf(error), error);
      }
    };
    child.stdin.on("error", () => undefined); // it has read enough
    child.stdout.on("data", (bytes: Uint8Array) => guard(() => void reader.push(bytes)));
    createInterface({ input: child.stderr }).on("line", (line) => {
      heartbeat();
      const [, group, name, amount] = /^reporter:counter:([^,]*),([^,]*),(-?\d+)$/.exec(line) ?? [];
      if (name !== undefined) guard(() => counters.add(`${group}: ${name}`, Number(amount)));
      else if (!line.startsWith("reporter:status:")) {
        this.#lastLine = line;
        process.stderr.write(`${line}\n`);
      }
    });
    child.on("error", (error) => {
      if (errnoOf(error) === "EAGAIN") return fail(error.message, error); // too many processes for now
      // It cannot be started, and another attempt would not change that.
      const detail = startErrors.get(errnoOf(error)) ?? error.message;
      this.#ended.reject(new AlthingError("REQUEST_INVALID", `Cannot run ${command}: ${detail}`, { cause: error }));
      this.#isStopped = true;
    });
    const end = (code: number | null, signal: NodeJS.Signals | null): void => {
      guard(() => reader.end());
      const detail = signal === null ? `it has ended with exit code ${code}` : `it was ended by ${signal}`;
      if (code === 0) this.#ended.resolve();
      else fail(`${detail}${this.#lastLine === "" ? "" : `: ${this.#lastLine}`}`);
    };
    child.on("close", end);
    child.on("exit", (code, signal) => {
      if (code === 0) return;
      const timer = setTimeout(end, DRAIN_MS, code, signal); // streaming/fails-at-exit
      child.on("close", () => clearTimeout(timer));
    });
  }

  /** Resolves when the program can accept more input. The bytes must not be modified afterwards. */
  async write(bytes: Uint8Array): Promise<void> {
    const { stdin } = this.#child;
    this.#heartbeat();
    if (stdin === null || stdin.destroyed || stdin.write(bytes)) return;
    const drained = new Deferred<void>();
    stdin.once("drain", drained.resolve).once("close", drained.resolve);
    await drained.promise; // a race with `#ended` would retain memory for every write
    stdin.off("close", drained.resolve);
    if (this.#isStopped) await this.#ended.promise;
  }

  /** Resolves when `writeInput` has written all input, and the program has succeeded. */
  async run(writeInput: () => Promise<void>): Promise<void> {
    try {
      await writeInput();
    } catch (error) {
      this.#kill();
      throw error;
    }
    this.#child.stdin?.end();
    await this.#ended.promise;
  }

  /** streaming/ends-with-attempt. The other programs of a shell's pipeline end when their pipes close. */
  #kill(): void {
    this.#isStopped = true;
    this.#child.kill("SIGKILL");
    for (const stream of this.#child.stdio) stream?.destroy();
  }
}

export interface StreamingTask {
  readonly commands: StreamingCommands;
  readonly taskCommand: TaskCommand;
  readonly host: EngineHost;
  readonly options: EngineOptions;
}

export interface StreamingMap extends StreamingTask {
  readonly splits: readonly Split[];
  /** Undefined: the lines go to `target`. */
  readonly partitionCount: number | undefined;
  readonly target: () => ByteTarget;
  readonly pages: (split: Split, from: number) => AsyncIterable<Uint8Array>;
}

/** One process for each split. */
export async function streamMap(task: StreamingMap): Promise<MapResult> {
  const { commands, taskCommand, host, options, partitionCount, splits } = task;
  const { heartbeat = () => undefined } = options;
  const counters = new TaskCounters();
  const newOutput = (count: number): MapOutput =>
    new MapOutput(host, shufflePlan(streamingJob(commands)), hashPartitioner(count), taskCommand.attempt, options);
  const shuffle = partitionCount === undefined ? undefined : newOutput(partitionCount);
  const target = shuffle === undefined ? task.target() : undefined;
  let emitted = 0;
  const onLine = (line: Slice): void => {
    emitted++;
    if (target !== undefined) appendLine(target, line);
    else if (shuffle !== undefined) addLine(shuffle, line);
  };
  for (const split of splits) {
    const { file, start, end = Number.POSITIVE_INFINITY } = split;
    const stored = storedRange(split);
    const program = new Program({
      command: commands.mapper,
      directory: commands.directory,
      variables: {
        ...variablesOf(taskCommand, true),
        mapreduce_map_input_file: file.path,
        mapreduce_map_input_start: String(stored.from),
        mapreduce_map_input_length: String(stored.to - stored.from),
        map_input_file: file.path,
      },
      counters,
      heartbeat,
      onLine,
    });
    let pending: Uint8Array[] = [];
    const blocks = new LineBlocks({ start, end }, RECORD_BYTES_MAX, {
      lines: (bytes, from, to) => void pending.push(bytes.slice(from, to)),
      line: (line) => void pending.push(line, NEWLINE),
      tooLong: (_, length, offset) => {
        throw new AlthingError("JOB_FAILED", `Cannot read ${file.path}: the line at ${offset} has ${length} bytes`);
      },
    });
    const flush = async (): Promise<void> => {
      const chunks = pending;
      pending = [];
      for (const chunk of chunks) await program.write(chunk);
    };
    await program.run(async () => {
      for await (const page of task.pages(split, blocks.from)) {
        const wantsMore = blocks.push(page);
        await flush();
        if (!wantsMore) break;
      }
      blocks.end();
      await flush();
    });
  }
  counters.add(shuffle === undefined ? counterNames.recordsOut : counterNames.recordsEmitted, emitted);
  const runs = shuffle?.finish() ?? [];
  if (commands.combiner === undefined || partitionCount === undefined || runs.length === 0)
    return { runs, counters: counters.all };
  const combined = newOutput(partitionCount);
  const combiner = new Program({
    command: commands.combiner,
    directory: commands.directory,
    variables: variablesOf(taskCommand, true),
    counters,
    heartbeat,
    onLine: (line) => addLine(combined, line),
  });
  // One program for all partitions: each key is in one of them, so its records are still adjacent.
  await combiner.run(() => feed(combiner, new Merge(runs.map((run) => new RunCursor(host, run)))));
  for (const { file } of runs) host.runs.remove(file);
  return { runs: combined.finish(), counters: counters.all };
}

function appendLine(target: ByteTarget, { bytes, from, to }: Slice): void {
  target.append(bytes.subarray(from, to));
  target.append(NEWLINE);
}

/** Key, TAB, value. Without a TAB the whole line is the key. */
function addLine(output: MapOutput, { bytes, from, to }: Slice): void {
  let tab = from;
  while (tab < to && bytes[tab] !== TAB) tab++; // `indexOf` would scan the rest of the page
  output.add(new Slice(bytes, from, tab), new Slice(bytes, Math.min(tab + 1, to), to));
}

export async function streamReduce(
  task: StreamingTask & { readonly input: ReduceInput; readonly target: ByteTarget },
): Promise<Counters> {
  const { commands, taskCommand, host, options, input, target } = task;
  const { heartbeat = () => undefined } = options;
  const counters = new TaskCounters();
  let written = 0;
  const merge = openMerge(host, shufflePlan(streamingJob(commands)), input, taskCommand.attempt, options);
  const { records } = merge;
  const program = new Program({
    command: commands.reducer ?? "",
    directory: commands.directory,
    variables: variablesOf(taskCommand, false),
    counters,
    heartbeat,
    onLine(line) {
      written++;
      appendLine(target, line);
    },
  });
  await program.run(() => feed(program, records));
  merge.close();
  counters.add(counterNames.recordsOut, written);
  return counters.all;
}

async function feed(program: Program, records: SortedRecords): Promise<void> {
  const out = new Arena(2 * CHUNK_BYTES);
  while (records.next()) {
    const { bytes, keyAt, keyEnd, valueEnd } = records;
    out.append(bytes, keyAt, keyEnd);
    out.reserve(valueEnd - keyEnd + 2);
    out.bytes[out.length++] = TAB;
    out.append(bytes, keyEnd, valueEnd);
    out.bytes[out.length++] = 10;
    if (out.length < CHUNK_BYTES) continue;
    await program.write(out.bytes.slice(0, out.length));
    out.length = 0;
  }
  await program.write(out.bytes.slice(0, out.length));
}

/** Hadoop's variable names, with `_` for each character that a shell rejects, and the names of its first version. */
function variablesOf({ taskKey, attempt, params }: TaskCommand, isMap: boolean): Record<string, string> {
  const partition = String(Number(/\d+$/.exec(taskKey)?.[0] ?? 0));
  const own = Object.entries(params).map(([name, value]) => [name.replace(/[^0-9A-Za-z]/g, "_"), value]);
  return {
    ...(Object.fromEntries(own) as Record<string, string>),
    mapreduce_job_name: "streaming",
    mapreduce_task_id: taskKey,
    mapreduce_task_attempt_id: attempt,
    mapreduce_task_ismap: String(isMap),
    mapreduce_task_partition: partition,
    mapred_task_id: attempt,
    mapred_task_is_map: String(isMap),
    mapred_task_partition: partition,
  };
}
