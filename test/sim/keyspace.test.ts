/**
 * The keyspace on whole nodes under faults. `lib/keyspace-scenario.ts` says what must hold. The number of a seed
 * decides what it runs.
 */
import { describe, expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { AlthingError, hasCode } from "../../src/base/errors.ts";
import { type GroupId, type NodeId, nodeId } from "../../src/base/ids.ts";
import type { Database } from "../../src/database/database.ts";
import { encodeKey } from "../../src/database/database-key.ts";
import { containsKey } from "../../src/keyspace/key-range.ts";
import { GroupRegistry } from "../../src/node/group-registry.ts";
import type { Keyspace } from "../../src/node/tablets/keyspace.ts";
import { sleep } from "../../src/ports/clock.ts";
import type { Ports } from "../../src/ports/ports.ts";
import type { Fault } from "../../src/sim/faults/faults.ts";
import { defaultNetwork } from "../../src/sim/network/sim-network.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { isLong, upperLayerEngines } from "../../src/sim/testing/engines.ts";
import type { EngineOpener } from "../../src/storage/engine/engine.ts";
import { memoryEngineOpener } from "../../src/storage/engine/memory-engine.ts";
import {
  firstShapeOf,
  type KeyspaceNode,
  type KeyspaceRunOptions,
  keyspaceScenario,
  shapeOf,
  type Tally,
} from "./lib/keyspace-scenario.ts";
import { sumOf, testSeeds } from "./lib/seeds.ts";
import { runSeeded } from "./lib/stalls.ts";
import { lead, slowWrites, splitHere, splitOfGivenUpTablet, toFirst } from "./lib/tablet-stories.ts";

async function run(seed: number, options: KeyspaceRunOptions, simulate = runSimulation): Promise<Tally> {
  const scenario = keyspaceScenario(seed, options);
  await simulate(scenario);
  return scenario.tally;
}

describe("the keyspace under faults", () => {
  testSeeds("keeps its guarantees and leaves nothing behind", { usual: 3, long: 100 }, async (seed) => {
    await run(seed, { ...shapeOf(seed), durationMs: 6_000 }, runSeeded);
  });

  // A lease may end while a process is suspended between a read and its response.
  testSeeds(
    "reads that are answered at once are strictly serializable",
    { usual: 3, long: 200, further: 17 },
    async (seed) => {
      const shape = { ...shapeOf(seed), consensus: "raft", level: "serializable", readsNow: true } as const;
      const scenario = keyspaceScenario(seed, {
        ...shape,
        loads: ["append", "register"],
        clients: 3,
        durationMs: 3_000,
      });
      // With leases a tablet's first election takes a whole timeout. The start is no stall, so the clients wait for it.
      const leads = ({ keyspace }: KeyspaceNode) => [...keyspace.replicas].some(({ group }) => group.isReadyLeader);
      await runSeeded({ ...scenario, isReady: (running) => running.some(leads) });
      return scenario.tally;
    },
    (runs) => expect(sumOf(runs, ({ readsNow }) => readsNow)).toBeGreaterThan(20),
  );
});

const calm = { meanMs: 0.5, datagram: undefined };

/** The given nodes lose power at the `write`th change of their disks, counted from `atMs` on. */
const killed = (nodes: readonly number[], atMs: number, write: number): readonly Fault[] =>
  nodes.map((node) => ({
    type: "kill-at-write",
    atMs,
    node,
    write,
    when: write % 2 === 0 ? "after" : "before",
    mode: "power",
    downMs: 100 + 200 * node,
  }));

/** Splits the accounts of the bank, and merges the halves from 1,505 ms on. */
async function splitThenMerge(client: SimClient<KeyspaceNode>): Promise<void> {
  const beganMs = client.nowMs;
  const first = async ({ admin }: Keyspace): Promise<GroupId> => {
    const [tablet] = await admin.tablets();
    assert(tablet !== undefined, "the keyspace exists");
    return tablet.tablet;
  };
  await client.sleep(400);
  const at = encodeKey("split", "account/06", 1_000);
  await client.call(1, async ({ keyspace }) => await keyspace.admin.split(await first(keyspace), at));
  await client.sleep(beganMs + 1_505 - client.nowMs);
  await client.call(1, async ({ keyspace }) => await keyspace.admin.merge(await first(keyspace)));
}

describe.each(upperLayerEngines)("nodes that lose power together, on %s", (consensus) => {
  test("a keyspace is created, at whichever write all initial members fail", async () => {
    for (let write = 1; write <= 24; write++) {
      const { committed } = await run(1, {
        consensus,
        durationMs: 1_000,
        loads: ["counter"],
        clients: 1,
        operations: [],
        network: calm,
        faults: killed([1, 2, 3], 1, write),
      });
      expect(committed, `write ${write}`).toBeGreaterThan(0);
    }
  });

  test("a tablet is split, at whichever write most of its nodes fail", async () => {
    let splits = 0;
    for (let write = 1; write <= 40; write += 3) {
      const tally = await run(1, {
        consensus,
        durationMs: 2_000,
        loads: ["counter", "bank"],
        clients: 1,
        operations: ["split"],
        network: calm,
        faults: killed([1, 2], 850, write),
      });
      splits += tally.tablets - 1;
    }
    expect(splits).toBeGreaterThan(10);
  });

  test("two tablets are merged, at whichever write all their nodes fail", async () => {
    let merged = 0;
    for (let write = 1; write <= 40; write += 4) {
      const { tablets } = await run(1, {
        consensus,
        durationMs: 3_000,
        loads: ["counter", "bank"],
        clients: 1,
        operations: splitThenMerge,
        network: calm,
        faults: killed([1, 2, 3], 1_500, write),
      });
      if (tablets === 1) merged++;
    }
    expect(merged).toBeGreaterThan(5);
  });
});

describe.each(upperLayerEngines)("an empty node in the middle of a move, on %s", (consensus) => {
  test.each([1, 2, 3])(
    "no member leaves before the remaining ones have the state: node %i is drained while another one is wiped",
    async (drained) => {
      const wiped = (drained % 3) + 1;
      const { tidyMs } = await run(1, {
        consensus,
        durationMs: 5_000,
        loads: ["counter"],
        operations: async (client) => {
          await client.sleep(1_600); // the other one is down
          const node = ((drained + 1) % 3) + 1;
          await client.call(
            node,
            async ({ keyspace }) => await keyspace.admin.drain(nodeId(drained), true, { force: true }),
          );
        },
        network: calm,
        faults: [{ type: "wipe", atMs: 1_500, node: wiped, downMs: 3_500 }],
      });
      expect(tidyMs).toBeLessThan(10_000);
    },
  );
});

/** The disk of node `node`, and the engine of its tablets, can be slow. */
const slowEngines =
  (slow: (life: { readonly node: number; readonly isFirst: boolean }) => { openMs?: number; writeMs?: number }) =>
  (ports: Ports, node: number): EngineOpener => {
    const inner = memoryEngineOpener(ports);
    return {
      ...inner,
      open: async (folder) => {
        if (!folder.startsWith("tablets")) return await inner.open(folder);
        const isFirst = (await ports.disk.list(folder)).length === 0;
        const { openMs = 0, writeMs = 0 } = slow({ node, isFirst });
        if (openMs > 0) await sleep(ports.clock, openMs);
        const engine = await inner.open(folder);
        const write = engine.write.bind(engine);
        let writes = 0;
        engine.write = async (batch) => {
          if (writes++ > 0 && writeMs > 0) await sleep(ports.clock, writeMs); // the first write creates the keyspace
          await write(batch);
        };
        return engine;
      },
    };
  };

/** Splits and merges whatever there is, without a pause. Rejected operations are part of it. */
async function splitAndMerge(client: SimClient<KeyspaceNode>): Promise<void> {
  while (!client.stopping) {
    await client.sleep(client.random.between(50, 600));
    await client.call(client.anyNode(), async ({ keyspace: { admin } }) => {
      const tablets = await admin.tablets();
      const { tablet } = client.random.pick(tablets);
      if (tablets.length > 1 && client.random.chance(0.5)) await admin.merge(tablet);
      else await admin.split(tablet, undefined);
    });
  }
}

/**
 * Two of three nodes have most changes in their logs only, so they find splits and merges there when they start again.
 */
test.each([
  [2002, "most members of a new tablet have missed the split, because they got a snapshot of the old one"],
  [2003, "nodes restart between a merge and a split"],
])("tablets are split and merged while nodes with slow engines restart, seed %i: %s", async (seed) => {
  await run(seed, {
    ...shapeOf(seed),
    nodes: 3,
    durationMs: 8_000,
    loads: ["counter", "bank"],
    clients: 1,
    operations: splitAndMerge,
    engines: slowWrites((node) => ((seed + node) % 3 === 0 ? 0 : 1_500)),
    faults: ["crash", "kill-at-write", "wipe", "slow-disk"],
  });
});

describe.each(upperLayerEngines)("a node that comes back late, on %s", (consensus) => {
  test("also gives up a tablet that all members it knows have left", async () => {
    const { tidyMs } = await run(1, {
      consensus,
      nodes: 5,
      durationMs: 9_000,
      loads: ["counter"],
      clients: 1,
      operations: async (client) => {
        const move = (...to: number[]): Promise<void> =>
          toFirst(client, 5, (admin, tablet) => admin.move(tablet, to.map(nodeId)));
        await client.sleep(300);
        await move(1, 2, 3);
        await client.sleep(2_700); // now node 1 is down
        await move(2, 4, 5);
        await client.sleep(1_500);
        await move(4, 5);
      },
      network: calm,
      faults: [{ type: "crash", atMs: 2_500, node: 1, mode: "process", downMs: 5_500 }],
    });
    expect(tidyMs).toBeLessThan(10_000);
  });

  test("opens a new empty half of a tablet only after the original, whose log may contain the only other copy (replicas/never-empty)", async () => {
    const atMs = 505; // two nodes have the split in their logs, and the third one has the new tablet
    const { tablets } = await run(1, {
      consensus,
      durationMs: 6_000,
      loads: ["counter", "bank"],
      clients: 1,
      engines: slowEngines(({ node, isFirst }) => (isFirst ? { writeMs: node === 3 ? 0 : 1_000 } : { openMs: 2_000 })),
      operations: async (client) => {
        await client.sleep(400);
        const at = encodeKey("split", "account/06", 1_000);
        await splitHere(client, 3, at);
      },
      network: calm,
      faults: [
        ...[1, 2].map((node): Fault => ({ type: "crash", atMs, node, mode: "power", downMs: 300 })),
        { type: "wipe", atMs: 2_860, node: 3, downMs: 700 },
      ],
    });
    expect(tablets).toBe(2);
  });

  test.each([2, 4])(
    "does not begin the new half of a tablet empty that took in its neighbour just before (tablet-control/split-complete), seed %i",
    async (seed) => {
      let writeMs = 0;
      const crashMs = 3_500;
      const { tablets } = await run(seed, {
        consensus,
        durationMs: 6_000,
        loads: ["counter", "bank"],
        clients: 1,
        // Only node 3 writes checkpoints, so the others find the merge and the split in their logs when they start
        // again.
        engines: slowWrites((node) => (node === 3 ? 0 : writeMs)),
        operations: async (client) => {
          const beganMs = client.nowMs;
          await client.sleep(300);
          await toFirst(client, 3, (admin, tablet) => admin.split(tablet, encodeKey("split", "account/03", 1_000)));
          await toFirst(client, 3, (_, tablet) => lead(client, tablet, 3));
          writeMs = 20_000;
          await toFirst(client, 3, (admin, tablet) => admin.merge(tablet));
          await splitHere(client, 3, encodeKey("split", "account/06", 1_000));
          await client.sleep(300);
          // After the crash each node knows immediately of the new half, if it was declared complete.
          for (const node of [1, 2, 3]) await client.call(node, ({ node: { group } }) => group.checkpoint());
          assert(client.nowMs < beganMs + crashMs, "the tablet was split before the crash", {
            at: client.nowMs - beganMs,
          });
          writeMs = 0;
        },
        network: calm,
        faults: [
          ...[1, 2, 3].map((node): Fault => ({ type: "crash", atMs: crashMs, node, mode: "power", downMs: 300 })),
          { type: "wipe", atMs: crashMs + 450, node: 3, downMs: 700 },
        ],
      });
      expect(tablets).toBe(2);
    },
  );

  test("continues to open tablets when its log contains the split of one that it has given up (replicas/one-at-a-time)", async () => {
    expect((await run(1, splitOfGivenUpTablet(consensus))).tablets).toBe(2);
  });

  test("without its store gives up tablets that are gone, so that its log does not keep them", async () => {
    const disks = new Map<number, Ports>();
    const slow = slowEngines(({ node, isFirst }) => ({ openMs: node === 3 && isFirst && disks.has(node) ? 1_500 : 0 }));
    let hosted: readonly GroupId[] = [];
    await run(1, {
      consensus,
      durationMs: 9_000,
      loads: ["counter", "bank"],
      clients: 1,
      engines: (ports, node) => {
        const opener = slow(ports, node);
        return {
          ...opener,
          open: async (folder) => {
            const engine = await opener.open(folder);
            if (folder.startsWith("tablets")) disks.set(node, ports);
            return engine;
          },
        };
      },
      operations: async (client) => {
        await client.sleep(400);
        const at = encodeKey("split", "account/06", 1_000);
        await toFirst(client, 1, (admin, tablet) => admin.split(tablet, at));
        await client.sleep(2_500); // now node 3 is down
        await toFirst(client, 1, (admin, tablet) => admin.merge(tablet));
        await client.sleep(5_500);
        const call = await client.call(3, async () => {
          const ports = disks.get(3);
          assert(ports !== undefined, "its tablets are open");
          const { replicas: lives } = await GroupRegistry.open(ports);
          return [...lives].flatMap(([group, { type }]) => (type === "hosted" ? [group] : []));
        });
        if (call.type === "response") hosted = call.value;
      },
      network: calm,
      faults: [{ type: "lost-directory", atMs: 2_000, node: 3, directory: "tablets", downMs: 3_000 }],
    });
    expect(hosted).toHaveLength(1);
  });
});

describe.each(upperLayerEngines)("two nodes with slow disks, on %s", (consensus) => {
  test("keep a tablet until its new half is durable, because the third node has the only other copy", async () => {
    let writeMs = 0;
    const { tablets } = await run(1, {
      consensus,
      nodes: 5,
      durationMs: 9_000,
      loads: ["counter", "bank"],
      clients: 1,
      engines: slowWrites((node) => (node === 2 || node === 3 ? writeMs : 0)),
      operations: async (client) => {
        const move = (...to: number[]): Promise<void> =>
          toFirst(client, 1, (admin, tablet) => admin.move(tablet, to.map(nodeId)));
        await client.sleep(300);
        await move(1, 2, 3);
        await client.sleep(2_500);
        writeMs = 1_500;
        await client.sleep(1_270); // both are writing a checkpoint without the split
        const at = encodeKey("split", "account/06", 1_000);
        await splitHere(client, 1, at);
        await move(1, 4, 5);
        await client.sleep(3_000);
        writeMs = 0;
      },
      network: calm,
      faults: [{ type: "wipe", atMs: 5_300, node: 1, downMs: 1_500 }],
    });
    expect(tablets).toBe(2);
  });
});

test.each(upperLayerEngines)(
  "two tablets are merged although the right one has just moved to other nodes, on %s",
  async (consensus) => {
    const { tablets, tidyMs } = await run(1, {
      consensus,
      nodes: 7,
      durationMs: 6_000,
      loads: ["counter", "bank"],
      clients: 1,
      operations: async (client) => {
        await client.sleep(400);
        const others = (...nodes: readonly NodeId[]): readonly NodeId[] =>
          [1, 2, 3, 4, 5, 6, 7].map(nodeId).filter((id) => !nodes.includes(id));
        await toFirst(client, 1, async (admin, tablet) => {
          await admin.split(tablet, encodeKey("split", "account/06", 1_000));
          const [left] = await admin.tablets();
          await admin.move(tablet, others(...(left?.replicas ?? [])).slice(0, 3));
        });
        await client.sleep(4_000); // now no node has both
        await toFirst(client, 1, async (admin, tablet) => {
          const [left, right] = await admin.tablets();
          assert(left !== undefined && right !== undefined, "there are two tablets", { left, right });
          await admin.move(right.tablet, others(...left.replicas, ...right.replicas));
          await admin.merge(tablet);
        });
      },
      network: calm,
      faults: [],
    });
    expect(tablets).toBe(1);
    expect(tidyMs).toBeLessThan(10_000);
  },
);

describe.each(upperLayerEngines)("a leader that was replaced and does not know it yet, on %s", (consensus) => {
  /** Reads under a lock, and rolls back to the savepoint before it: the lock is gone when the transaction commits. */
  const readInSavepoint = (database: Database): Promise<unknown> =>
    database.transaction(
      async (tx) => {
        let seen: unknown;
        const inner = tx.savepoint(async () => {
          seen = await tx.get("x", { lock: "update" });
          throw new Error("undone");
        });
        await inner.catch((error: unknown) => {
          if (error instanceof AlthingError) throw error;
        });
        return seen;
      },
      { isolation: "read-committed" },
    );

  test("READ COMMITTED returns no overwritten value, although its lock is released before the commit (isolation/locked-value)", async () => {
    const cutOffMs = 1_800;
    const reads: unknown[] = [];
    await run(1, {
      consensus,
      nodes: 5,
      durationMs: 5_000,
      loads: ["counter"],
      clients: 1,
      operations: async (client) => {
        const beganMs = client.nowMs;
        await client.sleep(300);
        await toFirst(client, 4, (admin, tablet) => admin.move(tablet, [1, 2, 3].map(nodeId)));
        await lead(client, undefined, 5);
        await toFirst(client, 4, (_, tablet) => lead(client, tablet, 1));
        for (const gateway of [4, 5]) await client.call(gateway, ({ database }) => database.put("x", "old"));
        await client.sleep(beganMs + cutOffMs + 10 - client.nowMs);
        const written = await client.call(2, ({ database }) => database.put("x", "new"), { timeoutMs: 5_000 });
        assert(written.type === "response", "the others elect a leader", written);
        for (const gateway of [4, 5, 4, 5]) {
          const read = await client.call(gateway, ({ database }) => readInSavepoint(database), { timeoutMs: 5_000 });
          if (read.type === "response") reads.push(read.value);
        }
      },
      network: calm,
      usesRelays: false,
      faults: [
        {
          type: "partition",
          shape: "halves",
          atMs: cutOffMs,
          cuts: [
            [1, 2],
            [2, 1],
            [1, 3],
            [3, 1],
          ],
          forMs: 2_000,
        },
        { type: "reset", atMs: cutOffMs + 1, a: 1, b: 2 },
        { type: "reset", atMs: cutOffMs + 1, a: 1, b: 3 },
      ],
    });
    expect(reads).toEqual(["new", "new", "new", "new"]);
  });
});

/**
 * Row 14 of the failure matrix (docs/internals/two-phase-commit.md). The other rows are in
 * `test/sim/txn/failure-matrix.test.ts`.
 */
describe.each(upperLayerEngines)("row 14: clocks jump by hours, forward and back, on %s", (consensus) => {
  const all = [1, 2, 3] as const;
  const jump = (atMs: number, node: number, hours: number): Fault => {
    return { type: "clock-jump", atMs, node, byMs: hours * 3_600_000 };
  };

  test("no outcome depends on them, no client waits, and old versions can be read for as long as usual", async () => {
    const historyMs = 1_500;
    const key = encodeKey("read", "seen", 1_000);
    let readers = 0;
    let slowestMs = 0;
    const { committed, unknown, tidyMs } = await run(1, {
      consensus,
      durationMs: 6_000,
      loads: ["bank", "counter"],
      tuning: { controller: { historyMs } },
      operations: async (client) => {
        const ask = async <T>(node: number, work: (at: KeyspaceNode) => Promise<T>): Promise<T> => {
          const sinceMs = client.nowMs;
          const call = await client.call(node, work);
          assert(call.type === "response", "all nodes are up", call);
          slowestMs = Math.max(slowestMs, client.nowMs - sinceMs);
          return call.value;
        };
        while (!client.stopping) {
          const node = client.anyNode();
          const untilMs = client.nowMs + historyMs - 300;
          const reader = await ask(node, async ({ keyspace }) => keyspace.service.begin({ level: "repeatable-read" }));
          const before = await ask(node, () => reader.run([], { type: "read", keys: [key] }));
          assert(before.type === "values", "a reader finds something", before);
          while (client.nowMs < untilMs) {
            await ask(client.anyNode(), ({ database }) => database.put("seen", client.nowMs));
            await client.sleep(50);
          }
          expect(await ask(node, () => reader.run([], { type: "read", keys: [key] }))).toEqual(before);
          reader.abort();
          readers++;
        }
      },
      network: defaultNetwork,
      faults: [
        ...all.map((node) => jump(1_500 + 100 * node, node, 1)), // one of the nodes hands out the timestamps
        ...all.map((node) => jump(3_500 + 100 * node, node, -2)),
      ],
    });
    expect(readers).toBeGreaterThan(3);
    expect(slowestMs).toBeLessThan(500);
    expect(unknown).toBe(0);
    expect(committed).toBeGreaterThan(100);
    expect(tidyMs).toBeLessThan(5_000);
  });

  test("timestamps never go back, even if the next node that hands them out is hours behind", async () => {
    const seen: { readonly atMs: number; readonly us: number }[] = [];
    const { committed, tidyMs } = await run(1, {
      consensus,
      durationMs: 6_000,
      loads: ["bank", "counter"],
      operations: async (client) => {
        while (!client.stopping) {
          const call = await client.call(client.anyNode(), ({ node }) => node.coordination.timestamps.next());
          if (call.type === "response") {
            const last = seen.at(-1)?.us ?? 0;
            assert(call.value > last, "timestamps never go back", { last, next: call.value });
            seen.push({ atMs: client.nowMs, us: call.value });
          }
          await client.sleep(10);
        }
      },
      network: defaultNetwork,
      faults: [
        ...all.map((node) => jump(500, node, 1)),
        ...all.flatMap((node): readonly Fault[] => {
          const atMs = 500 + 1_500 * node;
          const others = all.filter((other) => other !== node);
          const crash: Fault = { type: "crash", atMs: atMs + 10, node, mode: "process", downMs: 400 };
          return [...others.map((other) => jump(atMs, other, -2)), crash];
        }),
      ],
    });
    const [first, last] = [seen[0], seen.at(-1)];
    assert(first !== undefined && last !== undefined, "timestamps were handed out");
    // Timestamps rise faster than time while they follow a clock that is ahead. This shows that some node has read
    // that clock.
    expect(last.us - first.us).toBeGreaterThan(2_000 * (last.atMs - first.atMs));
    expect(committed).toBeGreaterThan(100);
    expect(tidyMs).toBeLessThan(5_000);
  });
});

/**
 * Runs an operation on node 1.
 * If several operations declare a change at the same moment, one succeeds and the others retry.
 */
async function operate<T>(client: SimClient<KeyspaceNode>, work: (keyspace: Keyspace) => Promise<T>): Promise<T> {
  for (;;) {
    const call = await client.call(1, ({ keyspace }) => work(keyspace), { timeoutMs: 20_000 });
    if (call.type === "response") return call.value;
    assert(call.type === "error" && hasCode(call.error, "CONFLICT"), "the operator gets an answer", call);
    await client.sleep(client.random.between(1, 20));
  }
}

function holderOf({ descriptors }: Keyspace, key: Uint8Array): GroupId {
  const holder = descriptors.find(({ range }) => containsKey(range, key));
  assert(holder !== undefined, "the keyspace exists");
  return holder.tablet;
}

/** Splits before each of `keys`, which are sorted: first a few splits one after the other, then all parts at the same time. */
async function splitAt(client: SimClient<KeyspaceNode>, keys: readonly Uint8Array[]): Promise<void> {
  const split = (at: Uint8Array): Promise<unknown> =>
    operate(client, (keyspace) => keyspace.admin.split(holderOf(keyspace, at), at));
  const size = Math.ceil(keys.length / 5);
  const parts = Array.from({ length: 5 }, (_, i) => keys.slice(i * size, (i + 1) * size));
  for (const [first] of parts) if (first !== undefined) await split(first);
  await Promise.all(
    parts.map(async ([, ...others]) => {
      for (const at of others) await split(at);
    }),
  );
}

describe.each(upperLayerEngines)("fifty tablets on five nodes, on %s", (consensus) => {
  const numbered = (prefix: string, count: number): readonly string[] =>
    Array.from({ length: count }, (_, i) => prefix + String(i).padStart(2, "0"));
  /** Sorted, within the keys of all loads and beyond them. */
  const cuts = [
    ...numbered("account/", 12),
    "counter",
    ...["list/k1", "list/k2", "list/k3", "list/k4", "list/k5"],
    ...["register/k1", "register/k2", "register/k3", "register/k4", "register/k5", "register/k6"],
    ...numbered("spare/", 25),
  ].map((key) => encodeKey("split", key, 1_000));

  test("are split, moved, drained and merged under load, while a node is down", async () => {
    const drained = nodeId(2);
    const merged = cuts.filter((_, i) => i % 6 === 1);
    const moved = cuts.filter((_, i) => i % 6 === 2); // each is the right neighbour of a tablet that it is merged into
    let most = 0;
    const { tablets, committed, tidyMs } = await run(1, {
      consensus,
      nodes: 5,
      durationMs: 7_000,
      clients: 1,
      operations: async (client) => {
        await operate(client, (keyspace) => keyspace.bootstrap());
        await splitAt(client, cuts);
        most = await operate(client, async ({ descriptors }) => descriptors.length);
        await operate(client, ({ admin }) => admin.drain(drained, true));
        for (const [i, key] of moved.entries()) {
          const to = [1, 3, 4, 5].filter((_, at) => at !== i % 4).map(nodeId);
          await operate(client, (keyspace) => keyspace.admin.move(holderOf(keyspace, key), to));
        }
        await Promise.all(
          merged.map((key) => operate(client, (keyspace) => keyspace.admin.merge(holderOf(keyspace, key)))),
        );
        const isEmpty = (): Promise<boolean> =>
          operate(client, async ({ descriptors }) => !descriptors.some(({ replicas }) => replicas.includes(drained)));
        while (!(await isEmpty())) await client.sleep(50);
      },
      network: defaultNetwork,
      faults: [{ type: "crash", atMs: 2_900, node: 3, mode: "power", downMs: 1_500 }],
    });
    expect(most).toBe(cuts.length + 1);
    expect(tablets).toBe(most - merged.length);
    expect(committed).toBeGreaterThan(100);
    expect(tidyMs).toBeLessThan(10_000);
  });
});

if (isLong) {
  describe("seeds that have found a bug", () => {
    const few = { clients: 1, durationMs: 7_000 } as const;
    const found: readonly (readonly [number, string, KeyspaceRunOptions])[] = [
      [
        3,
        "a learner learns of its removal, which happened while it was cut off",
        { ...firstShapeOf(3), clients: 1, durationMs: 6_000 },
      ],
      [20, "an empty replica from an outdated map is given up", { ...firstShapeOf(20), durationMs: 6_000 }],
      [
        6010,
        "a tablet returns while a full disk prevents its deletion",
        { ...firstShapeOf(6010), level: "serializable", tuning: { commitForm: "staged" }, durationMs: 7_000 },
      ],
      [
        6046,
        "a tablet is given to a node with a full disk",
        { ...firstShapeOf(6046), ...few, faults: ["full-disk", "wipe", "crash", "partition"] },
      ],
      [20_345, "a disk fails while a new node prepares a tablet", { ...firstShapeOf(20_345), durationMs: 6_000 }],
      [
        20_496,
        "a member with a lost folder is not counted as active after its leader was paused",
        { ...firstShapeOf(20_496), durationMs: 6_000 },
      ],
      [
        71_026,
        "a voter without its disk counts as present, and the last other voter is removed",
        { ...firstShapeOf(71_026), durationMs: 6_000 },
      ],
    ];
    test.each(found)("seed %i: %s", async (seed, _what, options) => {
      await run(seed, options);
    });
  });
}
