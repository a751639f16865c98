/**
 * The erasure coding part of `npm run bench fs`: the space that 4+2 uses on six nodes, and reads with two of them down.
 */
import { statSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { API_PREFIX } from "../../src/database/remote/api-path.ts";
import type { FilesReport, UpkeepState } from "../../src/fs/upkeep/upkeep-nodes.ts";
import type { ReplicationReport } from "../../src/node/replication/replication-report.ts";
import { TIDY_MS } from "../../src/storage/blobs/blob-store.ts";
import { sleep, until } from "../../test/e2e/lib/until.ts";
import type { S3Generator } from "./s3-generator.ts";
import { type AlthingSystem, startAlthing } from "./s3-system.ts";
import { median } from "./stats.ts";

export interface ErasureOptions {
  readonly folder: string;
  readonly rounds: number;
  readonly objects: number;
  readonly objectBytes: number;
  readonly say: (line: string) => void;
}

export interface ErasureResult {
  readonly dataBytes: number;
  /** What the blob files of all nodes occupy, after the copies are deleted. */
  readonly diskBytes: number;
  /** From setting the policy until the last copy is deleted. */
  readonly encodingMs: number;
  /** Megabytes a second, one value for each round. */
  readonly replicated: readonly number[];
  readonly normal: readonly number[];
  readonly degraded: readonly number[];
}

const BUCKET = "coded";
const NODES = 6;
const layout = { dataShards: 4, parityShards: 2 };
const LIMIT_MS = 300_000;
/** Of the metadata. With three copies, two lost nodes could take a quorum with them. */
const FACTOR = 5;
/** The last compaction starts after a whole period without deletions. */
const COMPACTION_MS: number = 2 * TIDY_MS + 5_000;

export async function measureErasure(generator: S3Generator, options: ErasureOptions): Promise<ErasureResult> {
  const { folder, rounds, objects, objectBytes: bytes, say } = options;
  const dataBytes = objects * bytes;
  const system = await startAlthing(folder, { nodes: NODES });
  try {
    const target = { endpoints: system.endpoints.slice(0, 1), key: system.key, bucket: BUCKET };
    const transfer = async (method: "PUT" | "GET"): Promise<number> => {
      let ms = 0;
      for (let i = 0; i < objects; i++)
        ms += (await generator.run({ type: "large", method, ...target, name: `groß-${i}`, bytes, isDigested: false }))
          .ms;
      return dataBytes / 1e3 / ms;
    };
    const read = async (what: string): Promise<readonly number[]> => {
      await transfer("GET"); // a warm-up
      const rates: number[] = [];
      while (rates.length < rounds) rates.push(await transfer("GET"));
      say(`GET, ${what}: ${median(rates).toFixed(0)} MB/s`);
      return rates;
    };
    await system.call("files/create-bucket", { bucket: BUCKET });
    await transfer("PUT");
    const replicated = await read("three copies");

    const beganMs = performance.now();
    await system.call("files/erasure", { bucket: BUCKET, layout });
    await until("the end of the encoding", LIMIT_MS, () => isEncoded(system), 500);
    const encodingMs = performance.now() - beganMs;
    await system.call("settings/replication.factor/set", { value: String(FACTOR) });
    const diskBytes = await compactedBytes(system);
    await until("the copies of the metadata", LIMIT_MS, () => isReplicated(system), 500);
    say(
      `encoded in ${(encodingMs / 1_000).toFixed(0)} s; ${(diskBytes / dataBytes).toFixed(3)} times the data on disk`,
    );
    const normal = await read("4+2");

    for (const process of system.processes.slice(-layout.parityShards)) await process.kill();
    await system.call("files/usage", { path: BUCKET }); // waits for new leaders
    return { dataBytes, diskBytes, encodingMs, replicated, normal, degraded: await read("4+2, two nodes down") };
  } finally {
    await system.close();
  }
}

async function statesOf(system: AlthingSystem): Promise<readonly (UpkeepState | undefined)[]> {
  const { nodes } = (await system.call("files/health", {})) as FilesReport; // the node's response
  return nodes.map(({ state }) => state);
}

async function isEncoded(system: AlthingSystem): Promise<true | undefined> {
  const isDone = (state: UpkeepState | undefined): boolean => state !== undefined && state.blobs === state.shards;
  return (await statesOf(system)).every(isDone) || undefined;
}

/** Waits for the compaction that follows the deletion of the copies. */
async function compactedBytes(system: AlthingSystem): Promise<number> {
  const untilMs = performance.now() + COMPACTION_MS;
  const hasGarbage = (state: UpkeepState | undefined): boolean =>
    state === undefined || state.garbageBytes > state.bytes / 100;
  while (performance.now() < untilMs && (await statesOf(system)).some(hasGarbage)) await sleep(500);
  let bytes = 0;
  for (const { plan } of system.cluster.nodes) {
    const directory = join(plan.folder, "data", "blobs");
    for (const name of await readdir(directory, { recursive: true }))
      bytes += 512 * (statSync(join(directory, name), { throwIfNoEntry: false })?.blocks ?? 0);
  }
  return bytes;
}

async function isReplicated({ endpoints }: AlthingSystem): Promise<true | undefined> {
  const response = await fetch(`http://${endpoints[0]}${API_PREFIX}replication`);
  const { factor, tablets } = (await response.json()) as ReplicationReport; // the node's response
  return (response.ok && factor === FACTOR && tablets.underReplicated + tablets.moving === 0) || undefined;
}

/** A table in Markdown. */
export function renderErasure(result: ErasureResult): string {
  const { dataBytes, diskBytes, encodingMs } = result;
  const [replicated, normal, degraded] = [median(result.replicated), median(result.normal), median(result.degraded)];
  return [
    `| Erasure coding: ${dataBytes / 2 ** 20} MiB as 4+2 on six nodes | | Target |`,
    "|---|--:|--:|",
    `| disk space, as a multiple of the data | ${(diskBytes / dataBytes).toFixed(3)} | ≤ 1.55 |`,
    `| from setting the policy to the deletion of the last copy | ${(encodingMs / 1_000).toFixed(0)} s | |`,
    `| GET from three copies | ${replicated.toFixed(0)} MB/s | |`,
    `| GET from shards | ${normal.toFixed(0)} MB/s | |`,
    `| GET with two nodes down | ${degraded.toFixed(0)} MB/s | |`,
    `| degraded GET, as a fraction of a normal one | ${(degraded / normal).toFixed(2)} | ≥ 0.5 |`,
    "",
  ].join("\n");
}
