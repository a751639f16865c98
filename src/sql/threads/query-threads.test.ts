/**
 * Queries in threads that run on the test's thread. `protocols/pg/over-the-wire.test.ts` runs the corpus and the random
 * queries in them, `test/sim/sql.test.ts` has them under faults, and `server/query-thread.test.ts` has real threads.
 */
// @slow
import { describe, expect, test } from "vitest";
import { userAccount } from "../../base/ledger.ts";
import { MemoryDisk } from "../../host/memory-disk.ts";
import { MemoryPool } from "../budget/memory-pool.ts";
import type { QueryThreadOptions, ThreadMessage } from "../contract/query-threads.ts";
import type { RowsResult } from "../contract/sql-session.ts";
import { transactionsOf } from "../session/testing/execution-paths.ts";
import { MemoryServer, withBatchesOf } from "../session/testing/memory-server.ts";
import type { ToThread } from "./messages.ts";
import type { LocalThreadOptions } from "./testing/local-threads.ts";

type Fault = ReturnType<NonNullable<LocalThreadOptions["fault"]>>;

const MB = 1024 * 1024;
const JOIN = "select a.id, b.name from t a join t b on a.n = b.id order by b.name, a.id";
/** Many time slices before its only row. */
const HEAVY = "select count(*), sum(g) from generate_series(1, 30000) g";
const ENDLESS = "select count(*) from generate_series(1, 1000000) a, generate_series(1, 1000000) b";

/** `client` uses threads, and `plain` does not. With `isSlow`, each message and each pause takes a millisecond. */
async function setUp(
  options: Partial<QueryThreadOptions> = { heavySlices: 0 },
  { isSlow = false, batchSize = 0 } = {},
) {
  const memory = new MemoryServer();
  const { clock } = memory.cluster.link;
  const events: string[] = [];
  const received: string[] = [];
  const faults: { at?: ToThread["type"] | undefined; fault?: Fault } = {};
  const fault = (message: ThreadMessage): Fault => {
    const { type } = message as ToThread;
    received.push(type);
    if (type !== faults.at) return undefined;
    faults.at = undefined;
    return faults.fault;
  };
  const later = isSlow ? (callback: () => void) => void clock.timer(1, callback) : queueMicrotask;
  const pool = new MemoryPool({ bytesMax: 8 * MB, statementBytesMax: 6 * MB });
  const disk = new MemoryDisk();
  const server = memory.newServer(2, {
    ...(batchSize > 0 ? { ...withBatchesOf(batchSize), plainRows: batchSize } : {}),
    // A query of so few rows would be a point program, which never moves to a thread.
    transactions: transactionsOf("threads", memory.cluster.newGateway()),
    queryThreads: memory.queryThreads(options, { fault, later }),
    observer: { observe: ({ type }) => void events.push(type) },
    ...{ pool, disk },
  });
  const [client, plain] = [await memory.connect(server), await memory.connect()];
  await plain.run(`create type mood as enum ('sad', 'glad');
    create table t (id int primary key, n int, name text, m mood); create index on t (n); create sequence s;
    insert into t select g, 1 + g * 7 % 40, 'näme ' || g % 9, (array['sad', 'glad'])[1 + g % 2]::mood
    from generate_series(1, 40) g`);
  const count = (type: string): number => events.filter((event) => event === type).length;
  const moved = (): number => count("query-in-thread");
  return { memory, server, client, plain, pool, disk, faults, received, count, moved };
}

test("a thread checks the parameter of a domain, and the USAGE of a schema in a name", async () => {
  const { client, plain, moved, count } = await setUp();
  await plain.run(
    "create domain code as varchar(3); create role guest; create schema closed; create table closed.t ()",
  );
  await client.run("prepare p as select $1::code; set role guest");
  expect(await client.run("execute p ('abc')")).toEqual(["abc"]);
  expect(await client.rows("execute p ('abcd')")).toMatch(/^22001/);
  expect(await client.run("select to_regclass('public.t')")).toEqual(["t"]);
  expect(await client.rows("select to_regclass('closed.t')")).toMatch(/^42501/);
  expect([moved(), count("thread-fallback")]).toEqual([4, 0]);
});

