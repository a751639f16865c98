/** The planner on a model of a cluster. `test/sim/repair.test.ts` runs it on whole nodes. */
// @slow
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { nodeId } from "../../base/ids.ts";
import { isNearlyFull, isUsable } from "./placement-model.ts";
import { MOVES_MAX, type PlannedMove } from "./placement-planner.ts";
import type { Survey } from "./survey.ts";
import { limits, MIB, ModelCluster, type NodeShape, type TabletShape } from "./testing/model-cluster.ts";

const times = <T>(count: number, make: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i));
const plain = (count: number): NodeShape[] => times(count, () => ({}));
const zoned = (zones: string): NodeShape[] => zones.split("").map((zone) => ({ zone }));
const spread = (values: readonly number[]): number => Math.max(...values) / Math.min(...values);
const sorted = ({ replicas }: TabletShape): string => replicas.toSorted((a, b) => a - b).join();

const clusters = fc
  .record({
    factor: fc.constantFrom(1, 3, 3, 5),
    nodes: fc.array(
      fc.record({
        zone: fc.constantFrom("a", "b", "c", "d"),
        weight: fc.constantFrom(1_000, 1_000, 300, 2_000),
        drained: fc.nat(7).map((n) => n === 3),
        state: fc.nat(15).map((n) => (n === 3 ? "down" : n === 4 || n === 5 ? "dead" : "live")),
        diskBytes: fc.constantFrom(2 ** 50, 2 ** 50, 4_000 * MIB, 1_000 * MIB),
      }),
      { minLength: 1, maxLength: 10, size: "max" },
    ),
  })
  .chain(({ nodes, factor }) => {
    const ids = times(nodes.length, (i) => i + 1);
    const tablet = fc.record({
      replicas: fc.shuffledSubarray(ids, { minLength: 1, maxLength: Math.min(5, ids.length) }),
      bytes: fc.oneof(fc.constant(0), fc.nat(256 * MIB)),
      work: fc.oneof(fc.constant(0), fc.nat(8_000)),
      pinned: fc.nat(15).map((n) => n === 3),
    });
    return fc.array(tablet, { maxLength: 40, size: "max" }).map((tablets) => ({ nodes, tablets, factor }));
  });

/** The pairs of replicas that share a zone. */
function crowding(replicas: readonly number[], { nodes }: Survey): number {
  const zones = replicas.map((id) => nodes[id - 1]?.zone);
  return zones.reduce((sum, zone, i) => sum + zones.slice(0, i).filter((other) => other === zone).length, 0);
}

function checkMove({ descriptor, replicas, reason }: PlannedMove, survey: Survey): void {
  const before = descriptor.replicas;
  const count = Math.min(survey.factor, survey.nodes.filter(({ drained }) => !drained).length);
  expect(new Set(replicas).size).toBe(replicas.length);
  expect(replicas.length, "placement/never-fewer").toBeGreaterThanOrEqual(Math.min(before.length, count));
  for (const id of replicas.filter((one) => !before.includes(one))) {
    const { state, drained, disk } = survey.nodes[id - 1] ?? expect.unreachable();
    expect([state, drained, disk && isNearlyFull(disk)], "placement/room").toEqual(["live", false, false]);
  }
  if (descriptor.pinned) expect(before.every((id) => isUsable(survey.nodes[id - 1]))).toBe(false);
  if (reason !== "repair")
    expect(crowding(replicas, survey), "placement/zones-kept").toBeLessThanOrEqual(crowding(before, survey));
}

