/** Statement boundaries, generated queries and name completion. In the inputs, `|` marks the cursor. */
import { describe, expect, test } from "vitest";
import type { RelationOutline } from "../../src/sql/contract/outline.ts";
import { suggest } from "./sql-completion.ts";
import { offsetOf, plannable, statementAt, withoutPasswords } from "./sql-text.ts";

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

test.each([
  ["create user a password 'x''y' login", "create user a password <password> login"],
  ["alter role a PASSWORD /* c */ E'x\\'y'; select 'z'", "alter role a PASSWORD /* c */ <password>; select 'z'"],
  ["alter role a password $p$x$p$", "alter role a password <password>"],
  ["alter role a password 'x'\n'y'", "alter role a password <password>\n<password>"],
  [
    `create user a password "x"; create user b password x`,
    "create user a password <password>; create user b password <password>",
  ],
  ["create user a password 'unterminated", "create user a password <password>"],
  ["-- create user a password 'x'\nselect 1", "-- create user a password <password>\nselect 1"],
  ["do $$ begin create user a password 'x'; end $$", "do $$ begin create user a password <password>; end $$"],
  ["execute 'create user a password ''x'''", "execute <password>"],
  ["create subscription s connection 'host=h password=x'", "create subscription s connection <password>"],
  ["create subscription s connection $$host=h password=x$$", "create subscription s connection <password>"],
  ["select f('postgres://a:x@h/d'), f($$postgres://a:x@h/d$$)", "select f(<password>), f(<password>)"],
  ["update u set password = crypt('x', gen_salt('bf'))", "update u set password = crypt(<password>, gen_salt('bf'))"],
  [
    "select password, 'a' from u; alter role a password null",
    "select password, 'a' from u; alter role a password null",
  ],
])("console/sql-stays-private: withoutPasswords(%j)", (text, expected) => {
  expect(withoutPasswords(text)).toBe(expected);
});

test("plannable() repairs typed constants, and rejects statements without a plan", () => {
  expect(plannable("/* app */ select now() - interval $1")).toBe("/* app */ select now() - $1::interval");
  expect(plannable("create table t (n int)")).toBeUndefined();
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
