import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { BytesError, utf8 } from "../../base/bytes.ts";
import { type LogIndex, logIndex, nodeId, term } from "../../base/ids.ts";
import { encodeConfiguration } from "../contract/configuration.ts";
import type { LogStart } from "../contract/core.ts";
import { decodeRaftMessage, encodeRaftMessage } from "../raft/messages.ts";
import { ballotOf } from "./ballot.ts";
import { decodePaxosMessage, encodePaxosMessage, type PaxosMessage } from "./messages.ts";
import { digestOf, type SlotValue, ValueTag } from "./value.ts";

fc.configureGlobal({ seed: 2001 });

const ballot = ballotOf({ era: 3, round: 900, node: 7 });
const at = (index: number): LogIndex => logIndex(index);
const value: SlotValue = { tag: ValueTag.command, origin: ballot, body: utf8("a body"), bodyCrc: 0xdeadbeef };
const noop: SlotValue = { tag: ValueTag.noop, origin: ballot, body: new Uint8Array(0), bodyCrc: 0 };
const digest = digestOf(value);

const start: LogStart = {
  index: at(300),
  term: ballot,
  chain: 0xffff_fffe,
  configuration: {
    members: [
      {
        id: nodeId(1),
        incarnation: 2,
        role: "voter",
        promote: false,
        name: "n1",
        address: "n1:1",
        clientUrls: ["http://n1:2"],
      },
      {
        id: nodeId(2),
        incarnation: 0,
        role: "learner",
        promote: true,
        acceptor: true,
        name: "",
        address: "n2:1",
        clientUrls: [],
      },
    ],
    outgoing: [],
  },
};
const messages: readonly PaxosMessage[] = [
  { type: "pre-vote", attempt: 5, era: 3, chosen: at(9), isBlank: true },
  { type: "pre-vote-response", attempt: 5, granted: true, promised: ballot, chosen: at(2 ** 40) },
  { type: "prepare", ballot, chosen: at(9), isBlank: false, transfer: true, keepAlive: false },
  {
    type: "promise",
    ballot,
    chosen: at(9),
    start: at(3),
    part: 1,
    parts: 2,
    reports: [
      { index: at(10), ballot, digest, value },
      { index: at(12), ballot, digest, value: undefined },
    ],
  },
  { type: "rejection", ballot, promised: term(ballot + 1), chosen: at(1), why: "behind" },
  { type: "accept", ballot, chosen: at(9), first: at(10), values: [value, noop] },
  {
    type: "accepted",
    ballot,
    chosen: at(9),
    ranges: [
      [at(12), at(15)],
      [at(10), at(10)],
    ],
  },
  { type: "heartbeat", ballot, round: 4, chosen: at(9) },
  { type: "heartbeat-response", ballot, round: 4, chosen: at(9), isMute: true },
  { type: "fetch-chosen", after: at(9), held: [{ index: at(11), digest }] },
  {
    type: "chosen-values",
    after: at(9),
    start: at(1),
    chosen: at(12),
    values: [
      { type: "value", value },
      { type: "held", digest },
    ],
  },
  { type: "fetch-accepted", ballot, slots: [at(10), at(300)] },
  { type: "accepted-values", ballot, values: [{ index: at(10), value }] },
  { type: "timeout-now", ballot },
  { type: "move-start", ballot, start },
  { type: "offer-start", directory: 2 ** 40, fromAcceptor: true, start },
];

describe("encodePaxosMessage()", () => {
  test.each(messages)("$type can be read back", (message) => {
    expect(decodePaxosMessage(encodePaxosMessage(message))).toEqual(message);
  });
});

describe("decodePaxosMessage()", () => {
  test("throws BytesError on every truncated message, and on extra bytes", () => {
    for (const message of messages) {
      const frame = encodePaxosMessage(message);
      for (let end = 0; end < frame.length; end++) {
        expect(() => decodePaxosMessage(frame.subarray(0, end)), `${message.type} at ${end}`).toThrow(BytesError);
      }
      expect(() => decodePaxosMessage(new Uint8Array([...frame, 0]))).toThrow(BytesError);
    }
  });

  test("throws only BytesError, whatever the bytes are", async () => {
    const survives = (bytes: Uint8Array): void => {
      try {
        decodePaxosMessage(bytes);
      } catch (error) {
        expect(error).toBeInstanceOf(BytesError);
      }
    };
    await fc.assert(fc.property(fc.uint8Array({ maxLength: 60 }), survives));
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 60 }), (tail) => survives(new Uint8Array([0x70, 1, ...tail]))),
    );
    await fc.assert(
      fc.property(fc.constantFrom(...messages), fc.nat(200), fc.nat(255), (message, place, byte) => {
        const frame = encodePaxosMessage(message).slice();
        frame[place % frame.length] = byte;
        survives(frame);
      }),
      { numRuns: 2_000 },
    );
  });

  test("rejects a stop entry with unsafe quorums, before it is in a log", () => {
    const stop = (phase1: number): SlotValue => {
      const member = { incarnation: 1, role: "voter" as const, promote: false, name: "", address: "", clientUrls: [] };
      const members = [1, 2, 3, 4].map((id) => ({ ...member, id: nodeId(id) }));
      const body = encodeConfiguration({ members, outgoing: [], quorums: { type: "sizes", phase1, phase2: 2 } });
      return { tag: ValueTag.stop, origin: ballot, body, bodyCrc: 0 };
    };
    for (const frame of [
      (one: SlotValue) => encodePaxosMessage({ type: "accept", ballot, chosen: at(9), first: at(10), values: [one] }),
      (one: SlotValue) =>
        encodePaxosMessage({ type: "accepted-values", ballot, values: [{ index: at(10), value: one }] }),
    ]) {
      expect(() => decodePaxosMessage(frame(stop(3)))).not.toThrow();
      expect(() => decodePaxosMessage(frame(stop(2)))).toThrow(
        "phase-1 quorum {1, 2} and phase-2 quorum {3, 4} share no voter",
      );
    }
  });

  test("rejects a message of Raft, and Raft rejects ours", () => {
    const raft = encodeRaftMessage({ type: "timeout-now", term: term(1) });
    expect(() => decodePaxosMessage(raft)).toThrow(/another engine/);
    for (const message of messages) expect(() => decodeRaftMessage(encodePaxosMessage(message))).toThrow(BytesError);
  });
});
