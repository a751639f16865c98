/** ANALYZE and automatic ANALYZE, through sessions. The clock is simulated. */
// @slow
import { expect, test, vi } from "vitest";
import type { ObservedEvent } from "../../ports/observer.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import { eightTablets, MemoryServer, type TestSession } from "../session/testing/memory-server.ts";
import { defaultBatchSizes } from "../storage/batch-sizes.ts";
import { tableRange } from "../storage/row-keys.ts";
import { CLAIM_MS } from "./analyze-policy.ts";
import { StatisticsStore } from "./statistics-store.ts";

const INTERVAL_MS = 8_000;

interface Cluster {
  readonly server: MemoryServer;
  readonly session: TestSession;
  /** Connects to a new node. */
  readonly connect: (node: number) => Promise<TestSession>;
  /** Advances the clock, and returns the tables that were analyzed automatically meanwhile, with their rows. */
  readonly pass: (ms: number) => Promise<string>;
}

async function cluster(own: Partial<SqlServerOptions> = {}, splits: readonly string[] = []): Promise<Cluster> {
  const events: ObservedEvent[] = [];
  const options = {
    analyzeMs: INTERVAL_MS,
    observer: { observe: (event: ObservedEvent) => void events.push(event) },
    ...own,
  };
  const server = new MemoryServer(splits, options);
  const pass = async (ms: number): Promise<string> => {
    await server.cluster.pass(ms);
    const all = events.splice(0);
    expect(all.filter(({ type }) => type === "task-failed")).toEqual([]);
    return all
      .flatMap(({ kind, table, rows }) => (kind === "automatic" ? `${String(table)} ${String(rows)}` : []))
      .join();
  };
  return {
    server,
    session: await server.connect(),
    pass,
    connect: (node) => server.connect(server.newServer(node, options)),
  };
}

const fill = (from: number, to: number): string =>
  `INSERT INTO t SELECT i, i % 10 FROM generate_series(${from}, ${to}) i`;
const TABLE = "CREATE TABLE t (id int PRIMARY KEY, n int)";

async function estimate(session: TestSession, query = "SELECT * FROM t"): Promise<number> {
  return Number(/rows=(\d+)/.exec((await session.run(`EXPLAIN ${query}`)).join())?.[1]);
}

test("a table is analyzed after its first rows, and again after a tenth of them has changed", async () => {
  const { session, pass } = await cluster();
  await session.run(`${TABLE}; CREATE TABLE empty (id int); ${fill(1, 500)}`);
  expect(await estimate(session)).toBe(10_000);
  expect(await pass(4_000)).toBe("t 500");
  expect(await estimate(session, "SELECT * FROM t WHERE n = 3")).toBe(50);
  await session.run("UPDATE t SET n = 0 WHERE id <= 100");
  await session.run("BEGIN; DELETE FROM t; ROLLBACK");
  expect(await pass(2 * INTERVAL_MS)).toBe("");
  await session.run("WITH gone AS (DELETE FROM t WHERE id = 500) SELECT");
  await session.run("DELETE FROM t WHERE id > 480");
  expect(await pass(4_000)).toBe("t 480");
  expect(await estimate(session, "SELECT * FROM t WHERE n = 0")).toBe(138);
});

test("auto-analyze/quiescent: changes wait for the interval unless the table has doubled, and then nothing runs", async () => {
  const { server, session, pass } = await cluster();
  await session.run(`${TABLE}; ${fill(1, 100)}`);
  expect(await pass(3_500)).toBe("t 100");
  await session.run(fill(101, 1_200));
  expect(await pass(3_500)).toBe("t 1200");
  await session.run("DELETE FROM t WHERE id > 900");
  expect(await pass(3_500)).toBe("");
  expect(await pass(INTERVAL_MS)).toBe("t 900");
  const { sent } = server.cluster.link;
  const from = sent.length;
  await pass(25_000);
  const isStatistics = (key: Uint8Array): boolean => key[8] === 0xf1;
  expect(sent.slice(from).filter((request) => request.type === "scan" && isStatistics(request.range.from))).toEqual([]);
});

