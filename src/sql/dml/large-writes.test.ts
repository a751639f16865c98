/**
 * Statements that sort, stream and ingest their writes, against the same statements with their writes in memory: the
 * same results, and the same stored bytes. `batch-boundaries.test.ts` has violations and conflicts at each position.
 */
// @slow
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { MemoryDisk } from "../../host/memory-disk.ts";
import { defaultTxnLimits } from "../../txn/txn-limits.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import { eightTablets, MemoryServer, type TestSession, withBatchesOf } from "../session/testing/memory-server.ts";
import { SqlError } from "../sql-error.ts";
import { defaultBatchSizes } from "../storage/batch-sizes.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import { WriteKind, WriteStream } from "../storage/write-stream.ts";

const isLong = process.env["ALTHING_LONG"] === "1";

async function open(options: Partial<SqlServerOptions> = {}) {
  const server = new MemoryServer(eightTablets);
  const transactions = server.cluster.newGateway({
    transaction: { bufferRowsMax: options.batchSizes?.largeKeys ?? 1e4 },
  });
  const session = await server.connect(server.newServer(2, { transactions, ...options }));
  const read = async (): Promise<readonly string[]> => {
    const reads = new SqlTransaction(server.cluster.gateway, { level: "read-committed", lockTimeoutMs: 0 }).statement();
    const entries: string[] = [];
    for await (const page of reads.scan({ from: storagePrefix(1), to: storagePrefix(2 ** 31) }))
      entries.push(...page.map(([key, value]) => `${(key).toHex()} ${(value).toHex()}`));
    return entries;
  };
  return { server, session, stored: () => server.until(read()) };
}

/** The tag, or the error with its detail and context. */
async function copy(server: MemoryServer, { session }: TestSession, sql: string, messages: readonly Uint8Array[]) {
  const send = async (): Promise<string> => {
    let tag = "";
    try {
      for await (const result of session.query(sql)) {
        if (result.type !== "copy-in") continue;
        for (const bytes of messages) await result.write(bytes);
        tag = await result.finish();
      }
      return tag;
    } catch (error) {
      if (!(error instanceof SqlError)) throw error;
      return [error.sqlState, error.message, error.fields.detail, error.fields.where].join("|");
    }
  };
  return await server.until(send());
}

const SCHEMA = `
  create table p (id int primary key, u int unique, k int, d int unique deferrable initially deferred, s text);
  create index by_k on p (k desc, s);
  create table c (id int primary key, p int references p on delete cascade on update cascade);
  create table g (id int primary key, c int references c on delete set null, up int references g deferrable)`;

function randomStatement(random: Prng): string {
  const n = (bound: number): number => random.below(bound);
  const pick = (...choices: readonly string[]): string => choices[n(choices.length)] ?? "";
  const ids = `from generate_series(${n(30)}, ${20 + n(20)}, ${1 + n(3)}) i ${pick("", "order by i desc", "order by i % 4, i")}`;
  const where = pick("true", `id % 3 = ${n(3)}`, `k > ${n(4)}`, `u < ${n(40)}`, `id in (select p from c)`);
  const set = pick("k = k + 1", "id = id + 1", "id = 40 - id", "u = u - 1, d = d + 1", "u = k", "d = k", "u = null");
  const row = `select i, ${pick("i", "i + 1", "null")}, i % 5, ${pick("i", "null")}, 'é' || i`;
  const returning = pick("", "returning *");
  return pick(
    `insert into p ${row} ${ids} ${returning}`,
    `insert into p ${row} ${ids} on conflict do nothing ${returning}`,
    `insert into p ${row} ${ids} on conflict do nothing`,
    `insert into p (id) select i % ${10 + n(40)} ${ids} on conflict (id) do update set k = p.k + 1 where p.k > 0`,
    `insert into p (id, k) select id + 50, (select count(*) from p x where x.id > p.id) from p where ${where}`,
    `insert into c select id + ${n(3)}, id from p where ${where} on conflict do nothing`,
    `insert into g select id, id, ${pick("null", "id", "id + 1")} from c where id not in (select id from g)`,
    `update p set ${set} where ${where} ${returning}`,
    `update p set ${set} where ${where}`,
    `update p set k = x.i from (select i ${ids}) x where id = x.i ${returning}`,
    `delete from p where ${where} and id % 2 = ${n(2)} ${returning}`,
    `with gone as (delete from p where ${where} returning *) insert into p select id + 1, u, k, d, s from gone`,
    `with a as (update p set k = 1 where id % 2 = 0) update p set u = null where ${where} ${returning}`,
    pick(`create ${pick("", "unique")} index x on p (${pick("u, s", "k", "(id + k)")})`, "drop index x"),
    pick(
      "alter table p alter k type int using k + 1",
      "alter table g drop constraint g_pkey cascade, add primary key (id)",
    ),
    pick("savepoint s", "rollback to s"),
  );
}

