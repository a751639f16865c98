/** The functions and views of the schema `althing`, on a complete node with a real PostgreSQL client. */
// @slow
import { randomBytes } from "node:crypto";
import type pg from "pg";
import * as v from "valibot";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { connect } from "../client.ts";
import { internalDatabase } from "../database/database.ts";
import { encodeKey } from "../database/database-key.ts";
import { encodeCall } from "../database/remote/call-wire.ts";
import { DatabaseJournal } from "../saga/journals/database-journal.ts";
import { type EngineOptions, openEngine, SagaAbort, type SagaEngine, saga } from "../saga.ts";
import { SecuredNode } from "./testing/secured-node.ts";

const echo = saga("echo", async (ctx, input: unknown) => await ctx.step("répète", () => input));
const waits = saga("waits", async (ctx) => [await ctx.signal("go"), await ctx.signal("go")]);
const fails = saga("fails", async (ctx) => {
  await ctx.step("first", () => 1, { compensate: () => undefined });
  throw new SagaAbort("it is full");
});
let defaults = 0;
const schema = v.object({
  count: v.number("count must be a number"),
  serial: v.optional(v.number(), () => ++defaults),
});
const typed = saga("typed", { input: schema }, async (ctx, input) => ({ ...input, go: await ctx.signal("go") }));
const versions = [3, 7].map((version) => saga("versions", { version }, () => Promise.resolve(version)));

let node: SecuredNode;
let client: Awaited<ReturnType<typeof connect>>;
let engine: SagaEngine;
let db: pg.Client;

beforeAll(async () => {
  node = await SecuredNode.open();
  await node.addUser("boss", "admin");
  db = await node.connectSql("boss");
  client = await connect(node.endpoint, { token: node.root.token });
  engine = await openEngine(client, { sagas: [echo, waits, fails, typed, ...versions], onEvent: () => undefined });
});
afterAll(async () => {
  await engine.close();
  await client.close();
  await node.close();
});

async function engineWith(options: EngineOptions): Promise<SagaEngine> {
  const opened = await openEngine(client, { onEvent: () => undefined, ...options });
  onTestFinished(() => opened.close());
  return opened;
}

const rowsOf = async (text: string, values: unknown[] = [], on = db): Promise<unknown[][]> =>
  (await on.query({ text, values, rowMode: "array" })).rows;
const valueOf = async (text: string, values: unknown[] = [], on = db): Promise<unknown> =>
  (await rowsOf(text, values, on))[0]?.[0];
const idsLike = async (pattern: string, on = db): Promise<unknown[]> =>
  (await rowsOf("select id from althing.runs where id like $1 order by id", [pattern], on)).flat();
const untilStatus = (id: string, status: string): Promise<void> =>
  expect.poll(() => valueOf("select status from althing.runs where id = $1", [id])).toBe(status);

