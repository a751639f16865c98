/**
 * Random queries with one correct result, the one that PostgreSQL returns. They avoid only unspecified behavior:
 * unordered ties, and errors that depend on the order of evaluation.
 */
import type { Prng } from "../../../base/prng.ts";
import type { TableDefinition } from "./memory-tables.ts";

type Type = "integer" | "bigint" | "numeric" | "text" | "boolean" | "date";

interface Column {
  readonly sql: string;
  readonly type: Type;
}

export interface RandomQuery {
  readonly sql: string;
  /** The rows have a total order. */
  readonly isOrdered: boolean;
}

const strings = ["a", "b", "ab", "B", "", "abc", "x y"];
const dates = ["2020-01-01", "2020-02-29", "1999-12-31", "2024-07-15"];

function randomValue(random: Prng, type: Type): string {
  switch (type) {
    case "integer":
    case "bigint":
      return String(random.below(7) - 2);
    case "numeric":
      return `${random.below(5) - 1}.${random.below(100).toString().padStart(2, "0")}`;
    case "text":
      return strings[random.below(strings.length)] as string;
    case "boolean":
      return random.below(2) === 0 ? "t" : "f";
    case "date":
      return dates[random.below(dates.length)] as string;
  }
}

const types: readonly Type[] = [
  "integer",
  "integer",
  "integer",
  "bigint",
  "numeric",
  "text",
  "text",
  "boolean",
  "date",
];

/** Small tables with many equal values and nulls. */
export function randomTables(random: Prng): readonly TableDefinition[] {
  return ["t", "u", "w"].map((name) => {
    const columns = ["b", "c", "d", "e"]
      .slice(0, 2 + random.below(3))
      .map((column): readonly [string, Type] => [column, types[random.below(types.length)] as Type]);
    const all = [["a", "integer"], ...columns] as readonly (readonly [string, Type])[];
    const count = random.below(4) === 0 ? random.below(2) : 2 + random.below(12);
    const rows = Array.from({ length: count }, (_, i) =>
      all.map(([, type], c) => (c === 0 ? String(i + 1) : random.below(5) === 0 ? null : randomValue(random, type))),
    );
    const indexes = all
      .filter(() => random.below(3) === 0)
      .map(([column]) => [
        random.below(2) === 0 ? column : `-${column}`,
        ...(random.below(5) === 0 ? ["WHERE b IS NOT NULL"] : []),
      ]);
    return { name, columns: all, rows, indexes, ...(random.below(4) === 0 ? {} : { primaryKey: ["a"] }) };
  });
}

export class QueryGenerator {
  readonly #random: Prng;
  readonly #tables: readonly TableDefinition[];
  /** Occasionally generates an expression of the wrong type. */
  readonly #hasErrors: boolean;
  #names = 0;

  constructor(random: Prng, tables: readonly TableDefinition[], hasErrors = true) {
    this.#hasErrors = hasErrors;
    this.#random = random;
    this.#tables = tables;
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#random.below(items.length)] as T;
  }

