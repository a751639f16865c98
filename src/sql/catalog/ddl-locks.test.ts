import { describe, expect, test } from "vitest";
import { eagerLeases, eightTablets, MemoryServer, type TestSession } from "../session/testing/memory-server.ts";

const SETUP = `create table t (id int primary key, n int); create index old on t (n);
  insert into t select i, i from generate_series(1, 9) i;
  create table p (id int primary key) partition by range (id); create table p1 partition of p for values from (0) to (99)`;

const statements = [
  ["create index concurrently i on t (n)", "CREATE INDEX", "t"],
  ["create unique index concurrently i on t (id, n)", "CREATE INDEX", "t"],
  ["drop index concurrently old", "DROP INDEX", "t"],
  ["reindex index concurrently old", "REINDEX", "t"],
  ["alter table p detach partition p1 concurrently", "ALTER TABLE", "p1"],
] as const;

describe.each([
  ["without leases", [], {}],
  ["with leases, on eight tablets", eightTablets, eagerLeases],
])("%s", (_, splits, options) => {
  async function setUp() {
    const server = new MemoryServer(splits, { ...options, backfillBatchRows: 2 });
    const [ddl, holder, writer] = [await server.connect(), await server.connect(), await server.connect()];
    expect((await ddl.run(SETUP)).at(-1)).toBe("CREATE TABLE");
    await holder.lease();
    return { server, ddl, holder, writer };
  }

  describe.each([
    ["an open writer", (table: string) => `insert into ${table} values (10)`],
    ["pg_dump", (table: string) => `lock table ${table} in access share mode`],
  ])("catalog/concurrently-yields: behind %s", (_, hold) => {
    test.each(statements)("%s", async (sql, tag, table) => {
      const { server, ddl, holder, writer } = await setUp();
      await holder.run(`begin; ${hold(table)}`);
      let isDone = false;
      const running = ddl.start(sql).finally(() => (isDone = true));
      await server.cluster.pass(100);
      await writer.run("set lock_timeout = '50ms'");
      for (let id = 20; id < 60; id++) {
        expect(await writer.run(`insert into ${table} values (${id})`)).toEqual(["INSERT 0 1"]);
        await server.cluster.pass(70);
      }
      expect(isDone).toBe(false);
      expect((await holder.run("create table other (); commit")).at(-1)).toBe("COMMIT");
      expect(await server.until(running)).toEqual([tag]);
      if (table === "t") expect(await ddl.run("select count(*) from t where n is null and id >= 20")).toEqual(["40"]);
    });
  });

  test("catalog/concurrently-yields: some transaction of two seconds is always open", async () => {
    const { server, ddl, holder, writer } = await setUp();
    let isDone = false;
    const work = async (session: TestSession, id: number): Promise<void> => {
      for (let i = 0; i < 30 && !isDone; i++)
        await session.start(`begin; update t set n = n + 1 where id = ${id}; select pg_sleep(2); commit`);
      expect(isDone).toBe(true);
    };
    const first = work(holder, 1);
    await server.cluster.pass(1_000);
    const second = work(writer, 2);
    const short = await server.connect();
    // The statement's first turns end long before the transaction that it waits for.
    const probing = (async () => {
      await short.start("set lock_timeout = '500ms'");
      const { clock } = server.cluster.link;
      for (const untilMs = clock.monotonicMs() + 2_500; clock.monotonicMs() < untilMs;)
        expect(await short.start("update t set n = 0 where id = 3; select pg_sleep(0.02)")).toEqual(["UPDATE 1", ""]);
    })();
    expect(await ddl.run("drop index concurrently old").finally(() => (isDone = true))).toEqual(["DROP INDEX"]);
    await server.until(Promise.all([first, second, probing]));
  });

  test.each(statements)("catalog/concurrently-yields: a deadlock of %s is detected", async (sql, _, table) => {
    const { server, ddl, holder } = await setUp();
    await holder.run(`begin; insert into ${table} values (10)`);
    await ddl.run("select pg_advisory_lock(1); set statement_timeout = '20s'");
    const running = ddl.start(sql);
    await server.cluster.pass(1_000);
    const waiting = holder.start("select pg_advisory_xact_lock(1); commit");
    const results = await server.until(running);
    await ddl.run("select pg_advisory_unlock(1)");
    expect([...results, ...(await server.until(waiting))].join()).toContain("40P01");
    expect(results.join()).not.toContain("57014");
  });

  test("the statement gets the lock between two transactions of one client, and is shown as waiting", async () => {
    const { server, ddl, holder, writer } = await setUp();
    await holder.run("begin; insert into t values (10)");
    const running = ddl.start("drop index concurrently old");
    await server.cluster.pass(5_000);
    expect(await writer.run("select count(*) from pg_locks where not granted")).toEqual(["1"]);
    await holder.run("commit; begin; insert into t values (11)");
    expect(await server.until(running)).toEqual(["DROP INDEX"]);
  });

  test("catalog/concurrently-yields: also after many attempts have found the catalog locked", async () => {
    const { server, ddl, holder, writer } = await setUp();
    const other = await server.connect();
    await writer.run("set lock_timeout = '2s'");
    await holder.run("begin; insert into t values (10)");
    const running = ddl.start("drop index concurrently old");
    for (let i = 1; i <= 5; i++) {
      await server.cluster.pass(2_000);
      await other.run(`begin; create table m${i} ()`);
      await holder.run("commit");
      await server.cluster.pass(2_000);
      expect(await writer.run(`insert into t values (${20 + i})`)).toEqual(["INSERT 0 1"]);
      await holder.run(`begin; insert into t values (${10 + i})`);
      await other.run("commit");
      await server.cluster.pass(2_000);
      expect(await writer.run(`insert into t values (${30 + i})`)).toEqual(["INSERT 0 1"]);
    }
    await holder.run("commit");
    expect(await server.until(running)).toEqual(["DROP INDEX"]);
  });

  test.each([
    ["lock_timeout", "55P03"],
    ["statement_timeout", "57014"],
  ])("%s ends the wait, and leaves no index", async (setting, state) => {
    const { ddl, holder } = await setUp();
    await holder.run("begin; insert into t values (10)");
    await ddl.run(`set ${setting} = '3s'`);
    expect((await ddl.run("create index concurrently i on t (n)")).join()).toMatch(`${state} `);
    expect(await ddl.run("select to_regclass('i') is null")).toEqual(["t"]);
  });
});
