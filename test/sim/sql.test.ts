/**
 * SQL on whole nodes under faults: crashes, partitions, pauses, clocks that jump, and tablets that split and move. Each
 * load says what must hold.
 * To run more seeds, or one again: `ALTHING_SQL_SEED=300 ALTHING_SQL_SEEDS=200 npx vitest run test/sim/sql.test.ts`.
 */

import { beforeAll, expect, test, vi } from "vitest";
import { storeWorks } from "../../src/coordination/reader/reader-works.ts";
import type { Ports } from "../../src/ports/ports.ts";
import { defaultLink } from "../../src/sim/network/topology.ts";
import { withReaders } from "../../src/sim/sim-reader.ts";
import { simTimeZones } from "../../src/sim/sim-time-zones.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { isLong } from "../../src/sim/testing/engines.ts";
import type { QueryThreadOptions } from "../../src/sql/contract/query-threads.ts";
import { LogReader } from "../../src/sql/dml/change-log.ts";
import { openRowProgram } from "../../src/sql/query/programs/row-program.ts";
import { defaultBatchSizes } from "../../src/sql/storage/batch-sizes.ts";
import { ScanPrefetcher } from "../../src/sql/storage/scan-prefetcher.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import { localThreads } from "../../src/sql/threads/testing/local-threads.ts";
import { ThreadRun } from "../../src/sql/threads/thread-run.ts";
import type { EngineOpener } from "../../src/storage/engine/engine.ts";
import { memoryEngineOpener } from "../../src/storage/engine/memory-engine.ts";
import { rowProgramWorks } from "../../src/txn/tablet/row-programs.ts";
import { advisoryLoad } from "./lib/advisory-load.ts";
import { deposedLeader, writesWithoutBlocks } from "./lib/deposed-leader.ts";
import { type KeyspaceRunOptions, keyspaceScenario, shapeOf, type Tally } from "./lib/keyspace-scenario.ts";
import { rewriteLoad } from "./lib/rewrite-load.ts";
import { scanLoad } from "./lib/scan-load.ts";
import { sqlLoad } from "./lib/sql-load.ts";

const firstSeed = Number(process.env["ALTHING_SQL_SEED"] ?? 1);
const seeds = Number(
  process.env["ALTHING_SQL_SEEDS"] ?? (process.env["ALTHING_SQL_SEED"] !== undefined ? 1 : isLong ? 60 : 2),
);
const DURATION_MS = 3_000;
/** More than the clients can spend on making the table. */
const COMMITS_MIN = 10;
/**
 * Seeds in which no step committed that had begun during the faults. Some have no majority from the start to the end.
 */
const idleSeeds: number[] = [];

/** Scans go through programs in reader threads, which are late, and sometimes lost. */
const engines = (ports: Ports): EngineOpener =>
  withReaders(memoryEngineOpener(ports), { ...storeWorks, ...rowProgramWorks(openRowProgram) }, ports);

beforeAll(loadParser); // the only thing that takes real time

const allSeeds = Array.from({ length: seeds }, (_, i) => firstSeed + i);

/** Half of the seeds use catalog leases from the first statement on. */
const leasesOf = (seed: number): KeyspaceRunOptions["catalogLeases"] =>
  seed % 4 < 2 ? { checksMin: 1, pauseMs: 0, leaseMs: 1_500 } : {};

async function run(seed: number, options: KeyspaceRunOptions): Promise<Tally> {
  const scenario = keyspaceScenario(seed, { catalogLeases: leasesOf(seed), ...options, engines });
  try {
    await runSimulation(scenario);
  } catch (cause) {
    const what = cause instanceof Error ? cause.message : String(cause);
    const replay = `ALTHING_SQL_SEED=${seed} npx vitest run test/sim/sql.test.ts`;
    throw new Error(`${what.replace(/Replay it with: .*/, "")}\nReplay it with: ${replay}`);
  }
  return scenario.tally;
}

test.each(allSeeds)("lists that grow through SQL, seed %i", async (seed) => {
  const { level = "serializable", ...shape } = shapeOf(seed);
  const load = sqlLoad({ seed, level, repeatChance: 0.3 });
  const options = { level, durationMs: DURATION_MS, commitsMin: COMMITS_MIN, readsNow: seed % 3 === 0 };
  const { committed, committedLate } = await run(seed, { ...shape, ...options, loads: [load], clients: 4 });
  expect(committed).toBeGreaterThanOrEqual(COMMITS_MIN);
  if (committed === committedLate) idleSeeds.push(seed);
});

