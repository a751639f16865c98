/**
 * ALTER TABLE: each command changes the table descriptor, and the rows are updated once at the end.
 * Source  PostgreSQL 15, ATExecCmd() and related functions in src/backend/commands/tablecmds.c, for the rules and the
 *         messages.
 */

import type { AlterTableCmd, AlterTableStmt, ColumnDef, Constraint as ConstraintNode, Node } from "@pgsql/types";
import { announcedTables } from "../catalog/announced-checks.ts";
import { inOidOrder, referencingTables } from "../catalog/catalog-indexes.ts";
import { defaultOf, domainChain } from "../catalog/domains.ts";
import { childrenOf } from "../catalog/inheritance.ts";
import { possibleUsers } from "../catalog/name-mentions.ts";
import {
  type Column,
  type Constraint,
  definitionOf,
  type Index,
  type IndexPart,
  type Oid,
  type StoredExpression,
  type Table,
} from "../catalog/relation.ts";
import { quotedName } from "../functions/quote.ts";
import { planStoredExpression } from "../query/table-expressions.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { textOfDefinition } from "../syntax/deparse.ts";
import { as, nodesOf, optionNamed } from "../syntax/node-tag.ts";
import { checkDistinctOptions } from "../syntax/option-value.ts";
import { encodeConstant } from "../values/row-codec.ts";
import { alterComposite } from "./alter-composite.ts";
import { alterIndex, alterRelation, checkForMaterialized } from "./alter-others.ts";
import {
  checkColumnNumber,
  checkDefault,
  checkGenerated,
  checkStorableType,
  defineColumn,
  storedDefault,
  withDimensions,
  withOldDefault,
} from "./column-definitions.ts";
import { addConstraint, checkTypes, columnOf, isNameTaken } from "./constraints.ts";
import type { DdlContext, OnlineStart } from "./ddl-context.ts";
import { objectsWithin } from "./dependency-graph.ts";
import { dropPart } from "./drop-objects.ts";
import { addExclusion } from "./exclusion-constraints.ts";
import { checkRetyped } from "./index-methods.ts";
import { alterWithHeirs, checkKeepsInherited } from "./inheritance/alter-heirs.ts";
import { alterParents } from "./inheritance/parents.ts";
import { indexPartFor } from "./key-orders.ts";
import { uniqueName } from "./object-names.ts";
import { alterPartitioned, checkInherited } from "./partitions/alter-partitions.ts";
import { attachOrDetach } from "./partitions/attach.ts";
import { alterRowSecurity } from "./privileges/policies.ts";
import { alterTag } from "./rename.ts";
import {
  checkNotOwnMember,
  checkOwnRowUnindexed,
  checkOwnRowUnused,
  checkRowTypeExtensible,
  checkRowTypeUnused,
} from "./row-type-uses.ts";
import { alteredSequence, columnSequence, retypeIdentitySequence } from "./sequences.ts";
import { alterColumnStorage, alterTableStorage, collationOf } from "./storage-options.ts";
import { withOwnNames, withoutBindings } from "./stored-bindings.ts";
import { checkIndexPredicate, columnExpression, conditionExpression, indexExpression } from "./stored-expression.ts";
import { mapStoredSql } from "./stored-sql.ts";
import { changeRows, noWork, readsColumn, type TableWork } from "./table-changes.ts";
import { enableTriggers, isTriggerCommand } from "./trigger-kind.ts";
import { integers, isWider } from "./wider-types.ts";

/** For a statement that adds only checks. */
export interface Online {
  /** With more rows than this, constraints are only announced, and `publishChecks` must follow. */
  readonly smallTableRows: number;
}

