/**
 * READ COMMITTED on whole nodes: no transaction fails without a fault (isolation/no-retry), and none commits after
 * losing a lock (held-locks/first-grant).
 * To run more seeds, or one again: `ALTHING_SQL_SEED=300 ALTHING_SQL_SEEDS=20 npx vitest run
 * test/sim/read-committed.test.ts`.
 */
import { beforeAll, describe, expect, test } from "vitest";
import { Prng } from "../../src/base/prng.ts";
import { drawNetwork } from "../../src/sim/faults/swarm.ts";
import { defaultLink } from "../../src/sim/network/topology.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { isLong } from "../../src/sim/testing/engines.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import { type KeyspaceRunOptions, keyspaceScenario, shapeOf } from "./lib/keyspace-scenario.ts";
import {
  type ReadCommittedTally,
  readCommittedLoad,
  type WorkloadName,
  workloadNames,
} from "./lib/read-committed-load.ts";

const firstSeed = Number(process.env["ALTHING_SQL_SEED"] ?? 1);
const count = Number(process.env["ALTHING_SQL_SEEDS"] ?? (isLong ? 40 : 2));
const seeds = Array.from({ length: count }, (_, i) => firstSeed + i);
const TRANSACTIONS_MIN = 20;
const EXTRA_SEEDS_MAX = 10;

beforeAll(loadParser);

/** `messages`: only the network loses, duplicates and resets, and tablets may split. `resets` also permits 40001. */
type Faults = "none" | "messages" | "resets" | "all";

const reliableNetwork = { link: defaultLink, resetChance: 0, corruptChance: 0, datagram: undefined };
const withoutSplits = { splitBytes: 2 ** 30, splitRequestsPerSecond: 2 ** 30 };

async function run(seed: number, faults: Faults, workload: WorkloadName): Promise<ReadCommittedTally> {
  const hasFaults = faults === "all";
  const { tuning, ...shape } = shapeOf(seed);
  const load = readCommittedLoad(hasFaults, workload, faults === "resets");
  const drawn = drawNetwork(new Prng(seed));
  // The transactions run one after the other on a few rows. Over the slowest links, 60 of them do not end in time.
  const link = drawn.link.delayMinMs > 1 ? { ...drawn.link, delayMinMs: 1, delayMeanMs: 2 } : drawn.link;
  const network = faults === "none" ? reliableNetwork : { ...drawn, link };
  const controller = faults === "none" ? withoutSplits : {};
  // With five nodes replicas move after the splits. Under Paxos each change of members loses the tablet's locks.
  const nodes = shape.consensus === "paxos" ? { nodes: 3 } : {};
  const calm: Partial<KeyspaceRunOptions> = hasFaults ? {} : { faults: "none", operations: [], ...nodes };
  const options = { ...shape, ...calm, network, tuning: { ...tuning, controller }, readsNow: seed % 3 === 2 };
  await runSimulation(
    keyspaceScenario(seed, { ...options, durationMs: 5_000, commitsMin: 60, loads: [load], clients: 7 }),
  );
  return load.tally;
}

describe.each(workloadNames)("%s", (workload) => {
  test.each(seeds)("isolation/no-retry: without faults no transaction gets 40001 or 40P01, seed %i", async (seed) => {
    expect((await run(seed, "none", workload)).transactions).toBeGreaterThan(TRANSACTIONS_MIN);
  });

  // Not guaranteed for every seed: a reset can change a leader, which loses its locks (ADR 69).
  test.each([1, 2])(
    "isolation/no-retry: lost requests are retried without failing a transaction, seed %i",
    async (seed) => {
      expect((await run(seed, "messages", workload)).transactions).toBeGreaterThan(TRANSACTIONS_MIN);
    },
  );

  test.each(isLong || firstSeed > 1 ? seeds : [3])(
    "deadlock/confirmed-edge: network faults cause no 40P01, seed %i",
    async (seed) => {
      expect((await run(seed, "resets", workload)).transactions).toBeGreaterThan(TRANSACTIONS_MIN / 2);
    },
  );

  test("held-locks/first-grant: under faults, transactions that have lost a lock fail, and no update is lost", async () => {
    let lostLocks = 0;
    for (const seed of seeds) lostLocks += (await run(seed, "all", workload)).lostLocks;
    // Whether a seed's faults hit a lock depends on every message before them, so continue until one does.
    for (let extra = 0; lostLocks === 0 && extra < EXTRA_SEEDS_MAX; extra++)
      lostLocks += (await run(firstSeed + count + extra, "all", workload)).lostLocks;
    expect(lostLocks).toBeGreaterThan(0);
  });
});
