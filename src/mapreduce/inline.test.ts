/**
 * The whole engine against a naive run in a few lines, with memory so small that everything is spilled and merged
 * several times.
 */
// @slow
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { type Aggregate, collect, count, first, mean, sum } from "./aggregates.ts";
import { desc, f64, json, str, tuple, u32 } from "./codecs.ts";
import type { EngineOptions } from "./engine/map-output.ts";
import { runAwaiting } from "./engine/task-steps.ts";
import { byteLines } from "./formats/byte-lines.ts";
import { jsonl } from "./formats/jsonl.ts";
import { lines, words } from "./formats/lines.ts";
import { inlineSteps, runInline } from "./inline.ts";
import { type Emit, job } from "./job.ts";
import { csv as csvOutput, jsonl as jsonlOutput, type OutputFormat, text } from "./outputs.ts";
import { slice } from "./slice.ts";
import { read } from "./testing/read-splits.ts";

const engine: fc.Arbitrary<EngineOptions> = fc.record({
  memoryBytes: fc.constantFrom(1, 100, 500, 1_000_000),
  blockBytes: fc.constantFrom(1, 30, 10_000),
  fanIn: fc.constantFrom(2, 3, 64),
});
const partitions = fc.integer({ min: 1, max: 5 });
const keys = fc.constantFrom(
  "",
  "a",
  "a\0",
  "a\0\0",
  "aaaa",
  "aaaab",
  "aaaaaaaaaaa",
  "aaaaaaaaaab",
  "aaaaaaaaaaaa",
  "aaaaaaaaaaab",
  "a".repeat(13),
  "a".repeat(70),
  "b",
  "ä",
  "語𝄞",
  "zz",
);
const pairs = fc.array(fc.tuple(keys, fc.integer({ min: -9, max: 9 })), { maxLength: 80 });
type Pair = readonly [string, number];

function grouped(records: readonly Pair[]): Map<string, number[]> {
  const groups = new Map<string, number[]>();
  for (const [key, value] of records) groups.set(key, [...(groups.get(key) ?? []), value]);
  return groups;
}

const bytesOf = (text: string): string => String.fromCharCode(...new TextEncoder().encode(text));
const byBytes = (a: string, b: string): number => (bytesOf(a) < bytesOf(b) ? -1 : 1);

const aggregates: readonly Aggregate<number, unknown>[] = [sum(), count(), mean(), collect()];

test.each(aggregates.map((aggregate) => [aggregate.tag, aggregate] as const))(
  "%s over random records is what a naive run gives, sorted over all partitions",
  async (_, aggregate) => {
    const jobOf = (partitionCount: number) =>
      job<Pair>({
        input: jsonl(),
        map: ([key, value], emit) => emit(key, value),
        reduce: aggregate,
        partition: "sorted",
        partitions: partitionCount,
      });
    await fc.assert(
      fc.property(pairs, engine, partitions, (input, options, partitionCount) => {
        const { records, counters } = runInline(jobOf(partitionCount), { input, engine: options });
        const groups = grouped(input);
        const expected = [...groups.keys()].sort(byBytes).map((key) => [key, aggregate(groups.get(key) ?? [])]);
        expect(records).toEqual(expected);
        expect(counters["Records in"] ?? 0).toBe(input.length);
        expect(counters["Groups"]).toBe(groups.size);
      }),
      { numRuns: 200 },
    );
  },
);

test("shuffle/stable-sort shuffle/stable-merge reduce/one-group-per-record a reduce gets the values of a key in the order of the input, and may stop early", async () => {
  const take = fc.integer({ min: 0, max: 4 });
  await fc.assert(
    fc.property(pairs, engine, partitions, take, (input, options, partitionCount, taken) => {
      const firstOnes = job<Pair>({
        input: jsonl(),
        map: ([key, value], emit) => emit(key, value),
        partitions: partitionCount,
        reduce(key, values, emit) {
          const some: number[] = [];
          if (taken > 0) {
            for (const value of values) {
              some.push(value);
              if (some.length === taken) break;
            }
          }
          emit(key, some);
        },
      });
      const { records } = runInline(firstOnes, { input, engine: options });
      const expected = [...grouped(input)].map(([key, values]) => [key, values.slice(0, taken)] as const);
      expect(new Map(records as readonly (readonly [string, number[]])[])).toEqual(new Map(expected));
      expect(records).toHaveLength(expected.length);
    }),
    { numRuns: 300 },
  );
});

