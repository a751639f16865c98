/** The decisions of one node, whose view of the other nodes the test controls. `test/sim/erasure.test.ts` has whole nodes. */
import { describe, expect, test } from "vitest";
import { nodeId } from "../../base/ids.ts";
import { fakeKernels } from "../../sim/testing/fake-ports.ts";
import { BlobWorld } from "../../storage/blobs/testing/blob-world.ts";
import { ErasurePlan, type PlannedBucket } from "./erasure-plan.ts";
import { ErasurePolicies } from "./erasure-policies.ts";
import { LocalPieces } from "./local-pieces.ts";
import { combinePlain } from "./reed-solomon.ts";
import { COPY, pieceId, tagOf, tagOfPiece } from "./shard-ids.ts";
import type { ErasureLayout } from "./shard-layout.ts";
import type { Piece, ShardPlacement } from "./shard-nodes.ts";
import { ShardUpkeep } from "./shard-upkeep.ts";

const blob = { session: 7, counter: 40 };
const layoutOf = (dataShards: number, parityShards: number): ErasureLayout => ({ dataShards, parityShards });
const layout = layoutOf(2, 1);
const [FIRST, SECOND, THIRD] = [tagOf(layout, 0), tagOf(layout, 1), tagOf(layout, 2)];
const all = [1, 2, 3].map(nodeId);
const bucket = (of: ErasureLayout | undefined, byteCount = 900): PlannedBucket => ({
  layout: of,
  rows: async function* () {
    yield { extents: [{ session: blob.session, first: blob.counter, byteCount }], isShared: true };
  },
});
const kept = (...tags: readonly number[]): readonly Piece[] => tags.map((tag) => ({ tag, bytes: 1, state: "kept" }));

/** Node 1 after an audit. Node i owns a copy and shard i − 1, unless `placement` differs. The others report `others`. */
async function nodeOne(
  own: readonly number[],
  others: readonly (readonly Piece[])[],
  version = 1,
  isCoded = true,
  placement: Partial<ShardPlacement> = {},
  rotten?: number,
) {
  const world = new BlobWorld(fakeKernels);
  await world.open();
  const { store } = world;
  for (const tag of own) await store.put({ id: pieceId(blob, tag), slot: tag * 1_024, parts: [new Uint8Array(451)] });
  const clock = { laterIteration: queueMicrotask, monotonicMs: () => 0 };
  const pieces = new LocalPieces(clock, async () => store);
  const policies = isCoded ? [{ bucket: "größe", layout }] : [];
  const upkeep = new ShardUpkeep({
    ...{ pieces, combine: combinePlain, blobBytes: 1_000, codedBytesMin: 500, fetchedCopies: () => 0 },
    ports: { clock, observer: { observe: () => undefined } },
    nodes: {
      self: nodeId(1),
      read: () => Promise.reject(new Error("not called")),
      verify: async (_, ids) => ids.flatMap((id, at) => (tagOfPiece(id) === rotten ? [] : [at])),
      shardTags: async (node) => (node === 1 ? own : (others[node - 2] ?? []).map(({ tag }) => tag)),
      pieces: async (node, ids) =>
        node === 1 ? { version: 1, pieces: await pieces.piecesOf(ids) } : { version, pieces: [others[node - 2] ?? []] },
    },
    placement: {
      ...{ version: 1, copiesNeeded: 2, allNodes: all, eligible: [], shardZones: () => [] },
      ...{ owners: () => all, substitutes: () => [], shardOwners: () => all, shardNodes: () => all },
      ...placement,
    },
    policies: async () => [...policies],
    withBuckets: (work) => work([bucket(isCoded ? layout : undefined)]),
    readBlob: async function* () {
      yield new Uint8Array(900);
    },
    recycle: () => undefined,
    put: (shard) => store.put(shard),
  });
  await upkeep.situation();
  const audit = await upkeep.beginAudit(10, new AbortController().signal);
  for (const tag of own) audit?.claims(pieceId(blob, tag));
  const missing: number[] = [];
  await audit?.finish((id) => missing.push(tagOfPiece(id)));
  return { upkeep, pieces, missing, policies };
}

