/** A statement that the engine retries has the effects of its functions and triggers once. */
// @slow
import { describe, expect, test } from "vitest";
import { MemoryServer, withBatchesOf } from "../session/testing/memory-server.ts";

const SCHEMA = `
  create table parent (id int primary key); insert into parent values (1);
  create table t (id int primary key, n int, parent int references parent on update cascade);
  insert into t values (1, 0, 1), (2, 0, 1);
  create table log (what text); create sequence calls;
  create function note() returns trigger language plpgsql as $$
    declare what text := concat_ws(' ', tg_when, old.id, old.n);
    begin
      perform nextval('calls');
      insert into log values (what); perform pg_notify('changes', what); raise notice '%', what;
      perform set_config('my.count', (current_setting('my.count')::int + 1)::text, false);
      return new;
    end $$;
  create trigger a before update on t execute function note();
  create trigger b before update on t for each row execute function note();
  create trigger c after update on t for each row execute function note()`;

const ONCE = ["BEFORE", "BEFORE 1 0", "BEFORE 2 10", "AFTER 1 0", "AFTER 2 10"];

/** `other` has changed row 2, and has not committed yet. */
async function setUp(options = withBatchesOf(1)) {
  const server = new MemoryServer();
  const [other, client] = [await server.connect(), await server.connect(server.newServer(2, options))];
  expect(await other.run(SCHEMA)).not.toContainEqual(expect.stringMatching(/^\w{5} /));
  await client.run("listen changes; set my.count = 0");
  await other.run("set session_replication_role = replica; begin; update t set n = 10 where id = 2");
  const messages = (): readonly string[] => client.received.notices.map(({ message }) => message);
  const expectOnce = async (): Promise<void> => {
    await server.cluster.pass(500);
    expect(messages()).toEqual(ONCE);
    expect(await client.run("select what from log order by what; show my.count")).toEqual([
      ONCE.toSorted().join("\n"),
      "5",
    ]);
    expect(client.received.notifications.map(({ payload }) => payload)).toEqual(ONCE);
    // Sequences are not transactional, so this shows that there was a retry.
    expect(await client.run(`select currval('calls') > ${ONCE.length}`)).toEqual(["t"]);
  };
  return { server, other, client, messages, expectOnce };
}

