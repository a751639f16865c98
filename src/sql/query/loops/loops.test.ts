/** The limits and the work of generated loops. `loops-differential.test.ts` compares their results with closures. */
// @slow
import { beforeAll, beforeEach, describe, expect, test, vi } from "vitest";
import { assert } from "../../../base/assert.ts";
import { Budget } from "../../budget/budget.ts";
import { MemoryPool } from "../../budget/memory-pool.ts";
import { MemoryServer } from "../../session/testing/memory-server.ts";
import { loadParser } from "../../syntax/parse-statement.ts";
import { testEnvironment } from "../../values/testing/test-environment.ts";
import { MemoryTables, type TableDefinition } from "../testing/memory-tables.ts";
import { runQuery } from "../testing/run-query.ts";
import { ColumnStore, ColumnWriter } from "./column-writer.ts";
import { CACHED_LOOPS_MAX, LoopCache, loopCache } from "./generated-code.ts";
import { hashKeys, KeyIndex, NO_SLOT } from "./key-index.ts";
import { loopOptions } from "./loop-options.ts";
import { RowDecoder } from "./row-loop.ts";
import { columnOf, TYPED_BYTES_MAX, TYPED_ROWS_MAX } from "./typed-batch.ts";

beforeAll(loadParser);
beforeEach(() => loopCache.clear());

/** `columns`: as in `a int4, b text`. */
function table(name: string, columns: string, count: number, row: (i: number) => readonly unknown[]): TableDefinition {
  return {
    name,
    columns: columns.split(", ").map((column) => column.split(" ") as [string, string]),
    rows: Array.from({ length: count }, (_, i) => row(i).map(String)),
  };
}

function tablesOf(...definitions: readonly TableDefinition[]): MemoryTables {
  return Object.assign(new MemoryTables(definitions), { pageRows: 200, programRows: 1_024 });
}

async function lines(tables: MemoryTables, sql: string, loops = loopOptions.on): Promise<readonly string[]> {
  return (await runQuery(tables, sql, undefined, { loops })).rows.map((row) => row.join(" "));
}

/** How many rows `run` evaluates in each way. */
async function rowsEvaluated(run: () => Promise<unknown>): Promise<typeof loopCache.rows> {
  const { generated, closures } = loopCache.rows;
  await run();
  return { generated: loopCache.rows.generated - generated, closures: loopCache.rows.closures - closures };
}

describe("loops/no-data-in-code", () => {
  const hostile = [
    "'; globalThis.injected = 1; '",
    '"); globalThis.injected = 1; ("',
    "*/ globalThis.injected = 1 /*",
    "`$\u007bglobalThis.injected = 1}`",
    "\u2028globalThis.injected = 1\n",
    "globalThis.injected = 1",
    "__proto__",
    "é😀%_",
  ];

  test("the source depends neither on constants nor on names", async () => {
    const sources = new Set<string>();
    for (const [i, text] of hostile.entries()) {
      const [name, literal] = [`"${text.replaceAll('"', '""')}"`, `'${text.replaceAll("'", "''")}'`];
      const rows = Array.from({ length: 400 }, (_, n) => [n % 2 === 0 ? text : "other", "1000.5"]);
      const tables = tablesOf({
        name: text,
        columns: [
          [text, "text"],
          ["n", "numeric"],
        ],
        rows,
      });
      const sql = `SELECT count(*), sum(CASE WHEN ${name} LIKE ${literal} THEN n * ${i + 1}.${"0".repeat(i + 1)} END) AS ${name}
        FROM ${name} WHERE ${name} = ${literal} AND ${name} IN (${literal}, 'x') AND n > ${777 + i}`;
      loopCache.clear();
      expect(await lines(tables, sql)).toEqual([`200 ${200_100 * (i + 1)}.${"0".repeat(i + 2)}`]);
      expect(loopCache.sources.length).toBeGreaterThanOrEqual(2);
      sources.add(loopCache.sources.toSorted().join("\n"));
    }
    expect(sources.size).toBe(1);
    expect(globalThis).not.toHaveProperty("injected");
  });

  test("a source with a string is rejected", () => {
    expect(() => new LoopCache().compile('return "text";')).toThrow("loops/no-data-in-code");
  });
});

test("LoopCache evicts the least recently used function", () => {
  const cache = new LoopCache();
  const first = cache.compile("return 0;");
  for (let i = 1; i < 2 * CACHED_LOOPS_MAX; i++) {
    cache.compile(`return ${i};`);
    expect(cache.compile("return 0;")).toBe(first);
  }
  expect(cache.sources).toHaveLength(CACHED_LOOPS_MAX);
  expect(cache.sources).not.toContain("return 1;");
  for (let i = 0; i < 5; i++) cache.compile(`return ${i};${" ".repeat(1_000_000)}`);
  expect(cache.sources).toHaveLength(2);
});

