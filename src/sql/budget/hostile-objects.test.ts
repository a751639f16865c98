/**
 * Statements whose work grows with the roles, routines and settings that a client has defined. Each ends with a result
 * or a SQL error within twice its timeout, as in `every-function.test.ts`. Time is CPU time.
 */
// @slow
import { expect, test } from "vitest";
import { defaultTimings } from "../../config/limits.ts";
import { BudgetServer, measuredAgainIf, outlastsElection } from "./testing/budget-server.ts";

const TIMEOUT_MS = defaultTimings.electionMs / 2;

const list = (count: number, item: (i: number) => string, separator = ","): string =>
  Array.from({ length: count }, (_, i) => item(i)).join(separator);
const roles = (first: number, count: number): string => list(count, (i) => `r${first + i}`);

const server = new BudgetServer();
const client = await server.connect();
const created = await client.run(`
  create extension citext;
  create role r0; ${list(399, (i) => `create role r${i + 1} in role r${i}`, ";")};
  ${list(30, (i) => `create table t${i} (x citext)`, ";")};
  grant all on all tables in schema public to ${roles(0, 400)} with grant option;
  create function long() returns bool language sql as 'select (select 1) in (${list(5_000, String)})';
  create function nested() returns void begin atomic
    delete from t0 where ${"(".repeat(6)}x${` in (${list(8, (i) => `'${i}'`)}))::text::citext`.repeat(6)} = 'a';
  end;
  create domain d0 as text[]; ${list(26, (i) => `create domain d${i + 1} as d${i}[]`, ";")};
  set search_path = ''; set statement_timeout = ${TIMEOUT_MS}`);

test.for<readonly [string, string, RegExp]>([
  ["memberships", `grant ${roles(100, 150)} to ${roles(250, 150)}`, /ok|57014/],
  ["grant options", `revoke all on all tables in schema public from ${roles(0, 400)}`, /ok|57014/],
  ["DROP OWNED", `drop owned by ${roles(0, 400)}`, /ok|57014/],
  ["calls of a long function", `select ${list(1_500, () => "public.long()")}`, /ok|57014/],
  [
    "a long body",
    `create function public.f() returns int language sql as 'select ${"1,".repeat(1_100_000)}1'`,
    /54000/,
  ],
  ["a printed body", "select 1 / (length(pg_get_functiondef('public.nested'::regproc)) < 5000)::int", /^ok$/],
  ["a long name", "select pg_get_serial_sequence(repeat('a.', 3000000), 'a')", /42622/],
  ["a long search path", "select set_config('search_path', repeat('a,', 300000) || 'a', true)", /54000/],
])("%s", async ([, sql, states]) => {
  expect(created.at(-1)).toBe("SET");
  const { state, cpuMs } = await measuredAgainIf(outlastsElection, () => server.measure(client, sql));
  expect(state).toMatch(states);
  expect(cpuMs).toBeLessThan(2 * TIMEOUT_MS);
});

const nested = (depth: number, inner: string, open = "row(", close = ")"): string =>
  `${open.repeat(depth)}${inner}${close.repeat(depth)}`;

const inDomains = (text: string): string => `${"array[".repeat(27)}${text}${list(27, (i) => `]::public.d${i}`, "")}`;

// Each level doubles the quotes of the text, although the value stays small.
test.for<readonly [string, string]>([
  ["a cast", `${nested(28, "1")}::text is null`],
  ["an argument", `concat(${nested(28, "1")}) is null`],
  ["quotes in a field", `${nested(20, `repeat('"', 500)`)}::text is null`],
  ["arrays of records", `${nested(14, "1", "array[row(", ")]")}::text is null`],
  ["domains over arrays", `${inDomains(`'"'`)}::text is null`],
  ["many columns", list(1_000, () => `length(${nested(16, "oid")}::text)`)],
])("the text of nested values: %s", async ([, columns]) => {
  const sql = `select ${columns} from pg_database`;
  const { state, cpuMs } = await measuredAgainIf(outlastsElection, () => server.measure(client, sql));
  expect(state).toMatch(/54000|57014/);
  expect(cpuMs).toBeLessThan(2 * TIMEOUT_MS);
});

// Each record has the previous one twice, so the last one is a tree of 2^32 records.
test.for<readonly [string, (i: number) => string]>([
  ["assignments to fields", (i) => `x${i + 1}.a := x${i}; x${i + 1}.b := x${i}`],
  ["SELECT INTO", (i) => `select x${i}, x${i} into x${i + 1}`],
])("records that share their fields are limited in size: %s", async ([, nest]) => {
  await client.run(`begin; set local statement_timeout = 0; set local search_path = public; create type c0 as (a int);
    ${list(32, (i) => `create type c${i + 1} as (a c${i}, b c${i})`, ";")}`);
  const body = `declare ${list(33, (i) => `x${i} c${i}`, ";")}; begin x0.a := 1; ${list(32, nest, ";")}; end`;
  const { state, message } = await server.measure(client, `do $$${body}$$`);
  await client.run("rollback");
  expect([state, message]).toEqual(["54000", "requested length too large"]);
});
