/**
 * The columns, indexes and constraints that a partition has from its parent.
 * Source  PostgreSQL 15, AttachPartitionEnsureIndexes() and ATExecAttachPartitionIdx(), for the rules and the messages.
 *
 * partition/inherits-parts. A partition has a copy of each index and constraint of its parent, except for an index
 *     that is marked incomplete. A matching one that the partition already has serves as the copy.
 * partition/owners-consent. Only the owner of a partition can give it a constraint or an index that evaluates
 *     expressions, or rebuild such an index through the parent. The build runs as that owner
 *     (session-roles/owners-code), and the owner of the parent may have written the functions. The same holds for
 *     attaching it, or a table above it, below row triggers or key expressions.
 */
import type { RangeVar } from "@pgsql/types";
import { assert } from "../../../base/assert.ts";
import type { TableIndex } from "../../catalog/catalog.ts";
import { descendantsOf, mapColumns, parentOf, partitionsOf } from "../../catalog/partitions.ts";
import {
  type Column,
  type Constraint,
  type Index,
  namesOfColumns,
  type Oid,
  type StoredExpression,
  type Table,
} from "../../catalog/relation.ts";
import { expressionText } from "../../definitions/expression-text.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import type { DdlContext } from "../ddl-context.ts";
import { copyIndex, withoutComment, withoutTable } from "../like-table.ts";
import { uniqueName } from "../object-names.ts";
import { withExactText } from "../stored-bindings.ts";
import { checkPartitioned } from "./partition-key.ts";

/** An identity belongs to the parent alone, as in PostgreSQL 15. */
export function inheritedColumn(parent: Table, column: Column, number: number): Column {
  const { name, type, typmod, isNotNull, collation, dimensions, storageMode, default: value, generated } = column;
  return {
    ...{ number, name, type, typmod, isNotNull, collation, dimensions, storageMode },
    ...(value === undefined ? {} : { default: value }),
    ...(generated === undefined ? {} : { generated: withoutTable(parent.columns, generated) }),
  };
}

/** The child must have the columns of its new parent. */
export function checkColumns(ddl: DdlContext, parent: Table, child: Table): void {
  for (const { name, type, typmod, collation, isNotNull, generated } of parent.columns) {
    const own = child.columns.find((it) => it.name === name);
    if (own === undefined) throw new SqlError("42804", `child table is missing column "${name}"`);
    if (own.type !== type || own.typmod !== typmod)
      throw new SqlError("42804", `child table "${child.name}" has different type for column "${name}"`);
    if (own.collation !== collation)
      throw new SqlError("42P21", `child table "${child.name}" has different collation for column "${name}"`);
    if (isNotNull && !own.isNotNull)
      throw new SqlError("42804", `column "${name}" in child table must be marked NOT NULL`);
    if (generated !== undefined && own.generated === undefined)
      throw new SqlError("42804", `column "${name}" in child table must be a generated column`);
    // The parent's foreign keys could not set it, and CASCADE could drop it from the partition alone.
    if (generated === undefined && own.generated !== undefined && parent.partitioning !== undefined)
      throw notSupported(`attaching a table whose column "${name}" is generated, unlike the parent's`);
    if (
      generated !== undefined &&
      own.generated !== undefined &&
      !isSameExpression(ddl, parent, generated, own.generated)
    )
      throw new SqlError("42804", `column "${name}" in child table has a conflicting generation expression`);
  }
}

export interface InheritedParts {
  readonly table: Table;
  /** The copies that are new, so the rows have neither entries in them nor been validated. */
  readonly indexes: readonly Index[];
  readonly constraints: readonly Constraint[];
}

/** partition/inherits-parts. `known`: an earlier version of the parent, whose parts are left as they are. */
export async function inheritParts(
  ddl: DdlContext,
  parent: Table,
  child: Table,
  known?: Table,
): Promise<InheritedParts> {
  const old = new Set([...(known?.indexes ?? []), ...(known?.constraints ?? [])].map(({ oid }) => oid));
  const isMissing = ({ oid }: { readonly oid: Oid }): boolean => !old.has(oid);
  const [indexes, constraints]: [Index[], Constraint[]] = [[], []];
  let table = child;
  const inherit = async (model: Constraint): Promise<void> => {
    const copy = constraintFor(parent, model, table);
    const own = existing(ddl, table, copy);
    if (own === undefined) ddl.authority.requireOwner(child); // partition/owners-consent
    const isTaken = (name: string): boolean => table.constraints.some((it) => it.name === name);
    const name = isTaken(copy.name) ? uniqueName(table.name, "", "fkey", isTaken) : copy.name;
    const inherited = { ...(own ?? { ...copy, oid: ddl.change.newOid(), name }), inheritedFrom: model.oid };
    table = { ...table, constraints: [...table.constraints.filter((it) => it !== own), inherited] };
    if (own === undefined && inherited.isValidated) constraints.push(inherited);
    if (known === undefined && copy.type === "foreign-key") await blockReferenced(ddl, copy.parent);
  };
  const missing = parent.constraints.filter(isMissing);
  // Checks keep their names, so they precede the keys, whose default names must avoid them.
  for (const model of missing) if (model.type === "check") await inherit(model);
  for (const model of parent.indexes.filter(isMissing)) {
    const own = table.indexes.find(
      (index) =>
        (index.inheritedFrom ?? index.isIncomplete) === undefined &&
        matches(ddl, { table: parent, index: model }, { table: child, index }),
    );
    if (own !== undefined) {
      table = attached({ table, index: own }, { table: parent, index: model });
      continue;
    }
    requireIndexConsent(ddl, child, model);
    const copy = await copyIndex(ddl, parent, model, table);
    const index = withoutComment(copy.index);
    const keys = copy.key === undefined ? [] : [withoutComment(copy.key)];
    table = { ...table, indexes: [...table.indexes, index], constraints: [...table.constraints, ...keys] };
    table = attached({ table, index }, { table: parent, index: model });
    indexes.push(index);
  }
  for (const model of missing) if (model.type === "foreign-key") await inherit(model);
  checkPartitioned(table);
  return { table, indexes, constraints };
}

