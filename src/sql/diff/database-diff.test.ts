// @slow
import { describe, expect, test } from "vitest";
import { lazy } from "../../base/lazy.ts";
import { Prng } from "../../base/prng.ts";
import { newSnapshot } from "../../database/held-snapshot.ts";
import type { DatabaseDiff } from "../contract/sql-diff.ts";
import { MemoryServer, type TestSession, withBatchesOf } from "../session/testing/memory-server.ts";
import { databaseDiffs } from "./database-diff.ts";

/** The same statements give both keyspaces the same OIDs, as a fork does. */
class Keyspace {
  readonly memory: MemoryServer;
  readonly session: TestSession;

  constructor(memory: MemoryServer, session: TestSession) {
    this.memory = memory;
    this.session = session;
  }

  static async of(statements: readonly string[], options: ConstructorParameters<typeof MemoryServer>[1] = {}) {
    const memory = new MemoryServer([], options);
    const keyspace = new Keyspace(memory, await memory.connect());
    await keyspace.run(statements);
    return keyspace;
  }

  async run(statements: readonly string[]): Promise<void> {
    for (const text of statements)
      expect(await this.session.rows(text), `${text}\n\nof\n${statements.join(";\n")}`).toBeTypeOf("object");
  }

  async side() {
    const source = await this.memory.until(this.memory.server.diffSource());
    return { ...source, at: await this.memory.until(newSnapshot(source.transactions)) };
  }

  /** What PostgreSQL's catalogs show, without the diff's own descriptions. */
  async catalogs(): Promise<readonly string[]> {
    const lines: string[] = [];
    for (const query of CATALOGS) {
      const rows = await this.session.rows(query);
      if (typeof rows === "string") throw new Error(`${query}: ${rows}`);
      lines.push(...rows.map((row) => row.join("|")).sort());
    }
    return lines;
  }
}

const acl = (column: string, kind: string, owner: string): string =>
  `array(select x::text from unnest(coalesce(${column}, acldefault('${kind}', ${owner}))) x order by 1)`;
const CATALOGS = [
  `select nspname, nspowner::regrole, ${acl("nspacl", "n", "nspowner")}, obj_description(oid, 'pg_namespace') from pg_namespace`,
  `select oid::regclass, relkind, relowner::regrole, ${acl("relacl", "r", "relowner")}, reloptions, relrowsecurity, relforcerowsecurity,
     relreplident, relpersistence, obj_description(oid, 'pg_class'), pg_get_expr(relpartbound, oid), pg_get_partkeydef(oid),
     pg_get_viewdef(oid), pg_get_indexdef(oid) from pg_class
     where oid >= 16384 and relkind <> 'S' and not (relkind = 'i' and relispartition)`,
  // The server names the indexes that partitions inherit.
  "select indrelid::regclass, count(*) from pg_index where indrelid >= 16384 group by 1",
  `select attrelid::regclass, attname, format_type(atttypid, atttypmod), attnotnull, attidentity, attgenerated, 
     (select collname from pg_collation where oid = attcollation),
     nullif(attacl::text, '{}'), attstattarget, col_description(attrelid, attnum),
     (select pg_get_expr(adbin, adrelid) from pg_attrdef where adrelid = attrelid and adnum = attnum)
     from pg_attribute join pg_class c on c.oid = attrelid where attrelid >= 16384 and attnum > 0 and not attisdropped and relkind not in ('i', 'I')`,
  "select case when conparentid = 0 then conname end, conrelid::regclass, contypid::regtype, pg_get_constraintdef(oid) from pg_constraint where oid >= 16384",
  `select oid::regtype, typtype, typnotnull, typdefault, format_type(typbasetype, typtypmod),
     array(select enumlabel from pg_enum where enumtypid = t.oid order by enumsortorder) from pg_type t where oid >= 16384`,
  `select oid::regprocedure, ${acl("proacl", "f", "proowner")}, case when prokind <> 'a' then pg_get_functiondef(oid) end from pg_proc where oid >= 16384`,
  "select pg_get_triggerdef(oid), tgenabled from pg_trigger where not tgisinternal",
  "select schemaname, sequencename, sequenceowner, data_type, start_value, max_value, increment_by, cycle from pg_sequences",
  "select objid::regclass, refobjid::regclass, deptype from pg_depend join pg_class c on c.oid = objid where relkind = 'S' and deptype <> 'n'",
  "select * from pg_policies",
  "select inhrelid::regclass, inhparent::regclass from pg_inherits join pg_class on oid = inhrelid where not relispartition",
  "select oid::regoperator, oprcode, oprcom::regoperator, oprrest from pg_operator where oid >= 16384",
  "select evtname, evtevent, evtfoid::regproc, evtenabled, evttags from pg_event_trigger",
  "select pubname, schemaname, tablename, attnames from pg_publication_tables",
  "select extname, extnamespace::regnamespace from pg_extension",
  "select pg_get_statisticsobjdef(oid) from pg_statistic_ext",
  "select defaclrole::regrole, defaclnamespace::regnamespace, defaclobjtype, defaclacl from pg_default_acl",
  "select mapcfg::regconfig, maptokentype, mapdict::regdictionary from pg_ts_config_map where mapcfg >= 16384",
  "select collname, colllocale from pg_collation where oid >= 16384",
  "select setconfig from pg_db_role_setting",
];

