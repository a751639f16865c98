/** The options of `node.sql.transaction`, and the shape of its rows and errors. */
import assert from "node:assert/strict";
import { drizzle } from "drizzle-orm/node-postgres";
import { Kysely, PostgresDialect } from "kysely";
import pg from "pg";
import { afterAll, expect, onTestFinished, test, vi } from "vitest";
import { type Sql, type SqlTransactionOptions, start } from "../althing.ts";

const node = await start({ memory: true });
afterAll(() => node.close());
await node.sql`create table counters (id int primary key, n int)`;
await node.sql`insert into counters values (1, 0)`;

const inTransaction = (options: object, text: string): Promise<unknown> =>
  node.sql.transaction(async (sql) => (await sql.query(text))[0], options as SqlTransactionOptions);

test("a read-only transaction rejects a write, and the error has the SQLSTATE as its code", async () => {
  await expect(inTransaction({ readOnly: true }, "update counters set n = 1")).rejects.toMatchObject({ code: "25006" });
  expect([...(await node.sql`select n from counters`)]).toEqual([{ n: 0 }]);
});

test.each(["read committed", "repeatable read", "serializable"] as const)(
  "both spellings of %s work",
  async (level) => {
    for (const isolation of [level, level.replace(" ", "-") as typeof level]) {
      expect(await inTransaction({ isolation }, "show transaction_isolation")).toEqual({
        transaction_isolation: level,
      });
      await node.db.transaction((tx) => tx.get("key"), { isolation });
    }
  },
);

test.each([
  { isolation: "serializable, read only" },
  { readOnly: "yes" },
  { maxAttempts: 0 },
  { maxAttempts: "1" },
  { retries: 1 },
  { int8: "long" },
  { timeoutMs: -1 },
])("the options %j are rejected", async (options) => {
  await expect(inTransaction(options, "select 1")).rejects.toMatchObject({ code: "REQUEST_INVALID" });
});

test("rows equal a plain array, and still have their count and command", async () => {
  const rows = await node.sql`select 'þ' as letter`;
  assert.deepEqual(rows, [{ letter: "þ" }]);
  expect([rows.count, rows.command]).toEqual([1, "SELECT 1"]);
});

test("a column named __proto__ is an own property of its row", async () => {
  const [row = {}] = await node.sql`select '{"sealed":true}'::jsonb as "__proto__"`;
  expect(Object.entries(row)).toEqual([["__proto__", { sealed: true }]]);
  expect(Object.getPrototypeOf(row)).toBe(Object.prototype);
});

test("a template with an invalid escape sequence is rejected, and does not run in part", async () => {
  await expect(node.sql`select ${"aa"} ~ '(a)\1'`).rejects.toThrow("invalid escape sequence; write \\ as \\\\");
  const [row] = await node.sql`select regexp_replace(${"a"}, '(a)', '\\1b') as text`;
  expect(row).toEqual({ text: "ab" });
});

test.each([
  ["UTC", "0001-01-01T00:00:00.000Z"],
  ["Europe/Berlin", "1850-06-01T12:00:00.000Z"],
  ["America/St_Johns", "2024-06-01T12:00:00.120Z"],
])("a timestamp keeps its value in the time zone %s", async (zone, iso) => {
  const date = new Date(iso);
  const [row] = await node.sql.transaction(async (sql) => {
    await sql`select set_config('timezone', ${zone}, true)`;
    return await sql`select ${date}::timestamptz as zoned, ${date}::timestamp as plain`;
  });
  expect(row).toEqual({ zoned: date, plain: date });
});

test("fragments as parameters are rejected, and leave no unhandled rejection", async () => {
  const composed = node.sql`select * from counters ${node.sql`where id = 1`} ${node.sql`limit 1`}`;
  await expect(composed).rejects.toMatchObject({ code: "0A000" });
  await node.sql`select pg_sleep(0.05)`; // the fragments have failed by now
});

test("an invalid Date is a SQL error", async () => {
  await expect(node.sql`select ${new Date(Number.NaN)}::date`).rejects.toMatchObject({ code: "22007" });
});

test.each(["hex", "escape"])("binary parameters keep their bytes with bytea_output = %s", async (format) => {
  const bytes = Uint8Array.of(0x5c, 0x78, 0, 0x61, 0xff);
  const [row] = await node.sql.transaction(async (sql) => {
    await sql`select set_config('bytea_output', ${format}, true)`;
    return await sql`select ${bytes.buffer}::bytea as whole, ${new DataView(bytes.buffer, 1)}::bytea as part`;
  });
  expect(row).toEqual({ whole: bytes, part: bytes.slice(1) });
});

