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

test("half a surrogate pair or an odd last byte in UTF-16 is a bad record", () => {
  const file = Uint8Array.of(...Buffer.from("😀\u0a0a\n\ud83dx\n\ude00\nz\n", "utf16le"), 65);
  for (let size = 1; size < 6; size++) {
    const { records, bad } = read(lines([], { encoding: "utf-16le" }), file, 99, size);
    expect([records, bad]).toEqual([["😀\u0a0a", "z"], Array(3).fill("it is not UTF-16LE")]);
  }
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
  csv([], { hive }).format.open({ start: 0, end: 99 }, sink, options).push(Buffer.from('b,__proto__,"""}"\nx,y,z\n'));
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
  jsonl().format.open({ start: 0, end: 99 }, sink, options).push(Buffer.from('{"n":1}\n'));
  expect(records).toEqual([{ n: 1 }]);
});
