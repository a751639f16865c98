/**
 * Random scans, groups and joins over values at the limits of generated code (`loops/`): overflows, scales, NaN,
 * infinities, padding, non-ASCII and long strings. A query may fail, but only where the plan does not decide whether a
 * failing row is evaluated.
 */
import type { Prng } from "../../../base/prng.ts";
import type { TableDefinition } from "./memory-tables.ts";

const words = (text: string): readonly string[] => text.split(" ");

/** For each type, common values and rare ones. */
const values = {
  int2: [words("0 1 -1 2 7 -128 128"), words("32767 -32768")],
  int4: [words("0 1 -1 2 3 7 127 -129 32768"), words("2147483647 -2147483648 46341")],
  int8: [
    words("0 1 -1 2 7 32768 2147483648 -2147483649 94906267"),
    words("9007199254740991 9007199254740992 -9007199254740993 4503599627370497 9223372036854775807"),
  ],
  numeric: [
    words("0 0.00 1 1.0 1.00 -1.5 0.05 7 100 12345.678 -21474836.49"),
    words("NaN Infinity -Infinity 90071992547409.91 9007199254740993 4503599627370497 1e30 1e-22 1e-23 0.1e-11"),
  ],
  float8: [words("0 -0 1 -1.5 0.1 7 1e10"), words("NaN Infinity -Infinity 1e308 1e-308")],
  float4: [words("0 1 0.1 -2.5"), words("NaN 3e38")],
  bool: [words("t f"), words("t f")],
  date: [
    words("2000-01-01 1999-12-31 2024-02-29 1970-01-01"),
    [...words("infinity -infinity 5000000-01-01"), "0001-01-01 BC"],
  ],
  timestamp: [
    words("2000-01-01 2000-01-01T00:00:01 1999-12-31T23:59:59.999999 2024-02-29 2024-02-29T12:00"),
    words("infinity -infinity 2285-06-04T23:47:34.740992 1000-01-01"),
  ],
  time: [words("00:00 00:00:01 12:00 24:00"), words("00:35:47.483648")],
  text: [
    ["", "a", "ab", "a ", "abab", "b%", "é", "aé😀", "a_b", "\\"],
    ["\uffff", "😀", "ab".repeat(127), "ab".repeat(1_100)],
  ],
  bpchar: [
    ["", " ", "a", "a ", "a  ", "ab", "é "],
    ["a\t", `a${" ".repeat(300)}`],
  ],
  uuid: [words("00000000-0000-0000-0000-000000000001 ff000000-0000-0000-0000-000000000020"), []],
  bytea: [words("\\x \\x00 \\x61 \\x6120 \\xff"), []],
  interval: [["1 mon", "30 days", "1 day"], []],
} satisfies Record<string, readonly [readonly string[], readonly string[]]>;

type Type = keyof typeof values;
const types = Object.keys(values) as readonly Type[];
const integers = ["int2", "int4", "int8"] as const;
const patterns = ["%", "", "a%", "%b", "%ab%", "_", "%__", "a_%😀", "%a%b_b", "b\\%", "a\\_b", "%é_", "a %", "a\\"];
const comparisons = words("= <> < <= > >=");

export class EdgeQueries {
  readonly tables: readonly TableDefinition[];
  readonly #random: Prng;
  readonly #rarePercent: number;

