/**
 * Applies the row changes of pgoutput in the open transaction of a session.
 * Source  src/backend/replication/logical/worker.c of PostgreSQL 15.
 */
import type { Pgoutput } from "pg-logical-replication";
import { utf8 } from "../base/bytes.ts";
import { quotedName, quoteLiteral } from "../sql/functions/quote.ts";
import { during, ImportError, START_AGAIN } from "./import-error.ts";
import { nameOf } from "./source-catalog.ts";
import type { TargetSession } from "./target-session.ts";

/** Undefined: a long value that has not changed. */
type Tuple = Readonly<Record<string, string | null | undefined>>;
type Relation = Pgoutput.MessageRelation;
type Update = Pgoutput.MessageUpdate;
export type RowChange = Pgoutput.MessageInsert | Update | Pgoutput.MessageDelete;

interface Table {
  readonly name: string;
  /** With ONLY, unless it is partitioned. */
  readonly target: string;
  /** The source's columns that can be written here. */
  readonly columns: readonly string[];
  readonly types: ReadonlyMap<string, string>;
  /** GENERATED ALWAYS AS IDENTITY, which UPDATE cannot set. */
  readonly fixed: readonly string[];
  /** The columns that find a row through an index. */
  readonly key: readonly string[];
  /** No constraint but the key, and no trigger, depends on the order in which different rows change. */
  readonly hasIndependentRows: boolean;
}

/** The source sends the old row only if its key has changed, or if the whole row is its identity. */
const keepsKey = ({ key, old }: Update): boolean => key === null && old === null;

/** Inserted rows wait for one COPY, and updates for later ones of the same row. */
const DEFERRED_CHARACTERS_MAX = 2 ** 20;
const escapes: Readonly<Record<string, string>> = { "\\": "\\\\", "\n": "\\n", "\r": "\\r", "\t": "\\t" };
const field = (text: string | null | undefined): string =>
  text?.replace(/[\\\n\r\t]/g, (character) => escapes[character] ?? "") ?? "\\N";

const describe = (table: string): string => `select attname::text, format_type(atttypid, atttypmod),
    attidentity = 'a', attgenerated <> '', relkind = 'p',
    exists (select from pg_index where indrelid = attrelid and indisprimary and attnum = any (indkey)),
    (select count(*) = 1 from pg_index where indrelid = attrelid and (indisunique or indisexclusion))
  from pg_attribute join pg_class c on c.oid = attrelid
  where attrelid = ${quoteLiteral(table)}::regclass and attnum > 0 and not attisdropped`;

export class ChangeWriter {
  readonly #session: TargetSession;
  readonly #isImport: boolean;
  /** The source sends a new `Relation` after each change of its table. */
  readonly #tables = new WeakMap<Relation, Table>();
  readonly #inserted = new Map<Table, string[]>();
  readonly #updated = new Map<Table, Map<string, Update>>();
  #characters = 0;

  /** An import fails if a row is missing. A subscription skips the change, and may have triggers that see the order. */
  constructor(session: TargetSession, isImport: boolean) {
    this.#session = session;
    this.#isImport = isImport;
  }

  async apply(change: RowChange): Promise<void> {
    const table = this.#tables.get(change.relation) ?? (await this.#describe(change.relation));
    if (change.tag === "insert") return await this.#insert(table, change.new);
    if (change.tag === "update" && keepsKey(change) && table.hasIndependentRows)
      return await this.#defer(table, change);
    if (!this.#isImport || this.#inserted.has(table) || this.#updated.has(table)) await this.flush();
    await this.#change(table, change);
  }

  async #change(table: Table, change: Update | Pgoutput.MessageDelete): Promise<void> {
    const values: (string | null)[] = [];
    const parameter = (value: string | null | undefined): string => `$${values.push(value ?? null)}`;
    const old: Tuple = change.old ?? change.key ?? (change.tag === "update" ? change.new : {});
    const found = `${table.target} where ${condition(table, change.relation, old, parameter)}`;
    try {
      const count =
        change.tag === "delete"
          ? await this.#session.change(`delete from ${found}`, values)
          : await this.#update(table, found, values, change);
      if (count > 0 || !this.#isImport) return;
    } catch (error) {
      throw during(`${change.tag} a row of ${table.name}`, error);
    }
    const message = `Cannot ${change.tag} a row of ${table.name}: it is missing here`;
    throw new ImportError(message, `let no client write here before the cutover; ${START_AGAIN}`);
  }

  async #update(table: Table, found: string, keys: readonly (string | null)[], change: Update): Promise<number> {
    const { name, target, columns, fixed } = table;
    const row: Tuple = change.new;
    const sent = columns.filter((column) => row[column] !== undefined);
    const set = sent.filter((column) => !fixed.includes(column));
    // Assigning a key takes a slower path, even if the value is the same.
    const others = set.filter((column) => !table.key.includes(column));
    const assigned = keepsKey(change) && others.length > 0 && fixed.length === 0 ? others : set;
    const ordered = [...assigned, ...fixed];
    const values = [...keys, ...ordered.map((column) => row[column] ?? null)];
    const parameter = (column: string): string => `$${keys.length + 1 + ordered.indexOf(column)}`;
    const equal = (column: string): string => `${quotedName(column)} = ${parameter(column)}`;
    const where = [found.slice(target.length), ...fixed.map(equal)].join(" and ");
    const update = `update ${target} set ${assigned.map(equal).join(", ")}${where}`;
    const count = assigned.length === 0 ? 0 : await this.#session.change(update, values);
    if (count > 0 || fixed.length === 0) return count;
    const list = columns.map((it) => (sent.includes(it) ? `${parameter(it)}::${table.types.get(it)}` : quotedName(it)));
    const replace = `with old as (delete from ${found} returning *)
      insert into ${name} (${columns.map(quotedName).join(", ")}) overriding system value select ${list.join(", ")} from old`;
    return await this.#session.change(replace, values);
  }