export async function alterTable(
  ddl: DdlContext,
  statement: AlterTableStmt,
  online?: Online,
  startOnline?: OnlineStart,
): Promise<{ readonly tag: string; readonly announced?: number }> {
  const tag = alterTag(statement.objtype);
  if (statement.objtype === "OBJECT_TYPE") {
    await alterComposite(ddl, statement);
    return { tag };
  }
  const found = ddl.find(statement.relation);
  if (found === undefined) {
    if (!alterIndex(ddl, statement)) ddl.skip(statement.missing_ok, ddl.missing(statement.relation));
    return { tag };
  }
  const commands = nodesOf(statement.cmds, "AlterTableCmd");
  if (statement.objtype !== "OBJECT_TABLE") ddl.checkKind(found, statement.objtype);
  if (found.kind !== "table") {
    alterRelation(ddl, found, statement);
    return { tag };
  }
  if (found.materialized !== undefined) for (const command of commands) checkForMaterialized(found, command);
  if (await attachOrDetach(ddl, found, commands[0])) return { tag };
  for (const command of commands) checkInherited(ddl, found, command);
  for (const command of commands) checkKeepsInherited(ddl.change.catalog, found, command);
  if (found.partitioning !== undefined || childrenOf(ddl.change.catalog, found).length > 0) {
    const apply = applyCommands.bind(undefined, ddl);
    const alterAll = found.partitioning === undefined ? alterWithHeirs : alterPartitioned;
    await alterAll({ ddl, commands, apply }, found, statement.relation?.inh !== true);
    return { tag };
  }
  // Writers already enforce a NOT VALID constraint, so they may continue while it is validated.
  const onlyValidates = commands.every(({ subtype }) => subtype === "AT_ValidateConstraint");
  const locksLater = !onlyValidates && startOnline !== undefined && found.changeLog !== undefined; // in `changeRows`
  if (onlyValidates || locksLater) ddl.change.checkNoPendingChecks(found.rows);
  else await ddl.change.lockTable(found.rows);
  const work = noWork();
  const table = await applyCommands(ddl, found, commands, work);
  const hasChecks = work.newConstraints.length + work.newNotNull.length > 0;
  if (online === undefined || !hasChecks || !(await ddl.rows.hasMoreRows(found, online.smallTableRows))) {
    await changeRows(ddl, found, table, work, onlyValidates ? undefined : startOnline);
    return { tag };
  }
  const constraints = work.newConstraints.map(({ oid }) => oid);
  const announced = { id: ddl.change.newOid(), constraints, notNull: work.newNotNull };
  ddl.change.put({ ...withValidated(table, constraints, false), columns: found.columns, announced });
  return { tag, announced: announced.id };
}

/** sql-budget/time-slice */
const COMMAND_WORK = 50_000;

async function applyCommands(
  ddl: DdlContext,
  before: Table,
  commands: readonly AlterTableCmd[],
  work: TableWork,
): Promise<Table> {
  let table = before;
  for (const command of commands.toSorted((a, b) => passOf(a) - passOf(b))) {
    table = await alter(ddl, table, command, work);
    await ddl.pace(COMMAND_WORK);
  }
  return work.newTypes.size > 0 ? withNewTypes(ddl, table, work) : table;
}

/** Validates the rows against the announced checks, without the table lock. False: the checks were withdrawn. */
export async function publishChecks(ddl: DdlContext, id: number): Promise<boolean> {
  const found = announcedTables(ddl.change.catalog).find(({ announced }) => announced?.id === id);
  if (found?.announced === undefined) return false;
  const { announced, ...table } = found;
  const { notNull } = announced;
  const constraints = table.constraints.filter(({ oid }) => announced.constraints.includes(oid));
  await ddl.rows.checkRows(table, { notNull, constraints, usesOneSnapshot: true });
  const columns = table.columns.map((it) => (notNull.includes(it.number) ? { ...it, isNotNull: true } : it));
  ddl.change.put({ ...withValidated(table, announced.constraints, true), columns });
  return true;
}

const withValidated = (table: Table, oids: readonly Oid[], isValidated: boolean): Table => ({
  ...table,
  constraints: table.constraints.map((it) => (oids.includes(it.oid) ? { ...it, isValidated } : it)),
});

