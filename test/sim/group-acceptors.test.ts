/**
 * A whole group with acceptors, which keep a log but no state, under faults that also destroy disks. No acknowledged
 * write is lost, reads are linearizable, every member with a state serves afterwards, and the acceptors return by
 * themselves, as acceptors.
 */
import { expect, test } from "vitest";
import type { LogIndex } from "../../src/base/ids.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { type GroupNode, type GroupScenarioOptions, groupScenario } from "../../src/sim/testing/group-scenario.ts";
import { sumOf, testSeeds } from "./lib/seeds.ts";

const seeds = { usual: 3 };

const restless: GroupScenarioOptions["faults"] = {
  kinds: ["crash", "kill-at-write", "partition", "pause", "reset", "clog", "slow-disk"],
  swarm: false,
  meanGapMs: 500,
  electionMs: 1_000,
};
const everything: GroupScenarioOptions["faults"] = { rotPrefix: "wal/", meanGapMs: 700, electionMs: 1_000 };
const lostDisks: GroupScenarioOptions["faults"] = {
  kinds: ["wipe", "crash"],
  swarm: false,
  meanGapMs: 1_500,
  electionMs: 1_000,
};

const groups = [
  { nodes: 3, acceptors: [3] },
  { nodes: 5, acceptors: [4, 5] },
  { nodes: 5, acceptors: [1, 3] },
] as const;

const schedules = { restless, everything, lostDisks };

for (const [name, faults] of Object.entries(schedules)) {
  for (const { nodes, acceptors } of groups) {
    testSeeds(
      `${nodes} nodes with the acceptors ${acceptors.join(" and ")} lose nothing: ${name}`,
      seeds,
      async (seed) => {
        let moved = 0;
        const scenario = groupScenario(seed, {
          nodes,
          consensus: "paxos",
          durationMs: 8_000,
          faults,
          settings: { acceptors },
          observe: (_node, event) => {
            if (event.type === "log-moved") moved++;
          },
          check: async (run) => {
            for (const { group, machine } of run.nodes) {
              const { configuration } = group.status();
              const kept = configuration.members.filter((m) => m.acceptor === true).map((m) => m.id);
              expect(kept).toEqual(acceptors);
              const isOne = kept.some((id) => id === group.nodeId);
              if (isOne) expect([machine.lists.size, group.isLeader]).toEqual([0, false]);
            }
          },
        });
        // The scenario waits only for the members with a state, and the last fault may have taken an acceptor's log.
        const isReady = (running: readonly GroupNode[]): boolean =>
          scenario.isReady?.(running) === true &&
          running.every(({ group }) => group.status().configuration.members.length > 0);
        await runSimulation({ ...scenario, isReady });
        return { acknowledged: scenario.acknowledged.length, moved };
      },
      (runs) => {
        expect(sumOf(runs, ({ acknowledged }) => acknowledged)).toBeGreaterThan(20 * runs.length);
        expect(
          sumOf(runs, ({ moved }) => moved),
          "logs were shortened",
        ).toBeGreaterThan(runs.length);
      },
    );
  }
}

test("an acceptor keeps less of the log than the others, and no state", async () => {
  const firsts: (readonly [id: number, first: LogIndex, commit: LogIndex])[] = [];
  const scenario = groupScenario(5, {
    nodes: 3,
    consensus: "paxos",
    durationMs: 6_000,
    faults: { kinds: [] },
    paddingBytes: 512,
    settings: { acceptors: [3] },
    check: async (run) => {
      for (const { group } of run.nodes) {
        const { first, commit } = group.status();
        firsts.push([group.nodeId, first, commit]);
      }
    },
  });
  await runSimulation(scenario);
  const [, acceptorFirst = 0, commit = 0] = firsts.find(([id]) => id === 3) ?? [];
  expect(commit).toBeGreaterThan(50);
  expect(commit - acceptorFirst, "entries kept").toBeLessThan(20);
});

testSeeds(
  "acceptors join and leave while the group serves; they reject clients, and name a node that can serve",
  seeds,
  async (seed) => {
    let joined = 0;
    let refusals = 0;
    const operator = async (c: SimClient<GroupNode>): Promise<void> => {
      while (!c.stopping) {
        await c.sleep(c.random.between(300, 900));
        const call = await c.call(c.random.pick([1, 2, 3]), ({ group }) =>
          group.changeMembers(
            (members) =>
              members.some((m) => m.id === 4)
                ? members.filter((m) => m.id !== 4)
                : [
                    ...members,
                    {
                      id: 4 as (typeof members)[number]["id"], // a brand constructor would only repeat it
                      incarnation: 0,
                      role: "learner",
                      promote: true,
                      acceptor: true,
                      name: "n4",
                      address: "n4:1",
                      clientUrls: [],
                    },
                  ],
            { timeoutMs: 2_000 },
          ),
        );
        if (call.type === "response") joined++;
        const read = await c.call(4, ({ group }) =>
          group.read(1, { level: "linearizable" }).then(
            () => "served",
            (error: unknown) => String(error),
          ),
        );
        if (read.type !== "response") continue;
        expect(read.value).not.toBe("served");
        if (read.value.includes("is an acceptor and holds no state; send")) refusals++;
      }
    };
    await runSimulation(
      groupScenario(seed, {
        nodes: 4,
        founders: 3,
        consensus: "paxos",
        durationMs: 8_000,
        faults: { ...restless, meanGapMs: 1_500 },
        settings: { acceptors: [4] },
        operator,
      }),
    );
    return { joined, refusals };
  },
  (runs) => {
    expect(sumOf(runs, ({ joined }) => joined)).toBeGreaterThan(runs.length * 3);
    expect(sumOf(runs, ({ refusals }) => refusals)).toBeGreaterThan(runs.length);
  },
);
