/**
 * Configurations as bytes: every valid one can be read back, and invalid bytes throw `BytesError` instead of failing an
 * assert.
 */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { AssertionError } from "../../base/assert.ts";
import { BytesError, ByteWriter } from "../../base/bytes.ts";
import { type NodeId, nodeId } from "../../base/ids.ts";
import type { CustomQuorums } from "../quorum/quorum-spec.ts";
import {
  type Configuration,
  checkConfiguration,
  configurationQuorums,
  decodeConfiguration,
  decodeRequestedMembers,
  EMPTY_CONFIGURATION,
  encodeConfiguration,
  isForeignDirectory,
  type Member,
  mayLead,
} from "./configuration.ts";

fc.configureGlobal({ seed: 403 }); // the same cases in every run

const ids = fc
  .uniqueArray(fc.integer({ min: 1, max: 1_000_000 }), { maxLength: 7 })
  .map((list) => list.sort((a, b) => a - b).map(nodeId));

const members: fc.Arbitrary<Member[]> = ids.chain((list) =>
  fc.tuple(
    ...list.map((id, i) =>
      fc.record({
        id: fc.constant(id),
        incarnation: fc.maxSafeNat(),
        role: fc.constantFrom<Member["role"]>(...(i === 0 ? (["voter"] as const) : (["voter", "learner"] as const))),
        promote: fc.boolean(),
        name: fc.string({ unit: "grapheme" }),
        address: fc.string(),
        clientUrls: fc.array(fc.string(), { maxLength: 3 }),
      }),
    ),
  ),
);

const configurations: fc.Arbitrary<Configuration> = fc
  .record({ members, outgoing: ids })
  .filter((c) => c.members.length > 0 || c.outgoing.length === 0);

const one = (id: number, role: Member["role"] = "voter"): Member => ({
  id: nodeId(id),
  incarnation: 1,
  role,
  promote: false,
  name: `n${id}`,
  address: `n${id}:1`,
  clientUrls: [],
});

/** Writes members without checking them, as a broken or hostile peer could. */
function written(list: readonly { id: number; flags: number }[], outgoing: readonly number[] = []): Uint8Array {
  const out = new ByteWriter().u8(1).varint(list.length);
  for (const { id, flags } of list) out.varint(id).u53(1).u8(flags).text("n").text("n:1").varint(0);
  out.varint(outgoing.length);
  for (const id of outgoing) out.varint(id);
  return out.finish();
}

describe("encodeConfiguration() and decodeConfiguration()", () => {
  test("round-trip every valid configuration", async () => {
    await fc.assert(
      fc.property(configurations, (configuration) => {
        checkConfiguration(configuration);
        expect(decodeConfiguration(encodeConfiguration(configuration))).toEqual(configuration);
      }),
    );
  });

  test("written() of this file writes the same bytes as encodeConfiguration()", () => {
    const plain: Member = { ...one(2), name: "n", address: "n:1" };
    const outgoing: NodeId[] = [nodeId(1), nodeId(2)];
    expect(written([{ id: 2, flags: 1 }], [1, 2])).toEqual(encodeConfiguration({ members: [plain], outgoing }));
  });
});

