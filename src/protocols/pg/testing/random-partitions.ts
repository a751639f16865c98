/**
 * Random statements on a partitioned table `p`, which may reference the table `up` and be referenced by `down`. The
 * statements do not depend on earlier results, so some name a partition that is detached or does not exist.
 */
import { RandomChoices } from "./random-choices.ts";

interface KeyType {
  readonly name: string;
  /** In ascending order. */
  readonly values: string;
  /** Constants of other types, or ones that the column cannot store. */
  readonly others: string;
  /** A key expression of the column `?`, with values of the same kind. */
  readonly expression: string;
}

const integers = { values: "-32767|-1|0|1|2|3|5|32767", others: "1.5|2.0|2::int2|3::int8|4294967297|1::float8|-0.5" };
const numbers = { values: "-1|0|0.1|1|1.5|2|10|NaN", others: "1|1.00|1.46|2::int8|0.1::float4|'-0'::float8" };
const texts = {
  values: "|B|a|ab|b|é|表|😀",
  others: "'a '|'a '::char(3)|'abcd'|('b'::name collate \"en-x-icu\")|('a' collate \"en-x-icu\")",
};
const times = {
  values: "-infinity|2024-03-09|2024-03-10|2024-03-11|2024-04-01|infinity",
  others: "date '2024-03-10'|timestamp '2024-03-10 00:00:00.4'|timestamptz '2024-03-10 00:00Z'|timestamp '2024-03-11'",
  expression: "greatest(?, '2024-03-10')",
};
const TYPES: readonly KeyType[] = [
  ...["int2", "int4", "int8", "small"].map((name) => ({ name, ...integers, expression: "abs(?)" })),
  ...["numeric", "tenths", "float4", "float8"].map((name) => ({ name, ...numbers, expression: "abs(?)" })),
  ...["text", "varchar(3)", "char(3)", "word"].map((name) => ({ name, ...texts, expression: "left(?, 1)" })),
  ...["date", "timestamp(0)", "timestamptz"].map((name) => ({ name, ...times })),
  { name: "bytea", values: "|\\x00|\\x01|\\x0100|\\x01ff|\\xff", others: "'\\x0101'", expression: "substr(?, 1, 1)" },
  { name: "bool", values: "false|true", others: "(1 = 1)", expression: "(not ?)" },
];

interface Key {
  readonly sql: string;
  readonly type: KeyType;
}

export class PartitionGenerator extends RandomChoices {
  readonly #columns: readonly Key[] = ["a", "b"].map((sql) => ({ sql, type: this.random.pick(TYPES) }));
  /** PostgreSQL requires a unique index to have the collation of the partition key, which is "C" for `word`. */
  readonly #mayBeUnique = this.#columns.every(({ type }) => type.name !== "word");
  readonly #hasKey = this.#mayBeUnique && this.random.chance(0.75);
  readonly #keys: Key[] = [...this.#columns];
  readonly #partitions: { readonly name: string; readonly parent: string; readonly bound: () => string }[] = [];
  readonly #definitions = [...this.#columns.map(({ sql, type }) => `${sql} ${type.name}`), "id int", "n int"];
  #referenced = "p";

