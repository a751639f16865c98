/** Quorum specifications as text and as bytes: each can be read back, and anything else is rejected. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { ByteReader, BytesError } from "../../base/bytes.ts";
import { nodeId } from "../../base/ids.ts";
import type { QuorumSpec } from "./quorum-spec.ts";
import { hasOnlyIntegers, quorumSpec } from "./spec-codec.ts";
import { formatQuorums, parseQuorums } from "./spec-text.ts";

fc.configureGlobal({ seed: 1608 });

const id = fc.integer({ min: 1, max: 1_023 }).map(nodeId);
const count = fc.integer({ min: 0, max: 1_000 });
const lists = fc.array(fc.array(id, { minLength: 1, maxLength: 4 }), { minLength: 1, maxLength: 4 });
const specs: fc.Arbitrary<QuorumSpec> = fc.oneof(
  fc.constant<QuorumSpec>({ type: "majority" }),
  fc.record({ type: fc.constant("sizes" as const), phase1: count, phase2: count }),
  fc.record({
    type: fc.constant("weighted" as const),
    weights: fc.array(fc.record({ id, weight: count }), { minLength: 1, maxLength: 5 }),
    phase1: count,
    phase2: count,
  }),
  fc.record({ type: fc.constant("grid" as const), rows: lists }),
  fc.record({ type: fc.constant("zones" as const), zones: lists, zonesLost: count }),
);

describe("parseQuorums() and formatQuorums()", () => {
  test("round-trip every specification", async () => {
    await fc.assert(
      fc.property(specs, (spec) => {
        expect(parseQuorums(formatQuorums(spec))).toEqual(spec);
      }),
    );
  });

  test.each<[string, QuorumSpec]>([
    ["majority", { type: "majority" }],
    ["sizes:4,3", { type: "sizes", phase1: 4, phase2: 3 }],
    [
      "weighted:3,2/1=2,2=1",
      {
        type: "weighted",
        phase1: 3,
        phase2: 2,
        weights: [
          { id: nodeId(1), weight: 2 },
          { id: nodeId(2), weight: 1 },
        ],
      },
    ],
    [
      "grid:1,2/3,4",
      {
        type: "grid",
        rows: [
          [nodeId(1), nodeId(2)],
          [nodeId(3), nodeId(4)],
        ],
      },
    ],
    ["zones:1/1,2/3", { type: "zones", zonesLost: 1, zones: [[nodeId(1), nodeId(2)], [nodeId(3)]] }],
  ])("%s", (text, spec) => {
    expect(parseQuorums(text)).toEqual(spec);
  });

  test.each([
    "",
    "most",
    "majority:2",
    "sizes",
    "sizes:4",
    "sizes:4,3,2",
    "sizes:4,3/1",
    "sizes:4,-3",
    "sizes:4,3.5",
    "sizes:4, 3",
    "weighted:3,2",
    "weighted:3,2/",
    "weighted:3,2/1:2",
    "weighted:3,2/0=1",
    "weighted:3,2/1=2=3",
    "weighted:3/1=2",
    "grid",
    "grid:",
    "grid:1,2/",
    "grid:1,x",
    "zones:1",
    "zones:/1,2",
    "zones:1/1,2/",
    "zones:1/0",
    "sizes:99999999999999999999,1",
  ])('"%s" is rejected by name', (text) => {
    expect(() => parseQuorums(text)).toThrow(
      expect.objectContaining({
        code: "CONFIG_INVALID",
        message: expect.stringContaining(`Cannot read the quorums "${text}": `),
      }),
    );
  });
});

describe("quorumSpec", () => {
  test("round-trip every specification, and reject every truncated one", async () => {
    await fc.assert(
      fc.property(specs, fc.nat(), (spec, cut) => {
        const bytes = quorumSpec.encode(spec);
        const input = new ByteReader(bytes);
        expect(quorumSpec.read(input)).toEqual(spec);
        input.end();
        expect(() => quorumSpec.read(new ByteReader(bytes.subarray(0, cut % bytes.length)))).toThrow(BytesError);
      }),
    );
  });

  test.each<[string, number[]]>([
    ["an unknown kind", [5]],
    ["a voter with id 0", [3, 1, 1, 0]],
    ["a count beyond the bytes", [3, 0x7f, 1]],
  ])("rejects %s", (_, bytes) => {
    expect(() => quorumSpec.read(new ByteReader(new Uint8Array(bytes)))).toThrow(BytesError);
  });

  test("hasOnlyIntegers() finds numbers that the encoding cannot hold", () => {
    expect(hasOnlyIntegers({ type: "sizes", phase1: 2, phase2: 1.5 })).toBe(false);
    expect(hasOnlyIntegers({ type: "weighted", weights: [{ id: nodeId(1), weight: 0.5 }], phase1: 1, phase2: 1 })).toBe(
      false,
    );
    expect(hasOnlyIntegers({ type: "zones", zones: [[nodeId(1)]], zonesLost: -1 })).toBe(false);
    expect(hasOnlyIntegers({ type: "grid", rows: [[nodeId(1)]] })).toBe(true);
  });
});
