import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { MemoryServer } from "../session/testing/memory-server.ts";
import { Analyzer } from "../statistics/analyzer.ts";
import { loadParser } from "../syntax/parse-statement.ts";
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
