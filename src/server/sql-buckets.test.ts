/** COPY with buckets, and the versions, limits and permissions of `read_csv`, `read_json` and `read_parquet`. */
// @slow
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { afterAll, expect, test, vi } from "vitest";
import { fileOf, opened } from "../formats/testing/parquet-files.ts";
import { Lake } from "./testing/lake.ts";

const SLOW = 180_000;
vi.setConfig({ testTimeout: SLOW, hookTimeout: SLOW });

const lake = await Lake.open();
const { node, sql, duck, directory, put, get, rowsOf, columnsOf, failure } = lake;
afterAll(() => lake.close());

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
