/** Plans that would otherwise cost the product of two tables, and the estimates behind them. Reads are counted. */
// @slow
import { beforeAll, describe, expect, it } from "vitest";
import type { ColumnStatistics } from "../../catalog/relation.ts";
import { loadParser } from "../../syntax/parse-statement.ts";
import type { Operator } from "../run/operator.ts";
import { MemoryTables, type TableDefinition } from "../testing/memory-tables.ts";
import { outcomeOf, planText, runQuery } from "../testing/run-query.ts";

beforeAll(loadParser);

const THINGS = 60;
const SALES = 300;

const integers = (...names: readonly string[]): TableDefinition["columns"] => names.map((name) => [name, "integer"]);
const rowsOf = (count: number, row: (i: number) => readonly (number | null)[]): TableDefinition["rows"] =>
  Array.from({ length: count }, (_, i) => row(i).map((value) => (value === null ? null : String(value))));

/** Things 50 to 59 have no sales. The sales of thing 7 have the amount 0. */
const tables = new MemoryTables([
  { name: "thing", columns: integers("id", "kind"), primaryKey: ["id"], rows: rowsOf(THINGS, (i) => [i, i % 5]) },
  {
    name: "sale",
    columns: integers("id", "thing", "amount"),
    primaryKey: ["id"],
    rows: rowsOf(SALES, (i) => [i, i === 0 ? null : i % 50, i % 50 === 7 ? 0 : 1 + (i % 3)]),
  },
]);

/** The rows, or the SQLSTATE. */
async function resultOf(sql: string): Promise<string> {
  Object.assign(tables.counts, { gets: 0, scanned: 0 });
  const result = await outcomeOf(() => runQuery(tables, sql));
  return "rows" in result
    ? result.rows.map((row) => row.map((value) => value ?? "∅").join("|")).join()
    : result.sqlState;
}

const titlesOf = ({ info }: Operator): readonly string[] => [info.title, ...info.inputs.flatMap(titlesOf)];
const OF_THING = "FROM sale WHERE sale.thing = thing.id";

describe("a correlated subquery without an index scans its table a few times", () => {
  it.each([
    [
      `SELECT (SELECT count(*) ${OF_THING}), (SELECT max(id) ${OF_THING}) FROM thing WHERE id > 47 LIMIT 4`,
      "6|298,6|299,0|∅,0|∅",
    ],
    [`SELECT count(*) FROM thing WHERE kind < (SELECT avg(amount) ${OF_THING})`, "20"],
    [`SELECT sum((SELECT count(*) ${OF_THING} AND sale.id > thing.id)) FROM thing`, "250"],
    [`SELECT sum((SELECT id ${OF_THING} ORDER BY id + 0 DESC LIMIT 1)) FROM thing`, "13725"],
    [`SELECT count(*) FROM thing WHERE kind = 0 OR NOT EXISTS (SELECT ${OF_THING} AND amount > 3)`, "60"],
    [`SELECT sum(n) FROM thing, LATERAL (SELECT count(*) n ${OF_THING}) s`, "299"],
  ])("%s", async (sql, rows) => {
    expect(await resultOf(sql)).toBe(rows);
    expect(tables.counts.scanned).toBeLessThan(4 * SALES);
  });

  it("also if each execution stops at its first match", async () => {
    const rows = rowsOf(1_000, (i) => [i]);
    const statistics = { rowCount: rows.length, bytes: 0, columns: [] };
    const numbers = new MemoryTables([{ name: "t", columns: integers("n"), rows, statistics }]);
    const sql = "SELECT count(*) FROM t a WHERE EXISTS (SELECT FROM t b WHERE b.n = a.n) OR a.n < 0";
    expect((await runQuery(numbers, sql)).rows).toEqual([["1000"]]);
    expect(numbers.counts.scanned).toBeLessThan(10 * rows.length);
  });

  it.each([
    [`SELECT sum((SELECT sum(6 / amount) ${OF_THING})) FROM thing WHERE id <> 7`, "1072"],
    [`SELECT sum((SELECT count(*) ${OF_THING} AND 6 / amount > 2)) FROM thing WHERE id <> 7`, "195"],
    [`SELECT sum(CASE WHEN id <> 7 THEN (SELECT sum(6 / amount) ${OF_THING}) END) FROM thing`, "1072"],
    [`SELECT sum((SELECT sum(6 / amount) ${OF_THING})) FROM thing`, "22012"],
    [`SELECT count((SELECT id ${OF_THING} AND id < 100)) FROM thing WHERE id > 50 OR id = 0`, "1"],
    [`SELECT (SELECT id ${OF_THING}) FROM thing ORDER BY id DESC`, "21000"],
  ])("hashed-rescan/same-result: %s", async (sql, result) => expect(await resultOf(sql)).toBe(result));
});

