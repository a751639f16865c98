/**
 * Typed batches and generated code return what the row operators and closures return: the same rows in the same order,
 * with the same types, scales and errors.
 *
 * `ALTHING_LONG=1` runs many seeds. `SQL_SEED=17` runs one.
 */
// @slow
import { afterEach, beforeAll, describe, expect, test, vi } from "vitest";
import { Prng } from "../../../base/prng.ts";
import { loadParser } from "../../syntax/parse-statement.ts";
import { EdgeQueries } from "../testing/edge-queries.ts";
import { MemoryTables } from "../testing/memory-tables.ts";
import { outcomeOf, runQuery } from "../testing/run-query.ts";
import { loopCache } from "./generated-code.ts";
import { loopOptions } from "./loop-options.ts";

const only = process.env["SQL_SEED"];
const seedCount = process.env["ALTHING_LONG"] === "1" ? 600 : 40;
const seeds = only === undefined ? Array.from({ length: seedCount }, (_, i) => i + 1) : [Number(only)];
const QUERIES = 50;

beforeAll(loadParser);
afterEach(() => {
  vi.unstubAllGlobals();
  loopCache.clear();
});

/** Returns the number of queries that have succeeded. */
async function compare(seed: number): Promise<number> {
  const random = new Prng(seed);
  const queries = new EdgeQueries(random, 24);
  const tables = new MemoryTables(queries.tables);
  let succeeded = 0;
  for (let i = 0; i < QUERIES; i++) {
    const sql = queries.query();
    tables.programRows = undefined;
    const { generated, closures } = loopCache.rows;
    const expected = await outcomeOf(() => runQuery(tables, sql, undefined, { loops: loopOptions.off }));
    expect(loopCache.rows, "the oracle uses no loop").toEqual({ generated, closures });
    tables.pageRows = random.pick([1, 3, 8, 100]);
    tables.programRows = random.pick([1, 2, 1_024, undefined]);
    const loops = { ...loopOptions.on, batchRows: random.pick([1, 2, 5, 1_024]) };
    const actual = await outcomeOf(() => runQuery(tables, sql, undefined, { loops }));
    expect(actual, `seed ${seed}, query ${i}: ${sql}`).toEqual(expected);
    if ("rows" in expected) succeeded++;
  }
  return succeeded;
}

describe("loops/bail-out, loops/exact-integers, typed-keys/canonical, key-filter/only-unmatched", () => {
  test.each(seeds)("seed %i", async (seed) => {
    const before = { ...loopCache.rows };
    expect(await compare(seed)).toBeGreaterThan(QUERIES / 2);
    expect(loopCache.rows.generated - before.generated).toBeGreaterThan(
      (loopCache.rows.closures - before.closures) / 2,
    );
  });
});

test("loops/closures-suffice: without code generation the results are the same", async () => {
  vi.stubGlobal("Function", function forbidden() {
    throw new EvalError("Code generation from strings disallowed for this context");
  });
  const before = { ...loopCache.rows };
  for (const seed of [1, 2, 3]) await compare(seed);
  expect(loopCache.rows.generated).toBe(before.generated);
  expect(loopCache.rows.closures).toBeGreaterThan(before.closures);
});
