/** What programs do with `node.sql` in addition to one statement after the other. */
import { expect, test } from "vitest";
import { openSql } from "../client/sql/sql.ts";
import { NodeClock } from "../host/node-clock.ts";
import { NodeRandom } from "../host/node-random.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import { MemoryServer } from "../sql/session/testing/memory-server.ts";
import { localSqlSessions } from "./local-sql.ts";

async function setUp() {
  const server = new MemoryServer();
  const sql = openSql(localSqlSessions(server.server), { clock: new NodeClock(), random: new NodeRandom() });
  await server.until(sql`create table t (id int primary key, name text)`);
  const ids = async () =>
    (await server.until(sql<{ readonly id: number }>`select id from t order by id`)).map(({ id }) => id);
  return { server, sql, ids };
}

test("statements of a transaction that are not awaited one by one keep their parameters", async () => {
  const { server, sql } = await setUp();
  const all = sql.transaction((own) =>
    Promise.all([1, 2, 3, 4].map((id) => own`insert into t values (${id}, ${`name ${id}`}) returning id, name`)),
  );
  const rows = (await server.until(all)).flat();
  expect(rows).toEqual([1, 2, 3, 4].map((id) => ({ id, name: `name ${id}` })));
});

test("inner transactions side by side undo only what is their own", async () => {
  const { server, sql, ids } = await setUp();
  const all = sql.transaction((own) =>
    Promise.allSettled(
      [1, 2, 3].map((id) =>
        own.transaction(async (inner) => {
          await inner`insert into t values (${id})`;
          if (id === 1) throw new Error("no");
        }),
      ),
    ),
  );
  expect((await server.until(all)).map(({ status }) => status)).toEqual(["rejected", "fulfilled", "fulfilled"]);
  expect(await ids()).toEqual([2, 3]);
});

test("a transaction whose error was caught does not look like a committed one", async () => {
  const { server, sql, ids } = await setUp();
  for (const bad of ["x", "a\0b"]) {
    const work = sql.transaction(async (own) => {
      await own`insert into t values (1)`;
      await own`insert into t values (2, ${"ok"}), (${bad}, '')`.catch(() => undefined);
    });
    await expect(server.until(work)).rejects.toMatchObject({ sqlState: "25P02" });
  }
  expect(await ids()).toEqual([]);
});

test("BEGIN is rejected where the next statement may have another session", async () => {
  const { server, sql, ids } = await setUp();
  await expect(server.until(sql`begin`)).rejects.toMatchObject({ sqlState: "0A000" });
  await server.until(sql`insert into t values (1)`);
  expect(await ids()).toEqual([1]);
});

test("a statement that is still waiting when its transaction ends is given up", async () => {
  const { server, sql, ids } = await setUp();
  const other = await server.connect();
  await other.run("begin; insert into t values (1)");
  const late: Promise<unknown>[] = [];
  const work = sql.transaction(async (own) => {
    for (const id of [1, 2]) late.push(own`insert into t values (${id})`.catch((error: unknown) => error));
    await server.cluster.pass(5);
    throw new Error("no");
  });
  await expect(server.until(work)).rejects.toThrow("no");
  expect(await server.until(Promise.all(late))).toMatchObject([{ sqlState: "57014" }, { sqlState: "25P01" }]);
  await other.run("rollback");
  expect(await ids()).toEqual([]);
});

test("a session that has lost an advisory lock fails its transaction, and is replaced", async () => {
  const memory = new MemoryServer();
  const clock = new ManualClock();
  const sessions = localSqlSessions(memory.newServer(2, { clock, transactions: memory.cluster.newGateway({ clock }) }));
  const run = (text: string, session?: number) => memory.until(sessions.run({ session, text, parameters: [] }));
  const session = await memory.until(sessions.open());
  await run("select pg_advisory_lock(1)", session);
  await (await memory.connect()).run("select pg_advisory_lock(1)"); // the time of the first node stands still
  await clock.advance(1_000);
  await expect(run("select 1", session)).rejects.toMatchObject({ sqlState: "57P01" });
  await memory.until(sessions.close(session));
  expect((await run("select 1")).rows).toEqual([["1"]]);
});

test("a statement in the place of a parameter is rejected, and a string in the place of a template", async () => {
  const { server, sql } = await setUp();
  const nested = sql`insert into t values (1, ${sql`select 'a'`})`; // before, the name became `{}`
  await expect(server.until(nested)).rejects.toMatchObject({ sqlState: "0A000" });
  // @ts-expect-error: programs in JavaScript can do it
  await expect(async () => await sql("select 1")).rejects.toThrow("sql.query(text, parameters)");
});

const BATCHES = `do $$ begin insert into t values (2); commit; insert into t values (3);
  set local lock_timeout = 1; update t set name = 'b' where id = 1; end $$`;
const LOCKED = "set local lock_timeout = 1; update t set name = 'b' where id = 1";

test.each([
  ["a routine that has committed", BATCHES, "55P03", "unsafe"],
  ["a script that has committed", `begin; insert into t values (2); commit; ${LOCKED}`, "55P03", "unsafe"],
  ["a script that has only read", `begin; table t; commit; ${LOCKED}`, "55P03", "safe"],
  ["a routine that has rolled back", BATCHES.replace("commit", "rollback"), "55P03", "safe"],
  ["a routine that times out", BATCHES.replace("set local lock_timeout = 1", "perform pg_sleep(9)"), "57014", "unsafe"],
  ["a duplicate after a commit", "insert into t values (2); commit; insert into t values (1)", "23505", "never"],
])("the failure of %s says whether a retry is safe", async (_, script, code, retry) => {
  const { server, ids } = await setUp();
  const holder = await server.connect();
  await holder.run("insert into t values (1); alter database althing set statement_timeout = '5s'");
  if (code === "55P03") await holder.run("begin; update t set name = 'a'");
  // A new session has the timeout.
  const fresh = openSql(localSqlSessions(server.server), { clock: new NodeClock(), random: new NodeRandom() });
  const failure = (text: string) => server.until(fresh.exec(text).catch((error: unknown) => error));
  expect(await failure(script)).toMatchObject({ code, retry });
  expect(await ids()).toEqual(retry === "safe" ? [1] : [1, 2]);
  expect(await failure("do 'begin raise serialization_failure; end'")).toMatchObject({ retry: "safe" });
});

test("a conflict in the last transaction of a routine does not claim that nothing has changed", async () => {
  const { server } = await setUp();
  const [{ session }, other] = [await server.connect(), await server.connect()];
  await other.run("insert into t values (1), (2)");
  const call = `do $$ begin insert into t values (3); commit; set transaction isolation level serializable;
    perform from t; update t set name = 'a' where id = 1; end $$`;
  await server.until(session.prepare("", call, []));
  await session.bind("", "", []);
  await server.until(session.execute("", 0, false));
  await other.run("begin isolation level serializable; table t; update t set name = 'b' where id = 2; commit");
  await expect(server.until(session.sync())).rejects.toMatchObject({
    code: "40001",
    retry: "unsafe",
    hint: "Earlier transactions of this request have committed. Read what they have changed before you retry it.",
  });
});
