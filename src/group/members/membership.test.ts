/** How the leader reconciles the members, one round at a time, and the bytes of administrative requests. */
import { describe, expect, test } from "vitest";
import { BytesError, ByteWriter } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { type Incarnation, incarnation, logIndex, type NodeId, nodeId, term } from "../../base/ids.ts";
import { incomingVoters, type Member } from "../../consensus/contract/configuration.ts";
import {
  decodeAdminRequest,
  encodeChange,
  encodeTransfer,
  type ForeignNode,
  isUnbound,
  type MembershipPort,
  reconcileMembers,
  rejectionError,
} from "./membership.ts";

function member(id: number, bound: number, role: Member["role"] = "voter"): Member {
  return { id: nodeId(id), incarnation: bound, role, promote: false, name: "", address: `n${id}`, clientUrls: [] };
}

/** Node 1 leads, with data directory 100. A node i that is connected has the data directory `met[i]`. */
class Rig implements MembershipPort {
  readonly nodeId = nodeId(1);
  readonly incarnation = incarnation(100);
  isReadyLeader = true;
  isCommitted = true;
  outgoing: readonly NodeId[] = [];
  members: readonly Member[];
  readonly actual: Readonly<Record<number, number>>;
  blank: readonly number[] = [];
  proposed: readonly Member[] | undefined;
  readonly foreignNodes = new Map<NodeId, ForeignNode>();

  constructor(members: readonly Member[], actual: Readonly<Record<number, number>>) {
    this.members = members;
    this.actual = actual;
  }

  configuration(): ReturnType<MembershipPort["configuration"]> {
    const configuration = { members: this.members, outgoing: this.outgoing };
    return { configuration, index: logIndex(5), committed: this.isCommitted };
  }

  incarnationOf(id: NodeId): Incarnation | undefined {
    const actual = this.actual[id];
    return actual === undefined ? undefined : incarnation(actual);
  }

  hasEntries(id: NodeId): boolean {
    return !this.blank.includes(id);
  }

  change(members: readonly Member[]): ReturnType<MembershipPort["change"]> {
    this.proposed = members;
    return { type: "accepted", index: logIndex(6), term: term(1) };
  }

  /** `id:incarnation` of all members, learners in brackets; "" if no change was proposed. */
  round(): string {
    this.proposed = undefined;
    const changed = reconcileMembers(this, this.foreignNodes);
    expect(changed).toBe(this.proposed !== undefined);
    return (this.proposed ?? [])
      .map((m: Member) => (m.role === "voter" ? `${m.id}:${m.incarnation}` : `(${m.id}:${m.incarnation})`))
      .join(" ");
  }
}

describe("reconcileMembers()", () => {
  const bootstrapMembers = [member(1, 0), member(2, 0), member(3, 0)];

  test("binds all bootstrap members that it has met, in one change", () => {
    expect(new Rig(bootstrapMembers, { 2: 200, 3: 300 }).round()).toBe("1:100 2:200 3:300");
  });

  test("waits until every bootstrap voter has an entry (members/none-blank)", () => {
    const rig = new Rig(bootstrapMembers, { 2: 200, 3: 300 });
    rig.blank = [3];
    expect(rig.round()).toBe("");
    rig.blank = [];
    expect(rig.round()).toBe("1:100 2:200 3:300");
  });

  test("waits until it has met every bootstrap voter, so that none stays unbound (members/bind-before-commands)", () => {
    expect(new Rig(bootstrapMembers, {}).round()).toBe("");
    expect(new Rig(bootstrapMembers, { 2: 200 }).round()).toBe("");
    expect(new Rig([...bootstrapMembers, member(4, 0), member(5, 0)], { 2: 200 }).round()).toBe("");
    expect(new Rig([member(1, 0)], {}).round()).toBe("1:100");
  });

  test("a member whose directory replaced a lost one begins as a learner (members/return-as-learner)", () => {
    const rig = new Rig(bootstrapMembers, { 2: 200, 3: 301 });
    rig.blank = [3];
    expect(rig.round()).toBe("1:100 2:200 (3:301)");
    expect(rig.proposed?.[2]?.promote).toBe(true);
    // The leader alone is no majority of the bootstrap members
    expect(new Rig(bootstrapMembers, { 2: 201, 3: 301 }).round()).toBe("");
  });

  test("does nothing while this node is no ready leader, or while another change is in progress", () => {
    const rig = new Rig(bootstrapMembers, { 2: 200, 3: 300 });
    rig.isReadyLeader = false;
    expect(rig.round()).toBe("");
    rig.isReadyLeader = true;
    rig.isCommitted = false;
    expect(rig.round()).toBe("");
    rig.isCommitted = true;
    rig.outgoing = [nodeId(1)];
    expect(rig.round()).toBe("");
  });

  test("binds an added member when it connects", () => {
    const members = [member(1, 100), member(2, 200), member(4, 0, "learner")];
    expect(new Rig(members, { 2: 200 }).round()).toBe("");
    expect(new Rig(members, { 2: 200, 4: 400 }).round()).toBe("1:100 2:200 (4:400)");
  });

  test("a member that lost its disk becomes a learner that will be promoted (members/return-as-learner)", () => {
    const rig = new Rig([member(1, 100), member(2, 200), member(3, 300)], { 2: 200, 3: 333 });
    rig.foreignNodes.set(nodeId(3), { actual: incarnation(333), expected: 300 });
    expect(rig.round()).toBe("1:100 2:200 (3:333)");
    expect(rig.proposed?.[2]).toMatchObject({ promote: true });
    rig.members = rig.proposed ?? [];
    expect(rig.round()).toBe("");
    expect(rig.foreignNodes.size).toBe(0);
  });

  test("evidence from an older configuration does not undo what another leader has decided since", () => {
    const rig = new Rig([member(1, 100), member(2, 200), member(3, 334)], { 2: 200, 3: 333 });
    rig.foreignNodes.set(nodeId(3), { actual: incarnation(333), expected: 300 });
    expect(rig.round()).toBe("");
    expect(rig.foreignNodes.size).toBe(0);
  });

  test("a stranger that has disconnected changes nothing", () => {
    const rig = new Rig([member(1, 100), member(2, 200), member(3, 300)], { 2: 200 });
    rig.foreignNodes.set(nodeId(3), { actual: incarnation(333), expected: 300 });
    rig.foreignNodes.set(nodeId(9), { actual: incarnation(999), expected: 0 });
    expect(rig.round()).toBe("");
    expect([...rig.foreignNodes.keys()]).toEqual([3]);
  });

  test("never proposes a set without voters", () => {
    const rig = new Rig([member(2, 200), member(1, 100, "learner")], { 2: 222 });
    rig.foreignNodes.set(nodeId(2), { actual: incarnation(222), expected: 200 });
    expect(rig.round()).toBe("");
  });
});

