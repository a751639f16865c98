/**
 * Random queries typical of applications: a few rows by key, or one page in some order. The planner has fast paths for
 * most of them, which the queries of `random-query.ts` rarely reach. Each has one correct result, because its ORDER BY
 * ends in unique keys.
 */
import type { Prng } from "../../../base/prng.ts";
import type { TableDefinition } from "./memory-tables.ts";

export const pick = <T>(random: Prng, items: readonly T[]): T => items[random.below(items.length)] as T;

/** `id` is unique. The others have few values, and nulls. */
const columns = [
  ["id", "integer"],
  ["n", "smallint"],
  ["big", "bigint"],
  ["s", "text"],
  ["day", "date"],
  ["at", "timestamp"],
  ["tz", "timestamptz"],
] as const;
const names = columns.map(([name]) => name);
export const numbers: readonly string[] = ["id", "n", "big"];
const times = ["day", "at", "tz"];

function valueOf(random: Prng, column: string): string {
  if (numbers.includes(column)) return String(random.below(12) - 1);
  if (column === "s") return pick(random, ["a", "ab", "b", ""]);
  if (random.below(12) === 0) return pick(random, ["infinity", "-infinity"]);
  const day = `2024-03-0${1 + random.below(4)}`;
  return column === "day" ? day : `${day} ${pick(random, ["00:00", "00:00", "12:00", "23:59:59"])}`;
}

export function pageTables(random: Prng): readonly TableDefinition[] {
  return ["t", "u"].map((name) => {
    const rows = Array.from({ length: 5 + random.below(40) }, (_, i) =>
      names.map((column) => (column === "id" ? String(i) : random.below(7) === 0 ? null : valueOf(random, column))),
    );
    const part = (column: string): string => (random.below(4) === 0 ? `-${column}` : column);
    const indexes = names
      .slice(1)
      .filter(() => random.below(3) > 0)
      .map((column) => [part(column), ...(random.below(3) === 0 ? [part(pick(random, names))] : [])]);
    const primaryKey = pick(random, [["id"], ["id"], ["id"], undefined]);
    return { name, columns, rows, indexes, ...(primaryKey === undefined ? {} : { primaryKey }) };
  });
}

/** A value that the column can be compared with, often of another type. */
function literalFor(random: Prng, column: string): string {
  const other = numbers.includes(column)
    ? pick(random, numbers)
    : times.includes(column)
      ? pick(random, times)
      : column;
  const type = columns.find(([name]) => name === other)?.[1] ?? "";
  return `${random.below(15) === 0 ? "NULL" : `'${valueOf(random, other)}'`}::${type}`;
}

export function comparison(random: Prng, table: string, column: string = pick(random, names)): string {
  const operator = pick(random, ["=", "=", "=", "<", "<=", ">", ">="]);
  const sides = [`${table}.${column}`, literalFor(random, column)];
  return (random.below(5) === 0 ? sides.toReversed() : sides).join(` ${operator} `);
}

export function condition(random: Prng, table: string): string {
  const [a, b] = [pick(random, names), pick(random, names)];
  const pair = (): string => `(${literalFor(random, a)}, ${literalFor(random, b)})`;
  const one = (column?: string): string => comparison(random, table, column);
  return pick(random, [
    () => one(),
    () => `${one(a)} AND ${one(a)}`,
    () => `(${one()} OR ${one()})`,
    () => `(${one(a)} OR ${one(a)} OR ${one(b)})`,
    () => `(${one(a)} OR ${one(a)} AND ${one(b)})`,
    () => `(${one(a)} AND ${one(b)} OR (${one(a)} OR ${one(a)}) AND ${one()})`,
    () => `(${table}.${a}, ${table}.${b}) ${pick(random, ["<", "<=", ">", ">="])} ${pair()}`,
    () => `(${table}.${a}, ${table}.${b}) IN (${pair()}, ${pair()}, ${pair()})`,
    // a substitute for `$1 IS NULL` that is not constant-folded
    () => `(${pick(random, ["now() IS NULL", "now() IS NOT NULL", "now() > NULL"])} OR ${one()})`,
    () => `${table}.${a} IS ${pick(random, ["", "NOT "])}NULL`,
  ])();
}

