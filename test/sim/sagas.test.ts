/**
 * Sagas whose processes die at every write of the journal and at every call of a service, or stand still there for longer than their lease.
 * PostgreSQL is a real one, and time stands still while it works. `ALTHING_LONG=1` crashes every story at every point on every journal, and tries
 * 10,000 seeds on each.
 */
import { describe, expect, it } from "vitest";
import { journalKinds } from "../../src/saga/testing/saga-rig.ts";
import { runQueueSeed } from "./lib/saga-queues.ts";
import { databaseStories, laterStories, runSagaSeed, runSagaStory, sagaStories } from "./lib/saga-stories.ts";
import { testSeeds } from "./lib/seeds.ts";

const isLong = process.env["ALTHING_LONG"] === "1";
const LONG_MS = 4 * 3_600_000;
const stories = Object.keys({ ...sagaStories, ...laterStories });
/** A story in memory takes some milliseconds, in a database a tenth of a second. */
const crashed = journalKinds.flatMap((journal) =>
  (journal === "memory" || isLong ? stories : ["a trip without a car"]).map((story) => ({ journal, story })),
);
if (isLong) crashed.push(...Object.keys(databaseStories).map((story) => ({ journal: "database" as const, story })));

describe.each(crashed)("$story, on the $journal journal", ({ journal, story }) => {
  it(
    "ends as it should wherever its process dies",
    async () => {
      const run = { story, journal, seed: 1 } as const;
      const points = await runSagaStory(run);
      expect(points).toBeGreaterThan(10);
      const every = journal === "memory" || isLong ? 1 : 3;
      for (let at = 0; at < points; at += every) {
        await expect(
          runSagaStory({ ...run, faults: [{ at, type: "death" }] }),
          `a death at ${at}`,
        ).resolves.toBeDefined();
      }
    },
    LONG_MS,
  );
});

it("saga-worker/idle-heartbeat: a run that begins after its processes have rested ends as it should wherever one dies or stands still", async () => {
  for (const journal of isLong ? journalKinds : (["memory"] as const)) {
    const run = { story: "order", journal, seed: 1, isRested: true } as const;
    const points = await runSagaStory(run);
    for (let at = 0; at < points; at++) {
      for (const fault of [{ at, type: "death" } as const, { at, type: "pause", forMs: 5_000 } as const])
        await expect(runSagaStory({ ...run, faults: [fault] }), JSON.stringify(fault)).resolves.toBeDefined();
    }
  }
});

describe.each(journalKinds)("on the %s journal", (journal) => {
  const [queues, sagas] = journal === "memory" ? [20, 50] : [1, 3];
  testSeeds("a queue survives deaths and pauses", { usual: queues, long: 1_000 }, (seed) =>
    runQueueSeed(seed, journal),
  );
  testSeeds("sagas survive several deaths and pauses", { usual: sagas, long: 10_000 }, (seed) =>
    runSagaSeed(seed, journal),
  );
});
