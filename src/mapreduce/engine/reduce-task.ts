/** One attempt of a reduce task: the runs of all maps in, the records of one partition out. */
import { AlthingError, isCoreError } from "../../base/errors.ts";
import { bytes as bytesCodec, str } from "../codecs.ts";
import { identityReduce } from "../identity-reduce.ts";
import { isAsync } from "../is-async.ts";
import type { AnyJob, TaskContext } from "../job.ts";
import type { OutputFormat } from "../outputs.ts";
import { slice } from "../slice.ts";
import { Arena, compareViews } from "./arena.ts";
import { reduceConcurrently } from "./async-reduce.ts";
import { GroupReader } from "./groups.ts";
import { type EngineOptions, fanInFor, writeCombined } from "./map-output.ts";
import { Merge, narrow } from "./merge.ts";
import { NamedOutputs, type OutputOptions } from "./named-outputs.ts";
import { type EngineHost, type Run, RunCursor } from "./run-file.ts";
import { mergeAll, type ShufflePlan } from "./shuffle-plan.ts";
import type { SortedRecords } from "./sorted-records.ts";
import {
  type ByteTarget,
  type Counters,
  counterNames,
  functionError,
  jsonForMessage,
  OutputWriter,
  rejectPromise,
  TaskCounters,
  type TaskIdentity,
  taskContext,
} from "./task.ts";
import { type TaskSteps, withHooks } from "./task-steps.ts";

/** Yields after this many records, so that the caller can report progress or check for messages. */
const RECORDS_PER_STEP = 20_000;

export interface ReduceInput {
  /** In the order of the map tasks, so that each attempt sees the same order. */
  readonly runs: readonly Run[];
  readonly partition: number;
}

/** Runs one attempt over the maps' runs, without modifying them. */
export function* reduceTask(
  job: AnyJob,
  host: EngineHost,
  plan: ShufflePlan,
  input: ReduceInput,
  target: ByteTarget,
  identity: TaskIdentity,
  options: EngineOptions & OutputOptions,
): TaskSteps<Counters> {
  const merge = openMerge(host, plan, input, identity.attempt, options);
  const counters = yield* reduceRecords(job, plan, merge.records, target, identity, options);
  merge.close();
  return counters;
}

/** Returns the sorted records of one partition. `close` removes the merge's temporary files. */
export function openMerge(
  host: EngineHost,
  plan: ShufflePlan,
  { runs, partition }: ReduceInput,
  name: string,
  options: EngineOptions,
): { readonly records: SortedRecords; readonly close: () => void } {
  const ours = runs.filter((run) => run.parts.some((part) => part.partition === partition));
  const fanIn = fanInFor(ours, options);
  const narrowed = narrow(host, ours, {
    fanIn,
    runsMax: fanIn,
    blockBytes: options.blockBytes,
    name,
    partition,
    isOwned: false,
    write: (records, writer) => writeCombined(records, plan, writer),
  });
  return {
    records: new Merge(narrowed.map((run) => new RunCursor(host, run, partition))),
    close: () => {
      for (const run of narrowed) if (!ours.includes(run)) host.runs.remove(run.file);
    },
  };
}

export function* reduceRecords(
  job: AnyJob,
  plan: ShufflePlan,
  records: SortedRecords,
  target: ByteTarget,
  identity: TaskIdentity,
  { heartbeat, ...outputs }: Pick<EngineOptions, "heartbeat"> & OutputOptions,
): TaskSteps<Counters> {
  const { reduce, output: format } = job;
  if (reduce === undefined)
    throw new AlthingError("REQUEST_INVALID", `Cannot reduce: the job ${job.name} has no reduce`);
  const counters = new TaskCounters();
  const named = new NamedOutputs(job, outputs);
  const initial = taskContext(identity, "reduce", counters, (name, key, value) => named.write(name, key, value));
  const output = new OutputWriter(format, target);
  const groupCount = yield* withHooks(job, initial, function* (context): TaskSteps<number> {
    if (reduce === identityReduce && canCopy(plan, format)) return yield* copyRecords(records, output, heartbeat);
    if (!isAsync(reduce)) return yield* reduceGroups(reduce, plan, records, output, context, heartbeat);
    let count = 0;
    const emit = (key: unknown, value?: unknown): void => output.write(key, value);
    yield reduceConcurrently(job, plan, records, { emit, context, heartbeat }).then((groups) => (count = groups));
    return count;
  });
  output.finish();
  named.finish(counters);
  counters.add(counterNames.groups, groupCount);
  counters.add(counterNames.recordsOut, output.recordCount);
  return counters.all;
}

/** Returns the number of groups. */
function* reduceGroups(
  reduce: NonNullable<AnyJob["reduce"]>,
  plan: ShufflePlan,
  records: SortedRecords,
  output: OutputWriter,
  context: TaskContext,
  heartbeat: EngineOptions["heartbeat"],
): TaskSteps<number> {
  const emit = (key: unknown, value?: unknown): void => output.write(key, value);
  const groups = new GroupReader(records, plan);
  let groupCount = 0;
  let reported = 0;
  for (let group = groups.next(); group !== undefined; group = groups.next()) {
    groupCount++;
    const key = group.key;
    try {
      if (plan.aggregate === undefined) {
        const call: (...args: Parameters<Exclude<typeof reduce, { readonly tag: string }>>) => unknown =
          reduce as Exclude<typeof reduce, { readonly tag: string }>; // it is no aggregate
        rejectPromise("reduce", call(key, group, emit, context));
      } else {
        const groupKey = plan.groupBy === undefined ? key : (key as readonly unknown[]).slice(0, plan.groupBy);
        output.write(groupKey, plan.aggregate.finish(mergeAll(plan.aggregate, group)));
      }
    } catch (caught) {
      const error = groups.causeOf(caught);
      if (isCoreError(error)) throw error;
      throw functionError(`reduce the group ${jsonForMessage(key)}`, error);
    }
    heartbeat?.();
    if (groups.recordCount - reported >= RECORDS_PER_STEP) {
      reported = groups.recordCount;
      yield;
    }
  }
  return groupCount;
}

/** Whether the output has the encoded keys and values as they are: raw bytes in a binary file, or strings in text. */
function canCopy({ key, value }: ShufflePlan, { isCopy, isTabbed }: OutputFormat): boolean {
  if (isTabbed === true) return key === str && value === str;
  return isCopy && (key === bytesCodec || key === slice) && (value === bytesCodec || value === slice);
}

/** The equivalent of `identityReduce` where `canCopy`, without an object per record. Returns the number of groups. */
function* copyRecords(
  records: SortedRecords,
  output: OutputWriter,
  heartbeat: EngineOptions["heartbeat"],
): TaskSteps<number> {
  let groupCount = 0;
  const key = new Arena(64);
  for (let count = 1; records.next(); count++) {
    const { view, keyAt, keyEnd, valueEnd } = records;
    if (count === 1 || compareViews(view, keyAt, keyEnd, key.view, 0, key.length) !== 0) {
      groupCount++;
      key.length = 0;
      key.appendWords(view, keyAt, keyEnd);
    }
    output.copy(view, keyAt, keyEnd, valueEnd);
    if (count % RECORDS_PER_STEP !== 0) continue;
    heartbeat?.();
    yield;
  }
  return groupCount;
}
