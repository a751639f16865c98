/**
 * CREATE TABLE … (LIKE …): columns, and what INCLUDING names. Foreign keys are never copied, and the new table does not
 * depend on the old one.
 * Source  PostgreSQL 15, transformTableLikeClause() and expandTableLikeClause() in src/backend/parser/parse_utilcmd.c,
 *         for what is copied and its names.
 */
import type { TableLikeClause } from "@pgsql/types";
import type { Column, Constraint, Index, Sequence, StoredExpression, Table } from "../catalog/relation.ts";
import { SqlError } from "../sql-error.ts";
import { as } from "../syntax/node-tag.ts";
import { parseStored, rewrittenText } from "../syntax/stored-text.ts";
import { isConstraintTaken, isNameTaken } from "./constraints.ts";
import { type DdlContext, nameOfRange } from "./ddl-context.ts";
import { withStatisticsLike } from "./extended-statistics.ts";
import { columnNameOf, columnNames, distinctNames, uniqueName } from "./object-names.ts";

/** Bits of TableLikeOption in parsenodes.h. Column compression does not exist. */
const bits = {
  comments: 1,
  constraints: 4,
  defaults: 8,
  generated: 16,
  identity: 32,
  indexes: 64,
  statistics: 128,
  storage: 256,
};

type Source = Pick<Table, "columns" | "constraints" | "indexes" | "extendedStatistics" | "announced">;

export class LikeTable {
  readonly #ddl: DdlContext;
  readonly #options: number;
  readonly #source: Source;

  constructor(ddl: DdlContext, { relation, options = 0 }: TableLikeClause) {
    this.#ddl = ddl;
    this.#options = options;
    const source = sourceOf(ddl, relation);
    // An ALTER TABLE that is still validating them may fail (online-ddl/check-resolved).
    const constraints = source.constraints.filter(({ oid }) => source.announced?.constraints.includes(oid) !== true);
    this.#source = { ...source, constraints };
  }

  get columns(): readonly Column[] {
    return this.#source.columns;
  }

  #includes(what: keyof typeof bits): boolean {
    return (this.#options & bits[what]) !== 0;
  }

