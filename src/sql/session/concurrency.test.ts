/** Concurrent sessions, on one node and on two: what each statement sees, waits for and leaves behind. */
// @slow
import { describe, expect, test } from "vitest";
import { StorageCleaner } from "../catalog/dropped-storages.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import { MemoryServer, type TestSession } from "./testing/memory-server.ts";

async function setUp(...statements: readonly string[]) {
  const server = new MemoryServer();
  const a = await server.connect();
  const b = await server.connect(server.newServer(2));
  for (const text of statements) expect(await a.run(text)).not.toContainEqual(expect.stringMatching(/^\w{5} /));
  /** Whether a statement is still waiting after a second. */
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

test.each(["", "concurrently"])("refresh/no-own-rows: REFRESH %s fails instead of reading no rows", async (mode) => {
  const { a } = await setUp(
    "create view v as select 1 as n; create materialized view m as table v; create unique index on m (n)",
    "create function old() returns setof int language plpgsql stable as 'begin return query table m; end'",
    "create function inlined() returns setof int language sql stable as 'table m'",
  );
  for (const old of ["table m", "select old()", "select * from inlined()"]) {
    await a.run(`create or replace view v as select 2 as n union ${old}; select old()`);
    expect(await a.run(`refresh materialized view ${mode} m`), old).toEqual([
      expect.stringMatching(/^0A000 .*own rows/),
    ]);
    expect(await a.run("table m")).toEqual(["1"]);
  }
});

describe("catalog/view-lock, catalog/table-lock: a swap and a copy lose no concurrent write", () => {
  const trigger = (table: string): string =>
    `create or replace trigger x instead of insert on v for each row execute function into_${table}()`;
  const tables = [
    "create schema old; create table t (id int primary key); insert into t values (1); create table n (like t)",
    "create view v as table t; create view outer_view as table v",
    ...["t", "n"].map(
      (table) => `create function into_${table}() returns trigger language plpgsql
        as 'begin insert into ${table} values (new.id); return new; end'`,
    ),
  ];
  const copy = "insert into n table t";
  const swaps = [
    ["t", "alter table t set schema old; create table t as table old.t", "t"],
    ["v", `create or replace view v as table n; ${copy}`, "n"],
    ["outer_view", `create or replace view v as table n; ${copy}`, "n"],
    ["v", `drop view v cascade; create view v as table n; ${copy}`, "n"],
    ["v", `alter view v rename to o; create view v as table n; ${copy}`, "n"],
    ["v", `alter view v set schema old; create view v as table n; ${copy}`, "n"],
    ["v", `${trigger("n")}; ${copy}`, "n"],
    ["v", `drop trigger x on v; ${copy}`, "n", trigger("t"), "create or replace view v as table n"],
    ["v", `${trigger("n")}; ${copy}`, "n", trigger("t")],
    [
      "v",
      `alter table c drop column x cascade; create view v as table n; ${copy}`,
      "n",
      "create table c (x int); create or replace view v as select id from t where not exists (select x from c)",
    ],
  ];
  for (const isWriterFirst of [true, false])
    test.each(swaps)(`writer first: ${isWriterFirst}, into %s, with %s`, async (target, swap, result, ...more) => {
      const { server, a, b, starts } = await setUp(...tables, ...more);
      const write = `insert into ${target} values (2)`;
      await a.run(`begin; ${isWriterFirst ? write : swap}`);
      const second = await starts(b, isWriterFirst ? swap : write);
      expect(second.state.isDone).toBe(false);
      await a.run("commit");
      await server.until(second.result);
      expect(await a.run(`table ${result} order by 1`)).toEqual(["1\n2"]);
    });

  test("COPY into a view locks it", async () => {
    const { server, a, b, starts } = await setUp(...tables, trigger("t"));
    await a.run("begin");
    const copyIn = async (): Promise<void> => {
      for await (const result of a.session.query("copy v from stdin"))
        if (result.type === "copy-in") await result.finish();
    };
    await server.until(copyIn());
    expect((await starts(b, trigger("n"))).state.isDone).toBe(false);
  });

  test("views of different databases have different locks, although they have the same OID", async () => {
    const { server } = await setUp("create database one", "create database two");
    const [one, two] = [await server.connect(undefined, "one"), await server.connect(undefined, "two")];
    for (const session of [one, two]) await session.run("create table t (n int); create view v as table t");
    await one.run("begin; insert into v values (1)");
    expect(await two.run("set lock_timeout = 100; drop view v")).toEqual(["SET", "DROP VIEW"]);
  });

  test("DDL on a view does not wait for the writers of its table", async () => {
    const { a, b } = await setUp(...tables);
    await a.run("begin; insert into t values (2)");
    expect(await b.run("create or replace view v as table n")).toEqual(["CREATE VIEW"]);
  });
});

test.each([
  ["exclude using gist (r with &&)", "23P01"],
  ["unique (r) deferrable", "23505"],
])("at SERIALIZABLE, a violation of %s by an invisible row fails with 40001", async (constraint, state) => {
  const { a, b } = await setUp(`create table t (r int4range, ${constraint})`);
  const insert = "insert into t values ('[1,3)')";
  const stateOf = async (text: string): Promise<string | undefined> => (await b.run(text)).at(-1)?.slice(0, 5);
  await b.run("begin isolation level serializable; table t");
  await a.run(insert);
  expect(await stateOf(insert)).toBe("40001");
  expect(await stateOf(`rollback; begin isolation level serializable; table t; ${insert}`)).toBe(state);
  expect(await stateOf(`rollback; begin isolation level serializable; delete from t; ${insert}; ${insert}`)).toBe(
    state,
  );
});

test("a transaction at a past time cannot be chained, because the next one would read the present", async () => {
  const { server, a } = await setUp("create table t (n int)");
  server.cluster.link.clock.wallOffsetMs = 0;
  await server.cluster.pass(2_000);
  expect(await a.run("begin as of system time '-1s'")).toEqual(["BEGIN"]);
  expect(await a.run("commit and chain")).toEqual([expect.stringMatching(/^0A000 AND CHAIN/)]);
  expect(await a.run("rollback")).toEqual(["ROLLBACK"]);
});

test.each(["", "on conflict do nothing"])(
  "an update that keeps the key of an EXCLUDE entry is invisible too %s",
  async (end) => {
    const { a, b } = await setUp(
      "create table t (r int4range, s int4range, exclude using gist (r with &&, s with &&))",
      "insert into t values ('[7,9)', '[7,9)')",
    );
    await b.run("begin isolation level serializable; table t");
    await a.run("update t set r = '[1,3)', s = '[1,3)'");
    expect(await b.run(`insert into t values ('[1,3)', '[1,3)') ${end}`)).toEqual([expect.stringMatching(/^40001/)]);
  },
);

test("SERIALIZABLE gets 40001 for a deferred key whose value it has seen to be absent", async () => {
  const { a, b } = await setUp("create table t (k int unique deferrable initially deferred)");
  await b.run("begin isolation level serializable; select from t where k = 1");
  await a.run("insert into t values (1)");
  expect((await b.run("insert into t values (1); commit")).at(-1)).toMatch(/^40001/);
});

test.each([
  ["alter schema s rename to old; create schema s; create table s.t (n int)", "insert into s.t values (1)"],
  ["drop sequence s.q; create sequence s.q", "select setval('s.q', 5000)"],
  ["alter sequence s.q rename to old; create sequence s.q", "select nextval('s.q')"],
  ["alter sequence s.q maxvalue 40", "select nextval('s.q')"],
])("REPEATABLE READ cannot use the old object after %s", async (change, use) => {
  const { a, b } = await setUp("create schema s; create table s.t (n int); create sequence s.q; create table o ()");
  await b.run("begin isolation level repeatable read; table o");
  await a.run(change);
  expect(await b.run(use)).toEqual([expect.stringMatching(/^40001/)]);
});

test.each([
  ["insert into v values (2)", "truncate t"],
  ["with w as (insert into o values (1)) insert into t values (2)", "truncate t"],
  ["explain analyze insert into t select 2 where not exists (table t)", "insert into t values (2)"],
])("table-lock/before-read: %s sees %s by the holder of the lock", async (write, change) => {
  const { server, a, starts } = await setUp("create table t (n int); create table o (n int); create view v as table t");
  const b = await server.connect();
  await b.run("table v"); // caches the header, which allows a guard
  await a.run("begin; lock table t");
  const waiting = await starts(b, write);
  await a.run(`${change}; commit`);
  await server.until(waiting.result);
  expect(await a.run("table t")).toEqual(["2"]);
});

test.each(["create schema if not exists s", "create table if not exists s.m ()", "drop table if exists missing"])(
  "%s keeps no lock if it does nothing, as when two instances of Graphile Worker start",
  async (create) => {
    const { server, a, b, starts } = await setUp("create schema s; create table s.m (n int)");
    await a.run("begin; insert into s.m values (1)");
    const waiting = await starts(b, `${create}; alter table s.m add column if not exists n int`);
    expect(await server.until(a.start("create table s.jobs (); commit"))).toEqual(["CREATE TABLE", "COMMIT"]);
    expect((await server.until(waiting.result)).at(-1)).toBe("ALTER TABLE");
  },
);

test("a statement locks its target before the tables of its subqueries", async () => {
  const { server, a, b, starts } = await setUp("create table t (n int); create table u (n int)");
  await a.run("begin; lock table t");
  const waiting = await starts(b, "update t set n = 2 where n in (select n from u for update)");
  expect(await a.run("lock table u nowait; commit")).toEqual(["LOCK TABLE", "COMMIT"]);
  expect(await server.until(waiting.result)).toEqual(["UPDATE 0"]);
});

test("a cascade that has waited for the lock of its table runs the new trigger function", async () => {
  const body = (sql: string): string =>
    `create or replace function f() returns trigger language plpgsql as 'begin ${sql} return old; end'`;
  const { server, a, b, starts } = await setUp(
    "create table p (id int primary key); create table c (id int references p on delete cascade)",
    `insert into p values (1); insert into c values (1); create table log (id int); ${body("")}`,
    "create trigger x before delete on c for each row execute function f()",
  );
  await a.run(`begin; lock table c; ${body("insert into log values (old.id);")}`);
  const waiting = await starts(b, "delete from p");
  await a.run("commit");
  expect(await server.until(waiting.result)).toEqual(["DELETE 1"]);
  expect(await a.run("table log")).toEqual(["1"]);
});

test.each(["perform pg_advisory_xact_lock(1)", "perform pg_sleep(2); commit"])(
  "routines/current-catalog: an expression after %s sees the DDL of another node",
  async (wait) => {
    const { server, a, b, starts } = await setUp();
    await a.run("begin; select pg_advisory_xact_lock(1); create table t ()");
    const waiting = await starts(
      b,
      `do 'begin ${wait}; if to_regclass(''t'') is null then create table t (); end if; end'`,
    );
    await a.run("commit");
    expect(await server.until(waiting.result)).toEqual(["DO"]);
  },
);

test("COPY that has waited for a table lock loads the table that has the name now", async () => {
  const { server, a, b } = await setUp("create schema s; create table t (n int); set search_path = s, public");
  await b.run("set search_path = s, public");
  await a.run("begin; lock table t; create table s.t (n int)");
  const copyIn = async (): Promise<void> => {
    for await (const result of b.session.query("copy t from stdin")) {
      if (result.type !== "copy-in") continue;
      await result.write(new TextEncoder().encode("1\n"));
      await result.finish();
    }
  };
  const copied = copyIn();
  await server.cluster.pass(1_000);
  await a.run("commit");
  await server.until(copied);
  expect(await a.run("table s.t")).toEqual(["1"]);
});

test("transactions that begin at the same time have different values of txid_current()", async () => {
  const { a, b } = await setUp();
  const ids: string[] = [];
  for (const session of [a, b, a, b, a]) {
    const [, id = "", again] = await session.run(
      "begin; select txid_current(); select txid_current_if_assigned(); end",
    );
    expect(again).toBe(id);
    ids.push(id);
  }
  expect(new Set(ids).size).toBe(5);
  expect(ids.map(Number).filter(Number.isSafeInteger)).toHaveLength(5);
});

describe("a row that two transactions change", () => {
  test("is read again at READ COMMITTED, so no change is lost (sql-session/safe-retry)", async () => {
    const { server, a, b, starts } = await setUp(
      "create table t (id int primary key, n int)",
      "insert into t values (1, 5)",
    );
    await a.run("begin");
    await a.run("update t set n = n + 1 where id = 1");
    const waiting = await starts(b, "update t set n = n * 10 where id = 1 returning n");
    expect(waiting.state.isDone).toBe(false);
    await a.run("commit");
    expect(await server.until(waiting.result)).toEqual(["60"]);
  });

  test("a migration at REPEATABLE READ sees a table that was created while it waited for its lock", async () => {
    const { server, a, b, starts } = await setUp("create table other (n int)");
    await b.run("table other");
    await a.run("begin; select pg_advisory_xact_lock(1)");
    const waiting = await starts(b, "begin isolation level repeatable read; select pg_advisory_xact_lock(1)");
    await a.run("create table made (n int); commit");
    await server.until(waiting.result);
    expect(await b.run("insert into made values (1); commit")).toEqual(["INSERT 0 1", "COMMIT"]);
  });

  test("fails the second one at REPEATABLE READ", async () => {
    const { a, b } = await setUp("create table t (id int primary key, n int)", "insert into t values (1, 5)");
    await b.run("begin isolation level repeatable read");
    expect(await b.run("select n from t")).toEqual(["5"]);
    await a.run("update t set n = 6");
    expect(await b.run("select n from t")).toEqual(["5"]);
    expect(await b.run("update t set n = n + 1")).toEqual([
      "40001 could not serialize access due to concurrent update",
    ]);
    expect(await b.run("select 1")).toEqual([
      "25P02 current transaction is aborted, commands ignored until end of transaction block",
    ]);
    expect(await b.run("commit")).toEqual(["ROLLBACK"]);
  });

  test("write skew is rejected at SERIALIZABLE", async () => {
    const { a, b } = await setUp("create table t (id int primary key, n int)", "insert into t values (1, 1), (2, 1)");
    for (const session of [a, b]) await session.run("begin isolation level serializable");
    for (const session of [a, b]) expect(await session.run("select sum(n) from t")).toEqual(["2"]);
    await a.run("update t set n = 0 where id = 1");
    await b.run("update t set n = 0 where id = 2");
    expect(await a.run("commit")).toEqual(["COMMIT"]);
    const rejected = "40001 could not serialize access due to read/write dependencies among transactions";
    expect(await b.run("commit")).toEqual([rejected]);
  });

  test("SKIP LOCKED gives each worker another job", async () => {
    const { a, b } = await setUp("create table jobs (id int primary key)", "insert into jobs values (1), (2)");
    const take = "select id from jobs order by id limit 1 for update skip locked";
    await a.run("begin");
    await b.run("begin");
    expect(await a.run(take)).toEqual(["1"]);
    expect(await b.run(take)).toEqual(["2"]);
    expect(await b.run("select id from jobs for update nowait")).toEqual([
      '55P03 could not obtain lock on row in relation "jobs"',
    ]);
  });
});

describe("a unique value", () => {
  test("that another transaction gives up is free after its commit, and only then", async () => {
    const { server, a, b, starts } = await setUp(
      "create table t (id int primary key, k int unique)",
      "insert into t values (1, 1), (2, 2)",
    );
    for (const [change, end, wanted] of [
      ["delete from t where k = 1", "rollback", /^23505/],
      ["delete from t where k = 1", "commit", /^INSERT/],
      ["update t set k = 5 where k = 2", "commit", /^INSERT/],
    ] as const) {
      await a.run(`begin; ${change}`);
      const waiting = await starts(b, `insert into t select max(id) + 1, ${change.at(-1)} from t`);
      expect(waiting.state.isDone).toBe(false);
      expect((await a.run(end))[0]).toBe(end.toUpperCase());
      expect((await server.until(waiting.result))[0]).toMatch(wanted);
    }
  });
});

describe("the catalog", () => {
  test("of another node is noticed immediately, and each statement has the catalog of its snapshot (catalog/own-snapshot, catalog/object-locks)", async () => {
    const { a, b } = await setUp("create table t (id int primary key)");
    expect(await b.run("select * from t")).toEqual([""]);
    await a.run("alter table t add column n int default 7");
    await a.run("insert into t values (1)");
    expect(await b.run("select * from t")).toEqual(["1|7"]);
    await b.run("alter table t drop column n");
    await a.run("alter table t add column m int");
    expect(await b.run("insert into t values (2, 3) returning *")).toEqual(["2|3"]);
  });

  test("changes wait for each other, and for those who write rows (catalog/serialized-ddl, catalog/table-lock)", async () => {
    const { server, a, b, starts } = await setUp("create table t (id int primary key, n int)");
    await a.run("begin");
    await a.run("insert into t values (1, 5)");
    const waiting = await starts(b, "create index i on t (n)");
    expect(waiting.state.isDone).toBe(false);
    await a.run("commit");
    expect(await server.until(waiting.result)).toEqual(["CREATE INDEX"]);
    expect(await a.run("select id from t where n = 5")).toEqual(["1"]); // the row is in the index
  });

  test("keeps names apart, also those of a transaction that was rolled back (catalog/shared-namespace, catalog/ids-not-reused, txn-block/savepoint-restores)", async () => {
    const { a, b } = await setUp();
    await a.run("begin");
    await a.run("create table t (a int)");
    await a.run("savepoint s");
    await a.run("create table u (a int)");
    expect(await a.run("create index t on u (a)")).toEqual(['42P07 relation "t" already exists']);
    await a.run("rollback to s");
    expect(await a.run("select * from u")).toEqual(['42P01 relation "u" does not exist']);
    await a.run("rollback to s");
    await a.run("insert into t values (1)");
    await a.run("rollback");
    expect(await b.run("create table t (b text)")).toEqual(["CREATE TABLE"]);
    expect(await b.run("select * from t")).toEqual([""]);
  });
});

describe("a transaction", () => {
  test("that has failed accepts nothing but its end, or a savepoint (txn-block/failed-state, txn-block/savepoint-restores)", async () => {
    const { a } = await setUp("create table t (id int primary key)");
    await a.run("begin");
    await a.run("insert into t values (1)");
    await a.run("savepoint s");
    await a.run("set local statement_timeout = 77");
    expect(await a.run("insert into t values (1)")).toEqual([
      '23505 duplicate key value violates unique constraint "t_pkey"',
    ]);
    expect((await a.run("select 1"))[0]).toMatch(/^25P02/);
    await a.run("rollback to s");
    expect(await a.run("show statement_timeout")).toEqual(["0"]);
    await a.run("insert into t values (2)");
    expect(await a.run("commit")).toEqual(["COMMIT"]);
    expect(await a.run("select * from t order by id")).toEqual(["1\n2"]);
  });
});

describe("a foreign key", () => {
  test("holds when child and parent meet in two transactions (foreign-key/parent-exists)", async () => {
    const { server, a, b, starts } = await setUp(
      "create table p (id int primary key)",
      "create table c (id int primary key, p int references p)",
      "insert into p values (1), (2)",
    );
    await a.run("begin");
    await a.run("insert into c values (1, 1)");
    const deleting = await starts(b, "delete from p where id = 1");
    expect(deleting.state.isDone).toBe(false);
    await a.run("commit");
    expect((await server.until(deleting.result))[0]).toMatch(/^23503 update or delete on table "p"/);
    await a.run("begin");
    await a.run("delete from p where id = 2");
    const inserting = await starts(b, "insert into c values (2, 2)");
    expect(inserting.state.isDone).toBe(false);
    await a.run("commit");
    expect((await server.until(inserting.result))[0]).toMatch(/^23503 insert or update on table "c"/);
  });

  test("that is deferred is checked at the commit (foreign-key/parent-exists)", async () => {
    const { a } = await setUp(
      "create table p (id int primary key)",
      "create table c (p int references p deferrable initially deferred)",
    );
    await a.run("begin");
    await a.run("insert into c values (1)");
    await a.run("insert into p values (1)");
    expect(await a.run("commit")).toEqual(["COMMIT"]);
    await a.run("begin");
    await a.run("insert into c values (2)");
    expect((await a.run("commit"))[0]).toMatch(/^23503/);
    expect(await a.run("select count(*) from c")).toEqual(["1"]);
  });
});

describe("indexes", () => {
  test("have one entry for each row, however rows change (index/one-entry-per-row)", async () => {
    const { server, a } = await setUp(
      "create table t (id int primary key, a int, b text unique)",
      "create index on t (a, b desc)",
      "create index on t (a) where a > 5",
      "create index on t (lower(b))",
      "insert into t select g, g, 'X' || g from generate_series(1, 10) g",
      "update t set a = a + 3 where id < 6",
      "update t set b = null where id = 7",
      "update t set id = id + 100 where id > 8",
      "delete from t where id in (1, 110)",
      "update t set a = 3 where id = 3",
    );
    const statement = new SqlTransaction(server.cluster.newGateway(), {
      level: "read-committed",
      lockTimeoutMs: 0,
    }).statement();
    const counts = new Map<number, number>();
    await server.until(
      (async () => {
        for await (const page of statement.scan({ from: Uint8Array.of(0x60, 0, 0, 0, 1), to: undefined })) {
          for (const [key] of page) counts.set(key[4] as number, (counts.get(key[4] as number) ?? 0) + 1);
        }
      })(),
    );
    // Rows, unique b, (a, b), (a) where a > 5, lower(b). The values of a are 5, 3, 7, 8, 6, 7, 8 and 9.
    expect([...counts.values()].sort((x, y) => x - y)).toEqual([6, 8, 8, 8, 8]);
    expect(await a.run("select id from t where lower(b) = 'x9'")).toEqual(["109"]);
  });
});

describe("sequences", () => {
  test("never give a value twice, on several nodes and after a rollback (sequence/unique-values)", async () => {
    const { a, b } = await setUp("create table t (id serial primary key, who text)");
    for (let i = 0; i < 40; i++) {
      await a.run("insert into t (who) values ('a')");
      await b.run("begin; insert into t (who) values ('b')");
      await b.run(i % 2 === 0 ? "rollback" : "commit");
    }
    expect(await a.run("select count(distinct id) from t")).toEqual(["60"]);
  });
});

test("a cursor reads all its pages at one moment (sql-txn/statement-snapshot)", async () => {
  const { a, b } = await setUp(
    "create table t (id int primary key, n int)",
    "insert into t select g, 0 from generate_series(1, 2000) g",
  );
  await a.run("begin");
  await a.run("declare c cursor for select n from t");
  await a.run("fetch 1 from c");
  await b.run("update t set n = 1");
  const [rows = ""] = await a.run("fetch all from c");
  expect([rows.split("\n").length, new Set(rows.split("\n"))]).toEqual([1999, new Set(["0"])]);
});

test("rows without a key that several sessions add at the same moment", async () => {
  const { server, a } = await setUp("create table t (n int)");
  const sessions = [a, await server.connect(), await server.connect()];
  const inserts = sessions.map((session) => session.start("insert into t select generate_series(1, 9)"));
  await server.until(Promise.all(inserts));
  expect(await a.run("select count(*) from t")).toEqual(["27"]);
});

test("rows of dropped and rewritten tables go, and those of a new table stay (dropped-storage/listed)", async () => {
  const { server, a, b } = await setUp(
    "create table t (id int primary key)",
    "insert into t select generate_series(1, 900)",
  );
  const service = server.cluster.newGateway();
  const cleaner = new StorageCleaner(service, server.cluster.link.clock);
  const count = async (): Promise<number> => {
    let found = 0;
    const statement = new SqlTransaction(service, { level: "read-committed", lockTimeoutMs: 0 }).statement();
    for await (const page of statement.scan({ from: Uint8Array.of(0x60, 0, 0, 0, 1), to: undefined }))
      found += page.length;
    return found;
  };
  await b.run("begin");
  await b.run("create table u as select * from t");
  await b.run("alter table u add primary key (id)");
  await server.until(cleaner.cleanAll());
  await b.run("commit");
  expect(await b.run("select count(*) from u")).toEqual(["900"]);
  await a.run("drop table t, u");
  await server.cluster.pass(100);
  server.cluster.link.collectGarbage();
  await server.until(cleaner.cleanAll());
  expect(await server.until(count())).toBe(0);
});

test("cleaning after DROP TABLE ends with the node", async () => {
  const { server, a } = await setUp("create table t (id int primary key)", "create table u (id int primary key)");
  await a.run("insert into t select generate_series(1, 2000)");
  await a.run("drop table t, u");
  const service = server.cluster.newGateway();
  const cleaner = new StorageCleaner(service, server.cluster.link.clock);
  const stop = new AbortController();
  const running = cleaner.cleanAll(stop.signal);
  await server.cluster.pass(2); // it is between the two tables
  stop.abort();
  void service.close();
  await server.until(running);
});

test("a prepared read by key does not use a plan that another node has outdated (point/verified-catalog)", async () => {
  const { server, a, b } = await setUp("create table t (id int primary key, n int)", "insert into t values (1, 5)");
  await a.prepare("row", "select n from t where id = $1", [1]);
  expect(await server.until(a.call("row", [1]))).toBe("5");
  await b.run("alter table t rename column n to m");
  expect(await server.until(a.call("row", [1]))).toMatch(/^42703/);
});

describe("an index that is built after the transaction's snapshot (catalog/index-after-snapshot)", () => {
  const TABLE = "create table t (id int primary key, a int, tags int[])";

  /** `a` has a snapshot from before the changes of `b`. */
  async function afterChanges(...statements: readonly string[]) {
    const { a, b } = await setUp(...statements, "insert into t select i, i, array[i] from generate_series(1, 3) i");
    await a.run("begin isolation level repeatable read; select 1 from t");
    await b.run("update t set a = 9, tags = '{9}' where id = 1; delete from t where id = 2");
    return a;
  }

  test.each([
    ["create index on t (a); create index on t using gin (tags)", [TABLE]],
    ["alter table t add unique (a)", [TABLE]],
    ["reindex table t", [TABLE, "create index on t (a)"]],
    [
      "create index on t (a)",
      [`${TABLE} partition by range (id)`, "create table t1 partition of t for values from (0) to (9)"],
    ],
    [
      "alter table p attach partition t for values from (0) to (9)",
      [TABLE, "create table p (like t) partition by range (id)", "create index on p (a)"],
    ],
  ])("is not scanned after %s", async (ddl, statements) => {
    const a = await afterChanges(...statements);
    expect(await a.run(ddl)).not.toContainEqual(expect.stringMatching(/^\d\w{4} /));
    expect(await a.run("select id from t where a = 1")).toEqual(["1"]);
    expect(await a.run("select count(*) from t where a = 9")).toEqual(["0"]);
    expect(await a.run("select id from t where tags @> '{2}'")).toEqual(["2"]);
    expect(await a.run("select max(a) from t")).toEqual(["3"]);
    expect(await a.run("select id from (values (2)) v (n) join t on a = n")).toEqual(["2"]);
    await a.run("commit");
    expect(await a.run("select id from t where a = 9")).toEqual(["1"]);
  });

  test("is not scanned by a query thread", async () => {
    const { server, b } = await setUp(TABLE, "insert into t select i, i from generate_series(1, 3) i");
    const a = await server.connect(server.newServer(3, {}, "threads"));
    await a.run("begin isolation level repeatable read; select 1 from t");
    await b.run("update t set a = 9 where id = 1");
    await a.run("create index on t (a)");
    expect(await a.run("select id from t where a = 1")).toEqual(["1"]);
  });

  const planOf = async (session: TestSession, table: string): Promise<string> =>
    (await session.run(`explain select * from ${table} where a = 1`)).join();

  test("follows ROLLBACK TO, and is used after the commit", async () => {
    const a = await afterChanges(TABLE, "create index i on t (a)");
    await a.run("savepoint s; reindex index i; rollback to s");
    expect(await planOf(a, "t")).toContain("using i");
    await a.run("reindex index i; savepoint s; drop index i; rollback to s; create table other ()");
    expect(await a.run("select id from t where a = 1")).toEqual(["1"]);
    await a.run("commit");
    expect(await planOf(a, "t")).toContain("using i");
  });

  test("enforces uniqueness", async () => {
    const a = await afterChanges(TABLE);
    await a.run("create unique index on t (a); savepoint s");
    expect((await a.run("insert into t values (4, 9)"))[0]).toMatch(/^23505/);
    await a.run("rollback to s");
    expect(await a.run("insert into t values (4, 3) on conflict (a) do update set a = 5 returning id")).toEqual(["3"]);
  });

  test("keeps a parent whose key another row had at the snapshot (foreign-key/parent-exists)", async () => {
    const a = await afterChanges(TABLE);
    await a.run("alter table t add unique (a); create table c (a int references t (a))");
    await a.run("insert into t values (4, 1); insert into c values (1)");
    expect((await a.run("delete from t where id = 4"))[0]).toMatch(/^23503/);
  });

  test("is scanned if no other transaction can have changed the table", async () => {
    const a = await afterChanges(TABLE, "create temp table temp (like t)");
    await a.run("create table own (like t); create index i on own (a); create index j on temp (a)");
    expect(await planOf(a, "own")).toContain("using i");
    expect(await planOf(a, "temp")).toContain("using j");
  });
});

test("a foreign key check that meets an enum label newer than the snapshot is a conflict", async () => {
  const { a, b } = await setUp(
    "create type e as enum ('a'); create table p (k e primary key); create table c (k e references p)",
    "insert into p values ('a')",
  );
  await a.run("begin isolation level repeatable read; select count(*) from p");
  await b.run("alter type e add value 'b'");
  await b.run("insert into p values ('b'); insert into c values ('b')");
  expect((await a.run("delete from p")).join()).toMatch(/^40001 /);
});
