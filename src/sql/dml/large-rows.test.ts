/** Rows whose values are stored out of line, in chunks of a few bytes, against the same rows stored inline. */
// @slow
import { describe, expect, test, vi } from "vitest";
import { Prng } from "../../base/prng.ts";
import { MemoryPool } from "../budget/memory-pool.ts";
import { CatalogStore } from "../catalog/catalog-store.ts";
import { StorageCleaner } from "../catalog/dropped-storages.ts";
import { tableLines } from "../catalog/table-lines.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import { auditChunks } from "../session/testing/chunk-audit.ts";
import type { ExecutionPath } from "../session/testing/execution-paths.ts";
import {
  eagerLeases,
  eightTablets,
  MemoryServer,
  withBatchesOf,
  withChunksOf,
} from "../session/testing/memory-server.ts";
import { chunkRange, isChunkKey } from "../storage/row-keys.ts";
import { SqlStatement } from "../storage/sql-statement.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import { testEnvironment } from "../values/testing/test-environment.ts";

const isLong = process.env["ALTHING_LONG"] === "1";

async function open(options: Partial<SqlServerOptions> = withChunksOf(8), path?: ExecutionPath) {
  const server = new MemoryServer(eightTablets);
  const node = server.newServer(2, options, path);
  const [a, b] = [await server.connect(node), await server.connect(node)];
  const { gateway } = server.cluster;
  const begin = () => new SqlTransaction(gateway, { level: "read-committed", lockTimeoutMs: 0 });
  const storageOf = async (name: string): Promise<number> => {
    const store = new CatalogStore(gateway);
    const table = (await store.current((await store.databases())[0]?.oid ?? 0)).relation(name, ["public"]);
    return table?.kind === "table" ? table.rows.storage : 0;
  };
  const chunks = (name = "t") => server.until(storageOf(name).then((id) => auditChunks(begin().statement(), id)));
  return { server, a, b, begin, chunks, storageOf: (name: string) => server.until(storageOf(name)) };
}

const SCHEMA = `
  create table t (id int primary key, u text unique, n int, s text not null default '', b bytea, j jsonb, a text[]);
  create table c (id int, t int references t on delete cascade on update cascade, s text check (s <> 'bad'))`;

function randomStatement(random: Prng): string {
  const n = (bound: number): number => random.below(bound);
  const pick = (...choices: readonly string[]): string => choices[n(choices.length)] ?? "";
  const text = (of: string): string => `repeat('${pick("x", "é😀", "a €")}', (${of}) * ${n(4)} % 9)`;
  const row = `i, 'u' || i, i % 4, ${text("i")}, convert_to(${text("i")}, 'utf8'),
    jsonb_build_object('k', array[${text("i")}], 'n', i), array[${text("i")}, null]`;
  const rows = `select ${row} from generate_series(${n(10)}, ${5 + n(10)}) i ${pick("", "order by i desc")}`;
  const where = pick(
    "true",
    `id % 3 = ${n(3)}`,
    `id = ${n(12)}`,
    `id in (1, ${n(12)})`,
    `length(s) > ${n(9)}`,
    "u < 'u4'",
  );
  const set = pick(
    "n = n + 1",
    "id = id + 1",
    `s = ${text("id")}`,
    "s = s || 'é', b = null",
    "u = u || s",
    "s = null",
    "s = s",
  );
  const returning = pick("", "returning id", "returning t", "returning j, (select a)");
  return pick(
    `insert into t ${rows} ${returning}`,
    `insert into t ${rows} on conflict do nothing`,
    `insert into t ${rows} on conflict (id) do update set ${pick("n = 0", "s = t.s || excluded.s", "a = excluded.a")}`,
    `insert into c select id, id, ${pick("s", "u", "'bad'")} from t where ${where}`,
    `update t set ${set} where ${where} ${returning}`,
    `update t set ${set} where ${where}`,
    `update t set s = x.s from (select t, max(s) s from c group by t) x where x.t = t.id`,
    `delete from t where ${where} and id % 2 = ${n(2)} ${returning}`,
    `with gone as (delete from t where ${where} returning *) insert into t select id + 1, u, n, s, b, j, a from gone`,
    `select * from t where ${where} ${pick("", "for update", "for key share")}`,
    `select n, count(s), max(s), sum(length(b)) from t where ${where} group by n`,
    "select c.s, t.j, (select b from t x where x.id = c.id + 1) from c left join t on t.id = c.t",
    pick(
      `create ${pick("", "unique")} index x on t ${pick("(s, id)", "(n)", "(md5(b))", "(n) include (a)")}`,
      "drop index x",
    ),
    pick("alter table t alter n type int using n + length(s)", "alter table c add primary key (id)", "truncate c"),
    pick("alter table t drop a, add a text[] default '{new}'", "alter table t add check (length(s) < 40)", "analyze t"),
    pick("savepoint s", "rollback to s"),
  );
}

