/**
 * A violation or a conflict is found at every position of every batch, whatever the batch size, and the same whether
 * this node leads the tablet (the fast paths) or not.
 */
// @slow
import { describe, expect, test } from "vitest";
import { MemoryServer, type TestSession, withBatchesOf } from "../session/testing/memory-server.ts";

const ROWS = 7;
const positions = Array.from({ length: ROWS }, (_, i) => i + 1);
const isLong = process.env["ALTHING_LONG"] === "1";
const shapes = isLong
  ? [1, 2, 3, 4, 6, 7, 8].flatMap((size) => [true, false].map((isLocal) => ({ size, isLocal })))
  : [
      { size: 1, isLocal: false },
      { size: 3, isLocal: true },
    ];

const each = `from generate_series(1, ${ROWS}) i`;
const SCHEMA = `
  create table p (id int primary key, name text unique, n int);
  create table c (id int primary key, p int references p, name text references p (name) deferrable);
  create table d (id int primary key, k int unique deferrable);
  create table t (id int primary key, k int, s text)`;
const FILL = `
  delete from c; delete from p; delete from d; delete from t;
  insert into p select i, 'ключ' || i, 0 ${each};
  insert into d select i, 10 * i from generate_series(1, ${4 * ROWS}) i;
  insert into t select i, i, i ${each}`;

/** `bad` in row `at`, and `good` in the others. */
const only = (at: number, bad: string, good: string): string => `case i when ${at} then ${bad} else ${good} end`;
/** The value of row `at` is that of its successor, or of the first row. */
const twin = (at: number): string => only(at, String((at % ROWS) + 1), "i");
const spoil = (at: number, set: string): string => `update t set ${set} where id = ${at}`;
const doubled = (at: number): string => spoil(at, `k = ${(at % ROWS) + 1}`);
const created = "begin; create table n (id int primary key, k int";

type Statements = (at: number) => readonly string[];

/** The last statement fails with this code. With position 0 it succeeds. */
const violations: readonly (readonly [name: string, sqlState: string, statements: Statements])[] = [
  ["a stored key", "23505", (at) => [`insert into p select ${only(at, "i", "100 + i")} ${each}`]],
  ["a stored entry", "23505", (at) => [`insert into p select 100 + i, ${only(at, "'ключ' || i", "null")} ${each}`]],
  ["a key of the same statement", "23505", (at) => [`insert into c select ${twin(at)} ${each}`]],
  ["a missing parent", "23503", (at) => [`insert into c select i, ${only(at, "0", "i")} ${each}`]],
  [
    "a missing parent at the commit",
    "23503",
    (at) => [
      `begin; set constraints all deferred; insert into c select i, i, 'ключ' || ${only(at, "0", "i")} ${each}`,
      "commit",
    ],
  ],
  ["a child", "23503", (at) => [`insert into c values (1, nullif(${at}, 0))`, "delete from p"]],
  [
    "a child of a changed key",
    "23503",
    (at) => [`insert into c values (1, nullif(${at}, 0))`, "update p set id = -id"],
  ],
  ["a deferrable key among neighbours", "23505", (at) => [`insert into d select -i, -${twin(at)} ${each}`]],
  [
    "a deferrable key among others",
    "23505",
    (at) => [`insert into d select -i, 40 * i - ${only(at, "0", "5")} ${each}`],
  ],
  ["a key of a load", "23505", (at) => [`${created}); insert into n select ${twin(at)} ${each}`]],
  ["an entry of a load", "23505", (at) => [`${created} unique); insert into n select i, -${twin(at)} ${each}`]],
  [
    "a deferrable key of a load",
    "23505",
    (at) => [`${created} unique deferrable); insert into n select i, ${twin(at)} ${each}`],
  ],
  [
    "a key of an earlier load",
    "23505",
    (at) => [
      `${created}); insert into n select 2 * i ${each}`,
      `insert into n select 2 * i - ${only(at, "0", "1")} ${each}`,
    ],
  ],
];

/** The same for DDL: what makes row `at` a violation, the statement, and what undoes it. */
const definitions: readonly (readonly [sqlState: string, spoil: (at: number) => string, ddl: string, undo: string])[] =
  [
    ["23505", doubled, "create unique index x on t (k)", "drop index x"],
    ["23505", doubled, "alter table t add constraint x unique (k)", "alter table t drop constraint x"],
    ["23505", doubled, "alter table t add constraint x unique (k) deferrable", "alter table t drop constraint x"],
    ["23505", doubled, "alter table t alter id type int using k", ""],
    [
      "23502",
      (at) => spoil(at, "k = null"),
      "alter table t alter k set not null",
      "alter table t alter k drop not null",
    ],
    [
      "23514",
      (at) => spoil(at, "k = 0"),
      "alter table t add constraint x check (k > 0)",
      "alter table t drop constraint x",
    ],
    [
      "23503",
      (at) => spoil(at, "k = 0"),
      "alter table t add constraint x foreign key (k) references p",
      "alter table t drop constraint x",
    ],
    [
      "22P02",
      (at) => spoil(at, "s = 'ß'"),
      "alter table t alter s type int using s::int",
      "alter table t alter s type text",
    ],
  ];

const list = (of: (id: number) => number | string | readonly []): string =>
  positions.flatMap((id) => of(id)).join("\n");
const ALL_IDS = `id in (${positions.join(", ")})`;

