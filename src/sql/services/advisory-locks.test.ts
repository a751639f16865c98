/**
 * Advisory locks while leaders change and nodes are unresponsive. `rare-cases.test.ts` and
 * `storage/session-waits.test.ts` have them on a quiet cluster.
 */
import { describe, expect, test } from "vitest";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { MemoryServer, type TestSession } from "../session/testing/memory-server.ts";

const LOST = "57P01 terminating connection because its advisory lock 1 was lost";

/** `paused` is on a node whose time stands still. */
async function setUp() {
  const server = new MemoryServer();
  const clock = new ManualClock();
  const still = server.newServer(3, { clock, transactions: server.cluster.newGateway({ clock }) });
  const [a, b] = [await server.connect(), await server.connect(server.newServer(2))];
  const paused = await server.connect(still);
  await a.run("create table t (id int primary key, n int); insert into t values (1, 0)");
  const starts = async (session: TestSession, text: string): Promise<{ answer?: string | undefined }> => {
    const state: { answer?: string | undefined } = {};
    void session.start(text).then((answers) => (state.answer = answers.at(-1)));
    await server.cluster.pass(1_500);
    return state;
  };
  const changeLeaders = (): void => server.cluster.link.changeLeaders();
  return { server, pass: (ms: number) => server.cluster.pass(ms), a, b, paused, clock, starts, changeLeaders };
}

describe("advisory/exclusive-claim: under new leaders", () => {
  test.each([
    ["select pg_advisory_lock(1)", "pg_advisory_lock", "select pg_advisory_unlock(1)"],
    ["select pg_advisory_lock(1)", "pg_advisory_xact_lock_shared", "select pg_advisory_unlock_all()"],
    ["select pg_advisory_lock_shared(1)", "pg_advisory_lock", "discard all"],
    ["begin; select pg_advisory_xact_lock(1)", "pg_advisory_xact_lock", "commit"],
    ["begin isolation level serializable; select pg_advisory_xact_lock(1)", "pg_advisory_lock", "rollback"],
  ])("%s keeps %s waiting", async (has, wants, gives) => {
    const { pass, a, b, starts, changeLeaders } = await setUp();
    await a.run(has);
    changeLeaders();
    expect(await b.run("select pg_try_advisory_lock(1)")).toEqual(["f"]);
    const waiting = await starts(b, `select ${wants}(1)`);
    for (let i = 0; i < 3; i++) {
      changeLeaders();
      await pass(4_000);
    }
    expect(waiting.answer).toBeUndefined();
    expect(await a.run("update t set n = 1")).toEqual(["UPDATE 1"]);
    expect((await a.run(gives)).join()).not.toMatch(/^\d/);
    await pass(100);
    expect(waiting.answer).toBe("");
  });

  test("a wait ends with lock_timeout and with a cancel, and leaves nothing", async () => {
    const { server, pass, a, b, starts, changeLeaders } = await setUp();
    await a.run("select pg_advisory_lock(1)");
    changeLeaders();
    expect((await b.run("set lock_timeout = 1500; select pg_advisory_lock(1)")).at(-1)).toMatch(/^55P03/);
    const waiting = await starts(b, "select pg_advisory_lock(1)");
    b.session.cancel();
    await pass(300);
    expect(waiting.answer).toMatch(/^57014/);
    await server.until(a.session.close());
    await pass(100);
    expect(server.cluster.link.busy).toBe(0);
    expect(await b.run("select pg_try_advisory_lock(1)")).toEqual(["t"]);
  });

  test.each([false, true])(
    "session-wait/never-hidden: a deadlock ends; one half of it is older than the leader: %s",
    async (isOlder) => {
      const { pass, a, b, starts, changeLeaders } = await setUp();
      await a.run("select pg_advisory_lock(1)");
      await b.run("select pg_advisory_lock(2)");
      if (!isOlder) changeLeaders();
      const first = await starts(a, "select pg_advisory_lock(2)");
      if (isOlder) changeLeaders();
      const second = await starts(b, "select pg_advisory_lock(1)");
      await pass(3_000);
      expect([first.answer, second.answer]).toContain("40P01 deadlock detected");
    },
  );

  test("a deadlock ends if its lock is one of many, whose holders wait for different keys", async () => {
    const { pass, a, b, starts } = await setUp();
    await a.run("select pg_advisory_lock(i) from generate_series(1, 70) i");
    await b.run("select pg_advisory_lock(0)");
    const waits = [await starts(a, "select pg_advisory_lock(0)"), await starts(b, "select pg_advisory_lock(69)")];
    await pass(3_000);
    expect(waits.map(({ answer }) => answer)).toContain("40P01 deadlock detected");
  });

  test("a deadlock ends if another waiter has the queue of one of its locks", async () => {
    const { server, pass, a, b, starts, changeLeaders } = await setUp();
    const c = await server.connect();
    await a.run("select pg_advisory_lock(1)");
    changeLeaders();
    await c.run("select pg_advisory_lock(2)");
    const waits = [await starts(b, "select pg_advisory_lock(1)"), await starts(c, "select pg_advisory_lock(1)")];
    await pass(3_000);
    expect(waits.map(({ answer }) => answer)).toEqual([undefined, undefined]);
    waits.push(await starts(a, "select pg_advisory_lock(2)"));
    await pass(6_000);
    expect(waits.map(({ answer }) => answer)).toContain("40P01 deadlock detected");
  });
});

