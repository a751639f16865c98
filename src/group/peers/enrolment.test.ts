/**
 * Who gets the key of a cluster, and who is obeyed. The network delivers immediately; the simulator tests founding and
 * joining while links and disks fail.
 */
import { describe, expect, test } from "vitest";
import { equalBytes } from "../../base/bytes.ts";
import { groupId, incarnation, nodeId } from "../../base/ids.ts";
import type { Network } from "../../ports/network.ts";
import {
  type FakeConnection,
  FakeNetwork,
  FakeObserver,
  fakeKernels,
  fakeRandom,
} from "../../sim/testing/fake-ports.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { ClusterKey } from "./cluster-key.ts";
import { encodePeerFrame } from "./frames.ts";
import { encodeHello } from "./hello.ts";
import { invitationFrame } from "./invitation-frames.ts";
import { Peers } from "./peers.ts";

const GROUP = groupId(1);

interface Directory {
  key?: ClusterKey;
  hasJoined?: boolean;
}

interface StartOptions {
  readonly directory?: Directory;
  /** Default: the three founders. */
  readonly members?: readonly number[];
  /** The id in its certificate. Default: its own. */
  readonly certifiedAs?: number;
  readonly isFounder?: boolean;
}

class World {
  readonly clock = new ManualClock();
  readonly network = new FakeNetwork();
  readonly observer = new FakeObserver();
  /** `FROM>TO`, for each frame of a group that was delivered. */
  readonly delivered: string[] = [];
  #seed = 1;

