/**
 * Follower reads (design/transactions.md#leaders-and-follower-reads) on whole nodes. Under faults, while tablets split,
 * merge and move, a stale snapshot must have exactly the commits up to its timestamp, and must not be older than its
 * limit. A SQL session must see its writes.
 */
import { describe, expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { TIMESTAMP_ZERO } from "../../src/base/timestamp.ts";
import { encodeKey } from "../../src/database/database-key.ts";
import { decodeValue, encodeValue, jsonValues } from "../../src/database/value-codec.ts";
import { checkListAppend } from "../../src/sim/checkers/list-append.ts";
import { type AppendOp, TransactionHistory } from "../../src/sim/checkers/transaction.ts";
import { verdictText } from "../../src/sim/checkers/txn-verdict.ts";
import { defaultLink } from "../../src/sim/network/topology.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import type { SqlSession } from "../../src/sql/contract/sql-session.ts";
import type { TransactionOutcome, TransactionService } from "../../src/txn/transaction-service.ts";
import type { End, Load } from "./lib/keyspace-loads.ts";
import { type KeyspaceNode, keyspaceScenario, shapeOf } from "./lib/keyspace-scenario.ts";
import { roundTrips, splitAndGather, steadyNetwork, story } from "./lib/read-stories.ts";
import { sumOf, testSeeds } from "./lib/seeds.ts";
import { openSession, rowsOf } from "./lib/sql-load.ts";
import { runSeeded } from "./lib/stalls.ts";

type Client = SimClient<KeyspaceNode>;

const MAX_AGE_MS = 200;
/** On both sides of the keys at which the operator splits. */
const names = ["account/00", "list/k2", "register/k9"];
const keyOf = (name: string): Uint8Array => encodeKey("get", name, 1_000);
const keys = names.map(keyOf);

const listOf = (bytes: Uint8Array | undefined): number[] =>
  bytes === undefined ? [] : (decodeValue("get", jsonValues, bytes) as number[]); // only appends write there

/** Appends `value` to the lists. */
async function append(
  service: TransactionService,
  chosen: readonly Uint8Array[],
  value: number,
): Promise<TransactionOutcome> {
  const transaction = service.begin({ level: "serializable" });
  try {
    const read = await transaction.run([], { type: "read", keys: chosen, lock: "update" });
    if (read.type === "failed") return read.outcome;
    assert(read.type === "values", "a read returns values");
    return await transaction.commit(
      chosen.map((key, i) => ({ key, value: encodeValue("put", jsonValues, [...listOf(read.values[i]), value]) })),
    );
  } finally {
    transaction.abort(); // a call that fails with an error leaves the transaction open
  }
}

/** Writers append to two of the lists. Readers get all lists from their own node, or not at all. */
function staleLists(): Load & { readonly reads: readonly unknown[] } {
  const history = new TransactionHistory<AppendOp>();
  const commits: { readonly value: number; readonly at: number; readonly acknowledgedMs: number }[] = [];
  const reads: { readonly values: ReadonlySet<number>; readonly at: number; readonly beganMs: number }[] = [];
  let last = 0;
  const write = async (client: Client): Promise<End> => {
    const [value, chosen] = [
      ++last,
      client.random
        .shuffle([...names])
        .slice(1)
        .sort(),
    ];
    const id = history.begin(value);
    const call = await client.call(client.anyNode(), ({ keyspace }) =>
      append(keyspace.service, chosen.map(keyOf), value),
    );
    const outcome = call.type === "response" ? call.value : undefined;
    const end = outcome?.type === "committed" ? "committed" : "unknown";
    history.end(
      id,
      end,
      chosen.map((key) => ({ type: "append", key, value })),
    );
    if (outcome?.type !== "committed") return end;
    commits.push({ value, at: outcome.at, acknowledgedMs: client.nowMs });
    client.progress();
    return end;
  };
  const read = async (client: Client): Promise<End> => {
    const [id, beganMs] = [history.begin(++last), client.nowMs];
    const call = await client.call(client.anyNode(), async ({ keyspace: { service } }) => {
      const at = service.staleSnapshots?.within(MAX_AGE_MS, TIMESTAMP_ZERO);
      return at === undefined ? undefined : service.readNow?.({ type: "read", keys, at });
    });
    if (call.type !== "response" || call.value?.type !== "values") {
      history.end(id, "aborted", []);
      return "aborted";
    }
    const lists = call.value.values.map(listOf);
    history.end(
      id,
      "committed",
      names.map((key, i) => ({ type: "read", key, list: lists[i] ?? [] })),
    );
    reads.push({ values: new Set(lists.flat()), at: call.value.at, beganMs });
    return "committed";
  };
  return {
    reads,
    // The scenario runs every load on nodes of its own kind.
    step: (client) => (client.number % 3 === 0 ? write(client as Client) : read(client as Client)),
    last: async (client) => (await write(client as Client)) === "committed",
    check: () => {
      const verdict = checkListAppend(history.transactions(), { level: "serializable" });
      assert(verdict.type === "ok", `stale lists: ${verdictText(verdict)}`);
      for (const { values, at, beganMs } of reads) {
        for (const commit of commits) {
          assert(
            values.has(commit.value) === commit.at <= at,
            "a snapshot has exactly the commits up to its timestamp",
            { at, commit },
          );
          // The clock of a node may run slightly slower than the simulator's.
          const isOld = commit.acknowledgedMs < beganMs - 1.1 * MAX_AGE_MS;
          assert(!isOld || commit.at <= at, "follower-snapshot/bounded-age", { at, beganMs, commit });
        }
      }
    },
  };
}

testSeeds(
  "stale snapshots are serializable, exact and bounded in age under faults",
  { usual: 6, long: 200 },
  async (seed) => {
    const load = staleLists();
    const operations = ["split", "split", "move", "merge", "gather"] as const;
    await runSeeded(
      keyspaceScenario(seed, { ...shapeOf(seed), loads: [load], clients: 9, durationMs: 4_000, operations }),
    );
    return load.reads.length;
  },
  (reads) => expect(sumOf(reads, Number)).toBeGreaterThan(500),
);

test("a replica that lags or a commit in flight does not change a stale snapshot", async () => {
  const load = staleLists();
  const network = { link: { ...defaultLink, delayMeanMs: 8 }, datagram: undefined };
  await runSimulation(
    keyspaceScenario(1, {
      consensus: "raft",
      loads: [load],
      clients: 18,
      durationMs: 5_000,
      operations: [],
      network,
      faults: ["slow-disk", "clog"],
    }),
  );
  expect(load.reads.length).toBeGreaterThan(100);
});

describe("a session with althing.max_staleness", () => {
  const [LEADER, FOLLOWER] = [1, 2];

  /** Runs `tell` with a session at the leader and a session at a follower that accepts data of `staleness`. */
  async function withSessions(
    staleness: string,
    tell: (parts: { client: Client; leader: Run; follower: Run; session: SqlSession }) => Promise<void>,
  ): Promise<void> {
    await story({ network: steadyNetwork, durationMs: 20_000 }, async (client) => {
      await splitAndGather(client, [], LEADER);
      const open = async (node: number): Promise<readonly [SqlSession, Run]> => {
        const opened = await client.call(node, ({ sql }) => openSession(sql));
        assert(opened.type === "response", "a session opens", opened);
        const run: Run = async (text) => {
          const call = await client.call(node, () => rowsOf(opened.value, text));
          assert(call.type === "response", "the statement succeeds", { text, call });
          return call.value[0]?.[0];
        };
        return [opened.value, run];
      };
      const [[first, leader], [session, follower]] = [await open(LEADER), await open(FOLLOWER)];
      await leader("create table t (id int primary key, n int); insert into t values (1, 1), (2, 1)");
      await follower(`set althing.max_staleness = '${staleness}'`);
      for (let i = 0; i < 8; i++) {
        await follower(BY_KEY);
        await client.sleep(60);
      }
      await tell({ client, leader, follower, session });
      await client.call(LEADER, () => first.close());
      await client.call(FOLLOWER, () => session.close());
    });
  }
  type Run = (text: string) => Promise<unknown>;
  const BY_KEY = "select n from t where id = 1";

  test("reads by key and in short scans without a message, and is stale for no longer than that", async () => {
    await withSessions("2s", async ({ client, leader, follower, session }) => {
      await leader("update t set n = 2");
      expect(await roundTrips(client, FOLLOWER, () => rowsOf(session, BY_KEY))).toBe(0);
      expect(await roundTrips(client, FOLLOWER, () => rowsOf(session, "select max(n) from t"))).toBe(0);
      expect([await follower(BY_KEY), await follower("select max(n) from t")]).toEqual([1, 1]);
      const direct = await client.call(FOLLOWER, async () => {
        await session.prepare("p", BY_KEY, []);
        await session.sync();
        await session.bind("", "p", []);
        await session.execute("", 0, true);
        await session.sync();
        const result = session.call({ name: "p", parse: undefined, read: () => [], formats: [], limits: undefined });
        await session.sync();
        return [result];
      });
      expect(direct).toMatchObject({ value: [{ all: [[1]] }] });
      await follower("begin read only");
      expect(await follower(BY_KEY)).toBe(1);
      await follower("commit");
      await client.sleep(2_000);
      expect(await follower(BY_KEY)).toBe(2);
    });
  });

  test("sees its own writes and never goes back, then reads locally again (follower-reads/session-order)", async () => {
    await withSessions("10s", async ({ client, leader, follower, session }) => {
      await follower("update t set n = 3 where id = 1");
      expect(await follower(BY_KEY)).toBe(3);
      await leader("update t set n = 4");
      await follower("begin");
      expect(await follower(BY_KEY)).toBe(4); // a transaction that may write is never stale
      await follower("rollback");
      expect(await follower(BY_KEY)).toBe(4);
      await leader("update t set n = 5");
      expect(await follower(`${BY_KEY} for update`)).toBe(5);
      for (let i = 0; i < 5; i++) {
        expect(await follower(BY_KEY)).toBe(5);
        await client.sleep(60);
      }
      expect(await roundTrips(client, FOLLOWER, () => rowsOf(session, BY_KEY))).toBe(0);
    });
  });

  test("follows a schema change of another session", async () => {
    await withSessions("10s", async ({ leader, follower }) => {
      await leader("alter table t add column m int default 7; create table u as select 'ü' as name");
      expect(await follower("select m from t where id = 1")).toBe(7);
      expect(await follower("select name from u")).toBe("ü");
    });
  });
});

test("the newest timestamp of a gateway includes a commit that had no snapshot", async () => {
  await story({ network: steadyNetwork }, async (client) => {
    await splitAndGather(client, [], 1);
    const call = await client.call(2, async ({ keyspace: { service } }) => {
      const outcome = await service.begin({ level: "read-committed" }).commit(keys.map((key) => ({ key, value: key })));
      return outcome.type === "committed" ? outcome.at - (service.staleSnapshots?.newest() ?? 0) : outcome;
    });
    expect(call).toEqual({ type: "response", value: 0 });
  });
});

test("a tablet that is no longer read gets no requests (follower-snapshot/on-demand)", async () => {
  const rates: number[] = [];
  await story({ network: steadyNetwork, durationMs: 20_000 }, async (client) => {
    await splitAndGather(client, ["b", "m"], 1);
    const read = async (some: readonly Uint8Array[], times: number): Promise<void> => {
      for (let i = 0; i < times; i++) {
        await client.call(2, async ({ keyspace: { service } }) => {
          const at = service.staleSnapshots?.within(MAX_AGE_MS, TIMESTAMP_ZERO);
          if (at !== undefined) for (const key of some) service.readNow?.({ type: "read", keys: [key], at });
        });
        await client.sleep(50);
      }
    };
    await read(keys, 20);
    await read(keys.slice(0, 1), 160);
    const call = await client.call(1, ({ keyspace }) => keyspace.admin.tablets());
    assert(call.type === "response", "the node lists its tablets", call);
    rates.push(...call.value.map(({ leading }) => leading?.requestsPerSecond ?? -1));
  });
  expect(rates.map((rate) => rate > 0)).toEqual([true, false, false]);
});
