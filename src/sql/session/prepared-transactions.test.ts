/** PREPARE TRANSACTION and its second phase, on two nodes. The tags and errors are those of PostgreSQL 15. */
// @slow
import { beforeAll, describe, expect, test } from "vitest";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import { loadParser } from "../syntax/parse-statement.ts";
import { eagerLeases, eightTablets, MemoryServer, type TestSession } from "./testing/memory-server.ts";

beforeAll(loadParser);

const PREPARED = "PREPARE TRANSACTION";
const WAITS = "55P03 canceling statement due to lock timeout";
const SERIALIZABLE = "begin isolation level serializable";
const LIST = "select gid from pg_prepared_xacts";

async function setUp(options: Partial<SqlServerOptions> = {}): Promise<[TestSession, TestSession, MemoryServer]> {
  const memory = new MemoryServer(eightTablets, options);
  const [a, b] = [await memory.connect(), await memory.connect(memory.newServer(2, options))];
  await a.run(`create table t (id int primary key, v int); insert into t values (1, 0), (2, 0);
    create table u (id int primary key, t int references t); create table other (id int)`);
  await b.run("set lock_timeout = 20");
  return [a, b, memory];
}

const last = async (session: TestSession, text: string): Promise<string | undefined> =>
  (await session.run(text)).at(-1);

