/** `test/sql/statements/operators.slt` has the rest. */
import { expect, test } from "vitest";
import { MemoryServer } from "./testing/memory-server.ts";

test("user-operators/not-for-engine: a cascade ignores an equality that hides the built-in one", async () => {
  const session = await new MemoryServer().connect();
  await session.run(`create table parent (id int primary key); create table child (id int references parent on delete cascade);
    insert into parent values (1), (2); insert into child values (1), (2);
    create function always(int, int) returns bool return true;
    create operator = (leftarg = int, rightarg = int, function = always); set search_path = public, pg_catalog`);
  expect(await session.run("delete from parent where id < 2; select id from child where id = 0")).toEqual([
    "DELETE 1",
    "2",
  ]);
});
