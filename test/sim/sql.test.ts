/**
 * SQL on whole nodes under faults: crashes, partitions, pauses, clocks that jump, and tablets that split and move. Each
 * load says what must hold.
 */

import { beforeAll, expect, vi } from "vitest";
import { storeWorks } from "../../src/coordination/reader/reader-works.ts";
import type { Ports } from "../../src/ports/ports.ts";
import { defaultLink } from "../../src/sim/network/topology.ts";
import { type SimReaderOptions, withReaders } from "../../src/sim/sim-reader.ts";
import { simTimeZones } from "../../src/sim/sim-time-zones.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import type { QueryThreadOptions } from "../../src/sql/contract/query-threads.ts";
import { LogReader } from "../../src/sql/dml/rewrite-log.ts";
import { openRowProgram } from "../../src/sql/query/programs/row-program.ts";
import { defaultBatchSizes } from "../../src/sql/storage/batch-sizes.ts";
import { ScanPrefetcher } from "../../src/sql/storage/scan-prefetcher.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import { localThreads } from "../../src/sql/threads/testing/local-threads.ts";
import { ThreadQuery } from "../../src/sql/threads/thread-query.ts";
import type { EngineOpener } from "../../src/storage/engine/engine.ts";
import { memoryEngineOpener } from "../../src/storage/engine/memory-engine.ts";
import { rowProgramWorks } from "../../src/txn/tablet/row-programs.ts";
import { advisoryLoad } from "./lib/advisory-load.ts";
import { deposedLeader, writesWithoutBlocks } from "./lib/deposed-leader.ts";
import { type KeyspaceRunOptions, keyspaceScenario, shapeOf, type Tally } from "./lib/keyspace-scenario.ts";
import { rewriteLoad } from "./lib/rewrite-load.ts";
import { scanLoad } from "./lib/scan-load.ts";
import { testSeeds } from "./lib/seeds.ts";
import { sqlLoad } from "./lib/sql-load.ts";
import { isFaultFree, runSeeded, STALL_MS } from "./lib/stalls.ts";

const DURATION_MS = 3_000;
/** More than the clients can spend on making the table. */
const COMMITS_MIN = 10;
const seeds = { usual: 2, long: 60 };

/** Scans go through programs in reader threads, which are late, and sometimes lost. */
const engines = (ports: Ports, options?: SimReaderOptions): EngineOpener =>
  withReaders(memoryEngineOpener(ports), { ...storeWorks, ...rowProgramWorks(openRowProgram) }, ports, options);

beforeAll(loadParser); // the only thing that takes real time

/** Half of the seeds use catalog leases from the first statement on. */
const leasesOf = (seed: number): KeyspaceRunOptions["catalogLeases"] =>
  seed % 4 < 2 ? { checksMin: 1, pauseMs: 0, leaseMs: 1_500 } : {};

const scenarioOf = (seed: number, options: KeyspaceRunOptions, readers?: SimReaderOptions) =>
  keyspaceScenario(seed, { catalogLeases: leasesOf(seed), ...options, engines: (ports) => engines(ports, readers) });

/** By default a call may take longer than elsewhere, because DDL waits for catalog leases and for other DDL. */
async function run(seed: number, options: KeyspaceRunOptions, stallMs = 2 * STALL_MS): Promise<Tally> {
  const scenario = scenarioOf(seed, options, isFaultFree(seed) ? { lostOneIn: 0 } : {});
  await runSeeded(scenario, stallMs);
  return scenario.tally;
}

testSeeds(
  "lists that grow through SQL",
  seeds,
  async (seed) => {
    const { level = "serializable", ...shape } = shapeOf(seed);
    const load = sqlLoad({ seed, level, repeatChance: 0.3 });
    const options = { level, durationMs: DURATION_MS, commitsMin: COMMITS_MIN, readsNow: seed % 3 === 0 };
    const { committed, committedLate } = await run(seed, { ...shape, ...options, loads: [load], clients: 4 });
    expect(committed).toBeGreaterThanOrEqual(COMMITS_MIN);
    return committed === committedLate ? [seed] : [];
  },
  (results) => {
    // In some seeds no step commits that began during the faults, because there is no majority from the start to the end.
    const idle = results.flat();
    expect(idle.length, `no growth in seeds ${idle.join(", ")}`).toBeLessThanOrEqual(results.length / 10);
  },
);

