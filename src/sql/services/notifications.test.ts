/** LISTEN and NOTIFY between sessions of two nodes. */
import { assert, describe, expect, test, vi } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { databaseRange } from "../catalog/catalog-store.ts";
import { MemoryServer, type TestSession } from "../session/testing/memory-server.ts";
import { SqlError } from "../sql-error.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import { Notifications } from "./notifications.ts";

async function setUp() {
  const server = new MemoryServer();
  const far = server.newServer(2);
  const [a, b] = [await server.connect(), await server.connect(far)];
  /** The notifications that a session receives until none is left. */
  const heard = async ({ received: { notifications } }: TestSession): Promise<readonly string[]> => {
    await server.cluster.pass(1_000);
    return notifications.splice(0).map(({ channel, payload }) => `${channel} ${payload}`);
  };
  return { server, far, a, b, received: heard };
}

/** The number of rows in the queues of all databases, including their heads. */
async function storedRows(server: MemoryServer): Promise<number> {
  const transaction = new SqlTransaction(server.cluster.gateway, { level: "read-committed", lockTimeoutMs: 0 });
  const pages = await server.cluster.collect(transaction.statement().scan(databaseRange(0xffff_fffe)));
  transaction.rollBack();
  return pages.flat().length;
}

const notifyMany = (count: number): string =>
  `select count(pg_notify('news', g::text)) from generate_series(1, ${count}) g`;

