/** Single handshakes, step by step. `enrolment.test.ts` tests them between whole nodes. */
import { expect, test } from "vitest";
import { incarnation, nodeId } from "../../base/ids.ts";
import type { NodeIdentity } from "../../ports/network.ts";
import type { ClusterKey } from "./cluster-key.ts";
import { Handshake, type PeerMembership } from "./handshake.ts";

const key: ClusterKey = { identity: new Uint8Array(16).fill(1), secret: new Uint8Array(32).fill(2) };

function side(
  id: number,
  known: ClusterKey | undefined,
  certified: NodeIdentity | null = { cluster: "", nodeId: 3 - id },
) {
  const membership: PeerMembership & { key: ClusterKey | undefined } = {
    key: known,
    hasMembers: true,
    onHello: () => undefined,
    cookieFor: () => new Uint8Array(16),
  };
  const sent: Uint8Array[] = [];
  const handshake = new Handshake({
    self: { clusterId: 9, nodeId: nodeId(id), incarnation: incarnation(id * 100), consensus: "raft" },
    bootId: id,
    membership,
    certified: certified ?? undefined,
    knownAs: () => 0,
    removedAsOf: () => undefined,
    send: (frame) => void sent.push(frame),
  });
  const next = (): Uint8Array => sent.shift() ?? new Uint8Array(0);
  return { handshake, membership, next, sent };
}

test("both sides accept after three frames", () => {
  const [one, two] = [side(1, key), side(2, key)];
  one.handshake.begin(nodeId(2));
  expect(two.handshake.receive(one.next())).toBeUndefined();
  expect(one.handshake.receive(two.next())).toMatchObject({ type: "accepted", process: { id: 2 } });
  expect(two.handshake.receive(one.next())).toMatchObject({ type: "accepted", process: { id: 1 } });
});

test.each([
  [{ cluster: "", nodeId: 3 }, "has the certificate of node 3"],
  [{ cluster: "other", nodeId: 1 }, "has a certificate of another cluster"],
  [null, "has no certificate"],
])("either side rejects a peer with the certificate %j (handshake/certified-id)", (certified, reason) => {
  const rejection = { type: "rejected", code: "certificate", why: `a peer that claims to be node 1 ${reason}` };
  const dialler = side(1, key);
  dialler.handshake.begin(nodeId(2));
  expect(side(2, key, certified).handshake.receive(dialler.next())).toEqual(rejection);

  const [one, two] = [side(1, key), side(2, key, certified)];
  two.handshake.begin(nodeId(1));
  one.handshake.receive(two.next());
  expect(two.handshake.receive(one.next())).toEqual(rejection);
  expect(one.handshake.receive(two.next())).toMatchObject({ type: "rejected", code: "certificate" });
});

test("a certified node with the data of another cluster is rejected (handshake/same-cluster)", () => {
  const [one, two] = [side(1, { ...key, identity: new Uint8Array(16) }), side(2, key)];
  one.handshake.begin(nodeId(2));
  expect(two.handshake.receive(one.next())).toMatchObject({ type: "rejected", code: "foreign-cluster" });
});

test("a node that gets its key during the handshake begins again, and reports no failure", () => {
  const [one, two] = [side(1, undefined), side(2, key)];
  one.handshake.begin(nodeId(2));
  one.membership.key = key;
  expect(two.handshake.receive(one.next())).toEqual({ type: "not-enrolled" });
  expect(one.handshake.receive(two.next())).toEqual({ type: "not-enrolled" });
});

test("two nodes without a key do not accept each other (handshake/key-required)", () => {
  const [one, two] = [side(1, undefined), side(2, undefined)];
  one.handshake.begin(nodeId(2));
  expect(two.handshake.receive(one.next())).toEqual({ type: "not-enrolled" });
  expect(one.handshake.receive(two.next())).toEqual({ type: "not-enrolled" });
});
