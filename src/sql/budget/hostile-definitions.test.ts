/** Definitions whose naive processing takes minutes or years, in one step. Such a regression hangs its test. */
import { expect, test } from "vitest";
import { STEPS_MAX, stepsSpent } from "../query/bound/planning-steps.ts";
import { BudgetServer } from "./testing/budget-server.ts";

const list = (count: number, item: (i: number) => string, separator = ","): string =>
  Array.from({ length: count }, (_, i) => item(i)).join(separator);

const server = new BudgetServer();

/** The SQLSTATE of each statement, or "ok", in a transaction that begins with `setup`. */
async function statesAfter(setup: string, ...statements: readonly string[]): Promise<readonly string[]> {
  const client = await server.connect();
  expect((await client.run(`begin; ${setup}; savepoint before`)).at(-1)).toBe("SAVEPOINT");
  const states: string[] = [];
  for (const sql of statements) {
    states.push((await server.measure(client, sql)).state);
    await client.run("rollback to before");
  }
  await client.run("rollback");
  return states;
}

test("views that expand exponentially can be listed, printed and dropped", async () => {
  const pair = (command: string, query: (i: number) => string) => (i: number) =>
    `${command} view u${i} as ${query(i)}; ${command} view v${i} as ${query(i)}`;
  // Each is replaced while the views that it reads are still simple.
  const setup = `${list(
    31,
    pair("create", () => "select 1 a"),
    ";",
  )};
    create view filtered as select a from u30 where a in (select a from v0);
    ${list(
      30,
      pair("create or replace", (i) => `select x.a from u${i + 1} x, v${i + 1} y`),
      ";",
    )}`;
  const states = await statesAfter(
    setup,
    "select * from information_schema.views",
    "select count(*) from pg_depend",
    "drop view v30",
    "drop view v30 cascade",
  );
  expect(states).toEqual(["ok", "ok", "2BP01", "ok"]);
});

test("a composite type with 2^40 paths to its fields is searched once", async () => {
  const setup = `create type c0 as (a int); ${list(40, (i) => `create type c${i + 1} as (a c${i}, b c${i})`, ";")};
    create table t (x c40); create type other as (i int); create domain d as int; create type e as enum ('a')`;
  const states = await statesAfter(
    setup,
    "alter type other add attribute x c40",
    "alter type c0 add attribute x c40",
    "alter table t add y c40",
    "alter domain d add check (value > 0)",
    "alter type e rename value 'a' to 'b'",
    "select x from t order by x",
  );
  expect(states).toEqual(["ok", "42P16", "ok", "ok", "ok", "ok"]);
});

test.for<readonly [string, string]>([
  ["CREATE TABLE", `create table u (i int, ${list(5_000, (i) => `check (i > ${i})`)})`],
  ["ALTER TABLE", `alter table t ${list(5_000, () => "add foreign key (i) references t")}`],
  ["EXCLUDE", `create table u (i int, ${list(3_000, () => "exclude (i with =)")})`],
  ["CREATE DOMAIN", `create domain d int ${list(5_000, (i) => `check (value > ${i})`, " ")}`],
])("the timeout interrupts the naming of thousands of constraints: %s", async ([, sql]) => {
  const client = await server.connect();
  await client.run("begin; create table t (i int primary key); set local statement_timeout = 200");
  const { state } = await server.measure(client, sql);
  await client.run("rollback");
  expect(state).toBe("57014");
});

test.for(["lock", "analyze"])("the timeout interrupts a list of thousands of tables: %s", async (command) => {
  const client = await server.connect();
  await client.run("begin; create table t (i int primary key); set local statement_timeout = 20");
  const { state } = await server.measure(client, `${command} ${list(30_000, () => "t")}`);
  await client.run("rollback");
  expect(state).toBe("57014");
});

test("long options are rejected at once", async () => {
  const states = await statesAfter(
    "select",
    `create table t (i int) with (autovacuum_vacuum_scale_factor = '${"1".repeat(900_000)}x')`,
    `create collation c (provider = icu, locale = 'en-${list(100_000, (i) => `v${10_000 + i}`, "-")}')`,
    `create function f() returns int language sql ${list(20_000, (i) => `set a.b${i} = 1`, " ")} as 'select 1'`,
  );
  expect(states).toEqual(["22023", "22023", "54000"]);
});

test("pg_depend does not expand the checks of domains", async () => {
  const client = await server.connect();
  const check = (i: number): string => `check (value::d${i} > 0 and value::d${i} < 9) not valid`;
  await client.run(`begin; ${list(23, (i) => `create domain d${i} int`, ";")}; create table z (a int check (a::d22 > 0));
    ${list(22, (i) => `alter domain d${22 - i} add ${check(21 - i)}`, ";")}`);
  const since = stepsSpent();
  expect(await client.run("select count(*) from pg_depend where refobjid = 'd22'::regtype and deptype = 'n'")).toEqual([
    "1",
  ]);
  expect(stepsSpent() - since).toBeLessThan(STEPS_MAX / 10);
  await client.run("rollback");
});

test("what cannot be bound or encoded in one step is rejected", async () => {
  const states = await statesAfter(
    "create table t (a int); create table k (a numeric[] primary key)",
    `create index on t (${list(1_601, (i) => `(a + ${i})`)})`,
    `do $$ declare v varchar(${list(40_000, () => "1")}); begin end $$`,
    "insert into k values (array_fill(1e131000, array[300]))",
    "insert into k values (array_fill(1e131000, array[2]))",
  );
  expect(states).toEqual(["54011", "54000", "54000", "ok"]);
});