describe("decodeConfiguration() rejects with BytesError", () => {
  test.each<[string, Uint8Array]>([
    ["another version", new Uint8Array([2, 0, 0])],
    ["no bytes", new Uint8Array(0)],
    ["node id 0", written([{ id: 0, flags: 1 }])],
    ["an outgoing voter with id 0", written([{ id: 1, flags: 1 }], [0])],
    ["a node id beyond 2^53", written([{ id: Number.MAX_SAFE_INTEGER, flags: 1 }]).map((b, i) => (i === 9 ? 0x7f : b))],
    [
      "members out of order",
      written([
        { id: 2, flags: 1 },
        { id: 1, flags: 1 },
      ]),
    ],
    [
      "a member twice",
      written([
        { id: 1, flags: 1 },
        { id: 1, flags: 1 },
      ]),
    ],
    ["an outgoing voter twice", written([{ id: 1, flags: 1 }], [2, 2])],
    [
      "members without a voter",
      written([
        { id: 1, flags: 0 },
        { id: 2, flags: 2 },
      ]),
    ],
    ["outgoing voters without a member", written([], [1])],
    ["unknown flags", written([{ id: 1, flags: 5 }])],
    ["trailing bytes", new Uint8Array([...encodeConfiguration(EMPTY_CONFIGURATION), 0])],
    ["a count beyond the bytes", new Uint8Array([1, 0x7f, 1])],
  ])("%s", (_, bytes) => {
    expect(() => decodeConfiguration(bytes)).toThrow(BytesError);
  });

  test("every truncated configuration, and a changed byte never causes another error", async () => {
    await fc.assert(
      fc.property(configurations, fc.nat(), fc.integer({ min: 0, max: 255 }), (configuration, position, value) => {
        const bytes = encodeConfiguration(configuration);
        const at = position % bytes.length;
        expect(() => decodeConfiguration(bytes.subarray(0, at))).toThrow(BytesError);
        const changed = bytes.map((b, i) => (i === at ? value : b));
        try {
          checkConfiguration(decodeConfiguration(changed));
        } catch (error) {
          expect(error).toBeInstanceOf(BytesError);
        }
      }),
    );
  });
});

describe("quorums in a configuration", () => {
  const voters = (count: number): Member[] => Array.from({ length: count }, (_, i) => one(i + 1));
  const sizes = (phase1: number, phase2: number): CustomQuorums => ({ type: "sizes", phase1, phase2 });
  const unusual: readonly CustomQuorums[] = [
    sizes(4, 2),
    {
      type: "weighted",
      weights: [3, 1, 1, 1, 1].map((weight, i) => ({ id: nodeId(i + 1), weight })),
      phase1: 4,
      phase2: 4,
    },
    { type: "zones", zones: [[1, 2], [3, 4], [5]].map((zone) => zone.map(nodeId)), zonesLost: 1 },
  ];

  test.each(unusual)("$type survive a round trip", (quorums) => {
    const configuration: Configuration = { members: voters(5), outgoing: [], quorums };
    checkConfiguration(configuration);
    expect(decodeConfiguration(encodeConfiguration(configuration))).toEqual(configuration);
  });

  test("a configuration without them has the bytes of version 1", () => {
    expect(encodeConfiguration({ members: voters(3), outgoing: [] })[0]).toBe(1);
    expect(encodeConfiguration({ members: voters(3), outgoing: [], quorums: sizes(2, 2) })[0]).toBe(2);
  });

  test.each<[string, Configuration, RegExp]>([
    [
      "two quorums without a common voter",
      { members: voters(4), outgoing: [], quorums: sizes(2, 2) },
      /phase-1 quorum \{1, 2\} and phase-2 quorum \{3, 4\} share no voter/,
    ],
    ["a phase without a quorum", { members: voters(3), outgoing: [], quorums: sizes(4, 1) }, /not a phase-1 quorum/],
    [
      "a voter that is not named",
      { members: voters(3), outgoing: [], quorums: { type: "grid", rows: [[nodeId(1), nodeId(2)]] } },
      /3 votes but is not named/,
    ],
    ["quorums in a joint configuration", { members: voters(3), outgoing: [nodeId(1)], quorums: sizes(2, 2) }, /joint/],
    ["more voters than can be proven", { members: voters(10), outgoing: [], quorums: sizes(9, 2) }, /more than 9/],
  ])("decodeConfiguration() rejects %s", (_, configuration, why) => {
    const bytes = encodeConfiguration(configuration);
    expect(() => decodeConfiguration(bytes)).toThrow(BytesError);
    expect(() => decodeConfiguration(bytes)).toThrow(why);
    expect(() => checkConfiguration(configuration)).toThrow(AssertionError);
  });

  test("majorities are never stated, so that each configuration has exactly one encoding", () => {
    const plain = encodeConfiguration({ members: voters(3), outgoing: [] });
    const stated = new Uint8Array([2, ...plain.subarray(1), 0]);
    expect(() => decodeConfiguration(stated)).toThrow("a configuration with majorities does not state its quorums");
  });
});

test("checkConfiguration() asserts, because an invalid configuration made by this node is a bug", () => {
  expect(() => checkConfiguration({ members: [one(2), one(1)], outgoing: [] })).toThrow(AssertionError);
  expect(() => checkConfiguration({ members: [one(1, "learner")], outgoing: [] })).toThrow(AssertionError);
});

