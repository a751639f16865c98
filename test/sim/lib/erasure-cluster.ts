/**
 * Whole nodes with an erasure-coded bucket, for `erasure.test.ts`. The checks look at the disks of all nodes directly,
 * and do not use the code that decides whether a blob is complete.
 */
import { crc32 } from "node:zlib";
import { assert } from "../../../src/base/assert.ts";
import { hasCode } from "../../../src/base/errors.ts";
import { slotOfBlob } from "../../../src/fs/contents/blob-nodes.ts";
import { isHole, partsOf } from "../../../src/fs/contents/content-blobs.ts";
import type { Extent } from "../../../src/fs/contents/content-store.ts";
import { combinePlain } from "../../../src/fs/erasure/reed-solomon.ts";
import { blobOfPiece, COPY, pieceId, tagOf, tagOfPiece } from "../../../src/fs/erasure/shard-ids.ts";
import { type ErasureLayout, shardCount } from "../../../src/fs/erasure/shard-layout.ts";
import { erasureOf } from "../../../src/fs/files/bucket-erasure.ts";
import { storedRows } from "../../../src/fs/namespace/transaction-rows.ts";
import { REFERENCING, UPLOADS } from "../../../src/fs/objects/object-keys.ts";
import type { ObjectStore } from "../../../src/fs/objects/object-store.ts";
import { RowReferences } from "../../../src/fs/objects/row-references.ts";
import type { Tuple } from "../../../src/keyspace/tuple.ts";
import type { BranchKeyspace } from "../../../src/node/branches/branch.ts";
import type { FilesTuning, KeyspaceFiles } from "../../../src/node/files/node-files.ts";
import type { ObservedEvent } from "../../../src/ports/observer.ts";
import type { Fault } from "../../../src/sim/faults/faults.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import { simKernels } from "../../../src/sim/sim-kernels.ts";
import { runSimulation, type SimulationResult } from "../../../src/sim/simulate.ts";
import { nodeSimHost } from "../../../src/sim/testing/sim-host.ts";
import { type BlobId, blobIdText } from "../../../src/storage/blobs/blob-id.ts";
import { INDEX_PARTS } from "../../../src/storage/blobs/blob-index.ts";
import type { StoredBlobs } from "../../../src/storage/blobs/blob-store.ts";
import { branchesOf } from "./branch-stories.ts";
import { type FilesNode, startNode } from "./files-scenario.ts";

export const BUCKET = "coded";
export const BLOB_BYTES = 6_000;
const CODED_BYTES_MIN = 2_000;
const WITHIN_MS = 60_000;
const LOOK_MS = 5;
const tuning: FilesTuning = {
  ...{ blobBytes: BLOB_BYTES, partBytesMin: 1, extentsMax: 3, rowExtents: 2, stepRows: 2, joinMin: 3 },
  store: { segmentBytes: 200_000, copyBytes: 8_000, tidyMs: 500 },
  upkeep: { checkMs: 2_000, restShare: 1, listMax: 12 },
  erasure: { codedBytesMin: CODED_BYTES_MIN, combine: combinePlain },
};

export interface ErasureRun {
  readonly seed: number;
  readonly nodes: number;
  readonly durationMs: number;
  readonly faults: readonly Fault[];
  /** All layouts that the run uses. */
  readonly layouts: readonly ErasureLayout[];
  readonly observe?: (node: number, event: ObservedEvent) => void;
}

const bytesOf = (length: number): Uint8Array => new Uint8Array(length).map((_, at) => length + at + 7 * (at >> 8));
const blobsIn = (extents: readonly Extent[]) => [
  ...partsOf(extents, { from: 0, to: Number.MAX_SAFE_INTEGER }, { partBytes: BLOB_BYTES, blobBytes: BLOB_BYTES }),
];

async function partsIn(bytes: AsyncIterable<Uint8Array>): Promise<readonly Uint8Array[]> {
  const parts: Uint8Array[] = [];
  for await (const part of bytes) parts.push(part.slice());
  return parts;
}

const branchFiles = new WeakMap<BranchKeyspace, KeyspaceFiles>();

export async function objectsOf({ node, files }: FilesNode, branch: string | undefined): Promise<ObjectStore> {
  if (branch === undefined) return files.objects;
  const branches = branchesOf(node);
  const keyspace = branches.keyspaceOf((await branches.find(branch)).id);
  return branchFiles.getOrInsertComputed(keyspace, () => {
    const opened = files.ofBranch(keyspace);
    keyspace.ended.addEventListener("abort", () => void opened.close(), { once: true });
    return opened;
  }).objects;
}

export class ErasureCluster {
  readonly client: SimClient<FilesNode>;
  /** The number of further losses that every watched blob must survive at every moment. */
  promised = 0;
  /** The branch in which files are stored, read and removed. Undefined: main. */
  branch: string | undefined;
  /** Nodes whose disks do not count for `survives`. */
  readonly gone: Set<number> = new Set();
  /** The number of restarts of all nodes so far. */
  readonly restarts: () => number;
  readonly #run: ErasureRun;
  /** The store of each node's last process. So a node that is down counts with what it had. */
  readonly #stores: ReadonlyMap<number, StoredBlobs | undefined>;
  /** The large blobs of the files that `store` has written, by the size of the file. */
  readonly #files = new Map<number, readonly BlobId[]>();