const seeds = Array.from({ length: isLong ? 200 : 4 }, (_, i) => i + 1);

test.each(seeds)("large-value/no-orphans: random transactions, seed %i", async (seed) => {
  const random = new Prng(seed);
  const chunkBytes = [4, 30, 60][seed % 3] ?? 1;
  const options = seed % 2 === 0 ? withChunksOf(chunkBytes) : { ...withBatchesOf(2, chunkBytes), plainRows: 1 };
  const [inline, large] = [
    await open({}),
    await open(options, (["general", "short", "threads"] as const)[(seed >> 1) % 3]),
  ];
  // Which of several violations is reported depends on the order of the checks.
  const outcome = async ({ a }: typeof inline, sql: string): Promise<string> =>
    (await a.run(sql))
      .map((text) =>
        text
          .replace(/^2[13]\d{3} .*/s, "violation")
          .split("\n")
          .sort(),
      )
      .join();
  const both = async (sql: string): Promise<string> => {
    const expected = await outcome(inline, sql);
    expect(await outcome(large, sql), sql).toBe(expected);
    return expected;
  };
  await both(`${SCHEMA}; set althing.generated_loops = ${seed % 4 < 2 ? "on" : "off"}`);
  let count = 0;
  for (let round = 0; round < 9; round++) {
    await both(
      `begin isolation level ${["read committed", "repeatable read", "serializable"][round % 3]}; savepoint s`,
    );
    for (let i = 0; i < 6; i++) {
      await both("savepoint a");
      if (/^(violation|\d\w{4} )/.test(await both(randomStatement(random)))) await both("rollback to a");
    }
    await both("commit");
    await both(randomStatement(random));
    await both("table t; table c");
    count += (await large.chunks()).length + (await large.chunks("c")).length;
  }
  expect([count > 0, await inline.chunks()]).toEqual([true, []]);
});

const TABLE = `create table t (id int primary key, n int, s text, b bytea);
  insert into t select i, 0, repeat('é', 20) || i, '\\x000102030405060708' from generate_series(1, 6) i`;

test("large-value/kept: a statement neither reads nor writes the values that it does not use", async () => {
  const { a, chunks } = await open();
  await a.run(TABLE);
  const before = await chunks();
  using get = vi.spyOn(SqlStatement.prototype, "get");
  const statements = [
    "update t set n = n + 1 returning id; update t set id = -id where id < 3; update t set n = 5 where id = 3",
    "select count(*), sum(n) from t; create index on t (n); analyze t",
  ];
  expect((await a.run(statements.join(";"))).slice(1, 4)).toEqual(["UPDATE 2", "UPDATE 1", "6|10"]);
  expect(await chunks()).toEqual(before);
  await a.run("delete from t where id > 0");
  expect(get.mock.calls.flat(2).filter(isChunkKey)).toEqual([]);
  expect((await chunks()).length).toBe(before.length / 3);
  expect(await a.run("select right(s, 2), b from t where id = -2")).toEqual(["é2|\\x000102030405060708"]);
});

test("large-value/kept: the error of a check option omits the values that were not read", async () => {
  const { a } = await open();
  await a.run(`create table t (id int primary key, n int, j jsonb); insert into t values (1, 0, '["a long value"]');
    create view v as select * from t where n < 5 with check option`);
  expect(await a.run("update v set n = 5")).toEqual(['44000 new row violates check option for view "v"']);
});