// 8: a repeated row is first noticed in a non-unique index. 154: DDL follows spilled checks of a deferred key.
const seeds = isLong ? Array.from({ length: 200 }, (_, i) => i + 1) : [1, 2, 3, 4, 5, 6, 8, 154];

test.each(seeds)("write-stream/order-independent: random transactions, seed %i", async (seed) => {
  const random = new Prng(seed);
  const [small, large] = [await open(), await open(withBatchesOf([1, 3, 40][seed % 3] ?? 1))];
  // Which of several violations is reported depends on the order of the checks.
  const outcome = async ({ session }: typeof small, sql: string): Promise<string> =>
    (await session.run(sql))
      .map((text) =>
        text
          .replace(/^2[13]\d{3} .*/s, "violation")
          .split("\n")
          .sort(),
      )
      .join();
  const both = async (sql: string): Promise<string> => {
    const expected = await outcome(small, sql);
    expect(await outcome(large, sql), sql).toBe(expected);
    return expected;
  };
  await both(SCHEMA);
  for (let round = 0; round < 8; round++) {
    await both(
      `begin isolation level ${["read committed", "repeatable read", "serializable"][round % 3]}; savepoint s`,
    );
    for (let i = 0; i < 6; i++) {
      await both("savepoint a");
      if (/^(violation|\d\w{4} )/.test(await both(randomStatement(random)))) await both("rollback to a");
    }
    await both("commit");
    expect(await large.stored()).toEqual(await small.stored());
  }
});

test.each(["index", "unique index"])(
  "write-stream/unique: a repeated row that is found in an %s names the primary key",
  async (kind) => {
    const { session } = await open(withBatchesOf(1));
    await session.run(`create table t (id int primary key, a int, b int); create ${kind} on t (a, b)`);
    await session.run("insert into t values (50, 50)");
    const [error] = await session.run("insert into t select 100 - i, i from generate_series(1, 99) i");
    expect(error).toMatch(/^23505 duplicate key value violates unique constraint "t_pkey"/);
  },
);

test.each(["", "create trigger x before insert on t for each row execute function f()"])(
  "a rewrite and an index build write all rows of many pages: %s",
  async (trigger) => {
    const sizes = { ...defaultBatchSizes, largeKeys: 4, pageRows: 8, firstPageRows: 8, segmentBytes: 200 };
    const { session, stored } = await open({ batchSizes: sizes });
    await session.run(`create table t (id int, n int); insert into t select i, i % 7 from generate_series(1, 100) i;
      create function f() returns trigger language plpgsql as 'begin perform from t; return new; end'; ${trigger}`);
    expect(await session.run("alter table t add primary key (id); create index on t (n)")).toEqual([
      "ALTER TABLE",
      "CREATE INDEX",
    ]);
    expect(await session.run("select count(*), sum(id) from t")).toEqual(["100|5050"]);
    expect((await stored()).length).toBeGreaterThanOrEqual(200);
    expect(await session.run("set enable_seqscan = off; select count(*) from t where n >= 0")).toContain("100");
  },
);

describe.each([1, 3_000])("write-stream/unchanged: an INSERT of %i rows", (count) => {
  test.each([
    ["read committed", "delete from t", /^INSERT/],
    ["repeatable read", "delete from t", /^40001/],
    ["serializable", "delete from t", /^40001/],
    ["repeatable read", "update t set id = 0", /^40001/],
    ["repeatable read", "insert into t values (0)", /^23505/],
  ])("at %s, after a concurrent %s", async (level, concurrent, outcome) => {
    const { server, session: a } = await open();
    const b = await server.connect();
    await b.run("create table t (id int primary key, v text); create index on t (v); insert into t values (1, 'old')");
    await a.run(`begin isolation level ${level}; select 1 from t where id = 99`);
    await b.run(concurrent);
    expect((await a.run(`insert into t select i, 'new' from generate_series(1, ${count}) i`))[0]).toMatch(outcome);
  });

  test("takes the keys that its own transaction has deleted", async () => {
    const { session } = await open();
    const insert = `insert into t select generate_series(1, ${count})`;
    await session.run(`create table t (id int primary key); ${insert}`);
    const results = await session.run(`begin isolation level repeatable read; delete from t; ${insert}; commit`);
    expect(results).toEqual(["BEGIN", `DELETE ${count}`, `INSERT 0 ${count}`, "COMMIT"]);
  });
});

