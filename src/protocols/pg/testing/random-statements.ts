/**
 * Random statements that change rows or the schema. They use few names and values, so that they interact, and many of
 * them fail. The generator keeps no model: the caller supplies the current schema.
 */
import type { Prng } from "../../../base/prng.ts";

export interface ColumnShape {
  readonly name: string;
  /** As `pg_type` names it. */
  readonly type: string;
  readonly isGenerated: boolean;
  readonly isNotNull: boolean;
  /** If so, the values that an UPDATE to its default gets depend on the order of the rows. */
  readonly hasSequence: boolean;
}

export interface TableShape {
  /** With its schema. */
  readonly name: string;
  /** `parent` and `bound` are set for a partition, and `partitionKey` for a partitioned table. Both have a `root`. */
  readonly root: string | null;
  readonly parent: string | null;
  readonly bound: string | null;
  readonly partitionKey: string | null;
  readonly hasRowSecurity: boolean;
  readonly columns: readonly ColumnShape[];
  readonly constraints: readonly string[];
  /** `parts` and `where` are SQL. `type` is that of the first part. */
  readonly indexes: readonly {
    name: string;
    parts: string[];
    where: string | null;
    isUnique: boolean;
    isDeferrable: boolean;
    type: string;
  }[];
}

const NUMBERS = ["0", "1", "2", "3", "4", "5"];
const STRINGS = ["'1'", "'2'", "'a'", "'A'", "'b'", "''"];
const VALUES: Readonly<Record<string, readonly string[]>> = {
  text: STRINGS,
  varchar: [...STRINGS, "'a  '"],
  numeric: [...NUMBERS, "1.0", "2.00", "2.5"],
  bool: ["true", "false"],
  mood: ["'a'", "'b'", "'1'"],
  bpchar: STRINGS,
  _mood: ["'{a,b}'", "'{1}'", "'{}'"],
  pair: ["'(1,a)'::pair", "'(2,é)'::pair", "'(,1)'::pair"],
};
export const valuesOf = (type: string): readonly string[] => VALUES[type] ?? NUMBERS;

const TYPES = [
  "int",
  "int",
  "int",
  "int",
  "int",
  "bigint",
  "smallint",
  "text",
  "text",
  "varchar(2)",
  "numeric",
  "mood",
];
const TABLES = ["t", "u", "v"];
const COLUMNS = ["a", "b", "c", "d", "e", "f"];
const ACTIONS = ["no action", "restrict", "cascade", "cascade", "set null", "set default"];
export const isNumber = (type: string): boolean => VALUES[type] === undefined || type === "numeric";

export class StatementGenerator {
  readonly #random: Prng;
  tables: readonly TableShape[] = [];

  constructor(random: Prng) {
    this.#random = random;
  }

