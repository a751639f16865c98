/**
 * Recovers clusters that have lost two of three nodes, with simulated ports. The directory of the last one is copied at
 * drawn moments while clients write, as if the power had failed at that moment. What the command prints, with real
 * processes:
 * `test/e2e/recover.test.ts`.
 */
// @slow
import { describe, expect, test } from "vitest";
import { fromUtf8, utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { logIndex, nodeId } from "../base/ids.ts";
import type { ConsensusEngine } from "../config/node-config.ts";
import { MemberAddRequest, PutRequest, RangeRequest } from "../coordination/messages.ts";
import type { Database } from "../database/database.ts";
import { encodeKey } from "../database/database-key.ts";
import { openDataDirectory, StoredIdentity } from "../node/data-directory.ts";
import { sleep } from "../ports/clock.ts";
import type { DiskFile } from "../ports/disk.ts";
import { upperLayerEngines } from "../sim/testing/engines.ts";
import { FakeDisk, fakePorts } from "../sim/testing/fake-ports.ts";
import { configOf } from "../sim/testing/group-scenario.ts";
import { memoryEngineOpener } from "../storage/engine/memory-engine.ts";
import { recoverNode } from "./recovered-node.ts";
import { openSurvivingNode } from "./survivor/surviving-node.ts";
import { copyOf, recovered, type Site, World } from "./testing/recovery-world.ts";

const seeds = process.env["ALTHING_LONG"] === "1" ? Array.from({ length: 12 }, (_, i) => i + 1) : [1];
/** The time is simulated, but the work is not: three nodes with all their writes. */
const LIMIT_MS = 120_000;

const databaseOf = ({ node }: Site): Database => {
  if (node.keyspace === undefined) throw new Error("a node with a keyspace");
  return node.keyspace.database;
};

async function etcdRows({ node }: Site, world: World): Promise<ReadonlyMap<string, string>> {
  const all = RangeRequest.make({ key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) });
  const { kvs } = await world.settled(node.coordination.kv.range(all));
  return new Map(kvs.map(({ key, value }) => [fromUtf8(key), fromUtf8(value)]));
}

