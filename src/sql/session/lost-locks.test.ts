/** What statements and commits report after a change of leaders, which loses locks (row-lock/lost-lock). */
import { describe, expect, test } from "vitest";
import { compareBytes } from "../../base/bytes.ts";
import { timestamp } from "../../base/timestamp.ts";
import { requestedLocks } from "../../txn/testing/memory-link.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import { MemoryServer, type TestSession } from "./testing/memory-server.ts";

const TABLE = "CREATE TABLE t (id int PRIMARY KEY, name text UNIQUE, n int)";
const RUN_AGAIN = "40001 could not serialize access due to concurrent update";

test.each(["", "SAVEPOINT s;"])(
  "isolation/key-exists: an upsert that has lost the lock of its key reports no duplicate %s",
  async (savepoint) => {
    const server = new MemoryServer();
    const { link } = server.cluster;
    const [first, second] = [await server.connect(), await server.connect()];
    await first.run(TABLE);
    await first.run("BEGIN; INSERT INTO t VALUES (2, 'a', 0)");
    link.readsNow = false;
    const before = link.sent.length;
    const upsert = second.start(
      `BEGIN; ${savepoint} INSERT INTO t VALUES (1, 'a', 0) ON CONFLICT (id) DO UPDATE SET n = 1`,
    );
    await link.clock.advance(20); // it has found no row 1, and waits for the name
    const lock = link.sent
      .slice(before)
      .find((request) => request.type === "lock" && request.strength === "no-key-update");
    if (lock?.type !== "lock") return expect.unreachable("the upsert locks its key");
    link.send(lock.key, { type: "unlock", transaction: lock.transaction, keys: [lock.key] }, 1_000, () => undefined);
    expect(await first.run("UPDATE t SET id = 1; COMMIT")).toEqual(["UPDATE 1", "COMMIT"]);
    expect((await server.until(upsert)).at(-1)).toBe(RUN_AGAIN);
  },
);

test("isolation/key-exists: a row that only a deposed leader still has is no duplicate", async () => {
  const server = new MemoryServer();
  const session = await server.connect();
  await session.run(TABLE);
  const stale = { seen: timestamp(1), value: Uint8Array.of(1), grant: 1 };
  server.cluster.link.onSend = (request) =>
    request.type === "try-locks" && request.locks.every(({ strength }) => strength === "no-key-update")
      ? { type: "grants", grants: request.locks.map(() => stale) }
      : undefined;
  expect(await session.run("BEGIN; INSERT INTO t VALUES (1, 'a', 0)")).toEqual(["BEGIN", RUN_AGAIN]);
});

test("isolation/key-exists: a true duplicate is reported, after a wait and with many locks", async () => {
  const server = new MemoryServer();
  const [first, second] = [await server.connect(), await server.connect()];
  await first.run(`${TABLE}; INSERT INTO t SELECT n, n::text, 0 FROM generate_series(1, 300) n`);
  await first.run("BEGIN; INSERT INTO t VALUES (0, 'a', 0)");
  const insert = second.start(
    "BEGIN; UPDATE t SET n = 1; DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (1, 'a', 0)",
  );
  await server.cluster.link.clock.advance(20);
  await first.run("COMMIT");
  expect((await server.until(insert)).at(-1)).toMatch(/^23505 .*t_name_key/);
});

test.each(["DELETE FROM t", "UPDATE t SET n = 5"])(
  "index/old-entry-exists: %s after a lost lock is a conflict, and no mismatch of the index",
  async (change) => {
    const server = new MemoryServer();
    const { link } = server.cluster;
    const [first, second] = [await server.connect(), await server.connect()];
    await first.run(`${TABLE}; CREATE FUNCTION twice(int) RETURNS int IMMUTABLE RETURN 2 * $1;
      CREATE INDEX ON t (twice(n)); INSERT INTO t VALUES (1, 'a', 0)`);
    link.readsNow = false;
    const before = link.sent.length;
    await first.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM t WHERE id = 1 FOR UPDATE");
    for (const request of link.sent.slice(before)) {
      if (request.type !== "lock" && request.type !== "try-locks") continue;
      const keys = request.type === "lock" ? [request.key] : request.locks.map(({ key }) => key);
      for (const key of keys)
        link.send(key, { type: "unlock", transaction: request.transaction, keys: [key] }, 1_000, () => undefined);
    }
    expect(await second.run("UPDATE t SET n = 1")).toEqual(["UPDATE 1"]);
    expect((await first.run(`${change}; COMMIT`)).at(-1)).toMatch(/^40001 /);
  },
);

/** Runs `sql`, and then releases the locks of its transaction on the keys of tables and their rows, but no others. */
async function runAndLoseLocks({ cluster }: MemoryServer, session: TestSession, sql: string): Promise<void> {
  const { link } = cluster;
  link.readsNow = false;
  const before = link.sent.length;
  expect((await session.run(sql)).at(-1)).not.toMatch(/^\d\w{4} /);
  for (const { key, transaction } of link.sent.slice(before).flatMap(requestedLocks))
    if (compareBytes(key, storagePrefix(1)) >= 0 && compareBytes(key, storagePrefix(100)) < 0)
      link.send(key, { type: "unlock", transaction, keys: [key] }, 1_000, () => undefined);
}

