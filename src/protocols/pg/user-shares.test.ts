/** ledger/leaves-room for the resources of SQL: one user reaches its share, and another continues. */
import { expect, onTestFinished, test, vi } from "vitest";
import { Ledger, userAccount } from "../../base/ledger.ts";
import { defaultLimits } from "../../config/limits.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { Budget } from "../../sql/budget/budget.ts";
import { MemoryPool } from "../../sql/budget/memory-pool.ts";
import { PgLoad } from "./pg-load.ts";
import { cancelRequest, message, query, type RawClient, startup, TestPort } from "./testing/raw-client.ts";
import { UnreadOutput } from "./unread-output.ts";

const MB = 2 ** 20;
const ADA = userAccount("ada");
const OK = ["T", "D 1", "SELECT 1", "Z I"];

async function setUp(bytesMax = 18 * MB) {
  const ledger = new Ledger(new NodeClock());
  const pool = new MemoryPool({ bytesMax, statementBytesMax: bytesMax }, ledger);
  const limits = { ...defaultLimits, memoryBytesMax: 18 * MB, unreadBytesMax: MB };
  const port = new TestPort({ ledger, limits }, { ledger, pool });
  onTestFinished(() => port[Symbol.asyncDispose]());
  await (await port.login()).run("create role ada login; create role bob login");
  const login = async (user: string): Promise<RawClient> => {
    const client = await port.connect();
    client.send(startup({ user, database: "althing" }));
    await client.ready();
    return client;
  };
  const resource = (name: string) => {
    const found = [...ledger.resources].find(({ spec }) => spec.name === name);
    expect.assert(found !== undefined);
    return found;
  };
  return { ledger, pool, port, login, resource, ada: await login("ada"), bob: await login("bob") };
}

test("the memory of statements, also after SET ROLE", async () => {
  const { pool, login, ada, bob } = await setUp();
  const declare = (name: string): string =>
    `declare ${name} scroll cursor for select repeat('x', 1000) || i from generate_series(1, 300) i; move all in ${name}`;
  await (await login("althing")).run("grant bob to ada");
  await ada.run("set role bob; begin");
  let outcome = "";
  for (let i = 0; !outcome.includes("ERROR"); i++) outcome = (await ada.run(`savepoint s; ${declare(`c${i}`)}`)).join();
  expect(outcome).toContain("ERROR 53200 out of memory");
  expect(pool.statements.heldBy(ADA)).toBeGreaterThan(14 * MB);
  expect(await bob.run(`begin; ${declare("c")}; commit`)).toContain("COMMIT");
  await ada.run("rollback");
  expect(pool.heldBytes).toBe(0);
});

test("the memory of prepared statements", async () => {
  const { pool, ada, bob } = await setUp(MB);
  const prepare = (client: RawClient, i: number) => client.run(`prepare p${i} as select '${"x".repeat(10_000)}'`);
  let count = 0;
  while ((await prepare(ada, count))[0] === "PREPARE") count++;
  expect(pool.sessions.heldBy(ADA)).toBeGreaterThan(0.8 * MB);
  expect([(await prepare(ada, count))[0], (await prepare(bob, 0))[0]]).toEqual([
    "ERROR 53200 out of memory",
    "PREPARE",
  ]);
  await ada.run("deallocate all");
  expect(pool.sessions.heldBy(ADA)).toBe(0);
});

test("advisory locks", async () => {
  const { resource, ada, bob } = await setUp();
  const locks = resource("advisory_locks");
  locks.charge(ADA, 19_998); // in other sessions
  await bob.run("select pg_advisory_lock(9)");
  expect(await ada.run("select pg_try_advisory_lock(9)")).toContain("D f");
  await bob.run("select pg_advisory_unlock(9)");
  await ada.run("select pg_advisory_lock(1), pg_advisory_lock(1), pg_advisory_lock(2)");
  expect(await ada.run("select pg_advisory_lock(3)")).toContain("ERROR 53200 out of shared memory");
  expect(await bob.run("select pg_try_advisory_xact_lock(3)")).toContain("D t");
  expect(locks.used).toBe(20_000);
  ada.socket.destroy();
  await vi.waitFor(() => expect(locks.used).toBe(19_998));
});

test("pg-stream/bounded-input: incomplete messages", async () => {
  const { resource, login, ada, bob } = await setUp();
  const received = resource("sql_message_bytes");
  const incomplete = (bytes: number): Uint8Array => message("Q", Buffer.alloc(bytes + 1)).subarray(0, bytes);
  ada.send(incomplete(7 * MB));
  await vi.waitFor(() => expect(received.heldBy(ADA)).toBe(7 * MB), 10_000);
  const second = await login("ada");
  second.send(incomplete(2 * MB));
  expect(await second.ready()).toEqual(["FATAL 53200 out of memory for messages", "closed"]);
  expect(await bob.run(`select 1 -- ${"x".repeat(MB)}`)).toEqual(OK);
});

