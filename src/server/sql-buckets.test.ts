/** COPY with buckets, and `read_csv`, `read_json` and `read_parquet`, on a real node. DuckDB is the peer. */
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { type DuckDBConnection, DuckDBInstance } from "@duckdb/node-api";
import type pg from "pg";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { defaultLimits } from "../config/limits.ts";
import { fileOf, opened } from "../formats/testing/parquet-files.ts";
import { SecuredNode } from "./testing/secured-node.ts";

const SLOW = 180_000;
vi.setConfig({ testTimeout: SLOW, hookTimeout: SLOW });

let node: SecuredNode;
let sql: pg.Client;
let duck: DuckDBConnection;
let directory: string;

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "althing-sql-buckets-"));
  node = await SecuredNode.open({}, { ...defaultLimits, sqlStatementBytesMax: 24 * 1024 * 1024 });
  await node.administer("files/create-bucket", { bucket: "lake" });
  sql = await node.connectSql(await node.addUser("anna", "admin"));
  duck = await (await DuckDBInstance.create(":memory:", { threads: "1" })).connect();
});
afterAll(async () => {
  duck.closeSync();
  await node.close();
  await rm(directory, { recursive: true });
});

async function put(key: string, body: string | Uint8Array): Promise<void> {
  const sent = typeof body === "string" ? body : Buffer.from(body);
  expect((await node.fetch(node.root, `files/lake/${key}`, { method: "PUT", body: sent })).status).toBe(200);
}

async function get(key: string): Promise<Buffer | undefined> {
  const response = await node.fetch(node.root, `files/lake/${key}`);
  const bytes = Buffer.from(await response.arrayBuffer());
  return response.ok ? bytes : undefined;
}

const rowsOf = async (query: string, client = sql): Promise<readonly string[]> =>
  (await client.query<{ q: string }>(`select q::text from (${query}) q`)).rows.map(({ q }) => q);

async function columnsOf(from: string): Promise<string> {
  await sql.query(`create temp table inferred as select * from ${from}`);
  const { rows } = await sql.query<{
    column: string;
  }>(`select attname || ' ' || format_type(atttypid, atttypmod) as column
    from pg_attribute where attrelid = 'inferred'::regclass and attnum > 0 order by attnum`);
  await sql.query("drop table inferred");
  return rows.map(({ column }) => column).join(", ");
}

const failure = (text: string, client = sql): Promise<pg.DatabaseError> =>
  client.query(text).then(
    () => expect.unreachable(text),
    (error: unknown) => error as pg.DatabaseError,
  );

test("COPY writes and reads each format without loss, and DuckDB reads the same rows", async () => {
  await sql.query(`create table kinds (id int, s text, n numeric(10,2), u numeric, at timestamptz, day date, j jsonb,
      b bytea, a int[], f float8, r float4, g uuid, i interval, big bigint, ok bool);
    insert into kinds select i, e'größe "' || i || e'",\\n😀', i / 3.0, i / 3.0, '2026-01-02 03:04:05.123456+01',
      '0044-03-15 BC', '{"a": [1.50, null]}', '\\x00ff', '{1,null}', 'NaN', 0.1, md5(i::text)::uuid, '1 day', 9007199254740993,
      true from generate_series(1, 999) i;
    insert into kinds (id, s) values (0, '');
    create table copied (like kinds);
    set timezone = 'Asia/Tokyo'`);
  for (const name of ["k.parquet", "k.csv.gz", "k.jsonl.zst", "k.txt", "K.CSV.GZ", "K.JSONL.ZST"]) {
    expect((await sql.query(`copy kinds to 's3://lake/${name}'`)).rowCount).toBe(1_000);
    await sql.query(`truncate copied; copy copied from 's3://lake/${name}'`);
    expect(await rowsOf("table kinds except table copied"), name).toEqual([]);
    if (name === "k.txt") continue;
    const file = join(directory, name.toLowerCase());
    await writeFile(file, (await get(name)) ?? "");
    const read = await duck.runAndReadAll(`select count(*)::int, sum(id)::int, max(s), max(big)::text from '${file}'`);
    expect(read.getRows(), name).toEqual([[1_000, 499_500, 'größe "999",\n😀', "9007199254740993"]]);
  }
  const typeOfJson = await duck.runAndReadAll(`select typeof(j) from '${join(directory, "k.parquet")}' limit 1`);
  expect(typeOfJson.getRows()).toEqual([["JSON"]]);
  await sql.query(`set intervalstyle = sql_standard;
    copy (select interval '-1 day -1 hour' as i, '{-0}'::float8[] as f) to 's3://lake/styled.parquet';
    reset intervalstyle; reset timezone`);
  expect(await rowsOf("select i::interval, f from read_parquet('s3://lake/styled.parquet')")).toEqual([
    '("-1 days -01:00:00",{-0})',
  ]);
  await sql.query(
    "copy (select 1 as id) to 's3://lake/😀.out' (format json); copy copied from 's3://lake/😀.out' (FORMAT  JSON)",
  );
  const repeated = sql.query("copy (select 1 as id, 2 as id) to 's3://lake/😀.out' (format json)");
  await expect(repeated).rejects.toMatchObject({ code: "42701" });
  expect(String(await get("😀.out"))).toBe('{"id":1}\n');
});

/** Replaces `versions/a.csv` while the statement waits for the advisory lock 7. */
async function withReplacement<T>(start: () => Promise<T>): Promise<T> {
  await put("versions/a.csv", "1\n");
  const other = await node.connectSql("anna");
  await other.query("select pg_advisory_lock(7)");
  const result = start();
  const waiting = "select count(*) from pg_locks where locktype = 'advisory' and not granted";
  await vi.waitFor(async () => expect(await rowsOf(waiting, other)).toEqual(["(1)"]), { timeout: SLOW });
  await put("versions/a.csv", "2\n");
  await other.query("select pg_advisory_unlock(7)");
  return await result;
}

const version = (path: string): string => `select n from read_csv('s3://lake/versions/' || ${path}) t(n int)`;

