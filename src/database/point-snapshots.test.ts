import { expect, it } from "vitest";
import type { TransactionService } from "../txn/transaction-service.ts";
import { pointSnapshots } from "./point-snapshots.ts";
import { collected, MemoryCluster } from "./testing/memory-database.ts";

/** `accepted`: the calls of `readOnce` before it declines. */
async function rig(accepted: number) {
  const site = new MemoryCluster(["b"]);
  const calls = { begun: 0, once: 0 };
  const counted = (service: TransactionService): TransactionService => ({
    limits: service.limits,
    begin: (options) => {
      calls.begun++;
      return service.begin(options);
    },
    readOnce: async (keys, at) => (calls.once++ < accepted ? await service.readOnce?.(keys, at) : undefined),
  });
  const setAll = (value: number): Promise<void> =>
    site.db.transaction((tx) => {
      for (const key of ["a", "b", "c"]) tx.put(key, value);
    });
  await site.until(setAll(1));
  return { site, calls, setAll, db: site.db.through((service) => pointSnapshots(counted(service))) };
}

it.each([
  [0, 1],
  [1, 1],
  [3, 0],
])("point-snapshot/one-timestamp: with %i single reads, it begins %i transactions", async (accepted, begun) => {
  const { site, calls, setAll, db } = await rig(accepted);
  const values = db.snapshot(async (snapshot) => {
    const first = await snapshot.get("a");
    await setAll(2);
    return [first, ...(await Promise.all([snapshot.get("b"), snapshot.get("c")]))];
  });
  expect(await site.until(values)).toEqual([1, 1, 1]);
  expect(calls.begun).toBe(begun);
  expect(await site.until(db.snapshot((snapshot) => snapshot.get("c")))).toBe(2);
});

it("point-snapshot/one-timestamp: a scan sees the state of the first read", async () => {
  const { site, setAll, db } = await rig(1);
  const rows = db.snapshot(async (snapshot) => {
    await snapshot.get("a");
    await setAll(2);
    return await collected(snapshot.scan());
  });
  expect((await site.until(rows)).map(([, value]) => value)).toEqual([1, 1, 1]);
});
