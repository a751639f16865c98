/**
 * What SQL in Althing has, each with a statement that proves it. `docs/reference/sql.md` is made of this list, and `src/sql/session/features.test.ts` runs it here
 * and on PostgreSQL.
 * Source  for CockroachDB: its documentation of version 24.1, "SQL feature support" and "PostgreSQL compatibility". Where it says nothing, neither do we.
 */

export interface SqlFeature {
  readonly name: string;
  /** PostgreSQL 17 accepts it, with the tables of `featureTables`. */
  readonly sql: string;
  /** The SQLSTATE with which Althing rejects it. undefined: it works. */
  readonly refused?: string;
  readonly cockroachdb?: "yes" | "partly" | "no";
}

export const featureTables = `
create table people (id int primary key, name text not null, age int, joined date default '2026-01-01');
create table orders (id int primary key, person int references people (id), total numeric(10,2));
insert into people values (1, 'Ann', 30), (2, 'Bob', 41), (3, 'Cid', null);
insert into orders values (1, 1, 9.99), (2, 1, 20), (3, 2, 5)`;

const yes = "yes" as const;
const partly = "partly" as const;
const no = "no" as const;

/** Rejected with the name of the feature. */
const later = { refused: "0A000" } as const;

export const sqlFeatures: Readonly<Record<string, readonly SqlFeature[]>> = {
  Types: [
    {
      name: "integers, exact and floating-point numbers",
      sql: "select 1::int2, 2::int8, 0.1::numeric(5,2), 'nan'::numeric, 1.5::real, 2::float8",
      cockroachdb: yes,
    },
    {
      name: "text, varchar(n), char(n), bytea",
      sql: "select 'a'::text, 'b'::varchar(3), 'c'::char(2), '\\x00ff'::bytea",
      cockroachdb: yes,
    },
    {
      name: "date, time, timestamp, interval, with time zones",
      sql: "select '2026-12-24'::date + 1, timestamptz '2026-12-24 12:00+01' at time zone 'Europe/Berlin', interval '1 month 2 days'",
      cockroachdb: yes,
    },
    { name: "uuid", sql: "select gen_random_uuid(), '00000000-0000-0000-0000-000000000001'::uuid", cockroachdb: yes },
    {
      name: "json and jsonb",
      sql: `select '{"a":[1,2]}'::jsonb -> 'a' ->> 0, '{"a":1}'::jsonb @> '{"a":1}', jsonb_set('{}', '{b}', '2')`,
      cockroachdb: yes,
    },
    { name: "arrays", sql: "select array[1,2,3] || 4, (array['a','b'])[2], 2 = any (array[1,2])", cockroachdb: partly },
    { name: "enums", sql: "create type mood as enum ('sad', 'ok'); select 'ok'::mood > 'sad'", cockroachdb: yes },
    { name: "composite types", sql: "create type point2 as (x int, y int); select ('(1,2)'::point2).y" },
    {
      name: "oid, regclass, regtype, regproc and the other reg types",
      sql: "select 'people'::regclass::oid, 'int[]'::regtype, 'lower(text)'::regprocedure, current_user::regrole",
    },
    {
      name: "rows from JSON",
      sql: `select * from jsonb_populate_recordset(null::people, '[{"id":4}]'), json_to_record('{"a":[1]}') as x (a int[])`,
    },
    { name: "whole rows as values", sql: "select to_json(p.*), p::text from people p" },
    { name: "jsonpath", sql: "select jsonb_path_query('[1]', '$[0]')" },
    { name: "bit strings", sql: "select b'101'::bit(3)", cockroachdb: yes },
    { name: "network addresses", sql: "select '10.0.0.1'::inet", cockroachdb: yes },
    { name: "ranges", sql: "select '[1,5)'::int4range", cockroachdb: no },
    { name: "domains", sql: "create domain positive as int check (value > 0)", cockroachdb: no },
    { name: "Collations of ICU and glibc", sql: `select 'a' < 'B' collate "en-x-icu"` },
    { name: "text search", sql: "select to_tsvector('a cat') @@ to_tsquery('cat')", cockroachdb: yes },
  ],
  Queries: [
    {
      name: "inner, left, right, full and cross joins",
      sql: "select * from people p left join orders o on o.person = p.id full join orders x on x.id = o.id cross join (select 1) y",
      cockroachdb: yes,
    },
    {
      name: "LATERAL",
      sql: "select p.name, o.total from people p, lateral (select * from orders where person = p.id order by total desc limit 1) o",
    },
    {
      name: "subqueries, including correlated ones",
      sql: "select name, (select count(*) from orders where person = p.id) from people p where exists (select from orders where person = p.id)",
      cockroachdb: partly,
    },
    {
      name: "WITH, also recursive",
      sql: "with recursive n (i) as (select 1 union all select i + 1 from n where i < 5) select sum(i) from n",
      cockroachdb: partly,
    },
    {
      name: "data-modifying statements in WITH",
      sql: "with gone as (delete from orders where total < 6 returning *) select count(*) from gone",
    },
    {
      name: "UNION, INTERSECT, EXCEPT",
      sql: "select id from people union all select id from orders except select 1 intersect select 2",
    },
    {
      name: "GROUP BY with ROLLUP, CUBE and GROUPING SETS",
      sql: "select person, count(*) from orders group by rollup (person)",
    },
    {
      name: "aggregates with FILTER, ORDER BY and DISTINCT",
      sql: "select string_agg(name, ',' order by age desc), count(*) filter (where age > 30), count(distinct age) from people",
    },
    {
      name: "window functions",
      sql: "select name, rank() over (order by age), sum(age) over (rows between 1 preceding and current row) from people",
      cockroachdb: yes,
    },
    { name: "DISTINCT ON", sql: "select distinct on (person) person, total from orders order by person, total desc" },
    {
      name: "LIMIT, OFFSET, FETCH FIRST",
      sql: "select * from people order by id offset 1 fetch first 1 rows only",
      cockroachdb: yes,
    },
    {
      name: "FOR UPDATE with NOWAIT and SKIP LOCKED",
      sql: "select * from people where id = 1 for update skip locked",
      cockroachdb: yes,
    },
    {
      name: "generate_series, unnest, WITH ORDINALITY",
      sql: "select * from generate_series(1, 3) a, unnest(array['x','y']) with ordinality b",
      cockroachdb: partly,
    },
    {
      name: "regular expressions, LIKE, ILIKE, SIMILAR TO",
      sql: "select name ~ '^A', name ilike 'b%', name similar to '(C|D)%' from people",
      cockroachdb: yes,
    },
    { name: "cursors", sql: "declare c cursor for select * from people; fetch 2 from c", cockroachdb: partly },
    {
      name: "SEARCH and CYCLE in WITH",
      sql: "with recursive n (i) as (select 1 union all select i from n) cycle i set again using path select i from n",
    },
    {
      name: "ctid and tableoid",
      sql: "delete from orders where ctid in (select ctid from orders limit 1) returning tableoid",
    },
    { name: "xmin, for optimistic locking", sql: "select xmin from people" },
    { name: "cmin, cmax and xmax", sql: "select cmin from people", ...later },
    { name: "TABLESAMPLE", sql: "select * from people tablesample bernoulli (50)", ...later },
  ],
  "Data modification": [
    {
      name: "multi-row INSERT, and INSERT … SELECT",
      sql: "insert into people select id + 10, name, age from people",
      cockroachdb: yes,
    },
    {
      name: "ON CONFLICT DO UPDATE and DO NOTHING",
      sql: "insert into people values (1, 'Eve') on conflict (id) do update set name = excluded.name where people.age > 0",
    },
    {
      name: "UPDATE … FROM, DELETE … USING",
      sql: "update people p set age = 1 from orders o where o.person = p.id; delete from orders o using people p where o.person = p.id",
    },
    { name: "RETURNING", sql: "update people set age = 5 returning id, age", cockroachdb: yes },
    {
      name: "distinguishing inserted from updated rows",
      sql: "insert into people values (1, 'Eve') on conflict (id) do update set age = 1 returning xmax = 0",
    },
    {
      name: "assigning to an array element, a field or a JSON member",
      sql: "create table a (l int[], p people, j jsonb); update a set l[1] = 1, p.age = 2, j['k'] = '3'",
    },
    { name: "updatable views", sql: "create view v as table orders; delete from v" },
    {
      name: "WHERE CURRENT OF",
      sql: "declare o cursor for table orders for update; fetch o; delete from orders where current of o",
    },
    { name: "TRUNCATE", sql: "truncate orders" },
    {
      name: "MERGE",
      sql: "merge into people p using orders o on o.person = p.id when matched and o.id = 3 then update set age = 1",
    },
  ],
  Tables: [
    {
      name: "primary, unique and check constraints",
      sql: "create table a (id int primary key, x int unique check (x > 0), unique (id, x))",
      cockroachdb: yes,
    },
    {
      name: "foreign keys with CASCADE, SET NULL and SET DEFAULT",
      sql: "create table a (p int references people on delete cascade on update set null)",
      cockroachdb: yes,
    },
    {
      name: "deferrable foreign keys",
      sql: "create table a (p int references people deferrable initially deferred); insert into a values (9); insert into people values (9, 'Nine')",
      cockroachdb: no,
    },
    {
      name: "deferrable unique and primary keys",
      sql: "create table a (id int primary key deferrable initially deferred, n int); insert into a values (1, 1), (1, 2); delete from a where n = 1",
      cockroachdb: no,
    },
    {
      name: "identity and serial columns, sequences",
      sql: "create table a (id int generated always as identity, s serial); create sequence q; select nextval('q')",
      cockroachdb: yes,
    },
    {
      name: "generated columns",
      sql: "create table a (x int, twice int generated always as (x * 2) stored)",
      cockroachdb: yes,
    },
    {
      name: "ALTER TABLE: columns, types, constraints, names",
      sql: "alter table people add column x int default 3, alter column age type bigint, drop column joined; alter table orders rename to sales",
      cockroachdb: yes,
    },
    {
      name: "renaming a column under a view",
      sql: "create view ages as select age from people; alter table people rename age to years; select age from ages",
    },
    {
      name: "unique, partial, descending and expression indexes, INCLUDE",
      sql: "create unique index on people (lower(name) desc) include (age) where age > 0",
      cockroachdb: yes,
    },
    {
      name: "views",
      sql: "create view adults as select * from people where age >= 18; select * from adults",
      cockroachdb: yes,
    },
    {
      name: "schemas and comments",
      sql: "create schema s; create table s.t (id int); comment on table s.t is 'x'",
      cockroachdb: yes,
    },
    { name: "CREATE TABLE … AS", sql: "create table copy as select * from people" },
    { name: "SELECT … INTO", sql: "select id into ids from people union select id from orders" },
    {
      name: "storage parameters and UNLOGGED: stored in the catalog; only those of automatic ANALYZE have an effect",
      sql: "create unlogged table a (id int primary key with (fillfactor = 70)) with (autovacuum_enabled = off)",
    },
    { name: "CREATE TABLE … LIKE", sql: "create table a (like people including all)" },
    { name: "inheritance", sql: "create table a () inherits (people)" },
    {
      name: "GIN indexes",
      sql: "create index on people using gin (to_tsvector('simple', name))",
      cockroachdb: yes,
    },
    { name: "GiST indexes on ranges", sql: "create index on people using gist (int4range(id, id + 1))" },
    {
      name: "EXCLUDE constraints",
      sql: "create table bookings (during int4range, exclude using gist (during with &&))",
    },
    { name: "temporary tables, views and sequences", sql: "create temporary table x (id serial) on commit drop" },
    {
      name: "materialized views",
      sql: "create materialized view m as select 1; refresh materialized view m",
      cockroachdb: yes,
    },
    {
      name: "range, list and hash partitioning",
      sql: "create table parts (id int) partition by range (id); create table low partition of parts for values from (0) to (9)",
    },
  ],
  Transactions: [
    {
      name: "READ COMMITTED, REPEATABLE READ, SERIALIZABLE",
      sql: "set session characteristics as transaction isolation level serializable",
    },
    { name: "savepoints", sql: "savepoint a; delete from orders; rollback to a", cockroachdb: yes },
    {
      name: "transactional DDL",
      sql: "savepoint a; drop table orders; rollback to a; select * from orders",
    },
    { name: "advisory locks", sql: "select pg_try_advisory_xact_lock(7)", cockroachdb: no },
    { name: "LISTEN and NOTIFY", sql: "listen news; notify news, 'x'", cockroachdb: no },
    { name: "publications for logical replication", sql: "create publication news for table people (id, name)" },
    { name: "LOCK TABLE in all eight modes", sql: "lock table people in share mode nowait" },
  ],
  "Server-side programming": [
    {
      name: "functions",
      sql: "create function f() returns int language sql as 'select 1'",
      cockroachdb: partly,
    },
    {
      name: "triggers",
      sql: "create trigger x before update on people for each row execute function suppress_redundant_updates_trigger()",
      cockroachdb: no,
    },
    {
      name: "event triggers",
      sql: "create function e() returns event_trigger language plpgsql as 'begin end'; create event trigger e on sql_drop execute function e()",
    },
    { name: "CREATE OPERATOR", sql: "create operator === (leftarg = int, rightarg = int, function = int4eq)" },
    { name: "DO blocks", sql: "do $$ begin end $$" },
    { name: "extensions", sql: "create extension citext" },
    { name: "pg_stat_activity and pg_locks", sql: "select * from pg_stat_activity left join pg_locks using (pid)" },
  ],
  Permissions: [
    { name: "roles", sql: "create role features_reader; drop role features_reader", cockroachdb: yes },
    { name: "GRANT", sql: "grant select on people to public", cockroachdb: yes },
    { name: "row-level security", sql: "alter table people enable row level security" },
  ],
  Tools: [
    {
      name: "EXPLAIN, with ANALYZE and FORMAT JSON",
      sql: "explain (analyze, format json) select * from people",
      cockroachdb: yes,
    },
    { name: "PREPARE and EXECUTE", sql: "prepare p (int) as select * from people where id = $1; execute p (1)" },
    { name: "ANALYZE", sql: "analyze people" },
    { name: "SET, SHOW and RESET", sql: "set local time zone 'Europe/Berlin'; show timezone; reset timezone" },
    { name: "COPY in binary format", sql: "copy people to stdout (format binary)" },
  ],
};

