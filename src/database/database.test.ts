/**
 * The database as programs use it. Its gateway is tested in `gateway.test.ts`, crashes during a commit in
 * `test/sim/txn`.
 */
import { describe, expect, it } from "vitest";
import { AlthingError } from "../base/errors.ts";
import type { WaitOptions } from "../ports/deadline.ts";
import type { Database } from "./database.ts";
import type { DatabaseTransaction } from "./database-transaction.ts";
import { collected, MemoryCluster } from "./testing/memory-database.ts";
import { byteValues, jsonOf, textValues } from "./value-codec.ts";

const numbersOf = (cluster: MemoryCluster, splits = cluster.db): Database<number> =>
  splits.withValues(jsonOf<number>());
const increment = async (tx: DatabaseTransaction<number>): Promise<void> => {
  tx.put("counter", ((await tx.get("counter")) ?? 0) + 1);
};
/** A gate that a test opens. */
function gate(): { readonly opened: Promise<void>; readonly open: () => void } {
  const { promise, resolve } = Promise.withResolvers<void>();
  return { opened: promise, open: resolve };
}

describe("transaction()", () => {
  it("rejects a scan that would lock keys outside a transaction", () => {
    const options = { prefix: ["a"], lock: "update" };
    expect(() => numbersOf(new MemoryCluster()).scan(options)).toThrow("scan them in db.transaction()");
  });

  it("moves money between accounts in different tablets, and returns what the function returns", async () => {
    const cluster = new MemoryCluster(["0account\0\x19\x02"]); // ["account", 2]
    const accounts = numbersOf(cluster);
    await cluster.until(Promise.all([accounts.put(["account", 1], 100), accounts.put(["account", 2], 0)]));
    const left = await cluster.until(
      accounts.transaction(async (tx) => {
        const from = (await tx.get(["account", 1])) ?? 0;
        const to = (await tx.get(["account", 2])) ?? 0;
        tx.put(["account", 1], from - 10);
        tx.put(["account", 2], to + 10);
        return from - 10;
      }),
    );
    expect(left).toBe(90);
    expect(
      await cluster.until(
        accounts.getMany([
          ["account", 1],
          ["account", 2],
          ["account", 3],
        ]),
      ),
    ).toEqual([90, 10, undefined]);
    expect(cluster.link.sent.some(({ type }) => type === "prepare")).toBe(true);
  });

  it("runs again after a conflict: 50 concurrent increments are all counted, each after at most two retries (txn-runner/retry-locks-first)", async () => {
    for (const isolation of ["serializable", "repeatable-read"] as const) {
      const cluster = new MemoryCluster();
      const counters = numbersOf(cluster);
      const runs: number[] = [];
      const all = Array.from({ length: 50 }, () =>
        counters.transaction(
          async (tx) => {
            runs.push(tx.attempt);
            await increment(tx);
          },
          { isolation },
        ),
      );
      await cluster.until(Promise.all(all));
      expect(await cluster.until(counters.get("counter"))).toBe(50);
      expect(runs.length).toBeGreaterThan(50);
      expect(Math.max(...runs)).toBeLessThanOrEqual(3); // txn-runner/retry-locks-first
    }
  });

  it.each(["serializable", "repeatable-read", "read-committed"] as const)(
    "runs once at %s when the first read locks its key",
    async (isolation) => {
      const cluster = new MemoryCluster();
      const counters = numbersOf(cluster);
      let runs = 0;
      const all = Array.from({ length: 20 }, () =>
        counters.transaction(
          async (tx) => {
            runs++;
            tx.put("counter", ((await tx.get("counter", { lock: "update" })) ?? 0) + 1);
          },
          { isolation },
        ),
      );
      await cluster.until(Promise.all(all));
      expect(await cluster.until(counters.get("counter"))).toBe(20);
      expect(runs).toBe(20);
    },
  );

  it("keeps a rule over two keys at serializable, and not at repeatable-read", async () => {
    for (const isolation of ["serializable", "repeatable-read"] as const) {
      const cluster = new MemoryCluster(["Pm"]);
      const { db } = cluster;
      await cluster.until(Promise.all([db.put("ada", true), db.put("zoe", true)]));
      // One of the two may leave only if the other one stays on duty.
      const leave = (name: string): Promise<void> =>
        db.transaction(
          async (tx) => {
            const onDuty = (await tx.getMany(["ada", "zoe"])).filter((is) => is === true);
            if (onDuty.length > 1) tx.put(name, false);
          },
          { isolation },
        );
      await cluster.until(Promise.all([leave("ada"), leave("zoe")]));
      const left = (await cluster.until(db.getMany(["ada", "zoe"]))).filter((is) => is === true);
      expect(left).toHaveLength(isolation === "serializable" ? 1 : 0);
    }
  });

  it("rolls back when the function throws, and passes its error on unchanged (txn-runner/error-unchanged)", async () => {
    const cluster = new MemoryCluster();
    const mine = new Error("out of stock");
    const failure = await cluster.failureOf(
      cluster.db.transaction(async (tx) => {
        tx.put("a", 1);
        await tx.get("b", { lock: "update" });
        throw mine;
      }),
    );
    expect(failure).toBe(mine);
    expect(await cluster.until(cluster.db.get("a"))).toBeUndefined();
    await cluster.pass(100);
    expect(cluster.link.busy).toBe(0);
  });

  it("runs again even if the function caught the conflict, or threw another error because of it", async () => {
    for (const swallow of [() => undefined, () => Promise.reject(new Error("something went wrong"))]) {
      const cluster = new MemoryCluster();
      const { db } = cluster;
      await cluster.until(db.put("a", 0));
      const runs: number[] = [];
      await cluster.until(
        db.transaction(async (tx) => {
          runs.push(tx.attempt);
          await tx.get("b");
          if (tx.attempt === 1) await db.put("a", 1); // another transaction
          await tx.get("a", { lock: "update" }).catch(swallow);
          tx.put("b", 1);
        }),
      );
      expect(runs).toEqual([1, 2]);
    }
  });

  it("does not run again when the outcome is unknown, because the writes may have happened (txn-runner/safe-retry)", async () => {
    const cluster = new MemoryCluster([], { timeoutMs: 300 });
    const counters = numbersOf(cluster);
    let runs = 0;
    let isLost = false;
    cluster.link.onSend = ({ type }) => {
      if (type !== "one-phase-commit") return undefined;
      if (isLost) return "lost";
      isLost = true;
      return "lost-response";
    };
    const failure = await cluster.failureOf(
      counters.transaction(async (tx) => {
        runs++;
        await increment(tx);
      }),
    );
    expect(failure).toMatchObject({ code: "OUTCOME_UNKNOWN", retry: "unsafe" });
    expect(runs).toBe(1);
    expect(await cluster.until(counters.get("counter"))).toBe(1); // here they have
    expect(await cluster.failureOf(counters.put("counter", 7))).toMatchObject({ code: "OUTCOME_UNKNOWN" });
  });

  it("tries again after a pause when the cluster is overloaded", async () => {
    const cluster = new MemoryCluster();
    const { db } = cluster;
    cluster.link.oracleError = new AlthingError("GROUP_OVERLOADED", "Cannot get a timestamp: too many wait");
    const all = Promise.all([db.put("a", 1), db.transaction((tx) => tx.put("b", 1)), db.get("c")]);
    await cluster.pass(20);
    cluster.link.oracleError = undefined;
    await cluster.until(all);
    expect(await cluster.until(db.getMany(["a", "b"]))).toEqual([1, 1]);
  });

  it("fails after its last retry, and says why", async () => {
    const cluster = new MemoryCluster();
    const { db } = cluster;
    let runs = 0;
    const failure = await cluster.failureOf(
      db.transaction(
        async (tx) => {
          runs++;
          await tx.get("a");
          await db.put("a", runs);
          tx.put("b", 1);
        },
        { maxAttempts: 4 },
      ),
    );
    expect(failure).toMatchObject({ code: "TXN_RETRY", retry: "safe", details: { why: "changed" } });
    expect(runs).toBe(4);
  });
});