test.each([
  `${version("'a.csv'")} union all select 0 from pg_advisory_xact_lock(7) union all ${version("'*.csv'")}`,
  `select (${version("path")} where pg_advisory_xact_lock(7 + n - n) is not null) from (values ('a.csv'), ('')) v(path)`,
])("bucket-sql/one-version a statement fails if a file changes between its scans: %#", async (text) => {
  expect(await withReplacement(() => failure(text))).toMatchObject({ code: "55000" });
});

test("bucket-sql/one-version each execution of a statement reads the current version", async () => {
  const loop = `do $$ declare seen int[]; begin
    for i in 1..2 loop seen := seen || (${version("'a.csv'")}); perform pg_advisory_xact_lock(7); end loop;
    assert seen = '{1,2}'; end $$`;
  await withReplacement(() => sql.query(loop));
  await sql.query(`prepare version as ${version("'a.csv'")}; begin isolation level repeatable read read only`);
  for (const n of [3, 4]) {
    await put("versions/a.csv", `${n}\n`);
    expect((await sql.query("execute version")).rows).toEqual([{ n }]);
  }
  await sql.query("commit");
});

test("bucket-sql/one-version each call of a stable function in a routine reads the current version", async () => {
  await sql.query(`create function file_version() returns int stable language plpgsql as $$
    begin return (${version("'a.csv'")}); end $$`);
  const block = `do $$ declare n int; begin
    create table after_ddl (x int);
    for i in 1..2 loop n := file_version(); assert n = i; perform pg_advisory_xact_lock(7); end loop; end $$`;
  expect(await withReplacement(() => sql.query(block))).toMatchObject({ command: "DO" });
});

test("a COPY to JSON does not limit the escapes of later statements", async () => {
  await sql.query("copy (select 1 as n) to 's3://lake/escapes.jsonl' (format json)");
  expect(await rowsOf(`select length(array[repeat('"', 100000)]::text) as n`)).toEqual([
    expect.stringContaining("200004"),
  ]);
});

test("CREATE TABLE AS EXECUTE infers the columns of a file", async () => {
  await put("prepared.csv", "id,name\n1,Þóra\n");
  await sql.query({ name: "from_file", text: "select * from read_csv('s3://lake/prepared.csv')" });
  await sql.query("create table executed as execute from_file");
  expect(await rowsOf("table executed")).toEqual(["(1,Þóra)"]);
});

test("read_parquet() reads the partitioned files of DuckDB, and only the needed columns", async () => {
  const file = join(directory, "duck.parquet");
  await duck.run(`copy (select i::int as id, 1.5::decimal(20,3) as d, timestamp '2026-01-02 03:04:05' as t, ['é', null] as l,
    {x: i, y: [1.5]} as s, i::text as "Text" from range(5000) r(i)) to '${file}' (row_group_size 2048)`);
  for (const key of ["year=2025/a", "year=2026/city=K%25C3%25B6ln/b", "_tmp/c"])
    await put(`hive/${key}.parquet`, await readFile(file));
  const all = "read_parquet('s3://lake/hive/**/*.parquet')";
  expect(await columnsOf(all)).toBe(
    "id integer, d numeric(20,3), t timestamp without time zone, l text[], s jsonb, Text text, year bigint",
  );
  expect(await rowsOf(`select year, count(*), sum(id) from ${all} group by 1 order by 1`)).toEqual([
    "(2025,5000,12497500)",
    "(2026,5000,12497500)",
  ]);
  expect(await rowsOf(`select d, t, l, s->'y' from ${all} limit 1`)).toEqual([
    '(1.500,"2026-01-02 03:04:05","{é,NULL}",[1.5])',
  ]);
  const typed = "read_parquet('s3://lake/hive/year=2026/') as t(city text, text int, id bool)";
  expect(await rowsOf(`select city, max(text) from ${typed} group by 1`), "id is not converted").toEqual([
    "(Köln,4999)",
  ]);
  expect(await failure(`select id from ${typed}`)).toMatchObject({
    code: "22P02",
    where: expect.stringMatching(/b\.parquet, row 3, column id$/) as unknown,
  });

  await sql.query("copy (select 'x' as id) to 's3://lake/hive/year=2027/other.parquet'");
  expect((await failure(`select id from ${all}`)).message).toMatch(
    /other\.parquet: its column "\w+" is .* in s3:.*a\.parquet/,
  );
  await put("underscore/_id=7/a.parquet", await readFile(file));
  expect(await rowsOf("select distinct _id from read_parquet('s3://lake/underscore/')")).toEqual(["(7)"]);
  await put("cut.parquet", (await readFile(file)).subarray(0, -9));
  expect(await failure("copy copied from 's3://lake/cut.parquet'")).toMatchObject({
    code: "22P04",
    message: expect.stringMatching(/cut\.parquet at byte \d+.*write it again/) as unknown,
  });
});

test("read_csv() and read_json() infer columns, or take them from a list", async () => {
  await put(
    "in/a.csv",
    '\ufeffid;Größe;zip;at;ok;note\r\n1;1.5;01234;2026-01-02;true;"a;\nb"\r\n2;2;99999;2026-01-03 10:00;false;3" wide\r\n',
  );
  await put("in/b.csv", "note;id;Größe;zip;at;ok\n;3;;;;\n");
  await put("plain.csv", "1,a\n2,b");
  await put(
    "a.jsonl",
    '{"a":1,"b":{"x":[1]},"t":"2026-01-02T03:04:05Z","n":9007199254740993,"m":1}\n\n{"a":2.5,"m":"x"}',
  );
  const csv = "read_csv('s3://lake/in/*.csv')";
  expect(await columnsOf(csv)).toBe(
    "id bigint, Größe double precision, zip text, at timestamp without time zone, ok boolean, note text",
  );
  expect(await rowsOf(`select id, note from ${csv}`)).toEqual(['(1,"a;\nb")', '(2,"3"" wide")', "(3,)"]);
  expect(await columnsOf("read_csv('s3://lake/plain.csv')")).toBe("column0 bigint, column1 text");
  expect(await columnsOf("read_csv('s3://lake/plain.csv', header = true, all_varchar => true, filename => true)")).toBe(
    "1 text, a text, filename text",
  );
  expect(await columnsOf("read_json('s3://lake/a.jsonl')")).toBe(
    "a double precision, b jsonb, t timestamp with time zone, n bigint, m jsonb",
  );
  const { rows } = await sql.query(
    "select * from read_csv($1, delim => ';') as t(größe numeric, id int) where id = $2",
    ["s3://lake/in/", 1],
  );
  expect(rows).toEqual([{ größe: "1.5", id: 1 }]);
  expect((await sql.query("select n from read_json('s3://lake/a.jsonl') where a = $1", [1])).rows).toEqual([
    { n: "9007199254740993" },
  ]);

  await sql.query(`create view files as select * from ${csv}`);
  const [definition] = (await sql.query<{ d: string }>("select pg_get_viewdef('files') d")).rows;
  await sql.query(`create view dumped as ${definition?.d}`);
  expect(await rowsOf("table dumped")).toEqual(await rowsOf(`select * from ${csv}`));
  for (const text of ["x\n1\n", "y,z\na,2\n", "w\n3\n"]) {
    await put("changing.csv", text);
    const { fields } = await sql.query("select * from read_csv('s3://lake/changing.csv') limit 1");
    expect(fields.map(({ name }) => name).join(), "no plan is cached").toBe(text.split("\n")[0]);
  }
  await sql.query("create domain small as int check (value < 2)");
  expect(await failure("select * from read_csv('s3://lake/plain.csv') t(n small, s text)")).toMatchObject({
    code: "23514",
  });
});

