/**
 * Errors, cancellation and COPY through each npm driver of `docs/reference/sql.md`. After each, the connection works.
 */
// @slow
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { sql as drizzleSql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { drizzle as drizzleOverPostgresJs } from "drizzle-orm/postgres-js";
import knex from "knex";
import { CompiledQuery, Kysely, type PostgresCursorConstructor, PostgresDialect } from "kysely";
import pg from "pg";
import Cursor from "pg-cursor";
import QueryStream from "pg-query-stream";
import postgres from "postgres";
import { describe, expect, test } from "vitest";
import { type RawClient, TestPort } from "./testing/raw-client.ts";

interface Target {
  readonly host: string;
  readonly port: number;
  readonly user: string;
  readonly database: string;
}

/** One connection. Each statement has the one parameter `$1`. */
interface Driver {
  query(text: string, value: string): Promise<readonly unknown[]>;
  end(): Promise<unknown>;
}

const poolOf = (target: Target): pg.Pool => new pg.Pool({ ...target, max: 1 }).on("error", () => undefined);
const postgresJs = (target: Target): postgres.Sql => postgres({ ...target, max: 1, fetch_types: false });
const all = (rows: AsyncIterable<unknown>): Promise<unknown[]> => Readable.from(rows).toArray();

async function overPg(
  target: Target,
  query: (client: pg.Client, text: string, values: string[]) => Promise<unknown[]>,
): Promise<Driver> {
  const client = new pg.Client(target).on("error", () => undefined);
  await client.connect();
  return { query: (text, value) => query(client, text, [value]), end: () => client.end() };
}

function drizzleQuery(text: string, value: string): ReturnType<typeof drizzleSql> {
  const [before = "", after = ""] = text.split("$1");
  return drizzleSql`${drizzleSql.raw(before)}${value}${drizzleSql.raw(after)}`;
}

const drivers: Readonly<Record<string, (target: Target) => Driver | Promise<Driver>>> = {
  pg: (target) => overPg(target, async (client, text, values) => (await client.query<object>(text, values)).rows),
  "pg with named statements": (target) =>
    overPg(
      target,
      async (client, text, values) => (await client.query<object>({ name: text.slice(-60), text, values })).rows,
    ),
  "pg-cursor": (target) =>
    overPg(target, async (client, text, values) => {
      const cursor = client.query(new Cursor(text, values));
      const rows: unknown[] = [];
      for (let page = await cursor.read(700); page.length > 0; page = await cursor.read(700)) rows.push(...page);
      return rows;
    }),
  "pg-query-stream": (target) =>
    overPg(target, (client, text, values) => all(client.query(new QueryStream(text, values)))),
  "pg-pool": (target) => {
    const pool = poolOf(target);
    return { query: async (text, value) => (await pool.query<object>(text, [value])).rows, end: () => pool.end() };
  },
  "postgres.js": (target) => {
    const sql = postgresJs(target);
    return {
      query: async (text, value) => [...(await sql.unsafe(text, [value], { prepare: true }))],
      end: () => sql.end(),
    };
  },
  "postgres.js with a cursor": (target) => {
    const sql = postgresJs(target);
    return {
      query: async (text, value) => (await all(sql.unsafe(text, [value]).cursor(700))).flat(),
      end: () => sql.end(),
    };
  },
  "Kysely with a stream": (target) => {
    const cursor = Cursor as unknown as PostgresCursorConstructor; // our declaration of pg-cursor is not generic
    const db = new Kysely({ dialect: new PostgresDialect({ pool: poolOf(target), cursor }) });
    const query = async (text: string, value: string): Promise<unknown[]> => {
      const rows: unknown[] = [];
      for await (const page of db.getExecutor().stream(CompiledQuery.raw(text, [value]), 700)) rows.push(...page.rows);
      return rows;
    };
    return { query, end: () => db.destroy() };
  },
  "Drizzle over pg": (target) => {
    const db = drizzle(poolOf(target));
    return {
      query: async (text, value) => (await db.execute(drizzleQuery(text, value))).rows,
      end: () => db.$client.end(),
    };
  },
  "Drizzle over postgres.js": (target) => {
    const db = drizzleOverPostgresJs(postgresJs(target));
    return {
      query: async (text, value) => [...(await db.execute(drizzleQuery(text, value)))],
      end: () => db.$client.end(),
    };
  },
  Knex: (target) => {
    const db = knex({ client: "pg", connection: { ...target }, pool: { min: 1, max: 1 } });
    return {
      query: async (text, value) => (await db.raw<pg.QueryResult<object>>(text.replace("$1", "?"), [value])).rows,
      end: () => db.destroy(),
    };
  },
};

/** Drizzle wraps the error of its driver. */
const sqlStateOf = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    () => "no error",
    (error: { readonly code?: string; readonly cause?: { readonly code?: string } }) => error.code ?? error.cause?.code,
  );

