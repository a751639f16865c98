/** DROP: finds the named objects. `drop-objects.ts` drops them with their dependents. */
import type { DropStmt, Node, ObjectType, RangeVar } from "@pgsql/types";
import { holderOf } from "../catalog/catalog-indexes.ts";
import { extensionOfMember } from "../catalog/extensions.ts";
import { isTemporary } from "../catalog/relation.ts";
import { findType } from "../query/bind/type-names.ts";
import { SqlError } from "../sql-error.ts";
import { as, nameOf, namesOf } from "../syntax/node-tag.ts";
import { absentObject } from "./absent-kinds.ts";
import { type DdlContext, isSystemSchema, nameOfRange } from "./ddl-context.ts";
import { dropObjects } from "./drop-objects.ts";
import { findNamed } from "./named-objects.ts";
import { keywordsOf, type ObjectAddress } from "./object-kind.ts";
import { relationNoun } from "./relation-kinds.ts";

export async function drop(ddl: DdlContext, statement: DropStmt): Promise<string> {
  const { removeType, objects = [], behavior, missing_ok: isOptional = false } = statement;
  const find = removeType === undefined ? undefined : finders[removeType];
  if (statement.concurrent === true) checkConcurrent(ddl, statement);
  const addresses = objects.flatMap((object) => {
    const absent = absentObject(ddl, removeType, object, isOptional);
    if (absent !== undefined) return ddl.skip(isOptional, absent, "00000") ?? [];
    if (find === undefined) return findNamed(ddl, removeType, { object, missing_ok: isOptional }, "drop")?.object ?? [];
    const found = find(ddl, object, keywordsOf(removeType).toLowerCase());
    return (found instanceof SqlError ? ddl.skip(isOptional, found, "00000") : found) ?? [];
  });
  await dropObjects(ddl, addresses, { isCascade: behavior === "DROP_CASCADE" });
  return `DROP ${keywordsOf(removeType)}`;
}

function checkConcurrent(ddl: DdlContext, { objects = [], behavior }: DropStmt): void {
  if (objects.length > 1)
    throw new SqlError("0A000", "DROP INDEX CONCURRENTLY does not support dropping multiple objects");
  if (behavior === "DROP_CASCADE") throw new SqlError("0A000", "DROP INDEX CONCURRENTLY does not support CASCADE");
  const found = ddl.findIndex(rangeOf(objects[0]));
  if (found?.table.partitioning !== undefined && !isTemporary(found.table))
    throw new SqlError("0A000", `cannot drop partitioned index "${found.index.name}" concurrently`);
}

/** A list of names: `schema.table`. */
export function rangeOf(node: Node | undefined): RangeVar {
  const names = namesOf(as(node, "List")?.items ?? as(node, "TypeName")?.names);
  const [relname = "", schemaname] = names.toReversed();
  return schemaname === undefined ? { relname } : { relname, schemaname };
}

/** Returns the error for a missing object. */
type Finder = (ddl: DdlContext, name: Node, noun: string) => ObjectAddress | SqlError;

const finders: Readonly<Partial<Record<ObjectType, Finder>>> = {
  OBJECT_TABLE: findRelation,
  OBJECT_VIEW: findRelation,
  OBJECT_MATVIEW: findRelation,
  OBJECT_SEQUENCE: findRelation,
  OBJECT_INDEX: findRelation,
  OBJECT_FOREIGN_TABLE: findRelation,
  OBJECT_TYPE: findDroppedType,
  OBJECT_SCHEMA: (ddl, name) => ddl.change.catalog.schema(nameOf(name)) ?? missingSchema(nameOf(name)),
};

const missingSchema = (name: string): SqlError => new SqlError("3F000", `schema "${name}" does not exist`);

function missing(ddl: DdlContext, { schemaname }: RangeVar, sqlState: string, what: string): SqlError {
  const hasSchema =
    schemaname === undefined || isSystemSchema(schemaname) || ddl.change.catalog.schema(schemaname) !== undefined;
  return hasSchema ? new SqlError(sqlState, `${what} does not exist`) : missingSchema(schemaname);
}

const withArticle = (noun: string): string => `${noun === "index" ? "an" : "a"} ${noun}`;

function findRelation(ddl: DdlContext, name: Node, noun: string): ObjectAddress | SqlError {
  const range = rangeOf(name);
  const relation = ddl.find(range);
  const found = relation ?? ddl.findIndex(range)?.index;
  if (found === undefined) {
    return missing(
      ddl,
      range,
      noun === "index" || noun === "foreign table" ? "42704" : "42P01",
      `${noun} "${range.relname ?? ""}"`,
    );
  }
  const actual = relation === undefined ? "index" : relationNoun(relation);
  if (actual === noun) return found;
  throw new SqlError("42809", `"${found.name}" is not ${withArticle(noun)}`, {
    hint: `Use DROP ${actual.toUpperCase()} to remove ${withArticle(actual)}.`,
  });
}

function findDroppedType(ddl: DdlContext, name: Node): ObjectAddress | SqlError {
  const range = rangeOf(name);
  const base = findType(ddl.binding(), range.schemaname, range.relname ?? "");
  if (base === undefined) return missing(ddl, range, "42704", `type "${nameOfRange(range)}"`);
  const oid = as(name, "TypeName")?.arrayBounds === undefined ? base.oid : base.arrayOid;
  const { catalog } = ddl.change;
  if ((holderOf(catalog, oid) ?? extensionOfMember(catalog, oid)) !== undefined) return { oid };
  throw new SqlError("2BP01", `cannot drop type ${base.sqlName} because it is required by the database system`);
}
