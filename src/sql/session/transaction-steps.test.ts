/** How many requests small transactions send: each one costs CPU time, and between nodes a round trip. */
import { expect, test } from "vitest";
import { transactionsOf } from "./testing/execution-paths.ts";
import { eagerLeases, eightTablets, MemoryServer, type TestSession } from "./testing/memory-server.ts";

/** The requests of one run of `text`, by type, and the calls of the timestamp oracle. */
async function stepsOf(server: MemoryServer, session: TestSession, text: string): Promise<Record<string, number>> {
  const { link } = server.cluster;
  const [sent, oracle] = [link.sent.length, link.oracleCalls];
  for (const statement of text.split(";")) {
    const results = await session.run(statement);
    expect(results.join()).not.toMatch(/^[0-9A-Z]{5} /);
  }
  const steps: Record<string, number> = { oracle: link.oracleCalls - oracle };
  for (const { type } of link.sent.slice(sent)) if (type !== "heartbeat") steps[type] = (steps[type] ?? 0) + 1;
  return steps;
}

const TPCB_TABLES = `
    CREATE TABLE accounts (aid int PRIMARY KEY, balance int);
    CREATE TABLE tellers (tid int PRIMARY KEY, balance int);
    CREATE TABLE branches (bid int PRIMARY KEY, balance int);
    CREATE TABLE history (tid int, bid int, aid int, delta int, mtime timestamp);
    INSERT INTO accounts SELECT n, 0 FROM generate_series(1, 10) n;
    INSERT INTO tellers VALUES (1, 0);
    INSERT INTO branches VALUES (1, 0)`;
const TPCB = `BEGIN;
    UPDATE accounts SET balance = balance + 5 WHERE aid = 3;
    SELECT balance FROM accounts WHERE aid = 3;
    UPDATE tellers SET balance = balance + 5 WHERE tid = 1;
    UPDATE branches SET balance = balance + 5 WHERE bid = 1;
    INSERT INTO history VALUES (1, 1, 3, 5, CURRENT_TIMESTAMP);
    COMMIT`;

test("without a lease, a transaction of TPC-B sends one request a statement, and needs one timestamp", async () => {
  const server = new MemoryServer();
  const session = await server.connect();
  await session.run(TPCB_TABLES);
  const text = TPCB;
  await stepsOf(server, session, text);
  expect(await stepsOf(server, session, text)).toEqual({ oracle: 0 });
  server.cluster.link.readsNow = false; // as if another node led the tablet
  await stepsOf(server, session, text); // the id of the next one has the timestamp of this commit
  const steps = await stepsOf(server, session, text);
  expect(steps).toEqual({ oracle: 1, "locked-read": 5, "one-phase-commit": 1 });
});

/** The steps of `text` at a node with a catalog lease, which leads no tablet. */
async function leasedSteps(splits: readonly string[], text: string): Promise<Record<string, number>> {
  const server = new MemoryServer(splits, eagerLeases);
  const session = await server.connect();
  await session.run(TPCB_TABLES);
  await session.lease();
  server.cluster.link.readsNow = false;
  await stepsOf(server, session, text);
  await server.cluster.pass(10);
  // Resolving intents is the cleanup of a commit, which no client waits for.
  const { resolve: _, ...steps } = await stepsOf(server, session, text);
  return steps;
}

test("under a lease, TPC-B on eight tablets differs from one tablet by its commit and one timestamp", async () => {
  expect(await leasedSteps([], TPCB)).toEqual({ oracle: 1, "locked-read": 4, "one-phase-commit": 1 });
  const eight = await leasedSteps(eightTablets, TPCB);
  expect(eight).toEqual({ oracle: 2, "locked-read": 3, validate: 1, prepare: 4, decide: 1 });
});

const ROW = "SELECT balance FROM accounts WHERE aid = 3";