function where(random: Prng, tables: readonly string[]): string {
  const parts = Array.from({ length: random.below(3) }, () => condition(random, pick(random, tables)));
  return parts.length === 0 ? "" : ` WHERE ${parts.join(" AND ")}`;
}

/** `keys` identify each row uniquely. */
function page(random: Prng, sortable: readonly string[], keys: readonly string[], limitPercent = 80): string {
  const direction = (): string => pick(random, ["", "", " DESC", " DESC", " NULLS FIRST"]);
  const first = Array.from({ length: random.below(3) }, () => pick(random, sortable));
  const order = ` ORDER BY ${[...first, ...keys].map((key) => key + direction()).join(", ")}`;
  if (random.below(100) >= limitPercent) return order;
  return `${order} LIMIT ${random.below(7)}${random.below(3) === 0 ? ` OFFSET ${random.below(5)}` : ""}`;
}

const columnsOf = (table: string): readonly string[] => names.map((name) => `${table}.${name}`);

/** Rows with all columns of a table. */
function source(random: Prng, alias: string): string {
  const table = pick(random, ["t", "u"]);
  if (random.below(4) > 0) return `${table} ${alias}`;
  return `(SELECT * FROM ${table} i${where(random, ["i"])}${page(random, columnsOf("i"), ["i.id"], 40)}) ${alias}`;
}

export function randomPage(random: Prng): string {
  const link = `a.${pick(random, numbers)} ${pick(random, ["=", "=", "=", "<"])} b.${pick(random, numbers)}`;
  const [a, b] = [source(random, "a"), source(random, "b")];
  const join = `${a} ${pick(random, ["JOIN", "JOIN", "LEFT JOIN", "RIGHT JOIN"])} ${b} ON ${link}`;
  const both = [...columnsOf("a"), ...columnsOf("b")];
  const [key, other] = [pick(random, columnsOf("a")), pick(random, both)];
  const ofA = (): string => `${where(random, ["a"])}${page(random, columnsOf("a"), ["a.id"])}`;
  const filtered = `${join}${where(random, ["a", "b"])}`;
  return pick(random, [
    () => `SELECT a.id FROM ${a}${ofA()}`,
    () => `SELECT a.id FROM ${a}${ofA()}`,
    () => `SELECT a.id, (SELECT count(*) FROM ${b} WHERE ${link}) FROM ${a}${ofA()}`,
    () => `SELECT a.id, b.id FROM ${filtered}${page(random, both, ["a.id", "b.id"])}`,
    () => `SELECT a.id, b.id, c.id FROM ${join} JOIN u c ON c.big = b.n${page(random, both, ["a.id", "b.id", "c.id"])}`,
    () => `SELECT ${key}, count(*) FROM ${filtered} GROUP BY 1${page(random, [key], [key])}`,
    () => `SELECT ${key}, ${other}, min(b.id) FROM ${filtered} GROUP BY 1, 2${page(random, ["1", "3"], ["1", "2"])}`,
    () => `SELECT ${key}, count(*) FROM ${a} GROUP BY 1 HAVING count(*) > 1${page(random, [key], [key])}`,
    () => `SELECT DISTINCT ${key} FROM ${filtered}${page(random, [key], [key])}`,
    () => `SELECT DISTINCT ON (${key}) a.id FROM ${a} ORDER BY ${key}, a.id LIMIT ${random.below(5)}`,
    () =>
      `SELECT a.id FROM ${a} WHERE ${pick(random, ["", "NOT "])}EXISTS (SELECT FROM ${b} WHERE ${link})${page(random, columnsOf("a"), ["a.id"])}`,
    () =>
      `SELECT a.id FROM ${a} WHERE a.${pick(random, numbers)} IN (SELECT b.${pick(random, numbers)} FROM ${b}${where(random, ["b"])}) ORDER BY 1`,
    () => `SELECT a.id, b.c FROM ${a} LEFT JOIN (SELECT n, count(*) c FROM u GROUP BY n) b ON b.n = a.big${ofA()}`,
  ])();
}
