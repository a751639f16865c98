/** Statement boundaries, generated queries and name completion. In the inputs, `|` marks the cursor. */
import { describe, expect, test } from "vitest";
import type { RelationOutline } from "../../src/sql/contract/outline.ts";
import { suggest } from "./sql-completion.ts";
import { offsetOf, pageQuery, statementAt } from "./sql-text.ts";

const table = (schema: string, name: string, columns: readonly string[], key: readonly string[]): RelationOutline => ({
  schema,
  name,
  kind: "table",
  columns: columns.map((column) => ({ name: column, type: "text", isNotNull: false, isKey: false })),
  indexes: [{ name: "pkey", key, isPrimary: true, isUnique: true }],
});
const orders = table("public", "order", ["id", "user"], ["id"]);
const sizes = table("Läden", 'a "b"', ["größe"], []);

test.each([
  ["select 1|; delete from t", "select 1"],
  ["select 1;| delete from t", "select 1"],
  ["select 1; sel|ect 2; select 3", "select 2"],
  ["select 1;\n-- done\n|", "select 1"],
  [
    `|select ';', ";", $a$;$$;$a$, e'\\';' /* ; /* ; */ ; */, 2; drop t`,
    `select ';', ";", $a$;$$;$a$, e'\\';' /* ; /* ; */ ; */, 2`,
  ],
  ["|select '\\'; drop t", "select '\\'"],
  [" ; |", ""],
])("statementAt() finds the statement at the cursor in %j", (input, expected) => {
  const text = input.replace("|", "");
  const found = statementAt(text, input.indexOf("|"));
  expect(found.text).toBe(expected);
  expect(text.startsWith(expected, found.from)).toBe(true);
});

test("offsetOf() counts a character outside the BMP as two code units", () => {
  expect(offsetOf("select '🐦', x", 13)).toBe(13);
});

test("pageQuery() quotes identifiers and breaks ties by the primary key", () => {
  expect(pageQuery(orders, { sort: { column: "user", isDescending: true }, offset: 50, limit: 51 })).toBe(
    'select id, "user" from public."order" order by "user" desc, id limit 51 offset 50',
  );
  expect(pageQuery(sizes, { sort: undefined, offset: 0, limit: 1 })).toBe(
    'select "größe" from "Läden"."a ""b""" limit 1 offset 0',
  );
});

describe("suggest()", () => {
  const complete = (input: string): readonly string[] | undefined => {
    const text = input.replace("|", "");
    const found = suggest(text, input.indexOf("|"), [orders, sizes]);
    return found?.options.map(({ apply }) => text.slice(0, found.from) + apply + text.slice(found.to));
  };

  test.each([
    ["select * from or|", 'select * from "order"'],
    ["select * from a|", 'select * from "Läden"."a ""b"""'],
    ['select us| from "order"', 'select "user" from "order"'],
    ['select O.| from "order" as o', 'select O."user" from "order" as o'],
    ['select s.grö| from "Läden"."a ""b""" s', 'select s."größe" from "Läden"."a ""b""" s'],
    ['table "Läden"."a|"', 'table "Läden"."a ""b"""'],
  ])("completes %s", (input, expected) => expect(complete(input)).toContain(expected));

  test("suggests only columns of the current statement's tables, and nothing in strings or comments", () => {
    expect(complete('table "order"; select us|')?.join()).not.toContain("user");
    expect(complete("select 'or|'")).toBeUndefined();
    expect(complete("-- or|")).toBeUndefined();
  });
});
