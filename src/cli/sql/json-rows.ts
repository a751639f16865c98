/** The rows of `althing sql --json`. No column is omitted, and no number is rounded. */
import type { SqlResponse } from "../../client/sql/sql-service.ts";
import { parseExactJson } from "../json.ts";

export function jsonRows({ columns, rows }: Pick<SqlResponse, "columns" | "rows">): readonly object[] {
  const names = distinctNames(columns.map(({ name }) => name));
  return rows.map((row) => Object.fromEntries(names.map((name, i) => [name, jsonOf(row[i] ?? null, columns[i]?.oid)])));
}

/** `id, id` becomes `id, id_1`. */
function distinctNames(names: readonly string[]): readonly string[] {
  const taken = new Set(names);
  return names.map((name, at) => {
    if (names.indexOf(name) === at) return name;
    let suffix = 1;
    while (taken.has(`${name}_${suffix}`)) suffix++;
    taken.add(`${name}_${suffix}`);
    return `${name}_${suffix}`;
  });
}

/** Converts the numbers that JSON represents exactly; `bigint` and `numeric` remain strings. */
function jsonOf(value: string | null, oid = 0): unknown {
  if (value === null) return null;
  if ([21, 23, 26, 700, 701].includes(oid)) return Number.isFinite(Number(value)) ? Number(value) : value;
  if (oid === 16) return value === "t";
  return oid === 114 || oid === 3802 ? parseExactJson(value) : value;
}
