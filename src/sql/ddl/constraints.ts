/**
 * Table constraints: keys, checks and foreign keys.
 * Source  PostgreSQL 15, transformIndexConstraint(), ATAddForeignKeyConstraint() and ChooseConstraintName(), for rules,
 *         names and messages.
 */

import type { Constraint as ConstraintNode } from "@pgsql/types";
import { referencingTables } from "../catalog/catalog-indexes.ts";
import { descendantsOf } from "../catalog/partitions.ts";
import {
  type Column,
  type Constraint,
  type ForeignKey,
  type Index,
  type IndexPart,
  isTemporary,
  namesOfColumns,
  type ReferenceAction,
  type Table,
} from "../catalog/relation.ts";
import { referencesOf } from "../dml/change-work.ts";
import { findCast } from "../functions/casts.ts";
import { requireOnColumns } from "../query/bind/privileges.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { namesOf } from "../syntax/node-tag.ts";
import { hasDomainParts } from "../values/domain-type.ts";
import type { DdlContext } from "./ddl-context.ts";
import { withOrder } from "./key-orders.ts";
import { columnNames, namingWork, uniqueName } from "./object-names.ts";
import { checkTablespace, withParameters } from "./storage-options.ts";
import { conditionExpression } from "./stored-expression.ts";
import { integers } from "./wider-types.ts";

export interface ConstraintResult {
  readonly table: Table;
  readonly constraint: Constraint;
  /** A new index that has no entries yet. */
  readonly index: Index | undefined;
}

/** Adds a constraint other than EXCLUDE to a table descriptor. The caller handles the existing rows. */
export async function addConstraint(ddl: DdlContext, table: Table, node: ConstraintNode): Promise<ConstraintResult> {
  await ddl.pace(namingWork(table.constraints));
  const isKey = node.contype === "CONSTR_PRIMARY" || node.contype === "CONSTR_UNIQUE"; // see `checkKeyName`
  if (node.conname !== undefined && !isKey) checkConstraintName(ddl, table, node.conname);
  if (node.without_overlaps === true || node.fk_with_period === true || node.pk_with_period === true)
    throw notSupported("a key over a period");
  if ((node.contype === "CONSTR_CHECK" || node.contype === "CONSTR_FOREIGN") && node.is_enforced !== true)
    throw notSupported("NOT ENFORCED");
  switch (node.contype) {
    case "CONSTR_PRIMARY":
    case "CONSTR_UNIQUE":
      return await addKey(ddl, table, node);
    case "CONSTR_CHECK":
      return addCheck(ddl, table, node);
    case "CONSTR_FOREIGN":
      return await addReference(ddl, table, node);
    default:
      throw notSupported(`the constraint ${node.contype ?? ""}`);
  }
}

const common = (node: ConstraintNode): Pick<Constraint, "isDeferrable" | "isInitiallyDeferred" | "isValidated"> => ({
  isDeferrable: node.deferrable === true,
  isInitiallyDeferred: node.initdeferred === true,
  isValidated: node.skip_validation !== true,
});

const uniqueness = ({ deferrable }: ConstraintNode): Pick<Index, "isUnique" | "isDeferrable"> =>
  deferrable === true ? { isUnique: false, isDeferrable: true } : { isUnique: true };

export function columnOf(ddl: DdlContext, table: Table, name: string, message?: string): Column {
  const column = table.columns.find((candidate) => candidate.name === name);
  if (column !== undefined) return column;
  throw ddl.error("42703", message ?? `column "${name}" of relation "${table.name}" does not exist`);
}

export function checkConstraintName(ddl: DdlContext, table: Table, name: string): void {
  if (table.constraints.some((constraint) => constraint.name === name))
    throw ddl.error("42710", `constraint "${name}" for relation "${table.name}" already exists`);
}

/** The name of the key's index is checked first, because idempotent migrations catch 42P07 as `duplicate_table`. */
function checkKeyName(ddl: DdlContext, table: Table, name: string, adopted?: Index): void {
  if (name !== adopted?.name && isNameTaken(ddl, table, name))
    throw ddl.error("42P07", `relation "${name}" already exists`);
  checkConstraintName(ddl, table, name);
}

export function isConstraintTaken(ddl: DdlContext, table: Table): (name: string) => boolean {
  const names = new Set(table.constraints.map(({ name }) => name));
  return (name) => names.has(name) || isNameTaken(ddl, table, name);
}

/** Counts the names that the statement has added to the table, but not those that it has dropped. */
export function isNameTaken(ddl: DdlContext, table: Table, name: string): boolean {
  const schema = ddl.change.catalog.schemaOf(table.schema);
  const isOwnIndex = schema && ddl.change.catalog.index(name, [schema.name])?.table.oid === table.oid;
  const inSchema = schema !== undefined && isOwnIndex !== true && ddl.isTaken(schema, name);
  return inSchema || table.name === name || table.indexes.some((index) => index.name === name);
}