test("the names of other libraries lead to the right option", async () => {
  await expect(inTransaction({ isolationLevel: "serializable" }, "select 1")).rejects.toThrow(
    "did you mean isolation?",
  );
  await expect(node.kv.put("a", "b", { ttl: 1 } as never)).rejects.toThrow("did you mean ttlMs?");
});

test("parameters that would be stored as something else are rejected", async () => {
  const opaque = [new Blob(["a"]), new ReadableStream(), /a/, { a: new ArrayBuffer(1) }, [new Blob([])]];
  for (const value of [new Map([[1, 2]]), new Set([1]), () => 1, { a: [new Set([1])] }, { id: 1n }, ...opaque])
    await expect(node.sql`select ${value}::text`).rejects.toMatchObject({ code: "0A000" });
  for (const ids of [new Set([1]).values(), { ids: [1].keys() }, new URLSearchParams("a=1")])
    await expect(node.sql`select 1 = any(${ids})`).rejects.toThrow("an iterable that is not an array");
  await expect(node.sql`listen news`).rejects.toThrow("needs a session of its own");
  await expect(node.kv.put("\ud800", "")).rejects.toThrow("lone surrogate");
  for (const limit of [Number.NaN, Number.POSITIVE_INFINITY, -1]) {
    await expect(node.files.setTrashDays("b", limit)).rejects.toThrow("neither a non-negative integer nor null");
    await expect(node.files.setQuota("b", { bytes: limit })).rejects.toThrow("neither a non-negative integer nor null");
  }
});

test("a parameter whose toJSON returns undefined is NULL, as in pg", async () => {
  expect(await node.sql`select ${{ toJSON: () => undefined }}::jsonb is null as absent`).toEqual([{ absent: true }]);
});

test.each(["+012345-01-02T03:04:05.678Z", "0000-02-29T00:00:00Z", "-000100-01-01T00:00:00Z"])(
  "the Date %s is the same time in SQL",
  async (text) => {
    const date = new Date(text);
    const rows = await node.sql`select (extract(epoch from ${date}::timestamptz) * 1000)::bigint as ms`;
    expect(rows).toEqual([{ ms: date.getTime() }]);
  },
);

test("sql.pg() accepts null for no values, as pg does", async () => {
  const query = JSON.parse('{ "text": "select 1 as n", "values": null }') as { readonly text: string };
  expect((await node.sql.transaction((sql) => sql.pg().query(query))).rows).toEqual([{ n: 1 }]);
});

test.each(["Europe/Paris", "America/Caracas"])("sql.pg() keeps a date whose offset in %s has seconds", async (zone) => {
  vi.stubEnv("TZ", zone);
  onTestFinished(() => void vi.unstubAllEnvs());
  const day = new Date(1905, 0, 1);
  const text = "select $1::date as date, $2::timestamp as local, $3::timestamptz as instant";
  const { rows } = await node.sql.transaction((sql) => sql.pg().query(text, [day, day, day]));
  expect(rows).toEqual([{ date: day, local: day, instant: day }]);
});

test("sql.pg() calls toPostgres(), as pg does", async () => {
  const point = { toPostgres: () => "(1,2)" };
  const { rows } = await node.sql.transaction((sql) => sql.pg().query("select $1::text as text", [point]));
  expect(rows).toEqual([{ text: "(1,2)" }]);
});

const callback = (): void => undefined;

test.each<[string, (client: pg.Client) => unknown]>([
  ["a callback", (client) => client.query("select 1", callback)],
  ["a callback after the values", (client) => client.query("select $1::int", [1], callback)],
  ["a callback in the query", (client) => client.query({ text: "select 1", callback } as pg.QueryConfig)],
  ["a callback of connect", (client) => client.connect(callback)],
  ["a callback of end", (client) => client.end(callback)],
  ["a cursor", (client) => client.query({ submit: callback })],
])("pg-adapter/throws-early: sql.pg() rejects %s", async (_, call) => {
  await node.sql.transaction(async (sql) => {
    expect(() => call(sql.pg<pg.Client>())).toThrow("Cannot use sql.pg()");
    expect((await sql.pg().query("select 1 as n")).rows).toEqual([{ n: 1 }]);
  });
});

/** Runs `work` in a transaction on an empty table. Returns the error's message, or else the committed ids. */
async function outcomeOf(work: (sql: Sql, add: (sql: Sql, id: number) => Promise<unknown>) => Promise<unknown>) {
  await node.sql.exec("create table if not exists ids (id int); delete from ids");
  const add = (sql: Sql, id: number) => sql`insert into ids values (${id})`;
  const failure = await node.sql.transaction((sql) => work(sql, add).then(() => undefined)).catch(String);
  const ids = (await node.sql<{ id: number }>`select id from ids order by id`).map(({ id }) => id);
  if (failure !== undefined) expect(ids).toEqual([]);
  return failure ?? ids;
}

