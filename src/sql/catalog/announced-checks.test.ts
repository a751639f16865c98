import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { PlanCache } from "../execution/plan-cache.ts";
import { eagerLeases, MemoryServer } from "../session/testing/memory-server.ts";
import { Analyzer } from "../statistics/analyzer.ts";
import { loadParser } from "../syntax/parse-statement.ts";
import { CatalogLeases } from "./catalog-leases.ts";
import { CatalogStore } from "./catalog-store.ts";

beforeAll(loadParser);

test("each node forgets a dropped database, and no other", async () => {
  const memory = new MemoryServer();
  const own = await memory.connect();
  await own.run("create database second");
  const other = await memory.connect(memory.newServer(2), "second");
  const [oid] = await other.run("select oid from pg_database where datname = 'second'");
  await memory.until(other.session.close());
  await own.run("drop database second");
  const spies = [vi.spyOn(CatalogStore.prototype, "forget"), vi.spyOn(Analyzer.prototype, "forget")];
  onTestFinished(() => void vi.restoreAllMocks());
  await memory.cluster.pass(60_000);
  for (const spy of spies) expect(spy.mock.calls).toEqual([[Number(oid)]]);
});

test("each node evicts the plans of a dropped database, which keep its catalog in memory", async () => {
  const get = vi.spyOn(PlanCache.prototype, "get");
  onTestFinished(() => void vi.restoreAllMocks());
  const memory = new MemoryServer();
  const own = await memory.connect();
  await own.run("create database second");
  const server = memory.newServer(2);
  const [dropper, user] = [await memory.connect(server), await memory.connect(server, "second")];
  const other = await memory.connect(memory.newServer(3), "second");
  const caches: PlanCache[] = [];
  for (const connection of [user, other]) {
    await connection.run("select 1");
    caches.push(get.mock.contexts.at(-1) as PlanCache);
    await memory.until(connection.session.close());
  }
  const [oid] = await dropper.run("select oid from pg_database where datname = 'second'");
  const havePlans = () => caches.map((cache) => [...cache.cachedDatabases()].includes(Number(oid)));
  expect(havePlans()).toEqual([true, true]);
  await dropper.run("drop database second");
  expect(havePlans()).toEqual([false, true]);
  await memory.cluster.pass(60_000);
  expect(havePlans()).toEqual([false, false]);
  expect([...(caches[0]?.cachedDatabases() ?? [])]).not.toEqual([]);
});

test("a node forgets the counters and leases of a dropped database, and still counts its sessions", async () => {
  const find = vi.spyOn(CatalogLeases.prototype, "find");
  onTestFinished(() => void vi.restoreAllMocks());
  const memory = new MemoryServer([], eagerLeases);
  const own = await memory.connect();
  await own.run("create database second");
  const user = await memory.connect(memory.server, "second");
  await user.lease();
  await memory.until(user.session.close());
  const leases = find.mock.contexts.at(-1) as CatalogLeases;
  await own.run("drop database second");
  await memory.cluster.pass(60_000);
  const oid = Number(await own.run("select oid from pg_database where datname = 'althing'"));
  expect(await memory.until(memory.server.report({ type: "databases" }))).toMatchObject([{ database: oid }]);
  expect([...leases.cachedDatabases()]).toEqual([oid]);
  expect(memory.server.sessionCounts().opened).toBe(2);
});
