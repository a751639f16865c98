/**
 * Self-repair and placement on whole nodes (design/consensus.md#placement-and-repair). Every run ends with the checks
 * of `keyspace-scenario.ts`.
 */
import { expect, test, vi } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { nodeId } from "../../src/base/ids.ts";
import { replicationAdvice } from "../../src/client/health/replication-advice.ts";
import { encodeKey } from "../../src/database/database-key.ts";
import type { Replication } from "../../src/node/replication/replication.ts";
import type { ReplicationReport } from "../../src/node/replication/replication-report.ts";
import { sleep } from "../../src/ports/clock.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { type KeyspaceNode, keyspaceScenario, shapeOf } from "./lib/keyspace-scenario.ts";
import { story } from "./lib/read-stories.ts";
import { testSeeds } from "./lib/seeds.ts";
import { runSeeded } from "./lib/stalls.ts";
import { lead, toFirst } from "./lib/tablet-stories.ts";

type Client = SimClient<KeyspaceNode>;

const tuning = { controller: {}, files: { blobBytes: 8_192, upkeep: { checkMs: 1_500, restShare: 1 } } };
const network = { datagram: undefined };
const keys = (count: number): string[] => Array.from({ length: count }, (_, i) => `k${String(i).padStart(2, "0")}`);
/** Eight consecutive blobs share a slot. With ten slots, every node owns some of them. */
const FILES = 80;
const isLong = process.env["ALTHING_LONG"] === "1";

async function at<T>(client: Client, node: number, work: (node: KeyspaceNode) => Promise<T>): Promise<T> {
  const call = await client.call(node, work, { timeoutMs: 20_000 });
  if (call.type === "error") throw call.error;
  assert(call.type === "response", "the node responds", call);
  return call.value;
}

function replicationOf({ node }: KeyspaceNode): Replication {
  assert(node.replication !== undefined, "a data node");
  return node.replication;
}

const report = (client: Client): Promise<ReplicationReport> => at(client, 1, (node) => replicationOf(node).report());
const stop = (client: Client, id: number): Promise<readonly string[]> =>
  at(client, 1, (node) => replicationOf(node).reasonsNotToStop([nodeId(id)]));
const set = (client: Client, name: string, value: string): Promise<unknown> =>
  at(client, 1, ({ node }) => node.coordination.settings.set(name, value));
const isWhole = ({ tablets, blobs }: ReplicationReport): boolean =>
  tablets.underReplicated + tablets.unavailable + tablets.moving + blobs.underReplicated + blobs.unavailable === 0;

async function reportWhen(
  client: Client,
  withinMs: number,
  isDone: (report: ReplicationReport) => boolean,
): Promise<ReplicationReport> {
  for (const untilMs = client.nowMs + withinMs; ; await client.sleep(250)) {
    const now = await report(client);
    if (isDone(now)) return now;
    assert(client.nowMs < untilMs, `the cluster gets there in time: ${JSON.stringify(now)}`);
  }
}

/** Creates a tablet for each key, and some files of one blob each. */
async function fill(client: Client, starts: readonly string[], files = FILES): Promise<void> {
  await at(client, 1, async ({ keyspace, node }) => {
    await keyspace.database.put("first", 1);
    for (const start of starts) {
      const key = encodeKey("split", start, 1_000);
      await keyspace.admin.split(keyspace.map.at(key).descriptor.tablet, key);
    }
    await node.files?.objects.createBucket("bucket", { owner: "" });
  });
  await putFiles(client, keys(files), 6_000);
}

async function putFiles(client: Client, names: readonly string[], bytes: number): Promise<void> {
  await at(client, 1, async ({ node }) => {
    const objects = node.files?.objects ?? expect.unreachable();
    for (const key of names) {
      const writer = objects.contents.write();
      await writer.write(new Uint8Array(bytes));
      const content = await writer.finish();
      await objects.put({ bucket: "bucket", key, content, etag: key, headers: {}, metadata: {}, tags: {} });
    }
  });
}

/** The blobs on the disks of these nodes, whatever the report says. */
async function blobCopies(client: Client, nodes: readonly number[]): Promise<number> {
  let sum = 0;
  for (const id of nodes) sum += await at(client, id, async ({ node }) => (await node.files?.state())?.blobs ?? 0);
  return sum;
}