  #chance(percent: number): boolean {
    return this.#random.below(100) < percent;
  }

  #name(prefix: string): string {
    return `${prefix}${++this.#names}`;
  }

  #literal(type: Type): string {
    if (this.#chance(5)) return `NULL::${type}`;
    const value = randomValue(this.#random, type);
    if (type === "integer" || type === "numeric") return value.startsWith("-") ? `(${value})` : value;
    return `'${value}'::${type}`;
  }

  /** An expression over these columns. */
  expression(type: Type, columns: readonly Column[], depth: number): string {
    const candidates = columns.filter((column) => column.type === type);
    if (depth <= 0 || this.#chance(25))
      return candidates.length > 0 && this.#chance(80) ? this.#pick(candidates).sql : this.#literal(type);
    const next = (of: Type): string => this.expression(of, columns, depth - 1);
    if (this.#chance(8)) return `CASE WHEN ${next("boolean")} THEN ${next(type)} ELSE ${next(type)} END`;
    if (this.#chance(6)) return `COALESCE(${next(type)}, ${next(type)})`;
    if (this.#chance(3)) return `NULLIF(${next(type)}, ${next(type)})`;
    if (this.#chance(3) && type !== "boolean") return `GREATEST(${next(type)}, ${next(type)})`;
    if (this.#chance(5)) return this.#scalarQuery(type, columns);
    if (this.#hasErrors && this.#chance(1)) return next(this.#pick(types)); // the error has to be the same one
    if (this.#chance(3))
      return `CASE ${next("integer")} WHEN 1 THEN ${next(type)} WHEN ${next("integer")} THEN ${next(type)} END`;
    if (this.#chance(3)) return `(ARRAY[${next(type)}, ${next(type)}])[${next("integer")}]`;
    switch (type) {
      case "integer":
        return this.#pick([
          () => `length(${next("text")})`,
          () => `abs(${next(type)})`,
          () => `(${next(type)} % 3)`,
          () => `${next("numeric")}::integer`,
          () => `${next("boolean")}::integer`,
          () => `extract(month from ${next("date")})::integer`,
          () => `(${next("date")} - ${next("date")})`,
          () => `(${next(type)} ${this.#pick(["+", "-", "*"])} ${next(type)})`,
          () => `(${next(type)} ${this.#pick(["+", "-", "*"])} ${next(type)})`,
        ])();
      case "bigint":
        return `(${next(type)} ${this.#pick(["+", "-"])} ${next("integer")})`;
      case "numeric":
        return this.#chance(20)
          ? `round(${next(type)}, 1)`
          : `(${next(type)} ${this.#pick(["+", "-", "*"])} ${next(this.#pick(["numeric", "integer"]))})`;
      case "text":
        return this.#pick([
          () => `(${next(type)} || ${next(type)})`,
          () => `upper(${next(type)})`,
          () => `left(${next(type)}, ${next("integer")})`,
          () => `replace(${next(type)}, 'a', ${next(type)})`,
          () => `${next(this.#pick(["integer", "numeric", "date", "boolean", "bigint"]))}::text`,
          () => `concat(${next(type)}, ${next("integer")})`,
        ])();
      case "date":
        return this.#chance(50) ? `(${next(type)} + ${next("integer")})` : next(type);
      case "boolean":
        return this.condition(columns, depth - 1);
    }
  }

  condition(columns: readonly Column[], depth: number): string {
    const next = (of: Type): string => this.expression(of, columns, depth);
    const type = this.#chance(60) && columns.length > 0 ? this.#pick(columns).type : this.#pick(types);
    switch (this.#random.below(depth > 0 ? 18 : 6)) {
      case 0:
        return `(${next(type)} IS ${this.#pick(["", "NOT "])}NULL)`;
      case 1:
        return `(${next(type)} IS ${this.#pick(["", "NOT "])}DISTINCT FROM ${next(type)})`;
      case 12:
        return `((${next(type)}, ${next("integer")}) ${this.#pick(["=", "<", ">=", "<>"])} (${next(type)}, ${next("integer")}))`;
      case 13:
        return `(${next("text")} ${this.#pick(["", "NOT "])}LIKE ${this.#pick(["'a%'", "'%b'", "'_'", "'A%'"])})`;
      case 2:
        return `(${next(type)} ${this.#pick(["", "NOT "])}IN (${next(type)}, ${this.#literal(type)}, ${this.#literal(type)}))`;
      case 3:
        return `(${next(type)} ${this.#pick(["", "NOT "])}BETWEEN ${next(type)} AND ${next(type)})`;
      case 6:
        return `(${this.condition(columns, depth - 1)} AND ${this.condition(columns, depth - 1)})`;
      case 7:
        return `(${this.condition(columns, depth - 1)} OR ${this.condition(columns, depth - 1)})`;
      case 8:
        return `(NOT ${this.condition(columns, depth - 1)})`;
      case 9:
        return `(${this.condition(columns, depth - 1)} IS ${this.#pick(["TRUE", "NOT FALSE", "UNKNOWN", "NOT TRUE"])})`;
      case 10: {
        const { from, columns: inner } = this.#from(1);
        return `(${this.#pick(["", "NOT "])}EXISTS (SELECT 1 FROM ${from} WHERE ${this.condition([...inner, ...columns], depth - 1)}))`;
      }
      case 11: {
        const { from, columns: inner } = this.#from(1);
        const where = this.#chance(50)
          ? ` WHERE ${this.condition(this.#chance(40) ? [...inner, ...columns] : inner, depth - 1)}`
          : "";
        return `(${next(type)} ${this.#pick(["IN", "NOT IN", "= ANY", "< ALL", ">= ANY"])} (SELECT ${this.expression(type, inner, 1)} FROM ${from}${where}))`;
      }
      default:
        return `(${next(type)} ${this.#pick(["=", "=", "=", "<>", "<", "<=", ">", ">="])} ${next(type)})`;
    }
  }

  /** An aggregate, so that the subquery always returns one value. */
  #scalarQuery(type: Type, outer: readonly Column[]): string {
    const { from, columns } = this.#from(1);
    const where = this.#chance(60)
      ? ` WHERE ${this.condition(this.#chance(60) ? [...columns, ...outer] : columns, 1)}`
      : "";
    const value =
      type === "boolean"
        ? `bool_and(${this.expression(type, columns, 1)})`
        : `max(${this.expression(type, columns, 1)})`;
    return `(SELECT ${value} FROM ${from}${where})`;
  }

  #source(depth: number): { readonly from: string; readonly columns: readonly Column[] } {
    const alias = this.#name("q");
    if (this.#chance(12) && depth > 0) {
      const inner = this.select(depth - 1);
      return {
        from: `(${inner.sql}) AS ${alias}`,
        columns: inner.columns.map((column) => ({ ...column, sql: `${alias}.${column.sql}` })),
      };
    }
    if (this.#chance(5))
      return {
        from: `generate_series(${this.#random.below(3)}, ${2 + this.#random.below(3)}) AS ${alias}(x)`,
        columns: [{ sql: `${alias}.x`, type: "integer" }],
      };
    const table = this.#pick(this.#tables);
    return {
      from: `${table.name} AS ${alias}`,
      columns: table.columns.map(([name, type]) => ({ sql: `${alias}.${name}`, type: type as Type })),
    };
  }

  #from(tables: number, depth = 0): { readonly from: string; readonly columns: readonly Column[] } {
    let { from, columns } = this.#source(depth);
    for (let i = 1; i < tables; i++) {
      if (this.#chance(8)) {
        const inner = this.#from(1);
        const alias = this.#name("l");
        const [type, other] = [this.#pick(types), this.#pick(types)];
        const items = `${this.expression(type, [...inner.columns, ...columns], 1)} AS x, ${this.expression(other, inner.columns, 1)} AS y`;
        const where = this.condition([...inner.columns, ...columns], 1);
        from = `${from} ${this.#pick(["CROSS JOIN LATERAL", "LEFT JOIN LATERAL"])} (SELECT ${items} FROM ${inner.from} WHERE ${where}) AS ${alias}`;
        if (from.includes(`LEFT JOIN LATERAL (SELECT ${items}`)) from += " ON true";
        columns = [...columns, { sql: `${alias}.x`, type }, { sql: `${alias}.y`, type: other }];
        continue;
      }
      const next = this.#source(depth);
      const all = [...columns, ...next.columns];
      const kind = this.#pick(["JOIN", "JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN", "CROSS JOIN", ","]);
      const [left, right] = [this.#pick(columns), next.columns.filter(({ type }) => type === "integer")[0]];
      const equality = left.type === "integer" && right !== undefined ? `${left.sql} = ${right.sql}` : undefined;
      // PostgreSQL supports FULL JOIN only with conditions that it can merge or hash
      const on =
        kind === "FULL JOIN"
          ? (equality ?? "true")
          : equality !== undefined && this.#chance(70)
            ? `${equality}${this.#chance(30) ? ` AND ${this.condition(all, 1)}` : ""}`
            : this.condition(all, 1);
      from =
        kind === "CROSS JOIN"
          ? `${from} CROSS JOIN ${next.from}`
          : kind === ","
            ? `${from} CROSS JOIN ${next.from}`
            : `${from} ${kind} ${next.from} ON ${on}`;
      columns = all;
    }
    return { from, columns };
  }

  /** Columns of the result are called c1, c2, … */
  select(depth: number): { readonly sql: string; readonly columns: readonly Column[] } {
    const { from, columns } = this.#from(1 + this.#random.below(3), depth);
    const where = this.#chance(60) ? ` WHERE ${this.condition(columns, 2)}` : "";
    const count = 1 + this.#random.below(3);
    const resultTypes = Array.from({ length: count }, () => this.#pick(types));
    if (this.#chance(35)) return this.#grouped(from, columns, where, resultTypes);
    const items = resultTypes.map((type, i) => {
      if (this.#chance(10)) return { sql: `${this.#window(columns)} AS c${i + 1}`, type: "bigint" as const };
      return { sql: `${this.expression(type, columns, 2)} AS c${i + 1}`, type };
    });
    const distinct = this.#chance(15) ? "DISTINCT " : "";
    const sql = `SELECT ${distinct}${items.map((item) => item.sql).join(", ")} FROM ${from}${where}`;
    return { sql, columns: items.map(({ type }, i) => ({ sql: `c${i + 1}`, type })) };
  }

  /** Functions whose results do not depend on the order of peers. */
  #window(columns: readonly Column[]): string {
    const partition = this.#chance(50) ? `PARTITION BY ${this.#pick(columns).sql}` : "";
    const order = this.#chance(70)
      ? `ORDER BY ${this.#pick(columns).sql}${this.#pick(["", " DESC", " NULLS FIRST"])}`
      : "";
    const frame =
      order !== "" && this.#chance(30)
        ? this.#pick([
            " GROUPS BETWEEN 1 PRECEDING AND CURRENT ROW",
            " RANGE BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING",
            " GROUPS BETWEEN 1 FOLLOWING AND 2 FOLLOWING",
            " GROUPS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING EXCLUDE GROUP",
          ])
        : "";
    const call = order !== "" && frame === "" && this.#chance(50) ? "rank()" : `count(${this.#pick(columns).sql})`;
    return `${call} OVER (${partition} ${order}${frame})`;
  }

  #grouped(
    from: string,
    columns: readonly Column[],
    where: string,
    resultTypes: readonly Type[],
  ): { readonly sql: string; readonly columns: readonly Column[] } {
    const keys = Array.from({ length: this.#random.below(3) }, () => this.#pick(columns));
    const items = resultTypes.map((type, i): { sql: string; type: Type } => {
      const key = keys.length > 0 && this.#chance(50) ? this.#pick(keys) : undefined;
      if (key !== undefined) return { sql: `${key.sql} AS c${i + 1}`, type: key.type };
      const filter = this.#chance(15) ? ` FILTER (WHERE ${this.condition(columns, 1)})` : "";
      if (type === "integer" || type === "numeric") {
        return {
          sql: `sum(${this.#chance(20) ? "DISTINCT " : ""}${this.expression(type, columns, 1)})${filter} AS c${i + 1}`,
          type: type === "integer" ? "bigint" : type,
        };
      }
      if (type === "boolean")
        return { sql: `bool_and(${this.expression(type, columns, 1)})${filter} AS c${i + 1}`, type };
      if (type === "bigint")
        return { sql: `count(${this.#pick(["*", this.#pick(columns).sql])})${filter} AS c${i + 1}`, type };
      if (type === "text" && this.#chance(40)) {
        const value = this.expression(type, columns, 1);
        const call = this.#pick([
          `string_agg(${value}, '-' ORDER BY ${value})`,
          `array_agg(${value} ORDER BY ${value} DESC)::text`,
        ]);
        return { sql: `${call} AS c${i + 1}`, type };
      }
      return { sql: `${this.#pick(["min", "max"])}(${this.expression(type, columns, 1)})${filter} AS c${i + 1}`, type };
    });
    const list = keys.map(({ sql }) => sql).join(", ");
    const group =
      keys.length === 0
        ? ""
        : ` GROUP BY ${this.#chance(15) ? `ROLLUP (${list})` : this.#chance(10) ? `GROUPING SETS ((${list}), ())` : list}`;
    const having = this.#chance(20) ? ` HAVING count(*) ${this.#pick([">", "<="])} ${this.#random.below(4)}` : "";
    return {
      sql: `SELECT ${items.map((item) => item.sql).join(", ")} FROM ${from}${where}${group}${having}`,
      columns: items.map(({ type }, i) => ({ sql: `c${i + 1}`, type })),
    };
  }

  /** FROM and a condition, for tests that compare ways to run them. */
  filtered(): { readonly from: string; readonly condition: string } {
    this.#names = 0;
    const { from, columns } = this.#from(1 + this.#random.below(2));
    return { from, condition: this.condition(columns, 2) };
  }

  query(): RandomQuery {
    this.#names = 0;
    const selected = this.select(1);
    const { columns } = selected;
    let { sql } = selected;
    if (this.#chance(12)) {
      const kind = this.#pick(["UNION", "UNION ALL", "INTERSECT", "EXCEPT", "EXCEPT ALL", "INTERSECT ALL"]);
      const other = this.#from(1);
      const items = columns.map(({ type }) => this.expression(type, other.columns, 1));
      sql = `${sql} ${kind} SELECT ${items.join(", ")} FROM ${other.from}`;
      // INTERSECT may return either 1.1 or 1.10: PostgreSQL takes the row of the input that it estimates to be smaller.
      if (kind.startsWith("INTERSECT") && columns.some(({ type }) => type === "numeric")) {
        const list = columns.map(({ type, sql: name }) =>
          type === "numeric" ? `trim_scale(${name}) AS ${name}` : name,
        );
        sql = `SELECT ${list.join(", ")} FROM (${sql}) AS intersected`;
      }
    }
    if (this.#chance(8)) {
      const name = this.#name("z");
      // Without the limit, the square of a join of five tables has billions of rows.
      const join = this.#chance(50) ? `, (SELECT FROM ${name} LIMIT 20) AS o` : "";
      sql = `WITH ${name} AS ${this.#pick(["", "MATERIALIZED ", "NOT MATERIALIZED "])}(${sql}) SELECT ${columns.map((column) => `${name}.${column.sql}`).join(", ")} FROM ${name}${join}`;
    }
    if (!this.#chance(40)) return { sql, isOrdered: false };
    // by all columns, so that ties are equal rows
    const order = columns.map((_, i) => `${i + 1}${this.#pick(["", " DESC", " NULLS FIRST", " DESC NULLS LAST"])}`);
    const limit = this.#chance(50)
      ? ` LIMIT ${this.#random.below(6)}${this.#chance(40) ? ` OFFSET ${this.#random.below(4)}` : ""}`
      : "";
    return { sql: `${sql} ORDER BY ${order.join(", ")}${limit}`, isOrdered: true };
  }
}
