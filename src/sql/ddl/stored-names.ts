/** Names in the SQL text of stored expressions and views: a rename rewrites them, and a drop searches them. */

import type { CollateClause, ColumnRef, FuncCall, Node, RangeVar, ResTarget } from "@pgsql/types";
import type { Catalog, CatalogIndex } from "../catalog/catalog.ts";
import { changedSince } from "../catalog/catalog-indexes.ts";
import { findCollation } from "../catalog/collations.ts";
import { installedExtensions } from "../catalog/extensions.ts";
import { affectedSince, mentionedBy, mentionOf } from "../catalog/name-mentions.ts";
import type { CatalogObject, Oid, StoredExpression, Table } from "../catalog/relation.ts";
import { systemRelation, systemRelations, withSystemSchema } from "../catalog/system-relations.ts";
import { functionsNamed } from "../functions/function-catalog.ts";
import { quotedName } from "../functions/quote.ts";
import { columnName } from "../query/bind/column-names.ts";
import { partsOfName } from "../query/bind/qualified-names.ts";
import { planQuery } from "../query/plan-query.ts";
import type { PlanContext, VirtualTable } from "../query/query-plan.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { textOfNode } from "../syntax/deparse.ts";
import { as, firstTarget, nameOf, namesOf, replaceNode, visit } from "../syntax/node-tag.ts";
import { parseStatements } from "../syntax/parse-statement.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { RewriteContext } from "./ddl-context.ts";
import { extensionMoves, followMoves } from "./extension-moves.ts";
import { followingReferences } from "./stored-references.ts";
import { bindSql, putChanged, type SqlOwner, statementText, storedSqlOf } from "./stored-sql.ts";

/** Returns whether it changed the node. `ctes`: the names that WITH defines anywhere in the text. */
type ChangeNode = (node: Node, ctes: ReadonlySet<string>) => boolean;

/** Applies `change` to all nodes and returns the new text, or the same object if nothing changed. */
export function rewritten(
  stored: StoredExpression,
  kind: "expression" | "query",
  change: ChangeNode,
): StoredExpression {
  const [statement] = parseStatements(kind === "query" ? stored.sql : `select ${stored.sql}`);
  const node = kind === "query" ? statement?.node : firstTarget(statement?.node);
  if (node === undefined) return stored;
  const ctes = new Set<string>();
  const unnamed = new Map<ResTarget, string>();
  visit(node, (inner) => {
    const name = as(inner, "CommonTableExpr")?.ctename;
    if (name !== undefined) ctes.add(name);
    const target = as(inner, "ResTarget");
    if (target?.val !== undefined && target.name === undefined) unnamed.set(target, columnName(target.val));
  });
  let changes = 0;
  visit(node, (inner) => {
    if (change(inner, ctes)) changes++;
  });
  if (changes === 0) return stored;
  // An outer query may use the name that a column has from its function or type.
  for (const [target, name] of unnamed) {
    const { val = node } = target;
    if (!("ColumnRef" in val) && columnName(val) !== name) target.name ??= name;
  }
  return { ...stored, sql: textOfNode(node) };
}

export interface ViewText {
  /** Freshly parsed and not shared. */
  readonly node: Node;
  /** The references to relations, excluding those to WITH queries. */
  readonly ranges: readonly (readonly [RangeVar, Oid])[];
  /** The columns that the view uses, including through other views. */
  readonly columns: readonly { readonly tableOid: Oid; readonly columnNumber: number }[];
}

