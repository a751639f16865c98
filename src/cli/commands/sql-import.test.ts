/** `althing sql import`, and the positions in the errors of `althing sql`, with a real node. */
// @slow

import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { afterAll, expect, test, vi } from "vitest";
import { PASSWORD, SecuredNode } from "../../server/testing/secured-node.ts";
import type { CommandContext } from "../context.ts";
import type { CliFailure } from "../failure.ts";
import { Output } from "../output.ts";
import { sql } from "./sql.ts";
import { sqlImport } from "./sql-import.ts";

vi.setConfig({ testTimeout: 180_000, hookTimeout: 180_000 });

const node = await SecuredNode.open();
const client = await node.connectSql(await node.addUser("anna", "admin"));
const directory = await mkdtemp(join(tmpdir(), "althing-import-"));
afterAll(async () => {
  await node.close();
  await rm(directory, { recursive: true });
});

const connection = { endpoints: node.endpoint, user: "anna" };
const rowsOf = async (query: string): Promise<readonly string[]> =>
  (await client.query<{ q: string }>(`select q::text from (${query}) q`)).rows.map(({ q }) => q);

/** What the command prints, or its error. */
async function run(
  name: string,
  file: string | Uint8Array,
  flags: Parameters<typeof sqlImport>[2] = {},
): Promise<string> {
  const path = join(directory, name);
  await writeFile(path, file);
  let printed = "";
  const stdout = { write: (data: string | Uint8Array) => (printed += String(data)) };
  const output = new Output({ json: false, quiet: true, env: {}, stdout, stderr: stdout });
  const context = {
    output,
    env: { PGPASSWORD: PASSWORD },
    signal: new AbortController().signal,
  } as unknown as CommandContext;
  const ended = name.endsWith(".sql")
    ? sql(context, { ...connection, file: [{ value: path, position: 0 }] })
    : sqlImport(context, path, { ...connection, ...flags });
  await ended.catch((error: unknown) => void (printed = (error as CliFailure).line ?? String(error)));
  return printed.replaceAll(join(directory, "/"), "");
}

test("a file from a German Excel creates a table, and another file fills it by name", async () => {
  const file = 'Umsatz\r\n\r\nName;Preis;Tag\r\nZoë;1.250,75;25.11.2023\r\n"a\\b\tc\nd";;04.03.2024\r\n;;\r\n';
  expect(await run("Sales 2024.csv", Buffer.from(file, "latin1"), { encoding: "windows-1252" })).toBe(
    "Created sales_2024 (Name text, Preis numeric, Tag date)\nImported 2 rows into sales_2024\n",
  );
  const more = gzipSync("preis,name\n9.5,\\N\n");
  expect(await run("more.csv.gz", more, { table: "public.Sales_2024" })).toContain("Imported 1 row");
  expect(await rowsOf('select "Preis", "Tag" from sales_2024 order by 1')).toEqual([
    "(9.5,)",
    "(1250.75,2023-11-25)",
    "(,2024-03-04)",
  ]);
  const { rows } = await client.query('select "Name" as n from sales_2024 order by "Preis"');
  expect(rows).toEqual([{ n: "\\N" }, { n: "Zoë" }, { n: "a\\b\tc\nd" }]);
});

test("decimals become `numeric`, unless their column has an exponent or is not finite", async () => {
  expect(await run("cents.csv", "amount;mass;ratio\n0,10 €;1,5;1,5\n0,20 €;2,5E-30;inf\n")).toContain(
    "(amount numeric, mass double precision, ratio double precision)",
  );
  expect(await rowsOf("select sum(amount), round(sum(amount), 1) from cents")).toEqual(["(0.30,0.3)"]);
  expect(await run("masses.jsonl", '{"a":0.1,"b":1e-30}\n')).toContain("(a numeric, b double precision)");
});

test("the errors for Windows-1252 and for subtotals name their flags", async () => {
  expect(await run("cities.csv", Buffer.from("a;b\nKöln;1\n", "latin1"))).toContain("--encoding windows-1252");
  const file = "a;b\nA;10,10\nA Ergebnis;10,10\nB;20,20\nB Ergebnis;20,20\nGesamtergebnis;30,30\n";
  expect(await run("groups.csv", file)).toMatch(/line 3.*--skip-totals/);
  await run("groups.csv", file, { skipTotals: true });
  expect(await rowsOf("select sum(b) from groups")).toEqual(["(30.30)"]);
});

const LONG_ROWS = `${"x".repeat(1_000)},1\n`.repeat(1_100);

test("the types of a new table come from all rows", async () => {
  expect(await run("late.csv", `a,b\n${LONG_ROWS}y,2.5\n`)).toContain("b numeric");
  expect(await rowsOf("select count(*), sum(b) from late")).toEqual(["(1101,1102.5)"]);
});

test("file-import/all-or-nothing a failure names its line, and leaves no table and no row", async () => {
  const start = `Title\n\na,b\n"two\nlines",1\n${LONG_ROWS}`;
  expect(await run("failed.csv", `${start}y,n/a\n`)).toMatch(
    /context: failed.csv, line 1106, column b; nothing was changed. Next: .*--null n\/a .*--text b/,
  );
  expect(await rowsOf("select to_regclass('failed')")).toEqual(["()"]);
  await client.query("create table kept (a text, b int check (b < 9))");
  for (const last of ["y,1,2", "y,9", '"y,1'])
    expect(await run("kept.csv", `${start}${last}\n`)).toContain("kept.csv, line 1106");
  expect(await rowsOf("select count(*) from kept")).toEqual(["(0)"]);
  expect(await run("failed.csv", `${start}y,n/a\n`, { null: ["n/a"] })).toContain("Imported 1102 rows");
});

test("a column that the table lacks is an error, and a file without a header is loaded by position", async () => {
  await client.query(
    "create table people (id int, name text default 'x', twice int generated always as (2 * id) stored)",
  );
  expect(await run("people.csv", "id,age\n1,2\n")).toMatch(/no column "age".*--no-header/);
  await run("people.csv", "7,Ada\n");
  await run("people.csv", "ID\n8\n");
  expect(await rowsOf("table people order by 1")).toEqual(["(7,Ada,14)", "(8,x,16)"]);
});

test("JSON is imported as lines or as one array, with all digits", async () => {
  const lines = ['{"id":9007199254740993,"day":"25/11/2023","tags":["a"]}', '{"id":2,"day":"04/03/2024"}'];
  expect(await run("events.jsonl", lines.join("\n"))).toContain("(id bigint, day date, tags jsonb)");
  await run("events.json", `[\n${lines.join(",\n")}\n]`);
  expect(await rowsOf("select id, day, count(*) from events group by 1, 2 order by 1")).toEqual([
    "(2,2024-03-04,2)",
    "(9007199254740993,2023-11-25,2)",
  ]);
  expect(await run("events.jsonl", '{"id":1}\n\n{"id":"x"}')).toContain("events.jsonl, line 3, column id");
});

test("an error of a script has its file, its line and its context", async () => {
  expect(await run("a.sql", "\ufeffselect 1;\r\nselect '😀😀😀',\r\nx;")).toMatch(
    /^a.sql:3: column "x" does not exist/,
  );
  const script = "select 1;\n-- a comment\n\ndo $$ begin raise 'no'; end $$;";
  expect(await run("b.sql", script)).toMatch(/^b.sql:4: no \(P0001\); context: PL\/pgSQL function/);
});
