/** The cleaner of dropped storages: over several tablets, with a second cleaner, and across a change of leaders. */
import { expect, test } from "vitest";
import { equalBytes } from "../../base/bytes.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import { STILL_READABLE } from "../../txn/txn-limits.ts";
import { SqlError } from "../sql-error.ts";
import { chunkRange, entryKey, storagePrefix, storageRange } from "../storage/row-keys.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import { databaseRange, encodeCatalogValue, garbageDatabase, garbageKey } from "./catalog-store.ts";
import { StorageCleaner } from "./dropped-storages.ts";

const DROPPED = 8;
const ROWS = 30;

/** The dropped storage is in three tablets, and shares two of them with its neighbours. */
async function setUp() {
  const cluster = new MemoryCluster([10, 20].map((row) => String.fromCharCode(0x60, 0, 0, 0, DROPPED, row)));
  const begin = (): SqlTransaction =>
    new SqlTransaction(cluster.gateway, { level: "repeatable-read", lockTimeoutMs: 0 });
  const count = async (range: KeyRange, transaction = begin()): Promise<number> => {
    let rows = 0;
    for await (const page of transaction.statement().scan(range)) rows += page.length;
    return rows;
  };
  const ranges = [...[-1, 0, 1].map((i) => storageRange(DROPPED + i)), databaseRange(garbageDatabase)];
  const counts = () => cluster.until(Promise.all(ranges.map((range) => count(range))));
  const clean = (): Promise<void> =>
    new StorageCleaner(cluster.newGateway(), cluster.link.clock).cleanAll().catch((error: unknown) => {
      if (!(error instanceof SqlError)) throw error;
    });
  const writes = [DROPPED - 1, DROPPED, DROPPED + 1].flatMap((storage) =>
    Array.from({ length: ROWS }, (_, i) => ({
      key: entryKey(storagePrefix(storage), Uint8Array.of(i)),
      value: Uint8Array.of(1),
    })),
  );
  await cluster.until(cluster.gateway.begin({ level: "read-committed" }).commit(writes));
  await cluster.pass(100);
  const listed = [{ key: garbageKey(DROPPED), value: encodeCatalogValue({}) }];
  const drop = () => cluster.until(cluster.gateway.begin({ level: "read-committed" }).commit(listed));
  return { cluster, begin, count, counts, clean, drop };
}

test("clear-range/after-horizon: an older snapshot keeps its rows, and then each tablet needs one entry", async () => {
  const { cluster, begin, count, counts, clean, drop } = await setUp();
  cluster.link.collectGarbage();
  const old = begin();
  await cluster.until(count(storageRange(DROPPED - 1), old));
  await drop();
  await cluster.until(clean());
  expect(await cluster.until(count(storageRange(DROPPED), old))).toBe(ROWS);
  expect(await counts()).toEqual([ROWS, ROWS, ROWS, 1]);
  cluster.link.collectGarbage();
  const sent: string[] = [];
  cluster.link.onSend = ({ type }) => void sent.push(type);
  await cluster.until(clean());
  const entries = sent.filter((type) => type !== "read" && type !== "scan");
  // The fourth is for the range of its chunks
  expect(entries).toEqual(["clear-range", "clear-range", "clear-range", "clear-range", "one-phase-commit"]);
  expect(await counts()).toEqual([ROWS, 0, ROWS, 0]);
});

test.each([1, 2, 3])("dropped-storage/listed: nothing is left if request %i of two cleaners is lost", async (lost) => {
  const { cluster, counts, clean, drop } = await setUp();
  await drop();
  cluster.link.collectGarbage();
  let requests = 0;
  cluster.link.onSend = ({ type }) => (type === "clear-range" && ++requests === lost ? "lost" : undefined);
  await cluster.until(clean());
  expect((await counts()).at(-1)).toBe(1);
  cluster.link.changeLeaders();
  await cluster.until(Promise.all([clean(), clean()]));
  expect(await counts()).toEqual([ROWS, 0, ROWS, 0]);
});

test.each([
  ["is unavailable", "lost"],
  ["has an older horizon", { type: "unavailable", why: STILL_READABLE }],
] as const)(
  "clear-range/tablets-isolated: the others are cleared, once, while the first tablet %s",
  async (_, fault) => {
    const { cluster, counts, drop } = await setUp();
    await drop();
    cluster.link.collectGarbage();
    const cleared: KeyRange[] = [];
    cluster.link.onSend = (request) => {
      if (request.type !== "clear-range") return undefined;
      if (equalBytes(request.range.from, storageRange(DROPPED).from)) return fault;
      return void cleared.push(request.range);
    };
    const cleaner = new StorageCleaner(cluster.gateway, cluster.link.clock);
    for (let pass = 0; pass < 3; pass++) await cluster.until(cleaner.cleanAll());
    expect(await counts()).toEqual([ROWS, 10, ROWS, 1]);
    expect(cleared).toHaveLength(3);
    expect(cleared).toContainEqual(chunkRange(DROPPED));
    cluster.link.onSend = () => undefined;
    await cluster.until(cleaner.cleanAll());
    expect(await counts()).toEqual([ROWS, 0, ROWS, 0]);
  },
);

test("clear-range/tablets-isolated: many unavailable tablets share a timeout", async () => {
  const cluster = new MemoryCluster(Array.from({ length: 100 }, (_, i) => `b${i}`));
  const [marker, range] = [Uint8Array.of(0x61), { from: Uint8Array.of(0x62), to: undefined }];
  await cluster.until(cluster.gateway.begin({ level: "read-committed" }).commit([{ key: marker, value: marker }]));
  cluster.link.onSend = ({ type }) => (type === "read" ? undefined : "lost");
  expect(await cluster.link.until(cluster.gateway.clearRange(range, marker), 5_000)).toBe(false);
});

test.each([
  { kind: "consecutive", step: 1, waitingMax: 2, clearingMax: 2 },
  { kind: "scattered", step: 2, waitingMax: 40, clearingMax: 600 },
])("dropped-storage/quiet-wait: the requests for 300 $kind storages", async ({ step, waitingMax, clearingMax }) => {
  const { cluster, counts } = await setUp();
  const value = encodeCatalogValue({});
  const listed = Array.from({ length: 300 }, (_, i) => ({ key: garbageKey(DROPPED + i * step), value }));
  await cluster.until(cluster.gateway.begin({ level: "read-committed" }).commit(listed));
  const cleaner = new StorageCleaner(cluster.gateway, cluster.link.clock);
  const clearings = async (): Promise<number> => {
    let count = 0;
    cluster.link.onSend = ({ type }) => void (count += Number(type === "clear-range"));
    await cluster.until(cleaner.cleanAll());
    return count - 2; // the first storage is in three tablets
  };
  expect(await clearings()).toBeLessThanOrEqual(waitingMax);
  expect(cleaner.backlog).toBe(300);
  cluster.link.collectGarbage();
  expect(await clearings()).toBeLessThanOrEqual(clearingMax);
  expect(await counts()).toEqual([ROWS, 0, step === 1 ? 0 : ROWS, 0]);
});

test("clear-range/after-horizon: consecutive storages wait for the one that was listed last", async () => {
  const { cluster, counts, clean, drop } = await setUp();
  const list = (storage: number) => [{ key: garbageKey(storage), value: encodeCatalogValue({}) }];
  await cluster.until(cluster.gateway.begin({ level: "read-committed" }).commit([...list(7), ...list(9)]));
  cluster.link.collectGarbage();
  await drop();
  await cluster.until(clean());
  expect((await counts())[1]).toBe(ROWS);
});
