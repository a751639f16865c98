/**
 * ALTER … RENAME, SET SCHEMA, OWNER TO, and COMMENT.
 * Source  PostgreSQL 15, src/backend/commands/alter.c, for the messages.
 */

import type { AlterObjectSchemaStmt, AlterOwnerStmt, CommentStmt, Node, RenameStmt } from "@pgsql/types";
import { ownedSequences, referrersOf } from "../catalog/catalog-indexes.ts";
import { descendantsOf } from "../catalog/partitions.ts";
import type { Constraint, Schema, Table, UserType, View } from "../catalog/relation.ts";
import { isTemporary } from "../catalog/relation.ts";
import { notSupported } from "../sql-error.ts";
import { as, nameOf, namesOf } from "../syntax/node-tag.ts";
import { renameAttribute } from "./alter-composite.ts";
import { isSystemColumn } from "./column-definitions.ts";
import { checkConstraintName, columnOf } from "./constraints.ts";
import { checkSchemaName, type DdlContext } from "./ddl-context.ts";
import { rangeOf } from "./drop.ts";
import { extensionWithType, memberError } from "./extension-members.ts";
import { heirsToChange } from "./inheritance/alter-heirs.ts";
import { changeOwnerOfNamed, commentOnNamed, isRegistered, renameNamed, setSchemaOfNamed } from "./named-objects.ts";
import { blockWritersOf } from "./view-locks.ts";

const tags: Readonly<Record<string, string>> = {
  OBJECT_TABLE: "ALTER TABLE",
  OBJECT_COLUMN: "ALTER TABLE",
  OBJECT_TABCONSTRAINT: "ALTER TABLE",
  OBJECT_VIEW: "ALTER VIEW",
  OBJECT_MATVIEW: "ALTER MATERIALIZED VIEW",
  OBJECT_FOREIGN_TABLE: "ALTER FOREIGN TABLE",
  OBJECT_SEQUENCE: "ALTER SEQUENCE",
  OBJECT_INDEX: "ALTER INDEX",
  OBJECT_SCHEMA: "ALTER SCHEMA",
  OBJECT_TYPE: "ALTER TYPE",
};

export const alterTag = (type: string | undefined): string => tags[type ?? ""] ?? "ALTER TABLE";

