/**
 * A whole group on Paxos with quorums that are not majorities, under faults. Each kind of quorums is used from the
 * start, and also changed during the run. Faults that destroy durable data are left out if a phase-2 quorum can be
 * smaller than the number of disks that the governor protects.
 */
import { expect, test } from "vitest";
import { consensusEngines } from "../../src/config/node-config.ts";
import { formatQuorums, parseQuorums } from "../../src/consensus/quorum/spec-text.ts";
import type { GroupHandle } from "../../src/group/handle.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import {
  configOf,
  type GroupNode,
  type GroupScenarioOptions,
  groupScenario,
  startGroupNode,
} from "../../src/sim/testing/group-scenario.ts";
import { sumOf, testSeeds } from "./lib/seeds.ts";
import { runSeeded } from "./lib/stalls.ts";

const seeds = { usual: 3 };

const restless: GroupScenarioOptions["faults"] = {
  kinds: ["crash", "kill-at-write", "partition", "pause", "reset", "clog", "slow-disk"],
  swarm: false,
  meanGapMs: 500,
  electionMs: 1_000,
};
const everything: GroupScenarioOptions["faults"] = { rotPrefix: "wal/", meanGapMs: 700, electionMs: 1_000 };

const runs = [
  { nodes: 4, quorums: "sizes:3,2", faults: restless },
  { nodes: 5, quorums: "sizes:4,2", faults: restless },
  { nodes: 5, quorums: "sizes:2,4", faults: restless },
  { nodes: 5, quorums: "sizes:3,3", faults: everything },
  { nodes: 5, quorums: "weighted:3,3/1=1,2=1,3=1,4=1,5=1", faults: everything }, // some seats stay empty for a while
  { nodes: 3, quorums: "weighted:3,2/1=2,2=1,3=1", faults: restless },
  { nodes: 4, quorums: "grid:1,2/3,4", faults: restless },
  { nodes: 6, quorums: "zones:1/1,2/3,4/5,6", faults: restless },
] as const;

for (const { nodes, quorums, faults } of runs) {
  testSeeds(
    `${nodes} nodes with ${quorums} lose nothing under faults`,
    seeds,
    async (seed) => {
      const scenario = groupScenario(seed, {
        nodes,
        consensus: "paxos",
        durationMs: 8_000,
        faults,
        settings: { quorums: parseQuorums(quorums) },
        check: async (run) => {
          for (const { group } of run.nodes) {
            const { configuration } = group.status();
            expect(configuration.quorums === undefined ? "majority" : formatQuorums(configuration.quorums)).toBe(
              quorums,
            );
          }
        },
      });
      await runSeeded(scenario);
      return scenario.acknowledged.length;
    },
    (acknowledged) => expect(sumOf(acknowledged, Number)).toBeGreaterThan(100),
  );
}

testSeeds(
  "quorums change during load and faults, and all nodes end with the same ones",
  { ...seeds, further: 6 },
  async (seed) => {
    const choices = ["majority", "sizes:3,3", "sizes:4,2", "sizes:2,4", "weighted:4,3/1=2,2=1,3=1,4=1,5=1"];
    let changed = 0;
    let refused = 0;
    const operator = async (c: SimClient<GroupNode>): Promise<void> => {
      while (!c.stopping) {
        await c.sleep(c.random.between(200, 1_000));
        const quorums = parseQuorums(c.random.pick(choices));
        const call = await c.call(c.anyNode(), ({ group }) =>
          group.changeMembers((members) => members, { quorums, timeoutMs: 1_000 }),
        );
        if (call.type === "response") changed++;
        const unsafe = parseQuorums("sizes:2,3");
        const asked = await c.call(c.anyNode(), ({ group }) =>
          group
            .changeMembers((members) => members, { quorums: unsafe, timeoutMs: 1_000 })
            .then(
              () => "taken",
              (error: unknown) => String(error),
            ),
        );
        if (asked.type !== "response") continue;
        if (asked.value === "taken") throw new Error("quorums that do not intersect were accepted");
        if (asked.value.includes("share no voter")) refused++;
      }
      // The last change may still be on its way to some nodes. If it never arrives, this client never ends, and the run
      // fails.
      for (;;) {
        const specs = new Set<string>();
        for (let node = 1; node <= c.nodes; node++) {
          const call = await c.call(node, async ({ group }) =>
            JSON.stringify(group.status().configuration.quorums ?? {}),
          );
          specs.add(call.type === "response" ? call.value : `no answer of node ${node}`);
        }
        if (specs.size === 1) return;
        await c.sleep(100);
      }
    };
    const scenario = groupScenario(seed, {
      nodes: 5,
      consensus: "paxos",
      durationMs: 8_000,
      faults: restless,
      operator,
      check: async (run) => {
        const specs = new Set(run.nodes.map(({ group }) => JSON.stringify(group.status().configuration.quorums)));
        expect(specs.size).toBe(1);
      },
    });
    await runSeeded(scenario);
    return { changed, refused };
  },
  (results) => {
    expect(sumOf(results, ({ changed }) => changed)).toBeGreaterThan(10);
    expect(sumOf(results, ({ refused }) => refused)).toBeGreaterThan(3);
  },
);

test("an initial member with other quorums keeps a new cluster from starting, and the status says why", async () => {
  const groups: GroupHandle<unknown, never, unknown>[] = [];
  const scenario = groupScenario(7, {
    nodes: 3,
    consensus: "paxos",
    durationMs: 6_000,
    timeoutMs: 500,
    faults: undefined,
  });
  const run = runSimulation({
    ...scenario,
    faults: { kinds: [] },
    readyWithinMs: 5_000,
    factory: {
      start: async (ports, node) => {
        const quorums = node === 3 ? { quorums: parseQuorums("sizes:3,1") } : {};
        const started = await startGroupNode(ports, configOf(node, 3, { consensus: "paxos", ...quorums }));
        const { group } = started;
        groups.push(group);
        return started;
      },
    },
  });
  // All initial members must agree before a key is drawn (design/security.md#certificates). Two of them alone would
  // start a cluster while the third one may still have the data of an older one.
  await expect(run).rejects.toThrow(/sim\/heals-in-time: waited 5000 ms for the cluster to be ready/);
  expect(scenario.acknowledged.length).toBe(0);
  const ours = "members 1,2,3 with quorums";
  const told = groups.flatMap((group) => group.status().rejections);
  expect(told.some(({ why }) => why.includes(`${ours} sizes:3,1`) && why.includes(`${ours} majority`))).toBe(true);
});

test.each(consensusEngines)(
  "initial members on %s that all have different settings create no group, and write nothing",
  async (consensus) => {
    const lists = [3, 4, 5]; // each lists other members
    const scenario = groupScenario(8, { nodes: 3, consensus, durationMs: 4_000, clients: 0, serving: [] });
    await runSimulation({
      ...scenario,
      faults: { kinds: [] },
      isReady: (running) => running.length === 3,
      factory: {
        start: (ports, node) => startGroupNode(ports, configOf(node, lists[node - 1] ?? 3, { consensus })),
      },
      check: async (run) => {
        for (const { group } of run.nodes) {
          const { commit, last, leader } = group.status();
          expect({ commit, last, leader }).toEqual({ commit: 0, last: 0, leader: undefined });
        }
      },
    });
  },
);