test.each([
  [ROW, { oracle: 1, read: 1 }],
  ["SELECT balance FROM accounts WHERE aid < 3", { oracle: 1, scan: 1 }],
  [`BEGIN ISOLATION LEVEL SERIALIZABLE; ${ROW}; COMMIT`, { oracle: 1, read: 1 }],
  ["INSERT INTO history VALUES (1, 1, 3, 5, NULL)", { oracle: 1, "one-phase-commit": 1 }],
  ["UPDATE accounts SET balance = 1 WHERE aid = 3", { oracle: 1, "locked-read": 1, "one-phase-commit": 1 }],
  ["UPDATE accounts SET balance = 1 WHERE aid < 2", { oracle: 2, scan: 1, lock: 1, "one-phase-commit": 1 }],
  [
    "BEGIN ISOLATION LEVEL SERIALIZABLE; UPDATE accounts SET balance = 1 WHERE aid = 3; COMMIT",
    { oracle: 2, read: 1, lock: 1, "one-phase-commit": 1 },
  ],
])("under a lease, %s costs the same on one tablet and on eight", async (text, steps) => {
  expect([await leasedSteps([], text), await leasedSteps(eightTablets, text)]).toEqual([steps, steps]);
});

test("an UPDATE of a row that was selected FOR UPDATE sends nothing", async () => {
  const text = `BEGIN; ${ROW} FOR UPDATE; UPDATE accounts SET balance = balance + 1 WHERE aid = 3; COMMIT`;
  expect(await leasedSteps([], text)).toEqual({ oracle: 1, "locked-read": 1, "one-phase-commit": 1 });
  expect(await leasedSteps(eightTablets, text)).toEqual({ oracle: 2, "locked-read": 1, "one-phase-commit": 1 });
});

test.each([
  "FOR UPDATE",
  "FOR NO KEY UPDATE NOWAIT",
  "FOR SHARE SKIP LOCKED",
  "FOR KEY SHARE",
  "LIMIT 1 FOR UPDATE",
  "ORDER BY aid LIMIT 1 FOR UPDATE",
])("SELECT by key %s is one locked read", async (clause) => {
  const text = `BEGIN; ${ROW} ${clause}; UPDATE tellers SET balance = 1 WHERE tid = 1; ROLLBACK`;
  expect(await leasedSteps([], text)).toMatchObject({ oracle: 0, "locked-read": 2 });
  expect(await leasedSteps(eightTablets, text)).toEqual({ oracle: 1, "locked-read": 2, unlock: 2 });
});

test("a small transaction takes no turn of the node for itself, and one with many small statements leaves some to others", async () => {
  const server = new MemoryServer();
  let pauses = 0;
  const pause = (): Promise<void> => {
    pauses++;
    return Promise.resolve();
  };
  const session = await server.connect(server.newServer(2, { pause }));
  const transactions = transactionsOf("threads", server.cluster.newGateway());
  const withoutPrograms = await server.connect(server.newServer(3, { pause, transactions }));
  await session.run("CREATE TABLE t (id int PRIMARY KEY, n int)");
  const changes = "INSERT INTO t VALUES (1, 0); UPDATE t SET n = 1 WHERE id = 1; DELETE FROM t WHERE id = 1;";
  pauses = 0;
  expect(await session.run(changes)).toEqual(["INSERT 0 1", "UPDATE 1", "DELETE 1"]);
  expect(pauses).toBe(0);
  await session.run(changes.repeat(20));
  expect(pauses).toBe(1);
  pauses = 0;
  await withoutPrograms.run(changes.repeat(20));
  expect(pauses).toBe(5); // four for the rows, one for the number of statements
  pauses = 0;
  await session.run("BEGIN; INSERT INTO t VALUES (1, 0); ROLLBACK;".repeat(32));
  expect(pauses).toBe(3);
});

test("a client connects although the snapshot of the first read of the databases has become too old", async () => {
  const server = new MemoryServer();
  await server.connect();
  let rejections = 0;
  server.cluster.link.onSend = ({ type }) =>
    (type === "scan" || type === "read") && rejections++ === 0
      ? { type: "no", rejection: { type: "forbidden" } }
      : undefined;
  const session = await server.connect();
  expect(rejections).toBeGreaterThan(1);
  expect(await session.run("SELECT 1")).toEqual(["1"]);
});
