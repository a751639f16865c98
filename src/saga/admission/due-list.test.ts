/** Work that is due as soon as possible. Delays, keys and postponement: `admitter.test.ts`. */
import { describe, expect, it } from "vitest";
import { saga } from "../saga.ts";
import { journalKinds, SagaRig } from "../testing/saga-rig.ts";
import { Admitter } from "./admitter.ts";
import { COMMON, dueRow, soonTime } from "./due-list.ts";

const YEAR_MS = 365 * 86_400_000;

describe("saga-due/soon: after a clock that was a year ahead is corrected", () => {
  const wait = saga("wait", (ctx) => ctx.signal("end"));
  const parent = saga("parent", (ctx) => ctx.child("c", wait, undefined));
  const hold = saga("hold", (ctx) => ctx.lock("x").then(() => ctx.signal("end")));
  const lock = saga("lock", (ctx) => ctx.lock("x"));
  const quick = saga("quick", () => Promise.resolve());

  it.each([
    { what: "the next run of a key starts", first: wait, second: quick, key: "k", ended: "first" },
    { what: "an evicted parent wakes up", first: quick, second: parent, key: undefined, ended: "second/c" },
    { what: "an evicted run gets its lock", first: hold, second: lock, key: undefined, ended: "first" },
  ])("$what", async ({ first, second, key, ended }) => {
    const rig = new SagaRig();
    const sagas = [wait, parent, hold, lock, quick];
    const settings = { evictAfterMs: 500, retentionMs: 2 * YEAR_MS, queues: { q: {} } };
    const options = key === undefined ? {} : { key, queue: "q" };
    const wrong = await rig.engine(sagas, settings);
    for (const [id, one] of Object.entries({ first, second })) {
      await rig.until(wrong.start<unknown, unknown>(one, undefined, { id, ...options }));
      await rig.clock.advance(5_000);
    }
    const journal = rig.openJournal();
    // The worker dies before it has served the entry
    const write = journal.write.bind(journal);
    journal.write = async (worker, changes) => {
      const rejected = await write(worker, changes);
      if (changes.some(({ id, endedMs }) => id === ended && endedMs !== undefined)) wrong.kill();
      return rejected;
    };
    rig.clock.wallOffsetMs += YEAR_MS;
    await rig.until(wrong.run(ended).signal("end"));
    await rig.clock.advance(5_000);
    const statuses = async () => (await rig.until(journal.views([ended, "second"]))).map((view) => view?.status);
    expect(await statuses()).toEqual(["completed", key === undefined ? "running" : "queued"]);
    rig.clock.wallOffsetMs -= YEAR_MS;
    await rig.engine(sagas, settings);
    await rig.clock.advance(60_000);
    expect(await statuses()).toEqual(["completed", "completed"]);
  });
});

const backlogs = journalKinds.flatMap((kind) => [
  { kind, backlog: "fedcba", pages: "fexy dcbz a " },
  { kind, backlog: "fed", pages: "fexy dz " },
]);

it.each(backlogs)("saga-due/soon: a backlog is served in order, and shares each page (%o)", async (one) => {
  const { kind, backlog, pages } = one;
  const rig = new SagaRig(kind);
  const { clock, random } = rig;
  const journal = rig.openJournal();
  const nowMs = clock.wallMs();
  const written = journal.share(async (rows) => {
    for (const [ms, run] of backlog.split("").entries())
      rows.put(dueRow(COMMON, soonTime(nowMs + ms), "locks", run), "");
    for (const [run, ms] of Object.entries({ x: -3, y: -2, z: -1, later: 60_000 }))
      rows.put(dueRow(COMMON, nowMs + ms, "locks", run), "");
  });
  await rig.until(written);
  let served = "";
  const releaseLocks = async (run: string): Promise<void> => void (served += run);
  const handlers = { releaseLocks, fireSchedule: () => expect.unreachable() };
  const options = { queue: undefined, limits: {}, handlers, emit: () => undefined, onWork: () => (served += " ") };
  const admitter = new Admitter({ journal, clock, random, sizes: { page: 4, moved: 4, written: 4 } }, options);
  while ((await rig.until(admitter.round(true))) === 0);
  expect(served).toBe(pages);
});
