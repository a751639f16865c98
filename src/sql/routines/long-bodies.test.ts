/** routines/compiled-in-slices */
import { expect, test } from "vitest";
import { MemoryServer } from "../session/testing/memory-server.ts";
import { packStatements, type StatementParser } from "../syntax/packed-statements.ts";

const list = (count: number, item: (i: number) => string, separator = ""): string =>
  Array.from({ length: count }, (_, i) => item(i)).join(separator);

/** Without a watchdog, a statement pauses wherever it can. */
async function observed(setup: string, sql: string): Promise<{ result: string; pauses: number; parsed: string[] }> {
  const seen = { result: "", pauses: 0, parsed: [] as string[] };
  const parser: StatementParser = {
    parse(text) {
      seen.parsed.push(text.slice(0, 9));
      return new Promise((resolve) => resolve(packStatements(text)));
    },
  };
  const client = await new MemoryServer([], {
    parser,
    pause: () => {
      seen.pauses++;
      return Promise.resolve();
    },
  }).connect();
  await client.run(setup);
  [seen.pauses, seen.parsed] = [0, []];
  seen.result = (await client.run(sql)).at(-1) ?? "";
  return seen;
}

test.for<readonly [string, string]>([
  ["variables", `declare ${list(6_000, (i) => `v${i} varchar(${i + 1});`)} begin end`],
  ["statements", `begin return; ${"raise e'a';".repeat(10_000)} end`],
  ["parameters of a cursor", `declare c cursor (${list(9_000, (i) => `a${i} int`, ",")}) for select 1; begin end`],
])("a body with thousands of %s is compiled in slices", async ([, body]) => {
  const create = `create procedure p() language plpgsql as $$ ${body} $$`;
  for (const [setup, sql, result] of [
    ["select", `do $$ ${body} $$`, "DO"],
    ["select", create, "CREATE PROCEDURE"],
    [`set check_function_bodies = off; ${create}`, "call p()", "CALL"],
  ] as const) {
    const seen = await observed(setup, sql);
    expect(seen.result).toBe(result);
    expect(seen.pauses).toBeGreaterThan(20);
  }
});

test("the expressions of a body without loops are bound in slices", async () => {
  const seen = await observed(
    `create procedure p() language plpgsql as $$ begin if false then ${"elsif false then ".repeat(900)} end if; end $$`,
    "call p()",
  );
  expect(seen.result).toBe("CALL");
  expect(seen.pauses).toBeGreaterThan(10);
});

test("the long statements of a body are parsed off the main thread, and see its variables", async () => {
  const insert = `insert into t values ${list(2_100, (i) => `(${i} + n)`, ",")}`;
  for (const [language, body] of [
    ["plpgsql", `begin ${insert}; end`],
    ["sql", insert],
  ]) {
    const create = `create table t (a int); create function f(n int) returns void language ${language} as $$${body}$$`;
    expect((await observed("select", create)).parsed).toEqual(["create ta", "insert in"]);
    const called = await observed(
      `set check_function_bodies = off; ${create}`,
      "select f(7); select count(*), max(a) from t",
    );
    expect([called.result, called.parsed]).toEqual(["2100|2106", ["insert in"]]);
  }
});

test("a syntax error in a long statement of a body has its position", async () => {
  const client = await new MemoryServer().connect();
  const sql = `do $$ begin perform ${"1,".repeat(10_000)}, 2; end $$`;
  expect(await client.rows(sql)).toBe(`42601 syntax error at or near "," @${sql.indexOf(",,") + 2}`);
});
