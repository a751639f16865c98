/** Operators whose rows do not fit into memory give the same rows, and leave no files behind. */
// @slow
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { userAccount } from "../../../base/ledger.ts";
import { NodeDisk } from "../../../host/node-disk.ts";
import { loadParser } from "../../syntax/parse-statement.ts";
import { loopOptions } from "../loops/loop-options.ts";
import type { Execution } from "../query-plan.ts";
import { MemoryTables } from "../testing/memory-tables.ts";
import { type QueryResult, runQuery } from "../testing/run-query.ts";
import { RowFormat } from "./row-file.ts";
import { workUnitsMax } from "./runtime.ts";
import type { SqlError } from "../../sql-error.ts";
import { type RowsFile, type RowsFiles, TemporaryFile, TemporaryFiles } from "./temporary-files.ts";

const folder = mkdtempSync(join(tmpdir(), "althing-spill-"));
let files: RowsFiles;
beforeAll(async () => {
  await loadParser();
  files = (await TemporaryFiles.open(new NodeDisk(folder), "rows")).of(userAccount("ada"));
});
afterAll(() => rmSync(folder, { recursive: true }));

const count = 1000;
const tables = new MemoryTables([
  {
    name: "t",
    columns: [
      ["a", "integer"],
      ["b", "numeric"],
      ["c", "text"],
      ["d", "date"],
    ],
    rows: Array.from({ length: count }, (_, i) => [
      String((i * 7919) % count),
      i % 11 === 0 ? null : `${i % 300}.50`,
      `text ${i % 700}`,
      "2024-02-29",
    ]),
  },
  {
    name: "k",
    columns: [["id", "integer"]],
    primaryKey: ["id"],
    rows: Array.from({ length: count }, (_, i) => [String(i)]),
  },
  {
    name: "pairs",
    columns: [
      ["k", "integer"],
      ["id", "integer"],
      ["c", "text"],
    ],
    primaryKey: ["k", "id"],
    rows: Array.from({ length: count }, (_, i) => [String(i % 2), String(i), "long ".repeat(20)]),
  },
]);

/** 4,000 rows, in which most values of n come twice. */
const many = "(SELECT *, a + g * 500 AS n FROM t, generate_series(1, 4) g) many";

