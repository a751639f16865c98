/** planning/work-spends-steps: statements that are too costly to plan are rejected; those of ORMs are not. */
// @slow
import { expect, test } from "vitest";
import { MemoryServer } from "./testing/memory-server.ts";

const list = (count: number, item: (i: number) => string, between = ", "): string =>
  Array.from({ length: count }, (_, i) => item(i + 1)).join(between);
const nested = (depth: number, inner: string, around: (inner: string) => string): string =>
  depth === 0 ? inner : around(nested(depth - 1, inner, around));
const nulls = (depth: number): string => nested(depth, "a", (e) => `nullif(${e}, 1)`);

async function connect() {
  const server = new MemoryServer();
  const seen = { pauses: 0 };
  const client = await server.connect(
    server.newServer(2, {
      pause: () => {
        seen.pauses++;
        return Promise.resolve();
      },
    }),
  );
  await client.run("create table t (id int primary key, a int, b int); create index on t (a, b)");
  return { server, client, seen };
}

test.each([
  ["a condition", `select * from ${nested(30, "t", (from) => `(select a + a as a from ${from}) s`)} where a = 1`],
  ["a change", `update t set a = ${nulls(40)}`],
  ["a check", `alter table t add check (${nulls(40)} > 0)`],
])("%s that doubles with each level is rejected", async (_, text) => {
  const { client } = await connect();
  expect(await client.run(text)).toEqual([expect.stringMatching(/^54001 .* more than \d+ steps/)]);
  expect(await client.run("select count(*) from t")).toEqual(["0"]);
});

test("a view in which each of many fields would repeat a long record is rejected", async () => {
  const { client } = await connect();
  const text = `create view v as select (row(${list(400, String)})).*`;
  expect(await client.run(text)).toEqual([expect.stringMatching(/^54001 .* more than \d+ steps/)]);
});

test("deeply nested BETWEEN is rejected after few of its comparisons were bound", async () => {
  const { client } = await connect();
  const between = (depth: number): string => `select ${nested(depth, "(1 = 1)", (e) => `(${e} between 'f' and 't')`)}`;
  expect(await client.run(between(6))).toEqual(["t"]);
  expect(await client.run(between(11))).toEqual([expect.stringMatching(/^54001 /)]);
});

test.each([
  [
    "65,535 parameters in VALUES",
    `insert into t values ${list(21_845, (i) => `($${3 * i - 2}, $${3 * i - 1}, $${3 * i})`)}`,
  ],
  [
    "65,535 parameters in a list",
    `select * from (select t.* from t left join t u on u.id = t.a join t v on v.id = t.b) s where a in (${list(65_535, (i) => `$${i}`)})`,
  ],
  [
    "5,000 pairs of keys",
    `select * from t where ${list(5_000, (i) => `(a = $${2 * i - 1} and b = $${2 * i})`, " or ")}`,
  ],
  ["1,500 aggregates", `select ${list(1_500, (i) => `sum(a + ${i})`)} from t`],
  ["500 queries in WITH RECURSIVE", `with recursive ${list(500, (i) => `c${i} as (select ${i})`)} table c1`],
  ...[
    (inner: string) => `select a from t where b in (${inner})`,
    (inner: string) => `select t.a from t join t u on u.id = t.a where u.b in (${inner})`,
    (inner: string) => `select t.a from t join t u on u.id = t.a where u.b not in (${inner})`,
    (inner: string) => `select a from t u where exists (select from t where id = u.a and b not in (${inner}))`,
    (inner: string) => `select a from t where (id = 1 or a = 2) and b not in (${inner})`,
    (inner: string) => `select a from t where ($1::int is null or a = $1) and b not in (${inner})`,
    (inner: string) => `select a from t where b not in (${inner}) group by a order by a desc nulls last limit 5`,
  ].map((around) => [`30 levels of ${around("…")}`, nested(30, "select id from t", around)]),
  ["100 joins", `select 1 from t ${list(100, (i) => `join t t${i} on t${i}.id = t.a`, " ")}`],
])("a statement with %s is planned", async (_, text) => {
  const { server, client } = await connect();
  await expect(server.until(client.session.prepare("", text, []))).resolves.toBeDefined();
});

test("short statements that are planned for long do not share a turn", async () => {
  const { client, seen } = await connect();
  seen.pauses = 0;
  await client.run(list(3, () => `explain select ${nulls(13)} from t`, "; "));
  expect(seen.pauses).toBeGreaterThanOrEqual(3);
});
