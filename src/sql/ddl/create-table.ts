/** CREATE TABLE. A table's rows are the entries of its primary key, or else are keyed by a hidden row number. */

import type { Constraint as ConstraintNode, CreateStmt, Node } from "@pgsql/types";
import { parentsWith } from "../catalog/inheritance.ts";
import { type Index, isTemporary, type Sequence, type Table } from "../catalog/relation.ts";
import { notSupported } from "../sql-error.ts";
import { as, nodesOf, tagOf } from "../syntax/node-tag.ts";
import {
  type ColumnResult,
  checkColumnNumber,
  checkDefault,
  checkGenerated,
  defineColumn,
  readConstraints,
} from "./column-definitions.ts";
import { addConstraint, isNameTaken } from "./constraints.ts";
import type { DdlContext } from "./ddl-context.ts";
import { addExclusion } from "./exclusion-constraints.ts";
import { inheritedColumns, mergedColumn, withInheritedChecks, withParent } from "./inheritance/parents.ts";
import { LikeTable } from "./like-table.ts";
import { namingWork } from "./object-names.ts";
import { inheritedColumn, inheritParts } from "./partitions/inherited-parts.ts";
import { asPartition, checkDefaultPartition } from "./partitions/partition-bound.ts";
import { checkPartitioned, partitioningOf } from "./partitions/partition-key.ts";
import { checkAccessMethod, checkTablespace, withParameters } from "./storage-options.ts";

export async function createTable(ddl: DdlContext, statement: CreateStmt): Promise<string> {
  await defineTable(ddl, statement);
  return "CREATE TABLE";
}

const commitActions: Readonly<Record<string, Pick<Table, "onCommit">>> = {
  ONCOMMIT_DELETE_ROWS: { onCommit: "delete-rows" },
  ONCOMMIT_DROP: { onCommit: "drop" },
};

/** Returns undefined if IF NOT EXISTS finds the name in use. */
export async function defineTable(ddl: DdlContext, statement: CreateStmt): Promise<Table | undefined> {
  const { relation: name, tableElts: elements = [] } = statement;
  const { inhRelations, partspec, partbound: spec } = statement;
  const [parentName, inherited] =
    spec === undefined ? [undefined, nodesOf(inhRelations, "RangeVar")] : [inhRelations?.[0], []];
  if (inherited.length > 0 && partspec !== undefined)
    throw ddl.error("42P17", "cannot create partitioned table as inheritance child");
  if (statement.ofTypename !== undefined) throw notSupported("CREATE TABLE … OF");
  const schema = ddl.schemaOfRelation(name);
  if ((statement.oncommit ?? "ONCOMMIT_NOOP") !== "ONCOMMIT_NOOP" && !isTemporary(schema))
    throw ddl.error("42P16", "ON COMMIT can only be used on temporary tables");
  const plain = name?.relname ?? "";
  if (ddl.isTaken(schema, plain)) {
    ddl.skip(statement.if_not_exists, ddl.error("42P07", `relation "${plain}" already exists`));
    return undefined;
  }
  ddl.checkNoType(schema, plain);
  checkTablespace(statement.tablespacename);
  checkAccessMethod(statement.accessMethod);
  let empty: Table = {
    ...(await emptyTable(ddl, schema.oid, plain)),
    ...withParameters("table", statement.options),
    ...commitActions[statement.oncommit ?? ""],
    ...(name?.relpersistence === "u" ? { isUnlogged: true } : {}),
  };
  for (const range of inherited) empty = await withParent(ddl, empty, range);
  const parent = parentName && ddl.table({ ...as(parentName, "RangeVar"), location: -1 });
  const { constraints, models, ...created } =
    parent === undefined ? await readElements(ddl, empty, elements) : inheritElements(ddl, empty, elements, parent);
  let { table } = created;
  if (partspec !== undefined) table = { ...table, partitioning: partitioningOf(ddl, table, partspec) };
  if (parent !== undefined && spec !== undefined)
    table = await asPartition(ddl, parent, table, { spec, verb: "create" });
  for (const column of table.columns) checkGenerated(ddl, table, column);
  table = await (parent === undefined
    ? withConstraints(ddl, table, constraints, models)
    : withPartitionConstraints(ddl, table, constraints, parent));
  checkPartitioned(table);
  table = withRows(table);
  ddl.change.put(table);
  await checkDefaultPartition(ddl, table);
  return table;
}