/**
 * The commands of one statement run in this order, however they are written: drops, type changes, new columns, keys,
 * and commands that may depend on those.
 */
function passOf({ subtype, def }: AlterTableCmd): number {
  switch (subtype) {
    case "AT_DropColumn":
    case "AT_DropConstraint":
    case "AT_DropNotNull":
    case "AT_DropExpression":
    case "AT_DropIdentity":
      return 0;
    case "AT_AlterColumnType":
      return 1;
    case "AT_AddColumn":
      return 2;
    case "AT_SetNotNull":
      return 3;
    case "AT_AddConstraint": {
      const type = as(def, "Constraint")?.contype;
      return type === "CONSTR_PRIMARY" || type === "CONSTR_UNIQUE" ? 4 : 5;
    }
    case "AT_ColumnDefault":
      return def === undefined ? 0 : 5;
    case "AT_AddIdentity":
      return 5;
    default:
      return 6;
  }
}

async function alter(ddl: DdlContext, table: Table, command: AlterTableCmd, work: TableWork): Promise<Table> {
  const { subtype, name = "", def } = command;
  switch (subtype) {
    case "AT_AddColumn":
      return await addColumn(ddl, table, command, work);
    case "AT_DropColumn":
      return await dropNamedColumn(ddl, table, command);
    case "AT_AlterColumnType":
      return await changeType(ddl, table, name, as(def, "ColumnDef"), work);
    case "AT_ColumnDefault":
      return changeDefault(ddl, table, name, def);
    case "AT_SetNotNull": {
      const column = columnOf(ddl, table, name);
      if (!column.isNotNull) work.newNotNull.push(column.number);
      return withColumn(table, { ...column, isNotNull: true });
    }
    case "AT_DropNotNull": {
      const column = columnOf(ddl, table, name);
      const primary = table.indexes.find(({ isPrimary }) => isPrimary);
      if (primary?.key.some((part) => part.column === column.number) === true) {
        throw ddl.error("42P16", `column "${name}" is in a primary key`);
      }
      const identifying = table.indexes.find(({ oid }) => oid === table.replicaIdentity);
      if (identifying?.key.some((part) => part.column === column.number) === true)
        throw ddl.error("42P16", `column "${name}" is in index used as replica identity`);
      if (column.identity !== undefined) {
        throw ddl.error("42601", `column "${name}" of relation "${table.name}" is an identity column`);
      }
      return withColumn(table, { ...column, isNotNull: false });
    }
    case "AT_DropExpression": {
      const { generated, ...column } = columnOf(ddl, table, name);
      if (generated === undefined && command.missing_ok !== true) {
        throw ddl.error("55000", `column "${name}" of relation "${table.name}" is not a stored generated column`);
      }
      return withColumn(table, column);
    }
    case "AT_AddConstraint":
      return await addConstraintTo(ddl, table, as(def, "Constraint"), work);
    case "AT_DropConstraint":
      return await dropConstraint(ddl, table, command);
    case "AT_ValidateConstraint": {
      const constraint = table.constraints.find((candidate) => candidate.name === name);
      if (constraint === undefined) throw missingConstraint(ddl, table, name);
      if ("index" in constraint)
        throw ddl.error(
          "42809",
          `constraint "${name}" of relation "${table.name}" is not a foreign key or check constraint`,
        );
      if (!constraint.isValidated) work.newConstraints.push(constraint);
      return withConstraint(table, { ...constraint, isValidated: true });
    }
    case "AT_AddInherit":
    case "AT_DropInherit":
      return await alterParents(ddl, table, command);
    case "AT_AlterConstraint":
      return alterConstraint(ddl, table, def);
    case "AT_AddIdentity":
    case "AT_SetIdentity":
    case "AT_DropIdentity":
      return await changeIdentity(ddl, table, command);
    case "AT_ChangeOwner": {
      // Other commands may build indexes as the new owner (session-roles/owners-code), before `ddl-checks.ts` sees it.
      const owner = ddl.owner(command.newowner);
      if (!ddl.authority.ownsAll && owner !== table.owner) ddl.authority.requireMember(owner);
      return { ...table, ...ddl.roles.ownership(owner) };
    }
    case "AT_SetStatistics":
    case "AT_SetStorage":
    case "AT_SetOptions":
    case "AT_ResetOptions":
      return withColumn(table, alterColumnStorage(ddl, columnOf(ddl, table, name), command));
    default:
      if (isTriggerCommand(command)) return enableTriggers(ddl, table, command);
      return alterRowSecurity(table, command) ?? alterTableStorage(ddl, table, command);
  }
}