const ignore = (): undefined => undefined;
const fail = (): Promise<never> => Promise.reject(new Error("no"));

test("the outer sql, called inside a savepoint, belongs to that savepoint", async () => {
  const ids = await outcomeOf(async (sql, add) => {
    await sql.transaction(async () => {
      await add(sql, 1);
      await sql.transaction(() => add(sql, 2).then(fail)).catch(ignore);
      await sql.transaction(() => add(sql, 3));
    });
  });
  expect(ids).toEqual([1, 3]);
});

test.each([false, true])("sql-block/no-silent-undo: a concurrent statement, with rollback: %s", async (isUndone) => {
  const outcome = await outcomeOf(async (sql, add) => {
    const [begun, written] = [Promise.withResolvers<void>(), Promise.withResolvers<unknown>()];
    const inner = sql.transaction(async () => {
      begun.resolve();
      await written.promise;
      if (isUndone) await fail();
    });
    await begun.promise;
    written.resolve(add(sql, 1));
    await inner.catch(ignore);
  });
  expect(outcome).toEqual(isUndone ? expect.stringContaining("undone a concurrent statement") : [1]);
});

test("sql-block/whole-savepoints: a savepoint that is not awaited commits or rolls back as a whole", async () => {
  const outcome = await outcomeOf(async (sql, add) => {
    const both = (first: number) => (inner: Sql) => add(inner, first).then(() => add(inner, first + 1));
    const failing = sql.transaction(async (inner) => {
      await add(inner, 1);
      await Promise.all([inner.transaction(both(2)), inner`select 1`.then(fail)]);
    });
    await failing.catch(ignore);
    const ended = await sql.transaction(async (inner) => ({ inner }));
    await expect(add(ended.inner, 4)).rejects.toMatchObject({ code: "25P01" });
    void sql.transaction(both(5));
  });
  expect(outcome).toEqual([5, 6]);
});

test("sql-block/undone-stays-undone: the rest of a failed savepoint's function changes nothing", async () => {
  let rest: Promise<unknown> | undefined;
  const outcome = await outcomeOf(async (sql, add) => {
    const failing = sql.transaction(() => {
      rest = add(sql, 1).then(() => add(sql, 2));
      return Promise.all([rest, fail()]);
    });
    await failing.catch(ignore);
    await rest?.catch(ignore);
    await add(sql, 3);
  });
  expect(outcome).toEqual([3]);
  await expect(rest).rejects.toMatchObject({ code: "25P01" });
});

test.each([false, true])(
  "sql-block/awaits-all: an unawaited function commits whole, in a savepoint: %s",
  async (isInner) => {
    const outcome = await outcomeOf(async (outer, add) => {
      const addAll = async (sql: Sql, first: number): Promise<void> => {
        await add(sql, first);
        await sql.transaction((inner) => add(inner, first + 1));
        await add(sql, first + 2);
      };
      const work = (sql: Sql): Promise<void> =>
        Promise.resolve([1, 4].forEach((id) => void addAll(sql, id).catch(ignore)));
      await (isInner ? outer.transaction(work) : work(outer));
    });
    expect(outcome).toEqual([1, 2, 3, 4, 5, 6]);
  },
);

test("sql-block/awaits-all: the unawaited statements of Kysely commit", async () => {
  const outcome = await outcomeOf(async (sql, add) => {
    const db = new Kysely<{ ids: { id: number } }>({ dialect: new PostgresDialect({ pool: sql.pg() }) });
    await add(sql, 1);
    for (const id of [2, 3]) db.insertInto("ids").values({ id }).execute().catch(ignore);
  });
  expect(outcome).toEqual([1, 2, 3]);
});

test.each(["during", "after"])("pg-adapter/undone-stays-undone: no statement %s Drizzle's rollback", async (when) => {
  let rest: Promise<unknown> | undefined;
  const outcome = await outcomeOf(async (sql, add) => {
    const db = drizzle(sql.pg<pg.Client>());
    const failing: Promise<unknown> = db.transaction((tx) => {
      const first = when === "during" ? tx.execute("select pg_sleep(0.01)") : failing.catch(ignore);
      rest = Promise.resolve(first).then(() => tx.execute("insert into ids values (1)"));
      return Promise.all([rest, fail()]);
    });
    await failing.catch(ignore);
    await rest?.catch(ignore);
    await db.execute("insert into ids values (2)");
    await add(sql, 3);
  });
  expect(outcome).toEqual([2, 3]);
  await expect(rest).rejects.toMatchObject({ cause: { code: "25P01" } });
});

