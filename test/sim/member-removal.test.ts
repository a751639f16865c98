/** `althing member remove` while replicas are placed concurrently (tablet-admin/removal-fenced). */
import { expect, test } from "vitest";
import { Deferred } from "../../src/base/deferred.ts";
import { AlthingError } from "../../src/base/errors.ts";
import { nodeId } from "../../src/base/ids.ts";
import type { ConsensusEngine } from "../../src/config/node-config.ts";
import { slotOfBlob } from "../../src/fs/contents/blob-nodes.ts";
import { erasureOf } from "../../src/fs/files/bucket-erasure.ts";
import { FIRST_TABLET, TABLET_PREFIX } from "../../src/keyspace/tablet-map.ts";
import { SLOTS_NAME, slotTable } from "../../src/node/placement/placement.ts";
import { at, type LargeClient, type LargeNode, runLargeCluster } from "./lib/large-cluster.ts";

const remove = (client: LargeClient, quorums = ""): Promise<unknown> =>
  at(client, 1, ({ node }) => node.coordination.cluster.remove({ id: 4n, quorums, force: false }));
const move = (client: LargeClient, to: number): Promise<void> =>
  at(client, 2, ({ keyspace }) => keyspace.admin.move(FIRST_TABLET, [nodeId(to)]));
const drain = (client: LargeClient, id: number, drained: boolean, force = false): Promise<void> =>
  at(client, 2, ({ keyspace }) => keyspace.admin.drain(nodeId(id), drained, { force }));
const isDrained = (client: LargeClient): Promise<boolean | undefined> =>
  at(client, 1, ({ keyspace }) => keyspace.admin.nodes().find(({ node }) => node === 4)?.drained);
const firstReplicas = (client: LargeClient): Promise<readonly number[] | undefined> =>
  at(client, 2, ({ keyspace }) => keyspace.descriptors[0]?.replicas);
const messageOf = (request: Promise<unknown>): Promise<string> => request.then(() => "accepted", String);

/** Four nodes, and one tablet whose only replica is on node 3. The row must survive the story. */
function play(story: (client: LargeClient) => Promise<void>, consensus: ConsensusEngine = "raft"): Promise<void> {
  return runLargeCluster({ nodes: 4, consensus }, async (client) => {
    await at(client, 1, ({ database }) => database.put("row", "stored"));
    await move(client, 3);
    await client.sleep(5_000);
    await story(client);
    await client.sleep(5_000);
    expect(await at(client, 1, ({ database }) => database.get("row"))).toBe("stored");
  });
}

/** Removes node 4 through node 1, which pauses after its first check, or just before it changes the members. */
async function removeWithPause(
  client: LargeClient,
  pause: "checked" | "changing",
  meanwhile: () => Promise<void>,
  thenMs = 5_000,
) {
  const resumed = new Deferred<void>();
  await at(client, 1, ({ node: { group, files = expect.unreachable() } }) => {
    const [check, change] = [files.checkRemovable.bind(files), group.changeMembers.bind(group)];
    if (pause === "checked") files.checkRemovable = (node) => check(node).then(() => resumed.promise);
    else group.changeMembers = (...args) => resumed.promise.then(() => change(...args));
  });
  const removal = messageOf(remove(client));
  await client.sleep(500);
  await meanwhile();
  await client.sleep(thenMs);
  await at(client, 1, () => resumed.resolve());
  return await removal;
}

/** Delays the directory updates that a node has built: by default, those of tablet descriptors. */
async function holdPlacements(client: LargeClient, node: number, until: Deferred<void>, prefix = TABLET_PREFIX) {
  await at(client, node, ({ node: { coordination } }) => {
    const { directory } = coordination;
    const update = directory.update.bind(directory);
    directory.update = async (request, options) => {
      if (request.changes.some(({ name }) => name.startsWith(prefix))) await until.promise;
      return await update(request, options);
    };
  });
}

/** Keeps the node's tablet map as it is. The node learns of other changes with its next refresh of the map. */
function holdTabletMap({ keyspace: { map } }: LargeNode, until: Deferred<void>): void {
  const refreshed = map.refreshed.bind(map);
  map.refreshed = () => map;
  void until.promise.then(() => (map.refreshed = refreshed));
}

test("a removal is rejected if a replica has moved to the node since the first check", () =>
  play(async (client) => {
    expect(await removeWithPause(client, "checked", () => move(client, 4))).toContain("it has replicas of 1 tablet");
    expect(await isDrained(client)).toBe(false);
  }));

test("an operator cannot move a replica to a node whose removal has passed its checks", () =>
  play(async (client) => {
    const outcome = await removeWithPause(client, "changing", async () => {
      expect(await messageOf(drain(client, 4, false))).toContain("its removal has begun");
      expect(await messageOf(move(client, 4))).toContain("node 4 is being removed");
    });
    expect(outcome).toBe("accepted");
  }));

