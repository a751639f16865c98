/** Statements that meet a row whose writer has prepared, and is not decided (`txn/gateway/undecided-wait.ts`). */
import { describe, expect, test } from "vitest";
import { assert } from "../../base/assert.ts";
import type { RequestOf } from "../../txn/tablet-protocol.ts";
import { MemoryServer } from "./testing/memory-server.ts";

const NEXT = "select id from jobs where state = 'new' order by id limit 1 for update skip locked";

/** Job 1 is being set to `done` by a transaction that stays undecided until `commit` is called. */
async function setUp(index = "") {
  const server = new MemoryServer();
  const [writer, a] = [await server.connect(), await server.connect(server.newServer(2))];
  await a.run(`create table jobs (id int primary key, state text); ${index};
    insert into jobs select i, 'new' from generate_series(1, 3) i; create table other (id int); table jobs`);
  await writer.run("begin; update jobs set state = 'done' where id = 1");
  const { link } = server.cluster;
  const commits: RequestOf<"one-phase-commit">[] = [];
  link.onSend = (request) => {
    const isWriter = request.type === "one-phase-commit" && commits.length === 0;
    if (isWriter) commits.push(request);
    return isWriter ? "lost" : undefined;
  };
  void writer.start("commit");
  await server.cluster.pass(10);
  const [request] = commits;
  const keys = request?.work.writes.map(({ key }) => key) ?? [];
  const [anchor] = keys;
  assert(request !== undefined && anchor !== undefined, "the writer has begun to commit");
  const { transaction, at } = request;
  link.send(anchor, { ...request, type: "prepare", attempt: 1, anchor }, 1_000, () => undefined);
  await server.cluster.pass(10);
  const commit = (): void => {
    const decision = { type: "committed", attempt: 1, at } as const;
    link.send(anchor, { type: "resolve", transaction, decision, keys }, 1_000, () => undefined);
  };
  /** The last result of the statements, or "waits" if they take more than `ms`. */
  const within = async (ms: number, text: string): Promise<string | undefined> => {
    let result: string | undefined = "waits";
    void a.start(text).then((results) => (result = results.at(-1)));
    await server.cluster.pass(ms);
    return result;
  };
  return { server, link, a, commit, within };
}

describe("undecided/deadline", () => {
  test.each([
    "select from jobs for update nowait",
    "select from jobs where id = 1 for update nowait",
    "set lock_timeout = 1200; table jobs",
    "set lock_timeout = 1200; select from jobs where id in (1, 2)",
    "set lock_timeout = 1200; update jobs set state = 'x'",
    "set lock_timeout = 1200; insert into jobs values (1)",
  ])("%s fails with 55P03", async (text) => {
    const { within } = await setUp();
    expect(await within(1_600, text)).toMatch(/^55P03 /);
  });

  test("a read that the writer's end comes in time for sees its write", async () => {
    const { server, a, commit } = await setUp();
    const reading = a.start("set lock_timeout = 3000; select state from jobs where id = 1");
    await server.cluster.pass(1_500);
    commit();
    expect((await server.until(reading)).at(-1)).toBe("done");
  });

  test("an unavailable tablet is no lock timeout", async () => {
    const { server, link, a } = await setUp();
    link.onSend = ({ type }) => (type === "read" ? { type: "unavailable", why: "no leader" } : undefined);
    const reading = a.start("set lock_timeout = 10; select state from jobs where id = 2");
    await server.cluster.pass(300);
    link.onSend = () => undefined;
    expect((await server.until(reading)).at(-1)).toBe("new");
  });
});

describe("undecided/skipped", () => {
  test.each(["", "create index on jobs (state, id)"])("SKIP LOCKED takes the next row: %s", async (index) => {
    const { within } = await setUp(index);
    expect(await within(800, `set enable_seqscan = off; ${NEXT}`)).toBe("2");
  });

  test("a row whose writer commits between the read and the lock is not taken", async () => {
    const { link, commit, within } = await setUp();
    const send = link.send.bind(link);
    link.send = (key, request, timeoutMs, done) =>
      send(key, request, timeoutMs, (response) => {
        if (request.type !== "scan" || response.type !== "rows") return done(response);
        commit();
        link.clock.timer(10, () => done(response));
      });
    expect(await within(800, NEXT)).toBe("2");
  });

  test("the rows of a table that is not locked are waited for", async () => {
    const { within } = await setUp();
    const text = "select from other where id not in (select id from jobs) for update skip locked";
    expect(await within(800, `insert into other values (1); ${text}`)).toBe("waits");
  });
});