test("pg-adapter/undone-stays-undone: no statement during the rollback of a nested transaction", async () => {
  let rest: Promise<unknown> | undefined;
  const outcome = await outcomeOf((sql) =>
    drizzle(sql.pg<pg.Client>()).transaction(async (outer) => {
      const failing = outer.transaction((tx) => {
        rest = tx.execute("insert into ids values (1)").then(() => tx.execute("insert into ids values (2)"));
        return Promise.all([rest, fail()]);
      });
      await failing.catch(ignore);
      await rest?.catch(ignore);
      await outer.execute("insert into ids values (3)");
    }),
  );
  expect(outcome).toEqual([3]);
  await expect(rest).rejects.toMatchObject({ cause: { code: "25P01" } });
});

test.each(["rollback to a", "rollback"])("sql.pg() runs %s during the rollback of a savepoint", async (text) => {
  const outcome = await outcomeOf(async (sql) => {
    const client = sql.pg();
    for (const one of ["begin", "savepoint a", "insert into ids values (1)", "savepoint b"]) await client.query(one);
    await Promise.all([client.query("rollback to b"), client.query(text)]);
    if (text !== "rollback") await client.query("commit");
  });
  expect(outcome).toEqual([]);
});

test("an unawaited loop that never stops fails its transaction", async () => {
  const forever = async (call: () => Promise<unknown>): Promise<never> => {
    for (;;) await call().then(() => new Promise((resolve) => process.nextTick(resolve)));
  };
  const outcome = await outcomeOf((sql) => Promise.resolve(void forever(() => sql`select 1`).catch(ignore)));
  expect(outcome).toContain("statements keep starting");
  const work = node.db.transaction((tx) => void forever(() => tx.get("key")).catch(ignore));
  await expect(work).rejects.toThrow("calls keep starting");
});

test.each(["commit", "select 1; /* */ END", "rollback"])("%s in a transaction changes nothing", async (script) => {
  const outcome = await outcomeOf((sql, add) => add(sql, 1).then(() => sql.exec(script).catch(ignore)));
  expect(outcome).toContain("the transaction ends with its function");
});

test.each(["rollback to", "ROLLBACK WORK TO", "rollback transaction to savepoint"])(
  "sql.pg() runs %s",
  async (verb) => {
    const outcome = await outcomeOf(async (sql, add) => {
      await add(sql, 1);
      await sql.pg().query("savepoint a");
      await add(sql, 2);
      await sql.pg().query(`${verb} a`);
    });
    expect(outcome).toEqual([1]);
  },
);

test("pg-adapter/one-at-a-time: transactions of a library cannot overlap, or stay open", async () => {
  const outcome = await outcomeOf(async (sql, add) => {
    await sql.pg().query("begin");
    await expect(sql.pg().query("begin")).rejects.toThrow("cannot overlap");
    await add(sql, 1);
  });
  expect(outcome).toContain("add the missing await");
});

test.each(["own", "db", "sql"])("pg-adapter/own-statements: Drizzle rolls back a statement of %s", async (origin) => {
  const outcome = await outcomeOf(async (sql, add) => {
    const db = drizzle(sql.pg<pg.Client>());
    await db.execute("insert into ids values (1)");
    const failing = db.transaction(async (tx) => {
      await (origin === "sql" ? add(sql, 2) : (origin === "db" ? db : tx).execute("insert into ids values (2)"));
      await fail();
    });
    await failing.catch(ignore);
  });
  expect(outcome).toEqual(origin === "own" ? [1] : expect.stringContaining("undone a concurrent statement"));
});

test.each([false, true])("txn-calls/savepoints-alone: a later concurrent put, with rollback: %s", async (isUndone) => {
  const key = ["concurrent", String(isUndone)];
  const work = node.db.transaction(async (tx) => {
    await tx.savepoint(() => tx.get(key).then(() => tx.savepoint(() => tx.put(key, 0)).then(fail))).catch(ignore);
    const [begun, written] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const inner = tx.savepoint(async () => {
      begun.resolve();
      await written.promise;
      if (isUndone) await fail();
    });
    await begun.promise;
    written.resolve(tx.put(key, 1));
    await inner.catch(ignore);
  });
  expect(await work.catch(String)).toEqual(isUndone ? expect.stringContaining("undo a concurrent write") : undefined);
  expect(await node.db.get(key)).toBe(isUndone ? undefined : 1);
});