/**
 * Adds the kinds of constraints in PostgreSQL's order, because a default name avoids only the names that exist already.
 * Foreign keys are last: one that references its own table needs the keys.
 */
async function withConstraints(
  ddl: DdlContext,
  created: Table,
  constraints: readonly ConstraintNode[],
  models: readonly LikeTable[],
): Promise<Table> {
  let table = created;
  // An empty table satisfies even a NOT VALID constraint.
  const nodes = constraints.map((node) => ({ ...node, skip_validation: false }));
  const ofType = (type: ConstraintNode["contype"]): ConstraintNode[] => nodes.filter((it) => it.contype === type);
  for (const model of models) table = model.withChecks(table);
  table = { ...table, constraints: table.constraints.map(asOwn) };
  const { merged = [], own = [] } = Object.groupBy(ofType("CONSTR_CHECK"), ({ conname = "" }) =>
    parentsWith(ddl.change.catalog, created, "check", conname).length > 0 ? "merged" : "own",
  );
  for (const node of merged) ({ table } = await addConstraint(ddl, table, node));
  table = withInheritedChecks(ddl, table, true);
  for (const node of [...own, ...distinctKeys(nodes)]) ({ table } = await addConstraint(ddl, table, node));
  for (const node of ofType("CONSTR_EXCLUSION")) ({ table } = await addExclusion(ddl, table, node));
  for (const model of models) table = await model.withIndexesAndStatistics(table);
  for (const node of nodes.filter(({ contype }) => !BEFORE_FOREIGN_KEYS.has(contype)))
    ({ table } = await addConstraint(ddl, table, node));
  return table;
}

/**
 * As in PostgreSQL, a new partition gets the parts of its parent first, and its own constraints in addition. Only a
 * check with the name of an inherited one is merged with it.
 */
async function withPartitionConstraints(
  ddl: DdlContext,
  created: Table,
  constraints: readonly ConstraintNode[],
  parent: Table,
): Promise<Table> {
  const isMerged = ({ contype, conname }: ConstraintNode): boolean =>
    contype === "CONSTR_CHECK" && parent.constraints.some(({ type, name }) => type === "check" && name === conname);
  const merged = await withConstraints(ddl, created, constraints.filter(isMerged), []);
  const { table } = await inheritParts(ddl, parent, merged);
  const own = constraints.filter((node) => !isMerged(node));
  return await withConstraints(ddl, table, own, []);
}

/** LIKE may copy a column or check that its source has inherited. */
const asOwn = <T extends object>(part: T): T => ("isInherited" in part ? { ...part, isInherited: undefined } : part);

const BEFORE_FOREIGN_KEYS: ReadonlySet<ConstraintNode["contype"]> = new Set([
  "CONSTR_CHECK",
  "CONSTR_PRIMARY",
  "CONSTR_UNIQUE",
  "CONSTR_EXCLUSION",
]);

interface Elements {
  /** The table with its columns. */
  readonly table: Table;
  readonly constraints: readonly ConstraintNode[];
  readonly models: readonly LikeTable[];
}

async function readElements(ddl: DdlContext, empty: Table, elements: readonly Node[]): Promise<Elements> {
  const { columns, conflicts } = inheritedColumns(ddl, empty);
  let table: Table = { ...empty, columns, columnNumberNext: columns.length + 1 };
  const constraints: ConstraintNode[] = [];
  const sequences: Sequence[] = [];
  const models: LikeTable[] = [];
  const isTaken = (candidate: string): boolean =>
    isNameTaken(ddl, table, candidate) || sequences.some((sequence) => sequence.name === candidate);
  const unresolved = new Set(conflicts);
  const add = ({ column, sequence }: Pick<ColumnResult, "column" | "sequence">): void => {
    checkColumnNumber(ddl, column.number);
    const known = table.columns.find((other) => other.name === column.name);
    if (known !== undefined && known.isInherited !== true)
      throw ddl.error("42701", `column "${column.name}" specified more than once`);
    if (sequence !== undefined && isTaken(sequence.name))
      throw ddl.error("42P07", `relation "${sequence.name}" already exists`);
    const own = asOwn(column);
    if ((own.default ?? own.generated) !== undefined) unresolved.delete(own.name);
    table =
      known === undefined
        ? { ...table, columns: [...table.columns, own], columnNumberNext: own.number + 1 }
        : { ...table, columns: table.columns.with(known.number - 1, mergedColumn(ddl, known, own)) };
    if (sequence === undefined) return;
    sequences.push(sequence);
    // The default of a later column may name it.
    ddl.change.put(
      known === undefined ? sequence : { ...sequence, ownedBy: { table: table.oid, column: known.number } },
    );
  };
  for (const element of elements) {
    if ("Constraint" in element) constraints.push(element.Constraint);
    else if ("ColumnDef" in element) {
      const defined = await defineColumn(ddl, table, table.columnNumberNext, element.ColumnDef, isTaken);
      add(defined);
      await ddl.pace(namingWork(sequences));
      constraints.push(...defined.constraints);
    } else if ("TableLikeClause" in element) {
      const model = new LikeTable(ddl, element.TableLikeClause);
      for (const column of model.columns) add(await model.column(table, column, isTaken));
      models.push(model);
    } else throw notSupported(`${tagOf(element)} in CREATE TABLE`);
  }
  const [conflict] = unresolved;
  if (conflict !== undefined) {
    throw ddl.error("42611", `column "${conflict}" inherits conflicting default values`).with({
      hint: "To resolve the conflict, specify a default explicitly.",
    });
  }
  return { table, constraints, models };
}

