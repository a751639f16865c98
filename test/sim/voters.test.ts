/** The voters of the meta group as members join, fail and leave (design/consensus.md#members). */
import { describe, expect, test } from "vitest";
import { META_GROUP, nodeId } from "../../src/base/ids.ts";
import { MemberAddRequest } from "../../src/coordination/messages.ts";
import type { ObservedEvent } from "../../src/ports/observer.ts";
import type { Fault } from "../../src/sim/faults/faults.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { isLong } from "../../src/sim/testing/engines.ts";
import { keyspaceScenario, shapeOf } from "./lib/keyspace-scenario.ts";
import { at, type LargeClient, type LargeClusterOptions, runLargeCluster, until } from "./lib/large-cluster.ts";

/** learners/voter-limit, for every configuration that any node sees. */
function observe(_node: number, event: ObservedEvent): void {
  if (event.type === "configuration" && event["group"] === META_GROUP) expect(event["voters"]).not.toHaveProperty("5");
}

function run(options: LargeClusterOptions, story: (client: LargeClient) => Promise<void>): Promise<void> {
  return runLargeCluster({ ...options, observe }, story);
}

const votersAt = (client: LargeClient, node: number): Promise<readonly number[]> =>
  at(client, node, ({ node: { group } }) => group.members.filter(({ role }) => role === "voter").map(({ id }) => id));

async function untilVoters(client: LargeClient, node: number, isDone: (voters: readonly number[]) => boolean) {
  await until(client, { what: "the voters are as expected", withinMs: 15_000 }, async () => {
    const voters = await votersAt(client, node);
    return voters.length === 5 && isDone(voters);
  });
}

const crash = (node: number, atMs: number): Fault => ({ type: "crash", mode: "power", node, atMs, downMs: 600_000 });

const put = (client: LargeClient, node: number): Promise<unknown> =>
  at(client, node, (on) => on.keyspace.database.put("ключ", node));

