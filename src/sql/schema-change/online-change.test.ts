/**
 * ALTER TABLE and CREATE INDEX with concurrent writers (design/sql.md#online-schema-changes), in batches of one row.
 * Their twin is the form that keeps writers waiting.
 */
// @slow

import { describe, expect, onTestFinished, test, vi } from "vitest";
import { equalBytes } from "../../base/bytes.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { literalKey } from "../catalog/bindings.ts";
import { CatalogLeases } from "../catalog/catalog-leases.ts";
import { CatalogStore, storageIdsOf } from "../catalog/catalog-store.ts";
import { FIRST_OID, partsOf } from "../catalog/descriptor-parts.ts";
import { StorageCleaner } from "../catalog/dropped-storages.ts";
import { lockNameOf, objectLockKey } from "../catalog/object-locks.ts";
import { MemoryServer, type TestSession } from "../session/testing/memory-server.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import { decodeConstant } from "../values/row-codec.ts";
import { builtinTypes } from "../values/type-registry.ts";

const TABLES = `create table p (id int primary key); insert into p values (1), (2), (3);
  create table t (id int primary key, n int check (n < 1000), s text unique, p int references p on delete cascade);
  create index on t (n); create unique index on t (lower(s)) where n > 0;
  create table c (id int primary key, s text references t (s) on update cascade);
  insert into t select i, i, 's' || i, 2 + i % 2 from generate_series(1, 6) i; insert into c values (1, 's1')`;

/**
 * `a` runs the statement, and stops at each of its pauses after the first, until it gets a `step`. `b` and `c` are on
 * another node.
 */
async function setUp({ isStill = false, batchRows = 1 } = {}) {
  const server = new MemoryServer();
  const gate = { free: Number.POSITIVE_INFINITY, waiting: [] as (() => void)[] };
  const pause = (): Promise<void> =>
    gate.free-- > 0 ? Promise.resolve() : new Promise((resolve) => gate.waiting.push(resolve));
  const clock = new ManualClock();
  const still = isStill ? { clock, transactions: server.cluster.newGateway({ clock }) } : {};
  const node = server.newServer(2, { backfillBatchRows: batchRows, pause, ...still });
  const [a, b, c] = [await server.connect(node), await server.connect(), await server.connect()];
  await b.run(`${TABLES}; set lock_timeout = 20`);
  const step = async (count = 1): Promise<void> => {
    gate.free = count - 1;
    for (const resolve of gate.waiting.splice(0)) resolve();
    await server.cluster.pass(5);
  };
  /** Until it has read the table at its snapshot. */
  const starts = async (text: string) => {
    gate.free = 1;
    const state = { isOver: false };
    const result = a.start(text).finally(() => (state.isOver = true));
    await server.cluster.pass(50);
    const ends = async (): Promise<string | undefined> => {
      await step(Number.POSITIVE_INFINITY);
      return (await server.until(result)).at(-1);
    };
    return { state, ends };
  };
  return { server, a, b, c, starts, step, gateway: still.transactions };
}

/** All tables, and how many entries each of their storages has. `strays`: entries of other storages, after cleaning. */
async function storedIn({ cluster }: MemoryServer) {
  const poll = async () => {
    cluster.link.collectGarbage();
    await new StorageCleaner(cluster.gateway, cluster.link.clock).cleanAll();
    const store = new CatalogStore(cluster.gateway);
    const objects = [...(await store.current((await store.databases())[0]?.oid ?? 0)).objects()];
    const counts = new Map<number, number>();
    const reads = new SqlTransaction(cluster.gateway, { level: "read-committed", lockTimeoutMs: 0 }).statement();
    for await (const page of reads.scan({ from: storagePrefix(1), to: storagePrefix(2 ** 31) })) {
      for (const storage of page.map(([key]) => new DataView(key.buffer, key.byteOffset).getUint32(1)))
        counts.set(storage, (counts.get(storage) ?? 0) + 1);
    }
    const tables = objects.filter((it) => it.kind === "table");
    const entries = tables.map((table) => [...storageIdsOf(table)].map((storage) => counts.get(storage) ?? 0));
    for (const object of objects) for (const storage of storageIdsOf(object)) counts.delete(storage);
    const regclass = builtinTypes.byName("regclass") ?? expect.unreachable();
    // An attempt that is rolled back uses up its OIDs.
    const oids = objects.flatMap((object) => partsOf(object).defined);
    const shapes = JSON.stringify(objects, (name, stored: unknown) => {
      const isRelation = name.startsWith(literalKey(regclass.oid, "")) && typeof stored === "string";
      const value = isRelation ? decodeConstant(stored, regclass, builtinTypes) : stored;
      if (typeof value !== "number") return value;
      return name === "storage" ? 0 : oids.includes(value) ? `OID ${oids.indexOf(value)}` : value;
    });
    return { shapes, entries, strays: [...counts.values()] };
  };
  return await cluster.until(poll());
}