async function setUp(port: TestPort): Promise<{ readonly admin: RawClient; readonly target: Target }> {
  const admin = await port.login();
  await admin.run(`create table t (id int primary key, name text unique deferrable initially deferred);
    insert into t values (1, 'één')`);
  return { admin, target: { ...(await port.address()), user: "althing", database: "althing" } };
}

/** A cancel request has no effect before its statement has started, so it is repeated. */
async function cancelled(work: Promise<unknown>, cancel: () => unknown): Promise<unknown> {
  let sqlState: unknown;
  void sqlStateOf(work).then((found) => (sqlState = found));
  const attempt = async (): Promise<unknown> => {
    if (sqlState === undefined) await cancel();
    return sqlState;
  };
  await expect.poll(attempt, { interval: 20 }).toBeDefined();
  return sqlState;
}

describe.each(Object.entries(drivers))("%s", (_, open) => {
  test("reports errors of every phase, timeouts and cancellation", async () => {
    await using port = new TestPort();
    const { admin, target } = await setUp(port);
    const driver = await open(target);
    for (const [text, value, sqlState] of [
      ["selec $1", "1", "42601"],
      ["select größe from t where id = $1", "1", "42703"],
      ["select * from nowhere where id = $1", "1", "42P01"],
      ["select * from t where id = $1", "一", "22P02"],
      ["select 1 / (id - $1) from t", "1", "22012"],
      ["select 1 / (g - $1) from generate_series(1, 3000) g", "2900", "22012"],
      ["insert into t values ($1, 'b') returning id", "1", "23505"],
    ] as const) {
      expect(await sqlStateOf(driver.query(text, value)), text).toBe(sqlState);
      expect(await driver.query("select name from t where name = $1", "één")).toEqual([{ name: "één" }]);
    }

    await admin.run("begin; update t set name = 'locked'");
    const waiting = "select id from t where id = $1 for update";
    const [session] = await driver.query("select pg_backend_pid() as id where $1 = 'x'", "x");
    const cancel = () => admin.run(`select pg_cancel_backend(${(session as { id: number }).id})`);
    expect(await cancelled(driver.query(waiting, "1"), cancel)).toBe("57014");
    await driver.query("select set_config('statement_timeout', $1, false)", "50");
    expect(await sqlStateOf(driver.query(waiting, "1"))).toBe("57014");
    await admin.run("rollback");
    await driver.end();
    expect(port.events).toEqual([]);
  });
});

const LINES = ["2\t雪\n", "3\ta\\nb\n"];

