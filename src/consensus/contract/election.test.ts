/** When a node may campaign: the bounds of every timeout, and each reason not to campaign on its own. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { type NodeId, nodeId } from "../../base/ids.ts";
import { type Configuration, EMPTY_CONFIGURATION, type Member } from "./configuration.ts";
import {
  contactAfterPauseMs,
  type ElectionTiming,
  earlyElectionDeadlineMs,
  earlyElectionTimeoutMs,
  electionTimeoutMs,
  firstTimeoutMs,
  hasVote,
  isQuorumConnected,
  isRecent,
  LeaderMonitor,
  mayCampaign,
  rankAfter,
  wasPaused,
} from "./election.ts";

fc.configureGlobal({ seed: 2023 }); // the same cases in every run

const timing: ElectionTiming = { electionMs: 100, heartbeatMs: 20, leaseMs: 0, priority: 0, random: () => 0 };
const withLeases: ElectionTiming = { ...timing, leaseMs: 80 };
// Five mapped to five
const [n1, n2, n3, n4, n5] = [1, 2, 3, 4, 5].map(nodeId) as [NodeId, NodeId, NodeId, NodeId, NodeId];

const voters = (...ids: readonly NodeId[]): Configuration => ({ members: ids.map((id) => member(id)), outgoing: [] });

function member(id: NodeId, role: Member["role"] = "voter"): Member {
  return { id, incarnation: 1, role, promote: false, name: `n${id}`, address: `n${id}:1`, clientUrls: [] };
}

describe("timeouts", () => {
  test("electionTimeoutMs() draws from [1, 2) times the least timeout", () => {
    expect(electionTimeoutMs({ ...timing, random: () => 0 })).toBe(100);
    expect(electionTimeoutMs({ ...timing, random: () => 0.999 })).toBeCloseTo(199.9);
  });

  test("electionTimeoutMs() is never below the least timeout, and a higher priority never draws a later one", async () => {
    await fc.assert(
      fc.property(fc.double({ min: 0, max: 0.999, noNaN: true }), fc.nat(9), (draw, priority) => {
        const random = () => draw;
        const low = electionTimeoutMs({ ...timing, priority, random });
        const high = electionTimeoutMs({ ...timing, priority: priority + 1, random });
        expect(high).toBeGreaterThanOrEqual(timing.electionMs);
        expect(low).toBeLessThan(2 * timing.electionMs);
        expect(high).toBeLessThanOrEqual(low);
      }),
    );
  });

  test("earlyElectionTimeoutMs() gives each rank a heartbeat's time before the next one, whatever is drawn", () => {
    const early = earlyElectionTimeoutMs({ ...timing, random: () => 0 }, 1);
    const late = earlyElectionTimeoutMs({ ...timing, random: () => 0.999 }, 0);
    expect(late).toBeLessThan(early);
    expect(late).toBeLessThan(timing.heartbeatMs);
  });
});

describe("rankAfter()", () => {
  test("gives the survivors the ranks 0, 1, 2 …, each once", () => {
    const all = [n1, n2, n3, n4, n5];
    expect([n1, n2, n4, n5].map((self) => rankAfter(n3, self, all))).toEqual([0, 1, 2, 3]);
  });

  test("does not depend on the order of the list, and counts a voter of both halves once", () => {
    expect(rankAfter(n1, n5, [n4, n2, n1, n5, n2, n4, n3])).toBe(3);
  });
});

describe("election/fit-to-campaign: mayCampaign()", () => {
  const fit = { hasVote: true, isDamaged: false, isForeign: false, isStalled: false };

  test("is true for a node with a vote that has lost nothing and whose disk responds", () => {
    expect(mayCampaign(fit)).toBe(true);
  });

  test.each([{ hasVote: false }, { isDamaged: true }, { isForeign: true }, { isStalled: true }])(
    "is false for a node with %o",
    (fault) => {
      expect(mayCampaign({ ...fit, ...fault })).toBe(false);
    },
  );

  test("hasVote() is true for voters of either half, not for learners and unknown nodes", () => {
    const joint: Configuration = { members: [member(n1), member(n2, "learner")], outgoing: [n3] };
    expect([n1, n2, n3, n4].map((id) => hasVote(id, joint, undefined))).toEqual([true, false, true, false]);
    expect(hasVote(n1, EMPTY_CONFIGURATION, undefined)).toBe(false);
  });

  test("hasVote() is true for a voter whose removal may not be committed yet", () => {
    expect(hasVote(n3, voters(n1, n2), voters(n1, n2, n3))).toBe(true);
    expect(hasVote(n3, voters(n1, n2), undefined)).toBe(false);
  });
});

describe("election/pre-vote-check-quorum: isQuorumConnected()", () => {
  const majorityOf = (all: readonly NodeId[]) => (has: (id: NodeId) => boolean) =>
    all.filter(has).length * 2 > all.length;
  const heard = (times: Readonly<Record<number, number>>) => (id: NodeId) => times[id];
  const connected = (times: Readonly<Record<number, number>>, nowMs: number, all = [n1, n2, n3]): boolean =>
    isQuorumConnected(timing, { self: n1, nowMs, lastContactMs: heard(times), isQuorum: majorityOf(all) });

  test("counts itself, and peers heard from within an election timeout", () => {
    expect(connected({ 2: 901 }, 1000)).toBe(true);
    expect(connected({ 2: 900, 3: 900 }, 1000)).toBe(false); // exactly one election timeout ago is too long
  });

  test("a peer that was never heard from does not count, even at time 0", () => {
    expect(connected({}, 0)).toBe(false);
  });

  test("a lone voter is connected", () => {
    expect(connected({}, 1000, [n1])).toBe(true);
  });

  test("the caller defines the quorum, for example all voters", () => {
    const isQuorum = (has: (id: NodeId) => boolean): boolean => [n1, n2, n3].every(has);
    const lastContactMs = heard({ 2: 990, 3: 800 });
    expect(isQuorumConnected(timing, { self: n1, nowMs: 1000, lastContactMs, isQuorum })).toBe(false);
    expect(isQuorumConnected(timing, { self: n1, nowMs: 1000, lastContactMs: () => 990, isQuorum })).toBe(true);
  });
});

describe("firstTimeoutMs()", () => {
  const first = (self: NodeId, voters: readonly NodeId[], isBootstrapped: boolean, of = timing): number =>
    firstTimeoutMs(of, { self, voters, isBootstrapped });

  test("lets the voters of a group that was just bootstrapped campaign soon, and at different times", () => {
    const draws = [0, 0.5, 0.999].map((draw) => first(n1, [n1, n2, n3], true, { ...timing, random: () => draw }));
    expect(draws.map(Math.round)).toEqual([20, 50, 80]);
  });

  test("is a full timeout if there may be a leader, if leases are on, and for a node without a vote", () => {
    for (const ms of [
      first(n1, [n1, n2, n3], false),
      first(n1, [n1, n2, n3], true, withLeases),
      first(n1, [n1], true, withLeases),
      first(n1, [n2, n3], true),
    ]) {
      expect(ms).toBeGreaterThanOrEqual(timing.electionMs);
    }
  });

  test("is zero for a lone voter", () => {
    expect(first(n1, [n1], false)).toBe(0);
  });
});

describe("election/sticky-vote: LeaderWatch", () => {
  const follows = { isLeader: false, knowsLeader: true };
  const leaderless = { isLeader: false, knowsLeader: false };

  test("a leader rejects votes against itself at any time", () => {
    expect(new LeaderMonitor(timing, 0).forbidsVote(1e9, { isLeader: true, knowsLeader: true })).toBe(true);
  });

  test("a leader that was heard from blocks votes for exactly one election timeout", () => {
    const monitor = new LeaderMonitor(timing, 0);
    monitor.recordContact(1000);
    expect(monitor.forbidsVote(1099, follows)).toBe(true);
    expect(monitor.forbidsVote(1100, follows)).toBe(false);
  });

  test("without leases, votes are free after a lost connection, and if no leader was ever heard from", () => {
    const monitor = new LeaderMonitor(timing, 0);
    expect(monitor.forbidsVote(0, leaderless)).toBe(false);
    monitor.recordContact(1000);
    expect(monitor.forbidsVote(1001, leaderless)).toBe(false);
  });

  test("with leases, votes stay blocked after a lost connection and after a restart", () => {
    const monitor = new LeaderMonitor(withLeases, 500);
    expect(monitor.forbidsVote(599, leaderless)).toBe(true); // a lease from before the restart may still hold
    expect(monitor.forbidsVote(600, leaderless)).toBe(false);
    monitor.recordContact(1000);
    expect(monitor.forbidsVote(1099, leaderless)).toBe(true);
    expect(monitor.forbidsVote(1100, leaderless)).toBe(false);
  });

  test("a short lease blocks votes and campaigns only for its length and a margin (election/lease-promise)", () => {
    const short = { ...timing, leaseMs: 20 };
    const monitor = new LeaderMonitor(short, 500);
    monitor.recordContact(510);
    expect(monitor.forbidsVote(599, leaderless)).toBe(true); // the lease before the restart may have been longer
    monitor.recordContact(1000);
    expect(monitor.forbidsVote(1024, leaderless)).toBe(true);
    expect(monitor.forbidsVote(1025, leaderless)).toBe(false);
    expect(monitor.forbidsVote(1099, follows)).toBe(true);
    expect(earlyElectionDeadlineMs(short, { nowMs: 1000, deadlineMs: 1150, rank: 0 })).toBe(1027);
  });
});

describe("election/pause-is-not-silence: a node that was paused", () => {
  test("wasPaused() is true from half an election timeout after the tick was due", () => {
    expect(wasPaused(timing, { nowMs: 1050, dueMs: 1000 })).toBe(false);
    expect(wasPaused(timing, { nowMs: 1051, dueMs: 1000 })).toBe(true);
    expect(wasPaused(timing, { nowMs: 1000, dueMs: Number.POSITIVE_INFINITY })).toBe(false);
  });

  test("contactAfterPauseMs() leaves peers two heartbeats to respond, not a full timeout", () => {
    const contactMs = contactAfterPauseMs(timing, 1000);
    expect(isRecent(timing, { contactMs, nowMs: 1039 })).toBe(true);
    expect(isRecent(timing, { contactMs, nowMs: 1040 })).toBe(false);
  });

  test("contactAfterPauseMs() leaves more time if the election timeout was raised for a slow link", () => {
    const slow = { ...timing, electionMs: 1500 };
    const contactMs = contactAfterPauseMs(slow, 5000);
    expect(isRecent(slow, { contactMs, nowMs: 5299 })).toBe(true);
    expect(isRecent(slow, { contactMs, nowMs: 5300 })).toBe(false);
  });
});
