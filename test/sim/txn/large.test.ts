/** Random runs with transactions that flush after one to four rows, under every profile of faults. */
import { expect } from "vitest";
import { sumOf, testSeeds } from "../lib/seeds.ts";
import { runIncrements, runRandomSteps } from "./large-loads.ts";
import { largeSetting, runTxn } from "./seeded-runs.ts";

const seeds = { usual: 12, long: 300 };
const levels = ["serializable", "repeatable-read", "read-committed"] as const;

const shapeOf = (seed: number): Parameters<typeof runIncrements>[0] => ({
  ...largeSetting({ seed, form: "staged" }),
  level: levels[seed % levels.length] ?? "serializable",
});

testSeeds(
  "ledger/own-writes: random steps with savepoints, cursors and ingests read and commit exactly their writes",
  seeds,
  (seed) => runRandomSteps(shapeOf(seed)).committed,
  (committed) => expect(sumOf(committed, Number)).toBeGreaterThan(5 * committed.length),
);

testSeeds(
  "an update of all rows loses no concurrent update, and is seen whole or not at all",
  { ...seeds, usual: 36 }, // most seeds commit no increment, so a dozen can have too few by chance
  (seed) => runIncrements(shapeOf(seed)).increments,
  (increments) => expect(sumOf(increments, Number)).toBeGreaterThan(increments.length),
);

testSeeds(
  "the histories and workloads of small transactions hold when they flush",
  { usual: 24, long: 600 },
  (seed) => {
    runTxn("large", { seed, form: seed % 4 < 2 ? "staged" : "plain" });
  },
);