describe("query-thread/same-snapshot", () => {
  test.each([1, 7])("results are those of the main thread, with batches of %i", async (batchSize) => {
    const { client, plain, moved, count } = await setUp({ heavySlices: 0, chunkBytes: 1 }, { batchSize });
    const queries = [
      JOIN,
      "select m, count(*), avg(n), array_agg(t order by id) from t where id > 30 group by m order by m",
      "select name, sum(n) from t where n % 3 > 0 group by name order by 1",
      "select id, (select max(id) from t i where i.n > t.id and i.n < t.id + 3) from t order by id desc limit 9",
      "select 't'::regclass, 'althing'::regrole, '\\x00ff'::bytea, null::int, '' from t where id + 0 = 3",
      "select from t where id + 0 < 3",
      "select nothing from t",
    ];
    for (const query of queries) expect(await client.rows(query), query).toEqual(await plain.rows(query));
    expect([moved(), count("thread-fallback")]).toEqual([queries.length - 1, 0]);
  });

  test("the thread sees the transaction's snapshot, writes, DDL, settings and start time", async () => {
    const { client, plain, memory, moved } = await setUp();
    const [, , started] = await client.run(
      "set timezone = 'Asia/Tokyo'; begin isolation level repeatable read; select now()",
    );
    await client.run("select from t limit 1");
    await plain.run("delete from t where id > 10");
    await memory.cluster.pass(5);
    await client.run("update t set n = 0 where id < 3; create table u as select 5 as k");
    expect(await client.run("select count(*), min(n), max(k), now() from t, u")).toEqual([`40|0|5|${started}`]);
    expect(started).toMatch(/\+09$/);
    expect(moved()).toBe(3);
  });

  test("a query stays on the main thread if only the thread's plan would need the session", async () => {
    const { client } = await setUp();
    await client.run(`create schema app; create function app.g(x int) returns int language sql immutable as 'select x + 1';
      create function app.f(x int) returns int language sql immutable as 'select app.g(x) * 2'`);
    expect(await client.run("select sum(app.f(id)) from t")).toEqual(["1720"]);
  });

  test("the thread sees the roles that the transaction has created", async () => {
    const { client, moved } = await setUp();
    await client.run("begin; create role r1");
    expect(await client.run("select count(to_regrole('r' || id)) from t")).toEqual(["1"]);
    expect(moved()).toBe(1);
  });

  test("clock_timestamp() in a thread increases from the start of the statement", async () => {
    const { client, moved } = await setUp();
    const times = "select clock_timestamp() as at from t";
    const query = `select count(distinct at), min(at) > statement_timestamp() from (${times}) s`;
    expect([await client.run(query), moved()]).toEqual([["40|t"], 1]);
  });

  test("SERIALIZABLE validates what the thread has read", async () => {
    const { client, plain } = await setUp();
    await client.run("begin isolation level serializable; select count(*) from t where n < 0");
    await plain.run("update t set n = -1 where id = 30");
    expect((await client.run("insert into t values (0, 0); commit")).at(-1)).toMatch(/^40001/);
  });

  test("a query is planned again if another node has changed its table", async () => {
    const { client, plain } = await setUp();
    const query = "select * from t where n = 8";
    expect(await client.run(query)).toEqual(["1|8|näme 1|glad"]);
    await plain.run("alter table t drop name");
    expect(await client.run(query)).toEqual(["1|8|glad"]);
  });

  test("a query that is planned again after its first rows releases its thread", async () => {
    const { client, plain, moved } = await setUp({ heavySlices: 0, threadsMax: 1, chunkBytes: 1 }, { batchSize: 1 });
    const query = "select g from generate_series(1, 50) g union all select n from t";
    const expected = await client.run(query);
    await plain.run("alter table t drop name");
    const before = moved();
    expect(await client.run(query)).toEqual(expected);
    expect(moved() - before).toBe(2);
  });

  test("a COPY whose options do not fit its query releases its thread", async () => {
    const { client, moved } = await setUp({ heavySlices: 0, threadsMax: 1, chunkBytes: 1 }, { batchSize: 1 });
    const query = "select g from generate_series(1, 50) g";
    expect((await client.run(`copy (${query}) to stdout (format csv, force_quote (typo))`)).join()).toMatch(/^42P10/);
    const before = moved();
    await client.run(query);
    expect(moved() - before).toBe(1);
  });
});

