/**
 * A plan keeps nothing from one execution for the next. Queries whose operators have state run again and again with
 * other parameters and rows, also after an abandoned or failed execution and beside an open one, and return what a
 * naive model does. `ALTHING_LONG=1` runs more seeds.
 */
import { expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import { MemoryServer, withBatchesOf } from "./testing/memory-server.ts";

interface Row {
  readonly id: number;
  readonly g: number | null;
}
type Model = (rows: readonly Row[], k: number) => readonly number[];

const ids = (rows: readonly Row[]): readonly number[] => rows.map(({ id }) => id);
const groups = (rows: readonly Row[]): readonly number[] => rows.flatMap(({ g }) => g ?? []);
const peers = (rows: readonly Row[], { g }: Row): readonly Row[] => rows.filter((it) => g !== null && it.g === g);
const after = (rows: readonly Row[], k: number): readonly Row[] => rows.filter(({ id }) => id > k);

/** Each query has one integer column and the parameter `$1`. Rows are in the order of `id`. */
const queries: readonly (readonly [sql: string, model: Model])[] = [
  ["SELECT id FROM t WHERE id = $1", (rows, k) => ids(rows).filter((id) => id === k)],
  [
    "SELECT id FROM t WHERE id = ANY (ARRAY[$1, $1 + 2])",
    (rows, k) => ids(rows).filter((id) => id === k || id === k + 2),
  ],
  ["SELECT id FROM t WHERE id::text LIKE $1 || '%'", (rows, k) => ids(rows).filter((id) => `${id}`.startsWith(`${k}`))],
  ["SELECT DISTINCT g FROM t WHERE id > $1 AND g >= 0", (rows, k) => [...new Set(groups(after(rows, k)))]],
  [
    "SELECT count(*)::int FROM t WHERE id > $1 GROUP BY g",
    (rows, k) => [...Map.groupBy(after(rows, k), ({ g }) => g).values()].map(({ length }) => length),
  ],
  [
    "SELECT id FROM t ORDER BY -id LIMIT $1 OFFSET 1",
    (rows, k) =>
      ids(rows)
        .toReversed()
        .slice(1, k + 1),
  ],
  [
    "SELECT a.id * 100 + b.id FROM t a JOIN t b ON a.g = b.g AND b.id > $1",
    (rows, k) => rows.flatMap((a) => peers(after(rows, k), a).map((b) => a.id * 100 + b.id)),
  ],
  [
    "SELECT coalesce(a.id, -b.id) FROM (SELECT * FROM t WHERE id > $1) a FULL JOIN t b ON a.id = b.id",
    (rows, k) => ids(rows).map((id) => (id > k ? id : -id)),
  ],
  [
    "SELECT id FROM t WHERE id NOT IN (SELECT g FROM t WHERE id > $1)",
    (rows, k) => ids(rows).filter((id) => after(rows, k).every(({ g }) => g !== null && g !== id)),
  ],
  [
    "SELECT id - (SELECT count(*)::int FROM t WHERE id > $1) FROM t",
    (rows, k) => ids(rows).map((id) => id - after(rows, k).length),
  ],
  [
    "SELECT (SELECT count(*)::int FROM t b WHERE b.g = a.g AND b.id > $1) FROM t a",
    (rows, k) => rows.map((a) => peers(after(rows, k), a).length),
  ],
  [
    "WITH c AS MATERIALIZED (SELECT id FROM t WHERE id > $1) SELECT id FROM c UNION ALL SELECT -id FROM c",
    (rows, k) => ids(after(rows, k)).flatMap((id) => [id, -id]),
  ],
  [
    "WITH RECURSIVE r (n) AS (SELECT $1 + 0 UNION SELECT g FROM t JOIN r ON id = n WHERE g >= 0) SELECT n FROM r",
    (rows, k) => {
      const reached = new Set([k]);
      for (const n of reached) for (const g of groups(rows.filter(({ id }) => id === n))) reached.add(g);
      return [...reached];
    },
  ],
  [
    "SELECT (sum(id) OVER (ORDER BY id ROWS 1 PRECEDING))::int FROM t WHERE id > $1",
    (rows, k) => ids(after(rows, k)).map((id, i, all) => id + (all[i - 1] ?? 0)),
  ],
  [
    "SELECT id FROM t EXCEPT SELECT g FROM t WHERE id > $1",
    (rows, k) => ids(rows).filter((id) => !groups(after(rows, k)).includes(id)),
  ],
];

const isLong = process.env["ALTHING_LONG"] === "1";
const seeds = Array.from({ length: isLong ? 40 : 2 }, (_, i) => i + 1);

test.each(seeds)("each execution of a plan starts afresh, seed %i", { timeout: 60_000 }, async (seed) => {
  const random = new Prng(seed);
  const server = new MemoryServer();
  const session = await server.connect(server.newServer(2, seed % 2 === 0 ? withBatchesOf(2) : {}, "short"));
  const run = async (text: string): Promise<readonly number[]> => {
    const rows = await session.rows(text);
    return typeof rows === "string" ? expect.fail(`${text}: ${rows}`) : rows.map(([value]) => Number(value));
  };
  await run(
    `CREATE TABLE t (id int PRIMARY KEY, g int); SET althing.generated_loops = ${seed % 2 === 0 ? "off" : "on"}`,
  );
  let rows: readonly Row[] = [];
  const changeRows = async (): Promise<void> => {
    rows = Array.from({ length: 12 }, (_, i) => ({ id: i + 1, g: random.chance(0.1) ? null : random.below(6) }));
    rows = rows.filter(({ id }) => id === 7 || random.chance(0.8));
    await run(`DELETE FROM t; INSERT INTO t VALUES ${rows.map(({ id, g }) => `(${id}, ${g})`).join()}`);
  };
  for (const [i, [query, model]] of queries.entries()) {
    const sorted = `SELECT v FROM (${query}) q (v) ORDER BY v`;
    const expected = (k: number): readonly number[] => model(rows, k).toSorted((a, b) => a - b);
    const check = async (text: string, wanted: readonly number[]): Promise<void> =>
      expect(await run(text), `${query}\n${text}`).toEqual(wanted);
    await run(`PREPARE p${i} (int) AS ${sorted};
      CREATE FUNCTION all${i}(int) RETURNS SETOF int LANGUAGE plpgsql AS $$ BEGIN RETURN QUERY ${sorted}; END $$;
      CREATE FUNCTION open${i}(int, c refcursor) RETURNS int LANGUAGE plpgsql AS $$
        BEGIN OPEN c SCROLL FOR ${sorted}; RETURN 0; END $$;
      CREATE FUNCTION stop${i}(int, fails bool) RETURNS int LANGUAGE plpgsql AS $$ DECLARE v int; BEGIN
        FOR v IN ${query} LOOP IF fails THEN RAISE 'no'; END IF; RETURN 0; END LOOP; RETURN 0;
        EXCEPTION WHEN raise_exception THEN RETURN 0; END $$`);
    for (let round = 0; round < (isLong ? 3 : 1); round++) {
      await changeRows();
      const [j, k] = [random.below(6), 6 + random.below(6)];
      await run(`SELECT stop${i}(${k}, false), stop${i}(${j}, true)`);
      for (const one of [j, k]) await check(`EXECUTE p${i} (${one})`, expected(one));
      for (const one of [k, j]) await check(sorted.replaceAll("$1", String(one)), expected(one));
      const each = `(VALUES (1, ${j}), (2, ${k}), (3, ${j})) o (at, k)`;
      const thrice = [j, k, j].flatMap(expected);
      await check(`SELECT v FROM ${each}, all${i}(k) v ORDER BY at, v`, thrice);
      await check(`SELECT v FROM ${each}, LATERAL (${sorted.replaceAll("$1", "o.k")}) s ORDER BY at, v`, thrice);
      // Two cursors share a plan, and each has the rows of its own snapshot.
      await run(`BEGIN; SELECT open${i}(${j}, 'one')`);
      const first = expected(j);
      await check("FETCH 1 FROM one", first.slice(0, 1));
      await changeRows();
      await run(`SELECT open${i}(${k}, 'two')`);
      await check("FETCH ALL FROM two", expected(k));
      await check("FETCH ALL FROM one", first.slice(1));
      await check("MOVE ABSOLUTE 0 IN one; FETCH ALL FROM one; COMMIT", first);
      await check(`EXECUTE p${i} (${j})`, expected(j));
    }
  }
});