describe("hashed-rescan/known-keys", () => {
  const sums = `(SELECT sum(amount) ${OF_THING})`;
  const withPrograms = async (sql: string): Promise<{ readonly result: string; readonly sent: number }> => {
    const plain = await resultOf(sql);
    Object.assign(tables, { programRows: 1_000, pageRows: 7 });
    tables.programs.rows = 0;
    const result = await resultOf(sql).finally(() => Object.assign(tables, defaults));
    expect(result).toBe(plain);
    return { result, sent: tables.programs.rows };
  };
  const defaults = { programRows: tables.programRows, pageRows: tables.pageRows };

  it("tablets return only the rows for the outer rows that pass their other predicates", async () => {
    const { result, sent } = await withPrograms(`SELECT id FROM thing WHERE id % 14 = 1 AND kind < ${sums}`);
    expect(result).toBe("1,15,29,43");
    expect(sent).toBeLessThan(SALES / 10);
  });

  it("a key of a later execution of the outer plan gets all its rows", async () => {
    const { result } = await withPrograms(`WITH RECURSIVE thing (id) AS (VALUES (41), (42), (43)
      UNION ALL SELECT id + 3 FROM thing WHERE ${sums} > 0) SELECT count(*), max(id) FROM thing`);
    expect(result).toBe("12|52");
  });

  it("keys whose equal values have different bytes are not filtered", async () => {
    const sql = `SELECT count(*) FROM (VALUES (1.0), (2.0), (3.0), (4.0)) o (n)
      WHERE (SELECT id FROM s WHERE s.n = o.n AND id + 1 < 6) > 0`;
    const rows = Array.from({ length: 30 }, (_, i) => [String(i), `${i % 5}.00`]);
    const columns = [...integers("id"), ["n", "numeric"] as const];
    const numerics = new MemoryTables([{ name: "s", columns, primaryKey: ["id"], rows }]);
    expect((await runQuery(numerics, sql)).rows).toEqual([["4"]]);
  });
});

it.each(["", "AND g.n::text = o.text", "AND scale(g.n) = o.id"])(
  "a lookup join keeps groups whole: %s",
  async (and) => {
    const rows = Array.from({ length: 2_000 }, (_, i) => [String(i), `${i >> 1}.${i % 2 === 0 ? "0" : "00"}`]);
    const columns = [...integers("id"), ["n", "numeric"] as const];
    const numerics = new MemoryTables([{ name: "s", columns, primaryKey: ["n", "id"], rows }]);
    const sql = `SELECT g.count FROM (VALUES (1, 1.0, '1.0'), (2, 1.0, '1.00')) o (id, n, text)
    JOIN (SELECT n, count(*) FROM s GROUP BY n) g ON g.n = o.n ${and} LIMIT 1`;
    expect((await runQuery(numerics, sql)).rows).toEqual([["2"]]);
    expect(numerics.counts.scanned).toBeLessThan(10);
  },
);

