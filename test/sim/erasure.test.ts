/**
 * Erasure coding on whole nodes. `lib/erasure-cluster.ts` checks all the time that no blob has less redundancy than
 * promised. ALTHING_LONG=1 kills each node at each write to its blobs, and runs more seeds.
 */
import { expect, test, vi } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { nodeId } from "../../src/base/ids.ts";
import { Prng } from "../../src/base/prng.ts";
import { isEncrypted } from "../../src/fs/encryption/extent-cipher.ts";
import { erasureOf } from "../../src/fs/files/bucket-erasure.ts";
import { InodePaths } from "../../src/fs/testing/inode-paths.ts";
import { RandomRequests } from "../../src/fs/testing/random-requests.ts";
import { blobHoldRows } from "../../src/fs/upkeep/holds.ts";
import { RowDiskSpace } from "../../src/node/tablets/full-disk.ts";
import { drawFaults, type Fault, type FaultKind } from "../../src/sim/faults/faults.ts";
import { BLOB_BYTES, BUCKET, ErasureCluster, type ErasureRun } from "./lib/erasure-cluster.ts";
import { testSeeds } from "./lib/seeds.ts";

const isLong = process.env["ALTHING_LONG"] === "1";

const small = { dataShards: 2, parityShards: 1 };
const wide = { dataShards: 2, parityShards: 2 };
/** The last blob of the first file is too small to be encoded. */
const SIZES = [BLOB_BYTES + 100, 2 * BLOB_BYTES - 1];
/** The files are stored and settled by then. */
const BEGIN_MS = 4_000;
const CODED_BLOBS = 3;
const STEPS_MAX = 100;

/**
 * Kills each node before and after each write to its blobs from `atMs` on, or by default the first node at two steps.
 * `run` returns how many shards the node had stored before it died. Undefined: it did not die.
 */
async function killAtEach(
  nodes: readonly number[],
  { atMs, steps }: { readonly atMs: number; readonly steps: readonly number[] },
  run: (kill: Extract<Fault, { type: "kill-at-write" }>) => Promise<number | undefined>,
): Promise<readonly number[]> {
  const stored = new Set<number>();
  for (const node of isLong ? nodes : nodes.slice(0, 1)) {
    let deaths = 0;
    for (const step of isLong ? Array.from({ length: STEPS_MAX }).keys() : steps) {
      const [write, when] = [1 + (step >> 1), step % 2 === 0 ? "before" : "after"] as const;
      const mode = step % 3 === 0 ? "process" : "power";
      const shards = await run({
        type: "kill-at-write",
        atMs,
        node,
        write,
        when,
        mode,
        directory: "blobs",
        downMs: 300,
      });
      if (shards === undefined) break;
      stored.add(shards);
      deaths++;
    }
    expect(deaths, `node ${node} died`).toBeGreaterThan(1);
    expect(deaths, `node ${node} stopped writing`).toBeLessThan(STEPS_MAX);
  }
  return [...stored];
}

/** Runs a story on four nodes with 2+2. Returns as `run` of `killAtEach`: the last fault is the kill. */
async function shardsBeforeDeath(
  {
    node,
    ...run
  }: Pick<ErasureRun, "seed" | "durationMs"> & { readonly faults: readonly Fault[]; readonly node: number },
  story: (cluster: ErasureCluster) => Promise<void>,
): Promise<number | undefined> {
  const { faults } = run;
  let [stored, restarts] = [0, (): number => 0];
  const observe: ErasureRun["observe"] = (at, { type }) => {
    if (at === node && type === "shard-stored" && restarts() === faults.length - 1) stored++;
  };
  await ErasureCluster.run({ ...run, nodes: 4, layouts: [wide], observe }, (cluster) => {
    restarts = cluster.restarts;
    return story(cluster);
  });
  return restarts() === faults.length ? stored : undefined;
}

async function prepare(cluster: ErasureCluster, layout: typeof small | null): Promise<void> {
  const { client } = cluster;
  const beginMs = client.nowMs + BEGIN_MS;
  await cluster.createBucket();
  await cluster.setPolicy(layout);
  await cluster.store(SIZES);
  await cluster.settled(layout);
  assert(client.nowMs < beginMs, "the files settle before the faults");
  await client.sleep(beginMs - client.nowMs);
}