  constructor(random: Prng, rowsMax: number) {
    this.#random = random;
    this.#rarePercent = random.pick([0, 3, 20]);
    const nullPercent = random.pick([0, 15]);
    this.tables = ["t", "u"].map((name) => ({
      name,
      columns: [["id", "int4"], ...types.map((type) => [`c_${type}`, type] as const)],
      rows: Array.from({ length: 1 + random.below(rowsMax) }, (_, i) => [
        String(i),
        ...types.map((type) => (this.#chance(nullPercent) ? null : this.#value(type))),
      ]),
    }));
  }

  query(): string {
    const random = this.#random;
    const limit = this.#chance(20) ? ` LIMIT ${1 + random.below(9)} + 0 * length(now()::text)` : "";
    return random.pick([
      () =>
        `SELECT id, t.c_${random.pick(types)} FROM t WHERE ${this.#condition(["t"], 2)} AND ${this.#condition(["t"], 1)}`,
      () => `SELECT id, ${this.#aggregate(["t"])} FROM t GROUP BY id`,
      () => this.#grouped(["t"], `t WHERE ${this.#condition(["t"], 1)}`),
      () => this.#grouped(["t"], "t"),
      () => this.#grouped(["t", "u"], this.#join()),
      () => `SELECT t.id, u.id, t.c_${random.pick(types)}, u.c_${random.pick(types)} FROM ${this.#join()}${limit}`,
      () =>
        `SELECT t.id FROM t WHERE ${random.pick(["", "NOT "])}EXISTS (SELECT FROM u WHERE ${this.#on(true)})${limit}`,
      () =>
        `SELECT t.id, u.id, w.id FROM ${this.#join(false)} JOIN u w ON w.c_int4 = ${random.pick(["t", "u"])}.id AND w.c_bool`,
      () => {
        const type = random.pick(types);
        const groups = `SELECT c_${type} AS k, count(*) AS n FROM u GROUP BY 1`;
        return `SELECT t.id, g.* FROM t ${random.pick(["", "LEFT "])}JOIN (${groups}) g ON k = c_${type} WHERE t.id % 3 = 1`;
      },
      () => {
        const type = random.pick(types);
        const computed = `SELECT id, coalesce(${this.#expression(type, ["t"], 3)}, NULL) AS v FROM t`;
        return `SELECT s.* FROM t x LEFT JOIN (${computed}) s ON s.id = x.id`;
      },
    ])();
  }

  #chance(percent: number): boolean {
    return this.#random.below(100) < percent;
  }

  #value(type: Type): string {
    const [common, rare]: readonly [readonly string[], readonly string[]] = values[type];
    return this.#random.pick(rare.length > 0 && this.#chance(this.#rarePercent) ? rare : common);
  }

