/**
 * The schemas of the rows of jobs (`job-rows.ts`). Submitters and tasks supply their contents, so they are input.
 *
 * job-rows/invalid-row. An invalid row fails at most its own job. A row that belongs to no job is removed.
 * job-rows/safe-paths. A job's id is part of paths on each node, and its staging directory is removed at its end. So
 *     the id is a plain name, and the directory must be named after it.
 */
import * as v from "valibot";
import { AlthingError } from "../../base/errors.ts";
import { PARTITIONS_MAX } from "../job.ts";
import { tableModes } from "../output-sink.ts";

/** Far above what is submitted or configured. These numbers decide the sizes of arrays. */
const STAGES_MAX = 10_000;
const SLOTS_MAX = 1_024;

type Setting = "memoryMb" | "maxAttempts" | "taskTimeoutMs" | "priority";

/** The ranges of the whole-number options of `run()`. Stored jobs must be within them too. */
export const settingRanges: Readonly<Record<Setting, readonly [min: number, max: number]>> = {
  memoryMb: [64, 65_536],
  maxAttempts: [1, 1_000],
  // Tasks on nodes report progress once a second, so a shorter timeout would kill all of them.
  taskTimeoutMs: [1_000, Number.MAX_SAFE_INTEGER],
  priority: [1, 100],
};

const text = v.string();
const flag = v.boolean();
const number = v.pipe(v.number(), v.finite());
const amount = v.pipe(number, v.minValue(0));
const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
const within = ([min, max]: readonly [number, number]) => v.pipe(count, v.minValue(min), v.maxValue(max));
const stage = within([0, STAGES_MAX]);
const partitions = within([1, PARTITIONS_MAX]);
const bytes = v.instance(Uint8Array);
const strings = v.array(text);
/** JSON turns NaN and a sum that has overflowed into null. */
const measure = v.nullable(v.number());
/** `v.record` does not check the values of these keys, which are valid names of counters, outputs and files. */
const SKIPPED_KEYS = ["__proto__", "prototype", "constructor"];
const record = (value: v.GenericSchema) =>
  v.pipe(
    v.unknown(),
    v.check((given) =>
      Object.entries(given ?? {}).every(([key, one]) => !SKIPPED_KEYS.includes(key) || v.is(value, one)),
    ),
    v.record(text, value),
  );
const counters = record(measure);
const id = v.pipe(text, v.regex(/^[\w-]{1,64}$/));
const storageType = v.picklist(["local", "cluster", "keyspace", "s3"]);
const location = v.object({ type: storageType, path: text });
const file = v.object({ path: text, size: amount, version: text });
const phase = v.object({ done: amount, total: amount, fraction: measure });

const description = v.object({
  name: text,
  inputs: v.array(v.object({ paths: strings, canSplit: flag })),
  hasReduce: flag,
  isSorted: flag,
  partitions: v.optional(partitions),
  suffix: text,
  outputs: record(text),
  badRecordsMax: v.nullable(amount),
  ifCounted: v.optional(text),
  sideFiles: record(v.object({ type: storageType, file })),
});

const lost = v.variant("type", [
  v.object({ type: v.literal("attempt"), attempt: text }),
  v.object({ type: v.literal("node"), node: text }),
]);
const output = v.object({ runs: v.array(v.object({ file: text, name: text })), stored: strings, files: strings });
const progress = v.object({
  type: v.literal("progress"),
  attempt: text,
  fraction: measure,
  records: measure,
  bytes: measure,
});
const message = v.variant("type", [
  v.object({ type: v.literal("aligned"), starts: v.array(v.nullable(v.object({ start: number }))) }),
  v.object({ type: v.literal("sampled"), bounds: v.pipe(v.array(bytes), v.maxLength(PARTITIONS_MAX)) }),
  progress,
  v.object({ type: v.literal("done"), attempt: text, output, counters }),
  v.object({
    type: v.literal("failed"),
    attempt: v.optional(text),
    reason: text,
    isFinal: flag,
    lost: v.optional(lost),
  }),
  v.object({ type: v.literal("lost"), reason: text }),
]);
const outcome = v.variant("type", [
  v.object({ type: v.literal("done"), counters }),
  v.object({ type: v.literal("failed"), reason: text }),
  v.object({ type: v.literal("cancelled") }),
]);

export type KeyKind = "open" | "ended" | "upload" | "plan" | "log" | "executor" | "assignment" | "progress" | "report";
/** A `chunk` is one row of a plan. */
export type ValueKind =
  Exclude<KeyKind, "open" | "ended" | "executor"> | "job" | "state" | "summary" | "worker" | "chunk" | "line" | "task";

