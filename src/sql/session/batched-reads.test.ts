/** Requests with many ranges or many locks. Results are compared in `query/differential.test.ts`. */
// @slow
import { describe, expect, test } from "vitest";
import { timestamp } from "../../base/timestamp.ts";
import type { TabletRequest } from "../../txn/tablet-protocol.ts";
import { MemoryServer, type TestSession, withBatchesOf } from "./testing/memory-server.ts";

async function blog(): Promise<{ readonly server: MemoryServer; readonly session: TestSession }> {
  const server = new MemoryServer();
  const session = await server.connect();
  await session.run(`CREATE TABLE author (id int PRIMARY KEY, name text);
    CREATE TABLE post (id int PRIMARY KEY, author int, title text); CREATE INDEX ON post (author, id);
    INSERT INTO author SELECT i, 'é' || i FROM generate_series(1, 60) i;
    INSERT INTO post SELECT i, 1 + i % 50, 'ü' || i FROM generate_series(1, 150) i`);
  server.cluster.link.readsNow = false;
  return { server, session };
}

/** The types of the requests that a statement sends, without reads of the catalog's version. */
async function requestsOf(server: MemoryServer, session: TestSession, text: string): Promise<string> {
  const { sent } = server.cluster.link;
  const from = sent.length;
  expect((await session.run(text)).join()).not.toMatch(/^[0-9A-Z]{5} /);
  const isShown = (request: TabletRequest): boolean => request.type !== "read" || request.keys.length > 1;
  return sent
    .slice(from)
    .flatMap((request) => (isShown(request) ? request.type : []))
    .join(" ");
}

const PAGE = "FROM author a ORDER BY a.id LIMIT 20";
const COUNT = "(SELECT count(*) FROM post WHERE author = a.id)";
const NEWEST = "SELECT title FROM post WHERE author = a.id ORDER BY id DESC LIMIT 2";

const queries = [
  [`SELECT id, ${COUNT} ${PAGE}`, "scan scan-ranges"],
  [`SELECT id, EXISTS (SELECT FROM post WHERE author = a.id) ${PAGE}`, "scan scan-ranges"],
  [`SELECT id, ARRAY(${NEWEST}) ${PAGE}`, "scan scan-ranges read"],
  [`SELECT id, (SELECT title FROM post WHERE id = a.id * 2) ${PAGE}`, "scan read"],
  [`SELECT title FROM (SELECT id ${PAGE}) a, LATERAL (${NEWEST}) p`, "scan scan-ranges read"],
  [`SELECT title FROM (SELECT id ${PAGE}) a JOIN post ON author = a.id`, "scan scan-ranges read"],
  [
    "SELECT a.id, count(p.id) FROM author a LEFT JOIN post p ON author = a.id GROUP BY 1 ORDER BY 1 LIMIT 20",
    "scan scan-ranges read",
  ],
  ["SELECT name FROM post p JOIN author a ON a.id = p.author ORDER BY p.id LIMIT 20", "scan read"],
  ["SELECT id FROM post WHERE (author, title) > (3, 'ü2') ORDER BY author, id, title LIMIT 10", "scan read"],
  ["SELECT title FROM post WHERE author IN (1, 5, 9, 51, 70)", "scan-ranges read"],
] as const;

