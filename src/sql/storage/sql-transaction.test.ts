/** Statements of SQL over tablets in memory: what they see, lock and write. */

import { describe, expect, test, vi } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import type { IsolationLevel } from "../../txn/transaction-service.ts";
import { Budget } from "../budget/budget.ts";
import { MemoryPool } from "../budget/memory-pool.ts";
import { overriding } from "../session/testing/execution-paths.ts";
import { storageRange } from "./row-keys.ts";
import type { SqlStatement } from "./sql-statement.ts";
import { SqlTransaction } from "./sql-transaction.ts";

const key = (text: string): Uint8Array => utf8(text);
const all = { from: key(""), to: undefined };

function setUp(splits: readonly string[] = ["m"]) {
  const cluster = new MemoryCluster(splits);
  const gateways = [cluster.gateway, cluster.newGateway()] as const;
  const begin = (level: IsolationLevel = "read-committed", of: 0 | 1 = 0): SqlTransaction =>
    new SqlTransaction(gateways[of], { level, lockTimeoutMs: 0 });
  const rows = async (statement: SqlStatement, isReversed = false): Promise<string> => {
    const found: string[] = [];
    for await (const page of statement.scan(all, { isReversed })) {
      for (const [name, value] of page) found.push(`${fromUtf8(name)}=${fromUtf8(value)}`);
    }
    return found.join(" ");
  };
  const put = async (values: Readonly<Record<string, string>>): Promise<void> => {
    const transaction = begin("read-committed", 1);
    const statement = transaction.statement();
    for (const [name, value] of Object.entries(values)) statement.update(key(name), key(value));
    await statement.finish();
    await transaction.commit();
  };
  return { cluster, begin, rows, put };
}

describe("SqlStatement", () => {
  test("reads everything at one timestamp, and the next statement at a newer one (sql-txn/statement-snapshot)", async () => {
    const { cluster, begin, rows, put } = setUp();
    await cluster.until(
      (async () => {
        await put({ a: "1", z: "1" });
        const transaction = begin();
        const first = transaction.statement();
        expect(await first.get([key("a")])).toEqual([key("1")]);
        await put({ a: "2", z: "2" });
        expect(await first.get([key("z"), key("b")])).toEqual([key("1"), undefined]);
        expect(await rows(first)).toBe("a=1 z=1");
        const second = transaction.statement();
        expect(await rows(second, true)).toBe("z=2 a=2");
        await transaction.commit();
      })(),
    );
  });

  test("requests one timestamp, although calls are concurrent", async () => {
    const { cluster, begin, put } = setUp();
    cluster.link.readsNow = false;
    await cluster.until(put({ a: "1", z: "1" }));
    const statement = begin().statement();
    const before = cluster.link.oracleCalls;
    const found = Promise.all([statement.get([key("a")]), statement.get([key("z")]), statement.get([key("a")])]);
    expect(await cluster.until(found)).toEqual([[key("1")], [key("1")], [key("1")]]);
    expect(cluster.link.oracleCalls - before).toBe(1);
  });

  test("reports a damaged row on this node as an SQL error, because callers expect no other", async () => {
    const { cluster, begin, rows } = setUp();
    vi.spyOn(cluster.gateway, "readNow").mockImplementation(() => {
      throw new AlthingError("DATA_CORRUPT", "Cannot read a row: it is damaged");
    });
    const damaged = { name: "SqlError", sqlState: "58000" };
    await expect(
      (async () =>
        await begin()
          .statement()
          .get([key("a")]))(),
    ).rejects.toMatchObject(damaged);
    await expect(rows(begin().statement())).rejects.toMatchObject(damaged);
  });

  test("does not see its own writes, and the next statement does (sql-txn/atomic-statement)", async () => {
    const { cluster, begin, rows, put } = setUp();
    await cluster.until(
      (async () => {
        await put({ a: "1" });
        const transaction = begin();
        const first = transaction.statement();
        expect(first.insert(key("b"), key("1"))).toBe(true);
        expect(first.insert(key("b"), key("2"))).toBe(false);
        first.update(key("a"), key("2"), "no-key-update");
        expect(await rows(first)).toBe("a=1");
        expect(await first.finish()).toBeUndefined();
        expect(await rows(transaction.statement())).toBe("a=2 b=1");
        expect(await rows(begin().statement())).toBe("a=1");
        await transaction.commit();
        expect(await rows(begin().statement())).toBe("a=2 b=1");
      })(),
    );
  });

  test("scans thousands of rows in both directions, over tablets and up to a limit", async () => {
    const { cluster, begin, put } = setUp(["0100", "0999"]);
    const names = Array.from({ length: 1_300 }, (_, i) => String(i).padStart(4, "0"));
    await cluster.until(put(Object.fromEntries(names.map((name) => [name, "x"]))));
    const scan = async (isReversed: boolean, limit?: number): Promise<readonly string[]> => {
      const found: string[] = [];
      const options = limit === undefined ? { isReversed } : { isReversed, limit };
      for await (const page of begin().statement().scan(all, options)) {
        expect(page.length).toBeGreaterThan(0);
        for (const [name] of page) found.push(fromUtf8(name));
      }
      return found;
    };
    expect(await cluster.until(scan(false))).toEqual(names);
    expect(await cluster.until(scan(true))).toEqual(names.toReversed());
    for (const limit of [0, 1, 128, 129, 1_299, 1_300, 1_301]) {
      expect(await cluster.until(scan(false, limit))).toEqual(names.slice(0, limit));
    }
  });

  test("a row may take the key that another row of the statement leaves, in both orders", async () => {
    const { cluster, begin, rows, put } = setUp();
    await cluster.until(
      (async () => {
        await put({ a: "1", b: "2" });
        const transaction = begin();
        const statement = transaction.statement();
        await rows(statement);
        await statement.lock([key("a"), key("b")], "update", "wait");
        statement.remove(key("a"));
        expect(statement.insert(key("b"), key("1"))).toBe(true); // b is still there
        statement.remove(key("b"));
        expect(statement.insert(key("c"), key("2"))).toBe(true);
        expect(await statement.finish()).toBeUndefined();
        await transaction.commit();
        expect(await rows(begin().statement())).toBe("b=1 c=2");
      })(),
    );
  });
});