test.each([
  ["9007199254740993", false],
  ["9007199254740993.0", false],
  ["9007199254740994.0", true],
  ["123456789012345680000.0", true],
  ["-1234567890.1234567891", false],
  ["1.00000000000000001e5", false],
  ["9007199254740994", true],
  ["123456789012345680000", true],
  ["0.00030000000000000003000", true],
  ["0.00030000000000000004000", false],
  ["99999999999999.99", false],
  ["1.2345678901234567e-123", true],
])("an inferred double precision column accepts %s: %s", async (text, isAccepted) => {
  await put("float/1.csv", "x\n0.5\n");
  await put("float/2.csv", `x\n${text}\n`);
  await put("float/1.jsonl", '{"x":0.5}');
  await put("float/2.jsonl", `{"x":null}\n{"x":${text}}`);
  for (const call of ["read_csv('s3://lake/float/*.csv'", "read_json('s3://lake/float/*.jsonl'"]) {
    const query = `select count(x) from ${call}`;
    if (!isAccepted) expect(await failure(`${query})`)).toMatchObject({ code: "22018" });
    expect(await rowsOf(isAccepted ? `${query})` : `${query}, exact => false)`)).toEqual(["(2)"]);
  }
});

test.each([
  ["1|Doe, Jane\n2|Roe, Bob\n", ['(1,"Doe, Jane")', '(2,"Roe, Bob")']],
  ["1;1,50\n2;2,25\n", ['(1,"1,50")', '(2,"2,25")']],
  ["name,height|cm\nann,x|y\n", ["(ann,x|y)"]],
  ["1,a;b\n2,c;d\n", ["(1,a;b)", "(2,c;d)"]],
])("of two delimiters that split %j evenly, the types decide", async (text, rows) => {
  await put("tie.csv", text);
  expect(await rowsOf("select * from read_csv('s3://lake/tie.csv')")).toEqual(rows);
});

test("the zero time of Go and .NET is inferred as a timestamp", async () => {
  await put("zero.csv", "t,d\n0001-01-01T00:00:00Z,0999-01-01\n2024-01-01T01:00:00+02:00,2024-01-01\n");
  expect(await columnsOf("read_csv('s3://lake/zero.csv')")).toBe("t timestamp with time zone, d date");
});

test("a CSV file with only a header decides no types", async () => {
  await put("parts/0.csv", "n,s\n");
  expect(await columnsOf("read_csv('s3://lake/parts/')")).toBe("n text, s text");
  await put("parts/1.csv", "n,s\n9,a\n10,b\n");
  expect(await rowsOf("select max(n) from read_csv('s3://lake/parts/')")).toEqual(["(10)"]);
});

test("columns that are given by position follow the header of each CSV file", async () => {
  await put("swapped/0.csv", "a,b\n1,2\n");
  await put("swapped/1.csv", "b,a\n4,3\n");
  const from = "read_csv('s3://lake/swapped/', header => true) as t(x int, y int)";
  expect(await rowsOf(`select * from ${from}`)).toEqual(["(1,2)", "(3,4)"]);
});

test.each(["", ", header => true", ", exact => false"])(
  "a view with inferred CSV columns never reads them by position, also after a restore: read_csv(path%s)",
  async (options) => {
    await put("ledger.csv", "debit,credit\n100,1\n");
    await sql.query(`create view ledger as select * from read_csv('s3://lake/ledger.csv'${options})`);
    const definitionOf = async (view: string): Promise<string | undefined> =>
      (await sql.query<{ d: string }>(`select pg_get_viewdef('${view}') d`)).rows[0]?.d;
    try {
      await sql.query(`create view restored as ${await definitionOf("ledger")}`);
      expect(await definitionOf("restored")).toBe(await definitionOf("ledger"));
      for (const view of ["ledger", "restored"]) {
        await put("ledger.csv", "credit,note,debit\n1,a,100\n");
        expect(await rowsOf(`table ${view}`)).toEqual(["(100,1)"]);
        for (const text of ["credit_eur,debit_eur\n1,100\n", "100,1\n200,2\n"]) {
          await put("ledger.csv", text);
          expect(await failure(`table ${view}`)).toMatchObject({ code: "42703" });
        }
      }
    } finally {
      await sql.query("drop view if exists ledger, restored");
    }
  },
);

