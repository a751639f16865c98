// @slow
import { describe, expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import { MemoryServer, type TestSession } from "../session/testing/memory-server.ts";

async function setUp(options: { readonly backfillBatchRows: number }) {
  const server = new MemoryServer();
  const a = await server.connect(server.newServer(2, options));
  const b = await server.connect(server.newServer(3));
  return { server, a, b };
}

/** Each row is found by the index, and nothing else. */
async function checkIndex(session: TestSession, where: string): Promise<void> {
  const rows = (await session.run("select id, n from t order by id"))[0]?.split("\n").filter((row) => row !== "") ?? [];
  const plan = (await session.run(`explain select id from t where ${where} = 0`))[0];
  expect(plan).toContain("using i on t");
  const byValue = new Map<string, string[]>();
  for (const row of rows) {
    const [id = "", n = ""] = row.split("|");
    byValue.set(n, [...(byValue.get(n) ?? []), id]);
  }
  for (const n of Array.from({ length: 60 }, (_, i) => String(i))) {
    const found = (await session.run(`select id from t where ${where} = ${n} order by id`))[0] ?? "";
    expect(found, `${where} = ${n}`).toBe((byValue.get(n) ?? []).join("\n"));
  }
}

/**
 * With 52 two rows want one entry, and one of them is changed before the other is read (index/entry-owner of
 * `dml/table-indexes.ts`).
 */
const seeds = process.env["ALTHING_LONG"] === "1" ? Array.from({ length: 200 }, (_, i) => i) : [1, 6, 12, 34, 52];

describe("CREATE INDEX CONCURRENTLY", () => {
  test.each(seeds)(
    "has an entry for each row, whatever others write meanwhile (backfill/complete), seed %i",
    async (seed) => {
      const random = new Prng(seed);
      const isUnique = seed % 2 === 0;
      const { server, a, b } = await setUp({ backfillBatchRows: 1 + random.below(7) });
      await a.run("create table t (id int primary key, n int, x int)");
      await a.run("insert into t select i, i, 0 from generate_series(1, 40) i");
      let isDone = false;
      const text =
        seed % 6 === 0
          ? "alter table t add constraint i unique (n) include (x)"
          : `create ${isUnique ? "unique " : ""}index concurrently i on t (n) include (x)`;
      const making = a.start(text).finally(() => {
        isDone = true;
      });
      const changes: readonly (() => string)[] = [
        () => `update t set n = ${random.below(60)} where id = ${random.below(45)}`,
        () => `update t set x = x + 1 where id = ${random.below(45)}`,
        () => `delete from t where id = ${random.below(45)}`,
        () =>
          `insert into t values (${random.below(60)}, ${random.below(60)}, 1) on conflict (id) do update set n = excluded.n`,
      ];
      const write = async (): Promise<void> => {
        for (let i = 0; i < 500 && !isDone; i++)
          await b.start((changes[random.below(changes.length)] as () => string)());
      };
      const writing = write();
      const [outcome = ""] = await server.until(making);
      await server.until(writing);
      if (outcome === "CREATE INDEX" || outcome === "ALTER TABLE") return await checkIndex(a, "n");
      expect(isUnique && outcome).toMatch(/^23505 could not create unique index "i"/);
      // backfill/failed-index
      expect((await a.run("explain select id from t where n = 0"))[0]).not.toContain("using i");
    },
  );

  test("backfill/failed-index: a row on which the expression fails can be repaired", async () => {
    const { a } = await setUp({ backfillBatchRows: 2 });
    await a.run("create table t (n int); insert into t values (1), (2), (0), (3)");
    expect((await a.run("create index concurrently i on t ((6 / n))")).join()).toMatch(/^22012 /);
    expect(await a.run("update t set n = 6 where n = 0")).toEqual(["UPDATE 1"]);
    expect(await a.run("create index concurrently i on t ((6 / n))")).toEqual(["CREATE INDEX"]);
  });

  test.each(["53000", "57014", "08006", "40001"])("backfill/failed-index: a function raises %s", async (state) => {
    const { a } = await setUp({ backfillBatchRows: 2 });
    await a.run(`create table t (n int); insert into t values (1), (2), (0), (3);
      create function f(n int) returns int immutable language plpgsql
      as $$ begin if n = 0 then raise sqlstate '${state}'; end if; return n; end $$`);
    expect((await a.run("create index concurrently i on t (f(n))")).join()).toMatch(`${state} `);
    expect(await a.run("delete from t where n = 0")).toEqual(["DELETE 1"]);
  });

  test.each(["create index", "create index concurrently"])("%s needs the same privileges at any size", async (sql) => {
    const { a } = await setUp({ backfillBatchRows: 2 });
    await a.run(`create function f(n int) returns int immutable language plpgsql as 'begin return n; end';
      revoke execute on function f from public; create role r; grant create on schema public to r; set role r;
      create table small (n int); insert into small values (1);
      create table large (n int); insert into large select generate_series(1, 5)`);
    for (const expected of ["42501 permission denied for function f", "CREATE INDEX"]) {
      for (const table of ["small", "large"]) expect(await a.run(`${sql} on ${table} (f(n))`)).toEqual([expected]);
      await a.run("reset role; grant execute on function f to r; set role r");
    }
  });

  test("REINDEX finds the functions that writers find, whatever the search path", async () => {
    const { a } = await setUp({ backfillBatchRows: 2 });
    await a.run(`create schema app; set search_path = app; create table t (n int);
      create function g(n int) returns int immutable language sql as 'select n + 1';
      create function f(n int) returns int immutable language sql as 'select g(n)';
      create index i on t (f(n)); reset search_path; insert into app.t select generate_series(1, 5)`);
    expect(await a.run("reindex index app.i")).toEqual(["REINDEX"]);
  });

  test("leaves an invalid index after a timeout, which REINDEX completes", async () => {
    const { a } = await setUp({ backfillBatchRows: 2 });
    await a.run(`create table t (n int); insert into t values (1), (2), (0), (3); set statement_timeout = '5s';
      create function f(n int) returns int immutable language plpgsql
      as 'begin perform pg_sleep(60) where n = 0; return 6 / n; end'`);
    expect((await a.run("create index concurrently i on t (f(n))")).join()).toMatch(/^57014 /);
    await a.run("truncate t; insert into t values (1), (2), (3); set default_transaction_isolation = serializable");
    expect((await a.run("reindex index concurrently i")).join()).toMatch(/^0A000 /);
    expect(await a.run("select indisvalid from pg_index")).toEqual(["f"]);
    expect(await a.run("reindex index i")).toEqual(["REINDEX"]);
    expect(await a.run("select indisvalid from pg_index; select n from t where f(n) = 2")).toEqual(["t", "3"]);
  });

  test("the entries of an index do not depend on extra_float_digits", async () => {
    const { a } = await setUp({ backfillBatchRows: 2 });
    await a.run("create table t (id int primary key, x float8); insert into t values (1, 0.1::float8 + 0.2), (2, 0.3)");
    await a.run("set extra_float_digits = 0");
    expect(await a.run("create unique index concurrently on t ((x::text))")).toEqual(["CREATE INDEX"]);
    await a.run("delete from t where id = 1; reset extra_float_digits");
    expect(await a.run("insert into t values (3, 0.3)")).toEqual([expect.stringMatching(/^23505 /)]);
  });

  test("is rejected in a transaction block, and names the duplicate key", async () => {
    const { a } = await setUp({ backfillBatchRows: 2 });
    await a.run("create table t (id int primary key, n int); insert into t values (1, 5), (2, 6), (3, 5)");
    await a.run("begin");
    expect(await a.run("create index concurrently on t (n)")).toEqual([expect.stringMatching(/^25001 /)]);
    await a.run("rollback");
    expect(await a.run("create unique index concurrently i on t (n)")).toEqual([
      '23505 could not create unique index "i"',
    ]);
    await a.run("delete from t where id = 3");
    expect(await a.run("create unique index concurrently i on t (n)")).toEqual(["CREATE INDEX"]); // the name is free
    expect(await a.run("insert into t values (4, 5)")).toEqual([expect.stringMatching(/^23505 /)]);
  });
});
