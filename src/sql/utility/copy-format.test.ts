/** Lines of COPY that arrive in pieces. Their meaning in general is compared with PostgreSQL in `test/sql`. */

import { describe, expect, test } from "vitest";
import { runToEnd } from "../../base/slices.ts";
import { chunksOf } from "../budget/long-strings.ts";
import { LongInput } from "../values/long-input.ts";
import { testEnvironment } from "../values/testing/test-environment.ts";
import type { CopyField, CopyFormat } from "./copy-fields.ts";
import { CopyParser, formatLine, linePieces } from "./copy-format.ts";

const text: CopyFormat = {
  isCsv: false,
  delimiter: "\t",
  null: "\\N",
  quote: '"',
  escape: '"',
  hasHeader: false,
  forceQuote: new Set(),
  forceNotNull: new Set(),
  forceNull: new Set(),
};
const csv: CopyFormat = { ...text, isCsv: true, delimiter: ",", null: "" };

/** Cut after `size` characters, again and again. */
function rowsOf(format: CopyFormat, data: string, size: number) {
  const parser = new CopyParser(format, ["a", "b"], [], size);
  const rows = [];
  for (let at = 0; at < data.length; at += size) rows.push(...parser.push(data.slice(at, at + size), false));
  const textOf = (field: CopyField) =>
    field instanceof LongInput ? runToEnd(field.finish(-1, testEnvironment(), size)) : field;
  return [...rows, ...parser.push("", true)].map((row) => row.map(textOf));
}

describe("pieces of any size give the same rows", () => {
  test.each([1, 2, 3, 100])("%d", (size) => {
    const data = String.raw`a\tb	\N` + "\na\\\nb\t\\\\\n" + String.raw`\303\251\x41	\\x41` + "\nc\t\\";
    expect(rowsOf(text, data, size)).toEqual([
      ["a\tb", null],
      ["a\nb", "\\"],
      ["éA", "\\x41"],
      ["c", ""],
    ]);
    expect(rowsOf(csv, 'a,"b\n""c"""\r\n,""\r\nx,y', size)).toEqual([
      ["a", 'b\n"c"'],
      [null, ""],
      ["x", "y"],
    ]);
    expect(rowsOf({ ...csv, escape: "\\" }, 'a,"\\"\n"\nb,c\n', size)).toEqual([
      ["a", '"\n'],
      ["b", "c"],
    ]);
  });
});

test("a forgotten quote is an error, and does not take the rest of the file as one value", () => {
  expect(() => rowsOf(csv, 'a,"b\nc,d\n', 4)).toThrow("unterminated CSV quoted field");
});

test("CSV reads what it writes, with any quote and escape character", () => {
  const characters = ['"', "'", "$", "&", "`", "\\", "1"];
  const row = [`é,${characters.join("$")}$$`, "$"];
  for (const quote of characters) {
    for (const escape of characters) {
      const format = { ...csv, quote, escape };
      expect(rowsOf(format, formatLine(row, ["a", "b"], format), 3)).toEqual([row]);
    }
  }
});

test("an end marker inside a line is an error", () => {
  expect(() => rowsOf(text, "a\\.b\tc\n", 3)).toThrow("end-of-copy marker corrupt");
  expect(rowsOf(text, "a\\\\.b\tc\n", 3)).toEqual([["a\\.b", "c"]]);
});

test.each([
  [text, "a\tb\n\\.\r\nc\td\n", "marker does not match"],
  [text, "a\tb\r\n\\.\nc\td\r\n", "marker does not match"],
  [text, "a\tb\nc\td\r", "literal carriage return"],
  [text, "a\tb\\\r\nc\td\r\n", "literal carriage return"],
  [csv, "a,b\n\\.\r\nc,d\n", "marker does not match"],
  [csv, "a,b\r\n\\.\nc,d\r\n", "unquoted newline"],
  [{ ...csv, hasHeader: true }, "a,b\r\nc,d\n", "unquoted newline"],
])("the first line fixes the line ending, case %#", (format, data, message) => {
  for (const size of [1, 2, 3, 100]) expect(() => rowsOf(format, data, size)).toThrow(message);
});

test("an empty line is a row of a table without columns", () => {
  expect(new CopyParser(text, []).push("\n\n", true)).toEqual([[], []]);
});

test("nothing behind the end of the data is read", () => {
  expect(rowsOf(text, "a\tb\n\\.\nmore\n", 3)).toEqual([["a", "b"]]);
});

describe.each([1, 2, 3, 7, 50])("long-value/same-result: fields in pieces of %d", (size) => {
  const long = 'é😀\\\t"a,b"\r\n\\N'.repeat(9);
  test.each([text, csv, { ...csv, escape: "\\", null: "plain" }])("written and read again, format %#", (format) => {
    for (const row of [
      [long, null],
      [null, "\\".repeat(99)],
      ["plain", `${"x".repeat(99)}\r`],
      ["", "x".repeat(99)],
    ]) {
      const line = formatLine(row, ["a", "b"], format);
      const pieces = row.map((value) => (value === null ? null : () => chunksOf(value, size)));
      expect([...linePieces(pieces, ["a", "b"], format)].join("")).toBe(line);
      const bare = line.slice(0, -1);
      for (const ending of ["\n", "\r\n"])
        expect(rowsOf(format, [bare, bare, bare].join(ending), size)).toEqual([row, row, row]);
      expect(() => rowsOf(format, `${line}${bare}\r\n`, size)).toThrow("carriage return found in data");
      expect(() => rowsOf(format, `${bare}\r\n${line}`, size)).toThrow("newline found in data");
    }
  });

  test("the escaped bytes of a character stay together", () => {
    const escaped = String.raw`\360\237\230\200\xc3\xa9\101\\\x4z`;
    expect(rowsOf(text, `${escaped.repeat(9)}\t\\N\n`, size)).toEqual([["😀éA\\\x04z".repeat(9), null]]);
  });
});

test("CopyParser does not count the end marker, so errors in the rows before it have their line", () => {
  const parser = new CopyParser(text, ["a", "b"], []);
  expect(parser.push("1\t2\n3\t4\n\\.\n", false)).toHaveLength(2);
  expect(parser.line).toBe(2);
});