describe("large-value/immutable: a value that another transaction replaces", () => {
  test.each([
    ["update t set s = s || '!' where id = 4 returning s", "new value!"],
    ["with u as (update t set s = s || '!' returning s) select min(s) from u", "new value!"],
    ["update t set s = s || '!' where s <> ''; select s from t where id = 4", "new value!"],
    ["update t set n = 1; select s from t where id = 4", "new value"],
    [
      "insert into t select id from t where id = 4 on conflict (id) do update set s = t.s || '!' returning s",
      "new value!",
    ],
    ["select s from t where id = 4 for share", "new value"],
    ["delete from t; select count(*) from t", "0"],
  ])("%s", async (sql, expected) => {
    const { server, a, b, chunks } = await open(withBatchesOf(2, 8));
    await a.run(TABLE);
    await b.run("begin; update t set s = 'new value' where id = 4");
    const result = a.start(sql);
    await server.cluster.pass(30);
    await b.run("commit");
    expect((await server.until(result)).at(-1)).toBe(expected);
    await chunks();
  });

  test("target-stream/moved-row: and gives another key", async () => {
    const { server, a, b, chunks } = await open(withBatchesOf(2, 8));
    await a.run(TABLE);
    await b.run("begin; update t set id = 40 where id = 4");
    const result = a.start("update t set s = s || '!'");
    await server.cluster.pass(30);
    await b.run("commit");
    expect(await server.until(result)).toEqual(["UPDATE 6"]);
    expect(await a.run("select string_agg(right(s, 2), '' order by id) from t")).toEqual(["1!2!3!5!6!4!"]);
    await chunks();
  });

  test.each([
    ["select s from t where id = 4", "select 1", "short"],
    ["select s from t where id = 4 for key share", "select 1", "short"],
    ["select s from t where id = 4 for key share", "begin; update t set n = 1 where id = 1", "short"],
    ["select s from t where id = 4", "begin; update t set n = 1 where id = 1", "short"],
    ["select s from t where id = 4", "begin; update t set n = 1 where id = 1", "general"],
  ] as const)("between the reads of the row and of its chunks: %s, after %s (%s)", async (sql, first, path) => {
    const { server, a, b } = await open({ ...withChunksOf(8), ...eagerLeases }, path);
    await a.run(`${TABLE}; ${sql}`);
    await a.lease(); // with several tablets, a locked read needs one
    await a.run(sql);
    await a.run(first);
    const { get } = Object.getOwnPropertyDescriptors(SqlStatement.prototype);
    using spy = vi.spyOn(SqlStatement.prototype, "get");
    let replaced: Promise<readonly string[]> | undefined;
    spy.mockImplementation(function (this: SqlStatement, keys) {
      const read = () => get.value?.call(this, keys) ?? [];
      if (replaced !== undefined || !keys.some(isChunkKey)) return read();
      return (replaced = b.start("update t set s = 'new value' where id = 4")).then(read);
    });
    expect((await a.run(sql))[0]).toMatch(/^(é{20}4|new value)$/);
    expect(await server.until(replaced)).toEqual(["UPDATE 1"]);
  });
});

test("an online rewrite follows the values that change meanwhile", async () => {
  const waiting: (() => void)[] = [];
  let isSlow = false;
  const pause = (): Promise<void> => (isSlow ? new Promise((resolve) => waiting.push(resolve)) : Promise.resolve());
  const { server, a, chunks } = await open({ ...withBatchesOf(1, 8), pause });
  const b = await server.connect(server.newServer(3, withChunksOf(8)));
  await b.run(`${TABLE}; set lock_timeout = 20`);
  isSlow = true;
  const altered = a.start("alter table t alter n type bigint using n + length(s)");
  let length = 0;
  for (let i = 10; i < 50; i++) {
    await server.cluster.pass(5);
    if ((await b.run(`update t set s = repeat('x', ${i}) where id = 1`))[0] === "UPDATE 1") length = i;
    for (const resolve of waiting.splice(0)) resolve();
  }
  isSlow = false;
  for (const resolve of waiting.splice(0)) resolve();
  expect(await server.until(altered)).toEqual(["ALTER TABLE"]);
  // n shows the version from which the copy was made, which is newer than the first snapshot
  expect(await a.run("select length(s), n > 12 from t where id < 3")).toEqual([`${length}|t\n21|t`]);
  await chunks();
});

