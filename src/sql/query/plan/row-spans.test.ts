/** Row comparisons and lists of rows: how many keys they read, and that they find the same rows as a full scan. */
import { beforeAll, describe, expect, it } from "vitest";
import { Prng } from "../../../base/prng.ts";
import { loadParser } from "../../syntax/parse-statement.ts";
import { MemoryTables, type TableDefinition } from "../testing/memory-tables.ts";
import { pick } from "../testing/random-pages.ts";
import { runQuery } from "../testing/run-query.ts";

beforeAll(loadParser);

const times = <T>(length: number, item: (i: number) => T): T[] => Array.from({ length }, (_, i) => item(i));

describe("a row of values narrows all its index columns", () => {
  const columns = ["id", "tenant", "k"].map((name) => [name, "integer"] as const);
  const rows = times(1_200, (i) => [i, i % 2, Math.floor(i / 600)].map(String));
  const tables = new MemoryTables([
    { name: "t", columns, rows, indexes: [["k", "id"]] },
    { name: "mixed", columns, rows, indexes: [["-k", "id"]] },
    { name: "keyed", columns, rows, primaryKey: ["tenant", "k", "id"] },
    { name: "two", columns, rows, primaryKey: ["k", "tenant", "id"], indexes: [["k"], ["k", "id"]] },
  ]);
  const list = (row: (i: number) => string): string => times(40, (i) => `(${row(i)})`).join();

  it.each([
    ["t WHERE (k, id) > (0, 500) ORDER BY k, id LIMIT 2", "501,502", 6],
    ["t WHERE (k, id) >= (0, 599) ORDER BY k, id LIMIT 2", "599,600", 6],
    ["t WHERE (k, id) < (1, 700) ORDER BY k DESC, id DESC LIMIT 2", "699,698", 6],
    ["t WHERE (1, 700) >= (k, id) ORDER BY k DESC, id DESC LIMIT 2", "700,699", 6],
    ["t WHERE (k, id) > (0, 500) AND (k, id) < (0, 503)", "501,502", 4],
    ["t WHERE (k, id, tenant) > (0, 500, 0) ORDER BY k, id LIMIT 2", "501,502", 6],
    ["mixed WHERE k < 1 OR (k = 1 AND id > 900) ORDER BY k DESC, id LIMIT 2", "901,902", 6],
    ["keyed WHERE tenant = 1 AND (k, id) > (0, 500) ORDER BY k, id LIMIT 2", "501,503", 3],
    ["keyed WHERE (tenant, k, id) > (1, 0, 500) ORDER BY tenant, k, id LIMIT 2", "501,503", 3],
  ])("%s", async (from, ids, read) => {
    Object.assign(tables.counts, { gets: 0, scanned: 0 });
    expect((await runQuery(tables, `SELECT id FROM ${from}`)).rows.join()).toBe(ids);
    expect(tables.counts.gets + tables.counts.scanned).toBeLessThanOrEqual(read);
  });

  it.each([
    ["lists", (length: number) => `IN (${times(length, String).join()})`],
    ["arrays", (length: number) => `= ANY ('{${times(length, String).join()}}')`],
  ])("does not look up every combination of long %s", async (_, within) => {
    Object.assign(tables.counts, { gets: 0, scanned: 0 });
    const query = `SELECT count(*) FROM keyed WHERE tenant ${within(5)} AND k ${within(5)} AND id ${within(1_200)}`;
    expect((await runQuery(tables, query)).rows.join()).toBe("1200");
    expect(tables.counts.gets + tables.counts.scanned).toBeLessThan(10_000);
  });

  it.each([
    ["keyed", "tenant = ANY ($1::text::int[]) AND k = ANY ($2::text::int[]) AND id = ANY ($3::text::int[])"],
    ["keyed", "tenant IN (0, 1) AND k = ANY ($2::text::int[]) AND id = ANY ($3::text::int[]) AND $1::text IS NOT NULL"],
    ["t", "k = ANY ($2::text::int[]) AND id = ANY ($3::text::int[]) AND tenant = ANY ($1::text::int[])"],
  ])("chooses between lookups and a filter by the lengths of parameters: %s WHERE %s", async (table, where) => {
    const run = async (...lengths: readonly number[]): Promise<readonly [string, number]> => {
      Object.assign(tables.counts, { gets: 0, scanned: 0 });
      const arrays = lengths.map((length) => `{${times(length, String).join()}}`);
      const { rows: found } = await runQuery(tables, `SELECT count(*), max(id) FROM ${table} WHERE ${where}`, arrays);
      return [found.join(), tables.counts.gets + tables.counts.scanned];
    };
    const [few, many] = [await run(2, 2, 3), await run(2, 110, 100)];
    expect([few[0], many[0]]).toEqual(["3,2", "100,99"]);
    expect(few[1]).toBeLessThanOrEqual(12);
    expect(many[1]).toBeLessThan(10_000);
  });

  it("looks up a long array beside a short one, whatever the row count", async () => {
    Object.assign(tables.counts, { gets: 0, scanned: 0 });
    const where = "tenant = ANY ($1::text::int[]) AND k = 0 AND id = ANY ($2::text::int[])";
    await runQuery(tables, `SELECT id FROM keyed WHERE ${where}`, ["{0,1}", `{${times(5_001, String).join()}}`]);
    expect(tables.counts).toMatchObject({ gets: 10_002, scanned: 0 });
  });

  it("does not evaluate a guarded array to count its values", async () => {
    const where = "$1::text <> 'x' AND tenant = ANY ($1::text::int[]) AND k IN (0, 1)";
    expect((await runQuery(tables, `SELECT id FROM keyed WHERE ${where}`, ["x"])).rows).toEqual([]);
  });

  it("looks up the keys of arrays whose lengths are unknown", async () => {
    Object.assign(tables.counts, { gets: 0, scanned: 0 });
    const all = ["tenant", "k", "id"].map((column) => `${column} = ANY (ARRAY(SELECT 0))`).join(" AND ");
    expect((await runQuery(tables, `SELECT id FROM keyed WHERE ${all}`)).rows.join()).toBe("0");
    expect(tables.counts.gets + tables.counts.scanned).toBe(1);
  });

  // Some ranges of a batch are read twice, because `MemoryTables` simulates tablets that have moved.
  it.each([
    ["keyed WHERE (tenant, k, id)", list((i) => `${i % 2}, ${Math.floor(i / 20)}, ${i * 30 + (i % 2)}`), 40],
    ["keyed WHERE tenant = 0 AND (id, k)", list((i) => `${i * 30}, ${Math.floor(i / 20)}`), 40],
    ["t WHERE (k, id)", list((i) => `${Math.floor(i / 20)}, ${i * 30}`), 160],
    ["two WHERE (k, id)", list((i) => `${Math.floor(i / 20)}, ${i * 30}`), 160],
  ])("%s IN a long list", async (from, items, read) => {
    Object.assign(tables.counts, { gets: 0, scanned: 0 });
    expect((await runQuery(tables, `SELECT id FROM ${from} IN (${items})`)).rows).toHaveLength(40);
    expect(tables.counts.gets + tables.counts.scanned).toBeLessThanOrEqual(read);
  });

  it.each([["(k, id) > (5, 1 / $1) ORDER BY k, id LIMIT 1"], [`(k, id) IN (${list((i) => `${i + 5}, ${i} / $1`)})`]])(
    "a value that may fail is not computed before its row is reached: %#",
    async (where) => {
      expect((await runQuery(tables, `SELECT id FROM t WHERE ${where}`, [0])).rows).toEqual([]);
    },
  );
});

