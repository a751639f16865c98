/** The bytes of the hello, and the reasons to reject a peer. `peers.test.ts` tests what follows from a rejection. */
import { describe, expect, test } from "vitest";
import { BytesError } from "../../base/bytes.ts";
import { incarnation, nodeId } from "../../base/ids.ts";
import { supportedVersions } from "../../config/cluster-version.ts";
import { encodeHello, encodeRejection, type HandshakeIdentity, readHello } from "./hello.ts";

const one: HandshakeIdentity = {
  clusterId: 9,
  clusterName: "orders",
  nodeId: nodeId(1),
  incarnation: incarnation(100),
  consensus: "raft",
};
const two: HandshakeIdentity = { ...one, nodeId: nodeId(2), incarnation: incarnation(200) };
const toOne = { id: nodeId(1), knownAs: 100, bootId: 7 };
const part = {
  identity: new Uint8Array(16).fill(1),
  hasMembers: true,
  cookie: new Uint8Array(16).fill(3),
};

describe("readHello()", () => {
  test("accepts a peer of the same cluster", () => {
    const process = { id: 2, incarnation: 200, bootId: 7, versions: { ...supportedVersions, floor: 0 }, leaseMs: 0 };
    const membership = { ...part, isBulk: false };
    expect(readHello(encodeHello(two, toOne, part), one)).toEqual({
      type: "hello",
      process,
      knownAs: 100,
      membership,
      watermark: new Uint8Array(20),
    });
  });

  test("rejects another protocol version", () => {
    const why = "the peer uses protocol version 1, and node 1 requires version 3";
    expect(readHello(encodeHello(two, toOne, part).with(5, 1), one)).toMatchObject({
      type: "rejected",
      byPeer: false,
      why,
    });
  });

  test("throws BytesError for a hello without its membership part", () => {
    expect(() => readHello(encodeHello(two, toOne, part).subarray(0, -2 - 2 * 16), one)).toThrow(BytesError);
  });

  test.each([
    [
      "node 2 is of another cluster than node 1, which is of cluster orders",
      { ...two, clusterId: 10 },
      toOne,
      "foreign-cluster",
    ],
    ["this is node 1, not 3", two, { ...toOne, id: nodeId(3) }, "other"],
    ["node 2 runs paxos, and node 1 runs raft", { ...two, consensus: "paxos" } as const, toOne, "engine-mismatch"],
    ["node id 1 is taken: by this node itself", one, toOne, "other"],
  ])("rejects: %s", (why, peer, to, code) => {
    expect(readHello(encodeHello(peer, to, part), one)).toEqual({ type: "rejected", byPeer: false, code, why });
  });

  test("repeats a peer's text only if it has plain characters (peers/same-bootstrap)", () => {
    const bootstraps = (text: string): HandshakeIdentity => ({ ...two, bootstrap: () => text });
    const self = { ...one, bootstrap: () => "members 1,2" };
    const why = (text: string): unknown => readHello(encodeHello(bootstraps(text), toOne, part), self);
    expect(why("members 2")).toMatchObject({ why: "node 2 bootstraps members 2, and node 1 bootstraps members 1,2" });
    expect(why("\u001b[2J")).toMatchObject({
      why: "node 2 bootstraps something else, and node 1 bootstraps members 1,2",
    });
  });

  test("cuts and cleans the reason of a rejection, because the log and the status repeat it", () => {
    const rejected = readHello(encodeRejection("\u001b[2J".repeat(1_000)), one);
    expect(rejected).toMatchObject({
      type: "rejected",
      why: expect.stringMatching(/^the peer rejected the connection: [\x20-\x7e]{1,309}$/),
    });
  });

  test("returns the rejection of a peer", () => {
    const why = "the peer rejected the connection: another cluster";
    expect(readHello(encodeRejection("another cluster", "foreign-cluster"), one)).toEqual({
      type: "rejected",
      byPeer: true,
      code: "foreign-cluster",
      why,
    });
  });
});
