/**
 * Objects on whole nodes under faults. Clients store objects at any node, read them at other nodes, and delete some.
 *
 * - Every object that was acknowledged can be read whole, through every node, when the faults have ended.
 * - No client ever reads anything other than what was written.
 * - A snapshot has the files of one moment between its call and its response, whatever else happens then. They can be
 *   read whole until it is removed.
 * - Puts, renames of folders and appends that meet at the same names are atomic and linearizable (`file-names.ts`).
 * - So are puts of new names on all nodes at the same time, whose reads are guessed (`file-claims.ts`).
 * - Copies that move to other nodes arrive there, and none is given up before (`file-moves.ts`).
 * - Some time later every node has an intact copy of each blob that it should have, and none of what no row references
 *   any more.
 */
import { crc32 } from "node:zlib";
import { assert } from "../../../src/base/assert.ts";
import { hasCode } from "../../../src/base/errors.ts";
import { defaultLimits } from "../../../src/config/limits.ts";
import { type ConsensusEngine, nodeDefaults } from "../../../src/config/node-config.ts";
import type { Database } from "../../../src/database/database.ts";
import { jsonValues } from "../../../src/database/value-codec.ts";
import { partsOf } from "../../../src/fs/contents/content-blobs.ts";
import type { Content } from "../../../src/fs/contents/content-store.ts";
import { sessionCount } from "../../../src/fs/contents/sessions.ts";
import type { MasterKeys } from "../../../src/fs/encryption/keyring.ts";
import type { ObjectStore } from "../../../src/fs/objects/object-store.ts";
import { references } from "../../../src/fs/objects/references.ts";
import type { FilesTuning, NodeFiles } from "../../../src/node/files/node-files.ts";
import { AlthingNode } from "../../../src/node/node.ts";
import type { KeyspaceAdmin } from "../../../src/node/tablets/keyspace-admin.ts";
import type { Ports } from "../../../src/ports/ports.ts";
import type { Fault } from "../../../src/sim/faults/faults.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import { simKernels } from "../../../src/sim/sim-kernels.ts";
import type { Scenario } from "../../../src/sim/simulate.ts";
import { nodeSimHost } from "../../../src/sim/testing/sim-host.ts";
import { type BlobId, blobIdText } from "../../../src/storage/blobs/blob-id.ts";
import { INDEX_PARTS } from "../../../src/storage/blobs/blob-index.ts";
import { memoryEngineOpener } from "../../../src/storage/engine/memory-engine.ts";
import { FileClaims } from "./file-claims.ts";
import { FileMove, type Move } from "./file-moves.ts";
import { FileNames } from "./file-names.ts";

export interface FilesNode {
  readonly node: AlthingNode;
  readonly files: NodeFiles;
  readonly objects: ObjectStore;
  readonly database: Database;
  readonly admin: KeyspaceAdmin;
  readonly stopped: Promise<unknown>;
  close(): Promise<void>;
}

export interface FilesRunOptions {
  readonly consensus: ConsensusEngine;
  readonly nodes?: number;
  readonly durationMs?: number;
  readonly clients?: number;
  readonly faults?: readonly Fault[];
  /** Then clients change nothing any more, and only read now and then. Default: they work until the end. */
  readonly busyMs?: number;
  /** The largest content. */
  readonly bytesMax?: number;
  readonly move?: Move | undefined;
  /** The first client also runs `file-claims.ts`. */
  readonly hasClaims?: boolean;
}

export interface FilesTally {
  stored: number;
  /** Stored files of several blobs. */
  large: number;
  refused: number;
  read: number;
  deleted: number;
  snapshots: number;
  /** Completed calls of `file-names.ts`. */
  names: number;
  /** Those of them that have changed something. */
  appended: number;
  renamed: number;
}

type Client = SimClient<FilesNode>;
type Checker = Pick<Client, "nodes" | "call">;