test("erasure/delete-after-complete: a node that dies at any write of an encoding costs no redundancy", async () => {
  const atMs = 700;
  const stored = await killAtEach([1, 2, 3, 4], { atMs, steps: [5, 12] }, (kill) =>
    shardsBeforeDeath({ seed: 1, durationMs: atMs + 1_500, faults: [kill], node: kill.node }, async (cluster) => {
      const { client } = cluster;
      const beginMs = client.nowMs + atMs;
      await cluster.createBucket();
      await cluster.store(SIZES);
      assert(client.nowMs < beginMs, "the files are stored before the fault");
      await client.sleep(beginMs - client.nowMs);
      cluster.promised = 2;
      await cluster.setPolicy(wide);
      await cluster.readAll();
      await cluster.settled(wide);
      await cluster.readAll(kill.node);
    }),
  );
  expect(stored, "a death between two shards").toContain(1);
  expect(stored, "a death while copies are deleted").toContain(CODED_BLOBS);
});

test("erasure/honest-gaps: a node that dies at any write of a repair completes it, and no report is green before", async () => {
  const loss: Fault = { type: "lost-directory", atMs: BEGIN_MS + 100, node: 4, directory: "blobs", downMs: 200 };
  // The earlier steps create the store again. With some seeds, one sync stores all shards, and no death separates them.
  const stored = await killAtEach([4], { atMs: BEGIN_MS + 301, steps: [21, 25] }, (kill) =>
    shardsBeforeDeath({ seed: 2, durationMs: BEGIN_MS + 2_500, faults: [loss, kill], node: 4 }, async (cluster) => {
      const { client } = cluster;
      await prepare(cluster, wide);
      cluster.promised = 1;
      while (cluster.restarts() === 0) await client.sleep(5);
      assert(cluster.survives === 1, "the shards of one node are lost");
      await cluster.readAll(2);
      await cluster.until(
        "the shards are rebuilt",
        async ({ files, node }) => {
          const { healthy } = await files.contents.health();
          const report = await node.replication?.report();
          const reasons = await node.replication?.reasonsNotToStop([nodeId(2), nodeId(3)]);
          if (cluster.survives === 2) return undefined;
          const isGreen = healthy || report?.blobs.underReplicated === 0 || !reasons?.join().includes("too few shards");
          assert(!isGreen, "no report is green while shards are missing", { healthy, reasons, ...report?.blobs });
          return "not yet";
        },
        1,
      );
      cluster.promised = 2;
      await cluster.healed();
      await cluster.settled(wide);
      await cluster.readAll(4);
    }),
  );
  expect(stored, "a death between two shards").toContain(1);
});

test("erasure/placeable, erasure/copies-if-unplaceable: a drain that a layout cannot afford needs force", async () => {
  await ErasureCluster.run({ seed: 2, nodes: 4, durationMs: 1_000, faults: [], layouts: [wide] }, async (cluster) => {
    await prepare(cluster, wide);
    cluster.promised = 2;
    const failures: string[] = [];
    await cluster.until("requests are rejected", async ({ objects, admin }) => {
      const note = (error: unknown): void => void failures.push(String(error));
      await erasureOf(objects, BUCKET, { dataShards: 4, parityShards: 2 }).catch(note);
      await erasureOf(objects, BUCKET, { dataShards: 1, parityShards: 2 }).catch(note);
      await admin.drain(nodeId(4), true).catch(note);
      await admin.drain(nodeId(4), true, { force: true });
    });
    const needed = "the bucket coded is erasure-coded, and without this node 2+2 needs 4 nodes, and 3 can hold shards";
    const reasons = ["4+2 needs 6 nodes, and 4 can hold shards", "a layout has 2 to 12 data shards", needed];
    expect(failures).toEqual(reasons.map((reason): unknown => expect.stringContaining(reason)));
    await cluster.until("the files become copies", async ({ files }) => {
      const { problems, nodes } = await files.contents.health();
      const isDone = nodes.every(({ state }) => state?.shards === 0);
      return isDone && problems.join().includes("its files are stored as copies") ? undefined : problems.join();
    });
    await cluster.until("the node may leave", ({ files }) => files.checkRemovable(nodeId(4)));
    await cluster.readAll();
  });
});

test("blob-upkeep/safe-removal: a dead node whose shards were rebuilt is removed without a drain", async () => {
  const crash: Fault = { type: "crash", atMs: BEGIN_MS + 100, node: 4, mode: "process", downMs: 30_000 };
  const run = { seed: 2, nodes: 4, durationMs: BEGIN_MS + 31_000, faults: [crash], layouts: [small] };
  await ErasureCluster.run(run, async (cluster) => {
    await prepare(cluster, small);
    await cluster.client.sleep(200);
    cluster.gone.add(4);
    await cluster.until(
      "the timeout is set",
      async ({ node }) => {
        await node.coordination.settings.set("replication.dead_node_timeout", "10s");
      },
      1,
    );
    await cluster.until(
      "the node is removed",
      async ({ node }) => {
        await node.coordination.cluster.remove({ id: 4n, quorums: "", force: false });
      },
      1,
    );
    expect(cluster.restarts(), "the removal does not need the dead node").toBe(0);
    expect(cluster.survives).toBe(1);
    await cluster.readAll(1);
  });
});