async function diff(from: Keyspace, to: Keyspace, onRows = (_: string, __: number): void => undefined) {
  const work = { pause: () => Promise.resolve(), onRows };
  const diffs = Array.fromAsync(databaseDiffs(await from.side(), await to.side(), work));
  const [found] = await Promise.all([from.memory.until(diffs), to.memory.until(diffs)]);
  return found;
}

const statementsOf = (diffs: readonly DatabaseDiff[]): readonly string[] => diffs.flatMap((it) => it.statements);

async function expectApplies(from: Keyspace, to: Keyspace): Promise<readonly string[]> {
  const statements = statementsOf(await diff(from, to));
  await from.run(statements);
  expect(await from.catalogs(), statements.join(";\n")).toEqual(await to.catalogs());
  expect(statementsOf(await diff(from, to)), statements.join(";\n")).toEqual([]);
  return statements;
}

const BASE = [
  "create role clerk",
  "create schema app",
  "create type app.state as enum ('new', 'paid', 'sent')",
  "create domain app.price as numeric(8, 2) check (value >= 0)",
  "create type app.address as (street text, city text)",
  "create table users (id serial primary key, email text not null unique, home app.address, age int check (age > 0))",
  `create table app.orders (id int generated always as identity primary key, buyer int references users,
     state app.state not null default 'new', total app.price, note varchar(20), twice int generated always as (buyer * 2) stored)`,
  "create index orders_state on app.orders (state) where total > 10",
  "create view open_orders as select o.id, u.email, o.total from app.orders o join users u on u.id = o.buyer where state = 'new'",
  "create view large_orders as select id from open_orders where total > 100",
  "create function touch() returns trigger language plpgsql as $$ begin return new; end $$",
  "create trigger touched before update on users for each row execute function touch()",
  "create function fee(int) returns int language sql immutable return $1 / 10",
  "create table events (at date not null, kind text, n int default fee(20)) partition by range (at)",
  "create table events_25 partition of events for values from ('2025-01-01') to ('2026-01-01')",
  "create index events_kind on events (kind)",
  "grant select on users, open_orders to clerk",
  "insert into users (email, age, home) values ('a@x', 30, '(Elm,Oslo)'), ('b@x', 40, null)",
  "insert into app.orders (buyer, total, note) values (1, 20, '7'), (2, 200, '8')",
  "insert into events values ('2025-02-03', 'login')",
];

test.each([
  "alter table parent add d int default 4 check (d > 0)",
  "alter table parent drop b",
  "alter table only parent drop b",
  "alter table parent rename a to z; alter table parent rename constraint positive to sign",
  "alter table parent alter a type bigint",
  "alter table parent drop constraint positive, alter a set not null",
  "alter table heir no inherit parent",
])("a diff among heirs applies: %s", async (change) => {
  const base = [
    "create table parent (a int constraint positive check (a > 0), b text)",
    "create table heir (c int) inherits (parent)",
    "insert into heir values (1, 'kept', 3)",
  ];
  const [from, to] = [await Keyspace.of(base), await Keyspace.of([...base, change])];
  await expectApplies(from, to);
  expect(await from.session.rows("table heir")).toEqual(await to.session.rows("table heir"));
});

