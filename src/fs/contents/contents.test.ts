/**
 * Contents over nodes in memory, whose failures the test chooses. Whole nodes under faults: `test/sim/files.test.ts`.
 */
// @slow
import { beforeEach, describe, expect, it, vi } from "vitest";
import { concatBytes } from "../../base/bytes.ts";
import { AlthingError, type ErrorCode } from "../../base/errors.ts";
import { type NodeId, nodeId } from "../../base/ids.ts";
import { Prng } from "../../base/prng.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { sleep } from "../../ports/clock.ts";
import { fakePorts, fakeRandom } from "../../sim/testing/fake-ports.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { type BlobId, blobIdText } from "../../storage/blobs/blob-id.ts";
import type { NewBlob } from "../../storage/blobs/blob-store.ts";
import { EncryptedContents } from "../encryption/encrypted-contents.ts";
import { BLOBS_PER_REQUEST, type BlobNodes, type BlobPlacement } from "./blob-nodes.ts";
import { BRANCH_HOLD } from "../upkeep/holds.ts";
import { BodyBuffers } from "./body-buffers.ts";
import { FIRST_RUN, holeOf, partsOf, RUN_BLOBS } from "./content-blobs.ts";
import type { Content, ContentWriter } from "./content-store.ts";
import { RELEASES_MAX } from "./releases.ts";
import { ReplicatedContents } from "./replicated-contents.ts";

const BLOB_BYTES = 8_000;
const ids = [1, 2, 3, 4].map(nodeId);
const ALL = new Set(ids);

/** Four nodes in memory. Every slot belongs to nodes 1, 2 and 3; node 4 is the substitute. */
class MemoryNodes implements BlobNodes {
  readonly self: NodeId = nodeId(1);
  readonly disks = new Map(ids.map((id) => [id, new Map<string, Uint8Array>()]));
  /** What a node returns to puts, and to everything. */
  readonly rejects = new Map<NodeId, ErrorCode>();
  readonly silent = new Set<NodeId>();
  /** How long a node takes to look at the bytes that it gets. */
  readonly lateMs = new Map<NodeId, number>();
  readonly damaged = new Set<string>();
  readonly fetched: string[] = [];
  reading: readonly number[] = [];
  puts = 0;
  /** Puts that had no waiter any more when the node had read the bytes. */
  givenUp = 0;

  async put(node: NodeId, { id, parts }: NewBlob, signal: AbortSignal): Promise<void> {
    this.puts++;
    await this.#reach(node, signal);
    const lateMs = this.lateMs.get(node);
    if (lateMs !== undefined) await sleep(clock, lateMs);
    if (signal.aborted) this.givenUp++;
    const code = this.rejects.get(node);
    if (code !== undefined) throw new AlthingError(code, `Cannot store: ${code}`);
    this.#disk(node).set(blobIdText(id), concatBytes(parts));
  }

  async read(node: NodeId, id: BlobId, from: number, to: number): Promise<Uint8Array> {
    await this.#reach(node);
    const bytes = this.#disk(node).get(blobIdText(id));
    if (bytes === undefined) throw new AlthingError("NOT_FOUND", "Cannot read: not here");
    if (this.damaged.has(`${node} ${blobIdText(id)}`)) throw new AlthingError("DATA_CORRUPT", "Cannot read: damaged");
    return bytes.slice(from, to);
  }

  async delete(node: NodeId, runs: readonly { session: number; first: number; count: number }[]): Promise<void> {
    await this.#reach(node);
    for (const { session, first, count } of runs) {
      for (let i = 0; i < count; i++) this.#disk(node).delete(blobIdText({ session, counter: first + i }));
    }
  }

  async beingRead(node: NodeId, _ids: readonly BlobId[]): Promise<readonly number[]> {
    await this.#reach(node);
    return node === nodeId(3) ? this.reading : [];
  }

  async fetch(node: NodeId, blobs: readonly BlobId[]): Promise<void> {
    if (this.silent.has(node)) throw new AlthingError("TIMEOUT", `Cannot ask node ${node}`);
    await this.#reach(node);
    for (const id of blobs) this.fetched.push(`${node} ${blobIdText(id)}`);
  }

