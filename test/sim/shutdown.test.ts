/**
 * A node that shuts down, is down or returns costs no transaction its locks
 * (design/consensus.md#readiness-and-shutdown).
 */
import { expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { nodeId } from "../../src/base/ids.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { upperLayerEngines } from "../../src/sim/testing/engines.ts";
import type { KeyspaceNode } from "./lib/keyspace-scenario.ts";
import { MixedCluster } from "./lib/mixed-builds.ts";
import { splitAndGather, story } from "./lib/read-stories.ts";
import { testSeeds } from "./lib/seeds.ts";
import { openSession, rowsOf } from "./lib/sql-load.ts";
import { lead, toFirst } from "./lib/tablet-stories.ts";

type Client = SimClient<KeyspaceNode>;

/** lock-gate/leases-pass: in seed 20 a new oracle's clock is far ahead, so catalog leases lapse during the drain. */
const seeds = { usual: [20], long: 20 };
const GRACE_MS = 15_000;

async function at<T>(client: Client, node: number, work: (node: KeyspaceNode) => Promise<T>): Promise<T> {
  const call = await client.call(node, work, { timeoutMs: 60_000 });
  assert(call.type === "response", "the node responds", call);
  return call.value;
}

/** Runs a transaction through node 2 that holds a lock for `holdMs`. */
async function hold(client: Client, name: string, holdMs: number): Promise<string> {
  const key = utf8(name);
  const transaction = await at(client, 2, async ({ keyspace }) => {
    const begun = keyspace.service.begin({ level: "read-committed" });
    await begun.run([], { type: "lock", keys: [key], strength: "update" });
    return begun;
  });
  await client.sleep(holdMs);
  return await at(client, 2, async () => (await transaction.commit([{ key, value: key, strength: "update" }])).type);
}

/** The distinct outcomes of three clients whose transactions overlap. */
async function overlap(client: Client, holdMs: number, forMs: number): Promise<readonly string[]> {
  const outcomes = new Set<string>();
  const endMs = client.nowMs + forMs;
  const run = async (number: number): Promise<void> => {
    await client.sleep((number * holdMs) / 3);
    while (client.nowMs < endMs) outcomes.add(await hold(client, `row/${number}`, holdMs));
  };
  await Promise.all([0, 1, 2].map(run));
  return [...outcomes];
}

const drain = (client: Client, number: number): Promise<void> =>
  at(client, number, async ({ node, keyspace }) => {
    await node.beginShutdown();
    await keyspace.handOver(GRACE_MS);
  });

const leader = (client: Client): Promise<number | undefined> =>
  at(client, 2, async ({ keyspace }) => [...keyspace.replicas][0]?.group.leader);

test("handover/last-third, handover/no-return: a transaction that outlasts the grace period commits too", async () => {
  await story({ durationMs: 40_000 }, async (client) => {
    await splitAndGather(client, [], 1);
    const draining = client.sleep(500).then(() => drain(client, 1));
    const outcomes = await Promise.all([overlap(client, 3_000, 32_000), hold(client, "long", 20_000), draining]);
    expect(outcomes).toEqual([["committed"], "committed", undefined]);
    await hold(client, "last", 0);
    await client.sleep(3_000);
    expect(await leader(client)).not.toBe(1);
  });
});

test("handover/no-return: nodes that shut down together do not wait for each other", async () => {
  await story({}, async (client, until) => {
    await splitAndGather(client, [], 1);
    await Promise.all([1, 2, 3].map((number) => at(client, number, ({ node }) => node.beginShutdown())));
    await Promise.all([1, 2, 3].map((number) => drain(client, number)));
    expect(await leader(client)).toBe(1);
    await until(5_000);
  });
});

test("handover/no-return: a node that is already closing declines, and does not fail the handover", async () => {
  const faults = [{ type: "crash", node: 3, mode: "process", atMs: 6_000, downMs: 500 }] as const;
  await story({ faults }, async (client, until) => {
    await splitAndGather(client, [], 1);
    await at(client, 3, ({ keyspace }) => keyspace.close());
    await drain(client, 1);
    expect(await leader(client)).toBe(2);
    await until(6_000);
  });
});

test("a tablet's leader completes a move although its target was closing when it was called", async () => {
  const faults = [{ type: "crash", node: 3, mode: "process", atMs: 6_000, downMs: 500 }] as const;
  await story({ faults, durationMs: 15_000 }, async (client, until) => {
    await splitAndGather(client, [], 1, [1]);
    await until(4_000);
    await at(client, 3, ({ keyspace }) => keyspace.close());
    await toFirst(client, 1, (admin, tablet) => admin.move(tablet, [nodeId(3)]));
    await until(12_000);
    const [first] = await at(client, 1, ({ keyspace }) => keyspace.admin.tablets());
    expect(first?.leading?.members).toEqual([{ id: 3, role: "voter" }]);
  });
});

test("a merge and an operator's queries use a tablet's other replicas while one node is closing", async () => {
  const faults = [{ type: "crash", node: 4, mode: "process", atMs: 12_000, downMs: 500 }] as const;
  await story({ nodes: 4, faults, durationMs: 15_000 }, async (client, until) => {
    await splitAndGather(client, ["m"], 4, [4, 2, 3]);
    await lead(client, undefined, 1);
    await toFirst(client, 1, (admin, tablet) => admin.move(tablet, [nodeId(1)]));
    await until(6_000);
    await at(client, 4, ({ keyspace }) => keyspace.close());
    await until(8_000);
    await toFirst(client, 1, (admin, tablet) => admin.merge(tablet));
    expect(await at(client, 1, ({ keyspace }) => keyspace.admin.tablets())).toHaveLength(1);
    expect((await at(client, 1, ({ keyspace }) => keyspace.admin.surveyTransactions())).silentNodes).toEqual([4]);
    await until(12_000);
  });
});

test("handover/locks-first: a transfer that fails is repeated", async () => {
  const faults = [2, 3].map((node) => ({ type: "stalled-disk", node, atMs: 4_000, forMs: 1_500 }) as const);
  await story({ faults }, async (client, until) => {
    await splitAndGather(client, [], 1);
    await at(client, 1, ({ node }) => node.beginShutdown());
    await until(4_050);
    const writing = at(client, 1, ({ database }) => database.put("first", 2)); // the followers cannot catch up
    await client.sleep(50);
    await drain(client, 1);
    expect(await leader(client)).not.toBe(1);
    await writing;
  });
});

test("tablet-control/live-successor: no write waits for a preferred leader that is down", async () => {
  const faults = [{ type: "crash", node: 1, mode: "process", atMs: 4_000, downMs: 15_000 }] as const;
  await story({ faults, durationMs: 35_000 }, async (client, until) => {
    await splitAndGather(client, [], 1);
    await lead(client, undefined, 2);
    await toFirst(client, 2, (_, tablet) => lead(client, tablet, 2));
    await until(5_000);
    for (const endMs = client.nowMs + 13_000; client.nowMs < endMs; await client.sleep(100)) {
      const beganMs = client.nowMs;
      await hold(client, "row", 0);
      expect(client.nowMs - beganMs).toBeLessThan(300);
    }
    expect(await overlap(client, 300, 12_000)).toEqual(["committed"]);
    expect(await leader(client)).toBe(1);
  });
});

for (const consensus of upperLayerEngines) {
  testSeeds(`a rolling restart on ${consensus} fails no SQL transaction`, seeds, async (seed) => {
    await MixedCluster.run({ seed, consensus, builds: ["new", "new", "new"] }, async (cluster) => {
      const run = (node: number, ...statements: readonly string[]): Promise<void> =>
        cluster.at(node, async ({ sql }) => {
          const session = await openSession(sql);
          for (const text of statements) await rowsOf(session, text);
          await session.close();
        });
      await run(1, "create table t (id int primary key, n int)", "insert into t select generate_series(0, 3), 0");
      for (const number of [1, 2, 3]) {
        let isRestarted = false;
        const write = async (id: number): Promise<void> => {
          const statements = ["begin", `update t set n = n + 1 where id = ${id}`, "select pg_sleep(0.08)", "commit"];
          while (!isRestarted) await run(((number + (id % 2)) % 3) + 1, ...statements);
        };
        const restart = async (): Promise<void> => {
          await cluster.client.sleep(1_000 + 500 * (seed % 21));
          await cluster.at(number, async ({ node }) => {
            await node.beginShutdown();
            await node.keyspace?.handOver(GRACE_MS);
          });
          await cluster.restart(number, "new");
          isRestarted = true;
        };
        await Promise.all([restart(), ...[0, 1, 2, 3].map(write)]);
      }
    });
  });
}
