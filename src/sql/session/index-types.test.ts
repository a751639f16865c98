/**
 * An index finds the rows that a scan finds, for every type and comparison. Among the values are those whose keys begin
 * with each other.
 */
// @slow
import { expect, test } from "vitest";
import { MemoryServer } from "./testing/memory-server.ts";

const samples: Readonly<Record<string, readonly string[]>> = {
  "text[]": ["{}", "{a}", "{a,b}", '{a,""}', "{a,NULL}", "{{a},{b}}", "[0:0]={a}"],
  "int[]": ["{}", "{0}", "{0,0}", "{-1}", "{NULL}"],
  bytea: ["", "\\x00", "\\x0000", "\\x00ff", "\\x01", "\\x0100", "\\xff"],
  jsonb: ["null", '"a"', "1.0", "1.5", "true", "[]", "[1]", "[1,2]", "{}", '{"a":1}'],
  pair: ["(,)", "(1,)", "(1,a)", "(1,ab)", "(2,a)"],
  mood: ["sad", "ok", "glad"],
  text: ["", " ", "a", "a ", "ab", "é"],
  "char(3)": ["", "a", "a b", "ab"],
  numeric: ["-inf", "-1", "0", "0.10", "1", "1e20", "nan"],
  float8: ["-inf", "-0", "1e-300", "1", "nan"],
  real: ["-1", "0", "0.1", "inf"],
  interval: ["-1 day", "0", "24 hours", "1 mon"],
  timetz: ["00:00+02", "10:00+02", "08:00+00"],
  date: ["-infinity", "0001-01-01 BC", "2026-01-01", "infinity"],
};

test.each(Object.entries(samples))("an index over %s finds what a scan finds", async (type, texts) => {
  const session = await new MemoryServer().connect();
  const values = texts.map((text) => `'${text}'::${type}`);
  const keys = { plain: undefined, up: "index on up (x, n)", down: "index on down (x desc, n)", own: undefined };
  await session.run("create type mood as enum ('sad', 'ok', 'glad'); create type pair as (a int, b text)");
  for (const [name, index] of Object.entries(keys)) {
    const made =
      await session.run(`create table ${name} (x ${type}, n int${name === "own" ? ", primary key (x, n)" : ""});
      ${index === undefined ? "" : `create ${index};`}
      insert into ${name} select x, n from (values (${values.join("), (")})) v (x), generate_series(1, 2) n`);
    expect(made.at(-1)).toBe(`INSERT 0 ${2 * values.length}`);
  }
  const conditions = values.flatMap((value) => [
    ...["=", "<", "<=", ">", ">="].map((operator) => `x ${operator} ${value}`),
    `x = ${value} and n > 1`,
    `x = ${value} and n = 1`,
    `x in (${value}, ${values[0] ?? ""})`,
  ]);
  for (const condition of conditions) {
    const [wanted, ...found] = await session.run(
      Object.keys(keys)
        .map((name) => `select x, n from ${name} where ${condition} order by x, n`)
        .join(";"),
    );
    expect(found, condition).toEqual([wanted, wanted, wanted]);
  }
});

test.each([
  ["create unique index on t (folded text_pattern_ops)", false],
  ["create unique index on t (plain bpchar_ops)", false],
  ["create unique index on t (plain text_pattern_ops); alter table t alter plain type citext", false],
  ["create table p (folded citext) partition by list (folded text_ops)", false],
  ["create index on t (folded text_pattern_ops); create unique index on t (folded citext_pattern_ops)", true],
])("an operator class may not change which keys are equal: %s", async (sql, isAccepted) => {
  const session = await new MemoryServer().connect();
  await session.run("create extension citext; create table t (folded citext, plain text)");
  expect(String(await session.rows(sql))).toMatch(isAccepted ? /^$/ : /^0A000 the operator class /);
});
