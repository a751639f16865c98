/** `althing import` and CREATE SUBSCRIPTION, from a real PostgreSQL. `ALTHING_POSTGRES_BIN` selects its version. */
import { execFileSync } from "node:child_process";
import { chownSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { postgresBinDirectory } from "../../../src/host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { TestAuthority } from "../../../src/host/tls/testing/test-certificates.ts";
import { ImportRig, programOf, query } from "./import-rig.ts";

vi.setConfig({ testTimeout: 120_000, hookTimeout: 120_000 });

const POLL = { timeout: 20_000 };
const LONG = "(select string_agg(md5(i::text), '') from generate_series(1, 400) i)";

whenInstalled(postgresBinDirectory !== undefined, "import (PostgreSQL 17)", () => {
  let rig: ImportRig;
  beforeAll(async () => {
    rig = await ImportRig.start(1);
  });
  afterAll(() => rig.close());

  const follow = async (database: string): Promise<void> => {
    expect(await rig.import(database, "--follow", "--detach")).toMatchObject({ code: 0 });
    await rig.reach(database, ({ state, lag }) => state === "following" && lag?.ms === 0);
  };
  const expectSame = async (database: string, text: string): Promise<void> => {
    const expected = await rig.there(database, text);
    await expect.poll(() => rig.here(database, text), POLL).toBe(expected);
  };

  test("--check lists every problem at once, and changes nothing on either side", async () => {
    await rig.create(
      "odd",
      `create role odd_owner; create table keyless (n int); create unlogged table cache (n int primary key);
      create table shapes (id int primary key, c circle); create index on shapes (id); create view v as table shapes;
      create table documents (id int primary key, body xml); select lo_create(0)`,
    );
    const { code, stdout, stderr } = await rig.import("odd", "--check", "--follow");
    expect(stdout.trim().split("\n")).toEqual([
      expect.stringContaining("Large objects are not supported"),
      expect.stringContaining("public.cache is unlogged"),
      expect.stringMatching(/public.keyless has no key.*ALTER TABLE public.keyless REPLICA IDENTITY FULL/),
      expect.stringMatching(/CREATE TABLE public.documents: .*xml/),
      expect.stringMatching(/CREATE TABLE public.shapes: .*circle/),
    ]);
    expect([code, stderr]).toEqual([1, expect.stringContaining("found 5 problems; nothing was changed")]);
    expect(await rig.import("odd", "--follow")).toMatchObject({ code: 1, stdout });
    expect(await rig.here("odd", "select")).toMatch(/^3D000/);
    expect(await rig.here("postgres", "select count(*) from pg_roles where rolname = 'odd_owner'")).toBe("0");
    expect(await rig.leftovers("odd")).toBe("");
  });

  test("a plain import needs no keys, and shows no password", async () => {
    await rig.create(
      "plain",
      "create table t (n serial, s text); insert into t (s) values ('a'), (null); create table e ()",
    );
    const url = rig.source("plain").replace("@", ":hunter2@");
    const results = [
      await rig.cli(url, "--database", "other name", "--schema", "/dev/null/x"),
      await rig.cli(url.replace("plain", "absent")),
      await rig.cli(`${url}?hunter2=1`),
      await rig.import("plain", "--database", "other name", "--verify", "--json"),
      await rig.cli("status", "--json"),
    ];
    expect(results.map(({ code }) => code === 0)).toEqual([false, false, false, true, true]);
    expect(results[1]?.stderr).toContain('database "absent" does not exist');
    expect(results[3]?.stdout).toMatch(/"result":{"tables":2,"rows":2,"sequences":1,"checksumMs":\d+}/);
    expect(JSON.stringify(results)).not.toContain("hunter2");
    expect(await rig.here("other%20name", "insert into t (s) values ('c'); table t order by 1")).toBe("1|a\n2|\n3|c");
    expect((await rig.cli("cutover", "other name")).stderr).toContain("it was started without --follow");
  });

  test("an edited schema replaces the dump, and its foreign keys are checked", async () => {
    await rig.create(
      "edited",
      "create table t (id int primary key, parent int, c circle); insert into t values (1, 2, '0,0,1')",
    );
    const file = join(rig.cluster.folder, "schema.sql");
    const schema = "create table public.t (id int primary key, parent int, c text);";
    writeFileSync(file, `${schema} alter table public.t add foreign key (parent) references public.t`);
    expect(await rig.import("edited", "--schema", file)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("violates foreign key"),
    });
    writeFileSync(file, schema);
    expect(await rig.import("edited", "--schema", file, "--database", "edited2", "--verify")).toMatchObject({
      code: 0,
    });
    expect(await rig.here("edited2", "table t")).toBe("1|2|<(0,0),1>");
  });

  test("a database keeps its collation, unless --locale names another", async () => {
    const hasIcu = Number(await rig.there("postgres", "show server_version_num")) >= 150_000;
    await rig.there(
      "postgres",
      `create database sorted template template0 ${hasIcu ? "locale_provider icu icu_locale 'en-US'" : ""}`,
    );
    await rig.there("sorted", "create table t (s text primary key); insert into t values ('Z'), ('a')");
    expect(await rig.import("sorted", "--verify")).toMatchObject({ code: 0 });
    await expectSame("sorted", "table t order by 1");
    expect(await rig.import("sorted", "--database", "english", "--locale", "en_US.UTF-8")).toMatchObject({ code: 0 });
    expect(await rig.here("english", "table t order by 1")).toBe("a\nZ");
  });

  test("an error shows the source as it was given", async () => {
    expect((await rig.import("absent")).stderr).toContain(`Error from ${rig.source("absent")}: database`);
  });

  test("an owner without further privileges imports LATIN1, with a password over verified TLS", async () => {
    const directory = await rig.there("postgres", "show data_directory");
    const { uid, gid } = statSync(directory);
    const write = (name: string, text: string): string => {
      writeFileSync(join(directory, name), text, { mode: 0o600 });
      chownSync(join(directory, name), uid, gid);
      return join(directory, name);
    };
    const authority = new TestAuthority();
    const { cert, key } = authority.node(1);
    const [ca, otherCa] = [write("ca.crt", authority.ca), write("other.crt", new TestAuthority().ca)];
    const rules = readFileSync(join(directory, "pg_hba.conf"), "utf8");
    write("server.crt", cert);
    write("server.key", key);
    write("pg_hba.conf", `hostssl all hosted all scram-sha-256\nhost all hosted all reject\n${rules}`);
    for (const text of [
      "alter system set ssl = on",
      "select pg_reload_conf(); set password_encryption = 'scram-sha-256'; create role hosted login password 'p@ss'",
      "create database hosted owner hosted encoding latin1 template template0",
    ])
      await rig.there("postgres", text);
    await rig.there("hosted", "set role hosted; create table t (s text primary key); insert into t values ('é')");
    const start = (password: string, file: string) => {
      const url = `${rig.source("hosted").replace("althing@127.0.0.1", `hosted:${password}@localhost`)}?sslmode=verify-full&sslrootcert=${file}`;
      return rig.cli(url, "--pg-dump", programOf("pg_dump"), "--follow", "--detach");
    };
    expect((await start("", ca)).stderr).toMatch(/Error from .*requires a password.*PGPASSWORD/);
    expect((await start("wrong", ca)).stderr).toContain("password authentication failed");
    expect((await start("p%40ss", otherCa)).stderr).toMatch(/Cannot reach .*certificate/);
    expect((await start("p%40ss", ca)).stdout).toMatch(/\w\. Next: connect as a user with REPLICATION/);
    await rig.there("postgres", "alter role hosted replication");
    expect(await start("p%40ss", ca)).toMatchObject({
      code: 0,
      stderr: expect.stringContaining("hosted needs a new password"),
    });
    await rig.reach("hosted", ({ state }) => state === "following");
    await rig.there("hosted", "insert into t values ('ß')");
    expect(await rig.cli("cutover", "hosted")).toMatchObject({ code: 0 });
    expect([await rig.here("hosted", "table t order by 1"), await rig.leftovers("hosted")]).toEqual(["ß\né", ""]);
  });

  test("a plain import that is interrupted takes all tables from one new snapshot", async () => {
    await rig.create(
      "torn",
      // Here, the copy of b waits until a has the row 0.
      `create table a (id int primary key); insert into a values (1), (2), (3); create table b (id int references a);
      insert into b values (1); analyze;
      create function waits() returns bool language sql as $$ select pg_sleep(60) is null
        where current_setting('application_name') = 'althing import' and not exists (select from public.a where id = 0) $$;
      create domain slow as int check (public.waits()); alter table b add s slow default 1`,
    );
    expect(await rig.import("torn", "--detach", "--jobs", "1")).toMatchObject({ code: 0 });
    await expect.poll(() => rig.here("torn", "select id from a where id = 1"), POLL).toBe("1");
    await rig.cluster.node(1).process.kill();
    await rig.there("torn", "insert into a values (0); insert into b values (0)");
    rig.cluster.node(1).process.start();
    await rig.reach("torn", ({ state }) => state === "succeeded");
    await expectSame("torn", "select count(*) from a union all select count(*) from b");
  });

  test("following applies every kind of change exactly, and the cutover leaves nothing behind", async () => {
    await rig.create(
      "live",
      `create table "Odd ""name" (id int generated always as identity primary key, "a b" text, long text, f float8,
        at timestamptz, span interval, bytes bytea, list int[], twice int generated always as (id * 2) stored);
      create table loose (j json, n numeric, long text); alter table loose replica identity full;
      create table parent (id int primary key); create table child (id int primary key references parent on delete cascade);
      create table parts (id int primary key, s char(3)) partition by range (id);
      create table low partition of parts for values from (0) to (10); create table high partition of parts default;
      create table coded (code text not null, n int generated always as identity); create unique index code on coded (code);
      alter table coded replica identity using index code;
      create table log (id serial primary key);
      create function note() returns trigger language plpgsql as 'begin insert into public.log default values; return new; end';
      create trigger note after insert on parent for each row execute function note();
      alter table parent enable always trigger note;
      create materialized view total as select count(*) from parent;
      insert into parent values (1), (2); insert into child values (1), (2);
      alter database live set datestyle = 'SQL, DMY'; alter database live set extra_float_digits = -3`,
    );
    await follow("live");
    await rig.there(
      "live",
      `insert into "Odd ""name" ("a b", long, f, at, span, bytes, list)
        select s, ${LONG}, 0.1::float8 + 0.2, '2020-03-04 05:06:07.089+02', '-1 day +2 s', '\\x005c', '{1,NULL}'
        from unnest(array[E'\\uFEFFa', E'tab\\t\\\\N\\r\\n', '', null, '\\.']) s;
      update "Odd ""name" set f = 'nan' where id = 1; update "Odd ""name" set id = default where id = 2;
      insert into loose values ('{"a": 1}', 1.0, ${LONG}), ('{"a": 1}', 1.00, null), ('{"a": 1}', 1.00, null), (null, 2, '');
      delete from loose where ctid = '(0,2)'; update loose set n = n + 1 where long is not null;
      insert into parent values (3); delete from parent where id = 1;
      insert into parts values (1, 'a'), (11, 'b'); truncate parts; insert into parts values (2, 'c'), (3, 'd');
      update parts set id = 12 where id = 2;
      insert into coded values ('a'), ('b'); update coded set code = 'c' where code = 'a';
      update coded set n = default where code = 'b'; create temp table scratch (n int); insert into scratch values (1)`,
    );
    await rig.there("live", "vacuum full");
    await rig.there("live", "reindex table concurrently parent");
    await rig.there("live", "insert into log select generate_series(100, 40000)");
    expect(await rig.here("postgres", "drop database live with (force)")).toMatch(/^55006.*import/);
    const done = await rig.cli("cutover", "live");
    expect(done).toMatchObject({ code: 0, stdout: expect.stringContaining("39,919 rows in 8 tables") });
    expect(await rig.leftovers("live")).toBe("");
    await expectSame("live", `select id, "a b", md5(long), twice from "Odd ""name" order by 1`);
    expect(await rig.here("live", "table total")).toBe("2");
    expect(await rig.here("live", "insert into parent values (9); select max(id) from log where id < 100")).toBe("4");
    expect(await rig.here("live", "insert into child values (8)")).toMatch(/^23503/);
  });

  test("random transactions with reused keys, unique values and long values end with equal checksums", async () => {
    const tables = ["id int primary key, u int", "id int primary key, u int unique", "id int, u int"];
    const create = tables.map((columns, i) => `create table t${i} (${columns}, long text)`).join("; ");
    await rig.create("mixed", `${create}; alter table t2 replica identity full`);
    await follow("mixed");
    // ANALYZE makes the source describe the table again, in the middle of a transaction.
    const statements = [
      "insert into %s values ($1, $2, $3)",
      "insert into %s values ($1, $2)",
      "update %s set u = $2 where id = $1",
      "update %s set long = $3 || $2 where id = $1",
      "update %s set long = null where id = $1",
      "update %s set id = $2 where id = $1",
      "delete from %s where id = $1",
      "analyze %s",
    ];
    await rig.there(
      "mixed",
      `do $$ declare statements text[] := array['${statements.join("', '")}']; begin
        perform setseed(0.5);
        for round in 1..3000 loop
          begin
            execute format(statements[1 + floor(random() * 7.2)], 't' || floor(random() * 3))
              using floor(random() * 8)::int, floor(random() * 12)::int, ${LONG};
          exception when unique_violation then end;
          if random() < 0.05 then commit; end if;
        end loop;
      end $$`,
    );
    expect(await rig.cli("cutover", "mixed")).toMatchObject({ code: 0 });
  });

  test("a cutover is rejected while the source is written to or a table differs, and can be repeated", async () => {
    await rig.create("busy", "create table t (id serial primary key, s text); insert into t values (0, 'a')");
    await follow("busy");
    const writing = new AbortController();
    const writer = (async () => {
      while (!writing.signal.aborted) await rig.there("busy", "insert into t default values; select pg_sleep(0.01)");
    })();
    expect((await rig.cli("cutover", "busy")).stderr).toMatch(/still being written to|uncommitted writes/);
    writing.abort();
    await writer;
    await rig.here("busy", "update t set s = 'b' where id = 0");
    expect((await rig.cli("cutover", "busy")).stderr).toContain('"public"."t" (other values)');
    await rig.here("busy", "update t set s = 'a' where id = 0");
    expect(await rig.cli("cutover", "busy")).toMatchObject({ code: 0 });
    await expectSame("busy", "select count(*), nextval('t_id_seq') * 0 from t");
  });

  test("import/changed-globals: one cutover names the roles and settings that have changed", async () => {
    const roles = ["rotated", "retired", "demoted", "tuned", "same"];
    const create = roles.map((role) => `create role ${role} login password 'a' in role staff`).join("; ");
    await rig.create("roles", `create role staff; ${create}`);
    await follow("roles");
    await rig.there(
      "roles",
      `alter role rotated password 'b'; drop role retired; revoke staff from demoted; create role hired;
      alter role tuned set lock_timeout = 1; alter database roles set timezone = 'Asia/Tokyo'`,
    );
    const { code, stderr } = await rig.cli("cutover", "roles");
    expect([code, /not replicated: (.*)\. Next/.exec(stderr)?.[1]?.split(", ").sort()]).toEqual([
      5,
      ["role demoted", "role hired", "role retired", "role rotated", "role tuned", "the database"],
    ]);
    expect(await rig.cli("cutover", "roles")).toMatchObject({ code: 0 });
  });

  test.each([
    ["column", "alter table t add s text; insert into t values (1, 'a')", /DDL is not replicated: table public.t\b/],
    ["fresh", "create table u (id int primary key)", /DDL is not replicated: table public.u\b/],
  ])("DDL on the source ends the import, and drops its slot: %s", async (database, ddl, message) => {
    await rig.create(database.concat("_ddl"), "create table t (id int primary key)");
    await follow(`${database}_ddl`);
    await rig.there(`${database}_ddl`, ddl);
    const { code, stderr } = await rig.cli("status", `${database}_ddl`, "--wait");
    expect([code, stderr]).toEqual([1, expect.stringMatching(message)]);
    expect(await rig.leftovers(`${database}_ddl`)).toBe("");
  });

  test("a lost slot ends the import", async () => {
    await rig.create("lost", "create table t (id int primary key)");
    await follow("lost");
    const drop = `select pg_terminate_backend(active_pid) from pg_replication_slots; select pg_sleep(0.05);
      select pg_drop_replication_slot(slot_name) from pg_replication_slots where database = 'lost'`;
    await expect.poll(() => query(rig.source("lost"), drop), POLL).toBe("");
    expect((await rig.cli("status", "lost", "--wait")).stderr).toMatch(
      /slot althing_import_\w+ on the source no longer exists/,
    );
    expect(await rig.leftovers("lost")).toBe("");
  });

  test("a slot that has lost its WAL ends the import", async () => {
    await rig.create("late", "create table t (id int primary key)");
    await follow("late");
    await rig.cluster.node(1).process.kill();
    const fill = "insert into t select coalesce(max(id), 0) + 1 from t; select pg_switch_wal()";
    for (const text of [
      "alter system set max_slot_wal_keep_size = 1",
      "select pg_reload_conf()",
      fill,
      fill,
      fill,
      "checkpoint",
    ])
      await rig.there("late", text);
    await rig.there("late", "alter system reset max_slot_wal_keep_size");
    await rig.there("late", "select pg_reload_conf()");
    rig.cluster.node(1).process.start();
    const { error } = await rig.reach("late", ({ state }) => state === "failed");
    expect(error).toEqual({
      message: expect.stringContaining("has lost its WAL"),
      next: expect.stringContaining("max_slot_wal_keep_size"),
    });
    expect(await rig.leftovers("late")).toBe("");
  });

  test("the first report of a copy has the estimated number of rows", async () => {
    await rig.create("sized", "create table t (id int primary key); insert into t values (1), (2); analyze t");
    // The slot waits for this transaction, so the state lasts.
    const blocker = query(rig.source("sized"), "select txid_current(), pg_sleep(100)");
    expect(await rig.import("sized", "--follow", "--detach")).toMatchObject({ code: 0 });
    const { progress } = await rig.reach("sized", ({ state }) => state === "copying");
    await rig.there("sized", "select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'PgSleep'");
    await blocker;
    expect(await rig.cli("cancel", "sized")).toMatchObject({ code: 0 });
    expect(progress.totalRows).toBeGreaterThanOrEqual(2);
  });

  test("cancel drops the slot, and the import can start again", async () => {
    await rig.create("again", "create table t (id int primary key)");
    await follow("again");
    expect(await rig.cli("cancel", "again")).toMatchObject({ code: 0 });
    expect(await rig.leftovers("again")).toBe("");
    expect((await rig.import("again")).stdout).toContain("Database again exists here");
    expect(await rig.here("postgres", "drop database again")).toBe("");
    expect(await rig.import("again")).toMatchObject({ code: 0 });
  });

  test("a subscription takes the rows and columns that are published, also through a partitioned table", async () => {
    const tables = `create table t (id int primary key, s text, secret text) partition by hash (id);
      create table t0 partition of t for values with (modulus 1, remainder 0)`;
    await rig.create("part", `${tables}; insert into t values (1, 'a', 'x'), (2, 'b', 'y')`);
    // Filters and column lists need version 15.
    const hasFilters = Number(await rig.there("part", "show server_version_num")) >= 150_000;
    const published = hasFilters ? "t (id, s) where (id > 1)" : "t";
    await rig.there("part", `create publication p for table ${published} with (publish_via_partition_root)`);
    await rig.here("postgres", "create database part");
    await rig.here("part", tables);
    expect(await rig.here("part", `create subscription part connection '${rig.source("part")}' publication p`)).toBe(
      "",
    );
    await rig.reach("part", ({ state }) => state === "following");
    await rig.there("part", "insert into t values (0, 'c', 'z'), (3, 'd', 'z'); update t set s = 'e' where id = 2");
    const expected = hasFilters ? "2|e|\n3|d|" : "0|c|z\n1|a|x\n2|e|y\n3|d|z";
    await expect.poll(() => rig.here("part", "table t order by 1"), POLL).toBe(expected);
    expect(await rig.here("part", "drop subscription part")).toBe("");
  });

  test("a subscription copies, follows, skips a conflict, refreshes, and drops its slot", async () => {
    const tables = "create table t (id int primary key, s text); create table u (id int primary key)";
    await rig.create(
      "feed",
      `${tables}; insert into t values (1, 'a'); insert into u values (7); create publication "P p" for table t`,
    );
    await rig.here("postgres", "create database feed");
    const here = (text: string): Promise<string> => rig.here("feed", text);
    const { port } = new URL(rig.server.url);
    const create = `create subscription s connection 'host=127.0.0.1 port=${port} dbname=feed user=althing password=''hunter 2''' publication "P p"`;
    expect(await here(create)).toBe('42P01: relation "public.t" does not exist');
    await here(`${tables}; alter table t add extra int default 5; create role plain login`);
    expect(await here(`begin; ${create}`)).toMatch(/^25001/);
    expect(await query(rig.target("feed").replace("althing@", "plain@"), create)).toMatch(/^42501/);
    for (const option of ["binary = true", "streaming = on", "streaming = parallel"])
      expect(await here(`${create} with (${option})`)).toBe(`0A000: a subscription with ${option} is not supported`);
    expect(await here(`${create} with (synchronous_commit = always)`)).toMatch(/^22023/);
    expect([await here(create), await here(create)]).toEqual(["", '42710: subscription "s" already exists']);
    await expect.poll(() => here("table t"), POLL).toBe("1|a|5");
    expect(
      await here(
        "select subname, subenabled, subconninfo, subpublications, srsubstate from pg_subscription, pg_subscription_rel",
      ),
    ).toBe(`s|t|${rig.source("feed")}|{"P p"}|r`);

    await here("insert into t values (2, 'mine')");
    await rig.there(
      "feed",
      "update t set s = 'b'; commit; insert into t values (2, 'theirs'); commit; insert into t values (3, 'c')",
    );
    const { error } = await rig.reach("feed", (view) =>
      /finished at \w+\/.*duplicate key/.test(view.error?.message ?? ""),
    );
    expect(await here(`alter subscription s skip (lsn = '${/\w+\/\w+/.exec(error?.message ?? "")?.[0]}')`)).toBe("");
    await expect.poll(() => here("select string_agg(s, ',' order by id) from t"), POLL).toBe("b,mine,c");

    expect(await here("alter subscription s disable")).toBe("");
    await rig.there("feed", `alter publication "P p" add table u; commit; insert into u values (8); delete from t`);
    const set = "s set (binary = false, streaming = off, synchronous_commit = remote_apply)";
    for (const text of [set, "s rename to r", "r enable", "r refresh publication"])
      expect(await here(`alter subscription ${text}`)).toBe("");
    await rig.there("feed", "insert into u values (9)");
    await expectSame("feed", "select id from t union all table u order by 1");
    const dump = execFileSync("pg_dump", ["--schema-only", rig.target("feed")], { encoding: "utf8" });
    await rig.here("postgres", "create database reloaded");
    execFileSync("psql", ["-Xq", "-v", "ON_ERROR_STOP=1", rig.target("reloaded")], { input: dump, stdio: "pipe" });
    expect(
      await rig.here("reloaded", "select subname, subenabled, subslotname, subsynccommit from pg_subscription"),
    ).toBe("r|f|s|remote_apply");
    expect(await here("drop subscription r")).toBe("");
    expect([await rig.leftovers("feed"), await here("table pg_subscription")]).toEqual(["", ""]);
    expect(rig.cluster.nodes.map((node) => node.process.logTail(10_000)).join()).not.toContain("hunter");
  });
});