const plainPart = (column: Column): IndexPart => ({
  column: column.number,
  type: column.type,
  isDescending: false,
  nullsFirst: false,
});

async function addKey(ddl: DdlContext, table: Table, node: ConstraintNode): Promise<ConstraintResult> {
  const isPrimary = node.contype === "CONSTR_PRIMARY";
  const primary = table.indexes.find((index) => index.isPrimary);
  if (isPrimary && primary !== undefined) {
    const location = primary.inheritedFrom === undefined ? node.location : undefined;
    throw ddl.error("42P16", `multiple primary keys for table "${table.name}" are not allowed`, location);
  }
  const type = isPrimary ? "primary-key" : "unique";
  if (node.indexname !== undefined) return await adoptIndex(ddl, table, node, type);
  ddl.requireCreate(table.schema);
  const names = namesOf(node.keys);
  const columns = names.map((name) => columnOf(ddl, table, name, `column "${name}" named in key does not exist`));
  for (const [i, name] of names.entries()) {
    if (names.indexOf(name) === i) continue;
    const where = isPrimary ? "primary key" : "unique";
    throw ddl.error("42701", `column "${name}" appears twice in ${where} constraint`, node.location);
  }
  const included = namesOf(node.including).map((name) => columnOf(ddl, table, name).number);
  for (const column of columns) checkIndexable(ddl, column.type);
  const isTaken = isConstraintTaken(ddl, table);
  const name =
    node.conname ??
    (isPrimary
      ? uniqueName(table.name, "", "pkey", isTaken)
      : uniqueName(table.name, columnNames([...names, ...namesOf(node.including)]), "key", isTaken));
  checkKeyName(ddl, table, name);
  checkTablespace(node.indexspace);
  const index: Index = {
    ...withParameters("btree", node.options),
    oid: ddl.change.newOid(),
    name,
    storage: await ddl.change.newStorage(),
    key: columns.map((column) => withOrder(ddl, table, "btree", plainPart(column))),
    ...uniqueness(node),
    isPrimary,
    nullsAreEqual: node.nulls_not_distinct === true,
    included,
    state: "public",
  };
  const constraint: Constraint = { oid: ddl.change.newOid(), name, type, index: index.oid, ...common(node) };
  return { table: withIndex(table, index, constraint, isPrimary ? columns : []), constraint, index };
}

/** Columns of a primary key are NOT NULL. */
function withIndex(table: Table, index: Index, constraint: Constraint, notNull: readonly Column[]): Table {
  return {
    ...table,
    columns: table.columns.map((column) => (notNull.includes(column) ? { ...column, isNotNull: true } : column)),
    indexes: [...table.indexes.filter(({ oid }) => oid !== index.oid), index],
    constraints: [...table.constraints, constraint],
  };
}

/** ADD CONSTRAINT … USING INDEX. */
async function adoptIndex(
  ddl: DdlContext,
  table: Table,
  node: ConstraintNode,
  type: "primary-key" | "unique",
): Promise<ConstraintResult> {
  if (table.partitioning !== undefined)
    throw new SqlError("0A000", "ALTER TABLE / ADD CONSTRAINT USING INDEX is not supported on partitioned tables");
  const found = table.indexes.find(({ name }) => name === node.indexname);
  if (found === undefined) throw ddl.error("42704", `index "${node.indexname ?? ""}" does not exist`, node.location);
  if (table.constraints.some((constraint) => "index" in constraint && constraint.index === found.oid))
    throw ddl.error("55000", `index "${found.name}" is already associated with a constraint`, node.location);
  if (found.state !== "public") throw ddl.error("55000", `index "${found.name}" is not valid`, node.location);
  if (!found.isUnique) throw ddl.error("42809", `"${found.name}" is not a unique index`, node.location);
  if (found.where !== undefined) throw ddl.error("42809", `"${found.name}" is a partial index`, node.location);
  const columns = found.key.map((part) => table.columns.find(({ number }) => number === part.column));
  if (columns.includes(undefined))
    throw ddl.error("42809", `index "${found.name}" contains expressions`, node.location);
  const special = found.key.findIndex(
    (part) => part.isDescending || part.nullsFirst || (part.operatorClass ?? part.collation) !== undefined,
  );
  if (special >= 0) {
    const message = `index "${found.name}" column number ${special + 1} does not have default sorting behavior`;
    throw ddl.error("42809", message, node.location);
  }
  const name = node.conname ?? found.name;
  checkKeyName(ddl, table, name, found);
  const needsRebuild = node.deferrable === true; // deferrable entries have different keys
  if (needsRebuild && isReferenced(ddl, table, found))
    throw notSupported("a deferrable key over an index that a foreign key uses");
  if (needsRebuild && found.inheritedFrom !== undefined)
    throw notSupported("a deferrable key over a partition of an index");
  const storage = needsRebuild ? await ddl.change.newStorage() : found.storage;
  const index: Index = { ...found, name, storage, ...uniqueness(node), isPrimary: type === "primary-key" };
  const constraint: Constraint = { oid: ddl.change.newOid(), name, type, index: index.oid, ...common(node) };
  const notNull = type === "primary-key" ? columns.flatMap((column) => column ?? []) : [];
  return { table: withIndex(table, index, constraint, notNull), constraint, index: needsRebuild ? index : undefined };
}