test("postgres.js: cancel(), COPY in both directions, and errors in the middle of COPY", async () => {
  await using port = new TestPort();
  const { admin, target } = await setUp(port);
  const sql = postgresJs(target);
  await admin.run("begin; update t set name = 'locked'");
  const waiting = sql`select id from t where id = ${1} for update`.execute();
  await admin.run("select pg_sleep(0.2)");
  expect(await cancelled(waiting, () => waiting.cancel())).toBe("57014");
  await admin.run("rollback");

  const copyIn = async (lines: readonly string[]) =>
    await pipeline(Readable.from(lines), await sql`copy t from stdin`.writable());
  await copyIn(LINES);
  expect(await sqlStateOf(copyIn(["x\ty\n"]))).toBe("22P02");
  expect(await sqlStateOf(copyIn(["4\t雪\n"]))).toBe("23505"); // at the commit
  expect(await sqlStateOf(sql`copy nowhere to stdout`.readable())).toBe("42P01");
  const copied = await all(await sql`copy (select * from t where id > 1 order by id) to stdout`.readable());
  expect(copied.join("")).toBe(LINES.join(""));
  await sql.end();
});

/** The hooks that pg-copy-streams uses. Pools of Kysely, Drizzle and Knex hand out the same client for COPY. */
class Copy extends pg.Query {
  readonly received: string[] = [];
  input: readonly string[] | Error = [];

  handleCopyInResponse(connection: {
    sendCopyFromChunk(chunk: Buffer): void;
    endCopyFrom(): void;
    sendCopyFail(why: string): void;
  }): void {
    if (this.input instanceof Error) return connection.sendCopyFail(this.input.message);
    for (const line of this.input) connection.sendCopyFromChunk(Buffer.from(line));
    connection.endCopyFrom();
  }

  handleCopyData({ chunk }: { readonly chunk: Buffer }): void {
    this.received.push(chunk.toString());
  }
}

test("pg: COPY in both directions, its errors and its cancellation, and pg_terminate_backend", async () => {
  await using port = new TestPort();
  const { admin, target } = await setUp(port);
  const client = new pg.Client(target);
  await client.connect();
  const copy = (text: string, input: Copy["input"] = []): Promise<readonly string[]> =>
    new Promise((resolve, reject) => {
      const query = client.query(Object.assign(new Copy(text), { input }));
      query.on("end", () => resolve(query.received)).on("error", reject);
    });
  await copy("copy t from stdin", LINES);
  expect(await sqlStateOf(copy("copy t from stdin", ["4\tgood\n", "x\ty\n"]))).toBe("22P02");
  expect(await sqlStateOf(copy("copy t from stdin", ["4\t雪\n"]))).toBe("23505");
  expect(await sqlStateOf(copy("copy t from stdin", new Error("aborted")))).toBe("57014");
  expect(await sqlStateOf(copy("copy (select 1 / (g - 2900) from generate_series(1, 3000) g) to stdout"))).toBe(
    "22012",
  );
  expect(await copy("copy (select * from t where id > 1 order by id) to stdout")).toEqual(LINES);

  const id = (await client.query<{ id: number }>("select pg_backend_pid() as id")).rows[0]?.id ?? 0;
  const endless = copy("copy (select * from generate_series(1, 100000) a, generate_series(1, 100000) b) to stdout");
  expect(await cancelled(endless, () => admin.run(`select pg_cancel_backend(${id})`))).toBe("57014");
  const terminated = new Promise((resolve) => client.on("error", resolve));
  await admin.run(`select pg_terminate_backend(${id})`);
  expect(await terminated).toMatchObject({ severity: "FATAL", code: "57P01" });
});

test("Knex: a timeout with cancel ends the statement on the server", async () => {
  await using port = new TestPort();
  const { admin, target } = await setUp(port);
  const db = knex({ client: "pg", connection: { ...target }, pool: { min: 0, max: 2 } });
  await db.raw("select 1");
  await admin.run("begin; update t set name = 'locked'");
  await expect(db("t").update({ name: "late" }).timeout(500, { cancel: true })).rejects.toMatchObject({
    name: "KnexTimeoutError",
  });
  await admin.run("rollback");
  await db.destroy();
  expect(await admin.run("select name from t")).toContain("D één");
});