describe("a session on an unresponsive node", () => {
  test.each(["read committed", "repeatable read", "serializable"])(
    "advisory/commit-fenced: does not commit at %s",
    async (level) => {
      const { pass, a, paused, starts } = await setUp();
      await paused.run(`select pg_advisory_lock(1); commit; begin isolation level ${level}`);
      await paused.run("select n from t");
      const waiting = await starts(a, "select pg_advisory_lock(1)");
      await pass(5_000);
      expect(waiting.answer).toBe("");
      expect(await paused.run("update t set n = 1; commit")).toEqual(["UPDATE 1", LOST]);
      expect(await paused.run("select 1")).toEqual([LOST]);
      expect(await a.run("select n from t")).toEqual(["0"]);
    },
  );

  test("advisory/commit-fenced: does not commit a transaction that has only read", async () => {
    const { pass, a, paused } = await setUp();
    await paused.run("begin; select pg_advisory_xact_lock_shared(1)");
    await pass(4_000);
    expect(await a.run("select pg_try_advisory_lock(1)")).toEqual(["t"]);
    expect(await paused.run("commit")).toEqual([LOST]);
  });

  test.each(["lock_timeout", "statement_timeout"])(
    "advisory/expiry-completes: loses its lock to sessions with a short %s",
    async (timeout) => {
      const { server, pass, a, paused } = await setUp();
      await paused.run("select pg_advisory_lock(1)");
      await pass(4_000);
      const lock = `set ${timeout} = 1000; select pg_advisory_lock(1)`;
      expect((await a.run(lock)).at(-1)).toMatch(/^(55P03|57014)/);
      await server.until(a.session.close());
      await pass(2_000);
      expect((await (await server.connect()).run(lock)).at(-1)).toBe("");
      expect(await paused.run("update t set n = 1")).toContain(LOST);
    },
  );

  test("advisory/expiry-completes: keeps its lock if it wakes up after the waiter's timeout", async () => {
    const { pass, a, paused, clock } = await setUp();
    await paused.run("select pg_advisory_lock(1)");
    await pass(4_000);
    expect((await a.run("set lock_timeout = 500; select pg_advisory_lock(1)")).at(-1)).toMatch(/^55P03/);
    for (let i = 0; i < 20; i++) {
      await clock.advance(250);
      await pass(250);
    }
    expect(await paused.run("update t set n = 1")).toEqual(["UPDATE 1"]);
  });

  test("ends when it wakes up, and keeps a lock that no other session has requested", async () => {
    const { pass, a, paused, clock } = await setUp();
    await paused.run("select pg_advisory_lock(1)");
    await pass(10_000);
    expect(await paused.run("update t set n = 1")).toEqual(["UPDATE 1"]);
    expect(await a.run("select pg_try_advisory_lock(1)")).toEqual(["t"]);
    await clock.advance(1_000);
    expect(await paused.run("select 1")).toEqual([LOST]);
  });
});

