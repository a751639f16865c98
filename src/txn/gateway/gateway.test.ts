/**
 * The gateway's duties, over real tablets in one process. `database.test.ts` tests databases and functions on top of
 * it.
 */
import { describe, expect, it } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { type Timestamp, timestamp } from "../../base/timestamp.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { RecoveryDriver } from "../recovery/recovery-driver.ts";
import type { IsolationLevel, PlainTransaction, PlainWrite, TransactionStep } from "../transaction-service.ts";
import { defaultTxnLimits, MALFORMED } from "../txn-limits.ts";
import { defaultCoordinatorOptions } from "./coordinator.ts";
import type { Gateway } from "./gateway.ts";

const put = (key: string, value: string): PlainWrite => ({ key: utf8(key), value: utf8(value) });
const read = (key: string): TransactionStep => ({ type: "read", keys: [utf8(key)] });
const lock = (key: string, waitMs?: number): TransactionStep => {
  const step = { type: "lock", keys: [utf8(key)], strength: "update" } as const;
  return waitMs === undefined ? step : { ...step, waitMs };
};
const begin = (gateway: Gateway, level: IsolationLevel = "serializable"): PlainTransaction => gateway.begin({ level });

async function valueOf(cluster: MemoryCluster, key: string): Promise<string | undefined> {
  const transaction = begin(cluster.gateway);
  const result = await cluster.until(transaction.run([], read(key)));
  transaction.abort();
  if (result.type !== "values") throw new Error(result.type);
  const [value] = result.values;
  return value === undefined ? undefined : fromUtf8(value);
}

const typesOf = (cluster: MemoryCluster): readonly string[] => cluster.link.sent.map(({ type }) => type);