/** Node 1 audits its disk and converts. */
async function round(...args: Parameters<typeof nodeOne>) {
  const { upkeep, pieces, missing } = await nodeOne(...args);
  await upkeep.convert(1, () => false);
  return { missing, has: [COPY, FIRST].filter((tag) => pieces.has(blob, tag)) };
}

describe("erasure/delete-after-complete", () => {
  test("a node builds its shard, and deletes its copy when all shards exist", async () => {
    expect(await round([COPY], [kept(COPY, SECOND), kept(COPY, THIRD)])).toEqual({ missing: [], has: [FIRST] });
  });

  test.each<[string, readonly Piece[], readonly Piece[], number]>([
    ["a shard is not built yet", kept(SECOND), kept(COPY), 1],
    ["two shards are on one node", kept(SECOND, THIRD), [], 1],
    ["a shard is damaged", kept(SECOND), [{ tag: THIRD, bytes: 1, state: "damaged" }], 1],
    ["a shard is leaving", kept(SECOND), [{ tag: THIRD, bytes: 1, state: "leaving" }], 1],
    ["the others have another slot table", kept(SECOND), kept(THIRD), 2],
  ])("the copy stays while %s", async (_, second, third, version) => {
    expect((await round([COPY, FIRST], [second, third], version)).has).toEqual([COPY, FIRST]);
  });

  test("blob-upkeep/verify-before-delete: the copy stays while a shard fails its checksum", async () => {
    expect((await round([COPY, FIRST], [kept(SECOND), kept(THIRD)], 1, true, {}, THIRD)).has).toEqual([COPY, FIRST]);
  });

  test("the copy stays if the policy was removed after the audit", async () => {
    const { upkeep, pieces, policies } = await nodeOne([COPY, FIRST], [kept(COPY, SECOND), kept(COPY, THIRD)]);
    policies.pop();
    await upkeep.situation();
    await upkeep.convert(1, () => false);
    expect(pieces.has(blob, COPY)).toBe(true);
  });

  test("without a policy, a shard stays until all copies exist", async () => {
    expect((await round([COPY, FIRST], [kept(COPY), kept(THIRD)], 1, false)).has).toEqual([COPY, FIRST]);
    expect((await round([COPY, FIRST], [kept(COPY), kept(COPY)], 1, false)).has).toEqual([COPY]);
  });
});

test("erasure/honest-gaps: a lost shard is missing, and the deleted copy is not", async () => {
  expect((await round([], [kept(SECOND), kept(THIRD)])).missing).toEqual([FIRST]);
});

test("erasure/copies-until-coded: a copy is missing only while the shards are incomplete", async () => {
  expect((await round([FIRST], [kept(COPY, SECOND), kept(COPY)])).missing).toEqual([COPY]);
  expect((await round([FIRST], [kept(COPY, SECOND), kept(COPY, THIRD)])).missing).toEqual([]);
});

test("erasure/old-until-recoded: a shard of another layout is missing only while the blob relies on it", async () => {
  const old = (index: number): number => tagOf(layoutOf(2, 2), index);
  expect((await round([FIRST], [kept(old(1)), kept(old(2))])).missing).toEqual([old(0)]);
  expect((await round([FIRST], [kept(old(1), SECOND), kept(old(2), THIRD)])).missing).toEqual([]);
  expect((await round([FIRST], [kept(old(1), SECOND), []])).missing).toEqual([]);
});

test("erasure/old-until-recoded: a node without a role in the new layout repairs its old shard, and deletes it later", async () => {
  const old = (index: number): number => tagOf(layoutOf(2, 2), index);
  const [four, three] = [[1, 2, 3, 4].map(nodeId), [2, 3, 4].map(nodeId)];
  const shardOwners = (_: number, of: ErasureLayout) => (of.parityShards === 2 ? four : three);
  const others = [kept(old(1), FIRST), kept(old(2), SECOND), kept(old(3))];
  const placement = { allNodes: four, owners: () => three, shardOwners };
  const { upkeep, pieces, missing } = await nodeOne([], others, 1, true, placement);
  expect(missing).toEqual([old(0)]);
  await upkeep.build(pieceId(blob, old(0)));
  await upkeep.convert(1, () => false);
  expect(pieces.has(blob, old(0))).toBe(true);
  others[2] = kept(THIRD);
  await upkeep.convert(1, () => false);
  expect(pieces.has(blob, old(0))).toBe(false);
});