describe("count(DISTINCT) over many rows counts groups", () => {
  const numerics = ["1.0", "1.00", "2", null, "NaN"];
  const definition: TableDefinition = {
    name: "t",
    columns: [...integers("id", "k"), ["n", "numeric"], ["c", "character(3)"]],
    primaryKey: ["id"],
    rows: Array.from({ length: 40 }, (_, i) => [
      String(i),
      i % 4 === 0 ? null : String(i % 4),
      i % 4 === 3 ? null : (numerics[i % 5] ?? null),
      ["é", "é ", "e"][i % 3] ?? null,
    ]),
  };
  const plain = new MemoryTables([definition]);
  const analyzed = new MemoryTables([{ ...definition, statistics: { rowCount: 1e6, bytes: 0, columns: [] } }]);
  const levelsOf = (of: MemoryTables, sql: string): number =>
    titlesOf(planText(of, sql).operator).filter((title) => title.endsWith("Aggregate")).length;

  it.each([
    ["SELECT count(DISTINCT n) FROM t", 1],
    ["SELECT count(DISTINCT n) FROM t WHERE id + 1 < 0", 1],
    ["SELECT k, count(DISTINCT n) FROM t GROUP BY k ORDER BY 1", 1],
    ["SELECT k, count(DISTINCT k) FROM t GROUP BY k HAVING count(DISTINCT k) > 0 ORDER BY 1", 1],
    ["SELECT k % 2, count(DISTINCT c) FROM t GROUP BY 1 ORDER BY 1", 1],
    ["SELECT count(DISTINCT (k, n)) FROM t", 1],
    ["SELECT id, c, count(DISTINCT n) FROM t GROUP BY id ORDER BY 1", 1],
    ["SELECT count(DISTINCT 6 / (k - 2)) FROM t", 1],
    ["SELECT count(DISTINCT n), count(*) FROM t", 0],
    ["SELECT count(DISTINCT n) FILTER (WHERE k = 3) FROM t", 0],
    ["SELECT k, count(DISTINCT n) FROM t GROUP BY ROLLUP (k) ORDER BY 1, 2", 0],
  ])("%s", async (sql, added) => {
    expect(levelsOf(analyzed, sql) - levelsOf(plain, sql)).toBe(added);
    expect(await outcomeOf(() => runQuery(analyzed, sql))).toEqual(await outcomeOf(() => runQuery(plain, sql)));
  });
});

describe("an OR", () => {
  const sql = `SELECT count(*) FROM sale, thing WHERE (thing.id = sale.thing AND kind = 1 AND amount = 2)
    OR (amount = 3 AND sale.thing = thing.id AND kind = 2)`;

  it("is a join on the equality that all its arms have", async () => {
    expect(titlesOf(planText(tables, sql).operator).join()).toMatch(/Hash Join|Index Scan/);
    expect(await resultOf(sql)).toBe("38");
  });

  it("loses the arms that are never true", async () => {
    const single = "SELECT count(*) FROM sale WHERE id = 3 OR 1 = 0 OR (amount = 2 AND NULL)";
    expect(await resultOf(single)).toBe("1");
    expect(tables.counts.gets + tables.counts.scanned).toBe(1);
    expect(await resultOf("SELECT count(*) FROM sale WHERE 1 = 0 OR (amount = 2 AND false)")).toBe("0");
  });

  it("keeps a shared predicate behind its guards", async () => {
    const guarded = "(amount = 1 AND 6 / amount > 2) OR (amount = 3 AND 6 / amount > 2)";
    expect(await resultOf(`SELECT count(*) FROM sale WHERE ${guarded}`)).toBe("98");
  });
});

it("join-graph/after-its-inputs: a selective table comes before a left join", async () => {
  const sql = `SELECT s.id, t.kind FROM sale s LEFT JOIN thing t ON t.id = s.amount
    JOIN sale first ON s.id = first.id + 1 WHERE first.id = 3`;
  expect(await resultOf(sql)).toBe("4|2");
  expect(tables.counts.gets + tables.counts.scanned).toBe(3);
});

it("join-graph/after-its-inputs: a semi join waits for both tables that it reads", async () => {
  const sql = `SELECT count(*) FROM thing a JOIN sale b ON b.amount = a.kind
    WHERE a.id = 1 AND EXISTS (SELECT FROM thing c WHERE c.id = b.thing AND c.kind = a.kind AND c.id = 6)`;
  expect(await resultOf(sql)).toBe("2");
});

