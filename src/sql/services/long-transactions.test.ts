import { expect, test } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { HOLD_TTL_MS, newSnapshot, SnapshotHolds } from "../../database/held-snapshot.ts";
import { noopObserver } from "../../ports/observer.ts";
import { MemoryServer } from "../session/testing/memory-server.ts";

const MINUTE_MS = 60_000;

test("a transaction that stays open holds the GC horizon below its snapshot, until it ends", async () => {
  const server = new MemoryServer();
  const { cluster } = server;
  const holds = new SnapshotHolds(cluster.db, { clock: cluster.link.clock, observer: noopObserver });
  const held = (): Promise<number | undefined> => server.until(holds.oldest());
  const [reader, writer] = [await server.connect(), await server.connect()];
  await writer.run("create table t (n int); insert into t values (1)");
  const early = await server.until(newSnapshot(cluster.gateway));
  await cluster.pass(2 * MINUTE_MS);
  expect(await held()).toBeUndefined();

  const before = await server.until(newSnapshot(cluster.gateway));
  await reader.run("begin isolation level repeatable read; select * from t");
  await writer.run("update t set n = 2");
  for (const ms of [2 * MINUTE_MS, HOLD_TTL_MS + MINUTE_MS]) {
    await cluster.pass(ms);
    expect(await held()).toBeLessThanOrEqual(before);
    expect(await held()).toBeGreaterThan(early);
  }
  expect(await reader.run("select n from t; commit")).toEqual(["1", "COMMIT"]);
  await cluster.pass(MINUTE_MS);
  expect(await held()).toBeUndefined();
});

test("an automatic ANALYZE holds the GC horizon until it ends", async () => {
  let gate: Deferred<void> | undefined;
  const server = new MemoryServer([], { analyzeMs: 8_000, pause: () => gate?.promise ?? Promise.resolve() });
  const { cluster } = server;
  const holds = new SnapshotHolds(cluster.db, { clock: cluster.link.clock, observer: noopObserver });
  const held = (): Promise<number | undefined> => server.until(holds.oldest());
  await (await server.connect()).run("create table t (n int); insert into t values (1)");
  const before = await server.until(newSnapshot(cluster.gateway));
  gate = new Deferred();
  await cluster.pass(2 * MINUTE_MS);
  expect(await held()).toBeLessThanOrEqual(before);
  gate.resolve();
  await cluster.pass(MINUTE_MS);
  await held();
  await cluster.pass(HOLD_TTL_MS);
  expect(await held()).toBeUndefined();
});
