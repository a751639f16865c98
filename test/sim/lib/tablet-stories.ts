/** Operators with a plan, for runs of `keyspace-scenario.ts` in which one thing follows from another. */
import { assert } from "../../../src/base/assert.ts";
import { type GroupId, nodeId } from "../../../src/base/ids.ts";
import type { ConsensusEngine } from "../../../src/config/node-config.ts";
import { encodeKey } from "../../../src/database/database-key.ts";
import type { KeyspaceAdmin } from "../../../src/node/tablets/keyspace-admin.ts";
import { sleep } from "../../../src/ports/clock.ts";
import type { Ports } from "../../../src/ports/ports.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import type { Engine, EngineOpener } from "../../../src/storage/engine/engine.ts";
import { memoryEngineOpener } from "../../../src/storage/engine/memory-engine.ts";
import type { KeyspaceNode, KeyspaceRunOptions } from "./keyspace-scenario.ts";

/** Runs an operation on the first tablet. */
export const toFirst = async (
  client: SimClient<KeyspaceNode>,
  node: number,
  work: (admin: KeyspaceAdmin, tablet: GroupId) => Promise<unknown>,
): Promise<void> => {
  const call = await client.call(node, async ({ keyspace: { admin } }) => {
    const [first] = await admin.tablets();
    assert(first !== undefined, "the keyspace exists");
    await work(admin, first.tablet);
  });
  assert(call.type === "response", "the operator gets an answer", call);
};

/** Writes to the engine of the tablets take this time, which may change during the run. */
export const slowWrites =
  (writeMs: (node: number) => number) =>
  (ports: Ports, node: number): EngineOpener => {
    const inner = memoryEngineOpener(ports);
    const open = async (folder: string): Promise<Engine> => {
      const engine = await inner.open(folder);
      const write = engine.write.bind(engine);
      engine.write = async (batch) => {
        const ms = folder.startsWith("tablets") ? writeMs(node) : 0;
        if (ms > 0) await sleep(ports.clock, ms);
        await write(batch);
      };
      return engine;
    };
    return { ...inner, open };
  };

/** Splits the first tablet, and continues when `node` has the new half, even if that will not serve for a long time. */
export const splitHere = async (client: SimClient<KeyspaceNode>, node: number, at: Uint8Array): Promise<void> => {
  const newest = async (): Promise<number> => {
    const call = await client.call(node, async ({ keyspace }) => [...keyspace.replicas].map(({ tablet }) => tablet));
    assert(call.type === "response", "the node answers", call);
    return Math.max(...call.value);
  };
  const before = await newest();
  void client.call(node, async ({ keyspace: { admin } }) => {
    const [first] = await admin.tablets();
    assert(first !== undefined, "the keyspace exists");
    await admin.split(first.tablet, at);
  });
  while ((await newest()) === before) await client.sleep(5);
};

/** Makes a node the leader of a tablet, or of the meta group if `tablet` is undefined. */
export async function lead(client: SimClient<KeyspaceNode>, tablet: GroupId | undefined, to: number): Promise<void> {
  for (;;) {
    for (let number = 1; number <= client.nodes; number++) {
      const call = await client.call(number, async ({ node, keyspace }) => {
        const replica = [...keyspace.replicas].find((one) => one.tablet === tablet);
        const group = tablet === undefined ? node.group : replica?.group;
        if (group?.isReadyLeader === true && number !== to) await group.transferLeader(nodeId(to));
        return group?.isReadyLeader === true;
      });
      if (number === to && call.type === "response" && call.value) return;
    }
    await client.sleep(20);
  }
}

/** Transfers all tablets that a node leads as their controllers would, but without waiting for their locks. */
export async function transferLeaders(client: SimClient<KeyspaceNode>, from: number): Promise<void> {
  await client.call(from, async ({ keyspace }) => {
    const led = keyspace.services.filter(({ replica }) => replica.group.isReadyLeader);
    await Promise.all(led.map(({ server, replica }) => server.transferring(() => replica.group.handOver())));
  });
}

/**
 * A node cannot reach the leader of a tablet. Meanwhile another tablet is split off it, comes to that node through its own
 * leader, and is merged away again. When the node catches up, it finds the split in the log of the first one.
 */
export function splitOfGivenUpTablet(consensus: ConsensusEngine): KeyspaceRunOptions {
  const [late, left, right] = [1, 3, 2];
  const holds = async (client: SimClient<KeyspaceNode>, tablet?: GroupId): Promise<boolean> => {
    const call = await client.call(late, async ({ keyspace }) => [...keyspace.replicas].map((one) => one.tablet));
    assert(call.type === "response", "the node answers", call);
    return call.value.some((one) => tablet === undefined || one === tablet);
  };
  return {
    consensus,
    durationMs: 17_500,
    loads: ["counter"],
    clients: 1,
    operations: async (client) => {
      const split = async (key: string): Promise<GroupId> => {
        let child: GroupId | undefined;
        await toFirst(client, right, async (admin, tablet) => {
          child = (await admin.split(tablet, encodeKey("split", key, 1_000))).right;
        });
        assert(child !== undefined, "the tablet was split");
        return child;
      };
      const beganMs = client.nowMs;
      await client.sleep(300);
      await lead(client, undefined, right);
      while (!(await holds(client))) await client.sleep(20); // after a slow first election the keyspace comes later
      await lead(client, await split("m"), right); // it is merged while the late node cannot reach the other leader
      await toFirst(client, right, (_, tablet) => lead(client, tablet, left));
      await client.sleep(Math.max(0, beganMs + 3_100 - client.nowMs)); // the late node cannot reach the first tablet's leader now
      await toFirst(client, right, (admin, tablet) => admin.merge(tablet));
      const child = await split("t");
      await lead(client, child, right);
      while (!(await holds(client, child))) await client.sleep(20);
      await toFirst(client, right, (admin, tablet) => admin.merge(tablet));
      while (await holds(client, child)) await client.sleep(20);
      assert(client.nowMs < beganMs + 13_000, "all this must happen while the link is down");
      await client.sleep(beganMs + 14_500 - client.nowMs);
      await split("b");
      // The halves of splits are opened together. Giving a tablet up comes after that, and must not wait either.
      await toFirst(client, right, (admin, tablet) => admin.merge(tablet));
      await split("c");
    },
    network: { datagram: undefined },
    usesRelays: false,
    faults: [
      {
        type: "partition",
        shape: "link",
        atMs: 3_000,
        cuts: [
          [late, left],
          [left, late],
        ],
        forMs: 12_500,
      },
    ],
  };
}