describe("estimates", () => {
  const column = (
    number: number,
    distinct: number,
    histogram: readonly string[],
    frequent: ColumnStatistics["frequent"] = [],
  ): ColumnStatistics => ({
    number,
    nullShare: 0,
    distinct,
    widthBytes: 4,
    frequent,
    histogram,
  });
  const analyzed = new MemoryTables([
    {
      name: "event",
      columns: [...integers("id", "place"), ["day", "date"], ["state", "text"]],
      primaryKey: ["id"],
      indexes: [["state"]],
      rows: [],
      statistics: {
        rowCount: 1_000_000,
        bytes: 0,
        columns: [
          column(1, -1, ["0", "1000000"]),
          column(2, 20, ["0", "20"]),
          column(3, 1461, ["2020-01-01", "2022-01-01", "2024-01-01"]),
          column(4, 11, ["ab", "ac", "öa", "öb"], [{ value: "done", share: 0.9 }]),
        ],
      },
    },
    {
      name: "place",
      columns: integers("id", "zone"),
      primaryKey: ["id"],
      indexes: [["zone"]],
      rows: [],
      statistics: { rowCount: 20, bytes: 0, columns: [column(2, 1, [], [{ value: "1", share: 1 }])] },
    },
  ]);

  it.each([
    ["event WHERE day >= date '2020-01-01' AND day < date '2020-01-01' + interval '1 year'", 250_000],
    ["event WHERE day < timestamptz '2024-01-01' - interval '1 year'", 750_000],
    ["event WHERE id BETWEEN 5 AND 15", 10],
    ["event WHERE id < 2.5 * 1000", 2_500],
    ["event WHERE state = 'done'", 900_000],
    ["event WHERE state IN ('ab', 'öa')", 20_000],
    ["event WHERE state <> 'done'", 100_000],
    ["event WHERE state LIKE 'ö%'", 50_000],
    ["place", 20],
    ["event JOIN place ON place.id = event.place", 1_000_000],
    ["(SELECT place FROM event GROUP BY 1) e", 20],
  ])("%s", (from, rows) => {
    const estimate = planText(analyzed, `SELECT * FROM ${from}`).operator.info.rows;
    expect(Math.abs(estimate / rows - 1)).toBeLessThan(0.1);
  });

  it("the hash table is built on the small table", () => {
    const { operator } = planText(analyzed, "SELECT * FROM place JOIN event ON place.id = event.place");
    expect(titlesOf(operator)).toEqual(["Hash Join", "Seq Scan on event", "Seq Scan on place"]);
  });

  it.each([
    ["'done'", "Seq Scan on event"],
    ["'rare'", "Index Scan using event_state_idx on event"],
    ["$1", "Index Scan using event_state_idx on event"],
    ["$1 ORDER BY id LIMIT 1", "Index Scan using event_state_idx on event"],
  ])("the access path for state = %s", (value, title) => {
    expect(titlesOf(planText(analyzed, `SELECT * FROM event WHERE state = ${value}`, []).operator)).toContain(title);
  });

  it("a small table uses its index, because it may grow before the next ANALYZE", () => {
    expect(planText(analyzed, "SELECT * FROM place WHERE zone = 1").operator.info.title).toContain("Index Scan");
  });
});

describe("a filter on DISTINCT ON", () => {
  const latest = "SELECT id FROM (SELECT DISTINCT ON (id / 10) id / 10 AS ten, id FROM sale ORDER BY 1, id DESC) x";

  it("reaches the index if it reads only the keys", async () => {
    expect(await resultOf("SELECT amount FROM (SELECT DISTINCT ON (id) * FROM sale) x WHERE id = 5")).toBe("3");
    expect(tables.counts.gets + tables.counts.scanned).toBe(1);
  });

  it("does not change which row of a key is returned", async () => {
    expect(await resultOf(`${latest} WHERE ten = 2`)).toBe("29");
    expect(await resultOf(`${latest} WHERE ten = 2 AND id < 25`)).toBe("");
  });
});
