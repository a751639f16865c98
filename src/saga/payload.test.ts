import { once } from "node:events";
import { Worker } from "node:worker_threads";
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { crashEverywhere } from "../saga-testing.ts";
import { SagaAbort } from "./failure.ts";
import { decodePayload, encodePayload, isSamePayload, plainPayload } from "./payload.ts";
import { saga } from "./saga.ts";

const text = fc.oneof(
  fc.string({ unit: "grapheme" }),
  fc.constantFrom("$type", "value", "Date", '"$type"', "\ud800\n"),
);
const { value } = fc.letrec((tie) => ({
  value: fc.oneof(
    { maxDepth: 4 },
    fc.oneof(
      text,
      fc.double().map((n) => n + 0),
      fc.boolean(),
      fc.constant(null),
      fc.bigInt(),
    ),
    fc.oneof(
      fc.date(),
      fc.uint8Array(),
      fc.uint8Array().map((bytes) => Buffer.from(bytes)),
    ),
    fc.array(fc.option(tie("value"), { nil: undefined }), { maxLength: 3 }),
    fc
      .tuple(fc.array(tie("value"), { maxLength: 2 }), fc.nat())
      .map(([rows, count]) => Object.assign(rows, { count, command: "UPDATE" })),
    fc.dictionary(text, tie("value"), { maxKeys: 3, noNullPrototype: true }),
  ),
}));

it("decodePayload() returns what encodePayload() was given, and the text is one line", async () => {
  const property = fc.property(value, (given) => {
    const stored = encodePayload(given);
    expect(stored).not.toContain("\n");
    expect(decodePayload(stored)).toStrictEqual(given);
  });
  await fc.assert(property, { seed: 1, numRuns: 1_000 });
});

it.each([
  [{ a: [new Map()] }, "an instance of Map (at a.0)"],
  [{ at: new Date(0), f: () => 1 }, "a function (at f)"],
  [[new Date(0), () => 1], "a function (at 1)"],
])("encodePayload() rejects what would be read back differently: %j", (given, reason) => {
  expect(() => encodePayload(given)).toThrow(reason);
});

it("the rows of a query keep their count, at any depth", () => {
  const rows = Object.assign([], { count: 3, command: "UPDATE" });
  const [top, { inner }] = [
    decodePayload<typeof rows>(encodePayload(rows)),
    decodePayload<{ inner: (typeof rows)[] }>(encodePayload({ inner: [rows] })),
  ];
  expect([top.count, top.command, inner[0]?.count]).toEqual([3, "UPDATE", 3]);
});

it("isSamePayload() ignores the order of properties, and nothing else", () => {
  const isSame = (a: unknown, b: unknown): boolean => isSamePayload(encodePayload(a), encodePayload(b));
  expect(isSamePayload("{corrupt", "{}")).toBe(false);
  expect(isSame({ ä: 1, b: [{ c: 1n, d: 2 }] }, { b: [{ d: 2, c: 1n }], ä: 1 })).toBe(true);
  expect([isSame([1, 2], [2, 1]), isSame(new Date(1), new Date(2)), isSame(null, undefined)]).not.toContain(true);
  const texts = ["[]", "{}", "null", "[1]", "[1,1]", '{"0":1}', '{"a":{}}', '{"__proto__":{}}', '{"a":{},"b":1}'];
  for (const a of texts) expect(texts.filter((b) => isSamePayload(a, `${b} `))).toEqual([a]);
});

it("a Date is a Date in inputs, results, signals, checkpoints and compensations, wherever the process dies", () =>
  crashEverywhere(async (rehearse) => {
    const undone = new Set<unknown>();
    const dated = saga("dated", async (ctx, dates: readonly Date[]): Promise<readonly Date[]> => {
      if (dates.length > 1) return dates;
      const hold = async (c: typeof ctx): Promise<void> => {
        await c.step("hold", () => new Date(9), { compensate: (_, { output }) => undone.add(output?.getTime()) });
        throw new SagaAbort("no");
      };
      await ctx.scope("attempt", hold).catch(() => undefined);
      return await ctx.checkpoint([...dates, await ctx.tx("read", () => new Date(2)), await ctx.signal<Date>("at")]);
    });
    const end = await rehearse(dated, [new Date(1)], { interact: (run) => run.signal("at", new Date(3)) });
    expect([end.output, [...undone]]).toEqual([[1, 2, 3].map((ms) => new Date(ms)), [9]]);
  }));

it("needs memory in proportion to a payload whose property names are integers", async () => {
  const pathOf = (file: string): string => JSON.stringify(`${import.meta.dirname}/${file}`);
  const program = `
    const { decodePayload, encodePayload, isSamePayload } = require(${pathOf("payload.ts")});
    const { copyOfArgument } = require(${pathOf("../database/argument-copy.ts")});
    const { equal } = require("node:assert");
    for (const item of ['{"1000":1}', '{"1000":1,"$type":1,"__proto__":1}']) {
      const json = '[{"$type":1}' + ("," + item).repeat(10000) + "]";
      const stored = encodePayload(copyOfArgument(JSON.parse(json)));
      equal(JSON.stringify(decodePayload(stored)), json);
      equal(isSamePayload(stored, stored + " "), true);
    }`;
  const worker = new Worker(program, { eval: true, execArgv: [], resourceLimits: { maxOldGenerationSizeMb: 50 } });
  expect(await once(worker, "exit")).toEqual([0]);
});

it("does not let stored rows choose their length", () => {
  const stored = '{"$type":"rows","value":{"items":[1],"count":1,"command":"SELECT","length":5}}';
  expect(decodePayload(stored)).toHaveLength(1);
  expect(plainPayload(stored)).toHaveLength(1);
});

it("rejects tags that would repeat the conversion of a value at every level", () => {
  expect(() => decodePayload('{"$type":"bigint","value":{"$type":"bigint","value":"1"}}')).toThrow(TypeError);
  expect(() => decodePayload('{"$type":"rows","value":{"items":"abc"}}')).toThrow(TypeError);
});