for (const consensus of ["raft", "paxos"] as const) {
  testSeeds(`no client sees or commits the rows of a deposed leader, ${consensus}`, { usual: 2, long: 20 }, (seed) =>
    runSimulation(scenarioOf(seed, deposedLeader(seed, consensus))),
  );
  testSeeds(`no statement without BEGIN fails when leaders change, ${consensus}`, { usual: 1, long: 30 }, (seed) =>
    runSimulation(scenarioOf(seed, writesWithoutBlocks(consensus))),
  );
}

const inSomeSeed = (counts: readonly number[]): void => expect(Math.max(...counts)).toBeGreaterThan(0);

/** One node after the other, for so long that its holders lose their locks. */
const longPauses = [0, 1, 2, 3, 4, 5].map(
  (i) => ({ type: "pause", atMs: 3_000 + 11_000 * i, node: 1 + (i % 3), forMs: 9_000 }) as const,
);

testSeeds(
  "turns under an advisory lock",
  seeds,
  async (seed) => {
    // With the short history of other runs, a transaction is too old to commit after a pause.
    const silence = seed % 2 === 0 ? { faults: longPauses, tuning: {}, durationMs: 70_000 } : {};
    const shape = { ...shapeOf(seed), durationMs: 4 * DURATION_MS, ...silence };
    const allTurnsMs = 6 * 1_500;
    const { committed } = await run(seed, { ...shape, loads: [advisoryLoad()], clients: 6 }, allTurnsMs + STALL_MS);
    return committed;
  },
  (counts) => expect(Math.min(...counts)).toBeGreaterThan(0),
);

testSeeds(
  "scans that read ahead, in pages of one to three rows",
  seeds,
  async (seed) => {
    using taken = vi.spyOn(ScanPrefetcher.prototype, "take");
    const shape = shapeOf(seed);
    const tuning = { ...shape.tuning, pageRowsMax: 1 + (seed % 3) };
    await run(seed, { ...shape, tuning, durationMs: 2 * DURATION_MS, loads: [scanLoad()], clients: 3 });
    const pages = taken.mock.settledResults.filter(({ type, value }) => type === "fulfilled" && value !== undefined);
    return pages.length;
  },
  inSomeSeed,
);

/** Every query runs in a thread, whose messages are late. One message in 200 exhausts the thread's memory. */
function queryThreads({ clock, random, kernels }: Ports): QueryThreadOptions {
  const queue: (() => void)[] = [];
  const later = (callback: () => void): void => {
    queue.push(callback);
    clock.timer(random.unit() * 3, () => queue.shift()?.());
  };
  const fault = () => (random.below(50) === 0 ? "out-of-memory" : undefined);
  const start = localThreads({ clock, random, kernels, timeZones: simTimeZones, later, fault });
  return { start, threadsMax: 2, heavySlices: 0, chunkBytes: 1 + random.below(60) };
}

testSeeds(
  "scans in query threads",
  seeds,
  async (seed) => {
    using ended = vi.spyOn(ThreadQuery.prototype, "onExit");
    const shape = shapeOf(seed);
    const tuning = { ...shape.tuning, pageRowsMax: 1 + (seed % 3) };
    await run(seed, { ...shape, tuning, queryThreads, durationMs: 2 * DURATION_MS, loads: [scanLoad()], clients: 3 });
    const outOfMemory = ended.mock.calls.filter(([, isOutOfMemory]) => isOutOfMemory);
    return outOfMemory.length;
  },
  inSomeSeed,
);

for (const [how, usual, sizes] of [
  ["in batches of one row", 1, {}],
  ["and values in chunks of a few bytes", 2, { batchSizes: { ...defaultBatchSizes, rowBytes: 20, chunkBytes: 6 } }],
] as const) {
  testSeeds(
    `rewrites with concurrent writers, ${how}`,
    { usual: [usual], long: seeds.long, further: 2 },
    async (seed) => {
      using rounds = vi.spyOn(LogReader.prototype, "take");
      const { tuning, ...shape } = shapeOf(seed);
      const load = rewriteLoad();
      // In such small batches a rewrite would outlast the short history of other runs, and on a slow link its client.
      const options = {
        tuning: { ...tuning, controller: {} },
        durationMs: 2 * DURATION_MS,
        commitsMin: 4 * COMMITS_MIN,
      };
      await run(seed, { ...shape, ...options, ...sizes, network: { link: defaultLink }, loads: [load], clients: 4 });
      const caughtUp = rounds.mock.results.filter((result) => result.type === "return" && result.value.count > 1);
      return { definitions: load.tally.definitions, rounds: caughtUp.length };
    },
    (runs) => {
      inSomeSeed(runs.map(({ definitions }) => definitions));
      inSomeSeed(runs.map(({ rounds }) => rounds));
    },
  );
}
