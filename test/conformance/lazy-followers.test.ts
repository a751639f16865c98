/** Followers that get their entries in batches (`src/consensus/raft/lazy-followers.ts`), in a cluster of bare cores. */
import { expect, test } from "vitest";
import { type NodeId, nodeId } from "../../src/base/ids.ts";
import { recoverRaft } from "../../src/consensus/raft/raft.ts";
import { Cluster, defaultTunables } from "../scenario/cluster.ts";
import { raftAdapter } from "../scenario/raft-adapter.ts";
import { member } from "../scenario/script.ts";

const LAZY_MS = 10;
const ONE_WAY_MS = 0.25;
const [LEADER, EAGER, LAZY] = [nodeId(1), nodeId(2), nodeId(3)];

/** Node 1 leads, and has written until the followers have their roles. */
function rig(nodes = 3) {
  const received = new Map<NodeId, number>();
  const cluster = new Cluster({
    factory: recoverRaft,
    adapter: raftAdapter,
    founders: { members: Array.from({ length: nodes }, (_, i) => member(nodeId(i + 1))), outgoing: [] },
    random: (id) => () => (id - 1) / 10,
    tunables: { lazyMs: LAZY_MS, heartbeatMs: 100 },
    latencyMs: ONE_WAY_MS,
    observe: (fact) => {
      if (fact.type === "delivered") received.set(fact.id, (received.get(fact.id) ?? 0) + 1);
    },
  });
  /** Returns the time until the leader has applied the entry. */
  const write = (waiting: readonly NodeId[] = []): number => {
    const [beganMs, outcome] = [cluster.nowMs, cluster.propose(LEADER, `at ${cluster.nowMs}`, waiting)];
    if (outcome.type !== "accepted") expect.unreachable();
    while (cluster.machine(LEADER).applied < outcome.index) cluster.run(ONE_WAY_MS);
    return cluster.nowMs - beganMs;
  };
  const lag = (id: NodeId): number => cluster.machine(LEADER).applied - cluster.machine(id).applied;
  cluster.run(defaultTunables.electionMs + 20);
  for (let i = 0; i < nodes; i++) write();
  received.clear();
  return { cluster, write, lag, received };
}

test.each([3, 5])("of %i voters, only those that the quorum needs get a message for each entry", (nodes) => {
  const { write, received } = rig(nodes);
  for (let i = 0; i < 100; i++) expect(write()).toBe(2 * ONE_WAY_MS);
  const counts = [...received].flatMap(([id, count]) => (id === LEADER ? [] : [count])).sort((a, b) => a - b);
  expect(counts.slice(nodes >> 1)).toEqual(Array.from({ length: nodes >> 1 }, () => 100));
  expect(Math.max(...counts.slice(0, nodes >> 1))).toBeLessThanOrEqual(5);
});

test("lazy/bounded-lag: all have applied the last entry one batch interval after it", () => {
  const { cluster, lag } = rig();
  expect(lag(LAZY)).toBeGreaterThan(1);
  cluster.run(LAZY_MS + 1);
  expect([lag(EAGER), lag(LAZY)]).toEqual([0, 0]);
});

test("lazy/hedged: a silent eager follower delays one write by 5 ms", () => {
  const { cluster, write } = rig();
  cluster.cut(LEADER, EAGER);
  expect([write(), write(), write()]).toEqual([5 + 2 * ONE_WAY_MS, 2 * ONE_WAY_MS, 2 * ONE_WAY_MS]);
});

test("lazy/hedged: the nearer follower becomes the eager one", () => {
  const { cluster, write } = rig();
  cluster.delay = (from, to) => (from === EAGER || to === EAGER ? 1 : ONE_WAY_MS);
  for (let i = 0; i < 10; i++) write();
  expect([write(), write()]).toEqual([2 * ONE_WAY_MS, 2 * ONE_WAY_MS]);
});

test("lazy/waiting-clients: writes, reads and transfers do not wait for a batch", () => {
  const writing = rig();
  writing.write([LAZY]);
  writing.cluster.run(ONE_WAY_MS);
  expect(writing.lag(LAZY)).toBe(0);

  const reading = rig();
  reading.cluster.safety.readRequested(LEADER, 1);
  reading.cluster.input(LEADER, { type: "read", context: 1, from: LAZY });
  reading.cluster.run(ONE_WAY_MS);
  expect(reading.lag(LAZY)).toBe(0);

  const { cluster } = rig();
  cluster.transfer(LEADER, LAZY);
  cluster.run(5 * ONE_WAY_MS);
  expect(cluster.leader).toBe(LAZY);
});

test("the eager follower is elected at once, also if the lazy one campaigns first", () => {
  const { cluster, write } = rig();
  cluster.cut(LEADER, nodeId(2));
  write();
  cluster.crash(LEADER);
  for (const id of [2, 3].map(nodeId)) cluster.input(id, { type: "peer-lost", peer: LEADER });
  cluster.run(10);
  expect(cluster.leader).toBe(3);
});