const hasLog = async (server: MemoryServer): Promise<boolean> => (await storedIn(server)).shapes.includes("changeLog");

async function copyInto({ session }: TestSession, server: MemoryServer, line: string): Promise<void> {
  const load = async (): Promise<void> => {
    for await (const result of session.query("copy t (id, n, s) from stdin")) {
      if (result.type !== "copy-in") continue;
      await result.write(new TextEncoder().encode(line));
      await result.finish();
    }
  };
  await server.until(load());
}

const writes = [
  "insert into t (id, n, s, p) values (7, 7, 's7', 3), (0, 0, null, 2)",
  "update t set n = n + 10 where id = 2",
  "update t set n = n + 10 where id = 2",
  "update t set id = -3 where id = 3",
  "delete from t where id in (4, 11)",
  "insert into t (id, n, s) values (4, 44, 's44') on conflict do nothing",
  "insert into t (id, n, s) values (55, 0, 's5') on conflict (s) do update set n = 55",
  "begin; update t set s = 'swap' where id = 1; update t set s = 's1' where id = 2; update t set s = 's2' where id = 1; commit",
  "begin; savepoint x; delete from t where id = 5; rollback to x; update t set n = -6 where id = 6; commit",
  "begin; delete from t where id = 7; rollback",
  "begin isolation level repeatable read; update t set n = 70 where id = 7; commit",
  "begin isolation level serializable; insert into t (id, n, s) values (8, 8, 's8'); commit",
  "delete from p where id = 1",
];

const contents = `select id::text, n::text, s, p from t order by 1; select id from t where s = 's1';
  select id from t where lower(s) = 's2' and n::int > 0; select * from c`;

const forms = [
  ["alter table t alter n type numeric", "select id from t where n = 22"],
  ["alter table t alter id type text using 'k' || id", "select s from t where id = 'k-3'"],
  ["alter table t alter id type numeric using -id, add k int default 5", "select s, k from t where id = 3"],
  ["alter table t add m serial", "select count(distinct m) from t"],
  ["alter table t add m int generated always as identity unique", "select count(distinct m) from t"],
  ["alter table t add m int generated always as (n * 2) stored", "select id, m from t"],
  ["alter table t add m float8 not null default random()", "select count(m) from t"],
  ["alter table t drop constraint t_pkey", "select count(*) from t"],
  ["alter table t drop constraint t_pkey, add m serial primary key", "select count(distinct m) from t"],
  ["alter table t drop constraint t_pkey, add primary key (n, id)", "select id from t"],
  ["alter table t add unique (n)", "update t set n = 8"],
  ["alter table t add unique (n) deferrable", "update t set n = 8"],
  ["alter table t add unique (n), add check (id < 99), alter n set not null", "update t set n = 8"],
  ["reindex table t", "select id from t where n = 22"],
  ["create index on t (p, n) include (s)", "select s from t where p = 2 and n = 22"],
  ["create unique index on t ((n + 1)) where id > 0", "update t set n = 8"],
];