  /** Keeps the object's comment only with INCLUDING COMMENTS. */
  #withComment<T extends { readonly comment?: string }>({ comment, ...rest }: T): Omit<T, "comment"> {
    return comment !== undefined && this.#includes("comments") ? { ...rest, comment } : rest;
  }

  /** The next column of `table`. An identity column gets its own sequence; a serial column shares the old one. */
  async column(
    table: Table,
    old: Column,
    isTaken: (name: string) => boolean,
  ): Promise<{ readonly column: Column; readonly sequence: Sequence | undefined }> {
    const { change } = this.#ddl;
    const { name, type, typmod, isNotNull, collation, default: value, generated, identity, comment } = old;
    const column: Column = {
      number: table.columnNumberNext,
      name,
      type,
      typmod,
      isNotNull,
      collation,
      ...(value !== undefined && this.#includes("defaults") ? { default: value } : {}),
      ...(generated !== undefined && this.#includes("generated")
        ? { generated: withoutTable(this.columns, generated) }
        : {}),
      ...(comment !== undefined && this.#includes("comments") ? { comment } : {}),
      ...(this.#includes("storage") ? { storageMode: old.storageMode } : {}),
    };
    const model = change.catalog.relationOf(old.sequence ?? 0);
    if (identity === undefined || model?.kind !== "sequence" || !this.#includes("identity"))
      return { column, sequence: undefined };
    const { restartAt: _, comment: __, acl: ___, ...numbers } = model;
    const sequence: Sequence = {
      ...numbers,
      oid: change.newOid(),
      schema: table.schema,
      name: uniqueName(table.name, name, "seq", isTaken),
      owner: table.owner,
      isUnlogged: table.isUnlogged === true,
      storage: await change.newStorage(),
      ownedBy: { table: table.oid, column: column.number },
    };
    return { column: { ...column, identity, sequence: sequence.oid }, sequence };
  }

  /** Checks keep their names. */
  withChecks(table: Table): Table {
    let changed = table;
    for (const check of this.#source.constraints)
      if (check.type === "check" && this.#includes("constraints")) changed = this.#withCheck(changed, check);
    return changed;
  }

  /** Indexes and statistics objects get default names. */
  async withIndexesAndStatistics(table: Table): Promise<Table> {
    const { indexes, extendedStatistics = [] } = this.#source;
    let changed = table;
    for (const index of indexes)
      if (index.state === "public" && this.#includes("indexes")) changed = await this.#withIndex(changed, index);
    for (const old of this.#includes("statistics") ? extendedStatistics : []) {
      const names = this.columns.filter(({ number }) => old.columns.includes(number)).map(({ name }) => name);
      changed = withStatisticsLike(this.#ddl, changed, this.#withComment(old), names);
    }
    return changed;
  }

  #withCheck(table: Table, check: Constraint & { readonly type: "check" }): Table {
    if (table.constraints.some(({ name }) => name === check.name))
      throw new SqlError("42710", `constraint "${check.name}" for relation "${table.name}" already exists`);
    const expression = withoutTable(this.columns, check.expression);
    const own = standalone(this.#withComment(check));
    const copy = { ...own, expression, oid: this.#ddl.change.newOid(), isValidated: true };
    return { ...table, constraints: [...table.constraints, copy] };
  }

  async #withIndex(table: Table, old: Index): Promise<Table> {
    const { index, key } = await copyIndex(this.#ddl, this.#source, old, table);
    const keys = key === undefined ? [] : [this.#includes("comments") ? key : withoutComment(key)];
    const indexes = [...table.indexes, this.#withComment(index)];
    return { ...table, indexes, constraints: [...table.constraints, ...keys] };
  }
}

/** A new index of `table` like one of `source`, with its constraint. Columns correspond by name. */
export async function copyIndex(
  ddl: DdlContext,
  source: Pick<Table, "columns" | "constraints">,
  { inheritedFrom: _, isIncomplete: __, ...old }: Index,
  table: Table,
): Promise<{ readonly index: Index; readonly key: Constraint | undefined }> {
  const { change } = ddl;
  const { columns } = source;
  if (old.isPrimary && table.indexes.some(({ isPrimary }) => isPrimary))
    throw new SqlError("42P16", `multiple primary keys for table "${table.name}" are not allowed`);
  const nameOf = (number: number | undefined): string => columns.find((it) => it.number === number)?.name ?? "";
  const numberOf = (number: number | undefined): number =>
    table.columns.find(({ name }) => name === nameOf(number))?.number ?? 0;
  const key = source.constraints.filter((it) => "index" in it).find((it) => it.index === old.oid);
  const parts = old.key.map(({ column, expression }) =>
    expression === undefined ? nameOf(column) : titleOf(expression),
  );
  const middle = old.isPrimary ? "" : columnNames(distinctNames([...parts, ...old.included.map(nameOf)]));
  const label = old.isPrimary ? "pkey" : key === undefined ? "idx" : key.type === "exclusion" ? "excl" : "key";
  const isTaken = key === undefined ? (name: string) => isNameTaken(ddl, table, name) : isConstraintTaken(ddl, table);
  const index: Index = {
    ...old,
    oid: change.newOid(),
    name: uniqueName(table.name, middle, label, isTaken),
    storage: await change.newStorage(),
    key: old.key.map((part) =>
      part.expression === undefined
        ? { ...part, column: numberOf(part.column) }
        : { ...part, expression: withoutTable(columns, part.expression) },
    ),
    ...(old.where === undefined ? {} : { where: withoutTable(columns, old.where) }),
    included: old.included.map(numberOf),
  };
  return { index, key: key && standalone({ ...key, oid: change.newOid(), name: index.name, index: index.oid }) };
}

// Both return the same kind of object without an optional field.
export const withoutComment = <T extends { readonly comment?: string }>({ comment: _, ...rest }: T): T => rest as T;
export const standalone = <T extends { readonly inheritedFrom?: number }>({ inheritedFrom: _, ...rest }: T): T =>
  rest as T;

function sourceOf(ddl: DdlContext, range: TableLikeClause["relation"]): Source {
  const found = ddl.find(range);
  if (found?.kind === "table") return found;
  if (found?.kind === "sequence")
    throw ddl.error("42809", `relation "${nameOfRange(range)}" is invalid in LIKE clause`, range?.location);
  const type = ddl.findType(range);
  const fields = found?.columns ?? (type?.kind === "composite" ? (type.fields ?? []) : undefined);
  if (fields === undefined) throw ddl.missing(range);
  return {
    columns: fields.map((field, i) => ({ ...field, number: i + 1, isNotNull: false })),
    constraints: [],
    indexes: [],
  };
}

/** `CHECK (t.a > 0)` becomes `CHECK (a > 0)`. A whole-row reference would change its type, and fails with 0A000. */
export function withoutTable(columns: readonly Column[], stored: StoredExpression): StoredExpression {
  const names = stored.bindings?.row?.columns.map(([written]) => written) ?? columns.map(({ name }) => name);
  const sql = rewrittenText(stored.sql, "expression", (node) => {
    const reference = as(node, "ColumnRef");
    if (reference?.fields === undefined) return false;
    if (!names.includes(as(reference.fields.at(-1), "String")?.sval ?? ""))
      throw new SqlError("0A000", "cannot convert whole-row table reference");
    reference.fields = reference.fields.slice(-1);
    return true;
  });
  return { ...stored, sql };
}

function titleOf({ sql }: StoredExpression): string {
  return columnNameOf(parseStored(sql).node);
}
