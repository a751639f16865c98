/**
 * `identityReduce` copies records of bytes itself: with the same result as the function would have. The other reduces
 * are tested in `../inline.test.ts`.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { compareBytes } from "../../base/bytes.ts";
import { portableCrc32 } from "../../base/crc.ts";
import { runToEnd } from "../../base/slices.ts";
import { bytes, type Codec, str } from "../codecs.ts";
import { fixed } from "../formats/binary.ts";
import { identityReduce } from "../identity-reduce.ts";
import { type AnyJob, job, type Reduce } from "../job.ts";
import { binary } from "../outputs.ts";
import { defaultEngineOptions, type EngineOptions, MapOutput } from "./map-output.ts";
import { MapTask } from "./map-task.ts";
import { hashPartitioner } from "./partitioner.ts";
import { openMerge, reduceTask } from "./reduce-task.ts";
import { MemoryRunStore } from "./run-store.ts";
import { shufflePlan } from "./shuffle-plan.ts";
import type { Counters } from "./task.ts";

const identity = { taskKey: "t", attempt: "t", params: {}, sidePaths: {} };

function sorted(
  reduce: Reduce<Uint8Array, Uint8Array>,
  records: readonly Uint8Array[],
  options: EngineOptions,
): { readonly output: readonly number[]; readonly counters: Counters } {
  const sorting = job({
    input: fixed(1),
    key: bytes,
    value: bytes,
    map: (record, emit) => emit(record.subarray(0, record.length >> 1), record.subarray(record.length >> 1)),
    reduce,
    output: binary(),
  }) as unknown as AnyJob;
  const plan = shufflePlan(sorting);
  const host = { runs: new MemoryRunStore(), crc32: portableCrc32 };
  const output: number[] = [];
  const target = { append: (some: Uint8Array) => void output.push(...some) };
  const destination = { type: "shuffle", plan, partitioner: hashPartitioner(1) } as const;
  const task = new MapTask(sorting, host, destination, target, identity, options);
  task.feed(records, 0);
  const { runs } = task.finish();
  const counters = runToEnd(reduceTask(sorting, host, plan, { runs, partition: 0 }, target, identity, options));
  return { output, counters };
}

test("identityReduce copies records as the function writes them", async () => {
  const record = fc.oneof(
    fc.uint8Array({ max: 2, maxLength: 6 }),
    fc.integer({ min: 8, max: 600 }).map((length) => Uint8Array.from({ length }, (_, i) => length + i * 7)),
  );
  await fc.assert(
    fc.property(fc.array(record, { maxLength: 40 }), fc.constantFrom(1, 300, 100_000), (records, memoryBytes) => {
      const options = { ...defaultEngineOptions, memoryBytes, blockBytes: 50, fanIn: 2 };
      const expected = sorted((key, values, emit) => identityReduce(key, values, emit), records, options);
      expect(sorted(identityReduce, records, options)).toEqual(expected);
      expect(expected.counters["Records out"] ?? 0).toBe(records.length);
      const keyOf = (one: Uint8Array): Uint8Array => one.subarray(0, one.length >> 1);
      const inOrder = [...records].sort((a, b) => compareBytes(keyOf(a), keyOf(b)));
      expect(expected.output).toEqual(inOrder.flatMap((one) => [...one]));
    }),
  );
});

test("identityReduce does not copy a key or value whose codec is not plain bytes", () => {
  for (const [key, value] of [
    [str, bytes],
    [bytes, str],
  ] as const) {
    const of = (codec: Codec<string> | Codec<Uint8Array>): unknown => (codec === str ? "é" : Uint8Array.of(1));
    const copying = job<unknown, unknown, unknown>({
      input: fixed(1),
      key,
      value,
      map: (_, emit) => emit(of(key), of(value)),
      reduce: identityReduce,
      output: binary(),
    });
    const plan = shufflePlan(copying);
    const host = { runs: new MemoryRunStore(), crc32: portableCrc32 };
    const target = { append: () => undefined };
    const destination = { type: "shuffle", plan, partitioner: hashPartitioner(1) } as const;
    const task = new MapTask(copying, host, destination, target, identity, defaultEngineOptions);
    task.feed([0], 0);
    const input = { runs: task.finish().runs, partition: 0 };
    const reducing = reduceTask(copying, host, plan, input, target, identity, defaultEngineOptions);
    expect(() => runToEnd(reducing)).toThrow("Cannot write a string as bytes");
  }
});

test("a second attempt of a reduce merges the same records, for any number of runs and any fan-in", () => {
  const sorting = job({ input: fixed(1), key: bytes, map: (record, emit) => emit(record, 1), reduce: identityReduce });
  const plan = shufflePlan(sorting as unknown as AnyJob);
  for (const fanIn of [2, 3]) {
    for (let count = 1; count <= 3 * fanIn ** 2 + 1; count++) {
      const options = { ...defaultEngineOptions, memoryBytes: 1_000, blockBytes: 50, fanIn };
      const host = { runs: new MemoryRunStore(), crc32: portableCrc32 };
      const runs = Array.from({ length: count }, (_, i) => {
        const output = new MapOutput(host, plan, hashPartitioner(1), `map-${i}`, options);
        output.add(Uint8Array.of(count - i), 1);
        return output.finish();
      }).flat();
      for (const attempt of ["first", "second"]) {
        const { records, close } = openMerge(host, plan, { runs, partition: 0 }, attempt, options);
        const keys: unknown[] = [];
        while (records.next()) keys.push(records.bytes[records.keyAt]);
        close();
        expect(keys).toEqual(Array.from({ length: count }, (_, i) => i + 1));
      }
    }
  }
});

test("a sort of strings writes the same text whether it copies its records or decodes them", () => {
  const sorting = job({
    input: fixed(1),
    value: str,
    map: (_, emit) => emit("", ""),
    reduce: identityReduce,
  }) as unknown as AnyJob;
  const plan = shufflePlan(sorting);
  const host = { runs: new MemoryRunStore(), crc32: portableCrc32 };
  const output = new MapOutput(host, plan, hashPartitioner(1), "map", defaultEngineOptions);
  const strings = ["é".repeat(200), "", "a\0", "😀", "Zoë has thirteen or more"];
  for (const key of strings) for (const value of strings) output.add(key, value);
  const input = { runs: output.finish(), partition: 0 };
  const [copied, decoded] = [true, false].map((isTabbed) => {
    let text = "";
    const target = { append: (part: Uint8Array) => void (text += Buffer.from(part).toString()) };
    const identity = { taskKey: "r", attempt: "r", params: {}, sidePaths: {} };
    const variant = { ...sorting, output: { ...sorting.output, isTabbed } };
    return { counters: runToEnd(reduceTask(variant, host, plan, input, target, identity, defaultEngineOptions)), text };
  });
  expect(copied).toEqual(decoded);
  expect(copied?.text).toContain("😀\ta\0\n");
});
