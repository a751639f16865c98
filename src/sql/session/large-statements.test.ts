/** An INSERT whose rows are parsed in chunks is still one statement. */
// @slow
import { describe, expect, test } from "vitest";
import { packStatements } from "../syntax/packed-statements.ts";
import { MemoryServer } from "./testing/memory-server.ts";

/** Long enough to be parsed elsewhere. */
const valuesOf = (numbers: readonly number[]): string =>
  numbers.map((n) => `(${n}, '${"x".repeat(400)}', (SELECT count(*) FROM t))`).join(", ");
const numbers = Array.from({ length: 50 }, (_, i) => i + 1);

async function connect() {
  const server = new MemoryServer();
  const parser = { parse: (text: string) => Promise.resolve(packStatements(text, 9)) };
  const session = await server.connect(server.newServer(1, { parser }));
  await session.run("CREATE TABLE t (id int PRIMARY KEY, b text, seen int)");
  return session;
}

describe("an INSERT in chunks", () => {
  test("sees nothing of itself, and returns all rows", async () => {
    const session = await connect();
    const rows = await session.rows(`INSERT INTO t VALUES ${valuesOf(numbers)} RETURNING id, seen`);
    expect(rows).toEqual(numbers.map((n) => [String(n), "0"]));
    expect(
      await session.run(`INSERT INTO t VALUES ${valuesOf(numbers.map((n) => n + 50))}; SELECT sum(seen) FROM t`),
    ).toEqual(["INSERT 0 50", "2500"]);
  });

  test("is atomic", async () => {
    const session = await connect();
    expect(await session.run(`INSERT INTO t VALUES ${valuesOf([...numbers, 1])}`)).toEqual([
      '23505 duplicate key value violates unique constraint "t_pkey"',
    ]);
    expect(await session.rows(`INSERT INTO t VALUES ${valuesOf(numbers)}, ('a', 'b', 1)`)).toMatch(
      /^22P02 .* @21\d{3}$/,
    );
    expect(await session.run("SELECT count(*) FROM t")).toEqual(["0"]);
    expect(await session.run(`INSERT INTO t VALUES ${valuesOf([...numbers, 1])} ON CONFLICT DO NOTHING`)).toEqual([
      "INSERT 0 50",
    ]);
  });
});

test("a large statement that is prepared has turns for other work around its planning, and runs with the catalog of its execution", async () => {
  const server = new MemoryServer();
  let pauses = 0;
  const client = await server.connect(
    server.newServer(2, {
      pause: () => {
        pauses++;
        return Promise.resolve();
      },
    }),
  );
  const { session } = client;
  await client.run("CREATE TABLE t (n int, b text DEFAULT 'old')");
  const values = Array.from({ length: 3_000 }, (_, i) => i);
  const prepare = (): Promise<unknown> =>
    server.until(session.prepare("", `INSERT INTO t (n) VALUES ${values.map((i) => `($${i + 1})`).join(", ")}`, []));
  const run = async (): Promise<void> => {
    await session.bind("", "", values);
    await server.until(session.execute("", 0));
    await server.until(session.sync());
  };
  pauses = 0;
  await prepare();
  expect(pauses).toBe(2);
  await run();
  await prepare();
  await (await server.connect()).run("ALTER TABLE t ALTER b SET DEFAULT 'new'");
  await run();
  expect(await client.run("SELECT b, count(*) FROM t GROUP BY b ORDER BY b")).toEqual(["new|3000\nold|3000"]);
});

describe("many rows for a table of the same transaction", () => {
  test("are no part of its writes, and the next statements see them", async () => {
    const session = await new MemoryServer().connect();
    const results = await session.run(
      `CREATE TABLE a AS SELECT n, repeat('x', 9000) AS b FROM generate_series(1, 2000) n;
       SELECT count(*), sum(n) FROM a;
       INSERT INTO a SELECT n + 2000, b FROM a;
       SELECT count(*), sum(n) FROM a`,
    );
    expect(results).toEqual(["SELECT 2000", "2000|2001000", "INSERT 0 2000", "4000|8002000"]);
    expect(await session.run("SELECT count(*) FROM a")).toEqual(["4000"]);
  });

  test("go with it", async () => {
    const session = await new MemoryServer().connect();
    await session.run("BEGIN; CREATE TABLE a (n int PRIMARY KEY)");
    expect(await session.run("INSERT INTO a SELECT n % 1500 FROM generate_series(1, 2000) n")).toEqual([
      '23505 duplicate key value violates unique constraint "a_pkey"',
    ]);
    await session.run("ROLLBACK");
    expect(await session.run("SELECT * FROM a")).toEqual(['42P01 relation "a" does not exist']);
  });
});