describe("loops/exact-integers", () => {
  const tables = tablesOf(
    table("t", "n numeric, i int8", 600, (i) => [i === 500 ? "0.001" : "900719925474.09", 2 ** 52 + 1]),
  );

  test.each([
    ["sum(n)", "539531235358979.911"],
    ["sum(i)", "2702159776422298200"],
    ["max(n * n)", "811296384146050243711261.3281"],
    ["max(i + i + 1)", "9007199254740995"],
  ])("%s continues beyond 2^53", async (call, expected) => {
    expect(await lines(tables, `SELECT ${call} FROM t`, loopOptions.off)).toEqual([expected]);
    expect(await lines(tables, `SELECT ${call} FROM t`)).toEqual([expected]);
  });

  test("accumulators/fold-in-order: generated code resumes after an overflow", async () => {
    const { closures } = await rowsEvaluated(() => lines(tables, "SELECT sum(n) FROM t"));
    expect(closures).toBeGreaterThan(0);
    expect(closures).toBeLessThan(30);
  });
});

describe("common queries", () => {
  const tables = tablesOf(
    table(
      "f",
      "id int4, k int8, price numeric(9,2), day date, at timestamp, mode bpchar(6), note varchar(20)",
      1_200,
      (i) => [
        i,
        i % 100,
        i / 4,
        `${1990 + (i % 9)}-03-01`,
        `${1990 + (i % 9)}-03-01 10:00`,
        ["AIR", "RAIL"][i % 2],
        `nöte ${(i * 7_919) % 1_200}`,
      ],
    ),
    table("d", "k int4, name text", 100, (i) => [i, `name ${i}`]),
  );

  test.each([
    "SELECT id FROM f WHERE day < date '1995-01-01' + interval '1 year' AND at >= day AND price BETWEEN 5 AND 7.5",
    "SELECT mode, extract(year FROM day), sum(price * (1 - 0.05)), avg(k) FROM f GROUP BY 1, 2",
    "SELECT count(*) FILTER (WHERE note LIKE '%ö_e 1%'), max(at) FROM f WHERE mode IN ('AIR', 'SHIP') OR id % 7 = 0",
    "SELECT min(note), max(note), max(mode) FROM f",
    "SELECT name, sum(CASE WHEN substring(note FROM 6 FOR 1) = '1' THEN price ELSE 0 END) FROM f JOIN d USING (k) GROUP BY 1",
  ])("run in generated code: %s", async (sql) => {
    const { generated, closures } = await rowsEvaluated(() => lines(tables, sql));
    expect(generated).toBeGreaterThanOrEqual(800);
    expect(closures).toBeLessThan(generated / 10);
  });

  test.each([
    "SELECT count(*) FROM f JOIN d USING (k) WHERE name = 'name 7'",
    "SELECT count(*) FROM f WHERE k IN (SELECT k FROM d WHERE name = 'name 7')",
    "SELECT count(*) FROM d WHERE name = 'name 7' AND NOT EXISTS (SELECT FROM f WHERE f.k = d.k AND id < d.k)",
    "SELECT n FROM d, (SELECT k, max(id) AS n FROM f GROUP BY k) g WHERE g.k = d.k AND name = 'name 7'",
  ])("key filters keep the rows without a match in the tablets: %s", async (sql) => {
    const sentBy = async (loops: typeof loopOptions.on): Promise<readonly [readonly string[], number]> => {
      const before = tables.programs.rows;
      return [await lines(tables, sql, loops), tables.programs.rows - before];
    };
    const [[expected, all], [rows, filtered]] = [await sentBy(loopOptions.off), await sentBy(loopOptions.on)];
    expect(rows).toEqual(expected);
    expect(all).toBeGreaterThanOrEqual(400);
    expect(filtered).toBeLessThan(all / 10);
  });

  test.each([
    "SELECT sum(a.price * b.price) FROM f a JOIN f b ON a.mode = b.mode WHERE a.id < 200",
    "SELECT count(*) FROM f a WHERE a.id < 200 AND NOT EXISTS (SELECT FROM f b WHERE a.mode = b.mode AND a.id < -b.id)",
  ])("executor/yield-regularly, executor/session-budget: %s", async (sql) => {
    const budget = new Budget();
    using hold = vi.spyOn(budget, "hold");
    using release = vi.spyOn(budget, "release");
    let [before, most] = [loopCache.rows.generated, 0];
    const pause = (): Promise<void> | undefined => {
      most = Math.max(most, loopCache.rows.generated - before);
      before = loopCache.rows.generated;
      return budget.pause();
    };
    const environment = { ...testEnvironment(), budget };
    const { generated } = await rowsEvaluated(() => runQuery(tables, sql, undefined, { environment, pause }));
    await pause();
    expect(generated).toBeGreaterThan(100_000);
    expect(most).toBeLessThan(20_000);
    const total = (calls: readonly (readonly (number | undefined)[])[]): number =>
      calls.reduce((sum, [bytes = 0]) => sum + bytes, 0);
    expect(total(hold.mock.calls)).toBeGreaterThan(2_000);
    expect(total(release.mock.calls)).toBe(total(hold.mock.calls));
  });

  test.each(["SELECT count(*) FROM f a JOIN f b USING (note)", "SELECT note, sum(price) FROM f GROUP BY 1"])(
    "executor/memory-limit: %s",
    async (sql) => {
      await expect(runQuery(tables, sql, undefined, { memoryBytesMax: 20_000 })).rejects.toMatchObject({
        sqlState: "53200",
      });
    },
  );
});