/** Resolves the names in a view's query. Returns undefined if it cannot be bound with this catalog. */
export function readView(context: PlanContext, { sql, searchPath }: StoredExpression): ViewText | undefined {
  const node = parseStatements(sql)[0]?.node;
  const select = as(node, "SelectStmt");
  if (node === undefined || select === undefined) return undefined;
  const named = new Map<object, Oid>();
  const columns: ViewText["columns"][number][] = [];
  try {
    planQuery(select, sql, {
      ...context,
      searchPath,
      onRelation: (range, oid) => void named.set(range, oid),
      onColumn: (column) => void columns.push(column),
    });
  } catch (error) {
    // A view that is merely too complex may be bound successfully later, and its names must be correct then.
    if (!(error instanceof SqlError) || error.sqlState === "54001") throw error;
    return undefined;
  }
  const ranges: (readonly [RangeVar, Oid])[] = [];
  visit(node, (inner) => {
    const range = as(inner, "RangeVar");
    const oid = range && named.get(range);
    if (range !== undefined && oid !== undefined) ranges.push([range, oid]);
  });
  return { node, ranges, columns };
}

/** Nodes in typed fields have no tag, so a TypeName is recognized by these fields. */
interface TypeNameFields {
  names?: Node[];
  arrayBounds?: Node[];
  readonly typemod?: number;
}

const typeNameIn = (node: Node): TypeNameFields | undefined => {
  const fields = as(node, "TypeName") ?? (node as unknown as TypeNameFields);
  return Array.isArray(fields.names) && "typemod" in fields ? (fields as TypeNameFields) : undefined;
};

const isRegclassCast = (node: Node | undefined): boolean => {
  const type = as(node, "TypeCast")?.typeName;
  return namesOf(type?.names).at(-1) === "regclass" && type?.arrayBounds === undefined;
};

/** Finds the string that names a relation in `'s'::regclass`, or in a call such as `nextval('s')`. */
function relationTextIn(node: Node): { sval?: string } | undefined {
  const call = as(node, "FuncCall");
  const takesSequence = ["nextval", "currval", "setval"].includes(namesOf(call?.funcname).at(-1) ?? "");
  const argument = takesSequence ? call?.args?.[0] : node;
  // A cast to regclass in such a call is visited separately. `nextval('s'::text)` looks the name up when it runs.
  if (takesSequence ? as(argument, "A_Const") === undefined : !isRegclassCast(argument)) return undefined;
  const constant = as(argument, "A_Const") ?? as(as(argument, "TypeCast")?.arg, "A_Const");
  return constant?.sval;
}

/** Formats a relation name as an argument of nextval. */
export const relationText = (schema: string, name: string): string => `${quotedName(schema)}.${quotedName(name)}`;

/** Qualifies each relation name in a literal that a relation added since `before` has taken from another. */
export function withNewRelations(stored: StoredExpression, before: Catalog, after: Catalog): StoredExpression {
  if (!stored.sql.includes("'")) return stored;
  return rewritten(stored, "expression", (node) => {
    const text = relationTextIn(node);
    if (text?.sval === undefined) return false;
    const { sval } = text;
    const [old, now] = [before, after].map((it) => relationOfText(it, sval, stored.searchPath));
    if (old === undefined || now === undefined || now.oid === old.oid || now.kind === "schema") return false;
    text.sval = relationText(after.schemaOf(now.schema)?.name ?? "", now.name);
    return true;
  });
}

/** Resolves a TypeName to a user-defined type or row type. */
function typeOfName(catalog: Catalog, names: readonly string[], path: readonly string[]): CatalogObject | undefined {
  const [name = "", schema] = names.toReversed();
  if (schema === undefined && catalog.types.byName(name, "pg_catalog") !== undefined) return undefined;
  for (const each of schema === undefined ? path : [schema]) {
    const found = catalog.userType(name, [each]) ?? catalog.relation(name, [each]);
    if (found !== undefined && found.kind !== "sequence") return found;
    if (catalog.types.byName(name, each) !== undefined) return undefined; // an array type, or that of an extension
  }
  return undefined;
}

/** Resolves any type, including that of an extension and an array type such as `_mood`. */
function anyTypeOfName({ types }: Catalog, names: readonly string[], path: readonly string[]): SqlType | undefined {
  const [name = "", schema] = names.toReversed();
  const holder = (schema === undefined ? ["pg_catalog", ...path] : [schema]).find(
    (it) => types.byName(name, it) !== undefined,
  );
  return holder === undefined ? undefined : types.byName(name, holder);
}

