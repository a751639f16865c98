/** CSV and JSON files as people save them. SQL, on a real node, and the inputs of jobs must agree on each. */
// @slow

import { afterAll, describe, expect, test, vi } from "vitest";
import { type CsvOptions, csv } from "../mapreduce/formats/csv.ts";
import { jsonl } from "../mapreduce/formats/jsonl.ts";
import { read } from "../mapreduce/testing/read-splits.ts";
import { Lake } from "./testing/lake.ts";

vi.setConfig({ testTimeout: 180_000, hookTimeout: 180_000 });

const lake = await Lake.open();
const { sql, put, get, rowsOf, columnsOf, failure } = lake;
afterAll(() => lake.close());

const TYPES = "name text, price double precision, day date";
const ROWS = ["(Zoë,1250.75,2023-11-25)", '("Bo, Jr.",9.5,2024-03-04)'];
const RECORDS = [
  { name: "Zoë", price: "1250.75", day: "2023-11-25" },
  { name: "Bo, Jr.", price: "9.5", day: "2024-03-04" },
];
const CLEAN = 'name,price,day\nZoë,1250.75,2023-11-25\n"Bo, Jr.",9.5,2024-03-04\n';
const GERMAN = "name;price;day\r\nZoë;1.250,75;25.11.2023\r\nBo, Jr.;9,5;04.03.2024\r\n";
const withDays = (first: string, second: string): string =>
  CLEAN.replace("2023-11-25", first).replace("2024-03-04", second);

/** The records of a job that reads the file in many splits. A bad record is an error. */
function recordsOf(file: string | Uint8Array, options: CsvOptions = {}, splitBytes = 23): readonly unknown[] {
  const { records, bad } = read(csv([], options), Buffer.from(file), splitBytes, 4_096, 1e6);
  if (bad[0] !== undefined) throw new Error(bad[0]);
  return records;
}

async function messageOf(query: string): Promise<string> {
  const { message, where, hint } = await failure(query);
  return `${where}: ${message}. ${hint}`;
}

describe("a file has the rows of the clean one", () => {
  test.each<[string, string | Uint8Array, string?, CsvOptions?]>([
    ["from a German Excel", GERMAN],
    ["in Windows-1252", Buffer.from(GERMAN, "latin1"), ", encoding => 'WIN1252'", { encoding: "windows-1252" }],
    ["with tabs in UTF-16", Buffer.from(`\ufeff${GERMAN.replaceAll(";", "\t")}`, "utf16le")],
    ["with a byte order mark and sep=", `\ufeffsep=;\r\n${GERMAN}`],
    ["with CR alone and a title", `Sales\r${GERMAN.replaceAll("\n", "")}`],
    ["with a title of full width", `Sales, 2024;;\n;;\n${GERMAN}`],
    ["with a title and a date", `Sales;;\nAs of:;05.01.2027;\n;;\n${GERMAN}`],
    ["with captions alone", `Author:,Ada,\nAs of,2027-01-05,\n\n${CLEAN}`],
    ["with euros", GERMAN.replace(/,\d+/g, "$& €")],
    ["with dollars", CLEAN.replace("1250.75", () => '"$1,250.75 "').replace("9.5", () => "$ 9.5")],
    ["with group names above the header", `Who,,\n${CLEAN}`],
    ["with comments", `# Exported: 2024-05-01\n# Source: shop\n${CLEAN}`],
    ["with a title that is no CSV", `"Sales\n${CLEAN}`, ", skip => 1", { skip: 1 }],
    ["with spaces", 'name, price, day\nZoë , 1250.75, 2023-11-25\n "Bo, Jr." , 9.5, 2024-03-04\n'],
    ["with empty rows", `${CLEAN.replace("\n", "\n  \n,,\n\n")},,\n`],
    ["with a delimiter after each row", CLEAN.replaceAll("\n", ",\n")],
    ["with a delimiter after each row but the header", CLEAN.replace(/(\d)\n/g, "$1,\n")],
    ["with thousands", CLEAN.replace("1250.75", '"1,250.75"')],
    ["with French thousands", GERMAN.replace("1.250", "1\u202f250")],
    ["with the day first", withDays("25/11/2023", "4/3/2024")],
    ["with the month first", withDays("11/25/2023", "3/4/2024")],
    ["with the names of months", withDays("25-Nov-2023", '"March 4, 2024"')],
    ["with short years", withDays("25/11/23", "4/3/24"), ", dateformat => '%d/%m/%y'", { dateFormat: "%d/%m/%y" }],
    ["with a total", `${CLEAN}Total,1260.25,\n`, ", skip_totals => true", { skipTotals: true }],
  ])("%s", async (_, file, options = "", jobOptions = {}) => {
    await put("saved.csv", file);
    const from = `read_csv('s3://lake/saved.csv'${options})`;
    const types = "pg_typeof(price) = 'float8'::regtype and pg_typeof(day) = 'date'::regtype";
    expect(await rowsOf(`select * from ${from} where ${types}`)).toEqual(ROWS);
    expect(await rowsOf(`select * from ${from} t(${TYPES})`)).toEqual(ROWS);
    expect(recordsOf(file, jobOptions)).toEqual(RECORDS);
    expect(recordsOf(file, { ...jobOptions, quotedNewlines: false })).toEqual(RECORDS);
  });
});

