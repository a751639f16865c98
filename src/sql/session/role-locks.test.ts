/** DROP ROLE and a rename against transactions in another database that give something to the role. */
import { beforeAll, expect, test } from "vitest";
import { loadParser } from "../syntax/parse-statement.ts";
import { MemoryServer } from "./testing/memory-server.ts";

beforeAll(loadParser);

const WAITS = "55P03 canceling statement due to lock timeout";
const IS_USED = '2BP01 role "ann" cannot be dropped because some objects depend on it';
const DROPPED = '42704 role "ann" was concurrently dropped';
const GIVE = "alter function f owner to ann";
const EXISTS = "select count(*) from pg_roles where rolname = 'ann'";

async function setUp() {
  const memory = new MemoryServer();
  const dropper = await memory.connect();
  await dropper.run("create database other");
  await dropper.run("create role ann");
  const giver = await memory.connect(memory.server, "other");
  await giver.run("create table t (id int); create function f() returns int security definer return 1");
  return { memory, dropper, giver };
}

test.each([
  GIVE,
  "grant select (id) on t to ann",
  "create policy p on t to ann using (true)",
  "create schema authorization ann",
  "alter default privileges grant select on tables to ann",
  "alter database other owner to ann",
])("role-locks/shared-by-users: DROP ROLE waits for %s", async (statement) => {
  const { memory, dropper, giver } = await setUp();
  await giver.run(`begin; ${statement}`);
  const dropping = dropper.start("drop role ann");
  await memory.cluster.pass(100);
  expect(await giver.run("commit")).toEqual(["COMMIT"]);
  expect(await memory.until(dropping)).toEqual([IS_USED]);
});

test("a prepared transaction keeps the role and its name, also with new leaders", async () => {
  const { memory, dropper, giver } = await setUp();
  await giver.run(`begin; ${GIVE}; prepare transaction 'x'`);
  memory.cluster.link.changeLeaders();
  await dropper.run("set lock_timeout = 20");
  expect(await dropper.run("drop role ann")).toEqual([WAITS]);
  expect(await dropper.run("alter role ann rename to bo")).toEqual([WAITS]);
  await giver.run("rollback prepared 'x'");
  expect(await dropper.run("drop role ann")).toEqual(["DROP ROLE"]);
});

test("role-locks/unused-when-removed: of DROP ROLE and a statement that has waited for it, one fails", async () => {
  const { memory, dropper, giver } = await setUp();
  await dropper.run("begin; drop role ann");
  const giving = giver.start(GIVE);
  await memory.cluster.pass(100);
  const [dropped = ""] = await dropper.run("commit");
  expect([
    ["COMMIT", DROPPED, "0"],
    ["40003", "ALTER FUNCTION", "1"],
  ]).toContainEqual([dropped.split(" ")[0], ...(await memory.until(giving)), ...(await dropper.run(EXISTS))]);
});

test("a membership that is granted during a rename is rejected, or follows the role", async () => {
  const { memory, dropper, giver } = await setUp();
  await dropper.run("create role cy");
  await dropper.run("begin; alter role ann rename to bo");
  const granting = giver.start("grant ann to cy");
  await memory.cluster.pass(100);
  expect(await dropper.run("commit")).toEqual(["COMMIT"]);
  expect(await memory.until(granting)).toEqual([DROPPED]);

  await giver.run("begin; grant bo to cy");
  const renaming = dropper.start("alter role bo rename to di");
  await memory.cluster.pass(100);
  expect(await giver.run("commit")).toEqual(["COMMIT"]);
  expect(await memory.until(renaming)).toEqual(["ALTER ROLE"]);
  expect(await giver.run("select pg_has_role('cy', 'di', 'member')")).toEqual(["t"]);
});

test.each(["drop role ann", "drop role ann; create role ann superuser"])(
  "the role of SET ROLE gets no new object after %s",
  async (statement) => {
    const { dropper, giver } = await setUp();
    await giver.run("grant create on schema public to public; set role ann");
    await dropper.run(statement);
    expect(await giver.run("create function public.g() returns int security definer return 1")).toEqual([DROPPED]);
  },
);

test("one transaction can give objects to a role, and then drop both", async () => {
  const { giver } = await setUp();
  expect((await giver.run(`begin; ${GIVE}; drop owned by ann; drop role ann; commit`)).at(-1)).toBe("COMMIT");
  expect(await giver.run(EXISTS)).toEqual(["0"]);
});

test.each([
  "alter role ann set work_mem = '8MB'",
  "alter role ann password 'a-long-password'",
  "create role bo",
  "grant pg_read_all_data to ann",
  "comment on role ann is 'reads'",
])("an open transaction with %s blocks no DDL, and waits for none", async (statement) => {
  const { memory, giver } = await setUp();
  const other = await memory.connect(memory.server, "other");
  for (const session of [giver, other]) await session.run("set lock_timeout = 20");
  await other.run(`begin; ${statement}`);
  expect(await giver.run("create table u (id int); revoke all on t from ann")).toEqual(["CREATE TABLE", "REVOKE"]);
  await other.run("rollback");
  await giver.run("begin; alter table t add n int");
  expect(await other.run(statement)).toEqual([expect.stringMatching(/^[A-Z ]+$/)]);
});