  /** The number of blobs on each node. */
  get counts(): readonly number[] {
    return ids.map((id) => this.#disk(id).size);
  }

  #disk(node: NodeId): Map<string, Uint8Array> {
    return this.disks.get(node) ?? new Map<string, Uint8Array>();
  }

  async #reach(node: NodeId, signal?: AbortSignal): Promise<void> {
    if (!ALL.has(node)) throw new AlthingError("UNREACHABLE", `Cannot reach node ${node}`);
    if (!this.silent.has(node)) return;
    await new Promise<never>((_, reject) => {
      signal?.addEventListener("abort", () => reject(new AlthingError("ABORTED", "Cannot store: given up")));
    });
  }
}

let owners: readonly NodeId[];
const placement: BlobPlacement = {
  owners: () => owners,
  substitutes: () => ids.slice(3),
  copiesNeeded: 2,
  allNodes: ids,
};

let nodes: MemoryNodes;
let clock: ManualClock;
let contents: ReplicatedContents;
let holds: () => Promise<readonly string[]>;
const branches = { hasBranches: false, holdsBeforeDeletion: (): Promise<readonly string[]> => holds() };

beforeEach(() => {
  holds = async () => [];
  branches.hasBranches = false;
  owners = ids.slice(0, 3);
  nodes = new MemoryNodes();
  clock = new ManualClock();
  contents = open(new BodyBuffers(1_000));
});

function open(bodies: BodyBuffers, uploadBytesMax = 1_000_000): ReplicatedContents {
  let single = 0;
  let run = FIRST_RUN - RUN_BLOBS;
  return new ReplicatedContents({
    ports: fakePorts({ clock }),
    nodes,
    placement,
    ids: {
      newId: async (size) => ({ session: 7, counter: size === "single" ? single++ : (run += RUN_BLOBS) }),
      settle: () => undefined,
      requestAudit: () => undefined,
    },
    putLocal: (blob) => nodes.put(nodes.self, blob, new AbortController().signal),
    report: async () => ({ healthy: true, nodes: [], erasure: [], problems: [] }),
    bodies,
    uploadBytesMax,
    holds: () => holds(),
    branches,
    blobBytes: BLOB_BYTES,
  });
}

describe("encrypted contents", () => {
  const [customer, other] = [1, 2].map((byte) => new Uint8Array(32).fill(byte)) as [Uint8Array, Uint8Array];
  const encrypting = (inner: ReplicatedContents, seed: number): EncryptedContents =>
    new EncryptedContents({
      ...{ clock, kernels: nodeKernels, random: fakeRandom(seed), contents: inner, blobBytes: BLOB_BYTES },
      features: { isActive: () => seed % 3 !== 0 },
      keyring: undefined as never, // only customers' keys are used
    });
  async function readAll(
    store: EncryptedContents,
    content: Content,
    range: readonly [number, number],
    key: Uint8Array,
  ) {
    const parts: Uint8Array[] = [];
    for await (const part of store.read(content, ...range, key)) parts.push(part);
    return Buffer.concat(parts);
  }

  it.each([1, 2, 3])("return every range after early flushes, with alternating keys, seed %i", async (seed) => {
    const random = new Prng(seed);
    const store = encrypting(open(new BodyBuffers(1_000), 12_000), seed);
    const write = async (key: Uint8Array) => {
      const bytes = Buffer.from(Array.from({ length: 20_000 + random.below(9_000) }, () => random.below(256)));
      const writer = store.write({ encryption: { type: "customer", key } });
      for (let [at, size] = [0, 0]; at < bytes.length; at += size)
        await writer.write(bytes.subarray(at, at + (size = 1 + random.below(3_000))));
      return { key, bytes, content: await writer.finish() };
    };
    const written = await Promise.all([customer, other, customer].map(write));
    expect(written.some(({ content }) => content.type === "blobs" && content.extents.length > 1)).toBe(true);
    for (let round = 0; round < 60; round++) {
      const { key, bytes, content } = written[random.below(3)] ?? expect.unreachable();
      const from = random.below(bytes.length);
      const to = round % 4 === 0 ? bytes.length : from + random.below(bytes.length - from);
      expect((await readAll(store, content, [from, to], key)).equals(bytes.subarray(from, to))).toBe(true);
    }
  });

  it("encryption/authenticated: a modified replica is skipped", async () => {
    const store = encrypting(contents, 1);
    const writer = store.write({ encryption: { type: "customer", key: customer } });
    await writer.write(Buffer.from("pay 100"));
    const content = await writer.finish();
    await clock.advance(10);
    const modify = (node: number): void => nodes.disks.get(nodeId(node))?.forEach((blob) => void blob.reverse());
    [1, 2].forEach(modify);
    expect(String(await readAll(store, content, [0, 7], customer))).toBe("pay 100");
    modify(3);
    await expect(readAll(store, content, [0, 7], customer)).rejects.toMatchObject({ code: "DATA_CORRUPT" });
  });
});