/** A partition has the columns of its parent. Its own list only adds constraints and replaces defaults. */
function inheritElements(ddl: DdlContext, empty: Table, elements: readonly Node[], parent: Table): Elements {
  ddl.authority.requireOwner(parent);
  const columns = parent.columns.map((column, i) => inheritedColumn(parent, column, i + 1));
  const constraints = [...nodesOf(elements, "Constraint")];
  const seen = new Set<string>();
  for (const { colname = "", constraints: options = [] } of nodesOf(elements, "ColumnDef")) {
    const column = columns.find(({ name }) => name === colname);
    if (seen.has(colname)) throw ddl.error("42701", `column "${colname}" specified more than once`);
    if (column === undefined) throw ddl.error("42703", `column "${colname}" does not exist`);
    seen.add(colname);
    const own = readConstraints(ddl, empty.name, colname, options);
    if ((own.identity ?? own.generated) !== undefined)
      throw ddl.error(
        "0A000",
        `${own.identity === undefined ? "generated" : "identity"} columns are not supported on partitions`,
      );
    if (own.default !== undefined) checkDefault(ddl, empty, own.default, column);
    const value = own.default === undefined ? {} : { default: ddl.stored(own.default) };
    columns[column.number - 1] = { ...column, ...value, isNotNull: column.isNotNull || own.isNotNull };
    constraints.push(...own.forTable);
  }
  return { table: { ...empty, columns, columnNumberNext: columns.length + 1 }, constraints, models: [] };
}

/** `id int PRIMARY KEY UNIQUE` creates one key. An unnamed key takes the name of its duplicate. */
function distinctKeys(constraints: readonly ConstraintNode[]): readonly ConstraintNode[] {
  const isPrimary = ({ contype }: ConstraintNode): boolean => contype === "CONSTR_PRIMARY";
  const shapeOf = (key: ConstraintNode): string =>
    JSON.stringify([key.keys, key.including, key.nulls_not_distinct, key.deferrable, key.initdeferred]);
  const keys = constraints.filter(isPrimary);
  const positions = new Map(keys.map((key, at) => [shapeOf(key), at]));
  for (const key of constraints.filter(({ contype }) => contype === "CONSTR_UNIQUE")) {
    const at = positions.get(shapeOf(key));
    if (at === undefined) positions.set(shapeOf(key), keys.push(key) - 1);
    else if (key.conname !== undefined) keys[at] = { conname: key.conname, ...keys[at] };
  }
  return keys;
}

async function emptyTable(ddl: DdlContext, schema: number, name: string): Promise<Table> {
  return {
    oid: ddl.change.newOid(),
    kind: "table",
    schema,
    name,
    owner: ddl.user,
    rowType: ddl.change.newOid(),
    rowArrayType: ddl.change.newOid(),
    columns: [],
    columnNumberNext: 1,
    rows: { storage: await ddl.change.newStorage(), key: [] },
    indexes: [],
    constraints: [],
  };
}

/** The primary key, unless it is deferrable: its values may repeat temporarily, so rows get hidden numbers. */
export const keyOfRows = ({ indexes }: Table): Index | undefined =>
  indexes.find(({ isPrimary, isUnique }) => isPrimary && isUnique);

/** Returns the table with its rows stored in its primary key, if it has one. */
export function withRows(table: Table): Table {
  const primary = keyOfRows(table);
  return primary === undefined ? table : { ...table, rows: { storage: primary.storage, key: primary.key } };
}
