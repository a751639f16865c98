/** `ctx.sql` and `engine.start(…, { tx })` through a remote client, with real Drizzle, Kysely, pg and postgres.js. */
// @slow
import { drizzle } from "drizzle-orm/node-postgres";
import { integer, jsonb, pgTable, text, timestamp } from "drizzle-orm/pg-core";
import { Kysely, PostgresDialect } from "kysely";
import pg from "pg";
import postgres from "postgres";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { PgSession } from "../client/sql/pg-session.ts";
import { connect, type Sql } from "../client.ts";
import { internalDatabase } from "../database/database.ts";
import { decodeEntries } from "../saga/entry.ts";
import { DatabaseJournal } from "../saga/journals/database-journal.ts";
import type { AnySaga } from "../saga/saga.ts";
import { openEngine, SagaAbort, type SagaEngine, saga } from "../saga.ts";
import { rehearse } from "../saga-testing.ts";
import { PASSWORD, SecuredNode } from "./testing/secured-node.ts";

const PATIENT = { timeout: 60_000 };
let node: SecuredNode;
let client: Awaited<ReturnType<typeof connect>>;
let url: string;

beforeAll(async () => {
  node = await SecuredNode.open();
  client = await connect(node.endpoint, {
    token: (await node.addUser("boss", "admin")).token,
    sql: { user: "boss", password: PASSWORD },
  });
  url = `postgres://boss:${encodeURIComponent(PASSWORD)}@${node.server.address}/althing`;
  await node.connectSql("boss"); // it loads the SQL modules, which can exceed the client's timeout on a busy machine
  await client.sql.exec(`create table log (run text, n int check (n >= 0));
    create table items (id int primary key, name text, at timestamp, tags jsonb)`);
});
afterAll(async () => {
  await client.close();
  await node.close();
});

async function engineOf(...sagas: readonly AnySaga[]): Promise<SagaEngine> {
  const engine = await openEngine(client, { sagas, namespace: "steps", onEvent: () => undefined });
  onTestFinished(() => engine.close());
  return engine;
}

const resultOf = async (definition: AnySaga, id: string): Promise<unknown> =>
  await (await (await engineOf(definition)).start(definition, undefined, { id })).result();
const logOf = async (run: string): Promise<readonly number[]> =>
  (await client.sql<{ n: number }>`select n from log where run = ${run} order by n`).map(({ n }) => n);
const log = (sql: Sql, run: string, n: number) => sql`insert into log values (${run}, ${n}) returning n`;

async function journalOf(run: string): Promise<readonly string[]> {
  const rows = await new DatabaseJournal(internalDatabase(client.db), undefined, "steps").entries(run);
  return rows.flatMap(decodeEntries).map((entry) => ("path" in entry ? `${entry.type} ${entry.path}` : entry.type));
}

/** The client, with `around` enclosing each of its SQL transactions. */
function wrapped(around: <T>(transaction: () => Promise<T>) => Promise<T>): Pick<typeof client, "db" | "sql"> {
  const transaction: Sql["transaction"] = (...args) => around(() => client.sql.transaction(...args));
  return { db: client.db, sql: Object.assign(client.sql.with({}), { transaction }) };
}