describe("althing.start", () => {
  test("sql-sagas/with-commit: starts a run only at the commit, and not from a savepoint that was rolled back", async () => {
    await db.query("begin; select althing.start('echo', '1', 'a-lost'); rollback");
    await db.query(`begin; select althing.start('echo', '"größe"', 'a-kept'); savepoint s;
      select althing.start('echo', '2', 'a-again'), althing.start('echo', '2', 'a-undone'); rollback to s;
      select althing.start('echo', '3', 'a-again')`);
    await db.query(`do $$ begin perform althing.start('echo', id => 'a-raised'); perform 1 / 0;
      exception when division_by_zero then perform althing.start('echo', id => 'a-handled'); end $$`);
    expect(await engine.list()).toEqual([]);
    await db.query("commit");
    expect(await idsLike("a-%")).toEqual(["a-again", "a-handled", "a-kept"]);
    const results = await Promise.all(["a-kept", "a-again", "a-handled"].map((id) => engine.run(id).result()));
    expect(results).toEqual(["größe", 3, undefined]);
  });

  test("a trigger starts one run for each row, also beyond one batch, and none if the statement fails", async () => {
    await db.query(`create table orders (id int primary key check (id < 1000));
      create function started() returns trigger language plpgsql as $$ begin
        perform althing.start('nobody', row_to_json(new), 'b-' || new.id, namespace => 'bulk'); return new; end $$;
      create trigger started before insert on orders for each row execute function started()`);
    await expect(db.query("insert into orders values (999), (1000)")).rejects.toMatchObject({ code: "23514" });
    await db.query("insert into orders select generate_series(1, 250)");
    const joined = `select count(*)::int from orders o join althing.runs r on r.id = 'b-' || o.id
      where (r.input->>'id')::int = o.id`;
    expect(await valueOf(joined)).toBe(250);
    expect(await valueOf("select count(*)::int from althing.runs where namespace = 'bulk'")).toBe(250);
  });

  test("a BEFORE trigger of a large UPDATE starts one run for a row that has changed meanwhile", async () => {
    await db.query(`create table many (id int primary key, n int, run text);
      insert into many select generate_series(1, 3000), 0;
      create function assigned() returns trigger language plpgsql as $$ begin
        new.run := althing.start('nobody', namespace => 'once'); return new; end $$;
      create trigger assigned before update of run on many for each row when (new.id = 2999)
        execute function assigned()`);
    const other = await node.connectSql("boss");
    await other.query("begin; update many set n = 1 where id = 2999");
    const updated = db.query("update many set run = ''");
    const waiting = "select count(*)::int from pg_stat_activity where wait_event_type = 'Lock'";
    await expect.poll(() => valueOf(waiting, [], other), { timeout: 20_000 }).toBe(1);
    await other.query("commit");
    await updated;
    expect(await valueOf("select count(*)::int from althing.runs where namespace = 'once'")).toBe(1);
  });

  test("sql-sagas/retry-discards: a statement that restarts at READ COMMITTED starts its run once", async () => {
    await db.query(
      "create table hot (id int primary key, run text); insert into hot values (1); create sequence tries",
    );
    const other = await node.connectSql("boss");
    await other.query("begin; update hot set run = 'other'");
    await db.query("begin");
    const update = db.query(`with started as materialized (select althing.start('echo', id => 'c-' || nextval('tries')))
      update hot set run = start from started where start is not null`);
    await expect.poll(() => valueOf("select is_called from tries", [], other)).toBe(true);
    await other.query("commit");
    await update;
    await db.query("commit");
    expect(await idsLike("c-%")).toEqual(["c-2"]);
    expect(await valueOf("select run from hot")).toBe("c-2");
  });

  test("sql-sagas/reserved-id: a second start with the id waits for the first, and must have its input", async () => {
    const other = await node.connectSql("boss");
    await db.query(`begin; select althing.start('echo', '{"a": 1, "b": 2}', 'd')`);
    const second = other.query(`select althing.start('echo', '{"a": 2}', 'd')`).catch((error: unknown) => error);
    const waiting =
      "select count(*)::int from pg_stat_activity where state = 'active' and query like '%{\"a\": 2}'', %'";
    const watcher = await node.connectSql("boss");
    await expect.poll(() => valueOf(waiting, [], watcher)).toBeGreaterThan(0);
    await db.query("commit");
    expect(await second).toMatchObject({ code: "23505", message: expect.stringContaining("with another input") });
    expect(await valueOf(`select althing.start('echo', '{"b": 2, "a": 1}'::json, 'd')`)).toBe("d");
    await expect(db.query("select althing.start('waits', id => 'd')")).rejects.toThrow("of another saga");
    expect(await engine.run("d").result()).toEqual({ a: 1, b: 2 });
  });

  test.each(["read committed", "repeatable read", "serializable"])(
    "saga-start/own-rows: open transactions at %s do not wait for each other",
    async (level) => {
      const sessions = await Promise.all([1, 2, 3].map(() => node.connectSql("boss")));
      const ids: unknown[] = [];
      for (const [i, session] of sessions.entries()) {
        await session.query(`begin isolation level ${level}`);
        ids.push(await valueOf("select althing.start('echo', $1, queue => 'nobody')", [String(i)], session));
      }
      for (const session of sessions.toReversed()) await session.query("commit");
      for (const id of ids) expect((await engine.run(String(id)).status()).status).toBe("queued");
    },
  );

  test("the options reach the run, and a worker of the namespace executes it", async () => {
    const options = "queue => 'q', priority => -3, key => 'clé', delay => '1 hour', namespace => 'shop', version => 2";
    await db.query(`select althing.start('echo', null, 'e-later', ${options})`);
    const shown = `select namespace, status, queue, priority, key, version, started_by,
      round(extract(epoch from start_at - created_at))::int from althing.runs where id = 'e-later'`;
    expect(await rowsOf(shown)).toEqual([["shop", "queued", "q", -3, "clé", 2, "boss", 3_600]]);
    await db.query("select althing.start('echo', '5', 'e-now', queue => 'q', namespace => 'shop')");
    const shop = await engineWith({ namespace: "shop", sagas: [echo], queues: { q: {} } });
    expect(await shop.run("e-now").result()).toBe(5);
  });

  test("runs of one key execute in commit order, and their transactions do not conflict", async () => {
    const other = await node.connectSql("boss");
    const start = "select althing.start('keyed', to_jsonb(n), 'key-' || n, key => 'clé', namespace => 'keys')";
    await other.query(`begin isolation level repeatable read; ${start} from generate_series(4, 5) n`);
    await db.query(`${start} from generate_series(1, 3) n`);
    await other.query("commit");
    const order: number[] = [];
    const keyed = saga("keyed", (ctx, n: number) => ctx.step("note", () => order.push(n)));
    await (await engineWith({ namespace: "keys", sagas: [keyed] })).run("key-5").result();
    expect(order).toEqual([1, 2, 3, 4, 5]);
  });

  test("a run without a version gets the highest one of its worker", async () => {
    await db.query(
      "select althing.start('versions', id => 'f-new'), althing.start('versions', id => 'f-old', version => 3)",
    );
    expect([await engine.run("f-new").result(), await engine.run("f-old").result()]).toEqual([7, 3]);
    expect(await valueOf("select version from althing.runs where id = 'f-new'")).toBe(7);
  });

  test("an unknown saga parks its run, which starts when a worker has the saga", async () => {
    await db.query("select althing.start('late', '1', 'g')");
    const [[status, note] = []] = await rowsOf("select status, note from althing.runs where id = 'g'");
    expect([status, note]).toEqual(["parked", expect.stringContaining("no process has registered late, only echo")]);
    await engineWith({ sagas: [saga("late", { version: 4 }, () => Promise.resolve("done"))] });
    expect(await engine.run("g").result()).toBe("done");
  });

  test("saga-input/checked-first: an invalid input parks its run, which can be cancelled", async () => {
    await db.query(`select althing.start('typed', '{"count": "x"}', 'h-bad')`);
    await untilStatus("h-bad", "parked");
    expect((await engine.run("h-bad").status()).note).toContain("count must be a number");
    expect(await valueOf("select althing.cancel('h-bad')")).toBe(true);
    await untilStatus("h-bad", "aborted");
  });

  test("a replay receives the recorded output of the schema", async () => {
    await db.query(`select althing.start('typed', '{"count": 1}', 'h-good')`);
    await expect.poll(() => valueOf("select path from althing.steps where run = 'h-good'")).toBe("go");
    const serial = defaults;
    const run = engine.run("h-good");
    await run.pause();
    await untilStatus("h-good", "paused");
    await run.resume();
    await run.signal("go", 2);
    expect(await run.result()).toEqual({ count: 1, serial, go: 2 });
  });

  test("a compensation receives the same input as the saga function", async () => {
    const inputs: unknown[] = [];
    const undone = saga("undone", { input: schema }, async (ctx, input) => {
      await ctx.step("first", () => void inputs.push(input), { compensate: (_, undo) => inputs.push(undo.input) });
      throw new SagaAbort("it is full");
    });
    await engineWith({ sagas: [undone] });
    await db.query(`select althing.start('undone', '{"count": 1}', 'h-undone')`);
    await untilStatus("h-undone", "aborted");
    expect(inputs).toEqual([1, 2].map(() => ({ count: 1, serial: defaults })));
  });

  test("long inputs, and those with the property $type, arrive unchanged", async () => {
    const input = { $type: "mine", text: "é😀".repeat(150_000) };
    for (const _ of [1, 2]) await db.query("select althing.start('echo', $1, 'i')", [input]);
    expect(await engine.run("i").result()).toEqual(input);
    expect(await rowsOf("select input, result from althing.runs where id = 'i'")).toEqual([[input, input]]);
  });

  test("an integer beyond 2^53 arrives as a bigint, as it does from HTTP", async () => {
    const json = '{"id":9007199254740993}';
    await db.query(`select althing.start('waits', id => 'big'), althing.signal('big', 'go', '${json}')`);
    const post = (path: string, body: string) => node.fetch(node.root, path, { method: "POST", body });
    await post("saga-runs/big/signal", `{"name":"go","data":${json}}`);
    await post("saga-runs", `{"saga":"echo","id":"big-http","input":${json}}`);
    await db.query(`select althing.start('echo', '${json}', 'big-sql')`);
    const results = await Promise.all(["big", "big-http", "big-sql"].map((id) => engine.run(id).result()));
    expect(results.flat()).toEqual(Array.from({ length: 4 }, () => ({ id: 9007199254740993n })));
  });

  test("sql-copy/no-side-effects: a copy of a database changes no sagas or files until that is allowed", async () => {
    for (const text of ["create database seed", "create database preview template seed"]) await db.query(text);
    const copy = await node.connectSql("boss", "preview");
    for (const call of [
      "start('echo')",
      "signal('r', 'go')",
      "cancel('r')",
      "delete_file('a/b')",
      "put_file('a/b', '')",
    ])
      await expect(copy.query(`select althing.${call}`), call).rejects.toMatchObject({ code: "55000" });
    await expect(copy.query("copy (select 1) to 's3://a/b'")).rejects.toMatchObject({ code: "55000" });
    await copy.query("alter database preview reset althing.side_effects");
    await (await node.connectSql("boss", "preview")).query("select althing.start('echo', '1', 'from-copy')");
    expect(await engine.run("from-copy").result()).toBe(1);
  });

  test("saga-retention/two-clocks: a worker with only the permission work reads the cluster's clock", async () => {
    const { token } = await node.addUser("brief", "work saga:brief/*");
    await using own = await connect(node.endpoint, { token });
    const journal = new DatabaseJournal(internalDatabase(own.db), undefined, "brief");
    const beforeMs = Date.now();
    const nowMs = await journal.now();
    expect([nowMs > beforeMs - 1_000, nowMs < Date.now() + 1_000]).toEqual([true, true]);
  });

  test.each([
    ["select althing.start(null)", "22004"],
    ["select althing.start('a/b')", "22023"],
    ["select althing.start('echo', id => repeat('x', 129))", "22023"],
    ["select althing.start('echo', priority => 1)", "22023"],
    ["select althing.start('echo', delay => '-1 day')", "22023"],
    ["select althing.start('echo', start_at => 'infinity')", "22023"],
    ["select althing.start('echo', namespace => 'a b')", "22023"],
    ["select althing.start('echo', version => 0)", "22023"],
    ["select althing.start('echo', to_jsonb(repeat('x', 2000000)))", "54000"],
    ["select althing.start('echo', jsonb_build_object(repeat('x', 16001), 1))", "54000"],
    ["select althing.start('echo', qeue => 'q')", "42883"],
    ["select althing.start('echo', 1)", "42883"],
    ["select althing.start('echo', saga => 'echo')", "42883"],
    ["select start('echo')", "42883"],
    ["select * from runs", "42P01"],
    ["select althing.check_transaction('main')", "25P01"],
    ["set transaction read only; select althing.start('echo')", "25006"],
  ])("%s fails with %s", async (text, code) => {
    await expect(db.query(text)).rejects.toMatchObject({ code });
  });

  test("a stored expression keeps the schema of the function", async () => {
    await db.query("create table jobs (run text default althing.start('echo', queue => 'nobody'))");
    const printed = "select column_default from information_schema.columns where table_name = 'jobs'";
    expect(await valueOf(printed)).toBe("althing.start('echo'::text, queue => 'nobody'::text)");
    const id = await valueOf("insert into jobs default values returning run");
    const added = db.query("alter table jobs add column other text default althing.start('echo')");
    await expect(added).rejects.toMatchObject({ code: expect.stringMatching(/^(?:0A000|42501)$/) });
    await db.query("create view queued as select id from althing.runs where status = 'queued'");
    expect(await valueOf("select id from queued where id = $1", [id])).toBe(id);
  });
});

