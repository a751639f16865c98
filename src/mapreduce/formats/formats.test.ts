/** Record formats: however a file is cut into splits, and the splits into pages, each record comes once. */
// @slow
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { isPlain } from "../../base/realm.ts";
import { jsonText } from "../codecs.ts";
import { Slice } from "../slice.ts";
import { read } from "../testing/read-splits.ts";
import { files, fixed } from "./binary.ts";
import { type ByteRow, byteCsv } from "./byte-csv.ts";
import { byteLines } from "./byte-lines.ts";
import { csv } from "./csv.ts";
import { jsonl } from "./jsonl.ts";
import { lines, words } from "./lines.ts";

const cut = fc.record({ splitBytes: fc.integer({ min: 1, max: 40 }), pageBytes: fc.integer({ min: 1, max: 40 }) });

test("job-input/each-record-once job-input/line-ownership lines() gives each line once, with its offset", async () => {
  const text = fc.string({ unit: fc.constantFrom("a", "\n", "\r\n", "ä", "\u{1f600}", " "), maxLength: 60 });
  await fc.assert(
    fc.property(text, cut, (content, { splitBytes, pageBytes }) => {
      const file = utf8(content);
      const expected = content.split("\n");
      if (expected.at(-1) === "") expected.pop();
      const found = read(lines(), file, splitBytes, pageBytes);
      expect(found.records).toEqual(expected.map((line) => line.replace(/\r$/, "")));
      let at = 0;
      const slices = read(byteLines(), file, splitBytes, pageBytes);
      expect(slices.records).toEqual(found.records);
      const offsets = expected.map((line) => (at += utf8(line).length + 1) - utf8(line).length - 1);
      expect(found.offsets).toEqual(offsets);
      expect(slices.offsets).toEqual(offsets);
    }),
    { numRuns: 500 },
  );
});

test("a line that is too long or no UTF-8 is a bad record, and the others are read", () => {
  const file = new Uint8Array([...utf8("good\n"), 0xff, 10, ...utf8(`${"x".repeat(50)}\nlast`)]);
  for (const pageBytes of [1, 7, 1_000]) {
    const { records, bad } = read(lines(), file, 1_000, pageBytes, 20);
    expect(records).toEqual(["good", "last"]);
    expect(bad).toEqual([expect.stringMatching(/^it is not UTF-8/), expect.stringMatching(/longer than 20/)]);
  }
});

test.each([true, false])(
  "a long CSV line of carriage returns is one bad record with any page size",
  (quotedNewlines) => {
    const returns = "\r".repeat(70_000);
    for (const line of [returns, `${returns}x`, `x${returns}`]) {
      const file = utf8(`a,b\n1,2\n${line}\n3,4\n`);
      for (const pageBytes of [19, 4_096, 1_000_000]) {
        const { records, bad } = read(csv([], { quotedNewlines }), file, 1_000_000, pageBytes, 30);
        expect([records.length, bad]).toEqual([2, [expect.stringMatching(/longer than 30/)]]);
      }
    }
  },
);