describe("ctx.sql", () => {
  test("commits before and after the pivot, without a table of its own", async () => {
    const both = saga("both", async (ctx) => {
      const first = await ctx.sql("first", (sql) => log(sql, ctx.run, 1), { isolation: "serializable" });
      const forward = await ctx.pivot("pay", () => undefined);
      return [first.command, ...first, ...(await forward.sql("last", (sql) => log(sql, ctx.run, 2)))];
    });
    expect(await resultOf(both, "both")).toEqual(["INSERT 0 1", { n: 1 }, { n: 2 }]);
    expect(await logOf("both")).toEqual([1, 2]);
    expect(await client.sql`select from pg_namespace where nspname = 'althing_saga'`).toEqual([]);
  });

  test("a violated constraint is not retried, and only the steps that have committed are compensated", async () => {
    let attempts = 0;
    const violates = saga("violates", async (ctx) => {
      await ctx.sql("good", async (sql) => (await log(sql, ctx.run, 1)).length, {
        compensate: (sql, { output }) => log(sql, ctx.run, 10 + output),
      });
      const bad = async (sql: Sql) => [await log(sql, ctx.run, 1 + ++attempts), await log(sql, ctx.run, -1)];
      await ctx.sql("bad", bad, { compensate: (sql) => log(sql, ctx.run, 99) });
    });
    await expect(resultOf(violates, "violates")).rejects.toMatchObject({
      code: "SAGA_ABORTED",
      details: { details: { code: "23514", constraint: "log_n_check" } },
    });
    expect([attempts, await logOf("violates")]).toEqual([1, [1, 11]]);
  });

  test("sql-sagas/step-once: the attempt after a lost response returns the first result", async () => {
    let calls = 0;
    const lossy = Object.assign(client.sql.with({}), {
      transaction: async <T>(work: (sql: Sql) => Promise<T>): Promise<T> => {
        const before = calls;
        const result = await client.sql.transaction(work);
        if (calls > before) throw new Error("the connection was lost");
        return result;
      },
    });
    const lost = saga("lost", async (ctx) => {
      const work = async (sql: Sql) => (await log(sql, ctx.run, ++calls)).length + "é".repeat(400_000);
      const result = await ctx.sql("step", work, { compensate: (sql) => log(sql, ctx.run, 10 + ++calls) });
      throw new SagaAbort(`it has ${result.length} characters`);
    });
    await using engine = await openEngine({ db: client.db, sql: lossy }, { sagas: [lost] });
    const run = await engine.start(lost, undefined, { id: "lost" });
    await expect(run.result()).rejects.toThrow("it has 400001 characters");
    expect(await logOf("lost")).toEqual([1, 12]);
  });

  test("saga-sql/record-first: a step whose response was lost does not fail on its own unique key", async () => {
    let calls = 0;
    const lossy = wrapped(async (transaction) => {
      const result = await transaction();
      if (++calls === 1) throw new Error("the connection was lost");
      return result;
    });
    const unique = saga("unique", (ctx) => ctx.sql("step", (sql) => sql`insert into items values (70) returning id`));
    await using engine = await openEngine(lossy, { sagas: [unique] });
    expect([...(await (await engine.start(unique, undefined)).result())]).toEqual([{ id: 70 }]);
  });

  test("a step with one statement takes two round trips", async () => {
    const requests = vi.spyOn(PgSession.prototype, "query");
    onTestFinished(() => requests.mockRestore());
    const short = saga("short", (ctx) => ctx.sql("step", (sql) => log(sql, ctx.run, 1)));
    await resultOf(short, "short");
    expect(requests.mock.calls.map(([text]) => text.split(" ")[0])).toEqual(["insert", "COMMIT"]);
  });

  test("saga-sql/entries-with-step: a step commits its entry, and the outcome of the step before it", async () => {
    const seen: (readonly string[])[] = [];
    const observed = wrapped(async (transaction) => {
      const result = await transaction();
      seen.push(await journalOf("chain"));
      return result;
    });
    const writes = vi.spyOn(DatabaseJournal.prototype, "write");
    onTestFinished(() => writes.mockRestore());
    const chain = saga("chain", async (ctx) => {
      for (const n of [1, 2, 3]) await ctx.sql(`é${n}`, (sql) => log(sql, ctx.run, n));
    });
    await using engine = await openEngine(observed, { sagas: [chain], namespace: "steps" });
    const [startMs, run] = [performance.now(), await engine.start(chain, undefined, { id: "chain" })];
    await run.result();
    const all = ["step é1", "done é1", "step é2", "done é2", "step é3"];
    expect(seen).toEqual([1, 3, 5].map((count) => all.slice(0, count)));
    // The worker itself writes the entries of a step that takes a second
    if (performance.now() - startMs < 1_000) expect(writes).toHaveBeenCalledTimes(2);
  });

  test("saga-sql/entries-with-step: the outcome of a step without a record is durable before the next", async () => {
    const mixed = saga("mixed", async (ctx) => {
      await ctx.step("plain", () => undefined);
      return await ctx.sql("sql", () => journalOf(ctx.run));
    });
    expect(await resultOf(mixed, "mixed")).toEqual(["step plain", "done plain", "step sql"]);
  });

  test("saga-batch/same-row: a step whose entries were recalled does not overwrite later ones", async () => {
    const recalled = saga("recalled", async (ctx) => {
      await ctx.sql("first", (sql) => log(sql, ctx.run, 1));
      const parallel = Promise.withResolvers<void>();
      const second = ctx.sql("second", (sql) => parallel.promise.then(() => log(sql, ctx.run, 2)));
      const seen = await ctx.step("parallel", () => journalOf(ctx.run));
      parallel.resolve();
      await second;
      return seen;
    });
    const steps = ["step first", "done first", "step second", "step parallel", "done parallel", "done second"];
    expect(await resultOf(recalled, "recalled")).toEqual(steps.slice(0, 4));
    expect(await journalOf("recalled")).toEqual([...steps, "ended"]);
  });

  test("the journal shows a step that takes long", async () => {
    const slow = saga("slow", async (ctx) => {
      await ctx.sql("first", () => undefined);
      await ctx.sql("slow", async () => {
        await expect.poll(() => journalOf(ctx.run), PATIENT).toContain("step slow");
      });
    });
    await resultOf(slow, "slow");
  });

  test("end_step rejects entries without a valid number", async () => {
    for (const from of [null, -1]) {
      const step = client.sql.transaction(async (sql) => {
        await sql`select althing.begin_step('steps', 'w', 'r', 'step', 60000)`;
        await sql`select althing.end_step('steps', 'w', 'r', 'step', '', ${from}, '{}')`;
      });
      await expect(step).rejects.toMatchObject({ code: "22023" });
    }
  });

  test("sql-sagas/step-once: the transaction of a worker that was ended does not commit", async () => {
    const journal = new DatabaseJournal(internalDatabase(client.db), undefined, "fenced");
    const step = (path: string, meanwhile: () => Promise<unknown>) =>
      client.sql.transaction(async (sql) => {
        await sql`select althing.begin_step('fenced', 'w', 'r', ${path}, 60000)`;
        await log(sql, "fenced", path.length);
        await sql`select althing.end_step('fenced', 'w', 'r', ${path}, '')`;
        await meanwhile();
      });
    await journal.join("w");
    await step("a", () => Promise.resolve());
    await expect(step("bb", () => journal.end("w"))).rejects.toMatchObject({ code: "55000" });
    expect(await logOf("fenced")).toEqual([1]);
  });

  test("a COMMIT in the function commits nothing, and parks the run", async () => {
    const commits = saga("commits", async (ctx) => {
      await ctx.sql("step", async (sql) => [await log(sql, ctx.run, 1), await sql`commit`]);
    });
    await expect(resultOf(commits, "commits")).rejects.toThrow("remove COMMIT");
    expect(await logOf("commits")).toEqual([]);
  });

  test("the node ends the idle transaction of a suspended worker, so that the next owner gets its locks", async () => {
    const stalled = await node.connectSql("boss");
    await stalled.query("begin; select althing.begin_step('idle', 'w', 'r', 'step', 50)");
    const next = await node.connectSql("boss");
    await next.query("begin; select althing.begin_step('idle', 'w2', 'r', 'step', 60000); rollback");
    await expect(stalled.query("select 1")).rejects.toThrow();
  });

  test("a timeoutMs of undefined is the default", async () => {
    const options: object = { timeoutMs: undefined };
    const plain = saga("plain", (ctx) => ctx.sql("step", () => 1, options));
    expect(await resultOf(plain, "plain")).toBe(1);
  });

  test("saga-start/bounded-depth: a saga that a trigger starts from the step of its child is parked", async () => {
    await client.sql.exec(`create table again (n int);
      create function again() returns trigger language plpgsql as $$ begin
        perform althing.start('again', to_jsonb(new.n), 'again-' || new.n, namespace => 'steps') where new.n < 6;
        return null;
      end $$;
      create trigger again after insert on again for each row execute function again()`);
    const insert = saga("insert", { maxDepth: 1 }, async (ctx, n: number) => {
      await ctx.sql("insert", (sql) => sql`insert into again values (${n})`);
    });
    const again = (maxDepth: number) => saga("again", { maxDepth }, (ctx, n: number) => ctx.child("c", insert, n + 1));
    const rows = () => client.sql`select max(n) from again`;
    const first = await engineOf(again(3), insert);
    await client.sql`insert into again values (0)`;
    const parked = { status: "parked", note: expect.stringMatching(/more than 3 runs.*loop/) as unknown };
    await expect.poll(() => first.run("again-4").status(), PATIENT).toMatchObject(parked);
    expect(await rows()).toEqual([{ max: 4 }]);
    await first.close();
    await (await engineOf(again(Number.POSITIVE_INFINITY), insert)).run("again-4").resume();
    await expect.poll(rows, PATIENT).toEqual([{ max: 6 }]);
  });

  test("saga-start/bounded-depth: so is a loop through events and starts", async () => {
    await client.sql`create table mixed (n serial primary key)`;
    const insert = saga("mixed-insert", async (ctx) => {
      await ctx.sql("insert", (sql) => sql`insert into mixed default values`);
    });
    const starter = saga("mixed-start", { on: { table: "mixed", maxDepth: 4 } }, async (ctx) => {
      await ctx.sql("start", (sql) => sql`select althing.start('mixed-insert', namespace => 'steps')`);
    });
    const engine = await engineOf(insert, starter);
    await client.sql`insert into mixed default values`;
    await expect.poll(() => engine.list({ saga: "mixed-start", status: "parked" }), PATIENT).toHaveLength(1);
    expect(await client.sql`select n from mixed`).toHaveLength(3);
  });

  test("parks the run if the journal is not in a cluster", async () => {
    const local = saga("local", (ctx) => ctx.sql("step", () => 1));
    expect(JSON.stringify(await rehearse(local, undefined))).toContain("no SQL of an Althing cluster");
  });
});

