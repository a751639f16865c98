/** From the nodes' reports to the replication report and the verdict on stopping nodes. */
import { describe, expect, test } from "vitest";
import { groupId, nodeId } from "../../base/ids.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import { tagOf } from "../../fs/erasure/shard-ids.ts";
import type { ErasureLayout } from "../../fs/erasure/shard-layout.ts";
import { MapDirectory } from "../placement/testing/map-directory.ts";
import { type LeaderReport, nodeReport, type NodeReport } from "./node-report.ts";
import { reasonsNotToStop } from "./ok-to-stop.ts";
import { replicationReport } from "./replication-report.ts";
import { combineReports } from "./survey.ts";
import { ModelCluster } from "./testing/model-cluster.ts";

const TABLET = groupId(1_000);
const TABLE_VERSION = 7;
const members = [1, 2, 3, 4, 5].map((id): Member => {
  return { id: nodeId(id), incarnation: id, role: "voter", promote: false, name: "", address: "", clientUrls: [] };
});
const descriptors = new ModelCluster([], [{ replicas: [1, 2, 3] }]).survey().tablets.map((one) => one.descriptor);

const leading = (third: LeaderReport["members"][number]["state"], term = 1): Partial<NodeReport> => {
  const group = [1, 2, 3].map((id) => ({ id: nodeId(id), state: id === 3 ? third : "current" }));
  return { led: [{ tablet: TABLET, term, bytes: 10, work: 0, members: group }] };
};
const blobs = (held: number, missing = 0, auditedVersion = TABLE_VERSION): Pick<NodeReport, "blobs"> => ({
  blobs: { auditedVersion, damaged: 0, lost: 0, slots: new Map(held + missing === 0 ? [] : [[5, { held, missing }]]) },
});

const withLost = (report: Partial<NodeReport>, damaged = 0): Partial<NodeReport> => ({
  blobs: { ...(report.blobs ?? blobs(0).blobs), damaged, lost: 1 },
});

/** Nodes 1 to 3 have the tablet and ten blobs, and node 1 leads. `changes`: by node; null: it does not respond. */
function judge(changes: Readonly<Record<number, Partial<NodeReport> | null>>) {
  const reports = members.flatMap(({ id }) => {
    const empty = { freeBytes: 2 ** 40, dataBytes: 0, reserveBytes: 0, intact: [], led: [], disks: [], ...blobs(0) };
    const usual = {
      ...empty,
      ...{ condition: "ok" as const, blobBytes: 0, garbageBytes: 0 },
      ...(id <= 3 ? { intact: [TABLET], ...blobs(10) } : {}),
      ...(id === 1 ? leading("current") : {}),
    };
    return changes[id] === null
      ? []
      : [[id, nodeReport.decode(nodeReport.encode({ ...usual, ...changes[id] }))] as const];
  });
  const placement = {
    version: TABLE_VERSION,
    owners: () => [1, 2, 3].map(nodeId),
    shardOwners: (_: number, { dataShards }: ErasureLayout) => (dataShards === 2 ? [3, 4, 5].map(nodeId) : []),
  };
  const input = { factor: 3, directory: new MapDirectory(), members, descriptors, placement, inconsistent: [] };
  const survey = combineReports({ ...input, reports: new Map(reports) });
  const meta = { configuration: { members, outgoing: [] }, isConnected: (id: number) => changes[id] !== null };
  const stop = (...nodes: readonly number[]) => reasonsNotToStop(survey, meta, nodes.map(nodeId));
  return { ...replicationReport(survey, 0), stop };
}

describe("tablets", () => {
  test("a healthy cluster can stop any one node, or two that share nothing", () => {
    const { tablets, stop } = judge({});
    expect(tablets).toEqual({ total: 1, underReplicated: 0, unavailable: 0, moving: 0 });
    expect([stop(1), stop(3, 4)]).toEqual([[], []]);
    expect(stop(1, 2)).toEqual([
      "1 of 1 tablets would be unavailable (tablet 1000 would have 1 of 3 copies)",
      "10 of the blobs of files would have fewer than 2 copies",
    ]);
    expect(stop(3, 4, 5)).toEqual(["the meta group would have no quorum, with 2 of 5 voters"]);
  });

  test("ok-to-stop/relay-remains: the last node between two others may not stop", () => {
    const { stop } = judge({ 4: { relayed: [2, 3, 5].map(nodeId) } });
    expect(stop(1)).toEqual(["nodes 4 and 2 have no direct connection, and would lose their relay"]);
    expect([stop(2), stop(4), judge({ 4: { relayed: [nodeId(5)] } }).stop(1)]).toEqual([[], [], []]);
  });

  test.each(["stopping", "no-vote"] as const)("ok-to-stop/quorums-remain: a voter in condition %s", (condition) => {
    expect(judge({ 5: { condition } }).stop(3, 4)).toEqual(["the meta group would have no quorum, with 2 of 5 voters"]);
  });

  test.each([
    ["is down", { 3: null }],
    ["is on a stalled disk", { 3: { condition: "stalled" as const } }],
    ["was wiped, and the leader does not know", { 3: { intact: [] } }],
    ["is a learner", { 1: leading("learner") }],
    ["needs a snapshot", { 1: leading("behind") }],
    ["is behind according to the newer of two leaders", { 2: leading("behind", 2) }],
  ])("survey/real-copies, ok-to-stop/quorums-remain: a replica that %s is no copy", (_, changes) => {
    const { problems, stop } = judge(changes);
    expect(problems).toMatchObject([{ state: "under-replicated", copies: [1, 2] }]);
    expect(stop(2)[0]).toContain("1 of 1 tablets would be unavailable");
    expect(stop(3)).toEqual([]);
  });

  test.each([
    ["no leader", { 1: { led: [] } }],
    ["a leader without followers", { 2: null, 3: null }],
  ])("a tablet with %s is unavailable", (_, changes) => {
    expect(judge(changes).tablets).toMatchObject({ underReplicated: 0, unavailable: 1 });
  });
});

