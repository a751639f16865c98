/** The names, types and values of the columns that SQL reads from files in a bucket, on a real node. */
// @slow

import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { afterAll, expect, test, vi } from "vitest";
import { fileOf } from "../formats/testing/parquet-files.ts";
import { Lake } from "./testing/lake.ts";

const SLOW = 180_000;
vi.setConfig({ testTimeout: SLOW, hookTimeout: SLOW });

const lake = await Lake.open();
const { sql, duck, directory, put, rowsOf, columnsOf, failure } = lake;
afterAll(() => lake.close());

test("CREATE TABLE AS EXECUTE infers the columns of a file", async () => {
  await put("prepared.csv", "id,name\n1,Þóra\n");
  await sql.query({ name: "from_file", text: "select * from read_csv('s3://lake/prepared.csv')" });
  await sql.query("create table executed as execute from_file");
  expect(await rowsOf("table executed")).toEqual(["(1,Þóra)"]);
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
  ["1;1,50\n2;2,25\n", ["(1,1.5)", "(2,2.25)"]],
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

test.each([
  ["csv", "id,refund,note\n1,,\n", "refund,id,note\n,2,\n", "id,refund,note\n3,5,\n4,20,\n"],
  ["json", '{"id":1,"refund":null,"note":null}\n', '{"id":2}\n', '{"id":3,"refund":5}\n{"id":4,"refund":20}\n'],
])("a column with only NULLs in the first %s file gets its type from a later one", async (format, ...files) => {
  for (const [i, text] of files.entries()) await put(`sparse-${format}/${i}`, text);
  const from = `read_${format}('s3://lake/sparse-${format}/')`;
  expect(await columnsOf(from)).toBe("id bigint, refund bigint, note text");
  expect(await rowsOf(`select max(refund) from ${from}`)).toEqual(["(20)"]);
  await put(`sparse-${format}/9`, '"malformed');
  await put(`sparse-${format}/9.gz`, gzipSync("truncated").subarray(0, 15));
  expect(await rowsOf(`select id from ${from} limit 0`)).toEqual([]);
  expect((await failure(`select max(refund) from ${from}`)).code).toMatch(/^22/);
});

test.each([
  ["5", "19.99", "double precision"],
  ["F", "M", "text"],
  ["90210", "01234", "text"],
  ["2026-01-01", "2026-01-01 10:00", "timestamp without time zone"],
])("a sparse column with %s and %s in later files accepts both", async (second, third, type) => {
  for (const [i, text] of ["", second, third].entries()) await put(`mixed/${i}`, `id,v\n${i},${text}\n`);
  expect(await columnsOf("read_csv('s3://lake/mixed/')")).toBe(`id bigint, v ${type}`);
});

/** More than the sample of a text file. */
const manyLines = (line: (id: number, note: string) => string): string =>
  Array.from({ length: 1_100 }, (_, id) => `${line(id, "x".repeat(1_000))}\n`).join("");

test("a column gets its type from values that are far beyond the sample", async () => {
  await put("late.csv", `id,note,score\n${manyLines((id, note) => `${id},${note},`)}1,a,9\n2,b,100\n`);
  const nulls = manyLines((id, note) => JSON.stringify({ id, note, score: null }));
  await put("late.jsonl", `${nulls}{"score":9}\n{"score":100}\n`);
  for (let i = 10; i < 25; i++) await put(`late/${i}`, i < 24 ? "id,score\n1,\n" : "id,score\n1,9\n2,100\n");
  for (const from of ["csv('s3://lake/late.csv')", "json('s3://lake/late.jsonl')", "csv('s3://lake/late/')"]) {
    expect(await rowsOf(`select max(score) from read_${from}`)).toEqual(["(100)"]);
    expect(await columnsOf(`read_${from}`)).toContain("score bigint");
  }
});

test("bucket-sql/no-lost-column: whole rows fail at a member that the sample lacks", async () => {
  await put("refund.jsonl", `${manyLines((id, note) => JSON.stringify({ id, note }))}{"id":1100,"refund":75}\n`);
  const from = "read_json('s3://lake/refund.jsonl') o";
  for (const text of ["create table lost as select * from", "select o.* from", "select max(o::text) from"])
    expect(await failure(`${text} ${from}`)).toMatchObject({
      code: "22P04",
      where: expect.stringContaining("line 1101") as string,
    });
  expect(await rowsOf(`select count(*), max(id) from ${from}`)).toEqual(["(1101,1100)"]);
  const lenient = "read_json('s3://lake/refund.jsonl', complete => false)";
  expect(await rowsOf(`select * from ${lenient} where id = 1100`)).toEqual(["(1100,)"]);
});

test("read_parquet() unites the columns of its files", async () => {
  const write = (name: string, list: string) => sql.query(`copy (select ${list}) to 's3://lake/union/${name}.parquet'`);
  await write("1", "1 as id, 'þ' as old");
  await write("2", "2 as id, 75 as refund");
  const from = "read_parquet('s3://lake/union/')";
  expect(await rowsOf(`select * from ${from}`)).toEqual(["(1,þ,)", "(2,,75)"]);
  expect(await rowsOf(`select id from ${from} where refund > 5`)).toEqual(["(2)"]);
  await sql.query(`create view united as select * from ${from}`);
  await write("3", "3 as id, 1 as newest");
  expect((await failure("table united")).message).toContain('"newest" is not among');
  await write("4", "4 as id, 'none' as refund");
  expect((await failure(`select refund from ${from}`)).message).toContain('"refund" is string');
  expect(await rowsOf(`select sum(id) from ${from}`)).toEqual(["(10)"]);
});

test.each([
  ["region,2024\nnorth,17\nsouth,25\n", "22023"],
  [",name\n0,Ada\n1,Bob\n", "22023"],
  ["0,1\n1,5\n2,9\n", "22023"],
  ["007,Ada\n12,Bob\n15,Cy\n", "22023"],
  ["1,N/A\n2,5\n3,7\n", "22023"],
  ["region,2024,total\nnorth,17,3\nsouth,25,4\n", "(2)"],
  ["name,city\nAda,Ulm\n", "(1)"],
  ["1,Ada\n2,Bob\n3,Cy\n", "(3)"],
  ["2026-01-31,17\n2026-02-01,25\n", "(2)"],
  ["north,17\nsouth,25\nnorth,3\n", "(3)"],
])("text-file/certain-header: the count of %j is %s", async (text, outcome) => {
  await put("first-row.csv", text);
  const count = "select count(*) from read_csv('s3://lake/first-row.csv')";
  expect(outcome === "22023" ? (await failure(count)).code : (await rowsOf(count))[0]).toBe(outcome);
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
  ["1,c\nx,d\n", "read_csv(FILE) t(a int, b text)", "22P02", "line 2, column a"],
  ["a,b\n1,2\n3\n4,5\n", "read_csv(FILE)", "22P04", "line 3"],
  ['a,b\n1,"2\n', "read_csv(FILE)", "22P04", "line 2"],
  ["a\nx\0\n", "read_csv(FILE)", "22021", "line 2, column a"],
  [`a\n"${"x".repeat(3e6)}`, "read_csv(FILE) t(a text)", "54000", "line 2"],
  ['{"a":1}\n{"a":\n', "read_json(FILE)", "22P02", "line 2"],
  ['[{"a":1},2]', "read_json(FILE)", "22P04", "element 2"],
  ["name,height|cm\nann,x|y\n", "read_csv(FILE)", "22P04", "line 1"],
  ['{"a":"\\u0000"}', "read_json(FILE) t(a text)", "22P05", "line 1"],
  ["a,b\n", "read_csv(FILE) t(a int, c int)", "42703", undefined],
  ["1\n", "read_csv(FILE, by_name => true) t(a int)", "42703", undefined],
  ["a\n", "read_csv(FILE, by_name => true, header => false)", "22023", undefined],
  ["", "read_csv(FILE)", "22023", undefined],
  ["", "read_csv(FILE, comment => 1)", "22023", undefined],
  ["", "read_csv('s3://lake/none*')", "58P01", undefined],
  ["", "read_csv('/etc/passwd')", "22023", undefined],
])("bad input %# is rejected with its position", async (text, from, code, where) => {
  await put("bad", text);
  const error = await failure(`select * from ${from.replace("FILE", "'s3://lake/bad'")}`);
  expect(error.code, error.message).toBe(code);
  if (where !== undefined) expect(error.where).toContain(`s3://lake/bad, ${where}`);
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
  expect((await failure(`select * from ${from("one/")}`)).code).toBe(format === "csv" ? "22P04" : "42702");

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

  const struct = { type: "struct", fields: [{ name: "n", type: { type: "int64" } }] } as const;
  const columns = [
    { name: "s", type: struct },
    { name: "l", type: { type: "list", element: struct } },
  ] as const;
  await put("laps.parquet", fileOf(columns, [[{ n: 1500 }, [{ n: 1500 }]]]));
  await sql.query("create type lap as (n span); create type counted as (n int, other interval)");
  const laps = "read_parquet('s3://lake/laps.parquet')";
  for (const column of ["s lap", "l lap[]"])
    expect(await failure(`select * from ${laps} t(${column})`), column).toMatchObject({ code: "42846" });
  expect(await rowsOf(`select (s).n from ${laps} t(s counted)`)).toEqual(["(1500)"]);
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
