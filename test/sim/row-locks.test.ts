/** Row locks on whole nodes: at a leader that has been replaced, and at a gate that waits for their holders. */
import { beforeAll, expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { LockDrain } from "../../src/node/tablets/lock-drain.ts";
import { sleep } from "../../src/ports/clock.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import type { KeyspaceNode } from "./lib/keyspace-scenario.ts";
import { roundTrips, splitAndGather, steadyNetwork, story } from "./lib/read-stories.ts";
import { openSession, rowsOf } from "./lib/sql-load.ts";
import { lead } from "./lib/tablet-stories.ts";

beforeAll(loadParser);

type Client = SimClient<KeyspaceNode>;

const KEY = utf8("a");

async function at<T>(client: Client, node: number, work: (node: KeyspaceNode) => Promise<T>): Promise<T> {
  const call = await client.call(node, work, { timeoutMs: 20_000 });
  assert(call.type === "response", "the node responds", call);
  return call.value;
}

async function put({ keyspace }: KeyspaceNode, text: string): Promise<string> {
  return (await keyspace.service.begin({ level: "read-committed" }).commit([{ key: KEY, value: utf8(text) }])).type;
}

async function readLocked({ keyspace }: KeyspaceNode, keys: readonly Uint8Array[] = [KEY]): Promise<string> {
  const transaction = keyspace.service.begin({ level: "read-committed" });
  const result = await transaction.run([], { type: "read", keys, lock: "update" });
  transaction.abort();
  return result.type === "values" ? fromUtf8(result.values[0] ?? utf8("none")) : result.type;
}

test.each([
  ["its own node", 1, [KEY]],
  ["another node, for several keys", 5, [KEY, utf8("b")]],
])("tablet-server/proved-grant: a replaced leader returns no stale value to %s", async (_, reader, keys) => {
  const cuts = [2, 3].flatMap((other) => [[1, other] as const, [other, 1] as const]);
  const faults = [
    { type: "partition", shape: "link", atMs: 7_000, cuts, forMs: 3_000 },
    { type: "pause", atMs: 7_750, node: 1, forMs: 650 },
  ] as const;
  const network = { datagram: undefined };
  await story({ nodes: 5, network, usesRelays: false, faults, durationMs: 11_000 }, async (client, until) => {
    await splitAndGather(client, [], 1);
    await lead(client, undefined, 4);
    expect(await at(client, reader, (node) => put(node, "old"))).toBe("committed");
    await until(7_000);
    const leaderAt2 = async ({ keyspace }: KeyspaceNode) => keyspace.services[0]?.leader ?? 1;
    while ((await at(client, 2, leaderAt2)) === 1) await client.sleep(10);
    expect(await at(client, 2, (node) => put(node, "new"))).toBe("committed");
    await until(8_390); // node 1 serves the read before it has noticed anything
    expect(await at(client, reader, (node) => readLocked(node, keys))).not.toBe("old");
  });
});

test("tablet-server/proved-grant: the proof costs no round trip of its own", async () => {
  await story({ network: steadyNetwork }, async (client) => {
    await splitAndGather(client, [], 1);
    expect([await roundTrips(client, 1, readLocked), await roundTrips(client, 2, readLocked)]).toEqual([1, 2]);
  });
});

test("lock-gate/leases-pass: new writers do not, so a drain ends under a load on one row", async () => {
  await story({ nodes: 1, durationMs: 8_000 }, async (client) => {
    const waitedMs = await at(client, 1, async ({ sql, keyspace, clock }) => {
      const sessions = [await openSession(sql), await openSession(sql), await openSession(sql)] as const;
      await rowsOf(sessions[0], "create table t (id int primary key, n int); insert into t values (1, 0)");
      let isDrained = false;
      const writers = sessions.map(async (session) => {
        while (!isDrained) {
          await rowsOf(session, "begin; lock table t in row exclusive mode nowait; update t set n = n + 1");
          await sleep(clock, 50);
          await rowsOf(session, "commit");
        }
        await session.close();
      });
      await sleep(clock, 200);
      const drain = new LockDrain(keyspace.services[0]?.server ?? expect.unreachable(), clock);
      const fromMs = clock.monotonicMs();
      while (drain.step() !== "proceed" && drain.waitedMs < 5_000) await sleep(clock, 10);
      const forMs = clock.monotonicMs() - fromMs;
      isDrained = true;
      await Promise.all(writers);
      return forMs;
    });
    expect(waitedMs).toBeLessThan(3_000); // simulated time
  });
});
