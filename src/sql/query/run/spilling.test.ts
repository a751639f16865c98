/** Operators whose rows do not fit into memory give the same rows, and leave no files behind. */
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { NodeDisk } from "../../../host/node-disk.ts";
import { loadParser } from "../../syntax/parse-statement.ts";
import { MemoryTables } from "../testing/memory-tables.ts";
import { type QueryResult, runQuery } from "../testing/run-query.ts";
import { TemporaryFiles } from "./temporary-files.ts";

const folder = mkdtempSync(join(tmpdir(), "althing-spill-"));
let files: TemporaryFiles;
beforeAll(async () => {
  await loadParser();
  files = await TemporaryFiles.open(new NodeDisk(folder), "rows");
});
afterAll(() => rmSync(folder, { recursive: true }));

const count = 3000;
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
      i % 11 === 0 ? null : `${i % 1000}.50`,
      `text ${i % 1250}`,
      "2024-02-29",
    ]),
  },
]);

/** 12,000 rows, in which most values of n come twice. */
const many = "(SELECT *, a + g * 1500 AS n FROM t, generate_series(1, 4) g) many";

const queries: readonly string[] = [
  "SELECT * FROM t ORDER BY c DESC, a",
  "SELECT b, a FROM t ORDER BY b NULLS FIRST, a LIMIT 5 OFFSET 2500",
  "SELECT c, count(*), sum(b), min(d) FROM t GROUP BY c",
  "SELECT a, max(c) FROM t GROUP BY a HAVING a % 1000 = 1",
  ...["JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"].map(
    (kind) => `SELECT x.a, y.c FROM t x ${kind} (SELECT * FROM t WHERE a > 500) y ON x.b = y.a AND y.d = x.d`,
  ),
  "SELECT a FROM t x WHERE EXISTS (SELECT 1 FROM t y WHERE y.c = x.c AND y.a <> x.a)",
  "SELECT a FROM t x WHERE NOT EXISTS (SELECT 1 FROM t y WHERE y.a = x.b)",
  `SELECT DISTINCT n, c FROM ${many} ORDER BY c DESC, n`,
  `SELECT DISTINCT ON (n) n, a, g FROM ${many} ORDER BY n DESC, g, a`,
  ...["UNION", "INTERSECT", "INTERSECT ALL", "EXCEPT", "EXCEPT ALL"].map(
    (operation) => `SELECT n, d FROM ${many} ${operation} SELECT n + 500, d FROM ${many} WHERE g <> 2`,
  ),
  `SELECT a, g, sum(n) OVER (PARTITION BY b), rank() OVER (PARTITION BY c ORDER BY n) FROM ${many}`,
];

describe("with 300 kB of memory", () => {
  it.each(queries)("%s", async (sql) => {
    const lines = ({ rows }: QueryResult): readonly string[] => {
      const all = rows.map((row) => row.join("|"));
      return /ORDER BY [^)]*$/.test(sql) ? all : all.sort();
    };
    const wanted = lines(await runQuery(tables, sql));
    const got = lines(await runQuery(tables, sql, undefined, { memoryBytesMax: 300_000, temporaryFiles: files }));
    expect(got.length).toBe(wanted.length);
    expect(got).toEqual(wanted);
    expect(readdirSync(join(folder, "rows"))).toEqual([]);
  });
});
