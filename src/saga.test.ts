/** Sagas with a real node and real time. Everything else: `src/saga/`. */

import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Pool } from "pg";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { type EmbeddedNode, start } from "./althing.ts";
import { type Client, connect } from "./client.ts";
import { postgresBinDirectory, sharedPostgres } from "./host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "./host/postgres/testing/when-installed.ts";
import { DatabaseJournal } from "./saga/journals/database-journal.ts";
import { type HttpSettings, openEngine, SagaAbort, saga } from "./saga.ts";
import { memoryDatabase } from "./saga-testing.ts";
import { uncaughtErrors } from "./sim/testing/uncaught-errors.ts";

let dir: string;
let node: EmbeddedNode;
let client: Client;

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "althing-saga-"));
  node = await start({ dir });
  client = await connect(node.address);
});

afterAll(async () => {
  await client.close();
  await node.close();
  await rm(dir, { recursive: true, force: true });
});

test("SQL steps return dates and results of pg, and a run under the id of a deleted one does its own work", async () => {
  const pool = new Pool({ connectionString: `postgres://althing@${node.address}/althing` });
  await pool.query(
    "create table loan (title text, at timestamptz default now(), term interval default '3 days', cover bytea)",
  );
  const lend = saga("lend", async (ctx, title: string) => {
    const insert = "insert into loan (title, cover) values ($1, '\\xff00') returning *";
    const { rows, rowCount } = await ctx.tx("lend", pool, (db) => db.query(insert, [title]));
    return { rowCount, rows };
  });
  for (const title of ["Njáls saga", "三国志"]) {
    // It has no record of the earlier run
    await using engine = await openEngine({ db: memoryDatabase() }, { sagas: [lend] });
    const rows = [{ title, at: expect.any(Date), term: { days: 3 }, cover: Buffer.of(255, 0) }];
    expect(await (await engine.start(lend, title, { id: "loan" })).result()).toEqual({ rowCount: 1, rows });
  }
  expect((await pool.query("table loan")).rowCount).toBe(2);
  await pool.end();
});

test("a run that one program starts is executed by another, and both learn its end", async () => {
  const undone: string[] = [];
  const greet = saga("greet", async (ctx, name: string) => {
    const text = await ctx.step("greet", () => `Hello ${name}`, {
      compensate: (_, { output }) => void undone.push(output ?? ""),
    });
    if (name === "nobody") throw new SagaAbort("there is nobody");
    return { text, id: ctx.uuid() };
  });
  await using worker = await openEngine(node, { sagas: [greet] });
  await using starter = await openEngine(client);
  const run = await starter.start(greet, "Ann", { id: "greet-1" });
  const result = await run.result();
  expect(result).toEqual({
    text: "Hello Ann",
    id: expect.stringMatching(/^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-/),
  });
  expect(await worker.run("greet-1").result()).toEqual(result);
  await expect((await worker.start(greet, "nobody")).result()).rejects.toMatchObject({ code: "SAGA_ABORTED" });
  expect(undone).toEqual(["Hello nobody"]);
  expect(await starter.list()).toHaveLength(2);
});

test("an engine with an embedded node looks for a home, and a node that is alone needs none", async () => {
  const nodes = vi.fn(node.keyspace.nodes);
  const embedded = { db: node.db, keyspace: { ...node.keyspace, nodes }, status: () => node.status() };
  const two = saga("two", async (ctx) => (await ctx.step("one", () => 1)) + (await ctx.step("one", () => 1)));
  await using engine = await openEngine(embedded, { sagas: [two] });
  expect(await (await engine.start(two, undefined)).result()).toBe(2);
  expect(nodes).toHaveBeenCalled();
  expect(await node.keyspace.tablets()).toHaveLength(1);
});

