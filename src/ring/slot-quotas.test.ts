/** Fair shares against their definition: no set of zones exceeds its limit, and no exchange would be fairer. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { checkNodes, type RingNode } from "./ring-node.ts";
import { fairQuotas, type QuotaRules, quotaBounds } from "./slot-quotas.ts";

const EPSILON = 1e-6;

/** Each set of zones with its load and its limit. */
function boundsOf(nodes: readonly RingNode[], quotas: Float64Array, rules: QuotaRules) {
  const zones = [...new Set(nodes.map(({ zone }) => zone))];
  return Array.from({ length: 2 ** zones.length - 1 }, (_, set) => {
    const members = zones.filter((_zone, bit) => (((set + 1) >> bit) & 1) === 1);
    const load = nodes.reduce((sum, { zone }, i) => sum + (members.includes(zone) ? (quotas[i] ?? 0) : 0), 0);
    return { members, load, bound: rules.slots * (members.length + rules.replicas - rules.minZones) };
  });
}

describe("fairQuotas()", () => {
  it("adds up to the total, keeps every limit, and allows no fairer exchange", async () => {
    const nodeList = fc
      .array(fc.record({ weight: fc.integer({ min: 1, max: 20 }), zone: fc.integer({ min: 0, max: 4 }) }), {
        minLength: 1,
        maxLength: 12,
      })
      .map((list) => checkNodes(list.map(({ weight, zone }, i) => ({ id: `n${i}`, weight, zone: `z${zone}` }))));
    const whole = fc.integer({ min: 0, max: 1_000 });
    await fc.assert(
      fc.property(nodeList, whole, whole, (nodes, a, b) => {
        const replicas = 1 + (a % Math.min(nodes.length, 6));
        const minZones = 1 + (b % Math.min(replicas, new Set(nodes.map(({ zone }) => zone)).size));
        const rules = { slots: 64, replicas, minZones };
        const quotas = fairQuotas(nodes, rules);
        const total = quotas.reduce((sum, quota) => sum + quota, 0);
        expect(total).toBeCloseTo(rules.slots * replicas, 6);
        const bounds = boundsOf(nodes, quotas, rules);
        for (const { load, bound } of bounds) expect(load).toBeLessThanOrEqual(Math.min(bound, total) + EPSILON);
        const level = (i: number): number => (quotas[i] ?? 0) / (nodes[i]?.weight ?? 1);
        for (const [i, from] of nodes.entries()) {
          expect(quotas[i]).toBeLessThanOrEqual(rules.slots + EPSILON);
          for (const [j, to] of nodes.entries()) {
            if (level(i) <= level(j) + EPSILON || (quotas[j] ?? 0) >= rules.slots - EPSILON) continue;
            const isBlocked = bounds.some(
              ({ members, load, bound }) =>
                members.includes(to.zone) && !members.includes(from.zone) && load >= bound - EPSILON,
            );
            expect(isBlocked, `${from.id} could give to ${to.id}`).toBe(true);
          }
        }
      }),
      { seed: 1, numRuns: 400 },
    );
  });
});

describe("quotaBounds()", () => {
  it("treats a share that is whole except for rounding as whole", () => {
    expect(quotaBounds(41 + 1e-12)).toEqual({ floor: 41, ceil: 41 });
    expect(quotaBounds(41 - 1e-12)).toEqual({ floor: 41, ceil: 41 });
    expect(quotaBounds(40.96)).toEqual({ floor: 40, ceil: 41 });
  });
});
