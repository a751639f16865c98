/**
 * The model of `fs/testing/inode-model.ts` on whole nodes that crash, lose power and lose their connections. A client
 * retries each request through any node, while compaction, garbage collection and audits run. Afterwards the tree is
 * that of the model, and when it is cleared no blob is left on any disk.
 */
import { crc32 } from "node:zlib";
import { expect } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { AlthingError, hasCode } from "../../src/base/errors.ts";
import { Prng } from "../../src/base/prng.ts";
import { errnoError } from "../../src/fs/inodes/inode-service.ts";
import type { ChangeGuard, InodeStore } from "../../src/fs/inodes/inode-store.ts";
import { InodeModel } from "../../src/fs/testing/inode-model.ts";
import { InodePaths } from "../../src/fs/testing/inode-paths.ts";
import { referenceCounts } from "../../src/fs/testing/reference-counts.ts";
import type { FilesTuning } from "../../src/node/files/node-files.ts";
import { drawFaults, type FaultKind } from "../../src/sim/faults/faults.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { simKernels } from "../../src/sim/sim-kernels.ts";
import { nodeSimHost } from "../../src/sim/testing/sim-host.ts";
import { type FilesNode, remains, startNode } from "./lib/files-scenario.ts";
import { testSeeds } from "./lib/seeds.ts";
import { runSeeded } from "./lib/stalls.ts";

const BUCKET = "bucket";
const NODES = 3;
const DURATION_MS = 10_000;
const BLOB_BYTES = 1_000;
const STEPS_MIN = 40;
const WITHIN_MS = 60_000;
const kinds: readonly FaultKind[] = ["crash", "pause", "partition", "reset-partition", "reset", "kill-at-write"];
const tuning: FilesTuning = {
  ...{ blobBytes: BLOB_BYTES, extentsMax: 3, stepRows: 2, joinMin: 3 },
  upkeep: { checkMs: 1_000, restShare: 1 },
};

type Client = SimClient<FilesNode>;

const SLOT = ["fs", "test-slot"];

/** One replay slot, without a session that could expire during the faults. */
const guardOf = (sequence: number): ChangeGuard => ({
  keys: () => [SLOT],
  async run<R>({ rows }: Parameters<ChangeGuard["run"]>[0], _: unknown, change: () => Promise<R>): Promise<R> {
    const stored = await rows.get(SLOT);
    const [last, earlier] = stored === undefined ? [0] : (JSON.parse(fromUtf8(stored)) as [number, R]);
    if (last > sequence) throw errnoError("EINVAL", "Cannot run the request: it was completed long ago");
    if (last === sequence) return earlier as R;
    const response = await change();
    rows.put(SLOT, utf8(JSON.stringify([sequence, response])));
    return response;
  },
});

const isFinal = (error: unknown): boolean => !(error instanceof AlthingError) || error.details["errno"] !== undefined;

/** Retries through any node until the request succeeds or fails with an errno. */
async function retried<R>(client: Client, request: (node: FilesNode) => Promise<R>): Promise<R> {
  for (const beganMs = client.nowMs; ; await client.sleep(50)) {
    const call = await client.call(client.anyNode(), request, { timeoutMs: 3_000 });
    if (call.type === "response") {
      client.progress();
      return call.value;
    }
    const error = call.type === "error" ? call.error : undefined;
    if (call.type === "error" && isFinal(error)) throw call.error;
    assert(client.nowMs - beganMs < WITHIN_MS, "a request succeeds soon after the faults", { error: String(error) });
  }
}

function inodesOf(client: Client): Pick<InodeStore, "call" | "write" | "read"> {
  let sequence = 0;
  const send = <R>(request: (store: InodeStore, guard: ChangeGuard) => Promise<R>): Promise<R> => {
    const guard = guardOf(++sequence);
    return retried(client, ({ files }) => request(files.inodes.store, guard));
  };
  return {
    call: (name, request) => send((store, guard) => store.call(name, request, { guard })),
    write: (request, bytes) => send((store, guard) => store.write(request, bytes, { guard })),
    async read(request) {
      const { parts, ...found } = await send(async (store) => {
        const { bytes, ...file } = await store.read(request);
        const all: Uint8Array[] = [];
        for await (const part of bytes) all.push(part.slice());
        return { ...file, parts: all };
      });
      async function* bytes(): AsyncGenerator<Uint8Array> {
        yield* parts;
      }
      return { ...found, bytes: bytes() };
    },
  };
}

async function leftOver(node: FilesNode): Promise<string | undefined> {
  const { problems, kinds: rows } = await referenceCounts(node.database, BLOB_BYTES);
  const left = await remains(node, BUCKET);
  const own = ["e", "i", "l", "n"].filter((kind) => rows.has(kind));
  const isClean = problems.length + own.length === 0 && Object.values(left).every((count) => count === 0);
  return isClean ? undefined : JSON.stringify({ problems, own, ...left });
}

testSeeds(
  "inodes behave like a plain tree under faults, and their space returns",
  { usual: 2, long: 100 },
  async (seed) => {
    const prng = new Prng(seed);
    const plan = { meanGapMs: 1_200, electionMs: 1_000, directories: [], nodes: NODES, durationMs: DURATION_MS, kinds };
    const faults = drawFaults(prng, { ...plan, rotPrefix: "blobs/", swarm: false });
    let writes = 0;
    const client = async (c: Client): Promise<void> => {
      await retried(c, ({ objects }) =>
        objects.createBucket(BUCKET, { owner: "" }).catch((error: unknown) => {
          if (!hasCode(error, "ALREADY_EXISTS")) throw error;
        }),
      );
      const paths = new InodePaths(inodesOf(c), BUCKET);
      const model = new InodeModel({ paths, bucket: BUCKET, isVersioned: false, writeBytes: 500 }, prng);
      for (let step = 0; !c.stopping || step < STEPS_MIN; step++) {
        await model.step();
        await c.sleep(1 + c.random.below(100));
      }
      await c.sleep(10_000); // compaction
      await model.compare();
      await model.clear();
      for (let node = 1, beganMs = c.nowMs; node <= NODES; await c.sleep(500)) {
        const call = await c.call(node, leftOver, { timeoutMs: 20_000 });
        if (call.type === "response" && call.value === undefined) node++;
        assert(c.nowMs - beganMs < WITHIN_MS, "space is freed soon after the faults", { node, call });
      }
      writes = model.counts.get("write") ?? 0;
    };
    await runSeeded<FilesNode>({
      ...{ seed, nodes: NODES, durationMs: DURATION_MS, clients: 1, client, faults, host: nodeSimHost },
      kernels: { ...simKernels, crc32: (bytes, start) => crc32(bytes, start) },
      factory: { start: (ports, id) => startNode(ports, id, NODES, { consensus: "raft" }, tuning) },
      isReady: (running) => running.some(({ node }) => node.group.isReadyLeader),
      healWithinMs: 120_000,
      clientsEndWithinMs: 300_000,
    });
    return writes;
  },
  (counts) => expect(Math.min(...counts.slice(0, 2))).toBeGreaterThan(3),
);