describe("routines/effects-once, routines/notices-once", () => {
  test.each([
    "update t set n = n + 1",
    "begin; update t set n = n + 1; commit",
    "with u as (update t set n = n + 1 returning n) select count(*) from u",
    "merge into t using generate_series(1, 2) k on id = k when matched then update set n = n + 1",
    "do $$ begin update t set n = n + 1; end $$",
    "do $$ begin update t set n = n + 1; exception when others then null; end $$",
    "update parent set id = 2",
    "explain analyze update t set n = n + 1",
  ])("after a concurrent update: %s", async (sql) => {
    const { server, other, client, expectOnce } = await setUp();
    const running = client.start(sql);
    await server.cluster.pass(50);
    await other.run("commit");
    expect(await server.until(running)).not.toContainEqual(expect.stringMatching(/^\d\w{4} /));
    await expectOnce();
  });

  test("after a serialization failure, which repeats the whole transaction", async () => {
    const { server, other, client, expectOnce } = await setUp({}); // small batches would flush the locks
    await other.run(`commit; create sequence attempts; create function slow() returns trigger language plpgsql as $$
      begin if nextval('attempts') = 1 then perform pg_sleep(1); end if; return null; end $$;
      create trigger d after update on t execute function slow()`);
    const running = client.start("update t set n = n + 1");
    await server.cluster.pass(500);
    server.cluster.link.changeLeaders(); // the statement loses its locks
    expect(await server.until(running)).toEqual(["UPDATE 2"]);
    await expectOnce();
  });

  test.each(["currval('calls')", "lastval()"])("the next attempt begins with the same %s", async (current) => {
    const { server, other, client } = await setUp();
    await client.run(`set session_replication_role = replica; create sequence other start 100; select nextval('calls');
      create function f() returns int language plpgsql as $$ declare n int := ${current};
      begin perform nextval('other'); perform nextval('calls'); return n; end $$`);
    const running = client.start("update t set n = f()");
    await server.cluster.pass(50);
    await other.run("commit");
    expect(await server.until(running)).toEqual(["UPDATE 2"]);
    expect(await client.run("select n from t where id = 1; select currval('calls') > 3")).toEqual(["1", "t"]);
  });

  test("a statement that calls pg_notify itself announces only the rows of its last attempt", async () => {
    const { server, other, client } = await setUp();
    const running = client.start(`set session_replication_role = replica;
      with i as (insert into log values (nextval('calls')) returning what),
        sent as materialized (select pg_notify('changes', what) from i)
      update t set n = n + 1 from sent where id = 2`);
    await server.cluster.pass(50);
    await other.run("commit");
    await server.until(running);
    await server.cluster.pass(500);
    expect(await client.run("select what from log")).toEqual(["2"]);
    expect(client.received.notifications.map(({ payload }) => payload)).toEqual(["2"]);
  });

  test("a statement that calls set_config itself keeps only the settings of its last attempt", async () => {
    const { server, other, client } = await setUp();
    const running = client.start(`set session_replication_role = replica;
      with counted as materialized (select set_config('my.count', (current_setting('my.count')::int + 1)::text, false))
      update t set n = n + 1 from counted where id = 2`);
    await server.cluster.pass(50);
    await other.run("commit");
    await server.until(running);
    expect(await client.run("show my.count")).toEqual(["1"]);
  });

  test.each(["", "explain analyze "])("%sselect for update has the effects of its last attempt", async (prefix) => {
    const { server, other, client, messages } = await setUp();
    await other.run("commit");
    await client.run(`create function report() returns trigger language plpgsql as $$
        begin raise notice 'deferred %', new.what; return null; end $$;
      create constraint trigger d after insert on log initially deferred for each row execute function report();
      create function logged(what text) returns text language plpgsql as $$
        begin insert into log values (what); raise notice 'logged %', what; return what; end $$`);
    await other.run("begin; update t set n = 20 where id = 2");
    const running = client.start(`${prefix}with called as materialized (
        select pg_notify('changes', nextval('calls')::text),
          set_config('my.count', (current_setting('my.count')::int + 1)::text, false), logged(currval('calls')::text))
      select from called, t where id = 2 for update of t`);
    await server.cluster.pass(50);
    await other.run("commit");
    await server.until(running);
    await server.cluster.pass(500);
    expect({
      rows: await client.run("select what from log; show my.count"),
      notifications: client.received.notifications.map(({ payload }) => payload),
      notices: messages(),
    }).toEqual({ rows: ["2", "1"], notifications: ["2"], notices: ["logged 2", "deferred 2"] });
  });

  test.each([
    "select * from (select n from t where id = (select reported(2)) for update) locked",
    "select (select n from t where id = (select reported(2)) for update)",
    "select * from locking",
    "explain analyze select * from locking",
    "do $$ begin perform from locking; end $$",
  ])("a nested locking clause holds notices back: %s", async (sql) => {
    const { server, other, client, messages } = await setUp();
    await client.run(`create function reported(id int) returns int language plpgsql as $$
        begin raise notice 'call %', nextval('calls'); return id; end $$;
      create view locking as select n from t where id = (select reported(2)) for update`);
    const running = client.start(sql);
    await server.cluster.pass(50);
    await other.run("commit");
    await server.until(running);
    expect(messages()).toEqual(["call 2"]);
  });

  test("a statement that fails sends its notices before the error", async () => {
    const { client, messages } = await setUp();
    expect(await client.run("update t set parent = 7 where id = 1")).toEqual([expect.stringMatching(/^23503/)]);
    expect(messages()).toEqual(["BEFORE", "BEFORE 1 0"]);
  });

  test("a DO block sends its notices while it runs", async () => {
    const { server, other, client, messages } = await setUp();
    const running = client.start("do $$ begin raise notice 'first'; update t set n = 1; end $$");
    await server.cluster.pass(50);
    expect(messages()).toEqual(["first"]);
    await other.run("commit");
    expect(await server.until(running)).toEqual(["DO"]);
  });
});