describe("Gateway", () => {
  it("commits a single write with one call to the oracle and one request (gateway-txn/own-timestamp)", async () => {
    for (const level of ["serializable", "repeatable-read", "read-committed"] as const) {
      const cluster = new MemoryCluster();
      cluster.link.readsNow = false;
      const outcome = await cluster.until(begin(cluster.gateway, level).commit([put("a", "1")]));
      expect(outcome.type).toBe("committed");
      expect(cluster.link.oracleCalls).toBe(1);
      expect(typesOf(cluster)).toEqual(["one-phase-commit"]);
      expect(await valueOf(cluster, "a")).toBe("1");
    }
  });

  it("reads over a link that always needs five seconds (retried-request/growing-timeout)", async () => {
    const cluster = new MemoryCluster();
    await cluster.until(begin(cluster.gateway).commit([put("a", "1")]));
    const { link } = cluster;
    const send = link.send.bind(link);
    link.readsNow = false;
    link.send = (key, request, timeoutMs, done) =>
      send(key, request, timeoutMs, (response) => done(timeoutMs < 5_000 ? { type: "unknown" } : response));
    expect(await valueOf(cluster, "a")).toBe("1");
  });

  it("sends nothing but the commit where this process leads everything (gateway-txn/effects-first)", async () => {
    const both = { type: "read", keys: [utf8("a"), utf8("z")] } as const;
    for (const level of ["serializable", "repeatable-read", "read-committed"] as const) {
      const cluster = new MemoryCluster(["m"]);
      const transaction = begin(cluster.gateway, level);
      const reads = Array.from({ length: 3_000 }, () => transaction.run([], both)); // none nests in another
      expect((await cluster.until(Promise.all(reads))).at(-1)).toMatchObject({ values: [undefined, undefined] });
      const locked = transaction.run([put("z", "own")], { ...both, lock: "update" });
      expect(await cluster.until(locked)).toMatchObject({ values: [undefined, utf8("own")] });
      expect((await cluster.until(transaction.commit([put("a", "1")]))).type).toBe("committed");
      expect(cluster.link.oracleCalls).toBe(0);
      expect(typesOf(cluster).filter((type) => type === "read" || type === "lock")).toEqual([]);
      await cluster.pass(50);
      expect([await valueOf(cluster, "a"), await valueOf(cluster, "z")]).toEqual(["1", "own"]);
    }
  });

  it("runs calls in their order, whether they are awaited or not, and applies writes before the call that brings them", async () => {
    const cluster = new MemoryCluster(["m"]);
    const transaction = begin(cluster.gateway);
    const results = [
      transaction.run([], read("a")),
      transaction.run([put("a", "1"), put("z", "1")], read("a")),
      transaction.run([], { type: "savepoint", number: 1 }),
      transaction.run([put("a", "2")], read("a")),
      transaction.run([], { type: "roll-back-to", number: 1 }),
      transaction.run([], read("a")),
    ];
    const outcome = transaction.commit([put("b", "3")]);
    const seen = (await cluster.until(Promise.all(results))).map((result) =>
      result.type === "values" ? result.values.map((value) => value && fromUtf8(value)).join() : result.type,
    );
    expect(seen).toEqual(["", "1", "done", "2", "done", "1"]);
    expect((await cluster.until(outcome)).type).toBe("committed");
    expect([await valueOf(cluster, "a"), await valueOf(cluster, "b"), await valueOf(cluster, "z")]).toEqual([
      "1",
      "3",
      "1",
    ]);
  });

  it("rejects calls after the commit", async () => {
    const cluster = new MemoryCluster();
    const transaction = begin(cluster.gateway);
    const outcome = transaction.commit([]);
    await expect(transaction.run([], read("a"))).rejects.toMatchObject({ code: "REQUEST_INVALID" });
    await expect(transaction.commit([])).rejects.toMatchObject({ code: "REQUEST_INVALID" });
    expect((await cluster.until(outcome)).type).toBe("committed");
    expect(cluster.link.oracleCalls).toBe(0);
  });

  it("waits for a silent tablet as long as the transaction's own limit says", async () => {
    const cluster = new MemoryCluster([], { timeoutMs: 300 });
    cluster.link.onSend = () => "lost";
    const outcome = cluster.gateway.begin({ level: "serializable", commitMs: 30_000 }).commit([put("a", "1")]);
    await cluster.pass(20_000);
    cluster.link.servesProbes = true;
    cluster.link.onSend = () => undefined;
    expect((await cluster.until(outcome)).type).toBe("committed");
  });

  it("reports unknown when a one-phase commit and its probes are lost, and never repeats it (gateway-txn/sent-once)", async () => {
    const cluster = new MemoryCluster([], { timeoutMs: 300 });
    cluster.link.onSend = () => "lost";
    const outcome = await cluster.until(begin(cluster.gateway).commit([put("a", "1")]));
    expect(outcome).toEqual({ type: "unknown" });
    expect(cluster.link.sent.filter(({ type }) => type === "one-phase-commit")).toHaveLength(1);
    const sent = cluster.link.sent.length;
    await cluster.pass(10_000);
    expect(cluster.link.sent).toHaveLength(sent);
    expect(cluster.gateway.open).toBe(0);
  });

  it("finds out that a one-phase commit has happened when only its response was lost", async () => {
    const cluster = new MemoryCluster([], { timeoutMs: 300 });
    let isLost = false;
    cluster.link.servesProbes = true;
    cluster.link.onSend = ({ type }) => {
      if (type !== "one-phase-commit" || isLost) return undefined;
      isLost = true;
      return "lost-response";
    };
    expect((await cluster.until(begin(cluster.gateway).commit([put("a", "1")]))).type).toBe("committed");
  });

  it("commit/commit-point: reports no retry if recovery has committed, and the record is deleted", async () => {
    const commit = { ...defaultCoordinatorOptions, form: "staged" } as const;
    const cluster = new MemoryCluster(["m"], { transaction: { commit } });
    const { link, gateway } = cluster;
    link.onSend = ({ type }) => (type === "prepare" ? "lost-response" : undefined);
    const blocking = gateway.begin({ level: "read-committed", lockMs: 3_600_000, commitMs: 30_000 });
    const outcome = blocking.commit([put("a", "1"), put("z", "1")]);
    await cluster.pass(10);

    link.onSend = ({ type }) => (type === "prepare" || type === "heartbeat" ? "lost" : undefined);
    const timestamps = { next: () => link.take(1) };
    const recoveries = new RecoveryDriver({
      link,
      clock: link.clock,
      observer: { observe: () => undefined },
      timestamps,
    });
    const transaction = blocking.lockStatus?.()?.id ?? expect.unreachable();
    const decision = recoveries.settle({ transaction, anchor: utf8("a"), keys: [utf8("z")] });
    expect(await cluster.until(decision)).toMatchObject({ type: "committed" });
    expect([await valueOf(cluster, "a"), await valueOf(cluster, "z")]).toEqual(["1", "1"]);
    link.collectGarbage({ deletesRecords: true });

    link.onSend = () => undefined;
    expect(await cluster.until(outcome)).toEqual({ type: "unknown" });
  });

  it("has a timer while a transaction is open, and none when there is none (gateway/no-idle-timer)", async () => {
    const cluster = new MemoryCluster();
    await cluster.pass(100);
    const idle = cluster.link.clock.timerCount;
    const transaction = begin(cluster.gateway);
    expect(cluster.link.clock.timerCount).toBe(idle);
    await cluster.until(transaction.run([], lock("a")));
    expect(cluster.link.clock.timerCount).toBeGreaterThan(idle);
    await cluster.pass(100);
    expect(typesOf(cluster)).not.toContain("heartbeat"); // most transactions have ended by now
    await cluster.pass(10_000); // longer than a tablet keeps locks without a heartbeat
    expect(typesOf(cluster)).toContain("heartbeat");
    expect(cluster.link.busy).toBe(1);
    expect((await cluster.until(transaction.commit([put("a", "1")]))).type).toBe("committed");
    await cluster.pass(100);
    expect(cluster.link.clock.timerCount).toBe(idle);
    expect(cluster.link.busy).toBe(0);
  });

  it("takes the snapshot after the locks when the first step only locks", async () => {
    const cluster = new MemoryCluster();
    const [first, second] = [begin(cluster.gateway), begin(cluster.gateway)];
    await cluster.until(first.run([], lock("a")));
    const locked = second.run([], lock("a"));
    const seen = second.run([], read("a"));
    expect((await cluster.until(first.commit([put("a", "1")]))).type).toBe("committed");
    expect(await cluster.until(locked)).toEqual({ type: "locked" });
    expect(await cluster.until(seen)).toMatchObject({ type: "values", values: [utf8("1")] });
    expect((await cluster.until(second.commit([put("a", "2")]))).type).toBe("committed");
  });

  it("does not use a timestamp for a later request to the oracle (gateway-txn/own-timestamp)", async () => {
    const responses: ((at: number) => void)[] = [];
    const timestamps = {
      take: () => new Promise<Timestamp>((resolve) => void responses.push((at) => resolve(timestamp(at)))),
    };
    const cluster = new MemoryCluster([], { timestamps, transaction: { statementMs: 100 } });
    cluster.link.readsNow = false;
    const transaction = begin(cluster.gateway, "read-committed");
    const begun = transaction.run([], { type: "savepoint", number: 1 });
    responses[0]?.(2_000_001);
    await cluster.until(begun);
    expect(await cluster.until(transaction.run([], read("a")))).toMatchObject({ type: "failed", isRecoverable: true });
    await cluster.until(transaction.run([], { type: "roll-back-to", number: 1 }));
    const seen = transaction.run([], read("a"));
    await cluster.pass(10);
    responses[1]?.(2_000_002); // taken for an earlier read
    await cluster.pass(10);
    responses[2]?.(2_000_003);
    await cluster.until(seen);
    expect(cluster.link.sent.filter(({ type }) => type === "read")).toMatchObject([{ at: 2_000_003 }]);
    transaction.abort();
  });

  it("breaks a deadlock between two gateways: the younger transaction is aborted, the other commits", async () => {
    const cluster = new MemoryCluster(["m"]);
    const [older, younger] = [begin(cluster.gateway), begin(cluster.newGateway())];
    await cluster.until(older.run([], lock("a")));
    await cluster.until(younger.run([], lock("z")));
    const startMs = cluster.link.clock.monotonicMs();
    const first = older.run([], lock("z"));
    const second = await cluster.until(younger.run([], lock("a")));
    expect(second).toMatchObject({ type: "failed", outcome: { type: "aborted", why: { type: "deadlock" } } });
    expect(await cluster.until(first)).toEqual({ type: "locked" });
    expect(cluster.link.clock.monotonicMs() - startMs).toBeLessThan(500);
    expect(await cluster.until(younger.commit([]))).toMatchObject({ type: "aborted" });
    expect((await cluster.until(older.commit([put("a", "1")]))).type).toBe("committed");
    await cluster.pass(100);
    expect(cluster.link.busy).toBe(0);
  });

  it("deadlock/confirmed-edge: releases a stale lock that does not include the lock that its holder has lost", async () => {
    const cluster = new MemoryCluster();
    const [holder, waiter] = [begin(cluster.gateway), begin(cluster.newGateway())];
    const table = { type: "lock", keys: [utf8("t")] } as const;
    await cluster.until(holder.run([], { ...table, strength: "key-share" }));
    cluster.link.changeLeaders();
    await cluster.until(holder.run([], { type: "savepoint", number: 1 }));
    await cluster.until(holder.run([], { ...table, strength: "table-share" }));
    await cluster.until(holder.run([], { type: "roll-back-to", number: 1 }));
    await cluster.until(waiter.run([], lock("a")));
    void holder.run([], lock("a"));
    expect(await cluster.until(waiter.run([], { ...table, strength: "key-share" }))).toEqual({ type: "locked" });
    for (const transaction of [holder, waiter]) transaction.abort();
  });

  it("lock-order/spare-locks: sends heartbeats for a spare lock, so that it can be reclaimed later", async () => {
    const cluster = new MemoryCluster();
    const transaction = begin(cluster.gateway, "read-committed");
    const at = await cluster.link.take(1);
    const keys = [utf8("a")];
    const step = { type: "lock-rows", keys, strength: "update", waitMs: 0, at, skipsLocked: false } as const;
    await cluster.until(transaction.run([], step));
    transaction.abandonLocks?.(0);
    await cluster.pass(2 * defaultTxnLimits.lockTtlMs);
    expect(await cluster.until(transaction.run([], step))).toEqual({ type: "row-locks", states: ["locked"] });
    expect(await cluster.until(transaction.commit([put("a", "1")]))).toMatchObject({ type: "committed" });
  });

  it("gives up a transaction that waits for a lock, and releases its locks", async () => {
    const cluster = new MemoryCluster();
    const [holder, waiter] = [begin(cluster.gateway), begin(cluster.gateway)];
    await cluster.until(holder.run([], lock("a")));
    await cluster.until(waiter.run([], lock("b")));
    const waiting = waiter.run([], lock("a"));
    const next = waiter.commit([put("b", "never")]);
    await cluster.pass(20);
    waiter.abort();
    expect(await waiting).toMatchObject({ type: "failed", isRecoverable: false });
    expect(await next).toEqual({ type: "aborted", why: { type: "rollback" } });
    expect((await cluster.until(begin(cluster.gateway).run([], lock("b", 0)))).type).toBe("locked");
    holder.abort();
    expect(await valueOf(cluster, "b")).toBeUndefined();
  });

  it("responds immediately when a commit in progress is given up: unknown if it may still succeed", async () => {
    const cluster = new MemoryCluster(["m"]);
    for (const [held, expected] of [
      ["one-phase-commit", "unknown"],
      ["prepare", "retry"],
      ["decide", "unknown"],
    ] as const) {
      cluster.link.onSend = ({ type }) => (type === held ? "lost" : undefined);
      const transaction = begin(cluster.gateway);
      const writes = held === "one-phase-commit" ? [put("a", held)] : [put("a", held), put("z", held)];
      const outcome = transaction.commit(writes);
      await cluster.pass(20);
      transaction.abort();
      expect((await outcome).type).toBe(expected);
      cluster.link.onSend = () => undefined;
      await cluster.pass(12_000);
      expect(cluster.gateway.open).toBe(0);
      const values = [await valueOf(cluster, "a"), await valueOf(cluster, "z")];
      if (expected === "retry") expect(values).not.toContain(held);
      else if (held === "decide") expect(values).toEqual([held, held]);
    }
  });

  it("fails with the error of the oracle, and has sent nothing", async () => {
    const cluster = new MemoryCluster();
    const error = new AlthingError("GROUP_NO_LEADER", "Cannot get a timestamp: no leader is reachable");
    cluster.link.oracleError = error;
    const transaction = begin(cluster.gateway);
    const second = transaction.run([], read("b"));
    await expect(transaction.run([], read("a"))).rejects.toBe(error);
    await expect(second).rejects.toBe(error);
    await expect(begin(cluster.gateway).commit([put("a", "1")])).rejects.toBe(error);
    expect(cluster.link.sent).toEqual([]);
    expect(cluster.gateway.open).toBe(0);
  });

  it("rejects a commit that is too large, and says why", async () => {
    const limits = { keyBytesMax: 8, valueBytesMax: 8, transactionBytesMax: 16 };
    const cluster = new MemoryCluster([], { transaction: { limits } });
    const failure = await cluster.failureOf(begin(cluster.gateway).commit([put("a", "123456789")]));
    expect(failure).toMatchObject({ code: "REQUEST_TOO_LARGE" });
    await cluster.pass(100);
    expect([cluster.gateway.open, cluster.link.busy]).toEqual([0, 0]);
  });

  it("does not wait for the oracle forever", async () => {
    const cluster = new MemoryCluster([], { transaction: { statementMs: 500 } });
    const failed = { type: "aborted", why: { type: "statement-timeout" } } as const;
    for (const isSaved of [false, true]) {
      const transaction = begin(cluster.gateway);
      await cluster.until(transaction.run([], isSaved ? { type: "savepoint", number: 1 } : lock("a")));
      cluster.link.oracleError = new AlthingError("GROUP_NO_LEADER", "Cannot get a timestamp: no leader is reachable");
      // Its writes need a snapshot, and there is none yet.
      expect(await cluster.until(transaction.commit([put("a", "1")]))).toEqual(failed);
      cluster.link.oracleError = undefined;
      await cluster.pass(100);
      expect([cluster.gateway.open, cluster.link.busy]).toEqual([0, 0]);
    }
  });

  it("rejects the release of, and a rollback to, a savepoint that does not exist", async () => {
    const cluster = new MemoryCluster();
    const transaction = begin(cluster.gateway);
    const steps = [
      { type: "savepoint", number: 1 },
      { type: "savepoint", number: 2 },
      { type: "roll-back-to", number: 1 },
      { type: "release", number: 2 },
      { type: "release", number: 1 },
      { type: "roll-back-to", number: 1 },
    ] as const;
    const results = await cluster.until(Promise.all(steps.map((step) => transaction.run([], step))));
    expect(results.map(({ type }) => type)).toEqual(["done", "done", "done", "rejected", "done", "rejected"]);
    expect((await cluster.until(transaction.commit([]))).type).toBe("committed");
  });

  it("asks the oracle again for a commit in progress", async () => {
    const cluster = new MemoryCluster();
    const transaction = begin(cluster.gateway);
    await cluster.until(transaction.run([], read("a")));
    cluster.link.oracleError = new AlthingError("GROUP_NO_LEADER", "Cannot get a timestamp: no leader is reachable");
    const outcome = transaction.commit([put("a", "1")]);
    await cluster.pass(1_000);
    cluster.link.oracleError = undefined;
    expect((await cluster.until(outcome)).type).toBe("committed");
  });
});

