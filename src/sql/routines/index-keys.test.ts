/** Calls that need the session, as the keys of index scans. */
// @slow
import { describe, expect, test } from "vitest";
import { MemoryServer } from "../session/testing/memory-server.ts";

describe("the key of an index scan", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`create table t (id int primary key); insert into t values (1); set my.id = '';
    create function fixed() returns int stable language plpgsql as 'begin return 1; end';
    create function varying() returns int language plpgsql as 'begin return 1; end'`);

  test.each([
    ["id = fixed()", "Index Scan"],
    ["id = current_setting('my.id')::int", "Index Scan"],
    ["current of c", "Tid Scan"],
    ["id = varying()", "Seq Scan"],
  ])("%s: %s", async (condition, scan) => {
    expect((await session.run(`explain delete from t where ${condition}`))[0]).toContain(scan);
  });

  test("is not computed before its guard", async () => {
    const guarded = "current_setting('my.id') <> '' and id = current_setting('my.id')::int";
    expect(await session.run(`select id from t where ${guarded}`)).toEqual([""]);
    expect(await session.run(`select id from t where id = 1 or ${guarded}`)).toEqual(["1"]);
  });
});

describe("a stable call in a join", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`create table a (id int primary key); create table b (id int primary key, a int, tenant int);
    create index on b (a); insert into a select generate_series(1, 2000);
    insert into b select i, i, i % 2 from generate_series(1, 2000) i; analyze; set my.id = ''; set my.tenant = 1;
    create function fixed() returns int stable language plpgsql as 'begin return 1; end'`);

  test.each([
    ["a join b on b.a = a.id where a.id = fixed()", "1|1"],
    ["a left join b on b.a = a.id where a.id = current_setting('my.tenant')::int", "1|1"],
    ["a join b on b.a = a.id where a.id in (3, 4) and b.tenant = fixed()", "3|3"],
    ["a left join b on b.a = a.id and b.tenant = fixed() where a.id = 4", "4|0"],
  ])("leaves both tables their indexes: %s", async (from, row) => {
    const query = `select a.id, coalesce(b.id, 0) from ${from}`;
    expect((await session.run(`explain ${query}`)).join()).not.toContain("Seq Scan");
    expect(await session.run(query)).toEqual([row]);
  });

  test("is not computed before its guard", async () => {
    const guarded = "current_setting('my.id') <> '' and b.id = current_setting('my.id')::int";
    expect(await session.run(`select count(*) from a join b on b.a = a.id where ${guarded}`)).toEqual(["0"]);
  });

  test.each([
    "select b.id from b, (select set_config('my.key', '7', true) offset 0) s",
    "with s as (select set_config('my.key', '7', true)) select b.id from b, s",
  ])("is not computed before an input that changes it: %s", async (query) => {
    expect(await session.run(`${query} where b.id = current_setting('my.key')::int`)).toEqual(["7"]);
  });
});

test("a default can call an inlined function that computes a value once", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`create function tenant() returns int stable language sql
      as $$ select nullif(current_setting('my.tenant', true), '')::int $$;
    create table t (a int default tenant(), b text default nullif(current_setting('my.tenant', true), ''));
    insert into t default values; set my.tenant = 7; insert into t default values`);
  expect(await session.run("select count(*), sum(a), max(b) from t")).toEqual(["2|7|7"]);
  expect((await session.run("create table u (a int, b int default a)")).join()).toMatch(/^0A000 cannot use column/);
});

describe("an uncorrelated subquery over a volatile set-returning function", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`create table docs (id int primary key, org int, acl int[]); create index on docs using gin (acl);
    insert into docs select i, i % 2, array[i] from generate_series(1, 300) i; analyze docs; create sequence s;
    create function f(int) returns setof int language plpgsql as $$ begin return next nextval('s'); end $$;
    create function fixed() returns setof int stable language plpgsql as 'begin return next 1; end';
    create table parts (id int primary key) partition by hash (id);
    create table part0 partition of parts for values with (modulus 2, remainder 0);
    create table part1 partition of parts for values with (modulus 2, remainder 1)`);
  const run = async (sql: string): Promise<string> =>
    (await session.run(`alter sequence s restart; ${sql}`)).slice(1).join("\n");

  test.each([
    "select f(0)",
    "select v from f(0) v where v > (select min(id) - org from docs group by org limit 1) - 9",
  ])("is the operand of a GIN search, and runs once: %s", async (subquery) => {
    const query = `select id from docs where acl && array(${subquery})`;
    expect(await run(`explain ${query}`)).toContain("Index Scan using docs_acl_idx");
    expect(await run(query)).toBe("1");
    expect(await session.run("select currval('s')")).toEqual(["1"]);
  });

  test.each([
    ["f(0)", /Filter.*actual.* rows=(?!1 )/],
    ["f(id)", /Filter.*actual.* rows=1 /],
  ])("leaves a filter its batches, unlike a correlated one: %s", async (call, rows) => {
    const filtered = `select id from docs where org = 0 or org in (select ${call})`;
    expect(await run(`explain analyze ${filtered} limit 1`)).toMatch(rows);
  });

  test("runs only for the requested rows of VALUES", async () => {
    expect(await run("values ((select f(0))), ((select f(0))) limit 1")).toBe("1");
    expect(await session.run("select currval('s')")).toEqual(["1"]);
  });

  test.each([
    "parts where id = any (array(select fixed()))",
    "(select id from docs union all select id from docs) u where id in (select fixed())",
  ])("needs STABLE for the indexes of %s", async (from) => {
    const plan = await run(`explain select id from ${from}`);
    expect(plan).toContain("Index Scan");
    expect(plan).not.toContain("Seq Scan");
  });
});