/** What one statement in a transaction cannot show. `features.test.ts` checks that the file has a test of this title. */
export interface TestedFeature {
  readonly name: string;
  readonly file: string;
  readonly title: string;
}

const clients = "test/e2e/sql/sql-clients.test.ts";
const psql = "test/e2e/sql/sql-psql.test.ts";
const connection = "src/protocols/pg/pg-connection.test.ts";

export const testedFeatures: readonly TestedFeature[] = [
  {
    name: "pg, pg-pool, pg-cursor, pg-query-stream",
    file: clients,
    title: "pg: a pool, named statements, transactions, cursors, streams and errors",
  },
  { name: "postgres.js", file: clients, title: "postgres.js: helpers, nested transactions, notifications" },
  { name: "Kysely", file: clients, title: "Kysely: its schema builder, queries, migrator and introspection" },
  { name: "Drizzle", file: clients, title: "Drizzle: migrations, relational queries and transactions" },
  { name: "Knex", file: clients, title: "Knex: migrations, forth and back" },
  {
    name: "COPY in and out, as text and CSV",
    file: psql,
    title: "psql: COPY in and out, and an error with its position",
  },
  {
    name: "CREATE DATABASE, pg_catalog and information_schema, `\\d`, pg_dump",
    file: psql,
    title: "psql describes a database, and what pg_dump writes of it restores the same one",
  },
  {
    name: "pgbench, while nodes die",
    file: "test/e2e/sql/sql-failover.test.ts",
    title: "lists and pgbench lose nothing while leaders are killed",
  },
  {
    name: "errors, timeouts and cancellation in each of these drivers",
    file: "src/protocols/pg/driver-errors.test.ts",
    title: "reports errors of every phase, timeouts and cancellation",
  },
  {
    name: "PREPARE TRANSACTION, COMMIT PREPARED and ROLLBACK PREPARED",
    file: "test/sim/prepared-transactions.test.ts",
    title: "lists that grow through prepared transactions",
  },
  { name: "pipelining, and recovery at Sync", file: connection, title: "takes back what came since the last Sync" },
  {
    name: "passwords (SCRAM-SHA-256)",
    file: connection,
    title: "needs the right password of an existing user, and a well-formed exchange",
  },
  {
    name: "cancel requests",
    file: connection,
    title: "a cancel request ends the statement that runs, and nothing else",
  },
  {
    name: "`node.sql` on an embedded node",
    file: clients,
    title: "takes parameters, gives typed rows, and rolls back what throws",
  },
  {
    name: "`althing sql`",
    file: "test/e2e/sql/sql-shell.test.ts",
    title: "keeps whole statements in its history, also for the next time",
  },
];