describe.each(forms)("%s", (text, question) => {
  test.each([
    { when: "during the copy", batchRows: 4 },
    { when: "between portions", batchRows: 1 },
  ])(
    "rewrite-log/complete, catch-up/exact-snapshot, catch-up/last-round-locked: ends as if all had written before, $when, $batchRows at a time",
    async ({ when, batchRows }) => {
      const [online, twin] = [await setUp({ batchRows }), await setUp()];
      for (const { b } of [online, twin]) await b.run("insert into t values (10, 10, 's10', 1), (11, 11, 's11', 2)");
      const { state, ends } = await online.starts(text);
      await copyInto(online.b, online.server, "9\t9\ts9\n");
      await copyInto(twin.b, twin.server, "9\t9\ts9\n");
      for (const [i, write] of writes.entries()) {
        expect(state.isOver).toBe(false);
        const wanted = await twin.b.run(write);
        expect(wanted.join()).not.toMatch(/^\d\w{4} /);
        // While it is held back (catch-up/converges), the statement has to proceed first.
        let answer = await online.b.run(write);
        for (; answer.some((it) => it.startsWith("55P03")); answer = await online.b.run(write)) {
          expect(when).not.toBe("during the copy");
          await online.b.run("rollback");
          await online.step();
        }
        expect(answer).toEqual(wanted);
        if (when !== "during the copy" && i >= 6) await online.step();
      }
      expect(await ends()).toBe((await twin.b.run(`begin; ${text}; commit`))[1]);
      expect(await online.b.run(`${contents}; ${question}`)).toEqual(await twin.b.run(`${contents}; ${question}`));
      expect(await storedIn(online.server)).toEqual({ ...(await storedIn(twin.server)), strays: [] });
    },
  );
});

const REWRITE = "alter table t alter n type numeric";

test.each([
  ["alter table t alter n type int2", "insert into t values (9, -99999)"],
  ["alter table t alter id type int using abs(id)", "insert into t values (-1)"],
  ["alter table t alter n type int using n * 100", "insert into t values (9, 10)"],
  ["alter table t add m int not null generated always as (n) stored", "insert into t values (9)"],
  ["alter table t drop constraint t_pkey, add primary key (n)", "update t set n = 1 where id = 2"],
  ["alter table t add m float8 default random(), add unique (n) deferrable", "update t set n = 1 where id = 2"],
  ["alter table t add unique (n) deferrable initially deferred", "insert into t values (9, 1)"],
  ["alter table t add check (n > 0), add m int", "insert into t values (9, 0)"],
  ["create unique index on t (n)", "insert into t values (9, 1)"],
  ["create index on t ((1 / n))", "insert into t values (9, 0)"],
])("online-ddl/log-withdrawn: %s fails for %s, whose writer does not, and leaves nothing", async (text, write) => {
  const [{ server, b, starts }, twin] = [await setUp(), await setUp()];
  const { ends } = await starts(text);
  expect(await b.run(write)).toEqual(await twin.b.run(write));
  const before = await storedIn(twin.server);
  const [, error] = await twin.b.run(`begin; ${text}`);
  expect(error).toMatch(/^2\d{4} /);
  expect(await ends()).toBe(error);
  expect(await storedIn(server)).toEqual(before);
});

test("a deferrable key fails for rows that were there, and takes nulls", async () => {
  const { a, b, starts } = await setUp();
  expect(await a.run("alter table t add unique (p) deferrable")).toEqual([expect.stringMatching(/^23505 could not/)]);
  const { ends } = await starts("alter table t add unique (n) deferrable");
  await b.run("insert into t values (8), (9)");
  expect(await ends()).toBe("ALTER TABLE");
});

test("catch-up/exact-snapshot: a duplicate that has come and gone does not count", async () => {
  const { b, starts } = await setUp();
  const { ends } = await starts("create unique index on t (n)");
  for (const write of ["n = 2 where id = 1", "n = 1 where id = 2"]) await b.run(`update t set ${write}`);
  expect(await ends()).toBe("CREATE INDEX");
});

test("a row that changes keeps the value of its new column", async () => {
  const { b, starts } = await setUp();
  const { ends } = await starts("alter table t add m serial");
  await b.run("update t set n = -n");
  expect(await ends()).toBe("ALTER TABLE");
  expect(await b.run("select count(*) from t where m = id and n = -id")).toEqual(["6"]);
});

test("rewrite-log/lane-order, catch-up/last-round-locked: it waits for a writer that is open, whose entry is older than those that it has read", async () => {
  const { server, b, c, starts, step } = await setUp();
  const { state, ends } = await starts(REWRITE);
  await c.run("begin; update t set n = 11 where id = 1");
  await b.run("update t set n = 22 where id = 2");
  await b.run("update t set n = 33 where id = 3");
  await step(Number.POSITIVE_INFINITY);
  await server.cluster.pass(2_000);
  expect(state.isOver).toBe(false);
  await c.run("commit");
  expect(await ends()).toBe("ALTER TABLE");
  expect(await b.run("select n from t where id < 4")).toEqual(["11\n22\n33"]);
});

