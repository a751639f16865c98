/** CREATE DATABASE … TEMPLATE. */
// @slow
import { expect, test } from "vitest";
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
