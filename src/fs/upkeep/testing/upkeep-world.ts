/** Four nodes with real blob stores. The test says what the metadata names, who owns a slot, and who is silent. */
import { expect } from "vitest";
import { AlthingError } from "../../../base/errors.ts";
import { type NodeId, nodeId } from "../../../base/ids.ts";
import { FakeObserver, fakeKernels, fakeRandom } from "../../../sim/testing/fake-ports.ts";
import { ManualClock } from "../../../sim/testing/manual-clock.ts";
import { type BlobId, blobIdText } from "../../../storage/blobs/blob-id.ts";
import { BlobWorld, contentOf } from "../../../storage/blobs/testing/blob-world.ts";
import { type SessionProgress } from "../../contents/blob-nodes.ts";
import type { Extent } from "../../contents/content-store.ts";
import { CopyFetcher } from "../../contents/copy-fetcher.ts";
import { LocalPieces } from "../../erasure/local-pieces.ts";
import { combinePlain } from "../../erasure/reed-solomon.ts";
import { ShardUpkeep } from "../../erasure/shard-upkeep.ts";
import { Upkeep } from "../upkeep.ts";
import { readableAmong } from "../verified-pieces.ts";

export const BYTES = 900;
export const WRITER = 4;
export const ids = [1, 2, 3, 4].map(nodeId);

export const blob = (counter: number, session = 7): BlobId => ({ session, counter });

class Site {
  readonly blobs = new BlobWorld(fakeKernels);
  readonly fetched: string[] = [];
  absentDisks = 0;
  upkeep!: Upkeep;
  fetcher!: CopyFetcher;
  shards: ShardUpkeep | undefined;
}

export class UpkeepWorld {
  readonly clock = new ManualClock();
  readonly observer = new FakeObserver();
  readonly sites: ReadonlyMap<NodeId, Site> = new Map(ids.map((id) => [id, new Site()]));
  releasedBytes = 0;
  /** The extents that the metadata refers to. */
  named: Extent[] = [];
  /** The sessions that have not ended. */
  live = new Set<number>();
  /** What the node of all live sessions reports. */
  progress: readonly SessionProgress[] = [];
  owners: readonly number[] = [1, 2, 3];
  version = 1;
  sessions = 1;
  silent = new Set<number>();
  /** They still have the first slot table. */
  lagging = new Set<number>();
  reading: readonly number[] = [];
  holds: readonly string[] = [];
  readonly branches = {
    ...{ deletions: 0, revivals: 0, isScanCurrent: true },
    holdsBeforeDeletion: (): Promise<readonly string[]> => Promise.resolve(this.holds),
  };
  duringScan: () => Promise<void> = async () => undefined;
  duringSessionCount: () => Promise<void> = async () => undefined;
  duringSweep: () => Promise<unknown> = async () => undefined;

  static async open(): Promise<UpkeepWorld> {
    const world = new UpkeepWorld();
    for (const [self, one] of world.sites) {
      await one.blobs.open();
      await one.blobs.store.put({ id: blob(0, 99), slot: 0, parts: [new Uint8Array(1)] }); // a session that lives
      start(world, self, one);
    }
    world.live.add(99);
    return world;
  }

  site(node: number): Site {
    return this.sites.get(nodeId(node)) as Site;
  }

  put(node: number, id: BlobId): Promise<void> {
    return this.site(node).blobs.put(id, BYTES);
  }

  name(id: BlobId): void {
    this.named.push({ session: id.session, first: id.counter, byteCount: BYTES });
  }

  /** On which nodes the blob is. */
  placesOf(id: BlobId): readonly number[] {
    return ids.filter((node) => this.site(node).blobs.store.isIntact(id));
  }

  untilAudited(): Promise<void> {
    return this.clock.advance(2_500);
  }

  /** Stores a damaged copy, and lets the node notice that. */
  async putDamaged(node: number, id: BlobId): Promise<void> {
    await this.put(node, id);
    const { disk, store } = this.site(node).blobs;
    disk.rot("blobs/000000000001.blobs", 1_500, 1);
    await expect(store.read(id)).rejects.toMatchObject({ code: "DATA_CORRUPT" });
  }
}

const verify = ({ blobs: { store } }: Site, blobs: readonly BlobId[]): Promise<readonly number[]> =>
  readableAmong(blobs, async (id, from, to) => (await store.read(id, from, to)).length);