/** For each type, its values and the types that it is compared with. */
const domains = [
  { type: "integer", values: ["-1", "0", "1", "256"], others: ["smallint", "bigint", "numeric"] },
  { type: "bigint", values: ["-1", "0", "255"], others: ["integer"] },
  { type: "numeric", values: ["1.0", "1.00", "2", "NaN"], others: ["float8"] },
  { type: "text", values: ["", "a", "ab", "B"], others: ["varchar", 'text COLLATE "C"', 'text COLLATE "en-x-icu"'] },
  { type: "bytea", values: ["\\x", "\\x61", "\\x6100", "\\x61ff"], others: ["bytea"] },
  { type: "timestamp", values: ["2024-03-01", "2024-03-01 12:00", "infinity"], others: ["date", "timestamptz"] },
] as const;

describe("row-spans/superset: an index finds the same rows as a full scan", () => {
  it.each(times(process.env["ALTHING_LONG"] === "1" ? 400 : 16, (i) => i + 1))("seed %i", async (seed) => {
    const random = new Prng(seed);
    const isOneIn = (count: number): boolean => random.below(count) === 0;
    const key = ["a", "b", "c"].map((name) => ({ name, ...pick(random, domains), isDescending: isOneIn(3) }));
    const isPrimary = isOneIn(4);
    const plain: TableDefinition = {
      name: "t",
      columns: [...key.map(({ name, type }) => [name, type] as const), ["id", "integer"]],
      rows: times(80, (id) => [
        ...key.map(({ values }) => (!isPrimary && isOneIn(6) ? null : pick<string>(random, values))),
        String(id),
      ]),
    };
    const parts = key.map(({ name, isDescending }) => ({
      name,
      isDescending: isDescending && !isPrimary,
      nullsFirst: !isPrimary && isOneIn(2),
    }));
    const nulls = (areFirst: boolean): string => `NULLS ${areFirst ? "FIRST" : "LAST"}`;
    const index = parts.map((part) => `${part.isDescending ? "-" : ""}${part.name} ${nulls(part.nullsFirst)}`);
    const keys = isPrimary ? { primaryKey: ["a", "b", "c", "id"] } : { indexes: [[...index, "id"]] };
    const [unindexed, indexed] = [new MemoryTables([plain]), new MemoryTables([{ ...plain, ...keys }])];

    for (let i = 0; i < 30; i++) {
      const parameters: (string | null)[] = [];
      type Column = (typeof key)[number];
      const valueOf = ({ type, values, others }: Column, rarity = 1): string => {
        const value = isOneIn(12) ? null : pick<string>(random, values);
        const cast = isOneIn(5 * rarity) ? pick<string>(random, others) : type;
        if (cast === "text" && isOneIn(2)) return `$${parameters.push(value)}::text`;
        return `${value === null ? "NULL" : `'${value}'`}::${cast}`;
      };
      const skipped = random.below(2);
      const row = key.slice(skipped, isOneIn(3) ? skipped + 2 : 3);
      const names = `(${(isOneIn(10) ? row.reverse() : row).map(({ name }) => name).join()})`;
      const tuple = (rarity?: number): string => `(${row.map((column) => valueOf(column, rarity)).join()})`;
      const operator = (): string => pick(random, ["<", "<=", ">", ">="]);
      const test = (column: Column, name = operator()): string => `${column.name} ${name} ${valueOf(column)}`;
      const arm = (length: number): string =>
        row
          .slice(0, length)
          .map((column, at) => (at === length - 1 || isOneIn(5) ? test(column) : test(column, "=")))
          .join(" AND ");
      const condition = (): string =>
        pick(random, [
          () => `${names} ${operator()} ${tuple()}`,
          () => `${names} ${operator()} ${tuple()}`,
          () => `(${names} ${operator()} ${tuple()} OR ${names} ${operator()} ${tuple()})`,
          () => `(${row.map((_, at) => arm(at + 1)).join(" OR ")})`,
          () => `${names} IN (${times(pick(random, [2, 5, 20]), () => tuple(10)).join()})`,
          () => `(${names} IN (${tuple()}, ${tuple()}) OR ${names} = ${tuple()})`,
        ])();
      const prefix = key
        .slice(0, skipped)
        .map((column) => (isOneIn(4) ? `a IN (${valueOf(column, 1e6)}, ${valueOf(column, 1e6)})` : test(column, "=")));
      const where = [...prefix, ...times(isOneIn(4) ? 2 : 1, condition)].join(" AND ");
      const isReversed = isOneIn(2);
      const order = [...parts, { name: "id", isDescending: false, nullsFirst: false }].map(
        (part) =>
          `${part.name} ${part.isDescending === isReversed ? "ASC" : "DESC"} ${nulls(part.nullsFirst !== isReversed)}`,
      );
      const sql = `SELECT id FROM t WHERE ${where} ORDER BY ${order.join()} LIMIT ${pick(random, [3, 100])}`;
      const expected = await runQuery(unindexed, sql, parameters);
      expect((await runQuery(indexed, sql, parameters)).rows, `${index.join()}: ${sql}`).toEqual(expected.rows);
    }
  });
});
