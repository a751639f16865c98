/** Privileges and policies that change while a transaction above READ COMMITTED is open. */
import { describe, expect, test } from "vitest";
import { eagerLeases, MemoryServer } from "./testing/memory-server.ts";

const SCHEMA = `
  create role clerk; create role other;
  create schema bank; grant usage, create on schema bank to clerk;
  create table bank.vault (n int primary key, tenant text); insert into bank.vault values (1, 'a'), (2, 'b');
  grant select, insert on bank.vault to clerk;
  create table bank.own (n int); alter table bank.own owner to clerk;
  create view bank.totals as select sum(n) from bank.vault; grant select on bank.totals to clerk;
  create function bank.empty() returns void security definer language sql as 'delete from bank.vault';
  create table bank.notes (n int, secret text); grant select (n, secret) on bank.notes to clerk`;
const INSERT = "insert into bank.vault values (3, 'b')";
const READ = "select n from bank.vault order by n";
const SECURE = "alter table bank.vault enable row level security";

describe.each([
  { level: "repeatable read", options: {} },
  { level: "serializable", options: eagerLeases },
])("newest-privileges/each-statement, at $level", ({ level, options }) => {
  async function after(change: string, statement: string, first = "select from bank.vault"): Promise<string> {
    const memory = new MemoryServer();
    const admin = await memory.connect();
    await admin.run(SCHEMA);
    const clerk = await memory.connect(memory.newServer(2, options));
    await clerk.lease();
    // The statement has a cached plan.
    await clerk.run(`set role clerk`);
    await clerk.run("begin");
    await clerk.run(statement);
    await clerk.run("rollback");
    await clerk.run(`begin isolation level ${level}; ${first}`);
    expect((await admin.run(change)).at(-1)).toMatch(/^[A-Z]/);
    return (await clerk.run(statement)).join().replace(/^(\d\w{4}) .*/, "$1");
  }

  test.each([
    ["revoke insert on bank.vault from clerk", INSERT, "42501"],
    ["revoke select on bank.vault from clerk", READ, "42501"],
    ["revoke select on bank.vault from clerk", "copy bank.vault to stdout", "42501"],
    ["revoke select on bank.vault from clerk", "do 'begin perform from bank.vault; end'", "42501"],
    ["revoke usage on schema bank from clerk", READ, "42501"],
    ["revoke select on bank.totals from clerk", "table bank.totals", "42501"],
    ["revoke select (secret) on bank.notes from clerk", "select secret from bank.notes", "42501"],
    ["revoke execute on function bank.empty from public", "select bank.empty()", "42501"],
    ["drop function bank.empty", "select bank.empty()", "42501"],
    ["alter table bank.own owner to other", "table bank.own", "42501"],
    ["grant delete on bank.vault to clerk", "delete from bank.vault", "DELETE 2"],
    [`${SECURE}; create policy p on bank.vault using (tenant = 'a')`, READ, "1"],
    [`${SECURE}; alter table bank.vault add m int; create policy p on bank.vault using (m > 0)`, READ, "40001"],
    ["alter table bank.vault add m int; insert into bank.vault values (3)", READ, "1\n2"],
  ])("after %s: %s", async (change, statement, expected) => {
    expect(await after(change, statement)).toBe(expected);
  });

  test("also in a transaction with a temporary table", async () => {
    expect(await after("revoke insert on bank.vault from clerk", INSERT, "create temp table t (n int)")).toBe("42501");
  });
});
