/**
 * DROP, including dependent objects.
 * Source  PostgreSQL 15, reportDependentObjects() in src/backend/catalog/dependency.c, for the messages.
 */
import type { DropStmt, Node, RangeVar } from "@pgsql/types";
import { storageIdsOf } from "../catalog/catalog-store.ts";
import type { CatalogObject, Column, Oid, Table } from "../catalog/relation.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { as, namesOf } from "../syntax/node-tag.ts";
import { type DdlContext, nameOfRange } from "./ddl-context.ts";
import {
  dropDependents,
  isOfType,
  MULTIPLE_OBJECTS,
  reportDependents,
  usesSequence,
  withoutDefault,
  withoutReferences,
} from "./dependents.ts";
import { findNamed, isRegistered } from "./named-objects.ts";
import { keywordsOf } from "./object-kind.ts";
import { objectKinds } from "./object-kinds.ts";
import { expressionsOf, objectsIn } from "./stored-names.ts";
import { changeRows, dropColumn, noWork } from "./table-changes.ts";

export async function drop(ddl: DdlContext, statement: DropStmt): Promise<string> {
  if (isRegistered(statement.removeType)) return await dropRegistered(ddl, statement);
  const kind = (statement.removeType ?? "").replace("OBJECT_", "");
  if (!["TABLE", "VIEW", "SEQUENCE", "INDEX", "SCHEMA", "TYPE"].includes(kind)) throw notSupported(`DROP ${kind}`);
  const isCascade = statement.behavior === "DROP_CASCADE";
  const isOptional = statement.missing_ok === true;
  const found: CatalogObject[] = [];
  for (const node of statement.objects ?? []) {
    if (kind === "INDEX") await dropIndex(ddl, rangeOf(node), { isCascade, isOptional });
    else {
      const object = findObject(ddl, kind.toLowerCase(), node, isOptional);
      if (object !== undefined) found.push(object);
    }
  }
  if (found.length > 0) await dropObjects(ddl, found, isCascade);
  return `DROP ${kind}`;
}

async function dropRegistered(ddl: DdlContext, statement: DropStmt): Promise<string> {
  for (const object of statement.objects ?? []) {
    const oid = findNamed(ddl, statement.removeType, { ...statement, object }, "drop")?.object.oid;
    for (const kind of objectKinds) {
      const found = [...ddl.change.catalog.objects()].flatMap((it) => kind.within(it)).find((it) => it.oid === oid);
      if (found !== undefined) await (kind.remove === undefined ? ddl.change.drop(found.oid) : kind.remove(ddl, found));
    }
  }
  return `DROP ${keywordsOf(statement.removeType)}`;
}

/** A list of names: `schema.table`. */
export function rangeOf(node: Node | undefined): RangeVar {
  const names = namesOf(as(node, "List")?.items ?? as(node, "TypeName")?.names);
  const [relname = "", schemaname] = names.toReversed();
  return schemaname === undefined ? { relname } : { relname, schemaname };
}

function findObject(ddl: DdlContext, noun: string, node: Node, isOptional: boolean): CatalogObject | undefined {
  const { catalog } = ddl.change;
  const missing = (sqlState: string, what: string): undefined =>
    ddl.skip(isOptional, new SqlError(sqlState, `${what} does not exist`), "00000");
  if (noun === "schema") {
    const name = as(node, "String")?.sval ?? "";
    return catalog.schema(name) ?? missing("3F000", `schema "${name}"`);
  }
  const range = rangeOf(node);
  if (noun === "type") return ddl.findType(range) ?? missing("42704", `type "${nameOfRange(range)}"`);
  const relation = ddl.find(range);
  if (relation === undefined) return missing("42P01", `${noun} "${nameOfRange(range)}"`);
  if (relation.kind === noun) return relation;
  throw new SqlError("42809", `"${relation.name}" is not a ${noun}`, {
    hint: `Use DROP ${relation.kind.toUpperCase()} to remove a ${relation.kind}.`,
  });
}

