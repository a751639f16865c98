/** Domains beside concurrent writers. `test/sql/statements/domains.slt` has the rest. */
// @slow
import { expect, test } from "vitest";
import { MemoryServer } from "./testing/memory-server.ts";

async function setUp() {
  const server = new MemoryServer();
  const [a, b] = [await server.connect(), await server.connect()];
  await a.run("create domain amount as int check (value < 100); create table t (id int primary key, n amount)");
  await b.run("set lock_timeout = 50");
  return { a, b };
}

test("domain/checked-on-entry: a cast, an assignment and an array element are checked", async () => {
  const { a } = await setUp();
  for (const sql of ["select 100::amount", "insert into t values (1, 100)", "select '{1,100}'::amount[]"])
    expect((await a.run(sql)).join(), sql).toMatch(/^23514 /);
});

test("domain/validated-under-lock: a new constraint waits for the writers of a column, and sees their values", async () => {
  const { a, b } = await setUp();
  const constrain = "alter domain amount add check (value > 0)";
  await a.run("begin; insert into t values (1, -1)");
  expect((await b.run(constrain)).join()).toMatch(/^55P03 /);
  await a.run("commit");
  expect((await b.run(constrain)).join()).toMatch(/^23514 /);
});

test("drop/no-dangling: a domain is dropped only together with the columns of its type", async () => {
  const { a } = await setUp();
  expect((await a.run("drop domain amount")).join()).toMatch(/^2BP01 /);
  expect(await a.run("drop domain amount cascade; insert into t values (1); table t")).toEqual([
    "DROP DOMAIN",
    "INSERT 0 1",
    "1",
  ]);
});