test("job-input/each-record-once csv() without quoted line ends is read in splits, with the names of the first row", async () => {
  const row = fc.tuple(fc.constantFrom("a", 'b"c', "x,y", ""), fc.constantFrom("z", "ä"));
  const beginning = fc.constantFrom("", "\r\n\n", "\ufeff");
  await fc.assert(
    fc.property(fc.array(row, { maxLength: 8 }), beginning, cut, (rows, before, { splitBytes, pageBytes }) => {
      const cell = (value: string): string => (/[",]/.test(value) ? `"${value.replaceAll('"', '""')}"` : value);
      const file = utf8(`${before}"name",n\r\n${rows.map((cells) => `${cells.map(cell).join(",")}\r\n`).join("")}`);
      const split = splitBytes + before.length; // the names are in the first one
      const found = read(csv([], { quotedNewlines: false }), file, split, pageBytes);
      expect(found.bad).toEqual([]);
      expect(found.records.map((record) => ({ ...(record as object) }))).toEqual(
        rows.map(([name, n]) => ({ name, n })),
      );
      expect(read(byteCsv(), file, split, pageBytes)).toEqual({
        ...found,
        records: rows.map(([name, n]) => ({ name, n })),
      });
    }),
  );
});

test("csv() reads quoted line ends, and names what is wrong", () => {
  const file = utf8('a,b\n"1\n2",3\n4\n"5"x,6\n7,""\n"open,8\n');
  const { records, bad } = read(csv(), file, 5, 3);
  expect(records.map((record) => ({ ...(record as object) }))).toEqual([
    { a: "1\n2", b: "3" },
    { a: "7", b: "" },
  ]);
  expect(bad).toEqual([
    expect.stringMatching(/^it has 1 fields, and the header has 2/),
    "text follows a quoted field",
    "a quoted field is not closed at the end of the file",
  ]);
  expect(read(csv([], { header: false, separator: ";" }), utf8("a;b;\n"), 9, 9).records).toEqual([["a", "b", ""]]);
  expect(read(csv([], { header: false, quotedNewlines: false }), utf8('"a\nb\n'), 9, 9)).toMatchObject({
    records: [["b"]],
    bad: ["a quoted field is not closed at the end of the line"],
  });
});

test("job-input/each-record-once job-input/row-end csv() gives the same rows and errors however a file with quoted line ends is cut", async () => {
  const unit = fc.constantFrom('"', '"', "\n", "\r\n", ",", "a", "ä", "\xff", '"x\ny"', '""');
  // "ÿ" is one wrong byte
  const bytes = (text: string): Uint8Array => utf8(text).filter((_, i, all) => all[i] !== 0xc3 || all[i + 1] !== 0xbf);
  await fc.assert(
    fc.property(fc.string({ unit, maxLength: 50 }), fc.boolean(), cut, (text, header, { splitBytes, pageBytes }) => {
      const file = bytes(`${header ? "name,n\n" : ""}${text}`);
      const input = csv([], { header: header as false });
      const outcome = (split: number, page: number): unknown => {
        try {
          return read(input, file, split, page, 12);
        } catch (error) {
          return String(error);
        }
      };
      expect(outcome(splitBytes, pageBytes)).toEqual(outcome(1_000, 1_000));
    }),
    { numRuns: 2_000 },
  );
});

test("csv() takes a quote inside an unquoted field as data", () => {
  const file = utf8('item,count\nhose 3" wide,1\nwasher,2\n');
  expect(read(csv(), file, 7, 3).records).toEqual([
    { item: 'hose 3" wide', count: "1" },
    { item: "washer", count: "2" },
  ]);
});

test("csv() counts each line that an unmatched quote encloses as a bad record", () => {
  for (const [rest, lost] of [
    ["", 4],
    ['"quoted",5\n', 5],
    ['3" wide,5\n', 5],
  ] as const) {
    const { records, bad } = read(csv(), utf8(`a,b\n"open,1\nx,2\ny,3\nz,4\n${rest}`), 9, 4);
    expect([records.length, bad.length]).toEqual([0, lost]);
  }
  const long = utf8(`a,b\n"open,1\n${"x,2\n".repeat(50)}`);
  expect(() => read(csv(), long, 1_000, 16, 40)).toThrow(/row at 4 has a quoted field that is not closed within 40/);
});

test("a malformed header fails the job, and the next row does not replace it", () => {
  const rows = utf8("\n1,2\n3,4\n");
  for (const header of [utf8('"a"x,b'), Uint8Array.of(0xe4, 44, 98), utf8("a".repeat(50))]) {
    const file = Uint8Array.of(...header, ...rows);
    expect(() => read(csv(), file, 1_000, 8, 40)).toThrow(/^Cannot read the header of f/);
  }
  expect(() => read(byteCsv(), utf8(`${"a".repeat(70_000)}\n1,2\n`), 1e6, 4_096, 40)).toThrow(/header of f/);
  expect(() => read(byteCsv(), utf8("name,n\r1,2\r3,4\r"), 1_000, 8)).toThrow(/contains a CR/);
});

test("a repeated column name gets a suffix", () => {
  expect(read(csv(), utf8("a,a,a_1,a,,\n1,2,3,4,5,6\n"), 99, 99).records).toEqual([
    { a: "1", a_2: "2", a_1: "3", a_3: "4", "": "5", _1: "6" },
  ]);
  expect(read(byteCsv(), utf8("name,n,n\nx,1,2\n"), 99, 99).records).toEqual([{ name: "x", n: "1" }]);
});

test("a byte order mark is not part of the first record, and is data elsewhere", () => {
  for (const pageBytes of [1, 2, 99]) {
    expect(read(lines(), utf8("\ufeffa\n\ufeffb"), 3, pageBytes).records).toEqual(["a", "\ufeffb"]);
    expect(read(jsonl(), utf8('\ufeff{"é":1}\n'), 3, pageBytes).records).toEqual([{ é: 1 }]);
    const headless = csv([], { header: false });
    expect(read(headless, utf8('\ufeff"a\nb",c\n'), 3, pageBytes).records).toEqual([["a\nb", "c"]]);
  }
});

test("the CPU time of a format is linear in text that is not ASCII, also when the map reads each offset", () => {
  const cpuUs = (input: Parameters<typeof read>[0], first: string): number => {
    const file = utf8(`"${first}"\n${'"Anna Example"\n'.repeat(20_000)}`);
    const runs = [0, 1, 2].map(() => {
      const before = process.threadCpuUsage();
      read(input, file, file.length, file.length);
      const { user, system } = process.threadCpuUsage(before);
      return user + system;
    });
    return Math.min(...runs);
  };
  // A quadratic reader takes more than 100 times as long.
  for (const input of [lines(), jsonl(), csv()])
    expect(cpuUs(input, "René")).toBeLessThan(20 * Math.max(5_000, cpuUs(input, "Rene")));
});

test("byteCsv() reads rows of any width, with and without quotes, in any order", async () => {
  const widths = fc.constantFrom(1, 2, 62, 63, 64, 65, 127, 128, 129, 300);
  await fc.assert(
    fc.property(widths, fc.array(fc.boolean(), { minLength: 1, maxLength: 4 }), (width, quoted) => {
      const rows = quoted.map((_, row) => Array.from({ length: width }, (_, i) => `${"é".repeat(row)}${i}`));
      const text = rows.map((row, i) => `${quoted[i] === true ? `"${row.join('","')}"` : row.join(",")}\n`);
      const seen: string[][] = [];
      const sink = {
        record: (row: ByteRow) => void seen.push(Array.from({ length: width }, (_, i) => String(row.field(i)))),
        bad: (reason: string) => expect.unreachable(reason),
      };
      const options = { path: "f", recordBytesMax: 99_999, head: new Uint8Array(0) };
      const reader = byteCsv([], { header: false }).format.open({ start: 0, end: Infinity }, sink, options);
      reader.push(utf8(text.join("")));
      reader.end();
      expect(seen).toEqual(rows);
    }),
  );
});

test("byteCsv() names what is wrong, and knows columns by number without a header", () => {
  const file = utf8('name,n\n\n"a""b",1\n4\n"5"x,6\n7,""\n"open,8\nlast,9');
  const { records, bad, offsets } = read(byteCsv(), file, 1_000, 1_000);
  expect(records).toEqual([
    { name: 'a"b', n: "1" },
    { name: "7", n: "" },
    { name: "last", n: "9" },
  ]);
  expect(bad).toEqual([
    "it has 1 fields, and the first row has 2",
    "text follows a quoted field",
    "a quoted field is not closed at the end of the line",
  ]);
  expect(offsets).toEqual([8, 26, 39]);
  const wide = Array.from({ length: 200 }, (_, i) => `${i}`).join(";");
  const seen: string[] = [];
  const sink = { record: (row: ByteRow) => void seen.push(String(row.field(199))), bad: () => undefined };
  const options = { path: "f", recordBytesMax: 10_000, head: new Uint8Array(0) };
  const { format } = byteCsv([], { header: false, separator: ";" });
  const reader = format.open({ start: 0, end: Number.POSITIVE_INFINITY }, sink, options);
  reader.push(utf8(`${wide}\n`));
  reader.end();
  expect(seen).toEqual(["199"]);
  const early = { record: (row: ByteRow) => row.field("x"), bad: () => undefined };
  const unnamed = format.open({ start: 0, end: 9 }, early, options);
  unnamed.push(utf8("a;b\n"));
  expect(() => unnamed.end()).toThrow(/column x: there is 0 to 1/);
  expect(() => read(byteCsv(), utf8('"a,b\n1,2\n'), 9, 9)).toThrow(/row of names a quoted field is not closed/);
});

test.each([3, 11, 999])("byteCsv() skips a title, and asks for another separator, in splits of %i bytes", (split) => {
  const table = "name,n\nx,1\ny,2\n";
  const rowsOf = (file: string, options = {}, encoding?: BufferEncoding): unknown =>
    read(byteCsv([], options), Buffer.from(file, encoding), split, 7);
  const records = ["x", "y"].map((name, i) => ({ name, n: String(i + 1) }));
  const semicolons = table.replaceAll(",", ";");
  expect(rowsOf(`Report,\n\n${table}`)).toMatchObject({ records, bad: [] });
  expect(rowsOf(`"Report\n${table}`, { skip: 1 })).toMatchObject({ records, bad: [] });
  expect(rowsOf(`\ufeff${table}`, {}, "utf16le")).toMatchObject({ records, bad: [] });
  expect(rowsOf(`sep=;\n${semicolons}`, { separator: ";" })).toMatchObject({ records, bad: [] });
  expect(() => rowsOf(semicolons)).toThrow('line 1: its separator seems to be ";". Pass `separator: ";"`');
  expect(() => rowsOf("x;1,5\ny;2,5\n", { header: false })).toThrow('`separator: ";"`');
  expect(() => rowsOf("Report\nname,n\nx,y\nx,z\n")).toThrow("`skip: 1`");
});

test("csv() also has a column with capitals under its name in lower case", () => {
  for (const more of [0, 200]) {
    const file = utf8(`PRICE,City,city${",x".repeat(more)}\n1.5,A,b${",x".repeat(more)}\n`);
    const [row = {}] = read(csv(), file, 9_999, 9_999).records as Record<string, unknown>[];
    expect([row["price"], row["PRICE"], row["city"], isPlain(row)]).toEqual(["1.5", "1.5", "b", true]);
    expect(Object.keys(row).slice(0, 3)).toEqual(["PRICE", "City", "city"]);
    row["price"] = 3;
    expect({ ...row }).toMatchObject({ PRICE: "1.5", price: 3 });
  }
});

test("job-input/each-record-once byteCsv() without a header expects the same number of fields in each split", () => {
  const file = utf8("1,a\n2\n3,c\n4,d\n");
  for (let splitBytes = 1; splitBytes < 20; splitBytes++) {
    const firsts: string[] = [];
    const bad: string[] = [];
    for (let start = 0; start < file.length; start += splitBytes) {
      const sink = {
        record: (row: ByteRow) => void firsts.push(String(row.field(0))),
        bad: (reason: string) => void bad.push(reason),
      };
      const { format } = byteCsv([], { header: false });
      const options = { path: "f", recordBytesMax: 99, head: file.subarray(0, format.headBytes) };
      const reader = format.open({ start, end: start + splitBytes }, sink, options);
      reader.push(file.subarray(reader.from));
      reader.end();
    }
    expect([firsts.join(""), bad]).toEqual(["134", ["it has 1 fields, and the first row has 2"]]);
  }
});

test("byteCsv() does not take two quotes at the end of a line for the end of a field, and leaves bytes as they are", () => {
  const notClosed = "a quoted field is not closed at the end of the line";
  for (const field of ['"she said ""hi""', '"""', '"'])
    expect(read(byteCsv(), utf8(`name,n\n1,${field}\n`), 99, 99)).toMatchObject({ records: [], bad: [notClosed] });
  const latin1 = (text: string): Uint8Array => Uint8Array.from(text, (character) => character.charCodeAt(0));
  const seen: number[][] = [];
  const record = (row: ByteRow): void => {
    const { bytes, from, to } = row.field("n");
    seen.push([...bytes.subarray(from, to)]);
  };
  const sink = { record, bad: (reason: string) => expect.unreachable(reason) };
  const options = { path: "f", recordBytesMax: 99, head: new Uint8Array(0) };
  const reader = byteCsv().format.open({ start: 0, end: Number.POSITIVE_INFINITY }, sink, options);
  reader.push(latin1('name,n\n1,"M\xfcller"\n2,"""\xf6"""\n'));
  reader.end();
  expect(seen).toEqual([[...latin1("M\xfcller")], [...latin1('"\xf6"')]]);
});

test("Slice.field() looks at its own bytes only: a page without separators takes milliseconds, and not half a minute", () => {
  const page = utf8("a word\n".repeat(150_000));
  let length = 0;
  for (let at = 0; at < page.length; at += 7) length += new Slice(page, at, at + 6).field(0).length;
  expect(length).toBe(900_000);
});

test("Slice.toNumber() is what Number() says of the text", async () => {
  const unit = fc.constantFrom("0", "1", "5", "9", ".", "-", "e", " ");
  await fc.assert(
    fc.property(fc.oneof(fc.string({ unit, maxLength: 20 }), fc.double().map(String)), (text) => {
      expect(new Slice(utf8(`x${text}y`), 1, text.length + 1).toNumber()).toBe(Number(text));
    }),
    { numRuns: 2_000 },
  );
});

test("jsonl() and JSON output keep integers beyond 2^53", () => {
  const line = '{"id":9007199254740993,"more":[-12345678901234567890,9007199254740991,1e+21," 9007199254740993"]}';
  const { records } = read(jsonl(), utf8(line), 999, 999);
  const more = [-12_345_678_901_234_567_890n, 9_007_199_254_740_991, 1e21, " 9007199254740993"];
  expect(records).toEqual([{ id: 9_007_199_254_740_993n, more }]);
  expect(jsonText(records[0])).toBe(line);
  expect(() => jsonText([1n, Number.NaN])).toThrow("Cannot write NaN");
});

test("jsonl() skips blank lines and reports broken ones", () => {
  const { records, bad } = read(jsonl(), utf8('{"a":1}\n\n[2\n3'), 4, 3);
  expect(records).toEqual([{ a: 1 }, 3]);
  expect(bad).toHaveLength(1);
});

test("job-input/each-record-once fixed() gives each record once", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 9 }), fc.integer({ min: 0, max: 12 }), cut, (size, count, pieces) => {
      const file = Uint8Array.from({ length: size * count + (size > 1 ? 1 : 0) }, (_, i) => i);
      const { records, bad } = read(fixed(size), file, pieces.splitBytes, pieces.pageBytes);
      expect(records).toEqual(Array.from({ length: count }, (_, i) => file.slice(i * size, i * size + size)));
      expect(bad).toHaveLength(size > 1 ? 1 : 0);
    }),
  );
});