export async function rename(ddl: DdlContext, statement: RenameStmt): Promise<string> {
  const { renameType, relation: range, newname: name = "", subname = "", missing_ok: isOptional } = statement;
  if (isRegistered(renameType)) return await renameNamed(ddl, statement);
  const tag = alterTag(renameType);
  const { change } = ddl;
  const before = change.catalog;
  const skip = (): string => {
    ddl.skip(isOptional, ddl.missing(range), "00000");
    return tag;
  };
  switch (renameType) {
    case "OBJECT_TABLE":
    case "OBJECT_VIEW":
    case "OBJECT_MATVIEW":
    case "OBJECT_SEQUENCE": {
      const found = ddl.find(range);
      if (found === undefined) return renameType === "OBJECT_TABLE" && renameIndex(ddl, range, name) ? tag : skip();
      if (renameType !== "OBJECT_TABLE") ddl.checkKind(found, renameType);
      checkFree(ddl, found.schema, name);
      if (found.kind !== "sequence") ddl.checkNoType(ddl.schemaFor(ddl.schemaName(found.schema)), name);
      if (found.kind === "table") await change.lockTable(found.rows);
      change.put({ ...found, name });
      return tag;
    }
    case "OBJECT_INDEX":
      return renameIndex(ddl, range, name) ? tag : skip();
    case "OBJECT_COLUMN": {
      const table = ddl.find(range);
      if (table === undefined) return skip();
      if (table.kind === "sequence") throw ddl.error("42809", `cannot rename columns of relation "${table.name}"`);
      const below =
        table.kind === "table"
          ? [...descendantsOf(before, table), ...heirsToChange(before, table, ["rename", "column", subname])]
          : [];
      if ("partitionOf" in table) throw ddl.error("42P16", `cannot rename inherited column "${subname}"`);
      if (below.length > 0 && range?.inh !== true)
        throw ddl.error("42P16", `inherited column "${subname}" must be renamed in child tables too`);
      for (const each of below) ddl.authority.requireOwner(each);
      for (const each of [table, ...below]) {
        if (each.kind === "table") await change.lockTable(each.rows);
        change.put(renameColumn(ddl, each, subname, name));
      }
      return alterTag(statement.relationType);
    }
    case "OBJECT_TABCONSTRAINT": {
      if (isOptional === true && ddl.find(range) === undefined) return skip();
      const table = ddl.table(range);
      const constraint = table.constraints.find((candidate) => candidate.name === subname);
      if (constraint === undefined) {
        throw ddl.error("42704", `constraint "${subname}" for table "${table.name}" does not exist`);
      }
      if (constraint.type === "check" && constraint.isNoInherit !== true)
        renameInheritedCheck(ddl, table, constraint, name);
      const index = "index" in constraint ? constraint.index : 0;
      if (index !== 0) checkFree(ddl, table.schema, name);
      checkConstraintName(ddl, table, name);
      change.put({
        ...table,
        constraints: table.constraints.map((it) => (it.oid === constraint.oid ? { ...it, name } : it)),
        indexes: table.indexes.map((it) => (it.oid === index ? { ...it, name } : it)),
      });
      return tag;
    }
    case "OBJECT_ATTRIBUTE":
      renameAttribute(ddl, range, subname, name);
      return "ALTER TYPE";
    case "OBJECT_SCHEMA": {
      const schema = schemaNamed(ddl, subname);
      if (isTemporary(schema)) throw notSupported("renaming the temporary schema");
      if (change.catalog.schema(name) !== undefined) throw ddl.error("42P06", `schema "${name}" already exists`);
      checkSchemaName(ddl, name);
      // After a swap of two schemas, a writer with the old catalog would write to the wrong table.
      for (const each of referrersOf(before, schema.oid))
        if ("schema" in each && each.schema === schema.oid) await blockWritersOf(ddl, each);
      change.put({ ...schema, name });
      return tag;
    }
    case "OBJECT_TYPE": {
      const type = userTypeOf(ddl, statement.object);
      if (before.types.byName(name, ddl.schemaName(type.schema)) !== undefined) {
        throw ddl.error("42710", `type "${name}" already exists`);
      }
      change.put({ ...type, name });
      return tag;
    }
    default:
      throw notSupported(`renaming ${(renameType ?? "").replace("OBJECT_", "").toLowerCase()}`);
  }
}

/** A check has the same name in all partitions and heirs. */
function renameInheritedCheck(ddl: DdlContext, table: Table, check: Constraint, name: string): void {
  if (check.inheritedFrom !== undefined) throw ddl.error("42P16", `cannot rename inherited constraint "${check.name}"`);
  const { catalog } = ddl.change;
  for (const child of [
    ...descendantsOf(catalog, table),
    ...heirsToChange(catalog, table, ["rename", "check", check.name]),
  ]) {
    ddl.authority.requireOwner(child);
    checkConstraintName(ddl, child, name);
    ddl.change.put({
      ...child,
      constraints: child.constraints.map((it) => (it.name === check.name ? { ...it, name } : it)),
    });
  }
}

function checkFree(ddl: DdlContext, schema: number, name: string): void {
  const found = ddl.change.catalog.schemaOf(schema);
  if (found !== undefined && ddl.isTaken(found, name)) throw ddl.error("42P07", `relation "${name}" already exists`);
}