test.each(["drop table t", "truncate t", "alter table t alter n type text"])("%s frees the chunks", async (sql) => {
  const { server, a, begin, storageOf } = await open();
  await a.run(TABLE);
  const range = chunkRange(await storageOf("t"));
  const exists = async (): Promise<boolean> =>
    (await server.until(begin().statement().scan(range).next())) !== undefined;
  await a.run(sql);
  expect(await exists()).toBe(true);
  await server.cluster.pass(100);
  server.cluster.link.collectGarbage();
  await server.until(new StorageCleaner(server.cluster.gateway, server.cluster.link.clock).cleanAll());
  expect(await exists()).toBe(false);
});

test("a missing chunk is an error, and the row can still be replaced", async () => {
  const { server, a, begin, chunks } = await open();
  await a.run(TABLE);
  const transaction = begin();
  const statement = transaction.statement();
  statement.remove(Buffer.from((await chunks())[1] ?? "", "hex"));
  await server.until(statement.finish());
  await server.until(transaction.commit());
  expect(await a.run("select s from t")).toEqual(["XX001 missing or invalid chunk at byte 8 of a value of 41 bytes"]);
  expect(await a.run("update t set s = '' where id = 1; select count(s) from t")).toEqual(["UPDATE 1", "6"]);
  await chunks();
});

test("large-value/sliced: the values of a row are charged to the statement", async () => {
  const pool = new MemoryPool({ bytesMax: 400_000, statementBytesMax: 200_000 });
  const { server, a } = await open({ pool });
  const writer = await server.connect(server.newServer(3, withChunksOf(10_000)));
  await writer.run("create table t as select repeat('x', 120000) s, repeat('y', 120000) u");
  expect(await a.run("select length(s) from t; select s = u from t")).toEqual(["120000", "53200 out of memory"]);
  expect(pool.heldBytes).toBe(0);
});

test("table-lines/one-snapshot: jobs read the values", async () => {
  const { server, a, begin } = await open();
  await a.run(TABLE);
  const reads = begin().statement();
  const { ranges, lineOf } =
    (await server.until(tableLines({ ...testEnvironment(), scan: (it) => reads.scan(it) }, "t"))) ??
    expect.unreachable();
  await a.run("delete from t");
  const [row] = (await server.until(reads.scan(ranges[0] ?? { from: new Uint8Array(), to: undefined }).next())) ?? [];
  const [key = new Uint8Array(), stored = key] = row ?? [];
  const line = await server.until(lineOf(stored, key));
  expect(JSON.parse(line)).toEqual({ id: 1, n: 0, s: `${"é".repeat(20)}1`, b: "\\x000102030405060708" });
});

test.each([0, 500])("a job's line is bounded, although nesting doubles quotes (%i long zeros)", async (zeros) => {
  const { server, a, begin } = await open();
  const types = Array.from({ length: 19 }, (_, i) => `create type c${i + 1} as (a c${i})`).join(";");
  await a.run(`create type c0 as (a int); ${types}; create type r as range (subtype = c19)`);
  await a.run("create table n (a r[], pad numeric[])");
  const range = `r(${"row(".repeat(20)}1${")".repeat(20)}::c19, null)`;
  await a.run(`insert into n select array_fill(${range}, array[20]), array_fill(0e-16000, array[${zeros}])`);
  const reads = begin().statement();
  const { ranges, lineOf } =
    (await server.until(tableLines({ ...testEnvironment(), scan: (it) => reads.scan(it) }, "n"))) ??
    expect.unreachable();
  const [row] = (await server.until(reads.scan(ranges[0] ?? expect.unreachable()).next())) ?? [];
  const [key, stored] = row ?? expect.unreachable();
  const length = async (): Promise<number> => (await lineOf(stored, key)).length; // the line is too long for a diff
  await expect(server.until(length())).rejects.toThrow("nested too deeply");
});
