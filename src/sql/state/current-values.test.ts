/** `currval` and `lastval` when a sequence is gone. A rollback frees its OID for the next object. */
import { expect, test } from "vitest";
import { MemoryServer } from "../session/testing/memory-server.ts";

const CREATE = "create sequence a start 500";

test.each([
  `begin; ${CREATE}; select nextval('a'); rollback`,
  `begin; savepoint s; ${CREATE}; select nextval('a'); rollback to s; commit`,
  `begin; create table t (); savepoint s; ${CREATE}; select nextval('a'); rollback to s; commit`,
  `${CREATE}; select nextval('a'); select 1 / 0`,
  `do $$ begin ${CREATE}; perform nextval('a'); raise exception 'undo'; exception when others then null; end $$`,
  `${CREATE}; select nextval('a'); drop sequence a`,
])("a new sequence has no current value after %s", async (script) => {
  const session = await new MemoryServer().connect();
  await session.run(script);
  await session.run("create sequence b");
  expect(await session.rows("select currval('b')")).toMatch(/^55000 /);
  expect(await session.rows("select lastval()")).toMatch(/^55000 /);
});

test("a rollback keeps the values of the sequences that remain", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`${CREATE}; create temporary sequence own start 7`);
  await session.run("begin; alter sequence a restart; select nextval('a'), nextval('own'); rollback");
  await session.run("begin; create sequence b; savepoint s; create sequence c; select nextval('b'); rollback to s");
  expect(await session.rows("select currval('a'), currval('own'), lastval()")).toEqual([["500", "7", "1"]]);
});

test("lastval sees a sequence that a function of the same statement has created", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`create function f() returns int8 language plpgsql as $$
    begin ${CREATE}; return nextval('a'); end $$`);
  expect(await session.rows("select f(), lastval()")).toEqual([["500", "500"]]);
});