const queries: readonly string[] = [
  "SELECT * FROM t ORDER BY c DESC, a",
  "SELECT to_json(r) FROM (SELECT s AS r FROM (SELECT a, c AS größe FROM t) s ORDER BY größe, a OFFSET 1) sorted",
  "SELECT b, a FROM t ORDER BY b NULLS FIRST, a LIMIT 5 OFFSET 800",
  "SELECT c, count(*), sum(b), min(d) FROM t GROUP BY c",
  "SELECT a, max(c) FROM t GROUP BY a HAVING max(b) > 290",
  ...["JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"].map(
    (kind) => `SELECT x.a, y.c FROM t x ${kind} (SELECT * FROM t WHERE a > 100) y ON x.b = y.a AND y.d = x.d`,
  ),
  "SELECT a FROM t x WHERE EXISTS (SELECT 1 FROM t y WHERE y.c = x.c AND y.a <> x.a)",
  "SELECT a FROM t x WHERE NOT EXISTS (SELECT 1 FROM t y WHERE y.a = x.b AND y.c <> x.c)",
  `SELECT DISTINCT n, c FROM ${many} ORDER BY c DESC, n`,
  `SELECT DISTINCT ON (n) n, a, g FROM ${many} ORDER BY n DESC, g, a`,
  ...["UNION", "INTERSECT", "INTERSECT ALL", "EXCEPT", "EXCEPT ALL"].map(
    (operation) => `SELECT n, d FROM ${many} ${operation} SELECT n + 200, d FROM ${many} WHERE g <> 2`,
  ),
  `SELECT a, g, sum(n) OVER (PARTITION BY b), rank() OVER (PARTITION BY c ORDER BY n) FROM ${many}`,
  // No group is returned twice, although its key is volatile.
  `SELECT count(*) - count(DISTINCT r), sum(rows) FROM (SELECT floor(random() * 2000) AS r, count(*) AS rows FROM ${many} GROUP BY 1) s`,
  // More runs than are merged in one step.
  "SELECT g % 7, g FROM generate_series(1, 20000) g ORDER BY g % 7 LIMIT 9000 OFFSET 19000",
  // One partition of a window.
  `SELECT a, g, row_number() OVER w, lag(c, 1500) OVER w, lead(n) OVER w, sum(b) OVER w, ntile(7) OVER w FROM ${many} WINDOW w AS (ORDER BY n, g)`,
  `SELECT a, g, count(*) OVER (), cume_dist() OVER (ORDER BY g), last_value(n) OVER (ORDER BY n RANGE BETWEEN 9 PRECEDING AND 700 FOLLOWING) FROM ${many}`,
  `SELECT a, g, sum(a) OVER (ORDER BY n GROUPS BETWEEN 2 PRECEDING AND 1 FOLLOWING EXCLUDE TIES) FROM ${many}`,
  `SELECT n, c, count(*), sum(b), grouping(n, c) FROM ${many} GROUP BY CUBE (n, c)`,
  `SELECT count(DISTINCT n), count(DISTINCT b), md5(string_agg(c, ',' ORDER BY n DESC, g)), percentile_disc(0.3) WITHIN GROUP (ORDER BY n) FROM ${many}`,
  `SELECT c, array_agg(DISTINCT n ORDER BY n DESC) FILTER (WHERE a % 3 > 0), count(DISTINCT g) FROM ${many} GROUP BY ROLLUP (c)`,
  `SELECT a FROM t WHERE a * 3 NOT IN (SELECT n + g * 3000 - 3000 FROM ${many})`,
  `SELECT a, (a * 5, b) IN (SELECT n, b FROM ${many}), a * 300 > ALL (SELECT n FROM ${many}) FROM t WHERE a < 12`,
  `SELECT a, 4000 = ANY (SELECT n * x.a FROM ${many}) FROM t x WHERE a < 4`,
  `WITH m AS (SELECT * FROM ${many}) SELECT x.n, y.c FROM m x JOIN m y ON x.a = y.n AND y.g = 1`,
  // A CTE that is kept between rescans, and never read to its end.
  `SELECT id, (WITH m AS MATERIALIZED (SELECT n, c FROM ${many} ORDER BY n, c) SELECT c FROM m OFFSET id * 700 LIMIT 1) FROM k WHERE id < 4`,
  `WITH RECURSIVE r (n, c) AS (SELECT n, c FROM ${many} UNION SELECT n / 2, c FROM r WHERE n > 700) SELECT * FROM r`,
  ...["JOIN", "FULL JOIN"].flatMap((kind) => [
    `SELECT x.a, n FROM (SELECT a FROM t WHERE a < 4) x ${kind === "JOIN" ? "LEFT" : "RIGHT"} JOIN ${many} ON n < x.a * 400`,
    // Half of the rows have one key, and the others none.
    `SELECT x.a, y.c FROM (SELECT a FROM t, generate_series(1, 1 + 0 * random()::int)) x ${kind} (SELECT nullif(g % 2, 0) AS k, c FROM ${many}) y ON x.a = y.k`,
  ]),
  // 0 and -1 have the same hash.
  `SELECT x.a, y.n FROM (SELECT a - 1 AS a FROM t, generate_series(1, 1 + 0 * random()::int)) x FULL JOIN (SELECT -(g % 2) AS k, n FROM ${many}) y ON x.a = y.k AND nullif(y.n % 3, 0) > 1`,
  `SELECT k.id, n FROM k LEFT JOIN ${many} ON k.id - 1 = -(g % 2) ORDER BY k.id`,
  // The hashes of these two keys differ only in the bits of the last partitioning level.
  `SELECT x, y.n FROM generate_series(26082, 26082 + 1) x FULL JOIN (SELECT CASE WHEN n = 501 THEN 33626 ELSE 26082 END AS k, n FROM ${many}) y ON x = y.k`,
  // A volatile key must not be evaluated once for the partition and again for the probe.
  "SELECT count(y.c) > 300 FROM t x LEFT JOIN t y ON y.a = (x.a + floor(random() * 1000)::int) % 1000 AND y.d = x.d",
  // The rows of a correlated subquery for all keys: groups, and many rows of one key.
  "SELECT a, (SELECT max(c) FROM t y WHERE y.a = x.a * 7), (SELECT count(*) FROM t y WHERE y.c = x.c) FROM t x WHERE a < 200",
  "SELECT id, (SELECT min(y.c || y.id) FROM pairs y WHERE y.k + 0 = k.id AND y.id > k.id) FROM k WHERE id < 5",
  // The order of the left side.
  `SELECT k.id, n FROM k LEFT JOIN ${many} ON k.id = n % 1300 ORDER BY k.id`,
  `SELECT k.id, n FROM k LEFT JOIN ${many} ON k.id = g % 2 AND n % 1500 = k.id ORDER BY k.id`,
  "SELECT k.id, pairs.id FROM k JOIN pairs ON pairs.k = k.id AND pairs.c > k.id::text",
];

