/** Sequences with CACHE 1 on several nodes. Larger caches are tested in `session/read-committed.test.ts`. */
import { describe, expect, test } from "vitest";
import { MemoryServer } from "../session/testing/memory-server.ts";

async function setUp({ isLocal = false } = {}) {
  const server = new MemoryServer();
  const [a, b] = [await server.connect(), await server.connect(server.newServer(2))];
  await a.run("create sequence s; create table t (id serial primary key, n int)");
  const { link } = server.cluster;
  link.readsNow = isLocal;
  const sent = (type: string): number => link.sent.filter((request) => request.type === type).length;
  const next = async (session: typeof a): Promise<number> =>
    Number(await server.until(session.start("select nextval('s')")));
  return { server, link, a, b, sent, next };
}

const upTo = (count: number): number[] => Array.from({ length: count }, (_, i) => i + 1);

describe("sequence/in-order", () => {
  test.each([true, false])("nodes take turns without a gap, with one commit per block (local: %s)", async (isLocal) => {
    const { a, b, sent, next } = await setUp({ isLocal });
    const [commits, values] = [sent("one-phase-commit"), [] as number[]];
    for (let i = 0; i < 70; i++) values.push(await next(i % 2 === 0 ? a : b));
    expect(values).toEqual(upTo(70));
    expect(sent("one-phase-commit") - commits).toBeLessThan(6); // three blocks, and the catalog leases
    expect(await a.run("select last_value, is_called from s")).toEqual(["70|t"]);
  });

  test("tickets/one-leader: a new leader skips the rest of the block", async () => {
    const { link, a, b, next } = await setUp();
    expect([await next(a), await next(b)]).toEqual([1, 2]);
    link.changeLeaders();
    expect([await next(b), await next(a)]).toEqual([33, 34]);
  });

  test("sequence/growing-blocks: a busy sequence needs few commits, and a quiet one skips few values", async () => {
    const { server, link, a, sent, next } = await setUp({ isLocal: true });
    const commits = sent("one-phase-commit");
    for (let i = 0; i < 480; i++) await next(a);
    expect(sent("one-phase-commit") - commits).toBeLessThan(8);
    await server.cluster.pass(10_000);
    link.changeLeaders();
    const first = await next(a);
    link.changeLeaders();
    expect(await next(a)).toBe(first + 32);
  });

  test("values increase although requests, responses and leaders are lost", async () => {
    const { link, a, b, next } = await setUp();
    let requests = 0;
    link.servesProbes = true;
    link.onSend = ({ type }) => {
      if (type !== "draw" && type !== "one-phase-commit") return undefined;
      if (++requests % 23 === 0) link.changeLeaders();
      return requests % 7 === 0 ? "lost-response" : requests % 11 === 0 ? "lost" : undefined;
    };
    const values: number[] = [];
    for (let i = 0; i < 40; i++) values.push(await next(i % 3 === 0 ? a : b));
    expect(values).toEqual([...new Set(values)].sort((x, y) => x - y));
  });

  test("setval and ALTER SEQUENCE take effect at the exact position, on all nodes", async () => {
    const { a, b, next } = await setUp();
    expect([await next(a), await next(b)]).toEqual([1, 2]);
    await a.run("alter sequence s increment 10");
    expect([await next(b), await next(a)]).toEqual([12, 22]);
    await b.run("select setval('s', 100)");
    expect([await next(a), await next(b)]).toEqual([110, 120]);
    await a.run("alter sequence s cache 5");
    expect(await next(b)).toBe(130);
    await a.run("alter sequence s cache 1");
    expect([await next(b), await next(a)]).toEqual([140, 150]);
  });

  test("concurrent calls of a node share a request", async () => {
    const { server, a, sent, next } = await setUp();
    const sessions = await Promise.all(upTo(10).map(() => server.connect()));
    for (const session of sessions) await next(session);
    const before = sent("draw");
    const values = await server.until(Promise.all(sessions.map((session) => session.start("select nextval('s')"))));
    expect(values.map(Number).sort((x, y) => x - y)).toEqual(upTo(20).slice(10));
    expect(sent("draw") - before).toBeLessThan(5);
    expect(await next(a)).toBe(21);
  });
});

describe("sequence/runs", () => {
  test("an INSERT takes the values of its rows with one request", async () => {
    const { a, b, sent } = await setUp();
    await a.run("insert into t (n) values (0)");
    const before = sent("draw");
    expect(await b.run("insert into t (n) values (1), (2), (3), (4) returning id")).toEqual(["2\n3\n4\n5"]);
    expect(sent("draw") - before).toBe(1);
  });

  test.each([
    ["insert into t (n) select generate_series(1, 5000)", "t_id_seq"],
    ["select count(nextval('s')) from generate_series(1, 5000)", "s"],
  ])("%s needs few requests, and leaves no gap", async (statement, sequence) => {
    const { server, a, b, sent } = await setUp();
    await server.until(a.start(statement));
    expect(sent("draw")).toBeLessThan(150);
    await server.cluster.pass(10);
    expect(await b.run(`select nextval('${sequence}')`)).toEqual(["5001"]);
  });

  test("tickets/last-draw: a run is not returned after a later value was taken, or twice", async () => {
    const { server, link, a, b } = await setUp();
    const [first, second] = [a, b].map((session) => session.start("select nextval('s') from generate_series(1, 300)"));
    const values = (await server.until(Promise.all([first, second]))).flatMap((rows) => rows?.[0]?.split("\n") ?? []);
    await server.cluster.pass(10);
    const returns = link.sent.filter((request) => request.type === "draw" && request.unused !== undefined);
    expect(returns.length).toBeGreaterThan(0);
    values.push(...(await a.run("select nextval('s')")));
    for (const request of returns) if (request.type === "draw") link.send(request.key, request, 1_000, () => undefined);
    await server.cluster.pass(10);
    const last = Number(await b.run("select nextval('s')"));
    expect(new Set(values).size).toBe(601);
    expect(last).toBeGreaterThan(Math.max(...values.map(Number)));
  });
});
