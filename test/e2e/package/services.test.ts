/** `kv`, `sql` and `files` behave the same on a node in a thread, on a node in memory, and through `connect()`. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { AlthingError, type EmbeddedNode, type KvEvent, SqlError, start } from "../../../src/althing.ts";
import { Deferred } from "../../../src/base/deferred.ts";
import { type Client, connect } from "../../../src/client.ts";
import { openEngine, SagaAbort, saga } from "../../../src/saga.ts";

const dir = mkdtempSync(join(tmpdir(), "althing-services-"));
afterAll(() => rmSync(dir, { recursive: true }));

const failureOf = (call: Promise<unknown>): Promise<unknown> =>
  call.then(
    () => "no error",
    (error: unknown) => error,
  );

async function take<T>(items: AsyncIterable<T>, count = Number.POSITIVE_INFINITY): Promise<readonly T[]> {
  const taken: T[] = [];
  for await (const item of items) if (taken.push(item) === count) break;
  return taken;
}

describe.each(["thread", "memory", "client"] as const)("%s", (kind) => {
  let node: EmbeddedNode;
  let services: Client;
  beforeAll(async () => {
    node = await start(kind === "thread" ? { dir: join(dir, kind), listen: false } : { memory: true });
    services = kind === "client" ? await connect(["127.0.0.1:1", node.address]) : node; // port 1 has no listener
    await services.sql.exec("create table counters (id int primary key, n int); insert into counters values (1, 0)");
  });
  afterAll(() => node.close());

  test("kv.list() reads several pages at one revision", async () => {
    const { kv } = services;
    const keys = Array.from({ length: 300 }, (_, i) => `list/${1_000 + i}`);
    await Promise.all([...keys, "list", "list0"].map((key) => kv.put(key, "old")));
    const entries = kv.list("list/");
    const first = await entries.next();
    await kv.put("list/1299", "new");
    const all = [first.value, ...(await take(entries))];
    expect(all.map((entry) => [entry?.key, entry?.value])).toEqual(keys.map((key) => [key, "old"]));
    expect(await take(kv.list())).toHaveLength(302);
    expect([await kv.delete("list"), await kv.delete("list"), await kv.get("list")]).toEqual([true, false, undefined]);
  });

  test("kv.watch() reports changes made before the iteration begins, and an expired key", async () => {
    const { kv } = services;
    await kv.put("watch/before", "0");
    const events = await kv.watch("watch/");
    const revision = await kv.put("watch/a", "1", { ttlMs: 1_000 });
    const expected: readonly KvEvent[] = [
      { type: "put", key: "watch/a", value: "1", revision },
      { type: "delete", key: "watch/a", revision: revision + 1 },
    ];
    expect(await take(events, 2)).toEqual(expected);
    expect(await take(await kv.watch("watch/", { fromRevision: revision }), 2)).toEqual(expected);
    await node.coordination.kv.compact({ revision: revision + 1, physical: true });
    const late = take(await kv.watch("watch/", { fromRevision: revision }));
    expect(await failureOf(late)).toMatchObject({ name: "EtcdError", code: "COMPACTED", retry: "never" });
    const abort = new AbortController();
    const aborted = failureOf(take(await kv.watch("watch/", { signal: abort.signal })));
    abort.abort();
    expect(await aborted).toMatchObject({ code: "ABORTED" });
    expect(await failureOf(kv.put("", "1"))).toMatchObject({ name: "EtcdError", code: "EMPTY_KEY" });
    expect(await failureOf(kv.put("a", "1", { ttlMs: 0 }))).toMatchObject({ code: "REQUEST_INVALID" });
  });

  test("sql converts values, with one type for int8", async () => {
    const { sql } = services;
    await sql`create type mood as enum ('happy', 'sad')`;
    const [row] = await sql`select 1::int8 as big, ${[1, 2]}::int8[] as list, '{happy}'::mood[] as moods,
      '{x}' as text, ${{ a: [1] }}::jsonb as json, null::int[] as nothing`;
    expect(row).toEqual({ big: 1, list: [1, 2], moods: ["happy"], text: "{x}", json: { a: [1] }, nothing: null });
    await sql`create domain amount as int`;
    const rare = await sql`select array[1::amount] as amounts, '1 2'::int2vector as vector`;
    expect(rare).toEqual([{ amounts: [1], vector: "1 2" }]);
    const text = "select 1::int8 as small, array[9007199254740993] as large";
    expect((await sql.query(text, [], { int8: "bigint" }))[0]).toEqual({ small: 1n, large: [9007199254740993n] });
    const inTransaction = await sql.with({ int8: "string" }).transaction((tx) => tx.query(text));
    expect(inTransaction[0]).toEqual({ small: "1", large: ["9007199254740993"] });
    expect(await failureOf(sql.query(text))).toMatchObject({ code: "22003" });
  });

  test("sql reports errors with pg's fields, and rolls back a failed script", async () => {
    const { sql } = services;
    const error = await failureOf(sql.exec("insert into counters values (2, 0); insert into counters values (1, 0)"));
    expect([error instanceof SqlError, error instanceof AlthingError]).toEqual([true, true]);
    expect(error).toMatchObject({ code: "23505", retry: "never", table: "counters", constraint: "counters_pkey" });
    expect(await failureOf(sql.exec("begin; insert into counters values (3, 0)"))).toMatchObject({ code: "0A000" });
    expect(await failureOf(sql`copy counters to stdout`)).toMatchObject({ code: "0A000" });
    expect(await failureOf(sql`copy counters from stdin`)).toMatchObject({ code: "57014" });
    expect([...(await sql`select id from counters`)]).toEqual([{ id: 1 }]);
  });

  test("sql.transaction() retries a conflict up to maxAttempts, and nests savepoints", async () => {
    const { sql } = services;
    let attempts = 0;
    const conflicting = (maxAttempts: number): Promise<void> =>
      sql.transaction(
        async (tx) => {
          await tx`select n from counters`;
          if (++attempts <= 4) await sql`update counters set n = n + 1`;
          await tx`update counters set n = n + 10`;
        },
        { isolation: "repeatable read", maxAttempts },
      );
    expect([await failureOf(conflicting(2)), attempts]).toMatchObject([{ code: "40001", retry: "safe" }, 2]);
    await conflicting(3);
    await sql.transaction((tx) =>
      failureOf(
        tx.transaction(async (outer) => {
          await outer`update counters set n = -1`;
          await outer.transaction((inner) => inner`select 1 / 0`);
        }),
      ),
    );
    expect([...(await sql`select n from counters`)]).toEqual([{ n: 14 }]);
  });

  test("timeoutMs and signal cancel a statement or a transaction that waits for a lock", async () => {
    const { sql } = services;
    const [locked, release] = [new Deferred<void>(), new Deferred<void>()];
    const holder = sql.transaction(async (tx) => {
      await tx`update counters set n = 0`;
      locked.resolve();
      await release.promise;
    });
    await locked.promise;
    const blocked = "update counters set n = 99";
    expect(await failureOf(sql.query(blocked, [], { timeoutMs: 100 }))).toMatchObject({ code: "TIMEOUT" });
    expect(await failureOf(sql.exec(blocked, { signal: AbortSignal.timeout(100) }))).toMatchObject({ code: "ABORTED" });
    const waiting = sql.transaction((tx) => tx.query(blocked), { timeoutMs: 100 });
    expect(await failureOf(waiting)).toMatchObject({ code: "TXN_TIMEOUT", retry: "safe" });
    await sql`select pg_sleep(0.5)`; // cancel requests are asynchronous
    release.resolve();
    await holder;
    expect([...(await sql`select n from counters for update`)]).toEqual([{ n: 0 }]);
  });

  test("files and kv take timeoutMs and signal", async () => {
    const { files, kv } = services;
    await files.createBucket("notes", { timeoutMs: 60_000 });
    expect(await failureOf(files.createBucket("notes"))).toMatchObject({ code: "ALREADY_EXISTS" });
    await files.write("notes/a", "text", { timeoutMs: 60_000 });
    expect(await new Response(files.stream("notes/a", { timeoutMs: 60_000 })).text()).toBe("text");
    const stalled = new ReadableStream<Uint8Array>();
    expect(await failureOf(files.write("notes/b", stalled, { timeoutMs: 20 }))).toMatchObject({ code: "TIMEOUT" });
    expect(await failureOf(kv.put("never", "1", { signal: AbortSignal.abort() }))).toMatchObject({ code: "ABORTED" });
    expect([await files.exists("notes/b"), await kv.get("never", { timeoutMs: 60_000 })]).toEqual([false, undefined]);
  });

  test("ctx.tx() runs a step and its compensation on sql", async () => {
    const { sql } = services;
    await sql`create table ledger (id serial primary key, amount int)`;
    const order = saga("order", async (ctx) => {
      await ctx.tx("charge", sql, async (tx) => (await tx`insert into ledger (amount) values (${5})`).count, {
        compensate: (tx, { output }) => tx`insert into ledger (amount) values (${-5 * output})`,
      });
      throw new SagaAbort("out of stock");
    });
    await using engine = await openEngine(services, { sagas: [order] });
    expect(await failureOf((await engine.start(order, null)).result())).toMatchObject({ code: "SAGA_ABORTED" });
    expect([...(await sql`select amount from ledger order by id`)]).toEqual([{ amount: 5 }, { amount: -5 }]);
  });

  test("every service fails with CLOSED after close(), and so does an open watch", async () => {
    const { kv, db, sql, files } = services;
    const watching = failureOf(take(await kv.watch("quiet/")));
    await services.close();
    const calls = [
      kv.put("a", "1"),
      kv.get("a"),
      db.put("a", 1),
      db.transaction((tx) => tx.get("a")),
      sql`select 1`,
      sql.transaction((tx) => tx`select 1`),
      files.text("notes/a"),
      files.buckets(),
    ];
    const errors = await Promise.all([watching, ...calls.map(failureOf)]);
    expect(errors).toMatchObject(errors.map(() => ({ code: "CLOSED" })));
    expect(errors.every((error) => error instanceof AlthingError)).toBe(true);
  });
});

test("a client's sql and kv.watch() continue on a restarted node", async () => {
  const first = await start({ dir: join(dir, "restart") });
  await using client = await connect(first.address);
  await client.sql`create table notes (id int primary key)`;
  const events = await client.kv.watch("");
  await client.kv.put("a", "1");
  expect((await events.next()).value).toMatchObject({ key: "a" });
  await first.close();
  expect(await failureOf(client.sql`select 1`)).toMatchObject({ code: expect.stringMatching(/UNREACHABLE|57P01/) });
  await using second = await start({ dir: join(dir, "restart"), listen: first.address });
  await second.kv.put("b", "2");
  expect(await take(events, 1)).toMatchObject([{ key: "b" }]);
  expect((await client.sql`insert into notes values (1)`).count).toBe(1);
});