const systemTableOf = (
  { plan }: RewriteContext,
  catalog: Catalog,
  name: string,
  path: readonly string[],
): VirtualTable | undefined => plan.findVirtualTable?.(catalog, name, withSystemSchema(path));

function relationOfText(catalog: Catalog, text: string, path: readonly string[]): CatalogObject | undefined {
  const [name = "", schema] = partsOfName(text).toReversed();
  if (/^\d+$/.test(text)) return catalog.relationOf(Number(text));
  if (schema !== undefined) return catalog.relation(name, [schema]);
  // A system relation or a composite type hides the relations later in the path.
  const schemas = withSystemSchema(path);
  const end = schemas.findIndex(
    (it) => catalog.userType(name, [it])?.kind === "composite" || systemRelation(it, name) !== undefined,
  );
  return catalog.relation(name, end < 0 ? schemas : schemas.slice(0, end));
}

/** Types, tables and sequences that an expression names. */
export function objectsIn(
  catalog: Catalog,
  stored: StoredExpression,
  kind: "expression" | "query" = "expression",
): ReadonlySet<Oid> {
  const found = new Set<Oid>();
  rewritten(stored, kind, (node) => {
    const names = typeNameIn(node)?.names;
    const type = names && typeOfName(catalog, namesOf(names), stored.searchPath);
    if (type !== undefined) found.add(type.oid);
    const text = relationTextIn(node)?.sval;
    const relation = text === undefined ? undefined : relationOfText(catalog, text, stored.searchPath);
    if (relation !== undefined) found.add(relation.oid);
    return false;
  });
  return found;
}

/** For a copy of `table`: the relations of `catalog` have the new `names`, and its columns are not qualified. */
export function followRelations(
  stored: StoredExpression,
  catalog: Catalog,
  table: Table,
  names: ReadonlyMap<Oid, string>,
): StoredExpression {
  const copy = { ...table, name: names.get(table.oid) ?? table.name };
  // The condition of a trigger names OLD and NEW, and never the table.
  const isCondition = table.triggers?.some(({ condition }) => condition === stored) === true;
  return rewritten(stored, "expression", (node) => {
    const column = as(node, "ColumnRef");
    if (column === undefined) return followRelationText(node, catalog, stored.searchPath, names);
    return !isCondition && followOwnTable(column, copy, table.name);
  });
}

/** Adapts `'s'::regclass` and `nextval('s')` to the new `names` of relations. Returns whether it changed the node. */
export function followRelationText(
  node: Node,
  catalog: Catalog,
  path: readonly string[],
  names: ReadonlyMap<Oid, string>,
): boolean {
  const text = relationTextIn(node);
  const relation = text && relationOfText(catalog, text.sval ?? "", path);
  const name = names.get(relation?.oid ?? 0);
  if (text === undefined || relation === undefined || relation.kind === "schema" || name === undefined) return false;
  text.sval = relationText(catalog.schemaOf(relation.schema)?.name ?? "", name);
  return true;
}

type Find = (catalog: Catalog, path: readonly string[]) => CatalogObject | undefined;

/**
 * Rewrites table expressions and views for objects whose name or schema differs from `before`. A view keeps the old
 * table name as an alias: `FROM t` becomes `FROM public.u t`.
 */
export function propagateRenames(
  ddl: RewriteContext,
  before: Catalog,
  isAffected?: (stored: StoredExpression) => boolean,
): void {
  const follow = followingRenames(ddl, before);
  const objects = affectedSince(before, ddl.change.catalog);
  putChanged(ddl, (stored, owner) => (isAffected?.(stored) === false ? stored : follow(stored, owner)), objects);
}

/** `followColumn` replaces the treatment of column references. */
export type FollowRenames = (
  stored: StoredExpression,
  owner: SqlOwner,
  followColumn?: (reference: ColumnRef) => boolean,
) => StoredExpression;

