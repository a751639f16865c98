/** index/old-entry-exists: an "immutable" function gives another result than when the row was written. */
import { describe, expect, test } from "vitest";
import { MemoryServer, withBatchesOf } from "../session/testing/memory-server.ts";

const SCHEMA = `
  create function day_of(timestamptz) returns date immutable language sql as 'select $1::date';
  create function twice(int) returns int immutable language sql as 'select 2 * $1';
  create table v (id int primary key, at timestamptz, n int);
  insert into v values (1, '2024-01-01 23:00+00', 1), (2, '2024-01-02 12:00+00', 2), (3, '2024-02-29 23:00+00', 3)`;
const TOKYO = "set timezone = 'Asia/Tokyo'";
const MISMATCH = /^55000 index "i" does not match a row of table "v"/;

describe.each([
  ["small statements", {}],
  ["large statements", withBatchesOf(1)],
])("%s", (_, options) => {
  async function setUp(sql: string) {
    const server = new MemoryServer();
    const session = await server.connect(server.newServer(2, options));
    expect(await session.rows(`${SCHEMA}; ${sql}`)).toEqual([]);
    return { server, session };
  }

  test.each([
    "create unique index i on v (day_of(at))",
    "create index i on v (day_of(at))",
    "create index i on v using gin ((array[day_of(at)]))",
    "alter table v add constraint i exclude (day_of(at) with =)",
    "create index i on v (age(at, '2023-12-31 20:00+00'))",
    "create index i on v (n) where day_of(at) = '2024-01-02'",
    "create unique index i on v (n) where day_of(at) <> '2024-01-02'",
    "create index i on v ((n + 1)) where day_of(at) <> '2024-01-02'",
  ])("a change in another time zone fails: %s", async (index) => {
    const { session } = await setUp(index);
    const where = index.includes("age(") ? "id = 3" : "id = 1";
    await session.run(TOKYO);
    for (const change of [
      `delete from v where ${where}`,
      "delete from v",
      `update v set at = at + '9 days' where ${where}`,
      "update v set id = id + 10",
      `merge into v using (select 1) s on ${where} when matched then delete`,
      "insert into v values (1), (3) on conflict (id) do update set at = null",
    ])
      expect(await session.rows(change), change).toMatch(MISMATCH);
    expect(await session.run("set timezone = 'UTC'; delete from v")).toEqual(["SET", "DELETE 3"]);
  });

  test("hstore(record) depends on the time zone", async () => {
    const { session } = await setUp("create extension hstore; create index i on v ((hstore(row(at)) -> 'f1'))");
    await session.run(TOKYO);
    expect(await session.rows("delete from v")).toMatch(MISMATCH);
  });

  test("an update of other columns leaves the index alone, unless it includes them", async () => {
    const { session } = await setUp("create unique index on v (day_of(at))");
    expect(await session.run(`${TOKYO}; update v set n = 0`)).toEqual(["SET", "UPDATE 3"]);
    await session.run("set timezone = 'UTC'; create unique index i on v (day_of(at)) include (n)");
    await session.run(TOKYO);
    expect(await session.rows("update v set n = 1 where id = 1")).toMatch(MISMATCH);
  });

  test("REINDEX repairs the index of a replaced function, which is inlined", async () => {
    const { session } = await setUp("create unique index i on v (twice(n))");
    await session.run("create or replace function twice(int) returns int immutable language sql as 'select 4 * $1'");
    expect(await session.rows("delete from v where id = 1")).toMatch(MISMATCH);
    await session.run("reindex index i");
    expect(await session.run("delete from v where id = 1")).toEqual(["DELETE 1"]);
  });

  test.each(["1 / (n - 1)", "repeat('x', (n = 1)::int * 100000)", "(repeat('&', (n = 1)::int) || 'a')::tsquery::text"])(
    "an excluded row has no valid key: %s",
    async (key) => {
      const { session } = await setUp(`create index i on v ((${key})) where twice(n) > 2`);
      expect(await session.run("update v set id = id + 1; delete from v")).toEqual(["UPDATE 3", "DELETE 3"]);
    },
  );

  test.each(["read committed", "repeatable read", "serializable"])(
    "the entries that a transaction has written are found: %s",
    async (level) => {
      const { session } = await setUp("create unique index i on v (twice(n)) where twice(id) > 2");
      const results = await session.run(`begin isolation level ${level}; create index on v (day_of(at));
        create function bump(k int) returns int language sql as 'update v set n = n + 100 where id = k - 1; select k';
        insert into v values (4, now(), 4); update v set n = n + 1; update v set id = id + 1, n = 9 - n;
        update v set n = 20 + bump(id); insert into v values (5) on conflict (id) do update set n = 0;
        create temporary table w (n int); create index on w (twice(n)); insert into w values (1); delete from w;
        delete from v; commit`);
      expect(results.slice(-3)).toEqual(["DELETE 1", "DELETE 4", "COMMIT"]);
    },
  );

  test("the entry of a row that has changed since the snapshot is found", async () => {
    const { server, session } = await setUp("create unique index i on v (twice(n))");
    const other = await server.connect();
    await other.run("begin; update v set n = n + 10 where id = 2");
    const waiting = session.run("update v set n = n + 100");
    await other.run("select pg_sleep(0.1); commit");
    expect(await waiting).toEqual(["UPDATE 3"]);
    expect(await session.run("select id from v where twice(n) = 224")).toEqual(["2"]);
  });

  test("an index that is not built yet may lack entries", async () => {
    const { session } = await setUp(`create function slow(int) returns int immutable language plpgsql
      as 'begin if $1 = 1 then perform pg_sleep(1); end if; return $1; end'`);
    await session.run("set statement_timeout = 500");
    expect(await session.rows("create index concurrently i on v (slow(n))")).toMatch(/^57014 /);
    await session.run("reset statement_timeout");
    expect(await session.run("select indisvalid from pg_index where indexrelid = 'i'::regclass")).toEqual(["f"]);
    expect(await session.run("delete from v")).toEqual(["DELETE 3"]);
  });
});