function start(world: UpkeepWorld, self: NodeId, one: Site): void {
  const { clock, observer } = world;
  const reach = (node: NodeId): Site => {
    if (world.silent.has(node)) throw new AlthingError("UNREACHABLE", "Cannot ask: no answer");
    return world.site(node);
  };
  one.fetcher = new CopyFetcher({
    clock,
    observer,
    self,
    placement: { owners: () => world.owners.map(nodeId) },
    readPart: async ({ id, from, to }) => {
      const source = ids.find(
        (node) => node !== self && !world.silent.has(node) && world.site(node).blobs.store.isIntact(id),
      );
      if (
        source === undefined &&
        ids.some((node) => node !== self && world.site(node).blobs.store.find(id) !== undefined)
      )
        throw new AlthingError(world.silent.size > 0 ? "UNREACHABLE" : "DATA_CORRUPT", "Cannot read: no intact copy");
      if (source === undefined) throw new AlthingError("NOT_FOUND", "Cannot read: no node has it");
      return await world.site(source).blobs.store.read(id, from, to);
    },
    put: (copy) => one.blobs.store.put(copy),
  });
  one.upkeep = new Upkeep({
    ports: { clock, observer, random: fakeRandom(self) },
    nodes: {
      self,
      beingRead: async () => {
        await world.duringSweep();
        return world.reading;
      },
      fetch: async (node, blobs) => {
        reach(node).fetched.push(...blobs.map(blobIdText));
        reach(node).fetcher.add(blobs);
      },
      keeps: async (node, blobs, at) => await reach(node).upkeep.keeps(blobs, at),
      verify: async (node, blobs) => await verify(reach(node), blobs),
      state: async (node) => await reach(node).upkeep.state(),
      progress: async () => world.progress,
    },
    placement: {
      get version() {
        return world.lagging.has(self) ? 1 : world.version;
      },
      owners: () => world.owners.map(nodeId),
      substitutes: () => ids.filter((id) => !world.owners.includes(id)),
      copiesNeeded: 2,
      allNodes: ids,
    },
    isConnected: (node) => !world.silent.has(node),
    losses: () => 0,
    branches: world.branches,
    store: async () => one.blobs.store,
    absentDisks: () => one.absentDisks,
    fetcher: one.fetcher,
    ...(one.shards && { shards: one.shards }),
    references: async function* () {
      yield world.named.slice(0, 1);
      await world.duringScan();
      yield world.named.slice(1);
    },
    liveSessions: async () => new Map([...world.live].map((session) => [session, WRITER])),
    removeGarbage: () => undefined,
    releasedBytes: () => world.releasedBytes,
    sessionCount: () => world.duringSessionCount().then(() => world.sessions),
    renewSession: async () => undefined,
    holds: async () => world.holds,
    blobBytes: 8_000,
    tuning: { checkMs: 1_000, restShare: 0, listMax: 10 },
  });
}

/** Restarts the node with the policy 2+1 for all files. The owners of copies also own the shards. */
export function restartCoded(world: UpkeepWorld, self: NodeId, one: Site): void {
  const { clock, observer } = world;
  const layout = { dataShards: 2, parityShards: 1 };
  const ownerIds = (): readonly NodeId[] => world.owners.map(nodeId);
  const piecesOn = (node: NodeId): LocalPieces => world.site(node).shards?.pieces ?? expect.unreachable();
  const rows = async function* () {
    yield { extents: world.named, isShared: false };
  };
  one.upkeep.close();
  one.shards = new ShardUpkeep({
    ...{ combine: combinePlain, blobBytes: 8_000, codedBytesMin: 1, fetchedCopies: () => 0, recycle: () => undefined },
    ports: { clock, observer },
    pieces: new LocalPieces(clock, async () => one.blobs.store),
    nodes: {
      self,
      read: (node, id, from, to) => world.site(node).blobs.store.read(id, from, to),
      verify: (node, blobs) => verify(world.site(node), blobs),
      shardTags: (node) => piecesOn(node).storedTags(),
      pieces: async (node, blobs) => ({ version: world.version, pieces: await piecesOn(node).piecesOf(blobs) }),
    },
    placement: {
      get version() {
        return world.version;
      },
      ...{ copiesNeeded: 2, allNodes: ids, eligible: [], substitutes: () => [], shardZones: () => [] },
      ...{ owners: ownerIds, shardOwners: ownerIds, shardNodes: ownerIds },
    },
    policies: async () => [{ bucket: "coded", layout }],
    withBuckets: (work) => work([{ layout, rows }]),
    readBlob: async function* (id) {
      yield contentOf(id, BYTES);
    },
    put: (shard) => one.blobs.store.put(shard),
  });
  start(world, self, one);
}