describe("copy-lines/same-rows", () => {
  const TABLE = `create table t (id int8 primary key, s varchar(5) not null, n numeric(6, 2), j jsonb, c char(300), x int,
      check (n <> 13), check (1 / (id - 14) < 2 and s <> 'né'));
    create unique index on t (n desc, c); create index on t (j, s); create table h (id int references t, s text)`;
  const [TEXT, CSV] = ["copy t (id, s, n, j, c) from stdin", "copy t (s, id, n, j, c) from stdin (format csv, header)"];
  const first = new Map([
    [TEXT, "-1\ta\t-1\t1\t\\N\n-2\tb\t\\N\t\\N\t\n"],
    [CSV, "s,id,n,j,c\na,-1,-1,1,\nb,-2,,,x\n"],
  ]);
  const split = (bytes: Uint8Array, size: number): readonly Uint8Array[] =>
    Array.from({ length: Math.ceil(bytes.length / size) }, (_, i) => bytes.subarray(i * size, (i + 1) * size));
  const lines: readonly (readonly [sql: string, data: string | Uint8Array])[] = [
    ...[
      '1\té\\t\t1.005\t{"a": [1]}\tß\n 2 \t\\\\N\t\\N\t\\N\t\\N\n5000000000\ta\\\nb\t\\N\t\\N\t\\N\n3\t\t2\t2\t',
      "1\ta\t1\t1\t\n\\.\n2\ta\t2\t2\t\n",
      "1\ta\\.\t1\t1\t\n",
      "1\t\\N\t1\t1\t\n",
      "1\ttoo long\t1\t1\t\n",
      "1\ta\t1\t{\t\n",
      "1\ta\t13\t1\t\n",
      "14\ta\t1\t1\t\n",
      "1\tné\t1\t1\t\n",
      "1\ta\t1\t1\n",
      "1\ta\t1\t1\t\t\n",
      "1\ta\0\t1\t1\t\n",
      "1\ta\rb\t1\t1\t\n",
      "1\ta\t1\t1\t\r\n",
      "7\ta\t1\t1\t\n3\ta\t2\t1\t\n7\tb\t3\t1\t\n",
      "1\ta\t1\t1\ty\n2\ta\t1\t1\ty\n",
      "1\ta\t1\t1\t\n1\ta\t2\t1\t\n",
      "1\ta\t1\t1\t\n-1\ta\t2\t1\t\n",
    ].map((data) => [TEXT, data] as const),
    [TEXT, Uint8Array.of(0x31, 9, 0xc3, 9, 0x31, 9, 0x31, 9, 10)],
    ...['"a,b",1,"1",1,""\n"a""",2,,,"\n"\na"b"c,3,,,\\\n"é",4,,,"x"y\n', '"a,1,1,1,\n', ",1,1,1,\n"].map(
      (data) => [CSV, data] as const,
    ),
  ];

  test.each([5, 1e6])("in messages of %i bytes", async (size) => {
    const [small, large] = [await open(), await open(withBatchesOf(1))];
    const results: string[][] = [];
    for (const { server, session, stored } of [small, large]) {
      await session.run(TABLE);
      const found: string[] = [];
      for (const [sql, data] of lines) {
        // The statement has to be large before it converts lines directly
        const messages = [utf8(first.get(sql) ?? ""), ...split(typeof data === "string" ? utf8(data) : data, size)];
        found.push(await copy(server, session, sql, messages), ...(await stored()));
        await session.run("delete from t");
      }
      await session.run("insert into t values (1, 'a'), (2, 'b')");
      // Lines that span two messages take the general path, and keep their position
      const mixed = "1\ta\n2\tb\n1\tc\n2\tlong\n1\tdd\n2\te\n1\tf\n";
      for (const data of ["1\ta\n2\tb\n\\N\tc\n1\td\n", "1\ta\n2\tb\n1\tc\n3\td\n", mixed])
        found.push(
          await copy(server, session, "copy h from stdin", split(utf8(data), 8)),
          ...(await session.run("table h")),
        );
      results.push(found);
    }
    expect(results[1]).toEqual(results[0]);
  });

  test("each row takes one value of each default, also if its line is declined", async () => {
    const data = Array.from({ length: 150 }, (_, i) => (i % 7 === 3 ? `"a""${i}"\n` : i % 5 === 0 ? "\n" : `${i}\n`));
    const results: unknown[] = [];
    for (const { server, session, stored } of [await open(), await open(withBatchesOf(1))]) {
      await session.run(`create table d (id serial primary key, s text, k int8 generated always as identity (increment 3),
        note text not null default 'é', nothing int default null, n int default 100 / (currval('d_id_seq') - 170))`);
      for (let i = 0; i < 2; i++)
        results.push(await copy(server, session, "copy d (s) from stdin (format csv)", [utf8(data.join(""))]));
      results.push(await session.run("select count(*), max(id), max(k) from d"), await stored());
    }
    expect(results.slice(0, 3)).toEqual(["COPY 150", "22012|division by zero||COPY d, line 20", ["150|150|448"]]);
    expect(results.slice(4)).toEqual(results.slice(0, 4));
  });

  test("a default that fails is not evaluated again", async () => {
    const { server, session } = await open();
    await session.run("create sequence s; create table d (s text, n int default 100 / (nextval('s') - 140))");
    const result = await copy(server, session, "copy d (s) from stdin", [utf8("a\n".repeat(150))]);
    expect(result).toBe("22012|division by zero||COPY d, line 140");
  });

  test.each([
    [TEXT, "2\t\\N\t2\t2\t\n", /^23502\|.* line 4$/],
    [TEXT, "2\ta\\.\t2\t2\t\n", /^22P04\|end-of-copy.* line 4$/],
    [TEXT, "2\ta\0\t2\t2\t\n", /^22021\|.* line 4$/],
    [TEXT, "2\ta\rb\t2\t2\t\n", /^22P04\|literal carriage return.* line 4$/],
    [CSV, "a\rb,2,2,2,\n", /^22P04\|unquoted carriage return.* line 5$/],
    [CSV, '"a,2,2,2,\n', /^22P04\|unterminated.* line 5$/],
  ])("an error names its line: %s, %j", async (sql, line, expected) => {
    const rowOf = (id: number): string => (sql === TEXT ? `${id}\té\t${id}\t1\t\n` : `é,${id},${id},1,\n`);
    for (const { server, session } of [await open(), await open(withBatchesOf(1))]) {
      await session.run(TABLE);
      const messages = [first.get(sql) ?? "", rowOf(1) + line + rowOf(3) + rowOf(4)].map((text) => utf8(text));
      expect(await copy(server, session, sql, messages)).toMatch(expected);
    }
  });

  test("a row above a lowered limit of the keyspace stores its values out of line", async () => {
    const server = new MemoryServer();
    const limits = { ...defaultTxnLimits, valueBytesMax: 4_000 };
    const transactions = server.cluster.newGateway({ transaction: { limits, bufferRowsMax: 1 } });
    const session = await server.connect(server.newServer(2, { transactions, ...withBatchesOf(1) }));
    await session.run("create table t (id int primary key, s text)");
    const messages = ["1\ta\n2\tb\n", `3\t${"x".repeat(5_000)}\n4\td\n`].map((text) => utf8(text));
    expect(await copy(server, session, "copy t from stdin", messages)).toBe("COPY 4");
    expect(await session.run("select sum(length(s)) from t")).toEqual(["5003"]);
  });

  test("lines that end with a carriage return alone are not skipped as the header", async () => {
    const { server, session } = await open();
    await session.run(TABLE);
    expect(await copy(server, session, CSV, [utf8("s,id,n,j,c\ra,1,1,1,\r")])).toMatch(/^22P04\|.* line 1$/);
  });
});