test.each(isLong ? (["raft", "paxos"] as const) : (["raft"] as const))(
  "%s: a dead node is replaced across zones while the meta leader changes, and gets its share back",
  async (consensus) => {
    const zones = ["a", "b", "c", "a", "b"];
    const faults = [{ type: "crash", atMs: 15_000, node: 5, mode: "power", downMs: 45_000 }] as const;
    await story({ consensus, nodes: 5, durationMs: 80_000, tuning, network, faults }, async (client, until) => {
      for (const [i, zone] of zones.entries())
        await at(client, 1, ({ keyspace }) => keyspace.admin.place(nodeId(i + 1), { zone }));
      await set(client, "replication.dead_node_timeout", "15s");
      await fill(client, keys(7));
      await until(14_000);
      expect(isWhole(await report(client))).toBe(true);
      expect(await stop(client, 3)).toEqual([]);

      await until(20_000);
      const down = await report(client);
      expect(down.nodes[4]).toMatchObject({ state: "down", replicas: down.tablets.underReplicated });
      expect(Math.min(down.tablets.underReplicated, down.blobs.underReplicated)).toBeGreaterThan(0);
      expect((await stop(client, 3)).join()).toContain("tablets would be unavailable");
      // No leader lasts for the timeout.
      for (let turn = 0; (await report(client)).nodes[4]?.state !== "dead"; turn++) {
        expect(turn).toBeLessThan(3);
        await lead(client, undefined, 1 + (turn % 3));
        await client.sleep(8_000);
      }
      await reportWhen(client, 12_000, (now) => isWhole(now) && now.nodes[4]?.replicas === 0);
      for (const { replicas } of await at(client, 1, async ({ keyspace }) => keyspace.descriptors))
        expect(replicas.map((id) => zones[id - 1] ?? "").sort()).toEqual(["a", "b", "c"]);
      expect(await blobCopies(client, [1, 2, 3, 4])).toBe(3 * FILES);
      expect(await stop(client, 3)).toEqual([]);

      await until(78_000);
      expect(isWhole(await report(client))).toBe(true);
      // It shares eight tablets of unequal size with node 2, and a difference of two tablets may remain.
      expect([3, 4]).toContain((await report(client)).nodes[4]?.replicas);
      expect(await blobCopies(client, [5])).toBeGreaterThan(0);
      expect(await blobCopies(client, [2, 5]), "zone b has one copy of each blob").toBe(FILES);
    });
  },
);

test("the replication factor changes tablets and blobs on a running cluster", async () => {
  await story({ nodes: 5, durationMs: 50_000, tuning, network }, async (client) => {
    await fill(client, keys(3));
    for (const factor of [5, 1, 3]) {
      await set(client, "replication.factor", String(factor));
      const replicas = ({ nodes }: ReplicationReport): number => nodes.reduce((sum, node) => sum + node.replicas, 0);
      await reportWhen(client, 10_000, (now) => isWhole(now) && replicas(now) === 4 * factor);
      for (let tries = 0; (await blobCopies(client, [1, 2, 3, 4, 5])) !== factor * FILES; tries++) {
        expect(tries, `every blob gets ${factor} copies`).toBeLessThan(20);
        await client.sleep(500);
      }
    }
  });
});

test("a drain that lowers redundancy needs force and is reported; a dead node is drained and removed without", async () => {
  const faults = [{ type: "crash", atMs: 15_000, node: 3, mode: "power", downMs: 25_000 }] as const;
  await story({ durationMs: 42_000, tuning, network, faults }, async (client, until) => {
    const drain = (id: number, drained: boolean, force = false): Promise<void> =>
      at(client, 1, ({ keyspace }) => keyspace.admin.drain(nodeId(id), drained, { force }));
    await set(client, "replication.dead_node_timeout", "10s");
    await fill(client, keys(1));
    await expect(drain(3, true)).rejects.toMatchObject({ code: "CONFLICT" });
    await drain(3, true, true);
    await reportWhen(
      client,
      6_000,
      ({ tablets, blobs }) => tablets.underReplicated === 2 && blobs.underReplicated === FILES,
    );
    await drain(3, false);
    await reportWhen(client, 6_000, isWhole);

    await until(16_000);
    await reportWhen(client, 16_000, ({ nodes }) => nodes[2]?.state === "dead");
    await expect(drain(2, true)).rejects.toMatchObject({ code: "CONFLICT" });
    await drain(3, true);
    await until(39_000);
    await at(client, 1, async ({ keyspace, node }) => {
      await keyspace.checkRemovable(nodeId(3));
      await node.files?.checkRemovable(nodeId(3));
    });
  });
});