test("the changes of all nodes add up, one node analyzes, and the others load the result", async () => {
  const { session, connect, pass } = await cluster();
  await session.run(`${TABLE}; ${fill(1, 500)}; ANALYZE t`);
  const [second, third] = [await connect(2), await connect(3)];
  expect(await estimate(third)).toBe(500);
  await pass(INTERVAL_MS);
  await session.run(fill(501, 560));
  await second.run(fill(561, 620));
  expect(await pass(5_000)).toBe("t 620");
  expect(await estimate(third)).toBe(500); // statistics/no-reads-in-statements
  await pass(100);
  expect(await estimate(third)).toBe(620);
});

test("auto-analyze/changes-kept: rows that change during an analysis lead to another one", async () => {
  const paused = Promise.withResolvers<void>();
  let isBlocking = false;
  const { session, connect, pass } = await cluster({ pause: () => (isBlocking ? paused.promise : Promise.resolve()) });
  await session.run(`${TABLE}; ${fill(1, 20)}`);
  const other = await connect(2);
  isBlocking = true;
  expect(await pass(3_500)).toBe("");
  isBlocking = false;
  await other.run(fill(21, 100));
  expect(await pass(3_500)).toBe(""); // the table is claimed
  paused.resolve();
  expect(await pass(2 * INTERVAL_MS)).toBe("t 20"); // the next one waits twenty times as long as this one took
  expect(await pass(80_000)).toBe("t 100");
});

test("an analysis that takes longer than a claim lasts is not repeated by another node", async () => {
  let gate: PromiseWithResolvers<void> | undefined;
  const { server, session, pass } = await cluster({ pause: () => gate?.promise ?? Promise.resolve() });
  await session.run(`${TABLE}; ${fill(1, 20)}`);
  const first = (gate = Promise.withResolvers());
  expect(await pass(CLAIM_MS - 60_000)).toBe("");
  gate = Promise.withResolvers();
  first.resolve();
  expect(await pass(120_000)).toBe("");
  const other = await server.connect(server.newServer(2, { analyzeMs: INTERVAL_MS }));
  await other.run(fill(21, 100));
  await pass(INTERVAL_MS);
  expect(await other.run("SELECT autoanalyze_count FROM pg_stat_user_tables")).toEqual(["0"]);
  gate.resolve();
  expect(await pass(1_000)).toBe("t 20");
});

test("auto-analyze/own-catalog: a table gets a new enum value while another one is analyzed", async () => {
  const paused = Promise.withResolvers<void>();
  let isBlocking = false;
  const { session, pass } = await cluster({ pause: () => (isBlocking ? paused.promise : Promise.resolve()) });
  await session.run(`${TABLE}; ${fill(1, 20)}; CREATE TYPE mood AS ENUM ('sad'); CREATE TABLE u (m mood);
    INSERT INTO u SELECT 'sad' FROM t`);
  isBlocking = true;
  expect(await pass(3_500)).toBe("");
  isBlocking = false;
  await session.run("ALTER TYPE mood ADD VALUE 'glad'");
  await session.run("INSERT INTO u VALUES ('glad')");
  paused.resolve();
  expect(await pass(1_000)).toBe("t 20,u 21");
});

test("statistics/only-hints: ANALYZE is no DDL, and cached plans use its result", async () => {
  const { server, session } = await cluster({ analyzeMs: 0 });
  await session.run(`${TABLE}; CREATE INDEX ON t (n); INSERT INTO t SELECT i, 0 FROM generate_series(1, 1000) i`);
  const { link } = server.cluster;
  link.readsNow = false;
  const usesIndex = async (): Promise<boolean> => {
    const from = link.sent.length;
    expect(await session.run("SELECT id FROM t WHERE n = 0 LIMIT 2")).toEqual(["1\n2"]);
    return link.sent.slice(from).some((request) => request.type === "read" && request.keys.length > 1);
  };
  expect([await usesIndex(), await usesIndex()]).toEqual([true, true]);
  const other = await server.connect();
  await other.run("BEGIN; CREATE TABLE u (id int)"); // holds the catalog's lock
  expect(await session.run("BEGIN READ ONLY; ANALYZE t; ROLLBACK")).toEqual(["BEGIN", "ANALYZE", "ROLLBACK"]);
  expect([await usesIndex(), await usesIndex()]).toEqual([false, false]);
});

