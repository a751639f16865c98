/** Unmodified `pg`, Drizzle, Kysely and Knex on `node.pgConfig()`, with a node that has no TCP port. */
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { eq } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { migrate } from "drizzle-orm/node-postgres/migrator";
import { pgTable, serial, text } from "drizzle-orm/pg-core";
import knexOf from "knex";
import { Kysely, PostgresDialect } from "kysely";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { type EmbeddedNode, start } from "../../../src/althing.ts";

const dir = mkdtempSync(join(tmpdir(), "althing-orms-"));
afterAll(() => rmSync(dir, { recursive: true }));

const listeners = (): number => process.getActiveResourcesInfo().filter((name) => name === "TCPServerWrap").length;

describe.each([
  { name: "in its own thread", options: { dir: join(dir, "data") } },
  { name: "in memory", options: { memory: true } as const },
])("a node $name", ({ options }) => {
  let node: EmbeddedNode;
  let listenersBefore = 0;
  beforeAll(async () => {
    listenersBefore = listeners();
    node = await start({ ...options, listen: false });
  });
  afterAll(() => node.close());

  const connected = async (): Promise<pg.Client> => {
    const client = new pg.Client(node.pgConfig());
    await client.connect();
    onTestFinished(() => client.end());
    return client;
  };

  test("has no port and no address", () => {
    expect(listeners()).toBe(listenersBefore);
    expect(() => node.connectionString).toThrow("listen: false");
  });

  test("runs Drizzle and its migrator", async () => {
    const migrationsFolder = join(dir, "drizzle");
    mkdirSync(join(migrationsFolder, "meta"), { recursive: true });
    const entries = [{ idx: 0, version: "7", when: 1, tag: "0000_users", breakpoints: true }];
    writeFileSync(join(migrationsFolder, "meta/_journal.json"), JSON.stringify({ entries }));
    writeFileSync(
      join(migrationsFolder, "0000_users.sql"),
      'CREATE TABLE "users" ("id" serial PRIMARY KEY, "name" text NOT NULL);\n--> statement-breakpoint\n' +
        'CREATE UNIQUE INDEX "users_name" ON "users" USING btree ("name");',
    );
    const users = pgTable("users", { id: serial().primaryKey(), name: text().notNull() });
    const db = drizzle(new pg.Pool(node.pgConfig()));
    await migrate(db, { migrationsFolder });
    await migrate(db, { migrationsFolder });
    await db.transaction((tx) => tx.insert(users).values([{ name: "Ann" }, { name: "Bob" }]));
    expect(await db.select().from(users).where(eq(users.name, "Bob"))).toEqual([{ id: 2, name: "Bob" }]);
    await expect(db.insert(users).values({ name: "Ann" })).rejects.toMatchObject({ cause: { code: "23505" } });
    expect([...(await node.sql`select name from users order by id`)]).toEqual([{ name: "Ann" }, { name: "Bob" }]);
    await db.$client.end();
  });

  test("runs Kysely", async () => {
    const dialect = new PostgresDialect({ pool: new pg.Pool(node.pgConfig()) });
    const db = new Kysely<{ readonly pets: { readonly name: string } }>({ dialect });
    await db.schema.createTable("pets").addColumn("name", "text").execute();
    await Promise.all(["cat", "dog"].map((name) => db.insertInto("pets").values({ name }).execute()));
    const failing = db.transaction().execute(async (tx) => {
      await tx.deleteFrom("pets").execute();
      throw new Error("roll back");
    });
    await expect(failing).rejects.toThrow("roll back");
    expect(await db.selectFrom("pets").selectAll().orderBy("name").execute()).toEqual([
      { name: "cat" },
      { name: "dog" },
    ]);
    await db.destroy();
  });

  test("runs Knex", async () => {
    const knex = knexOf({ client: "pg", connection: node.pgConfig() });
    await knex.schema.createTable("books", (table) => {
      table.increments();
      table.string("title");
    });
    await knex.transaction((tx) => tx("books").insert({ title: "Edda" }));
    expect(await knex("books").select()).toEqual([{ id: 1, title: "Edda" }]);
    await knex.destroy();
  });

  test("carries large messages and notifications", async () => {
    const client = await connected();
    const value = "x".repeat(3_000_000);
    expect((await client.query("select $1::text = $2 as same, $1::text as value", [value, value])).rows).toEqual([
      { same: true, value },
    ]);
    await client.query("listen events");
    const notified = once(client, "notification");
    await node.sql`notify events, 'hello'`;
    expect(await notified).toMatchObject([{ payload: "hello" }]);
  });

  test("releases the locks of a destroyed connection, and reports a failed login", async () => {
    const [holder, waiter] = [await connected(), await connected()];
    await holder.query("create table locked (id int primary key)");
    await holder.query("begin; insert into locked values (1)");
    const waiting = waiter.query("insert into locked values (1)");
    holder.on("error", () => undefined).connection.stream.destroy();
    expect((await waiting).rowCount).toBe(1);
    const stranger = new pg.Client({ ...node.pgConfig(), database: "missing" });
    await expect(stranger.connect()).rejects.toMatchObject({ code: "3D000" });
  });

  test("closes without an error event on idle pools, and fails running and later queries", async () => {
    const [idle, ended, busy] = [1, 2, 3].map(() => new pg.Pool(node.pgConfig())) as [pg.Pool, pg.Pool, pg.Pool];
    const events: unknown[] = [];
    for (const pool of [idle, ended, busy]) await pool.on("error", (error) => events.push(error)).query("select 1");
    const running = busy.query("select pg_sleep(60)").catch((error: unknown) => error);
    await idle.query("select 1");
    await node.close();
    expect(await running).toMatchObject({ code: "57P01" });
    await ended.end();
    await expect(idle.query("select 1")).rejects.toMatchObject({ code: "CLOSED" });
    await expect(idle.query("select 1")).rejects.toMatchObject({ code: "CLOSED" }); // on a new connection
    expect(events).toEqual([]);
  });
});

test("connectionString reaches a node over TCP", async () => {
  await using node = await start({ memory: true });
  const client = new pg.Client(node.connectionString);
  await client.connect();
  expect((await client.query("select 1 as one")).rows).toEqual([{ one: 1 }]);
  await client.end();
});
