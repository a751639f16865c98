/** Removed members and the credentials of acceptors, between complete nodes on a network that delivers immediately. */
// @slow
import { describe, expect, onTestFinished, test } from "vitest";
import type { Client } from "../access/authenticator.ts";
import { NODE } from "../access/principal.ts";
import { assert } from "../base/assert.ts";
import { fromUtf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { logIndex, nodeId } from "../base/ids.ts";
import { type ConsensusEngine, consensusEngines } from "../config/node-config.ts";
import { markLeaving } from "../coordination/leaving-members.ts";
import { MemberAddRequest, MemberRemoveRequest } from "../coordination/messages.ts";
import { REMOVED_GRACE_MS } from "../group/peers/removed-nodes.ts";
import { AppendMachine } from "../sim/testing/append-machine.ts";
import { FakeDisk, FakeNetwork, fakePorts, fakeRandom } from "../sim/testing/fake-ports.ts";
import { configOf } from "../sim/testing/group-scenario.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import type { EngineOpener } from "../storage/engine/engine.ts";
import { memoryEngineOpener } from "../storage/engine/memory-engine.ts";
import { AlthingNode } from "./node.ts";
import { openReplicatedNode } from "./replicated-node.ts";
import { readSmallFile } from "./small-files.ts";
import { TABLET_ENGINE_DIRECTORY } from "./tablets/tablet-engine.ts";

class Cluster {
  readonly clock = new ManualClock();
  readonly network = new FakeNetwork();
  readonly #sites = new Map<number, { readonly disk: FakeDisk; readonly engines: EngineOpener }>();
  readonly #nodes = new Map<number, AlthingNode>();
  readonly #settings: { readonly consensus: ConsensusEngine; readonly acceptors: readonly number[] };
  readonly #founders: number;
  #starts = 0;

  static async open(consensus: ConsensusEngine, acceptors: readonly number[] = [], founders = 3): Promise<Cluster> {
    const cluster = new Cluster(consensus, acceptors, founders);
    onTestFinished(() => cluster.stop(...cluster.#nodes.keys()));
    for (let id = 1; id <= founders; id++) await cluster.start(id);
    await cluster.clock.advance(2_000);
    return cluster;
  }

  private constructor(consensus: ConsensusEngine, acceptors: readonly number[], founders: number) {
    this.#settings = { consensus, acceptors };
    this.#founders = founders;
  }

  node(id: number): AlthingNode {
    const node = this.#nodes.get(id);
    assert(node !== undefined, "the node runs", { id });
    return node;
  }

  async start(id: number): Promise<void> {
    const { clock, network } = this;
    const disk = this.#sites.get(id)?.disk ?? new FakeDisk();
    disk.spaceBytes = 1e12;
    const ports = fakePorts({ clock, network, disk, random: fakeRandom(++this.#starts) });
    const engines = this.#sites.get(id)?.engines ?? memoryEngineOpener(ports);
    this.#sites.set(id, { disk, engines });
    const config = configOf(id, this.#founders, this.#settings);
    this.#nodes.set(id, await this.until(AlthingNode.open(ports, engines, config)));
  }

  async stop(...ids: readonly number[]): Promise<void> {
    await this.until(Promise.all(ids.map((id) => this.node(id).close())));
    for (const id of ids) this.#nodes.delete(id);
  }

  async until<T>(work: T | Promise<T>): Promise<T> {
    const state = { isDone: false };
    const settled = Promise.allSettled([work]).then(() => (state.isDone = true));
    for (let ms = 0; !state.isDone && ms < 30_000; ms += 10) await this.clock.advance(10);
    await settled;
    return await work;
  }

  async add(id: number): Promise<void> {
    await this.until(this.node(1).coordination.cluster.add(MemberAddRequest.make({ peerUrls: [`http://n${id}:1`] })));
    await this.start(id);
    await this.clock.advance(3_000);
  }

  async remove(id: number, via: number): Promise<void> {
    await this.until(this.node(via).coordination.cluster.remove(MemberRemoveRequest.make({ id: BigInt(id) })));
    await this.clock.advance(REMOVED_GRACE_MS + 500);
  }

  /** The open connections that this node has dialled or accepted. */
  connectionsOf(id: number): number {
    return this.network.dialled.filter(({ connection: one }) => {
      return one.isOpen && [one.certified?.nodeId, one.other?.certified?.nodeId].includes(id);
    }).length;
  }

  /** Returns the paths of the files that remain. */
  deleteLog(id: number): () => readonly string[] {
    const { files } = this.#sites.get(id)?.disk ?? new FakeDisk();
    for (const path of [...files.keys()]) if (path.startsWith("wal/")) files.delete(path);
    return () => [...files.keys()].filter((path) => !path.startsWith("wal/"));
  }

  /** Returns a function that puts the meta group's current checkpoint back. */
  saveCheckpoint(id: number): () => void {
    const { files } = this.#sites.get(id)?.disk ?? new FakeDisk();
    const saved = structuredClone([...files].filter(([path]) => path.startsWith("meta/")));
    return () => {
      for (const [path, bytes] of saved) files.set(path, bytes);
    };
  }

  /** The next attempt to open the tablets' engine finds it damaged. */
  damageTablets(id: number): void {
    const engines = this.#sites.get(id)?.engines;
    assert(engines !== undefined, "the node has run", { id });
    const open = engines.open.bind(engines);
    engines.open = async (directory) => {
      if (directory !== TABLET_ENGINE_DIRECTORY) return await open(directory);
      engines.open = open;
      throw new AlthingError("DATA_CORRUPT", "a value fails its checksum");
    };
  }

  /** Writes a row, and moves its tablet to these nodes. */
  async placeRow(replicas: readonly number[]): Promise<void> {
    const { keyspace } = this.node(1);
    assert(keyspace !== undefined, "node 1 is no acceptor");
    await this.until(keyspace.database.put("key", "value"));
    for (const { tablet } of keyspace.descriptors) await this.until(keyspace.admin.move(tablet, replicas.map(nodeId)));
    await this.clock.advance(5_000);
  }

  async stored(id: number): Promise<readonly number[]> {
    const disk = this.#sites.get(id)?.disk ?? new FakeDisk();
    const json = fromUtf8((await readSmallFile(disk, "identity", 10_000)) ?? new Uint8Array(0));
    return Object.keys((JSON.parse(json) as { readonly removedNodes?: object }).removedNodes ?? {}).map(Number);
  }
}

describe.each(consensusEngines)("on %s", (consensus) => {
  test("peers/removed-stay-out a leader that removes itself gets its response, and then has no connection", async () => {
    const cluster = await Cluster.open(consensus);
    const leader = cluster.node(1).group.leader ?? 0;
    const other = (leader % 3) + 1;
    expect(cluster.connectionsOf(leader)).toBeGreaterThan(0);
    await cluster.remove(leader, leader);
    expect(cluster.node(leader).unreadiness()).toEqual(["this node was removed from the cluster"]);
    expect([cluster.connectionsOf(leader), await cluster.stored(other)]).toEqual([0, [leader]]);
    const dials = cluster.network.dialled.length;
    await cluster.clock.advance(2_000);
    expect(cluster.network.dialled.length, "nobody dials again").toBe(dials);
    expect([cluster.node(other).unreadiness(), cluster.node(other).group.status().rejections]).toEqual([[], []]);
  });

  test("a node that was removed while it was stopped learns of it, also from a restarted member without a leader", async () => {
    const cluster = await Cluster.open(consensus);
    await cluster.stop(3);
    await cluster.clock.advance(2_000);
    await cluster.remove(3, 1);
    await cluster.stop(1, 2);
    await cluster.start(1);
    await cluster.start(3);
    await cluster.clock.advance(1_500);
    expect(cluster.node(3).unreadiness()).toEqual(["this node was removed from the cluster"]);
    expect(cluster.connectionsOf(3)).toBe(0);
    expect(await cluster.until(cluster.node(1).audit.list({ limit: 10 }))).toMatchObject([
      { action: "peer.login", chain: "failures", details: { reason: "node 3 was removed from the cluster" } },
    ]);
  });

  test("removal-recorder/last-voter the last node keeps its store if its log is lost", async () => {
    const cluster = await Cluster.open(consensus);
    for (const id of [3, 2]) await cluster.remove(id, 1);
    await cluster.stop(1, 2, 3);
    const files = cluster.deleteLog(1);
    const before = files();
    await expect(cluster.start(1)).rejects.toThrow("there is no other copy; nothing was changed");
    expect(files()).toEqual(before);
  });

  test("removal-recorder/last-voter ends when another voter has joined", async () => {
    const cluster = await Cluster.open(consensus);
    for (const id of [3, 2]) await cluster.remove(id, 1);
    await cluster.add(4);
    await cluster.stop(1);
    cluster.deleteLog(1);
    await expect(cluster.start(1)).resolves.toBeUndefined();
  });

  test("the first node of a grown cluster rejoins after it has lost its log", async () => {
    const cluster = await Cluster.open(consensus, [], 1);
    for (const id of [2, 3]) await cluster.add(id);
    await cluster.placeRow([1, 2, 3]);
    await cluster.stop(1, 2, 3);
    cluster.deleteLog(1);
    await cluster.start(1);
    await cluster.clock.advance(3_000);
    expect(cluster.node(1).group.leader).toBeUndefined();
    await cluster.stop(1); // its checkpoint is in retained/ now
    for (const id of [1, 2, 3]) await cluster.start(id);
    await cluster.clock.advance(10_000);
    expect(cluster.node(1).group.members.map(({ role }) => role)).toEqual(["voter", "voter", "voter"]);
    expect(await cluster.until(cluster.node(1).keyspace?.database.get("key"))).toBe("value");
  });

  test("the first node is alone again if the voters in its checkpoint were removed", async () => {
    const cluster = await Cluster.open(consensus, [], 1);
    await cluster.add(2);
    await cluster.stop(1);
    const revertCheckpoint = cluster.saveCheckpoint(1);
    await cluster.start(1);
    await cluster.clock.advance(3_000);
    await cluster.remove(2, 1);
    await cluster.stop(1);
    revertCheckpoint(); // as after a crash
    cluster.deleteLog(1);
    await expect(cluster.start(1)).rejects.toThrow("there is no other copy; nothing was changed");
  });

  test("tablet-engine/damaged the only replica of a tablet is kept if its engine or its log is damaged", async () => {
    const cluster = await Cluster.open(consensus);
    await cluster.placeRow([2]);
    await cluster.stop(2);
    cluster.damageTablets(2);
    await expect(cluster.start(2)).rejects.toThrow("there is no other copy of the store");
    await cluster.start(2);
    expect(await cluster.until(cluster.node(1).keyspace?.database.get("key"))).toBe("value");
    await cluster.stop(2);
    const files = cluster.deleteLog(2);
    const before = files();
    await expect(cluster.start(2)).rejects.toThrow("it has the only replica of a tablet; nothing was changed");
    expect(files()).toEqual(before);
  });

  test("tablet-engine/damaged a node that has lost its log starts if the only replica is elsewhere", async () => {
    const cluster = await Cluster.open(consensus);
    await cluster.placeRow([2]);
    await cluster.stop(3);
    cluster.deleteLog(3);
    await expect(cluster.start(3)).resolves.toBeUndefined();
  });
});

test("removal-recorder/last-voter an acceptor is no other copy", async () => {
  const cluster = await Cluster.open("paxos", [3]);
  await cluster.remove(2, 1);
  await cluster.stop(1);
  cluster.deleteLog(1);
  await expect(cluster.start(1)).rejects.toThrow("there is no other copy; nothing was changed");
});

test("removal-recorder/last-voter also applies to the group of an application", async () => {
  const cluster = await Cluster.open("raft");
  const { clock } = cluster;
  const [network, disk] = [new FakeNetwork(), new FakeDisk()];
  const peers = [1, 2].map((id) => ({ id, address: `n${id}:1` }));
  const start = (id: number, own: FakeDisk) => {
    own.spaceBytes = 1e12;
    const ports = fakePorts({ clock, network, disk: own, random: fakeRandom(id) });
    const machine = new AppendMachine();
    return cluster.until(openReplicatedNode(ports, { id, dir: "", peers, machine }, { consensus: "raft" }));
  };
  const [first, second] = [await start(1, disk), await start(2, new FakeDisk())];
  await clock.advance(2_000);
  await cluster.until(first.removeMember(2));
  await clock.advance(2_000);
  await cluster.until(Promise.all([first.close(), second.close()]));
  for (const path of [...disk.files.keys()]) if (path.startsWith("wal/")) disk.files.delete(path);
  await expect(start(1, disk)).rejects.toThrow("there is no other copy; nothing was changed");
});

test("majority/reachable-after-change also applies to the group of an application", async () => {
  const cluster = await Cluster.open("raft", [], 1);
  const [{ clock }, network] = [cluster, new FakeNetwork()];
  const peers = [1, 2, 3].map((id) => ({ id, address: `n${id}:1` }));
  const start = (id: number) => {
    const ports = fakePorts({
      clock,
      network,
      disk: Object.assign(new FakeDisk(), { spaceBytes: 1e12 }),
      random: fakeRandom(id),
    });
    const options = { id, dir: "", peers, machine: new AppendMachine() };
    return cluster.until(openReplicatedNode(ports, options, { consensus: "raft" }));
  };
  const [first, second, third] = [await start(1), await start(2), await start(3)];
  await clock.advance(2_000);
  await cluster.until(third.close());
  await clock.advance(3_000);
  await expect(cluster.until(first.removeMember(2))).rejects.toThrow("no quorum, because node 3 is unreachable");
  await cluster.until(first.removeMember(3));
  await cluster.until(Promise.all([first.close(), second.close()]));
});

test("removal-recorder/only-when-committed a removal that fails excludes no node", async () => {
  const cluster = await Cluster.open("raft");
  const leader = cluster.node(cluster.node(1).group.leader ?? 0);
  const [kept = 0, stopped = 0] = [1, 2, 3].filter((id) => id !== leader.config.id);
  const { directory } = leader.coordination;
  await cluster.until(directory.update(markLeaving({ id: nodeId(kept), listedAt: leader.group.applied })));
  // As on a node whose configuration is older than its directory, and than the addition of node 9.
  await cluster.until(directory.update(markLeaving({ id: nodeId(9), listedAt: logIndex(1_000_000) })));
  await cluster.stop(stopped);
  // The leader appends the change, which cannot commit without the stopped node.
  const removal = leader.group.changeMembers((all) => all.filter(({ id }) => id !== kept), { timeoutMs: 1_000 });
  await expect(cluster.until(removal)).rejects.toThrow();
  expect(await cluster.stored(leader.config.id)).toEqual([]);
});

test("a member that joins after a removal becomes a voter, and excludes the removed node too", async () => {
  const cluster = await Cluster.open("raft");
  await cluster.remove(3, 1);
  const request = MemberAddRequest.make({ peerUrls: ["http://n4:1"] });
  await cluster.until(cluster.node(1).coordination.cluster.add(request));
  await cluster.start(4);
  await cluster.clock.advance(3_000);
  expect(cluster.node(4).group.members).toMatchObject([1, 2, 4].map((id) => ({ id, role: "voter" })));
  expect(await cluster.stored(4)).toEqual([3]);
});

test("peers/removed-list-spreads an acceptor, which has no directory, excludes a node too", async () => {
  const cluster = await Cluster.open("paxos", [3]);
  const request = MemberAddRequest.make({ peerUrls: ["http://n4:1"], isLearner: true });
  await cluster.until(cluster.node(1).coordination.cluster.add(request));
  await cluster.start(4);
  await cluster.clock.advance(2_000);
  expect(cluster.node(4).group.members).toHaveLength(4);
  await cluster.stop(4); // otherwise it would learn of its removal, and notify the acceptor itself
  await cluster.remove(4, 1);
  expect(await cluster.stored(3)).toEqual([4]);
  await cluster.stop(1, 2, 3);
  for (const id of [3, 4]) await cluster.start(id);
  await cluster.clock.advance(1_500);
  expect(cluster.connectionsOf(4), "after a restart, with only its own disk").toBe(0);
  expect(cluster.node(4).unreadiness()).toEqual(["this node was removed from the cluster"]);
});

test("acceptor-access/asks-members an acceptor admits only the clients that a member admits", async () => {
  const cluster = await Cluster.open("paxos", [3]);
  const { users, access } = cluster.node(1);
  assert(users !== undefined, "node 1 has state");
  const acceptor = cluster.node(3).authenticator({ guestAccess: "data", adminToken: "own" });
  const identify = (more: Partial<Client>): Promise<string> => {
    const client = { address: "127.0.0.1", token: undefined, certificate: undefined, isForwarded: false, ...more };
    const user = async (): Promise<string> => (await acceptor.identify(client, "http")).user;
    return cluster.until(user().catch(() => "rejected"));
  };
  await cluster.until(users.create({ name: "anna", isAdmin: false, permissions: [] }));
  const options = { description: "", expiresAtMs: undefined, permissions: undefined };
  const { token } = await cluster.until(users.createToken("anna", options));
  const certificate = { commonName: "anna", expiresAtMs: Number.POSITIVE_INFINITY };
  const clients = [
    {},
    { token },
    { certificate },
    { token: access.issueToken(NODE, { ttlMs: 1e9 }) },
    { token: "own" },
  ];
  const all = async (): Promise<readonly string[]> => {
    await cluster.clock.advance(1_000);
    const found: string[] = [];
    for (const client of clients) found.push(await identify(client));
    return found;
  };
  expect(await all()).toEqual(["(guest)", "anna", "anna", "(node)", "(node)"]);
  await cluster.until(Promise.all([users.setAuthEnabled(true), users.remove("anna")]));
  expect(await all()).toEqual(["(anonymous)", "rejected", "rejected", "(node)", "(node)"]);
  await cluster.until(users.rotateTokenKey());
  await all();
  await cluster.stop(1, 2);
  expect(await all(), "the last verdicts stand").toEqual(["(anonymous)", "rejected", "rejected", "rejected", "(node)"]);
});