interface Stored {
  readonly key: string;
  readonly seed: number;
  readonly bytes: number;
  /** Set when a client begins to delete it: from then on it may be gone. */
  isDeleting: boolean;
  /**
   * When the calls that made and deleted it began and ended, for snapshots. Without a response the deletion may happen
   * at any time.
   */
  readonly made: { readonly beganMs: number; endedMs: number };
  readonly deleted: { beganMs: number; endedMs: number };
}

interface Snapshot {
  readonly name: string;
  readonly beganMs: number;
  readonly endedMs: number;
}

const BUCKET = "bucket";
const TIDY_WITHIN_MS = 45_000;
const BLOB_BYTES = 100 * 1024;

/** Little else than `file-claims.ts`, and no faults. */
export const claimsAlone: FilesRunOptions = {
  consensus: "raft",
  durationMs: 1_500,
  busyMs: 0,
  clients: 1,
  hasClaims: true,
};

/** Makes one run. A second run needs a second call. */
export function filesScenario(
  seed: number,
  options: FilesRunOptions,
): Scenario<FilesNode> & { readonly tally: FilesTally } {
  const { nodes = 3, durationMs = 8_000, clients = 4, bytesMax = 350_000, busyMs = durationMs } = options;
  const tally: FilesTally = {
    stored: 0,
    large: 0,
    refused: 0,
    read: 0,
    deleted: 0,
    snapshots: 0,
    names: 0,
    appended: 0,
    renamed: 0,
  };
  const stored: Stored[] = [];
  const snapshots: Snapshot[] = [];
  const names = new FileNames();
  const move = options.move === undefined ? undefined : new FileMove(options.move, blobsWithNames);
  const claims = options.hasClaims === true ? new FileClaims() : undefined;
  let written = 0;
  let left = clients;

  const write = async (client: Client): Promise<void> => {
    const one: Stored = {
      key: `${client.random.chance(0.3) ? "größ/" : ""}fié ${++written}`,
      seed: written,
      bytes: sizeOf(client, bytesMax),
      isDeleting: false,
      made: { beganMs: client.nowMs, endedMs: Number.POSITIVE_INFINITY },
      deleted: { beganMs: Number.POSITIVE_INFINITY, endedMs: Number.POSITIVE_INFINITY },
    };
    const call = await client.call(client.anyNode(), (node) => store(node, one), { timeoutMs: 20_000 });
    if (call.type === "response") {
      one.made.endedMs = client.nowMs;
      stored.push(one);
      tally.stored++;
      if (one.bytes > BLOB_BYTES) tally.large++;
      client.progress();
    } else tally.refused++;
  };
  const readOne = async (client: Client, one: Stored, node: number): Promise<string | undefined> => {
    const call = await client.call(node, (at) => read(at, one), { timeoutMs: 20_000 });
    if (call.type === "response") {
      tally.read++;
      return undefined;
    }
    if (call.type !== "error") return call.type;
    const isLost = hasCode(call.error, "NOT_FOUND") || hasCode(call.error, "DATA_CORRUPT");
    assert(!isLost || one.isDeleting, "an acknowledged content is whole", { ...one, error: String(call.error) });
    return String(call.error);
  };
  const remove = async (client: Client): Promise<void> => {
    const one = client.random.pick(stored);
    if (one.isDeleting) return;
    one.isDeleting = true;
    one.deleted.beganMs = client.nowMs;
    const call = await client.call(
      client.anyNode(),
      ({ objects }) => objects.delete({ bucket: BUCKET, key: one.key }),
      { timeoutMs: 20_000 },
    );
    if (call.type !== "response") return;
    one.deleted.endedMs = client.nowMs;
    tally.deleted++;
  };
  const snapshot = async (client: Client): Promise<void> => {
    const name = `s${client.number} ${client.random.below(2 ** 30)}`;
    const beganMs = client.nowMs;
    const call = await client.call(client.anyNode(), ({ objects }) => objects.snapshots.create(BUCKET, "", name), {
      timeoutMs: 20_000,
    });
    if (call.type === "response") snapshots.push({ name, beganMs, endedMs: client.nowMs });
  };
  const dropSnapshot = async (client: Client, name: string): Promise<boolean> => {
    const call = await client.call(client.anyNode(), ({ objects }) => objects.snapshots.remove(BUCKET, "", name), {
      timeoutMs: 20_000,
    });
    return call.type === "response" || (call.type === "error" && hasCode(call.error, "NOT_FOUND"));
  };
  /** Undefined: the snapshot is right. A string: it cannot be read now. */
  const checkSnapshot = async (client: Client, one: Snapshot): Promise<string | undefined> => {
    const folder = `.snapshot/${one.name}/`;
    const list = await client.call(client.anyNode(), (at) => keysIn(at, folder), { timeoutMs: 20_000 });
    if (list.type !== "response") return list.type === "error" ? String(list.error) : list.type;
    const keys = new Set(list.value);
    assert(hasMoment(one, keys, stored), "a snapshot has the files of one moment", { ...one, keys: [...keys] });
    for (const file of stored) {
      if (!keys.has(file.key)) continue;
      const why = await readOne(client, { ...file, key: folder + file.key, isDeleting: false }, client.anyNode());
      if (why !== undefined) return why;
    }
    tally.snapshots++;
    return undefined;
  };
  const client = async (c: Client): Promise<void> => {
    await Promise.all([use(c), c.number === 1 ? move?.run(c) : undefined]);
  };
  const use = async (c: Client): Promise<void> => {
    for (let hasBucket = false; c.number === 1 && !hasBucket;) {
      const call = await c.call(c.anyNode(), ({ objects }) => objects.createBucket(BUCKET, { owner: "" }));
      hasBucket = call.type === "response" || (call.type === "error" && hasCode(call.error, "ALREADY_EXISTS"));
    }
    const busyUntilMs = c.nowMs + busyMs;
    await Promise.all([work(c, busyUntilMs), names.run(c, busyUntilMs), c.number === 1 ? claims?.run(c) : undefined]);
    left--;
    if (c.number !== 1) return;
    await checkAll(c);
    move?.end();
  };
  const work = async (c: Client, busyUntilMs: number): Promise<void> => {
    while (!c.stopping) {
      await c.sleep(1 + c.random.below(100));
      if (c.nowMs > busyUntilMs && stored.some(({ isDeleting }) => !isDeleting)) {
        await c.sleep(400);
        if ((await readOne(c, c.random.pick(stored), c.anyNode())) === undefined) c.progress();
        continue;
      }
      const choice = c.random.unit();
      if (stored.length === 0 || choice < 0.4) await write(c);
      else if (choice < 0.8) await readOne(c, c.random.pick(stored), c.anyNode());
      else if (choice < 0.93) await remove(c);
      else if (choice < 0.98) await snapshot(c);
      else {
        const [dropped] = snapshots.splice(0, 1);
        if (dropped !== undefined) await dropSnapshot(c, dropped.name);
      }
    }
  };
  const checkAll = async (c: Client): Promise<void> => {
    const beganMs = c.nowMs;
    while (left > 0) await c.sleep(100);
    while (stored.length === 0 || (claims !== undefined && tally.large === 0)) {
      // The faults have taken the whole run, or the claims have. Without a blob no node audits.
      assert(c.nowMs - beganMs < TIDY_WITHIN_MS, "a content can be stored soon after the faults");
      await write(c);
      await c.sleep(200);
    }
    for (let node = 1; node <= nodes; node++) {
      for (const one of stored) {
        if (one.isDeleting) continue;
        for (let why = await readOne(c, one, node); why !== undefined; why = await readOne(c, one, node)) {
          assert(c.nowMs - beganMs < TIDY_WITHIN_MS, "every content can be read soon after the faults", {
            node,
            one,
            why,
          });
          await c.sleep(200);
        }
      }
    }
    const checkNames = async (): Promise<string | undefined> => (await names.check(c)) ?? (await claims?.check(c));
    for (let why = await checkNames(); why !== undefined; why = await checkNames()) {
      assert(c.nowMs - beganMs < TIDY_WITHIN_MS, "every name can be read soon after the faults", { why });
      await c.sleep(200);
    }
    tally.names = names.answered;
    tally.appended = names.appended;
    tally.renamed = names.renamed;
    if (options.move?.isWatched === true && snapshots.length > 0) {
      // Dropping a snapshot releases the blobs of deleted files, so the move must end first.
      await untilTidy(c, beganMs);
      move?.end();
    }
    for (const one of snapshots) {
      for (let isDone = false; !isDone;) {
        const why = await checkSnapshot(c, one);
        isDone = why === undefined && (await dropSnapshot(c, one.name));
        assert(isDone || c.nowMs - beganMs < TIDY_WITHIN_MS, "every snapshot can be read soon after the faults", {
          why,
        });
        if (!isDone) await c.sleep(200);
      }
    }
    await untilTidy(c, beganMs);
  };
  const untilTidy = async (c: Client, beganMs: number): Promise<void> => {
    for (;;) {
      const why = (await move?.unfinished(c)) ?? (await untidy(c)) ?? (await wrongCopy(c));
      if (why === undefined) break;
      // A copy that a substitute took for a slow or full owner stays until the next audit, which may be the daily one.
      if (move === undefined && /, which [\d,]+ should have$/.test(why))
        await c.call(c.anyNode(), async ({ files }) => files.contents.requestAudit());
      assert(c.nowMs - beganMs < TIDY_WITHIN_MS, "copies are complete and without garbage soon after the faults", {
        why,
      });
      await c.sleep(500);
    }
  };
  return {
    tally,
    seed,
    nodes,
    durationMs,
    clients,
    client,
    host: nodeSimHost,
    kernels: { ...simKernels, crc32: (bytes, start) => crc32(bytes, start) },
    factory: {
      start: async (ports, number) => {
        const node = await startNode(ports, number, nodes, options);
        move?.started(number, node);
        return node;
      },
    },
    isReady: (running) => running.some(({ node }) => node.group.isReadyLeader),
    currentVoters: () => anyThree(nodes),
    faults: options.faults ?? "none",
    healWithinMs: 40_000,
  };
}

