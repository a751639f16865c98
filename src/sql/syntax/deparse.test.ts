/** What the catalog stores of a view or a check must mean what the user wrote. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Node } from "@pgsql/types";
import { beforeAll, expect, test } from "vitest";
import { parseLogicTest } from "../query/testing/logic-test.ts";
import { textOfNode, tryDeparse } from "./deparse.ts";
import { loadParser, parseStatements } from "./parse-statement.ts";

beforeAll(loadParser);

/** Each kind of operator, with @ for one of its operands. */
const forms = `
  @ + b; b - @; @ * b; b / @; @ ^ b; b ^ @; - @; @ || b; b || @; @ -> b; b ->> @; ~ @; @ = b; b < @; @ and b;
  b and @; @ or b; b or @; not @; @ is null; @ is not true; @ is distinct from b; b is not distinct from @;
  @ between b and c; b between @ and c; b not between c and @; @ in (b, c); @ not in (select 1); @ = any (b);
  b = any (@); @ < all (select 1); @ like b; b not ilike @; b like c escape @; @ similar to b; b similar to @;
  @::int; @::mytype; @::text[]; @ collate "C"; @ at time zone b; b at time zone @; @[1]; @.f; position(@ in b);
  position(b in @); extract(year from @); substring(@ from 1); trim(both @ from b); nullif(@, b);
  case @ when b then 1 end; @ operator(pg_catalog.+) b; (@, b) overlaps (c, d)`
  .split(";")
  .map((form) => form.trim());

const treeOf = (text: string): Node => parseStatements(text)[0]?.node as Node;
const withoutPositions = (node: Node): string =>
  JSON.stringify(node, (name, value: unknown) => (/location|list_(start|end)/.test(name) ? undefined : value));

function mustComeBack(text: string): void {
  const tree = treeOf(text);
  const again = textOfNode(tree);
  expect(withoutPositions(treeOf(again)), `${text} became ${again}`).toBe(withoutPositions(tree));
}

test("each operator inside each other one keeps its parentheses", () => {
  for (const outer of forms) {
    for (const inner of [...forms, "-1"]) mustComeBack(`select ${outer.replace("@", `(${inner.replace("@", "a")})`)}`);
  }
});

test("GROUP BY keeps its DISTINCT", () => {
  mustComeBack("select 1 from t group by distinct rollup (a), a + 1 union select 2 from t group by distinct a + 1, b");
});

test("the usual expressions of indexes keep the text that earlier builds have stored", () => {
  expect(textOfNode(treeOf("select a + b + c, a ->> b is null or c or d"))).toBe(
    "SELECT (a + b) + c, a ->> b IS NULL OR c OR d",
  );
});

test("names keep their quotes", () => {
  mustComeBack(`with "userTotals" as (select f("A" => 1)), plain as (select) select sum(a) over "W", sum(a) over ("W" order by b)
    from "userTotals" window "W" as (), "select" as ("W")`);
  mustComeBack(`select '101'::"bit", a::"bit"[], a::bit, a::bit(3)`);
  mustComeBack(`insert into t values (1) on conflict on constraint "Key" do nothing`);
});

test.each([
  "insert into t values (1) on conflict (a) do update set (a, b) = (1, 2), c = 3",
  "select * from cast(1 as text)",
  'select a::"int"',
])("deparse/round-trip: %s is rejected, and does not become something else", (text) => {
  expect(() => textOfNode(treeOf(text))).toThrow(expect.objectContaining({ sqlState: "0A000" }));
});

test("deparse/round-trip: each query of the corpus round-trips", () => {
  const folder = join(import.meta.dirname, "../../../test/sql");
  const files = readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((name) => name.endsWith(".slt"));
  const rejected = files
    .flatMap((name) => parseLogicTest(readFileSync(join(folder, name), "utf8")))
    .filter(
      (record) =>
        record.type === "query" && /^(select|with)/i.test(record.sql) && tryDeparse(treeOf(record.sql)) === undefined,
    );
  expect(rejected).toEqual([]);
});

test("a tree that is too deep for the package fails like any other that is too deep", () => {
  let node: Node = { A_Const: { ival: { ival: 1 } } };
  for (let i = 0; i < 20_000; i++) node = { NullTest: { arg: node, nulltesttype: "IS_NULL" } };
  expect(() => tryDeparse(node)).toThrow("stack depth limit exceeded");
});
