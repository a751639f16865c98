/**
 * What is left to do when a statement has changed its rows: name the constraint of a duplicate, and keep foreign keys true.
 * Source  PostgreSQL 15, src/backend/utils/adt/ri_triggers.c, for what is checked when, and for the messages.
 *
 * F1. When a transaction commits, every child row has its parent.
 *
 * A child locks the key of its parent (KEY SHARE), a parent that goes locks its own key (UPDATE). So of two transactions the second waits, and then sees
 * what the first one did:
 *
 *     T1 inserts a child of parent 7, and locks key 7.    T2 deletes parent 7: it waits for T1, and then finds the child.
 *
 * At REPEATABLE READ the child may be newer than T2's snapshot. So T2 looks for children as they are now, and for everything else at its snapshot. At
 * SERIALIZABLE the commit of T2 fails, because T2 has looked for children and there is a new one.
 */
import { keyName } from "../../txn/key-name.ts";
import type { Constraint, ForeignKey, Index, Table } from "../catalog/relation.ts";
import { SqlError, type SqlErrorFields } from "../sql-error.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlTypes } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { isSame, type TypedColumns } from "./same-value.ts";

export type Reference = Constraint & ForeignKey;

/** A child row that needs its parent. */
export interface ChildCheck {
  readonly type: "child";
  readonly table: Table;
  readonly reference: Reference;
  readonly values: readonly SqlValue[];
}

/** Parents that have lost a key. `to`: the new key; undefined: the row is gone. */
export interface ParentCheck {
  readonly type: "parent";
  readonly table: Table;
  readonly child: Table;
  readonly reference: Reference;
  readonly from: readonly SqlValue[];
  readonly to: readonly SqlValue[] | undefined;
}

export type ReferenceCheck = ChildCheck | ParentCheck;

/** A deferrable key that has new entries. */
export interface KeyCheck {
  readonly type: "key";
  readonly table: Table;
  readonly index: Index;
  readonly constraint: Constraint;
  /** What the keys of these entries begin with. undefined: the whole index, which only this transaction can see. */
  readonly values: Uint8Array | undefined;
  /** DDL has just filled the index. */
  readonly isNew?: boolean;
}

export type ConstraintCheck = ReferenceCheck | KeyCheck;

export interface UniqueEntry {
  readonly table: Table;
  readonly index: Index;
  readonly values: readonly SqlValue[];
  readonly writer: TypedColumns;
}

/** Foreign keys that point to a table, each with the table that has it. */
export type ReferencesTo = (table: Table) => readonly { readonly child: Table; readonly reference: Reference }[];

/** The fields of an error that name a table. */
export const tableFields = (table: Table, types: SqlTypes): Pick<SqlErrorFields, "schema" | "table"> => ({
  schema: types.byOid(table.rowType)?.schema,
  table: table.name,
});

export const referencesOf = ({ constraints }: Table): readonly Reference[] =>
  constraints.filter((constraint): constraint is Reference => constraint.type === "foreign-key");

export class ChangeWork {
  readonly #environment: SqlEnvironment;
  readonly #referencesTo: ReferencesTo;
  /** These are made when something is noted: queries have a work too. */
  #unique: Map<string, UniqueEntry> | undefined;
  #touched: Set<string> | undefined;
  #checks: ConstraintCheck[] = [];

  constructor(environment: SqlEnvironment, referencesTo: ReferencesTo) {
    this.#environment = environment;
    this.#referencesTo = referencesTo;
  }

