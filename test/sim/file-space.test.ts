/**
 * Disk space on whole nodes. Clients send every kind of request that stores, shares or drops blobs, while nodes crash,
 * lose power and lose their connections. Audits run all the time. Shortly after the faults, without any session
 * expiring, every node has exactly the blobs that rows name, and its segments hold little else. The same holds after
 * everything is deleted.
 */
import { crc32 } from "node:zlib";
import { expect } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { hasCode } from "../../src/base/errors.ts";
import { Prng } from "../../src/base/prng.ts";
import type { Content } from "../../src/fs/contents/content-store.ts";
import type { BucketSettings, ObjectStore } from "../../src/fs/objects/object-store.ts";
import { RandomRequests } from "../../src/fs/testing/random-requests.ts";
import { referenceCounts } from "../../src/fs/testing/reference-counts.ts";
import type { FilesTuning } from "../../src/node/files/node-files.ts";
import { drawFaults, type FaultKind } from "../../src/sim/faults/faults.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { simKernels } from "../../src/sim/sim-kernels.ts";
import { nodeSimHost } from "../../src/sim/testing/sim-host.ts";
import { INDEX_PARTS } from "../../src/storage/blobs/blob-index.ts";
import { type FilesNode, remains, startNode } from "./lib/files-scenario.ts";
import { testSeeds } from "./lib/seeds.ts";
import { runSeeded } from "./lib/stalls.ts";

const BUCKET = "bucket";
const NODES = 3;
const CLIENTS = 3;
const DURATION_MS = 3_000;
const BLOB_BYTES = 6_000;
const COPY_BYTES = 8_000;
/** Thirty rounds of upkeep. Sessions last a day. */
const WITHIN_MS = 30_000;
/** Each client sends at least this many requests, so all of them may follow the faults. */
const REQUESTS_MIN = 15;
/**
 * The budget for an average request, which is up to 17 calls that conflict with those of other clients. On
 * the slowest network (a round trip of 50 ms, and retransmissions) the average is 3 s.
 */
const REQUEST_MS = 6_000;
/** The requests, and the two waits for free space: before and after everything is deleted. */
const END_WITHIN_MS = REQUESTS_MIN * REQUEST_MS + 2 * WITHIN_MS;
const kinds: readonly FaultKind[] = ["crash", "pause", "partition", "reset-partition", "reset", "kill-at-write"];
const settings: readonly Partial<BucketSettings>[] = [{}, { versioning: "enabled" }, { trashDays: 1 }];
const tuning: FilesTuning = {
  ...{ blobBytes: BLOB_BYTES, partBytesMin: 1, extentsMax: 3, rowExtents: 2, stepRows: 2, joinMin: 3 },
  store: { segmentBytes: 200_000, copyBytes: COPY_BYTES, tidyMs: 500 },
  upkeep: { checkMs: 1_000, restShare: 1 },
};

/** Some writes are abandoned halfway, as when a client disconnects. */
async function write({ contents }: ObjectStore, inline: boolean, prng: Prng): Promise<Content> {
  for (;;) {
    const writer = contents.write({ inline });
    await writer.write(new Uint8Array(1 + prng.below(3 * BLOB_BYTES)));
    if (prng.below(8) > 0) return await writer.finish();
    writer.abandon();
  }
}

/** What is wrong with the disk of a node. With three nodes each one has every blob. */
async function excess({ database, files }: FilesNode): Promise<string | undefined> {
  const { named, problems } = await referenceCounts(database, BLOB_BYTES);
  if (problems.length > 0) return problems.join("; ");
  const store = await files.local.store();
  const stored = Array.from({ length: INDEX_PARTS }, (_, part) => store?.blobsOf(part) ?? [])
    .flat()
    .map(({ id }) => `${id.session}/${id.counter}`);
  const unnamed = stored.filter((name) => !named.has(name));
  if (unnamed.length > 0) return `unnamed blobs: ${unnamed.join()}`;
  if (stored.length < named.size) return `${named.size - stored.length} blobs are missing`;
  const { bytes, orphanBytes, garbageBytes } = await files.state();
  const isSmall = orphanBytes === 0 && garbageBytes <= 0.25 * bytes + 2 * COPY_BYTES;
  return isSmall ? undefined : JSON.stringify({ bytes, orphanBytes, garbageBytes });
}

/** Repeats a call until it succeeds and reports no problem. */
async function until(
  client: SimClient<FilesNode>,
  node: number,
  attempt: (node: FilesNode) => Promise<string | undefined | void>,
): Promise<void> {
  for (const beganMs = client.nowMs; ; await client.sleep(500)) {
    const call = await client.call(node, attempt, { timeoutMs: 20_000 });
    if (call.type === "response" && call.value === undefined) return client.progress();
    const why = call.type === "response" ? call.value : call.type === "error" ? String(call.error) : call.type;
    assert(client.nowMs - beganMs < WITHIN_MS, "space is freed soon after the faults", { node, why });
  }
}

testSeeds(
  "disk use returns to the live bytes",
  { usual: 4, long: 200 },
  async (seed) => {
    const prng = new Prng(seed);
    const plan = { meanGapMs: 600, electionMs: 1_000, directories: [], nodes: NODES, durationMs: DURATION_MS, kinds };
    const faults = drawFaults(prng, { ...plan, rotPrefix: "blobs/", swarm: false });
    const requests = new RandomRequests({
      bucket: BUCKET,
      below: (bound) => prng.below(bound),
      write: (store, inline) => write(store, inline, prng),
    });
    let working = CLIENTS;
    const client = async (c: SimClient<FilesNode>): Promise<void> => {
      await until(c, c.number, async ({ objects }) => {
        await objects.createBucket(BUCKET, { owner: "" }).catch((error: unknown) => {
          if (!hasCode(error, "ALREADY_EXISTS")) throw error;
        });
        await objects.changeBucket(BUCKET, (old) => ({ ...old, ...settings[seed % settings.length] }));
      });
      for (let count = 0; !c.stopping || count < REQUESTS_MIN; count++) {
        const isHealed = c.stopping;
        const call = await c.call(c.anyNode(), ({ objects }) => requests.send(objects), { timeoutMs: WITHIN_MS });
        if (call.type === "error") throw call.error;
        assert(!isHealed || call.type === "response", "no request hangs after the faults", { call });
        if (call.type === "response") c.progress();
        await c.sleep(1 + c.random.below(150));
      }
      working--;
      if (c.number !== 1) return;
      while (working > 0) await c.sleep(100);
      for (let node = 1; node <= NODES; node++) await until(c, node, excess);
      await until(c, 1, ({ objects }) => requests.removeAll(objects));
      for (let node = 1; node <= NODES; node++) await until(c, node, excess);
      for (let node = 1; node <= NODES; node++) {
        await until(c, node, async (at) => {
          const left = await remains(at, BUCKET);
          return Object.values(left).every((count) => count === 0) ? undefined : JSON.stringify(left);
        });
      }
    };
    await runSeeded<FilesNode>({
      ...{ seed, nodes: NODES, durationMs: DURATION_MS, clients: CLIENTS, client, faults, host: nodeSimHost },
      kernels: { ...simKernels, crc32: (bytes, start) => crc32(bytes, start) },
      factory: { start: (ports, id) => startNode(ports, id, NODES, { consensus: "raft" }, tuning) },
      isReady: (running) => running.some(({ node }) => node.group.isReadyLeader),
      healWithinMs: 120_000,
      clientsEndWithinMs: END_WITHIN_MS,
    });
    return requests.succeeded.size;
  },
  (counts) => expect(Math.min(...counts)).toBeGreaterThan(5),
);
