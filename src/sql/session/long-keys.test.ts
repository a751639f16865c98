/** Values that are too long for an index: they cannot be stored there, but queries may search for them. */
// @slow
import { expect, test } from "vitest";
import { MemoryServer } from "./testing/memory-server.ts";

const TABLES = `CREATE TABLE plain (id text, name text, tag text);
  CREATE TABLE keyed (id text PRIMARY KEY, name text UNIQUE, tag text); CREATE INDEX ON keyed (tag DESC);
  INSERT INTO plain SELECT v, v, v FROM unnest(ARRAY['a', 'x', repeat('x', 400), 'xy', 'z']) v;
  INSERT INTO keyed TABLE plain`;
const LONG = `'${"x".repeat(4_000)}'`;

test.each(["READ COMMITTED", "SERIALIZABLE"])(
  "a search for a long value finds what a table without indexes has, at %s",
  async (level) => {
    const session = await new MemoryServer().connect();
    await session.run(TABLES);
    await session.run(`BEGIN ISOLATION LEVEL ${level}`);
    const tests = ["=", "<", "<=", ">", ">="].map((operator) => `${operator} ${LONG}`);
    tests.push(`IN ('a', ${LONG}, 'z')`, `LIKE ${LONG.slice(0, -1)}%'`, `BETWEEN ${LONG} AND ${LONG} || 'x'`);
    for (const column of ["id", "name", "tag"]) {
      for (const condition of tests) {
        for (const form of [
          `SELECT length(id) FROM @ WHERE ${column} ${condition} ORDER BY ${column}`,
          `SELECT length(id) FROM @ WHERE ${column} ${condition} ORDER BY ${column} DESC LIMIT 2 FOR UPDATE`,
          `UPDATE @ SET tag = tag WHERE ${column} ${condition}`,
        ]) {
          const expected = await session.run(form.replace("@", "plain"));
          expect(expected.join()).not.toMatch(/^\w{5} /);
          expect(await session.run(form.replace("@", "keyed")), form.replace(/x{9,}/g, "x…")).toEqual(expected);
        }
      }
    }
  },
);

test("a change of one row by a long key finds none", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`CREATE TABLE t (id text PRIMARY KEY, n int)`);
  expect(await session.run(`UPDATE t SET n = 1 WHERE id = ${LONG}`)).toEqual(["UPDATE 0"]);
  expect(await session.run(`DELETE FROM t WHERE id = ${LONG}`)).toEqual(["DELETE 0"]);
  for (const rows of [`VALUES (${LONG})`, `SELECT repeat('x', n / 3000 * 4000) || n FROM generate_series(1, 3000) n`])
    expect((await session.run(`INSERT INTO t ${rows}`)).join()).toMatch(/^54000 an index entry is too large/);
});

test.each([`INSERT INTO t VALUES (2, ${LONG})`, `UPDATE t SET v = ${LONG}`])(
  "the statement that writes a long index entry fails, not a later one (%#)",
  async (change) => {
    const session = await new MemoryServer().connect();
    await session.run("CREATE TABLE t (n int, v text); CREATE INDEX ON t (v); INSERT INTO t VALUES (1, 'a')");
    expect(await session.run(`BEGIN; ${change}`)).toEqual(["BEGIN", expect.stringMatching(/^54000 an index entry/)]);
    await session.run("ROLLBACK");
    await session.run(`DO $$ BEGIN INSERT INTO t VALUES (3, 'b');
      BEGIN ${change}; EXCEPTION WHEN program_limit_exceeded THEN INSERT INTO t VALUES (4, 'caught'); END; END $$`);
    expect(await session.run("SELECT v FROM t ORDER BY n")).toEqual(["a\nb\ncaught"]);
  },
);

test("a scan continues after a key of the greatest length", async () => {
  const session = await new MemoryServer().connect();
  await session.run("CREATE TABLE t (id text PRIMARY KEY)");
  let length = 3_395;
  const insert = (): Promise<readonly string[]> =>
    session.run(`INSERT INTO t SELECT rpad(n || '-', ${length}, 'x') FROM generate_series(100, 999) n`);
  while (length > 3_376 && (await insert())[0] !== "INSERT 0 900") length--;
  await session.run("BEGIN ISOLATION LEVEL REPEATABLE READ");
  expect(await session.run("SELECT count(*), count(DISTINCT id) FROM t")).toEqual(["900|900"]);
  expect(await session.run("SELECT count(*) FROM t WHERE id LIKE '%x'")).toEqual(["900"]);
  expect(await session.run(`SELECT count(*) FROM t WHERE id < rpad('999-', 4000, 'x')`)).toEqual(["900"]);
  expect(await session.run(`SELECT count(*) FROM t WHERE id >= rpad('999-', 4000, 'x')`)).toEqual(["0"]);
  expect(await session.run(`SELECT count(*) FROM t WHERE id = rpad('999-', 4000, 'x')`)).toEqual(["0"]);
  await session.run("COMMIT");
  expect(await session.run("CREATE UNIQUE INDEX CONCURRENTLY ON t (left(id, 3))")).toEqual(["CREATE INDEX"]);
  expect(await session.run("ALTER TABLE t ADD n serial")).toEqual(["ALTER TABLE"]);
});

test("index entries of 2,700 bytes are stored, as in PostgreSQL", async () => {
  const session = await new MemoryServer().connect();
  await session.run("CREATE TABLE t (id uuid PRIMARY KEY, a text UNIQUE, b text); CREATE INDEX ON t (b DESC)");
  const value = "repeat('ü€', 540)";
  expect(await session.run(`INSERT INTO t VALUES (gen_random_uuid(), ${value}, ${value})`)).toEqual(["INSERT 0 1"]);
  expect(await session.run(`SELECT octet_length(a) FROM t WHERE b = ${value}`)).toEqual(["2700"]);
  expect(await session.run(`INSERT INTO t VALUES (gen_random_uuid(), ${value})`)).toEqual([
    expect.stringMatching(/^23505 /),
  ]);
});
