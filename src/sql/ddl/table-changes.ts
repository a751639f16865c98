/** Updates a table's rows for a changed descriptor. Used by ALTER TABLE, REINDEX and DROP … CASCADE. */

import { withoutLog } from "../catalog/announced-checks.ts";
import { referencingTables } from "../catalog/catalog-indexes.ts";
import { ancestorsOf } from "../catalog/partitions.ts";
import type { Constraint, Index, Oid, StoredExpression, Table } from "../catalog/relation.ts";
import { referencesOf } from "../dml/change-work.ts";
import { planStoredExpression } from "../query/table-expressions.ts";
import { keyOfRows, withRows } from "./create-table.ts";
import type { DdlContext, OnlineStart } from "./ddl-context.ts";
import { columnExpression } from "./stored-expression.ts";

/** The work on rows that the commands require. */
export interface TableWork {
  /** Columns whose rows get new values: an expression over the old row, or over the new one for generated columns. */
  readonly values: Map<number, StoredExpression>;
  readonly newIndexes: Index[];
  readonly newConstraints: Constraint[];
  readonly newNotNull: number[];
  /** Columns with a new type, and whether their values are known to be unchanged. */
  readonly newTypes: Map<number, boolean>;
  /** Foreign keys of other tables that reference columns with new values. */
  readonly fromChildren: { readonly child: Oid; readonly constraint: Constraint }[];
}

export const noWork = (): TableWork => ({
  values: new Map(),
  newIndexes: [],
  newConstraints: [],
  newNotNull: [],
  newTypes: new Map(),
  fromChildren: [],
});

/** The bits of `pg_event_trigger_table_rewrite_reason()`. */
const DEFAULT_REWRITE = 2;
const COLUMN_REWRITE = 4;

/** Used only to find the columns that an expression reads. */
const anyUse = { clause: "UPDATE" } as const;

/** `onObject` prevents inlining, which would hide an unused argument. Its type still selects the overload. */
export const readsColumn = (ddl: DdlContext, table: Table, expression: StoredExpression, column: number): boolean =>
  planStoredExpression({ ...ddl.plan, onObject: () => undefined }, table, expression, anyUse).columns.includes(column);

/**
 * Stores the new descriptor. Rewrites the table if keys or values change; otherwise only backfills new indexes and
 * validates new constraints. With `startOnline`, the statement need not hold the table lock yet.
 */
export async function changeRows(
  ddl: DdlContext,
  before: Table,
  after: Table,
  work: TableWork,
  startOnline?: OnlineStart,
): Promise<void> {
  let table = withRows(after);
  const hasNewValues = work.values.size > 0;
  for (const number of table.partitioning === undefined ? work.values.keys() : []) {
    const reason = number < before.columnNumberNext ? COLUMN_REWRITE : DEFAULT_REWRITE;
    ddl.rewrites.set(table.oid, (ddl.rewrites.get(table.oid) ?? 0) | reason);
  }
  const hadPrimary = keyOfRows(before) !== undefined;
  const hasPrimary = keyOfRows(table) !== undefined;
  const isCopied = hasNewValues || hadPrimary !== hasPrimary || table.rows.storage !== before.rows.storage;
  const remaining = new Set(table.indexes.map(({ storage }) => storage));
  const notNull = hasNewValues
    ? table.columns.flatMap(({ isNotNull, number }) => (isNotNull ? number : []))
    : [...new Set(work.newNotNull)];
  const references = work.newConstraints.filter(({ type }) => type === "foreign-key");
  const checks = { notNull, constraints: work.newConstraints.filter(({ type }) => type !== "foreign-key") };
  const readsRows = isCopied || work.newIndexes.length + checks.notNull.length + checks.constraints.length > 0;
  // A foreign key involves two tables, but a change log covers only one.
  const isNew = ({ oid }: Constraint): boolean => !before.constraints.some((old) => old.oid === oid);
  const hasReferences = references.length + work.fromChildren.length > 0 || referencesOf(table).some(isNew);
  const mayBeOnline =
    startOnline !== undefined && readsRows && !hasReferences && !callsMutable(ddl, before, table, work);
  const online = mayBeOnline ? await startOnline(before) : undefined;
  const movesKeys =
    isCopied || work.newIndexes.some((it) => it.isUnique && before.indexes.some(({ oid }) => oid === it.oid));
  const children = movesKeys ? childrenOf(ddl, table) : [];
  const lock = async (): Promise<void> => {
    if (startOnline !== undefined) await ddl.change.lockTable(before.rows);
    for (const child of children) await ddl.change.blockWriters(child.rows);
  };
  if (online === undefined) await lock();
  if (startOnline !== undefined) table = withoutLog(ddl.change, table);
  const rows = online?.rows ?? ddl.rows;
  if (isCopied) {
    table = await withNewStorage(ddl, table);
    // The old rows also have the constant defaults of new columns, whose names may be those of dropped ones.
    const added = table.columns
      .filter(({ number, missing }) => number >= before.columnNumberNext && missing !== undefined)
      .map((column) => ({ ...column, name: "" }));
    await rows.copyRows({ ...before, columns: [...before.columns, ...added] }, table, work.values, checks);
    ddl.change.discardStorage(...new Set([before.rows.storage, ...before.indexes.map(({ storage }) => storage)]));
  } else {
    for (const index of work.newIndexes) {
      if (remaining.has(index.storage)) await rows.fillIndex(table, index);
    }
    const dropped = before.indexes.map(({ storage }) => storage).filter((storage) => !remaining.has(storage));
    ddl.change.discardStorage(...dropped);
    if (checks.notNull.length + checks.constraints.length > 0) await rows.checkRows(table, checks);
  }
  ddl.change.put(table);
  if (online !== undefined) {
    await online.finish(children);
    await lock();
  }
  // Foreign keys come last: the parent may be this table, and its key a newly built index.
  await checkReferences(ddl, table, work);
}