async function withParents() {
  const server = new MemoryServer();
  const [first, second] = [await server.connect(), await server.connect()];
  await first.run(`CREATE TABLE p (id int PRIMARY KEY, n int); INSERT INTO p VALUES (1, 0), (2, 0);
    CREATE TABLE c (id int PRIMARY KEY, p int); INSERT INTO c VALUES (1, 1);
    CREATE TABLE one (id int PRIMARY KEY REFERENCES p)`);
  return { server, first, second };
}

describe.each(["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])("row-lock/lost-lock at %s", (level) => {
  test.each([
    ["ALTER TABLE c ADD FOREIGN KEY (p) REFERENCES p", "DELETE FROM p WHERE id = 1", "DELETE 1"],
    ["CREATE INDEX ON c (p)", "INSERT INTO c VALUES (2, 2)", "INSERT 0 1"],
    ["TRUNCATE c", "INSERT INTO c VALUES (2, 2)", "INSERT 0 1"],
    ["DELETE FROM p WHERE id = 2", "INSERT INTO one VALUES (2)", "INSERT 0 1"],
  ])("%s does not commit after %s", async (own, other, tag) => {
    const { server, first, second } = await withParents();
    await runAndLoseLocks(server, first, `BEGIN ISOLATION LEVEL ${level}; ${own}`);
    expect(await second.run(other)).toEqual([tag]);
    expect(await first.run("COMMIT")).toEqual([expect.stringMatching(/^40001 /)]);
  });
});

test("row-lock/lost-lock: SERIALIZABLE commits without its locks if it validates all that it has read", async () => {
  const { server, first } = await withParents();
  const changes = "UPDATE p SET n = 1; DELETE FROM c WHERE id = 1; INSERT INTO one VALUES (1); NOTIFY changed";
  await runAndLoseLocks(server, first, `BEGIN ISOLATION LEVEL SERIALIZABLE; ${changes}`);
  expect(await first.run("COMMIT")).toEqual(["COMMIT"]);
});

test.each([
  ["READ COMMITTED", /^40001 /],
  ["REPEATABLE READ", /^40001 /],
  ["SERIALIZABLE", /^COMMIT$/], // it is ordered at its snapshot, before the TRUNCATE
])("row-lock/lost-lock: the commit of a transaction at %s that has only locked a row", async (level, result) => {
  const { server, first, second } = await withParents();
  await runAndLoseLocks(server, first, `BEGIN ISOLATION LEVEL ${level}; SELECT * FROM c FOR KEY SHARE`);
  expect(await second.run("TRUNCATE c")).toEqual(["TRUNCATE TABLE"]);
  expect(await first.run("COMMIT")).toEqual([expect.stringMatching(result)]);
});

test.each(["SELECT * FROM t", "SELECT * FROM t WHERE id = 1", "INSERT INTO t VALUES (2)", "CREATE TABLE v ()"])(
  "catalog/validated-draft: %s fails after another transaction has changed an object whose lock was lost",
  async (sql) => {
    const server = new MemoryServer();
    const [first, second] = [await server.connect(), await server.connect()];
    await first.run(`${TABLE}; INSERT INTO t VALUES (1, 'a', 0)`);
    await first.run("BEGIN; SAVEPOINT s; CREATE VIEW u AS SELECT id FROM t");
    server.cluster.link.changeLeaders();
    expect(await second.run("TRUNCATE t")).toEqual(["TRUNCATE TABLE"]);
    expect(await first.run(sql)).toEqual([RUN_AGAIN]);
    expect(await first.run("ROLLBACK TO s; SELECT count(*) FROM t; COMMIT")).toEqual(["ROLLBACK", "0", "COMMIT"]);
  },
);

test("catalog/serialized-commits: cursors and loops continue after the commit of their own schema change", async () => {
  const session = await new MemoryServer().connect();
  const results = await session.run(`BEGIN;
    CREATE FUNCTION f(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT n FROM generate_series(1, 1)); END';
    DECLARE c CURSOR WITH HOLD FOR SELECT f(n) FROM generate_series(1, 3) n; FETCH c; COMMIT; FETCH ALL c`);
  expect(results.slice(-3)).toEqual(["1", "COMMIT", "2\n3"]);
  const loop = `DO $$ DECLARE i int; BEGIN CREATE TABLE u (); FOR i IN SELECT f(n) FROM generate_series(1, 300) n LOOP
    IF f(i) < 4 THEN EXECUTE format('CREATE TABLE t%s ()', f(i)); COMMIT; PERFORM f(i); END IF; END LOOP; END $$`;
  expect(await session.run(loop)).toEqual(["DO"]);
});