/** More rows than any sample has. */
const many = (header: string, row: string): string => `${header}\n${`${row}\n`.repeat(1_100)}`;
const LONG = "x".repeat(1_000);

test.each([
  ["text-file/no-guess", "a;b\nx;1.250\ny;2.500\n", 2, "decimal_separator => ','", 'decimalSeparator: ","'],
  ["text-file/no-guess", 'a,b\nx,"1,250"\n', 2, "decimal_separator", "decimalSeparator"],
  ["text-file/no-guess", 'a,b\nx,"1,5"\n', 2, "text_columns => 'b'", 'raw: ["b"]'],
  ["text-file/no-guess", "a,b\n\nx,04/03/2024\n", 3, "dateformat => '%d/%m/%Y'", 'dateFormat: "%m/%d/%Y"'],
  ["text-file/no-guess", "a,b\nx,25.11.23\n", 2, "dateformat => '%d.%m.%y'", "dateFormat"],
  ["text-file/no-guess", `${many("a\tb", `${LONG}\t1.250`)}y\t2,5\n`, 1_102, "decimal_separator", "decimalSeparator"],
  ["text-file/no-guess", `${many("a,b", `${LONG},04.03.2024`)}y,03.25.2024\n`, 1_102, "dateformat", "dateFormat"],
  ["text-file/no-silent-text", 'a,b\n"x\ny",9.5\ny,n/a\n', 4, "nullstr => 'n/a'", 'nullText: "n/a"'],
  ["text-file/no-silent-text", "a,b\nx,9.5%\ny,100.25%\n", 2, "text_columns => 'b'", 'raw: ["b"]'],
  ["a repeated header", "a,b\nx,9.5\na,b\ny,1\n", 3, "repeats the header", "repeats the header"],
  ["two currencies", "a,b\nx,$9.50\ny,£100.25\n", 3, "is in £, but the first amounts of the column are in $", "in $"],
  ["a late currency", `${many("a,b", `${LONG},$1`)}y,2 €\n`, 1_102, "are in $", "are in $"],
  ["a short year", "a,b\nx,11/25/23\n", 2, "Pass dateformat => '%m/%d/%y', and", 'Pass `dateFormat: "%m/%d/%y"`, and'],
  ["text-file/certain-title", "Sales;;\nAs of:;05.01.2027;\na;b;c\nx;y;1\nx;y;2\n", 1, "skip => 2", "skip: 2"],
  ["a late total", `${many("a,b", `${LONG},1`)},1100\n,\n`, 1_102, "Remove the row", "Remove the row"],
  ["text-file/no-silent-text", `${many("a,b", `${LONG},1`)}y,many\n`, 1_102, "nullstr => 'many'", "nullText"],
  ["text-file/certain-title", "Members\na;b\nAda;Ulm\nBo;Kiel\n", 1, "skip => 1", "skip: 1"],
  ["a total", "a,b\nx,1\ny,2\nTotal,3\n", 4, "skip_totals => true", "skipTotals: true"],
  ["two delimiters", "a,b;c\nx,y;z\n", 1, "delim => ';'", 'separator: ";"'],
  ["another encoding", Buffer.from("a,b\nKöln,1\n", "latin1"), 2, "windows-1252", "windows-1252"],
  ["no byte order mark", Buffer.from("a,b\nx,1\n", "utf16le"), 1, "encoding => 'utf-16le'", 'encoding: "utf-16le"'],
])("%s: unclear file %# fails with its line and the option that decides", async (_, file, line, option, jobOption) => {
  await put("unclear.csv", file);
  const message = await messageOf("select count(t::text) from read_csv('s3://lake/unclear.csv') t");
  expect(message).toMatch(new RegExp(`^s3://lake/unclear.csv, line ${line}\\b`));
  expect(message).toContain(option);
  expect(() => recordsOf(file, {}, 300_000)).toThrow(jobOption);
});