test("an inferred type discards no part of a value", async () => {
  await put("late/1.csv", "n,day,at,wide\n1,2026-01-01,2026-01-01 10:00,1234567890.1234567891\n");
  await put("late/2.csv", "n,day,at,wide\n007,2026-01-01 23:00,2026-01-01 10:00+05,0.5\n");
  await put("late/1.jsonl", '{"n":1,"day":"2026-01-01","at":"2026-01-01T10:00:00"}');
  await put("late/2.jsonl", '{"n":"007","day":"01/02/2026","at":"2026-01-01T10:00:00Z"}');
  for (const call of ["read_csv('s3://lake/late/*.csv'", "read_json('s3://lake/late/*.jsonl'"]) {
    const error = await failure(`select * from ${call})`);
    expect(error).toMatchObject({ code: "22018", where: expect.stringMatching(/2\.\w+, .* column n$/) as unknown });
    for (const column of ["day date", "at timestamp"].filter(() => call.includes("json")))
      expect(await failure(`select * from ${call}, exact => true) t(${column})`)).toMatchObject({ code: "22018" });
    expect(await rowsOf(`select sum(n) from ${call}, exact => false)`)).toEqual(["(8)"]);
  }
  for (const column of ["day", "at"])
    expect(await failure(`select ${column} from read_csv('s3://lake/late/*.csv')`)).toMatchObject({ code: "22018" });
  expect(await rowsOf("select sum(wide) from read_csv('s3://lake/late/*.csv')")).toEqual(["(1234567890.6234567891)"]);

  const file = join(directory, "nanos.parquet");
  await duck.run(
    `copy (select t, [t] as l from (select '1969-12-31 23:59:59.999999999'::timestamp_ns as t)) to '${file}'`,
  );
  await put("nanos.parquet", await readFile(file));
  const nanos = "read_parquet('s3://lake/nanos.parquet') where t = '1969-12-31 23:59:59.999999'";
  expect(await rowsOf(`select l[1] = t from ${nanos}`)).toEqual(["(t)"]);
  await sql.query("create domain moment as timestamp");
  const domains = "read_parquet('s3://lake/nanos.parquet') t(t moment, l moment[])";
  expect(await rowsOf(`select t::date, l[1]::date from ${domains}`)).toEqual(["(1969-12-31,1969-12-31)"]);
});

test("exact => true applies to given columns of every numeric type, and to their scale", async () => {
  await put("exact.csv", "n,price,at\n007,1.005,2026-01-01 10:00:00.5\n");
  const from = "read_csv('s3://lake/exact.csv', exact => true)";
  for (const column of ["n int", "n smallint", "n real", "price numeric(5,2)", "at timestamp(0)"])
    expect(await failure(`select * from ${from} t(${column})`), column).toMatchObject({ code: "22018" });
  expect(await rowsOf(`select price from ${from} t(price numeric(6,4), at timestamp(1))`)).toEqual(["(1.0050)"]);
});

test("exact => true applies to the elements of JSON arrays", async () => {
  await put("exact.jsonl", '{"v":[1.5,null,1.005],"grid":[[1],[9007199254740993]],"days":["2026-01-01 10:00"]}');
  await sql.query("create domain prices as numeric(10,2)[]; create domain price as numeric(10,2)");
  const from = "read_json('s3://lake/exact.jsonl', exact => true)";
  for (const column of ["v numeric(10,2)[]", "v prices", "v price[]", "grid float8[]", "days date[]"])
    expect(await failure(`select * from ${from} t(${column})`), column).toMatchObject({ code: "22018" });
  expect(await rowsOf(`select v[3], grid[2][1] from ${from} t(v numeric(10,3)[], grid int8[], days text[])`)).toEqual([
    "(1.005,9007199254740993)",
  ]);
});

test("the times in a Parquet struct are truncated in a composite type, and its strings are not", async () => {
  const [file, last] = [join(directory, "struct.parquet"), "1969-12-31 23:59:59.999999999"];
  const struct = `{ t: '${last}'::timestamp_ns, s: '${last}' }`;
  await duck.run(`copy (select ${struct} as v, [${struct}] as l) to '${file}'`);
  await put("struct.parquet", await readFile(file));
  await sql.query("create type stamped as (t timestamp, s text)");
  const from = "read_parquet('s3://lake/struct.parquet') f(v stamped, l stamped[])";
  expect(await rowsOf(`select (v).t::date, (v).s = '${last}', l[1] = v from ${from}`)).toEqual(["(1969-12-31,t,t)"]);
});

test.each([
  ["1.25::numeric(5,2)", "1.255::numeric(6,3)", "1.2::numeric(6,3)", "(1.20)"],
  ["date '2026-01-01'", "timestamp '2026-01-01 23:30'", "'2026-01-02'", "(2026-01-02)"],
  ["1", "'007'", "7::int8", "(7)"],
  ["array[1]", "array['1', '007']", "array[7::int8, null]", '("{7,NULL}")'],
])("a view of a Parquet file with %s rejects %s, and converts %s", async (first, lossy, lossless, row) => {
  const write = (value: string) => sql.query(`copy (select ${value} v) to 's3://lake/drift.parquet'`);
  await write(first);
  await sql.query(
    "drop view if exists drift; create view drift as select * from read_parquet('s3://lake/drift.parquet')",
  );
  await write(lossy);
  expect(await failure("table drift")).toMatchObject({ code: "22018" });
  await write(lossless);
  expect(await rowsOf("table drift")).toEqual([row]);
});

test("an inferred type discards no part of a later partition directory", async () => {
  await put("shops/shop=1/a.csv", "id\n1\n");
  await sql.query("create view shops as select * from read_csv('s3://lake/shops/')");
  await put("shops/shop=001/a.csv", "id\n2\n");
  const where = expect.stringContaining("column shop in its path") as unknown;
  expect(await failure("table shops")).toMatchObject({ code: "22018", where });
});

test.each(['id\tname\n1\t"Heroes" (live)\n2\tc\n', 'id;name\n1;"a\n2;c\n3;d\n'])(
  "a misplaced quote does not turn %j into one column",
  async (text) => {
    await put("quote.csv", text);
    expect(await failure("select * from read_csv('s3://lake/quote.csv')")).toMatchObject({ code: "22P04" });
  },
);

test.each([
  ["names.csv", 'id;"name, full"\n1;"Doe, J"\n', "id bigint, name, full text"],
  ["cities.tsv", "1\tUlm, BW\n2\tBonn, NW\n", "column0 bigint, column1 text"],
])("the commas in the values of %s are not its delimiter", async (name, text, columns) => {
  await put(name, text);
  expect(await columnsOf(`read_csv('s3://lake/${name}')`)).toBe(columns);
});

