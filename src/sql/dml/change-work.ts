/**
 * The work that remains after a statement has changed its rows: naming the constraint of a duplicate, and enforcing
 * foreign keys.
 * Source  PostgreSQL 15, src/backend/utils/adt/ri_triggers.c, for what is checked when, and for the messages.
 *
 * foreign-key/parent-exists. When a transaction commits, every child row has its parent.
 *
 * Writing a child locks its parent's key (KEY SHARE), and removing a parent locks that key too (UPDATE). So the second
 * of two transactions waits, and then sees the first one's changes:
 *
 *     T1 inserts a child of parent 7, and locks key 7.
 *     T2 deletes parent 7: it waits for T1, and then finds the child.
 *
 * At REPEATABLE READ the child may be newer than T2's snapshot. So T2 reads the latest children, and everything else at
 * its snapshot. At SERIALIZABLE the commit of T2 fails, because T2 has scanned for children and there is a new one.
 */

import { keyName } from "../../txn/key-name.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { type Index, type IndexPart, namesOfColumns, type Oid, type Table } from "../catalog/relation.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { asKeyPart } from "../query/bind/stored-expressions.ts";
import { SqlError, type SqlErrorFields } from "../sql-error.ts";
import type { SortContext } from "../storage/external-sort.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlTypes } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { AffectedRows } from "./affected-rows.ts";
import type { ChangedRows } from "./changed-rows.ts";
import { type ConstraintCheck, type KeyCheck, type Reference, spillChecks } from "./constraint-check.ts";
import { isSame, type TypedColumns } from "./same-value.ts";
import type { TriggerEvents } from "./trigger-events.ts";

export interface UniqueEntry {
  readonly table: Table;
  readonly index: Index;
  readonly values: readonly SqlValue[];
}

/** An index entry that was computed for a row before its change. */
export interface OldEntry {
  readonly table: Table;
  readonly index: Index;
  readonly key: Uint8Array;
  readonly isUnique: boolean;
  /** The key of the row. */
  readonly row: Uint8Array;
  /** False: the index predicate excludes the row, so it must not have this entry. */
  readonly isExpected: boolean;
}

/** Returns the foreign keys that reference a table, each with its child table. */
export type ReferencesTo = (table: Table) => readonly { readonly child: Table; readonly reference: Reference }[];

/** Unlike its names, the OID still identifies the table after a rollback. It is a symbol, so no client receives it. */
export const TABLE_OID: unique symbol = Symbol("table OID");

export interface TableFields extends Pick<SqlErrorFields, "schema" | "table"> {
  readonly [TABLE_OID]?: Oid;
}

/** The fields of an error that name a table. */
export const tableFields = (table: Table, types: SqlTypes): TableFields => ({
  schema: types.byOid(table.rowType)?.schema,
  table: table.name,
  [TABLE_OID]: table.oid,
});

export const referencesOf = ({ constraints }: Table): readonly Reference[] =>
  constraints.filter((constraint): constraint is Reference => constraint.type === "foreign-key");

/** The approximate memory of a pending check. */
export const CHECK_BYTES = 250;

export class ChangeWork {
  readonly #environment: SqlEnvironment;
  readonly #referencesTo: ReferencesTo;
  readonly #tables: Pick<Catalog, "tableOf">;
  /** Allocated lazily, because queries have a `ChangeWork` too. */
  #unique: Map<string, UniqueEntry> | undefined;
  /** Entries that are not in `#unique` yet, because most statements never look for one. */
  #newUnique: (UniqueEntry & { readonly key: Uint8Array })[] | undefined;
  #checks: ConstraintCheck[] = [];
  /** The number of checks after the last `spillChecks`. */
  #keptChecks = 0;
  /** Set if a changed relation has triggers. */
  triggers: TriggerEvents | undefined;
  /** The BEFORE STATEMENT triggers that have fired, each with its operation. Referential actions share the set. */
  firedBefore: Set<string> | undefined;
  /** The statement is a referential action, so its checks and AFTER triggers join those of its cause. */
  isAction = false;
  /** The key and stored form of the row that was written last, for the system columns of RETURNING. */
  lastKey: Uint8Array | null = null;
  lastRow: Uint8Array | null = null;
  /** The OIDs of the relations that the statement changes (trigger/table-unchanged). */
  targets: number[] | undefined;
  /** Those that it reads. */
  reads: readonly number[] | undefined;
  /** Set if the statement has ON CONFLICT DO UPDATE. `TableWriter` adds the keys of new and moved rows. */
  affected: AffectedRows | undefined;
  /** Set if the statement updates or deletes in a table twice. */
  changedRows: ChangedRows | undefined;
  /** Set while index entries wait to be verified (index/old-entry-exists). */
  oldEntries: OldEntry[] | undefined;
  /** The stored form of their rows, by `OldEntry.row`. A streamed row has none. */
  oldRows: WeakMap<Uint8Array, Uint8Array> | undefined;
  /** For a large statement: by table writer, a function that finds the values of a duplicate key in its table. */
  describers: Map<object, (key: Uint8Array) => Promise<UniqueEntry | undefined>> | undefined;