test("blob-upkeep/end-old-sessions: shards leave a drained node whose full disk rejects its new session", async () => {
  const faults: readonly Fault[] = [
    { type: "full-disk", atMs: BEGIN_MS + 100, node: 4, freeBytes: 200_000, forMs: 20_000 },
    { type: "crash", atMs: BEGIN_MS + 3_000, node: 4, mode: "process", downMs: 300 },
  ];
  const run = { seed: 2, nodes: 4, durationMs: BEGIN_MS + 21_000, faults, layouts: [small] };
  using isFull = vi.spyOn(RowDiskSpace.prototype, "isFull", "get");
  await ErasureCluster.run(run, async (cluster) => {
    await prepare(cluster, small);
    isFull.mockReturnValue(true); // one full disk alone rejects no row
    await cluster.client.sleep(5_000);
    await cluster.until("the node is drained", ({ admin }) => admin.drain(nodeId(4), true), 1);
    await cluster.until("its shards have moved", async ({ files }) => {
      const { state } = (await files.contents.health()).nodes.find(({ node }) => node === 4) ?? {};
      return state?.shards === 0 ? undefined : JSON.stringify({ state });
    });
    await cluster.until("the disk is still full", async ({ objects }) => {
      await expect(objects.createBucket("other", { owner: "" })).rejects.toMatchObject({ code: "DISK_FULL" });
    });
    await cluster.readAll(1);
  });
});

test.each([wide, null])(
  "held-repair/adds-only: deleted files in the form %j stay redundant for a backup, while nodes are lost and drained",
  async (layout) => {
    const crash: Fault = { type: "crash", atMs: BEGIN_MS + 1_500, node: 5, mode: "process", downMs: 14_000 };
    const run = { seed: 4, nodes: 5, durationMs: BEGIN_MS + 16_000, faults: [crash], layouts: [wide] };
    await ErasureCluster.run(run, async (cluster) => {
      const { client } = cluster;
      const crashMs = client.nowMs + crash.atMs;
      await cluster.createBucket();
      await cluster.setPolicy(layout);
      // The blobs of a file share their nodes, so it takes several files for every node to have a piece.
      const sizes = [...SIZES, 4 * BLOB_BYTES, ...[200, 300, 400].map((extra) => BLOB_BYTES + extra)];
      await cluster.store(sizes, 5); // no node knows that the blobs of a lost writer are settled
      await cluster.settled(layout);
      await cluster.until("a backup holds the blobs", ({ database }) => blobHoldRows(database).create("backup", {}));
      await cluster.removeFiles({ isHeld: true });
      assert(client.nowMs < crashMs, "the files are deleted before the crash");
      await client.sleep(crashMs + 100 - client.nowMs);
      cluster.gone.add(5);
      assert(cluster.survives === 1, "the lost node had a piece");
      await cluster.until("the lost node is drained", ({ admin }) => admin.drain(nodeId(5), true), 1);
      await cluster.until("the blobs are repaired", async () => (cluster.survives === 2 ? undefined : "not yet"), 1);
      assert(cluster.restarts() === 0, "the repair does not need the lost node");
      await cluster.until("a node is drained", ({ admin }) => admin.drain(nodeId(4), true, { force: true }), 1);
      await cluster.until("it may leave", ({ files }) => files.checkRemovable(nodeId(4)), 1);
      cluster.gone.add(4);
      expect(cluster.survives).toBe(2);
      await cluster.removeFiles();
      await cluster.setPolicy(null);
      await cluster.until(
        "the backup ends",
        async ({ database }) => {
          await blobHoldRows(database).end("backup");
        },
        1,
      );
      await cluster.settled(null);
    });
  },
);

test("held-repair/once-per-loss: the deleted files that a backup holds return to a replaced disk", async () => {
  const loss: Fault = { type: "lost-directory", atMs: BEGIN_MS + 4_000, node: 3, directory: "blobs", downMs: 200 };
  const run = { seed: 4, nodes: 3, durationMs: BEGIN_MS + 4_500, faults: [loss], layouts: [] };
  await ErasureCluster.run(run, async (cluster) => {
    await cluster.createBucket();
    await cluster.store(SIZES, 1);
    await cluster.settled(null);
    await cluster.until("a backup holds the blobs", ({ database }) => blobHoldRows(database).create("backup", {}));
    await cluster.removeFiles({ isHeld: true });
    while (cluster.restarts() === 0) await cluster.client.sleep(5);
    expect(cluster.survives).toBe(1);
    await cluster.until("the blobs are repaired", async () => (cluster.survives === 2 ? undefined : "not yet"), 1);
  });
});

