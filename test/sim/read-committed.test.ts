/**
 * READ COMMITTED on whole nodes: no transaction fails without a fault (isolation/no-retry), and none commits after
 * losing a lock (held-locks/first-grant).
 */
import { beforeAll, describe, expect, test } from "vitest";
import { Prng } from "../../src/base/prng.ts";
import { drawNetwork } from "../../src/sim/faults/swarm.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import { type KeyspaceRunOptions, keyspaceScenario, shapeOf } from "./lib/keyspace-scenario.ts";
import { changeTablets, QUEUE_STALL_MS } from "./lib/planned-changes.ts";
import {
  type ReadCommittedTally,
  readCommittedLoad,
  type WorkloadName,
  workloadNames,
} from "./lib/read-committed-load.ts";
import { sumOf, testSeeds } from "./lib/seeds.ts";
import { runWithoutFaults, STALL_MS } from "./lib/stalls.ts";

const TRANSACTIONS_MIN = 20;

beforeAll(loadParser);

/** `messages`: only the network loses, duplicates and resets, and tablets may split. `resets` also permits 40001. */
type Faults = "none" | "planned" | "messages" | "resets" | "all";

const withoutSplits = { splitBytes: 2 ** 30, splitRequestsPerSecond: 2 ** 30 };

async function run(seed: number, faults: Faults, workload: WorkloadName): Promise<ReadCommittedTally> {
  const hasFaults = faults === "all";
  const { tuning, ...shape } = shapeOf(seed);
  const load = readCommittedLoad(hasFaults, workload, faults === "resets");
  const drawn = drawNetwork(new Prng(seed));
  // The transactions run one after the other on a few rows. Over the slowest links, 60 of them do not end in time.
  const link = drawn.link.delayMinMs > 1 ? { ...drawn.link, delayMinMs: 1, delayMeanMs: 2 } : drawn.link;
  const isReliable = faults === "none" || faults === "planned";
  const network = isReliable ? {} : { ...drawn, link };
  const controller = isReliable ? withoutSplits : {};
  const operations = faults === "planned" ? changeTablets : [];
  const calm: Partial<KeyspaceRunOptions> = hasFaults ? {} : { faults: "none", operations };
  const options = { ...shape, ...calm, network, tuning: { ...tuning, controller }, readsNow: seed % 3 === 2 };
  const scenario = keyspaceScenario(seed, { ...options, durationMs: 5_000, commitsMin: 60, loads: [load], clients: 7 });
  // lock-table/fifo: the posts that have checked a foreign key upgrade its lock ahead of a waiting writer.
  const stallMs = workload === "posts" || faults === "planned" ? QUEUE_STALL_MS : STALL_MS;
  await (isReliable ? runWithoutFaults(scenario, stallMs) : runSimulation(scenario));
  return load.tally;
}

describe.each(workloadNames)("%s", (workload) => {
  const busierThan =
    (least: number) =>
    (runs: readonly ReadCommittedTally[]): void => {
      for (const { transactions } of runs) expect(transactions).toBeGreaterThan(least);
    };

  testSeeds(
    "isolation/no-retry: without faults no transaction gets 40001 or 40P01",
    { usual: [2], long: 40 },
    (seed) => run(seed, "none", workload),
    busierThan(TRANSACTIONS_MIN),
  );

  testSeeds(
    "lock-handover/suspended: no statement fails because of a leader transfer, split or merge",
    { usual: [workload === "posts" ? 2 : 3], long: 40 },
    (seed) => run(seed, "planned", workload),
    busierThan(TRANSACTIONS_MIN),
  );

  // Not guaranteed for every seed: a reset can change a leader, which loses its locks
  // (design/transactions.md#read-committed).
  test.each([1, 2])(
    "isolation/no-retry: lost requests are retried without failing a transaction, seed %i",
    async (seed) => {
      expect((await run(seed, "messages", workload)).transactions).toBeGreaterThan(TRANSACTIONS_MIN);
    },
  );

  testSeeds(
    "deadlock/confirmed-edge: network faults cause no 40P01",
    { usual: [3], long: 40 },
    (seed) => run(seed, "resets", workload),
    busierThan(TRANSACTIONS_MIN / 2),
  );

  testSeeds(
    "held-locks/first-grant: under faults, transactions that have lost a lock fail, and no update is lost",
    { usual: 2, long: 40, further: 10 },
    (seed) => run(seed, "all", workload),
    (runs) => expect(sumOf(runs, ({ lostLocks }) => lostLocks)).toBeGreaterThan(0),
  );
});
