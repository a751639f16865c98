/**
 * The modes of LOCK TABLE against each other and against writers. The results are PostgreSQL 15's, except where noted.
 */
// @slow
import { describe, expect, test } from "vitest";
import { MemoryServer } from "./testing/memory-server.ts";

/** `x`: the modes of the row and of the column conflict. The columns are in the order of the rows. */
const conflicts = {
  "access share": ".......x",
  "row share": "......xx",
  "row exclusive": "....xxxx",
  "share update exclusive": "...xxxxx",
  share: "..xx.xxx",
  "share row exclusive": "..xxxxxx",
  exclusive: ".xxxxxxx",
  "access exclusive": "xxxxxxxx",
};
type Mode = keyof typeof conflicts;
const modes = Object.keys(conflicts) as Mode[];
const lock = (mode: Mode): string => `lock table tä in ${mode} mode`;
const union = (a: Mode, b: Mode): string => conflicts[a].replaceAll(".", (_, i: number) => conflicts[b].charAt(i));

async function setUp() {
  const server = new MemoryServer();
  const [a, b] = [await server.connect(), await server.connect(server.newServer(2))];
  const pass = (ms: number) => server.cluster.pass(ms);
  await a.run("create table tä (id int primary key, n int); insert into tä values (1, 0), (2, 0)");
  await b.run("set lock_timeout = 20");
  /** Runs each statement in a transaction of `b`. `x`: it did not get its lock. */
  const blocked = async (statements = modes.map((mode) => `${lock(mode)} nowait`)): Promise<string> => {
    let cells = "";
    for (const sql of statements) {
      await pass(5); // locks are released asynchronously
      const last = (await b.run(`begin; ${sql}`)).at(-1) ?? "";
      cells += last.startsWith("55P03") ? "x" : /^\d\w{4} /.test(last) ? last : ".";
      await b.run("rollback");
    }
    await pass(5);
    return cells;
  };
  return { a, b, pass, blocked };
}

const writes = (id: number): string[] => [
  `insert into tä values (${id + 10}, 0)`,
  `update tä set n = n + 1 where id = ${id}`,
  `delete from tä where id + 0 = ${id}`,
];

describe("LOCK TABLE", () => {
  test.each(modes)("%s mode, alone and with each other mode until a rollback to a savepoint", async (first) => {
    const { a, blocked } = await setUp();
    await a.run(`begin; ${lock(first)}; savepoint s`);
    expect(await blocked()).toBe(conflicts[first]);
    for (const second of modes) {
      expect(await a.run(lock(second))).toEqual(["LOCK TABLE"]);
      expect(await blocked(), second).toBe(union(first, second));
      await a.run("rollback to s");
    }
    expect(await blocked()).toBe(conflicts[first]);
    expect(await a.run("commit")).toEqual(["COMMIT"]);
    expect(await blocked()).toBe("........");
  });

  test.each(modes)("%s mode and writes, which take ROW EXCLUSIVE", async (mode) => {
    const { a, blocked } = await setUp();
    await a.run(`begin; ${lock(mode)}; savepoint s`);
    expect(await blocked(writes(2))).toBe(conflicts[mode].charAt(2).repeat(3));
    for (const sql of writes(1)) {
      await a.run(sql);
      expect(await blocked(), sql).toBe(union(mode, "row exclusive"));
      await a.run("rollback to s");
    }
    expect(await blocked()).toBe(conflicts[mode]);
    await a.run(`rollback; begin; update tä set n = 7 where id = 1; ${lock(mode)}`);
    expect(await blocked()).toBe(union(mode, "row exclusive"));
    expect(await a.run("commit; select n from tä where id = 1")).toEqual(["COMMIT", "7"]);
  });

  test("every mode blocks DROP TABLE; FOR UPDATE and SELECT differ from PostgreSQL as documented", async () => {
    const { a, blocked } = await setUp();
    const statements = ["drop table tä", "select n from tä where id = 1 for update", "select n from tä"];
    for (const mode of modes) {
      await a.run(`begin; ${lock(mode)}`);
      expect(await blocked(statements), mode).toBe(`x${conflicts[mode].charAt(2)}.`);
      await a.run("rollback");
    }
  });

  test.each(["read committed", "repeatable read", "serializable"])("SHARE holders at %s", async (level) => {
    const { a, b, pass } = await setUp();
    const begin = `begin isolation level ${level}; ${lock("share")}`;
    await b.run("reset lock_timeout");
    for (const session of [a, b]) expect(await session.run(begin)).toEqual(["BEGIN", "LOCK TABLE"]);
    let isDone = false;
    const update = a.start("update tä set n = 1 where id = 1; commit").finally(() => {
      isDone = true;
    });
    await pass(200);
    expect(isDone).toBe(false);
    expect(await b.run("select sum(n) from tä; commit")).toEqual(["0", "COMMIT"]);
    await pass(200);
    expect(await update).toEqual(["UPDATE 1", "COMMIT"]);

    // Two holders that both write are a deadlock.
    for (const session of [a, b]) await session.run(begin);
    const both = [a, b].map((session, i) => session.start(`update tä set n = 2 where id = ${i + 1}; commit`));
    await pass(2_000);
    const ends = (await Promise.all(both)).map((results) => results.at(-1)?.split(" ")[0]);
    expect(new Set(ends)).toEqual(new Set(["40P01", "COMMIT"]));
  });

  test.each(["repeatable read", "serializable"])("table-lock/before-snapshot at %s", async (level) => {
    const { a, b, pass, blocked } = await setUp();
    for (const change of ["delete from tä", "truncate tä"]) {
      await b.run(`begin; ${change}; insert into tä (id, n) values (1, 5)`);
      const read = a.start(`begin isolation level ${level}; ${lock("share")}; select sum(n) from tä`);
      await pass(200);
      await b.run("commit");
      await pass(200);
      expect(await read, change).toEqual(["BEGIN", "LOCK TABLE", "5"]);
      expect(await blocked(), change).toBe(conflicts.share);
      expect(await a.run("update tä set n = 6; commit")).toEqual(["UPDATE 1", "COMMIT"]);
    }
  });

  test("a change of the isolation level does not silently release a lock", async () => {
    const { a } = await setUp();
    const results = await a.run(`begin; ${lock("share")}; set transaction isolation level repeatable read`);
    expect(results.at(-1)).toMatch(/^25001 .* before LOCK TABLE/);
  });

  test("SHARE waits for a writer, and later statements see its rows", async () => {
    const { a, b, pass, blocked } = await setUp();
    await b.run("begin; update tä set n = 5 where id = 1");
    const update = a.start(`begin isolation level read committed; ${lock("share")}; update tä set n = n + 1`);
    await pass(200);
    await b.run("commit");
    await pass(200);
    expect(await update).toEqual(["BEGIN", "LOCK TABLE", "UPDATE 2"]);
    expect(await blocked()).toBe(conflicts["share row exclusive"]);
    expect((await b.run(`begin; ${lock("share")} nowait`)).at(-1)).toBe('55P03 could not obtain lock on relation "tä"');
    expect(await a.run("commit; select sum(n) from tä")).toEqual(["COMMIT", "7"]);
  });
});
