/**
 * Which specifications fit which members: named members without a vote, voters without a name, and the proof for the
 * others.
 */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { nodeId } from "../../base/ids.ts";
import { memberQuorums } from "./member-quorums.ts";
import { type QuorumSpec, restrictedTo } from "./quorum-spec.ts";
import { findQuorumFault } from "./quorum-system.ts";

fc.configureGlobal({ seed: 2017 });

const n = (...ids: number[]) => ids.map(nodeId);
const why = (spec: QuorumSpec, voters: readonly number[], nonVoters: readonly number[] = []): string | undefined => {
  const verdict = memberQuorums(spec, n(...voters), n(...nonVoters));
  return verdict.type === "rejected" ? verdict.fault.why : undefined;
};
const zones: QuorumSpec = { type: "zones", zones: [n(1, 2), n(3, 4), n(5, 6)], zonesLost: 1 };
const grid: QuorumSpec = { type: "grid", rows: [n(1, 2), n(3, 4)] };
const heavy: QuorumSpec = {
  type: "weighted",
  weights: [2, 1, 1].map((weight, i) => ({ id: nodeId(i + 1), weight })),
  phase1: 3,
  phase2: 2,
};

describe("memberQuorums()", () => {
  test("accepts a specification that names exactly the voters", () => {
    expect(why(zones, [1, 2, 3, 4, 5, 6])).toBeUndefined();
    expect(why(grid, [1, 2, 3, 4])).toBeUndefined();
    expect(why(heavy, [1, 2, 3])).toBeUndefined();
    expect(why({ type: "sizes", phase1: 4, phase2: 2 }, [1, 2, 3, 4, 5])).toBeUndefined();
  });

  test("names two quorums that share no voter", () => {
    expect(memberQuorums({ type: "sizes", phase1: 2, phase2: 2 }, n(1, 2, 3, 4))).toEqual({
      type: "rejected",
      fault: {
        why: "phase-1 quorum {1, 2} and phase-2 quorum {3, 4} share no voter",
        phase1: n(1, 2),
        phase2: n(3, 4),
      },
    });
  });

  test("rejects a voter that is not named, and a name that is not a member", () => {
    expect(why(zones, [1, 2, 3, 4, 5, 6, 7])).toBe("7 votes but is not named");
    expect(why(heavy, [1, 2])).toBe("3 is named but is not a voter");
    expect(why(heavy, [1, 2], [3])).toBeUndefined();
  });

  test("a named member without a vote counts in no quorum", () => {
    const verdict = memberQuorums(grid, n(1, 2, 3), n(4));
    if (verdict.type === "rejected") throw new Error(verdict.fault.why);
    const { system } = verdict;
    const mask = (...ids: number[]): number =>
      ids.reduce((all, id) => all | (1 << system.voters.indexOf(nodeId(id))), 0);
    expect([system.isPhase1(mask(1, 3)), system.isPhase1(mask(2)), system.isPhase1(mask(1, 2, 3))]).toEqual([
      true,
      false,
      true,
    ]);
    expect([system.isPhase2(mask(1, 2)), system.isPhase2(mask(3))]).toEqual([true, false]);
  });

  test("a zone whose members have no vote counts as lost, and its majority is that of all its members", () => {
    expect(why(zones, [1, 2, 3, 4], [5, 6])).toBeUndefined();
    expect(why(zones, [1, 2, 3], [4, 5, 6])).toBe("all voters together are not a phase-1 quorum");
    expect(why({ type: "zones", zones: [n(1, 2, 3), n(4, 5, 6)], zonesLost: 0 }, [1, 2, 4, 5], [3, 6])).toBeUndefined();
  });

  test("rejects numbers that the encoding cannot hold", () => {
    expect(why({ type: "sizes", phase1: 2.5, phase2: 2 }, [1, 2, 3])).toBe("quorum sizes and weights must be integers");
  });

  test("quorums still overlap when any of the named members lose their vote", async () => {
    const parts = fc.subarray([1, 2, 3, 4, 5, 6], { minLength: 1 });
    let handed = 0;
    await fc.assert(
      fc.property(parts, (voters) => {
        const nonVoters = [1, 2, 3, 4, 5, 6].filter((id) => !voters.includes(id));
        const verdict = memberQuorums(zones, n(...voters), n(...nonVoters));
        if (verdict.type === "rejected") return;
        handed++;
        expect(findQuorumFault(verdict.system)).toBeUndefined();
      }),
    );
    expect(handed).toBeGreaterThan(5);
  });
});

describe("withoutOthers()", () => {
  const stay = new Set(n(1, 2, 3));
  test("removes the names of members that left", () => {
    expect(restrictedTo(zones, stay)).toEqual({ ...zones, zones: [n(1, 2), n(3), []] });
    expect(restrictedTo(heavy, new Set(n(1, 3)))).toMatchObject({ weights: [{ id: 1 }, { id: 3 }] });
    expect(restrictedTo(grid, stay)).toEqual({ type: "grid", rows: [n(1, 2), n(3)] });
  });
  test("what remains is proven again: an incomplete grid and an empty zone are rejected", () => {
    expect(why(restrictedTo(grid, stay), [1, 2, 3])).toBe("all rows of a grid must have the same length");
    expect(why(restrictedTo(zones, stay), [1, 2, 3])).toBe("a zone must have members");
  });
  test("leaves sizes as they are", () => {
    const sizes: QuorumSpec = { type: "sizes", phase1: 3, phase2: 2 };
    expect(restrictedTo(sizes, stay)).toBe(sizes);
  });
});