export function followingRenames(ddl: RewriteContext, before: Catalog): FollowRenames {
  const after = ddl.change.catalog;
  const moves = extensionMoves(before, after);
  const schemaNow = (name: string): string => after.schemaOf(before.schema(name)?.oid ?? 0)?.name ?? name;
  /** Returns the schema and name if they changed, or if the text would now resolve to another object. */
  const nowOf = (find: Find, path: readonly string[]): readonly [string, string] | undefined => {
    const found = find(before, path);
    const now = found && after.objectOf(found.oid);
    if (found === undefined || now === undefined || found.kind === "schema" || now.kind === "schema") return undefined;
    const schema = after.schemaOf(now.schema)?.name ?? "";
    const isSame = schema === before.schemaOf(found.schema)?.name && now.name === found.name;
    return isSame && find(after, path.map(schemaNow))?.oid === found.oid ? undefined : [schema, now.name];
  };
  /** For a name that is not that of an object in the catalog, or that a type of an extension now hides. */
  const followType = (type: TypeNameFields, path: readonly string[]): boolean => {
    const names = namesOf(type.names);
    const now = after.types.byOid(anyTypeOfName(before, names, path)?.oid ?? 0);
    if (now === undefined || now.oid === anyTypeOfName(after, names, path.map(schemaNow))?.oid) return false;
    const { schema, name } = now.element ?? now;
    type.names = [schema, name].map((sval) => ({ String: { sval } }));
    if (now.element !== undefined) type.arrayBounds = [{ Integer: { ival: -1 } }];
    return true;
  };
  /** For a call such as `citext('x')`, which may be a cast to the type of an extension. */
  const hiddenType = (names: readonly string[], path: readonly string[]): SqlType | undefined => {
    const [old, now] = [anyTypeOfName(before, names, path), anyTypeOfName(after, names, path.map(schemaNow))];
    return old === undefined || now === undefined || old.oid === now.oid ? undefined : after.types.byOid(old.oid);
  };
  /** Qualifies a system table that a new table hides, because `pg_catalog` is not first in the path. */
  const followSystemTable = (range: RangeVar, path: readonly string[]): boolean => {
    const old = systemTableOf(ddl, before, range.relname ?? "", path);
    if (old === undefined || systemTableOf(ddl, after, old.name, path.map(schemaNow)) !== undefined) return false;
    range.schemaname = old.schema;
    return true;
  };
  /** FOR UPDATE OF names items of FROM, which keep their names. */
  const locked = new WeakSet<Node>();
  const change =
    (stored: StoredExpression, owner: SqlOwner): ChangeNode =>
    (node, ctes) => {
      for (const item of as(node, "LockingClause")?.lockedRels ?? []) locked.add(item);
      if (locked.has(node)) return false;
      const { table } = owner;
      const path = stored.searchPath;
      // CHECK (t.a > 0) names the table itself
      const column = as(node, "ColumnRef");
      const oldName = before.relationOf(table?.oid ?? 0)?.name;
      if (column !== undefined && table !== undefined && oldName !== undefined && table.name !== oldName)
        return owner.part !== "trigger" && followOwnTable(column, table, oldName); // a trigger has only OLD and NEW
      // The clause has no tag in a column definition list.
      const collate = "collname" in node ? (node as CollateClause) : undefined;
      if (collate !== undefined) {
        const names = namesOf(collate.collname);
        const now = nowOf((catalog, where) => catalog.objectOf(Number(findCollation(catalog, names, where))), path);
        if (now !== undefined) collate.collname = now.map((sval) => ({ String: { sval } }));
        return now !== undefined;
      }
      const type = typeNameIn(node);
      if (followMoves(moves, node, type?.names)) return true;
      if (type?.names !== undefined) {
        const now = nowOf((catalog, where) => typeOfName(catalog, namesOf(type.names), where), path);
        if (now === undefined) return followType(type, path);
        type.names = now.map((sval) => ({ String: { sval } }));
        return true;
      }
      const call = as(node, "FuncCall");
      const findType: Find = (catalog, where) => call && typeOfName(catalog, namesOf(call.funcname), where);
      const isConstructor = ["range", "multirange"].includes(findType(before, path)?.kind ?? "");
      const called = isConstructor || call?.args?.length === 1 ? nowOf(findType, path) : undefined;
      if (
        call !== undefined &&
        called !== undefined &&
        callsType({ ...ddl.plan, catalog: before }, stored, owner, call)
      ) {
        const names = called.map((sval) => ({ String: { sval } }));
        if (isConstructor) call.funcname = names;
        else replaceNode(node, { TypeCast: { arg: call.args?.[0] as Node, typeName: { names, typemod: -1 } } });
        return true;
      }
      const hidden = call?.args?.length === 1 ? hiddenType(namesOf(call.funcname), path) : undefined;
      if (
        call !== undefined &&
        hidden !== undefined &&
        callsType({ ...ddl.plan, catalog: before }, stored, owner, call)
      ) {
        call.funcname = [hidden.schema, hidden.name].map((sval) => ({ String: { sval } }));
        return true;
      }
      const qualifier = as(call?.funcname?.at(-2), "String");
      if (qualifier?.sval !== undefined && schemaNow(qualifier.sval) !== qualifier.sval) {
        qualifier.sval = schemaNow(qualifier.sval);
        return true;
      }
      const text = relationTextIn(node);
      if (text?.sval !== undefined) {
        const { sval } = text;
        const now = nowOf((catalog, where) => relationOfText(catalog, sval, where), path);
        if (now === undefined) return false;
        text.sval = relationText(...now);
        return true;
      }
      if (followArbiter(node, before, after, path)) return true;
      // The target of a change in the body of a routine has no tag.
      const change =
        as(node, "InsertStmt") ?? as(node, "UpdateStmt") ?? as(node, "DeleteStmt") ?? as(node, "MergeStmt");
      const range = as(node, "RangeVar") ?? change?.relation;
      const { relname = "", schemaname } = range ?? {};
      if (range === undefined) return false;
      if (schemaname === undefined && !ctes.has(relname) && followSystemTable(range, path)) return true;
      if (schemaname === undefined && systemTableOf(ddl, before, relname, path) !== undefined) return false;
      const now = nowOf(
        (catalog, where) => catalog.relation(relname, schemaname === undefined ? where : [schemaname]),
        path,
      );
      if (now === undefined) return false;
      const mayBeCte = schemaname === undefined && change === undefined && ctes.has(relname);
      if (mayBeCte && !isRelationAt({ ...ddl.plan, catalog: before }, stored, owner, range.location)) return false;
      range.alias ??= { aliasname: relname };
      [range.schemaname, range.relname] = now;
      return true;
    };
  const references = followingReferences(ddl, before);
  /** A path keeps the name of a dropped schema. Another schema must not enter the path by being renamed to that. */
  const isReused = (name: string): boolean =>
    before.schema(name) === undefined && before.schemaOf(after.schema(name)?.oid ?? 0) !== undefined;
  return (given, owner, followColumn) => {
    const stored = given.searchPath.some(isReused)
      ? { ...given, searchPath: given.searchPath.filter((name) => !isReused(name)) }
      : given;
    const searchPath = stored.searchPath.map(schemaNow);
    const isSame = searchPath.every((name, i) => name === stored.searchPath[i]);
    const kind = owner.table === undefined ? "query" : "expression";
    const [followName, followLiteral] = [change(stored, owner), references(stored, owner, searchPath)];
    const follow: ChangeNode = (node, ctes) =>
      "ColumnRef" in node && followColumn !== undefined
        ? followColumn(node.ColumnRef)
        : followLiteral(node) || followName(node, ctes);
    const now = rewritten(isSame ? stored : { ...stored, searchPath }, kind, follow);
    if (now.sql === stored.sql) return now;
    const name = confusedTables(now, kind).find((it) => !confusedTables(stored, kind).includes(it));
    if (name === undefined) return now;
    throw notSupported(`this change of a name under a definition that uses several tables named "${name}"`).with({
      hint: "Nothing was changed. Recreate that definition with a different alias for each table.",
    });
  };
}