describe("many ranges in one request", () => {
  test("a page of 20 rows takes one request for each table and index", async () => {
    const { server, session } = await blog();
    for (const [text, requests] of queries) expect(await requestsOf(server, session, text), text).toBe(requests);
  });

  test("a LIMIT that is not a constant sets the size of the first page below a join", async () => {
    const { server, session } = await blog();
    const text = "SELECT name FROM post p JOIN author a ON a.id = p.author ORDER BY p.id LIMIT $1";
    await session.run(`PREPARE page (int) AS ${text}`);
    expect(await requestsOf(server, session, "EXECUTE page (10)")).toBe("scan read");
    expect(server.cluster.link.sent.findLast(({ type }) => type === "scan")).toMatchObject({ limit: 10 });
  });

  test("batched-reads/invisible: own writes, failed requests and batch sizes change no result", async () => {
    const { server, session } = await blog();
    const results = async (one: TestSession): Promise<readonly (readonly string[])[]> => {
      await one.run(`BEGIN; DELETE FROM post WHERE id % 3 = 0 OR author = 5;
        INSERT INTO post SELECT 200 + i, i % 4, 'new' FROM generate_series(1, 20) i`);
      const all = [];
      for (const [text] of queries) all.push(await one.run(text));
      await one.run("ROLLBACK");
      return all;
    };
    const single = await results(await server.connect(server.newServer(2, withBatchesOf(1))));
    expect(single[0]?.[0]).toMatch(/^1\|7\n2\|7\n3\|7\n4\|2\n5\|0\n/);
    expect(await results(session)).toEqual(single);
    expect(await results(await server.connect(server.newServer(3, withBatchesOf(3))))).toEqual(single);
    server.cluster.link.onSend = ({ type }) => (type === "scan-ranges" ? { type: "unknown" } : undefined);
    expect(await results(session)).toEqual(single);
  });

  test("batched-reads/invisible: the key of a row that is not evaluated raises no error", async () => {
    const { session } = await blog();
    const count = "(SELECT count(*) FROM post WHERE author = 6 / (a.id - 3))";
    const from = "FROM author a ORDER BY id LIMIT 5";
    expect(await session.run(`SELECT CASE WHEN id <> 3 THEN ${count} END ${from}`)).toEqual(["0\n0\n∅\n3\n3"]);
    expect(await session.run(`SELECT ${count} ${from}`)).toEqual(["22012 division by zero"]);
  });

  test("SERIALIZABLE validates the ranges, also the empty ones", async () => {
    const { server, session } = await blog();
    await session.run("BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT id FROM post WHERE author IN (1, 55, 56)");
    await (await server.connect()).run("INSERT INTO post VALUES (999, 55, '')");
    expect((await session.run("UPDATE author SET name = '' WHERE id = 1; COMMIT")).at(-1)).toMatch(/^40001/);
  });

  test.each([3, 40])("tablet-leader/read-waits: no commit is placed below a read of %i ranges", async (count) => {
    const { server, session } = await blog();
    const { link } = server.cluster;
    const at = timestamp((await link.take(1)) + 1_000_000_000);
    const scans = Array.from({ length: count }, (_, i) => ({
      range: { from: Uint8Array.of(9, i), to: Uint8Array.of(9, i + 1) },
      limit: 1,
    }));
    await session.run("INSERT INTO author VALUES (99, '')");
    const commit = link.sent.findLast((request) => request.type === "one-phase-commit");
    if (commit === undefined) throw new Error("the insert has committed");
    const send = (request: TabletRequest): Promise<unknown> =>
      server.until(new Promise((resolve) => link.send(Uint8Array.of(9), request, 1_000, resolve)));
    await send({ type: "scan-ranges", at, scans, reverse: false, rowsMax: 10, transaction: undefined });
    const writes = [{ key: Uint8Array.of(9, count - 1, 7), value: Uint8Array.of(1), strength: "update" } as const];
    const work = { ...commit.work, writes, locks: [], absent: [] };
    expect(await send({ ...commit, at: await link.take(1), work })).toEqual({ type: "write-too-old", after: at });
  });
});

describe("many locks in one request", () => {
  const LOCK = "SELECT id FROM author WHERE id <= 20 ORDER BY id FOR UPDATE";

  test("free rows take one request", async () => {
    const { server, session } = await blog();
    await session.run("BEGIN");
    // Without a catalog lease, the lock of the table precedes the read (table-lock/before-read).
    expect(await requestsOf(server, session, LOCK)).toBe("lock scan try-locks");
  });

  test.each(["delivered", "lost"])("lock-order/no-later-locks holds if the response is %s", async (response) => {
    const { server, session } = await blog();
    const [first, third] = [await server.connect(), await server.connect()];
    await first.run("BEGIN; SELECT FROM author WHERE id = 5 FOR UPDATE");
    let isFirst = response === "lost";
    const retry = Promise.withResolvers<void>();
    server.cluster.link.onSend = (request) => {
      if (request.type === "lock" && request.waitMs > 0) retry.resolve();
      if (request.type !== "try-locks" || !isFirst) return undefined;
      isFirst = false;
      return "lost-response";
    };
    const waiting = session.start(`BEGIN; ${LOCK}`);
    await server.until(retry.promise);
    expect(await third.run("SELECT id FROM author WHERE id IN (6, 20) FOR UPDATE NOWAIT")).toEqual(["6\n20"]);
    await first.run("COMMIT");
    expect((await server.until(waiting))[1]?.split("\n")).toHaveLength(20);
    expect(await third.run("SELECT id FROM author WHERE id <= 21 FOR UPDATE SKIP LOCKED")).toEqual(["21"]);
  });

  test("locks whose response was lost are released before the statement waits", async () => {
    const { server, session } = await blog();
    const { link } = server.cluster;
    const keys: Uint8Array[] = [];
    link.onSend = (request) => {
      if (request.type !== "try-locks" || keys.length > 0) return undefined;
      keys.push(...request.locks.map(({ key }) => key));
      return "lost-response";
    };
    const from = link.sent.length;
    await session.run(`BEGIN; ${LOCK}`);
    expect(link.sent.slice(from).find(({ type }) => type === "unlock")).toMatchObject({ keys });
  });
});
