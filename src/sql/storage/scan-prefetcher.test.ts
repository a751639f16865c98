/** A table in seven tablets: scans with programs read several in parallel, and return the same rows as plain scans. */
// @slow
import { describe, expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { containsKey, type KeyRange } from "../../keyspace/key-range.ts";
import type { RowPage } from "../../txn/transaction-service.ts";
import { MemoryServer } from "../session/testing/memory-server.ts";
import { encodeKey } from "../values/key-codec.ts";
import { textType } from "../values/text-types.ts";
import { builtinTypes } from "../values/type-registry.ts";
import { storagePrefix } from "./row-keys.ts";
import { ScanPrefetcher } from "./scan-prefetcher.ts";

/** The second storage of a cluster: that of the primary key of its first table. */
const STORAGE = 2;
const keyOf = (id: string): Uint8Array =>
  encodeKey(
    [id],
    [{ type: textType, isDescending: false, areNullsFirst: false }],
    builtinTypes,
    storagePrefix(STORAGE),
  );
const starts = ["2", "3", "35", "5", "7", "8"].map(keyOf);

async function setUp(known: readonly Uint8Array[] = starts, scanThreads = 1) {
  const server = new MemoryServer(starts.map(fromUtf8));
  const { link } = server.cluster;
  const send = link.send.bind(link);
  const computing = { now: 0, most: 0 };
  link.send = (key, request, timeoutMs, done) => {
    if (request.type !== "compute") return send(key, request, timeoutMs, done);
    computing.most = Math.max(computing.most, ++computing.now);
    return send(key, request, timeoutMs, (answer) => {
      link.clock.timer(1, () => {
        computing.now--;
        done(answer);
      });
    });
  };
  const transactions = server.cluster.newGateway({ transaction: { pageRowsMax: 3 } });
  const placement = () => known.map((from, tablet) => ({ tablet, from, nodes: [1] }));
  const ahead = await server.connect(server.newServer(2, { transactions, plainRows: 1, placement, scanThreads }));
  const plain = await server.connect(server.newServer(3, { plainRows: 1e9 }));
  await plain.run(
    "create table t (id text primary key, n int); insert into t select g, g from generate_series(100, 399) g",
  );
  await plain.run("insert into t select g, g from generate_series(400, 999, 7) g");
  return { server, transactions, ahead, plain, computing };
}

const queries = [
  "select count(*), sum(n) from t",
  "select id from t where n % 3 = 0",
  "select id from t where n % 2 = 0 and id > '15' and id < '7' order by id",
  "select id from t where n % 2 = 0 order by id limit 20",
  "select sum(1 / (n - 750)) from t",
];

describe.each([
  ["as they are", starts],
  ["as they were before splits and merges", ["15", "3", "333", "6", "9"].map(keyOf)],
])("scan-ahead/exact-position, scan-ahead/optional: with tablets %s", (_, known) => {
  test("rows and errors are the same", async () => {
    const { server, transactions, ahead, plain, computing } = await setUp(known);
    for (const query of queries) expect(await ahead.rows(query)).toEqual(await plain.rows(query));
    expect(computing.most).toBeGreaterThan(2);
    expect(computing.most).toBeLessThanOrEqual(10);
    await server.cluster.pass(100);
    expect(transactions.open).toBe(0);
  });
});

test("scan-ahead/exact-position: tablets are divided among threads, with the same rows and errors", async () => {
  const { server, transactions, ahead, plain, computing } = await setUp(starts, 3);
  await plain.run("insert into t select '1' || g, g from generate_series(1000, 1699) g");
  const inOneTablet = "select n, count(*) from t where id < '2' group by n order by n";
  expect(await ahead.rows(inOneTablet)).toEqual(await plain.rows(inOneTablet));
  expect(computing.most).toBe(3);
  for (const query of queries) expect(await ahead.rows(query)).toEqual(await plain.rows(query));
  await server.cluster.pass(100);
  expect(transactions.open).toBe(0);
});

test.each([
  ["evenly spaced", (i: number) => i * 1_000],
  ["ever sparser", (i: number) => i ** 3],
  ["in clusters", (i: number) => (i >> 6) * 2 ** 24 + (i & 63)],
])("scan-ahead/bounded: a divided scan of keys that are %s needs few additional requests", async (_, numberAt) => {
  const keys = Array.from({ length: 1_000 }, (_, i) => Buffer.from(numberAt(i).toString(16).padStart(8, "0"), "hex"));
  const calls = { all: 0, now: 0, most: 0 };
  const compute = async ({ from, to }: KeyRange): Promise<RowPage> => {
    calls.all++;
    calls.most = Math.max(calls.most, ++calls.now);
    await new Promise((resolve) => setImmediate(resolve));
    calls.now--;
    const inside = keys.filter((key) => containsKey({ from, to }, key));
    return { rows: inside.slice(0, 10).map((key) => [key, key]), rest: inside[10] && { from: inside[10], to } };
  };
  const whole = { from: Uint8Array.of(0), to: undefined };
  const ahead = new ScanPrefetcher(whole, [], compute, { partsMax: 4, lastKey: async () => keys.at(-1) });
  const found: Uint8Array[] = [];
  for (let rest: KeyRange | undefined = whole; rest !== undefined;) {
    const page: RowPage = (await ahead.take(rest)) ?? (await compute(rest));
    found.push(...page.rows.map(([key]) => key));
    rest = page.rest;
  }
  expect([found, calls.most]).toEqual([keys, 4]);
  expect(calls.all).toBeLessThan(2 * 100);
});

test("sql-txn/raw-rows-first: a table that is known to be large has one short page of raw rows", async () => {
  const server = new MemoryServer();
  const session = await server.connect();
  await session.run("create table t (id int primary key); insert into t select generate_series(1, 2000)");
  const { link } = server.cluster;
  link.readsNow = false;
  const rawRows = async (): Promise<number> => {
    const from = link.sent.length;
    expect(await session.run("select sum(id) from t")).toEqual(["2001000"]);
    return link.sent.slice(from).reduce((sum, request) => sum + (request.type === "scan" ? request.limit : 0), 0);
  };
  expect(await rawRows()).toBeGreaterThanOrEqual(640);
  await session.run("analyze t");
  expect(await rawRows()).toBeLessThan(20);
});

test("all tablets are read at the snapshot, and with the transaction's writes", async () => {
  const { ahead, plain } = await setUp();
  const count = "select count(*) from t where n > 0";
  await ahead.run(`begin isolation level repeatable read; ${count}`);
  await plain.run("delete from t where id > '8'");
  expect(await ahead.run(`${count}; delete from t where id = '750'; ${count}`)).toEqual(["386", "DELETE 1", "385"]);
});

test("SERIALIZABLE validates the later tablets too", async () => {
  const { ahead, plain } = await setUp();
  await ahead.run("begin isolation level serializable; select count(*) from t where n < 0");
  await plain.run("update t set n = -1 where id = '750'");
  expect((await ahead.run("insert into t values ('0', 0); commit")).at(-1)).toMatch(/^40001/);
});

test("scan-ahead/bounded: a tablet whose pages are not consumed gets no further request", async () => {
  let calls = 0;
  const value = new Uint8Array(400_000);
  const ahead = new ScanPrefetcher({ from: utf8("a"), to: undefined }, [utf8("b")], ({ from, to }) => {
    const rest = ++calls < 100 ? { from: Uint8Array.of(...from, 1), to } : undefined;
    return Promise.resolve({ rows: [[from, value]], rest });
  });
  for (let i = 0; i < 50; i++) await ahead.take({ from: utf8("a"), to: undefined });
  expect(calls).toBe(3);
  await ahead.take({ from: utf8("b"), to: undefined });
  expect(calls).toBe(4);
});