/** An alias has no schema. So once both tables have the alias `t`, `a.t.id = b.t.id` compares a column with itself. */
function confusedTables(stored: StoredExpression, kind: "expression" | "query"): readonly string[] {
  const qualified = new Set<string>();
  const tables = new Map<string, Set<string>>();
  rewritten(stored, kind, (node) => {
    const fields = as(node, "ColumnRef")?.fields ?? [];
    if (fields.length > 2) qualified.add(nameOf(fields.at(-2)));
    const { alias, schemaname, relname } = as(node, "RangeVar") ?? {};
    const name = alias?.aliasname;
    if (name !== undefined) tables.set(name, (tables.get(name) ?? new Set()).add(`${schemaname}.${relname}`));
    return false;
  });
  return [...qualified].filter((name) => (tables.get(name)?.size ?? 0) > 1);
}

/** The constraint that an INSERT names in ON CONFLICT ON CONSTRAINT, and its table. */
export function namedArbiter(
  catalog: Catalog,
  node: Node,
  path: readonly string[],
): { readonly table: Oid; readonly constraint: Oid } | undefined {
  const { relation: { relname = "", schemaname } = {}, onConflictClause } = as(node, "InsertStmt") ?? {};
  const name = onConflictClause?.infer?.conname;
  const table =
    name === undefined ? undefined : catalog.relation(relname, schemaname === undefined ? path : [schemaname]);
  const constraint = table?.kind === "table" ? table.constraints.find((it) => it.name === name) : undefined;
  return table && constraint && { table: table.oid, constraint: constraint.oid };
}

