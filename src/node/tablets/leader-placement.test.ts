import { describe, expect, test } from "vitest";
import { groupId, type NodeId, nodeId } from "../../base/ids.ts";
import { COOLDOWN_MS, LeaderPlacement } from "./leader-placement.ts";

const replicas = [2, 1, 3].map(nodeId);
const tablet = { replicas, pinned: false };

/** The placement of node 1, with a limit of 1,000. */
function rig(oracle: number | undefined, workMax = 1_000) {
  let nowMs = 0;
  const meta: { leader: NodeId | undefined } = { leader: oracle === undefined ? undefined : nodeId(oracle) };
  const placement = new LeaderPlacement({ nodeId: nodeId(1), clock: { monotonicMs: () => nowMs }, meta, workMax });
  const run = (seconds: number, work: number): void => {
    for (let i = 0; i < seconds; i++) {
      placement.work.add(work);
      nowMs += 1_000;
      placement.work.closeWindow();
    }
  };
  return { placement, run };
}

describe("LeaderPlacement.preferredLeader()", () => {
  test("is the oracle's node only for a tablet of SQL that is not pinned and has a replica there", () => {
    const { placement } = rig(3);
    expect(placement.preferredLeader(tablet, true)).toBe(3);
    expect(placement.preferredLeader(tablet, false)).toBe(2);
    expect(placement.preferredLeader({ replicas, pinned: true }, true)).toBe(2);
    expect(rig(4).placement.preferredLeader(tablet, true)).toBe(2);
    expect(rig(3, 0).placement.preferredLeader(tablet, true)).toBe(2);
  });

  test("moves nothing during an election of the oracle", () => {
    expect(rig(undefined).placement.preferredLeader(tablet, true)).toBeUndefined();
  });

  test("is the first replica after a sustained load on the oracle's node, not after a peak", () => {
    const { placement, run } = rig(1);
    run(5, 900);
    run(4, 5_000);
    expect(placement.preferredLeader(tablet, true)).toBe(1);
    run(1, 5_000);
    expect(placement.preferredLeader(tablet, true)).toBe(2);
  });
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
    placement.preferredLeader(tablet, true);
    run(COOLDOWN_MS / 1_000 - 1, 0);
    expect(placement.admit(groupId(1000), 1)).toBe(false);
    run(1, 0);
    expect(placement.admit(groupId(1000), 1)).toBe(true);
  });

  test("accepts nothing on another node", () => {
    expect(rig(2).placement.admit(groupId(1000), 0)).toBe(false);
  });
});
