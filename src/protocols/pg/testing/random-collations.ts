/**
 * Random queries over columns with mixed collations and domains. The values sort differently under each collation, and
 * the modifiers of the domains round or truncate some of them.
 */
import { RandomChoices } from "./random-choices.ts";

const COLLATIONS = ['"en-x-icu"', '"sv-x-icu"', "numbers", '"C"'];
const TEXTS = "|a|A|ab|aB|Ab|a b|b|B|ä|Ä|äb|z|Z|é|e|ß|ss|9|10|_x|表|😀|ｚ".split("|").map((it) => `'${it}'`);
const NUMBERS = "-1 0 1 1.0 1.4 1.44 1.5 2 2.00 2.5 3 10".split(" ");
const TABLES = ["t", "u", "v"];

/** Strings (`a`, `b`) or numbers (`m`, `n`). */
type Kind = "ab" | "mn";

export class CollationGenerator extends RandomChoices {
  /** Two implicit collations conflict, so most columns that have one have this one. */
  readonly #main = this.random.pick(COLLATIONS.slice(0, -1));

  #collate(): string {
    return ` collate ${this.random.chance(0.75) ? this.#main : this.random.pick(COLLATIONS)}`;
  }

  #type(kind: Kind): string {
    return kind === "ab"
      ? this.one("text", "text", "varchar(3)", "char(3)", "word", "short", "nested", "padded", "other")
      : this.one("numeric", "int", "float8", "whole", "tenths", "small");
  }

  #literal(kind: Kind): string {
    return this.random.pick(kind === "ab" ? TEXTS : NUMBERS);
  }

  *setup(): Iterable<string> {
    yield `create collation numbers (provider = icu, locale = 'en-u-kn');
      create domain word as text collate ${this.#main}; create domain short as varchar(3) check (value <> 'no');
      create domain nested as short collate ${this.#main}; create domain padded as char(3)${this.#collate()};
      create domain other as word${this.maybe(0.7, this.one(this.#collate(), ' collate "C"'))};
      create domain whole as numeric(5); create domain tenths as numeric(5, 1); create domain small as int2;
      create function same(x text) returns ${this.one("text", "word")} language plpgsql as 'begin return x; end';
      create function smaller(x text, y text) returns text immutable language sql as $$ select least(y, 'b')${this.maybe(0.5, this.#collate())} $$`;
    for (const name of TABLES) {
      const key = this.one("", "id", "id", "a", "a, b", "g, a", "m, b", "a, id", "id, a");
      const strategy = this.maybe(0.25, this.one("list", "hash"));
      const partitionKey = /^\w+/.exec(key)?.[0] ?? "a";
      const columns = ["a", "b"].map((it) => `${it} ${this.#type("ab")}${this.maybe(0.35, this.#collate())}`);
      yield `create table ${name} (id int, g int, ${columns.join(", ")}, m ${this.#type("mn")}, n ${this.#type("mn")}
        ${key === "" ? "" : `, primary key (${key})`}) ${strategy === "" ? "" : `partition by ${strategy} (${partitionKey})`}`;
      const listed = /[ab]/.test(partitionKey) ? "'a', 'B', 'ä', '10'" : "1, 2";
      const bounds =
        strategy === "list"
          ? [`for values in (${listed})`, "default"]
          : [0, 1].map((it) => `for values with (modulus 2, remainder ${it})`);
      for (const [i, bound] of strategy === "" ? [] : bounds.entries())
        yield `create table ${name}${i} partition of ${name} ${bound}`;
      for (let i = this.random.below(4); i > 0; i--) {
        const text = (): string =>
          `${this.one("a", "a", "b", "(a || b collate ucs_basic)")}${this.maybe(0.25, this.one(this.#collate(), ' collate "C"'))}`;
        const part = (): string => this.one(text, text, "g", "m", "n") + this.maybe(0.2, " desc");
        yield `create index on ${name} (${this.list(2, part)})${this.maybe(0.2, ` where a ${this.#operator()} 'b'`)}`;
      }
      const rows = Array.from({ length: this.random.pick([3, 12, 40, 150]) }, (_, id) => {
        const values = ["a", "b", "m", "n"].map((it) =>
          !key.includes(it) && this.random.chance(0.1) ? "null" : this.#literal(it < "m" ? "ab" : "mn"),
        );
        return `(${id}, ${this.random.below(4)}, ${values.join(", ")})`;
      });
      yield `insert into ${name} values ${rows.join(", ")} on conflict do nothing${this.maybe(0.5, `; analyze ${name}`)}`;
    }
  }

  #operator(): string {
    return this.one("=", "=", "<", "<=", ">", ">=", "<>");
  }

  #column(kind: Kind, alias: string): string {
    return `${alias}.${this.one(kind.charAt(0), kind.charAt(0), kind.charAt(1))}`;
  }

  #decorated(kind: Kind, value: string, chance: number): string {
    if (!this.random.chance(chance)) return value;
    const cast = `(${value})::${this.#type(kind)}`;
    return kind === "mn" ? cast : this.one(cast, `(${value}${this.#collate()})`, `(${value} collate "C")`);
  }

  #constant(kind: Kind): string {
    const value = this.#decorated(kind, this.#literal(kind), 0.4);
    return this.random.chance(0.08) ? `(select ${value})` : value;
  }

  #value(kind: Kind, alias: string, plainChance = 0.8): string {
    if (this.random.chance(plainChance)) return this.#decorated(kind, this.#column(kind, alias), 0.25);
    const column = this.#decorated(kind, this.#value(kind, alias, 0.65), 0.1);
    const other = this.one(this.#constant(kind), this.#column(kind, alias));
    return this.one(
      `${this.one("coalesce", "greatest", "least", "nullif")}(${column}, ${other})`,
      `case when ${alias}.g < 2 then ${column} else ${other} end`,
      kind === "ab" && this.one(`(${column} || ${other})`, `left(${column}, 1)`, `(array[${column}])[1]`),
      kind === "ab" && this.one(`same(${column})`, `(select r from same(${column}) r)`, `smaller(${column}, ${other})`),
    );
  }

  #kind(): Kind {
    return this.random.chance(0.8) ? "ab" : "mn";
  }

  #condition(alias: string, kind = this.#kind(), value = this.#value(kind, alias)): string {
    const constant = (): string => this.#constant(kind);
    const compare = (): string => `${this.#decorated(kind, value, 0.1)} ${this.#operator()} ${constant()}`;
    return this.one(
      compare,
      () => `${constant()} ${this.#operator()} ${this.one(value, this.#value(kind, alias))}`,
      () => `${value} ${this.#operator()} ${this.#value(kind, alias)}`,
      () => `(${compare()} or ${compare()})`,
      () => `(${compare()} and ${compare()}${this.maybe(0.3, ` or ${compare()}`)})`,
      () =>
        `${value} ${this.maybe(0.2, "not ")}between ${this.maybe(0.2, "symmetric ")}${constant()} and ${constant()}`,
      () => `${value} ${this.maybe(0.2, "not ")}in (${this.list(4, constant)})`,
      () => `${value} ${this.#operator()} ${this.one("any", "all")} (array[${this.list(3, constant)}])`,
      () => `(${value}, ${this.#column("ab", alias)}) ${this.#operator()} (${constant()}, ${this.#constant("ab")})`,
      () => `(${alias}.g, ${value}) ${this.#operator()} (1, ${constant()})`,
      () => `${alias}.${this.one("g", "id")} = ${this.random.below(4)} and ${compare()}`,
      () => `${this.maybe(0.3, "not ")}(${this.#condition(alias)} ${this.one("and", "or")} ${this.#condition(alias)})`,
      kind === "ab" &&
        `${value} ${this.one(`like ${this.#decorated(kind, this.#literal(kind).replace(/'$/, "%'"), 0.3)}`, `^@ ${constant()}`, "~ '^a'")}`,
    );
  }

  /** A table, or a subquery with the same columns. */
  #source(alias: string): string {
    const table = this.random.pick(TABLES);
    if (this.random.chance(0.75)) return `${table} ${alias}`;
    const computed = `select id, g, ${this.#value("ab", "s")} as a, b, ${this.#value("mn", "s")} as m, n from ${table} s`;
    return `(${this.one(
      computed,
      `${computed} union all table ${this.random.pick(TABLES)}`,
      `${computed} order by 3, id limit 9`,
      `with w as ${this.maybe(0.5, "materialized ")}(${computed}) table w`,
      `select min(id) id, max(g) g, a, max(b) b, min(m) m, count(*) n from (${computed}) s group by a`,
    )}) ${alias}`;
  }

  #link(): string {
    const kind = this.#kind();
    const operator = this.one("=", "=", this.#operator());
    const link = `${this.#value(kind, "x")} ${operator} ${this.#value(kind, "y")}`;
    return this.one(
      link,
      link,
      `x.${this.one("id", "g")} = y.${this.one("id", "g")} and ${link}`,
      `x.a = y.a and ${link}`,
    );
  }

  /** Its rows have a defined order if it ends with ORDER BY or LIMIT. */
  query(): string {
    const kind = this.#kind();
    const [x, y, second] = [this.#value(kind, "x"), this.#value(kind, "y"), this.#value("ab", "x")];
    const from = `from ${this.#source("x")} where ${this.one("true", this.#condition("x"), this.#condition("x"))}`;
    const inner = `from ${this.#source("y")} where ${this.one("true", this.#condition("y"))}`;
    const table = (): string => this.random.pick(TABLES);
    const bound = (): string => `x.a ${this.#operator()} ${this.#constant("ab")}`;
    const direction = (): string => this.one("", "", " desc", " nulls first");
    const order = (count: number): string =>
      `order by ${Array.from({ length: count }, (_, i) => i + 1 + direction()).join(", ")}${this.maybe(0.4, " limit 5")}`;
    const join = (): string =>
      `from ${this.#source("x")} ${this.one("", "", "left", "right")} join ${this.#source("y")} on ${this.#link()}
        where ${this.one("true", this.#condition("x"), this.#condition("y"), "x.id = 1")}`;
    return this.one(
      `select x.id from ${this.#source("x")} where ${this.#condition("x")}`,
      // Conditions that an index may serve.
      `select x.id from ${table()} x where ${this.#condition("x", kind, this.#column(kind, "x"))}`,
      `select x.id from ${table()} x where ${bound()} ${this.one("or", "or", "and")} ${bound()}`,
      `select x.id from ${table()} x where x.a = ${this.#literal("ab")}${this.#collate()} or ${bound()}`,
      `select count(y.id), sum(x.id) from ${table()} x left join ${table()} y using (${this.one("a", "id, a", "g, a")})`,
      `select ${x} ${from} ${order(1)}`,
      `select ${this.one("x.g", second)}, ${x} ${from} ${order(2)}`,
      `select distinct ${x}, ${second} ${from} ${order(2)}`,
      `select distinct on (1) ${x}, ${second} ${from} ${order(2)}`,
      `select ${this.one("min", "max")}(${x})${this.maybe(0.4, `, max(${second}), count(distinct ${x})`)} ${from}`,
      `select ${x}, min(${second}), count(*) ${from} group by ${this.one(`1 ${order(3)}`, `rollup (${x})`)}`,
      `select k, n from (select ${x} k, min(x.a) a, max(x.b) b, min(x.m) m, count(*) n, min(x.id) id, max(x.g) g
        ${from} group by 1) s where ${this.#condition("s", kind, "k")}`,
      `select x.g, array_agg(${this.one(`distinct ${x}`, `x.id order by ${x}${direction()}, x.id`)}),
        percentile_disc(0.5) within group (order by ${second}) ${from} group by 1`,
      `select x.id, rank() over w, max(${second}) over w, count(*) over (order by ${this.#value(kind, "x")}) ${from}
        window w as (partition by ${this.one("x.g", "true", second)} order by ${x}${direction()})`,
      `select ${x} ${from} ${this.one("union", "intersect", "except")}${this.maybe(0.4, " all")} select ${y} ${inner} ${order(1)}`,
      () => `select count(*), sum(x.id * 151 + y.id), min(${x}), max(${y}) ${join()}`,
      () => `select count(*), count(y.id), sum(x.id) ${join()}`,
      () => `select ${this.one(x, y)}, x.id, y.id ${join()} ${order(3)}`,
      `select a, count(*) from ${this.#source("x")} ${this.one("", "left", "full")} join ${this.#source("y")} using (a) group by 1 ${order(1)}`,
      `select x.id ${from} and ${this.maybe(0.4, "not ")}exists (select ${inner} and ${this.#link()})`,
      `select x.id ${from} and ${x} ${this.one("in", "in", "not in", "< all", ">= any")} (select ${y} ${inner})`,
      `select x.id, (select ${this.one(`min(${y})`, `max(${y})`, y)} ${inner} and ${this.#link()} order by 1 limit 1) ${from}`,
    );
  }
}