test("a journal that rejects writes is warned of once, and the runs continue when it takes them", async () => {
  const refusal = new Error("permission denied for table entry");
  using write = vi.spyOn(DatabaseJournal.prototype, "write");
  write.mockRejectedValueOnce(refusal).mockRejectedValueOnce(refusal);
  using warnings = vi.spyOn(process, "emitWarning").mockReturnValue();
  const one = saga("one", (ctx) => ctx.step("one", () => 1));
  await using engine = await openEngine({ db: memoryDatabase() }, { sagas: [one] });
  expect(await (await engine.start(one, undefined)).result()).toBe(1);
  expect(warnings.mock.calls).toEqual([[expect.stringContaining(refusal.message), "AlthingSaga"]]);
});

whenInstalled(
  postgresBinDirectory !== undefined,
  "a run on PostgreSQL changes the program's own tables once, and undoes it once (PostgreSQL 17)",
  () => {
    test("a run on PostgreSQL changes the program's own tables once, and undoes it once", async () => {
      const { url } = await sharedPostgres();
      const pool = new Pool({ connectionString: url });
      await pool.query("drop table if exists invoice; create table invoice (id serial, item text)");
      const order = saga("order", async (ctx, item: string) => {
        const id = await ctx.tx(
          "invoice",
          pool,
          async (client) => {
            const { rows } = await client.query<{ id: number }>("insert into invoice (item) values ($1) returning id", [
              item,
            ]);
            return rows[0]?.id ?? 0;
          },
          { compensate: (client, { output }) => client.query("delete from invoice where id = $1", [output]) },
        );
        if (item === "nothing") throw new SagaAbort("it is sold out");
        await ctx.signal("paid");
        return id;
      });
      const worker = await openEngine(url, { sagas: [order] });
      const starter = await openEngine(url);
      const run = await starter.start(order, "chair", { id: "order-1" });
      await run.signal("paid");
      expect(await run.result()).toBe(1);
      await expect((await starter.start(order, "nothing")).result()).rejects.toMatchObject({ code: "SAGA_ABORTED" });
      expect((await pool.query("select item from invoice")).rows).toEqual([{ item: "chair" }]);
      await Promise.all([worker.close(), starter.close(), pool.end()]);
    });
  },
);

test("close() succeeds without its journal, so that the rest of a shutdown runs", async () => {
  const own = await start({ memory: true, listen: false });
  const onEvent = vi.fn();
  const engine = await openEngine(own, { sagas: [saga("idle", (ctx) => ctx.sleep(1))], onEvent });
  await own.close();
  await engine.close();
  expect(onEvent).toHaveBeenCalledWith(expect.objectContaining({ type: "journal-failed", operation: "leave" }));
});

test("a listener that throws does not stop the engine", async () => {
  const uncaught = uncaughtErrors();
  const failure = new Error("a bug in the listener");
  const onEvent = (): never => {
    throw failure;
  };
  const echo = saga("echo", (ctx, n: number) => ctx.step("echo", () => n));
  await using engine = await openEngine({ db: memoryDatabase() }, { sagas: [echo], onEvent });
  for (const n of [1, 2]) expect(await (await engine.start(echo, n)).result()).toBe(n);
  expect(uncaught).toContain(failure);
});

test("a SagaAbort from another copy of the package aborts the run", async () => {
  const path = "./saga/failure.ts?copy";
  const other = (await import(path)) as { readonly SagaAbort: typeof SagaAbort };
  class Declined extends SagaAbort {}
  expect(other.SagaAbort).not.toBe(SagaAbort);
  expect([new Declined("") instanceof SagaAbort, new SagaAbort("") instanceof Declined]).toEqual([true, false]);
  const pay = saga("pay", (ctx) => ctx.step("charge", () => Promise.reject(new other.SagaAbort("declined"))));
  await using engine = await openEngine({ db: memoryDatabase() }, { sagas: [pay] });
  const run = await engine.start(pay, undefined);
  await expect(run.result({ timeoutMs: 10_000 })).rejects.toMatchObject({ code: "SAGA_ABORTED" });
});

