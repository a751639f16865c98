import { beforeAll, expect, it } from "vitest";
import { loadParser } from "../../syntax/parse-statement.ts";
import { MemoryTables } from "../testing/memory-tables.ts";
import { runQuery } from "../testing/run-query.ts";

beforeAll(loadParser);

const tables = new MemoryTables([]);

it.each([
  ["int8", "int4"],
  ["int4", "int8"],
  ["int2", "int4"],
  ["float4", "float8"],
])("NOT IN looks up %s in a hash set of %s", async (outer, inner) => {
  const pausesWith = async (type: string): Promise<number> => {
    let pauses = 0;
    const sql = `SELECT count(*) FROM generate_series(1, 3000) g
      WHERE g::${outer} NOT IN (SELECT (2 * h)::${type} FROM generate_series(1, 3000) h)`;
    const { rows } = await runQuery(tables, sql, undefined, {
      pause: async () => {
        pauses++;
      },
    });
    expect(rows).toEqual([["1500"]]);
    return pauses;
  };
  expect(await pausesWith(inner)).toBeLessThanOrEqual(2 * (await pausesWith(outer)) + 2);
});

it("IN compares different types in the wider one", async () => {
  const from = "FROM generate_series(1, 20) g";
  const sql = `SELECT 4294967297 IN (SELECT g ${from}), 1 IN (SELECT g + 4294967296 ${from}),
    0.1::float4 IN (SELECT (g / 10.0)::float8 ${from}), 0.5::float4 IN (SELECT (g / 10.0)::float8 ${from}),
    3::int8 IN (SELECT nullif(g, 3) ${from}), (2::int8, 2::int2) IN (SELECT g, g ${from})`;
  expect((await runQuery(tables, sql)).rows).toEqual([["f", "f", "f", "t", null, "t"]]);
});
