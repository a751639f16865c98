/**
 * Two rare events together: an error, a cancel, a timeout, a client that leaves, another session, each in the middle of
 * something else.
 */
// @slow
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { SqlSession } from "../contract/sql-session.ts";
import { MemoryServer, TestSession } from "./testing/memory-server.ts";

async function setUp(...statements: readonly string[]) {
  const server = new MemoryServer();
  const a = await server.connect();
  const b = await server.connect(server.newServer(2));
  for (const text of statements) expect(await a.run(text)).not.toContainEqual(expect.stringMatching(/^\w{5} /));
  /** Begins a statement that waits for something. */
  const starts = async (session: TestSession, text: string) => {
    const state = { isDone: false };
    const result = session.start(text).finally(() => {
      state.isDone = true;
    });
    await server.cluster.pass(1_000);
    return { state, result };
  };
  return { server, a, b, starts };
}

/** COPY … FROM STDIN; the error's text if it fails. */
async function load(server: MemoryServer, { session }: TestSession, text: string, data: string): Promise<string> {
  const work = async (): Promise<string> => {
    for await (const result of session.query(text)) {
      if (result.type !== "copy-in") continue;
      await result.write(utf8(data));
      return await result.finish();
    }
    return "";
  };
  return await server.until(work().catch((error: unknown) => String(error)));
}

describe("the SQL clock", () => {
  const HISTORY = "create table h (at timestamptz primary key default clock_timestamp(), n int)";

  test("sql-clock/increasing: rows and transactions of one millisecond have distinct times", async () => {
    const { server, a } = await setUp(HISTORY);
    expect(await a.run("insert into h (n) select generate_series(1, 3000)")).toEqual(["INSERT 0 3000"]);
    const other = await server.connect();
    for (const session of [a, other, a]) {
      await session.run("insert into h values (now(), (select max(n) + 1 from h))");
    }
    const ranked = "select n, rank() over (order by at) from h";
    expect(await a.run(`select count(*) from (${ranked}) r where n = rank`)).toEqual(["3003"]);
  });

  test("sql-clock/bounded-lead: it stays near the wall clock, also if that steps back", async () => {
    const { server, a } = await setUp();
    const { clock } = server.cluster.link;
    const leadMs = async (): Promise<number> =>
      Number(await a.run("select extract(epoch from now()) * 1000")) - clock.wallMs();
    await a.run("select max(clock_timestamp()) from generate_series(1, 50000)");
    expect(await leadMs()).toBeLessThanOrEqual(10);
    clock.wallOffsetMs -= 60_000;
    expect(Math.abs(await leadMs())).toBeLessThan(5);
  });

  test("a time does not fit a Date, also on an idle node", async () => {
    const { server, a } = await setUp();
    server.cluster.link.clock.wallMs = () => 1_900_000_000_000;
    expect(await a.run("select now() = now()::timestamptz(3)")).toEqual(["f"]);
  });

  test("the activity views agree with now()", async () => {
    const { a } = await setUp();
    const own = "from pg_stat_activity where pid = pg_backend_pid()";
    expect(await a.run(`select xact_start = now(), query_start = now(), state_change = now() ${own}`)).toEqual([
      "t|t|t",
    ]);
    await a.run("declare earlier cursor with hold for select 1");
    await a.run("begin; declare later cursor with hold for select 1");
    expect(await a.run("select name from pg_cursors where creation_time >= now()")).toEqual(["later"]);
  });

  test("statement_timestamp() is the same in AFTER triggers and foreign key actions", async () => {
    const { server, a } = await setUp(
      "create table p (id int primary key); insert into p values (1)",
      "create table c (id int references p on delete cascade); insert into c values (1)",
      "create table seen (at timestamptz)",
      `create function note() returns trigger language plpgsql
         as $$ begin insert into seen values (statement_timestamp()); return null; end $$`,
      "create trigger note after delete on p for each row execute function note()",
      "create trigger note after delete on c for each row execute function note()",
      "begin",
    );
    const deleted = a.start("delete from p where pg_sleep(0.1) is not null returning statement_timestamp()");
    await server.cluster.pass(1_000);
    const [at] = await server.until(deleted);
    expect(await a.run("select at, count(*), at > now() from seen group by at")).toEqual([`${at}|2|t`]);
  });

  test("a statement starts its transaction at statement_timestamp(), and a procedure the next one later", async () => {
    const { server, a } = await setUp("create table seen (n int, is_same bool, at timestamptz)");
    const { clock } = server.cluster.link;
    const wallMs = clock.wallMs.bind(clock);
    let readings = 0;
    clock.wallMs = () => wallMs() + readings++;
    const same = "now() = statement_timestamp()";
    for (let i = 0; i < 3; i++) expect(await a.run(`select ${same}`)).toEqual(["t"]);
    await server.until(a.session.prepare("", `select ${same}, 1`, []));
    await a.session.bind("", "", []);
    expect(await server.until(a.textOf(await server.until(a.session.execute("", 0, true))))).toBe("t|1");
    await server.until(a.session.sync());
    await a.run(`do $$ begin for i in 1..2 loop
      insert into seen values (i, ${same}, statement_timestamp()); commit; end loop; end $$`);
    expect(await a.run("select array_agg(is_same order by n), count(distinct at) from seen")).toEqual(["{t,f}|1"]);
  });

  test("the parameter 'now' is not the time of the previous statement", async () => {
    const { server, a } = await setUp("select 1");
    const before = a.session.environment.transactionTimestamp;
    await server.cluster.pass(1_000);
    expect(a.session.environment.transactionTimestamp - before).toBeGreaterThan(900_000n);
  });
});