test("a user's combine changes how much travels, and not the result", async () => {
  await fc.assert(
    fc.property(pairs, engine, (input, options) => {
      const jobWith = (combine: ((values: Iterable<number>, key: string) => number) | undefined) =>
        job<Pair, string, number>({
          input: jsonl(),
          value: json<number>(),
          map: ([key, value], emit) => emit(key, value),
          ...(combine === undefined ? {} : { combine }),
          reduce: (key, values, emit) => emit(key, Math.max(...values)),
        });
      const without = runInline(jobWith(undefined), { input, engine: options });
      const withCombine = runInline(
        jobWith((values, key) => {
          expect(typeof key).toBe("string");
          return Math.max(...values);
        }),
        { input, engine: options },
      );
      expect(withCombine.records).toEqual(without.records);
    }),
  );
});

test("shuffle/partition-by-group secondary sort: groupBy sorts the values of a group by the rest of the key", async () => {
  await fc.assert(
    fc.property(pairs, engine, partitions, (input, options, partitionCount) => {
      const byNumber = job({
        input: jsonl<Pair>(),
        key: tuple(str, desc(f64), u32),
        groupBy: 1,
        partitions: partitionCount,
        map: ([key, value], emit) => emit([key, value, Math.abs(value)], value),
        reduce(key, values, emit) {
          const list: number[] = [];
          for (const value of values) {
            expect(values.key).toEqual([key[0], value, Math.abs(value)]);
            list.push(value);
          }
          emit(key[0], list);
        },
      });
      const { records } = runInline(byNumber, { input, engine: options });
      const expected = [...grouped(input)].map(([key, values]) => [key, values.sort((a, b) => b - a)] as const);
      expect(new Map(records as readonly (readonly [string, number[]])[])).toEqual(new Map(expected));
      expect(records).toHaveLength(expected.length);
    }),
    { numRuns: 300 },
  );
});

test("an aggregate over a secondary sort gets the values in order, and is written with the key of the group", () => {
  const newest = job({
    input: lines(),
    key: tuple(str, desc(u32)),
    value: str,
    groupBy: 1,
    map(line, emit) {
      const [user = "", time = "", page = ""] = line.split(" ");
      emit([user, Number(time)], page);
    },
    reduce: first<string>(),
  });
  expect(runInline(newest, { input: "ann 1 /a\nbob 5 /b\nann 3 /c\n" }).text).toBe("ann\t/c\nbob\t/b\n");
});

test("word count, from text to text", () => {
  const wordCount = job({
    input: lines(),
    map(line, emit, context) {
      context.count("lines");
      for (const word of words(line)) emit(word, 1);
    },
    reduce: sum(),
  });
  const { text, counters } = runInline(wordCount, { input: "to be or\nnot to be\n" });
  expect(text).toBe("be\t2\nnot\t1\nor\t1\nto\t2\n");
  expect(counters).toMatchObject({ lines: 2, "Records in": 2, "Records emitted": 6, Groups: 4, "Records out": 4 });
});

test("a counter may have the name of a property of Object", () => {
  const counting = job({
    input: lines(),
    map(line, emit, context) {
      context.count(line);
      emit(line, 1);
    },
    reduce: sum(),
  });
  const { counters } = runInline(counting, { input: "constructor\n__proto__\n" });
  expect(Object.entries(counters)).toEqual(
    expect.arrayContaining([
      ["constructor", 1],
      ["__proto__", 1],
    ]),
  );
});

