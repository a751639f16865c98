/**
 * What applications do every day, with the clients that they have, on one node: pg, postgres.js, Kysely, Drizzle, Knex,
 * and `node.sql`.
 */
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createConnection, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { promisify } from "node:util";
import { eq, relations } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { migrate } from "drizzle-orm/node-postgres/migrator";
import { integer, pgTable, serial, text } from "drizzle-orm/pg-core";
import knexOf, { type Knex } from "knex";
import { Kysely, PostgresDialect, sql } from "kysely";
import { Migrator } from "kysely/migration";
import pg from "pg";
import Cursor from "pg-cursor";
import QueryStream from "pg-query-stream";
import postgres from "postgres";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type EmbeddedNode, start } from "../../../src/althing.ts";
import { runLogicTest } from "../../../src/sql/query/testing/logic-test.ts";

const dir = mkdtempSync(join(tmpdir(), "althing-sql-"));
let node: EmbeddedNode;
let url = "";

beforeAll(async () => {
  node = await start({ dir });
  url = `postgres://althing@${node.address}/althing`;
});

afterAll(async () => {
  await node.close();
  rmSync(dir, { recursive: true });
});

describe("node.sql", () => {
  test("takes parameters, gives typed rows, and rolls back what throws", async () => {
    await node.sql`create table notes (id serial primary key, body text, tags text[], info jsonb, big bigint, at timestamptz)`;
    const at = new Date("2026-01-02T03:04:05Z");
    const [note] = await node.sql.with({ int8: "bigint" })<{
      readonly id: number;
    }>`insert into notes (body, tags, info, big, at)
      values (${"it's"}, ${["a", 'b"c']}, ${{ x: [1] }}, ${2n ** 60n}, ${at}) returning *`;
    expect(note).toEqual({ id: 1, body: "it's", tags: ["a", 'b"c'], info: { x: [1] }, big: 2n ** 60n, at });
    const failing = node.sql.transaction(async (own) => {
      await own`delete from notes`;
      throw new Error("no");
    });
    await expect(failing).rejects.toThrow("no");
    const found = await node.sql`select count(*) as n from notes`;
    expect([found.count, found[0]]).toEqual([1, { n: 1 }]);
    await expect(node.sql`select nothing`).rejects.toMatchObject({ sqlState: "42703", fields: { position: 8 } });
  });
});

test("the catalog shows the options of DDL as PostgreSQL 15 does", async () => {
  await node.sql`create database options encoding 6`;
  const types = { getTypeParser: () => (value: string) => value };
  const client = new pg.Client({ connectionString: `postgres://althing@${node.address}/options`, types });
  await client.connect();
  const text = readFileSync(join(import.meta.dirname, "../../sql/statements/catalog-options.slt"), "utf8");
  const differences = await runLogicTest("options.slt", text, (sql) =>
    client.query<(string | null)[]>({ text: sql, rowMode: "array" }).then(
      ({ rows }) => rows,
      ({ code, message, position }: pg.DatabaseError) =>
        `${code} ${message}${position === undefined ? "" : ` @${position}`}`,
    ),
  );
  await client.end();
  expect(differences).toBe("");
});