test("auto-analyze/failed-last: tables in an unavailable tablet block neither their database nor another one", async () => {
  const { server, session, pass } = await cluster({}, eightTablets);
  await session.run("CREATE DATABASE second");
  const second = await server.connect(server.server, "second");
  await session.run("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY)");
  for (const one of [session, second]) await one.run(TABLE);
  const { link } = server.cluster;
  const tabletOf = (key: Uint8Array): string => link.routing.at(key).tablet;
  const down = new Set([1, 2].map((storage) => tabletOf(tableRange(storage).from)));
  link.onSend = (request) => (request.type === "scan" && down.has(tabletOf(request.range.from)) ? "lost" : undefined);
  await session.run(fill(1, 20));
  await second.run(fill(1, 30));
  expect(await pass(120_000)).toBe("t 20,t 30");
  await session.run("ALTER TABLE t ALTER n TYPE text"); // found by a check, like the two unavailable tables
  expect(await pass(400_000)).toBe("t 20");
});

test("statistics/own-storage: a rewrite keeps the statistics of unchanged columns, and the others are analyzed", async () => {
  const { session, pass } = await cluster();
  await session.run(`CREATE TABLE t (id int, n int); ${fill(1, 300)}; ANALYZE`);
  await session.run("ALTER TABLE t ADD PRIMARY KEY (id)");
  expect(await estimate(session, "SELECT * FROM t WHERE n = 3")).toBe(30);
  expect(await pass(11_000)).toBe("");
  expect(await estimate(session)).toBe(300);
  expect(await pass(100)).toBe("");
  await session.run("ALTER TABLE t ALTER n TYPE text USING 'é' || n");
  expect(await session.run("SELECT attname FROM pg_stats WHERE tablename = 't'")).toEqual(["id"]);
  expect(await pass(11_000)).toBe("");
  expect(await estimate(session)).toBe(300);
  expect(await pass(100)).toBe("t 300");
  expect(await estimate(session, "SELECT * FROM t WHERE n = 'é3'")).toBe(30);
});

test("a rewritten table without statistics is analyzed, although no statement has changed its rows", async () => {
  const { session, pass } = await cluster();
  await session.run(`${TABLE}; ${fill(1, 30)}; ALTER TABLE t ALTER n TYPE text USING 'é' || n`);
  expect(await pass(4_000)).toBe("t 30");
});

test("it can be switched off for a node or a table, and a table can have its own threshold", async () => {
  const off = await cluster({ analyzeMs: 0 });
  await off.session.run(`${TABLE}; ${fill(1, 100)}`);
  expect(await off.pass(4_000)).toBe("");
  const { session, pass } = await cluster();
  await session.run(`${TABLE} WITH (autovacuum_enabled = off); ${fill(1, 100)}`);
  expect(await pass(4_000)).toBe("");
  await session.run("ALTER TABLE t SET (autovacuum_enabled, autovacuum_analyze_threshold = 100)");
  await pass(10_000);
  await session.run("SELECT count(*) FROM t");
  expect(await pass(100)).toBe("");
  await session.run(fill(101, 120));
  expect(await pass(4_000)).toBe("t 120");
});

test("the tablets sample a large table, and values do not depend on the session's settings", async () => {
  const { server, session } = await cluster({
    analyzeMs: 0,
    plainRows: 20,
    batchSizes: { ...defaultBatchSizes, sampleRows: 400 },
  });
  await session.run(`CREATE TABLE t (id int PRIMARY KEY, day date, kind text, doc json, wide text);
    INSERT INTO t SELECT i, date '2024-01-01' + i / 20, CASE WHEN i % 2 = 0 THEN 'größe' END, '{}', repeat('x', 1100 * (i % 500 / 499))
    FROM generate_series(1, 2000) i; ALTER TABLE t ADD later int DEFAULT 7`);
  const { sent } = server.cluster.link;
  const from = sent.length;
  await (await server.connect()).run("SET datestyle = 'SQL, DMY'; ANALYZE t");
  expect(sent.slice(from).filter(({ type }) => type === "compute").length).toBeGreaterThan(1);
  expect(await estimate(session)).toBe(2_000);
  expect(await estimate(session, "SELECT * FROM t WHERE later = 7")).toBe(2_000);
  for (const condition of ["day < '2024-02-20'", "kind = 'größe'", "kind IS NULL", "id > 1000"]) {
    const rows = await estimate(session, `SELECT * FROM t WHERE ${condition}`);
    expect(Math.abs(rows - 1_000), condition).toBeLessThan(250);
  }
});