describe("query-thread/unobserved-restart", () => {
  test("a light query stays, a heavy one moves, and its next run begins in the thread", async () => {
    const { client, moved, received, pool } = await setUp({ heavySlices: 2 });
    await client.run(JOIN);
    expect(received).toEqual([]);
    for (const times of [1, 2]) {
      expect(await client.run(HEAVY)).toEqual(["30000|450015000"]);
      expect(moved()).toBe(times);
    }
    expect([received.filter((type) => type === "catalog").length, pool.heldBytes]).toEqual([1, 0]);
  });

  test("each row of a large result is returned once", async () => {
    const { client, moved } = await setUp({ heavySlices: 1 });
    const rows = await client.rows("select g from generate_series(1, 9000) g");
    expect(rows).toEqual(Array.from({ length: 9_000 }, (_, i) => [String(i + 1)]));
    expect(moved()).toBe(1);
  });

  test.each([
    ["a side effect", "select max(nextval('s')) from generate_series(1, 9000)", "9000"],
    [
      "a side effect in a view",
      "create view v as select nextval('s'); select count(*) from v, generate_series(1, 9000)",
      "9000",
    ],
    [
      "a write",
      "with i as (insert into t values (0) returning 1) select count(*) from i, generate_series(1, 9000)",
      "9000",
    ],
    ["a cursor", `begin; declare c cursor for ${HEAVY}; fetch c`, "30000|450015000"],
  ])("a query with %s stays on the main thread", async (_, sql, result) => {
    const { client, moved } = await setUp();
    expect([(await client.run(sql)).at(-1), moved()]).toEqual([result, 0]);
  });

  test("a query with many small reads stays on the main thread", async () => {
    const { client, moved } = await setUp({ heavySlices: 2 });
    const walk = `with recursive w (step, id) as (
      select 0, 1 union all select step + 1, (select n from t where t.id = w.step) from w where step < 3000)
      select count(*) from w`;
    expect([await client.run(walk), moved()]).toEqual([["3001"], 0]);
  });

  test.each([0, 100])("operator/rows-before-error holds with heavySlices %i", async (heavySlices) => {
    const { client, memory } = await setUp({ heavySlices });
    let rows = 0;
    const read = async (): Promise<void> => {
      for await (const result of client.session.query(
        "select 1 / (1200 - g) from t, generate_series(1, 2000) g where id = 1",
      ))
        for (;;) rows += (await (result as RowsResult).next())?.length ?? Number.NaN;
    };
    expect(await memory.cluster.failureOf(read())).toMatchObject({ sqlState: "22012" });
    expect(rows).toBe(1_199);
  });
});

test("query-thread/back-pressure: a thread waits for its client, and is free again when the client leaves", async () => {
  const { client, server, memory, received, pool, count } = await setUp({
    heavySlices: 0,
    chunkBytes: 100,
    threadsMax: 1,
  });
  const results = client.session.query("select g from generate_series(1, 100000) g")[Symbol.asyncIterator]();
  await memory.until(results.next());
  await memory.cluster.pass(10);
  expect(received.filter((type) => type === "reply").length).toBeLessThan(4);
  expect(pool.heldBytes).toBeGreaterThan(0);
  expect(pool.heldBytes).toBeLessThan(1_000);
  // All threads are busy, so another query runs on the main thread after a while.
  const other = await memory.connect(server);
  expect([await other.run("select 1"), count("thread-fallback")]).toEqual([["1"], 1]);
  await memory.until(client.session.close());
  expect([await other.run("select 2"), count("thread-fallback"), count("thread-started")]).toEqual([["2"], 1, 1]);
  expect(pool.heldBytes).toBe(0);
});