describe("waiting for locks", () => {
  /** Two transactions that lock the same two keys in opposite order. */
  async function cross(cluster: MemoryCluster, maxAttempts: number): Promise<readonly PromiseSettledResult<void>[]> {
    const met = [gate(), gate()];
    const both = ["a", "z"].map((first, i) =>
      cluster.db.transaction(
        async (tx) => {
          await tx.get(first, { lock: "update" });
          met[i]?.open();
          if (tx.attempt === 1) await met[1 - i]?.opened;
          await tx.get(first === "a" ? "z" : "a", { lock: "update" });
          tx.put(first, i);
        },
        { maxAttempts },
      ),
    );
    return await cluster.until(Promise.allSettled(both));
  }

  it("ends after a deadlock: one transaction is aborted and runs again", async () => {
    const cluster = new MemoryCluster(["Pm"]);
    expect((await cross(cluster, 6)).map(({ status }) => status)).toEqual(["fulfilled", "fulfilled"]);
    expect(cluster.link.clock.monotonicMs()).toBeLessThan(2_000);
  });

  it("ends with TXN_DEADLOCK if that transaction may not run again", async () => {
    const ends = await cross(new MemoryCluster(["Pm"]), 1);
    const failed = ends.flatMap((end) => (end.status === "rejected" ? [end.reason as unknown] : []));
    expect(failed).toEqual([expect.objectContaining({ code: "TXN_DEADLOCK", retry: "safe" })]);
  });

  it("also happens for a single write when another transaction has locked its key", async () => {
    const cluster = new MemoryCluster();
    const { db } = cluster;
    const { opened, open } = gate();
    const holder = db.transaction(async (tx) => {
      await tx.get("a", { lock: "update" });
      await opened;
      tx.put("a", "first");
    });
    await cluster.pass(10);
    const second = db.put("a", "second");
    const third = db.transaction((tx) => tx.put("a", "third"));
    await cluster.pass(1_000);
    const sent = cluster.link.sent.filter(({ type }) => type === "one-phase-commit");
    expect(sent).toHaveLength(2); // they wait in the lock queue instead of trying again and again
    open();
    await cluster.until(Promise.all([holder, second, third]));
    expect(["second", "third"]).toContain(await cluster.until(db.get("a")));
  });

  it("ends with TXN_LOCK_TIMEOUT after waitMs; a savepoint keeps the rest of the transaction", async () => {
    const cluster = new MemoryCluster();
    const { db } = cluster;
    const { opened, open } = gate();
    const holder = db.transaction(async (tx) => {
      await tx.get("a", { lock: "update" });
      await opened;
    });
    await cluster.pass(10);
    for (const waitMs of [0, 200]) {
      const startMs = cluster.link.clock.monotonicMs();
      const failure = await cluster.failureOf(db.transaction((tx) => tx.get("a", { lock: "share", waitMs })));
      expect(failure).toMatchObject({ code: "TXN_LOCK_TIMEOUT" });
      const tookMs = cluster.link.clock.monotonicMs() - startMs;
      expect(tookMs).toBeGreaterThanOrEqual(waitMs);
      expect(tookMs).toBeLessThan(waitMs + 100);
    }
    const took = await cluster.until(
      db.transaction(async (tx) => {
        for (const job of ["a", "b"]) {
          const isMine = tx.savepoint(() => tx.get(job, { lock: "update", waitMs: 0 })).then(() => true);
          if (!(await isMine.catch(() => false))) continue;
          tx.put(job, "taken");
          return job;
        }
        return undefined;
      }),
    );
    expect(took).toBe("b");
    open();
    await cluster.until(holder);
  });
});