test.each<[string, string, CsvOptions, string]>([
  ["a;b\nx;1.250\n", ", decimal_separator => ','", { decimalSeparator: "," }, "1250"],
  ["a;b\nx;1.250\n", ", decimal_separator => '.'", { decimalSeparator: "." }, "1.250"],
  ["a;b\n2,5;1.250\n", "", {}, "1250"],
  ["a,b\nx,1.250\n", "", {}, "1.250"],
  ["b\n12,50\n3,75\n", "", {}, "12.50"],
  ['a,b\nx,"1,5"\n', ", text_columns => 'b'", { raw: ["b"] }, "1,5"],
  ["a,b\nx,04.03.2024\n", "", {}, "2024-03-04"],
  ["a,b\n25/11/2023,04/03/2024\n", "", {}, "2024-03-04"],
  ["a,b\nx,11/25/2023 3:04:05 PM\n", "", {}, "2023-11-25 15:04:05"],
  ["a,b\nx,n/a\ny,-\nz,1\n", ", nullstr => array['n/a', '-']", { nullText: ["n/a", "-"] }, ""],
  ["a,b\nx,($11.50)\ny,$3\n", "", {}, "-11.50"],
  ["a,b\nx,(11.50)\ny,3\n", "", {}, "-11.50"],
  ["a,b\nx,-$11.50\ny,$ -\n", "", {}, "-11.50"],
  ["a;b\nx;-11,50 EUR\n", "", {}, "-11.50"],
  ["a,b\nx,(1)\ny,(2)\n", "", {}, "(1)"],
  ["a,b\nx,inf\ny,1\n", "", {}, "Infinity"],
  ["a,b\nTotal,3\nx,1\ny,2\n", ", skip_totals => false", { skipTotals: false }, "3"],
  ["Members\na;b\nAda;Ulm\n", ", skip => 1", { skip: 1 }, "Ulm"],
  ["a,b\nx,01234\ny,99999\nz,88888\n", "", {}, "01234"],
  ["a,b\nx,192.168.100.200\n", "", {}, "192.168.100.200"],
  ["a,b\nx,1.2.10\n", "", {}, "1.2.10"],
  ["a,b\nx,2;3\ny,4;5\n", "", {}, "2;3"],
  ["a,b\nx, y \nx,z\n", "", {}, " y "],
])("the first value of b in %j%s", async (file, options, jobOptions, value) => {
  await put("value.csv", file);
  const query = `select b::text, pg_typeof(b)::text as type from read_csv('s3://lake/value.csv'${options}) limit 1`;
  const [row] = (await sql.query<{ b: string | null; type: string }>(query)).rows;
  expect(row?.b ?? "").toBe(row?.type === "double precision" ? String(Number(value)) : value);
  expect(recordsOf(file, jobOptions)[0]).toMatchObject({ b: value });
});