test("files() gives whole files up to a limit", () => {
  expect(read(files(), utf8("abc"), 1, 2).records).toEqual([{ path: "f", bytes: utf8("abc") }]);
  expect(read(files(), utf8("abc"), 1, 2, 2).bad).toEqual(["the file is larger than 2 bytes"]);
});

test("words() and eachWord() find what \\w+ finds, and other letters", async () => {
  const word = fc.constantFrom(
    "a",
    "Z9_",
    "-",
    " ",
    "@[`{/:",
    "seventeen letters".replace(" ", ""),
    "x".repeat(600),
    ", ".repeat(300),
  );
  await fc.assert(
    fc.property(fc.oneof(fc.string({ unit: "grapheme-ascii" }), fc.string({ unit: word, maxLength: 300 })), (line) => {
      const expected = line.match(/\w+/g) ?? [];
      expect(words(line)).toEqual(expected);
      const found: string[] = [];
      const text = new Slice(utf8(`w${line}w`), 1, line.length + 1);
      text.eachWord((one) => {
        found.push(one.toString());
        if (found.length % 3 === 0) new Slice(utf8("another text")).eachWord(() => undefined);
      });
      expect(found).toEqual(expected);
    }),
  );
  expect(words("Über 3 Ärzte, naïve!")).toEqual(["Über", "3", "Ärzte", "naïve"]);
});

test("job-input/line-ownership a split within a long line is read no further than its end", () => {
  const discard = {
    record: () => expect.unreachable("no line begins here"),
    bad: () => expect.unreachable("nor a bad one"),
  };
  const reader = lines().format.open({ start: 10, end: 30 }, discard, {
    path: "a",
    recordBytesMax: 5,
    head: new Uint8Array(0),
  });
  expect([reader.push(new Uint8Array(20)), reader.push(new Uint8Array(1))]).toEqual([true, false]);
  reader.end();
});

test.each([csv, byteCsv])("a file of csvOutput() is read only with the option header", (format) => {
  const sink = { record: () => undefined, bad: () => undefined };
  const options = { path: "out/part-00000.csv", head: utf8("a,1\n"), recordBytesMax: 100 };
  const open = (given: object) => () => format([], given).format.open({ start: 0, end: 4 }, sink, options);
  expect(open({})).toThrow("which has no header");
  expect(open({ header: false })).not.toThrow();
  expect(open({ header: true })).not.toThrow();
});
