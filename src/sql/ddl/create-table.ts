/** CREATE TABLE. A table's rows are the entries of its primary key, or else are keyed by a hidden row number. */
import type { Constraint as ConstraintNode, CreateStmt, Node } from "@pgsql/types";
import { type Index, isTemporary, type Sequence, type Table } from "../catalog/relation.ts";
import { notSupported } from "../sql-error.ts";
import { tagOf } from "../syntax/node-tag.ts";
import { type ColumnResult, checkGenerated, defineColumn } from "./column-definitions.ts";
import { addConstraint, isNameTaken } from "./constraints.ts";
import type { DdlContext } from "./ddl-context.ts";
import { LikeTable } from "./like-table.ts";
import { checkAccessMethod, checkTablespace, withParameters } from "./storage-options.ts";

/** As in PostgreSQL. */
const COLUMNS_MAX = 1_600;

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
  if (statement.inhRelations !== undefined && statement.inhRelations.length > 0) throw notSupported("INHERITS");
  if (statement.partspec !== undefined || statement.partbound !== undefined) throw notSupported("PARTITION");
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
  const empty: Table = {
    ...(await emptyTable(ddl, schema.oid, plain)),
    ...withParameters("table", statement.options),
    ...commitActions[statement.oncommit ?? ""],
    ...(name?.relpersistence === "u" ? { isUnlogged: true } : {}),
  };
  const { constraints, sequences, models, ...created } = await readElements(ddl, empty, elements);
  let { table } = created;
  for (const column of table.columns) checkGenerated(ddl, table, column);
  // Keys first: a self-referencing foreign key needs them. An empty table satisfies even a NOT VALID constraint.
  for (const node of distinctKeys(constraints)) ({ table } = await addConstraint(ddl, table, node));
  for (const model of models) table = await model.withRules(table);
  for (const node of constraints.filter((constraint) => !isKey(constraint))) {
    ({ table } = await addConstraint(ddl, table, { ...node, skip_validation: false }));
  }
  table = withRows(table);
  ddl.change.put(...sequences, table);
  return table;
}

interface Elements {
  /** The table with its columns. */
  readonly table: Table;
  readonly constraints: readonly ConstraintNode[];
  readonly sequences: readonly Sequence[];
  readonly models: readonly LikeTable[];
}

async function readElements(ddl: DdlContext, empty: Table, elements: readonly Node[]): Promise<Elements> {
  let table = empty;
  const constraints: ConstraintNode[] = [];
  const sequences: Sequence[] = [];
  const models: LikeTable[] = [];
  const isTaken = (candidate: string): boolean =>
    isNameTaken(ddl, table, candidate) || sequences.some((sequence) => sequence.name === candidate);
  const add = ({ column, sequence }: Pick<ColumnResult, "column" | "sequence">): void => {
    if (column.number > COLUMNS_MAX) throw ddl.error("54011", `tables can have at most ${COLUMNS_MAX} columns`);
    if (table.columns.some((other) => other.name === column.name))
      throw ddl.error("42701", `column "${column.name}" specified more than once`);
    if (sequence !== undefined && isTaken(sequence.name))
      throw ddl.error("42P07", `relation "${sequence.name}" already exists`);
    table = { ...table, columns: [...table.columns, column], columnNumberNext: column.number + 1 };
    if (sequence !== undefined) sequences.push(sequence);
  };
  for (const element of elements) {
    if ("Constraint" in element) constraints.push(element.Constraint);
    else if ("ColumnDef" in element) {
      const defined = await defineColumn(ddl, table, table.columnNumberNext, element.ColumnDef, isTaken);
      add(defined);
      constraints.push(...defined.constraints);
    } else if ("TableLikeClause" in element) {
      const model = new LikeTable(ddl, element.TableLikeClause);
      for (const column of model.columns) add(await model.column(table, column, isTaken));
      models.push(model);
    } else throw notSupported(`${tagOf(element)} in CREATE TABLE`);
  }
  return { table, constraints, sequences, models };
}

const isKey = ({ contype }: ConstraintNode): boolean => contype === "CONSTR_PRIMARY" || contype === "CONSTR_UNIQUE";

/** `id int PRIMARY KEY UNIQUE` creates one key. An unnamed key takes the name of its duplicate. */
function distinctKeys(constraints: readonly ConstraintNode[]): readonly ConstraintNode[] {
  const isPrimary = ({ contype }: ConstraintNode): boolean => contype === "CONSTR_PRIMARY";
  const shapeOf = (key: ConstraintNode): string =>
    JSON.stringify([key.keys, key.including, key.nulls_not_distinct, key.deferrable, key.initdeferred]);
  const keys = constraints.filter(isPrimary);
  for (const key of constraints.filter(({ contype }) => contype === "CONSTR_UNIQUE")) {
    const at = keys.findIndex((other) => shapeOf(other) === shapeOf(key));
    if (at < 0) keys.push(key);
    else if (key.conname !== undefined) keys[at] = { conname: key.conname, ...keys[at] };
  }
  return keys;
}

export async function emptyTable(ddl: DdlContext, schema: number, name: string): Promise<Table> {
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