describe("rows that add up others", () => {
  const sumOf = (records: readonly unknown[]): number =>
    (records as readonly { n: string }[]).reduce((sum, { n }) => sum + Number(n), 0);

  test.each([
    ["a,b,n\n2023-11-25,A,10.5\n2023-11-26,B,19.5\n,Total,30.0\n", 4],
    ["a;b;n\n25.11.2023;A;10,50 €\n26.11.2023;B;19,50 €\n;Summe;30,00 €\n", 4],
    ["a,b,n\n2023-11-25,A,10\n2023-11-26,B,20\n2023-11-30,Total,30\n", 4],
    ["a;n\nA;10,5\nB;19,5\nErgebnis;30,0\n", 4],
    ["a,n\nA,10\nA Total,10\nB,5\nB,15\nB Total,20\nGrand Total,30\n", 3],
    ["a,b,n\nA,x,4\n,y,6\nA Total,,10\nB,x,20\nB Total,,20\n", 4],
    ["a;b;n\n1;A;10\n;A Ergebnis;10\n2;B;20\n;B Ergebnis;20\n", 3],
    ["a,n\nA,4\nB,6\nSubtotal,10\nC,20\nSubtotal,20\nTotal,30\n", 4],
    ["a,n\nA,4\nB,6\nTotal,10\nC,20\nTotal,20\n", 4],
    ["a;b;n\n25.11.2023;A;41,5\n26.11.2023;B;-11,5\n;;30,0\n", 4],
    ["n,a\n10,A\n20,B\n30,\n", 4],
    [`a,n\n${"A,0.25\n".repeat(120)},30\n`, 122],
    [`a,n\n${"A,0.25\n".repeat(120)}A Total,30\nGrand Total,30\n`, 123],
  ])("are an error in file %#, or are skipped", async (file, line) => {
    await put("totals.csv", file);
    const query = (options = ""): string => `select sum(n)::float8 from read_csv('s3://lake/totals.csv'${options})`;
    expect(await messageOf(query())).toMatch(new RegExp(`line ${line}: .* total .*skip_totals => true`));
    expect(await rowsOf(query(", skip_totals => true"))).toEqual(["(30)"]);
    expect(() => recordsOf(file)).toThrow("skipTotals: true");
    expect(sumOf(recordsOf(file, { skipTotals: true }))).toBe(30);
  });

  test.each([
    ["a,n\nColgate,2\nColgate Total,3\nElmex,25\n"],
    ["a,b,n\n2023-11-25,Shell,10\n2023-11-26,Total,10\n2023-11-27,Esso,10\n"],
    ["a,b,c,n\nx,Shell,Ulm,10\n,Total,Paris,10\nx,Esso,Kiel,10\n"],
    ["a;b;n\nAufgabe;offen;15\nErgebnis;gut;15\n"],
    ["id,b,n\n1,Shell,10\n2,Esso,10\n3,Total,10\n"],
    ["a,n\nA,10\nB,12\n,8\n"],
    ["a,n\nA,5\nB,5\n,10\nC,10\n"],
    ["id,n,a\n1,5,A\n2,5,B\n3,20,\n"],
  ])("are not seen in %j", (file) => {
    for (const options of [{}, { skipTotals: true }]) expect(sumOf(recordsOf(file, options))).toBe(30);
  });

  test("are not seen in one column with decimal commas and whole numbers", () => {
    expect(sumOf(recordsOf("n\r\n21,5\r\n-11,5\r\n20\r\n"))).toBe(30);
  });

  test("are not seen in a category, or in a large number before the end of a long file", () => {
    expect(sumOf(recordsOf("a,n\nTotal,7\nShell,9\nTotal,14\n"))).toBe(30);
    expect(sumOf(recordsOf(`${many("a,n", `${LONG},1`)},1100\nx,1`, {}, 300_000))).toBe(2_201);
  });
});

test("given columns are not split at a decimal comma, with or without a header", async () => {
  await put("prices.csv", "name;price\nAda;12,50\nBo;3,75\n");
  await put("bare.csv", "Ada;12,50\nBo;3,75\n");
  await put("prices.TSV", "Doe, Ada\t12.50\nRoe, Bo\t3.75\n");
  for (const call of ["prices.csv', header => true", "bare.csv'", "prices.TSV'"])
    expect(await rowsOf(`select sum(price) from read_csv('s3://lake/${call}) t(name text, price numeric)`)).toEqual([
      "(16.25)",
    ]);
  expect(await rowsOf("select * from read_csv('s3://lake/prices.csv') t(price text)")).toEqual([
    '("12,50")',
    '("3,75")',
  ]);
  const wrong = "select * from read_csv('s3://lake/prices.csv', header => true, delim => ',') t(a text, b int)";
  expect(await messageOf(wrong)).toContain("line 1: malformed record: it has 1 fields instead of 2");
  expect(recordsOf("Ada;12,50\nBo;3,75\n", { header: false })[0]).toEqual(["Ada", "12.50"]);
});

test("job-input/same-head a job converts values that first occur in a later split", () => {
  const file = `Sales\n\n${many("a;b;c", `${LONG};12;`)}y;2,5;25.11.2023\n`;
  const records = recordsOf(file, {}, 300_000);
  expect([records.length, records.at(-1)]).toEqual([1_101, { a: "y", b: "2.5", c: "2023-11-25" }]);
  expect(recordsOf(Buffer.from(`\ufeff${file}`, "utf16le"), {}, 300_000)).toEqual(records);
});

test("`raw: true` and the files of csvOutput() keep every row and character", () => {
  const file = 'a, b\n,\n"1,5", 25.11.2023\n';
  const rows = [
    ["a", " b"],
    ["", ""],
    ["1,5", " 25.11.2023"],
  ];
  expect(recordsOf(file, { header: false, raw: true })).toEqual(rows);
  expect(read(csv([], { header: false }), Buffer.from(file), 9, 9, 99, "out/part-00000.csv").records).toEqual(rows);
});

test("a spreadsheet's serial number is no date, and the error says so", async () => {
  const cause = "may be a spreadsheet's serial number";
  // As a date, the second one would be day 125 of the year 45255.
  for (const day of ["45255", "45255.125"]) {
    await put("serial.csv", withDays("2023-11-25", day));
    expect(await messageOf(`select * from read_csv('s3://lake/serial.csv') t(${TYPES})`)).toContain(cause);
    await put("serial.json", `{"day":${day}}\n`);
    expect(await messageOf("select * from read_json('s3://lake/serial.json') t(day date)")).toContain(cause);
  }
  expect(() => recordsOf(`day\n${"2023-11-25\n".repeat(100)}45255\n`, {}, 9_999)).toThrow(cause);
});