test("leaders are spread by load, replicas by bytes, and a nearly full node sheds; then nothing moves", async () => {
  const controller = { splitBytes: 64 * 1_024, busyWorkPerSecond: 10 };
  const faults = [{ type: "full-disk", atMs: 72_000, node: 4, freeBytes: 420 * 1_024, forMs: 12_000 }] as const;
  const options = { seed: 1, nodes: 4, durationMs: 86_000, tuning: { controller }, network, faults };
  await story(options, async (client, until) => {
    const starts = keys(12);
    const [hot, large] = [starts.slice(0, 4), starts.slice(4, 8)];
    const placed = (some: readonly string[]) =>
      at(client, 1, async ({ keyspace }) =>
        some.map((key) => keyspace.map.at(encodeKey("get", key, 1_000)).descriptor),
      );
    const load = async (forMs: number): Promise<void> => {
      // An open loop, so that the load does not depend on the latency of the seed's network.
      const calls: Promise<unknown>[] = [];
      for (const untilMs = client.nowMs + forMs; client.nowMs < untilMs; await client.sleep(100))
        calls.push(client.call(1, ({ database }) => Promise.all(hot.map((key) => database.get(key)))));
      await Promise.all(calls);
    };
    await fill(client, starts, 0); // the load of writing files would still count a minute later
    for (const key of large) await at(client, 1, ({ database }) => database.put(key, key.repeat(10_000)));
    // All hot tablets are led by node 1, and node 4 has no large one.
    const gathered = await placed([...hot, ...large]);
    for (const to of [[1, 2, 3].map(nodeId), []]) {
      for (const { tablet } of gathered) await at(client, 1, ({ keyspace }) => keyspace.admin.move(tablet, to));
      await load(to.length === 0 ? 35_000 : 12_000);
    }
    const settled = await placed(starts);
    expect(new Set((await placed(hot)).map(({ replicas }) => replicas[0])).size).toBe(4);
    const sizes = (await report(client)).nodes.map(({ replicas, dataBytes }) => ({ replicas, dataBytes }));
    const holders = (await placed(large)).flatMap(({ replicas }) => replicas);
    expect(holders.filter((id) => id === 4).length, JSON.stringify(sizes)).toBeGreaterThanOrEqual(2);
    await load(15_000);
    expect(await placed(starts)).toEqual(settled);

    await until(72_000);
    const before = (await report(client)).nodes[3]?.replicas ?? 0;
    await reportWhen(client, 11_500, ({ nodes }) => (nodes[3]?.replicas ?? before) < before);
  });
});

test("tablet-control/silent-first: a tablet shrinks to one replica while another one is down", async () => {
  const faults = [{ type: "crash", atMs: 3_000, node: 3, mode: "power", downMs: 15_000 }] as const;
  await story({ durationMs: 19_000, tuning, network, faults }, async (client, until) => {
    await fill(client, [], 0);
    await until(6_000);
    await toFirst(client, 1, (admin, tablet) => admin.move(tablet, [nodeId(1)]));
    await until(15_000);
    const { nodes, tablets } = await report(client);
    expect([tablets.unavailable, nodes.map(({ replicas }) => replicas)]).toEqual([0, [1, 0, 0]]);
  });
});

test("survey/real-copies: a node whose disk has stalled, or that shuts down, does not count for a quorum", async () => {
  const faults = [{ type: "stalled-disk", atMs: 3_000, node: 3, forMs: 10_000 }] as const;
  await story({ durationMs: 18_000, tuning, network, faults }, async (client, until) => {
    await fill(client, [], 0);
    await until(3_500);
    await at(client, 1, ({ database }) => database.put("second", 2));
    await until(9_000);
    expect((await report(client)).tablets.underReplicated).toBe(1);
    expect((await stop(client, 2)).join()).toMatch(/meta group.*tablets would be unavailable/);
    expect(replicationAdvice(await report(client), String)[0]?.problem).toBe(
      "the disk of node-3 has stalled or is full",
    );
    await reportWhen(client, 8_000, isWhole);
    await at(client, 3, ({ node }) => node.beginShutdown());
    expect((await stop(client, 2)).join()).toContain("tablets would be unavailable");
  });
});

