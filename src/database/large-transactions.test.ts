/** `db.transaction` beyond the size of a call and of the write buffer, embedded and through a remote gateway. */
// @slow
import { describe, expect, it } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { Prng } from "../base/prng.ts";
import { defaultTxnLimits, LEADER_DISK_FULL } from "../txn/txn-limits.ts";
import { type Database, openDatabase } from "./database.ts";
import { OpenTransactions } from "./remote/open-transactions.ts";
import { RemoteTransactions } from "./remote/remote-transactions.ts";
import { TransactionSessions } from "./remote/transaction-sessions.ts";
import { MemoryCluster } from "./testing/memory-database.ts";
import { RemoteLink } from "./testing/remote-link.ts";

const ROWS = 120;
const limits = { ...defaultTxnLimits, transactionBytesMax: 1_000 };
const transaction = { limits, bufferRowsMax: 16, bufferBytesMax: 250, flushBytes: 100 };
const keyOf = (i: number): string => `${i % 2 === 0 ? "a" : "ü"}${String(i).padStart(3, "0")}`;
const keys = Array.from({ length: ROWS }, (_, i) => keyOf(i));

function remoteOf(cluster: MemoryCluster): Database {
  const { clock } = cluster.link;
  const sessions = new TransactionSessions(cluster.gateway, new OpenTransactions({ clock, openMax: 10 }));
  const prng = new Prng(1);
  const random = {
    unit: () => prng.unit(),
    below: (bound: number) => prng.below(bound),
    bytes: (length: number) => Uint8Array.from({ length }, () => prng.below(256)),
  };
  const link = new RemoteLink([sessions], clock);
  return openDatabase(new RemoteTransactions({ link, limits, clock, random }), { clock, random });
}

it("run-commit/timestamp-after-seals: also if the commit is the first call, which takes two timestamps", async () => {
  const cluster = new MemoryCluster([], { transaction });
  let readAt = 0;
  cluster.link.onSend = ({ type }) => {
    if (type === "flush") void cluster.link.take(1).then((at) => (readAt = at));
    return undefined;
  };
  const writes = keys.map((key) => ({ key: utf8(key), value: utf8("1") }));
  const outcome = await cluster.until(cluster.gateway.begin({ level: "serializable" }).commit(writes));
  expect(readAt).toBeGreaterThan(0);
  expect(outcome.type === "committed" && outcome.at).toBeGreaterThan(readAt);
});

it.each(["GROUP_NO_LEADER", "CLOSED"] as const)("a commit that is ended in its flush fails with %s", async (code) => {
  const cluster = new MemoryCluster([], { transaction });
  const { gateway, link } = cluster;
  const end = (): void =>
    code === "CLOSED" ? gateway.abandon() : gateway.majorityLost(new AlthingError(code, "none"));
  link.onSend = ({ type }) => {
    if (type === "flush") queueMicrotask(end);
  };
  const writes = keys.map((key) => ({ key: utf8(key), value: utf8("1") }));
  expect(await cluster.failureOf(gateway.begin({ level: "serializable" }).commit(writes))).toMatchObject({ code });
});

it("txn-calls/writes-first: a transaction cannot commit after a node with lower limits has rejected its writes", async () => {
  const cluster = new MemoryCluster([], { transaction: { limits: { ...limits, valueBytesMax: 50 } } });
  const db = remoteOf(cluster);
  const committed = db.transaction(async (tx) => {
    tx.put("a", 1);
    tx.put("b", "x".repeat(100));
    await tx.get("c").catch(() => undefined);
    tx.put("c", 1);
  });
  expect(await cluster.failureOf(committed)).toMatchObject({ code: "REQUEST_INVALID" });
  expect(await cluster.until(db.get("c"))).toBeUndefined();
});

it("a scan continues just after a key of the greatest length", async () => {
  const cluster = new MemoryCluster();
  const longest = "k".repeat(limits.keyBytesMax);
  const open = cluster.gateway.begin({ level: "serializable" });
  const scanFrom = (from: string): Promise<unknown> =>
    cluster.until(open.run([], { type: "scan", range: { from: utf8(from), to: undefined }, limit: 1, reverse: false }));
  expect(await scanFrom(`${longest}\0`)).toMatchObject({ type: "rows", rows: [] });
  expect(await scanFrom(`${longest}\0\0`)).toMatchObject({ type: "rejected" });
});

it.each(["rows", "locks"])(
  "gateway/no-flush-on-full-disk: an open transaction stops flushing %s when any node has no space for them",
  async (kind) => {
    let state: "free" | "full" | "exhausted" = "free";
    const isDiskFull = (addsData: boolean): boolean => state === "exhausted" || (addsData && state === "full");
    const cluster = new MemoryCluster(["m"], { transaction, isDiskFull });
    let flushes = 0;
    cluster.link.onSend = ({ type }) => {
      if (type === "flush" && ++flushes === 2) state = "full";
      if (type === "flush" && flushes === 4) state = "exhausted";
      return undefined;
    };
    const work = cluster.db.transaction(
      async (tx) => {
        for (const key of keys) await (kind === "rows" ? tx.put(key, key) : tx.get(key, { lock: "update" }));
      },
      { isolation: "read committed" },
    );
    expect(await cluster.failureOf(work)).toMatchObject({ code: "DISK_FULL" });
    await cluster.pass(100);
    expect([flushes, cluster.gateway.open, cluster.link.busy]).toEqual([kind === "rows" ? 2 : 4, 0, 0]);
  },
);

