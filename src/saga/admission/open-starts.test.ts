import { expect, it } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { saga } from "../saga.ts";
import { SagaRig } from "../testing/saga-rig.ts";

it.each([
  ["no queue", undefined],
  ["a queue", "open"],
  ["a queue with a limit", "limited"],
])("saga-key/skip-locked: an open transaction with a start in %s delays only its own key", async (_, queue) => {
  const rig = new SagaRig("database");
  const order: string[] = [];
  const nap = saga("nap", async (ctx) => {
    await ctx.sleep(1_000);
    await ctx.step("note", () => void order.push(ctx.run));
  });
  const engine = await rig.engine([nap], { evictAfterMs: 100, queues: { open: {}, limited: { concurrency: 3 } } });
  const start = (id: string, options: object) => engine.start(nap, undefined, { id, queue, ...options });
  await rig.until(start("first", { key: "k" }));
  await rig.until(start("second", { key: "k" }));
  const delayed = await rig.until(start("delayed", { key: "k", delayMs: 1_500 }));
  await rig.until(start("again", {}));
  await rig.clock.advance(500);
  const end = new Deferred<void>();
  const open = rig.cluster?.db.transaction(
    async (tx) => {
      await start("third", { key: "k", tx });
      await start("again", { tx }); // it exists
      await end.promise;
    },
    { isolation: "read-committed" },
  );
  await rig.clock.advance(3_000);
  for (const id of ["a", "b"]) await rig.until((await rig.until(start(id, { key: id, delayMs: 100 }))).result(), 3_000);
  expect(order.toSorted()).toEqual(["a", "again", "b", "first"]);
  end.resolve();
  await rig.until(Promise.all([open, delayed.result()]));
  expect(order.slice(4)).toEqual(["second", "third", "delayed"]);
  expect(rig.events.filter(({ type }) => type === "journal-failed")).toEqual([]);
});
