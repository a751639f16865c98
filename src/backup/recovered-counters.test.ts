/** Recovers single nodes whose SQL catalog is lost or lags behind their rows, with simulated ports. */
import { describe, expect, test } from "vitest";
import { defaultSqlAttributes } from "../access/sql-roles.ts";
import { encodeUser, userRow } from "../access/user-rows.ts";
import { type KeyRange, successor } from "../keyspace/key-range.ts";
import { configOf } from "../sim/testing/group-scenario.ts";
import {
  CLUSTER,
  databaseRange,
  decodeHeader,
  decodeStorageCounter,
  encodeCatalogValue,
  FIRST_OID,
  garbageKey,
  headerKey,
  objectKey,
  STORAGE_COUNTER,
} from "../sql/catalog/catalog-store.ts";
import { stateKey } from "../sql/restore/staged-rows.ts";
import { MemoryServer, TestSession } from "../sql/session/testing/memory-server.ts";
import { CATALOG_STORAGE, chunkRange, storageRange } from "../sql/storage/row-keys.ts";
import { SqlTransaction } from "../sql/storage/sql-transaction.ts";
import type { Row } from "../txn/transaction-service.ts";
import { recovered, type Site, World } from "./testing/recovery-world.ts";

describe("recover/ids-not-reused", () => {
  const world = new World(12);
  const catalog = storageRange(CATALOG_STORAGE);
  const counterKey = objectKey(CLUSTER, STORAGE_COUNTER);
  const serviceOf = ({ node }: Site) => node.keyspace?.service ?? expect.unreachable();

  /** Runs the statements in a new SQL server, and returns the result of the last one. */
  async function run(site: Site, statements: readonly string[], database = "althing"): Promise<string | undefined> {
    const memory = new MemoryServer();
    const server = memory.newServer(1, { transactions: serviceOf(site), clock: world.clock });
    const listener = { notice: () => undefined, notification: () => undefined, setting: () => undefined };
    const opened = await world.settled(server.open({ user: "althing", database, settings: new Map(), listener }));
    const session = new TestSession(memory, opened, { notices: [], notifications: [], settings: new Map() });
    const results: string[] = [];
    for (const text of statements) results.push(...(await world.settled(session.start(text))));
    await world.settled(server.close());
    expect(results.filter((result) => /^\w{5} [a-z]/.test(result))).toEqual([]);
    return results.at(-1);
  }

  async function rowsIn(site: Site, range: KeyRange): Promise<readonly Row[]> {
    const transaction = new SqlTransaction(serviceOf(site), { level: "read-committed", lockTimeoutMs: 1_000 });
    const rows: Row[] = [];
    const scan = async (): Promise<void> => {
      for await (const page of transaction.statement().scan(range)) rows.push(...page);
    };
    await world.settled(scan());
    transaction.rollBack();
    return rows;
  }

  const valueAt = async (site: Site, key: Uint8Array): Promise<Uint8Array | undefined> =>
    (await rowsIn(site, { from: key, to: successor(key) }))[0]?.[1];

  /** Recovers the node as if its tablet of `range` had only the rows `left`. */
  async function recoveredWith(site: Site, range: KeyRange, left: readonly Row[]): Promise<Site> {
    const removals = (await rowsIn(site, range)).map(([key]) => ({ key, value: undefined }));
    for (const writes of [removals, left.map(([key, value]) => ({ key, value }))])
      await world.settled(serviceOf(site).begin({ level: "read-committed" }).commit(writes));
    await world.stop(site);
    return await world.start(site.config, (await recovered(site.disk)).disk);
  }

  test.each(["is lost", "lags"])("a new table is empty if the catalog %s", async (fault) => {
    const old = await world.start(configOf(1, 1));
    await run(old, ["create table first (a int)"]);
    const earlier = fault === "lags" ? await rowsIn(old, catalog) : [];
    await run(old, ["create table orphan (a int)", "insert into orphan values (1)", "insert into first values (1)"]);
    const site = await recoveredWith(old, catalog, earlier);
    expect(await run(site, ["create table t (a int)", "select count(*) from t"])).toBe("0");
    expect(await rowsIn(site, { from: storageRange(1).from, to: chunkRange(0).from })).toHaveLength(2);
    await world.stop(site);
  });

  test("a new database is empty if the list of databases is lost", async () => {
    const old = await world.start(configOf(1, 1));
    await run(old, ["create table t (a int)"]);
    const site = await recoveredWith(old, databaseRange(CLUSTER), []);
    expect(await run(site, ["select to_regclass('t') is null"])).toBe("t");
    expect(decodeStorageCounter(await valueAt(site, counterKey))).toBeGreaterThan(1); // t has no rows
    await world.stop(site);
  });

  test("a new object replaces none if the header of its database lags", async () => {
    const old = await world.start(configOf(1, 1));
    await run(old, ["select 1"]);
    const header = { from: headerKey(FIRST_OID), to: successor(headerKey(FIRST_OID)) };
    const earlier = await rowsIn(old, header);
    await run(old, ["create table kept (a int primary key)", "insert into kept values (7)"]);
    const site = await recoveredWith(old, header, earlier);
    await run(site, ["create table t (a int)"]);
    const oids = "select oid from pg_class union all select oid from pg_type union all select oid from pg_constraint";
    expect(await run(site, [`select count(*) - count(distinct oid) from (${oids}) o where oid >= ${FIRST_OID}`])).toBe(
      "0",
    );
    expect(await run(site, ["select a from kept"])).toBe("7");
    await world.stop(site);
  });

  test.each([
    ["a chunk", successor(chunkRange(70).from), {}],
    ["a garbage entry", garbageKey(70), {}],
    ["an unfinished restore", stateKey("id"), { type: "loading", storages: [[900, 70]] }],
  ])("the storage id of %s counts", async (_, key, value) => {
    const site = await recoveredWith(await world.start(configOf(1, 1)), catalog, [[key, encodeCatalogValue(value)]]);
    expect(decodeStorageCounter(await valueAt(site, counterKey))).toBe(71);
    await world.stop(site);
  });

  test("the database in which a role has privileges counts", async () => {
    const old = await world.start(configOf(1, 1));
    const lists = { permissions: [], roles: [], keys: [], tokens: [] };
    const sql = { ...defaultSqlAttributes, grantedIn: [FIRST_OID + 5] };
    const bytes = encodeUser({ ...lists, isAdmin: false, serial: 1, passwordSerial: 1, verifier: undefined, sql });
    await world.settled(
      old.node.coordination.directory.update({ expect: [], changes: [{ name: userRow("u"), bytes }] }),
    );
    const site = await recoveredWith(old, catalog, []);
    expect(decodeHeader((await valueAt(site, headerKey(CLUSTER))) ?? expect.unreachable()).nextOid).toBe(FIRST_OID + 6);
    await world.stop(site);
  });

  test("counters that are high enough do not change", async () => {
    const old = await world.start(configOf(1, 1));
    await run(old, ["create table t (a serial primary key)", "insert into t default values", "create database other"]);
    const before = await rowsIn(old, catalog);
    const site = await recoveredWith(old, catalog, before);
    expect(await rowsIn(site, catalog)).toEqual(before);
    await world.stop(site);
  });
});