describe("the two phases", () => {
  test.each([
    ["commit", "1|1\n2|0\n3|3"],
    ["rollback", "1|0\n2|0"],
  ])("%s prepared on another node, after the session and the leaders are gone", async (action, rows) => {
    const [a, b, { cluster }] = await setUp();
    const work =
      "update t set v = 1 where id = 1; savepoint s; delete from t; rollback to s; insert into t values (3, 3)";
    expect(await last(a, `begin; ${work}; prepare transaction 'zwölf'`)).toBe(PREPARED);
    expect(a.session.transaction).toBe("none");
    await a.session.close();
    cluster.link.changeLeaders();
    cluster.link.collectGarbage();
    const view = "select gid, owner, database, prepared <= now(), transaction is not null from pg_prepared_xacts";
    expect(await b.run(`table t; ${view}`)).toEqual(["1|0\n2|0", "zwölf|althing|althing|t|t"]);
    expect(await b.run("insert into t values (3, 0) on conflict do nothing")).toEqual([WAITS]);
    expect(await b.run("update t set v = 0 where id = 2")).toEqual(["UPDATE 1"]);
    expect(await b.run(`${action} prepared 'zwölf'`)).toEqual([`${action.toUpperCase()} PREPARED`]);
    expect(await b.run(`table t; ${LIST}`)).toEqual([rows, ""]);
    expect(await b.run("commit prepared 'zwölf'")).toEqual([
      '42704 prepared transaction with identifier "zwölf" does not exist',
    ]);
    expect(cluster.link.busy).toBe(0);
  });

  test("outside a block and after an error, PREPARE has the tag ROLLBACK", async () => {
    const [a] = await setUp();
    expect(await a.run("prepare transaction 'x'")).toEqual(["ROLLBACK"]);
    expect(a.received.notices.at(-1)?.message).toBe("there is no transaction in progress");
    await a.run("begin; insert into t values (1, 0)");
    expect(await a.run("prepare transaction 'x'")).toEqual(["ROLLBACK"]);
    expect([a.session.transaction, await last(a, LIST)]).toEqual(["none", ""]);
    expect(await a.run("delete from t; prepare transaction ''")).toEqual(["DELETE 2", PREPARED]);
    expect(await last(a, "begin; commit prepared ''")).toBe(
      "25001 COMMIT PREPARED cannot run inside a transaction block",
    );
  });

  test("identifiers are unique, limited in length and number, and free again immediately", async () => {
    let max = 2;
    const [a, b] = await setUp({ preparedMax: () => max });
    const prepare = (gid: string): Promise<string | undefined> =>
      last(b, `begin; insert into other values (1); prepare transaction '${gid}'`);
    expect(await last(a, "begin read only; prepare transaction 'x'")).toBe(PREPARED);
    expect(await prepare("x")).toBe('42710 transaction identifier "x" is already in use');
    expect(await prepare("ä".repeat(100))).toMatch(/^22023 .* is too long$/);
    expect(await prepare("y".repeat(199))).toBe(PREPARED);
    expect(await prepare("z")).toBe("53200 maximum number of prepared transactions reached");
    await a.run("commit prepared 'x'");
    expect(await prepare("x")).toBe(PREPARED);
    max = 0;
    expect(await prepare("z")).toBe("55000 prepared transactions are disabled");
    await b.run("commit prepared 'x'");
    expect(await b.run("show max_prepared_transactions; select count(*) from other")).toEqual(["0", "1"]);
  });

  test("of a concurrent commit and rollback, exactly one succeeds", async () => {
    const [a, b, memory] = await setUp();
    await a.run("begin; delete from t; prepare transaction 'x'");
    const both = [a.start("commit prepared 'x'"), b.start("rollback prepared 'x'")];
    const results = (await memory.until(Promise.all(both))).flat();
    expect(results.filter((it) => it.startsWith("42704"))).toHaveLength(1);
    expect(await last(a, "select count(*) from t")).toBe(results.includes("COMMIT PREPARED") ? "0" : "2");
  });

  test("prepared/absent-is-final: ROLLBACK PREPARED waits for a PREPARE whose outcome was unknown", async () => {
    const [a, b, memory] = await setUp();
    const { link } = memory.cluster;
    link.onSend = ({ type }) => (type === "mark-prepared" ? "lost" : undefined);
    expect(await last(a, "begin; delete from t; prepare transaction 'x'")).toMatch(/^40003 /);
    const rolledBack = b.start("rollback prepared 'x'");
    await memory.cluster.pass(10);
    link.onSend = () => undefined;
    expect(await memory.until(rolledBack)).toEqual(["ROLLBACK PREPARED"]);
    expect(await b.run(`update t set v = 1; ${LIST}`)).toEqual(["UPDATE 2", ""]);
  });

  test("a transaction whose database was dropped is rolled back from another one", async () => {
    const [a, , memory] = await setUp();
    await a.run("create database second");
    const unseen = await memory.connect(memory.newServer(3), "second");
    await unseen.run("create table t (id int)");
    await unseen.run("begin; insert into t values (1)");
    expect(await a.run("drop database second")).toEqual(["DROP DATABASE"]);
    expect(await unseen.run("prepare transaction 'x'")).toEqual([PREPARED]);
    expect(await last(a, "commit prepared 'x'")).toMatch(/^0A000 /);
    expect(await a.run("rollback prepared 'x'")).toEqual(["ROLLBACK PREPARED"]);
    expect(memory.cluster.link.busy).toBe(0);
  });

  test("catalog/no-hold-and-wait: a statement that waits for it does not block the DDL of another database", async () => {
    const [a, b, memory] = await setUp();
    await a.run("create database second");
    const other = await memory.connect(memory.newServer(3), "second");
    await other.run("begin; revoke connect on database second from public; prepare transaction 'x'");
    const waiting = a.start("alter database second set work_mem = '8MB'");
    await memory.cluster.pass(1_000);
    expect(await b.run("create table w (id int)")).toEqual(["CREATE TABLE"]);
    expect(await other.run("commit prepared 'x'")).toEqual(["COMMIT PREPARED"]);
    expect(await memory.until(waiting)).toEqual(["ALTER DATABASE"]);
  });

  test("only the owner or a superuser finishes it, in its database", async () => {
    const [a, b, memory] = await setUp();
    await a.run("create role althing_prepare; create role ann in role althing_prepare; create role bob");
    await a.run("create database second");
    for (const gid of ["x", "y"]) await a.run(`begin; set local role ann; prepare transaction '${gid}'`);
    const denied = "42501 permission denied to finish prepared transaction";
    const as = async (role: string, text: string): Promise<string | undefined> => {
      await b.run(`set role ${role}`);
      return await last(b, text);
    };
    expect(await as("bob", "commit prepared 'x'")).toBe(denied);
    expect(await as("ann", "commit prepared 'x'")).toBe("COMMIT PREPARED");
    await b.run("reset role");
    await a.run("drop role ann");
    await a.run("create role ann");
    expect(await as("ann", "select owner from pg_prepared_xacts")).toBe("∅");
    expect(await last(b, "rollback prepared 'y'")).toBe(denied);

    const second = await memory.connect(memory.server, "second");
    expect(await last(second, "commit prepared 'y'")).toBe("0A000 prepared transaction belongs to another database");
    await second.run("begin; prepare transaction 'z'");
    await second.session.close();
    expect(await last(a, "drop database second with (force)")).toMatch(/^55006 /);
    expect(await last(a, "rollback prepared 'y'")).toBe("ROLLBACK PREPARED");
  });
});

