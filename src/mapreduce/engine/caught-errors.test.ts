/** Engine errors that user functions catch. Disk errors are tested in `jobs/job-executor.test.ts`. */
import { expect, test } from "vitest";
import { portableCrc32 } from "../../base/crc.ts";
import { AlthingError } from "../../base/errors.ts";
import { lines } from "../formats/lines.ts";
import { identityReduce } from "../identity-reduce.ts";
import { runInline } from "../inline.ts";
import { type AnyJob, job } from "../job.ts";
import { binary, text } from "../outputs.ts";
import { defaultEngineOptions, MapOutput } from "./map-output.ts";
import { hashPartitioner } from "./partitioner.ts";
import { reduceTask } from "./reduce-task.ts";
import { MemoryRunStore } from "./run-store.ts";
import { shufflePlan } from "./shuffle-plan.ts";
import { OutputWriter } from "./task.ts";
import { runAwaiting } from "./task-steps.ts";

const crc32 = portableCrc32;
const identity = { taskKey: "t", attempt: "t", params: {}, sidePaths: {} };

/** Only the read with the given number fails. */
class FlakyRunStore extends MemoryRunStore {
  #readsLeft: number;

  constructor(failingRead: number) {
    super();
    this.#readsLeft = failingRead;
  }

  override read(file: string, offset: number, target: Uint8Array): number {
    if (--this.#readsLeft === 0) throw new Error("EIO");
    return super.read(file, offset, target);
  }
}

const ignore = (): void => undefined;
const replace = (cause: unknown): never => {
  throw new Error("replaced", { cause });
};

function attempt(action: () => void): void {
  try {
    action();
  } catch {
    // The function continues with its next record.
  }
}

test.for([
  ["a reduce", "ignores", ignore],
  ["a reduce", "replaces", replace],
  ["an async reduce", "ignores", ignore],
  ["an async reduce", "replaces", replace],
  ["a combiner", "ignores", ignore],
  ["a combiner", "replaces", replace],
] as const)("reduce/read-errors a read error fails the attempt if %s %s it", async ([where, , onError]) => {
  let caughtCount = 0;
  const total = (values: Iterable<number>): number => {
    let sum = 0;
    try {
      for (const value of values) sum += value;
    } catch (error) {
      caughtCount++;
      onError(error);
    }
    return sum;
  };
  const summing = job<string, string, number>({
    input: lines(),
    map: (line, emit) => emit(line, 1),
    reduce:
      where === "an async reduce"
        ? async (key, values, emit) => emit(key, await Promise.resolve(total(values)))
        : (key, values, emit) => emit(key, total(values)),
  }) as unknown as AnyJob;
  const plan = shufflePlan(summing);
  // The failing read is beyond the values that an async reduce prefetches.
  const host = { runs: new FlakyRunStore(50), crc32 };
  const options = { ...defaultEngineOptions, blockBytes: 500, fanIn: where === "a combiner" ? 2 : 64 };
  const runs = ["map-0", "map-1", "map-2"].flatMap((name) => {
    const output = new MapOutput(host, plan, hashPartitioner(1), name, options);
    for (let i = 0; i < 3_000; i++) output.add("a", 1);
    return output.finish();
  });
  const combining = { ...plan, combine: (values: Iterable<unknown>) => total(values as Iterable<number>) };
  const steps = reduceTask(summing, host, combining, { runs, partition: 0 }, { append: ignore }, identity, options);
  const details = { name: expect.stringMatching(/^map-/) };
  await expect(runAwaiting(steps)).rejects.toMatchObject({ code: "DATA_CORRUPT", details });
  expect(caughtCount).toBe(1);
});

test("map-output/spill-errors a failed spill is not repeated, and fails the task even if the map catches it", () => {
  let combineCount = 0;
  const catching = job<string, string, number>({
    input: lines(),
    map: (line, emit) => attempt(() => emit(line, 1)),
    combine: () => {
      combineCount++;
      throw new Error("no sum");
    },
    reduce: identityReduce,
  });
  const options = { input: "a\n".repeat(500), engine: { memoryBytes: 2_000 } };
  expect(() => runInline(catching, options)).toThrow(/^Cannot combine what the map has emitted: no sum/);
  expect(combineCount).toBe(1);
});

test("a record that the output rejects is neither written nor counted, if the map catches the error", () => {
  const catching = job<string, unknown, unknown>({
    input: lines(),
    map: (line, emit) => attempt(() => emit(Buffer.from(line), line === "b" ? 7 : Buffer.from("!"))),
    output: binary(),
  });
  const { text: written, records, counters } = runInline(catching, { input: "a\nb\nc\n" });
  expect([written, records.length, counters["Records out"]]).toEqual(["a!c!", 2, 2]);
});

test("OutputWriter.write() drops the key of a record whose value is rejected", () => {
  const written: number[] = [];
  const writer = new OutputWriter(binary(), { append: (bytes) => void written.push(...bytes) });
  writer.write(Uint8Array.of(1), Uint8Array.of(2));
  expect(() => writer.write(Uint8Array.of(3), 4)).toThrow("Cannot write a number as bytes");
  writer.finish();
  expect(written).toEqual([1, 2]);
});

test("OutputWriter does not repeat a failed append, which may have written some bytes", () => {
  const failure = new AlthingError("DISK_FULL", "Cannot store the output of a task: the disk is full");
  let appendCount = 0;
  const append = (): void => {
    if (++appendCount === 1) throw failure;
  };
  const writer = new OutputWriter(text(), { append });
  expect(() => writer.write("a".repeat(300_000), 1)).toThrow(failure);
  expect(() => writer.write("b", 1)).toThrow(failure);
  expect(() => writer.finish()).toThrow(failure);
  expect(appendCount).toBe(1);
});