test("locks of a transaction go with a savepoint and with an error, and not with pg_advisory_unlock_all", async () => {
  const { a, b } = await setUp();
  const free = async (): Promise<readonly string[]> =>
    await b.run("select pg_try_advisory_xact_lock(1), pg_try_advisory_xact_lock(2)");
  await a.run("begin; select pg_advisory_xact_lock(1); savepoint s; select pg_advisory_xact_lock(2)");
  await a.run("select pg_advisory_unlock_all()");
  expect(await free()).toEqual(["f|f"]);
  await a.run("rollback to s");
  expect(await free()).toEqual(["f|t"]);
  await a.run("select pg_advisory_xact_lock(2); select 1 / 0");
  expect(await free()).toEqual(["f|t"]);
  await a.run("rollback to s; release s; select 1 / 0");
  expect(await free()).toEqual(["t|t"]);
});

test("who gives the exclusive lock back keeps only the shared one", async () => {
  const { a, b } = await setUp();
  await a.run("select pg_advisory_lock(1), pg_advisory_lock_shared(1), pg_advisory_unlock(1)");
  expect(await b.run("select pg_try_advisory_lock(1), pg_try_advisory_lock_shared(1)")).toEqual(["f|t"]);
});

test("a session can acquire a lock in the statement that releases it", async () => {
  const { a } = await setUp();
  await a.run("select pg_advisory_lock(1)");
  expect(await a.run("select pg_advisory_unlock(1), pg_try_advisory_lock(1)")).toEqual(["t|t"]);
});

describe("advisory/counted-once: a statement that is retried after a concurrent update", () => {
  const update = (call: string): string =>
    `with l as materialized (select ${call}(1) as done) update t set n = n + 1 from l where done returning n`;
  const inFunction = (call: string): string =>
    `create function f(out r int) language plpgsql as $$ begin ${update(call)} into r; end $$; select f()`;

  test.each([
    { text: update("pg_try_advisory_lock"), before: 0, after: 1 },
    { text: update("pg_try_advisory_lock"), before: 1, after: 2 },
    { text: update("pg_advisory_unlock"), before: 1, after: 0 },
    { text: update("pg_advisory_unlock"), before: 2, after: 1 },
    { text: inFunction("pg_try_advisory_lock"), before: 0, after: 1 },
    { text: inFunction("pg_advisory_unlock"), before: 1, after: 0 },
    { text: `explain analyze ${update("pg_try_advisory_lock")}`, before: 0, after: 1 },
    { text: `explain analyze ${update("pg_advisory_unlock")}`, before: 2, after: 1 },
  ])("changes the count from $before to $after: $text", async ({ text, before, after }) => {
    const { pass, a, b, starts } = await setUp();
    await b.run(`select pg_advisory_lock(1) from generate_series(1, ${before})`);
    await a.run("begin; update t set n = 10");
    const waiting = await starts(b, text);
    await a.run("commit");
    await pass(1_500);
    expect(waiting.answer).toBeDefined();
    expect(await a.run("select n from t")).toEqual(["11"]);
    expect(await a.run("select pg_try_advisory_xact_lock(1)")).toEqual([after === 0 ? "t" : "f"]);
    const unlocked = await b.run("select count(*) from generate_series(1, 3) g where pg_advisory_unlock(g / g)");
    expect(unlocked.at(-1)).toBe(String(after));
  });

  test("and a DO block that is retried after a serialization failure", async () => {
    const { server, a, pass, changeLeaders } = await setUp();
    await a.run("create sequence attempts");
    const block = a.start(`do $$ begin perform pg_advisory_lock(1); update t set n = n + 1;
      if nextval('attempts') = 1 then perform pg_sleep(1); end if; end $$`);
    await pass(500);
    changeLeaders(); // the block loses its row lock
    expect(await server.until(block)).toEqual(["DO"]);
    expect(await a.run("select currval('attempts') > 1")).toEqual(["t"]);
    expect(await a.run("select pg_advisory_unlock(1), pg_advisory_unlock(1)")).toEqual(["t|f"]);
  });

  test("keeps its lock between the attempts", async () => {
    const { server, pass, a, b, starts } = await setUp();
    await a.run("begin; update t set n = 10");
    const first = await starts(b, update("pg_try_advisory_lock"));
    const second = await starts(await server.connect(), "select pg_advisory_lock(1)");
    await a.run("commit");
    await pass(1_500);
    expect([first.answer, second.answer]).toEqual(["11", undefined]);
  });
});