describe("locks", () => {
  test.each([
    ["select from t where id = 1 for update", "select from t where id = 1 for key share"],
    ["insert into u values (1, 1)", "delete from t where id = 1"],
    ["insert into u select generate_series(1, 1000)", "insert into u values (1000)"],
    ["lock table t in share mode", "insert into t values (5, 5)"],
    ["update t set v = 1 where id = 1", "alter table t add w int"],
    ["insert into u values (1, null)", "truncate u"],
    ["insert into u values (1, null)", "drop table u"],
    ["alter table t add w int", "create table v ()"],
  ])("after `%s`, `%s` waits", async (first, second) => {
    const [a, b, { cluster }] = await setUp(eagerLeases);
    await a.lease();
    expect(await last(a, `begin; ${first}; prepare transaction 'x'`)).toBe(PREPARED);
    cluster.link.changeLeaders();
    await b.run("set lock_timeout = 300");
    expect(await b.run(second)).toEqual([WAITS]);
    expect(await last(b, "select count(*) from t")).toBe("2");
    await a.run("rollback prepared 'x'");
    expect(await last(b, second)).not.toMatch(/^\d\w{4} /);
  });

  test("prepared/holds-reads, sql-prepared/read-tables-stay: no write skew with a prepared transaction", async () => {
    const [a, b] = await setUp();
    expect(await last(a, `${SERIALIZABLE}; table t; insert into other values (1); prepare transaction 'x'`)).toBe(
      PREPARED,
    );
    const many = "insert into t select i, 0 from generate_series(10, 12000) i";
    for (const text of ["insert into t values (5, 5)", "update t set v = 1", "alter table t add w int", many])
      expect(await b.run(text), text).toEqual([WAITS]);
    expect(await b.run("insert into u values (1, 1); create table v ()")).toEqual(["INSERT 0 1", "CREATE TABLE"]);
    await a.run("commit prepared 'x'");
    expect(await b.run("update t set v = 1")).toEqual(["UPDATE 2"]);
  });

  test("sql-prepared/own-database: merged read ranges lock neither other databases nor sequences", async () => {
    // The row of a lease would be a change in a merged range.
    const [a, , memory] = await setUp({ catalogLeases: { checksMin: 1_000_000 } });
    await a.run("create database second");
    const second = await memory.connect(memory.server, "second");
    // Each node allocates its storages in order. Ranges are merged in pairs, so one of the two gaps is covered.
    for (const name of ["low", "middle", "high"]) {
      await a.run(`create table ${name} (id int primary key); create sequence after_${name}`);
      await second.run(`set lock_timeout = 20; create table after_${name} (id int)`);
    }
    const work = `select from low where id = 0; select from middle where id = 0; insert into other values (1);
      do $$ begin for i in 1..1100 loop perform from high where id = 2 * i; end loop; end $$`;
    expect(await last(a, `${SERIALIZABLE}; ${work}; prepare transaction 'x'`)).toBe(PREPARED);
    for (const name of ["after_low", "after_middle"]) {
      expect(await second.run(`insert into ${name} values (1)`)).toEqual(["INSERT 0 1"]);
      expect(await a.run(`select nextval('${name}')`)).toEqual(["1"]);
    }
    for (const text of ["insert into low values (0)", "insert into high values (2)"])
      expect(await last(a, `set lock_timeout = 20; ${text}`), text).toBe(WAITS);
  });

  test.each([
    ["committed", "update t set v = 1 where id = 2"],
    ["locked", "begin; update t set v = 1 where id = 2"],
    ["prepared", "begin; insert into t values (5, 5); prepare transaction 'y'"],
  ])("prepared/holds-reads: PREPARE fails if a write to what it has read is %s", async (_, write) => {
    const [a, b] = await setUp();
    await a.run(`${SERIALIZABLE}; table t; insert into other values (1)`);
    await b.run(write);
    expect(await last(a, "prepare transaction 'x'")).toMatch(/^40001 /);
    expect(await a.run("table other; select from pg_prepared_xacts where gid = 'x'")).toEqual(["", ""]);
  });

  test("serializable transactions on different rows, and those that only read, do not conflict", async () => {
    const [a, b] = await setUp();
    expect(await last(b, `${SERIALIZABLE}; table t; prepare transaction 'reader'`)).toBe(PREPARED);
    for (const id of [1, 2])
      expect(await last(b, `${SERIALIZABLE}; update t set v = 1 where id = ${id}; prepare transaction '${id}'`)).toBe(
        PREPARED,
      );
    for (const gid of ["2", "1", "reader"]) await a.run(`commit prepared '${gid}'`);
    expect(await a.run(`select sum(v) from t; ${LIST}`)).toEqual(["2", ""]);
  });
});