const isReferenced = (ddl: DdlContext, table: Table, { oid }: Index): boolean =>
  [table, ...referencingTables(ddl.change.catalog, [table.oid])].some((child) =>
    referencesOf(child).some(({ parentIndex }) => parentIndex === oid),
  );

/** Fails with 42704, as PostgreSQL does for a type without a btree operator class. */
function checkIndexable(ddl: DdlContext, type: number): void {
  const found = ddl.change.catalog.types.byOid(type);
  if (found?.isComparable !== false) return;
  throw ddl.error("42704", `data type ${found.sqlName} has no default operator class for access method "btree"`);
}

function addCheck(ddl: DdlContext, table: Table, node: ConstraintNode): ConstraintResult {
  if (node.raw_expr === undefined) throw notSupported("a CHECK without a condition");
  const expression = ddl.stored(node.raw_expr);
  const bound = conditionExpression(ddl.plan, table, expression, "check constraints");
  const middle = bound.columns.length === 1 ? namesOfColumns(table, bound.columns).join() : "";
  const name = node.conname ?? uniqueName(table.name, middle, "check", isConstraintTaken(ddl, table));
  if (node.is_no_inherit === true) {
    ddl.change.store.requireSqlObjects("NO INHERIT");
    if (table.partitioning !== undefined)
      throw new SqlError("42P16", `cannot add NO INHERIT constraint to partitioned table "${table.name}"`);
  }
  const own = { expression, ...(node.is_no_inherit === true && ({ isNoInherit: true } as const)) };
  const constraint: Constraint = { oid: ddl.change.newOid(), name, type: "check", ...own, ...common(node) };
  return { table: { ...table, constraints: [...table.constraints, constraint] }, constraint, index: undefined };
}

const actions: Readonly<Record<string, ReferenceAction>> = {
  a: "no-action",
  r: "restrict",
  c: "cascade",
  n: "set-null",
  d: "set-default",
};

/** Whether the name resolves to this table, which is not in the catalog yet if the statement creates it. */
function namesItself(ddl: DdlContext, table: Table, name: ConstraintNode["pktable"]): boolean {
  if (name?.relname !== table.name) return false;
  const own = ddl.schemaName(table.schema);
  const hasName = (schema: string): boolean =>
    schema === own || ddl.change.catalog.relation(table.name, [schema]) !== undefined;
  return (name.schemaname ?? ddl.path.find(hasName)) === own;
}