describe("savepoint()", () => {
  it("undoes its own writes when it throws, and no others", async () => {
    const cluster = new MemoryCluster();
    const seen = await cluster.until(
      cluster.db.transaction(async (tx) => {
        tx.put("a", 1);
        const oops = new Error("oops");
        const failure = await tx
          .savepoint(async () => {
            tx.put("a", 2);
            await tx.savepoint(() => tx.put("b", 2));
            expect(await tx.getMany(["a", "b"])).toEqual([2, 2]);
            tx.put("c", 2);
            throw oops;
          })
          .catch((error: unknown) => error);
        expect(failure).toBe(oops);
        tx.put("d", 1);
        return await tx.getMany(["a", "b", "c", "d"]);
      }),
    );
    expect(seen).toEqual([1, undefined, undefined, 1]);
    expect(await cluster.until(cluster.db.getMany(["a", "b", "c", "d"]))).toEqual([1, undefined, undefined, 1]);
  });

  it.each(["savepoint", "put"])("txn-calls/savepoints-alone: a concurrent %s is not undone silently", async (call) => {
    const cluster = new MemoryCluster();
    const work = cluster.db.transaction(async (tx) => {
      const { promise: written, resolve } = Promise.withResolvers<void>();
      const failing = tx.savepoint(() => written.then(() => Promise.reject(new Error("no"))));
      const write = async () => (call === "put" ? tx.put("a", 1) : await tx.savepoint(() => tx.put("a", 1)));
      await Promise.allSettled([failing, write().finally(resolve)]);
    });
    expect(String(await cluster.failureOf(work))).toContain("await each savepoint");
  });

  it("fails the transaction when two savepoints overlap", async () => {
    const cluster = new MemoryCluster();
    const failure = await cluster.failureOf(
      cluster.db.transaction(async (tx) => {
        const one = tx.savepoint(() => tx.get("a"));
        const two = tx.savepoint(async () => {
          for (const key of ["b", "c", "d"]) await tx.get(key);
        });
        await Promise.allSettled([one, two]);
      }),
    );
    expect(failure).toMatchObject({ code: "REQUEST_INVALID", message: expect.stringMatching(/await each/) as string });
  });
});