/** partition/owners-consent. Fails with 42501. */
export function requireIndexConsent({ authority }: DdlContext, partition: Table, { key, where }: Index): void {
  if (where !== undefined || key.some(({ expression }) => expression !== undefined)) authority.requireOwner(partition);
}

/** foreign-key/parent-exists. A transaction that does not know the new partition could delete a referenced row. */
async function blockReferenced({ change }: DdlContext, oid: Oid): Promise<void> {
  const referenced = change.catalog.tableOf(oid);
  assert(referenced !== undefined, "a foreign key references a table", { oid });
  for (const { rows } of [referenced, ...descendantsOf(change.catalog, referenced)]) await change.blockWriters(rows);
}

function constraintFor(parent: Table, model: Constraint, child: Table): Constraint {
  const copy = withoutComment(model);
  if (copy.type === "check") return { ...copy, expression: withoutTable(parent.columns, copy.expression) };
  return copy.type === "foreign-key" ? { ...copy, columns: mapColumns(parent, child, copy.columns) } : copy;
}

/** Whether two expressions over these columns differ at most in spelling, such as casts that pg_dump makes explicit. */
export function isSameExpression(ddl: DdlContext, table: Table, a: StoredExpression, b: StoredExpression): boolean {
  const [x, y] = [withoutTable(table.columns, a), withoutTable(table.columns, b)];
  const plan = { ...ddl.plan, environment: withExactText(ddl.plan.environment) };
  const textOf = (it: StoredExpression): string => expressionText({ plan, isPretty: false }, it, { table });
  return JSON.stringify(x) === JSON.stringify(y) || textOf(x) === textOf(y);
}

/** A check matches by its name, and a foreign key by its definition. */
function existing(ddl: DdlContext, table: Table, copy: Constraint): Constraint | undefined {
  const shapeOf = (it: Constraint): string =>
    it.type === "foreign-key"
      ? JSON.stringify([
          it.columns,
          it.parent,
          it.parentColumns,
          it.parentIndex,
          it.match,
          it.onUpdate,
          it.onDelete,
          it.deleteSets,
          it.isDeferrable,
          it.isInitiallyDeferred,
        ])
      : "";
  const isSame = (it: Constraint): boolean =>
    it.type === "check" && copy.type === "check"
      ? it.isNoInherit !== true && isSameExpression(ddl, table, it.expression, copy.expression)
      : it.type === copy.type && shapeOf(it) === shapeOf(copy);
  const isEqual = (it: Constraint): boolean =>
    it.inheritedFrom === undefined && (it.isValidated || !copy.isValidated) && isSame(it);
  if (copy.type !== "check") return table.constraints.find(isEqual);
  const own = table.constraints.find(({ name }) => name === copy.name);
  if (own === undefined || isEqual(own)) return own;
  throw new SqlError(
    "42804",
    `child table "${table.name}" has different definition for check constraint "${copy.name}"`,
  );
}

const keyOf = ({ table, index }: TableIndex): Constraint | undefined =>
  table.constraints.find((it) => "index" in it && it.index === index.oid);

/** The definition without its expressions. */
function shapeOf({ table, index }: TableIndex): string {
  const key = index.key.map(({ column = 0, expression, collation, operatorClass }) => [
    expression === undefined ? namesOfColumns(table, [column]) : [],
    collation,
    operatorClass,
  ]);
  const { method, isUnique, isDeferrable, nullsAreEqual, included, state, exclusionOperators } = index;
  const kind = [method, isUnique, isDeferrable, nullsAreEqual, exclusionOperators];
  return JSON.stringify([key, kind, namesOfColumns(table, included), state]);
}