  #one(...choices: readonly (string | (() => string))[]): string {
    const choice = this.#random.pick(choices);
    return typeof choice === "string" ? choice : choice();
  }

  #maybe(chance: number, text: string): string {
    return this.#random.chance(chance) ? text : "";
  }

  #some<T>(items: readonly T[], max: number): T[] {
    return this.#random.shuffle([...items]).slice(0, this.#random.between(1, max));
  }

  #column({ columns }: TableShape, like?: string): ColumnShape {
    const fitting = columns.filter(
      ({ type }) => like !== undefined && (type === like || (isNumber(type) && isNumber(like))),
    );
    return this.#random.pick(fitting.length > 0 ? fitting : columns);
  }

  #value(type: string): string {
    return this.#random.chance(0.08) ? "null" : this.#random.pick(valuesOf(type));
  }

  #condition(table: TableShape, prefix = ""): string {
    const { name, type } = this.#column(table);
    const value = () => this.#random.pick(valuesOf(type));
    const test = this.#one(
      `= ${value()}`,
      `= ${value()}`,
      `> ${value()}`,
      `<> ${value()}`,
      `in (${value()}, ${value()})`,
      "is null",
      "is not null",
    );
    return `${prefix}${name} ${test}`;
  }

  #expression(table: TableShape, type: string, prefix: string): string {
    const other = prefix + this.#column(table, type).name;
    if (this.#random.chance(0.5)) return this.#value(type);
    if (isNumber(type)) return this.#one(other, `${other} + 1`, `5 - ${other}`, `${other} % 2`);
    return /mood|bool|pair/.test(type) ? other : this.#one(other, `upper(${other})`);
  }

  #sets(table: TableShape, prefixes: readonly string[]): string {
    const columns = this.#some(
      table.columns.filter(({ isGenerated }) => !isGenerated),
      2,
    );
    const values = columns.map(({ type, hasSequence }) =>
      !hasSequence && this.#random.chance(0.08)
        ? "default"
        : this.#expression(table, type, this.#random.pick(prefixes)),
    );
    if (this.#random.chance(0.15)) return `(${columns.map(({ name }) => name).join(", ")}) = row(${values.join(", ")})`;
    return columns.map(({ name }, i) => `${name} = ${values[i]}`).join(", ");
  }

  #onConflict(table: TableShape): string {
    const keys = table.indexes.filter(({ isUnique }) => isUnique);
    // PostgreSQL rejects a deferrable arbiter only if no index before it has a conflict.
    if (keys.some(({ isDeferrable }) => isDeferrable)) return "";
    // After a type change, only PostgreSQL has a cast of the column in the index.
    if (keys.some(({ parts }) => /[a-z]::numeric/.test(parts.join()))) return "";
    if (keys.length === 0 || this.#random.chance(0.3)) return " on conflict do nothing";
    const { name, parts, where } = this.#random.pick(keys);
    const target = this.#random.chance(0.15)
      ? `on constraint ${name}`
      : `(${parts.map((part) => `(${part})`).join(", ")})${where === null ? "" : ` where ${where}`}`;
    const update = `update set ${this.#sets(table, ["x.", "excluded."])}${this.#maybe(0.3, ` where ${this.#condition(table, this.#one("x.", "excluded."))}`)}`;
    return ` on conflict ${target} do ${this.#one("nothing", update, update, update)}`;
  }

  /** `source` has the columns of `from`. Rows come in a fixed order, because of ON CONFLICT and sequences. */
  insert(table = this.#random.pick(this.tables), from = this.#random.pick(this.tables), source?: string): string {
    const columns = table.columns.filter(
      ({ isGenerated }, i) => !isGenerated && (i === 0 || this.#random.chance(0.85)),
    );
    const row = () =>
      `(${columns.map(({ type }) => (this.#random.chance(0.05) ? "default" : this.#value(type))).join(", ")})`;
    const rows =
      source !== undefined || this.#random.chance(0.15)
        ? `select ${columns.map(({ type }) => this.#expression(from, type, "y.")).join(", ")} from ${source ?? from.name} y order by y::text limit 3`
        : `values ${Array.from({ length: this.#random.pick([1, 1, 1, 2, 3]) }, row).join(", ")}`;
    return `insert into ${table.name} as x (${columns.map(({ name }) => name).join(", ")}) ${rows}${this.#maybe(0.5, this.#onConflict(table))}`;
  }

  #updateOrDelete(table: TableShape, other = this.#random.pick(this.tables), source?: string): string {
    const isUpdate = this.#random.chance(0.7);
    const head = isUpdate ? `update ${table.name} x set ${this.#sets(table, ["x."])}` : `delete from ${table.name} x`;
    const mine = this.#column(table);
    const theirs = `y.${this.#column(other, mine.type).name}`;
    const from = `${source ?? other.name} y`;
    const plain = `where ${this.#condition(table, "x.")}`;
    const joined = this.#one(
      `${isUpdate ? "from" : "using"} ${from} where x.${mine.name} = ${theirs} and ${this.#condition(other, "y.")}`,
      `where x.${mine.name} ${this.#one("in", "not in")} (select ${theirs} from ${from})`,
      `where x.${mine.name} = (select ${theirs} from ${from} order by 1 limit 1)`,
    );
    return `${head} ${source !== undefined ? joined : this.#one(plain, plain, plain, joined, isUpdate ? "" : plain)}`;
  }

  /** Two changes of one table in a statement have no defined order, so they get two tables. */
  #withChanges(): string {
    const [first = this.#random.pick(this.tables), second] = this.#random.shuffle([...this.tables]);
    const change = (table: TableShape, source?: string) =>
      `${this.#random.chance(0.5) ? this.insert(table, first, source) : this.#updateOrDelete(table, first, source)} returning x.*`;
    const head = `with p as (${change(first)})`;
    if (second === undefined) return `${head} select * from p`;
    return this.#one(
      `${head} ${change(second, "p")}`,
      `${head}, q as (${change(second, "p")}) select p::text from p union all select q::text from q union all select z::text from ${first.name} z`,
    );
  }

  change(): string {
    const table = this.#random.pick(this.tables);
    const returning = this.#maybe(0.5, " returning x.*");
    if (this.#random.chance(0.08)) return this.#withChanges();
    return (this.#random.chance(0.55) ? this.insert(table) : this.#updateOrDelete(table)) + returning;
  }

  /** The statement, and the lines that it reads. */
  copy(): readonly [string, string] {
    const table = this.#random.pick(this.tables);
    const columns = table.columns.filter(({ isGenerated }) => !isGenerated);
    const line = () => `${columns.map(({ type }) => this.#value(type).replaceAll("'", "")).join("\t")}\n`;
    return [`copy ${table.name} from stdin (null 'null')`, line() + this.#maybe(0.5, line())];
  }

  #deferrable(): string {
    return this.#maybe(0.25, this.#one(" deferrable", " deferrable initially deferred"));
  }

  #columnDefinition(name: string): string {
    const type = this.#random.pick(TYPES);
    const value = this.#random.pick(valuesOf(type.replace("(2)", "")));
    return `${name} ${type}${this.#maybe(0.3, ` default ${value}`)}${this.#maybe(0.1, " not null")}${this.#maybe(0.1, ` unique${this.#deferrable()}`)}`;
  }

  createTable(name = this.#random.pick(TABLES)): string {
    const key = this.#one("a", "a", "a", "b", "a, b", "c, a");
    const parts = [
      this.#one("a int", "a int", "a int generated by default as identity", "a serial", () =>
        this.#columnDefinition("a"),
      ),
      this.#columnDefinition("b"),
      this.#columnDefinition("c"),
      this.#maybe(
        0.3,
        `d ${this.#one("int generated always as (a * 2)", "text generated always as (b::text)")} stored`,
      ),
      this.#maybe(0.8, `primary key (${key})${this.#maybe(0.4, this.#deferrable())}`),
    ];
    return `create table ${name} (${parts.filter((part) => part !== "").join(", ")})`;
  }

  #foreignKey(table: TableShape): string {
    // PostgreSQL cannot detach a partition that is both partitioned and referenced.
    const tables = this.tables.filter((it) => it.parent === null || it.partitionKey === null);
    // Althing alters one partition at a time, so a key within a partitioned table can make ALTER TABLE fail.
    const parent = this.#random.pick(tables.filter(({ root }) => root === null || root !== table.root)) ?? table;
    const keys = parent.indexes.filter(
      ({ isUnique, parts }) => isUnique && parts.every((part) => COLUMNS.includes(part)),
    );
    const to = keys.length === 0 ? ["a"] : this.#random.shuffle([...this.#random.pick(keys).parts]);
    const from = to.map(
      (name) => this.#column(table, parent.columns.find((column) => column.name === name)?.type).name,
    );
    const actions = `on delete ${this.#random.pick(ACTIONS)} on update ${this.#random.pick(ACTIONS)}`;
    return `foreign key (${from.join(", ")}) references ${parent.name} (${to.join(", ")})${this.#maybe(0.2, " match full")} ${actions}${this.#deferrable()}`;
  }

  /** A constraint or an index. */
  rule(): string {
    const table = this.#random.pick(this.tables);
    const columns = this.#some(table.columns, 2);
    const names = columns.map(({ name }) => name).join(", ");
    const parts = columns.map(({ name, type }) =>
      this.#one(name, name, `${name} desc`, isNumber(type) ? `(${name} % 3)` : `lower(${name}::text)`),
    );
    const nulls = this.#maybe(0.25, " nulls not distinct");
    const add = `alter table ${table.name} add`;
    const reference = () => `${add} ${this.#foreignKey(table)}${this.#maybe(0.3, " not valid")}`;
    const index = `index on ${table.name} (${parts.join(", ")})${this.#maybe(0.15, ` include (${this.#column(table).name})`)}`;
    const where = this.#maybe(
      0.4,
      ` where ${this.#column(table).name} ${this.#one("is null", "is not null", "> '1'", "= '1'")}`,
    );
    return this.#one(
      reference,
      reference,
      reference,
      `${add} ${this.#one(`unique${nulls}`, `unique${nulls}`, "primary key")} (${names})${this.#deferrable()}`,
      `${add} check (${this.#condition(table)} or ${this.#condition(table)} or ${this.#condition(table)})${this.#maybe(0.3, " not valid")}`,
      `create unique ${index}${nulls}${where}`,
      `create ${index}${where}`,
    );
  }

  #alteration(table: TableShape): string {
    const { name, type, isGenerated } = this.#column(table);
    if (isGenerated) return this.#one(`drop ${name}`, `alter ${name} drop expression`, `alter ${name} set not null`);
    const newType = this.#random.pick(TYPES);
    const constraint = this.#random.pick([...table.constraints, "none"]);
    const cascade = this.#maybe(0.5, " cascade");
    return this.#one(
      () => `add ${this.#columnDefinition(this.#random.pick(COLUMNS.slice(3)))}`,
      `add ${this.#random.pick(COLUMNS.slice(3))} text generated always as (${name}::text) stored`,
      `drop ${table.columns.length > 2 ? name : "none"}${cascade}`,
      `alter ${name} type ${newType}`,
      `alter ${name} type ${newType} using ${name}::text::${newType}`,
      `alter ${name} ${this.#one("set not null", "drop not null", "drop default", `set default ${this.#value(type)}`)}`,
      `alter ${name} ${this.#one("drop identity", "drop expression", "add generated by default as identity", "set generated always")}`,
      `drop constraint ${constraint}${cascade}`,
      `validate constraint ${constraint}`,
      `alter constraint ${constraint} ${this.#one("deferrable", "initially deferred", "not deferrable")}`,
    );
  }

  ddl(): string {
    const table = this.#random.pick(this.tables);
    const alter = `alter table ${table.name}`;
    const cascade = this.#maybe(0.5, " cascade");
    const index = table.name.replace(/\w+$/, this.#random.pick([...table.indexes, { name: "none" }]).name);
    const view = this.#one("w1", "w2");
    const alteration = () => `${alter} ${this.#alteration(table)}`;
    return this.#one(
      alteration,
      alteration,
      alteration,
      alteration,
      () => `${alteration()}, ${this.#alteration(table)}`,
      () => this.rule(),
      () => this.rule(),
      () => this.createTable(),
      () =>
        this.#one(
          `${alter} rename ${this.#column(table).name} to ${this.#random.pick(COLUMNS)}`,
          `${alter} rename to ${this.#random.pick([...TABLES, "r"])}`,
          `${alter} set schema ${this.#one("public", "other")}`,
          `set ${this.#maybe(0.3, "local ")}search_path = ${this.#one("public, other", "other, public")}`,
        ),
      () =>
        this.#one(
          `create or replace view ${view} as select ${this.#one("*", this.#column(table).name)} from ${table.name} where ${this.#condition(table)}`,
          `drop view ${view}`,
          `drop index ${index}${cascade}`,
          `${alter} add ${this.#one("unique", "primary key")} using index ${index.replace(/^\w+\./, "")}`,
        ),
      () =>
        this.#one(
          `truncate ${table.name}${this.#maybe(0.5, " restart identity")}${cascade}`,
          `drop table ${table.name}${cascade}`,
          `alter type mood add value if not exists '2' ${this.#one("before", "after")} 'b'`,
          `create table r as select * from ${table.name}`,
          `create table ${this.#random.pick([...TABLES, "r"])} (like ${table.name} including all)`,
        ),
    );
  }

  /** A change or a query with a parameter, to be prepared. Its table has no schema, so it follows the search path. */
  prepared(): string {
    const table = this.#random.pick(this.tables);
    const name = table.name.replace(/^\w+\./, "");
    const column = this.#column({ ...table, columns: table.columns.filter(({ isGenerated }) => !isGenerated) }).name;
    return this.#one(
      `select * from ${name} where ${column} = $1`,
      `delete from ${name} where ${column} = $1 returning ${this.#column(table).name}`,
      `update ${name} set ${column} = $1 where ${this.#condition(table)}`,
      `insert into ${name} (${column}) values ($1)`,
    );
  }
}