test("orphan-rows/complete: a join validates a foreign key as lookups do", async () => {
  const [small, large] = [await open(), await open(withBatchesOf(1))];
  const cases = [
    ["int8", "int4", "(1, 1), (2, 2)", "(1, 1), (2, 2), (null, 9)", "(5000000000, 1)"],
    ["int2", "numeric", "(1.0, 1), (2.5, 2)", "(1, 1), (1, 1), (null, null)", "(2, 2)"],
    ["text", "char(3)", "('é', 1), ('ab', 2)", "('é  ', 1), ('ab', 2)", "('a', 2)"],
    ["char(3)", "text", "('é', 1), ('ab ', 2)", "('é ', 1), ('é', 1)", "('ab ', 2)"],
    ["int4", "float4", "(16777216, 1)", "(16777217, 1), (16777216, 1)", "(1, 1)"],
    ["date", "timestamptz", "('2020-01-01', 1)", "('2020-01-01', 1), (null, null)", "('2020-01-02', 1)"],
    ["int[]", "int[]", "('{1,null}', 1)", "('{1,null}', 1), (null, null)", "('{1}', 1)"],
  ];
  for (const [i, [childType, parentType, parents, children, orphan]] of cases.entries()) {
    const add = `alter table "C ${i}" add foreign key (c, "é") references "P ${i}" (p, b)`;
    const steps = [
      `create table "P ${i}" (p ${parentType}, b int, ${i % 2 === 0 ? "primary key" : "unique"} (b, p));
        create table "C ${i}" (c ${childType}, "é" int);
        insert into "P ${i}" values ${parents}; insert into "C ${i}" values ${children}`,
      `${add} match full`,
      `begin; insert into "C ${i}" values (null, null); ${add} on delete cascade; rollback`,
      `alter table "C ${i}" drop constraint if exists "C ${i}_c_é_fkey"; insert into "C ${i}" values ${orphan}`,
      add,
      `${add} not valid; alter table "C ${i}" validate constraint "C ${i}_c_é_fkey"`,
    ];
    const outcomes: (string | undefined)[] = [];
    for (const sql of steps) {
      const expected = await small.session.run(sql);
      expect(await large.session.run(sql), sql).toEqual(expected);
      outcomes.push(expected.at(-1)?.slice(0, 5));
    }
    expect(outcomes, add).toEqual(["INSER", i === 0 ? "23503" : "ALTER", "ROLLB", "INSER", "23503", "23503"]);
  }
});