describe("clients", () => {
  test("pg: a pool, named statements, transactions, cursors, streams and errors", async () => {
    const pool = new pg.Pool({ connectionString: url, max: 3 });
    await pool.query("create table things (id serial primary key, name text unique, n int)");
    const inserted = await pool.query("insert into things (name, n) values ($1, $2), ($3, $4) returning id", [
      "a",
      1,
      "b",
      2,
    ]);
    expect(inserted.rows).toEqual([{ id: 1 }, { id: 2 }]);
    for (const value of [1, 2]) {
      const query = { name: "by-n", text: "select name from things where n = $1", values: [value] };
      expect((await pool.query(query)).rowCount).toBe(1);
    }
    await expect(pool.query("insert into things (name) values ('a')")).rejects.toMatchObject({
      code: "23505",
      constraint: "things_name_key",
      detail: "Key (name)=(a) already exists.",
    });
    const client = await pool.connect();
    await client.query("begin");
    await client.query("update things set n = 0");
    await client.query("rollback");
    const cursor = client.query(new Cursor("select generate_series(1, 10) as g"));
    expect([(await cursor.read(3)).length, (await cursor.read(100)).length]).toEqual([3, 7]);
    await cursor.close();
    const stream = client.query(new QueryStream("select generate_series(1, $1::int)", [250], { batchSize: 100 }));
    expect(await stream.toArray()).toHaveLength(250);
    client.release();
    expect((await pool.query("select sum(n) as n from things")).rows).toEqual([{ n: "3" }]);
    await pool.end();
  });

  test("postgres.js: helpers, nested transactions, notifications", async () => {
    const first = postgres(url, { max: 1 });
    await first`create type mood as enum ('sad', 'glad')`;
    await first.end({ timeout: 1 });
    const client = postgres(url, { max: 2, onnotice: () => undefined });
    expect([...(await client`select '{sad,glad}'::mood[] as moods`)]).toEqual([{ moods: ["sad", "glad"] }]);
    await client`create table pjs (id int primary key, info jsonb, list int[])`;
    await client`insert into pjs ${client({ id: 1, info: { a: 1 }, list: [1, 2] })}`;
    const rows = await client.begin(async (own) => {
      await own`update pjs set list = ${[3]} where id = ${1}`;
      return await own.savepoint((inner) => inner`select * from pjs`);
    });
    expect([...rows]).toEqual([{ id: 1, info: { a: 1 }, list: [3] }]);
    const heard = new Promise<string>(
      (resolve) => void client.listen("news", resolve).then(() => client.notify("news", "hello")),
    );
    expect(await heard).toBe("hello");
    await client.end({ timeout: 1 });
  });

  test("Kysely: its schema builder, queries, migrator and introspection", async () => {
    const pool = new pg.Pool({ connectionString: url, max: 3 });
    const db = new Kysely<{ person: { id: number; name: string } }>({ dialect: new PostgresDialect({ pool }) });
    const provider = {
      getMigrations: () =>
        Promise.resolve({
          first: {
            up: async (on: Kysely<unknown>) => {
              await on.schema
                .createTable("person")
                .addColumn("id", "serial", (column) => column.primaryKey())
                .addColumn("name", "varchar(50)", (column) => column.notNull())
                .addColumn("at", "timestamp", (column) => column.defaultTo(sql`now()`))
                .execute();
            },
          },
        }),
    };
    const { error, results } = await new Migrator({ db, provider }).migrateToLatest();
    expect([error, results?.[0]?.status]).toEqual([undefined, "Success"]);
    const values = [{ name: "Ann" }, { name: "Bob" }] as never;
    expect(await db.insertInto("person").values(values).returning(["id", "name"]).execute()).toHaveLength(2);
    expect(await db.selectFrom("person").select("name").where("name", "like", "A%").execute()).toEqual([
      { name: "Ann" },
    ]);
    const person = (await db.introspection.getTables()).find(({ name }) => name === "person");
    expect(person?.columns).toMatchObject([
      { name: "id", dataType: "int4", isAutoIncrementing: true },
      { name: "name", dataType: "varchar", isNullable: false },
      { name: "at", dataType: "timestamp", hasDefaultValue: true },
    ]);
    await db.destroy();
  });

  test("Knex: its schema builder, upserts and nested transactions", async () => {
    const knex = knexOf({ client: "pg", connection: url, pool: { min: 0, max: 3 } });
    await knex.schema.createTable("kt", (table) => {
      table.increments("id");
      table.string("name").notNullable().unique();
      table.integer("other").index();
      table.timestamps(true, true);
    });
    await knex("kt").insert({ name: "x", other: 1 });
    await knex("kt").insert({ name: "x", other: 2 }).onConflict("name").merge(["other"]);
    const found = await knex.transaction(
      async (outer) => await outer.transaction((inner) => inner("kt").select("id", "other")),
    );
    expect(found).toEqual([{ id: 1, other: 2 }]);
    await knex.destroy();
  });

  test("Knex: migrations, forth and back", async () => {
    const migrationSource: Knex.MigrationSource<string> = {
      getMigrations: () => Promise.resolve(["first"]),
      getMigrationName: (name) => name,
      getMigration: () =>
        Promise.resolve({
          up: async (on: Knex) => {
            await on.schema.createTable("km", (table) => void table.integer("n"));
            await on.schema.alterTable("km", (table) => void table.bigInteger("n").notNullable().alter());
          },
          down: async (on: Knex) => await on.schema.dropTable("km"),
        }),
    };
    const knex = knexOf({ client: "pg", connection: url, pool: { min: 0, max: 3 }, migrations: { migrationSource } });
    expect(await knex.migrate.latest()).toEqual([1, ["first"]]);
    expect(await knex("km").columnInfo()).toMatchObject({ n: { type: "bigint", nullable: false } });
    expect(await knex.migrate.rollback()).toEqual([1, ["first"]]);
    expect(await knex.schema.hasTable("km")).toBe(false);
    await knex.destroy();
  });

  test("Drizzle: migrations, relational queries and transactions", async () => {
    const pool = new pg.Pool({ connectionString: url, max: 3 });
    const users = pgTable("users", {
      id: serial("id").primaryKey(),
      name: text("name").notNull(),
      age: integer("age"),
    });
    const posts = pgTable("posts", { id: serial("id").primaryKey(), author: integer("author") });
    const ofUsers = relations(users, ({ many }) => ({ posts: many(posts) }));
    const ofPosts = relations(posts, ({ one }) => ({
      user: one(users, { fields: [posts.author], references: [users.id] }),
    }));
    const db = drizzle(pool, { schema: { users, posts, ofUsers, ofPosts } });
    // As drizzle-kit writes them.
    const migrationsFolder = join(dir, "drizzle");
    mkdirSync(join(migrationsFolder, "meta"), { recursive: true });
    const entries = [{ idx: 0, when: 1, tag: "first", breakpoints: true }];
    writeFileSync(join(migrationsFolder, "meta", "_journal.json"), JSON.stringify({ entries }));
    const statements = [
      `CREATE TABLE "users" ("id" serial PRIMARY KEY NOT NULL, "name" text NOT NULL, "age" integer);`,
      `CREATE TABLE "posts" ("id" serial PRIMARY KEY NOT NULL, "author" integer);`,
      `ALTER TABLE "posts" ADD CONSTRAINT "posts_author_users_id_fk" FOREIGN KEY ("author") REFERENCES "public"."users"("id") ON DELETE no action ON UPDATE no action;`,
      `CREATE INDEX "by_author" ON "posts" USING btree ("author");`,
    ];
    writeFileSync(join(migrationsFolder, "first.sql"), statements.join("--> statement-breakpoint\n"));
    await migrate(db, { migrationsFolder });
    await migrate(db, { migrationsFolder }); // finds nothing to do
    await db.insert(users).values([{ name: "a", age: 1 }, { name: "b" }]);
    await db.transaction(async (own) => {
      await own.update(users).set({ age: 9 }).where(eq(users.id, 1));
    });
    expect(await db.query.users.findFirst({ where: eq(users.name, "a") })).toEqual({ id: 1, name: "a", age: 9 });
    await db.insert(posts).values({ author: 2 });
    expect(
      await db.query.users.findMany({ columns: { name: true }, with: { posts: true }, orderBy: users.id }),
    ).toEqual([
      { name: "a", posts: [] },
      { name: "b", posts: [{ id: 1, author: 2 }] },
    ]);
    await pool.end();
  });
});

