/** Quorum systems against a naive version that compares all pairs of subsets. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { type NodeId, nodeId } from "../../base/ids.ts";
import type { QuorumSpec } from "./quorum-spec.ts";
import { bitCount, findQuorumFault, type QuorumSystem, quorumSystem } from "./quorum-system.ts";

fc.configureGlobal({ seed: 2016 });

const ids = (count: number, from = 1): NodeId[] => Array.from({ length: count }, (_, i) => nodeId(from + i));

/** True if every phase-1 quorum shares a voter with every phase-2 quorum, by comparing every pair. */
function meets(system: QuorumSystem): boolean {
  const count = 1 << system.voters.length;
  for (let a = 0; a < count; a++) {
    if (!system.isPhase1(a)) continue;
    for (let b = 0; b < count; b++) if (system.isPhase2(b) && (a & b) === 0) return false;
  }
  return true;
}

function made(spec: QuorumSpec, voters: readonly NodeId[]): QuorumSystem {
  const verdict = quorumSystem(spec, voters);
  if (verdict.type !== "system") throw new Error(verdict.fault.why);
  return verdict.system;
}

const maskOf = (system: QuorumSystem, members: readonly number[]): number =>
  members.reduce((mask, id) => mask | (1 << system.voters.indexOf(nodeId(id))), 0);

describe("quorumSystem() returns systems whose quorums overlap", () => {
  test.each([1, 2, 3, 4, 5, 6, 7])("majorities of %i", (count) => {
    const verdict = quorumSystem({ type: "majority" }, ids(count));
    if (verdict.type !== "system") throw new Error(verdict.fault.why);
    const { system } = verdict;
    expect(meets(system)).toBe(true);
    for (let mask = 0; mask < 1 << count; mask++) expect(system.isPhase2(mask)).toBe(2 * bitCount(mask) > count);
  });

  test("sizes: exactly those with phase1 + phase2 above the number of voters, if all voters together reach both", () => {
    for (let n = 1; n <= 6; n++) {
      for (let phase1 = 1; phase1 <= n + 1; phase1++) {
        for (let phase2 = 1; phase2 <= n + 1; phase2++) {
          const verdict = quorumSystem({ type: "sizes", phase1, phase2 }, ids(n));
          const safe = phase1 <= n && phase2 <= n && phase1 + phase2 > n;
          expect(verdict.type, `${phase1} and ${phase2} of ${n}`).toBe(safe ? "system" : "rejected");
          if (verdict.type === "system") expect(meets(verdict.system)).toBe(true);
        }
      }
    }
  });

  test("weights: the result equals that of the naive version", async () => {
    const weights = fc.array(fc.integer({ min: 0, max: 4 }), { minLength: 1, maxLength: 5 });
    const sum = fc.integer({ min: 1, max: 14 });
    let refused = 0;
    await fc.assert(
      fc.property(weights, sum, sum, (list, phase1, phase2) => {
        const voters = ids(list.length);
        const named = voters.map((id, i) => ({ id, weight: list[i] ?? 0 }));
        const verdict = quorumSystem({ type: "weighted", weights: named, phase1, phase2 }, voters);
        const reach = (mask: number): number => list.reduce((s, w, i) => s + ((mask & (1 << i)) !== 0 ? w : 0), 0);
        const twin: QuorumSystem = {
          voters,
          isPhase1: (mask) => reach(mask) >= phase1,
          isPhase2: (mask) => reach(mask) >= phase2,
        };
        const all = reach((1 << list.length) - 1);
        const safe = all >= phase1 && all >= phase2 && meets(twin);
        if (!safe) refused++;
        expect(verdict.type).toBe(safe ? "system" : "rejected");
      }),
    );
    expect(refused).toBeGreaterThan(10);
  });

  test("a grid: every column shares a voter with every row", () => {
    const [a, b, c, d, e, f] = ids(6);
    const rows = [
      [a, b, c],
      [d, e, f],
    ].map((row) => row.filter((id) => id !== undefined));
    const system = made({ type: "grid", rows }, ids(6));
    expect(meets(system)).toBe(true);
    expect(system.isPhase1(maskOf(system, [1, 4]))).toBe(true);
    expect(system.isPhase1(maskOf(system, [1, 5]))).toBe(false);
    expect(system.isPhase2(maskOf(system, [4, 5, 6]))).toBe(true);
    expect(system.isPhase2(maskOf(system, [1, 5, 6]))).toBe(false);
  });

  test("zones: the loss of one of three zones stops neither phase", () => {
    const zones = [ids(3, 1), ids(3, 4), ids(3, 7)];
    const system = made({ type: "zones", zones, zonesLost: 1 }, ids(9));
    expect(meets(system)).toBe(true);
    const left = maskOf(system, [1, 2, 3, 4, 5, 6]);
    expect([system.isPhase1(left), system.isPhase2(left)]).toEqual([true, true]);
    expect(system.isPhase1(maskOf(system, [1, 2, 3, 4, 7]))).toBe(false);
  });

  test("zones: if none may be lost, commits need one zone and a new leader needs all", () => {
    const system = made({ type: "zones", zones: [ids(3, 1), ids(3, 4)], zonesLost: 0 }, ids(6));
    expect(system.isPhase2(maskOf(system, [1, 2]))).toBe(true);
    expect(system.isPhase1(maskOf(system, [1, 2, 3]))).toBe(false);
    expect(system.isPhase1(maskOf(system, [1, 2, 4, 5]))).toBe(true);
  });
});