test.each([1, 3])("changed-rows/once: a statement changes a table twice, in batches of %i", async (size) => {
  const [small, large] = [await open(), await open(withBatchesOf(size))];
  const upsert = (where: string): string =>
    `insert into t select i, -i from generate_series(1, 25) i where ${where} on conflict (id) do update set n = 7`;
  const statements = [
    ["with a as (update t set n = n where id % 2 = 0) update t set n = 1", "UPDATE 10"],
    ["with a as (update t set id = id + 2 where id % 2 = 0) delete from t where u > 4", "DELETE 8"],
    ["with a as (delete from t where u > 15), b as (update t set u = u + 5 returning 1) select count(*) from b", "15"],
    [`with a as (delete from t where id % 3 = 0) ${upsert("true")}`, "INSERT 0 25"],
    [`with a as (${upsert("i % 4 = 0")}) delete from t`, "DELETE 15"],
    [`with a as (update t set n = n where id < 10) ${upsert("i > 8")}`, "21000"],
    ...[
      "insert into t select generate_series(21, 40)",
      "insert into t select generate_series(1, 40) on conflict do nothing",
      "update t set id = id + 20",
    ].flatMap((first): (readonly [string, string])[] => [
      [`with a as (${first} returning id) insert into t (id) table a on conflict (id) do update set n = 7`, "21000"],
      [
        `with a as (${first} returning id) insert into t select id + 20 from a on conflict (id) do update set n = 7`,
        "INSERT 0 20",
      ],
    ]),
  ] as const;
  for (const { session } of [small, large])
    await session.run("create table t (id int primary key, u int unique, n int)");
  for (const [sql, expected] of statements) {
    for (const { session } of [small, large]) {
      await session.run("delete from t; insert into t select i, i, 0 from generate_series(1, 20) i");
      expect((await session.run(sql))[0]?.replace(/^21000 .*/s, "21000"), sql).toBe(expected);
    }
    expect(await large.stored(), sql).toEqual(await small.stored());
  }
});

test.each([2, 5])("cascade-order/vacated-first: children follow their parents, in batches of %i", async (size) => {
  const { session } = await open(withBatchesOf(size));
  await session.run(`create table p (id int primary key, name int);
    create table c (name int primary key, p int references p on delete cascade on update cascade);
    insert into p select i, i from generate_series(1, 16) i; insert into c select name, id from p`);
  for (const [sql, children] of [
    ["update p set id = id + 1", 16],
    ["update p set id = id - 3", 16],
    ["update p set id = case when id > 8 then id + 2 else id - 2 end", 16],
    ["update p set id = case when id = 9 then 99 when id < 9 then 17 - id else 18 - id end", 16],
    ["with gone as (delete from p where id % 2 = 0) update p set id = id + 1", 8],
  ] as const) {
    await session.run("begin");
    expect(await session.run(sql)).toEqual([`UPDATE ${children}`]);
    const counts = "select count(*), count(id) from c left join p on (p.id, p.name) = (c.p, c.name)";
    expect(await session.run(`${counts}; rollback`), sql).toEqual([`${children}|${children}`, "ROLLBACK"]);
  }
  expect((await session.run("update p set id = 17 - id"))[0]).toMatch(/^23505/);
});