test("txn-calls/undone-stays-undone: the rest of a failed savepoint's function changes nothing", async () => {
  let rest: Promise<unknown> | undefined;
  await node.db.transaction(async (tx) => {
    const failing = tx.savepoint(() => {
      rest = tx.get("x").then(() => tx.put("undone", 1));
      return Promise.all([rest, fail()]);
    });
    await failing.catch(ignore);
    await rest?.catch(ignore);
    tx.put("kept", 1);
  });
  expect(await node.db.getMany(["undone", "kept"])).toEqual([undefined, 1]);
  await expect(rest).rejects.toThrow("its savepoint was rolled back");
});

test.each([0, 10])(
  "txn-calls/commit-awaits-all: an unawaited function commits whole, %i microtasks late",
  async (delay) => {
    const [debit, credit] = [`debit-${delay}`, `credit-${delay}`];
    await node.db.transaction((tx) => {
      const add = async (key: string): Promise<void> => tx.put(key, (await tx.get(key)) ?? 1);
      const both = async (): Promise<void> => {
        for (let i = 0; i < delay; i++) await Promise.resolve();
        await add(debit);
        await add(credit);
      };
      both().catch(ignore);
    });
    expect(await node.db.getMany([debit, credit])).toEqual([1, 1]);
  },
);

test("a transaction that is open when the node closes fails with CLOSED", async () => {
  const other = await start({ memory: true, listen: false });
  await expect(other.sql.transaction(() => other.close())).rejects.toMatchObject({ code: "CLOSED", retry: "safe" });
});

test("the vectors of the system catalog, which are not written as arrays, are strings", async () => {
  const [index] = await node.sql`select * from pg_index where indrelid = 'counters'::regclass`;
  expect(index).toMatchObject({ indkey: "1", indisprimary: true });
  expect(await node.sql`select '23 25'::oidvector as types, ''::int2vector as none`).toEqual([
    { types: "23 25", none: "" },
  ]);
});

test("a pool is not a transaction for files", async () => {
  for (const tx of [node.sql, new pg.Pool(node.pgConfig())])
    await expect(node.files.write("notes/a", "text", { tx })).rejects.toThrow("not a pool");
});

test("a role that the application chooses does not inherit its permissions on files and sagas", async () => {
  await node.files.createBucket("private");
  await node.files.write("private/a.csv", "a\n1\n");
  await node.sql.exec(`create role app login; select althing.start('secret', '1', 'r');
    create function begin_run() returns text security definer return althing.start('secret', '2', 'r2')`);
  const client = new pg.Client({ ...node.pgConfig(), user: "app" });
  await client.connect();
  onTestFinished(() => client.end());
  for (const text of [
    "select * from read_csv('s3://private/a.csv')",
    "copy (select 1) to 's3://private/b.csv'",
    "select althing.delete_file('private/a.csv')",
    "select althing.signal('r', 'approval', 'true')",
  ])
    await expect(client.query(text), text).rejects.toMatchObject({ code: "42501" });
  expect((await client.query("select id from althing.runs")).rows).toEqual([]);
  await client.query("select begin_run()");
  expect(await node.sql`select count(*) from althing.runs where saga = 'secret'`).toEqual([{ count: 2 }]);
});

test("a connection with the name of a role that was dropped fails, instead of having a superuser", async () => {
  await node.sql.exec("create role gone login; drop role gone");
  await expect(new pg.Client({ ...node.pgConfig(), user: "gone" }).connect()).rejects.toMatchObject({ code: "28000" });
});

test.each([
  ["reborn", "drop role reborn; create role reborn superuser"],
  ["moved", "alter role moved rename to former; create role moved superuser"],
])("an open connection of the role %s does not become the next role of that name", async (user, change) => {
  await node.sql.exec(`create role ${user} login in role pg_read_all_data`);
  const client = new pg.Client({ ...node.pgConfig(), user }).on("error", () => undefined);
  await client.connect();
  onTestFinished(() => client.end());
  const read = (): Promise<unknown> => client.query("select n from counters where id = $1", [1]);
  await node.sql.exec(`alter role ${user} password 'changed' connection limit 5`);
  for (let i = 0; i < 10; i++) await read(); // later ones take the path of direct reads
  await node.sql.exec(change);
  await expect(read()).rejects.toMatchObject({ code: "28000" });
});

test("sql.pg() rejects query_timeout, which it would not apply", async () => {
  const query = { text: "select 1", query_timeout: 200 };
  await expect(node.sql.transaction((sql) => sql.pg<pg.Client>().query(query))).rejects.toThrow("no query_timeout");
});
