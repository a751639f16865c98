/**
 * Catalog leases (design/sql.md#catalog-leases) on whole nodes: what statements cost on one tablet and on eight, and
 * DDL under faults.
 */
import { afterEach, beforeAll, expect, test, vi } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { TimestampRequests } from "../../src/coordination/timestamps/timestamp-requests.ts";
import { Group } from "../../src/group/group.ts";
import { containsKey } from "../../src/keyspace/key-range.ts";
import { defaultLink } from "../../src/sim/network/topology.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { isLong } from "../../src/sim/testing/engines.ts";
import { entryKey, storagePrefix } from "../../src/sql/storage/row-keys.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import { TabletServer } from "../../src/txn/tablet/tablet-server.ts";
import { catalogLoad, catalogRun, pausedWriter } from "./lib/catalog-load.ts";
import { deposedLeader } from "./lib/deposed-leader.ts";
import { type KeyspaceNode, keyspaceScenario } from "./lib/keyspace-scenario.ts";
import { ONE_WAY_MS, splitAndGather, steadyNetwork, story } from "./lib/read-stories.ts";
import { sumOf, testSeeds } from "./lib/seeds.ts";
import { openSession, rowsOf } from "./lib/sql-load.ts";
import { runSeeded, STALL_MS } from "./lib/stalls.ts";

beforeAll(loadParser);
afterEach(() => vi.restoreAllMocks());

testSeeds(
  "DDL and DML under faults, splits and merges",
  { usual: 3, long: 100, further: 12 },
  async (seed) => {
    const counts = { acquired: 0, returned: 0, lost: 0, expired: 0 };
    const load = catalogLoad();
    const scenario = keyspaceScenario(seed, { ...catalogRun(seed, load), catalogLeaseCounts: counts });
    await runSeeded(scenario, 2 * STALL_MS); // DDL waits for leases, and writers for DDL
    return { ...counts, ...load.tally, merges: scenario.tally.merges };
  },
  (runs) => {
    const rare = isLong ? (["lost", "definitions", "indexChecks", "merges"] as const) : [];
    for (const name of ["acquired", "returned", "expired", "generationsShown", ...rare] as const)
      expect(
        sumOf(runs, (counts) => counts[name]),
        name,
      ).toBeGreaterThan(0);
  },
);

test("a paused node delays DDL by one lease, and its writer cannot commit afterwards", pausedWriter);

test("without faults no transaction fails, and every lease is returned", async () => {
  const counts = { acquired: 0, returned: 0, lost: 0, expired: 0 };
  await runSimulation(
    keyspaceScenario(1, {
      ...catalogRun(1, catalogLoad(true)),
      tuning: {
        commitForm: "staged",
        controller: { splitBytes: 2 ** 20, splitRequestsPerSecond: 1e9, oracleWorkPerSecond: 0 },
      },
      network: { link: defaultLink, datagram: undefined, resetChance: 0, corruptChance: 0 },
      faults: "none",
      operations: [],
      durationMs: 6_000,
      commitsMin: 100,
      catalogLeases: { checksMin: 1, pauseMs: 0 },
      catalogLeaseCounts: counts,
    }),
  );
  expect(counts).toMatchObject({ lost: 0, expired: 0 });
  expect(counts.returned).toBeGreaterThan(10);
});

test.each(["raft", "paxos"] as const)(
  "no client sees or commits the rows of a deposed leader, %s",
  async (consensus) => {
    await runSimulation(keyspaceScenario(1, deposedLeader(1, consensus, "leased")));
  },
);

const LEADER = 1;
const TABLES = `create table accounts (id int primary key, balance int);
  create table tellers (id int primary key, balance int);
  create table branches (id int primary key, balance int);
  create table history (account int, delta int);
  insert into accounts values (1, 0); insert into tellers values (1, 0); insert into branches values (1, 0)`;
const SELECT = "select balance from accounts where id = 1";
const add = (table: string): string => `update ${table} set balance = balance + 5 where id = 1`;
const BODY = [add("accounts"), SELECT, add("tellers"), add("branches"), "insert into history values (1, 5)"];
/** What runs before, what is measured, and what runs afterwards. */
const workloads = {
  select: [[], [SELECT], []],
  forUpdate: [["begin"], [`${SELECT} for update`], ["rollback"]],
  tpcbBody: [["begin"], BODY, ["commit"]],
  tpcbCommit: [["begin", ...BODY], ["commit"], []],
} as const;

/**
 * `requests`: to tablets, except those that a leader serves synchronously or with their timestamp. `rounds`: proofs of
 * leadership that need a message, counted per group.
 */
type Costs = Record<"trips" | "requests" | "timestamps" | "rounds", number>;