test("a frame offset is evaluated once for all partitions", async () => {
  const { a } = await setUp();
  const frame = "partition by g / 100 order by g rows (random() * 50)::int preceding";
  const sizes = `select g, count(*) over (${frame}) as size from generate_series(0, 999) g`;
  expect(await a.run(`select count(distinct size) from (${sizes}) s where g % 100 = 99`)).toEqual(["1"]);
});

describe("a plan that several sessions share", () => {
  test("has no constants of other settings, of another time, or of another database", async () => {
    const { server, a } = await setUp("create table t (at timestamptz)");
    const insert = "insert into t values ('2020-01-01 12:00')";
    await a.run(insert);
    await a.run("set timezone = 'America/New_York'");
    await a.run(insert);
    expect(await a.run("select count(distinct at) from t")).toEqual(["2"]);
    await a.run("insert into t values ('now')");
    await server.cluster.pass(2_000);
    await a.run("insert into t values ('now')");
    expect(await a.run("select count(distinct at) from t")).toEqual(["4"]);
    const connect = async (to = server.server): Promise<TestSession> => {
      const listener = { notice: () => undefined, notification: () => undefined, setting: () => undefined };
      const options = { user: "althing", database: "x", settings: new Map<string, string>(), listener };
      const heard = { notices: [], notifications: [], settings: new Map<string, string>() };
      return new TestSession(server, await server.until(to.open(options)), heard);
    };
    for (const rows of ["1", "2"]) {
      await a.run("create database x");
      const session = await connect();
      await session.run("create table u (n int)");
      await session.run(`insert into u values (${rows})`);
      expect(await session.run("select n from u")).toEqual([rows]);
      await server.until(session.session.close());
      const elsewhere = await connect(server.newServer(2));
      expect(await elsewhere.run("select 1")).toEqual(["1"]);
      expect(await a.run("drop database x")).toEqual(["DROP DATABASE"]);
      expect(await elsewhere.run("select n from u")).toEqual(["3D000 the database has been dropped"]);
    }
  });

  test("does not return other columns than were described", async () => {
    const { server, a } = await setUp("create table t (id int)");
    await server.until(a.session.prepare("s", "select * from t", []));
    await a.run("alter table t add column n int");
    await server.until(a.session.bind("", "s", []));
    const running = a.session.execute("", 0, true);
    await expect(server.until(running)).rejects.toThrow("cached plan must not change result type");
  });
});