function followArbiter(node: Node, before: Catalog, after: Catalog, path: readonly string[]): boolean {
  const [old, infer] = [namedArbiter(before, node, path), as(node, "InsertStmt")?.onConflictClause?.infer];
  const now = old && after.tableOf(old.table)?.constraints.find(({ oid }) => oid === old.constraint);
  if (infer === undefined || now === undefined || now.name === infer.conname) return false;
  infer.conname = now.name;
  return true;
}

/** Adapts `t.a`, and `t` or `t.*` for the whole row, in an expression of a renamed table. */
function followOwnTable(reference: ColumnRef, table: Table, oldName: string): boolean {
  const { fields = [] } = reference;
  const isColumn = (name: string): boolean => table.columns.some((column) => column.name === name);
  const isBareRow = fields.length === 1 && nameOf(fields[0]) === oldName && !isColumn(oldName);
  if (!isBareRow && (fields.length < 2 || nameOf(fields.at(-2)) !== oldName)) return false;
  const row: Node[] = [{ String: { sval: table.name } }, { A_Star: {} }];
  if (isBareRow) reference.fields = isColumn(table.name) ? row : row.slice(0, 1);
  else reference.fields = as(fields.at(-1), "A_Star") === undefined ? fields.slice(-1) : row;
  return true;
}

/** Whether a call with the name of a type, as in `mood('sad')`, is a cast or the constructor of a range. */
function callsType(context: PlanContext, stored: StoredExpression, owner: SqlOwner, call: FuncCall): boolean {
  if (functionsNamed(nameOf(call.funcname?.at(-1))).length > 0) return false;
  const own = statementText(context, stored, owner);
  const others = new Set<number | undefined>();
  const onCall: PlanContext["onCall"] = (text, location, routine) => {
    if (text === own && routine === undefined) others.add(location);
  };
  bindSql({ ...context, onCall }, stored, owner);
  return others.has(call.location);
}