describe("calls that the function does not await", () => {
  it("are finished before the commit (txn-calls/commit-awaits-all)", async () => {
    const cluster = new MemoryCluster();
    await cluster.until(
      cluster.db.transaction((tx) => {
        void tx.insert("a", 1);
        void tx.savepoint(async () => {
          await tx.get("x");
          tx.put("b", 1);
        });
      }),
    );
    expect(await cluster.until(cluster.db.getMany(["a", "b"]))).toEqual([1, 1]);
  });

  it("prevent the commit if they fail (txn-calls/commit-awaits-all)", async () => {
    const cluster = new MemoryCluster();
    await cluster.until(cluster.db.put("a", 0));
    const failure = await cluster.failureOf(
      cluster.db.transaction((tx) => {
        void tx.insert("a", 1);
        tx.put("b", 1);
      }),
    );
    expect(failure).toMatchObject({ code: "ALREADY_EXISTS" });
    expect(await cluster.until(cluster.db.get("b"))).toBeUndefined();
  });

  it("fail after the transaction has ended", async () => {
    const cluster = new MemoryCluster();
    const { db } = cluster;
    const tx = await cluster.until(db.transaction((given) => given));
    expect(() => tx.put("a", 1)).toThrow(expect.objectContaining({ code: "REQUEST_INVALID" }));
    await expect(tx.get("a")).rejects.toMatchObject({ code: "REQUEST_INVALID" });
  });
});

describe("insert()", () => {
  it("fails with ALREADY_EXISTS, also for the transaction's own writes, and the transaction continues", async () => {
    const cluster = new MemoryCluster();
    await cluster.until(cluster.db.put("a", 0));
    const codes = await cluster.until(
      cluster.db.transaction(async (tx) => {
        const found: unknown[] = [];
        const insert = (key: string): Promise<unknown> =>
          tx.insert(key, 1).catch((error: unknown) => (error instanceof AlthingError ? error.code : error));
        found.push(await insert("a"), await insert("b"), await insert("b"));
        tx.delete("a");
        found.push(await insert("a"));
        return found;
      }),
    );
    expect(codes).toEqual(["ALREADY_EXISTS", undefined, "ALREADY_EXISTS", undefined]);
  });

  it("succeeds for one of two concurrent transactions", async () => {
    const cluster = new MemoryCluster();
    const register = (who: string): Promise<void> => cluster.db.transaction((tx) => tx.insert("name", who));
    const ends = await cluster.until(Promise.allSettled([register("ada"), register("zoe")]));
    const failed = ends.flatMap((end) => (end.status === "rejected" ? [end.reason as unknown] : []));
    expect(failed).toEqual([expect.objectContaining({ code: "ALREADY_EXISTS" })]);
  });
});