  /** Rows that the statement itself has inserted or changed, by name of the key: ON CONFLICT DO UPDATE must not meet them. */
  get touched(): Set<string> {
    return (this.#touched ??= new Set());
  }

  get checkCount(): number {
    return this.#checks.length;
  }

  /** What `references.ts` and `deferrable-keys.ts` have to look at after the statement. */
  takeChecks(): readonly ConstraintCheck[] {
    const checks = this.#checks;
    this.#checks = [];
    return checks;
  }

  noteUnique(key: Uint8Array, table: Table, index: Index, values: readonly SqlValue[], writer: TypedColumns): void {
    this.#unique ??= new Map();
    this.#unique.set(keyName(key), { table, index, values, writer });
  }

  /** Nothing happens for an index that is not deferrable. */
  noteDeferrable(table: Table, index: Index, what: Pick<KeyCheck, "values" | "isNew">): void {
    if (index.isDeferrable !== true) return;
    const constraint = table.constraints.find((one) => "index" in one && one.index === index.oid);
    if (constraint !== undefined) this.#checks.push({ type: "key", table, index, constraint, ...what });
  }

  /** The statement has added this entry of a unique index. */
  hasInserted(key: Uint8Array): boolean {
    return this.#unique?.has(keyName(key)) === true;
  }

  /** 23505 for the entry that exists. */
  duplicateOf(key: Uint8Array): SqlError {
    const entry = this.#unique?.get(keyName(key));
    return entry === undefined
      ? new SqlError("23505", "duplicate key value violates unique constraint")
      : this.duplicate(entry);
  }

  duplicate({ table, index, values, writer }: UniqueEntry): SqlError {
    return new SqlError("23505", `duplicate key value violates unique constraint "${index.name}"`, {
      detail: `Key ${keyText(table, index, values, writer, this.#environment)} already exists.`,
      ...tableFields(table, this.#environment.types),
      constraint: index.name,
    });
  }

  noteInserted(table: Table, values: SqlRow, writer: TypedColumns): void {
    for (const reference of referencesOf(table)) {
      const key = columnValues(table, reference.columns, values);
      this.#needParent(table, reference, key, writer);
    }
  }

  noteUpdated(table: Table, before: SqlRow, after: SqlRow, writer: TypedColumns): void {
    for (const reference of referencesOf(table)) {
      const key = columnValues(table, reference.columns, after);
      if (!isSameKey(table, reference.columns, before, after, writer)) this.#needParent(table, reference, key, writer);
    }
    for (const { child, reference } of this.#referencesTo(table)) {
      if (isSameKey(table, reference.parentColumns, before, after, writer, this.#environment)) continue;
      const from = columnValues(table, reference.parentColumns, before);
      const to = columnValues(table, reference.parentColumns, after);
      if (!from.includes(null)) this.#checks.push({ type: "parent", table, child, reference, from, to });
    }
  }

  noteRemoved(table: Table, values: SqlRow, _writer: TypedColumns): void {
    for (const { child, reference } of this.#referencesTo(table)) {
      const from = columnValues(table, reference.parentColumns, values);
      if (!from.includes(null)) this.#checks.push({ type: "parent", table, child, reference, from, to: undefined });
    }
  }

  #needParent(table: Table, reference: Reference, values: readonly SqlValue[], _writer: TypedColumns): void {
    // MATCH FULL refuses a mixture of nulls and values only when it is checked, which may be at the commit.
    if (reference.match === "full" ? values.some((value) => value !== null) : !values.includes(null))
      this.#checks.push({ type: "child", table, reference, values });
  }
}

/** A duplicate, as it is told of an index that cannot be made. */
export function couldNotCreate(index: Index, { fields }: SqlError): SqlError {
  return new SqlError("23505", `could not create unique index "${index.name}"`, {
    ...fields,
    detail: fields.detail?.replace("already exists", "is duplicated"),
  });
}

/** Whether a child with these values needs a parent. 23503 for a mixture of nulls and values that MATCH FULL forbids. */
export function isReferring(table: Table, reference: Reference, values: readonly SqlValue[], types: SqlTypes): boolean {
  if (!values.includes(null)) return true;
  if (reference.match === "simple" || values.every((value) => value === null)) return false;
  throw new SqlError(
    "23503",
    `insert or update on table "${table.name}" violates foreign key constraint "${reference.name}"`,
    {
      detail: "MATCH FULL does not allow mixing of null and nonnull key values.",
      ...tableFields(table, types),
      constraint: reference.name,
    },
  );
}

export function columnValues(table: Table, columns: readonly number[], row: SqlRow): readonly SqlValue[] {
  return columns.map((number) => row[table.columns.findIndex((column) => column.number === number)] ?? null);
}

/** `asText`: they also have to look the same. A parent that goes from 1.0 to 1.00 takes its children along. */
function isSameKey(
  table: Table,
  columns: readonly number[],
  before: SqlRow,
  after: SqlRow,
  writer: TypedColumns,
  asText?: SqlEnvironment,
): boolean {
  return columns.every((number) => {
    const at = table.columns.findIndex((column) => column.number === number);
    const [type, a, b] = [writer.columnTypes[at], before[at] ?? null, after[at] ?? null];
    if (!isSame(type, a, b)) return false;
    return asText === undefined || Object.is(a, b) || type?.textOf(a, asText) === type?.textOf(b, asText);
  });
}

/** `(a, lower(b))=(1, x)` */
function keyText(
  table: Table,
  index: Index,
  values: readonly SqlValue[],
  writer: TypedColumns,
  environment: SqlEnvironment,
): string {
  const names = index.key.map(
    (part) => table.columns.find(({ number }) => number === part.column)?.name ?? part.expression?.sql ?? "",
  );
  const texts = values.map((value, i) => {
    const type = environment.types.byOid(index.key[i]?.type ?? 0) ?? writer.columnTypes[0];
    return value === null || type === undefined ? "null" : type.textOf(value, environment);
  });
  return `(${names.join(", ")})=(${texts.join(", ")})`;
}