const values: Readonly<Record<ValueKind, v.GenericSchema>> = {
  job: v.object({
    id,
    name: text,
    createdMs: number,
    stages: v.pipe(v.array(description), v.minLength(1), v.maxLength(STAGES_MAX)),
    inputs: v.array(v.array(v.nullable(v.array(location)))),
    output: location,
    rows: v.nullable(text),
    pointer: v.optional(text),
    sink: v.optional(
      v.variant("type", [
        v.object({ type: v.literal("keyspace"), path: text, mode: v.picklist(tableModes) }),
        v.object({ type: v.literal("s3"), path: text }),
      ]),
    ),
    staging: text,
    programHash: text,
    params: record(text),
    partitions: v.nullable(partitions),
    splitBytes: v.optional(v.pipe(number, v.minValue(1))),
    memoryMb: within(settingRanges.memoryMb),
    maxAttempts: within(settingRanges.maxAttempts),
    taskTimeoutMs: within(settingRanges.taskTimeoutMs),
    priority: within(settingRanges.priority),
    compress: flag,
    queue: v.optional(id),
    network: v.optional(flag),
    submitter: v.optional(text),
    delegation: v.optional(text),
    submitterId: v.optional(text),
  }),
  state: v.object({
    status: v.picklist(["running", "done", "failed", "cancelled"]),
    owner: text,
    epoch: count,
    crashes: v.optional(count),
    reason: v.nullable(text),
    counters,
    endedMs: v.nullable(number),
  }),
  summary: v.object({
    ...{ stage, inputBytes: amount, map: phase, reduce: phase },
    ...{ bytes: measure, records: measure, executors: count, needed: count },
  }),
  plan: v.object({
    splits: v.array(
      v.array(v.object({ input: count, type: storageType, file, start: amount, end: v.nullish(number) })),
    ),
    partitioning: v.optional(
      v.variant("type", [
        v.object({ type: v.literal("job"), count: partitions }),
        v.object({ type: v.literal("ranges"), bounds: v.pipe(v.array(bytes), v.maxLength(PARTITIONS_MAX)) }),
      ]),
    ),
    nodes: v.array(strings),
    inputBytes: amount,
  }),
  chunk: text,
  log: v.variant("type", [
    v.object({ type: v.literal("master"), epoch: count }),
    v.object({
      type: v.literal("winner"),
      winner: v.object({ task: text, attempt: text, node: text, output, counters }),
    }),
    v.object({ type: v.literal("revoked"), attempts: strings }),
    v.object({ type: v.literal("publishing") }),
    v.object({ type: v.literal("ended"), outcome }),
  ]),
  line: v.array(v.strictTuple([number, text])),
  assignment: v.object({ task: text, attempt: text, revision: count }),
  task: v.variant("type", [
    v.object({ type: v.picklist(["align", "sample"]), attempt: text }),
    v.object({ type: v.picklist(["map", "reduce"]), attempt: text, output: location }),
  ]),
  progress: v.strictTuple([count, progress]),
  report: v.object({ name: text, node: text, message }),
  upload: v.object({ staging: text, createdMs: number, isAbandoned: flag, user: v.optional(text) }),
  worker: v.object({ node: text, slots: v.pipe(count, v.maxValue(SLOTS_MAX)) }),
};

/** The key parts after the kind, for the kinds that are scanned. */
const keys: Readonly<Record<KeyKind, v.GenericSchema>> = {
  open: v.strictTuple([id]),
  ended: v.strictTuple([count, id]),
  upload: v.strictTuple([id]),
  plan: v.strictTuple([id, stage, count]),
  log: v.strictTuple([id, stage, count]),
  executor: v.strictTuple([id, id, text]),
  assignment: v.strictTuple([id, id, text]),
  progress: v.strictTuple([id, id, text]),
  report: v.strictTuple([id, id, count]),
};

/** Undefined: the value is valid. */
export function problemIn(kind: ValueKind, value: unknown): string | undefined {
  const [issue] = v.safeParse(values[kind], value, { abortEarly: true }).issues ?? [];
  return issue === undefined ? undefined : `${(v.getDotPath(issue) ?? "its value").slice(0, 100)} is not valid`;
}

export const isValidKey = (kind: KeyKind, parts: readonly unknown[]): boolean => v.is(keys[kind], parts);

/** job-rows/safe-paths */
export const isStagingOf = (job: string, staging: string): boolean => `/${staging}`.endsWith(`/.althing-job-${job}`);

export const invalidRow = (kind: string, reason: string): AlthingError =>
  new AlthingError(
    "DATA_CORRUPT",
    `Cannot read the "${kind}" row of a job: ${reason}; only Althing may write rows that begin with "althing job"`,
    { details: { isInvalidRow: true } },
  );

export const isInvalidRow = (error: unknown): error is AlthingError =>
  error instanceof AlthingError && error.details["isInvalidRow"] === true;

/** job-rows/invalid-row. Rows that are valid one by one may still contradict each other, and then cause any error. */
export const breaksJob = (error: unknown): boolean => isInvalidRow(error) || !(error instanceof AlthingError);