describe("scan()", () => {
  const entries = async (
    cluster: MemoryCluster,
    scan: () => AsyncIterable<readonly [unknown, unknown]>,
  ): Promise<string> => {
    const found = await cluster.collect(scan());
    return found.map(([key, value]) => `${String(key)}=${String(value)}`).join(" ");
  };

  it("includes the transaction's own writes, in both directions, over tablets and pages", async () => {
    const cluster = new MemoryCluster(["Pk03", "Pk5"]);
    const { db } = cluster;
    const keys = Array.from({ length: 80 }, (_, i) => `k${String(i).padStart(2, "0")}`);
    await cluster.until(Promise.all(keys.map((key, i) => db.put(key, i))));
    await cluster.until(
      db.transaction(async (tx) => {
        tx.delete("k01");
        tx.put("k02", "new");
        tx.put("k015", "new");
        const forward = await collected(tx.scan({ prefix: "k" }));
        const backward = await collected(tx.scan({ prefix: "k", reverse: true }));
        const expected = [...keys.slice(0, 1), "k015", ...keys.slice(2)];
        expect(forward.map(([key]) => key)).toEqual(expected);
        expect(backward).toEqual(forward.toReversed());
        expect(forward[2]).toEqual(["k02", "new"]);
        expect(await collected(tx.scan({ from: "k01", to: "k04", limit: 2 }))).toEqual(forward.slice(1, 3));
        expect(await collected(tx.scan({ to: "k03", reverse: true, limit: 1 }))).toEqual([["k02", "new"]]);
        expect(await collected(tx.scan({ from: "k78" }))).toEqual(forward.slice(-2));
        expect(await collected(tx.scan({ limit: 0 }))).toEqual([]);
      }),
    );
  });

  it("without a transaction reads one snapshot, and leaves nothing open when the loop ends early", async () => {
    const cluster = new MemoryCluster();
    const { db } = cluster;
    await cluster.until(Promise.all([["t", 1], ["t", 2], ["t", "x"], ["u"], "text"].map((key, i) => db.put(key, i))));
    expect(await entries(cluster, () => db.scan({ prefix: ["t"] }))).toBe("t,1=0 t,2=1 t,x=2");
    expect(await entries(cluster, () => db.scan())).toBe("t,1=0 t,2=1 t,x=2 u=3 text=4");
    const first = async (): Promise<unknown> => {
      for await (const [key] of db.scan({ prefix: [] })) return key;
      return undefined;
    };
    expect(await cluster.until(first())).toEqual(["t", 1]);
    expect(cluster.gateway.open).toBe(0);
  });

  it("reads one snapshot over all its pages, also at read-committed", async () => {
    const cluster = new MemoryCluster();
    const db = cluster.db.withValues(jsonOf<number>());
    const keys = Array.from({ length: 200 }, (_, i) => `k${String(i).padStart(3, "0")}`);
    await cluster.until(db.transaction((tx) => keys.forEach((key) => tx.put(key, 1))));
    const sum = async (reverse: boolean): Promise<number> =>
      await db.transaction(
        async (tx) => {
          let [seen, total] = [0, 0];
          for await (const [, value] of tx.scan({ prefix: "k", reverse })) {
            total += value;
            // Another transaction moves 1 from a key that the scan has not reached to a key that it has passed.
            const [from, to] = reverse ? ["k000", "k199"] : ["k199", "k000"];
            if (++seen !== 1) continue;
            await db.transaction((other) => {
              other.put(from, 0);
              other.put(to, 2);
            });
            expect(await tx.get(to)).toBe(2); // a separate read sees the new value
          }
          return total;
        },
        { isolation: "read-committed" },
      );
    expect(await cluster.until(sum(false))).toBe(200);
    expect(await cluster.until(sum(true))).toBe(200);
  });

  it("makes a serializable transaction run again when a new key appears in its range", async () => {
    const cluster = new MemoryCluster();
    const { db } = cluster;
    const counts: number[] = [];
    await cluster.until(
      db.transaction(async (tx) => {
        const found = await collected(tx.scan({ prefix: ["seat"] }));
        counts.push(found.length);
        if (tx.attempt === 1) await db.put(["seat", 7], "taken");
        tx.put("free", 10 - found.length);
      }),
    );
    expect(counts).toEqual([0, 1]);
  });
});