test("a Parquet float has the digits of a cast in another type", async () => {
  await sql.query("copy (select 2::float8 ^ 60 d, 19.99::real f) to 's3://lake/floats.parquet'");
  const from = "select * from read_parquet('s3://lake/floats.parquet', exact => true)";
  expect(await rowsOf(`${from} t(d bigint, f numeric(10,2))`)).toEqual(["(1152921504606846976,19.99)"]);
  expect(await rowsOf(`${from} t(f float8)`)).toEqual(["(19.989999771118164)"]);
});

test("exact => true applies to the precision of an interval", async () => {
  await put("interval.csv", "i\n00:00:01.5\n");
  const text = "select * from read_csv('s3://lake/interval.csv', exact => true) t(i interval(0))";
  expect(await failure(text)).toMatchObject({ code: "22018" });
});

test("COPY FROM loads Parquet files of which only some have a column", async () => {
  await sql.query(`create table grown (id int, name text default 'x');
    copy (select 1 id) to 's3://lake/grown/1.parquet'; copy (select 2 id, 'y' as name) to 's3://lake/grown/2.parquet'`);
  await sql.query("copy grown from 's3://lake/grown/*.parquet'");
  expect(await rowsOf("select * from grown order by id")).toEqual(["(1,x)", "(2,y)"]);
});

test("different partition directories keep different values", async () => {
  for (const key of ["v=1.1/status=F/shard=1e3/n=7", "v=1.10/status=F/shard=2e1/n=8"])
    await put(`keys/${key}/a.csv`, "a\n1\n");
  expect(await rowsOf("select v, status, shard, n + 1 from read_csv('s3://lake/keys/')")).toEqual([
    "(1.1,F,1e3,8)",
    "(1.10,F,2e1,9)",
  ]);
});

test.each([
  ["1,c\nx,d\n", "read_csv(FILE) t(a int, b text)", "22P02", "row 2, column a"],
  ["a,b\n1,2\n3\n4,5\n", "read_csv(FILE)", "22P04", "row 3"],
  ['a,b\n1,"2\n', "read_csv(FILE)", "22P04", "row 2"],
  ["a\nx\0\n", "read_csv(FILE)", "22021", "row 2, column a"],
  [`a\n"${"x".repeat(3e6)}`, "read_csv(FILE) t(a text)", "54000", "row 2"],
  ['{"a":1}\n{"a":\n', "read_json(FILE)", "22P02", "line 2"],
  ['[{"a":1}]', "read_json(FILE)", "22P04", "line 1"],
  ['{"a":"\\u0000"}', "read_json(FILE) t(a text)", "22P05", "line 1"],
  ["a,b\n", "read_csv(FILE) t(a int, c int)", "42703", undefined],
  ["1\n", "read_csv(FILE, by_name => true) t(a int)", "42703", undefined],
  ["a\n", "read_csv(FILE, by_name => true, header => false)", "22023", undefined],
  ["", "read_csv(FILE)", "22023", undefined],
  ["", "read_csv(FILE, skip => 1)", "22023", undefined],
  ["", "read_csv('s3://lake/none*')", "58P01", undefined],
  ["", "read_csv('/etc/passwd')", "22023", undefined],
])("bad input %# is rejected with its position", async (text, from, code, where) => {
  await put("bad", text);
  const error = await failure(`select * from ${from.replace("FILE", "'s3://lake/bad'")}`);
  expect(error.code, error.message).toBe(code);
  if (where !== undefined) expect(error.where).toContain(`s3://lake/bad, ${where}`);
});

test("COPY FROM skips the byte order mark of a CSV file, and reads past a line that is an end marker", async () => {
  await put("excel.csv", "\ufeffv\r\nä\r\n\\.\r\nb\r\n");
  await sql.query("create table excel (v text); copy excel from 's3://lake/excel.csv'");
  expect(await rowsOf("select string_agg(v, '|' order by v) = '\\.|b|ä' from excel")).toEqual(["(t)"]);
});

test("COPY FROM skips a byte order mark that spans frames, and loads a file shorter than one", async () => {
  const frames = [Buffer.of(0xef), Buffer.of(0xbb), Buffer.of(0xbf, 0x61), Buffer.from("\n\ufeffb\n")];
  await put("marks/1.csv.zst", Buffer.concat(frames.map((frame) => zstdCompressSync(frame))));
  await put("marks/2.csv", "c");
  await sql.query("create table marks (v text); copy marks from 's3://lake/marks/' (format csv)");
  const { rows } = await sql.query('select v from marks order by v collate "C"');
  expect(rows).toEqual([{ v: "a" }, { v: "c" }, { v: "\ufeffb" }]);
});

test("COPY FROM loads all files or none, and names the one that fails", async () => {
  await sql.query("create table loaded (id int check (id > 0), note text default 'none')");
  await put("load/1.jsonl", '{"id":1}\n');
  await put("load/2.jsonl", '{"id":2,"note":null}\n{"id":0,"more":1}\n');
  await put("load/1.csv", "1,a\n");
  expect(await failure("copy loaded from 's3://lake/load/*.jsonl'")).toMatchObject({ code: "22P04" });
  expect(await failure("copy loaded (id) from 's3://lake/load/*.jsonl'")).toMatchObject({
    code: "23514",
    where: "COPY loaded, s3://lake/load/2.jsonl, line 2",
  });
  expect((await failure("copy loaded from 's3://lake/load/*.csv'")).message).toContain("mismatch in header line");
  expect(await failure("copy loaded from 's3://lake/load/*.jsonl' (header)")).toMatchObject({ code: "42601" });
  await sql.query(
    "copy loaded (id, note) from 's3://lake/load/*.jsonl' where id > 0; copy loaded from 's3://lake/load/*.csv' (format csv)",
  );
  expect(await rowsOf("table loaded order by 1, 2")).toEqual(["(1,a)", "(1,none)", "(2,)"]);
});

