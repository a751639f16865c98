/** Catalog leases (design/sql.md#catalog-leases) with two nodes. Node 1 runs the DDL, and node 2 has the lease. */
// @slow
import { describe, expect, test } from "vitest";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { defaultCatalogLeaseTuning } from "../catalog/catalog-leases.ts";
import { eagerLeases, eightTablets, MemoryServer, type TestSession } from "./testing/memory-server.ts";

const { leaseMs } = defaultCatalogLeaseTuning;

/**
 * `isSuspended`: the timers and the clock of node 2 stand still, and it receives no announcement. `isLarge`: the
 * transactions of both nodes flush their writes and locks to provisional runs.
 */
async function setUp({ isSuspended = false, isLarge = false } = {}) {
  const counts = { acquired: 0, returned: 0, lost: 0, expired: 0 };
  const memory = new MemoryServer(eightTablets, { catalogLeaseCounts: counts });
  const { cluster } = memory;
  const newGateway = () => cluster.newGateway(isLarge ? { transaction: { bufferRowsMax: 3 } } : {});
  const ddl = await memory.connect(isLarge ? memory.newServer(4, { transactions: newGateway() }) : memory.server);
  await ddl.run(`create table tä (id int primary key, n int); insert into tä values (1, 10), (2, 20);
    create table u (id int primary key, n int); insert into u values (1, 100)`);
  const gateway = newGateway();
  const deaf: TransactionService = {
    limits: gateway.limits,
    begin: (options) => gateway.begin(options),
    readNow: (read) => gateway.readNow(read),
    takeTimestamps: (count) => gateway.takeTimestamps(count),
  };
  const suspended = isSuspended ? { transactions: deaf, clock: new ManualClock() } : { transactions: gateway };
  const node = memory.newServer(2, { ...eagerLeases, catalogLeaseCounts: counts, ...suspended });
  const [a, b] = [await memory.connect(node), await memory.connect(node)];
  await a.lease();
  expect(counts.acquired).toBe(1);
  /** The results of a statement, and how long it took on the cluster's clock. */
  const timed = async (session: TestSession, sql: string): Promise<{ result: string; ms: number }> => {
    const fromMs = cluster.link.clock.monotonicMs();
    const result = (await session.run(sql)).join();
    return { result, ms: cluster.link.clock.monotonicMs() - fromMs };
  };
  /** Starts a statement and checks that it waits. */
  const waiting = async (session: TestSession, sql: string, ms = 200): Promise<{ end: () => Promise<string> }> => {
    let isDone = false;
    const results = session.start(sql).finally(() => (isDone = true));
    await cluster.pass(ms);
    expect(isDone, `${sql} waits`).toBe(false);
    return { end: async () => (await memory.until(results)).join() };
  };
  return { memory, cluster, link: cluster.link, counts, node, ddl, a, b, timed, waiting };
}

/** Uses an index on `n`, if there is one. */
const BY_INDEX = "select id from tä where n = 30";