describe("blobs", () => {
  test.each([
    ["an upload that has not reached all owners", { 1: blobs(11) }, 0, 0],
    ["an owner that is down", { 3: null }, 10, 0],
    ["an owner that is down, and a substitute with some", { 3: null, 4: blobs(4) }, 6, 0],
    ["a wiped owner before its first audit", { 3: blobs(0, 0, 0) }, 10, 0],
    ["a restarted owner that lacks nothing", { 3: blobs(10, 0, 0) }, 0, 0],
    ["an owner that is fetching", { 3: blobs(7, 3) }, 3, 0],
    ["a new owner, while the old one has its copies", { 3: blobs(7, 3), 4: blobs(10) }, 0, 0],
    ["new owners without a source", { 1: blobs(0, 10), 2: blobs(0, 10), 3: blobs(0, 10) }, 0, 10],
  ])("%s", (_, changes, underReplicated, unavailable) => {
    expect(judge(changes).blobs).toMatchObject({ underReplicated, unavailable });
  });

  test("ok-to-stop/quorums-remain: no other owner may stop while a wiped one has no blobs", () => {
    expect(judge({ 3: blobs(0, 0, 0) }).stop(1)).toEqual(["10 of the blobs of files would have fewer than 2 copies"]);
  });
});

describe("erasure-coded blobs", () => {
  /** Nodes 3 to 5 own the shards of 2+1, whose tags are 1 to 3. */
  const shard = (node: number, held: number, missing = 0, auditedVersion = TABLE_VERSION): Partial<NodeReport> => ({
    blobs: { auditedVersion, damaged: 0, lost: 0, slots: new Map([[6 + 1_024 * (node - 2), { held, missing }]]) },
  });
  const whole = {
    1: { ...blobs(0), ...leading("current") },
    2: blobs(0),
    3: shard(3, 8),
    4: shard(4, 8),
    5: shard(5, 8),
  };
  const tooFew = (count: number): string => `${count} of the erasure-coded blobs would have too few shards to be read`;

  test("ok-to-stop/quorums-remain: m of the nodes of a blob may stop", () => {
    const { blobs: counts, stop } = judge(whole);
    expect(counts).toEqual({ total: 8, underReplicated: 0, unavailable: 0 });
    expect([stop(4), stop(1, 4), stop(4, 5)]).toEqual([[], [], [tooFew(8)]]);
  });

  test("survey/settled-shards: a shard that is not built yet is no gap", () => {
    const { blobs: counts, stop } = judge({ ...whole, 5: shard(5, 2) });
    expect([counts.underReplicated, stop(4)]).toEqual([0, []]);
  });

  test.each([
    ["is down", null, 8],
    ["has found missing shards", shard(5, 5, 3), 3],
    ["has not audited its disk", shard(5, 6, 0, 0), 2],
  ])("survey/settled-shards: while an owner %s, no other may stop", (_, report, count) => {
    const { blobs: counts, stop } = judge({ ...whole, 5: report });
    expect([counts, stop(4)]).toEqual([{ total: 8, underReplicated: count, unavailable: 0 }, [tooFew(count)]]);
  });

  test("survey/leftover-shards: shards of a layout that no longer fits count only while copies are missing", () => {
    const slots = new Map([[6 + 1_024 * tagOf({ dataShards: 4, parityShards: 2 }, 0), { held: 2, missing: 0 }]]);
    const leftover = { 4: { blobs: { auditedVersion: TABLE_VERSION, damaged: 0, lost: 0, slots } } };
    const { blobs: counts, stop } = judge(leftover);
    expect([counts.underReplicated, stop(4)]).toEqual([0, []]);
    expect(judge({ ...leftover, 3: blobs(8, 2) }).stop(4)).toEqual([tooFew(2)]);
  });

  test("with fewer than k shards they are unavailable", () => {
    expect(judge({ ...whole, 4: null, 5: shard(5, 0, 8) }).blobs).toEqual({
      total: 8,
      underReplicated: 0,
      unavailable: 8,
    });
  });

  test.each([0, 1])("a lost blob of which one shard remains counts once (%i awaiting repair)", (missing) => {
    const lacking = (node: number) => withLost(shard(node, 0, missing));
    const { blobs: counts } = judge({ ...whole, 3: shard(3, 1), 4: lacking(4), 5: lacking(5) });
    expect(counts).toEqual({ total: 1, underReplicated: 0, unavailable: 1 });
  });
});

test.each([
  ["no copy", 0],
  ["three damaged copies", 1],
])("a lost blob with %s counts once", (_, damaged) => {
  const report = withLost(blobs(10, damaged), damaged);
  expect(judge({ 1: report, 2: report, 3: report }).blobs).toEqual({ total: 11, underReplicated: 0, unavailable: 1 });
});

test("a blob with two damaged copies counts once, and the node with the intact one may not stop", () => {
  const report = { blobs: { ...blobs(9, 1).blobs, damaged: 1 } };
  const { blobs: counts, stop } = judge({ 2: report, 3: report });
  expect(counts).toEqual({ total: 10, underReplicated: 1, unavailable: 0 });
  expect(stop(1)).toEqual(["1 of the blobs of files would have fewer than 2 copies"]);
});