describe("snapshot()", () => {
  it("does not change while others write, and rejects writes", async () => {
    const cluster = new MemoryCluster();
    const { db } = cluster;
    await cluster.until(db.put("a", 1));
    const seen = await cluster.until(
      db.snapshot(async (snapshot) => {
        const before = await snapshot.get("a");
        await db.put("a", 2);
        return [before, await snapshot.get("a")];
      }),
    );
    expect(seen).toEqual([1, 1]);
    const writing = db.snapshot((snapshot) => (snapshot as DatabaseTransaction<unknown>).put("a", 3));
    expect(await cluster.failureOf(writing)).toMatchObject({ code: "REQUEST_INVALID" });
  });
});

describe("the caller's deadline", () => {
  it("ends the transaction with ABORTED immediately, whatever the function does; nothing has happened", async () => {
    const cluster = new MemoryCluster();
    const { db } = cluster;
    const controller = new AbortController();
    const work = db.transaction(
      async (tx) => {
        tx.put("a", 1);
        await tx.get("b", { lock: "update" });
        await new Promise(() => undefined); // never
      },
      { signal: controller.signal },
    );
    await cluster.pass(10);
    controller.abort("enough");
    await expect(work).rejects.toMatchObject({ code: "ABORTED", cause: "enough" });
    await cluster.pass(50);
    expect([cluster.link.busy, cluster.gateway.open]).toEqual([0, 0]);
    const late = db.transaction(() => undefined, { signal: controller.signal });
    await expect(late).rejects.toMatchObject({ code: "ABORTED" });
    expect(await cluster.until(db.get("a"))).toBeUndefined();
  });

  it("makes later calls of the function fail, without an unhandled rejection", async () => {
    const cluster = new MemoryCluster();
    const controller = new AbortController();
    const { opened, open } = gate();
    let found: unknown;
    const work = cluster.db.transaction(
      async (tx) => {
        await opened;
        void tx.get("a"); // an unhandled rejection would end the process
        found = await tx.get("b").catch((error: unknown) => error);
      },
      { signal: controller.signal },
    );
    await cluster.pass(10);
    controller.abort();
    await expect(work).rejects.toMatchObject({ code: "ABORTED" });
    open();
    await cluster.pass(10);
    expect(found).toMatchObject({ code: "ABORTED" });
    expect(cluster.link.sent).toEqual([]);
  });

  it("gives OUTCOME_UNKNOWN if it passes during the commit", async () => {
    const cluster = new MemoryCluster();
    const controller = new AbortController();
    cluster.link.onSend = ({ type }) => (type === "one-phase-commit" ? "lost" : undefined);
    const work = cluster.db.transaction((tx) => tx.put("a", 1), { signal: controller.signal });
    await cluster.pass(10);
    controller.abort();
    await expect(work).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN" });
  });

  it("gives TXN_TIMEOUT after timeoutMs, also between two runs", async () => {
    const cluster = new MemoryCluster();
    const { db } = cluster;
    const startMs = cluster.link.clock.monotonicMs();
    const failure = await cluster.failureOf(
      db.transaction(
        async (tx) => {
          await tx.get("a");
          await db.put("a", tx.attempt);
          tx.put("b", 1);
        },
        { timeoutMs: 300, maxAttempts: 1_000 },
      ),
    );
    expect(failure).toMatchObject({ code: "TXN_TIMEOUT" });
    expect(cluster.link.clock.monotonicMs() - startMs).toBeLessThan(320);
  });
});

