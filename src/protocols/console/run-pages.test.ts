/** The page of one saga run or job reads only the end of its journal or log. */

import type { IncomingMessage } from "node:http";
import { expect, test } from "vitest";
import { NODE } from "../../access/principal.ts";
import { memoryAccess } from "../../access/testing/memory-access.ts";
import { sagaPageRoutes } from "../../api/console.ts";
import type { SagaRun } from "../../api/console-pages.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { textValues } from "../../database/value-codec.ts";
import { key, pack } from "../../mapreduce/cluster/job-rows.ts";
import { JobStore } from "../../mapreduce/cluster/job-store.ts";
import { rowValues } from "../../saga/journals/journal-rows.ts";
import { readNewestEntries } from "../../saga/journals/run-histories.ts";
import { saga } from "../../saga/saga.ts";
import { SagaRig } from "../../saga/testing/saga-rig.ts";
import { SagaAccess } from "../../services/saga-access.ts";
import { bindRoutes } from "../api/route.ts";
import { sagaPageHandlers } from "./run-routes.ts";

const id = "größe-𝄞";
const NO_LIMIT = Number.POSITIVE_INFINITY;

/** Creates a run whose steps return strings of these lengths. Its entries span several journal homes. */
async function runWith(lengths: readonly number[]) {
  const rig = new SagaRig("database");
  const steps = saga("steps", async (ctx) => {
    for (const [index, length] of lengths.entries()) await ctx.step(`schritt ${index}`, () => "ü".repeat(length));
  });
  await rig.until((await rig.until((await rig.engine([steps])).start(steps, undefined, { id }))).result());
  const { cluster } = rig;
  if (cluster === undefined) throw new Error("the database journal has a cluster");
  return { rig, cluster };
}

test("every row limit returns a suffix of the journal, even if it falls inside a long entry", async () => {
  const { rig, cluster } = await runWith([1, 1, 1, 1, 700_000, 1, 1, 1, 1, 1, 1]);
  const all = await rig.until(rig.openJournal().entries(id));
  const db = cluster.db.withValues(rowValues, "reserved");
  const counts = new Set<number>();
  for (let rows = 1; !counts.has(all.length); rows++) {
    const limits = { rows, chars: NO_LIMIT };
    const { entries, isTruncated } = await rig.until(db.snapshot((view) => readNewestEntries(view, id, limits)));
    expect(entries.join() === all.slice(-entries.length).join()).toBe(true); // a diff of 700,000 characters is slow
    expect(isTruncated).toBe(entries.length < all.length);
    counts.add(entries.length);
  }
  expect(counts.size).toBeGreaterThanOrEqual(all.length - 1);
});

test.each([
  [3, 3, false],
  [20, 11, true],
])("the page of a run with %i large results shows the last %i steps", async (count, shown, isTruncated) => {
  const { rig, cluster } = await runWith(Array.from({ length: count }, () => 700_000));
  const routes = bindRoutes(sagaPageRoutes, sagaPageHandlers(new SagaAccess(cluster.db, memoryAccess().access), rig));
  const route = routes.find(({ path }) => path === "console/sagas/{}");
  const { signal } = new AbortController();
  const call = { names: [encodeURIComponent(id)], input: {}, request: {} as IncomingMessage, signal };
  const page = (await rig.until(Promise.resolve(route?.handle({ ...call, principal: NODE })))) as SagaRun;
  expect([page.timeline.length, page.isTruncated]).toEqual([shown, isTruncated]);
  expect(page.timeline.at(-1)).toMatchObject({ path: `schritt ${count - 1}`, state: "done" });
});

test("a job's log is truncated to the newest rows of each worker", async () => {
  const cluster = new MemoryCluster();
  const workers = ["a", "b", "ü"];
  await cluster.until(
    cluster.db.withValues(textValues, "reserved").transaction((tx) => {
      for (const job of ["i", "j", "k"]) {
        for (const worker of workers) {
          // Lines of one worker may have the same time.
          for (let row = 1; row <= 9; row++)
            tx.put(key("line", job, worker, row), pack([[row >> 1, `${job} ${worker}${row}`]]));
        }
      }
    }),
  );
  const jobStore = new JobStore(cluster.db);
  const newest = (rows: number, chars: number) => cluster.until(jobStore.newestLines("j", { rows, chars }));
  expect(await newest(27, NO_LIMIT)).toEqual({ lines: await cluster.until(jobStore.lines("j")), isTruncated: false });
  expect(await newest(26, NO_LIMIT)).toMatchObject({ lines: { length: 26 }, isTruncated: true });
  expect((await newest(6, NO_LIMIT)).lines).toEqual(expect.arrayContaining(workers.map((worker) => `j ${worker}9`)));
  expect(await newest(NO_LIMIT, 1)).toEqual({ lines: ["j ü9"], isTruncated: true });
});
