/**
 * Column definitions and their constraints in CREATE TABLE and ALTER TABLE ADD COLUMN.
 * Source  PostgreSQL 15, transformColumnDefinition() in src/backend/parser/parse_utilcmd.c.
 */

import type { ColumnDef, Constraint as ConstraintNode, Node, TypeName } from "@pgsql/types";
import { literalKey } from "../catalog/bindings.ts";
import type { Column, Sequence, StoredExpression, Table } from "../catalog/relation.ts";
import { relationText } from "../functions/quote.ts";
import { planStoredExpression, planTableExpression } from "../query/table-expressions.ts";
import { hasState, notSupported, type SqlError } from "../sql-error.ts";
import { as, namesOf, nodesOf } from "../syntax/node-tag.ts";
import { intervalType } from "../values/date-types.ts";
import { encodeConstant } from "../values/row-codec.ts";
import { requireType, type SqlType } from "../values/sql-type.ts";
import { builtinTypes } from "../values/type-registry.ts";
import type { DdlContext } from "./ddl-context.ts";
import { uniqueName } from "./object-names.ts";
import { columnSequence } from "./sequences.ts";
import { collationOf } from "./storage-options.ts";
import { withoutBindings, withOwnNames } from "./stored-bindings.ts";
import { columnExpression, valueUse } from "./stored-expression.ts";
import { integers } from "./wider-types.ts";

export interface ColumnResult {
  readonly column: Column;
  /** The table-level constraints (keys, checks, foreign keys), with their columns filled in. */
  readonly constraints: readonly ConstraintNode[];
  readonly sequence: Sequence | undefined;
}

const serials: ReadonlyMap<string, string> = new Map(
  Object.entries({
    smallserial: "int2",
    serial2: "int2",
    serial: "int4",
    serial4: "int4",
    bigserial: "int8",
    serial8: "int8",
  }),
);

interface Draft {
  isNotNull: boolean;
  hasNull: boolean;
  default?: Node;
  generated?: Node;
  identity?: "always" | "by-default";
  identityOptions: readonly Node[];
  readonly forTable: ConstraintNode[];
}

export async function defineColumn(
  ddl: DdlContext,
  table: Table,
  number: number,
  definition: ColumnDef,
  isTaken: (name: string) => boolean,
): Promise<ColumnResult> {
  const { colname: name = "", typeName, collClause, location } = definition;
  if (isSystemColumn(name)) {
    throw ddl.error("42701", `column name "${name}" conflicts with a system column name`, location);
  }
  const names = namesOf(typeName?.names);
  const serial = names.length === 1 && typeName?.arrayBounds === undefined ? serials.get(names[0] ?? "") : undefined;
  const { type, typmod } = serial === undefined ? ddl.type(typeName) : { type: ddl.binding().type(serial), typmod: -1 };
  checkStorableType(ddl, name, type, location);
  const collation = collationOf(ddl, collClause?.collname, type, collClause?.location);
  if (definition.compression !== undefined && definition.compression !== "default") throw notSupported("COMPRESSION");
  if (definition.storage_name !== undefined) throw notSupported("STORAGE in the definition of a column");
  if (definition.fdwoptions !== undefined) throw ddl.error("42809", `"${table.name}" is not a foreign table`);
  const draft = readConstraints(ddl, table.name, name, definition.constraints ?? []);
  if (serial !== undefined && draft.default !== undefined)
    throw conflict(ddl, "multiple default values specified", table.name, name, location);
  if (serial !== undefined && draft.identity !== undefined)
    throw conflict(ddl, "both default and identity specified", table.name, name);
  if (serial !== undefined && draft.generated !== undefined)
    throw conflict(ddl, "both default and generation expression specified", table.name, name);
  if (draft.hasNull && (serial !== undefined || draft.identity !== undefined))
    throw conflict(ddl, "conflicting NULL/NOT NULL declarations", table.name, name);
  if (draft.identity !== undefined && !integers.includes(type.oid)) {
    throw ddl.error("22023", "identity column type must be smallint, integer, or bigint", location);
  }
  const base = {
    number,
    name,
    type: type.oid,
    typmod,
    isNotNull: draft.isNotNull,
    ...(collation === undefined ? {} : { collation }),
    ...withDimensions<Pick<Column, "dimensions">>({}, typeName),
  };
  if (serial === undefined && draft.identity === undefined) {
    const defaultValue = draft.default && storedDefault(ddl, draft.default, base);
    const generated = draft.generated && storedValue(ddl, draft.generated, base);
    if (draft.default !== undefined) checkDefault(ddl, table, draft.default, base);
    const column: Column = {
      ...base,
      ...(defaultValue === undefined ? {} : { default: defaultValue }),
      ...(generated === undefined ? {} : { generated }),
    };
    return { column, constraints: draft.forTable, sequence: undefined };
  }
  const sequenceName = uniqueName(table.name, name, "seq", isTaken);
  const sequence = await columnSequence(ddl, table, base, draft.identityOptions, sequenceName);
  const column: Column = {
    ...base,
    isNotNull: true,
    sequence: sequence.oid,
    ...(draft.identity === undefined ? { default: nextValueOf(ddl, sequence) } : { identity: draft.identity }),
  };
  return { column, constraints: draft.forTable, sequence };
}