class CountedBuffers extends BodyBuffers {
  inUse = 0;
  inUseMax = 0;

  override take(): Uint8Array {
    this.inUseMax = Math.max(this.inUseMax, ++this.inUse);
    return super.take();
  }

  override release(page: Uint8Array): void {
    this.inUse--;
    super.release(page);
  }
}

const bytesOf = (length: number): Uint8Array => Uint8Array.from({ length }, (_, i) => i * 7 + (i >>> 8));

async function written(length: number, partBytes = 3_000): Promise<Content> {
  const writer = contents.write();
  await fill(writer, bytesOf(length), partBytes);
  return await writer.finish();
}

async function fill(writer: ContentWriter, bytes: Uint8Array, partBytes = 3_000): Promise<void> {
  for (let at = 0; at < bytes.length; at += partBytes) await writer.write(bytes.subarray(at, at + partBytes));
}

async function read(content: Content, from = 0, to = Number.MAX_SAFE_INTEGER): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  for await (const part of contents.read(content, from, to)) parts.push(part);
  return concatBytes(parts);
}

const codeOf = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    () => "done",
    (error: unknown) => (error instanceof AlthingError ? error.code : error),
  );

describe("ContentStore.write()", () => {
  it.each([0, 1, 4_096])("keeps %i bytes in the metadata", async (length) => {
    expect(await written(length)).toEqual({ type: "inline", bytes: bytesOf(length) });
    expect(nodes.puts).toBe(0);
  });

  it.each([1_000, 3_000, 20_000])("lets its caller change the parts of %i bytes that it has taken", async (length) => {
    const writer = contents.write();
    for (let at = 0; at < length; at += 1_000) {
      const part = bytesOf(at + 1_000).slice(at);
      await writer.write(part);
      part.fill(0);
    }
    expect(await read(await writer.finish())).toEqual(bytesOf(length));
  });

  it("makes a small content a blob if it will be a part of a larger one", async () => {
    const writer = contents.write({ inline: false });
    await writer.write(bytesOf(10));
    const extents = [{ session: 7, first: 0, byteCount: 10 }];
    expect(await writer.finish()).toEqual({ type: "blobs", byteCount: 10, extents });
  });

  it.each([4_097, 7_999, 8_000, 8_001, 16_000, 50_000])("reads back %i bytes, with one extent", async (length) => {
    for (const partBytes of [1_000, 3_001, 60_000]) {
      const content = await written(length, partBytes);
      expect(content.type === "blobs" && content.extents.length).toBe(1);
      expect(await read(content)).toEqual(bytesOf(length));
      expect(await read(content, 4_000, 4_090)).toEqual(bytesOf(length).subarray(4_000, 4_090));
      expect(await read(content, length - 1)).toEqual(bytesOf(length).subarray(length - 1));
    }
  });

  it("blob-write/quorum, hedge/early-success: two of three copies are enough, and the third is owed", async () => {
    nodes.rejects.set(nodeId(3), "UNREACHABLE");
    nodes.rejects.set(nodeId(4), "UNREACHABLE");
    expect(await read(await written(20_000))).toEqual(bytesOf(20_000));
    expect(nodes.counts).toEqual([3, 3, 0, 0]);
    await clock.advance(3_000);
    expect(nodes.fetched).toHaveLength(3); // blob-write/hinted-handoff
    expect(nodes.fetched.every((text) => text.startsWith("3 "))).toBe(true);
  });

  it("blob-write/current-owners: nodes that became owners during an upload get copies of what was written before", async () => {
    const writer = contents.write();
    await fill(writer, bytesOf(20_000));
    await clock.advance(3_000);
    owners = ids.slice(1);
    await clock.advance(3_000);
    expect(nodes.fetched).toEqual([]);
    await writer.finish();
    await clock.advance(3_000);
    // It was an owner when the third blob was written
    expect(nodes.fetched.map((text) => text.split(" ")[0])).toEqual(["4", "4"]);
  });

  it("blob-write/current-owners: an upload fails if all nodes that had a part of it have left", async () => {
    const writer = contents.write();
    await fill(writer, bytesOf(20_000));
    await clock.advance(3_000);
    owners = ids.slice(1);
    for (const disk of nodes.disks.values()) disk.clear();
    expect(await codeOf(writer.finish())).toBe("UNREACHABLE");
  });

  it("a substitute takes the place of an owner that is slow or fails", async () => {
    nodes.silent.add(nodeId(2));
    nodes.rejects.set(nodeId(3), "DISK_FULL");
    const content = await written(5_000);
    expect(nodes.counts).toEqual([1, 0, 0, 1]);
    expect(await read(content)).toEqual(bytesOf(5_000));
  });

  it("blob-write/quorum: one copy of three is not enough; hedge/early-failure: and the writer learns why", async () => {
    for (const id of [2, 3, 4]) nodes.rejects.set(nodeId(id), "DISK_FULL");
    expect(await codeOf(written(5_000))).toBe("DISK_FULL");
    await clock.advance(100);
    expect(nodes.counts).toEqual([0, 0, 0, 0]); // blob-write/delete-after-puts: the one copy is deleted again
  });

  it("blob-write/backpressure: an upload waits while the nodes are overloaded, and does not wait forever", async () => {
    for (const id of [1, 2, 3, 4]) nodes.rejects.set(nodeId(id), id % 2 === 0 ? "GROUP_OVERLOADED" : "UNREACHABLE");
    const waiting = written(20_000);
    await clock.advance(5_000);
    expect(nodes.puts).toBeLessThan(200);
    nodes.rejects.delete(nodeId(2));
    await clock.advance(1_000);
    nodes.rejects.delete(nodeId(3));
    await clock.advance(1_000);
    expect(await read(await waiting)).toEqual(bytesOf(20_000));
    expect(nodes.counts).toEqual([0, 3, 3, 0]);
    nodes.rejects.set(nodeId(2), "GROUP_OVERLOADED");
    const failing = codeOf(written(5_000));
    await clock.advance(20_000);
    expect(await failing).toBe("GROUP_OVERLOADED");
  });

  it("blob-write/backpressure: an upload that waits uses an owner that has joined since", async () => {
    owners = ids.slice(0, 1);
    nodes.rejects.set(nodeId(4), "UNREACHABLE");
    const waiting = written(5_000);
    await clock.advance(1_000);
    owners = ids.slice(0, 2);
    await clock.advance(20_000);
    expect(await read(await waiting)).toEqual(bytesOf(5_000));
    expect(nodes.counts).toEqual([1, 1, 0, 0]);
  });

  it("blob-write/backpressure: nodes that take long are not given up", async () => {
    for (const id of [2, 3, 4]) nodes.lateMs.set(nodeId(id), 50_000);
    const waiting = written(5_000);
    await clock.advance(55_000);
    expect(await read(await waiting)).toEqual(bytesOf(5_000));
    expect(nodes.givenUp).toBe(0);
  });

  it("blob-write/delete-after-puts: an abandoned content is deleted after the last node has stored it", async () => {
    nodes.silent.add(nodeId(3));
    const writer = contents.write();
    await fill(writer, bytesOf(20_000));
    await writer.finish();
    writer.abandon();
    await clock.advance(1_000);
    expect(nodes.counts.slice(0, 2)).toEqual([3, 3]); // node 3 may still store its copy
    nodes.silent.clear();
    await clock.advance(70_000);
    expect(nodes.counts).toEqual([0, 0, 0, 0]);
    expect(await codeOf(writer.write(bytesOf(1)))).toBe("CLOSED");
  });

  it("body-memory/reuse-when-unused: a buffer is not used again while a slow node still reads it", async () => {
    nodes.lateMs.set(nodeId(3), 500);
    const written20 = await written(20_000);
    const writer = contents.write();
    await fill(writer, new Uint8Array(20_000));
    await writer.finish();
    await clock.advance(1_000);
    for (const id of [1, 2]) nodes.disks.get(nodeId(id))?.clear();
    expect(await read(written20)).toEqual(bytesOf(20_000));
  });

  it("body-memory/page-limit: a slow upload has memory for what has come, and not for a whole blob", async () => {
    const buffers = new CountedBuffers(500);
    contents = open(buffers);
    const writers = Array.from({ length: 100 }, () => contents.write());
    for (const writer of writers) await fill(writer, bytesOf(4_200), 100);
    expect(buffers.inUse).toBe(100 * 9);
    for (const writer of writers) writer.abandon();
    await clock.advance(0);
    expect(buffers.inUse).toBe(0);
  });

  it("body-memory/page-limit, body-memory/progress: uploads share little memory, and none waits for the client of another one", async () => {
    const buffers = new CountedBuffers(500);
    contents = open(buffers, 20_000);
    const silent = Array.from({ length: 30 }, () => contents.write());
    for (const writer of silent) await fill(writer, bytesOf(7_000), 700);
    const writers = Array.from({ length: 30 }, () => contents.write());
    const bytes = bytesOf(21_000);
    for (let at = 0; at < bytes.length; at += 700) {
      await Promise.all(writers.map((writer) => writer.write(bytes.subarray(at, at + 700))));
    }
    for (const written of await Promise.all(writers.map((writer) => writer.finish()))) {
      expect(await read(written)).toEqual(bytes);
      expect(await read(written, 7_900, 16_100)).toEqual(bytes.subarray(7_900, 16_100));
    }
    expect(buffers.inUseMax).toBe(40);
    for (const writer of silent) expect(await read(await writer.finish())).toEqual(bytesOf(7_000));
    await clock.advance(0);
    expect(buffers.inUse).toBe(0);
  });

  it("blob-write/slow-node: a slow node keeps few blobs in memory, and delays no writer", async () => {
    nodes.silent.add(nodeId(3));
    for (let i = 0; i < 20; i++) await written(5_000);
    await clock.advance(3_000);
    nodes.silent.clear();
    await clock.advance(3_000);
    expect(nodes.fetched.length).toBeGreaterThanOrEqual(16);
  });
});