test.each<[readonly (ErasureLayout | undefined)[], ErasureLayout | undefined]>([
  [[layout, undefined], undefined],
  [[layoutOf(4, 2), undefined], layoutOf(4, 2)],
  [[layout, undefined, layoutOf(4, 2)], layoutOf(4, 2)],
  [[layoutOf(6, 2), layoutOf(4, 2)], layoutOf(6, 2)],
  [[layoutOf(6, 2), layoutOf(2, 3)], layoutOf(2, 3)],
])("erasure/strongest-policy: a blob that %j share gets %j, in any order", async (layouts, expected) => {
  const options = { copiesSurvive: 2, isRelevant: () => true, blobBytes: 1_000, codedBytesMin: 500 };
  for (const order of [layouts, layouts.toReversed()]) {
    const buckets = order.map((one) => bucket(one, 1_499));
    const plan = await ErasurePlan.of(buckets, { ...options, pace: async () => undefined });
    expect([plan.layoutOf(blob), plan.layoutOf({ ...blob, counter: 41 })]).toEqual([expected, undefined]);
  }
});

describe("erasure/placeable", () => {
  /** A letter is the zone of a node, in upper case if the node is dead. A bucket has 4+2. */
  const policies = (zones: string, omitted?: number): ErasurePolicies => {
    const eligible = zones
      .split("")
      .map((zone, at) => ({ id: nodeId(at + 1), zone: zone.toLowerCase(), isDead: zone < "a" }));
    const shardZones = (_: ErasureLayout, without?: number): readonly string[] =>
      eligible.flatMap(({ id, zone }) => (id === omitted || id === without ? [] : [zone]));
    return new ErasurePolicies({
      nodes: { recheck: async () => undefined },
      placement: { allNodes: [], eligible, shardZones, shardNodes: () => [] },
      read: async () => [{ bucket: "films", layout: layoutOf(4, 2) }],
      requestAudit: () => undefined,
    });
  };

  test.each([
    ["aaaaaa", undefined],
    ["aabbcc", undefined],
    ["aaaaaA", "4+2 needs 6 nodes, and 5 can hold shards"],
    ["aaabbb", "4+2 puts 3 shards of a blob into one zone, and survives the loss of only 2"],
    ["aaaaaabc", "4+2 puts 4 shards of a blob into one zone, and survives the loss of only 2"],
  ])("a policy on the nodes %s: %s", (zones, why) => {
    expect(policies(zones).whyRejected(layoutOf(4, 2))).toBe(why);
  });

  test.each([
    ["aaaaaaa", false],
    ["aaaaaa", true],
    ["Aaaaaa", true],
    ["aaaaaaA", true],
    ["abbbacc", true],
    ["aaaaa", false],
  ])("the first of the nodes %s is needed: %s", async (zones, isNeeded) => {
    expect((await policies(zones).whyNeeded(nodeId(1))) !== undefined).toBe(isNeeded);
  });

  test("a node that the slot table omits does not count for its zone", async () => {
    const why = "4+2 puts 3 shards of a blob into one zone, and survives the loss of only 2";
    const crowded: unknown = expect.stringContaining(`${why}, because dead or nearly full nodes get no shards`);
    expect(policies("aaabbcc", 7).whyRejected(layoutOf(4, 2))).toEqual(crowded);
    expect(await policies("aaabbcc", 7).report()).toMatchObject([{ problem: crowded }]);
    expect(await policies("aaabbcc", 1).report()).toEqual([{ bucket: "films", ...layoutOf(4, 2) }]);
    expect(await policies("aaabbccc", 8).whyNeeded(nodeId(7))).toEqual(crowded);
    expect(await policies("aaabbccc", 8).whyNeeded(nodeId(1))).toBeUndefined();
  });
});
