/**
 * Evictions, keys, delays and schedules, with processes that die or stand still. `ALTHING_LONG=1` crashes at every
 * point, and tries 1,000 seeds on each journal.
 */
import { expect, it } from "vitest";
import { journalKinds } from "../../src/saga/testing/saga-rig.ts";
import { faultsOf, runWaits } from "./lib/saga-waits.ts";

const isLong = process.env["ALTHING_LONG"] === "1";
const LONG_MS = 4 * 3_600_000;
const seeds = { memory: 15, database: 1, postgres: 1 };

it(
  "saga-evict/no-lost-wake-up: all runs end, wherever a process dies",
  async () => {
    const { points, hasEvicted } = await runWaits(2, "memory", []);
    expect(hasEvicted).toBe(true);
    for (let at = 0; at < points; at += isLong ? 1 : 59) await runWaits(2, "memory", [{ at, type: "death" }]);
  },
  LONG_MS,
);

it.each(journalKinds)(
  "waiting runs survive several deaths and pauses, on the %s journal",
  async (journal) => {
    for (let seed = 1; seed <= (isLong ? 1_000 : seeds[journal]); seed++) await runWaits(seed, journal, faultsOf(seed));
  },
  LONG_MS,
);