test("code that a step has scheduled may wait for the run once the step has ended", async () => {
  const ended = Promise.withResolvers<void>();
  let later: Promise<unknown> | undefined;
  const work = saga("work", (ctx) =>
    ctx.step("schedule", () => {
      later = ended.promise.then(() => engine.run("own").result());
      return 7;
    }),
  );
  await using engine: Awaited<ReturnType<typeof openEngine>> = await openEngine(
    { db: memoryDatabase() },
    { sagas: [work] },
  );
  await (await engine.start(work, undefined, { id: "own" })).result();
  ended.resolve();
  expect(await later).toBe(7);
});

test("code that a step has scheduled still cannot use the saga's context after the step has ended", async () => {
  const ended = Promise.withResolvers<void>();
  let late: Promise<unknown> | undefined;
  const work = saga("work", async (ctx) => {
    await ctx.step("schedule", () => void (late = ended.promise.then(() => ctx.uuid()).catch(String)));
    await ctx.step("wait", () => ended.resolve());
  });
  await using engine = await openEngine({ db: memoryDatabase() }, { sagas: [work] });
  await engine.start(work, undefined);
  await ended.promise;
  expect(await late).toContain("Cannot call ctx.uuid() inside a step");
});

/** Calls a local service with the settings for its origin. Returns whether the request was signed. */
async function isSigned(settingsFor: (origin: string) => HttpSettings): Promise<boolean> {
  await using server = createServer((request, response) => response.end(String("signature" in request.headers)));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const call = saga("call", (ctx) => ctx.http("call", `${origin}/charge`));
  await using engine = await openEngine({ db: memoryDatabase() }, { sagas: [call], http: settingsFor(origin) });
  return String(await (await engine.start(call, undefined)).result()) === "true";
}

async function expectInvalidHttp(http: object, text: string): Promise<void> {
  const opened = openEngine({ db: memoryDatabase() }, { http });
  await expect(opened).rejects.toMatchObject({ code: "REQUEST_INVALID", message: expect.stringContaining(text) });
  await expect(opened).rejects.not.toThrow("hunter2");
}

const notOrigins = [
  ...["bank.example", "localhost:4000", "ws://bank.example", "https://bank.example/api", "https://bank.example?a"],
  ...["https://*.example", "https://a.example,b.example", "https://user:hunter2@bank.example", "hunter2", ""],
];

test("http.secrets normalizes its origins", async () => {
  expect(await isSigned((origin) => ({ allowPrivate: true, secrets: { [`${origin}/`]: "s" } }))).toBe(true);
});

test("http.secrets rejects entries that would sign nothing, and shows no secret", async () => {
  const bank = "https://bank.example";
  for (const key of notOrigins)
    await expectInvalidHttp({ secrets: { [bank]: "s", [key]: "hunter2" } }, "key 2 of http.secrets is not an origin");
  for (const secret of [undefined, "", 7, ["hunter2"]])
    await expectInvalidHttp({ secrets: { [bank]: secret } }, `the secret for ${bank} in http.secrets is empty`);
  for (const secrets of ["hunter2", null, ["hunter2"], new Map([[bank, "hunter2"]])])
    await expectInvalidHttp({ secrets }, "http.secrets must be a plain object");
  await expectInvalidHttp({ secrets: { [bank]: "s", [`${bank}:443/`]: "hunter2" } }, `two keys for ${bank}`);
});

test("http.allowPrivate normalizes its origins", async () => {
  expect(await isSigned((origin) => ({ allowPrivate: [`${origin}/`] }))).toBe(false);
});

test("http.allowPrivate rejects everything but a boolean or an array of origins", async () => {
  for (const allowPrivate of ["http://127.0.0.1:4000", "false", null, 1])
    await expectInvalidHttp({ allowPrivate }, "http.allowPrivate must be true, false or an array of origins");
  for (const entry of [...notOrigins, undefined])
    await expectInvalidHttp({ allowPrivate: [entry] }, "http.allowPrivate[0] is not an origin");
});