describe("Gateway.close()", () => {
  it("ends open transactions with CLOSED, waits for commits, and begins no more (gateway/close)", async () => {
    const cluster = new MemoryCluster(["m"]);
    const [open, waiting, committing] = [1, 2, 3].map(() => begin(cluster.gateway));
    if (open === undefined || waiting === undefined || committing === undefined) throw new Error("three were begun");
    await cluster.until(open.run([], lock("a")));
    const blocked = waiting.run([], lock("a"));
    const outcome = committing.commit([put("b", "1"), put("z", "1")]);
    await cluster.pass(0);
    const closing = cluster.gateway.close();
    await expect(blocked).rejects.toMatchObject({ code: "CLOSED" });
    expect((await cluster.until(outcome)).type).toBe("committed");
    await cluster.until(closing);
    await expect(open.commit([put("a", "1")])).rejects.toMatchObject({ code: "CLOSED" });
    expect(() => begin(cluster.gateway)).toThrow(AlthingError);
    await cluster.pass(100);
    expect(cluster.link.busy).toBe(0);
    const sent = cluster.link.sent.length;
    await cluster.pass(10_000);
    expect(cluster.link.sent).toHaveLength(sent);
  });

  it("reports unknown for a commit that is not decided in time (gateway/close)", async () => {
    const cluster = new MemoryCluster([], { closeMs: 500 });
    cluster.link.onSend = () => "lost";
    const outcome = begin(cluster.gateway).commit([put("a", "1")]);
    await cluster.pass(10);
    await cluster.until(cluster.gateway.close());
    expect(await outcome).toEqual({ type: "unknown" });
  });

  it("responds to every client immediately in a process that cannot continue (gateway/close)", async () => {
    const cluster = new MemoryCluster(["m"]);
    cluster.link.onSend = () => "lost";
    const [open, committing, late] = [1, 2, 3].map(() => begin(cluster.gateway));
    if (open === undefined || committing === undefined || late === undefined) throw new Error("three were begun");
    const reading = expect(open.run([], lock("a"))).rejects.toMatchObject({ code: "CLOSED" });
    const outcome = committing.commit([put("b", "1")]);
    await cluster.pass(10);
    const closing = cluster.gateway.close();
    const { clock } = cluster.link;
    const nowMs = clock.monotonicMs();
    cluster.gateway.abandon();
    await reading;
    expect(await outcome).toEqual({ type: "unknown" });
    await closing;
    await cluster.gateway.close();
    expect(clock.monotonicMs()).toBe(nowMs);
    await expect(late.commit([put("a", "1")])).rejects.toMatchObject({ code: "CLOSED" });
    expect(() => begin(cluster.gateway)).toThrow(AlthingError);
  });
});