describe.each(["embedded", "remote"] as const)("a large transaction, %s", (kind) => {
  function open(): { cluster: MemoryCluster; db: Database; count: () => Promise<number> } {
    const cluster = new MemoryCluster(["m"], { transaction });
    const count = async (): Promise<number> => (await cluster.collect(cluster.db.scan())).length;
    return { cluster, db: kind === "remote" ? remoteOf(cluster) : cluster.db, count };
  }

  it.each(["serializable", "repeatable read", "read committed"] as const)(
    "reads its own writes, is invisible until its commit, and survives new leaders, at %s",
    async (isolation) => {
      const { cluster, db, count } = open();
      const work = db.transaction(
        async (tx) => {
          for (const key of keys) tx.put(key, key);
          await tx.flush();
          cluster.link.changeLeaders();
          expect(await cluster.db.getMany([keyOf(0), keyOf(1)])).toEqual([undefined, undefined]);
          const undone = tx.savepoint(async () => {
            for (const key of keys) tx.delete(key);
            expect(await tx.get(keyOf(0))).toBeUndefined();
            throw new Error("undo");
          });
          await expect(undone).rejects.toThrow("undo");
          await expect(tx.insert(keyOf(3), 0)).rejects.toMatchObject({ code: "ALREADY_EXISTS" });
          tx.delete(keyOf(0));
          const seen: unknown[] = [];
          for await (const [, value] of tx.scan({ reverse: true })) seen.push(value);
          expect(seen).toEqual(keys.slice(1).sort().reverse());
        },
        { isolation, maxAttempts: 1 },
      );
      await cluster.until(work);
      expect(await count()).toBe(ROWS - 1);
      expect([cluster.gateway.open, cluster.link.busy]).toEqual([0, 0]);
    },
  );

  it("holds more locks than its gateway and the leaders keep in memory", async () => {
    const { cluster, db } = open();
    const work = db.transaction(
      async (tx) => {
        for (const key of keys) await tx.get(key, { lock: "share" });
        expect(cluster.link.busy).toBeLessThanOrEqual(transaction.bufferRowsMax + 2);
        const lock = (strength: "share" | "update"): Promise<unknown> =>
          cluster.db.transaction((other) => other.get(keyOf(1), { lock: strength, waitMs: 0 }));
        await lock("share");
        await expect(lock("update")).rejects.toMatchObject({ code: "TXN_LOCK_TIMEOUT" });
      },
      { isolation: "read committed", maxAttempts: 1 },
    );
    await cluster.until(work);
    await cluster.until(cluster.db.put(keyOf(1), 1));
  });

  it("moves its locks to the tablets in the middle of a call with many keys", async () => {
    const cluster = new MemoryCluster(["m"]);
    const db = kind === "remote" ? remoteOf(cluster) : cluster.db;
    const many = Array.from({ length: 10_001 }, (_, i) => `k${i}`);
    await cluster.until(db.put("k10000", 7));
    const work = db.transaction(
      async (tx) => {
        expect((await tx.getMany(many, { lock: "update" })).indexOf(7)).toBe(10_000);
        await cluster.db.get("k0"); // after the requests that release the locks in memory
        expect(cluster.link.busy).toBeLessThan(10);
        const other = cluster.db.transaction((it) => it.get("k0", { lock: "share", waitMs: 0 }));
        await expect(other).rejects.toMatchObject({ code: "TXN_LOCK_TIMEOUT" });
      },
      { isolation: kind === "remote" ? "read committed" : "repeatable read", maxAttempts: 1 },
    );
    await cluster.until(work);
  });

  it("flush/locks-handed-over: is retried if it has lost a lock before its first flush", async () => {
    const { cluster, db } = open();
    const work = db.transaction(
      async (tx) => {
        const count = (await tx.get<number>("count", { lock: "update" })) ?? 0;
        if (tx.attempt === 1) {
          cluster.link.changeLeaders();
          await cluster.db.put("count", 10);
        }
        await tx.get("a", { lock: "update" }); // is validated first, and was not lost
        for (const key of ["count", ...keys]) tx.put(key, count + 1);
      },
      { isolation: "read committed" },
    );
    await cluster.until(work);
    expect(await cluster.until(db.get("count"))).toBe(11);
  });

  it("leaves nothing behind if its function throws, or a disk fills up while it does not await its writes", async () => {
    const { cluster, db, count } = open();
    const failing = db.transaction(async (tx) => {
      for (const key of keys) tx.put(key, key);
      await tx.flush();
      throw new Error("the last row is wrong");
    });
    expect(await cluster.failureOf(failing)).toMatchObject({ message: "the last row is wrong" });
    let flushes = 0;
    cluster.link.onSend = ({ type }) =>
      type === "flush" && ++flushes > 3 ? { type: "unavailable", why: LEADER_DISK_FULL } : undefined;
    const filling = db.transaction((tx) => {
      for (const key of keys) tx.put(key, key);
    });
    expect(await cluster.failureOf(filling)).toMatchObject({ code: "DISK_FULL" });
    await cluster.pass(100);
    expect([await count(), cluster.gateway.open, cluster.link.busy]).toEqual([0, 0, 0]);
  });
});