test("pg-unread/results: a result is charged until its client reads it", async () => {
  const { pool, ada } = await setUp(200 * MB);
  ada.socket.pause();
  ada.send(query("select repeat('x', 500000) from generate_series(1, 200)"));
  const stall = vi.spyOn(UnreadOutput.prototype, "stall");
  await vi.waitFor(() => expect(stall).toHaveBeenCalled(), 10_000);
  await vi.waitFor(() => expect(pool.statements.heldBy(ADA)).toBeGreaterThan(500_000), 10_000);
  ada.socket.destroy();
  await vi.waitFor(() => expect(pool.heldBytes).toBe(0), 10_000);
});

test("pg-unread/results: above the share, only a client that does not read on is disconnected", () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const pool = new MemoryPool({ bytesMax: 9 * MB, statementBytesMax: MB });
  const disconnected: string[] = [];
  const stalled = (name: string, user: string, bytes: number): UnreadOutput => {
    const budget = new Budget({ pool }, userAccount(user));
    const output = new UnreadOutput(budget, new PgLoad().notifications, () => disconnected.push(name));
    output.retain([[new Uint8Array(bytes)]]);
    output.stall(1_000);
    return output;
  };
  stalled("first", "ada", 7 * MB);
  stalled("slow", "ada", 2 * MB).resume();
  stalled("stuck", "ada", 2 * MB);
  stalled("other", "bob", MB);
  vi.runAllTimers();
  expect([disconnected, Math.floor(pool.heldBytes / MB)]).toEqual([["stuck"], 8]);
});

test("pg-unread/notifications: the queues of a user's listeners", async () => {
  const { resource, login, ada, bob } = await setUp();
  const second = await login("ada");
  for (const client of [ada, second]) await client.run("listen many");
  await bob.run("listen few");
  for (const client of [ada, second, bob]) await client.run("begin");
  const sender = await login("althing");
  const notify = (channel: string, count: number): string =>
    `select count(pg_notify('${channel}', repeat('x', 7000) || i)) from generate_series(1, ${count}) i`;
  await sender.run(`${notify("many", 100)}; ${notify("few", 20)}`);
  const counts = await Promise.all(
    [ada, second, bob].map(async (client) => (await client.run("commit")).filter((it) => it === "A").length),
  );
  expect([counts.slice(0, 2).sort((a, b) => a - b), counts[2]]).toEqual([[0, 100], 20]);
  await vi.waitFor(() => expect(resource("sql_notification_bytes").used).toBe(0));
});

test("a cancel request ends a statement that waits for its user's turn", async () => {
  const { ledger, port, ada } = await setUp();
  const debt = Promise.withResolvers<void>();
  const turn = vi.spyOn(ledger.time, "turn").mockReturnValue(debt.promise);
  const waiting = ada.run("select 1");
  await vi.waitFor(() => expect(turn).toHaveBeenCalledWith(ADA));
  turn.mockRestore();
  const canceller = await port.connect();
  canceller.send(cancelRequest(...ada.key));
  await canceller.closed;
  debt.resolve();
  expect((await waiting)[0]).toMatch(/^ERROR 57014/);
  expect(await ada.run("select 1")).toEqual(OK);
});

test("thread-time/pauses: planning is charged, and a user in debt waits while another is served", async () => {
  const { ledger, ada, bob } = await setUp();
  const record = vi.spyOn(ledger.time, "record");
  const levels = 24;
  const exponential = `select * from ${"(select a + a a from ".repeat(levels)} generate_series(1, 2) a ${") s".repeat(levels)} where a = 1`;
  expect((await ada.run(exponential))[0]).toMatch(/^ERROR 54001/);
  expect(record.mock.calls.some(([account, ms]) => account === ADA && ms >= 300)).toBe(true); // from its steps
  const debt = Promise.withResolvers<void>();
  const turn = vi
    .spyOn(ledger.time, "turn")
    .mockImplementation((account) => (account === ADA ? debt.promise : undefined));
  let isServed = false;
  const waiting = ada.run("select 1").finally(() => (isServed = true));
  await vi.waitFor(() => expect(turn).toHaveBeenCalledWith(ADA));
  expect([await bob.run("select 1"), isServed]).toEqual([OK, false]);
  turn.mockRestore();
  debt.resolve();
  expect(await waiting).toEqual(OK);
});
