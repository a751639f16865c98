/** Joins on the equality of different date and time types, compared with the same condition in a nested loop. */
import { beforeAll, describe, expect, it } from "vitest";
import { loadParser } from "../../syntax/parse-statement.ts";
import { testEnvironment } from "../../values/testing/test-environment.ts";
import type { Operator } from "../run/operator.ts";
import { MemoryTables } from "../testing/memory-tables.ts";
import { planText, runQuery } from "../testing/run-query.ts";

beforeAll(loadParser);

/** Samoa skipped 2011-12-30 entirely, and repeated an hour on 2011-04-02. */
const environment = testEnvironment({ timeZone: "Pacific/Apia" });
const days = ["2011-04-02", "2011-12-29", "2011-12-30", "2011-12-31", "infinity", "-infinity"];
const hours = Array.from({ length: 96 }, (_, i) => new Date(Date.UTC(2011, 11, 28, i)).toISOString());
const values = {
  date: [...days, "5874897-12-31"],
  timestamp: [...days, "2011-04-02 03:30", "2011-12-30 05:00", "2011-12-31 05:00", "294276-12-31 23:59:59"],
  timestamptz: [...hours, "2011-04-02 03:30-10", "2011-04-02 03:30-11", "2011-04-02 00:00-10", "infinity"],
};
const types = Object.keys(values);
const tables = new MemoryTables(
  Object.entries(values).map(([type, all]) => ({
    name: `${type}s`,
    columns: [["v", type]],
    primaryKey: ["v"],
    rows: all.map((value) => [value]),
    statistics: { rowCount: type === "timestamptz" ? 1_000_000 : all.length, bytes: 0, columns: [] }, // for lookups
  })),
);

const titlesOf = ({ info }: Operator): readonly string[] => [info.title, ...info.inputs.flatMap(titlesOf)];
const rowsOf = async (sql: string): Promise<readonly string[]> =>
  (await runQuery(tables, sql, undefined, { environment })).rows.map(String).toSorted();

describe.each(types.flatMap((a) => types.filter((b) => b !== a).map((b) => [a, b])))("%s = %s", (a, b) => {
  const join = `SELECT * FROM (SELECT * FROM ${a}s OFFSET 0) a LEFT JOIN (SELECT * FROM ${b}s OFFSET 0) b`;

  it("is a hash join", () => {
    expect(titlesOf(planText(tables, `${join} ON a.v = b.v`).operator).join()).toMatch(/Hash (Left|Right) Join/);
  });

  it.each([
    `${join} ON ?`,
    `SELECT * FROM ${a}s a JOIN ${b}s b ON ?`,
    `SELECT * FROM ${a}s a WHERE EXISTS (SELECT FROM ${b}s b WHERE ?)`,
    `SELECT * FROM ${a}s a WHERE NOT EXISTS (SELECT FROM ${b}s b WHERE ?)`,
    `SELECT v, (SELECT count(*) FROM (SELECT * FROM ${b}s OFFSET 0) b WHERE ?) FROM ${a}s a`,
  ])("%s", async (sql) => {
    expect(await rowsOf(sql.replace("?", "a.v = b.v"))).toEqual(
      await rowsOf(sql.replace("?", "(a.v <> b.v) IS FALSE")),
    );
  });

  it("IN", async () => {
    const exists = `EXISTS (SELECT FROM ${b}s b WHERE (a.v <> b.v) IS FALSE)`;
    expect(await rowsOf(`SELECT v, v IN (SELECT v FROM ${b}s) FROM ${a}s`)).toEqual(
      await rowsOf(`SELECT v, ${exists} FROM ${a}s a`),
    );
  });
});