describe("a change of the catalog on another node", () => {
  test("is known to statements without a plan, and to a query that begins without a table", async () => {
    const { server, a, b } = await setUp("create table t (id int primary key)", "insert into t values (2)");
    const union = "select 1 union all select id from t";
    expect(await b.run(union)).toEqual(["1\n2"]);
    await a.run("create table u (id int)");
    expect(await b.run(union)).toEqual(["1\n2"]);
    await a.run("create table v (id int)");
    expect(await b.run("analyze v")).toEqual(["ANALYZE"]);
    await a.run("create table w (id int)");
    expect(await b.run("begin; lock table w; commit")).toEqual(["BEGIN", "LOCK TABLE", "COMMIT"]);
    await a.run("create table x (id int)");
    expect(await b.run("explain (costs off) select * from x")).toEqual([expect.stringContaining("x")]);
    await a.run("create table y (id int)");
    expect(await load(server, b, "copy y from stdin", "1\n")).toBe("COPY 1");
    await a.run("create table z as select 1 as n");
    expect(await b.run("create table if not exists z as select 1 as n")).toEqual(["CREATE TABLE AS"]);
    expect(await b.run("select * from z")).toEqual(["1"]);
  });

  test("is visible to catalog queries (system/verified-version)", async () => {
    const { server, a } = await setUp();
    const c = await server.connect(server.newServer(3));
    await c.run("select 1");
    await a.run("create table jobs (id int)");
    expect(await c.run("select relname from pg_class where relname = 'jobs'")).toEqual(["jobs"]);
    await a.run("create table tasks (id int)");
    expect(await c.run("select to_regclass('tasks')")).toEqual(["tasks"]);
    await a.run("comment on table tasks is 'to do'");
    expect(await c.run("select obj_description('tasks'::regclass)")).toEqual(["to do"]);
  });

  test("does not retry a statement that has written (sql-session/safe-retry)", async () => {
    const { server, a, b, starts } = await setUp(
      "create table p (id int primary key)",
      "create table c (id int primary key, n int, p int references p deferrable)",
      "insert into p values (1), (2)",
      "insert into c values (1, 1, 1)",
    );
    const d = await server.connect();
    await a.run("begin; select * from c for update; insert into c values (5, 5, 1)");
    const updating = await starts(b, "update c set n = n + 1, p = 2 where id = 1");
    const inserting = await starts(d, "insert into c values (5, 1, 2)");
    await (await server.connect()).run("create table other (id int)");
    await a.run("rollback");
    expect(await server.until(inserting.result)).toEqual(["INSERT 0 1"]);
    expect(await server.until(updating.result)).toEqual(["UPDATE 1"]);
    await b.run("begin; set constraints all deferred; update c set p = 1 where id = 1");
    await a.run("create table another (id int)");
    expect(await b.run("commit")).toEqual(["COMMIT"]);
    expect(await a.run("select n, p from c order by id")).toEqual(["2|1\n1|2"]);
  });
});