test("lists grow during the faults in nine of ten seeds", () => {
  const idleMax = firstSeed === 1 ? seeds / 10 : Math.ceil(seeds / 10);
  expect(idleSeeds.length, `not in ${idleSeeds.join(", ")}`).toBeLessThanOrEqual(idleMax);
});

test.each(["raft", "paxos"] as const)(
  "no client sees or commits the rows of a deposed leader, %s",
  async (consensus) => {
    for (const seed of allSeeds.slice(0, 20)) await run(seed, deposedLeader(consensus));
  },
);

test.each(["raft", "paxos"] as const)("no statement without BEGIN fails when leaders change, %s", async (consensus) => {
  for (const seed of allSeeds.slice(0, Math.ceil(seeds / 2))) await run(seed, writesWithoutBlocks(consensus));
});

/** One node after the other, for so long that its holders lose their locks. */
const longPauses = [0, 1, 2, 3, 4, 5].map(
  (i) => ({ type: "pause", atMs: 3_000 + 11_000 * i, node: 1 + (i % 3), forMs: 9_000 }) as const,
);

test.each(allSeeds)("turns under an advisory lock, seed %i", async (seed) => {
  // With the short history of other runs, a transaction is too old to commit after a pause.
  const silence = seed % 2 === 0 ? { faults: longPauses, tuning: {}, durationMs: 70_000 } : {};
  const shape = { ...shapeOf(seed), durationMs: 4 * DURATION_MS, ...silence };
  const { committed } = await run(seed, { ...shape, loads: [advisoryLoad()], clients: 6 });
  expect(committed).toBeGreaterThan(0);
});

test("scans that read ahead, in pages of one to three rows", async () => {
  const taken = vi.spyOn(ScanPrefetcher.prototype, "take");
  for (const seed of allSeeds) {
    const shape = shapeOf(seed);
    const tuning = { ...shape.tuning, pageRowsMax: 1 + (seed % 3) };
    await run(seed, { ...shape, tuning, durationMs: 2 * DURATION_MS, loads: [scanLoad()], clients: 3 });
  }
  const pages = taken.mock.settledResults.filter(({ type, value }) => type === "fulfilled" && value !== undefined);
  taken.mockRestore();
  if (firstSeed === 1) expect(pages.length).toBeGreaterThan(0);
});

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

test("scans in query threads", async () => {
  const ended = vi.spyOn(ThreadRun.prototype, "onExit");
  for (const seed of allSeeds) {
    const shape = shapeOf(seed);
    const tuning = { ...shape.tuning, pageRowsMax: 1 + (seed % 3) };
    await run(seed, { ...shape, tuning, queryThreads, durationMs: 2 * DURATION_MS, loads: [scanLoad()], clients: 3 });
  }
  const outOfMemory = ended.mock.calls.filter(([, isOutOfMemory]) => isOutOfMemory);
  ended.mockRestore();
  if (firstSeed === 1) expect(outOfMemory.length).toBeGreaterThan(0);
});

test.each([
  ["in batches of one row", {}],
  ["and values in chunks of a few bytes", { batchSizes: { ...defaultBatchSizes, rowBytes: 20, chunkBytes: 6 } }],
])("rewrites with concurrent writers, %s", async (_, sizes) => {
  const rounds = vi.spyOn(LogReader.prototype, "take");
  let definitions = 0;
  for (const seed of allSeeds) {
    const { tuning, ...shape } = shapeOf(seed);
    const load = rewriteLoad();
    // In such small batches a rewrite would outlast the short history of other runs, and on a slow link its client.
    const options = { tuning: { ...tuning, controller: {} }, durationMs: 2 * DURATION_MS, commitsMin: 4 * COMMITS_MIN };
    await run(seed, { ...shape, ...options, ...sizes, network: { link: defaultLink }, loads: [load], clients: 4 });
    definitions += load.tally.definitions;
  }
  const caughtUp = rounds.mock.results.filter((result) => result.type === "return" && result.value.count > 1);
  rounds.mockRestore();
  if (firstSeed === 1) expect(Math.min(definitions, caughtUp.length)).toBeGreaterThan(0);
});