function renameIndex(ddl: DdlContext, range: RenameStmt["relation"], name: string): boolean {
  const found = ddl.findIndex(range);
  if (found === undefined) return false;
  const { table, index } = found;
  ddl.requireCreate(table.schema);
  checkFree(ddl, table.schema, name);
  if (table.constraints.some((it) => "index" in it && it.index === index.oid)) checkConstraintName(ddl, table, name);
  ddl.change.put({
    ...table,
    indexes: table.indexes.map((it) => (it.oid === index.oid ? { ...it, name } : it)),
    constraints: table.constraints.map((it) => ("index" in it && it.index === index.oid ? { ...it, name } : it)),
  });
  return true;
}

function renameColumn<T extends Table | View>(ddl: DdlContext, table: T, before: string, name: string): T {
  if (!table.columns.some((column) => column.name === before))
    throw ddl.error("42703", `column "${before}" does not exist`);
  if (table.columns.some((other) => other.name === name)) {
    throw ddl.error("42701", `column "${name}" of relation "${table.name}" already exists`);
  }
  if (table.kind === "table" && isSystemColumn(name))
    throw ddl.error("42701", `column name "${name}" conflicts with a system column name`);
  return { ...table, columns: table.columns.map((it) => (it.name === before ? { ...it, name } : it)) };
}

function userTypeOf(ddl: DdlContext, node: Node | undefined): UserType {
  const range = rangeOf(node);
  const type = ddl.findType(range);
  const extension = extensionWithType(ddl, [range.schemaname ?? [], range.relname ?? ""].flat());
  if (type === undefined && extension !== undefined) throw memberError(extension, `type ${range.relname ?? ""}`);
  if (type === undefined) throw ddl.error("42704", `type "${range.relname ?? ""}" does not exist`);
  return type;
}

function schemaNamed(ddl: DdlContext, name: string): Schema {
  const schema = ddl.change.catalog.schema(name);
  if (schema === undefined) throw ddl.error("3F000", `schema "${name}" does not exist`);
  return schema;
}

export async function setSchema(ddl: DdlContext, statement: AlterObjectSchemaStmt): Promise<string> {
  const { objectType, relation, newschema } = statement;
  if (isRegistered(objectType)) return await setSchemaOfNamed(ddl, statement);
  if (objectType === "OBJECT_TYPE") {
    const schema = ddl.schemaFor(newschema);
    const type = userTypeOf(ddl, statement.object);
    if (type.schema !== schema.oid) checkNoTypeIn(ddl, schema.name, type.name);
    ddl.change.put({ ...type, schema: schema.oid });
    return "ALTER TYPE";
  }
  const found = ddl.find(relation);
  if (found === undefined) {
    ddl.skip(statement.missing_ok, ddl.missing(relation), "00000");
    return alterTag(objectType);
  }
  if (objectType !== "OBJECT_TABLE") ddl.checkKind(found, objectType);
  const schema = ddl.schemaFor(newschema);
  if (found.kind === "sequence" && found.ownedBy !== undefined)
    throw ddl.error("0A000", "cannot move an owned sequence into another schema");
  if (isTemporary(found) || isTemporary(schema))
    throw ddl.error("0A000", "cannot move objects into or out of temporary schemas");
  if (found.schema === schema.oid) return alterTag(objectType);
  const owned = ownedSequences(ddl.change.catalog, found.oid);
  for (const { name } of [found, ...(found.kind === "table" ? found.indexes : []), ...owned])
    if (ddl.isTaken(schema, name))
      throw ddl.error("42P07", `relation "${name}" already exists in schema "${schema.name}"`);
  if (found.kind !== "sequence") checkNoTypeIn(ddl, schema.name, found.name);
  if (found.kind === "table") await ddl.change.blockWriters(found.rows);
  ddl.change.put({ ...found, schema: schema.oid }, ...owned.map((it) => ({ ...it, schema: schema.oid })));
  return alterTag(objectType);
}