describe("a cursor", () => {
  test("does not see what its transaction writes later (sql-txn/statement-snapshot)", async () => {
    const { a } = await setUp("create table t (id int primary key)", "insert into t select generate_series(1, 1500)");
    await a.run("begin");
    await a.run("insert into t values (1501)");
    await a.run("declare d cursor for select id from t");
    await a.run("update t set id = id + 10000 where id > 1000");
    await a.run("delete from t where id = 900");
    const rows = (await a.run("fetch all from d"))[0]?.split("\n") ?? [];
    expect([rows.length, rows.at(-1)]).toEqual([1501, "1501"]);
    expect(await a.run("select count(*), max(id) from t")).toEqual(["1500|11501"]);
  });

  test.each(["select n from t", "select n from t where id = 1"])(
    "has its snapshot before the first FETCH, also after DDL in its transaction: %s",
    async (query) => {
      const { a } = await setUp();
      await a.run("begin; create table t (id int primary key, n int); insert into t values (1, 7)");
      await a.run(`declare c cursor for ${query}`);
      await a.run("update t set n = 8");
      expect(await a.run("fetch all from c")).toEqual(["7"]);
    },
  );

  test.each([
    ["statement_timeout", "select pg_sleep(60)"],
    ["statement_timeout", "update t set id = 0 where id = 1"],
    ["a cancel request", "select pg_sleep(60)"],
  ])("continues after %s has ended `%s` during its prefetch (sql-txn/cursor-survives)", async (cause, text) => {
    const { server, a, starts } = await setUp(
      "create table t (id int primary key)",
      "insert into t select generate_series(1, 1500)",
    );
    let [scans, scansMax] = [0, 1];
    server.cluster.link.onSend = ({ type }) => (type === "scan" && ++scans > scansMax ? "lost" : undefined);
    await a.run("begin; declare c cursor for select id from t; savepoint s");
    expect(await a.run("fetch c")).toEqual(["1"]);
    if (cause === "statement_timeout") await a.run("set local statement_timeout = 500");
    const { result } = await starts(a, text);
    a.session.cancel();
    expect(await server.until(result)).toEqual([expect.stringMatching(/^57014 /)]);
    expect(scans).toBeGreaterThan(scansMax);
    scansMax = Number.POSITIVE_INFINITY;
    expect(await a.run("rollback to s; move 1498 c; fetch all c")).toEqual(["ROLLBACK", "MOVE 1498", "1500"]);
    expect(await a.run("commit")).toEqual(["COMMIT"]);
  });

  test("keeps its last rows, and ends with the savepoint or the transaction that opened it (txn-block/savepoint-restores)", async () => {
    const { a } = await setUp();
    await a.run("begin");
    await a.run("declare c cursor for select generate_series(1, 5000)");
    expect(await a.run("move 4500 in c")).toEqual(["MOVE 4500"]);
    expect(await a.run("fetch backward 2 from c")).toEqual(["4499\n4498"]);
    expect(await a.run("fetch 2 from c")).toEqual(["4499\n4500"]);
    await a.run("savepoint s");
    await a.run("declare d cursor with hold for select 1");
    expect(await a.run("fetch absolute 1 from c")).toEqual(["55000 cursor can only scan forward"]);
    await a.run("rollback to s");
    expect(await a.run("fetch from d")).toEqual(['34000 cursor "d" does not exist']);
    await a.run("rollback");
    await a.run("begin; declare e cursor with hold for select 1; rollback");
    expect(await a.run("fetch from e")).toEqual(['34000 cursor "e" does not exist']);
  });
});

test("a session that waits for nothing keeps its locks when the majority is briefly unavailable, because it would not notice their loss", async () => {
  const { server, b } = await setUp("create table t (id int primary key)");
  const gateway = server.cluster.newGateway();
  const c = await server.connect(server.newServer(3, { transactions: gateway }));
  await c.run("select pg_advisory_lock(1)");
  await c.run("begin");
  await c.run("insert into t values (1)");
  gateway.majorityLost(new AlthingError("GROUP_NO_LEADER", "Cannot continue the transaction: no majority"));
  await server.cluster.pass(100);
  expect(await b.run("select pg_try_advisory_lock(1)")).toEqual(["f"]);
  expect(await c.run("commit")).toEqual(["COMMIT"]);
});

test("a sequence read as a table is not behind what another node has given out", async () => {
  const { server, a } = await setUp("create sequence s cache 2");
  const other = await server.connect(server.newServer(3));
  const last = "select last_value, is_called from s";
  expect(await a.run(`${last}; select nextval('s'); ${last}`)).toEqual(["1|f", "1", "1|t"]);
  expect(await other.run("select nextval('s')")).toEqual(["33"]);
  expect(await a.run(last)).toEqual(["64|t"]);
});

