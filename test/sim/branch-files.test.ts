/**
 * The blobs of branches on whole nodes. `lib/erasure-cluster.ts` checks all the time that no watched blob has less
 * redundancy than promised, and in `settled` that the disks have exactly what the rows of all keyspaces need.
 */
import { expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { hasCode } from "../../src/base/errors.ts";
import { Prng } from "../../src/base/prng.ts";
import { HOLD_GRACE_MS } from "../../src/database/held-snapshot.ts";
import { erasureOf } from "../../src/fs/files/bucket-erasure.ts";
import { blobHoldRows, HOLD_TTL_MS } from "../../src/fs/upkeep/holds.ts";
import type { BranchOptions } from "../../src/node/branches/branch.ts";
import { drawFaults, type Fault } from "../../src/sim/faults/faults.ts";
import { branchesOf } from "./lib/branch-stories.ts";
import { BLOB_BYTES, BUCKET, ErasureCluster, objectsOf } from "./lib/erasure-cluster.ts";
import { testSeeds } from "./lib/seeds.ts";

const wide = { dataShards: 2, parityShards: 2 };
const INHERITED = [BLOB_BYTES + 100, 2 * BLOB_BYTES - 1];
const OWN = [3 * BLOB_BYTES];
/** Longer than a release and two audits. */
const UPKEEP_MS = 6_000;

const create = (cluster: ErasureCluster, name: string, options: BranchOptions = {}): Promise<void> =>
  cluster.until("a branch is created", async ({ node }) => {
    await branchesOf(node)
      .create(name, options)
      .catch((error: unknown) => {
        if (!hasCode(error, "ALREADY_EXISTS")) throw error;
      });
  });

const remove = (cluster: ErasureCluster, name: string): Promise<void> =>
  cluster.until("a branch is deleted", ({ node }) =>
    branchesOf(node)
      .delete(name)
      .catch((error: unknown) => {
        if (!hasCode(error, "NOT_FOUND")) throw error;
      }),
  );

async function valueOf<T>(
  cluster: ErasureCluster,
  read: (node: Parameters<typeof objectsOf>[0]) => Promise<T>,
): Promise<T> {
  const values: T[] = [];
  await cluster.until("a node responds", async (node) => void values.push(await read(node)));
  return values[0] as T; // `until` has succeeded
}

const now = (cluster: ErasureCluster): Promise<number> =>
  valueOf(cluster, async ({ database }) => Math.round(1_000 * (await database.now())));

const failureAt = (cluster: ErasureCluster, at: number): Promise<unknown> =>
  valueOf(cluster, ({ node }) =>
    branchesOf(node)
      .create("past", { at })
      .then(
        () => undefined,
        (error: unknown) => error,
      ),
  );

/**
 * blob-hold/expires: a node that dies while it creates a branch leaves a hold, which retains every blob. Nodes watch it
 * expire only while they have orphans.
 */
async function settledAfterHolds(cluster: ErasureCluster): Promise<void> {
  const { client } = cluster;
  const untilMs = client.nowMs + HOLD_TTL_MS + HOLD_GRACE_MS + 60_000;
  while ((await valueOf(cluster, ({ database }) => blobHoldRows(database).scan())).sessions.length > 0) {
    assert(client.nowMs < untilMs, "the hold of a dead node expires");
    client.progress();
    await client.sleep(3 * UPKEEP_MS);
    const { nodes } = await valueOf(cluster, ({ files }) => files.contents.health());
    if (nodes.every(({ state }) => state?.orphanBytes === 0)) break;
  }
  await cluster.settled(wide);
}

const run = (nodes: number, story: (cluster: ErasureCluster) => Promise<void>, faults: readonly Fault[] = []) =>
  ErasureCluster.run(
    { seed: 1, nodes, durationMs: 1 + Math.max(0, ...faults.map(({ atMs }) => atMs + 500)), faults, layouts: [wide] },
    story,
  );

test("branch-blob/audit-only: a file stays until the last keyspace that has it is gone", async () => {
  await run(3, async (cluster) => {
    await cluster.createBucket();
    await cluster.store(INHERITED);
    await cluster.settled(null);
    cluster.promised = 2;
    await create(cluster, "a");
    await create(cluster, "b", { from: "a" });
    await cluster.removeFiles({ isHeld: true });
    await cluster.client.sleep(UPKEEP_MS);
    await remove(cluster, "a");
    await cluster.client.sleep(UPKEEP_MS);
    cluster.branch = "b";
    await cluster.readAll();
    cluster.promised = -1;
    await remove(cluster, "b");
    await cluster.settled(null);
    expect(cluster.survives).toBe(-1);
  });
});

test("branch-blob/never-released: what a branch deletes stays in main, also if the branch ends right then", async () => {
  await run(3, async (cluster) => {
    await cluster.createBucket();
    await cluster.store(INHERITED);
    await cluster.settled(null);
    cluster.promised = 2;
    await create(cluster, "a");
    cluster.branch = "a";
    await cluster.removeFiles({ isHeld: true });
    await remove(cluster, "a");
    await cluster.client.sleep(UPKEEP_MS);
    cluster.branch = undefined;
    await cluster.readAll();
  });
});

test("erasure/main-decides: a branch's own files are encoded, repaired and measured, and it changes no policy", async () => {
  const loss: Fault = { type: "lost-directory", atMs: 12_000, node: 4, directory: "blobs", downMs: 200 };
  const story = async (cluster: ErasureCluster): Promise<void> => {
    await cluster.createBucket();
    await cluster.setPolicy(wide);
    await cluster.store(INHERITED);
    await create(cluster, "a");
    await cluster.removeFiles({ isHeld: true });
    cluster.branch = "a";
    await cluster.store(OWN);
    const denial = await valueOf(cluster, async (node) =>
      erasureOf(await objectsOf(node, "a"), BUCKET, null).catch(String),
    );
    expect(denial).toContain("set the policy in main");
    await cluster.settled(wide);
    assert(cluster.restarts() === 0 && cluster.survives === 2, "the files are encoded before the loss");
    cluster.promised = 1;
    while (cluster.restarts() === 0) await cluster.client.sleep(50);
    await cluster.readAll();
    await cluster.settled(wide);
    expect(cluster.survives).toBe(2);
    const sizes = await valueOf(cluster, ({ files }) => Promise.resolve([...files.exclusiveBytes.values()]));
    expect(sizes).toEqual([[...INHERITED, ...OWN].reduce((sum, size) => sum + size)]);
    await cluster.removeFiles();
    await cluster.settled(wide);
  };
  await run(4, story, [loss]);
});

test("file-history/horizon: by default a past time has its files unless contents were deleted since", async () => {
  await run(1, async (cluster) => {
    await cluster.createBucket();
    await cluster.store(INHERITED);
    const before = await now(cluster);
    await cluster.client.sleep(UPKEEP_MS);
    expect(await failureAt(cluster, before)).toBeUndefined();
    await remove(cluster, "past");
    await cluster.removeFiles();
    await cluster.settled(null);
    expect(await failureAt(cluster, before)).toMatchObject({
      code: "SNAPSHOT_TOO_OLD",
      message: expect.stringMatching(/choose a time after .*files: false.*gc\.file_history/),
    });
    await create(cluster, "past", { at: before, files: false });
    expect(await valueOf(cluster, async (node) => (await objectsOf(node, "past")).listBuckets())).toEqual([]);
  });
});

test("file-history/covered: gc.file_history retains deleted contents for that long, and no longer than needed", async () => {
  await run(1, async (cluster) => {
    const { client } = cluster;
    await cluster.createBucket();
    await cluster.store(INHERITED);
    await cluster.until("a setting is changed", async ({ node }) => {
      await node.coordination.settings.set("gc.file_history", "2m");
    });
    await client.sleep(1_000);
    const before = await now(cluster);
    await cluster.removeFiles({ isHeld: true });
    await client.sleep(115_000);
    expect(await failureAt(cluster, before)).toBeUndefined();
    cluster.branch = "past";
    await cluster.readAll();
    await remove(cluster, "past");
    cluster.promised = -1;
    client.progress();
    await client.sleep(270_000);
    await cluster.settled(null);
    expect(await failureAt(cluster, before)).toMatchObject({ code: "SNAPSHOT_TOO_OLD" });
  });
});

testSeeds(
  "branch-blob/every-keyspace: under crashes and erasure coding, no blob of a branch is lost, and all return in the end",
  { usual: 2, long: 100, further: 4 },
  async (seed) => {
    const durationMs = 8_000;
    const kinds = ["crash", "kill-at-write", "pause", "partition"] as const;
    const faults = drawFaults(new Prng(seed), {
      nodes: 4,
      durationMs,
      kinds,
      meanGapMs: 1_500,
      electionMs: 1_000,
      directories: [],
      rotPrefix: "blobs/",
      swarm: false,
    });
    await ErasureCluster.run({ seed, nodes: 4, durationMs, faults, layouts: [wide] }, async (cluster) => {
      await cluster.createBucket();
      await cluster.store(INHERITED);
      await create(cluster, "a");
      await cluster.removeFiles({ isHeld: true });
      await cluster.setPolicy(wide);
      cluster.branch = "a";
      await cluster.store(OWN);
      await create(cluster, "b", { from: "a" });
      await cluster.removeFiles({ isHeld: true });
      if (seed % 2 === 0) await remove(cluster, "a");
      cluster.branch = "b";
      await cluster.healed();
      await settledAfterHolds(cluster);
      await cluster.readAll();
      cluster.promised = -1;
      await remove(cluster, "b");
      await settledAfterHolds(cluster);
      expect(cluster.survives).toBe(-1);
    });
  },
);
