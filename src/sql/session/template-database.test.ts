import { expect, test } from "vitest";
import { MemoryServer } from "./testing/memory-server.ts";

test("an installer creates its role and its database from a session in template1", async () => {
  const server = new MemoryServer();
  const nodes = [server.server, server.newServer(2)];
  const [installer, other] = await Promise.all(nodes.map((node) => server.connect(node, "template1")));
  expect(await other?.run("select datname, current_database() from pg_database where datistemplate")).toEqual([
    "template1|template1",
  ]);
  for (const [sql, tag] of [
    ["create user app nocreatedb", "CREATE ROLE"],
    ["create database shop owner app", "CREATE DATABASE"],
    ["grant all on database shop to app", "GRANT"],
    ["alter database shop set search_path = app", "ALTER DATABASE"],
    ["create temp table notes (n int)", "CREATE TABLE"],
    ["create schema if not exists public", "CREATE SCHEMA"],
    ["drop database shop", "DROP DATABASE"],
    ["drop user app", "DROP ROLE"],
  ] as const)
    expect(await installer?.run(sql), sql).toEqual([tag]);
});

test.each([
  ["create table t (n int)", "CREATE TABLE"],
  ["create extension citext", "CREATE EXTENSION"],
  ["drop schema public", "DROP SCHEMA"],
  ["grant create on schema public to public", "GRANT"],
  ["alter default privileges grant select on tables to public", "ALTER DEFAULT PRIVILEGES"],
])("template1 rejects %s, which new databases would not inherit", async (sql, command) => {
  const server = new MemoryServer();
  const session = await server.connect(server.server, "template1");
  expect(await session.run(sql)).toEqual([`0A000 ${command} in the database "template1" is not supported`]);
});