/** Tablets and blobs have three copies, on any three nodes. So also of five nodes only one may lose its disk. */
function anyThree(nodes: number): readonly (readonly number[])[] {
  const behind = (node: number): readonly number[] => Array.from({ length: nodes - node }, (_, i) => node + 1 + i);
  return behind(0).flatMap((a) => behind(a).flatMap((b) => behind(b).map((c) => [a, b, c])));
}

/** What one of the nodes still has to do for its copies. */
export async function untidy(client: Checker): Promise<string | undefined> {
  for (let node = 1; node <= client.nodes; node++) {
    const call = await client.call(node, (at) => at.files.state(), { timeoutMs: 20_000 });
    if (call.type !== "response") return `node ${node} does not answer`;
    const { auditedVersion, blobs, damaged, missing, lost, orphanBytes, surplus } = call.value;
    const left = { damaged, missing, lost, orphanBytes, surplus };
    const lacksAudit = auditedVersion === 0 && (blobs > 0 || (await mayHaveBlobs(client, node)));
    if (lacksAudit || Object.values(left).some((count) => count > 0)) {
      return `node ${node}, which has ${blobs} blobs and has audited version ${auditedVersion}: ${JSON.stringify(left)}`;
    }
  }
  return undefined;
}

/** No node audits before the first blob was to be written. In a few seeds only small files get through. */
async function mayHaveBlobs(client: Checker, node: number): Promise<boolean> {
  const call = await client.call(node, (at) => sessionCount(at.database), { timeoutMs: 20_000 });
  return call.type !== "response" || call.value > 0;
}

