/**
 * Random queries for the planner's rewrite rules, over the tables of `random-pages.ts`: chains of inner, left, semi and
 * anti joins, ORs whose arms share predicates, and correlated subqueries. None can fail, and their rows are unordered.
 */
import type { Prng } from "../../../base/prng.ts";
import type { TableDefinition } from "./memory-tables.ts";
import { comparison, condition, numbers, pick } from "./random-pages.ts";

/** Gives most tables false statistics. No result depends on them, but they lead to all kinds of plans. */
export function withRandomStatistics(random: Prng, tables: readonly TableDefinition[]): readonly TableDefinition[] {
  return tables.map((table) => {
    const rowCount = pick(random, [undefined, 0, 30, 5_000, 10_000_000]);
    const columns = table.columns.map((_, i) => {
      const values = table.rows.flatMap((row) => row[i] ?? []);
      const frequent = values.slice(0, 2).map((value) => ({ value, share: 0.2 }));
      const distinct = pick(random, [-1, -0.1, 3, 500]);
      return { number: i + 1, nullShare: 0.1, distinct, widthBytes: 4, frequent, histogram: values.slice(2, 6) };
    });
    return rowCount === undefined ? table : { ...table, statistics: { rowCount, bytes: 0, columns } };
  });
}

const tableAs = (random: Prng, alias: string): string => `${pick(random, ["t", "u"])} ${alias}`;

/** An equality between a column of `alias` and one of `others`, written in either direction. */
function link(random: Prng, alias: string, others: readonly string[]): string {
  const other = pick(random, others);
  const number = (of: string): string => `${of}.${pick(random, numbers)}${random.below(8) === 0 ? " + 1" : ""}`;
  const same = pick(random, ["s", "day"]);
  const sides = random.below(5) === 0 ? [`${alias}.${same}`, `${other}.${same}`] : [number(alias), number(other)];
  return (random.below(2) === 0 ? sides : sides.toReversed()).join(" = ");
}

function joinCondition(random: Prng, alias: string, others: readonly string[]): string {
  const equality = link(random, alias, others);
  const any = (): string => comparison(random, pick(random, [alias, ...others]));
  const arm = (): string => pick(random, [`${equality} AND ${any()}`, `${any()} AND ${equality} AND ${any()}`]);
  const both = (): string => `${comparison(random, alias)} AND ${comparison(random, pick(random, others))}`;
  return pick(random, [
    () => equality,
    () => equality,
    () => `${equality} AND ${link(random, alias, others)}`,
    () => `${equality} AND ${condition(random, pick(random, [alias, ...others]))}`,
    () => `${equality} AND ${alias}.id < ${pick(random, others)}.id`,
    () => `(${arm()} OR ${arm()} OR ${pick(random, [arm(), arm(), equality, both(), `${both()} AND 1 = 0`])})`,
    () => `${equality} AND (${both()} OR ${both()})`,
    () => `(${arm()} OR ${any()} AND ${pick(random, ["1 = 0", "NULL"])})`,
  ])();
}

/** FROM and WHERE of a subquery that reads the tables `outer`. Its first table is `x`. */
function correlated(random: Prng, outer: readonly string[]): string {
  const kind = pick(random, ["JOIN", "JOIN", "LEFT JOIN"]);
  const joined = random.below(4) === 0 ? ` ${kind} ${tableAs(random, "y")} ON ${link(random, "y", ["x"])}` : "";
  const inner = joined !== "" && random.below(3) === 0 ? "y" : "x";
  return `FROM ${tableAs(random, "x")}${joined} WHERE ${joinCondition(random, inner, outer)}`;
}

/** A number. */
function subquery(random: Prng, outer: readonly string[]): string {
  const from = correlated(random, outer);
  const aggregate = pick(random, ["count(*)", "count(x.n)", "sum(x.big)", "max(x.id)", "count(DISTINCT x.s)"]);
  return pick(random, [
    `(SELECT ${aggregate} ${from})`,
    `(SELECT coalesce(${aggregate}, -1) + ${pick(random, outer)}.id ${from})`,
    `(SELECT ${aggregate} ${from} HAVING count(*) ${pick(random, ["=", ">"])} ${random.below(2)})`,
    `(SELECT sum(x.id + ${pick(random, outer)}.id) ${from})`,
    `(SELECT x.id ${from} ORDER BY x.n, x.id LIMIT 1)`,
    `cardinality(ARRAY(SELECT x.s ${from}))`,
    `(EXISTS (SELECT ${from}))::int`,
  ]);
}

export function randomJoin(random: Prng): string {
  const aliases = ["a"];
  let from = tableAs(random, "a");
  const columns = ["a.id"];
  for (const alias of ["b", "c", "d"].slice(0, random.below(4))) {
    const kind = pick(random, ["JOIN", "JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN"]);
    from += ` ${kind} ${tableAs(random, alias)} ON ${joinCondition(random, alias, aliases)}`;
    aliases.push(alias);
    columns.push(`${alias}.id`);
  }
  if (random.below(6) === 0) {
    from += `, LATERAL (SELECT count(*) AS count, min(x.s) AS least ${correlated(random, aliases)}) l`;
    columns.push("l.count", "l.least");
  }
  if (random.below(2) === 0) columns.push(subquery(random, aliases));
  const filters = Array.from({ length: random.below(3) }, () => {
    const alias = pick(random, aliases);
    return pick(random, [
      () => condition(random, alias),
      () => `${pick(random, ["", "NOT "])}EXISTS (SELECT ${correlated(random, aliases)})`,
      () => `${alias}.n IN (SELECT x.big FROM ${tableAs(random, "x")} WHERE ${condition(random, "x")})`,
      () => `${alias}.id % 3 ${pick(random, ["<", ">="])} ${subquery(random, aliases)}`,
    ])();
  });
  return `SELECT ${columns.join(", ")} FROM ${from}${filters.length === 0 ? "" : ` WHERE ${filters.join(" AND ")}`}`;
}