describe("a statement that waits", () => {
  test("ends with its timeout, also one that the transaction has set, and with a cancel", async () => {
    const { server, a, b, starts } = await setUp("create table t (id int primary key)", "insert into t values (1)");
    await a.run("begin; delete from t");
    const ends = async (text: string, after: () => void = () => undefined): Promise<readonly string[]> => {
      const { state, result } = await starts(b, text);
      expect(state.isDone).toBe(false);
      after();
      await server.cluster.pass(4_000);
      expect(state.isDone).toBe(true);
      await b.run("rollback");
      return (await result).slice(-1);
    };
    expect(await ends("begin; set local lock_timeout = '3s'; delete from t")).toEqual([
      "55P03 canceling statement due to lock timeout",
    ]);
    expect(await ends("begin; set local statement_timeout = '3s'; delete from t")).toEqual([
      "57014 canceling statement due to statement timeout",
    ]);
    expect(await ends("select 1; delete from t", () => b.session.cancel())).toEqual([
      "57014 canceling statement due to user request",
    ]);
  });

  test("for an advisory lock does not get it after its client has left", async () => {
    const { server, a, b, starts } = await setUp();
    await a.run("select pg_advisory_lock(1)");
    await starts(b, "select pg_advisory_lock(1)");
    await server.until(b.session.close());
    // A session never waits for itself.
    expect(await a.run("select pg_advisory_lock_shared(1), pg_advisory_xact_lock(1)")).toEqual(["|"]);
    expect(await a.run("select pg_advisory_unlock(1)")).toEqual(["t"]);
    expect(await a.run("select pg_advisory_lock(2), pg_advisory_lock(2)")).toEqual(["|"]);
    const c = await server.connect();
    expect(await c.run("select pg_try_advisory_lock(1)")).toEqual(["f"]);
    expect(await a.run("select pg_advisory_unlock_shared(1)")).toEqual(["t"]);
    await server.cluster.pass(100);
    expect(await c.run("select pg_try_advisory_lock_shared(1), pg_try_advisory_lock(1)")).toEqual(["t|t"]);
    expect(await c.run("select pg_try_advisory_lock(2)")).toEqual(["f"]);
    await a.run("select pg_advisory_unlock_all()");
    await server.cluster.pass(100);
    expect(await c.run("select pg_try_advisory_lock(2)")).toEqual(["t"]);
  });

  test("for an advisory lock never waits for its own session", async () => {
    const { server, a, b } = await setUp();
    await a.run("select pg_advisory_lock_shared(1)");
    await a.run("begin");
    expect(await a.run("select pg_advisory_xact_lock(1)")).toEqual([""]);
    expect(await a.run("select pg_advisory_unlock(1), pg_advisory_unlock_shared(1)")).toEqual(["f|t"]);
    expect(await b.run("select pg_try_advisory_lock_shared(1)")).toEqual(["f"]);
    await a.run("commit");
    await server.cluster.pass(100);
    expect(await b.run("select pg_try_advisory_lock(1)")).toEqual(["t"]);
  });

  test.each(["pg_advisory_lock", "pg_advisory_xact_lock"])(
    "in %s stays behind a session that has taken over the lock of its transaction",
    async (take) => {
      const { server, a, b, starts } = await setUp();
      await a.run("begin; select pg_advisory_xact_lock(1)");
      const { state, result } = await starts(b, `select ${take}(1)`);
      expect(await a.run("select pg_advisory_lock(1); commit")).toEqual(["", "COMMIT"]);
      await server.cluster.pass(1_000);
      expect(state.isDone).toBe(false);
      expect(await a.run("select pg_advisory_unlock(1)")).toEqual(["t"]);
      expect(await server.until(result)).toEqual([""]);
    },
  );

  test("for an advisory lock ends with lock_timeout", async () => {
    const { a, b } = await setUp();
    await a.run("begin; select pg_advisory_xact_lock(1), pg_try_advisory_lock(1); commit");
    expect(await b.run("select pg_try_advisory_xact_lock(1), pg_try_advisory_lock_shared(1)")).toEqual(["f|f"]);
    await b.run("set lock_timeout = 50");
    for (const take of ["pg_advisory_lock", "pg_advisory_xact_lock"])
      expect(await b.run(`select ${take}(1)`)).toEqual(["55P03 canceling statement due to lock timeout"]);
  });

  test("prepared statements of one session have a limit", async () => {
    const { a } = await setUp();
    const long = `select '${"x".repeat(1_500_000)}'`;
    for (const name of ["one", "two"]) await a.run(`prepare ${name} as ${long}`);
    expect(await a.run(`prepare three as ${long}`)).toEqual(["53400 too many prepared statements"]);
    await a.run("deallocate one");
    expect(await a.run(`prepare three as ${long}`)).toEqual(["PREPARE"]);
  });
});