test("connect() with a token that the cluster has not issued fails with the node's error", async () => {
  await expect(connect(node.endpoint, { token: "unknown" })).rejects.toMatchObject({ code: "UNAUTHENTICATED" });
});

test("a worker on a client wakes runs that have left memory when a child ends or a lock is free", async () => {
  const parent = saga("parent", (ctx) => ctx.lock("x").then(() => ctx.child("child", waits, undefined)));
  const next = saga("next", (ctx) => ctx.lock("x"));
  const evicting = await engineWith({ namespace: "wakes", sagas: [parent, next, waits], evictAfterMs: 1 });
  const untilEvicted = (id: string): Promise<void> =>
    expect.poll(async () => (await evicting.list()).find((run) => run.id === id)?.wakeMs).toBeDefined();
  const first = await evicting.start(parent, undefined, { id: "first" });
  await untilEvicted("first/child");
  const second = await evicting.start(next, undefined, { id: "second" });
  await Promise.all(["first", "second"].map(untilEvicted));
  for (const data of [1, 2]) await evicting.run("first/child").signal("go", data);
  expect(await Promise.all([first.result(), second.result()])).toEqual([[1, 2], undefined]);
});

describe("althing.signal and althing.cancel", () => {
  test("signals arrive in call order, also for a run of the same transaction, and not after a rollback", async () => {
    await db.query("begin; select althing.start('waits', id => 'j'), althing.signal('j', 'go', '1'); commit");
    await db.query("begin; select althing.signal('j', 'go', '0'); rollback");
    await db.query("select althing.signal('j', 'go', to_jsonb(n)) from generate_series(2, 9) n");
    expect(await engine.run("j").result()).toEqual([1, 2]);
  });

  test("sql-sagas/short-locks: a run ends while a transaction with a signal for it is open", async () => {
    const run = await engine.start(waits, undefined);
    await db.query("begin isolation level repeatable read");
    expect(await valueOf("select althing.signal($1, 'go')", [run.id])).toBe(true);
    for (const data of [1, 2]) await run.signal("go", data);
    expect(await run.result()).toEqual([1, 2]);
    expect((await db.query("commit")).command).toBe("COMMIT");
  });

  test("a signal wakes a run that has left memory", async () => {
    const evicting = await engineWith({ namespace: "evicts", sagas: [waits], evictAfterMs: 1 });
    const run = await evicting.start(waits, undefined);
    await expect.poll(async () => (await run.status()).owner).toBe("");
    await db.query("select althing.signal($1, 'go', to_jsonb(n), namespace => 'evicts') from generate_series(1, 2) n", [
      run.id,
    ]);
    expect(await run.result()).toEqual([1, 2]);
  });

  test("they warn and return false if the run has ended or does not exist", async () => {
    const run = await engine.start(echo, 1);
    await run.result();
    const warnings: unknown[] = [];
    const session = (await node.connectSql("boss")).on("notice", ({ message }) => warnings.push(message));
    const both = "select althing.signal($1, 'go'), althing.cancel('none')";
    expect(await rowsOf(both, [run.id], session)).toEqual([[false, false]]);
    expect(warnings).toEqual([expect.stringContaining(run.id), expect.stringContaining("none")]);
  });

  test("cancel aborts a waiting run, and a queued one", async () => {
    const run = await engine.start(waits, undefined);
    await db.query("select althing.start('waits', id => 'k', queue => 'nobody')");
    await db.query("select althing.cancel($1, 'no stock'), althing.cancel('k')", [run.id]);
    await expect(run.result()).rejects.toThrow("no stock");
    await untilStatus("k", "aborted");
  });

  test("cancel ends a run of an unknown saga with its commit, also one of the same transaction", async () => {
    await db.query("select althing.start('wiats', id => 'typo-' || n, key => 'k') from generate_series(1, 2) n");
    await db.query("begin; select althing.start('wiats', id => 'typo-3', key => 'k')");
    await db.query("select althing.cancel('typo-' || n / 2, 'a typo') from generate_series(2, 7) n; commit");
    for (const id of ["typo-1", "typo-2", "typo-3"])
      expect(await engine.run(id).status()).toMatchObject({ status: "aborted", note: "a typo" });
  });
});