function isSameIndex(ddl: DdlContext, parent: TableIndex, child: TableIndex): boolean {
  const isSame = (a: StoredExpression | undefined, b: StoredExpression | undefined): boolean =>
    a === undefined || b === undefined ? a === b : isSameExpression(ddl, parent.table, a, b);
  return (
    shapeOf(parent) === shapeOf(child) &&
    isSame(parent.index.where, child.index.where) &&
    parent.index.key.every(({ expression }, i) => isSame(expression, child.index.key[i]?.expression))
  );
}

const matches = (ddl: DdlContext, parent: TableIndex, child: TableIndex): boolean =>
  isSameIndex(ddl, parent, child) && (keyOf(parent) === undefined || keyOf(child) !== undefined);

/** Returns the table of `child`, with the index and its constraint attached to those of `parent`. */
function attached(child: TableIndex, parent: TableIndex): Table {
  const { table, index } = child;
  const [own, above] = [keyOf(child), keyOf(parent)];
  return {
    ...table,
    indexes: table.indexes.map((it) => (it.oid === index.oid ? { ...it, inheritedFrom: parent.index.oid } : it)),
    constraints: table.constraints.map((it) =>
      it === own && above !== undefined ? { ...it, inheritedFrom: above.oid } : it,
    ),
  };
}

/** After CREATE INDEX on `before`, which the catalog has with its new index. */
export async function indexPartitions(ddl: DdlContext, before: Table, isOnly: boolean): Promise<void> {
  const { change } = ddl;
  const parent = change.catalog.tableOf(before.oid) ?? before;
  checkPartitioned(parent);
  if (isOnly) return change.put(withIncompleteIndexes(ddl, parent, before));
  for (const child of partitionsOf(change.catalog, parent)) {
    await change.lockTable(child.rows);
    const { table, indexes } = await inheritParts(ddl, parent, child, before);
    if (indexes.length > 0) ddl.requireCreate(table.schema);
    for (const index of indexes) await ddl.rows.fillIndex(table, index);
    change.put(table);
    if (indexes.length > 0) await indexPartitions(ddl, child, false);
  }
}

/** With ONLY, the indexes that are new since `before` wait for ALTER INDEX … ATTACH PARTITION. */
export function withIncompleteIndexes(ddl: DdlContext, table: Table, before: Table): Table {
  if (partitionsOf(ddl.change.catalog, table).length === 0) return table;
  const isNew = ({ oid }: Index): boolean => !before.indexes.some((it) => it.oid === oid);
  return { ...table, indexes: table.indexes.map((it) => (isNew(it) ? { ...it, isIncomplete: true } : it)) };
}

/** ALTER INDEX … ATTACH PARTITION. */
export function attachIndex(ddl: DdlContext, parent: TableIndex, name: RangeVar | undefined): void {
  const child = ddl.findIndex(name);
  if (parent.table.partitioning === undefined)
    throw new SqlError("42809", `ALTER action ATTACH PARTITION cannot be performed on relation "${parent.index.name}"`);
  if (child === undefined)
    throw ddl.find(name) === undefined
      ? ddl.missing(name)
      : new SqlError("42P17", `"${name?.relname ?? ""}" is not an index`);
  const { table, index } = child;
  if (index.inheritedFrom === parent.index.oid) return;
  const reject = (sqlState: string, detail: string): never => {
    const message = `cannot attach index "${index.name}" as a partition of index "${parent.index.name}"`;
    throw new SqlError(sqlState, message, { detail });
  };
  if (table.indexes.some(({ inheritedFrom }) => inheritedFrom === parent.index.oid))
    reject("55000", `Another index is already attached for partition "${table.name}".`);
  if (index.inheritedFrom !== undefined) reject("55000", `Index "${index.name}" is already attached to another index.`);
  if (table.partitionOf?.parent !== parent.table.oid)
    reject("55000", `Index "${index.name}" is not an index on any partition of table "${parent.table.name}".`);
  if (!isSameIndex(ddl, parent, child)) reject("42P17", "The index definitions do not match.");
  if (!matches(ddl, parent, child)) {
    const owner = `belongs to a constraint in table "${parent.table.name}"`;
    reject("42P17", `The index "${parent.index.name}" ${owner} but no constraint exists for index "${index.name}".`);
  }
  ddl.change.put(attached(child, parent));
  completeIndex(ddl, parent.table, parent.index.oid);
}

/** An index is complete once each partition has a complete one. That may complete the index above it. */
function completeIndex(ddl: DdlContext, table: Table | undefined, oid: Oid | undefined): void {
  const { catalog } = ddl.change;
  const found = table?.indexes.find((it) => it.oid === oid);
  if (table === undefined || found?.isIncomplete !== true) return;
  const hasIndex = ({ indexes }: Table): boolean =>
    indexes.some((it) => it.inheritedFrom === oid && it.isIncomplete !== true);
  if (!partitionsOf(catalog, table).every(hasIndex)) return;
  const { isIncomplete: _, ...index } = found;
  ddl.change.put({ ...table, indexes: table.indexes.map((it) => (it === found ? index : it)) });
  completeIndex(ddl, parentOf(catalog, table), index.inheritedFrom);
}
