import { describe, expect, test } from "vitest";
import { groupId, type NodeId, nodeId } from "../../base/ids.ts";
import { COOLDOWN_MS, LeaderPlacement } from "./leader-placement.ts";

const replicas = [2, 1, 3].map(nodeId);
const tablet = { replicas, pinned: false };

/** The placement of node 1, with a limit of 1,000. */
function rig(oracle: number | undefined, workMax = 1_000) {
  let nowMs = 0;
  const meta: { leader: NodeId | undefined } = { leader: oracle === undefined ? undefined : nodeId(oracle) };
  const followed: NodeId[] = [];
  const placement = new LeaderPlacement({
    ...{ nodeId: nodeId(1), clock: { monotonicMs: () => nowMs }, meta, workMax, followWorkMin: 100 },
    clientsAt: (node) => void followed.push(node),
  });
  /** `work` is for the clients of node 2, and `own` for those of node 1. */
  const run = (seconds: number, work: number, own = 0): void => {
    for (let i = 0; i < seconds; i++) {
      placement.addRemote(work, nodeId(2), groupId(1000));
      placement.addOwn(own);
      nowMs += 1_000;
      placement.closeWindow();
    }
  };
  return { placement, run, followed };
}

describe("LeaderPlacement.preferredLeader()", () => {
  test("is the oracle's node only for a tablet of SQL that is not pinned and has a replica there", () => {
    const { placement } = rig(3);
    expect(placement.preferredLeader(tablet, true, 1)).toBe(3);
    expect(placement.preferredLeader(tablet, false, 1)).toBe(2);
    expect(placement.preferredLeader({ replicas, pinned: true }, true, 1)).toBe(2);
    expect(rig(4).placement.preferredLeader(tablet, true, 1)).toBe(2);
    expect(rig(3, 0).placement.preferredLeader(tablet, true, 1)).toBe(2);
  });

  test("moves nothing during an election of the oracle", () => {
    expect(rig(undefined).placement.preferredLeader(tablet, true, 1)).toBeUndefined();
  });

  test("is the first replica after a sustained load on the oracle's node, not after a peak", () => {
    const { placement, run } = rig(1);
    run(5, 900);
    run(4, 5_000);
    expect(placement.preferredLeader(tablet, true, 1)).toBe(1);
    run(1, 5_000);
    expect(placement.preferredLeader(tablet, true, 1)).toBe(2);
  });
});

describe("leader-placement/shed-for-gain", () => {
  test("a node that is busy with its own clients keeps its tablets", () => {
    const { placement, run } = rig(1);
    run(10, 500, 50_000);
    expect(placement.preferredLeader(tablet, true, 1_000)).toBe(1);
  });

  test("a tablet with all of the work stays at the oracle, and is accepted there", () => {
    const { placement, run } = rig(1);
    run(10, 5_000);
    expect(placement.preferredLeader(tablet, true, 5_000)).toBe(1);
    expect(rig(1).placement.admit(groupId(1000), 5_000)).toBe(true);
  });

  test("the work for a node's clients does not count when it is to lead", () => {
    const { placement, run } = rig(1);
    run(1, 900, 100);
    expect([2, 3].map((id) => placement.remoteWorkAt(nodeId(id), 500))).toEqual([50, 500]);
  });
});

test("another node has the clients after two seconds in a row with nine tenths of a load that matters", () => {
  const { run, followed } = rig(1);
  run(5, 99);
  run(5, 890, 110);
  run(1, 900, 100);
  run(1, 0, 100);
  run(1, 900, 100);
  expect(followed).toEqual([]);
  run(1, 900, 100);
  expect(followed).toEqual([2]);
});

describe("LeaderPlacement.admit() (leader-placement/hysteresis)", () => {
  test("accepts tablets up to half of the limit, counting those that have not arrived yet", () => {
    const { placement, run } = rig(1);
    run(1, 100);
    expect([1000, 1000, 1001, 1002].map((id) => placement.admit(groupId(id), 150))).toEqual([true, true, true, false]);
    run(10, 100);
    expect(placement.admit(groupId(1002), 150)).toBe(true);
  });

  test("accepts nothing for a while after the node was busy", () => {
    const { placement, run } = rig(1);
    run(5, 2_000);
    placement.preferredLeader(tablet, true, 1);
    run(COOLDOWN_MS / 1_000 - 1, 0);
    expect(placement.admit(groupId(1000), 1)).toBe(false);
    run(1, 0);
    expect(placement.admit(groupId(1000), 1)).toBe(true);
  });

  test("accepts nothing on another node", () => {
    expect(rig(2).placement.admit(groupId(1000), 0)).toBe(false);
  });
});