test("rewrite-log/complete: it waits for a writer that began before the log", async () => {
  const { b, c, starts } = await setUp();
  await c.run("begin; update t set n = 11 where id = 1");
  const { ends } = await starts(REWRITE);
  await c.run("update t set n = 22 where id = 2; commit");
  expect(await ends()).toBe("ALTER TABLE");
  expect(await b.run("select n from t where id < 3")).toEqual(["11\n22"]);
});

test("rewrite-log/complete: a transaction with an older snapshot writes nothing past the log", async () => {
  const { c, starts } = await setUp();
  await c.run("begin isolation level repeatable read; select from t");
  const { ends } = await starts(REWRITE);
  expect(await c.run("update t set n = 11 where id = 1")).toEqual([expect.stringMatching(/^40001/)]);
  expect(await ends()).toBe("ALTER TABLE");
});

/**
 * A writer changes two rows for each step of the statement, which needs two steps for one. Returns for how many steps
 * it was blocked at most.
 */
async function longestWait(rows: number): Promise<number> {
  const { b, starts, step } = await setUp();
  await b.run(`insert into t select i, 0 from generate_series(7, ${rows}) i`);
  const { state, ends } = await starts(REWRITE);
  await b.run("update t set n = 0");
  const waits = [0];
  for (let steps = 0; !state.isOver; steps++) {
    expect(steps).toBeLessThan(20 * rows);
    const [answer] = await b.run("update t set n = n + 1 where id in (1, 2)");
    waits.push(answer === "UPDATE 2" ? 0 : (waits.pop() ?? 0) + 1);
    await step();
  }
  expect([await ends(), await b.run("select n from t where id = 2")]).toEqual(["ALTER TABLE", [`${waits.length - 1}`]]);
  return Math.max(...waits);
}

test("catch-up/converges: writers that are faster are held back, and no longer on a larger table", async () => {
  for (const rows of [20, 80]) expect(await longestWait(rows)).toBeLessThan(40);
});

test("a prepared statement that waits at the switch writes the new shape", async () => {
  const { server, b, c, starts, step } = await setUp();
  await b.run("set lock_timeout = 0; prepare w (int) as update t set n = n + $1 where id = 1; execute w (1)");
  const { ends } = await starts("alter table t add m int generated always as (n * 2) stored");
  await b.run("execute w (1)");
  await c.run("begin; delete from t where id = 6");
  await step(Number.POSITIVE_INFINITY);
  const waiting = b.start("execute w (1)");
  await server.cluster.pass(50);
  await c.run("commit");
  expect([await ends(), await server.until(waiting)]).toEqual(["ALTER TABLE", ["UPDATE 1"]]);
  expect(await b.run("select n, m from t where id = 1")).toEqual(["4|8"]);
});

test.each([REWRITE, `${REWRITE}; select 1`])(
  "foreign-key/parent-exists: %s waits for the writer of a child",
  async (text) => {
    const { server, a, b, c } = await setUp();
    await c.run("begin; insert into c values (2, 's2')");
    const result = a.start(text);
    await server.cluster.pass(1_000);
    expect(await b.run("delete from t where id = 2")).toEqual([expect.stringMatching(/^55P03/)]);
    await c.run("commit");
    expect((await server.until(result))[0]).toBe("ALTER TABLE");
    expect(await b.run("delete from t where id = 2")).toEqual([expect.stringMatching(/^23503/)]);
  },
);

describe.each([REWRITE, `${REWRITE}; select 1`])("%s", (text) => {
  test.each(["", "nowait", "skip locked"])("catalog/table-lock: keeps the promise of FOR UPDATE %s", async (wait) => {
    const { server, a, b, c } = await setUp();
    await c.run(`begin; select from t where id = 1 for update ${wait}`);
    const result = a.start(text);
    await server.cluster.pass(1_000);
    const adding = b.start("set lock_timeout = 0; update t set n = n + 10 where id = 1");
    await server.cluster.pass(100);
    await c.run("update t set n = 2 where id = 1; commit");
    await server.until(Promise.all([result, adding]));
    expect(await b.run("select n from t where id = 1")).toEqual(["12"]);
  });
});