describe("the views", () => {
  test("show the outcome and the steps of a run, and look it up by its id", async () => {
    await (await engine.start(fails, undefined, { id: "l" })).result().catch(() => undefined);
    const run = "select saga, status, result, error->>'message', attributes from althing.runs where id = 'l'";
    expect(await rowsOf(run)).toEqual([["fails", "aborted", null, "it is full", {}]]);
    const steps =
      "select position, path, state, compensation, ended_at >= started_at from althing.steps where run = 'l'";
    expect(await rowsOf(steps)).toEqual([[1, "first", "done", "done", true]]);
    expect((await rowsOf(`explain ${run}`)).join()).toContain("Lookup Cond");
    expect(await rowsOf("select from althing.runs where id = repeat('x', 5000) or namespace = 'a b'")).toEqual([]);
  });

  test("show values that jsonb lacks as plain JSON", async () => {
    await engine.start(echo, { at: new Date(0), big: 2n, odd: "\0\ud800\\u0000" }, { id: "m" });
    const plain = { at: "1970-01-01T00:00:00.000Z", big: "2", odd: "\ufffd\ufffd\\u0000" };
    expect(await valueOf("select input from althing.runs where id = 'm'")).toEqual(plain);
  });

  test.each([[{}], ["never"], [null], [-1]])(
    "show null for %j where a worker should have written a time",
    async (odd) => {
      const put = (key: readonly (string | number)[], text: string) => ({
        key: encodeKey("put", ["althing saga odd", ...key], 100),
        value: Buffer.from(text),
      });
      const question = typeof odd === "string" ? 7 : odd;
      const writes = [
        put(["run", "odd"], JSON.stringify({ saga: "odd", version: 1, seed: "1", createdMs: 0 })),
        put(["history", "odd", "entry", 0], `${JSON.stringify({ type: "signal", path: "go", question, atMs: odd })}\n`),
      ];
      const call = { handle: randomBytes(16), number: 1, isRetry: false, options: { level: "serializable" } } as const;
      const body = Buffer.from(encodeCall({ ...call, action: { type: "commit", writes } }));
      expect((await node.fetch(node.root, "calls", { method: "POST", body })).status).toBe(200);
      const steps = await rowsOf("select path, reason, started_at from althing.steps where namespace = 'odd'");
      expect(steps).toEqual([["go", null, null]]);
    },
  );

  test("saga-views/one-snapshot: a transaction does not see a later run", async () => {
    await db.query("begin isolation level repeatable read");
    expect(await idsLike("n")).toEqual([]);
    await engine.start(echo, 1, { id: "n" });
    expect(await idsLike("n")).toEqual([]);
    await db.query("commit");
    expect(await idsLike("n")).toEqual(["n"]);
  });
});

