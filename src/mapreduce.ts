/**
 * `althing/mapreduce`: batch processing of large inputs with a map and a reduce function.
 *
 * ```ts
 * import { job, lines, sum, words } from "althing/mapreduce";
 *
 * export default job({
 *   input: lines(),
 *   map(line, emit) {
 *     for (const word of words(line)) emit(word, 1);
 *   },
 *   reduce: sum(),
 * });
 * ```
 *
 * The guide is `docs/guide/mapreduce.md`.
 */
import { fileURLToPath } from "node:url";
import { AlthingError } from "./base/errors.ts";
import { checkChoice, checkKnownOptions } from "./base/known-options.ts";
import { copyOfArgument } from "./database/argument-copy.ts";
import type { JobResult, RunJobOptions } from "./jobs/job-options.ts";
import { runAwaiting } from "./mapreduce/engine/task-steps.ts";
import { type InlineOptions, type InlineResult, inlineSteps } from "./mapreduce/inline.ts";
import type { Job } from "./mapreduce/job.ts";

export { AlthingError, type ErrorCode, errors } from "./base/errors.ts";
export type { S3Access } from "./client/s3-client.ts";
export { broadcastJoin } from "./jobs/broadcast-join.ts";
export type { JobResult, JobRunEvent, RunJobOptions } from "./jobs/job-options.ts";
export {
  type ParquetBatch,
  type ParquetOptions,
  type ParquetOutputOptions,
  type ParquetType,
  parquet,
  parquetBatches,
  parquetOutput,
} from "./jobs/parquet-formats.ts";
export {
  type Aggregate,
  collect,
  count,
  distinct,
  first,
  max,
  mean,
  min,
  sum,
  topK,
} from "./mapreduce/aggregates.ts";
export { bytes, type Codec, desc, f64, json, type KeyCodec, str, tuple, u32 } from "./mapreduce/codecs.ts";
export type { Values } from "./mapreduce/engine/groups.ts";
export { byteRecords, files, fixed, type WholeFile } from "./mapreduce/formats/binary.ts";
export { type ByteCsvOptions, type ByteRow, byteCsv } from "./mapreduce/formats/byte-csv.ts";
export { byteLines } from "./mapreduce/formats/byte-lines.ts";
export { type CsvOptions, csv } from "./mapreduce/formats/csv.ts";
export { type JsonlOptions, jsonl } from "./mapreduce/formats/jsonl.ts";
export { lines, words } from "./mapreduce/formats/lines.ts";
export type { HiveOptions, TextOptions } from "./mapreduce/formats/text-options.ts";
export { identityReduce } from "./mapreduce/identity-reduce.ts";
export type { BadRecord, InlineInput, InlineOptions, InlineResult } from "./mapreduce/inline.ts";
export { type IterateOptions, iterate } from "./mapreduce/iterate.ts";
export {
  type Combine,
  type Emit,
  type EmitOutput,
  type Input,
  type Job,
  type JobOptions,
  job,
  type MapContext,
  type Reduce,
  type ReduceFunction,
  type TaskContext,
} from "./mapreduce/job.ts";
export { type JoinKey, type JoinOptions, type JoinType, join } from "./mapreduce/join.ts";
export {
  binary as binaryOutput,
  csv as csvOutput,
  jsonl as jsonlOutput,
  type OutputFormat,
  text,
} from "./mapreduce/outputs.ts";
export { type Slice, slice } from "./mapreduce/slice.ts";

const runOptions: readonly (keyof RunJobOptions)[] = [
  "input",
  "output",
  "mode",
  "pointer",
  "endpoints",
  "profile",
  "ca",
  "cert",
  "key",
  "token",
  "accessKey",
  "s3",
  "sendKey",
  "fresh",
  "clusterOptional",
  "params",
  "partitions",
  "splitMb",
  "executors",
  "memoryMb",
  "maxAttempts",
  "taskTimeoutMs",
  "where",
  "engine",
  "master",
  "sparkConf",
  "queue",
  "network",
  "priority",
  "compress",
  "detach",
  "signal",
  "timeoutMs",
  "onEvent",
];

/**
 * Runs a job in memory in the calling process, for tests and debugging. Fails with `AlthingError` JOB_FAILED if one of
 * its functions throws, or REQUEST_INVALID if the job is invalid.
 */
export async function run<R, K, V, S>(
  job: Job<R, K, V, S>,
  options: InlineOptions<R> & { readonly inline: true },
): Promise<InlineResult>;
/**
 * Runs the job that a file exports, like `althing job run`. Fails with `AlthingError` JOB_FAILED, REQUEST_INVALID,
 * NOT_FOUND for a missing input, ALREADY_EXISTS for an existing output, ABORTED or TIMEOUT. A failed job has no output,
 * unless it fails with OUTCOME_UNKNOWN. Relative paths refer to the working directory at the time of the call.
 */
export async function run(file: string | URL, options?: RunJobOptions): Promise<JobResult>;
export async function run<R, K, V, S>(
  what: Job<R, K, V, S> | string | URL,
  options: (InlineOptions<R> & { readonly inline: true }) | RunJobOptions = {},
): Promise<InlineResult | JobResult> {
  if (typeof what === "string" || what instanceof URL) {
    checkKnownOptions("run the job", options, runOptions);
    checkChoice("run the job", "where", Reflect.get(options, "where"), ["auto", "here", "nodes"]);
    // Before the first `await`, during which the application may change them.
    const own = { ...copyOfArgument(options as RunJobOptions), cwd: process.cwd() };
    // Loaded late, because the file of every job imports this module.
    const { runJobFile } = await import("./jobs/run-job.ts");
    return await runJobFile(what instanceof URL ? fileURLToPath(what) : what, own);
  }
  if ("inline" in options && options.inline) {
    checkKnownOptions("run the job inline", options, ["inline", "input", "inputs", "params", "engine"]);
    checkKnownOptions("run the job inline: engine", options.engine, [
      "memoryBytes",
      "blockBytes",
      "fanIn",
      "heartbeat",
    ]);
    return await runAwaiting(inlineSteps(what, options));
  }
  throw new AlthingError(
    "REQUEST_INVALID",
    "Cannot run the job in other processes: pass run() the file that exports it, or set `inline`",
  );
}