test("read_csv() has the NULLs of a single column, and read_json() prefers the exact name", async () => {
  await sql.query("copy (values (null), (1), (null)) to 's3://lake/nulls.csv'");
  await put("blank.csv", "a,b\r\n\r\n1,2\r\n\r\n");
  await put("cases.jsonl", '{"name":1,"Name":2}\n{"Name":2,"name":1}\n{"NAME":3}');
  expect(await rowsOf("select * from read_csv('s3://lake/nulls.csv')")).toEqual(["()", "(1)", "()"]);
  expect(await rowsOf("select * from read_csv('s3://lake/blank.csv')")).toEqual(["(1,2)"]);
  expect(await rowsOf("select * from read_json('s3://lake/cases.jsonl') t(name int)")).toEqual(["(1)", "(1)", "(3)"]);
});

test("COPY FROM drops no JSON member whose name differs from another only in case", async () => {
  await sql.query("create table cased (id int)");
  for (const line of ['{"id":1,"ID":2}', '{"ID":2,"id":1}', '{"Id":1,"ID":2}']) {
    await put("cased.jsonl", line);
    expect((await failure("copy cased from 's3://lake/cased.jsonl'")).message).toBe('the table has no column for "ID"');
  }
  await sql.query("copy cased (id) from 's3://lake/cased.jsonl'");
});

test("a JSON member with a long name fills the column with the truncated name", async () => {
  const long = "größe".repeat(10);
  await put("long/one.jsonl", `{"${long}":1}\n{"${long}":2}\n`);
  await put("long/two.jsonl", `{"${long}a":1}\n{"${long}b":2}\n`);
  const select = (name: string): string => `select * from read_json('s3://lake/long/${name}') as t(${long} int)`;
  expect(await rowsOf(select("one.jsonl"))).toEqual(["(1)", "(2)"]);
  expect((await failure(select("two.jsonl"))).code).toBe("42702");
});

test("CSV columns whose names differ only after 63 bytes are not confused", async () => {
  const long = "größe".repeat(10);
  await put("survey/0.csv", `id,${long}a,${long}b\n0,1,2\n`);
  await put("survey/1.csv", `id,${long}b,${long}a\n0,4,3\n`);
  await put("surveys/0.csv", `${long}a\n1\n`);
  await put("surveys/1.csv", `${long}b\n2\n`);
  const select = (path: string, columns: string): string =>
    `select * from read_csv('s3://lake/${path}', header => true) as t(${columns})`;
  expect(await rowsOf(select("survey/", "x int, y int, z int"))).toEqual(["(0,1,2)", "(0,3,4)"]);
  expect(await rowsOf(select("survey/", "id int"))).toEqual(["(0)", "(0)"]);
  expect(await rowsOf(select("surveys/0.csv", `${long}a int`))).toEqual(["(1)"]);
  expect((await failure(select("survey/0.csv", `${long}b int`))).code).toBe("42702");
  expect((await failure(select("surveys/", `${long}a int`))).code).toBe("22P04");
});

const NAME = "売".repeat(21); // 63 bytes

function fileWith(format: string, names: readonly string[]): string | Uint8Array {
  const values = names.map((_, i) => i);
  if (format === "csv") return `${names.join()}\n${values.join()}\n`;
  if (format === "json") return JSON.stringify(Object.fromEntries(names.map((name, i) => [name, i])));
  const columns = names.map((name) => ({ name, type: { type: "int64" } as const }));
  return fileOf(columns, [values]);
}

test.each(["csv", "json", "parquet"])("read_%s() truncates long names, and does not confuse them", async (format) => {
  const from = (path: string): string => `read_${format}('s3://lake/wide/${format}/${path}')`;
  await put(`wide/${format}/one/0`, fileWith(format, ["id", `${NAME}上`]));
  expect(await columnsOf(from("one/"))).toBe(`id bigint, ${NAME} bigint`);
  expect(await rowsOf(`select id from ${from("one/")} where ${NAME}上 = 1`)).toEqual(["(0)"]);
  expect(await rowsOf(`select * from ${from("one/")} t(${NAME}上 int)`)).toEqual(["(1)"]);

  await put(`wide/${format}/one/1`, fileWith(format, ["id", `${NAME}下`]));
  expect((await failure(`select * from ${from("one/")}`)).code).toBe(format === "json" ? "42702" : "22P04");

  await put(`wide/${format}/two`, fileWith(format, ["id", `${NAME}上`, `${NAME}下`]));
  const ambiguous = { code: "42702", message: expect.stringContaining(`truncated to "${NAME}"`) as unknown };
  for (const list of ["", `t(${NAME}下 int)`])
    expect(await failure(`select * from ${from("two")} ${list}`)).toMatchObject(ambiguous);
  expect(await rowsOf(`select * from ${from("two")} t(id int)`)).toEqual(["(0)"]);

  await put(`wide/${format}/hive/${NAME}上=7/0`, fileWith(format, ["id"]));
  expect(await rowsOf(`select ${NAME}上 from ${from("hive/")}`)).toEqual(["(7)"]);
});

test("COPY FROM loads a Parquet column with a long name", async () => {
  await put("wide.parquet", fileWith("parquet", ["id", `${NAME}上`]));
  await sql.query(`create table wide (${NAME}上 int, id int); copy wide from 's3://lake/wide.parquet'`);
  expect(await rowsOf("table wide")).toEqual(["(1,0)"]);
});

test("a value from the path replaces no other column of the file", async () => {
  await put("own/year=1/a.csv", "Year,FileName\n5,x.png\n");
  expect(await rowsOf("select * from read_csv('s3://lake/own/', filename => true)")).toEqual([
    "(5,x.png,1,s3://lake/own/year=1/a.csv)",
  ]);
  await put("own.csv", "filename,n\nx.png,1\n");
  expect((await failure("select * from read_csv('s3://lake/own.csv', filename => true)")).code).toBe("42701");
});

test("the elements of a Parquet list of JSON values do not become dimensions", async () => {
  const lists = `values ('{"[1, 2]","[3, 4]"}'::jsonb[]), ('{[1],2,"null",NULL}'), ('{}')`;
  await sql.query(`copy (${lists}) to 's3://lake/lists.parquet'`);
  expect(await rowsOf("select * from read_parquet('s3://lake/lists.parquet')")).toEqual(await rowsOf(lists));
});