describe("ContentStore.read()", () => {
  it("blob-read/intact-or-error, blob-read/read-repair: falls back to the next copy when one is missing or damaged, and has it repaired", async () => {
    const content = await written(5_000);
    nodes.damaged.add("1 7-0");
    nodes.disks.get(nodeId(2))?.clear();
    expect(await read(content)).toEqual(bytesOf(5_000));
    await clock.advance(3_000);
    expect(nodes.fetched).toEqual(["1 7-0", "2 7-0"]);
  });

  it("asks another node when one is silent", async () => {
    const content = await written(5_000);
    nodes.silent.add(nodeId(1));
    const found = read(content);
    await clock.advance(600);
    expect(await found).toEqual(bytesOf(5_000));
  });

  it("says whether a content is deleted, damaged, or only out of reach", async () => {
    const content = await written(5_000);
    for (const id of [1, 2, 3]) nodes.damaged.add(`${id} 7-0`);
    expect(await codeOf(read(content))).toBe("DATA_CORRUPT");
    for (const disk of nodes.disks.values()) disk.clear();
    expect(await codeOf(read(content))).toBe("NOT_FOUND");
    ALL.delete(nodeId(3));
    expect(await codeOf(read(content))).toBe("UNREACHABLE");
    ALL.add(nodeId(3));
  });
});

