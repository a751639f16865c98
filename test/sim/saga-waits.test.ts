/**
 * Evictions, keys, delays and schedules, with processes that die or stand still. `ALTHING_LONG=1` crashes at every
 * point, and tries 1,000 seeds on each journal.
 */
import { expect, it } from "vitest";
import { journalKinds } from "../../src/saga/testing/saga-rig.ts";
import { faultsOf, runWaits } from "./lib/saga-waits.ts";
import { testSeeds } from "./lib/seeds.ts";

const isLong = process.env["ALTHING_LONG"] === "1";
const LONG_MS = 4 * 3_600_000;

it(
  "saga-evict/no-lost-wake-up: all runs end, wherever a process dies",
  async () => {
    const { points, hasEvicted } = await runWaits(2, "memory", []);
    expect(hasEvicted).toBe(true);
    for (let at = 0; at < points; at += isLong ? 1 : 59) await runWaits(2, "memory", [{ at, type: "death" }]);
  },
  LONG_MS,
);

for (const journal of journalKinds) {
  const seeds = { usual: journal === "memory" ? 15 : 1, long: 1_000 };
  testSeeds(`waiting runs survive several deaths and pauses, on the ${journal} journal`, seeds, (seed) =>
    runWaits(seed, journal, faultsOf(seed)),
  );
}
