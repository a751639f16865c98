/** Databases and columns with a locale, against PostgreSQL with the GNU C library and with ICU. */
import { execFile } from "node:child_process";
import { chmodSync, existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import pg from "pg";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { Prng } from "../../base/prng.ts";
import { PostgresServer, postgresBinDirectory } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { TestPort } from "./testing/raw-client.ts";

const run = promisify(execFile);
const isInstalled = postgresBinDirectory !== undefined && existsSync("/usr/share/i18n/locales/en_US");

const SCRIPTS = [
  [...Array.from("aAbBcChHlLzZ0129 -_.,@'/"), "ch", "aa"],
  [...Array.from("aAeEoOsSiIzZ -äÄåáàéÉèêöøßæœñčšžłıİ€$"), "e\u0301"],
  [...Array.from("aZ 1-еЕёиийЙяαάΩωאبก中文字あアか가나😀🙂")],
];

function words(count: number): readonly string[] {
  const random = new Prng(7);
  const word = (pieces: readonly string[]): string =>
    Array.from({ length: random.between(1, 4) }, () => random.pick(pieces)).join("");
  return Array.from({ length: count }, () => word(random.pick(SCRIPTS)));
}

const SETUP = `
  create extension citext;
  create type pair as (a text, b text collate "C");
  create table t (id int primary key, v text, c text collate "C", p char(8), n name, i citext, a text[], r pair);
  insert into t select id, v, v, v, v, replace(v, 'İ', ''), array[v, 'x'], row(v, v)::pair from unnest($words) with ordinality w (v, id);
  create index on t (v); create index on t (p desc); create index on t (i); create index on t (a); create index on t (r);
  create index on t (lower(v)); create index on t (c); create index on t (c collate "default", id);
  create table k (v varchar(9) primary key, id int); insert into k select v, min(id) from t group by v;
  create table child (v text references k on delete cascade); insert into child select v from t;
  create table parted (v text, id int) partition by range (v); create index on parted (v);
  create table low partition of parted for values from (minvalue) to ('b');
  create table middle partition of parted for values from ('b') to ('Z');
  create table high partition of parted default; insert into parted select v, id from t;
  create function least_of(x text, y text) returns text language plpgsql as 'begin return least(x, y); end'`;

const QUERIES = [
  ...["v", "c", "p", "n", "i", "a", "r", "lower(v)", "n::text", "v || c", "row(v, 1)", 'v collate "C"'].flatMap((e) => [
    `select id from t order by ${e}, id`,
    `select id from t order by ${e} desc, id limit 7`,
  ]),
  ...["t", "k", "parted"].flatMap((table) => [
    `select v from ${table} order by v limit 30`,
    `select v from ${table} where v > 'a' and v <= 'Ch' order by v desc`,
    `select count(*), min(v), max(v) from ${table} where v between 'B' and 'e'`,
    `select min(v), max(v) from ${table}`,
    `select count(*) from ${table} where v collate "C" < 'a'`,
    `select count(*) from ${table} where v like 'a%'`,
    `select count(*) from ${table} where v in ('a', 'Z', 'ä') or v < '1'`,
    `select v from ${table} where (v, id) > ('b', 9) order by v, id limit 9`,
    `select v from ${table} where v < 'B' or (v < 'a' and id > 0) order by v`,
    `select count(*) from ${table} x join k on k.v = x.v`,
    `select count(*) from ${table} x join k on k.v < x.v where x.id < 9`,
  ]),
  "select count(*) from t where p >= 'b' and i < 'Z' and a > '{B}' and r > row('C', 'a')::pair",
  `select count(*) from t where c collate "default" > 'Z'`,
  "select tableoid::regclass::text, count(*) from parted group by 1 order by 1",
  "select string_agg(distinct v, '|'), array_agg(distinct v) from t",
  "select string_agg(v, '|' order by v desc), percentile_disc(0.3) within group (order by v), max(n::text), max(a) from t",
  "select rank('b') within group (order by v) from t",
  "select rank() over (order by v), greatest(v, 'b'), least_of(v, 'B'), least_of(c, 'a') from t order by id",
  "select distinct on (v) v from t",
  "select distinct v from t order by v limit 20",
  "select v, count(*) from t group by v having v < 'B' order by v limit 20",
  "select v from k union select 'Bee' order by 1",
  "select 'a' < 'B', 'a'::name < 'B', 'B' > all (array['a']), upper('ßé'), pg_collation_for('a'::text)",
  "insert into k select v, 0 from t on conflict (v) do update set id = 0 where false",
  "delete from k where v < 'b'; select count(*) from child",
  `alter table k alter v type varchar(9) collate "C"; select v from k where v > 'Z' order by v limit 9`,
  `alter table k alter v type text; select v from k where v > 'Z' order by v limit 9`,
  "select datcollate, datctype, datlocprovider, datlocale from pg_database where datname = current_database()",
];

const ANY_CASE = `
  create collation any_case (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
  create table m (mail text collate any_case primary key, n int);
  insert into m values ('a@x', 1), ('B@x', 2), ('é@x', 3);
  create table o (id int, mail text collate any_case references m on update cascade, tags text[] collate any_case);
  insert into o select i, (array['A@x', 'a@X', 'b@x', 'É@X', E'e\\u0301@x'])[1 + i % 5], '{a}' from generate_series(1, 3000) i;
  create table u (mail varchar(9) collate any_case unique, n int); insert into u table m`;

const ANY_CASE_STATEMENTS = [
  "insert into m values ('A@X', 9)",
  "insert into u values ('A@X', 9) on conflict (mail) do update set n = 9 returning mail",
  "insert into o values (0, 'c@x')",
  "select n from m where mail = 'A@X'",
  `select count(*) from m where mail collate "C" = 'A@X'`,
  `select count(*) from o join m on o.mail collate "C" = m.mail`,
  "select count(*) from o join m using (mail)",
  "select count(*) from o a join o b using (mail) where a.id < 99",
  "select count(*), count(distinct mail) from o where mail in ('a@x', 'é@x') and mail <> 'B@X' and tags = '{A}'",
  "select count(*) from o where mail in (select upper(mail) from u)",
  "select count(*) from o where mail not in (select mail from u where n > 2)",
  "select count(*) from o where mail is distinct from 'a@x' and nullif(mail, 'B@x') is not null",
  "select count(*), count(case mail when 'a@x' then 1 end) from o group by mail order by mail",
  "select count(*) from (select distinct mail from o) s",
  "select count(*) from (select mail from o intersect select mail from m) s",
  `select n from (select mail, count(*) n from o group by mail) s where mail collate "C" in ('A@x', 'a@X')`,
  `select sum(n) from (select mail, count(*) over (partition by mail) n from o) s where mail collate "C" = 'A@x'`,
  "select distinct rank() over (order by mail) from o order by 1",
  `select count(distinct (select count(*) from m where m.mail collate "C" = o.mail)) from o where mail = 'a@x'`,
  "select mail from m where mail >= 'b@X' order by mail desc",
  "select count(*) from m where mail like 'a%'",
  "select count(*) from m where mail ~ 'a'",
  "select strpos(mail, 'a') from m",
  "update u set mail = upper(mail); select mail from u order by n",
  "select mail from u where mail = 'b@x'",
  "update m set mail = upper(mail) where n = 2; select mail from m order by mail",
  "update m set mail = 'z@x' where n = 1; select count(*) from o where mail = 'Z@X'",
  "delete from m where mail = 'b@x'",
  "create unique index on o (mail)",
  "create index on o (mail text_pattern_ops)",
  "create index on o using hash (mail); select count(*) from o where mail = 'B@X'",
  "create table e (v text collate any_case, exclude (v with =)); insert into e values ('a'), ('A')",
  `create table l (v text collate any_case) partition by list (v); create table la partition of l for values in ('a');
    insert into l values ('A'); select v from l where v = 'a'`,
  "create table w (v text unique); insert into w values ('a'), ('A'); alter table w alter v type text collate any_case",
  "select collisdeterministic, colllocale from pg_collation where collname = 'any_case'",
];

whenInstalled(isInstalled, "locales (PostgreSQL 17 and glibc's locales, Debian: locales)", () => {
  const directory = join(tmpdir(), "althing-locales-");
  const clients: pg.Client[] = [];
  let [locales, urls] = ["", ["", ""]];
  let port: TestPort;
  let postgres: PostgresServer;

  beforeAll(async () => {
    locales = mkdtempSync(directory);
    chmodSync(locales, 0o755);
    for (const name of ["en_US", "sv_SE"])
      await run("localedef", ["-i", name, "-f", "UTF-8", join(locales, `${name}.utf8`)]);
    vi.stubEnv("LOCPATH", locales);
    postgres = await PostgresServer.start();
    vi.unstubAllEnvs();
    port = new TestPort();
    const own = await port.address();
    urls = [`postgres://althing@${own.host}:${own.port}/althing`, postgres.url];
  }, 120_000);

  afterAll(async () => {
    for (const client of clients) await client.end();
    await port[Symbol.asyncDispose]();
    await postgres.close();
    rmSync(locales, { recursive: true });
  });

  const urlOf = (url: string | undefined, database: string): string => url?.replace(/\w+$/, database) ?? "";

  async function connect(url: string): Promise<(sql: string) => Promise<unknown>> {
    const client = new pg.Client({ connectionString: url, types: { getTypeParser: () => String } });
    await client.connect();
    clients.push(client);
    return (text) =>
      client.query({ text, rowMode: "array" }).then(
        (result) =>
          [result]
            .flat()
            .at(-1)
            ?.rows.map((row) => row.join("|")),
        (error: pg.DatabaseError) => error.code,
      );
  }

  /** Returns a check that a statement has the same result on both servers. */
  async function databases(name: string, options: string): Promise<(sql: string) => Promise<unknown>> {
    const sessions = [];
    for (const url of urls) {
      expect(await (await connect(url))(`create database ${name} template template0 ${options}`)).toEqual([]);
      sessions.push(await connect(urlOf(url, name)));
    }
    const [own = expect.unreachable, control = expect.unreachable] = sessions;
    return async (sql) => {
      const expected = await control(sql);
      expect.soft(await own(sql), sql.slice(0, 200)).toEqual(expected);
      return expected;
    };
  }

  const arrayOf = (count: number): string => `array[${words(count).map(pg.escapeLiteral).join()}]`;

  test("the order of strings", async () => {
    const same = await databases("orders", "");
    await same(`create table w as select distinct unnest(${arrayOf(2_500)}) v`);
    const options = ["kn", "kf-upper", "ka-shifted", "ks-level1", "ks-level2", "ks-level1-kc-true"];
    const icu = [
      "und",
      ..."da cs es tr fr-CA ru el ja ko zh de-u-co-phonebk".split(" "),
      ...options.map((it) => `en-u-${it}`),
    ];
    const definitions = [
      "locale = 'en_US.utf8'",
      "locale = 'sv_SE.utf8'",
      ...icu.map((it) => `provider = icu, locale = '${it}'`),
    ];
    for (const [i, definition] of definitions.entries()) {
      const sql = `create collation c${i} (${definition}); select v from w order by v collate c${i}`;
      expect(await same(sql)).toBeInstanceOf(Array);
    }
  });

  test.for([
    ["libc", "locale 'en_US.utf8'"],
    ["icu", "locale_provider icu icu_locale 'sv' locale 'en_US.utf8'"],
  ] as const)("collation/default-on-ordering: a database with a locale of %s", async ([name, options]) => {
    const same = await databases(name, options);
    expect(await same(SETUP.replace("$words", arrayOf(400).replaceAll("$", "$$$$")))).toEqual([]);
    for (const sql of QUERIES) expect.soft(await same(sql), sql).toBeInstanceOf(Array);
  });

  test.for(["on", "off"])("a nondeterministic collation, with generated loops %s", async (loops) => {
    const same = await databases(`any_case_${loops}`, "");
    expect(await same(`set althing.generated_loops = ${loops}; ${ANY_CASE}; analyze`)).toEqual([]);
    for (const sql of ANY_CASE_STATEMENTS) await same(sql);
  });

  test("the output of pg_dump --create loads unedited, and is the same afterwards", async () => {
    const [own, control] = urls;
    await (await connect(postgres.url))("create database dumped template template0 locale 'en_US.utf8'");
    const source = await connect(urlOf(control, "dumped"));
    expect(
      await source(`${ANY_CASE}; create table t (v text primary key); insert into t values ('a'), ('B');
      create view names as select v, current_user::text as me from t order by v`),
    ).toEqual([]);
    const program = (name: string): string => join(postgresBinDirectory ?? "", name);
    const file = join(locales, "dump.sql");
    await run(program("pg_dump"), ["--create", "-f", file, urlOf(control, "dumped")]);
    await run(program("psql"), ["-X", "-v", "ON_ERROR_STOP=1", "-f", file, own ?? ""]);
    expect(await (await connect(urlOf(own, "dumped")))("select v from names")).toEqual(["a", "B"]);
    const schemaOf = async (url: string | undefined): Promise<string> =>
      (await run(program("pg_dump"), ["--create", "-s", urlOf(url, "dumped")])).stdout.replace(
        /^(-- Dumped|\\\w*restrict).*/gm,
        "",
      );
    expect(await schemaOf(own)).toBe(await schemaOf(control));
  });
});