const withColumn = (table: Table, column: Column): Table => ({
  ...table,
  columns: table.columns.map((other) => (other.number === column.number ? column : other)),
});

const withConstraint = (table: Table, constraint: Constraint): Table => ({
  ...table,
  constraints: table.constraints.map((other) => (other.oid === constraint.oid ? constraint : other)),
});

const missingConstraint = (ddl: DdlContext, table: Table, name: string): SqlError =>
  ddl.error("42704", `constraint "${name}" of relation "${table.name}" does not exist`);

function alterConstraint(ddl: DdlContext, table: Table, def: Node | undefined): Table {
  const { conname = "", deferrable, initdeferred, ...more } = as(def, "ATAlterConstraint") ?? {};
  if (more.alterEnforceability === true || more.alterInheritability === true)
    throw notSupported("ALTER CONSTRAINT with ENFORCED or INHERIT");
  const constraint = table.constraints.find(({ name }) => name === conname);
  if (constraint === undefined) throw missingConstraint(ddl, table, conname);
  if (constraint.type !== "foreign-key")
    throw ddl.error("42809", `constraint "${conname}" of relation "${table.name}" is not a foreign key constraint`);
  return withConstraint(table, {
    ...constraint,
    isDeferrable: deferrable === true,
    isInitiallyDeferred: initdeferred === true,
  });
}

async function addColumn(ddl: DdlContext, table: Table, command: AlterTableCmd, work: TableWork): Promise<Table> {
  const definition = as(command.def, "ColumnDef");
  if (definition === undefined) throw notSupported("ADD COLUMN without a definition");
  const name = definition.colname ?? "";
  if (table.columns.some((column) => column.name === name)) {
    ddl.skip(command.missing_ok, ddl.error("42701", `column "${name}" of relation "${table.name}" already exists`));
    return table;
  }
  const number = table.columnNumberNext;
  checkColumnNumber(ddl, number);
  const isTaken = (candidate: string): boolean => isNameTaken(ddl, table, candidate);
  const { column, constraints, sequence } = await defineColumn(ddl, table, number, definition, isTaken);
  checkNotOwnMember(ddl, table, column.type);
  checkGenerated(ddl, { ...table, columns: [...table.columns, column] }, column);
  if (sequence !== undefined) ddl.change.put(sequence); // the column's default refers to it
  const filled = await withInitialValue(ddl, table, column, work);
  checkRowTypeExtensible(ddl, table, filled, work.values.has(number));
  let changed: Table = { ...table, columns: [...table.columns, filled], columnNumberNext: number + 1 };
  if (column.isNotNull && filled.missing === undefined) work.newNotNull.push(number);
  for (const constraint of constraints) changed = await addConstraintTo(ddl, changed, constraint, work);
  return changed;
}

