/** Row locks, as the transactions of several gateways and users get them. */
import { expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { userAccount } from "../../base/ledger.ts";
import { Gateway } from "../gateway/gateway.ts";
import { type LocalFault, MemoryLink } from "../testing/memory-link.ts";
import type { PlainTransaction, Resumption } from "../transaction-service.ts";
import { defaultTxnLimits } from "../txn-limits.ts";

const OPTIONS = { level: "read-committed", lockMs: 3_600_000 } as const;

const gatewayOf = (link: MemoryLink, process: number): Gateway =>
  new Gateway({ process, link, timestamps: link, clock: link.clock });

test("row-lock/current-value: a lock from a local wait gives the general path no stale value", async () => {
  const link = new MemoryLink();
  const gateway = gatewayOf(link, 1);
  const key = utf8("a");
  await link.until(gateway.begin(OPTIONS).commit([{ key, value: utf8("old") }]));
  const second = gateway.begin(OPTIONS);
  const [holder, waiter] = [gateway.begin(OPTIONS).local, second.local];
  expect([holder?.begin(), waiter?.begin()]).toEqual([true, true]);
  expect([holder?.lockRow(key, "update"), waiter?.lockRow(key, "update")]).toEqual([utf8("old"), "locked"]);
  const waited = new Promise<Resumption>((resolve) => waiter?.wait(1_000, resolve));
  await link.clock.advance(1);
  const delay = Promise.withResolvers<LocalFault>();
  link.onLocalCommit = () => delay.promise;
  holder?.put(key, utf8("new"), "update");
  holder?.commit(() => undefined);
  expect(await link.until(waited)).toBe("ready");
  waiter?.leave(); // its unlock arrives after the next request
  const read = second.run([], { type: "read", keys: [key], lock: "update" });
  await link.clock.advance(5);
  delay.resolve(undefined);
  expect(await link.until(read)).toMatchObject({ values: [utf8("new")] });
});

test("lock-table/user-share: one user's transactions flush or wait at its share, and another's do neither", async () => {
  const link = new MemoryLink([], { ...defaultTxnLimits, locksMax: 4_000 });
  const gateways = [gatewayOf(link, 1), gatewayOf(link, 2)] as const;
  const open: PlainTransaction[] = [];
  /** Begins a transaction that locks new keys, and returns whether it had to flush or wait. */
  const lock = async (user: string, count: number): Promise<string> => {
    const transaction = gateways[open.length % 2 === 0 ? 0 : 1].begin(OPTIONS, userAccount(user));
    const keys = Array.from({ length: count }, (_, i) => utf8(`${open.length} ${i}`));
    open.push(transaction);
    link.sent.length = 0;
    const step = { type: "lock", keys, strength: "update" } as const;
    const result = transaction.runMaybeSync?.([], step);
    if (!(result instanceof Promise)) return "locked";
    const type = await Promise.race([result.then((end) => end.type), link.clock.advance(50).then(() => "waits")]);
    return link.sent.some((request) => request.type === "flush") ? `flushed, ${type}` : type;
  };
  expect([await lock("batch", 3_000), await lock("batch", 1_000)]).toEqual(["locked", "flushed, locked"]);
  open[1]?.abort();
  for (const count of [10, 1]) while ((await lock("batch", count)) === "locked");
  expect([await lock("batch", 1), await lock("web", 60)]).toEqual(["waits", "locked"]);
  for (const transaction of open) transaction.abort();
  await link.clock.advance(50);
  expect([link.busy, await lock("batch", 3_000)]).toEqual([0, "locked"]);
});
