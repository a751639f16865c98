import { beforeAll, describe, expect, test } from "vitest";
import { runToEnd } from "../../base/slices.ts";
import { liftLiterals, withLiterals } from "./long-literals.ts";
import { loadParser, type ParsedStatement, parseStatements } from "./parse-statement.ts";

beforeAll(loadParser);

function lifted(text: string, size: number): readonly ParsedStatement[] | undefined {
  const found = runToEnd(liftLiterals(text, size));
  return found && withLiterals(parseStatements(found.text), found, text);
}

const withoutLocations = (statements: readonly ParsedStatement[] | undefined): string =>
  JSON.stringify(statements, (key, value: unknown) => (/location$|_start$|_end$/.test(key) ? undefined : value));

describe.each([1, 2, 5])("long-literal/verified, with literals longer than %i", (size) => {
  test.each([
    "insert into t values ('plain é😀', 'it''s ''''', '', 'back\\slash\\')",
    String.raw`select e'a\\b\'c''\n\t', date'2020-01-01', $$it's $a$ $$, $a$ $$ $a$ as a$b$`,
    `begin; update "it's" set a = 'long enough' -- it's\n /* it's */ where b = 'x'; commit`,
    "update t set (a, b) = (e'the first', 'the second')",
  ])("the tree is that of the parser: %s", (text) => {
    expect(withoutLocations(lifted(text, size))).toBe(withoutLocations(parseStatements(text)));
  });

  test.each([
    "select 1 /* /* */ 'in a comment' */",
    "select 'first part'\n'second part'",
    String.raw`select E'an escape \x41'`,
    String.raw`select U&'an escape \0041'`,
    "select B'01010101'",
    "select 'no end",
    "select 'a zero \0 byte'",
    "select E'' -- continued\n'with an escape \\n'",
    "update t set (a, b) = ('repeated', 1), c = 'x'\n'continued'",
    "create view v as select 'a definition'",
    "select '\x01literal 0\x01' /* /* */ 'in a comment' */",
  ])("the parser gets the whole text: %s", (text) => {
    expect(lifted(text, size)).toBeUndefined();
  });
});
