/**
 * Whether a node should merge what its maps have emitted before reduces fetch it (design/jobs.md#the-shuffle). The
 * input of one reduce lies on a real node, and is fetched through another one and merged: once as the maps have left
 * it, and once merged into a run for each of three nodes before.
 */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import sortJob from "../../examples/sort-records.ts";
import { Prng } from "../../src/base/prng.ts";
import { DiskRunStore } from "../../src/jobs/disk-run-store.ts";
import { ShuffleFetcher } from "../../src/jobs/shuffle-fetcher.ts";
import { gatherRuns, type RunStorage, storeRuns } from "../../src/jobs/stored-runs.ts";
import { TaskDisk } from "../../src/jobs/task-disk.ts";
import { defaultEngineOptions, writeCombined } from "../../src/mapreduce/engine/map-output.ts";
import { Merge } from "../../src/mapreduce/engine/merge.ts";
import { openMerge } from "../../src/mapreduce/engine/reduce-task.ts";
import { type EngineHost, type Run, RunCursor, RunWriter } from "../../src/mapreduce/engine/run-file.ts";
import type { StoredRuns } from "../../src/mapreduce/engine/run-index.ts";
import { shufflePlan } from "../../src/mapreduce/engine/shuffle-plan.ts";
import type { AnyJob } from "../../src/mapreduce/job.ts";
import { RUNS_DIRECTORY } from "../../src/node/jobs/job-directories.ts";
import { althingSpec } from "../../test/e2e/lib/althing-spec.ts";
import { Cluster } from "../../test/e2e/lib/cluster.ts";
import { freePorts } from "../../test/e2e/lib/free-ports.ts";
import { type Cost, treeCpuMs } from "./process-cost.ts";

/**
 * Each leaves one run here. The first number warms up. A sort of 1 GB has 24 runs, and one of 20 GB has 450. No job has
 * more than 2,000 maps.
 */
const MAPS = [100, 24, 450, 2_000];
const NODES = 3;
const RECORD_BYTES = 100;
const plan = shufflePlan(sortJob as unknown as AnyJob);

export async function measureShuffle(
  { folder, megabytes, seed }: { readonly folder: string; readonly megabytes: number; readonly seed: number },
  note: (what: string, who: string, cost: Cost) => void,
): Promise<void> {
  const spec = althingSpec({ preferBuilt: true, flags: ["--job-slots", "0"] }); // a worker would remove runs without a job
  const cluster = await Cluster.start(spec, { ports: await freePorts(4), folder: join(folder, "nodes") });
  try {
    for (const [round, maps] of MAPS.entries()) {
      const shuffle = new Shuffle(cluster, join(folder, "shuffle"));
      const count = Math.ceil((megabytes * 1e6) / RECORD_BYTES / maps);
      const random = new Prng(seed);
      const stored = Array.from({ length: maps }, (_, i) => shuffle.map(`map-${i}`, count, random));
      const asLeft = await timed(() => shuffle.reduce(stored, maps * count));
      const merged = await timed(() => shuffle.reduce(shuffle.mergeOnNodes(), maps * count));
      shuffle.remove();
      if (round === 0) continue;
      note(`shuffle of ${maps} maps`, "Althing", asLeft);
      note(`shuffle of ${maps} maps`, "merged on the nodes first", merged);
    }
  } finally {
    await cluster.close();
  }
}

/** With the nodes, which keep running. */
async function timed(action: () => Promise<void>): Promise<Cost> {
  const [cpuMs, startedMs] = [treeCpuMs(process.pid), performance.now()];
  await action();
  return { seconds: (performance.now() - startedMs) / 1_000, cpuSeconds: (treeCpuMs(process.pid) - cpuMs) / 1_000 };
}

class Shuffle {
  readonly #folder: string;
  /** Of the node that has the runs. */
  readonly #runStorage: RunStorage;
  readonly #disk: TaskDisk;
  readonly #store: DiskRunStore;
  readonly #host: EngineHost;
  readonly #runs: Run[] = [];

  constructor(cluster: Cluster, folder: string) {
    const runs = join(cluster.node(2).plan.folder, "data", RUNS_DIRECTORY, "bench");
    this.#folder = folder;
    this.#runStorage = {
      job: "bench",
      node: "2",
      directory: runs,
      url: `http://${cluster.node(1).endpoint}`,
      reserveBytes: 0,
    };
    this.#disk = new TaskDisk(folder, 0);
    this.#store = new DiskRunStore(folder, this.#disk);
    this.#host = { runs: this.#store, crc32: (bytes, seed) => crc32(bytes, seed) };
  }

  map(attempt: string, count: number, random: Prng): StoredRuns {
    const writer = new RunWriter(this.#host, `${attempt}/run-0`);
    const record = Buffer.alloc(RECORD_BYTES);
    for (const key of Uint32Array.from({ length: count }, () => random.u32()).sort()) {
      record.writeUInt32BE(key);
      writer.add(0, record, 0, 10, RECORD_BYTES);
    }
    const run = writer.finish();
    this.#runs.push({ ...run, file: join(this.#runStorage.directory, run.name) });
    return this.#keep(attempt, run);
  }

  /** In one pass, however many runs a node has: the best case. */
  mergeOnNodes(): readonly StoredRuns[] {
    return Array.from({ length: NODES }, (_, node) => {
      const writer = new RunWriter(this.#host, `node-${node}/run-0`);
      const own = this.#runs.filter((__, i) => i % NODES === node);
      writeCombined(new Merge(own.map((run) => new RunCursor(this.#host, run))), plan, writer);
      return this.#keep(`node-${node}`, writer.finish());
    });
  }

  async reduce(stored: readonly StoredRuns[], expected: number): Promise<void> {
    const { url, job } = this.#runStorage;
    const fetcher = new ShuffleFetcher(url, job, () => undefined);
    const ports = { fetcher, disk: this.#disk, directory: this.#folder };
    const runs = await gatherRuns({ ...this.#runStorage, node: "1" }, ports, stored, 0);
    fetcher.close();
    const merge = openMerge(this.#host, plan, { runs, partition: 0 }, "reduce", defaultEngineOptions);
    let count = 0;
    while (merge.records.next()) count++;
    merge.close();
    for (const { file } of runs) this.#store.remove(file);
    if (count !== expected) throw new Error(`Cannot use the run: the reduce has ${count} of ${expected} records`);
  }

  remove(): void {
    this.#store.close();
    for (const folder of [this.#folder, this.#runStorage.directory]) rmSync(folder, { recursive: true });
  }

  #keep(attempt: string, run: Run): StoredRuns {
    return { attempt, node: "2", runs: storeRuns(this.#runStorage, attempt, [run], 1) };
  }
}