test("the planner moves no replica to a node whose removal has passed its checks", () =>
  play(async (client) => {
    const outcome = await removeWithPause(client, "changing", async () => {
      for (const id of [1, 2]) await drain(client, id, true, true);
      await messageOf(drain(client, 3, true, true)); // node 4 would be the only successor
    });
    expect(outcome).toBe("accepted");
  }));

test("a move that was planned before the removal began is not declared", () =>
  play(async (client) => {
    const planned = new Deferred<void>();
    const leader = await at(client, 1, ({ node }) => node.group.leader ?? expect.unreachable());
    await holdPlacements(client, leader, planned);
    await drain(client, 3, true, true);
    await client.sleep(3_000);
    await drain(client, 3, false);
    const outcome = await removeWithPause(client, "changing", async () => {
      await at(client, leader, () => planned.resolve());
      await client.sleep(500);
      expect(await firstReplicas(client)).toEqual([3]);
    });
    expect(outcome).toBe("accepted");
  }));

test.for(["raft", "paxos"] as const)(
  "%s, tablet-control/fence-before-vote: a move that was withdrawn before the removal gives the node no vote",
  (consensus) =>
    play(async (client) => {
      const [resumed, withdrawn] = [new Deferred<void>(), new Deferred<void>()];
      const groupOf = ({ keyspace }: LargeNode) => [...keyspace.replicas][0]?.group ?? expect.unreachable();
      await at(client, 3, (on) => {
        const group = groupOf(on);
        const change = group.changeMembers.bind(group);
        group.changeMembers = (...args) => resumed.promise.then(() => change(...args));
      });
      await move(client, 4);
      await client.sleep(500);
      for (const id of [3, 4]) await at(client, id, (on) => holdTabletMap(on, withdrawn));
      await move(client, 3);
      const outcome = await removeWithPause(client, "changing", () => at(client, 3, () => resumed.resolve()));
      expect(outcome).toBe("accepted");
      await at(client, 3, () => withdrawn.resolve());
      await move(client, 2);
      await client.sleep(5_000);
      expect(await at(client, 2, (on) => groupOf(on).members.map(({ id }) => id))).toEqual([2]);
    }, consensus),
);

test("the keyspace is not created on a node whose removal has passed its checks", () =>
  runLargeCluster({ nodes: 4 }, async (client) => {
    const chosen = new Deferred<void>();
    await client.sleep(2_000);
    for (const id of [1, 2, 3]) await drain(client, id, true, true);
    await holdPlacements(client, 2, chosen);
    const created = at(client, 2, ({ keyspace }) => keyspace.bootstrap());
    await client.sleep(500);
    for (const id of [1, 2, 3]) await drain(client, id, false);
    const outcome = await removeWithPause(client, "changing", async () => {
      await at(client, 2, () => chosen.resolve());
      await created;
      expect(await firstReplicas(client)).not.toContain(4);
    });
    expect(outcome).toBe("accepted");
  }));

test("tablet-admin/redundancy-kept: a removal is rejected if a drain has relied on the node since the first check", () =>
  runLargeCluster({ nodes: 4 }, async (client) => {
    await at(client, 1, ({ database }) => database.put("row", "stored"));
    await at(client, 1, ({ keyspace }) => keyspace.admin.move(FIRST_TABLET, [1, 2, 3].map(nodeId)));
    await client.sleep(5_000);
    expect(await removeWithPause(client, "checked", () => drain(client, 3, true), 0)).toContain("drain 3 --undo");
    expect(await isDrained(client)).toBe(false);
  }));

test("blob-upkeep/safe-removal: a node that would get the only copies of new files must be drained first", () =>
  play(async (client) => {
    await at(client, 1, ({ node }) => node.coordination.settings.set("replication.factor", "1"));
    await client.sleep(3_000);
    const names = Array.from({ length: 80 }, (_, i) => `file-${i}`);
    await at(client, 2, ({ node }) => node.files?.objects.createBucket("bucket", { owner: "" }));
    const write = (): Promise<void> =>
      at(client, 2, async ({ node }) => {
        const { objects } = node.files ?? expect.unreachable();
        const put = async (key: string): Promise<void> => {
          const writer = objects.contents.write();
          await writer.write(new Uint8Array(6_000));
          const content = await writer.finish();
          await objects.put({ bucket: "bucket", key, content, etag: key, headers: {}, metadata: {}, tags: {} });
        };
        await Promise.all(names.map(put));
      });
    const outcome = await removeWithPause(client, "changing", write, 0);
    await client.sleep(5_000);
    const blobsAt = (id: number) => at(client, id, async ({ node }) => (await node.files?.state())?.blobs ?? 0);
    const counts = await Promise.all((outcome === "accepted" ? [1, 2, 3] : [1, 2, 3, 4]).map(blobsAt));
    expect(counts.reduce((a, b) => a + b)).toBe(names.length);
    expect(outcome).toContain("member drain 4");
  }));