test("the OIDs of enums, composite types and row types in pg_type are those of the protocol", async () => {
  const client = new pg.Client({ connectionString: `postgres://althing@${node.address}/postgres` });
  await client.connect();
  for (const label of ["traurig", "fröhlich"]) {
    await client.query(`create type "mö$$d" as enum ('${label}'); create type pair as (m "mö$$d"[]);
      create table "zeile ü" (id serial primary key); alter table "zeile ü" add gone int; alter table "zeile ü" drop gone;
      create table pairs (m "mö$$d" default '${label}', ms "mö$$d"[], p pair, ps pair[], r "zeile ü", rs "zeile ü"[])`);
    const { fields } = await client.query("table pairs");
    const { rows } = await client.query<{
      oid: number;
    }>(`select t.oid from pg_attribute join pg_type t on t.oid = atttypid
      where attrelid = 'pairs'::regclass and attnum > 0 order by attnum`);
    expect(rows.map(({ oid }) => oid)).toEqual(fields.map(({ dataTypeID }) => dataTypeID));
    const labels = await client.query("select enumlabel from pg_enum where enumtypid = $1", [rows[0]?.oid]);
    expect(labels.rows).toEqual([{ enumlabel: label }]);
    await client.query(`drop table pairs, "zeile ü"; drop type pair; drop type "mö$$d"`);
  }
  await client.end();
});

