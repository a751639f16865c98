/** Which nodes may connect, over a network that delivers immediately. The simulator tests broken connections under load. */
import { describe, expect, test } from "vitest";
import { ByteWriter, fromUtf8, utf8 } from "../../base/bytes.ts";
import { groupId, incarnation, logIndex, nodeId } from "../../base/ids.ts";
import type { ConsensusEngine } from "../../config/node-config.ts";
import {
  type FakeConnection,
  FakeNetwork,
  FakeObserver,
  fakeKernels,
  fakeRandom,
} from "../../sim/testing/fake-ports.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { StreamKind } from "../streams/peer-streams.ts";
import { enrolled } from "../testing/test-enrolment.ts";
import type { EnrolmentOptions } from "./enrolment.ts";
import { encodePeerFrame, type PeerFrame } from "./frames.ts";
import { type PeerListener, Peers } from "./peers.ts";
import { encodeRemoved, REMOVED_GRACE_MS } from "./removed-nodes.ts";

const GROUP = groupId(1);

interface Told {
  readonly node: number;
  readonly what: string;
}

class World {
  readonly clock = new ManualClock();
  readonly network = new FakeNetwork();
  readonly observer = new FakeObserver();
  readonly sent: Told[] = [];
  #seed = 1;

  /** Starts the peers of a node: number 1 listens at "n1", and so on. */
  async start(
    node: number,
    options: {
      cluster?: number;
      data?: number;
      consensus?: ConsensusEngine;
      bootstrap?: () => string | undefined;
      enrolment?: EnrolmentOptions;
      configuredAddress?: (id: number) => string | undefined;
      address?: string;
      usesRelays?: boolean;
    } = {},
  ): Promise<Peers> {
    const { clock, network, observer } = this;
    const { consensus = "raft" } = options;
    const peers = new Peers(
      { clock, network, observer, kernels: fakeKernels, random: fakeRandom(this.#seed++) },
      {
        clusterId: options.cluster ?? 9,
        clusterName: options.cluster === undefined ? "orders" : `number-${options.cluster}`,
        ...(options.configuredAddress === undefined ? {} : { configuredAddress: options.configuredAddress }),
        nodeId: nodeId(node),
        incarnation: incarnation(options.data ?? node * 100),
        consensus,
        usesRelays: options.usesRelays ?? false,
        enrolment: options.enrolment ?? enrolled,
        ...(options.bootstrap === undefined ? {} : { bootstrap: options.bootstrap }),
      },
    );
    const tell = (what: string): void => void this.sent.push({ node, what });
    const listener: PeerListener = {
      frame: (from, frame, isForeign) => tell(`${frame.type} of ${from}${isForeign ? ", a stranger" : ""}`),
      connected: (peer, actual) => tell(`connected ${peer} (${actual})`),
      disconnected: (peer) => tell(`lost ${peer}`),
      foreign: (peer, actual) => tell(`stranger ${peer} (${actual})`),
      removed: (asOf) => tell(`removed as of ${asOf}`),
    };
    peers.register(GROUP, listener);
    await peers.listen(options.address ?? `n${node}`);
    return peers;
  }

  of(node: number): readonly string[] {
    return this.sent.filter((t) => t.node === node).map((t) => t.what);
  }

  forget(): void {
    this.sent.length = 0;
  }

  /** The newest connection dialled to the address. */
  linkTo(address: string): FakeConnection {
    const found = this.network.dialled.findLast((d) => d.address === address);
    if (found === undefined) throw new Error(`no node dialled ${address}`);
    return found.connection;
  }
}

const member = (node: number, data = 0): { id: ReturnType<typeof nodeId>; address: string; incarnation: number } => ({
  id: nodeId(node),
  address: `n${node}`,
  incarnation: data,
});

const beat: PeerFrame = { type: "read", context: 5 };

test("Peers connect, and send frames in both directions", async () => {
  const world = new World();
  const one = await world.start(1);
  const two = await world.start(2);
  one.setPeers([member(1), member(2)]);
  await world.clock.advance(100);
  expect(one.isConnected(nodeId(2)) && two.isConnected(nodeId(1))).toBe(true);
  expect(one.incarnationOf(nodeId(2))).toBe(200);
  expect(one.send(nodeId(2), GROUP, beat)).toBe(true);
  expect(two.send(nodeId(1), GROUP, beat)).toBe(true); // over the connection that node 1 dialled
  await world.clock.advance(1);
  expect(world.of(2)).toContain("read of 1");
  expect(world.of(1)).toContain("read of 2");
});

test("Peers open streams to the group's handler", async () => {
  const world = new World();
  const one = await world.start(1);
  const two = await world.start(2);
  one.setPeers([member(1), member(2)]);
  const events: string[] = [];
  two.onStream(GROUP, StreamKind.snapshots, (from, reader) => {
    events.push(`from ${from}: ${fromUtf8(reader.header)}`);
    reader.onEnd = (end) => void events.push(end.type);
  });
  const open = (to: number, group = GROUP) =>
    one.openStream(nodeId(to), group, StreamKind.snapshots, utf8("a snapshot"));
  expect(open(2)).toBeUndefined(); // there is no connection yet
  await world.clock.advance(100);
  const [taken, rejected] = [open(2), open(2, groupId(5))];
  if (taken === undefined || rejected === undefined) throw new Error("no stream was opened");
  taken.onEnd = (end) => void events.push(`the writer: ${end.type}`);
  rejected.onEnd = (end) => void events.push(`group 5: ${end.type}`);
  await world.clock.advance(5);
  expect(events.splice(0)).toEqual(["from 1: a snapshot", "group 5: aborted"]);
  world.linkTo("n2").close();
  await world.clock.advance(5);
  expect(events.toSorted()).toEqual(["broken", "the writer: broken"]);
});

test("Peers.send() returns false if the node cannot be reached", async () => {
  const world = new World();
  const one = await world.start(1);
  one.setPeers([member(1), member(2)]);
  await world.clock.advance(100);
  expect(one.send(nodeId(2), GROUP, beat)).toBe(false);
  expect(one.isConnected(nodeId(2))).toBe(false);
  await one.close();
  expect(world.clock.timerCount).toBe(0); // no attempt is pending
});

test("Peers dial again, with growing pauses, until the other node is up", async () => {
  const world = new World();
  const one = await world.start(1);
  one.setPeers([member(1), member(2)]);
  await world.clock.advance(5_000);
  expect(world.network.dialled).toHaveLength(0);
  await world.start(2);
  await world.clock.advance(1_100);
  expect(world.of(1)).toContain("connected 2 (200)");
});

test("Peers reject another cluster, with the reason on both sides", async () => {
  const world = new World();
  const one = await world.start(1);
  await world.start(2, { cluster: 10 });
  one.setPeers([member(1), member(2)]);
  await world.clock.advance(30);
  expect(one.isConnected(nodeId(2))).toBe(false);
  const reasons = world.observer.of("peer-rejected").map((event) => event["why"]);
  const why = "node 1 is of another cluster than node 2, which is of cluster number-10";
  expect(reasons).toContain(why);
  expect(reasons).toContain(`the peer rejected the connection: ${why}; node 1 of cluster orders at n1 has called n2`);
});

test("Peers that have all moved while they were stopped find each other at the addresses that the operator specifies", async () => {
  const world = new World();
  const moved = (id: number): string => `moved-${id}`;
  const nodes: Peers[] = [];
  for (const id of [1, 2, 3]) nodes.push(await world.start(id, { address: moved(id), configuredAddress: moved }));
  await world.start(9, { cluster: 10, address: "n2" }); // another node is at one of the old addresses
  for (const peers of nodes) peers.setPeers([member(1), member(2), member(3)]); // as the configuration still says
  await world.clock.advance(2_000);
  for (const peers of nodes) {
    expect([1, 2, 3].filter((id) => peers.isConnected(nodeId(id)))).toHaveLength(2);
  }
});

describe("peers/same-bootstrap: nodes that bootstrap with different settings", () => {
  const majority = "members 1,2 with quorums majority";
  const sizes = "members 1,2 with quorums sizes:2,1";

  test("reject each other, and say why", async () => {
    const world = new World();
    const one = await world.start(1, { bootstrap: () => majority });
    const two = await world.start(2, { bootstrap: () => sizes });
    one.setPeers([member(1), member(2)]);
    two.setPeers([member(1), member(2)]);
    await world.clock.advance(3_000);
    expect(one.isConnected(nodeId(2)) || two.isConnected(nodeId(1))).toBe(false);
    expect(one.rejections).toContainEqual({
      code: "other",
      why: `node 2 bootstraps ${sizes}, and node 1 bootstraps ${majority}`,
    });
    expect(two.rejections).toContainEqual({
      code: "other",
      why: `node 1 bootstraps ${majority}, and node 2 bootstraps ${sizes}`,
    });
    expect(world.sent).toEqual([]);
  });

  test("connect once one of them has a configuration in its log", async () => {
    const world = new World();
    let bootstrap: string | undefined = majority;
    const one = await world.start(1, { bootstrap: () => bootstrap });
    const two = await world.start(2, { bootstrap: () => sizes });
    one.setPeers([member(1), member(2)]);
    two.setPeers([member(1), member(2)]);
    await world.clock.advance(3_000);
    bootstrap = undefined;
    await world.clock.advance(2_000);
    expect(one.isConnected(nodeId(2)) && two.isConnected(nodeId(1))).toBe(true);
  });
});

test("Peers reject a node with another consensus engine, and report it once in the log and constantly in the status", async () => {
  const world = new World();
  const one = await world.start(1);
  const two = await world.start(2, { consensus: "paxos" });
  one.setPeers([member(1), member(2)]);
  two.setPeers([member(1), member(2)]);
  await world.clock.advance(20_000);
  expect(one.isConnected(nodeId(2)) || two.isConnected(nodeId(1))).toBe(false);
  expect(one.rejections).toContainEqual({ code: "engine-mismatch", why: "node 2 runs paxos, and node 1 runs raft" });
  expect(two.rejections).toContainEqual({ code: "engine-mismatch", why: "node 1 runs raft, and node 2 runs paxos" });
  const reasons = world.observer.of("peer-rejected").map((event) => String(event["why"]));
  expect(reasons.toSorted()).toEqual([
    "node 1 runs raft, and node 2 runs paxos",
    "node 2 runs paxos, and node 1 runs raft",
    "the peer rejected the connection: node 1 runs raft, and node 2 runs paxos; node 1 of cluster orders at n1 has called n2",
    "the peer rejected the connection: node 2 runs paxos, and node 1 runs raft; node 2 of cluster orders at n2 has called n1",
  ]);
});

test("Peers reject a connection that was meant for another node", async () => {
  const world = new World();
  const one = await world.start(1);
  await world.start(2);
  one.setPeers([member(1), { ...member(3), address: "n2" }]);
  await world.clock.advance(30);
  expect(one.isConnected(nodeId(3))).toBe(false);
  expect(world.observer.of("peer-rejected").map((event) => event["why"])).toContain("this is node 2, not 3");
});

test("Peers reject a node with their own id", async () => {
  const world = new World();
  await world.start(1);
  const twin = new Peers(
    {
      clock: world.clock,
      network: world.network,
      observer: world.observer,
      kernels: fakeKernels,
      random: fakeRandom(99),
    },
    { clusterId: 9, nodeId: nodeId(1), incarnation: incarnation(7), consensus: "raft", enrolment: enrolled },
  );
  twin.setPeers([{ ...member(1) }, { ...member(2), address: "n1" }]);
  await world.clock.advance(30);
  const reasons = world.observer.of("peer-rejected").map((event) => String(event["why"]));
  expect(reasons.some((why) => why.startsWith("this is node 1"))).toBe(true);
});

test("Peers close a connection without a valid handshake, and a silent one", async () => {
  const world = new World();
  await world.start(1);
  const garbage = await world.network.dial("n1");
  const answers: string[] = [];
  garbage.onFrame = (frame) => void answers.push(fromUtf8(frame.subarray(2)));
  let ended = "";
  garbage.onClose = (reason) => {
    ended = reason;
  };
  garbage.send(new ByteWriter(8).u8(0).u32(0xdead).finish());
  await world.clock.advance(1);
  expect(ended).toBe("closed by the peer");
  expect(answers).toEqual(["this is not an Althing peer"]);

  const short = await world.network.dial("n1");
  let closed = false;
  short.onClose = () => {
    closed = true;
  };
  short.send(new Uint8Array([0, 72]));
  await world.clock.advance(1);
  expect(closed).toBe(true);
  expect(world.observer.of("peer-frame-bad")).toHaveLength(1);

  const silent = await world.network.dial("n1");
  let silentEnd = false;
  silent.onClose = () => {
    silentEnd = true;
  };
  await world.clock.advance(1_900);
  expect(silentEnd).toBe(false);
  await world.clock.advance(200);
  expect(silentEnd).toBe(true);
});

test("Peers close a connection after a frame that cannot be decoded, and dial again", async () => {
  const world = new World();
  const one = await world.start(1);
  await world.start(2);
  one.setPeers([member(1), member(2)]);
  await world.clock.advance(100);
  world.forget();
  world.linkTo("n2").send(new Uint8Array([1]));
  await world.clock.advance(100);
  expect(world.observer.of("peer-frame-bad")).toHaveLength(1);
  expect(world.of(1)).toEqual(["lost 2", "connected 2 (200)"]);
});

test("Peers ignore a kind of frame that only a newer version knows", async () => {
  const world = new World();
  const one = await world.start(1);
  const two = await world.start(2);
  one.setPeers([member(1), member(2)]);
  await world.clock.advance(100);
  world.linkTo("n2").send(new ByteWriter(8).u8(99).varint(1).finish());
  await world.clock.advance(10);
  expect(world.observer.of("peer-frame-unknown")).toHaveLength(1);
  expect(two.isConnected(nodeId(1))).toBe(true);
});

test("Peers mark a member with another data directory as a stranger (peers/one-directory-per-id)", async () => {
  const world = new World();
  const one = await world.start(1);
  const two = await world.start(2, { data: 777 });
  one.setPeers([member(1, 100), member(2, 200)]);
  await world.clock.advance(100);
  expect(world.of(1)).toContain("stranger 2 (777)");
  two.send(nodeId(1), GROUP, beat);
  await world.clock.advance(1);
  expect(world.of(1)).toContain("read of 2, a stranger");

  one.setPeers([member(1, 100), member(2, 777)]); // the configuration now has the new directory
  world.forget();
  two.send(nodeId(1), GROUP, beat);
  await world.clock.advance(1);
  expect(world.of(1)).toEqual(["read of 2"]);
});

test("Peers notify a node that they know another data directory under its id, and it reports that once (peers/one-directory-per-id)", async () => {
  const world = new World();
  const one = await world.start(1);
  const two = await world.start(2, { data: 777 });
  const three = await world.start(3);
  one.setPeers([member(1, 100), member(2, 200), member(3, 300)]);
  three.setPeers([member(1, 100), member(2, 200), member(3, 300)]);
  two.setPeers([member(1), member(2), member(3)]); // it believes that it is a bootstrap member
  await world.clock.advance(100);
  expect([one, two, three].map((peers) => peers.isReplaced)).toEqual([false, true, false]);
  expect(world.observer.of("directory-replaced")).toHaveLength(1);
});

test("Peers mark a node whose directory replaced a lost one as a stranger while no configuration has it (peers/one-directory-per-id)", async () => {
  const world = new World();
  const one = await world.start(1);
  const two = await world.start(2, { data: 201 });
  const three = await world.start(3, { data: 300 });
  one.setPeers([member(1), member(2), member(3)]);
  await world.clock.advance(100);
  world.forget();
  two.send(nodeId(1), GROUP, beat);
  three.send(nodeId(1), GROUP, beat);
  await world.clock.advance(1);
  expect(world.of(1)).toEqual(["read of 2, a stranger", "read of 3"]);
});

test("Peers connect again when the configuration binds a member to another data directory (peers/one-directory-per-id)", async () => {
  const world = new World();
  const one = await world.start(1);
  const old = await world.start(2);
  one.setPeers([member(1, 100), member(2, 200)]);
  old.setPeers([member(1, 100), member(2, 200)]);
  await world.clock.advance(100);
  world.linkTo("n1").onClose = () => undefined; // the old connection ends without notice
  world.linkTo("n2").onClose = () => undefined;
  const renewed = await world.start(2, { data: 777 });
  world.forget();
  one.setPeers([member(1, 100), member(2, 777)]); // another node has met the new directory
  await world.clock.advance(1_100);
  expect(world.of(1)).toContain("connected 2 (777)");
  expect(world.of(1).filter((what) => what.startsWith("stranger"))).toEqual([]);
  expect(one.incarnationOf(nodeId(2))).toBe(777);
  await renewed.close();
});

/**
 * Node 2 fails while its acknowledgement is on the way to node 1, comes back with fewer entries, and connects before
 * the old frame arrives. If the frame counted, node 1 would count a copy that does not exist.
 */
test("Peers drop frames of an older process of a node that has restarted (peers/newest-process-only)", async () => {
  const world = new World();
  const one = await world.start(1);
  const two = await world.start(2);
  two.setPeers([member(1), member(2)]);
  await world.clock.advance(100);
  const old = world.linkTo("n1");
  old.isHeld = true;
  two.send(nodeId(1), GROUP, { type: "read-grant", context: 1, index: logIndex(9) });
  old.onClose = () => undefined; // it ends without notice, and will not dial again
  world.forget();

  const again = await world.start(2);
  again.setPeers([member(1), member(2)]);
  await world.clock.advance(100);
  expect(world.of(1)).toEqual(["lost 2", "connected 2 (200)"]);
  old.release();
  await world.clock.advance(100);
  expect(world.of(1)).not.toContain("read-grant of 2");
  expect(again.send(nodeId(1), GROUP, beat)).toBe(true);
  await world.clock.advance(1);
  expect(world.of(1)).toContain("read of 2");
  expect(one.isConnected(nodeId(2))).toBe(true);
});

test("Peers drop frames of the older process also if it was they who had dialled it (peers/newest-process-only)", async () => {
  const world = new World();
  const one = await world.start(1);
  const two = await world.start(2);
  one.setPeers([member(1), member(2)]);
  await world.clock.advance(100);
  const old = world.linkTo("n2").other; // the end of node 2
  if (old === undefined) throw new Error("node 1 has dialled no peer");
  old.isHeld = true;
  two.send(nodeId(1), GROUP, { type: "read-grant", context: 1, index: logIndex(9) });
  world.forget();

  const again = await world.start(2);
  again.setPeers([member(1), member(2)]); // its connection is another one, and does not take the place of the first
  await world.clock.advance(100);
  expect(world.of(1).slice(0, 2)).toEqual(["lost 2", "connected 2 (200)"]);
  old.release();
  await world.clock.advance(100);
  expect(world.of(1)).not.toContain("read-grant of 2");
});

test("Peers reject an older process whose handshake ends after that of the newer one (peers/newest-process-only)", async () => {
  const world = new World();
  const one = await world.start(1);
  const two = await world.start(2);
  two.setPeers([member(1), member(2)]);
  const old = world.linkTo("n1");
  while (old.sent.length === 0) await Promise.resolve();
  old.isHeld = true; // after its hello
  await world.clock.advance(100);
  expect(two.send(nodeId(1), GROUP, { type: "read-grant", context: 1, index: logIndex(9) })).toBe(true);
  old.onClose = () => undefined; // it ends without notice, and will not dial again

  const again = await world.start(2);
  again.setPeers([member(1), member(2)]);
  await world.clock.advance(100);
  old.release();
  await world.clock.advance(100);
  expect(world.of(1)).toEqual(["connected 2 (200)"]);
  expect(one.isConnected(nodeId(2))).toBe(true);
});

test("Peers report a connection as broken if the other side has replaced it, because frames may be lost", async () => {
  const world = new World();
  await world.start(1);
  const two = await world.start(2);
  two.setPeers([member(1), member(2)]);
  await world.clock.advance(100);
  world.forget();
  world.linkTo("n1").end("reset"); // node 1 does not notice
  await world.clock.advance(100);
  expect(world.of(1)).toEqual(["lost 2", "connected 2 (200)"]);
  expect(world.of(2)).toEqual(["lost 1", "connected 1 (100)"]);
});

test("Peers do not dial a removed member, and dial a moved one at its new address", async () => {
  const world = new World();
  const one = await world.start(1);
  await world.start(2);
  one.setPeers([member(1), member(2)]);
  await world.clock.advance(100);
  one.setPeers([member(1)]);
  expect(one.isConnected(nodeId(2))).toBe(true);
  world.forget();
  world.linkTo("n2").close();
  await world.clock.advance(3_000);
  expect(world.of(1)).toEqual(["lost 2"]);
  expect(one.isConnected(nodeId(2))).toBe(false);

  await world.network.listen("elsewhere", () => undefined);
  one.setPeers([member(1), { ...member(2), address: "elsewhere" }]);
  await world.clock.advance(10);
  expect(world.network.dialled.at(-1)?.address).toBe("elsewhere");
});

describe("several groups on the same connections", () => {
  const OTHER = groupId(2);

  test("a node is dialled while at least one group wants it", async () => {
    const world = new World();
    const one = await world.start(1);
    await world.start(2);
    one.setPeers([member(1), member(2)], GROUP);
    one.setPeers([member(1), member(2)], OTHER);
    await world.clock.advance(100);
    one.setPeers([member(1)], GROUP);
    world.linkTo("n2").close();
    await world.clock.advance(500);
    expect(one.isConnected(nodeId(2))).toBe(true); // dialled again
    one.unregister(OTHER);
    world.linkTo("n2").close();
    await world.clock.advance(3_000);
    expect(one.isConnected(nodeId(2))).toBe(false);
  });

  test("each group decides by its own configuration who is a stranger (peers/one-directory-per-id)", async () => {
    const world = new World();
    const one = await world.start(1);
    const two = await world.start(2);
    const events: string[] = [];
    for (const group of [GROUP, OTHER]) {
      one.register(group, {
        frame: (from, _, isForeign) => void events.push(`${group}: ${from}${isForeign ? ", a stranger" : ""}`),
        connected: () => undefined,
        disconnected: () => undefined,
        foreign: () => undefined,
      });
    }
    one.setPeers([member(1, 100), member(2, 777)], GROUP); // this group does not know the new directory of node 2 yet
    one.setPeers([member(1, 100), member(2, 200)], OTHER);
    await world.clock.advance(100);
    two.send(nodeId(1), GROUP, beat);
    two.send(nodeId(1), OTHER, beat);
    await world.clock.advance(1);
    expect(events).toEqual(["1: 2, a stranger", "2: 2"]);
    const { dialled } = world.network;
    const before = dialled.length;
    one.setPeers([member(1, 100), member(2, 778)], GROUP);
    await world.clock.advance(100);
    expect(dialled).toHaveLength(before); // the other group knows that directory, so the connection stays
  });

  test("if they have different addresses, the group with the lowest number decides", async () => {
    const world = new World();
    const one = await world.start(1);
    await world.network.listen("old", () => undefined);
    one.setPeers([member(1), { ...member(2), address: "old" }], OTHER);
    await world.clock.advance(10);
    expect(world.network.dialled.at(-1)?.address).toBe("old");
    await world.start(2);
    one.setPeers([member(1), member(2)], GROUP);
    await world.clock.advance(3_000);
    expect(one.isConnected(nodeId(2))).toBe(true);
    one.setPeers([member(1), { ...member(2), address: "old" }], OTHER);
    await world.clock.advance(3_000);
    expect(one.isConnected(nodeId(2))).toBe(true);
  });

  test("the cost of thousands of groups is linear", async () => {
    const world = new World();
    const one = await world.start(1);
    const began = performance.now();
    for (let group = 1; group <= 30_000; group++) one.setPeers([member(2, 200), member(3, 300)], groupId(group));
    expect(performance.now() - began).toBeLessThan(15_000); // with quadratic cost it took half a minute
    await one.close();
  });

  test("frames for an unknown group are reported and dropped", async () => {
    const world = new World();
    const one = await world.start(1);
    const two = await world.start(2);
    const unknown: string[] = [];
    two.onUnknown = (group, from) => void unknown.push(`${group} of ${from}`);
    one.setPeers([member(1), member(2)]);
    await world.clock.advance(100);
    world.forget();
    one.send(nodeId(2), OTHER, beat);
    await world.clock.advance(1);
    expect([unknown, world.of(2)]).toEqual([["2 of 1"], []]);
  });
});

test("Peers.close() ends every connection and timer", async () => {
  const world = new World();
  const one = await world.start(1);
  const two = await world.start(2);
  one.setPeers([member(1), member(2), member(3)]);
  two.setPeers([member(1), member(2)]);
  await world.clock.advance(100);
  await one.close();
  await two.close();
  await world.clock.advance(5_000);
  expect(world.network.dialled.every((d) => !d.connection.isOpen)).toBe(true);
  expect(world.clock.timerCount).toBe(0);
  expect(one.send(nodeId(2), GROUP, beat)).toBe(false);
});

test("a connection carries the bytes of encodePeerFrame()", () => {
  expect(encodePeerFrame(GROUP, beat)).toEqual(new ByteWriter(8).u8(4).varint(1).varint(5).finish());
});

describe("removed nodes", () => {
  const removed = (node: number) => new Map([[nodeId(node), logIndex(50)]]);

  test("peers/removed-unless-listed and peers/removed-stay-out only the meta group can keep a removed node", async () => {
    const world = new World();
    const [one, two] = [await world.start(1), await world.start(2)];
    for (const peers of [one, two]) peers.setPeers([member(1), member(2)]);
    one.setPeers([member(1), member(2)], groupId(7));
    one.exclude(removed(2));
    await world.clock.advance(2 * REMOVED_GRACE_MS);
    expect(one.isConnected(nodeId(2))).toBe(true);
    one.setPeers([member(1)]);
    await world.clock.advance(2 * REMOVED_GRACE_MS);
    expect([one.isConnected(nodeId(2)), two.isConnected(nodeId(1))]).toEqual([false, false]);
    expect(world.of(2)).toContain("removed as of 50");
    expect(world.clock.timerCount, "neither dials again").toBe(0);
  });

  test.each([
    ["the other end", 3],
    ["the relay", 2],
  ])("peers/removed-stay-out: a tunnel closes permanently when %s is removed", async (_, gone) => {
    const world = new World();
    const [one, two, three] = [await world.start(1), await world.start(2), await world.start(3, { usesRelays: true })];
    two.setPeers([member(1), member(2), member(3)]); // so the relay still admits both
    three.setPeers([{ ...member(1), address: "cut" }, member(2), member(3)]);
    await world.clock.advance(2_000);
    expect(one.relayed).toEqual([3]);
    one.exclude(removed(gone));
    await world.clock.advance(5_000);
    expect(one.isConnected(nodeId(3))).toBe(false);
  });

  test("a removed node cannot make a member believe that it was removed itself", async () => {
    const world = new World();
    const one = await world.start(1);
    one.exclude(removed(2));
    const connection = await world.network.dial("n1", { as: { cluster: "orders", nodeId: 2 } });
    connection.send(encodeRemoved(removed(1)));
    // It also listens at the address of a member.
    await world.network.listen("n3", (other) => (other.onFrame = () => other.send(encodeRemoved(removed(1)))), {
      as: { cluster: "orders", nodeId: 2 },
    });
    one.setPeers([member(1), member(3)]);
    await world.clock.advance(100);
    expect([world.of(1), [...one.removed.keys()]]).toEqual([[], [2]]);
  });
});