describe("with 50 kB of memory", () => {
  it.each(queries)("%s", async (sql) => {
    const lines = ({ rows }: QueryResult): readonly string[] => {
      const all = rows.map((row) => row.join("|"));
      return /ORDER BY [^)]*$/.test(sql) ? all : all.sort();
    };
    const wanted = lines(await runQuery(tables, sql, undefined, { loops: loopOptions.off }));
    const create = vi.spyOn(files, "create").mockClear();
    const got = lines(await runQuery(tables, sql, undefined, { memoryBytesMax: 50_000, temporaryFiles: files }));
    expect(create).toHaveBeenCalled();
    expect(got.length).toBe(wanted.length);
    expect(got).toEqual(wanted);
    expect(readdirSync(join(folder, "rows"))).toEqual([]);
  });

  it.each([
    ["rank() OVER (ORDER BY g / 3)", "1 1 3 3"],
    ["count(*) OVER (ORDER BY g RANGE 1 PRECEDING)", "1 2 2 2"],
    ["count(*) OVER (ORDER BY g GROUPS 2 PRECEDING)", "1 2 3 3"],
    ["lag(g, g % 3, 0) OVER (ORDER BY g)", "0 0 3 3"],
  ])("a window reads several long rows for one result: %s", async (call, wanted) => {
    using read = vi.spyOn(TemporaryFile.prototype, "read");
    const pause = async (): Promise<void> => expect(read.mock.calls.length).toBeLessThan(200);
    const long = "SELECT g, repeat('x', 1100000 + g) AS c FROM generate_series(1, 4) g OFFSET 0";
    const sql = `SELECT ${call}, length(c) FROM (${long}) long`;
    const { rows } = await runQuery(tables, sql, undefined, { memoryBytesMax: 50_000, temporaryFiles: files, pause });
    expect(read).toHaveBeenCalled();
    expect(rows.map(([value]) => value).join(" ")).toBe(wanted);
  });

  it("leaves no files after an error", async () => {
    const sql = `WITH m AS (SELECT * FROM ${many}) SELECT 1 / (a - 7) FROM m WHERE -a NOT IN (SELECT n FROM m)`;
    const run = runQuery(tables, sql, undefined, { memoryBytesMax: 50_000, temporaryFiles: files });
    await expect(run).rejects.toMatchObject({ sqlState: "22012" });
    expect(readdirSync(join(folder, "rows"))).toEqual([]);
  });
});