/** A conflict among the clauses of a column definition. */
const conflict = (ddl: DdlContext, what: string, table: string, column: string, location?: number): SqlError =>
  ddl.error("42601", `${what} for column "${column}" of table "${table}"`, location);

const REGCLASS = 2205;

/** It has its bindings already, so that CREATE TABLE need not store the table a second time. */
function nextValueOf(ddl: DdlContext, sequence: Sequence): StoredExpression {
  const text = relationText(ddl.schemaName(sequence.schema), sequence.name);
  const stored = { sql: `nextval('${text.replaceAll("'", "''")}'::regclass)`, searchPath: [] };
  if (!ddl.change.store.isUpgraded) return stored; // bindings/not-for-older-nodes
  const value = encodeConstant(sequence.oid, requireType(builtinTypes, REGCLASS), builtinTypes);
  const literals = { [literalKey(REGCLASS, text)]: value };
  return { ...stored, bindings: { path: [], literals, uses: [[sequence.oid]] } };
}

export function readConstraints(ddl: DdlContext, table: string, name: string, nodes: readonly Node[]): Draft {
  const draft: Draft = { isNotNull: false, hasNull: false, identityOptions: [], forTable: [] };
  for (const constraint of withAttributes(ddl, nodes)) {
    const { contype, location, raw_expr: expression } = constraint;
    switch (contype) {
      case "CONSTR_NULL":
      case "CONSTR_NOTNULL": {
        const isNotNull = contype === "CONSTR_NOTNULL";
        if (constraint.is_no_inherit === true) throw notSupported("NO INHERIT");
        if (isNotNull ? draft.hasNull : draft.isNotNull)
          throw conflict(ddl, "conflicting NULL/NOT NULL declarations", table, name, location);
        if (isNotNull) draft.isNotNull = true;
        else draft.hasNull = true;
        break;
      }
      case "CONSTR_DEFAULT":
        if (draft.default !== undefined)
          throw conflict(ddl, "multiple default values specified", table, name, location);
        if (expression !== undefined) draft.default = expression;
        break;
      case "CONSTR_GENERATED":
        if (constraint.generated_kind === "v") throw notSupported("a virtual generated column");
        if (draft.generated !== undefined)
          throw conflict(ddl, "multiple generation clauses specified", table, name, location);
        if (expression !== undefined) draft.generated = expression;
        break;
      case "CONSTR_IDENTITY":
        if (draft.identity !== undefined)
          throw conflict(ddl, "multiple identity specifications", table, name, location);
        draft.identity = constraint.generated_when === "a" ? "always" : "by-default";
        draft.identityOptions = constraint.options ?? [];
        draft.isNotNull = true;
        break;
      case "CONSTR_PRIMARY":
      case "CONSTR_UNIQUE":
        draft.forTable.push({ ...constraint, keys: [{ String: { sval: name } }] });
        break;
      case "CONSTR_FOREIGN":
        draft.forTable.push({ ...constraint, fk_attrs: [{ String: { sval: name } }] });
        break;
      case "CONSTR_CHECK":
        draft.forTable.push(constraint);
        break;
      default:
        throw notSupported(`the constraint ${contype ?? ""}`);
    }
  }
  if ([draft.default, draft.generated, draft.identity].filter((it) => it !== undefined).length > 1) {
    const kinds =
      draft.generated === undefined
        ? "default and identity"
        : draft.identity === undefined
          ? "default and generation expression"
          : "identity and generation expression";
    throw conflict(ddl, `both ${kinds} specified`, table, name);
  }
  return draft;
}