  constructor(environment: SqlEnvironment, referencesTo: ReferencesTo, tables: Pick<Catalog, "tableOf">) {
    this.#environment = environment;
    this.#referencesTo = referencesTo;
    this.#tables = tables;
  }

  addTarget({ oid }: Pick<Table, "oid">): void {
    if (this.targets?.includes(oid) !== true) (this.targets ??= []).push(oid);
  }

  get newChecks(): number {
    return this.#checks.length - this.#keptChecks;
  }

  /** Moves the values of pending checks to a temporary file. Fails with 53200 if too many have to stay in memory. */
  async spillChecks({ files }: SortContext): Promise<void> {
    const { types, budget } = this.#environment;
    // Those that were kept in memory are not inspected again
    const spilled = await spillChecks(this.#checks.splice(this.#keptChecks), files.shared, types);
    for (const check of spilled) this.#checks.push(check);
    this.#keptChecks = this.#checks.length;
    budget.checkCapacity(CHECK_BYTES * this.#keptChecks);
  }

  /** The writes so far have been sent, and were no duplicates. */
  async forgetKeys(context: SortContext): Promise<void> {
    this.#unique = this.#newUnique = undefined;
    await this.affected?.spill(context);
  }

  /** Returns the checks that `references.ts` and `deferrable-keys.ts` have to run after the statement. */
  takeChecks(): readonly ConstraintCheck[] {
    const checks = this.#checks;
    this.#checks = [];
    this.#keptChecks = 0;
    return checks;
  }

  recordUnique(key: Uint8Array, table: Table, index: Index, values: readonly SqlValue[]): void {
    const entry = { key, table, index, values };
    if (this.#newUnique === undefined) this.#newUnique = [entry];
    else this.#newUnique.push(entry);
  }

  #uniqueEntry(key: Uint8Array): UniqueEntry | undefined {
    for (const entry of this.#newUnique ?? []) (this.#unique ??= new Map()).set(keyName(entry.key), entry);
    this.#newUnique = undefined;
    return this.#unique?.get(keyName(key));
  }

  /** No-op unless the index is that of a deferrable key or of an EXCLUDE constraint. */
  recordDeferrable(table: Table, index: Index, what: Pick<KeyCheck, "values" | "isNew">): void {
    if (index.isDeferrable !== true && index.exclusionOperators === undefined) return;
    const constraint = table.constraints.find((one) => "index" in one && one.index === index.oid);
    if (constraint !== undefined) this.#checks.push({ type: "key", table, index, constraint, ...what });
  }

  /** Whether the statement has inserted this entry of a unique index. */
  hasInserted(key: Uint8Array): boolean {
    return this.#uniqueEntry(key) !== undefined;
  }

  /** Returns the 23505 error for an existing entry. */
  duplicateOf(key: Uint8Array): SqlError {
    const entry = this.#uniqueEntry(key);
    return entry === undefined
      ? new SqlError("23505", "duplicate key value violates unique constraint")
      : this.duplicate(entry);
  }

  duplicate({ table, index, values }: UniqueEntry): SqlError {
    return new SqlError("23505", `duplicate key value violates unique constraint "${index.name}"`, {
      detail:
        values.length === 0 ? undefined : `Key ${keyText(table, index, values, this.#environment)} already exists.`,
      ...tableFields(table, this.#environment.types),
      constraint: index.name,
    });
  }

  /** `isNew`: the constraint is being added. */
  exclusion({ table, index, values }: UniqueEntry, others: readonly SqlValue[], isNew: boolean): SqlError {
    const [own, other] = [values, others].map((it) => keyText(table, index, it, this.#environment));
    const start = isNew ? "could not create" : "conflicting key value violates";
    return new SqlError("23P01", `${start} exclusion constraint "${index.name}"`, {
      // The other row may be one that the policies hide.
      detail:
        table.hasRowSecurity === true
          ? "Key conflicts with existing key."
          : `Key ${own} conflicts with ${isNew ? "" : "existing "}key ${other}.`,
      ...tableFields(table, this.#environment.types),
      constraint: index.name,
    });
  }

  recordInsert(table: Table, values: SqlRow): void {
    for (const reference of referencesOf(table)) {
      this.#needParent(table, reference, columnValues(table, reference.columns, values));
    }
  }

  recordUpdate(table: Table, before: SqlRow, after: SqlRow, writer: TypedColumns): void {
    for (const reference of referencesOf(table)) {
      if (isSameKey(table, reference.columns, before, after, writer, this.#environment)) continue;
      // The parent's type may distinguish values that are equal for the child, as text does for citext.
      const isEqual = isSameKey(table, reference.columns, before, after, writer);
      if (isEqual && hasParentTypes(table, reference, this.#tables.tableOf(reference.parent))) continue;
      this.#needParent(table, reference, columnValues(table, reference.columns, after));
    }
    for (const { child, reference } of this.#referencesTo(table)) {
      if (isSameKey(table, reference.parentColumns, before, after, writer, this.#environment)) continue;
      const from = columnValues(table, reference.parentColumns, before);
      const to = columnValues(table, reference.parentColumns, after);
      if (!from.includes(null)) this.#checks.push({ type: "parent", table, child, reference, from, to });
    }
  }

  isReferenced(table: Table): boolean {
    return this.#referencesTo(table).length > 0;
  }

  /** `movedTo`: the row moves to another partition. For foreign keys to the partitioned table, that is an update. */
  recordDelete(table: Table, values: SqlRow, writer: TypedColumns, movedTo?: SqlRow): void {
    for (const { child, reference } of this.#referencesTo(table)) {
      const from = columnValues(table, reference.parentColumns, values);
      if (from.includes(null)) continue;
      const moved = reference.parent === table.oid ? undefined : movedTo;
      // A unique key includes the partition keys. If it is unchanged, the row has left the referenced table.
      if (moved !== undefined && isSameKey(table, reference.parentColumns, values, moved, writer)) throw leftParent();
      const to = moved && columnValues(table, reference.parentColumns, moved);
      this.#checks.push({ type: "parent", table, child, reference, from, to });
    }
  }

  #needParent(table: Table, reference: Reference, values: readonly SqlValue[]): void {
    // MATCH FULL rejects a mix of nulls and values only at check time, which may be the commit.
    if (reference.match === "full" ? values.some((value) => value !== null) : !values.includes(null))
      this.#checks.push({ type: "child", table, reference, values });
  }
}

const leftParent = (): SqlError =>
  new SqlError(
    "0A000",
    "cannot move tuple across partitions when a non-root ancestor of the source partition is directly referenced in a foreign key",
    { hint: "Consider defining the foreign key on the root of the partitioned table." },
  );

/** Rewords a duplicate-key error for a failed index build. */
export function couldNotCreate(index: Pick<Index, "name">, { fields }: SqlError): SqlError {
  return new SqlError("23505", `could not create unique index "${index.name}"`, {
    ...fields,
    detail: fields.detail?.replace("already exists", "is duplicated"),
  });
}

/** Whether a child with these values needs a parent. 23503 for a mix of nulls and values under MATCH FULL. */
export function isReferring(table: Table, reference: Reference, values: readonly SqlValue[], types: SqlTypes): boolean {
  if (!values.includes(null)) return true;
  if (reference.match === "simple" || values.every((value) => value === null)) return false;
  throw missingParent(table, reference, "MATCH FULL does not allow mixing of null and nonnull key values.", types);
}

export function missingParent(table: Table, { name }: Reference, detail: string, types: SqlTypes): SqlError {
  const message = `insert or update on table "${table.name}" violates foreign key constraint "${name}"`;
  return new SqlError("23503", message, { detail, ...tableFields(table, types), constraint: name });
}

export function columnValues(table: Table, columns: readonly number[], row: SqlRow): readonly SqlValue[] {
  return columns.map((number) => row[table.columns.findIndex((column) => column.number === number)] ?? null);
}

function hasParentTypes(child: Table, { columns, parentColumns }: Reference, parent: Table | undefined): boolean {
  const typeOf = (table: Table | undefined, number: number | undefined): Oid | undefined =>
    table?.columns.find((column) => column.number === number)?.type;
  return columns.every((number, i) => typeOf(child, number) === typeOf(parent, parentColumns[i]));
}

/** `asText`: their text output must match too. A parent that changes from 1.0 to 1.00 cascades to its children. */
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

/** `"Id", lower(b), (c + 1)` */
export const keyNames = (table: Table, key: readonly Pick<IndexPart, "column" | "expression">[]): string =>
  key
    .map(({ column = 0, expression }) =>
      expression === undefined ? quoteIdentifier(namesOfColumns(table, [column]).join()) : asKeyPart(expression),
    )
    .join(", ");

/** `(a, lower(b))=(1, x)` */
function keyText(table: Table, index: Index, values: readonly SqlValue[], environment: SqlEnvironment): string {
  const strings = values.map((value, i) => {
    const type = environment.types.byOid(index.key[i]?.type ?? 0);
    return value === null || type === undefined ? "null" : type.textOf(value, environment);
  });
  return `(${keyNames(table, index.key)})=(${strings.join(", ")})`;
}