describe.each(upperLayerEngines)("the last of three nodes, on %s", (consensus: ConsensusEngine) => {
  test.each(seeds)(
    "becomes a cluster with everything that it had, and takes new members; the lost ones are rejected, seed %i",
    async (seed) => {
      const world = new World(seed);
      const { prng } = world;
      const all = await Promise.all([1, 2, 3].map((id) => world.start(configOf(id, 3, { consensus }))));
      const [one, two, three] = all as [Site, Site, Site];
      await world.settled(databaseOf(one).put("a pair", 0));
      const { admin } = one.node.keyspace ?? {};
      if (admin === undefined) throw new Error("the keyspace exists");
      const [tablet] = await world.settled(admin.tablets());
      if (tablet === undefined) throw new Error("the keyspace exists");
      await world.settled(admin.split(tablet.tablet, encodeKey("split", "m", 1_000)));

      // Writers, until the moment of the crash.
      let isOver = false;
      const acknowledged = { etcd: 0, pair: 0 };
      const putting = (async () => {
        for (let i = 1; !isOver; i++) {
          await sleep(world.clock, 15);
          const request = PutRequest.make({ key: utf8(`key ${i % 50}`), value: utf8(String(i)) });
          await two.node.coordination.kv.put(request).then(
            () => (acknowledged.etcd = i),
            () => undefined,
          );
        }
      })();
      const pairing = (async () => {
        for (let i = 1; !isOver; i++) {
          await sleep(world.clock, 15);
          await databaseOf(three)
            .transaction((tx) => {
              tx.put("a pair", i);
              tx.put(["row", i], "x".repeat(300));
              tx.put("z pair", i);
            })
            .then(
              () => (acknowledged.pair = i),
              () => undefined,
            );
        }
      })();
      await world.clock.advance(1_000 + prng.below(2_000));
      const survivor = [one, two, three][prng.below(3)] ?? one;
      // What the survivor shows at that moment is what it must bring into the new cluster.
      const { store } = survivor.node;
      const revision = store.revision;
      const hash = store.hash(revision);
      const acked = { ...acknowledged };
      const directory = copyOf(survivor.disk);
      isOver = true;
      await world.settled(Promise.all([putting, pairing]));
      for (const site of all) await world.stop(site);
      expect(acked.etcd).toBeGreaterThan(10);
      expect(acked.pair).toBeGreaterThan(5);

      const before = copyOf(directory);
      const result = await recovered(directory);
      const isContent = ([name]: readonly [string, Uint8Array]): boolean => !name.startsWith("wal/");
      expect([...directory.files].filter(isContent)).toEqual([...before.files].filter(isContent)); // recover/source-unmodified
      expect(result.lostKeys).toEqual([]);
      expect(result.members.map(({ id }) => id)).toEqual([1, 2, 3]);
      expect(result.groups.map(({ isDamaged, isVoter }) => [isDamaged, isVoter])).toEqual([
        [false, true],
        [false, true],
        [false, true],
      ]);
      const alone = await world.start(survivor.config, result.disk);
      const now = await etcdRows(alone, world);
      expect(alone.node.store.revision).toBeGreaterThanOrEqual(revision);
      expect(alone.node.store.hash(revision)).toEqual(hash);
      expect(now.size).toBeGreaterThan(0);
      const database = databaseOf(alone);
      const [a, z] = await world.settled(database.getMany<number>(["a pair", "z pair"]));
      // A follower learns of a commit with the next message, so it may miss the last writes.
      expect(a).toBeGreaterThanOrEqual(acked.pair - 2);
      expect(z).toBeGreaterThanOrEqual(acked.pair - 2);

      // The lost nodes come back with the old cluster's key. None of them joins the new cluster.
      const others = all.filter((site) => site !== survivor);
      const [back] = others;
      if (back === undefined) throw new Error("there are others");
      const returned = await world.start(back.config, back.disk);
      await world.settled(database.put("a pair", -1));
      await world.clock.advance(3_000);
      expect(returned.node.group.leader).toBeUndefined();
      expect(alone.node.group.members.map(({ id }) => id)).toEqual([alone.node.config.id]);
      await world.stop(returned);

      // New nodes join as the guide says, until there are three again.
      const added: Site[] = [];
      for (const name of ["fourth", "fifth"]) {
        const { member } = await world.settled(
          alone.node.coordination.cluster.add(MemberAddRequest.make({ peerUrls: [`http://n${4 + added.length}:1`] })),
        );
        expect(Number(member?.id)).toBe(4 + added.length);
        added.push(await world.start({ ...configOf(Number(member?.id), 3, { consensus }), name }));
        await world.clock.advance(3_000);
      }
      const voters = alone.node.group.members.filter(({ role }) => role === "voter");
      expect(voters).toHaveLength(3);
      await world.clock.advance(5_000);
      const last = added.at(-1) ?? alone;
      expect(await world.settled(databaseOf(last).get("a pair"))).toBe(-1);
      expect((await etcdRows(last, world)).get("key 1")).toBe(now.get("key 1"));
      for (const site of [alone, ...added]) await world.stop(site);
    },
    LIMIT_MS,
  );
});

/** The disk fails at the `last` write or sync and all later ones. */
class FailingDisk extends FakeDisk {
  #left: number;

  constructor(last: number) {
    super();
    this.spaceBytes = 1_000_000_000;
    this.#left = last;
  }

