/** A job is plain data and functions, `job({ input, map, reduce, … })`, which `run()` or `althing job run` executes. */
import { AlthingError } from "../base/errors.ts";
import { checkKnownOptions } from "../base/known-options.ts";
import type { Aggregate } from "./aggregates.ts";
import { type Codec, f64, type KeyCodec, str } from "./codecs.ts";
import type { Values } from "./engine/groups.ts";
import type { Format } from "./formats/format.ts";
import { isAsync } from "./is-async.ts";
import { type OutputFormat, text } from "./outputs.ts";

/** A set of files and their format. Without paths, the files come from the command line. */
export interface Input<R> {
  readonly format: Format<R>;
  readonly paths: readonly string[];
}

export interface TaskContext<S = unknown> {
  /** Increments a counter of the job. Failed and duplicate attempts are not counted. */
  readonly count: (counter: string, by?: number) => void;
  /** Writes a record to one of the job's `outputs`. */
  readonly write: (output: string, key: unknown, value?: unknown) => void;
  /** Returns the local path of one of the job's `sideFiles`. */
  readonly sideFile: (name: string) => string;
  /** From `--param name=value`, or `params` of `run`. */
  readonly params: Readonly<Record<string, string>>;
  /** An idempotency key for side effects: unique to the task, and the same in all its attempts. */
  readonly taskKey: string;
  readonly phase: "map" | "reduce";
  /** The result of the job's `setup` for this task. */
  readonly state: S;
}

export interface MapContext<S = unknown> extends TaskContext<S> {
  /** The file that is being read. */
  readonly path: string;
  /** The index of the job's input that the file belongs to. */
  readonly input: number;
  /** The byte offset of the record in its file. For Parquet, its row number. */
  readonly offset: number;
}

export type Emit<K, V> = (key: K, value: V) => void;

/** Writes an output record. */
export type EmitOutput = (key: unknown, value?: unknown) => void;

export type Combine<K, V> = ((values: Iterable<V>, key: K) => V) | Aggregate<V, V>;

export type ReduceFunction<K, V, S = unknown> = (
  key: K,
  values: Values<V, K>,
  emit: EmitOutput,
  context: TaskContext<S>,
) => unknown;

export type Reduce<K, V, S = unknown> = ReduceFunction<K, V, S> | Aggregate<V, unknown>;

export interface JobOptions<R, K, V, S = unknown> {
  /** Shown in messages and on the progress line. */
  readonly name?: string;
  readonly input: Input<R> | readonly Input<R>[];
  /** The codec for keys. Default `str`. */
  readonly key?: KeyCodec<K>;
  /** The codec for values. Default `f64`. */
  readonly value?: Codec<V>;
  /** For a secondary sort: tuple keys with the same first `groupBy` elements form a group, sorted by the rest. */
  readonly groupBy?: number;
  /** Called at the start of each map and reduce task. Its result, or that of its promise, is `context.state`. */
  setup?(context: TaskContext): S | PromiseLike<S>;
  /** Called at the end of each task, also after a failure. A promise is awaited. */
  teardown?(context: TaskContext<NoInfer<S>>): unknown;
  /** The maximum number of concurrent calls of an async `map` or `reduce` in each task, up to 1,000. Default 16. */
  readonly concurrency?: number;
  /** Called for each input record. It may be an `async` function. */
  map(record: R, emit: Emit<K, V>, context: MapContext<NoInfer<S>>): unknown;
  /** Merges values with the same key before the shuffle. An aggregate in `reduce` combines automatically. */
  readonly combine?: Combine<NoInfer<K>, NoInfer<V>>;
  /** Called for each group. It may be an `async` function. Without it, the job is map-only. */
  readonly reduce?: Reduce<NoInfer<K>, V, NoInfer<S>>;
  /**
   * `hash` (the default) distributes keys evenly. `sorted` gives a total order across the output files. A function
   * returns a partition from 0 to count − 1; with `groupBy` it receives the elements that identify the group.
   */
  readonly partition?: "hash" | "sorted" | ((key: K, count: number) => number);
  /** The number of reduce tasks and output files, at most 10,000. By default it depends on the input size. */
  readonly partitions?: number;
  /** `text()` by default: key, TAB, value. */
  readonly output?: OutputFormat;
  /** Additional outputs for `context.write`. Each is a subdirectory of the main output. */
  readonly outputs?: Readonly<Record<string, OutputFormat>>;
  /** Paths of files that are distributed to every task, by name. Open them through `context.sideFile`. */
  readonly sideFiles?: Readonly<Record<string, string>>;
  /** The number of records that may fail. They are saved with their errors in the directory `_bad`. Default 0. */
  readonly badRecords?: { readonly max: number };
}

