/**
 * Calls an async `reduce`. The merge delivers one group at a time, so small groups are copied to memory and reduced
 * concurrently. A large group is reduced alone, and streams its values and its output as in a synchronous job.
 */
import { isCoreError } from "../../base/errors.ts";
import type { AnyJob, EmitOutput, ReduceFunction, TaskContext } from "../job.ts";
import { GroupReader, type Values } from "./groups.ts";
import { CallOutput, OrderedCalls } from "./ordered-calls.ts";
import type { ShufflePlan } from "./shuffle-plan.ts";
import type { SortedRecords } from "./sorted-records.ts";
import { functionError, jsonForMessage } from "./task.ts";

/** job-async/bounded: a group with more is not held in memory. */
export const GROUP_BYTES_MAX: number = 64 * 1024;
/** The memory of a decoded record, beyond its encoded length. */
const RECORD_OVERHEAD_BYTES = 32;

interface ReduceTarget {
  readonly emit: EmitOutput;
  readonly context: TaskContext;
  readonly heartbeat: (() => void) | undefined;
}

/** Resolves with the number of groups. */
export async function reduceConcurrently(
  job: AnyJob,
  plan: ShufflePlan,
  records: SortedRecords,
  { emit, context, heartbeat }: ReduceTarget,
): Promise<number> {
  const reduce = job.reduce as ReduceFunction<unknown, unknown>; // an aggregate is not async
  const calls = new OrderedCalls(job, heartbeat);
  const groups = new GroupReader(records, plan);
  let groupCount = 0;
  for (let group = groups.next(); group !== undefined; group = groups.next()) {
    groupCount++;
    const { key } = group;
    const failure = (error: unknown): unknown =>
      isCoreError(error) ? error : functionError(`reduce the group ${jsonForMessage(key)}`, error);
    const values = new PrefetchedValues(group, records, heartbeat);
    const call = async (target: EmitOutput, write: TaskContext["write"]): Promise<void> => {
      try {
        await reduce(key, values, target, { ...context, write });
      } catch (error) {
        throw failure(groups.causeOf(error));
      }
    };
    if (!values.isComplete) {
      await calls.drain();
      await call(emit, (name, outputKey, value) => context.write(name, outputKey, value));
      continue;
    }
    await calls.start(async () => {
      const output = new CallOutput("reduce", calls);
      await call(output.emit, output.write).finally(() => output.close());
      return () => {
        try {
          output.apply(emit, (name, outputKey, value) => context.write(name, outputKey, value));
        } catch (error) {
          throw failure(error);
        }
      };
    });
  }
  await calls.drain();
  return groupCount;
}

/** The first values of a group from memory, and the others from the merge. */
class PrefetchedValues implements Values<unknown> {
  readonly #group: Values<unknown>;
  readonly #rest: Iterator<unknown>;
  readonly #first: (readonly [key: unknown, value: unknown])[] = [];
  readonly #heartbeat: (() => void) | undefined;
  #isIterated = false;
  /** Whether the whole group is in memory, so that the merge may advance. */
  readonly isComplete: boolean = false;
  key: unknown;

  constructor(group: Values<unknown>, records: SortedRecords, heartbeat: (() => void) | undefined) {
    this.#group = group;
    this.#heartbeat = heartbeat;
    this.key = group.key;
    this.#rest = group[Symbol.iterator]();
    for (let bytes = 0; bytes < GROUP_BYTES_MAX; bytes += records.valueEnd - records.keyAt + RECORD_OVERHEAD_BYTES) {
      const next = this.#rest.next();
      this.isComplete = next.done === true;
      if (this.isComplete) break;
      this.#first.push([group.key, next.value]);
    }
  }

  /** If a function emits this object, the output rejects the group instead of writing the public fields. */
  toJSON(): unknown {
    return this.#group;
  }

  [Symbol.iterator](): Iterator<unknown> {
    if (this.#isIterated) return this.#group[Symbol.iterator](); // throws the usual error
    this.#isIterated = true;
    const values = this.#values();
    const next = (): IteratorResult<unknown> => {
      this.#heartbeat?.(); // a function that awaits for each value may take long for one group
      return values.next();
    };
    return { next }; // without `return`, like the values of a synchronous reduce
  }

  *#values(): Generator<unknown, void, undefined> {
    for (const [key, value] of this.#first) {
      this.key = key;
      yield value;
    }
    if (this.isComplete) return;
    for (let next = this.#rest.next(); next.done !== true; next = this.#rest.next()) {
      this.key = this.#group.key;
      yield next.value;
    }
  }
}