function checkNoTypeIn(ddl: DdlContext, schema: string, name: string): void {
  if (ddl.change.catalog.types.byName(name, schema) !== undefined)
    throw ddl.error("42710", `type "${name}" already exists in schema "${schema}"`);
}

export function changeOwner(ddl: DdlContext, statement: AlterOwnerStmt): string {
  if (isRegistered(statement.objectType)) return changeOwnerOfNamed(ddl, statement);
  const owner = ddl.owner(statement.newowner);
  if (statement.objectType === "OBJECT_SCHEMA") {
    ddl.change.put({ ...schemaNamed(ddl, nameOf(statement.object)), owner });
  } else if (statement.objectType === "OBJECT_TYPE") ddl.change.put({ ...userTypeOf(ddl, statement.object), owner });
  else throw notSupported(`OWNER TO for ${(statement.objectType ?? "").replace("OBJECT_", "").toLowerCase()}`);
  return alterTag(statement.objectType);
}

export function comment(ddl: DdlContext, statement: CommentStmt): string {
  const { objtype, object, comment: text } = statement;
  if (isRegistered(objtype)) return commentOnNamed(ddl, statement);
  const { change } = ddl;
  const withComment = <T extends { readonly comment?: string }>({ comment: _, ...it }: T): T =>
    // The same object with its comment removed or replaced
    (text === undefined || text === "" ? it : { ...it, comment: text }) as T;
  const names = namesOf(as(object, "List")?.items ?? as(object, "TypeName")?.names);
  switch (objtype) {
    case "OBJECT_TABLE":
    case "OBJECT_VIEW":
    case "OBJECT_MATVIEW":
    case "OBJECT_SEQUENCE": {
      const found = ddl.find(rangeOf(object));
      if (found === undefined) throw ddl.missing(rangeOf(object));
      ddl.checkKind(found, objtype);
      change.put(withComment(found));
      break;
    }
    case "OBJECT_COLUMN":
    case "OBJECT_TABCONSTRAINT": {
      const [name = "", relname = "", schemaname] = names.toReversed();
      const range = schemaname === undefined ? { relname } : { relname, schemaname };
      const view = ddl.find(range);
      if (objtype === "OBJECT_COLUMN" && view?.kind === "view") {
        if (!view.columns.some((it) => it.name === name))
          throw ddl.error("42703", `column "${name}" of relation "${view.name}" does not exist`);
        change.put({ ...view, columns: view.columns.map((it) => (it.name === name ? withComment(it) : it)) });
        break;
      }
      if (objtype === "OBJECT_COLUMN" && view === undefined && ddl.findType(range)?.kind === "composite")
        throw notSupported("COMMENT ON COLUMN of a composite type");
      const table = ddl.table(range);
      if (objtype === "OBJECT_COLUMN") {
        const { number } = columnOf(ddl, table, name);
        change.put({ ...table, columns: table.columns.map((it) => (it.number === number ? withComment(it) : it)) });
        break;
      }
      if (!table.constraints.some((it) => it.name === name)) {
        throw ddl.error("42704", `constraint "${name}" for table "${table.name}" does not exist`);
      }
      change.put({ ...table, constraints: table.constraints.map((it) => (it.name === name ? withComment(it) : it)) });
      break;
    }
    case "OBJECT_INDEX": {
      const found = ddl.findIndex(rangeOf(object));
      if (found === undefined) throw ddl.missing(rangeOf(object));
      const { table, index } = found;
      change.put({ ...table, indexes: table.indexes.map((it) => (it.oid === index.oid ? withComment(it) : it)) });
      break;
    }
    case "OBJECT_SCHEMA":
      change.put(withComment(schemaNamed(ddl, nameOf(object))));
      break;
    case "OBJECT_TYPE":
      change.put(withComment(userTypeOf(ddl, object)));
      break;
    default:
      throw notSupported(`COMMENT ON ${(objtype ?? "").replace("OBJECT_", "")}`);
  }
  return "COMMENT";
}
