/** Event triggers with several roles and nodes. `test/sql/statements/event-triggers.slt` has the rest. */
// @slow
import { expect, test } from "vitest";
import { MemoryServer } from "./testing/memory-server.ts";

const noting = (body: string, options = ""): string =>
  `create or replace function noted() returns event_trigger language plpgsql ${options} as $$ begin ${body}; end $$`;
const NOTE_USER = "insert into seen values (current_user)";

async function setUp() {
  const server = new MemoryServer();
  const session = await server.connect();
  await session.run(`create role author; create role other; grant create on schema public to author, other;
    create table seen (who text); grant all on seen to public; ${noting(NOTE_USER)};
    create event trigger noted on ddl_command_end when tag in ('CREATE TABLE') execute function noted()`);
  return { server, session };
}

test("a trigger fires for the DDL of another node, as its user", async () => {
  const { server, session } = await setUp();
  await (await server.connect()).run("set role other; create table t ()");
  expect(await session.run("table seen")).toEqual(["other"]);
});

test("a trigger fires at REPEATABLE READ", async () => {
  const { session } = await setUp();
  await session.run("begin isolation level repeatable read; create table t (); create table u (); commit");
  expect(await session.run("select count(*) from seen")).toEqual(["2"]);
});

test("event-triggers/authors-limit: an ordinary role's function does not run as a superuser", async () => {
  const { session } = await setUp();
  await session.run("alter function noted owner to author; create table t ()");
  expect(await session.run("table seen")).toEqual(["author"]);
  await session.run(`set role author; ${noting("alter role author superuser")}; reset role`);
  expect((await session.run("create table u ()")).join()).toMatch(/^42501 /);
  expect(await session.run("select rolsuper, to_regclass('u') is null from pg_roles where rolname = 'author'")).toEqual(
    await session.run("select false, true"),
  );
});

test("event-triggers/authors-limit: between unrelated roles, only SECURITY DEFINER runs", async () => {
  const { session } = await setUp();
  await session.run("alter function noted owner to author; set role other");
  expect((await session.run("create table t ()")).join()).toMatch(/^42501 permission denied to run event trigger/);
  await session.run(`set role author; ${noting(NOTE_USER, "security definer")}; set role other; create table t ()`);
  expect(await session.run("table seen")).toEqual(["author"]);
});