test("a Parquet integer is not read as an interval, because its unit is unknown", async () => {
  await sql.query(`create domain span as interval; create table spans (n interval);
    copy (select 1500::int8 as n, 1500 as i, '{1500}'::int8[] as l) to 's3://lake/spans.parquet'`);
  const spans = "read_parquet('s3://lake/spans.parquet')";
  expect(await failure("copy spans (n) from 's3://lake/spans.parquet'")).toMatchObject({
    code: "42846",
    where: expect.stringContaining("row 1, column n") as unknown,
  });
  for (const column of ["i interval", "n span", "l interval[]", "l span[]"])
    expect(await failure(`select * from ${spans} t(${column})`), column).toMatchObject({ code: "42846" });
  expect(await rowsOf(`select n * interval '1 ms' from ${spans}`)).toEqual(["(00:00:01.5)"]);
});

test("COPY loads the hstore values and the arrays of array domains that it has written", async () => {
  await sql.query(String.raw`create extension hstore; create domain amounts as numeric[];
    create type tagged as (h hstore, a amounts[]);
    create table nests (h hstore, l hstore[], a amounts[], t tagged); create table nests2 (like nests);
    insert into nests values ('"ä\"\\"=>"NULL", b=>NULL', '{"a=>1",""}', '{"{1.10,2}","{3}",NULL,"{}"}', '("a=>1","{""{1}""}")'),
      ('', '{}', '{"{1,2}","{3,4}"}', null)`);
  for (const suffix of ["parquet", "jsonl"]) {
    await sql.query(`truncate nests2; copy nests to 's3://lake/n.${suffix}'; copy nests2 from 's3://lake/n.${suffix}'`);
    expect(await rowsOf("table nests2 order by 1"), suffix).toEqual(await rowsOf("table nests order by 1"));
  }
  await put("ambiguous.jsonl", '{"a": [[[1], [2]]]}');
  expect((await failure("copy nests2 from 's3://lake/ambiguous.jsonl'")).code).toBe("0A000");
  // As in PostgreSQL.
  expect((await failure(`select * from json_to_record('{"a": [[1]]}') t (a amounts[])`)).code).toBe("22P02");
});

test("COPY FROM takes a column from a directory only if the file lacks it", async () => {
  await sql.query("create table dated (id int, day int)");
  for (const suffix of ["parquet", "jsonl"]) {
    await sql.query(`truncate dated;
      copy (select * from (values (1, 5), (2, null)) t (id, day)) to 's3://lake/day=9/a.${suffix}';
      copy (select 3 as id) to 's3://lake/day=9/b.${suffix}';
      copy dated from 's3://lake/day=9/a.${suffix}'; copy dated from 's3://lake/day=9/b.${suffix}'`);
    expect(await rowsOf("table dated order by 1"), suffix).toEqual(["(1,5)", "(2,)", "(3,9)"]);
  }
});

test("bucket-sql/bounded-steps the names of nested Parquet fields are charged for each value", async () => {
  const fields = [{ name: "n".repeat(4_000), type: { type: "boolean" } }] as const;
  const columns = [{ name: "l", type: { type: "list", element: { type: "struct", fields } } }] as const;
  await put("names.parquet", fileOf(columns, [[new Array<object>(20_000).fill({})]]));
  const error = await failure("select l is null from read_parquet('s3://lake/names.parquet') t(l text)");
  expect(error.code).toMatch(/^(53200|54000)$/);
});

test("bucket-sql/whole-file a COPY TO that fails, times out or is cancelled leaves the file as it was", async () => {
  await put("old.csv", "old");
  const failing = "select repeat('x', 100), 1 / (i - 3000) from generate_series(1, 4000) i";
  for (const name of ["old.csv", "new.parquet"])
    expect(await failure(`copy (${failing}) to 's3://lake/${name}'`)).toMatchObject({ code: "22012" });
  const endless = "copy (select generate_series(1, 2000000000)) to 's3://lake/old.csv'";
  expect(await failure(`set local statement_timeout = 100; ${endless}`)).toMatchObject({ code: "57014" });
  const cancelled = failure(endless, await node.connectSql("anna"));
  const cancel =
    "select pg_cancel_backend(pid) from pg_stat_activity where query like 'copy (select gen%' and state = 'active'";
  await vi.waitFor(async () => expect(await rowsOf(cancel)).toEqual(["(t)"]), { timeout: SLOW });
  expect(await cancelled).toMatchObject({ code: "57014" });
  expect([String(await get("old.csv")), await get("new.parquet")]).toEqual(["old", undefined]);
});

test("bucket-sql/bounded-steps a read is charged to the statement's memory, and ends at its timeout", async () => {
  const file = join(directory, "bomb.parquet");
  await duck.run(`copy (select repeat('x', 30_000_000) as x, 1 as y) to '${file}' (compression zstd)`);
  await put("bomb.parquet", await readFile(file));
  expect(await failure("select x from read_parquet('s3://lake/bomb.parquet')")).toMatchObject({ code: "53200" });
  expect(await rowsOf("select y from read_parquet('s3://lake/bomb.parquet')")).toEqual(["(1)"]);
  // 10 GB of blank lines, which yield no row.
  await put(
    "blank.csv.gz",
    Buffer.concat(new Array<Buffer>(1_000).fill(gzipSync(`${"\n".repeat(9_999)}1,2\n`.repeat(1_000)))),
  );
  const endless = "select count(*) from read_csv('s3://lake/blank.csv.gz') t(a int, b int)";
  expect(await failure(`set local statement_timeout = 200; ${endless}`)).toMatchObject({ code: "57014" });
});

