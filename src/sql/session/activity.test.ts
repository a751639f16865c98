/** The activity views and signals, with sessions on two nodes. */
// @slow
import { describe, expect, it } from "vitest";
import type { ActivityRequest } from "../contract/activity.ts";
import { ENTRIES_MAX, normalizedOf, StatementStatistics } from "../services/statement-statistics.ts";
import { loadParser, parseStatements } from "../syntax/parse-statement.ts";
import type { LocalSqlServer } from "./sql-server.ts";
import { MemoryServer, type TestSession } from "./testing/memory-server.ts";

async function setUp() {
  const memory = new MemoryServer();
  const silent = new Set<number>();
  const overJson = <T>(value: T): T => JSON.parse(JSON.stringify(value)) as T;
  const nodeOf = (node: number, peer: number): LocalSqlServer =>
    memory.newServer(node, {
      queryPeers: async (request: ActivityRequest) => {
        const server = peer === 2 ? here : there;
        const reports = silent.has(peer) ? undefined : overJson(await server.report(overJson(request)));
        return [{ node: peer, reports }];
      },
    });
  const [here, there] = [nodeOf(2, 3), nodeOf(3, 2)];
  const [a, b, observer] = [await memory.connect(here), await memory.connect(there), await memory.connect(here)];
  await a.run("create table t (id int primary key, n int); insert into t values (1, 0)");
  const idOf = ({ session }: TestSession): number => session.processId;
  const ask = async (text: string): Promise<string> => (await observer.run(text)).join();
  return { memory, here, there, silent, a, b, observer, idOf, ask };
}

describe("pg_stat_activity", () => {
  it("shows the state and the client's own text of sessions on all nodes", async () => {
    const { a, b, idOf, ask } = await setUp();
    const stateOf = (session: TestSession): Promise<string> =>
      ask(`select state, query, xact_start is null, wait_event from pg_stat_activity where pid = ${idOf(session)}`);
    for (const id of [7, 8, 9]) await b.run(`select n from t where id = ${id}`);
    expect(await stateOf(b)).toBe("idle|select n from t where id = 9|t|ClientRead");
    await a.run("begin");
    expect(await stateOf(a)).toBe("idle in transaction|begin|f|ClientRead");
    await a.run("select 1 / 0");
    expect(await stateOf(a)).toBe("idle in transaction (aborted)|select 1 / 0|f|ClientRead");
    expect(await ask("select count(*) from pg_stat_activity where state = 'active'")).toBe("1");
    expect(await ask("select numbackends, sessions from pg_stat_database where datname = 'althing'")).toBe("3|3");
  });

  it.each([2_000, 20_000])("hides constants if PASSWORD follows %i characters later", async (length) => {
    const { a, idOf, ask } = await setUp();
    await a.run(`do $$ declare pw text := 'hunter2'; begin ${" ".repeat(length)}
      perform format('alter role a password %L', pw); end $$`);
    expect(await ask(`select query from pg_stat_activity where pid = ${idOf(a)}`)).toBe("do $1");
  });

  it.each([
    ["update t set n = 1", "update t set n = 2", "transactionid|ShareLock|∅|∅"],
    ["lock t in share mode", "lock t", "relation|AccessExclusiveLock|t|∅"],
    ["select pg_advisory_xact_lock(7)", "select pg_advisory_lock_shared(7)", "advisory|ShareLock|∅|7"],
  ])("and pg_locks show a wait for `%s` on another node, which a cancel ends", async (holds, waits, lock) => {
    const { memory, a, b, idOf, ask } = await setUp();
    await a.run(`begin; ${holds}`);
    await b.run("begin");
    const waiting = b.start(waits);
    await memory.cluster.pass(400);
    expect(await ask("select pid, pg_blocking_pids(pid) from pg_stat_activity where wait_event_type = 'Lock'")).toBe(
      `${idOf(b)}|{${idOf(a)}}`,
    );
    expect(await ask("select locktype, mode, relation::regclass, objid from pg_locks where not granted")).toBe(lock);
    const holders = `select held.pid from pg_locks held, pg_locks wanted where held.granted and not wanted.granted
      and (held.locktype, held.relation, held.transactionid, held.objid)
        is not distinct from (wanted.locktype, wanted.relation, wanted.transactionid, wanted.objid)`;
    expect(await ask(holders)).toBe(String(idOf(a)));
    expect(await ask(`select pg_cancel_backend(${idOf(b)})`)).toBe("t");
    expect(await memory.until(waiting)).toEqual(["57014 canceling statement due to user request"]);
    expect(await ask("select count(*) from pg_locks where not granted")).toBe("0");
  });

  it("warns about a node that does not respond (activity/partial-results)", async () => {
    const { silent, b, observer, idOf, ask } = await setUp();
    silent.add(3);
    expect(await ask("select count(*) from pg_stat_activity")).toBe("2");
    expect(observer.received.notices.map(({ message }) => message)).toEqual([
      expect.stringContaining("node 3 did not"),
    ]);
    expect(await ask(`select pg_terminate_backend(${idOf(b)})`)).toBe("f");
  });

  it("hides and protects the sessions of other users (activity/own-sessions)", async () => {
    const { b, observer, idOf, ask } = await setUp();
    await b.run("create extension pg_stat_statements; select 'secret'");
    await b.run("select 'secret'");
    await observer.run("set role pg_read_all_data");
    expect(await ask(`select query, state from pg_stat_activity where pid = ${idOf(b)}`)).toBe(
      "<insufficient privilege>|∅",
    );
    expect(await ask("select distinct query from pg_stat_statements where userid = 10")).toBe(
      "<insufficient privilege>",
    );
    expect(await ask("select pg_stat_statements_reset()")).toMatch(/^42501/);
    for (const name of ["cancel", "terminate"])
      expect(await ask(`select pg_${name}_backend(${idOf(b)})`)).toMatch(/^42501/);
    await observer.run("set role pg_read_all_stats");
    expect(await ask(`select query from pg_stat_activity where pid = ${idOf(b)}`)).toBe("select 'secret'");
  });
});