describe("quorumSystem() rejects", () => {
  test("quorums that share no voter, and names two of them", () => {
    const verdict = quorumSystem({ type: "sizes", phase1: 2, phase2: 2 }, ids(4));
    expect(verdict).toEqual({
      type: "rejected",
      fault: {
        why: "phase-1 quorum {1, 2} and phase-2 quorum {3, 4} share no voter",
        phase1: [1, 2],
        phase2: [3, 4],
      },
    });
  });

  test.each<[string, QuorumSpec, number, RegExp]>([
    ["no voters", { type: "majority" }, 0, /no voters/],
    ["too many voters", { type: "majority" }, 31, /more than 30/],
    ["more voters than can be enumerated", { type: "sizes", phase1: 6, phase2: 6 }, 11, /more than 9/],
    ["a phase without a quorum", { type: "sizes", phase1: 4, phase2: 1 }, 3, /not a phase-1 quorum/],
    ["a size of zero", { type: "sizes", phase1: 0, phase2: 3 }, 3, /positive integers/],
    ["an unknown node in a grid", { type: "grid", rows: [[nodeId(1), nodeId(9)]] }, 2, /not a voter/],
    ["a voter in two places", { type: "grid", rows: [[nodeId(1)], [nodeId(1)]] }, 2, /twice/],
    ["rows of different length", { type: "grid", rows: [[nodeId(1)], []] }, 2, /same length/],
    ["all zones lost", { type: "zones", zones: [[nodeId(1)]], zonesLost: 1 }, 1, /below the number of zones/],
    ["an empty zone", { type: "zones", zones: [[nodeId(1)], []], zonesLost: 0 }, 1, /a zone must have members/],
  ])("%s", (_, spec, count, why) => {
    const verdict = quorumSystem(spec, ids(count));
    expect(verdict.type === "rejected" ? verdict.fault.why : "accepted").toMatch(why);
  });
});

test("disprove() finds two quorums without a common voter in a system made by hand", () => {
  const system: QuorumSystem = { voters: ids(3), isPhase1: (m) => (m & 1) !== 0, isPhase2: (m) => (m & 6) !== 0 };
  expect(findQuorumFault(system)).toMatchObject({ phase1: [1], phase2: [3] });
});

test("bitCount() counts", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 2 ** 30 - 1 }), (mask) => {
      expect(bitCount(mask)).toBe(mask.toString(2).replaceAll("0", "").length);
    }),
  );
});