/** Whether the name at this location is that of a relation, and not of a WITH query. */
function isRelationAt(
  context: PlanContext,
  stored: StoredExpression,
  owner: SqlOwner,
  location: number | undefined,
): boolean {
  const named = new Set<object>();
  const node = bindSql({ ...context, onRelation: (range) => void named.add(range) }, stored, owner);
  const locations = new Set<number | undefined>();
  visit(node, (inner) => {
    const range = as(inner, "RangeVar");
    if (range !== undefined && named.has(range)) locations.add(range.location);
  });
  return locations.has(location);
}

/** A new relation, index or type, also of an extension, may shadow one later in a path. Qualifies the old one. */
export function qualifyShadowed(ddl: RewriteContext, before: Catalog): void {
  const after = ddl.change.catalog;
  const added = changedSince(before, after).flatMap((object) => {
    const old = before.objectOf(object.oid);
    if (object.kind === "schema") return [];
    const known = new Set(old && namedParts(before, old).map(({ oid }) => oid));
    return namedParts(after, object).flatMap(({ oid, name }) =>
      known.has(oid) ? [] : { name, schema: object.schema },
    );
  });
  if (added.length === 0) return;
  const names = new Set(added.map(({ name }) => elementName(name)));
  const isRival = ({ name }: { readonly name: string }): boolean => names.has(elementName(name));
  const isSystemName = [...names].some(isSystemElement);
  const extensions = installedExtensions(before).filter(({ contents }) => contents.types.some(isRival));
  const mayShadow = ({ name }: { readonly name: string }): boolean =>
    name.startsWith("_") || before.find(byElementName, name).length > 0;
  if (!isSystemName && extensions.length === 0 && !added.some(mayShadow)) return;
  const hasRival = (schema: string): boolean =>
    extensions.some(({ schemaName }) => schemaName === schema) ||
    [...names]
      .flatMap((name) => mentionedBy(before, mentionOf(schema, name)))
      .some((it) => namedParts(before, it).some(isRival));
  const schemas = new Set(added.map(({ schema }) => after.schemaOf(schema)?.name));
  // Every path searches pg_catalog, which has no object.
  const findsNew = (path: readonly string[]): boolean => schemas.has(undefined) || path.some((it) => schemas.has(it));
  const findsOld = (path: readonly string[]): boolean => ["pg_catalog", ...path].some(hasRival);
  // The table `_mood` also takes the qualified name of the array type of `mood` in its own schema.
  const arrays = added.flatMap(({ name }) => (name.startsWith("_") ? name.replaceAll('"', '""') : []));
  const isAffected = ({ sql, searchPath }: StoredExpression): boolean =>
    (findsNew(searchPath) && (isSystemName || findsOld(searchPath))) || arrays.some((name) => sql.includes(name));
  const isNeeded = affectedSince(before, after).some((it) => storedSqlOf(it).some(([stored]) => isAffected(stored)));
  if (isNeeded) propagateRenames(ddl, before, isAffected);
}

/** The objects with a name in a schema: a table and its indexes, or the types of an extension. */
function namedParts(catalog: Catalog, object: CatalogObject): readonly Pick<CatalogObject, "oid" | "name">[] {
  if (object.kind === "table") return [object, ...object.indexes];
  if (object.kind !== "extension") return [object];
  return installedExtensions(catalog).find((it) => it.object.oid === object.oid)?.contents.types ?? [];
}

const byElementName: CatalogIndex = (object) =>
  (object.kind === "table" ? [object, ...object.indexes] : [object]).map(({ name }) => elementName(name));

let systemElements: ReadonlySet<string> | undefined;

const isSystemElement = (element: string): boolean =>
  (systemElements ??= new Set([...systemRelations()].map(({ name }) => elementName(name)))).has(element);

/** Each type has an array type with the prefix `_`. */
const elementName = (name: string): string => (name.startsWith("_") ? name.replace(/^_+/, "") : name);
