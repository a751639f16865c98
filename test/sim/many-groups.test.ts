/**
 * Many groups on three nodes. They are created, used a few at a time, and moved away and back, while nodes crash,
 * pause, lose disks and are cut off.
 */
import { describe, expect, test } from "vitest";
import type { ObservedEvent } from "../../src/ports/observer.ts";
import type { Fault } from "../../src/sim/faults/faults.ts";
import { runSimulation, type SimulationResult } from "../../src/sim/simulate.ts";
import { upperLayerEngines } from "../../src/sim/testing/engines.ts";
import { type ManyGroupsOptions, manyGroups } from "./lib/many-groups.ts";
import { testSeeds } from "./lib/seeds.ts";
import { runSeeded } from "./lib/stalls.ts";

const TRACE_ENTRIES = 200_000;
/** The time after the last call until every group is quiescent. */
const SETTLED_MS = 2_000;
const calmLinks = { datagram: undefined, resetChance: 0, corruptChance: 0 } as const;

const run = (seed: number, options: ManyGroupsOptions): Promise<SimulationResult> =>
  runSimulation(manyGroups(seed, options));

describe.each(upperLayerEngines)("many groups on %s", (consensus) => {
  test("without faults all of them serve on every node", async () => {
    const result = await run(1, { consensus, groups: 30, faults: "none", network: calmLinks, durationMs: 4_000 });
    expect(result.trace.counts.get("group-opened")).toBe(90);
  });

  testSeeds("each loses nothing under mixed faults", { usual: 2 }, async (seed) => {
    await runSeeded(manyGroups(seed, { consensus, groups: 20 }));
  });

  describe("quiescent groups", () => {
    const groups = 12;
    const window = { fromMs: 6_000, toMs: 13_000 };
    const idle = { consensus, groups, network: calmLinks, durationMs: 14_000, idle: window } as const;

    test("are all groups on every node, and none is woken without need", async () => {
      const result = await run(21, { ...idle, faults: "none" });
      const last = new Map<string, string>();
      let woken = 0;
      let lost = 0;
      for (const { node, timeMs, event } of result.trace.entries(TRACE_ENTRIES)) {
        if (timeMs >= window.toMs) break;
        if (event.type === "peer-lost") lost++;
        if (event.type !== "group-quiesced" && event.type !== "group-woken") continue;
        last.set(`${node}:${String(event["group"])}`, event.type);
        if (event.type === "group-woken" && timeMs > window.fromMs + SETTLED_MS) woken++;
      }
      expect(last.size).toBe(3 * groups);
      expect([...last.values()].filter((type) => type !== "group-quiesced")).toEqual([]);
      expect([woken, lost]).toEqual([0, 0]);
    });

    const atMs = 8_500;
    const ends: readonly { what: string; fault: (node: number) => Fault; withinMs: number }[] = [
      // A voter that has not noticed it yet gets one more call.
      {
        what: "killed",
        fault: (node) => ({ type: "crash", mode: "process", downMs: 3_500, node, atMs }),
        withinMs: 2_000,
      },
      // The nodes must first notice that the leader is silent.
      {
        what: "without power",
        fault: (node) => ({ type: "crash", mode: "power", downMs: 3_500, node, atMs }),
        withinMs: 3_000,
      },
      { what: "paused", fault: (node) => ({ type: "pause", forMs: 3_500, node, atMs }), withinMs: 3_000 },
    ];
    test.each(ends)("get a new leader soon after their leader's node is $what", async ({ fault, withinMs }) => {
      let orphans = 0;
      for (const node of [1, 2, 3]) {
        const result = await run(40 + node, { ...idle, faults: [fault(node)] });
        const entries = result.trace.entries(TRACE_ENTRIES);
        const hitMs = entries.find(({ event }) => event.type === `fault-${fault(node).type}`)?.timeMs ?? Number.NaN;
        expect(hitMs).toBeGreaterThan(window.fromMs + SETTLED_MS);
        const leaders = new Map<unknown, number>();
        const successors = new Map<unknown, number>();
        for (const { node: at, timeMs, event } of entries) {
          if (event.type !== "role" || event["role"] !== "leader" || event["group"] === 7) continue;
          if (timeMs < hitMs) leaders.set(event["group"], at);
          else if (at !== node && !successors.has(event["group"])) successors.set(event["group"], timeMs - hitMs);
        }
        for (const [group, leader] of leaders) {
          if (leader !== node) continue;
          orphans++;
          expect(successors.get(group) ?? Number.POSITIVE_INFINITY, String(group)).toBeLessThan(withinMs);
        }
      }
      expect(orphans).toBeGreaterThan(0);
    });
  });

  test.each([1, 2])(
    "reads with leases are never stale, even if groups are quiescent in between: seed %i",
    async (seed) => {
      await run(seed, { consensus, groups: 10, leases: true });
    },
  );

  test("a node that lost its disk gets the states of all groups, a few at a time (transfer/limited-concurrency)", async () => {
    const faults: readonly Fault[] = [{ type: "wipe", node: 2, atMs: 6_000, downMs: 500 }];
    const underWay = new Map<number, number>();
    let [sent, most] = [0, 0];
    const observe = (node: number, event: ObservedEvent): void => {
      if (event.type !== "snapshot-sending" && event.type !== "snapshot-sent") return;
      const count = (underWay.get(node) ?? 0) + (event.type === "snapshot-sending" ? 1 : -1);
      underWay.set(node, count);
      if (event["ok"] === true) sent++;
      most = Math.max(most, count);
    };
    await run(51, { consensus, groups: 60, faults, network: calmLinks, durationMs: 9_000, observe });
    expect(sent).toBeGreaterThan(20);
    expect(most).toBeLessThanOrEqual(4);
  });

  testSeeds(
    "replicas that move away and back lose nothing",
    { usual: [11, 14] },
    async (seed) => {
      const result = await run(seed, { consensus, groups: 8, moves: true });
      return result.trace.counts.get("replica-destroyed") ?? 0;
    },
    (counts) => expect(Math.min(...counts)).toBeGreaterThan(0),
  );
});
