/**
 * A node closes while its peers keep calling it. A call that outlasts the storage engine fails the engine's assertion,
 * and so the run. Other simulations either kill a node, or close all nodes after their clients have ended.
 */
import { expect } from "vitest";
import { AssertionError, assert } from "../../src/base/assert.ts";
import { EMPTY_BYTES, utf8 } from "../../src/base/bytes.ts";
import { nodeId } from "../../src/base/ids.ts";
import { PutRequest } from "../../src/coordination/messages.ts";
import { CallService } from "../../src/group/peers/node-calls.ts";
import { encodeTabletCall } from "../../src/node/tablets/tablet-call-wire.ts";
import { sleep } from "../../src/ports/clock.ts";
import { upperLayerEngines } from "../../src/sim/testing/engines.ts";
import { MixedCluster, type MixedNode } from "./lib/mixed-builds.ts";
import { testSeeds } from "./lib/seeds.ts";
import { openSession, rowsOf } from "./lib/sql-load.ts";

type Request = (peer: MixedNode, closing: number) => Promise<unknown>;

async function runSql({ sql }: MixedNode, ...statements: readonly string[]): Promise<void> {
  const session = await openSession(sql);
  try {
    for (const text of statements) await rowsOf(session, text);
  } finally {
    await session.close();
  }
}

function call({ node }: MixedNode, to: number, service: CallService, request: Uint8Array): Promise<Uint8Array> {
  assert(node.keyspace !== undefined, "the node stores data");
  return node.keyspace.calls.call(nodeId(to), service, request);
}

const requests: readonly Request[] = [
  (peer, closing) => call(peer, closing, CallService.survey, EMPTY_BYTES),
  async (peer, closing) => {
    for (const { tablet } of peer.node.keyspace?.descriptors ?? [])
      await call(peer, closing, CallService.tabletCalls, encodeTabletCall({ type: "middle", tablet }));
  },
  (peer) => runSql(peer, "update t set n = n + 1 where id = 1"),
  (peer) => runSql(peer, "select count(*), sum(n) from t"),
  ({ node }) => node.coordination.kv.put(PutRequest.decode(PutRequest.encode({ key: utf8("key") }))),
];

/** Keeps the controllers and the background tasks of all nodes busy. */
const split: Request = async ({ node: { keyspace }, ports }) => {
  const key = utf8(`key/${ports.random.below(1_000_000)}`);
  await keyspace?.admin.split(keyspace.map.at(key).descriptor.tablet, key);
};

/** Makes calls last longer: they wait for the free disk space, and for the event loop between slices of work. */
function slowDown({ ports: { clock, disk } }: MixedNode, delayMs: number): void {
  const freeBytes = disk.freeBytes.bind(disk);
  disk.freeBytes = () => sleep(clock, delayMs).then(freeBytes);
  clock.afterIteration = (callback) => void clock.timer(delayMs / 10, callback);
}

/** The node may be closed, so a request may fail. */
function ignoreUnlessBug(error: unknown): void {
  if (error instanceof AssertionError || error instanceof TypeError) throw error;
}

for (const consensus of upperLayerEngines) {
  testSeeds(`a node on ${consensus} closes under load and starts again`, { usual: 1, long: 20 }, async (seed) => {
    await MixedCluster.run({ seed, consensus, builds: ["new", "new", "new"] }, async (cluster) => {
      const { client } = cluster;
      const schema = ["create table t (id int primary key, n int)", "insert into t select generate_series(1, 300), 0"];
      await cluster.at(1, (at) => runSql(at, ...schema));
      for (const closing of [1, 2, 3]) {
        let isClosed = false;
        const load = async (request: Request, i: number): Promise<void> => {
          for (; !isClosed; await client.sleep(1))
            await cluster.at(((closing + (i % 2)) % 3) + 1, (peer) => request(peer, closing).catch(ignoreUnlessBug));
        };
        const close = async (): Promise<void> => {
          await cluster.at(closing, (at) => slowDown(at, 50 * (1 + (seed % 8))));
          await client.sleep(20 + (seed % 50));
          await cluster.at(closing, (at) => at.close());
          isClosed = true;
        };
        await Promise.all([close(), ...requests.map(load)]);
        await client.sleep(500); // calls that are still in progress reach the closed engine
        await cluster.restart(closing, "new");
      }
    });
  });
}

testSeeds(
  "node/failure-ends-waits: a node whose disk has failed closes at once",
  { usual: 1, long: 30 },
  async (seed) => {
    await MixedCluster.run({ seed, builds: ["new", "new", "new"] }, async (cluster) => {
      const { client } = cluster;
      const schema = ["create table t (id int primary key, n int)", "insert into t select generate_series(1, 300), 0"];
      await cluster.at(1, (at) => runSql(at, ...schema));
      for (const failing of [1, 2, 3]) {
        let isClosed = false;
        const load = async (request: Request, i: number): Promise<void> => {
          for (; !isClosed; await client.sleep(5))
            await cluster.at(((failing + i) % 3) + 1, (at) => request(at, failing).catch(ignoreUnlessBug));
        };
        const fail = async (): Promise<void> => {
          await client.sleep(20 + ((seed * 37) % 100));
          const closeMs = await cluster.at(failing, async (at) => {
            at.failSyncs();
            await at.node.failed;
            const failedMs = at.ports.clock.monotonicMs();
            await expect(at.node.coordination.directory.refresh()).rejects.toMatchObject({ code: "CLOSED" });
            await at.close().catch(ignoreUnlessBug);
            return at.ports.clock.monotonicMs() - failedMs;
          });
          isClosed = true;
          expect(closeMs).toBeLessThan(200);
        };
        await Promise.all([fail(), ...[split, ...requests].map(load)]);
        await cluster.restart(failing, "new");
      }
    });
  },
);