async function dropIndex(
  ddl: DdlContext,
  range: RangeVar,
  { isCascade, isOptional }: { readonly isCascade: boolean; readonly isOptional: boolean },
): Promise<void> {
  const found = ddl.findIndex(range);
  if (found === undefined)
    return ddl.skip(isOptional, new SqlError("42704", `index "${nameOfRange(range)}" does not exist`), "00000");
  const { table, index } = found;
  const owner = table.constraints.find((constraint) => "index" in constraint && constraint.index === index.oid);
  if (owner !== undefined) {
    const what = `constraint ${owner.name} on table ${table.name}`;
    throw new SqlError("2BP01", `cannot drop index ${index.name} because ${what} requires it`, {
      hint: `You can drop ${what} instead.`,
    });
  }
  await ddl.change.lockTable(table.rows);
  const indexes = new Set([index.oid]);
  dropDependents(ddl, { table, indexes, isCascade, what: `index ${index.name}` });
  const current = ddl.change.catalog.tableOf(table.oid);
  if (current === undefined) return;
  ddl.change.discardStorage(index.storage);
  const rest = { ...current, indexes: current.indexes.filter(({ oid }) => oid !== index.oid) };
  ddl.change.put(withoutReferences(rest, indexes));
}

/** Drops the objects with their dependents: views on tables, sequences of columns, tables of a schema. */
async function dropObjects(ddl: DdlContext, objects: readonly CatalogObject[], isCascade: boolean): Promise<void> {
  const dropped = new Map<Oid, CatalogObject>();
  const named = new Set(objects.map(({ oid }) => oid));
  const dependents: string[] = [];
  const parts: TablePart[] = [];
  const queue: { object: CatalogObject; cause?: CatalogObject }[] = objects.map((object) => ({ object }));
  for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
    const { object, cause } = next;
    if (dropped.has(object.oid)) continue;
    dropped.set(object.oid, object);
    if (cause !== undefined && !named.has(object.oid))
      dependents.push(`${titleOf(object)} depends on ${titleOf(cause)}`);
    for (const other of ddl.change.catalog.objects()) {
      if (dropped.has(other.oid)) continue;
      if (isOwnedBy(other, object)) queue.push({ object: other });
      else if (dependsOn(ddl, other, object)) queue.push({ object: other, cause: object });
      else if (other.kind === "table") parts.push(...partsThatNeed(ddl, other, object));
    }
  }
  // These tables lose a column or a default, but are not dropped.
  const lost = parts.filter(({ table }) => !dropped.has(table.oid));
  for (const { isIdentity, title, cause } of lost) {
    if (!isIdentity) continue;
    throw new SqlError("2BP01", `cannot drop ${titleOf(cause)} because ${title} requires it`, {
      hint: `You can drop ${title} instead.`,
    });
  }
  for (const { title, cause } of lost) dependents.push(`${title} depends on ${titleOf(cause)}`);
  const children: Table[] = [];
  for (const table of ddl.change.catalog.tables()) {
    if (dropped.has(table.oid)) continue;
    for (const constraint of table.constraints) {
      const parent = constraint.type === "foreign-key" ? dropped.get(constraint.parent) : undefined;
      if (parent === undefined) continue;
      children.push(table);
      dependents.push(`constraint ${constraint.name} on table ${table.name} depends on ${titleOf(parent)}`);
    }
  }
  const [first] = objects;
  reportDependents(
    ddl,
    objects.length === 1 && first !== undefined ? titleOf(first) : MULTIPLE_OBJECTS,
    dependents,
    isCascade,
  );
  for (const table of children) {
    const constraints = table.constraints.filter((it) => !(it.type === "foreign-key" && dropped.has(it.parent)));
    ddl.change.put({ ...table, constraints });
  }
  for (const [oid, its] of Map.groupBy(lost, ({ table }) => table.oid)) await dropParts(ddl, oid, its);
  checkNoTypeUses(ddl, dropped, isCascade);
  for (const object of dropped.values()) {
    if (object.kind === "table") {
      await ddl.change.lockTable(object.rows);
      ddl.change.discardStorage(...storageIdsOf(object));
    } else if (object.kind === "sequence") ddl.change.discardStorage(object.storage);
  }
  // Drop dependents first, so that every catalog version is consistent.
  const order: Readonly<Record<string, number>> = { view: 0, sequence: 1, table: 2, schema: 4 };
  const oids = [...dropped.values()].sort((a, b) => (order[a.kind] ?? 3) - (order[b.kind] ?? 3)).map(({ oid }) => oid);
  ddl.change.drop(...oids);
}