const CHANGES: Readonly<Record<string, string>> = {
  "a column with a default": "alter table users add plan text not null default 'free'",
  "a serial column": "alter table users add ticket bigserial",
  "an identity column": "alter table users add ordinal int generated by default as identity (increment 5)",
  "a dropped column": "alter table users drop age",
  "a renamed column under a view": "alter table users rename email to address",
  "a renamed table": "alter table users rename to people; alter index users_pkey rename to people_pkey",
  "a moved table": "alter table users set schema app",
  "a renamed schema": "alter schema app rename to shop",
  "a renamed type": "alter type app.state rename to status",
  "a wider key": `drop view open_orders cascade; alter table users alter id type bigint; alter sequence users_id_seq as bigint`,
  "another type": "alter table app.orders alter note type int using note::int",
  "nulls and defaults": "alter table users alter age set not null, alter age set default 18, alter email drop not null",
  "an identity of another kind": "alter table app.orders alter id set generated by default set increment by 2",
  "no identity": "alter table app.orders alter id drop identity",
  "a plain column for a generated one": "alter table app.orders alter twice drop expression",
  "enum labels":
    "alter type app.state add value 'held' before 'paid'; alter type app.state rename value 'sent' to 'gone'",
  "an enum without a label": `drop view open_orders cascade; alter type app.state rename to old;
    create type app.state as enum ('new', 'paid'); alter table app.orders alter state drop default;
    alter table app.orders alter state type app.state using state::text::app.state; drop type app.old`,
  "a domain's checks": `alter domain app.price drop constraint price_check; alter domain app.price set default 1;
    alter domain app.price add constraint low check (value < 10000)`,
  "an attribute": "alter type app.address add attribute zip text",
  "a range type and a collation": `create collation de (provider = icu, locale = 'de'); create type span as range (subtype = float8);
    create table places (name text collate de, size span, sizes span_multirange, tags app.state[])`,
  "tables that reference each other": `create table a (id int primary key, b int); create table b (id int primary key, a int references a);
    alter table a add foreign key (b) references b on delete cascade deferrable`,
  "names that need quotes": `create schema "O'dd ""x"""; create table "O'dd ""x""".""";drop" ("A b" text default 'it''s', "select" int);
    comment on table "O'dd ""x""".""";drop" is 'a ''b'''`,
  "a view's query": `create or replace view open_orders as select o.id, u.email, o.total, o.note
    from app.orders o join users u on u.id = o.buyer`,
  "a materialized view":
    "create materialized view totals as select sum(total) s from app.orders; create unique index on totals (s)",
  "a function's body": "create or replace function fee(int) returns int language sql immutable return $1 / 5",
  "a function's result": `alter table events alter n drop default; drop function fee; create function fee(int) returns int8 language sql return 1;
    alter table events alter n set default fee(20)`,
  routines: `create procedure reset(inout n int default 1) language sql as 'select count(*)::int from users';
    create aggregate total(int) (sfunc = int4pl, stype = int, initcond = '0');
    create function newest() returns setof users language sql begin atomic select * from users; end`,
  "a disabled trigger": "alter table users disable trigger touched",
  "an event trigger": `create function noted() returns event_trigger language plpgsql as 'begin end';
    create event trigger noted on sql_drop when tag in ('DROP RULE') execute function noted(); alter event trigger noted disable`,
  "an operator": `create function near(int, int) returns bool return abs($1 - $2) < 2;
    create operator app.~= (leftarg = int, rightarg = int, function = near, commutator = operator(app.~=), restrict = eqsel);
    create view thirty as select id from users where age operator(app.~=) 30`,
  "an heir": "create table admins (level int) inherits (users)",
  "no trigger": "drop function touch cascade",
  policies: `alter table users enable row level security; create policy own on users to clerk using (email = current_user) with check (age > 1)`,
  privileges: `revoke select on users from clerk; grant update (email), insert on users to clerk with grant option;
    grant usage on schema app to clerk; revoke execute on function fee from public`,
  "a role of its own": "create role auditor; grant select on app.orders to auditor",
  owners:
    "grant create on schema public to clerk; alter table users owner to clerk; create table c (id serial); alter table c owner to clerk",
  "default privileges":
    "alter default privileges in schema app grant select on tables to clerk; create table app.d (a int)",
  "comments and options": `comment on column users.email is 'login'; alter table users set (fillfactor = 70), replica identity full,
    alter age set statistics 5; create statistics s on age, email from users; alter database althing set search_path = public, app`,
  "an unvalidated constraint": "alter table users add constraint adult check (age > 35) not valid",
  "a partition": "create table events_26 partition of events for values from ('2026-01-01') to ('2027-01-01')",
  "a detached partition": "alter table events detach partition events_25",
  "a partitioned table's parts": `alter table events add who int references users, add primary key (at, kind), alter n type bigint;
    alter table events rename kind to sort`,
  "no partitioned table": "drop table events",
  "an extension":
    "create extension pg_trgm; create extension citext; create index mails on users using gin (email gin_trgm_ops); alter table users add nick citext",
  "text search": `create text search dictionary plain (template = simple, stopwords = english); create text search configuration words (copy = simple);
    alter text search configuration words alter mapping for asciiword with plain; create index by_words on users using gin (to_tsvector('words', email))`,
  "a publication": "create publication feed for table users (id, email), app.orders with (publish = 'insert')",
  "no schema": "drop schema app cascade",
};