describe("a transaction", () => {
  test("does not begin again in the middle when its client has left", async () => {
    const { server, a, b } = await setUp("create table t (id int primary key)");
    const leave = async (session: SqlSession, text: string): Promise<void> => {
      for await (const result of session.query(text)) {
        if (result.type !== "rows") continue;
        await result.next();
        await session.close();
      }
    };
    const leaving = leave(b.session, "begin; insert into t values (1); select 1; create table u (); commit");
    await expect(server.until(leaving)).rejects.toThrow("terminating connection");
    expect(await a.run("select * from t")).toEqual([""]);
    expect(await a.run("select * from u")).toEqual(['42P01 relation "u" does not exist']);
  });

  test("of an idle client ends if the client has said so", async () => {
    const { server, a, b } = await setUp("create table t (id int primary key)", "insert into t values (1)");
    await b.run("set idle_in_transaction_session_timeout = '5s'");
    await b.run("begin; delete from t");
    await server.cluster.pass(6_000);
    expect(await a.run("delete from t")).toEqual(["DELETE 1"]);
    expect(() => b.session.sync()).toThrow("terminating connection");
  });

  test("of one statement is retried if the commit fails, before the client sees a row", async () => {
    const { server, a } = await setUp("create table t (id int primary key, n int)", "insert into t values (1, 1)");
    let rejections = 0;
    server.cluster.link.onSend = ({ type }) => {
      if (type !== "one-phase-commit" || ++rejections > 1) return undefined;
      return { type: "no", rejection: { type: "changed", key: utf8("k") } };
    };
    expect(await a.run("update t set n = n + 1 returning n")).toEqual(["2"]);
    expect(rejections).toBe(2);
    rejections = 0;
    expect(await a.run("select 1; update t set n = n + 1 returning n")).toEqual([
      "1", // the last statement fails before its command tag
      "40001 could not serialize access due to concurrent update",
    ]);
    expect(await a.run("select n from t")).toEqual(["2"]);
  });

  test("takes back LISTEN, and settings that came before an error in the same query; it begins only with BEGIN", async () => {
    const { a } = await setUp();
    await a.run("set transaction_isolation = 'serializable'");
    expect(a.session.transaction).toBe("none");
    await a.run("begin; listen x; savepoint s; listen y; rollback to s; commit; begin; unlisten *; rollback");
    await a.run("notify x; notify y");
    expect(a.received.notifications.map(({ channel }) => channel)).toEqual(["x"]);
    await a.run("set work_mem = '1MB'; select 1/0");
    expect(await a.run("show work_mem")).toEqual(["64MB"]);
  });

  test("loads into its own table what fits to the rows that it has inserted", async () => {
    const { server, a } = await setUp();
    await a.run("begin; create table t (id int primary key); insert into t values (1)");
    expect(await load(server, a, "copy t from stdin", "1\n")).toMatch(/duplicate key/);
    await a.run("rollback");
    await a.run("begin; create table t (id int primary key); insert into t values (1); delete from t");
    expect(await load(server, a, "copy t from stdin", "1\n2\n")).toBe("COPY 2");
    expect(await a.run("commit; select count(*) from t")).toEqual(["COMMIT", "2"]);
  });
});

test("EXPLAIN shows changes and where the rows are, and with ANALYZE applies them", async () => {
  const server = new MemoryServer();
  const placement = () => [
    { tablet: 7, from: new Uint8Array(0), nodes: [3, 1] },
    { tablet: 9, from: new Uint8Array(0), nodes: [1, 2] },
  ];
  const a = await server.connect(server.newServer(2, { placement }));
  await a.run("create table t (id int primary key, n int)");
  await a.run("insert into t select i, i from generate_series(1, 5) i");
  const plan = async (statement: string): Promise<readonly string[]> => (await a.run(statement))[0]?.split("\n") ?? [];
  expect(await plan("explain (costs off) update t set n = 0 where id = 3")).toEqual([
    "Update on t",
    "  ->  Index Scan using t_pkey on t",
    "        Index Cond: (t.id = 3)",
    "Rows of t: tablets 7, 9 on nodes 1, 2, 3",
  ]);
  expect(await a.run("select n from t where id = 3")).toEqual(["3"]);
  const made = await plan("explain (analyze, costs off, timing off) delete from t where id > 3 returning id");
  expect(made.slice(0, 2)).toEqual([
    "Delete on t (actual rows=2 loops=1)",
    expect.stringMatching(/->  Index Scan using t_pkey on t \(actual rows=2 loops=1\)$/),
  ]);
  expect(await a.run("select count(*) from t")).toEqual(["3"]);
  const [json = ""] = await a.run("explain (format json) insert into t values (9, 9)");
  expect(JSON.parse(json)).toMatchObject([
    { Plan: { "Node Type": "Insert on t" }, Tables: [{ Name: "t", Tablets: [7, 9], Nodes: [1, 2, 3] }] },
  ]);
  expect(await a.run("explain (format yaml) select 1")).toEqual([expect.stringMatching(/^0A000/)]);
});

