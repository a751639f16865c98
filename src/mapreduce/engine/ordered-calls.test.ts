/** Async functions, `setup` and `teardown`, through the inline runner. */
import { expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import { collect, count, distinct, first, sum, topK } from "../aggregates.ts";
import { bytes, json, str, tuple, u32 } from "../codecs.ts";
import { fixed } from "../formats/binary.ts";
import { byteCsv } from "../formats/byte-csv.ts";
import { jsonl } from "../formats/jsonl.ts";
import { lines } from "../formats/lines.ts";
import { type InlineOptions, type InlineResult, inlineSteps } from "../inline.ts";
import { type Job, job } from "../job.ts";
import { jsonl as jsonlOutput } from "../outputs.ts";
import { GROUP_BYTES_MAX } from "./async-reduce.ts";
import { WINDOW_FACTOR } from "./ordered-calls.ts";
import { runAwaiting } from "./task-steps.ts";

const run = <R, K, V, S>(defined: Job<R, K, V, S>, options: InlineOptions<R>): Promise<InlineResult> =>
  runAwaiting(inlineSteps(defined, options));

async function pause(turns: number): Promise<void> {
  for (let i = 0; i < turns; i++) await Promise.resolve();
}

const numbers = (length: number): string => Array.from({ length }, (_, i) => `${i}\n`).join("");

test("job-async/input-order: async functions give the output of synchronous ones", async () => {
  const random = new Prng(1);
  // The group "groß" is too large to be held in memory, and has small groups on both sides.
  const keyOf = (i: number): readonly [string, number] => [i % 2 === 0 ? "groß" : `${"aé"[i % 3] ?? "z"}${i % 50}`, i];
  const common = { input: lines(), key: tuple(str, u32), value: str, groupBy: 1, outputs: { seen: jsonlOutput() } };
  const input = numbers(GROUP_BYTES_MAX / 16);
  const plain = job({
    ...common,
    map(line, emit, context) {
      emit(keyOf(Number(line)), `${line}@${context.offset}`);
      context.write("seen", line, 1);
    },
    reduce([group], values, emit, context) {
      for (const value of values) emit(values.key, value);
      context.write("seen", group, 2);
    },
  });
  const waiting = job({
    ...common,
    async map(line, emit, context) {
      await pause(random.below(20));
      emit(keyOf(Number(line)), `${line}@${context.offset}`);
      context.write("seen", line, 1);
    },
    async reduce([group], values, emit, context) {
      for (const value of values) {
        await pause(random.below(5));
        emit(values.key, value);
      }
      context.write("seen", group, 2);
    },
  });
  expect(await run(waiting, { input })).toEqual(await run(plain, { input }));
});

test("job-async/bounded: `concurrency` calls run, and a slow one stops the others after a window", async () => {
  const seen = { running: 0, most: 0, started: 0, startedBehindFirst: 0 };
  const limited = job({
    input: lines(),
    concurrency: 3,
    async map(line) {
      seen.started++;
      seen.most = Math.max(seen.most, ++seen.running);
      await pause(line === "0" ? 5_000 : 20);
      if (line === "0") seen.startedBehindFirst = seen.started;
      seen.running--;
    },
  });
  await run(limited, { input: numbers(100) });
  expect(seen).toEqual({ running: 0, most: 3, started: 100, startedBehindFirst: 3 * WINDOW_FACTOR });
});

test("an async map that fails emits nothing, and bad records retain their order and offsets", async () => {
  const options = {
    input: jsonl<number>(),
    async map(number: number, emit: (key: string, value: number) => void): Promise<void> {
      emit("n", number);
      await pause(10 - number);
      if (number === 2) throw new Error("two");
    },
  };
  const input = "1\n2\n{\n3\n";
  const { text, badRecords } = await run(job({ ...options, badRecords: { max: 2 } }), { input });
  expect(text).toBe("n\t1\nn\t3\n");
  expect(badRecords.map(({ offset }) => offset)).toEqual([2, 4]);
  await expect(run(job(options), { input })).rejects.toThrow("Cannot map the record at 2 of input: two");
});

test("an async function may modify what it has emitted, and retains its record", async () => {
  const modifying = job({
    input: fixed(1),
    key: bytes,
    value: json<{ n: number }>(),
    async map(record, emit) {
      const value = { n: 1 };
      await pause(1);
      emit(record, value);
      value.n++;
    },
  });
  expect((await run(modifying, { input: "a" })).records).toEqual([[Uint8Array.of(97), { n: 1 }]]);
});

test("mistakes with async functions fail the job", async () => {
  const late = job({
    input: lines(),
    concurrency: 1,
    async map(line, emit) {
      await pause(20);
      void pause(5).then(() => emit(line, 1));
    },
  });
  await expect(run(late, { input: numbers(3) })).rejects.toThrow("after it had returned");
  const map = async (line: unknown): Promise<unknown> => await Promise.resolve(line);
  await expect(run(job({ input: lines(), map }), { input: "a" })).rejects.toThrow("`map` returned a value");
  const failing = job({
    input: lines(),
    map: (line, emit) => emit(line, 1),
    reduce: async () => await Promise.reject(new Error("no")),
  });
  await expect(run(failing, { input: "é" })).rejects.toThrow('Cannot reduce the group "é": no');
  expect(() => job({ input: byteCsv(), map })).toThrow("use `csv()`");
  expect(() => job({ input: lines(), map, concurrency: 0 })).toThrow("an integer from 1");
  expect(() => job({ input: lines(), map: () => undefined, concurrency: 2 })).toThrow("needs an async");
});

test("job-hooks/teardown-once: each task has its own state, and is torn down after its last call", async () => {
  const events: string[] = [];
  const hooked = job({
    input: lines(),
    partitions: 2,
    setup: async ({ phase }) => await Promise.resolve({ phase, calls: 0 }),
    async map(line, emit, { state }) {
      await pause(9);
      state.calls++;
      if (line === "bad") throw new Error("first");
      emit(line, 1);
    },
    partition: (key) => Number(key === "b"),
    reduce: (_key, _values, _emit, { state }) => {
      state.calls++;
    },
    async teardown({ state, count: add }) {
      await pause(9);
      add("calls", state.calls);
      events.push(`${state.phase} ${state.calls}`);
      if (state.calls === 1 && state.phase === "map") throw new Error("second");
    },
  });
  expect((await run(hooked, { input: "a\nb\nc\n" })).counters["calls"]).toBe(6);
  expect(events.splice(0)).toEqual(["map 3", "reduce 2", "reduce 1"]);
  await expect(run(hooked, { input: "bad" })).rejects.toThrow("first");
  await expect(run(hooked, { input: "a" })).rejects.toThrow("Cannot tear down the map task: second");
  expect(events.splice(0)).toEqual(["map 1", "map 1"]);
  const broken = job({ ...{ input: lines(), map: () => undefined }, setup: () => Promise.reject(new Error("no")) });
  await expect(run(broken, { input: "a" })).rejects.toThrow("Cannot set up the map task: no");
});

test("aggregates compile without type arguments", async () => {
  const input = lines();
  const scored = json<{ readonly score: number }>();
  const texts = await Promise.all([
    run(job({ input, map: (line, emit) => emit("k", Number(line)), reduce: topK(2) }), { input: numbers(4) }),
    run(job({ input, map: (line, emit) => emit("k", Number(line)), reduce: collect() }), { input: numbers(2) }),
    run(job({ input, value: str, map: (line, emit) => emit("k", line), reduce: first() }), { input: "a\nb" }),
    run(job({ input, map: (line, emit) => emit("k", line), reduce: distinct() }), { input: "a\nb" }),
    run(job({ input, map: (line, emit) => emit("k", line), reduce: count() }), { input: "a" }),
    run(
      job({
        input,
        value: scored,
        map: (line, emit) => emit("k", { score: Number(line) }),
        reduce: topK(1, ({ score }) => score),
      }),
      { input: numbers(3) },
    ),
  ]);
  const expected = ["3\t2", "0\t1", "a", "2", "1", '{"score":2}'].map((value) => `k\t${value}\n`);
  expect(texts.map(({ text }) => text)).toEqual(expected);
  // @ts-expect-error The values of `sum` are numbers.
  job({ input, map: (line, emit) => emit("k", line), reduce: sum() });
});