interface NamedBlob {
  readonly id: BlobId;
  readonly owners: readonly number[];
}

async function namedBlobs({ files, database }: FilesNode): Promise<readonly NamedBlob[]> {
  const named: NamedBlob[] = [];
  for await (const page of references(database, { laterIteration: queueMicrotask })) {
    for (const extent of page) {
      const { byteCount } = extent;
      const ranges = files.contents.locate({ type: "blobs", byteCount, extents: [extent] });
      let at = 0;
      for (const { id, from, to } of partsOf([extent], { from: 0, to: byteCount }, WHOLE_BLOBS)) {
        const range = ranges.find((one) => one.from <= at && at < one.to);
        assert(range !== undefined, "ranges cover the content", { ...id, at });
        named.push({ id, owners: range.nodes });
        at += to - from;
      }
    }
  }
  return named;
}

const blobsWithNames = async (node: FilesNode): Promise<readonly BlobId[]> =>
  (await namedBlobs(node)).map(({ id }) => id);

/** Compares the disks of all nodes with what the rows name, without asking those who should have seen to it. */
export async function wrongCopy(client: Checker): Promise<string | undefined> {
  const named = new Map<string, NamedBlob>();
  const look = async (node: FilesNode): Promise<undefined> => {
    for (const blob of await namedBlobs(node)) named.set(blobIdText(blob.id), blob);
  };
  const compare = async ({ node, files }: FilesNode): Promise<string | undefined> => {
    const self = node.group.nodeId;
    const store = await files.local.store();
    for (const { id, owners } of named.values()) {
      if (!owners.includes(self)) continue;
      if (store?.isIntact(id) !== true) return `node ${self} lacks blob ${blobIdText(id)}`;
      await files.local.read(id, 0, BLOB_BYTES);
    }
    for (let part = 0; store !== undefined && part < INDEX_PARTS; part++) {
      for (const { id } of store.blobsOf(part)) {
        const isExpected = named.get(blobIdText(id))?.owners.includes(self) === true;
        if (!isExpected) {
          const owners = named.get(blobIdText(id))?.owners.join() ?? "nobody";
          return `node ${self} has blob ${blobIdText(id)}, which ${owners} should have`;
        }
      }
    }
    return undefined;
  };
  for (let node = 0; node <= client.nodes; node++) {
    const call = await client.call(Math.max(node, 1), node === 0 ? look : compare, { timeoutMs: 20_000 });
    if (call.type !== "response") return `node ${node}: ${call.type === "error" ? String(call.error) : call.type}`;
    if (call.value !== undefined) return call.value;
  }
  return undefined;
}

