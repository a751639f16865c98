/** Calls that need the session, as the keys of index scans. */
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

test("a default can call an inlined function that computes a value once", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`create function tenant() returns int stable language sql
      as $$ select nullif(current_setting('my.tenant', true), '')::int $$;
    create table t (a int default tenant(), b text default nullif(current_setting('my.tenant', true), ''));
    insert into t default values; set my.tenant = 7; insert into t default values`);
  expect(await session.run("select count(*), sum(a), max(b) from t")).toEqual(["2|7|7"]);
  expect((await session.run("create table u (a int, b int default a)")).join()).toMatch(/^0A000 cannot use column/);
});