describe("the schema", () => {
  const unchanged = lazy(() => Keyspace.of(BASE));

  test.each(Object.entries(CHANGES))(
    "schema-diff/keeps-rows: applies in both directions, for %s",
    async (_, change) => {
      const changed = [...BASE, ...change.split(/;\s+(?!end)/)];
      const [base, other] = [await Keyspace.of(BASE), await Keyspace.of(changed)];
      expect(await expectApplies(base, other)).not.toEqual([]);
      expect((await diff(base, other)).flatMap(({ tables }) => tables)).toEqual([]);
      if (change.includes("drop table events")) return;
      await expectApplies(other, await unchanged());
    },
  );

  test.each([8, 14, 23, 39])("applies when both sides have changed, seed %i", async (seed) => {
    const random = new Prng(seed);
    const changed = async (): Promise<Keyspace> => {
      const keyspace = await Keyspace.of(BASE.filter((text) => !text.startsWith("insert")));
      const all = Object.values(CHANGES);
      // One that conflicts with an earlier one is rolled back.
      for (let i = 0; i < 12; i++) await keyspace.session.run(all[random.below(all.length)] ?? "");
      return keyspace;
    };
    await expectApplies(await changed(), await changed());
  });

  test("schema-diff/renames: a migration reads as its author would write it", async () => {
    const migration = [
      "alter table users rename email to address",
      "alter table app.orders add paid_at timestamptz",
      "create table coupons (code text primary key, percent int not null default 10)",
    ];
    expect(statementsOf(await diff(await Keyspace.of(BASE), await Keyspace.of([...BASE, ...migration])))).toEqual([
      "ALTER TABLE public.users RENAME COLUMN email TO address",
      "CREATE TABLE public.coupons (\n    code text NOT NULL,\n    percent integer DEFAULT 10 NOT NULL\n)",
      "ALTER TABLE app.orders ADD COLUMN paid_at timestamp with time zone",
      "ALTER TABLE public.coupons ADD CONSTRAINT coupons_pkey PRIMARY KEY (code)",
    ]);
  });

  test("schema-diff/renames: new tables with the same OID are two tables", async () => {
    const [a, b] = [await Keyspace.of(["create table a (x int)"]), await Keyspace.of(["create table b (y int)"])];
    expect(await expectApplies(a, b)).toEqual(["DROP TABLE public.a", "CREATE TABLE public.b (\n    y integer\n)"]);
  });

  test("has the databases of one side", async () => {
    const [a, b] = [await Keyspace.of(["create database old"]), await Keyspace.of(["create database shop"])];
    await (await b.memory.connect(b.memory.server, "shop")).run("create table t (a int); insert into t values (1)");
    expect(await diff(a, b)).toEqual([
      { database: "old", change: "dropped", statements: [], tables: [] },
      {
        ...{ database: "shop", change: "created", statements: ["CREATE TABLE public.t (\n    a integer\n)"] },
        tables: [{ table: "public.t", inserted: 1, updated: 0, deleted: 0 }],
      },
    ]);
  });
});

describe("the rows", () => {
  const filled = (key: string): readonly string[] => [
    `create table t (id int ${key}, v text, w int)`,
    "insert into t select i, repeat('x', i), i from generate_series(1, 60) i",
  ];
  const edits = [
    "delete from t where id <= 5",
    "update t set v = v || '!' where id > 53",
    "insert into t values (61, '', 0), (0, null, 0)",
  ];
  const counts = (inserted: number, updated: number, deleted: number) => [
    { table: "public.t", inserted, updated, deleted },
  ];

  test.each([
    ["row-diff/by-key: a primary key", "primary key", edits, counts(2, 7, 5)],
    [
      "row-diff/by-key: a key of another type",
      "primary key",
      ["alter table t alter id type text", ...edits.map((it) => it.replace("id ", "id::int "))],
      counts(2, 7, 5),
    ],
    ["row-diff/by-key: no key", "", [...edits, "insert into t select * from t where id = 9"], counts(10, 0, 12)],
    ["row-diff/by-value: the same values again", "primary key", ["update t set v = v"], []],
    [
      "row-diff/by-value: other columns",
      "primary key",
      ["alter table t drop w, add z int default 4, alter v type varchar"],
      [],
    ],
    [
      "row-diff/by-value: a backfill",
      "primary key",
      ["alter table t add z int default 4", "update t set z = 5 where id < 4"],
      counts(0, 3, 0),
    ],
    ["a truncation", "primary key", ["truncate t"], counts(0, 0, 60)],
    ["a dropped table", "", ["drop table t"], counts(0, 0, 60)],
  ])("%s", async (_, key, changes, expected) => {
    // The sort spills, and long values are stored out of line.
    const small = withBatchesOf(7, 40);
    const [a, b] = [await Keyspace.of(filled(key), small), await Keyspace.of([...filled(key), ...changes], small)];
    let read = 0;
    const diffs = await diff(a, b, (_table, count) => (read += count));
    expect(diffs.flatMap(({ tables }) => tables)).toEqual(expected);
    expect(read).toBeGreaterThanOrEqual(60);
  });
});
