/** Phase 1 over all slots: which value wins, what happens to free slots, and when a stop entry counts. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { type LogIndex, logIndex, nodeId } from "../../base/ids.ts";
import { type Ballot, ballotOf, openingBallot } from "./ballot.ts";
import type { PaxosPromise, Report } from "./messages.ts";
import { type Conclusion, PhaseOne, type Plan } from "./phase-one.ts";
import { digestOf, type SlotValue, ValueTag } from "./value.ts";

fc.configureGlobal({ seed: 2001 }); // the same cases in every run

const at = (round: number, era = 0): Ballot => ballotOf({ era, round, node: 1 });
const value = (origin: Ballot, tag: SlotValue["tag"] = ValueTag.command): SlotValue => ({
  tag,
  origin,
  body: utf8(`v${origin}`),
  bodyCrc: origin % 0x1_0000_0000,
});
const stop = (): SlotValue => value(openingBallot(1, nodeId(1)), ValueTag.stop);

function report(index: number, ballot: Ballot, what: SlotValue = value(ballot), near = true): Report {
  return { index: logIndex(index), ballot, digest: digestOf(what), value: near ? what : undefined };
}

function promise(reports: readonly Report[], more: Partial<PaxosPromise> = {}): PaxosPromise {
  const zero = logIndex(0);
  return { type: "promise", ballot: at(9), chosen: zero, start: zero, part: 0, parts: 1, reports, ...more };
}

function conclude(promises: readonly PaxosPromise[], own: readonly Report[] = [], chosen = 0): Conclusion {
  const recovery = new PhaseOne(at(9));
  for (const [i, message] of promises.entries()) recovery.add(nodeId(i + 2), message);
  return recovery.conclude(logIndex(chosen), own);
}

function plan(conclusion: Conclusion): Plan {
  if (conclusion.type !== "plan") throw new Error("values are missing");
  return conclusion.plan;
}

const origins = (p: Plan): (Ballot | undefined)[] => {
  const list: (Ballot | undefined)[] = [];
  for (let i: LogIndex = p.first; i <= p.last; i = logIndex(i + 1)) list.push(p.values.get(i)?.origin);
  return list;
};

describe("paxos/highest-ballot-wins: values", () => {
  test("in each slot the highest ballot wins, whichever acceptor reports it and in whatever order", () => {
    const result = plan(
      conclude(
        [promise([report(1, at(2)), report(2, at(4))]), promise([report(1, at(3)), report(2, at(1))])],
        [report(1, at(1)), report(2, at(2))],
      ),
    );
    expect(origins(result)).toEqual([at(3), at(4)]);
  });

  test("a value that is proposed again keeps its origin, and its newest ballot decides", () => {
    const result = plan(conclude([promise([report(1, at(6), value(at(1)))]), promise([report(1, at(5))])]));
    expect(origins(result)).toEqual([at(1)]);
  });

  test("a free slot below a reported one gets a no-op, and the plan ends with the last reported slot", () => {
    const result = plan(conclude([promise([report(3, at(2))])]));
    expect(result).toMatchObject({ first: 1, last: 3, hasStopEntry: false });
    expect(origins(result)).toEqual([undefined, undefined, at(2)]);
  });

  test("without reports the plan is empty", () => {
    expect(plan(conclude([promise([])], [], 0))).toMatchObject({ first: 1, last: 0 });
  });

  test("two values under one ballot are a bug: the node stops", () => {
    const other = { ...value(at(2)), bodyCrc: 1 };
    expect(() => conclude([promise([report(1, at(2))]), promise([report(1, at(2), other)])])).toThrow(/one value/);
  });

  test("values of other eras do not count", () => {
    const recovery = new PhaseOne(at(1, 1));
    recovery.add(nodeId(2), promise([report(1, at(7)), report(2, at(8))], { ballot: at(1, 1) }));
    expect(recovery.conclude(logIndex(0), [])).toMatchObject({ type: "plan", plan: { last: 0 } });
  });
});

describe("paxos/fetch-chosen-slots: watermarks", () => {
  test("the plan leaves out slots that this node knows to be chosen", () => {
    expect(origins(plan(conclude([promise([report(1, at(2)), report(3, at(2))])], [], 2)))).toEqual([at(2)]);
  });

  test("there is no plan while another node knows more chosen slots", () => {
    expect(() => conclude([promise([], { chosen: logIndex(5) })])).toThrow(/paxos\/fetch-chosen-slots/);
  });

  test("furthest is the highest watermark and the highest start of complete promises", () => {
    const recovery = new PhaseOne(at(9));
    recovery.add(nodeId(2), promise([], { chosen: logIndex(5), start: logIndex(4) }));
    recovery.add(nodeId(3), promise([], { chosen: logIndex(9), start: logIndex(1), parts: 2 }));
    expect(recovery.furthest).toEqual({ chosen: 5, start: 4, by: 2 });
  });
});

describe("parts", () => {
  test("a promise counts when all its parts have arrived, in any order and repeated", () => {
    const recovery = new PhaseOne(at(9));
    const parts = [0, 1, 2].map((part) => promise([report(part + 1, at(2))], { part, parts: 3 }));
    for (const i of [2, 0, 2]) recovery.add(nodeId(2), parts[i] ?? promise([]));
    expect(recovery.isComplete(nodeId(2))).toBe(false);
    recovery.add(nodeId(2), parts[1] ?? promise([]));
    expect(recovery.isComplete(nodeId(2))).toBe(true);
    expect(plan(recovery.conclude(logIndex(0), [])).values.size).toBe(3);
  });

  test("parts with an older watermark are dropped when a newer one arrives", () => {
    const recovery = new PhaseOne(at(9));
    recovery.add(nodeId(2), promise([report(1, at(2))], { part: 0, parts: 2 }));
    recovery.add(nodeId(2), promise([report(2, at(2))], { part: 0, parts: 1, chosen: logIndex(1) }));
    expect(recovery.isComplete(nodeId(2))).toBe(true);
    expect(recovery.furthest.chosen).toBe(1);
  });

  test("of several promises of one acceptor never make one promise together, however they are mixed and repeated", async () => {
    const LAST = 12;
    // The acceptor has a value in each slot. It repeats its promise, and has learned of more chosen slots by then.
    const promises = fc.array(
      fc.record({ chosen: fc.integer({ min: 0, max: 8 }), parts: fc.integer({ min: 1, max: 4 }) }),
      {
        minLength: 1,
        maxLength: 4,
      },
    );
    const arrivals = fc.array(fc.record({ promise: fc.nat(3), part: fc.nat(3) }), { maxLength: 40, size: "max" });
    await fc.assert(
      fc.property(promises, arrivals, (drawn, list) => {
        const sent = [...new Map(drawn.map((one) => [one.chosen, one])).values()];
        const recovery = new PhaseOne(at(9));
        const arrived = new Set<string>();
        const isWhole = ({ chosen, parts }: (typeof sent)[number]): boolean =>
          Array.from({ length: parts }, (_, part) => `${chosen}.${part}`).every((name) => arrived.has(name));
        for (const { promise: which, part } of list) {
          const one = sent[which % sent.length];
          if (one === undefined || part >= one.parts) continue;
          const { chosen, parts } = one;
          const slots = Array.from({ length: LAST - chosen }, (_, i) => chosen + 1 + i);
          const reports = slots.filter((slot) => slot % parts === part).map((slot) => report(slot, at(2)));
          recovery.add(nodeId(2), promise(reports, { chosen: logIndex(chosen), part, parts }));
          arrived.add(`${chosen}.${part}`);

          const newest = sent.filter((other) => [...arrived].some((name) => name.startsWith(`${other.chosen}.`)));
          const highest = newest.reduce((a, b) => (b.chosen > a.chosen ? b : a));
          if (isWhole(highest)) expect(recovery.isComplete(nodeId(2))).toBe(true);
          if (!recovery.isComplete(nodeId(2))) continue;
          const counted = sent.find((other) => other.chosen === recovery.furthest.chosen);
          expect(counted !== undefined && isWhole(counted)).toBe(true);
          const { first, last, values } = plan(recovery.conclude(recovery.furthest.chosen, []));
          expect([last, values.size]).toEqual([LAST, LAST + 1 - first]); // a missing report would free a slot
        }
      }),
    );
  });
});

describe("values that a promise does not contain", () => {
  test("are fetched from the node that has them under the winning ballot, unless another copy is known", () => {
    const far = promise([report(1, at(3), value(at(3)), false), report(2, at(3), value(at(1)), false)]);
    expect(conclude([far], [report(1, at(2)), report(2, at(1))])).toEqual({
      type: "fetch",
      requested: new Map([[2, [1]]]), // slot 2: this node has the same value under an older ballot
    });
  });

  test("are used when they have arrived, if the digest is right", () => {
    const recovery = new PhaseOne(at(9));
    recovery.add(nodeId(2), promise([report(1, at(3), value(at(3)), false)]));
    recovery.addFetched(logIndex(1), value(at(2)));
    expect(recovery.conclude(logIndex(0), []).type).toBe("fetch");
    recovery.addFetched(logIndex(1), value(at(3)));
    expect(origins(plan(recovery.conclude(logIndex(0), [])))).toEqual([at(3)]);
  });
});

describe("paxos/stop-entry-recovery: a stop entry", () => {
  test("ends the plan, and values above it under lower ballots are dropped", () => {
    const result = plan(conclude([promise([report(1, at(1)), report(2, at(5), stop()), report(3, at(4))])]));
    expect(result).toMatchObject({ first: 1, last: 2, hasStopEntry: true });
  });

  test("was not chosen if there is a value above it under a higher ballot, so its slot is free", () => {
    const result = plan(conclude([promise([report(1, at(5), stop()), report(2, at(6))])]));
    expect(result).toMatchObject({ last: 2, hasStopEntry: false });
    expect(origins(result)).toEqual([undefined, at(6)]);
  });

  test("that lost to a second one leaves its slot free, and the second ends the plan", () => {
    const second = { ...stop(), origin: openingBallot(1, nodeId(2)) };
    const result = plan(conclude([promise([report(1, at(5), stop()), report(4, at(6), second), report(5, at(3))])]));
    expect(result).toMatchObject({ last: 4, hasStopEntry: true });
    expect(origins(result)).toEqual([undefined, undefined, undefined, openingBallot(1, nodeId(2))]);
  });

  test("with a value above it in its own ballot is a bug: the node stops", () => {
    expect(() => conclude([promise([report(1, at(5), stop()), report(2, at(5))])])).toThrow(
      /paxos\/stop-entry-recovery/,
    );
  });
});
