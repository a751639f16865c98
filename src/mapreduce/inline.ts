/**
 * Runs a job in the calling process and in memory, so that users can test and debug their functions. It
 * uses the production engine, with sorting, spilling and merging.
 */

import { fromUtf8, utf8 } from "../base/bytes.ts";
import { portableCrc32 } from "../base/crc.ts";
import { AlthingError } from "../base/errors.ts";
import { runToEnd } from "../base/slices.ts";
import { WHOLE_FILE } from "../formats/text/record-reader.ts";
import { Arena } from "./engine/arena.ts";
import { KeySample } from "./engine/key-sample.ts";
import { defaultEngineOptions, type EngineOptions } from "./engine/map-output.ts";
import { type MapDestination, type MapResult, MapTask } from "./engine/map-task.ts";
import type { OutputOptions } from "./engine/named-outputs.ts";
import { hashPartitioner, type Partitioner, rangePartitioner, userPartitioner } from "./engine/partitioner.ts";
import { reduceTask } from "./engine/reduce-task.ts";
import type { EngineHost } from "./engine/run-file.ts";
import { MemoryRunStore } from "./engine/run-store.ts";
import { type ShufflePlan, shufflePlan } from "./engine/shuffle-plan.ts";
import { addCounters, type ByteTarget, type Counters, type TaskIdentity } from "./engine/task.ts";
import type { TaskSteps } from "./engine/task-steps.ts";
import { sourceOfBytes } from "./formats/format.ts";
import type { AnyJob, Job } from "./job.ts";
import type { FileEncoder, OpenEncoder, OutputFormat } from "./outputs.ts";
import { copyOf } from "./slice.ts";

export type InlineInput<R> = string | Uint8Array | readonly R[];

export interface InlineOptions<R> {
  /** A string is parsed with the job's input format. An array contains the records themselves. */
  readonly input?: InlineInput<R>;
  /** For a job with several inputs: one for each. */
  readonly inputs?: readonly InlineInput<R>[];
  readonly params?: Readonly<Record<string, string>>;
  readonly engine?: Partial<EngineOptions>;
}

export interface InlineResult {
  /** The output records, as pairs of key and value. */
  readonly records: readonly (readonly [key: unknown, value: unknown])[];
  /** The output as it would be written to the files. Empty for Parquet. */
  readonly text: string;
  /** The contents of each named output that has records, except for Parquet. */
  readonly outputs: Readonly<Record<string, string>>;
  readonly counters: Counters;
  readonly badRecords: readonly BadRecord[];
}

export interface BadRecord {
  readonly path: string;
  readonly offset: number;
  readonly reason: string;
  readonly record: string;
}

/** As `inlineSteps`, for a job whose functions return no promises. */
export function runInline<R, K, V, S>(job: Job<R, K, V, S>, options: InlineOptions<R>): InlineResult {
  return runToEnd(inlineSteps(job, options));
}

/** Fails with JOB_FAILED if a function of the job does, and with REQUEST_INVALID if the job cannot run. */
export function* inlineSteps<R, K, V, S>(job: Job<R, K, V, S>, options: InlineOptions<R>): TaskSteps<InlineResult> {
  const given = options.inputs?.length ?? (options.input === undefined ? 0 : 1);
  if (job.input.slice(given).some(({ paths }) => paths.length > 0)) {
    const reason = "it does not read the paths of the job's inputs; pass their contents as `input` or `inputs`";
    throw new AlthingError("REQUEST_INVALID", `Cannot run the job inline: ${reason}`);
  }
  const records: (readonly [unknown, unknown])[] = [];
  const text = new Arena();
  const keep = (key: unknown, value: unknown): void => void records.push([copyOf(key), copyOf(value)]);
  const output: OutputFormat = {
    ...job.output,
    isCopy: false, // each record passes here
    isTabbed: false,
    write(out, key, value) {
      job.output.write(out, key, value);
      keep(key, value);
    },
    ...(job.output.loadEncoder && { loadEncoder: () => observedEncoder(job.output, keep) }),
  };
  // The engine passes records on as unknown
  const run = new InlineRun({ ...job, output } as unknown as AnyJob, options);
  const target: ByteTarget = { append: (bytes) => text.append(bytes, 0, bytes.length) };
  const counters = yield* run.run(options.inputs ?? [options.input ?? []], target);
  const outputs = Object.fromEntries([...run.outputs].map(([name, written]) => [name, textIn(written)]));
  return { records, text: textIn(text), outputs, counters, badRecords: run.badRecords };
}

/** It encodes the records only to check them, because the result has no place for binary files. */
async function observedEncoder(format: OutputFormat, keep: FileEncoder["write"]): Promise<OpenEncoder> {
  const open = await format.loadEncoder?.();
  return () => {
    const encoder = open?.(() => undefined);
    return {
      write(key, value) {
        encoder?.write(key, value);
        keep(key, value);
      },
      finish: () => encoder?.finish(),
    };
  };
}