describe("query-thread/prompt-cancel", () => {
  test("a timeout and a cancel request end the query, and the thread is used again", async () => {
    const { client, memory, count } = await setUp({ heavySlices: 0, threadsMax: 1 }, { isSlow: true });
    expect((await client.run(`set statement_timeout = 20; ${ENDLESS}`)).at(-1)).toMatch(/^57014 .* timeout/);
    await client.run("set statement_timeout = 0");
    const running = client.start(ENDLESS);
    await memory.cluster.pass(20);
    client.session.cancel();
    expect(await memory.until(running)).toEqual(["57014 canceling statement due to user request"]);
    expect([await client.run("select 1"), count("thread-started"), count("thread-fallback")]).toEqual([["1"], 1, 0]);
  });

  test("a thread that does not stop is terminated and replaced", async () => {
    const { client, faults, count } = await setUp({ heavySlices: 0, threadsMax: 1 });
    Object.assign(faults, { at: "reply", fault: "hang" });
    expect((await client.run(`set statement_timeout = 20; ${JOIN}`)).at(-1)).toMatch(/^57014/);
    expect((await client.run("set statement_timeout = 0; select 1")).at(-1)).toBe("1");
    expect([count("thread-stopped"), count("thread-started"), count("thread-fallback")]).toEqual([1, 2, 0]);
  });
});

test.each([
  ["out-of-memory", "53200"],
  ["exit", "XX000"],
])("query-thread/isolated-failure: %s fails one query with %s", async (fault, sqlState) => {
  const { client, plain, server, memory, faults, pool } = await setUp({ heavySlices: 0 }, { isSlow: true });
  const other = await memory.connect(server);
  const concurrent = other.start("select count(*) from generate_series(1, 200000)");
  await memory.cluster.pass(5);
  Object.assign(faults, { at: "query", fault });
  expect((await client.run(JOIN))[0]?.slice(0, 5)).toBe(sqlState);
  expect(await memory.until(concurrent)).toEqual(["200000"]);
  expect(await client.rows(JOIN)).toEqual(await plain.rows(JOIN));
  expect(pool.heldBytes).toBe(0);
});

test("query-thread/charged: the limits of the statement and of the node cover the memory of threads", async () => {
  const { client, server, memory, pool } = await setUp({ heavySlices: 0, chunkBytes: 1 });
  const holding = (megabytes: number): string =>
    `select cardinality(a), generate_series(1, 100)
     from (select array(select repeat('x', 100000) || g from generate_series(1, ${10 * megabytes}) g) a offset 0) s`;
  expect(await client.run(holding(9))).toEqual(["53200 out of memory"]);
  expect(pool.rejections["statement-memory"]).toBe(1);
  const sorted = "select repeat('x', 100000) || g as v from generate_series(1, 25) g order by 1";
  const results = client.session.query(sorted)[Symbol.asyncIterator]();
  await memory.until(results.next());
  expect(pool.heldBytes).toBeGreaterThan(2 * MB);
  pool.statements.charge(userAccount("other"), 3 * MB);
  expect(await (await memory.connect(server)).run(holding(3))).toEqual(["53200 out of memory"]);
  expect(pool.rejections["node-memory"]).toBe(1);
});

test("query-thread/cleaned-up: a query spills through the main thread, and leaves no file however it ends", async () => {
  const { client, plain, disk, faults, memory } = await setUp({ heavySlices: 0 }, { isSlow: true });
  const sort = "select md5(g::text) from generate_series(1, 3000) g order by 1 offset 2998";
  const files = (): Promise<readonly string[]> => disk.list("sql-temporary");
  await client.run("set work_mem = '64kB'");
  expect([await client.run(sort), await files()]).toEqual([await plain.run(sort), []]);
  const running = client.start(sort);
  while ((await files()).length === 0) await memory.cluster.pass(1);
  Object.assign(faults, { at: "reply", fault: "out-of-memory" });
  expect([await memory.until(running), await files()]).toEqual([["53200 out of memory"], []]);
});
