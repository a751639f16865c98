/**
 * Two oracles that need no second database: a condition, its opposite and "unknown" divide the rows (TLP, Rigger & Su 2020), and a condition that no
 * optimization sees chooses the same ones (NoREC, Rigger & Su 2020).
 */
import { expect } from "vitest";
import type { QueryGenerator } from "./random-query.ts";

/** For one random condition. `rows` gives a line for each row of a query, sorted. */
export async function checkDividedRows(
  generator: QueryGenerator,
  rows: (sql: string) => Promise<readonly string[]>,
): Promise<void> {
  const { from, condition } = generator.filtered();
  const all = await rows(`SELECT * FROM ${from}`);
  const chosen = await rows(`SELECT * FROM ${from} WHERE ${condition}`);
  const others = await rows(`SELECT * FROM ${from} WHERE NOT ${condition}`);
  const unknown = await rows(`SELECT * FROM ${from} WHERE ${condition} IS NULL`);
  expect([...chosen, ...others, ...unknown].sort(), `TLP: ${from} WHERE ${condition}`).toEqual(all);
  const seen = await rows(`SELECT ${condition} IS TRUE FROM ${from}`);
  expect(
    seen.filter((line) => line === "t"),
    `NoREC: ${from} WHERE ${condition}`,
  ).toHaveLength(chosen.length);
}
