/** An operator finds and ends a blocking session of a complete node, with real PostgreSQL clients. */
// @slow
import type pg from "pg";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import type { SessionJson } from "../../api/sessions.ts";
import type { ObservedEvent } from "../../ports/observer.ts";
import { SecuredNode } from "../../server/testing/secured-node.ts";
import type { CliResult } from "../testing/run-cli.ts";
import { runInProcess } from "../testing/run-in-process.ts";

const events: ObservedEvent[] = [];
let node: SecuredNode;
let admin: pg.Client;

beforeAll(async () => {
  node = await SecuredNode.open({ observer: { observe: (event) => void events.push(event) } });
  vi.stubEnv("ALTHING_TOKEN", node.root.token);
  for (const name of ["ann", "bob"]) await node.addUser(name, "admin");
  admin = await node.connectSql("ann");
  await admin.query(`create extension pg_stat_statements;
    create table "sæti" (hall text, id int8, v text, primary key (hall, id)); insert into "sæti" values ('þing', -7, '');
    create table mixed (id int primary key, u uuid, d date, n numeric, b bool, t timestamptz, x text, j jsonb);
    create unique index mixed_key on mixed (u desc, d, n desc, b, t, x, j) nulls not distinct`);
});
afterAll(async () => {
  vi.unstubAllEnvs();
  await node.close();
});

const run = (...args: readonly string[]): Promise<CliResult> =>
  runInProcess([...args, "--endpoints", node.endpoint, "--timeout", "30s"]);

const stateOf = (query: Promise<unknown>): Promise<unknown> =>
  query.then(
    () => "done",
    (error: unknown) => (error as pg.DatabaseError).code,
  );

/** Returns when a statement of bob waits for a transaction of ann. */
async function block(holds: string, waits: string) {
  const [ann, bob] = [await node.connectSql("ann"), await node.connectSql("bob")];
  await ann.query(`begin; ${holds}`);
  const outcome = stateOf(bob.query(waits));
  const sessions = await vi.waitFor(async () => {
    const found = JSON.parse((await run("session", "list", "--json")).stdout) as { sessions: SessionJson[] };
    expect(found.sessions[0]?.blocks).toBe(1);
    return found.sessions;
  }, 30_000);
  const [holder, waiter] = sessions as [SessionJson, SessionJson];
  return { ann, holder, waiter, outcome };
}