test("an encrypted file with holes and slices is encoded, and the shards of overwritten blobs are deleted", async () => {
  await ErasureCluster.run({ seed: 3, nodes: 3, durationMs: 1_000, faults: [], layouts: [small] }, async (cluster) => {
    await cluster.createBucket();
    await cluster.setPolicy(small);
    await cluster.until("a file is created", async ({ files, objects }) => {
      await objects.changeBucket(BUCKET, (settings) => ({ ...settings, isEncrypted: true }));
      await new InodePaths(files.inodes.store, BUCKET).create("größe");
    });
    let text = "";
    const writes = [
      [BLOB_BYTES, 3 * BLOB_BYTES], // after a hole
      [BLOB_BYTES + 2_500, 100],
      [6 * BLOB_BYTES, 5_000],
      [0, 7 * BLOB_BYTES],
    ] as const;
    for (const [offset, length] of writes) {
      const data = Array.from({ length }, (_, at) => String.fromCharCode(33 + ((at + length) % 89))).join("");
      text = text.padEnd(offset, "\0").slice(0, offset) + data + text.slice(offset + length);
      await cluster.until("a range is written", async ({ files }) => {
        await new InodePaths(files.inodes.store, BUCKET).write("größe", [offset, data]);
      });
      await cluster.settled(small);
      await cluster.until("the file is read from shards", async ({ files, objects }) => {
        const { content } = await objects.get({ bucket: BUCKET, key: "größe" });
        if (content.type !== "blobs" || !content.extents.some(isEncrypted)) return "not encrypted";
        if ((await files.state()).shards === 0) return "no shards";
        return (await new InodePaths(files.inodes.store, BUCKET).read("größe")) === text ? undefined : "other bytes";
      });
    }
  });
});

const kinds: readonly FaultKind[] = [
  "crash",
  "pause",
  "partition",
  "reset-partition",
  "reset",
  "kill-at-write",
  "slow-disk",
];

testSeeds(
  "blobs follow policies and members under faults, and their space returns",
  { usual: 1, long: 100 },
  async (seed) => {
    const prng = new Prng(seed);
    const [nodes, durationMs] = [5, 8_000];
    const plan = { meanGapMs: 1_500, electionMs: 1_000, directories: [], rotPrefix: "blobs/", swarm: false };
    const drawn = drawFaults(prng, { ...plan, nodes, durationMs, kinds });
    // In odd seeds a disk is damaged, which costs one copy or shard.
    const rot: Fault = {
      type: "rot",
      atMs: durationMs - 1,
      node: prng.between(1, nodes),
      prefix: "blobs/",
      downMs: 100,
    };
    const faults = seed % 2 === 1 ? [...drawn, rot] : drawn;
    const requests = new RandomRequests({
      bucket: "mixed",
      below: (bound) => prng.below(bound),
      write: async ({ contents }, inline) => {
        const writer = contents.write({ inline });
        await writer.write(new Uint8Array(1 + prng.below(3 * BLOB_BYTES)));
        return await writer.finish();
      },
    });
    await ErasureCluster.run({ seed, nodes, durationMs, faults, layouts: [small, wide] }, async (cluster) => {
      const { client } = cluster;
      await cluster.createBucket();
      await cluster.createBucket("mixed");
      await cluster.until("settings are changed", ({ objects }) =>
        objects.changeBucket("mixed", (old) => ({
          ...old,
          ...(seed % 3 === 0 ? { versioning: "enabled" } : { trashDays: 1 }),
        })),
      );
      await cluster.store(SIZES);
      await client.sleep(20);
      cluster.promised = faults.includes(rot) ? 0 : 1;
      const moved = nodeId(prng.between(1, nodes));
      const setPolicies = async (layout: typeof small | null): Promise<void> => {
        for (const bucket of [BUCKET, "mixed"]) await cluster.setPolicy(layout, bucket);
      };
      const last = prng.pick([small, wide]);
      for (const layout of [prng.pick([small, wide]), prng.pick([small, wide, null]), last]) {
        await setPolicies(layout);
        await cluster.until("a node is drained or returns", ({ admin }) => admin.drain(moved, layout === last));
        for (let count = 0; count < 5; count++) {
          await client.call(client.anyNode(), ({ objects }) => requests.send(objects), { timeoutMs: 30_000 });
          await client.sleep(prng.below(500));
        }
        await cluster.readAll();
      }
      await cluster.healed();
      await cluster.until("the drained node may leave", ({ files }) => files.checkRemovable(moved));
      await cluster.settled(last);
      await cluster.readAll();
      await cluster.removeFiles();
      await cluster.until("everything is deleted", ({ objects }) => requests.removeAll(objects));
      await cluster.settled(last);
    });
  },
);
