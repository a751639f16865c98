import * as fc from "fast-check";
import { expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { CsvReader, type CsvRow } from "./csv-reader.ts";
import { bitOf, type CsvScanner, wholeRowsEnd } from "./csv-scanner.ts";
import { RowStarts } from "./quoted-rows.ts";
import { WHOLE_FILE } from "./record-reader.ts";
import { SCANNED_BYTES } from "./scanner.ts";
import { stylesOf } from "./value-styles.ts";

const style = stylesOf({ delimiter: "," }, () => [])(0);
const units = [",", ",", "\n", "\r\n", "\r", '"', '""', '"a",', "1", "23", ".", "-", "2026-01-", "ä", "€", "😀"];
const texts = fc.string({ unit: fc.constantFrom(...units, "x".repeat(15)), maxLength: 40, size: "max" });

/** With `isPadded` the scanner is not used, and text without spaces has the same rows. */
function rowsOf(text: string, isPadded: boolean, take: (row: CsvScanner) => void = () => undefined): unknown[] {
  const seen: unknown[] = [];
  const add = (value: unknown): undefined => void seen.push([value, reader.line, reader.offset]);
  const sink = {
    row: (fields: CsvRow) => (fields.length === 3 ? "it has three" : add(fields)),
    take(row: CsvScanner) {
      take(row);
      return false;
    },
    marked: { numbers: 2 ** 30 - 1, dates: 2 ** 30 - 1 },
    bad: (reason: string, raw: string) => add(reason + raw),
    blank: () => add(""),
  };
  const options = { path: "f", recordBytesMax: 1e6, delimiter: ",", isEmptyNull: true, quotedNewlines: false };
  const reader: CsvReader = new CsvReader(WHOLE_FILE, sink, { ...options, isPadded });
  reader.push(utf8(text));
  return seen;
}

test("the scanner gives the rows of the parser, and the bytes and marks of their fields", async () => {
  const wrong: unknown[] = [];
  const check = (row: CsvScanner): void => {
    for (let i = 0; i < row.count; i++) {
      const text = row.field(i) ?? "";
      row.pick([i]);
      const bytes = row.find(text) ? fromUtf8(new Uint8Array(row.view.buffer).subarray(row.from, row.to)) : text;
      const isNumber = i < 30 && text.length <= 16 && style.isPlainNumber(text);
      if (bytes !== text || ((row.numbers & bitOf(i)) !== 0) !== isNumber) wrong.push(text);
      if ((row.dates & bitOf(i)) !== 0 && text !== "" && !style.isPlainDate(text)) wrong.push(text);
    }
  };
  await fc.assert(
    fc.property(fc.constantFrom("", "\ufeff"), texts, (mark, text) => {
      expect(rowsOf(`${mark}${text}\n`, false, check)).toEqual(rowsOf(`${mark}${text}\n`, true));
      expect(wrong).toEqual([]);
    }),
    { numRuns: 1_500, seed: 1 },
  );
});

test.for([SCANNED_BYTES - 1, SCANNED_BYTES])("a line of %i separators has all its fields", (count) => {
  const [[fields]] = rowsOf(`${",".repeat(count)}\n`, false) as [[CsvRow]];
  expect([fields.length, new Set(fields)]).toEqual([count + 1, new Set([null])]);
});

test("a sink may read another file", () => {
  const text = 'a,"é"\nb,c\n';
  expect(rowsOf(text, false, () => rowsOf("x,,y,z\n", false))).toEqual(rowsOf(text, true));
});

test("well-formed lines are skipped up to the first row of another kind", () => {
  const unquoted = Array.from({ length: 70 }, (_, i) => `${"x".repeat(i)}\n`.repeat(i));
  for (const plain of ['1,"é, ""b""",\r\n'.repeat(10_000), "1,é\n".repeat(30_000), ...unquoted]) {
    for (const other of ['"a\nb"\n', '3" wide\n', "no end", `${"x".repeat(200)},"a\nb"\n`]) {
      const bytes = utf8(plain + other);
      expect(wholeRowsEnd(bytes, 0, bytes.length, 44)).toBe(utf8(plain).length);
    }
  }
});

test("job-input/row-end skipping lines finds the same rows as reading each byte", async () => {
  const startsOf = (bytes: Uint8Array, offset: number, delimiter: string, pageBytes: number): readonly number[] => {
    const starts = new RowStarts([offset], 1_000, { delimiter, isPadded: false, start: 0 }, []);
    for (let at = 0; at < bytes.length && starts.push(bytes.subarray(at, at + pageBytes));) at += pageBytes;
    return starts.found;
  };
  await fc.assert(
    fc.property(texts, texts, fc.nat(200), fc.constantFrom(",", "€"), (a, b, offset, delimiter) => {
      const bytes = utf8(`${a}\n${b}\n`);
      expect(startsOf(bytes, offset, delimiter, 1_000)).toEqual(startsOf(bytes, offset, delimiter, 1));
    }),
    { numRuns: 1_000, seed: 1 },
  );
});