/** A constant default, or `now()`, is stored once in the catalog. A volatile default is computed per row. */
async function withInitialValue(ddl: DdlContext, table: Table, column: Column, work: TableWork): Promise<Column> {
  const expression = defaultOf(ddl.change.catalog, column) ?? column.generated;
  if (column.sequence !== undefined)
    work.values.set(column.number, { sql: `nextval(${column.sequence}::regclass)`, searchPath: [] });
  if (expression === undefined || column.sequence !== undefined) return column;
  const plan = { ...withOwnNames(ddl.plan), routineAuthority: ddl.authority };
  const clause = column.generated === undefined ? "DEFAULT expressions" : "column generation expressions";
  const bound = columnExpression(plan, table, expression, column, clause);
  // The constraints of a domain fail only if the table has rows.
  const isConstrained = domainChain(plan.catalog, column.type).some(
    ({ domain }) => domain.isNotNull || domain.checks.length > 0,
  );
  if (bound.isVolatile || bound.columns.length > 0 || isConstrained) {
    work.values.set(column.number, expression);
    return column;
  }
  const value = await bound.evaluate([], ddl.execution);
  return value === null ? column : { ...column, missing: encodeConstant(value, bound.type, plan.catalog.types) };
}

async function dropNamedColumn(ddl: DdlContext, table: Table, command: AlterTableCmd): Promise<Table> {
  const { name = "", missing_ok: isOptional, behavior } = command;
  const column = table.columns.find((candidate) => candidate.name === name);
  if (column === undefined) {
    ddl.skip(isOptional, ddl.error("42703", `column "${name}" of relation "${table.name}" does not exist`), "00000");
    return table;
  }
  checkRowTypeUnused(ddl, table);
  const old = ddl.change.catalog.tableOf(table.oid) ?? table;
  const part = { oid: table.oid, column: column.number };
  const changed = await dropPart(ddl, table, part, { isCascade: behavior === "DROP_CASCADE" });
  checkOwnRowUnindexed(ddl, old, changed);
  return changed;
}

async function changeType(
  ddl: DdlContext,
  table: Table,
  name: string,
  definition: ColumnDef | undefined,
  work: TableWork,
): Promise<Table> {
  const { collname, location } = definition?.collClause ?? {};
  const collation = collationOf(ddl, collname, ddl.type(definition?.typeName).type, location);
  const column = { ...columnOf(ddl, table, name), collation, storageMode: undefined };
  const old = ddl.change.catalog.tableOf(table.oid)?.columns.find(({ number }) => number === column.number);
  if (old !== undefined && (old.type !== column.type || old.typmod !== column.typmod))
    throw ddl.error("0A000", `cannot alter type of column "${name}" twice`);
  if (column.generated !== undefined) throw notSupported("another type for a generated column");
  const usesIt = (expression: StoredExpression): boolean => readsColumn(ddl, table, expression, column.number);
  if (table.columns.some(({ generated }) => generated !== undefined && usesIt(generated))) {
    throw ddl.error("0A000", "cannot alter type of a column used by a generated column");
  }
  checkColumnUnused(ddl, table, column);
  const { type, typmod } = ddl.type(definition?.typeName);
  checkStorableType(ddl, name, type);
  checkNotOwnMember(ddl, table, type.oid);
  if (
    type.oid === column.type &&
    typmod === column.typmod &&
    definition?.raw_default === undefined &&
    collation === old?.collation &&
    !work.values.has(column.number) // this command overrides an earlier USING
  )
    return withColumn(table, withDimensions(column, definition?.typeName));
  checkRowTypeUnused(ddl, table);
  const quoted = quotedName(name);
  const using = definition?.raw_default;
  const expression = { sql: using === undefined ? quoted : textOfDefinition(using), searchPath: ddl.path };
  const target = { type: type.oid, typmod, name };
  try {
    // USING reads the old row, with the columns that this statement drops or changes.
    columnExpression(ddl.plan, ddl.change.catalog.tableOf(table.oid) ?? table, expression, target, "UPDATE");
  } catch (error) {
    if (using !== undefined) throw error;
    throw ddl.error("42804", `column "${name}" cannot be cast automatically to type ${type.sqlName}`).with({
      hint: `You might need to specify "USING ${/^[a-z_][a-z0-9_]*$/.test(name) ? name : quoted}::${type.nameWith(typmod)}".`,
    });
  }
  const isPlain = using === undefined || isCastOf(ddl, using, target);
  if (!isPlain || !isWider(column, target)) checkOwnRowUnused(ddl, table);
  const isComputedFrom = ({ key, where }: Index): boolean =>
    [where, ...key.map((part) => part.expression)].some((it) => it !== undefined && usesIt(it));
  const isReordered =
    collation !== old?.collation && table.indexes.some(({ key }) => key.some((it) => it.column === column.number));
  const keepsRows =
    isPlain &&
    !isReordered &&
    isWider(column, target) &&
    !work.values.has(column.number) &&
    !table.indexes.some(isComputedFrom);
  if (!keepsRows) work.values.set(column.number, expression);
  const { missing: _, ...plain } = column;
  const changed = withOldDefault(ddl, table, column.type, { ...(keepsRows ? column : plain), type: type.oid, typmod });
  await retypeIdentitySequence(ddl, changed);
  const isSameValue = keepsRows || (isPlain && integers.includes(type.oid) && integers.includes(column.type));
  work.newTypes.set(column.number, isSameValue);
  const types = [column.type, type.oid].map((oid) => ddl.change.catalog.types.byOid(oid));
  const comparesOtherwise =
    column.type !== type.oid &&
    types.every((it) => it?.category === "S") &&
    types.some((it) => it?.name !== "text" && it?.name !== "varchar");
  // They are bound again at the end of the statement. `CHECK (a <> 'x')` must not begin to ignore case for `citext`.
  const unbound = mapStoredSql(table, (stored, owner) =>
    owner.column === undefined && owner.part === undefined && column.type !== type.oid && usesIt(stored)
      ? withoutBindings(ddl.plan, stored, owner, comparesOtherwise)
      : stored,
  );
  return withColumn(unbound, withDimensions(changed, definition?.typeName));
}