test("foreign-key/parent-exists: REINDEX of a referenced index waits for the writers of children", async () => {
  const { b, c } = await setUp();
  await c.run("begin; insert into c values (2, 's2')");
  expect(await b.run("reindex index t_n_idx")).toEqual(["REINDEX"]);
  expect((await b.run("reindex index t_s_key")).join()).toMatch(/^55P03 /);
});

test("the writer of a child may proceed to the parent while the switch waits for it", async () => {
  const { server, b, c, starts, step } = await setUp();
  const { ends } = await starts(REWRITE);
  await c.run("begin; insert into c values (2, 's2')");
  await step(Number.POSITIVE_INFINITY);
  expect(await c.run("update t set n = 0")).toEqual(["UPDATE 6"]);
  await server.cluster.pass(2_000);
  expect(await c.run("commit")).toEqual(["COMMIT"]);
  expect([await ends(), await b.run("select sum(n) from t")]).toEqual(["ALTER TABLE", ["0"]]);
});

test.each([
  ["truncate t, c", "0"],
  ["alter table t add m serial", "6"],
  ["drop table t cascade", '42P01 relation "t" does not exist'],
])("%s waits for it", async (other, count) => {
  const { server, b, c, starts } = await setUp();
  const { ends } = await starts(REWRITE);
  const waiting = c.start(other);
  expect(await b.run("update t set n = 0")).toEqual(["UPDATE 6"]);
  expect(await ends()).toBe("ALTER TABLE");
  expect((await server.until(waiting)).at(-1)).toMatch(/^\w+ TABLE$/);
  expect(await b.run("select count(*) from t")).toEqual([count]);
  expect((await storedIn(server)).strays).toEqual([]);
});

test.each([
  ["truncate t, c; insert into t values (1), (2)", "ALTER TABLE"],
  ["alter table t add m serial", "ALTER TABLE"],
  ["alter table t rename s to z; update t set n = 0", "ALTER TABLE"],
  ["update t set n = 0; drop table t cascade", '42P01 relation "t" does not exist'],
])("%s may come between the log and the copy", async (other, end) => {
  const { server, a, b, c } = await setUp();
  const { link } = server.cluster;
  const waiting: Promise<readonly string[]>[] = [];
  // The first commit is the announcement, which holds the lock of the descriptor.
  link.onSend = ({ type }) => {
    if (type !== "one-phase-commit" || waiting.length > 0) return undefined;
    waiting.push(c.start(`comment on table p is 'first'; ${other}`));
    return undefined;
  };
  expect(await a.run(REWRITE)).toEqual([end]);
  await server.until(Promise.all(waiting));
  expect(await b.run("select count(*) from p")).toEqual(["3"]);
  expect([await hasLog(server), (await storedIn(server)).strays]).toEqual([false, []]);
});

test("a notice comes once", async () => {
  const { a } = await setUp();
  await a.run("alter table t drop if exists z, add m serial");
  expect(a.received.notices).toHaveLength(1);
});

test("online-ddl/log-withdrawn: nothing is left after a cancel", async () => {
  const { server, a, b, starts } = await setUp();
  const before = await storedIn(server);
  const { ends } = await starts("alter table t drop constraint t_pkey");
  await b.run("update t set n = n");
  expect(await hasLog(server)).toBe(true);
  a.session.cancel();
  expect(await ends()).toMatch(/^57014/);
  expect(await storedIn(server)).toEqual(before);
});

test("online-ddl/log-withdrawn: nothing is left soon after its node has died", async () => {
  const { server, b, starts, step, gateway } = await setUp({ isStill: true });
  const before = await storedIn(server);
  await starts(REWRITE);
  await b.run("update t set n = n");
  await step(3);
  expect(await hasLog(server)).toBe(true);
  void gateway?.close();
  await server.cluster.pass(15_000);
  expect(await storedIn(server)).toEqual(before);
});

test("online-ddl/log-withdrawn: the log of a statement that runs stays", async () => {
  const { server, b, starts } = await setUp();
  const { ends } = await starts(REWRITE);
  await b.run("update t set n = 1");
  await server.cluster.pass(30_000);
  expect(await hasLog(server)).toBe(true);
  expect([await ends(), await b.run("select sum(n) from t")]).toEqual(["ALTER TABLE", ["6"]]);
});