describe("ContentStore.release()", () => {
  it("deletes every copy", async () => {
    const content = await written(20_000);
    contents.release([content]);
    await clock.advance(2_000);
    expect(nodes.counts).toEqual([0, 0, 0, 0]);
  });

  it("blob-release/not-while-held: keeps what had a name while a backup holds the blobs, and while the database does not respond", async () => {
    const content = await written(20_000);
    holds = async () => ["backup"];
    contents.release([content]);
    await clock.advance(2 * 60 * 60 * 1_000); // longer than any reader may take
    expect(nodes.counts).toEqual([3, 3, 3, 0]);
    holds = () => Promise.reject(new AlthingError("GROUP_NO_LEADER", "Cannot read"));
    await clock.advance(60_000);
    expect(nodes.counts).toEqual([3, 3, 3, 0]);
    holds = async () => [];
    await clock.advance(60_000);
    expect(nodes.counts).toEqual([0, 0, 0, 0]);
  });

  it("blob-hold/earlier-holds-only: a hold that begins after the release does not retain the blobs", async () => {
    const content = await written(20_000);
    holds = async () => ["monday"];
    contents.release([content]);
    await clock.advance(60_000);
    holds = async () => ["monday", "tuesday"];
    await clock.advance(60_000);
    expect(nodes.counts).toEqual([3, 3, 3, 0]);
    holds = async () => ["tuesday"];
    await clock.advance(60_000);
    expect(nodes.counts).toEqual([0, 0, 0, 0]);
  });

  it("blob-hold/new-branch: a branch of a past time keeps the blobs that an earlier hold has retained", async () => {
    const content = await written(20_000);
    holds = async () => ["monday"];
    contents.release([content]);
    await clock.advance(60_000);
    holds = async () => [`${BRANCH_HOLD}1`];
    await clock.advance(60_000);
    // branch-blob/listed-after-holds: this node learns of the branch only now
    holds = async () => {
      branches.hasBranches = true;
      return [];
    };
    await clock.advance(60_000);
    expect(nodes.counts).toEqual([3, 3, 3, 0]);
    expect([contents.releases.bytes, contents.releases.takeMissed(() => false)]).toEqual([0, true]);
  });

  it("counts pending bytes by bucket and age until they are deleted", async () => {
    const [first, second] = [await written(20_000), await written(9_000)];
    holds = async () => ["backup"];
    contents.release([{ ...first, bucket: "a" }]);
    await clock.advance(30_000);
    contents.release([{ ...second, bucket: "b" }]);
    expect(Object.fromEntries(contents.pendingBytes(0))).toEqual({ a: 20_000, b: 9_000 });
    expect(Object.fromEntries(contents.pendingBytes(30_000))).toEqual({ a: 20_000 });
    holds = async () => [];
    await clock.advance(15_000);
    expect([contents.pendingBytes(0).size, contents.releases.bytes]).toEqual([0, 0]);
  });

  it("blob-release/overflow: a full queue still counts what a backup holds, and deletes the blobs of rejected writes", async () => {
    const rejected = await written(20_000);
    holds = async () => ["backup"];
    for (let first = 0; first < RELEASES_MAX + 2; first++) {
      contents.releases.add([{ session: 8, first, byteCount: 1 }], { bucket: "a" });
    }
    contents.discard([rejected]);
    await clock.advance(1_000);
    expect(nodes.counts).toEqual([0, 0, 0, 0]);
    expect(contents.pendingBytes(0).get("a")).toBe(RELEASES_MAX + 2);
    nodes.delete = async () => undefined;
    holds = async () => [];
    await clock.advance(15_000);
    expect([contents.pendingBytes(0).size, contents.releases.bytes]).toEqual([0, 0]);
  });

  it("blob-release/readers-finish: waits for a reader on any node", async () => {
    const content = await written(20_000);
    nodes.reading = [0];
    contents.release([content]);
    await clock.advance(60_000);
    expect(nodes.counts).toEqual([3, 3, 3, 0]);
    nodes.reading = [];
    await clock.advance(15_000);
    expect(nodes.counts).toEqual([0, 0, 0, 0]);
  });

  it.each([0, BLOBS_PER_REQUEST - 1, BLOBS_PER_REQUEST, 2 * BLOBS_PER_REQUEST])(
    "blob-release/readers-finish: of many contents, only the one that is read stays, at position %d",
    async (position) => {
      const deleted = new Set<number>();
      nodes.beingRead = async (_, ids) => ids.flatMap(({ counter }, i) => (counter === 2 * position + 1 ? [i] : []));
      nodes.delete = async (_, runs) => {
        expect(runs.length).toBeLessThanOrEqual(BLOBS_PER_REQUEST);
        for (const { first } of runs) deleted.add(first);
      };
      const all = 2 * BLOBS_PER_REQUEST + 1;
      for (let i = 0; i < all; i++) {
        const extents = [2 * i, 2 * i + 1].map((first) => ({ session: 7, first, byteCount: 5 }));
        contents.release([{ type: "blobs", byteCount: 10, extents }]);
      }
      await clock.advance(2_000);
      expect([deleted.size, deleted.has(2 * position), contents.releases.bytes]).toEqual([2 * all - 2, false, 10]);
    },
  );

  it("blob-release/missed-deletion: asks for an audit once, when a node that has missed a deletion is back", async () => {
    const content = await written(20_000);
    nodes.delete = (node) =>
      node === nodeId(3) ? Promise.reject(new AlthingError("UNREACHABLE", "Cannot delete")) : Promise.resolve();
    contents.release([content]);
    await clock.advance(2_000);
    expect([false, true, true].map((isBack) => contents.releases.takeMissed(() => isBack))).toEqual([
      false,
      true,
      false,
    ]);
  });

  it("knows what is read here, by any blob of the content", async () => {
    const content = await written(50_000);
    const reading = contents.read(content, 0, 50_000)[Symbol.asyncIterator]();
    await reading.next();
    const blobs = [FIRST_RUN, FIRST_RUN + 3, FIRST_RUN + RUN_BLOBS, 0].map((counter) => ({ session: 7, counter }));
    expect(contents.openReads.among(blobs)).toEqual([0, 1]);
    await reading.return?.();
    expect(contents.openReads.among(blobs)).toEqual([]);
  });
});