/** `held` is open while `waiter` begins, and then commits. */
const conflicts: readonly {
  readonly name: string;
  readonly held: (at: number) => string;
  readonly waiter: string;
  readonly waits: boolean;
  readonly result: (at: number) => string;
}[] = [
  ...["true", ALL_IDS].map((where) => ({
    name: `an update where ${where}`,
    held: (at: number) => `update p set n = 10 where id = ${at}`,
    waiter: `begin; update p set n = n + 1 where ${where}; commit; select n from p order by id`,
    waits: true,
    result: (at: number) => list((id) => (id === at ? 11 : 1)),
  })),
  {
    name: "an update of a deleted row",
    held: (at) => `delete from p where id = ${at}`,
    waiter: `begin; update p set n = 1 where ${ALL_IDS}; commit; select id from p where n = 1 order by id`,
    waits: true,
    result: (at) => list((id) => (id === at ? [] : id)),
  },
  {
    name: "an update at REPEATABLE READ",
    held: (at) => `update p set n = 10 where id = ${at}`,
    waiter: "begin isolation level repeatable read; update p set n = n + 1",
    waits: true,
    result: () => "40001",
  },
  {
    name: "SKIP LOCKED",
    held: (at) => `update p set n = 10 where id = ${at}`,
    waiter: "select id from p order by id for update skip locked",
    waits: false,
    result: (at) => list((id) => (id === at ? [] : id)),
  },
  {
    name: "NOWAIT",
    held: (at) => `update p set n = 10 where id = ${at}`,
    waiter: "select id from p for update nowait",
    waits: false,
    result: () => "55P03",
  },
  {
    name: "an insert",
    held: (at) => `insert into c values (${at})`,
    waiter: `begin; insert into c select i ${each}`,
    waits: true,
    result: () => "23505",
  },
  {
    name: "an upsert",
    held: (at) => `update p set n = 10 where id = ${at}`,
    waiter: `insert into p select -i, 'ключ' || i ${each} on conflict (name) do update set n = p.n + 1 returning n`,
    waits: true,
    result: (at) => list((id) => (id === at ? 11 : 1)),
  },
  ...["i", "null, 'ключ' || i"].map((values) => ({
    name: `children (${values}) of a deleted parent`,
    held: (at: number) => `delete from p where id = ${at}`,
    waiter: `begin; insert into c select i, ${values} ${each}`,
    waits: true,
    result: () => "23503",
  })),
  {
    name: "a deferred key before the commit",
    held: (at) => `insert into d values (100, -${at})`,
    waiter: `begin; set constraints all deferred; insert into d select -i, -i ${each}`,
    waits: false,
    result: () => `INSERT 0 ${ROWS}`,
  },
  {
    name: "a deferred key at the commit",
    held: (at) => `insert into d values (100, -${at})`,
    waiter: `begin; set constraints all deferred; insert into d select -i, -i ${each}; commit`,
    waits: true,
    result: () => "23505",
  },
];

/** The SQLSTATE of an error, or the result of the last statement. */
const outcomeOf = (results: readonly string[]): string => (results.at(-1) ?? "").replace(/^(\d\d\w{3}) .*/s, "$1");

describe.each(shapes)("in batches of $size, local: $isLocal", ({ size, isLocal }) => {
  async function setUp(): Promise<{ server: MemoryServer; a: TestSession; b: TestSession }> {
    const server = new MemoryServer();
    server.cluster.link.readsNow = isLocal;
    const a = await server.connect(server.newServer(2, withBatchesOf(size)));
    await a.run(SCHEMA);
    return { server, a, b: await server.connect() };
  }

  test.each(violations)("%s is found at each position", async (_, sqlState, statements) => {
    const { a, b } = await setUp();
    for (const at of [0, ...positions]) {
      await b.run(FILL);
      let outcome = "";
      for (const sql of statements(at)) outcome = outcomeOf(await a.run(sql));
      if (at === 0) expect(outcome).toMatch(/^[A-Z]{6}/);
      else expect(outcome, `row ${at}`).toBe(sqlState);
      await a.run("rollback");
    }
  });

  test.each(definitions.map(([sqlState, spoiled, ddl, undo]) => ({ sqlState, spoiled, ddl, undo })))(
    "$ddl checks each row",
    async ({ sqlState, spoiled, ddl, undo }) => {
      const { a, b } = await setUp();
      for (const begin of ["", "begin;", "begin isolation level repeatable read;"]) {
        for (const at of [...positions, 0]) {
          await b.run(
            `delete from t; insert into t select i, i, i ${each}; insert into p select i ${each} on conflict do nothing; ${spoiled(at)}`,
          );
          const outcome = outcomeOf(await a.run(`${begin} ${ddl}`));
          await a.run("commit");
          if (at > 0) expect(outcome, `${begin} row ${at}`).toBe(sqlState);
          else expect(outcome).toMatch(/^(CREATE|ALTER)/);
        }
        const byKey = `select id from t where k in (${positions.join(", ")}) order by k`;
        expect(await a.run(byKey), "no row or entry is lost").toEqual([list((id) => id)]);
        await a.run(undo);
      }
    },
  );

  test.each(conflicts)("$name meets another transaction at each position", async ({ held, waiter, waits, result }) => {
    const { server, a, b } = await setUp();
    for (const at of positions) {
      await b.run(FILL);
      await b.run(`begin; ${held(at)}`);
      let isWaiting = true;
      const started = a.start(waiter).finally(() => (isWaiting = false));
      await server.cluster.pass(30);
      expect(isWaiting, `row ${at}`).toBe(waits);
      expect(await b.run("commit")).toEqual(["COMMIT"]);
      expect(outcomeOf(await server.until(started)), `row ${at}`).toBe(result(at));
      await a.run("rollback");
    }
  });
});