test("ok-to-stop/silent-is-not-down: a connected node that misses the survey may not stop", async () => {
  const faults = [{ type: "crash", atMs: 3_000, node: 3, mode: "power", downMs: 25_000 }] as const;
  await story({ durationMs: 35_000, tuning, network, faults }, async (client, until) => {
    await fill(client, [], 0);
    await until(12_000);
    const files = await at(client, 2, async ({ node }) => node.files ?? expect.unreachable());
    using _ = vi.spyOn(files, "slotCopies").mockReturnValue(new Promise(() => {}));
    const silent = ["node 2 is running but has not reported its copies in time"];
    expect(await stop(client, 2)).toEqual(silent);
    expect(await at(client, 2, (node) => replicationOf(node).probe())).toEqual(silent);
    expect(await stop(client, 3)).toEqual([]);
  });
});

test("liveness/contact-revives: the tablets of a node that responds, but whose disk has stalled, are repaired", async () => {
  const faults = [{ type: "stalled-disk", atMs: 6_000, node: 3, forMs: 40_000 }] as const;
  await story({ nodes: 4, durationMs: 55_000, tuning, network, faults }, async (client, until) => {
    await set(client, "replication.dead_node_timeout", "10s");
    await fill(client, [], 0);
    await toFirst(client, 1, (admin, tablet) => admin.move(tablet, [1, 2, 3].map(nodeId)));
    await until(6_500);
    await at(client, 1, ({ database }) => database.put("second", 2));
    await reportWhen(client, 38_000, (now) => now.nodes[2]?.state === "dead" && isWhole(now));
    await reportWhen(client, 40_000, ({ nodes }) => nodes[2]?.state === "live");
  });
});

test("survey/real-copies: a node reports its stalled disk without waiting for that disk", async () => {
  const faults = [{ type: "stalled-disk", atMs: 3_000, node: 3, forMs: 10_000 }] as const;
  await story({ durationMs: 18_000, tuning, network, faults }, async (client, until) => {
    await fill(client, [], 0);
    await until(3_500);
    await at(client, 1, ({ database }) => database.put("second", 2));
    await until(9_000);
    await at(client, 3, async ({ node, clock }) => {
      // A simulated stall delays only writes. On a real disk, other calls may hang too.
      const files = node.files ?? expect.unreachable();
      const [state, resumed] = [files.state.bind(files), sleep(clock, 4_000)];
      files.state = () => resumed.then(state);
    });
    expect((await report(client)).nodes[2]?.isStalled).toBe(true);
  });
});

test("tablet-admin/redundancy-kept: the successor of a drained node is not drained or removed when it dies", async () => {
  const faults = [{ type: "crash", atMs: 4_000, node: 4, mode: "power", downMs: 20_000 }] as const;
  await story({ nodes: 4, durationMs: 25_000, tuning, network, faults }, async (client, until) => {
    const drain = (id: number, drained: boolean): Promise<void> =>
      at(client, 1, ({ keyspace }) => keyspace.admin.drain(nodeId(id), drained));
    const remove = (): Promise<void> => at(client, 1, ({ keyspace }) => keyspace.checkRemovable(nodeId(4)));
    await set(client, "replication.dead_node_timeout", "10s");
    await fill(client, [], 0);
    await toFirst(client, 1, (admin, tablet) => admin.move(tablet, [1, 2, 3].map(nodeId)));
    await until(6_000);
    await drain(3, true);
    await reportWhen(client, 15_000, ({ nodes }) => nodes[3]?.state === "dead");
    await expect(remove()).rejects.toThrow("member drain 3 --undo");
    await expect(drain(4, true)).rejects.toThrow("member drain 3 --undo");
    await drain(3, false);
    await remove();
  });
});

test("survey/known-gaps: blobs that an owner had no space for are reported before its next audit", async () => {
  const faults = [{ type: "full-disk", atMs: 9_000, node: 3, freeBytes: 900 * 1_024, forMs: 12_000 }] as const;
  const larger = { ...tuning, files: { ...tuning.files, blobBytes: 2 ** 20 } };
  await story({ durationMs: 30_000, tuning: larger, network, faults }, async (client, until) => {
    await fill(client, [], 1);
    await until(11_000);
    await putFiles(client, ["large"], 2 ** 20);
    await until(19_000);
    expect(await blobCopies(client, [3])).toBe(1);
    expect((await report(client)).blobs.underReplicated).toBe(1);
    expect((await stop(client, 2)).join()).toContain("1 of the blobs");
    await reportWhen(client, 10_000, isWhole);
  });
});