const WHOLE_BLOBS = { partBytes: BLOB_BYTES, blobBytes: BLOB_BYTES };

function sizeOf({ random }: Client, bytesMax: number): number {
  return random.chance(0.6) ? random.below(30_000) : random.below(bytesMax);
}

// ── What a node does for a client ──

async function store({ objects }: FilesNode, { key, seed, bytes }: Stored): Promise<void> {
  const writer = objects.contents.write();
  let content: Content;
  try {
    for (let at = 0; at < bytes; at += 40_000) {
      await writer.write(bytesOf(seed, at, Math.min(at + 40_000, bytes)));
    }
    content = await writer.finish();
  } catch (error) {
    writer.abandon();
    throw error;
  }
  await objects.put({ bucket: BUCKET, key, content, etag: String(seed), headers: {}, metadata: {}, tags: {} });
}

async function keysIn({ objects }: FilesNode, folder: string): Promise<readonly string[]> {
  const keys: string[] = [];
  for (let continuation: string | undefined; ;) {
    const where = { prefix: folder, limit: 20, ...(continuation !== undefined && { continuation }) };
    const page = await objects.list({ bucket: BUCKET, ...where });
    keys.push(...page.objects.map(({ key }) => key.slice(folder.length)));
    if (page.next === undefined) return keys;
    continuation = page.next;
  }
}