test("online-ddl/log-withdrawn: the cleanup does not queue behind a statement that runs", async () => {
  const { server, b, starts } = await setUp();
  const { ends } = await starts(REWRITE);
  const key = objectLockKey(FIRST_OID, lockNameOf(Number((await b.run("select 't'::regclass::oid"))[0])));
  const { sent } = server.cluster.link;
  const before = sent.length;
  await server.cluster.pass(30_000);
  const waits = sent.slice(before).flatMap((it) => (it.type === "lock" && equalBytes(it.key, key) ? [it.waitMs] : []));
  expect([new Set(waits), await ends()]).toEqual([new Set([0]), "ALTER TABLE"]);
});

test("it is retried if it has lost its locks during a round", async () => {
  const { server, b, starts, step } = await setUp();
  const { link } = server.cluster;
  link.readsNow = false;
  const { ends } = await starts(REWRITE);
  await b.run("update t set n = 0 where id < 3");
  await b.run("update t set n = 1");
  await step();
  link.changeLeaders();
  await storedIn(server);
  expect([await ends(), await b.run("select sum(n) from t")]).toEqual(["ALTER TABLE", ["6"]]);
});

test("row-lock/lost-lock: a backfill reports no duplicate for a row that has changed under its lost lock", async () => {
  const server = new MemoryServer();
  const { link } = server.cluster;
  const [a, b] = [await server.connect(), await server.connect()];
  await b.run(`create function f(n int) returns int immutable language plpgsql
      as 'begin if current_setting(''application_name'') = ''slow'' then perform pg_sleep(1); end if; return n; end';
    create table u (id int primary key, n int); insert into u values (1, 1)`);
  const created = a
    .start("set application_name = slow")
    .then(() => a.start("create unique index concurrently on u (f(n))"));
  await server.cluster.pass(500); // it has read row 1
  link.changeLeaders();
  expect(await b.run("update u set n = 2; insert into u values (2, 1)")).toEqual(["UPDATE 1", "INSERT 0 1"]);
  expect(await server.until(created)).toEqual(["CREATE INDEX"]);
  expect(await b.run("select id from u where f(n) = 1; select id from u where f(n) = 2")).toEqual(["2", "1"]);
});

test("catch-up/same-catalog: it is retried if it has lost its lock, and reads no row of a newer shape", async () => {
  const { server, b, starts } = await setUp();
  const { link } = server.cluster;
  link.readsNow = false;
  const { ends } = await starts(REWRITE);
  const key = objectLockKey(FIRST_OID, lockNameOf(Number((await b.run("select 't'::regclass::oid"))[0])));
  const lock = link.sent.findLast((it) => it.type === "lock" && equalBytes(it.key, key));
  if (lock?.type !== "lock") return expect.unreachable("it has locked the descriptor");
  link.send(lock.key, { type: "unlock", transaction: lock.transaction, keys: [lock.key] }, 1_000, () => undefined);
  // The log stays, because this statement is not alone.
  expect(await b.run("alter table t drop constraint t_n_check; update t set n = 1000")).toEqual([
    "ALTER TABLE",
    "UPDATE 6",
  ]);
  expect([await ends(), await b.run("select sum(n) from t")]).toEqual(["ALTER TABLE", ["6000"]]);
});

describe.each(["serial", "int generated always as identity (start 7 increment 2)"])("a new column of %s", (type) => {
  const text = `alter table t add m ${type}`;
  const rowsOf = async (count: number) => {
    const all = await setUp({ batchRows: 4 });
    await all.b.run(`insert into t (id) select generate_series(7, ${count})`);
    return all;
  };

  test.each([text, `${text}; select 1`])(
    "sequence/private-in-ddl: %s commits no more often than another rewrite",
    async (statement) => {
      const commits: number[] = [];
      for (const one of [statement, statement.replace(type, "float8 default random()")]) {
        const { server, a } = await rowsOf(320);
        const before = server.cluster.link.sent.length;
        expect((await a.run(one))[0]).toBe("ALTER TABLE");
        commits.push(server.cluster.link.sent.slice(before).filter((it) => it.type === "one-phase-commit").length);
      }
      expect(commits[0]).toBeLessThanOrEqual((commits[1] ?? 0) + 1);
    },
  );

  test.each(["a", "b"] as const)("sequence/private-in-ddl: continues without a gap at %s", async (next) => {
    const sessions = await rowsOf(40);
    await sessions.a.run(text);
    expect(await sessions[next].run("insert into t (id) values (0) returning m")).toEqual([
      type === "serial" ? "41" : "87",
    ]);
  });

  test("sequence/private-in-ddl: continues in the same transaction", async () => {
    const { a } = await rowsOf(40);
    await a.run(`${text}; insert into t (id) values (0)`);
    expect(await a.run("select count(distinct m) from t")).toEqual(["41"]);
  });

  test("sequence/private-in-ddl: leaves nothing when it fails", async () => {
    const { server, a } = await rowsOf(40);
    const before = await storedIn(server);
    expect(await a.run(`${text} check (m < 39)`)).toEqual([expect.stringMatching(/^23514/)]);
    expect(await storedIn(server)).toEqual(before);
  });
});