describe("planPlacement()", () => {
  test("placement/converges: in any cluster the plans end, and every move is allowed", async () => {
    const numRuns = process.env["ALTHING_LONG"] === "1" ? 20_000 : 200;
    const property = fc.property(clusters, ({ nodes, tablets, factor }) => {
      new ModelCluster(nodes, tablets, factor).settle(200, checkMove);
    });
    await fc.assert(property, { numRuns, seed: 31 });
  });

  test("with enough space, every tablet with a quorum ends with all its copies, in as many zones as possible", async () => {
    const property = fc.property(clusters, ({ nodes, tablets, factor }) => {
      const roomy = nodes.map((node) => ({
        ...node,
        diskBytes: 2 ** 50,
        state: node.state === "live" ? node.state : ("dead" as const),
      }));
      const cluster = new ModelCluster(
        roomy,
        tablets.map((tablet) => ({ ...tablet, pinned: false })),
        factor,
      );
      const usable = cluster.survey().nodes.filter(isUsable);
      fc.pre(usable.length >= factor);
      cluster.settle(200);
      const zones = Math.min(factor, new Set(usable.map(({ zone }) => zone)).size);
      for (const { descriptor, leader } of cluster.survey().tablets) {
        if (leader === undefined) continue;
        const holders = usable.filter(({ id }) => descriptor.replicas.includes(id));
        expect([descriptor.replicas.length, holders.length]).toEqual([factor, factor]);
        expect(new Set(holders.map(({ zone }) => zone)).size).toBe(zones);
      }
    });
    await fc.assert(property, { numRuns: 100, seed: 31 });
  });

  test("a node that is only down keeps its replicas; a dead one is replaced in its zone", () => {
    const cluster = new ModelCluster(
      zoned("abcabc"),
      times(2, (i) => ({ replicas: i === 0 ? [1, 2, 3] : [4, 5, 6] })),
    );
    cluster.nodes[2] = { zone: "c", state: "down" };
    expect(cluster.settle()).toEqual([]);
    cluster.nodes[2] = { zone: "c", state: "dead" };
    cluster.settle();
    expect(cluster.tablets.map(sorted)).toEqual(["1,2,6", "4,5,6"]);
  });

  test("placement/never-fewer: a dead node that cannot be replaced stays in the descriptor", () => {
    const cluster = new ModelCluster([{}, {}, { state: "dead" }], [{ replicas: [1, 2, 3] }]);
    expect(cluster.settle()).toEqual([]);
  });

  test("a repair finds the only node with space behind many emptier ones", () => {
    const small = times(8, () => ({ diskBytes: 300 * MIB }));
    const tablets = [
      { replicas: [1, 2, 3], bytes: 200 * MIB },
      { replicas: [4], pinned: true },
    ];
    const cluster = new ModelCluster([{}, {}, { state: "dead" }, {}, ...small], tablets);
    cluster.settle();
    expect(cluster.tablets.map(sorted)).toEqual(["1,2,4", "4"]);
  });

  test("bytes are balanced by weight, not by the number of tablets", () => {
    const large = times(40, () => ({ replicas: [1, 2, 3], bytes: 200 * MIB }));
    const small = times(40, () => ({ replicas: [4, 5, 6], bytes: MIB }));
    const cluster = new ModelCluster([...plain(5), { weight: 1_500 }], [...large, ...small]);
    cluster.settle();
    const costs = cluster.sums(({ bytes = 0 }) => bytes + limits.tabletBaseBytes);
    expect(spread(costs.map((cost, i) => cost / (i === 5 ? 1.5 : 1)))).toBeLessThan(1.15);
  });

  test("load is spread by leadership, and by moving replicas if all of a tablet's nodes are busy", () => {
    const hot = times(12, () => ({ replicas: [1, 2, 3], work: 4_000 }));
    const cluster = new ModelCluster(plain(6), [...hot, ...times(12, () => ({ replicas: [4, 5, 6] }))]);
    cluster.settle();
    expect(cluster.sums(({ work = 0 }, isFirst) => (isFirst ? work : 0))).toEqual(times(6, () => 8_000));
  });

  test("placement/converges: noise of a tenth in sizes and loads moves nothing after a while", () => {
    const tablets = times(60, (i) => ({ replicas: [1, 2, 3], bytes: 100 * MIB, work: i < 21 ? 3_000 : 0 }));
    const cluster = new ModelCluster(plain(5), tablets);
    const moves = times(100, (round) => {
      for (const [i, tablet] of cluster.tablets.entries()) {
        const noise = 1 + Math.sin(i * 7.1 + round * (i + 1.3)) / 10;
        Object.assign(tablet, { bytes: Math.round(100 * MIB * noise), work: i < 21 ? Math.round(3_000 * noise) : 0 });
      }
      return cluster.step().length;
    });
    expect(moves.slice(50)).toEqual(times(50, () => 0));
  });

  test("placement/room: a nearly full node sheds enough to leave that state, and gets nothing back", () => {
    const tablets = times(40, (i) => ({ replicas: [1, 2, 3, 4].filter((id) => id !== 1 + (i % 4)), bytes: 100 * MIB }));
    const cluster = new ModelCluster([{ diskBytes: 3_050 * MIB }, ...plain(3)], tablets);
    const moves = cluster.settle(20, checkMove).filter(({ reason }) => reason !== "leaders");
    expect(moves.map(({ reason }) => reason)).toEqual(["disk", "disk", "disk"]);
    expect(cluster.sums(() => 1)[0]).toBe(27);
  });

  test("placement/bounded-moves: a node receives two large tablets at a time, counting those on their way", () => {
    const cluster = new ModelCluster(
      plain(4),
      times(50, () => ({ replicas: [1, 2, 3], bytes: 250 * MIB })),
    );
    const copying = (survey: Survey) => cluster.step(survey).filter(({ reason }) => reason !== "leaders");
    expect(copying(cluster.survey())).toHaveLength(2);
    const survey = cluster.survey();
    const tablets = survey.tablets.map((one) => ({ ...one, copies: one.copies.filter((id) => id !== nodeId(4)) }));
    expect(copying({ ...survey, tablets })).toEqual([]);
  });

  test("with 100 nodes and 10,000 tablets, a dead node's replicas go to many nodes, and nothing else is copied", () => {
    const tablets = times(10_000, (i) => ({
      replicas: [0, 1, 2].map((k) => 1 + ((i + k * (1 + 5 * (Math.floor(i / 100) % 10))) % 100)),
      bytes: 128 * MIB,
    }));
    const cluster = new ModelCluster(
      times(100, (i) => ({ zone: `z${i % 5}` })),
      tablets,
    );
    expect(cluster.step()).toEqual([]);
    cluster.nodes[6] = { zone: "z1", state: "dead" };
    const moves = cluster
      .settle(Math.ceil(300 / MOVES_MAX) + 2, checkMove)
      .filter(({ reason }) => reason !== "leaders");
    expect(moves).toHaveLength(300);
    expect(spread(cluster.sums(() => 1).toSpliced(6, 1))).toBeLessThan(1.05);
  });
});