const columnUsers: Readonly<Record<string, string>> = {
  pg_trigger: "in a trigger definition",
  pg_policy: "in a policy definition",
  pg_proc: "by a function or procedure",
};

/** Only checks and indexes are bound again for the new type of a column. Fails with 0A000. */
function checkColumnUnused({ plan }: DdlContext, table: Table, { name, number }: Column): void {
  for (const holder of possibleUsers(plan.catalog, [table])) {
    for (const { kind, object, dependencies } of objectsWithin(holder.oid === table.oid ? table : holder, plan)) {
      const isView = definitionOf(holder) !== undefined && object.oid === holder.oid;
      const user = isView ? "by a view or rule" : columnUsers[kind.catalog];
      if (user === undefined || !dependencies.some((it) => it.oid === table.oid && it.column === number)) continue;
      throw new SqlError("0A000", `cannot alter type of a column used ${user}`, {
        detail: `${kind.describe(object, plan)} depends on column "${name}"`,
      });
    }
  }
}

/** Recognizes `USING a::bigint`, as migration tools write it. */
function isCastOf(ddl: DdlContext, using: Node, column: Pick<Column, "name" | "type" | "typmod">): boolean {
  const cast = as(using, "TypeCast");
  const fields = as(cast?.arg, "ColumnRef")?.fields;
  if (fields?.length !== 1 || as(fields[0], "String")?.sval !== column.name) return false;
  const { type, typmod } = ddl.type(cast?.typeName);
  return type.oid === column.type && typmod === column.typmod;
}

/**
 * After all type changes: retypes index columns, and schedules checks and foreign keys for revalidation. An expression
 * that reads such a column is validated like a new one: `at::date` is immutable for a timestamp, but not with a zone.
 */
