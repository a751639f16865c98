/**
 * Runs of a queue, while the processes that serve it die or stand still at any transaction, and an operator pauses and
 * resumes runs.
 */

import { hasCode } from "../../../src/base/errors.ts";
import { Prng } from "../../../src/base/prng.ts";
import { saga } from "../../../src/saga/saga.ts";
import type { JournalKind } from "../../../src/saga/testing/saga-rig.ts";
import { type Fault, SagaProcesses, type ServicesOf } from "./saga-processes.ts";
import { checkDuration } from "./stalls.ts";

const RUNS = 8;
const CONCURRENCY = 2;
const STEP_MS = 100;
const END_MS = 600_000;

/** Fails if a run is lost, if its effect happens twice, or if more runs are active than the queue allows. */
export async function runQueueSeed(seed: number, journal: JournalKind): Promise<void> {
  const prng = new Prng(seed);
  const faults = Array.from({ length: prng.below(5) }, (): Fault => {
    const at = prng.below(300);
    return prng.chance(0.6) ? { at, type: "death" } : { at, type: "pause", forMs: prng.below(12_000) };
  });
  const sagas = (call: ServicesOf) => [
    saga("mail", async (ctx, name: string) => {
      await ctx.step("send", ({ key }) => call(name, key), { retry: { initialDelayMs: 10 } });
      await ctx.sleep(200);
    }),
  ];
  const queues = { mails: { concurrency: CONCURRENCY } };
  const world = new SagaProcesses(journal, seed, sagas, faults, { queues });
  const { rig } = world;
  const client = await rig.engine([]);
  world.start();
  world.start();
  const [mail] = sagas(() => Promise.resolve());
  if (mail === undefined) throw new Error("there is no saga");
  const fail = (what: string, details: unknown): never => {
    throw new Error(`${what}: ${JSON.stringify(details)} (seed ${seed} on ${journal}: ${JSON.stringify(faults)})`);
  };

  const names = Array.from({ length: RUNS }, (_, index) => `r${index}`);
  let unpausedMs = 0;
  for (const id of names) await rig.until(client.start(mail, id, { id, queue: "mails" }));
  for (const endMs = rig.clock.monotonicMs() + END_MS; ; await rig.clock.advance(STEP_MS)) {
    const views = await rig.until(client.list());
    const statuses = views.map(({ status }) => status);
    if (statuses.filter((status) => status === "running").length > CONCURRENCY)
      fail("saga-queue/concurrency", statuses);
    if (statuses.every((status) => status === "completed")) break;
    if (rig.clock.monotonicMs() > endMs) fail("saga-queue/slot-with-status: the runs do not end", statuses);
    if (!statuses.includes("paused")) unpausedMs += STEP_MS;
    const { id, status } = prng.pick(views);
    if (status === "completed" || !prng.chance(0.3)) continue;
    const run = client.run(id);
    await rig.until(status === "paused" ? run.resume() : run.pause()).catch((error: unknown) => {
      if (!hasCode(error, "CONFLICT")) throw error; // it has just ended
    });
  }
  checkDuration(faults, unpausedMs);
  const sent = world.services.done.toSorted();
  if (sent.join() !== names.join()) fail("each mail is sent once", sent);
}