const attributes: Readonly<Record<string, readonly [clause: string, field: "deferrable" | "initdeferred", boolean]>> = {
  CONSTR_ATTR_DEFERRABLE: ["DEFERRABLE", "deferrable", true],
  CONSTR_ATTR_NOT_DEFERRABLE: ["NOT DEFERRABLE", "deferrable", false],
  CONSTR_ATTR_DEFERRED: ["INITIALLY DEFERRED", "initdeferred", true],
  CONSTR_ATTR_IMMEDIATE: ["INITIALLY IMMEDIATE", "initdeferred", false],
};

/** The parser lists DEFERRABLE and INITIALLY as constraints of their own. They belong to the preceding constraint. */
function withAttributes(ddl: DdlContext, nodes: readonly Node[]): readonly ConstraintNode[] {
  const constraints: ConstraintNode[] = [];
  let given: Pick<ConstraintNode, "deferrable" | "initdeferred"> = {};
  for (const constraint of nodesOf(nodes, "Constraint")) {
    const attribute = attributes[constraint.contype ?? ""];
    if (attribute === undefined) {
      constraints.push(constraint);
      given = {};
      continue;
    }
    const [clause, field, value] = attribute;
    const invalid = (message: string): SqlError => ddl.error("42601", message, constraint.location);
    const last = constraints.pop();
    if (last === undefined || !["CONSTR_PRIMARY", "CONSTR_UNIQUE", "CONSTR_FOREIGN"].includes(last.contype ?? ""))
      throw invalid(`misplaced ${clause} clause`);
    if (field in given) {
      const clauses = field === "deferrable" ? "DEFERRABLE/NOT DEFERRABLE" : "INITIALLY IMMEDIATE/DEFERRED";
      throw invalid(`multiple ${clauses} clauses not allowed`);
    }
    given = { ...given, [field]: value };
    if (given.initdeferred === true && given.deferrable === false)
      throw invalid("constraint declared INITIALLY DEFERRED must be DEFERRABLE");
    constraints.push(value ? { ...last, deferrable: true, [field]: true } : last);
  }
  return constraints;
}

/** DEFAULT NULL is no default, except that it overrides that of a domain, and keeps the coercion to a type modifier. */
export function storedDefault(
  ddl: DdlContext,
  node: Node,
  { type, typmod }: Pick<Column, "type" | "typmod">,
): StoredExpression | undefined {
  const cast = as(node, "TypeCast");
  const isNull = as(cast?.arg ?? node, "A_Const")?.isnull === true;
  if (!isNull || typmod >= 0 || ddl.change.catalog.objectOf(type)?.kind === "domain")
    return storedValue(ddl, node, { type, typmod });
  const written = cast && ddl.type(cast.typeName);
  return written === undefined || (written.type.oid === type && written.typmod < 0) ? undefined : ddl.stored(node);
}

/** The fields of an interval type decide what a literal means, so they are stored with it: `'5'::interval day`. */
export function storedValue(ddl: DdlContext, node: Node, column: Pick<Column, "type" | "typmod">): StoredExpression {
  const stored = ddl.stored(node);
  if (column.type !== intervalType.oid || column.typmod < 0 || as(node, "A_Const")?.sval === undefined) return stored;
  return { ...stored, sql: `${stored.sql}::${intervalType.nameWith(column.typmod)}` };
}