/** Runs `tell` with each table in a tablet of its own, or all in one. Node 1 leads all groups. */
async function onTablets(tablets: number, tell: (client: SimClient<KeyspaceNode>) => Promise<void>): Promise<void> {
  const tuning = { commitForm: "staged", controller: { splitRequestsPerSecond: 1e9 } } as const;
  const options = { network: steadyNetwork, tuning, catalogLeases: { checksMin: 1, pauseMs: 0, leaseMs: 600_000 } };
  await story({ ...options, durationMs: 12_000 }, async (client) => {
    const made = await client.call(LEADER, async ({ sql, keyspace: { admin } }) => {
      await rowsOf(await openSession(sql), TABLES);
      for (let storage = 1; storage < tablets; storage++) {
        const key = entryKey(storagePrefix(storage), Uint8Array.of(0));
        const holder = (await admin.tablets()).find(({ range }) => containsKey(range, key));
        if (holder !== undefined) await admin.split(holder.tablet, key);
      }
      return (await admin.tablets()).length;
    });
    expect(made).toEqual({ type: "response", value: tablets });
    await splitAndGather(client, [], LEADER);
    await tell(client);
  });
}

/** The costs of each workload at the leader of all groups, and at a follower. */
async function costsOn(tablets: number): Promise<Record<string, Costs>> {
  const requests = vi.spyOn(TabletServer.prototype, "handle");
  const timestamps = vi.spyOn(TimestampRequests.prototype, "take");
  const rounds = vi.spyOn(Group.prototype, "whenReadable");
  const costs: Record<string, Costs> = {};
  await onTablets(tablets, async (client) => {
    for (const node of [LEADER, 2]) {
      const call = await client.call(
        node,
        async ({ sql, keyspace }) => {
          const session = await openSession(sql);
          const now = (): Costs => ({
            trips: client.nowMs / (2 * ONE_WAY_MS),
            requests: requests.mock.calls.filter(([{ type }]) => !/heartbeat|watch/.test(type)).length,
            timestamps: timestamps.mock.calls.length + keyspace.readCounts.fresh.served,
            rounds: rounds.mock.calls.length + keyspace.readCounts.proofs.call,
          });
          for (const [name, [before, measured, after]] of Object.entries(workloads)) {
            for (let run = 0; run < 4; run++) {
              await client.sleep(30); // the cleanup of the last commit
              await rowsOf(session, SELECT); // a busy node has a recent timestamp for the id of a transaction
              for (const text of before) await rowsOf(session, text);
              const from = now();
              for (const text of measured) await rowsOf(session, text);
              const to = now();
              for (const text of after) await rowsOf(session, text);
              // The least of several runs, because background tasks also send requests.
              const key = `${name} at the ${node === LEADER ? "leader" : "follower"}`;
              const least = (costs[key] ??= { trips: 1e9, requests: 1e9, timestamps: 1e9, rounds: 1e9 });
              for (const count of ["trips", "requests", "timestamps", "rounds"] as const)
                least[count] = Math.min(least[count], Math.round(to[count] - from[count]));
            }
          }
          await session.close();
        },
        { timeoutMs: 60_000 },
      );
      assert(call.type === "response", "the statements succeed", call);
    }
  });
  vi.restoreAllMocks();
  return costs;
}

const cost = (trips: number, requests: number, timestamps: number, rounds: number): Costs => ({
  trips,
  requests,
  timestamps,
  rounds,
});

test("eight tablets cost no more round trips than one", async () => {
  const [one, eight] = [await costsOn(1), await costsOn(8)];
  // The duration of a commit includes disk syncs.
  const commit = (requests: number, rounds: number) => ({
    trips: expect.any(Number) as number,
    requests,
    timestamps: 1,
    rounds,
  });
  expect(one).toEqual({
    // Local transactions send no request and take their timestamps from the tablet's delegation.
    "select at the leader": cost(1, 0, 0, 2),
    "forUpdate at the leader": cost(1, 0, 0, 2),
    "tpcbBody at the leader": cost(1, 0, 0, 2),
    "tpcbCommit at the leader": { ...commit(0, 0), timestamps: 0 },
    "select at the follower": cost(1, 0, 1, 0),
    "forUpdate at the follower": cost(1, 1, 0, 0),
    "tpcbBody at the follower": cost(4, 4, 0, 0),
    "tpcbCommit at the follower": commit(1, 0),
  });
  // A locked read whose values the client sees checks the lease at a timestamp that it takes concurrently.
  expect(eight).toEqual({
    ...one,
    "forUpdate at the follower": cost(1, 1, 1, 0),
    "tpcbBody at the follower": cost(4, 3, 1, 0),
    "tpcbCommit at the follower": commit(4, 0),
  });
});