describe("executor/yield-regularly: between two pauses", () => {
  const numbers = "generate_series(1, 30000) g";
  it.each([
    `SELECT max(r) FROM (SELECT rank() OVER (ORDER BY -g) AS r FROM ${numbers}) s`,
    `SELECT count(*) FROM ${numbers} JOIN generate_series(1, 30000) h ON g = h`,
    `SELECT count(DISTINCT g) FROM ${numbers}`,
  ])("few rows go to files or come from them: %s", async (sql) => {
    let [rows, rowsMost] = [0, 0];
    const { write, readRows } = RowFormat.prototype;
    using _writes = vi.spyOn(RowFormat.prototype, "write").mockImplementation(function (this: RowFormat, ...args) {
      rowsMost = Math.max(rowsMost, ++rows);
      write.apply(this, args);
    });
    using _reads = vi.spyOn(RowFormat.prototype, "readRows").mockImplementation(function (this: RowFormat, ...args) {
      const found = readRows.apply(this, args);
      rowsMost = Math.max(rowsMost, (rows += found.rows.length));
      return found;
    });
    const pause = async (): Promise<void> => void (rows = 0);
    await runQuery(tables, sql, undefined, { memoryBytesMax: 1_000_000, temporaryFiles: files, pause });
    expect(rowsMost).toBeLessThan(2 * workUnitsMax);
    expect(rowsMost).toBeGreaterThan(0);
  });

  it("a set of keys writes few pieces of its file", async () => {
    using append = vi.spyOn(TemporaryFile.prototype, "append");
    const counts = [0];
    const pause = async (): Promise<void> => void counts.push(append.mock.calls.length);
    const sql = `SELECT 0 NOT IN (SELECT g FROM ${numbers})`;
    await runQuery(tables, sql, undefined, { memoryBytesMax: 1_000_000, temporaryFiles: files, pause });
    expect(Math.max(...counts.map((count, i) => count - (counts[i - 1] ?? 0)))).toBeLessThan(3);
  });
});

describe.each([
  ...["INTERSECT ALL", "EXCEPT", "UNION"].map(
    (operation) => `SELECT n FROM ${many} ${operation} SELECT n FROM ${many}`,
  ),
  `SELECT n, count(*) FROM ${many} GROUP BY n`,
  "SELECT g FROM generate_series(1, 12000) g FULL JOIN generate_series(1, 12000) h ON g = h",
])("with partitions of few rows: %s", (sql) => {
  const options = (): Partial<Execution> => ({ memoryBytesMax: 5_000, temporaryFiles: files, loops: loopOptions.off });

  it("checks for cancellation before each file, and creates no empty one", async () => {
    using create = vi.spyOn(files, "create").mockClear();
    using append = vi.spyOn(TemporaryFile.prototype, "append");
    let [checkedCount, uncheckedMax] = [0, 0];
    const check = (): void => {
      uncheckedMax = Math.max(uncheckedMax, create.mock.calls.length - checkedCount);
      checkedCount = create.mock.calls.length;
    };
    await runQuery(tables, sql, undefined, { ...options(), check });
    check();
    expect(uncheckedMax).toBe(1);
    expect(new Set(append.mock.contexts).size).toBe(create.mock.calls.length);
  });

  it("leaves no files if one cannot be created", async () => {
    let created = 0;
    const create = (): Promise<RowsFile> =>
      ++created > 5 ? Promise.reject(new Error("too many open files")) : files.create();
    const run = runQuery(tables, sql, undefined, { ...options(), temporaryFiles: { create } });
    await expect(run).rejects.toThrow("too many open files");
    expect(readdirSync(join(folder, "rows"))).toEqual([]);
  });
});

it("temporary-files/leave-reserve, temporary-files/user-share: one user leaves room for writes and for others", async () => {
  const disk = new NodeDisk(folder);
  let [dataBytes, fileBytes] = [0, 0];
  vi.spyOn(disk, "freeBytes").mockImplementation(() => Promise.resolve(16_400 - dataBytes - fileBytes));
  const all = await TemporaryFiles.open(disk, "reserve", 3_200);
  const fill = async (user: string) => {
    const [file, before] = [await all.of(userAccount(user)).create(), fileBytes];
    try {
      for (; ; fileBytes += 100) await file.append(new Uint8Array(100));
    } catch (error) {
      return { file, outcome: [fileBytes - before, (error as SqlError).sqlState] };
    }
  };
  const [ada, bob] = [await fill("ada"), await fill("bob")];
  expect([ada.outcome, bob.outcome]).toEqual([
    [8_000, "53100"],
    [800, "53100"],
  ]);
  for (const { file } of [ada, bob]) await file.remove();
  [dataBytes, fileBytes] = [10_000, 0];
  const full = await fill("ada");
  expect(full.outcome).toEqual([0, "53100"]);
  dataBytes = 0;
  const again = await fill("ada");
  expect(again.outcome).toEqual([8_000, "53100"]);
  for (const { file } of [full, again]) await file.remove();
});