  static run(run: ErasureRun, story: (cluster: ErasureCluster) => Promise<void>): Promise<SimulationResult> {
    const { seed, nodes, durationMs, faults } = run;
    const stores = new Map<number, StoredBlobs | undefined>();
    const running = new Map<number, FilesNode>();
    /** These nodes have no blobs at their first restart. */
    const losing = new Set(faults.flatMap((fault) => (fault.type === "lost-directory" ? [fault.node] : [])));
    let starts = 0;
    const client = async (c: SimClient<FilesNode>): Promise<void> => {
      const cluster = new ErasureCluster(run, c, stores, () => starts - nodes);
      let isOver = false;
      const watch = async (): Promise<void> => {
        for (let seen = ""; !isOver; await c.sleep(LOOK_MS)) {
          for (const [id, { files }] of running) void files.local.store().then((store) => stores.set(id, store));
          const stats = [...stores.values()].map((store) => store?.stats);
          const state = `${cluster.promised} ${stats.map((one) => `${one?.blobs} ${one?.liveBytes} ${one?.damaged}`).join()}`;
          if (state === seen) continue;
          seen = state;
          const { survives, promised } = cluster;
          assert(survives >= promised, "no blob ever has less redundancy than promised", { survives, promised });
        }
      };
      await Promise.all([watch(), story(cluster).finally(() => (isOver = true))]);
    };
    return runSimulation<FilesNode>({
      ...{ seed, nodes, durationMs, faults, client, clients: 1, host: nodeSimHost },
      observe: (node, event) => run.observe?.(node, event),
      kernels: { ...simKernels, crc32: (bytes, start) => crc32(bytes, start) },
      factory: {
        start: async (ports, id) => {
          starts++;
          if (running.has(id) && losing.delete(id)) for (const known of [running, stores]) known.delete(id);
          const node = await startNode(ports, id, nodes, { consensus: "raft" }, tuning, async () => [bytesOf(32)]);
          running.set(id, node);
          return node;
        },
      },
      isReady: (all) => all.some(({ node }) => node.group.isReadyLeader),
      healWithinMs: 10 * WITHIN_MS,
      clientsEndWithinMs: 10 * WITHIN_MS,
    });
  }

  private constructor(
    run: ErasureRun,
    client: SimClient<FilesNode>,
    stores: ReadonlyMap<number, StoredBlobs | undefined>,
    restarts: () => number,
  ) {
    this.restarts = restarts;
    this.#run = run;
    this.client = client;
    this.#stores = stores;
  }