test("blob-upkeep/safe-removal: a delayed slot table gives no slots to a node that is being removed", () =>
  play(async (client) => {
    await at(client, 1, ({ node }) => node.coordination.settings.set("replication.factor", "1"));
    await drain(client, 4, true);
    await client.sleep(3_000);
    const planned = new Deferred<void>();
    const leader = await at(client, 1, ({ node }) => node.group.leader ?? expect.unreachable());
    const holders = () =>
      at(client, leader, ({ node }) => slotTable(node.coordination.directory)?.nodes.map(({ id }) => id));
    await holdPlacements(client, leader, planned, SLOTS_NAME);
    await drain(client, 4, false);
    await client.sleep(3_000);
    const outcome = await removeWithPause(client, "changing", async () => {
      await holdPlacements(client, leader, new Deferred(), SLOTS_NAME); // the correction of the next round
      await at(client, leader, () => planned.resolve());
      await client.sleep(500);
      expect(await holders()).toEqual(["1", "2", "3"]);
    });
    expect(outcome).toBe("accepted");
  }));

test("a removal that the group rejects does not leave the node drained", () =>
  play(async (client) => {
    await expect(remove(client, "sizes:1,1")).rejects.toMatchObject({ code: "MEMBERSHIP_REJECTED" });
    expect(await isDrained(client)).toBe(false);
    await move(client, 4);
  }));

test("a removal that the group rejects leaves a drained node drained, but not fenced", () =>
  play(async (client) => {
    await drain(client, 4, true);
    await expect(remove(client, "sizes:1,1")).rejects.toMatchObject({ code: "MEMBERSHIP_REJECTED" });
    expect(await isDrained(client)).toBe(true);
    await drain(client, 4, false);
  }));

test("a removal with an unknown outcome leaves the node fenced until a forced undo, and no longer", () =>
  play(async (client) => {
    await at(client, 1, ({ node: { group } }) => {
      group.changeMembers = () => Promise.reject(new AlthingError("OUTCOME_UNKNOWN", "Cannot determine the outcome"));
    });
    await expect(remove(client)).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN" });
    await client.sleep(500);
    await drain(client, 4, true);
    expect(await messageOf(drain(client, 4, false))).toContain("its removal has begun");
    await drain(client, 4, false, true);
    await drain(client, 4, true);
    expect(await messageOf(move(client, 4))).toContain("node 4 is drained"); // and no longer being removed
    await drain(client, 4, false);
    await move(client, 4);
  }));

test.for([
  ["remove", "remove"],
  ["remove", "drain"],
  ["drain", "drain"],
] as const)("erasure/placeable: of a concurrent %s and %s, one is rejected if a bucket needs a node", (actions) =>
  runLargeCluster({ nodes: 6, seed: 1 }, async (client) => {
    // Two nodes that have no copy of anything, so that only the bucket's policy needs them
    const leaving = await at(client, 1, async ({ keyspace, node }) => {
      const { objects, placement } = node.files ?? expect.unreachable();
      await objects.createBucket("coded", { owner: "" });
      await erasureOf(objects, "coded", { dataShards: 3, parityShards: 2 });
      const writer = objects.contents.write();
      await writer.write(new Uint8Array(6_000));
      const content = await writer.finish();
      const { session, first } = (content.type === "blobs" ? content.extents[0] : undefined) ?? expect.unreachable();
      const owners = placement.owners(slotOfBlob({ session, counter: first }));
      await keyspace.admin.move(FIRST_TABLET, owners);
      return [6, 5, 4, 3, 2].map(nodeId).filter((id) => !owners.includes(id));
    });
    await client.sleep(5_000);
    const checked = new Deferred<void>();
    await holdPlacements(client, 1, checked, "node/");
    const outcomes = actions.map((action, i) =>
      messageOf(
        at(client, 1, async ({ keyspace, node }) => {
          const id = leaving[i] ?? expect.unreachable();
          if (action === "drain") await keyspace.admin.drain(id, true);
          else await node.coordination.cluster.remove({ id: BigInt(id), quorums: "", force: false });
        }),
      ),
    );
    await client.sleep(1_000);
    await at(client, 1, () => checked.resolve());
    const rejections = (await Promise.all(outcomes)).filter((outcome) => outcome !== "accepted");
    expect(rejections).toEqual([expect.stringContaining("without this node 3+2 needs 5 nodes")]);
  }),
);