test("blobs leave a full disk, so that writes resume, and return when it has space", async () => {
  const faults = [{ type: "full-disk", atMs: 8_000, node: 4, freeBytes: 200 * 1_024, forMs: 27_000 }] as const;
  const larger = {
    ...tuning,
    files: { ...tuning.files, blobBytes: 2 ** 16, store: { segmentBytes: 2 ** 17, copyBytes: 2 ** 15 } },
  };
  await story({ nodes: 4, durationMs: 60_000, tuning: larger, network, faults }, async (client, until) => {
    await fill(client, [], 0);
    await putFiles(client, keys(FILES), 20_000);
    await until(7_900);
    const before = await blobCopies(client, [4]);
    await until(33_000);
    const shed = await blobCopies(client, [4]);
    expect(shed).toBeLessThan(before);
    expect(await blobCopies(client, [1, 2, 3, 4])).toBe(3 * FILES);
    await at(client, 1, ({ database }) => database.put("second", 2));
    await until(59_000);
    expect(await blobCopies(client, [4])).toBeGreaterThan(shed);
    expect(await blobCopies(client, [1, 2, 3, 4])).toBe(3 * FILES);
  });
});

test("placement/no-stuck-copy: a repair whose target runs out of space continues on another node", async () => {
  const faults = [{ type: "full-disk", atMs: 5_000, node: 4, freeBytes: 200 * 1_024, forMs: 20_000 }] as const;
  await story({ nodes: 5, durationMs: 26_000, tuning, network, faults }, async (client, until) => {
    const move = (...to: number[]) => toFirst(client, 1, (admin, tablet) => admin.move(tablet, to.map(nodeId)));
    await fill(client, [], 0);
    await move(1, 2);
    await client.sleep(1_000);
    for (const key of keys(12)) await at(client, 1, ({ database }) => database.put(key, key.repeat(10_000)));
    await until(6_000);
    await move(1, 2, 4); // as planned from a survey before the disk filled
    await move();
    await reportWhen(client, 15_000, isWhole);
  });
});

testSeeds("the factor and the zones change under load and faults", { usual: 2, long: 60 }, async (seed) => {
  const operations = async (client: Client): Promise<void> => {
    const { random } = client;
    while (!client.stopping) {
      await client.sleep(random.between(500, 3_000));
      // One copy would not survive the wiped disks.
      const [factor, node, zone] = [random.pick(["3", "5"]), nodeId(client.anyNode()), random.pick(["a", "b", "c"])];
      await client.call(client.anyNode(), async ({ node: { coordination }, keyspace }) => {
        await coordination.settings.set("replication.factor", factor);
        await keyspace.admin.place(node, { zone });
      });
    }
  };
  const scenario = keyspaceScenario(seed, { ...shapeOf(seed), nodes: 5, clients: 1, commitsMin: 20, operations });
  await runSeeded(scenario);
  expect(scenario.tally.committed).toBeGreaterThanOrEqual(20);
});

testSeeds("a node dies during splits and merges", { usual: 1, long: 20 }, async (seed) => {
  const node = 2 + (seed % 4);
  const faults = [{ type: "crash", atMs: 3_000 + 137 * (seed % 50), node, mode: "power", downMs: 36_000 }] as const;
  const { consensus } = shapeOf(seed);
  const options = { consensus, nodes: 5, durationMs: 42_000, loads: [], tuning, network, faults };
  const operations = async (client: Client): Promise<void> => {
    await set(client, "replication.dead_node_timeout", "10s");
    await fill(client, keys(3), 0);
    for (const key of keys(8)) await at(client, 1, ({ database }) => database.put(key, key));
    for (; client.nowMs < 22_000; await client.sleep(client.random.below(400))) {
      const [key, isSplit] = [encodeKey("split", client.random.pick(keys(8)), 1_000), client.random.below(3) > 0];
      await client.call(1, async ({ keyspace: { admin, map } }) => {
        const { tablet } = map.at(key).descriptor;
        await (isSplit ? admin.split(tablet, key) : admin.merge(tablet));
      });
    }
    const { nodes } = await reportWhen(client, 12_000, isWhole);
    expect(nodes[node - 1]).toMatchObject({ state: "dead", replicas: 0 });
    expect(await at(client, 1, ({ database }) => Promise.all(keys(8).map((key) => database.get(key))))).toEqual(
      keys(8),
    );
  };
  await runSimulation(keyspaceScenario(seed, { ...options, operations }));
});
