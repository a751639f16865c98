/** Splits and merges under long pauses and delayed messages. `lib/stale-leaders.ts` describes the run. */
import { expect } from "vitest";
import { runSimulation } from "../../src/sim/simulate.ts";
import { sumOf, testSeeds } from "./lib/seeds.ts";
import { staleLeadersScenario } from "./lib/stale-leaders.ts";

testSeeds(
  "stale leaders of splits and merges lose no row, and leave every tablet available",
  { usual: [1, 5, 8], long: 200 },
  async (seed) => {
    const scenario = staleLeadersScenario(seed);
    await runSimulation(scenario);
    return scenario.tally;
  },
  (runs) => {
    expect(sumOf(runs, ({ splits }) => splits)).toBeGreaterThan(3 * runs.length);
    expect(sumOf(runs, ({ merges }) => merges)).toBeGreaterThan(3 * runs.length);
    expect(sumOf(runs, ({ committed }) => committed)).toBeGreaterThan(10 * runs.length);
  },
);
