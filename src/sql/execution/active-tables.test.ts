import { expect, test } from "vitest";
import { MemoryServer } from "../session/testing/memory-server.ts";

test.each([
  ["rest", "create table ones partition of parted for values in (1)"],
  ["loose", "alter table parted attach partition loose for values in (2)"],
])("trigger/table-unchanged: a function cannot narrow the bounds of %s under an INSERT", async (table, ddl) => {
  const session = await new MemoryServer().connect();
  await session.run(`create table parted (a int) partition by list (a); create table rest partition of parted default;
    create table loose (a int); create table threes partition of parted for values in (3);
    create function f(n int) returns int language plpgsql as $$ begin ${ddl}; return n; end $$`);
  expect(await session.rows(`insert into ${table} select f(1)`)).toMatch(/^55006 /);
  expect(await session.run("insert into threes select f(3)")).toEqual(["INSERT 0 1"]);
});