describe("target-stream/recheck", () => {
  async function setUp() {
    const { server, session: a } = await open(withBatchesOf(2));
    const b = await server.connect();
    await b.run(`create table t (id int primary key, n int, k int unique); create sequence calls;
      insert into t select i, 0, i from generate_series(1, 12) i; create table o as select id, 100 as m from t`);
    return { server, a, b };
  }

  test.each([
    ["update t set n = 1", "update t set n = 5 where id = 11", "UPDATE 1", "12|1"],
    ["update t set n = 1", "update t set n = 5, id = 0 where id = 11", "UPDATE 1", "12|1"],
    ["delete from t", "update t set n = 5 where id in (8, 12)", "DELETE 2", "10|1"],
  ])("target-stream/skipped-row: %s, concurrently with %s", async (sql, concurrent, tag, left) => {
    const { server, a, b } = await setUp();
    await b.run(`update t set n = 1; create function skip() returns trigger language plpgsql as
      $$ begin if tg_op = 'DELETE' and old.n = 1 or new.n = old.n then return null; end if;
        if tg_op = 'DELETE' then return old; end if; return new; end $$;
      create trigger skip before update or delete on t for each row execute function skip()`);
    await b.run(`begin; ${concurrent}`);
    const result = a.start(sql);
    await server.cluster.pass(30);
    await b.run("commit");
    expect(await server.until(result)).toEqual([tag]);
    expect(await b.run("select count(*), max(n) from t")).toEqual([left]);
  });

  test.each([
    ["update t set n = n + 1 where e is not null", /^UPDATE 12$/],
    ["insert into t values (7) on conflict (id) do update set n = 1 returning e", /^new$/],
    ["with u as (insert into t values (7) on conflict (id) do update set n = 1 returning e) table u", /^new$/],
  ])("the newest row has an enum label that was added during the wait: %s", async (sql, outcome) => {
    const { server, a, b } = await setUp();
    const c = await server.connect();
    await b.run("create type e as enum ('old'); alter table t add e e default 'old'");
    await b.run("begin; update t set k = 50 where id = 7");
    await a.run("begin");
    const result = a.start(sql);
    await server.cluster.pass(30);
    expect(await c.run("alter type e add value 'new'")).toEqual(["ALTER TYPE"]);
    expect(await b.run("update t set e = 'new' where id = 7; commit")).toEqual(["UPDATE 1", "COMMIT"]);
    expect((await server.until(result)).join()).toMatch(outcome);
    expect(await a.run("select max(n) from t")).toEqual(["1"]);
  });

  const withTrigger = (body: string): string =>
    `create function f() returns trigger language plpgsql as $$ begin ${body}; return new; end $$;
    create trigger f before update on t for each row execute function f()`;

  test.each([
    ["update t set n = 5 where id = 7", "UPDATE 11", "12|21"],
    ["select from t where id = 7 for update", "UPDATE 11", "12|16"],
  ])("lock-order/no-later-locks: a skipped row is locked in key order: %s", async (lock, tag, totals) => {
    const { server, a, b } = await setUp();
    await b.run(withTrigger("if old.id = 7 and new.n <> 5 then return null; end if"));
    await b.run(`begin; ${lock}`);
    const result = a.start("update t set n = n + 1");
    await server.cluster.pass(30);
    expect(await b.run("update t set n = 5 where id = 12; commit")).toEqual(["UPDATE 1", "COMMIT"]);
    expect(await server.until(result)).toEqual([tag]);
    expect(await b.run("select count(*), sum(n) from t")).toEqual([totals]);
  });

  test.each([
    ["update t set n = 5 where id = 7; commit", /^UPDATE 12$/, "4"],
    ["update t set n = 5, id = 70 where id = 7; commit", /^UPDATE 12$/, "4"],
    ["delete from t where id = 7; commit", /^UPDATE 11$/, "0"],
    ["update t set k = 70 where id = 7; commit", /^P0001/, "11"],
    ["update t set n = 5 where id = 7; rollback", /^P0001/, "11"],
  ])("target-stream/failed-row: %s", async (concurrent, outcome, sum) => {
    const { server, a, b } = await setUp();
    await b.run(`update t set n = 1 where id <> 7; ${withTrigger("if new.n < 0 then raise 'overdrawn'; end if")}`);
    const [change = "", end = ""] = concurrent.split(";");
    await b.run(`begin; ${change}`);
    const result = a.start("update t set n = n - 1");
    await server.cluster.pass(30);
    await b.run(end);
    expect((await server.until(result)).join()).toMatch(outcome);
    expect(await b.run("select sum(n) from t")).toEqual([sum]);
  });

  test("a trigger that calls a function with side effects fires once for a changed row", async () => {
    const { server, a, b } = await setUp();
    await b.run(
      withTrigger("new.k := length(set_config('my.calls', current_setting('my.calls') || 1, false)) * 0 + old.k"),
    );
    await a.run("set my.calls = ''");
    await b.run("set my.calls = ''; begin; update t set n = 5 where id = 7");
    const result = a.start("update t set n = n + 1");
    await server.cluster.pass(30);
    await b.run("commit");
    expect(await server.until(result)).toEqual(["UPDATE 12"]);
    expect(await a.run("select length(current_setting('my.calls'))")).toEqual(["12"]);
  });

  test.each([
    "update t set n = n + 1 + 0 * nextval('calls'), k = -k where n < 9",
    "update t set n = n + m - 99 + 0 * nextval('calls'), k = -k from o where o.id = t.id and n < 9",
    "with x as (select 1 as m) update t set n = n + m + 0 * nextval('calls'), k = -k from x where n < 9 returning (table x)",
  ])("only changed rows are evaluated again: %s", async (sql) => {
    const { server, a, b } = await setUp();
    await b.run(`begin; update t set n = 5, k = 50 where id = 7; update t set n = 9 where id = 8;
      delete from t where id = 9; update o set m = 0`);
    const result = a.start(sql);
    await server.cluster.pass(30);
    await b.run("commit");
    expect((await server.until(result)).join()).toMatch(/^(UPDATE 10|1(\n1){9})$/);
    expect(await b.run("select id, n, k from t where id between 6 and 10")).toEqual([
      "6|1|-6\n7|6|-50\n8|9|8\n10|1|-10",
    ]);
    expect(
      await b.run("select string_agg(id::text, ',' order by id) from t where k in (7, -7, 8, -8, -9, 50, -50)"),
    ).toEqual(["7,8"]);
    expect(await b.run("insert into t values (20, 0, -7), (21, 0, -8), (22, 0, -9), (23, 0, 50)")).toEqual([
      "INSERT 0 4",
    ]);
    expect(await a.run("select currval('calls')")).toEqual(["13"]);
  });

  test.each([
    "update t set n = (select nextval('calls'))",
    "update t set (n) = (select random() * 1e9)",
    "update t set n = m from nextval('calls') m",
    "with x as (select nextval('calls') as m) update t set n = m from x",
    "with x as (select nextval('calls') as m) update t set n = (table x) returning (table x)",
  ])("a volatile query has one result for all rows: %s", async (sql) => {
    const { server, a, b } = await setUp();
    await b.run("begin; update t set k = 70 where id = 7");
    const result = a.start(sql);
    await server.cluster.pass(30);
    await b.run("commit");
    await server.until(result);
    expect(await b.run("select count(distinct n), min(n) > 0, max(k) from t")).toEqual(["1|t|70"]);
  });

  test.each([
    "delete from t using o where o.id = t.k",
    "delete from t where k in (select id from o)",
    "update t set n = m from o where o.id = t.k",
  ])("target-stream/same-partner: %s", async (sql) => {
    const { server, a, b } = await setUp();
    await b.run("insert into o values (70, 100)");
    await b.run("begin; delete from o where id = 70; update t set k = 70 where id = 7");
    const result = a.start(sql);
    await server.cluster.pass(30);
    await b.run("commit");
    expect((await server.until(result)).join()).toMatch(/ 11$/);
    expect(await b.run("select n from t where id = 7")).toEqual(["0"]);
  });

  test("target-stream/same-partner: a change of another column, or a deletion, causes no restart", async () => {
    const { server, a, b } = await setUp();
    await b.run("begin; update t set n = 5 where id = 7; delete from t where id = 9");
    const result = a.start("update t set n = n + 0 * nextval('calls') from o where o.id = t.k");
    await server.cluster.pass(30);
    await b.run("commit");
    expect(await server.until(result)).toEqual(["UPDATE 11"]);
    expect(await a.run("select currval('calls')")).toEqual(["13"]);
  });

  describe.each([
    "update t set id = 70 where id = 7",
    "update t set id = -7 where id = 7",
    "update t set id = id + 1 where id >= 7",
    "insert into t values (7) on conflict (id) do update set id = 70",
  ])("target-stream/moved-row: %s", (move) => {
    test.each([
      ["update t set n = n + 1, k = -k", "UPDATE 12", "12|12|-78"],
      ["delete from t where n = 0", "DELETE 12", "0|0|0"],
    ])("%s", async (sql, tag, totals) => {
      const { server, a, b } = await setUp();
      await b.run(`begin; ${move}`);
      const result = a.start(`begin; ${sql}; commit`);
      await server.cluster.pass(30);
      await b.run("commit");
      expect(await server.until(result)).toEqual(["BEGIN", tag, "COMMIT"]);
      expect(await b.run("select count(*), coalesce(sum(n), 0), coalesce(sum(k), 0) from t")).toEqual([totals]);
    });
  });

  test("lock-rows/few-restarts: FOR UPDATE locks its remaining rows before it restarts", async () => {
    const { server, a, b } = await setUp();
    const c = await server.connect();
    await b.run("begin; update t set n = 5 where id = 7");
    await c.run("begin; update t set n = 6 where id = 11");
    const result = a.start("select sum(n) from (select n, nextval('calls') from (select n from t for update) x) y");
    for (const writer of [b, c]) {
      await server.cluster.pass(30);
      await writer.run("commit");
    }
    expect(await server.until(result)).toEqual(["11"]);
    expect(await a.run("select currval('calls')")).toEqual(["18"]); // 6 rows before the restart, and 12 after it
  });

  test("sql-session/safe-retry: a statement that has written early is undone before its retry", async () => {
    const { server, a, b } = await setUp();
    await b.run("create table u (id int primary key, n int)");
    await b.run("begin; update t set n = 5 where id = 12");
    const upsert = "insert into u select id, n + 1 from t order by id for update on conflict (id) do update set n = -1";
    const result = a.start(`begin; ${upsert}; commit`);
    await server.cluster.pass(30);
    await b.run("commit");
    expect(await server.until(result)).toEqual(["BEGIN", "INSERT 0 12", "COMMIT"]);
    expect(await b.run("select count(*), sum(n) from u")).toEqual(["12|17"]);
  });
});

