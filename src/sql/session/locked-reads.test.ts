/** Statements that lock and read their rows in one call (design/transactions.md#locked-reads). */
import { expect, test } from "vitest";
import { timestamp } from "../../base/timestamp.ts";
import { MemoryServer, type TestSession } from "./testing/memory-server.ts";

async function filled(): Promise<{ readonly server: MemoryServer; readonly session: TestSession }> {
  const server = new MemoryServer();
  const session = await server.connect();
  await session.run(`CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 10), (2, 20);
    CREATE TABLE u (id int PRIMARY KEY, n int); INSERT INTO u VALUES (1, 100), (2, 200)`);
  await session.run("SELECT n FROM t WHERE id = 1"); // now it knows the row of the catalog's version
  server.cluster.link.readsNow = false;
  return { server, session };
}

/** The next locked read is served by a leader whose grants no other replica knows. It locks a table, and no row. */
function depose({ cluster: { link } }: MemoryServer): void {
  let isKnown = false;
  link.onSend = ({ type }) => {
    if (type !== "locked-read" || isKnown) return undefined;
    isKnown = true;
    const shared = { type: "locked", seen: timestamp(0), value: undefined, grant: 1 } as const;
    return { type: "locked-values", shared, rows: [], isProved: false };
  };
}

test.each([
  ["INSERT INTO t VALUES (3, 30)", ["INSERT 0 1"]],
  ["INSERT INTO t VALUES (3, 30) RETURNING n", ["30"]],
  ["INSERT INTO t VALUES (3, 30) ON CONFLICT DO NOTHING", ["INSERT 0 1"]],
  ["INSERT INTO t VALUES (3, 30); SELECT 1", ["INSERT 0 1", "1"]],
])("outside of a block a deposed leader does not fail %s", async (text, heard) => {
  const { server, session } = await filled();
  depose(server);
  expect(await session.run(text)).toEqual(heard);
  expect(await session.run("SELECT sum(n) FROM t")).toEqual(["60"]);
});

test.each([
  { rowsMax: 0, isSyncNext: true },
  { rowsMax: 0, isSyncNext: false },
  { rowsMax: 1, isSyncNext: true },
])("nor an Execute with %o", async ({ rowsMax, isSyncNext }) => {
  const { server, session } = await filled();
  const plain = session.session;
  await server.until(plain.prepare("", "INSERT INTO t VALUES (3, 30)", []));
  await server.until(plain.bind("", "", []));
  depose(server);
  await server.until(plain.execute("", rowsMax, isSyncNext));
  await server.until(plain.sync());
  expect(await session.run("SELECT sum(n) FROM t")).toEqual(["60"]);
});

test.each([
  ["WITH x AS (UPDATE u SET n = n + 1 WHERE id = 2) UPDATE t SET n = n + 1 WHERE id = 1", "t1 u2"],
  ["WITH x AS (DELETE FROM u WHERE id = 2) INSERT INTO t VALUES (3, 0) ON CONFLICT DO NOTHING", "u2"],
  ["UPDATE t SET n = u.n FROM u WHERE u.id = 2 AND t.id = 1", "t1"],
  ["UPDATE t SET n = (SELECT n FROM u WHERE id = 2) WHERE id = 1", "t1"],
  ["UPDATE t SET n = 0 WHERE id = 1 RETURNING (SELECT n FROM u WHERE id = 2 FOR UPDATE)", "t1 u2"],
  ["DELETE FROM t WHERE id = 1 AND EXISTS (SELECT FROM u WHERE id = 2)", "t1"],
  ["DELETE FROM t WHERE id IN (SELECT id FROM u WHERE id = 2)", "t2"],
  ["UPDATE t SET n = 0 WHERE id IN (1, 2) AND n = 20", "t2"],
  ["UPDATE t SET id = 5 WHERE id IN (1, 1, NULL, 4)", "t1"],
  ["SELECT n FROM t WHERE id IN (1, 2) FOR SHARE", "t1 t2"],
  ["SELECT n FROM t WHERE id IN (1, 2) LIMIT 1 FOR UPDATE", "t1"],
  ["SELECT n FROM t WHERE id = 1 LIMIT 0 FOR UPDATE", ""],
  ["SELECT n FROM t WHERE id IN (1, 2) AND n = 20 FOR UPDATE", "t2"],
  ["SELECT t.n FROM t, u WHERE t.id = 1 AND u.id = 2 FOR UPDATE OF u", "u2"],
  ["SELECT (SELECT n FROM u WHERE id = 2) FROM t WHERE id = 1 FOR UPDATE", "t1"],
])("%s locks %s", async (text, locked) => {
  const { server, session } = await filled();
  const other = await server.connect();
  expect((await session.run(`BEGIN; ${text}`)).at(-1)).not.toMatch(/^\w{5} /);
  const busy: string[] = [];
  for (const row of ["t1", "t2", "u1", "u2"]) {
    const [heard] = await other.run(`SELECT FROM ${row[0]} WHERE id = ${row[1]} FOR UPDATE NOWAIT`);
    if (heard?.startsWith("55P03") === true) busy.push(row);
  }
  expect(busy.join(" ")).toBe(locked);
});

test.each([
  ["FOR UPDATE NOWAIT", '55P03 could not obtain lock on row in relation "t"'],
  ["FOR SHARE SKIP LOCKED", "10"],
  ["FOR KEY SHARE", "10\n20"],
])("a query by key %s, while another transaction updates one of its rows", async (clause, result) => {
  const { server, session } = await filled();
  await (await server.connect()).run("BEGIN; UPDATE t SET n = 21 WHERE id = 2");
  expect(await session.run(`BEGIN; SELECT n FROM t WHERE id IN (1, 2) ${clause}`)).toEqual(["BEGIN", result]);
});

test("the outer one of two locking clauses takes its stronger lock", async () => {
  const { server, session } = await filled();
  await session.run("BEGIN; SELECT * FROM (SELECT n FROM t WHERE id = 1 LIMIT 1 FOR SHARE) s FOR UPDATE");
  const [result] = await (await server.connect()).run("SELECT n FROM t WHERE id = 1 FOR SHARE NOWAIT");
  expect(result).toMatch(/^55P03/);
});
