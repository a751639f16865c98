/** The slow-query log, on a simulated clock. */
// @slow
import { describe, expect, it } from "vitest";
import type { ObservedEvent } from "../../ports/observer.ts";
import { MemoryServer } from "../session/testing/memory-server.ts";

async function setUp(clusterMs = 1_000) {
  const events: ObservedEvent[] = [];
  const observer = {
    observe: (event: ObservedEvent) => {
      if (event.type === "slow-statement") events.push(event);
    },
  };
  const memory = new MemoryServer([], { observer, slowStatementMs: () => clusterMs });
  const [a, b] = [await memory.connect(), await memory.connect()];
  await a.run("create table t (id int primary key, v text); insert into t values (1, '')");
  events.length = 0;
  return { memory, a, b, events, logged: () => events.splice(0).map(({ statement }) => statement) };
}

describe("the slow-query log", () => {
  it("has the statements that reach the threshold, with their lock waits and failures", async () => {
    const { memory, a, b, events } = await setUp();
    await a.run("select pg_sleep(0.5); select pg_sleep(0.7)");
    await a.run("begin; update t set v = 'a'");
    expect(events).toEqual([]);
    await b.run("set lock_timeout = '2s'");
    await b.run("update t set v = 'b'");
    const waiting = b.start("delete from t");
    await memory.cluster.pass(1_500);
    await a.run("commit");
    await memory.until(waiting);
    expect(events).toMatchObject([
      { statement: "update t set v = $1", failed: true, pid: b.session.processId, user: "althing" },
      { statement: "delete from t", rows: 1, durationMs: expect.toSatisfy((ms: number) => ms >= 1_500 && ms < 2_000) },
    ]);
  });

  it("has no constants, parameters, comments or passwords (slow-log/no-data)", async () => {
    const { memory, a, events } = await setUp(0);
    await a.run("create role r password 'secret' /* secret */");
    await a.run("select 1; alter role r password $$secret$$; set app.key = secret");
    await a.run("select 'secret'::int");
    for (let i = 0; i < 3; i++) await a.run(`select v from t where id = 1 and v <> 'secret ${i}'`);
    await memory.until(a.session.prepare("", "update t set v = $1", []));
    await a.session.bind("", "", ["secret"]);
    await memory.until(a.session.execute("", 0, true));
    expect(events).toHaveLength(9);
    expect(JSON.stringify(events)).not.toContain("secret");
  });

  it("excludes the time between the fetches of a client (slow-log/server-time)", async () => {
    const { memory, a, logged } = await setUp();
    for (const [text, expected] of [
      ["select generate_series(1, 100000)", []],
      ["select pg_sleep(1), generate_series(1, 100000)", ["select pg_sleep($1), generate_series($2, $3)"]],
    ] as const) {
      await memory.until(a.session.prepare("", text, []));
      await a.session.bind("p", "", []);
      for (let fetch = 0; fetch < 2; fetch++) {
        await memory.until(Promise.resolve(a.session.execute("p", 1)).then((result) => a.textOf(result)));
        await memory.cluster.pass(2_000);
      }
      await memory.until(a.session.closePortal("p"));
      expect(logged()).toEqual(expected);
    }
  });

  it("has COPY in both directions", async () => {
    const { memory, a, events } = await setUp(0);
    const load = async (): Promise<void> => {
      for await (const result of a.session.query("copy t from stdin; copy t to stdout")) {
        if (result.type === "copy-in") await result.write(Buffer.from("2\ta\n")).then(() => result.finish());
        if (result.type === "copy-out") while ((await result.next()) !== undefined);
      }
    };
    await memory.until(load());
    expect(events).toMatchObject([{ rows: 1 }, { rows: 2 }]);
  });

  it("follows log_min_duration_statement, which only an administrator can set", async () => {
    const { a, logged } = await setUp();
    await a.run("set log_min_duration_statement = -1");
    await a.run("select pg_sleep(2)");
    expect([await a.run("show log_min_duration_statement"), logged()]).toEqual([["-1"], []]);
    await a.run("reset log_min_duration_statement; create role r; set role r");
    expect(await a.run("show log_min_duration_statement")).toEqual(["1s"]);
    for (const prefix of ["", "alter role r "])
      expect(await a.run(`${prefix}set log_min_duration_statement = -1`)).toEqual([expect.stringMatching(/^42501/)]);
  });
});
