/**
 * The client `pg` gets from us what it gets from PostgreSQL 17: for all files of `test/sql/`, and for random queries
 * over random tables, which here go through sessions, transactions and tablets. Those of TLP and NoREC are among them.
 * Random programs change rows and schemas.
 *
 * `ALTHING_LONG=1` runs many seeds, and each file in every variant. `SQL_SEED=17` runs one.
 */

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import pg from "pg";
import postgres from "postgres";
import { describe, expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import { postgresBinDirectory, sharedPostgres } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { formatRow, type LogicOutcome, runLogicTest } from "../../sql/query/testing/logic-test.ts";
import { createSql } from "../../sql/query/testing/memory-tables.ts";
import { checkPartitionedRows } from "../../sql/query/testing/partitioned-rows.ts";
import { QueryGenerator, randomTables } from "../../sql/query/testing/random-query.ts";
import { withChunksOf } from "../../sql/session/testing/memory-server.ts";
import { RandomProgram } from "./testing/random-program.ts";
import { startup, TestPort } from "./testing/raw-client.ts";

const folder = join(import.meta.dirname, "../../../test/sql");
const files = readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((name) => name.endsWith(".slt"));
const only = process.env["SQL_SEED"];
const isLong = process.env["ALTHING_LONG"] === "1";
const seedCount = isLong ? 200 : 3;
const seeds = only !== undefined ? [Number(only)] : Array.from({ length: seedCount }, (_, i) => 1_001 + i);
const QUERIES_EACH = 20;
const CONDITIONS_EACH = 8;
const STEPS_EACH = 120;

/** Values stay the text that the server has sent. */
class TextClient extends pg.Client {
  static async open(config: pg.ClientConfig): Promise<TextClient> {
    const client = new TextClient({ ...config, types: { getTypeParser: () => (value: string) => value } });
    await client.connect();
    return client;
  }

  /** Of all statements of the text. With `rows`, `pg` sends Flush, and Sync only after the response. */
  async results(
    text: string,
    options: { readonly rows?: number } = {},
  ): Promise<readonly pg.QueryArrayResult<(string | null)[]>[] | pg.DatabaseError> {
    let isSynced = options.rows === undefined;
    const completed = (): void => void (isSynced = true);
    this.connection.on("commandComplete", completed);
    try {
      return [await this.query<(string | null)[]>({ text, rowMode: "array", ...options })].flat();
    } catch (error) {
      if (!isSynced) this.connection.sync(); // `pg` does not send it after an error
      if (error instanceof pg.DatabaseError) return error;
      throw error;
    } finally {
      this.connection.off("commandComplete", completed);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.end();
  }
}

const connect = async (port: TestPort): Promise<TextClient> =>
  await TextClient.open({ ...(await port.address()), user: "althing", database: "althing" });

async function play(client: TextClient, name: string, usesFlush = false): Promise<void> {
  const run = async (sql: string): Promise<LogicOutcome> => {
    const isPreparable = !/;\s*\S|\$\d/.test(sql);
    const found = await client.results(sql, usesFlush && isPreparable ? { rows: 1_000_000 } : {});
    if (!(found instanceof pg.DatabaseError)) return found.flatMap(({ rows }) => rows);
    return `${found.code ?? ""} ${found.message}${found.position === undefined ? "" : ` @${found.position}`}`;
  };
  expect(await runLogicTest(name, readFileSync(join(folder, name), "utf8"), run)).toBe("");
}

const variants = ["Query", "Flush", "chunks", "threads"] as const;

/**
 * A file of queries runs in every variant. A file of statements runs in one, which its name selects, because
 * `statements.test.ts` and `leased-scripts.test.ts` already run it three times.
 */
function filesOf(variant: (typeof variants)[number]): readonly string[] {
  const selected = (name: string): string | undefined => variants[crc32(name) % variants.length];
  return files.filter((name) => isLong || !name.startsWith("statements") || selected(name) === variant);
}

describe.each(["Query", "Flush"] as const)("with %s", (message) => {
  test.each(filesOf(message))("%s", async (name) => {
    await using port = new TestPort({}, {}, message === "Query" ? "short" : undefined);
    await using client = await connect(port);
    await play(client, name, message === "Flush");
  });
});

describe("with values stored out of line, in chunks of a few bytes", () => {
  // This script has thousands of rows.
  test.each(filesOf("chunks").filter((name) => isLong || !name.endsWith("deferrable-keys.slt")))("%s", async (name) => {
    await using port = new TestPort({}, withChunksOf(12));
    await using client = await connect(port);
    await play(client, name);
  });
});

describe("in query threads", () => {
  test.each(filesOf("threads"))("%s", async (name) => {
    await using port = new TestPort({}, {}, "threads");
    await using client = await connect(port);
    await play(client, name);
    const types = port.events.map(({ type }) => type);
    // Some files of statements have only queries that call session functions.
    if (!name.startsWith("statements")) expect(types).toContain("query-in-thread");
    expect(types).not.toContain("thread-fallback");
  });
});

test.each([
  ["3.2 is taken", 0x30002, "R"],
  ["3.9 is told what there is", 0x30009, "v"],
])("the version %s", async (_, version, first) => {
  await using port = new TestPort();
  const client = await port.connect();
  client.send(startup({ user: "althing" }, version));
  expect((await client.ready())[0]).toBe(first);
  expect(await client.run("select 1")).toContain("D 1");
});

test.each([
  [0x3270f, {}, 0x30002],
  [0x30000, { "_pq_.unknown": "" }, 0x30000],
])("NegotiateProtocolVersion for %i and %j has the major version too", async (version, options, expected) => {
  await using port = new TestPort();
  const client = await port.connect();
  client.send(startup({ user: "althing", ...options }, version));
  expect((await client.nextBytes())?.readUInt32BE(5)).toBe(expected);
  await client.ready();
});

test("an empty database name in the startup message means the user's name", async () => {
  await using port = new TestPort();
  const client = await port.connect();
  client.send(startup({ user: "althing", database: "" }));
  expect((await client.ready()).at(-1)).toBe("Z I");
});

test("EXPLAIN, DECLARE, CREATE TABLE AS and SELECT INTO take parameters", async () => {
  await using port = new TestPort();
  await using client = await connect(port);
  const rows = async (text: string, ...values: unknown[]) =>
    (await client.query({ text, values, rowMode: "array" })).rows;
  await rows("create table t as select g, $2 as s from generate_series(1, $1::int) g", 3, "x");
  await rows("select * into u from t where g > $1", 1);
  expect((await rows("explain analyze delete from u where g = $1", 2)).join()).toContain("Delete on u");
  await expect(rows("explain select $1")).rejects.toMatchObject({ code: "42P02" });
  await rows("declare c cursor with hold for select * from u where s = $1", "x");
  expect(await rows("fetch all from c")).toEqual([["3", "x"]]);
});

test("pg never meets the types that a column had before another node changed it", async () => {
  await using port = new TestPort();
  await using client = await connect(port);
  const other = await port.memory.connect();
  const put = async (value: string) =>
    (await client.query({ text: "insert into t (a) values ($1) returning *", values: [value], rowMode: "array" })).rows;
  await other.run("create table t (a int)");
  expect(await put("1")).toEqual([["1"]]);
  await other.run("alter table t add b int");
  expect(await put("2")).toEqual([["2", null]]);
  await other.run("alter table t alter a type bigint");
  expect(await put("9000000000")).toEqual([["9000000000", null]]);
  await other.run("alter table t alter a type text");
  await client.query("update t set a = $1 where a = $2", ["007", "1"]);
  await client.query("begin; insert into t values ('mine')");
  await expect(client.query("select $1::int", ["x"])).rejects.toMatchObject({ code: "22P02" });
  await client.query("commit");
  await expect(client.query("select 1 / $1", [0])).rejects.toMatchObject({ code: "22012" });
  expect(await other.run("select a from t order by a")).toEqual(["007\n2\n9000000000"]);
});

test("postgres.js prepares its statements again when their table has changed", async () => {
  await using port = new TestPort();
  const sql = postgres({ ...(await port.address()), user: "althing", database: "althing", max: 1 });
  const put = async (value: string) => [...(await sql`insert into t (a) values (${value}) returning *`)];
  await sql`create table t (a text)`;
  expect(await put("1")).toEqual([{ a: "1" }]);
  await sql`alter table t add b int`;
  expect(await put("2")).toEqual([{ a: "2", b: null }]);
  await sql`alter table t alter a type int using a::int`;
  expect(await put("3")).toEqual([{ a: 3, b: null }]);
  await sql`deallocate all`;
  expect(await put("4")).toEqual([{ a: 4, b: null }]);
  await sql.end();
});

test("a prepared statement takes a label that another session has added to its enum", async () => {
  await using port = new TestPort();
  await using client = await connect(port);
  const other = await port.memory.connect();
  await other.run("create type e as enum ('a'); create table t (k e primary key)");
  const put = (label: string) => client.query({ name: "put", text: "insert into t values ($1)", values: [label] });
  const get = (label: string) => client.query({ name: "get", text: "select k from t where k = $1", values: [label] });
  await put("a");
  await get("a");
  await other.run("alter type e add value 'b'");
  await put("b");
  expect((await get("b")).rows).toEqual([{ k: "b" }]);
  await expect(put("c")).rejects.toMatchObject({ code: "22P02" });
});

const REUSE_LABEL = "alter type e rename value 'active' to 'legacy'; alter type e add value 'active'";

test.each([
  ["insert into t values ($1)", "active"],
  ["insert into t select unnest($1::e[])", "{active}"],
  ["insert into t select ($1::c).k", "(active)"],
  ["insert into t values ($1::d)", "active"],
  ["explain analyze insert into t values ($1)", "active"],
  ["call put($1)", "active"],
])("a parameter has the current meaning of its label: %s", async (text, value) => {
  await using port = new TestPort();
  await using client = await connect(port);
  const other = await port.memory.connect(); // on another node
  await other.run(`create type e as enum ('active', 'off'); create type c as (k e); create domain d as e;
    create table t (k e); create procedure put(k e) language sql as 'insert into t values (k)'`);
  const put = () => client.query({ name: "put", text, values: [value] });
  await put();
  await other.run(REUSE_LABEL);
  await put();
  await put();
  expect(await other.run("select k from t order by k")).toEqual(["legacy\nactive\nactive"]);
  await other.run("alter type e rename value 'active' to 'gone'");
  await expect(put()).rejects.toMatchObject({ code: "22P02" });
});

test("a prepared read by key takes and returns the current labels", async () => {
  await using port = new TestPort();
  await using client = await connect(port);
  await client.query(`create type e as enum ('active'); create type c as (k e); create table t (k e primary key, r c);
    insert into t values ('active', '(active)')`);
  const get = async (label: string, name = "get") =>
    (await client.query<object>({ name, text: "select * from t where k = $1", values: [label] })).rows;
  await get("active");
  await client.query(REUSE_LABEL);
  for (const name of ["get", "get", "", ""]) expect(await get("active", name)).toEqual([]);
  expect(await get("legacy")).toEqual([{ k: "legacy", r: "(legacy)" }]);
});

// The second type `n` has another OID, so the parameter's type no longer exists.
test.each([
  ["alter type e add value 'x'", "alter type e add value 'y'", "e", "x", "22P02"],
  ["create type n as enum ('x', 'y')", "create type n as enum ('y', 'x')", "n", "x", "42704"],
  ["create domain n as text", "create domain n as int", "n[]", "{x}", "42704"],
  ["create domain n as int", "create domain n as text", "n[]", "{7}", "42704"],
])("a parameter that was described after a rolled-back %s", async (undone, change, type, value, expected) => {
  await using port = new TestPort();
  await using client = await connect(port);
  await client.query("create type e as enum ('a')");
  const table = `create table t (k ${type})`;
  const put = () => client.query({ name: "put", text: "insert into t values ($1)", values: [value] });
  await client.query(`begin; ${undone}; ${table}`);
  await put();
  await client.query(`rollback; ${change}; ${table}`);
  const stored = put().then(async () => (await client.query<{ k: string }>("table t")).rows[0]?.k);
  expect(await stored.catch((error: unknown) => (error as pg.DatabaseError).code)).toBe(expected);
});

test("converting a parameter to its current type does not round it", async () => {
  await using port = new TestPort();
  await using client = await connect(port);
  await client.query("create type c as (x float8, y int); set extra_float_digits = -10");
  const get = async () => (await client.query<object>({ name: "q", text, values: ["(1.23456789,)"] })).rows;
  const text = "select ($1::c).x = 1.23456789 as same";
  await get();
  await client.query("create type other as enum ()");
  expect(await get()).toEqual([{ same: "t" }]);
  await client.query("alter type c rename attribute y to z");
  expect(await get()).toEqual([{ same: "t" }]);
});

test("a parameter is not converted if its type has not changed", async () => {
  await using port = new TestPort();
  await using client = await connect(port);
  await client.query(`create type e as enum ('a'); create type c as (k e, f regproc);
    create table t (k e); insert into t values ('a');
    create function twice(int) returns int language sql as 'select 1';
    create function twice(text) returns int language sql as 'select 1'`);
  const found = await client.query<{ oid: string }>("select 'twice(int)'::regprocedure::oid as oid");
  const values = [`{"(a,${found.rows[0]?.oid})"}`]; // the text of this regproc is ambiguous as an input
  const text = "select k from t where k = (($1::c[])[1]).k";
  const get = async () => (await client.query<object>({ name: "q", text, values })).rows;
  await get();
  for (const change of ["create type other as enum ()", "alter type e add value 'b'"]) {
    await client.query(change);
    expect(await get()).toEqual([{ k: "a" }]);
  }
});

test("what would be ignored or denied wrongly is rejected", async () => {
  await using port = new TestPort();
  await using client = await connect(port);
  await client.query(
    "create database a owner althing template template0 encoding 'UTF8' locale 'C' connection limit -1",
  );
  for (const text of [
    "create database b is_template true",
    "create database b encoding 'LATIN1'",
    "create database b oid 20000",
  ])
    await expect(client.query(text), text).rejects.toMatchObject({ code: "0A000" });
});

async function answerOf(client: TextClient, sql: string, isOrdered: boolean): Promise<readonly string[]> {
  const found = await client.results(sql);
  if (found instanceof pg.DatabaseError) return [found.code ?? ""];
  const lines = found.flatMap(({ rows }) => rows.map(formatRow));
  const columns = found.flatMap(({ fields }) => fields.map(({ name, dataTypeID }) => `${name}:${dataTypeID}`));
  return [columns.join(), ...(isOrdered ? lines : lines.sort())];
}

whenInstalled(postgresBinDirectory !== undefined, "random queries (PostgreSQL 17)", () => {
  test.each(files.filter((name) => !name.includes("pg15-")))("%s is what PostgreSQL answers", async (name) => {
    const { url } = await sharedPostgres();
    await using owner = await TextClient.open({ connectionString: url });
    const database = `corpus_${files.indexOf(name)}`;
    await owner.query(`create database ${database} template template0 lc_ctype 'C.UTF-8'`);
    await using client = await TextClient.open({ connectionString: new URL(database, url).href });
    await client.query("set timezone = 'UTC'");
    await play(client, name);
  });

  const runs = seeds.flatMap((seed) => (["short", "general", "threads"] as const).map((path) => [seed, path] as const));

  test.each(runs)("random programs, seed %i, %s path", async (seed, path) => {
    const { url } = await sharedPostgres();
    await using owner = await TextClient.open({ connectionString: url });
    await owner.query(`create database program_${seed}_${path} template template0`);
    const counts = { synchronous: 0, suspended: 0, fromTemplate: 0 };
    await using port = new TestPort({}, { counts }, path);
    await using ours = await connect(port);
    const theirs = await TextClient.open({ connectionString: new URL(`program_${seed}_${path}`, url).href });
    const program = new RandomProgram(seed, ours, theirs);
    try {
      await program.play(STEPS_EACH);
      expect(counts.fromTemplate > 0).toBe(path !== "general");
    } catch (error) {
      throw new Error(`seed ${seed}:\n${program.script.join("\n")}`, { cause: error });
    } finally {
      await theirs.end();
      await owner.query(`drop database program_${seed}_${path}`);
    }
  });

  const queryRuns = runs.filter(([seed, path]) => path !== (seed % 2 === 0 ? "short" : "general"));

  test.each(queryRuns)("random queries, seed %i, %s path", async (seed, path) => {
    const random = new Prng(seed);
    const tables = randomTables(random);
    await using port = new TestPort({}, {}, path);
    await using ours = await connect(port);
    await using theirs = await TextClient.open({ connectionString: (await sharedPostgres()).url });
    await ours.query(createSql(tables));
    // The server is shared, so nothing is committed.
    await theirs.query(`begin; create schema random; set search_path = random; set timezone = 'UTC'; set jit = off`);
    await theirs.query(`${createSql(tables)} savepoint filled`);
    const generator = new QueryGenerator(random, tables);
    for (let i = 0; i < QUERIES_EACH; i++) {
      const { sql, isOrdered } = generator.query();
      const wanted = await answerOf(theirs, sql, isOrdered);
      await theirs.query("rollback to filled");
      expect(await answerOf(ours, sql, isOrdered), `seed ${seed}, query ${i}: ${sql}`).toEqual(wanted);
    }
    const rows = async (sql: string): Promise<readonly string[]> => {
      const found = await answerOf(ours, sql, false);
      expect(found, `seed ${seed}: ${sql}`).toEqual(await answerOf(theirs, sql, false));
      return found.slice(1);
    };
    const withoutErrors = new QueryGenerator(random, tables, false);
    for (let i = 0; i < CONDITIONS_EACH; i++) await checkPartitionedRows(withoutErrors, rows);
  });
});