export interface Job<R = unknown, K = unknown, V = unknown, S = unknown> extends JobOptions<R, K, V, S> {
  readonly type: "job";
  /** Set by `iterate`: the stage is skipped unless the previous one has incremented this counter. */
  readonly ifCounted?: string;
  readonly name: string;
  readonly input: readonly Input<R>[];
  readonly key: KeyCodec<K>;
  readonly value: Codec<V>;
  readonly partition: "hash" | "sorted" | ((key: K, count: number) => number);
  readonly output: OutputFormat;
  readonly outputs: Readonly<Record<string, OutputFormat>>;
  readonly sideFiles: Readonly<Record<string, string>>;
  readonly badRecords: { readonly max: number };
}

/** For the engine, which treats records, keys and values as opaque. */
export type AnyJob = Job;

export const PARTITIONS_MAX = 10_000;
const CONCURRENCY_MAX = 1_000;

const known: ReadonlySet<string> = new Set<keyof JobOptions<unknown, unknown, unknown>>([
  "name",
  "input",
  "key",
  "value",
  "groupBy",
  "setup",
  "teardown",
  "concurrency",
  "map",
  "combine",
  "reduce",
  "partition",
  "partitions",
  "output",
  "outputs",
  "sideFiles",
  "badRecords",
]);

/**
 * Defines a job. Fails with REQUEST_INVALID if options are wrong or do not fit together.
 *
 * ```ts
 * export default job({
 *   input: lines(),
 *   map(line, emit) { for (const word of words(line)) emit(word, 1) },
 *   reduce: sum(),
 * });
 * ```
 */
export function job<R, K = string, V = number, S = unknown>(options: JobOptions<R, K, V, S>): Job<R, K, V, S> {
  const {
    input,
    name = "job",
    groupBy,
    partitions,
    badRecords = { max: 0 },
    combine,
    reduce,
    partition = "hash",
    outputs = {},
    sideFiles = {},
  } = options;
  // The defaults of the types are those of the codecs: K is string, and V is number, if there is none.
  const key = options.key ?? (str as unknown as KeyCodec<K>);
  const value = options.value ?? (f64 as unknown as Codec<V>);
  const unknown = Object.keys(options).find((option) => !known.has(option));
  if (unknown !== undefined) throw invalid(`there is no option "${unknown}"`);
  if (typeof options.map !== "function") throw invalid("`map` must be a function");
  checkFunctions(options);
  const inputs = [input].flat();
  if (inputs.length === 0) throw invalid("it has no input");
  const output = options.output ?? text();
  for (const one of inputs) checkPart("input", one, "format", 'a format, such as `lines()` or `csv("data.csv")`');
  if (isAsync(Reflect.get(options, "map")) && inputs.some(({ format }) => format.reusesRecord === true))
    throw invalid("an async `map` cannot read `byteCsv()`, whose row is overwritten by the next one; use `csv()`");
  for (const one of [output, ...Object.values(outputs)])
    checkPart("output", one, "write", "a format, such as `text()`");
  checkPart("key", key, "write", "a codec, such as `str` or `tuple(str, u32)`");
  checkPart("value", value, "write", "a codec, such as `f64` or `json()`");
  if (partition !== "hash" && partition !== "sorted" && typeof partition !== "function")
    throw invalid('`partition` must be "hash", "sorted" or a function');
  if (groupBy !== undefined) {
    const elements = key.elements?.length ?? 0;
    if (!Number.isInteger(groupBy) || groupBy < 1 || groupBy > elements) {
      throw invalid(`\`groupBy\` is ${groupBy}, and the key has ${elements} elements. Use \`key: tuple(…)\``);
    }
  }
  if (partitions !== undefined && !(Number.isInteger(partitions) && partitions >= 1 && partitions <= PARTITIONS_MAX)) {
    throw invalid(`\`partitions\` must be an integer from 1 to ${PARTITIONS_MAX}, and is ${partitions}`);
  }
  for (const [named, { path }] of Object.entries(outputs)) {
    if (!/^[a-zA-Z][\w-]{0,99}$/.test(named))
      throw invalid(`"${named}" in \`outputs\` is not a valid directory name: use letters, digits and "-"`);
    if (path !== undefined)
      throw invalid(`"${named}" in \`outputs\` has a path, but belongs in the directory of \`output\``);
  }
  // The name would be lost wherever the files are copied into another object.
  if (Object.hasOwn(sideFiles, "__proto__")) throw invalid('"__proto__" in `sideFiles` is not a valid name');
  checkKnownOptions("define the job: badRecords", badRecords, ["max"]);
  if (!(badRecords.max >= 0)) throw invalid("`badRecords.max` must be a number of at least 0");
  if (
    reduce === undefined &&
    (combine !== undefined || groupBy !== undefined || partition !== "hash" || partitions !== undefined)
  ) {
    throw invalid("`combine`, `groupBy`, `partition` and `partitions` need a `reduce`");
  }
  return Object.freeze({
    ...options,
    type: "job" as const,
    name,
    input: inputs,
    key,
    value,
    partition,
    map: rejectingResult("map", Reflect.get(options, "map"), 2),
    ...(reduce === undefined || "tag" in reduce ? {} : { reduce: rejectingResult("reduce", reduce, 3) }),
    output,
    outputs,
    sideFiles,
    badRecords: { max: Math.min(badRecords.max, Number.MAX_SAFE_INTEGER) }, // the nodes get it as JSON
  });
}