describe("a hole", () => {
  it("reads as zeros, in later iterations of the event loop, and is on no node", async () => {
    const byteCount = 10 * BLOB_BYTES;
    const content: Content = { type: "blobs", byteCount, extents: [holeOf(byteCount)] };
    using later = vi.spyOn(clock, "laterIteration");
    expect(await read(content)).toEqual(new Uint8Array(byteCount));
    expect(later).toHaveBeenCalledTimes(10);
    expect(contents.locate(content)).toEqual([{ from: 0, to: byteCount, nodes: [] }]);
  });
});

describe("ContentStore.locate()", () => {
  it("covers the content in order; eight blobs in a row share their nodes", async () => {
    const content = await written(20 * BLOB_BYTES + 5);
    const ranges = contents.locate(content);
    expect(ranges.map(({ from }) => from)).toEqual([0, 8 * BLOB_BYTES, 16 * BLOB_BYTES]);
    expect(ranges.map(({ to }) => to)).toEqual([8 * BLOB_BYTES, 16 * BLOB_BYTES, 20 * BLOB_BYTES + 5]);
    expect(ranges[0]?.nodes).toEqual([1, 2, 3]);
    expect(contents.locate(await written(9))).toEqual([{ from: 0, to: 9, nodes: [] }]);
  });
});

describe("partsOf()", () => {
  it("cuts at blobs and parts, with a first blob that is used in part", () => {
    const extents = [
      { session: 1, first: 40, skip: 1, byteCount: 15 },
      { session: 1, first: 60, byteCount: 3 },
    ];
    const parts = [...partsOf(extents, { from: 6, to: 17 }, { partBytes: 4, blobBytes: 8 })];
    expect(parts.map(({ id, from, to }) => [id.counter, from, to])).toEqual([
      [40, 7, 8],
      [41, 0, 4],
      [41, 4, 8],
      [60, 0, 2],
    ]);
  });
});