test("statistics/only-hints: LIKE is not evaluated on the statistics if that is too much work for planning", async () => {
  const { session } = await cluster({ analyzeMs: 0 });
  await session.run(`CREATE TABLE t (short text, long text);
    INSERT INTO t SELECT i, repeat('a', 1000) || i FROM generate_series(1000, 1999) i; ANALYZE t`);
  expect(await estimate(session, "SELECT * FROM t WHERE long LIKE '%a_a%'")).toBeGreaterThan(900);
  expect(await estimate(session, `SELECT * FROM t WHERE long LIKE '%${"a_".repeat(120)}%'`)).toBe(5);
  const many = Array.from({ length: 4_000 }, (_, i) => `short LIKE '%${i}%'`).join(" OR ");
  expect(await estimate(session, `SELECT * FROM t WHERE ${many}`)).toBe(1_000);
});

test.each(["", "TEMPORARY"])("the statistics of a rolled-back column do not pass to the next one %s", async (kind) => {
  const { session } = await cluster();
  await session.run(`CREATE ${kind} TABLE t (secret text); INSERT INTO t VALUES ('x'), ('x')`);
  await session.run("BEGIN; ALTER TABLE t ADD c text; UPDATE t SET c = secret; ANALYZE t; ROLLBACK");
  await session.run("ALTER TABLE t ADD d int");
  expect(await session.run("SELECT attname FROM pg_stats WHERE tablename = 't'")).toEqual(["secret"]);
});

test("a column that ANALYZE has omitted is analyzed after the commit", async () => {
  const { session, pass } = await cluster();
  await session.run(`${TABLE}; ${fill(1, 500)}; ANALYZE t`);
  await session.run("BEGIN; ALTER TABLE t ADD c int; UPDATE t SET c = n; ANALYZE t; COMMIT");
  await pass(2 * INTERVAL_MS);
  expect(await estimate(session, "SELECT * FROM t WHERE c = 3")).toBe(50);
});

test.each([0, INTERVAL_MS])("the statistics of a dropped table are removed with analyzeMs %i", async (analyzeMs) => {
  const { server, session, pass } = await cluster({ analyzeMs });
  await session.run(`${TABLE}; ${fill(1, 10)}; CREATE TABLE kept AS TABLE t`);
  await session.run("ANALYZE");
  await session.run("DROP TABLE t");
  const [oid] = await session.run("SELECT oid FROM pg_database WHERE datname = 'althing'");
  const store = new StatisticsStore(server.cluster.newGateway());
  const storedAfter = async (ms: number): Promise<number> => {
    await pass(ms);
    await session.run("SELECT count(*) FROM kept");
    await pass(1_000);
    await server.until(store.refresh(Number(oid)));
    return store.statistics(Number(oid)).tables.size;
  };
  expect([await storedAfter(60_000), await storedAfter(3_600_000)]).toEqual([2, 1]);
});

test("ANALYZE omits a small value whose text doubles at each level of nesting", async () => {
  const { session } = await cluster();
  const types = Array.from({ length: 30 }, (_, i) => `create type t${i + 1} as (a t${i})`);
  const value = `${"row(".repeat(31)}1${")".repeat(31)}::t30`;
  await session.run(`create type t0 as (a int); ${types.join(";")}; create table nested (a t30, b t2);
    insert into nested select ${value}, row(row(row(1)))::t2 from generate_series(1, 2)`);
  expect(await session.run("analyze nested")).toEqual(["ANALYZE"]);
  const [shown] = await session.run(
    "select attname from pg_stats where tablename = 'nested' and most_common_vals is not null",
  );
  expect(shown).toBe("b");
});

test("changes count once while they are being reported", async () => {
  const { session, pass } = await cluster();
  await session.run(`${TABLE}; ${fill(1, 500)}`);
  await pass(4_000);
  const { update } = StatisticsStore.prototype;
  const stored = Promise.withResolvers<void>();
  using spy = vi.spyOn(StatisticsStore.prototype, "update").mockImplementationOnce(async function (
    this: StatisticsStore,
    ...args
  ) {
    return await update.apply(this, args).finally(() => stored.promise);
  });
  await session.run("DELETE FROM t WHERE id > 470");
  await pass(4_000);
  expect(spy).toHaveBeenCalledOnce();
  const read = session.run("SELECT n_live_tup FROM pg_stat_user_tables");
  await pass(100);
  stored.resolve();
  expect((await read).join()).toMatch(/^470\b/);
});