async function addReference(ddl: DdlContext, table: Table, node: ConstraintNode): Promise<ConstraintResult> {
  const isOwn = namesItself(ddl, table, node.pktable);
  const parent = isOwn ? table : ddl.table(node.pktable && { ...node.pktable, location: -1 });
  if (parent.materialized !== undefined)
    throw ddl.error("42809", `referenced relation "${parent.name}" is not a table`);
  checkPersistence(ddl, table, parent);
  const names = namesOf(node.fk_attrs);
  const columnsIn = (of: Table, list: readonly string[]): readonly Column[] =>
    list.map((name) => columnOf(ddl, of, name, `column "${name}" referenced in foreign key constraint does not exist`));
  const columns = columnsIn(table, names);
  const primary = parent.indexes.find((index) => index.isPrimary);
  const parentNames = namesOf(node.pk_attrs);
  if (parentNames.length === 0 && primary === undefined) {
    throw ddl.error("42704", `there is no primary key for referenced table "${parent.name}"`);
  }
  if (parentNames.length === 0 && primary?.isDeferrable === true) {
    throw ddl.error("55000", `cannot use a deferrable primary key for referenced table "${parent.name}"`);
  }
  const parentColumns =
    parentNames.length === 0
      ? (primary?.key ?? []).flatMap((part) => parent.columns.find(({ number }) => number === part.column) ?? [])
      : columnsIn(parent, parentNames);
  if (columns.length !== parentColumns.length) {
    throw ddl.error("42830", "number of referencing and referenced columns for foreign key disagree");
  }
  if (!isOwn) requireOnColumns(ddl.authority, parent, "x", parentColumns);
  const referenced = parentColumns.map(({ number }) => number);
  if (new Set(referenced).size < referenced.length)
    throw ddl.error("42830", "foreign key referenced-columns list must not contain duplicates");
  const matching = parent.indexes.filter(
    ({ state, where, key, isIncomplete }) =>
      state === "public" &&
      isIncomplete !== true &&
      where === undefined &&
      key.length === referenced.length &&
      referenced.every((number) => key.some(({ column }) => column === number)),
  );
  const parentIndex = matching.find(({ isUnique }) => isUnique);
  if (parentIndex === undefined) {
    if (matching.some(({ isDeferrable }) => isDeferrable === true))
      throw ddl.error("55000", `cannot use a deferrable unique constraint for referenced table "${parent.name}"`);
    throw ddl.error("42830", `there is no unique constraint matching given keys for referenced table "${parent.name}"`);
  }
  const name = node.conname ?? uniqueName(table.name, columnNames(names), "fkey", isConstraintTaken(ddl, table));
  for (const [i, column] of columns.entries()) {
    const other = parentColumns[i];
    if (other !== undefined) checkTypes(ddl, name, column, other);
  }
  if (node.fk_matchtype === "p") throw notSupported("MATCH PARTIAL");
  const deleteSets = [...new Set(columnsIn(table, namesOf(node.fk_del_set_cols)))].map((column) => {
    if (columns.includes(column)) return columns.indexOf(column);
    throw ddl.error("42P10", `column "${column.name}" referenced in ON DELETE SET action must be part of foreign key`);
  });
  const reference: ForeignKey = {
    type: "foreign-key",
    columns: columns.map(({ number }) => number),
    parent: parent.oid,
    parentColumns: referenced,
    parentIndex: parentIndex.oid,
    match: node.fk_matchtype === "f" ? "full" : "simple",
    onUpdate: actions[node.fk_upd_action ?? "a"] ?? "no-action",
    onDelete: actions[node.fk_del_action ?? "a"] ?? "no-action",
    ...(deleteSets.length === 0 ? {} : { deleteSets }),
  };
  if (columns.some(({ generated }) => generated !== undefined)) checkWritesNothing(ddl, reference);
  // Transactions that delete parents without knowing this foreign key must end before the children are validated.
  if (!isOwn)
    for (const { rows } of [parent, ...descendantsOf(ddl.change.catalog, parent)]) await ddl.change.lockTable(rows);
  const constraint: Constraint = { oid: ddl.change.newOid(), name, ...common(node), ...reference };
  return { table: { ...table, constraints: [...table.constraints, constraint] }, constraint, index: undefined };
}

/** The rows of the parent must last at least as long as those of the child. */
function checkPersistence(ddl: DdlContext, child: Table, parent: Table): void {
  const reject = (kind: string, allowed: string): never => {
    throw ddl.error("42P16", `constraints on ${kind} tables may reference only ${allowed} tables`);
  };
  if (isTemporary(child) && !isTemporary(parent)) reject("temporary", "temporary");
  if (child.isUnlogged === true && isTemporary(parent)) reject("unlogged", "permanent or unlogged");
  if (!isTemporary(child) && child.isUnlogged !== true && (isTemporary(parent) || parent.isUnlogged === true))
    reject("permanent", "permanent");
}

/** No referential action may set a generated column. */
function checkWritesNothing(ddl: DdlContext, { onUpdate, onDelete }: ForeignKey): void {
  const sets = (action: ReferenceAction): boolean => action === "set-null" || action === "set-default";
  const event = sets(onUpdate) || onUpdate === "cascade" ? "UPDATE" : sets(onDelete) ? "DELETE" : undefined;
  if (event !== undefined)
    throw ddl.error("42601", `invalid ON ${event} action for foreign key constraint containing generated column`);
}

/**
 * Both columns must be comparable by key: the same type, or one that casts to the parent's. A cast to an array of a
 * domain does not count, because each change of the parent would run the domain's checks as the owner of the child.
 */
export function checkTypes(ddl: DdlContext, name: string, column: Column, parent: Column): void {
  const { types } = ddl.change.catalog;
  const [child, other] = [column, parent].map(({ type }) => types.byOid(type)).map((type) => type?.base ?? type);
  if (child === undefined || other === undefined || child.oid === other.oid) return;
  if (
    (integers.includes(child.oid) && integers.includes(other.oid)) ||
    (findCast(child, other, "implicit") !== undefined && !hasDomainParts(other))
  )
    return;
  throw ddl.error("42804", `foreign key constraint "${name}" cannot be implemented`).with({
    detail: `Key columns "${column.name}" and "${parent.name}" are of incompatible types: ${child.sqlName} and ${other.sqlName}.`,
  });
}