describe("a blocked statement", () => {
  test("is explained with its table, row, user and address, but no constants (sessions-api/no-constants)", async () => {
    const { holder, waiter, outcome } = await block(`update "sæti" set v = 'secret'`, `delete from "sæti" -- secret`);
    const row = "row (hall, id)=(þing, -7) of table public.sæti";
    const [sessions, list] = [await run("session", "list"), await run("tx", "list")];
    const why = await run("tx", "why", waiter.transaction ?? "");
    expect(sessions.stdout).toMatch(
      new RegExp(`^${waiter.pid} +1 +bob +althing +127.* waiting .* ${holder.pid} `, "m"),
    );
    expect(sessions.stderr).toContain(`Session ${holder.pid} blocks 1 session at ${row}. To end it:`);
    expect(list.stdout).toContain(`waits for ${row}`);
    expect(why.stdout.split("\n").slice(1)).toEqual([
      expect.stringMatching(/^\| session \d+: bob on althing from 127\.0\.0\.1:\d+, active for /),
      '| statement: delete from "sæti"',
      expect.stringContaining(`  ${row} is held by ${holder.transaction}: open`),
      expect.stringMatching(/^ {2}\| session \d+: ann on althing from 127.*, idle in transaction for /),
      '  | last statement: begin; update "sæti" set v = $1',
      "",
      expect.stringContaining(`session terminate ${holder.pid}`),
      "",
    ]);
    expect(JSON.stringify([sessions, list, why])).not.toContain("secret");

    expect((await run("session", "cancel", String(holder.pid))).stderr).toContain("It keeps its locks");
    expect((await run("session", "terminate", String(holder.pid))).stdout).toContain("Terminated session");
    expect(await outcome).toBe("done");
    expect(await run("session", "terminate", String(holder.pid))).toMatchObject({ code: 4 });
    expect((await run("audit", "list")).stdout).toMatch(new RegExp(`sessions.terminate +${holder.pid} +success`));
  });

  const uuid = "0a0b0c0d-0000-4000-8000-00000000ff01";
  const values = `'${uuid}', '1999-12-31', -0.0125, true, '2026-01-02 03:04:05Z', null, '{}'`;
  test.each([
    ["lock mixed", "insert into mixed values (1)", { object: "table public.mixed" }],
    ["select pg_advisory_xact_lock(3)", "select pg_advisory_lock(3)", { object: "advisory lock 3" }],
    [
      `insert into mixed values (1, ${values})`,
      `insert into mixed values (2, ${values})`,
      {
        object: "index mixed_key of table public.mixed",
        row: `(u, d, n, b, t, x, j)=(${uuid}, 1999-12-31, -0.0125, t, 2026-01-02 03:04:05+00, null, …)`,
      },
    ],
    [
      `insert into mixed values (1, ${values.replace("-0.0125", "1e131000")})`,
      `insert into mixed values (2, ${values.replace("-0.0125", "1e131000")})`,
      {
        object: "index mixed_key of table public.mixed",
        row: `(u, d, n, b, t, x, j)=(${uuid}, 1999-12-31, …, t, 2026-01-02 03:04:05+00, null, …)`,
      },
    ],
  ])("names the lock of `%s`, and can be cancelled", async (holds, waits, name) => {
    const { ann, waiter, outcome } = await block(holds, waits);
    expect(waiter.waitsFor).toEqual(name);
    expect(JSON.parse((await run("tx", "list", "--json")).stdout)).toMatchObject({
      transactions: [{ session: { user: "bob" }, waitsFor: [{ name, session: { user: "ann" } }] }],
    });
    expect((await run("session", "cancel", String(waiter.pid))).stdout).toContain("Cancelled the statement");
    expect(await outcome).toBe("57014");
    await ann.query("rollback");
  });

  test("continues when the holder exceeds the default timeout of its role", async () => {
    await admin.query("alter role ann set idle_in_transaction_session_timeout = '200ms'");
    const [ann, bob] = [await node.connectSql("ann"), await node.connectSql("bob")];
    await admin.query("alter role ann reset all");
    await ann.query("begin; lock mixed");
    expect(await stateOf(bob.query("insert into mixed values (9)"))).toBe("done");
  });
});

test("session top shows the statements of pg_stat_statements", async () => {
  await admin.query("select pg_stat_statements_reset()");
  for (const seconds of [0.02, 0.03]) await admin.query(`select pg_sleep(${seconds}) /* secret */`);
  expect((await run("session", "top")).stdout).toMatch(/ 2 +[\d.]+ ms .* 2 +althing +ann +select pg_sleep\(\$1\)$/m);
});

test("the cluster setting turns the slow-query log of open sessions on and off", async () => {
  const logged = async (text: string): Promise<readonly ObservedEvent[]> => {
    events.length = 0;
    await admin.query(text);
    return events.filter(({ type }) => type === "slow-statement");
  };
  expect(await logged("select pg_sleep(0.02)")).toEqual([]);
  await run("setting", "set", "sql.log_min_duration_statement", "10ms");
  expect((await admin.query("show log_min_duration_statement")).rows).toEqual([{ log_min_duration_statement: "10ms" }]);
  expect(await logged("select pg_sleep(0.02)")).toMatchObject([
    { user: "ann", database: "althing", client: "127.0.0.1", statement: "select pg_sleep($1)", rows: 1 },
  ]);
  await run("setting", "set", "sql.log_min_duration_statement", "off");
  expect(await logged("select pg_sleep(0.02)")).toEqual([]);
});