/** Whether there is a moment during the call at which exactly these files can have been there. */
function hasMoment({ beganMs, endedMs }: Snapshot, keys: ReadonlySet<string>, files: readonly Stored[]): boolean {
  const moments = files.flatMap(({ made, deleted }) => [made.beganMs, made.endedMs, deleted.beganMs, deleted.endedMs]);
  return [beganMs, endedMs, ...moments]
    .filter((ms) => beganMs <= ms && ms <= endedMs)
    .some((ms) =>
      files.every(({ key, made, deleted }) =>
        keys.has(key) ? made.beganMs <= ms && ms <= deleted.endedMs : ms <= made.endedMs || deleted.beganMs <= ms,
      ),
    );
}

async function read({ objects }: FilesNode, { key, seed, bytes }: Stored): Promise<void> {
  const { content } = await objects.get({ bucket: BUCKET, key });
  let at = 0;
  for await (const part of objects.contents.read(content, 0, bytes)) {
    const wanted = bytesOf(seed, at, at + part.length);
    assert(Buffer.compare(part, wanted) === 0, "a reader gets what was written", { key, at });
    at += part.length;
  }
  assert(at === bytes, "a reader gets the whole content", { key, at, bytes });
}

const RISING = Uint8Array.from({ length: 512 }, (_, i) => i);

/** Bytes that say where they belong. */
function bytesOf(seed: number, from: number, to: number): Uint8Array {
  const bytes = new Uint8Array(to - from);
  for (let at = from; at < to;) {
    const count = Math.min(256 - (at & 255), to - at);
    const first = (seed * 31 + (at >>> 8) * 7 + at) & 255;
    bytes.set(RISING.subarray(first, first + count), at - from);
    at += count;
  }
  return bytes;
}

// ── Nodes ──

/**
 * What a cleared bucket still takes on a node. `pendingBytes` is the node's own count: the report of a crashed node
 * outlasts a run if the reader's wall clock is behind (pending-space/report-expires).
 */
export async function remains({ objects, files }: FilesNode, bucket: string): Promise<Record<string, number>> {
  const usage = await objects.usage(bucket);
  const { blobs } = await files.state();
  return { ...usage, pendingBytes: files.contents.pendingBytes(0).get(bucket) ?? 0, blobs };
}

export async function startNode(
  ports: Ports,
  id: number,
  nodes: number,
  { consensus }: FilesRunOptions,
  tuning: FilesTuning = { blobBytes: BLOB_BYTES, upkeep: { checkMs: 1_500, restShare: 1 } },
  masterKeys?: MasterKeys,
): Promise<FilesNode> {
  const address = (member: number): string => `node-${member}:7401`;
  const config = {
    ...nodeDefaults,
    id,
    name: `node-${id}`,
    peerListen: address(id),
    clientUrls: [],
    consensus,
    initialMembers: Array.from({ length: nodes }, (_, i) => ({
      id: i + 1,
      name: `node-${i + 1}`,
      address: address(i + 1),
      clientUrls: [],
    })),
    timings: { ...nodeDefaults.timings, electionMs: 500 },
    walSegmentBytes: 64 * 1024,
    limits: { ...defaultLimits, diskReserveBytes: 256 * 1024, dirtyBytesMax: 64 * 1024, logRetentionBytes: 32 * 1024 },
  };
  const node = await AlthingNode.open(ports, memoryEngineOpener(ports), config, { files: tuning, masterKeys });
  const { files, keyspace } = node;
  assert(files !== undefined && keyspace !== undefined, "a node with files");
  return {
    node,
    files,
    objects: files.objects,
    database: keyspace.database.withValues(jsonValues, "reserved"),
    admin: keyspace.admin,
    stopped: node.failed,
    close: () => node.close(),
  };
}
