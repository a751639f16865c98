/** A role that lacks one privilege gets the same SQLSTATE as on PostgreSQL 17, for each statement that names an object. */
import pg from "pg";
import { expect, test } from "vitest";
import { postgresBinDirectory, sharedPostgres } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { TestPort } from "./testing/raw-client.ts";

/** `missing_user` owns all objects. It has all privileges on the schemas `s` and `public`, but does not own them. */
const setup = `
  create role missing_user; create role missing_other; grant missing_other to missing_user; create role missing_owner;
  create schema s; grant all on schema s, public to missing_user, missing_other; grant create on database missing to missing_user;
  create extension pg_trgm schema s;
  set role missing_user;
  create table s.t (id int primary key, n int constraint positive check (n > 0), x text); create unique index i on s.t (n);
  create table s.parent (id int) partition by list (id); create index parent_id on only s.parent (id);
  create table s.child partition of s.parent for values in (1); create table s.loose (id int);
  create index on s.child (id);
  create view s.v as select 1 as n; create materialized view s.m as select 1 as n; create sequence s.q;
  create type s.e as enum ('a'); create type s.c as (a int); create domain s.d as int constraint small check (value < 9);
  create function s.f(int, int) returns int immutable language sql return 1; create procedure s.p() language sql as '';
  create function s.diff(int, int) returns float8 immutable language sql return 1;
  create function s.fire() returns trigger language plpgsql as 'begin return new; end';
  create aggregate s.a(int) (sfunc = s.f, stype = int); create collation s.l (locale = 'C');
  create statistics s.st on id, n from s.t; create policy own on s.t; create trigger g after delete on s.t execute function s.fire();
  create text search dictionary s.dict (template = simple); create text search configuration s.conf (copy = simple);
  create table t (id int primary key, n int, x text); create publication pub for table s.loose;
  insert into t values (1, 1, 'a'); -- PostgreSQL checks the functions of an index only when it evaluates them
  create table parent (id int, n int, unique (id, n)) partition by list (id);
  create table s.distant partition of parent for values in (1);
  create table keyed (id int primary key) partition by list (id); create table s.unkeyed (id int not null);
  create function fire() returns trigger language plpgsql as 'begin return new; end';
  create function step(s.e, int) returns s.e language sql return $1; create function final(s.e) returns int language sql return 1;
  create view typed as select 'a'::s.e as e, 'a' collate s.l as x; create text search configuration conf (copy = simple);
  reset role`;

const named = [
  ...["table s.t", "view s.v", "materialized view s.m", "sequence s.q", "type s.e", "type s.c", "domain s.d"],
  ...["function s.f", "procedure s.p", "aggregate s.a(int)", "collation s.l", "statistics s.st"],
  ...["text search dictionary s.dict", "text search configuration s.conf"],
];
const parts = ["index s.i", "trigger g on s.t", "policy own on s.t"];
const granted = ["s.t", "sequence s.q", "function s.f", "type s.e", "domain s.d", "all tables in schema s"];