  #literal({ type }: Key, nullChance = 0): string {
    return this.random.chance(nullChance) ? "null" : `'${this.random.pick(type.values.split("|"))}'`;
  }

  #row(): string {
    return `(${this.#columns.map((it) => this.#literal(it, 0.08)).join(", ")}, ${this.random.below(4)}, ${this.random.below(6)})`;
  }

  /** Bounds that do not overlap. Most rows have a partition. */
  #bounds(strategy: string, keys: readonly Key[]): string[] {
    if (strategy === "hash")
      return ["2, remainder 0", "4, remainder 1", "4, remainder 3"].map((it) => `for values with (modulus ${it})`);
    const [first, second] = keys as readonly [Key, Key?];
    const values = first.type.values.split("|").map((it) => `'${it}'`);
    const bounds = this.random.chance(0.8) ? ["default"] : [];
    if (strategy === "list") {
      const rest = this.random.shuffle([...values, "null"]);
      while (rest.length > 0 && bounds.length < 4)
        bounds.push(`for values in (${rest.splice(0, 1 + this.random.below(3)).join(", ")})`);
      return bounds;
    }
    const points = ["minvalue", ...values.filter(() => this.random.chance(0.35)), "maxvalue"].map((it) => {
      if (second === undefined) return it;
      return `${it}, ${it.endsWith("value") ? it : this.one("minvalue", "maxvalue", this.#literal(second), this.#literal(second))}`;
    });
    const ranges = points.slice(1).map((to, i) => `for values from (${points[i]}) to (${to})`);
    return [...bounds, ...ranges.filter((_, i) => i === 0 || this.random.chance(0.8))];
  }

  /** Creates a table with its columns in another order than its parent's, and its partitions. */
  *#table(name: string, depth: number): Iterable<string> {
    const columns = this.random.shuffle([...this.#definitions, "gone int"]).join(", ");
    const create = `create table ${name} (${columns}${this.#hasKey ? ", primary key (a, b, id)" : ""})`;
    if (depth > 0 && !this.random.chance(0.3 / depth ** 2)) {
      yield `${create}; alter table ${name} drop gone`;
      return;
    }
    const strategy = this.one("range", "range", "list", "hash");
    const keys = this.random
      .shuffle([...this.#columns])
      .slice(strategy === "list" || this.random.chance(0.5) ? 1 : 0)
      .map(({ sql, type }) => ({
        type,
        sql: !this.#hasKey && this.random.chance(0.4) ? type.expression.replace("?", sql) : sql,
      }));
    this.#keys.push(...keys);
    const parts = keys.map(({ sql, type }) => `(${sql})${type.name === "word" ? ' collate "C"' : ""}`);
    yield `${create} partition by ${strategy} (${parts.join(", ")}); alter table ${name} drop gone`;
    for (const [i, bound] of this.random.shuffle(this.#bounds(strategy, keys)).entries()) {
      const partition = `${name}_${i}`;
      const other = (): string => this.random.pick(this.#bounds(strategy, keys));
      this.#partitions.push({ name: partition, parent: name, bound: () => this.one(bound, bound, other) });
      yield* this.#table(partition, depth + 1);
      yield `alter table ${name} attach partition ${partition} ${bound}`;
    }
  }

  *setup(): Iterable<string> {
    const action = (): string => this.one("cascade", "cascade", "set null", "no action", "restrict");
    const actions = (deferredChance = 0): string =>
      `on update ${action()} on delete ${action()}${this.maybe(deferredChance, " initially deferred")}`;
    yield `set timezone = 'America/New_York'; create domain small as int2; create domain tenths as numeric(5, 1);
      create domain word as text collate "en-x-icu"; create table log (entry text);
      create table up (n int primary key); insert into up select generate_series(0, 5);
      create table down (${this.#definitions.join(", ")}) partition by list (id);
      create table down_0 partition of down for values in (0, 1); create table down_1 partition of down default;
      create function record() returns trigger language plpgsql as $$ begin
        insert into log values (concat_ws(' ', tg_when, tg_op, tg_table_name, old.a, old.n, new.a, new.n));
        return case tg_op when 'DELETE' then old else new end; end $$`;
    const [create = "", ...partitions] = this.#table("p", 0);
    const isEarly = this.random.chance(0.5);
    yield* [create, ...(isEarly ? [] : partitions)];
    if (!isEarly) this.#referenced = this.one("p", this.random.pick(this.#partitions).parent, this.#target());
    if (this.random.chance(0.5)) yield `alter table p add foreign key (n) references up ${actions()}`;
    if (this.#hasKey)
      yield `alter table down add foreign key (a, b, id) references ${this.#referenced} ${actions(0.2)}`;
    if (isEarly) yield* ["create table unrelated (); drop table unrelated", ...partitions];
    for (const time of ["before", "after"])
      if (this.random.chance(0.4))
        yield `create trigger ${time} ${time} insert or update or delete on p for each row execute function record()`;
    for (let i = 0; i < 40; i++) yield `insert into p (a, b, id, n) values ${this.#row()}`;
    yield `insert into down (a, b, id, n) select a, b, id, n from ${this.#referenced} where n < 3`;
  }

  #constant(key: Key): string {
    const value = this.random.chance(0.3) ? this.random.pick(key.type.others.split("|")) : this.#literal(key, 0.04);
    return this.random.chance(0.1)
      ? `(select ${value}${/^('.*'|null)$/.test(value) ? `::${key.type.name}` : ""})`
      : value;
  }

  #condition(key = this.random.pick(this.#keys)): string {
    const [a, b] = this.random.shuffle([...this.#columns]) as [Key, Key];
    const operator = (): string => this.one("=", "=", "<", "<=", ">", ">=", "<>");
    const constant = (): string => this.#constant(key);
    const compare = (): string => `${key.sql} ${operator()} ${constant()}`;
    return this.one(
      compare,
      compare,
      `${constant()} ${operator()} ${key.sql}`,
      `${key.sql} ${this.one("is null", "is not null", `is not distinct from ${constant()}`)}`,
      `${key.sql} between ${constant()} and ${constant()}`,
      `${key.sql} ${this.maybe(0.2, "not ")}in (${this.list(3, () => this.#literal(key, 0.1))})`,
      `(${compare()} ${this.one("or", "and")} ${compare()})`,
      `(${a.sql}, ${b.sql}) ${operator()} (${this.#constant(a)}, ${this.#constant(b)})`,
      () => `${a.sql} = ${this.#constant(a)} and ${this.#condition(b)}`,
      () => `${this.maybe(0.2, "not ")}(${this.#condition()} ${this.one("and", "or")} ${this.#condition()})`,
    );
  }

  #target(): string {
    return this.random.chance(0.8) ? "p" : this.random.pick(this.#partitions).name;
  }

  #query(): string {
    const key = this.random.pick(this.#keys);
    const operator = this.one("=", "=", "<", ">=");
    const from = `from ${this.#target()} where ${this.#condition()}`;
    const typed = `${this.#literal(key, 0.1)}::${key.type.name}`;
    const argument = this.one(typed, this.random.pick(key.type.others.split("|")));
    return this.one(
      `select a, b, id, n ${from}`,
      `select a, b, id, n ${from}`,
      `select a, b ${from} order by ${this.one("1, 2", "2, 1", "1 desc, 2 desc", "1 nulls first, 2")} limit 7`,
      `select ${key.sql}, count(*), max(n) ${from} group by 1`,
      `select v::text, (select count(*) from p where ${key.sql} ${operator} v) from (values (${argument}), (${typed})) s (v)`,
      `select count(*), sum(p.n) from p ${this.one("", "right")} join (select ${key.sql} v ${from}) s on ${key.sql} ${operator} v`,
      `deallocate all; prepare q as select a, b, id from p where ${key.sql} ${this.one(`${operator} $1`, `in ($1, ${typed})`)};
        execute q (${typed}); execute q (${this.#literal(key)})`,
    );
  }

  #write(): string {
    const column = this.random.pick(this.#columns);
    const set = this.one(`${column.sql} = ${this.#literal(column, 0.1)}`, `(a, b, id, n) = ${this.#row()}`, "n = 1");
    const where = `where ${this.#condition()}${this.maybe(0.6, ` and id = ${this.random.below(4)}`)}`;
    const insert = `insert into ${this.#target()} as t (a, b, id, n)`;
    const returning = "returning tableoid::regclass, a, b, id, n";
    const existing = (table: string): string => `select a, b, id, 5 - n from ${table} ${where}`;
    return this.one(
      `${insert} values ${this.list(4, () => this.#row())}${this.maybe(0.5, " on conflict do nothing")} ${returning}`,
      this.#hasKey &&
        `${insert} ${existing("p")} on conflict (a, b, id) do update set ${this.one("n = excluded.n", `${column.sql} = excluded.${column.sql}`, `${column.sql} = ${this.#literal(column)}`)} where t.n > 0 ${returning}`,
      `update ${this.#target()} set ${set} ${where} ${returning}`,
      `update p set ${column.sql} = ${this.#literal(column, 0.1)} ${where} ${returning}`,
      `delete from ${this.#target()} ${where} and n < 3 ${returning}`,
      `merge into p using (values (${this.random.below(6)})) s (v) on n = v and id = 1 when matched and ${this.#condition()}
        then ${this.one(`update set ${set}`, "delete")} when not matched then insert (a, b, id, n) values ${this.#row()}`,
      `insert into down (a, b, id, n) ${this.one(existing(this.#referenced), existing("p"), `values ${this.#row()}`)}`,
      this.one(
        `delete from down ${where}`,
        `update down set ${set} ${where}`,
        `update up set n = ${this.random.below(8)} where n = ${this.random.below(8)}`,
        `delete from up where n = ${this.random.below(8)}`,
        "insert into up select generate_series(0, 5) on conflict do nothing",
      ),
    );
  }

  #alteration(): string {
    const { name, parent, bound } = this.random.pick(this.#partitions);
    // PostgreSQL does not detach a table that `down` references directly, although the foreign key would still hold.
    const detach = name === this.#referenced ? "analyze p" : `alter table ${parent} detach partition ${name}`;
    const attach = `alter table ${parent} attach partition ${name} ${bound()}`;
    return this.one(
      `${detach}; ${attach}`,
      `${detach}; insert into ${name} (a, b, id, n) values ${this.#row()}; ${attach}`,
      this.one(detach, `drop table ${name}`),
      this.one(`truncate ${name}${this.maybe(0.5, " cascade")}`, "analyze p"),
      attach,
      `create table ${name} partition of ${parent} ${bound()}`,
      `create index on ${this.#target()} (${this.list(2, () => `(${this.random.pick(this.#keys).sql})${this.maybe(0.3, " desc")}`)})`,
      this.#mayBeUnique &&
        this.random.chance(0.3) &&
        `create unique index on ${this.#target()} (${this.one("b, a, n, id", "a, id, n")})`,
    );
  }

  /** A statement, and after a change the queries that show its effects. */
  *step(): Iterable<string> {
    if (this.random.chance(0.5)) {
      yield this.#query();
      return;
    }
    yield this.random.chance(0.8) ? this.#write() : this.#alteration();
    yield `select tableoid::regclass, a, b, id, n from p union all select tableoid::regclass, a, b, id, n from down;
      delete from log returning entry`;
  }
}