test("typed-batch/borrowed: a decoded bytea does not change with the next batch", () => {
  const { types, budget } = testEnvironment();
  const type = types.byName("bytea");
  assert(type !== undefined, "a built-in type");
  const writer = new ColumnWriter();
  const decoder = new RowDecoder([{ id: 1, type }], [0], types);
  const rows = [1, 2].map((byte) => {
    writer.clear();
    writer.addValue(Uint8Array.of(byte), type, types);
    return decoder.row({ length: 1, columns: [columnOf(writer)] }, 0, { budget });
  });
  expect(rows).toEqual([[Uint8Array.of(1)], [Uint8Array.of(2)]]);
});

const listOf = (count: number, item: (i: number) => string, separator = ", "): string =>
  Array.from({ length: count }, (_, i) => item(i)).join(separator);

test("the source of a loop stays short if every level of an expression has many arguments", async () => {
  let nested = "a";
  for (let i = 0; i < 20; i++) nested = `coalesce(${nested}, ${listOf(100, () => "a")}, ${i})`;
  const tables = tablesOf(table("t", "a int4", 3, (i) => [i]));
  expect(await lines(tables, `SELECT sum(${nested.replaceAll(", a", ", nullif(a, 1)")}) FROM t`)).toEqual(["3"]);
  expect(Math.max(...loopCache.sources.map(({ length }) => length))).toBeLessThan(40_000);
});

describe("typed-batch/bounded", () => {
  /** The most bytes that one batch has added to a store. */
  async function largestCopy(run: () => Promise<void>): Promise<number> {
    let largest = 0;
    const { add } = ColumnStore.prototype;
    using _ = vi.spyOn(ColumnStore.prototype, "add").mockImplementation(function (this: ColumnStore, ...args) {
      const { size } = this;
      add.apply(this, args);
      largest = Math.max(largest, this.size - size);
    });
    await run();
    return largest;
  }

  const joinWith = (columns: number, output: (i: number) => string, rest = ""): string =>
    `SELECT count(*) FROM t a LEFT JOIN (SELECT id + 0 AS id, ${listOf(columns, (i) => `${output(i)} AS c${i}`)}
    FROM t ${rest}) b ON a.id = b.id WHERE ${listOf(columns, (i) => `c${i} IS NULL`, " OR ")}`;

  test("a long default of an added column", async () => {
    const server = new MemoryServer();
    const session = await server.connect(server.newServer(2, { plainRows: 1 }));
    await session.run(`CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 100);
      ALTER TABLE t ADD note text DEFAULT repeat('x', 50000)`);
    const largest = await largestCopy(async () => {
      expect(await session.run("SELECT count(note || random()) FROM t")).toEqual(["100"]);
    });
    expect(largest).toBeGreaterThan(TYPED_BYTES_MAX / 2);
    expect(largest).toBeLessThan(2 * TYPED_BYTES_MAX);
  });

  test("a column that a projection repeats", async () => {
    const tables = tablesOf(table("t", "id int4, note text", 100, (i) => [i, "x".repeat(1_000)]));
    const largest = await largestCopy(async () => {
      const sql = joinWith(50, () => "note");
      expect(await lines(tables, sql)).toEqual(["0"]);
    });
    expect(largest).toBeGreaterThan(TYPED_BYTES_MAX / 2);
    expect(largest).toBeLessThan(2 * TYPED_BYTES_MAX);
  });

  test.each([
    ["repeated", joinWith(100, () => "note")],
    ["computed", joinWith(100, (i) => `coalesce(note, '${i}')`)],
    ["from a row operator", joinWith(100, () => "note", "OFFSET 0")],
  ])("one row fails before it is copied, if its columns are %s", async (_, sql) => {
    const tables = tablesOf(table("t", "id int4, note text", 1, (i) => [i, "x".repeat(100_000)]));
    const budget = new Budget({ pool: new MemoryPool({ bytesMax: 2_000_000, statementBytesMax: 2_000_000 }) });
    using addValue = vi.spyOn(ColumnWriter.prototype, "addValue");
    using addBytes = vi.spyOn(ColumnWriter.prototype, "addBytes");
    const overrides = { loops: loopOptions.on, environment: { ...testEnvironment(), budget } };
    await expect(runQuery(tables, sql, undefined, overrides)).rejects.toMatchObject({ sqlState: "53200" });
    expect(addValue.mock.calls.length + addBytes.mock.calls.length).toBeLessThan(30);
  });
});

