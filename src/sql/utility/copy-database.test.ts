/** CREATE DATABASE … TEMPLATE. */
// @slow
import { expect, test } from "vitest";
import { MemoryRoles } from "../catalog/memory-roles.ts";
import { MemoryServer, withBatchesOf } from "../session/testing/memory-server.ts";

test("a copy has the rows, indexes, large values and sequences of its template, and outlives it", async () => {
  const server = new MemoryServer([], withBatchesOf(3, 64));
  const admin = await server.connect();
  await admin.run("create database model");
  const model = await server.connect(server.server, "model");
  await model.run(`create table t (id serial primary key, n int unique, body text); create view v as select n from t;
    insert into t (n, body) select i, repeat('x', 100 * i) from generate_series(1, 5) i`);
  await model.run("begin; insert into t (id, n) values (99, 99)");
  expect(await admin.run("create database copy template model")).toEqual(["CREATE DATABASE"]);
  await model.run("delete from t; commit");
  await server.until(model.session.close());
  await admin.run("drop database model");
  for (let round = 0; round < 2; round++) {
    server.cluster.link.collectGarbage();
    await server.cluster.pass(21_000);
  }
  const copy = await server.connect(server.server, "copy");
  expect(await copy.run("select count(*), sum(length(body)) from t")).toEqual(["5|1500"]);
  expect(await copy.run("insert into t (n) values (6) returning id; select n from v where n = 4")).toEqual(["6", "4"]);
  expect((await copy.run("insert into t (n) values (1)")).join()).toMatch(/^23505 /);
  expect(await copy.run("create table u (n int)")).toEqual(["CREATE TABLE"]);
  expect(await admin.run("create database copy template althing")).toEqual(['42P04 database "copy" already exists']);
  expect(await admin.run("create database other template model")).toEqual([
    '3D000 template database "model" does not exist',
  ]);
});

test("a copy has the default privileges of its template", async () => {
  const server = new MemoryServer();
  const admin = await server.connect();
  await admin.run("alter default privileges revoke execute on functions from public");
  await admin.run("create database copy template althing");
  const copy = await server.connect(server.server, "copy");
  const check = "create function f() returns int return 1; select has_function_privilege('public', 'f()', 'execute')";
  expect(await copy.run(check)).toEqual(["CREATE FUNCTION", "f"]);
});

test("the owner of a template cannot copy another role's table to a name that a user may read", async () => {
  class Roles extends MemoryRoles {
    override holds(user?: string, action?: string, database?: string): boolean {
      return user === "ann" && action === "read" && database?.startsWith("open") === true;
    }
  }
  const server = new MemoryServer([], { roles: new Roles() });
  const admin = await server.connect();
  await admin.run("create table secret (); create role ann login createdb; alter database althing owner to ann");
  const ann = await server.connect(server.server, "althing", "ann");
  expect((await ann.run("create database open template althing")).join()).toMatch(/^42501 /);
  expect(await ann.run("create database closed template althing")).toEqual(["CREATE DATABASE"]);
  await admin.run("grant select on secret to ann");
  expect(await ann.run("create database open template althing")).toEqual(["CREATE DATABASE"]);
});