/**
 * Whether a new value or check calls a user's function that may read or write tables. An online change would call it
 * again for a changed row, at an older snapshot than the row's, and may roll back its writes.
 */
function callsMutable(ddl: DdlContext, before: Table, after: Table, work: TableWork): boolean {
  let isFound = false;
  const onObject = (oid: Oid): void => {
    const object = ddl.change.catalog.objectOf(oid);
    isFound ||= object?.kind === "routine" && object.volatility !== "immutable";
  };
  const plan = { ...ddl.plan, onObject };
  for (const column of after.columns) {
    const value = work.values.get(column.number);
    const source = column.generated === undefined ? before : after;
    // The assignment to the column adds the checks of its domain.
    if (value !== undefined) columnExpression(plan, source, value, column, anyUse.clause);
  }
  for (const constraint of work.newConstraints)
    if (constraint.type === "check") planStoredExpression(plan, after, constraint.expression, anyUse);
  return isFound;
}

/**
 * Returns the other tables that reference this one. A writer of a child locks the parent's key, not the parent's table.
 * After a rewrite or a REINDEX the parent has another key, which that lock would not protect. So these writers have to
 * end first (foreign-key/parent-exists).
 */
function childrenOf({ change: { catalog } }: DdlContext, table: Table): readonly Table[] {
  const oids = [table, ...ancestorsOf(catalog, table)].map(({ oid }) => oid);
  return referencingTables(catalog, oids).filter((it) => it.oid !== table.oid);
}

async function checkReferences(ddl: DdlContext, table: Table, work: TableWork): Promise<void> {
  const references = work.newConstraints.filter(({ type }) => type === "foreign-key");
  if (references.length + work.fromChildren.length === 0) return;
  // With new values an existing foreign key is revalidated, and its parent table is not locked.
  const usesOneSnapshot = work.newTypes.size === 0;
  if (references.length > 0) await ddl.rows.checkRows(table, { notNull: [], constraints: references, usesOneSnapshot });
  for (const { child, constraint } of work.fromChildren) {
    const other = ddl.change.catalog.tableOf(child);
    if (other === undefined) continue;
    await ddl.change.lockTable(other.rows);
    await ddl.rows.checkRows(other, { notNull: [], constraints: [constraint] });
  }
}

export async function withNewStorage(ddl: DdlContext, table: Table): Promise<Table> {
  const indexes: Index[] = [];
  for (const index of table.indexes) indexes.push({ ...index, storage: await ddl.change.newStorage() });
  const rows = { ...table.rows, key: [], storage: await ddl.change.newStorage() };
  return withRows({ ...withoutLog(ddl.change, table), indexes, rows });
}
