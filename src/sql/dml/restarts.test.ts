/** What a statement at READ COMMITTED does with rows that have changed while it ran. */
import { describe, expect, test } from "vitest";
import { MemoryServer, withBatchesOf } from "../session/testing/memory-server.ts";

async function setUp(schema: string) {
  const server = new MemoryServer();
  const small = server.newServer(2, withBatchesOf(4));
  const [a, b, c] = [await server.connect(small), await server.connect(), await server.connect()];
  await b.run(schema);
  /** Starts `text` in `a`, and returns its result once `b` has committed. */
  const untilCommit = async (text: string): Promise<readonly string[]> => {
    const result = a.start(text);
    await server.cluster.pass(200);
    await b.run("commit");
    return await server.until(result);
  };
  return { a, b, c, untilCommit };
}

test("lock-order/spare-locks: a restarted statement keeps no lock of its first attempt", async () => {
  const { a, b, c, untilCommit } = await setUp(`
    create table jobs (id int primary key); insert into jobs values (5);
    create table stats (id int primary key, n int); insert into stats values (1, 0)`);
  const next = "select id from jobs order by id limit 1 for update skip locked";
  await b.run("begin; update stats set n = n + 1; insert into jobs values (1)");
  await a.run("begin");
  const claim = `with job as materialized (${next}) update stats set n = n + 1 from job returning job.id`;
  expect(await untilCommit(claim)).toEqual(["1"]);
  expect(await c.run(next)).toEqual(["5"]);
  expect(await a.run("commit")).toEqual(["COMMIT"]);
});

describe("target-stream/deleted-row", () => {
  const rows = "insert into t select i, i, 'old' from generate_series(1, 20) i";
  const replace = "delete from t where id in (15, 17, 18); insert into t values (15, 15, 'new'), (18, 18, 'new')";

  test.each([
    ["update t set v = 'archived'", "UPDATE 17"],
    ["delete from t", "DELETE 17"],
  ])("%s skips the rows that took the keys of deleted ones, and not an updated row", async (statement, tag) => {
    const { b, untilCommit } = await setUp(`create table t (id int primary key, n int, v text); ${rows}`);
    await b.run(`begin; ${replace}; update t set v = 'new' where id = 16`);
    expect(await untilCommit(statement)).toEqual([tag]);
    expect(await b.run("select id from t where v = 'new' order by id")).toEqual(["15\n18"]);
  });

  test("the row may have been deleted and inserted by different transactions", async () => {
    const { a, b, c, untilCommit } = await setUp(`create table t (id int primary key, n int, v text); ${rows}`);
    await b.run("begin; update t set n = 0 where id = 1");
    const updating = a.start("update t set v = 'archived'");
    await c.run("select pg_sleep(0.2)");
    await c.run("delete from t where id = 20");
    await c.run("insert into t values (20, 20, 'new')");
    await b.run("commit; select pg_sleep(0.2)");
    expect(await updating).toEqual(["UPDATE 19"]);
    expect(await untilCommit("select v from t where id = 20")).toEqual(["new"]);
  });

  test("a row whose other unique key has changed is not skipped", async () => {
    const { b, untilCommit } = await setUp(`create table t (id int primary key, n int unique, v text); ${rows}`);
    await b.run("begin; update t set n = 99 where id = 15; update t set n = 15 where id = 15");
    expect(await untilCommit("update t set v = 'archived'")).toEqual(["UPDATE 20"]);
  });
});
