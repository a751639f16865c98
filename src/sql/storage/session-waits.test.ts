/**
 * Deadlocks through advisory locks of sessions on two nodes. Who is ended depends on ages, so each test has them in
 * both orders.
 */
import { describe, expect, test } from "vitest";
import { MemoryServer, type TestSession } from "../session/testing/memory-server.ts";

async function setUp() {
  const server = new MemoryServer();
  const [a, b, c] = [await server.connect(), await server.connect(server.newServer(2)), await server.connect()];
  await a.run("create table t (id int primary key, n int); insert into t values (1, 0), (2, 0)");
  /** The result, once there is one. */
  const starts = async (session: TestSession, text: string): Promise<{ answer?: string | undefined }> => {
    const state: { answer?: string | undefined } = {};
    void session.start(text).then((answers) => (state.answer = answers.at(-1)));
    await server.cluster.pass(1_500);
    return state;
  };
  return { server, a, b, c, starts };
}

const DEADLOCK = "40P01 deadlock detected";
const lock = (n: number): string => `select pg_advisory_lock(${n})`;
const update = (id: number): string => `update t set n = n + 1 where id = ${id}`;

test("a tablet that never responds is 57P03, because no statement_timeout is set", async () => {
  const { server, a, starts } = await setUp();
  server.cluster.link.readsNow = false;
  server.cluster.link.onSend = () => "lost";
  const waiting = await starts(a, update(1));
  await server.cluster.pass(120_000);
  expect(waiting.answer).toMatch(/^57P03/);
});

describe.each([false, true])("the other one first: %s", (isTurned) => {
  test.each([
    ["two locks of sessions", lock(1), lock(2), lock(2), lock(1)],
    ["a lock and a row", lock(1), `begin; ${update(1)}`, update(1), lock(1)],
    ["a lock of a transaction", lock(1), `begin; ${update(1)}`, update(1), "select pg_advisory_xact_lock(1)"],
    ["savepoints", `${lock(1)}; begin; savepoint s`, `begin; savepoint s; ${update(1)}`, update(1), lock(1)],
    ["two shared locks", "select pg_advisory_lock_shared(1)", "select pg_advisory_lock_shared(1)", lock(1), lock(1)],
  ])("session-wait/keeps-locks: %s", async (_, aHas, bHas, aWants, bWants) => {
    const { server, a, b, c, starts } = await setUp();
    const sides = [
      { session: a, has: aHas, wants: aWants },
      { session: b, has: bHas, wants: bWants },
    ];
    if (isTurned) sides.reverse();
    for (const { session, has } of sides) await session.run(has);
    const states = [];
    for (const { session, wants } of sides.toReversed()) states.unshift(await starts(session, wants));
    expect(states.filter(({ answer }) => answer === DEADLOCK)).toHaveLength(1);
    expect(await c.run("select pg_try_advisory_lock(1)")).toEqual(["f"]);
    const victim = sides[states.findIndex(({ answer }) => answer === DEADLOCK)];
    await victim?.session.run("rollback; select pg_advisory_unlock_all()");
    await server.cluster.pass(500);
    expect(states.filter(({ answer }) => answer === "" || answer === "UPDATE 1")).toHaveLength(1);
  });
});

test("session-wait/keeps-locks: a long wait is no deadlock, and costs the session nothing that it has", async () => {
  const { server, a, b, c, starts } = await setUp();
  await a.run(`${lock(1)}; begin; ${update(2)}`);
  await b.run(`${lock(2)}; begin; ${update(1)}`);
  const waiting = await starts(a, `${update(1)}; ${lock(2)}; commit`);
  await b.run("commit");
  await server.cluster.pass(1_500);
  expect(waiting.answer).toBeUndefined();
  await b.run("select pg_advisory_unlock(2)");
  await server.cluster.pass(100);
  expect(waiting.answer).toBe("COMMIT");
  expect(await c.run("select pg_try_advisory_lock(1), pg_try_advisory_lock(2), sum(n) from t")).toEqual(["f|f|3"]);
});

test("session-wait/keeps-locks: a cancel ends only the wait", async () => {
  const { server, a, b, c, starts } = await setUp();
  await b.run(lock(2));
  await a.run(`${lock(1)}; begin; ${update(1)}; savepoint s`);
  const waiting = await starts(a, lock(2));
  a.session.cancel();
  await server.cluster.pass(100);
  expect(waiting.answer).toMatch(/^57014/);
  expect(await a.run("rollback to s; commit")).toEqual(["ROLLBACK", "COMMIT"]);
  expect(await c.run("select pg_try_advisory_lock(1), sum(n) from t")).toEqual(["f|1"]);
});