describe("what a transaction contains", () => {
  test.each([
    ["notify c", "has executed LISTEN, UNLISTEN, or NOTIFY"],
    ["listen c", "has executed LISTEN, UNLISTEN, or NOTIFY"],
    ["declare c cursor with hold for select 1", "has created a cursor WITH HOLD"],
    ["create temp table made (id int)", "has operated on temporary objects"],
    ["insert into kept values (1)", "has operated on temporary objects"],
    ["select pg_advisory_xact_lock(1)", "holds a transaction-level advisory lock"],
    ["create role ann", "has changed roles"],
  ])("sql-prepared/self-contained: %s", async (text, reason) => {
    const [a, b] = await setUp();
    await a.run("create temp table kept (id int)");
    expect(await last(a, `begin; delete from t; ${text}; prepare transaction 'x'`)).toBe(
      `0A000 cannot PREPARE a transaction that ${reason}`,
    );
    expect(a.session.transaction).toBe("none");
    expect(await b.run(`update t set v = 1; ${LIST}`)).toEqual(["UPDATE 2", ""]);
  });

  test("DDL, sequences, flushed rows, cursors, settings and advisory locks of the session", async () => {
    const [a, b] = await setUp();
    await a.run("create temp table kept (id int); select pg_advisory_lock(7)");
    const work = `create table big (id serial primary key, v int); insert into big (v) select generate_series(1, 12000);
      drop table other; declare c cursor for table big; set work_mem = '7MB'; set local statement_timeout = '1h'`;
    expect(await last(a, `begin; ${work}; prepare transaction 'x'`)).toBe(PREPARED);
    expect(await a.run("show work_mem; show statement_timeout; select pg_advisory_unlock(7); fetch c")).toEqual([
      ...["7MB", "0", "t"],
      '34000 cursor "c" does not exist',
    ]);
    expect(await a.run("table other; table big")).toEqual(["", '42P01 relation "big" does not exist']);
    await b.run("commit prepared 'x'");
    expect(await a.run("insert into big (v) values (0); select count(distinct id) from big; table other")).toEqual([
      ...["INSERT 0 1", "12001"],
      '42P01 relation "other" does not exist',
    ]);
  });

  test("deferred constraints are checked by PREPARE", async () => {
    const [a, b] = await setUp();
    await a.run("create table d (t int references t deferrable initially deferred)");
    expect(await last(a, "begin; insert into d values (9); prepare transaction 'x'")).toMatch(/^23503 /);
    expect(await last(a, "begin; insert into d values (2); prepare transaction 'x'")).toBe(PREPARED);
    expect(await b.run("delete from t where id = 2")).toEqual([WAITS]);
  });

  test("the change feed continues, and has the changes at their commit", async () => {
    const [a, b] = await setUp();
    await a.run("create publication p for table t");
    await a.run("select pg_create_logical_replication_slot('s', 'pgoutput')");
    const inserts = `select count(*) from pg_logical_slot_get_binary_changes('s', null, null, 'proto_version', '1',
      'publication_names', 'p') where get_byte(data, 0) = ascii('I')`;
    await a.run("begin; insert into t values (3, 0), (4, 0); prepare transaction 'x'");
    await b.run("insert into t values (5, 0)");
    expect(await b.run(inserts)).toEqual(["1"]);
    await b.run("commit prepared 'x'");
    expect(await b.run(inserts)).toEqual(["2"]);
  });

  test("a transaction has an id once it has an effect", async () => {
    const [a] = await setUp();
    const hasId = "select pg_current_xact_id_if_assigned() is not null";
    for (const [text, expected] of [
      ["table t", "f"],
      ["delete from t", "t"],
      ["notify c", "t"],
    ])
      expect((await a.run(`begin; ${text}; ${hasId}; rollback`))[2], text).toBe(expected);
  });
});