test("write-stream/bounded: writes that come from temporary files are sent in several segments", async () => {
  const batchSizes = { ...defaultBatchSizes, segmentBytes: 100_000, sortBytes: 200_000 };
  const options = { level: "read-committed", lockTimeoutMs: 0, batchSizes } as const;
  const sizes: number[] = [];
  const stream = new WriteStream(new SqlTransaction(new MemoryServer().cluster.gateway, options).large, (batch) => {
    sizes.push(batch.segment.length);
    return Promise.resolve(undefined);
  });
  for (let i = 1_000; i > 0; i--) {
    stream.add(WriteKind.insert, Uint8Array.of(...storagePrefix(1), i >> 8, i), 7, new Uint8Array(1_000), 1_000);
    if (stream.isDue) await stream.spill();
  }
  await stream.finish();
  expect(sizes.reduce((sum, size) => sum + size)).toBeGreaterThan(1_000_000);
  expect(Math.max(...sizes)).toBeLessThan(250_000);
});

test("spill-files/removed: writes, checks and RETURNING spill, and no file outlives its statement", async () => {
  const disk = new MemoryDisk();
  let files = 0;
  const create = disk.open.bind(disk);
  disk.open = (...args) => {
    files++;
    return create(...args);
  };
  const batchSizes = { ...defaultBatchSizes, largeKeys: 50, segmentBytes: 4_000, sortBytes: 8_000, checks: 100 };
  const { session } = await open({ disk, batchSizes });
  await session.run("create table t (id int primary key, up int references t, s text unique); set work_mem = '64kB'");
  const fill = (up: string): string =>
    `insert into t select i * 7919 % 1000, ${up}, repeat('s', 99) || i from generate_series(1, 1000) i`;
  for (const [sql, expected] of [
    [`${fill("1001 - i")} returning s`, /^23503/],
    [`begin; ${fill("0")}; rollback`, /^ROLLBACK/],
    [`${fill("1000 - i")} returning s`, /^(s+\d+\n){999}s+1000$/],
    ["update t set s = 's' || id % 999", /^23505/],
  ] as const) {
    files = 0;
    expect((await session.run(sql)).at(-1), sql).toMatch(expected);
    expect(files, sql).toBeGreaterThan(1);
    await expect.poll(() => disk.list("sql-temporary"), { interval: 1, timeout: 20_000 }).toEqual([]);
  }
});