test("typed-keys/bounded-probes: keys that collide are left to the row operators", async () => {
  const keys: number[] = [];
  const [writer, hashes] = [new ColumnWriter(), new Int32Array(TYPED_ROWS_MAX)];
  for (let first = 0; keys.length < 300; first += TYPED_ROWS_MAX) {
    writer.clear();
    for (let i = 0; i < TYPED_ROWS_MAX; i++) writer.addInteger(first + i);
    hashKeys({ length: TYPED_ROWS_MAX, columns: [columnOf(writer)] }, [{ position: 0, isPadded: false }], hashes);
    for (let i = 0; i < TYPED_ROWS_MAX; i++) if ((hashes[i] ?? 0) >>> 22 === 0) keys.push(first + i);
  }
  const tables = tablesOf(table("t", "k int4", keys.length, (i) => [keys[i]]));
  tables.programRows = undefined;
  for (const sql of ["SELECT a.k FROM t a JOIN t b USING (k)", "SELECT k FROM t GROUP BY k"]) {
    using slotOf = vi.spyOn(KeyIndex.prototype, "slotOf");
    expect(await lines(tables, sql)).toEqual(keys.map(String));
    expect(slotOf).toHaveReturnedWith(NO_SLOT);
  }
});

test("a session reads added, dropped, long and enum columns alike with each setting", async () => {
  const server = new MemoryServer();
  const session = await server.connect(server.newServer(2, { plainRows: 1 }));
  const fillers = Array.from({ length: 260 }, (_, i) => `f${i} int`).join(", ");
  const created = await session.run(`
    create type mood as enum ('sad', 'glad');
    create table t (id int primary key, gone int, note text, data bytea[]);
    insert into t select i, i, repeat('é', (array[1, 200, 40000])[1 + i % 3]), array[i::text::bytea] from generate_series(1, 9) i;
    alter table t drop column gone, add column m mood default 'glad', add column late numeric default 1.50;
    insert into t values (10, null, null, null, null), (11, '', '{}', 'sad', 2);
    create table prices as select i::money as price from generate_series(1, 11) i;
    create table wide (${fillers}, id int);
    insert into wide (f3, id) select nullif(i % 3, 0), i from generate_series(1, 11) i`);
  expect(created.at(-1)).toBe("INSERT 0 11");
  const queries = [
    "select m, sum(late), sum(length(note)), count(f3), max(data::text) from t join wide on t.id + 0 = wide.id group by m order by m",
    "select id, data, m, late from t where late > 1 and m <> 'sad'",
    "select sum(f3), sum(id) from wide where f259 is null",
    "select sum(price) + 1::money from prices",
  ];
  const results = [];
  for (const setting of ["off", "on"]) {
    await session.run(`set althing.generated_loops = ${setting}`);
    const rows: unknown[] = [];
    const { generated } = await rowsEvaluated(async () => {
      for (const sql of queries) rows.push(await session.rows(sql));
    });
    expect(generated > 0).toBe(setting === "on");
    expect(rows.filter((one) => !Array.isArray(one))).toEqual([]);
    results.push(rows);
    const [plan] = await session.run(
      "explain analyze select count(*) from t join wide on t.id + 0 = wide.id where f3 = 1",
    );
    expect(plan).toMatch(/Hash Join .*actual .*rows=4 loops=1/);
  }
  expect(results[1]).toEqual(results[0]);
  expect(await session.run("select sum(late) from t; select count(*) from t where m = 'glad'")).toEqual(["15.50", "9"]);
  expect(await session.run("set althing.generated_loops = always")).toEqual([expect.stringMatching(/^22023/)]);
});