describe("routines/fetched-once", () => {
  /** Runs an UPDATE that finds row 2 changed after `body` has run for row 1. */
  async function updateWith(body: string) {
    const { server, other, client } = await setUp();
    await client.run(`create function f(id int) returns int language plpgsql as $$
      declare c refcursor := 'c'; own refcursor := 'own' || id; n int := 0; begin ${body}; return n; end $$`);
    await client.run("begin; declare c cursor for select generate_series(1, 9); fetch c");
    const running = client.start("update t set n = f(id)");
    await server.cluster.pass(50);
    await other.run("commit");
    return { client, result: await server.until(running) };
  }

  test.each(["fetch c into n", "if id = 1 then close c; end if"])("a statement fails after: %s", async (body) => {
    const { result } = await updateWith(body);
    expect(result).toEqual(["40001 could not serialize access due to concurrent update"]);
  });

  test("a statement restarts without the cursors that it has opened, and keeps the others", async () => {
    const { client, result } = await updateWith("open own for select generate_series(5, 9); fetch own into n");
    expect(result).toEqual(["UPDATE 2"]);
    expect(await client.run("select n from t; fetch own1; fetch c")).toEqual(["5\n5", "6", "2"]);
  });
});

describe("routines/effects-once: a change of the catalog in the middle of an expression", () => {
  const ROUTINES = `
    create table log (n int); create table result (n int); create sequence numbers;
    create function logged() returns int language plpgsql as $$
      begin insert into log values (1); perform pg_sleep(0.1); return 0; end $$;
    create function defined() returns int language plpgsql as $$
      begin insert into log values (1); create table if not exists own (); return 0; end $$;
    create function counted() returns int stable language plpgsql as $$ begin return (select count(*) from log); end $$;
    create function indirect() returns int stable language plpgsql as $$
      declare n int := currval('numbers'); begin n := n + advanced(); return n + counted() * 0; end $$;
    create function subscripted() returns int stable language plpgsql as $$
      declare a int[]; begin a[logged()] := 1; return counted() * 0; end $$;
    create function subscripted_by_query() returns int stable language plpgsql as $$
      declare a int[]; begin a[(select n from logged() n)] := 1; return counted() * 0; end $$;
    create function advanced() returns int language plpgsql as $$
      begin perform nextval('numbers'); return logged(); end $$;
    prepare store (int, int) as insert into result values ($1 + $2)`;
  const assigned = (expression: string): string =>
    `do $$ declare v int; begin v := ${expression}; insert into result values (v); end $$`;

  // As in PostgreSQL, the stable function does not see the row that the volatile one has inserted.
  test.each([
    ["execute store (logged(), counted())", "0"],
    ["execute store (defined(), counted())", "0"],
    ["execute store (logged(), nextval('numbers'))", "1"],
    ["explain analyze execute store (logged(), counted())", "0"],
    [assigned("logged() + counted()"), "0"],
    [assigned("defined() + counted()"), "0"],
    [assigned("logged() + nextval('numbers')"), "1"],
    [assigned("setval('numbers', logged() + 7)"), "7"],
    [`select nextval('numbers'); ${assigned("indirect()")}`, "1"],
    [assigned("subscripted()"), "0"],
    [assigned("subscripted_by_query()"), "0"],
  ])("%s", async (sql, result) => {
    const server = new MemoryServer();
    const [other, client] = [await server.connect(), await server.connect()];
    await client.run(ROUTINES);
    const running = client.start(sql);
    await server.cluster.pass(50);
    const creating = other.start("create table unrelated ()");
    await server.until(running);
    await server.until(creating);
    expect(await client.run("select count(*) from log; select n from result")).toEqual(["1", result]);
  });
});

test("routines/snapshots: only a volatile function sees what is committed while its caller runs", async () => {
  const { server, other, client } = await setUp();
  for (const kind of ["stable", "volatile"]) {
    await client.run(`create function sum_${kind}() returns int ${kind} language plpgsql as $$
      begin perform pg_sleep(0.1); return (select sum(n) from t); end $$`);
  }
  const running = client.start("select sum_stable(), sum_volatile(), sum_stable() from parent");
  await server.cluster.pass(50);
  await other.run("commit");
  expect(await server.until(running)).toEqual(["0|10|0"]);
});

test("routines/lazy-savepoint: EXCEPTION undoes the writes of its block and of the blocks in it, and no others", async () => {
  const client = await new MemoryServer().connect();
  await client.run(`create table log (n int); do $$ begin
    insert into log values (1);
    begin
      begin insert into log values (2); exception when others then null; end;
      perform 1 / 0;
    exception when division_by_zero then insert into log values (3);
    end; end $$`);
  expect(await client.run("select n from log order by n")).toEqual(["1\n3"]);
});
