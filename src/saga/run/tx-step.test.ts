/** `ctx.tx` in the cluster's database: the work and its compensation take effect exactly once. */
import { expect, it } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import type { DatabaseTransaction } from "../../database/database-api.ts";
import { crashEverywhere, memoryDatabase, rehearse } from "../../saga-testing.ts";
import type { SagaContext } from "../context.ts";
import { SagaAbort } from "../failure.ts";
import type { Journal } from "../journal.ts";
import { saga } from "../saga.ts";
import { endedBefore } from "../testing/ended-before.ts";
import { intercepted, SagaRig } from "../testing/saga-rig.ts";

async function log(tx: DatabaseTransaction, line: string): Promise<string> {
  tx.put("log", [...((await tx.get<string[]>("log")) ?? []), line]);
  return line;
}

const debit = (ctx: SagaContext, before = (): unknown => undefined) =>
  ctx.tx(
    "debit",
    async (tx) => {
      await before();
      return await log(tx, "10 €");
    },
    { compensate: ({ tx }, { output }) => log(tx, `undo ${output}`), timeoutMs: 1_000, retry: { maxAttempts: 1 } },
  );

/** As if the commit had been sent when the attempt was aborted. */
function ignoringSignals(journal: Journal): Journal {
  const once = journal.once?.bind(journal);
  if (once !== undefined) journal.once = (worker, run, path, work) => once(worker, run, path, work);
  return journal;
}

it("the work and its compensation commit once, wherever the process dies", () =>
  crashEverywhere(async (crashing) => {
    const db = memoryDatabase();
    const order = saga("order", (ctx) => debit(ctx).then(() => Promise.reject(new SagaAbort("no"))));
    expect((await crashing(order, undefined, { db })).status).toBe("aborted");
    expect(await db.get("log")).toEqual(["10 €", "undo 10 €"]);
  }));

it("a compensation is not repeated because of what it returns", async () => {
  let calls = 0;
  const compensate = () => (++calls === 1 ? new Map() : undefined);
  await rehearse(
    saga("order", (ctx) => ctx.step("no", () => Promise.reject(new SagaAbort("no")), { compensate })),
    undefined,
  );
  expect(calls).toBe(1);
});

it("a transaction after the pivot commits once", () =>
  crashEverywhere(async (crashing) => {
    const db = memoryDatabase();
    const order = saga("order", async (ctx) => (await ctx.pivot("pay", () => 1)).tx("mark", (tx) => log(tx, "paid")));
    await crashing(order, undefined, { db });
    expect(await db.get("log")).toEqual(["paid"]);
  }));

it("work whose commit was not recorded is compensated with its result", async () => {
  const rig = new SagaRig("database");
  const order = saga("order", (ctx) => debit(ctx));
  let calls = 0;
  const lost = intercepted((name, call) =>
    name === "once" && calls++ === 0 ? call().then(() => new Deferred().promise) : call(),
  );
  const run = await rig.until((await rig.engine([order], {}, lost)).start(order, undefined));
  expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_ABORTED" });
  expect(await rig.until(Promise.resolve(rig.cluster?.db.get("log")))).toEqual(["10 €", "undo 10 €"]);
});

it("saga-tx/claim-action: work that is still in flight when the run has been compensated commits nothing", async () => {
  const rig = new SagaRig("database");
  const late = new Deferred<void>();
  const order = saga("order", (ctx) => debit(ctx, () => late.promise));
  const run = await rig.until((await rig.engine([order], {}, ignoringSignals)).start(order, undefined));
  expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_ABORTED" });
  late.resolve();
  await rig.clock.advance(5_000);
  expect(await rig.until(Promise.resolve(rig.cluster?.db.get("log")))).toBeUndefined();
});

it("saga-tx/abort-rolls-back: work without a compensation does not commit after its step has failed", async () => {
  const rig = new SagaRig("database");
  const late = new Deferred<void>();
  const options = { timeoutMs: 1_000, retry: { maxAttempts: 1 } };
  const order = saga("order", (ctx) => ctx.tx("debit", (tx) => late.promise.then(() => log(tx, "10 €")), options));
  const run = await rig.until((await rig.engine([order])).start(order, undefined));
  expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_ABORTED" });
  late.resolve();
  await rig.clock.advance(5_000);
  expect(await rig.until(Promise.resolve(rig.cluster?.db.get("log")))).toBeUndefined();
});

it("saga-tx/abort-rolls-back: work and compensations that never return do not keep their locks", async () => {
  const rig = new SagaRig("database");
  const tried = new Set<string>();
  const hangOnce = async (tx: DatabaseTransaction, line: string): Promise<string> => {
    await tx.get("log", { lock: "update" });
    if (tried.has(line)) return await log(tx, line);
    tried.add(line);
    return await new Deferred<string>().promise;
  };
  const order = saga("order", async (ctx) => {
    await ctx.tx("debit", (tx) => hangOnce(tx, "do"), {
      compensate: ({ tx }) => hangOnce(tx, "undo"),
      timeoutMs: 1_000,
    });
    throw new SagaAbort("no");
  });
  const run = await rig.until((await rig.engine([order])).start(order, undefined));
  expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_ABORTED" });
  expect(await rig.until(Promise.resolve(rig.cluster?.db.get("log")))).toEqual(["do", "undo"]);
});

it("a run under the id of a deleted one does its own work", async () => {
  const rig = new SagaRig("database");
  const order = saga("order", (ctx) => debit(ctx));
  const engine = await rig.engine([order], { retentionMs: 0 });
  for (let round = 0; round < 2; round++) {
    await rig.until((await rig.until(engine.start(order, undefined, { id: "r" }))).result());
    await rig.clock.advance(10);
    await rig.until(rig.openJournal().purge(endedBefore(rig.clock.wallMs()), 10));
  }
  expect(await rig.until(Promise.resolve(rig.cluster?.db.get("log")))).toEqual(["10 €", "10 €"]);
});
