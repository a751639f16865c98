/** Encodings and Hive-style directories of the text formats, and offsets across their blocks. */
import { expect, test } from "vitest";
import { partitionValues } from "../../formats/hive.ts";
import { read } from "../testing/read-splits.ts";
import { csv } from "./csv.ts";
import { jsonl } from "./jsonl.ts";
import { lines } from "./lines.ts";

const table = 'città,n\r\n"Zoë\nÿ",1\r\nÅ,2\r\n';
const rows = [
  { città: "Zoë\nÿ", n: "1" },
  { città: "Å", n: "2" },
];

test.each([
  ["latin1", Buffer.from(table, "latin1")],
  ["utf-16le", Buffer.from(table, "utf16le")],
  ["utf-16be", Buffer.from(table, "utf16le").swap16()],
  ["utf-16", Buffer.from(`\ufeff${table}`, "utf16le")],
  ["utf-16", Buffer.from(`\ufeff${table}`, "utf16le").swap16()],
] as const)("job-input/each-record-once csv() reads %s, however the file is cut", (encoding, file) => {
  for (let size = 1; size < 12; size++)
    expect(read(csv([], { encoding }), new Uint8Array(file), size, 13 - size)).toMatchObject({
      records: rows,
      bad: [],
    });
});

test("Windows-1252 differs from Latin-1 from 0x80 to 0x9F", () => {
  const file = Uint8Array.of(0x22, 0x80, 0x9f, 0xa0, 0x22, 10);
  expect(read(jsonl([], { encoding: "windows-1252" }), file, 9, 9).records).toEqual(["€Ÿ\xa0"]);
  expect(read(jsonl([], { encoding: "latin1" }), file, 9, 9).records).toEqual(["\x80\x9f\xa0"]);
});

test("half a surrogate pair or an odd last byte in UTF-16 fails the job", () => {
  const pairs = Buffer.from("😀\u0a0a\nz\n", "utf16le");
  const input = lines([], { encoding: "utf-16le" });
  for (let size = 1; size < 6; size++) {
    expect(read(input, pairs, 99, size).records).toEqual(["😀\u0a0a", "z"]);
    for (const rest of [Buffer.from("\ud83dx\n", "utf16le"), Buffer.of(65)])
      expect(() => read(input, Buffer.concat([pairs, rest]), 99, size)).toThrow("bytes that are not UTF-16");
  }
});

test.each(["utf-8", "latin1", "windows-1252", "utf-16"] as const)("a byte order mark overrides %s", (encoding) => {
  const text = '\ufeff"Köln"\n"Ulm"\n';
  for (const file of [Buffer.from(text), Buffer.from(text, "utf16le"), Buffer.from(text, "utf16le").swap16()]) {
    expect(read(lines([], { encoding }), file, 5, 3).records).toEqual(['"Köln"', '"Ulm"']);
    expect(read(jsonl([], { encoding }), file, 5, 3).records).toEqual(["Köln", "Ulm"]);
    expect(read(csv([], { encoding }), file, 5, 3).records).toEqual([{ Köln: "Ulm" }]);
  }
});

test.each(["windows-1252", "utf-16", "utf-16be"] as const)("a file in UTF-8 is not read as %s", (encoding) => {
  for (const format of [lines, jsonl, csv])
    expect(() => read(format([], { encoding }), Buffer.from('"Köln"\n"Ulm"\n'), 99, 99)).toThrow('`encoding: "utf-8"`');
});

test("offsets count bytes, in blocks with and without multibyte characters", () => {
  const all = Array.from({ length: 6_000 }, (_, i) => (i < 3_000 ? `plain line ${i}` : `é€😀,${i}`));
  let at = 0;
  const offsets = all.map((line) => (at += Buffer.byteLength(line) + 2) - Buffer.byteLength(line) - 2);
  const file = new Uint8Array(Buffer.from(`${all.join("\r\n")}\r\n`));
  expect(read(lines(), file, 70_000, 50_000, 1e6)).toEqual({ records: all, offsets, bad: [] });
  const records = all.map((line) => line.split(","));
  expect(read(csv([], { header: false }), file, 70_000, 50_000, 1e6)).toEqual({ records, offsets, bad: [] });
});

test("partitionValues() decodes the names of directories, and ignores that of the file", () => {
  expect([...partitionValues("b/día=a%2Fb%C3%A9/p=5%/q=__HIVE_DEFAULT_PARTITION__/=x/f=1.csv")]).toEqual([
    ["día", "a/bé"],
    ["p", "5%"],
    ["q", null],
  ]);
});

test.each([true, false])("with hive: %s, directories add the columns that a record lacks", (hive) => {
  const records: unknown[] = [];
  const sink = { record: (record: unknown) => void records.push(record), bad: () => undefined };
  const options = { path: "a=1/b=2/f.csv", head: new Uint8Array(0), recordBytesMax: 99 };
  const reader = csv([], { hive }).format.open({ start: 0, end: 99 }, sink, options);
  reader.push(Buffer.from('b,__proto__,"""}"\nx,y,z\n'));
  reader.end();
  expect(JSON.stringify(records)).toBe(`[{"b":"x","__proto__":"y","\\"}":"z"${hive ? ',"a":"1"' : ""}}]`);
});

test("a text format rejects a Parquet file, and names the format to use", () => {
  const sink = { record: () => undefined, bad: () => undefined };
  const options = { path: "lake/é.parquet", recordBytesMax: 99, head: new Uint8Array(0) };
  for (const { format } of [lines(), jsonl(), csv([], { encoding: "utf-16" })])
    expect(() => format.open({ start: 0, end: 99 }, sink, options)).toThrow("é.parquet as text: use `parquet()`");
});

test.each([
  "query:select n from visits where url = 'https://example.com/'",
  '["a=1/b"]',
  "reports/year=2026/.althing-job-0123/stage-0/part-00000.jsonl",
])("the records of %s get no columns from its path", (path) => {
  const records: unknown[] = [];
  const sink = { record: (record: unknown) => void records.push(record), bad: () => undefined };
  const options = { path, head: new Uint8Array(0), recordBytesMax: 99 };
  const reader = jsonl().format.open({ start: 0, end: 99 }, sink, options);
  reader.push(Buffer.from('{"n":1}\n'));
  reader.end();
  expect(records).toEqual([{ n: 1 }]);
});
