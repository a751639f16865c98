/**
 * A small database for query tests. It handles CREATE TABLE, CREATE INDEX, CREATE VIEW and INSERT, and treats
 * everything else as a query. Rows are stored in `MemoryTables`, which is rebuilt after changes.
 */
import type { Node } from "@pgsql/types";
import { as, type NodeOf, nameOf, namesOf } from "../../syntax/node-tag.ts";
import { parseStatements } from "../../syntax/parse-statement.ts";
import type { Execution } from "../query-plan.ts";
import { MemoryTables, type TableDefinition, type ViewDefinition } from "./memory-tables.ts";
import { type QueryResult, runQuery } from "./run-query.ts";

type MutableTable = { -readonly [K in keyof TableDefinition]: TableDefinition[K] };

export class TestDatabase {
  readonly #tables = new Map<string, MutableTable>();
  readonly #views: ViewDefinition[] = [];
  #memory: MemoryTables | undefined;
  readonly #overrides: Partial<Execution>;

  constructor(overrides: Partial<Execution> = {}) {
    this.#overrides = overrides;
  }

  get memory(): MemoryTables {
    this.#memory ??= new MemoryTables([...this.#tables.values()], this.#views);
    return this.#memory;
  }

  /** The result of a query; undefined for the other statements. */
  async run(text: string): Promise<QueryResult | undefined> {
    const node = parseStatements(text)[0]?.node;
    if (node === undefined || "SelectStmt" in node) return runQuery(this.memory, text, undefined, this.#overrides);
    if ("CreateStmt" in node) this.#createTable(node.CreateStmt);
    else if ("IndexStmt" in node) this.#createIndex(node.IndexStmt);
    else if ("ViewStmt" in node) await this.#createView(node.ViewStmt, text);
    else if ("InsertStmt" in node) await this.#insert(node.InsertStmt, text);
    else throw new Error(`a test database cannot run ${text}`);
    this.#memory = undefined;
    return undefined;
  }

  #createTable({ relation, tableElts = [] }: NodeOf<"CreateStmt">): void {
    const columns: (readonly [string, string])[] = [];
    let primaryKey: readonly string[] | undefined;
    const isPrimary = (node: Node): boolean => as(node, "Constraint")?.contype === "CONSTR_PRIMARY";
    for (const element of tableElts) {
      const { colname = "", typeName, constraints = [] } = as(element, "ColumnDef") ?? {};
      if (isPrimary(element)) primaryKey = namesOf(as(element, "Constraint")?.keys);
      if (typeName === undefined) continue;
      const modifiers = (typeName.typmods ?? []).map((typmod) => as(typmod, "A_Const")?.ival?.ival ?? 0);
      const name = `${nameOf(typeName.names?.at(-1))}${modifiers.length === 0 ? "" : `(${modifiers.join(",")})`}`;
      columns.push([colname, `${name}${typeName.arrayBounds === undefined ? "" : "[]"}`]);
      if (constraints.some(isPrimary)) primaryKey = [colname];
    }
    const name = relation?.relname ?? "";
    this.#tables.set(name, {
      name,
      columns,
      rows: [],
      indexes: [],
      ...(primaryKey === undefined ? {} : { primaryKey }),
    });
  }

  #createIndex({ relation, indexParams = [] }: NodeOf<"IndexStmt">): void {
    const table = this.#tables.get(relation?.relname ?? "");
    if (table === undefined) throw new Error("an index of no table");
    const key = indexParams.map((param) => {
      const { name = "", ordering } = as(param, "IndexElem") ?? {};
      return ordering === "SORTBY_DESC" ? `-${name}` : name;
    });
    table.indexes = [...(table.indexes ?? []), key];
  }

  async #createView({ view, query }: NodeOf<"ViewStmt">, text: string): Promise<void> {
    const sql = text.slice(text.toUpperCase().indexOf(" AS ") + 4).replace(/;\s*$/, "");
    if (query === undefined) throw new Error("a view without a query");
    const { names, types } = await runQuery(this.memory, sql, undefined, this.#overrides);
    this.#views.push({ name: view?.relname ?? "", sql, columns: names.map((name, i) => [name, types[i] ?? "text"]) });
  }

  async #insert({ relation, cols }: NodeOf<"InsertStmt">, text: string): Promise<void> {
    const table = this.#tables.get(relation?.relname ?? "");
    if (table === undefined) throw new Error(`no table for ${text}`);
    const names = cols?.map((column) => as(column, "ResTarget")?.name ?? "") ?? table.columns.map(([name]) => name);
    const { rows } = await runQuery(
      this.memory,
      text.slice(text.search(/\b(VALUES|SELECT)\b/i)),
      undefined,
      this.#overrides,
    );
    const full = rows.map((row) => table.columns.map(([name]) => row[names.indexOf(name)] ?? null));
    table.rows = [...table.rows, ...full];
  }
}