describe("DROP DATABASE", () => {
  it("is rejected while another node has a session, which FORCE ends", async () => {
    const { memory, there, ask } = await setUp();
    await ask("create database shop");
    const client = await memory.connect(there, "shop");
    expect(await ask("drop database shop")).toBe('55006 database "shop" is being accessed by other users');
    expect(await ask("drop database shop with (force)")).toBe("DROP DATABASE");
    expect(await client.run("select 1")).toEqual(["57P01 terminating connection due to administrator command"]);
  });
});

describe("pg_stat_statements", () => {
  it("sums the executions of a statement with any constants on all nodes, until the reset", async () => {
    const { a, b, ask } = await setUp();
    await a.run("create extension pg_stat_statements");
    for (const id of [1, 1, 2]) await a.run(`select n from t where id = ${id}`);
    await b.run("SELECT n /* the count */ FROM t WHERE id=1;");
    await b.run("insert into t select g, length($$a$$ || e'\\'') from generate_series(5, 7) g");
    const query = "select query, calls, rows from pg_stat_statements where query ~ '^(select n|insert)' order by calls";
    expect(await ask(query)).toBe(
      "insert into t select g, length($1 || $2) from generate_series($3, $4) g|1|3\nselect n from t where id = $1|4|3",
    );
    await ask("select pg_stat_statements_reset()");
    await a.run("select n from t where id = 1");
    expect(await ask(query)).toBe("select n from t where id = $1|1|1");
  });

  it("names a statement of a script by its kind if it cannot be deparsed", async () => {
    await loadParser();
    const statements = parseStatements("begin as of system time '-1s'; commit");
    expect(statements.map((it) => normalizedOf(it, true).query)).toEqual(["<AsOfStmt>", "COMMIT"]);
  });

  it("evicts the least executed statements (statement-statistics/bounded)", () => {
    const statistics = new StatementStatistics();
    const record = (text: string): void =>
      statistics.record(
        { node: { SelectStmt: {} }, text },
        { database: 1, databaseName: "a", user: "a", isInScript: false },
        1,
        0,
      );
    for (let i = -2; i < ENTRIES_MAX; i++) record(i < 0 ? "often" : `t${i}`);
    expect(statistics.reports().length).toBeLessThanOrEqual(ENTRIES_MAX);
    expect(statistics.reports()[0]).toMatchObject({ query: "often", calls: 2 });
  });
});

it("session-roles/current-owner: the former owner of a database loses its privileges in open sessions", async () => {
  const { memory, there, silent, ask } = await setUp();
  await ask("create role ann login; grant select on t to pg_database_owner; alter database althing owner to ann");
  const ann = await memory.connect(there, "althing", "ann");
  const read = async (): Promise<string> => (await ann.run("select n from t")).join();
  expect([await read(), await read()]).toEqual(["0", "0"]);
  await ask("alter database althing owner to althing");
  expect(await read()).toMatch(/^42501 /);
  silent.add(3);
  await ask("alter database althing owner to ann");
  await memory.cluster.pass(40_000);
  expect(await read()).toBe("0");
});

it("DROP ROLE ends the role's idle sessions, with their locks", async () => {
  const { memory, here, there, ask } = await setUp();
  await ask("create role ann login");
  for (const [i, server] of [here, there].entries())
    await (await memory.connect(server, "althing", "ann")).run(`select pg_advisory_lock(${i})`);
  await ask("drop role ann");
  expect(await ask("select count(*) from pg_stat_activity where usename = 'ann'")).toBe("0");
  expect(await ask("select pg_advisory_lock(0), pg_advisory_lock(1)")).toBe("|");
});

it("the advisory locks of a session are free when pg_terminate_backend returns", async () => {
  const { a, b, idOf, ask } = await setUp();
  for (const [i, holder] of [a, b].entries()) {
    await holder.run(`select pg_advisory_lock(${i})`);
    expect(await ask(`select pg_terminate_backend(${idOf(holder)}, 1000) and pg_try_advisory_lock(${i})`)).toBe("t");
  }
});

describe("pg_stat_database", () => {
  it("counts the changed rows of all nodes, and no rollback for an empty result", async () => {
    const { a, b, ask } = await setUp();
    const counts = async (): Promise<readonly number[]> => {
      const columns = "xact_rollback, tup_inserted, tup_updated, tup_deleted";
      return (await ask(`select ${columns} from pg_stat_database where datname = 'althing'`)).split("|").map(Number);
    };
    const before = await counts();
    await a.run("insert into t (id) values (9001), (9002), (9003)");
    await b.run("update t set n = 5 where id in (9001, 9002)");
    await a.run("delete from t where id = 9003");
    await a.run("select from pg_class where relname = 'missing'");
    await b.run("begin; rollback");
    expect((await counts()).map((count, i) => count - (before[i] ?? 0))).toEqual([1, 3, 2, 1]);
  });
});
