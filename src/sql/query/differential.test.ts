/**
 * Random queries over random small tables, here and in PostgreSQL (as WASM, in this process): the same rows, types and
 * SQLSTATEs. Also TLP and NoREC.
 * `protocols/pg/over-the-wire.test.ts` does the same with PostgreSQL 17, which decides.
 *
 * `ALTHING_LONG=1` runs many seeds. `SQL_SEED=17` runs one.
 */
// @slow
import { PGlite } from "@electric-sql/pglite";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Prng } from "../../base/prng.ts";
import { loadParser } from "../syntax/parse-statement.ts";
import { type LoopOptions, loopOptions } from "./loops/loop-options.ts";
import { createSql, MemoryTables } from "./testing/memory-tables.ts";
import { checkPartitionedRows } from "./testing/partitioned-rows.ts";
import { randomJoin, withRandomStatistics } from "./testing/random-joins.ts";
import { pageTables, randomPage } from "./testing/random-pages.ts";
import { QueryGenerator, randomTables } from "./testing/random-query.ts";
import { outcomeOf, runQuery } from "./testing/run-query.ts";

const only = process.env["SQL_SEED"];
const isLong = process.env["ALTHING_LONG"] === "1";
const seeds = only !== undefined ? [Number(only)] : Array.from({ length: isLong ? 400 : 3 }, (_, i) => i + 1);
const queriesEach = 20;
const pagesEach = 60;
const joinsEach = isLong ? 60 : 15;

const asText = Object.fromEntries(Array.from({ length: 5000 }, (_, oid) => [oid, (text: string) => text]));
const lineOf = (row: readonly (string | null)[]): string => row.map((value) => value ?? "∅").join("|");

let postgres: PGlite;
beforeAll(async () => {
  await loadParser();
  postgres = await PGlite.create();
}, 120_000);
afterAll(() => postgres.close());

async function theirs(sql: string, isOrdered: boolean): Promise<string> {
  try {
    const { fields, rows } = await postgres.query<(string | null)[]>(sql, [], { rowMode: "array", parsers: asText });
    const lines = rows.map(lineOf);
    return [
      fields.map(({ name, dataTypeID }) => `${name}:${dataTypeID}`).join(),
      ...(isOrdered ? lines : lines.sort()),
    ].join("\n");
  } catch (error) {
    return (error as { readonly code?: string }).code ?? String(error);
  }
}

/** The result with closures, which must also be the result with generated loops. */
async function ours(tables: MemoryTables, sql: string, isOrdered: boolean): Promise<string> {
  const result = await oursWith(loopOptions.off, tables, sql, isOrdered);
  expect(await oursWith(loopOptions.on, tables, sql, isOrdered), sql).toBe(result);
  return result;
}

async function oursWith(loops: LoopOptions, tables: MemoryTables, sql: string, isOrdered: boolean): Promise<string> {
  const result = await outcomeOf(() => runQuery(tables, sql, undefined, { loops }));
  if (!("rows" in result)) return result.sqlState;
  const lines = result.rows.map(lineOf);
  return [
    result.columns.map((column) => column.replace(/:-?\d+$/, "")).join(),
    ...(isOrdered ? lines : lines.sort()),
  ].join("\n");
}

describe("queries give what PostgreSQL gives", () => {
  it.each(seeds)("seed %i", async (seed) => {
    const random = new Prng(seed);
    const definitions = randomTables(random);
    const tables = new MemoryTables(definitions);
    await postgres.exec(`DROP SCHEMA public CASCADE; CREATE SCHEMA public; ${createSql(definitions)}`);
    const generator = new QueryGenerator(random, definitions);
    for (let i = 0; i < queriesEach; i++) {
      const { sql, isOrdered } = generator.query();
      const wanted = await theirs(sql, isOrdered);
      expect(await ours(tables, sql, isOrdered), `seed ${seed}, query ${i}: ${sql}`).toBe(wanted);
    }
  });
});

describe("pages and lookups give what PostgreSQL gives", () => {
  it.each(seeds)("seed %i", async (seed) => {
    const random = new Prng(seed + 2_000_000);
    const definitions = pageTables(random);
    const tables = new MemoryTables(definitions);
    await postgres.exec(`DROP SCHEMA public CASCADE; CREATE SCHEMA public; ${createSql(definitions)}`);
    for (let i = 0; i < pagesEach; i++) {
      const sql = randomPage(random);
      const wanted = await theirs(sql, true);
      expect(wanted, sql).toContain(":"); // it has columns, and is no error
      expect(await ours(tables, sql, true), `seed ${seed}, query ${i}: ${sql}`).toBe(wanted);
    }
  });
});

describe("reordered joins and decorrelated subqueries give what PostgreSQL gives", () => {
  it.each(seeds)("seed %i", async (seed) => {
    const random = new Prng(seed + 3_000_000);
    const definitions = pageTables(random);
    const variants = [0, 1, 2].map(() => new MemoryTables(withRandomStatistics(random, definitions)));
    await postgres.exec(`DROP SCHEMA public CASCADE; CREATE SCHEMA public; ${createSql(definitions)}`);
    for (let i = 0; i < joinsEach; i++) {
      const sql = randomJoin(random);
      const wanted = await theirs(sql, false);
      expect(wanted, sql).toContain(":"); // it has columns, and is no error
      const tables = variants[i % variants.length] as MemoryTables;
      expect(await ours(tables, sql, false), `seed ${seed}, query ${i}: ${sql}`).toBe(wanted);
    }
  });
});

describe("conditions choose the same rows however they are run", () => {
  it.each(seeds)("seed %i", async (seed) => {
    const random = new Prng(seed + 1_000_000);
    const definitions = randomTables(random);
    const tables = new MemoryTables(definitions);
    const generator = new QueryGenerator(random, definitions, false);
    const rows = async (sql: string): Promise<readonly string[]> =>
      (await runQuery(tables, sql)).rows.map(lineOf).sort();
    for (let i = 0; i < queriesEach; i++) await checkPartitionedRows(generator, rows);
  });
});