describe("cleanup after a commit", () => {
  it("gateway/delayed-cleanup: is sent with the next request, or alone after a short delay", async () => {
    const cluster = new MemoryCluster(["m"]);
    const { gateway, link } = cluster;
    const types = (): string => link.sent.map(({ type }) => type).join(" ");
    expect((await cluster.until(begin(gateway).commit([put("a", "1"), put("z", "1")]))).type).toBe("committed");
    expect(types()).toBe("prepare prepare decide");
    const next = begin(gateway).commit([put("b", "1")]);
    await cluster.pass(0);
    expect(types()).toBe("prepare prepare decide resolve resolve");
    await cluster.until(next);
    await cluster.pass(100);
    expect(types()).toBe("prepare prepare decide resolve resolve");
    expect(gateway.open).toBe(0);
  });

  it("gateway/delayed-cleanup: is not delayed while a request may wait for it", async () => {
    const cluster = new MemoryCluster(["m"]);
    const { gateway, link } = cluster;
    const resolves = (): number => link.sent.filter(({ type }) => type === "resolve").length;
    const [holder, waiter] = [begin(gateway), begin(gateway)];
    await cluster.until(holder.run([], lock("z")));
    const waiting = waiter.run([], lock("z"));
    await cluster.pass(0);
    await cluster.until(holder.commit([put("a", "1"), put("z", "1")]));
    expect(resolves()).toBe(2);
    await cluster.until(waiting);
    await cluster.until(waiter.commit([put("a", "2"), put("z", "2")]));
    expect(resolves()).toBe(2);
  });
});