test("bucket-sql/as-caller statements have the bucket permissions of their client", async () => {
  for (const key of ["ben/a.csv", "ben/secret.csv", "other/a.csv"]) await put(key, "a\n1\n");
  const ben = await node.connectSql(
    await node.addUser("ben", "all database:althing", "read,list bucket:lake/ben/", "write bucket:lake/ben/out/"),
  );
  const deny = { Effect: "Deny", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::lake/ben/secret.csv" };
  const policy = JSON.stringify({ Version: "2012-10-17", Statement: [deny] });
  await node.server.node.files?.objects.changeBucket("lake", (old) => ({ ...old, documents: { policy } }));
  expect(await rowsOf("select * from read_csv('s3://lake/ben/a*')", ben)).toEqual(["(1)"]);
  await ben.query("copy (select 1) to 's3://lake/ben/out/a.csv'; create table own (a int)");
  await sql.query(`create view theirs as select * from read_csv('s3://lake/other/a.csv');
    create function definer() returns int security definer language sql as $$select a from read_csv('s3://lake/ben/a.csv') t(a int)$$`);
  for (const text of [
    "select * from read_csv('s3://lake/other/a.csv')",
    "select * from read_parquet('s3://lake/k.parquet') t(id int)",
    "select * from read_csv('s3://lake/*/a.csv') t(a int)",
    "select * from read_csv('s3://lake/ben/*.csv')",
    "copy own from 's3://lake/ben/secret.csv'",
    "copy (select 1) to 's3://lake/ben/a.csv'",
    "table theirs",
    "select definer()",
  ])
    expect(await failure(text, ben), text).toMatchObject({ code: "42501" });
  expect(await failure("set local role ben; table theirs"), "a role does not get the client's buckets").toMatchObject({
    code: "42501",
  });
  expect(String(await get("ben/a.csv"))).toBe("a\n1\n");
});

test("a directory needs a trailing slash, and COPY does not read its CSV files as text by default", async () => {
  await sql.query("create table names (name text)");
  await put("names/é.csv", "name\nZoë\n");
  expect(await failure("select * from read_csv('s3://lake/names')")).toMatchObject({
    code: "58P01",
    hint: "To read a directory, end its path with a slash.",
  });
  expect(await failure("copy names from 's3://lake/names/'")).toMatchObject({
    code: "22023",
    message: 'COPY needs a format to read "s3://lake/names/é.csv"',
  });
  expect((await sql.query("copy names from 's3://lake/names/' (format csv, header)")).rowCount).toBe(1);
  expect((await sql.query("copy names from 's3://lake/names/' (format text)")).rowCount).toBe(2);
});

test("with glob => false, a star in a path is an ordinary character", async () => {
  await put("stars/a.csv", "n\n1\n");
  await put("stars/*.csv", "m\n2\n");
  for (const list of ["", "as t(m int)"])
    expect(await rowsOf(`select m from read_csv('s3://lake/stars/*.csv', glob => false) ${list}`)).toEqual(["(2)"]);
  expect((await failure("select * from read_csv('s3://lake/stars/*.csv')")).message).toContain("only one of");
  expect((await failure("select * from read_csv('s3://lake/stars/a*', glob => false)")).code).toBe("58P01");
});

test("parquet/safe-skipping read_parquet() skips the row groups that its conditions exclude, and no others", async () => {
  const file = join(directory, "sorted.parquet");
  await duck.run(`copy (select i::int as n, i as big, (i / 100)::decimal(9,2) as d, 'é' || (10000 + i) as s,
      (8000 + i)::text as digits, date '2000-01-01' + i::int as day, if(i = 5, 'NaN', i::text)::double as f,
      timestamptz '2026-01-01 00:00Z' + to_seconds(i) as moment, make_timestamp_ns(i * 1000 + 600) as nanos
    from range(6144) r(i)) to '${file}' (row_group_size 2048)`);
  const bytes = await readFile(file);
  await put("skip/intact.parquet", bytes);
  const [, second, third] = (await opened(bytes)).rowGroups;
  await put("skip/damaged.parquet", bytes.fill(0xff, second?.offset, third?.offset));
  const count = (from: string, where: string): string => `select count(*) from ${from} where ${where}`;
  const [intact = "", damaged = ""] = ["intact", "damaged"].map((it) => `read_parquet('s3://lake/skip/${it}.parquet')`);
  const expectSame = async (from: string, where: string, unskipped = from): Promise<void> => {
    const expected = await rowsOf(count(`(select * from ${unskipped} offset 0) t`, where));
    expect(expected, where).not.toEqual(["(0)"]);
    expect(await rowsOf(count(from, where)), where).toEqual(expected);
  };

  expect((await failure(count(damaged, "n <= 2048"))).code).toBe("22P04");
  for (const where of [
    ...["n < 2048", "4095 < big", "n = 4096::int8", "big between 7 and 2047", "d >= 40.96", "s <= 'é12047'"],
    ...["day < '2001-01-01'", "moment = '2026-01-01 01:00:07+01'", "n > 5000 and f <> 0"],
  ])
    await expectSame(damaged, where, intact);
  expect((await sql.query(count(damaged, "n = $1"), [9])).rows).toEqual([{ count: "1" }]);

  for (const where of [
    ...["f > 7000", "nanos = '1970-01-01 00:00:00.002048'", "n < 1 or n > 3000", `s collate "und-x-icu" < 'f'`],
    ...["moment < 'infinity'", "d < 'NaN'", "n > 2047.5", "n >= big"],
  ])
    await expectSame(intact, where);
  await expectSame(`${intact} as t(digits int)`, "digits > 9999");
  await expectSame(`${intact} as t(digits numeric)`, "digits > 9999");
  await expectSame(`${intact} as t(d numeric(9,0))`, "d = 41");
  await put("skip/n=-1/a.parquet", await readFile(file));
  await expectSame("read_parquet('s3://lake/skip/n=-1/')", "n = -1");
});

test("a user's function replaces read_csv only on the search path, and not in an existing view", async () => {
  await put("shadowed.csv", "a\n1\n");
  const call = "read_csv('s3://lake/shadowed.csv')";
  await sql.query(`begin; create schema other; set local search_path = public, other;
    create view shadowed as select * from ${call}; set local search_path = public;
    create function other.read_csv(text) returns table (a int8) language sql as 'select 2'`);
  try {
    expect(await rowsOf(`select * from ${call}`)).toEqual(["(1)"]);
    expect(await rowsOf(`select * from ${call} t(a int)`)).toEqual(["(1)"]);
    await sql.query("set local search_path = public, other");
    expect(await rowsOf(`select * from ${call}`)).toEqual(["(2)"]);
    expect(await rowsOf("table shadowed")).toEqual(["(1)"]);
  } finally {
    await sql.query("rollback");
  }
});