const statements = [
  ...[...named, ...parts].flatMap((it) => [
    `alter ${it} rename to renamed`,
    `comment on ${it} is 'x'`,
    `drop ${it} cascade`,
  ]),
  ...named.flatMap((it) => [`alter ${it} owner to missing_other`, `alter ${it} set schema public`]),
  ...granted.flatMap((it) => [`grant all on ${it} to public`, `revoke all on ${it} from public`]),
  ...["table", "index", "type", "domain", "function", "collation", "statistics", "text search dictionary"].map(
    (kind) => `drop ${kind} if exists s.absent`,
  ),
  ...`
  table s.t
  insert into s.t values (1)
  update s.t set n = 1
  delete from s.t
  merge into s.t using (select) o on false when matched then delete
  truncate s.t
  lock s.t
  analyze s.t
  call s.p()
  select s.a(1)
  select 'a' collate s.l
  set local search_path = s; drop view v
  declare c cursor for table s.t
  refresh materialized view s.m
  reindex table s.t
  reindex index s.i
  cluster s.t using i
  comment on column s.t.n is 'x'
  comment on constraint positive on s.t is 'x'
  comment on constraint small on domain s.d is 'x'
  alter table s.t add y int
  alter table s.t add y int unique
  alter table s.t add y serial
  alter table s.t add unique (x)
  alter table s.t add constraint adopted unique using index i
  alter table s.t add exclude (x with =)
  alter table s.t alter id type bigint, alter n type bigint
  alter table s.t rename n to renamed
  alter table s.t rename constraint t_pkey to renamed
  alter table s.i rename to renamed
  alter table s.parent attach partition s.loose for values in (2)
  alter table s.parent detach partition s.child
  alter table parent detach partition s.distant
  alter table parent add unique (id)
  alter table keyed attach partition s.unkeyed for values in (1)
  alter table t add foreign key (n) references s.t
  alter table t add e s.e
  alter table t alter n type s.d
  alter table keyed set schema s
  alter table parent alter n type bigint
  alter index s.i set (fillfactor = 50)
  alter index s.parent_id attach partition s.child_id_idx
  alter sequence s.q restart
  alter type s.e add value 'b'
  alter type s.c add attribute b int
  alter type s.c rename attribute a to b
  alter domain s.d set default 1
  alter domain s.d rename constraint small to renamed
  alter function s.f stable
  alter statistics s.st set statistics 1
  alter policy own on s.t using (true)
  alter publication pub add table s.t
  alter publication pub drop table s.loose
  alter text search dictionary s.dict (accept = false)
  alter text search configuration s.conf drop mapping for word
  alter text search configuration conf alter mapping for word with s.dict
  create table s.made (n int)
  create table made (like s.t including all)
  create table made (like s.c)
  create table made (like typed)
  create table made (n int references s.t)
  create table made (x text collate s.l)
  create table made partition of s.parent for values in (2)
  create table made (x text) partition by list (x collate s.l)
  create table made as table s.t
  create materialized view made as table s.t
  create view made as table typed
  create view made as table s.t
  create view s.made as select 1
  create or replace view s.v as select 2 as n
  create sequence s.made
  create sequence s.made owned by s.t.n
  create index on s.t (x)
  create index if not exists i on s.t (x)
  create index on s.m (n)
  create index on parent (id)
  create index on t (x collate s.l)
  create index on t using gin (x s.gin_trgm_ops)
  create index on t (s.f(n, n))
  create statistics made on id, n from s.t
  create statistics s.made on id, n from t
  create trigger made after insert on s.t execute function fire()
  create trigger made after insert on t execute function s.fire()
  create constraint trigger made after insert on t from s.t for each row execute function fire()
  create policy made on s.t
  create publication made for table s.t
  create type s.made as enum ()
  create type s.made as (a int)
  create type made as (a s.e)
  create type made as range (subtype = int, subtype_diff = s.diff)
  create domain made as s.d
  create collation made from s.l
  create aggregate s.made(int) (sfunc = int4pl, stype = int)
  create function made(s.e) returns int language sql return 1
  create function made(s.t.n%type) returns int language sql return 1
  create or replace aggregate s.a(int) (sfunc = int4pl, stype = int)
  create aggregate made(int) (sfunc = s.f, stype = int)
  create aggregate made(int) (sfunc = step, stype = s.e, finalfunc = final)
  create text search configuration made (copy = s.conf)
  create schema made create table t (n int primary key) create index on t (n) create view v as table t`
    .trim()
    .split(/\n\s*/),
];

const losses = {
  nothing: "select",
  "USAGE on the schema": "revoke usage on schema s from missing_user, missing_other",
  "CREATE on the schema": "revoke create on schema s from missing_user, missing_other",
  "USAGE on types and EXECUTE": `revoke all on type s.e, s.c, s.d from public, missing_user;
    revoke all on all routines in schema s from public, missing_user`,
  "TRIGGER on a table": "revoke trigger on s.t from missing_user",
  ownership: "reassign owned by missing_user to missing_owner",
};

/** Renaming a type needs CREATE on its schema, unlike in PostgreSQL (docs/reference/postgresql-differences.md). */
const stricter = /alter (type|domain) \S+ rename to/;

async function connect(config: pg.ClientConfig): Promise<pg.Client & AsyncDisposable> {
  const client = new pg.Client(config);
  await client.connect();
  return Object.assign(client, { [Symbol.asyncDispose]: () => client.end() });
}

async function outcomesOf(client: pg.Client, loss: string): Promise<readonly string[]> {
  await client.query(`${setup}; ${loss}; set role missing_user`);
  const outcomes: string[] = [];
  for (const sql of statements) {
    const state = await client.query(`begin; ${sql}`).then(
      () => "00000",
      (error: pg.DatabaseError) => error.code,
    );
    outcomes.push(`${state} ${sql}`);
    await client.query("rollback");
  }
  return outcomes;
}

whenInstalled(postgresBinDirectory !== undefined, "missing privileges (PostgreSQL 17)", () => {
  test.each(Object.entries(losses))("a role that has lost %s", async (_, loss) => {
    const { url } = await sharedPostgres();
    await using owner = await connect({ connectionString: url });
    await owner.query("create database missing template template0");
    try {
      await using port = new TestPort();
      await (await port.memory.connect()).run("create database missing");
      await using ours = await connect({ ...(await port.address()), user: "althing", database: "missing" });
      await using theirs = await connect({ connectionString: new URL("missing", url).href });
      const [found, wanted] = [await outcomesOf(ours, loss), await outcomesOf(theirs, loss)];
      const isCompared = (line: string): boolean => !stricter.test(line) || !loss.startsWith("revoke create");
      expect(found.filter(isCompared)).toEqual(wanted.filter(isCompared));
    } finally {
      await owner.query("drop database missing with (force)");
      await owner.query("drop role if exists missing_user, missing_other, missing_owner");
    }
  });
});