test("althing sql: -c, -f, a pipe, --json, --csv, commands of the shell, and errors", async () => {
  const program = join(import.meta.dirname, "../../../src/cli/main.ts");
  const shell = async (input: string | Buffer, ...args: readonly string[]): Promise<string> => {
    const running = promisify(execFile)(process.execPath, [program, "sql", "--endpoints", node.address, ...args]);
    running.child.stdin?.end(input);
    const { stdout, stderr } = await running;
    return `${stdout}${stderr}`;
  };
  const file = join(dir, "shell.sql");
  writeFileSync(file, "create table shell (n int, s text);\ninsert into shell values (1, 'a;b,c'), (2, null)");
  expect(await shell("", "-c", "\\timing", "-f", file)).toMatch(/INSERT 0 2\nTime: [\d.]+ ms/);
  expect(await shell("table shell", "--csv")).toBe('n,s\n1,"a;b,c"\n2,\n');
  const json = await shell("", "--json", "-c", "select n from shell");
  expect(json.split("\n")[0]).toBe('{"tag":"SELECT 2","rows":[{"n":1},{"n":2}]}');
  const described = await shell("", "-c", "alter table shell add p numeric(12,2)", "-c", "\\d Shell", "-c", "\\l");
  expect(described).toMatch(/^n +integer +YES[^]*^p +numeric\(12,2\) +YES[^]*^althing$/m);
  expect(described).not.toContain("template1"); // no client can connect to it
  await expect(shell("", "-c", "\\d nothing")).rejects.toThrow('relation "nothing" does not exist');
  expect(await shell("select current_database() as d", "-d", "postgres", "--csv")).toBe("d\npostgres\n");
  await expect(shell("", "-c", "select 1 / 0")).rejects.toThrow("division by zero (22012)");
  writeFileSync(file, "delete from shell");
  const dryRun = await shell(
    "",
    "--csv",
    "-c",
    "begin",
    "-f",
    file,
    "-c",
    "rollback",
    "-c",
    "select count(*) from shell",
  );
  expect(dryRun).toMatch(/^count\n2\n/);
  // The signal arrives while the command connects, so no statement can be cancelled
  const { hostname, port } = new URL(url);
  let signals = 0;
  await using proxy = createServer((socket) => {
    if (signals++ === 0) stopped.child.kill("SIGTERM");
    pipeline(socket, createConnection(Number(port), hostname), socket, () => undefined);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const endpoint = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const stopped = promisify(execFile)(process.execPath, [program, "sql", "--endpoints", endpoint, "-f", file]);
  await expect(stopped).rejects.toMatchObject({ code: 130 });
  expect(await shell("select count(*) from shell", "--csv")).toBe("count\n2\n");
  const latin1 = Buffer.from("insert into shell values (3, 'Müller')", "latin1");
  writeFileSync(file, latin1);
  await expect(shell("", "-f", file)).rejects.toThrow("it is not UTF-8 text");
  await expect(shell(latin1)).rejects.toThrow("it is not UTF-8 text");
});