describe.each(["raft", "paxos"] as const)("voters on %s", (consensus) => {
  test("members that join beyond the fifth hold data only, and an explicit learner never votes", async () => {
    await run({ consensus, nodes: 8, initialNodes: 3 }, async (client) => {
      for (const id of [4, 5, 6, 7, 8]) {
        const request = MemberAddRequest.make({ peerUrls: [`http://node-${id}:7401`], isLearner: id === 4 });
        await at(client, 1, ({ node }) => node.coordination.cluster.add(request));
        await client.sleep(1_000);
      }
      const { members } = await at(client, 8, ({ node }) => node.coordination.cluster.list({ linearizable: true }));
      expect(members.map((m) => (m.isDataOnly ? "data" : m.isLearner ? "learner" : "voter")).join(" ")).toBe(
        "voter voter voter learner voter voter data data",
      );
      expect(members.filter(({ isLearner }) => isLearner)).toHaveLength(3);
      const promote = at(client, 8, ({ node }) => node.coordination.cluster.promote({ id: 4n, quorums: "" }));
      await expect(promote).rejects.toThrow("the cluster has 5 voters");
      for (const id of [5n, 6n]) {
        await at(client, 1, ({ node }) => node.coordination.cluster.remove({ id, quorums: "", force: false }));
        await untilVoters(client, 1, (voters) => !voters.includes(Number(id)));
      }
      expect(await votersAt(client, 1)).toEqual([1, 2, 3, 7, 8]);
    });
  });

  test("the voters spread over the zones, leave drained nodes, and then stay (voters/converge)", async () => {
    const zones = "aaaaaabbc";
    await run({ consensus, nodes: zones.length }, async (client) => {
      for (const [i, zone] of zones.split("").entries())
        await at(client, 1, ({ keyspace }) => keyspace.admin.place(nodeId(i + 1), { zone }));
      const isSpread = (voters: readonly number[]): boolean => voters.map((id) => zones[id - 1]).join("") === "aabbc";
      await untilVoters(client, 1, isSpread);
      await at(client, 1, ({ node }) => node.group.transferLeader(nodeId(9)));
      await at(client, 1, ({ keyspace }) => keyspace.admin.drain(nodeId(9), true, { force: true }));
      await untilVoters(client, 1, (voters) => !voters.includes(9));
      const settled = await votersAt(client, 1);
      expect(settled.slice(-2)).toEqual([7, 8]);
      await client.sleep(4_000);
      expect(await votersAt(client, 9)).toEqual(settled);
    });
  });

  test("dead voters are replaced, so the cluster outlives all of its first voters but one", async () => {
    const plan = [crash(1, 1_000), crash(2, 1_000), crash(3, 18_000), crash(4, 18_000)];
    await run({ consensus, nodes: 7, faults: { plan, durationMs: 22_000 } }, async (client) => {
      await client.sleep(9_000);
      expect(await votersAt(client, 7), "a short outage changes nothing").toEqual([1, 2, 3, 4, 5]);
      await client.sleep(11_000);
      expect(await votersAt(client, 7)).toEqual([3, 4, 5, 6, 7]);
      await at(client, 7, ({ node }) => node.coordination.directory.refresh());
    });
  });

  test("a lost machine's replacement may fail too (voters/no-dead-fourth)", async () => {
    const plan = [{ ...crash(3, 1_000), downMs: 24_000 }, crash(4, 19_000)];
    await run({ consensus, nodes: 4, initialNodes: 3, faults: { plan, durationMs: 30_000 } }, async (client) => {
      const beganMs = client.nowMs;
      await client.sleep(3_000);
      const request = MemberAddRequest.make({ peerUrls: ["http://node-4:7401"] });
      await at(client, 1, ({ node }) => node.coordination.cluster.add(request));
      await client.sleep(beganMs + 23_000 - client.nowMs);
      expect(await votersAt(client, 1)).toEqual([1, 2, 4]);
      await at(client, 1, ({ node }) => node.coordination.directory.refresh());
      await client.sleep(beganMs + 29_000 - client.nowMs);
      expect(await votersAt(client, 1), "the member that has returned votes again").toContain(3);
    });
  });

  test("a change that would leave no quorum is rejected (majority/reachable-after-change)", async () => {
    await run({ consensus, nodes: 3, faults: { plan: [crash(3, 1_000)], durationMs: 9_000 } }, async (client) => {
      const remove = (id: bigint, force: boolean): Promise<unknown> =>
        at(client, 1, ({ node }) => node.coordination.cluster.remove({ id, quorums: "", force }));
      await client.sleep(5_000);
      for (const id of [1n, 2n])
        for (const force of [false, true]) await expect(remove(id, force)).rejects.toThrow("node 3 is unreachable");
      if (consensus === "paxos") {
        const request = { id: 0n, peerUrls: [], quorums: "sizes:1,3" };
        const update = at(client, 1, ({ node }) => node.coordination.cluster.update(request));
        await expect(update).rejects.toThrow("would be no quorum");
      }
      await remove(3n, true);
      expect(await votersAt(client, 1)).toEqual([1, 2]);
    });
  });

  test("a dead data-only member gets no vote (voters/keep-quorum)", async () => {
    const plan = [crash(1, 1_000), crash(2, 1_000), crash(6, 9_000)];
    await run({ consensus, nodes: 6, faults: { plan, durationMs: 16_000 } }, async (client) => {
      await client.sleep(15_000);
      expect(await votersAt(client, 5)).toEqual([1, 2, 3, 4, 5]);
    });
  });

  test("a data-only member serves clients, and reports the loss of the majority", async () => {
    const plan = [2, 3, 4].map((node) => crash(node, 3_000));
    await run({ consensus, nodes: 9, faults: { plan, durationMs: 8_000 } }, async (client) => {
      const beganMs = client.nowMs;
      await client.sleep(500);
      await at(client, 1, ({ node }) => node.group.transferLeader(nodeId(1)));
      await put(client, 8);
      expect(await at(client, 9, ({ keyspace }) => keyspace.database.get("ключ"))).toBe(8);
      expect(await at(client, 9, ({ node }) => node.unreadiness())).toEqual([]);
      await client.sleep(beganMs + 7_500 - client.nowMs);
      expect(await at(client, 9, ({ node }) => node.group.leader)).toBeUndefined();
      expect(await at(client, 9, ({ node }) => node.group.status().missing)).toEqual([2, 3, 4]);
    });
  });
});

test.each(Array.from({ length: isLong ? 40 : 2 }, (_, i) => i + 1))(
  "eight nodes keep every guarantee under faults while drains exchange their voters, seed %i",
  async (seed) => {
    const shape = { ...shapeOf(seed), nodes: 8, operations: ["drain", "split"] as const, clients: 1 };
    await runSimulation({ ...keyspaceScenario(seed, shape), observe });
  },
);
