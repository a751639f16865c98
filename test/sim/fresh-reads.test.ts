/**
 * Reads in one round trip (design/transactions.md#reads) on whole nodes: what they cost, and that they are strictly
 * serializable under faults while tablets split, merge and move.
 */
import { describe, expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { type KeyspaceNode, type KeyspaceRunOptions, keyspaceScenario, shapeOf } from "./lib/keyspace-scenario.ts";
import { ONE_WAY_MS, roundTrips, splitAndGather, steadyNetwork, story } from "./lib/read-stories.ts";
import { sumOf, testSeeds } from "./lib/seeds.ts";
import { openSession, rowsOf } from "./lib/sql-load.ts";
import { runSeeded } from "./lib/stalls.ts";

const ORACLE = 1;
const keys = ["a", "n", "z"];
const get = ({ database }: KeyspaceNode): Promise<unknown> => database.get("n");

describe("the round trips of a read", () => {
  const inThreeTablets = async (node: KeyspaceNode): Promise<void> => {
    expect(await node.readOnce?.(keys)).toEqual(keys);
  };
  const twice = ({ database }: KeyspaceNode): Promise<unknown> =>
    database.transaction(async (tx) => [await tx.get("n"), await tx.get("o")], { isolation: "repeatable-read" });
  const scan = ({ database }: KeyspaceNode): Promise<unknown> =>
    database.transaction(
      async (tx) => {
        for await (const [key] of tx.scan({ prefix: "n" })) expect(key).toBe("n");
      },
      { isolation: "read-committed" },
    );

  /** For each node in `nodes`: a get, keys of three tablets, a scan, and two gets at one snapshot. */
  async function measure(options: Partial<KeyspaceRunOptions>, nodes: readonly number[]): Promise<number[][]> {
    const trips: number[][] = [];
    await story({ readsOnce: true, network: steadyNetwork, ...options }, async (client) => {
      await splitAndGather(client, ["m", "t"], ORACLE);
      for (const key of keys) await client.call(ORACLE, ({ database }) => database.put(key, key));
      for (const node of nodes) {
        const row: number[] = [];
        for (const read of [get, inThreeTablets, scan, twice]) row.push(await roundTrips(client, node, read));
        trips.push(row);
      }
    });
    return trips;
  }

  test("are one at the leader and at a follower; a further read costs one at a follower and none at the leader", async () => {
    expect(await measure({}, [1, 2])).toEqual([
      [1, 1, 1, 1],
      [1, 1, 1, 2],
    ]);
  });

  test("are none at a leader with a lease", async () => {
    expect(await measure({ leaseMs: 150 }, [1, 2])).toEqual([
      [0, 0, 0, 0],
      [1, 1, 1, 2],
    ]);
  });

  test("include one heartbeat round for all groups if two nodes are no quorum", async () => {
    // Node 5 has no replica of the tablets.
    expect(await measure({ nodes: 5 }, [1, 2, 5])).toEqual([
      [1, 1, 1, 1],
      [2, 2, 2, 3],
      [2, 2, 2, 3],
    ]);
  });

  test("include no round if the leader has a lease, also for a node without a replica", async () => {
    expect(await measure({ nodes: 5, leaseMs: 150 }, [5])).toEqual([[1, 1, 1, 2]]);
  });

  test("include one heartbeat round for all groups on Paxos", async () => {
    expect(await measure({ consensus: "paxos" }, [1, 2])).toEqual([
      [1, 1, 1, 1],
      [2, 2, 2, 3],
    ]);
  });

  test("are one at the leader for a query after a locked read, which has to be proved too", async () => {
    await story({ network: steadyNetwork }, async (client) => {
      await splitAndGather(client, [], ORACLE);
      const call = await client.call(ORACLE, async ({ sql }) => {
        const session = await openSession(sql);
        await rowsOf(session, "create table t (id int primary key, n int); insert into t values (1, 1), (2, 2)");
        await rowsOf(session, "select n from t where id = 2");
        await rowsOf(session, "begin; update t set n = 3 where id = 1");
        const beganMs = client.nowMs;
        const rows = await rowsOf(session, "select n from t where id = 2");
        const trips = Math.round((client.nowMs - beganMs) / (2 * ONE_WAY_MS));
        await session.close();
        return { rows, trips };
      });
      expect(call).toEqual({ type: "response", value: { rows: [[2]], trips: 1 } });
    });
  });

  test("at the leader do not wait for a follower that has stopped", async () => {
    const pause = { type: "pause", atMs: 4_000, node: 2, forMs: 1_500 } as const;
    await story({ network: steadyNetwork, faults: [pause] }, async (client, until) => {
      await splitAndGather(client, [], ORACLE);
      await until(pause.atMs + 100);
      const beganMs = client.nowMs;
      await client.call(ORACLE, get);
      expect(client.nowMs - beganMs).toBeLessThan(10 * ONE_WAY_MS);
      expect(await roundTrips(client, ORACLE, get)).toBe(1);
    });
  });
});

describe.each([
  { nodes: 3, leaseMs: 0 },
  { nodes: 3, leaseMs: 150 },
  { nodes: 5, leaseMs: 0 },
])("a deposed leader of $nodes nodes with a lease of $leaseMs ms", ({ nodes, leaseMs }) => {
  /** Of five nodes, node 2 stays with the old leader, and confirms its terms. */
  const minority = nodes === 5 ? [1, 2] : [1];
  const others = [1, 2, 3, 4, 5].filter((id) => id <= nodes && !minority.includes(id));
  const [atMs, forMs] = [4_000, 3_000];
  const cuts = minority.flatMap((a) => others.flatMap((b) => [[a, b] as const, [b, a] as const]));

  test("returns no overwritten value (fresh-read/timestamp-first, tablet-server/proved-timestamp)", async () => {
    const faults = [
      ...minority.map((node) => ({ type: "pause", atMs, node, forMs }) as const),
      { type: "partition", shape: "halves", atMs, cuts, forMs: forMs + 300 } as const,
    ];
    const all = Array.from({ length: nodes }, (_, i) => i + 1);
    await story({ nodes, leaseMs, readsOnce: true, network: steadyNetwork, faults }, async (client, until) => {
      await splitAndGather(client, [], ORACLE, all);
      await client.call(ORACLE, ({ database }) => database.put("n", "old"));
      await until(atMs - 50);
      for (const node of minority) await client.call(node, get);
      await until(atMs + 100);
      const put = await client.call(3, ({ database }) => database.put("n", "new"));
      assert(put.type === "response", "the others elect leaders", put);
      await until(atMs + forMs - 10);
      const reads = [get, async (node: KeyspaceNode) => (await node.readOnce?.(["n"]))?.[0] ?? (await get(node))];
      const calls = await Promise.all(minority.flatMap((node) => reads.map((read) => client.call(node, read))));
      expect(calls).toEqual(calls.map(() => ({ type: "response", value: "new" })));
    });
  });
});

test("a lease delays the failover after a crash by little more than its length (election/lease-promise)", async () => {
  const [atMs, leaseMs] = [3_000, 100];
  const faults = [{ type: "crash", atMs, node: ORACLE, mode: "process", downMs: 2_000 }] as const;
  await story({ leaseMs, network: steadyNetwork, faults }, async (client, until) => {
    await splitAndGather(client, [], ORACLE);
    await until(atMs - 100);
    await client.call(ORACLE, ({ database }) => database.put("n", "old"));
    await until(atMs + 10);
    const beganMs = client.nowMs;
    expect(await client.call(3, get)).toEqual({ type: "response", value: "old" });
    expect(client.nowMs - beganMs).toBeGreaterThan(leaseMs);
    expect(client.nowMs - beganMs).toBeLessThan(400); // the election timeout is 500 ms
  });
});

describe("under faults, with the leaders at the oracle", () => {
  testSeeds(
    "reads with and without a transaction are strictly serializable",
    { usual: 6, long: 200, further: 6 },
    async (seed) => {
      const shape = shapeOf(seed);
      const scenario = keyspaceScenario(seed, {
        ...shape,
        consensus: seed % 6 === 0 ? "paxos" : "raft",
        level: "serializable",
        loads: ["append", "register", "bank"],
        durationMs: 4_000,
        operations: ["gather", "gather", "gather", "split", "split", "move", "merge"],
        tuning: { ...shape.tuning, ...(seed % 4 === 0 ? { freshReadBytes: 1 } : {}) },
        leaseMs: seed % 3 === 2 ? 120 : 0,
        readsOnce: true,
      });
      const counts: KeyspaceNode["keyspace"]["readCounts"][] = [];
      const start: typeof scenario.factory.start = async (...parts) => {
        const node = await scenario.factory.start(...parts);
        counts.push(node.keyspace.readCounts);
        return node;
      };
      await runSeeded({ ...scenario, factory: { ...scenario.factory, start } });
      return { served: sumOf(counts, ({ fresh }) => fresh.served), readsOnce: scenario.tally.readsNow };
    },
    (runs) => {
      expect(sumOf(runs, ({ served }) => served)).toBeGreaterThan(200);
      expect(sumOf(runs, ({ readsOnce }) => readsOnce)).toBeGreaterThan(20);
    },
  );
});