describe("with a live node", () => {
  test("DDL waits only for the return of the lease, and the next statement sees it", async () => {
    const { ddl, a, counts, timed } = await setUp();
    const { ms } = await timed(ddl, "alter table tä add m int default 7");
    expect(await a.run("select * from tä where id = 1")).toEqual(["1|10|7"]);
    expect(ms).toBeLessThan(20);
    expect(counts).toMatchObject({ returned: 1, expired: 0 });
  });

  test("a migration revokes the lease once, and its other statements do not wait", async () => {
    const { memory, ddl, counts, timed } = await setUp();
    const busy = await memory.connect(memory.newServer(3, { catalogLeaseCounts: counts }));
    let totalMs = 0;
    for (let i = 0; i < 30; i++) {
      totalMs += (await timed(ddl, `create table m${i} (id int)`)).ms;
      for (let j = 0; j < 3; j++) await busy.run("select n from u where id = 1");
    }
    expect(counts.acquired).toBe(1);
    expect(totalMs).toBeLessThan(30 * 3);
  });

  test.each([
    "create index on tä (n)",
    "truncate tä",
    "begin; lock table tä in share mode; commit",
    "begin; lock table tä; commit",
  ])("catalog-lease/transfer-before-return: %s waits for a writer, however long", async (sql) => {
    const { ddl, a, b, waiting } = await setUp();
    await a.run("begin; insert into tä values (3, 30)");
    const blocked = await waiting(ddl, sql, 2 * leaseMs);
    expect(await a.run("update tä set n = 11 where id = 1; commit")).toEqual(["UPDATE 1", "COMMIT"]);
    expect(await blocked.end()).not.toMatch(/\d\w{4} /);
    expect((await b.run(BY_INDEX)).at(-1)).toBe(sql.startsWith("truncate") ? "" : "3");
  });

  test("DDL on another table does not wait for a writer, even one that waits for a row", async () => {
    const { ddl, a, b, timed, waiting } = await setUp();
    await a.run("begin; update tä set n = n + 1 where id = 1");
    const second = await waiting(b, "begin; update tä set n = n + 1 where id = 1");
    expect((await timed(ddl, "alter table u add m int")).ms).toBeLessThan(20);
    await a.run("commit");
    await second.end();
    expect(await b.run("commit; select n from tä where id = 1")).toEqual(["COMMIT", "12"]);
  });

  test("a deadlock between a writer and LOCK TABLE is detected", async () => {
    const { ddl, a, waiting } = await setUp();
    await a.run("begin; insert into tä values (3, 30)");
    await ddl.run("begin; update u set n = 0 where id = 1");
    const writer = await waiting(a, "update u set n = 1 where id = 1");
    const results = [(await ddl.run("lock table tä")).join(), await writer.end()];
    expect(results.filter((result) => result.startsWith("40P01"))).toHaveLength(1);
  });

  test("catalog-lease/gate: no lease is granted while a table is locked", async () => {
    const { ddl, a, counts, waiting } = await setUp();
    await ddl.run("begin; lock table tä in share mode");
    await a.lease();
    const writer = await waiting(a, "insert into tä values (3, 30)");
    expect(counts.acquired).toBe(1);
    await ddl.run("commit");
    expect(await writer.end()).toBe("INSERT 0 1");
  });

  test("a rollback to a savepoint releases a leased lock, and keeps an earlier one", async () => {
    const { ddl, a } = await setUp();
    await a.run("begin; insert into u values (2, 0); savepoint s; insert into tä values (3, 0); rollback to s");
    expect(await ddl.run("begin; lock table tä nowait; lock table u nowait")).toEqual([
      "BEGIN",
      "LOCK TABLE",
      '55P03 could not obtain lock on relation "u"',
    ]);
    expect(await a.run("commit")).toEqual(["COMMIT"]);
  });

  test("a transaction that has failed does not delay DDL until its ROLLBACK", async () => {
    const { ddl, a, link, timed } = await setUp();
    link.readsNow = false;
    await a.run("begin; update tä set n = 0 where id = 1; savepoint s");
    link.changeLeaders();
    expect((await a.run("select n from tä")).join()).toMatch(/^40001/);
    expect((await timed(ddl, "drop table u")).ms).toBeLessThan(200);
  });

  test("a transaction can run DDL on a table that it has written under the lease", async () => {
    const { a } = await setUp();
    const results = await a.run(`begin; insert into tä values (3, 30); create index on tä (n); commit; ${BY_INDEX}`);
    expect(results.at(-1)).toBe("3");
  });

  test("SERIALIZABLE fails if a table that it has read is truncated", async () => {
    const { ddl, a } = await setUp();
    await a.run("begin isolation level serializable; select n from u where id = 1; insert into tä values (3, 0)");
    await ddl.run("truncate u");
    expect((await a.run("commit")).join()).toMatch(/^40001/);
  });

  test("a transaction survives a jump of the oracle past its lease", async () => {
    const { a, link, counts } = await setUp();
    await a.run("begin; insert into tä values (3, 30)");
    await link.take(10 * leaseMs * 1_000);
    expect(await a.run("commit")).toEqual(["COMMIT"]);
    expect(counts).toEqual({ acquired: 1, returned: 0, lost: 0, expired: 0 });
  });

  test("catalog-lease/quiescent: an unused lease is returned, and then nothing is sent", async () => {
    const { a, cluster, link, counts } = await setUp();
    for (let ms = 0; ms < leaseMs; ms += 1_000) await a.run("select from u").then(() => cluster.pass(1_000));
    expect(counts.returned).toBe(0);
    await cluster.pass(leaseMs);
    expect(counts).toMatchObject({ acquired: 1, returned: 1 });
    link.sent.length = 0;
    await cluster.pass(leaseMs);
    expect(link.sent).toEqual([]);
  });

  test("a node that stops returns its lease", async () => {
    const { memory, node, ddl, timed } = await setUp();
    await memory.until(node.close());
    expect((await timed(ddl, "drop table u")).ms).toBeLessThan(5);
  });

  test("DROP DATABASE ends the leases on it", async () => {
    const { memory, ddl, a } = await setUp();
    await ddl.session.close();
    const other = await memory.connect(memory.server, "postgres");
    expect(await other.run("drop database althing")).toEqual(["DROP DATABASE"]);
    expect((await a.run("select n from u where id = 1")).join()).not.toBe("100");
  });
});

