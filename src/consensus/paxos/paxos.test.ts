/** One leader from outside: which responses count for choosing values and for reads. */
import { crc32 } from "node:zlib";
import { expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { logIndex, nodeId } from "../../base/ids.ts";
import type { Effects, Input } from "../contract/core.ts";
import { type Ballot, ballotOf, NO_BALLOT } from "./ballot.ts";
import { recoverPaxos } from "./core-factory.ts";
import { encodePaxosMessage, type PaxosMessage } from "./messages.ts";

const zero = logIndex(0);
const members = [1, 2, 3].map((id) => ({
  id: nodeId(id),
  incarnation: 1,
  role: "voter" as const,
  promote: false,
  name: `n${id}`,
  address: `n${id}:1`,
  clientUrls: [],
}));

/** Node 1 as the leader, with the promise of node 2 and everything durable. */
function leading(chosen = zero) {
  const options = {
    id: nodeId(1),
    heartbeatMs: 10,
    electionMs: 100,
    leaseMs: 0,
    priority: 0,
    uncommittedEntriesMax: 100,
    uncommittedBytesMax: 10_000,
    inflightMessagesMax: 4,
    inflightBytesMax: 10_000,
    messageBytesMax: 1_000,
    random: () => 0.5,
    crc32,
  };
  const start = { index: chosen, term: NO_BALLOT, chain: 0, configuration: { members, outgoing: [] } };
  const core = recoverPaxos(options, { start, records: [], damagedUpTo: undefined }, 0);
  const step = (input: Input): Effects => {
    const effects = core.step(input, 200);
    if (effects.persist === undefined) return effects;
    const done = step({ type: "durable", ticket: effects.persist.ticket });
    return { ...done, reads: [...effects.reads, ...done.reads], outcome: effects.outcome };
  };
  const tell = (message: PaxosMessage, more: { isForeign?: boolean } = {}): Effects =>
    step({ type: "message", from: nodeId(2), frame: encodePaxosMessage(message), ...more });
  step({ type: "tick" });
  tell({ type: "pre-vote-response", attempt: 1, granted: true, promised: NO_BALLOT, chosen: zero });
  const ballot = ballotOf({ era: 0, round: 1, node: 1 });
  tell({ type: "promise", ballot, chosen: zero, start: zero, part: 0, parts: 1, reports: [] });
  expect(core.role).toBe("leader");
  const accepted = (under: Ballot, slot: number): PaxosMessage => {
    const index = logIndex(slot);
    return { type: "accepted", ballot: under, chosen: zero, ranges: [[index, index]] };
  };
  return { core, step, tell, ballot, accepted };
}

test("paxos/chosen-by-quorum: an acceptance counts only under this ballot, and not from a stranger", () => {
  const { core, tell, ballot, accepted } = leading();
  tell(accepted(ballotOf({ era: 0, round: 2, node: 1 }), 1));
  tell(accepted(ballotOf({ era: 0, round: 0, node: 1 }), 1));
  tell(accepted(ballot, 1), { isForeign: true });
  expect(core.commit).toBe(0);
  tell(accepted(ballot, 1));
  expect(core.commit).toBe(1);
});

test("paxos/chosen-by-quorum: acceptances may arrive in any order; slots are chosen in order", () => {
  const { core, step, tell, ballot, accepted } = leading();
  for (const text of ["a", "b"]) step({ type: "propose", body: utf8(text), bodyCrc: crc32(utf8(text)) });
  tell(accepted(ballot, 3));
  tell(accepted(ballot, 2));
  expect(core.commit).toBe(0);
  tell(accepted(ballot, 1));
  expect(core.commit).toBe(3);
});

test("paxos/read-index: a read waits until the leader is ready, and for a response to a round that began after the read", () => {
  const { step, tell, ballot, accepted } = leading();
  const reply = (
    round: number,
    more: Partial<Extract<PaxosMessage, { type: "heartbeat-response" }>> = {},
  ): PaxosMessage => ({
    type: "heartbeat-response",
    ballot,
    round,
    chosen: zero,
    isMute: false,
    ...more,
  });
  expect(step({ type: "read", context: 7 }).reads).toEqual([]);
  expect(tell(reply(1)).reads).toEqual([]); // the first round, before anything is chosen
  expect(tell(accepted(ballot, 1)).reads).toEqual([]); // begins round 2
  expect(tell(reply(1)).reads).toEqual([]);
  expect(tell(reply(2, { isMute: true })).reads).toEqual([]);
  expect(tell(reply(2, { ballot: ballotOf({ era: 0, round: 5, node: 1 }) })).reads).toEqual([]);
  expect(tell(reply(2)).reads).toEqual([{ context: 7, index: 1 }]);
});

test("a promise of a later era, which only a damaged node reports, neither deposes a leader nor hides a ballot", () => {
  const { core, tell, ballot } = leading();
  const rejection = (era: number, round: number): PaxosMessage => {
    return { type: "rejection", ballot, promised: ballotOf({ era, round, node: 2 }), chosen: zero, why: "promised" };
  };
  tell(rejection(1, 0));
  expect(core.role).toBe("leader");
  tell(rejection(0, 50));
  expect(core.role).toBe("follower");
  const nowMs = core.deadlineMs;
  core.step({ type: "tick" }, nowMs);
  const grant: PaxosMessage = { type: "pre-vote-response", attempt: 2, granted: true, promised: ballot, chosen: zero };
  core.step({ type: "message", from: nodeId(3), frame: encodePaxosMessage(grant) }, nowMs);
  expect(core.term).toBe(ballotOf({ era: 0, round: 51, node: 1 }));
});

test.each([
  [false, "leader"],
  [true, "follower"],
])("election/pre-vote-check-quorum: only a replica that can accept values counts (mute: %s)", (isMute, role) => {
  const { core, ballot } = leading();
  const frames = [
    encodePaxosMessage({ type: "heartbeat-response", ballot, round: 1, chosen: zero, isMute }),
    encodePaxosMessage({ type: "fetch-chosen", after: zero, held: [] }),
  ];
  for (let nowMs = 210; nowMs <= 350 && core.role === "leader"; nowMs += 10) {
    for (const frame of frames) core.step({ type: "message", from: nodeId(2), frame }, nowMs);
    core.step({ type: "tick" }, nowMs);
  }
  expect(core.role).toBe(role);
});

test("members/none-blank: the match index of a replica is 0 until it has reported a chosen slot", () => {
  const { core, tell, ballot } = leading(logIndex(1));
  const matchAfter = (chosen: number): number | undefined => {
    tell({ type: "heartbeat-response", ballot, round: 1, chosen: logIndex(chosen), isMute: false });
    return core.status().peers.find(({ peer }) => peer === 2)?.match;
  };
  expect([matchAfter(0), matchAfter(1)]).toEqual([0, 1]);
});

test("a request from a stranger does not show that the member is alive", () => {
  const { core } = leading();
  const contactMs = (isForeign: boolean): number | undefined => {
    const frame = encodePaxosMessage({ type: "fetch-chosen", after: zero, held: [] });
    core.step({ type: "message", from: nodeId(2), frame, isForeign }, 250);
    return core.status().peers.find(({ peer }) => peer === 2)?.lastContactMs;
  };
  expect([contactMs(true), contactMs(false)]).toEqual([Number.NEGATIVE_INFINITY, 250]);
});