  override async open(name: string, options: { readonly create: boolean }): Promise<DiskFile | undefined> {
    const file = await super.open(name, options);
    if (file === undefined) return undefined;
    const step = (): void => {
      if (--this.#left < 0) throw new AlthingError("DISK_FAILED", `Cannot use ${name}: input/output error`);
    };
    const [writeNow, syncNow] = [file.write.bind(file), file.sync.bind(file)];
    const write: DiskFile["write"] = async (buffers, offset) => {
      step();
      await writeNow(buffers, offset);
    };
    const sync = async (): Promise<void> => {
      step();
      await syncNow();
    };
    return Object.assign(file, { write, sync });
  }
}

test("a recovery that fails at any write can be repeated, and the old directory stays as it was", {
  timeout: LIMIT_MS,
}, async () => {
  const world = new World(6);
  const config = configOf(1, 1);
  const alone = await world.start(config);
  await world.clock.advance(2_000);
  await world.settled(alone.node.coordination.kv.put(PutRequest.make({ key: utf8("key"), value: utf8("value") })));
  await world.settled(databaseOf(alone).put("row", 7));
  const directory = copyOf(alone.disk);
  await world.stop(alone);

  const from = fakePorts({ disk: directory });
  const survivor = await openSurvivingNode(from, memoryEngineOpener(from));
  if (survivor === undefined) throw new Error("the directory of a node");
  const before = copyOf(directory);
  let failures = 0;
  for (;;) {
    const disk = new FailingDisk(failures);
    const to = fakePorts({ disk });
    const open = async () => ({ ports: to, engines: memoryEngineOpener(to) });
    const made = recoverNode(survivor, { directory: "", cluster: "althing", ports: to, open });
    const failed = await made.then(
      () => undefined,
      (error: unknown) => error,
    );
    if (failed === undefined) {
      const again = await world.start(config, copyOf(disk));
      expect(await etcdRows(again, world)).toEqual(new Map([["key", "value"]]));
      expect(await world.settled(databaseOf(again).get("row"))).toBe(7);
      await world.stop(again);
      break;
    }
    expect(failed).toMatchObject({ code: "DISK_FAILED" });
    expect(directory.files).toEqual(before.files);
    failures++;
  }
  expect(failures).toBeGreaterThan(20);
  await survivor.close();
});

test("recover/keeps-removed the new cluster rejects the removed nodes, and does not reuse their ids", async () => {
  const world = new World(1);
  const config = configOf(1, 1);
  const identityOn = async (disk: FakeDisk) => {
    const owner = { nodeId: 1, cluster: config.cluster, consensus: config.consensus };
    const { identity, lock } = await openDataDirectory(fakePorts({ disk }), owner);
    await lock.close();
    return identity;
  };
  const old = await world.start(config);
  await world.settled(databaseOf(old).put("a", 0));
  await world.stop(old);
  // As on a removed survivor that has learned of node 9 only from the list of a peer.
  const removed = new Map([1, 9].map((id) => [nodeId(id), logIndex(50)]));
  await new StoredIdentity(old.disk, await identityOn(old.disk)).storeRemoved(removed);
  const { disk } = await recovered(copyOf(old.disk), config.cluster);
  expect((await identityOn(disk)).removed).toEqual(new Map([[9, 1]]));
  const site = await world.start(config, disk);
  const request = MemberAddRequest.make({ peerUrls: ["http://n10:1"], isLearner: true });
  expect((await world.settled(site.node.coordination.cluster.add(request))).member?.id).toBe(10n);
  await world.stop(site);
});

test("a single node whose log is damaged is recovered up to the damage, and says so", {
  timeout: LIMIT_MS,
}, async () => {
  const world = new World(5);
  // No checkpoint, so that everything is in the log.
  const config = configOf(1, 1, { limits: { dirtyBytesMax: 1024 * 1024 } });
  const alone = await world.start(config);
  const { kv } = alone.node.coordination;
  await world.clock.advance(2_000);
  for (let i = 1; i <= 20; i++) {
    await world.settled(kv.put(PutRequest.make({ key: utf8("key"), value: utf8(`value ${i};`) })));
  }
  const directory = copyOf(alone.disk);
  await world.stop(alone);
  const [name, bytes] = [...directory.files].find(([one]) => one.startsWith("wal/")) ?? ["", new Uint8Array(0)];
  const at = Buffer.from(bytes).indexOf("value 12;");
  expect(at).toBeGreaterThan(0);
  bytes[at] = 0;
  directory.files.set(name, bytes);
  await expect(world.start(config, copyOf(directory))).rejects.toMatchObject({ code: "GROUP_DAMAGED" });

  const result = await recovered(directory);
  expect(result.groups).toMatchObject([{ isDamaged: true }]);
  const again = await world.start(config, result.disk);
  expect(await etcdRows(again, world)).toEqual(new Map([["key", "value 11;"]]));
  await world.stop(again);
});

/** Renames and removals in `retained/` fail after `steps` of them. */
function failAfter(disk: FakeDisk, steps: number): { readonly hasOccurred: boolean } {
  const failure = { hasOccurred: false };
  let left = steps;
  const step = (path: string): void => {
    if (!path.startsWith("retained/") || --left >= 0) return;
    failure.hasOccurred = true;
    throw new AlthingError("DISK_FAILED", `Cannot use ${path}: input/output error`);
  };
  const [rename, remove] = [disk.rename.bind(disk), disk.remove.bind(disk)];
  disk.rename = async (from, to) => {
    step(to);
    await rename(from, to);
  };
  disk.remove = async (path) => {
    step(path);
    await remove(path);
  };
  return failure;
}

describe.each(upperLayerEngines)("nodes that have lost their logs, on %s", (consensus: ConsensusEngine) => {
  const pathsIn = ({ files }: FakeDisk, directory: string): readonly string[] =>
    [...files.keys()].filter((path) => path.startsWith(`${directory}/`));
  const deleteLog = (disk: FakeDisk): void => {
    for (const path of pathsIn(disk, "wal")) disk.files.delete(path);
  };

  /** Only a stop or a split causes a checkpoint, and the log stays complete. */
  const longLog = { dirtyBytesMax: 4 * 1024 * 1024, logRetentionBytes: 4 * 1024 * 1024 };

  async function withData(world: World, size: number, limits = {}): Promise<readonly [Site, ...Site[]]> {
    const configs = Array.from({ length: size }, (_, i) => configOf(i + 1, size, { consensus, limits }));
    const [one, ...others] = await Promise.all(configs.map((config) => world.start(config)));
    if (one === undefined) throw new Error("the cluster has nodes");
    await world.settled(databaseOf(one).put("row", "stored"));
    await putKey(world, one, "old");
    await world.clock.advance(1_000);
    return [one, ...others];
  }

  const putKey = (world: World, { node }: Site, value: string): Promise<unknown> =>
    world.settled(node.coordination.kv.put(PutRequest.make({ key: utf8("key"), value: utf8(value) })));

  async function restarted(world: World, sites: readonly Site[]): Promise<readonly Site[]> {
    const started = await Promise.all(sites.map(({ config, disk }) => world.start(config, disk)));
    await world.clock.advance(10_000);
    return started;
  }

  const stop = (world: World, sites: readonly Site[]): Promise<unknown> =>
    world.settled(Promise.all(sites.map(({ node }) => node.close())));

  /** Stops the nodes, and returns them with the directories that a power failure would have left. */
  async function killed(world: World, sites: readonly Site[]): Promise<readonly Site[]> {
    await world.clock.advance(200);
    const crashed = sites.map((site) => ({ ...site, disk: copyOf(site.disk) }));
    await stop(world, sites);
    return crashed;
  }

  function cutLog(disk: FakeDisk): void {
    for (const path of pathsIn(disk, "wal")) {
      const bytes = Buffer.from(disk.files.get(path) ?? []);
      const at = bytes.indexOf("cut here");
      if (at > 0) disk.files.set(path, bytes.subarray(0, at));
    }
  }

  /** Returns nodes 4 and 5 as the only replicas of all tablets, and the other nodes. */
  async function withHolders(world: World, all: readonly [Site, ...Site[]]) {
    const { keyspace } = all[0].node;
    if (keyspace === undefined) throw new Error("the keyspace exists");
    for (const { tablet } of keyspace.descriptors.toReversed()) {
      await world.settled(keyspace.admin.move(tablet, [nodeId(4), nodeId(5)]));
      await world.clock.advance(5_000);
    }
    return { intact: all.slice(0, 3), harmed: all.slice(3) };
  }

  async function recoveredValues(world: World, { config, disk }: Site): Promise<readonly unknown[]> {
    const result = await recovered(disk);
    expect(result.lostKeys).toEqual([]);
    const alone = await world.start(config, result.disk);
    const values = [(await etcdRows(alone, world)).get("key"), await world.settled(databaseOf(alone).get("row"))];
    await world.stop(alone);
    return values;
  }

  test("retained-state/until-confirmed one node rejoins, and then deletes its old state", async () => {
    const world = new World(1);
    const [one, ...others] = await withData(world, 3);
    await world.stop(one);
    deleteLog(one.disk);
    const again = await world.start(one.config, one.disk);
    expect(pathsIn(one.disk, "retained").filter((path) => path.endsWith("engine.log"))).toHaveLength(2);
    await world.clock.advance(10_000);
    expect(pathsIn(one.disk, "retained")).toEqual([]);
    expect(await world.settled(databaseOf(again).get("row"))).toBe("stored");
    await stop(world, [again, ...others]);
  });

  test("retained-state/oldest-stays all nodes can be started twice, and are still recovered", async () => {
    const world = new World(2);
    const all = await withData(world, 3);
    await stop(world, all);
    for (const { disk } of all) deleteLog(disk);
    for (let starts = 0; starts < 2; starts++) await stop(world, await restarted(world, all));
    for (const site of all) expect(await recoveredValues(world, site)).toEqual(["old", "stored"]);
  });

  test("recover/retained-state the rest of a truncated log is recovered too", async () => {
    const world = new World(3);
    const all = await withData(world, 3);
    await putKey(world, all[0], "only in the log");
    await world.settled(databaseOf(all[0]).put("row", "only in the log"));
    await world.clock.advance(200);
    for (const value of ["cut here", "acknowledged later"]) await putKey(world, all[0], value);
    const crashed = await killed(world, all);
    for (const { disk } of crashed) cutLog(disk);
    await stop(world, await restarted(world, crashed));
    for (const site of crashed) {
      expect(pathsIn(site.disk, "retained/wal")).not.toEqual([]);
      expect(await recoveredValues(world, site)).toEqual(["only in the log", "only in the log"]);
    }
  });

  test("retained-state/until-confirmed a tablet without a leader keeps it, although the node has rejoined", async () => {
    const world = new World(4);
    const all = await withData(world, 5);
    const { intact, harmed } = await withHolders(world, all);
    await stop(world, harmed);
    for (const { disk } of harmed) deleteLog(disk);
    const again = await restarted(world, harmed);
    await putKey(world, all[0], "new");
    await world.clock.advance(1_000);
    await stop(world, [...intact, ...again]);
    for (const site of harmed) expect(await recoveredValues(world, site)).toEqual(["new", "stored"]);
  });

  test("recover/retained-state a newer state wins before its first checkpoint", async () => {
    const world = new World(5);
    const all = await withData(world, 5, longLog);
    const { intact, harmed } = await withHolders(world, all);
    await stop(world, harmed);
    for (const { disk } of harmed) deleteLog(disk);
    const again = await restarted(world, harmed);
    await putKey(world, all[0], "new");
    const crashed = await killed(world, again);
    await stop(world, intact);
    for (const site of crashed) expect(await recoveredValues(world, site)).toEqual(["new", "stored"]);
  });

  test("recover/retained-state keys that were split off since are read from the old tablet", async () => {
    const world = new World(10);
    const all = await withData(world, 5);
    const [one, , , harmed = expect.unreachable(), holder = expect.unreachable()] = all;
    const {
      admin,
      descriptors: [first = expect.unreachable()],
    } = one.node.keyspace ?? expect.unreachable();
    await world.settled(databaseOf(one).put("deleted", "old"));
    await world.settled(admin.move(first.tablet, [1, 2, 4].map(nodeId)));
    await world.clock.advance(5_000);
    await world.stop(harmed);
    deleteLog(harmed.disk);
    await world.settled(databaseOf(one).delete("deleted"));
    const at = encodeKey("split", "m", 1_000);
    const { right } = await world.settled(admin.split(first.tablet, at));
    await world.settled(admin.move(right, [nodeId(5)]));
    for (let i = 0; i < 40; i++) await world.settled(databaseOf(one).put("a", "x".repeat(1_000))); // trims the log
    await world.clock.advance(5_000);
    await world.stop(holder);
    await stop(world, [...all.slice(0, 3), ...(await restarted(world, [harmed]))]);

    const { groups, lostKeys, hasMovedKeys, disk } = await recovered(harmed.disk);
    expect([lostKeys, hasMovedKeys]).toEqual([[], false]);
    expect(groups.at(-1)).toMatchObject({ group: first.tablet, range: { from: at, to: undefined }, isDamaged: true });
    const alone = await world.start(harmed.config, disk);
    const values = await world.settled(databaseOf(alone).getMany(["a", "deleted", "row"]));
    expect(values).toEqual(["x".repeat(1_000), undefined, "stored"]);
    await world.stop(alone);
  });

  test("recover/retained-state the old tablet is read although a later replica of it was destroyed", async () => {
    const world = new World(11);
    const all = await withData(world, 5);
    const [one, , , harmed = expect.unreachable(), holder = expect.unreachable()] = all;
    const {
      admin,
      descriptors: [first = expect.unreachable()],
    } = one.node.keyspace ?? expect.unreachable();
    await world.settled(admin.move(first.tablet, [1, 2, 4].map(nodeId)));
    await world.clock.advance(5_000);
    await world.stop(harmed);
    deleteLog(harmed.disk);
    const { right } = await world.settled(admin.split(first.tablet, encodeKey("split", "m", 1_000)));
    await world.settled(admin.move(right, [nodeId(5)]));
    await world.clock.advance(5_000);
    await world.stop(holder);
    const again = await restarted(world, [harmed]);
    await world.settled(admin.move(first.tablet, [1, 2, 3].map(nodeId)));
    await world.clock.advance(10_000);
    await stop(world, [...all.slice(0, 3), ...again]);

    expect(await recoveredValues(world, harmed)).toEqual(["old", "stored"]);
    const { groups, hasMovedKeys } = await recovered(harmed.disk);
    expect(groups.slice(1)).toMatchObject([{ group: first.tablet, isDamaged: true }]);
    expect(hasMovedKeys).toBe(true);
  });

  test("retained-state/own-registry without the file groups, the tablets are reported as damaged", async () => {
    const world = new World(6);
    const all = await withData(world, 5, longLog);
    const { admin, descriptors: [first] = [] } = all[0].node.keyspace ?? {};
    if (admin === undefined || first === undefined) throw new Error("the keyspace exists");
    await world.settled(admin.split(first.tablet, encodeKey("split", "m", 1_000)));
    await world.clock.advance(1_000);
    const { intact, harmed } = await withHolders(world, all);
    await stop(world, harmed);
    const running = await restarted(world, harmed);
    for (let i = 0; i < 40; i++) await world.settled(databaseOf(all[0]).put(["a", i], i));
    const crashed = await killed(world, running);
    for (const { disk } of crashed) disk.files.delete("groups");
    await stop(world, [...intact, ...(await restarted(world, crashed))]);
    for (const site of crashed) {
      expect(await recoveredValues(world, site)).toEqual(["old", "stored"]);
      const [, ...tablets] = (await recovered(site.disk)).groups;
      expect(tablets.map(({ isDamaged, committed, last }) => [isDamaged, last - committed])).toEqual([
        [true, 0],
        [true, 0],
      ]);
    }
  });

  test("retained-state/move-resumes the move can fail at any step", { timeout: LIMIT_MS }, async () => {
    const world = new World(7);
    const all = await withData(world, 3, longLog);
    for (let i = 0; i < 4; i++) await putKey(world, all[0], "x".repeat(40_000));
    await putKey(world, all[0], "only in the log");
    await world.settled(databaseOf(all[0]).put("row", "only in the log"));
    await world.clock.advance(200);
    for (const value of ["cut here", "acknowledged later"]) await putKey(world, all[0], value);
    const [site] = await killed(world, all);
    if (site === undefined) throw new Error("the cluster has nodes");
    cutLog(site.disk);
    let steps = 0;
    for (; ; steps++) {
      const disk = copyOf(site.disk);
      const failure = failAfter(disk, steps);
      await world.start(site.config, disk).then(
        (started) => world.stop(started),
        (error: unknown) => expect(error).toMatchObject({ code: "DISK_FAILED" }),
      );
      if (!failure.hasOccurred) break;
      const resumed = await world.start(site.config, copyOf(disk));
      await world.stop(resumed);
      const expected = ["only in the log", "only in the log"];
      expect(await recoveredValues(world, resumed), `step ${steps}`).toEqual(expected);
      const isSplit = pathsIn(disk, "retained/wal").length > 0 && disk.files.has("retained/moving");
      const direct = recoveredValues(world, { ...site, disk: copyOf(disk) });
      if (isSplit && pathsIn(disk, "wal").length > 0) await expect(direct).rejects.toThrow("partly moved");
      else expect(await direct, `step ${steps}, without a start`).toEqual(expected);
    }
    expect(steps).toBeGreaterThan(5);
  });

  test("retained-state/oldest-stays not if its deletion has begun", { timeout: LIMIT_MS }, async () => {
    for (let steps = 1; steps < 3; steps++) {
      const world = new World(8);
      const [one, ...others] = await withData(world, 3);
      await world.stop(one);
      deleteLog(one.disk);
      const again = await world.start(one.config, one.disk);
      const failure = failAfter(one.disk, steps);
      await world.clock.advance(10_000);
      expect(failure.hasOccurred).toBe(true);
      await putKey(world, again, "new");
      await world.settled(databaseOf(again).put("row", "new"));
      await world.clock.advance(1_000);
      await stop(world, [again, ...others]);
      const disk = copyOf(one.disk);
      deleteLog(disk);
      const last = await world.start(one.config, disk);
      await world.stop(last);
      expect(await recoveredValues(world, last)).toEqual(["new", "new"]);
    }
  });

  test("recover/retained-state a log that is put back after the start is recovered", async () => {
    const world = new World(9);
    const all = await withData(world, 3);
    await putKey(world, all[0], "only in the log");
    await world.settled(databaseOf(all[0]).put("row", "only in the log"));
    const crashed = await killed(world, all);
    const saved = crashed.map(({ disk }) => copyOf(disk));
    for (const { disk } of crashed) deleteLog(disk);
    await stop(world, await restarted(world, crashed));
    for (const [i, site] of crashed.entries()) {
      for (const path of pathsIn(site.disk, "retained/wal")) site.disk.files.delete(path);
      for (const [path, bytes] of saved[i]?.files ?? [])
        if (path.startsWith("wal/")) site.disk.files.set(`retained/${path}`, bytes);
      expect(await recoveredValues(world, site)).toEqual(["only in the log", "only in the log"]);
    }
  });
});

test("a single node that has lost its tablets is not ready", async () => {
  const world = new World(6);
  const first = await world.start(configOf(1, 1));
  await world.settled(databaseOf(first).put("row", "stored"));
  await world.stop(first);
  const failedChecks = async (): Promise<unknown> => {
    const site = await world.start(first.config, first.disk);
    await world.clock.advance(2_000);
    const failed = site.node.readiness?.checks().flatMap(({ isOk, detail }) => (isOk ? [] : [detail]));
    await world.stop(site);
    return failed;
  };
  expect(await failedChecks()).toEqual([]);
  for (const path of [...first.disk.files.keys()]) if (path.startsWith("tablets/")) first.disk.files.delete(path);
  expect(await failedChecks()).toEqual(["the only copy is missing or damaged for 1 of 1 tablets"]);
});

test("first-administrator/once a recovered cluster remembers that it has had its first administrator", async () => {
  const world = new World(6);
  const old = await world.start(configOf(1, 1));
  await world.settled(databaseOf(old).put("row", "stored"));
  const changes = [{ name: "first-administrator", bytes: Uint8Array.of(1) }];
  await world.settled(old.node.coordination.directory.update({ expect: [], changes }));
  await world.stop(old);
  const site = await world.start(old.config, (await recovered(old.disk)).disk);
  expect(site.node.store.directory.get("first-administrator")).toBeDefined();
  await world.stop(site);
});