function withNewTypes(ddl: DdlContext, table: Table, work: TableWork): Table {
  const isAffected = (expression: StoredExpression): boolean =>
    [...work.newTypes.keys()].some((number) => readsColumn(ddl, table, expression, number));
  for (const constraint of table.constraints) {
    if (constraint.type !== "check" || !isAffected(constraint.expression)) continue;
    conditionExpression(ddl.plan, table, constraint.expression, "check constraints");
    if (constraint.isValidated && !work.newConstraints.includes(constraint)) work.newConstraints.push(constraint);
  }
  for (const [number, isSameValue] of work.newTypes) checkReferencesOf(ddl, table, number, isSameValue, work);
  // The type of an expression such as `a + 1` changes too.
  const retyped = (part: IndexPart): IndexPart => {
    const column = table.columns.find(({ number }) => number === part.column);
    if (column !== undefined) return { ...part, type: column.type };
    if (part.expression === undefined) return part;
    const { type } = isAffected(part.expression)
      ? indexExpression(ddl.plan, table, part.expression)
      : planStoredExpression(ddl.plan, table, part.expression, { clause: "index expressions" });
    return { ...part, type: type.oid };
  };
  // New values rebuild all indexes. Otherwise their keys keep the order in which they are stored.
  const ordered = (index: Index, part: IndexPart): IndexPart =>
    work.values.size === 0 ? part : indexPartFor(ddl, table, index, part);
  const indexes = table.indexes.map((index) => ({ ...index, key: index.key.map((it) => ordered(index, retyped(it))) }));
  for (const index of indexes) {
    checkRetyped(ddl, index);
    if (index.where !== undefined && isAffected(index.where)) checkIndexPredicate(ddl.plan, table, index.where);
  }
  const typeIn = (holder: Table | undefined, number: number) =>
    holder?.columns.find((it) => it.number === number)?.type;
  const old = ddl.change.catalog.tableOf(table.oid);
  if ([...work.newTypes.keys()].some((it) => work.values.has(it) || typeIn(old, it) !== typeIn(table, it)))
    checkOwnRowUnused(ddl, table, table);
  return { ...table, indexes };
}

/** The foreign keys from and to a retyped column need compatible types, and revalidation if values may change. */
function checkReferencesOf(ddl: DdlContext, table: Table, number: number, isSameValue: boolean, work: TableWork): void {
  const { catalog } = ddl.change;
  const tableOf = (oid: number): Table | undefined => (oid === table.oid ? table : catalog.tableOf(oid));
  for (const { oid } of inOidOrder([catalog.tableOf(table.oid) ?? table, ...referencingTables(catalog, [table.oid])])) {
    const child = tableOf(oid);
    for (const constraint of child?.constraints ?? []) {
      if (child === undefined || constraint.type !== "foreign-key") continue;
      const parent = tableOf(constraint.parent);
      const pairs = constraint.columns.flatMap((own, i) => {
        const other = constraint.parentColumns[i];
        const isAffected = (child === table && own === number) || (parent === table && other === number);
        const from = child.columns.find((column) => column.number === own);
        const to = parent?.columns.find((column) => column.number === other);
        return isAffected && from !== undefined && to !== undefined ? [{ from, to }] : [];
      });
      for (const { from, to } of pairs) checkTypes(ddl, constraint.name, from, to);
      if (pairs.length === 0 || isSameValue || !constraint.isValidated) continue;
      if (child !== table) work.fromChildren.push({ child: child.oid, constraint });
      else if (!work.newConstraints.includes(constraint)) work.newConstraints.push(constraint);
    }
  }
}

function changeDefault(ddl: DdlContext, table: Table, name: string, def: Node | undefined): Table {
  const { default: _, ...column } = columnOf(ddl, table, name);
  if (column.generated !== undefined) {
    throw ddl.error("42601", `column "${name}" of relation "${table.name}" is a generated column`);
  }
  if (column.identity !== undefined) {
    throw ddl.error("42601", `column "${name}" of relation "${table.name}" is an identity column`);
  }
  if (def === undefined) return withColumn(table, column);
  const expression = storedDefault(ddl, def, column);
  checkDefault(ddl, table, def, column);
  return withColumn(table, expression === undefined ? column : { ...column, default: expression });
}

