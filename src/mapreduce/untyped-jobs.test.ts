/** Jobs run without a type check. A mistake that the compiler would find must fail the job, not change its output. */
// @slow
import { describe, expect, test } from "vitest";
import { collect, count, distinct, first, max, mean, min, sum, topK } from "./aggregates.ts";
import { bytes, desc, f64, json, str, tuple, u32 } from "./codecs.ts";
import { lines } from "./formats/lines.ts";
import { identityReduce } from "./identity-reduce.ts";
import { runInline } from "./inline.ts";
import { type Emit, type JobOptions, job, type TaskContext } from "./job.ts";
import { csv, jsonl, text } from "./outputs.ts";
import { Slice, slice } from "./slice.ts";

const emitting = (key: unknown, value: unknown) => (_: string, emit: Emit<unknown, unknown>) => emit(key, value);

function run(options: object): readonly unknown[] {
  const all = { input: lines(), map: emitting("é", 1), ...options };
  return runInline(job(all as JobOptions<string, unknown, unknown>), { input: ["a", "b"] }).records; // past the types
}

const samples = {
  string: "5",
  number: 5,
  bytes: Uint8Array.of(5),
  slice: new Slice(Uint8Array.of(53)),
  array: ["5"],
  undefined: undefined,
  null: null,
  boolean: true,
  bigint: 5n,
  object: { length: 1 },
  date: new Date(5),
};

describe.each([
  ["str", str, "string"],
  ["f64", f64, "number"],
  ["u32", u32, "number"],
  ["bytes", bytes, "bytes"],
  ["slice", slice, "slice"],
  ["tuple", tuple(str), "array"],
  ["desc", desc(f64), "number"],
] as const)("the codec %s", (_, codec, own) => {
  test.each(Object.entries(samples))("accepts only its own type: %s", (type, sample) => {
    for (const options of [
      { key: codec, map: emitting(sample, 1) },
      { value: codec, map: emitting("é", sample) },
    ]) {
      const attempt = () => run({ ...options, reduce: identityReduce });
      if (type === own) expect(attempt()).toHaveLength(2);
      else expect(attempt).toThrow(/Expected .*, but got .*: convert it/);
    }
  });
});

test.each([sum(), min(), max(), mean()])("a numeric aggregate accepts only numbers: %#", (reduce) => {
  for (const sample of Object.values(samples).filter((one) => typeof one !== "number"))
    expect(() => run({ map: emitting("é", sample), reduce })).toThrow(/number/);
});

test.each([sum, count, min, max, mean, topK, distinct, first, collect])("%o needs its parentheses", (reduce) => {
  expect(() => run({ reduce })).toThrow("an aggregate needs parentheses");
});

test.each([
  [{ map: (line: string) => [line, 1] }, "`map` returned a value"],
  [{ reduce: (_: string, values: Iterable<number>) => [...values].length }, "`reduce` returned a value"],
  [{ combine: () => undefined, reduce: identityReduce }, "Expected a number, but got undefined"],
  [{ reduce: "sum" }, "`reduce` must be a function"],
  [{ input: lines }, "`input` must be a format"],
  [{ input: ["a.txt"] }, "`input` must be a format"],
  [{ input: undefined }, "`input` must be a format"],
  [{ output: text }, "`output` must be a format"],
  [{ outputs: { errors: "errors" } }, "`output` must be a format"],
  [{ sideFiles: { ["__proto__"]: "a.txt" } }, '"__proto__" in `sideFiles` is not a valid name'],
  [{ key: "string" }, "`key` must be a codec"],
  [{ value: json }, "`value` must be a codec"],
  [{ partition: "range", reduce: sum() }, "`partition` must be"],
])("rejects %o", (options, message) => {
  expect(() => run(options)).toThrow(message);
});

test("a function with rest parameters can emit", () => {
  const map = (...args: readonly [string, Emit<string, number>]) => args[1](args[0], 1);
  expect(run({ map })).toHaveLength(2);
});

test("topK() does not return arbitrary values for what it cannot rank", () => {
  const top = (value: unknown, by?: (value: unknown) => number) => () =>
    run({ map: emitting("é", value), reduce: topK(1, by) });
  expect(top({ score: 1 })).toThrow("Cannot rank by a value of type object");
  expect(top("2026-01-31", (day) => day as number)).toThrow("Cannot rank by a value of type string");
  expect(topK<number | bigint>(2)([2 ** 53, 1, 2n ** 53n + 1n])).toEqual([2n ** 53n + 1n, 2 ** 53]);
});

test.each(["::", "§", ""])("a slice is not split at a part of the separator %j", (separator) => {
  expect(() => samples.slice.field(0, separator)).toThrow("use one ASCII character");
});

test("a part of a slice has no bytes of its neighbors", () => {
  const line = new Slice(new TextEncoder().encode("1\nab\ncdef"), 2, 4);
  const parts = [line.part(0, 5), line.part(1), line.part(5), line.part(3, 6), line.part(2, 1)];
  expect(parts.map((part) => `${part.toString()}:${part.length}`)).toEqual(["ab:2", "b:1", ":0", ":0", ":0"]);
  expect(() => line.part(-2)).toThrow("count from the start");
  expect(() => line.part(0, -1)).toThrow("count from the start");
});

test.each([str, u32, desc(str)])("a sum does not take a slice for the encoded key of another codec: %#", (key) => {
  const eachWord = (_: string, emit: Emit<Slice, number>) => samples.slice.eachWord(emit, 1);
  for (const map of [emitting(samples.slice, 1), eachWord])
    expect(() => run({ key, map, reduce: sum() })).toThrow(/Expected .*, but got an object/);
});

test("strings are not concatenated by a sum or a counter", () => {
  const options = { value: json(), map: emitting("é", "5"), combine: sum(), reduce: identityReduce };
  expect(() => run(options)).toThrow("Expected a number, but got a string");
  const map = (line: never, _: unknown, context: TaskContext) => context.count("bytes", line);
  expect(() => run({ map })).toThrow('Cannot count "bytes" by a value of type string');
});

test.each([text(), csv(), jsonl()])("the output $type does not replace the bytes of a slice", (output) => {
  const map = emitting(new Slice(Buffer.from("Müller", "latin1")), "x");
  expect(() => runInline(job({ input: lines(), map, output }), { input: ["a"] }).text).toThrow("not valid UTF-8");
});

test("the error of a reducer is reported also if its key is not UTF-8", () => {
  const reduce = (): never => {
    throw new Error("no total");
  };
  expect(() => run({ key: slice, map: emitting(new Slice(Uint8Array.of(0xfc)), 1), reduce })).toThrow("no total");
});

test.each(["Bad records", "Groups"])("a task cannot increment the engine's counter %s", (name) => {
  const map = (_: unknown, __: unknown, context: TaskContext) => context.count(name);
  expect(() => run({ map })).toThrow(`Cannot count "${name}": the engine uses this counter`);
});

test.each([Number.NaN, Number.POSITIVE_INFINITY])("a counter rejects %d, which JSON would drop from its sum", (by) => {
  const map = (_: unknown, __: unknown, context: TaskContext) => context.count("bytes", by);
  expect(() => run({ map })).toThrow(`Cannot count "bytes" by ${by}`);
});

test.each([undefined, Number.NaN, -1, Math.abs])("topK(%o) is not an empty list", (given) => {
  expect(() => run({ reduce: topK(given as never) })).toThrow("topK needs the number of values");
});
