/** Lines of COPY that arrive in pieces. Their meaning in general is compared with PostgreSQL in `test/sql`. */
import { describe, expect, test } from "vitest";
import { type CopyFormat, CopyParser, formatLine } from "./copy-format.ts";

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
  const parser = new CopyParser(format, ["a", "b"]);
  const rows = [];
  for (let at = 0; at < data.length; at += size) rows.push(...parser.push(data.slice(at, at + size), false));
  return [...rows, ...parser.push("", true)];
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
    expect(rowsOf(csv, 'a,"b\n""c"""\n,""\r\nx,y', size)).toEqual([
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

test("an empty line is a row of a table without columns", () => {
  expect(new CopyParser(text, []).push("\n\n", true)).toEqual([[], []]);
});

test("nothing behind the end of the data is read", () => {
  expect(rowsOf(text, "a\tb\n\\.\nmore\n", 3)).toEqual([["a", "b"]]);
});