describe("a timeout or a cancel request while the client reads the rows of RETURNING", () => {
  const insert = "insert into t select generate_series(1, 3000) returning repeat('x', 500)::bytea";

  /** Returns the number of rows or the SQLSTATE, and the number of rows in the table afterwards. */
  async function readLate(setUp: string, sql: string, event: "timeout" | "cancel"): Promise<readonly string[]> {
    const { server, session } = await open({ disk: new MemoryDisk() });
    await session.run(`create table t (id int primary key); set statement_timeout = '5s';
      create procedure p(out b bytea) language sql as $$ insert into t values (1); select repeat('x', 900000)::bytea $$`);
    await session.run(setUp);
    const read = async (): Promise<string> => {
      let count = 0;
      for await (const result of session.session.query(sql)) {
        if (event === "cancel") session.session.cancel();
        else await new Promise<void>((resolve) => server.cluster.link.clock.timer(6_000, resolve));
        count += (await session.textOf(result)).split("\n").length;
      }
      return String(count);
    };
    const outcome = await server.until(read().catch((error: unknown) => (error as SqlError).sqlState));
    return [outcome, ...(await session.run("rollback; select count(*) from t")).slice(1)];
  }

  test.each([
    ["64MB", "timeout"],
    ["64kB", "timeout"],
    ["64kB", "cancel"],
  ] as const)("does not fail a statement that has committed: work_mem %s, %s", async (workMem, event) => {
    expect(await readLate(`set work_mem = '${workMem}'`, insert, event)).toEqual(["3000", "3000"]);
  });

  test("does not fail a CALL that has committed", async () => {
    expect(await readLate("", "call p(null)", "timeout")).toEqual(["1", "1"]);
  });

  test.each(["timeout", "cancel"] as const)("fails a statement in a transaction block: %s", async (event) => {
    expect(await readLate("begin; set work_mem = '64kB'", insert, event)).toEqual(["57014", "0"]);
  });
});

test("trigger/row-unchanged: a streamed UPDATE fails if a stable function changes its table", async () => {
  const { session, stored } = await open(withBatchesOf(2));
  await session.run(`create table u (id int primary key, n int, k int); create index on u (k);
    insert into u select i, 0, i from generate_series(1, 20) i;
    create function touch(i int) returns int language sql as 'update u set k = 0 where id = 12 and i = 10 returning 1';
    create function hidden(i int) returns int language plpgsql stable as 'begin return touch(i); end'`);
  const before = await stored();
  expect((await session.run("update u set n = hidden(id)")).join()).toMatch(
    /^0A000 a function cannot change table "u"/,
  );
  expect(await stored()).toEqual(before);
});