describe("wrong arguments", () => {
  const long = "x".repeat(3_400);
  const big = "x".repeat(1024 * 1024);
  const cases: Readonly<Record<string, readonly [code: string, (tx: DatabaseTransaction<unknown>) => unknown]>> = {
    "a key that is too long": ["REQUEST_TOO_LARGE", (tx) => tx.put(long, 1)],
    "a long key that is read": ["REQUEST_TOO_LARGE", (tx) => tx.get(long)],
    "a value that is too large": ["REQUEST_TOO_LARGE", (tx) => tx.put("a", big)],
    "no value": ["REQUEST_INVALID", (tx) => tx.put("a", undefined)],
    "a value that JSON would change": ["REQUEST_INVALID", (tx) => tx.put("a", { at: new Date(0) })],
    "no key": ["REQUEST_INVALID", (tx) => tx.get(undefined as unknown as string)],
    "a key of another type": ["REQUEST_INVALID", (tx) => tx.delete(7 as unknown as string)],
    "a part of a key of another type": ["REQUEST_INVALID", (tx) => tx.get(["a", undefined as unknown as string])],
    "a fraction in a key": ["REQUEST_INVALID", (tx) => tx.get(["a", 1.5])],
    "an empty tuple": ["REQUEST_INVALID", (tx) => tx.get([])],
    "a scan from above to": ["REQUEST_INVALID", (tx) => tx.scan({ from: "b", to: "a" })],
    "a scan between two forms": ["REQUEST_INVALID", (tx) => tx.scan({ from: "b", to: ["c"] as unknown as string })],
    "a scan with a negative limit": ["REQUEST_INVALID", (tx) => tx.scan({ limit: -1 })],
    "a transaction in a transaction": ["REQUEST_INVALID", (tx) => tx.transaction()],
    "an unknown lock strength": ["REQUEST_INVALID", (tx) => tx.get("a", { lock: "exclusive" as "update" })],
    "waitMs without a lock": ["REQUEST_INVALID", (tx) => tx.get("a", { waitMs: 5 })],
  };
  for (const [what, [code, attempt]] of Object.entries(cases)) {
    it(`${what}: ${code}, and nothing is sent`, async () => {
      const cluster = new MemoryCluster();
      const untyped = cluster.db.withValues<unknown>(jsonOf<object>() as never);
      expect(
        await cluster.failureOf(
          untyped.transaction(async (tx) => {
            await attempt(tx);
          }),
        ),
      ).toMatchObject({
        code,
        message: expect.stringMatching(/^Cannot \w+.*: /) as string,
      });
      expect([cluster.link.sent.length, cluster.link.oracleCalls]).toEqual([0, 0]);
    });
  }

  it("wrong options are rejected", async () => {
    const { db } = new MemoryCluster();
    const given = [{ isolation: "chaos" as "serializable" }, { maxAttempts: Number.NaN }, { timeoutMs: -1 }];
    for (const options of given) {
      await expect(db.transaction(() => undefined, options)).rejects.toMatchObject({ code: "REQUEST_INVALID" });
    }
    await expect(db.transaction(undefined as unknown as () => void)).rejects.toMatchObject({ code: "REQUEST_INVALID" });
    await expect(db.put(long, 1)).rejects.toMatchObject({ code: "REQUEST_TOO_LARGE" });
    await expect(db.put("a", big)).rejects.toMatchObject({ code: "REQUEST_TOO_LARGE" });
  });

  it("fail with CLOSED when the gateway is closed", async () => {
    const cluster = new MemoryCluster();
    await cluster.until(cluster.gateway.close());
    await expect(cluster.db.put("a", 1)).rejects.toMatchObject({ code: "CLOSED" });
    await expect(cluster.db.transaction(() => undefined)).rejects.toMatchObject({ code: "CLOSED" });
  });
});

describe("withValues()", () => {
  it("names the key whose value a scan cannot read", async () => {
    const cluster = new MemoryCluster();
    const { db } = cluster;
    await cluster.until(db.withValues(textValues).put(["page", 7], "no JSON"));
    const failure = await cluster.failureOf(db.scan({})[Symbol.asyncIterator]().next());
    expect(failure).toMatchObject({ message: expect.stringContaining('cannot read the value of ["page",7]') });
  });

  it("changes the codec of values, also in a transaction", async () => {
    const cluster = new MemoryCluster();
    const { db } = cluster;
    const bytes = Uint8Array.of(0, 255);
    await cluster.until(
      db.transaction((tx) => {
        tx.put("json", { a: [1, null] });
        tx.withValues(textValues).put("text", "þing");
        tx.withValues(byteValues).put("bytes", bytes);
      }),
    );
    bytes[0] = 7; // does not change the written copy
    expect(await cluster.until(db.get("json"))).toEqual({ a: [1, null] });
    expect(await cluster.until(db.withValues(textValues).get("text"))).toBe("þing");
    expect(await cluster.until(db.withValues(byteValues).get("bytes"))).toEqual(Uint8Array.of(0, 255));
    expect(await cluster.failureOf(db.get("text"))).toMatchObject({ code: "REQUEST_INVALID" });
  });

  it("rejects unknown options, which JavaScript programs can pass", async () => {
    const { db } = new MemoryCluster();
    const scanning = (): unknown => db.scan({ prefx: ["a"] } as object);
    expect(scanning).toThrow("Cannot scan: there is no option prefx (did you mean prefix?)");
    const running = db.transaction(() => 1, { isolationLevel: "serializable" } as object);
    await expect(running).rejects.toMatchObject({
      code: "REQUEST_INVALID",
      message: expect.stringMatching("isolationLevel"),
    });
    await expect(db.transaction((tx) => tx.get("a", { locks: true } as object))).rejects.toThrow("did you mean lock?");
  });
});