  async start(id: number, options: StartOptions = {}): Promise<Peers> {
    const { clock, observer, delivered } = this;
    const as = { cluster: "", nodeId: options.certifiedAs ?? id };
    const network: Network = {
      listen: (address, onConnection) => this.network.listen(address, onConnection, { as }),
      dial: (address) => this.network.dial(address, { as }),
    };
    const { directory = {}, members = [1, 2, 3], isFounder = true } = options;
    const ports = { clock, network, observer, kernels: fakeKernels, random: fakeRandom(this.#seed++) };
    const peers = new Peers(ports, {
      clusterId: 9,
      nodeId: nodeId(id),
      incarnation: incarnation(id * 100),
      consensus: "raft",
      enrolment: {
        key: directory.key,
        hasJoined: directory.hasJoined === true,
        isFounder,
        keep: async (key) => {
          expect(directory.key).toBeUndefined();
          directory.key = key;
        },
      },
    });
    peers.register(GROUP, {
      frame: (from) => void delivered.push(`${from}>${id}`),
      connected: () => undefined,
      disconnected: () => undefined,
      foreign: () => undefined,
    });
    await peers.listen(`n${id}`);
    peers.setPeers(members.map((one) => ({ id: nodeId(one), address: `n${one}`, incarnation: 0 })));
    return peers;
  }

  /** Every node sends a frame to every other one. Returns the pairs that were connected. */
  async talk(nodes: readonly Peers[], ids: readonly number[]): Promise<readonly string[]> {
    this.delivered.length = 0;
    for (const node of nodes) for (const id of ids) node.send(nodeId(id), GROUP, { type: "member-query" });
    await this.clock.advance(5);
    return this.delivered.toSorted();
  }
}

const everyPair = ["1>2", "1>3", "2>1", "2>3", "3>1", "3>2"];

const sameKey = (...directories: readonly Directory[]): boolean =>
  directories.every(({ key }) => {
    const first = directories[0]?.key;
    if (key === undefined || first === undefined) return false;
    return equalBytes(key.identity, first.identity) && equalBytes(key.secret, first.secret);
  });

describe("a new cluster", () => {
  test("gets one key, which every initial member stores, and nothing is delivered before", async () => {
    const world = new World();
    const directories: Directory[] = [{}, {}, {}];
    const nodes = [];
    for (const [i, directory] of directories.entries()) nodes.push(await world.start(i + 1, { directory }));
    await world.clock.advance(3_000);
    expect(sameKey(...directories)).toBe(true);
    expect(await world.talk(nodes, [1, 2, 3])).toEqual(everyPair);
    expect(world.observer.of("cluster-founded")).toHaveLength(1);
    expect(world.observer.of("peer-rejected")).toEqual([]);
  });

  test("is not founded by a majority while one member is missing, and the status says which one (enrolment/one-key)", async () => {
    const world = new World();
    const directories: Directory[] = [{}, {}];
    const nodes = [
      await world.start(1, { directory: directories[0] ?? {} }),
      await world.start(2, { directory: directories[1] ?? {} }),
    ];
    await world.clock.advance(20_000);
    expect(directories).toEqual([{}, {}]);
    expect(await world.talk(nodes, [1, 2])).toEqual([]);
    expect(nodes[0]?.rejections).toEqual([
      {
        code: "bootstrap-pending",
        why: "a new cluster starts when all its initial members have connected, and node 3 did not respond yet",
      },
    ]);
    nodes.push(await world.start(3));
    await world.clock.advance(3_000);
    expect(await world.talk(nodes, [1, 2, 3])).toEqual(everyPair);
  });

  test("members whose directories were lost wait for the one that has the cluster, and join it (enrolment/one-key)", async () => {
    const world = new World();
    const kept: Directory = { key: { identity: new Uint8Array(16).fill(7), secret: new Uint8Array(32).fill(8) } };
    const [first, second]: Directory[] = [{}, {}];
    const nodes = [await world.start(1, { directory: first ?? {} }), await world.start(2, { directory: second ?? {} })];
    await world.clock.advance(20_000);
    nodes.push(await world.start(3, { directory: kept }));
    await world.clock.advance(5_000);
    expect(sameKey(kept, first ?? {}, second ?? {})).toBe(true);
    expect(await world.talk(nodes, [1, 2, 3])).toEqual(everyPair);
    expect(world.observer.of("cluster-founded")).toEqual([]);
  });

  test("of one node has a key at the same time", async () => {
    const world = new World();
    const directory: Directory = {};
    await world.start(1, { directory, members: [1] });
    await world.clock.advance(1);
    expect(directory.key?.secret).toHaveLength(32);
  });
});

describe("a node that joins", () => {
  test("gets the key from a member that was informed of it, and from no node before", async () => {
    const world = new World();
    const directories: Directory[] = [{}, {}];
    const nodes = [];
    for (const [i, directory] of directories.entries())
      nodes.push(await world.start(i + 1, { directory, members: [1, 2] }));
    const joiner: Directory = {};
    nodes.push(await world.start(3, { directory: joiner, members: [], isFounder: false }));
    await world.clock.advance(5_000);
    expect(joiner).toEqual({});
    nodes[0]?.setPeers([1, 2, 3].map((one) => ({ id: nodeId(one), address: `n${one}`, incarnation: 0 })));
    await world.clock.advance(5_000);
    expect(sameKey(...directories, joiner)).toBe(true);
    expect(await world.talk(nodes.slice(0, 1), [3])).toEqual(["1>3"]);
  });

  test("a node that was not added gets no key, however it asks (enrolment/dialled-only)", async () => {
    const world = new World();
    const members: Directory[] = [{}, {}];
    for (const [i, directory] of members.entries()) await world.start(i + 1, { directory, members: [1, 2] });
    await world.clock.advance(3_000);
    const directory: Directory = {};
    const stranger = await world.start(3, { directory });
    await world.clock.advance(20_000);
    expect(directory).toEqual({});
    expect(await world.talk([stranger], [1, 2])).toEqual([]);
  });

  test("a node that calls itself an initial member of a cluster that exists is informed why it waits", async () => {
    const world = new World();
    for (const id of [1, 2]) await world.start(id, { members: [1, 2] });
    await world.clock.advance(3_000);
    const directory: Directory = {};
    const three = await world.start(3, { directory, members: [1, 2, 3] });
    await world.clock.advance(5_000);
    expect(directory).toEqual({});
    expect(three.rejections).toEqual([
      {
        code: "bootstrap-pending",
        why: "node 1 has a cluster already, and invites this node only if its list of members has this node's address",
      },
    ]);
  });

  test("a node with a new disk whose initial members were all replaced is told to join, and then gets the key", async () => {
    const world = new World();
    const key = { identity: new Uint8Array(16).fill(7), secret: new Uint8Array(32).fill(8) };
    for (const id of [4, 5]) await world.start(id, { directory: { key, hasJoined: true }, members: [3, 4, 5] });
    const directory: Directory = {};
    const three = await world.start(3, { directory, members: [1, 2, 3] });
    await world.clock.advance(5_000);
    expect(directory).toEqual({});
    expect(three.rejections).toEqual([{ code: "bootstrap-pending", why: expect.stringContaining("with --join") }]);
    await three.close();
    await world.start(3, { directory, members: [], isFounder: false });
    await world.clock.advance(10_000);
    expect(directory.key).toEqual(key);
  });

  test("an initial member takes no key from strangers before it has opened its groups (enrolment/dialled-only)", async () => {
    const world = new World();
    const directory: Directory = {};
    await world.start(1, { directory, members: [] });
    const foreign = { identity: new Uint8Array(16).fill(7), secret: new Uint8Array(32).fill(8) };
    await world.start(2, { directory: { key: foreign }, members: [1, 2] });
    await world.clock.advance(5_000);
    expect(directory).toEqual({});
  });

  test("a stranger who says that it is a member gets no key, because only the member's address is dialled (enrolment/dialled-only)", async () => {
    const world = new World();
    await world.start(1, { members: [1, 2] });
    const known: Directory = {};
    const two = await world.start(2, { directory: known, members: [1, 2] });
    await world.clock.advance(3_000);
    await two.close(); // its id is free to be claimed
    const directory: Directory = {};
    const { clock, network, observer } = world;
    const ports = { clock, network, observer, kernels: fakeKernels, random: fakeRandom(77) };
    const impostor = new Peers(ports, {
      clusterId: 9,
      nodeId: nodeId(2),
      incarnation: incarnation(999),
      consensus: "raft",
      enrolment: { key: undefined, hasJoined: false, isFounder: true, keep: async (key) => void (directory.key = key) },
    });
    await impostor.listen("elsewhere");
    impostor.setPeers([{ id: nodeId(1), address: "n1", incarnation: 0 }]);
    await world.clock.advance(20_000);
    expect(directory).toEqual({});
  });
});

describe("enrolment/certified-only", () => {
  const key: ClusterKey = { identity: new Uint8Array(16).fill(7), secret: new Uint8Array(32).fill(8) };

  test("a node that takes over the address of a new member gets no key", async () => {
    const world = new World();
    const one = await world.start(1, { directory: { key }, members: [1, 2] });
    // The real node 2 reports that it has no key, and then another node responds at its address.
    const self = { clusterId: 9, nodeId: nodeId(2), incarnation: incarnation(200), consensus: "raft" } as const;
    const real = await world.network.dial("n1", { as: { cluster: "", nodeId: 2 } });
    const directory: Directory = {};
    await world.start(2, { directory, members: [], isFounder: false, certifiedAs: 3 });
    const part = { identity: undefined, hasMembers: false, cookie: new Uint8Array(16) };
    real.send(encodeHello(self, { id: nodeId(1), knownAs: 0, bootId: 5 }, part));
    await world.clock.advance(3_000);
    expect(directory).toEqual({});
    const why = "a peer that claims to be node 2 has the certificate of node 3";
    expect(one.rejections).toContainEqual({ code: "certificate", why });
  });

  test.each([
    [{ cluster: "", nodeId: 1 }, { key }],
    [{ cluster: "other", nodeId: 1 }, {}],
    [{ cluster: "", nodeId: 3 }, {}],
  ])("a node that waits to be added is offered a key by %j", async (as, expected) => {
    const world = new World();
    const directory: Directory = {};
    await world.start(2, { directory, members: [], isFounder: false });
    const connection = await world.network.dial("n2", { as });
    const ids = { clusterId: 9, from: nodeId(1), to: nodeId(2) };
    const invite = { ...ids, identity: key.identity, cookie: new Uint8Array(16) };
    connection.send(invitationFrame.encode({ type: "invite", invite }));
    connection.send(invitationFrame.encode({ type: "welcome", key }));
    await world.clock.advance(10);
    expect(directory).toEqual(expected);
  });
});

test("a single voter that has committed an entry before its key was durable draws one after a restart", async () => {
  const world = new World();
  const directory: Directory = { hasJoined: true };
  await world.start(1, { directory, members: [1], isFounder: false });
  await world.clock.advance(100);
  expect(directory.key).toBeDefined();
});

describe("a stranger", () => {
  const key: ClusterKey = { identity: new Uint8Array(16).fill(7), secret: new Uint8Array(32).fill(8) };

  async function members(): Promise<World> {
    const world = new World();
    for (const id of [1, 2]) await world.start(id, { directory: { key }, members: [1, 2] });
    await world.clock.advance(100);
    world.delivered.length = 0;
    return world;
  }

  const dial = async (world: World): Promise<FakeConnection> => {
    await world.network.dial("n1");
    const last = world.network.dialled.at(-1);
    if (last === undefined) throw new Error("no connection was dialled");
    return last.connection;
  };

  test("with the certificate of another node is rejected on both sides, with the reason", async () => {
    const world = await members();
    const three = await world.start(3, { directory: { key }, members: [1, 3], certifiedAs: 2 });
    await world.clock.advance(3_000);
    expect(await world.talk([three], [1])).toEqual([]);
    const why = "a peer that claims to be node 3 has the certificate of node 2";
    expect(world.observer.of("peer-rejected").map((event) => event["why"])).toEqual([
      why,
      `the peer rejected the connection: ${why}; node 3 at n3 has called n1`,
    ]);
  });

  test("that replays a member's frames gets none through, and the member stays connected (handshake/certified-id)", async () => {
    const world = await members();
    const recorded = world.network.dialled.find(({ address }) => address === "n1")?.connection.sent ?? [];
    expect(recorded.length).toBeGreaterThan(1);
    const forged = encodePeerFrame(GROUP, { type: "member-query" });
    const connection = await dial(world);
    for (const frame of [...recorded, forged]) connection.send(frame);
    await world.clock.advance(10);
    expect(world.delivered).toEqual([]);
    expect(connection.isOpen).toBe(false);
    expect(world.observer.of("peer-rejected").map(({ why }) => why)).toEqual([
      "a peer that claims to be node 2 has no certificate",
    ]);
    expect(world.observer.of("peer-lost")).toEqual([]);
  });

  test("cannot make a node store a large frame", async () => {
    const world = await members();
    const connection = await dial(world);
    connection.send(new Uint8Array(5_000));
    await world.clock.advance(1);
    expect(connection.isOpen).toBe(false);
    expect(world.observer.of("peer-rejected")).toEqual([]); // it was not read
  });
});