test("online-ddl/log-withdrawn: a log that is left while a writer stays open keeps no other writer waiting, and does not grow", async () => {
  const { server, a, b, c, starts } = await setUp();
  const before = await storedIn(server);
  await a.run("set lock_timeout = 100");
  const { ends } = await starts(REWRITE);
  await c.run("begin; update t set n = n where id = 1");
  expect(await ends()).toMatch(/^55P03/);
  await b.run("set lock_timeout = 100");
  for (let i = 0; i < 40; i++) {
    expect(await b.run("update t set n = n where id = 2")).toEqual(["UPDATE 1"]);
    await server.cluster.pass(300);
  }
  expect(await hasLog(server)).toBe(false);
  await c.run("commit");
  await server.cluster.pass(15_000);
  expect(await storedIn(server)).toEqual(before);
});

test("online-ddl/log-withdrawn: the cleanup backs off while a writer stays open", async () => {
  const { server, a, c, starts } = await setUp();
  const before = await storedIn(server);
  await a.run("set lock_timeout = 100");
  const { ends } = await starts(REWRITE);
  await c.run("begin; update t set n = n where id = 1");
  expect(await ends()).toMatch(/^55P03/);
  await server.cluster.pass(100_000);
  const revoke = vi.spyOn(CatalogLeases.prototype, "revoke");
  onTestFinished(() => revoke.mockRestore());
  await server.cluster.pass(100_000);
  expect(revoke.mock.calls.length).toBeLessThan(5); // without a backoff, there would be 20 attempts
  await c.run("commit");
  await server.cluster.pass(120_000);
  expect(await storedIn(server)).toEqual(before);
});

describe("a rewrite that calls a user's function", () => {
  const create = (volatility: string, body: string): string =>
    `create function f(x int) returns int ${volatility} language plpgsql as 'begin ${body}; end'`;

  test.each([
    "alter n type numeric using f(n)",
    "add z serial, add check (f(n) is not null)",
    "alter n type known",
    "add z known generated always as (n) stored",
    "add z known[] generated always as (array[n]) stored",
  ])("lets it see the rows that were committed with a new row: %s", async (action) => {
    const { b, starts } = await setUp();
    await b.run(`insert into p values (4), (5), (6); ${create("stable", "return (select id from p where id = x)")};
      create domain known as int check (f(value) is not null)`);
    const { ends } = await starts(`alter table t ${action}`);
    await b.run("insert into p values (7); insert into t (id, n) values (7, 7)");
    expect(await ends()).toBe("ALTER TABLE");
    expect(await b.rows("select n from t where id = 7")).toEqual(await b.rows("select 7"));
  });

  test("keeps its writes once for each row", async () => {
    const { b, starts } = await setUp();
    await b.run(`create table calls (x int); ${create("volatile", "insert into calls values (x); return x")}`);
    const { ends } = await starts("alter table t alter n type numeric using f(n)");
    await b.run("update t set n = n where id = 2");
    expect(await ends()).toBe("ALTER TABLE");
    expect(await b.run("select count(*) from calls")).toEqual(["6"]);
  });

  test("stays online if it is immutable", async () => {
    const { b, starts } = await setUp();
    await b.run(create("immutable", "return x"));
    const { state, ends } = await starts("alter table t alter n type numeric using f(n)");
    expect([await b.run("insert into t (id, n) values (7, 7)"), state.isOver]).toEqual([["INSERT 0 1"], false]);
    expect(await ends()).toBe("ALTER TABLE");
  });
});
