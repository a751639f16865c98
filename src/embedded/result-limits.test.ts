/** sql-session/deliverable-result, for both clients: a statement that throws has changed nothing. */
// @slow
import { describe, expect, onTestFinished, test } from "vitest";
import { remoteSqlSessions } from "../client/sql/remote-sql.ts";
import { openSql } from "../client/sql/sql.ts";
import { NodeClock } from "../host/node-clock.ts";
import { NodeRandom } from "../host/node-random.ts";
import { TestPort } from "../protocols/pg/testing/raw-client.ts";
import { MemoryPool } from "../sql/budget/memory-pool.ts";
import { localSqlSessions } from "./local-sql.ts";

const UNSAFE = "9007199254740992";

async function setUp(client: "node.sql" | "connect().sql") {
  const options = { pool: new MemoryPool({ bytesMax: 8_000_000, statementBytesMax: 4_000_000 }) };
  const server = new TestPort({}, options);
  const { host, port } = await server.address();
  const sessions =
    client === "node.sql"
      ? localSqlSessions(server.memory.newServer(2, options))
      : remoteSqlSessions([`http://${host}:${port}`]);
  onTestFinished(async () => {
    await sessions.end();
    await server[Symbol.asyncDispose]();
  });
  const sql = openSql(sessions, { clock: new NodeClock(), random: new NodeRandom() });
  await sql.exec(`
    create table t (id int8, note text);
    create domain big as int8;
    create function put(n int8) returns int8 language sql as 'insert into t values (n) returning id';
    create procedure put_out(inout n int8) language sql as 'insert into t values (n) returning id'`);
  return { sql, pool: options.pool, count: async () => (await sql`select from t`).count };
}

describe.each(["node.sql", "connect().sql"] as const)("%s", (client) => {
  test("a bigint that no number holds fails the statement before its commit", async () => {
    const { sql, count } = await setUp(client);
    const statements = [
      "insert into t values (1), ($1) returning id",
      "insert into t values ($1) returning -id",
      "insert into t values ($1) returning array[[1, null], [2, id]]",
      "insert into t values ($1) returning id::big",
      "with added as (insert into t values ($1) returning id) table added",
      "select put($1)",
      "call put_out($1)",
      `insert into t values ($1, '${"x".repeat(200_000)}') returning id`,
    ];
    for (const text of statements) await expect(sql.query(text, [UNSAFE])).rejects.toMatchObject({ code: "22003" });
    expect(await count()).toBe(0);
    for (const text of statements) await sql.query(text, [Number.MAX_SAFE_INTEGER]);
    for (const text of statements) await sql.query(text, [UNSAFE], { int8: "bigint" });
    expect(await count()).toBe(2 * (statements.length + 1));
  });

  test("it also fails a transaction that catches the error", async () => {
    const { sql, count } = await setUp(client);
    const done = sql.transaction((own) => own`insert into t values (${UNSAFE}) returning id`.catch(() => undefined));
    await expect(done).rejects.toMatchObject({ code: "25P02" });
    expect(await count()).toBe(0);
  });

  test("so does a value whose text is too long", async () => {
    const { sql, count } = await setUp(client);
    const row = `${"row(".repeat(40)}note${")".repeat(40)}`;
    const text = `insert into t values (1, '"') returning ${row}`;
    await expect(sql.query(text)).rejects.toMatchObject({ code: expect.stringMatching(/^5[34]/) as string });
    expect(await count()).toBe(0);
  });

  test("a statement that starts after the function of its transaction has returned is rejected", async () => {
    const { sql, count } = await setUp(client);
    const ended = await sql.transaction(async (own) => {
      await own`insert into t values (1)`;
      return { own };
    });
    await expect(ended.own`insert into t values (2)`).rejects.toMatchObject({ code: "25P01" });
    await expect(ended.own.exec("insert into t values (3)")).rejects.toMatchObject({ code: "25P01" });
    await expect(ended.own.transaction((own) => own`select put(4)`)).rejects.toMatchObject({ code: "25P01" });
    expect(await count()).toBe(1);
  });
});

test("a result that is too large for node.sql fails before the commit", async () => {
  const { sql, count } = await setUp("node.sql");
  // The text of these arrays is much larger than they are in memory.
  const text = "insert into t select generate_series(1, 60) returning array[row(row(row(row(repeat('\"', 4000)))))]";
  await expect(sql.query(text)).rejects.toMatchObject({ code: "53200" });
  expect(await count()).toBe(0);
  await sql.exec(text); // a script discards its results
  expect(await count()).toBe(60);
});

test("concurrent results of node.sql share the node's memory, and only those that fit it commit", async () => {
  const { sql, pool, count } = await setUp("node.sql");
  const text = `insert into t select generate_series(1, 25) returning array[row(row(row(row(repeat('"', 4000)))))]`;
  const outcomes = await Promise.allSettled(Array.from({ length: 5 }, () => sql.query(text)));
  const committed = outcomes.filter(({ status }) => status === "fulfilled").length;
  expect(committed).toBeLessThan(5);
  expect([await count(), pool.heldBytes]).toEqual([25 * committed, 0]);
  expect(await sql.query(text)).toHaveLength(25);
});