describe("signal and timeoutMs of single calls", () => {
  const calls = (db: MemoryCluster["db"], options: WaitOptions): readonly (() => Promise<unknown>)[] => [
    () => db.put("a", 2, options),
    () => db.update<number>("a", (n = 0) => n + 1, options),
    () => db.get("a", options),
    () => db.getMany(["a"], options),
    () =>
      db
        .scan({ prefix: "a", ...options })
        [Symbol.asyncIterator]()
        .next(),
    () => db.delete("a", options),
    () => db.get("a", options),
  ];

  it("do not change the results", async () => {
    const cluster = new MemoryCluster();
    const results: unknown[] = [];
    for (const call of calls(cluster.db, { timeoutMs: 10_000 })) results.push(await cluster.until(call()));
    expect(results).toEqual([undefined, 3, 3, [3], { done: false, value: ["a", 3] }, undefined, undefined]);
  });

  it("reject with ABORTED and write nothing", async () => {
    const cluster = new MemoryCluster();
    await cluster.until(cluster.db.put("a", 1));
    for (const call of calls(cluster.db, { signal: AbortSignal.abort() })) {
      expect(await cluster.failureOf(call())).toMatchObject({ code: "ABORTED" });
    }
    expect(await cluster.until(cluster.db.get("a"))).toBe(1);
  });

  it("end the wait for a lock with TXN_TIMEOUT", async () => {
    const cluster = new MemoryCluster();
    const { db } = cluster;
    const blocked = db.transaction(async (tx) => {
      await tx.get("a", { lock: "update" });
      await db.put("a", 1, { timeoutMs: 100 });
    });
    expect(await cluster.failureOf(blocked)).toMatchObject({ code: "TXN_TIMEOUT" });
  });
});

describe.each([undefined, { timeoutMs: 60_000 }])(
  "a caller that reuses its arguments, with the options %j",
  (options) => {
    it("changes the keys that it has passed, with the values that it has passed", async () => {
      const cluster = new MemoryCluster();
      const db = cluster.db.withValues(jsonOf<{ n: number }>());
      const [bytes, row] = [Uint8Array.of(0), { n: 0 }];
      const key: [number, Uint8Array] = [0, bytes];
      const each = <R>(call: (i: number) => Promise<R>): Promise<R[]> =>
        cluster.until(
          Promise.all(
            [1, 2, 3].map((i) => {
              key[0] = bytes[0] = row.n = i;
              return call(i);
            }),
          ),
        );
      // The first attempts fail, so that they are repeated after the loop.
      let failures = 3;
      const rejection = { type: "forbidden" } as const;
      cluster.link.onSend = ({ type }) =>
        type === "one-phase-commit" && failures-- > 0 ? { type: "no", rejection } : undefined;
      await each(() => db.put(key, row, options));
      await each(() => db.update(key, (before) => ({ n: 10 * (before?.n ?? 0) }), options));
      expect(await each(() => db.get(key, options))).toEqual([{ n: 10 }, { n: 20 }, { n: 30 }]);
      failures = 2;
      await each((i) => (i < 3 ? db.delete(key, options) : Promise.resolve()));
      expect(await each(() => db.get(key, options))).toEqual([undefined, undefined, { n: 30 }]);
    });
  },
);

it("a single write to a tablet without a leader reports the outage, and not a conflict", async () => {
  const cluster = new MemoryCluster();
  cluster.link.onSend = () => ({ type: "unavailable", why: "no leader" });
  expect(await cluster.failureOf(cluster.db.put("key", 1))).toMatchObject({
    code: "TXN_RETRY",
    details: { why: "unavailable" },
  });
});
