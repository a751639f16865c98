/** What statements report after a change of leaders, which loses locks (isolation/key-exists). */
import { expect, test } from "vitest";
import { timestamp } from "../../base/timestamp.ts";
import { MemoryServer } from "./testing/memory-server.ts";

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
