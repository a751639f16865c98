/** A search through a GiST index on ranges has to return what a full scan returns (range-index/superset). */
// @slow
import { describe, expect, it } from "vitest";
import { Prng } from "../../base/prng.ts";
import { MemoryServer, type TestSession } from "./testing/memory-server.ts";

/** From a number, of any magnitude, to a bound. */
const bounds: Readonly<Record<string, (n: number) => string>> = {
  int4: (n) => `${Math.trunc(n % 2e9)}`,
  int8: (n) => `(9007199254740992 + ${Math.trunc(n)})`,
  num: (n) => (n === 3 ? "'NaN'::numeric" : n === -3 ? "'-Infinity'::numeric" : `(${n} / 4096.0)`),
  date: (n) => (n === 3 ? "'infinity'::date" : `(date '2020-01-01' + ${Math.trunc(n % 1e5)})`),
  tstz: (n) => (n === -3 ? "'-infinity'::timestamptz" : `(timestamptz '2020-01-01Z' + ${n % 1e10} * interval '1 s')`),
};

async function expectSame(session: TestSession, condition: string, isIndexed = true): Promise<void> {
  const query = (where: string): string => `select array_agg(id order by id) from t where ${where}`;
  const expected = await session.rows(query(`(${condition})::int = 1`));
  expect(expected).toBeInstanceOf(Array);
  expect(await session.rows(query(condition)), condition).toEqual(expected);
  const [plan = ""] = await session.run(`explain ${query(condition)}`);
  if (!plan.includes("One-Time Filter"))
    expect(plan.includes("Index Scan using t_"), `${condition}\n${plan}`).toBe(isIndexed);
}

describe("a GiST index", () => {
  it.each(Object.entries(bounds))("finds ranges and multiranges of %s", async (name, boundOf) => {
    const random = new Prng(name.length);
    const bound = (): string => boundOf(random.between(-4, 4) * random.pick([1, 1, 1, 8, 17, 4_096, 2 ** 21, 2 ** 40]));
    const range = (): string => {
      const [a, b] = [bound(), bound()];
      const [lower, upper] = [`least(${a}, ${b})`, `greatest(${a}, ${b})`].map((it) =>
        random.chance(0.1) ? "null" : it,
      );
      return `${name}range(${lower}, ${upper}, '${random.pick(["[)", "[]", "()", "(]"])}')`;
    };
    const multirange = (): string => `${name}multirange(${range()}, ${range()})`;
    const rows = (from: number): string =>
      `insert into t values ${Array.from({ length: 40 }, (_, i) => `(${from + i}, ${random.pick(["1", "2", "null"])}, ${random.chance(0.1) ? "null" : range()}, ${multirange()})`).join()}`;
    const session = await new MemoryServer().connect();
    const results = await session.run(`create extension btree_gist;
      create table t (id int primary key, room int, r ${name}range, m ${name}multirange); ${rows(0)};
      create index on t using gist (room, r, m); ${rows(40)};
      update t set r = ${range()} where id % 9 = 0; update t set room = 1, id = -id where id % 7 = 1; delete from t where id % 11 = 0`);
    expect(results.at(-1)).toMatch(/^DELETE/);
    for (let round = 0; round < 40; round++) {
      const column = random.pick(["r", "m"]);
      const operator = random.pick(["&&", "@>", "<@", "-|-"]);
      const operand = random.chance(0.2) ? multirange() : range();
      const condition = random.pick([
        `${column} ${operator} ${operand}`,
        `${operand} ${operator} ${column}`,
        `${column} @> ${bound()}`,
        `${column} = (select ${column} from t where id = ${round})`,
      ]);
      await expectSame(session, `${random.pick(["", "room = 1::int8 and "])}${condition}`);
    }
    expect(session.received.notices).toEqual([]);
  });

  it("of an EXCLUDE constraint finds the ranges of one group", async () => {
    const session = await new MemoryServer().connect();
    await session.run(`create extension btree_gist;
      create table t (id int, room text, r numrange, exclude using gist (room with =, r with &&));
      insert into t select g, 'r' || g % 2, numrange(g - g % 2, g - g % 2 + 2, case g % 2 when 0 then '[)' else '(]' end) from generate_series(0, 59) g;
      insert into t values (60, 'r0', 'empty'), (61, 'r0', '(,0)'), (62, 'r1', '(60,)'), (63, 'r0', null), (64, 'r', '(,)')`);
    for (const room of ["r0", "r1"])
      for (const range of ["[4,6)", "(4,6]", "[6,6]", "(,3)", "[57,)", "(,)", "[-9,-8]", "[70,71]", "empty"])
        for (const operator of ["&&", "@>", "=", "-|-"])
          await expectSame(session, `room = '${room}' and r ${operator} '${range}'::numrange`);
    await expectSame(session, "room = 'r1' and r @> 6.0");
    await expectSame(session, "room = 'r0' and r <@ '[0,9]'", false);
    await expectSame(session, "r && '[0,9]'", false);
  });

  it("finds the rows that a nondeterministic collation makes equal", async () => {
    const session = await new MemoryServer().connect();
    await session.run(`create extension btree_gist;
      create collation any_case (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
      create table t (id int, room text collate any_case, r int4range, exclude using gist (room with =, r with &&));
      insert into t values (1, 'A', '[1,2)'), (2, 'a', '[2,3)'), (3, 'b', '[1,3)')`);
    await expectSame(session, "room = 'a' and r && '[0,9]'", false);
    await session.run("create index on t using gist (room, r)");
    await expectSame(session, "room = 'a' and r && '[0,9]'");
  });

  it("gives a notice if queries will not use it", async () => {
    const session = await new MemoryServer().connect();
    await session.run(`create extension vector; create type words as range (subtype = text);
      create table t (w words, v tsvector, r int4range, e vector(2));
      create index a on t using gist (w); create index b on t using gist (v); create index c on t using spgist (r);
      create index d on t using brin (r); create index e on t using hnsw (e vector_l1_ops)`);
    const gist = "gist indexes without a range of numbers, dates or times";
    expect(session.received.notices.map(({ message }) => message.split("do not use ")[1])).toEqual([
      gist,
      gist,
      "spgist indexes",
      "brin indexes",
      "indexes for the L1 distance",
    ]);
  });
});