test("an empty key is counted, also for the line in which words() forgets the strings that it has kept", () => {
  const lineCount = job({
    input: lines(),
    map(line, emit) {
      if (words(line).length > 0) emit("", 1);
    },
    reduce: sum(),
  });
  // Together more different words than words() keeps.
  const line = (number: number): string => Array.from({ length: 6_000 }, (_, i) => `${number}x${i}`).join(" ");
  const input = Array.from({ length: 50 }, (_, number) => `${line(number)}\n`).join("");
  expect(runInline(lineCount, { input }).text).toBe("\t50\n");
});

test("slices count the same words as strings, and can be turned into them", async () => {
  const byBytes = job({
    input: byteLines(),
    key: slice,
    map: (line, emit) => line.eachWord((word) => emit(word, 1)),
    reduce: sum(),
    partition: "sorted",
  });
  const atOnce = job({
    input: byteLines(),
    key: slice,
    map(line, emit) {
      if (line.length % 3 === 0) line.eachWord((word) => emit(word, 1));
      else line.eachWord(emit, 1);
    },
    reduce: sum(),
    partition: "sorted",
  });
  const byStrings = job({
    input: lines(),
    map(line, emit) {
      for (const word of words(line)) emit(word, 1);
    },
    reduce: sum(),
    partition: "sorted",
  });
  await fc.assert(
    fc.property(
      fc.string({
        unit: fc.constantFrom("a", "b", "Z", "_", "7", "ß", "語", " ", "-", "\n", "long".repeat(200), "b ".repeat(300)),
        maxLength: 200,
      }),
      engine,
      (input, options) => {
        const { text } = runInline(byBytes, { input, engine: options });
        expect(text).toBe(runInline(byStrings, { input }).text);
        expect(text).toBe(runInline(atOnce, { input, engine: options }).text);
      },
    ),
  );
  const fields = job({ input: byteLines(), map: (line, emit) => emit(line.field(1).toString(), line.field(9).length) });
  expect(runInline(fields, { input: "a\tb\tc\r\n\td\n" }).text).toBe("b\t0\nd\t0\n");
});

test("map/bad-record-emits-nothing with badRecords a map may emit the same object again and again", () => {
  const counted = (max: number) =>
    job({
      input: byteLines(),
      key: slice,
      badRecords: { max },
      map(line, emit) {
        if (line.length === 1) throw new Error("too short");
        line.eachWord((word) => emit(word, 1));
      },
      reduce: sum(),
      output: jsonlOutput(),
    });
  const { text: written, badRecords } = runInline(counted(1), { input: "to be or\nx\nnot to be\n" });
  const counts = { be: 2, not: 1, or: 1, to: 2 };
  expect(written).toBe(
    Object.entries(counts)
      .map(([key, value]) => `${JSON.stringify({ key, value })}\n`)
      .join(""),
  );
  expect(badRecords).toMatchObject([{ record: "x" }]);
  const pair: [string, number] = ["", 0];
  const reused = job({
    input: lines(),
    key: tuple(str, u32),
    badRecords: { max: 1 },
    map(line, emit) {
      for (const word of words(line)) {
        pair[0] = word;
        emit(pair, 1);
      }
    },
    reduce: sum(),
  });
  expect(runInline(reused, { input: "a b" }).text).toBe("a\t0\t1\nb\t0\t1\n");
});

test("number-table/one-record-per-key two keys with the same hash stay two, also if a function chooses the partition", () => {
  const counted = job({
    input: lines(),
    map: (line, emit) => emit(line, 1),
    partition: () => 0,
    reduce: sum(),
  });
  // Both have the same FNV-1a of 32 bits, and the same length.
  expect(runInline(counted, { input: "declinate\nmacallums\n" }).text).toBe("declinate\t1\nmacallums\t1\n");
});

test("without a reduce the output is what the maps emit, in order", () => {
  const grep = job({ input: lines(), map: (line, emit) => line.includes("a") && emit(line, 1), output: jsonlOutput() });
  expect(runInline(grep, { input: "ba\nc\nab" }).text).toBe('{"key":"ba","value":1}\n{"key":"ab","value":1}\n');
});