describe("isUnboundReplacement()", () => {
  const bound = (directory: number): Configuration => {
    const one = { id: nodeId(1), role: "voter" as const, promote: false, name: "", address: "", clientUrls: [] };
    return { members: [{ ...one, incarnation: directory }], outgoing: [] };
  };

  test("is true for a directory that replaces a lost one, until a configuration names it", () => {
    expect(isForeignDirectory(bound(0), nodeId(1), 7)).toBe(true);
    expect(isForeignDirectory(bound(4), nodeId(1), 7)).toBe(true);
    expect(isForeignDirectory(EMPTY_CONFIGURATION, nodeId(1), 7)).toBe(true);
    expect(isForeignDirectory(bound(7), nodeId(1), 7)).toBe(false);
  });

  test("is false for a directory that lost nothing", () => {
    expect(isForeignDirectory(bound(0), nodeId(1), 8)).toBe(false);
    expect(isForeignDirectory(EMPTY_CONFIGURATION, nodeId(1), 8)).toBe(false);
    expect(isForeignDirectory(bound(8), nodeId(1), 8)).toBe(false);
    expect(isForeignDirectory(bound(8), nodeId(1), 0)).toBe(false); // a core without a host has no directory
  });

  test("is true for a directory that does not know of its loss, once the log names another directory", () => {
    expect(isForeignDirectory(bound(8), nodeId(1), 10)).toBe(true);
  });
});

describe("acceptors", () => {
  const member = (id: number, parts: Partial<Member> = {}): Member => ({
    id: nodeId(id),
    incarnation: id,
    role: "voter",
    promote: false,
    name: "",
    address: `n${id}:1`,
    clientUrls: [],
    ...parts,
  });
  const acceptor = (id: number, parts: Partial<Member> = {}): Member => member(id, { acceptor: true, ...parts });

  test("are encoded with their flag, whether they vote or not", () => {
    const members = [member(1), member(2), acceptor(3), acceptor(4, { role: "learner", promote: true })];
    const configuration: Configuration = { members, outgoing: [] };
    expect(decodeConfiguration(encodeConfiguration(configuration))).toStrictEqual(configuration);
  });

  test("may not lead", () => {
    const configuration: Configuration = { members: [member(1), member(2), acceptor(3)], outgoing: [] };
    expect([1, 2, 3].map((id) => mayLead(configuration, nodeId(id)))).toEqual([true, true, false]);
  });

  test.each([
    ["all", [acceptor(1), acceptor(2), acceptor(3)]],
    ["two of three", [member(1), acceptor(2), acceptor(3)]],
    ["three of five", [member(1), member(2), acceptor(3), acceptor(4), acceptor(5)]],
    ["one of one, beside a learner with the state", [acceptor(1), member(2, { role: "learner" })]],
  ])("that are a quorum without the others are rejected: %s", (_, members) => {
    const verdict = configurationQuorums({ members, outgoing: [] });
    expect(verdict).toMatchObject({
      type: "rejected",
      fault: { why: expect.stringContaining("none of them holds the state") },
    });
    expect(() => decodeConfiguration(encodeConfiguration({ members, outgoing: [] }))).toThrow("holds the state");
  });

  test("may be a phase-2 quorum, because every phase-1 quorum contains a voter with the state", () => {
    const members = [member(1), member(2), member(3), acceptor(4), acceptor(5)];
    const quorums = { type: "sizes", phase1: 4, phase2: 2 } as const;
    expect(configurationQuorums({ members, outgoing: [], quorums }).type).toBe("system");
  });

  test("are rejected in a joint configuration", () => {
    const bytes = encodeConfiguration({ members: [member(1), member(2), acceptor(3)], outgoing: [nodeId(1)] });
    expect(() => decodeConfiguration(bytes)).toThrow("cannot have custom quorums or acceptors");
  });

  test("can be requested without their quorums", () => {
    const members = [member(1), acceptor(2), acceptor(3)];
    expect(decodeRequestedMembers(encodeConfiguration({ members, outgoing: [] }))).toStrictEqual(members);
  });
});