test("isUnbound() is true of a new cluster only", () => {
  expect(isUnbound({ members: [member(1, 0), member(2, 0)], outgoing: [] })).toBe(true);
  expect(isUnbound({ members: [member(1, 100), member(2, 0)], outgoing: [] })).toBe(false);
  expect(isUnbound({ members: [], outgoing: [] })).toBe(false);
});

describe("administrative requests", () => {
  test("decode to what was encoded, with the members in order", () => {
    const members = [member(3, 0, "learner"), member(1, 100)];
    const change = decodeAdminRequest(encodeChange(logIndex(9), members));
    expect(change).toMatchObject({ type: "change", base: 9 });
    if (change.type === "change") expect(incomingVoters({ members: change.members, outgoing: [] })).toEqual([1]);
    const quorums = { type: "sizes", phase1: 2, phase2: 1 } as const;
    expect(decodeAdminRequest(encodeChange(logIndex(9), members, quorums))).toEqual({ ...change, quorums });
    expect(decodeAdminRequest(encodeChange(logIndex(9), members, { type: "majority" }))).toMatchObject({
      quorums: { type: "majority" },
    });
    expect(() => encodeChange(logIndex(9), members, { type: "sizes", phase1: 1.5, phase2: 1 })).toThrow(/integers/);
    expect(decodeAdminRequest(encodeTransfer(nodeId(4)))).toEqual({ type: "transfer", to: 4 });
  });

  test("an invalid set of members is rejected before it is sent", () => {
    const code = (members: readonly Member[]): unknown => {
      try {
        return encodeChange(logIndex(1), members);
      } catch (error) {
        return error instanceof AlthingError ? error.code : error;
      }
    };
    expect(code([member(1, 0), member(1, 5)])).toBe("MEMBERSHIP_REJECTED");
    expect(code([])).toBe("MEMBERSHIP_REJECTED");
    expect(code([member(1, 0, "learner")])).toBe("MEMBERSHIP_REJECTED");
  });

  test("truncated and unknown requests are rejected", () => {
    const whole = encodeChange(logIndex(9), [member(1, 100), member(2, 200)]);
    for (let length = 0; length < whole.length; length++) {
      expect(() => decodeAdminRequest(whole.subarray(0, length))).toThrow(BytesError);
    }
    expect(() => decodeAdminRequest(encodeTransfer(nodeId(4)).subarray(0, 1))).toThrow(BytesError);
    expect(() => decodeAdminRequest(new ByteWriter(4).u8(2).varint(0).finish())).toThrow(BytesError);
    expect(() => decodeAdminRequest(new ByteWriter(4).u8(9).finish())).toThrow("unknown control request");
  });

  test("rejectionError() says which rejections are worth a retry", () => {
    const of = (reason: Parameters<typeof rejectionError>[0]["reason"]): boolean =>
      rejectionError({ type: "rejected", reason, leader: undefined }, "do it").retry === "safe";
    expect(of("change-pending")).toBe(true);
    expect(of("not-leader")).toBe(true);
    expect(of("invalid-members")).toBe(false);
  });
});
