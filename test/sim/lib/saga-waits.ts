/**
 * Runs that wait for timers, signals, children, a lock, their keys and a schedule, while they are evicted at the first
 * opportunity and their processes die or stand still at any transaction.
 */
import { Prng } from "../../../src/base/prng.ts";
import { workerTimings } from "../../../src/saga/engine/engine-options.ts";
import { saga } from "../../../src/saga/saga.ts";
import type { JournalKind } from "../../../src/saga/testing/saga-rig.ts";
import { type Fault, SagaProcesses, type ServicesOf } from "./saga-processes.ts";
import { checkDuration, isFaultFree } from "./stalls.ts";

const RUNS = 6;
const PERIOD_MS = 3_000;
const END_MS = 300_000;

const sagasOf = (call: ServicesOf) => {
  const child = saga("child", async (ctx) => {
    await ctx.sleep(400);
    await ctx.step("work", ({ key }) => call(`child ${ctx.run}`, key));
  });
  const order = saga("order", async (ctx) => {
    await ctx.step("begin", ({ key }) => call(`begin ${ctx.run}`, key));
    await ctx.signal("paid");
    await ctx.lock("stock");
    await ctx.step("locked", ({ key }) => call(`locked ${ctx.run}`, key));
    await ctx.child("ship", child, undefined);
    await ctx.step("end", ({ key }) => call(`end ${ctx.run}`, key));
  });
  return [order, child, saga("tick", () => Promise.resolve())] as const;
};

/** Runs 0, 2 and 4 share a key, and so do 1 and 3, which are in the queue together with the delayed run 5. */
const optionsOf = (index: number) =>
  index % 2 === 0 ? { key: "ä" } : index < 5 ? { key: "b", queue: "q" } : { queue: "q", delayMs: 700 };

export interface WaitsOutcome {
  readonly points: number;
  /** Whether a run was seen evicted. */
  readonly hasEvicted: boolean;
}

export function faultsOf(seed: number): readonly Fault[] {
  const prng = new Prng(seed);
  return Array.from({ length: isFaultFree(seed) ? 0 : 1 + prng.below(5) }, (): Fault => {
    const at = prng.below(1_200);
    return prng.chance(0.6) ? { at, type: "death" } : { at, type: "pause", forMs: prng.below(8_000) };
  });
}

/** Fails if a run does not wake up, if a key or the lock admits two runs, or if an occurrence has no run or two. */
export async function runWaits(seed: number, journal: JournalKind, faults: readonly Fault[]): Promise<WaitsOutcome> {
  const prng = new Prng(seed);
  const settings = { queues: { q: { concurrency: 2 } }, evictAfterMs: 0 };
  const world = new SagaProcesses(journal, seed, sagasOf, faults, settings);
  const { rig } = world;
  const fail = (what: string, details: unknown): never => {
    throw new Error(`${what}: ${JSON.stringify(details)} (seed ${seed} on ${journal}: ${JSON.stringify(faults)})`);
  };
  const client = await rig.engine([]);
  world.start();
  world.start();
  const [order, , tick] = sagasOf(() => Promise.resolve());
  const schedule = { id: "tick", cron: "*/3 * * * * *", saga: tick, catchupWindowMs: END_MS };
  const { nextMs: firstMs = 0 } = await rig.until(client.schedules.create(schedule));
  const ids = Array.from({ length: RUNS }, (_, index) => `r${RUNS - index}`);
  for (const [index, id] of ids.entries()) await rig.until(client.start(order, undefined, { id, ...optionsOf(index) }));

  let paidMs = 0;
  const unpaid = new Set(ids);
  let hasEvicted = false;
  for (const endMs = rig.clock.monotonicMs() + END_MS; ; await rig.clock.advance(40 + prng.below(200))) {
    const views = (await rig.until(client.list())).filter(({ id }) => ids.includes(id));
    hasEvicted ||= views.some(({ wakeMs }) => wakeMs !== undefined);
    if (views.every(({ status }) => status === "completed")) break;
    if (rig.clock.monotonicMs() > endMs) fail("saga-evict/no-lost-wake-up: the runs do not end", views);
    const { id, status } = prng.pick(views);
    if (status !== "running" || !unpaid.delete(id)) continue;
    paidMs = rig.clock.monotonicMs();
    await rig.until(client.run(id).signal("paid"));
  }
  checkDuration(faults, rig.clock.monotonicMs() - paidMs, workerTimings.leaseMs);

  const { done } = world.services;
  if (done.length !== 4 * RUNS) fail("each step takes effect once", done);
  for (const [index, id] of ids.entries()) {
    const next = index === 3 ? undefined : ids[index + 2];
    if (next !== undefined && done.indexOf(`end ${id}`) > done.indexOf(`begin ${next}`))
      fail("saga-key/in-order", done);
  }
  const locked = done.filter((what) => /^(locked|end) /.test(what)).map((what) => what.split(" ")[1]);
  if (locked.some((id, index) => id !== locked[index ^ 1])) fail("saga-lock/owned-by-run", done);

  // A process that stands still may delay an occurrence that was decided before the pause.
  const { lastRun } = await rig.until(client.schedules.pause("tick"));
  const journalRows = rig.openJournal();
  const left = () =>
    journalRows.share(async (rows) => {
      const prefixes = ["due/", "key/", "ticket/", "queue/", "active/", "evicted/", "lock/", "owner/"];
      return (await Promise.all(prefixes.map((prefix) => rows.scan(prefix, 9)))).flat();
    });
  await rig
    .when(async () => (await left()).length === 0, 60_000)
    .catch(async () => fail("saga-due/with-cause: rows stay behind", await rig.until(left())));
  const ticks = (await rig.until(client.list({ from: "s" }))).map(({ id }) => Date.parse(id.slice("tick@".length)));
  if (ticks.some((ms, index) => ms !== firstMs + index * PERIOD_MS) || (lastRun !== undefined && ticks.length === 0))
    fail("saga-schedule/one-run", ticks);
  return { points: world.points, hasEvicted };
}