async function addConstraintTo(
  ddl: DdlContext,
  table: Table,
  node: ConstraintNode | undefined,
  work: TableWork,
): Promise<Table> {
  if (node === undefined) throw notSupported("an empty constraint");
  const added = await (node.contype === "CONSTR_EXCLUSION" ? addExclusion : addConstraint)(ddl, table, node);
  if (added.index !== undefined) work.newIndexes.push(added.index);
  else if (added.constraint.isValidated && !("index" in added.constraint)) work.newConstraints.push(added.constraint);
  for (const column of added.table.columns) {
    if (column.isNotNull && table.columns.find(({ number }) => number === column.number)?.isNotNull === false) {
      work.newNotNull.push(column.number);
    }
  }
  return added.table;
}

async function dropConstraint(ddl: DdlContext, table: Table, command: AlterTableCmd): Promise<Table> {
  const { name = "", behavior } = command;
  const constraint = table.constraints.find((candidate) => candidate.name === name);
  if (constraint === undefined) {
    ddl.skip(command.missing_ok, missingConstraint(ddl, table, name), "00000");
    return table;
  }
  const constraints = table.constraints.filter(({ oid }) => oid !== constraint.oid);
  if (!("index" in constraint) && table.partitioning === undefined) return { ...table, constraints };
  return await dropPart(ddl, table, constraint, { isCascade: behavior === "DROP_CASCADE" });
}

async function changeIdentity(ddl: DdlContext, table: Table, command: AlterTableCmd): Promise<Table> {
  const { name = "", subtype } = command;
  const column = columnOf(ddl, table, name);
  const title = `column "${name}" of relation "${table.name}"`;
  if (subtype === "AT_AddIdentity") {
    if (!column.isNotNull) throw ddl.error("55000", `${title} must be declared NOT NULL before identity can be added`);
    if (column.identity !== undefined) throw ddl.error("55000", `${title} is already an identity column`);
    if ((column.default ?? column.generated) !== undefined)
      throw ddl.error("55000", `${title} already has a default value`);
    const node = as(command.def, "Constraint");
    const sequenceName = uniqueName(table.name, name, "seq", (candidate) => isNameTaken(ddl, table, candidate));
    const sequence = await columnSequence(ddl, table, column, node?.options ?? [], sequenceName);
    ddl.change.put(sequence);
    const identity = node?.generated_when === "a" ? "always" : "by-default";
    return withColumn(table, { ...column, identity, sequence: sequence.oid });
  }
  if (column.identity === undefined) {
    const isOptional = subtype === "AT_DropIdentity" && command.missing_ok === true;
    ddl.skip(isOptional, ddl.error("55000", `${title} is not an identity column`), "00000");
    return table;
  }
  if (subtype === "AT_DropIdentity") {
    const { identity: _, sequence, ...plain } = column;
    const rest = withColumn(table, plain);
    const owned = ddl.change.catalog.relationOf(sequence ?? 0);
    if (owned?.kind !== "sequence") return rest;
    const { ownedBy: __, ...released } = owned;
    ddl.change.put(released);
    return await dropPart(ddl, rest, released, { isCascade: false });
  }
  const options = as(command.def, "List")?.items ?? [];
  const kind = optionNamed(options, "generated");
  const sequence = ddl.change.catalog.relationOf(column.sequence ?? 0);
  const others = options.filter((node) => as(node, "DefElem")?.defname !== "generated");
  if (sequence?.kind === "sequence" && others.length > 0) ddl.change.put(await alteredSequence(ddl, sequence, others));
  if (kind === undefined) return table;
  checkDistinctOptions(options);
  // 'a' or 'd', as a number
  const identity = as(kind.arg, "Integer")?.ival === "a".charCodeAt(0) ? "always" : "by-default";
  return withColumn(table, { ...column, identity });
}