describe("who may prepare", () => {
  const DENIED = "42501 permission denied to prepare a transaction";
  const GRANT = "create role althing_prepare; grant althing_prepare to viewer";

  async function withViewer(options?: Partial<SqlServerOptions>): Promise<[TestSession, TestSession, MemoryServer]> {
    const [a, , memory] = await setUp(options);
    await a.run(`create role viewer login; grant select on t to viewer; grant insert on other, u to viewer;
      set lock_timeout = 20`);
    return [a, await memory.connect(memory.server, "althing", "viewer"), memory];
  }

  test("sql-prepared/needs-permission", async () => {
    const [a, viewer] = await withViewer();
    const work = "begin; insert into other values (1); prepare transaction 'x'";
    expect([await last(viewer, work), viewer.session.transaction]).toEqual([DENIED, "none"]);
    await a.run(GRANT);
    expect(await last(viewer, work)).toBe(PREPARED);
    await a.run("revoke althing_prepare from viewer");
    expect(await viewer.run("commit prepared 'x'")).toEqual(["COMMIT PREPARED"]);
    expect(await a.run("table other")).toEqual(["1"]);
  });

  test.each([
    [`${SERIALIZABLE}; table t; insert into other values (1)`, `${DENIED} that locks table t`],
    ["begin; lock t in access share mode; insert into other values (1)", `${DENIED} that locks table t`],
    ["begin isolation level repeatable read; table t; insert into other values (1)", PREPARED],
    [`${SERIALIZABLE}; table t`, PREPARED],
    [`${SERIALIZABLE}; insert into u values (1, 1)`, `${DENIED} that locks table t`],
    ["begin; insert into u values (1, 1)", PREPARED],
  ])("sql-prepared/no-reader-locks: %s", async (work, outcome) => {
    const [a, viewer] = await withViewer();
    await a.run(GRANT);
    expect(await last(viewer, `${work}; prepare transaction 'x'`)).toBe(outcome);
    expect(await a.run("insert into t values (3, 0); update t set v = 1")).toEqual(["INSERT 0 1", "UPDATE 3"]);
  });

  test("a role that may write a table keeps its reads locked", async () => {
    const [a, viewer] = await withViewer();
    await a.run(`${GRANT}; grant update (v) on t to viewer`);
    expect(await last(viewer, `${SERIALIZABLE}; table t; insert into other values (1); prepare transaction 'x'`)).toBe(
      PREPARED,
    );
    expect(await a.run("insert into t values (3, 0)")).toEqual([WAITS]);
  });

  test("ledger/leaves-room: one role cannot take all of max_prepared_transactions", async () => {
    const [a, viewer] = await withViewer({ preparedMax: () => 10 });
    await a.run(GRANT);
    const prepare = (session: TestSession, i: number) =>
      last(session, `begin; insert into other values (1); prepare transaction '${i}'`);
    const FULL = "53200 maximum number of prepared transactions reached";
    for (let i = 0; i < 9; i++) expect(await prepare(viewer, i)).toBe(PREPARED);
    expect([await prepare(viewer, 9), await prepare(a, 9), await prepare(a, 10)]).toEqual([FULL, PREPARED, FULL]);
  });
});
