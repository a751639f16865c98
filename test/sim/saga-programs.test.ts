/** Sagas that seeds make up, with deaths of their processes. `ALTHING_LONG=1` tries 10,000 in memory, and 100 on each other journal. */
import { it } from "vitest";
import { journalKinds } from "../../src/saga/testing/saga-rig.ts";
import { runProgramSeed, runProgramWithShutdowns } from "./lib/saga-programs.ts";
import { testSeeds } from "./lib/seeds.ts";

const isLong = process.env["ALTHING_LONG"] === "1";
const LONG_MS = 4 * 3_600_000;

for (const journal of journalKinds) {
  const seeds = journal === "memory" ? { usual: 100, long: 10_000 } : { usual: 1, long: 100 };
  testSeeds(
    `sagas of any shape end as they should on the ${journal} journal, despite crashes and cancellations`,
    seeds,
    (seed) => runProgramSeed(seed, journal),
  );
  testSeeds(
    `saga-worker/graceful-shutdown: orderly shutdowns repeat no step or compensation of any saga on the ${journal} journal`,
    seeds,
    (seed) => runProgramWithShutdowns(seed, journal),
  );
}

it(
  "saga-outcome/journal-order, saga-outcome/one-at-a-time: combinators of Promise have the same outcome after a death at any point",
  async () => {
    for (let seed = 1, tried = 0; tried < (isLong ? 20_000 : 150); seed++) {
      const points = await runProgramSeed(seed, "memory", -1);
      if (!isLong && points > 80) continue;
      for (let at = 0; at < points; at++, tried++) await runProgramSeed(seed, "memory", at);
    }
  },
  LONG_MS,
);

it("a race inside of a loser waits for no compensation that the outer race makes", async () => {
  await runProgramSeed(3_426);
});

it("saga/reverse-order: the compensation of a run waits for one that a race or scope has begun", async () => {
  await runProgramSeed(156);
});
