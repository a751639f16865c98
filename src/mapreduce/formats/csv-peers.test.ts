/**
 * `csv()` against Python's `csv` module and DuckDB, on generated files with quotes, mixed line ends and a byte order
 * mark.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DuckDBInstance } from "@duckdb/node-api";
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { read } from "../testing/read-splits.ts";
import { byteCsv } from "./byte-csv.ts";
import { csv } from "./csv.ts";

const scale = process.env["ALTHING_LONG"] === "1" ? 30 : 1;
const size = fc.integer({ min: 1, max: 40 });

/** Prints the rows of each file, or null if the file is malformed. */
const python = `
import csv, io, json, sys
def rows(text, separator):
    file = io.TextIOWrapper(io.BytesIO(text.encode()), encoding="utf-8-sig", newline="")
    try: return [row for row in csv.reader(file, delimiter=separator, strict=True) if row]
    except csv.Error: return None
print(json.dumps([rows(*case) for case in json.load(sys.stdin.buffer)]))
`;

whenInstalled(spawnSync("python3", ["-V"]).status === 0, "CSV (Debian: python3)", () => {
  test("csv() with `raw` returns the rows that Python returns, and a bad record where Python fails", async () => {
    const unit = fc.constantFrom(
      '"',
      '"',
      '""',
      "\n",
      "\r\n",
      "\r",
      ",",
      ",",
      ";",
      "§",
      "€",
      " ",
      "a",
      "ä",
      "😀",
      "\ufeff",
    );
    const file = fc.record({
      text: fc.string({ unit, maxLength: 30, size: "max" }),
      separator: fc.constantFrom(",", ";", "§", "€", " "),
      splitBytes: size,
      pageBytes: size,
    });
    const files = await fc.sample(file, { seed: 1, numRuns: 5_000 * scale });
    const input = JSON.stringify(files.map(({ text, separator }) => [text, separator]));
    const output = execFileSync("python3", ["-c", python], { input, encoding: "utf8", maxBuffer: 2 ** 28 });
    const expected = JSON.parse(output) as readonly unknown[];
    for (const [i, { text, separator, splitBytes, pageBytes }] of files.entries()) {
      const { records, bad } = read(
        csv([], { header: false, separator, raw: true }),
        utf8(text),
        splitBytes,
        pageBytes,
      );
      expect(bad.length > 0 ? null : records, JSON.stringify(files[i])).toEqual(expected[i]);
    }
    const malformed = expected.filter((rows) => rows === null).length / files.length;
    expect(Math.min(malformed, 1 - malformed)).toBeGreaterThan(0.1);
  });
});

test("csv() and byteCsv() return the rows that DuckDB returns", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-csv-"));
  const duckdb = await (await DuckDBInstance.create(":memory:", { threads: "1" })).connect();
  onTestFinished(async () => {
    duckdb.closeSync();
    await rm(directory, { recursive: true });
  });
  const plain = fc.string({ unit: fc.constantFrom("a", "ä", "😀", 'x"', "x "), maxLength: 4 });
  const quoted = fc
    .string({ unit: fc.constantFrom("a", "ä", ",", '""', "\n", "\r\n", " "), maxLength: 5 })
    .map((text) => `"${text}"`);
  const file = fc.record({
    rows: fc.array(fc.tuple(fc.oneof(plain, quoted), fc.oneof(plain, quoted)), { maxLength: 6 }),
    start: fc.constantFrom("name", '"name"', "\ufeffname", '\ufeff"name"'),
    end: fc.constantFrom("\n", "\r\n", "\r"),
    isTerminated: fc.boolean(),
    splitBytes: size,
    pageBytes: size,
  });
  for (const { rows, start, end, isTerminated, splitBytes, pageBytes } of await fc.sample(file, {
    seed: 1,
    numRuns: 200 * scale,
  })) {
    const text = [`${start},n`, ...rows.map((row) => row.join(","))].join(end) + (isTerminated ? end : "");
    const path = join(directory, "file.csv");
    await writeFile(path, text);
    const dialect = `delim = ',', quote = '"', escape = '"', new_line = '${JSON.stringify(end).slice(1, -1)}'`;
    const columns = "header = true, columns = {name: 'text', n: 'text'}, force_not_null = ['name', 'n']";
    const result = await duckdb.runAndReadAll(`from read_csv($1, auto_detect = false, ${dialect}, ${columns})`, [path]);
    const expected = { records: result.getRowObjects(), bad: [] };
    expect(read(csv([], { raw: true }), utf8(text), splitBytes, pageBytes), JSON.stringify(text)).toMatchObject(
      expected,
    );
    if (end === "\r" || rows.length === 0 || rows.flat().some((field) => field.includes("\n"))) continue;
    expect(read(byteCsv(), utf8(text), splitBytes, pageBytes), JSON.stringify(text)).toMatchObject(expected);
  }
});