  /** The fewest lost nodes that a watched blob survives. A node counts with one shard at most. */
  get survives(): number {
    const holders = (id: BlobId, tag: number): readonly number[] =>
      [...this.#stores].flatMap(([node, store]) =>
        !this.gone.has(node) && store?.isIntact(pieceId(id, tag)) === true ? [node] : [],
      );
    const matched = ([first, ...rest]: readonly (readonly number[])[], used: readonly number[]): number => {
      if (first === undefined) return used.length;
      const free = first.filter((node) => !used.includes(node));
      return Math.max(matched(rest, used), ...free.map((node) => matched(rest, [...used, node])));
    };
    const survivesOf = (id: BlobId): number => {
      const coded = this.#run.layouts.map((layout) => {
        const shards = Array.from({ length: shardCount(layout) }, (_, index) => holders(id, tagOf(layout, index)));
        return matched(shards, []) - layout.dataShards;
      });
      return Math.max(holders(id, COPY).length - 1, ...coded);
    };
    return Math.min(...[...this.#files.values()].flat().map(survivesOf));
  }

  /** Repeats a call until it succeeds and reports no problem. */
  async until(
    what: string,
    attempt: (node: FilesNode) => Promise<string | undefined | void>,
    at?: number,
  ): Promise<void> {
    const { client } = this;
    for (const beganMs = client.nowMs; ; await client.sleep(200)) {
      const call = await client.call(at ?? client.anyNode(), attempt, { timeoutMs: 20_000 });
      if (call.type === "response" && call.value === undefined) return client.progress();
      const why = call.type === "response" ? call.value : call.type === "error" ? String(call.error) : call.type;
      assert(client.nowMs - beganMs < WITHIN_MS, `${what} in time`, { why });
    }
  }

  createBucket(name: string = BUCKET): Promise<void> {
    return this.until("a bucket is created", ({ objects }) =>
      objects.createBucket(name, { owner: "" }).catch((error: unknown) => {
        if (!hasCode(error, "ALREADY_EXISTS")) throw error;
      }),
    );
  }

  setPolicy(layout: ErasureLayout | null, bucket: string = BUCKET): Promise<void> {
    return this.until("a policy is set", async ({ objects }) => {
      await erasureOf(objects, bucket, layout);
    });
  }

  /** Stores a file of each size, and watches their large blobs. */
  async store(sizes: readonly number[], at?: number): Promise<void> {
    for (const size of sizes) {
      let blobs: readonly BlobId[] = [];
      await this.until(
        "a file is stored",
        async (node) => {
          const objects = await objectsOf(node, this.branch);
          const writer = objects.contents.write();
          await writer.write(bytesOf(size));
          const content = await writer.finish();
          const name = { bucket: BUCKET, key: `größe/${size}` };
          await objects.put({ ...name, content, etag: "etag", headers: {}, metadata: {}, tags: {} });
          const parts = blobsIn(content.type === "blobs" ? content.extents : []);
          blobs = parts.filter(({ to }) => to >= CODED_BYTES_MIN).map(({ id }) => id);
        },
        at,
      );
      this.#files.set(size, blobs);
    }
  }

  /** `isHeld`: their blobs are still watched. */
  async removeFiles({ isHeld = false } = {}): Promise<void> {
    const sizes = [...this.#files.keys()];
    if (!isHeld) this.#files.clear();
    for (const size of sizes)
      await this.until("a file is deleted", async (node) => {
        await (await objectsOf(node, this.branch)).delete({ bucket: BUCKET, key: `größe/${size}` });
      });
  }

  /** Reads all watched files, also as a backup does. Only an unreachable node may delay that. */
  readAll(at?: number): Promise<void> {
    const read = async (node: FilesNode): Promise<void> => {
      const [objects, { files }] = [await objectsOf(node, this.branch), node];
      for (const size of this.#files.keys()) {
        const { content } = await objects.get({ bucket: BUCKET, key: `größe/${size}` });
        const whole = await partsIn(objects.contents.read(content, 0, size));
        const blobs: Uint8Array[] = [];
        for (const { id } of blobsIn(content.type === "blobs" ? content.extents : []))
          blobs.push(...(await partsIn(files.readBlob(id))));
        for (const parts of [whole, blobs])
          assert(Buffer.concat(parts).equals(bytesOf(size)), "a reader gets what was written", { size });
      }
    };
    const attempt = (node: FilesNode): Promise<void> =>
      read(node).catch((error: unknown) => {
        const isLost = hasCode(error, "NOT_FOUND") || hasCode(error, "DATA_CORRUPT");
        assert(!isLost, "an acknowledged file is whole", { error: String(error) });
        throw error;
      });
    return this.until("all files are read", attempt, at);
  }

  /** Reads until the faults have ended. */
  async healed(): Promise<void> {
    for (; !this.client.stopping; await this.client.sleep(200)) await this.readAll();
  }

  /** Waits until the disks have exactly the pieces that the rows need in this layout, and the nodes say so. */
  settled(layout: ErasureLayout | null): Promise<void> {
    return this.until("the disks settle", async (node) => {
      const wanted = await wantedPieces(node, layout);
      for (const [id, store] of this.#stores) {
        for (let part = 0; part < INDEX_PARTS; part++) {
          for (const { id: piece } of store?.blobsOf(part) ?? []) {
            const name = `${id} ${blobIdText(blobOfPiece(piece))} ${tagOfPiece(piece)}`;
            if (!wanted.delete(name) || store?.isIntact(piece) !== true) return `surplus or damaged: ${name}`;
          }
        }
      }
      if (wanted.size > 0) return `missing: ${[...wanted].join()}`;
      const { problems, nodes } = await node.files.contents.health();
      const isBusy = nodes.some(({ state }) => state === undefined || state.converting + state.orphanBytes > 0);
      const hasGarbage = nodes.some(({ state }) => (state?.garbageBytes ?? 0) > 0.25 * (state?.bytes ?? 0) + 16_000);
      return problems[0] ?? (isBusy || hasGarbage ? JSON.stringify(nodes) : undefined);
    });
  }
}

/** `node blob tag`. From a scan of all rows, so it does not share the walk through the folders of a bucket. */
async function wantedPieces({ node, database, files }: FilesNode, layout: ErasureLayout | null): Promise<Set<string>> {
  const blobs = new Map<string, { readonly id: BlobId; readonly isCoded: boolean }>();
  const references = new RowReferences();
  const branches = branchesOf(node);
  await branches.refresh();
  const databases = [database, ...branches.list().map(({ id }) => branches.keyspaceOf(id).database)];
  const scans = databases.map((one) =>
    Array.fromAsync(one.withValues(storedRows, "reserved").scan<Tuple>(REFERENCING)),
  );
  for (const [key, value] of (await Promise.all(scans)).flat()) {
    for (const { id, to } of blobsIn(references.of(key, value).extents)) {
      const isCoded = key[1] !== UPLOADS[1] && to >= CODED_BYTES_MIN;
      if (isHole(id)) continue;
      if (isCoded || !blobs.has(blobIdText(id))) blobs.set(blobIdText(id), { id, isCoded });
    }
  }
  const { placement } = files;
  return new Set(
    [...blobs].flatMap(([name, { id, isCoded }]) =>
      isCoded && layout !== null
        ? placement.shardOwners(slotOfBlob(id), layout).map((node, index) => `${node} ${name} ${tagOf(layout, index)}`)
        : placement.owners(slotOfBlob(id)).map((node) => `${node} ${name} ${COPY}`),
    ),
  );
}
