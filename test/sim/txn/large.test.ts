/** Random runs with transactions that flush after one to four rows, under every profile of faults. */
import { expect, it } from "vitest";
import { runIncrements, runRandomSteps } from "./large-loads.ts";
import { largeSetting, runTxn } from "./seeded-runs.ts";

const seeds = Number(process.env["ALTHING_TXN_SEEDS"] ?? (process.env["ALTHING_LONG"] === "1" ? 300 : 12));
const firstSeed = Number(process.env["ALTHING_TXN_SEED"] ?? 1);
const levels = ["serializable", "repeatable-read", "read-committed"] as const;

/** Returns the sum of the results. A failure names its seed. */
function forSeeds(count: number, run: (seed: number) => number): number {
  let sum = 0;
  for (let seed = firstSeed; seed < firstSeed + count; seed++) {
    try {
      sum += run(seed);
    } catch (error) {
      throw new Error(`ALTHING_TXN_SEED=${seed}`, { cause: error });
    }
  }
  return sum;
}

const shapeOf = (seed: number): Parameters<typeof runIncrements>[0] => ({
  ...largeSetting({ seed, form: "staged" }),
  level: levels[seed % levels.length] ?? "serializable",
});

it("ledger/own-writes: random steps with savepoints, cursors and ingests read and commit exactly their writes", () => {
  expect(forSeeds(seeds, (seed) => runRandomSteps(shapeOf(seed)).committed)).toBeGreaterThan(5 * seeds);
});

it("an update of all rows loses no concurrent update, and is seen whole or not at all", () => {
  expect(forSeeds(seeds, (seed) => runIncrements(shapeOf(seed)).increments)).toBeGreaterThan(seeds);
});

it("the histories and workloads of small transactions hold when they flush", () => {
  forSeeds(2 * seeds, (seed) => {
    runTxn("large", { seed, form: seed % 4 < 2 ? "staged" : "plain" });
    return 0;
  });
});