test("an untyped value that is compared with a composite one is an anonymous record", async () => {
  const { a } = await setUp("create type pair as (a int, b text)", "create table t as select '(1,a)'::pair as v");
  for (const condition of ["v = '(1,a)'", "'(1,a)' < v", "v between '(1,a)' and '(2,a)'"])
    expect(await a.run(`select from t where ${condition}`)).toEqual([expect.stringMatching(/^0A000 .* anonymous/)]);
  expect(await a.run("select v = null, v = '(1,a)'::pair, row_to_json(null) from t")).toEqual(["∅|t|∅"]);
});

test("a row takes the entry of a non-unique index that another row of the statement vacates", async () => {
  const session = await new MemoryServer().connect();
  await session.run("create table t (id int primary key, n int); create index on t (n)");
  await session.run("insert into t values (1, 7), (2, 7)");
  expect(await session.run("update t set id = id + 1")).toEqual(["UPDATE 2"]);
  expect(await session.run("select id from t where n = 7 order by id")).toEqual(["2\n3"]);
});

test("the isolation level cannot change after EXPLAIN ANALYZE has written", async () => {
  const { a } = await setUp("create table t (n int)", "begin", "explain analyze insert into t values (1)");
  expect(await a.run("set transaction isolation level serializable")).toEqual([expect.stringMatching(/^25001 /)]);
});

test("RETURN QUERY applies the typmods of the result type", async () => {
  const { a } = await setUp(
    "create table t (n numeric(5, 2), v varchar(3))",
    "create function f(s varchar) returns setof t language plpgsql as 'begin return query select 1.234, s; end'",
  );
  expect(await a.run("insert into t select * from f('a') returning *")).toEqual(["1.23|a"]);
  expect(await a.run("insert into t select * from f('abcd')")).toEqual([expect.stringMatching(/^22001 /)]);
});

test("a simple query cannot fetch from a BINARY cursor", async () => {
  const { a } = await setUp("begin", "declare c binary cursor for select 1");
  expect(await a.run("select is_binary from pg_cursors; move 0 in c")).toEqual(["t", "MOVE 0"]);
  expect(await a.run("fetch c")).toEqual([expect.stringMatching(/^0A000 .*BINARY/)]);
});

test("EXPLAIN shows an expression that is evaluated once and used twice", async () => {
  const { a } = await setUp("create table t (a float8, b int)");
  const [plan] = await a.run("explain (costs off) select * from t where (a, b) > (random(), 1)");
  expect(plan).toContain("(LET field = random() IN ((t.a > field) OR ((t.a = field) AND (t.b > 1))))");
});

test("a row variable follows DDL of its routine, or fails", async () => {
  const { a } = await setUp("create table t (a int, b int, c int)", "insert into t values (1, 2, 3)");
  const run = async (body: string) =>
    (await a.run(`do $$ declare r t; begin ${body}; end $$; rollback`))[0]?.slice(0, 5);
  const [read, add, drop] = ["select * into r from t", "alter table t add d int default 4", "alter table t drop a"];
  expect(await run(`${add}; ${read}; r.a := 0; r.d := r.d + 1; assert r::text = '(0,2,3,5)'`)).toBe("DO");
  expect(await run(`${drop}; ${read}; assert r.b = 2`)).toBe("DO");
  expect(await run(`${read}; ${add}; assert r.b = 2`)).toBe("DO");
  expect(await run(`${read}; ${add}; perform r.d`)).toBe("0A000");
  expect(await run(`${read}; ${drop}; perform r.b`)).toBe("0A000");
  expect(await run(`${drop}; ${read}; r.b := 0`)).toBe("0A000");
});