const items = pgTable("items", { id: integer().primaryKey(), name: text(), at: timestamp(), tags: jsonb() });
interface Tables {
  readonly items: { id: number; name: string | null; at: Date | null; tags: unknown };
}
const item = { name: "Größe 'L' \\", at: new Date("2026-02-03T04:05:06.007Z"), tags: { a: [1] } };
const idsFrom = async (first: number): Promise<readonly unknown[]> =>
  (await client.sql`select id from items where id / 10 = ${first / 10} order by id`).map(({ id }) => id);

describe("sql.pg()", () => {
  test("Drizzle works in a step, its transactions are savepoints, and its constraint errors abort", async () => {
    const withDrizzle = saga("drizzle", async (ctx) => {
      const rows = await ctx.sql("insert", async (sql) => {
        const db = drizzle(sql.pg<pg.Client>());
        await db.transaction((tx) => tx.insert(items).values({ id: 11 }));
        await db.transaction((tx) => tx.insert(items).values([{ id: 12 }, { id: 11 }])).catch(() => undefined);
        return await db
          .insert(items)
          .values({ id: 10, ...item })
          .returning();
      });
      const again = ctx.sql("again", async (sql) => {
        const db = drizzle(sql.pg<pg.Client>());
        await db.transaction((tx) => tx.insert(items).values({ id: 13 })); // pg-adapter/stays-open
        await db.insert(items).values({ id: 10 });
      });
      return [rows, await again.catch((error: unknown) => error instanceof SagaAbort && error.details)];
    });
    expect(await resultOf(withDrizzle, "with-drizzle")).toMatchObject([[{ id: 10, ...item }], { code: "23505" }]);
    expect(await idsFrom(10)).toEqual([10, 11]);
  });

  test("sql.transaction retries a conflict that Drizzle has wrapped", async () => {
    await client.sql`insert into items (id, name) values (90, 'old')`;
    let attempts = 0;
    const work = async (sql: Sql): Promise<void> => {
      const db = drizzle(sql.pg<pg.Client>());
      await db.select().from(items);
      if (++attempts === 1) await client.sql`update items set name = 'other' where id = 90`;
      await db.execute("update items set name = name || '!' where id = 90");
    };
    await client.sql.transaction(work, { isolation: "repeatable read" });
    expect(attempts).toBeGreaterThan(1);
    expect(await client.sql`delete from items where id = 90 returning name`).toEqual([{ name: "other!" }]);
  });

  test("pg-adapter/stays-open: a library cannot prepare the transaction", async () => {
    const preparing = client.sql.transaction((sql) => sql.pg<pg.Client>().query("prepare transaction 'x'"));
    await expect(preparing).rejects.toThrow("it cannot be prepared");
  });

  test("Kysely works in a step", async () => {
    const withKysely = saga("kysely", (ctx) =>
      ctx.sql("insert", async (sql) => {
        const db = new Kysely<Tables>({ dialect: new PostgresDialect({ pool: sql.pg() }) });
        await db.transaction().execute((tx) =>
          tx
            .insertInto("items")
            .values({ id: 20, ...item })
            .execute(),
        );
        const { numUpdatedRows } = await db
          .updateTable("items")
          .set({ id: 21 })
          .where("id", "=", 20)
          .executeTakeFirst();
        return [numUpdatedRows, await db.selectFrom("items").selectAll().where("id", "=", 21).execute()];
      }),
    );
    expect(await resultOf(withKysely, "with-kysely")).toEqual([1n, [{ id: 21, ...item }]]);
  });
});