describe.each(["unavailable", "unknown"] as const)("commit/contained-outage: a tablet that is %s", (type) => {
  const failure = type === "unknown" ? ({ type } as const) : ({ type, why: "no leader" } as const);
  const commit = { ...defaultCoordinatorOptions, form: "staged" } as const;

  /** The tablet of the keys below `m` fails until the returned function is called. */
  function outage(cluster: MemoryCluster): () => void {
    const { link } = cluster;
    const send = link.send.bind(link);
    link.readsNow = false;
    link.send = (key, request, timeoutMs, done) => {
      if (fromUtf8(key) >= "m") return send(key, request, timeoutMs, done);
      const timer = link.clock.timer(type === "unknown" ? timeoutMs : 1, () => done(failure));
      return () => timer.cancel();
    };
    return () => void (link.send = send);
  }

  it("leaves no intent elsewhere if it is the anchor", async () => {
    const cluster = new MemoryCluster(["m"], { transaction: { commit } });
    const end = outage(cluster);
    await cluster.until(begin(cluster.gateway).commit([put("b", "1")])); // the gateway notices the outage
    const outcome = await cluster.until(begin(cluster.gateway).commit([put("a", "1"), put("z", "1")]));
    expect(outcome.type).not.toBe("committed");
    expect(await valueOf(cluster, "z")).toBeUndefined();
    await cluster.link.clock.advance(10_000);
    end();
    const later = await cluster.until(begin(cluster.gateway).commit([put("a", "2"), put("z", "2")]));
    expect([later.type, await valueOf(cluster, "z")]).toEqual(["committed", "2"]);
  });

  it("does not keep the anchor's keys blocked if it is another participant", async () => {
    const cluster = new MemoryCluster(["m"], { transaction: { commit } });
    const end = outage(cluster);
    const outcome = await cluster.until(begin(cluster.gateway).commit([put("z", "1"), put("a", "1")]));
    expect(outcome.type).toBe("unknown");
    await cluster.link.clock.advance(10_000);
    expect(await valueOf(cluster, "z")).toBeUndefined();
    end();
    expect(await valueOf(cluster, "a")).toBeUndefined();
  });
});