test("a view keeps the options of its file", async () => {
  await put("view.csv", "a;b\nx;1.250\ny;n/a\n");
  await sql.query(`create view styled as
    select * from read_csv('s3://lake/view.csv', decimal_separator => ',', nullstr => array['n/a'], skip => 0)`);
  const [definition] = (await sql.query<{ d: string }>("select pg_get_viewdef('styled') d")).rows;
  await sql.query(`create view dumped as ${definition?.d}`);
  expect(await rowsOf("table dumped")).toEqual(["(x,1250)", "(y,)"]);
});

const JSON_LINES = RECORDS.map((record) => `${JSON.stringify({ ...record, price: Number(record.price) })}\n`).join("");
const VALUES = RECORDS.map((record) => ({ ...record, price: Number(record.price) }));

test.each([
  ["a.json", JSON.stringify(VALUES)],
  ["a.jsonl", `\ufeff${JSON.stringify(VALUES, null, 2)}\r\n`],
  ["a.jsonl", Buffer.from(`\ufeff${JSON_LINES}`, "utf16le")],
])("the JSON file %s, number %#, has the rows of the clean one", async (name, file) => {
  await put(name, file);
  expect(await rowsOf(`select * from read_json('s3://lake/${name}')`)).toEqual(ROWS);
  expect(read(jsonl(), Buffer.from(file), 23, 7, 999, name)).toMatchObject({ records: VALUES, bad: [] });
});

test("a JSON array that may be one record, is cut off or is followed by text is an error", async () => {
  const [line, pretty] = [JSON.stringify([{ a: '\\"],' }, { a: 2 }]), JSON.stringify(VALUES, null, 2)];
  const records = (text: string, options = {}): unknown => read(jsonl([], options), Buffer.from(text), 999, 7).records;
  expect(() => records(line)).toThrow("`array: true`");
  expect(records(line, { array: true })).toEqual(JSON.parse(line));
  expect(records(`${line}\n${line}`)).toEqual([JSON.parse(line), JSON.parse(line)]);
  expect(() => records(pretty.slice(0, -1))).toThrow("not closed");
  await put("two.json", `${pretty}\n${pretty}`);
  expect(await messageOf("select * from read_json('s3://lake/two.json')")).toContain("text follows the end");
});

test("read_json() finds dates and amounts in strings", async () => {
  await put("strings.jsonl", '{"id":"9","p":"10","d":"04/03/2024"}\n{"id":"10","p":"9.50","d":"25/11/2023"}\n');
  const from = "read_json('s3://lake/strings.jsonl')";
  expect(await columnsOf(from)).toBe("id text, p numeric, d date");
  expect(await rowsOf(`select max(p), max(d) from ${from}`)).toEqual(["(10,2024-03-04)"]);
  await put("strings.jsonl", '{"id":"9","d":"04/03/2024"}\n');
  expect(await messageOf(`select d from ${from}`)).toMatch(/line 1, column d: .* dateformat/);
  expect(await rowsOf(`select id from ${from}`)).toEqual(["(9)"]);
});

test.each([
  ["WIN1252", "Zoë €", "22P05"],
  ["LATIN1", "Zoë \x80", undefined],
])("COPY reads and writes %s as PostgreSQL does", async (encoding, text, unassigned) => {
  const bytes = Buffer.from("Zo\xeb \x80\n", "latin1");
  const options = `(format csv, encoding '${encoding}')`;
  await put("in.csv", bytes);
  await sql.query(`create table ${encoding} (v text); copy ${encoding} from 's3://lake/in.csv' ${options}`);
  expect((await sql.query(`table ${encoding}`)).rows).toEqual([{ v: text }]);
  await sql.query(`copy ${encoding} to 's3://lake/out.csv' ${options}`);
  expect(await get("out.csv")).toEqual(bytes);
  expect(await failure(`copy (select 'Ω') to stdout ${options}`)).toMatchObject({
    code: "22P05",
    message: `character with byte sequence 0xce 0xa9 in encoding "UTF8" has no equivalent in encoding "${encoding}"`,
  });
  await put("in.csv", Buffer.from("a\nb\x81\n", "latin1"));
  const load = `copy ${encoding} from 's3://lake/in.csv' ${options}`;
  if (unassigned === undefined) await sql.query(load);
  else
    expect(await failure(load)).toMatchObject({ code: unassigned, where: expect.stringMatching(/line 2$/) as unknown });
});
