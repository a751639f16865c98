import * as fc from "fast-check";
import { expect, it } from "vitest";
import { runToEnd } from "../base/slices.ts";
import { DEPTH_MAX } from "../database/value-codec.ts";
import { encodePayload } from "./payload.ts";
import { CONTAINERS_MAX, encodeInSlices } from "./payload-slices.ts";

const encoded = (json: unknown, isTagged?: boolean) => runToEnd(encodeInSlices(json, 2e6, isTagged));

const name = fc.oneof(fc.string(), fc.constantFrom("$type", "value", "7", "10", "__proto__", "\ud800\n"));
const { json } = fc.letrec((tie) => ({
  json: fc.oneof(
    { maxDepth: 4 },
    fc.oneof(name, fc.double({ noNaN: true }), fc.boolean(), fc.constant(null), fc.bigInt()),
    fc.array(tie("json"), { maxLength: 3 }),
    fc.dictionary(name, tie("json"), { maxKeys: 4, noNullPrototype: true }),
  ),
}));

it("payload-slices/same-text: equals encodePayload(), and keeps a stored form", async () => {
  const property = fc.property(json, (given) => {
    const text = encodePayload(given);
    expect(encoded(given)).toBe(text);
    expect(encoded(JSON.parse(text ?? ""), true)).toBe(text);
  });
  await fc.assert(property, { seed: 1, numRuns: 500 });
});

it.each([1, 1n, { $type: 1 }, []])("payload-slices/same-text: rejects the same depths around %o", (inner) => {
  const outcomeOf = (encode: () => unknown): unknown => {
    try {
      return encode();
    } catch (error) {
      return error instanceof TypeError;
    }
  };
  for (let depth = DEPTH_MAX - 4; depth <= DEPTH_MAX + 1; depth++) {
    const value = Array.from({ length: depth }).reduce<unknown>((nested) => [nested], inner);
    expect(outcomeOf(() => encoded(value))).toBe(outcomeOf(() => encodePayload(value)));
  }
});

it("encodeInSlices() yields within a large value, and stops at its limits", () => {
  const rows = Array.from({ length: 20_000 }, (_, id) => ({ id }));
  expect([...encodeInSlices(rows, 2e6)].length).toBeGreaterThan(10);
  expect(encoded(rows)).toBe(JSON.stringify(rows));
  expect([...encodeInSlices(rows, 100)]).toEqual([]);
  expect(() => encoded(new Array(CONTAINERS_MAX).fill([]))).toThrow("more than 400000 objects and arrays");
});