  async #insert(table: Table, row: Tuple): Promise<void> {
    const line = `${table.columns.map((column) => field(row[column])).join("\t")}\n`;
    if (!this.#isImport && !this.#inserted.has(table)) await this.flush();
    this.#inserted.getOrInsert(table, []).push(line);
    this.#characters += line.length;
    if (this.#characters > DEFERRED_CHARACTERS_MAX) await this.flush();
  }

  /** Of the updates of one row, only the result is written. So a backlog of busy rows shrinks faster. */
  async #defer(table: Table, change: Update): Promise<void> {
    const row: Tuple = change.new;
    const updates = this.#updated.getOrInsertComputed(table, () => new Map());
    const key = table.key.map((column) => row[column]).join("\0");
    const earlier: Tuple | undefined = updates.get(key)?.new;
    for (const column of table.columns) {
      if (row[column] === undefined) change.new[column] = earlier?.[column];
      this.#characters += 10 + (row[column]?.length ?? 0);
    }
    updates.set(key, change);
    if (this.#characters > DEFERRED_CHARACTERS_MAX) await this.flush();
  }

  async truncate(relations: readonly Relation[], restartsIdentity: boolean): Promise<void> {
    const targets: string[] = [];
    for (const relation of relations) targets.push((await this.#describe(relation)).target);
    await this.#session.run(`truncate ${targets.join(", ")}${restartsIdentity ? " restart identity" : ""}`);
  }

  /** Call before the commit. */
  async flush(): Promise<void> {
    for (const [{ name, columns }, lines] of this.#inserted) {
      await this.#session.copy(name, columns, [utf8(lines.join(""))]).catch((error: unknown) => {
        throw during(`insert rows into ${name}`, error);
      });
    }
    for (const [table, updates] of this.#updated)
      for (const change of updates.values()) await this.#change(table, change);
    this.#inserted.clear();
    this.#updated.clear();
    this.#characters = 0;
  }

  async #describe(relation: Relation): Promise<Table> {
    await this.flush(); // changes may be waiting under the table's previous description
    const name = nameOf(relation);
    const rows = await this.#session.run(describe(name));
    const having = (index: number): string[] => rows.flatMap((row) => (row[index] === true ? (row[0] as string) : []));
    const types = new Map(rows.map(([column, type]) => [column as string, type as string]));
    const sent = relation.columns.map((column) => column.name);
    const missing = sent.filter((column) => !types.has(column));
    if (missing.length > 0)
      throw new ImportError(`Table ${name} lacks replicated columns: ${missing.join(", ")}`, "add them here");
    const columns = sent.filter((column) => !having(3).includes(column));
    const primary = having(5).every((column) => sent.includes(column)) ? having(5) : [];
    const table = {
      ...{ name, columns, types, target: having(4).length > 0 ? name : `only ${name}` },
      fixed: having(2).filter((column) => columns.includes(column)),
      key: relation.replicaIdentity === "full" ? primary : relation.keyColumns,
      hasIndependentRows: this.#isImport && having(6).length > 0,
    };
    this.#tables.set(relation, table);
    return table;
  }
}

/** Without a key, it finds one of the rows whose values have the same text: some types have no equality. */
function condition(table: Table, relation: Relation, row: Tuple, parameter: (value: Tuple[string]) => string): string {
  if (table.key.length > 0) return table.key.map((it) => `${quotedName(it)} = ${parameter(row[it])}`).join(" and ");
  if (relation.replicaIdentity !== "full")
    throw new ImportError(`Table ${table.name} has no key on the source`, "add a primary key there");
  const same = table.columns.map(
    (it) =>
      `${quotedName(it)}::text collate "C" is not distinct from (${parameter(row[it])}::${table.types.get(it)})::text`,
  );
  return `(tableoid, ctid) = (select tableoid, ctid from ${table.target} where ${["true", ...same].join(" and ")} limit 1)`;
}