describe("NOTIFY", () => {
  test("a notification that was rolled back can be sent again, and a retained one is sent once", async () => {
    const { a, b, received: heard } = await setUp();
    await b.run("listen n");
    await a.run(`begin; notify n, 'á'; savepoint s; notify n, 'b'; notify n, 'c'; rollback to s;
      notify n, 'c'; notify n, 'á'; savepoint t; notify n, 'd'; rollback to t; commit`);
    expect(await heard(b)).toEqual(["n á", "n c"]);
  });

  test("reaches sessions of other nodes when its transaction has committed, and in the order of commits (notify/commit-order)", async () => {
    const { a, b, received: heard } = await setUp();
    await a.run("notify news, 'too early'");
    await b.run("listen news");
    await b.run("listen other");
    await a.run("begin");
    await a.run("notify news, '1'");
    await a.run("notify other, '2'");
    await a.run("notify news, '1'");
    await a.run("notify nobody, '3'");
    expect(await heard(b)).toEqual([]);
    await b.run("notify news, 'first'");
    // Its own, with the response
    expect(b.received.notifications).toMatchObject([{ payload: "first", processId: b.session.processId }]);
    await a.run("commit");
    await a.run("begin; notify news, 'never'; rollback");
    await a.run("begin; savepoint s; notify news, 'never'; rollback to s; notify news, 'last'; commit");
    expect(await heard(b)).toEqual(["news first", "news 1", "other 2", "news last"]);
    expect(await heard(a)).toEqual([]);
    await b.run("unlisten news");
    await a.run("notify news, 'x'");
    expect(await heard(b)).toEqual([]);
  });

  test.each(["repeatable read", "serializable"])("never fails because others notify too, at %s", async (level) => {
    const { a, b, received: heard } = await setUp();
    await a.run("create table t (n int)");
    await a.run("listen news");
    await b.run(`begin isolation level ${level}`);
    await b.run("notify news, 'b'");
    await b.run("select count(*) from t"); // from here on its snapshot is old
    for (const name of ["1", "2"]) await a.run(`notify news, '${name}'`);
    expect(await b.run("commit")).toEqual(["COMMIT"]);
    expect(await heard(a)).toEqual(["news 1", "news 2", "news b"]);
  });

  test("is delivered even if its node has died, and by a node that could not read for a while (notify/no-loss)", async () => {
    const { server, a, b, received: heard } = await setUp();
    await b.run("listen news");
    server.cluster.link.onSend = (request) => (request.type === "read" || request.type === "scan" ? "lost" : undefined);
    const sent = a.start("notify news, 'survives'");
    await server.cluster.pass(500);
    server.cluster.link.onSend = () => undefined;
    await server.until(sent);
    await server.until(server.server.close());
    await server.cluster.pass(15_000); // the lost reads time out and are retried
    expect(await heard(b)).toEqual(["news survives"]);
  });

  test("notify/no-silence: a node that cannot read for minutes terminates only its listening sessions", async () => {
    const { server, a, b } = await setUp();
    await b.run("listen news");
    server.cluster.link.onSend = () => "lost";
    await server.cluster.pass(5 * 60_000);
    server.cluster.link.onSend = () => undefined;
    expect(await b.rows("select 1")).toMatch(/^57P01 .* this node cannot read notifications/);
    expect(await a.rows("select 1")).toHaveLength(1);
  });

  test("removes old rows, and reports what a node has missed", async () => {
    const { server, a, b, received: heard } = await setUp();
    await b.run("listen news");
    await a.run("notify news, '1'");
    expect(await heard(b)).toEqual(["news 1"]);
    for (let i = 0; i < 3; i++) {
      await server.cluster.pass(11 * 60_000);
      await a.run(`notify news, 'later ${i}'`);
    }
    expect(await heard(b)).toEqual(["news later 0", "news later 1", "news later 2"]);
    expect(b.received.notices).toEqual([]);
  });

  test("removes old rows as fast as large transactions add new ones", async () => {
    const { server, a } = await setUp();
    for (let i = 0; i < 3; i++) {
      server.cluster.link.clock.wallOffsetMs += 11 * 60_000;
      await a.run(notifyMany(1_500));
    }
    expect(await storedRows(server)).toBe(1 + 2 * 1_500);
  });

  test("DROP DATABASE removes the queue of that database only", async () => {
    const { server, a } = await setUp();
    await a.run("notify news");
    await a.run("create database other");
    const other = await server.connect(server.server, "other");
    await other.run(notifyMany(300));
    await server.until(other.session.close());
    expect(await a.run("drop database other")).toEqual(["DROP DATABASE"]);
    expect(await storedRows(server)).toBe(2);
  });

  test.each([
    ["commits", ["old own", "news own", "news other", "old other"]],
    ["fails", ["old other"]],
  ])("is not lost if it is read before the session knows that its LISTEN %s (notify/no-loss)", async (how, all) => {
    const { server, a, b, received: heard } = await setUp();
    await b.run("listen old");
    await b.run("begin; listen news; notify old, 'own'; notify news, 'own'");
    const resumed = new Deferred<void>();
    using commit = vi.spyOn(SqlTransaction.prototype, "commit");
    commit.mockImplementationOnce(async function (this: SqlTransaction) {
      await (how === "commits" ? this.commit() : this.rollBack());
      await resumed.promise;
      if (how === "fails") throw new SqlError("40001", "injected");
    });
    const ended = b.start("commit");
    await server.cluster.pass(1_000);
    await a.run("notify news, 'other'; notify old, 'other'");
    await server.cluster.pass(1_000);
    resumed.resolve();
    await server.until(ended);
    expect(await heard(b)).toEqual(all);
    await a.run("notify old, 'later'");
    expect(await heard(b)).toEqual(["old later"]);
  });

  test("is delivered once if a slow read outlives the last listener (notify/commit-order)", async () => {
    const { server, a, b, received: heard } = await setUp();
    using deliver = vi.spyOn(Notifications.prototype, "deliver");
    await a.run("listen news; notify other");
    const [[service], [call]] = [deliver.mock.contexts, deliver.mock.calls];
    assert(service instanceof Notifications && call !== undefined);
    await server.cluster.pass(100);
    await a.run("unlisten news");
    server.cluster.link.onSend = (request) => (request.type === "read" ? "lost" : undefined);
    const sent = Promise.all([service.deliver(...call), service.deliver(...call)]); // as after two commits
    await server.cluster.pass(100);
    server.cluster.link.onSend = () => undefined;
    await b.run("notify news, 'unheard'"); // ends the watch of the first tail
    await server.cluster.pass(100);
    await a.run("listen news");
    await b.run("notify news, 'once'");
    await server.until(sent);
    expect(await heard(a)).toEqual(["news once"]);
  });

  test("has PostgreSQL's limits", async () => {
    const { a } = await setUp();
    expect(await a.run(`select pg_notify('x', repeat('é', 4000))`)).toEqual(["22023 payload string too long"]);
    expect(await a.run(`select pg_notify(repeat('x', 64), '')`)).toEqual(["22023 channel name too long"]);
    expect(await a.run(`select pg_notify('', '')`)).toEqual(["22023 channel name cannot be empty"]);
  });
});