describe("permissions", () => {
  const DENIED = { code: "42501" };

  test("a role cannot replace the functions by creating their schema", async () => {
    await db.query("begin; create role squatter; grant create on database althing to squatter");
    onTestFinished(async () => {
      await db.query("rollback");
    });
    await db.query("set local role squatter; create schema mine; savepoint s");
    for (const text of ["create schema althing", "alter schema mine rename to althing"]) {
      await expect(db.query(text)).rejects.toMatchObject(DENIED);
      await db.query("rollback to s");
    }
    await db.query("reset role; create schema althing");
  });

  test("each function and view needs its permission on the saga", async () => {
    await node.addUser("anna", "connect,read,write database:althing", "start,read saga:echo");
    const anna = await node.connectSql("anna");
    await db.query("select althing.start('waits', id => 'p-waits')");
    await anna.query("select althing.start('echo', id => 'p-own')");
    for (const call of [
      "start('waits')",
      "start('echo', queue => 'q')",
      "start('echo', namespace => 'shop')",
      "signal('p-waits', 'go')",
      "cancel('p-own')",
      "begin_step('default', 'w', 'p-own', 'step', 1000)",
    ])
      await expect(anna.query(`select althing.${call}`), call).rejects.toMatchObject(DENIED);
    await engine.run("p-own").result();
    expect(await idsLike("p-%", anna)).toEqual(["p-own"]);
    expect(await rowsOf("select run from althing.steps where run like 'p-%'", [], anna)).toEqual([["p-own"]]);
  });

  test("sql-sagas/permitted-at-commit: a revocation stops the calls of an open transaction", async () => {
    const grants = ["start,signal saga:waits", "work saga:revoked/*"];
    const cleo = await node.addUser("cleo", "connect,read,write database:althing", ...grants);
    await db.query("select althing.start('waits', id => 'r-waits')");
    const sessions = new Map<string, pg.Client>();
    for (const call of [
      "start('waits', id => 'r-late')",
      "signal('r-waits', 'go')",
      "cancel('r-waits')",
      "begin_step('revoked', 'w', 'r-step', 'step', 600000)",
    ]) {
      const session = await node.connectSql(cleo);
      await session.query(`begin; select althing.${call}`);
      sessions.set(call, session);
    }
    await node.revoke(cleo, ...grants);
    for (const [call, session] of sessions) await expect(session.query("commit"), call).rejects.toMatchObject(DENIED);
    expect(await idsLike("r-%")).toEqual(["r-waits"]);
  });

  test("sql-sagas/both-users: SECURITY DEFINER lends neither the caller's permissions nor the owner's", async () => {
    await node.addUser("ben", "connect,read,write,ddl database:althing");
    const ben = await node.connectSql("ben");
    const body = "() returns text language sql security definer as $$ select althing.start('echo') $$";
    await ben.query(`create function of_ben${body}`);
    await db.query(`create function of_boss${body}`);
    await expect(db.query("select of_ben()")).rejects.toMatchObject(DENIED);
    await expect(ben.query("select of_boss()")).rejects.toMatchObject(DENIED);
    await db.query("select of_boss()");
  });
});