test.each([0, 1])("a map may modify an object after it has emitted it, with badRecords %i", (max) => {
  const explode = job<string, null, object>({
    input: lines(),
    output: jsonlOutput(),
    badRecords: { max },
    map(line, emit) {
      const row = { item: { tag: "" }, day: new Date(0) };
      for (const tag of line) {
        row.item.tag = tag;
        emit(null, row);
        row.day.setUTCDate(2);
      }
    },
  });
  const expected = [
    { item: { tag: "a" }, day: new Date(0) },
    { item: { tag: "ä" }, day: new Date(86_400_000) },
  ];
  const result = runInline(explode, { input: ["aä"] });
  expect(result.text).toBe(expected.map((row) => `${JSON.stringify(row)}\n`).join(""));
  expect(result.records).toEqual(expected.map((row) => [null, row]));
});

test("map/bad-record-emits-nothing a map that throws ends the job, or leaves nothing of its record but a bad record", () => {
  const parse = (max: number) =>
    job({
      input: lines(),
      badRecords: { max },
      map(line, emit) {
        emit("seen", 1);
        if (line === "x") throw new Error("no number");
        emit("sum", Number(line));
      },
      reduce: sum(),
    });
  expect(() => runInline(parse(0), { input: "1\nx\n2\n" })).toThrow(
    /^Cannot map the record at 2 of input: no number \(.*inline\.test\.ts\?vitest=\d+:\d+:\d+\)\. The record is "x"\. With `badRecords/,
  );
  const { text, badRecords, counters } = runInline(parse(1), { input: "1\nx\n2\n" });
  expect(text).toBe("seen\t2\nsum\t3\n");
  expect(badRecords).toEqual([{ path: "input", offset: 2, reason: expect.stringMatching(/^no number/), record: "x" }]);
  expect(counters).toMatchObject({ "Records in": 3, "Bad records": 1 });
  expect(() => runInline(parse(1), { input: "x\nx\n" })).toThrow(/record at 2/);
});

test("the limit on counters does not reject the engine's own", () => {
  const counting = (names: number) =>
    job({
      input: lines(),
      map(_line, _emit, { count }) {
        for (let i = 0; i < names; i++) count(`c${i}`);
      },
    });
  expect(runInline(counting(1_000), { input: "a\n" }).counters).toMatchObject({ c999: 1, "Records in": 1 });
  expect(() => runInline(counting(1_001), { input: "a\n" })).toThrow(/^Cannot map the record .* Cannot count "c1000"/);
});

test("a job whose options do not fit is rejected", () => {
  const map = (): void => undefined;
  const input = lines();
  expect(() => job({ input, map, reduces: 1 } as never)).toThrow('there is no option "reduces"');
  expect(() => job({ input, map, groupBy: 1, reduce: sum() })).toThrow("the key has 0 elements");
  expect(() => job({ input, map, partitions: 2 })).toThrow("need a `reduce`");
  expect(() => job({ input, map, reduce: sum(), partitions: 0 })).toThrow("from 1 to 10000");
  const counted = job({ input, map, combine: count() as never, reduce: sum() });
  expect(() => runInline(counted, { input: "a" })).toThrow("Cannot combine with count()");
  const combined = job({ input, map: (line, emit) => emit(line, 1), combine: () => 1, reduce: count() });
  expect(() => runInline(combined, { input: "a" })).toThrow("Cannot use another combiner: the aggregate count()");
  const astray = job({ input, map: (line, emit) => emit(line, 1), reduce: sum(), partitions: 2, partition: () => 2 });
  expect(() => runInline(astray, { input: "a" })).toThrow("Cannot send a record to partition 2");
});

test("the values of a group are read once, and not after the group", () => {
  let kept: Iterable<number> = [];
  const twice = job({
    input: lines(),
    map: (line, emit) => emit(line, 1),
    reduce(_key, values) {
      kept = values;
      for (const _ of values);
      for (const _ of values);
    },
  });
  expect(() => runInline(twice, { input: "a\nb" })).toThrow(/Cannot reduce the group "a": .*twice/);
  expect(() => [...kept]).toThrow(/twice/);
});

test("map/bad-record-emits-nothing named outputs have what functions write to them, but nothing of a record that fails", () => {
  const split = job({
    input: lines(),
    outputs: { errors: jsonlOutput(), long: text() },
    badRecords: { max: 1 },
    map(line, emit, context) {
      if (line.startsWith("error")) context.write("errors", null, line);
      if (line === "error 2") throw new Error("no");
      emit(line, 1);
    },
    reduce(key, values, emit, context) {
      if (key.length > 7) context.write("long", key);
      emit(key, [...values].length);
    },
  });
  const result = runInline(split, { input: "a\nerror 1\nerror 2\nerror 13\na\n" });
  expect(result.text).toBe("a\t2\nerror 1\t1\nerror 13\t1\n");
  expect(result.outputs).toEqual({ errors: '"error 1"\n"error 13"\n', long: "error 13\n" });
  expect(result.counters).toMatchObject({ "Records out": 3, "Records out to errors": 2, "Records out to long": 1 });

  const wrong = job({ input: lines(), map: (line, _, context) => context.write("toString", line) });
  expect(() => runInline(wrong, { input: "a" })).toThrow(/"toString": the job has no such output/);
  expect(() => job({ input: lines(), outputs: { _bad: text() }, map: () => undefined })).toThrow(
    /not a valid directory name/,
  );
  const named = job({ input: lines(), map: (line, _, context) => context.count(line) });
  expect(() => runInline(named, { input: "a".repeat(201) })).toThrow(/has at most 200 characters/);
});

test("job() rejects functions that would not be awaited", () => {
  const map = (): void => undefined;
  const waiting = (async () => await Promise.resolve()) as () => void;
  expect(() => job({ input: lines(), map, combine: waiting as never, reduce: sum() })).toThrow("cannot be async");
  expect(() =>
    job({
      input: lines(),
      map,
      reduce: function* () {
        yield 1;
      },
    }),
  ).toThrow("`reduce` must be a plain function");
});

test("a function that returns a promise fails the job, also with badRecords", () => {
  const later = (): unknown => Promise.reject(new Error("late"));
  for (const max of [0, 5]) {
    const mapping = job({ input: lines(), map: later, badRecords: { max } });
    expect(() => runInline(mapping, { input: "a\n" })).toThrow("`map` returned a promise");
  }
  const reducing = job({ input: lines(), map: (line, emit) => emit(line, 1), reduce: later });
  expect(() => runInline(reducing, { input: "a\n" })).toThrow("`reduce` returned a promise");
});

test.each([
  { name: "text", output: text() },
  { name: "JSON lines", output: jsonlOutput() },
  { name: "CSV", output: csvOutput() },
  { name: "the shuffle", reduce: () => undefined },
])("a value that JSON would empty fails the job in $name", (options) => {
  const run = (value: unknown): unknown =>
    runInline(job({ ...options, input: lines(), value: json(), map: (line, emit) => emit(line, value) }), {
      input: ["é"],
    });
  expect(() => run({ empty: {}, text: "{}" })).not.toThrow();
  for (const value of [new Set([1]), { nested: [new Map([["a", 1]])] }]) {
    expect(() => run(value)).toThrow(/Cannot write a (Set|Map) as JSON/);
  }
  for (const value of [new Set([1]).values(), { words: "a".matchAll(/a/g) }, new URLSearchParams("a=1")])
    expect(() => run(value)).toThrow("Cannot write an iterable as JSON");
  expect(() => run([new ArrayBuffer(1)])).toThrow("Cannot write an ArrayBuffer as JSON");
});

test("a reduce function that emits its values without copying them to an array fails the job", async () => {
  const options = { input: lines(), map: (line: string, emit: Emit<string, number>) => emit(line, 1) };
  const jobs = [
    job({ ...options, reduce: (key, values, emit) => emit(key, values) }),
    job({ ...options, reduce: async (key, values, emit) => emit(key, await Promise.resolve({ values })) }),
  ];
  for (const one of jobs)
    await expect(runAwaiting(inlineSteps(one, { input: ["a"] }))).rejects.toThrow("Cannot write an iterable as JSON");
});

test("a large number in JSON output is read as a number, and a bigint as a bigint", () => {
  const value = [1e17, -(2 ** 53), 2 ** 53 - 1, 10n ** 17n];
  const write = job({ input: lines(), value: json(), map: (line, emit) => emit(line, value), output: jsonlOutput() });
  const written = utf8(runInline(write, { input: ["é"] }).text);
  expect(read(jsonl(), written, 999, 999).records).toEqual([{ key: "é", value }]);
});

test("a number of `jsonb` beyond the range of a double is not read as Infinity", () => {
  const digits = String(10n ** 400n);
  const { records, bad } = read(jsonl(), utf8(`[${digits}]\n[${digits}.5]\n`), 999, 999);
  expect(records).toEqual([[10n ** 400n]]);
  expect(JSON.stringify(bad)).toContain("is out of range");
});

test.each([
  [null, ["é", 1], "é,1\n"],
  [["é", 1], null, "é,1\n"],
  [[null], 1, ",1\n"],
  ["é", [null], "é,\n"],
])("CSV output has no field for a key or value that is null as a whole: %j, %j", (key, value, expected) => {
  const one = job<string, unknown, unknown>({
    input: lines(),
    map: (_, emit) => emit(key, value),
    output: csvOutput(),
  });
  expect(runInline(one, { input: ["x"] }).text).toBe(expected);
});

test.each([
  ["COPY's end-of-data marker", "\\.", '"\\."\n'],
  ["a byte order mark", "\ufeffa", '"\ufeffa"\n'],
  ["a blank line", "", '""\n'],
])("CSV output quotes a field that readers would take for %s", (_, field, expected) => {
  const one = job<string, null, unknown>({
    input: lines(),
    map: (_line, emit) => emit(null, [field]),
    output: csvOutput(),
  });
  expect(runInline(one, { input: ["x"] }).text).toBe(expected);
});

test("CSV output rejects a record that is only an object, instead of writing one field of JSON", () => {
  const run = (row: unknown, key: unknown = null): string =>
    runInline(
      job<string, unknown, unknown>({ input: lines(), map: (_, emit) => emit(key, row), output: csvOutput() }),
      {
        input: ["x"],
      },
    ).text;
  for (const row of [{ id: 1 }, Object.create(null)]) expect(() => run(row)).toThrow("emit an array of its fields");
  expect(() => run(null, { id: 1 })).toThrow("emit an array of its fields");
  expect([run([{ id: 1 }]), run(new Date(0))]).toEqual(['"{""id"":1}"\n', "1970-01-01T00:00:00.000Z\n"]);
});

test("CSV output writes null as an empty field", () => {
  const one = job({ input: lines(), value: json(), map: (line, emit) => emit(line, [null, 1]), output: csvOutput() });
  expect(runInline(one, { input: ["é"] }).text).toBe("é,,1\n");
});

test.each([
  ["text", text(), "é\t1970-01-01T00:00:00.000Z\n"],
  ["CSV", csvOutput(), "é,1970-01-01T00:00:00.000Z\n"],
  ["JSON", jsonlOutput(), '{"key":"é","value":["1970-01-01T00:00:00.000Z"]}\n'],
])("%s output writes a Date as its text, and rejects an invalid one", (_, output, expected) => {
  const run = (date: Date): string =>
    runInline(job({ input: lines(), value: json(), map: (line, emit) => emit(line, [date]), output }), {
      input: ["é"],
    }).text;
  expect(run(new Date(0))).toBe(expected);
  expect(() => run(new Date("31.12.2026"))).toThrow("Cannot write an invalid Date");
});

test.each([
  ["text", text(), 'é\t\\x00ff\t\\x\t{"raw":"\\\\x01","n":100000000000000000}\n'],
  ["CSV", csvOutput(), 'é,\\x00ff,\\x,"{""raw"":""\\\\x01"",""n"":100000000000000000}"\n'],
  ["JSON", jsonlOutput(), '{"key":"é","value":["\\\\x00ff","\\\\x",{"raw":"\\\\x01","n":100000000000000000}]}\n'],
])("%s output writes bytes in hexadecimal, as SQL does", (_, output, expected) => {
  const value = [Uint8Array.of(0, 255), new Uint8Array(), { raw: Uint8Array.of(1), n: 10n ** 17n }];
  const one = job({ input: lines(), value: json(), map: (line, emit) => emit(line, value), output });
  expect(runInline(one, { input: ["é"] }).text).toBe(expected);
});

test.each(["NaN", "Infinity", "-Infinity"])("a sum or mean with %s is not a finite number", (odd) => {
  for (const reduce of [sum(), mean()]) {
    const one = job({ input: lines(), map: (line, emit) => emit("é", Number(line)), reduce });
    expect(runInline(one, { input: ["1", odd, "2"] }).records).toEqual([["é", Number(odd)]]);
  }
});

test.each(["NaN", "Infinity", "-Infinity"])(
  "collect() keeps %s through the shuffle, and JSON output rejects it",
  (odd) => {
    const options = { input: ["1", odd, "2"], engine: { memoryBytes: 1 } };
    const run = (output: OutputFormat) =>
      runInline(
        job({ input: lines(), map: (line, emit) => emit("é", Number(line)), reduce: collect<number>(), output }),
        options,
      );
    expect(run(text()).text).toBe(`é\t1\t${odd}\t2\n`);
    expect(() => run(jsonlOutput())).toThrow(`Cannot write ${odd} as JSON`);
  },
);

test("words() counts as its regular expression does, with non-ASCII letters and separators", async () => {
  const counted = job({
    input: lines(),
    map(line, emit) {
      for (const word of words(line)) emit(word, 1);
    },
    reduce: sum(),
  });
  const letter = fc.constantFrom("a", "ü", "語", "𐐀", "e\u0301", "٣", " ", " ", "\n", "ß".repeat(900));
  const separator = fc.constantFrom("“", "。", "\u00a0", "😀", "\ufffd", "€");
  const unit = fc.oneof({ arbitrary: letter, weight: 100 }, separator);
  const property = fc.property(fc.string({ unit, maxLength: 300, size: "max" }), engine, (input, options) => {
    const found = input.match(/[\p{L}\p{N}\p{M}_]+/gu) ?? [];
    const expected = [...Map.groupBy(found, (word) => word)].map(([word, all]) => [word, all.length] as const);
    const { records } = runInline(counted, { input, engine: options });
    expect(new Map(records)).toEqual(new Map(expected));
  });
  await fc.assert(property, { seed: 1, numRuns: 200 });
});

test("with `groupBy` on all elements, a key does not join the group of a key that it begins with", () => {
  const counting = job({
    input: lines(),
    key: tuple(str, str),
    groupBy: 2,
    map: (line, emit) => emit(["a", line], 1),
    reduce: sum(),
  });
  expect(runInline(counting, { input: "x\nxy\n\nx\n" }).text).toBe("a\t\t1\na\tx\t2\na\txy\t1\n");
});

test("a limit of Infinity for bad records is not null in the JSON that the nodes get", () => {
  const { badRecords } = job({ input: lines(), map: () => undefined, badRecords: { max: Number.POSITIVE_INFINITY } });
  expect(JSON.stringify(badRecords)).toBe(`{"max":${Number.MAX_SAFE_INTEGER}}`);
});

test.each(["memoryBytes", "blockBytes", "fanIn"])("`engine.%s` may be undefined, but not NaN", (name) => {
  const counting = job({ input: lines(), map: (line, emit) => emit(line, 1), reduce: sum() });
  const textWith = (value: unknown) => runInline(counting, { input: "a\na\n", engine: { [name]: value } }).text;
  expect(textWith(undefined)).toBe("a\t2\n");
  expect(() => textWith(Number.NaN)).toThrow(`\`engine.${name}\` is NaN`);
});

test("a job with its own paths needs an input, because they are not read", () => {
  const counting = job({ input: lines("books/"), map: (line, emit: Emit<string, number>) => emit(line, 1) });
  expect(() => runInline(counting, {})).toThrow("pass their contents");
  expect(() => runInline(counting, { inputs: [] })).toThrow("pass their contents");
  expect(runInline(counting, { input: "" }).records).toEqual([]);
});
