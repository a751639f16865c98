/**
 * table-lock/before-read: every form of a write, crossed with every change that the holder of its table's lock can
 * make while it waits. The changes preserve the rows, so the table and its indexes must end with the write applied.
 */
import { describe, expect, test } from "vitest";
import { eagerLeases, eightTablets, MemoryServer } from "./testing/memory-server.ts";

const COLUMNS = "(id int primary key, n int, parent int references p on delete cascade)";
const VIEWS = "create or replace view v as select id, n from t; create or replace view outer_view as table v";
const SETUP = `create schema first; create schema s;
  create table public.p (id int primary key); insert into p values (1), (2);
  create table public.other (id int primary key, n int); insert into other values (1, 0);
  create table s.t ${COLUMNS}; insert into t values (1, 1, 1), (2, 2, 2);
  create view public.v as select id, n from t; create view public.outer_view as table v;
  create function public.add(i int) returns int language plpgsql as 'begin insert into t values (i, i); return i; end';
  create function public.fire() returns trigger language plpgsql as 'begin perform add(new.id); return new; end';
  create table public.firing (id int); create trigger x after insert on firing for each row execute function fire()`;

const inserts = [
  "insert into t values (3, 3)",
  "insert into t values (3, 3) on conflict (id) do update set n = 0",
  "insert into outer_view values (3, 3) returning id",
  "insert into t select 3, 3 from other where id = 1 for update",
  "merge into t using (values (3)) s (i) on id = i when not matched then insert values (i, i)",
  "with w as (insert into other values (3)) insert into t values (3, 3)",
  "with w as (insert into t values (3, 3)) update other set n = 1 where id = 1",
  "with w as (insert into v values (3, 3)) select from other where id = 1 for update",
  "update other set n = add(3) where id = 1",
  "insert into firing values (3)",
  "explain analyze insert into v values (3, 3)",
];
const updates = [
  "update t set n = 3 where id = 1",
  "update v set n = 3 where n = 1",
  "with w as (insert into other values (3)) update t set n = 3 where id = 1",
  "select from t where id = 1 for update; update t set n = 3 where id = 1",
];
const deletes = ["delete from t where id = 1", "delete from p where id = 1"];
const writes: readonly (readonly [sql: string, rows: string])[] = [
  ...inserts.map((sql) => [sql, "1|1\n2|2\n3|3"] as const),
  ...updates.map((sql) => [sql, "1|3\n2|2"] as const),
  ...deletes.map((sql) => [sql, "2|2"] as const),
];

const copyTo = (table: string): string => `create table ${table} ${COLUMNS}; insert into ${table} table s.t`;
const inPublic = `set local search_path = public, first, s; ${VIEWS}`;
const changes = [
  "create temp table saved as table t; truncate t; insert into t table saved",
  "create temp table saved as table t; delete from t; insert into t table saved",
  "create unique index on t (n)",
  "alter table t alter parent type bigint",
  `${copyTo("s.new")}; alter table t rename to old; alter table new rename to t; ${inPublic}`,
  `create schema new; ${copyTo("new.t")}; alter schema s rename to old; alter schema new rename to s; ${inPublic}`,
  `${copyTo("first.t")}; ${inPublic}`,
];

describe.each([
  ["without leases", [], {}],
  ["with leases, on eight tablets", eightTablets, eagerLeases],
])("%s", (_, splits, options) => {
  test.each(writes)("%s", async (write, rows) => {
    for (const [i, change] of changes.entries()) {
      const server = new MemoryServer(splits, options);
      const [holder, writer] = [await server.connect(), await server.connect()];
      for (const session of [holder, writer]) await session.run("set search_path = first, s, public");
      expect((await holder.run(SETUP)).at(-1)).toBe("CREATE TRIGGER");
      await writer.lease();
      await writer.run("table v"); // caches the catalog's header, which allows a guard
      await holder.run("begin; lock table t");
      const written = writer.start(i % 2 === 0 ? write : `begin; ${write}; commit`);
      await server.cluster.pass(100);
      expect((await holder.run(`${change}; commit`)).at(-1), change).toBe("COMMIT");
      let results = await server.until(written);
      // The writer may hold a view or a parent row that the change needs.
      if (results.at(-1)?.startsWith("40P01") === true) results = await writer.run(`rollback; ${write}`);
      expect(results, change).not.toContainEqual(expect.stringMatching(/^\d\w{4} /));
      for (const query of ["select id, n from t order by id", "select id, n from t where n in (1, 2, 3) order by id"])
        expect(await holder.run(query), change).toEqual([rows]);
    }
  });
});