function checkFunctions(options: Pick<JobOptions<unknown, unknown, unknown>, "concurrency">): void {
  for (const option of ["setup", "teardown", "map", "combine", "reduce", "partition"] as const) {
    const given: unknown = Reflect.get(options, option);
    const aggregate = option === "combine" || option === "reduce" ? " or an aggregate, such as `sum()`" : "";
    if (given !== undefined && typeof given !== "function" && option !== "partition")
      throw invalid(`\`${option}\` must be a function${aggregate}`);
    if (Object.prototype.toString.call(given).includes("Generator"))
      throw invalid(`\`${option}\` must be a plain function, without \`*\`: it is done when it returns`);
    if ((option === "combine" || option === "partition") && isAsync(given))
      throw invalid(`\`${option}\` cannot be async, because it runs during the sort`);
  }
  const { concurrency } = options;
  if (concurrency === undefined) return;
  if (!(Number.isInteger(concurrency) && concurrency >= 1 && concurrency <= CONCURRENCY_MAX))
    throw invalid(`\`concurrency\` must be an integer from 1 to ${CONCURRENCY_MAX}, and is ${concurrency}`);
  if (!["map", "reduce"].some((option) => isAsync(Reflect.get(options, option))))
    throw invalid("`concurrency` needs an async `map` or `reduce`");
}

/** Catches a path in place of a format, and missing parentheses as in `input: lines`. */
function checkPart(option: string, part: unknown, member: string, expected: string): void {
  if (typeof part !== "object" || part === null || !(member in part))
    throw invalid(`\`${option}\` must be ${expected}`);
}

/**
 * A function that returns its result instead of taking `emit`, as reducers do in CouchDB and Spark, would leave an
 * empty output. So would `reduce: sum`. Functions that declare `emit`, their last of `parameters`, are not wrapped.
 */
function rejectingResult<Args extends readonly unknown[]>(
  option: string,
  call: (...args: Args) => unknown,
  parameters: number,
): (...args: Args) => unknown {
  if (call.length >= parameters) return call;
  const check = (result: unknown): unknown => {
    if (result === undefined || result instanceof Promise) return result; // the task reports a promise
    throw new TypeError(
      typeof result === "function"
        ? `\`${option}\` returned a function: an aggregate needs parentheses, as in \`sum()\``
        : `\`${option}\` returned a value, which would be lost: pass it to \`emit\`, parameter ${parameters} of \`${option}\``,
    );
  };
  if (isAsync(call))
    return async function (this: unknown, ...args) {
      return check(await Reflect.apply(call, this, args));
    };
  return function (this: unknown, ...args) {
    return check(Reflect.apply(call, this, args));
  };
}

function invalid(reason: string): AlthingError {
  return new AlthingError("REQUEST_INVALID", `Cannot define the job: ${reason}`);
}