describe("a wait for a lock", () => {
  async function waiting(waitMs: number) {
    const cluster = new MemoryCluster();
    cluster.link.readsNow = false;
    await cluster.until(begin(cluster.gateway).run([], lock("a")));
    const result = cluster.gateway.begin({ level: "read-committed", lockMs: 3_600_000 }).run([], lock("a", waitMs));
    return { cluster, result };
  }

  it("ends if the tablet stops responding, and not while it responds", async () => {
    const { cluster, result } = await waiting(3_600_000);
    let isDone = false;
    void result.then(() => (isDone = true));
    await cluster.pass(35_000);
    expect(isDone).toBe(false);
    cluster.link.onSend = () => "lost";
    await cluster.pass(35_000);
    expect(isDone).toBe(true);
    expect(await result).toMatchObject({ outcome: { why: { type: "statement-timeout" } } });
  });

  it("asks a new leader only for the rest of its time", async () => {
    const { cluster } = await waiting(1_000);
    await cluster.pass(600);
    cluster.link.changeLeaders();
    await cluster.pass(100);
    const retry = cluster.link.sent.findLast((request) => request.type === "lock");
    expect(retry?.waitMs).toBeLessThan(400);
  });
});

describe("gateway-txn/malformed-is-final", () => {
  const scan = { type: "scan", range: { from: utf8("a"), to: undefined }, reverse: false, limit: 10 } as const;
  const rejecting = (cluster: MemoryCluster, ...types: readonly string[]): void => {
    cluster.link.onSend = ({ type }) =>
      types.includes(type) ? { type: "unavailable", why: `${MALFORMED}it names no key` } : undefined;
  };

  it.each([read("a"), lock("a"), scan])("a $type is sent once", async (step) => {
    const cluster = new MemoryCluster();
    rejecting(cluster, step.type);
    await expect(cluster.until(begin(cluster.gateway).run([], step))).rejects.toMatchObject({
      code: "REQUEST_INVALID",
    });
    expect(typesOf(cluster).filter((type) => type === step.type)).toHaveLength(1);
  });

  it("a commit in two tablets leaves nothing behind", async () => {
    const cluster = new MemoryCluster(["m"]);
    const writes = [put("a", "1"), put("z", "1")];
    cluster.link.onSend = (request) =>
      request.type === "prepare" && request.work.writes.some(({ key }) => fromUtf8(key) === "z")
        ? { type: "unavailable", why: `${MALFORMED}the transaction is over the limit` }
        : undefined;
    const committing = cluster.until(begin(cluster.gateway).commit(writes));
    await expect(committing).rejects.toMatchObject({ code: "REQUEST_TOO_LARGE", retry: "never" });
    expect(typesOf(cluster).filter((type) => type === "prepare")).toHaveLength(2);
    expect(await valueOf(cluster, "a")).toBeUndefined();
  });
});