describe("with a suspended node", () => {
  test.each([0, 3_600])("catalog-lease/bounded-wait: DDL waits one lease, with the oracle %i s ahead", async (s) => {
    const { ddl, a, link, counts, timed } = await setUp({ isSuspended: true });
    await link.take(1 + s * 1_000_000);
    await a.lease(); // extends a lease that has lapsed
    const { result, ms } = await timed(ddl, "drop table u");
    expect([result, counts.expired]).toEqual(["DROP TABLE", 1]);
    expect(ms).toBeGreaterThan(leaseMs - 100);
    expect(ms).toBeLessThan(leaseMs + 200);
    expect((await a.run("select n from u where id = 1")).join()).toMatch(/^42P01/);
  });

  test.each([
    ["drop table u", /^DROP TABLE$/],
    ["begin; drop table u", /^BEGIN,40001 /],
    ["begin; lock table u", /^BEGIN,40001 /],
  ])("catalog-lease/lost-gate: a busy node does not starve %s after a leader change", async (sql, expected) => {
    const { memory, cluster, link, ddl, counts } = await setUp({ isSuspended: true });
    const busy = await memory.connect(memory.newServer(3, { ...eagerLeases, catalogLeaseCounts: counts }));
    let result = "still waiting";
    void ddl.start(sql).then((results) => (result = results.join()));
    await cluster.pass(200);
    link.changeLeaders();
    for (let ms = 0; ms < leaseMs; ms += 200) {
      await busy.run("select n from tä where id = 1");
      await cluster.pass(200);
    }
    expect(counts.acquired).toBeGreaterThan(1);
    expect(result).toMatch(expected);
  });

  test.each([
    ["lock_timeout", "55P03"],
    ["statement_timeout", "57014"],
  ])("%s ends the wait", async (setting, state) => {
    const { ddl, timed } = await setUp({ isSuspended: true });
    const { result, ms } = await timed(ddl, `set ${setting} = 50; drop table u`);
    expect([result.slice(4, 9), ms < 200]).toEqual([state, true]);
    expect(await ddl.run("select n from u")).toEqual(["100"]);
  });

  test.each(["create index on tä (n)", "begin; lock table tä in share mode; commit"])(
    "commit/within-lease: a writer that %s has passed cannot commit",
    async (sql) => {
      const { ddl, a } = await setUp({ isSuspended: true });
      await a.run("begin; insert into tä values (3, 30)");
      await ddl.run(sql);
      expect((await a.run("commit")).join()).toMatch(/^40001/);
      expect(await ddl.run("select count(*) from tä")).toEqual(["2"]);
    },
  );

  test.each(["create index on tä (n)", "begin; lock table tä in share mode; commit"])(
    "catalog-lease/transfer-before-return: locks that are granted after the expiry do not count: %s",
    async (sql) => {
      const { cluster, ddl, a, b } = await setUp({ isSuspended: true });
      await a.run("begin; insert into tä values (3, 30)");
      await ddl.run(sql);
      await b.lease(); // the node finds out, and transfers the locks
      await cluster.pass(200);
      expect((await a.run("commit")).join()).toMatch(/^40001/);
    },
  );

  test.each([
    ["select * from tä where id = 1", "1|10|7"],
    ["select * from tä where n = 10", "1|10|7"],
    ["select * from tä where id = 1 for update", "1|10|7"],
    ["update tä set n = 11 where id = 1 returning *", "1|11|7"],
    ["begin; select * from tä where id = 1 for share", "40001"],
    ["begin; update tä set n = 11 where id = 1 returning *", "40001"],
    ["begin; insert into tä values (3, 0); select * from tä where id = 3", "40001"],
    ["begin; insert into tä values (3, 0); select * from tä where n = 0", "40001"],
  ])("catalog-lease/covers-timestamp: %s does not use the old catalog", async (sql, expected) => {
    for (const readsNow of [true, false]) {
      const { ddl, a, link } = await setUp({ isSuspended: true });
      await ddl.run("alter table tä add m int default 7");
      link.readsNow = readsNow;
      expect((await a.run(sql)).at(-1)?.split(" ")[0]).toBe(expected);
    }
  });

  test("nor does a prepared query by key", async () => {
    const { memory, ddl, a } = await setUp({ isSuspended: true });
    await a.prepare("q", "select n from tä where id = 1");
    expect(await memory.until(a.call("q"))).toBe("10");
    await ddl.run("truncate tä");
    expect(await memory.until(a.call("q"))).toBe("");
  });
});

describe("with large transactions", () => {
  const INSERT = "insert into tä select n, 10 * n from generate_series(3, 9) n; insert into tä values (10, 0)";

  test("DDL waits for a writer that has flushed its rows", async () => {
    const { ddl, a, b, waiting } = await setUp({ isLarge: true });
    await a.run(`begin; ${INSERT}`);
    const blocked = await waiting(ddl, "create index on tä (n)", 2 * leaseMs);
    expect(await a.run("delete from tä where id > 4; commit")).toEqual(["DELETE 6", "COMMIT"]);
    expect([await blocked.end(), await b.run(BY_INDEX)]).toEqual(["CREATE INDEX", ["3"]]);
  });

  test("commit/within-lease: such a writer cannot commit after its lease", async () => {
    const { ddl, a } = await setUp({ isLarge: true, isSuspended: true });
    await a.run(`begin; ${INSERT}`);
    await ddl.run("create index on tä (n)");
    expect((await a.run("commit")).join()).toMatch(/^40001/);
  });

  test("catalog-lease/gate: the gate stays locked after a flush", async () => {
    const { ddl, a, counts, waiting } = await setUp({ isLarge: true });
    await ddl.run(`begin; lock table u in share mode; ${INSERT}`);
    await a.lease();
    const writer = await waiting(a, "insert into u values (3, 30)");
    expect(counts.acquired).toBe(1);
    await ddl.run("commit");
    expect(await writer.end()).toBe("INSERT 0 1");
  });
});