describe("SqlStatement.finish()", () => {
  test("names an entry that exists, and writes nothing then (sql-txn/atomic-statement)", async () => {
    const { cluster, begin, rows, put } = setUp();
    await cluster.until(
      (async () => {
        await put({ n: "1" });
        const transaction = begin();
        const statement = transaction.statement();
        statement.insert(key("a"), key("2"));
        statement.insert(key("n"), key("2"));
        expect(await statement.finish()).toEqual(key("n"));
        await transaction.commit();
        expect(await rows(begin().statement())).toBe("n=1");
      })(),
    );
  });

  test("waits for another transaction that inserts the same entry", async () => {
    const { cluster, begin } = setUp();
    const other = begin("read-committed", 1);
    const theirs = other.statement();
    theirs.insert(key("a"), key("1"));
    expect(await cluster.until(theirs.finish())).toBeUndefined();
    const ours = begin().statement();
    ours.insert(key("a"), key("2"));
    const finished = ours.finish();
    let isDone = false;
    void Promise.resolve(finished).then(() => {
      isDone = true;
    });
    await cluster.pass(60_000);
    expect(isDone).toBe(false); // no limit of time unless the session has set one
    await cluster.until(other.commit());
    expect(await cluster.until(finished)).toEqual(key("a"));
  });
});

test("an entry that only a lost lock lets two transactions add is no duplicate", async () => {
  const { cluster, begin, put } = setUp();
  const transaction = begin();
  const statement = transaction.statement();
  statement.add(key("entry"), key("1"));
  await statement.finish();
  await cluster.until(put({ entry: "1" }));
  expect(await cluster.failureOf(transaction.commit())).toMatchObject({ sqlState: "40001" });
});