/** A column whose type is dropped, or a default that uses a dropped sequence. */
interface TablePart {
  readonly table: Table;
  readonly column: Column;
  readonly isDefault: boolean;
  /** An identity column cannot exist without its sequence. */
  readonly isIdentity: boolean;
  readonly title: string;
  readonly cause: CatalogObject;
}

function partsThatNeed(ddl: DdlContext, table: Table, object: CatalogObject): readonly TablePart[] {
  const title = (column: Column): string => `column ${column.name} of table ${table.name}`;
  if (object.kind === "sequence") {
    const sequences = new Set([object.oid]);
    return table.columns.flatMap((column): readonly TablePart[] => {
      const part = { table, column, isDefault: true, cause: object };
      if (column.identity !== undefined && column.sequence === object.oid) {
        return [{ ...part, isIdentity: true, title: title(column) }];
      }
      if (!usesSequence(ddl, column, sequences)) return [];
      return [{ ...part, isIdentity: false, title: `default value for ${title(column)}` }];
    });
  }
  return table.columns.flatMap((column) =>
    isOfType(object, column.type)
      ? { table, column, isDefault: false, isIdentity: false, title: title(column), cause: object }
      : [],
  );
}

async function dropParts(ddl: DdlContext, oid: Oid, parts: readonly TablePart[]): Promise<void> {
  const before = ddl.change.catalog.tableOf(oid);
  if (before === undefined) return;
  await ddl.change.lockTable(before.rows);
  let after = before;
  for (const { column, isDefault } of parts) {
    const current = after.columns.find(({ number }) => number === column.number);
    if (current === undefined) continue; // it was dropped with another column
    after = isDefault
      ? { ...after, columns: after.columns.map((it) => (it === current ? withoutDefault(it) : it)) }
      : dropColumn(ddl, after, current, true);
  }
  await changeRows(ddl, before, after, noWork());
}

/** The remaining objects must not use a dropped type: such a table could no longer be written. */
function checkNoTypeUses(ddl: DdlContext, dropped: ReadonlyMap<Oid, CatalogObject>, isCascade: boolean): void {
  const reject = (object: CatalogObject | undefined, user: string): never => {
    const what = object === undefined ? "it" : titleOf(object);
    if (isCascade) throw notSupported(`dropping ${what} with CASCADE while ${user} depends on it`);
    throw new SqlError("2BP01", `cannot drop ${what} because other objects depend on it`, {
      detail: `${user} depends on ${what}`,
    });
  };
  const isType = ({ kind }: CatalogObject): boolean => kind === "enum" || kind === "composite" || kind === "table";
  if (![...dropped.values()].some(isType)) return;
  for (const object of ddl.change.catalog.objects()) {
    if (dropped.has(object.oid)) continue;
    if (object.kind === "composite") {
      const part = [...dropped.values()].find((it) => (object.fields ?? []).some(({ type }) => isOfType(it, type)));
      if (part !== undefined) reject(part, titleOf(object));
    }
    if (object.kind !== "table") continue;
    for (const oid of expressionsOf(object).flatMap((it) => [...objectsIn(ddl.change.catalog, it)])) {
      if (dropped.has(oid)) reject(dropped.get(oid), `an expression of ${titleOf(object)}`);
    }
  }
}

function titleOf(object: CatalogObject): string {
  return `${object.kind === "enum" || object.kind === "composite" ? "type" : object.kind} ${object.name}`;
}

const isOwnedBy = (other: CatalogObject, object: CatalogObject): boolean =>
  other.kind === "sequence" && other.ownedBy?.table === object.oid;

function dependsOn(ddl: DdlContext, other: CatalogObject, object: CatalogObject): boolean {
  if (other.kind === "schema") return false;
  if (object.kind === "schema") return other.schema === object.oid;
  if (other.kind !== "view") return false;
  if (other.reads.includes(object.oid)) return true;
  // Types and sequences appear only in the view's text. A substring test avoids parsing most views.
  const mayNameIt = other.query.sql.includes(object.name) || !/^\w+$/.test(object.name);
  return mayNameIt && objectsIn(ddl.change.catalog, other.query, "query").has(object.oid);
}
