/** Inheritance with several sessions. `test/sql/statements/inheritance.slt` has the rest. */
// @slow
import { expect, test } from "vitest";
import { MemoryServer } from "./testing/memory-server.ts";

async function setUp() {
  const server = new MemoryServer();
  const [a, b] = [await server.connect(), await server.connect()];
  await a.run(`create table parent (id int primary key, n int); create table heir (own int) inherits (parent);
    insert into heir values (1, 1, 1)`);
  await b.run("set lock_timeout = 100");
  return { a, b };
}

test.each(["update parent set n = 2", "delete from parent", "select from parent for update"])(
  "%s locks the heir and its row",
  async (sql) => {
    const { a, b } = await setUp();
    await a.run(`begin; ${sql}`);
    for (const other of ["truncate heir", "alter table heir no inherit parent", "update heir set own = 2"])
      expect((await b.run(other)).join(), other).toMatch(/^55P03 /);
  },
);

test("an update through the parent keeps a concurrent change of the heir's own column", async () => {
  const { a, b } = await setUp();
  await b.run("reset lock_timeout");
  await a.run("begin; update heir set own = 2");
  const update = b.run("update parent set n = n + 1");
  await a.run("commit");
  expect(await update).toEqual(["UPDATE 1"]);
  expect(await a.run("table heir")).toEqual(["1|2|2"]);
});

test("inheritance/parents-parts: a new heir and a new column of its grandparent exclude each other", async () => {
  const { a, b } = await setUp();
  await a.run("begin; create table grandchild () inherits (heir)");
  expect((await b.run("alter table parent add m int default 7")).join()).toMatch(/^55P03 /);
  await a.run("insert into grandchild values (2, 2, 2); commit");
  await b.run("alter table parent add m int default 7");
  expect(await a.run("table grandchild")).toEqual(["2|2|2|7"]);
});

test("a prepared read by key finds the rows of a table that another node has made an heir", async () => {
  const { a, b } = await setUp();
  await a.run("create table t (id int primary key); insert into t values (1)");
  await b.run("prepare q as select id from t where id = 1");
  expect(await b.run("execute q")).toEqual(["1"]);
  await a.run("create table u () inherits (t); insert into u values (1)");
  expect(await b.run("execute q")).toEqual(["1\n1"]);
});

test.each([
  "merge into parent using (select 1 as k) s on id = k when matched then delete",
  "create temporary table t () inherits (parent)",
])("is not supported: %s", async (sql) => {
  const { a } = await setUp();
  expect((await a.run(sql)).join()).toMatch(/^0A000 /);
});