describe("SqlStatement.lock()", () => {
  test("says which rows have changed since the statement has read them", async () => {
    const { cluster, begin, rows, put } = setUp();
    await cluster.until(
      (async () => {
        await put({ a: "1", b: "1", z: "1" });
        const transaction = begin();
        const statement = transaction.statement();
        await rows(statement);
        await put({ b: "2" });
        const states = await statement.lock([key("a"), key("b"), key("z")], "update", "wait");
        expect(states).toEqual(["locked", "changed", "locked"]);
        const again = transaction.statement();
        expect(await rows(again)).toBe("a=1 b=2 z=1");
        expect(await again.lock([key("b")], "update", "wait")).toEqual(["locked"]);
      })(),
    );
  });

  test("also if it has read them outside its transaction (sql-txn/local-read)", async () => {
    const { cluster, begin, put } = setUp([]);
    await cluster.until(put({ a: "1", b: "1" }));
    await cluster.pass(50);
    const sent = cluster.link.sent.length;
    const statement = begin().statement();
    await cluster.until(statement.get([key("a"), key("b")]));
    expect(cluster.link.sent).toHaveLength(sent);
    await cluster.until(put({ b: "2" }));
    const states = await cluster.until(statement.lock([key("a"), key("b")], "update", "wait"));
    expect(states).toEqual(["locked", "changed"]);
  });

  test("fails with 40001 for a changed row at REPEATABLE READ", async () => {
    const { cluster, begin, rows, put } = setUp();
    await cluster.until(put({ a: "1" }));
    const statement = begin("repeatable-read").statement();
    await cluster.until(rows(statement));
    await cluster.until(put({ a: "2" }));
    expect(await cluster.failureOf(statement.lock([key("a")], "update", "wait"))).toMatchObject({ sqlState: "40001" });
  });

  test("skips locked rows, or fails with 55P03 immediately", async () => {
    const { cluster, begin, rows, put } = setUp();
    await cluster.until(put({ a: "1", b: "1" }));
    const other = begin("read-committed", 1).statement();
    await cluster.until(rows(other));
    await cluster.until(other.lock([key("a")], "update", "wait"));
    const transaction = begin();
    const statement = transaction.statement();
    await cluster.until(rows(statement));
    expect(await cluster.until(statement.lock([key("a"), key("b")], "update", "skip"))).toEqual(["busy", "locked"]);
    const savepoint = await cluster.until(transaction.savepoint());
    const rejected = await cluster.failureOf(statement.lock([key("a")], "share", "nowait"));
    expect(rejected).toMatchObject({ sqlState: "55P03", message: "could not obtain lock on row" });
    await cluster.until(transaction.rollBackTo(savepoint));
    expect(await cluster.until(rows(transaction.statement()))).toBe("a=1 b=1");
  });

  test("is cancelled without ending a transaction that has a savepoint", async () => {
    const { cluster, begin, rows, put } = setUp();
    await cluster.until(put({ a: "1" }));
    const other = begin("read-committed", 1).statement();
    await cluster.until(rows(other));
    await cluster.until(other.lock([key("a")], "update", "wait"));
    const transaction = begin();
    const savepoint = await cluster.until(transaction.savepoint());
    const statement = transaction.statement();
    await cluster.until(rows(statement));
    const waiting = cluster.failureOf(statement.lock([key("a")], "update", "wait"));
    await cluster.pass(100);
    transaction.cancel();
    expect(await waiting).toMatchObject({ sqlState: "57014" });
    await cluster.until(transaction.rollBackTo(savepoint));
    expect(await cluster.until(rows(transaction.statement()))).toBe("a=1");
    transaction.cancel(); // nothing runs
    await cluster.until(transaction.commit());
  });
});

describe("SqlStatement.add()", () => {
  test("sends nothing before the commit, which fails if another transaction has generated the same key", async () => {
    const { cluster, begin, rows } = setUp();
    const transactions = [begin(), begin("read-committed", 1)] as const;
    for (const [i, transaction] of transactions.entries()) {
      const statement = transaction.statement();
      statement.add(key("n"), key(String(i)));
      expect(await statement.finish()).toBeUndefined();
    }
    expect(cluster.link.sent).toEqual([]);
    await cluster.until(transactions[0].commit());
    expect(await cluster.failureOf(transactions[1].commit())).toMatchObject({ sqlState: "40001" });
    expect(await cluster.until(rows(begin().statement()))).toBe("n=0");
  });
});