const textIn = (arena: Arena): string => fromUtf8(arena.bytes.subarray(0, arena.length));

function engineOptionsOf(given: Partial<EngineOptions>): EngineOptions {
  const options = { ...defaultEngineOptions, ...given };
  for (const name of ["memoryBytes", "blockBytes", "fanIn"] as const) {
    options[name] = given[name] ?? defaultEngineOptions[name];
    if (!(options[name] >= 0)) {
      const reason = `\`engine.${name}\` is ${options[name]}, and must be a number of at least 0`;
      throw new AlthingError("REQUEST_INVALID", `Cannot run the job inline: ${reason}`);
    }
  }
  return options;
}

class InlineRun {
  readonly #job: AnyJob;
  readonly #options: EngineOptions & OutputOptions;
  readonly #params: Readonly<Record<string, string>>;
  readonly #host: EngineHost = { runs: new MemoryRunStore(), crc32: portableCrc32 };
  readonly badRecords: BadRecord[] = [];
  readonly outputs = new Map<string, Arena>();

  constructor(job: AnyJob, { params = {}, engine = {} }: Pick<InlineOptions<unknown>, "params" | "engine">) {
    this.#job = job;
    this.#options = { ...engineOptionsOf(engine), openOutput: (name) => this.#openOutput(name) };
    this.#params = params;
  }

  *run(inputs: readonly InlineInput<unknown>[], target: ByteTarget): TaskSteps<Counters> {
    if (this.#job.reduce === undefined) return (yield* this.#map({ type: "output", target }, inputs)).counters;
    const plan = shufflePlan(this.#job);
    const partitioner = yield* this.#partitioner(plan, inputs);
    const { runs, counters } = yield* this.#map({ type: "shuffle", plan, partitioner }, inputs);
    const all = [counters];
    for (let partition = 0; partition < partitioner.count; partition++) {
      const identity = this.#identity(`reduce-${partition}`);
      const steps = reduceTask(this.#job, this.#host, plan, { runs, partition }, target, identity, this.#options);
      all.push(yield* steps);
    }
    return addCounters(all);
  }

  #openOutput(name: string): ByteTarget {
    if (this.#job.outputs[name]?.loadEncoder !== undefined) return { append: () => undefined };
    const written = this.outputs.get(name) ?? new Arena();
    this.outputs.set(name, written);
    return { append: (bytes) => written.append(bytes, 0, bytes.length) };
  }

  *#partitioner(plan: ShufflePlan, inputs: readonly InlineInput<unknown>[]): TaskSteps<Partitioner> {
    const { partition, partitions = 1, groupBy } = this.#job;
    if (partition === "hash") return hashPartitioner(partitions);
    if (typeof partition === "function") return userPartitioner(partitions, partition, groupBy);
    const sample = new KeySample(plan);
    yield* this.#map(sample.destination, inputs);
    this.badRecords.length = 0; // the real pass reports them again
    this.outputs.clear();
    return rangePartitioner(sample.bounds(partitions));
  }

  #map(destination: MapDestination, inputs: readonly InlineInput<unknown>[]): TaskSteps<MapResult> {
    const bad: ByteTarget = { append: (line) => void this.badRecords.push(JSON.parse(fromUtf8(line)) as BadRecord) };
    const task = new MapTask(this.#job, this.#host, destination, bad, this.#identity("map-0"), this.#options);
    return task.run(() => this.#read(task, inputs));
  }

  #read(task: MapTask, inputs: readonly InlineInput<unknown>[], first = 0): Promise<void> | undefined {
    for (const [index, input] of [...inputs.entries()].slice(first)) {
      if (typeof input === "string" || input instanceof Uint8Array) {
        const bytes = typeof input === "string" ? utf8(input) : input;
        const split = { input: index, path: "input", ...WHOLE_FILE };
        const columnar = this.#job.input[index]?.format.columnar;
        if (columnar !== undefined) {
          const batches = task.scan(split, columnar, sourceOfBytes(split.path, bytes));
          return settleEach(task, batches).then(() => this.#read(task, inputs, index + 1));
        }
        const reader = task.open(split, bytes.subarray(0, 0));
        reader.push(bytes);
        reader.end();
      } else task.feed(input, index);
    }
    return undefined;
  }

  #identity(taskKey: string): TaskIdentity {
    return { taskKey, attempt: taskKey, params: this.#params, sidePaths: this.#job.sideFiles };
  }
}

async function settleEach(task: MapTask, batches: AsyncIterable<number>): Promise<void> {
  for await (const _ of batches) await task.settle();
}