  #literal(type: Type): string {
    return this.#chance(4) ? `NULL::${type}` : `'${this.#value(type)}'::${type}`;
  }

  #join(mayFail = true): string {
    return `t ${this.#random.pick(["", "", "LEFT ", "RIGHT ", "FULL "])}JOIN u ON ${this.#on(mayFail)}`;
  }

  #on(mayFail: boolean): string {
    const random = this.#random;
    const key = (): string => {
      const type = random.pick(types);
      if (this.#chance(20)) return `t.c_${random.pick(integers)} = u.c_${random.pick(integers)}`;
      return this.#chance(20)
        ? `coalesce(t.c_${type}, ${this.#literal(type)}) = u.c_${type}`
        : `t.c_${type} = u.c_${type}`;
    };
    const both = ["t", "u"];
    const parts = [key()];
    if (this.#chance(30)) parts.push(key());
    if (this.#chance(40)) parts.push(`${random.pick(both)}.id % 3 = 0`);
    if (this.#chance(10)) parts.push(`${random.pick(both)}.c_int4 NOT IN (SELECT id FROM u WHERE id > 2)`);
    if (this.#chance(25)) parts.push("t.id <> u.id");
    else if (mayFail && this.#chance(40)) parts.push(`CASE WHEN t.id <> u.id THEN ${this.#condition(both, 1)} END`);
    return parts.join(" AND ");
  }

  #grouped(tables: readonly string[], from: string): string {
    const random = this.#random;
    const keys = Array.from({ length: random.below(3) }, () =>
      this.#expression(random.pick(types), tables, random.below(2)),
    );
    const aggregates = Array.from({ length: 1 + random.below(3) }, () => this.#aggregate(tables));
    const groupBy = keys.length === 0 ? "" : ` GROUP BY ${keys.map((_, i) => i + 1).join(", ")}`;
    return `SELECT ${[...keys, ...aggregates].join(", ")} FROM ${from}${groupBy}`;
  }

  #aggregate(tables: readonly string[]): string {
    const random = this.#random;
    const over = (names: string, type: Type): string =>
      `${random.pick(words(names))}(${this.#expression(type, tables, 2)})`;
    const call = random.pick([
      () => "count(*)",
      () => over("count", random.pick(types)),
      () => over("sum avg min max", "numeric"),
      () => over("sum avg min max", random.pick([...integers, "float8", "float4", "interval"])),
      () => over("min max", random.pick(["date", "timestamp", "time", "text", "bpchar"])),
      () => over("bool_and bool_or", "bool"),
    ])();
    return this.#chance(15) ? `${call} FILTER (WHERE ${this.#condition(tables, 1)})` : call;
  }

  #expression(type: Type, tables: readonly string[], depth: number): string {
    const random = this.#random;
    if (depth <= 0 || this.#chance(15))
      return this.#chance(75) ? `${random.pick(tables)}.c_${type}` : this.#literal(type);
    const next = (of: Type): string => this.#expression(of, tables, depth - 1);
    if (this.#chance(10)) return `CASE WHEN ${next("bool")} THEN ${next(type)} ELSE ${next(type)} END`;
    if (this.#chance(5)) return `CASE ${next("int4")} WHEN 1 THEN ${next(type)} WHEN 2 THEN ${next(type)} END`;
    if (this.#chance(8)) return `${random.pick(["coalesce", "nullif"])}(${next(type)}, ${next(type)})`;
    const binary = (symbols: string, other: Type = type): string =>
      `(${next(type)} ${random.pick(words(symbols))} ${next(other)})`;
    const part = (name: string): string =>
      `${name}('${random.pick(words("year month day dow"))}', ${next(random.pick(["date", "timestamp"]))})`;
    const signed = (): string => `${random.pick(["-", "abs"])}(${next(type)})`;
    const fromInteger = (): string => `(${next(random.pick(integers))})::${type}`;
    const integer = [() => binary("+ - * + - * / %"), () => binary("+ - *", "int2"), signed, fromInteger];
    const choices: Partial<Record<Type, readonly (() => string)[]>> = {
      int2: integer,
      int4: [...integer, () => `(${next("date")} - ${next("date")})`, () => `length(${next("text")})`],
      int8: integer,
      numeric: [
        () => binary("+ -"),
        () => binary("*"),
        signed,
        fromInteger,
        () => `trim_scale(${next(type)})`,
        () => part("pg_catalog.extract"),
      ],
      float8: [
        () => binary("+ - * /"),
        () => binary("* /", "float4"),
        fromInteger,
        () => `(${next("numeric")})::float8`,
        () => part("date_part"),
      ],
      bool: [() => this.#condition(tables, depth - 1)],
      date: [() => binary("+ -", "int4"), () => `(${next("timestamp")})::date`],
      timestamp: [() => `(${next("date")})::timestamp`],
      text: [
        () => `substr(${next(type)}, ${next("int2")}, abs(${next("int2")}::int4))`,
        () => `(${next("bpchar")})::text`,
        () => `upper(${next(type)})`,
      ],
      bpchar: [() => `(${next("text")})::bpchar`],
    };
    return random.pick(choices[type] ?? [() => next(type)])();
  }

  #condition(tables: readonly string[], depth: number): string {
    const random = this.#random;
    const next = (of: Type): string => this.#expression(of, tables, depth);
    const type = random.pick(types);
    const not = random.pick(["", "NOT "]);
    const compared = (left: Type, right: Type): string => `(${next(left)} ${random.pick(comparisons)} ${next(right)})`;
    return random.pick([
      () => compared(type, type),
      () => compared(type, type),
      () => compared("numeric", "numeric"),
      () => compared(random.pick([...integers, "numeric", "float8"]), random.pick([...integers, "float4"])),
      () => compared(random.pick(["date", "timestamp"]), random.pick(["date", "timestamp"])),
      () => `(${next(type)} IS ${not}NULL)`,
      () => `(${next(type)} IS ${not}DISTINCT FROM ${next(type)})`,
      () => `(${next(type)} ${not}IN (${this.#literal(type)}, ${this.#literal(type)}, ${this.#literal(type)}))`,
      () => `(${next(type)} ${not}BETWEEN ${next(type)} AND ${next(type)})`,
      () => `(${next(random.pick(["text", "bpchar"]))} ${not}LIKE '${random.pick(patterns)}')`,
      () => `(${not}${next("bool")} ${random.pick(["AND", "OR"])} ${next("bool")})`,
      () => `(${next("bool")} IS ${not}${random.pick(words("TRUE FALSE UNKNOWN"))})`,
    ])();
  }
}