describe("SqlTransaction", () => {
  test("forgets writes after a savepoint, and keeps those before it", async () => {
    const { cluster, begin, rows } = setUp();
    await cluster.until(
      (async () => {
        const transaction = begin();
        const write = async (name: string): Promise<void> => {
          const statement = transaction.statement();
          statement.update(key(name), key("1"));
          await statement.finish();
        };
        await write("a");
        const savepoint = await transaction.savepoint();
        await write("b");
        await rows(transaction.statement());
        await write("c");
        await transaction.rollBackTo(savepoint);
        await write("d");
        await transaction.release(savepoint);
        await transaction.commit();
        expect(await rows(begin().statement())).toBe("a=1 d=1");
      })(),
    );
  });

  test("charges a bounded amount of memory for its writes, however many there are", async () => {
    const { cluster } = setUp();
    const pool = MemoryPool.unlimited();
    const options = { level: "read-committed", lockTimeoutMs: 0, budget: new Budget({ pool }) } as const;
    const transaction = new SqlTransaction(cluster.gateway, options);
    for (let i = 0; i < 20; i++) {
      const statement = transaction.statement();
      statement.update(key(`k${i}`), new Uint8Array(1_000_000));
      await cluster.until(statement.finish());
    }
    expect(pool.heldBytes).toBe(16 * 1024 * 1024);
    await cluster.until(transaction.commit());
    expect(pool.heldBytes).toBe(0);
  });

  test("a statement that reads outside its transaction has one snapshot, and later ones see what was written (sql-txn/local-read)", async () => {
    const { cluster, begin, put } = setUp();
    const work = async (): Promise<void> => {
      await put({ a: "1", b: "1" });
      await cluster.link.clock.advance(50);
      const sent = cluster.link.sent.length;
      const transaction = begin();
      const first = transaction.statement();
      expect(await first.get([key("a")])).toEqual([utf8("1")]);
      expect(cluster.link.sent).toHaveLength(sent);
      await put({ a: "2", b: "2" });
      expect(await first.get([key("b")])).toEqual([utf8("1")]);
      const writing = transaction.statement();
      writing.update(key("b"), utf8("own"));
      await writing.finish();
      expect(await first.get([key("b")])).toEqual([utf8("1")]);
      expect(await transaction.statement().get([key("a"), key("b")])).toEqual([utf8("2"), utf8("own")]);
      transaction.rollBack();
    };
    await cluster.until(work());
  });

  test.each(["commit", "savepoint"] as const)(
    "%s fails if a call that no caller awaits has lost writes (sql-txn/atomic-statement)",
    async (call) => {
      const { cluster, put } = setUp();
      const { gateway } = cluster;
      // The gateway has a lower limit than the SQL layer, and so rejects the write.
      const service = overriding(gateway, { limits: { ...gateway.limits, keyBytesMax: 20_000 } });
      cluster.link.readsNow = false; // so that the cursor's call carries the writes
      const rows = Object.fromEntries(Array.from({ length: 700 }, (_, i) => [`a${i}`, "1"]));
      const work = async (): Promise<void> => {
        await put(rows);
        const transaction = new SqlTransaction(service, { level: "read-committed", lockTimeoutMs: 0 });
        const pages = transaction.statement().scan(all);
        await pages.next();
        const updating = transaction.statement();
        updating.update(key("a".repeat(10_000)), utf8("1"));
        await updating.finish();
        await pages.next(); // requests the page after this one
        await expect(transaction[call]()).rejects.toThrow("too large");
      };
      await cluster.until(work());
    },
  );
});

test("indexes have ranges of their own", () => {
  const ranges = [0, 1, 2, 255, 256, 2 ** 32 - 1].map((storage) => storageRange(storage));
  for (const [i, range] of ranges.entries()) {
    const next = ranges[i + 1];
    if (next !== undefined) expect(Buffer.compare(range.to ?? new Uint8Array(), next.from)).toBeLessThanOrEqual(0);
  }
});
