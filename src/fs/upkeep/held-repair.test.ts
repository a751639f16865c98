/** The decisions of node 1, whose view of the other nodes the test controls. `test/sim/erasure.test.ts` has whole nodes. */
import { expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { nodeId } from "../../base/ids.ts";
import { fakeKernels } from "../../sim/testing/fake-ports.ts";
import { BlobWorld } from "../../storage/blobs/testing/blob-world.ts";
import { COPY, pieceId, tagOf, tagOfPiece } from "../erasure/shard-ids.ts";
import { HeldRepair } from "./held-repair.ts";

const blob = { session: 7, counter: 40 };
const layout = { dataShards: 2, parityShards: 1 };
const [A, B, C] = [tagOf(layout, 0), tagOf(layout, 1), tagOf(layout, 2)];

/** The tags that each node has. */
type Disks = Readonly<Record<number, readonly number[]>>;

/** The first three of the `staying` nodes own the copies and the shards. */
async function nodeOne(disks: Disks, staying: readonly number[] = [1, 2, 3, 4]) {
  const world = new BlobWorld(fakeKernels);
  await world.open();
  const own = (disks[1] ?? []).map((tag) => pieceId(blob, tag));
  for (const id of own) await world.put(id, 10);
  const owners = staying.slice(0, 3).map(nodeId);
  const state = { disks, silent: 0, requests: [] as (readonly [node: number, tag: number])[] };
  const repair = new HeldRepair({
    nodes: {
      self: nodeId(1),
      fetch: async (node, ids) => void state.requests.push(...ids.map((id) => [node, tagOfPiece(id)] as const)),
      pieces: async (node) => {
        if (node === state.silent) throw new AlthingError("UNREACHABLE", "Cannot call the node");
        return { version: 1, pieces: [(state.disks[node] ?? []).map((tag) => ({ tag, bytes: 10, state: "kept" }))] };
      },
    },
    placement: {
      ...{ version: 1, copiesNeeded: 2, allNodes: [1, 2, 3, 4].map(nodeId), shardZones: () => [] },
      ...{ owners: () => owners, substitutes: () => [], shardNodes: () => owners },
      shardOwners: () => (owners.length < 3 ? [] : owners),
      eligible: staying.map((id) => ({ id: nodeId(id), zone: "", isDead: false })),
    },
    pieces: { open: async () => world.store },
    build: () => undefined,
  });
  /** Returns the requests that follow an audit in that epoch. */
  const audit = async (epoch: number, isHeld = true) => {
    state.requests = [];
    await repair.note(
      own,
      async () => String(epoch),
      async () => isHeld,
    );
    await repair.repair(
      () => false,
      () => false,
    );
    return state.requests;
  };
  return { audit, state, repair, remove: () => world.store.delete(own) };
}

// biome-ignore format: a table
test.each<[string, Disks, readonly number[], readonly (readonly number[])[]]>([
  ["a copy is lost", { 1: [COPY], 2: [COPY] }, [1, 2, 3, 4], [[3, COPY]]],
  ["a shard is lost", { 1: [A], 3: [C] }, [1, 2, 3, 4], [[2, B]]],
  ["two shards are on one node", { 1: [A], 2: [B, C] }, [1, 2, 3, 4], [[3, C]]],
  ["its node is drained", { 1: [C], 2: [A], 3: [B] }, [2, 3, 4], [[4, C]]],
  ["too few nodes stay for the layout", { 1: [C], 2: [A], 3: [B] }, [2, 3], [[2, COPY], [3, COPY]]],
  ["all copies exist, not on their owners", { 1: [COPY], 2: [COPY], 4: [COPY] }, [1, 2, 3, 4], []],
  ["all shards exist, not on their owners", { 1: [B], 2: [A], 4: [C] }, [1, 2, 3, 4], []],
  ["a copy is left of a complete encoding", { 1: [COPY, A], 2: [B], 3: [C] }, [1, 2, 3, 4], []],
  ["too few shards are left", { 1: [A] }, [2, 3, 4], []],
])("held-repair/adds-only: %s", async (_, disks, staying, expected) => {
  const { audit, repair } = await nodeOne(disks, staying);
  expect([await audit(2), repair.backlog > 0]).toEqual([expected, expected.length > 0]);
});

test("held-repair/once-per-loss: a copy that another node deletes is restored only after a possible loss", async () => {
  const [complete, partial] = [
    { 1: [COPY], 2: [COPY], 3: [COPY] },
    { 1: [COPY], 2: [COPY] },
  ];
  const { audit, state, repair } = await nodeOne(partial);
  expect([await audit(1), await audit(2), await audit(2)]).toEqual([[[3, COPY]], [[3, COPY]], [[3, COPY]]]);
  expect(repair.missing).toBe(1);
  state.disks = complete;
  expect([await audit(2), repair.missing]).toEqual([[], 0]);
  state.disks = partial;
  expect([await audit(2), await audit(3)]).toEqual([[], [[3, COPY]]]);
});

test("garbage that no backup holds is not repaired, and neither is a piece that was deleted meanwhile", async () => {
  const { audit, repair, remove } = await nodeOne({ 1: [COPY] });
  expect(await audit(2, false)).toEqual([]);
  expect(await audit(3)).toHaveLength(2);
  await remove();
  expect([await audit(3), repair.backlog]).toEqual([[], 0]);
});

test("a node that restarts only delays the repair of a blob that needs its shard", async () => {
  const { audit, state } = await nodeOne({ 1: [A], 3: [C] });
  state.silent = 3;
  expect(await audit(2)).toEqual([]);
  state.silent = 0;
  expect(await audit(2)).toEqual([[2, B]]);
});