test("the read-only mode that set_config sets ends with its exception block", async () => {
  const { a } = await setUp("create table t (n int)");
  for (const last of ["null", "raise 'undo'"]) {
    const block = `begin perform set_config('transaction_read_only', 'on', true); ${last}; exception when others then end`;
    expect(await a.run(`do $$ begin ${block}; insert into t values (1); end $$`)).toEqual(["DO"]);
  }
});

test("COPY keeps an escaped carriage return at the end of a line, and reads a number as an option", async () => {
  const { server, a } = await setUp("create table t (id int, v text)");
  await load(server, a, "copy t from stdin (null 0)", "1\ta\\\r\n2\t0\n3\t\n");
  expect(await a.run("select v from t order by id")).toEqual(["a\r\n∅\n"]);
  expect(await a.run("copy t from stdin (format csv, force_null *)")).toEqual([expect.stringMatching(/^22023 /)]);
});

test.each([
  "select (select count(s)) from (select from t) s",
  "select (select count((select s))) from (select from t) s",
  "select (select count(1) filter (where to_json(s) is null)) from t left join (select) s on true",
])("an aggregate that belongs to an outer relation without columns is rejected: %s", async (text) => {
  const { a } = await setUp("create table t (n int)");
  expect((await a.run(text)).join()).toMatch(/^0A000 /);
});

describe("a query that is read for longer than statement_timeout", () => {
  const query = "select i from generate_series(1, 30000) i where i % 10000 = 0 or i = 1";
  const begin = ["begin", "set statement_timeout = '5s'"];

  test("has the whole time for each FETCH", async () => {
    const { server, a } = await setUp(...begin, `declare c no scroll cursor for ${query}`);
    for (const row of ["1", "10000", "20000", "30000"]) {
      expect(await a.run("fetch 1 from c")).toEqual([row]);
      await server.cluster.pass(6_000);
    }
  });

  test("fails if one FETCH takes too long", async () => {
    const slow = "select pg_sleep(2) from generate_series(1, 4)";
    const { a } = await setUp(...begin, `declare c no scroll cursor for ${slow}`);
    expect((await a.run("fetch all from c")).at(-1)).toBe("57014 canceling statement due to statement timeout");
  });

  test("has the whole time for each Execute", async () => {
    const { server, a } = await setUp(...begin);
    await server.until(Promise.resolve(a.session.prepare("s", query, [])));
    await a.session.bind("p", "s", []);
    for (const row of ["1", "10000", "20000", "30000"]) {
      const read = Promise.resolve(a.session.execute("p", 1)).then((result) => a.textOf(result));
      expect(await server.until(read)).toBe(row);
      await server.cluster.pass(6_000);
    }
  });
});

test("the deferred triggers of an implicit commit have their own statement_timeout", async () => {
  const { a } = await setUp(
    "create table t (id int)",
    "create function f() returns trigger language plpgsql as $$ begin perform pg_sleep(1); return null; end $$",
    "create constraint trigger slow after insert on t initially deferred for each row execute function f()",
    "set statement_timeout = '5s'",
  );
  await a.run("insert into t values (1), (2), (3); select pg_sleep(4)");
  expect(await a.run("select count(*) from t")).toEqual(["3"]);
});

test.each(["lc_monetary", "lc_numeric", "lc_time"])("%s rejects a locale that it would ignore", async (name) => {
  const session = await new MemoryServer().connect();
  expect(await session.rows(`set ${name} = 'en_US.UTF-8'; set ${name} = 'C'`)).toEqual([]);
  expect(await session.rows(`set ${name} = 'de_DE.UTF-8'`)).toMatch(/^0A000 /);
});

test.each(["count(2)", "rank() over ()", "generate_series(1, 2)"])(
  "a subscript in INSERT cannot call %s",
  async (call) => {
    const { a } = await setUp("create table t (a int[])");
    expect(await a.rows(`insert into t (a[${call}]) select 1`)).toMatch(/^(42803|42P20|0A000) .* not allowed in /);
  },
);