describe("engine.start(…, { tx })", () => {
  const echo = saga("echo", { version: 2 }, (_, input: unknown) => Promise.resolve(input));
  const input = { ...item, text: "$1 $& '; --" };
  const poolOf = (): pg.Pool => {
    const pool = new pg.Pool({ connectionString: url });
    onTestFinished(() => pool.end());
    return pool;
  };
  type Work = (tx: object) => Promise<unknown>;
  const libraries: Readonly<Record<string, (work: Work) => Promise<unknown>>> = {
    keyspace: (work) => client.db.transaction(work),
    "keyspace at READ COMMITTED": (work) => client.db.transaction(work, { isolation: "read-committed" }),
    sql: (work) => client.sql.transaction(work),
    drizzle: (work) => drizzle(poolOf()).transaction(work),
    kysely: (work) => new Kysely({ dialect: new PostgresDialect({ pool: poolOf() }) }).transaction().execute(work),
    "postgres.js": (work) => {
      const sql = postgres(url);
      onTestFinished(() => sql.end());
      return sql.begin(work);
    },
    pg: async (work) => {
      const connection = await node.connectSql("boss");
      await connection.query("begin");
      await work(connection).then(
        () => connection.query("commit"),
        async (error: unknown) => {
          await connection.query("rollback");
          throw error;
        },
      );
    },
  };

  test.each(Object.entries(libraries))("%s: the run starts if and only if it commits", async (id, transaction) => {
    const engine = await engineOf(echo);
    const rolledBack = transaction(async (tx) => {
      await engine.start(echo, 0, { id, tx });
      throw new Error("changed my mind");
    });
    await expect(rolledBack).rejects.toThrow("changed my mind");
    await expect(engine.run(id).status()).rejects.toMatchObject({ code: "NOT_FOUND" });
    for (const _ of [1, 2]) await transaction((tx) => engine.start(echo, input, { id, tx }));
    expect(await engine.run(id).result()).toEqual(input);
    await expect(transaction((tx) => engine.start(echo, 1, { id, tx }))).rejects.toThrow();
  });

  test("concurrent starts in a transaction of the keyspace see each other's keys and ids", async () => {
    const engine = await engineOf();
    const runs = await client.db.transaction((tx) =>
      Promise.all([1, 2, 3].map((n) => engine.start(echo, n, { key: "one at a time", tx }))),
    );
    const areQueued = await Promise.all(runs.map(async (run) => (await run.status()).status === "queued"));
    expect(areQueued).toEqual([false, true, true]);
    const starts = await client.db.transaction((tx) =>
      Promise.allSettled([1, 1, 2].map((n) => engine.start(echo, n, { id: "thrice", tx }))),
    );
    expect(starts).toMatchObject([{ status: "fulfilled" }, { status: "fulfilled" }, { reason: { code: "CONFLICT" } }]);
    for (const run of [...runs, engine.run("thrice")]) await run.cancel();
  });

  test("the start options reach the run", async () => {
    const engine = await engineOf();
    const options = { queue: "q", key: "clé", priority: 5 };
    const startAt = new Date("2100-01-02T03:04:05.678Z");
    const run = await client.sql.transaction((tx) => engine.start(echo, 1, { ...options, startAt, tx }));
    await expect.poll(() => run.status()).toMatchObject({ ...options, startMs: startAt.getTime(), version: 2 });
  });

  test("a pool and other objects are rejected, and nothing starts", async () => {
    const engine = await engineOf();
    for (const tx of [poolOf(), client.sql])
      await expect(engine.start(echo, 1, { id: "pool", tx })).rejects.toMatchObject({ code: "25P01" });
    await expect(engine.start(echo, 1, { id: "pool", tx: client.db })).rejects.toMatchObject({
      code: "REQUEST_INVALID",
    });
    await expect(engine.run("pool").status()).rejects.toMatchObject({ code: "NOT_FOUND" });
  });
});