/** Checks now, not at the first insert, that the expression fits the column's type and references no column. */
export function checkDefault(
  ddl: DdlContext,
  table: Table,
  node: Node,
  column: Pick<Column, "name" | "type" | "typmod">,
): void {
  const plan = withOwnNames(ddl.plan); // it may name the sequence of an earlier column
  planTableExpression(plan, table, { node, text: ddl.text }, valueUse(plan, column, "DEFAULT expressions"));
}

/** Adapts a default to a new type. A literal keeps its `old` type: `numeric DEFAULT '1.5'` gives the integer 2. */
export function withOldDefault(ddl: DdlContext, table: Table, old: number, column: Column): Column {
  const { plan } = ddl;
  const [from, to] = [old, column.type].map((oid) => plan.catalog.types.byOid(oid));
  if (column.default === undefined || from === undefined || to === undefined) return column;
  if (from === to && from.oid !== intervalType.oid) return column; // other modifiers do not affect a literal
  const { sql, searchPath } = withoutBindings(plan, column.default, { table, column: { ...column, type: old } });
  const isLiteral = /^[eE]?'[^']*(?:''[^']*)*'$/.test(sql);
  const own = from.base === undefined || from.base.oid === intervalType.oid ? from : from.base;
  const adapted = { sql: isLiteral ? `${sql}::${relationText(own.schema, own.name)}` : sql, searchPath };
  try {
    columnExpression(plan, table, adapted, column, "DEFAULT expressions");
  } catch (error) {
    if (!hasState(error, "42804")) throw error;
    throw ddl.error("42804", `default for column "${column.name}" cannot be cast automatically to type ${to.sqlName}`);
  }
  return { ...column, default: adapted };
}

/** Checks the expression of a generated column, once all columns of the table are known. */
export function checkGenerated(ddl: DdlContext, table: Table, column: Column): void {
  if (column.generated === undefined) return;
  const { plan } = ddl;
  const bound = columnExpression(plan, table, column.generated, column, "column generation expressions");
  const other = table.columns.find(
    ({ number, generated }) => generated !== undefined && bound.columns.includes(number),
  );
  if (other !== undefined) {
    throw ddl.error("42P17", `cannot use generated column "${other.name}" in column generation expression`).with({
      detail: "A generated column cannot reference another generated column.",
    });
  }
  // The conversion to the column's type does not count.
  if (!planStoredExpression(plan, table, column.generated, { clause: "column generation expressions" }).isImmutable)
    throw ddl.error("42P17", "generation expression is not immutable");
}

export const isSystemColumn = (name: string): boolean =>
  ["tableoid", "xmin", "cmin", "xmax", "cmax", "ctid"].includes(name);

/** As in PostgreSQL, dropped columns count. Stored rows have 16 bits for a column's number. */
const COLUMNS_MAX = 1_600;

export function checkColumnNumber(ddl: DdlContext, number: number): void {
  if (number > COLUMNS_MAX) throw ddl.error("54011", `tables can have at most ${COLUMNS_MAX} columns`);
}

/** A value of a pseudo-type may contain types that nothing keeps from being dropped. */
export function checkStorableType(ddl: DdlContext, column: string, type: SqlType, location?: number): void {
  if ((type.element ?? type).kind === "pseudo")
    throw ddl.error("42P16", `column "${column}" has pseudo-type ${type.sqlName}`, location);
}

/** Records the dimensions of a type such as `int[][]`, which schema tools compare with their model. */
export function withDimensions<T extends Pick<Column, "dimensions">>(column: T, typeName: TypeName | undefined): T {
  const count = typeName?.arrayBounds?.length ?? 0;
  return count > 1 || column.dimensions !== undefined
    ? { ...column, dimensions: count > 1 ? count : undefined }
    : column;
}
