/** Runs with more pending signals than a checkpoint remembers, or with signals that arrive faster than a read. */
import { expect, it, onTestFinished, vi } from "vitest";
import { DatabaseTransaction, type ScanOptions } from "../../database/database-transaction.ts";
import { sleep } from "../../ports/clock.ts";
import type { JournalChange } from "../journal.ts";
import { key } from "../journals/journal-rows.ts";
import { saga } from "../saga.ts";
import { intercepted, SagaRig } from "../testing/saga-rig.ts";

it.each(["write", "inbox"])("saga-worker/stale-inbox: a slow %s repeats no signal after a checkpoint", async (slow) => {
  const count = 1_100;
  const drain = saga("drain", async (ctx, isDrained: boolean): Promise<unknown> => {
    if (isDrained) return await ctx.signal("item");
    await ctx.sleep(5_000);
    for (let i = 0; i < count; i++) await ctx.signal("item");
    return await ctx.checkpoint(true);
  });
  const rig = new SagaRig();
  let isSlow = false;
  const delayed = intercepted(async (name, call) => {
    const delayMs = isSlow && name === slow ? 2_000 : 0;
    if (name === "write" && delayMs > 0) await sleep(rig.clock, delayMs);
    const result = await call();
    if (name === "inbox" && delayMs > 0) await sleep(rig.clock, delayMs);
    return result;
  });
  const engine = await rig.engine([drain], {}, delayed);
  const run = await rig.until(engine.start(drain, false));
  await rig.until(Promise.all(Array.from({ length: count }, (_, i) => run.signal("item", i))));
  await rig.until(sleep(rig.clock, 4_000));
  isSlow = true;
  await rig.until(run.signal("other"));
  await rig.until(sleep(rig.clock, 1_500));
  await rig.until(run.signal("item", "new"));
  expect(await rig.until(run.result())).toBe("new");
});

const change: JournalChange = { id: "r", from: 0, entries: "", received: [], endedMs: undefined, releases: false };
const status = { status: "running", data: undefined, note: undefined } as const;
const eviction: JournalChange = { ...change, status, releases: true, eviction: { wakeMs: 5, seen: [] } };

it.each(["inbox", "eviction"])("the %s of a run is not starved by a stream of signals", async (call) => {
  const rig = new SagaRig("database");
  const [journal, sender] = [rig.openJournal(), rig.openJournal()];
  const served = [{ saga: "a", version: 1 }];
  const header = { id: "r", saga: "a", version: 1, input: "1", seed: "s", createdMs: 1 };
  await rig.until(journal.join("w", served));
  await rig.until(journal.write("w", [{ ...change, header }]));
  let sent = 0;
  const send = () => sender.send("r", { id: `m${++sent}`, type: "signal", name: "go", data: undefined, sentMs: sent });
  await rig.until(send());
  // A signal arrives during every scan of the inbox
  type Scan = DatabaseTransaction<unknown>["scan"];
  const scan = Reflect.get(DatabaseTransaction.prototype, "scan") as Scan;
  async function* racing(this: DatabaseTransaction<unknown>, span?: ScanOptions) {
    yield* scan.call(this, span);
    if (JSON.stringify(span?.prefix) === JSON.stringify(key("history", "r", "inbox"))) await send();
  }
  vi.spyOn(DatabaseTransaction.prototype, "scan").mockImplementation(racing);
  onTestFinished(() => void vi.restoreAllMocks());
  const result = await rig.until<readonly unknown[]>(
    call === "inbox" ? journal.inbox("w", "r") : journal.write("w", [eviction]),
  );
  const { signaled, free } = await rig.until(journal.poll("w", served, 10));
  if (call === "eviction") return expect(free).toEqual(["r"]);
  expect(result).toHaveLength(sent - 1);
  expect(signaled).toEqual(["r"]);
});
